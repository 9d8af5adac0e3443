use squall_scenario::CrashMode;
use squall_system::{DiskFault, EffectKind, Halt, HaltReason, Nanos, System};
use squall_trace::{CrashKind, EventKind, FaultId, PanicInfo};

use super::node::{NodeLifecycle, SimNode, Stopping};
use crate::world::{ScheduledEvent, World};

/// The interval between checks of whether a removed node has to be restarted.
pub(super) const RECALL_INTERVAL: Nanos = 500_000_000;

/// The delay before a supervisor restarts a node that exited after a disk error.
const SUPERVISOR_DELAY: u64 = 500_000_000;

impl<S: System> SimNode<S> {
    /// Crashes or gracefully stops the node, and restarts it after it has been down for `down`.
    pub(crate) fn take_down(
        &mut self,
        world: &mut World<'_, S::Message>,
        how: CrashMode,
        number: FaultId,
        down: Nanos,
        cause: u64,
    ) {
        match how {
            CrashMode::Power | CrashMode::Kill => self.crash(world, how, number, down),
            CrashMode::Stop => {
                self.request_stop(world, Stopping { fault: number, downtime: down }, cause)
            }
        }
    }

    /// Crashes the node immediately and schedules its restart. A disk operation in flight is partly
    /// applied.
    pub(crate) fn crash(
        &mut self,
        world: &mut World<'_, S::Message>,
        how: CrashMode,
        fault: u32,
        down: u64,
    ) {
        assert!(self.is_up(), "n{} is not up", self.id);
        let mut during = None;
        {
            let mut disk = self.disk.borrow_mut();
            if let Some(effect) = &self.current {
                during = Some(effect.kind());
                disk.perform_interrupted(effect);
            } else if let Some(effect) = self.submissions.current() {
                during = Some(effect.kind());
                disk.perform_interrupted(effect);
            }
        }
        self.terminate(world, how, fault, during, None);
        self.restart_after(world, down);
    }

    /// Schedules a restart after `down` nanoseconds.
    pub(super) fn restart_after(&mut self, world: &mut World<'_, S::Message>, down: Nanos) {
        let incarnation = self.incarnation;
        world.schedule(world.now() + down, ScheduledEvent::Restart { node: self.id, incarnation });
    }

    /// Terminates the process and records the crash. A power failure also loses unsynced data, as
    /// selected by `outcome` or at random.
    pub(super) fn terminate(
        &mut self,
        world: &mut World<'_, S::Message>,
        how: CrashMode,
        fault: u32,
        during: Option<EffectKind>,
        outcome: Option<u64>,
    ) {
        self.clear();
        self.status = NodeLifecycle::Down;
        let (kind, loss) = match how {
            CrashMode::Power => {
                let mut disk = self.disk.borrow_mut();
                let loss = match outcome {
                    Some(outcome) => disk.power_loss_with(outcome),
                    None => disk.power_loss(),
                };
                (CrashKind::Power, loss)
            }
            // A stop that interrupts an effect cannot be graceful, so it counts as a kill.
            CrashMode::Kill | CrashMode::Stop => {
                (CrashKind::Kill, squall_sim::PowerLossReport::default())
            }
        };
        let cause = self.cause;
        world.count_loss(&loss);
        let cause = world.record(
            cause,
            EventKind::Crash {
                node: self.id,
                how: kind,
                fault,
                during,
                lost_bytes: loss.lost_bytes,
                torn_writes: loss.torn_writes,
            },
        );
        self.cause = cause;
    }

    /// Handles a node that exited by itself, and schedules a restart if the reason calls for one.
    pub(super) fn halt(&mut self, world: &mut World<'_, S::Message>, halt: Halt) {
        let stopping = self.stopping;
        self.clear();
        self.status = NodeLifecycle::Halted;
        let (cause, incarnation) = (self.cause, self.incarnation);
        let detail = halt.detail.into_boxed_str();
        let cause =
            world.record(cause, EventKind::Halt { node: self.id, reason: halt.reason, detail });
        match (halt.reason, stopping) {
            (HaltReason::Stopped, Some(stopping)) => self.stopped(world, stopping, cause),
            (HaltReason::DiskFailed, _) if world.effective_plan().allows_restarts() => {
                self.status = NodeLifecycle::Down;
                self.restart_after(world, SUPERVISOR_DELAY);
            }
            (HaltReason::Removed, _) if world.effective_plan().allows_restarts() => {
                self.status = NodeLifecycle::Removed;
                world.schedule(
                    world.now() + RECALL_INTERVAL,
                    ScheduledEvent::Recall { node: self.id, incarnation },
                );
            }
            _ => {}
        }
    }

    /// Keeps the node down permanently, because it has silently lost data.
    pub(super) fn keep_down(&mut self, world: &mut World<'_, S::Message>) {
        self.clear();
        self.status = NodeLifecycle::Halted;
        let cause = self.cause;
        let path = String::new().into();
        let what = DiskFault::KeptOut;
        world.record(cause, EventKind::DiskFault { node: self.id, fault: 0, what, path, bytes: 0 });
    }

    /// Records a panic in the node's code, which fails the run. The node is not restarted.
    pub(super) fn panicked(&mut self, world: &mut World<'_, S::Message>, panic: PanicInfo) {
        self.clear();
        self.status = NodeLifecycle::Halted;
        let cause = self.cause;
        world.record(cause, EventKind::Panic { node: self.id, panic: Box::new(panic) });
    }
}
