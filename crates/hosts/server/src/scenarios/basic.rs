//! The basic tests: one short scenario for each thing that a cluster must survive.
//!
//! They are ordinary scenarios, so they have the usual checks, traces and known failures.
//! A test's name is also its `theme`, which a shrunk case keeps. No other run depends on a test's
//! result. Each test lists the parts of the description that it is the first to use, so that a
//! [hint](crate::hints) can point to them if it fails.
//!
//! Each way in which a node's durable state can change has a test that restarts the node before a later
//! change can cover it up:
//!
//! | Change | Read back by |
//! |---|---|
//! | A vote, or appended entries | `power-failure` |
//! | Replaced entries | `partition` |
//! | A snapshot of the node's own, and the compaction of its log | `install-snapshot`, `tasks` |
//! | A snapshot from the leader | `install-snapshot` |
//! | A change of members | `one-voter` from the log, and `add-node` from a snapshot |

mod outages;
mod programs;

use std::collections::BTreeMap;
use std::num::NonZeroU64;

use squall_scenario::format_duration;
use squall_system::options::{MILLISECOND, SECOND};
use squall_system::{Nanos, NodeId, NodeSet};

use crate::Server;
use crate::description::USUAL_VALUE_BYTES;
use crate::hints::Hint;

/// The additional time for a membership change. Some servers refuse one until their members have
/// been connected for five seconds. The health check completes a change that takes even longer.
const CHANGE_TIME: Nanos = 5 * SECOND;

/// The time in which all members learn of a membership change, in multiples of the timescale.
const TIME_AFTER_CHANGE: u64 = 2;

/// The duration of a slow sync, unless the election timeout is too short for it.
const SLOW_SYNC: Nanos = 40 * MILLISECOND;

/// The time for which the client keeps writing after the tasks, in multiples of the timescale.
const TIME_AFTER_TASKS: u64 = 15;

/// The time for which a node is cut off so that it falls behind, in multiples of the timescale. The others
/// may have to elect a leader first.
const TIME_TO_FALL_BEHIND: u64 = 10;

/// The start of the name of each scenario of [`BasicTest::MissedTask`].
const MISSED_TASK_PREFIX: &str = "missed-task-";

squall_system::named! {
    /// A basic test of a server. The variants go from easy to hard.
    pub enum BasicTest {
        /// Tests failover.
        LeaderCrash = "leader-crash",
        /// Tests a leader without a quorum.
        Partition = "partition",
        /// Tests the server's shutdown.
        GracefulStop = "graceful-stop",
        /// Tests the server's syncs.
        PowerFailure = "power-failure",
        /// Tests a node that needs a snapshot to catch up.
        InstallSnapshot = "install-snapshot",
        /// Tests a cluster without the node that has founded it.
        LostNode = "lost-node",
        /// Tests `max-value-bytes`.
        LargeValues = "large-values",
        /// Tests `min-nodes`.
        OneVoter = "one-voter",
        /// Tests `max-nodes`.
        FiveVoters = "five-voters",
        /// Tests the `settings`. It has one scenario for each position, such as `settings-2`.
        Settings = "settings-N",
        /// Tests the `tasks`.
        Tasks = "tasks",
        /// Tests the `tasks` and the `digest`. It has one scenario for each task, such as
        /// `missed-task-add-user`.
        MissedTask = "missed-task-NAME",
        /// Tests the `workload` and the `check`.
        Workload = "workload",
        /// Tests the code that expires locks, sessions and tokens.
        Expiry = "expiry",
        /// Tests the expiry of work that a later task undoes.
        ExpiryReversed = "expiry-reversed",
        /// Tests `add` and `join`.
        AddNode = "add-node",
        /// Tests `remove`.
        RemoveNode = "remove-node",
        /// Tests `add-learner` and `promote`.
        PromoteLearner = "promote-learner",
        /// Tests `replace`.
        ReplaceNode = "replace-node",
        /// Tests `recover`.
        RecoverQuorum = "recover-quorum",
        /// Tests `previous-command`.
        Upgrade = "upgrade",
    }
}

