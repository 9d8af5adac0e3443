//! A builder that feeds a scripted exchange of messages to a checker.

use squall_checker::{Checker, InitialMembers};
use squall_history::{OpId, Outcome};
use squall_system::options::MILLISECOND;
use squall_system::{
    Contract, EffectKind, EntryKind, MessageKind, MessageSummary, Nanos, NodeId, NodeSet, Op,
    PortableSettings, RaftEvent, RaftEventKinds, ReadPath, RestartContract, Role, SettingsSupport,
};
use squall_trace::{Event, EventKind, FaultDetail, FaultId, FaultKind, MessageId};

/// The contract of a system to which every rule applies.
pub(super) const STRICT: Contract = Contract {
    restart: RestartContract::Durable,
    settings: SettingsSupport::ALL,
    variations: &[],
    ..Contract::MINIMAL
};

const OP: OpId = OpId { client: 1, number: 1 };

pub(super) fn message(kind: MessageKind, term: u64) -> MessageSummary {
    MessageSummary::new(kind).with_term(term)
}

/// Returns a message that refers to the entry `(index, term)`.
pub(super) fn request(kind: MessageKind, term: u64, entry: (u64, u64)) -> MessageSummary {
    message(kind, term).with_index(entry.0).with_log_term(entry.1)
}

pub(super) fn accept(kind: MessageKind, term: u64) -> MessageSummary {
    message(kind, term).with_reject(false)
}

pub(super) fn append(term: u64, previous: (u64, u64), entries: u32, commit: u64) -> MessageSummary {
    request(MessageKind::Append, term, previous).with_entries(entries).with_commit(commit)
}

pub(super) fn ack(term: u64, index: u64) -> MessageSummary {
    accept(MessageKind::AppendResponse, term).with_index(index)
}

pub(super) fn heartbeat(term: u64, commit: u64) -> MessageSummary {
    message(MessageKind::Heartbeat, term).with_commit(commit)
}

/// A scripted run of the voters n1 to n3 and the learner n4, with an election timeout of 150 ms.
pub(super) struct Cluster {
    pub(super) checker: Checker,
    seq: u64,
    now: Nanos,
    /// The latest input of each node.
    turns: [u64; 5],
    sent: u64,
}

impl Cluster {
    pub(super) fn new(contract: &Contract) -> Cluster {
        Cluster::with_cpu_bandwidth(contract, None)
    }

    pub(super) fn with_cpu_bandwidth(contract: &Contract, bandwidth: Option<u64>) -> Cluster {
        let members = InitialMembers { voters: NodeSet::first_n(3), learners: set(&[4]) };
        let mut checker = Checker::new(members);
        let mut declared =
            squall_trace::SystemContract::new(contract, &PortableSettings::default());
        declared.cpu_bandwidth = bandwidth;
        let kind = EventKind::Contract { contract: Box::new(declared) };
        checker.observe(&Event { seq: 0, at: 0, cause: Event::NO_CAUSE, kind });
        let mut cluster = Cluster { checker, seq: 0, now: 0, turns: [0; 5], sent: 0 };
        for node in 1..=4 {
            cluster.restart(node, 0, 0);
        }
        cluster
    }

    fn event(&mut self, node: NodeId, kind: EventKind) -> &mut Self {
        let cause = self.turns[node as usize];
        self.checker.observe(&Event { seq: self.seq, at: self.now, cause, kind });
        self.seq += 1;
        self
    }

    fn input(&mut self, node: NodeId, kind: EventKind) -> &mut Self {
        let seq = self.seq;
        self.event(node, kind).turns[node as usize] = seq;
        self
    }

    pub(super) fn report(&mut self, node: NodeId, raft_event: RaftEvent) -> &mut Self {
        self.event(node, EventKind::Raft { node, raft_event })
    }

    /// Starts a node with an empty log.
    pub(super) fn restart(&mut self, node: NodeId, term: u64, vote: NodeId) -> &mut Self {
        self.start(node).recover(node, term, vote)
    }

    pub(super) fn start(&mut self, node: NodeId) -> &mut Self {
        self.input(node, EventKind::Start { node, incarnation: 0, reports: RaftEventKinds::ALL })
    }

    pub(super) fn recover(&mut self, node: NodeId, term: u64, vote: NodeId) -> &mut Self {
        let recovered = RaftEvent::Recovered {
            term: Some(term),
            vote,
            commit: 0,
            first_index: 1,
            base_term: 0,
            snapshot_index: 0,
            snapshot_digest: None,
        };
        self.report(node, recovered).configure(node, 0, &[1, 2, 3], &[])
    }

    pub(super) fn wait(&mut self, milliseconds: u64) -> &mut Self {
        self.now += milliseconds * MILLISECOND;
        self
    }

