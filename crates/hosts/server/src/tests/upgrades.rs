//! Tests of restarts that change a node's release or settings.

use super::*;

/// Returns a server whose two releases log their name and a setting, and then run a shell script.
fn with_releases(previous: &str, current: &str) -> String {
    let command = |name, script: &str| {
        format!("['sh', '-c', 'echo {name} {{size}}; {script}', '{}']", fixture_path())
    };

    let text = description(&["rename"]);
    let line = text.lines().find(|line| line.starts_with("command")).unwrap();
    let commands = format!(
        "single-node = true\nsettings.size = ['small', 'large']\ncommand = {}\nprevious-command = {}",
        command("new", current),
        command("old", previous)
    );
    text.replacen(line, &commands, 1)
}

const SERVE: &str = "exec $0 rename";

/// Runs a server that starts on its previous release, and restarts with each of the `setups` in turn.
fn run_restarts(text: &str, setups: &[&str]) -> Run {
    let restart = |(turn, setup)| {
        let at = 60 * turn;
        format!(
            "[[fault]]\nrestart = {{ at = '{at}ms', for = '1ms', node = 'n1', how = 'kill', setup = {{ {setup} }} }}\n"
        )
    };
    let faults: String = (1..).zip(setups).map(restart).collect();
    run(&load(text).unwrap(), 1, &faults, &[("node.release", "1")])
}

fn starts(setups: &[&str]) -> Vec<String> {
    let run = run_restarts(&with_releases(SERVE, SERVE), setups);
    assert_eq!(run.signature(), "Pass");
    run.log.into_iter().filter(|line| line.starts_with("old") || line.starts_with("new")).collect()
}

#[test]
fn node_keeps_its_release_until_a_restart_changes_it() {
    // The last start follows the final power failure.
    assert_eq!(starts(&[]), ["old small"; 2]);
    assert_eq!(starts(&["release = 2"]), ["old small", "new small", "new small"]);
    assert_eq!(
        starts(&["release = 2", "release = 1"])[1..],
        ["new small", "old small", "old small"]
    );
}

#[test]
fn node_that_is_down_for_its_upgrade_comes_back_with_the_new_release() {
    let faults = "fault = [{ crash = { at = '60ms', for = '40ms', target = 'any', how = 'kill' } },
        { restart = { at = '70ms', for = '1ms', node = 'n1', setup = { release = 2 } } }]";

    let mut log =
        run(&load(&with_releases(SERVE, SERVE)).unwrap(), 1, faults, &[("node.release", "1")]).log;
    log.retain(|line| line.ends_with("small"));
    assert_eq!(log, ["old small", "new small", "new small"]);
}

#[test]
fn upgrade_without_the_previous_release_is_reported() {
    let faults = "fault = [{ restart = { at = '70ms', for = '1ms', node = 'n1', setup = { release = 2 } } }]";
    let report = run(&load(&with_releases(SERVE, SERVE)).unwrap(), 1, faults, &[]).report;
    assert!(report.unsupported.keys().any(|feature| feature.reason.contains("node.release = 1")));
}

#[test]
fn wrapper_starts_both_releases() {
    let wrapper = r#"wrapper = ['sh', '-c', 'echo wrapper; exec "$0" "$@"']"#;
    let text = format!("{wrapper}\n{}", with_releases(SERVE, SERVE));

    let mut log = run_restarts(&text, &["release = 2"]).log;
    log.retain(|line| line == "wrapper" || line.ends_with("small"));
    assert_eq!(log[..4], ["wrapper", "old small", "wrapper", "new small"]);
}

#[test]
fn restart_changes_a_setting_and_keeps_the_release() {
    assert_eq!(starts(&["release = 2", "size = 2"])[1..], ["new small", "new large", "new large"]);
}

#[test]
fn release_that_discards_the_data_of_the_previous_one_fails() {
    let current = format!("[ -e v2 ] || rm -f store; : > v2; sync; {SERVE}");
    let text = with_releases(SERVE, &current);

    assert_eq!(run_restarts(&text, &[]).signature(), "Pass");
    let signature = run_restarts(&text, &["release = 2"]).signature();
    assert!(signature.starts_with("linearizable/"), "{signature}");
}

#[test]
fn previous_release_that_is_not_installed_is_an_error() {
    for program in ["no-such-release", "./no-such-release"] {
        let text = format!("previous-command = ['{program}']\n{}", description(&["rename"]));
        let server = load(&text).unwrap();
        assert_eq!(run(&server, 1, "", &[]).signature(), "Pass");
        assert!(run_restarts(&text, &[]).signature().contains("cannot find the program"));

        let error = server.check_previous_release().unwrap_err().to_string();
        assert!(error.contains(&format!("`{program}`; to turn upgrades off")), "{error}");
    }
}

#[test]
fn setup_uses_the_tool_of_the_release_that_each_launch_names() {
    let old = Directory::new();
    let program = old.path().join("server");
    std::os::unix::fs::symlink(fixture_path(), &program).unwrap();
    let keys =
        format!("previous-command = [{program:?}]\nsetup = [{:?}, 'client']", fixture_path());

    let run = run_restarts(&(description(&["rename"]) + &keys), &["release = 2"]);
    let launches = run.events.iter().filter_map(|event| match event {
        EventKind::Launch { release, command, .. } => {
            Some((&**release, program == Path::new(&command[0])))
        }
        _ => None,
    });
    let expected = [("previous", true), ("previous", true), ("current", false), ("current", false)];
    assert_eq!(launches.collect::<Vec<_>>(), expected);
}

#[test]
fn basic_test_checks_the_previous_release() {
    let server = load(&with_releases("exit 3", SERVE)).unwrap();
    basic::assert_basic_fails(&server, "upgrade", "not with `previous-command`");
}
