use squall_scenario::{Load, NewPace, Pace};
use squall_system::{NodeSet, System};
use squall_trace::{FaultDetail, FaultId};

use super::missed::MissReason;
use super::{Inject, Injection, Injector};
use crate::client::{Order, mean};

impl<S: System> Inject<S> for Load {
    const DISTURBS: bool = true;

    fn begin(
        &self,
        injector: &mut Injector<'_, '_, S>,
        run: &mut Injection,
    ) -> Result<(), MissReason> {
        let orders = &self.orders;
        let until = (injector.world.now() + run.lasts).min(injector.world.stage().ends());
        let order = Order { fault: run.number, pace: orders.pace, to: orders.to, until };
        for (id, client) in (1..).zip(injector.clients.iter_mut()) {
            if orders.clients.is_empty() || orders.clients.contains(&id) {
                client.follow(injector.world, order);
            }
        }
        let how = match orders.pace {
            NewPace::Same => "",
            NewPace::Lull => "lull",
            NewPace::Other(Pace::Closed { .. }) => "closed",
            NewPace::Other(Pace::Open { .. }) => "open",
        };
        let mut detail = FaultDetail::of_nodes(how, orders.to.into_iter().collect::<NodeSet>());
        if let NewPace::Other(pace) = orders.pace {
            detail = detail.with("every_ns", mean(pace));
        }
        if !orders.clients.is_empty() {
            let names: Vec<String> = orders.clients.iter().map(|id| format!("c{id}")).collect();
            detail = detail.with_word("clients", names.join(" "));
        }
        injector.fault_started(run.number, "load", detail);
        Ok(())
    }

    fn end(&self, injector: &mut Injector<'_, '_, S>, number: FaultId) {
        injector.clients.iter_mut().for_each(|client| client.end_order(|fault| fault == number));
    }
}
