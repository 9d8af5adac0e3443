//! A node's disk, as the rest of the simulation sees it.
//!
//! [`Disk`] models files, latencies and errors, but knows nothing about the trace. [`Storage`]
//! records what the disk does as events, and adds the stalls that faults and probes impose.

use std::cell::{Ref, RefCell, RefMut};
use std::rc::Rc;

use squall_environment::{Disk, InjectedDiskFault, PowerLossReport, SharedDisk, SyncScope};
use squall_system::{CrashModel, DiskError, DiskFault, Effect, FilePath, Nanos, NodeId};
use squall_trace::{AppliedExemption, Event, EventKind, Exemption, Signature};

use crate::cluster::troubles::Troubles;
use crate::erased::{EffectQueue, Program};
use crate::plan::{FaultNumber, UNPLANNED};
use crate::protocol;
use crate::recorder::instrumentation::ForbiddenLine;
use crate::world::World;

/// The disk of one node, with the state of its `stall` and `bit-rot` faults. It survives restarts.
pub(crate) struct Storage {
    node: NodeId,
    /// The disk, which the node's effect queue shares for synchronous calls.
    disk: Rc<RefCell<Disk>>,
    /// The stalls, some of which may have ended.
    stalls: Vec<DiskStall>,
    /// The bit rot that has hit the node's server.
    damage: Vec<Damage>,
    pub(crate) troubles: Troubles,
}

/// A `stall` fault, during which no disk operation completes.
#[derive(Clone, Copy)]
struct DiskStall {
    fault: FaultNumber,
    until: Nanos,
    /// Whether a probe has made the stall permanent.
    is_permanent: bool,
}

impl DiskStall {
    fn is_active_at(self, now: Nanos) -> bool {
        self.is_permanent || self.until >= now
    }
}

/// A `bit-rot` fault, with the incarnation of the node that it has hit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Damage {
    pub(crate) fault: FaultNumber,
    pub(crate) incarnation: u64,
}

/// The time that a disk operation takes.
pub(super) struct Latency {
    pub(super) duration: Nanos,
    /// Whether the caller has to wait. Syncs always block, and other operations block only during a
    /// stall.
    pub(super) blocks: bool,
    /// The event that records the start of a sync, if there is one.
    pub(super) start: Option<u64>,
}

impl Storage {
    pub(super) fn new(node: NodeId, disk: Disk) -> Self {
        Storage {
            node,
            disk: Rc::new(RefCell::new(disk)),
            stalls: Vec::new(),
            damage: Vec::new(),
            troubles: Troubles::default(),
        }
    }

