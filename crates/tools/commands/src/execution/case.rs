//! Runs cases, and compares each verdict with the one that the case expects.
//!
//! A case is a self-contained scenario plus a seed and an expected verdict.

mod describe;

use std::collections::BTreeSet;
use std::path::Path;

use serde_json::json;
use squall::Sut;
use squall::internal::guard::{self, Budget, Sample};
use squall::internal::lookup::ScenarioFile;
use squall::internal::planned_run::PlannedRun;
use squall::internal::recording::case_recording;
use squall::internal::verification::{self, CaseResult};
use squall_scenario::{Case, CaseOrigin, Scenario};
use squall_simulator::RunReport;
use squall_sweep::RunRecord;
use squall_trace::CheckId;

pub(crate) use self::describe::{
    advise_on_other_failure, describe_failure, describe_untested, hash_change_note, next_command,
    verdict_label, warn_if_too_rare,
};
use crate::args::GuardArgs;
use crate::context::Context;
use crate::execution::{record, rerun};
use crate::input::{find, project};
use crate::printing::output::CommandError;
use crate::printing::{invocation, progress};
use crate::storage::sweep_origin::swept_origin;

/// The trace of the latest replay that has diverged, or of the other seed that has failed in its
/// place. It is not a saved run, so `latest` stays.
pub(crate) const DIVERGED_TRACE: &str = ".squall/diverged.jsonl.zst";

/// Runs a case, repeats it in a fresh process to check determinism, and compares the verdict with
/// the expected one.
pub(crate) fn run(
    case: &Case,
    run: &PlannedRun,
    context: &Context,
) -> Result<CaseResult, CommandError> {
    let mut run = run.clone();
    let report = run.run_to_verdict();
    judge(case, &run, report, context)
}

/// Returns the result of a case whose `run` has been examined, and has produced `report`.
pub(crate) fn judge(
    case: &Case,
    run: &PlannedRun,
    report: RunReport,
    context: &Context,
) -> Result<CaseResult, CommandError> {
    // A case that was recorded names its system, even if that is the default one.
    if case.recorded.is_none() {
        project::check_system(&case.scenario, context.systems.default_sut())?;
    }

    squall::internal::check_setup(&report)?;
    let is_repeatable = rerun::hash_in_child(run, context)? == report.hash;

    let mut result = CaseResult::new(case, run, report);
    result.is_nondeterministic = !is_repeatable;
    Ok(result)
}

/// Completes the `result` of a case's `saved` seed with as many other seeds as it needs.
pub(crate) fn verify(
    case: &Case,
    saved: &PlannedRun,
    result: CaseResult,
    args: GuardArgs,
    context: &Context,
) -> CaseResult {
    let budget = budget(saved, args.max_events);
    result.verify(case, saved, budget, &|origin| load_origin(origin, context))
}

/// Returns a budget of `max_events` for the other seeds of a case, which shows their progress.
pub(crate) fn budget(saved: &PlannedRun, max_events: Option<u64>) -> Budget {
    let on_progress = |spent: u64, limit: u64| {
        let percent = (spent.saturating_mul(100) / limit.max(1)).min(100);
        progress::report(format!("running other seeds: {percent}% of --max-events used"));
    };
    let mut budget = Budget::new(saved, max_events);
    budget.on_progress = on_progress;
    budget
}

/// Measures the guards of a case that was made from the file `source`; see [`guard::measure`].
pub(crate) fn measure(
    case: &mut Case,
    saved: &PlannedRun,
    source: &Path,
    budget: Budget,
    keep_going: &dyn Fn() -> bool,
    context: &Context,
) -> Option<Sample> {
    // A server's sweep mixes themes, but its origin has only the theme that has failed.
    let mut swept = None;
    if !budget.is_server
        && let Some((scenario, sample)) = swept_origin(source, case)
    {
        case.origin_copy = Some(scenario);
        swept = sample;
    }
    guard::measure(case, saved, budget, swept, &|origin| load_origin(origin, context), keep_going)
}

