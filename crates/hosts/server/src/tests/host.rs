//! Tests of what a run may and may not learn about its host.

use super::*;

#[test]
fn calls_that_depend_on_the_host_do_not_change_a_run() {
    let hash = |seed, count| run(&fixture(&["search", count]), seed, "", &[]).report.hash;
    for seed in 1..=3 {
        assert_eq!(hash(seed, "0"), hash(seed, "7"));
    }
}

#[test]
fn size_of_a_threads_heap_does_not_change_a_run() {
    let hash = |seed, pages| run(&fixture(&["allocate", pages]), seed, "", &[]).report.hash;
    for seed in 1..=2 {
        assert_eq!(hash(seed, "001"), hash(seed, "500"));
    }
}

/// Returns the log of n1, which runs a shell script. `keys` are added to the description.
fn run_script(keys: &str, script: &str) -> Run {
    let script = format!("{script}; exec {} rename", fixture_path());
    let server = load(&format!("{keys}\ncommand = ['sh', '-c', '{script}']{INTERFACE}")).unwrap();
    run(&server, 1, "", &[("limits.duration", "50ms")])
}

#[test]
fn machines_have_names_that_resolve_without_the_host() {
    let run = run_script("", "uname -n; echo $(getent hosts n2 operator); cat /etc/resolv.conf");
    let expected = ["n1", "127.0.0.12 n2 127.0.0.10 operator", "nameserver 127.0.0.1"];
    assert_eq!(run.log[..3], expected);
}

#[test]
fn description_chooses_the_user() {
    let script = "touch file; echo $(id -un) $(id -g) $(stat -c %u file)";
    run_script("", script).assert_logged("nobody 65534 65534");
    run_script("user = 'root'", script).assert_logged("root 0 0");
}

#[test]
fn leftovers_in_tmp_and_the_real_proc_are_hidden() {
    let stray = tempfile::tempdir_in("/tmp").unwrap();
    let script =
        format!("mkdir {} && cat /squall-opt/cat/proc/sys/kernel/hostname", stray.path().display());
    run_script("", &script).assert_logged("n1");
}

#[test]
fn programs_find_their_files_relative_to_themselves() {
    let directory = Directory::new();
    directory.write_program("bin/tool", b"#!/bin/sh\ncat $(dirname $(dirname $0))/data");
    let launcher = directory.write_program("scripts/tool", b"#!/bin/sh\n${0%/*}/../bin/tool");
    directory.write("data", "found\n");

    let text = format!("command = ['sh', '-c', 'tool; cat {{here}}/../data']{INTERFACE}");
    let server = Server::load(&directory.write("scripts/fixture.toml", &text)).unwrap();
    server.description.layout.install("tool", &launcher);
    assert_eq!(run(&server, 1, "", &[]).log[..2], ["found", "found"]);
}

#[test]
fn paths_relative_to_a_search_result_work() {
    run_script("", "[ -d $(dirname $(command -v env))/../share ] && echo found")
        .assert_logged("found");
}

#[test]
fn only_sources_of_caches_show_their_modification_time() {
    let directory = Directory::new();
    for name in ["a.py", "a.txt"] {
        let file = fs::File::create(directory.path().join(name)).unwrap();
        file.set_modified(std::time::UNIX_EPOCH).unwrap();
    }

    let text = format!("command = ['sh', '-c', 'stat -c %u:%Y {{here}}/a.*']{INTERFACE}");
    let server = Server::load(&directory.write("fixture.toml", &text)).unwrap();
    assert_eq!(run(&server, 1, "", &[]).log[..2], ["0:0", "0:1577836800"]);
}

#[test]
fn recorded_trial_keeps_its_spin_loops_and_chooses_no_files() {
    let server = fixture(&["rename"]);
    let mut record = server.recorded_trial();
    assert!(server.with_recorded_trial(&record).unwrap().is_none());

    record["description"] = server.description.checksum().into();
    record["spin_loops"] = ["spin+0x1/0"].into();
    record["binaries"] = ["/etc/shadow"].into();
    let restored = server.with_recorded_trial(&record).unwrap().unwrap();
    assert_eq!(restored.recorded_trial()["spin_loops"], record["spin_loops"]);
    assert_eq!(restored.calibration.binaries, server.calibration.binaries);

    record["programs"][fixture_path()] = 7.into();
    assert!(server.with_recorded_trial(&record).unwrap().is_none());
    record["epoch"] = 0.into();
    assert!(server.with_recorded_trial(&record).is_err());
}

/// The variable that makes the test of containers call [`print_results`].
const PRINT_RESULTS: &str = "SQUALL_TEST_PRINT_RESULTS";

/// Returns the output of [`print_results`] in a process of its own, which `launcher` starts.
fn results_under(launcher: &str) -> Vec<String> {
    let output = std::process::Command::new(launcher)
        .arg(std::env::current_exe().unwrap())
        .args(["container_changes_no_run", "--nocapture"])
        .env(PRINT_RESULTS, "1")
        .output()
        .unwrap();

    let text = String::from_utf8(output.stdout).unwrap();
    text.lines().filter_map(|line| Some(line.split_once("result: [")?.1.to_owned())).collect()
}

fn print_results() {
    for mode in ["rename", "address"] {
        let server = load(&format!("single-node = true\n{}", description(&[mode]))).unwrap();
        let hash = server.try_out(None).map(|server| run(&server, 1, "", &[]).report.hash);
        println!("result: [{:?}]", hash.map_err(|error| error.to_string()));
    }
}

#[test]
fn container_changes_no_run_unless_it_depends_on_addresses() {
    if std::env::var_os(PRINT_RESULTS).is_some() {
        return print_results();
    }

    let outside = results_under("env");
    let inside = results_under(&example_path("container-fixture"));

    assert!(inside[0].starts_with("Ok"), "{inside:?}");
    assert_eq!(inside[0], outside[0]);
    assert!(inside[1].contains("Allow the call `personality"), "{inside:?}");
    assert_eq!(outside[1].starts_with("Ok"), crate::runner::can_fix_addresses());
}
