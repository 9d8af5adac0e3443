//! The course of a system's [own workload](crate::external) during a run.
//!
//! The workload starts with the built-in clients. When the fault phase ends, its new calls are *held*,
//! because a call could rescue a stuck cluster or repair a replica before it is read. They are released
//! after the final reads, so the workload's own final check meets a cluster that has recovered. For
//! the same reason, the packets of its own connections are lost meanwhile, and TCP repeats them later.
//!
//! ```text
//! faults          probe, recovery, final reads    await the workload    final writes, durability
//! calls start     calls are held                  calls start           the workload has returned
//! ```

use squall_environment::StreamKey;
use squall_history::Outcome;
use squall_history::client::{workload_client, workload_number};
use squall_system::panics::catch_panic;
use squall_system::server_contract::WORKLOAD_MACHINE;
use squall_system::{ClientId, Key, Nanos, NodeId, Random};
use squall_trace::text::format_bytes;
use squall_trace::{
    Event, EventKind, HealthResult, Inconclusive, InconclusiveCause, Violation, WORKLOAD,
};

use super::waiting::{Step, describe};
use super::{Simulator, Stop};
use crate::client::{Caller, Client};
use crate::cluster::Cluster;
use crate::erased::Message;
use crate::external::{Call, ExternalWorkload, Packet, Progress, RunningWorkload, Streams, View};
use crate::world::account::AWAIT_WORKLOAD;
use crate::world::{ScheduledEvent, World};

/// The name of the assertion that fails if the workload returns an error or panics.
const ASSERTION: &str = "workload";

/// The event that gives the workload a turn. It has no client's ID.
const WAKE_UP: ScheduledEvent = ScheduledEvent::Client { client: WORKLOAD };

/// A workload with its clients.
pub(super) struct Driver {
    /// The workload, until it is stopped.
    running: Option<Box<dyn RunningWorkload>>,
    callers: Vec<Caller>,
    /// The time of the turn that is scheduled for the workload's next timer.
    wake_at: Option<Nanos>,
    are_calls_held: bool,
    has_success: bool,
}

impl Driver {
    /// Starts `workload`, which gets its first turn at the current time.
    pub(super) fn start(workload: &ExternalWorkload, world: &mut World<'_>) -> Self {
        let ids = (1..=workload.clients).map(workload_client);
        let stream = |id| Box::new(world.rng.stream(StreamKey::Client(id)));
        let machine_stream = |number| -> Box<dyn Random> {
            let id = WORKLOAD_MACHINE + number;
            Box::new(world.rng.stream(StreamKey::Node { id, incarnation: 0 }))
        };
        let streams = Streams {
            machines: (1..=workload.clients).map(machine_stream).collect(),
            process: stream(workload_client(0)),
            clients: ids.clone().map(|id| stream(id) as Box<dyn Random + Send>).collect(),
        };

        let started = (workload.start)(streams);
        let running = started.map_err(|reason| reject(world, &reason)).ok();
        let callers = ids.map(|id| Caller::new(id, world)).collect();

        world.schedule(world.now(), WAKE_UP);
        let wake_at = Some(world.now());
        Driver { running, callers, wake_at, are_calls_held: false, has_success: false }
    }

    /// Gives the workload a turn, unless an earlier wake-up has superseded this one.
    pub(super) fn wake(&mut self, world: &mut World<'_>, cluster: &Cluster) {
        if self.wake_at.take_if(|at| *at == world.now()).is_some() {
            self.take_turn(world, cluster, Event::NO_CAUSE);
        }
    }

