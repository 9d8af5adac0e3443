//! The [`System`] whose nodes are traced processes.
//!
//! [`ServerNode`] receives the simulator's inputs, and gives each job to one of its modules:
//!
//! * [`machine`] holds the kernel, and starts the description's commands on it.
//! * [`startup`] decides which command to start, and [`joining`] when to start it again.
//! * [`service`] passes requests to the server, and turns its responses into replies.
//! * [`outbox`] holds packets and replies back until they may be observed.
//! * [`halt`] collects the evidence about an exit.
//! * [`network`] keeps the TCP stack running while the server is down.

mod halt;
mod joining;
mod machine;
mod network;
mod outbox;
mod service;
mod startup;

use std::fmt;
use std::rc::Rc;

use squall_linux::{Exit, Kernel};
use squall_posix::fs::is_formatted;
use squall_posix::net::{Network, Packet};
use squall_system::late_thread::LateThread;
use squall_system::options::MILLISECOND;
use squall_system::server_contract::NetworkStack;
use squall_system::{
    BootContext, ConfigOverrides, Contract, DiskFailure, Effects, Halt, HaltReason, Input,
    MessageSummary, Nanos, NodeId, NodeStatus, System, Timer,
};

use self::halt::runner_error;
use self::machine::{NodeMachine, Phase};
use self::network::{ParkedStack, ParkedStacks};
use self::service::{ParkedClients, Service};
use super::deployment::Deployment;

/// The only timer, which is set for the node's earliest [deadline](ServerNode::deadline).
const WAKE: Timer = Timer("wake");

/// The longest time that a machine takes to boot. Many servers seed their election timeouts from the
/// clock, so nodes that started in the same nanosecond would split the vote forever.
const MAX_BOOT_TIME: Nanos = MILLISECOND;

/// The state that the nodes share, with the changes that a restart has made for one of them.
#[derive(Clone)]
pub(super) struct NodeConfig {
    deployment: Rc<Deployment>,
    parked: ParkedClients,
    stacks: ParkedStacks,
    overrides: ConfigOverrides,
}

impl NodeConfig {
    pub(super) fn new(deployment: Rc<Deployment>) -> Self {
        NodeConfig {
            deployment,
            parked: Rc::default(),
            stacks: ParkedStacks::default(),
            overrides: ConfigOverrides::default(),
        }
    }
}

/// A node that runs an unmodified server binary, from one boot until it crashes or halts.
pub(super) struct ServerNode {
    machine: NodeMachine,
    service: Service,
    stacks: ParkedStacks,
    /// The packets that the simulator has given back, because the server ends before they leave.
    unsent: Vec<(NodeId, Packet)>,
    /// The monotonic time for which [`WAKE`] is set.
    wake_at: Option<Nanos>,
}

impl System for ServerNode {
    type Config = NodeConfig;
    type Message = Packet;

    fn contract(config: &NodeConfig) -> Contract {
        config.deployment.config.contract
    }

    fn apply_overrides(config: &NodeConfig, overrides: &ConfigOverrides) -> NodeConfig {
        NodeConfig { overrides: overrides.clone(), ..config.clone() }
    }

    fn boot(
        config: &NodeConfig,
        mut boot: BootContext,
        effects: &Effects<Packet>,
    ) -> Result<Self, Halt> {
        // Refuse to start if the disk was lost. A replacement differs in that it has no prior state.
        let NodeConfig { deployment, parked, stacks, overrides } = config;
        let is_new = !is_formatted(&effects.disk());
        if is_new && boot.has_prior_state {
            let detail = "its disk was lost".to_owned();
            return Err(Halt { reason: HaltReason::Corrupt, detail });
        }

        // Load the files. An empty disk or a forced recovery voids the node's earlier progress.
        let files = machine::mount(deployment, &mut boot, effects, is_new).map_err(runner_error)?;
        if is_new {
            deployment.record_new_disk(boot.id);
        }
        if overrides.get(ConfigOverrides::MEMBERS_KEY).is_some() {
            deployment.begin_recovery(boot.id);
        }

        // Create the machine, which has no processes yet.
        let entry = startup::Entry::of(deployment, &boot);
        let machine = NodeMachine::new(deployment, overrides, boot, files).map_err(runner_error)?;
        let service = Service::new(Rc::clone(parked));
        let mut node = ServerNode {
            machine,
            service,
            stacks: stacks.clone(),
            unsent: Vec::new(),
            wake_at: None,
        };

        // Prepare a new node's files while it has no network, and then start the server.
        if is_new {
            startup::set_up(&mut node.machine, entry).map_err(runner_error)?;
        }
        node.connect();
        startup::start(&mut node.machine, &node.service, entry).map_err(runner_error)?;

        // Format a new disk. The server only runs once this submission, even if empty, has completed.
        if is_new {
            node.machine.format_disk(effects).map_err(runner_error)?;
        } else {
            effects.submit(0, Vec::new());
        }
        Ok(node)
    }

