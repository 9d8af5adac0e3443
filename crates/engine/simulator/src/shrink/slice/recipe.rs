//! Builds the scenario of a slice from a failed run.

use std::collections::BTreeMap;

use squall_environment::RngStream;
use squall_environment::rng::MILLION;
use squall_scenario::{
    Crash, CrashLoop, CrashMode, CrashPoint, DiskOptions, Fault, FaultKind, FaultTarget, Scenario,
    ScriptedFault, ScriptedOp, Trigger, TriggerCondition,
};
use squall_system::options::{Delay, MICROSECOND, MILLISECOND};
use squall_system::{ClientId, ConfigOverrides, Nanos, NodeId, Op, OptionValues};
use squall_trace::Query;

use super::failed_run::{FailedRun, Operation, Suspect};
use crate::shrink::constraints::is_stall;
use crate::shrink::triggers::is_about;
use crate::shrink::{operations, settings};

/// The number of faults and of further writes in successive guesses. Most are small, and the large
/// ones give delta debugging a place to start.
const SIZES: [(usize, usize); 8] = [(1, 0), (1, 0), (2, 0), (1, 0), (3, 0), (2, 3), (6, 8), (4, 3)];

/// The duration of a sync on a disk that makes the most of a power failure.
const SLOW_SYNC: Nanos = 20 * MILLISECOND;

/// The longest quiet period after a fault, in election timeouts. It is enough for an election.
const RECOVERY_TIMEOUTS: u64 = 5;

/// The choices that turn a [`FailedRun`] into a slice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Recipe {
    /// The positions of the faults among the run's suspects.
    faults: Vec<usize>,
    /// The number of writes to add to the cited operations, starting with those nearest to a fault.
    further_writes: usize,
    /// Whether to add the operations that were in flight when a fault struck, or that queued up at
    /// a paused node.
    keeps_exposed: bool,
    timing: Timing,
    /// The factor for the long intervals, in percent. An election may take longer with another seed.
    stretch: u64,
    /// Whether faults name the followers that they hit. That keeps their relation to each other and
    /// to the operations, but only if the same node is elected.
    names_followers: bool,
    /// Whether syncs are slow, and a power failure loses everything that is not synced.
    has_harsh_disk: bool,
    /// Whether to keep the server's settings, instead of using their defaults.
    keeps_settings: bool,
}

/// The way in which a fault that struck during an operation is aimed at it again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Timing {
    /// The fault is armed when the operation is sent, and waits for this many matches of its own
    /// trigger.
    OwnTrigger(u32),
    /// The fault follows the operation's latest step, such as its reply, as closely as it did.
    AfterStep,
}

impl Recipe {
    /// Returns the recipe for the guess with this zero-based number. The first two make the most
    /// likely choices, and the others make random ones.
    pub(super) fn new(run: &FailedRun, number: usize, rng: &mut RngStream) -> Recipe {
        let (faults, writes) = SIZES[number % SIZES.len()];
        let mut recipe = Recipe {
            faults: (0..faults.min(run.suspects.len())).collect(),
            further_writes: writes,
            keeps_exposed: false,
            timing: if number == 0 { Timing::OwnTrigger(1) } else { Timing::AfterStep },
            stretch: 100,
            names_followers: false,
            has_harsh_disk: true,
            keeps_settings: writes > 0,
        };

        if number >= SIZES.len() {
            recipe.faults = pick_faults(run, faults, rng);
        }
        if number >= 2 {
            recipe.keeps_exposed = rng.uniform_below(2) == 0;
            for _ in 0..=rng.uniform_below(3) {
                recipe.vary_detail(rng);
            }
        }
        recipe
    }

    /// Returns a recipe that differs in one choice.
    pub(super) fn vary(&self, run: &FailedRun, rng: &mut RngStream) -> Recipe {
        let mut recipe = self.clone();
        while recipe == *self {
            match rng.uniform_below(6) {
                0 => recipe.faults = pick_faults(run, self.faults.len(), rng),
                1 => recipe.further_writes /= 2,
                _ => recipe.vary_detail(rng),
            }
        }
        recipe
    }

