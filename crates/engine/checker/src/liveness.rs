//! The liveness check, and the monitor that enforces it during the fault phase.
//!
//! Checking liveness only after healing would miss a cluster that stalls as long as one node is
//! unreachable. The monitor therefore enforces a conditional guarantee throughout the run (Raft
//! §5.6): if a quorum has been up, fully connected and free of other faults for a whole *bound*
//! while clients kept sending requests, a client must have received a response that needed the
//! quorum. The bound is `limits.available-within`, or twelve of the election timeouts in
//! effect if that is longer.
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
//! * A node can't acknowledge entries until it has received a whole snapshot, and the time for that
//!   depends on the size of the state. A quorum that needs such a node gets a longer bound.
//! * Without pre-vote and check-quorum, a partially connected node can disrupt the leader forever
//!   (Ongaro's thesis, §6.2 and §9.6). For such systems, and while a node runs with either feature
//!   disabled, partitions and restarts outside the quorum restart the bound too.
//!
//! The time for which progress was not required is reported with a [`ProgressWaiver`].
//!
//! Unlike a safety violation, a stall is the absence of events. The simulator therefore has to poll
//! the [`LivenessMonitor`], and tell it about link states. It also enforces the deadlines of the
//! phases after healing, and reports a missed one as a [`LivenessFailure`].

use std::collections::VecDeque;

use squall_history::{CowStr, OpId, Outcome};
use squall_system::{
    ClientId, DiskFault, MessageKind, Nanos, NodeId, NodeSet, NodeStatus, ReadPath, Refusal, Role,
};
use squall_trace::text::format_time;
use squall_trace::{Event, EventKind, check};

use crate::availability::ProgressWaiver;
use crate::membership::Membership;

check! {
    /// the cluster makes progress whenever a healthy quorum is available
    pub enum Liveness: "liveness" {
        /// no client received a response although a quorum was available
        NoProgress = "no-progress",
        /// reads stalled, or a key could not be read at the end of the run
        NoRead = "no-read",
        /// writes stalled although a quorum was available
        NoWrite = "no-write",
        /// a membership change did not complete in time
        NoMemberChange = "no-member-change",
        /// a leadership transfer did not complete in time
        NoTransfer = "no-transfer",
        /// the cluster had no stable leader after healing
        NoLeader = "no-leader",
        /// operations or log entries remained uncommitted after healing
        NoCommit = "no-commit",
        /// a node stayed down or did not catch up after healing
        NotConverged = "not-converged",
        /// a node accepted a request and never responded
        NoAnswer = "no-answer",
        /// a node's internal queue or table exceeded its declared limit
        Backlog = "backlog",
        /// the nodes kept working without virtual time advancing
        Livelock = "livelock",
    }
}

/// A placeholder for the start time of a condition that doesn't currently hold, such as the uptime
/// of a node that is down.
const NEVER: Nanos = Nanos::MAX;

/// The longest gap between two client requests that still counts as continuous client activity.
pub(crate) const MAX_REQUEST_GAP: Nanos = 500_000_000;

/// The minimum number of client requests per node within the liveness bound. With fewer requests, a
/// lack of responses doesn't count as a stall.
const MIN_ATTEMPTS_PER_NODE: usize = 4;

/// The factor by which the liveness bound grows for a quorum that needs a node that is receiving a
/// snapshot. The bound stays finite, because a trace doesn't show whether a transfer is advancing.
const SNAPSHOT_BOUND_FACTOR: u64 = 4;

/// How long a log index may stay unchanged, or clients may go without a response, before a
/// [`ProgressTracker`] records a stall.
const STALL_THRESHOLD: Nanos = 100_000_000;

/// Tracks when one node's commit index and applied index last advanced.
#[derive(Clone, Copy, Debug, Default)]
pub struct NodeProgress {
    /// Tracks when the commit index last advanced.
    pub commit: ProgressTracker,
    /// Tracks when the applied index last advanced.
    pub applied: ProgressTracker,
}

