//! Tests that commands never overwrite their inputs, treat `-` as stdout, and don't report success
//! when they checked nothing.

use std::fs;

use crate::known_failures::pasted_entries;
use crate::test_dir::{CompletedProcess, TestDir};

/// A short scenario that fails for every seed, and that the shrinker leaves unchanged.
const FAILING: &str = "about = 'No node halts.'
cluster = { nodes = 1, clients = 1 }
limits.duration = '300ms'
assert = [{ eventually = 'k:node.halt', name = 'halts' }]
";

const PASSING: &str =
    "about = 'x'\ncluster = { nodes = 1, clients = 1 }\nlimits.duration = '300ms'\n";

/// The commands that take an output path. Each entry also has the command's input file and the
/// expected start of its output.
const COMMANDS: [(&str, &str, &str); 6] = [
    ("report t.jsonl -o", "t.jsonl", "<!"),
    ("shrink t.jsonl -o", "t.jsonl", "squall-case"),
    ("export t.jsonl --to jepsen-edn -o", "t.jsonl", ";"),
    ("run passing.toml --seed 1 --trace", "passing.toml", "{"),
    ("sweep manifest passing.toml --seeds 0..1 --out", "passing.toml", "{"),
    ("sweep passing.toml --seeds 0..1 --junit", "passing.toml", "<?xml"),
];

fn run(tmp: &TestDir, line: &str) -> CompletedProcess {
    tmp.run(&line.split(' ').collect::<Vec<_>>())
}

/// Creates a test directory with a passing scenario, a failing scenario and the trace of a failed
/// run.
fn with_trace(name: &str) -> TestDir {
    let tmp = TestDir::empty(name);
    tmp.write("failing.toml", FAILING);
    tmp.write("passing.toml", PASSING);
    assert_eq!(run(&tmp, "run failing.toml --seed 1 --trace t.jsonl").code, 100);
    tmp
}

#[test]
fn no_command_overwrites_its_input() {
    let tmp = with_trace("overwrite");
    for input in ["t.jsonl", "passing.toml"] {
        std::os::unix::fs::symlink(input, tmp.path(&format!("soft-{input}"))).unwrap();
        fs::hard_link(tmp.path(input), tmp.path(&format!("hard-{input}"))).unwrap();
    }
    for (position, (command, input, _)) in COMMANDS.into_iter().enumerate() {
        let before = fs::read(tmp.path(input)).unwrap();
        let prefixes =
            if position == 0 { &["", "./", "new/../", "soft-", "hard-"][..] } else { &["./"] };
        for prefix in prefixes {
            let result = run(&tmp, &format!("{command} {prefix}{input}"));
            assert!(
                result.code == 2 && result.stderr.contains("overwrite the input"),
                "{command}: {result:?}"
            );
        }
        assert_eq!(fs::read(tmp.path(input)).unwrap(), before, "{command}");
    }
    let redirected =
        tmp.shell("squall export - --to history -o t.jsonl < t.jsonl").output().unwrap();
    assert_eq!(redirected.status.code(), Some(2));
    for outputs in ["--junit a --summary-md ./a", "--junit - --out -"] {
        let result = run(&tmp, &format!("sweep passing.toml --seeds 0..1 {outputs}"));
        assert_eq!(result.code, 2, "{result:?}");
    }
}

#[test]
fn dash_writes_only_the_output_to_stdout() {
    let tmp = with_trace("dash");
    for (command, _, start) in COMMANDS {
        let result = run(&tmp, &format!("{command} -"));
        assert!(
            result.code == 0 && result.stdout.starts_with(start),
            "{command}: {}",
            result.stderr
        );
        assert!(
            !result.stdout.contains("   PASS  ") && !result.stdout.contains("   sweep  "),
            "{command}"
        );
        assert!(tmp.entries().iter().all(|name| !name.starts_with('-')), "{command}");
    }
}

#[test]
fn assertion_survives_replay_shrinking_and_the_corpus() {
    let tmp = with_trace("assertion");
    assert_eq!(run(&tmp, "shrink t.jsonl -o small.case.toml").code, 0);
    for target in ["t.jsonl", "small.case.toml"] {
        let result = run(&tmp, &format!("replay {target}"));
        assert!(
            result.code == 100 && result.stdout.contains("assertion/too-few#halts"),
            "{result:?}"
        );
    }
    assert_eq!(run(&tmp, "corpus add small.case.toml").code, 0);
    assert_eq!(run(&tmp, "corpus verify").code, 0);
}

