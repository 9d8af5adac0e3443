//! The library-independent part of a Raft node: the durable log, the state machine, pending
//! requests and event reporting.
//!
//! An adapter owns a [`Replica`] alongside the Raft library's node. After each call into the
//! library, it reports the changes in this order:
//!
//! 1. [`Replica::save`] records the role, term, vote and log. They become durable before any effect
//!    pushed afterwards, so send the library's messages after this call.
//! 2. [`Replica::commit`] applies committed entries and replies to clients.
//!
//! # Optional features
//!
//! * **Snapshots** (*Raft §7*): call [`Replica::take_snapshot`] to compact the log, and
//!   [`Replica::install_snapshot`] when the leader sends a snapshot.
//! * **Reads that bypass the log** (*thesis §6.4*): register the request with
//!   [`Replica::start_read`], and call [`Replica::confirm_read`] when the library provides a read
//!   index.
//! * **Membership changes** (*thesis §4*): call [`Replica::set_membership`] when the library
//!   switches configuration. That is before [`Replica::commit`] if it switches on append (*Raft
//!   §6*), and after it if it switches on apply.
//! * **Leadership transfer** (*thesis §3.10*): call [`Replica::start_transfer`], and pass timers to
//!   [`Replica::handle_timer`].

mod members;
mod reads;
mod requests;
mod snapshots;

use std::collections::BTreeMap;

use bytes::Bytes;
use squall_system::{
    Boot, Calls, Capabilities, Contract, Effects, EntryMark, Halt, HaltReason, Key, LinkContract,
    NodeId, Note, Reply, RequestId, RestartContract, Role, Start, View,
};

use members::Cluster;
pub use members::Members;

use crate::command::Proposals;
use crate::journal::{Entry, Journal, Recovered, Snapshot};
use crate::machine::Machine;

const SESSIONS_MAX: u64 = 1_000;

/// The role, term, vote and leader that a Raft library reports for its node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RaftState {
    /// The node's role.
    pub role: Role,
    /// The current term.
    pub term: u64,
    /// The vote in the current term, or 0 for none.
    pub vote: NodeId,
    /// The known leader, or 0 for none.
    pub leader: NodeId,
}

/// Everything that a Raft node needs except the consensus algorithm. See the [module
/// documentation](self) for usage.
pub struct Replica {
    id: NodeId,
    proposals: Proposals,
    journal: Journal,
    snapshot: Snapshot,
    /// The entries that follow the snapshot.
    log: Vec<Entry>,
    machine: Machine,
    raft_state: RaftState,
    /// The index of the last applied entry.
    applied: u64,
    /// The highest index known to be committed.
    commit: u64,
    /// A commit index to write in the next [`Replica::save`].
    kept_commit: Option<u64>,
    cluster: Cluster,
    /// Pending proposals by log index, each with the term in which it was proposed.
    waiting: BTreeMap<u64, (u64, RequestId)>,
    /// Reads that are waiting for the library to provide a read index.
    reads: BTreeMap<RequestId, Key>,
    /// Reads that are waiting for their read index to be applied, ordered by that index.
    confirmed: BTreeMap<(u64, RequestId), Key>,
}

impl Replica {
    /// The capabilities that a replica provides: every operation, client sessions, and a reply to
    /// every request as long as the library makes progress.
    pub const CAPABILITIES: Capabilities = Capabilities {
        delete: true,
        cas: true,
        append: true,
        calls: Calls::All,
        sessions: true,
        answers: true,
        ..Capabilities::NONE
    };

    /// The contract for a Raft implementation that tolerates lost, duplicated and reordered
    /// messages and recovers from crashes.
    pub const CONTRACT: Contract = Contract {
        link: LinkContract::DATAGRAMS,
        restart: RestartContract::Durable,
        capabilities: Self::CAPABILITIES,
        ..Contract::LEAST
    };

    /// Recovers a replica from disk. Also returns the persistent state for initializing the
    /// library, which is `None` on the first start.
    ///
    /// # Errors
    ///
    /// Returns an error if the log is unreadable or corrupt, or if it is missing although
    /// [`Boot::has_prior_state`] is set.
    pub fn open<M>(
        boot: &mut Boot,
        effects: &Effects<M>,
    ) -> Result<(Replica, Option<Recovered>), Halt> {
        let (journal, recovered) = Journal::open(effects)?;
        if recovered.is_none() && boot.has_lived {
            let detail = "the disk is empty, and this node has made promises".to_owned();
            return Err(Halt { reason: HaltReason::Inconsistent, detail });
        }
        let Recovered { term, vote, snapshot, log, .. } = recovered.clone().unwrap_or_default();
        let (mut machine, mut cluster) = (Machine::new(SESSIONS_MAX), Cluster::default());
        if snapshot.index > 0 {
            cluster.in_snapshot = snapshots::restore(&mut machine, &snapshot)?;
        } else if let Start::Found { voters, learners } = boot.start {
            cluster.members = Members { voters, learners, ..Members::default() };
        }
        let replica = Replica {
            id: boot.id,
            proposals: Proposals::new(boot.id, boot.random.next_u64()),
            journal,
            applied: snapshot.index,
            commit: snapshot.index,
            snapshot,
            log,
            machine,
            raft_state: RaftState { term, vote, ..RaftState::default() },
            kept_commit: None,
            cluster,
            waiting: BTreeMap::new(),
            reads: BTreeMap::new(),
            confirmed: BTreeMap::new(),
        };
        replica.note_start(effects);
        Ok((replica, recovered))
    }