/// Tracks which nodes form a healthy quorum, and whether clients receive responses.
#[derive(Debug)]
pub struct LivenessMonitor {
    /// The longest time that a healthy quorum may go without responding to a client, or `None` if
    /// progress is never required.
    bound: Option<Nanos>,
    /// The time at which each node last started, or [`NEVER`] if it is down.
    up_since: [Nanos; 64],
    /// For each directed link, the time at which it last became able to deliver messages, or
    /// [`NEVER`] if it is cut.
    open_since: Vec<[Nanos; 64]>,
    /// The time at which each node last received a snapshot message, or 0 if it has received none.
    snapshot_received_at: [Nanos; 64],
    /// The time until which faults suspend the liveness requirement. This may be in the future.
    fault_free_since: Nanos,
    /// Whether the system guarantees progress for a quorum despite disruptive nodes outside it.
    tolerates_disruption: bool,
    /// The time until which faults allow nodes outside the quorum to disrupt it. This may be in the
    /// future.
    undisrupted_since: Nanos,
    /// The last time at which a node was running without pre-vote or check-quorum because of a
    /// `restart` fault.
    unprotected_at: Option<Nanos>,
    membership: Membership,
    /// Earlier memberships, each with the time at which it was replaced.
    past_memberships: VecDeque<(Nanos, Membership)>,
    /// Tracks when a client last received a response that required a quorum. Local and lease reads
    /// don't count.
    answered: ProgressTracker,
    /// The start of the current period of continuous client activity.
    active_since: Nanos,
    last_attempt_at: Nanos,
    requests: RequestMonitor,
    /// The progress of each node, indexed by node ID.
    nodes: [NodeProgress; 64],
}

impl LivenessMonitor {
    /// Creates a liveness monitor for a cluster of `nodes` nodes with the given initial
    /// `membership`.
    ///
    /// If `bound` is `None`, the monitor never requires progress. Set `tolerates_disruption` if the
    /// system guarantees that a quorum makes progress even when nodes outside it are only partially
    /// connected.
    #[must_use]
    pub fn new(
        membership: Membership,
        nodes: u64,
        clients: u64,
        bound: Option<Nanos>,
        tolerates_disruption: bool,
    ) -> Self {
        LivenessMonitor {
            bound,
            up_since: [NEVER; 64],
            open_since: vec![[0; 64]; 64],
            snapshot_received_at: [0; 64],
            fault_free_since: 0,
            tolerates_disruption,
            undisrupted_since: 0,
            unprotected_at: None,
            membership,
            past_memberships: VecDeque::new(),
            answered: ProgressTracker::default(),
            active_since: NEVER,
            last_attempt_at: 0,
            requests: RequestMonitor::new(nodes, clients),
            nodes: [NodeProgress::default(); 64],
        }
    }

    /// Returns the committed membership.
    #[inline]
    #[must_use]
    pub fn membership(&self) -> Membership {
        self.membership
    }

    /// Records a change of the committed membership.
    pub fn set_membership(&mut self, now: Nanos, membership: Membership) {
        let bound = self.bound.unwrap_or(0).saturating_mul(SNAPSHOT_BOUND_FACTOR);
        self.past_memberships.retain(|(at, _)| at.saturating_add(bound) > now);
        self.past_memberships.push_back((now, self.membership));
        self.membership = membership;
    }

    /// Sets how long a healthy quorum may go without responding to a client. Call this when the
    /// election timeouts change.
    pub fn set_progress_timeout(&mut self, bound: Option<Nanos>) {
        self.bound = bound;
    }

    /// Records that a node is running with pre-vote or check-quorum disabled by a restart. Must be
    /// called periodically for as long as that is the case.
    pub fn record_disruption_prone_node(&mut self, now: Nanos) {
        self.unprotected_at = Some(now);
    }

    /// Returns the reason why progress is not required at the moment, if there is one.
    #[must_use]
    pub fn active_waiver(&self, now: Nanos) -> Option<ProgressWaiver> {
        let is_disrupted = self.undisrupted_since > now;
        if self.bound.is_none() {
            Some(ProgressWaiver::Disabled)
        } else if is_disrupted && !self.tolerates_disruption {
            Some(ProgressWaiver::Contract)
        } else if is_disrupted && self.unprotected_at == Some(now) {
            Some(ProgressWaiver::Settings)
        } else {
            (self.fault_free_since > now).then_some(ProgressWaiver::Fault)
        }
    }

