//! The choices of one seed that don't depend on its theme.

use serde_json::{Value, json};
use squall_environment::{KeyedRng, RngStream, StreamKey};
use squall_scenario::MemberChangeKind::{self, Add, AddLearner, Promote};
use squall_scenario::{
    FaultDistribution, SampledOptions, Scenario, TriggerCondition, format_duration,
};
use squall_system::options::{MILLISECOND, SECOND};
use squall_system::{Capabilities, Nanos, RaftEventKind, RaftEventKinds};

use super::faults::{Faults, event};
use crate::Server;
use crate::calibration::Calibration;
use crate::description::{Description, Interface, USUAL_VALUE_BYTES};

/// The usual length of the fault phase once the cluster has formed, in election timeouts.
pub(super) const USUAL_TIMEOUTS: u64 = 33;

/// The length of a burst of requests. They overlap because of the hardware's latencies, so it doesn't
/// depend on the election timeout.
const BURST: Nanos = 2 * SECOND;

/// The total length of the values of a run. It fills the 64 MB of a common log segment.
const MAX_TOTAL_BYTES: u64 = 100_000_000;

/// The random stream of a seed's choices. The scenario's entries use lower ones, and the settings higher ones.
const SEED_STREAM: u64 = u16::MAX as u64;

/// The Raft events that faults are aimed at. They are so rare that a fault at a random time misses them.
const RARE_RAFT_EVENTS: RaftEventKinds = RaftEventKinds::of(&[
    RaftEventKind::Vote,
    RaftEventKind::Truncate,
    RaftEventKind::SnapshotTaken,
    RaftEventKind::SnapshotInstalled,
]);

/// A scenario that is being completed for one seed.
pub(super) struct Seed<'a> {
    pub(super) description: &'a Description,
    pub(super) calibration: &'a Calibration,
    scenario: &'a mut Scenario,
    /// The keys that the user has set.
    fixed_keys: &'a [String],
    number: u64,
    random: RngStream,
    /// The number of earlier seeds in this rotation that were dealt the same theme. A fault that
    /// depends on the turn, instead of on chance, is part of every rotation.
    pub(super) turn: usize,
    /// The percentage by which the chance of each fault is multiplied, unless the fault is certain.
    pub(super) share: u32,

    pub(super) nodes: u64,
    /// The length of the fault phase once the cluster has formed.
    pub(super) duration: Nanos,
    /// The number of operations that the clients perform in that time, if nothing holds them up.
    pub(super) operations: u64,
    clients: u64,
    /// The time for which a client waits. Only a patient one sees how a node
    /// responds after a pause, but a node only falls behind if the clients soon write elsewhere.
    pub(super) patience: Nanos,
    /// Few keys expose stale reads. Many keep a lost write from being overwritten before it is read.
    pub(super) keys: u64,
    /// Whether the clients delete keys about as often as they read them.
    deletes_often: bool,
    /// Whether most writes must be appends, which show an entry that is applied twice.
    pub(super) appends_often: bool,
    /// The length of the values, or `None` for small ones.
    pub(super) value_bytes: Option<u32>,
    pub(super) runs_workload: bool,
    /// Whether each setting has its first alternative. The others make rare code run, but a frequent
    /// snapshot also repairs a replica that has diverged.
    pub(super) has_default_settings: bool,
    /// The percentages of unsynced writes that survive a power failure, and that it tears.
    pub(super) survive_and_tear: (u32, u32),
    pub(super) hits_first_start: bool,
    pub(super) loses_data: bool,
    pub(super) starts_on_previous: bool,
}

