//! Tests of `--help`, `list`, `explain`, `schema`, completions and color output.

use squall_history::linearizability::Kind;
use squall_history::violation::ViolationKind;

use crate::test_dir::{CompletedProcess, TestDir};

#[test]
fn help_is_short_and_says_the_exit_codes() {
    let place = TestDir::empty("help");
    let ran = place.run(&["--help"]);
    assert_eq!(ran.code, 0);
    assert!(ran.stdout.lines().count() <= 50, "{}", ran.stdout);
    for word in ["Exit codes", "100  a failure was found", "  8  nondeterminism", "run", "replay"] {
        assert!(ran.stdout.contains(word), "{word}: {}", ran.stdout);
    }
    assert!(!ran.stdout.contains("__hash"));
    let run = place.run(&["run", "--help"]);
    assert!(run.stdout.lines().count() <= 60, "{}", run.stdout);
    assert!(!run.stdout.contains("timeout"));
}

#[test]
fn colour_is_used_only_where_it_is_wanted() {
    let place = TestDir::with_scenarios("colour");
    let arguments = ["run", "steady", "--seed", "3"];
    let with = |name: &str, value: &str| {
        CompletedProcess::of(
            place.squall(&arguments).env(name, value).output().expect("cannot start squall"),
        )
    };
    let plain = place.run(&arguments);
    assert!(
        !plain.stdout.contains('\x1b') && !plain.stderr.contains('\x1b'),
        "piped output should have no color: {plain:?}"
    );
    let forced = with("CLICOLOR_FORCE", "1");
    assert!(forced.stdout.contains('\x1b'), "{forced:?}");
    let never = CompletedProcess::of(
        place
            .squall(&arguments)
            .env("CLICOLOR_FORCE", "1")
            .env("NO_COLOR", "1")
            .output()
            .expect("cannot start squall"),
    );
    assert!(!never.stdout.contains('\x1b'), "{never:?}");
    let always = place.run(&["run", "steady", "--seed", "3", "--color", "always"]);
    assert!(always.stdout.contains('\x1b'), "{always:?}");
}

#[test]
fn what_there_is_can_be_listed() {
    let place = TestDir::with_scenarios("lists");
    let scenarios = place.run(&["list", "scenarios"]);
    assert!(scenarios.stdout.contains("steady ") && scenarios.code == 0, "{scenarios:?}");
    assert!(!scenarios.stdout.contains("invalid; for details"), "{scenarios:?}");
    let checks = place.run(&["list", "checks"]).stdout;
    assert!(checks.contains("election-safety ") && checks.contains("determinism "), "{checks}");
    let faults = place.run(&["list", "faults"]).stdout;
    assert!(
        faults.contains("partition ") && faults.contains("another node (scripted only)"),
        "{faults}"
    );
    let situations = place.run(&["list", "situations"]).stdout;
    assert!(situations.lines().count() >= 40, "{situations}");
    for what in ["scenario", "trace", "summary"] {
        let schema = place.run(&["schema", what]);
        assert!(schema.json().is_object(), "{schema:?}");
    }
    let explained = place.run(&["explain", "s021"]);
    assert!(explained.stdout.contains("no such node"), "{explained:?}");
    assert_eq!(place.run(&["explain", "S999"]).code, 2);
    let explained = place.run(&["explain", "situation/snapshot-installed"]).stdout;
    assert!(explained.contains("needs node.snapshot-every above 0"), "{explained}");
    let unknown = place.run(&["explain", "situation/snapshot-instaled"]);
    assert_eq!(unknown.code, 2);
    assert!(unknown.stderr.contains("`snapshot-installed`"), "{unknown:?}");
    assert!(place.run(&["explain", "check/durability"]).stdout.contains("acknowledged"));
    assert_eq!(place.run(&["explain", "check/taste"]).code, 2);
    // Both a check and its signatures explain when the check is not exercised.
    for word in ["vote-kept", "vote-kept/forgotten"] {
        let explained = place.run(&["explain", word]).stdout;
        let needs =
            "  needs  a vote that a node grants; a run without that reports `not exercised`";
        assert!(explained.contains(needs), "{explained}");
    }
    assert!(place.run(&["explain", "liveness"]).stdout.contains("  needs  a run that continues"));
    for (kind, about) in Kind::CHECK.kinds {
        let signature = format!("linearizable/{kind}");
        let explained = place.run(&["explain", &signature]);
        let words = explained.stdout.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(words.starts_with(&format!("{signature}: {about} ")), "{explained:?}");
    }
    assert_eq!(place.run(&["explain", "linearizable/taste"]).code, 2);
}