    /// Updates the monitor with the next event of the run.
    #[inline(always)]
    pub fn observe(&mut self, event: &Event) {
        self.requests.observe(event);
        match &event.kind {
            EventKind::Start { node, .. } => {
                self.up_since[*node as usize] = event.at;
                self.undisrupted_since = self.undisrupted_since.max(event.at);
            }
            EventKind::Crash { node, .. }
            | EventKind::Halt { node, .. }
            | EventKind::Panic { node, .. }
            | EventKind::DiskFault { node, what: DiskFault::Quarantined, .. } => {
                self.up_since[*node as usize] = NEVER;
            }
            EventKind::Receive { message, kind: MessageKind::Snapshot, .. } => {
                self.snapshot_received_at[message.to as usize] = event.at;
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
                }
            }
            _ => {}
        }
    }

    /// Registers a fault that lasts until the time `until`. Progress is normally not required
    /// during a fault.
    ///
    /// Set `visible` if the fault only stops nodes or cuts links, both of which the monitor already
    /// tracks. A visible fault doesn't suspend the progress requirement if the system tolerates
    /// disruptive nodes.
    pub fn register_fault(&mut self, until: Nanos, visible: bool) {
        let since = if visible { &mut self.undisrupted_since } else { &mut self.fault_free_since };
        *since = until.max(*since);
    }

    /// Records whether a node's commit and applied indexes have advanced. `events` is the number of
    /// events in the run so far. Must be called periodically.
    pub fn check_node(&mut self, now: Nanos, events: u64, id: NodeId, status: &NodeStatus) {
        let node = &mut self.nodes[id as usize];
        for (progress, index) in
            [(&mut node.commit, status.commit), (&mut node.applied, status.applied)]
        {
            if let Some(index) = index {
                progress.update(index, now);
                progress.check(now, events);
            }
        }
    }

    /// If client responses have stalled, records the event at which the stall was first noticed.
    /// `events` is the number of events in the run so far. Must be called periodically.
    pub fn record_response_stall(&mut self, now: Nanos, events: u64) {
        self.answered.check(now, events);
        self.requests.check(now, events);
    }

    /// Returns a node's progress as of the last update.
    #[must_use]
    pub fn node_progress(&self, id: NodeId) -> NodeProgress {
        self.nodes[id as usize]
    }

    /// Records which network links can currently deliver messages. Must be called whenever a link
    /// may have changed.
    pub fn update_link_states(
        &mut self,
        now: Nanos,
        nodes: NodeId,
        is_cut: impl Fn(NodeId, NodeId) -> bool,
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
    }

    /// Returns a quorum that should have made progress, together with the liveness bound, or `None`
    /// if there is no such quorum.
    ///
    /// A quorum qualifies if it has been healthy for the whole bound while clients kept sending
    /// requests. The bound is longer if every such quorum needs a node that has recently received a
    /// snapshot message.
    pub fn quorum_expected_to_progress(
        &self,
        now: Nanos,
        status: impl Fn(NodeId) -> NodeStatus,
    ) -> Option<(NodeSet, Nanos)> {
        let bound = self.bound?;
        let find = |bound: Nanos, nodes: NodeSet| {
            let clients_are_active = self.active_since.saturating_add(bound) <= now
                && now <= self.last_attempt_at + MAX_REQUEST_GAP;
            if !clients_are_active {
                return None;
            }
            self.quorum(now, bound, nodes, &status).map(|quorum| (quorum, bound))
        };
        let voters = self.membership.possible_voters();
        let without_transfer = voters
            .iter()
            .filter(|&node| self.snapshot_received_at[node as usize].saturating_add(bound) <= now);
        find(bound, without_transfer.collect())
            .or_else(|| find(bound.saturating_mul(SNAPSHOT_BOUND_FACTOR), voters))
    }

    /// Returns a failure if no client has received a response within `bound`, or if either reads or
    /// writes have stalled. Call this only if [`quorum_expected_to_progress`](Self::quorum_expected_to_progress) returned a quorum.
    #[must_use]
    pub fn find_stall(&self, now: Nanos, bound: Nanos) -> Option<LivenessFailure> {
        if self.answered.last_progress_at + bound > now {
            return self.requests.find_stall(now, bound);
        }
        let failure = LivenessFailure::new(Liveness::NoProgress, "no client received a response");
        Some(failure.with_stall_event(self.answered.stalled_since))
    }

    /// Appends details to the message of `failure`: the `quorum` that should have made progress,
    /// and the state of every `running` node.
    pub fn add_cluster_state(
        &self,
        failure: LivenessFailure,
        quorum: NodeSet,
        bound: Nanos,
        running: impl Iterator<Item = (NodeId, NodeStatus)>,
    ) -> LivenessFailure {
        let describe = |(id, status)| {
            format!(
                "n{id} {}",
                describe_node(id, &status, self.node_progress(id).commit.last_progress_at)
            )
        };
        let states = running.map(describe).collect::<Vec<_>>().join("; ");
        let (stall, bound) = (&failure.message, format_time(bound));
        // Label the states as in-memory: a node that is blocked on disk I/O may have changes that
        // are not in the trace yet.
        let message = format!(
            "{stall}, although {quorum} had been up and connected for {bound}; in-memory state: \
             {states}"
        );
        LivenessFailure { message, ..failure }.with_nodes(quorum.iter())
    }

    /// Finds a subset of `nodes` that has been up and fully connected for the last `bound`
    /// nanoseconds. The subset must be a quorum in every configuration that was in effect during
    /// that time, and in the possibly outdated configuration of each of its members.
    fn quorum(
        &self,
        now: Nanos,
        bound: Nanos,
        nodes: NodeSet,
        status: impl Fn(NodeId) -> NodeStatus,
    ) -> Option<NodeSet> {
        let has_lasted = |since: Nanos| since.saturating_add(bound) <= now;
        let is_protected = self.tolerates_disruption && self.unprotected_at.is_none_or(has_lasted);
        if !has_lasted(self.fault_free_since)
            || !is_protected && !has_lasted(self.undisrupted_since)
        {
            return None;
        }
        let candidates: NodeSet =
            nodes.iter().filter(|&node| has_lasted(self.up_since[node as usize])).collect();
        if !self.membership.is_quorum(candidates) {
            return None;
        }
        let open = |from: NodeId, to: NodeId| {
            has_lasted(self.open_since[from as usize][to as usize])
                && has_lasted(self.open_since[to as usize][from as usize])
        };
        candidates.iter().map(|center| find_connected_set(center, candidates, open)).find(|&set| {
            self.membership.is_quorum(set)
                && self
                    .past_memberships
                    .iter()
                    .all(|(at, past)| has_lasted(*at) || past.is_quorum(set))
                && set.iter().all(|node| {
                    let NodeStatus { voters, outgoing, .. } = status(node);
                    voters.has_majority_in(set) && outgoing.has_majority_in(set)
                })
        })
    }
}

