//! Tests of `squall corpus`, and of case files as arguments to `run` and `replay`.

use std::fs;
use std::path::Path;

use crate::run::failing;
use crate::test_dir::{CompletedProcess, TestDir};

/// Returns the path of this repository's corpus.
fn repository_corpus() -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../traces");
    path.to_string_lossy().into_owned()
}

/// Saves a failing run as a case, and returns the test directory and the case's path.
fn with_case(name: &str) -> (TestDir, String) {
    let tmp = TestDir::with_scenarios(name);
    failing(&tmp);
    let result = tmp.run(&["corpus", "add", "latest"]);
    assert_eq!(result.code, 0, "{result:?}");
    let path =
        result.stdout.split_whitespace().nth(1).expect("the output names the case").to_owned();
    (tmp, path)
}

#[test]
fn repository_corpus_verifies() {
    let tmp = TestDir::with_scenarios("kept");
    let result = tmp.run(&["corpus", "verify", "--dir", &repository_corpus()]);
    assert_eq!(result.code, 0, "if a golden trace differs, run `cargo xtask golden`: {result:?}");
    for word in ["golden", "known-bugs", "regressions"] {
        assert!(result.stdout.contains(word), "no files from {word} were verified: {result:?}");
    }
}

#[test]
fn example_regressions_fail_with_their_bug_on_other_seeds() {
    let examples = fs::read_dir(Path::new(&repository_corpus()).join("regressions")).unwrap();
    for example in examples {
        let text = fs::read_to_string(example.unwrap().path()).unwrap();
        let tmp = TestDir::empty("example");
        tmp.write("a.case.toml", text.replace("# inject-bug", "inject-bug"));
        replace_line(&tmp, "a.case.toml", "seed =", "seed = 7000000\n");
        expect(&tmp, 100, "replay a.case.toml");
    }
}

#[test]
fn drift_names_a_changed_system() {
    let (tmp, path) = with_case("other-version");
    let text = fs::read_to_string(tmp.path(&path)).unwrap();
    let text = text.replace(&text.split_once("hash = \"").unwrap().1[..12], "000000000000");
    for (version, cause) in
        [("raft-rs 0.7", "the trace changed"), ("raft-rs 0.6", "from raft-rs 0.6")]
    {
        tmp.write(&path, text.replace("raft-rs 0.7", version));
        let result = tmp.run(&["corpus", "verify"]);
        assert!(result.code == 0 && result.stdout.contains(cause), "{result:?}");
    }
}

#[test]
fn added_case_is_self_contained() {
    let (tmp, path) = with_case("case");
    assert!(path.starts_with("traces/known-bugs/raftexample-"), "{path}");
    // The case is self-contained, so it works without the scenario and the trace.
    fs::remove_dir_all(tmp.path("scenarios")).expect("removed");
    fs::remove_dir_all(tmp.path(".squall")).expect("removed");
    let verified = tmp.run(&["corpus", "verify"]);
    assert_eq!(verified.code, 0, "{verified:?}");
    assert!(verified.stdout.contains("a known bug, which still fails"), "{verified:?}");
    assert!(verified.stdout.contains("1 of 1 file verified"), "{verified:?}");
    let replayed = tmp.run(&["replay", &path]);
    assert_eq!(replayed.code, 100, "{replayed:?}");
    assert!(replayed.stdout.contains("as expected, same hash"), "{replayed:?}");
    let run = tmp.run(&["run", &path, "--format", "json"]);
    assert_eq!(run.code, 100, "{run:?}");
    let text = fs::read_to_string(tmp.path(&path)).unwrap();
    let run = run.json();
    assert!(
        run["violations"][0]["status"] == "expected"
            && text.contains(&format!("seed = {}\n", run["seed"])),
        "{run}"
    );
    assert!(text.contains(&run["hash"].as_str().expect("expected a hash")[..12]), "{text}");
}

