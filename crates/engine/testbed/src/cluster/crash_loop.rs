//! A node that crashes again after each restart.

use squall_scenario::{CRASH_EFFECTS, CrashHow, EffectClass, EffectStage, RandomSource};
use squall_sim::{Stream, StreamName};
use squall_system::{NodeId, System};
use squall_trace::{Event, FaultId};

use super::slot::{ArmedCrash, CrashLoop, Slot};
use crate::plan;
use crate::world::{Due, NodeDue, World};

/// Words of a fault's stream that belong to one turn of a crash loop.
const WORDS_PER_TURN: u64 = 8;

/// Turns of a crash loop that have words of their own, for each node.
const TURNS_MAX: u64 = 1 << 20;

impl<S: System> Slot<S> {
    /// From its next start on, the node crashes again and again.
    pub(crate) fn begin_loop(&mut self, looping: CrashLoop) {
        self.looping = Some(looping);
    }

    /// Ends the loop, if it is that of this fault.
    pub(crate) fn end_loop(&mut self, fault: FaultId) {
        if self.looping.take_if(|looping| looping.fault == fault).is_some() {
            self.crash.take_if(|armed| armed.fault == fault);
        }
    }

    /// Before a node in a crash loop starts: it crashes on one of its first effects, or when it
    /// has been up for a while, whichever comes first.
    pub(super) fn prepare_loop(&mut self, world: &mut World<'_, S::Message>) {
        let now = world.now();
        let Some(mut looping) = self.looping.filter(|looping| now < looping.until) else {
            return;
        };
        looping.turn += 1;
        let CrashLoop { how, fault, up, turn, .. } = looping;
        let mut stream = turn_stream(world, fault, self.id, turn);
        let again = now + stream.between(up.0, up.1);
        let down = stream.between(up.0, up.1);
        let left = 1 + stream.below(CRASH_EFFECTS) as u32;
        // A stop falls on no effect: it comes when the node has been up for a while.
        let left = if how == CrashHow::Stop { u32::MAX } else { left };
        let place = *stream.pick(&[EffectStage::Before, EffectStage::Inside, EffectStage::After]);
        self.looping = Some(looping);
        self.crash =
            Some(ArmedCrash { left, of: EffectClass::Any, place, outcome: None, how, fault, down });
        // The start that follows counts it up.
        let incarnation = self.incarnation + 1;
        world.schedule(again, Due::Node { node: self.id, incarnation, due: NodeDue::CrashAgain });
    }

    /// A node in a crash loop has been up for long enough.
    pub(super) fn crash_again(&mut self, world: &mut World<'_, S::Message>) {
        let (Some(looping), Some(armed)) = (self.looping, self.crash) else { return };
        if armed.fault == looping.fault {
            self.take_down(world, looping.how, looping.fault, armed.down, Event::NO_CAUSE);
        }
    }
}

fn turn_stream<M>(world: &World<'_, M>, fault: FaultId, id: NodeId, turn: u64) -> Stream {
    let number = plan::fault(world.plan(), fault).stream_number(fault);
    let mut stream = world.chances().of(RandomSource::Nemesis).stream(StreamName::Target(number));
    stream.seek((id * TURNS_MAX + turn % TURNS_MAX) * WORDS_PER_TURN);
    stream
}
