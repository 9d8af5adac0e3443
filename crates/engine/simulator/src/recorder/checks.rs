//! The list of all checks and failure signatures, and the checking of recorded runs.

use squall_checker::Checker;
use squall_checker::RowChange;
use squall_checker::liveness::{Liveness, Recovery};
use squall_checker::resources::Resources;
use squall_history::History;
use squall_history::linearizability::SearchLimits;
use squall_scenario::{Judge, Plan};
use squall_trace::violation::{Check, ViolationKind};
use squall_trace::{CheckCategory, CheckId, Event, Signature, Violation};

use crate::plan::initial_members;
use crate::recorder::assertions::{AssertionFailure, AssertionMonitor};

/// The determinism check. It compares two runs instead of inspecting one, so it has no violation
/// kinds.
const DETERMINISM: Check = Check {
    id: CheckId::Determinism,
    about: "a failure reproduces identically in a new process",
    kinds: &[],
};

fn all() -> impl Iterator<Item = Check> {
    squall_checker::checks().chain([
        Liveness::CHECK,
        Recovery::CHECK,
        Resources::CHECK,
        AssertionFailure::CHECK,
        DETERMINISM,
    ])
}

/// Returns the name and description of every check that is applied to a run.
pub fn all_checks() -> impl Iterator<Item = (&'static str, &'static str)> {
    all().map(|check| (check.name(), check.about))
}

/// Returns every failure signature (`check/kind`) with its description.
pub fn all_signatures() -> impl Iterator<Item = (Signature, &'static str)> {
    all().flat_map(|check| {
        let kinds = check.kinds.iter();
        kinds.map(move |(kind, about)| (Signature::new(check.name(), kind), *about))
    })
}

/// Checks the recorded `events` of a run of `plan` again, without simulating it. Returns the same
/// violations as the run, in the same order. `history` must be the client history of the events.
///
/// Liveness and recovery violations are the outcomes of experiments that the simulator conducts on
/// the running cluster, so they are taken from the events that record them.
///
/// # Panics
///
/// May panic if an event doesn't pass [`check_stored_event`](crate::check_stored_event).
pub fn check_events(
    plan: &Plan,
    events: &mut dyn Iterator<Item = Event>,
    history: &History,
    limits: SearchLimits,
) -> Vec<Violation> {
    let mut checker = Checker::new(initial_members(plan));
    let mut assertions = AssertionMonitor::new(plan);
    let mut judge = Judge::new(&plan.scenario);
    let mut outcomes = Vec::new();

    for event in events {
        if let Some(found) = event.kind.violation() {
            // Only the running simulation can tell that a deadline has passed, such as the one for the
            // replicas to agree. An operator also waits for a spin to end, and a row is only lost if an
            // experiment says so.
            let has_deadline = found.category() == Some(CheckCategory::Liveness)
                || found.check_id().and_then(CheckId::awaited_by).is_some()
                || RowChange::ALL.iter().any(|change| change.is_reported_by(found))
                || checker.has_operator() && found.is_from(CheckId::Sut);
            if !has_deadline {
                continue;
            }
            outcomes.push(found.clone());
        }
        checker.observe(&event);
        assertions.observe(&event);
        judge.observe(&event);
    }

    let (found, _) = checker.into_violations(history, limits);
    outcomes.retain(|outcome| found.iter().all(|again| again.signature != outcome.signature));
    let mut violations = judge.judge([outcomes, found, assertions.finish().violations].concat());
    violations.sort_by_key(Violation::precedence);
    violations
}