    fn vary_detail(&mut self, rng: &mut RngStream) {
        match rng.uniform_below(9) {
            0 | 1 => self.timing = Timing::OwnTrigger(*rng.choose(&[1, 1, 2, 3])),
            2 => self.timing = Timing::AfterStep,
            3 | 4 => self.stretch = *rng.choose(&[100, 150, 200]),
            5 => self.keeps_exposed ^= true,
            6 => self.names_followers ^= true,
            7 => self.has_harsh_disk ^= true,
            _ => self.keeps_settings ^= true,
        }
    }

    /// Returns the scenario of the slice.
    pub(super) fn build(&self, run: &FailedRun) -> Scenario {
        let slice = Slice::new(self, run);
        let mut scenario = run.scenario.clone();

        let script = slice.script();
        scenario.cluster.clients = script.iter().map(|op| op.client).max().unwrap_or(1);
        scenario.faults =
            (1..).zip(&slice.faults).map(|(id, fault)| slice.fault(id, fault)).collect();
        scenario.workload.script = operations::renamed(&script);
        operations::make_traceable(&mut scenario.workload.script);
        scenario.workload.attempt_timeout = self.stretched(scenario.workload.attempt_timeout);
        scenario.workload.op_timeout = self.stretched(scenario.workload.op_timeout);

        let last = script.iter().map(|op| op.at).chain(slice.times.values().copied()).max();
        scenario.limits.duration = last.unwrap_or(run.formed_at) + run.timeout / 2;
        // A probe only looks for stalls, and finds them sooner than an outage does.
        scenario.limits.probe = if is_stall(&run.violation.signature) { MILLION } else { 0 };
        // With another seed, the cluster may form after the time of the first fault.
        scenario.allow.first_start = false;

        let changes_members = |fault: &ScriptedFault| {
            [FaultKind::Membership, FaultKind::Reconfigure].contains(&fault.fault.kind())
        };
        // The nodes of tiers are numbered after the spares.
        if scenario.cluster.tiers.is_empty() && !scenario.faults.iter().any(changes_members) {
            scenario.cluster.spares = 0;
        }
        // One of the settings selects the release that an upgrade starts from.
        let has_restart =
            scenario.faults.iter().any(|planned| planned.fault.kind() == FaultKind::Restart);
        if !self.keeps_settings && !has_restart {
            scenario.system_options = OptionValues::default();
        }

        // The final phases have a power failure too.
        let loses_power = run.violation.at > run.end || scenario.faults.iter().any(cuts_power);
        if !loses_power {
            let DiskOptions { survive, tear, .. } = DiskOptions::default();
            scenario.disk = DiskOptions { survive, tear, ..scenario.disk };
        } else if self.has_harsh_disk {
            let sync = Delay::Fixed(SLOW_SYNC);
            scenario.disk = DiskOptions { sync, survive: 0, tear: 0, ..scenario.disk };
        }

        settings::reset_unused(&mut scenario);
        scenario
    }

    fn stretched(&self, duration: Nanos) -> Nanos {
        duration.saturating_mul(self.stretch) / 100
    }
}

/// Picks up to `count` suspects, with a preference for the most suspicious ones.
fn pick_faults(run: &FailedRun, count: usize, rng: &mut RngStream) -> Vec<usize> {
    let mut left: Vec<usize> = (0..run.suspects.len()).collect();
    let mut picked = Vec::new();
    while picked.len() < count && !left.is_empty() {
        let mut position = 0;
        while position + 1 < left.len() && rng.uniform_below(2) == 0 {
            position += 1;
        }
        picked.push(left.remove(position));
    }
    picked
}

fn cuts_power(fault: &ScriptedFault) -> bool {
    matches!(
        fault.fault,
        Fault::Crash(Crash { how: CrashMode::Power, .. })
            | Fault::CrashLoop(CrashLoop { how: CrashMode::Power, .. })
    )
}

