//! Random changes that derive a new candidate from a failing run.
//!
//! Any change to an early part of a run shifts the timing of everything after it, so these changes
//! don't try to preserve the schedule. They preserve the ingredients of the failure, such as the
//! kinds, order and overlap of its faults, and rely on many attempts to hit the race again.
//!
//! No change adds a fault, enables a kind of message damage that was off, or shortens the election
//! timeout. A system that is safe in the original scenario is thus safe in the result. It may be
//! slower, which [`super::constraints::could_stall_correct_system`] accounts for.

use squall_environment::RngStream;
use squall_environment::rng::MILLION;
use squall_scenario::{
    Clog, Crash, CrashLoop, CrashPoint, Disk, Fault, FaultTarget, Flap, LinkSelector, OperationMix,
    Pacing, Partition, Pause, Restart, Scenario, ThreadStall, TickStall,
};
use squall_system::Nanos;
use squall_system::options::{Delay, MILLISECOND};

use super::ShrinkCandidate;
use super::cluster::without_node;

/// The small changes that [`variant`] chooses from. The most useful ones are listed several times.
const MUTATIONS: &[fn(&mut Scenario, &mut RngStream)] = &[
    resize_gap,
    resize_gap,
    resize_gap,
    compress_time,
    remove_faults,
    remove_faults,
    move_fault,
    retarget_fault,
    lighten_workload,
    lighten_workload,
    vary_workload,
    vary_workload,
    snapshot_sooner,
    tick_less_often,
    vary_fault_rate,
    widen_races,
    widen_races,
];

/// Applies one to three small changes to a run that failed at time `end`. Half of the variants keep
/// the seed, and so behave like their parent up to the first change.
pub(super) fn variant(
    parent: &ShrinkCandidate,
    end: Nanos,
    rng: &mut RngStream,
) -> ShrinkCandidate {
    let mut child = trimmed(parent, end);
    if rng.uniform_below(2) == 0 {
        reseed(&mut child, rng);
    }

    let mut changes = 1 + rng.uniform_below(3);
    if rng.uniform_below(8) == 0 {
        let node = 1 + rng.uniform_below(child.scenario.cluster.total_nodes());
        child = without_node(&child, node).unwrap_or(child);
        changes -= 1;
    }

    while changes > 0 {
        let before = child.scenario.clone();
        rng.choose(MUTATIONS)(&mut child.scenario, rng);
        changes -= u64::from(child.scenario != before);
    }
    child
}

/// Builds a short run from a run that failed at time `end`, by reducing everything at once: it has
/// a few of the faults with little time between them, few nodes, and a light workload. Its
/// times are `stretch` times as long as the scenario's election timeout calls for.
pub(super) fn excerpt(
    parent: &ShrinkCandidate,
    (end, stretch): (Nanos, u64),
    is_stall: bool,
    rng: &mut RngStream,
) -> ShrinkCandidate {
    let mut child = trimmed(parent, end);
    reseed(&mut child, rng);

    let scenario = &mut child.scenario;
    let timeout = scenario.node.election_timeout().saturating_mul(stretch);
    select_faults(scenario, timeout, rng);
    close_gaps(scenario, timeout, rng);
    if is_stall {
        // A probe finds a stall sooner than an outage does.
        scenario.limits.probe = MILLION;
    }

    let Scenario { workload, cluster, .. } = scenario;
    // A short run has few chances to hit a fault point, so it needs all of them enabled.
    if cluster.buggify > 0 && rng.uniform_below(2) == 0 {
        cluster.buggify = MILLION;
    }
    if workload.script.is_empty() {
        cluster.clients = cluster.clients.min(*rng.choose(&[0, 1, 1, 1, 2, 2, 3, 5]));
        workload.readers = rng.uniform_between(0, workload.readers.min(cluster.clients));
        workload.keys = 1;
        workload.pace = Pacing::Closed { think: log_uniform(1, 128, rng) * stretch * MILLISECOND };
    }

    snapshot_sooner(scenario, rng);
    for mutation in [retarget_fault, tick_less_often, vary_fault_rate, widen_races, widen_races] {
        if rng.uniform_below(3) == 0 {
            mutation(scenario, rng);
        }
    }

    with_small_cluster(child, rng)
}

