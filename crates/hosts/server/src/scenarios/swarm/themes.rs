//! The faults of each theme, apart from the operator's [procedures](super::procedures).
//!
//! Throughout, `t` is the election timeout, and the first argument of [`Seed::add`] is the percentage of
//! the theme's seeds that have a fault.

use squall_environment::PathPrefix;
use squall_scenario::CrashMode::{Kill, Power, Stop};
use squall_scenario::DiskFaultKind::{self, BitRot, Full, IoError, Slow, Stall, SyncKeeps};
use squall_scenario::EffectClass::{Reply, Send, Sync, Write};
use squall_scenario::FaultDistribution::{CrashLoop, Destroy, Drift, Jump, Links};
use squall_scenario::FaultTarget::{All, Any, Follower, Leader, Node, Subject, Tier};
use squall_scenario::LinkSelector::{Bridge, Deaf, Isolate, Mute, OneWay};
use squall_scenario::MemberChangeKind::{Remove, RemoveLeader};
use squall_scenario::{
    ClockSkewDirection, DiskFaultOptions, LinkConditionsDistribution, ThreadStall, TriggerCondition,
};
use squall_system::options::{Delay, MILLISECOND as MS};

use super::faults::{
    Faults, PERCENT, clog, crash, disk, event, late, membership, partition, pause, stall, task,
};
use super::seed::Seed;

pub(super) fn mixed(seed: &mut Seed<'_>) {
    let t = seed.timeout();

    // With few kinds of fault, the cluster is healthy for long enough to be hit at the right moment.
    seed.share = seed.choose(&[100, 60, 60, 30]);
    let has_slow_links = seed.turn == 1;
    add_routine(seed, has_slow_links);

    // Nodes crash at any time, during I/O, right after a reply, all at once, or while they recover.
    let any_crash = crash(&[Leader, Any], &[Power, Power, Kill, Stop]).inside(50, &[]);
    seed.add(60, any_crash.every(5 * t..=20 * t).lasting(t / 10..=4 * t));
    let during_io = crash(&[Leader, Any], &[Power]).inside(100, &[Sync, Sync, Write, Reply]);
    seed.add(60, during_io.every(3 * t..=10 * t).lasting(MS..=t / 2));
    let after_reply = crash(&[Leader, All], &[Power]).on([event("k:op.ok")]);
    seed.add(60, after_reply.every(3 * t..=10 * t).lasting(MS..=t / 2));
    seed.add(40, crash(&[All], &[Power]).every(7 * t..=27 * t).lasting(t / 10..=2 * t));
    let crash_loop =
        Faults::new(CrashLoop { target: vec![Any], how: vec![Power], up: (MS, t / 2) });
    seed.add(20, crash_loop.every(13 * t..=33 * t).lasting(t / 2..=3 * t));

    // Disks and clocks misbehave.
    if seed.turn == 0 {
        add_disk_errors(seed, &[IoError, SyncKeeps]);
    }
    let full = DiskFaultOptions { room: 2000, ..Full.into() };
    let disk_faults = disk(&[Leader, Any], &[Stall.into(), Slow.into(), full]);
    seed.add(30, disk_faults.every(7 * t..=27 * t).lasting(t / 3..=4 * t));

    let directions = ClockSkewDirection::ALL;
    let drift = Drift {
        target: vec![Leader, Any],
        rate: (100, 30 * PERCENT),
        directions: directions.into(),
    };
    seed.add(20, Faults::new(drift).every(7 * t..=27 * t).lasting(3 * t..=13 * t));
    let jump = Jump { target: vec![Leader, Any], by: (MS, 33 * t), directions: directions.into() };
    seed.add(20, Faults::new(jump).every(7 * t..=27 * t));
    if seed.nodes == 1 && seed.description.tiers.is_empty() {
        return;
    }

    // Nodes lose contact with each other.
    seed.delete_while_nodes_lag();
    let shapes = [Isolate(Leader), Isolate(Any), Mute(Leader), Deaf(Leader), Bridge, OneWay];
    seed.add(60, partition(&shapes).every(3 * t..=13 * t).lasting(t..=8 * t));
    let rate = Some((0, 20 * PERCENT));
    let quality = LinkConditionsDistribution {
        loss: rate,
        duplicate: rate,
        reorder: rate,
        ..Default::default()
    };
    let links = Faults::new(Links { quality, shape: Vec::new(), kinds: Vec::new() });
    seed.add(30, links.every(7 * t..=20 * t).lasting(t..=7 * t));
    seed.add(90, pause_during_request().every(t..=7 * t).lasting(t..=5 * t));
    if has_slow_links {
        add_slow_links(seed);
    }
}

