//! A builder for short traces.

use squall_history::{OpId, Outcome};
use squall_report::why::Explanation;
use squall_system::{
    DiskError, DiskFault, EffectKind, EntryKind, MessageKind, MessageSummary, NodeId, NodeSet, Op,
    Output, RaftEvent, ReadPath, Role,
};
use squall_trace::{
    CrashKind, DropReason, Event, EventKind, MessageId, NO_FAULT, ReplyKind, Signature, Violation,
};

/// Builds a trace in which events are one millisecond apart.
#[derive(Debug, Default)]
pub(crate) struct TraceBuilder {
    pub(crate) events: Vec<Event>,
    /// The cause to assign to new events.
    cause: Option<u64>,
    messages: u64,
    reports: squall_system::RaftEventKinds,
}

impl TraceBuilder {
    /// Creates a trace in which nodes 1 to `count` have started as followers in one cluster.
    pub(crate) fn cluster(count: u64) -> TraceBuilder {
        let mut trace =
            TraceBuilder { reports: squall_system::RaftEventKinds::ALL, ..TraceBuilder::default() };
        for node in 1..=count {
            trace.start(node, 0);
            trace.recovered(node, 0, 0);
            let voters = NodeSet::first_n(count);
            let none = NodeSet::EMPTY;
            trace.raft_event(
                node,
                RaftEvent::Conf { index: Some(0), voters, outgoing: none, learners: none },
            );
            trace.role(node, Role::Follower, 0);
        }
        trace
    }

    /// Appends an event and returns its sequence number.
    pub(crate) fn add(&mut self, kind: EventKind) -> u64 {
        let seq = self.events.len() as u64;
        let cause = self.cause.unwrap_or(Event::NO_CAUSE);
        self.events.push(Event { seq, at: seq * 1_000_000, cause, kind });
        seq
    }

    /// Makes the event `seq` the cause of all following events.
    pub(crate) fn because(&mut self, seq: u64) {
        self.cause = Some(seq);
    }

    pub(crate) fn start(&mut self, node: NodeId, incarnation: u64) -> u64 {
        self.add(EventKind::Start { node, incarnation, reports: self.reports })
    }

    pub(crate) fn raft_event(&mut self, node: NodeId, raft_event: RaftEvent) -> u64 {
        self.add(EventKind::Raft { node, raft_event })
    }

    /// Reports that a node has recovered with an empty log.
    pub(crate) fn recovered(&mut self, node: NodeId, term: u64, vote: NodeId) -> u64 {
        self.raft_event(
            node,
            RaftEvent::Recovered {
                term: Some(term),
                vote,
                commit: 0,
                first_index: 1,
                base_term: 0,
                snapshot_index: 0,
                snapshot_digest: None,
            },
        )
    }

    pub(crate) fn role(&mut self, node: NodeId, role: Role, term: u64) -> u64 {
        let leader = if role == Role::Leader { node } else { 0 };
        self.raft_event(node, RaftEvent::Role { role, term, leader })
    }

    pub(crate) fn append(&mut self, node: NodeId, index: u64) -> u64 {
        self.raft_event(
            node,
            RaftEvent::Append { index, term: 1, kind: EntryKind::Command, digest: index },
        )
    }

    pub(crate) fn persisted(&mut self, node: NodeId, term: u64, last_index: u64) -> u64 {
        self.raft_event(node, RaftEvent::Persisted { term, vote: 0, commit: 0, last_index })
    }

    /// Appends a successful disk operation. The path of a rename is written as `old>new`.
    pub(crate) fn disk(&mut self, node: NodeId, act: EffectKind, path: &str) -> u64 {
        let (source, path) =
            path.split_once('>').map_or((None, path), |(from, to)| (Some(from.into()), to));
        self.add(EventKind::Disk {
            node,
            act,
            path: path.into(),
            source,
            bytes: 40,
            values: Vec::new(),
            error: None,
        })
    }

    /// Appends a write that contains the value of `op`.
    pub(crate) fn write_value(&mut self, node: NodeId, path: &str, op: OpId) -> u64 {
        let act = EffectKind::Write;
        let values = vec![op];
        self.add(EventKind::Disk {
            node,
            act,
            path: path.into(),
            source: None,
            bytes: 40,
            values,
            error: None,
        })
    }

    /// Appends a failed disk operation.
    pub(crate) fn failed(&mut self, node: NodeId, act: EffectKind, path: &str) -> u64 {
        let error = Some(DiskError::Io);
        self.add(EventKind::Disk {
            node,
            act,
            path: path.into(),
            source: None,
            bytes: 40,
            values: Vec::new(),
            error,
        })
    }

    pub(crate) fn disk_fault(&mut self, node: NodeId, what: DiskFault) -> u64 {
        self.add(EventKind::DiskFault {
            node,
            what,
            fault: NO_FAULT,
            path: "wal/1.wal".into(),
            bytes: 1,
        })
    }

