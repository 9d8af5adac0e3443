//! The faults that a disk can inject, their rates, and the records of faults that fired.
//!
//! | Fault | Effect on the operation | Effect on later reads |
//! |---|---|---|
//! | `stall`, `slow` | It takes longer. | None |
//! | `io-error` | It fails with EIO. A write may store a prefix. | They see the prefix. Reads can also fail. |
//! | `sync-keeps` | A sync fails with EIO, and the data stays dirty. | None; a later sync makes the data durable. |
//! | `sync-drops` | A sync fails with EIO, and the data is marked clean. | The data may vanish, at once or in a power failure, even after a later sync. |
//! | `full` | A write fails with ENOSPC after storing what fits. | They see the prefix. |
//! | `lying-sync` | A sync reports success but does nothing. | The data may vanish in a power failure. |
//! | `bit-rot` | | They see a flipped bit. |
//! | `unreadable` | | They fail with EIO until the sector is overwritten. |
//! | `misdirect` | A write goes to the wrong location. | They see old data or zeros, and possibly a damaged sector elsewhere. |
//! | `wipe` | | All files are gone. |
//! | `restore` | | They see older files, or those of another node. |
//!
//! `sync-drops` models the Linux behavior known as *fsyncgate* (Rebello et al., "Can Applications
//! Recover from fsync Failures?", 2020). It doesn't apply to directories, where a failed sync
//! always keeps the changes. File systems journal their metadata, and stop if they can't write the
//! journal.

use std::sync::Arc;

use squall_system::{Effect, EffectKind, FilePath, Nanos};

use super::outcome::OpOutcome;
use crate::rng::{MILLION, hits, mix};

pub use squall_system::DiskFault;

/// The probability of each per-operation fault, in parts per million.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskFaultRates {
    /// The probability that any operation or read fails with EIO.
    pub io_error: u32,
    /// The probability of [`DiskFault::SyncDrops`] for a file sync. For a directory, it acts like
    /// `sync_keeps`.
    pub sync_drops: u32,
    /// The probability of [`DiskFault::SyncKeeps`] for a sync.
    pub sync_keeps: u32,
    /// The probability of [`DiskFault::LyingSync`] for a sync.
    pub lying_sync: u32,
    /// The probability of [`DiskFault::Misdirect`] for a write.
    pub misdirect: u32,
}

/// Describes how a disk misbehaves while a fault is active. The default value has no effect.
#[derive(Clone, Debug)]
pub struct DiskFaultSpec {
    /// The probabilities that operations fail.
    pub rates: DiskFaultRates,
    /// The free space that remains when the fault starts, in bytes. `None` sets no limit.
    pub free_bytes: Option<u64>,
    /// The factor by which latencies are multiplied.
    pub slowdown: u32,
    /// The minimum latency of a sync, in nanoseconds.
    pub min_sync_latency: Nanos,
    /// The files that the rates and latencies apply to, or `None` for all files.
    pub files: Option<PathPrefix>,
}

impl Default for DiskFaultSpec {
    fn default() -> Self {
        DiskFaultSpec {
            rates: DiskFaultRates::default(),
            free_bytes: None,
            slowdown: 1,
            min_sync_latency: 0,
            files: None,
        }
    }
}

/// A record of a disk fault that fired.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InjectedDiskFault {
    /// The kind of fault.
    pub kind: DiskFault,
    /// The ID that the responsible fault was given in [`Disk::set_fault`](super::Disk::set_fault),
    /// or `None` if there was another cause.
    pub fault: Option<u32>,
    /// The affected file or directory. Empty if the fault affected the whole disk.
    pub path: FilePath,
    /// The number of bytes affected. For a failed write, this is the length of the stored prefix.
    pub bytes: u64,
}

impl DiskFaultRates {
    /// Returns the rate of a kind of fault, or 0 if that kind isn't controlled by a rate.
    #[must_use]
    pub fn rate_of(&self, kind: DiskFault) -> u32 {
        match kind {
            DiskFault::IoError => self.io_error,
            DiskFault::SyncDrops => self.sync_drops,
            DiskFault::SyncKeeps => self.sync_keeps,
            DiskFault::LyingSync => self.lying_sync,
            DiskFault::Misdirect => self.misdirect,
            _ => 0,
        }
    }