/// Delays packets for so long that a reply can arrive after its recipient has moved on to a later term.
fn add_slow_links(seed: &mut Seed<'_>) {
    let t = seed.timeout();

    // If all links are slow, elections overlap. If only those of one node are, the others carry on,
    // and its messages are out of date when they arrive.
    let of_one_node = vec![Isolate(Leader), Deaf(Leader), Isolate(Any), Mute(Any)];
    for (shape, max) in [(Vec::new(), seed.choose(&[t, 3 * t / 2, 2 * t])), (of_one_node, 3 * t)] {
        let delay = Some(Delay::Uniform { min: max / 4, max });
        let quality = LinkConditionsDistribution { delay, ..Default::default() };
        let links = Faults::new(Links { quality, shape, kinds: Vec::new() });
        seed.add(100, links.every(4 * t..=8 * t).lasting(4 * t..=10 * t));
    }

    // Late heartbeats still keep a leader in office, so it must fail for the elections to begin.
    let slowed = event("k:fault.start links").spaced(4 * t);
    seed.add(100, pause(Leader).on([slowed]).at_most(4).lasting(2 * t..=4 * t));
}

/// Makes disk operations fail with these kinds of error.
fn add_disk_errors(seed: &mut Seed<'_>, kinds: &[DiskFaultKind]) {
    let t = seed.timeout();
    let count = kinds.len() as u64;

    for &kind in kinds {
        // A run has few writes, so all of them fail for a while, starting when the cluster is at work.
        let always = DiskFaultOptions { chance: 100 * PERCENT, ..kind.into() };
        let outage = disk(&[Leader, Any, All], &[always]).on([event("k:op.ok").spaced(4 * t)]);
        seed.add(100, outage.every(7 * count * t..=10 * count * t).lasting(t..=3 * t));

        // Occasional errors reach the later steps of a procedure, such as the writing of a snapshot.
        let sometimes = DiskFaultOptions { chance: 20 * PERCENT, ..kind.into() };
        let triggers =
            [seed.log_events(), seed.task_starts(), vec![event("k:disk.create")]].concat();
        let flaky = disk(&[Subject], &[sometimes]).on(triggers);
        seed.add(50, flaky.every(3 * t..=10 * t).lasting(t / 3..=2 * t));

        // A server that ignores an error only loses the data if the power fails before its next sync.
        let failed = event(&format!("k:disk.fault {}", kind.name())).delayed(t / 3).spaced(4 * t);
        seed.add(50, crash(&[All], &[Power]).on([failed]).at_most(2).lasting(MS..=t / 2));
    }
}

