//! Tests of `squall diff`, and of exporting trace events.

use crate::test_dir::TestDir;

/// Records a short run to the file `name`, with extra arguments.
fn trace(place: &TestDir, name: &str, more: &[&str]) {
    let run = ["run", "steady", "--seed", "1", "--set", "limits.storm=300ms", "--trace", name];
    let ran = place.run(&[&run[..], more].concat());
    assert!(ran.code == 0 || ran.code == 100, "{ran:?}");
}

#[test]
fn equal_runs_are_equal_and_others_say_where_they_part() {
    let place = TestDir::empty("diff");
    trace(&place, "a.jsonl", &[]);
    trace(&place, "b.jsonl.zst", &[]);
    trace(&place, "c.jsonl", &["--set", "net.loss=0.2"]);
    let same = place.run(&["diff", "a.jsonl", "b.jsonl.zst"]);
    assert_eq!(same.code, 0, "{same:?}");
    assert!(same.stdout.starts_with("    same  ") && same.stdout.lines().count() == 1, "{same:?}");
    let other = place.run(&["diff", "a.jsonl", "c.jsonl"]);
    assert_eq!(other.code, 100, "{other:?}");
    for word in ["    same  ", "   first  A  ", "\n          B  ", "    then  ", "  totals  "] {
        assert!(other.stdout.contains(word), "{word}: {other:?}");
    }
    let json = place.run(&["diff", "a.jsonl", "c.jsonl", "--format", "json"]).json();
    let same = json["same"].as_u64().expect("expected a number");
    assert!(same > 10 && json["first"]["a"]["seq"] == same, "{json}");
    let quiet = place.run(&["diff", "-q", "a.jsonl", "c.jsonl"]);
    assert_eq!((quiet.code, quiet.stdout.as_str()), (100, ""), "{quiet:?}");
    let missing = place.run(&["diff", "a.jsonl", "d.jsonl"]);
    assert_eq!(missing.code, 2, "{missing:?}");
}

#[test]
fn a_trace_is_exported_for_other_tools() {
    let place = TestDir::empty("export-events");
    trace(&place, "a.jsonl", &[]);
    for (format, begins) in
        [("shiviz", "0.000s"), ("perfetto", "{\"displayTimeUnit\""), ("mermaid", "sequenceDiagram")]
    {
        let ran = place.run(&["export", "a.jsonl", "--to", format]);
        assert_eq!(ran.code, 0, "{ran:?}");
        assert!(ran.stdout.starts_with(begins) && ran.stdout.len() > 500, "{format}: {ran:?}");
    }
}
