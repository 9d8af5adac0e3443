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

pub use reconfigure::describe_admin;

use admin::AdminRequests;
use backup::Backups;
use missed::MissReason;
use network::Cuts;
use squall_scenario::{Fault, RandomSource, for_fault};
use squall_sim::{RngStream, StreamKey};
use squall_system::{Nanos, System};
use squall_trace::{Event, EventKind, FaultDetail, FaultId};

use crate::client::Client;
use crate::cluster::Cluster;
use crate::plan;
use crate::world::{ScheduledEvent, World};

/// The state that the nemesis keeps between events.
#[derive(Default)]
pub(crate) struct Nemesis {
    cuts: Cuts,
    backups: Backups,
    admin: AdminRequests,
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
    const SUSPENDS_LIVENESS: bool;

    /// Starts the fault, or returns the reason why it has no effect.
    fn begin(
        &self,
        injector: &mut Injector<'_, '_, S>,
        injection: &mut Injection,
    ) -> Result<(), MissReason>;

    /// Ends the fault. Only called if [`Fault::is_lasting`] is true.
    fn end(&self, injector: &mut Injector<'_, '_, S>, number: FaultId);
}

/// The parameters of a fault that is being started.
pub(crate) struct Injection {
    /// The fault's 1-based position in the plan.
    number: FaultId,
    duration: Nanos,
    /// The random stream for this fault's choices.
    stream: RngStream,
}

impl<S: System> Injector<'_, '_, S> {
    /// Starts a planned fault and schedules its end, or records why it had no effect.
    pub(crate) fn start_fault(&mut self, number: FaultId) {
        if let Some(reason) = self.world.effective_plan().skip_reason(number) {
            return self.world.misses_mut().record(number, MissReason::Unsupported(reason));
        }
        let planned = plan::fault(self.world.plan(), number);
        let (fault, duration) = (&planned.fault, planned.duration);
        let name = StreamKey::Target(planned.stream_number(number));
        let stream = self.world.rng().for_source(RandomSource::Nemesis).stream(name);
        let mut injection = Injection { number, duration, stream };
        let begun = match self.world.phases().is_fault_phase() {
            true => for_fault!(fault, one => one.begin(self, &mut injection)),
            false => Err(MissReason::FaultPhaseEnded),
        };
        if let Err(reason) = begun {
            return self.world.misses_mut().record(number, reason);
        }
        if fault.is_lasting() {
            self.world.schedule(self.world.now() + duration, ScheduledEvent::FaultEnd(number));
        }
        if missed::is_deferred(fault) {
            self.world.misses_mut().wait(number);
        }
    }

    fn fault_started(&mut self, fault: FaultId, name: &'static str, detail: FaultDetail) -> u64 {
        let detail = Box::new(detail);
        let cause = self.world.cause_of(fault);
        self.world.record(cause, EventKind::FaultStart { fault, name: name.into(), detail })
    }

    /// Ends a fault. Does nothing after the fault phase, because healing has already ended all
    /// faults.
    pub(crate) fn end_fault(&mut self, number: FaultId) {
        if !self.world.phases().is_fault_phase() {
            return;
        }
        self.nemesis.cuts.end(number);
        let fault = &plan::fault(self.world.plan(), number).fault;
        for_fault!(fault, one => one.end(self, number));
        self.world.record(
            Event::NO_CAUSE,
            EventKind::FaultEnd { fault: number, name: fault.kind().into() },
        );
        // Resume only now, so that the nodes' events follow the end of the fault in the trace.
        if let Fault::Pause(_) = fault {
            self.cluster.iter_mut().for_each(|node| node.resume(self.world, number));
        }
    }

    /// Returns `true` if the fault can block progress in a way that the liveness monitor cannot
    /// see.
    pub(crate) fn suspends_liveness(fault: &Fault) -> bool {
        fn of<S: System, F: Inject<S>>(_: &F) -> bool {
            F::SUSPENDS_LIVENESS
        }
        for_fault!(fault, one => of::<S, _>(one))
    }

    /// Ends all faults on nodes and clients. The network is healed separately.
    pub(crate) fn clear_faults(&mut self) {
        let now = self.world.now();
        self.nemesis.cuts = Cuts::default();
        self.clients.iter_mut().for_each(|client| client.end_override(|_| true));
        self.cluster.iter_mut().for_each(|node| node.clear_faults(now));
    }
}
