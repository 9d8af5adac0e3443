//! Liveness monitoring during the fault phase.
//!
//! Checking liveness only after healing would miss a cluster that stalls as long as one node is
//! unreachable. The monitor therefore enforces a conditional guarantee throughout the run (Raft
//! §5.6): if a quorum has been up, fully connected and free of other faults for a whole *bound*
//! while clients kept sending requests, a client must have received a response that needed the
//! quorum. The bound is `limits.available-within`, or twelve election timeouts if that is longer.
//!
//! For example, take three nodes and a bound of 3 s. If n3 is isolated at 1 s and n2 restarts at 2
//! s, then {n1, n2} must have served a request by 5 s.
//!
//! The monitor prefers missing a stall to raising a false alarm:
//!
//! * The bound restarts when a member of the quorum starts, when a link between two members heals,
//!   and when a fault with less visible consequences, such as a pause or a slow disk, starts or
//!   ends.
//! * The quorum must be a majority of every configuration that was in force during the bound.
//! * Without pre-vote and check-quorum, a partially connected node can disrupt the leader forever
//!   (Ongaro's thesis, §6.2 and §9.6). For such systems, partitions restart the bound too. If a
//!   restart disables either feature on some nodes, the monitor is off.

use std::collections::VecDeque;

use squall_history::Outcome;
use squall_scenario::{Fault, Plan, Restart, ScriptedFault};
use squall_system::options::OptionValue;
use squall_system::{
    ConfigOverrides, DiskFault, Nanos, NodeId, NodeSet, NodeStatus, RaftEvent, ReadPath,
};
use squall_trace::{Event, EventKind, Histogram};

use crate::demand::RequestMonitor;
use crate::progress::ProgressTracker;

/// The "since" time of a condition that does not currently hold.
const NEVER: Nanos = Nanos::MAX;
/// The minimum liveness bound, in election timeouts.
const MIN_ELECTION_TIMEOUTS: u64 = 12;
/// The longest gap between attempts that still counts as continuous client activity.
pub(crate) const MAX_REQUEST_GAP: Nanos = 500_000_000;

/// The progress of one node's commit and applied indices.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct NodeProgress {
    pub(crate) commit: ProgressTracker,
    pub(crate) applied: ProgressTracker,
}

/// Tracks which nodes form a healthy quorum, and whether clients receive responses.
#[derive(Debug)]
pub(crate) struct LivenessMonitor {
    /// The liveness bound, or `None` if the monitor is disabled.
    bound: Option<Nanos>,
    /// The time at which each running node started.
    up_since: [Nanos; 64],
    /// The time since which each directed link has been open.
    open_since: Vec<[Nanos; 64]>,
    /// The end of the latest fault that suspends the liveness requirement. May lie in the future.
    fault_free_since: Nanos,
    /// Whether the system guarantees progress for a quorum despite disruptive nodes outside it.
    undisturbed: bool,
    /// The log index, voters and outgoing voters of the latest configuration that any node has
    /// applied.
    configuration: (u64, NodeSet, NodeSet),
    /// Earlier configurations, as `(time replaced, voters, outgoing voters)`.
    past_configurations: VecDeque<(Nanos, NodeSet, NodeSet)>,
    /// The progress of responses that required a quorum. Local and lease reads don't count.
    pub(crate) answered: ProgressTracker,
    /// The start of the current period of continuous client activity.
    active_since: Nanos,
    last_attempt_at: Nanos,
    /// The time at which a quorum became available, until its first response.
    recovering_since: Option<Nanos>,
    available: bool,
    pub(crate) requests: RequestMonitor,
    /// Indexed by node id.
    nodes: [NodeProgress; 64],
    /// The times from a quorum becoming available to its first response.
    pub(crate) recoveries: Histogram,
}

/// Returns the settings that a `restart` fault applies.
fn setup_of(fault: &ScriptedFault) -> Option<&ConfigOverrides> {
    match &fault.fault {
        Fault::Restart(Restart { setup, .. }) => Some(setup),
        _ => None,
    }
}

