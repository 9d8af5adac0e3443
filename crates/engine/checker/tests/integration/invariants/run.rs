//! A builder that feeds scripted events to a checker.

use squall_checker::{Checker, InitialMembers, TestedChecks};
use squall_history::OpId;
use squall_system::{
    AdminRequest, ConfChange, ConfTransition, Contract, EntryKind, MessageKind, MessageSummary,
    NodeId, NodeSet, PortableSettings, RaftEvent, RaftEventKind, RaftEventKinds, ReadPath,
    RestartContract, Role,
};
use squall_trace::{
    CrashKind, DiskContents, Event, EventKind, Exemption, MessageId, ReplyKind, SystemContract,
};

fn set(ids: &[NodeId]) -> NodeSet {
    ids.iter().copied().collect()
}

/// The kinds of Raft event that the test nodes promise to report. Any other kind is only checked
/// once it has occurred, so a test doesn't have to satisfy unrelated checks.
const DECLARED: RaftEventKinds = RaftEventKinds::of(&[
    RaftEventKind::Recovered,
    RaftEventKind::Truncate,
    RaftEventKind::Apply,
    RaftEventKind::SnapshotTaken,
    RaftEventKind::SnapshotInstalled,
    RaftEventKind::Transfer,
]);

/// A scripted run of a three-node cluster.
pub(crate) struct Run {
    pub(crate) checker: Checker,
    tested: TestedChecks,
    declared: RaftEventKinds,
    seq: u64,
}

impl Run {
    pub(crate) fn new() -> Run {
        Run::declaring(DECLARED)
    }

    /// Creates a run whose nodes also declare that they report their log, commit index and
    /// configuration.
    pub(crate) fn with_log() -> Run {
        use RaftEventKind::{Append, Commit, Conf};
        Run::declaring(DECLARED.union(RaftEventKinds::of(&[Append, Commit, Conf])))
    }

    pub(crate) fn declaring(declared: RaftEventKinds) -> Run {
        Run::with_storage(declared, RestartContract::Durable)
    }

    pub(crate) fn with_storage(declared: RaftEventKinds, restart: RestartContract) -> Run {
        // These scripts omit the messages that would justify their steps.
        let contract = Contract { restart, disabled_rules: &["spec/*"], ..Contract::MINIMAL };
        Run::with_contract(declared, SystemContract::new(&contract, &PortableSettings::default()))
    }

    /// Like [`Run::with_log`], for a system whose commits need only half of the voters.
    pub(crate) fn with_half_quorums() -> Run {
        let contract = Contract {
            restart: RestartContract::Durable,
            variations: &[squall_system::RaftVariation::HalfQuorumCommits],
            disabled_rules: &["spec/*"],
            ..Contract::MINIMAL
        };
        let contract = SystemContract::new(&contract, &PortableSettings::default());
        Run::with_contract(Run::with_log().declared, contract)
    }

    /// Creates a run of servers that are ready, and report their log. `adjust` may change their contract.
    pub(crate) fn of_servers(adjust: impl FnOnce(&mut SystemContract)) -> Run {
        Run::of_ready_servers(DECLARED.union(RaftEventKinds::of(&[RaftEventKind::Append])), adjust)
    }

    fn of_ready_servers(declared: RaftEventKinds, adjust: impl FnOnce(&mut SystemContract)) -> Run {
        let contract = Contract { disabled_rules: &["spec/*"], ..Contract::MINIMAL };
        let mut contract = SystemContract::new(&contract, &PortableSettings::default());
        contract.is_volatile = false;
        contract.is_black_box = true;
        contract.has_operator = true;
        adjust(&mut contract);

        let mut run = Run::with_contract(declared, contract);
        for node in 1..=3 {
            run.event(EventKind::Ready { node });
        }
        run
    }

    /// Creates a run of servers that are ready, and report no Raft events.
    pub(crate) fn of_silent_servers() -> Run {
        Run::of_ready_servers(RaftEventKinds::NONE, |_| {})
    }

