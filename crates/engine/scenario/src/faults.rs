//! The faults that a scenario can inject.
//!
//! Every kind of fault is declared once, in the `faults!` invocation in this module. A declaration
//! gives the fault's [`FaultKind`], its description and its fields. The type of each field defines
//! how it is parsed, serialized, described in the schema and sampled.
//!
//! Each kind has two representations. A [`Fault`] is one concrete occurrence, as written under
//! `[[fault]]`. A [`FaultDistribution`] is the distribution that occurrences are sampled from, as
//! written under `[[swarm]]`.
//!
//! The behavior of the faults is implemented by the nemesis in `squall-simulator`, which fails to
//! compile if a kind is missing.

mod aim;
mod clock;
mod declare;
mod disk;
mod entry;
mod field;
mod links;
mod load;
mod members;
mod process;
mod restart_settings;
mod shape;
mod task;

use std::convert::Infallible;

use serde_json::{Value as Json, json};
use squall_environment::{LinkConditions as LinkFault, RngStream};
use squall_system::options::Ppm;
use squall_system::{ClientId, ConfChange, ConfTransition, ConfigOverrides, Nanos, NodeId};
pub use squall_trace::FaultKind;

use crate::syntax::reader::{Reader, Table};
pub(crate) use crate::trigger::HOLD_WITHOUT_SEND;
pub use crate::trigger::{Trigger, TriggerCondition};
pub use aim::Aim;
pub use clock::ClockSkewDirection;
pub use declare::DurationSemantics;
use declare::faults;
pub use disk::{DataLoss, DiskFaultKind, DiskFaultOptions};
pub use entry::{RandomFaultGenerator, ScriptedFault, fault_to_json};
pub(crate) use entry::{
    fault_schema, scheduling_definitions, scripted, swarm, swarm_document, swarm_schema,
};
pub use field::KnobValues;
use field::{FaultField, part};
pub use links::{LinkConditionsDistribution, LinkOptions, MessageSelector};
pub use load::{LoadChange, PacingOverride};
pub use members::{MemberChange, MemberChangeDistribution, MemberChangeKind, VoterBounds};
pub use process::{
    CRASH_POINT_CANDIDATES, CrashMode, CrashPoint, CrashPointDistribution, EffectClass, EffectStage,
};
pub use restart_settings::RestartSettingChoices;
pub(crate) use restart_settings::TICK;
pub(crate) use shape::endpoint_schemas;
pub use shape::{Endpoint, FaultTarget, LinkGroup, LinkSelector};

