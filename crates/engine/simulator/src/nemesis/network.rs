//! Injection of network faults: partitions, clogs, held messages, flapping partitions and changed
//! link conditions.

use squall_environment::partition::DirectedLink;
use squall_environment::{LinkConditions, RngStream};
use squall_scenario::{
    Clog, FaultTarget, Flap, Hold, LinkSelector, Links, MessageSelector, Partition,
};
use squall_system::options::Delay;
use squall_system::{Nanos, NodeSet};
use squall_trace::{FaultDetail, FaultParameter};

use super::{Inject, Injection, Injector, StartResult};
use crate::links::resolve_links;
use crate::plan::FaultNumber;
use crate::recorder::conditions::Action;
use crate::recorder::missed::MissReason;
use crate::world::{MessageHold, ScheduledEvent};

/// The network links that are currently blocked by faults. Nodes isolated by these links count
/// toward `allow.unavailable`.
#[derive(Default)]
pub(super) struct Cuts {
    /// The directed links that each fault cuts, clogs or flaps.
    blocked: Vec<(FaultNumber, Vec<DirectedLink>)>,
    flapping: Vec<Flapping>,
}

/// The state of a flapping partition.
struct Flapping {
    fault: FaultNumber,
    pairs: Vec<DirectedLink>,
    period: Nanos,
    on: bool,
}

impl Cuts {
    /// Returns `true` if an active fault cuts, clogs or flaps the link.
    pub(super) fn contains(&self, pair: DirectedLink) -> bool {
        self.blocked.iter().any(|(_, pairs)| pairs.contains(&pair))
    }

    /// Removes the links of a fault that has ended.
    pub(super) fn end(&mut self, fault: FaultNumber) {
        self.blocked.retain(|(other, _)| *other != fault);
        self.flapping.retain(|flapping| flapping.fault != fault);
    }
}

impl Inject for Partition {
    fn begin(&self, injector: &mut Injector<'_, '_>, injection: &mut Injection) -> StartResult {
        let pairs = injector.start_link_fault(injection, &self.shape, None)?;
        injector.world.network_mut().partition(injection.number, pairs);
        Ok(())
    }

    fn end(&self, injector: &mut Injector<'_, '_>, number: FaultNumber) {
        injector.world.network_mut().heal_partition(number);
    }
}

impl Inject for Links {
    fn begin(&self, injector: &mut Injector<'_, '_>, injection: &mut Injection) -> StartResult {
        let (links, mut detail) = match &self.shape {
            Some(shape) => {
                let (links, detail) = injector.links_of(shape, &mut injection.stream)?;
                (Some(links), detail)
            }
            None => (None, FaultDetail::new("on all links")),
        };
        for (key, value) in self.kinds.iter().map(MessageSelector::key_and_value) {
            detail = detail.with_text(key, value.to_owned());
        }

        let scope = injector.world.transport.scope(links, &self.kinds);
        injector.world.network_mut().set_conditions(injection.number, &scope, self.quality);
        injector.fault_started(injection.number, with_conditions(detail, self.quality));
        Ok(())
    }

    fn end(&self, injector: &mut Injector<'_, '_>, number: FaultNumber) {
        injector.world.network_mut().clear_conditions(number);
    }
}

/// Adds the overridden link conditions to the description of a fault.
fn with_conditions(mut detail: FaultDetail, conditions: LinkConditions) -> FaultDetail {
    let LinkConditions { delay, loss, duplicate, reorder, corrupt, bandwidth, in_order } =
        conditions;
    let numbers = [
        ("max-delay_ns", delay.map(Delay::longest)),
        ("loss_ppm", loss.map(u64::from)),
        ("duplicate_ppm", duplicate.map(u64::from)),
        ("reorder_ppm", reorder.map(u64::from)),
        ("corrupt_ppm", corrupt.map(u64::from)),
        ("bytes-per-second", bandwidth),
    ];

    for (name, value) in numbers.into_iter().filter_map(|(name, value)| Some((name, value?))) {
        detail = detail.with_number(name, value);
    }
    detail.settings.extend(in_order.map(|flag| ("in-order".into(), FaultParameter::Flag(flag))));
    detail
}

