//! Injection of disk faults.
//!
//! The table shows how a correct node is expected to react to each kind.
//!
//! | Fault | Expected behavior |
//! |---|---|
//! | `stall`, `slow` | The node waits. |
//! | `io-error`, `sync-drops`, `sync-keeps`, `full` | The node exits at the first error and is restarted until the fault ends. |
//! | `bit-rot`, `unreadable` | The node keeps running from memory, and refuses its next start. |
//! | `wipe` | The node refuses to start on an empty disk, unless the fault is `unnoticed`. A server is [replaced](super::replacement). |
//! | `restore`, `lying-sync`, `misdirect` | The node may lose data without noticing, so the simulator keeps it down. |
//!
//! At most `allow.data-loss` nodes can lose durable data, and at most `allow.silent-loss` of them
//! can rejoin unaware of the loss.

use std::collections::BTreeMap;

use squall_checker::Membership;
use squall_environment::{DiskFaultRates, DiskFaultSpec, RngStream};
use squall_scenario::{
    CrashMode, DataLoss, Disk, DiskFaultKind, DiskFaultOptions, Fault, FaultTarget, Plan,
};
use squall_system::server_contract::Replacement;
use squall_system::{FileTree, Nanos, NodeId, NodeSet};
use squall_trace::FaultDetail;

use super::{Inject, Injection, Injector, StartResult};
use crate::cluster::{Damage, NodeLifecycle};
use crate::nemesis::pick_one;
use crate::plan::{self, FaultNumber};
use crate::recorder::missed::MissReason;

impl Inject for Disk {
    fn begin(&self, injector: &mut Injector<'_, '_>, injection: &mut Injection) -> StartResult {
        let Disk { target, fault } = self;
        let stream = &mut injection.stream;
        let targets = injector.targets(*target, stream);
        let targets = targets.union(injector.offline_target(*target, fault.kind));

        // A removed node is not a member, so it doesn't count toward `allow.unavailable`.
        let removed = injector.cluster.ids(|node| node.lifecycle == NodeLifecycle::Removed);
        let allowed = injector.within_unavailable_limit(targets.difference(removed), stream);
        let allowed = allowed.union(targets.intersection(removed));

        let victims = injector.within_data_loss_limit(allowed, *target, fault.data_loss(), stream);
        if victims.is_empty() {
            return Err(if targets.is_empty() {
                injector.miss_reason(*target)
            } else if allowed.is_empty() {
                MissReason::TooManyUnavailable
            } else {
                MissReason::DataLoss
            });
        }

        injector.fault_started(injection.number, describe(fault, victims));
        for id in victims.iter() {
            injector.inject_disk_fault(injection, id, fault);
        }
        Ok(())
    }

    /// Stops injecting errors. Damage that the fault has already caused remains.
    fn end(&self, injector: &mut Injector<'_, '_>, number: FaultNumber) {
        for node in injector.cluster.iter_mut() {
            node.disk_mut().clear_fault(number);
        }
    }
}

/// Describes a disk fault for the trace.
fn describe(fault: &DiskFaultOptions, victims: NodeSet) -> FaultDetail {
    let mut detail = FaultDetail::for_nodes(fault.kind.name(), victims);

    if fault.kind == DiskFaultKind::Slow && fault.times > 1 {
        detail = detail.with_number("times", fault.times);
    }
    for (name, time) in [("sync_ns", fault.sync), ("age_ns", fault.age)] {
        if time > 0 {
            detail = detail.with_number(name, time);
        }
    }

    if let Some(from) = fault.from {
        detail = detail.with_text("from", format!("n{from}"));
    }
    if let Some(files) = &fault.files {
        detail = detail.with_text("files", files.as_str().to_owned());
    }

    detail
}

