//! The faults that a scenario can inject.
//!
//! Every kind of fault is declared once, in the `faults!` invocation in this module. A declaration
//! gives the fault's scenario key, its description and its fields. The type of each field defines
//! how it is parsed, serialized, described in the schema and sampled.
//!
//! Each kind has two representations. A [`Fault`] is one concrete occurrence, as written under
//! `[[fault]]`. A [`FaultRange`] is the distribution that occurrences are sampled from, as written
//! under `[[swarm]]`.
//!
//! The behavior of the faults is implemented by the nemesis in `squall-testbed`, which fails to
//! compile if a kind is missing.

mod clock;
mod declare;
mod disk;
pub(crate) mod ends;
mod entry;
mod links;
mod load;
mod members;
mod part;
mod place;
mod process;
mod reconfigure;
mod setup;
mod shape;
mod target;
mod when;

use std::convert::Infallible;

use serde_json::{Value as Json, json};
use squall_sim::{Quality as LinkFault, Stream};
use squall_system::{ConfChange, MessageKind, Nanos, NodeId, Setup, Transition};

use crate::parse::reader::{Reader, Table};
pub use clock::Direction;
pub use declare::Timing;
use declare::faults;
pub use disk::{DiskFaultKind, DiskFaultOptions, Loss};
pub use entry::{ScriptedFault, Swarm, fault_document};
pub(crate) use entry::{fault_schema, scripted, swarm, swarm_document, swarm_schema};
pub use links::LinkRange;
pub use load::{NewPace, Orders};
pub use members::{MemberChange, MemberKind, MemberRange, VoterBounds};
pub use part::Strengths;
use part::{Part, part};
pub use place::LinkOptions;
pub use process::{CRASH_EFFECTS, CrashHow, CrashPoint, EffectClass, EffectRange, EffectStage};
pub use setup::SetupChoices;
pub use shape::Shape;
use squall_system::options::Ppm;
pub use target::Target;
pub use when::{Trigger, When};

