//! Faults of a process: which nodes are struck, how, and on which of their effects.

use options::Value;
use scenario::{
    CRASH_EFFECTS, Crash, CrashHow, CrashLoop, CrashPoint, EffectClass, EffectStage, Pause,
    RandomSource, Restart, Target,
};
use sim::{Stream, StreamName};
use system::{Nanos, NodeId, NodeSet, Setup, System};
use trace::{Event, FaultDetail, FaultId};

use super::missed::MissReason;
use super::{Inject, Injection};
use crate::cluster::slot::{self, ArmedCrash, Status, Stopping};
use crate::plan;
use crate::world::{Due, World};

/// Words of a fault's stream that belong to one turn of a crash loop.
const WORDS_PER_TURN: u64 = 8;

/// Turns of a crash loop that have words of their own, for each node.
const TURNS_MAX: u64 = 1 << 20;

impl<S: System> Inject<S> for Crash {
    const DISTURBS: bool = false;

    fn begin(&self, world: &mut World<'_, S>, run: &mut Injection) -> Result<(), MissReason> {
        let (how, fault, down) = (self.how, run.number, run.lasts);
        let victims = world.victims(self.target, Some(how), &mut run.stream)?;
        let detail = FaultDetail::of_nodes(way(how), victims);
        let detail = match self.point {
            CrashPoint::Now => detail,
            CrashPoint::Effect { n, of, place, outcome } => {
                let effect = if of == EffectClass::Any { "effect" } else { of.name() };
                let detail = detail.with(effect, n).with_word("crash", place.name());
                outcome.map_or(detail.clone(), |outcome| detail.with("outcome", outcome))
            }
        };
        let cause = world.fault_started(fault, "crash", detail);
        for id in victims.iter() {
            match self.point {
                CrashPoint::Now => world.take_down(id, how, fault, down, cause),
                CrashPoint::Effect { n, of, place, outcome } => {
                    let left = n.max(1);
                    let armed = ArmedCrash { left, of, place, outcome, how, fault, down };
                    world.slot(id).crash = Some(armed);
                }
            }
        }
        Ok(())
    }

    fn end(&self, _: &mut World<'_, S>, _: FaultId) {}
}

/// Ends nodes and lets them come back with another setup.
impl<S: System> Inject<S> for Restart {
    const DISTURBS: bool = false;

    fn begin(&self, world: &mut World<'_, S>, run: &mut Injection) -> Result<(), MissReason> {
        let victims = world.victims(self.target, Some(self.how), &mut run.stream)?;
        let detail = with_setup(FaultDetail::of_nodes(way(self.how), victims), &self.setup);
        let cause = world.fault_started(run.number, "restart", detail);
        for id in victims.iter() {
            world.slot(id).setup = self.setup.clone();
            world.take_down(id, self.how, run.number, run.lasts, cause);
        }
        Ok(())
    }

    fn end(&self, _: &mut World<'_, S>, _: FaultId) {}
}

/// Stops processes: they take nothing and do nothing until the fault ends.
impl<S: System> Inject<S> for Pause {
    const DISTURBS: bool = true;

    fn begin(&self, world: &mut World<'_, S>, run: &mut Injection) -> Result<(), MissReason> {
        let victims = world.victims(self.target, None, &mut run.stream)?;
        for id in victims.iter() {
            world.slot(id).paused = run.number;
        }
        world.fault_started(run.number, "pause", FaultDetail::of_nodes("", victims));
        Ok(())
    }

    /// The nodes go on after the event of its end.
    fn end(&self, _: &mut World<'_, S>, _: FaultId) {}
}

/// Nodes crash now, and after each restart again, until the fault ends.
impl<S: System> Inject<S> for CrashLoop {
    const DISTURBS: bool = false;

    fn begin(&self, world: &mut World<'_, S>, run: &mut Injection) -> Result<(), MissReason> {
        let (how, fault, up) = (self.how, run.number, self.up);
        let victims = world.victims(self.target, Some(how), &mut run.stream)?;
        world.fault_started(fault, "crash-loop", FaultDetail::of_nodes("", victims));
        let until = world.now() + run.lasts;
        for id in victims.iter() {
            world.slot(id).looping = Some(slot::CrashLoop { how, fault, up, until, turn: 0 });
            let down = run.stream.between(up.0, up.1);
            world.take_down(id, how, fault, down, Event::NO_CAUSE);
        }
        Ok(())
    }

