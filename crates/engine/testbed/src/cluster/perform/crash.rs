use squall_scenario::{EffectClass, EffectStage};
use squall_system::{Effect, System};

use crate::cluster::node::{ArmedCrash, SimNode};
use crate::world::World;

impl<S: System> SimNode<S> {
    /// Counts an effect toward the armed crash, and crashes the node if its turn has come. Returns
    /// `true` if the node crashed.
    pub(super) fn crashes_at<M>(
        &mut self,
        world: &mut World<'_, S::Message>,
        effect: &Effect<M>,
    ) -> bool {
        let Some(armed) = self.count_down(effect) else { return false };
        let mut next_is_immediate = false;
        if effect.is_disk() {
            let mut disk = self.disk.borrow_mut();
            match armed.stage {
                EffectStage::Before => {}
                EffectStage::Inside => {
                    disk.perform_interrupted(effect);
                }
                // A sync takes time, so the next effect would not have started at the same instant.
                EffectStage::After => {
                    next_is_immediate = disk.perform(effect).is_ok() && !effect.is_sync()
                }
            }
        }
        self.fire_crash(world, armed, effect, next_is_immediate);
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
        let is_late = self.pending_latency > 0;
        if armed.stage == EffectStage::After {
            self.send(world, *to, message.clone(), None);
        }
        self.fire_crash(world, armed, effect, armed.stage == EffectStage::After && !is_late);
        true
    }

    /// Decrements the countdown if the effect's class matches. Returns the armed crash when the
    /// countdown reaches zero.
    fn count_down<M>(&mut self, effect: &Effect<M>) -> Option<ArmedCrash> {
        let armed = self.crash.as_mut().expect("a crash is armed");
        if !is_in_class(armed.class, effect) {
            return None;
        }
        armed.remaining -= 1;
        (armed.remaining == 0).then_some(*armed)
    }

    /// Fires an armed crash. The flag says whether the next effect would have started at the same
    /// instant, which lets the exhaustive crash test skip an equivalent crash point.
    fn fire_crash<M>(
        &mut self,
        world: &mut World<'_, S::Message>,
        armed: ArmedCrash,
        effect: &Effect<M>,
        next_is_immediate: bool,
    ) {
        if next_is_immediate && armed.outcome.is_some() {
            let waits = self.submissions.is_busy();
            let next = self
                .effects
                .pop()
                .filter(|next| is_in_class(EffectClass::Any, next) && !(waits && next.is_disk()));
            world.set_next_effect(next.map(|next| next.kind()));
        }
        self.terminate(world, armed.how, armed.fault, Some(effect.kind()), armed.outcome);
        self.restart_after(world, armed.downtime);
    }
}

/// Returns `true` if `effect` belongs to `class`.
fn is_in_class<M>(class: EffectClass, effect: &Effect<M>) -> bool {
    match (class, effect) {
        (_, Effect::Resolved(called)) => is_in_class(class, &called.effect),
        (EffectClass::Any, effect) => {
            !matches!(effect, Effect::RaftEvent(_) | Effect::Submit { .. })
        }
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
