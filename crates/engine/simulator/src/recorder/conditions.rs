//! Evaluation of the `when` and `until` conditions of faults and scripted operations.

use std::collections::VecDeque;

use squall_checker::CoverageTracker;
use squall_history::OpId;
use squall_scenario::{Trigger, TriggerCondition};
use squall_system::{Nanos, NodeId, RaftEvent};
use squall_trace::query::{KindPrefilter, Query};
use squall_trace::{Event, EventKind, MessageId};

use crate::plan::FaultNumber;

/// A scenario step, such as starting a fault, that is performed when its trigger condition is met.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    StartFault(FaultNumber),
    EndFault(FaultNumber),
    /// Allows the scripted operation at this index to start.
    StartOperation(usize),
}

/// An action that is waiting for its trigger.
#[derive(Debug)]
struct PendingTrigger {
    action: Action,
    when: TriggerCondition,
    /// A cheap test that rules out most events before the full filter is evaluated.
    prefilter: KindPrefilter,
    /// The time from which matching events count toward the trigger.
    from: Nanos,
    /// The number of times the trigger condition has matched so far.
    seen: u32,
    /// The number of times the coverage point was hit before the time `from`. These hits don't
    /// count toward the trigger.
    before: u32,
}

impl PendingTrigger {
    /// Returns whether `event` is a storage call that counts toward this trigger.
    fn matches_call(&self, event: &Event) -> bool {
        let EventKind::StorageCall { method, .. } = &event.kind else { return false };
        event.at >= self.from && self.when.trigger.matches_call(method)
    }

    /// Returns whether `event` counts toward this trigger, whose filter is `query`.
    #[inline]
    fn matches(&self, query: &Query, event: &Event) -> bool {
        event.at >= self.from && self.prefilter.may_match(&event.kind) && query.matches(event)
    }
}

/// An action whose trigger has fired.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Triggered {
    pub(crate) action: Action,
    /// The delay until the action is performed.
    pub(crate) after: Nanos,
}

/// The event that triggered an action.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TriggeringEvent {
    pub(crate) seq: u64,
    pub(crate) at: Nanos,
    /// The node at which the event occurred.
    pub(crate) subject: Option<NodeId>,
    /// The other node that the event names.
    pub(crate) peer: Option<NodeId>,
    /// The message, if the event is a send.
    pub(crate) sent: Option<MessageId>,
    /// The administrative request, if the event is its outcome.
    pub(crate) request: Option<OpId>,
}

impl TriggeringEvent {
    fn new(event: &Event) -> Self {
        let about = event.kind.subject();
        let (subject, peer) = match (&event.kind, about.message) {
            (EventKind::Receive { message, .. }, _) => (Some(message.to), Some(message.from)),
            (_, Some(message)) => (Some(message.from), Some(message.to)),
            (EventKind::AdminInvoke { admin, .. }, _) => (admin.nodes().iter().next(), None),
            (EventKind::ProgramStart { about, .. }, _) => (Some(*about), None),
            (EventKind::Raft { node, raft_event }, _) => match *raft_event {
                RaftEvent::Vote { candidate: other, .. }
                | RaftEvent::Role { leader: other, .. }
                | RaftEvent::SnapshotSent { to: other, .. }
                | RaftEvent::Transfer { to: other }
                | RaftEvent::TransferEnded { to: other, .. } => (Some(*node), Some(other)),
                _ => (Some(*node), None),
            },
            _ => (about.node, None),
        };

        let sent = about.message.filter(|_| matches!(event.kind, EventKind::Send { .. }));
        let request = match event.kind {
            EventKind::AdminDone { id } | EventKind::AdminFailed { id, .. } => Some(id),
            _ => None,
        };
        TriggeringEvent { seq: event.seq, at: event.at, subject, peer, sent, request }
    }
}

/// Tracks the pending and triggered `when` and `until` conditions of a run.
#[derive(Debug, Default)]
pub(crate) struct Conditions {
    waiting: Vec<PendingTrigger>,
    /// Quickly rejects events whose type cannot match any pending trigger.
    prefilter: KindPrefilter,
    /// The total number of coverage point hits at the time the conditions were last evaluated.
    hits: u64,
    triggered: VecDeque<Triggered>,
    causes: Vec<(Action, TriggeringEvent)>,
}

