//! Planning: resolves a scenario's random choices for one seed, before the run starts.
//!
//! A scenario file leaves two things to the seed. Each `[[draw]]` entry lists values for some settings,
//! such as 3 or 5 nodes, of which the seed picks one. Each `[[swarm]]` entry describes a kind of random
//! fault. The file may also have *scripted* faults and operations, which are the same for every seed.
//!
//! # Swarm testing
//!
//! Enabling every fault in every run explores surprisingly little, because faults suppress each
//! other. Frequent crashes, for example, keep a leader from ever building up the long log that a
//! snapshot bug needs. Swarm testing (Groce et al., *Swarm Testing*, ISSTA 2012) instead gives each
//! run a random subset of the features. For each `[[swarm]]` entry, a seed
//!
//! 1. enables the entry with probability `on`,
//! 2. samples its *knobs*, such as the mean gap between faults or the loss rate, once for the whole
//!    run, and
//! 3. samples individual occurrences with those knobs until the time for faults, `limits.duration`,
//!    is filled.
//!
//! With `links = { on = 0.5, every = ["100ms", "4s"], loss = [0.1, 0.3], for = "1s" }`, half of the
//! seeds have no link faults at all. One of the others might lose 12% of messages every few
//! seconds, and another 28% almost constantly.
//!
//! An entry with `aimed` makes some of its occurrences wait for a critical moment, such as an election,
//! instead of striking at a random time; see [`Aim`].
//!
//! Every entry has its own random streams, keyed by its position, so disabling one entry doesn't
//! change the faults that the others generate.
//!
//! Client operations are not stored in the plan. They are generated on demand from the seed, the
//! client id and the operation number (see [`crate::workload`]).

pub(crate) mod contract;

use std::collections::BTreeSet;

use squall_checker::InitialMembers;
use squall_environment::rng::MILLION;
use squall_environment::{KeyedRng, RngStream, StreamKey};
use squall_history::OpId;
use squall_scenario::{
    Aim, Crash, CrashMode, CrashPoint, Fault, FaultDistribution, KnobValues, Plan,
    RandomFaultGenerator, Sampler, Scenario, ScriptedFault,
};
use squall_system::{Nanos, NodeSet, Op, ValueAlphabet};
use squall_trace::FaultId;

use crate::workload::WorkloadGenerator;

/// Guesses at the number of disk operations that one call to a node's storage layer performs. A crash
/// that should interrupt such a call needs one, because the real number is not known in advance. Most
/// calls are short.
const CALL_LENGTHS: [u64; 4] = [1, 2, 4, 16];

/// The most faults that a plan may have. Planning stops at the next one, and the run is then refused.
pub(crate) const MAX_FAULTS: usize = 100_000;

/// The random stream that decides whether a seed takes only the most demanding settings. The streams
/// of `[[draw]]` entries count up from 0, and never get this far.
const HARSHNESS: StreamKey = StreamKey::Swarm(u16::MAX as u64 - 1);