impl<'a> Seed<'a> {
    pub(super) fn draw(
        server: &'a Server,
        scenario: &'a mut Scenario,
        fixed_keys: &'a [String],
        number: u64,
        turn: usize,
    ) -> Self {
        let calibration = &*server.calibration;
        let mut random = KeyedRng::new(number).stream(StreamKey::Swarm(SEED_STREAM));

        // Large values are slow, so few seeds have them.
        let value_bytes = match random.uniform_below(100) {
            0..2 => Some(u32::MAX),
            2..7 => Some(20_000),
            _ => None,
        };

        let mut seed = Seed {
            description: &server.description,
            calibration,
            nodes: scenario.cluster.nodes,
            duration: USUAL_TIMEOUTS * calibration.timescale,
            operations: *random.choose(&[150, 250, 500]),
            clients: *random.choose(&[3, 6]),
            patience: random.choose(&[1, 3, 10]) * calibration.timescale,
            keys: *random.choose(&[1, 3, 3, 12, 12, 40]),
            value_bytes: value_bytes
                .min(Some(server.description.large_value_bytes()))
                .filter(|bytes| *bytes > USUAL_VALUE_BYTES),
            runs_workload: random.uniform_below(2) == 0,
            deletes_often: false,
            appends_often: false,
            has_default_settings: false,
            survive_and_tear: *random.choose(&[(0, 30), (30, 30), (60, 100)]),
            hits_first_start: false,
            loses_data: false,
            starts_on_previous: false,
            scenario,
            fixed_keys,
            number,
            random,
            turn,
            share: 100,
        };
        if seed.chance(12) {
            seed.resize(5);
        }
        seed
    }

    pub(super) fn chance(&mut self, percent: u32) -> bool {
        self.random.uniform_below(100) < u64::from(percent)
    }

    pub(super) fn choose<T: Clone>(&mut self, items: &[T]) -> T {
        self.random.choose(items).clone()
    }

    pub(super) fn below(&mut self, bound: usize) -> usize {
        self.random.uniform_below(bound as u64) as usize
    }

    /// Enables `faults` in this percentage of the seeds, provided that they apply to the cluster.
    pub(super) fn add(&mut self, percent: u32, faults: Faults) {
        let percent = if percent == 100 { percent } else { percent * self.share / 100 };
        let generator = faults.into_generator(percent);
        if self.is_affected_by(&generator.fault) {
            self.scenario.swarm.push(generator);
        }
    }

    /// Returns whether a fault applies. A volatile server has no files and must not restart, and a
    /// single node has no peer to be cut off from.
    fn is_affected_by(&self, fault: &FaultDistribution) -> bool {
        use FaultDistribution::{Clog, Crash, CrashLoop, Disk, Partition, Restart, ThreadStall};

        match fault {
            Crash { .. }
            | CrashLoop { .. }
            | Restart { .. }
            | Disk { .. }
            | ThreadStall { function: None, late: None, .. } => !self.description.is_volatile,
            Partition { .. } | Clog { .. } => self.all_nodes() > 1,
            _ => true,
        }
    }

    /// Returns whether the cluster keeps a quorum if it loses a node, given the faults so far.
    pub(super) fn can_lose_node(&self) -> bool {
        self.nodes > 2 && !self.changes_members()
    }

    fn changes_members(&self) -> bool {
        let mut faults = self.scenario.swarm.iter().map(|generator| &generator.fault);
        faults.any(|fault| matches!(fault, FaultDistribution::Membership { .. }))
    }

    /// Changes the number of voters, unless the user or the description rules that out.
    pub(super) fn resize(&mut self, nodes: u64) {
        let is_fixed =
            self.fixed_keys.iter().any(|key| ["cluster", "cluster.nodes"].contains(&&**key));
        if !is_fixed && self.description.can_start_with(nodes) {
            self.nodes = nodes;
        }
    }

    /// Makes the run a short burst, in which requests overlap inside each node.
    pub(super) fn burst(&mut self) {
        // The burst starts early by up to an election timeout, so a long one must slow it down.
        let think = (self.timeout() / 250).max(2 * MILLISECOND);
        self.duration = BURST;
        self.clients = 12;
        self.operations = self.clients * BURST / think;
        self.value_bytes = None;

        // Some clients hang up during a brief delay, so that the server cancels requests halfway.
        // Many keys keep the checker from having to order all the abandoned writes.
        if self.chance(50) && matches!(self.description.interface, Interface::Http(_)) {
            let hasty = 30 * MILLISECOND + 2 * self.calibration.write_latency;
            self.patience = hasty.next_multiple_of(MILLISECOND);
            self.keys = self.keys.max(12);
        }
    }

