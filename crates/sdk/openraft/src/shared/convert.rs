//! Converts openraft's log IDs, memberships and entries to the version-independent types that are
//! used to track a node's state.

use squall_system::NodeId;

use super::openraft::{EntryPayload, Membership, RaftTypeConfig};
use super::{Application, LogId, SupportedTypes, committed_leader};
use crate::observer::Config;
use crate::tracker::{LogEntry, MachineState, Members, Position, Term};

/// The multiplier with which [`position`] enumerates the pairs of a term and a node ID. It is greater
/// than any node ID.
const TERM_FACTOR: u64 = 100;

/// Returns `true` if openraft identifies a leader by both its term and its node ID, which allows
/// several leaders in one term. This is openraft's default.
pub(super) fn has_unique_terms<C: SupportedTypes>() -> bool {
    committed_leader::<C>(1, 1) != committed_leader::<C>(1, 2)
}

/// Returns the term with this `number`, in which `node` is the candidate or leader.
pub(super) fn term<C: SupportedTypes>(number: u64, node: NodeId) -> Term {
    // The node matters even in term 0. In 0.10, each node that initializes the cluster puts its own ID into
    // the founding entry, and a follower replaces that entry with its leader's. In 0.9, the ID is always 0.
    let has_node = has_unique_terms::<C>() && (number, node) != (0, 0);
    Term { number, node: has_node.then_some(node) }
}

pub(super) fn position<C: SupportedTypes>(id: Option<&LogId<C>>) -> Position {
    let Some(id) = id else { return Position::START };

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

    let term = term::<C>(low / TERM_FACTOR, low % TERM_FACTOR);
    Position { index: id.index.saturating_add(1), term }
}

fn members<C: SupportedTypes>(membership: &Membership<NodeId, C::Node>) -> Members {
    Members::new(membership.get_joint_config(), membership.nodes().map(|(id, _)| *id))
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
    let config = Config { index, members: members::<C>(membership.membership()) };
    MachineState { applied: position::<C>(applied), config, contents: digest.into() }
}
