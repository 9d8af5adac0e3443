//! Golden tests for every report format. Set `SQUALL_RECORD=1` to update the golden files.
#![allow(clippy::disallowed_methods, reason = "golden tests read and write files")]

mod summaries;

use std::fs;
use std::path::Path;

use quick_junit::TestCaseStatus;
use serde_json::Value;
use squall_sweep::text::render_summary;
use squall_sweep::{SweepSummary, render_html, render_junit, render_markdown, summary_schema};
use squall_trace::{Signature, Status, TestVerdict, Verdict, Violation};
use summaries::{failing, passing, untested};

const CHECKS: [&str; 5] = ["linearizable", "election-safety", "lease", "sut", "determinism"];

/// Compares `text` with the golden file `name`.
fn golden(name: &str, text: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/integration/reports").join(name);
    if std::env::var_os("SQUALL_RECORD").is_some() {
        fs::write(&path, text).unwrap();
    }
    let recorded = fs::read_to_string(&path).unwrap_or_default();
    assert_eq!(text, recorded, "{name} is outdated; set SQUALL_RECORD=1 to update it");
}

fn annotations(summary: &SweepSummary) -> Vec<String> {
    let file_of = |argument: &str| Some(format!("scenarios/{argument}.toml"));
    squall_sweep::github::render_annotations(summary, &file_of)
}

#[test]
fn text_report_matches_golden_file() {
    golden("failing.txt", &render_summary(&failing(), "    FAIL", false));
    golden("failing-verbose.txt", &render_summary(&failing(), "    FAIL", true));
    golden("untested.txt", &render_summary(&untested(), "UNTESTED", false));
}

#[test]
fn every_report_lists_every_signature_with_its_trace() {
    let mut summary = failing();
    summary.signatures = vec![summary.signatures[0].clone(); 40];
    for (number, group) in summary.signatures.iter_mut().enumerate() {
        group.sig = format!("sut/halt#{number}th").parse().unwrap();
        group.trace = Some(format!("seed-{number}.jsonl"));
        group.message = "word ".repeat(1_000);
    }

    let text = render_summary(&summary, "UNTESTED", false);
    assert_eq!(text.matches("    squall ").count(), 2 * 40 + 1, "two commands each: {text}");
    assert!(text.lines().last().is_some_and(|line| line.starts_with("UNTESTED")), "{text}");

    for report in reports(&summary).into_iter().chain([annotations(&summary).concat()]) {
        for group in &summary.signatures {
            assert!(report.contains(&*group.sig), "{report}");
            assert!(report.contains(group.trace.as_ref().unwrap()), "{report}");
        }
    }
}

#[test]
fn only_the_terminal_leaves_out_notes() {
    let mut summary = passing();
    summary.trial_notes = (0..9).map(|number| format!("remark {number}")).collect();
    summary.account = summary.compute_account();

    let [terminal, others @ ..] = reports(&summary);
    assert!(terminal.contains("more  7 notes") && !terminal.contains("remark 8"), "{terminal}");
    assert!(others.iter().all(|report| report.contains("remark 8")), "{others:?}");
}

#[test]
fn check_that_has_failed_is_not_called_untested() {
    let mut summary = failing();
    summary.signatures[0].sig = Signature::new("lease", "overlap");
    let notes = summary.compute_account().notes;
    assert_eq!(notes[0].to_string(), "not tested (nothing to check): election-safety");
}

/// Returns the terminal, Markdown, HTML and JUnit reports.
fn reports(summary: &SweepSummary) -> [String; 4] {
    [
        render_summary(summary, "", false),
        render_markdown(summary),
        render_html(summary),
        render_junit(summary, &CHECKS),
    ]
}

#[test]
fn markdown_report_matches_golden_file() {
    golden("failing.md", &render_markdown(&failing()));
    golden("untested.md", &render_markdown(&untested()));
    assert!(render_markdown(&passing()).lines().count() <= 6);
}

