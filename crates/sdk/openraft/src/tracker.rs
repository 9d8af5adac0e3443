//! Connects the observer's [tracker](observer::Tracker) to a simulated node.
//!
//! That tracker derives the Raft events, as it does in a real server. This module adds the node's
//! status, and the state that the workarounds and the simulated network need.

use std::collections::BTreeMap;
use std::fmt::{self, Debug, Write as _};
use std::sync::Arc;

use squall_kit::ClusterConfig;
use squall_system::{
    Digest, EntryFingerprint, EntryKind, NodeId, NodeSet, NodeStatus, RaftEvent, RaftTerm, Role,
};
use squall_tokio::Node;

use crate::Workarounds;
use crate::observer::{self, Event, Sink};
use crate::watched::Watched;

pub(crate) type Ballot = observer::Ballot<NodeId>;
pub(crate) type MachineState = observer::MachineState<NodeId>;
pub(crate) type Members = observer::Members<NodeId>;
pub(crate) type Position = observer::Position<NodeId>;
pub(crate) type Term = observer::Term<NodeId>;

/// The estimated size of an append request without its entries.
const APPEND_OVERHEAD_BYTES: u32 = 64;
/// The estimated size of an entry without its payload.
const ENTRY_OVERHEAD_BYTES: u32 = 16;
/// The estimated size of a membership entry's payload.
const MEMBERSHIP_BYTES: u32 = 32;

/// Returns the number that stands for `term` in events and messages.
pub(crate) fn reported_term(term: Term) -> u64 {
    // Only damaged storage can hold a pair that is out of range.
    let pair = term.node.and_then(|node| RaftTerm::pair(term.number, node, node));
    pair.map_or(term.number, |pair| pair.0)
}

fn cluster_config(members: &Members) -> ClusterConfig {
    let set = |ids: &[NodeId]| -> NodeSet { ids.iter().copied().collect() };
    ClusterConfig {
        voters: set(&members.voters),
        outgoing: set(&members.outgoing),
        learners: set(&members.learners),
    }
}

/// A log entry without its payload.
pub(crate) struct LogEntry {
    pub(crate) entry: observer::Entry<NodeId>,
    /// The approximate size of the payload.
    pub(crate) bytes: u32,
}

impl LogEntry {
    pub(crate) fn blank(position: Position) -> Self {
        LogEntry { entry: observer::Entry { position, digest: 0, members: None }, bytes: 0 }
    }

    pub(crate) fn membership(position: Position, members: Members) -> Self {
        let ClusterConfig { voters, outgoing, learners } = cluster_config(&members);
        let digest = Digest::of(&[voters, outgoing, learners]);
        let entry = observer::Entry { position, digest, members: Some(members) };
        LogEntry { entry, bytes: MEMBERSHIP_BYTES }
    }

    /// Creates the log entry for a command. The entry's digest and size are computed from the
    /// command's `Debug` output.
    pub(crate) fn command(position: Position, command: &dyn Debug) -> Self {
        struct Hasher(Digest, u32);

        impl fmt::Write for Hasher {
            fn write_str(&mut self, text: &str) -> fmt::Result {
                let bytes = u32::try_from(text.len()).unwrap_or(u32::MAX);
                *self = Hasher(self.0.add_bytes(text.as_bytes()), self.1.saturating_add(bytes));
                Ok(())
            }
        }

        let mut hasher = Hasher(Digest::new(), 0);
        // If `Debug` fails, the output up to that point is still deterministic.
        let _ = write!(hasher, "{command:?}");
        let entry = observer::Entry { position, digest: hasher.0.finish(), members: None };
        LogEntry { entry, bytes: hasher.1 }
    }
}

/// The state that a node recovers from storage at startup.
pub(crate) struct Recovered {
    pub(crate) state: observer::Recovered<NodeId>,
    /// The size of each entry's payload, by its index.
    pub(crate) sizes: BTreeMap<u64, u32>,
}

/// A node's Raft state, as inferred from openraft's storage calls.
pub(crate) struct State {
    pub(crate) raft: observer::Tracker<NodeId, Node>,
    /// The size of each entry's payload, by its index.
    sizes: BTreeMap<u64, u32>,
    /// The vote and the last log index that the node recovered at startup.
    recovered: (Ballot, u64),
    /// Whether openraft's main task is waiting for the log storage.
    pub(crate) is_in_log_call: bool,
    /// Whether the state machine has failed to install a snapshot.
    has_failed_install: bool,
}

impl State {
    pub(crate) fn role(&self) -> Role {
        reported_role(self.raft.role())
    }