#[test]
fn fixed_bug_moves_from_known_bugs_to_regressions() {
    let (tmp, path) = with_case("fixed");
    let text = fs::read_to_string(tmp.path(&path)).expect("cannot read the case");
    let fixed = text
        .replace("profile = \"raftexample\"\n", "")
        .replace("read = \"local\"", "read = \"read-index\"");
    assert_ne!(text, fixed);
    tmp.write(&path, fixed);
    let verified = tmp.run(&["corpus", "verify"]);
    assert_eq!(verified.code, 7, "{verified:?}");
    assert!(verified.stdout.contains("NO-REPRO") && verified.stdout.contains("got pass"));
    assert_eq!(tmp.run(&["replay", &path]).code, 7);
    let refused = tmp.run(&["corpus", "add", &path]);
    assert_eq!(refused.code, 7, "{refused:?}");
    assert!(refused.stderr.contains("--expect pass"), "{refused:?}");
    let moved = tmp.run(&["corpus", "add", &path, "--expect", "pass", "--title", "Fixed."]);
    assert_eq!(moved.code, 0, "{moved:?}");
    assert!(!tmp.path(&path).exists(), "the case should have moved to regressions");
    assert_eq!(tmp.run(&["corpus", "verify"]).code, 0);
    let text =
        fs::read_to_string(tmp.path(moved.stdout.split_whitespace().nth(1).unwrap())).unwrap();
    for expected in ["title = \"Fixed.\"", "verdict = \"pass\"", "\"linearizable/"] {
        assert!(text.contains(expected), "{expected}: {text}");
    }
}

#[test]
fn failing_regression_case_fails_verification() {
    let (tmp, _) = with_case("red");
    let red = tmp.run(&["corpus", "add", "latest", "--expect", "pass", "--dir", "red"]);
    assert!(red.code == 0 && red.stdout.contains("does not pass yet"), "{red:?}");
    let verified = tmp.run(&["corpus", "verify", "--dir", "red"]);
    assert_eq!(verified.code, 100, "{verified:?}");
    assert!(verified.stdout.contains("FAIL") && verified.stdout.contains("expected pass"));
}

#[test]
fn golden_trace_must_replay_exactly() {
    let tmp = TestDir::with_scenarios("golden");
    tmp.run(&["run", "steady", "--seed", "1", "--trace", "traces/golden/good.jsonl"]);
    assert_eq!(tmp.run(&["corpus", "verify"]).code, 0);
    // Simulate a build that produces different events. The footer's hash protects the events, so
    // change the seed instead, and update the input hash to match.
    let text =
        fs::read_to_string(tmp.path("traces/golden/good.jsonl")).expect("cannot read the trace");
    let other = text.replacen("\"seed\":1,", "\"seed\":2,", 1);
    tmp.write("traces/golden/good.jsonl", &other);
    let refused = tmp.run(&["corpus", "verify"]);
    assert_eq!(refused.code, 2, "{refused:?}");
    let after = |text: &str| &refused.stderr.split_once(text).expect(text).1[..12];
    tmp.write("traces/golden/good.jsonl", other.replacen(after("hash is "), after("hash to "), 1));
    let differs = tmp.run(&["corpus", "verify"]);
    assert_eq!(differs.code, 7, "{differs:?}");
    assert!(differs.stdout.contains("NO-REPRO"), "{differs:?}");
    assert!(expect(&tmp, 0, "corpus update").stdout.contains("updated"));
    expect(&tmp, 0, "corpus verify");
}

#[test]
fn empty_corpus_does_not_pass() {
    let tmp = TestDir::empty("nothing-kept");
    assert_eq!(tmp.run(&["corpus", "verify"]).code, 2, "the corpus directory is missing");
    fs::create_dir(tmp.path("traces")).expect("cannot create directory");
    let result = tmp.run(&["corpus", "verify"]);
    assert!(result.code == 4 && result.stderr.contains("no cases or traces found"), "{result:?}");
}

#[test]
fn existing_case_is_not_overwritten() {
    let (tmp, path) = with_case("twice");
    let before = fs::read(tmp.path(&path)).expect("cannot read the case");
    let again = tmp.run(&["corpus", "add", "latest", "--title", "Another one."]);
    assert!(again.code == 2 && again.stderr.contains("already exists"), "{again:?}");
    assert_eq!(fs::read(tmp.path(&path)).expect("cannot read the case"), before);
}

