//! A scenario, resolved: every option has a value, times are nanoseconds, probabilities are
//! integers per million. What people write is TOML or JSON, see the parser.

mod draw;

use std::collections::BTreeMap;

pub use squall_sim::{DiskOptions, NetworkOptions, Quality as LinkFault};
use squall_system::options;
pub use squall_system::options::{Delay, Ppm};
use squall_system::options::{INT_MAX, Kind, MILLI, SECOND};
use squall_system::{Nanos, NodeSet, NodeSettings, OptionValues, PortableSettings};
use squall_trace::Situation;

use crate::expect::{Expect, RecoveryBounds};
use crate::faults::{LinkOptions, ScriptedFault, Swarm};
use crate::parse::form::{Choice, Nodes, section};
use crate::workload::Workload;
pub use draw::Draw;

/// A world, a cluster, what its clients do, which faults happen, and what is expected of it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Scenario {
    /// Its name: the stem of its file.
    pub name: String,
    /// What it shows, in a sentence or two.
    pub about: String,
    /// The semantics of the nodes.
    pub profile: Profile,
    /// The mistake planted in the program under test, by its id. The program knows which ones there
    /// are.
    pub flaw: Option<String>,
    /// The program under test, by its name, if it is not the first one that the testing program
    /// knows.
    pub sut: Option<String>,
    /// The nodes and clients that take part.
    pub cluster: ClusterOptions,
    /// The portable settings in the `[node]` table.
    pub node: PortableSettings,
    /// The other keys of the `[node]` table, which only some systems declare.
    pub system_options: OptionValues,
    /// What the clients do.
    pub workload: Workload,
    /// The network when no fault is on.
    pub net: NetworkOptions,
    /// Links that are other than the rest of the network.
    pub links: Vec<LinkOptions>,
    /// The disks when no fault is on.
    pub disk: DiskOptions,
    /// How much the nemesis may take away at the same time.
    pub budget: Budget,
    /// What each seed draws of the scenario itself.
    pub draws: Vec<Draw>,
    /// Random faults: each seed draws from these.
    pub swarm: Vec<Swarm>,
    /// Scripted faults.
    pub faults: Vec<ScriptedFault>,
    /// Situations that a sweep must have seen.
    pub require: Vec<Situation>,
    /// How long a run takes, and when it is given up.
    pub limits: Limits,
    /// How a run is expected to end.
    pub expect: Expect,
    /// How long recoveries may take, over a sweep.
    pub recovery: RecoveryBounds,
    /// Checks that need not be exercised, each with the reason.
    pub excuse: BTreeMap<String, String>,
}

squall_system::named! {
    /// The semantics of the nodes.
    #[derive(Default)]
    pub enum Profile {
        /// Those of this project.
        #[default]
        Correct = "correct",
        /// Those of etcd's raftexample in 2018: acknowledged when proposed, read from the local map,
        /// snapshot file noted in the log before it is durable, no sessions.
        Raftexample = "raftexample",
    }
}

section! {
    /// The nodes and clients that take part.
    pub struct ClusterOptions {
        /// How many voters the cluster has at first: `n1`, `n2` and so on.
        pub nodes: u64 = 5, Nodes(1..=63);
        /// How many learners the cluster has at first. Their ids follow those of the voters.
        pub learners: u64 = 0, Nodes(0..=62);
        /// How many nodes are no members at first and can be added. Their ids follow those of the
        /// learners. Such a node starts, with an empty disk, when a fault first adds it.
        pub spares: u64 = 0, Nodes(0..=62);
        /// How many clients there are: `c1`, `c2` and so on.
        pub clients: u64 = 5, Kind::Int(0, 10_000);
        /// Bytes per second that a node encodes or decodes, in messages and files; it does nothing else
        /// meanwhile. Default: any number.
        pub cpu_bandwidth: Option<u64> = None, Kind::Bound(1_000, 1 << 40);
    }
}

