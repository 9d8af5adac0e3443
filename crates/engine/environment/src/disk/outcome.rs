//! Random decisions about a disk operation: how far it executes, and how much of its data survives
//! a power failure.

use squall_system::Nanos;

use super::DiskOptions;
use crate::rng::{RngStream, hits, mix, scale_to_bound};

/// The four random numbers that decide the outcome of one disk operation. They are stored with each
/// unsynced change until the change is synced or the power fails.
#[derive(Clone, Copy, Debug)]
pub(super) struct OpRandomness {
    /// Decides whether the change survives a power failure, is torn or is lost.
    pub(super) survive: u64,
    /// Decides which sectors of a torn write survive, and whether an interrupted sync makes the
    /// change durable.
    pub(super) sectors: u64,
    /// Decides how far the operation gets if the node crashes during it.
    pub(super) interruption: u64,
    /// Decides which faults fire.
    pub(super) fault: u64,
}

/// The position of an operation in its disk's history, and its random numbers.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stamp {
    /// The number of operations up to and including this one.
    pub(super) sequence: u64,
    pub(super) time: Nanos,
    pub(super) randomness: OpRandomness,
}

/// How a disk operation turns out: it completes normally, is interrupted by a crash, or hits a
/// fault.
#[derive(Clone, Copy, Debug)]
pub(super) enum OpOutcome {
    /// The operation executes normally.
    Whole,
    /// The node crashes during the operation. The random bits decide how far it gets.
    Interrupted(u64),
    /// The operation fails with EIO. For a write, the random value decides whether a prefix of the
    /// data is stored before the failure.
    Fails(u64),
    /// A sync fails, and the data stays dirty.
    SyncKeeps,
    /// A sync fails, and the unsynced data is marked clean without being written. If `evicts` is
    /// set, the data is also dropped from the page cache.
    SyncDrops { evicts: bool },
    /// A sync reports success without making anything durable.
    LyingSync,
    /// A write goes to the wrong location, which the random bits select.
    Misdirected(u64),
}

/// The effect of a power failure on one unsynced change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Survival {
    Whole,
    /// Each sector survives with probability one half, decided by these random bits.
    Torn(u64),
    Lost,
}

/// Decides how many records of a journal survive a power failure.
pub(super) fn surviving_prefix(records: &[OpRandomness], options: &DiskOptions) -> usize {
    let survives = |record: &&OpRandomness| record.survival(options) == Survival::Whole;
    let Some(first) = records.first().filter(survives) else { return 0 };

    // Starting at a random record makes long prefixes as likely as short ones.
    let start = 1 + scale_to_bound(first.sectors, records.len() as u64) as usize;
    start + records[start..].iter().take_while(survives).count()
}

impl OpRandomness {
    /// Samples the random numbers for one operation, consuming four 64-bit words from `stream`.
    #[inline]
    pub(super) fn draw(stream: &mut RngStream) -> Self {
        OpRandomness {
            survive: stream.next_u64(),
            sectors: stream.next_u64(),
            interruption: stream.next_u64(),
            fault: stream.next_u64(),
        }
    }

    /// Derives separate random numbers for the directory entry that a write creates, so that the
    /// file's name and content survive a power failure independently.
    pub(super) fn for_directory_entry(self) -> Self {
        OpRandomness { survive: mix(self.survive), sectors: mix(self.sectors), ..self }
    }

    pub(super) fn survival(self, options: &DiskOptions) -> Survival {
        if hits((self.survive >> 32) as u32, options.survive) {
            Survival::Whole
        } else if hits(self.survive as u32, options.tear) {
            Survival::Torn(self.sectors)
        } else {
            Survival::Lost
        }
    }
}

impl OpOutcome {
    /// Returns how many bytes of a `len`-byte write reach the file under this outcome.
    #[inline]
    pub(super) fn prefix(self, len: usize) -> usize {
        let prefix = match self {
            OpOutcome::Interrupted(bits) => scale_to_bound(bits, len as u64 + 1) as usize,
            // One in four failed writes stores a prefix.
            OpOutcome::Fails(bits) if bits & 3 == 0 => {
                scale_to_bound(mix(bits), len as u64) as usize
            }
            OpOutcome::Fails(_) => 0,
            _ => len,
        };
        assert!(prefix <= len, "the prefix of {prefix} bytes exceeds the write of {len}");
        prefix
    }

    /// Returns whether an atomic operation, such as a rename, takes effect.
    #[inline]
    pub(super) fn takes_effect(self) -> bool {
        match self {
            OpOutcome::Interrupted(bits) => bits & 1 == 1,
            OpOutcome::Fails(_) => false,
            _ => true,
        }
    }
}
