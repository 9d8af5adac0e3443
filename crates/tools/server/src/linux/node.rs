//! The [`System`] whose nodes are traced processes.

use std::cell::RefCell;
use std::fmt;
use std::rc::Rc;
use std::sync::Arc;

use squall_posix::fs::{FileSystem, is_formatted};
use squall_posix::net::{Network, Packet};
use squall_system::options::MILLISECOND;
use squall_system::{
    AdminRequest, BootContext, ConfChange, Contract, DiskFailure, Effect, Effects, Halt,
    HaltReason, Input, MessageSummary, Nanos, NodeId, NodeSet, NodeStatus, Random, Refusal, Reply,
    Request, RequestId, StartMode, System, Timer,
};

use super::client::ClientProgram;
use super::clock::{Clock, EPOCH};
use super::disk::WriteBack;
use super::fs;
use super::http::HttpClient;
use super::kernel::{Kernel, SharedRandom};
use super::log::Log;
use super::process::Exit;
use crate::description::Interface;
use crate::operations::MemberChange;
use crate::{LOG_TARGET, ServerConfig};

/// The only timer, which is set for the earliest deadline of any thread or connection.
const WAKE: Timer = Timer("wake");

/// The longest time that a machine takes to boot. Many servers seed their election timeouts from the
/// clock, so nodes that started in the same nanosecond would split the vote forever.
const MAX_BOOT_TIME: Nanos = MILLISECOND;

/// The number of unanswered questions after which a joining node starts anyway. The cluster may need
/// that node before it can answer.
const MAX_QUESTIONS: u32 = 4;

/// A node that runs an unmodified server binary.
pub struct ServerNode {
    config: ServerConfig,
    id: NodeId,
    kernel: Kernel,
    client: Client,
    phase: Phase,
    /// For a node that must be a member before its server can start, the monotonic time at which it
    /// may next ask a peer whether it is one.
    ask_at: Option<Nanos>,
    /// The members as far as this node knows, and the number of its questions since an answer.
    members: (NodeSet, u32),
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
    /// The process waits until a new disk has been formatted.
    Mounting,
    Running,
    /// The process has been sent `SIGTERM`.
    Stopping,
}

impl System for ServerNode {
    type Config = ServerConfig;
    type Message = Packet;

    fn contract(config: &ServerConfig) -> Contract {
        config.contract()
    }

    fn boot(
        config: &ServerConfig,
        mut boot: BootContext,
        effects: &Effects<Packet>,
    ) -> Result<Self, Halt> {
        let description = config.server.description();
        let (command, members) = match boot.start {
            StartMode::Bootstrap { voters, .. } => (&description.command, voters),
            StartMode::Join => (&description.join, NodeSet::first_n(boot.id)),
        };
        let is_new = !is_formatted(&effects.disk());
        let mut files = mount(config, &mut boot, effects, is_new)?;
        let launch = |command| config.server.launch(command, boot.id, members);
        let server = launch(command);
        let random = SharedRandom(Rc::new(RefCell::new(boot.random)));
        fs::add_config_files(&mut files, &server.files, EPOCH + boot.now);
        let new_network = || Network::new(boot.id, config.nodes, boot.incarnation);
        let mut log = Log::new(LOG_TARGET);
        log.roles = description.roles.clone();
        let setup = description.setup.as_ref().filter(|_| is_new).map(launch);
        let mut kernel =
            Kernel::new(0, files, new_network(), log, random.clone()).map_err(runner_error)?;
        if let Some(setup) = setup {
            kernel.start(&setup).map_err(runner_error)?;
            kernel.run_to_completion().map_err(|exit| {
                runner_error(Exit::Unsupported(format!("`setup` failed: {}", kernel.explain(exit))))
            })?;
            kernel.net = new_network();
            kernel.clock = Clock::new(0).map_err(runner_error)?;
        }
        kernel.clock.synchronize(boot.now);
        kernel.clock.advance(kernel.random.below(MAX_BOOT_TIME));
        kernel.start(&server).map_err(runner_error)?;
        kernel.net.choose_short_transfers(kernel.random.next_u64());
        kernel.net.reset_after = config.options.reset_after;
        let client = match &description.interface {
            Interface::Http(operations) => {
                Client::Http(HttpClient::new(Arc::clone(operations), boot.id))
            }
            Interface::Program(command, _) => {
                let program = ClientProgram::start(&launch(command), boot.now, random);
                Client::Program(Box::new(program.map_err(runner_error)?))
            }
        };
        let can_ask = matches!(&client, Client::Http(client) if client.can_list_members());
        let ask_at = (can_ask && matches!(boot.start, StartMode::Join)).then_some(0);
        let data = fs::data_directory(&kernel.fs);
        if ask_at.is_some() && kernel.fs.is_empty(data) {
            kernel.exit = Some(Exit::Status(0));
        }
        let formatting =
            if is_new { kernel.fs.format(data, effects.disk()) } else { Ok(Vec::new()) };
        let formatting = formatting.map_err(|error| {
            runner_error(Exit::Unsupported(format!("cannot store the files of `setup`: {error}")))
        })?;
        effects.submit(0, formatting);
        Ok(ServerNode {
            config: config.clone(),
            id: boot.id,
            kernel,
            client,
            phase: Phase::Mounting,
            ask_at,
            members: (members, 0),
            wake_at: None,
            outputs: Vec::new(),
            held: None,
        })
    }