faults! { $
    /// Cuts the network links selected by a shape or by explicit nodes.
    Partition = "partition", Timing::Lasting, {
        /// The links to cut.
        shape: Vec<Shape> => Shape = shape::Shapes<true>,
    }

    /// Cuts a node's power, kills it or stops it gracefully, and restarts it later.
    Crash = "crash", Timing::Downtime, {
        /// The node to crash.
        target: Vec<Target> => Target,
        /// Whether the node loses power, is killed or stops gracefully.
        how: Vec<CrashHow> => CrashHow,
        /// Whether the crash happens immediately or at one of the node's next effects.
        point: EffectRange => CrashPoint,
    }

    /// Changes the delay, loss, duplication, ordering, corruption or bandwidth of links.
    Links = "links", Timing::Lasting, {
        /// The link conditions to override.
        quality: LinkRange => LinkFault,
        /// The affected links. `None` selects all links, including those of clients.
        shape: Vec<Shape> => Option<Shape> = place::SomeLinks,
        /// The affected message types. An empty list selects all of them.
        kinds: Vec<MessageKind> => Vec<MessageKind>,
    }

    /// Makes a node's disk fail, slow down or lose data, within the fault budget.
    Disk = "disk", Timing::Lasting, {
        /// The node whose disk is affected.
        target: Vec<Target> => Target,
        /// The kind of disk fault and its parameters.
        fault: Vec<DiskFaultOptions> => DiskFaultOptions,
    }

    /// Adds, promotes, demotes or removes specific nodes, optionally via joint consensus.
    Reconfigure = "reconfigure", Timing::Deadline, {
        /// The membership changes to request, in order.
        changes: Infallible => Vec<ConfChange>,
        /// Whether to use joint consensus even for a single change.
        transition: Infallible => Transition,
    }

    /// Transfers leadership to a specific node.
    Transfer = "transfer", Timing::Deadline, {
        /// The node that should become leader.
        to: Infallible => NodeId = reconfigure::NextLeader,
    }

    /// Requests a random membership change that is valid for the current configuration.
    Membership = "membership", Timing::Deadline, {
        /// The kind of change and its constraints.
        change: MemberRange => MemberChange,
    }

    /// Holds back the messages on some links, then delivers them all at once.
    Clog = "clog", Timing::Lasting, {
        /// The links to clog.
        shape: Vec<Shape> => Shape = shape::Shapes<false>,
    }

    /// Repeatedly cuts and heals the same links.
    Flap = "flap", Timing::Lasting, {
        /// The links to cut.
        shape: Vec<Shape> => Shape = shape::Shapes<false>,
        /// The length of each cut interval and each healed interval, in nanoseconds.
        period: (Nanos, Nanos) => Nanos = links::Period,
    }

    /// Suspends a node's process, like SIGSTOP. Its inputs queue up until it resumes.
    Pause = "pause", Timing::Lasting, {
        /// The node to pause.
        target: Vec<Target> => Target,
    }

    /// Crashes a node repeatedly, often while it is still recovering.
    CrashLoop = "crash-loop", Timing::Lasting, {
        /// The node to crash.
        target: Vec<Target> => Target,
        /// Whether the node loses power, is killed or stops gracefully.
        how: Vec<CrashHow> => CrashHow,
        /// The range from which each uptime and downtime is sampled, in nanoseconds.
        up: (Nanos, Nanos) => (Nanos, Nanos) = process::UpTime,
    }

    /// Restarts a node with different settings.
    Restart = "restart", Timing::Downtime, {
        /// The node to restart.
        target: Vec<Target> => Target,
        /// Whether the node loses power, is killed or stops gracefully.
        how: Vec<CrashHow> => CrashHow,
        /// The settings that apply after the restart.
        setup: SetupChoices => Setup,
    }

    /// Makes a node's clock run fast or slow.
    Drift = "drift", Timing::Lasting, {
        /// The node whose clock drifts.
        target: Vec<Target> => Target,
        /// The minimum and maximum drift, in parts per million. Both are below one million.
        rate: (Ppm, Ppm) => (Ppm, Ppm) = clock::Rate,
        /// The allowed directions. Each affected clock picks one at random.
        directions: Vec<Direction> => Vec<Direction>,
    }

    /// Moves a node's clock forward or backward.
    Jump = "jump", Timing::Instant, {
        /// The node whose clock jumps.
        target: Vec<Target> => Target,
        /// The minimum and maximum size of the jump, in nanoseconds.
        by: (Nanos, Nanos) => (Nanos, Nanos) = clock::Distance,
        /// The allowed directions. Each affected clock picks one at random.
        directions: Vec<Direction> => Vec<Direction>,
    }

    /// Pauses clients, changes their request rate, or directs them to one node.
    Load = "load", Timing::Lasting, {
        /// The affected clients and their new behavior.
        orders: Infallible => Orders,
    }

    /// Prevents a node's timers from firing.
    TickStall = "tick-stall", Timing::Lasting, {
        /// The node whose timers stall.
        target: Vec<Target> => Target,
    }
}

/// Static metadata about one kind of fault.
#[derive(Clone, Copy, Debug)]
pub struct FaultKind {
    /// The key that selects this kind under `[[fault]]` and `[[swarm]]`.
    pub name: &'static str,
    /// A one-line description of the fault.
    pub about: &'static str,
    /// Whether this kind can be generated randomly, under `[[swarm]]`.
    pub is_drawn: bool,
    /// Returns the names of the variants that sweeps track separately, such as partition shapes.
    /// Many kinds have none.
    pub variants: fn() -> Vec<&'static str>,
    pub(crate) timing: Timing,
    /// The required keys of each field: first for `[[swarm]]`, then for `[[fault]]`.
    needs: [&'static [&'static [&'static str]]; 2],
    /// Returns the keys that are specific to this kind, with their schemas.
    keys: fn(is_drawn: bool) -> Vec<(&'static str, Json)>,
    read_range: fn(&mut Reader, Table<'_>) -> Option<FaultRange>,
    read: fn(&mut Reader, Table<'_>) -> Option<Fault>,
}

impl FaultKind {
    fn named(name: &str) -> &'static FaultKind {
        FAULTS.iter().find(|kind| kind.name == name).expect("the fault name was validated")
    }

    /// Returns the names of all kinds, or only of those that `[[swarm]]` supports.
    fn names(is_drawn: bool) -> Vec<&'static str> {
        FAULTS.iter().filter(|kind| kind.is_drawn || !is_drawn).map(|kind| kind.name).collect()
    }
}

impl Fault {
    /// Returns `true` if the fault stays active for its duration and then has to be undone. Other
    /// faults, such as crashes, are one-time actions.
    #[must_use]
    pub fn is_lasting(&self) -> bool {
        match self {
            Fault::Disk(disk) => disk.fault.kind.is_lasting(),
            other => FaultKind::named(other.kind()).timing == Timing::Lasting,
        }
    }
}
