//! Enumerates every order in which three founders can start, crash, lose their disks and receive
//! delayed reports.
//!
//! A founder's memory holds nothing but the last report from each peer. The model therefore lets
//! each step see *any* report that a peer has ever given, on any of its disks, or none. That covers
//! every delay, loss and reordering. It also covers every crash, which only forgets reports, or
//! drops a step before it is synced.

use std::collections::HashSet;

use super::*;
use crate::cluster_id::ClusterId;

const FOUNDERS: [NodeId; 3] = [1, 2, 3];

/// The most disks that are lost in one order. Three are enough to replace every founder's.
const MAX_LOST_DISKS: usize = 3;

type Protocol = fn(NodeId, &Report, &Reports) -> Step;

/// Every durable state that each founder has had, oldest first. A founder that has never been
/// started has none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct World([Vec<Report>; 3]);

impl World {
    fn history(&self, id: NodeId) -> &[Report] {
        &self.0[id as usize - 1]
    }

    fn current(&self, id: NodeId) -> Option<&Report> {
        self.history(id).last()
    }

    fn with(&self, id: NodeId, state: Report) -> World {
        let mut next = self.clone();
        next.0[id as usize - 1].push(state);
        next
    }

    fn disks_used(&self, id: NodeId) -> usize {
        self.history(id).iter().filter(|state| state.founders.is_none()).count()
    }

    fn lost_disks(&self) -> usize {
        FOUNDERS.iter().map(|&id| self.disks_used(id).saturating_sub(1)).sum()
    }

    /// Returns the world in which founder `id` has started on an empty disk.
    fn with_empty_disk(&self, id: NodeId) -> World {
        self.with(id, blank(10 * id + self.disks_used(id) as u64))
    }

    /// Returns the world after a step of founder `id`, or `None` if it has nothing to do.
    fn after_step(&self, protocol: Protocol, id: NodeId, peers: &Reports) -> Option<World> {
        let own = self.current(id).filter(|own| own.cluster_id.is_none())?;
        let state = match protocol(id, own, peers) {
            Step::Record(founders) => {
                assert_eq!(own.founders, None, "n{id} records a second list in {self:?}");
                Report { founders: Some(founders), ..own.clone() }
            }
            Step::Start(founders) => {
                Report { cluster_id: Some(founders.cluster_id()), ..own.clone() }
            }
            Step::Wait(_) => return None,
        };
        Some(self.with(id, state))
    }

    /// Returns every set of reports that founder `id` may hold.
    fn possible_reports(&self, id: NodeId) -> Vec<Reports> {
        let mut sets = vec![Reports::new()];
        for peer in FOUNDERS.into_iter().filter(|&peer| peer != id) {
            for without_peer in sets.clone() {
                for report in self.history(peer) {
                    let mut set = without_peer.clone();
                    set.insert(peer, report.clone());
                    sets.push(set);
                }
            }
        }
        sets
    }

    /// Starts the remaining founders, and delivers current reports until nothing changes.
    fn settled(&self, protocol: Protocol) -> World {
        let mut world = self.clone();
        for id in FOUNDERS.into_iter().filter(|&id| self.current(id).is_none()) {
            world = world.with_empty_disk(id);
        }

        while let Some(next) = FOUNDERS.iter().find_map(|&id| world.after_timely_step(protocol, id))
        {
            world = next;
        }
        world
    }

    fn after_timely_step(&self, protocol: Protocol, id: NodeId) -> Option<World> {
        let peers = FOUNDERS.into_iter().filter(|&peer| peer != id);
        let reports = peers.filter_map(|peer| Some((peer, self.current(peer)?.clone())));
        self.after_step(protocol, id, &reports.collect())
    }

    /// Returns the clusters that founders are running now.
    fn serving(&self) -> HashSet<ClusterId> {
        FOUNDERS.iter().filter_map(|&id| self.current(id)?.cluster_id).collect()
    }

    /// Returns the clusters that founders have ever run.
    fn founded(&self) -> HashSet<ClusterId> {
        self.0.iter().flatten().filter_map(|state| state.cluster_id).collect()
    }