impl Conditions {
    /// Registers an action to be performed when the condition `when` is met. Only future matches at
    /// or after time `from` count.
    pub(crate) fn wait(
        &mut self,
        action: Action,
        when: TriggerCondition,
        from: Nanos,
        coverage: &CoverageTracker,
    ) {
        let mut before = 0;
        let mut prefilter = KindPrefilter::default();
        match &when.trigger {
            Trigger::Event(query) => {
                prefilter.add_query(query);
                self.prefilter.add_query(query);
            }
            Trigger::Coverage(point) => before = coverage.hit_count(*point),
            Trigger::Call(_) => {}
        }

        self.waiting.push(PendingTrigger { action, when, prefilter, from, seen: 0, before });
    }

    /// Evaluates the conditions against an event. The coverage tracker must already have observed
    /// it.
    #[inline(always)]
    pub(crate) fn observe(&mut self, event: &Event, coverage: &CoverageTracker) {
        if !self.waiting.is_empty() {
            self.evaluate(event, coverage);
        }
    }

    /// Applies two cheap tests, which rule out most events, before it counts an event.
    fn evaluate(&mut self, event: &Event, coverage: &CoverageTracker) {
        let hits = coverage.total_hits();
        let has_new_hits = std::mem::replace(&mut self.hits, hits) != hits;
        let may_match = self.prefilter.may_match(&event.kind);
        let is_call = matches!(event.kind, EventKind::StorageCall { .. });

        let is_affected = |waiting: &PendingTrigger| match &waiting.when.trigger {
            Trigger::Event(query) => may_match && waiting.matches(query, event),
            Trigger::Coverage(point) => coverage.hit_count(*point) != waiting.before + waiting.seen,
            Trigger::Call(_) => is_call && waiting.matches_call(event),
        };
        if (has_new_hits || may_match || is_call) && self.waiting.iter().any(is_affected) {
            self.count(event, coverage);
        }
    }

    #[cold]
    fn count(&mut self, event: &Event, coverage: &CoverageTracker) {
        let Conditions { waiting, triggered, causes, .. } = self;

        // The conditions that this event has triggered and whose later repetitions must observe a
        // cooldown.
        let mut spaced: Vec<TriggerCondition> = Vec::new();
        waiting.retain_mut(|waiting| {
            let TriggerCondition { trigger, nth, after, cooldown, .. } = &waiting.when;
            if spaced.contains(&waiting.when) {
                waiting.from = waiting.from.max(event.at + cooldown);
                waiting.seen = 0;
            }

            let counts = event.at >= waiting.from;
            match trigger {
                Trigger::Event(query) => waiting.seen += u32::from(waiting.matches(query, event)),
                Trigger::Call(_) => waiting.seen += u32::from(waiting.matches_call(event)),
                Trigger::Coverage(point) if counts => {
                    waiting.seen = coverage.hit_count(*point) - waiting.before;
                }
                Trigger::Coverage(point) => waiting.before = coverage.hit_count(*point),
            }
            if waiting.seen < *nth {
                return true;
            }

            triggered.push_back(Triggered { action: waiting.action, after: *after });
            causes.push((waiting.action, TriggeringEvent::new(event)));
            if *cooldown > 0 {
                spaced.push(waiting.when.clone());
            }
            false
        });
    }

    /// Removes and returns the next triggered action.
    #[inline]
    pub(crate) fn take_triggered(&mut self) -> Option<Triggered> {
        self.triggered.pop_front()
    }

    /// Returns `true` if the event `seq` is the latest one that has triggered an action.
    pub(crate) fn is_latest_trigger(&self, seq: u64) -> bool {
        self.causes.last().is_some_and(|(_, event)| event.seq == seq)
    }

    /// Returns the event that triggered an action, if any.
    pub(crate) fn triggering_event(&self, action: Action) -> Option<TriggeringEvent> {
        self.causes.iter().find(|(known, _)| *known == action).map(|(_, event)| *event)
    }

    /// Stops waiting for an action's trigger. Returns the number of matches so far, or `None` if
    /// the action was not waiting.
    pub(crate) fn cancel(&mut self, action: Action) -> Option<u32> {
        let position = self.waiting.iter().position(|waiting| waiting.action == action)?;
        Some(self.waiting.remove(position).seen)
    }

    /// Removes and returns the actions that were never triggered, each with the number of times its
    /// condition matched.
    pub(crate) fn end_fault_phase(&mut self) -> impl Iterator<Item = (Action, u32)> {
        std::mem::take(&mut self.waiting).into_iter().map(|waiting| (waiting.action, waiting.seen))
    }
}