/// Creates the plan for one seed: resolves the scenario's `[[draw]]` entries, samples its
/// `[[swarm]]` entries, and merges the result with the scripted faults.
///
/// Each entry uses its own random streams, so disabling one doesn't change the faults that the
/// others generate.
#[must_use]
pub fn build_plan(scenario: &Scenario, seed: u64) -> Plan {
    if let Some(sampler) = &scenario.sampler {
        return build_plan_with_sampler(scenario, sampler, seed);
    }

    // Choose a value for each setting that the scenario leaves to the seed.
    //
    // Some bugs need several demanding settings at once, such as tiny messages and frequent snapshots,
    // which independent choices would hardly ever combine. An entry can therefore mark its last few
    // values as `harsh`, and half of all seeds choose only among those.
    let rng = KeyedRng::new(seed);
    let is_harsh = rng.stream(HARSHNESS).uniform_below(2) == 0;
    let external_clients = scenario.workload.external_clients;
    let (mut scenario, sampled) = scenario.resolve_sampled_options(|entry, choices| {
        let harsh = scenario.draws[entry].harsh;
        let first = if is_harsh && harsh > 0 { choices - harsh } else { 0 };
        let mut stream = rng.stream(StreamKey::Swarm(entry as u64));
        first + stream.uniform_below((choices - first) as u64) as usize
    });

    // A seed that draws the whole `[workload]` table still runs the system's own workload.
    scenario.workload.external_clients = external_clients;

    // Take the scripted faults, and add those of each `[[swarm]]` entry that this seed enables. `knobs`
    // records the choices, so that a report can show them.
    let mut faults: Vec<ScriptedFault> =
        scenario.faults.iter().flat_map(expand_repetitions).take(MAX_FAULTS + 1).collect();
    let mut knobs: Vec<(String, u64)> = sampled.into_iter().map(|message| (message, 1)).collect();
    for (kind, swarm) in scenario.swarm.iter().enumerate() {
        let sampled = sample_swarm(swarm, kind as u64, &rng, &scenario);
        let name = scenario.swarm_entry_name(kind);
        knobs.push((name.clone(), u64::from(sampled.is_some())));
        if let Some((values, occurrences)) = sampled {
            knobs.extend(values.iter().map(|(knob, at)| (format!("{name}.{knob}"), *at)));
            let room = MAX_FAULTS + 1 - faults.len();
            faults.extend(occurrences.iter().flat_map(expand_repetitions).take(room));
        }
    }

    // Put the faults in order of time, and give each a unique ID.
    knobs.sort();
    faults.sort_by_cached_key(|fault| fault.at);
    for fault in faults.iter_mut().filter(|fault| fault.until.is_some()) {
        // A fault that ends at an event (`until`) and has no `for` may last until the time for faults
        // is up.
        fault.duration = fault.duration.min(scenario.limits.duration);
    }
    assign_unique_ids(&mut faults);
    Plan { scenario, seed, faults, knobs }
}

/// Creates the plan for a scenario whose settings and `[[swarm]]` entries are chosen by code, the
/// `sampler`. Server binaries have one, because their runs are slow. It makes each seed concentrate on
/// one group of related faults.
fn build_plan_with_sampler(scenario: &Scenario, sampler: &Sampler, seed: u64) -> Plan {
    let mut plan = build_plan(&sampler.complete(scenario, seed), seed);

    // The sampler chooses a named group of related faults. Record it with the seed's other choices.
    plan.knobs.extend(plan.scenario.theme.iter().map(|theme| (format!("theme={theme}"), 1)));
    plan.knobs.sort();
    plan
}

/// Assigns a unique ID to every fault whose ID is missing or duplicates an earlier one.
///
/// The new ID is the fault's position, such as `f3`. If that ID is taken, a number beyond the end
/// of the plan is used instead, so that the two faults also get different random streams.
pub(crate) fn assign_unique_ids(faults: &mut [ScriptedFault]) {
    // The first fault with each ID keeps it.
    let mut used = BTreeSet::new();
    let mut unnamed = Vec::new();
    for (position, fault) in faults.iter().enumerate() {
        if fault.id.is_empty() || !used.insert(fault.id.clone()) {
            unnamed.push(position);
        }
    }

    // Name each remaining fault after its position or, if that is taken, a number beyond the end.
    for position in unnamed {
        let numbers = [position + 1].into_iter().chain(faults.len() + 1..);
        let id = numbers.map(|number| format!("f{number}")).find(|id| used.insert(id.clone()));
        faults[position].id = id.expect("the numbers are unbounded");
    }
}

/// Expands a fault that follows an event several times, such as "after each of the first three
/// elections", into one fault per repetition. These get the IDs `f1`, `f1-2` and so on, unless the fault
/// has no ID.
fn expand_repetitions(fault: &ScriptedFault) -> Vec<ScriptedFault> {
    let Some(when) = &fault.when else { return vec![fault.clone()] };

    let mut repetitions = Vec::with_capacity(when.times as usize);
    for time in 1..=when.times {
        let keeps_id = time == 1 || fault.id.is_empty();
        let id = if keeps_id { fault.id.clone() } else { format!("{}-{time}", fault.id) };
        let trigger = when.for_repetition(time);
        repetitions.push(ScriptedFault { id, when: Some(trigger), ..fault.clone() });
    }
    repetitions
}

/// A client operation that a plan specifies, computed without running the plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedOp {
    /// The client and the operation's sequence number.
    pub id: OpId,
    /// When the operation starts. For a scripted operation, this is the earliest start time. For a
    /// generated one, it is a delay, measured from the previous operation's completion (closed-loop
    /// workload) or scheduled start (open-loop workload).
    pub at: Nanos,
    /// Whether the operation is scripted, which determines the meaning of `at`.
    pub scripted: bool,
    /// The operation. A generated compare-and-swap has no expected value here, because that depends
    /// on what the client reads during the run.
    pub op: Op,
}

