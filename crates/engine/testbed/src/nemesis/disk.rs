//! Injection of disk faults.
//!
//! The table shows how a correct node is expected to react to each kind.
//!
//! | Fault | Expected behavior |
//! |---|---|
//! | `stall`, `slow` | The node waits. |
//! | `io-error`, `sync-drops`, `sync-keeps`, `full` | The node exits at the first error and is restarted until the fault ends. |
//! | `bit-rot`, `unreadable` | The node keeps running from memory, and refuses its next start. |
//! | `wipe` | The node refuses to start on an empty disk, unless the fault is `unnoticed`. |
//! | `restore`, `lying-sync`, `misdirect` | The node may lose data without noticing, so the simulator keeps it down. |
//!
//! At most `budget.data-loss` nodes can lose durable data, and at most `budget.silent-loss` of them
//! can rejoin unaware of the loss.

use squall_scenario::{CrashHow, Disk, DiskFaultKind, DiskFaultOptions, Loss, Target};
use squall_sim::{Rates, Stream, Trouble};
use squall_system::{NodeId, NodeSet, System};
use squall_trace::{FaultDetail, FaultId};

use super::missed::MissReason;
use super::target::draw_one;
use super::{Inject, Injection, Injector};
use crate::cluster::{Slot, Status};

impl<S: System> Inject<S> for Disk {
    const DISTURBS: bool = true;

    fn begin(
        &self,
        injector: &mut Injector<'_, '_, S>,
        run: &mut Injection,
    ) -> Result<(), MissReason> {
        let Disk { target, fault } = self;
        let meant = injector.targets(*target, &mut run.stream);
        let meant = meant.union(injector.idle_disk(*target, fault.kind));
        let afforded = injector.afford(meant, &mut run.stream);
        let victims = injector.losers(afforded, *target, fault.loss(), &mut run.stream);
        if victims.is_empty() {
            return Err(if meant.is_empty() {
                injector.why_no_victim(*target)
            } else if afforded.is_empty() {
                MissReason::Budget
            } else {
                MissReason::DataLoss
            });
        }
        let mut detail = FaultDetail::of_nodes(fault.kind.name(), victims);
        if fault.kind == DiskFaultKind::Slow && fault.times > 1 {
            detail = detail.with("times", fault.times);
        }
        for (name, time) in [("sync_ns", fault.sync), ("age_ns", fault.age)] {
            if time > 0 {
                detail = detail.with(name, time);
            }
        }
        if let Some(from) = fault.from {
            detail = detail.with_word("from", format!("n{from}"));
        }
        if let Some(files) = &fault.files {
            detail = detail.with_word("files", files.text().to_owned());
        }
        injector.fault_started(run.number, "disk", detail);
        for id in victims.iter() {
            injector.strike_one(run, id, fault);
        }
        Ok(())
    }

    /// Stops injecting errors. Damage that the fault has already caused remains.
    fn end(&self, injector: &mut Injector<'_, '_, S>, number: FaultId) {
        for slot in injector.cluster.iter_mut() {
            slot.disk_mut().clear_fault(number);
        }
    }
}

impl<S: System> Injector<'_, '_, S> {
    /// Returns the explicitly targeted node if it is down and the fault is instantaneous. Such a
    /// fault can damage the disk without a running process.
    fn idle_disk(&self, target: Target, what: DiskFaultKind) -> NodeSet {
        let Target::Node(named) = target else { return NodeSet::EMPTY };
        let is_idle = |slot: &&Slot<S>| slot.id() == named && slot.status() == Status::Down;
        let down = self.cluster.iter().filter(is_idle).map(|slot| slot.id());
        if what.is_lasting() { NodeSet::EMPTY } else { down.collect() }
    }

