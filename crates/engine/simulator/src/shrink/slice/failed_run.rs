//! The facts about a failed run from which its slices are built.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use squall_history::OpId;
use squall_scenario::{Crash, CrashPoint, Fault, Scenario, ScriptedFault};
use squall_system::options::MILLISECOND;
use squall_system::{Nanos, NodeId, NodeSet, Op};
use squall_trace::{CheckId, Circumstance, Event, EventKind, FaultId, Phase, Violation};

use crate::shrink::aim::is_mild;
use crate::shrink::pin::{self, ObservedFault};

/// The time after the end of an operation in which a fault can still undo it, because a sync or a
/// message is in flight.
const AFTERMATH: Nanos = 50 * MILLISECOND;

/// The operations and faults of a server's run, up to its violation.
pub(in crate::shrink) struct FailedRun {
    pub(super) scenario: Scenario,
    pub(super) violation: Violation,
    /// The server's election timeout.
    pub(in crate::shrink) timeout: Nanos,
    pub(super) formed_at: Nanos,
    /// The time of the violation, or the end of the fault phase if that came first.
    pub(super) end: Nanos,
    /// The operations of the fault phase, in order.
    pub(super) operations: Vec<Operation>,
    /// The last read that the violation cites, if it came after the fault phase.
    pub(super) final_read: Option<Op>,
    /// The faults that have started, with the most suspicious one first.
    pub(super) suspects: Vec<Suspect>,
    /// The time and the winner of each election.
    pub(super) leaders: Vec<(Nanos, NodeId)>,
}

/// A client operation of a [`FailedRun`].
pub(super) struct Operation {
    pub(super) id: OpId,
    pub(super) op: Op,
    pub(super) is_cited: bool,
    /// The time and the recipient of the last attempt. The earlier ones had no effect.
    pub(super) sent_at: Nanos,
    pub(super) node: NodeId,
    /// The time at which the client had its result or gave up, or else the end of the run.
    pub(super) returned_at: Nanos,
    /// The time and the kind of each later event of that attempt, such as `op.reply`.
    pub(super) steps: Vec<(Nanos, &'static str)>,
}

impl Operation {
    /// Returns `true` if a fault at this time can affect the operation.
    pub(super) fn is_exposed_at(&self, time: Nanos) -> bool {
        (self.sent_at..=self.returned_at.saturating_add(AFTERMATH)).contains(&time)
    }
}

/// A fault of a [`FailedRun`].
pub(super) struct Suspect {
    pub(super) planned: ScriptedFault,
    pub(super) observed: ObservedFault,
    /// The time at which the fault took effect. A crash may have waited for a write or a sync.
    pub(super) struck_at: Nanos,
    pub(super) ended_at: Nanos,
}

impl FailedRun {
    /// Examines the `events` of a run of `scenario`. Returns `None` if the cluster had not formed
    /// undisturbed, as it does at the start of every slice, or if the violation cites no operation
    /// to build a slice around.
    pub(in crate::shrink) fn new(
        scenario: &Scenario,
        events: &[Event],
        violation: &Violation,
        timeout: Nanos,
    ) -> Option<FailedRun> {
        let formed_at = events.iter().find(|event| event.kind == EventKind::Formed {})?.at;
        if violation.circumstances.contains(&Circumstance::FirstStart) {
            return None;
        }

        let is_later_phase = |event: &Event| matches!(event.kind, EventKind::Phase { name } if name != Phase::Faults);
        let count =
            events.iter().take_while(|e| e.at <= violation.at && !is_later_phase(e)).count();
        let (events, later) = events.split_at(count);
        let end = events.last()?.at;

        let mut final_reads = later.iter().filter_map(|event| match &event.kind {
            EventKind::Invoke { id, op } if violation.ops.contains(id) && op.is_read() => Some(op),
            _ => None,
        });
        let leaders = events.iter().filter_map(|event| Some((event.at, event.kind.new_leader()?)));

        let mut run = FailedRun {
            scenario: scenario.clone(),
            violation: violation.clone(),
            timeout,
            formed_at,
            end,
            operations: operations(events, violation, end),
            final_read: final_reads.next_back().map(|op| (**op).clone()),
            suspects: Vec::new(),
            leaders: leaders.collect(),
        };

        run.cited().next()?;

        let mut suspects = suspects(scenario, events, end);
        suspects.sort_by_cached_key(|suspect| Reverse((run.suspicion(suspect), suspect.struck_at)));
        run.suspects = suspects;
        Some(run)
    }

    /// Returns the initial nodes to which the clients send their operations.
    pub(super) fn serving_nodes(&self) -> NodeSet {
        let cluster = &self.scenario.cluster;
        let tier = self.operations.iter().find_map(|operation| cluster.tier_of(operation.node));
        tier.map_or(NodeSet::first_n(cluster.nodes), |tier| cluster.nodes_of(tier))
    }