fn assert_rejected(result: &CompletedProcess, words: &[&str]) {
    assert_eq!((result.code, result.stdout.as_str()), (2, ""), "{result:?}");
    for word in words {
        assert!(result.stderr.contains(word), "expected `{word}` in: {}", result.stderr);
    }
}

#[test]
fn invalid_case_is_rejected_with_line_number() {
    let tmp = TestDir::with_scenarios("bad-case");
    let good = "squall-case = \"1.1\"\ntitle = \"x\"\nexpect = { verdict = \"pass\" }\n";
    fs::create_dir(tmp.path("traces")).expect("cannot create directory");
    let bad = [
        ("seed = -1\n", ":4:", "out of range"),
        (
            "seed = 1\norigin = { scenario = 'x', set = ['sut=exec:x'] }\n",
            ":5:",
            "invalid override",
        ),
        ("seed = 1\nsead = 2\n", ":5:", "`seed`"),
        ("seed = 1\n[[fault]]\ncrash = { at = \"1s\" }\n", ":6:", "missing the required key `for`"),
    ];
    for (lines, at, word) in bad {
        tmp.write("traces/bad.case.toml", format!("{good}{lines}"));
        for command in [
            &["run", "traces/bad.case.toml"][..],
            &["replay", "traces/bad.case.toml"],
            &["corpus", "verify"],
        ] {
            assert_rejected(&tmp.run(command), &["traces/bad.case.toml", at, word]);
        }
    }
    let listed = tmp.run(&["corpus", "add", "nothing.case.toml"]);
    assert_rejected(&listed, &["nothing.case.toml"]);
}

#[test]
fn handwritten_case_runs_like_its_scenario() {
    let tmp = TestDir::with_scenarios("named");
    fs::create_dir(tmp.path("traces")).expect("cannot create directory");
    let head = "squall-case = \"1.1\"\ntitle = \"Steady without faults.\"\nseed = 5\n\
         expect = { verdict = \"pass\" }\n";
    let steady = fs::read_to_string(tmp.path("scenarios/steady.toml")).expect("cannot read file");
    tmp.write("traces/named.case.toml", format!("{head}{steady}"));
    let case = tmp.run(&["run", "traces/named.case.toml", "--format", "json"]).json();
    let plain = tmp.run(&["run", "steady", "--seed", "5", "--format", "json"]).json();
    assert_eq!((&case["hash"], &case["seed"]), (&plain["hash"], &plain["seed"]));
    let set = ["run", "traces/named.case.toml", "--set", "workload.keys=1", "--format", "json"];
    assert_ne!(tmp.run(&set).json()["hash"], plain["hash"]);
    assert_eq!(tmp.run(&["corpus", "verify"]).code, 0);
}

/// Runs a command, asserts its exit code, and returns its output.
#[track_caller]
pub(crate) fn expect(tmp: &TestDir, code: i32, command: &str) -> CompletedProcess {
    let result = tmp.run(&command.split(' ').collect::<Vec<_>>());
    assert_eq!(result.code, code, "{command}: {result:?}");
    result
}

/// Adds a case to the corpus, and returns its path.
#[track_caller]
pub(crate) fn add(tmp: &TestDir, arguments: &str) -> String {
    let added = expect(tmp, 0, &format!("corpus add {arguments}"));
    added.stdout.split_whitespace().nth(1).expect("the output names the case").to_owned()
}

/// Replaces the lines of a file that start with `prefix`.
pub(crate) fn replace_line(tmp: &TestDir, path: &str, prefix: &str, new: &str) {
    let text = fs::read_to_string(tmp.path(path)).expect("cannot read the case");
    assert!(text.lines().any(|line| line.starts_with(prefix)), "no `{prefix}` in {text}");
    let lines = text
        .lines()
        .map(|line| if line.starts_with(prefix) { new.to_owned() } else { format!("{line}\n") });
    tmp.write(path, lines.collect::<String>());
}

