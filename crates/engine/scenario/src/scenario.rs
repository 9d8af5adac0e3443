//! The parsed form of a scenario.
//!
//! Every option has a value. Times are in nanoseconds and probabilities in parts per million.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use serde_json::Value;
use squall_system::options::{MAX_INT_OPTION, MILLISECOND, OptionKind, SECOND};
use squall_system::{
    Nanos, NodeId, NodeSet, NodeSettings, OptionValues, PortableSettings, options,
};
use squall_trace::{CoveragePoint, Query, Violation, Wording};

use crate::assertion::Assertion;
use crate::expect::{Expectation, RecoveryBounds};
use crate::faults::{LinkOptions, RandomFaultGenerator, ScriptedFault};
use crate::known_failures::{KnownFailure, OTHER_FAILURES};
use crate::syntax::codec::{Choice, Nodes, section};
use crate::tier::{TierCounts, TierName};
use crate::workload::Workload;

pub use squall_environment::{
    DiskOptions, LinkConditions as LinkFault, NetworkOptions, PathPrefix,
};
pub use squall_system::options::{Delay, Ppm};

/// A test specification: the cluster, its workload, the faults to inject and the expected result.
///
/// Any release may add fields to a scenario and to its tables. Parse a scenario, or build it with
/// `..Default::default()`, and end patterns with `..`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Scenario {
    /// The scenario's name. Defaults to the file stem.
    pub name: String,
    /// A one- or two-sentence description of what the scenario tests.
    pub description: String,
    /// The name of one of the system's behavior profiles. `None` selects its normal behavior.
    pub profile: Option<String>,
    /// The name of the selection of faults that a server's [`sampler`](Self::sampler) draws from.
    pub theme: Option<String>,
    /// The ID of the bug to inject into the system under test, if any. The system validates the ID.
    pub injected_bug: Option<String>,
    /// The name of the system under test. `None` selects the default system.
    pub sut: Option<String>,
    /// The number of nodes and clients in the cluster.
    pub cluster: ClusterOptions,
    /// The node settings that apply to every Raft implementation, from the `[node]` table.
    pub node: PortableSettings,
    /// The settings in the `[node]` table that are specific to a particular system under test.
    pub system_options: OptionValues,
    /// The operations that clients issue.
    pub workload: Workload,
    /// The network conditions in the absence of faults.
    pub net: NetworkOptions,
    /// Permanent overrides of the network conditions for specific links.
    pub links: Vec<LinkOptions>,
    /// The disk behavior in the absence of faults.
    pub disk: DiskOptions,
    /// Limits on the combined damage that faults can cause.
    pub allow: FaultLimits,
    /// The scenario options that vary by seed, from the `[[draw]]` tables. A drawn value replaces
    /// the value of the corresponding field.
    pub draws: Vec<SampledOptions>,
    /// Whether to sample the options that the system under test declares.
    /// [`Scenario::add_declared_options`] adds them to `draws` and clears this flag.
    pub sample_options: bool,
    /// The system's own way to sample its options and faults. It is not serialized, so
    /// `sample_options` stays set until it has run.
    pub sampler: Option<Sampler>,
    /// The generators of random faults.
    pub swarm: Vec<RandomFaultGenerator>,
    /// The scripted faults.
    pub faults: Vec<ScriptedFault>,
    /// The assertions that the events of every run must satisfy.
    pub assertions: Vec<Assertion>,
    /// The coverage points that a sweep must reach.
    pub required_coverage: Vec<CoveragePoint>,
    /// The duration of a run and its resource limits.
    pub limits: Limits,
    /// The expected verdict.
    pub expect: Expectation,
    /// The bugs that are tolerated, from the `[[failure]]` tables.
    pub known_failures: Vec<KnownFailure>,
    /// The bound on recovery times.
    pub recovery: RecoveryBounds,
    /// Reserves room for new fields. Unlike `#[non_exhaustive]`, it allows the `..base` syntax.
    #[doc(hidden)]
    pub _non_exhaustive: (),
}

impl Scenario {
    /// Adds known failures, which replace any with the same names.
    pub fn add_known_failures(&mut self, entries: Vec<KnownFailure>) {
        self.known_failures.retain(|old| entries.iter().all(|entry| entry.name != old.name));
        self.known_failures.extend(entries);
    }