/// Describes a node's role and commit progress. `since` is the time at which its commit index last
/// changed.
fn describe_node(id: NodeId, status: &NodeStatus, since: Nanos) -> String {
    let role = match (status.role, status.leader) {
        (Some(Role::Leader), _) => "is leader".to_owned(),
        (Some(Role::Candidate), _) => "is a candidate".to_owned(),
        (Some(Role::PreCandidate), _) => "is a pre-candidate".to_owned(),
        (_, Some(leader)) if leader != 0 && leader != id => format!("follows n{leader}"),
        (Some(_), Some(_)) => "has no leader".to_owned(),
        (Some(role), None) => format!("is a {}", role.name()),
        (None, _) => "is running".to_owned(),
    };
    let term = status.term.map_or(String::new(), |term| format!(" in term {term}"));
    let since = format_time(since);
    let log = match (status.commit, status.last_index) {
        (Some(commit), Some(last)) => {
            format!(" (commit index {commit} of {last}, unchanged since {since})")
        }
        (Some(commit), None) => format!(" (commit index {commit}, unchanged since {since})"),
        (None, _) => String::new(),
    };
    format!("{role}{term}{log}")
}

/// Greedily finds a fully connected set among `center` and its neighbors, by repeatedly dropping
/// the worst-connected node.
///
/// Finding the largest clique is NP-hard. Missing one is safe, because it only skips a liveness
/// check.
pub(crate) fn find_connected_set(
    center: NodeId,
    candidates: NodeSet,
    open: impl Fn(NodeId, NodeId) -> bool,
) -> NodeSet {
    let mut set: NodeSet =
        candidates.iter().filter(|&node| node == center || open(center, node)).collect();
    loop {
        let cut_links =
            |node: NodeId| set.iter().filter(|&other| other != node && !open(node, other)).count();
        let worst = set.iter().map(|node| (cut_links(node), node)).max();
        match worst {
            Some((count, node)) if count > 0 => set.remove(node),
            _ => return set,
        }
    }
}

/// Distinguishes reads from writes, whose progress is tracked separately.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Access {
    Read,
    Write,
}

impl Access {
    const ALL: [Access; 2] = [Access::Read, Access::Write];
}

/// The recent client requests and responses, for either reads or writes.
#[derive(Debug, Default)]
struct Requests {
    /// The times of the most recent requests. At most `min_attempts` are kept.
    attempts: VecDeque<Nanos>,
    /// The start of the current period of continuous client requests. A gap longer than
    /// [`MAX_REQUEST_GAP`] starts a new period.
    active_since: Nanos,
    answered: ProgressTracker,
    /// The most recent operation that failed or timed out after the last successful response, and
    /// its error.
    last_failure: Option<(OpId, CowStr)>,
}

/// Tracks the progress of reads and writes separately, because a cluster that serves reads may
/// still be unable to commit.
///
/// To avoid false alarms, a response is required only if clients sent requests of that class
/// continuously, and often enough to try each node several times within the bound. A permanent
/// rejection, such as "too large", counts as a response. A request doesn't count if it reached the
/// wrong node and its client didn't retry it, because such a client may keep missing the leader.
#[derive(Debug)]
struct RequestMonitor {
    /// The minimum number of client requests within the liveness bound. With fewer requests, a lack
    /// of responses doesn't count as a stall.
    min_attempts: usize,
    /// Whether each client's latest operation is a read or a write, indexed by client ID minus one.
    last_access: Vec<Access>,
    kinds: [Requests; Access::ALL.len()],
}