impl Injector<'_, '_> {
    /// Returns the target of a disk fault that can be applied while the node isn't running, or an
    /// empty set if there is none.
    ///
    /// The fault must be instantaneous, such as a bit flip. Its target must be named by ID, and
    /// must be down or removed from the cluster.
    fn offline_target(&self, target: FaultTarget, kind: DiskFaultKind) -> NodeSet {
        let FaultTarget::Node(named) = target else { return NodeSet::EMPTY };
        let is_down = self.cluster[named].is_offline();
        if is_down && !kind.has_duration() { [named].into_iter().collect() } else { NodeSet::EMPTY }
    }

    fn inject_disk_fault(
        &mut self,
        injection: &mut Injection,
        id: NodeId,
        fault: &DiskFaultOptions,
    ) {
        let Injection { number, duration, ref mut stream, .. } = *injection;
        let chance = fault.chance;
        let mut rates = DiskFaultRates::default();
        let files = fault.files.as_ref();

        match fault.kind {
            DiskFaultKind::IoError => rates.io_error = chance,
            DiskFaultKind::SyncDrops => rates.sync_drops = chance,
            DiskFaultKind::SyncKeeps => rates.sync_keeps = chance,
            DiskFaultKind::LyingSync => rates.lying_sync = chance,
            DiskFaultKind::Misdirect => rates.misdirect = chance,
            DiskFaultKind::Full | DiskFaultKind::Slow => {}
            DiskFaultKind::Stall => {
                let until = (self.world.now() + duration)
                    .min(self.world.scenario().limits.duration)
                    .max(self.world.now());
                self.cluster[id].storage.stall(number, self.world.now(), until);
                return;
            }
            DiskFaultKind::BitRot => {
                self.cluster[id].disk_mut().flip_bits(stream, fault.count, files);
                self.cluster[id].record_disk_faults(self.world, number);
                if self.world.contract().server.has_page_cache {
                    let damage =
                        Damage { fault: number, incarnation: self.cluster[id].incarnation };
                    self.cluster[id].storage.add_damage(damage);
                    self.world.misses_mut().await_damage_read(number);
                }
                return;
            }
            DiskFaultKind::Unreadable => {
                self.cluster[id].disk_mut().lose_sectors(stream, fault.count, files);
                return self.cluster[id].record_disk_faults(self.world, number);
            }
            DiskFaultKind::Restore => return self.restore_disk(number, id, fault, duration),
            DiskFaultKind::Wipe => return self.replace_disk(number, id, fault.unnoticed, duration),
        }

        // The remaining kinds affect the disk's operations until the fault ends.
        let spec = DiskFaultSpec {
            rates,
            free_bytes: (fault.kind == DiskFaultKind::Full).then_some(fault.room),
            slowdown: if fault.kind == DiskFaultKind::Slow { fault.times } else { 1 },
            min_sync_latency: fault.sync,
            files: fault.files.clone(),
        };
        self.cluster[id].disk_mut().set_fault(number, spec);
    }

    /// Cuts the node's power if it is running, and replaces its disk with an empty one.
    fn replace_disk(&mut self, number: FaultNumber, id: NodeId, unnoticed: bool, downtime: u64) {
        if self.cluster[id].is_up() {
            self.cluster[id].crash(self.world, CrashMode::Power, Some(number), downtime);
        }
        self.cluster[id].wipe(unnoticed);
        self.cluster[id].record_disk_faults(self.world, number);

        if self.world.checker().has_operator() && !unnoticed {
            self.plan_replacement(id);
        }
    }

    /// Returns the nodes that a fault may damage without exceeding `allow.data-loss`, and counts
    /// them toward that limit.
    fn within_data_loss_limit(
        &mut self,
        wanted: NodeSet,
        target: FaultTarget,
        loss: DataLoss,
        stream: &mut RngStream,
    ) -> NodeSet {
        if loss == DataLoss::Nothing {
            return wanted;
        }

        let mut victims: NodeSet = wanted.iter().filter(|&id| self.may_lose_data(id)).collect();
        if victims.is_empty() && !matches!(target, FaultTarget::Node(_)) {
            // The limit is reached, so redirect the fault to a node that has already been
            // charged.
            let up = self.cluster.ids(|node| node.is_up() && node.durability.allows_data_loss());
            victims = pick_one(up, stream).into_iter().collect();
        }
        victims
    }

