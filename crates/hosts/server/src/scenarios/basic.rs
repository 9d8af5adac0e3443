//! The basic tests: one short scenario for each thing that a cluster must survive.
//!
//! They are ordinary scenarios, so they have the usual checks, traces and known failures.
//! A test's name is also its `theme`, which a shrunk case keeps. No other run depends on a test's
//! result: if it meets a limit of the server, [`hints`](crate::hints) shows how to declare that.

use squall_scenario::format_duration;
use squall_system::Nanos;
use squall_system::options::{MILLISECOND, SECOND};

use crate::Server;
use crate::description::USUAL_VALUE_BYTES;

/// The additional time for a membership change. Some servers refuse one until their members have
/// been connected for five seconds. The health check completes a change that takes even longer.
const CHANGE_TIME: Nanos = 5 * SECOND;

/// The duration of a slow sync, unless the election timeout is too short for it.
const SLOW_SYNC: Nanos = 40 * MILLISECOND;

/// The name and the purpose of each basic test, from easy to hard.
pub const BASIC_TESTS: [(&str, &str); 16] = [
    ("leader-crash", "The leader is killed, and another node must take over."),
    ("partition", "The leader is cut off from its peers for a while."),
    ("graceful-stop", "The leader stops gracefully, and starts again."),
    ("power-failure", "Syncs are slow. All nodes lose power, and every write that wasn't synced."),
    ("lost-node", "n1 is lost for good, and its peers restart without it."),
    ("large-values", "A client writes values of up to 1 MB."),
    ("one-voter", "A cluster of one starts and restarts, and takes in a second voter if it can."),
    ("five-voters", "A cluster of five loses two nodes for good."),
    ("settings-N", "Each setting has its Nth alternative, from 2 on."),
    ("tasks", "Each task runs on every node, and its effects must survive a restart."),
    ("add-node", "A fourth voter joins the idle cluster, and must catch up."),
    ("remove-node", "A follower is removed."),
    ("promote-learner", "A learner joins the idle cluster, and becomes a voter."),
    ("replace-node", "n2 loses its disk, and is replaced."),
    ("recover-quorum", "The cluster is rebuilt from n1 alone."),
    ("upgrade", "The nodes move from the previous release, one at a time."),
];

/// The tests that finish with a power failure of all nodes. In the rest, it would
/// double the cost, and one bug in the recovery would fail them all.
const RESTARTING_TESTS: [&str; 5] =
    ["power-failure", "lost-node", "large-values", "one-voter", "tasks"];

/// The time for which the client keeps writing after the tasks, in multiples of the timescale.
const TIME_AFTER_TASKS: u64 = 15;

/// The parts in which the tests differ.
#[derive(Default)]
struct Test {
    /// The number of voters, unless it is the usual one.
    nodes: Option<u64>,
    /// The time that the faults take, or `None` if the cluster only has to start.
    duration: Option<Nanos>,
    /// The faults and any other keys, in TOML.
    keys: String,
}

impl Test {
    fn lasting(duration: Nanos, keys: String) -> Self {
        Test { nodes: None, duration: Some(duration), keys }
    }

    /// Returns a test in which a node joins the idle cluster in this `role`, with `count` requests.
    fn joining(role: &str, count: u64) -> Self {
        Test::lasting(0, format!("limits.join = '{role}'\n{}", successful_changes(count)))
    }
}

impl Server {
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

    /// Returns the name and the scenario of each basic test that applies.
    fn applicable_tests(&self) -> Vec<(String, String)> {
        let mut scenarios = Vec::new();
        for (name, about) in BASIC_TESTS {
            let tests = match self.fault_test(name).or_else(|| self.procedure_test(name)) {
                Some(test) => vec![(name.to_owned(), test)],
                None if name == "settings-N" => self.settings_tests(),
                None => continue,
            };
            for (name, test) in tests {
                let text = self.test_text(&name, about, &test);
                scenarios.push((name, text));
            }
        }
        scenarios
    }

