//! Enumerates every order in which a cluster is founded and gains a member, while its operator makes
//! mistakes.
//!
//! Besides a directory for each founder and for the joining node, the world has two that shouldn't
//! exist: a second one that was bootstrapped for some node, and one from an earlier cluster. Any
//! directory may ask or answer at any time, which covers every start of a node in one directory or
//! the other, and every crash. As in the tests of [`founding`], an answer may be arbitrarily old.
//! Those tests cover the loss of several disks.

use std::collections::HashSet;

use squall_system::RaftStatus;

use super::*;
use crate::cluster_id::{ClusterId, Founders};
use crate::peers::admission::{self, Admission, Caller, PeerRecords};

const LOST_DISK: Admission = Admission::Expelled(ExpulsionReason::LostDisk);

/// The decisions under test.
#[derive(Clone, Copy)]
struct Rules {
    decide: fn(ClusterId, Caller, PeerRecords) -> Admission,
    obstacle: fn(NodeId, &Reports) -> Option<Obstacle>,
}

const RULES: Rules = Rules { decide: admission::decide, obstacle: joining::obstacle };

/// The durable state of a bootstrapped data directory.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Directory {
    id: NodeId,
    report: Report,
    /// Whether the operator may start it with `--join`.
    may_join: bool,
    registered: BTreeMap<NodeId, u64>,
    /// The disk ID of the added member, once this directory has applied its record.
    applied_disk: Option<u64>,
}

impl Directory {
    fn new(id: NodeId, disk: u64, founder_count: u64) -> Self {
        let report =
            Report { disk, cluster_id: None, founders: None, founder_count, membership: None };
        let may_join = id > founder_count;
        Directory { id, report, may_join, registered: BTreeMap::new(), applied_disk: None }
    }

    fn enter(&mut self, founders: Founders) {
        self.report.cluster_id = Some(founders.cluster_id());
        self.report.founders = Some(founders);
    }

    /// Returns this member's decision about `peer`, or `None` during its own first start.
    fn admit(&self, rules: Rules, peer: &Self, joining: Option<ClusterId>) -> Option<Admission> {
        let ours = self.report.cluster_id?;
        let mut founders = self.report.founders.iter().flat_map(Founders::disks);
        let founder_disk = founders.find(|&(id, _)| id == peer.id).map(|(_, disk)| disk);
        let records = PeerRecords {
            committed_disk: founder_disk.or(self.applied_disk),
            registered_disk: self.registered.get(&peer.id).copied(),
            is_removed: false,
        };
        let caller = Caller { disk: peer.report.disk, cluster_id: peer.report.cluster_id, joining };
        Some((rules.decide)(ours, caller, records))
    }

    /// Returns every report that this directory has given to the founder `asker`.
    fn reports_for_founder(&self, rules: Rules, asker: &Self) -> Vec<Report> {
        let recorded = Report { cluster_id: None, ..self.report.clone() };
        let mut reports = vec![Report { founders: None, ..recorded.clone() }, recorded];
        if self.admit(rules, asker, None) != Some(LOST_DISK) {
            reports.push(self.report.clone());
        }
        reports.dedup();
        reports
    }

