//! The one rule for what a seed shows about the bug of a case. It is the same for every guard.
//!
//! The judge says which failures a seed has, and only one with the case's own identity is its bug. A seed
//! that passes is only evidence of a fix if it could have shown the bug. It couldn't if it lacks
//! something that the case [needs](squall_scenario::needs), if a known failure has ended it early, or if
//! an exemption has excused the failure. Such a seed is *blind*.

use squall_scenario::{Case, Feature, FeatureKind, Needs, Requirement, may_show_as};
use squall_simulator::RunReport;
use squall_trace::{
    CheckId, Exemption, FaultKind, Inconclusive, Signature, SignaturePattern, Status, Verdict,
    Violation,
};

use crate::internal::guard;
use crate::internal::needs;
use crate::internal::planned_run::PlannedRun;

/// The meaning of one seed for the bug of a case.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Finding {
    /// The seed has the bug. If the case names none, any new failure counts.
    HasBug,
    /// The seed has some of the failures that the case expects, but not all.
    HasPartOfBug,
    /// The seed has the bug that the case expects, and a new failure too.
    HasBugAndOtherFailure,
    /// The seed only has a different, new failure, which may have ended it before its last check.
    OtherFailure { has_ended_early: bool },
    /// The seed could have shown the bug, and didn't.
    Evidence,
    /// The seed could not have shown the bug.
    Blind(Blindness),
}

impl Finding {
    pub(super) fn blindness(&self) -> Option<&Blindness> {
        if let Finding::Blind(reason) = self { Some(reason) } else { None }
    }

    pub(super) fn has_bug(&self) -> bool {
        matches!(self, Finding::HasBug | Finding::HasPartOfBug | Finding::HasBugAndOtherFailure)
    }
}

