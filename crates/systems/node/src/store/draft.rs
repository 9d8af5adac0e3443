//! A snapshot file that is written piece by piece while the node goes on.
//!
//! It has a temporary name until the log is about to rely on it; a start removes what was left of one. All
//! that concerns the temporary name is submitted ([`Effect::Submit`]), so it happens in its order.

use crc32fast::Hasher;
use raft::eraftpb::ConfState;
use squall_system::{Effect, FileEffect, FilePath};

use super::Effects;
use super::log::Place;
use super::snapshot::{self, CRC_RANGE, DIRECTORY};

/// A snapshot file that is not complete, or that no record of the log names.
pub(crate) struct Draft {
    place: Place,
    path: FilePath,
    crc: Hasher,
    /// What comes before the next piece.
    head: Vec<u8>,
}

impl Draft {
    /// The file of a snapshot up to `place`. `kind` is the ending of its temporary name.
    pub(crate) fn new(place: Place, conf_state: &ConfState, kind: &str) -> Self {
        let path = format!("{DIRECTORY}/{:016x}-{:016x}.{kind}", place.term, place.index).into();
        let head = snapshot::head(place, conf_state);
        let mut crc = Hasher::new();
        crc.update(&head[CRC_RANGE.end..]);
        Draft { place, path, crc, head }
    }

    pub(crate) fn place(&self) -> Place {
        self.place
    }

    /// Writes the next piece of the state, durably.
    pub(crate) fn append(&mut self, data: Vec<u8>) -> Vec<FileEffect> {
        self.crc.update(&data);
        let path = self.path.clone();
        let sync = Effect::Sync { path: path.clone() };
        if self.head.is_empty() {
            return vec![Effect::Append { path, data }, sync];
        }
        let mut first = std::mem::take(&mut self.head);
        first.extend(data);
        // Another file may have been begun under the same name, and given up.
        vec![Effect::Remove { path: path.clone() }, Effect::Append { path, data: first }, sync]
    }

    /// Writes what makes the file valid, durably.
    pub(crate) fn seal(&self) -> Vec<FileEffect> {
        assert!(self.head.is_empty(), "a snapshot without a state is sealed");
        let path = self.path.clone();
        let data = self.crc.clone().finalize().to_le_bytes().to_vec();
        let write = Effect::Write { path: path.clone(), offset: CRC_RANGE.start as u64, data };
        vec![write, Effect::Sync { path }]
    }

    /// Gives the file up.
    pub(crate) fn discard(self) -> Vec<FileEffect> {
        vec![Effect::Remove { path: self.path }]
    }

    /// Gives the file its name, durably. It must be sealed.
    pub(super) fn publish(&self, effects: &Effects) {
        assert!(self.head.is_empty(), "a snapshot without a state gets its name");
        let (from, to) = (self.path.clone(), snapshot::path(self.place));
        effects.push(Effect::Rename { from, to });
        effects.push(Effect::SyncDir { dir: DIRECTORY.into() });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_give_the_same_file_as_the_whole() {
        let conf_state = ConfState { voters: vec![1, 2, 3], ..ConfState::default() };
        let place = Place { index: 300, term: 4 };
        let mut draft = Draft::new(place, &conf_state, "tmp");
        let mut effects = draft.append(b"sta".to_vec());
        effects.extend(draft.append(b"te".to_vec()));
        effects.extend(draft.seal());
        let mut file = Vec::new();
        for effect in effects {
            match effect {
                Effect::Append { data, .. } => file.extend(data),
                Effect::Write { offset, data, .. } => {
                    assert_eq!(snapshot::decode(file.clone(), place), None, "it is not sealed");
                    file[offset as usize..][..data.len()].copy_from_slice(&data);
                }
                _ => {}
            }
        }
        let read = snapshot::decode(file, place).unwrap();
        assert_eq!((&read.data[..], read.conf_state), (&b"state"[..], conf_state));
    }
}
