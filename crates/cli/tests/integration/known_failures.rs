//! Tests of `--known-failures`.

use std::fs;

use squall_scenario::KnownFailure;

use crate::sweep::{run, summary, sweep_dir};
use crate::test_dir::{TestDir, scenarios};

const SWEEP: &str = "sweep wrong.toml --seeds 0..12 --progress none";

/// An entry for every failure of `wrong.toml`, without evidence.
const ENTRY: &str = "[[failure]]
name = 'early-reply'
reason = 'It does not wait for a quorum.'
signatures = ['linearizable/*', 'durability/*', 'read-freshness/*']
";

/// Returns the entries that a sweep has printed, as a user would copy them.
pub(crate) fn pasted_entries(stdout: &str) -> String {
    let lines = stdout.lines().skip_while(|line| line.trim() != "[[failure]]");
    lines.take_while(|line| !line.is_empty()).map(|line| format!("{line}\n")).collect()
}

#[test]
#[ignore = "slow"]
fn nightly_printed_entry_names_every_seed_that_will_still_fail() {
    let tmp = sweep_dir("remaining");
    let sweep = "sweep crashes --inject-bug no-fsync --seeds 0..6 -v";
    let entries = pasted_entries(&run(&tmp, sweep).stdout);
    tmp.write("known.toml", &entries);
    let comments = entries.lines().filter_map(|line| line.trim().strip_prefix('#'));
    let comments = String::from_iter(comments);

    let rerun = run(&tmp, &format!("{sweep} --known-failures known.toml --out -"));
    let mut remaining = 0;
    for line in rerun.stdout.lines() {
        let record: serde_json::Value = serde_json::from_str(line).unwrap();
        let Some(violations) = record["violations"].as_array() else { continue };
        if violations.iter().any(|found| found["status"] != "new")
            && let Some(new) = violations.iter().find(|found| found["status"] == "new")
        {
            let signature = new["sig"].as_str().unwrap();
            let is_named = comments.contains(&format!("seed {}", record["seed"]));
            assert!(comments.contains(signature), "{line}\n{entries}");
            assert!(is_named || comments.contains(" more."), "{line}\n{entries}");
            remaining += 1;
        }
    }
    assert!(remaining > 0, "{entries}");
}

#[test]
fn printed_entry_makes_the_sweep_pass() {
    let tmp = sweep_dir("pasted");
    let sweep = "sweep short.toml --seeds 0..6 --worker-fault abort:3";
    let red = run(&tmp, &format!("{sweep} -v"));
    assert_eq!(red.code, 100, "{red:?}");
    tmp.write("known.toml", pasted_entries(&red.stdout));

    let green = run(&tmp, &format!("{sweep} --known-failures known.toml"));
    assert!(green.code == 0 && green.stdout.contains("1 with known failures\n"), "{green:?}");
    assert!(!green.stdout.contains("hide other bugs"), "{green:?}");
}

#[test]
fn symptom_gets_no_entry_and_one_without_evidence_gets_a_warning() {
    let tmp = sweep_dir("symptom");
    let red = run(&tmp, &format!("{SWEEP} -v"));
    assert!(red.code == 100 && red.stdout.contains("Many bugs can cause"), "{red:?}");
    assert_eq!(pasted_entries(&red.stdout), "");

    // A known failure doesn't stop the sweep early either.
    tmp.write("known.toml", ENTRY);
    let green = run(&tmp, &format!("{SWEEP} --known-failures known.toml --max-fail 1"));
    assert!(green.code == 0 && green.stdout.contains("12 with known failures\n"), "{green:?}");
    assert!(green.stdout.contains("these entries hide other bugs: early-reply"), "{green:?}");
}

#[test]
fn entry_applies_only_to_runs_with_its_evidence() {
    let tmp = sweep_dir("evidence");
    let sweep = |filters: &str| {
        tmp.write("known.toml", format!("{ENTRY}{filters}"));
        let summary =
            summary(&run(&tmp, &format!("{SWEEP} --known-failures known.toml --format json")));
        [&summary["fail"], &summary["known"]].map(|count| count.as_u64().unwrap())
    };

    let [new, failures] = sweep("");
    assert!(new == 0 && failures > 0);
    assert_eq!(sweep("earlier = ['k:node.start']"), [0, failures]);
    assert_eq!(sweep("earlier = ['k:node.start', 'k:fault.start pause']"), [failures, 0]);
    assert_eq!(sweep("absent = ['k:node.start']"), [failures, 0]);
}

