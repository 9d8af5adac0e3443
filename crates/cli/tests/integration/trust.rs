//! Tests that a file can't start a program that the user hasn't chosen.

use crate::test_dir::{CompletedProcess, TestDir};

const ADAPTER: &str = "exec:touch marker";

/// Returns a directory in which `a.case.toml` and `scenarios/s.toml` name the system `sut`.
fn naming(sut: &str) -> TestDir {
    let tmp = TestDir::empty("trust");
    let case = "squall-case = '1.2'\ntitle = 'A case.'\nexpect.verdict = 'pass'\nseed = 1";
    tmp.write("a.case.toml", format!("{case}\nsut = \"{sut}\""));
    shell(&tmp, "mkdir scenarios");
    tmp.write("scenarios/s.toml", format!("about = 'A scenario.'\nsut = \"{sut}\""));
    tmp.write("server.toml", "marker = 1");
    tmp
}

fn shell(tmp: &TestDir, line: &str) -> CompletedProcess {
    let mut command = tmp.shell(line);
    command.env("XDG_STATE_HOME", tmp.path("state"));
    command.env_remove("GIT_DIR").env_remove("GIT_INDEX_FILE");
    CompletedProcess::from_output(command.output().expect("cannot start the shell"))
}

/// Returns whether the adapter has run, or the server's description has been interpreted.
fn has_started(tmp: &TestDir, result: &CompletedProcess) -> bool {
    let markers = shell(tmp, "find . -name marker -print -delete").stdout;
    !markers.is_empty() || result.stderr.contains("marker = ")
}

#[track_caller]
fn assert_starts(tmp: &TestDir, line: &str) {
    let result = shell(tmp, line);
    assert!(has_started(tmp, &result), "{line}: {result:?}");
}

#[track_caller]
fn assert_refused(tmp: &TestDir, line: &str) {
    let result = shell(tmp, line);
    let has_advice = format!("{}{}", result.stdout, result.stderr).contains("--trust");
    assert!(!has_started(tmp, &result) && result.code == 2 && has_advice, "{line}: {result:?}");
}

#[test]
fn no_command_starts_a_system_that_only_a_file_names() {
    for sut in [ADAPTER, "server:server.toml"] {
        let tmp = naming(sut);
        let commands = "inspect,report,check,replay,shrink,run,run --dry-run,sweep,sweep manifest,\
                        corpus add,run --trust exec:touch";
        for command in commands.split(',') {
            assert_refused(&tmp, &format!("squall {command} a.case.toml"));
        }
        assert_refused(&tmp, "squall run s");
        assert_refused(&tmp, "squall corpus verify --dir .");

        let list = shell(&tmp, "squall list scenarios");
        assert!(!has_started(&tmp, &list) && list.stdout.contains("A scenario."), "{list:?}");
    }
}

#[test]
fn choice_is_remembered_except_by_dry_runs_and_copies() {
    for sut in [ADAPTER, "server:server.toml"] {
        for flag in ["--sut ", "--set sut=", "--trust "] {
            let tmp = naming(sut);
            assert_starts(&tmp, &format!("squall run s --dry-run {flag}'{sut}'"));
            assert_starts(&tmp, "squall inspect a.case.toml");

            assert_refused(&tmp, "squall run a.case.toml --dry-run");
            assert_refused(&tmp, "mkdir b; cp *.toml b; cd b; squall inspect a.case.toml");
            assert_refused(&tmp, "mv state old; cp -pR old state; squall inspect a.case.toml");
        }
    }
}

#[test]
fn chosen_description_cannot_be_shadowed_or_overwritten() {
    let tmp = naming("server:server.toml");
    assert_starts(&tmp, "git init -q; git add .; squall inspect a.case.toml");

    assert_refused(&tmp, "mkdir b; cp *.toml b; squall inspect b/a.case.toml");
    assert_refused(&tmp, "ln -f server.toml b; git add -u; squall inspect b/a.case.toml");
    assert_refused(&tmp, "rm -r b; echo 'marker = 2' >server.toml; squall inspect a.case.toml");
}

#[test]
fn only_an_unchanged_file_of_the_current_repository_chooses_an_adapter() {
    let tmp = naming(ADAPTER);
    assert_refused(&tmp, "git init -q; squall inspect a.case.toml");
    assert_refused(&tmp, "git add .; echo >>a.case.toml; squall inspect a.case.toml");
    assert_refused(&tmp, "git add .; cd scenarios; squall inspect ../a.case.toml");
    assert_refused(&tmp, "squall run a.case.toml --dry-run");

    let unpack = "mkdir b; cp -pR .git *.toml b; cd b; git config core.fsmonitor 'touch marker'";
    assert_refused(&tmp, &format!("{unpack}; squall inspect a.case.toml"));

    assert_starts(&tmp, "squall inspect a.case.toml");
    assert_starts(&tmp, "rm -r state; squall run s");
}