faults! { $
    /// Cuts the network links selected by a shape or by explicit nodes.
    Partition, DurationSemantics::Lasting, {
        /// The links to cut.
        shape: Vec<LinkSelector> => LinkSelector = shape::Shapes<true>,
    }

    /// Cuts a node's power, kills it or stops it gracefully, and restarts it later.
    Crash, DurationSemantics::Downtime, {
        /// The node to crash.
        target: Vec<FaultTarget> => FaultTarget,
        /// Whether the node loses power, is killed or stops gracefully.
        how: Vec<CrashMode> => CrashMode = process::How,
        /// Whether the crash happens immediately or is timed to hit one of the node's next actions,
        /// such as a write or a send.
        point: CrashPointDistribution => CrashPoint,
    }

    /// Changes the delay, loss, duplication, ordering, corruption or bandwidth of links.
    Links, DurationSemantics::Lasting, {
        /// The link conditions to override.
        quality: LinkConditionsDistribution => LinkFault,
        /// The affected links. `None` selects all links, including those of clients.
        shape: Vec<LinkSelector> => Option<LinkSelector> = links::OptionalShape,
        /// The affected message types. An empty list selects all of them.
        kinds: Vec<MessageSelector> => Vec<MessageSelector>,
    }

    /// Makes a node's disk fail, slow down or lose data, within the limits of `[allow]`.
    Disk, DurationSemantics::Lasting, {
        /// The node whose disk is affected.
        target: Vec<FaultTarget> => FaultTarget,
        /// The kind of disk fault and its parameters.
        fault: Vec<DiskFaultOptions> => DiskFaultOptions,
    }

    /// Adds, promotes, demotes or removes specific nodes, optionally via joint consensus.
    Reconfigure, DurationSemantics::Deadline, {
        /// The membership changes to request, in order.
        changes: Infallible => Vec<ConfChange>,
        /// Whether to force joint consensus even if only one node changes.
        transition: Infallible => ConfTransition,
    }

    /// Transfers leadership to a specific node.
    Transfer, DurationSemantics::Deadline, {
        /// The node that should become leader.
        to: Infallible => NodeId = members::TransferTarget,
    }

    /// Requests a random membership change that is valid for the current configuration.
    Membership, DurationSemantics::Deadline, {
        /// The kind of change and its constraints.
        change: MemberChangeDistribution => MemberChange,
    }

    /// Holds back the messages on some links, then delivers them all at once.
    Clog, DurationSemantics::Lasting, {
        /// The links to clog.
        shape: Vec<LinkSelector> => LinkSelector = shape::Shapes<false>,
        /// Whether messages that are already in flight when the clog starts are held too.
        in_flight: bool => bool = links::InFlight,
    }

    /// Holds back the one message whose `msg.send` event triggered the fault, then delivers it.
    Hold, DurationSemantics::Lasting, {
        /// Whether the message is delivered on time and a duplicate is held instead.
        copy: bool => bool = links::HoldsCopy,
    }

    /// Repeatedly cuts and heals the same links.
    Flap, DurationSemantics::Lasting, {
        /// The links to cut.
        shape: Vec<LinkSelector> => LinkSelector = shape::Shapes<false>,
        /// The length of each cut period and each healed period, in nanoseconds.
        period: (Nanos, Nanos) => Nanos = links::Period,
    }

    /// Suspends a node's process, like SIGSTOP. Its inputs queue up until it resumes.
    Pause, DurationSemantics::Lasting, {
        /// The node to pause.
        target: Vec<FaultTarget> => FaultTarget,
        /// Whether the node then receives its backlog one input at a time, instead of all at once.
        gradual: Ppm => bool = process::Gradual,
    }

    /// Crashes a node repeatedly, often while it is still recovering.
    CrashLoop, DurationSemantics::Lasting, {
        /// The node to crash.
        target: Vec<FaultTarget> => FaultTarget,
        /// Whether the node loses power, is killed or stops gracefully.
        how: Vec<CrashMode> => CrashMode = process::How,
        /// The range from which each uptime and downtime is sampled, in nanoseconds.
        up: (Nanos, Nanos) => (Nanos, Nanos) = process::UpTime,
    }

    /// Kills a node permanently. It is not restarted, even when all other faults end.
    Destroy, DurationSemantics::Instant, {
        /// The node to destroy. A node that is named explicitly may already be down.
        target: Vec<FaultTarget> => FaultTarget,
    }

    /// Restarts a node with different settings.
    Restart, DurationSemantics::Downtime, {
        /// The node to restart.
        target: Vec<FaultTarget> => FaultTarget,
        /// Whether the node loses power, is killed or stops gracefully.
        how: Vec<CrashMode> => CrashMode = process::How,
        /// The settings that apply after the restart.
        setup: RestartSettingChoices => ConfigOverrides,
    }

    /// Makes a node's clock run fast or slow.
    Drift, DurationSemantics::Lasting, {
        /// The node whose clock drifts.
        target: Vec<FaultTarget> => FaultTarget,
        /// The minimum and maximum drift, in parts per million. Both are below one million.
        rate: (Ppm, Ppm) => (Ppm, Ppm) = clock::Rate,
        /// Whether the clock may run fast, slow or either. Each affected clock picks one of the
        /// listed directions at random.
        directions: Vec<ClockSkewDirection> => Vec<ClockSkewDirection> = clock::Directions,
    }

    /// Moves a node's clock forward or backward.
    Jump, DurationSemantics::Instant, {
        /// The node whose clock jumps.
        target: Vec<FaultTarget> => FaultTarget,
        /// The minimum and maximum size of the jump, in nanoseconds.
        by: (Nanos, Nanos) => (Nanos, Nanos) = clock::Distance,
        /// Whether the clock may jump forward, backward or either. Each affected clock picks one of
        /// the listed directions at random.
        directions: Vec<ClockSkewDirection> => Vec<ClockSkewDirection> = clock::Directions,
    }

    /// Pauses clients, changes their request rate, or directs them to one node.
    Load, DurationSemantics::Lasting, {
        /// The affected clients and their new behavior.
        orders: Infallible => LoadChange,
    }

    /// Prevents a node's timers from firing.
    TickStall, DurationSemantics::Lasting, {
        /// The node whose timers stall.
        target: Vec<FaultTarget> => FaultTarget,
    }

    /// Runs one of a server's background tasks, such as a compaction, from the operator's machine.
    Task, DurationSemantics::Instant, {
        /// The name of the task.
        name: String => String = task::TaskName,
        /// The node that the task concerns.
        target: Vec<FaultTarget> => FaultTarget,
    }

    /// Holds one thread at a file operation or a function, or delays its wake-ups, while the others run on.
    ThreadStall, DurationSemantics::Lasting, {
        /// The node whose thread stalls.
        target: Vec<FaultTarget> => FaultTarget,
        /// The position of the operation, entry or handover among those from now on, from 1.
        call: (u64, u64) => u64 = process::StalledCall,
        /// The name of a function, or [`ANY_FUNCTION`](ThreadStall::ANY_FUNCTION). `None` stalls a
        /// thread at a file operation.
        function: Option<String> => Option<String> = process::StalledFunction,
        /// The delay of each of the thread's wake-ups, in nanoseconds. `None` holds the thread instead.
        late: Option<(Nanos, Nanos)> => Option<Nanos> = process::Late,
    }
}

