//! Network faults.

use squall_scenario::{Fault, Flap, LinkFault, Shape};
use squall_sim::Stream;
use squall_sim::partition::Pair;
use squall_system::{Nanos, NodeSet};
use squall_trace::{FaultDetail, FaultId};

use super::{Due, Nemesis};
use crate::differences;

impl Nemesis<'_> {
    pub(super) fn partition(
        &mut self,
        number: FaultId,
        shape: &Shape,
        lasts: Nanos,
        stream: &mut Stream,
    ) {
        if let Some(pairs) = self.trouble(number, shape, "partition", None, stream) {
            self.links.cut(number, pairs);
            self.end_later(number, lasts);
        }
    }

    /// Holds all data on the links selected by `shape` until the fault ends.
    pub(super) fn clog(
        &mut self,
        number: FaultId,
        shape: &Shape,
        lasts: Nanos,
        stream: &mut Stream,
    ) {
        if let Some(pairs) = self.trouble(number, shape, "clog", None, stream) {
            self.links.clog(number, pairs);
            self.end_later(number, lasts);
        }
    }

    pub(super) fn begin_flapping(
        &mut self,
        number: FaultId,
        shape: &Shape,
        period: Nanos,
        lasts: Nanos,
        stream: &mut Stream,
    ) {
        if let Some(pairs) = self.trouble(number, shape, "flap", Some(period), stream) {
            self.flapping.push((number, pairs, false));
            self.flap(number);
            self.end_later(number, lasts);
        }
    }

    /// Toggles a flapping partition and schedules the next toggle.
    pub(super) fn flap(&mut self, number: FaultId) {
        let Fault::Flap(Flap { period, .. }) = self.plan.faults[number as usize - 1].fault else {
            return;
        };
        let flapping = self.flapping.iter_mut().find(|(fault, ..)| *fault == number);
        let Some((_, pairs, on)) = flapping else { return };
        *on = !*on;
        if *on {
            self.links.cut(number, pairs.clone());
        } else {
            self.links.end(number);
        }
        self.push(self.recorder.now() + period, Due::Flap(number));
    }

    pub(super) fn change_links(&mut self, number: FaultId, change: &LinkFault, lasts: Nanos) {
        let Some(change) = differences::of_links(change) else { return };
        self.fault_started(number, "links", FaultDetail::new("all links"));
        self.links.set_quality(number, change);
        self.end_later(number, lasts);
    }

    /// Resolves `shape` to links and records the start of the fault. Returns `None` if the fault
    /// would exceed the availability budget.
    fn trouble(
        &mut self,
        number: FaultId,
        shape: &Shape,
        name: &'static str,
        every: Option<Nanos>,
        stream: &mut Stream,
    ) -> Option<Vec<Pair>> {
        let all: NodeSet = self.cluster().processes.iter().map(|process| process.id).collect();
        let victim = |target, stream: &mut Stream| self.targets(target, stream).iter().next();
        if all.len() < 2 {
            return None;
        }
        let (pairs, detail) = squall_testbed::resolve_shape(shape, all, victim, stream);
        if !self.affords(NodeSet::EMPTY, &pairs) {
            return None;
        }
        let detail = every.into_iter().fold(detail, |detail, every| detail.with("every_ns", every));
        self.fault_started(number, name, detail);
        Some(pairs)
    }
}