/// The parts of a run that a recipe selects, and their places in the slice.
struct Slice<'a> {
    recipe: &'a Recipe,
    run: &'a FailedRun,
    /// The faults, in the order in which they struck.
    faults: Vec<&'a Suspect>,
    operations: Vec<&'a Operation>,
    /// The new time of each moment at which one of the faults or operations starts or ends.
    times: BTreeMap<Nanos, Nanos>,
    /// Two nodes that exchange their parts. Without the earlier faults, the first leader is still in
    /// office, so it takes the part of the later one.
    swapped: (NodeId, NodeId),
}

impl<'a> Slice<'a> {
    fn new(recipe: &'a Recipe, run: &'a FailedRun) -> Self {
        let mut faults: Vec<&Suspect> = recipe.faults.iter().map(|at| &run.suspects[*at]).collect();
        faults.sort_by_key(|fault| fault.struck_at);
        let operations = select_operations(recipe, run, &faults);

        let start = faults.first().map_or(run.end, |fault| fault.struck_at);
        let then = run.leaders.iter().rfind(|(at, _)| *at <= start);
        let first = run.leaders.iter().rfind(|(at, _)| *at <= run.formed_at);
        let victim = faults.first().and_then(|fault| sole_victim(fault));
        let swapped = match (then, first, victim) {
            (Some((_, then)), Some((_, first)), _) => (*then, *first),
            // A server that doesn't report its leader usually starts with the first node in charge.
            (None, _, Some(victim)) if !recipe.names_followers && run.may_vote(victim) => {
                (victim, 1)
            }
            _ => (1, 1),
        };

        let mut slice = Slice { recipe, run, faults, operations, times: BTreeMap::new(), swapped };
        slice.times = slice.schedule();
        slice
    }

    /// Moves the first moment to just after the cluster has formed, and closes the idle gaps.
    fn schedule(&self) -> BTreeMap<Nanos, Nanos> {
        let FailedRun { formed_at, timeout, .. } = *self.run;
        let faults = self.faults.iter().map(|fault| (fault.observed.at, fault.ended_at));
        let operations = self.operations.iter().map(|op| (op.sent_at, op.returned_at));
        let busy: Vec<(Nanos, Nanos)> = faults.chain(operations).collect();

        let mut moments: Vec<Nanos> = busy.iter().flat_map(|(start, end)| [*start, *end]).collect();
        moments.extend(self.faults.iter().map(|fault| fault.struck_at));
        moments.sort_unstable();
        moments.dedup();

        // The cluster takes longer to form with some seeds.
        let mut now = (formed_at + (formed_at / 4).max(2 * timeout)).next_multiple_of(MILLISECOND);
        let mut times = BTreeMap::from_iter(moments.first().map(|first| (*first, now)));
        for pair in moments.windows(2) {
            let mut gap = pair[1] - pair[0];
            if !busy.iter().any(|(start, end)| *start <= pair[0] && pair[1] <= *end) {
                let is_recovering = self.faults.iter().any(|fault| fault.struck_at <= pair[0]);
                gap = gap.min(if is_recovering { RECOVERY_TIMEOUTS * timeout } else { timeout });
            }

            // A short interval is probably a race, which stretching would lose.
            now += if gap > timeout / 2 { self.recipe.stretched(gap) } else { gap };
            times.insert(pair[1], now.next_multiple_of(MILLISECOND));
        }
        times
    }

    /// Returns the node that takes the part of `node`.
    fn node(&self, node: NodeId) -> NodeId {
        let renamed = match self.swapped {
            _ if !self.run.may_vote(node) => return node,
            (one, other) if node == one => other,
            (one, other) if node == other => one,
            _ => node,
        };

        // A spare may not have joined.
        renamed.min(self.run.scenario.cluster.nodes)
    }

    /// Numbers the clients in the order of their first operations.
    fn client(&self, operation: &Operation) -> ClientId {
        let mut clients = Vec::new();
        for earlier in self.operations.iter().map(|operation| operation.id.client) {
            if earlier == operation.id.client {
                break;
            }
            if !clients.contains(&earlier) {
                clients.push(earlier);
            }
        }
        clients.len() as ClientId + 1
    }

