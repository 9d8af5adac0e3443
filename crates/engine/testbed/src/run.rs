//! The main loop of a simulation, and the phases of a run.
//!
//! The loop pops the next scheduled event and dispatches it. Each component owns its state and may
//! only use the components to its right:
//!
//! ```text
//! simulation -> nemesis -> cluster, clients -> world (event queue, transport, recorder)
//! ```
//!
//! # Phases
//!
//! A cluster under attack is allowed to be slow, and lost data may go unnoticed until someone reads
//! it. A run therefore ends with a series of phases that turn such latent problems into violations.
//!
//! 1. **Fault phase.** Clients run the workload while the nemesis injects faults. Progress is
//!    required only while a quorum has been healthy for long enough.
//! 2. **Settle.** All faults end. The cluster must elect a leader, commit its log and converge
//!    within `limits.settle`.
//! 3. **Final reads.** Clients read every key, which exposes lost writes to the linearizability
//!    checker.
//! 4. **Final writes.** Each client writes to a fresh key, which proves that the cluster can still
//!    commit without overwriting evidence. Every accepted request must also have been answered.
//! 5. **Final durability check.** All nodes lose power. If the system exposes its log, each disk is
//!    recovered and compared with the committed entries. Otherwise the nodes restart and clients
//!    read every key again. Systems without persistent state skip this phase.
//!
//! With `heal = "quorum"`, only a random quorum is healed in step 2, and the other nodes stay down
//! or isolated. A membership change left over from the fault phase may later require additional
//! nodes. These are then healed too, and the deadline restarts.
//!
//! # Repeating a pruned run
//!
//! Long runs prune their history to bound memory use (see [`World::prune`]). A pruned history can
//! confirm a pass but cannot prove a violation. If a pruned run doesn't pass, it is therefore
//! repeated from the start without pruning. The caller doesn't notice: the observer sees each event
//! once, and the report comes from the second run.

mod again;
mod autopsy;
mod heal;
mod liveness;
mod phases;

use squall_scenario::{Plan, RandomSource};
use squall_system::{ClientId, System};
use squall_trace::Event;

use crate::client::Client;
use crate::cluster::Cluster;
use crate::contract::EffectivePlan;
use crate::nemesis::{Injector, Nemesis, backup};
use crate::phase::Phase;
use crate::record::Prefix;
use crate::world::{RunReport, ScheduledEvent, World, split_request_id};

/// Runs a plan on the system `S`, and passes every event to `observer`.
///
/// Faults and settings that the system's contract excludes are skipped and listed in the report.
///
/// After one minute of virtual time, the run starts pruning checked history to bound its memory
/// use. If it then doesn't pass, it is repeated internally without pruning. `observer` still sees
/// each event exactly once.
pub fn run_system<S: System>(
    plan: &Plan,
    config: &S::Config,
    observer: &mut dyn FnMut(&Event),
) -> RunReport {
    let scope = EffectivePlan::new(plan, S::contract(config));
    match simulate::<S>(World::new(&scope, observer), config) {
        (report, None) => report,
        (first, Some(shown)) => {
            again::rerun_without_pruning::<S>(&scope, config, (first.verdict, shown), observer)
        }
    }
}

/// Executes the simulation once. Also returns the prefix that the observer saw, if the run has to
/// be repeated.
fn simulate<S: System>(
    world: World<'_, S::Message>,
    config: &S::Config,
) -> (RunReport, Option<Prefix>) {
    let mut run = Simulator::<S>::new(world, config.clone());
    run.begin();
    while run.world.phases().phase() != Phase::Finished
        && let Some(event) = run.world.step()
    {
        if run.world.switch_seed_if_due() {
            run.reseed();
        }
        run.dispatch(event);
        if !run.world.is_within_limits() {
            break;
        }
    }
    run.world.finish()
}