impl BasicTest {
    /// Returns the test that has a scenario with this name, such as `partition` or `settings-2`.
    #[must_use]
    pub fn of_scenario(name: &str) -> Option<Self> {
        match name.strip_prefix("settings-") {
            Some(position) if position.parse::<u64>().is_ok() => Some(BasicTest::Settings),
            _ if name.starts_with(MISSED_TASK_PREFIX) => Some(BasicTest::MissedTask),
            _ => BasicTest::named(name),
        }
    }

    /// Returns a description of what happens in the test.
    #[must_use]
    pub fn about(self) -> &'static str {
        match self {
            Self::LeaderCrash => "The leader is killed, and another node must take over.",
            Self::Partition => {
                "The leader is cut off with a write, which it must answer and replace. Nodes restart."
            }
            Self::GracefulStop => "The leader stops gracefully, and starts again.",
            Self::PowerFailure => {
                "Syncs are slow. All nodes lose power, and every write that wasn't synced."
            }
            Self::InstallSnapshot => {
                "A node misses enough writes to need a snapshot. All nodes then lose power."
            }
            Self::LostNode => "n1 is lost for good, and its peers restart without it.",
            Self::LargeValues => "A client writes values of up to 1 MB.",
            Self::OneVoter => {
                "A cluster of one restarts. If it can, it grows to three, and shrinks to two."
            }
            Self::FiveVoters => "A cluster of five loses two nodes for good, and elects a leader.",
            Self::Settings => "Each setting has its Nth alternative, from 2 on.",
            Self::Tasks => {
                "Each task runs on every node, and again during a snapshot. Nodes restart from theirs."
            }
            Self::MissedTask => "A follower misses one task, and catches up from a snapshot.",
            Self::Workload => {
                "The workload runs while the nodes take snapshots, and restart in turn."
            }
            Self::Expiry => "The tasks run, and all nodes are then paused for an hour.",
            Self::ExpiryReversed => {
                "The tasks run forward and back, and all nodes are then paused for an hour."
            }
            Self::AddNode => "A fourth voter joins the idle cluster, and all nodes restart.",
            Self::RemoveNode => {
                "A follower is removed. If possible, a newcomer then has to take over."
            }
            Self::PromoteLearner => {
                "A learner becomes a voter. If possible, it then has to take over."
            }
            Self::ReplaceNode => "n2 loses its disk, and is replaced.",
            Self::RecoverQuorum => "The cluster is rebuilt from n1 alone.",
            Self::Upgrade => "The nodes move from the previous release, one at a time.",
        }
    }

    /// Returns whether the test finishes with a power failure of all nodes. In the other tests, that
    /// would double the cost, and one bug in the recovery would fail them all.
    fn restarts(self) -> bool {
        matches!(
            self,
            Self::PowerFailure
                | Self::LostNode
                | Self::LargeValues
                | Self::OneVoter
                | Self::Tasks
                | Self::Workload
                | Self::Expiry
                | Self::ExpiryReversed
                | Self::AddNode
        )
    }
}

/// The parts in which the tests differ.
#[derive(Default)]
struct Test {
    /// The number of voters, unless it is the usual one.
    nodes: Option<u64>,
    /// The number of clients, unless it is one.
    clients: Option<u64>,
    /// The time that the faults take, or `None` if the cluster only has to start.
    duration: Option<Nanos>,
    /// Whether the `keys` have a script of operations, instead of the usual workload.
    is_scripted: bool,
    /// The faults and any other keys, in TOML.
    keys: String,
    /// The hints for a failure, of which the first that applies is shown.
    hints: Vec<Hint>,
}

impl Test {
    fn lasting(duration: Nanos, keys: String) -> Self {
        Test { duration: Some(duration), keys, ..Test::default() }
    }

    fn with_hint(mut self, hint: Hint) -> Self {
        self.hints.push(hint);
        self
    }

