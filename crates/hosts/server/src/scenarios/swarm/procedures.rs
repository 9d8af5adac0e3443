//! The theme in which an operator performs a random sequence of procedures.
//!
//! Such bugs mostly lie between two procedures, as when an upgrade misreads the record of a promotion.

use squall_scenario::CrashMode::{Kill, Power, Stop};
use squall_scenario::DiskFaultKind::Wipe;
use squall_scenario::FaultTarget::{Any, Follower, Leader, Node, Subject};
use squall_scenario::LinkSelector::{Isolate, Mute};
use squall_scenario::MemberChangeKind::{self, Remove, RemoveLeader};
use squall_scenario::{CrashMode, FaultDistribution, RestartSettingChoices};
use squall_system::options::{MILLISECOND as MS, OptionValue};
use squall_system::{ConfigOverrides, Nanos, NodeId, NodeSet};

use super::faults::{Faults, clog, crash, disk, event, membership, partition, task};
use super::seed::Seed;
use super::themes::end_without_leader;

/// The number of seconds for which some servers must have been connected before they accept a change.
const REST: u64 = 6;

/// The number of seconds that a change may take. Some servers look for new nodes only every ten.
const CHANGE_DEADLINE: u64 = 12;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Procedure {
    AddNode,
    RemoveNode,
    ReplaceNode,
    RunTasks,
    RollingRestart,
    Upgrade,
    ForcedRecovery,
}

pub(super) fn sequence(seed: &mut Seed<'_>) {
    let mut at = 2 * seed.second();
    for procedure in draw(seed) {
        at = match procedure {
            Procedure::AddNode => change_members(seed, seed.additions(), at),
            Procedure::RemoveNode => change_members(seed, &[Remove, RemoveLeader], at),
            Procedure::ReplaceNode => replace_node(seed, at),
            Procedure::RunTasks => run_tasks(seed, at),
            Procedure::RollingRestart => restart_in_turn(seed, at),
            Procedure::Upgrade => upgrade(seed, at),
            Procedure::ForcedRecovery => force_recovery(seed, at),
        };
    }

    seed.duration = at + 4 * seed.timeout();
    seed.operations /= 2;
    add_mishaps(seed);
    end_without_leader(seed);
}

/// Returns some of the procedures that the description supports, in a random order.
fn draw(seed: &mut Seed<'_>) -> Vec<Procedure> {
    let description = seed.description;
    let is_cluster = seed.nodes > 2;
    let restarts = !description.is_volatile;
    let can_force = description.start.recover.is_some() && !description.needs_workload();
    let candidates = [
        (Procedure::AddNode, 80, description.can_change_members()),
        (Procedure::RemoveNode, 70, description.can_change_members() && is_cluster),
        (Procedure::ReplaceNode, 25, description.replace.is_some() && is_cluster && restarts),
        (Procedure::RunTasks, 50, true),
        (Procedure::RollingRestart, 40, restarts),
        (Procedure::Upgrade, 65, description.previous_start.is_some() && restarts),
        (Procedure::ForcedRecovery, 35, can_force && restarts),
    ];

    // Every candidate takes its draws, so turning one off only changes the seeds that had it.
    let mut drawn = Vec::new();
    for (procedure, percent, is_supported) in candidates {
        // A cluster takes long to grow back after a recovery, so that tends to come last.
        let rank = seed.below(if procedure == Procedure::ForcedRecovery { 400 } else { 100 });
        if seed.chance(percent) && is_supported {
            drawn.push((rank, procedure));
        }
    }
    drawn.sort_by_key(|(rank, _)| *rank);
    let mut sequence: Vec<Procedure> = drawn.into_iter().map(|(_, procedure)| procedure).collect();

    // No operator would rebuild the cluster from a node that has been removed.
    if sequence.contains(&Procedure::ForcedRecovery) {
        sequence.retain(|procedure| *procedure != Procedure::RemoveNode);
    }
    if sequence.iter().all(|procedure| *procedure == Procedure::RunTasks) {
        sequence.push(if restarts { Procedure::RollingRestart } else { Procedure::AddNode });
    }
    sequence
}

// Each procedure starts at `at` after the cluster has formed, and returns the time for the next one.

fn change_members(seed: &mut Seed<'_>, kinds: &[MemberChangeKind], at: Nanos) -> Nanos {
    let second = seed.second();
    let deadline = CHANGE_DEADLINE * second;
    let change = membership(kinds, seed.nodes).once_at(at + 3 * second);
    seed.add(100, change.lasting(deadline..=deadline));
    at + REST * second
}