    /// Lets `handle` pass an event to the client `id`, and resumes the workload if that completes a call.
    pub(super) fn handle(
        &mut self,
        world: &mut World<'_>,
        cluster: &Cluster,
        id: ClientId,
        handle: impl FnOnce(&mut Client, &mut World<'_>),
    ) {
        let index = workload_number(id).expect("the client belongs to the workload") as usize - 1;
        let Some((operation, seq)) = self.callers[index].handle(world, handle) else { return };
        let Some(running) = &mut self.running else { return };

        self.has_success |= matches!(operation.outcome, Outcome::Ok { .. });
        running.complete(index, operation);
        self.take_turn(world, cluster, seq);
    }

    /// Passes a node's packet to one of the workload's machines, and resumes the workload.
    pub(super) fn receive(
        &mut self,
        world: &mut World<'_>,
        cluster: &Cluster,
        (from, to): (NodeId, NodeId),
        message: Message,
    ) {
        let Some(running) = &mut self.running else { return };
        let packet = Packet { from, to, body: message.into_inner() };
        self.has_success |= running.receive(world.now(), packet);
        self.take_turn(world, cluster, Event::NO_CAUSE);
    }

    fn take_turn(&mut self, world: &mut World<'_>, cluster: &Cluster, cause: u64) {
        let Some(running) = &mut self.running else { return };
        let view = View {
            now: world.now(),
            members: world.roster().members(),
            is_ending: !world.phases.is_fault_phase(),
        };

        world.instrumentation.begin_workload_turn();
        let progress = world.call_node(WORKLOAD, || running.run(view));
        world.end_turn(cause);
        self.send_packets(world, cluster);

        match progress {
            Ok(Progress::Waiting { wake_at }) => {
                self.schedule_turn(world, wake_at);
                return self.start_calls(world);
            }
            Ok(Progress::Returned(Ok(()))) if self.has_success => {}
            Ok(Progress::Returned(Ok(()))) => {
                let reason = "the workload tested nothing: none of its calls succeeded";
                doubt(world, InconclusiveCause::NothingTested, reason);
            }
            Ok(Progress::Returned(Err(error))) => fail(world, cause, error),
            Ok(Progress::Unsupported(call)) => reject(world, &call),
            Err(panic) => {
                let place = if panic.place.is_empty() {
                    panic.place
                } else {
                    format!(" ({})", panic.place)
                };
                world.keep_backtrace(panic.backtrace);
                fail(world, cause, format!("{}{place}", panic.message));
            }
        }
        self.stop();
    }

    /// Schedules a turn for the workload's next timer, unless an earlier one is pending.
    fn schedule_turn(&mut self, world: &mut World<'_>, wake_at: Option<Nanos>) {
        if let Some(at) = wake_at.map(|at| at.max(world.now() + 1))
            && self.wake_at.is_none_or(|pending| at < pending)
        {
            self.wake_at = Some(at);
            world.schedule(at, WAKE_UP);
        }
    }

    /// Sends the packets of the latest turn, unless the calls are held.
    fn send_packets(&mut self, world: &mut World<'_>, cluster: &Cluster) {
        let Some(running) = &mut self.running else { return };
        for Packet { from, to, body } in running.take_packets() {
            let Some(message) = cluster.to_message(body) else {
                let reason = "it opened a connection, but only a tokio application has ports";
                return reject(world, reason);
            };
            if to > world.nodes() {
                return reject(world, &describe_missing_node("connected to", to));
            }
            if !self.are_calls_held {
                world.send_outside_message(from, to, message);
            }
        }
    }

    /// Starts the next call of each idle client, unless the calls are held.
    fn start_calls(&mut self, world: &mut World<'_>) {
        let Some(running) = self.running.as_mut().filter(|_| !self.are_calls_held) else { return };
        for (index, caller) in self.callers.iter_mut().enumerate() {
            if caller.is_idle()
                && let Some(call) = running.next_call(index)
            {
                if let Some(mistake) = describe_mistake(world, &call) {
                    return reject(world, &mistake);
                }
                world.conclusions.workload_keys.insert(call.op.key().clone());
                caller.call(world, call);
            }
        }
    }

    /// Stops the workload. Returns `false` if it was not running.
    fn stop(&mut self) -> bool {
        let Some(running) = self.running.take() else { return false };

        // Its destructors are the user's code, and come too late to affect the verdict.
        let _ = catch_panic(|| drop(running));
        true
    }
}

/// Returns the reason why a workload must not make `call`, if there is one.
fn describe_mistake(world: &World<'_>, Call { op, node }: &Call) -> Option<String> {
    if let Some(node) = node.filter(|node| !(1..=world.nodes()).contains(node)) {
        return Some(describe_missing_node("called", node));
    }

    // The built-in clients would read a value that is not in their history.
    if !op.is_read() && is_built_in_key(world, op.key()) {
        let key = format_bytes(op.key());
        return Some(format!(
            "it wrote the key {key}, which belongs to the built-in clients; choose another"
        ));
    }
    None
}

fn describe_missing_node(action: &str, node: NodeId) -> String {
    format!("it {action} n{node}, which doesn't exist; choose one of `Client::nodes`")
}

/// Returns whether the built-in clients may use `key`: it is scripted, or looks like `k0` or `end1`.
fn is_built_in_key(world: &World<'_>, key: &Key) -> bool {
    let number = key.strip_prefix(b"k").or(key.strip_prefix(b"end")).unwrap_or_default();
    let is_number = number.iter().any(u8::is_ascii_digit)
        && number.iter().all(|byte| matches!(byte, b'_' | b'0'..=b'9'));
    is_number || world.scenario().workload.script.iter().any(|scripted| scripted.op.key() == key)
}

/// Fails the run with the workload's `message`.
fn fail(world: &mut World<'_>, cause: u64, message: String) {
    let name = ASSERTION.into();
    let event = EventKind::AssertionFailed { node: WORKLOAD, name, message: message.into() };
    world.record(cause, event);
}

/// Aborts the run with a setup error. If that were a violation, shrinking could cause it by removing a node.
fn reject(world: &mut World<'_>, reason: &str) {
    world.conclusions.setup_error = Some(format!("the workload cannot run: {reason}"));
}

fn doubt(world: &mut World<'_>, cause: InconclusiveCause, reason: &str) {
    world.conclusions.workload_doubt = Some(Inconclusive::new(cause, reason));
}

/// The steps at the end of a run. They have no effect without a workload.
impl Simulator<'_> {
    /// Holds the workload's new calls, and makes the calls in flight time out soon, even if they would wait.
    pub(super) fn hold_workload(&mut self) {
        let Some(driver) = &mut self.workload else { return };
        driver.are_calls_held = true;
        driver.callers.iter_mut().for_each(|caller| caller.cut_short(&mut self.world));
    }