#[test]
fn markdown_report_confines_untrusted_text_to_code_blocks() {
    let mut summary = failing();
    summary.signatures[0].sig = "sut/halt#<img src=x>".parse().unwrap();
    let text = render_markdown(&summary);
    let parts: Vec<&str> = text.split("```").collect();
    assert!(parts.len() % 2 == 1 && parts[1].contains("<img src=x>"), "{text}");
    assert!(parts.iter().step_by(2).all(|outside| !outside.contains("<img")), "{text}");
}

#[test]
fn html_report_links_failures_and_escapes_scripts() {
    let mut summary = failing();
    summary.system = "<script>alert(1)</script>".to_owned();
    summary.signatures[0].message = "got </code></pre><script>alert(2)</script>".to_owned();
    let address = "traces/lease-read-2417739004.html".to_owned();
    summary.signatures[0].report = Some(address);
    let page = render_html(&summary);
    assert!(page.contains("<a href=\"traces/lease-read-2417739004.html\">Open the report</a>"));
    let ours = page.matches("<a href=\"traces/lease-read-2417739004.html\">").count();
    assert_eq!(page.matches("<a ").count(), ours, "{page}");
    assert!(page.contains("<body class=\"fail\">"));
    assert_eq!(page.matches("<script").count(), 1, "only the page's own script");
    assert!(page.contains("&lt;script&gt;alert(2)"), "{page}");
}

#[test]
fn html_report_says_when_runs_have_several_signatures() {
    let mut summary = failing();
    summary.signatures.truncate(1);
    summary.fail = summary.signatures[0].seeds;
    summary.known = 0;
    summary.expected = 0;
    assert!(!render_html(&summary).contains("several signatures"));

    summary.signatures.push(summary.signatures[0].clone());
    assert!(render_html(&summary).contains("several signatures"));
}

#[test]
fn html_report_has_one_command_that_reruns_each_signature() {
    let mut summary = failing();
    summary.signatures.truncate(1);
    summary.signatures[0].trace = Some("traces/a.jsonl.zst".to_owned());
    summary.signatures[0].reproduce = "squall run swarm --seed 9".to_owned();
    for position in [0, 4] {
        summary.signatures[0].position = position;
        assert_eq!(render_html(&summary).matches(">squall run swarm --seed 9<").count(), 1);
    }
}

#[test]
fn html_report_leads_with_new_failures_and_then_known_ones() {
    let mut summary = failing();
    summary.signatures.truncate(1);
    let mut known = summary.signatures[0].clone();
    known.sig = "old/bug".parse().unwrap();
    known.status = Status::Known("old".to_owned());
    summary.signatures.insert(0, known);
    let page = render_html(&summary);
    let order = [
        "1 new signature in",
        "<h3>New failures",
        "linearizable/stale-read",
        "<h3>Known failures",
        "old/bug",
        "<h3>Results by scenario",
        "<h3>Coverage",
    ];
    let positions = order.map(|text| page.find(text).expect(text));
    assert!(positions.is_sorted(), "{positions:?}");
}

#[test]
fn markdown_stays_within_github_limit() {
    let mut summary = failing();
    summary.signatures[0].message = "ü".repeat(100_000);
    summary.signatures = vec![summary.signatures[0].clone(); 100];
    let text = render_markdown(&summary);
    assert!(text.len() < 1 << 20, "{}", text.len());
}

