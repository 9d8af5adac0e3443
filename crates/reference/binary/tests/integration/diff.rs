//! Tests of `squall diff`, and of exporting trace events.

use crate::test_dir::TestDir;

/// Records a short run to the file `name`, with extra arguments.
fn trace(tmp: &TestDir, name: &str, more: &[&str]) {
    let run = ["run", "steady", "--seed", "1", "--set", "limits.duration=300ms", "--trace", name];
    let result = tmp.run(&[&run[..], more].concat());
    assert!(result.code == 0 || result.code == 100, "{result:?}");
}

#[test]
fn diff_reports_first_divergence() {
    let tmp = TestDir::empty("diff");
    trace(&tmp, "a.jsonl", &[]);
    trace(&tmp, "b.jsonl.zst", &[]);
    trace(&tmp, "c.jsonl", &["--set", "net.loss=0.2"]);
    let same = tmp.run(&["diff", "a.jsonl", "b.jsonl.zst"]);
    assert_eq!(same.code, 0, "{same:?}");
    assert!(same.stdout.starts_with("    same  ") && same.stdout.lines().count() == 1, "{same:?}");
    let other = tmp.run(&["diff", "a.jsonl", "c.jsonl"]);
    assert_eq!(other.code, 100, "{other:?}");
    for word in ["    same  ", "   first  A  ", "\n          B  ", "    then  ", "  totals  "] {
        assert!(other.stdout.contains(word), "{word}: {other:?}");
    }
    let json = tmp.run(&["diff", "a.jsonl", "c.jsonl", "--format", "json"]).json();
    let same = json["same"].as_u64().expect("expected a number");
    assert!(same > 10 && json["first"]["a"]["seq"] == same, "{json}");
    let quiet = tmp.run(&["diff", "-q", "a.jsonl", "c.jsonl"]);
    assert_eq!((quiet.code, quiet.stdout.as_str()), (100, ""), "{quiet:?}");
    let missing = tmp.run(&["diff", "a.jsonl", "d.jsonl"]);
    assert_eq!(missing.code, 2, "{missing:?}");
}

#[test]
fn trace_exports_to_visualization_formats() {
    let tmp = TestDir::empty("export-events");
    trace(&tmp, "a.jsonl", &[]);
    for (format, begins) in
        [("shiviz", "0.000s"), ("perfetto", "{\"displayTimeUnit\""), ("mermaid", "sequenceDiagram")]
    {
        let result = tmp.run(&["export", "a.jsonl", "--to", format]);
        assert_eq!(result.code, 0, "{result:?}");
        assert!(
            result.stdout.starts_with(begins) && result.stdout.len() > 500,
            "{format}: {result:?}"
        );
    }
}