/// Returns a directory with a scenario that loses a write on the key `old` and then on `new`, and a
/// list that knows the first.
fn two_bugs(name: &str) -> TestDir {
    let tmp = TestDir::empty(name);
    tmp.write("known.toml", format!("{ENTRY}events = ['k:check.violation old']"));
    tmp.write(
        "two.toml",
        "about = 'Two lost writes.'
         sut = 'squall-demo'
         inject-bug = 'lost-writes'
         cluster = { nodes = 1, clients = 1 }
         limits.duration = '500ms'
         op = [
           { at = '100ms', client = 1, put = { key = 'old', value = '1' } },
           { at = '200ms', client = 1, get = { key = 'old' } },
           { at = '300ms', client = 1, put = { key = 'new', value = '2' } },
           { at = '400ms', client = 1, get = { key = 'new' } },
         ]",
    );
    tmp
}

#[test]
fn every_command_leads_with_the_new_violation_that_follows_a_known_one() {
    let tmp = two_bugs("new-after-known");
    let sweep = run(&tmp, "sweep two.toml --seeds 0..1 --known-failures known.toml");
    assert!(sweep.code == 100 && sweep.stdout.contains("read new"), "{sweep:?}");
    assert!(sweep.stdout.contains("known  early-reply (1 run)"), "{sweep:?}");

    let reproduce = "run two.toml --seed 0 --known-failures known.toml";
    assert!(sweep.stdout.contains(reproduce), "{sweep:?}");
    for command in ["inspect latest --why", reproduce, &format!("{reproduce} --stop-on-violation")]
    {
        let text = run(&tmp, command).stdout;
        assert!(text.contains("read new") && !text.contains("read old"), "{command}: {text}");
    }

    // The known failure has the same signature, and its command must still show that one.
    let known = sweep.stdout.lines().rev().find_map(|line| line.trim().strip_prefix("squall "));
    assert!(run(&tmp, known.unwrap()).stdout.contains("read old"), "{sweep:?}");

    // The case doesn't need the known failure, but its entry keeps that out of the case's rate.
    let case = run(&tmp, "shrink latest -o - --max-events 20k");
    assert!(case.code == 0 && !case.stdout.contains("[[assert]]"), "{case:?}");
    assert!(case.stdout.contains("early-reply"), "{case:?}");
}

#[test]
fn list_never_tolerates_the_bug_of_a_regression_test() {
    let tmp = two_bugs("known-in-regression");
    run(&tmp, "run two.toml --seed 0");
    run(&tmp, "corpus add latest --expect pass");
    tmp.write("known.toml", ENTRY);
    let result = run(&tmp, "corpus verify --known-failures known.toml");
    assert_eq!(result.code, 100, "{result:?}");

    // Nor does the case pass in a sweep, or if it has such an entry itself.
    let path =
        fs::read_dir(tmp.path("traces/regressions")).unwrap().next().unwrap().unwrap().path();
    let sweep = format!("sweep {} --seeds 0..2 --known-failures known.toml", path.display());
    assert_eq!(run(&tmp, &sweep).code, 100);
    fs::write(&path, fs::read_to_string(&path).unwrap() + ENTRY).unwrap();
    let result = run(&tmp, "corpus verify");
    assert!(result.code != 0 && result.stdout.contains("early-reply"), "{result:?}");

    // For the test of another bug, these failures can be tolerated, and stay visible.
    let scenario = fs::read_to_string(tmp.path("two.toml")).unwrap();
    let head = "squall-case = '1.2'\ntitle = 'x'\nseed = 0\norigin.scenario = 'two.toml'";
    let expect = "expect = { verdict = 'pass', signatures = ['sut/halt'] }";
    tmp.write("other.case.toml", format!("{head}\n{expect}\n{scenario}"));
    let red = run(&tmp, "replay other.case.toml");
    assert!(red.code == 100 && red.stdout.contains("squall run other.case.toml"), "{red:?}");
    assert!(red.stdout.contains("Many bugs can cause"), "{red:?}");
    fs::create_dir(tmp.path("others")).unwrap();
    fs::rename(tmp.path("other.case.toml"), tmp.path("others/other.case.toml")).unwrap();
    let result = run(&tmp, "corpus verify --dir others --known-failures known.toml");
    assert!(result.code == 0 && result.stdout.contains("early-reply"), "{result:?}");
}