    /// Returns `true` if `allow.data-loss` allows this node to lose durable data. If so, the node
    /// counts toward that limit from now on.
    fn may_lose_data(&mut self, id: NodeId) -> bool {
        // Nothing shows when a member that has restarted on an empty disk has its data back.
        let charged = self.cluster.ids(|node| {
            node.durability.allows_data_loss() || node.replaced_by == Some(Replacement::Restart)
        });
        let spent = charged.len() as u64;
        let scenario = &self.world.scenario();
        let limit = scenario.allow.data_loss;
        let allows_majority_loss =
            limit >= NodeSet::first_n(scenario.cluster.nodes).majority() as u64;
        let is_tolerated = allows_majority_loss || self.is_dispensable(id);

        let node = &mut self.cluster[id];
        if spent < limit && is_tolerated {
            node.durability.allow_data_loss();
        }
        node.durability.allows_data_loss()
    }

    /// Returns the nodes, other than `id`, whose durable data is known to be intact.
    pub(super) fn intact_nodes_except(&self, id: NodeId) -> NodeSet {
        self.cluster
            .ids(|node| !node.durability.allows_data_loss() && !node.is_destroyed && node.id != id)
    }

    /// Returns `true` if a majority of voters would still have intact data after node `id` lost its
    /// data. This must hold in the current configuration and in every requested one.
    ///
    /// The limit on data loss alone doesn't ensure this, because the cluster may have shrunk.
    pub(super) fn is_dispensable(&self, id: NodeId) -> bool {
        let intact = self.intact_nodes_except(id);
        let Membership { voters, outgoing, .. } = self.world.checker().membership();
        let configurations = self.nemesis.admin.requested_voters.iter().chain([&voters, &outgoing]);
        configurations.filter(|set| !set.is_empty()).all(|set| set.has_majority_in(intact))
    }

    /// Takes a backup of every disk for a later `restore` fault. All disks are copied because the
    /// fault's target isn't known until the fault starts.
    pub(crate) fn back_up(&mut self, number: FaultNumber) {
        assert!(
            matches!(plan::fault(self.world.plan, number).fault, Fault::Disk(_)),
            "f{number} is not a disk fault"
        );

        let copies = self.cluster.iter().map(|node| node.disk().capture_image()).collect();
        self.nemesis.backups.insert(number, copies);
    }

    /// Replaces a node's files with a backup, killing the node first if it is running.
    pub(super) fn restore_disk(
        &mut self,
        number: FaultNumber,
        id: NodeId,
        fault: &DiskFaultOptions,
        downtime: Nanos,
    ) {
        if self.cluster[id].is_up() {
            self.cluster[id].crash(self.world, CrashMode::Kill, Some(number), downtime);
        }

        let from = fault.from.unwrap_or(id);
        let copy = match self.nemesis.backups.get(&number) {
            Some(copies) => copies[from as usize - 1].clone(),
            None => self.cluster[from].disk().capture_image(),
        };

        self.cluster[id].disk_mut().restore_image(&copy);
        self.cluster[id].record_disk_faults(self.world, number);
    }
}

/// For each `restore` fault, a backup of every node's disk, indexed by node ID minus one.
pub(super) type Backups = BTreeMap<FaultNumber, Vec<FileTree>>;

/// Returns the time of the backup for each `restore` fault that needs one.
pub(crate) fn backup_times(plan: &Plan) -> impl Iterator<Item = (Nanos, FaultNumber)> {
    (1..).zip(&plan.faults).filter_map(|(number, planned)| match &planned.fault {
        Fault::Disk(Disk { fault, .. })
            if fault.kind == DiskFaultKind::Restore && fault.age > 0 =>
        {
            Some((planned.at.saturating_sub(fault.age), number))
        }
        _ => None,
    })
}