    /// Adds a team's list of known failures to a test that is about the bug in [`expect`](Self::expect).
    ///
    /// An entry that can't match that bug always applies. One that can needs evidence which tells its
    /// own bug apart. Otherwise, a forgotten entry would excuse the very bug that a regression test guards
    /// against. A bug that must occur is never excused, since the list most likely has an entry for it.
    #[doc(hidden)]
    pub fn add_other_bugs(&mut self, mut entries: Vec<KnownFailure>) {
        let expect = &self.expect;
        entries.retain_mut(|entry| {
            if !entry.signatures.iter().any(|known| expect.overlaps(known)) {
                return true;
            }

            // The wording of the bug itself is no evidence.
            let mut wordings = entry.events.iter().map(Query::wording);
            let has_evidence = wordings
                .any(|text| text.is_none() || text != expect.wording.as_ref())
                || !entry.earlier.is_empty() && !entry.is_broad();

            match &expect.wording {
                _ if has_evidence && !expect.must_fail => {}
                Some(wording) => entry.absent.push(wording_filter(wording)),
                None if has_evidence => {
                    let texts = expect.signatures.iter().map(|bug| format!("k:check \"{bug}\""));
                    entry.absent.extend(texts.filter_map(|text| Query::parse(&text).ok()));
                }
                None => return false,
            }
            true
        });
        self.add_known_failures(entries);
    }

    /// Makes the `violations` that [`expect`](Self::expect) is not about known failures. Returns `true`
    /// if the scenario didn't list all of them yet.
    #[doc(hidden)]
    pub fn tolerate<'a>(&mut self, violations: impl IntoIterator<Item = &'a Violation>) -> bool {
        const REASON: &str =
            "The saved run also has this failure. It may be an effect of the same bug.";

        let mut has_grown = false;
        for violation in violations {
            if violation.status.known_as().is_some() || self.expect.allows(violation) {
                continue;
            }

            // The entry covers the failure's other symptoms too, unless that would include the bug.
            let mut signatures = vec![violation.signature.same_failure()];
            if self.expect.overlaps(&signatures[0]) {
                signatures = vec![violation.signature.clone().into()];
            }
            let events = Vec::from_iter(violation.wording().as_ref().map(wording_filter));
            let mut listed = self.known_failures.iter().filter(|entry| entry.is_seen_with_bug());
            if listed.any(|entry| entry.signatures == signatures && entry.events == events) {
                continue;
            }

            let numbered = (2..).map(|number| format!("{OTHER_FAILURES}-{number}"));
            let mut names = std::iter::once(OTHER_FAILURES.to_owned()).chain(numbered);
            let is_free = |name: &String| self.known_failures.iter().all(|old| old.name != *name);
            let name = names.find(is_free).expect("there are enough numbers");
            let entry = KnownFailure { events, ..KnownFailure::new(&name, REASON, signatures) };
            self.known_failures.push(entry);
            has_grown = true;
        }
        has_grown
    }

    /// Returns `true` if a run may pass although it has tested no check.
    ///
    /// Shrinking removes every client operation that a failure doesn't need. For example, the case
    /// of a panic during an election has none, and must still pass once the panic is fixed.
    #[must_use]
    pub fn may_test_nothing(&self) -> bool {
        !self.expect.signatures.is_empty()
    }
}

fn wording_filter(wording: &Wording) -> Query {
    Query::parse(&wording.to_filter()).expect("a wording has no quotes")
}

/// A function that completes a scenario for one seed. Unlike `[[draw]]` and `[[swarm]]` entries, it can
/// make choices that depend on each other.
#[derive(Clone)]
pub struct Sampler(Arc<SampleFn>);

type SampleFn = dyn Fn(&mut Scenario, u64) + Send + Sync;

impl Sampler {
    /// Creates a sampler from a function of the scenario and the seed, which must be deterministic.
    pub fn new(sample: impl Fn(&mut Scenario, u64) + Send + Sync + 'static) -> Self {
        Sampler(Arc::new(sample))
    }

    /// Returns the scenario for a seed, which no longer has a sampler.
    #[must_use]
    pub fn complete(&self, scenario: &Scenario, seed: u64) -> Scenario {
        let mut scenario = Scenario { sampler: None, sample_options: false, ..scenario.clone() };
        (self.0)(&mut scenario, seed);
        scenario
    }
}

impl PartialEq for Sampler {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for Sampler {}

impl fmt::Debug for Sampler {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Sampler")
    }
}

