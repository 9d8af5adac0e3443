//! Injection of network faults: partitions, clogs, flapping partitions and changed link conditions.

use squall_scenario::{Clog, Flap, Links, Partition, Shape, Target};
use squall_sim::Stream;
use squall_sim::network::Scope;
use squall_sim::partition::Pair;
use squall_system::{Nanos, NodeSet, System};
use squall_trace::{FaultDetail, FaultId};

use super::missed::MissReason;
use super::{Inject, Injection, Injector, shape};
use crate::world::Due;

/// The links that faults currently block, which count against the availability budget.
#[derive(Default)]
pub(super) struct Cuts {
    /// The directed links that each fault cuts, clogs or flaps.
    troubled: Vec<(FaultId, Vec<(u64, u64)>)>,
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
    pub(super) fn contain(&self, pair: (u64, u64)) -> bool {
        self.troubled.iter().any(|(_, pairs)| pairs.contains(&pair))
    }

    /// Removes the links of a fault that has ended.
    pub(super) fn end(&mut self, fault: FaultId) {
        self.troubled.retain(|(other, _)| *other != fault);
        self.flapping.retain(|flapping| flapping.fault != fault);
    }
}

impl<S: System> Inject<S> for Partition {
    const DISTURBS: bool = false;

    fn begin(
        &self,
        injector: &mut Injector<'_, '_, S>,
        run: &mut Injection,
    ) -> Result<(), MissReason> {
        let pairs = injector.trouble(run, &self.shape, "partition", None)?;
        injector.world.network_mut().cut(run.number, pairs);
        Ok(())
    }

    fn end(&self, injector: &mut Injector<'_, '_, S>, number: FaultId) {
        injector.world.network_mut().heal(number);
    }
}

impl<S: System> Inject<S> for Links {
    const DISTURBS: bool = true;

    fn begin(
        &self,
        injector: &mut Injector<'_, '_, S>,
        run: &mut Injection,
    ) -> Result<(), MissReason> {
        let (links, mut detail) = match &self.shape {
            Some(shape) => injector.links_of(shape, &mut run.stream).map(|(l, d)| (Some(l), d))?,
            None => (None, FaultDetail::new("all links")),
        };
        for kind in &self.kinds {
            detail = detail.with_word("kind", kind.name());
        }
        let scope = Scope { links, kinds: shape::kinds(&self.kinds) };
        injector.world.network_mut().set_quality(run.number, &scope, self.quality);
        injector.fault_started(run.number, "links", detail);
        Ok(())
    }

    fn end(&self, injector: &mut Injector<'_, '_, S>, number: FaultId) {
        injector.world.network_mut().clear_quality(number);
    }
}

impl<S: System> Inject<S> for Clog {
    const DISTURBS: bool = true;

    fn begin(
        &self,
        injector: &mut Injector<'_, '_, S>,
        run: &mut Injection,
    ) -> Result<(), MissReason> {
        let pairs = injector.trouble(run, &self.shape, "clog", None)?;
        let until = injector.world.now() + run.lasts;
        injector.world.network_mut().clog(run.number, pairs, until);
        Ok(())
    }

    fn end(&self, injector: &mut Injector<'_, '_, S>, number: FaultId) {
        injector.world.network_mut().unclog(number);
    }
}

impl<S: System> Inject<S> for Flap {
    const DISTURBS: bool = false;

    fn begin(
        &self,
        injector: &mut Injector<'_, '_, S>,
        run: &mut Injection,
    ) -> Result<(), MissReason> {
        let pairs = injector.trouble(run, &self.shape, "flap", Some(self.period))?;
        let (fault, period) = (run.number, self.period);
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
            self.world.network_mut().cut(fault, flapping.pairs.iter().copied());
        } else {
            self.world.network_mut().heal(fault);
        }
        self.world.schedule(now + flapping.period, Due::Flap { fault });
    }

    /// Resolves a shape, checks it against the budget and records the start of the fault. Returns
    /// the affected links.
    fn trouble(
        &mut self,
        run: &mut Injection,
        shape: &Shape,
        name: &'static str,
        every: Option<Nanos>,
    ) -> Result<Vec<(u64, u64)>, MissReason> {
        let (pairs, detail) = self.links_of(shape, &mut run.stream)?;
        if !self.affords_cut(&pairs) {
            return Err(MissReason::Budget);
        }
        self.nemesis.cuts.troubled.push((run.number, pairs.clone()));
        let detail = every.into_iter().fold(detail, |detail, every| detail.with("every_ns", every));
        self.fault_started(run.number, name, detail);
        Ok(pairs)
    }

    /// Resolves a shape for the current cluster state. Returns the links and their description for
    /// the trace.
    fn links_of(
        &self,
        shape: &Shape,
        stream: &mut Stream,
    ) -> Result<(Vec<Pair>, FaultDetail), MissReason> {
        let all: NodeSet = self.cluster.iter().map(|slot| slot.id()).collect();
        if all.len() < 2 {
            return Err(MissReason::NoLink);
        }
        // An explicitly named node can be partitioned even while it is down.
        let victim = |target, stream: &mut Stream| match target {
            Target::Node(named) => Some(named),
            _ => self.targets(target, stream).iter().next(),
        };
        let (pairs, detail) = shape::resolve(shape, all, victim, stream);
        if pairs.is_empty() { Err(MissReason::NoLink) } else { Ok((pairs, detail)) }
    }
}
