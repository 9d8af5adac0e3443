//! Tests of HTML reports, both those saved with a failure and those written by `squall report`.

use crate::test_dir::TestDir;

#[test]
fn a_failure_leaves_its_page_beside_its_trace() {
    let place = TestDir::with_scenarios("page");
    let ran = place.run(&["run", "raftexample", "--seed", "3", "--set", "limits.storm=400ms"]);
    assert_eq!(ran.code, 100, "{ran:?}");
    let line = ran.stdout.lines().find_map(|line| line.trim_start().strip_prefix("report "));
    let page = line.expect("the output names the report").trim();
    let text = std::fs::read_to_string(place.path(page)).expect("cannot read the report");
    assert!(text.starts_with("<!doctype html>") && text.len() < 400_000, "{}", text.len());
    // The same trace always produces the same report.
    let again = place.run(&["report", "latest", "--output", "again.html"]);
    assert_eq!((again.code, &*again.stdout), (0, "again.html\n"), "{again:?}");
    assert_eq!(
        std::fs::read_to_string(place.path("again.html")).expect("cannot read the report"),
        text
    );
}

#[test]
fn a_history_without_nodes_has_a_page() {
    let place = TestDir::empty("page-history");
    let history = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/histories/register-500.jsonl");
    let ran = place.run(&["report", history]);
    assert_eq!((ran.code, &*ran.stdout), (0, "report.html\n"), "{ran:?}");
    assert_eq!(place.entries(), ["report.html"]);
    assert_eq!(place.run(&["report", "nothing"]).code, 2);
}