    /// Adds a hint that names the `keys` with which the test starts `node`.
    fn starting(self, node: NodeId, keys: &'static str) -> Self {
        self.with_hint(Hint::Start { nodes: NodeSet::from_iter([node]), keys })
    }
}

impl Server {
    /// Returns whether the scenario with this name is a basic test.
    pub(crate) fn is_basic_test(scenario: &str) -> bool {
        BasicTest::of_scenario(scenario).is_some()
    }

    /// Returns the names of the tests that a default sweep runs before its random seeds. They are
    /// the runs in which the trial has seen a violation, and then the basic tests that apply.
    #[must_use]
    pub fn basic_tests(&self) -> Vec<String> {
        let mut names = Vec::from_iter(self.failed_trial_runs().map(str::to_owned));
        names.extend(self.applicable_tests().into_iter().map(|(name, _)| name));
        names
    }

    /// Returns the scenario of a basic test or of one of the trial's runs, as text. Returns `None`
    /// if there is no such test, or if it doesn't apply to this server.
    #[must_use]
    pub fn basic_test(&self, name: &str) -> Option<String> {
        let mut tests = self.applicable_tests();
        tests.extend(self.calibration.scenarios.clone());
        tests.into_iter().find(|(other, _)| other == name).map(|(_, text)| text)
    }

    /// Returns the hints for a failure of a scenario with this `theme`. Only a basic test has any.
    pub(crate) fn hints_of(&self, theme: &str) -> Vec<Hint> {
        let test = BasicTest::of_scenario(theme).and_then(|kind| self.test(kind));
        test.map(|test| test.hints).unwrap_or_default()
    }

    /// Returns the name and the scenario of each basic test that applies.
    fn applicable_tests(&self) -> Vec<(String, String)> {
        let mut scenarios = Vec::new();
        for kind in BasicTest::ALL {
            let Some(test) = self.test(kind) else { continue };

            let variants = match kind {
                BasicTest::Settings => self.settings_variants(),
                BasicTest::MissedTask => self.missed_task_variants(),
                _ => vec![(kind.name().to_owned(), String::new())],
            };
            for (name, keys) in variants {
                let text = self.test_text(kind, &name, &test) + &keys;
                scenarios.push((name, text));
            }
        }
        scenarios
    }

    fn test_text(&self, kind: BasicTest, name: &str, test: &Test) -> String {
        let about = kind.about();
        let timescale = self.calibration.timescale;
        let nodes = test.nodes.unwrap_or(self.description.usual_nodes());
        let clients = test.clients.unwrap_or(1);
        let tiers = self.description.tier_counts();
        let timeout = format_duration(2 * timescale);
        let workload = self.workload_keys(kind, test);
        let runs_workload = kind == BasicTest::Workload;
        let keys = &test.keys;

        // A setting may choose the Raft group that reports events, whose recovery no other test sees.
        let reports_events = !self.description.raft_events.listed.is_empty();
        let restarts = kind.restarts() || reports_events && kind == BasicTest::Settings;

        let lead = self.calibration.time_to_form();
        let duration = format_duration(test.duration.map_or(timescale, |faults| lead + faults));

        format!(
            "about = \"{about}\"
             theme = '{name}'
             cluster.nodes = {nodes}
             cluster.tiers = {tiers}
             cluster.clients = {clients}
             limits.duration = '{duration}'
             limits.probe = 0
             limits.available-within = '0s'
             limits.final-power-failure = {restarts}
             allow.data-loss = 1
             disk.survive = {survive}
             disk.tear = 0
             workload.sessions = false
             workload.external = {runs_workload}
             workload.attempt-timeout = '{timeout}'
             {workload}
             {keys}",
            // A missing sync should only fail the tests that are about a power failure.
            survive =
                u8::from(!matches!(kind, BasicTest::PowerFailure | BasicTest::InstallSnapshot)),
        )
    }