    /// Returns whether two clusters serve at once, or one has replaced another although a founder
    /// still has its first disk.
    fn is_split(&self) -> bool {
        let has_lost_all = FOUNDERS.iter().all(|&id| self.disks_used(id) > 1);
        self.serving().len() > 1 || (self.founded().len() > 1 && !has_lost_all)
    }
}

fn blank(disk: u64) -> Report {
    Report { disk, cluster_id: None, founders: None, founder_count: 3, membership: None }
}

/// Visits every reachable world, until it finds one for which `is_wanted` returns true.
fn find(protocol: Protocol, mut is_wanted: impl FnMut(&World) -> bool) -> Option<World> {
    let mut seen = HashSet::from([World::default()]);
    let mut pending = vec![World::default()];
    while let Some(world) = pending.pop() {
        if is_wanted(&world) {
            return Some(world);
        }

        let mut successors = Vec::new();
        for id in FOUNDERS {
            if world.current(id).is_none() || world.lost_disks() < MAX_LOST_DISKS {
                successors.push(world.with_empty_disk(id));
            }
            if world.current(id).is_some_and(|own| own.cluster_id.is_none()) {
                for reports in world.possible_reports(id) {
                    successors.extend(world.after_step(protocol, id, &reports));
                }
            }
        }
        successors.dedup();
        pending.extend(successors.into_iter().filter(|next| seen.insert(next.clone())));
    }
    None
}

#[test]
fn no_order_founds_two_clusters_and_every_order_without_a_lost_disk_serves() {
    let mut without_loss = 0;
    let mut survived_loss = 0;
    let mut founded_again = 0;
    let split = find(next_step, |world| {
        let settled = world.settled(next_step);
        let has_started = |id| settled.current(id).unwrap().cluster_id.is_some();

        if world.lost_disks() == 0 {
            without_loss += 1;
            assert!(FOUNDERS.into_iter().all(has_started), "{world:?} ends as {settled:?}");
        }

        // Once a founder serves, all disks in its list start, whatever has become of the others.
        let states = FOUNDERS.iter().filter_map(|&id| world.current(id));
        for state in states.filter(|state| state.cluster_id.is_some()) {
            survived_loss += usize::from(world.lost_disks() > 0);
            for (id, disk) in state.founders.as_ref().unwrap().disks() {
                let is_listed = settled.current(id).unwrap().disk == disk;
                assert_eq!(has_started(id), is_listed, "{world:?} ends as {settled:?}");
            }
        }

        founded_again += usize::from(world.founded().len() > 1);
        world.is_split()
    });

    assert_eq!(split, None);
    assert!(without_loss > 0 && survived_loss > 0 && founded_again > 0);
}

/// Shows that the enumeration can fail, and why founders must confirm the list.
#[test]
fn starting_without_confirmation_founds_two_clusters() {
    fn hasty(id: NodeId, own: &Report, peers: &Reports) -> Step {
        match &own.founders {
            Some(founders) => Step::Start(founders.clone()),
            None => next_step(id, own, peers),
        }
    }
    assert!(find(hasty, World::is_split).is_some());
}

#[test]
fn waiting_founder_names_its_obstacle() {
    let obstacle = |peers: &[(NodeId, Report)]| match next_step(
        1,
        &blank(10),
        &peers.iter().cloned().collect(),
    ) {
        Step::Wait(obstacle) => obstacle,
        step => panic!("{step:?}"),
    };
    let second = (2, blank(20));
    let third = NodeSet::from_iter([3]);
    assert_eq!(obstacle(std::slice::from_ref(&second)), Obstacle::AbsentFounders(third));

    let started = Report { cluster_id: Some(ClusterId::random()), ..blank(30) };
    assert_eq!(obstacle(&[(3, started)]), Obstacle::OtherCluster(3));

    let longer_list = Report { founder_count: 4, ..blank(30) };
    assert_eq!(obstacle(&[second.clone(), (3, longer_list)]), Obstacle::OtherFlags(3));

    let recorded = Report { founders: Some(Founders(vec![11, 20, 30])), ..blank(30) };
    assert_eq!(obstacle(&[second, (3, recorded)]), Obstacle::ReplacedDisk);
}
