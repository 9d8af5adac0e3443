//! Background tasks, which the [operator](crate::operator) of a server performs.

use squall_scenario::{FaultTarget, Task};
use squall_system::NodeSet;
use squall_trace::FaultDetail;

use super::{Inject, Injection, Injector, StartResult, pick_one};
use crate::operator::Job;
use crate::recorder::missed::MissReason;

impl Inject for Task {
    fn begin(&self, injector: &mut Injector<'_, '_>, injection: &mut Injection) -> StartResult {
        // A task is written for the voters, so it only concerns a tier if it names that.
        let excluded = match self.target {
            FaultTarget::Node(_) => NodeSet::EMPTY,
            _ => injector.world.tier_nodes(),
        };
        let targets = injector.targets_except(self.target, excluded, &mut injection.stream);
        let node = pick_one(targets, &mut injection.stream);
        let node = node.ok_or_else(|| injector.miss_reason(self.target))?;

        let fault = injector.world.fault_id(injection.number);
        let Some(operator) = &mut injector.cluster.operator else {
            return Err(MissReason::Unsupported("only a server binary has tasks"));
        };
        if !operator.assign(Job::Task { name: self.name.clone(), node, fault }) {
            return Err(MissReason::TaskRunning);
        }

        let detail = FaultDetail::for_nodes(self.name.clone(), [node].into_iter().collect());
        injector.fault_started(injection.number, detail);
        Ok(())
    }
}
