//! File effects: what they cost, and what the node learns of those that fail.

use system::{DiskError, DiskFailure, DiskFault, Effect, Input, Nanos, NodeId, System};
use trace::Kind;

use super::Done;
use crate::cluster::slot::Waiting;
use crate::world::World;

impl<S: System> World<'_, S> {
    pub(super) fn perform_disk(&mut self, id: NodeId, effect: Effect<S::Message>) -> Done {
        if !is_answered(&effect)
            && let Some(failure) = self.slots[id].submissions.failure().cloned()
        {
            self.drop_effects(id, failure);
            return Done::Yes;
        }
        if let Effect::Append { data, .. } | Effect::Write { data, .. } = &effect {
            self.compute(id, data.len() as u64);
        }
        let debt = self.slots[id].debt;
        let (latency, takes_time) = self.time_of(id, &effect, debt);
        let slot = self.slot(id);
        if takes_time && latency + slot.debt > 0 {
            slot.current = Some(effect);
            return self.wait(id, latency);
        }
        slot.debt += latency;
        self.complete_disk(id, &effect);
        Done::Yes
    }

    /// A file effect has taken its time: now it changes the disk.
    pub(super) fn complete_disk(&mut self, id: NodeId, effect: &Effect<S::Message>) {
        let cause = self.slots[id].cause;
        if let Err(error) = self.change_disk(id, effect, cause)
            && !is_answered(effect)
        {
            self.drop_effects(id, DiskFailure::of(effect, error));
        }
    }

    /// How long a file effect takes when `debt` is still to be waited for, and whether it changes the
    /// disk only then.
    pub(super) fn time_of<M>(
        &mut self,
        id: NodeId,
        effect: &Effect<M>,
        debt: Nanos,
    ) -> (Nanos, bool) {
        let now = self.now();
        let slot = self.slot(id);
        let latency = slot.disk.borrow_mut().latency(effect);
        let (until, fault) = slot.stall;
        let stalled = until.saturating_sub(now + debt);
        if stalled > 0 {
            let (cause, path, what) = (slot.cause, effect.path().clone(), DiskFault::Stall);
            self.record(cause, Kind::DiskFault { node: id, fault, what, path, bytes: 0 });
        }
        (latency + stalled, stalled > 0 || effect.is_sync())
    }

    /// Changes the disk, and records the result.
    pub(super) fn change_disk<M>(
        &mut self,
        id: NodeId,
        effect: &Effect<M>,
        cause: u64,
    ) -> Result<(), DiskError> {
        let slot = self.slot(id);
        let result = slot.disk.borrow_mut().perform(effect);
        if !slot.disk.borrow().is_quiet() {
            self.record_struck(id, 0);
        }
        let (bytes, error) = (result.unwrap_or(0), result.err());
        let path = effect.path().clone();
        self.record(cause, Kind::Disk { node: id, act: effect.kind(), path, bytes, error });
        result.map(|_| ())
    }

    /// Effects after a failed one are not performed, and the node gets the failure.
    fn drop_effects(&mut self, id: NodeId, failure: DiskFailure) {
        let slot = self.slot(id);
        let dropped = slot.effects.len();
        slot.effects.clear();
        let input = Input::DiskFailed(DiskFailure { dropped, ..failure });
        let cause = slot.cause;
        slot.mailbox.push_front(Waiting { input, cause });
    }
}

/// Whether the node knows already how the effect ends.
fn is_answered<M>(effect: &Effect<M>) -> bool {
    matches!(effect, Effect::Called(called) if called.is_answered)
}