#[test]
fn shards_must_agree_on_their_seeds() {
    let tmp = TestDir::empty("shard-seed");
    tmp.write("passing.toml", PASSING);
    for (flags, code) in [("--shard 1/2", 2), ("--shard 1/2 --seed 7", 0)] {
        let result = run(&tmp, &format!("sweep passing.toml --seeds 4 {flags}"));
        assert_eq!(result.code, code, "{flags}: {result:?}");
    }
}

#[test]
fn latest_is_the_first_failure_of_the_last_sweep() {
    let tmp = with_trace("latest");
    assert_eq!(run(&tmp, "run failing.toml --seed 1").code, 100);
    assert_eq!(run(&tmp, "sweep failing.toml --seeds 77..85 --out results").code, 100);
    let result = run(&tmp, "replay latest");
    assert!(result.stderr.contains("seed 77"), "{result:?}");
}

#[test]
fn sweep_reports_faults_that_never_had_an_effect() {
    let tmp = TestDir::empty("no-effect");
    let swarm =
        "[[swarm]]\nlinks = { every = '50ms', for = '20ms', kind = 'Snapshot', loss = 1.0 }";
    tmp.write("idle.toml", format!("{PASSING}{swarm}"));
    let result = run(&tmp, "sweep idle.toml --seeds 0..2");
    assert!(
        result.code == 0
            && result.stdout.contains("faults without effect in 2 runs of idle: links"),
        "{result:?}"
    );
    let result = run(&tmp, "sweep idle.toml --seeds 0..2 --sut squall-demo");
    assert!(
        result.code == 6 && result.stdout.contains("supports none of the faults"),
        "{result:?}"
    );
}

/// Adds a second assertion to [`FAILING`], which is violated later in the run than the first.
fn failing_twice() -> String {
    FAILING
        .replace("}]", ", before = '100ms' }, { eventually = 'k:node.crash', name = 'crashes' }]")
}

#[test]
fn known_violation_does_not_hide_a_later_one() {
    let tmp = with_trace("hidden");
    let sweep = |flags: &str| run(&tmp, &format!("sweep failing.toml --seeds 0..1 -v {flags}"));
    let first = pasted_entries(&sweep("").stdout);
    tmp.write("known.toml", &first);

    tmp.write("failing.toml", failing_twice());
    let result = sweep("--known-failures known.toml");
    assert!(result.code == 100 && result.stdout.contains("too-few#crashes"), "{result:?}");
    tmp.write("known.toml", first + &pasted_entries(&result.stdout));
    assert_eq!(sweep("--known-failures known.toml").code, 0);

    let expect = "--set expect.verdict=fail --set expect.signatures=assertion/too-few#halts";
    assert_eq!(sweep(expect).code, 100);
    assert_eq!(
        sweep(&format!(
            "{expect} --set failure=[{{name='x',reason='x',signatures='assertion/*crashes'}}]"
        ))
        .code,
        0
    );

    assert_eq!(run(&tmp, "run failing.toml --seed 1").code, 100);
    let added = run(&tmp, "corpus add latest").stdout;
    let case = added.split_whitespace().nth(1).unwrap();
    assert_eq!(run(&tmp, "corpus verify").code, 0);
    let text = fs::read_to_string(tmp.path(case)).unwrap();
    tmp.write(case, text.replace("[\"assertion/too-few#crashes\"]", "[\"sut/*\"]"));
    for command in ["corpus verify", "corpus update"] {
        let result = run(&tmp, command);
        assert!(result.code == 100 && result.stdout.contains("too-few#crashes"), "{result:?}");
    }
}

#[test]
fn unmet_expectation_does_not_pass() {
    let tmp = with_trace("unmet");
    let expect = "expect = { verdict = 'fail', signatures = ['assertion/*', 'sut/*'] }";
    tmp.write("failing.toml", format!("{FAILING}{expect}"));
    for seeds in [1, 2] {
        let result = run(&tmp, &format!("sweep failing.toml --seeds 0..{seeds}"));
        assert!(result.code == 7 && result.stdout.contains("fail with sut/*, but"), "{result:?}");
    }
    let case = "squall-case = '1.1'\ntitle = 'x'\nseed = 1\n\
                expect = { verdict = 'fail', signatures = ['sut/*'] }";
    tmp.write("fixed.case.toml", format!("{case}\n{PASSING}"));
    tmp.write("changed.case.toml", format!("{case}\n{FAILING}"));
    fs::create_dir(tmp.path("traces")).unwrap();
    fs::copy(tmp.path("fixed.case.toml"), tmp.path("traces/fixed.case.toml")).unwrap();
    assert_eq!(run(&tmp, "corpus verify").code, 7);
    for command in ["run", "replay", "shrink"] {
        for file in ["fixed.case.toml", "changed.case.toml"] {
            let result = run(&tmp, &format!("{command} {file}"));
            let code = if file == "fixed.case.toml" || command == "shrink" { 7 } else { 100 };
            assert_eq!(result.code, code, "{command} {file}: {result:?}");
        }
    }
    assert_eq!(run(&tmp, "run fixed.case.toml --seed 2").code, 0);

    let unmet = "require.coverage = ['two-leaders-at-once']";
    tmp.write("unmet.toml", format!("{unmet}\n{expect}\n{PASSING}"));
    let result = run(&tmp, "run unmet.toml --seed 0");
    let note = "evaluated only by a sweep: expect.signatures, require.coverage";
    assert!(result.code == 0 && result.stdout.contains(note), "{result:?}");
}

