//! The outcomes of the background tasks.
//!
//! A task may fail during the faults, or at a follower. But a healed cluster must perform it on some node,
//! so the health check repeats each task whose latest run has failed. Some tasks only work once, such as
//! one that creates a user. The trial therefore finds out which tasks can be repeated at all.
//!
//! A task may also depend on another, as an update does on the creation of its row. If it has failed on
//! every node, each further round therefore begins with the tasks that precede it in the trial.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use squall_simulator::operator::Obstacle;
use squall_system::{NodeId, NodeSet};
use squall_trace::FaultId;

/// The tasks of one run.
#[derive(Default)]
pub(super) struct Tasks {
    /// The fault that has last started each task for each node.
    faults: BTreeMap<(String, NodeId), FaultId>,
    /// The faults whose task has succeeded, until the simulator takes them.
    completed: Vec<FaultId>,
    /// The tasks whose latest run has failed, each with that failure.
    failing: BTreeMap<String, String>,
    /// The nodes on which the failing tasks are repeated. Empty until the health check begins that.
    nodes: NodeSet,
    /// The number of rounds that have begun for the first of the failing tasks.
    rounds: u32,
    /// The remaining attempts of the current round.
    round: VecDeque<(String, NodeId)>,
}

impl Tasks {
    pub(super) fn start(&mut self, name: &str, node: NodeId, fault: FaultId) {
        self.faults.insert((name.to_owned(), node), fault);
    }

    pub(super) fn succeed(&mut self, name: &str, node: NodeId) {
        self.completed.extend(self.faults.remove(&(name.to_owned(), node)));
        if self.failing.remove(name).is_some() {
            self.rounds = 0;
            self.round.clear();
        }
    }

    pub(super) fn fail(&mut self, name: &str, node: NodeId, failure: &str) {
        self.faults.remove(&(name.to_owned(), node));
        if !self.is_repeating() || self.failing.contains_key(name) {
            self.failing.insert(name.to_owned(), format!("for n{node}, {failure}"));
        }
    }

    /// Makes the health check repeat these tasks, whose earlier results may have expired.
    pub(super) fn outdate<'a>(&mut self, names: impl Iterator<Item = &'a String>) {
        for name in names {
            self.failing.insert(name.clone(), "it has not ended since the pause".to_owned());
        }
    }

    pub(super) fn take_completed(&mut self) -> Vec<FaultId> {
        std::mem::take(&mut self.completed)
    }

    /// Begins to repeat the failing tasks that are `repeatable`, on these `nodes`.
    pub(super) fn repeat(&mut self, repeatable: &BTreeSet<String>, nodes: NodeSet) {
        self.failing.retain(|name, _| repeatable.contains(name));
        self.nodes = nodes;
    }

    /// Returns whether the health check has begun to repeat the tasks.
    pub(super) fn is_repeating(&self) -> bool {
        !self.nodes.is_empty()
    }

    /// Returns the task to run next, and its node. For the first attempt of a round, also returns the
    /// number of earlier rounds. `names` are all tasks, in the order of the trial.
    pub(super) fn next_attempt<'a>(
        &mut self,
        names: impl Iterator<Item = &'a String>,
    ) -> Option<(String, NodeId, Option<u32>)> {
        let failing = self.failing.keys().next().filter(|_| self.is_repeating())?;

        let mut earlier_rounds = None;
        if self.round.is_empty() {
            let preparations = names.take_while(|name| *name != failing && self.rounds > 0);
            for name in preparations.cloned().chain([failing.clone()]) {
                self.round.extend(self.nodes.iter().map(|node| (name.clone(), node)));
            }
            earlier_rounds = Some(self.rounds);
            self.rounds += 1;
        }

        let (name, node) = self.round.pop_front()?;
        Some((name, node, earlier_rounds))
    }

    /// Returns the obstacle of a task that is being repeated.
    pub(super) fn obstacle(&self) -> Option<Obstacle> {
        let (name, failure) = self.failing.first_key_value().filter(|_| self.is_repeating())?;
        let problem = format!("the task `{name}` does not succeed on any node ({failure})");
        Some(Obstacle::Task(name.clone(), problem))
    }
}
