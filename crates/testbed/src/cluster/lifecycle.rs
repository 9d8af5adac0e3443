//! Nodes come and go: start, restart, crash, halt.

use std::cell::RefCell;
use std::rc::Rc;

use scenario::{CrashHow, RandomSource};
use sim::StreamName;
use system::{
    Boot, EffectKind, Effects, Halt, HaltReason, Nanos, NodeId, NodeSet, Setup, Start, System,
};
use trace::{CrashKind, Kind, PanicInfo};

use crate::cluster::slot::Status;
use crate::panics::guard;
use crate::reseed::NodeStream;
use crate::world::{Due, World, learners, voters};

/// How often it is checked whether a removed node must restart.
const RECALL: Nanos = 500_000_000;

/// The result of a start: the program, its refusal, or a panic.
type Booted<S> = Result<Result<S, Halt>, PanicInfo>;

impl<S: System> World<'_, S> {
    /// Starts a node on what its disk holds.
    pub(crate) fn start(&mut self, id: NodeId, cause: u64) {
        assert!(!self.slot(id).is_up(), "n{id} is up already");
        let incarnation = self.slot(id).incarnation;
        let cause = self.record(cause, Kind::Start { node: id, incarnation });
        let (effects, booted) = self.boot(id);
        let slot = self.slot(id);
        slot.effects = effects;
        slot.incarnation += 1;
        slot.cause = cause;
        if !slot.disk.borrow().is_quiet() {
            self.record_struck(id, 0);
        }
        match booted {
            Ok(Ok(_)) if self.must_stay_out(id) => self.keep_out(id),
            Ok(Ok(program)) => {
                let slot = self.slot(id);
                slot.program = Some(program);
                slot.status = Status::Up;
                self.serve(id);
            }
            Ok(Err(halt)) => self.halt(id, halt),
            Err(panic) => self.panicked(id, panic),
        }
    }

    /// Lets the program of a node read its disk: what it asks for first, and the result.
    pub(crate) fn boot(&mut self, id: NodeId) -> (Effects<S::Message>, Booted<S>) {
        let incarnation = self.slot(id).incarnation;
        let stream = StreamName::Node { id, incarnation };
        let random = Rc::new(RefCell::new(self.chances.of(RandomSource::Timers).stream(stream)));
        self.slot(id).random = Some(Rc::clone(&random));
        let slot = &self.slots[id];
        let (voters, learners) = (voters(self.plan), learners(self.plan));
        let is_founder = voters.union(learners).contains(id);
        let boot = Boot {
            id,
            incarnation,
            now: self.local_now(id),
            start: if is_founder { Start::Found { voters, learners } } else { Start::Join },
            has_lived: slot.has_lived,
            random: Box::new(NodeStream(random)),
        };
        let config = S::configured(&self.config, &slot.setup);
        let effects = slot.new_effects();
        let booted = guard(|| S::boot(&config, boot, &effects));
        // Members are forced for one start.
        self.slot(id).setup.0.retain(|(key, _)| *key != Setup::MEMBERS);
        (effects, booted)
    }

    /// What the node's own clock shows.
    pub(crate) fn local_now(&self, id: NodeId) -> Nanos {
        self.slots[id].clock.read(self.queue.now())
    }

    /// Restarts a crashed node, if nothing else has happened to it since that crash.
    pub(crate) fn restart(&mut self, id: NodeId, incarnation: u64) {
        let slot = &self.slots[id];
        if slot.status == Status::Down
            && slot.incarnation == incarnation
            && self.stage.counts_on(id)
        {
            let cause = slot.cause;
            self.prepare_loop(id);
            self.start(id, cause);
        }
    }

    /// Restarts a node that halted because it was removed, if another node still, or again, counts
    /// it as a member: its vote or its log may be needed until its removal is known.
    pub(crate) fn recall(&mut self, id: NodeId, incarnation: u64) {
        let slot = &self.slots[id];
        if slot.status != Status::Removed
            || slot.incarnation != incarnation
            || !self.stage.counts_on(id)
        {
            return;
        }
        let is_member = self.slots.iter().any(|slot| {
            let view = self.slots.view(slot.id);
            view.voters.union(view.outgoing).union(view.learners).contains(id)
        });
        if is_member {
            let cause = self.slot(id).cause;
            self.start(id, cause);
        } else {
            self.queue.push(self.queue.now() + RECALL, Due::Recall { node: id, incarnation });
        }
    }

    /// Ends a node from outside and lets it restart after `down`.
    pub(crate) fn crash(&mut self, id: NodeId, how: CrashHow, fault: u32, down: u64) {
        let slot = self.slot(id);
        assert!(slot.is_up(), "n{id} is not up");
        let mut during = None;
        {
            let mut disk = slot.disk.borrow_mut();
            if let Some(effect) = &slot.current {
                during = Some(effect.kind());
                disk.perform_inside(effect);
            } else if let Some(effect) = slot.submissions.current() {
                during = Some(effect.kind());
                disk.perform_inside(effect);
            }
        }
        self.end(id, how, fault, during, None);
        self.restart_after(id, down);
    }

    /// A node that is down restarts after so long.
    pub(crate) fn restart_after(&mut self, id: NodeId, down: Nanos) {
        let incarnation = self.slot(id).incarnation;
        self.queue.push(self.queue.now() + down, Due::Restart { node: id, incarnation });
    }

    /// Ends the program. Loss of power also takes what the disk had not made durable, with the `outcome`
    /// that was chosen, if one was.
    pub(crate) fn end(
        &mut self,
        id: NodeId,
        how: CrashHow,
        fault: u32,
        during: Option<EffectKind>,
        outcome: Option<u64>,
    ) {
        let slot = self.slot(id);
        slot.clear();
        slot.status = Status::Down;
        let (kind, loss) = match how {
            CrashHow::Power => {
                let mut disk = slot.disk.borrow_mut();
                let loss = match outcome {
                    Some(outcome) => disk.power_loss_with(outcome),
                    None => disk.power_loss(),
                };
                (CrashKind::Power, loss)
            }
            // A stop that falls on an effect leaves no time for good order.
            CrashHow::Kill | CrashHow::Stop => (CrashKind::Kill, sim::Loss::default()),
        };
        let cause = slot.cause;
        self.saw_outcomes(loss.outcomes);
        self.recorder.counters.lost_names += u64::from(loss.lost_names);
        let cause = self.record(
            cause,
            Kind::Crash {
                node: id,
                how: kind,
                fault,
                during,
                lost_bytes: loss.lost_bytes,
                torn_writes: loss.torn_writes,
            },
        );
        self.slot(id).cause = cause;
    }

    /// A node ended itself.
    pub(crate) fn halt(&mut self, id: NodeId, halt: Halt) {
        let slot = self.slot(id);
        let stopping = slot.stopping;
        slot.clear();
        slot.status = Status::Halted;
        let (cause, incarnation) = (slot.cause, slot.incarnation);
        let detail = halt.detail.into_boxed_str();
        let cause = self.record(cause, Kind::Halt { node: id, reason: halt.reason, detail });
        match (halt.reason, stopping) {
            (HaltReason::Stopped, Some(stopping)) => self.stopped(id, stopping, cause),
            (HaltReason::DiskFailed, _) => self.restart_later(id),
            (HaltReason::Removed, _) if self.scope.allows_restarts() => {
                self.slot(id).status = Status::Removed;
                self.queue.push(self.queue.now() + RECALL, Due::Recall { node: id, incarnation });
            }
            _ => {}
        }
    }

    /// A node's code panicked: it is down for good, and the run has a finding.
    pub(crate) fn panicked(&mut self, id: NodeId, panic: PanicInfo) {
        let slot = self.slot(id);
        slot.clear();
        slot.status = Status::Halted;
        let cause = slot.cause;
        self.record(cause, Kind::Panic { node: id, panic: Box::new(panic) });
    }

    /// The leader of the highest term.
    pub(crate) fn leader(&self) -> Option<NodeId> {
        self.slots.leader_of(NodeSet::from_bits(u64::MAX))
    }
}