#[test]
fn keys_and_events_are_explained() {
    let place = TestDir::empty("keys");
    let explain = |word: &str| place.run(&["explain", word]).stdout;
    let key = "cluster.nodes = 5  (1 to 63)\n    How many voters the cluster has at first";
    assert!(explain("cluster.nodes").starts_with(key), "{}", explain("cluster.nodes"));
    let table = explain("cluster");
    assert!(table.contains("\ncluster.spares = 0  (0 to 62)\n") && !table.contains("\nnode"));
    assert!(explain("raft.vote").contains("  for        The candidate."));
    for text in [&table, &explain("check/commit-quorum"), &place.run(&["list", "keys"]).stdout] {
        assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
    }
}

/// Completions and man pages cover the visible commands and omit the hidden ones.
#[test]
fn shells_and_manuals_know_the_commands() {
    let place = TestDir::empty("completions");
    for shell in ["bash", "elvish", "fish", "powershell", "zsh"] {
        let script = place.run(&["completions", shell]).stdout;
        assert!(script.contains("wall-limit") && !script.contains("__worker"), "{shell}");
    }
    assert_eq!(place.run(&["man", "man1"]).code, 0);
    let page = std::fs::read_to_string(place.path("man1/squall-sweep.1"))
        .expect("cannot read the man page");
    assert!(page.contains("wall\\-limit"), "{page}");
    assert!(!place.path("man1/squall-__worker.1").exists());
}

#[test]
fn json_is_one_object_with_all_that_is_known() {
    let place = TestDir::with_scenarios("json");
    let ran = place.run(&["run", "steady", "--seed", "3", "--format", "json"]);
    let output = ran.json();
    assert_eq!(output["verdict"], "pass");
    assert_eq!(output["exit"], 0);
    assert_eq!(output["seed"], 3);
    assert!(output["counters"]["ops-ok"].as_u64().is_some_and(|ok| ok > 0), "{output}");
    assert_eq!(ran.stdout.lines().count(), 1);
}

#[test]
fn every_word_that_is_printed_can_be_explained() {
    let place = TestDir::empty("explain");
    let signatures = squall_testbed::signatures().map(|(signature, _)| signature);
    let others = squall_torture::SIGNATURES.iter().chain(squall_sweep::SIGNATURES);
    let others = others.map(|(signature, _)| (*signature).to_owned());
    let words = "sut/aborted sut/hung sut/panic#raft-0.7.0/src/raft_log.rs:292 sut/halt#corrupt \
                 PASS FAIL UNKNOWN NONDET BLIND INCOMPLETE GONE 0 100 exit/75 130 durability";
    let words = words.split(' ').map(str::to_owned);
    for word in signatures.chain(others).chain(words) {
        let ran = place.run(&["explain", &word]);
        assert_eq!(ran.code, 0, "{word}: {ran:?}");
        assert!(ran.stdout.contains(": "), "{word}: {ran:?}");
    }
    for (slip, words) in [
        ("vote-kept/chagned", "did you mean `vote-kept/changed`?"),
        ("vote-kept/eaten", "expected one of vote-kept/changed, vote-kept/forgotten"),
        ("exit/77", "exit/CODE"),
    ] {
        let ran = place.run(&["explain", slip]);
        assert!(ran.code == 2 && ran.stderr.contains(words), "{slip}: {ran:?}");
    }
}

#[test]
fn a_kind_that_no_check_reports_cannot_be_expected() {
    let place = TestDir::empty("expect-kind");
    for (signature, words) in [
        ("vote-kept/forgoten", "s.toml:4: `vote-kept/forgoten`"),
        ("vote-kept/forgoten", "did you mean `vote-kept/forgotten`?"),
        ("vote-kpt/*", "did you mean the check `vote-kept`?"),
        ("recovery/slow", "applies to a whole sweep"),
    ] {
        let text =
            format!("about = 'x'\n[expect]\nverdict = 'fail'\nsignatures = ['{signature}']\n");
        place.write("s.toml", text);
        let ran = place.run(&["run", "s.toml", "--dry-run"]);
        assert!(ran.code == 2 && ran.stderr.contains(words), "{signature}: {ran:?}");
    }
    for signature in ["vote-kept/*", "sut/halt#corrupt", "liveness/no-write"] {
        let text =
            format!("about = 'x'\n[expect]\nverdict = 'fail'\nsignatures = ['{signature}']\n");
        place.write("s.toml", text);
        assert_eq!(place.run(&["run", "s.toml", "--dry-run"]).code, 0, "{signature}");
    }
}
