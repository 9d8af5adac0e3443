//! Finds snapshot transfers that keep starting over without a reason.
//!
//! A leader may send a snapshot again if a message was lost, if the follower has restarted or
//! responded, or if a timeout has expired. Without any of these, each new transfer only competes
//! with those that are still in flight, and a snapshot that takes longer than the interval between
//! the restarts never arrives.
//!
//! Systems that send a snapshot in chunks have replies of their own, such as "resend from offset 0".
//! The check can't interpret those, so any message of an unknown kind from the follower is a reason.

use std::collections::BTreeMap;

use squall_system::{MessageKind, Nanos, NodeId, NodeSet, RaftEvent};
use squall_trace::text::format_duration;
use squall_trace::{Event, EventKind, FaultKind, Moment, Violation};

use super::Resources;

/// The number of transfers in quick succession that is excessive.
const MAX_STARTS: usize = 4;

/// The snapshot transfers of a run.
#[derive(Debug, Default)]
pub(super) struct SnapshotTransfers {
    /// The longest interval between two transfers that is too short for a timeout: half of the
    /// election timeout, if that is known.
    max_interval: Option<Nanos>,
    /// The nodes whose timeouts may be shorter than declared, because their clocks or settings
    /// have changed.
    retimed: NodeSet,
    /// The starts of the latest transfers that followed each other without a reason, by sender and
    /// recipient.
    starts: BTreeMap<(NodeId, NodeId), Vec<Moment>>,
    violation: Option<Violation>,
}

impl SnapshotTransfers {
    #[inline(always)]
    pub(super) fn observe(&mut self, event: &Event) {
        match &event.kind {
            EventKind::Contract { contract } => {
                self.max_interval = contract.election_timeout.map(|timeout| timeout / 2);
            }
            EventKind::FaultStart { kind, detail, .. }
                if FaultKind::CLOCK.contains(kind) || *kind == FaultKind::Restart =>
            {
                self.retimed = self.retimed.union(detail.nodes);
            }
            &EventKind::Raft { node, raft_event: RaftEvent::SnapshotSent { to, .. } } => {
                self.start(node, to, event);
            }
            _ if self.starts.is_empty() => {}
            EventKind::Drop { message, .. }
            | EventKind::Corrupt { message, .. }
            | EventKind::Receive { message, kind: MessageKind::AppendResponse, .. } => {
                self.starts.remove(&(message.from, message.to));
                self.starts.remove(&(message.to, message.from));
            }
            EventKind::Receive { message, kind: MessageKind::Other, .. } => {
                self.starts.remove(&(message.to, message.from));
            }
            EventKind::Start { node, .. }
            | EventKind::Raft {
                node,
                raft_event:
                    RaftEvent::Role { .. }
                    | RaftEvent::Conf { .. }
                    | RaftEvent::SnapshotInstalled { .. },
            } => self.starts.retain(|(from, to), _| from != node && to != node),
            _ => {}
        }
    }

    fn start(&mut self, from: NodeId, to: NodeId, event: &Event) {
        let Some(max_interval) = self.max_interval else { return };
        if self.violation.is_some() || self.retimed.contains(from) {
            return;
        }

        let starts = self.starts.entry((from, to)).or_default();
        if starts.last().is_some_and(|last| event.at.saturating_sub(last.at) > max_interval) {
            starts.clear();
        }
        starts.push(event.moment());

        if starts.len() == MAX_STARTS {
            let elapsed = format_duration(event.at.saturating_sub(starts[0].at));
            let message = format!(
                "n{from} started to send n{to} a snapshot {MAX_STARTS} times within {elapsed}, \
                 although no message between them was lost and n{to} had not rejected it"
            );
            let evidence: Vec<_> = starts.iter().map(|start| (from, start.seq)).collect();
            let violation = Violation::new(Resources::SnapshotRestarted, message);
            self.violation = Some(violation.with_events(&evidence));
        }
    }

    /// Takes the violation for the first transfer that kept starting over.
    pub(super) fn take_violation(&mut self) -> Option<Violation> {
        self.violation.take()
    }
}