pub(super) fn aimed(seed: &mut Seed<'_>) {
    let t = seed.timeout();

    // Many servers stop at their first disk error, so the last turn has slow links instead.
    let disk_error = [IoError, SyncKeeps].get(seed.turn).copied();
    add_routine(seed, disk_error.is_none());
    add_lagging_nodes(seed, 50, 70);
    seed.delete_while_nodes_lag();

    // A node goes down around a rare file operation or an important line.
    let mut files = ["create", "rename", "rename", "truncate", "remove"]
        .map(|name| event(&format!("k:disk.{name}")))
        .to_vec();
    files.push(event("k:disk.rename").delayed(t / 30));
    let lines = seed.log_events();
    for triggers in [&files, &lines].into_iter().filter(|triggers| !triggers.is_empty()) {
        let crashes = crash(&[Subject], &[Power, Power, Kill, Stop]).on(triggers.clone());
        seed.add(75, crashes.inside(70, &[Write, Sync, Send]).every(t..=5 * t).lasting(MS..=t / 3));
    }
    if !lines.is_empty() {
        seed.add(30, pause(Subject).on(lines.clone()).every(3 * t..=13 * t).lasting(t / 8..=3 * t));
    }
    add_tasks_at_log_events(seed);

    // The disk fills up just when more space is needed: at once, or some way into a new file.
    let growth = [lines, vec![event("k:disk.create")]].concat();
    for triggers in [seed.task_starts(), growth].into_iter().filter(|list| !list.is_empty()) {
        let full = DiskFaultOptions { room: seed.choose(&[0, 20_000]), ..Full.into() };
        let full = disk(&[Subject], &[full]).on(triggers);
        seed.add(30, full.every(3 * t..=10 * t).lasting(t / 3..=5 * t));
    }

    match disk_error {
        Some(kind) => add_disk_errors(seed, &[kind]),
        None if seed.all_nodes() > 1 => add_slow_links(seed),
        None => {}
    }
}

/// Adds the faults that `mixed` and `aimed` share. Unless the seed `needs_peers`, it may have one voter.
fn add_routine(seed: &mut Seed<'_>, needs_peers: bool) {
    let t = seed.timeout();

    // One node is its own quorum, so nothing hides a write that it loses after replying.
    if seed.chance(30) && !seed.description.is_volatile && !needs_peers {
        seed.resize(1);
    }
    if seed.nodes == 1 {
        seed.share = 100;
        let after_reply = crash(&[Any], &[Power]).on([event("k:op.ok"), event("k:op.reply")]);
        seed.add(80, after_reply.every(t..=4 * t).lasting(MS..=t / 8));
    } else if seed.chance(30 * seed.share / 100) && seed.description.can_change_members() {
        let kinds = [seed.additions(), &[Remove, RemoveLeader]].concat();
        seed.add(
            100,
            membership(&kinds, seed.nodes).every(7 * t..=20 * t).lasting(13 * t..=13 * t),
        );
    }
    end_without_leader(seed);

    // The operator runs tasks, and restarts a node while its disk is still full.
    for name in seed.tasks() {
        seed.add(70, task(name, &[Leader, Any]).every(2 * t..=10 * t));
    }
    let when_full = event("k:disk.fault full").delayed(t / 5);
    seed.add(50, crash(&[Subject], &[Kill, Stop]).on([when_full]).at_most(1).lasting(MS..=t / 8));

    // The faults for leaders and followers miss the nodes of tiers.
    for tier in seed.description.tiers.keys().copied().map(Tier) {
        for faults in
            [crash(&[tier], &[Power, Kill, Stop]), partition(&[Isolate(tier)]), pause(tier)]
        {
            seed.add(50, faults.every(5 * t..=13 * t).lasting(t / 10..=8 * t));
        }
    }
}

/// Keeps the leader down when the faults end, so that the other nodes must take over.
///
/// A volatile server can't restart, so its leader is lost for good. If that could cost the cluster its
/// quorum, as after the removal of another node, the leader is only paused.
pub(super) fn end_without_leader(seed: &mut Seed<'_>) {
    let at = seed.duration - 4 * seed.timeout();
    let outage = seed.duration..=seed.duration;
    let faults = if !seed.description.is_volatile {
        crash(&[Leader], &[Kill]).lasting(outage)
    } else if seed.can_lose_node() {
        Faults::new(Destroy { target: vec![Leader] })
    } else {
        pause(Leader).lasting(outage)
    };
    seed.add(100, faults.once_at(at));
}

/// Makes nodes fall behind, so that they need snapshots.
fn add_lagging_nodes(seed: &mut Seed<'_>, partition_percent: u32, crash_percent: u32) {
    let t = seed.timeout();
    if seed.nodes > 1 {
        // TCP resends the entries that a follower has missed, so a deposed leader is the better victim.
        let isolation = partition(&[Isolate(Leader), Isolate(Any)]);
        seed.add(partition_percent, isolation.every(2 * t..=6 * t).lasting(3 * t..=6 * t));
        let outage = crash(&[Follower], &[Kill, Stop]);
        seed.add(crash_percent, outage.every(2 * t..=8 * t).lasting(2 * t..=5 * t));
    }
}

