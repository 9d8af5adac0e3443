//! The configuration of a disk, and the report of a power failure.

use squall_system::options;
use squall_system::options::{Delay, MICROSECOND, MILLISECOND, OptionKind, Ppm};

options! {
    /// Baseline behavior of every node's disk, when no fault is active.
    pub struct DiskOptions {
        /// Latency of an operation that only changes the page cache: a write, truncation, rename or
        /// removal.
        pub write: Delay = Delay::Fixed(20 * MICROSECOND), OptionKind::Delay;
        /// Latency of syncing a file or directory.
        pub sync: Delay = Delay::Uniform { min: 200 * MICROSECOND, max: 2 * MILLISECOND }, OptionKind::Delay;
        /// Sync throughput in bytes per second. The transfer time is added to the `sync` latency.
        /// Unlimited by default.
        pub bandwidth: Option<u64> = None, OptionKind::Limit(1_000, 1 << 40);
        /// Sector size in bytes. A power failure keeps or loses each sector of a write atomically.
        pub sector_bytes: u32 = 512, OptionKind::Int(512, 1 << 20);
        /// Probability that an unsynced change survives a power failure intact.
        pub survive: Ppm = 300_000, OptionKind::Probability;
        /// Probability that an unsynced write is torn rather than lost, if it doesn't survive a
        /// power failure intact. Each sector of a torn write survives with probability 50%.
        pub tear: Ppm = 300_000, OptionKind::Probability;
        /// Probability that an operation stalls.
        pub stall: Ppm = 0, OptionKind::Probability;
        /// Extra latency of a stalled operation.
        pub stall_for: Delay = Delay::Uniform { min: 50 * MILLISECOND, max: 500 * MILLISECOND }, OptionKind::Delay;
    }
}

impl DiskOptions {
    /// Returns the options for a disk that injects no faults, but still has latency and loses
    /// unsynced data in a power failure.
    #[must_use]
    pub fn fault_free(
        write: Delay,
        sync: Delay,
        sector_bytes: u32,
        survive: Ppm,
        tear: Ppm,
    ) -> Self {
        DiskOptions { write, sync, sector_bytes, survive, tear, ..DiskOptions::default() }
    }
}

/// A summary of the data that a power failure destroyed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PowerLossReport {
    /// The number of unsynced bytes that were lost.
    pub lost_bytes: u64,
    /// The number of writes that lost some, but not all, of their sectors.
    pub torn_writes: u32,
    /// The number of creations, renames and removals that were undone.
    pub lost_names: u32,
    /// The number of changes that were partly or fully lost even though a faulty sync had reported
    /// them as durable.
    pub lost_after_sync: u32,
}