    /// Returns the keys that say what the client of a test does.
    fn workload_keys(&self, kind: BasicTest, test: &Test) -> String {
        let timescale = self.calibration.timescale;

        // A script relies on each of its operations, so the client retries them until there is a leader.
        if test.is_scripted {
            let patience = self.calibration.time_to_form() + TIME_TO_FALL_BEHIND * timescale;
            return format!("workload.op-timeout = '{}'", format_duration(patience));
        }

        // The effects of the user's programs only get into a snapshot if dozens of entries follow.
        let needs_snapshot = matches!(kind, BasicTest::Tasks | BasicTest::Workload);
        let think = format_duration(if needs_snapshot { timescale / 4 } else { timescale });
        let timeout = format_duration(2 * timescale);
        format!(
            "workload.keys = 2
             workload.pace.closed.think = '{think}'
             workload.mix = {{ get = 1, put = 3 }}
             workload.op-timeout = '{timeout}'"
        )
    }

    /// Returns a fault that starts this many `timeouts` after the cluster has formed.
    fn fault(&self, timeouts: u64, kind: &str, keys: &str) -> String {
        fault_after("k:cluster.formed", timeouts * self.calibration.timescale, kind, keys)
    }

    /// Returns a test, or `None` if it doesn't apply to this server.
    fn test(&self, kind: BasicTest) -> Option<Test> {
        let description = &self.description;
        let restarts = !description.is_volatile;
        let is_cluster = !description.is_single_node;
        // A workload is written for the usual cluster, and may wait for each of its nodes.
        let spares_node = description.max_unavailable != Some(0);
        let may_lose_node = is_cluster && spares_node && !description.needs_workload();
        let changes_members = description.can_change_members();
        let rotates = changes_members && spares_node && !description.may_undo_removals_unseen();
        let has_learners = description.capabilities().learners;
        let outage = 4 * self.calibration.timescale;

        match kind {
            // If the leader came back, a cluster that cannot fail over would pass.
            BasicTest::LeaderCrash if may_lose_node => Some(self.loss_test(&["leader"])),
            BasicTest::LeaderCrash => restarts
                .then(|| self.fault_test(outage, "crash", "target = 'leader', how = 'kill'")),
            BasicTest::Partition if is_cluster && description.has_clients() => {
                Some(self.partition_test())
            }
            BasicTest::Partition => {
                is_cluster.then(|| self.fault_test(outage, "partition", "shape = 'isolate-leader'"))
            }
            BasicTest::GracefulStop => restarts
                .then(|| self.fault_test(outage / 4, "crash", "target = 'leader', how = 'stop'")),
            BasicTest::PowerFailure => restarts.then(|| Test::lasting(0, self.slow_syncs())),
            BasicTest::InstallSnapshot => self.snapshot_test(),
            BasicTest::LostNode => may_lose_node.then(|| self.loss_test(&["n1"])),
            BasicTest::LargeValues => self.large_values_test(),
            BasicTest::OneVoter => {
                (is_cluster && description.can_start_with(1)).then(|| self.one_voter_test())
            }
            BasicTest::FiveVoters => description.can_start_with(5).then(|| self.five_voters_test()),
            BasicTest::Settings => Some(Test::default().with_hint(Hint::Settings)),
            BasicTest::Tasks => {
                (restarts && description.tasks_change_observed_state()).then(|| self.task_test())
            }
            BasicTest::MissedTask => self.missed_task_test(),
            BasicTest::Workload => {
                description.actions.workload.is_some().then(|| self.workload_test())
            }
            BasicTest::Expiry => Some(self.expiry_test(false)),
            BasicTest::ExpiryReversed => {
                (description.actions.tasks.len() > 1).then(|| self.expiry_test(true))
            }
            BasicTest::AddNode => changes_members.then(|| self.addition_test()),
            BasicTest::RemoveNode if rotates => Some(self.rotation_test(false)),
            BasicTest::RemoveNode => changes_members.then(|| self.removal_test()),
            BasicTest::PromoteLearner if rotates && has_learners => Some(self.rotation_test(true)),
            BasicTest::PromoteLearner => {
                (changes_members && has_learners).then(|| self.promotion_test())
            }
            BasicTest::ReplaceNode => description.replace.map(|_| self.replacement_test()),
            BasicTest::RecoverQuorum => {
                description.start.recover.is_some().then(|| self.recovery_test())
            }
            BasicTest::Upgrade => description.previous_start.is_some().then(|| self.upgrade_test()),
        }
    }