impl RequestMonitor {
    fn new(nodes: u64, clients: u64) -> Self {
        RequestMonitor {
            min_attempts: MIN_ATTEMPTS_PER_NODE * nodes as usize,
            last_access: vec![Access::Read; clients as usize],
            kinds: <[Requests; Access::ALL.len()]>::default(),
        }
    }

    #[inline(always)]
    fn observe(&mut self, event: &Event) {
        match &event.kind {
            EventKind::Invoke { id, op } => {
                let access = if op.is_read() { Access::Read } else { Access::Write };
                self.last_access[client_index(id.client)] = access;
            }
            EventKind::Attempt { id, .. } if id.client > 0 => {
                let min_attempts = self.min_attempts;
                let requests = self.requests(id.client);
                let last = requests.attempts.back();
                if last.is_none_or(|last| event.at > last.saturating_add(MAX_REQUEST_GAP)) {
                    requests.active_since = event.at;
                }
                requests.attempts.push_back(event.at);
                if requests.attempts.len() > min_attempts {
                    requests.attempts.pop_front();
                }
            }
            EventKind::Return { id, outcome, .. } => {
                let requests = self.requests(id.client);
                match &**outcome {
                    Outcome::Failed(reason) | Outcome::Unknown(reason)
                        if !is_permanent_refusal(reason) =>
                    {
                        let wrong_node = [Refusal::NotLeader { hint: 0 }, Refusal::Stopping];
                        if wrong_node.iter().any(|refusal| refusal.name() == *reason) {
                            requests.attempts.pop_back();
                        }
                        requests.last_failure = Some((*id, reason.clone()));
                    }
                    _ => {
                        requests.answered.advance(event.at);
                        requests.last_failure = None;
                    }
                }
            }
            _ => {}
        }
    }

    /// Returns a failure if clients kept requesting reads or writes for the last `bound`
    /// nanoseconds without a response.
    fn find_stall(&self, now: Nanos, bound: Nanos) -> Option<LivenessFailure> {
        let has_lasted = |since: Nanos| since.saturating_add(bound) <= now;
        let is_unmet = |access: Access| {
            let Requests { attempts, active_since, answered, .. } = &self.kinds[access as usize];
            let (Some(&first), Some(&last)) = (attempts.front(), attempts.back()) else {
                return false;
            };
            let is_active = attempts.len() == self.min_attempts
                && !has_lasted(first)
                && now <= last.saturating_add(MAX_REQUEST_GAP)
                && has_lasted(*active_since);
            is_active && has_lasted(answered.last_progress_at)
        };
        let access = Access::ALL.into_iter().find(|&access| is_unmet(access))?;
        let kind = match access {
            Access::Read => Liveness::NoRead,
            Access::Write => Liveness::NoWrite,
        };
        let stalled_since = self.kinds[access as usize].answered.stalled_since;
        Some(LivenessFailure::new(kind, self.message(access)).with_stall_event(stalled_since))
    }

    /// Returns a message that says when a read (or a write, depending on `access`) last completed.
    fn message(&self, access: Access) -> String {
        let Requests { answered, last_failure, .. } = &self.kinds[access as usize];
        let name = if access == Access::Read { "read" } else { "write" };
        let since = match answered.last_progress_at {
            0 => "since the start of the run".to_owned(),
            at => format!("since {}", format_time(at)),
        };
        let last = last_failure.as_ref().map_or(String::new(), |(id, reason)| {
            format!(" (last failure: operation {id}, {reason})")
        });
        format!("no {name} has completed {since}{last}")
    }

    /// If reads or writes have stalled, records the event at which the stall was first noticed.
    /// `events` is the number of events in the run so far.
    fn check(&mut self, now: Nanos, events: u64) {
        for requests in &mut self.kinds {
            requests.answered.check(now, events);
        }
    }

    fn requests(&mut self, client: ClientId) -> &mut Requests {
        &mut self.kinds[self.last_access[client_index(client)] as usize]
    }
}

/// Converts a client ID, which starts at 1, to a zero-based index.
fn client_index(client: ClientId) -> usize {
    assert!(client > 0, "client id 0 is reserved for the nemesis");
    client as usize - 1
}

/// Returns `true` if `reason` names a permanent rejection, for which retrying is pointless: the
/// request is too large or unsupported.
#[must_use]
pub fn is_permanent_refusal(reason: &str) -> bool {
    [Refusal::TooLarge, Refusal::Unsupported].iter().any(|refusal| refusal.name() == reason)
}

/// Tracks when a log index last advanced or a client last received a response, and when a stall was
/// first noticed.
#[derive(Clone, Copy, Debug, Default)]
pub struct ProgressTracker {
    /// The last observed value, if the tracker follows a counter such as a commit index.
    value: u64,
    /// The time of the last progress, or 0 if there has been none.
    pub last_progress_at: Nanos,
    /// The sequence number of the latest event at the time the stall was noticed, or `None` if
    /// there is no stall. Whatever caused the stall happened at or before that event.
    pub stalled_since: Option<u64>,
}

