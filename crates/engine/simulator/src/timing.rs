//! Detects scenarios in which even a correct system may be unable to make progress.
//!
//! Raft is safe under any timing, but it makes progress only if a round trip to a quorum takes much
//! less than the election timeout (Raft §5.6). Likewise, clients see progress only if they wait
//! long enough for a response. A scenario's baseline conditions never heal, so if they violate
//! either requirement, a stall is not evidence of a bug and the run is inconclusive.
//!
//! The estimates use median latencies, and the limits leave a margin of a factor of two. A run that
//! makes progress anyway passes as usual.

use std::collections::BTreeMap;

use squall_environment::network::LinkConditions;
use squall_environment::{KeyedRng, RngStream, StreamKey};
use squall_scenario::{FaultTarget, Scenario};
use squall_system::options::{Delay, SECOND};
use squall_system::{Nanos, NodeId, NodeSet};
use squall_trace::text::format_time;

use crate::links::resolve_links;

/// The loss rate, in parts per million, at or above which a link is considered unusable.
pub(crate) const UNUSABLE_LOSS: u32 = 250_000;

/// The assumed size of a message or log entry in addition to its value, in bytes.
const OVERHEAD_BYTES: u64 = 64;

/// Returns a message that explains why the baseline conditions of `scenario` can stall a correct
/// system, or `None` if they can't.
pub(crate) fn obstacle_to_progress(
    scenario: &Scenario,
    election_timeout: Nanos,
    rng: &KeyedRng,
) -> Option<String> {
    let Scenario { workload, net, .. } = scenario;
    if net
        .message_bytes_max
        .is_some_and(|max| max < u64::from(workload.value_bytes) + OVERHEAD_BYTES)
    {
        return Some(
            "a value of `workload.value-bytes` does not fit in `net.message-bytes-max`".to_owned(),
        );
    }
    let Some(replication) = replication_time(scenario, rng) else {
        return Some(format!(
            "the network permanently loses or corrupts at least {}% of the messages that a quorum \
             needs; lower `loss` or `corrupt`",
            UNUSABLE_LOSS / 10_000
        ));
    };
    if replication > election_timeout / 2 {
        return Some(format!(
            "replicating an entry to a quorum takes about {} on this network and disk, which is \
             too slow for an election timeout of {}; increase `node.election-ticks`",
            format_time(replication),
            format_time(election_timeout)
        ));
    }
    let client_link = one_way_time(scenario, LinkConditions::default()).unwrap_or(0);
    let write = replication.saturating_add(client_link.saturating_mul(2));
    let (key, timeout) = match workload.op_timeout < workload.attempt_timeout {
        true => ("op-timeout", workload.op_timeout),
        false => ("attempt-timeout", workload.attempt_timeout),
    };
    (write > timeout / 2).then(|| {
        format!(
            "a write takes about {} on this network and disk, and clients wait only {}; increase \
             `workload.{key}`",
            format_time(write),
            format_time(timeout)
        )
    })
}

/// Estimates how long the best-placed initial voter takes to make an entry durable on a quorum.
/// Returns `None` if no voter has usable links to a quorum.
fn replication_time(scenario: &Scenario, rng: &KeyedRng) -> Option<Nanos> {
    let conditions = permanent_conditions(scenario, rng);
    let one_way =
        |from, to| one_way_time(scenario, conditions.get(&(from, to)).copied().unwrap_or_default());
    let voters = scenario.cluster.nodes;
    let to_quorum = |leader: NodeId| {
        let round_trip = |peer| match peer == leader {
            true => Some(0),
            false => Some(one_way(leader, peer)?.saturating_add(one_way(peer, leader)?)),
        };
        let mut round_trips: Vec<Nanos> = (1..=voters).filter_map(round_trip).collect();
        round_trips.sort_unstable();
        round_trips.get(voters as usize / 2).copied()
    };
    let disk = &scenario.disk;
    let stall = (median(disk.stall_for) / 1_000_000).saturating_mul(disk.stall.into());
    let times = [
        (1..=voters).filter_map(to_quorum).min()?,
        median(disk.write),
        median(disk.sync),
        // Both the write and the sync can stall.
        stall.saturating_mul(2),
        transfer_time(scenario, disk.bandwidth),
    ];
    Some(times.into_iter().fold(0, Nanos::saturating_add))
}

/// Returns the conditions that `[[net.link]]` entries set for all messages on each link.
fn permanent_conditions(
    scenario: &Scenario,
    rng: &KeyedRng,
) -> BTreeMap<(NodeId, NodeId), LinkConditions> {
    let all = NodeSet::first_n(scenario.cluster.total_nodes());
    // The entries name their nodes, so the random stream doesn't affect the result.
    let mut unused = rng.stream(StreamKey::Target(0));
    let named = |target, _: &mut RngStream| match target {
        FaultTarget::Node(id) => Some(id),
        _ => None,
    };
    let mut conditions = BTreeMap::<_, LinkConditions>::new();
    for entry in scenario.links.iter().filter(|entry| entry.kinds.is_empty()) {
        for link in resolve_links(&entry.shape, all, named, &mut unused).0 {
            let (old, new) = (conditions.entry(link).or_default(), entry.quality);
            old.delay = new.delay.or(old.delay);
            old.loss = new.loss.or(old.loss);
            old.corrupt = new.corrupt.or(old.corrupt);
            old.reorder = new.reorder.or(old.reorder);
            old.bandwidth = new.bandwidth.or(old.bandwidth);
        }
    }
    conditions
}

/// Estimates how long a message takes on a link. Returns `None` if the link is unusable.
fn one_way_time(scenario: &Scenario, link: LinkConditions) -> Option<Nanos> {
    let net = &scenario.net;
    let loss = link.loss.unwrap_or(net.loss) + link.corrupt.unwrap_or(net.corrupt);
    let is_usually_held = !net.in_order && link.reorder.unwrap_or(net.reorder) > 500_000;
    (loss < UNUSABLE_LOSS).then(|| {
        median(link.delay.unwrap_or(net.delay))
            .saturating_add(if is_usually_held { net.reorder_hold / 2 } else { 0 })
            .saturating_add(transfer_time(scenario, link.bandwidth.or(net.bandwidth)))
            .saturating_add(transfer_time(scenario, scenario.cluster.cpu_bandwidth))
    })
}

/// Returns the time to transfer one write from every client at `bandwidth` bytes per second.
fn transfer_time(scenario: &Scenario, bandwidth: Option<u64>) -> Nanos {
    let entry = u64::from(scenario.workload.value_bytes) + OVERHEAD_BYTES;
    let bytes = entry * scenario.cluster.clients.max(1);
    bandwidth.map_or(0, |bandwidth| bytes.saturating_mul(SECOND) / bandwidth)
}

fn median(delay: Delay) -> Nanos {
    match delay {
        Delay::Fixed(median) | Delay::LongTail { median, .. } => median,
        Delay::Uniform { min, max } => min.midpoint(max),
    }
}
