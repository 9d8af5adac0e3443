use squall_scenario::{CRASH_EFFECTS, CrashMode, EffectClass, EffectStage, RandomSource};
use squall_sim::{RngStream, StreamKey};
use squall_system::{NodeId, System};
use squall_trace::{Event, FaultId};

use super::node::{ArmedCrash, CrashLoopState, SimNode};
use crate::plan;
use crate::world::{ScheduledEvent, ScheduledNodeEvent, World};

/// The number of random words reserved for each iteration of a crash loop.
const WORDS_PER_ITERATION: u64 = 8;

/// The number of iterations per node after which a crash loop reuses its random words.
const MAX_ITERATIONS: u64 = 1 << 20;

impl<S: System> SimNode<S> {
    /// Makes the node crash again after each restart.
    pub(crate) fn begin_loop(&mut self, looping: CrashLoopState) {
        self.crash_loop = Some(looping);
    }

    /// Ends the crash loop and disarms its pending crash, if the loop belongs to `fault`.
    pub(crate) fn end_loop(&mut self, fault: FaultId) {
        if self.crash_loop.take_if(|looping| looping.fault == fault).is_some() {
            self.crash.take_if(|armed| armed.fault == fault);
        }
    }

    /// Arms the next crash before a node in a crash loop restarts. The node crashes at one of its
    /// first effects or after a random uptime, whichever comes first.
    pub(super) fn prepare_loop(&mut self, world: &mut World<'_, S::Message>) {
        let now = world.now();
        let Some(mut looping) = self.crash_loop.filter(|looping| now < looping.until) else {
            return;
        };
        looping.iteration += 1;
        let CrashLoopState { how, fault, up, iteration: turn, .. } = looping;
        let mut stream = iteration_stream(world, fault, self.id, turn);
        let again = now + stream.between(up.0, up.1);
        let down = stream.between(up.0, up.1);
        let left = 1 + stream.below(CRASH_EFFECTS) as u32;
        // A graceful stop is only triggered by the uptime, never by an effect.
        let left = if how == CrashMode::Stop { u32::MAX } else { left };
        let stage = *stream.pick(&[EffectStage::Before, EffectStage::Inside, EffectStage::After]);
        self.crash_loop = Some(looping);
        self.crash = Some(ArmedCrash {
            remaining: left,
            class: EffectClass::Any,
            stage,
            outcome: None,
            how,
            fault,
            downtime: down,
        });
        // The upcoming start increments the incarnation.
        let incarnation = self.incarnation + 1;
        world.schedule(
            again,
            ScheduledEvent::Node {
                node: self.id,
                incarnation,
                due: ScheduledNodeEvent::CrashAgain,
            },
        );
    }

    /// Takes down a node in a crash loop whose uptime has expired.
    pub(super) fn crash_again(&mut self, world: &mut World<'_, S::Message>) {
        let (Some(looping), Some(armed)) = (self.crash_loop, self.crash) else { return };
        if armed.fault == looping.fault {
            self.take_down(world, looping.how, looping.fault, armed.downtime, Event::NO_CAUSE);
        }
    }
}

fn iteration_stream<M>(world: &World<'_, M>, fault: FaultId, id: NodeId, turn: u64) -> RngStream {
    let number = plan::fault(world.plan(), fault).stream_number(fault);
    let mut stream =
        world.rng().for_source(RandomSource::Nemesis).stream(StreamKey::Target(number));
    stream.seek((id * MAX_ITERATIONS + turn % MAX_ITERATIONS) * WORDS_PER_ITERATION);
    stream
}