    /// Returns a test with one fault that lasts for this `duration`.
    fn fault_test(&self, duration: Nanos, kind: &str, keys: &str) -> Test {
        let keys = format!("for = '{}', {keys}", format_duration(duration));
        Test::lasting(duration, self.fault(1, kind, &keys))
    }

    /// Returns a test in which each of the `targets` is lost for good.
    fn loss_test(&self, targets: &[&str]) -> Test {
        let losses =
            targets.iter().map(|node| self.fault(1, "destroy", &format!("target = '{node}'")));
        Test::lasting(self.calibration.timescale, losses.collect()).with_hint(Hint::LostNode)
    }

    fn large_values_test(&self) -> Option<Test> {
        let bytes = self.description.large_value_bytes();
        if !self.description.has_clients() || bytes <= USUAL_VALUE_BYTES {
            return None;
        }

        let keys = format!("workload.large-values = {{ chance = 1, bytes = {bytes} }}");
        Some(Test::lasting(0, keys).with_hint(Hint::ValueSize))
    }

    fn one_voter_test(&self) -> Test {
        Test { nodes: Some(1), ..self.growth_test().unwrap_or_default() }
            .with_hint(Hint::Request("[add], [add-learner], [promote] or [remove]"))
            .with_hint(Hint::ClusterSize)
            .with_hint(Hint::SlowChanges)
    }

    fn five_voters_test(&self) -> Test {
        // If a server limits the number of voters, the first nodes are among them.
        let mut test = self.loss_test(&["n1", "n2"]);

        // The other three must hold an election, even if one of them is the leader.
        if !self.description.is_volatile {
            let kill = self.fault(1, "crash", "for = '1ms', target = 'leader', how = 'kill'");
            test.keys = kill + "optional = true\n" + &test.keys;
        }

        Test { nodes: Some(5), ..test }.with_hint(Hint::ClusterSize).with_hint(Hint::QuorumOfFive)
    }

    /// Returns the keys that make a sync outlast several round trips.
    ///
    /// On a fast disk, a vote that is sent before it is saved is durable by the time that it arrives.
    /// On this one, the candidate wins first. An election still has time for several syncs.
    fn slow_syncs(&self) -> String {
        let sync = SLOW_SYNC.min(self.description.election_timeout / 10);
        let [sync, min, max] = [sync, sync / 40, sync / 10].map(format_duration);
        format!(
            "disk.sync = {{ dist = 'fixed', value = '{sync}' }}
             net.delay = {{ dist = 'uniform', min = '{min}', max = '{max}' }}"
        )
    }

    /// Returns a test in which a sole voter restarts, grows to three as an installer would have it, and
    /// removes the first newcomer. Returns `None` if the members can't change.
    fn growth_test(&self) -> Option<Test> {
        let description = &self.description;
        if !description.can_change_members() {
            return None;
        }

        // After the first request for a node, the next one waits for that node to start.
        let start_time = self.calibration.time_to_form();
        let mut changes = Vec::new();
        for node in ["n2", "n3"] {
            if description.capabilities().learners {
                changes.push((format!("learner = ['{node}']"), start_time));
                changes.push((format!("add = ['{node}']"), self.calibration.timescale));
            } else {
                changes.push((format!("add = ['{node}']"), start_time));
            }
        }
        changes.push(("remove = ['n2']".to_owned(), 0));

        // n2 may be the leader, which may not live to confirm its own removal.
        let count = changes.len() as u64;
        let mut keys = format!("cluster.spares = 2\n{}", successful_changes(count - 1));

        // The final power failure comes after the growth, so it doesn't test a sole voter.
        if !description.is_volatile {
            keys += &self.fault(1, "crash", "for = '1ms', node = 'n1', how = 'power'");
        }

        let mut previous_delay = None;
        for (done, (change, delay)) in (0..).zip(changes) {
            let change = format!("for = '60m', {change}");
            keys += &match previous_delay {
                None => self.fault(2, "reconfigure", &change),
                Some(delay) => fault_after_change(done, delay, "reconfigure", &change),
            };
            previous_delay = Some(delay);
        }
        Some(Test::lasting(2 * self.calibration.timescale, keys))
    }