/// Runs each task on the first leader, so that every theme tests the state that only tasks write.
pub(super) fn start_with_tasks(seed: &mut Seed<'_>) {
    if !seed.description.tasks_change_observed_state() {
        return;
    }
    for (turn, name) in (1..).zip(seed.tasks()) {
        seed.add(100, task(name, &[Leader]).once_at(turn * seed.timeout() / 4));
    }
}

/// Starts tasks at important lines. One run can repair the harm of another, so a seed has few.
fn add_tasks_at_log_events(seed: &mut Seed<'_>) {
    for name in seed.tasks() {
        for line in seed.log_events() {
            seed.add(40, task(name, &[Subject]).on([line.spaced(2 * seed.timeout())]).at_most(3));
        }
    }
}

pub(super) fn races(seed: &mut Seed<'_>) {
    // A stalled node must not hold up the load.
    seed.patience = seed.timeout();
    seed.operations = 500;
    seed.keys = seed.keys.max(3);

    if seed.turn == 2 {
        return delay_wakeups(seed);
    }

    let prefers_functions = seed.chance(50) || seed.description.is_volatile;
    if prefers_functions && seed.calibration.missing_functions.is_none() {
        stall_functions(seed);
    } else {
        stall_rare_procedures(seed);
    }
}

/// Makes threads wake up late, so that a request or a task can overtake the work that they were given.
fn delay_wakeups(seed: &mut Seed<'_>) {
    let t = seed.timeout();
    seed.appends_often = true;

    // The delay must span the next request, but shouldn't cause an election.
    let delay = seed.description.election_timeout / 4;
    let stalls = late(&[Leader, Any], 20, delay / 2..=delay);
    seed.add(100, stalls.every(t / 10..=t / 10).lasting(t..=t));
    for name in seed.tasks() {
        seed.add(50, task(name, &[Leader, Any]).every(t / 4..=t));
    }

    // A wrong snapshot only shows if a node restarts from it or installs it, before the next one.
    let done = event("k:thread.stall").delayed(t + t / 20).spaced(MS);
    seed.add(90, crash(&[Subject], &[Kill]).on([done]).at_most(30).lasting(MS..=t / 10));
    add_lagging_nodes(seed, 30, 0);
}

/// Stalls threads at random functions, in a cluster that is otherwise healthy enough to stay busy.
fn stall_functions(seed: &mut Seed<'_>) {
    let t = seed.timeout();
    seed.has_default_settings = seed.chance(60);

    // A stall must last until another thread has acted. That may take one request, a periodic flush
    // or an election. A stalled leader holds up the load, so followers get more of the long stalls.
    let length = seed.choose(&[t / 10, t / 2, t / 2, t / 2, t, 3 * t]);
    let targets = if length < t / 2 { [Leader, Any] } else { [Follower, Any] };
    let stalls = stall(&targets, Some(ThreadStall::ANY_FUNCTION), seed.choose(&[12, 30]));
    seed.add(100, stalls.every(t / 10..=t / 2).lasting(length..=length));
    if length < t / 2 {
        return seed.burst();
    }

    // The thread races with the requests, and with at most one other event.
    let meanwhile = [event("k:thread.stall").delayed(length / 2).spaced(MS)];
    match seed.below(8) {
        0..4 => {
            seed.add(100, crash(&[Subject], &[Kill]).on(meanwhile).at_most(60).lasting(MS..=t / 10))
        }
        4 => add_disruptions_during_stalls(seed),
        5 => add_tasks_during_stalls(seed),
        6 => add_lagging_nodes(seed, 50, 70),
        _ => {}
    }
}

