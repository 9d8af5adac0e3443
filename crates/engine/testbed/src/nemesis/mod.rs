//! The nemesis, which starts and ends the faults of a plan.
//!
//! Every kind of fault implements [`Inject`], so declaring a fault in `squall-scenario` without
//! implementing it here is a compile error.
//!
//! Targets such as "the leader" are resolved when the fault starts, from a random stream that
//! belongs to that fault alone. The victims are then filtered by the scenario's budget, which
//! bounds how many nodes can be unavailable at once. A fault that is left without a victim is
//! recorded as missed.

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

/// The state that the nemesis keeps between events.
#[derive(Default)]
pub(crate) struct Nemesis {
    cuts: Cuts,
    backups: Backups,
    admin: Administration,
}

/// The nemesis together with mutable access to the parts of the simulation that it acts on.
pub(crate) struct Injector<'r, 'a, S: System> {
    nemesis: &'r mut Nemesis,
    world: &'r mut World<'a, S::Message>,
    cluster: &'r mut Cluster<S>,
    clients: &'r mut [Client],
}

impl Nemesis {
    /// Borrows the nemesis and the rest of the simulation as an [`Injector`].
    pub(crate) fn on<'r, 'a, S: System>(
        &'r mut self,
        world: &'r mut World<'a, S::Message>,
        cluster: &'r mut Cluster<S>,
        clients: &'r mut [Client],
    ) -> Injector<'r, 'a, S> {
        Injector { nemesis: self, world, cluster, clients }
    }
}

/// The behavior of one kind of fault.
pub(crate) trait Inject<S: System> {
    /// Whether the fault can block progress in a way that the liveness monitor cannot see from node
    /// and link states. No progress is required while such a fault is active.
    const DISTURBS: bool;

    /// Starts the fault, or returns the reason why it has no effect.
    fn begin(
        &self,
        injector: &mut Injector<'_, '_, S>,
        run: &mut Injection,
    ) -> Result<(), MissReason>;

    /// Ends the fault. Only called if [`Fault::is_lasting`] is true.
    fn end(&self, injector: &mut Injector<'_, '_, S>, number: FaultId);
}

/// The parameters of a fault that is being started.
pub(crate) struct Injection {
    /// The fault's 1-based position in the plan.
    number: FaultId,
    lasts: Nanos,
    /// The random stream for this fault's choices.
    stream: Stream,
}

impl<S: System> Injector<'_, '_, S> {
    /// Starts a planned fault and schedules its end, or records why it had no effect.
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

    /// Ends a fault. Does nothing after the fault phase, because healing has already ended all
    /// faults.
    pub(crate) fn end_fault(&mut self, number: FaultId) {
        if !self.world.stage().is_storm() {
            return;
        }
        self.nemesis.cuts.end(number);
        let fault = &plan::fault(self.world.plan(), number).fault;
        for_fault!(fault, one => one.end(self, number));
        self.world
            .record(Event::NO_CAUSE, Kind::FaultEnd { fault: number, name: fault.kind().into() });
        // Resume only now, so that the nodes' events follow the end of the fault in the trace.
        if let Fault::Pause(_) = fault {
            self.cluster.iter_mut().for_each(|slot| slot.resume(self.world, number));
        }
    }

    /// Returns `true` if the fault can block progress in a way that the liveness monitor cannot
    /// see.
    pub(crate) fn disturbs(fault: &Fault) -> bool {
        fn of<S: System, F: Inject<S>>(_: &F) -> bool {
            F::DISTURBS
        }
        for_fault!(fault, one => of::<S, _>(one))
    }

    /// Ends all faults on nodes and clients. The network is healed separately.
    pub(crate) fn calm(&mut self) {
        let now = self.world.now();
        self.nemesis.cuts = Cuts::default();
        self.clients.iter_mut().for_each(|client| client.end_order(|_| true));
        self.cluster.iter_mut().for_each(|slot| slot.calm(now));
    }
}
