//! Connects the [`Observer`] to a simulator in the same process.

#![allow(clippy::disallowed_types, reason = "another thread reads the node's status")]

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use raft::eraftpb::{Entry, EntryType};
use raft::{RawNode, StateRole, Storage};
use squall_system::{
    Digest, EntryFingerprint, EntryKind, NodeSet, NodeStatus, RaftEvent, RaftEventKinds,
    RaftStatus, Role,
};

use crate::observer::{Event, Observer, Sink, Violation};

/// The kinds of Raft event that an [`Observer`] reports, for use in a contract.
pub const RAFT_EVENTS: RaftEventKinds = RaftEventKinds::CORE;

/// Creates an observer for a new node, which passes its events to `emit`. Also returns a handle to the
/// status and the log that those events describe.
///
/// `digest` is a hash of the state machine after the entry at `Config::applied`. Node IDs must be those
/// that the simulator assigns, and the hooks panic on an ID above 63.
///
/// ```
/// use raft::storage::MemStorage;
/// use raft::{Config, RawNode};
///
/// let storage = MemStorage::new_with_conf_state((vec![1], vec![]));
/// let logger = slog::Logger::root(slog::Discard, slog::o!());
/// let mut node = RawNode::new(&Config::new(1), storage.clone(), &logger)?;
/// let (observer, handle) = squall_raft_rs::observe(&node, None, |event| println!("{event:?}"));
///
/// node.campaign()?;
/// while node.has_ready() {
///     let mut ready = node.ready();
///     observer.on_ready(&node, &ready);
///     let mut committed = ready.take_committed_entries();
///
///     storage.wl().append(ready.entries())?;
///     observer.on_persisted(ready.number());
///
///     committed.extend(node.advance_append(ready).take_committed_entries());
///     for entry in &committed {
///         observer.on_applied(&node, entry, None);
///     }
///     node.advance_apply();
/// }
/// assert_eq!(handle.status().applied, Some(1));
/// # Ok::<(), raft::Error>(())
/// ```
pub fn observe<S: Storage>(
    node: &RawNode<S>,
    digest: Option<u64>,
    emit: impl FnMut(RaftEvent) + Send + 'static,
) -> (Observer, StatusHandle) {
    let state = StatusHandle::default();
    let observer = Observer::with_sink(node, digest, Emitter { emit, state: state.clone() });
    (observer, state)
}

struct Emitter<F> {
    emit: F,
    state: StatusHandle,
}

impl<F: FnMut(RaftEvent) + Send> Sink for Emitter<F> {
    fn report(&mut self, event: Event<'_>) {
        let nodes = |ids: &[u64]| ids.iter().copied().collect::<NodeSet>();
        let event = match event {
            Event::Recovered(state) => {
                self.state.lock().digest = state.digest;
                RaftEvent::Recovered {
                    term: Some(state.term),
                    vote: state.vote,
                    commit: state.commit,
                    first_index: state.first_index,
                    base_term: state.base_term,
                    snapshot_index: state.applied,
                    snapshot_digest: state.digest.filter(|_| state.applied > 0),
                }
            }
            Event::Role { role, term, leader } => {
                RaftEvent::Role { role: role_of(role), term, leader }
            }
            Event::Vote { term, candidate } => RaftEvent::Vote { term, candidate },
            Event::Append(entry) => append_event(entry),
            Event::Truncate { from } => RaftEvent::Truncate { from },
            // raft-rs doesn't require the commit index to be durable.
            Event::Persisted { term, vote, last_index } => {
                RaftEvent::Persisted { term, vote, commit: 0, last_index }
            }
            Event::Commit { index } => RaftEvent::Commit { index },
            Event::Apply { index, term, digest, .. } => {
                RaftEvent::Apply { index, term: Some(term), digest }
            }
            Event::Conf { index, members } => RaftEvent::Conf {
                index,
                voters: nodes(&members.voters),
                outgoing: nodes(&members.outgoing),
                learners: nodes(&members.learners),
            },
            Event::SnapshotTaken { index, term } => {
                RaftEvent::SnapshotTaken { index, term, digest: None }
            }
            Event::SnapshotInstalled { index, term } => {
                RaftEvent::SnapshotInstalled { index, term: Some(term), digest: None }
            }
            Event::Compact { first_index } => RaftEvent::Compact { first_index },
        };

        self.state.lock().apply(event);
        (self.emit)(event);
    }