/// Stalls threads in the middle of snapshots and tasks, which a stall at a random time hardly ever hits.
fn stall_rare_procedures(seed: &mut Seed<'_>) {
    let t = seed.timeout();
    add_lagging_nodes(seed, 100, 30);
    add_disruptions_during_stalls(seed);
    add_tasks_during_stalls(seed);
    add_tasks_at_log_events(seed);
    end_without_leader(seed);

    // A node has one stall at a time, so an early step of a procedure crowds out the later ones. Each
    // seed therefore uses only a few events. The first calls after one are most likely to belong to it.
    let renames = [1, 2].map(|nth| TriggerCondition { nth, ..event("k:disk.rename") });
    let triggers = [seed.log_events(), seed.task_starts(), renames.into()].concat();
    for _ in 0..3 {
        let is_function = seed.chance(25) && seed.calibration.missing_functions.is_none();
        let function = is_function.then_some(ThreadStall::ANY_FUNCTION);
        let trigger = seed.choose(&triggers).spaced(t / 2);
        let stalls = stall(&[Subject], function, seed.choose(&[3, 40])).on([trigger]);
        seed.add(100, stalls.at_most(3).every(2 * t..=6 * t).lasting(t / 2..=8 * t));
    }
}

/// Cuts off or stops the node of a stalled thread, or changes the leader.
fn add_disruptions_during_stalls(seed: &mut Seed<'_>) {
    let t = seed.timeout();
    let stalled = event("k:thread.stall").spaced(4 * t);

    let isolation = partition(&[Isolate(Subject)]).on([stalled.clone().delayed(t / 15)]);
    seed.add(50, isolation.every(t..=3 * t).lasting(t..=5 * t));
    let election = crash(&[Leader], &[Kill, Stop]).on([stalled.clone().delayed(t / 30)]);
    seed.add(50, election.every(3 * t..=8 * t).lasting(MS..=t / 8));
    let shutdown = crash(&[Subject], &[Stop, Power]).on([stalled.delayed(t / 3)]);
    seed.add(30, shutdown.every(3 * t..=8 * t).lasting(MS..=t / 8));
}

fn add_tasks_during_stalls(seed: &mut Seed<'_>) {
    let t = seed.timeout();
    for (name, start) in seed.tasks().into_iter().zip(seed.task_starts()) {
        seed.add(50, task(name, &[Subject]).on([event("k:thread.stall").spaced(MS)]).at_most(6));
        seed.add(30, task(name, &[Leader, Any]).every(3 * t..=10 * t));

        // The harm to the files only shows in a restart, unless it is overwritten first.
        let restart = crash(&[Subject], &[Kill]).on([start.delayed(t).spaced(2 * t)]);
        seed.add(40, restart.every(3 * t..=8 * t).lasting(MS..=t / 8));
    }
}

pub(super) fn pauses(seed: &mut Seed<'_>) {
    let t = seed.timeout();
    seed.keys = seed.choose(&[1, 1, 2, seed.keys]);

    // The leader freezes for longer than an election, and its clients wait for its answers.
    if seed.chance(50) && seed.nodes > 1 {
        seed.patience = 10 * t;
        seed.operations = 500;
        seed.add(100, pause_during_request().every(t..=t).lasting(2 * t..=6 * t));
        return end_without_leader(seed);
    }

    // Otherwise, a burst of requests piles up behind a node, a thread or a link.
    seed.burst();
    seed.add(100, pause(Any).every(200 * MS..=600 * MS).lasting(5 * MS..=40 * MS));
    for faults in [stall(&[Leader, Any], None, 12), clog(&[Deaf(Follower), Deaf(Any), Mute(Any)])] {
        seed.add(70, faults.every(20 * MS..=100 * MS).lasting(10 * MS..=150 * MS));
    }

    // Tasks and a restart happen among those requests.
    let restart = crash(&[Any], &[Stop, Stop, Kill]).once_at(seed.duration / 3);
    seed.add(40, restart.lasting(10 * MS..=300 * MS));
    for name in seed.tasks() {
        seed.add(70, task(name, &[Leader, Any]).every(200 * MS..=600 * MS));
    }
}

/// Returns pauses of a leader that is working on a request. A forwarded one takes a message or two.
fn pause_during_request() -> Faults {
    let requests =
        [0, 2 * MS, 5 * MS / 2, 3 * MS].map(|delay| event("k:op.request").delayed(delay));
    pause(Leader).on(requests).on([event("k:msg.recv name:TcpData")])
}

