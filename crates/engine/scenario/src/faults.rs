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
use declare::faults;
pub use declare::{ShownBy, Timing};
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

const NETWORK: &str = "crates/engine/sim/tests/network.rs";
const CUTS: &str = "crates/engine/sim/src/partition.rs";
const TIMES: &str = "crates/systems/tests/tests/integration/storm/times.rs";
const CLIENTS: &str = "crates/systems/tests/tests/integration/storm/clients.rs";
const NODES: &str = "crates/systems/tests/tests/integration/storm/nodes.rs";
const STOPS: &str = "crates/systems/tests/tests/integration/storm/stops.rs";
const MEMBERS: &str = "crates/engine/testbed/src/nemesis/members.rs";

faults! { $
    /// cuts links: groups, pairs, from and to, halves, bridge, majority-ring, pair, one-way, isolate-, mute-, deaf-
    Partition = "partition", Timing::Lasting, shown by [
        CUTS: "groups_hear_themselves_and_the_groupless_nobody",
        CUTS: "isolation_is_muteness_with_deafness",
        CUTS: "in_a_ring_each_hears_another_majority",
        CUTS: "a_bridge_hears_both_sides",
        CUTS: "all_others_hear_both_of_a_pair",
        TIMES: "one_way_cuts_one_directed_link",
    ], {
        /// Which links.
        shape: Vec<Shape> => Shape = shape::Shapes<true>,
    }

    /// a node loses power, is killed or is stopped, at any time or at one of its effects; then it restarts
    Crash = "crash", Timing::Downtime, shown by [
        "crates/engine/sim/tests/disk_model/main.rs": "losses_of_power_take_their_share",
        NODES: "a_kill_loses_no_byte",
        STOPS: "a_stopped_node_answers_what_waits_and_comes_back",
        NODES: "a_crash_falls_on_the_effect_that_was_asked_for",
    ], {
        /// Which node.
        target: Vec<Target> => Target,
        /// How it ends.
        how: Vec<CrashHow> => CrashHow,
        /// On which of its effects.
        point: EffectRange => CrashPoint,
    }

    /// links, for some or all messages, get another delay, loss, duplication, order, damage or bandwidth
    Links = "links", Timing::Lasting, shown by [
        NETWORK: "the_last_quality_decides_field_by_field",
        NETWORK: "loss_takes_its_share",
        NETWORK: "duplication_takes_its_share",
        NETWORK: "reordering_holds_its_share_back",
        NETWORK: "damage_takes_its_share_and_flips_few_bits",
        NETWORK: "a_full_send_buffer_drops",
        NETWORK: "a_quality_turns_datagrams_into_a_stream",
        NETWORK: "a_quality_concerns_its_links_and_kinds",
    ], {
        /// What changes.
        quality: LinkRange => LinkFault,
        /// Which links; `None`: all, those of clients too.
        shape: Vec<Shape> => Option<Shape> = place::SomeLinks,
        /// Which kinds of message; all if empty.
        kinds: Vec<MessageKind> => Vec<MessageKind>,
    }

    /// the disk of a node fails or loses data, within [budget]
    Disk = "disk", Timing::Lasting, shown by [
        "crates/systems/tests/tests/integration/disks.rs": "every_fault_of_a_disk_strikes",
    ], {
        /// Whose disk.
        target: Vec<Target> => Target,
        /// What happens to it.
        fault: Vec<DiskFaultOptions> => DiskFaultOptions,
    }

    /// adds, promotes, demotes or removes nodes; jointly if asked
    Reconfigure = "reconfigure", Timing::Deadline, shown by [
        "crates/systems/node/tests/cluster.rs": "scripts",
    ], {
        /// What changes, in order.
        changes: Infallible => Vec<ConfChange>,
        /// In one step or jointly.
        transition: Infallible => Transition,
    }

    /// hands leadership to another node
    Transfer = "transfer", Timing::Deadline, shown by ["crates/systems/node/tests/cluster.rs": "scripts"], {
        /// The node that is to lead.
        to: Infallible => NodeId = reconfigure::NextLeader,
    }

    /// a random change of the members that makes sense at that moment
    Membership = "membership", Timing::Deadline, shown by [
        MEMBERS: "every_kind_makes_a_change_and_none_leaves_the_bounds",
    ], {
        /// Which change.
        change: MemberRange => MemberChange,
    }

    /// links hold their messages, and then deliver them all at once
    Clog = "clog", Timing::Lasting, shown by [TIMES: "a_clogged_link_bursts"], {
        /// Which links.
        shape: Vec<Shape> => Shape = shape::Shapes<false>,
    }

    /// a partition that comes and goes
    Flap = "flap", Timing::Lasting, shown by [TIMES: "a_flapping_partition_comes_and_goes"], {
        /// Which links.
        shape: Vec<Shape> => Shape = shape::Shapes<false>,
        /// How long it is on, and then off.
        period: (Nanos, Nanos) => Nanos = links::Period,
    }

    /// a process is stopped and continues later; what arrives meanwhile waits
    Pause = "pause", Timing::Lasting, shown by [
        TIMES: "a_paused_node_does_nothing_until_it_goes_on",
    ], {
        /// Which node.
        target: Vec<Target> => Target,
    }

    /// a node crashes again and again, often while it recovers
    CrashLoop = "crash-loop", Timing::Lasting, shown by [
        NODES: "a_crash_loop_crashes_again_and_ends",
    ], {
        /// Which node.
        target: Vec<Target> => Target,
        /// How it ends.
        how: Vec<CrashHow> => CrashHow,
        /// How long it is up each time, and down: shortest and longest.
        up: (Nanos, Nanos) => (Nanos, Nanos) = process::UpTime,
    }

    /// a node restarts with other options
    Restart = "restart", Timing::Downtime, shown by [NODES: "a_restart_brings_another_setup"], {
        /// Which node.
        target: Vec<Target> => Target,
        /// How it ends.
        how: Vec<CrashHow> => CrashHow,
        /// The options with which it comes back.
        setup: SetupChoices => Setup,
    }

    /// a clock runs fast or slowly
    Drift = "drift", Timing::Lasting, shown by [
        TIMES: "a_drifting_clock_shows_another_time_and_ticks_at_its_rate",
    ], {
        /// Whose clock.
        target: Vec<Target> => Target,
        /// How much faster or slower: least and most, below a million.
        rate: (Ppm, Ppm) => (Ppm, Ppm) = clock::Rate,
        /// Faster, slower, or either.
        directions: Vec<Direction> => Vec<Direction>,
    }

    /// a clock jumps ahead or back
    Jump = "jump", Timing::Instant, shown by [TIMES: "a_clock_jumps_ahead_and_back"], {
        /// Whose clock.
        target: Vec<Target> => Target,
        /// How far: least and most.
        by: (Nanos, Nanos) => (Nanos, Nanos) = clock::Distance,
        /// Ahead, behind, or either.
        directions: Vec<Direction> => Vec<Direction>,
    }

    /// clients pause, go at another pace, or ask one node
    Load = "load", Timing::Lasting, shown by [
        CLIENTS: "a_lull_is_quiet_and_a_rush_is_not",
        CLIENTS: "clients_ask_the_node_that_they_are_given",
    ], {
        /// Which clients, and what they do.
        orders: Infallible => Orders,
    }

    /// the timers of a node do not fire
    TickStall = "tick-stall", Timing::Lasting, shown by [TIMES: "stalled_ticks_do_not_come"], {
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
    /// The tests that show what it does to a message, a node or a reader.
    pub shown_by: &'static [ShownBy],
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
