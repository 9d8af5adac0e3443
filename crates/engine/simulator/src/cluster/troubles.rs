//! The disk errors and the damage that can exempt a node's exit.
//!
//! A node that can't write its log, or finds it damaged, does right to stop. But the code that
//! handles such trouble is also where bugs are most likely, so an exit is only exempt while it can
//! still be a response. A node that has acknowledged a write which it received after the trouble has
//! evidently gone back to work, and so has a server that keeps replicating the writes of another.

use squall_checker::exit::ExitContext;
use squall_system::{Nanos, NodeId, NodeSet};

use crate::operator::OPERATOR;
use crate::world::AcknowledgedWrite;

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
    /// Whether the node may ever have read damage.
    has_met_damage: bool,
    /// The latest time at which the node may have read damage, until it goes back to work.
    unhandled_damage_at: Option<Nanos>,
    /// Whether the current process has mapped damaged bytes, which it can then read at any time.
    has_mapped_damage: bool,
    replication: Replication,
    /// Whether a thread of the current process has died without an exemption.
    has_lost_thread: bool,
}

impl Troubles {
    /// Records the start of a process, for which the errors of earlier ones earn no exemption.
    pub(super) fn record_start(&mut self, now: Nanos) {
        self.has_disk_error = false;
        self.unhandled_error_at = None;
        self.has_mapped_damage = false;
        self.has_lost_thread = false;

        if self.has_untracked_damage {
            self.expose_to_damage(now);
        }
    }

    pub(super) fn record_lost_thread(&mut self) {
        self.has_lost_thread = true;
    }

    /// Returns whether a thread of the current process has died without an exemption.
    pub(crate) fn has_lost_thread(&self) -> bool {
        self.has_lost_thread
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
        self.has_met_damage = true;
        self.unhandled_damage_at = Some(now);
        self.replication = Replication { since: now, ..Replication::default() };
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

    /// Returns whether the node has read damage, or may have done so unnoticed.
    pub(super) fn has_met_damage(&self) -> bool {
        self.has_met_damage
    }

    /// Returns whether the current process has received a disk error.
    pub(crate) fn has_disk_error(&self) -> bool {
        self.has_disk_error
    }

    /// Adds the troubles that the node has at the time `now` to the `context` of its exit.
    pub(super) fn add_to(&self, context: ExitContext, now: Nanos) -> ExitContext {
        ExitContext {
            has_disk_error: self.has_disk_error,
            disk_error_age: self.unhandled_error_at.map(|at| now - at),
            has_untracked_damage: self.has_untracked_damage,
            is_exposed_to_damage: self.unhandled_damage_at.is_some() || self.has_mapped_damage,
            ..context
        }
    }
}

#[cfg(test)]
mod tests {
    use squall_system::options::SECOND;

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
        troubles.add_to(ExitContext::default(), writes * SECOND).is_exposed_to_damage
    }

    #[test]
    fn trouble_is_handled_once_a_later_write_is_acknowledged() {
        for (accepted_at, is_unhandled) in [(SECOND, true), (SECOND + 1, false)] {
            let mut troubles = Troubles::default();
            troubles.record_disk_error(SECOND);
            troubles.record_damage_read(SECOND, false);
            troubles.record_acknowledged_write(accepted_at);

            let context = troubles.add_to(ExitContext::default(), 3 * SECOND);
            assert_eq!(context.disk_error_age, is_unhandled.then_some(2 * SECOND));
            assert_eq!(context.is_exposed_to_damage, is_unhandled);
            assert!(!context.has_untracked_damage);
        }
    }

    #[test]
    fn new_process_inherits_no_disk_error_and_no_mapping() {
        let mut troubles = Troubles::default();
        troubles.record_damage_read(0, true);
        troubles.record_acknowledged_write(1);
        troubles.record_disk_error(2);
        troubles.record_lost_thread();
        let before = troubles.add_to(ExitContext::default(), 3);
        assert!(before.has_disk_error && before.is_exposed_to_damage);

        troubles.record_start(3);
        let after = troubles.add_to(ExitContext::default(), 3);
        assert!(!after.has_disk_error && !after.is_exposed_to_damage);
        assert_eq!(after.disk_error_age, None);
        assert!(!troubles.has_lost_thread());
    }

    #[test]
    fn follower_has_recovered_from_damage_once_it_replicates_writes() {
        assert!(may_crash(4, 1));
        assert!(!may_crash(5, 1));
        assert!(may_crash(9, 3), "it is cut off from the node that makes progress");
    }
}
