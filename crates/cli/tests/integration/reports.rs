//! Tests of sweep reports and coverage requirements.

use std::fs;
use std::io::Read;

use crate::sweep::{run, sweep_dir};
use crate::test_dir::{CompletedProcess, TestDir};

/// A scenario with two required coverage points, only one of which it reaches.
const PICKY: &str = "about = 'picky'
[cluster]
nodes = 3
clients = 2
[workload]
pace = { closed = { think = '20ms' } }
[limits]
duration = '500ms'
[[fault]]
crash = { at = '200ms', for = '50ms', target = 'leader' }
[require]
coverage = ['follower-read', 'all-down']
";

fn picky(name: &str) -> TestDir {
    let tmp = TestDir::empty(&format!("reports-{name}"));
    tmp.write("picky.toml", PICKY);
    tmp
}

#[test]
fn missed_required_coverage_exits_with_6() {
    let tmp = picky("require");
    let sweep = "sweep picky.toml --seeds 0..10 --out s";
    let result = run(&tmp, &format!("{sweep} -v --junit ci/junit.xml --summary-md s.md"));
    assert_eq!(result.code, 6, "{result:?}");
    let row = "  ! all-down                               0 /         0  picky\n";
    assert!(result.stdout.contains(&format!("{row}      NOT REACHED in picky\n")), "{result:?}");
    assert!(result.stdout.contains("    follower-read  "), "{result:?}");
    let junit = fs::read_to_string(tmp.path("ci/junit.xml")).expect("cannot read the report");
    assert!(junit.contains("<testcase name=\"coverage follower-read\" classname=\"picky\"/>"));
    assert!(junit.contains("<failure message=\"all-down was not reached in 10 runs\""), "{junit}");
    let markdown = fs::read_to_string(tmp.path("s.md")).expect("cannot read the report");
    assert!(markdown.contains("10 runs didn't reach all-down; run more seeds"), "{markdown}");
    // The requirements can be changed afterwards, without rerunning any seeds.
    assert_eq!(run(&tmp, &format!("{sweep} --no-require-coverage")).code, 0);
    assert_eq!(run(&tmp, "sweep merge s --no-require-coverage").code, 0);
    assert_eq!(run(&tmp, "sweep merge s").code, 6);
    // With `--worker`, the verdict is left to the merge step.
    assert_eq!(run(&tmp, &format!("{sweep} --worker")).code, 0);
}

#[test]
fn reports_are_atomic_and_preserve_symlinks() {
    let tmp = picky("whole");
    tmp.write("junit.xml", "old");
    tmp.write("old.md", "old");
    std::os::unix::fs::symlink("old.md", tmp.path("s.md")).expect("linked");
    // A reader that already has the old report open still sees all of it.
    let mut reader = fs::File::open(tmp.path("junit.xml")).expect("cannot open the old report");
    let sweep = "sweep picky.toml --seeds 0..2 --out s --no-require-coverage";
    let result = run(&tmp, &format!("{sweep} --junit junit.xml --summary-md s.md"));
    assert_eq!(result.code, 0, "{result:?}");
    let mut old = String::new();
    reader.read_to_string(&mut old).expect("read");
    assert_eq!(old, "old");
    assert!(fs::read_to_string(tmp.path("junit.xml")).expect("written").contains("<testsuites"));
    assert!(fs::symlink_metadata(tmp.path("s.md")).expect("there").is_symlink());
    assert!(fs::read_to_string(tmp.path("old.md")).expect("written").starts_with("## squall"));
    assert_eq!(tmp.entries(), ["junit.xml", "old.md", "picky.toml", "s", "s.md"]);
}

#[test]
fn unknown_coverage_is_rejected_up_front() {
    let tmp = picky("impossible");
    for (point, help) in [("all-dwon", "named `all-down`"), ("on-fire", "`squall list coverage`")] {
        let set = format!("--set require.coverage=['{point}']");
        let result = run(&tmp, &format!("sweep picky.toml --seeds 5 {set}"));
        assert_eq!(result.code, 2, "{result:?}");
        assert!(result.stderr.contains(help), "{result:?}");
    }
    assert_eq!(tmp.entries(), ["picky.toml"]);
}

#[test]
fn github_output_is_enabled_in_actions() {
    let tmp = sweep_dir("github");
    let sweep = |name: &str, value: &str, line: &str| {
        let summary = tmp.path("step.md");
        let mut command = tmp.squall(&line.split_whitespace().collect::<Vec<_>>());
        command.env("GITHUB_STEP_SUMMARY", &summary).env(name, value);
        let result = CompletedProcess::from_output(command.output().expect("cannot start squall"));
        let text = fs::read_to_string(&summary).unwrap_or_default();
        let _ = fs::remove_file(&summary);
        (result, text)
    };
    let line = "sweep wrong.toml --seeds 0..20 --out s";
    let (result, text) = sweep("GITHUB_ACTIONS", "true", line);
    assert_eq!(result.code, 100, "{result:?}");
    let errors: Vec<&str> = result.stderr.lines().filter(|l| l.starts_with("::error")).collect();
    assert!(!errors.is_empty() && errors.len() <= 10, "{result:?}");
    assert!(errors[0].starts_with("::error title=linearizable/"), "{errors:?}");
    assert!(errors[0].contains(",file=wrong.toml,line=1::"), "{errors:?}");
    assert!(text.starts_with("## squall sweep: FAIL\n"), "{text}");
    for (name, value, more) in
        [("GITHUB_ACTIONS", "false", ""), ("GITHUB_ACTIONS", "true", " --github off")]
    {
        let (result, text) = sweep(name, value, &format!("{line}{more}"));
        assert!(!result.stderr.contains("::error") && text.is_empty(), "{result:?}");
    }
    // A report that can't be written doesn't change the exit code.
    let result = run(&tmp, &format!("{line} --summary-md wrong.toml/no/file.md"));
    assert_eq!(result.code, 100, "{result:?}");
    assert!(result.stderr.contains("warning: cannot write"), "{result:?}");
}
