use std::cell::RefCell;
use std::rc::Rc;

use squall_scenario::RandomSource;
use squall_sim::{RngStream, StreamKey};
use squall_system::{Boot, ConfigOverrides, Effects, Halt, NodeId, Random, StartMode, System};
use squall_trace::{EventKind, PanicInfo};

use super::lifecycle::RECALL_INTERVAL;
use super::{Cluster, NodeLifecycle};
use crate::panics::guard;
use crate::world::{ScheduledEvent, World, learners, voters};

/// The result of booting a node: an instance, a refusal to start, or a panic.
type Booted<S> = Result<Result<S, Halt>, PanicInfo>;

impl<S: System> Cluster<S> {
    /// Starts a node from the current contents of its disk.
    pub(crate) fn start(&mut self, world: &mut World<'_, S::Message>, id: NodeId, cause: u64) {
        assert!(!self[id].is_up(), "n{id} is already running");
        let incarnation = self[id].incarnation;
        let cause = world.record(cause, EventKind::Start { node: id, incarnation });
        let (effects, booted) = self.boot(world, id);
        let node = &mut self[id];
        node.effects = effects;
        node.incarnation += 1;
        node.cause = cause;
        if !node.disk.borrow().no_faults_injected() {
            self[id].record_disk_faults(world, 0);
        }
        match booted {
            Ok(Ok(_)) if self.must_stay_down(world, id) => self[id].keep_down(world),
            Ok(Ok(system)) => {
                let node = &mut self[id];
                node.system = Some(system);
                node.status = NodeLifecycle::Up;
                self[id].run_until_blocked(world);
            }
            Ok(Err(halt)) => self[id].halt(world, halt),
            Err(panic) => self[id].panicked(world, panic),
        }
    }

    /// Restarts a crashed node, unless it has been started in the meantime or is to stay down.
    pub(crate) fn restart(
        &mut self,
        world: &mut World<'_, S::Message>,
        id: NodeId,
        incarnation: u64,
    ) {
        let node = &self[id];
        if node.status == NodeLifecycle::Down
            && node.incarnation == incarnation
            && world.phases().includes(id)
        {
            let cause = node.cause;
            self[id].prepare_loop(world);
            self.start(world, id, cause);
        }
    }

    /// Restarts a removed node if any running node counts it as a member, and otherwise checks
    /// again later. The cluster may need its vote or its log until everyone has learned of the
    /// removal.
    pub(crate) fn restart_if_member(
        &mut self,
        world: &mut World<'_, S::Message>,
        id: NodeId,
        incarnation: u64,
    ) {
        let node = &self[id];
        if node.status != NodeLifecycle::Removed
            || node.incarnation != incarnation
            || !world.phases().includes(id)
        {
            return;
        }
        let is_member = self.iter().any(|node| {
            let view = self.view(node.id);
            view.voters.union(view.outgoing).union(view.learners).contains(id)
        });
        if is_member {
            let cause = self[id].cause;
            self.start(world, id, cause);
        } else {
            world.schedule(
                world.now() + RECALL_INTERVAL,
                ScheduledEvent::Recall { node: id, incarnation },
            );
        }
    }

    /// Calls [`System::boot`] for a node, and returns the effects it queued along with the result.
    pub(super) fn boot(
        &mut self,
        world: &World<'_, S::Message>,
        id: NodeId,
    ) -> (Effects<S::Message>, Booted<S>) {
        let incarnation = self[id].incarnation;
        let stream = StreamKey::Node { id, incarnation };
        let random =
            Rc::new(RefCell::new(world.rng().for_source(RandomSource::Timers).stream(stream)));
        self[id].random = Some(Rc::clone(&random));
        let node = &self[id];
        let (voters, learners) = (voters(world.plan()), learners(world.plan()));
        let is_founder = voters.union(learners).contains(id);
        let boot = Boot {
            id,
            incarnation,
            now: node.clock.read(world.now()),
            start: if is_founder {
                StartMode::Bootstrap { voters, learners }
            } else {
                StartMode::Join
            },
            has_prior_state: node.has_prior_state,
            random: Box::new(NodeStream(random)),
        };
        let config = S::apply_overrides(&self.config, &node.setup);
        let effects = node.new_effects();
        let booted = guard(|| S::boot(&config, boot, &effects));
        // A forced membership applies to one start only.
        self[id].setup.0.retain(|(key, _)| *key != ConfigOverrides::MEMBERS);
        (effects, booted)
    }

    /// Returns `true` if the node has silently lost durable data and the silent-loss budget doesn't
    /// allow it to rejoin. Charges the budget if there is room.
    fn must_stay_down(&mut self, world: &World<'_, S::Message>, id: NodeId) -> bool {
        let spent = self.iter().filter(|node| node.allows_silent_loss).count() as u64;
        let budget = world.scenario().budget.silent_loss;
        let node = &mut self[id];
        if !node.disk.borrow().has_lost_silently() {
            return false;
        }
        node.allows_silent_loss |= spent < budget;
        !node.allows_silent_loss
    }
}

/// A shared handle to a node's random stream, which the simulator can reseed while the node runs.
struct NodeStream(Rc<RefCell<RngStream>>);

impl Random for NodeStream {
    fn next_u64(&mut self) -> u64 {
        self.0.borrow_mut().next_u64()
    }

    fn below(&mut self, bound: u64) -> u64 {
        self.0.borrow_mut().below(bound)
    }
}
