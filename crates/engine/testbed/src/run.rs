//! A run: take what is due next, and hand it to the part that it is for.
//!
//! Each part owns its state, and may use those to its right:
//!
//! ```text
//! run ─> nemesis ─> cluster, clients ─> world (queue, wires, recorder)
//! ```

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
use crate::nemesis::{Injector, Nemesis, backup};
use crate::record::Prefix;
use crate::scope::Scope;
use crate::stage::Phase;
use crate::world::{Due, Report, World, parts};

/// Runs a plan with any system.
///
/// After its first virtual minute a run drops what is decided. If it then cannot be confirmed, it is played
/// a second time and keeps everything. `observer` still sees each event once.
pub fn run_system<S: System>(
    plan: &Plan,
    config: &S::Config,
    observer: &mut dyn FnMut(&Event),
) -> Report {
    let scope = Scope::new(plan, S::contract(config));
    match play::<S>(World::new(&scope, observer), config) {
        (report, None) => report,
        (first, Some(shown)) => {
            again::play_again::<S>(&scope, config, (first.verdict, shown), observer)
        }
    }
}

/// Plays a run once: see [`World::finish`].
fn play<S: System>(world: World<'_, S::Message>, config: &S::Config) -> (Report, Option<Prefix>) {
    let mut run = Run::<S>::new(world, config.clone());
    run.begin();
    while run.world.stage().phase() != Phase::Over
        && let Some(due) = run.world.step()
    {
        if run.world.branches() {
            run.reseed();
        }
        run.dispatch(due);
        if !run.world.is_within_limits() {
            break;
        }
    }
    run.world.finish()
}

/// The parts of a run.
struct Run<'a, S: System> {
    world: World<'a, S::Message>,
    cluster: Cluster<S>,
    clients: Vec<Client>,
    nemesis: Nemesis,
}

impl<'a, S: System> Run<'a, S> {
    fn new(world: World<'a, S::Message>, config: S::Config) -> Self {
        let scenario = world.scenario();
        let client = |id| Client::new(id, &scenario.workload, world.chances().first());
        let clients = (1..=scenario.cluster.clients).map(client).collect();
        Run { cluster: Cluster::new(&world, config), clients, nemesis: Nemesis::default(), world }
    }

    /// Starts nodes, clients, faults and the clock of the storm.
    fn begin(&mut self) {
        let world = &mut self.world;
        world.enter(Phase::Storm);
        let founders = &world.scenario().cluster;
        for id in 1..=founders.nodes + founders.learners {
            self.cluster.start(world, id, Event::NO_CAUSE);
        }
        self.clients.iter_mut().for_each(|client| client.begin(world));
        for (at, fault) in backup::times(world.plan()) {
            world.schedule(at, Due::Backup(fault));
        }
        world.schedule_faults();
        world.schedule(world.stage().ends(), Due::Phase);
        world.schedule(0, Due::Watch);
    }

    #[inline(always)]
    fn dispatch(&mut self, due: Due<S::Message>) {
        let Run { world, cluster, clients, .. } = self;
        let place = |client: ClientId| client as usize - 1;
        match due {
            Due::Arrival(arrival) => cluster.arrive(world, arrival),
            Due::Node { node, incarnation, due } => {
                if let Some(slot) = cluster[node].running(incarnation) {
                    slot.wake(world, due);
                }
            }
            Due::Request { to, id, request, cause } => {
                cluster[to].take_request(world, id, *request, cause)
            }
            Due::Reply { id, from, reply, cause } => match parts(id) {
                (0, number, _) => self.injector().take_admin_reply(number, *reply, cause),
                (client, ..) => clients[place(client)].take_reply(world, id, from, *reply, cause),
            },
            Due::Client { client } => clients[place(client)].wake(world),
            Due::Admin { index } => self.injector().wake_admin(index),
            Due::Backup(fault) => self.injector().back_up(fault),
            Due::FaultStart(fault) => {
                self.injector().start_fault(fault);
                self.watch_fault(fault);
            }
            Due::FaultEnd(fault) => {
                self.injector().end_fault(fault);
                self.watch_fault(fault);
                self.cluster.release(&mut self.world);
            }
            Due::Flap { fault } => {
                self.injector().flap(fault);
                self.watch_links();
                self.cluster.release(&mut self.world);
            }
            Due::Restart { node, incarnation } => {
                cluster.restart(world, node, incarnation);
                self.watch_links();
            }
            Due::Recall { node, incarnation } => cluster.recall(world, node, incarnation),
            Due::Phase => self.check_phase(),
            Due::Watch => self.check_liveness(),
        }
    }

    fn injector(&mut self) -> Injector<'_, 'a, S> {
        self.nemesis.on(&mut self.world, &mut self.cluster, &mut self.clients)
    }

    /// From now on chance follows from another seed. Everything before is the same, so runs that differ
    /// only in that seed are branches of one run ([`crate::explore`]).
    fn reseed(&mut self) {
        let chances = self.world.chances();
        self.cluster.reseed(chances);
        if chances.changes(RandomSource::Clients) {
            let chance = chances.of(RandomSource::Clients);
            self.clients.iter_mut().for_each(|client| client.reseed(chance));
        }
    }
}
