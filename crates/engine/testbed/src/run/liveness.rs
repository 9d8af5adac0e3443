use squall_system::{Nanos, NodeId, NodeSet, Role, System, Table, TableBound, View};
use squall_trace::FaultId;

use super::Run;
use crate::finding::Finding;
use crate::nemesis::Injector;
use crate::plan;
use crate::signatures::Liveness;
use crate::world::Due;

/// The interval between liveness checks during the fault phase.
const CHECK_EVERY: Nanos = 50_000_000;

impl<S: System> Run<'_, S> {
    /// Runs the periodic liveness check of the fault phase, and prunes the history if that is due.
    pub(super) fn check_liveness(&mut self) {
        if !self.world.stage().is_storm() {
            return;
        }
        self.watch_links();
        self.watch_nodes();
        let now = self.world.now();
        let watch = self.world.watch();
        if let Some((quorum, bound)) = watch.due_quorum(now, |id| self.cluster.view(id)) {
            self.world.counters_mut().demands += 1;
            if let Some(mut finding) = self.missing(quorum, bound) {
                finding.message = self.stuck(&finding.message, quorum, bound);
                return self.world.not_live(finding.of_nodes(quorum.iter()));
            }
        }
        if let Some(finding) = self.overfull() {
            return self.world.not_live(finding);
        }
        self.world.schedule(now + CHECK_EVERY, Due::Watch);
        self.world.fold();
    }

    /// Returns the first kind of progress that `quorum` failed to make within `bound`.
    fn missing(&mut self, quorum: NodeSet, bound: Nanos) -> Option<Finding> {
        let (now, watch) = (self.world.now(), self.world.watch());
        if !watch.has_answered(now, bound) {
            let finding =
                Finding::new(Liveness::NoProgress, "no client received a response".to_owned());
            return Some(finding.since(watch.answered.still));
        }
        watch.demand.unmet(now, bound).or_else(|| self.injector().overdue_change(quorum, bound))
    }

    /// Reports each running node's commit and applied index to the liveness monitor.
    pub(super) fn watch_nodes(&mut self) {
        let (now, events) = (self.world.now(), self.world.events());
        self.world.watch_mut().check_answers(now, events);
        for slot in self.cluster.iter() {
            if let Some(program) = slot.program() {
                self.world.watch_mut().check_node(now, events, slot.id(), &program.view());
            }
        }
    }

    /// Reports the current link states to the liveness monitor.
    pub(super) fn watch_links(&mut self) {
        self.world.watch_links(|id| self.cluster.view(id));
    }

    /// Tells the liveness monitor that a fault has started or ended.
    pub(super) fn watch_fault(&mut self, number: FaultId) {
        if self.world.scope().rules_out(number).is_some() {
            return;
        }
        let fault = plan::fault(self.world.plan(), number);
        let ends = (fault.at + fault.lasts).max(self.world.now());
        self.world.watch_mut().disturb(ends, !Injector::<S>::disturbs(&fault.fault));
        self.watch_links();
    }

    /// Returns a failure if one of a node's internal tables exceeds its declared bound, which
    /// indicates a leak or missing backpressure.
    fn overfull(&self) -> Option<Finding> {
        self.cluster.iter().find_map(|slot| {
            let tables = slot.program()?.tables();
            let most = |table: &Table| match table.most {
                TableBound::Size(most) => most,
                TableBound::Requests => slot.unanswered().len() as u64,
            };
            let table = tables.into_iter().find(|table| table.size > most(table))?;
            let why = match table.most {
                TableBound::Size(most) => format!("its declared limit is {most}"),
                TableBound::Requests => {
                    format!("it has only {} unanswered requests", slot.unanswered().len())
                }
            };
            let message = format!("n{} holds {} {}, but {why}", slot.id(), table.size, table.name);
            let since = self.world.watch().node(slot.id()).commit.still;
            Some(Finding::new(Liveness::Backlog, message).since(since).of_nodes([slot.id()]))
        })
    }

    /// Extends a liveness message with the available quorum and the state of every running node.
    fn stuck(&self, what: &str, quorum: NodeSet, bound: Nanos) -> String {
        let waits = self.cluster.iter().filter_map(|slot| {
            let view = slot.program()?.view();
            let since = self.world.watch().node(slot.id()).commit.at;
            Some(format!("n{} {}", slot.id(), waiting(slot.id(), &view, since)))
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
fn waiting(id: NodeId, view: &View, since: Nanos) -> String {
    let View { term, commit, last_index, leader, .. } = view;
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