options! {
    /// How much the faults may take away. A fault that would exceed it does nothing.
    pub struct Budget {
        /// How many nodes may be down, stopped or cut off from a majority at the same time.
        pub unavailable: Option<u64> = None, Kind::Bound(0, NodeSet::MAX);
        /// How many nodes may lose durable data in the whole run. A node that notices its loss
        /// stays down. A node that may not notice it is kept down, unless `silent-loss` lets it
        /// return.
        pub data_loss: u64 = 0, Kind::Int(0, NodeSet::MAX);
        /// How many nodes may return and take part although they may have lost something that they
        /// had promised. No Raft survives that (*Raft §5.1: stable storage*).
        pub silent_loss: u64 = 0, Kind::Int(0, NodeSet::MAX);
    }
}

section! {
    /// How long a run takes, and when it is given up.
    pub struct Limits {
        /// How long clients work and faults happen.
        pub storm: Nanos = 8 * SECOND, Kind::Duration(MILLI);
        /// After the storm, when `heal` is done: how long the cluster may take to elect a leader,
        /// to commit and to converge.
        pub settle: Nanos = 10 * SECOND, Kind::Duration(MILLI);
        /// What is healed after the storm.
        pub heal: Heal = Heal::All, Choice::new("heal");
        /// How long clients may be without an answer during the storm while a quorum is up,
        /// connected and undisturbed. It is at least twelve election timeouts. 0: there is no such
        /// limit.
        pub available_within: Nanos = 3 * SECOND, Kind::Duration(0);
        /// The most events of a run. A run that reaches it is inconclusive. Default: 500 000 for
        /// each second of the storm, at least 5 000 000.
        pub events_max: u64 = Limits::events_max_of(8 * SECOND), Kind::Int(1, INT_MAX);
        /// The most steps of a run: messages, timers and whatever else was due. A run that reaches
        /// it is inconclusive, after the same event on every machine. Default: ten for each event.
        pub steps_max: u64 = Limits::steps_max_of(8 * SECOND), Kind::Int(1, INT_MAX);
        /// The most configurations that the linearizability check may visit. A check that reaches
        /// it is inconclusive.
        pub check_max: u64 = 5_000_000, Kind::Int(1, INT_MAX);
        /// Chance that the order of the log may prove the clients' history linearizable. Such a
        /// proof is quicker, and can only confirm. The other runs are judged without it, so that it
        /// hides nothing.
        pub witness: Ppm = 900_000, Kind::Chance;
        /// Whether the run ends at its first violation: an answer that cannot be explained, or a
        /// broken invariant.
        pub stop_on_violation: bool = false, Kind::Flag;
    }
}

impl Limits {
    /// The events of a run with a storm of this length, unless a scenario says otherwise. A busy
    /// cluster of seven records about 20 000 a second.
    pub(crate) fn events_max_of(storm: Nanos) -> u64 {
        (storm.div_ceil(SECOND) * 500_000).max(5_000_000)
    }

    /// The steps likewise.
    pub(crate) fn steps_max_of(storm: Nanos) -> u64 {
        Limits::events_max_of(storm) * 10
    }
}

squall_system::named! {
    /// What is healed after the storm.
    #[derive(Default)]
    pub enum Heal {
        /// Everything: every node is up and hears every other.
        #[default]
        All = "all",
        /// A quorum, drawn, of the configuration in force. The other nodes stay as they are for ever
        /// if they are down, and are cut off for ever if they are up.
        Quorum = "quorum",
    }
}

impl Scenario {
    /// Returns the settings from which a system under test builds its configuration.
    #[must_use]
    pub fn node_settings(&self) -> NodeSettings {
        let mut settings = NodeSettings::default();
        settings.portable = self.node;
        settings.read_mode = self.workload.read;
        settings.profile = (self.profile != Profile::default()).then(|| self.profile.name());
        settings.options = self.system_options.clone();
        settings
    }

    /// What an entry of `[[swarm]]` is called among the knobs: its kind, with a number if it is
    /// not the first of its kind.
    ///
    /// # Panics
    ///
    /// If there is no such entry.
    #[must_use]
    pub fn knob(&self, entry: usize) -> String {
        let kind = self.swarm[entry].fault.kind();
        let earlier = &self.swarm[..entry];
        match earlier.iter().filter(|other| other.fault.kind() == kind).count() {
            0 => kind.to_owned(),
            before => format!("{kind}-{}", before + 1),
        }
    }
}
