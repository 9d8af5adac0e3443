//! Tests of `--help`, `list`, `explain`, `schema`, completions and color output.

use squall_history::linearizability::AnomalyKind;
use squall_trace::violation::ViolationKind;

use crate::test_dir::{CompletedProcess, TestDir};

#[test]
fn help_is_short_and_lists_exit_codes() {
    let tmp = TestDir::empty("help");
    let result = tmp.run(&["--help"]);
    assert_eq!(result.code, 0);
    assert!(result.stdout.lines().count() <= 60, "{}", result.stdout);
    for word in ["Exit codes", "100  a failure was found", "  8  nondeterministic", "run", "replay"]
    {
        assert!(result.stdout.contains(word), "{word}: {}", result.stdout);
    }
    assert!(!result.stdout.contains("__hash"));
    let run = tmp.run(&["run", "--help"]);
    assert!(run.stdout.lines().count() <= 60, "{}", run.stdout);
    assert!(!run.stdout.contains("timeout"));
    assert_eq!(tmp.run(&["help", "run"]).stdout, run.stdout);
}

#[test]
fn commands_reject_flags_that_would_do_nothing() {
    let tmp = TestDir::empty("idle-flags");
    let assert_rejected = |command: &str, flag: &str| {
        let result = tmp.run(&command.split(' ').chain([flag]).collect::<Vec<_>>());
        assert!(result.code == 2 && result.stderr.contains("unexpected argument"), "{result:?}");
    };

    for command in ["list bugs", "explain 100", "schema case", "completions bash"] {
        assert_rejected(command, "--hang-limit=1s");
        assert_rejected(command, "--color=never");
    }
    for command in ["init", "sweep manifest", "sweep merge chunks"] {
        assert_rejected(command, "--hang-limit=1s");
    }
}

#[test]
fn color_follows_flag_and_environment() {
    let tmp = TestDir::with_scenarios("colour");
    let arguments = ["run", "steady", "--seed", "3"];
    let with = |name: &str, value: &str| {
        CompletedProcess::from_output(
            tmp.squall(&arguments).env(name, value).output().expect("cannot start squall"),
        )
    };
    let plain = tmp.run(&arguments);
    assert!(
        !plain.stdout.contains('\x1b') && !plain.stderr.contains('\x1b'),
        "piped output should have no color: {plain:?}"
    );
    let forced = with("CLICOLOR_FORCE", "1");
    assert!(forced.stdout.contains('\x1b'), "{forced:?}");
    let empty = with("CLICOLOR_FORCE", "");
    assert!(!empty.stdout.contains('\x1b'), "{empty:?}");
    let never = CompletedProcess::from_output(
        tmp.squall(&arguments)
            .env("CLICOLOR_FORCE", "1")
            .env("NO_COLOR", "1")
            .output()
            .expect("cannot start squall"),
    );
    assert!(!never.stdout.contains('\x1b'), "{never:?}");
    let always = tmp.run(&["run", "steady", "--seed", "3", "--color", "always"]);
    assert!(always.stdout.contains('\x1b'), "{always:?}");
}

#[test]
fn list_schema_and_explain_cover_each_topic() {
    let tmp = TestDir::with_scenarios("lists");
    let scenarios = tmp.run(&["list", "scenarios"]);
    assert!(scenarios.stdout.contains("steady ") && scenarios.code == 0, "{scenarios:?}");
    assert!(!scenarios.stdout.contains("invalid; for details"), "{scenarios:?}");
    let checks = tmp.run(&["list", "checks"]).stdout;
    assert!(checks.contains("election-safety ") && checks.contains("determinism "), "{checks}");
    let faults = tmp.run(&["list", "faults"]).stdout;
    assert!(
        faults.contains("partition ") && faults.contains("specific node. (scripted only)"),
        "{faults}"
    );
    let coverage = tmp.run(&["list", "coverage"]).stdout;
    assert!(coverage.lines().count() >= 40, "{coverage}");
    for what in ["scenario", "trace", "summary"] {
        let schema = tmp.run(&["schema", what]);
        assert!(schema.json().is_object(), "{schema:?}");
    }
    let explained = tmp.run(&["explain", "s021"]);
    assert!(explained.stdout.contains("A node does not exist"), "{explained:?}");
    assert_eq!(tmp.run(&["explain", "S999"]).code, 2);
    let explained = tmp.run(&["explain", "coverage/snapshot-installed"]).stdout;
    assert!(explained.contains("needs node.snapshot-every above 0"), "{explained}");
    let unknown = tmp.run(&["explain", "coverage/snapshot-instaled"]);
    assert_eq!(unknown.code, 2);
    assert!(unknown.stderr.contains("`snapshot-installed`"), "{unknown:?}");
    assert!(tmp.run(&["explain", "check/durability"]).stdout.contains("acknowledged"));
    assert_eq!(tmp.run(&["explain", "check/taste"]).code, 2);
    // Both a check and its signatures explain when the check is not tested.
    for word in ["vote-persistence", "vote-persistence/forgotten"] {
        let explained = tmp.run(&["explain", word]).stdout;
        let needs = "  needs  a granted vote; otherwise the check is reported as `not tested`";
        assert!(explained.contains(needs), "{explained}");
    }
    assert!(tmp.run(&["explain", "liveness"]).stdout.contains("  needs  a quorum that survives"));
    for (kind, about) in AnomalyKind::CHECK.kinds {
        let signature = format!("linearizable/{kind}");
        let explained = tmp.run(&["explain", &signature]);
        let words = explained.stdout.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(words.starts_with(&format!("{signature}: {about} ")), "{explained:?}");
    }
    assert_eq!(tmp.run(&["explain", "linearizable/taste"]).code, 2);
}

