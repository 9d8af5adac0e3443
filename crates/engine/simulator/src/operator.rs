//! The operator's machine, which a cluster of server binaries needs in addition to its nodes.
//!
//! The operator initializes the cluster, decides when a node is ready, and runs tasks, workloads and
//! checks. It never crashes and is never a member. Its packets cross the simulated network from the
//! address of client 0, so only a partition that names it cuts it off. Like those of the clients,
//! they are not recorded as events.

use std::collections::{BTreeMap, BTreeSet};

use squall_system::{FileTree, Nanos, NodeId, NodeSet, Random};
use squall_trace::{FaultId, Violation};

pub use crate::recorder::instrumentation::{Reporter, ThreadPanic};

/// The node ID with which messages are sent to the operator, and arrive from it.
pub const OPERATOR: NodeId = 0;

/// The operator of a system whose nodes exchange messages of type `M`.
///
/// It must report [`EventKind::Ready`](squall_trace::EventKind::Ready) for each start of a node
/// that succeeds.
///
/// This trait is for actions and their progress. A fact that is known before the run, such as a key
/// of a description, belongs in the [`Contract`](squall_system::Contract).
pub trait Operator<M> {
    /// Accepts a message from a node.
    fn receive(&mut self, now: Nanos, from: NodeId, message: M);

    /// Accepts a job. Returns `false` if there is nothing to do for it.
    fn assign(&mut self, job: Job) -> bool;

    /// Works until everything waits.
    fn run(&mut self, now: Nanos) -> OperatorTurn<M>;

    /// Returns the progress of the operator's work.
    fn status(&self) -> &dyn OperatorStatus;

    /// Accepts the state of the current step of the run's ending, for a user who is watching.
    fn show_step(&self, step: &str, progress: &Progress);
}

/// The progress of an [`Operator`]'s work, which doesn't depend on the type of its messages.
pub trait OperatorStatus {
    /// Returns whether the one-time initialization of the cluster has succeeded.
    fn is_initialized(&self) -> bool;

    /// Returns the nodes that have last started with the previous release.
    fn previous_release(&self) -> NodeSet;

    /// Returns the moment and the machine of the user's [command](Job::Command), unless there is none
    /// or it is over.
    fn pending_command(&self) -> Option<(Moment, NodeId)>;

    /// Returns the nodes whose digest has changed during the current [comparison](Job::Compare).
    fn changed_digests(&self) -> NodeSet;

    /// Returns the rows on which the latest [comparison](Job::Compare) has ended, if it has ended and its
    /// digests have rows.
    fn latest_rows(&self) -> Option<RowKeys>;

    /// Returns how often `node` has reached each of the coverage points that stand for a step of a snapshot.
    fn snapshot_steps(&self, node: NodeId) -> BTreeMap<String, u32>;

    /// Returns the reason why the operator has not finished with the `members`, if there is one.
    fn obstacle(&self, members: NodeSet) -> Option<Obstacle>;
}

/// The state of one of the steps with which a run ends.
#[derive(Clone, Debug)]
pub enum Progress {
    /// The step has just been given work, or is letting time pass. The cluster isn't late.
    UnderWay,
    /// The step is waiting for the cluster. If that takes too long, the run has this violation.
    Waiting(Box<Violation>),
    /// The step has reached its goal.
    Done,
    /// The step doesn't apply, for this reason.
    Skipped(&'static str),
}

/// A point in a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moment {
    /// The event with this sequence number.
    Event(u64),
    /// This virtual time.
    Time(Nanos),
}

impl Moment {
    /// Returns whether a run with this number of `events` has reached the moment at the time `now`.
    #[must_use]
    pub fn is_reached(self, events: u64, now: Nanos) -> bool {
        match self {
            Moment::Event(seq) => seq < events,
            Moment::Time(at) => at <= now,
        }
    }
}

