//! Availability in the storm: whenever a quorum has been up, mutually connected and undisturbed
//! for a bound, a client must have got an answer that needed the quorum (*Raft §5.6; thesis §6.2,
//! §9.6 for what keeps the others from disturbing it*), and each kind of operation that clients kept
//! asking for must have been answered ([`crate::demand`]).
//!
//! It errs on the side of silence. The bound starts again whenever a member of the quorum starts, a
//! link between two of them opens, or a fault begins or ends that is neither a partition nor a
//! crash nor a change of the cluster; the quorum must be one of every configuration that was in
//! force meanwhile; and clients must have been asking all the time.
//!
//! A leader without pre-vote and check-quorum may be kept from leading for ever by a node that
//! hears half of the cluster. Of a system that has neither, nothing is demanded while a link is cut;
//! where nodes with and without them are mixed, nothing at all.

use std::collections::VecDeque;

use squall_history::Outcome;
use squall_scenario::{Fault, Plan, Restart, ScriptedFault};
use squall_system::options::Value;
use squall_system::{DiskFault, Nanos, NodeId, NodeSet, Note, ReadPath, Setup, View};
use squall_trace::{Event, Histogram, Kind};

use crate::demand::Demand;
use crate::progress::Progress;

/// Not now, nor at any known time.
const NEVER: Nanos = Nanos::MAX;
/// Election timeouts that a quorum has at least.
const ELECTIONS: u64 = 12;
/// Clients that ask no more often than this do not ask all the time.
pub(crate) const PAUSE: Nanos = 500_000_000;

/// How far a node was when it was last checked.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct NodeProgress {
    /// Its commit index.
    pub(crate) commit: Progress,
    /// Its applied index.
    pub(crate) applied: Progress,
}

/// Follows which nodes could have decided, and whether a client got an answer.
#[derive(Debug)]
pub(crate) struct Watch {
    /// The bound; `None` if nothing is demanded.
    bound: Option<Nanos>,
    /// Since when each node is up.
    up_since: [Nanos; 64],
    /// Since when each directed link of nodes is open.
    open_since: Vec<[Nanos; 64]>,
    /// Since when no other fault is on; may lie ahead.
    calm_since: Nanos,
    /// Whether a quorum decides although links are cut.
    undisturbed: bool,
    /// The index, voters and leaving voters of the newest configuration that a node applied.
    configuration: (u64, NodeSet, NodeSet),
    /// The voters and leaving voters of those before it, with when each was left.
    left: VecDeque<(Nanos, NodeSet, NodeSet)>,
    /// Answers to clients that needed a quorum.
    pub(crate) answered: Progress,
    /// Since when clients ask all the time.
    asking_since: Nanos,
    asked_at: Nanos,
    /// Since when a quorum could decide, and has not answered yet.
    recovering_since: Option<Nanos>,
    available: bool,
    /// What clients ask for, kind by kind.
    pub(crate) demand: Demand,
    /// Node `id` has place `id`.
    nodes: [NodeProgress; 64],
    /// How long it took from the moment in which a quorum could decide to the first answer.
    pub(crate) recoveries: Histogram,
}

/// The options with which a fault lets nodes start again.
fn setup_of(fault: &ScriptedFault) -> Option<&Setup> {
    match &fault.fault {
        Fault::Restart(Restart { setup, .. }) => Some(setup),
        _ => None,
    }
}

