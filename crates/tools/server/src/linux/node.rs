//! The [`System`] whose nodes are traced processes.

use std::cell::RefCell;
use std::fmt;
use std::rc::Rc;
use std::sync::Arc;

use squall_system::{
    BootContext, Contract, DiskFailure, Effect, Effects, Halt, HaltReason, Input, MessageSummary,
    Nanos, NodeSet, NodeStatus, Random, Refusal, Reply, Request, StartMode, System, Timer,
};

use super::client::ClientProgram;
use super::fs::{Change, FileSystem};
use super::http::HttpClient;
use super::journal::Record;
use super::kernel::{Kernel, SharedRandom};
use super::log::Log;
use super::net::{Network, Packet};
use super::process::{Exit, Process};
use crate::description::Interface;
use crate::{LOG_TARGET, ServerConfig};

/// The only timer, which is set for the earliest deadline of any thread or connection.
const WAKE: Timer = Timer("wake");

/// A node that runs an unmodified server binary.
pub struct ServerNode {
    /// How long a client waits for a response.
    request_timeout: Nanos,
    kernel: Kernel,
    client: Client,
    phase: Phase,
    /// The monotonic time for which [`WAKE`] is set.
    wake_at: Option<Nanos>,
    /// The packets and replies that have not left the node yet.
    outputs: Vec<Effect<Packet>>,
    /// The outputs that wait for the write-back in flight.
    held: Option<Vec<Effect<Packet>>>,
}

enum Client {
    Http(HttpClient),
    Program(Box<ClientProgram>),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// The process waits until the file system's journal is durable.
    Mounting,
    Running,
    /// The process has been sent `SIGTERM`.
    Stopping,
}

impl System for ServerNode {
    type Config = ServerConfig;
    type Message = Packet;

    fn contract(config: &ServerConfig) -> Contract {
        config.server.contract()
    }

    fn boot(
        config: &ServerConfig,
        boot: BootContext,
        effects: &Effects<Packet>,
    ) -> Result<Self, Halt> {
        let members = match boot.start {
            StartMode::Bootstrap { voters, .. } => voters,
            StartMode::Join => NodeSet::EMPTY,
        };
        let (description, mut random) =
            (config.server.description(), SharedRandom(Rc::new(RefCell::new(boot.random))));
        let launch = config.server.launch(&description.command, boot.id, members);
        let process = Process::start(&launch, boot.now, &mut random).map_err(runner_error)?;
        let (now, mut read_error) = (process.0.clock.read(libc::CLOCK_REALTIME), None);
        let fs = FileSystem::mount(boot.incarnation, now, |path| {
            effects.read(path).unwrap_or_else(|error| {
                read_error = Some(format!("cannot read {path}: {}", error.name()));
                None
            })
        });
        let mut fs = fs.map_err(|error| runner_error(error.into()))?;
        if let Some(detail) = read_error {
            return Err(Halt { reason: HaltReason::DiskFailed, detail });
        } else if boot.has_prior_state && !fs.is_formatted() {
            // An operator would replace such a node instead of restarting it.
            return Err(Halt {
                reason: HaltReason::Corrupt,
                detail: "its disk was lost".to_owned(),
            });
        }
        fs.add_config_files(&launch.files).map_err(|error| runner_error(error.into()))?;
        let mut net = Network::new(boot.id, config.nodes, boot.incarnation);
        let client = match &description.interface {
            Interface::Http(operations) => Client::Http(HttpClient::new(Arc::clone(operations))),
            Interface::Program(command, _) => {
                let launch = config.server.launch(command, boot.id, members);
                let program = ClientProgram::start(&launch, boot.now, &mut net, random.clone());
                Client::Program(Box::new(program.map_err(runner_error)?))
            }
        };
        let log = Log::new(LOG_TARGET, description.roles.clone());
        let mut kernel = Kernel::new(process, fs, net, log, random);
        kernel.start_change(Change::Metadata(Record::Mount));
        effects.submit(0, kernel.take_submission().unwrap_or_default());
        Ok(ServerNode {
            request_timeout: config.request_timeout,
            kernel,
            client,
            phase: Phase::Mounting,
            wake_at: None,
            outputs: Vec::new(),
            held: None,
        })
    }

    fn handle(&mut self, now: Nanos, input: Input<Packet>, effects: &Effects<Packet>) {
        self.kernels().for_each(|kernel| kernel.process.clock.synchronize(now));
        self.kernel.net.advance(self.kernel.now());
        match input {
            Input::Timer(_) => self.wake_at = None,
            Input::Message { from, message } => self.kernel.net.receive(from, message),
            Input::Link { peer, up: false } => self.kernel.net.peer_is_down(peer),
            Input::Request { id, request: Request::Op { op, .. } } => {
                let deadline = self.kernel.now() + self.request_timeout;
                let reply = match &mut self.client {
                    Client::Http(client) => client.send(&mut self.kernel.net, (id, op), deadline),
                    Client::Program(client) => client.send(&mut self.kernel.net, (id, op)),
                };
                self.outputs.extend(reply.map(|reply| Effect::Reply { request: id, reply }));
            }
            Input::Request { id, .. } => effects.reply(id, Reply::Failed(Refusal::Unsupported)),
            Input::Completed { failure, .. } => self.finish_change(failure, effects),
            Input::Stop if self.phase == Phase::Mounting => effects.halt(Halt::stopped()),
            Input::Stop => {
                self.phase = Phase::Stopping;
                let _ = self.kernel.signal(None, libc::SIGTERM);
            }
            Input::Link { .. } | Input::Delivery { .. } | Input::DiskFailed(_) => {}
        }
        // After a pause, the server may act on part of its backlog before it sees the rest.
        if self.phase != Phase::Mounting && self.kernel.random.below(2) == 0 {
            self.kernel.run();
        }
    }