    fn test_text(&self, name: &str, about: &str, test: &Test) -> String {
        let timescale = self.calibration.timescale;
        let nodes = test.nodes.unwrap_or(self.description.usual_nodes());
        let tiers = self.description.tier_counts();
        // The effects of the tasks only get into a snapshot if dozens of entries follow.
        let think = format_duration(if name == "tasks" { timescale / 4 } else { timescale });
        let timeout = format_duration(2 * timescale);
        let keys = &test.keys;

        // A setting may choose the Raft group that reports events, whose recovery no other test sees.
        let reports_events = !self.description.raft_events.listed.is_empty();
        let restarts =
            RESTARTING_TESTS.contains(&name) || reports_events && name.starts_with("settings-");

        let lead = self.calibration.time_to_form();
        let duration = format_duration(test.duration.map_or(timescale, |faults| lead + faults));

        format!(
            "about = \"{about}\"
             theme = '{name}'
             cluster.nodes = {nodes}
             cluster.tiers = {tiers}
             cluster.clients = 1
             limits.duration = '{duration}'
             limits.probe = 0
             limits.available-within = '0s'
             limits.final-power-failure = {restarts}
             allow.data-loss = 1
             disk.survive = {survive}
             disk.tear = 0
             workload.keys = 2
             workload.sessions = false
             workload.external = false
             workload.pace.closed.think = '{think}'
             workload.mix = {{ get = 1, put = 3 }}
             workload.attempt-timeout = '{timeout}'
             workload.op-timeout = '{timeout}'
             {keys}",
            // A missing sync should fail one test, and not all of them.
            survive = u8::from(name != "power-failure"),
        )
    }

    /// Returns a fault that starts this many `timeouts` after the cluster has formed.
    fn fault(&self, timeouts: u64, kind: &str, keys: &str) -> String {
        let after = format_duration(timeouts * self.calibration.timescale);
        let when = format!("{{ event = 'k:cluster.formed', after = '{after}' }}");
        format!("[[fault]]\n{kind} = {{ when = {when}, {keys} }}\n")
    }

