//! A lower bound on the writes that each server has, for the check of a forced membership.
//!
//! A server reports no log indexes, so the evidence is a write that it acknowledges itself. A leader
//! then has all earlier writes. Any other node may merely have forwarded the request, so its
//! response only counts while no fault has given it a reason to fall behind.

use std::collections::BTreeMap;

use squall_history::{OpId, Outcome};
use squall_system::options::SECOND;
use squall_system::{Nanos, NodeSet, Output, RaftEvent, Role};
use squall_trace::{Event, EventKind};

use crate::per_node::PerNode;

/// The time that a healthy server gets to store a write, and to record that it is committed.
const MAX_LAG: Nanos = SECOND;

/// Tracks the time up to which each server has the effects of all completed operations.
#[derive(Debug, Default)]
pub(crate) struct Replicated {
    until: PerNode<Nanos>,
    /// The time at which each unfinished write was invoked.
    writes: BTreeMap<OpId, Nanos>,
    leaders: NodeSet,
    has_faults: bool,
}

impl Replicated {
    pub(crate) fn observe(&mut self, event: &Event) {
        match &event.kind {
            EventKind::FaultStart { .. } => self.has_faults = true,
            EventKind::Role { node, role, .. }
            | EventKind::Raft { node, raft_event: RaftEvent::Role { role, .. } } => match role {
                Role::Leader => self.leaders = NodeSet::from_iter([*node]),
                _ => self.leaders.remove(*node),
            },
            EventKind::Start { node, .. } => self.leaders.remove(*node),
            EventKind::DiskFault { node, what, .. } if what.destroys_durable_data() => {
                self.until[*node] = 0;
            }
            EventKind::Invoke { id, op } if !op.is_read() => _ = self.writes.insert(*id, event.at),
            EventKind::Return { node, id, outcome } => {
                if let Some(invoked_at) = self.writes.remove(id)
                    && matches!(**outcome, Outcome::Ok { output: Output::Done, .. })
                    && (!self.has_faults || self.leaders.contains(*node))
                {
                    self.until[*node] = self.until[*node].max(invoked_at.saturating_sub(MAX_LAG));
                }
            }
            _ => {}
        }
    }

    /// Returns the time before which every completed operation has reached all of the `nodes`.
    pub(crate) fn until(&self, nodes: NodeSet) -> Nanos {
        nodes.iter().map(|node| self.until[node]).min().unwrap_or(0)
    }
}
