//! Snapshots: the state in place of the log that led to it (*Raft §7*).

use bytes::Bytes;
use squall_system::{Effects, Halt, HaltReason, Note, Reply};

use super::{RaftState, Replica, appended};
use crate::journal::{Entry, Journal, Recovered, Snapshot};
use crate::machine::Machine;

impl Replica {
    /// The state now, as a snapshot holds it.
    #[must_use]
    pub fn state(&self) -> Bytes {
        self.machine.encode(self.change_before(self.applied)).into()
    }

    /// Takes a snapshot of the state, which takes the place of the log that was applied. It is durable
    /// before anything that is pushed later.
    pub fn take_snapshot<M>(&mut self, context: Bytes, effects: &Effects<M>) -> Snapshot {
        let index = self.applied;
        let term = self.entry(index).map_or(self.snapshot.term, |mark| mark.term);
        let data = self.state();
        self.cluster.in_snapshot = self.change_before(self.applied);
        self.log.drain(..(index - self.snapshot.index) as usize);
        self.snapshot = Snapshot { index, term, context, data };
        self.begin_journal(effects);
        effects.note(Note::SnapshotTaken { index, term, digest: self.machine.digest() });
        effects.note(Note::Compact { first_index: index + 1 });
        self.snapshot.clone()
    }

    /// Takes the state of a leader's snapshot, and the log that the library has after it. It is durable
    /// before anything that is pushed later.
    pub fn install<M>(&mut self, snapshot: Snapshot, log: Vec<Entry>, effects: &Effects<M>) {
        let Snapshot { index, term, .. } = snapshot;
        if self.entry(index).is_some_and(|mark| mark.term == term) {
            // The node has the log that led to it.
            return self.commit(index, effects);
        }
        match restore(&mut self.machine, &snapshot) {
            Ok(members_index) => self.cluster.in_snapshot = members_index,
            Err(halt) => return effects.halt(halt),
        }
        (self.snapshot, self.log) = (snapshot, log);
        (self.applied, self.commit) = (index, index);
        effects.note(Note::SnapshotInstalled { index, term, digest: self.machine.digest() });
        for (index, entry) in (index + 1..).zip(&self.log) {
            effects.note(appended(index, entry));
        }
        self.begin_journal(effects);
        for (_, request) in std::mem::take(&mut self.waiting).into_values() {
            effects.reply(request, Reply::Unknown("a snapshot replaced the entry"));
        }
        self.answer_reads(effects);
    }

    fn begin_journal<M>(&mut self, effects: &Effects<M>) {
        let RaftState { term, vote, .. } = self.raft_state;
        let (snapshot, log) = (self.snapshot.clone(), self.log.clone());
        let now = Recovered { term, vote, commit: 0, snapshot, log };
        self.journal = Journal::begin(&now, effects);
        let last_index = self.last_index();
        effects.note(Note::Persisted { term, vote, commit: 0, last_index });
    }
}

/// Gives a machine the state of a snapshot, and returns the entry that made the members in it.
pub(super) fn restore(machine: &mut Machine, snapshot: &Snapshot) -> Result<u64, Halt> {
    let detail = format!("the state of the snapshot at {} cannot be read", snapshot.index);
    machine.restore(&snapshot.data).ok_or(Halt { reason: HaltReason::Corrupt, detail })
}