    /// Returns the node that joins the usual cluster.
    fn spare(&self) -> NodeId {
        self.description.usual_nodes() + 1
    }

    /// Returns a test in which a node joins the idle cluster in this `role`, with `count` requests.
    fn joining_test(&self, role: &str, count: u64) -> Test {
        let keys = format!("cluster.spares = 1\nlimits.join = '{role}'\n");
        Test::lasting(0, self.frequent_snapshots() + &keys + &successful_changes(count))
    }

    fn addition_test(&self) -> Test {
        self.joining_test("voter", 1)
            .with_hint(Hint::Request("[add]"))
            .starting(self.spare(), "`join`")
    }

    /// Returns a test in which the cluster only recovers if both an addition and a removal have had an
    /// effect. The newcomer may be added `as_learner` first.
    ///
    /// For example, n4 is added to three voters, and n1 is removed. n3 is then cut off while n2 and n4 accept
    /// writes, and n2 is lost. n3 and n4 are a majority of the new voters, but not of any other configuration
    /// in the run. And only n4 has those writes, so it must be able to win an election.
    fn rotation_test(&self, as_learner: bool) -> Test {
        let spare = self.spare();
        let timescale = self.calibration.timescale;
        let addition = format!("for = '60m', add = ['n{spare}']");
        let additions = if as_learner { 2 } else { 1 };
        let mut keys = format!("cluster.spares = 1\n{}", successful_changes(additions + 1));

        if as_learner {
            let start_time = self.calibration.time_to_form();
            keys += &self.fault(1, "reconfigure", &format!("for = '60m', learner = ['n{spare}']"));
            keys += &fault_after_change(1, start_time, "reconfigure", &addition);
        } else {
            keys += &self.fault(1, "reconfigure", &addition);
        }

        // A leader may not live to confirm its own removal, so remove a follower. Whatever the seed,
        // this `draw` chooses the first one, which is n1 or n2.
        let removal = "for = '60m', kind = 'remove', draw = 1";

        // The newcomer must have caught up by the time that its vote is needed, and nothing may show
        // that. A server for which that takes long can declare a `recovery-deadline`.
        let declared = self.description.recovery_deadline.unwrap_or(0);
        let catch_up_time = self.calibration.time_to_form().max(CHANGE_TIME).max(declared / 2);
        keys += &fault_after_change(additions, catch_up_time, "membership", removal);

        let after_removal = |timeouts: u64, kind: &str, keys: &str| {
            fault_after_change(
                additions + 1,
                (TIME_AFTER_CHANGE + timeouts) * timescale,
                kind,
                keys,
            )
        };

        // The removed node may have exited by itself.
        keys += &after_removal(0, "crash", "for = '60m', target = 'subject', how = 'kill'");
        keys += "optional = true\n";
        keys += &after_removal(1, "partition", "for = '60m', shape = 'isolate-n3'");
        keys += &after_removal(1 + TIME_TO_FALL_BEHIND, "destroy", "node = 'n1'");
        keys += &after_removal(1 + TIME_TO_FALL_BEHIND, "destroy", "node = 'n2'");

        let requests =
            if as_learner { "[add-learner], [promote] or [remove]" } else { "[add] or [remove]" };
        Test::lasting(timescale, keys)
            .with_hint(Hint::Request(requests))
            .starting(spare, "`join`")
            .with_hint(Hint::SlowChanges)
    }