#[test]
fn junit_report_parses_with_expected_statuses() {
    let text = render_junit(&failing(), &CHECKS);
    golden("failing.xml", &text);
    let report = quick_junit::Report::deserialize_from_str(&text).unwrap();
    let suites: Vec<&str> = report.test_suites.iter().map(|suite| suite.name.as_str()).collect();
    assert_eq!(suites, ["chaos (raft-rs)", "lease-read (raft-rs)", "sweep"]);
    let named = |suite: usize, is_meant: fn(&TestCaseStatus) -> bool| -> Vec<String> {
        let cases = report.test_suites[suite].test_cases.iter();
        let meant = cases.filter(|case| is_meant(&case.status));
        meant.map(|case| case.name.as_str().to_owned()).collect()
    };
    let failed = |suite| named(suite, |status| matches!(status, TestCaseStatus::NonSuccess { .. }));
    let skipped = |suite| named(suite, |status| matches!(status, TestCaseStatus::Skipped { .. }));
    assert_eq!(skipped(0), ["election-safety", "lease", "coverage joint-survives-leader"]);
    assert_eq!(skipped(2), [""; 0]);
    assert_eq!(failed(0), ["decided"]);
    assert_eq!(failed(1), ["linearizable", "simulator"]);
    assert_eq!(failed(2), [""; 0]);
    assert_eq!(report.failures, 3);
}