/// The complete state of a running simulation.
struct Simulator<'a, S: System> {
    world: World<'a, S::Message>,
    cluster: Cluster<S>,
    clients: Vec<Client>,
    nemesis: Nemesis,
}

impl<'a, S: System> Simulator<'a, S> {
    fn new(world: World<'a, S::Message>, config: S::Config) -> Self {
        let scenario = world.scenario();
        let client = |id| Client::new(id, &scenario.workload, world.rng().original());
        let clients = (1..=scenario.cluster.clients).map(client).collect();
        Simulator {
            cluster: Cluster::new(&world, config),
            clients,
            nemesis: Nemesis::default(),
            world,
        }
    }

    /// Starts the initial members and the clients, and schedules the faults and the end of the
    /// fault phase.
    fn begin(&mut self) {
        let world = &mut self.world;
        world.enter(Phase::Faults);
        let founders = &world.scenario().cluster;
        for id in 1..=founders.nodes + founders.learners {
            self.cluster.start(world, id, Event::NO_CAUSE);
        }
        self.clients.iter_mut().for_each(|client| client.begin(world));
        for (at, fault) in backup::times(world.plan()) {
            world.schedule(at, ScheduledEvent::Backup(fault));
        }
        world.schedule_faults();
        world.schedule(world.phases().deadline(), ScheduledEvent::PhaseCheck);
        world.schedule(0, ScheduledEvent::LivenessCheck);
    }

    #[inline(always)]
    fn dispatch(&mut self, event: ScheduledEvent<S::Message>) {
        let Simulator { world, cluster, clients, .. } = self;
        let place = |client: ClientId| client as usize - 1;
        match event {
            ScheduledEvent::Arrival(arrival) => cluster.deliver(world, arrival),
            ScheduledEvent::Node { node, incarnation, due: event } => {
                if let Some(slot) = cluster[node].if_running(incarnation) {
                    slot.wake(world, event);
                }
            }
            ScheduledEvent::Request { to, id, request, cause } => {
                cluster[to].handle_request(world, id, *request, cause)
            }
            ScheduledEvent::Reply { id, from, reply, cause } => match split_request_id(id) {
                (0, number, _) => self.injector().handle_admin_reply(number, *reply, cause),
                (client, ..) => clients[place(client)].handle_reply(world, id, from, *reply, cause),
            },
            ScheduledEvent::Client { client } => clients[place(client)].wake(world),
            ScheduledEvent::Admin { index } => self.injector().wake_admin(index),
            ScheduledEvent::Backup(fault) => self.injector().back_up(fault),
            ScheduledEvent::FaultStart(fault) => {
                self.injector().start_fault(fault);
                self.update_fault(fault);
            }
            ScheduledEvent::FaultEnd(fault) => {
                self.injector().end_fault(fault);
                self.update_fault(fault);
                self.cluster.release_held(&mut self.world);
            }
            ScheduledEvent::Flap { fault } => {
                self.injector().flap(fault);
                self.update_links();
                self.cluster.release_held(&mut self.world);
            }
            ScheduledEvent::Restart { node, incarnation } => {
                cluster.restart(world, node, incarnation);
                self.update_links();
            }
            ScheduledEvent::Recall { node, incarnation } => {
                cluster.restart_if_member(world, node, incarnation)
            }
            ScheduledEvent::PhaseCheck => self.check_phase(),
            ScheduledEvent::LivenessCheck => self.check_liveness(),
        }
    }

    fn injector(&mut self) -> Injector<'_, 'a, S> {
        self.nemesis.on(&mut self.world, &mut self.cluster, &mut self.clients)
    }

    /// Propagates a seed switch to the nodes and clients (see [`crate::explore`]).
    fn reseed(&mut self) {
        let chances = self.world.rng();
        self.cluster.reseed(chances);
        if chances.reseeds(RandomSource::Clients) {
            let rng = chances.for_source(RandomSource::Clients);
            self.clients.iter_mut().for_each(|client| client.reseed(rng));
        }
    }
}
