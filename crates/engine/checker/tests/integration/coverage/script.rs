//! A builder that feeds scripted events to a coverage tracker, starting with three running
//! followers.

use squall_checker::{CoverageTracker, InitialMembers, ReachedPoint};
use squall_history::{OpId, Outcome};
use squall_system::{
    EffectKind, EntryKind, HaltReason, MessageKind, NodeId, NodeSet, Op, Output, RaftEvent,
    ReadPath, RequestId, Role,
};
use squall_trace::{
    CrashKind, DropReason, Event, EventKind, FaultId, FaultKind, MessageId, NO_FAULT,
};

pub(crate) struct Script {
    tracker: CoverageTracker,
    checker: squall_checker::Checker,
    seq: u64,
}

pub(crate) fn set(ids: &[NodeId]) -> NodeSet {
    ids.iter().copied().collect()
}

impl Script {
    pub(crate) fn new() -> Script {
        let members = InitialMembers { voters: NodeSet::first_n(3), learners: set(&[4]) };
        let script = Script {
            tracker: CoverageTracker::new(members),
            checker: squall_checker::Checker::new(members),
            seq: 0,
        };
        (1..=3).fold(script, |script, node| {
            let script = script.event(EventKind::Start {
                node,
                incarnation: 0,
                reports: squall_system::RaftEventKinds::ALL,
            });
            script.role(node, Role::Follower, 0)
        })
    }

    pub(crate) fn reached(&self) -> Vec<ReachedPoint> {
        self.tracker.reached_points()
    }

    pub(crate) fn event(mut self, kind: EventKind) -> Script {
        let event = Event { seq: self.seq, at: 0, cause: Event::NO_CAUSE, kind };
        self.tracker.observe(&event, &self.checker);
        self.checker.observe(&event);
        self.seq += 1;
        self
    }

    pub(crate) fn report(self, node: NodeId, raft_event: RaftEvent) -> Script {
        self.event(EventKind::Raft { node, raft_event })
    }

    pub(crate) fn role(self, node: NodeId, role: Role, term: u64) -> Script {
        let leader = if role == Role::Leader { node } else { 0 };
        self.report(node, RaftEvent::Role { role, term, leader })
    }

    pub(crate) fn follow(self, node: NodeId, term: u64) -> Script {
        self.role(node, Role::Follower, term)
    }

    /// Makes the node a follower of `leader`.
    pub(crate) fn follow_leader(self, node: NodeId, term: u64, leader: NodeId) -> Script {
        self.report(node, RaftEvent::Role { role: Role::Follower, term, leader })
    }

    pub(crate) fn campaign(self, node: NodeId, term: u64) -> Script {
        self.role(node, Role::Candidate, term)
    }

    pub(crate) fn lead(self, node: NodeId, term: u64) -> Script {
        self.role(node, Role::Leader, term)
    }

    pub(crate) fn append(self, node: NodeId, index: u64) -> Script {
        self.entry(node, index, EntryKind::Command)
    }

    pub(crate) fn entry(self, node: NodeId, index: u64, kind: EntryKind) -> Script {
        self.report(node, RaftEvent::Append { index, term: 1, kind, digest: index })
    }

    pub(crate) fn truncate(self, node: NodeId, from: u64) -> Script {
        self.report(node, RaftEvent::Truncate { from })
    }

    pub(crate) fn commit(self, node: NodeId, index: u64) -> Script {
        self.report(node, RaftEvent::Commit { index })
    }

    pub(crate) fn vote(self, node: NodeId, term: u64) -> Script {
        self.report(node, RaftEvent::Vote { term, candidate: node })
    }

    pub(crate) fn persist(self, node: NodeId, last_index: u64) -> Script {
        self.report(node, RaftEvent::Persisted { term: 1, vote: 0, commit: 0, last_index })
    }

    pub(crate) fn conf(
        self,
        node: NodeId,
        index: u64,
        [voters, outgoing, learners]: [&[NodeId]; 3],
    ) -> Script {
        let [voters, outgoing, learners] = [set(voters), set(outgoing), set(learners)];
        self.report(node, RaftEvent::Conf { index: Some(index), voters, outgoing, learners })
    }

    pub(crate) fn crash(self, node: NodeId) -> Script {
        self.crash_as(node, "", 0, 0)
    }

    pub(crate) fn crash_as(
        self,
        node: NodeId,
        during: &'static str,
        lost_bytes: u64,
        torn_writes: u32,
    ) -> Script {
        let how = CrashKind::Power;
        let during = EffectKind::named(during);
        self.event(EventKind::Crash {
            node,
            how,
            fault: Some(FaultId::numbered(1)),
            during,
            lost_bytes,
            torn_writes,
        })
    }

