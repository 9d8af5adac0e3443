//! The crashes and graceful stops that faults have arranged for a node, but that have not happened
//! yet.

use squall_environment::{Disk, RngStream};
use squall_scenario::{CRASH_POINT_CANDIDATES, CrashMode, EffectClass, EffectStage};
use squall_system::{Effect, Nanos};

use crate::plan::FaultNumber;

/// The number of effects for which a crash waits for a write that it can tear. Without a limit, a system
/// that only writes single sectors would lose these crashes.
const MAX_TEARING_WAIT: u32 = 256;

/// A pending crash that is triggered by one of the node's upcoming effects, such as its third sync.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ArmedCrash {
    /// The number of matching effects left until the crash, including the one that triggers it. If
    /// this is 0, the crash has been triggered, and waits for its moment within a sync.
    pub(crate) remaining: u32,
    /// The class of effects, such as syncs, that count toward the crash.
    pub(crate) class: EffectClass,
    pub(crate) stage: EffectStage,
    pub(crate) how: CrashMode,
    pub(crate) fault: u32,
    /// The time until the restart.
    pub(crate) downtime: Nanos,
}

impl ArmedCrash {
    /// Returns `true` if the crash comes at a random moment during `effect`, a submitted operation.
    pub(super) fn is_timed_within<M>(&self, effect: &Effect<M>) -> bool {
        self.stage.is_inside() && effect.is_sync()
    }
}

/// The state of a `crash-loop` fault on one node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CrashLoopState {
    pub(crate) how: CrashMode,
    pub(crate) fault: u32,
    /// The range from which each uptime and downtime is sampled.
    pub(crate) up: (Nanos, Nanos),
    /// The time at which the fault ends.
    pub(crate) until: Nanos,
    /// The number of restarts so far.
    pub(crate) iteration: u64,
}

/// A graceful stop in progress.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stopping {
    pub(crate) fault: u32,
    /// The time between the exit and the restart.
    pub(crate) downtime: Nanos,
    /// The time at which the node was asked to stop.
    pub(crate) requested_at: Nanos,
    /// The event with which the fault began, unless it had already ended at that time.
    pub(crate) fault_start: Option<u64>,
}

/// The ways in which one node is about to go down.
#[derive(Debug, Default)]
pub(crate) struct PendingCrashes {
    armed: Option<ArmedCrash>,
    /// The number of effects that the armed crash has let pass, to wait for a write that it can tear.
    passed_over: u32,
    /// The crash loop, which outlasts the process.
    crash_loop: Option<CrashLoopState>,
    stopping: Option<Stopping>,
}

impl PendingCrashes {
    /// Returns `true` if no crash, crash loop or stop is pending.
    pub(super) fn is_empty(&self) -> bool {
        self.armed.is_none() && self.crash_loop.is_none() && self.stopping.is_none()
    }

    /// Returns the crash that waits for one of the node's effects.
    #[inline]
    pub(crate) fn armed(&self) -> Option<ArmedCrash> {
        self.armed
    }

    #[inline]
    pub(super) fn is_armed(&self) -> bool {
        self.armed.is_some()
    }

    /// Arranges a crash at one of the node's effects, in place of any earlier one.
    pub(crate) fn arm(&mut self, crash: ArmedCrash) {
        self.armed = Some(crash);
        self.passed_over = 0;
    }

    /// Counts `effect` toward the armed crash, if it belongs to the class being counted. Returns the
    /// crash when its countdown reaches zero.
    pub(super) fn count_down<M>(&mut self, effect: &Effect<M>, disk: &Disk) -> Option<ArmedCrash> {
        let armed = self.armed.as_mut()?;
        let class = if self.passed_over > 0 { EffectClass::Any } else { armed.class };
        if armed.remaining == 0 || !is_in_class(class, effect) {
            return None;
        }

        // A crash inside a write of one sector is no different from one before or after it.
        if armed.remaining == 1 && armed.stage == EffectStage::Tearing {
            let is_waiting = self.passed_over > 0 || is_in_class(EffectClass::Write, effect);
            if is_waiting && self.passed_over < MAX_TEARING_WAIT && !disk.can_tear(effect) {
                self.passed_over += 1;
                return None;
            }
        }

        armed.remaining -= 1;
        (armed.remaining == 0).then_some(*armed)
    }