    fn script(&self) -> Vec<ScriptedOp> {
        let optional =
            |client, at, op| ScriptedOp { optional: true, ..ScriptedOp::new(client, at, op) };

        let serving = self.run.serving_nodes();

        let mut script: Vec<ScriptedOp> = Vec::new();
        for operation in &self.operations {
            let at = self.times[&operation.sent_at];
            let scripted = optional(self.client(operation), at, self.simplified(operation));
            script.push(ScriptedOp { to: Some(self.node(operation.node)), ..scripted });
        }

        // An earlier read may already show the loss, and saves all the operations of the final phases.
        if let (Some(read), Some(last)) = (&self.run.final_read, self.times.values().last()) {
            let at = last + RECOVERY_TIMEOUTS * self.run.timeout;
            script.push(ScriptedOp { to: serving.iter().next(), ..optional(1, at, read.clone()) });
        }

        // Another seed elects another leader, so the last read goes to every node.
        if let Some(read) = script.last().filter(|last| last.op.is_read()).cloned() {
            let clients = script.iter().map(|op| op.client).max().unwrap_or(0);
            let others = serving.iter().filter(|id| Some(*id) != read.to);
            for (client, node) in (clients + 1..).zip(others) {
                script.push(ScriptedOp { client, to: Some(node), ..read.clone() });
            }
        }

        // The cluster only counts as formed once an operation has succeeded.
        let key = script.first().map_or_else(|| crate::key_name(0, 0), |op| op.op.key().clone());
        let at = self.run.formed_at.next_multiple_of(MILLISECOND);
        script.insert(0, optional(1, at, Op::Get { key }));
        script
    }

    /// Replaces a compare-and-swap, because the slice may lack the value that it expects. The one at
    /// fault has observed the wrong value, as a read does.
    fn simplified(&self, operation: &Operation) -> Op {
        match operation.op.clone() {
            Op::Cas { key, .. } if self.run.is_at_fault(operation) => Op::Get { key },
            Op::Cas { key, value, .. } => Op::Put { key, value },
            other => other,
        }
    }

    /// Returns the fault with the given number that takes the part of `suspect`.
    fn fault(&self, number: u64, suspect: &Suspect) -> ScriptedFault {
        let Suspect { planned, observed, struck_at, ended_at } = suspect;
        let mut fault = ScriptedFault {
            id: format!("f{number}"),
            stream: None,
            at: self.times[&observed.at],
            when: None,
            until: None,
            duration: planned.duration.next_multiple_of(MILLISECOND),
            ..planned.clone()
        };

        if planned.duration > 0 && *ended_at < self.run.end {
            fault.duration = (self.times[ended_at] - self.times[struck_at]).max(MILLISECOND);
        } else {
            fault.duration = self.recipe.stretched(fault.duration);
        }

        // A forced membership names its survivors, so it must keep its target.
        let names_members = matches!(&fault.fault, Fault::Restart(restart)
            if restart.setup.get(ConfigOverrides::MEMBERS_KEY).is_some());
        if !names_members && let [target] = &mut fault.fault.targets_mut()[..] {
            **target = self.target(suspect, **target);
        }
        self.aim(&mut fault, suspect);
        fault
    }

    /// Returns a target that selects the same kind of node with any seed.
    fn target(&self, suspect: &Suspect, planned: FaultTarget) -> FaultTarget {
        let Some(victim) = sole_victim(suspect) else { return planned };
        let leader = suspect.observed.leader;

        let is_hit_again =
            self.faults.iter().filter(|fault| sole_victim(fault) == Some(victim)).count() > 1;
        let has_office =
            leader != 0 && self.run.scenario.cluster.nodes > 1 && self.run.may_vote(victim);
        if has_office && victim == leader {
            FaultTarget::Leader
        } else if has_office && !is_hit_again && !self.recipe.names_followers {
            FaultTarget::Follower
        } else {
            FaultTarget::Node(self.node(victim))
        }
    }