    /// Returns every report that this directory has given to `asker` after registering its disk. It
    /// may or may not have applied the addition.
    fn reports_for_joiner(&self, cluster_id: ClusterId, asker: &Self) -> Vec<Report> {
        let has_registered = self.registered.get(&asker.id) == Some(&asker.report.disk);
        if self.report.cluster_id != Some(cluster_id) || !has_registered {
            return Vec::new();
        }

        let founders = self.report.founder_count;
        let with_voters = |count| {
            let voters = NodeSet::first_n(count);
            let status = RaftStatus { applied: count, voters, ..RaftStatus::default() };
            Report { membership: Some(status.into()), ..self.report.clone() }
        };
        vec![with_voters(founders), with_voters(founders + 1)]
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct World(Vec<Directory>);

impl World {
    /// Creates a world in which node `twice` has a second directory, and node `stale` has one from an
    /// earlier cluster. The node after the founders joins.
    fn new(founders: u64, twice: NodeId, stale: NodeId) -> Self {
        let mut all: Vec<_> =
            (1..=founders + 1).map(|id| Directory::new(id, id, founders)).collect();
        all.push(Directory { may_join: true, ..Directory::new(twice, 20 + twice, founders) });

        let mut earlier = Directory::new(stale, 30 + stale, founders);
        earlier.enter(Founders((31..=30 + founders).collect()));
        earlier.applied_disk = Some(31 + founders);
        all.push(earlier);
        World(all)
    }

    fn peers(&self, of: &Directory) -> impl Iterator<Item = (usize, &Directory)> {
        self.0.iter().enumerate().filter(move |(_, peer)| peer.id != of.id)
    }

    fn with(&self, index: usize, change: impl FnOnce(&mut Directory)) -> World {
        let mut next = self.clone();
        change(&mut next.0[index]);
        next
    }

    /// Returns every set of reports that `asker` may hold, given those that each peer has sent.
    fn surveys(&self, asker: &Directory, sent: impl Fn(&Directory) -> Vec<Report>) -> Vec<Reports> {
        let mut surveys = vec![Reports::new()];
        for (_, peer) in self.peers(asker) {
            let open = surveys.iter().filter(|survey| !survey.contains_key(&peer.id));
            let open: Vec<Reports> = open.cloned().collect();
            for report in sent(peer) {
                for mut survey in open.clone() {
                    survey.insert(peer.id, report.clone());
                    surveys.push(survey);
                }
            }
        }
        surveys
    }

    /// Returns the worlds after one step of the directory at `index` as a founder.
    fn founding_steps(&self, rules: Rules, index: usize) -> Vec<World> {
        let own = &self.0[index];
        let is_founder = |directory: &Directory| directory.id <= own.report.founder_count;
        if !is_founder(own) {
            return Vec::new();
        }

        let sent = |peer: &Directory| {
            if is_founder(peer) { peer.reports_for_founder(rules, own) } else { Vec::new() }
        };
        let mut worlds = Vec::new();
        for reports in self.surveys(own, sent) {
            match founding::next_step(own.id, &own.report, &reports) {
                Step::Record(founders) => {
                    worlds.push(self.with(index, |own| own.report.founders = Some(founders)));
                }
                Step::Start(founders) => worlds.push(self.with(index, |own| own.enter(founders))),
                Step::Wait(_) => {}
            }
        }
        worlds
    }

    /// Returns the worlds after one step of the directory at `index` toward the cluster of `founders`.
    fn joining_steps(&self, rules: Rules, index: usize, founders: &Founders) -> Vec<World> {
        let own = &self.0[index];
        let cluster_id = founders.cluster_id();
        let mut worlds = Vec::new();
        for (asked, peer) in self.peers(own) {
            if peer.admit(rules, own, Some(cluster_id)) == Some(Admission::NotJoined) {
                worlds.push(self.with(asked, |peer| {
                    peer.registered.entry(own.id).or_insert(own.report.disk);
                }));
            }
        }

        let surveys = self.surveys(own, |peer| peer.reports_for_joiner(cluster_id, own));
        if surveys.iter().any(|reports| (rules.obstacle)(own.id, reports).is_none()) {
            worlds.push(self.with(index, |own| own.enter(founders.clone())));
        }
        worlds
    }

    fn successors(&self, rules: Rules) -> Vec<World> {
        let started = self.0.iter().filter(|directory| directory.report.cluster_id.is_some());
        let clusters: HashSet<_> = started.flat_map(|member| &member.report.founders).collect();

        let mut worlds = Vec::new();
        for (index, own) in self.0.iter().enumerate() {
            if own.report.cluster_id.is_none() {
                worlds.extend(self.founding_steps(rules, index));
                for founders in clusters.iter().filter(|_| own.may_join) {
                    worlds.extend(self.joining_steps(rules, index, founders));
                }
            } else if own.id > own.report.founder_count {
                // The added member's disk ID reaches each founder through the log.
                for (follower, peer) in self.peers(own) {
                    if peer.report.cluster_id == own.report.cluster_id {
                        let disk = Some(own.report.disk);
                        worlds.push(self.with(follower, |peer| peer.applied_disk = disk));
                    }
                }
            }
        }
        worlds
    }

    /// Returns the broken invariant, if any.
    fn violation(&self, rules: Rules) -> Option<&'static str> {
        let started = || self.0.iter().filter(|directory| directory.report.cluster_id.is_some());
        let seats: HashSet<_> = started().map(|own| (own.id, own.report.cluster_id)).collect();
        if seats.len() < started().count() {
            return Some("two disks vote under one ID");
        }

        // The earlier cluster is always there.
        let clusters: HashSet<_> = started().map(|own| own.report.cluster_id).collect();
        if clusters.len() > 2 {
            return Some("two new clusters have formed");
        }

        // Only a node that has started disables its directory when it is expelled.
        for own in started() {
            if self.peers(own).any(|(_, peer)| peer.admit(rules, own, None) == Some(LOST_DISK)) {
                return Some("a directory that has lost nothing is disabled");
            }
        }
        None
    }
}

/// Returns every world that is reachable from `initial`, or the first violation.
fn explore(rules: Rules, initial: World) -> Result<HashSet<World>, (&'static str, World)> {
    let mut seen = HashSet::from([initial.clone()]);
    let mut pending = vec![initial];
    while let Some(world) = pending.pop() {
        if let Some(violation) = world.violation(rules) {
            return Err((violation, world));
        }
        pending
            .extend(world.successors(rules).into_iter().filter(|next| seen.insert(next.clone())));
    }
    Ok(seen)
}

/// Checks every order, and that each directory of the new cluster starts in some of them.
fn assert_safe(founders: u64, twice: NodeId, stale: NodeId) {
    let worlds = explore(RULES, World::new(founders, twice, stale)).unwrap();
    for index in 0..founders as usize + 2 {
        let has_started = |world: &World| world.0[index].report.cluster_id.is_some();
        assert!(worlds.iter().any(has_started), "{founders} {twice} {stale} {index}");
    }
}

/// Checks every choice of the node that is bootstrapped twice, and of the one with a stale directory.
fn assert_safe_for_any_node(founders: u64) {
    let nodes = 1..=founders + 1;
    for twice in nodes.clone().filter(|&id| (id, founders) != (1, 1)) {
        for stale in nodes.clone() {
            assert_safe(founders, twice, stale);
        }
    }
}

#[test]
fn no_order_seats_two_disks_or_disables_a_directory_that_has_lost_nothing() {
    assert_safe_for_any_node(1);
    assert_safe_for_any_node(2);

    // It takes three founders for a second disk to be registered by a minority.
    assert_safe(3, 4, 4);
}

#[test]
#[ignore = "slow"]
fn nightly_no_order_of_three_founders_seats_two_disks_or_disables_a_directory() {
    assert_safe_for_any_node(3);
}

/// A sole founder has nobody to ask, so the README forbids a second `--bootstrap`.
#[test]
fn second_bootstrap_of_a_sole_founder_forms_another_cluster() {
    let (violation, _) = explore(RULES, World::new(1, 1, 2)).unwrap_err();
    assert_eq!(violation, "two new clusters have formed");
}

#[test]
fn admission_by_half_of_the_voters_seats_two_disks() {
    let obstacle = |_, reports: &Reports| reports.is_empty().then_some(Obstacle::NotAdded);
    let decide = |ours, caller: Caller, records| match caller.cluster_id {
        Some(_) => Admission::Accepted,
        None => admission::decide(ours, caller, records),
    };
    let (violation, _) = explore(Rules { decide, obstacle }, World::new(2, 3, 1)).unwrap_err();
    assert_eq!(violation, "two disks vote under one ID");
}

#[test]
fn expulsion_by_a_registration_disables_a_healthy_directory() {
    let decide = |ours, caller, records: PeerRecords| {
        let committed_disk = records.committed_disk.or(records.registered_disk);
        admission::decide(ours, caller, PeerRecords { committed_disk, ..records })
    };
    let (violation, _) = explore(Rules { decide, ..RULES }, World::new(3, 4, 4)).unwrap_err();
    assert_eq!(violation, "a directory that has lost nothing is disabled");
}
