//! Reads the Raft events that an observer writes to the file in `$SQUALL_RAFT_EVENTS`.
//!
//! The rules are the same whether the observed program is a server or runs in process. Each start of a
//! program gets an [`EventStream`], and its [`Host`] supplies the few facts that depend on the route.

mod own_ids;
pub mod states;
mod stream;

use std::cell::{Cell, RefCell};

use serde_json::{Map, Value};
use squall_system::{Halt, HaltReason, NodeId, NodeSet, RaftEvent, RaftEventKinds};
use squall_trace::EventKind;

pub use self::stream::EventStream;

/// The node that writes a stream, and the events that are expected of it.
#[derive(Clone, Copy, Debug)]
pub struct Source {
    /// The node's ID.
    pub node: NodeId,
    /// The number of nodes in the run.
    pub nodes: NodeId,
    /// The kinds of event that reach the checks. Others are ignored.
    pub kinds: RaftEventKinds,
    /// The voters that are reported on the node's behalf, if they never change and it has no `conf`.
    pub supplied_voters: Option<NodeSet>,
}

/// The owner of a node's [`EventStream`].
pub trait Host {
    /// Records an event at the end of the node's turn.
    fn report(&self, event: EventKind);

    /// Records that the node's assertion `name` has failed.
    fn report_failure(&self, name: &str, message: &str);

    /// Receives the tables of each state that the node reports.
    fn record_tables(&self, _tables: &Map<String, Value>) {}

    /// Returns whether the node has finished starting.
    fn is_ready(&self) -> bool;

    /// Returns whether the node has created the cluster, alone or with the other initial members.
    fn is_founder(&self) -> bool;

    /// Returns whether the node `other` is a member, and is running.
    fn is_running_member(&self, other: NodeId) -> bool;
}

/// The records that the streams of one run keep together.
#[derive(Default)]
pub struct SharedRecords {
    own_ids: RefCell<own_ids::OwnIds>,
    states: RefCell<states::ReportedStates>,
    /// The configuration at index 0 that a founder has reported.
    founding_conf: Cell<Option<RaftEvent>>,
    /// Whether any event has been passed on.
    pub(crate) has_events: Cell<bool>,
    /// The nodes that are running in process.
    pub(crate) running: RefCell<NodeSet>,
}

/// The reason why a line of a node's events can't be passed on to the checks.
enum InvalidLine {
    /// The line is not an event, which is a mistake in the way that the node reports them.
    Malformed(String),
    /// The event can't be true, which is a violation.
    Impossible(String),
}

impl From<&InvalidLine> for Halt {
    fn from(invalid: &InvalidLine) -> Halt {
        match invalid {
            InvalidLine::Malformed(problem) => Halt {
                reason: HaltReason::Unsupported,
                detail: format!("its Raft events can't be used: {problem}"),
            },
            InvalidLine::Impossible(problem) => {
                Halt { reason: HaltReason::ProtocolError, detail: problem.clone() }
            }
        }
    }
}