    /// Ties `fault` to the event at which it struck. A fixed time would miss a window of a millisecond
    /// with almost every other seed.
    fn aim(&self, fault: &mut ScriptedFault, suspect: &Suspect) {
        // A trigger that refers to the formation or to another fault only stands for a time.
        let own_trigger =
            suspect.planned.when.clone().filter(|when| !is_about(when, &["cluster.", "fault."]));

        // A rare event, such as a snapshot, comes at another time in the slice. The fault waits for it
        // from the end of the faults before it, which have probably brought it about.
        if let Some(when) = own_trigger.as_ref().filter(|when| !is_about(when, &["op.", "msg."])) {
            let ends = self.faults.iter().map(|other| other.ended_at);
            let previous = ends.filter(|end| *end < suspect.observed.at).max();
            let start = previous.or(self.times.keys().next().copied());
            fault.at = start.map_or(fault.at, |start| self.times[&start]);
            fault.when = Some(TriggerCondition { nth: 1, ..when.clone() });

            if suspect.planned.fault.needs_trigger() && !self.recipe.names_followers {
                fault.fault = suspect.planned.fault.clone();
            }
            return;
        }

        // A read rarely matters more than a write that is in flight at the same time.
        let exposed = self.operations.iter().filter(|op| op.is_exposed_at(suspect.struck_at));
        let Some(operation) = exposed.max_by_key(|op| (op.is_cited, !op.op.is_read())) else {
            return;
        };

        fault.at = self.times[&operation.sent_at];
        if let (Timing::OwnTrigger(nth), Some(when)) = (self.recipe.timing, own_trigger) {
            fault.when = Some(TriggerCondition { nth, ..when });
            return;
        }

        let step = operation.steps.iter().rfind(|(at, _)| *at <= suspect.struck_at);
        let (at, kind) = step.copied().unwrap_or((operation.sent_at, "op.attempt"));
        let filter = format!("k:{kind} client:c{}", self.client(operation));
        let trigger = Trigger::Event(Query::parse(&filter).expect("the filter is valid"));
        let after = (suspect.struck_at - at).next_multiple_of(100 * MICROSECOND);
        fault.when = Some(TriggerCondition { trigger, nth: 1, after, times: 1, cooldown: 0 });

        if let Fault::Crash(Crash { point, .. }) = &mut fault.fault {
            *point = CrashPoint::Now;
        }
    }
}

/// Returns the cited operations and the others that `recipe` asks for, in order.
fn select_operations<'a>(
    recipe: &Recipe,
    run: &'a FailedRun,
    faults: &[&Suspect],
) -> Vec<&'a Operation> {
    let is_exposed = |op: &Operation| {
        let is_queued = |fault: &Suspect| {
            fault.planned.fault.kind() == FaultKind::Pause
                && fault.observed.nodes.contains(op.node)
                && (fault.struck_at..fault.ended_at).contains(&op.sent_at)
        };

        faults.iter().any(|fault| op.is_exposed_at(fault.struck_at) || is_queued(fault))
    };
    let (mut selected, mut others): (Vec<&Operation>, Vec<&Operation>) =
        run.operations.iter().partition(|op| op.is_cited || recipe.keeps_exposed && is_exposed(op));

    let distance = |op: &&Operation| {
        let from = |fault: &&Suspect| {
            op.sent_at.abs_diff(op.sent_at.clamp(fault.struck_at, fault.ended_at))
        };
        faults.iter().map(from).min().unwrap_or(run.end - op.sent_at)
    };
    others.retain(|other| !other.op.is_read());
    others.sort_by_key(distance);
    selected.extend(others.into_iter().take(recipe.further_writes));

    selected.sort_by_key(|operation| operation.sent_at);
    selected
}

/// Returns the node that a fault has hit, if it has hit exactly one.
fn sole_victim(suspect: &Suspect) -> Option<NodeId> {
    let nodes = suspect.observed.nodes;
    nodes.iter().next().filter(|_| nodes.len() == 1)
}
