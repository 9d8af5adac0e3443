//! Injection of network faults: partitions, clogs, flapping partitions and changed link conditions.

use squall_scenario::{Clog, Flap, LinkShape, Links, Partition, Target};
use squall_sim::RngStream;
use squall_sim::network::MessageScope;
use squall_sim::partition::DirectedLink;
use squall_system::{Nanos, NodeSet, System};
use squall_trace::{FaultDetail, FaultId};

use super::missed::MissReason;
use super::{Inject, Injection, Injector, shape};
use crate::world::ScheduledEvent;

/// The links that faults currently block, which count against the availability budget.
#[derive(Default)]
pub(super) struct Cuts {
    /// The directed links that each fault cuts, clogs or flaps.
    blocked: Vec<(FaultId, Vec<(u64, u64)>)>,
    flapping: Vec<Flapping>,
}

/// The state of a flapping partition.
struct Flapping {
    fault: FaultId,
    pairs: Vec<(u64, u64)>,
    period: Nanos,
    on: bool,
}

impl Cuts {
    /// Returns `true` if an active fault cuts, clogs or flaps the link.
    pub(super) fn contains(&self, pair: (u64, u64)) -> bool {
        self.blocked.iter().any(|(_, pairs)| pairs.contains(&pair))
    }

    /// Removes the links of a fault that has ended.
    pub(super) fn end(&mut self, fault: FaultId) {
        self.blocked.retain(|(other, _)| *other != fault);
        self.flapping.retain(|flapping| flapping.fault != fault);
    }
}

impl<S: System> Inject<S> for Partition {
    const SUSPENDS_LIVENESS: bool = false;

    fn begin(
        &self,
        injector: &mut Injector<'_, '_, S>,
        injection: &mut Injection,
    ) -> Result<(), MissReason> {
        let pairs = injector.start_link_fault(injection, &self.shape, "partition", None)?;
        injector.world.network_mut().partition(injection.number, pairs);
        Ok(())
    }

    fn end(&self, injector: &mut Injector<'_, '_, S>, number: FaultId) {
        injector.world.network_mut().heal(number);
    }
}

impl<S: System> Inject<S> for Links {
    const SUSPENDS_LIVENESS: bool = true;

    fn begin(
        &self,
        injector: &mut Injector<'_, '_, S>,
        injection: &mut Injection,
    ) -> Result<(), MissReason> {
        let (links, mut detail) = match &self.shape {
            Some(shape) => {
                injector.links_of(shape, &mut injection.stream).map(|(l, d)| (Some(l), d))?
            }
            None => (None, FaultDetail::new("all links")),
        };
        for kind in &self.kinds {
            detail = detail.with_text("kind", kind.name());
        }
        let scope = MessageScope { links, kinds: shape::kinds(&self.kinds) };
        injector.world.network_mut().set_conditions(injection.number, &scope, self.quality);
        injector.fault_started(injection.number, "links", detail);
        Ok(())
    }

    fn end(&self, injector: &mut Injector<'_, '_, S>, number: FaultId) {
        injector.world.network_mut().clear_conditions(number);
    }
}

impl<S: System> Inject<S> for Clog {
    const SUSPENDS_LIVENESS: bool = true;

    fn begin(
        &self,
        injector: &mut Injector<'_, '_, S>,
        injection: &mut Injection,
    ) -> Result<(), MissReason> {
        let pairs = injector.start_link_fault(injection, &self.shape, "clog", None)?;
        let until = injector.world.now() + injection.duration;
        injector.world.network_mut().clog(injection.number, pairs, until);
        Ok(())
    }

    fn end(&self, injector: &mut Injector<'_, '_, S>, number: FaultId) {
        injector.world.network_mut().unclog(number);
    }
}

impl<S: System> Inject<S> for Flap {
    const SUSPENDS_LIVENESS: bool = false;

    fn begin(
        &self,
        injector: &mut Injector<'_, '_, S>,
        injection: &mut Injection,
    ) -> Result<(), MissReason> {
        let pairs = injector.start_link_fault(injection, &self.shape, "flap", Some(self.period))?;
        let (fault, period) = (injection.number, self.period);
        injector.nemesis.cuts.flapping.push(Flapping { fault, pairs, period, on: false });
        injector.flap(fault);
        Ok(())
    }

    fn end(&self, injector: &mut Injector<'_, '_, S>, number: FaultId) {
        injector.world.network_mut().heal(number);
    }
}

impl<S: System> Injector<'_, '_, S> {
    /// Toggles a flapping partition and schedules the next toggle, unless the fault has ended.
    pub(crate) fn flap(&mut self, fault: FaultId) {
        let now = self.world.now();
        let mut flapping = self.nemesis.cuts.flapping.iter_mut();
        let Some(flapping) = flapping.find(|flapping| flapping.fault == fault) else { return };
        flapping.on = !flapping.on;
        if flapping.on {
            self.world.network_mut().partition(fault, flapping.pairs.iter().copied());
        } else {
            self.world.network_mut().heal(fault);
        }
        self.world.schedule(now + flapping.period, ScheduledEvent::Flap { fault });
    }

    /// Resolves a shape, checks it against the budget and records the start of the fault. Returns
    /// the affected links.
    fn start_link_fault(
        &mut self,
        injection: &mut Injection,
        shape: &LinkShape,
        name: &'static str,
        every: Option<Nanos>,
    ) -> Result<Vec<(u64, u64)>, MissReason> {
        let (pairs, detail) = self.links_of(shape, &mut injection.stream)?;
        if !self.budget_allows_cut(&pairs) {
            return Err(MissReason::Budget);
        }
        self.nemesis.cuts.blocked.push((injection.number, pairs.clone()));
        let detail = every.into_iter().fold(detail, |detail, every| detail.with("every_ns", every));
        self.fault_started(injection.number, name, detail);
        Ok(pairs)
    }

    /// Resolves a shape for the current cluster state. Returns the links and their description for
    /// the trace.
    fn links_of(
        &self,
        shape: &LinkShape,
        stream: &mut RngStream,
    ) -> Result<(Vec<DirectedLink>, FaultDetail), MissReason> {
        let all: NodeSet = self.cluster.iter().map(|node| node.id()).collect();
        if all.len() < 2 {
            return Err(MissReason::NoLink);
        }
        // An explicitly named node can be partitioned even while it is down.
        let victim = |target, stream: &mut RngStream| match target {
            Target::Node(named) => Some(named),
            _ => self.targets(target, stream).iter().next(),
        };
        let (pairs, detail) = shape::resolve(shape, all, victim, stream);
        if pairs.is_empty() { Err(MissReason::NoLink) } else { Ok((pairs, detail)) }
    }
}