/// Returns the first `count` operations that a client would issue, or fewer if its script is
/// shorter. The plan is not run.
///
/// # Panics
///
/// Panics if `client` is not between 1 and the scenario's number of clients.
#[must_use]
pub fn planned_operations(
    plan: &Plan,
    alphabet: ValueAlphabet,
    client: u64,
    count: u64,
) -> Vec<PlannedOp> {
    let workload = &plan.scenario.workload;
    let clients = plan.scenario.cluster.clients;
    assert!((1..=clients).contains(&client), "the client must be one of c1 to c{clients}");

    // A script replaces the random workload of every client.
    let mut planned = Vec::new();
    if !workload.script.is_empty() {
        let steps = workload.script.iter().filter(|step| step.client == client);
        for (number, step) in (1..=count).zip(steps) {
            let id = OpId { client, number };
            planned.push(PlannedOp { id, at: step.at, scripted: true, op: step.op.clone() });
        }
        return planned;
    }

    // Otherwise, generate the operations from the seed, as the client would.
    let mut generator =
        WorkloadGenerator::new(workload, alphabet, client, &KeyedRng::new(plan.seed));
    for number in 1..=count {
        let id = OpId { client, number };
        let sampled = generator.generate(workload, number);
        planned.push(PlannedOp { id, at: sampled.pause, scripted: false, op: sampled.op });
    }
    planned
}

/// The 1-based position of a fault in the plan, by which the simulator refers to it. Users never see
/// it, because events have the fault's [ID](ScriptedFault::event_id).
pub(crate) type FaultNumber = u32;

/// The number that stands for a fault that is not in the plan, as when the simulator itself stops a node.
pub(crate) const UNPLANNED: FaultNumber = 0;

/// Returns the position among `faults` of the one that events call `id`, counting from 0.
pub(crate) fn index_of(faults: &[ScriptedFault], id: FaultId) -> Option<usize> {
    faults.iter().position(|fault| fault.event_id() == id)
}

/// Returns the fault with this `number` in the plan.
pub(crate) fn fault(plan: &Plan, number: FaultNumber) -> &ScriptedFault {
    &plan.faults[number as usize - 1]
}

/// Generates the faults for one `[[swarm]]` entry of a scenario. Returns the parameters sampled for
/// the whole run and the individual faults, or `None` if this seed disables the entry.
pub(crate) fn sample_swarm(
    swarm: &RandomFaultGenerator,
    kind: u64,
    rng: &KeyedRng,
    scenario: &Scenario,
) -> Option<(KnobValues, Vec<ScriptedFault>)> {
    // Decide whether this seed uses the entry at all.
    let mut stream = rng.stream(StreamKey::Nemesis(kind));
    let scaled =
        u64::from(swarm.probability) * u64::from(scenario.allow.swarm_share) / u64::from(MILLION);
    if !stream.with_probability(scaled as u32) {
        return None;
    }

    // Draw the parameters that all occurrences share, such as their mean interval.
    let mut knobs = rng.stream(StreamKey::Knob(kind));
    let every = swarm.every.map(|(least, most)| knobs.uniform_between(least, most));
    let mut fault = swarm.fault.clone();
    match &mut fault {
        _ if scenario.allow.duplicates => {}
        FaultDistribution::Links { quality, .. } if quality.duplicate.is_some() => {
            quality.duplicate = Some((0, 0))
        }
        FaultDistribution::Hold { copy } => *copy = false,
        _ => {}
    }
    let mut values = Vec::new();
    fault.sample_knobs(&mut knobs, &mut values);
    values.extend(every.map(|every| ("every", every)));

    let mut at = 0;
    let mut faults = Vec::new();
    let mut aim = None;
    loop {
        // Draw the next occurrence's time and duration. Stop when the time for faults is up, or at
        // the entry's limit.
        at = match every {
            Some(every) => at + stream.uniform_between(every / 2, every + every / 2).max(1),
            None => 0,
        };
        let duration = stream.uniform_between(swarm.duration.0, swarm.duration.1);
        let is_full = swarm.limit == Some(faults.len() as u64) || faults.len() > MAX_FAULTS;
        if at >= scenario.limits.duration || is_full {
            return Some((values, faults));
        }

        // Draw its own parameters. If it is to wait for an event, draw which one.
        let fault = sample_occurrence(&fault, &mut stream);
        let when = (!swarm.when.is_empty()).then(|| stream.choose(&swarm.when).clone());
        let id = String::new();
        let mut planned = ScriptedFault {
            id,
            stream: None,
            at,
            when,
            duration,
            until: None,
            optional: true,
            fault,
        };

        // Make some of the occurrences wait for a critical moment. This uses another random stream, so
        // that setting `aimed` doesn't change the other occurrences.
        if knobs.with_probability(swarm.aimed) {
            let aim = aim.get_or_insert_with(|| Aim::sample(&planned.fault, &mut knobs));
            aim.apply(&mut planned, &mut knobs);
        }

        // If a crash is to interrupt a call to the node's storage layer, choose the disk operation.
        if planned.is_inside_call()
            && let Fault::Crash(Crash { point: CrashPoint::Effect { n, .. }, .. }) =
                &mut planned.fault
        {
            let length = *stream.choose(&CALL_LENGTHS);
            *n = 1 + stream.uniform_below(length) as u32;
        }

        // Measure the next interval from the end of this occurrence.
        faults.push(planned);
        at += duration;
    }
}