fn load_origin(origin: &CaseOrigin, context: &Context) -> Result<Scenario, String> {
    let loaded = find::load_scenario(&origin.scenario, &origin.overrides, context);
    loaded.map(|loaded| loaded.scenario).map_err(|error| error.message)
}

/// Returns the record of the run that the verdict is based on: that of another seed if one has
/// failed, and else the `saved` one. `path` is the case's file.
pub(crate) fn to_record(
    result: &CaseResult,
    case: &Case,
    saved: &PlannedRun,
    path: &Path,
) -> RunRecord {
    let mut record = record::of_run(saved, &result.report);
    record.reproduce =
        Some(invocation::reproduce_command(&path.to_string_lossy(), saved.plan.seed, &[]));
    if let Some(failed) = &result.failed {
        record = record::of_run(&failed.run, &failed.report);
        record.reproduce = next_command(result, path);
    }

    let reasons =
        Vec::from_iter(result.headline.iter().chain(&result.notes).chain(&record.reason).cloned());
    RunRecord {
        verdict: result.verdict(),
        reason: (!reasons.is_empty()).then(|| reasons.join("; ")),
        file: Some(path.to_owned()),
        details: json!({ "unreached": verification::unreached_requirements(case, saved, &result.report) }),
        ..record
    }
}

/// Returns the origin for a case that is made from `run`.
pub(crate) fn origin(run: &PlannedRun) -> CaseOrigin {
    // A trace has only the scenario's name, which doesn't find a file in the current directory.
    let name = &run.plan.scenario.name;
    let file = format!("{name}.toml");
    let is_file = ScenarioFile::find(name).is_err() && Path::new(&file).is_file();
    CaseOrigin::new(if is_file { &file } else { name }, &run.overrides)
}

/// Returns the scenario that a trace has recorded for `run`, if its name now leads to another one.
/// That copy must then serve as the origin.
pub(crate) fn copy_if_name_is_taken(run: &PlannedRun, context: &Context) -> Option<Scenario> {
    let recorded = &run.plan.scenario;
    if Budget::new(run, None).is_server {
        return None;
    }

    let named = load_origin(&origin(run), context).ok()?;
    (named.description != recorded.description).then(|| recorded.clone())
}

/// Returns `true` if the case requires its run to reach any coverage point or to test any
/// check.
pub(crate) fn has_requirements(case: &Case) -> bool {
    !case.required_checks.is_empty() || !case.scenario.required_coverage.is_empty()
}

/// Adds requirements to a passing case, so that it keeps testing the same behavior.
///
/// A future run only counts if it reaches every coverage point that this run reached, and tests
/// the check that used to fail. Does nothing if the case already has requirements, or if
/// it has a guard, whose failure rate says what a pass is worth.
pub(crate) fn add_requirements(case: &mut Case, report: &RunReport) {
    if has_requirements(case) || case.has_guard() {
        return;
    }

    case.scenario.required_coverage = report.coverage.iter().map(|hit| hit.point).collect();
    let check = case.scenario.expect.check().map(CheckId::name);
    case.required_checks
        .extend(check.filter(|check| report.tested.contains(&(check, true))).map(str::to_owned));
}

/// Returns `true` if the case has a recorded trace hash, and the run has a different one.
pub(crate) fn has_drifted(case: &Case, report: &RunReport) -> bool {
    let hash = squall_trace::format_hash(report.hash);
    case.recorded.as_ref().is_some_and(|recorded| recorded.hash != hash)
}

/// Gives a new case the known failures that its run needs, and records that run. Returns its report,
/// which is `report` unless the run has changed.
pub(crate) fn list_other_failures(case: &mut Case, sut: &Sut, mut report: RunReport) -> RunReport {
    /// The most reruns, in case that a system fails with a different message every time.
    const MAX_RERUNS: usize = 8;

    for _ in 0..MAX_RERUNS {
        let has_bug = case.scenario.expect.must_fail && verification::has_bug(case, &report);
        if !has_bug || !case.scenario.tolerate(report.verdict.violations()) {
            break;
        }
        // A run that stops at a violation goes on after a known one, and may then find more.
        report = PlannedRun::new(sut, &case.scenario, case.seed, &[]).run_to_verdict();
    }

    case.recorded = Some(case_recording(sut, report.hash, report.events));
    report
}