    fn with_contract(declared: RaftEventKinds, contract: SystemContract) -> Run {
        let mut checker =
            Checker::new(InitialMembers { voters: NodeSet::first_n(3), learners: NodeSet::EMPTY });
        let kind = EventKind::Contract { contract: Box::new(contract) };
        checker.observe(&Event { seq: 0, at: 0, cause: Event::NO_CAUSE, kind });
        let mut run = Run { checker, tested: TestedChecks::default(), declared, seq: 0 };
        for node in 1..=3 {
            run.start(node);
        }
        run
    }

    pub(crate) fn event(&mut self, kind: EventKind) -> &mut Self {
        let event = Event { seq: self.seq, at: self.seq, cause: Event::NO_CAUSE, kind };
        self.checker.observe(&event);
        self.tested.observe(&event);
        self.seq += 1;
        self
    }

    pub(crate) fn report(&mut self, node: NodeId, raft_event: RaftEvent) -> &mut Self {
        self.event(EventKind::Raft { node, raft_event })
    }

    pub(crate) fn start(&mut self, node: NodeId) -> &mut Self {
        self.event(EventKind::Start { node, incarnation: 0, reports: self.declared })
    }

    pub(crate) fn crash(&mut self, node: NodeId) -> &mut Self {
        let how = CrashKind::Power;
        self.event(EventKind::Crash {
            node,
            how,
            fault: None,
            during: None,
            lost_bytes: 0,
            torn_writes: 0,
        })
    }

    pub(crate) fn lead(&mut self, node: NodeId, term: u64) -> &mut Self {
        self.report(node, RaftEvent::Role { role: Role::Leader, term, leader: node })
    }

    pub(crate) fn follow(&mut self, node: NodeId, term: u64) -> &mut Self {
        self.report(node, RaftEvent::Role { role: Role::Follower, term, leader: 0 })
    }

    pub(crate) fn append(&mut self, node: NodeId, index: u64, term: u64) -> &mut Self {
        self.append_as(node, index, term, index * 100 + term)
    }

    pub(crate) fn append_as(
        &mut self,
        node: NodeId,
        index: u64,
        term: u64,
        digest: u64,
    ) -> &mut Self {
        self.report(node, RaftEvent::Append { index, term, kind: EntryKind::Command, digest })
    }

    pub(crate) fn conf(
        &mut self,
        node: NodeId,
        index: u64,
        to: &[NodeId],
        from: &[NodeId],
    ) -> &mut Self {
        let voters = set(to);
        let outgoing = set(from);
        self.report(
            node,
            RaftEvent::Conf { index: Some(index), voters, outgoing, learners: NodeSet::EMPTY },
        )
    }

    pub(crate) fn recover(&mut self, node: NodeId, term: u64, vote: NodeId) -> &mut Self {
        self.recover_committed(node, term, vote, 0)
    }

    pub(crate) fn recover_committed(
        &mut self,
        node: NodeId,
        term: u64,
        vote: NodeId,
        commit: u64,
    ) -> &mut Self {
        self.report(
            node,
            RaftEvent::Recovered {
                term: Some(term),
                vote,
                commit,
                first_index: 1,
                base_term: 0,
                snapshot_index: 0,
                snapshot_digest: None,
            },
        )
    }

    pub(crate) fn persist(&mut self, node: NodeId, term: u64, vote: NodeId) -> &mut Self {
        self.save_vote(node, term, vote, 0)
    }

    /// Reports a durable vote, of a node whose log is durable up to `last_index`.
    pub(crate) fn save_vote(
        &mut self,
        node: NodeId,
        term: u64,
        vote: NodeId,
        last_index: u64,
    ) -> &mut Self {
        self.report(node, RaftEvent::Persisted { term, vote, commit: 0, last_index })
    }

    /// Reports the node's log as durable up to `last_index`.
    pub(crate) fn sync(&mut self, node: NodeId, last_index: u64) -> &mut Self {
        self.report(node, RaftEvent::Persisted { term: 1, vote: 0, commit: 0, last_index })
    }

    pub(crate) fn vote(&mut self, node: NodeId, term: u64, candidate: NodeId) -> &mut Self {
        self.report(node, RaftEvent::Vote { term, candidate })
    }

    pub(crate) fn send_vote(&mut self, from: NodeId, to: NodeId, term: u64) -> &mut Self {
        self.send(from, to, MessageKind::VoteResponse, term)
    }