impl ProgressTracker {
    /// Records progress at the time `now`, which ends any stall.
    fn advance(&mut self, now: Nanos) {
        *self = ProgressTracker { last_progress_at: now, stalled_since: None, ..*self };
    }

    /// Records progress if `value` differs from the last observed value.
    fn update(&mut self, value: u64, now: Nanos) {
        if self.value != value {
            self.value = value;
            self.advance(now);
        }
    }

    /// Sets `stalled_since` if there has been no progress for [`STALL_THRESHOLD`]. `events` is the
    /// number of events in the run so far.
    fn check(&mut self, now: Nanos, events: u64) {
        if self.stalled_since.is_none()
            && now >= self.last_progress_at.saturating_add(STALL_THRESHOLD)
        {
            self.stalled_since = events.checked_sub(1);
        }
    }
}

/// A liveness failure, before it is recorded as a violation.
#[must_use]
#[derive(Clone, Debug)]
pub struct LivenessFailure {
    /// The kind of liveness violation.
    pub kind: Liveness,
    /// A human-readable description of the failure.
    pub message: String,
    /// The sequence number of the event at which the stall was first noticed.
    pub with_stall_event: Option<u64>,
    /// The affected nodes.
    pub nodes: Vec<NodeId>,
    /// The affected operations.
    pub ops: Vec<OpId>,
}

impl LivenessFailure {
    /// Creates a failure with no associated event, nodes or operations.
    pub fn new(kind: Liveness, message: impl Into<String>) -> Self {
        let message = message.into();
        LivenessFailure {
            kind,
            message,
            with_stall_event: None,
            nodes: Vec::new(),
            ops: Vec::new(),
        }
    }

    /// Sets the event at which the stall was first noticed.
    pub fn with_stall_event(self, since: Option<u64>) -> Self {
        LivenessFailure { with_stall_event: since, ..self }
    }

    /// Sets the affected nodes.
    pub fn with_nodes(self, nodes: impl IntoIterator<Item = NodeId>) -> Self {
        LivenessFailure { nodes: nodes.into_iter().collect(), ..self }
    }