impl Inject for Clog {
    fn begin(&self, injector: &mut Injector<'_, '_>, injection: &mut Injection) -> StartResult {
        let pairs = injector.start_link_fault(injection, &self.shape, None)?;

        let until = injector.world.now() + injection.duration;
        let network = injector.world.network_mut();
        if self.in_flight {
            network.block_delivery(injection.number, pairs.iter().copied());
        }
        if !injection.may_end_early {
            network.clog(injection.number, pairs, until);
        }
        Ok(())
    }

    fn end(&self, injector: &mut Injector<'_, '_>, number: FaultNumber) {
        injector.world.network_mut().unclog(number);
    }
}

impl Inject for Hold {
    fn begin(&self, injector: &mut Injector<'_, '_>, injection: &mut Injection) -> StartResult {
        let fault = injection.number;
        let trigger = injector.world.triggering_event(Action::StartFault(fault));
        let message = trigger.and_then(|event| event.sent).ok_or(MissReason::NoMessage)?;
        injector.world.transport.holds.push(MessageHold { fault, message, needs_copy: self.copy });

        let detail = FaultDetail::new(if self.copy { "duplicate" } else { "original" });
        injector.fault_started(fault, detail.with_text("message", message.to_string()));
        Ok(())
    }

    fn end(&self, injector: &mut Injector<'_, '_>, number: FaultNumber) {
        injector.world.transport.holds.retain(|hold| hold.fault != number);
    }
}

impl Inject for Flap {
    fn begin(&self, injector: &mut Injector<'_, '_>, injection: &mut Injection) -> StartResult {
        let pairs = injector.start_link_fault(injection, &self.shape, Some(self.period))?;
        let fault = injection.number;
        let period = self.period;
        injector.nemesis.cuts.flapping.push(Flapping { fault, pairs, period, on: false });
        injector.flap(fault);
        Ok(())
    }

    fn end(&self, injector: &mut Injector<'_, '_>, number: FaultNumber) {
        injector.world.network_mut().heal_partition(number);
    }
}

impl Injector<'_, '_> {
    /// Toggles a flapping partition and schedules the next toggle, unless the fault has ended.
    pub(crate) fn flap(&mut self, fault: FaultNumber) {
        let now = self.world.now();
        let mut flapping = self.nemesis.cuts.flapping.iter_mut();
        let Some(flapping) = flapping.find(|flapping| flapping.fault == fault) else { return };

        flapping.on = !flapping.on;
        if flapping.on {
            self.world.network_mut().partition(fault, flapping.pairs.iter().copied());
        } else {
            self.world.network_mut().heal_partition(fault);
        }

        self.world.schedule(now + flapping.period, ScheduledEvent::Flap { fault });
    }

    /// Starts a fault that blocks links, and returns the affected links.
    ///
    /// This resolves the partition shape, checks that blocking its links stays within
    /// `allow.unavailable`, and records the start of the fault.
    fn start_link_fault(
        &mut self,
        injection: &mut Injection,
        shape: &LinkSelector,
        every: Option<Nanos>,
    ) -> Result<Vec<DirectedLink>, MissReason> {
        let (pairs, mut detail) = self.links_of(shape, &mut injection.stream)?;
        if !self.is_cut_allowed(&pairs) {
            return Err(MissReason::TooManyUnavailable);
        }
        self.nemesis.cuts.blocked.push((injection.number, pairs.clone()));

        if let Some(every) = every {
            detail = detail.with_number("every_ns", every);
        }
        self.fault_started(injection.number, detail);
        Ok(pairs)
    }

    /// Resolves a partition shape, such as "isolate the leader", for the current cluster state.
    /// Returns the affected links and a description of them for the trace.
    fn links_of(
        &self,
        shape: &LinkSelector,
        stream: &mut RngStream,
    ) -> Result<(Vec<DirectedLink>, FaultDetail), MissReason> {
        let all = NodeSet::first_n(self.cluster.len());
        if all.len() < 2 && shape.clients().is_empty() {
            return Err(MissReason::NoLink);
        }

        // An explicitly named node can be partitioned even while it is down.
        let victim = |target, stream: &mut RngStream| match target {
            FaultTarget::Node(named) => Some(named),
            _ => self.targets(target, stream).iter().next(),
        };
        let (pairs, detail) = resolve_links(shape, all, victim, stream);
        if pairs.is_empty() { Err(MissReason::NoLink) } else { Ok((pairs, detail)) }
    }
}
