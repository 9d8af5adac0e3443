//! Evaluation of the `when` and `until` conditions of faults and scripted operations.
//!
//! A long run plans thousands of faults, but they wait for only a few different things. Actions that
//! wait for the same thing therefore share a [`Watch`], which tests each event once. The cost of an
//! event depends on the number of different conditions, and not on the length of the run.

mod watch;

use std::collections::{BTreeMap, VecDeque};

use squall_checker::CoverageTracker;
use squall_history::OpId;
use squall_scenario::{Trigger, TriggerCondition};
use squall_system::{Nanos, NodeId, RaftEvent};
use squall_trace::query::{Candidate, KindPrefilter};
use squall_trace::{Event, EventKind, MessageId};

use crate::plan::FaultNumber;
use watch::Watch;

/// A scenario step, such as starting a fault, that is performed when its trigger condition is met.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Action {
    StartFault(FaultNumber),
    EndFault(FaultNumber),
    /// Allows the scripted operation at this index to start.
    StartOperation(usize),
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
    watches: Vec<Watch>,
    /// The number of actions that have been registered, which orders those that one event triggers.
    registered: u32,
    /// Quickly rejects events whose type cannot match any pending trigger.
    prefilter: KindPrefilter,
    /// The total number of coverage point hits at the time the conditions were last evaluated.
    hits: u64,
    triggered: VecDeque<Triggered>,
    causes: BTreeMap<Action, TriggeringEvent>,
    /// The sequence number of the latest event that has triggered an action.
    latest_cause: Option<u64>,
}

impl Conditions {
    /// Registers an action to be performed when the condition `when` is met. Only future matches at
    /// or after time `from` count.
    pub(crate) fn wait(
        &mut self,
        action: Action,
        when: &TriggerCondition,
        from: Nanos,
        coverage: &CoverageTracker,
    ) {
        let position = self.watches.iter().position(|watch| watch.serves(when));
        let position = position.unwrap_or_else(|| {
            if let Trigger::Event(query) = &when.trigger {
                self.prefilter.add_query(query);
            }
            self.watches.push(Watch::new(when, coverage));
            self.watches.len() - 1
        });

        self.watches[position].add(self.registered, action, when, from);
        self.registered += 1;
    }

    /// Evaluates the conditions against an event. The coverage tracker must already have observed
    /// it.
    #[inline(always)]
    pub(crate) fn observe(&mut self, event: &Event, coverage: &CoverageTracker) {
        if !self.watches.is_empty() {
            self.evaluate(event, coverage);
        }
    }

    fn evaluate(&mut self, event: &Event, coverage: &CoverageTracker) {
        // Most events can't match any condition.
        let hits = coverage.total_hits();
        let has_new_hits = std::mem::replace(&mut self.hits, hits) != hits;
        let is_call = matches!(event.kind, EventKind::StorageCall { .. });
        if !has_new_hits && !is_call && !self.prefilter.may_match(&event.kind) {
            return;
        }

        let candidate = Candidate::new(event);
        let mut fired = Vec::new();
        for watch in &mut self.watches {
            watch.observe(&candidate, coverage, &mut fired);
        }

        fired.sort_by_key(|(order, _)| *order);
        for (_, triggered) in fired {
            self.triggered.push_back(triggered);
            self.causes.entry(triggered.action).or_insert(TriggeringEvent::new(event));
            self.latest_cause = Some(event.seq);
        }
    }

    /// Removes and returns the next triggered action.
    #[inline]
    pub(crate) fn take_triggered(&mut self) -> Option<Triggered> {
        self.triggered.pop_front()
    }

    /// Returns `true` if the event `seq` is the latest one that has triggered an action.
    pub(crate) fn is_latest_trigger(&self, seq: u64) -> bool {
        self.latest_cause == Some(seq)
    }

    /// Returns the event that triggered an action, if any.
    pub(crate) fn triggering_event(&self, action: Action) -> Option<TriggeringEvent> {
        self.causes.get(&action).copied()
    }

    /// Stops waiting for an action's trigger. Returns `false` if the action was not waiting.
    pub(crate) fn cancel(&mut self, action: Action) -> bool {
        self.watches.iter_mut().any(|watch| watch.remove(action))
    }

    /// Removes and returns the actions that were never triggered, each with the number of times its
    /// condition matched.
    pub(crate) fn end_fault_phase(&mut self) -> impl Iterator<Item = (Action, u32)> + use<> {
        let watches = std::mem::take(&mut self.watches);
        let waiting = BTreeMap::from_iter(watches.iter().flat_map(Watch::waiting));
        waiting.into_values()
    }
}
