//! The judge, which decides whether each violation of a run is new, known or expected.
//!
//! Checks only report violations. The judge gives each a [`Status`], which the trace and the verdict
//! carry to every command.
//!
//! # Repeats
//!
//! A failure is identified by its signature and, if it quotes the system, by its [`Wording`]. But two
//! occurrences of one failure can have different statuses, because a known failure also depends on the
//! node, the time and the circumstances. So no host or check drops a repeat. The judge does, once it has
//! given both the same status.
//!
//! # Evidence for a known failure
//!
//! Almost every run has an election, so "a stale read after an election" would describe any bug that
//! causes stale reads. The `events` of a [`KnownFailure`] must therefore all occur on one node that
//! the violation involves, and at a time when they can explain it:
//!
//! | Violation | Node | Time |
//! |---|---|---|
//! | About a key | One that received a cited operation | While it handled that operation |
//! | Any other | One that it names, or any if it names none | Up to the violation |
//!
//! With `within`, the period instead starts that long before the operation or the violation. Later
//! events never count, so the power failure that ends every run explains nothing that came before.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use squall_history::OpId;
use squall_system::{Nanos, NodeId, NodeSet};
use squall_trace::query::involves_node;
use squall_trace::{
    Event, EventKind, FaultId, Inconclusive, InconclusiveCause, Query, Status, Subject, Verdict,
    Violation, Wording,
};

use crate::known_failures::KnownFailure;
use crate::scenario::Scenario;

/// The most subjects that a run reports for each signature, status and wording.
pub const MAX_SUBJECTS: usize = 8;

/// The most wordings that a run reports for each signature and status.
const MAX_WORDINGS: usize = 8;

/// Judges the violations of one run. It must [observe](Self::observe) the run's events first.
#[derive(Debug)]
pub struct Judge<'a> {
    scenario: &'a Scenario,
    /// Each distinct filter of the known failures, with the events that have matched it.
    matches: Vec<(&'a Query, Vec<Event>)>,
    /// The requests of each client operation. Only kept if there are filters.
    visits: BTreeMap<OpId, Vec<Visit>>,
    /// The nodes that each fault has struck, which the event for its end doesn't repeat.
    targets: BTreeMap<FaultId, NodeSet>,
}

/// The time that a node has spent on one request of a client operation.
#[derive(Debug)]
struct Visit {
    node: NodeId,
    start: Nanos,
    /// The time at which the node replied or went down, if it has.
    end: Option<Nanos>,
}

impl<'a> Judge<'a> {
    /// Creates a judge that applies the expectations and the known failures of `scenario`.
    #[must_use]
    pub fn new(scenario: &'a Scenario) -> Self {
        let mut matches = Vec::new();
        for filter in scenario.known_failures.iter().flat_map(KnownFailure::filters) {
            if matches.iter().all(|(other, _)| *other != filter) {
                matches.push((filter, Vec::new()));
            }
        }
        Judge { scenario, matches, visits: BTreeMap::new(), targets: BTreeMap::new() }
    }

    /// Returns `true` if the scenario lists any known failures.
    #[must_use]
    pub fn has_known_failures(&self) -> bool {
        !self.scenario.known_failures.is_empty()
    }

    /// Examines the next event of the run.
    #[inline(always)]
    pub fn observe(&mut self, event: &Event) {
        if !self.matches.is_empty() {
            self.collect_evidence(event);
        }
    }

    /// Keeps the parts of an event that may later identify a known failure.
    fn collect_evidence(&mut self, event: &Event) {
        // Track when each node was handling each operation, and which nodes each fault struck.
        match event.kind {
            // One violation is no evidence for another.
            EventKind::Violation { .. } => return,
            EventKind::Request { node, id } => {
                let visit = Visit { node, start: event.at, end: None };
                self.visits.entry(id).or_default().push(visit);
            }
            EventKind::Reply { node, request, .. } => {
                let visits = self.visits.entry(OpId::from_request_id(request)).or_default();
                for visit in visits.iter_mut().filter(|visit| visit.node == node) {
                    visit.end.get_or_insert(event.at);
                }
            }
            EventKind::Crash { node, .. }
            | EventKind::Halt { node, .. }
            | EventKind::Panic { node, .. } => {
                for visit in self.visits.values_mut().flatten().filter(|visit| visit.node == node) {
                    visit.end.get_or_insert(event.at);
                }
            }
            EventKind::FaultStart { fault, ref detail, .. } => {
                self.targets.insert(fault, detail.nodes);
            }
            _ => {}
        }

        // Keep the event under every filter that it matches.
        for (filter, events) in &mut self.matches {
            if filter.matches(event) {
                events.push(event.clone());
            }
        }
    }

    /// Assigns a status to each violation. Returns the first one for each signature, set of
    /// circumstances, status, [`Wording`] and subject, up to [`MAX_SUBJECTS`].
    ///
    /// Known violations therefore never displace a new one, and nothing displaces the failure that the
    /// scenario is about.
    #[must_use]
    pub fn judge(&self, mut violations: Vec<Violation>) -> Vec<Violation> {
        type SubjectsByWording = BTreeMap<Option<Wording>, BTreeSet<Subject>>;

        let mut reported: BTreeMap<(String, Status, bool), SubjectsByWording> = BTreeMap::new();
        violations.retain_mut(|violation| {
            violation.status = self.status(violation);
            let is_tested = self.scenario.expect.is_about(&violation.signature, &violation.message);
            let group = (violation.label(), violation.status.clone(), is_tested);
            let wordings = reported.entry(group).or_default();

            let wording = violation.wording();
            if wordings.len() == MAX_WORDINGS && !wordings.contains_key(&wording) {
                return false;
            }
            let subjects = wordings.entry(wording).or_default();
            subjects.len() < MAX_SUBJECTS && subjects.insert(violation.subject())
        });
        violations
    }