/// A piece of work for the [`Operator`].
#[derive(Debug)]
pub enum Job {
    /// Starts the user's workload.
    StartWorkload,
    /// Runs a background task once.
    Task {
        /// The task's name.
        name: String,
        /// The node that the task concerns.
        node: NodeId,
        /// The fault that has started the task.
        fault: FaultId,
    },
    /// Runs each task whose latest run has failed on these nodes in turn, until it succeeds.
    RepeatTasks(NodeSet),
    /// Follows a long pause, in which the operator's credentials may have expired. Repeats the action that
    /// follows the start of each of these voters, and leaves all tasks to [`RepeatTasks`](Job::RepeatTasks).
    Resume(NodeSet),
    /// Starts the command with which the user examines a replay. On a node, it starts at the next turn.
    Command,
    /// Stalls one of a node's threads, or with `None`, lets it continue at the node's next turn.
    StallThread(NodeId, Option<PlannedThreadStall>),
    /// Waits for the workload to exit, and from now on, for any unusual spin to end.
    AwaitWorkload,
    /// Asks these nodes for a digest of their state, until those of each release agree. This
    /// replaces an unfinished comparison.
    Compare(NodeSet),
    /// Leaves this table or field out of all later comparisons, because its divergence has been reported.
    IgnoreTable(String),
    /// Asks this node for the members once, and reports
    /// [`EventKind::Members`](squall_trace::EventKind::Members) if it lists any.
    ListMembers(NodeId),
    /// Runs the user's final check, on a copy of each node's disk. These voters owe it an answer.
    Check(Vec<(NodeId, FileTree)>, NodeSet),
}

/// A `thread-stall` fault that has started. The node reports
/// [`EventKind::ThreadStall`](squall_trace::EventKind::ThreadStall) if it strikes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedThreadStall {
    /// The fault's ID.
    pub fault: FaultId,
    /// The number of file operations or entries up to and including the one whose thread stalls.
    pub call: u64,
    /// The fault's [function](squall_scenario::ThreadStall::function).
    pub function: Option<String>,
    /// The seed for a random sample of functions.
    pub seed: u64,
}

/// The result of [`Operator::run`].
pub struct OperatorTurn<M> {
    /// The messages to send, each with its recipient.
    pub messages: Vec<(NodeId, M)>,
    /// The time until the operator must run again, in nanoseconds. It must be positive.
    pub wake_after: Nanos,
    /// The faults whose [task](Job::Task) has succeeded in this turn.
    pub completed_tasks: Vec<FaultId>,
    /// A mistake in the setup, which ends the run.
    pub setup_error: Option<String>,
}

/// Unfinished work of the [`Operator`]. The text describes it, in case it never finishes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// One of the user's programs has not succeeded, and nothing shows that it can. That isn't held
    /// against the server.
    Program(String),
    /// An action with which the cluster or a node starts has not succeeded, although it did in the
    /// trial. It depends on the server, for example on a leader, so this is a stall.
    Startup(String),
    /// A node has not responded with a digest.
    NoDigest(NodeId, String),
    /// The digests differ. There are separate items for the tables and fields that differ, or a
    /// single one if the digests have no tables.
    Diverged(Vec<Difference>),
    /// The task with this name keeps failing, although it could be repeated in the trial.
    Task(String, String),
    /// A thread of this node is spinning in this function.
    Spin(NodeId, String),
}

/// A difference between the digests of the replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// The name of the table or field that differs, such as `users.epoch`, if the digests have tables.
    pub table: Option<String>,
    /// At least two sets of nodes. The nodes of each set agree with each other.
    pub groups: Vec<NodeSet>,
    /// The description of the difference, for the user.
    pub problem: String,
}

/// The keys of the replicas' [rows](squall_trace::state::Rows). Replicas that agree may still have
/// different ones, because of their releases or a known failure.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowKeys {
    /// The rows that every replica has.
    pub on_all: BTreeSet<String>,
    /// The rows that at least one replica has.
    pub on_any: BTreeSet<String>,
}

impl RowKeys {
    /// Returns the rows that every replica has here, and none has in `other`.
    pub(crate) fn missing_from(&self, other: &RowKeys) -> BTreeSet<String> {
        self.on_all.difference(&other.on_any).cloned().collect()
    }
}

/// The means with which one simulation's operator and nodes are created.
pub struct OperatorContext {
    /// The operator's random stream.
    pub random: Box<dyn Random>,
    /// The destination of the events that the operator and the nodes observe.
    pub reporter: Reporter,
}