    /// Returns a test in which a follower is removed. The change is optional as a fault, because it
    /// may succeed as late as in the health check.
    fn removal_test(&self) -> Test {
        let removal = self.fault(1, "membership", "for = '60m', kind = 'remove', voters = [2, 3]");
        let keys = format!("{}{removal}optional = true\n", successful_changes(1));
        let duration = CHANGE_TIME.max(4 * self.calibration.timescale);
        Test::lasting(duration, keys).with_hint(Hint::Request("[remove]"))
    }

    fn promotion_test(&self) -> Test {
        self.joining_test("learner", 2)
            .with_hint(Hint::Request("[add-learner] or [promote]"))
            .starting(self.spare(), "`join`")
    }

    fn replacement_test(&self) -> Test {
        let node = 2;
        let wipe = format!("for = '1ms', node = 'n{node}', what = 'wipe'");
        Test::lasting(self.calibration.timescale, self.fault(1, "disk", &wipe))
            .starting(node, "`replace` and `join`")
    }

    fn recovery_test(&self) -> Test {
        let survivor = 1;
        let others = NodeSet::first_n(self.description.usual_nodes())
            .difference(NodeSet::from_iter([survivor]));
        let force = format!(
            "for = '1ms', node = 'n{survivor}', how = 'stop', setup.members = ['n{survivor}']"
        );
        Test::lasting(self.calibration.timescale, self.fault(1, "restart", &force))
            .starting(survivor, "`recover` and `recover-setup`")
            .with_hint(Hint::Start { nodes: others, keys: "`join`" })
    }

    fn upgrade_test(&self) -> Test {
        let tiers = self.description.tiers.values().map(|tier| tier.nodes);
        let nodes = self.description.usual_nodes() + tiers.sum::<u64>();

        let mut keys = "node.release = 1\n".to_owned();
        for node in 1..=nodes {
            let step = format!("node = 'n{node}', for = '1ms', how = 'stop', setup.release = 2");
            keys += &self.fault(3 * node - 2, "restart", &step);
        }
        Test::lasting((3 * nodes - 2) * self.calibration.timescale, keys)
            .with_hint(Hint::PreviousCommand)
    }

    /// Returns a test in which the tasks take turns. Each runs on every node, because only one may accept it.
    ///
    /// One follower then restarts from its snapshot, and is compared with the others. If all nodes
    /// restarted, all would lose a table that the snapshot omits, and would still agree.
    fn task_test(&self) -> Test {
        let timescale = self.calibration.timescale;
        let mut keys = self.frequent_snapshots() + &self.round_of_tasks("k:cluster.formed");

        let turns = self.description.actions.tasks.len() as u64 * self.description.usual_nodes();
        let mut end = turns + TIME_AFTER_TASKS;
        if !self.description.is_single_node {
            keys += &self.tasks_during_snapshot(turns);
            end += turns;
            keys += &self.fault(end, "crash", "for = '1ms', target = 'follower', how = 'kill'");
        }
        Test::lasting(end * timescale, keys)
    }

    /// Returns the faults that run each task on each node, one turn after the other, from an `event` on.
    fn round_of_tasks(&self, event: &str) -> String {
        let mut keys = String::new();
        let mut turn = 0;
        for name in self.description.actions.tasks.keys() {
            for node in 1..=self.description.usual_nodes() {
                turn += 1;
                let task = format!("name = '{name}', node = 'n{node}'");
                keys += &fault_after(event, turn * self.calibration.timescale, "task", &task);
                keys += "optional = true\n";
            }
        }
        keys
    }

    /// Returns the faults that stall a snapshot for a second round of tasks, which takes this many `turns`.
    /// The node then restarts from that snapshot.
    ///
    /// A snapshot that shares its rows with the live state gets the changes of the second round, although
    /// they come after its index. The first file that the node creates is likely to belong to a snapshot.
    fn tasks_during_snapshot(&self, turns: u64) -> String {
        let timescale = self.calibration.timescale;
        let node = format!("node = 'n{}'", self.description.usual_nodes());
        let at = format_duration(self.calibration.time_to_form() + turns * timescale);
        let creation = format!("k:disk.create node:n{}", self.description.usual_nodes());
        let length = (turns + 1) * timescale;

        let stall = format!("at = '{at}', for = '{}', call = 1, {node}", format_duration(length));
        let mut keys = fault_after(&creation, 0, "thread-stall", &stall) + "optional = true\n";
        keys += &self.round_of_tasks("k:thread.stall");

        let kill = format!("for = '1ms', how = 'kill', {node}");
        keys + &fault_after("k:thread.stall", length + timescale / 4, "crash", &kill)
            + "optional = true\n"
    }