/// Removes the known failures that the run of a new case doesn't have. Those that could match its bug
/// stay, or else their failures would count toward its rate.
pub(crate) fn drop_unused_known_failures(case: &mut Case, report: &RunReport) {
    let violations = report.verdict.violations().iter();
    let used: BTreeSet<&str> = violations.filter_map(|found| found.status.known_as()).collect();
    let Scenario { known_failures, expect, .. } = &mut case.scenario;
    known_failures.retain(|entry| {
        used.contains(&*entry.name) || entry.signatures.iter().any(|known| expect.overlaps(known))
    });
}

#[cfg(test)]
mod tests {
    use squall_scenario::{Judge, parse_case};
    use squall_trace::{InconclusiveCause, Signature, TestVerdict, Verdict, Violation};

    use super::*;

    fn failure(signatures: &[&str]) -> Verdict {
        let signatures = signatures.iter().map(|text| text.parse::<Signature>().unwrap());
        Verdict::Fail(signatures.map(|signature| Violation::new(signature, "")).collect())
    }

    #[test]
    fn verdict_is_compared_with_expectation() {
        let text = "about = 'x'\nlimits.duration = '200ms'";
        let scenario = squall_scenario::parse_scenario("x.toml", text, &[]).unwrap();
        let mut run = PlannedRun::new(&squall::demo::sut(), &scenario, 0, &[]);
        let report = run.run_to_verdict();
        let compare = |expect: &String, mut verdict| {
            let text = format!(
                "squall-case = '1.2'\ntitle = 'x'\nseed = 0\nexpect = {{ {expect} }}\n\
                 failure = [{{ name = 'x', reason = 'x', signatures = ['sut/halted'] }}]"
            );
            let case = parse_case("x.case.toml", &text, &[]).unwrap();
            if let Verdict::Fail(violations) = verdict {
                verdict = Verdict::Fail(Judge::new(&case.scenario).judge(violations));
            }
            CaseResult::new(&case, &run, RunReport { verdict, ..report.clone() }).verdict()
        };
        let fail = |sig| format!("verdict = 'fail', signatures = ['{sig}']");
        let pass = "verdict = 'pass'".to_owned();
        let stale_read = "linearizable/stale-read";
        let stale = fail(stale_read);
        let stall = fail("liveness/no-leader");
        for (expect, verdict, expected) in [
            (&stale, failure(&["sut/halted", stale_read]), TestVerdict::Pass),
            (&stale, failure(&["linearizable/lost-update"]), TestVerdict::Untested),
            (&stale, failure(&[stale_read, "durability/row-lost#users"]), TestVerdict::Fail),
            (&stale, failure(&["durability/lost", stale_read]), TestVerdict::Pass),
            (&fail("liveness/*"), failure(&["liveness/no-commit"]), TestVerdict::Pass),
            (&stall, failure(&["liveness/no-commit"]), TestVerdict::Fail),
            (&stale, failure(&["sut/halted"]), TestVerdict::Untested),
            (&stale, failure(&[stale_read, "sut/panic"]), TestVerdict::Fail),
            (&stale, Verdict::Pass, TestVerdict::Untested),
            (&pass, Verdict::Pass, TestVerdict::Pass),
            (&pass, failure(&[stale_read]), TestVerdict::Fail),
            (
                &pass,
                Verdict::inconclusive(InconclusiveCause::RunLimit, ""),
                TestVerdict::Inconclusive,
            ),
        ] {
            assert_eq!(compare(expect, verdict.clone()), expected, "{expect:?}, {verdict:?}");
        }
    }
}