/// Tests both ways of turning a failure into a regression test: adding a case before the bug is
/// fixed, and converting a known-bug case afterwards. The case comes from shrinking
/// `failure.jsonl`, the trace of a run with an injected bug.
///
/// Returns `false` if the case is untested after the fix, as when that keeps its script from running.
fn completes_regression_workflow(tmp: &TestDir, limit: &str) -> bool {
    // The commands get the budget of an optimized build.
    expect(tmp, 0, &format!("shrink failure.jsonl -q -o small.case.toml {limit}"));
    let early = add(tmp, "small.case.toml --expect pass --dir early --max-events 8M");
    expect(tmp, 100, "corpus verify --dir early --max-events 8M");
    replace_line(tmp, &early, "inject-bug", "");
    let verified = tmp.run(&["corpus", "verify", "--dir", "early", "--max-events=8M"]);
    if verified.code == 6 {
        return false;
    }
    assert_eq!(verified.code, 0, "{verified:?}");
    assert!(expect(tmp, 0, "corpus update --dir early --max-events 8M").stdout.contains("updated"));

    let known = add(tmp, "small.case.toml --max-events 8M");
    replace_line(tmp, &known, "inject-bug", "");
    let verified = tmp.run(&["corpus", "verify", "--max-events=8M"]);
    let advice = if verified.code == 7 { "--expect pass" } else { "squall sweep" };
    assert!([5, 7].contains(&verified.code) && verified.stdout.contains(advice), "{verified:?}");
    let fixed = add(tmp, &format!("{known} --expect pass --max-events 8M"));
    expect(tmp, 0, "corpus verify --max-events 8M");
    let read = |path: &str| {
        let text = fs::read_to_string(tmp.path(path)).expect("cannot read the case");
        squall_scenario::parse_case(path, &text, &[]).expect("the case is valid")
    };
    assert_eq!(read(&early), read(&fixed));
    true
}

#[test]
fn case_without_operations_passes_once_the_bug_is_fixed() {
    let tmp = TestDir::empty("no-operations");
    let scenario = "about = 'x'\ninject-bug = 'send-before-persist'\n\
                    cluster = { nodes = 2, clients = 0 }\ndisk.sync = '20ms'\nlimits.duration = '500ms'\n\
                    swarm = [{ pause = { every = '100ms', for = '1ms', target = 'any' } }]\n\
                    fault = [{ pause = { at = '490ms', for = '1ms', node = 'n1' } }]";
    tmp.write("s.toml", scenario);
    expect(&tmp, 100, "run s.toml --seed 0 --trace failure.jsonl");
    add(&tmp, "failure.jsonl --dir unshrunk");
    assert!(completes_regression_workflow(&tmp, "--max-events 8M"));
}

#[test]
fn regression_test_for_a_stall_has_the_default_deadline() {
    let tmp = TestDir::empty("short-deadline");
    for (signature, keeps_deadline) in [("liveness/no-leader", false), ("sut/panic", true)] {
        let case = format!(
            "squall-case = '1.1'\ntitle = 'x'\nseed = 1\n\
             expect = {{ verdict = 'fail', signatures = ['{signature}'] }}\n\
             limits = {{ duration = '300ms', recovery-deadline = '5s' }}"
        );
        tmp.write("fixed.case.toml", case);
        let added = add(&tmp, "fixed.case.toml --expect pass --max-events 1");
        let text = fs::read_to_string(tmp.path(&added)).expect("cannot read the case");
        assert_eq!(text.contains("recovery-deadline"), keeps_deadline, "{text}");
    }
}

#[test]
#[ignore = "slow"]
fn nightly_shrunk_stall_passes_once_the_bug_is_fixed() {
    let tmp = TestDir::empty("shrunk-stall");
    let run = "run membership-storm --seed 0 --inject-bug removed-node-stops-early";
    let failure = expect(&tmp, 100, &format!("{run} --no-verify --trace failure.jsonl"));
    assert!(failure.stdout.contains("liveness/"), "{failure:?}");
    assert!(completes_regression_workflow(&tmp, "--max-events 100k"));
}

