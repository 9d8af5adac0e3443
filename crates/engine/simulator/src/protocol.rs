//! Validates the output of the system under test.
//!
//! The simulator and the checkers index tables by node ID and log index, and look requests up by
//! their ID. Every effect and status therefore passes through this module first. Invalid or
//! unbounded output is a [`ProtocolError`], which fails the run as `sut/protocol-error`.

use squall_history::OpId;
use squall_system::{
    Effect, FileKind, FilePath, Halt, HaltReason, Nanos, NodeId, NodeSet, NodeStatus, Output,
    OutputKind, RaftEvent, Reply, Request, RequestId, Response,
};
use squall_trace::{Event, EventKind};

/// The maximum number of effects that a node may queue.
pub(crate) const MAX_QUEUED_EFFECTS: usize = 1 << 20;

/// The maximum number of consecutive turns that a node may take without virtual time advancing.
pub(crate) const MAX_TURNS_WITHOUT_WAITING: u32 = 10_000;

/// The maximum number of timers that a node may have running.
pub(crate) const MAX_TIMERS: usize = 4096;

/// The maximum number of unfinished batches of asynchronous disk operations per node.
pub(crate) const MAX_SUBMISSIONS: usize = 1 << 16;

/// The maximum number of storage calls that a node may be inside at once.
pub(crate) const MAX_OPEN_CALLS: usize = 1024;

/// The minimum period of a periodic timer.
const MIN_PERIOD: Nanos = 1_000;

/// The maximum length of a path or timer name, in bytes.
const MAX_NAME_BYTES: usize = squall_system::files::MAX_PATH_BYTES;

/// How far a log index may exceed the number of events recorded so far.
///
/// Every log entry is caused by some event, so the margin is needed only for logs that don't start
/// at index 1.
const INDEX_MARGIN: u64 = 1 << 20;

/// The highest term that a node may report. The limit leaves room for arithmetic without overflow.
const MAX_TERM: u64 = i64::MAX as u64;

