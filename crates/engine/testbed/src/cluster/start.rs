use std::cell::RefCell;
use std::rc::Rc;

use squall_scenario::RandomSource;
use squall_sim::{Stream, StreamName};
use squall_system::{Boot, Effects, Halt, NodeId, Random, Setup, Start, System};
use squall_trace::{Kind, PanicInfo};

use super::lifecycle::RECALL;
use super::{Cluster, Status};
use crate::panics::guard;
use crate::world::{Due, World, learners, voters};

/// The result of booting a node: an instance, a refusal to start, or a panic.
type Booted<S> = Result<Result<S, Halt>, PanicInfo>;

impl<S: System> Cluster<S> {
    /// Starts a node from the current contents of its disk.
    pub(crate) fn start(&mut self, world: &mut World<'_, S::Message>, id: NodeId, cause: u64) {
        assert!(!self[id].is_up(), "n{id} is already running");
        let incarnation = self[id].incarnation;
        let cause = world.record(cause, Kind::Start { node: id, incarnation });
        let (effects, booted) = self.boot(world, id);
        let slot = &mut self[id];
        slot.effects = effects;
        slot.incarnation += 1;
        slot.cause = cause;
        if !slot.disk.borrow().is_quiet() {
            self[id].record_struck(world, 0);
        }
        match booted {
            Ok(Ok(_)) if self.must_stay_out(world, id) => self[id].keep_out(world),
            Ok(Ok(program)) => {
                let slot = &mut self[id];
                slot.program = Some(program);
                slot.status = Status::Up;
                self[id].serve(world);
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
        let slot = &self[id];
        if slot.status == Status::Down
            && slot.incarnation == incarnation
            && world.stage().counts_on(id)
        {
            let cause = slot.cause;
            self[id].prepare_loop(world);
            self.start(world, id, cause);
        }
    }

    /// Restarts a removed node if any running node counts it as a member, and otherwise checks
    /// again later. The cluster may need its vote or its log until everyone has learned of the
    /// removal.
    pub(crate) fn recall(
        &mut self,
        world: &mut World<'_, S::Message>,
        id: NodeId,
        incarnation: u64,
    ) {
        let slot = &self[id];
        if slot.status != Status::Removed
            || slot.incarnation != incarnation
            || !world.stage().counts_on(id)
        {
            return;
        }
        let is_member = self.iter().any(|slot| {
            let view = self.view(slot.id);
            view.voters.union(view.outgoing).union(view.learners).contains(id)
        });
        if is_member {
            let cause = self[id].cause;
            self.start(world, id, cause);
        } else {
            world.schedule(world.now() + RECALL, Due::Recall { node: id, incarnation });
        }
    }

    /// Calls [`System::boot`] for a node, and returns the effects it queued along with the result.
    pub(super) fn boot(
        &mut self,
        world: &World<'_, S::Message>,
        id: NodeId,
    ) -> (Effects<S::Message>, Booted<S>) {
        let incarnation = self[id].incarnation;
        let stream = StreamName::Node { id, incarnation };
        let random = Rc::new(RefCell::new(world.chances().of(RandomSource::Timers).stream(stream)));
        self[id].random = Some(Rc::clone(&random));
        let slot = &self[id];
        let (voters, learners) = (voters(world.plan()), learners(world.plan()));
        let is_founder = voters.union(learners).contains(id);
        let boot = Boot {
            id,
            incarnation,
            now: slot.clock.read(world.now()),
            start: if is_founder { Start::Found { voters, learners } } else { Start::Join },
            has_lived: slot.has_lived,
            random: Box::new(NodeStream(random)),
        };
        let config = S::configured(&self.config, &slot.setup);
        let effects = slot.new_effects();
        let booted = guard(|| S::boot(&config, boot, &effects));
        // A forced membership applies to one start only.
        self[id].setup.0.retain(|(key, _)| *key != Setup::MEMBERS);
        (effects, booted)
    }

    /// Returns `true` if the node has silently lost durable data and the silent-loss budget doesn't
    /// allow it to rejoin. Charges the budget if there is room.
    fn must_stay_out(&mut self, world: &World<'_, S::Message>, id: NodeId) -> bool {
        let spent = self.iter().filter(|slot| slot.forgets).count() as u64;
        let budget = world.scenario().budget.silent_loss;
        let slot = &mut self[id];
        if !slot.disk.borrow().has_lost_silently() {
            return false;
        }
        slot.forgets |= spent < budget;
        !slot.forgets
    }
}

/// A shared handle to a node's random stream, which the simulator can reseed while the node runs.
struct NodeStream(Rc<RefCell<Stream>>);

impl Random for NodeStream {
    fn next_u64(&mut self) -> u64 {
        self.0.borrow_mut().next_u64()
    }

    fn below(&mut self, bound: u64) -> u64 {
        self.0.borrow_mut().below(bound)
    }
}