#[test]
fn rules_and_variations_refer_to_each_other() {
    let tmp = TestDir::empty("variations");
    let explain = |word: &str| tmp.run(&["explain", word]).stdout;
    assert!(explain("spec/snapshot-redundant").contains("declares `redundant-snapshots`"));
    assert!(!explain("spec/vote-not-durable").contains("variation"));
    assert!(explain("redundant-snapshots").contains("turns off spec/snapshot-redundant"));
}

#[test]
fn keys_and_events_are_explained() {
    let tmp = TestDir::empty("keys");
    let explain = |word: &str| tmp.run(&["explain", word]).stdout;
    let key = "cluster.nodes = 5  (1 to 63)\n    The number of initial voters";
    assert!(explain("cluster.nodes").starts_with(key), "{}", explain("cluster.nodes"));
    let table = explain("cluster");
    assert!(table.contains("\ncluster.spares = 0  (0 to 62)\n") && !table.contains("\nnode"));
    assert!(explain("raft.vote").contains("  for        The candidate that received the vote."));
    for text in [&table, &explain("check/commit-quorum"), &tmp.run(&["list", "keys"]).stdout] {
        assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
    }
}

/// Completions cover the visible commands and omit the hidden ones.
#[test]
fn completions_cover_visible_commands() {
    let tmp = TestDir::empty("completions");
    for shell in ["bash", "elvish", "fish", "powershell", "zsh"] {
        let script = tmp.run(&["completions", shell]).stdout;
        assert!(script.contains("max-fail") && !script.contains("__worker"), "{shell}");
    }
}

#[test]
fn json_result_is_a_single_object() {
    let tmp = TestDir::with_scenarios("json");
    let result = tmp.run(&["run", "steady", "--seed", "3", "--format", "json"]);
    let output = result.json();
    assert_eq!(output["verdict"], "pass");
    assert_eq!(output["seed"], 3);
    assert!(output["details"]["counters"]["ops-ok"].as_u64().is_some_and(|ok| ok > 0), "{output}");
    assert_eq!(result.stdout.lines().count(), 1);
}

#[test]
fn located_signatures_and_verdicts_can_be_explained() {
    let tmp = TestDir::empty("explain");
    let words = "sut/aborted sut/hung sut/panic#raft-0.7.0/src/raft_log.rs:292 sut/halt#corrupt \
                 PASS FAIL INCONCLUSIVE NONDETERMINISTIC UNTESTED INCOMPLETE NO-REPRO 0 100 exit/75 130 durability";
    for word in words.split(' ') {
        let result = tmp.run(&["explain", word]);
        assert_eq!(result.code, 0, "{word}: {result:?}");
        assert!(result.stdout.contains(": "), "{word}: {result:?}");
    }
    for (typo, words) in [
        ("vote-persistence/chagned", "did you mean `vote-persistence/changed`?"),
        (
            "vote-persistence/eaten",
            "expected one of vote-persistence/changed, vote-persistence/forgotten",
        ),
        ("nodes", "a key such as `cluster.nodes`"),
        ("exit/77", "exit/CODE"),
    ] {
        let result = tmp.run(&["explain", typo]);
        assert!(result.code == 2 && result.stderr.contains(words), "{typo}: {result:?}");
    }
}

#[test]
fn explain_lists_the_events_that_one_rule_reads() {
    let result = TestDir::empty("explain-rule").run(&["explain", "spec/not-leader"]);
    assert!(result.stdout.contains("  reads  raft.role\n"), "{result:?}");
}

#[test]
fn unknown_signature_cannot_be_expected() {
    let tmp = TestDir::empty("expect-kind");
    for (signature, words) in [
        ("vote-persistence/forgoten", "s.toml:4: `vote-persistence/forgoten`"),
        ("vote-persistence/forgoten", "did you mean `vote-persistence/forgotten`?"),
        ("vote-persistance/*", "did you mean the check `vote-persistence`?"),
        ("coverage/not-reached", "applies to a whole sweep"),
    ] {
        let text =
            format!("about = 'x'\n[expect]\nverdict = 'fail'\nsignatures = ['{signature}']\n");
        tmp.write("s.toml", text);
        let result = tmp.run(&["run", "s.toml", "--dry-run"]);
        assert!(result.code == 2 && result.stderr.contains(words), "{signature}: {result:?}");
    }
    for signature in ["vote-persistence/*", "sut/halt#corrupt", "liveness/no-write"] {
        let text =
            format!("about = 'x'\n[expect]\nverdict = 'fail'\nsignatures = ['{signature}']\n");
        tmp.write("s.toml", text);
        assert_eq!(tmp.run(&["run", "s.toml", "--dry-run"]).code, 0, "{signature}");
    }
}

#[test]
fn every_listed_name_can_be_explained_without_a_prefix() {
    let tmp = TestDir::empty("explain-listed");
    for topic in ["coverage", "bugs", "faults", "models", "checks", "events"] {
        let list = tmp.run(&["list", topic]).stdout;
        let names = list.lines().filter(|line| !line.starts_with("   "));
        // Names of one topic are resolved in the same way, so a sample is enough.
        for name in names.filter_map(|line| line.split_whitespace().next()).step_by(5) {
            let result = tmp.run(&["explain", name]);
            assert!(result.code == 0 && result.stdout.contains(name), "{name}: {result:?}");
        }
    }
    for name in ["two-leaders-at-once", "stale-read", "disk/bit-rot", "pre-vote", "chaos"] {
        assert!(tmp.run(&["explain", name]).stdout.contains(name), "{name}");
    }
}

#[test]
fn list_without_a_topic_shows_the_topics() {
    let result = TestDir::empty("list-topics").run(&["list"]);
    assert!(result.code == 0 && result.stdout.contains("  faults       The faults"), "{result:?}");
}
