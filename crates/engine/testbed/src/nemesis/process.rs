//! Injection of process faults (crashes, restarts, pauses and crash loops) and of client load
//! changes.

use squall_scenario::{
    Crash, CrashHow, CrashLoop, CrashPoint, EffectClass, Pause, Restart, Target,
};
use squall_sim::Stream;
use squall_system::options::Value;
use squall_system::{NodeSet, Setup, System};
use squall_trace::{Event, FaultDetail, FaultId};

use super::missed::MissReason;
use super::{Inject, Injection, Injector};
use crate::cluster::{self, ArmedCrash, Slot};

impl<S: System> Inject<S> for Crash {
    const DISTURBS: bool = false;

    fn begin(
        &self,
        injector: &mut Injector<'_, '_, S>,
        run: &mut Injection,
    ) -> Result<(), MissReason> {
        let (how, fault, down) = (self.how, run.number, run.lasts);
        let victims = injector.victims(self.target, Some(how), &mut run.stream)?;
        let detail = FaultDetail::of_nodes(way(how), victims);
        let detail = match self.point {
            CrashPoint::Now => detail,
            CrashPoint::Effect { n, of, place, outcome } => {
                let effect = if of == EffectClass::Any { "effect" } else { of.name() };
                let detail = detail.with(effect, n).with_word("crash", place.name());
                outcome.map_or(detail.clone(), |outcome| detail.with("outcome", outcome))
            }
        };
        let cause = injector.fault_started(fault, "crash", detail);
        for id in victims.iter() {
            match self.point {
                CrashPoint::Now => {
                    injector.cluster[id].take_down(injector.world, how, fault, down, cause)
                }
                CrashPoint::Effect { n, of, place, outcome } => {
                    let left = n.max(1);
                    let armed = ArmedCrash { left, of, place, outcome, how, fault, down };
                    injector.cluster[id].arm(armed);
                }
            }
        }
        Ok(())
    }

    fn end(&self, _: &mut Injector<'_, '_, S>, _: FaultId) {}
}

impl<S: System> Inject<S> for Restart {
    const DISTURBS: bool = false;

    fn begin(
        &self,
        injector: &mut Injector<'_, '_, S>,
        run: &mut Injection,
    ) -> Result<(), MissReason> {
        let victims = injector.victims(self.target, Some(self.how), &mut run.stream)?;
        let detail = with_setup(FaultDetail::of_nodes(way(self.how), victims), &self.setup);
        let cause = injector.fault_started(run.number, "restart", detail);
        for id in victims.iter() {
            injector.cluster[id].set_setup(self.setup.clone());
            injector.cluster[id].take_down(injector.world, self.how, run.number, run.lasts, cause);
        }
        Ok(())
    }

    fn end(&self, _: &mut Injector<'_, '_, S>, _: FaultId) {}
}

impl<S: System> Inject<S> for Pause {
    const DISTURBS: bool = true;

    fn begin(
        &self,
        injector: &mut Injector<'_, '_, S>,
        run: &mut Injection,
    ) -> Result<(), MissReason> {
        let victims = injector.victims(self.target, None, &mut run.stream)?;
        for id in victims.iter() {
            injector.cluster[id].pause(run.number);
        }
        injector.fault_started(run.number, "pause", FaultDetail::of_nodes("", victims));
        Ok(())
    }

    /// Does nothing, because the nodes are resumed only after the end of the fault has been
    /// recorded.
    fn end(&self, _: &mut Injector<'_, '_, S>, _: FaultId) {}
}

impl<S: System> Inject<S> for CrashLoop {
    const DISTURBS: bool = false;

    fn begin(
        &self,
        injector: &mut Injector<'_, '_, S>,
        run: &mut Injection,
    ) -> Result<(), MissReason> {
        let (how, fault, up) = (self.how, run.number, self.up);
        let victims = injector.victims(self.target, Some(how), &mut run.stream)?;
        injector.fault_started(fault, "crash-loop", FaultDetail::of_nodes("", victims));
        let until = injector.world.now() + run.lasts;
        for id in victims.iter() {
            injector.cluster[id].begin_loop(cluster::CrashLoop { how, fault, up, until, turn: 0 });
            let down = run.stream.between(up.0, up.1);
            injector.cluster[id].take_down(injector.world, how, fault, down, Event::NO_CAUSE);
        }
        Ok(())
    }

    fn end(&self, injector: &mut Injector<'_, '_, S>, number: FaultId) {
        injector.cluster.iter_mut().for_each(|slot| slot.end_loop(number));
    }
}

impl<S: System> Injector<'_, '_, S> {
    /// Resolves a target and filters it by the budget. A graceful stop skips nodes that are already
    /// stopping.
    fn victims(
        &self,
        target: Target,
        how: Option<CrashHow>,
        stream: &mut Stream,
    ) -> Result<NodeSet, MissReason> {
        let mut meant = self.meant(target, stream)?;
        if how == Some(CrashHow::Stop) {
            meant = meant.difference(self.cluster.ids(Slot::is_stopping));
            if meant.is_empty() {
                return Err(MissReason::Stopping);
            }
        }
        let afforded = self.afford(meant, stream);
        if afforded.is_empty() { Err(MissReason::Budget) } else { Ok(afforded) }
    }
}

/// Returns the name that traces use for this kind of crash.
fn way(how: CrashHow) -> &'static str {
    match how {
        CrashHow::Power => "loss of power",
        CrashHow::Kill => "kill",
        CrashHow::Stop => "stop",
    }
}

/// Adds the overridden settings to a fault's description.
fn with_setup(detail: FaultDetail, setup: &Setup) -> FaultDetail {
    setup.0.iter().fold(detail, |detail, (name, value)| match value {
        Value::Int(bits) if *name == Setup::MEMBERS => {
            detail.with_word(name.clone(), NodeSet::from_bits(*bits).to_string())
        }
        Value::Int(number) | Value::Duration(number) => detail.with(name.clone(), *number),
        Value::Flag(flag) => detail.with_word(name.clone(), flag.to_string()),
        _ => detail,
    })
}