/// Picks a small number of nodes, and removes others as long as no fault names them.
fn with_small_cluster(mut child: ShrinkCandidate, rng: &mut RngStream) -> ShrinkCandidate {
    let voters: u64 = *rng.choose(&[1, 2, 3, 3, 3, 3, 4, 5, 5]);
    let cluster = &mut child.scenario.cluster;

    // Starting with more voters replaces the membership changes that added them.
    let added = voters.saturating_sub(cluster.nodes).min(cluster.spares) * rng.uniform_below(2);
    cluster.nodes += added;
    cluster.spares -= added;

    let others = rng.uniform_between(0, cluster.learners + cluster.spares);
    for node in (1..=cluster.total_nodes()).rev() {
        let Scenario { cluster, faults, .. } = &child.scenario;
        let is_surplus = match node <= cluster.nodes {
            true => cluster.nodes > voters,
            false => cluster.learners + cluster.spares > others,
        };
        if is_surplus
            && let Some(smaller) = without_node(&child, node)
            && smaller.scenario.faults.len() == faults.len()
        {
            child = smaller;
        }
    }
    child
}

/// Returns a copy of `parent` without the part that comes well after its failure at time `end`.
fn trimmed(parent: &ShrinkCandidate, end: Nanos) -> ShrinkCandidate {
    let mut child = parent.clone();
    let Scenario { faults, workload, limits, node, .. } = &mut child.scenario;
    let latest = end.saturating_add(node.election_timeout()).next_multiple_of(MILLISECOND);
    limits.duration = limits.duration.min(latest);

    faults.retain(|fault| fault.at <= end.min(limits.duration));
    for fault in faults {
        fault.duration = fault.duration.min((limits.duration - fault.at).max(MILLISECOND));
    }

    // An empty script would enable the random workload.
    if workload.script.iter().any(|op| op.at <= end) {
        workload.script.retain(|op| op.at <= end);
    }
    child
}

/// Picks a new seed. The run then starts afresh, so its times can be rounded at no cost.
fn reseed(candidate: &mut ShrinkCandidate, rng: &mut RngStream) {
    candidate.seed = rng.uniform_below(1_000_000);
    resize_interval(&mut candidate.scenario, 0, 0, 0);

    // The system's own workload may only have mattered to the old seed's schedule.
    let workload = &mut candidate.scenario.workload;
    if workload.external_clients > 0 && rng.uniform_below(5) == 0 {
        workload.external_clients = 0;
    }
}

/// Returns a number in `min..=max`, such that each power of two is about equally likely.
fn log_uniform(min: u64, max: u64, rng: &mut RngStream) -> u64 {
    let power = 1 << rng.uniform_between(min.max(1).ilog2().into(), max.max(1).ilog2().into());
    (power + rng.uniform_below(power)).clamp(min, max)
}

fn pick_mut<'a, T>(items: &'a mut [T], rng: &mut RngStream) -> Option<&'a mut T> {
    items.get_mut(rng.uniform_below(items.len().max(1) as u64) as usize)
}

/// Keeps either the faults from the end of the fault phase, or up to four random ones.
fn select_faults(scenario: &mut Scenario, timeout: Nanos, rng: &mut RngStream) {
    let faults = &mut scenario.faults;
    if rng.uniform_below(2) == 0 {
        let window = timeout.saturating_mul(log_uniform(1, 31, rng));
        let start = scenario.limits.duration.saturating_sub(window);
        faults.retain(|fault| fault.at + fault.duration >= start && rng.uniform_below(5) > 0);
        return;
    }

    let count = *rng.choose(&[0, 1, 1, 2, 2, 2, 3, 3, 4]);
    while faults.len() > count {
        // Early faults are less likely to matter.
        let len = faults.len() as u64;
        faults.remove(rng.uniform_below(len).min(rng.uniform_below(len)) as usize);
    }
}

/// Returns, in order, the times at which a fault or the fault phase starts or ends.
fn fault_boundaries(scenario: &Scenario) -> Vec<Nanos> {
    let faults = scenario.faults.iter().flat_map(|fault| [fault.at, fault.at + fault.duration]);
    let mut times: Vec<Nanos> = faults.chain([0, scenario.limits.duration]).collect();
    times.sort_unstable();
    times.dedup();
    times
}