    fn note_start<M>(&self, effects: &Effects<M>) {
        let RaftState { term, vote, .. } = self.raft_state;
        effects.note(Note::Recovered {
            term,
            vote,
            commit: self.commit,
            first_index: self.snapshot.index + 1,
            base_term: self.snapshot.term,
            snapshot_index: self.snapshot.index,
            snapshot_digest: if self.commit > 0 { self.machine.digest() } else { 0 },
        });
        for (index, entry) in (self.snapshot.index + 1..).zip(&self.log) {
            effects.note(appended(index, entry));
        }
        self.note_members(effects);
    }

    /// Returns the last index of the log.
    #[must_use]
    pub fn last_index(&self) -> u64 {
        self.snapshot.index + self.log.len() as u64
    }

    /// Returns the payload of the entry at `index`, or an empty buffer if the log has no such
    /// entry.
    #[must_use]
    pub fn data(&self, index: u64) -> Bytes {
        self.get(index).map(|entry| entry.data.clone()).unwrap_or_default()
    }

    /// Removes the entries after `last` from memory. They remain on disk until they are
    /// overwritten.
    fn truncate<M>(&mut self, last: u64, effects: &Effects<M>) {
        if last >= self.last_index() {
            return;
        }
        effects.note(Note::Truncate { from: last + 1 });
        self.log.truncate((last - self.snapshot.index) as usize);
        let gone = self.waiting.split_off(&(last + 1));
        for (_, request) in gone.into_values() {
            effects.reply(request, Reply::Unknown("another leader replaced the entry"));
        }
    }

    /// Records and persists the changes from a call into the library.
    ///
    /// `now` is the library's current state. The new log consists of the existing entries up to and
    /// including index `kept`, followed by `entries`. If the node is no longer the leader, its
    /// pending requests are abandoned.
    pub fn save<M>(
        &mut self,
        now: RaftState,
        kept: u64,
        entries: Vec<Entry>,
        effects: &Effects<M>,
    ) {
        let before = std::mem::replace(&mut self.raft_state, now);
        if (now.term, now.vote) != (before.term, before.vote) {
            self.journal.vote(now.term, now.vote, effects);
            if now.vote != 0 {
                effects.note(Note::Vote { term: now.term, candidate: now.vote });
            }
        }
        let of_role = |raft_state: RaftState| (raft_state.role, raft_state.term, raft_state.leader);
        let mut role = Some(Note::Role { role: now.role, term: now.term, leader: now.leader })
            .filter(|_| of_role(now) != of_role(before));
        // Report a step-down before truncating, because a leader must never truncate its log.
        // Report a new leader after appending the entries from earlier terms.
        if now.role != Role::Leader {
            role.take().into_iter().for_each(|note| effects.note(note));
        }
        self.truncate(kept, effects);
        if !entries.is_empty() {
            self.journal.entries(kept + 1, &entries, effects);
        }
        for (index, entry) in (kept + 1..).zip(&entries) {
            if entry.term == now.term {
                role.take().into_iter().for_each(|note| effects.note(note));
            }
            effects.note(appended(index, entry));
        }
        role.into_iter().for_each(|note| effects.note(note));
        self.log.extend(entries);
        if let Some(index) = self.kept_commit.take() {
            self.journal.commit(index, effects);
        }
        if self.journal.sync(effects) {
            let RaftState { term, vote, .. } = now;
            // Report commit index 0, because `open` doesn't recover one beyond the snapshot.
            let last_index = self.last_index();
            effects.note(Note::Persisted { term, vote, commit: 0, last_index });
        }
        if of_role(now) != of_role(before) {
            self.settle_changes(now, effects);
            // Check both roles: a node can be elected, accept requests and step down between two
            // saves.
            if before.role == Role::Leader || now.role != Role::Leader {
                self.abandon_requests(effects);
            }
        }
    }

    /// Persists the commit index, for libraries that expect it in [`DurableState::commit`] after a
    /// restart. The next [`Replica::save`] writes it, after the entries that it covers.
    pub fn keep_commit(&mut self, index: u64) {
        self.kept_commit = Some(index);
    }

    /// Advances the commit index without applying entries, for libraries that deliver committed
    /// entries later.
    pub fn learn_commit<M>(&mut self, index: u64, effects: &Effects<M>) {
        if index > self.commit {
            self.commit = index;
            effects.note(Note::Commit { index });
        }
    }

    /// Returns the latest snapshot. Its index is 0 if there is none.
    #[must_use]
    pub fn snapshot(&self) -> &Snapshot {
        &self.snapshot
    }

    /// Returns the term and digest of the entry at `index`, for
    /// [`System::entry`](squall_system::System::entry).
    #[must_use]
    pub fn entry(&self, index: u64) -> Option<EntryMark> {
        self.get(index).map(Entry::mark)
    }

    /// Returns the node's state, for [`System::status`](squall_system::System::status).
    #[must_use]
    pub fn view(&self) -> View {
        let RaftState { role, term, vote, leader } = self.raft_state;
        let Members { voters, outgoing, learners } = self.members();
        View {
            role,
            term,
            vote,
            leader,
            commit: self.commit,
            applied: self.applied,
            first_index: self.snapshot.index + 1,
            last_index: self.last_index(),
            digest: self.machine.digest(),
            voters,
            outgoing,
            learners,
        }
    }

    fn get(&self, index: u64) -> Option<&Entry> {
        self.log.get(usize::try_from(index.checked_sub(self.snapshot.index + 1)?).ok()?)
    }
}

fn appended(index: u64, entry: &Entry) -> Note {
    let EntryMark { term, digest } = entry.mark();
    Note::Append { index, term, kind: entry.kind, digest }
}
