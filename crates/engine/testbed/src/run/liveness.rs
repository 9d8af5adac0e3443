use squall_system::{MemoryLimit, MemoryUsage, Nanos, NodeId, NodeSet, NodeStatus, Role, System};
use squall_trace::FaultId;

use super::Simulator;
use crate::checks::Liveness;
use crate::finding::LivenessFailure;
use crate::nemesis::Injector;
use crate::plan;
use crate::world::ScheduledEvent;

/// The interval between liveness checks during the fault phase.
const LIVENESS_CHECK_INTERVAL: Nanos = 50_000_000;

impl<S: System> Simulator<'_, S> {
    /// Runs the periodic liveness check of the fault phase, and prunes the history if that is due.
    pub(super) fn check_liveness(&mut self) {
        if !self.world.phases().is_fault_phase() {
            return;
        }
        self.update_links();
        self.update_node_progress();
        let now = self.world.now();
        let monitor = self.world.monitor();
        if let Some((quorum, bound)) = monitor.due_quorum(now, |id| self.cluster.view(id)) {
            self.world.counters_mut().demands += 1;
            if let Some(mut failure) = self.missing_progress(quorum, bound) {
                failure.message = self.describe_stall(&failure.message, quorum, bound);
                return self.world.fail_liveness(failure.with_nodes(quorum.iter()));
            }
        }
        if let Some(failure) = self.exceeded_limit() {
            return self.world.fail_liveness(failure);
        }
        self.world.schedule(now + LIVENESS_CHECK_INTERVAL, ScheduledEvent::LivenessCheck);
        self.world.prune();
    }

    /// Returns the first kind of progress that `quorum` failed to make within `bound`.
    fn missing_progress(&mut self, quorum: NodeSet, bound: Nanos) -> Option<LivenessFailure> {
        let (now, monitor) = (self.world.now(), self.world.monitor());
        if !monitor.has_answered(now, bound) {
            let failure = LivenessFailure::new(
                Liveness::NoProgress,
                "no client received a response".to_owned(),
            );
            return Some(failure.since(monitor.answered.stalled_since));
        }
        monitor
            .requests
            .find_stall(now, bound)
            .or_else(|| self.injector().overdue_change(quorum, bound))
    }

    /// Reports each running node's commit and applied index to the liveness monitor.
    pub(super) fn update_node_progress(&mut self) {
        let (now, events) = (self.world.now(), self.world.events());
        self.world.monitor_mut().check_answers(now, events);
        for node in self.cluster.iter() {
            if let Some(system) = node.system() {
                self.world.monitor_mut().check_node(now, events, node.id(), &system.status());
            }
        }
    }

    /// Reports the current link states to the liveness monitor.
    pub(super) fn update_links(&mut self) {
        self.world.update_links(|id| self.cluster.view(id));
    }

    /// Tells the liveness monitor that a fault has started or ended.
    pub(super) fn update_fault(&mut self, number: FaultId) {
        if self.world.effective_plan().skip_reason(number).is_some() {
            return;
        }
        let fault = plan::fault(self.world.plan(), number);
        let ends = (fault.at + fault.duration).max(self.world.now());
        self.world
            .monitor_mut()
            .register_fault(ends, !Injector::<S>::suspends_liveness(&fault.fault));
        self.update_links();
    }

    /// Returns a failure if one of a node's internal tables exceeds its declared bound, which
    /// indicates a leak or missing backpressure.
    fn exceeded_limit(&self) -> Option<LivenessFailure> {
        self.cluster.iter().find_map(|node| {
            let tables = node.system()?.memory_usage();
            let max = |table: &MemoryUsage| match table.limit {
                MemoryLimit::Fixed(max) => max,
                MemoryLimit::PendingRequests => node.unanswered().len() as u64,
            };
            let table = tables.into_iter().find(|table| table.size > max(table))?;
            let reason = match table.limit {
                MemoryLimit::Fixed(max) => format!("its declared limit is {max}"),
                MemoryLimit::PendingRequests => {
                    format!("it has only {} unanswered requests", node.unanswered().len())
                }
            };
            let message =
                format!("n{} holds {} {}, but {reason}", node.id(), table.size, table.name);
            let since = self.world.monitor().node(node.id()).commit.stalled_since;
            Some(
                LivenessFailure::new(Liveness::Backlog, message)
                    .since(since)
                    .with_nodes([node.id()]),
            )
        })
    }

    /// Extends a liveness message with the available quorum and the state of every running node.
    fn describe_stall(&self, what: &str, quorum: NodeSet, bound: Nanos) -> String {
        let waits = self.cluster.iter().filter_map(|node| {
            let view = node.system()?.status();
            let since = self.world.monitor().node(node.id()).commit.at;
            Some(format!("n{} {}", node.id(), describe_node(node.id(), &view, since)))
        });
        let waits: Vec<String> = waits.collect();
        let bound = squall_trace::text::time(bound);
        format!(
            "{what}, although {quorum} had been up and connected for {bound}: {}",
            waits.join("; ")
        )
    }
}

/// Describes a node's role and commit progress. `since` is the time at which its commit index last
/// changed.
fn describe_node(id: NodeId, view: &NodeStatus, since: Nanos) -> String {
    let NodeStatus { term, commit, last_index, leader, .. } = view;
    let since = squall_trace::text::time(since);
    let log = format!("(commit index {commit} of {last_index}, unchanged since {since})");
    match view.role {
        Role::Leader => format!("is leader in term {term} {log}"),
        Role::Candidate => format!("is a candidate in term {term} {log}"),
        Role::PreCandidate => format!("is a pre-candidate in term {term} {log}"),
        Role::Follower | Role::Learner if *leader == 0 || *leader == id => {
            format!("has no leader in term {term} {log}")
        }
        Role::Follower | Role::Learner => format!("follows n{leader} in term {term} {log}"),
    }
}