    #[inline]
    pub(super) fn disk(&self) -> Ref<'_, Disk> {
        self.disk.borrow()
    }

    #[inline]
    pub(super) fn disk_mut(&mut self) -> RefMut<'_, Disk> {
        self.disk.borrow_mut()
    }

    /// Creates an empty effect queue that is connected to the disk.
    pub(super) fn new_effect_queue(&self, program: &dyn Program) -> Box<dyn EffectQueue> {
        program.new_queue(Rc::new(SharedDisk(Rc::clone(&self.disk))), protocol::MAX_QUEUED_EFFECTS)
    }

    /// Samples the latency of an operation that starts `delay` nanoseconds from now.
    pub(super) fn begin<M>(
        &mut self,
        world: &mut World<'_>,
        effect: &Effect<M>,
        delay: Nanos,
        cause: u64,
    ) -> Latency {
        let node = self.node;
        let sampled = self.disk_mut().sample_latency(effect);

        let mut stalled = 0;
        for &DiskStall { fault, until, is_permanent } in &self.stalls {
            // A permanent stall outlasts its planned end. One nanosecond is enough to make the
            // operation block, because the node postpones its completion while `is_hung` holds.
            let wait = until.saturating_sub(world.now() + delay).max(is_permanent.into());
            stalled = stalled.max(wait);
            if wait > 0 {
                let path = effect.path().clone();
                let what = DiskFault::Stall;
                let fault = world.fault_id(fault);
                world.record(cause, EventKind::DiskFault { node, fault, what, path, bytes: 0 });
            }
        }

        // Only a node with threads can act while one of its syncs is in flight.
        let mut start = None;
        if effect.is_sync() && world.effective_plan.contract.crash_model != CrashModel::Minimal {
            let event = EventKind::SyncStart { node, path: effect.path().clone() };
            start = Some(world.record(cause, event));
        }

        Latency { duration: sampled + stalled, blocks: stalled > 0 || effect.is_sync(), start }
    }

    /// Applies an operation to the disk and records the result. `cause` is the event that caused
    /// the operation. A sync that others may have overtaken has a `scope`.
    pub(super) fn apply<M>(
        &mut self,
        world: &mut World<'_>,
        effect: &Effect<M>,
        scope: Option<&SyncScope>,
        cause: u64,
    ) -> Result<(), DiskError> {
        self.disk_mut().advance(world.now());
        self.record_write_back(world, Event::NO_CAUSE);

        let result = match scope {
            Some(scope) => self.disk_mut().finish_sync(effect, scope),
            None => self.disk_mut().perform(effect),
        };
        let result = self.disk_mut().record_if_error(result);
        if self.disk().has_injected_faults() {
            self.record_faults(world, UNPLANNED, cause);
        }

        let event = EventKind::Disk {
            node: self.node,
            act: effect.kind(),
            path: effect.path().clone(),
            source: source_path(effect),
            bytes: result.unwrap_or(0),
            values: world.values_in(effect),
            error: result.err(),
        };
        let seq = world.record(cause, event);
        self.record_write_back(world, seq);
        result.map(|_| ())
    }

    /// Records an event for each file and directory that the disk has made durable by itself.
    #[inline(always)]
    fn record_write_back(&mut self, world: &mut World<'_>, cause: u64) {
        if !self.disk().has_written_back() {
            return;
        }

        let paths = self.disk_mut().take_written_back();
        for path in paths {
            world.record(cause, EventKind::WriteBack { node: self.node, path });
        }
    }

    /// Cuts the disk's power.
    pub(super) fn lose_power(&mut self, world: &mut World<'_>) -> PowerLossReport {
        self.disk_mut().advance(world.now());
        let loss = self.disk_mut().simulate_power_loss();

        self.record_write_back(world, Event::NO_CAUSE);
        loss
    }

    /// Records a trace event for each fault that the disk has injected since the last call. Events
    /// that have no fault ID of their own are given the ID `number`.
    pub(super) fn record_faults(&mut self, world: &mut World<'_>, number: FaultNumber, cause: u64) {
        let injected = self.disk_mut().take_injected_faults();
        for InjectedDiskFault { kind: what, fault, path, bytes } in injected {
            let fault = world.fault_id(fault.unwrap_or(number));
            world.record(cause, EventKind::DiskFault { node: self.node, fault, what, path, bytes });
        }
    }

    /// Adds the errors that the disk has returned since the last call to the node's troubles.
    #[inline]
    pub(super) fn notice_errors(&mut self, now: Nanos) {
        if self.disk_mut().take_error_flag() {
            self.troubles.record_disk_error(now);
        }
    }

    /// Remembers bit rot, so that the reads of the node's server can be traced to it.
    pub(crate) fn add_damage(&mut self, damage: Damage) {
        self.damage.push(damage);
    }

    /// Records the failed reads of a server in the given incarnation, and its reads of damaged bytes.
    /// Until it restarts, it reads an intact copy of those from its page cache instead.
    pub(super) fn record_reads(&mut self, world: &mut World<'_>, incarnation: u64) {
        self.record_faults(world, UNPLANNED, Event::NO_CAUSE);

        let reads = self.disk_mut().take_damage_reads();
        let exposed = || self.damage.iter().filter(|damage| damage.incarnation < incarnation);
        if exposed().next().is_none() {
            return;
        }

        for (path, mapped) in reads {
            world.record(Event::NO_CAUSE, EventKind::DamageRead { node: self.node, path, mapped });
            exposed().for_each(|damage| world.misses_mut().confirm(damage.fault));
        }
    }

    /// Records each forbidden line of a server's latest turn as a failed assertion, or exempts it.
    /// The reads of that turn must have been recorded.
    pub(super) fn judge_forbidden_lines(&self, world: &mut World<'_>, cause: u64) {
        let node = self.node;
        for ForbiddenLine { name, text } in world.instrumentation.take_forbidden_lines(node) {
            if world.roster().damaged().contains(node) {
                let detail = format!("n{node} logged `{name}` after it had read damaged data");
                let applied = AppliedExemption::new(Exemption::DamagedNode, [node], detail);
                world.exempt(applied.excusing(&Signature::of_sut("assertion", &name)));
            } else {
                let message = format!("it logged a forbidden line: {text}").into();
                world
                    .record(cause, EventKind::AssertionFailed { node, name: name.into(), message });
            }
        }
    }

    /// Holds up all operations from `now` until the time `until`.
    pub(crate) fn stall(&mut self, fault: FaultNumber, now: Nanos, until: Nanos) {
        self.stalls.retain(|stall| stall.is_active_at(now));
        self.stalls.push(DiskStall { fault, until, is_permanent: false });
    }

    /// Returns `true` if a stall is planned to last beyond the time `now`.
    pub(super) fn is_stalled_after(&self, now: Nanos) -> bool {
        self.stalls.iter().any(|stall| stall.until > now)
    }

    /// Returns `true` if a stall is active, or has lasted until this instant.
    pub(super) fn is_stalled_at(&self, now: Nanos) -> bool {
        self.stalls.iter().any(|stall| stall.is_active_at(now))
    }

    /// Returns `true` if a probe has made a stall permanent.
    #[inline]
    pub(super) fn is_hung(&self) -> bool {
        self.stalls.iter().any(|stall| stall.is_permanent)
    }

    /// Makes the active stalls last until [`Storage::clear_faults`].
    pub(super) fn freeze_stall(&mut self, now: Nanos) {
        for stall in &mut self.stalls {
            stall.is_permanent |= stall.until >= now;
        }
    }

    /// Ends all faults. Damage that they have already caused remains.
    pub(super) fn clear_faults(&mut self) {
        self.stalls.clear();
        self.disk_mut().clear_all_faults();
    }
}

/// Returns the previous path of the file that `effect` renames or links.
fn source_path<M>(effect: &Effect<M>) -> Option<FilePath> {
    match effect {
        Effect::Rename { from, .. } | Effect::Link { from, .. } => Some(from.clone()),
        Effect::Resolved(called) => source_path(&called.effect),
        _ => None,
    }
}
