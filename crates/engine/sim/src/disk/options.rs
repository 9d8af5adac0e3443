//! How a disk is set up, and what a loss of power takes.

use squall_system::options;
use squall_system::options::{Delay, Kind, MICRO, MILLI, Ppm};

use super::Rates;

options! {
    /// The disks when no fault is on.
    pub struct DiskOptions {
        /// Time that a change of the operating system's cache takes: a write, a truncation, a
        /// rename, a removal.
        pub write: Delay = Delay::Fixed(20 * MICRO), Kind::Delay;
        /// Time that making something durable takes: a sync of a file or a directory.
        pub sync: Delay = Delay::Uniform { min: 200 * MICRO, max: 2 * MILLI }, Kind::Delay;
        /// Bytes per second that a sync makes durable, beyond the time of `sync`. Default: no limit.
        pub bandwidth: Option<u64> = None, Kind::Bound(1_000, 1 << 40);
        /// Bytes of a sector: a loss of power keeps or loses it as a whole.
        pub sector_bytes: u32 = 512, Kind::Int(512, 1 << 20);
        /// On a loss of power: chance that an unsynced change survives as a whole.
        pub survive: Ppm = 300_000, Kind::Chance;
        /// On a loss of power: chance that an unsynced write is torn, if it does not survive as a
        /// whole. Each sector of a torn write survives or is lost.
        pub tear: Ppm = 300_000, Kind::Chance;
        /// Chance that an operation finds the disk stalled.
        pub stall: Ppm = 0, Kind::Chance;
        /// How long the disk is then stalled.
        pub stall_for: Delay = Delay::Uniform { min: 50 * MILLI, max: 500 * MILLI }, Kind::Delay;
        /// Bytes that all files of a node may hold.
        pub capacity: Option<u64> = None, Kind::Bound(4_096, 1 << 40);
        /// Chance that an operation, or a reading of a file, fails with EIO.
        pub io_error: Ppm = 0, Kind::Chance;
        /// Chance that a sync of a file fails and drops the data that was not synced.
        pub sync_drops: Ppm = 0, Kind::Chance;
        /// Chance that a sync fails and keeps the data that was not synced.
        pub sync_keeps: Ppm = 0, Kind::Chance;
        /// Chance that a sync does nothing and reports success.
        pub lying_sync: Ppm = 0, Kind::Chance;
        /// Chance that a write goes to another place.
        pub misdirect: Ppm = 0, Kind::Chance;
    }
}

impl DiskOptions {
    /// A disk that never fails: it takes its time, and forgets what was not synced.
    #[must_use]
    pub fn sound(write: Delay, sync: Delay, sector_bytes: u32, survive: Ppm, tear: Ppm) -> Self {
        DiskOptions { write, sync, sector_bytes, survive, tear, ..DiskOptions::default() }
    }

    /// How often operations go wrong when no fault is on.
    pub(super) fn rates(&self) -> Rates {
        let &DiskOptions { io_error, sync_drops, sync_keeps, lying_sync, misdirect, .. } = self;
        Rates { io_error, sync_drops, sync_keeps, lying_sync, misdirect }
    }
}

/// What a loss of power took.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Loss {
    /// Bytes of unsynced writes that are gone.
    pub lost_bytes: u64,
    /// Unsynced writes of which some sectors are gone and others are not.
    pub torn_writes: u32,
    /// Creations, renames and removals that are undone.
    pub lost_names: u32,
    /// Changes that are gone, wholly or in part, although a lying sync had called them durable.
    pub broken_promises: u32,
    /// How many outcomes the loss of power could have had; 0 if none was chosen.
    pub outcomes: u64,
}