    fn fail(&mut self, violation: Violation<'_>) {
        match violation {
            Violation::StorageContractBroken(problem) => {
                squall_assert::always!(false, "storage-contract", "{problem}");
            }
            Violation::SnapshotOutdated(problem) => {
                squall_assert::always!(false, "snapshot-is-current", "{problem}");
            }
        }
    }
}

fn role_of(state: StateRole) -> Role {
    match state {
        StateRole::Follower => Role::Follower,
        StateRole::PreCandidate => Role::PreCandidate,
        StateRole::Candidate => Role::Candidate,
        StateRole::Leader => Role::Leader,
    }
}

fn append_event(entry: &Entry) -> RaftEvent {
    let kind = match entry.get_entry_type() {
        EntryType::EntryNormal if entry.data.is_empty() => EntryKind::Empty,
        EntryType::EntryNormal => EntryKind::Command,
        EntryType::EntryConfChange | EntryType::EntryConfChangeV2 => EntryKind::Conf,
    };
    let digest = Digest::new().add_u64(entry.get_entry_type() as u64);
    let digest = digest.add_bytes(&entry.data).add_bytes(&entry.context).finish();
    RaftEvent::Append { index: entry.index, term: entry.term, kind, digest }
}

/// A thread-safe handle to the node state that an [`Observer`] has reported.
#[derive(Clone, Debug, Default)]
pub struct StatusHandle(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    status: RaftStatus,
    digest: Option<u64>,
    /// The entries from `status.first_index` to `status.last_index`.
    log: VecDeque<EntryFingerprint>,
}

impl StatusHandle {
    /// Returns the node's status.
    #[must_use]
    pub fn status(&self) -> NodeStatus {
        let state = self.lock();
        NodeStatus { digest: state.digest, ..state.status.into() }
    }

    /// Returns the term and digest of the entry at `index`, or `None` if it is not in the log.
    #[must_use]
    pub fn entry(&self, index: u64) -> Option<EntryFingerprint> {
        let state = self.lock();
        let offset = index.checked_sub(state.status.first_index)?;
        state.log.get(usize::try_from(offset).ok()?).copied()
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    /// Updates the tracked status and log to reflect a Raft event.
    fn apply(&mut self, event: RaftEvent) {
        let status = &mut self.status;
        match event {
            RaftEvent::Recovered { term, vote, commit, first_index, snapshot_index, .. } => {
                status.term = term.unwrap_or(0);
                status.vote = vote;
                status.commit = commit;
                status.applied = snapshot_index;
                status.first_index = first_index;
                status.last_index = first_index - 1;
            }
            RaftEvent::Vote { term, candidate } => {
                status.term = term;
                status.vote = candidate;
            }
            RaftEvent::Role { role, term, leader } => {
                if term > status.term {
                    status.vote = 0;
                }
                status.role = role;
                status.term = term;
                status.leader = leader;
            }
            RaftEvent::Append { index, term, digest, .. } => {
                status.last_index = index;
                self.log.push_back(EntryFingerprint { term, digest });
            }
            RaftEvent::Truncate { from } => {
                status.last_index = from - 1;
                self.log.truncate(from.saturating_sub(status.first_index) as usize);
            }
            RaftEvent::Commit { index } => status.commit = index,
            RaftEvent::Apply { index, digest, .. } => {
                status.applied = index;
                self.digest = digest;
            }
            RaftEvent::Conf { voters, outgoing, learners, .. } => {
                status.voters = voters;
                status.outgoing = outgoing;
                status.learners = learners;
            }
            RaftEvent::SnapshotInstalled { index, digest, .. } => {
                status.first_index = index + 1;
                status.last_index = index;
                status.commit = index;
                status.applied = index;
                self.digest = digest;
                self.log.clear();
            }
            RaftEvent::Compact { first_index } => {
                let count = (first_index - status.first_index) as usize;
                self.log.drain(..count.min(self.log.len()));
                status.first_index = first_index;
            }
            _ => {}
        }
    }
}