impl Watch {
    /// For a run of this plan. `undisturbed`: whether a quorum prevails while links are cut.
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
        let keeps = |option| !setups().any(|setup| setup.get(option) == Some(Value::Flag(false)));
        let demands = bound > 0 && keeps("pre-vote") && keeps("check-quorum");
        let patience = |setup: &Setup| match setup.get("election-ticks") {
            Some(Value::Int(ticks)) => node.tick.saturating_mul(ticks),
            _ => 0,
        };
        let longest_timeout = setups().map(patience).fold(election_timeout, u64::max);
        let elections = longest_timeout.saturating_mul(ELECTIONS);
        Watch {
            bound: demands.then_some(bound.max(elections)),
            up_since: [NEVER; 64],
            open_since: vec![[0; 64]; 64],
            calm_since: 0,
            undisturbed,
            configuration: (0, voters, NodeSet::EMPTY),
            left: VecDeque::new(),
            answered: Progress::default(),
            asking_since: NEVER,
            asked_at: 0,
            recovering_since: None,
            available: false,
            demand: Demand::new(nodes, cluster.clients),
            nodes: [NodeProgress::default(); 64],
            recoveries: Histogram::default(),
        }
    }

    /// The voters, and those being left, of the newest configuration that a node applied.
    pub(crate) fn configuration(&self) -> (NodeSet, NodeSet) {
        (self.configuration.1, self.configuration.2)
    }

    /// Takes in one event.
    #[inline(always)]
    pub(crate) fn observe(&mut self, event: &Event) {
        self.demand.observe(event);
        match &event.kind {
            Kind::Start { node, .. } => self.up_since[*node as usize] = event.at,
            Kind::Crash { node, .. }
            | Kind::Halt { node, .. }
            | Kind::Panic { node, .. }
            | Kind::DiskFault { node, what: DiskFault::KeptOut, .. } => {
                self.up_since[*node as usize] = NEVER;
            }
            Kind::Note { note: Note::Conf { index, voters, outgoing, .. }, .. }
                if *index > self.configuration.0 =>
            {
                let (_, old, leaving) = self.configuration;
                self.left.push_back((event.at, old, leaving));
                self.configuration = (*index, *voters, *outgoing);
            }
            Kind::Attempt { id, .. } if id.client > 0 => {
                if event.at > self.asked_at + PAUSE || self.asking_since == NEVER {
                    self.asking_since = event.at;
                }
                self.asked_at = event.at;
            }
            Kind::Return { outcome, .. } => {
                if let Outcome::Ok { path, .. } = **outcome
                    && !matches!(path, ReadPath::Local | ReadPath::Lease)
                {
                    self.answered.made(event.at);
                    if let Some(since) = self.recovering_since.take() {
                        self.recoveries.add(event.at - since);
                    }
                }
            }
            _ => {}
        }
    }

    /// Forgets configurations that were left before any bound began.
    fn forget(&mut self, now: Nanos) {
        let bound = self.bound.unwrap_or(0);
        while self.left.front().is_some_and(|(at, ..)| at.saturating_add(bound) <= now) {
            self.left.pop_front();
        }
    }

    /// A fault lasts until then. `visible`: whether its effects are seen here.
    pub(crate) fn disturb(&mut self, until: Nanos, visible: bool) {
        if !visible || !self.undisturbed {
            self.calm_since = self.calm_since.max(until);
        }
    }

    /// Checks how far a node is. To be called regularly.
    pub(crate) fn check_node(&mut self, now: Nanos, events: u64, id: NodeId, view: &View) {
        let node = &mut self.nodes[id as usize];
        for (progress, index) in
            [(&mut node.commit, view.commit), (&mut node.applied, view.applied)]
        {
            progress.reach(index, now);
            progress.check(now, events);
        }
    }

    /// Checks which clients got answers. To be called regularly.
    pub(crate) fn check_answers(&mut self, now: Nanos, events: u64) {
        self.answered.check(now, events);
        self.demand.check(now, events);
    }

    /// How far a node was when it was last checked.
    pub(crate) fn node(&self, id: NodeId) -> NodeProgress {
        self.nodes[id as usize]
    }

    /// Checks which links are open. To be called whenever one may have changed.
    pub(crate) fn check_links(
        &mut self,
        now: Nanos,
        nodes: NodeId,
        is_cut: impl Fn(NodeId, NodeId) -> bool,
        view: impl Fn(NodeId) -> View,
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
        self.forget(now);
        let available = self.quorum(now, 0, view).is_some();
        if available != self.available {
            self.available = available;
            self.recovering_since = available.then_some(now);
        }
    }

    /// A quorum that has had its time while clients asked, and how long that is.
    pub(crate) fn due_quorum(
        &self,
        now: Nanos,
        view: impl Fn(NodeId) -> View,
    ) -> Option<(NodeSet, Nanos)> {
        let bound = self.bound?;
        let asks = self.asking_since.saturating_add(bound) <= now && now <= self.asked_at + PAUSE;
        if !asks {
            return None;
        }
        self.quorum(now, bound, view).map(|quorum| (quorum, bound))
    }

    /// Whether a client got an answer within the time before `now`.
    pub(crate) fn has_answered(&self, now: Nanos, within: Nanos) -> bool {
        self.answered.at + within > now
    }

    /// Nodes that have been able to decide for so long: a majority of each half of every
    /// configuration in that time, and of the one that each of them is in, which may be older.
    fn quorum(&self, now: Nanos, bound: Nanos, view: impl Fn(NodeId) -> View) -> Option<NodeSet> {
        let has_lasted = |since: Nanos| since.saturating_add(bound) <= now;
        if !has_lasted(self.calm_since) {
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
                && self.left.iter().all(|&(at, voters, outgoing)| {
                    has_lasted(at) || has_majorities(set, voters, outgoing)
                })
                && set.iter().all(|node| {
                    let View { voters, outgoing, .. } = view(node);
                    has_majorities(set, voters, outgoing)
                })
        })
    }
}

/// Nodes around this one that all hear each other. Not always the largest set: finding that is hard,
/// and a set that is not found only means that nothing is demanded of it.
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