    fn strike_one(&mut self, run: &mut Injection, id: NodeId, fault: &DiskFaultOptions) {
        let Injection { number, lasts, ref mut stream } = *run;
        let chance = fault.chance;
        let mut rates = Rates::default();
        let files = fault.files.as_ref();
        match fault.kind {
            DiskFaultKind::IoError => rates.io_error = chance,
            DiskFaultKind::SyncDrops => rates.sync_drops = chance,
            DiskFaultKind::SyncKeeps => rates.sync_keeps = chance,
            DiskFaultKind::LyingSync => rates.lying_sync = chance,
            DiskFaultKind::Misdirect => rates.misdirect = chance,
            DiskFaultKind::Full | DiskFaultKind::Slow => {}
            DiskFaultKind::Stall => {
                let until = (self.world.now() + lasts).min(self.world.stage().ends());
                self.cluster[id].stall_disk(number, until);
                return;
            }
            DiskFaultKind::BitRot => {
                self.cluster[id].disk_mut().rot(stream, fault.count, files);
                return self.cluster[id].record_struck(self.world, number);
            }
            DiskFaultKind::Unreadable => {
                self.cluster[id].disk_mut().lose_sectors(stream, fault.count, files);
                return self.cluster[id].record_struck(self.world, number);
            }
            DiskFaultKind::Restore => return self.restore_disk(number, id, fault, lasts),
            DiskFaultKind::Wipe => return self.replace_disk(number, id, fault.unnoticed, lasts),
        }
        let trouble = Trouble {
            rates,
            room: (fault.kind == DiskFaultKind::Full).then_some(fault.room),
            times: if fault.kind == DiskFaultKind::Slow { fault.times } else { 1 },
            sync: fault.sync,
            files: fault.files.clone(),
        };
        self.cluster[id].disk_mut().set_fault(number, trouble);
    }

    /// Cuts the node's power if it is running, and replaces its disk with an empty one.
    fn replace_disk(&mut self, number: FaultId, id: NodeId, unnoticed: bool, down: u64) {
        if self.cluster[id].is_up() {
            self.cluster[id].crash(self.world, CrashHow::Power, number, down);
        }
        self.cluster[id].wipe(unnoticed);
        self.cluster[id].record_struck(self.world, number);
    }

    /// Filters the victims by the data-loss budget, and charges it for those that remain.
    fn losers(
        &mut self,
        wanted: NodeSet,
        target: Target,
        loss: Loss,
        stream: &mut Stream,
    ) -> NodeSet {
        if loss == Loss::Nothing {
            return wanted;
        }
        let mut victims: NodeSet = wanted.iter().filter(|&id| self.may_lose(id)).collect();
        if victims.is_empty() && !matches!(target, Target::Node(_)) {
            // The budget is exhausted, so redirect the fault to a node that has already been
            // charged.
            let up = self.cluster.iter().filter(|slot| slot.is_up() && slot.is_at_risk());
            victims = draw_one(up.map(|slot| slot.id()).collect(), stream).into_iter().collect();
        }
        victims
    }

    /// Returns `true` if the node is allowed to lose durable data, charging the budget if
    /// necessary.
    fn may_lose(&mut self, id: NodeId) -> bool {
        let spent = self.cluster.iter().filter(|slot| slot.is_at_risk()).count() as u64;
        let scenario = &self.world.scenario();
        let budget = scenario.budget.data_loss;
        let is_meant = budget >= NodeSet::first(scenario.cluster.nodes).majority() as u64;
        let is_borne = is_meant || self.is_dispensable(id);
        let slot = &mut self.cluster[id];
        if spent < budget && is_borne {
            slot.put_at_risk();
        }
        slot.is_at_risk()
    }

    /// Returns the nodes other than `id` that cannot have lost durable data.
    pub(super) fn sound_without(&self, id: NodeId) -> NodeSet {
        let sound = |slot: &&Slot<S>| !slot.is_at_risk() && slot.id() != id;
        self.cluster.iter().filter(sound).map(|slot| slot.id()).collect()
    }

    /// Returns `true` if the current configuration and all requested ones keep a majority of intact
    /// nodes without `id`. The budget alone doesn't ensure this, because the cluster may have
    /// shrunk.
    fn is_dispensable(&self, id: NodeId) -> bool {
        let sound = self.sound_without(id);
        let (voters, outgoing) = self.world.watch().configuration();
        let configurations = self.nemesis.admin.asked_for().iter().chain([&voters, &outgoing]);
        configurations.filter(|set| !set.is_empty()).all(|set| set.has_majority_in(sound))
    }
}