    pub(super) fn tick(&mut self, node: NodeId) -> &mut Self {
        self.input(node, EventKind::Timer { node, timer: "tick".into() })
    }

    pub(super) fn drift(&mut self, node: NodeId) -> &mut Self {
        self.start_fault(node, FaultKind::Drift)
    }

    pub(super) fn start_fault(&mut self, node: NodeId, kind: FaultKind) -> &mut Self {
        self.start_fault_with(node, kind, FaultDetail::default())
    }

    pub(super) fn start_fault_with(
        &mut self,
        node: NodeId,
        kind: FaultKind,
        detail: FaultDetail,
    ) -> &mut Self {
        let detail = Box::new(FaultDetail { nodes: set(&[node]), ..detail });
        self.event(0, EventKind::FaultStart { fault: FaultId::numbered(1), kind, detail })
    }

    pub(super) fn end_fault(&mut self, kind: FaultKind) -> &mut Self {
        self.event(0, EventKind::FaultEnd { fault: FaultId::numbered(1), kind })
    }

    /// Sends a message that is lost.
    pub(super) fn send(&mut self, from: NodeId, to: NodeId, summary: MessageSummary) -> &mut Self {
        self.sent += 1;
        let message = MessageId { from, to, number: self.sent };
        self.event(from, EventKind::Send { message, summary, contents: None })
    }

    /// Sends a message and delivers it.
    pub(super) fn deliver(
        &mut self,
        from: NodeId,
        to: NodeId,
        summary: MessageSummary,
    ) -> &mut Self {
        self.send(from, to, summary);
        let message = MessageId { from, to, number: self.sent };
        self.input(to, EventKind::Receive { message, kind: summary.kind, name: None })
    }

    pub(super) fn role(&mut self, node: NodeId, role: Role, term: u64) -> &mut Self {
        self.report(node, RaftEvent::Role { role, term, leader: 0 })
    }

    pub(super) fn vote(&mut self, node: NodeId, term: u64, candidate: NodeId) -> &mut Self {
        self.report(node, RaftEvent::Vote { term, candidate })
    }

    pub(super) fn append(&mut self, node: NodeId, index: u64, term: u64) -> &mut Self {
        self.report(node, RaftEvent::Append { index, term, kind: EntryKind::Command, digest: 1 })
    }

    pub(super) fn commit(&mut self, node: NodeId, index: u64) -> &mut Self {
        self.report(node, RaftEvent::Commit { index })
    }

    pub(super) fn configure(
        &mut self,
        node: NodeId,
        index: u64,
        new: &[NodeId],
        old: &[NodeId],
    ) -> &mut Self {
        let voters = set(new);
        let outgoing = set(old);
        let learners = set(&[4]).difference(voters);
        self.report(node, RaftEvent::Conf { index: Some(index), voters, outgoing, learners })
    }

    /// Reports the node's current state as durable.
    pub(super) fn claim_durable(&mut self, node: NodeId) -> &mut Self {
        let status = self.checker.node_status(node);
        let term = status.term;
        let vote = status.vote;
        let last_index = status.last_index;
        self.report(node, RaftEvent::Persisted { term, vote, commit: 0, last_index })
    }

    /// Begins a sync, which the next call of [`sync`](Self::sync) completes.
    pub(super) fn begin_sync(&mut self, node: NodeId) -> &mut Self {
        self.event(node, EventKind::SyncStart { node, path: "wal".into() });
        self
    }

    /// Syncs a file, and reports the node's current state as durable.
    pub(super) fn sync(&mut self, node: NodeId) -> &mut Self {
        let act = EffectKind::Sync;
        let path = "wal".into();
        self.event(
            node,
            EventKind::Disk {
                node,
                act,
                path,
                source: None,
                bytes: 0,
                values: Vec::new(),
                error: None,
            },
        );
        self.claim_durable(node)
    }

    pub(super) fn request_admin(&mut self, node: NodeId) -> &mut Self {
        self.input(node, EventKind::Request { node, id: OpId { client: 0, number: 1 } })
    }

    pub(super) fn request_read(&mut self, node: NodeId) -> &mut Self {
        self.input(node, EventKind::Request { node, id: OP })
    }

    /// Sends attempt number `attempt` of `op` to n1. The node then reports that it has proposed
    /// attempt number `proposed`, which may be an earlier one.
    pub(super) fn propose(&mut self, op: Op, attempt: u32, proposed: u32) -> &mut Self {
        self.event(0, EventKind::Invoke { id: OP, op: op.into() });
        self.event(0, EventKind::Attempt { id: OP, to: 1, attempt });
        self.input(1, EventKind::Request { node: 1, id: OP });
        self.report(1, RaftEvent::Proposed { request: OP.request_id(proposed), forwarded: false })
    }

