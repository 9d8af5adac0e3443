//! The disk errors and the damage that can excuse a node's exit.
//!
//! A node that can't write its log, or finds it damaged, does right to stop. But the code that
//! handles such trouble is also where bugs are most likely, so an exit is only excused while it can
//! still be a response. A node that has acknowledged a write which it received after the trouble has
//! evidently gone back to work, and so has a server that keeps replicating the writes of another.

use squall_system::options::SECOND;
use squall_system::{DiskError, Halt, HaltReason, Nanos, NodeId, NodeSet};

use crate::operator::OPERATOR;
use crate::world::AcknowledgedWrite;

/// The time that a process has to shut down after a disk error, unless it names that error.
const MAX_SHUTDOWN_TIME: Nanos = 5 * SECOND;

/// The number of writes after which a follower has recovered from damage. The first few may only bring
/// it the news that makes it use the damaged data.
const REPLICATED_WRITES: u32 = 5;

/// The evidence that a server has been replicating writes since it read damage.
#[derive(Default)]
struct Replication {
    writes: u32,
    /// The time at which the last of them was accepted, or the damage was read.
    since: Nanos,
    /// The peers that the server has heard from.
    senders: NodeSet,
}

/// The troubles of one node.
#[derive(Default)]
pub(crate) struct Troubles {
    /// Whether the current process has received a disk error.
    has_disk_error: bool,
    /// The time of its latest disk error, until it goes back to work.
    unhandled_error_at: Option<Nanos>,
    /// Whether a fault has caused damage whose reads the simulator doesn't see.
    has_untracked_damage: bool,
    /// The latest time at which the node may have read damage, until it goes back to work.
    unhandled_damage_at: Option<Nanos>,
    /// Whether the current process has mapped damaged bytes, which it can then read at any time.
    has_mapped_damage: bool,
    replication: Replication,
}

impl Troubles {
    /// Records the start of a process, for which the errors of earlier ones are no excuse.
    pub(super) fn record_start(&mut self, now: Nanos) {
        self.has_disk_error = false;
        self.unhandled_error_at = None;
        self.has_mapped_damage = false;

        if self.has_untracked_damage {
            self.expose_to_damage(now);
        }
    }

    pub(super) fn record_disk_error(&mut self, now: Nanos) {
        self.has_disk_error = true;
        self.unhandled_error_at = Some(now);
    }

    /// Records damage that the node may read unnoticed, now and at each of its starts.
    pub(super) fn record_untracked_damage(&mut self, now: Nanos) {
        self.has_untracked_damage = true;
        self.expose_to_damage(now);
    }

    pub(super) fn record_damage_read(&mut self, now: Nanos, is_mapped: bool) {
        self.expose_to_damage(now);
        self.has_mapped_damage |= is_mapped;
    }

    fn expose_to_damage(&mut self, now: Nanos) {
        self.unhandled_damage_at = Some(now);
        self.replication = Replication { since: now, ..Replication::default() };
    }

    /// Returns whether the node has yet to go back to work after some trouble.
    #[inline]
    pub(super) fn is_unhandled(&self) -> bool {
        self.unhandled_error_at.is_some() || self.unhandled_damage_at.is_some()
    }

    /// Records that the node has acknowledged a write that it received at `accepted_at`.
    pub(super) fn record_acknowledged_write(&mut self, accepted_at: Nanos) {
        self.unhandled_error_at.take_if(|at| *at < accepted_at);
        self.unhandled_damage_at.take_if(|at| *at < accepted_at);
    }

    #[inline]
    pub(super) fn record_message(&mut self, from: NodeId) {
        if self.unhandled_damage_at.is_some() && from != OPERATOR {
            self.replication.senders.insert(from);
        }
    }

    /// Records that a server has synced its disk, after `write` was the last that any node had
    /// acknowledged. That counts as replicating it, if it is new and the server has heard from that node.
    pub(super) fn record_sync(&mut self, write: AcknowledgedWrite) {
        let replication = &mut self.replication;
        if write.accepted_at <= replication.since || !replication.senders.contains(write.node) {
            return;
        }

        replication.since = write.accepted_at;
        replication.writes += 1;
        if replication.writes == REPLICATED_WRITES {
            self.unhandled_damage_at = None;
        }
    }

    /// Returns whether the current process has received a disk error.
    pub(crate) fn has_disk_error(&self) -> bool {
        self.has_disk_error
    }

    /// Returns whether `halt`, which occurs at the time `now`, is a response to a disk error.
    /// `stops_on_disk_error` is the flag of that name in the system's contract.
    pub(super) fn is_disk_error_exit(
        &self,
        halt: &Halt,
        now: Nanos,
        stops_on_disk_error: bool,
        is_server: bool,
    ) -> bool {
        let is_prompt = self.unhandled_error_at.is_some_and(|at| now <= at + MAX_SHUTDOWN_TIME);
        // A server's detail may quote an old line. If its last words name the error, its reason is
        // `DiskFailed`.
        let is_named = self.has_disk_error && !is_server && DiskError::is_named_in(&halt.detail);

        match halt.reason {
            HaltReason::DiskFailed => self.has_disk_error,
            HaltReason::Exited => is_prompt || is_named,
            HaltReason::Corrupt | HaltReason::Inconsistent | HaltReason::Library => {
                stops_on_disk_error && (is_prompt || is_named)
            }
            HaltReason::Stopped
            | HaltReason::Removed
            | HaltReason::ProtocolError
            | HaltReason::Unsupported
            | HaltReason::Hung
            | HaltReason::Aborted
            | HaltReason::Crashed
            | HaltReason::OutOfMemory
            | HaltReason::Declared => false,
        }
    }

    /// Returns whether a halt for `reason` is a response to damage.
    pub(super) fn is_damaged_exit(&self, reason: HaltReason, is_server: bool) -> bool {
        let is_exposed = self.unhandled_damage_at.is_some() || self.has_mapped_damage;
        match reason {
            // The node blames its files, which it may read long after its start.
            HaltReason::Corrupt | HaltReason::DiskFailed => self.has_untracked_damage,
            HaltReason::Inconsistent => is_exposed,
            // Even a crash is better than serving damaged data.
            HaltReason::Exited | HaltReason::Aborted | HaltReason::Crashed => {
                is_server && is_exposed
            }
            HaltReason::Stopped
            | HaltReason::Removed
            | HaltReason::Library
            | HaltReason::ProtocolError
            | HaltReason::Unsupported
            | HaltReason::Hung
            | HaltReason::OutOfMemory
            | HaltReason::Declared => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether a server may crash after it has read damage, and then synced twice for each of
    /// the `writes` that n1 has acknowledged, while it heard from `sender`.
    fn may_crash(writes: u64, sender: NodeId) -> bool {
        let mut troubles = Troubles::default();
        troubles.record_damage_read(0, false);
        for second in 1..=writes {
            let write = AcknowledgedWrite { node: 1, accepted_at: second * SECOND };
            for _ in 0..2 {
                troubles.record_message(sender);
                troubles.record_sync(write);
            }
        }
        troubles.is_damaged_exit(HaltReason::Crashed, true)
    }

    #[test]
    fn follower_has_recovered_from_damage_once_it_replicates_writes() {
        assert!(may_crash(4, 1));
        assert!(!may_crash(5, 1));
        assert!(may_crash(9, 3), "it is cut off from the node that makes progress");
    }
}
