//! Terms, entries and members of the library as the checks and the disk know them.
//!
//! * Several nodes can lead one term of `openraft`, one after the other: what is unique and in order is the
//!   pair of term and node. So the checks see both in one number: term 3 of n2 is 302.
//! * The first entry has the index 0 there, and 1 here.

use std::collections::BTreeSet;

use bytes::Bytes;
use openraft::{EntryPayload, LeaderId, LogId, Membership};
use squall_kit::codec::{Reader, put};
use squall_kit::{Entry, Members};
use squall_system::{EntryKind, NodeId, NodeSet};

use super::Types;

/// Nodes have ids up to 63.
const NODES: u64 = 100;

pub(super) fn term(leader: &LeaderId<NodeId>) -> u64 {
    leader.term * NODES + leader.node_id
}

pub(super) fn leader(term: u64) -> LeaderId<NodeId> {
    LeaderId::new(term / NODES, term % NODES)
}

/// The index of an entry; 0 for none.
pub(super) fn index(id: Option<LogId<NodeId>>) -> u64 {
    id.map_or(0, |id| id.index + 1)
}

/// The term of an entry; 0 for none.
pub(super) fn log_term(id: Option<LogId<NodeId>>) -> u64 {
    id.map_or(0, |id| term(&id.leader_id))
}

/// The library's name of an entry; none for index 0.
pub(super) fn log_id(index: u64, term: u64) -> Option<LogId<NodeId>> {
    Some(LogId::new(leader(term), index.checked_sub(1)?))
}

/// Its size, about.
pub(super) fn bytes(entry: &openraft::Entry<Types>) -> u32 {
    match &entry.payload {
        EntryPayload::Normal(command) => 16 + command.len() as u32,
        _ => 16,
    }
}

/// An entry as the disk has it.
pub(super) fn stored(entry: &openraft::Entry<Types>) -> Entry {
    let (kind, data) = match &entry.payload {
        EntryPayload::Blank => (EntryKind::Empty, Bytes::new()),
        EntryPayload::Normal(command) => (EntryKind::Command, command.clone()),
        EntryPayload::Membership(members) => {
            let mut data = Vec::new();
            put_members(&mut data, members);
            (EntryKind::Conf, data.into())
        }
    };
    Entry { term: term(&entry.log_id.leader_id), kind, data }
}

/// An entry as the library has it.
pub(super) fn loaded(index: u64, entry: &Entry) -> openraft::Entry<Types> {
    let payload = match entry.kind {
        EntryKind::Empty => EntryPayload::Blank,
        EntryKind::Command => EntryPayload::Normal(entry.data.clone()),
        EntryKind::Conf => {
            EntryPayload::Membership(take_members(&mut Reader::new(entry.data.clone())))
        }
    };
    openraft::Entry { log_id: log_id(index, entry.term).expect("indexes begin at 1"), payload }
}

/// In a joint configuration the library lists the voters that are left first.
pub(super) fn members(membership: &Membership<NodeId, ()>) -> Members {
    let mut halves = membership.get_joint_config().iter().rev();
    let mut half = || halves.next().into_iter().flatten().copied().collect();
    Members { voters: half(), outgoing: half(), learners: membership.learner_ids().collect() }
}

pub(super) fn nodes(members: Members) -> NodeSet {
    members.voters.union(members.outgoing).union(members.learners)
}

pub(super) fn put_members(out: &mut Vec<u8>, membership: &Membership<NodeId, ()>) {
    let Members { voters, outgoing, learners } = members(membership);
    put(out, &[outgoing, voters, learners].map(NodeSet::bits));
}

pub(super) fn take_members(reader: &mut Reader) -> Membership<NodeId, ()> {
    let sets: [u64; 3] = reader.take().expect("it was written by this program");
    let [halves @ .., learners] =
        sets.map(|set| BTreeSet::from_iter(NodeSet::from_bits(set).iter()));
    Membership::new(halves.into_iter().filter(|half| !half.is_empty()).collect(), learners)
}