#[test]
fn summary_counts_known_failures_and_lists_those_that_never_matched() {
    let tmp = sweep_dir("counted");
    let unused = "[[failure]]\nname = 'unused'\nreason = 'Fixed.'\nsignatures = ['sut/*']";
    tmp.write("known.toml", format!("{ENTRY}{unused}"));

    // A sweep in several jobs gets the list from its manifest.
    run(
        &tmp,
        "sweep manifest wrong.toml --seeds 0..12 --known-failures known.toml -o manifest.json",
    );
    run(&tmp, "sweep --manifest manifest.json --worker --out results");
    let runs = summary(&run(&tmp, "sweep merge results --format json"))["known"].clone();

    let result = run(&tmp, "sweep merge results");
    assert_eq!(result.code, 0, "{result:?}");
    assert!(
        result.stdout.contains(&format!("known  early-reply ({runs} runs with ")),
        "{result:?}"
    );
    assert!(result.stdout.contains("never matched: unused\n"), "{result:?}");
    assert!(result.stdout.contains(&format!("{runs} with known failures")), "{result:?}");

    // The job has kept one trace, with which a user can check the label.
    let inspect = result.stdout.lines().find_map(|line| line.trim().strip_prefix("squall "));
    assert_eq!(run(&tmp, inspect.expect("the summary has a command")).code, 0);
    let files = fs::read_dir(tmp.path("results/traces")).unwrap().count();
    assert_eq!(files, 3, "a trace, a page and an explanation");
}

#[test]
fn mistakes_in_the_list_are_reported_before_any_seed_runs() {
    let tmp = sweep_dir("invalid-list");
    for (list, expected) in [
        (ENTRY.replace("durability", "durabilty"), "known.toml:4: `durabilty/*` is not a known"),
        (format!("{ENTRY}events = ['k:nod']"), "known.toml:5:"),
    ] {
        tmp.write("known.toml", list);
        let result = run(&tmp, &format!("{SWEEP} --known-failures known.toml"));
        assert!(result.code == 2 && result.stderr.contains(expected), "{result:?}");
    }
}

#[test]
fn lists_are_valid_and_only_those_of_the_benchmark_are_broad() {
    let tmp = sweep_dir("shipped-lists");
    for (directory, may_be_broad) in [("../crates/third-party/servers", false), ("../xtask", true)]
    {
        let lists = fs::read_dir(scenarios().join(directory).join("known-failures"));
        for list in lists.expect("the directory exists").flatten() {
            let list = list.path().display().to_string();
            let result = tmp.run(&["sweep", "manifest", "short.toml", "--known-failures", &list]);
            assert_eq!(result.code, 0, "{result:?}");

            for entry in KnownFailure::parse_list(&list, &fs::read(&list).unwrap()).unwrap() {
                // After an interrupted bootstrap, dqlite logs nothing that could serve as evidence.
                let may_be_broad = may_be_broad || entry.name == "interrupted-bootstrap-or-join";
                assert!(may_be_broad || !entry.is_broad(), "{list}: {}", entry.name);
            }
        }
    }
}

#[test]
#[cfg(all(target_os = "linux", target_arch = "x86_64"))]
fn suggested_entry_does_not_hide_another_failure_with_its_signature() {
    let tmp = crate::test_dir::TestDir::empty("shared-signature");
    tmp.write("calm.toml", "about = 'Calm.'\ncluster.nodes = 1\nlimits.duration = '3s'");
    tmp.write("known.toml", "");
    let sweep = |script: &str| {
        let description = format!(
            "command = ['sh', '-c', \'\'\'echo ready; sleep 2; {script}; exec sleep 1000\'\'\']\n\
             single-node = true\nvolatile = true\nelection-timeout = '100ms'\nlog.ready = 'ready'"
        );
        tmp.write("sh.toml", description);
        let flags = "--seeds 1..2 -j1 -v --sut server:sh.toml --known-failures known.toml";
        run(&tmp, &format!("sweep calm.toml {flags}"))
    };

    let assertion = |message: &str| {
        let fields = r#""assert_type":"always","hit":true,"must_hit":true,"condition":false"#;
        let line = format!(r#"{{"antithesis_assert":{{{fields},"message":"{message}"}}}}"#);
        format!("echo '{line}' >> $ANTITHESIS_SDK_LOCAL_OUTPUT")
    };
    let [at_most, differs] = ["applied <= commit", "applied != commit"].map(assertion);
    let exit = |index: u32, reason: &str| {
        format!(
            "echo FATAL the state machine could not apply the entry {index} as it {reason}; exit 1"
        )
    };

    // A sweep reports both assertions, and its entries tolerate both.
    let both = format!("{at_most}; {differs}");
    let red = sweep(&both);
    assert!(red.code == 100 && red.stdout.contains("also, in calm seed 1:"), "{red:?}");
    tmp.write("known.toml", pasted_entries(&red.stdout));
    assert_eq!(sweep(&both).code, 0);

    // An entry tolerates its own failure with other numbers, but no other failure.
    for (first, again, other) in [
        (at_most.clone(), at_most, both),
        (exit(7, "has expired"), exit(12, "has expired"), exit(7, "is missing")),
    ] {
        tmp.write("known.toml", "");
        tmp.write("known.toml", pasted_entries(&sweep(&first).stdout));
        assert_eq!(sweep(&again).code, 0, "{again}");
        assert_eq!(sweep(&other).code, 100, "{other}");
    }
}
