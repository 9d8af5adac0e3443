//! The one rule for what a seed shows about the bug of a case. It is the same for every guard.
//!
//! A seed that passes is only evidence of a fix if it could have shown the bug. It couldn't if the
//! system has stopped reporting what the check needs, if it no longer supports a fault of the failing
//! run, or if an exemption has excused the failure. Such a seed is *blind*.

use squall_scenario::{Case, Requirement};
use squall_simulator::{RunReport, optional_raft_events};
use squall_trace::{
    CheckId, Exemption, FaultKind, Inconclusive, Signature, SignaturePattern, Verdict, Violation,
    Wording,
};

use crate::internal::guard::{self, Unsupported};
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
    pub(super) fn has_bug(&self) -> bool {
        matches!(self, Finding::HasBug | Finding::HasPartOfBug | Finding::HasBugAndOtherFailure)
    }
}

/// The reason why a seed could not have shown a bug.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Blindness {
    /// The system no longer supports a fault or a setting that the failing run had.
    Unsupported(Unsupported),
    /// The failing run had a workload, which is now absent, turned off or smaller.
    NoWorkload,
    /// The workload has used none of these assertions or keys, which the failing runs had.
    OtherWorkload(Vec<String>),
    Inconclusive(Inconclusive),
    /// The bug's signature has occurred, but this exemption has excused it.
    Exempt(Exemption),
    /// This known failure has the identity of the bug, or came with it and has ended the run early.
    KnownFailure(String),
    /// A known failure that the saved run didn't have has ended the run early, or has stopped a node
    /// under the bug's signature.
    EarlyEnd {
        name: String,
        has_bug_signature: bool,
    },
    /// The system lacks the events or the promise that this signature depends on.
    Unreportable(Signature),
    /// The bug's check had nothing to examine, for this reason.
    Untested(CheckId, &'static str),
    /// A server no longer has this table, field, forbidden line or test program.
    Undeclared(String),
    /// The patterns of this forbidden line no longer match the line that the case quotes.
    ChangedPattern(String),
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
fn is_bug(case: &Case, report: &RunReport, violation: &Violation) -> bool {
    let Violation { signature, message, .. } = violation;
    let expect = &case.scenario.expect;
    if expect.is_about(signature, message) {
        return true;
    }

    let mut panics = expect.signatures.iter().filter_map(SignaturePattern::panic_on_any_line);
    case.recorded.as_ref().is_some_and(|recorded| recorded.events == report.events)
        && panics.any(|panic| panic.matches(signature))
        && expect.has_wording_of(signature, message)
}

/// Returns the reason why a run without a new failure could not have shown the bug, if there is one.
fn blindness(case: &Case, run: &PlannedRun, report: &RunReport) -> Option<Blindness> {
    if lacks_workload(case, run) {
        return Some(Blindness::NoWorkload);
    }

    let signatures = &case.scenario.expect.signatures;
    if !signatures.is_empty()
        && let Some(lost) = lost_support(case, run)
    {
        return Some(Blindness::Unsupported(lost));
    }

    // An excused failure is named first, because it may be the cause of whatever else went wrong.
    for applied in &report.applied_exemptions {
        if signatures.iter().any(|bug| applied.may_hide(bug)) {
            return Some(Blindness::Exempt(applied.exemption));
        }
    }
    if let Verdict::Inconclusive(why) = &report.verdict {
        return Some(Blindness::Inconclusive(why.clone()));
    }

    // Bugs are fixed one at a time, so a run with another, known bug usually counts. It doesn't if it
    // ended before its last check. Nor does it if the known failure has the identity of the case's
    // bug, because that may be the same bug with misleading evidence.
    if let Some(reason) = early_end(case, run, report) {
        return Some(reason);
    }
    for violation in report.verdict.violations().iter().filter(|_| !signatures.is_empty()) {
        if let Some(name) = violation.status.known_as()
            && (!report.has_reached_end || is_bug(case, report, violation))
        {
            return Some(Blindness::KnownFailure(name.to_owned()));
        }
    }

    for bug in signatures {
        if let Some(reason) =
            missing_check(case, bug, run, report).or_else(|| undeclared(case, bug, report))
        {
            return Some(reason);
        }
    }
    if let Some(reason) = other_workload(case, report).or_else(|| missed_step(case, run, report)) {
        return Some(reason);
    }

    let unreached = unreached_requirements(case, run, report);
    (!unreached.is_empty()).then_some(Blindness::Unreached(unreached))
}

/// Returns `true` if `run` lacks the workload that the saved run of `case` needed, or some of its clients.
fn lacks_workload(case: &Case, run: &PlannedRun) -> bool {
    let scenario = &run.plan.scenario;
    let clients = run.sut.contract(scenario).workload_clients;
    let is_gone = clients < case.scenario.workload.external_clients;
    if guard::failure_message(case).starts_with(guard::FAILED_WORKLOAD) {
        return is_gone || clients == 0 || !scenario.workload.has_external_clients();
    }
    is_gone && case.scenario.workload.has_external_clients()
}

/// Returns a reason if the workload of a run is not the one that has found the bug of `case`.
fn other_workload(case: &Case, report: &RunReport) -> Option<Blindness> {
    let needed = &case.failure_rate.as_ref()?.exercised;
    let is_other = !needed.is_empty() && needed.is_disjoint(&guard::exercised(case, report));
    is_other.then(|| Blindness::OtherWorkload(needed.iter().cloned().collect()))
}

/// Returns the known failure that has ended a run early, unless it came with the bug of `case`. A failure
/// with the bug's signature only has to stop a node, which then can't reach the bug either.
fn early_end(case: &Case, run: &PlannedRun, report: &RunReport) -> Option<Blindness> {
    let expect = &case.scenario.expect;
    if expect.signatures.is_empty() {
        return None;
    }

    let entries = &run.plan.scenario.known_failures;
    let mut reason = None;
    for violation in report.verdict.violations() {
        let Some(name) = violation.status.known_as() else { continue };
        if entries.iter().any(|entry| entry.name == name && entry.is_seen_with_bug()) {
            continue;
        }

        let has_bug_signature =
            expect.signatures.iter().any(|bug| bug.matches(&violation.signature));
        let has_stopped_node = matches!(violation.signature.kind(), "halt" | "panic" | "hung");
        if report.has_reached_end && !(has_bug_signature && has_stopped_node) {
            continue;
        }

        if has_bug_signature || reason.is_none() {
            reason = Some(Blindness::EarlyEnd { name: name.to_owned(), has_bug_signature });
        }
    }
    reason
}

/// Returns a fault or setting that the failing run had, and that the system no longer supports.
fn lost_support(case: &Case, run: &PlannedRun) -> Option<Unsupported> {
    let mut unsupported = guard::unsupported(case, &run.sut).into_iter();
    if let Some(earlier) = case.failure_rate.as_ref().and_then(|rate| rate.unsupported.as_ref()) {
        return unsupported.find(|part| !earlier.contains(&part.name));
    }

    // Without that record, the case may list faults that its system has never supported. But shrinking
    // removes those, and nearly every system can restart its nodes.
    let is_shrunk = case.full_run.is_some() || case.scenario.limits.stop_on_violation;
    let mut bugs = case.scenario.expect.signatures.iter();
    let is_from_observer = bugs.any(|bug| bug.location() == Some("storage-contract"));
    unsupported.find(|part| match part.fault {
        Some(FaultKind::Crash | FaultKind::CrashLoop) => true,
        Some(_) => is_shrunk,
        None if part.name == guard::RAFT_EVENTS => is_from_observer,
        None => may_need_event(case, &part.name),
    })
}

/// Returns `true` if the rule that found the bug of `case` misses some bugs without the events `name`.
fn may_need_event(case: &Case, name: &str) -> bool {
    case.scenario.expect.signatures.iter().any(|bug| {
        let mut signatures = bug.checks().map(|check| Signature::new(check.name(), bug.kind()));
        signatures.any(|found| optional_raft_events(&found).iter().any(|kind| kind.name() == name))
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
    let unsupported = case.failure_rate.as_ref().and_then(|rate| rate.unsupported.as_ref());
    let had_power_failure = run.plan.scenario.limits.final_power_failure
        && unsupported.is_none_or(|names| !names.contains(guard::FINAL_POWER_FAILURE));

    let mut first_reason = None;
    for mut check in bug.checks() {
        if check == CheckId::Durability && !had_power_failure {
            check = CheckId::Linearizable;
        }

        let signature = Signature::new(check.name(), bug.kind());
        if report.unreportable.contains(&signature) {
            first_reason.get_or_insert(Blindness::Unreportable(signature));
        } else if !report.tested.contains(&(check.name(), true)) {
            let untested = report.untested_checks().find(|(name, _)| *name == check.name());
            let why = untested.map_or("the system gives it no input", |(_, why)| why);
            first_reason.get_or_insert(Blindness::Untested(check, why));
        } else {
            return None;
        }
    }
    first_reason
}

/// Returns the part of a server's description or state that has revealed `bug`, if it is gone.
fn undeclared(case: &Case, bug: &SignaturePattern, report: &RunReport) -> Option<Blindness> {
    // Only the message tells these assertions from the ones in a system's own code.
    let message = guard::failure_message(case);

    let location = bug.location().filter(|location| !location.contains('*'))?;
    let name = match bug.checks().next()? {
        CheckId::Convergence => location,
        CheckId::Sut if message.contains(guard::FORBIDDEN_LINE) => location,
        CheckId::Sut if message.starts_with(guard::FAILED_PROGRAM) => ["workload", "check"]
            .into_iter()
            .find(|name| location.split('-').next() == Some(name))?,
        _ => return None,
    };
    if !report.declared_locations.contains(name) {
        return Some(Blindness::Undeclared(name.to_owned()));
    }

    let patterns = report.forbidden_patterns.get(name)?;
    let is_forbidden = patterns.iter().any(|pieces| may_match_quoted_line(case, pieces));
    (!is_forbidden).then(|| Blindness::ChangedPattern(name.to_owned()))
}

/// Returns `false` if the forbidden line that `case` quotes lacks the `pieces` of a pattern.
///
/// The title has the exact line, unless it is long or the user has chosen another title. The wording
/// then still has the words without digits.
fn may_match_quoted_line(case: &Case, pieces: &[String]) -> bool {
    if let Some((_, line)) = case.title.split_once(guard::FORBIDDEN_LINE) {
        let spaced = Vec::from_iter(pieces.iter().map(|piece| single_spaced(piece)));
        if contains_in_order(line, spaced.iter().map(String::as_str)) {
            return true;
        }
        if !line.ends_with("..") {
            return false;
        }
    }

    // The match may have been in the part of a very long line that a checksum replaces.
    let Some(wording) = &case.scenario.expect.wording else { return true };
    let Some((_, line)) = wording.as_str().split_once(guard::FORBIDDEN_LINE) else { return true };
    let constant = Vec::from_iter(pieces.iter().map(|piece| Wording::of(piece)));
    line.contains("(checksum ")
        || contains_in_order(line, constant.iter().flat_map(|piece| piece.as_str().split('*')))
}

/// Returns `text` with the spacing that it has in a title.
fn single_spaced(text: &str) -> String {
    Vec::from_iter(text.split_whitespace()).join(" ")
}

fn contains_in_order<'a>(text: &str, mut pieces: impl Iterator<Item = &'a str>) -> bool {
    pieces.try_fold(text, |rest, piece| Some(rest.split_once(piece)?.1)).is_some()
}

/// Returns a reason if a run had fewer faults and operations than the runs with the bug.
fn missed_step(case: &Case, run: &PlannedRun, report: &RunReport) -> Option<Blindness> {
    let rate = case.failure_rate.as_ref();
    let never_injected = rate.and_then(|rate| rate.unsupported.as_ref());
    let mut faults = case.scenario.faults.iter();
    let had_faults = faults.any(|fault| never_injected.is_none_or(|ids| !ids.contains(&fault.id)));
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