    /// Ends the client's operation with a response from n1.
    pub(super) fn respond(&mut self, outcome: Outcome) -> &mut Self {
        self.event(0, EventKind::Return { id: OP, outcome: Box::new(outcome), node: 1 })
    }

    pub(super) fn serve_read(&mut self, node: NodeId, path: ReadPath, index: u64) -> &mut Self {
        self.report(node, RaftEvent::Read { request: OP.request_id(1), path, index })
    }

    fn last_entry(&self, node: NodeId) -> (u64, u64) {
        let index = self.checker.node_status(node).last_index;
        (index, self.checker.log_entry(node, index).map_or(0, |entry| entry.term))
    }

    /// Lets the election timers expire, and makes `node` a candidate with a pre-vote from `voter`.
    pub(super) fn campaign(&mut self, node: NodeId, term: u64, voter: NodeId) -> &mut Self {
        let pre_vote = request(MessageKind::PreVote, term, self.last_entry(node));
        self.wait(200).tick(node).role(node, Role::PreCandidate, term - 1);
        self.deliver(node, voter, pre_vote);
        self.deliver(voter, node, accept(MessageKind::PreVoteResponse, term));
        self.vote(node, term, node).role(node, Role::Candidate, term)
    }

    /// Delivers a vote request, which moves `voter` to the candidate's term.
    pub(super) fn request_vote(&mut self, node: NodeId, term: u64, voter: NodeId) -> &mut Self {
        let vote = request(MessageKind::Vote, term, self.last_entry(node));
        self.deliver(node, voter, vote).role(voter, Role::Follower, term)
    }

    /// Makes `node` the leader with the vote of `voter`.
    pub(super) fn elect(&mut self, node: NodeId, term: u64, voter: NodeId) -> &mut Self {
        self.campaign(node, term, voter).sync(node).request_vote(node, term, voter);
        self.vote(voter, term, node).sync(voter);
        self.deliver(voter, node, accept(MessageKind::VoteResponse, term));
        self.role(node, Role::Leader, term)
    }

    /// Appends an entry on n1, the leader of term 1, and on `follower`, which doesn't sync it.
    pub(super) fn offer(&mut self, follower: NodeId, index: u64) -> &mut Self {
        let previous = self.last_entry(1);
        self.append(1, index, 1).sync(1).deliver(1, follower, append(1, previous, 1, 0));
        self.role(follower, Role::Follower, 1).append(follower, index, 1)
    }

    /// Appends an entry on n1, the leader of term 1, and on `follower`, which syncs and
    /// acknowledges it.
    pub(super) fn replicate(&mut self, follower: NodeId, index: u64) -> &mut Self {
        self.offer(follower, index).sync(follower).deliver(follower, 1, ack(1, index))
    }

    /// Starts a transfer from n1, the leader of term 1, and tells `to` to campaign.
    pub(super) fn hand_over(&mut self, to: NodeId) -> &mut Self {
        self.report(1, RaftEvent::Transfer { to }).deliver(
            1,
            to,
            message(MessageKind::TimeoutNow, 1),
        )
    }

    /// Exchanges a heartbeat between n1, the leader of term 1, and `follower`.
    pub(super) fn ping(&mut self, follower: NodeId) -> &mut Self {
        self.deliver(1, follower, heartbeat(1, 0)).role(follower, Role::Follower, 1).sync(follower);
        self.deliver(follower, 1, message(MessageKind::HeartbeatResponse, 1))
    }

    /// Exchanges a heartbeat between n1, the leader of term 1, and a follower whose disk stays idle.
    pub(super) fn ping_without_sync(&mut self, follower: NodeId) -> &mut Self {
        self.deliver(1, follower, heartbeat(1, 0));
        self.send(follower, 1, message(MessageKind::HeartbeatResponse, 1))
    }

    /// Returns the rules that have been broken, and checks that each violation cites the events
    /// that lead up to it.
    pub(super) fn broken_rules(&self) -> Vec<&str> {
        let violations =
            self.checker.violations().iter().filter(|found| found.signature.check_name() == "spec");
        let cited = violations.inspect(|found| assert!(found.core.len() > 1, "{found:?}"));
        let mut rules = Vec::from_iter(cited.map(|found| found.signature.kind()));
        rules.dedup();
        rules
    }

    #[track_caller]
    pub(super) fn breaks(&self, rule: &str) {
        assert_eq!(self.broken_rules(), [rule], "{:#?}", self.checker.violations());
    }

    #[track_caller]
    pub(super) fn conforms(&self) {
        assert!(self.broken_rules().is_empty(), "{:#?}", self.checker.violations());
    }
}

fn set(ids: &[NodeId]) -> NodeSet {
    ids.iter().copied().collect()
}