    /// Returns the status of a violation, given the events so far.
    #[must_use]
    pub fn status(&self, violation: &Violation) -> Status {
        // A known failure takes precedence, provided that the run has any evidence it requires.
        for entry in &self.scenario.known_failures {
            if entry.accepts(violation) && self.has_evidence(entry, violation) {
                return Status::Known(entry.name.clone());
            }
        }

        let expect = &self.scenario.expect;
        if expect.must_fail && expect.allows(violation) {
            return Status::Expected;
        }
        Status::New
    }

    /// Returns whether the run's events meet the conditions under which `violation` counts as the
    /// known failure `entry`.
    fn has_evidence(&self, entry: &KnownFailure, violation: &Violation) -> bool {
        // A run that took its process down has left no events, so nothing is known to be absent.
        if violation.core.is_empty() && !entry.absent.is_empty() {
            return false;
        }

        // A violation without a time is about the whole run.
        let end = if violation.at == 0 { Nanos::MAX } else { violation.at };

        // A filter may also match the violation itself, so express that as an event.
        let kind = EventKind::Violation { found: Box::new(violation.clone()) };
        let report = Event { seq: 0, at: violation.at, cause: Event::NO_CAUSE, kind };

        // Check the conditions on the run as a whole.
        for (filters, is_required) in [(&entry.earlier, true), (&entry.absent, false)] {
            for filter in filters {
                let has_occurred =
                    self.matching(filter).first().is_some_and(|event| event.at <= end);
                if (has_occurred || filter.matches(&report)) != is_required {
                    return false;
                }
            }
        }

        // Look for one node that has all the evidence that the violation doesn't give itself.
        let filters: Vec<_> =
            entry.events.iter().filter(|filter| !filter.matches(&report)).collect();
        for node in 0..=self.scenario.cluster.total_nodes() {
            let periods = self.periods(node, violation, entry.within, end);
            if filters.iter().all(|filter| self.has_match_on(node, filter, &periods)) {
                return true;
            }
        }
        false
    }

    /// Returns whether an event on `node` has matched `filter` during one of `periods`.
    fn has_match_on(
        &self,
        node: NodeId,
        filter: &Query,
        periods: &[RangeInclusive<Nanos>],
    ) -> bool {
        let events = self.matching(filter);
        periods.iter().any(|period| {
            let first = events.partition_point(|event| event.at < *period.start());
            let mut during = events[first..].iter().take_while(|event| event.at <= *period.end());
            during.any(|event| self.is_on(node, event))
        })
    }

    /// Returns the periods up to `end` in which an event on `node` is about `violation`.
    fn periods(
        &self,
        node: NodeId,
        violation: &Violation,
        within: Option<Nanos>,
        end: Nanos,
    ) -> Vec<RangeInclusive<Nanos>> {
        let mut periods = Vec::new();
        if violation.key.is_some() {
            // A violation about a key has a period for each cited request that the node handled.
            let visits = violation.ops.iter().filter_map(|id| self.visits.get(id)).flatten();
            for visit in visits.filter(|visit| visit.node == node) {
                let start = visit.start.saturating_sub(within.unwrap_or(0));
                periods.push(start..=visit.end.unwrap_or(end).min(end));
            }
        } else if violation.nodes.is_empty() || violation.nodes.contains(&node) {
            // Any other violation has a single period, which leads up to it.
            let start = within.map_or(0, |within| end.saturating_sub(within));
            periods.push(start..=end);
        }
        periods
    }

    /// Returns whether `event` involves `node`. The end of a fault involves the fault's targets.
    fn is_on(&self, node: NodeId, event: &Event) -> bool {
        match &event.kind {
            EventKind::FaultEnd { fault, .. } => {
                self.targets.get(fault).is_some_and(|targets| targets.contains(node))
            }
            kind => involves_node(kind, node),
        }
    }

    /// Returns the events that have matched `filter`, oldest first.
    fn matching(&self, filter: &Query) -> &[Event] {
        let found = self.matches.iter().find(|(other, _)| *other == filter);
        &found.expect("the filter belongs to the scenario").1
    }
}

/// Returns the verdict of a run with the given judged `violations`. The `doubts` are the reasons why
/// its checks may be incomplete, most important first.
///
/// Violations outweigh doubts, which they often cause. But a known failure doesn't make a run
/// conclusive if a limit or a setup error has kept the checks from looking for a new one.
#[must_use]
pub fn decide(mut violations: Vec<Violation>, doubts: Vec<Inconclusive>) -> Verdict {
    // Without violations, the run passes unless there is a doubt.
    violations.sort_by_key(Violation::precedence);
    let mut doubts = doubts.into_iter();
    let Some(first) = violations.first() else {
        return doubts.next().map_or(Verdict::Pass, Verdict::Inconclusive);
    };

    // If the foremost violation is known, a limit may have hidden a new one.
    let limits = [
        InconclusiveCause::Unsupported,
        InconclusiveCause::RunLimit,
        InconclusiveCause::SearchLimit,
    ];
    if let Status::Known(name) = &first.status
        && let Some(doubt) = doubts.find(|doubt| limits.contains(&doubt.cause))
    {
        return Verdict::inconclusive(
            doubt.cause,
            format!("after the known failure `{name}`, {doubt}"),
        );
    }
    Verdict::Fail(violations)
}