    /// Returns the test with this name, if it applies and needs no procedure from the description.
    fn fault_test(&self, name: &str) -> Option<Test> {
        let description = &self.description;
        let restarts = !description.is_volatile;
        let is_cluster = !description.is_single_node;
        // A workload is written for the usual cluster, and may wait for each of its nodes.
        let may_lose_node = is_cluster && !description.needs_workload();
        let bytes = description.large_value_bytes();
        let outage = 4 * self.calibration.timescale;

        let (duration, kind, keys) = match name {
            // If the leader came back, a cluster that cannot fail over would pass.
            "leader-crash" if may_lose_node => {
                return Some(Test::lasting(
                    outage / 4,
                    self.fault(1, "destroy", "target = 'leader'"),
                ));
            }
            "leader-crash" if restarts => (outage, "crash", "target = 'leader', how = 'kill'"),
            "partition" if is_cluster => (outage, "partition", "shape = 'isolate-leader'"),
            "graceful-stop" if restarts => (outage / 4, "crash", "target = 'leader', how = 'stop'"),
            "power-failure" if restarts => return Some(Test::lasting(0, self.slow_syncs())),
            "lost-node" if may_lose_node => {
                return Some(Test::lasting(outage / 4, self.fault(1, "destroy", "target = 'n1'")));
            }
            "large-values" if description.has_clients() && bytes > USUAL_VALUE_BYTES => {
                let keys = format!("workload.large-values = {{ chance = 1, bytes = {bytes} }}");
                return Some(Test::lasting(0, keys));
            }
            "one-voter" if is_cluster && description.can_start_with(1) => {
                return Some(Test { nodes: Some(1), ..self.growth_test().unwrap_or_default() });
            }
            "five-voters" if description.can_start_with(5) => {
                // If a server limits the number of voters, the first nodes are among them.
                let losses =
                    ["target = 'n1'", "target = 'n2'"].map(|node| self.fault(1, "destroy", node));
                return Some(Test { nodes: Some(5), ..Test::lasting(outage / 4, losses.concat()) });
            }
            _ => return None,
        };
        let keys = format!("for = '{}', {keys}", format_duration(duration));
        Some(Test::lasting(duration, self.fault(1, kind, &keys)))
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

    /// Returns a test in which a sole voter restarts and then adds a second one, as installers do.
    /// Returns `None` if no node can join the idle cluster.
    fn growth_test(&self) -> Option<Test> {
        let description = &self.description;
        if !description.can_change_members() || !description.has_clients() {
            return None;
        }

        let joining = if description.capabilities().learners {
            Test::joining("learner", 2)
        } else {
            Test::joining("voter", 1)
        };
        if description.is_volatile {
            return Some(joining);
        }

        // The final power failure comes after the join, so it doesn't test a sole voter.
        let restart = self.fault(1, "crash", "for = '1ms', node = 'n1', how = 'power'");
        Some(Test::lasting(self.calibration.timescale, joining.keys + &restart))
    }

    /// Returns the test with this name, if it is that of a procedure which the description has.
    fn procedure_test(&self, name: &str) -> Option<Test> {
        let description = &self.description;
        let changes_members = description.can_change_members();
        let has_learners = changes_members && description.capabilities().learners;
        let timescale = self.calibration.timescale;

        Some(match name {
            "tasks" if description.tasks_change_observed_state() && !description.is_volatile => {
                self.task_test()
            }
            "add-node" if changes_members && description.has_clients() => Test::joining("voter", 1),
            // A workload can't be paused.
            "add-node" if changes_members => {
                self.change_test(&[self.fault(1, "reconfigure", "for = '60m', add = ['n4']")])
            }
            "remove-node" if changes_members => {
                let removal = "for = '60m', kind = 'remove', voters = [2, 3]";
                self.change_test(&[self.fault(1, "membership", removal)])
            }
            "promote-learner" if has_learners && description.has_clients() => {
                Test::joining("learner", 2)
            }
            "promote-learner" if has_learners => {
                let learner = self.fault(1, "reconfigure", "for = '60m', learner = ['n4']");
                let promotion = "reconfigure = { when = 'k:admin.ok', for = '60m', add = ['n4'] }";
                self.change_test(&[learner, format!("[[fault]]\n{promotion}\n")])
            }
            "replace-node" if description.replacement.is_some() => {
                let wipe = "for = '1ms', node = 'n2', what = 'wipe'";
                Test::lasting(timescale, self.fault(1, "disk", wipe))
            }
            "recover-quorum" if description.start.recover.is_some() => {
                let force = "for = '1ms', node = 'n1', how = 'stop', setup.members = ['n1']";
                Test::lasting(timescale, self.fault(1, "restart", force))
            }
            "upgrade" if description.previous_start.is_some() => {
                let tiers = description.tiers.values().map(|tier| tier.nodes);
                let nodes = description.usual_nodes() + tiers.sum::<u64>();
                let mut keys = "node.release = 1\n".to_owned();
                for node in 1..=nodes {
                    let step = "for = '1ms', how = 'stop', setup.release = 2";
                    keys +=
                        &self.fault(3 * node - 2, "restart", &format!("node = 'n{node}', {step}"));
                }
                Test::lasting((3 * nodes - 2) * timescale, keys)
            }
            _ => return None,
        })
    }

    /// Returns a test in which the tasks take turns. Each runs on every node, because only one may accept it.
    fn task_test(&self) -> Test {
        let mut keys = String::new();
        let mut turn = 0;
        for name in self.description.actions.tasks.keys() {
            for node in 1..=self.description.usual_nodes() {
                turn += 1;
                keys += &self.fault(turn, "task", &format!("name = '{name}', node = 'n{node}'"));
                keys += "optional = true\n";
            }
        }
        Test::lasting((turn + TIME_AFTER_TASKS) * self.calibration.timescale, keys)
    }

    /// Returns a test in which each of these membership `changes` must succeed. They are optional as
    /// faults, because they may do so as late as in the health check.
    fn change_test(&self, changes: &[String]) -> Test {
        let count = changes.len() as u64;
        let mut keys = successful_changes(count);
        for change in changes {
            keys += &format!("{change}optional = true\n");
        }
        Test::lasting(count * CHANGE_TIME.max(4 * self.calibration.timescale), keys)
    }

    /// Returns a test for the second alternatives of the settings, one for the third, and so on. A
    /// description may repeat an alternative to make it likelier, which needs no further test.
    fn settings_tests(&self) -> Vec<(String, Test)> {
        let mut tests = std::collections::BTreeMap::<usize, Test>::new();
        for setting in &self.description.settings {
            for (index, alternative) in setting.alternatives.iter().enumerate().skip(1) {
                if !setting.alternatives[..index].contains(alternative) {
                    let test = tests.entry(index + 1).or_default();
                    test.keys += &format!("node.{} = {}\n", setting.name, index + 1);
                }
            }
        }
        tests.into_iter().map(|(position, test)| (format!("settings-{position}"), test)).collect()
    }
}

/// Returns the keys of a test that has a spare, and in which `count` membership changes must succeed.
fn successful_changes(count: u64) -> String {
    format!(
        "cluster.spares = 1
         assert = [{{ name = 'change-succeeds', count = 'k:admin.ok', at-least = {count} }}]\n"
    )
}
