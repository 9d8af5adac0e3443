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
