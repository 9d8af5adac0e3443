//! Faults of the network: which links a shape means at this moment, and what happens to them.

use squall_scenario::{Clog, Flap, Links, Partition, Shape, Target};
use squall_sim::Stream;
use squall_sim::network::Scope;
use squall_sim::partition::Pair;
use squall_system::{Nanos, NodeSet, System};
use squall_trace::{FaultDetail, FaultId};

use super::missed::MissReason;
use super::{Inject, Injection, Injector, shape};
use crate::world::Due;

/// What faults do to links at present.
#[derive(Default)]
pub(super) struct Cuts {
    /// Links that a fault cuts, clogs or lets flap.
    troubled: Vec<(FaultId, Vec<(u64, u64)>)>,
    flapping: Vec<Flapping>,
}

/// A partition that comes and goes.
struct Flapping {
    fault: FaultId,
    pairs: Vec<(u64, u64)>,
    period: Nanos,
    on: bool,
}

impl Cuts {
    /// Whether a fault troubles a link.
    pub(super) fn contain(&self, pair: (u64, u64)) -> bool {
        self.troubled.iter().any(|(_, pairs)| pairs.contains(&pair))
    }

    /// A fault ends.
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

/// Links get another quality, for all messages or some kinds.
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

/// The links hold what is sent on them until the fault ends.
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
    /// The partition of this fault comes, or goes for a moment.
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

    /// Finds the links of a shape and records the fault, unless the budget does not allow it.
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

    /// The links that a shape means at this moment, and the shape as data.
    fn links_of(
        &self,
        shape: &Shape,
        stream: &mut Stream,
    ) -> Result<(Vec<Pair>, FaultDetail), MissReason> {
        let all: NodeSet = self.cluster.iter().map(|slot| slot.id()).collect();
        if all.len() < 2 {
            return Err(MissReason::NoLink);
        }
        // The links of a named node can be cut while it is down.
        let victim = |target, stream: &mut Stream| match target {
            Target::Node(named) => Some(named),
            _ => self.targets(target, stream).iter().next(),
        };
        let (pairs, detail) = shape::resolve(shape, all, victim, stream);
        if pairs.is_empty() { Err(MissReason::NoLink) } else { Ok((pairs, detail)) }
    }
}
