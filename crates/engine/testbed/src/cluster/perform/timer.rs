use squall_system::{Input, Nanos, System, Timer};
use squall_trace::Event;

use crate::cluster::SimNode;
use crate::world::{ScheduledNodeEvent, World};

/// The interval at which a one-shot timer is retried while timers are stalled.
const STALLED_RETRY: Nanos = 1_000_000;

impl<S: System> SimNode<S> {
    pub(super) fn set_timer(
        &mut self,
        world: &mut World<'_, S::Message>,
        timer: Timer,
        after: Nanos,
        is_periodic: bool,
    ) {
        let generation = self.timers.set(timer, is_periodic.then_some(after.max(1)));
        self.schedule(
            world,
            self.clock.to_virtual(after),
            ScheduledNodeEvent::Timer { generation },
        );
    }

    /// Fires the timer with this generation, unless it was cancelled or replaced.
    pub(super) fn fire_timer(&mut self, world: &mut World<'_, S::Message>, generation: u64) {
        let Some((timer, period)) = self.timers.find(generation) else { return };
        let mut again = period.map(|period| self.clock.to_virtual(period));
        if let Some(after) = again
            && self.timers_stalled_by == 0
            && self.is_idle()
        {
            self.schedule(world, after, ScheduledNodeEvent::Timer { generation });
            return self.handle_immediately(
                world,
                || Input::Timer(timer),
                Some(timer),
                Event::NO_CAUSE,
            );
        }
        if self.timers_stalled_by > 0 {
            // During a stall, a periodic timer drops its ticks and a one-shot timer is delayed.
            again = again.or(Some(STALLED_RETRY));
        } else if self.timers.fire(generation) {
            self.post(Input::Timer(timer), Event::NO_CAUSE);
        }
        if let Some(after) = again {
            self.schedule(world, after, ScheduledNodeEvent::Timer { generation });
        }
        self.run_until_blocked(world);
    }
}