#[test]
fn traces_and_manifests_from_another_user_start_nothing() {
    let tmp = TestDir::empty("trust-recorded");
    let primary = crate::test_dir::example("primary");
    tmp.write("node.sh", format!("touch marker; exec '{}'", primary.display()));
    let scenario = "about = 'Short.'\ncluster.nodes = 1\nlimits.duration = '20ms'
                    workload.mix = { put = 1, get = 1 }";
    shell(&tmp, "mkdir scenarios");
    tmp.write("scenarios/s.toml", scenario);
    tmp.write("named.toml", format!("sut = 'exec:sh node.sh'\n{scenario}"));
    assert_starts(&tmp, "squall run s --sut 'exec:sh node.sh' --trace t.jsonl");
    assert_starts(&tmp, "squall sweep manifest named.toml --seeds 1 >manifest.json");

    // The overrides in the trace must not pass for a part of the tracked scenario.
    shell(&tmp, "rm -r state; git init -q; git add scenarios");
    for command in ["replay t.jsonl", "sweep --manifest manifest.json"] {
        assert_refused(&tmp, &format!("squall {command}"));
    }
    for command in ["report t.jsonl", "inspect t.jsonl --log debug", "check t.jsonl"] {
        let result = shell(&tmp, &format!("squall {command}"));
        assert!(result.code == 0 && !has_started(&tmp, &result), "{command}: {result:?}");
    }

    // Workers need no state directory.
    let sweep =
        "XDG_STATE_HOME=/dev/null squall sweep --manifest manifest.json --trust 'exec:sh node.sh'";
    let result = shell(&tmp, sweep);
    assert!(result.stdout.contains("0 failed, 1 passed"), "{result:?}");
}

#[test]
fn refusal_has_no_control_characters() {
    let result = shell(&naming(r"exec:touch marker \u001b[2K\rexec:./node"), "squall run s");
    assert!(result.code == 2 && !result.stderr.contains(['\x1b', '\r']), "{result:?}");
}

#[test]
fn unpacked_links_do_not_redirect_output() {
    let tmp = TestDir::empty("trust-links");
    tmp.write("profile", "mine");
    let line = "ln -s profile report.html &&
                squall run steady --seed 1 --set limits.duration=10ms --trace t.jsonl;
                squall report t.jsonl";
    assert_eq!(shell(&tmp, line).code, 0);
    assert_eq!(shell(&tmp, "cat profile").stdout, "mine");
}

#[test]
fn linked_directories_are_refused() {
    for link in [".squall", ".squall/runs", ".squall/sweeps/abcdef", "out/traces"] {
        let tmp = TestDir::empty("trust-directories");
        shell(&tmp, &format!("mkdir -p outside $(dirname {link}); ln -s \"$PWD/outside\" {link}"));
        let result = shell(&tmp, "squall sweep steady --seeds 1 --out out");
        let message = format!("{link} is a link");
        assert!(result.code == 2 && result.stderr.contains(&message), "{result:?}");
    }
}

#[test]
fn endless_files_are_not_read() {
    let tmp = naming("server:pipe");
    shell(
        &tmp,
        "mkfifo pipe chunk-0.jsonl; squall sweep manifest steady --seeds 1 -o manifest.json",
    );
    for line in ["squall sweep merge .", "squall replay a.case.toml"] {
        let result = shell(&tmp, line);
        assert!(result.stderr.contains("not a regular file"), "{line}: {result:?}");
    }
}

/// Replays a short case that misses its coverage, next to a file with a secret.
fn replay_case_with(keys: &str) -> CompletedProcess {
    let tmp = TestDir::empty("trust-keys");
    let case = "squall-case = '1.2'\nexpect.verdict = 'pass'\nseed = 1
                require.coverage = ['snapshot-installed']
                cluster.nodes = 1\nlimits.duration = '400ms'";
    tmp.write("a.case.toml", format!("{case}\n{keys}"));
    tmp.write("private", "token: SECRET");
    shell(&tmp, "squall replay a.case.toml")
}

#[test]
fn names_and_origins_stay_in_the_project() {
    for key in ["name = '../x'", "origin.scenario = 'a/../../x'", "origin.scenario = '/x'"] {
        let result = replay_case_with(&format!("title = 'x'\n{key}"));
        assert!(result.code == 2 && result.stderr.contains("S043"), "{key}: {result:?}");
    }
}

#[test]
fn origin_that_is_no_scenario_is_not_quoted() {
    let result = format!("{:?}", replay_case_with("title = 'x'\norigin.scenario = 'private'"));
    assert!(result.contains("`private`") && !result.contains("SECRET"), "{result}");
}

#[test]
fn text_cannot_control_the_terminal() {
    let title = r"\u001b]0;x\u0007\u001b[31m\u009b2J";
    let result = replay_case_with(&format!("title = \"{title}\""));
    assert!(format!("{}{}", result.stdout, result.stderr).contains(title), "{result:?}");

    // With color, Squall's own styles pass, but concealed text doesn't.
    let tmp = TestDir::empty("trust-color");
    let errors = shell(&tmp, "CLICOLOR_FORCE=1 squall list '\x1b[8m'").stderr;
    assert!(errors.contains("\x1b[1m") && !errors.contains("\x1b[8m"), "{errors:?}");
}

#[test]
fn manifest_cannot_rename_its_scenario() {
    let tmp = TestDir::empty("trust-manifest");
    let text = shell(&tmp, "squall sweep manifest steady --seeds 1").stdout;
    let mut manifest = squall_sweep::SweepManifest::from_json(&text).unwrap();
    manifest.scenarios[0].name = "../x".to_owned();
    manifest.build = "forged".to_owned();
    manifest.update_id();
    tmp.write("manifest.json", manifest.to_json());

    let result = shell(&tmp, "squall sweep merge .");
    assert!(result.code == 2 && result.stderr.contains("listed as `../x`"), "{result:?}");
}