    fn handle(&mut self, now: Nanos, input: Input<Packet>, effects: &Effects<Packet>) {
        // Catch up with the time, and with any change of the thread stall.
        for kernel in self.kernels() {
            kernel.clock.synchronize(now);
        }
        let machine = &mut self.machine;
        machine.now = now;
        machine.kernel.net.advance(machine.kernel.now());
        machine.deployment.node(machine.id).stall.apply(&mut machine.kernel);

        // Deliver the input. The threads only react to it in `flush`.
        match input {
            Input::Timer(_) => self.wake_at = None,
            Input::Message { from, message } => machine.kernel.net.receive(from, message),
            Input::Request { id, request } => self.service.start_request(machine, id, request),
            Input::Completed { token, failure } => self.finish_submission(token, failure, effects),
            Input::Stop => self.stop(effects),
            Input::Link { .. } | Input::Delivery { .. } | Input::DiskFailed(_) => {}
        }
    }

    fn share_late_thread(&mut self, late_thread: LateThread) {
        self.machine.kernel.late_thread = late_thread;
    }

    fn flush(&mut self, _: Nanos, effects: &Effects<Packet>) {
        let machine = &mut self.machine;
        if machine.phase == Phase::Mounting {
            return;
        }

        // Switch off a retired node once it is idle. A leader that has removed itself must still
        // deliver the reply.
        let is_idle = machine.outbox.is_empty() && machine.kernel.is_disk_idle();
        if is_idle && machine.deployment.membership().is_retired(machine.id) {
            let detail = "it was switched off after its removal".to_owned();
            return effects.halt(Halt { reason: HaltReason::Removed, detail });
        }

        // Run the programs, including a command of the user and a test read if those are due.
        machine.start_pending_guest();
        self.service.test_readiness(machine);
        self.service.run(machine);
        if let Err(halt) = machine.report_raft_events(effects) {
            return effects.halt(halt::mention_exit(machine, halt));
        }

        // Deal with the failures that don't end the main process.
        halt::stop_if_child_has_crashed(machine);
        halt::stop_if_retrying_endlessly(machine);
        halt::report_thread_panics(machine, machine.kernel.now());
        machine.log.borrow_mut().check_unfinished_line(machine.kernel.now());

        // Start the server if it has been waiting, and let the operator see the node's progress.
        if let Err(exit) = self.start_server_if_due() {
            self.machine.give_up(exit);
        }
        let machine = &mut self.machine;
        machine.update_record();

        // Pass the packets, replies and disk operations on to the simulator.
        machine.outbox.release(&mut machine.kernel, effects);
        for submission in machine.kernel.take_submissions() {
            effects.submit(submission.token, submission.effects);
            machine.report_unmapped_files();
        }

        // Halt if the server has exited for good, once its last writes have completed.
        if machine.kernel.is_disk_idle()
            && !machine.lifecycle().is_waiting_to_join()
            && let Some(exit) = machine.kernel.exit().cloned()
        {
            return effects.halt(halt::halt_for(machine, exit));
        }

        // Schedule the next turn. A timer that fires too early is harmless, and cheaper than
        // replacing it on every turn.
        if let Some(deadline) = self.deadline()
            && self.wake_at.is_none_or(|wake_at| deadline < wake_at)
        {
            self.wake_at = Some(deadline);
            effects.set_timer(WAKE, self.machine.kernel.clock.until(deadline), false);
        }
    }

    fn clock_jumped(&mut self, _: i64) {
        let epoch = self.machine.deployment.epoch_of(self.machine.id);
        for kernel in self.kernels() {
            kernel.set_epoch(epoch);
        }
    }

    fn leave_network_stack(
        &mut self,
        unsent: Vec<(NodeId, Packet)>,
    ) -> Option<Box<dyn NetworkStack<Packet>>> {
        self.unsent = unsent;
        Some(Box::new(ParkedStack { stacks: self.stacks.clone(), node: self.machine.id }))
    }

    fn status(&self) -> NodeStatus {
        self.machine.log.borrow().status
    }

