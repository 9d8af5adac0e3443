//! Converts openraft's log IDs, memberships and entries to the version-independent types that are
//! used to track a node's state.

use squall_kit::ClusterConfig;
use squall_system::{NodeId, NodeSet};

use super::openraft::{EntryPayload, Membership, RaftTypeConfig};
use super::{Application, LogId, SupportedTypes, committed_leader};
use crate::tracker::{IndexedConfig, LogEntry, MachineState, Position, TERM_FACTOR};

/// Returns `true` if openraft identifies a leader by both its term and its node ID, which allows
/// several leaders in one term. This is openraft's default.
pub(super) fn has_unique_terms<C: SupportedTypes>() -> bool {
    committed_leader::<C>(1, 1) != committed_leader::<C>(1, 2)
}

pub(super) fn position<C: SupportedTypes>(id: Option<&LogId<C>>) -> Position {
    let Some(id) = id else { return Position::default() };

    // The fields of a leader ID depend on openraft's features and on the application's types, but
    // every kind can be constructed and compared. Search for the lowest equal one.
    let is_below = |packed: u64| {
        committed_leader::<C>(packed / TERM_FACTOR, packed % TERM_FACTOR) < id.leader_id
    };

    // Find an upper bound by doubling, and then bisect.
    let mut low = 0;
    let mut high = TERM_FACTOR;
    while is_below(high) && high < u64::MAX / 2 {
        low = high;
        high *= 2;
    }
    while low < high {
        let middle = low.midpoint(high);
        if is_below(middle) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }

    let term = if has_unique_terms::<C>() { low } else { low / TERM_FACTOR };
    Position { index: id.index.saturating_add(1), term }
}

/// Converts an openraft membership to a cluster configuration. In a joint configuration, openraft
/// lists the outgoing voters first.
fn members<C: SupportedTypes>(membership: &Membership<NodeId, C::Node>) -> ClusterConfig {
    let mut halves = membership.get_joint_config().iter().rev();
    let mut half = || halves.next().into_iter().flatten().copied().collect();
    let voters = half();
    let outgoing = half();

    let nodes: NodeSet = membership.nodes().map(|(id, _)| *id).collect();
    ClusterConfig { voters, outgoing, learners: nodes.difference(voters).difference(outgoing) }
}

pub(super) fn log_entry<A: Application>(entry: &<A::Types as RaftTypeConfig>::Entry) -> LogEntry {
    let position = position::<A::Types>(Some(&entry.log_id));
    match &entry.payload {
        EntryPayload::Blank => LogEntry::blank(position),
        EntryPayload::Normal(command) => LogEntry::command(position, &A::describe_command(command)),
        EntryPayload::Membership(membership) => {
            LogEntry::membership(position, members::<A::Types>(membership))
        }
    }
}

/// Converts the state that an openraft state machine reports, such as its last applied entry and
/// membership, to a `MachineState`.
pub(super) fn machine_state<C: SupportedTypes>(
    applied: Option<&LogId<C>>,
    membership: &super::StoredMembership<C>,
    digest: Option<u64>,
) -> MachineState {
    let index = position::<C>(membership.log_id().as_ref()).index;
    let config = IndexedConfig { index, members: members::<C>(membership.membership()) };
    MachineState { applied: position::<C>(applied), config, digest }
}
