//! Coverage points for disks.

use squall_system::EffectKind::{self, Append, Remove, Rename, Sync, SyncDir, Write};
use squall_system::{FileNames, HaltReason};
use squall_trace::Situation;

use super::{Node, SnapshotFile, Tally};

/// Tracks unsynced log writes and the progress of snapshot files as disk operations complete.
pub(super) fn done(
    node: &mut Node,
    act: EffectKind,
    path: &str,
    files: FileNames,
    tally: &mut Tally,
) {
    if path.starts_with(files.log) {
        match act {
            Append | Write => node.is_unsynced = true,
            Sync => {
                node.is_unsynced = false;
                if node.file == SnapshotFile::Unmarked {
                    node.file = SnapshotFile::None;
                }
            }
            // Files that recovery removes are leftovers, not compacted segments.
            Remove => tally.hit_if(!node.is_recovering, Situation::SegmentReleased),
            _ => {}
        }
    } else if path.starts_with(files.snapshot) {
        node.file = match act {
            Append | Write => SnapshotFile::Written,
            Rename => SnapshotFile::Renamed,
            SyncDir if node.file == SnapshotFile::Renamed => SnapshotFile::Unmarked,
            _ => node.file,
        };
    }
}

pub(super) fn halted(reason: HaltReason, tally: &mut Tally) {
    tally.hit_if(reason == HaltReason::DiskFailed, Situation::HaltedByDisk);
    tally.hit_if(reason == HaltReason::Corrupt, Situation::DamageFound);
}