    /// Returns `false` for the nodes of the tiers.
    pub(super) fn may_vote(&self, node: NodeId) -> bool {
        self.scenario.cluster.tier_of(node).is_none()
    }

    pub(super) fn cited(&self) -> impl Iterator<Item = &Operation> + Clone {
        self.operations.iter().filter(|operation| operation.is_cited)
    }

    /// Returns `true` if `operation` has had the result that is not linearizable.
    pub(super) fn is_at_fault(&self, operation: &Operation) -> bool {
        self.violation.is_from(CheckId::Linearizable)
            && self.violation.ops.last() == Some(&operation.id)
    }

    /// Rates how likely a fault is to have caused the violation, by its timing, its victim and its
    /// kind.
    fn suspicion(&self, suspect: &Suspect) -> u64 {
        let Suspect { observed, struck_at, ended_at, .. } = suspect;
        // The operation at fault only observes the damage, even if it is a compare-and-swap.
        let is_observer = |op: &Operation| op.op.is_read() || self.is_at_fault(op);
        let mut writes = self.cited().filter(|operation| !is_observer(operation));
        let overlaps = |op: &Operation| *struck_at <= op.returned_at && op.sent_at <= *ended_at;
        let timing = if writes.any(|write| write.is_exposed_at(*struck_at)) {
            3
        } else if self.cited().any(overlaps) {
            2
        } else {
            u64::from(self.cited().any(|operation| operation.sent_at <= *struck_at))
        };

        let servers = self.cited().map(|operation| operation.node).chain([observed.leader]);
        let involved: NodeSet = match self.violation.nodes.is_empty() {
            true => servers.filter(|node| *node != 0).collect(),
            false => self.violation.nodes.iter().copied().collect(),
        };
        let hits_involved_node = !observed.nodes.intersection(involved).is_empty();

        let is_mild = is_mild(&suspect.planned.fault);
        2 * timing + u64::from(hits_involved_node) + 3 * u64::from(!is_mild)
    }
}

fn operations(events: &[Event], violation: &Violation, end: Nanos) -> Vec<Operation> {
    let mut operations: BTreeMap<OpId, Operation> = BTreeMap::new();
    for event in events {
        if let EventKind::Invoke { id, op } = &event.kind {
            let operation = Operation {
                id: *id,
                op: (**op).clone(),
                is_cited: violation.ops.contains(id),
                sent_at: event.at,
                node: 1,
                returned_at: end,
                steps: Vec::new(),
            };
            operations.insert(*id, operation);
        }

        let id = event.kind.subject().op;
        let Some(operation) = id.and_then(|id| operations.get_mut(&id)) else { continue };
        match event.kind {
            EventKind::Attempt { to, .. } => {
                operation.sent_at = event.at;
                operation.node = to;
                operation.steps.clear();
            }
            EventKind::Request { .. } | EventKind::Reply { .. } => {
                operation.steps.push((event.at, event.kind.name()));
            }
            EventKind::Return { .. } => {
                operation.returned_at = event.at;
                operation.steps.push((event.at, event.kind.name()));
            }
            _ => {}
        }
    }

    let mut operations: Vec<Operation> = operations.into_values().collect();
    operations.sort_by_key(|operation| operation.sent_at);
    operations
}

fn has_stalled(events: &[Event], id: FaultId) -> bool {
    let mut kinds = events.iter().map(|event| &event.kind);
    kinds.any(|kind| matches!(kind, EventKind::ThreadStall { fault, .. } if *fault == id))
}

fn suspects(scenario: &Scenario, events: &[Event], end: Nanos) -> Vec<Suspect> {
    let crashed_at = |id: FaultId| {
        let is_own = |event: &&Event| matches!(event.kind, EventKind::Crash { fault, .. } if fault == Some(id));
        events.iter().find(is_own).map(|crash| crash.at)
    };

    let mut injected = pin::observe_faults(|observer| events.iter().for_each(observer));
    let mut suspects = Vec::new();
    for planned in &scenario.faults {
        let id = planned.event_id();
        let Some(observed) = injected.remove(&id) else { continue };
        let struck_at = match planned.fault {
            Fault::Crash(Crash { point: CrashPoint::Effect { .. }, .. }) => crashed_at(id),
            Fault::ThreadStall(_) => has_stalled(events, id).then_some(observed.at),
            _ => Some(observed.at),
        };
        let Some(struck_at) = struck_at else { continue };

        let ended_at = observed.ended_at.unwrap_or(struck_at.saturating_add(planned.duration));
        let ended_at = ended_at.clamp(struck_at, end);
        suspects.push(Suspect { planned: planned.clone(), observed, struck_at, ended_at });
    }
    suspects
}