    pub(crate) fn crash(&mut self, node: NodeId, how: CrashKind) -> u64 {
        self.add(EventKind::Crash {
            node,
            how,
            fault: None,
            during: None,
            lost_bytes: 40,
            torn_writes: 0,
        })
    }

    /// Sends a message with the given term and log index.
    pub(crate) fn send(
        &mut self,
        (from, to): (NodeId, NodeId),
        kind: MessageKind,
        term: u64,
        index: u64,
    ) -> MessageId {
        self.messages += 1;
        let message = MessageId { from, to, number: self.messages };
        let entries = u32::from(kind == MessageKind::Append);
        let summary = MessageSummary::new(kind)
            .with_reject(false)
            .with_entries(entries)
            .with_term(term)
            .with_index(index);
        self.add(EventKind::Send { message, summary, contents: None });
        message
    }

    /// Appends the delivery or loss of a message, which is caused by the event that sent it.
    fn add_outcome(&mut self, message: MessageId, kind: EventKind) -> u64 {
        let sent = self.events.iter().find(|event| event.kind.subject().message == Some(message));
        let previous = std::mem::replace(&mut self.cause, sent.map(|event| event.seq));
        let seq = self.add(kind);
        self.cause = previous;
        seq
    }

    pub(crate) fn receive(&mut self, message: MessageId, kind: MessageKind) -> u64 {
        self.add_outcome(message, EventKind::Receive { message, kind, name: None })
    }

    /// Sends a message and delivers it immediately.
    pub(crate) fn deliver(
        &mut self,
        link: (NodeId, NodeId),
        kind: MessageKind,
        term: u64,
        index: u64,
    ) -> u64 {
        let message = self.send(link, kind, term, index);
        self.receive(message, kind)
    }

    pub(crate) fn lose(&mut self, message: MessageId, kind: MessageKind) -> u64 {
        self.add_outcome(
            message,
            EventKind::Drop { message, kind, name: None, why: DropReason::Loss, fault: NO_FAULT },
        )
    }

    /// Invokes an operation and delivers its first attempt to `node`.
    pub(crate) fn invoke(&mut self, id: OpId, op: Op, node: NodeId) -> u64 {
        self.add(EventKind::Invoke { id, op: Box::new(op) });
        self.attempt(id, node, 1)
    }

    /// Delivers one attempt of an operation to `node`.
    pub(crate) fn attempt(&mut self, id: OpId, node: NodeId, attempt: u32) -> u64 {
        let attempt = self.add(EventKind::Attempt { id, to: node, attempt });
        self.because(attempt);
        self.add(EventKind::Request { node, id })
    }

    pub(crate) fn respond(&mut self, id: OpId, node: NodeId, path: ReadPath, index: u64) -> u64 {
        let outcome = Box::new(Outcome::Ok { output: Output::Done, path, index });
        let reply = self.reply(id, node, ReplyKind::Ok);
        self.because(reply);
        self.add(EventKind::Return { node, id, outcome })
    }

    pub(crate) fn reply(&mut self, id: OpId, node: NodeId, result: ReplyKind) -> u64 {
        self.add(EventKind::Reply { node, request: request(id, 1), result, error: None })
    }

    /// Appends a violation that cites the events `core`.
    pub(crate) fn violation(&mut self, check: &str, kind: &str, core: &[u64], ops: &[OpId]) {
        let at = self.events.len() as u64 * 1_000_000;
        let found = Violation {
            at,
            core: core.into(),
            ops: ops.into(),
            ..Violation::new(Signature::new(check, kind), message(ops))
        };
        self.add(EventKind::Violation { found: Box::new(found) });
    }

    /// Appends a violation from an unknown check, with the last event as its evidence, and returns
    /// the violation's explanation.
    pub(crate) fn explain(&mut self, ops: &[OpId]) -> Explanation {
        let last = self.events.last().expect("the trace is not empty");
        let at = last.at;
        let core = vec![last.seq];
        let found = Violation::new(Signature::new("custom", "broken"), message(ops));
        let found = Violation { at, core, ops: ops.into(), ..found };
        self.add(EventKind::Violation { found: Box::new(found) });
        self.verified()
    }

    /// Explains the first violation, and verifies every fact independently.
    pub(crate) fn verified(&self) -> Explanation {
        squall_verifier::verify_violations(&self.events).expect("the facts are true").remove(0)
    }
}

/// Returns the message of a violation that names all of its `ops`.
fn message(ops: &[OpId]) -> String {
    ops.iter().fold("a check failed".to_owned(), |message, op| format!("{message}, op {op}"))
}

/// Returns the request ID for an attempt of an operation.
pub(crate) fn request(op: OpId, attempt: u64) -> u64 {
    op.client << 40 | op.number << 12 | attempt
}