    pub(crate) fn halt(self, node: NodeId, reason: HaltReason) -> Script {
        self.event(EventKind::Halt { node, reason, detail: Box::default() })
    }

    /// Restarts the node with a snapshot at the index `snapshot` and a log that ends at `last`.
    pub(crate) fn restart(self, node: NodeId, term: u64, snapshot: u64, last: u64) -> Script {
        let recovered = RaftEvent::Recovered {
            term: Some(term),
            vote: 0,
            commit: snapshot,
            first_index: snapshot + 1,
            base_term: 0,
            snapshot_index: snapshot,
            snapshot_digest: None,
        };
        let script = self
            .event(EventKind::Start {
                node,
                incarnation: 1,
                reports: squall_system::RaftEventKinds::ALL,
            })
            .report(node, recovered);
        let script = (snapshot + 1..=last).fold(script, |script, index| script.append(node, index));
        script.follow(node, term)
    }

    pub(crate) fn disk(self, node: NodeId, act: &'static str, path: &str) -> Script {
        let act = EffectKind::named(act).expect("the effect name is valid");
        self.event(EventKind::Disk {
            node,
            act,
            path: path.into(),
            source: None,
            values: Vec::new(),
            bytes: 1,
            error: None,
        })
    }

    /// Writes, syncs and renames a snapshot file, without syncing its directory.
    pub(crate) fn snapshot_file(self, node: NodeId) -> Script {
        self.disk(node, "append", "snap/1.tmp").disk(node, "sync", "snap/1.tmp").disk(
            node,
            "rename",
            "snap/1.snap",
        )
    }

    pub(crate) fn begin(self, kind: FaultKind) -> Script {
        self.event(EventKind::FaultStart {
            fault: FaultId::numbered(1),
            kind,
            detail: Box::default(),
        })
    }

    pub(crate) fn end(self, kind: FaultKind) -> Script {
        self.event(EventKind::FaultEnd { fault: FaultId::numbered(1), kind })
    }

    pub(crate) fn send_snapshot(self, node: NodeId, to: NodeId) -> Script {
        self.report(node, RaftEvent::SnapshotSent { to, index: 9 })
    }

    pub(crate) fn install(self, node: NodeId, index: u64) -> Script {
        self.report(node, RaftEvent::SnapshotInstalled { index, term: Some(1), digest: Some(0) })
    }

    pub(crate) fn receive(self, from: NodeId, to: NodeId, kind: MessageKind) -> Script {
        self.event(EventKind::Receive {
            message: MessageId { from, to, number: 1 },
            kind,
            name: None,
        })
    }

    pub(crate) fn lose(self, kind: MessageKind, why: DropReason) -> Script {
        let message = MessageId { from: 1, to: 2, number: 1 };
        self.event(EventKind::Drop { message, kind, name: None, why, fault: NO_FAULT })
    }

    pub(crate) fn double(self, kind: MessageKind) -> Script {
        self.event(EventKind::Duplicate {
            message: MessageId { from: 1, to: 2, number: 1 },
            kind,
            name: None,
        })
    }

    /// Invokes operation `number` of client 1.
    pub(crate) fn invoke(self, number: u64, op: Op) -> Script {
        self.event(EventKind::Invoke { id: OpId { client: 1, number }, op: Box::new(op) })
    }

    pub(crate) fn get(self, number: u64) -> Script {
        self.invoke(number, Op::Get { key: "k".into() })
    }

    /// Delivers a request for operation `number` of client 1 to `node`.
    pub(crate) fn take(self, node: NodeId, number: u64) -> Script {
        self.event(EventKind::Request { node, id: OpId { client: 1, number } })
    }

    pub(crate) fn serve(self, node: NodeId, number: u64, path: ReadPath) -> Script {
        let request: RequestId = 1 << 40 | number << 12 | 1;
        self.report(node, RaftEvent::Read { request, path, index: 1 })
    }

    pub(crate) fn answer(self, number: u64, path: ReadPath) -> Script {
        let outcome = Box::new(Outcome::Ok { output: Output::Done, path, index: 1 });
        self.event(EventKind::Return { id: OpId { client: 1, number }, outcome, node: 1 })
    }

    pub(crate) fn propose(self, node: NodeId, forwarded: bool) -> Script {
        self.report(node, RaftEvent::Proposed { request: 1, forwarded })
    }
}