    /// Returns the known leader, or 0 for none.
    pub(crate) fn leader(&self) -> NodeId {
        self.raft.leader().copied().unwrap_or(0)
    }

    /// Returns the latest members, which openraft uses even if they are uncommitted.
    pub(crate) fn members(&self) -> ClusterConfig {
        cluster_config(&self.raft.config.members)
    }

    fn applied(&self) -> u64 {
        self.raft.machine.applied.index
    }

    /// Returns `true` if the node is still replaying its log after a restart: its vote is unchanged
    /// since recovery, and some recovered entries have not been applied yet.
    pub(crate) fn is_catching_up_after_restart(&self) -> bool {
        self.raft.ballot == self.recovered.0 && self.applied() < self.recovered.1
    }

    /// Returns the approximate size in bytes of an append request that carries the `count` entries
    /// following index `after`.
    pub(crate) fn append_bytes(&self, after: u64, count: usize) -> u32 {
        let entries = self.raft.entries_after(after).take(count);
        let sizes = entries.filter_map(|entry| self.sizes.get(&entry.position.index).copied());
        sizes.fold(APPEND_OVERHEAD_BYTES, |sum, bytes| {
            sum.saturating_add(ENTRY_OVERHEAD_BYTES).saturating_add(bytes)
        })
    }

    fn fingerprint(&self, index: u64) -> Option<EntryFingerprint> {
        let entry = self.raft.entries_after(index.checked_sub(1)?).next()?;
        let term = reported_term(entry.position.term);
        (entry.position.index == index).then_some(EntryFingerprint { term, digest: entry.digest })
    }

    fn status(&self) -> NodeStatus {
        let ClusterConfig { voters, outgoing, learners } = self.members();
        NodeStatus {
            role: Some(self.role()),
            term: Some(reported_term(self.raft.ballot.term)),
            vote: Some(reported_vote(&self.raft.ballot)),
            leader: Some(self.leader()),
            commit: Some(self.raft.commit),
            applied: Some(self.applied()),
            first_index: Some(self.raft.base.index + 1),
            last_index: Some(self.raft.last_index()),
            digest: self.raft.machine.contents.digest,
            voters,
            outgoing,
            learners,
            ..NodeStatus::default()
        }
    }
}

/// A shared handle that updates a node's [`State`] and reports each change as Raft events.
#[derive(Clone)]
pub(crate) struct Tracker {
    pub(crate) node: Node,
    pub(crate) workarounds: Workarounds,
    state: Arc<Watched<State>>,
}

impl Tracker {
    /// Creates a tracker for `node`, reports the recovered state, and starts publishing the node's
    /// status. `restores_leader` says whether a leader resumes its term after a restart.
    pub(crate) fn new(
        node: Node,
        workarounds: Workarounds,
        recovered: Recovered,
        restores_leader: bool,
    ) -> Self {
        let Recovered { state, sizes } = recovered;
        let raft = observer::Tracker::new(node.id(), state, restores_leader, node.clone());
        let state = State {
            recovered: (raft.ballot, raft.last_index()),
            raft,
            sizes,
            is_in_log_call: false,
            has_failed_install: false,
        };
        let tracker = Tracker { node, workarounds, state: Arc::new(Watched::new(state)) };

        let for_status = tracker.state.clone();
        let for_entries = tracker.state.clone();
        tracker.node.set_status_fn(move || for_status.read(State::status));
        tracker
            .node
            .set_entry_lookup(move |index| for_entries.read(|state| state.fingerprint(index)));
        tracker
    }

    /// Calls `read` with the node's current Raft state, and returns the result.
    pub(crate) fn read<T>(&self, read: impl FnOnce(&State) -> T) -> T {
        self.state.read(read)
    }

    /// Waits until the state satisfies `condition`.
    pub(crate) async fn wait_until(
        &self,
        condition: impl Fn(&State) -> bool + Copy + Send + 'static,
    ) {
        self.state.wait_until(condition).await;
    }

    /// Records that a call to the log storage is in progress, until the result is dropped.
    pub(crate) fn begin_log_call(&self) -> LogCall {
        self.state.update(|state| state.is_in_log_call = true);
        LogCall(Arc::clone(&self.state))
    }

    /// Runs a step of the observer's tracker.
    pub(crate) fn track<T>(
        &self,
        step: impl FnOnce(&mut observer::Tracker<NodeId, Node>) -> T,
    ) -> T {
        self.state.update(|state| step(&mut state.raft))
    }

    /// Records that this node has stepped down as leader, even though its vote is still `ballot`.
    pub(crate) fn step_down(&self, ballot: Ballot) {
        self.track(|raft| {
            if raft.ballot == ballot {
                raft.step_down();
            }
        });
    }

