//! Writing to the store.

use raft::eraftpb::{ConfState, Entry, HardState, Snapshot};
use squall_kit::frame;

use super::item::{self, sorted};
use super::log::{Log, Place};
use super::snapshot::{self, SnapshotFile};
use super::wal::HeaderContent;
use super::{Draft, Effects, SNAPSHOTS_KEPT, Store};
use crate::semantics::CommitMemory;

impl Store {
    /// Durably saves the cluster's initial configuration. Called on the first start of an initial
    /// member.
    ///
    /// # Panics
    ///
    /// Panics if the store is not empty or the configuration has no voters.
    pub fn found(&mut self, conf_state: ConfState) {
        assert!(self.founding.is_none() && self.mark.is_none(), "a node is founded once");
        assert!(self.log.last() == Place::default(), "a node is founded with an empty log");
        assert!(!conf_state.voters.is_empty(), "a cluster is founded without a voter");
        let conf_state = sorted(conf_state);
        let mut record = frame::begin(64);
        item::put_founding(&mut record, &conf_state);
        self.append(record, true);
        self.founding = Some(conf_state.clone());
        self.conf_state = conf_state;
    }

    /// Saves entries and a hard state as one atomic record. If `sync` is true, also makes
    /// everything saved so far durable.
    ///
    /// # Panics
    ///
    /// Panics if the entries are not contiguous, leave a gap after the log or overlap the snapshot,
    /// or if the hard state moves backwards.
    pub fn save(&mut self, entries: Vec<Entry>, hard_state: Option<&HardState>, sync: bool) {
        let is_kept = |state: &&HardState| {
            self.config.semantics.commit.keeps(&self.hard_state, state, !entries.is_empty())
        };
        let hard_state = hard_state.filter(is_kept);
        if !entries.is_empty() || hard_state.is_some() {
            let mut record = frame::begin(item::entries_bytes_max(&entries) + 32);
            if let Some(first) = entries.first() {
                let index = first.index;
                assert!(index > self.snapshot_index(), "entry {index} is in the snapshot");
                item::put_entries(&mut record, &entries);
            }
            if let Some(state) = hard_state {
                item::put_hard_state(&mut record, state);
            }
            self.append(record, false);
            self.log.append(entries);
            if let Some(state) = hard_state {
                self.assert_follows(state);
                self.hard_state = state.clone();
            }
            let (commit, last) = (self.hard_state.commit, self.log.last_index());
            let is_refused = commit > last && !self.config.semantics.hard_state_first;
            assert!(!is_refused, "commit {commit} is saved, but the log ends at {last}");
        }
        if sync {
            self.wal.sync(&self.effects);
        }
    }

    /// Asserts that the term and commit index don't decrease and that a vote doesn't change within
    /// a term (*Raft figure 2*).
    fn assert_follows(&self, new: &HardState) {
        let old = &self.hard_state;
        assert!(new.term >= old.term, "term {} is saved after {}", new.term, old.term);
        let keeps_vote = new.term > old.term || old.vote == 0 || new.vote == old.vote;
        assert!(keeps_vote, "the vote of term {} goes from {} to {}", new.term, old.vote, new.vote);
        assert!(new.commit >= old.commit, "commit {} is saved after {}", new.commit, old.commit);
    }

    /// Asserts that `snapshot index <= commit index <= last index`, that the log connects to the
    /// snapshot, and that the list of snapshot files is consistent.
    pub(super) fn assert_whole(&self) {
        let [snapshot, commit] = [self.snapshot_index(), self.hard_state.commit];
        let [base, last] = [self.log.base().index, self.log.last_index()];
        assert!(base <= snapshot, "the log begins after {base}, the snapshot ends at {snapshot}");
        assert!(commit <= last, "commit {commit} is beyond the last index {last}");
        let forgets = self.config.semantics.commit == CommitMemory::WithEntries;
        assert!(forgets || snapshot <= commit, "snapshot {snapshot} is beyond commit {commit}");
        let is_sorted = self.files.is_sorted_by(|a, b| a.index <= b.index);
        assert!(is_sorted, "the oldest snapshot is not the first of {:?}", self.files);
        let count = self.files.len();
        assert!(count <= SNAPSHOTS_KEPT, "{count} snapshots are kept, of {SNAPSHOTS_KEPT}");
        let newest = self.files.last().copied();
        assert!(newest == self.mark, "{newest:?} is the newest file, but {:?} is noted", self.mark);
        let terms = self.mark.map(|mark| (mark.term, self.log.term(mark.index)));
        let is_ours = terms.is_none_or(|(term, own)| own == Some(term));
        assert!(is_ours, "the snapshot and the log have the terms {terms:?} at {snapshot}");
    }

    /// Durably replaces the log with a leader's snapshot, followed by `entries`, and saves the hard
    /// state.
    ///
    /// # Panics
    ///
    /// Panics if `entries` don't follow the snapshot, or if the snapshot is not newer than the
    /// current one.
    pub fn install_snapshot(
        &mut self,
        snapshot: &Snapshot,
        entries: Vec<Entry>,
        hard_state: Option<&HardState>,
    ) {
        self.install(snapshot, None, entries, hard_state);
    }