/// The value of the `profile` key that selects a system's normal behavior.
pub(crate) const DEFAULT_PROFILE: &str = "correct";

section! {
    /// The number of nodes and clients in the cluster.
    pub struct ClusterOptions {
        /// The number of initial voters, named `n1`, `n2` and so on.
        pub nodes: u64 = 5, Nodes(1..=63);
        /// The number of initial learners. They are numbered after the voters.
        pub learners: u64 = 0, Nodes(0..=62);
        /// The number of extra nodes that membership changes can add. They are numbered after the
        /// learners, and start with an empty disk when they are first added.
        pub spares: u64 = 0, Nodes(0..=62);
        /// For server binaries: the number of nodes of each tier, as in
        /// { proxy = 2 }. They are numbered after the spares, in alphabetical order of their tiers.
        /// Default: as in the server's description.
        pub tiers: BTreeMap<TierName, u64> = BTreeMap::new(), TierCounts;
        /// The number of clients, named `c1`, `c2` and so on.
        pub clients: u64 = 5, OptionKind::Int(0, 10_000);
        /// The rate at which a node encodes and decodes messages and file data, in bytes per
        /// second. The node is blocked while it does this work. Default: unlimited.
        pub cpu_bandwidth: Option<u64> = None, OptionKind::Limit(1_000, 1 << 40);
        /// The probability that a `buggify!` fault point in the application's code is enabled in a
        /// run. 0 disables all of them.
        pub buggify: Ppm = 250_000, OptionKind::Probability;
    }
}

impl ClusterOptions {
    /// Returns the number of nodes, including learners, spares and the nodes of tiers.
    #[must_use]
    pub fn total_nodes(&self) -> u64 {
        self.raft_nodes() + self.tiers.values().sum::<u64>()
    }

    /// Returns the number of voters, learners and spares.
    #[must_use]
    pub fn raft_nodes(&self) -> u64 {
        self.nodes + self.learners + self.spares
    }

    /// Returns the nodes of all [`tiers`](Self::tiers).
    #[must_use]
    pub fn tier_nodes(&self) -> NodeSet {
        NodeSet::first_n(self.total_nodes()).difference(NodeSet::first_n(self.raft_nodes()))
    }

    /// Returns the nodes of one of the [`tiers`](Self::tiers).
    #[must_use]
    pub fn nodes_of(&self, tier: TierName) -> NodeSet {
        self.tier_nodes().iter().filter(|node| self.tier_of(*node) == Some(tier)).collect()
    }

    /// Returns a node's tier, or `None` if it is a voter, a learner or a spare.
    #[must_use]
    pub fn tier_of(&self, node: NodeId) -> Option<TierName> {
        let position = node.checked_sub(self.raft_nodes() + 1)?;
        let mut tiers = self.tiers.iter().flat_map(|(tier, count)| (0..*count).map(move |_| *tier));
        tiers.nth(position as usize)
    }
}

options! {
    /// Limits on the combined damage that faults can cause. A fault that would exceed a limit is
    /// not injected.
    pub struct FaultLimits {
        /// The maximum number of nodes that can be down, paused or cut off from a majority at the
        /// same time. Default: unlimited.
        pub unavailable: Option<u64> = None, OptionKind::Limit(0, NodeSet::MAX);
        /// The maximum number of nodes that can lose durable data during a run. A node that detects
        /// its data loss refuses to start. If the loss may go undetected, the simulator keeps the
        /// node down, unless `silent-loss` allows it to restart.
        pub data_loss: u64 = 0, OptionKind::Int(0, NodeSet::MAX);
        /// The maximum number of nodes that can rejoin after an undetected loss of durable data.
        /// Raft assumes stable storage (Raft §5.1), so any value above 0 can make a correct system
        /// fail.
        pub silent_loss: u64 = 0, OptionKind::Int(0, NodeSet::MAX);
        /// Whether clocks may drift and jump. Leases assume bounded clock error, so a scenario that
        /// samples the read mode turns this off together with lease reads.
        pub clock_errors: bool = true, OptionKind::Flag, if changed;
        /// Whether `[[swarm]]` faults may duplicate messages. A forwarded write is applied twice if it
        /// has no session, so a scenario that samples `workload.sessions` turns both off together.
        pub duplicates: bool = true, OptionKind::Flag, if changed;
        /// For server binaries: whether faults may start before the cluster has formed, and crash a
        /// node that has never been ready.
        pub first_start: bool = true, OptionKind::Flag, if changed;
        /// A factor that scales the `on` probability of every `[[swarm]]` entry. Vary it with
        /// `[[draw]]` to give some seeds only a few kinds of fault.
        pub swarm_share: Ppm = 1_000_000, OptionKind::Probability, if changed;
    }
}