/// An error indicating that a node's output violates the interface between a system and its host.
/// Each message is worded to follow a prefix that names the node.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ProtocolError {
    #[error(
        "it replied to request {0}, which it has already answered or did not receive since it \
         last started"
    )]
    UnexpectedReply(RequestId),
    #[error(
        "it replied to request {request} (op {}) with {found}, but that request needs {expected}",
        OpId::from_request_id(*.request)
    )]
    WrongResponse { request: RequestId, found: &'static str, expected: &'static str },
    #[error("{place} refers to node {node}, but the node IDs are 1 to {nodes}")]
    UnknownNode { place: &'static str, node: NodeId, nodes: NodeId },
    #[error("{place} has the log index {index}, which is more than the run can have produced")]
    HugeIndex { place: &'static str, index: u64 },
    #[error("{place} has the term {term}, but the maximum is {MAX_TERM}")]
    HugeTerm { place: &'static str, term: u64 },
    #[error("it set the periodic timer `{0}` to {1}ns, but the minimum period is {MIN_PERIOD}ns")]
    ShortPeriod(&'static str, Nanos),
    #[error("it used a path or timer name of {0} bytes, but the maximum is {MAX_NAME_BYTES}")]
    LongName(usize),
    #[error("it used the path {0:?}, which is not a relative path inside its data directory")]
    InvalidPath(String),
    #[error("it submitted `{0}`, but only file effects can run in the background")]
    NotAFileEffect(&'static str),
    #[error("it pushed a resolved effect that did not come from a pending `DiskHandle` call")]
    UnknownDiskCall,
    #[error("it queued more than {MAX_QUEUED_EFFECTS} effects")]
    TooManyEffects,
    #[error("it has more than {MAX_TIMERS} timers running")]
    TooManyTimers,
    #[error("it has more than {MAX_SUBMISSIONS} unfinished submissions")]
    TooManySubmissions,
    #[error("it called `{0}`, which is not among the storage methods in its contract")]
    UndeclaredMethod(&'static str),
    #[error("it returned from `{0}` without having called it")]
    UnexpectedReturn(&'static str),
    #[error("it has more than {MAX_OPEN_CALLS} unfinished storage calls")]
    TooManyCalls,
    #[error(
        "it ran {MAX_TURNS_WITHOUT_WAITING} times without time advancing, by repeating a file \
         operation or submission that ends immediately"
    )]
    TooManyTurns,
}

impl From<ProtocolError> for Halt {
    fn from(error: ProtocolError) -> Halt {
        Halt { reason: HaltReason::ProtocolError, detail: error.to_string() }
    }
}

/// The kind of [`Response`] that a request needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ResponseKind {
    Output(OutputKind),
    Session,
    Changed,
}

impl ResponseKind {
    pub(crate) fn needed_by(request: &Request) -> Self {
        match request {
            Request::Op { op, .. } => ResponseKind::Output(op.output_kind()),
            Request::OpenSession => ResponseKind::Session,
            Request::Admin(_) => ResponseKind::Changed,
        }
    }

    fn of(response: &Response) -> Self {
        match response {
            Response::Output(Output::Value(_)) => ResponseKind::Output(OutputKind::Value),
            Response::Output(Output::Swapped(_)) => ResponseKind::Output(OutputKind::Swapped),
            Response::Output(Output::Done) => ResponseKind::Output(OutputKind::Done),
            Response::Session(_) => ResponseKind::Session,
            Response::Changed => ResponseKind::Changed,
        }
    }

    fn name(self) -> &'static str {
        match self {
            ResponseKind::Output(OutputKind::Value) => "`value`",
            ResponseKind::Output(OutputKind::Swapped) => "`swapped`",
            ResponseKind::Output(OutputKind::Done) => "`done`",
            ResponseKind::Session => "`session`",
            ResponseKind::Changed => "`changed`",
        }
    }
}

/// The range of node IDs and log indexes that are valid at some point in a run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bounds {
    pub(crate) nodes: NodeId,
    /// The number of events so far.
    pub(crate) events: u64,
}

type Checked = Result<(), ProtocolError>;

impl Bounds {
    #[inline]
    pub(crate) fn node(self, place: &'static str, node: NodeId) -> Checked {
        match (1..=self.nodes).contains(&node) {
            true => Ok(()),
            false => Err(ProtocolError::UnknownNode { place, node, nodes: self.nodes }),
        }
    }

    #[inline]
    fn node_or_none(self, place: &'static str, node: NodeId) -> Checked {
        if node == 0 { Ok(()) } else { self.node(place, node) }
    }

    #[inline]
    fn members(self, place: &'static str, [voters, outgoing, learners]: [NodeSet; 3]) -> Checked {
        let highest = voters.union(outgoing).union(learners).bits().checked_ilog2();
        self.node_or_none(place, highest.unwrap_or(0).into())
    }

    #[inline]
    fn index(self, place: &'static str, index: u64) -> Checked {
        match index <= self.events + INDEX_MARGIN {
            true => Ok(()),
            false => Err(ProtocolError::HugeIndex { place, index }),
        }
    }

    /// Checks that the node IDs, log indexes and terms in a Raft event are in range.
    #[inline]
    pub(crate) fn raft_event(self, event: &RaftEvent) -> Checked {
        let place = event.kind().name();
        let (index, term, peer) = match *event {
            RaftEvent::Recovered {
                term,
                vote,
                commit,
                first_index,
                base_term,
                snapshot_index,
                ..
            } => {
                let term = term.unwrap_or(0).max(base_term);
                (commit.max(first_index).max(snapshot_index), term, vote)
            }
            RaftEvent::Role { term, leader, .. } => (0, term, leader),
            RaftEvent::Vote { term, candidate } => {
                self.node(place, candidate)?;
                (0, term, 0)
            }
            RaftEvent::Append { index, term, .. } => (index, term, 0),
            RaftEvent::Persisted { term, vote, commit, last_index } => {
                (commit.max(last_index), term, vote)
            }
            RaftEvent::Apply { index, term, .. }
            | RaftEvent::SnapshotTaken { index, term, .. }
            | RaftEvent::SnapshotInstalled { index, term, .. } => (index, term.unwrap_or(0), 0),
            RaftEvent::Truncate { from: index }
            | RaftEvent::Commit { index }
            | RaftEvent::Compact { first_index: index }
            | RaftEvent::Read { index, .. } => (index, 0, 0),
            RaftEvent::Conf { index, voters, outgoing, learners } => {
                self.members(place, [voters, outgoing, learners])?;
                (index.unwrap_or(0), 0, 0)
            }
            RaftEvent::SnapshotSent { to, index } => {
                self.node(place, to)?;
                (index, 0, 0)
            }
            RaftEvent::Transfer { to } | RaftEvent::TransferEnded { to, .. } => {
                return self.node(place, to);
            }
            RaftEvent::TornTail { .. }
            | RaftEvent::Proposed { .. }
            | RaftEvent::LeaseRefused { .. } => return Ok(()),
        };

        if term > MAX_TERM {
            return Err(ProtocolError::HugeTerm { place, term });
        }
        self.index(place, index)?;
        self.node_or_none(place, peer)
    }

    /// Checks that the node IDs and log indexes in a node's status are in range.
    #[inline]
    pub(crate) fn status(self, status: &NodeStatus) -> Checked {
        let place = "its status";
        let index =
            status.commit.max(status.applied).max(status.first_index).max(status.last_index);
        self.index(place, index.unwrap_or(0))?;
        self.node_or_none(place, status.leader.max(status.vote).unwrap_or(0))?;
        self.members(place, [status.voters, status.outgoing, status.learners])
    }

    /// Checks that a reply answers an open request with the right kind of response. `needed` is the
    /// expected kind, or `None` if the node has no such open request.
    pub(crate) fn reply(
        self,
        request: RequestId,
        reply: &Reply,
        needed: Option<ResponseKind>,
    ) -> Checked {
        let needed = needed.ok_or(ProtocolError::UnexpectedReply(request))?;
        let Reply::Ok { response, index, .. } = reply else { return Ok(()) };

        let found = ResponseKind::of(response);
        if found != needed {
            let found = found.name();
            let expected = needed.name();
            return Err(ProtocolError::WrongResponse { request, found, expected });
        }
        self.index("its reply", *index)
    }
}

/// Checks that a Raft event can occur in a run with this number of `nodes`, however long that is.
///
/// # Errors
///
/// Returns a sentence about the node ID, index or term that is out of range.
pub fn check_raft_event(event: &RaftEvent, nodes: NodeId) -> Result<(), String> {
    let bounds = Bounds { nodes, events: i32::MAX as u64 };
    bounds.raft_event(event).map_err(|error| error.to_string())
}

/// Checks that an event from a file is within the bounds that every run keeps, on which the checks rely.
///
/// # Errors
///
/// Returns a sentence about the value that is out of range.
pub fn check_stored_event(event: &Event) -> Result<(), String> {
    /// A bound on the IDs of clients, far above the most that a scenario can have.
    const MAX_CLIENT: u64 = 1 << 16;

    let bounds = Bounds { nodes: NodeSet::MAX, events: event.seq };
    let place = event.kind.name();
    let subject = event.kind.subject();
    if let Some(op) = subject.op.filter(|op| op.client > MAX_CLIENT && !op.is_from_workload()) {
        return Err(format!("{place} names the client c{}, which doesn't exist", op.client));
    }

    let ends = subject.message.into_iter().flat_map(|message| [message.from, message.to]);
    let mut nodes = subject.node.into_iter().chain(ends);
    let checked = nodes.try_for_each(|node| bounds.node_or_none(place, node));
    let checked = checked.and_then(|()| match &event.kind {
        EventKind::Raft { node, raft_event } => {
            bounds.node(place, *node).and(bounds.raft_event(raft_event))
        }
        _ => Ok(()),
    });
    checked.map_err(|error| error.to_string())
}

/// Checks that a timer's name is not too long and, for a periodic timer, that its period is not too
/// short.
pub(crate) fn check_timer(name: &'static str, after: Nanos, periodic: bool) -> Checked {
    check_length(name)?;
    match periodic && after < MIN_PERIOD {
        true => Err(ProtocolError::ShortPeriod(name, after)),
        false => Ok(()),
    }
}

/// Checks that `effect` is a file effect with valid paths.
pub(crate) fn check_file_effect<M>(effect: &Effect<M>) -> Checked {
    match effect {
        Effect::Resolved(resolved) if matches!(resolved.effect, Effect::Resolved(_)) => {
            Err(ProtocolError::UnknownDiskCall)
        }
        Effect::Resolved(resolved) => check_file_effect(&resolved.effect),
        Effect::SyncDir { dir: path } | Effect::SetMode { path, .. } if path.is_empty() => Ok(()),
        Effect::Rename { from, to } | Effect::Link { from, to } => {
            check_path(from).and(check_path(to))
        }
        Effect::Create { path, kind: FileKind::Symlink(target), .. } => {
            check_path(path).and(check_length(target))
        }
        _ if effect.is_disk_effect() => check_path(effect.path()),
        _ => Err(ProtocolError::NotAFileEffect(effect.name())),
    }
}

/// Validates paths. It remembers the last valid one, because most effects write to the same log file.
#[derive(Default)]
pub(crate) struct PathChecker {
    last_valid: Option<FilePath>,
}

impl PathChecker {
    pub(crate) fn check(&mut self, path: &FilePath) -> Checked {
        if !self.last_valid.as_ref().is_some_and(|last| FilePath::ptr_eq(last, path)) {
            check_path(path)?;
            self.last_valid = Some(path.clone());
        }
        Ok(())
    }
}

fn check_path(path: &str) -> Checked {
    check_length(path)?;
    let mut parts = path.as_bytes().split(|byte| *byte == b'/');
    match parts.all(|part| !matches!(part, b"" | b"..")) {
        true => Ok(()),
        false => Err(ProtocolError::InvalidPath(path.to_owned())),
    }
}

fn check_length(name: &str) -> Checked {
    if name.len() > MAX_NAME_BYTES { Err(ProtocolError::LongName(name.len())) } else { Ok(()) }
}