    fn end(&self, world: &mut World<'_, S>, number: FaultId) {
        for slot in world.slots.iter_mut() {
            if slot.looping.is_some_and(|looping| looping.fault == number) {
                slot.looping = None;
                slot.crash = slot.crash.filter(|armed| armed.fault != number);
            }
        }
    }
}

impl<S: System> World<'_, S> {
    /// The victims of a target that the budget allows, or why there are none. A node that
    /// stops already is not asked to stop again.
    fn victims(
        &self,
        target: Target,
        how: Option<CrashHow>,
        stream: &mut Stream,
    ) -> Result<NodeSet, MissReason> {
        let mut meant = self.meant(target, stream)?;
        if how == Some(CrashHow::Stop) {
            let stopping = self.slots.iter().filter(|slot| slot.stopping.is_some());
            meant = meant.difference(stopping.map(|slot| slot.id).collect());
            if meant.is_empty() {
                return Err(MissReason::Stopping);
            }
        }
        let afforded = self.afford(meant, stream);
        if afforded.is_empty() { Err(MissReason::Budget) } else { Ok(afforded) }
    }

    /// Ends a node as `how` says; after `down` it starts again.
    fn take_down(&mut self, id: NodeId, how: CrashHow, number: FaultId, down: Nanos, cause: u64) {
        match how {
            CrashHow::Power | CrashHow::Kill => self.crash(id, how, number, down),
            CrashHow::Stop => self.ask_to_stop(id, Stopping { fault: number, down }, cause),
        }
    }

    /// Lets those go on that this fault stopped.
    pub(super) fn resume(&mut self, number: FaultId) {
        for id in 1..=self.slots.len() {
            if self.slot(id).paused == number {
                self.slot(id).paused = 0;
                self.serve(id);
            }
        }
    }

    /// Before a node in a crash loop starts: it crashes on one of its first effects, or when it
    /// has been up for a while, whichever comes first.
    pub(crate) fn prepare_loop(&mut self, id: NodeId) {
        let now = self.now();
        let Some(mut looping) = self.slot(id).looping.filter(|looping| now < looping.until) else {
            return;
        };
        looping.turn += 1;
        let slot::CrashLoop { how, fault, up, turn, .. } = looping;
        let mut stream = self.turn_stream(fault, id, turn);
        let again = now + stream.between(up.0, up.1);
        let down = stream.between(up.0, up.1);
        let left = 1 + stream.below(CRASH_EFFECTS) as u32;
        // A stop falls on no effect: it comes when the node has been up for a while.
        let left = if how == CrashHow::Stop { u32::MAX } else { left };
        let place = *stream.pick(&[EffectStage::Before, EffectStage::Inside, EffectStage::After]);
        let slot = self.slot(id);
        slot.looping = Some(looping);
        slot.crash =
            Some(ArmedCrash { left, of: EffectClass::Any, place, outcome: None, how, fault, down });
        // The start that follows counts it up.
        let incarnation = slot.incarnation + 1;
        self.queue.push(again, Due::CrashAgain { node: id, incarnation });
    }

    /// A node in a crash loop has been up for long enough.
    pub(crate) fn crash_again(&mut self, id: NodeId, incarnation: u64) {
        let slot = self.slot(id);
        if slot.status != Status::Up || slot.incarnation != incarnation {
            return;
        }
        let (Some(looping), Some(armed)) = (slot.looping, slot.crash) else { return };
        if armed.fault == looping.fault {
            self.take_down(id, looping.how, looping.fault, armed.down, Event::NO_CAUSE);
        }
    }

    fn turn_stream(&self, fault: FaultId, id: NodeId, turn: u64) -> Stream {
        let number = plan::fault(self.plan, fault).stream_number(fault);
        let mut stream = self.chances.of(RandomSource::Nemesis).stream(StreamName::Target(number));
        stream.seek((id * TURNS_MAX + turn % TURNS_MAX) * WORDS_PER_TURN);
        stream
    }
}

/// How a node ends, in words.
fn way(how: CrashHow) -> &'static str {
    match how {
        CrashHow::Power => "loss of power",
        CrashHow::Kill => "kill",
        CrashHow::Stop => "stop",
    }
}

/// Adds what a setup changes.
fn with_setup(detail: FaultDetail, setup: &Setup) -> FaultDetail {
    setup.0.iter().fold(detail, |detail, (name, value)| match value {
        Value::Int(bits) if *name == Setup::MEMBERS => {
            detail.with_word(*name, NodeSet::from_bits(*bits).to_string())
        }
        Value::Int(number) => detail.with(*name, *number),
        Value::Flag(flag) => detail.with_word(*name, flag.to_string()),
        _ => detail,
    })
}