/// The reason why a seed could not have shown a bug.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Blindness {
    /// The system no longer supports this fault or setting of the failing run, for this reason.
    Unsupported(String, &'static str),
    /// The seed lacks these features, which the failing runs had.
    Lacks(Vec<Feature>),
    Inconclusive(Inconclusive),
    /// The bug's signature has occurred, but this exemption has excused it.
    Exempt(Exemption),
    /// This known failure has the identity of the bug, or has taken its place in the saved seed.
    Disguise(String),
    /// The seed has this failure, which a case that must fail allows as another symptom of its bug.
    OtherSymptom(Signature),
    /// This known failure has ended the run, a node or the check of a key before the bug could show.
    EarlyEnd(String),
    /// The bug's check had nothing to examine, for this reason.
    Untested(CheckId, &'static str),
    /// Too few faults or operations took effect. The text describes one that didn't.
    MissedStep(Option<String>),
    /// The run didn't reach these coverage points and checks, which the case requires.
    Unreached(Vec<String>),
}

impl Blindness {
    /// Returns `true` if the bug has occurred, and only a declaration of the system has excused it.
    pub(super) fn is_declared_excuse(&self) -> bool {
        matches!(self, Blindness::Exempt(exemption) if exemption.is_declared())
    }

    /// Returns `true` if the seed may well have had the bug, so that no other seed can stand in for it.
    pub(super) fn may_be_bug(&self) -> bool {
        self.is_declared_excuse()
            || matches!(self, Blindness::Disguise(_) | Blindness::OtherSymptom(_))
    }
}

/// Returns what the `report` of a `run` shows about the bug of `case`.
pub(super) fn finding(case: &Case, run: &PlannedRun, report: &RunReport) -> Finding {
    let expect = &case.scenario.expect;
    let has_other_failure = report.verdict.new_violations().any(|new| !is_bug(case, report, new));

    if expect.signatures.is_empty() && has_other_failure {
        return Finding::HasBug;
    }
    if has_bug(case, report) {
        let unmet = case.unmet_requirements(&report.evidence());
        let is_partial = expect.signatures.len() > 1
            && unmet.iter().any(|requirement| matches!(requirement, Requirement::Failure(_)));
        return match expect.must_fail {
            true if has_other_failure => Finding::HasBugAndOtherFailure,
            true if is_partial => Finding::HasPartOfBug,
            _ => Finding::HasBug,
        };
    }
    if has_other_failure {
        return Finding::OtherFailure { has_ended_early: !report.has_reached_end };
    }

    blindness(case, run, report).map_or(Finding::Evidence, Finding::Blind)
}

/// Returns `true` if a run has a failure that `case` expects, or had before its fix.
pub fn has_bug(case: &Case, report: &RunReport) -> bool {
    let mut violations = report.verdict.violations().iter();
    violations.any(|found| found.status.known_as().is_none() && is_bug(case, report, found))
}

/// Returns `true` if a `violation` in `report` has the identity of the case's bug.
///
/// Any edit can move a panic to another line. It is still the same if the run is as long as recorded.
pub(crate) fn is_bug(case: &Case, report: &RunReport, violation: &Violation) -> bool {
    let is_as_recorded = case.recorded.as_ref().is_some_and(|run| run.events == report.events);
    case.scenario.expect.is_about(&violation.signature, &violation.message)
        || is_as_recorded && may_be_moved_panic(case, violation)
}

/// Returns `true` if `violation` is the panic of `case`, on any line of its file.
pub(crate) fn may_be_moved_panic(case: &Case, violation: &Violation) -> bool {
    let expect = &case.scenario.expect;
    let mut panics = expect.signatures.iter().filter_map(SignaturePattern::panic_on_any_line);
    panics.any(|panic| panic.matches(&violation.signature))
        && expect.has_wording_of(&violation.signature, &violation.message)
}

/// Returns the reason why a run without a new failure could not have shown the bug, if there is one.
fn blindness(case: &Case, run: &PlannedRun, report: &RunReport) -> Option<Blindness> {
    // A failure that may be the bug is named first, because it may be the cause of whatever else went wrong.
    let signatures = &case.scenario.expect.signatures;
    let violations = report.verdict.violations();
    if let Some(reason) = violations.iter().find_map(|found| disguise(case, run, report, found)) {
        return Some(reason);
    }
    for applied in &report.applied_exemptions {
        if signatures.iter().any(|bug| applied.may_hide(bug)) {
            return Some(Blindness::Exempt(applied.exemption));
        }
    }

    // Next come the changes to the system, which affect every seed.
    let missing = needs::missing(case, run, report);
    let declarations = [FeatureKind::Event, FeatureKind::Program];
    if missing.iter().any(|feature| declarations.contains(&feature.kind)) {
        return Some(Blindness::Lacks(missing));
    }
    if !signatures.is_empty()
        && let Some((name, reason)) = needs::lost_support(case, &run.sut)
    {
        return Some(Blindness::Unsupported(name, reason));
    }

    // Bugs are fixed one at a time, so a run with another, known bug counts if it reaches its last check.
    if let Verdict::Inconclusive(why) = &report.verdict {
        return Some(Blindness::Inconclusive(why.clone()));
    }
    if let Some(name) = obstacles(case, report).find_map(|found| found.status.known_as()) {
        return Some(Blindness::EarlyEnd(name.to_owned()));
    }

    // The run is complete, but may not have got to the bug.
    if let Some(reason) = signatures.iter().find_map(|bug| missing_check(case, bug, run, report)) {
        return Some(reason);
    }
    if let Some(reason) = missed_step(case, run, report) {
        return Some(reason);
    }
    if !missing.is_empty() {
        return Some(Blindness::Lacks(missing));
    }
    let unreached = unreached_requirements(case, run, report);
    (!unreached.is_empty()).then_some(Blindness::Unreached(unreached))
}

/// Returns a reason if a tolerated `violation` in `report` may be the bug of `case` in disguise.
fn disguise(
    case: &Case,
    run: &PlannedRun,
    report: &RunReport,
    violation: &Violation,
) -> Option<Blindness> {
    let Status::Known(name) = &violation.status else {
        return Some(Blindness::OtherSymptom(violation.signature.clone()));
    };

    // An edit may have reworded the bug's message. That is only likely in the seed which used to have it.
    let mut bugs = case.scenario.expect.signatures.iter();
    let may_be_reworded = run.plan.seed == case.seed
        && bugs.any(|bug| bug.matches(&violation.signature))
        && obstacles(case, report).any(|obstacle| obstacle == violation);
    (may_be_reworded || is_bug(case, report, violation)).then(|| Blindness::Disguise(name.clone()))
}

/// Returns the violations that may have left the bug of `case` no chance to show.
///
/// Such a violation ends the run, or stops a node under the bug's signature. An anomaly of a key is one
/// too, because only the first anomaly of each key is reported.
pub(crate) fn obstacles<'a>(
    case: &Case,
    run: &'a RunReport,
) -> impl Iterator<Item = &'a Violation> {
    run.verdict.violations().iter().filter(move |Violation { signature, .. }| {
        let is_final = matches!(signature.kind(), "halt" | "panic" | "hung")
            || signature.same_failure() != SignaturePattern::from(signature.clone());
        let mut bugs = case.scenario.expect.signatures.iter();
        bugs.any(|bug| !run.has_reached_end || is_final && may_show_as(bug, signature))
    })
}