/// Stretches or compresses the interval `from..to` to `length`, and moves everything after it
/// accordingly. Times from `from` on are rounded up to whole milliseconds.
fn resize_interval(scenario: &mut Scenario, from: Nanos, to: Nanos, length: Nanos) {
    let map = |time: Nanos| {
        let Some(offset) = time.checked_sub(from) else { return time };
        let offset = match time.checked_sub(to) {
            Some(beyond) => length + beyond,
            None => (u128::from(offset) * u128::from(length) / u128::from(to - from)) as Nanos,
        };
        (from + offset).next_multiple_of(MILLISECOND)
    };

    for fault in &mut scenario.faults {
        let end = map(fault.at + fault.duration);
        fault.at = map(fault.at);
        fault.duration = (end - fault.at).max(fault.duration.min(MILLISECOND));
    }
    for op in &mut scenario.workload.script {
        op.at = map(op.at);
    }
    scenario.limits.duration = map(scenario.limits.duration).max(MILLISECOND);
}

/// Limits every interval in which no fault starts or ends to a few election timeouts.
fn close_gaps(scenario: &mut Scenario, timeout: Nanos, rng: &mut RngStream) {
    let longest = log_uniform(timeout, timeout.saturating_mul(16), rng);
    for gap in fault_boundaries(scenario).windows(2).rev() {
        let limit = match gap[0] {
            // The first election takes one to two timeouts.
            0 => rng.uniform_between(timeout, longest.max(3 * timeout)),
            _ => rng.uniform_between(longest / 4, longest),
        };
        resize_interval(scenario, gap[0], gap[1], limit.min(gap[1] - gap[0]));
    }
}

/// Resizes the interval between two consecutive faults or operations, usually making it shorter.
fn resize_gap(scenario: &mut Scenario, rng: &mut RngStream) {
    let mut times = fault_boundaries(scenario);
    times.extend(scenario.workload.script.iter().map(|op| op.at));

    // Picking a point in time, instead of a gap, favors the long gaps.
    let point = rng.uniform_below(scenario.limits.duration);
    let from = times.iter().filter(|time| **time <= point).max();
    let to = times.iter().filter(|time| **time > point).min();
    if let Some((&from, &to)) = from.zip(to) {
        resize_interval(scenario, from, to, rng.uniform_between(0, (to - from) / 4 * 5));
    }
}

fn compress_time(scenario: &mut Scenario, rng: &mut RngStream) {
    let duration = scenario.limits.duration;
    resize_interval(scenario, 0, duration, rng.uniform_between(duration / 2, duration));
}

fn remove_faults(scenario: &mut Scenario, rng: &mut RngStream) {
    let faults = &mut scenario.faults;
    let len = faults.len() as u64;
    for _ in 0..len.min(1 + rng.uniform_below(1 + len / 3)) {
        faults.remove(rng.uniform_below(faults.len() as u64) as usize);
    }
}

/// Returns a random time near `at`. Small shifts are as likely as large ones.
fn shifted(at: Nanos, rng: &mut RngStream) -> Nanos {
    let by = log_uniform(1, 255, rng) * MILLISECOND;
    if rng.uniform_below(3) == 0 { at + by } else { at.saturating_sub(by) }
}

/// Moves the start or the end of one fault, and lets a crash come after fewer effects.
fn move_fault(scenario: &mut Scenario, rng: &mut RngStream) {
    let Some(fault) = pick_mut(&mut scenario.faults, rng) else { return };
    if fault.duration == 0 || rng.uniform_below(2) == 0 {
        fault.at = shifted(fault.at, rng);
    } else {
        fault.duration = shifted(fault.duration, rng).max(MILLISECOND);
    }

    if let Fault::Crash(Crash { point: CrashPoint::Effect { n, .. }, .. }) = &mut fault.fault {
        *n = 1 + rng.uniform_below(u64::from(*n)) as u32;
    }
}

