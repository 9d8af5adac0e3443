use squall_scenario::{EffectClass, EffectStage};
use squall_system::{Effect, System};

use crate::cluster::slot::{ArmedCrash, Slot};
use crate::world::World;

impl<S: System> Slot<S> {
    /// Counts an effect toward the armed crash, and crashes the node if its turn has come. Returns
    /// `true` if the node crashed.
    pub(super) fn crashes_at<M>(
        &mut self,
        world: &mut World<'_, S::Message>,
        effect: &Effect<M>,
    ) -> bool {
        let Some(armed) = self.count_down(effect) else { return false };
        let mut goes_on = false;
        if effect.is_disk() {
            let mut disk = self.disk.borrow_mut();
            match armed.place {
                EffectStage::Before => {}
                EffectStage::Inside => {
                    disk.perform_inside(effect);
                }
                // A sync takes time, so the next effect would not have started at the same instant.
                EffectStage::After => goes_on = disk.perform(effect).is_ok() && !effect.is_sync(),
            }
        }
        self.fall(world, armed, effect, goes_on);
        true
    }

    /// Counts an effect from the node's own queue toward the armed crash. Unlike a submitted
    /// effect, it can be a message, which is sent first if the crash comes after it.
    pub(super) fn crashes_at_own(
        &mut self,
        world: &mut World<'_, S::Message>,
        effect: &Effect<S::Message>,
    ) -> bool {
        let Effect::Send { to, message, .. } = effect else {
            return self.crashes_at(world, effect);
        };
        let Some(armed) = self.count_down(effect) else { return false };
        // With pending latency, the send would have happened at a later instant.
        let is_late = self.debt > 0;
        if armed.place == EffectStage::After {
            self.send(world, *to, message.clone(), None);
        }
        self.fall(world, armed, effect, armed.place == EffectStage::After && !is_late);
        true
    }

    /// Decrements the countdown if the effect's class matches. Returns the armed crash when the
    /// countdown reaches zero.
    fn count_down<M>(&mut self, effect: &Effect<M>) -> Option<ArmedCrash> {
        let armed = self.crash.as_mut().expect("a crash is armed");
        if !is_of(armed.of, effect) {
            return None;
        }
        armed.left -= 1;
        (armed.left == 0).then_some(*armed)
    }

    /// Fires an armed crash. The flag says whether the next effect would have started at the same
    /// instant, which lets the exhaustive crash test skip an equivalent crash point.
    fn fall<M>(
        &mut self,
        world: &mut World<'_, S::Message>,
        armed: ArmedCrash,
        effect: &Effect<M>,
        goes_on: bool,
    ) {
        if goes_on && armed.outcome.is_some() {
            let waits = self.submissions.is_busy();
            let next = self
                .effects
                .pop()
                .filter(|next| is_of(EffectClass::Any, next) && !(waits && next.is_disk()));
            world.set_next_effect(next.map(|next| next.kind()));
        }
        self.end(world, armed.how, armed.fault, Some(effect.kind()), armed.outcome);
        self.restart_after(world, armed.down);
    }
}

/// Returns `true` if `effect` belongs to `class`.
fn is_of<M>(class: EffectClass, effect: &Effect<M>) -> bool {
    match (class, effect) {
        (_, Effect::Called(called)) => is_of(class, &called.effect),
        (EffectClass::Any, effect) => !matches!(effect, Effect::Note(_) | Effect::Submit { .. }),
        (EffectClass::Write, effect) => {
            matches!(effect, Effect::Append { .. } | Effect::Write { .. })
        }
        (EffectClass::Sync, effect) => effect.is_sync(),
        (EffectClass::Name, effect) => {
            matches!(effect, Effect::Rename { .. } | Effect::Remove { .. })
        }
        (EffectClass::Send, effect) => {
            matches!(effect, Effect::Send { .. } | Effect::Reply { .. })
        }
    }
}