    fn summary(packet: &Packet) -> MessageSummary {
        packet.summary()
    }

    fn describe(packet: &Packet, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{packet}")
    }
}

impl ServerNode {
    /// Connects the machine to the operator, to the network and to its client.
    fn connect(&mut self) {
        let machine = &mut self.machine;
        let deployment = Rc::clone(&machine.deployment);
        let config = &deployment.config;

        // Show the operator that the node is up.
        machine.record().record_boot();
        deployment.show(|activity| activity.clues.record_boot(machine.id));

        // Set up the network, which may still be finishing the connections of an earlier boot.
        machine.kernel.net = self.stacks.take(&deployment, machine.id);
        self.service.connect(machine);
        if config.survey.is_none() {
            machine.kernel.net.choose_short_transfers(machine.random.next_u64());
        }
        machine.kernel.net.reset_after = config.options.reset_after;

        // Let the boot take a random time.
        machine.kernel.clock.synchronize(machine.now);
        machine.kernel.clock.advance(machine.random.below(MAX_BOOT_TIME));

        // Begin the test reads, if the node's readiness depends on them.
        if config.needs_first_read(machine.id) {
            machine.record().readiness.schedule_read(machine.kernel.now());
        }
    }

    /// Starts the server after `recover-setup`, or for an attempt to join.
    fn start_server_if_due(&mut self) -> Result<(), Exit> {
        startup::continue_recovery(&mut self.machine)?;
        joining::advance(&mut self.machine, &mut self.service)
    }

    /// Requests a graceful stop, or halts at once if the server is not running.
    fn stop(&mut self, effects: &Effects<Packet>) {
        let machine = &mut self.machine;
        if machine.phase == Phase::Mounting || machine.lifecycle().is_waiting_to_join() {
            return effects.halt(Halt::stopped());
        }

        // Older errors don't explain the coming exit, unless the disk has already caused a shutdown.
        if machine.log.borrow().disk_error_at.is_none() {
            machine.log.borrow_mut().record_work(machine.kernel.now());
        }

        machine.phase = Phase::Stopping;
        machine.kernel.request_stop();
    }

    /// Handles the completion of the disk operations that were submitted with `token`.
    fn finish_submission(
        &mut self,
        token: u64,
        failure: Option<DiskFailure>,
        effects: &Effects<Packet>,
    ) {
        // The first submission is that of the boot, and no system call could report its failure.
        let machine = &mut self.machine;
        if machine.phase == Phase::Mounting {
            match failure {
                Some(failure) => effects.halt(Halt::disk_failed(&failure)),
                None => machine.phase = Phase::Running,
            }
            return;
        }

        // All later ones come from the kernel, and outputs may have been waiting for them.
        machine.kernel.finish_submission(token, failure.clone());
        machine.outbox.finish_submission(&mut machine.kernel, token, failure, effects);
    }

    /// Returns the server's kernel, and that of the client program if there is one.
    fn kernels(&mut self) -> impl Iterator<Item = &mut Kernel> {
        [&mut self.machine.kernel].into_iter().chain(self.service.client_kernel())
    }

    /// Returns the monotonic time of the node's next turn.
    fn deadline(&self) -> Option<Nanos> {
        let kernel = &self.machine.kernel;
        let retry_at = self.machine.lifecycle().retry_at();
        let read_at = self.machine.record().readiness.read_at();
        let spin_end = kernel.spins().iter().map(|spin| spin.ends_at).min();
        let log_at = self.machine.log.borrow().deadline();

        let deadlines =
            [kernel.deadline(), self.service.deadline(), retry_at, read_at, spin_end, log_at];
        deadlines.into_iter().flatten().min()
    }
}

impl Drop for ServerNode {
    fn drop(&mut self) {
        halt::report_thread_panics(&self.machine, Nanos::MAX);
        self.machine.log.borrow_mut().check_unfinished_line(Nanos::MAX);

        // Find the packets that are still on the node, before the kill adds its own.
        let machine = &mut self.machine;
        machine.outbox.collect_packets(&mut machine.kernel.net);
        self.unsent.extend(machine.outbox.take_packets());

        machine.shut_down();
        self.service.park(machine);

        // Leave the stack running, without the writes that came too late.
        let mut net = std::mem::replace(&mut machine.kernel.net, Network::new(0, 0, 0));
        for (peer, packet) in self.unsent.drain(..) {
            net.withdraw(peer, packet);
        }
        self.stacks.park(machine.id, net);
    }
}