/// Aims one fault at the leader or a follower. Unlike a node's name or a random choice, a role
/// means the same with every seed.
fn retarget_fault(scenario: &mut Scenario, rng: &mut RngStream) {
    let Some(fault) = pick_mut(&mut scenario.faults, rng) else { return };
    aim_at(&mut fault.fault, *rng.choose(&[FaultTarget::Leader, FaultTarget::Follower]));
}

/// Aims a fault at the node that has the given role. A partition then isolates that node.
pub(super) fn aim_at(fault: &mut Fault, role: FaultTarget) {
    match fault {
        Fault::Crash(Crash { target, .. })
        | Fault::CrashLoop(CrashLoop { target, .. })
        | Fault::Disk(Disk { target, .. })
        | Fault::Pause(Pause { target, .. })
        | Fault::ThreadStall(ThreadStall { target, .. })
        | Fault::TickStall(TickStall { target }) => *target = role,
        Fault::Partition(Partition { shape })
        | Fault::Clog(Clog { shape, .. })
        | Fault::Flap(Flap { shape, .. }) => match shape {
            LinkSelector::Mute(target) | LinkSelector::Deaf(target) => *target = role,
            _ => *shape = LinkSelector::Isolate(role),
        },
        _ => {}
    }
}

fn lighten_workload(scenario: &mut Scenario, rng: &mut RngStream) {
    let Scenario { workload, cluster, .. } = scenario;
    let len = workload.script.len() as u64;
    if len > 0 {
        // One operation remains, because an empty script would enable the random workload.
        let count = log_uniform(1, (len / 2).max(1), rng).min(len - 1);
        let first = rng.uniform_between(0, len - count);
        workload.script.drain(first as usize..(first + count) as usize);
    } else if cluster.clients > 0 && rng.uniform_below(2) == 0 {
        // Taking the larger of two draws favors removing only a few clients.
        cluster.clients =
            rng.uniform_below(cluster.clients).max(rng.uniform_below(cluster.clients));
        workload.readers = rng.uniform_between(0, workload.readers.min(cluster.clients));
    } else {
        let think = workload.pace.mean_interval().clamp(2 * MILLISECOND, 500 * MILLISECOND);
        workload.pace = Pacing::Closed {
            think: rng.uniform_between(think, 3 * think) / MILLISECOND * MILLISECOND,
        };
    }
}

/// Changes the timing or the kinds of operations, without aiming for fewer of them.
fn vary_workload(scenario: &mut Scenario, rng: &mut RngStream) {
    let workload = &mut scenario.workload;
    if let Some(op) = pick_mut(&mut workload.script, rng) {
        match rng.uniform_below(3) {
            0 => op.to = Some(1 + rng.uniform_below(scenario.cluster.nodes)),
            _ => op.at = shifted(op.at, rng),
        }
        return;
    }

    let mix = workload.mix;
    match rng.uniform_below(3) {
        0 => workload.keys = 1,
        1 if mix.put > 0 => {
            let get = mix.get * rng.uniform_below(2) as u32;
            workload.mix = OperationMix { get, delete: 0, cas: 0, append: 0, ..mix };
        }
        _ => workload.pace = Pacing::Closed { think: log_uniform(1, 255, rng) * MILLISECOND },
    }
}

/// Makes nodes take snapshots, and lagging nodes need them, after fewer entries.
fn snapshot_sooner(scenario: &mut Scenario, rng: &mut RngStream) {
    let node = &mut scenario.node;
    if node.snapshot_every > 0 {
        node.snapshot_every = log_uniform(1, node.snapshot_every.clamp(4, 63), rng);
        node.catch_up_entries =
            rng.uniform_between(0, node.catch_up_entries.min(node.snapshot_every / 2));
    }
}

/// Divides the election timeout into three ticks, with a heartbeat after one or two of them. Ticks
/// and heartbeats are most of the events of an idle cluster.
fn tick_less_often(scenario: &mut Scenario, rng: &mut RngStream) {
    let counts_ticks = |fault: &Fault| {
        let Fault::Restart(Restart { setup, .. }) = fault else { return false };
        setup.get("election-ticks").or(setup.get("heartbeat-ticks")).is_some()
    };

    if !scenario.faults.iter().any(|fault| counts_ticks(&fault.fault)) {
        let node = &mut scenario.node;
        node.tick = node.election_timeout().div_ceil(3).next_multiple_of(MILLISECOND);
        node.election_ticks = 3;
        node.heartbeat_ticks = 1 + rng.uniform_below(2) as u32;
    }
}

