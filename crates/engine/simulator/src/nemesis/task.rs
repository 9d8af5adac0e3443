//! Background tasks, which the [operator](crate::operator) of a server performs.

use squall_scenario::{FaultTarget, Task};
use squall_system::NodeSet;
use squall_trace::FaultDetail;

use super::{Inject, Injection, Injector, StartResult};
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
        if targets.is_empty() {
            return Err(injector.miss_reason(self.target));
        }

        let fault = injector.world.fault_id(injection.number);
        let Some(operator) = &mut injector.cluster.operator else {
            return Err(MissReason::Unsupported("only a server binary has tasks"));
        };
        let mut started = NodeSet::EMPTY;
        for node in targets.iter() {
            if operator.assign(Job::Task { name: self.name.clone(), node, fault }) {
                started.insert(node);
            }
        }
        if started.is_empty() {
            return Err(MissReason::TaskRunning);
        }

        let detail = FaultDetail::for_nodes(self.name.clone(), started);
        injector.fault_started(injection.number, detail);
        Ok(())
    }
}
