mod crash;
mod disk;
mod submitted;
mod timer;

use squall_history::OpId;
use squall_system::options::SECOND;
use squall_system::{Effect, Input, Nanos, NodeId, RaftEvent, Role, System, Timer};
use squall_trace::EventKind;

use super::node::{QueuedInput, SimNode};
use crate::panics::guard;
use crate::world::{ScheduledNodeEvent, World};

/// Whether the node can proceed to its next effect.
enum Done {
    /// The effect is complete.
    Yes,
    /// The effect is still in flight, or the node has exited.
    No,
}

impl<S: System> SimNode<S> {
    /// Handles an event that was scheduled for the node's current incarnation.
    #[inline]
    pub(crate) fn wake(
        &mut self,
        world: &mut World<'_, S::Message>,
        event: ScheduledNodeEvent<S::Message>,
    ) {
        match event {
            ScheduledNodeEvent::Timer { generation } => self.fire_timer(world, generation),
            ScheduledNodeEvent::EffectDone => self.effect_done(world),
            ScheduledNodeEvent::Submitted => self.submitted_done(world),
            ScheduledNodeEvent::Notice { input, cause } => self.handle_input(world, *input, cause),
            ScheduledNodeEvent::CrashAgain => self.crash_again(world),
            ScheduledNodeEvent::StopOverdue => self.stop_overdue(world),
        }
    }

    /// Queues an input, and processes it immediately unless the node is blocked.
    #[inline(always)]
    pub(super) fn handle_input(
        &mut self,
        world: &mut World<'_, S::Message>,
        input: Input<S::Message>,
        cause: u64,
    ) {
        self.post(input, cause);
        self.run_until_blocked(world);
    }

    /// Delivers a peer message, bypassing the mailbox if the node is idle.
    #[inline]
    pub(super) fn handle_message(
        &mut self,
        world: &mut World<'_, S::Message>,
        from: NodeId,
        message: S::Message,
        cause: u64,
    ) {
        let input = move || Input::Message { from, message };
        if !self.is_idle() {
            return self.handle_input(world, input(), cause);
        }
        self.handle_immediately(world, input, None, cause);
    }

    fn is_idle(&self) -> bool {
        self.is_runnable() && self.mailbox.is_empty() && self.effects.is_empty()
    }

    /// The fast path for an idle node, which most messages and timers take. The input is passed as
    /// a closure to avoid copying the large enum.
    #[inline(always)]
    fn handle_immediately(
        &mut self,
        world: &mut World<'_, S::Message>,
        input: impl FnOnce() -> Input<S::Message>,
        timer: Option<Timer>,
        cause: u64,
    ) {
        self.cause = cause;
        let (now, effects) = (self.clock.read(world.now()), &self.effects);
        let system = self.system.as_mut().expect("a running node has a system instance");
        let result = guard(|| {
            system.handle(now, input(), effects);
            system.flush(now, effects);
        });
        self.refresh_role();
        let has_effects = !self.effects.is_empty();
        if let Some(timer) = timer
            && has_effects
        {
            self.cause =
                world.record(cause, EventKind::Timer { node: self.id, timer: timer.0.into() });
        }
        if let Err(panic) = result {
            self.panicked(world, panic);
        }
        if has_effects {
            self.run_until_blocked(world);
        }
    }

    /// Alternates between performing effects and delivering queued inputs until the node is blocked
    /// or idle.
    pub(crate) fn run_until_blocked(&mut self, world: &mut World<'_, S::Message>) {
        while self.is_runnable() && self.perform_effects(world) && !self.mailbox.is_empty() {
            self.drain_mailbox(world);
        }
    }

    /// Delivers all queued inputs as one batch, followed by a single `flush`.
    fn drain_mailbox(&mut self, world: &mut World<'_, S::Message>) {
        let now = self.clock.read(world.now());
        let mut only_timers = true;
        let mut last_timer = None;
        for QueuedInput { input, cause } in &self.mailbox {
            only_timers &= matches!(input, Input::Timer(_));
            match input {
                Input::Timer(timer) => last_timer = Some((*timer, *cause)),
                Input::Request { id: request, .. } => {
                    world.record(
                        *cause,
                        EventKind::Request { node: self.id, id: OpId::of(*request) },
                    );
                    let taken = (*request, world.now());
                    self.unanswered.push(taken);
                }
                Input::Completed { .. } => self.submissions.clear_failure(),
                _ => {}
            }
        }
        self.timers.mailbox_drained();
        let system = self.system.as_mut().expect("a running node has a system instance");
        let effects = &self.effects;
        let result = guard(|| {
            while let Some(QueuedInput { input, cause }) = self.mailbox.pop_front() {
                self.cause = cause;
                system.handle(now, input, effects);
            }
            system.flush(now, effects);
        });
        self.refresh_role();
        let is_idle = self.effects.is_empty();
        // Don't record ticks that have no effects. They outnumber the others by hundreds to one.
        if let Some((timer, cause)) = last_timer
            && !(only_timers && is_idle)
        {
            let cause =
                world.record(cause, EventKind::Timer { node: self.id, timer: timer.0.into() });
            if only_timers {
                self.cause = cause;
            }
        }
        if let Err(panic) = result {
            self.panicked(world, panic);
        }
    }