/// Wipes a disk. That of n1 is spared, because many descriptions let new nodes join through it.
fn replace_node(seed: &mut Seed<'_>, at: Nanos) -> Nanos {
    seed.loses_data = true;
    let wipe = disk(&[Node(2), Node(3)], &[Wipe.into()]).once_at(at);
    seed.add(100, wipe.lasting(10 * MS..=seed.second()));
    at + REST * seed.second()
}

fn run_tasks(seed: &mut Seed<'_>, mut at: Nanos) -> Nanos {
    for name in seed.tasks() {
        for target in [Follower, Leader] {
            seed.add(100, task(name, &[target]).once_at(at));
            at += seed.timeout() / 2;
        }
    }
    at
}

fn restart_in_turn(seed: &mut Seed<'_>, mut at: Nanos) -> Nanos {
    for node in 1..=seed.all_nodes() {
        seed.add(100, crash(&[Node(node)], &[Stop]).once_at(at).lasting(10 * MS..=200 * MS));
        at += 3 * seed.timeout();
    }
    at
}

fn upgrade(seed: &mut Seed<'_>, mut at: Nanos) -> Nanos {
    seed.starts_on_previous = true;
    let mut steps: Vec<(NodeId, u64)> = (1..=seed.all_nodes()).map(|node| (node, 2)).collect();

    // Often, the operator stops halfway, so that the health check finds the releases mixed.
    if seed.chance(50) && seed.nodes > 1 {
        steps.remove(seed.nodes as usize - 1);
    }
    if seed.chance(50) && seed.description.allows_rollback {
        steps.insert(1 + seed.below(steps.len()), (1, 1));
    }

    for (node, release) in steps {
        let step = restart(node, &[Stop, Stop, Kill], ConfigOverrides::RELEASE_KEY, release);
        seed.add(100, step.once_at(at).lasting(10 * MS..=seed.second()));
        at += 2 * seed.second();
    }
    at
}

/// Rebuilds the cluster from n1. That may lose writes, which the description's workload doesn't expect.
fn force_recovery(seed: &mut Seed<'_>, at: Nanos) -> Nanos {
    let second = seed.second();
    seed.loses_data = true;
    seed.runs_workload = false;

    // The survivor may miss some writes, and have others that were never committed.
    seed.add(50, partition(&[Isolate(Node(1))]).once_at(at).lasting(2 * second..=2 * second));
    let members = NodeSet::first_n(1).bits();
    let forced = restart(1, &[Stop, Kill, Power], ConfigOverrides::MEMBERS_KEY, members);
    seed.add(100, forced.once_at(at + 2 * second).lasting(10 * MS..=200 * MS));
    at + CHANGE_DEADLINE * second
}

fn restart(node: NodeId, how: &[CrashMode], key: &'static str, value: u64) -> Faults {
    let setup = RestartSettingChoices(vec![(key.into(), vec![OptionValue::Int(value)])]);
    Faults::new(FaultDistribution::Restart { target: vec![Node(node)], how: how.into(), setup })
}

/// Adds the faults that hit some seeds in the middle of a procedure.
fn add_mishaps(seed: &mut Seed<'_>) {
    let t = seed.timeout();

    // The leader is deposed during a change, or the node that it concerns is slow.
    let changing =
        [MS, 10 * MS, t / 5].map(|delay| event("k:admin.invoke").delayed(delay).spaced(t));
    for faults in [partition(&[Isolate(Leader)]), clog(&[Mute(Subject)])] {
        seed.add(20, faults.on(changing.clone()).at_most(1).lasting(2 * t..=5 * t));
    }

    // A node must recover a new configuration before a snapshot has come to include it.
    let changed = event("k:admin.ok").delayed(t / 5).spaced(2 * t);
    seed.add(50, crash(&[Any], &[Stop]).on([changed]).at_most(2).lasting(10 * MS..=200 * MS));

    // Another node fails just after one has come back with a new release or membership.
    let restarted = event("k:fault.end restart").delayed(t / 2).spaced(2 * t);
    for faults in
        [crash(&[Leader, Any], &[Power, Kill]), partition(&[Isolate(Leader), Isolate(Any)])]
    {
        seed.add(30, faults.on([restarted.clone()]).at_most(2).lasting(10 * MS..=4 * t));
    }
}