#[test]
fn latest_follows_shrinking_and_warns_after_a_pass() {
    let tmp = with_trace("latest-shrunk");
    let failing = "run failing.toml --seed 7";
    let is_case = || run(&tmp, "replay latest").stdout.contains("as expected");
    assert_eq!(run(&tmp, failing).code, 100);
    for shrink in ["shrink latest", "shrink latest -o small.toml", "shrink latest -o small.toml"] {
        assert_eq!(run(&tmp, shrink).code, 0);
        assert!(is_case(), "{shrink}");
    }
    let added = run(&tmp, "corpus add latest").stdout;
    let case = fs::read_to_string(tmp.path(added.split_whitespace().nth(1).unwrap())).unwrap();
    assert!(case.contains("stop-on-violation = true"), "{case}");
    assert_eq!(run(&tmp, "export latest --to history").code, 0);

    let id =
        run(&tmp, &format!("{failing} --format json")).json()["hash"].as_str().unwrap().to_owned();
    assert!(!is_case());
    for (digits, code) in [(1, 2), (5, 2), (6, 100), (12, 100)] {
        assert_eq!(run(&tmp, &format!("replay {}", &id[..digits])).code, code, "{digits}");
    }
    assert!(!run(&tmp, "report latest").stderr.contains("earlier run"));
    assert_eq!(run(&tmp, "run passing.toml --seed 1").code, 0);
    assert!(run(&tmp, "report latest").stderr.contains("earlier run"));
}

#[test]
fn inspect_aligns_times_and_stops_reading_at_its_limit() {
    let tmp = TestDir::empty("inspect-limit");
    let scenario = "about = 'x'\ncluster = { nodes = 1, clients = 1 }\nlimits.duration = '11s'
                    workload.pace.closed.think = '1s'";
    tmp.write("s.toml", scenario);
    run(&tmp, "run s.toml --seed 1 --trace t.jsonl");

    let all = run(&tmp, "inspect t.jsonl").stdout;
    assert!(all.contains(" 0.000000000s") && all.contains(" 11."), "{all}");
    assert!(all.lines().all(|line| line.find('s') == all.find('s')), "{all}");

    let trace = std::fs::read_to_string(tmp.path("t.jsonl")).unwrap();
    tmp.write("t.jsonl", trace + "garbage\n");
    assert_eq!(run(&tmp, "inspect t.jsonl").code, 2);
    assert_eq!(run(&tmp, "inspect t.jsonl k:op --limit 5").stdout.lines().count(), 5);
}

#[test]
fn files_that_the_user_has_not_named_stay_inside_the_project() {
    let tmp = with_trace("unnamed");
    let outside = TestDir::empty("unnamed-outside");
    outside.write("private", "token: SECRET");
    let private = outside.path("private");

    assert_eq!(run(&tmp, "sweep failing.toml --seeds 1..2 --out s").code, 100);
    tmp.write(".squall/runs/latest", private.to_str().unwrap());
    for link in ["scenarios/linked.toml", "traces/a.case.toml", "s/traces/failing-1.jsonl.zst"] {
        fs::create_dir_all(tmp.path(link).parent().unwrap()).unwrap();
        tmp.write(link, "");
        fs::remove_file(tmp.path(link)).unwrap();
        std::os::unix::fs::symlink(&private, tmp.path(link)).unwrap();
    }

    for command in ["report latest", "run linked", "corpus verify"] {
        let result = run(&tmp, command);
        assert!(result.code == 2 && result.stderr.contains("outside"), "{command}: {result:?}");
        assert!(!result.stderr.contains("SECRET"), "{command}: {result:?}");
    }

    assert_eq!(run(&tmp, "sweep --manifest s/manifest.json --out s").code, 100);
    assert_eq!(tmp.shell("grep -r SECRET .squall").output().unwrap().status.code(), Some(1));
}