impl ThreadStall {
    /// The name that stands for a random sample of a server's functions.
    pub const ANY_FUNCTION: &str = "*";
}

/// Static metadata about one kind of fault.
#[derive(Clone, Copy, Debug)]
pub struct FaultSpec {
    /// The kind, whose name is its key under `[[fault]]` and `[[swarm]]`.
    pub kind: FaultKind,
    /// A one-line description of the fault.
    pub description: &'static str,
    /// Whether this kind can be generated randomly, under `[[swarm]]`.
    pub supports_swarm: bool,
    /// Returns the names of this fault's subtypes, such as the shapes of a partition. Sweeps report
    /// coverage separately for each subtype. Many kinds of fault have no subtypes.
    pub variants: fn() -> Vec<&'static str>,
    pub(crate) timing: DurationSemantics,
    /// The TOML keys that must be present, grouped by field. Element 0 applies to `[[swarm]]`
    /// entries and element 1 to `[[fault]]` entries.
    required_keys: [&'static [&'static [&'static str]]; 2],
    /// Returns the TOML keys that only this kind of fault accepts, each with its JSON schema.
    keys: fn(supports_swarm: bool) -> Vec<(&'static str, Json)>,
    read_range: fn(&mut Reader, Table<'_>) -> Option<FaultDistribution>,
    read: fn(&mut Reader, Table<'_>) -> Option<Fault>,
}

impl FaultSpec {
    fn from_name(name: &str) -> &'static FaultSpec {
        let spec = FAULTS.iter().find(|spec| spec.kind.name() == name);
        spec.expect("the fault name was validated")
    }

    /// Returns the names of the fault kinds. If `is_swarm` is true, only the kinds that can be
    /// generated randomly are included.
    fn names(is_swarm: bool) -> Vec<&'static str> {
        FAULTS
            .iter()
            .filter(|spec| spec.supports_swarm || !is_swarm)
            .map(|spec| spec.kind.name())
            .collect()
    }
}

impl Fault {
    /// Returns `true` if the fault stays active for its duration and then has to be undone. Other
    /// faults, such as crashes, are one-time actions.
    #[must_use]
    pub fn has_duration(&self) -> bool {
        match self {
            Fault::Disk(disk) => disk.fault.kind.has_duration(),
            other => other.timing() == DurationSemantics::Lasting,
        }
    }

    /// Returns the links that a network fault selects, or `None` if it applies to all links or is
    /// not a network fault.
    #[must_use]
    pub fn link_selector(&self) -> Option<&LinkSelector> {
        match self {
            Fault::Partition(Partition { shape })
            | Fault::Clog(Clog { shape, .. })
            | Fault::Flap(Flap { shape, .. }) => Some(shape),
            Fault::Links(Links { shape, .. }) => shape.as_ref(),
            _ => None,
        }
    }

    /// Returns a mutable reference to a network fault's link selector, if it has one.
    pub fn link_selector_mut(&mut self) -> Option<&mut LinkSelector> {
        match self {
            Fault::Partition(Partition { shape })
            | Fault::Clog(Clog { shape, .. })
            | Fault::Flap(Flap { shape, .. }) => Some(shape),
            Fault::Links(Links { shape, .. }) => shape.as_mut(),
            _ => None,
        }
    }

    /// Replaces a symbolic target, such as the leader, with `node`.
    pub fn pin_target(&mut self, node: NodeId) {
        // A shape that lists the ends of its links has several targets, which one node can't replace.
        if self.link_selector().is_some_and(|shape| !shape.endpoints().is_empty()) {
            return;
        }

        for target in self.targets_mut() {
            *target = FaultTarget::Node(node);
        }
    }

    /// Returns `true` if the fault acts on the message or the nodes of the event that triggers it.
    #[must_use]
    pub fn needs_trigger(&self) -> bool {
        matches!(self, Fault::Hold(_))
            || self.clone().targets_mut().iter().any(|target| target.needs_trigger())
    }

    /// Returns the clients that the fault refers to by name.
    #[must_use]
    pub fn referenced_clients(&self) -> Vec<ClientId> {
        match self {
            Fault::Load(Load { orders }) => orders.clients.clone(),
            other => other.link_selector().map(LinkSelector::clients).unwrap_or_default(),
        }
    }

    /// Returns the reason why an `until` condition cannot end this fault, or `None` if it can.
    fn why_until_is_invalid(&self) -> Option<&'static str> {
        match self {
            Fault::Crash(_) | Fault::Restart(_) => None,
            Fault::Disk(disk) if disk.fault.kind == DiskFaultKind::Stall => Some(
                "the length of a disk stall must be known when it starts; set the `for` key \
                     instead",
            ),
            Fault::Clog(Clog { in_flight: false, .. }) => Some("requires `in-flight = true`"),
            other if other.has_duration() => None,
            _ => Some("this fault is instantaneous, so there is nothing to end"),
        }
    }
}