    /// Returns a violation if any client has an operation in flight, or has yet to complete a required
    /// one. A workload's call has been cut short by now, and returns long before any deadline.
    pub(super) fn unfinished_operation(&self) -> Option<Violation> {
        let callers = self.workload.iter().flat_map(|driver| &driver.callers);
        let mut clients = self.clients.iter().chain(callers.map(Caller::client));
        clients.find_map(Client::unfinished_operation)
    }

    /// Lets the workload call the recovered cluster, and waits until it has returned.
    pub(super) fn await_workload(&mut self) -> Result<(), Stop> {
        let Some(driver) = &mut self.workload else { return Ok(()) };
        driver.are_calls_held = false;
        driver.start_calls(&mut self.world);

        // A stall is no violation here. If the cluster is to blame, the built-in clients will show that.
        let until = self.world.now().saturating_add(self.patience());
        while self.is_workload_running() && self.world.now() < until {
            self.run_until_check()?;
            if let Some(nodes) = self.nodes_missing_from_quorum() {
                self.heal_nodes(nodes);
            }
        }

        if self.stop_workload() {
            let reason = "the workload did not return, or a task still has one of its clients; both must \
                          end within `limits.recovery-deadline` once `is_ending` is true";
            doubt(&mut self.world, InconclusiveCause::UnfinishedProgram, reason);
        }
        self.hold_workload();
        self.settle(Step::new(AWAIT_WORKLOAD))
    }

    /// Stops a workload that can't make its final calls, because the health checks were cut short with `result`.
    pub(super) fn abandon_workload(&mut self, result: HealthResult) {
        if !self.stop_workload() {
            return;
        }
        self.skip(Step::new(AWAIT_WORKLOAD), describe(result));

        // A run that was cut short for another reason already has a violation or a doubt.
        if result == HealthResult::NoQuorum {
            let reason = format!("the workload could not finish, because {}", describe(result));
            doubt(&mut self.world, InconclusiveCause::UnfinishedProgram, &reason);
        }
    }

    fn is_workload_running(&self) -> bool {
        self.workload.as_ref().is_some_and(|driver| driver.running.is_some())
    }

    /// Stops the workload. Returns `false` if none was running.
    fn stop_workload(&mut self) -> bool {
        self.workload.as_mut().is_some_and(Driver::stop)
    }
}
