//! Writing chunked snapshots.

use squall_system::Note;

use crate::pieces::{BACKGROUND, Taking};
use crate::raft_node::RaftNode;
use crate::store::{Draft, Effects};

impl RaftNode {
    /// Allocates a token for a background submission.
    pub(crate) fn next_submission(&mut self) -> u64 {
        self.pieces.last_submission += 1;
        BACKGROUND | self.pieces.last_submission
    }

    /// Starts writing a snapshot of the current state in chunks.
    pub(crate) fn begin_taking(&mut self, draft: Draft, effects: &Effects) {
        assert!(self.pieces.taking.is_none(), "two snapshots of the own state are written");
        let (state, digest) = (self.machine.writer(self.conf.index), self.machine.digest());
        self.go_on_taking(Taking { draft, state, is_sealed: false, digest, token: 0 }, effects);
    }

    fn go_on_taking(&mut self, mut taking: Taking, effects: &Effects) {
        assert!(!taking.is_sealed, "a snapshot goes on after its checksum");
        taking.token = self.next_submission();
        taking.is_sealed = taking.state.has_ended();
        let files = if taking.is_sealed {
            taking.draft.seal()
        } else {
            taking.draft.append(taking.state.next(self.piece_bytes()))
        };
        effects.submit(taking.token, files);
        self.pieces.taking = Some(taking);
    }

    /// Handles the completion of a background submission: continues or finishes the local snapshot,
    /// or acknowledges a received chunk.
    pub(crate) fn snapshot_saved(&mut self, token: u64, effects: &Effects) {
        assert!(
            token & !BACKGROUND <= self.pieces.last_submission,
            "{token:x} was never submitted"
        );
        let Some(taking) = self.pieces.taking.take_if(|taking| taking.token == token) else {
            return self.piece_saved(token, effects);
        };
        if !taking.is_sealed {
            return self.go_on_taking(taking, effects);
        }
        let Taking { draft, digest, .. } = taking;
        let (index, term) = (draft.place().index, draft.place().term);
        if index <= self.raw.store().snapshot_index() {
            // A newer snapshot from the leader was installed in the meantime.
            return effects.submit(self.next_submission(), draft.discard());
        }
        assert!(index <= self.raw.raft.raft_log.committed, "snapshot {index} is not committed");
        let marked = self.raw.mut_store().take_draft(&draft);
        effects.submit_since(marked, self.next_submission());
        effects.note(Note::SnapshotTaken { index, term, digest });
        self.compact(index, effects);
    }
}
