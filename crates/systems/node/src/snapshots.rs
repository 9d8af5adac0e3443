//! Taking, sending and installing snapshots, and compacting the log (*Raft §7*).
//!
//! A small state is handled in a single step. A state larger than `snapshot-chunk-bytes` is
//! processed in chunks, from a copy-on-write view, so that the node never stalls for longer than
//! one chunk:
//!
//! * **Taking**: each chunk is submitted in the background when the previous one is durable.
//! * **Sending**: a few chunks are in flight at a time. The transfer ends when the library sees
//!   that the follower has caught up. It fails if the follower restarts or makes no progress for
//!   `snapshot_patience` election timeouts, and the next attempt uses a fresh snapshot.
//! * **Receiving**: each chunk is streamed into a temporary file and a new state machine. The
//!   library is given the metadata when all chunks are durable.

use bytes::Bytes;
use raft::eraftpb::Snapshot;
use squall_system::{HaltReason, Note};

use crate::conf::Conf;
use crate::config::Config;
use crate::format;
use crate::pieces::Arrived;
use crate::raft_node::RaftNode;
use crate::store::{Draft, Effects, Place, SnapshotFile};

/// The approximate number of log bytes dropped per turn after a large snapshot.
const COMPACTED_BYTES: u64 = 4 << 20;

/// An error indicating that the node has halted.
pub(crate) struct Halted;

impl RaftNode {
    /// Restores the state machine from a leader's snapshot. Returns its temporary file if it
    /// arrived in chunks.
    ///
    /// # Errors
    ///
    /// Halts the node and returns an error if the snapshot data is invalid.
    pub(crate) fn install(
        &mut self,
        snapshot: &Snapshot,
        effects: &Effects,
    ) -> Result<Option<Draft>, Halted> {
        let metadata = snapshot.get_metadata();
        let (index, term) = (metadata.index, metadata.term);
        assert!(
            index > self.applied,
            "snapshot {index} is installed, but {} is applied",
            self.applied
        );
        let (conf_index, draft) = match self.pieces.arrived.take() {
            Some(Arrived { draft, conf_index, machine }) => {
                let place = draft.place();
                assert!(place == Place { index, term }, "{place:?} has arrived, not {index}");
                self.machine = machine;
                (Some(conf_index), Some(draft))
            }
            None => {
                let state = format::read(&snapshot.data);
                (state.and_then(|state| self.machine.restore(&state)), None)
            }
        };
        let Some(conf_index) = conf_index else {
            let detail = format!("the leader's snapshot {index} holds no state");
            self.halt(HaltReason::Inconsistent, detail, effects);
            return Err(Halted);
        };
        let commit = self.raw.raft.raft_log.committed;
        assert!(index <= commit, "snapshot {index} is installed, but the commit is {commit}");
        (self.applied, self.reported.last_index) = (index, index);
        self.applied_bytes = 0;
        self.waiting.clear();
        effects.note(Note::SnapshotInstalled { index, term, digest: self.machine.digest() });
        let conf = Conf::new(conf_index, metadata.get_conf_state().clone());
        self.enter_conf(conf, effects);
        self.give_up_covered(index, effects);
        Ok(draft)
    }

    /// If the library asked for a snapshot, builds one from the current state and sends it to the
    /// lagging followers right away. It is not cached, because compaction would soon make it
    /// useless.
    pub(crate) fn offer_snapshot(&mut self) {
        if !self.raw.mut_store().take_snapshot_request() || !self.leads() {
            return;
        }
        assert!(!self.conf.is_empty(), "n{} leads and knows no member", self.id);
        let mut snapshot = Snapshot::default();
        if self.is_large() {
            self.pieces.offered = Some(self.machine.writer(self.conf.index));
        } else {
            snapshot.data = self.state();
        }
        let term = self.raw.raft.raft_log.term(self.applied).expect("the applied entry is known");
        let metadata = snapshot.mut_metadata();
        (metadata.index, metadata.term) = (self.applied, term);
        metadata.set_conf_state(self.conf.state.clone());
        self.raw.mut_store().set_outgoing(Some(snapshot));
        let first_index = self.raw.raft.raft_log.first_index();
        let lagging = self.raw.raft.prs().iter().filter(|(id, progress)| {
            **id != self.id && progress.next_idx < first_index && !progress.is_paused()
        });
        let mut lagging: Vec<u64> = lagging.map(|(id, _)| *id).collect();
        lagging.sort_unstable();
        for id in lagging {
            self.raw.raft.send_append(id);
        }
        self.raw.mut_store().set_outgoing(None);
        let _ = self.raw.mut_store().take_snapshot_request();
    }