#[test]
#[ignore = "takes several minutes"]
fn nightly_regression_workflow_works_for_every_injected_bug() {
    let mut broken = Vec::new();
    let mut untested = Vec::new();
    for bug in squall_bugs::all() {
        let workflow = std::panic::catch_unwind(|| {
            let tmp = TestDir::empty(&format!("workflow-{}", bug.id));
            let mut runs = (0..bug.max_seeds.max(100))
                .flat_map(|seed| [bug.scenario, "swarm"].map(|name| (name, seed)));
            let found = runs.any(|(name, seed)| {
                let run = format!("run {name} --seed {seed} --inject-bug {} --no-verify", bug.id);
                let arguments: Vec<&str> = run.split(' ').collect();
                tmp.run(&arguments).code == 100
                    && tmp.run(&[&arguments[..], &["--trace", "failure.jsonl"]].concat()).code
                        == 100
            });
            assert!(found, "{} was not detected", bug.id);
            completes_regression_workflow(&tmp, "--budget 2s")
        });
        match workflow {
            Ok(true) => {}
            Ok(false) => untested.push(bug.id),
            Err(_) => broken.push(bug.id),
        }
    }

    assert!(broken.is_empty(), "{broken:?}");
    assert!(
        10 * untested.len() <= squall_bugs::all().count(),
        "too many are untested: {untested:?}"
    );
}

/// Creates a corpus with one passing case, in which all nodes crash. Returns the case's path.
fn with_passing_case(name: &str) -> (TestDir, String) {
    let tmp = TestDir::empty(name);
    let scenario = "about = 'x'\ncluster = { nodes = 3, clients = 1 }\nlimits.duration = '600ms'\n\
                    fault = [{ crash = { at = '500ms', for = '10ms', target = 'all' } }]";
    tmp.write("s.toml", scenario);
    expect(&tmp, 0, "run s.toml --seed 1 --trace pass.jsonl");
    let path = add(&tmp, "pass.jsonl");
    (tmp, path)
}

#[test]
fn changed_hash_is_only_reported_until_it_is_updated() {
    let (tmp, path) = with_passing_case("drift");
    replace_line(&tmp, &path, "name =", "# A comment.\nname = 's'\nworkload.keys = 2\n");
    assert!(words(&tmp, 0, "corpus verify").contains("the trace changed"));
    assert!(expect(&tmp, 0, "corpus update").stdout.contains("updated"));
    assert!(!words(&tmp, 0, "corpus verify").contains("the trace changed"));
    assert!(fs::read_to_string(tmp.path(&path)).unwrap().contains("# A comment."));
}

#[test]
fn case_without_an_origin_must_reach_its_conditions() {
    let (tmp, path) = with_passing_case("guard");
    replace_line(&tmp, &path, "origin =", "");
    replace_line(&tmp, &path, "crash =", "pause = { at = '500ms', for = '10ms', node = 'n1' }\n");
    replace_line(&tmp, &path, "expect =", "expect = { verdict = 'pass', checks = ['lease'] }\n");
    let before = fs::read(tmp.path(&path)).unwrap();
    for command in ["corpus verify", "corpus update", &format!("replay {path}")] {
        let stdout = expect(&tmp, 6, command).stdout;
        assert!(stdout.contains("coverage/all-down") && stdout.contains("check/lease"), "{stdout}");
    }
    assert_eq!(fs::read(tmp.path(&path)).unwrap(), before);
    replace_line(&tmp, &path, "expect =", "expect = { verdict = 'pass', checks = ['leas'] }\n");
    assert!(expect(&tmp, 2, "corpus verify").stderr.contains("unknown check `leas`"));
}

/// A known bug that about half of all seeds show, under several signatures. Seed 0 fails, and seed 4
/// passes because it has no write.
pub(crate) const UNRELIABLE: &str = "squall-case = '1.7'
title = 'Writes are lost.'
expect = { verdict = 'fail', signatures = ['linearizable/lost-update'] }
seed = 0 # A comment.
sut = 'squall-demo'
inject-bug = 'lost-writes'
cluster = { nodes = 1, clients = 1 }
limits.duration = '100ms'
workload.keys = 1
workload.mix = { get = 5, put = 1, append = 0, cas = 0, delete = 0 }
workload.pace.closed.think = '20ms'
";

