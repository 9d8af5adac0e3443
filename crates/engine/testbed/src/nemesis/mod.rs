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
use squall_scenario::{Fault, RandomSource, for_fault};
use squall_sim::{Stream, StreamName};
use squall_system::{Nanos, System};
use squall_trace::{Event, FaultDetail, FaultId, Kind};

use crate::client::Client;
use crate::cluster::Cluster;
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

/// The nemesis at work, with what it may strike.
pub(crate) struct Injector<'r, 'a, S: System> {
    nemesis: &'r mut Nemesis,
    world: &'r mut World<'a, S::Message>,
    cluster: &'r mut Cluster<S>,
    clients: &'r mut [Client],
}

impl Nemesis {
    /// Lets the nemesis act on the other parts of a run.
    pub(crate) fn on<'r, 'a, S: System>(
        &'r mut self,
        world: &'r mut World<'a, S::Message>,
        cluster: &'r mut Cluster<S>,
        clients: &'r mut [Client],
    ) -> Injector<'r, 'a, S> {
        Injector { nemesis: self, world, cluster, clients }
    }
}

/// What a fault does to the world.
pub(crate) trait Inject<S: System> {
    /// Whether it keeps nodes from their work in a way that the watch does not see. While it lasts,
    /// no answer is demanded of them.
    const DISTURBS: bool;

    /// It begins, or does nothing.
    fn begin(
        &self,
        injector: &mut Injector<'_, '_, S>,
        run: &mut Injection,
    ) -> Result<(), MissReason>;

    /// It ends, if it lasts ([`Fault::is_lasting`]).
    fn end(&self, injector: &mut Injector<'_, '_, S>, number: FaultId);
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

impl<S: System> Injector<'_, '_, S> {
    /// A fault of the plan begins, or does nothing, which is noted.
    pub(crate) fn start_fault(&mut self, number: FaultId) {
        if let Some(why) = self.world.scope().rules_out(number) {
            return self.world.misses_mut().note(number, MissReason::Outside(why));
        }
        let planned = plan::fault(self.world.plan(), number);
        let (fault, lasts) = (&planned.fault, planned.lasts);
        let name = StreamName::Target(planned.stream_number(number));
        let stream = self.world.chances().of(RandomSource::Nemesis).stream(name);
        let mut run = Injection { number, lasts, stream };
        let begun = match self.world.stage().is_storm() {
            true => for_fault!(fault, one => one.begin(self, &mut run)),
            false => Err(MissReason::Over),
        };
        if let Err(why) = begun {
            return self.world.misses_mut().note(number, why);
        }
        if fault.is_lasting() {
            self.world.schedule(self.world.now() + lasts, Due::FaultEnd(number));
        }
        if missed::waits(fault) {
            self.world.misses_mut().wait(number);
        }
    }

    fn fault_started(&mut self, fault: FaultId, name: &'static str, detail: FaultDetail) -> u64 {
        let detail = Box::new(detail);
        let cause = self.world.cause_of(fault);
        self.world.record(cause, Kind::FaultStart { fault, name: name.into(), detail })
    }

    /// A fault that lasted ends.
    pub(crate) fn end_fault(&mut self, number: FaultId) {
        if !self.world.stage().is_storm() {
            return;
        }
        self.nemesis.cuts.end(number);
        let fault = &plan::fault(self.world.plan(), number).fault;
        for_fault!(fault, one => one.end(self, number));
        self.world
            .record(Event::NO_CAUSE, Kind::FaultEnd { fault: number, name: fault.kind().into() });
        // What the nodes do then comes after the end.
        if let Fault::Pause(_) = fault {
            self.cluster.iter_mut().for_each(|slot| slot.resume(self.world, number));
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
        let now = self.world.now();
        self.nemesis.cuts = Cuts::default();
        self.clients.iter_mut().for_each(|client| client.end_order(|_| true));
        self.cluster.iter_mut().for_each(|slot| slot.calm(now));
    }
}