/// Turns one kind of permanent message damage or the `buggify!` points off, or makes them frequent
/// enough for a short run.
fn vary_fault_rate(scenario: &mut Scenario, rng: &mut RngStream) {
    let Scenario { net, cluster, .. } = scenario;
    let rates = [
        &mut net.loss,
        &mut net.duplicate,
        &mut net.reorder,
        &mut net.corrupt,
        &mut cluster.buggify,
    ];
    let mut rates: Vec<_> = rates.into_iter().filter(|rate| **rate > 0).collect();

    if let Some(rate) = pick_mut(&mut rates, rng) {
        **rate = *rng.choose(&[0, 100_000, 200_000, 500_000, 1_000_000]);
    }
}

/// Slows down fsync or the network. A race that needs a busy node or a message in flight then
/// happens under a much lighter workload.
fn widen_races(scenario: &mut Scenario, rng: &mut RngStream) {
    let longest = (scenario.node.election_timeout() / MILLISECOND / 2).max(4);
    let max = log_uniform(4, longest, rng) * MILLISECOND;
    let delay = Delay::Uniform { min: MILLISECOND, max };
    match rng.uniform_below(3) {
        0 => scenario.net.delay = delay,
        _ => scenario.disk.sync = delay,
    }
}

#[cfg(test)]
mod tests {
    use squall_environment::{KeyedRng, StreamKey};
    use squall_scenario::parse_scenario;

    use super::*;

    #[test]
    fn resizing_an_interval_preserves_order_and_overlap() {
        let text = r#"
            about = "x"
            fault = [
              { crash = { at = "100ms", for = "2s", node = "n1" } },
              { crash = { at = "1s", for = "500ms", node = "n2" } },
              { crash = { at = "3s", for = "1s", node = "n2" } },
            ]
        "#;
        let mut scenario = parse_scenario("s.toml", text, &[]).expect("valid scenario");
        resize_interval(&mut scenario, 200 * MILLISECOND, 2_200 * MILLISECOND, 200 * MILLISECOND);
        let times = scenario
            .faults
            .iter()
            .map(|fault| (fault.at / MILLISECOND, fault.duration / MILLISECOND));
        assert_eq!(times.collect::<Vec<_>>(), [(100, 290), (280, 50), (1_200, 1_000)]);
        assert_eq!(scenario.limits.duration, 6_200 * MILLISECOND);
    }

    #[test]
    fn descendants_are_valid_and_no_harsher_than_the_original() {
        let scripted = r#"
            about = "x"
            op = [
              { client = 1, at = "1s", get = { key = "a" }, optional = true },
              { client = 2, at = "2s", get = { key = "a" }, optional = true },
            ]
            [[fault]]
            optional = true
            restart = { at = "1s", for = "1s", node = "n1", setup = { heartbeat-ticks = 9 } }
        "#;
        // The file is a symbolic link, which `cargo package` replaces with a copy.
        for text in [include_str!("swarm.toml"), scripted] {
            let scenario = parse_scenario("s.toml", text, &[]).expect("valid scenario");
            let mut rng = KeyedRng::new(1).stream(StreamKey::Other(1));
            for seed in 0..10 {
                let mut child = ShrinkCandidate::from_plan(&crate::build_plan(&scenario, seed));
                let old = child.scenario.clone();
                for _ in 0..10 {
                    child = match rng.uniform_below(8) {
                        kind @ 0..2 => {
                            excerpt(&child, (5_000 * MILLISECOND, 1), kind == 0, &mut rng)
                        }
                        _ => variant(&child, 5_000 * MILLISECOND, &mut rng),
                    };
                    let new = &child.scenario;
                    parse_scenario("s.toml", &new.to_json_document().to_string(), &[])
                        .expect("valid candidate");
                    assert_eq!(new.workload.script.is_empty(), old.workload.script.is_empty());
                    assert!(new.node.election_timeout() >= old.node.election_timeout());
                    assert!(new.net.loss == 0 || old.net.loss > 0);
                }
            }
        }
    }
}