    /// Records that entries are about to be appended to the log. Returns a sequence number to pass
    /// to [`observer::Tracker::flushed`] once they are durable.
    pub(crate) fn append(&self, entries: impl Iterator<Item = LogEntry>) -> u64 {
        self.state.update(|State { raft, sizes, .. }| {
            raft.append(entries.map(|LogEntry { entry, bytes }| {
                sizes.insert(entry.position.index, bytes);
                entry
            }))
        })
    }

    /// Records that the entries up to and including `last` are about to be removed.
    ///
    /// Returns `false` if they must be kept, because the purge was waiting for a snapshot that
    /// could not be installed. openraft then shuts down with the state machine's error.
    pub(crate) async fn purge(&self, last: Position) -> bool {
        let index = last.index;
        if self.workarounds.delay_purge {
            self.wait_until(move |state| state.applied() >= index || state.has_failed_install)
                .await;
            if self.read(|state| state.applied() < index) {
                return false;
            }
        }

        self.state.update(|state| {
            state.raft.purge(last);
            state.sizes = state.sizes.split_off(&index);
        });
        true
    }

    /// Records that the state machine has failed to install a snapshot.
    pub(crate) fn install_failed(&self) {
        self.state.update(|state| state.has_failed_install = true);
    }
}

/// A guard for a call to the log storage.
pub(crate) struct LogCall(Arc<Watched<State>>);

impl Drop for LogCall {
    fn drop(&mut self) {
        self.0.update(|state| state.is_in_log_call = false);
    }
}

fn reported_role(role: observer::Role) -> Role {
    match role {
        observer::Role::Follower => Role::Follower,
        observer::Role::Candidate => Role::Candidate,
        observer::Role::Leader => Role::Leader,
    }
}

fn reported_vote(ballot: &Ballot) -> NodeId {
    ballot.durable_vote().copied().unwrap_or(0)
}

impl Sink<NodeId> for Node {
    fn report(&mut self, event: Event<'_, NodeId>) {
        self.emit(match event {
            Event::Recovered { state, .. } => RaftEvent::Recovered {
                term: Some(reported_term(state.ballot.term)),
                vote: reported_vote(&state.ballot),
                commit: state.commit,
                first_index: state.purged.index + 1,
                base_term: reported_term(state.purged.term),
                snapshot_index: state.machine.applied.index,
                snapshot_digest: state
                    .machine
                    .contents
                    .digest
                    .filter(|_| state.machine.applied.index > 0),
            },
            Event::Role { role, term, leader, .. } => RaftEvent::Role {
                role: reported_role(role),
                term: reported_term(*term),
                leader: leader.copied().unwrap_or(0),
            },
            // The rules for messages would expect each reported vote to become durable.
            Event::Vote { term: Term { node: None, .. }, .. } => return,
            Event::Vote { term, candidate } => {
                RaftEvent::Vote { term: reported_term(*term), candidate: *candidate }
            }
            Event::Append { entry, is_blank } => RaftEvent::Append {
                index: entry.position.index,
                term: reported_term(entry.position.term),
                kind: match (&entry.members, is_blank) {
                    (Some(_), _) => EntryKind::Conf,
                    (None, true) => EntryKind::Empty,
                    (None, false) => EntryKind::Command,
                },
                digest: entry.digest,
            },
            Event::Truncate { from } => RaftEvent::Truncate { from },
            // `save_committed` is not required to be durable.
            Event::Persisted { ballot, last_index } => RaftEvent::Persisted {
                term: reported_term(ballot.term),
                vote: reported_vote(ballot),
                commit: 0,
                last_index,
            },
            Event::Commit { index } => RaftEvent::Commit { index },
            Event::Apply { position: &Position { index, term }, contents } => {
                RaftEvent::Apply { index, term: Some(reported_term(term)), digest: contents.digest }
            }
            Event::Conf(config) => {
                let ClusterConfig { voters, outgoing, learners } = cluster_config(&config.members);
                RaftEvent::Conf { index: Some(config.index), voters, outgoing, learners }
            }
            Event::SnapshotTaken(&Position { index, term }) => {
                RaftEvent::SnapshotTaken { index, term: Some(reported_term(term)), digest: None }
            }
            Event::SnapshotInstalled(machine) => RaftEvent::SnapshotInstalled {
                index: machine.applied.index,
                term: Some(reported_term(machine.applied.term)),
                digest: machine.contents.digest,
            },
            Event::Compact { first_index } => RaftEvent::Compact { first_index },
        });
    }
}