impl LivenessMonitor {
    /// Creates the monitor for a plan. The flag says whether the system keeps making progress
    /// despite disruptive nodes outside the quorum.
    pub(crate) fn new(
        plan: &Plan,
        voters: NodeSet,
        undisturbed: bool,
        election_timeout: Nanos,
    ) -> Self {
        let (node, cluster) = (&plan.scenario.node, &plan.scenario.cluster);
        let nodes = cluster.nodes + cluster.learners + cluster.spares;
        let bound = plan.scenario.limits.available_within;
        let setups = || plan.faults.iter().filter_map(setup_of);
        let keeps =
            |option| !setups().any(|setup| setup.get(option) == Some(OptionValue::Flag(false)));
        let demands = bound > 0 && keeps("pre-vote") && keeps("check-quorum");
        let patience = |setup: &ConfigOverrides| match setup.get("election-ticks") {
            Some(OptionValue::Int(ticks)) => node.tick.saturating_mul(ticks),
            _ => 0,
        };
        let longest_timeout = setups().map(patience).fold(election_timeout, u64::max);
        let elections = longest_timeout.saturating_mul(MIN_ELECTION_TIMEOUTS);
        LivenessMonitor {
            bound: demands.then_some(bound.max(elections)),
            up_since: [NEVER; 64],
            open_since: vec![[0; 64]; 64],
            fault_free_since: 0,
            undisturbed,
            configuration: (0, voters, NodeSet::EMPTY),
            past_configurations: VecDeque::new(),
            answered: ProgressTracker::default(),
            active_since: NEVER,
            last_attempt_at: 0,
            recovering_since: None,
            available: false,
            requests: RequestMonitor::new(nodes, cluster.clients),
            nodes: [NodeProgress::default(); 64],
            recoveries: Histogram::default(),
        }
    }

    /// Returns the voters and outgoing voters of the latest applied configuration.
    pub(crate) fn configuration(&self) -> (NodeSet, NodeSet) {
        (self.configuration.1, self.configuration.2)
    }

    #[inline(always)]
    pub(crate) fn observe(&mut self, event: &Event) {
        self.requests.observe(event);
        match &event.kind {
            EventKind::Start { node, .. } => self.up_since[*node as usize] = event.at,
            EventKind::Crash { node, .. }
            | EventKind::Halt { node, .. }
            | EventKind::Panic { node, .. }
            | EventKind::DiskFault { node, what: DiskFault::KeptOut, .. } => {
                self.up_since[*node as usize] = NEVER;
            }
            EventKind::Note { note: RaftEvent::Conf { index, voters, outgoing, .. }, .. }
                if *index > self.configuration.0 =>
            {
                let (_, old, leaving) = self.configuration;
                self.past_configurations.push_back((event.at, old, leaving));
                self.configuration = (*index, *voters, *outgoing);
            }
            EventKind::Attempt { id, .. } if id.client > 0 => {
                if event.at > self.last_attempt_at + MAX_REQUEST_GAP || self.active_since == NEVER {
                    self.active_since = event.at;
                }
                self.last_attempt_at = event.at;
            }
            EventKind::Return { outcome, .. } => {
                if let Outcome::Ok { path, .. } = **outcome
                    && !matches!(path, ReadPath::Local | ReadPath::Lease)
                {
                    self.answered.advance(event.at);
                    if let Some(since) = self.recovering_since.take() {
                        self.recoveries.add(event.at - since);
                    }
                }
            }
            _ => {}
        }
    }

    /// Drops the configurations that were replaced more than one bound ago.
    fn drop_old_configurations(&mut self, now: Nanos) {
        let bound = self.bound.unwrap_or(0);
        while self
            .past_configurations
            .front()
            .is_some_and(|(at, ..)| at.saturating_add(bound) <= now)
        {
            self.past_configurations.pop_front();
        }
    }

    /// Registers a fault that lasts until `until`. It suspends the liveness requirement, unless it
    /// is `visible` through node and link states and the system tolerates disruptive nodes.
    pub(crate) fn register_fault(&mut self, until: Nanos, visible: bool) {
        if !visible || !self.undisturbed {
            self.fault_free_since = self.fault_free_since.max(until);
        }
    }

    /// Updates a node's progress from its view. Must be called periodically.
    pub(crate) fn check_node(&mut self, now: Nanos, events: u64, id: NodeId, view: &NodeStatus) {
        let node = &mut self.nodes[id as usize];
        for (progress, index) in
            [(&mut node.commit, view.commit), (&mut node.applied, view.applied)]
        {
            progress.update(index, now);
            progress.check(now, events);
        }
    }