/// Returns the reason why none of the checks in `bug` could have reported it, if that is so.
fn missing_check(
    case: &Case,
    bug: &SignaturePattern,
    run: &PlannedRun,
    report: &RunReport,
) -> Option<Blindness> {
    // Without a final power failure, the clients' reads are what has revealed a lost write.
    let had_power_failure = run.plan.scenario.limits.final_power_failure
        && !case.needs.except.contains(needs::FINAL_POWER_FAILURE);

    let mut first_reason = None;
    for mut check in bug.checks() {
        if check == CheckId::Durability && !had_power_failure {
            check = CheckId::Linearizable;
        }

        let why = if report.unreportable.contains(&Signature::new(check.name(), bug.kind())) {
            "the system no longer reports the events or makes the promise that it depends on"
        } else if !report.tested.contains(&(check.name(), true)) {
            let untested = report.untested_checks().find(|(name, _)| *name == check.name());
            untested.map_or("the system gives it no input", |(_, why)| why)
        } else {
            return None;
        };
        first_reason.get_or_insert(Blindness::Untested(check, why));
    }
    first_reason
}

/// Returns a reason if a run had fewer faults and operations than the runs with the bug.
fn missed_step(case: &Case, run: &PlannedRun, report: &RunReport) -> Option<Blindness> {
    let rate = case.failure_rate.as_ref();
    let Needs { except, .. } = &case.needs;
    let is_needed = |id| except.contains(Needs::ANY_SETTING) || !except.contains(id);
    let had_faults = case.scenario.faults.iter().any(|fault| is_needed(&fault.id));
    let has_lost_all_faults =
        had_faults && !report.missed.is_empty() && guard::effective_faults(run, report) == 0;

    if has_lost_all_faults || rate.is_some_and(|rate| guard::actions(run, report) < rate.actions) {
        let fault = report.missed.first().map(|fault| fault.message());
        let operation = report.missed_operations.first().map(|operation| operation.message());
        return Some(Blindness::MissedStep(fault.or(operation)));
    }

    // A task may have failed because of the bug.
    let had_task = case.scenario.faults.iter().any(|fault| fault.fault.kind() == FaultKind::Task);
    let mut exemptions = report.applied_exemptions.iter();
    let failed =
        exemptions.find(|applied| had_task && applied.exemption == Exemption::FailedTask)?;
    Some(Blindness::MissedStep(Some(failed.detail.to_string())))
}

/// Returns the coverage points and checks that the case requires but a run did not reach. The names
/// are in the form that `squall explain` accepts.
pub fn unreached_requirements(case: &Case, run: &PlannedRun, report: &RunReport) -> Vec<String> {
    let mut names = Vec::new();
    for requirement in case.unmet_requirements(&report.evidence()) {
        match requirement {
            // Only the case's own scenario is built to reach its coverage points.
            Requirement::Coverage(point)
                if run.plan.scenario.required_coverage.contains(&point) =>
            {
                names.push(format!("coverage/{}", point.name()));
            }
            Requirement::Check(check) => names.push(format!("check/{check}")),
            Requirement::TimedRecovery => names.push(format!("check/{}", CheckId::Recovery.name())),
            Requirement::Coverage(_) | Requirement::Failure(_) => {}
        }
    }
    names
}
