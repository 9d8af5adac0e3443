//! A snapshot that arrives at a follower: its file and its state so far.

use std::collections::VecDeque;

use raft::eraftpb::Snapshot;
use squall_kit::machine::Machine;
use squall_kit::stream::StateReader;
use squall_system::FileEffect;

use super::{PiecePlace, Progress};
use crate::store::{Draft, Place};

/// A snapshot that arrives.
pub(crate) struct Receiving {
    /// Without the state.
    snapshot: Snapshot,
    draft: Draft,
    state: StateReader,
    /// Bytes that have arrived.
    arrived: u64,
    /// Whether the last piece has.
    has_ended: bool,
    /// What is under way to the disk: the name of the submission, and the bytes up to its end.
    unsaved: VecDeque<(u64, u64)>,
    /// Bytes that are durable.
    durable: u64,
}

/// A snapshot that has arrived, until the library takes it.
pub(crate) struct Arrived {
    pub(crate) draft: Draft,
    pub(crate) conf_index: u64,
    pub(crate) machine: Machine,
}

impl Receiving {
    /// Nothing has arrived yet. `snapshot` has no state.
    pub(crate) fn new(snapshot: Snapshot, state: StateReader) -> Self {
        assert!(snapshot.data.is_empty(), "a piece is left in the snapshot");
        let metadata = snapshot.get_metadata();
        let place = Place { index: metadata.index, term: metadata.term };
        Receiving {
            draft: Draft::new(place, metadata.get_conf_state(), "part"),
            state,
            snapshot,
            arrived: 0,
            has_ended: false,
            unsaved: VecDeque::new(),
            durable: 0,
        }
    }

    /// Which snapshot it is.
    pub(crate) fn about(&self) -> Place {
        self.draft.place()
    }

    /// Takes the next piece, and returns what writes it under the name `token`.
    ///
    /// # Errors
    ///
    /// If the piece is not the next one: how far the snapshot has come.
    pub(crate) fn take(
        &mut self,
        place: PiecePlace,
        data: Vec<u8>,
        token: u64,
    ) -> Result<Vec<FileEffect>, Progress> {
        if place.offset > self.arrived {
            return Err(Progress::Missing(self.arrived));
        }
        if place.offset < self.arrived || self.has_ended {
            return Err(Progress::Durable(self.durable));
        }
        self.arrived += data.len() as u64;
        self.has_ended = place.is_last;
        self.state.push(&data);
        let mut files = self.draft.append(data);
        if place.is_last {
            files.extend(self.draft.seal());
        }
        let last = self.unsaved.back().map(|(last, _)| *last);
        assert!(last < Some(token), "submission {token} comes after {last:?}");
        self.unsaved.push_back((token, self.arrived));
        Ok(files)
    }

    /// A submission has ended. Returns how many bytes are durable, if it was one of these.
    pub(crate) fn saved(&mut self, token: u64) -> Option<u64> {
        let (first, durable) = *self.unsaved.front()?;
        if first != token {
            return None;
        }
        self.unsaved.pop_front();
        let open = self.durable..=self.arrived;
        assert!(open.contains(&durable), "{durable} bytes are durable, outside of {open:?}");
        self.durable = durable;
        Some(durable)
    }

    /// Whether all of it is durable.
    pub(crate) fn is_complete(&self) -> bool {
        self.has_ended && self.unsaved.is_empty()
    }

    /// The library's part of it, and the node's, unless the bytes were not those of a state.
    pub(crate) fn finish(self) -> (Snapshot, Option<Arrived>) {
        assert!(self.has_ended, "a snapshot is installed without its last piece");
        assert_eq!(self.durable, self.arrived, "a snapshot is installed before it is durable");
        let Receiving { snapshot, draft, state, .. } = self;
        let arrived = state.finish();
        let arrived = arrived.map(|(conf_index, machine)| Arrived { draft, conf_index, machine });
        (snapshot, arrived)
    }

    /// What removes its file.
    pub(crate) fn discard(self) -> Vec<FileEffect> {
        self.draft.discard()
    }
}
