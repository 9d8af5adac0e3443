//! The journal of a file system's metadata.
//!
//! The journal is one file on the simulated disk, with one line per record. Each line has a
//! checksum that also covers all earlier lines, and recovery stops at the first invalid line. A
//! power failure therefore preserves a prefix of the changes, as on ext4.

use serde::{Deserialize, Serialize};
use squall_system::{Effect, FileEffect};

/// The journal's path on the simulated disk.
pub(super) const PATH: &str = "fs-journal";

pub(super) type InodeId = u64;

/// A directory entry: the directory, and the name within it.
pub(super) type Entry = (InodeId, String);

/// A change to the file system's metadata.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Record {
    /// The node has been set up, and has started. This record is synced at once, so that its
    /// absence proves that the disk was lost.
    Mount,
    /// A file or directory was created. `stored` is the path of its contents on the simulated disk.
    Create {
        entry: Entry,
        inode: InodeId,
        mode: u32,
        stored: String,
    },
    Link {
        entry: Entry,
        inode: InodeId,
    },
    Unlink {
        entry: Entry,
    },
    Rename {
        from: Entry,
        to: Entry,
        inode: InodeId,
    },
    /// A file was truncated, or extended with a hole.
    Resize {
        inode: InodeId,
        len: u64,
    },
    SetMode {
        inode: InodeId,
        mode: u32,
    },
}

impl Record {
    /// Returns the directory whose sync makes this record durable under strict rules, if the record
    /// changes a name.
    pub(super) fn directory(&self) -> Option<InodeId> {
        match self {
            Record::Create { entry, .. }
            | Record::Link { entry, .. }
            | Record::Unlink { entry }
            | Record::Rename { to: entry, .. } => Some(entry.0),
            Record::Mount | Record::Resize { .. } | Record::SetMode { .. } => None,
        }
    }
}

pub(super) struct Journal {
    /// The number of records.
    pub(super) len: u64,
    /// The valid lines.
    text: String,
    /// The length of the prefix that is known to be durable.
    synced: usize,
    /// Whether a failed sync may have marked some lines as clean without writing them.
    needs_rewrite: bool,
    /// The node's incarnation. It is part of each line, so that repeating a lost record cannot
    /// revive the stale records behind it.
    incarnation: u64,
    checksum: u32,
}

impl Journal {
    /// Returns the journal whose file contains `bytes`, and its valid records.
    pub(super) fn recover(bytes: &[u8], incarnation: u64) -> (Journal, Vec<Record>) {
        let mut journal = Journal {
            len: 0,
            text: String::new(),
            synced: 0,
            needs_rewrite: true,
            incarnation,
            checksum: 0,
        };
        let parse = |line: &[u8]| {
            let line = str::from_utf8(line).ok()?;
            let (checksum, rest) = line.split_once(' ')?;
            let record = serde_json::from_str(rest.split_once(' ')?.1).ok()?;
            (checksum == format!("{:08x}", journal.checksum_with(rest))).then(|| {
                journal.push(line);
                record
            })
        };
        let records = bytes.split_inclusive(|byte| *byte == b'\n').map_while(parse).collect();
        (journal, records)
    }

    fn checksum_with(&self, text: &str) -> u32 {
        let mut hasher = crc32fast::Hasher::new_with_initial(self.checksum);
        hasher.update(text.as_bytes());
        hasher.finalize()
    }

    fn line(&self, record: &Record) -> String {
        let record = serde_json::to_string(record).expect("a record is valid JSON");
        let rest = format!("{} {record}\n", self.incarnation);
        format!("{:08x} {rest}", self.checksum_with(&rest))
    }

    fn push(&mut self, line: &str) {
        self.checksum = self.checksum_with(line);
        self.text.push_str(line);
        self.len += 1;
    }

    /// Returns the effect that appends `record`. Call [`appended`](Self::appended) if it succeeds.
    pub(super) fn append(&self, record: &Record) -> FileEffect {
        let (offset, data) = (self.text.len() as u64, self.line(record).into_bytes());
        Effect::Write { path: PATH.into(), offset, data }
    }

    pub(super) fn appended(&mut self, record: &Record) {
        self.push(&self.line(record));
    }

    /// Returns the effects that make all records durable. Call [`committed`](Self::committed)
    /// afterward.
    pub(super) fn commit(&self) -> Vec<FileEffect> {
        let (offset, data) = (self.synced as u64, &self.text.as_bytes()[self.synced..]);
        let mut effects = Vec::new();
        if !data.is_empty() {
            if self.needs_rewrite {
                effects.push(Effect::Write { path: PATH.into(), offset, data: data.to_vec() });
            }
            effects.push(Effect::Sync { path: PATH.into() });
        }
        effects
    }

    pub(super) fn committed(&mut self, is_successful: bool) {
        self.needs_rewrite = !is_successful;
        if is_successful {
            self.synced = self.text.len();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recovery_keeps_a_prefix_and_never_revives_stale_records() {
        let resize = |len| Record::Resize { inode: 5, len };
        let (mut first, _) = Journal::recover(&[], 0);
        (1..=3).for_each(|len| first.appended(&resize(len)));
        let mut bytes = first.text.into_bytes();
        assert_eq!(Journal::recover(&bytes, 1).1.len(), 3);

        let line = bytes.len() / 3;
        bytes[line..2 * line].fill(0);
        let (second, records) = Journal::recover(&bytes, 1);
        assert_eq!(records.len(), 1);

        bytes[line..2 * line].copy_from_slice(second.line(&resize(2)).as_bytes());
        assert_eq!(Journal::recover(&bytes, 2).1.len(), 2);
    }
}
