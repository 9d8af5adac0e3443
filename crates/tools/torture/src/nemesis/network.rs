//! Network faults.

use squall_scenario::{Fault, Flap, LinkFault, LinkShape};
use squall_sim::RngStream;
use squall_sim::partition::DirectedLink;
use squall_system::{Nanos, NodeSet};
use squall_trace::{FaultDetail, FaultId};

use super::{Nemesis, NemesisAction};
use crate::limitations;

impl Nemesis<'_> {
    pub(super) fn partition(
        &mut self,
        number: FaultId,
        shape: &LinkShape,
        duration: Nanos,
        stream: &mut RngStream,
    ) {
        if let Some(pairs) = self.start_link_fault(number, shape, "partition", None, stream) {
            self.links.cut(number, pairs);
            self.schedule_end(number, duration);
        }
    }

    /// Holds all data on the links selected by `shape` until the fault ends.
    pub(super) fn clog(
        &mut self,
        number: FaultId,
        shape: &LinkShape,
        duration: Nanos,
        stream: &mut RngStream,
    ) {
        if let Some(pairs) = self.start_link_fault(number, shape, "clog", None, stream) {
            self.links.clog(number, pairs);
            self.schedule_end(number, duration);
        }
    }

    pub(super) fn start_flapping(
        &mut self,
        number: FaultId,
        shape: &LinkShape,
        period: Nanos,
        duration: Nanos,
        stream: &mut RngStream,
    ) {
        if let Some(pairs) = self.start_link_fault(number, shape, "flap", Some(period), stream) {
            self.flapping.push((number, pairs, false));
            self.flap(number);
            self.schedule_end(number, duration);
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
        self.schedule_at(self.recorder.now() + period, NemesisAction::Flap(number));
    }

    pub(super) fn change_links(&mut self, number: FaultId, change: &LinkFault, duration: Nanos) {
        let Some(change) = limitations::conditions_override(change) else { return };
        self.fault_started(number, "links", FaultDetail::new("all links"));
        self.links.override_conditions(number, change);
        self.schedule_end(number, duration);
    }

    /// Resolves `shape` to links and records the start of the fault. Returns `None` if the fault
    /// would exceed the availability budget.
    fn start_link_fault(
        &mut self,
        number: FaultId,
        shape: &LinkShape,
        name: &'static str,
        every: Option<Nanos>,
        stream: &mut RngStream,
    ) -> Option<Vec<DirectedLink>> {
        let all: NodeSet = self.cluster().processes.iter().map(|process| process.id).collect();
        let victim = |target, stream: &mut RngStream| self.targets(target, stream).iter().next();
        if all.len() < 2 {
            return None;
        }
        let (pairs, detail) = squall_testbed::resolve_shape(shape, all, victim, stream);
        if !self.within_budget(NodeSet::EMPTY, &pairs) {
            return None;
        }
        let detail = every.into_iter().fold(detail, |detail, every| detail.with("every_ns", every));
        self.fault_started(number, name, detail);
        Some(pairs)
    }
}
