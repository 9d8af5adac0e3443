//! The outcomes of the background tasks.
//!
//! A task may fail during the faults, or at a follower. But a healed cluster must perform it on some node,
//! so the health check repeats each task whose latest run has failed. Some tasks only work once, such as
//! one that creates a user. The trial therefore finds out which tasks can be repeated at all.

use std::collections::{BTreeMap, BTreeSet};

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
    /// The number of attempts to repeat the first of the failing tasks.
    attempts: u32,
}

impl Tasks {
    pub(super) fn start(&mut self, name: &str, node: NodeId, fault: FaultId) {
        self.faults.insert((name.to_owned(), node), fault);
    }

    pub(super) fn succeed(&mut self, name: &str, node: NodeId) {
        self.completed.extend(self.faults.remove(&(name.to_owned(), node)));
        self.failing.remove(name);
        self.attempts = 0;
    }

    pub(super) fn fail(&mut self, name: &str, node: NodeId, failure: &str) {
        self.faults.remove(&(name.to_owned(), node));
        if !self.is_repeating() || self.failing.contains_key(name) {
            self.failing.insert(name.to_owned(), format!("for n{node}, {failure}"));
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

    /// Returns the task to repeat next, its node, and the number of earlier attempts.
    pub(super) fn next_attempt(&mut self) -> Option<(String, NodeId, u32)> {
        let name = self.failing.keys().next()?;
        let node = self.nodes.iter().nth(self.attempts as usize % self.nodes.len().max(1))?;
        self.attempts += 1;
        Some((name.clone(), node, self.attempts - 1))
    }

    /// Returns the obstacle of a task that is being repeated.
    pub(super) fn obstacle(&self) -> Option<Obstacle> {
        let (name, failure) = self.failing.first_key_value().filter(|_| self.is_repeating())?;
        let problem = format!("the task `{name}` does not succeed on any node ({failure})");
        Some(Obstacle::Task(name.clone(), problem))
    }
}
