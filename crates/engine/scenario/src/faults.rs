//! What can happen to a cluster: every kind of fault, declared once.
//!
//! An entry is all that scenarios know of a fault: its key, what it does, the tests that show it, and
//! its fields. Each field has a type by family in [`shape`], [`links`], [`process`], [`disk`],
//! [`clock`], [`members`] and [`reconfigure`], which knows how it is read, written, described and drawn. What a fault
//! does to the world is in the testbed's nemesis, which does not compile without it.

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
    /// cuts links: groups, pairs, from and to, halves, bridge, majority-ring, pair, one-way, isolate-, mute-, deaf-
    Partition = "partition", Timing::Lasting, {
        /// Which links.
        shape: Vec<Shape> => Shape = shape::Shapes<true>,
    }

    /// a node loses power, is killed or is stopped, at any time or at one of its effects; then it restarts
    Crash = "crash", Timing::Downtime, {
        /// Which node.
        target: Vec<Target> => Target,
        /// How it ends.
        how: Vec<CrashHow> => CrashHow,
        /// On which of its effects.
        point: EffectRange => CrashPoint,
    }

    /// links, for some or all messages, get another delay, loss, duplication, order, damage or bandwidth
    Links = "links", Timing::Lasting, {
        /// What changes.
        quality: LinkRange => LinkFault,
        /// Which links; `None`: all, those of clients too.
        shape: Vec<Shape> => Option<Shape> = place::SomeLinks,
        /// Which kinds of message; all if empty.
        kinds: Vec<MessageKind> => Vec<MessageKind>,
    }

    /// the disk of a node fails or loses data, within [budget]
    Disk = "disk", Timing::Lasting, {
        /// Whose disk.
        target: Vec<Target> => Target,
        /// What happens to it.
        fault: Vec<DiskFaultOptions> => DiskFaultOptions,
    }

    /// adds, promotes, demotes or removes nodes; jointly if asked
    Reconfigure = "reconfigure", Timing::Deadline, {
        /// What changes, in order.
        changes: Infallible => Vec<ConfChange>,
        /// In one step or jointly.
        transition: Infallible => Transition,
    }

    /// hands leadership to another node
    Transfer = "transfer", Timing::Deadline, {
        /// The node that is to lead.
        to: Infallible => NodeId = reconfigure::NextLeader,
    }

    /// a random change of the members that makes sense at that moment
    Membership = "membership", Timing::Deadline, {
        /// Which change.
        change: MemberRange => MemberChange,
    }

    /// links hold their messages, and then deliver them all at once
    Clog = "clog", Timing::Lasting, {
        /// Which links.
        shape: Vec<Shape> => Shape = shape::Shapes<false>,
    }

    /// a partition that comes and goes
    Flap = "flap", Timing::Lasting, {
        /// Which links.
        shape: Vec<Shape> => Shape = shape::Shapes<false>,
        /// How long it is on, and then off.
        period: (Nanos, Nanos) => Nanos = links::Period,
    }

    /// a process is stopped and continues later; what arrives meanwhile waits
    Pause = "pause", Timing::Lasting, {
        /// Which node.
        target: Vec<Target> => Target,
    }

    /// a node crashes again and again, often while it recovers
    CrashLoop = "crash-loop", Timing::Lasting, {
        /// Which node.
        target: Vec<Target> => Target,
        /// How it ends.
        how: Vec<CrashHow> => CrashHow,
        /// How long it is up each time, and down: shortest and longest.
        up: (Nanos, Nanos) => (Nanos, Nanos) = process::UpTime,
    }

    /// a node restarts with other options
    Restart = "restart", Timing::Downtime, {
        /// Which node.
        target: Vec<Target> => Target,
        /// How it ends.
        how: Vec<CrashHow> => CrashHow,
        /// The options with which it comes back.
        setup: SetupChoices => Setup,
    }

    /// a clock runs fast or slowly
    Drift = "drift", Timing::Lasting, {
        /// Whose clock.
        target: Vec<Target> => Target,
        /// How much faster or slower: least and most, below a million.
        rate: (Ppm, Ppm) => (Ppm, Ppm) = clock::Rate,
        /// Faster, slower, or either.
        directions: Vec<Direction> => Vec<Direction>,
    }

    /// a clock jumps ahead or back
    Jump = "jump", Timing::Instant, {
        /// Whose clock.
        target: Vec<Target> => Target,
        /// How far: least and most.
        by: (Nanos, Nanos) => (Nanos, Nanos) = clock::Distance,
        /// Ahead, behind, or either.
        directions: Vec<Direction> => Vec<Direction>,
    }

    /// clients pause, go at another pace, or ask one node
    Load = "load", Timing::Lasting, {
        /// Which clients, and what they do.
        orders: Infallible => Orders,
    }

    /// the timers of a node do not fire
    TickStall = "tick-stall", Timing::Lasting, {
        /// Whose timers.
        target: Vec<Target> => Target,
    }
}

/// A kind of fault.
#[derive(Clone, Copy, Debug)]
pub struct FaultKind {
    /// Its key under `[[fault]]` and `[[swarm]]`.
    pub name: &'static str,
    /// What it does, in one line.
    pub about: &'static str,
    /// Whether `[[swarm]]` draws it.
    pub is_drawn: bool,
    /// What sets faults of this kind apart, such as the shape of a partition; empty if nothing does.
    pub variants: fn() -> Vec<&'static str>,
    pub(crate) timing: Timing,
    /// The keys that must be there, field by field: in `[[swarm]]`, and in `[[fault]]`.
    needs: [&'static [&'static [&'static str]]; 2],
    /// Its own keys, each with what an editor accepts.
    keys: fn(is_drawn: bool) -> Vec<(&'static str, Json)>,
    read_range: fn(&mut Reader, Table<'_>) -> Option<FaultRange>,
    read: fn(&mut Reader, Table<'_>) -> Option<Fault>,
}

impl FaultKind {
    /// The kind with this name.
    fn named(name: &str) -> &'static FaultKind {
        FAULTS.iter().find(|kind| kind.name == name).expect("the name was checked")
    }

    /// The names of all kinds, or of those that are drawn.
    fn names(is_drawn: bool) -> Vec<&'static str> {
        FAULTS.iter().filter(|kind| kind.is_drawn || !is_drawn).map(|kind| kind.name).collect()
    }
}

impl Fault {
    /// Whether it is on from its beginning to its end. The others happen at once, and what they
    /// began goes on by itself.
    #[must_use]
    pub fn is_lasting(&self) -> bool {
        match self {
            Fault::Disk(disk) => disk.fault.kind.is_lasting(),
            other => FaultKind::named(other.kind()).timing == Timing::Lasting,
        }
    }
}