section! {
    /// The duration of a run and its resource limits.
    pub struct Limits {
        /// The length of the fault phase, during which clients run the workload and faults are
        /// injected.
        pub duration: Nanos = 8 * SECOND, OptionKind::Duration(MILLISECOND);
        /// How long a healthy quorum may go without progress, once it is free of faults, before the
        /// run fails. The effective limit is at least twelve election timeouts. 0 selects 200
        /// election timeouts, and at least 10 s. For a server, it selects `recovery-deadline` from
        /// the description.
        pub recovery_deadline: Nanos = 0, OptionKind::Duration(0);
        /// Which nodes are healed when the fault phase ends: all of them, or only a quorum.
        pub heal: HealScope = HealScope::All, Choice::new("heal");
        /// The length of an outage at which a probe tests whether the cluster is stuck. The
        /// effective limit is at least twelve election timeouts. 0 disables all probes except that
        /// of `probe-at`.
        pub available_within: Nanos = 3 * SECOND, OptionKind::Duration(0);
        /// The probability that the fault phase ends with a probe, in which a quorum must serve a
        /// client before the other nodes are healed. The probe is left out if no member would stay
        /// faulty.
        pub probe: Ppm = 900_000, OptionKind::Probability;
        /// The time at which a probe ends the fault phase early, or 0 for none. Squall sets it in
        /// the run with which it tests a long outage. The probe starts at the next multiple of
        /// 50 ms, or at `duration` if that is sooner.
        pub probe_at: Nanos = 0, OptionKind::Duration(0), if changed;
        /// Whether the probe at `probe-at` keeps the workload running. It then only takes place if
        /// the workload is stalled although no fault is in place.
        pub probe_under_load: bool = false, OptionKind::Flag, if changed;
        /// Whether one client keeps writing once the faults have healed, until every voter has applied
        /// its first write. This exposes a follower that only catches up in an idle cluster.
        pub recover_under_load: bool = false, OptionKind::Flag, if changed;
        /// Whether a spare joins the idle cluster after the final reads, as a `voter` or first as a
        /// `learner`. A client writes until the log is compacted, and the new member must then catch
        /// up before the next write.
        pub join: JoinAs = JoinAs::Never, Choice::new("way to join"), if changed;
        /// Whether the cluster is left idle for 20 election timeouts after the final reads, which
        /// enables the `resources` check.
        pub idle: bool = false, OptionKind::Flag, if changed;
        /// Whether the run finishes with a power failure of all nodes, which checks durability. For a
        /// server, that restart can be half the cost of a short run.
        pub final_power_failure: bool = true, OptionKind::Flag, if changed;
        /// The time until which the nodes keep running in place of the final power failure, or 0 for
        /// none. Squall sets it in the run with which it tests a server's row that has vanished or
        /// appeared. The run ends with the replicas' digests, and doesn't test durability.
        pub rows_at: Nanos = 0, OptionKind::Duration(0), if changed;
        /// Whether a run with `rows-at` first kills and restarts all processes.
        pub rows_after_kill: bool = false, OptionKind::Flag, if changed;
        /// The maximum number of events in a run. A run that exceeds it is inconclusive. Default:
        /// 500,000 per second of the fault phase, and at least 5,000,000.
        pub events_max: u64 = Limits::default_events_max(8 * SECOND), OptionKind::Int(1, MAX_INT_OPTION);
        /// The maximum number of simulation steps, such as message deliveries and timer firings. A
        /// run that exceeds it is inconclusive, and stops at the same event on every machine.
        /// Default: ten times the default of `events-max`.
        pub steps_max: u64 = Limits::default_steps_max(8 * SECOND), OptionKind::Int(1, MAX_INT_OPTION);
        /// The maximum number of states that the linearizability search may visit. If the search
        /// exceeds it, the run is inconclusive.
        pub check_max: u64 = 5_000_000, OptionKind::Int(1, MAX_INT_OPTION);
        /// Whether to end the run at the first invariant violation or non-linearizable response.
        pub stop_on_violation: bool = false, OptionKind::Flag;
    }
}