    /// Asserts that no rate exceeds 100% (1,000,000 ppm).
    pub(super) fn assert_valid(&self) {
        for kind in DiskFault::ALL {
            let rate = self.rate_of(kind);
            assert!(rate <= MILLION, "the {} rate of {rate} ppm exceeds one million", kind.name());
        }
    }

    /// Returns the field-wise maximum of two sets of rates.
    #[must_use]
    pub fn elementwise_max(self, other: DiskFaultRates) -> DiskFaultRates {
        DiskFaultRates {
            io_error: self.io_error.max(other.io_error),
            sync_drops: self.sync_drops.max(other.sync_drops),
            sync_keeps: self.sync_keeps.max(other.sync_keeps),
            lying_sync: self.lying_sync.max(other.lying_sync),
            misdirect: self.misdirect.max(other.misdirect),
        }
    }

    /// Decides an operation's outcome from the random number `word`. If several faults fire, the
    /// first one checked takes precedence.
    pub(super) fn outcome<M>(&self, word: u64, effect: &Effect<M>) -> OpOutcome {
        let fires = |kind| fires(word, kind, self.rate_of(kind));
        let is_sync = effect.is_sync();
        let is_write = matches!(effect, Effect::Append { .. } | Effect::Write { .. });

        if fires(DiskFault::IoError) {
            return OpOutcome::Fails(mix(word));
        }
        if effect.kind() == EffectKind::Sync && fires(DiskFault::SyncDrops) {
            return OpOutcome::SyncDrops { evicts: mix(word) & 1 == 1 };
        }
        if is_sync && (fires(DiskFault::SyncKeeps) || fires(DiskFault::SyncDrops)) {
            return OpOutcome::SyncKeeps;
        }
        if is_sync && fires(DiskFault::LyingSync) {
            return OpOutcome::LyingSync;
        }
        if is_write && fires(DiskFault::Misdirect) {
            return OpOutcome::Misdirected(mix(word));
        }
        OpOutcome::Whole
    }
}

/// Returns `true` if a fault of this `kind` fires, given its probability `rate` and the random
/// number `word`. Each kind derives an independent value from `word`.
pub(super) fn fires(word: u64, kind: DiskFault, rate: u32) -> bool {
    rate > 0 && hits((mix(word ^ (kind as u64 + 1) << 32) >> 32) as u32, rate)
}

/// A pattern that matches the start of a file path, in which `*` matches any sequence of
/// characters.
///
/// For example, `wal` matches `wal-000001`, and `snap*.tmp` matches `snapshot-3.tmp`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PathPrefix(Arc<str>);

impl PathPrefix {
    /// Creates a pattern from its text.
    #[must_use]
    pub fn new(text: &str) -> Self {
        PathPrefix(text.into())
    }

    /// Returns the pattern's text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns whether `path` starts with a match of the pattern.
    #[must_use]
    pub fn matches(&self, path: &str) -> bool {
        let mut parts = self.0.split('*');
        let start = parts.next().unwrap_or_default();
        let Some(mut rest) = path.strip_prefix(start) else { return false };

        for part in parts {
            let Some((_, after)) = rest.split_once(part) else { return false };
            rest = after;
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn star_matches_any_substring() {
        let is_match = |prefix: &str, path| PathPrefix::new(prefix).matches(path);
        assert!(is_match("wal", "wal-000001"));
        assert!(!is_match("wal", "snapshot-3"));
        assert!(!is_match("wal", "old/wal-000001"));
        assert!(is_match("*wal", "old/wal-000001"));
        assert!(is_match("snap*.tmp", "snapshot-3.tmp"));
        assert!(!is_match("snap*.tmp", "snapshot-3"));
        assert!(!is_match("a*b*b", "ab"));
        assert!(is_match("", "wal"));
    }
}
