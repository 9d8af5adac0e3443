//! The heart of the loop: a node takes what waits for it, and its effects are performed front to
//! back.
//!
//! A node takes no input while an effect is under way, as a program with one thread does not.
//! Syncs take their time one by one. Writes go to the operating system's cache: their time adds up,
//! and passes before the next effect that can be seen from outside. What the node submits is performed
//! beside it.

mod crash;
mod disk;
mod submitted;

use history::OpId;
use options::SECOND;
use system::{Effect, Input, Nanos, NodeId, Note, Role, System, Timer};
use trace::{Event, Kind};

use crate::cluster::slot::Waiting;
use crate::panics::guard;
use crate::world::{Due, World};

/// How often a timer that fires once is tried again while timers are stalled.
const STALLED_RETRY: Nanos = 1_000_000;

/// Whether an effect has ended.
enum Done {
    /// It has ended; the next one may begin.
    Yes,
    /// It takes time, or the node is no more.
    No,
}

impl<S: System> World<'_, S> {
    /// Lets a node work until it waits for something.
    pub(crate) fn serve(&mut self, id: NodeId) {
        while self.slot(id).may_work() && self.perform(id) && !self.slot(id).mailbox.is_empty() {
            self.hand_over(id);
        }
    }

    /// Gives the node all that waits for it.
    fn hand_over(&mut self, id: NodeId) {
        let now = self.local_now(id);
        let mut only_timers = true;
        let mut mailbox = std::mem::take(&mut self.slot(id).mailbox);
        let mut last_timer = None;
        for Waiting { input, cause } in &mailbox {
            only_timers &= matches!(input, Input::Timer(_));
            match input {
                Input::Timer(timer) => last_timer = Some((*timer, *cause)),
                Input::Request { id: request, .. } => {
                    self.record(*cause, Kind::Request { node: id, id: OpId::of(*request) });
                    let taken = (*request, self.queue.now());
                    self.slot(id).unanswered.push(taken);
                }
                Input::Completed { .. } => self.slot(id).submissions.take_failure(),
                _ => {}
            }
        }
        let slot = &mut self.slots[id];
        slot.timers.taken();
        let program = slot.program.as_mut().expect("a node that is up has a program");
        let effects = &slot.effects;
        let last_cause = &mut slot.cause;
        let result = guard(|| {
            for Waiting { input, cause } in mailbox.drain(..) {
                *last_cause = cause;
                program.handle(now, input, effects);
            }
            program.flush(now, effects);
        });
        slot.mailbox = mailbox;
        slot.look();
        let is_idle = slot.effects.is_empty();
        // A tick that changes nothing is no event: there are hundreds for each that does.
        if let Some((timer, cause)) = last_timer
            && !(only_timers && is_idle)
        {
            let cause = self.record(cause, Kind::Timer { node: id, timer: timer.0.into() });
            if only_timers {
                self.slot(id).cause = cause;
            }
        }
        if let Err(panic) = result {
            self.panicked(id, panic);
        }
    }

    /// Performs effects until one takes time. True if none is left.
    fn perform(&mut self, id: NodeId) -> bool {
        loop {
            let slot = self.slot(id);
            if !slot.is_up() || slot.busy {
                return false;
            }
            let Some(effect) = slot.effects.pop() else { return true };
            if slot.submissions.is_busy() && effect.is_disk() {
                slot.effects.push_front(effect);
                self.await_submissions(id);
                return false;
            }
            if slot.crash.is_some() && self.crashes_at_own(id, &effect) {
                return false;
            }
            if let Done::No = self.perform_one(id, effect) {
                return false;
            }
        }
    }

    fn perform_one(&mut self, id: NodeId, effect: Effect<S::Message>) -> Done {
        match effect {
            Effect::Note(note) => self.note(id, note),
            Effect::Send { .. } | Effect::Reply { .. } if self.slot(id).debt > 0 => {
                self.slot(id).effects.push_front(effect);
                return self.wait(id, 0);
            }
            Effect::Send { to, message, report } => {
                self.slot(id).has_lived = true;
                self.send(id, to, message, report);
            }
            Effect::Reply { request, reply } => {
                let slot = self.slot(id);
                slot.has_lived = true;
                slot.unanswered.retain(|(waits, _)| *waits != request);
                self.reply(id, request, reply);
            }
            Effect::SetTimer { timer, after, periodic } => {
                self.set_timer(id, timer, after, periodic);
            }
            Effect::CancelTimer { timer } => self.slot(id).timers.cancel(timer),
            Effect::Submit { token, effects } => self.submit(id, token, effects),
            Effect::Halt(halt) => {
                self.halt(id, halt);
                return Done::No;
            }
            effect => return self.perform_disk(id, effect),
        }
        Done::Yes
    }

    /// The node waits for so long, and for the time that its writes have cost.
    fn wait(&mut self, id: NodeId, latency: Nanos) -> Done {
        let now = self.now();
        let slot = self.slot(id);
        slot.busy = true;
        let at = now + latency + std::mem::take(&mut slot.debt);
        let incarnation = slot.incarnation;
        self.queue.push(at, Due::EffectDone { node: id, incarnation });
        Done::No
    }

    /// A node encodes or decodes so many bytes: what it does next comes later.
    pub(crate) fn compute(&mut self, id: NodeId, bytes: u64) {
        if let Some(bandwidth) = self.plan.scenario.cluster.cpu_bandwidth {
            self.slot(id).debt += bytes.saturating_mul(SECOND) / bandwidth;
        }
    }

    /// The time that a node waited for has passed.
    pub(crate) fn effect_done(&mut self, id: NodeId, incarnation: u64) {
        let Some(slot) = self.slot(id).running(incarnation) else { return };
        slot.busy = false;
        if let Some(effect) = slot.current.take() {
            self.complete_disk(id, &effect);
        }
        self.serve(id);
    }

    fn note(&mut self, id: NodeId, note: Note) {
        let slot = self.slot(id);
        match note {
            Note::Role { role, term, .. } => {
                (slot.role, slot.term) = (role, term);
                (slot.reports.role_notes, slot.reports.role) = (true, true);
            }
            Note::Recovered { .. } => slot.reports.recovery = true,
            _ => {}
        }
        let cause = slot.cause;
        let seq = self.record(cause, Kind::Note { node: id, note });
        if let Note::Role { role: Role::Leader, .. } = note {
            self.slot(id).cause = seq;
        }
    }

    fn set_timer(&mut self, id: NodeId, timer: Timer, after: Nanos, is_periodic: bool) {
        let now = self.now();
        let slot = self.slot(id);
        let generation = slot.timers.set(timer, is_periodic.then_some(after.max(1)));
        let (incarnation, at) = (slot.incarnation, now + slot.clock.wait(after));
        self.queue.push(at, Due::Timer { node: id, incarnation, generation });
    }

    /// A timer of a node is due.
    pub(crate) fn fire(&mut self, id: NodeId, incarnation: u64, generation: u64) {
        let now = self.now();
        let Some(slot) = self.slot(id).running(incarnation) else { return };
        let Some((timer, period)) = slot.timers.find(generation) else { return };
        let mut again = period.map(|period| slot.clock.wait(period));
        if slot.stalled > 0 {
            // A ticker that is starved drops its ticks; a single timer is late.
            again = again.or(Some(STALLED_RETRY));
        } else if slot.timers.fire(generation) {
            slot.post(Input::Timer(timer), Event::NO_CAUSE);
        }
        if let Some(after) = again {
            self.queue.push(now + after, Due::Timer { node: id, incarnation, generation });
        }
        self.serve(id);
    }
}
