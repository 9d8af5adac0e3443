//! Injection of clock faults: drift, jumps and stalled timers.

use squall_scenario::{ClockSkewDirection, Drift, Jump, TickStall};
use squall_trace::FaultDetail;

use super::{Inject, Injection, Injector, StartResult};
use crate::plan::FaultNumber;
use crate::recorder::missed::MissReason;

/// Makes each targeted node's clock drift at its own random rate.
impl Inject for Drift {
    fn begin(&self, injector: &mut Injector<'_, '_>, injection: &mut Injection) -> StartResult {
        if !injector.world.scenario().allow.clock_errors {
            return Err(MissReason::ClockErrors);
        }

        let stream = &mut injection.stream;
        let now = injector.world.now();
        let mut detail = FaultDetail::default();
        for id in injector.require_targets(self.target, stream)?.iter() {
            let amount = stream.uniform_between(self.rate.0.into(), self.rate.1.into());
            let rate = signed(amount, *stream.choose(&self.directions));

            let old = injector.cluster[id].clock;
            injector.cluster[id].begin_drift(injector.world, injection.number, rate);

            // A drift that is replaced on all its nodes at the instant it starts has had no effect.
            if let Some(replaced) = old.fault
                && old.drift_since == now
                && injector.cluster.iter().all(|node| node.clock.fault != Some(replaced))
            {
                injector.world.misses_mut().record(replaced, MissReason::Replaced);
                self.end(injector, replaced);
            }

            detail = detail.with_number(format!("n{id}_ppm"), rate);
            detail.nodes.insert(id);
        }

        injector.fault_started(injection.number, detail);
        Ok(())
    }

    /// Resets the drift of the affected clocks. They keep the offset that they have accumulated.
    fn end(&self, injector: &mut Injector<'_, '_>, number: FaultNumber) {
        for node in injector.cluster.iter_mut() {
            node.end_drift(injector.world, number);
        }
    }
}

/// Each targeted clock jumps by its own random amount.
impl Inject for Jump {
    fn begin(&self, injector: &mut Injector<'_, '_>, injection: &mut Injection) -> StartResult {
        if !injector.world.scenario().allow.clock_errors {
            return Err(MissReason::ClockErrors);
        }

        let stream = &mut injection.stream;
        let mut detail = FaultDetail::default();
        for id in injector.require_targets(self.target, stream)?.iter() {
            let amount = stream.uniform_between(self.by.0, self.by.1);
            let requested = signed(amount, *stream.choose(&self.directions));
            let by = injector.cluster[id].jump_clock(injector.world, requested);
            detail = detail.with_number(format!("n{id}_ns"), by);
            detail.nodes.insert(id);
        }

        injector.fault_started(injection.number, detail);
        Ok(())
    }
}

impl Inject for TickStall {
    fn begin(&self, injector: &mut Injector<'_, '_>, injection: &mut Injection) -> StartResult {
        let victims = injector.require_targets(self.target, &mut injection.stream)?;
        for id in victims.iter() {
            injector.cluster[id].timers.stall(injection.number);
        }
        let detail = FaultDetail::for_nodes("", victims);
        injector.fault_started(injection.number, detail);
        Ok(())
    }

    fn end(&self, injector: &mut Injector<'_, '_>, number: FaultNumber) {
        injector.cluster.iter_mut().for_each(|node| node.timers.resume(number));
    }
}

fn signed(amount: u64, direction: ClockSkewDirection) -> i64 {
    let amount = i64::try_from(amount).expect("the clock error fits in an i64");
    match direction {
        ClockSkewDirection::Ahead => amount,
        ClockSkewDirection::Behind => -amount,
    }
}
