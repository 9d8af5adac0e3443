//! Snapshots and log compaction.

use bytes::Bytes;
use squall_system::{Effects, Halt, HaltReason, Note, Reply};

use super::{RaftState, Replica, appended};
use crate::journal::{Entry, Journal, Recovered, Snapshot};
use crate::machine::Machine;

impl Replica {
    /// Serializes the current state machine as snapshot data.
    #[must_use]
    pub fn state(&self) -> Bytes {
        self.machine.encode(self.change_before(self.applied)).into()
    }

    /// Takes a snapshot at the applied index and discards the entries that it covers. The snapshot
    /// becomes durable before any effect pushed afterwards. `context` is stored with it for the
    /// library.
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

    /// Installs a snapshot from the leader, followed by the entries in `log`. Both become durable
    /// before any effect pushed afterwards.
    ///
    /// If the log already contains the snapshot's last entry, this only commits up to that entry.
    pub fn install<M>(&mut self, snapshot: Snapshot, log: Vec<Entry>, effects: &Effects<M>) {
        let Snapshot { index, term, .. } = snapshot;
        if self.entry(index).is_some_and(|mark| mark.term == term) {
            // The log already has every entry that the snapshot covers (Raft figure 13, rule 6).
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

/// Restores `machine` from a snapshot, and returns the index of the snapshot's configuration entry.
pub(super) fn restore(machine: &mut Machine, snapshot: &Snapshot) -> Result<u64, Halt> {
    let detail = format!("the state of the snapshot at {} cannot be read", snapshot.index);
    machine.restore(&snapshot.data).ok_or(Halt { reason: HaltReason::Corrupt, detail })
}