    fn flush(&mut self, _: Nanos, effects: &Effects<Packet>) {
        if self.phase == Phase::Mounting {
            return;
        }
        self.run();
        self.release_outputs(effects);
        if let Some(submission) = self.kernel.take_submission() {
            effects.submit(0, submission);
        }
        if let Some(exit) = self.kernel.exit.clone().filter(|_| self.kernel.is_disk_idle()) {
            return effects.halt(self.halt_for(exit));
        }
        let client = match &self.client {
            Client::Http(client) => client.deadline(),
            Client::Program(client) => client.kernel.deadline(),
        };
        let deadline = self.kernel.deadline().into_iter().chain(client).min();
        // A timer that fires too early is harmless, and cheaper than replacing it on every turn.
        if let Some(deadline) = deadline.filter(|at| self.wake_at.is_none_or(|set| *at < set)) {
            self.wake_at = Some(deadline);
            effects.set_timer(WAKE, self.kernel.process.clock.until(deadline), false);
        }
    }

    fn clock_jumped(&mut self, by: i64) {
        self.kernels().for_each(|kernel| kernel.process.clock.jump(by));
    }

    fn status(&self) -> NodeStatus {
        self.kernel.log.status
    }

    fn summary(packet: &Packet) -> MessageSummary {
        packet.summary()
    }

    fn describe(packet: &Packet, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{packet}")
    }
}

impl ServerNode {
    fn kernels(&mut self) -> impl Iterator<Item = &mut Kernel> {
        let client = match &mut self.client {
            Client::Http(_) => None,
            Client::Program(client) => Some(&mut client.kernel),
        };
        [&mut self.kernel].into_iter().chain(client)
    }

    /// Runs the server and the client until neither sends anything more to the other, and collects
    /// their packets and replies.
    fn run(&mut self) {
        let mut replies = Vec::new();
        loop {
            self.kernel.run();
            let (now, net) = (self.kernel.now(), &mut self.kernel.net);
            let packets = net.packets_received;
            match &mut self.client {
                Client::Http(client) => replies.extend(client.receive(net, now)),
                Client::Program(client) => {
                    client.run(net);
                    match client.receive(net) {
                        Ok(received) => replies.extend(received),
                        Err(failure) => self.kernel.exit = Some(failure),
                    }
                }
            }
            if self.kernel.net.packets_received == packets {
                break;
            }
        }
        let packets = self.kernel.net.outgoing.drain(..);
        self.outputs.extend(packets.map(|(to, message)| Effect::Send {
            to,
            message,
            report: None,
        }));
        self.outputs
            .extend(replies.into_iter().map(|(request, reply)| Effect::Reply { request, reply }));
    }

    /// Lets the outputs leave, once the simulated disk has all stores to shared mappings.
    ///
    /// Killing a process doesn't lose such stores, so they must reach the disk's page cache before
    /// anyone can observe their consequences.
    fn release_outputs(&mut self, effects: &Effects<Packet>) {
        let is_observable = !self.outputs.is_empty() || self.kernel.exit.is_some();
        if is_observable && !self.kernel.fs.mapped().is_empty() {
            if !self.kernel.is_disk_idle() {
                return;
            } else if self.kernel.start_change(Change::WriteBack) {
                self.held = Some(std::mem::take(&mut self.outputs));
                return;
            }
        }
        self.outputs.drain(..).for_each(|output| effects.push(output));
    }

    fn finish_change(&mut self, failure: Option<DiskFailure>, effects: &Effects<Packet>) {
        self.kernel.finish_change(failure.as_ref().map(|failure| failure.error));
        let held = self.held.take();
        match failure {
            // No call can report this failure, as if the process had received `SIGBUS`.
            Some(failure) if held.is_some() || self.phase == Phase::Mounting => {
                effects.halt(Halt::disk_failed(&failure));
            }
            _ if self.phase == Phase::Mounting => self.phase = Phase::Running,
            _ if held.is_some() => {
                held.into_iter().flatten().for_each(|output| effects.push(output))
            }
            // The write-back goes first, because busy threads could keep the disk from ever being
            // idle.
            _ => self.release_outputs(effects),
        }
    }

    fn halt_for(&mut self, exit: Exit) -> Halt {
        let reason = match exit {
            Exit::Unsupported(_) => return runner_error(exit),
            // Many servers report a failure if they are stopped while they start or lack a quorum.
            Exit::Status(0 | 1 | 143) | Exit::Signal(libc::SIGTERM)
                if self.phase == Phase::Stopping =>
            {
                HaltReason::Stopped
            }
            Exit::Status(_) | Exit::Signal(_) => HaltReason::Inconsistent,
        };
        Halt { reason, detail: self.kernel.explain(exit) }
    }
}

/// Returns the halt for a process that Squall cannot run.
fn runner_error(exit: Exit) -> Halt {
    let detail = match exit {
        Exit::Unsupported(problem) => problem,
        Exit::Status(_) | Exit::Signal(_) => {
            "the server exited before its first instruction".to_owned()
        }
    };
    Halt { reason: HaltReason::Unsupported, detail }
}