    /// Sets the affected operation.
    pub fn with_op(self, id: impl Into<Option<OpId>>) -> Self {
        LivenessFailure { ops: id.into().into_iter().collect(), ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use squall_history::OpId;
    use squall_system::{Op, Output, ReadPath};

    const SECOND: Nanos = 1_000_000_000;

    /// The time at which the tests query the monitor. The bound is 3 s.
    const END: Nanos = 5 * SECOND;

    fn record(monitor: &mut LivenessMonitor, at: Nanos, kind: EventKind) {
        monitor.observe(&Event { seq: 0, at, cause: Event::NO_CAUSE, kind });
    }

    fn start(monitor: &mut LivenessMonitor, at: Nanos, node: NodeId) {
        record(
            monitor,
            at,
            EventKind::Start { node, incarnation: 0, reports: squall_system::RaftEventKinds::ALL },
        );
    }

    fn first_n(voters: u64) -> Membership {
        Membership { voters: NodeSet::first_n(voters), ..Membership::default() }
    }

    /// Creates a monitor for three connected voters that started at time 0.
    fn three() -> LivenessMonitor {
        let mut monitor = LivenessMonitor::new(first_n(3), 3, 1, Some(3 * SECOND), true);
        (1..=3).for_each(|node| start(&mut monitor, 0, node));
        monitor
    }

    /// Returns `true` if progress is required at [`END`]. The `happens` callback is called every
    /// 100 ms, and a client sends a request each time the callback returns `true`.
    fn is_due(happens: impl Fn(&mut LivenessMonitor, Nanos) -> bool) -> bool {
        let mut monitor = three();
        for at in (0..=END).step_by(100_000_000) {
            if happens(&mut monitor, at) {
                let id = OpId { client: 1, number: 1 };
                record(&mut monitor, at, EventKind::Attempt { id, to: 1, attempt: 1 });
            }
        }
        let voters = monitor.membership.voters;
        let status = |_| NodeStatus { voters, ..NodeStatus::default() };
        monitor.quorum_expected_to_progress(END, status).is_some()
    }

    /// Returns `true` if progress is required at [`END`] when clients send requests continuously
    /// and `happens` is called once, 3 s into the run.
    fn is_due_after(happens: impl Fn(&mut LivenessMonitor, Nanos)) -> bool {
        is_due(|monitor, at| {
            if at == 3 * SECOND {
                happens(monitor, at);
            }
            true
        })
    }

    #[test]
    fn disturbance_restarts_the_bound() {
        assert!(is_due_after(|_, _| {}));
        assert!(
            !is_due_after(|monitor, at| monitor.register_fault(at, false)),
            "an invisible fault restarts the bound"
        );
        assert!(
            is_due_after(|monitor, at| monitor.register_fault(at, true)),
            "a visible fault does not restart the bound"
        );
        let disturbs = |monitor: &mut LivenessMonitor, at| {
            monitor.tolerates_disruption = false;
            monitor.register_fault(at, true);
        };
        assert!(!is_due_after(disturbs), "without pre-vote, every fault restarts the bound");
        let unprotected = |monitor: &mut LivenessMonitor, at| {
            monitor.register_fault(at, true);
            monitor.record_disruption_prone_node(at);
        };
        assert!(!is_due_after(unprotected), "a restart has disabled pre-vote");
        assert!(
            is_due_after(|monitor, at| start(monitor, at, 2)),
            "the other two nodes form a quorum"
        );
        assert!(!is_due_after(|monitor, at| (2..=3).for_each(|node| start(monitor, at, node))));
        let heals = |isolated: NodeId| {
            is_due(|monitor, at| {
                let is_cut =
                    |from, to| at < 3 * SECOND && (from == isolated || to == isolated || from == 3);
                monitor.update_link_states(at, 3, is_cut);
                true
            })
        };
        assert!(heals(3), "n1 and n2 were connected throughout");
        assert!(!heals(2), "no two nodes were connected before 3 s");
    }

    #[test]
    fn quorum_that_needs_a_snapshot_transfer_has_a_longer_bound() {
        let bound_at = |end: Nanos, receivers: &[NodeId]| {
            let mut monitor = three();
            for at in (0..=end).step_by(100_000_000) {
                let id = OpId { client: 1, number: 1 };
                record(&mut monitor, at, EventKind::Attempt { id, to: 1, attempt: 1 });
                for &to in receivers {
                    let message = squall_trace::MessageId { from: 1, to, number: 1 };
                    let kind = MessageKind::Snapshot;
                    record(&mut monitor, at, EventKind::Receive { message, kind, name: None });
                }
            }
            let status = |_| NodeStatus { voters: NodeSet::first_n(3), ..NodeStatus::default() };
            monitor.quorum_expected_to_progress(end, status).map(|(_, bound)| bound)
        };
        assert_eq!(bound_at(END, &[3]), Some(3 * SECOND), "n1 and n2 form a quorum");
        assert_eq!(bound_at(11 * SECOND, &[2, 3]), None);
        assert_eq!(bound_at(12 * SECOND, &[2, 3]), Some(12 * SECOND));
    }

    #[test]
    fn idle_clients_require_no_progress() {
        assert!(!is_due(|_, at| at < 4 * SECOND), "the client has stopped sending requests");
        assert!(
            !is_due(|_, at| !(3 * SECOND..4 * SECOND).contains(&at)),
            "the client paused for a second"
        );
    }

    #[test]
    fn quorum_must_cover_recent_configurations() {
        let leaves = |count| is_due_after(|monitor, at| monitor.set_membership(at, first_n(count)));
        assert!(leaves(2), "two nodes are a quorum of the old configuration");
        assert!(!leaves(1), "one node is not a quorum of the old configuration");
    }

    #[test]
    fn local_and_lease_reads_are_not_progress() {
        let answered_by = |path| {
            let mut monitor = three();
            let id = OpId { client: 1, number: 1 };
            record(
                &mut monitor,
                0,
                EventKind::Invoke { id, op: Box::new(Op::Get { key: "k".into() }) },
            );
            let outcome = Box::new(Outcome::Ok { output: Output::Value(None), path, index: 1 });
            record(&mut monitor, 4 * SECOND, EventKind::Return { id, outcome, node: 1 });
            monitor.find_stall(END, 3 * SECOND).is_none()
        };
        assert!(answered_by(ReadPath::ReadIndex) && answered_by(ReadPath::Log));
        assert!(!answered_by(ReadPath::Local) && !answered_by(ReadPath::Lease));
    }

    fn feed(monitor: &mut RequestMonitor, at: Nanos, kind: EventKind) {
        monitor.observe(&Event { seq: 0, at, cause: Event::NO_CAUSE, kind });
    }

    fn invoke(monitor: &mut RequestMonitor, id: OpId, op: Op) {
        feed(monitor, 0, EventKind::Invoke { id, op: Box::new(op) });
    }

    fn end(monitor: &mut RequestMonitor, at: Nanos, id: OpId, outcome: Outcome) {
        feed(monitor, at, EventKind::Return { id, outcome: Box::new(outcome), node: 1 });
    }

    /// Simulates one reader and one writer that each send an attempt every `pause` nanoseconds.
    /// Only the reader gets responses.
    fn only_reads(seconds: u64, pause: Nanos) -> RequestMonitor {
        let mut monitor = RequestMonitor::new(3, 2);
        let (reader, writer) = (OpId { client: 1, number: 1 }, OpId { client: 2, number: 1 });
        invoke(&mut monitor, reader, Op::Get { key: "k".into() });
        invoke(&mut monitor, writer, Op::Delete { key: "k".into() });
        let mut at = 0;
        while at < seconds * SECOND {
            for id in [reader, writer] {
                feed(&mut monitor, at, EventKind::Attempt { id, to: 1, attempt: 1 });
            }
            let output = Output::Value(None);
            end(&mut monitor, at, reader, Outcome::Ok { output, path: ReadPath::Local, index: 1 });
            at += pause;
        }
        monitor
    }

    #[test]
    fn successful_reads_do_not_mask_stalled_writes() {
        let monitor = only_reads(4, SECOND / 10);
        assert_eq!(
            monitor.find_stall(4 * SECOND, 3 * SECOND).expect("writes should be stalled").kind,
            Liveness::NoWrite
        );
        assert_eq!(
            monitor.message(Access::Write),
            "no write has completed since the start of the run"
        );
    }

    #[test]
    fn writes_that_miss_the_leader_and_are_not_retried_require_no_response() {
        let is_stalled = |reason: &'static str| {
            let mut monitor = RequestMonitor::new(3, 1);
            let id = OpId { client: 1, number: 1 };
            invoke(&mut monitor, id, Op::Delete { key: "k".into() });
            for at in (0..4 * SECOND).step_by(100_000_000) {
                feed(&mut monitor, at, EventKind::Attempt { id, to: 1, attempt: 1 });
                end(&mut monitor, at, id, Outcome::Failed(reason.into()));
            }
            monitor.find_stall(4 * SECOND, 3 * SECOND).is_some()
        };
        assert!(!is_stalled("not-leader") && !is_stalled("stopping"));
        assert!(is_stalled("dropped"));
    }

    #[test]
    fn infrequent_requests_require_no_response() {
        // Eight attempts in three seconds is below the threshold of four per node.
        let monitor = only_reads(9, 2 * SECOND / 5);
        assert!(monitor.find_stall(9 * SECOND, 3 * SECOND).is_none());
        // The clients have stopped sending requests.
        let monitor = only_reads(4, SECOND / 10);
        assert!(monitor.find_stall(5 * SECOND, 3 * SECOND).is_none());
        // The clients have been sending requests for less than the bound.
        assert!(monitor.find_stall(4 * SECOND, 5 * SECOND).is_none());
        // The requests resumed after a gap, less than one bound ago.
        let mut monitor = only_reads(1, SECOND / 10);
        for at in (6 * SECOND..8 * SECOND).step_by(100_000_000) {
            let id = OpId { client: 2, number: 1 };
            feed(&mut monitor, at, EventKind::Attempt { id, to: 1, attempt: 2 });
        }
        assert!(monitor.find_stall(8 * SECOND, 3 * SECOND).is_none());
    }

    #[test]
    fn permanent_refusal_counts_as_response() {
        let writer = OpId { client: 2, number: 1 };
        let mut monitor = only_reads(4, SECOND / 10);
        end(&mut monitor, 3 * SECOND, writer, Outcome::Unknown("timeout".into()));
        assert_eq!(
            monitor.find_stall(4 * SECOND, 3 * SECOND).expect("writes should be stalled").kind,
            Liveness::NoWrite
        );
        let message = monitor.message(Access::Write);
        assert!(message.ends_with("(last failure: operation c2.1, timeout)"), "{message}");
        end(&mut monitor, 3 * SECOND, writer, Outcome::Failed(Refusal::TooLarge.name().into()));
        assert!(monitor.find_stall(4 * SECOND, 3 * SECOND).is_none());
        assert_eq!(monitor.message(Access::Write), "no write has completed since 3.000s");
    }

    #[test]
    fn progress_clears_stall_marker() {
        let mut progress = ProgressTracker::default();
        progress.check(STALL_THRESHOLD - 1, 10);
        assert_eq!(progress.stalled_since, None);
        progress.check(STALL_THRESHOLD, 11);
        progress.check(2 * STALL_THRESHOLD, 12);
        assert_eq!(progress.stalled_since, Some(10), "the first stall marker should be kept");
        progress.advance(3 * STALL_THRESHOLD);
        assert_eq!(progress.stalled_since, None);
        progress.check(4 * STALL_THRESHOLD, 21);
        assert_eq!(progress.stalled_since, Some(20));
    }
}