    fn handle(&mut self, now: Nanos, input: Input<Packet>, effects: &Effects<Packet>) {
        self.kernels().for_each(|kernel| kernel.clock.synchronize(now));
        self.kernel.net.advance(self.kernel.now());
        match input {
            Input::Timer(_) => self.wake_at = None,
            Input::Message { from, message } => self.kernel.net.receive(from, message),
            Input::Link { peer, up: false } => self.kernel.net.peer_is_down(peer),
            Input::Request { id, request } => {
                let reply = self.start_request(id, request);
                self.outputs.extend(reply.map(|reply| Effect::Reply { request: id, reply }));
            }
            Input::Completed { failure, .. } => self.finish_change(failure, effects),
            Input::Stop if self.phase == Phase::Mounting => effects.halt(Halt::stopped()),
            Input::Stop => {
                self.phase = Phase::Stopping;
                self.kernel.request_stop();
            }
            Input::Link { .. } | Input::Delivery { .. } | Input::DiskFailed(_) => {}
        }
    }

    fn flush(&mut self, _: Nanos, effects: &Effects<Packet>) {
        if self.phase == Phase::Mounting {
            return;
        }
        self.run();
        if self.is_waiting_to_join() {
            if let Err(exit) = self.try_to_join() {
                self.kernel.exit = Some(exit);
            }
            self.run();
        }
        self.release_outputs(effects);
        if let Some(submission) = self.kernel.take_submission() {
            effects.submit(0, submission);
        }
        let ask_at = self.ask_at.filter(|_| self.is_waiting_to_join());
        if let Some(exit) =
            self.kernel.exit.clone().filter(|_| self.kernel.is_disk_idle() && ask_at.is_none())
        {
            return effects.halt(self.halt_for(exit));
        }
        let client = match &self.client {
            Client::Http(client) => client.deadline(),
            Client::Program(client) => client.kernel.deadline(),
        };
        let deadline = self.kernel.deadline().into_iter().chain(client).chain(ask_at).min();
        // A timer that fires too early is harmless, and cheaper than replacing it on every turn.
        if let Some(deadline) = deadline.filter(|at| self.wake_at.is_none_or(|set| *at < set)) {
            self.wake_at = Some(deadline);
            effects.set_timer(WAKE, self.kernel.clock.until(deadline), false);
        }
    }

