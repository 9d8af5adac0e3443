//! All of a node that is not its Raft library: the log on the disk, the store, the requests that wait,
//! and the notes.
//!
//! After each call of the library an adapter tells what has changed, in this order:
//!
//! 1. [`Replica::save`]: role, term, vote and the log. They are durable before anything that is
//!    pushed later, such as the messages of that call.
//! 2. [`Replica::commit`]: the commit index. Entries are applied, and clients answered.
//!
//! A library that compacts its log gets the state from [`Replica::take_snapshot`], and hands over what a
//! leader sent by [`Replica::install`]. Reads that it confirms without an entry of the log go through
//! [`Replica::read`]. One that changes its members says so by [`Replica::enter`], and takes the requests for it
//! as it takes others.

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

/// Sessions that are remembered.
const SESSIONS_MAX: u64 = 1_000;

/// What a Raft library says of its node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RaftState {
    /// Its role.
    pub role: Role,
    /// Its term.
    pub term: u64,
    /// Its vote in that term; 0 for none.
    pub vote: NodeId,
    /// The leader that it knows; 0 for none.
    pub leader: NodeId,
}

/// A node without its Raft library.
pub struct Replica {
    id: NodeId,
    proposals: Proposals,
    journal: Journal,
    snapshot: Snapshot,
    /// The log after the snapshot.
    log: Vec<Entry>,
    machine: Machine,
    raft_state: RaftState,
    /// The last entry that is applied.
    applied: u64,
    /// The last entry that is known to be committed.
    commit: u64,
    /// A commit index that is to be written.
    kept_commit: Option<u64>,
    cluster: Cluster,
    /// Requests by the index and term of their entry.
    waiting: BTreeMap<u64, (u64, RequestId)>,
    /// Keys that are read, until the library has confirmed an index for each.
    reads: BTreeMap<RequestId, Key>,
    /// Reads by the index that must be applied.
    confirmed: BTreeMap<(u64, RequestId), Key>,
}

impl Replica {
    /// What its store offers, and that it answers every request while its library decides.
    pub const CAPABILITIES: Capabilities = Capabilities {
        delete: true,
        cas: true,
        append: true,
        calls: Calls::All,
        sessions: true,
        answers: true,
        ..Capabilities::NONE
    };

    /// What a Raft promises with it that bears every network, and restarts.
    pub const CONTRACT: Contract = Contract {
        link: LinkContract::DATAGRAMS,
        restart: RestartContract::Durable,
        capabilities: Self::CAPABILITIES,
        ..Contract::LEAST
    };

    /// Starts on what the disk holds. `None` beside it if the node has no past.
    ///
    /// # Errors
    ///
    /// If the log is damaged, or if it is gone although the node has answered others.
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

    /// The last index of the log.
    #[must_use]
    pub fn last_index(&self) -> u64 {
        self.snapshot.index + self.log.len() as u64
    }

    /// The content of an entry.
    #[must_use]
    pub fn data(&self, index: u64) -> Bytes {
        self.get(index).map(|entry| entry.data.clone()).unwrap_or_default()
    }

    /// Removes the entries after `last` from memory. On the disk they stay until others replace them.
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

    /// Takes what a call of the library has changed, and makes it durable: how the node stands, and its
    /// log, which is now its first `kept` entries and then `entries`.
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
        // Who no longer leads may lose entries. Who leads from now on held those of earlier terms before.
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
            // The journal does not hold the commit index.
            let last_index = self.last_index();
            effects.note(Note::Persisted { term, vote, commit: 0, last_index });
        }
        if of_role(now) != of_role(before) {
            self.settle_changes(now, effects);
            // A node may win, take requests and be deposed between two saves.
            if before.role == Role::Leader || now.role != Role::Leader {
                self.abandon_requests(effects);
            }
        }
    }

    /// Keeps the commit index on the disk, for libraries that want it back ([`Recovered::commit`]). The next
    /// [`Replica::save`] writes it, after the entries that it speaks of.
    pub fn keep_commit(&mut self, index: u64) {
        self.kept_commit = Some(index);
    }

    /// The library knows that the entries up to `index` are committed. It may hand them over later.
    pub fn learn_commit<M>(&mut self, index: u64, effects: &Effects<M>) {
        if index > self.commit {
            self.commit = index;
            effects.note(Note::Commit { index });
        }
    }

    /// The snapshot that takes the place of the beginning of the log; index 0 for none.
    #[must_use]
    pub fn snapshot(&self) -> &Snapshot {
        &self.snapshot
    }

    /// The entry at an index, without its content.
    #[must_use]
    pub fn entry(&self, index: u64) -> Option<EntryMark> {
        self.get(index).map(Entry::mark)
    }

    /// The node's state.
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