    /// Returns the keys that choose the settings with which snapshots are likeliest to be frequent.
    fn frequent_snapshots(&self) -> String {
        self.choose_settings(position_for_frequent_snapshots)
    }

    /// Returns the keys that choose the settings with which snapshots are likeliest to be rare.
    fn rare_snapshots(&self) -> String {
        self.choose_settings(position_for_rare_snapshots)
    }

    /// Returns the keys that give each setting the alternative at the 1-based position from `choose`.
    fn choose_settings(&self, choose: fn(&[String]) -> usize) -> String {
        let mut keys = String::new();
        for setting in &self.description.settings {
            keys += &format!("node.{} = {}\n", setting.name, choose(&setting.alternatives));
        }
        keys
    }

    /// Returns the name and the keys of a scenario for the second alternatives of the settings, one for
    /// the third, and so on. A description may repeat an alternative to make it likelier, which needs
    /// no further scenario.
    fn settings_variants(&self) -> Vec<(String, String)> {
        let mut variants = BTreeMap::<usize, String>::new();
        for setting in &self.description.settings {
            for (index, alternative) in setting.alternatives.iter().enumerate().skip(1) {
                if !setting.alternatives[..index].contains(alternative) {
                    let keys = variants.entry(index + 1).or_default();
                    *keys += &format!("node.{} = {}\n", setting.name, index + 1);
                }
            }
        }
        variants
            .into_iter()
            .map(|(position, keys)| (format!("settings-{position}"), keys))
            .collect()
    }
}

/// Returns the 1-based position of the alternative that is the likeliest to make snapshots frequent.
///
/// A setting doesn't say what it is for. But a threshold is a number, for which 0 often means never. Any
/// other setting usually lists the server's default first.
fn position_for_frequent_snapshots(alternatives: &[String]) -> usize {
    thresholds(alternatives).min().map_or(alternatives.len().min(2), |(_, position)| position)
}

/// Returns the 1-based position of the alternative that is the likeliest to make snapshots rare.
fn position_for_rare_snapshots(alternatives: &[String]) -> usize {
    thresholds(alternatives).max().map_or(1, |(_, position)| position)
}

/// Returns the alternatives that are positive numbers, each with its 1-based position.
fn thresholds(alternatives: &[String]) -> impl Iterator<Item = (NonZeroU64, usize)> {
    (1..).zip(alternatives).filter_map(|(position, text)| Some((text.parse().ok()?, position)))
}

/// Returns the assertion that `count` membership changes succeed.
fn successful_changes(count: u64) -> String {
    format!("assert = [{{ name = 'change-succeeds', count = 'k:admin.ok', at-least = {count} }}]\n")
}

/// Returns a fault that starts at this `delay` after the first `event` that matches a filter.
fn fault_after(event: &str, delay: Nanos, kind: &str, keys: &str) -> String {
    let when = format!("{{ event = '{event}', after = '{}' }}", format_duration(delay));
    format!("[[fault]]\n{kind} = {{ when = {when}, {keys} }}\n")
}

/// Returns a fault that starts at this `delay` after the `nth` membership change has succeeded. The fault
/// phase lasts until then, unless a change misses the recovery deadline.
fn fault_after_change(nth: u64, delay: Nanos, kind: &str, keys: &str) -> String {
    let after = format_duration(delay);
    let when = format!("{{ event = 'k:admin.ok', nth = {nth}, after = '{after}' }}");
    format!("[[fault]]\n{kind} = {{ when = {when}, {keys} }}\n")
}
