//! Snapshot files that are written in chunks.

use crc32fast::Hasher;
use raft::eraftpb::ConfState;
use squall_system::{Effect, FileEffect, FilePath};

use super::Effects;
use super::log::Place;
use super::snapshot::{self, CRC_RANGE, DIRECTORY};

/// A snapshot file that is written in chunks under a temporary name.
///
/// The file is renamed just before the WAL records it, and recovery removes any that are left over.
/// All writes to it are background submissions ([`Effect::Submit`]), which keeps them in order.
pub(crate) struct Draft {
    place: Place,
    path: FilePath,
    crc: Hasher,
    /// The file header, until it is written together with the first chunk.
    head: Vec<u8>,
}

impl Draft {
    /// Prepares a temporary file for a snapshot, with `kind` as its extension.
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

    /// Returns the effects that append and sync the next chunk.
    pub(crate) fn append(&mut self, data: Vec<u8>) -> Vec<FileEffect> {
        self.crc.update(&data);
        let path = self.path.clone();
        let sync = Effect::Sync { path: path.clone() };
        if self.head.is_empty() {
            return vec![Effect::Append { path, data }, sync];
        }
        let mut first = std::mem::take(&mut self.head);
        first.extend(data);
        // An abandoned earlier attempt may have left a file with this name.
        vec![Effect::Remove { path: path.clone() }, Effect::Append { path, data: first }, sync]
    }

    /// Returns the effects that write and sync the checksum, which makes the file valid.
    pub(crate) fn seal(&self) -> Vec<FileEffect> {
        assert!(self.head.is_empty(), "a snapshot without a state is sealed");
        let path = self.path.clone();
        let data = self.crc.clone().finalize().to_le_bytes().to_vec();
        let write = Effect::Write { path: path.clone(), offset: CRC_RANGE.start as u64, data };
        vec![write, Effect::Sync { path }]
    }

    /// Returns the effects that remove the file.
    pub(crate) fn discard(self) -> Vec<FileEffect> {
        vec![Effect::Remove { path: self.path }]
    }

    /// Renames the sealed file to its final name and syncs the directory.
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
