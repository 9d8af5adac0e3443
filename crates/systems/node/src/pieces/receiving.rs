//! The receiving side of a chunked snapshot.

use std::collections::VecDeque;

use raft::eraftpb::Snapshot;
use squall_kit::machine::Machine;
use squall_kit::stream::StateReader;
use squall_system::FileEffect;

use super::{PiecePlace, Progress};
use crate::store::{Draft, Place};

/// Receives a chunked snapshot, streaming each chunk into both a temporary file and a new state
/// machine.
pub(crate) struct Receiving {
    /// The snapshot's metadata, with no data.
    snapshot: Snapshot,
    draft: Draft,
    state: StateReader,
    /// The number of bytes received.
    arrived: u64,
    /// Whether the last chunk has been received.
    has_ended: bool,
    /// The writes in flight, each as its submission token and end offset.
    unsaved: VecDeque<(u64, u64)>,
    /// The number of bytes that are durable.
    durable: u64,
}

/// A fully received snapshot, waiting for the library to install it.
pub(crate) struct Arrived {
    pub(crate) draft: Draft,
    pub(crate) conf_index: u64,
    pub(crate) machine: Machine,
}

impl Receiving {
    /// Starts receiving the snapshot described by `snapshot`, whose data must be empty.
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

    pub(crate) fn about(&self) -> Place {
        self.draft.place()
    }

    /// Accepts the next chunk and returns the effects that write it, to be submitted with `token`.
    ///
    /// # Errors
    ///
    /// If the chunk is a duplicate or out of order, returns the report to send to the leader.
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

    /// Handles a completed submission. Returns the number of durable bytes, or `None` if the token
    /// belongs to something else.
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

    /// Returns whether every chunk has been received and is durable.
    pub(crate) fn is_complete(&self) -> bool {
        self.has_ended && self.unsaved.is_empty()
    }

    /// Returns the metadata for the library and the restored state, which is `None` if the data was
    /// invalid.
    pub(crate) fn finish(self) -> (Snapshot, Option<Arrived>) {
        assert!(self.has_ended, "a snapshot is installed without its last piece");
        assert_eq!(self.durable, self.arrived, "a snapshot is installed before it is durable");
        let Receiving { snapshot, draft, state, .. } = self;
        let arrived = state.finish();
        let arrived = arrived.map(|(conf_index, machine)| Arrived { draft, conf_index, machine });
        (snapshot, arrived)
    }

    /// Returns the effects that remove the temporary file.
    pub(crate) fn discard(self) -> Vec<FileEffect> {
        self.draft.discard()
    }
}
