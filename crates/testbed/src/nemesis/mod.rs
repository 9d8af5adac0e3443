//! The nemesis: faults begin, find their victims, and end.
//!
//! What a fault does to the world is its [`Inject`], in the file of its family: [`network`],
//! [`process`], [`disk`], [`clock`] and [`reconfigure`]. A fault that `scenario` declares and that has
//! none does not compile.

mod admin;
pub(crate) mod backup;
pub(crate) mod budget;
mod clock;
pub(crate) mod conditions;
mod disk;
mod load;
pub(crate) mod members;
pub(crate) mod missed;
pub(crate) mod network;
mod process;
mod reconfigure;
pub(crate) mod shape;
pub(crate) mod target;

pub use reconfigure::describe;

use admin::Administration;
use backup::Backups;
use missed::MissReason;
use network::Cuts;
use scenario::{Fault, RandomSource, for_fault};
use sim::{Stream, StreamName};
use system::{Nanos, System};
use trace::{Event, FaultDetail, FaultId, Kind};

use crate::plan;
use crate::world::{Due, World};

/// What faults have made that lasts.
#[derive(Default)]
pub(crate) struct Nemesis {
    /// What they do to links at present.
    cuts: Cuts,
    /// Copies of disks that they put back.
    backups: Backups,
    /// Changes of the cluster that they ask for.
    admin: Administration,
}

/// What a fault does to the world.
pub(crate) trait Inject<S: System> {
    /// Whether it keeps nodes from their work in a way that the watch does not see. While it lasts,
    /// no answer is demanded of them.
    const DISTURBS: bool;

    /// It begins, or does nothing.
    fn begin(&self, world: &mut World<'_, S>, run: &mut Injection) -> Result<(), MissReason>;

    /// It ends, if it lasts ([`Fault::is_lasting`]).
    fn end(&self, world: &mut World<'_, S>, number: FaultId);
}

/// A fault that begins.
pub(crate) struct Injection {
    /// Its number in the plan, from 1.
    number: FaultId,
    /// Its duration.
    lasts: Nanos,
    /// Whatever it draws.
    stream: Stream,
}

impl<S: System> World<'_, S> {
    /// A fault of the plan begins, or does nothing, which is noted.
    pub(crate) fn start_fault(&mut self, number: FaultId) {
        if let Some(why) = self.scope.rules_out(number) {
            return self.recorder.misses.note(number, MissReason::Outside(why));
        }
        let planned = plan::fault(self.plan, number);
        let (fault, lasts) = (&planned.fault, planned.lasts);
        let name = StreamName::Target(planned.stream_number(number));
        let stream = self.chances.of(RandomSource::Nemesis).stream(name);
        let mut run = Injection { number, lasts, stream };
        let begun = match self.stage.is_storm() {
            true => for_fault!(fault, one => one.begin(self, &mut run)),
            false => Err(MissReason::Over),
        };
        if let Err(why) = begun {
            return self.recorder.misses.note(number, why);
        }
        if fault.is_lasting() {
            self.queue.push(self.queue.now() + lasts, Due::FaultEnd(number));
        }
        if missed::waits(fault) {
            self.recorder.misses.wait(number);
        }
    }

    fn fault_started(&mut self, fault: FaultId, name: &'static str, detail: FaultDetail) -> u64 {
        let detail = Box::new(detail);
        let cause = self.recorder.conditions.cause(fault);
        self.record(cause, Kind::FaultStart { fault, name: name.into(), detail })
    }

    /// A fault that lasted ends.
    pub(crate) fn end_fault(&mut self, number: FaultId) {
        if !self.stage.is_storm() {
            return;
        }
        self.nemesis.cuts.end(number);
        let fault = &plan::fault(self.plan, number).fault;
        for_fault!(fault, one => one.end(self, number));
        self.record(Event::NO_CAUSE, Kind::FaultEnd { fault: number, name: fault.kind().into() });
        // What the nodes do then comes after the end.
        if let Fault::Pause(_) = fault {
            self.resume(number);
        }
    }

    /// Whether the watch cannot see what a fault does.
    pub(crate) fn disturbs(fault: &Fault) -> bool {
        fn of<S: System, F: Inject<S>>(_: &F) -> bool {
            F::DISTURBS
        }
        for_fault!(fault, one => of::<S, _>(one))
    }

    /// Ends all faults of nodes; the network heals itself.
    pub(crate) fn calm(&mut self) {
        let now = self.now();
        self.nemesis.cuts = Cuts::default();
        for client in &mut self.clients {
            client.order = None;
        }
        for slot in self.slots.iter_mut() {
            slot.crash = None;
            slot.looping = None;
            if let Some(stopping) = &mut slot.stopping {
                stopping.down = 0;
            }
            slot.stall = (0, 0);
            slot.disk.borrow_mut().heal();
            slot.paused = 0;
            slot.stalled = 0;
            slot.clock.drift(now, 0, 0);
        }
    }
}