/// Adds [`UNRELIABLE`] to a corpus, and then makes its own seed pass, as a rebuild of the system
/// can. Returns the path of the case.
fn with_moved_bug(name: &str) -> (TestDir, String) {
    let tmp = TestDir::empty(name);
    tmp.write("new.case.toml", UNRELIABLE);
    let path = add(&tmp, "new.case.toml");
    replace_line(&tmp, &path, "seed =", "seed = 4\n");
    (tmp, path)
}

/// Returns the output of a command with single spaces, so that a test can ignore line breaks.
#[track_caller]
pub(crate) fn words(tmp: &TestDir, code: i32, command: &str) -> String {
    let result = expect(tmp, code, command);
    (result.stdout + &result.stderr).split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn bug_that_moved_to_another_seed_is_not_called_fixed() {
    let (tmp, path) = with_moved_bug("moved");
    let moved = "the saved seed doesn't have this bug, but seed 9 fails with durability/";
    assert!(words(&tmp, 0, "corpus verify").contains(moved));
    assert!(words(&tmp, 100, &format!("replay {path}")).contains(moved));

    // A regression test stays red although its own seed passes.
    let early = words(&tmp, 0, &format!("corpus add {path} --expect pass --dir early"));
    assert!(early.contains("does not pass yet"), "{early}");
    assert!(words(&tmp, 100, "corpus verify --dir early").contains("--seed 9"));

    add(&tmp, &format!("{path} --dir again"));
    expect(&tmp, 0, "corpus verify --dir again");

    expect(&tmp, 0, "corpus update");
    assert!(fs::read_to_string(tmp.path(&path)).unwrap().contains("\nseed = 9\n"));
    expect(&tmp, 0, "corpus verify");
}

#[test]
fn case_answers_for_its_own_bug_before_it_names_another() {
    let tmp = TestDir::empty("next-bug");

    // The case was about a crash, which is fixed, but half of its seeds lose writes.
    let fixed = UNRELIABLE.replace("linearizable/lost-update", "sut/halt");
    let fixed = format!("{fixed}failure-rate = {{ failed = 1, seeds = 2 }}\n");
    for verdict in ["'fail'", "'pass'"] {
        for (saved, failing) in [("seed = 4", "seed 9"), ("seed = 0", "seed 0")] {
            tmp.write("a.case.toml", fixed.replace("'fail'", verdict).replace("seed = 0", saved));
            let output = words(&tmp, 100, "replay a.case.toml");
            assert!(output.starts_with("FAIL this bug did not occur in "), "{output}");
            assert!(output.contains(&format!("{failing} has a different failure: ")), "{output}");
        }
    }

    // A run that stops at the other failure may have been about to crash.
    for saved in ["seed = 4", "seed = 0"] {
        let stopping = format!("{fixed}limits.stop-on-violation = true\n");
        tmp.write("a.case.toml", stopping.replace("seed = 0", saved));
        let output = words(&tmp, 100, "replay a.case.toml");
        assert!(output.starts_with("FAIL this bug did not occur, but a different"), "{output}");
    }

    // A run with both failures is no evidence of a fix.
    let both = "assert = [{ never = 'k:node.start' }]";
    tmp.write("a.case.toml", format!("{UNRELIABLE}{both}").replace("seed = 0", "seed = 4"));
    let output = words(&tmp, 100, "replay a.case.toml");
    assert!(output.starts_with("FAIL this bug still occurs with seed 9"), "{output}");
}

#[test]
fn failure_rate_determines_the_number_of_seeds() {
    let (tmp, path) = with_moved_bug("rates");
    replace_line(&tmp, &path, "inject-bug", "");
    replace_line(&tmp, &path, "failure-rate", "failure-rate = { failed = 10, seeds = 20 }\n");

    let output = words(&tmp, 7, "corpus verify");
    assert!(output.contains("10 other seeds; it would have caused 5.0 failures"), "{output}");
    assert!(output.contains("squall sweep swarm --sut squall-demo"), "{output}");

    // The sweep must tolerate the same bugs as the replay.
    tmp.write("known.toml", "[[failure]]\nname = 'a'\nreason = 'b'\nsignatures = ['sut/halt#c']");
    let output = words(&tmp, 7, &format!("replay {path} --known-failures known.toml"));
    assert!(output.contains("--sut squall-demo --known-failures known.toml"), "{output}");

    // The regression test keeps the rate from before the fix.
    let added = add(&tmp, &format!("{path} --expect pass"));
    assert!(fs::read_to_string(tmp.path(&added)).unwrap().contains("seeds = 20"));
}

#[test]
fn regression_test_that_no_longer_runs_as_recorded_runs_its_origin() {
    let tmp = TestDir::empty("origin");
    let scenario = "about = 'x'\ncluster = { nodes = 1, clients = 1 }\nlimits.duration = '100ms'\n\
                    theme = 'calm'";
    tmp.write("s.toml", scenario);
    let flags = "--set workload.keys=1 --inject-bug lost-writes --sut squall-demo";
    expect(&tmp, 100, &format!("run s.toml --seed 0 {flags}"));
    expect(&tmp, 0, "shrink latest --max-events 1k");
    let path = add(&tmp, "latest --expect pass");

    // Without clients, the case misses its check, and can't fail.
    let text = fs::read_to_string(tmp.path(&path)).unwrap();
    let head = text.split_once("\n[").expect("the case has tables").0;
    let head = head.replace("expect = {", "expect = { checks = ['linearizable'],");
    tmp.write(&path, head + "cluster = { nodes = 1, clients = 0 }\nlimits.duration = '1ms'");

    replace_line(&tmp, &path, "failure-rate", "");

    let back = words(&tmp, 100, "corpus verify --max-events 40k");
    assert!(back.contains(" of `s.toml` fails with "), "{back}");
    assert!(back.contains("squall run s.toml --seed "), "{back}");

    replace_line(&tmp, &path, "inject-bug", "");
    let fixed = words(&tmp, 0, &format!("replay {path} --max-events 40k"));
    assert!(fixed.contains("did not occur in 20 other seeds of `s.toml`"), "{fixed}");
    let sweep = "squall sweep s.toml --set workload.keys=1 --set theme=calm --sut squall-demo";
    assert!(fixed.contains(sweep), "{fixed}");

    tmp.write("s.toml", "invalid");
    assert!(words(&tmp, 6, "corpus verify --max-events 40k").contains("cannot run its origin"));
}

#[test]
fn handwritten_case_needs_no_rate() {
    let tmp = TestDir::empty("no-rate");
    fs::create_dir(tmp.path("traces")).unwrap();
    let path = "traces/own.case.toml";
    tmp.write(path, UNRELIABLE.replace("seed = 0", "seed = 4"));
    expect(&tmp, 0, "corpus verify");
    assert!(
        words(&tmp, 0, &format!("corpus add {path} --expect pass --dir early")).contains("yet")
    );

    replace_line(&tmp, path, "inject-bug", "");
    let output = words(&tmp, 7, "corpus verify --max-events 100k");
    assert!(output.contains("--expect pass") && output.contains("isn't known to fail"), "{output}");
    assert!(output.contains("cannot find its origin `own`"), "{output}");
}

#[test]
fn shrinking_and_replay_accept_another_anomaly() {
    let tmp = TestDir::empty("other-anomaly");
    tmp.write("own.case.toml", UNRELIABLE.replace("seed = 0", "seed = 2"));
    assert!(words(&tmp, 100, "replay own.case.toml").contains("FAIL durability/"));
    let shrunk = words(&tmp, 0, "shrink own.case.toml --max-events 20k");
    assert!(!shrunk.contains("other-linearizable") && !shrunk.contains("other-dur"), "{shrunk}");
}
