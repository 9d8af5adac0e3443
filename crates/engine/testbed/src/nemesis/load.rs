use squall_scenario::{Load, Pace, PaceOverride};
use squall_system::{NodeSet, System};
use squall_trace::{FaultDetail, FaultId};

use super::missed::MissReason;
use super::{Inject, Injection, Injector};
use crate::client::{LoadOverride, mean_interval};

impl<S: System> Inject<S> for Load {
    const SUSPENDS_LIVENESS: bool = true;

    fn begin(
        &self,
        injector: &mut Injector<'_, '_, S>,
        injection: &mut Injection,
    ) -> Result<(), MissReason> {
        let orders = &self.orders;
        let until =
            (injector.world.now() + injection.duration).min(injector.world.phases().deadline());
        let order =
            LoadOverride { fault: injection.number, pace: orders.pace, to: orders.to, until };
        for (id, client) in (1..).zip(injector.clients.iter_mut()) {
            if orders.clients.is_empty() || orders.clients.contains(&id) {
                client.apply_override(injector.world, order);
            }
        }
        let how = match orders.pace {
            PaceOverride::Unchanged => "",
            PaceOverride::Paused => "lull",
            PaceOverride::Custom(Pace::Closed { .. }) => "closed",
            PaceOverride::Custom(Pace::Open { .. }) => "open",
        };
        let mut detail = FaultDetail::for_nodes(how, orders.to.into_iter().collect::<NodeSet>());
        if let PaceOverride::Custom(pace) = orders.pace {
            detail = detail.with("every_ns", mean_interval(pace));
        }
        if !orders.clients.is_empty() {
            let names: Vec<String> = orders.clients.iter().map(|id| format!("c{id}")).collect();
            detail = detail.with_text("clients", names.join(" "));
        }
        injector.fault_started(injection.number, "load", detail);
        Ok(())
    }

    fn end(&self, injector: &mut Injector<'_, '_, S>, number: FaultId) {
        injector.clients.iter_mut().for_each(|client| client.end_override(|fault| fault == number));
    }
}