    /// Implements [`Store::install_snapshot`]. If the snapshot arrived in chunks, `draft` is its
    /// file.
    ///
    /// Returns the queue position from which the effects only delete obsolete files, and so can run
    /// in the background.
    pub(crate) fn install(
        &mut self,
        snapshot: &Snapshot,
        draft: Option<Draft>,
        entries: Vec<Entry>,
        hard_state: Option<&HardState>,
    ) -> usize {
        let metadata = snapshot.get_metadata();
        let place = Place { index: metadata.index, term: metadata.term };
        assert!(place.index > self.snapshot_index(), "snapshot {} is old", place.index);
        let conf_state = sorted(metadata.get_conf_state().clone());
        if self.config.semantics.hard_state_first && hard_state.is_some() {
            self.save(Vec::new(), hard_state, true);
        }
        let mut record = frame::begin(item::entries_bytes_max(&entries) + 64);
        item::put_install(&mut record, place);
        item::put_entries(&mut record, &entries);
        if let Some(state) = hard_state {
            item::put_hard_state(&mut record, state);
        }
        self.append_mark(record, |effects| match draft {
            Some(draft) => draft.publish(effects),
            None => {
                let (conf_state, data) = (conf_state.clone(), snapshot.data.clone());
                let Place { index, term } = place;
                snapshot::write(effects, &SnapshotFile { index, term, conf_state, data });
            }
        });
        self.log = Log::new(place);
        self.log.append(entries);
        if let Some(state) = hard_state {
            self.assert_follows(state);
            self.hard_state = state.clone();
        }
        self.hard_state.commit = self.hard_state.commit.max(place.index);
        self.conf_state = conf_state;
        let marked = self.effects.len();
        self.note_snapshot(place);
        marked
    }

    /// Durably writes a local snapshot, records it in the WAL, and removes obsolete snapshots.
    ///
    /// # Panics
    ///
    /// Panics if the snapshot is not newer than the current one, or if its last entry is not in the
    /// log.
    pub fn take_snapshot(&mut self, snapshot: &SnapshotFile) {
        self.mark_snapshot(snapshot.place(), |effects| snapshot::write(effects, snapshot));
    }

    /// Works like [`Store::take_snapshot`] for a snapshot that was written in chunks.
    ///
    /// Returns the queue position from which the effects only delete obsolete files, and so can run
    /// in the background.
    pub(crate) fn take_draft(&mut self, draft: &Draft) -> usize {
        self.mark_snapshot(draft.place(), |effects| draft.publish(effects))
    }

    fn mark_snapshot(&mut self, place: Place, write: impl FnOnce(&Effects)) -> usize {
        assert!(place.index > self.snapshot_index(), "snapshot {} is old", place.index);
        assert!(
            self.log.term(place.index) == Some(place.term),
            "snapshot {} of term {} is not of this log",
            place.index,
            place.term
        );
        let mut record = frame::begin(32);
        item::put_mark(&mut record, place);
        self.append_mark(record, write);
        let marked = self.effects.len();
        self.note_snapshot(place);
        marked
    }

    /// Makes a snapshot file durable with `write`, and then syncs the WAL record that refers to it.
    fn append_mark(&mut self, record: Vec<u8>, write: impl FnOnce(&Effects)) {
        if self.config.semantics.mark_before_snapshot {
            self.append(record, true);
            write(&self.effects);
        } else {
            write(&self.effects);
            self.append(record, true);
        }
    }

    /// Drops the entries before `first_index` from memory, and deletes the WAL segments that are no
    /// longer needed.
    ///
    /// # Panics
    ///
    /// Panics if that would drop an entry that the snapshot doesn't cover.
    pub fn compact(&mut self, first_index: u64) {
        assert!(
            first_index <= self.snapshot_index() + 1,
            "compaction to {first_index} beyond snapshot {}",
            self.snapshot_index()
        );
        self.log.compact(first_index);
        if let Some(mark) = self.mark {
            self.wal.release(&self.effects, mark, self.log.first_index());
        }
    }

    /// Appends a record to the WAL, starting a new segment first if the current one is full.
    fn append(&mut self, record: Vec<u8>, sync: bool) {
        if self.wal.position() >= self.config.segment_bytes {
            self.cut_segment();
        }
        self.wal.append(&self.effects, record);
        if sync {
            self.wal.sync(&self.effects);
        }
    }

    pub(super) fn cut_segment(&mut self) {
        let content = HeaderContent {
            last: self.log.last(),
            hard_state: &self.hard_state,
            mark: self.mark,
            founding: self.founding.as_ref(),
        };
        self.wal.cut(&self.effects, &content);
    }

    /// Makes a durable, recorded snapshot the current one, and removes obsolete snapshot files.
    fn note_snapshot(&mut self, place: Place) {
        let old = self.snapshot_index();
        assert!(place.index > old, "snapshot {} is recorded after {old}", place.index);
        self.mark = Some(place);
        self.files.retain(|&file| file != place);
        self.files.push(place);
        let surplus = self.files.len().saturating_sub(SNAPSHOTS_KEPT);
        for file in self.files.drain(..surplus) {
            self.effects.push(squall_system::Effect::Remove { path: snapshot::path(file) });
        }
        self.assert_whole();
    }
}