    /// Suits the workload to a node that falls behind, in a theme's first turn and in any seed with
    /// many keys.
    ///
    /// A node that catches up from a snapshot must drop the keys that were deleted in the meantime. One
    /// that keeps them is repaired by the next write, so some keys must stay deleted for a long time.
    pub(super) fn delete_while_nodes_lag(&mut self) {
        let can_delete = self.description.capabilities().delete && self.value_bytes.is_none();
        if can_delete && self.nodes > 1 && (self.turn == 0 || self.keys >= 12) {
            self.deletes_often = true;
            self.keys = 40;
            self.operations = self.operations.min(250);
        }
    }

    /// Returns the election timeout, or a multiple of it if the server is slow.
    pub(super) fn timeout(&self) -> Nanos {
        self.calibration.timescale
    }

    /// Returns the unit for outages and procedures. Servers react to those after a time in seconds,
    /// however short their election timeout is.
    pub(super) fn second(&self) -> Nanos {
        self.timeout().max(SECOND)
    }

    /// Returns the ways in which a node can join.
    pub(super) fn additions(&self) -> &'static [MemberChangeKind] {
        if self.description.capabilities().learners {
            &[Add, AddLearner, Promote, Promote]
        } else {
            &[Add]
        }
    }

    pub(super) fn tasks(&self) -> Vec<&'a str> {
        self.description.actions.tasks.keys().map(String::as_str).collect()
    }

    pub(super) fn task_starts(&self) -> Vec<TriggerCondition> {
        self.tasks().iter().map(|name| event(&format!("k:program.start name:{name}"))).collect()
    }

    /// Returns the triggers for the important lines of the log, and for the rare Raft events.
    pub(super) fn log_events(&self) -> Vec<TriggerCondition> {
        let names = self.description.log.events.keys();
        let lines = names.map(|name| event(&format!("k:app.sometimes name:{name}")));
        let kinds = self.description.raft_events.listed.intersection(RARE_RAFT_EVENTS);
        lines.chain(kinds.iter().map(|kind| event(&format!("k:{}", kind.name())))).collect()
    }

    /// Returns the number of nodes, including spares and the nodes of tiers.
    pub(super) fn all_nodes(&self) -> u64 {
        self.scenario.cluster.total_nodes() - self.scenario.cluster.nodes + self.nodes
    }

    /// Writes the choices to the scenario.
    pub(super) fn finish(mut self, theme: &str) {
        self.scenario.theme = Some(theme.to_owned());
        let duration = self.calibration.formation + self.duration;
        self.set("limits.duration", format_duration(duration));
        self.set("cluster.nodes", self.nodes);
        self.set("cluster.clients", self.clients);

        if let Some(bytes) = self.value_bytes {
            self.set("workload.value-bytes", bytes);
            self.operations = self.operations.min(MAX_TOTAL_BYTES / u64::from(bytes));
            self.keys = self.keys.min(MAX_TOTAL_BYTES / 30 / u64::from(bytes));
        }
        let think = (self.duration * self.clients / self.operations).next_multiple_of(MILLISECOND);
        self.set("workload.pace", json!({ "closed": { "think": format_duration(think) } }));
        self.set("workload.attempt-timeout", format_duration(self.patience));
        self.set("workload.op-timeout", format_duration(self.patience + self.timeout()));
        self.set("workload.keys", self.keys);
        let mix = self.mix();
        self.set("workload.mix", mix);

        // The description's workload is written for the usual cluster.
        self.runs_workload &= self.nodes == self.description.usual_nodes();
        self.set("workload.external", self.runs_workload);

        let (survive, tear) = self.survive_and_tear;
        self.set("disk.survive", format!("{survive}%"));
        self.set("disk.tear", format!("{tear}%"));
        self.set("allow.first-start", self.hits_first_start);
        self.set("allow.data-loss", u64::from(self.loses_data));
        self.set("allow.silent-loss", u64::from(self.loses_data));

        if self.starts_on_previous {
            self.set("node.release", 1);
        }
        for (index, setting) in self.description.settings.iter().enumerate() {
            let count = if self.has_default_settings { 1 } else { setting.alternatives.len() };
            let position = 1 + self.deal_alternative(index as u64, count as u64);
            self.set(&format!("node.{}", setting.name), position);
        }
        self.draw_ending();

        // A retry hides a refused write that takes effect, but without retries, few writes reach a
        // leader that is hard to find.
        let retries = self.chance(50);
        self.set("workload.retry-refused", retries);
    }

    /// Returns one of the `count` alternatives of the setting at index `setting`, counting from 0.
    ///
    /// A sweep has few seeds, and independent draws could give "on" to only three of 17. So the seeds form
    /// blocks of `count`, in which each alternative occurs once. Every setting starts each block at a
    /// random alternative, so all combinations occur.
    fn deal_alternative(&self, setting: u64, count: u64) -> u64 {
        let block = KeyedRng::new(self.number / count);
        let first = block.stream(StreamKey::Swarm(SEED_STREAM + 1 + setting)).uniform_below(count);
        (first + self.number % count) % count
    }

    /// Chooses the optional steps of the health check. A load hides some stalls, and causes others.
    fn draw_ending(&mut self) {
        let reports_progress = self.description.raft_events.listed.contains(RaftEventKind::Apply);
        let is_loaded = self.chance(25) && reports_progress;
        self.set("limits.recover-under-load", is_loaded);

        // The cluster must be the one that has started, and only Squall's clients may write to it.
        let has_other_writer = self.runs_workload && self.description.has_optional_workload();
        let is_plain = !self.changes_members()
            && !self.loses_data
            && !self.starts_on_previous
            && !has_other_writer;
        let may_join = self.description.can_change_members() && self.description.has_clients();

        // Few seeds have one voter, but that is how most installers start a cluster.
        let percent = if self.nodes == 1 { 100 } else { 30 };
        if may_join && is_plain && self.chance(percent) {
            let is_learner = self.description.capabilities().learners && self.chance(50);
            self.set("limits.join", if is_learner { "learner" } else { "voter" });
        }
    }

    /// Sets an option unless the user has. As a draw, it is listed with the run's other random choices.
    pub(super) fn set(&mut self, key: &str, value: impl Into<Value>) {
        let draw = SampledOptions {
            keys: vec![key.to_owned()],
            choices: vec![vec![value.into()]],
            harsh: 0,
        };
        if !self.fixed_keys.iter().any(|fixed| draw.affects_key(fixed)) {
            self.scenario.draws.push(draw);
        }
    }

    /// Returns the weights of the operations.
    fn mix(&mut self) -> Value {
        let Capabilities { cas, append, delete, .. } = self.description.capabilities();
        let cas = if cas { 10 } else { 0 };
        // Unlike a put, an append keeps the evidence of an earlier loss or repetition.
        let weights: &[u32] = if self.appends_often { &[200] } else { &[5, 100] };
        let append = if append { self.choose(weights) } else { 0 };
        let delete = if delete { 5 } else { 0 };

        match self.keys {
            // An append, or the two values of a swap, could exceed the server's limit.
            _ if self.value_bytes.is_some() => json!({ "get": 15, "put": 85 }),
            1 => json!({ "get": 75, "put": 25 }),
            2..12 => {
                json!({ "get": 50, "put": 30, "cas": cas, "append": append, "delete": delete })
            }
            _ if self.deletes_often => {
                json!({ "get": 25, "put": 40, "cas": cas, "append": append, "delete": 30 + append / 2 })
            }
            _ => json!({ "get": 25, "put": 60, "cas": cas, "append": append }),
        }
    }
}
