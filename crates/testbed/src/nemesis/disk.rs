//! Faults of disks: which nodes they strike, which of them the budget allows, and what the node
//! does then.
//!
//! | what | its node |
//! |---|---|
//! | stall, slow | waits |
//! | io-error, sync-drops, sync-keeps, full | halts (`disk-failed`) at the first error; its supervisor starts it again and again, with success when the fault is over |
//! | bit-rot, unreadable | runs on what it has in memory; refuses at its next start, for good |
//! | wipe | refuses to start on an empty disk, because it has lived before; unless the fault is unnoticed |
//! | restore | starts on files that hold less than it promised, or what another one promised: it is kept out |
//! | lying-sync, misdirect | may start without something that it promised, and not know: then it is kept out |
//!
//! **Invariant:** what takes durable data strikes no more nodes than `[budget] data-loss` allows,
//! and no more than `silent-loss` of them take part again without knowing what they lost.

use scenario::{CrashHow, Disk, DiskFaultKind, DiskFaultOptions, Loss, Target};
use sim::{Rates, Stream, Trouble};
use system::{DiskFault, NodeId, NodeSet, System};
use trace::{FaultDetail, FaultId, Kind};

use super::missed::MissReason;
use super::target::draw_one;
use super::{Inject, Injection};
use crate::cluster::slot::{Slot, Status};
use crate::world::World;

impl<S: System> Inject<S> for Disk {
    const DISTURBS: bool = true;

    fn begin(&self, world: &mut World<'_, S>, run: &mut Injection) -> Result<(), MissReason> {
        let Disk { target, fault } = self;
        let meant = world.targets(*target, &mut run.stream);
        let meant = meant.union(world.idle_disk(*target, fault.kind));
        let afforded = world.afford(meant, &mut run.stream);
        let victims = world.losers(afforded, *target, fault.loss(), &mut run.stream);
        if victims.is_empty() {
            return Err(if meant.is_empty() {
                world.why_no_victim(*target)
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
        world.fault_started(run.number, "disk", detail);
        for id in victims.iter() {
            world.strike_one(run, id, fault);
        }
        Ok(())
    }

    /// What the fault did stays.
    fn end(&self, world: &mut World<'_, S>, number: FaultId) {
        for slot in world.slots.iter_mut() {
            slot.disk.borrow_mut().clear_fault(number);
        }
    }
}

impl<S: System> World<'_, S> {
    /// A named node that is down, if its disk can be damaged meanwhile: what has no duration needs
    /// no process, for the disk is there.
    fn idle_disk(&self, target: Target, what: DiskFaultKind) -> NodeSet {
        let Target::Node(named) = target else { return NodeSet::EMPTY };
        let is_idle = |slot: &&Slot<S>| slot.id == named && slot.status == Status::Down;
        let down = self.slots.iter().filter(is_idle).map(|slot| slot.id);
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
                let until = (self.now() + lasts).min(self.stage.ends());
                self.slot(id).stall = (until, number);
                return;
            }
            DiskFaultKind::BitRot => {
                self.slot(id).disk.borrow_mut().rot(stream, fault.count, files);
                return self.record_struck(id, number);
            }
            DiskFaultKind::Unreadable => {
                self.slot(id).disk.borrow_mut().lose_sectors(stream, fault.count, files);
                return self.record_struck(id, number);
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
        self.slot(id).disk.borrow_mut().set_fault(number, trouble);
    }

    /// The disk breaks, and the node with it; after a while the node is started with a new one. A
    /// node that is down finds it when it starts.
    fn replace_disk(&mut self, number: FaultId, id: NodeId, unnoticed: bool, down: u64) {
        if self.slot(id).is_up() {
            self.crash(id, CrashHow::Power, number, down);
        }
        let slot = self.slot(id);
        slot.disk.borrow_mut().wipe();
        if unnoticed {
            slot.has_lived = false;
            slot.forgets = true;
        }
        self.record_struck(id, number);
    }

    /// Records what has struck a disk since this was called last. `number` is the fault where the
    /// disk does not know it.
    pub(crate) fn record_struck(&mut self, id: NodeId, number: FaultId) {
        let slot = self.slot(id);
        let cause = slot.cause;
        let struck = slot.disk.borrow_mut().take_injected();
        for sim::InjectedFault { what, fault, path, bytes } in struck {
            let fault = if fault == 0 { number } else { fault };
            self.record(cause, Kind::DiskFault { node: id, fault, what, path, bytes });
        }
    }

    /// Those of the victims that may lose what the fault takes.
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
            // The budget is spent: then it is one of those that it was spent on.
            let up = self.slots.iter().filter(|slot| slot.is_up() && slot.at_risk);
            victims = draw_one(up.map(|slot| slot.id).collect(), stream).into_iter().collect();
        }
        victims
    }

    /// Whether a node may lose durable data; if so, the budget is spent on it.
    fn may_lose(&mut self, id: NodeId) -> bool {
        let spent = self.slots.iter().filter(|slot| slot.at_risk).count() as u64;
        let scenario = &self.plan.scenario;
        let budget = scenario.budget.data_loss;
        let is_meant = budget >= NodeSet::first(scenario.cluster.nodes).majority() as u64;
        let is_borne = is_meant || self.is_dispensable(id);
        let slot = self.slot(id);
        slot.at_risk |= spent < budget && is_borne;
        slot.at_risk
    }

    /// Nodes whose disks hold all that they should, but for this one.
    pub(super) fn sound_without(&self, id: NodeId) -> NodeSet {
        let sound = |slot: &&Slot<S>| !slot.at_risk && slot.id != id;
        self.slots.iter().filter(sound).map(|slot| slot.id).collect()
    }

    /// Whether every configuration that is in force, or may come into force, has a majority of sound
    /// nodes without this one: a cluster that has shrunk to a few nodes can lose fewer than before.
    fn is_dispensable(&self, id: NodeId) -> bool {
        let sound = self.sound_without(id);
        let (voters, outgoing) = self.recorder.watch.configuration();
        let configurations = self.nemesis.admin.asked_for().iter().chain([&voters, &outgoing]);
        configurations.filter(|set| !set.is_empty()).all(|set| set.has_majority_in(sound))
    }

    /// Whether a node that could start must not: it would take part without something that it
    /// promised, and the budget does not allow that.
    pub(crate) fn must_stay_out(&mut self, id: NodeId) -> bool {
        let spent = self.slots.iter().filter(|slot| slot.forgets).count() as u64;
        let budget = self.plan.scenario.budget.silent_loss;
        let slot = self.slot(id);
        if !slot.disk.borrow().has_lost_silently() {
            return false;
        }
        slot.forgets |= spent < budget;
        !slot.forgets
    }

    /// Takes a node out of service for good.
    pub(crate) fn keep_out(&mut self, id: NodeId) {
        let slot = self.slot(id);
        slot.clear();
        slot.status = Status::Halted;
        let cause = slot.cause;
        let path = String::new().into();
        let what = DiskFault::KeptOut;
        self.record(cause, Kind::DiskFault { node: id, fault: 0, what, path, bytes: 0 });
    }

    /// A supervisor starts a node again that ended itself over its disk.
    pub(crate) fn restart_later(&mut self, id: NodeId) {
        if self.scope.allows_restarts() {
            self.slot(id).status = Status::Down;
            self.restart_after(id, SUPERVISOR);
        }
    }
}

/// After so long a supervisor starts a node again, in nanoseconds.
const SUPERVISOR: u64 = 500_000_000;