    /// Performs effects in order until one blocks. Returns `true` if the queue was drained.
    fn perform_effects(&mut self, world: &mut World<'_, S::Message>) -> bool {
        loop {
            if !self.is_up() || self.busy {
                return false;
            }
            while self.crash.is_none() && self.perform_fast_path(world) {}
            let Some(effect) = self.effects.pop() else { return true };
            if self.submissions.is_busy() && effect.is_disk() {
                self.effects.push_front(effect);
                self.await_submissions();
                return false;
            }
            if self.crash.is_some() && self.crashes_at_own(world, &effect) {
                return false;
            }
            if let Done::No = self.perform_one(world, effect) {
                return false;
            }
        }
    }

    /// The fast path for the most common effects: Raft events, and messages that can be sent
    /// immediately. Returns `false` if the next effect is neither.
    #[inline(always)]
    fn perform_fast_path(&mut self, world: &mut World<'_, S::Message>) -> bool {
        let is_note = |effect: &Effect<_>| matches!(effect, Effect::RaftEvent(_));
        if let Some(Effect::RaftEvent(note)) = self.effects.pop_if(is_note) {
            self.record_raft_event(world, note);
            return true;
        }
        let can_leave =
            |effect: &Effect<_>| matches!(effect, Effect::Send { .. }) && self.pending_latency == 0;
        let Some(Effect::Send { to, message, report }) = self.effects.pop_if(can_leave) else {
            return false;
        };
        self.send(world, to, message, report);
        true
    }

    fn perform_one(
        &mut self,
        world: &mut World<'_, S::Message>,
        effect: Effect<S::Message>,
    ) -> Done {
        match effect {
            Effect::RaftEvent(note) => self.record_raft_event(world, note),
            Effect::Send { .. } | Effect::Reply { .. } if self.pending_latency > 0 => {
                self.effects.push_front(effect);
                return self.wait(world, 0);
            }
            Effect::Send { to, message, report } => self.send(world, to, message, report),
            Effect::Reply { request, reply } => {
                self.has_prior_state = true;
                self.unanswered.retain(|(waits, _)| *waits != request);
                world.reply(self.id, request, reply, self.cause);
            }
            Effect::SetTimer { timer, after, periodic } => {
                self.set_timer(world, timer, after, periodic);
            }
            Effect::CancelTimer { timer } => self.timers.cancel(timer),
            Effect::Submit { token, effects } => self.submit(world, token, effects),
            Effect::Halt(halt) => {
                self.halt(world, halt);
                return Done::No;
            }
            effect => return self.perform_disk(world, effect),
        }
        Done::Yes
    }

    /// Blocks the node for `latency` plus its accumulated pending latency.
    fn wait(&mut self, world: &mut World<'_, S::Message>, latency: Nanos) -> Done {
        self.busy = true;
        let after = latency + std::mem::take(&mut self.pending_latency);
        self.schedule(world, after, ScheduledNodeEvent::EffectDone);
        Done::No
    }

    /// Adds the CPU time for encoding or decoding `bytes` to the node's pending latency.
    pub(super) fn charge_cpu(&mut self, world: &World<'_, S::Message>, bytes: u64) {
        if let Some(bandwidth) = world.scenario().cluster.cpu_bandwidth {
            self.pending_latency += bytes.saturating_mul(SECOND) / bandwidth;
        }
    }

    /// Unblocks the node and completes the disk operation that it was waiting for, if any.
    fn effect_done(&mut self, world: &mut World<'_, S::Message>) {
        self.busy = false;
        if let Some(effect) = self.current.take() {
            self.complete_disk(world, &effect);
        }
        self.run_until_blocked(world);
    }

    fn record_raft_event(&mut self, world: &mut World<'_, S::Message>, note: RaftEvent) {
        match note {
            RaftEvent::Role { role, term, .. } => {
                (self.role, self.term) = (role, term);
                (self.reported.role_events, self.reported.role) = (true, true);
            }
            RaftEvent::Recovered { .. } => self.reported.recovery = true,
            _ => {}
        }
        let seq = world.record_raft_event(self.cause, self.id, note);
        if let RaftEvent::Role { role: Role::Leader, .. } = note {
            self.cause = seq;
        }
    }
}