fn sample_occurrence(fault: &FaultDistribution, stream: &mut RngStream) -> Fault {
    let mut fault = fault.draw(stream);
    // Unlike a crash, a graceful stop can't strike in the middle of a write or a send.
    if let Fault::Crash(Crash { how: CrashMode::Stop, point, .. }) = &mut fault {
        *point = CrashPoint::Now;
    }
    fault
}

/// Returns the initial voters and learners.
pub(crate) fn initial_members(plan: &Plan) -> InitialMembers {
    InitialMembers { voters: initial_voters(plan), learners: initial_learners(plan) }
}

/// Returns the initial voters.
pub(crate) fn initial_voters(plan: &Plan) -> NodeSet {
    NodeSet::first_n(plan.scenario.cluster.nodes)
}

/// Returns the initial learners.
pub(crate) fn initial_learners(plan: &Plan) -> NodeSet {
    let cluster = &plan.scenario.cluster;
    NodeSet::first_n(cluster.nodes + cluster.learners).difference(initial_voters(plan))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn swarm_entry_without_an_interval_arms_every_repetition_at_the_start() {
        let text = r#"
            about = "x"
            [[swarm]]
            pause = { limit = 2, for = "1s", target = "any", when = { event = "k:raft.role", times = 2 } }
        "#;
        let scenario =
            squall_scenario::parse_scenario("s.toml", text, &[]).expect("valid scenario");
        let faults = build_plan(&scenario, 1).faults;
        let armed = faults.iter().map(|fault| (fault.at, fault.when.as_ref().unwrap().nth));
        assert_eq!(armed.collect::<Vec<_>>(), [(0, 1), (0, 2), (0, 1), (0, 2)]);
        let unlimited = text.replace("limit = 2, ", "");
        assert!(squall_scenario::parse_scenario("s.toml", &unlimited, &[]).is_err());
    }

    #[test]
    fn fault_ids_are_unique() {
        let text = r#"
            about = "x"
            swarm = [{ pause = { every = "1s", for = "100ms", target = "any" } }]
            fault = [
                { pause = { at = "5s", for = "1s", node = "n1" } },
                { pause = { at = "6s", for = "1s", node = "n2", when = { event = "k:raft.role", times = 2 } } },
                { id = "f2-2", pause = { at = "7s", for = "1s", node = "n3" } },
            ]
        "#;
        let scenario =
            squall_scenario::parse_scenario("s.toml", text, &[]).expect("valid scenario");
        let faults = build_plan(&scenario, 1).faults;
        let ids: BTreeSet<&str> = faults.iter().map(|fault| fault.id.as_str()).collect();
        assert_eq!(ids.len(), faults.len(), "{ids:?}");
        let scripted = faults.iter().find(|fault| fault.id == "f1");
        assert_eq!(scripted, Some(&scenario.faults[0]), "a scripted fault keeps its ID");
    }
}