#[test]
fn junit_fails_missed_coverage_if_nothing_explains_it() {
    assert!(render_junit(&untested(), &CHECKS).contains(r#"type="coverage/not-reached""#));
}

#[test]
fn junit_skips_a_check_that_no_run_has_listed() {
    let is_skipped = |check| render_junit(&passing(), &[check]).contains("had nothing to verify");
    assert!(is_skipped("log-matching"));
    assert!(!is_skipped("linearizable"));
}

#[test]
fn junit_test_names_are_stable() {
    let names = |summary: &SweepSummary| -> Vec<String> {
        let text = render_junit(summary, &CHECKS);
        let report = quick_junit::Report::deserialize_from_str(&text).unwrap();
        let cases = report.test_suites.iter().flat_map(|suite| {
            suite
                .test_cases
                .iter()
                .map(|case| format!("{}/{}", suite.name.as_str(), case.name.as_str()))
        });
        cases.collect()
    };
    assert_eq!(names(&passing()), names(&untested()));
    let failing = names(&failing());
    assert!(failing.iter().all(|name| !name.contains("2417")), "{failing:?}");
    assert!(names(&passing()).iter().all(|name| failing.contains(name)));
}

#[test]
fn github_annotations_are_limited_to_ten() {
    golden("failing.github", &(annotations(&failing()).join("\n") + "\n"));
    golden("untested.github", &(annotations(&untested()).join("\n") + "\n"));
    assert_eq!(annotations(&passing()), [""; 0]);
    let mut many = failing();
    let one = many.signatures[0].clone();
    many.signatures = vec![one; 12];
    let lines = annotations(&many);
    assert_eq!(lines.len(), 10);
}

#[test]
fn unchecked_recovery_bound_prevents_a_pass() {
    let mut summary = passing();
    summary.scenarios[0].bounded = true;
    assert_eq!(summary.conclude(), TestVerdict::Pass);

    summary.scenarios[0].untimed = true;
    summary.verdict = summary.conclude();
    assert_eq!(summary.verdict, TestVerdict::Untested);
    let text = render_markdown(&summary);
    assert!(text.contains("recovery bound not tested in chaos"), "{text}");
}

#[test]
fn one_scenario_suffices_to_test_a_check() {
    let mut summary = passing();
    let idle = |summary: &SweepSummary| summary.compute_account().notes[0].items.join(" ");
    assert_eq!(idle(&summary), "election-safety lease");
    summary.scenarios[1].tested.checks.insert("election-safety".to_owned(), 1);
    assert_eq!(idle(&summary), "lease");
}

#[test]
fn required_coverage_determines_the_verdict() {
    assert_eq!(passing().verdict, TestVerdict::Pass);
    assert_eq!(untested().verdict, TestVerdict::Untested);
    let mut forgiven = untested();
    forgiven.clear_required_coverage();
    assert_eq!(forgiven.verdict, TestVerdict::Pass);
    let mut requested = passing();
    requested.scenarios[0].require.push("all-down".to_owned());
    requested.scenarios[0].unreached.push("all-down".to_owned());
    assert_eq!(requested.conclude(), TestVerdict::Untested);
    let mut missed = requested.scenarios.iter().flat_map(|scenario| &scenario.unreached);
    assert!(missed.all(|name| name == "all-down"));
}

#[test]
fn schema_declares_every_summary_field() {
    let schema = summary_schema();
    for summary in [failing(), untested(), passing()] {
        let value = serde_json::to_value(&summary).unwrap();
        validate(&schema, &value, "").unwrap();
        assert_eq!(serde_json::from_value::<SweepSummary>(value).unwrap(), summary);
    }
    let mut wrong = serde_json::to_value(passing()).unwrap();
    wrong["run"] = "many".into();
    assert!(validate(&schema, &wrong, "").is_err());
}

#[test]
fn schema_declares_every_field_of_a_run_record() {
    let mut violation = Violation::new(Signature::new("sut", "halt"), "n1 exited");
    violation.status = Status::Known("old".to_owned());
    let record = squall_sweep::RunRecord::new(&Verdict::Fail(vec![violation]));

    let mut value: Value = serde_json::from_str(&record.to_line()).unwrap();
    validate(&squall_sweep::run_record_schema(), &value, "").unwrap();
    value["verdict"] = "ok".into();
    assert!(validate(&squall_sweep::run_record_schema(), &value, "").is_err());
}

#[test]
fn longer_deadline_is_advised_for_a_stall_but_not_for_replicas_that_differ() {
    for (check, kind, advice) in
        [("liveness", "not-converged", Some(9)), ("convergence", "diverged", None)]
    {
        let violation =
            Violation { deadline: Some(9), ..Violation::new(Signature::new(check, kind), "") };
        assert_eq!(squall_sweep::ViolationRecord::from(&violation).deadline, advice);
    }
}

/// A minimal JSON Schema validator. Unlike a standard one, it rejects fields that the schema
/// doesn't declare.
fn validate(schema: &Value, value: &Value, at: &str) -> Result<(), String> {
    let any = schema.get("anyOf").or(schema.get("oneOf"));
    if let Some(any) = any.and_then(Value::as_array) {
        let all: Vec<_> = any.iter().map(|inner| validate(inner, value, at)).collect();
        return all.iter().find(|fit| fit.is_ok()).unwrap_or(&all[all.len() - 1]).clone();
    }
    let named = schema.get("enum").and_then(Value::as_array);
    let one = schema.get("const").is_none_or(|one| one == value);
    let kind = match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(_) => "integer",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    };
    let is_kind = match schema.get("type") {
        Some(Value::String(one)) => one == kind,
        Some(Value::Array(kinds)) => kinds.iter().any(|one| one == kind),
        _ => true,
    };
    if !one || !is_kind || named.is_some_and(|names| !names.contains(value)) {
        return Err(format!("{at}: {value} does not match {schema}"));
    }
    if let (Value::Array(items), Some(schema)) = (value, schema.get("items")) {
        return items.iter().try_for_each(|item| validate(schema, item, &format!("{at}[]")));
    }
    let Value::Object(fields) = value else { return Ok(()) };
    for name in schema.get("required").and_then(Value::as_array).into_iter().flatten() {
        fields.get(name.as_str().unwrap()).ok_or(format!("{at}: missing field {name}"))?;
    }
    fields.iter().try_for_each(|(name, value)| {
        let at = format!("{at}/{name}");
        let property = schema.get("properties").and_then(|properties| properties.get(name));
        // Maps with numeric keys are described by `patternProperties`.
        let numbered =
            schema.get("patternProperties").and_then(|all| all.as_object()?.values().next());
        let others = numbered.or(schema.get("additionalProperties"));
        let schema = property.or(others).ok_or(format!("{at}: unknown field"))?;
        validate(schema, value, &at)
    })
}

/// Returns a passing summary whose runs all have this result for the health check `contents`.
fn with_contents(result: &str) -> SweepSummary {
    let mut summary = passing();
    let runs =
        squall_sweep::CounterDistribution { sum: 7, least: 1, most: 1, bits: [(1, 7)].into() };
    summary.scenarios[0].counters.insert(format!("health/contents/{result}"), runs);
    summary.account = summary.compute_account();
    summary
}

#[test]
fn health_check_is_only_mentioned_if_it_was_not_tested() {
    for report in reports(&with_contents("no-digest")) {
        assert!(report.contains("not tested in 7 runs (no "), "{report}");
    }
    assert!(!render_summary(&with_contents("met"), "", false).contains("contents"));
}

#[test]
fn sweep_is_untested_if_known_failures_end_every_run_of_one_scenario_before_its_final_checks() {
    // The health checks have passed, but a run may still stall after the final power failure.
    for (complete, verdict) in [(1, TestVerdict::Pass), (0, TestVerdict::Untested)] {
        let summary = with_known_failures(17, complete);
        assert_eq!(summary.conclude(), verdict);

        let is_reported = render_junit(&summary, &CHECKS).contains("known/every-run");
        assert_eq!(is_reported, verdict == TestVerdict::Untested);
    }
}

/// Returns a summary whose first scenario has had 17 runs. Of the `known` ones with a known failure,
/// `complete` have completed their final checks.
fn with_known_failures(known: u64, complete: u64) -> SweepSummary {
    let counter =
        squall_sweep::CounterDistribution { sum: complete, least: 1, most: 1, bits: [].into() };
    let mut summary = with_contents("met");
    summary.scenarios[0].run = 17;
    summary.scenarios[0].known = known;
    summary.scenarios[0].counters.insert("known-complete".to_owned(), counter);
    summary.account = summary.compute_account();
    summary
}

#[test]
fn sweep_notes_that_known_failures_have_ended_most_runs_early() {
    let text = |known, complete| render_summary(&with_known_failures(known, complete), "", false);
    assert!(text(16, 1).contains("known failures ended 15 of 17 runs of chaos early"));
    assert!(!text(8, 0).contains("known failures ended"));
    assert!(!text(17, 17).contains("known failures ended"));
}

/// Returns a summary whose first scenario has had `runs` runs, which a known failure has ended early.
fn ended_early(runs: u64) -> SweepSummary {
    let mut summary = with_contents("ended-early");
    summary.scenarios[0].run = runs;
    summary.scenarios[0].known = runs;
    summary
}

#[test]
fn known_failure_in_every_run_is_only_a_note_if_further_seeds_might_pass() {
    let mut complete = ended_early(1);
    complete.seeds = squall_sweep::Seeds::Range { first: 0, end: 1 };
    let mut shard = ended_early(100);
    shard.chunks.is_shard = true;

    for (mut summary, verdict) in [
        (ended_early(3), TestVerdict::Untested),
        (complete, TestVerdict::Untested),
        (ended_early(2), TestVerdict::Pass),
        (shard, TestVerdict::Pass),
    ] {
        assert_eq!(summary.conclude(), verdict);
        summary.account = summary.compute_account();
        for report in reports(&summary) {
            assert!(report.contains("every run ended at a known failure in chaos"), "{report}");
        }
        let has_failure = render_junit(&summary, &CHECKS).contains("<failure");
        assert_eq!(has_failure, verdict == TestVerdict::Untested);
    }
}

#[test]
fn successful_writes_of_one_scenario_do_not_count_for_another() {
    let count = |sum| squall_sweep::CounterDistribution { sum, least: 0, most: 1, bits: [].into() };
    for (successes, verdict) in [(0, TestVerdict::Untested), (1, TestVerdict::Pass)] {
        let mut summary = passing();
        for (scenario, successes) in summary.scenarios.iter_mut().zip([9, successes]) {
            scenario.counters.insert("writes".to_owned(), count(9));
            scenario.counters.insert("writes-ok".to_owned(), count(successes));
        }
        assert_eq!(summary.conclude(), verdict);
    }
}