    /// Updates the stall markers for client responses. Must be called periodically.
    pub(crate) fn check_answers(&mut self, now: Nanos, events: u64) {
        self.answered.check(now, events);
        self.requests.check(now, events);
    }

    /// Returns a node's progress as of the last update.
    pub(crate) fn node(&self, id: NodeId) -> NodeProgress {
        self.nodes[id as usize]
    }

    /// Updates the link states, and starts timing a recovery if a quorum has become available. Must
    /// be called whenever a link may have changed.
    pub(crate) fn check_links(
        &mut self,
        now: Nanos,
        nodes: NodeId,
        is_cut: impl Fn(NodeId, NodeId) -> bool,
        view: impl Fn(NodeId) -> NodeStatus,
    ) {
        for from in 1..=nodes {
            for to in (1..=nodes).filter(|&to| to != from) {
                let since = &mut self.open_since[from as usize][to as usize];
                if is_cut(from, to) {
                    *since = NEVER;
                } else if *since == NEVER {
                    *since = now;
                }
            }
        }
        self.drop_old_configurations(now);
        let available = self.quorum(now, 0, view).is_some();
        if available != self.available {
            self.available = available;
            self.recovering_since = available.then_some(now);
        }
    }

    /// Returns a quorum that is obliged to have made progress by now, together with the bound.
    pub(crate) fn due_quorum(
        &self,
        now: Nanos,
        view: impl Fn(NodeId) -> NodeStatus,
    ) -> Option<(NodeSet, Nanos)> {
        let bound = self.bound?;
        let asks = self.active_since.saturating_add(bound) <= now
            && now <= self.last_attempt_at + MAX_REQUEST_GAP;
        if !asks {
            return None;
        }
        self.quorum(now, bound, view).map(|quorum| (quorum, bound))
    }

    /// Returns `true` if a response that required a quorum arrived in the last `within`
    /// nanoseconds.
    pub(crate) fn has_answered(&self, now: Nanos, within: Nanos) -> bool {
        self.answered.at + within > now
    }

    /// Finds a set of nodes that has been up and fully connected for `bound`. It must be a quorum
    /// of every configuration in that period, and of each member's own, possibly outdated,
    /// configuration.
    fn quorum(
        &self,
        now: Nanos,
        bound: Nanos,
        view: impl Fn(NodeId) -> NodeStatus,
    ) -> Option<NodeSet> {
        let has_lasted = |since: Nanos| since.saturating_add(bound) <= now;
        if !has_lasted(self.fault_free_since) {
            return None;
        }
        let (_, voters, outgoing) = self.configuration;
        let able: NodeSet = voters
            .union(outgoing)
            .iter()
            .filter(|&node| has_lasted(self.up_since[node as usize]))
            .collect();
        let has_majorities = |set: NodeSet, voters: NodeSet, outgoing: NodeSet| {
            voters.has_majority_in(set) && outgoing.has_majority_in(set)
        };
        if !has_majorities(able, voters, outgoing) {
            return None;
        }
        let open = |from: NodeId, to: NodeId| {
            has_lasted(self.open_since[from as usize][to as usize])
                && has_lasted(self.open_since[to as usize][from as usize])
        };
        able.iter().map(|around| connected(around, able, open)).find(|&set| {
            has_majorities(set, voters, outgoing)
                && self.past_configurations.iter().all(|&(at, voters, outgoing)| {
                    has_lasted(at) || has_majorities(set, voters, outgoing)
                })
                && set.iter().all(|node| {
                    let NodeStatus { voters, outgoing, .. } = view(node);
                    has_majorities(set, voters, outgoing)
                })
        })
    }
}

/// Greedily finds a fully connected set among `around` and its neighbors, by repeatedly dropping
/// the worst-connected node.
///
/// Finding the largest clique is NP-hard. Missing one is safe, because it only skips a liveness
/// check.
fn connected(around: NodeId, able: NodeSet, open: impl Fn(NodeId, NodeId) -> bool) -> NodeSet {
    let mut set: NodeSet =
        able.iter().filter(|&node| node == around || open(around, node)).collect();
    loop {
        let unheard =
            |node: NodeId| set.iter().filter(|&other| other != node && !open(node, other)).count();
        let worst = set.iter().map(|node| (unheard(node), node)).max();
        match worst {
            Some((count, node)) if count > 0 => set.remove(node),
            _ => return set,
        }
    }
}

#[cfg(test)]
mod tests;