pub(super) fn first_start(seed: &mut Seed<'_>) {
    let t = seed.timeout();
    seed.hits_first_start = true;
    seed.duration = t;
    seed.operations = 10;
    // A power failure that loses every unsynced write only starts a node over.
    seed.survive_and_tear = (70, 100);
    if seed.chance(15) {
        seed.resize(1);
    }

    // Each node crashes at one of its first file operations. A power failure only sometimes leaves a
    // partial file, so it is repeated while data or a rename is not yet durable.
    let all = seed.calibration.first_start_steps.clone();
    let risky_kinds = ["k:disk.write ", "k:disk.append ", "k:disk.rename "];
    let mut risky = all.clone();
    risky.retain(|step| risky_kinds.iter().any(|kind| step.starts_with(kind)));
    let percent = if seed.nodes == 1 { 100 } else { 70 };
    for (steps, times, how) in [(risky, 4, &[Power][..]), (all, 1, &[Power, Kill, Kill])] {
        for node in (1..=seed.nodes).filter(|_| !steps.is_empty()) {
            let filters = steps.iter().map(|step| format!("{step} node:n{node}"));
            let triggers = filters.map(|filter| TriggerCondition { times, ..event(&filter) });
            seed.add(percent, crash(&[Subject], how).on(triggers).at_most(3).lasting(MS / 10..=MS));
        }
    }

    // Nodes also crash while they look for their peers.
    let formation = seed.calibration.formation.max(12 * MS);
    let crashes = crash(&[Any], &[Power, Kill, Stop]).every(formation / 12..=formation);
    seed.add(50, crashes.at_most(3).lasting(MS..=2 * t));
}

pub(super) fn long_outages(seed: &mut Seed<'_>) {
    let second = seed.second();
    seed.operations /= 2;

    // A disk stalls for longer than most leases last. Only the description's workload holds any.
    if seed.chance(50) {
        seed.duration = 18 * second;
        seed.runs_workload = true;
        let stall = disk(&[Leader, Leader, Any], &[Stall.into()]).once_at(2 * second);
        return seed.add(100, stall.lasting(6 * second..=14 * second));
    }

    // Otherwise, a node is down until the others give up on it, and another follows when it returns.
    seed.duration = 32 * second;
    seed.delete_while_nodes_lag();
    let first = crash(&[Follower, Any], &[Power, Kill, Stop]).once_at(3 * second);
    let next = crash(&[Leader, Any], &[Power, Kill, Stop]).on([event("k:fault.end crash")]);
    for outage in [first, next.at_most(1)] {
        seed.add(100, outage.lasting(12 * second..=24 * second));
    }
    end_without_leader(seed);
}

pub(super) fn damage(seed: &mut Seed<'_>) {
    let t = seed.timeout();
    seed.resize(3);
    seed.loses_data = true;
    seed.duration = 26 * t;
    seed.operations = 120;
    seed.keys = 100;

    // Bits flip while the last node is down, mostly in the files with the clients' data.
    let victim = Node(seed.nodes);
    seed.add(100, crash(&[victim], &[Kill, Stop]).once_at(10 * t).lasting(t..=t));
    let data_files = seed.calibration.data_files.iter().map(String::as_str);
    let patterns: Vec<&str> = data_files.chain(["*"]).collect();
    let certain = seed.choose(&patterns);
    for pattern in patterns {
        let rot =
            DiskFaultOptions { count: 2, files: Some(PathPrefix::new(pattern)), ..BitRot.into() };
        let percent = if pattern == certain { 100 } else { 50 };
        seed.add(percent, disk(&[victim], &[rot]).once_at(21 * t / 2).lasting(MS..=MS));
    }

    // The others stop in turn, so that it takes over if it is willing, and spreads its data.
    for (turn, node) in (0..4).zip((1..seed.nodes).cycle()) {
        let stop = crash(&[Node(node)], &[Kill, Stop]).once_at((23 + 7 * turn) * t / 2);
        seed.add(100, stop.lasting(3 * t..=3 * t));
    }
}
