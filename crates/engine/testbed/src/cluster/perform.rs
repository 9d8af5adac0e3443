mod crash;
mod disk;
mod submitted;
mod timer;

use squall_history::OpId;
use squall_system::options::SECOND;
use squall_system::{Effect, Input, Nanos, NodeId, Note, Role, System, Timer};
use squall_trace::Kind;

use super::slot::{Slot, Waiting};
use crate::panics::guard;
use crate::world::{NodeDue, World};

/// Whether the node can proceed to its next effect.
enum Done {
    /// The effect is complete.
    Yes,
    /// The effect is still in flight, or the node has exited.
    No,
}

impl<S: System> Slot<S> {
    /// Handles an event that was scheduled for the node's current incarnation.
    #[inline]
    pub(crate) fn wake(&mut self, world: &mut World<'_, S::Message>, due: NodeDue<S::Message>) {
        match due {
            NodeDue::Timer { generation } => self.fire(world, generation),
            NodeDue::EffectDone => self.effect_done(world),
            NodeDue::Submitted => self.submitted_done(world),
            NodeDue::Notice { input, cause } => self.take(world, *input, cause),
            NodeDue::CrashAgain => self.crash_again(world),
            NodeDue::StopOverdue => self.stop_overdue(world),
        }
    }

    /// Queues an input, and processes it immediately unless the node is blocked.
    #[inline(always)]
    pub(super) fn take(
        &mut self,
        world: &mut World<'_, S::Message>,
        input: Input<S::Message>,
        cause: u64,
    ) {
        self.post(input, cause);
        self.serve(world);
    }

    /// Delivers a peer message, bypassing the mailbox if the node is idle.
    #[inline]
    pub(super) fn take_message(
        &mut self,
        world: &mut World<'_, S::Message>,
        from: NodeId,
        message: S::Message,
        cause: u64,
    ) {
        let input = move || Input::Message { from, message };
        if !self.is_idle() {
            return self.take(world, input(), cause);
        }
        self.take_at_once(world, input, None, cause);
    }

    fn is_idle(&self) -> bool {
        self.may_work() && self.mailbox.is_empty() && self.effects.is_empty()
    }

    /// The fast path for an idle node, which most messages and timers take. The input is passed as
    /// a closure to avoid copying the large enum.
    #[inline(always)]
    fn take_at_once(
        &mut self,
        world: &mut World<'_, S::Message>,
        input: impl FnOnce() -> Input<S::Message>,
        timer: Option<Timer>,
        cause: u64,
    ) {
        self.cause = cause;
        let (now, effects) = (self.clock.read(world.now()), &self.effects);
        let program = self.program.as_mut().expect("a running node has a system instance");
        let result = guard(|| {
            program.handle(now, input(), effects);
            program.flush(now, effects);
        });
        self.look();
        let has_effects = !self.effects.is_empty();
        if let Some(timer) = timer
            && has_effects
        {
            self.cause = world.record(cause, Kind::Timer { node: self.id, timer: timer.0.into() });
        }
        if let Err(panic) = result {
            self.panicked(world, panic);
        }
        if has_effects {
            self.serve(world);
        }
    }

    /// Alternates between performing effects and delivering queued inputs until the node is blocked
    /// or idle.
    pub(crate) fn serve(&mut self, world: &mut World<'_, S::Message>) {
        while self.may_work() && self.perform(world) && !self.mailbox.is_empty() {
            self.hand_over(world);
        }
    }

    /// Delivers all queued inputs as one batch, followed by a single `flush`.
    fn hand_over(&mut self, world: &mut World<'_, S::Message>) {
        let now = self.clock.read(world.now());
        let mut only_timers = true;
        let mut last_timer = None;
        for Waiting { input, cause } in &self.mailbox {
            only_timers &= matches!(input, Input::Timer(_));
            match input {
                Input::Timer(timer) => last_timer = Some((*timer, *cause)),
                Input::Request { id: request, .. } => {
                    world.record(*cause, Kind::Request { node: self.id, id: OpId::of(*request) });
                    let taken = (*request, world.now());
                    self.unanswered.push(taken);
                }
                Input::Completed { .. } => self.submissions.take_failure(),
                _ => {}
            }
        }
        self.timers.taken();
        let program = self.program.as_mut().expect("a running node has a system instance");
        let effects = &self.effects;
        let result = guard(|| {
            while let Some(Waiting { input, cause }) = self.mailbox.pop_front() {
                self.cause = cause;
                program.handle(now, input, effects);
            }
            program.flush(now, effects);
        });
        self.look();
        let is_idle = self.effects.is_empty();
        // Don't record ticks that have no effects. They outnumber the others by hundreds to one.
        if let Some((timer, cause)) = last_timer
            && !(only_timers && is_idle)
        {
            let cause = world.record(cause, Kind::Timer { node: self.id, timer: timer.0.into() });
            if only_timers {
                self.cause = cause;
            }
        }
        if let Err(panic) = result {
            self.panicked(world, panic);
        }
    }

    /// Performs effects in order until one blocks. Returns `true` if the queue was drained.
    fn perform(&mut self, world: &mut World<'_, S::Message>) -> bool {
        loop {
            if !self.is_up() || self.busy {
                return false;
            }
            while self.crash.is_none() && self.perform_frequent(world) {}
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
    fn perform_frequent(&mut self, world: &mut World<'_, S::Message>) -> bool {
        let is_note = |effect: &Effect<_>| matches!(effect, Effect::Note(_));
        if let Some(Effect::Note(note)) = self.effects.pop_if(is_note) {
            self.note(world, note);
            return true;
        }
        let can_leave =
            |effect: &Effect<_>| matches!(effect, Effect::Send { .. }) && self.debt == 0;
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
            Effect::Note(note) => self.note(world, note),
            Effect::Send { .. } | Effect::Reply { .. } if self.debt > 0 => {
                self.effects.push_front(effect);
                return self.wait(world, 0);
            }
            Effect::Send { to, message, report } => self.send(world, to, message, report),
            Effect::Reply { request, reply } => {
                self.has_lived = true;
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
        let after = latency + std::mem::take(&mut self.debt);
        self.schedule(world, after, NodeDue::EffectDone);
        Done::No
    }

    /// Adds the CPU time for encoding or decoding `bytes` to the node's pending latency.
    pub(super) fn compute(&mut self, world: &World<'_, S::Message>, bytes: u64) {
        if let Some(bandwidth) = world.scenario().cluster.cpu_bandwidth {
            self.debt += bytes.saturating_mul(SECOND) / bandwidth;
        }
    }

    /// Unblocks the node and completes the disk operation that it was waiting for, if any.
    fn effect_done(&mut self, world: &mut World<'_, S::Message>) {
        self.busy = false;
        if let Some(effect) = self.current.take() {
            self.complete_disk(world, &effect);
        }
        self.serve(world);
    }

    fn note(&mut self, world: &mut World<'_, S::Message>, note: Note) {
        match note {
            Note::Role { role, term, .. } => {
                (self.role, self.term) = (role, term);
                (self.reports.role_notes, self.reports.role) = (true, true);
            }
            Note::Recovered { .. } => self.reports.recovery = true,
            _ => {}
        }
        let seq = world.note(self.cause, self.id, note);
        if let Note::Role { role: Role::Leader, .. } = note {
            self.cause = seq;
        }
    }
}
