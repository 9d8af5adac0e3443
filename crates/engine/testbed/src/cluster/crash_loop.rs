use squall_scenario::{CRASH_EFFECTS, CrashHow, EffectClass, EffectStage, RandomSource};
use squall_sim::{Stream, StreamName};
use squall_system::{NodeId, System};
use squall_trace::{Event, FaultId};

use super::slot::{ArmedCrash, CrashLoop, Slot};
use crate::plan;
use crate::world::{Due, NodeDue, World};

/// The number of random words reserved for each iteration of a crash loop.
const WORDS_PER_TURN: u64 = 8;

/// The number of iterations per node after which a crash loop reuses its random words.
const TURNS_MAX: u64 = 1 << 20;

impl<S: System> Slot<S> {
    /// Makes the node crash again after each restart.
    pub(crate) fn begin_loop(&mut self, looping: CrashLoop) {
        self.looping = Some(looping);
    }

    /// Ends the crash loop and disarms its pending crash, if the loop belongs to `fault`.
    pub(crate) fn end_loop(&mut self, fault: FaultId) {
        if self.looping.take_if(|looping| looping.fault == fault).is_some() {
            self.crash.take_if(|armed| armed.fault == fault);
        }
    }

    /// Arms the next crash before a node in a crash loop restarts. The node crashes at one of its
    /// first effects or after a random uptime, whichever comes first.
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
        // A graceful stop is only triggered by the uptime, never by an effect.
        let left = if how == CrashHow::Stop { u32::MAX } else { left };
        let place = *stream.pick(&[EffectStage::Before, EffectStage::Inside, EffectStage::After]);
        self.looping = Some(looping);
        self.crash =
            Some(ArmedCrash { left, of: EffectClass::Any, place, outcome: None, how, fault, down });
        // The upcoming start increments the incarnation.
        let incarnation = self.incarnation + 1;
        world.schedule(again, Due::Node { node: self.id, incarnation, due: NodeDue::CrashAgain });
    }

    /// Takes down a node in a crash loop whose uptime has expired.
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