    fn clock_jumped(&mut self, by: i64) {
        self.kernels().for_each(|kernel| kernel.clock.jump(by));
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

impl Drop for ServerNode {
    fn drop(&mut self) {
        if let Some(directory) = &self.config.kept_data {
            // The copy at the node's start has shown that the directory is writable.
            let _ = fs::export(&self.kernel.fs, &directory.join(format!("n{}/end", self.id)));
        }
    }
}

/// Creates a node's file system, with the files on its simulated disk unless that `is_new`.
fn mount(
    config: &ServerConfig,
    boot: &mut BootContext,
    effects: &Effects<Packet>,
    is_new: bool,
) -> Result<FileSystem, Halt> {
    let now = EPOCH + boot.now;
    let mut files = fs::create(boot.random.next_u64(), now);
    if !is_new {
        files.load(fs::data_directory(&files), effects.disk(), now);
    } else if boot.has_prior_state {
        // An operator would replace such a node instead of restarting it.
        return Err(Halt { reason: HaltReason::Corrupt, detail: "its disk was lost".to_owned() });
    }
    if let Some(directory) = &config.kept_data {
        let path = directory.join(format!("n{}/start-{}", boot.id, boot.incarnation));
        fs::export(&files, &path).map_err(|error| {
            runner_error(Exit::Unsupported(format!("cannot write {}: {error}", path.display())))
        })?;
    }
    Ok(files)
}

impl ServerNode {
    /// Passes a request to the client. Returns the reply if there is an immediate one.
    fn start_request(&mut self, id: RequestId, request: Request) -> Option<Reply> {
        let (deadline, net) =
            (self.kernel.now() + self.config.request_timeout, &mut self.kernel.net);
        let change = match &request {
            Request::Admin(AdminRequest::Reconfigure { changes, .. }) => match changes[..] {
                [ConfChange::AddVoter(node)] => Some(MemberChange { node, adds: true }),
                [ConfChange::Remove(node)] => Some(MemberChange { node, adds: false }),
                _ => None,
            },
            _ => None,
        };
        match (&mut self.client, request, change) {
            (Client::Http(client), Request::Op { op, .. }, _) => {
                client.perform(net, (id, op), deadline)
            }
            (Client::Http(client), _, Some(change)) => client.change(net, (id, change), deadline),
            (Client::Program(client), Request::Op { op, .. }, _) => {
                return client.perform(id, op);
            }
            (Client::Program(client), _, Some(change)) => return client.change(id, change),
            _ => return Some(Reply::Failed(Refusal::Unsupported)),
        }
        None
    }

    fn was_removed(&self) -> bool {
        let pattern = self.config.server.description().removal.as_ref();
        pattern.is_some_and(|pattern| self.kernel.log.contains(pattern))
    }

    /// Returns whether the node is to join the cluster, and its server has not started yet or has
    /// exited before it had a role. Many servers do that if they can't reach their peers.
    fn is_waiting_to_join(&self) -> bool {
        self.ask_at.is_some()
            && matches!(self.kernel.exit, Some(Exit::Status(_)))
            && self.phase == Phase::Running
            && self.kernel.is_disk_idle()
            && self.kernel.log.status.role.is_none()
            && !self.was_removed()
    }

    /// Starts the server if a peer has listed this node as a member, and otherwise asks a peer.
    fn try_to_join(&mut self) -> Result<(), Exit> {
        let (Client::Http(client), kernel) = (&mut self.client, &mut self.kernel) else {
            return Ok(());
        };
        let (server, now) = (&self.config.server, kernel.now());
        let answer = client.members.take();
        self.members = answer.map_or(self.members, |members| (members, 0));
        if answer.is_some_and(|members| members.contains(self.id)) || self.members.1 > MAX_QUESTIONS
        {
            self.members.0.insert(self.id);
            self.members.1 = 0;
            let launch = server.launch(&server.description().join, self.id, self.members.0);
            let wall_time = kernel.wall_time();
            fs::add_config_files(&mut kernel.fs, &launch.files, wall_time);
            kernel.start(&launch)?;
        } else if self.ask_at.is_some_and(|at| at <= now) {
            let timeout = server.description().election_timeout;
            let peer =
                (self.id + kernel.random.below(self.config.nodes - 1)) % self.config.nodes + 1;
            client.ask_for_members(
                &mut kernel.net,
                peer,
                now + self.config.request_timeout.max(timeout),
            );
            (self.ask_at, self.members.1) = (Some(now + timeout), self.members.1 + 1);
        }
        Ok(())
    }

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
                    match client.receive() {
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
        if !is_observable || self.held.is_some() {
            return;
        }
        match self.kernel.write_back_mappings() {
            Ok(WriteBack::Complete) => {
                self.outputs.drain(..).for_each(|output| effects.push(output))
            }
            Ok(WriteBack::Started) => self.held = Some(std::mem::take(&mut self.outputs)),
            Ok(WriteBack::Blocked) => {}
            Err(error) => {
                let problem = format!("cannot read a memory map of the server: {error}");
                self.kernel.exit = Some(Exit::Unsupported(problem));
            }
        }
    }

    fn finish_change(&mut self, failure: Option<DiskFailure>, effects: &Effects<Packet>) {
        if self.phase != Phase::Mounting {
            self.kernel
                .finish_change(failure.as_ref().map_or(Ok(()), |failure| Err(failure.error)));
        }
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
            Exit::Status(_) if self.was_removed() => HaltReason::Removed,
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
fn runner_error(exit: impl Into<Exit>) -> Halt {
    let detail = match exit.into() {
        Exit::Unsupported(problem) => problem,
        Exit::Status(_) | Exit::Signal(_) => {
            "the server exited before its first instruction".to_owned()
        }
    };
    Halt { reason: HaltReason::Unsupported, detail }
}
