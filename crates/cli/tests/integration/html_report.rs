//! Tests of HTML reports, both those saved with a failure and those written by `squall report`.

use base64::Engine;
use serde_json::Value;

use crate::test_dir::TestDir;

/// Returns the data that a report displays.
pub(crate) fn embedded_data(page: &str) -> Value {
    let (_, rest) = page.split_once(r#"type="application/octet-stream">"#).expect("a report");
    let (encoded, _) = rest.split_once('<').expect("the element ends");
    let compressed = base64::prelude::BASE64_STANDARD.decode(encoded).expect("base64");
    serde_json::from_reader(flate2::read::GzDecoder::new(&*compressed)).expect("compressed JSON")
}

#[test]
fn failure_saves_report_next_to_trace() {
    let tmp = TestDir::with_scenarios("page");
    let result = tmp.run(&["run", "raftexample", "--seed", "3", "--set", "limits.duration=400ms"]);
    assert_eq!(result.code, 100, "{result:?}");
    let line = result.stdout.lines().find_map(|line| line.trim_start().strip_prefix("report "));
    let page = line.expect("the output names the report").trim();
    let text = std::fs::read_to_string(tmp.path(page)).expect("cannot read the report");
    assert!(text.starts_with("<!doctype html>") && text.len() < 400_000, "{}", text.len());
    // The same trace always produces the same report.
    let again = tmp.run(&["report", "latest", "--out", "again.html"]);
    assert_eq!((again.code, &*again.stdout), (0, "again.html\n"), "{again:?}");
    assert_eq!(
        std::fs::read_to_string(tmp.path("again.html")).expect("cannot read the report"),
        text
    );
}

#[test]
fn report_takes_the_history_options_of_check() {
    let tmp = TestDir::empty("page-options");
    let read = "{:process 0 :type :invoke :f :read}\n{:process 0 :type :ok :f :read :value 0}\n";
    tmp.write("read.edn", read);
    for (options, code, verdict) in [
        (&["--plain"][..], 100, "<title>fail "),
        (&["--initial", "0"], 0, "<title>pass "),
        (&["--model", "counter"], 0, "<title>pass "),
    ] {
        assert_eq!(tmp.run(&[&["check", "read.edn"], options].concat()).code, code);
        assert_eq!(tmp.run(&[&["report", "read.edn"], options].concat()).code, 0);
        let page = std::fs::read_to_string(tmp.path("report.html")).expect("the report exists");
        assert!(page.contains(verdict), "{options:?}");
    }
}

#[test]
fn report_works_for_a_plain_history() {
    let tmp = TestDir::empty("page-history");
    let history = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/histories/register-500.jsonl");
    let result = tmp.run(&["report", history]);
    assert_eq!((result.code, &*result.stdout), (0, "report.html\n"), "{result:?}");
    assert_eq!(tmp.entries(), ["report.html"]);
    assert_eq!(tmp.run(&["report", "nothing"]).code, 2);
}

#[test]
fn report_suggests_replay_if_the_scenario_name_gives_a_different_run() {
    let tmp = TestDir::empty("page-reproduce");
    tmp.write("steady.toml", "about = 'short'\n[limits]\nduration = '200ms'\n");
    assert_eq!(tmp.run(&["run", "steady.toml", "--seed", "1", "--trace", "t.jsonl"]).code, 0);
    assert_eq!(tmp.run(&["report", "t.jsonl"]).code, 0);
    assert!(data_of(&tmp, "report.html").contains(" replay t.jsonl"));
}

#[test]
fn reports_of_a_sweep_name_the_program_that_was_started() {
    let tmp = TestDir::with_scenarios("page-sweep");
    let sweep = "sweep partitions --inject-bug=apply-before-commit --set=limits.duration=2s \
                 --seeds=0..1 -j1 -oout";
    assert_eq!(tmp.run(&Vec::from_iter(sweep.split(' '))).code, 100);

    let data = data_of(&tmp, "out/traces/*.html");
    assert!(data.contains("run: squall inspect ") && !data.contains("\"exe "));
}

/// Returns the data of the reports that match `pattern`, which is compressed with gzip and encoded as
/// base64.
fn data_of(tmp: &TestDir, pattern: &str) -> String {
    let decode = format!("grep -ohE 'H4sI[A-Za-z0-9+/=]+' {pattern} | base64 -d | gzip -dc");
    let mut shell = std::process::Command::new("sh");
    let data = shell.args(["-c", &decode]).current_dir(tmp.path(".")).output().expect("sh runs");
    String::from_utf8_lossy(&data.stdout).into_owned()
}