    /// Takes a snapshot and compacts the log if one is due. Corresponds to `maybeTriggerSnapshot`
    /// in etcd's raftexample.
    pub(crate) fn take_snapshot(&mut self, effects: &Effects) {
        if !self.is_snapshot_due() {
            return;
        }
        self.applied_bytes = 0;
        let label = self.config.semantics.label;
        let index = label.of(self.applied, self.raw.raft.raft_log.committed);
        let term = self.raw.raft.raft_log.term(index).expect("the applied entry is in the log");
        let conf_state = self.conf.state.clone();
        if self.is_large() {
            let draft = Draft::new(Place { index, term }, &conf_state, "tmp");
            return self.begin_taking(draft, effects);
        }
        let data = self.state();
        self.raw.mut_store().take_snapshot(&SnapshotFile { index, term, conf_state, data });
        effects.note(Note::SnapshotTaken { index, term, digest: self.machine.digest() });
        self.compact(index, effects);
    }

    /// Serializes the whole state as snapshot data.
    fn state(&self) -> Bytes {
        format::write(self.config.format, self.machine.encode(self.conf.index)).into()
    }

    /// Returns whether snapshots of the current state are written and sent in chunks.
    fn is_large(&self) -> bool {
        self.config.format > 1 && self.machine.bytes() > self.config.snapshot_piece_bytes
    }

    /// Compacts the log after a snapshot at `index`, retaining some entries for slow followers.
    pub(crate) fn compact(&mut self, index: u64, effects: &Effects) {
        let Config { catch_up_entries, catch_up_bytes, .. } = self.config;
        let by_entries = index.saturating_sub(catch_up_entries.max(1)) + 1;
        let by_bytes = self.raw.store().first_within(index, catch_up_bytes).min(index);
        let first_index = self.needed_by_followers(by_entries.max(by_bytes));
        if self.is_large() {
            self.pieces.first_kept = first_index;
            return;
        }
        let store = self.raw.mut_store();
        if first_index > store.first_index() {
            store.compact(first_index);
            let (first, last) = (store.first_index(), store.last_index());
            assert!(first <= index && index <= last, "{first}..={last} lacks the snapshot {index}");
            effects.note(Note::Compact { first_index });
        }
    }

    /// Performs one step of incremental compaction after a large snapshot. Dropping millions of
    /// entries and thousands of files at once would stall the node.
    pub(crate) fn compact_further(&mut self, effects: &Effects) {
        let store = self.raw.mut_store();
        if self.pieces.first_kept <= store.first_index() {
            return;
        }
        let first_index = store.first_after(COMPACTED_BYTES).min(self.pieces.first_kept);
        let from = effects.len();
        store.compact(first_index);
        effects.submit_since(from, self.next_submission());
        effects.note(Note::Compact { first_index });
    }

    /// Lowers the compaction point `first_index` to the first entry that a connected follower
    /// needs, unless those entries are larger than both the state and `catch_up_bytes`.
    ///
    /// Without this, a follower that has just received a large snapshot could immediately need
    /// another.
    fn needed_by_followers(&self, first_index: u64) -> u64 {
        let bytes = self.config.catch_up_bytes;
        if bytes == u64::MAX || !self.leads() {
            return first_index;
        }
        let followers = self.raw.raft.prs().iter();
        let connected =
            followers.filter(|(id, _)| **id != self.id && !self.unreachable.contains(**id));
        let held = connected.map(|(_, progress)| progress.matched.max(progress.pending_snapshot));
        let needed = held.min().map_or(first_index, |held| held + 1).min(first_index);
        let store = self.raw.store();
        let affordable = store.first_within(store.last_index(), bytes.max(self.machine.bytes()));
        if needed >= affordable { needed } else { first_index }
    }

    /// Returns whether enough has been applied since the last snapshot to take a new one.
    fn is_snapshot_due(&self) -> bool {
        let Config { snapshot_every, snapshot_bytes, .. } = self.config;
        let is_long = self.applied >= self.raw.store().snapshot_index() + snapshot_every;
        if self.pieces.taking.is_some() {
            return false;
        }
        if snapshot_every == 0 || snapshot_bytes == u64::MAX {
            return snapshot_every > 0 && is_long;
        }
        let is_due = is_long || self.applied_bytes >= snapshot_bytes;
        is_due && self.applied_bytes >= self.machine.bytes() / 2
    }

    /// Returns the tick at which a snapshot sent now will be considered lost.
    pub(crate) fn snapshot_deadline(&self) -> u64 {
        match u64::from(self.config.snapshot_patience) {
            0 => u64::MAX,
            timeouts => self.ticks + timeouts * u64::from(self.config.election_ticks),
        }
    }
}