impl Limits {
    /// Returns the time at which a probe ends the fault phase early, if `probe-at` sets one.
    #[must_use]
    pub fn early_probe(&self) -> Option<Nanos> {
        (self.probe_at > 0).then_some(self.probe_at)
    }

    /// Returns the default event limit for a fault phase of the given length. For comparison, a
    /// busy cluster of seven nodes records about 20,000 events per second.
    #[must_use]
    pub fn default_events_max(fault_phase: Nanos) -> u64 {
        (fault_phase.div_ceil(SECOND) * 500_000).max(5_000_000)
    }

    /// Returns the default step limit for a fault phase of the given length.
    #[must_use]
    pub fn default_steps_max(fault_phase: Nanos) -> u64 {
        Limits::default_events_max(fault_phase) * 10
    }
}

squall_system::named! {
    /// Selects the nodes that are restarted and reconnected when the fault phase ends.
    #[derive(Default)]
    pub enum HealScope {
        /// All nodes are restarted and all links are restored.
        #[default]
        All = "all",
        /// Only a random quorum of the current configuration is healed. The other nodes stay down
        /// or, if they are running, are isolated for the rest of the run.
        Quorum = "quorum",
    }
}

squall_system::named! {
    /// Selects the way in which a spare joins the idle cluster at the end of a run.
    #[derive(Default)]
    pub enum JoinAs {
        /// No node joins.
        #[default]
        Never = "never",
        /// The node is added as a voter.
        Voter = "voter",
        /// The node is added as a learner, and then promoted.
        Learner = "learner",
    }
}

impl Scenario {
    /// Returns the settings from which a system under test builds its configuration.
    #[must_use]
    pub fn node_settings(&self) -> NodeSettings {
        let mut settings = NodeSettings::default();
        settings.portable = self.node;
        settings.read_mode = self.workload.read;
        settings.profile.clone_from(&self.profile);
        settings.options = self.system_options.clone();
        settings
    }

    /// Returns the name of the `[[swarm]]` table at index `entry`: `crash` for the first crash
    /// table, `crash-2` for the second, and so on. A plan uses this name in its list of per-seed
    /// parameters.
    ///
    /// # Panics
    ///
    /// Panics if `entry` is out of bounds.
    #[must_use]
    pub fn swarm_entry_name(&self, entry: usize) -> String {
        let kind = self.swarm[entry].fault.kind();
        let earlier = &self.swarm[..entry];
        match earlier.iter().filter(|other| other.fault.kind() == kind).count() {
            0 => kind.to_string(),
            before => format!("{kind}-{}", before + 1),
        }
    }
}

/// A `[[draw]]` entry: a set of scenario options whose values are chosen at random for each seed,
/// before the run is planned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SampledOptions {
    /// The key paths, in the syntax of `--set`, such as `cluster.nodes`.
    pub keys: Vec<String>,
    /// The alternatives that a seed chooses from, each with one value per key. The list is never
    /// empty and is sampled uniformly, so repeating an alternative makes it more likely.
    pub choices: Vec<Vec<Value>>,
    /// The number of alternatives at the end of the list that are hard on the system. Half of all seeds
    /// choose only among those, in every entry that has any, so that hard settings often meet.
    pub harsh: usize,
}

/// Returns whether two key paths are equal, or one of them names a table that contains the other.
pub(crate) fn key_paths_overlap(a: &str, b: &str) -> bool {
    is_within(a, b) || is_within(b, a)
}

/// Returns whether the key path `inner` equals `outer`, or is in the table that `outer` names.
pub(crate) fn is_within(inner: &str, outer: &str) -> bool {
    inner.strip_prefix(outer).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

impl SampledOptions {
    /// Returns `true` if `key` is one of the entry's key paths, or a parent or child of one.
    #[must_use]
    pub fn affects_key(&self, key: &str) -> bool {
        self.keys.iter().any(|drawn| key_paths_overlap(drawn, key))
    }

    /// Formats a choice as one `key=value` string per key, such as `cluster.nodes=3`.
    #[must_use]
    pub fn describe_choice(&self, choice: usize) -> Vec<String> {
        let values = self.keys.iter().zip(&self.choices[choice]);
        values
            .map(|(key, value)| match value {
                Value::String(text) => format!("{key}={text}"),
                other => format!("{key}={other}"),
            })
            .collect()
    }
}
