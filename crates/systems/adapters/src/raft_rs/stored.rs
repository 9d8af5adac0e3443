//! The library's log, snapshots and members, and those of the replica.

use bytes::Bytes;
use protobuf::Message as _;
use raft::eraftpb::{self, ConfState, EntryType, Snapshot};
use raft::storage::MemStorage;
use squall_kit::{Entry, Members, Recovered};
use squall_system::EntryKind;

/// The library's storage, with what the disk remembers.
pub(super) fn storage(snapshot: &squall_kit::Snapshot, past: &Recovered) -> MemStorage {
    let storage = MemStorage::new();
    if snapshot.index > 0 {
        storage.wl().apply_snapshot(proto(snapshot)).expect("the storage is empty");
    }
    let entry = |(index, entry): (u64, &Entry)| {
        let (term, data) = (entry.term, entry.data.to_vec().into());
        let entry_type = match entry.kind {
            EntryKind::Conf => EntryType::EntryConfChangeV2,
            _ => EntryType::EntryNormal,
        };
        eraftpb::Entry { index, term, data, entry_type, ..eraftpb::Entry::default() }
    };
    let entries: Vec<_> = (snapshot.index + 1..).zip(&past.log).map(entry).collect();
    storage.wl().append(&entries).expect("a log after its snapshot");
    storage.wl().mut_hard_state().term = past.term.max(snapshot.term);
    storage.wl().mut_hard_state().vote = past.vote;
    storage.wl().mut_hard_state().commit = past.commit.max(snapshot.index);
    storage
}

/// A snapshot as the library sends it.
pub(super) fn proto(snapshot: &squall_kit::Snapshot) -> Snapshot {
    let mut proto = Snapshot { data: snapshot.data.to_vec().into(), ..Snapshot::default() };
    let state = ConfState::parse_from_bytes(&snapshot.context).expect("it was written");
    proto.mut_metadata().set_conf_state(state);
    (proto.mut_metadata().index, proto.mut_metadata().term) = (snapshot.index, snapshot.term);
    proto
}

/// A snapshot that the library received.
pub(super) fn snapshot(proto: &Snapshot) -> squall_kit::Snapshot {
    let meta = proto.get_metadata();
    let (context, data) = (context(meta.get_conf_state()), proto.data.to_vec().into());
    squall_kit::Snapshot { index: meta.index, term: meta.term, context, data }
}

/// Members as a snapshot keeps them.
pub(super) fn context(state: &ConfState) -> Bytes {
    state.write_to_bytes().expect("it fits in memory").into()
}

/// Members as the replica knows them.
pub(super) fn members(state: &ConfState) -> Members {
    let [voters, outgoing, learners] = [&state.voters, &state.voters_outgoing, &state.learners]
        .map(|ids| ids.iter().copied().collect());
    Members { voters, outgoing, learners }
}

/// An entry as the replica keeps it. A change without data is one if `has_empty`.
pub(super) fn stored(entry: &eraftpb::Entry, has_empty: bool) -> Entry {
    let kind = match entry.get_entry_type() {
        EntryType::EntryNormal if !entry.data.is_empty() => EntryKind::Command,
        EntryType::EntryNormal => EntryKind::Empty,
        _ if entry.data.is_empty() && !has_empty => EntryKind::Empty,
        _ => EntryKind::Conf,
    };
    Entry { term: entry.term, kind, data: Bytes::copy_from_slice(&entry.data) }
}
