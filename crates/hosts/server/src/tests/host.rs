//! Tests of what a run may and may not learn about its host.

use super::*;

#[test]
fn calls_that_depend_on_the_host_do_not_change_a_run() {
    let hash = |seed, count| run(&fixture(&["search", count]), seed, "", &[]).report.hash;
    for seed in 1..=3 {
        assert_eq!(hash(seed, "0"), hash(seed, "7"));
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

/// Returns what the test [`print_results`] prints in a process of its own, which `launcher` starts.
fn results_under(launcher: &str) -> Vec<String> {
    let output = std::process::Command::new(launcher)
        .arg(std::env::current_exe().unwrap())
        .args(["--exact", "tests::host::print_results", "--ignored", "--nocapture"])
        .output()
        .unwrap();

    let text = String::from_utf8(output.stdout).unwrap();
    text.lines().filter_map(|line| Some(line.split_once("result: [")?.1.to_owned())).collect()
}

#[test]
#[ignore = "a part of `container_changes_no_run_unless_it_depends_on_addresses`"]
fn print_results() {
    for mode in ["rename", "address"] {
        let server = load(&format!("single-node = true\n{}", description(&[mode]))).unwrap();
        let hash = server.try_out(None).map(|server| run(&server, 1, "", &[]).report.hash);
        println!("result: [{:?}]", hash.map_err(|error| error.to_string()));
    }
}

#[test]
fn container_changes_no_run_unless_it_depends_on_addresses() {
    let outside = results_under("env");
    let inside = results_under(&example_path("container-fixture"));

    assert!(inside[0].starts_with("Ok"), "{inside:?}");
    assert_eq!(inside[0], outside[0]);
    assert!(inside[1].contains("Allow the call `personality"), "{inside:?}");
    assert_eq!(outside[1].starts_with("Ok"), crate::runner::can_fix_addresses());
}
