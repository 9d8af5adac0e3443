use squall_system::{DiskError, DiskFailure, DiskFault, Effect, Input, Nanos, System};
use squall_trace::{EventKind, FaultId};

use super::Done;
use crate::cluster::node::{QueuedInput, SimNode};
use crate::world::World;

impl<S: System> SimNode<S> {
    pub(super) fn perform_disk(
        &mut self,
        world: &mut World<'_, S::Message>,
        effect: Effect<S::Message>,
    ) -> Done {
        if !is_resolved(&effect)
            && let Some(failure) = self.submissions.failure().cloned()
        {
            self.drop_effects(failure);
            return Done::Yes;
        }
        if let Effect::Append { data, .. } | Effect::Write { data, .. } = &effect {
            self.charge_cpu(world, data.len() as u64);
        }
        let pending_latency = self.pending_latency;
        let (latency, takes_time) = self.disk_latency(world, &effect, pending_latency);
        if takes_time && latency + self.pending_latency > 0 {
            self.current = Some(effect);
            return self.wait(world, latency);
        }
        self.pending_latency += latency;
        self.complete_disk(world, &effect);
        Done::Yes
    }

    /// Applies a disk operation whose latency has elapsed. If it fails, the remaining effects are
    /// dropped.
    pub(super) fn complete_disk(
        &mut self,
        world: &mut World<'_, S::Message>,
        effect: &Effect<S::Message>,
    ) {
        let cause = self.cause;
        if let Err(error) = self.apply_to_disk(world, effect, cause)
            && !is_resolved(effect)
        {
            self.drop_effects(DiskFailure::new(effect, error));
        }
    }

    /// Samples the latency of a disk operation that starts after the given pending latency. Also
    /// returns whether it blocks, which is the case for syncs and during a disk stall.
    pub(super) fn disk_latency<M>(
        &mut self,
        world: &mut World<'_, S::Message>,
        effect: &Effect<M>,
        pending_latency: Nanos,
    ) -> (Nanos, bool) {
        let now = world.now();
        let latency = self.disk.borrow_mut().latency(effect);
        let (until, fault) = self.stall;
        let stalled = until.saturating_sub(now + pending_latency);
        if stalled > 0 {
            let (cause, path, what) = (self.cause, effect.path().clone(), DiskFault::Stall);
            world
                .record(cause, EventKind::DiskFault { node: self.id, fault, what, path, bytes: 0 });
        }
        (latency + stalled, stalled > 0 || effect.is_sync())
    }

    /// Applies an operation to the disk and records the result.
    pub(super) fn apply_to_disk<M>(
        &mut self,
        world: &mut World<'_, S::Message>,
        effect: &Effect<M>,
        cause: u64,
    ) -> Result<(), DiskError> {
        let result = self.disk.borrow_mut().perform(effect);
        if !self.disk.borrow().no_faults_injected() {
            self.record_disk_faults(world, 0);
        }
        let (bytes, error) = (result.unwrap_or(0), result.err());
        let path = effect.path().clone();
        world.record(
            cause,
            EventKind::Disk { node: self.id, act: effect.kind(), path, bytes, error },
        );
        result.map(|_| ())
    }

    /// Records the faults that the disk has injected since the last call. Those without a fault id
    /// are attributed to `number`.
    pub(crate) fn record_disk_faults(
        &mut self,
        world: &mut World<'_, S::Message>,
        number: FaultId,
    ) {
        let cause = self.cause;
        let injected = self.disk.borrow_mut().take_injected();
        for squall_sim::InjectedDiskFault { kind: what, fault, path, bytes } in injected {
            let fault = if fault == 0 { number } else { fault };
            world.record(cause, EventKind::DiskFault { node: self.id, fault, what, path, bytes });
        }
    }

    /// Discards the effects queued after a failed one, and makes the failure the node's next input.
    fn drop_effects(&mut self, failure: DiskFailure) {
        let dropped = self.effects.len();
        self.effects.clear();
        let input = Input::DiskFailed(DiskFailure { dropped, ..failure });
        let cause = self.cause;
        self.mailbox.push_front(QueuedInput { input, cause });
    }
}

/// Returns `true` if the effect is a synchronous call whose result the node has already received.
fn is_resolved<M>(effect: &Effect<M>) -> bool {
    matches!(effect, Effect::Resolved(called) if called.is_result_returned)
}