    pub(crate) fn send(
        &mut self,
        from: NodeId,
        to: NodeId,
        kind: MessageKind,
        term: u64,
    ) -> &mut Self {
        let summary = MessageSummary::new(kind).with_term(term).with_reject(false);
        self.event(EventKind::Send {
            message: MessageId { from, to, number: 1 },
            summary,
            contents: None,
        })
    }

    /// Sends an append that declares `index` committed.
    pub(crate) fn announce_commit(&mut self, from: NodeId, to: NodeId, index: u64) -> &mut Self {
        let summary = MessageSummary::new(MessageKind::Append).with_commit(index);
        let message = MessageId { from, to, number: 1 };
        self.event(EventKind::Send { message, summary, contents: None })
    }

    pub(crate) fn commit(&mut self, node: NodeId, index: u64) -> &mut Self {
        self.report(node, RaftEvent::Commit { index })
    }

    /// Delivers a request for operation `number` of client 1 to `node`.
    pub(crate) fn request_read(&mut self, node: NodeId, number: u64) -> &mut Self {
        self.event(EventKind::Request { node, id: OpId { client: 1, number } })
    }

    /// Makes `node` serve operation `number` of client 1 from its state at `index`.
    pub(crate) fn serve_read(
        &mut self,
        node: NodeId,
        number: u64,
        path: ReadPath,
        index: u64,
    ) -> &mut Self {
        let request = 1 << 40 | number << 12 | 1;
        self.report(node, RaftEvent::Read { request, path, index })
    }

    pub(crate) fn apply(&mut self, node: NodeId, index: u64, term: u64, digest: u64) -> &mut Self {
        self.report(node, RaftEvent::Apply { index, term: Some(term), digest: Some(digest) })
    }

    /// Requests a membership change, with the ID `number`, and makes one attempt.
    pub(crate) fn begin_change(&mut self, number: u64, change: ConfChange) -> &mut Self {
        let id = OpId { client: 0, number };
        let admin =
            AdminRequest::Reconfigure { changes: vec![change], transition: ConfTransition::Auto };
        self.event(EventKind::AdminInvoke { id, admin: Box::new(admin) });
        self.event(EventKind::Attempt { id, to: 1, attempt: 1 })
    }

    /// Makes one attempt of the membership change `number` succeed.
    pub(crate) fn confirm_change(&mut self, number: u64) -> &mut Self {
        self.event(EventKind::Reply {
            node: 1,
            request: number << 12 | 1,
            result: ReplyKind::Ok,
            error: None,
        });
        self.event(EventKind::AdminDone { id: OpId { client: 0, number } })
    }

    /// Takes the exemptions that the checker has applied.
    pub(crate) fn exemptions(&mut self) -> Vec<Exemption> {
        std::iter::from_fn(|| self.checker.take_exemption())
            .map(|applied| applied.exemption)
            .collect()
    }

    pub(crate) fn final_disk(&mut self, node: NodeId, entries: &[(u64, u64)]) -> &mut Self {
        let found = Box::new(DiskContents {
            first_index: 1,
            entries: entries.to_vec(),
            ..DiskContents::default()
        });
        self.event(EventKind::DiskContents { node, found })
    }

    pub(crate) fn assert_violation(&self, signature: &str) {
        self.assert_violations(&[signature]);
    }

    /// Checks the signatures of the violations, apart from the repeats that the judge would drop.
    pub(crate) fn assert_violations(&self, signatures: &[&str]) {
        let mut violations = self.checker.violations().to_vec();
        violations.dedup_by_key(|found| (found.signature.clone(), found.subject()));
        let found: Vec<String> = violations.iter().map(|v| v.signature.to_string()).collect();
        assert_eq!(found, signatures);
    }

    /// Returns the nodes and event sequence numbers that the latest violation cites as evidence.
    /// Events 0 to 2 are the three nodes starting.
    pub(crate) fn evidence(&self) -> (Vec<NodeId>, Vec<u64>) {
        let newest = self.checker.violations().last().expect("the run has a violation");
        (newest.nodes.clone(), newest.core.clone())
    }

    pub(crate) fn has_tested(&self, check: &'static str) -> bool {
        self.checker.test_status_by_check(self.tested).contains(&(check, true))
    }

    pub(crate) fn assert_ok(&self) {
        assert_eq!(self.checker.violations(), []);
    }
}