    pub(crate) fn stopping(&self) -> Option<Stopping> {
        self.stopping
    }

    /// Records the start of a graceful stop. Returns `false` if one is already in progress.
    pub(super) fn begin_stop(&mut self, stopping: Stopping) -> bool {
        let is_first = self.stopping.is_none();
        self.stopping.get_or_insert(stopping);
        is_first
    }

    /// Lets a node that is stopping restart as soon as it exits.
    pub(super) fn skip_downtime(&mut self) {
        if let Some(stopping) = &mut self.stopping {
            stopping.downtime = 0;
        }
    }

    /// Cancels the crash that `fault` has armed, and the downtime after its graceful stop.
    pub(super) fn cancel(&mut self, fault: FaultNumber) {
        self.armed.take_if(|armed| armed.fault == fault);
        if self.stopping.is_some_and(|stopping| stopping.fault == fault) {
            self.skip_downtime();
        }
    }

    /// Cancels the armed crash and the crash loop. A graceful stop can't be taken back.
    pub(super) fn cancel_all(&mut self) {
        self.armed = None;
        self.crash_loop = None;
    }

    /// Forgets the crash and the stop that were aimed at a process that has ended.
    pub(super) fn process_ended(&mut self) {
        self.armed = None;
        self.stopping = None;
    }

    pub(crate) fn begin_loop(&mut self, state: CrashLoopState) {
        self.crash_loop = Some(state);
    }

    /// Ends the crash loop and cancels its armed crash, if `fault` started the loop.
    pub(crate) fn end_loop(&mut self, fault: FaultNumber) {
        if self.crash_loop.take_if(|state| state.fault == fault).is_some() {
            self.armed.take_if(|armed| armed.fault == fault);
        }
    }

    /// Arms the next crash of the crash loop, and returns the maximum uptime until then. Returns
    /// `None` if no loop is active at the time `now`.
    ///
    /// `stream` returns the random stream for a fault and an iteration.
    pub(super) fn next_iteration(
        &mut self,
        now: Nanos,
        stream: impl FnOnce(FaultNumber, u64) -> RngStream,
    ) -> Option<Nanos> {
        let state = self.crash_loop.as_mut().filter(|state| now < state.until)?;
        state.iteration += 1;
        let CrashLoopState { how, fault, up, iteration, .. } = *state;

        let mut stream = stream(fault, iteration);
        let uptime = stream.uniform_between(up.0, up.1);
        let downtime = stream.uniform_between(up.0, up.1);
        let remaining = 1 + stream.uniform_below(CRASH_POINT_CANDIDATES) as u32;
        // A graceful stop is only triggered by the uptime, never by an effect.
        let remaining = if how == CrashMode::Stop { u32::MAX } else { remaining };
        let stage = *stream.choose(&EffectStage::RANDOM);

        let class = EffectClass::Any;
        self.arm(ArmedCrash { remaining, class, stage, how, fault, downtime });
        Some(uptime)
    }

    /// Returns the armed crash if it belongs to the crash loop.
    pub(super) fn armed_by_loop(&self) -> Option<ArmedCrash> {
        let fault = self.crash_loop?.fault;
        self.armed.filter(|armed| armed.fault == fault)
    }
}

/// Returns `true` if `effect` belongs to `class`.
fn is_in_class<M>(class: EffectClass, effect: &Effect<M>) -> bool {
    match (class, effect) {
        (_, Effect::Resolved(called)) => is_in_class(class, &called.effect),
        (EffectClass::Any, effect) => !matches!(
            effect,
            Effect::RaftEvent(_) | Effect::StorageCall { .. } | Effect::Submit { .. }
        ),
        (EffectClass::Write, effect) => {
            matches!(effect, Effect::Append { .. } | Effect::Write { .. })
        }
        (EffectClass::Sync, effect) => effect.is_sync(),
        (EffectClass::Name, effect) => {
            matches!(effect, Effect::Rename { .. } | Effect::Remove { .. })
                || matches!(effect, Effect::Create { .. } | Effect::Link { .. })
        }
        (EffectClass::Send, effect) => {
            matches!(effect, Effect::Send { .. } | Effect::Reply { .. })
        }
        (EffectClass::Reply, effect) => matches!(effect, Effect::Reply { .. }),
    }
}
