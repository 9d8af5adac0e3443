//! The [`System`] whose nodes are traced processes.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddrV4;
use std::rc::Rc;

use squall_linux::volumes::data_directory;
use squall_linux::{Exit, FailedChild, Kernel, Machine, StallPoint, StoppedProcess, WriteBack};
use squall_posix::fs::{FileSystem, is_formatted};
use squall_posix::net::{Network, Packet};
use squall_scenario::ThreadStall;
use squall_simulator::exit::{ExitContext, ExitFacts, Judgment, ProcessFacts, Stage, judge};
use squall_system::diagnostics::format_truncated;
use squall_system::options::MILLISECOND;
use squall_system::{
    AdminRequest, BootContext, ConfigOverrides, Contract, DiskFailure, Effect, Effects, Halt,
    HaltReason, Input, MessageSummary, Nanos, NodeId, NodeSet, NodeStatus, Op, Output, Random,
    Refusal, Reply, Request, RequestId, Response, StartMode, System, Timer,
};
use squall_trace::{EventKind, Excuse, Exemption};

use super::client_program::ClientProgram;
use super::deployment::Deployment;
use super::exit::{is_success, shell_status};
use super::files;
use super::launch::Launch;
use super::log::Log;
use super::requests::{Answer, READINESS_READ, Requests, Wire, as_stale};
use crate::description::{CommandLine, Description, Interface, Start, Subject};
use crate::monitor::Awaited;
use crate::operations::{ChangeKind, MemberChange, escape, table_name};
use crate::template::{MissingFile, Variables};

/// The only timer, which is set for the earliest deadline of any thread or connection.
const WAKE: Timer = Timer("wake");

/// The longest time that a machine takes to boot. Many servers seed their election timeouts from the
/// clock, so nodes that started in the same nanosecond would split the vote forever.
const MAX_BOOT_TIME: Nanos = MILLISECOND;

/// The number of unanswered questions after which a joining node starts anyway. The cluster may need
/// that node before it can answer.
const MAX_QUESTIONS: u32 = 4;

/// The number of times that the pause before another attempt to join can double.
const MAX_DOUBLINGS: u32 = 4;

/// The key whose read shows that a node has joined. Nothing writes it.
const READINESS_KEY: &str = "ready";

/// The length up to which a trial examines a temporary file.
const MAX_EXAMINED_BYTES: u64 = 16 << 20;

/// The lengths at which an error message truncates a response and a value.
const MAX_SHOWN_RESPONSE_BYTES: usize = 300;
const MAX_SHOWN_VALUE_BYTES: usize = 40;

/// A deployment, with the changes that a restart has made for one node.
#[derive(Clone)]
pub(super) struct NodeConfig {
    pub(super) deployment: Rc<Deployment>,
    pub(super) overrides: ConfigOverrides,
}

impl NodeConfig {
    /// Returns the node's alternative of each setting.
    fn settings(&self) -> Vec<String> {
        let config = &self.deployment.config;
        let settings = config.description.settings.iter().zip(&config.settings);
        let own = settings.map(|(setting, common)| {
            setting.alternative(self.overrides.get(&setting.name)).unwrap_or(common)
        });
        own.cloned().collect()
    }
}

/// A node that runs an unmodified server binary.
pub(super) struct ServerNode {
    deployment: Rc<Deployment>,
    id: NodeId,
    /// This node's alternative of each setting.
    settings: Vec<String>,
    is_on_previous_release: bool,
    kernel: Kernel,
    log: Rc<RefCell<Log>>,
    /// The source of the node's own choices, and of the seeds of its kernels.
    random: Box<dyn Random>,
    client: Client,
    phase: Phase,
    /// The node's local time.
    now: Nanos,
    /// This node's view of the membership.
    members: NodeSet,
    joining: Option<Joining>,
    /// The monotonic time of the next read that tests whether the server has joined, if any.
    read_at: Option<Nanos>,
    /// The operations that have not been answered, each with the monotonic time of its start.
    operations: BTreeMap<RequestId, (Op, Nanos)>,
    /// The unanswered requests whose success retires a node.
    retirements: BTreeMap<RequestId, NodeId>,
    /// The monotonic time for which [`WAKE`] is set.
    wake_at: Option<Nanos>,
    /// The packets and replies that have not left the node yet.
    outputs: Vec<Effect<Packet>>,
    /// The outputs that wait for the write-back in flight.
    held: Option<Vec<Effect<Packet>>>,
}

/// The state of a node that has yet to join the cluster. Many servers exit if they can't reach their
/// peers at that stage, so the server is started again, as a service manager would do.
struct Joining {
    /// Whether the server can only start once a peer lists the node as a member.
    needs_admission: bool,
    /// The number of questions to peers since an answer.
    questions: u32,
    /// The number of times that the server has exited.
    exits: u32,
    /// The monotonic time of the next question or start, while the server is not running.
    retry_at: Option<Nanos>,
}

enum Client {
    /// The server has no key-value interface, or its client program has had nothing to do yet.
    None,
    Http(Requests),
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
        let NodeConfig { deployment, overrides } = config;
        let is_new = !is_formatted(&effects.disk());
        let files = mount(deployment, &mut boot, effects, is_new)?;
        if is_new {
            deployment.record_new_disk(boot.id);
        }
        if overrides.get(ConfigOverrides::MEMBERS_KEY).is_some() {
            deployment.begin_recovery(boot.id);
        }

        let mut random = boot.random;
        let log = Log::new(deployment, boot.id, None);
        let machine = Machine {
            id: boot.id,
            user: deployment.config.description.user,
            epoch: deployment.config.calibration.epoch,
            now: 0,
            fs: files,
            net: Network::new(boot.id, 0, 0),
            seed: random.next_u64(),
            observer: log.clone(),
            meter: deployment.meter.clone(),
            mounts: deployment.config.description.clone(),
        };
        let mut kernel = Kernel::new(machine).map_err(runner_error)?;
        kernel.breakpoints.reached = deployment.config.reached_functions.clone();
        kernel.breakpoints.loops = deployment.config.calibration.spin_loops.clone();
        if deployment.config.writes_cores {
            kernel.keep_failed_processes();
        }

        let (members, is_added) = match boot.start {
            StartMode::Bootstrap { voters, .. } => (voters, false),
            StartMode::Join if deployment.config.role_of(boot.id).is_some() => {
                (deployment.config.initial_members, false)
            }
            StartMode::Join if deployment.node(boot.id).is_replacement => {
                (deployment.members.get().union(NodeSet::from_iter([boot.id])), true)
            }
            StartMode::Join => (NodeSet::first_n(boot.id), true),
        };
        let mut node = ServerNode {
            deployment: Rc::clone(deployment),
            id: boot.id,
            settings: config.settings(),
            is_on_previous_release: deployment
                .choose_previous_release(boot.id, overrides.target_release()),
            kernel,
            log,
            random,
            client: Client::None,
            phase: Phase::Mounting,
            now: boot.now,
            members,
            joining: None,
            read_at: None,
            operations: BTreeMap::new(),
            retirements: BTreeMap::new(),
            wake_at: None,
            outputs: Vec::new(),
            held: None,
        };

        if is_new {
            // A replacement has the address of the node that was retired.
            deployment.node(node.id).is_retired = false;
            node.set_up(is_added).map_err(runner_error)?;
        }
        node.connect(boot.incarnation);
        node.start(is_added).map_err(runner_error)?;

        let data = data_directory(&node.kernel.fs);
        let formatting =
            if is_new { node.kernel.fs.format(data, effects.disk()) } else { Ok(Vec::new()) };
        let formatting = formatting.map_err(|error| {
            runner_error(Exit::Unsupported(format!("cannot store the files of `setup`: {error}")))
        })?;
        effects.submit(0, formatting);
        Ok(node)
    }

    fn handle(&mut self, now: Nanos, input: Input<Packet>, effects: &Effects<Packet>) {
        self.now = now;
        self.kernels().for_each(|kernel| kernel.clock.synchronize(now));
        self.kernel.net.advance(self.kernel.now());
        self.update_stall();

        match input {
            Input::Timer(_) => self.wake_at = None,
            Input::Message { from, message } => self.kernel.net.receive(from, message),
            Input::Link { peer, up: false } => self.kernel.net.peer_is_down(peer),
            Input::Request { id, request } => self.start_request(id, request),
            Input::Completed { failure, .. } => self.finish_change(failure, effects),
            Input::Stop if self.phase == Phase::Mounting || self.retry_at().is_some() => {
                effects.halt(Halt::stopped());
            }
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

        // A leader that has removed itself must still deliver the reply.
        let is_idle = self.outputs.is_empty() && self.kernel.is_disk_idle();
        if is_idle && self.deployment.node(self.id).is_retired {
            let detail = "it was switched off after its removal".to_owned();
            return effects.halt(Halt { reason: HaltReason::Removed, detail });
        }

        let guest = self.deployment.node(self.id).guest.take();
        if let Some(program) = guest {
            self.deployment.start_guest(&mut self.kernel, program);
        }

        self.test_readiness();
        self.run();
        self.stop_if_child_has_crashed();
        if let Some(problem) = self.log.borrow_mut().retry_loop.take()
            && self.kernel.exit().is_none()
        {
            self.kernel.abort(Exit::Endless(problem));
        }
        if let Err(exit) = self.continue_recovery().and_then(|()| self.try_to_join()) {
            self.joining = None;
            self.kernel.abort(exit);
        }

        self.update_record();
        if self.deployment.config.writes_cores {
            self.record_processes();
        }

        self.release_outputs(effects);
        if let Some(submission) = self.kernel.take_submission() {
            effects.submit(0, submission);
        }

        if self.kernel.is_disk_idle()
            && self.retry_at().is_none()
            && let Some(exit) = self.kernel.exit().cloned()
        {
            return effects.halt(self.halt_for(exit));
        }

        // A timer that fires too early is harmless, and cheaper than replacing it on every turn.
        if let Some(deadline) = self.deadline()
            && self.wake_at.is_none_or(|set| deadline < set)
        {
            self.wake_at = Some(deadline);
            effects.set_timer(WAKE, self.kernel.clock.until(deadline), false);
        }
    }

    fn clock_jumped(&mut self, by: i64) {
        self.kernels().for_each(|kernel| kernel.clock.jump(by));
    }

    fn status(&self) -> NodeStatus {
        self.log.borrow().status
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
        if let Some(directory) = &self.deployment.config.kept_data {
            // The copy at the node's start has shown that the directory is writable.
            let _ = files::export(&self.kernel.fs, &directory.join(format!("n{}/end", self.id)));
        }

        self.deployment.survey(|usage| {
            usage
                .temporary_files
                .extend(files::temporary_files(&self.kernel.fs, MAX_EXAMINED_BYTES));
        });

        self.deployment.show(|activity| {
            activity.clues.processes.insert(self.id, self.kernel.command_lines());
        });

        self.deployment.node(self.id).is_up = false;
        self.deployment.node(self.id).unusual_spins.clear();
        self.deployment.node(self.id).processes.retain(StoppedProcess::has_exited);

        // The client program outlives the crash, and its sockets are part of the node's network.
        self.kernel.kill_all_processes();
        if let Client::Program(mut client) = std::mem::replace(&mut self.client, Client::None) {
            client.abandon_requests();
            let net = std::mem::replace(&mut self.kernel.net, Network::new(0, 0, 0));
            self.deployment.node(self.id).parked = Some((client, net));
        }
    }
}

/// Creates a node's file system, with the files on its simulated disk unless that `is_new`.
fn mount(
    deployment: &Deployment,
    boot: &mut BootContext,
    effects: &Effects<Packet>,
    is_new: bool,
) -> Result<FileSystem, Halt> {
    let now = deployment.config.calibration.epoch + boot.now;
    let mut files = files::create(boot.random.next_u64(), now);
    if !is_new {
        files.load(data_directory(&files), effects.disk(), now);
    } else if boot.has_prior_state {
        // A node that the operator has replaced has no prior state.
        return Err(Halt { reason: HaltReason::Corrupt, detail: "its disk was lost".to_owned() });
    }

    if let Some(directory) = &deployment.config.kept_data {
        let path = directory.join(format!("n{}/start-{}", boot.id, boot.incarnation));
        files::export(&files, &path).map_err(|error| {
            runner_error(Exit::Unsupported(format!("cannot write {}: {error}", path.display())))
        })?;
    }

    Ok(files)
}

/// Starting the server.
impl ServerNode {
    fn is_joiner(&self, is_added: bool) -> bool {
        let is_founder = self.id == 1 && !self.deployment.node(self.id).is_replacement;
        is_added || self.deployment.config.description.start.forms_by_joining && !is_founder
    }

    fn launch(&self, command: &CommandLine) -> Result<Launch, MissingFile> {
        let subject = Subject { node: self.id, members: self.members, seconds: 0 };
        self.deployment.with_variables(|common| {
            let variables = Variables { settings: &self.settings, ..common };
            self.deployment.config.launch(command, subject, variables)
        })
    }

    /// Returns the commands of this node's release.
    fn commands<'a>(&self, description: &'a Description) -> &'a Start {
        let previous = description.previous_start.as_ref().filter(|_| self.is_on_previous_release);
        previous.unwrap_or(&description.start)
    }

    /// Starts one of the description's commands for this node, with its configuration files.
    fn start_command(&mut self, command: &CommandLine) -> Result<(), Exit> {
        if let Some(problem) = &self.deployment.config.description.missing_release
            && self.is_on_previous_release
        {
            return Err(Exit::Unsupported(problem.clone()));
        }

        let launch = self.launch(command).expect("a node's command contains no file");
        let wall_time = self.kernel.wall_time();
        files::add_config_files(&mut self.kernel.fs, &launch.files, wall_time);
        self.log.borrow_mut().begin_program(self.kernel.now());
        self.report_launch(&launch);
        self.kernel.start(&launch.program)
    }

    fn report_launch(&self, launch: &Launch) {
        let node = self.id;
        for (name, text) in &launch.files {
            let previous =
                self.deployment.node(node).config_files.insert(name.clone(), text.clone());
            if previous.as_ref() != Some(text) {
                let path = format!("{}/{name}", files::CONFIG).into();
                self.deployment.report(EventKind::ConfigFile {
                    node,
                    path,
                    text: text.as_str().into(),
                });
            }
        }

        let program = launch.program.path.display().to_string();
        let command =
            [program].into_iter().chain(launch.program.arguments.iter().cloned()).collect();

        // The description's variables come last, after those that every program gets.
        let described = &self.deployment.config.description.environment;
        let variables = launch.program.environment.iter().rev().take(described.len()).rev();
        let environment = variables.map(|(name, value)| format!("{name}={value}")).collect();

        let role = self.deployment.config.cluster.role_of(node);
        let is_upgradable =
            self.deployment.config.role_of(node).is_none_or(|role| role.previous_command.is_some());
        let release = match is_upgradable {
            true if self.is_on_previous_release => "previous",
            true if self.deployment.config.starts_on_previous() => "current",
            _ => "",
        };
        let role = role.map(|role| role.to_string()).unwrap_or_default().into();
        self.deployment.report(EventKind::Launch {
            node,
            role,
            release: release.into(),
            command,
            environment,
        });
    }

    fn set_up(&mut self, is_added: bool) -> Result<(), Exit> {
        let deployment = Rc::clone(&self.deployment);
        let start = self.commands(&deployment.config.description);
        let setup = match deployment.config.role_of(self.id) {
            Some(role) => &role.setup,
            None if self.is_joiner(is_added) => &start.join_setup,
            None => &start.setup,
        };
        let Some(setup) = setup else { return Ok(()) };

        let text = format!("`setup` to exit on n{}", self.id);
        deployment
            .show(|activity| activity.clues.awaited = vec![Awaited { machine: self.id, text }]);

        self.start_command(setup)?;
        self.kernel.run_to_completion().map_err(|exit| {
            Exit::Unsupported(format!("`setup` failed: {}", self.kernel.explain(exit)))
        })?;

        self.kernel.clock.reset()?;
        Ok(())
    }

    /// Connects the machine to the network, to its client and to the operator.
    fn connect(&mut self, incarnation: u64) {
        let config = &self.deployment.config;
        let mut record = self.deployment.node(self.id);
        record.boots += 1;
        self.deployment.show(|activity| activity.clues.record_boot(self.id));
        record.processes.clear();
        record.is_up = true;
        record.is_listening = false;
        record.is_in_recovery_tool = false;
        record.has_logged_ready = false;
        record.stall = None;

        let kernel = &mut self.kernel;
        kernel.net = Network::new(self.id, config.nodes, incarnation).with_operator();
        if let Some((mut client, mut net)) = record.parked.take() {
            // The node has one timer for the deadlines of both kernels.
            kernel.clock.continue_from(&mut client.kernel.clock, self.now);
            net.restart(incarnation);
            kernel.net = net;
            self.client = Client::Program(client);
        } else if let Interface::Http(_) = config.description.interface
            && config.port_of(self.id).is_some()
        {
            let wire = Wire { deployment: Rc::clone(&self.deployment), node: self.id };
            self.client = Client::Http(Requests::new(wire));
        }
        if config.survey.is_none() {
            kernel.net.choose_short_transfers(self.random.next_u64());
        }
        kernel.net.reset_after = config.options.reset_after;

        kernel.clock.synchronize(self.now);
        kernel.clock.advance(self.random.below(MAX_BOOT_TIME));

        let needs_read = config.needs_first_read(self.id);
        self.read_at = (needs_read && !record.has_served).then(|| kernel.now());
    }

    fn start(&mut self, is_added: bool) -> Result<(), Exit> {
        let deployment = Rc::clone(&self.deployment);
        let config = &deployment.config;
        if let Some(role) = config.role_of(self.id) {
            let previous = role.previous_command.as_ref().filter(|_| self.is_on_previous_release);
            return self.start_command(previous.unwrap_or(&role.command));
        }

        let start = self.commands(&config.description);
        let is_recovering = deployment.node(self.id).is_recovering;
        if let Some(recover) = start.recover.as_ref().filter(|_| is_recovering) {
            self.members = NodeSet::from_iter([self.id]);
            deployment.node(self.id).is_in_recovery_tool = start.recover_setup.is_some();
            return self.start_command(start.recover_setup.as_ref().unwrap_or(recover));
        }

        let is_empty = self.kernel.fs.is_empty(data_directory(&self.kernel.fs));

        let record = self.deployment.node(self.id);
        let restart = start.restart.as_ref().filter(|_| record.has_been_ready && !is_empty);
        // A voter behind another role never gets an operation to serve.
        let trusts_readiness = config.defines_readiness(self.id) || !config.serves_clients(self.id);
        let has_joined = record.has_served || record.has_been_ready && trusts_readiness;
        drop(record);

        let is_joiner = self.is_joiner(is_added);
        if is_joiner && !has_joined && restart.is_none() {
            let can_ask = matches!(&self.client, Client::Http(client) if client.can_list_members());
            let needs_admission = is_added && can_ask && !config.description.joins_automatically;

            // For a moment, a peer may still list the member that this node replaces.
            let ask_at = match deployment.node(self.id).is_replacement {
                true => self.kernel.now() + config.description.election_timeout,
                false => 0,
            };
            let retry_at = (needs_admission && is_empty).then_some(ask_at);
            self.joining = Some(Joining { needs_admission, questions: 0, exits: 0, retry_at });
            if retry_at.is_some() {
                return Ok(());
            }
        }

        self.start_command(restart.unwrap_or(if is_joiner { &start.join } else { &start.first }))
    }

    /// Starts the server once `recover-setup` has succeeded. A failure counts as the server's own.
    fn continue_recovery(&mut self) -> Result<(), Exit> {
        let deployment = Rc::clone(&self.deployment);
        let has_succeeded = deployment.node(self.id).is_in_recovery_tool
            && matches!(self.kernel.exit(), Some(Exit::Status(0)));
        if !has_succeeded || self.phase != Phase::Running {
            return Ok(());
        }

        deployment.node(self.id).is_in_recovery_tool = false;
        let recover = self.commands(&deployment.config.description).recover.as_ref();
        self.start_command(recover.expect("`recover-setup` implies `recover`"))
    }

    fn retry_at(&self) -> Option<Nanos> {
        self.joining.as_ref()?.retry_at
    }

    /// Starts the server of a joining node if it is not running and may start.
    fn try_to_join(&mut self) -> Result<(), Exit> {
        let Some(mut joining) = self.joining.take() else { return Ok(()) };
        let description = std::sync::Arc::clone(&self.deployment.config.description);
        let timeout = description.election_timeout;
        let now = self.kernel.now();

        if let Some(exit) = self.kernel.exit().cloned()
            && joining.retry_at.is_none()
            && self.kernel.is_disk_idle()
        {
            let has_joined =
                self.log.borrow().status.role.is_some() || self.deployment.node(self.id).has_served;
            if has_joined || self.phase != Phase::Running {
                return Ok(());
            }
            let facts = self.exit_facts(&exit, Stage::Joining, 0);
            if judge(facts, ExitContext::default()) != Judgment::Excused(Exemption::JoinRetry) {
                return Ok(());
            }

            let detail = self.kernel.explain(exit.clone());
            self.deployment.report(self.exit_event(&exit, &detail));
            self.excuse(Exemption::JoinRetry, &detail);
            joining.retry_at = Some(now + (timeout << joining.exits.min(MAX_DOUBLINGS)));
            joining.exits += 1;
        }

        if self.may_start(&mut joining, now) {
            self.members.insert(self.id);
            joining.questions = 0;
            joining.retry_at = None;
            self.start_command(&self.commands(&description).join)?;
        }

        self.joining = Some(joining);
        self.collect_packets();
        Ok(())
    }

    /// Returns whether the server of a joining node may start. If the node still has to be admitted,
    /// this also asks a peer for the members when the next question is due.
    fn may_start(&mut self, joining: &mut Joining, now: Nanos) -> bool {
        let Some(retry_at) = joining.retry_at else { return false };
        let is_due = retry_at <= now;
        let client = match &mut self.client {
            Client::Http(client) if joining.needs_admission => client,
            _ => return is_due,
        };

        if let Some(members) = client.members.take() {
            self.members = members;
            joining.questions = 0;
            if members.contains(self.id) {
                return true;
            }
        }

        if is_due {
            let config = &self.deployment.config;
            let timeout = config.description.election_timeout;

            // Any possible member but this one. After a recovery, only the survivor could answer.
            let nodes = config.cluster.raft_nodes();
            let others = self.members.difference(NodeSet::from_iter([self.id]));
            let peer = match others.iter().collect::<Vec<_>>()[..] {
                [survivor] if self.deployment.node(self.id).is_replacement => survivor,
                _ => (self.id + self.random.below(nodes - 1)) % nodes + 1,
            };
            let deadline = now + config.request_timeout.max(timeout);
            client.ask_for_members(&mut self.kernel.net, peer, deadline);
            joining.retry_at = Some(now + timeout);
            joining.questions += 1;
        }

        joining.questions > MAX_QUESTIONS
    }

    /// Reads a key from time to time, until the server has performed an operation.
    fn test_readiness(&mut self) {
        let now = self.kernel.now();
        if self.read_at.is_some_and(|at| at <= now) {
            self.read_at = Some(now + self.deployment.config.description.election_timeout);
            if self.deployment.node(self.id).is_listening {
                self.perform(READINESS_READ, Op::Get { key: READINESS_KEY.into() });
            }
        }
    }

    /// Records the processes of which a core file can be written until the node's next turn.
    fn record_processes(&mut self) {
        let kernel = &mut self.kernel;
        let processes = &mut self.deployment.node(self.id).processes;

        // The node halts only when its disk is idle, which may be some turns after the exit.
        processes.retain(|process| process.has_exited() && kernel.exit().is_some());
        processes.extend(kernel.take_stopped_processes());
    }

    fn update_record(&mut self) {
        let usual = &self.deployment.config.calibration.usual_spins;
        let mut spins = self.kernel.spins();
        spins.retain(|spin| !usual.contains(&spin.function));
        self.deployment.node(self.id).unusual_spins = spins;

        let mut record = self.deployment.node(self.id);
        record.is_waiting_to_join = self.retry_at().is_some();
        if record.is_listening || record.is_in_recovery_tool {
            return;
        }

        let net = &mut self.kernel.net;
        record.is_listening = match self.deployment.config.port_of(self.id) {
            None => {
                let mut bound = net.listeners.addresses().chain(net.datagrams.addresses());
                record.has_logged_ready || bound.next().is_some()
            }
            Some(port) => net.listeners.route(SocketAddrV4::new(net.address(), port)).is_some(),
        };
    }
}

/// Serving requests.
impl ServerNode {
    fn start_request(&mut self, id: RequestId, request: Request) {
        let change = match request {
            Request::Op { op, .. } => return self.perform(id, op),
            Request::Admin(_) if self.deployment.config.role_of(self.id).is_some() => {
                return self
                    .answer_at_once(id, Some(Reply::Failed(Refusal::NotLeader { hint: 0 })));
            }
            Request::Admin(AdminRequest::Reconfigure { changes, .. }) => match changes[..] {
                [change] => self.deployment.request_change(change),
                _ => None,
            },
            Request::Admin(AdminRequest::Transfer { .. }) | Request::OpenSession => None,
        };

        if let Some(MemberChange { node, kind: ChangeKind::Remove }) = change
            && self.deployment.config.description.joins_automatically
        {
            self.retirements.insert(id, node);
        }

        self.start_client(id);
        let deadline = self.kernel.now() + self.deployment.config.request_timeout;
        let reply = match (&mut self.client, change) {
            (_, None) => Some(Reply::Failed(Refusal::Unsupported)),
            (Client::None, _) => Some(Reply::Failed(Refusal::Stopping)),
            (Client::Http(client), Some(change)) => {
                return client.change(&mut self.kernel.net, id, change, deadline);
            }
            (Client::Program(client), Some(change)) => client.change(id, change),
        };
        self.answer_at_once(id, reply);
    }

    fn perform(&mut self, id: RequestId, op: Op) {
        if let Some(value) = op.value() {
            let mut writes = self.deployment.writes.borrow_mut();
            writes.entry((op.key().clone(), value.clone())).or_default().unrefused += 1;
        }
        self.deployment.requests.update(|count| count + 1);
        self.operations.insert(id, (op.clone(), self.kernel.now()));

        self.start_client(id);
        let deadline = self.kernel.now() + self.deployment.config.request_timeout;
        let reply = match &mut self.client {
            Client::None => Some(Reply::Failed(Refusal::Stopping)),
            Client::Http(client) => return client.perform(&mut self.kernel.net, id, op, deadline),
            Client::Program(client) => client.perform(id, op),
        };
        self.answer_at_once(id, reply);
    }

    /// Starts the client program for the request `id`, if it is not running and can start.
    fn start_client(&mut self, id: RequestId) {
        let (Client::None, Interface::Program(command, _)) =
            (&self.client, &self.deployment.config.description.interface)
        else {
            return;
        };

        let wire = Wire { deployment: Rc::clone(&self.deployment), node: self.id };
        let launch = match self.launch(command) {
            Ok(launch) => launch,
            Err(missing) => return wire.response(id, format_args!("({missing})")),
        };

        match ClientProgram::start(wire, &launch, self.now, self.random.next_u64()) {
            Ok(program) => self.client = Client::Program(Box::new(program)),
            Err(exit) => self.fail_setup(exit.to_string()),
        }
    }

    fn fail_setup(&mut self, problem: String) {
        self.joining = None;
        self.kernel.abort(Exit::Unsupported(problem));
    }

    fn answer_at_once(&mut self, id: RequestId, reply: Option<Reply>) {
        if let Some(reply) = reply {
            self.answer(Answer { id, reply, response: String::new() });
        }
    }

    fn answer(&mut self, Answer { id, mut reply, response }: Answer) {
        if let (Some(node), Reply::Ok { .. }) = (self.retirements.remove(&id), &reply) {
            self.deployment.node(node).is_retired = true;
        }

        if let Some((op, started_at)) = self.operations.remove(&id) {
            if let Reply::Ok { .. } = reply {
                self.deployment.node(self.id).has_served = true;
                self.deployment.node(self.id).is_recovering = false;
                self.read_at = None;
                if !op.is_read() {
                    self.log.borrow_mut().record_work(started_at);
                }
            }

            if let Err(problem) = self.audit(&op, &reply, &response) {
                return self.fail_setup(problem);
            }

            if op.is_read() && self.deployment.config.description.has_stale_reads() {
                reply = as_stale(reply);
                let detail = "the description says that reads may be stale";
                self.deployment.excuse_once(Excuse::new(Exemption::StaleReads, [], detail));
            }
        }

        if id != READINESS_READ {
            self.outputs.push(Effect::Reply { request: id, reply });
        }
    }

    /// Fails if a read has returned a value that every attempt to write was refused. It is the
    /// description, and not the server, that has promised that such a write has no effect.
    fn audit(&self, op: &Op, reply: &Reply, response: &str) -> Result<(), String> {
        let mut writes = self.deployment.writes.borrow_mut();
        match (op.value(), reply) {
            (Some(value), Reply::Failed(_)) => {
                let record = writes.entry((op.key().clone(), value.clone())).or_default();
                record.unrefused = record.unrefused.saturating_sub(1);
                if !response.is_empty() {
                    let response = format_truncated(response.trim_end(), MAX_SHOWN_RESPONSE_BYTES);
                    record.refusal = format!("{} was answered with `{response}`", table_name(op));
                }
            }
            (_, Reply::Ok { response: Response::Output(Output::Value(Some(value))), .. }) => {
                if let Some(record) = writes.get(&(op.key().clone(), value.clone()))
                    && record.unrefused == 0
                    && !record.refusal.is_empty()
                {
                    let remedy = match self.client {
                        Client::Program(_) => "The client program must report this as `info`",
                        Client::None | Client::Http(_) => "Remove this response from `refused`",
                    };
                    let value = format_truncated(escape(value), MAX_SHOWN_VALUE_BYTES);
                    let refusal = &record.refusal;
                    return Err(format!(
                        "a {refusal}, which counts as a refusal, but its value `{value}` has been \
                         read. {remedy}, because it does not guarantee that a write has no effect"
                    ));
                }
            }
            _ => {}
        }
        Ok(())
    }
}

/// Running the machine.
impl ServerNode {
    fn kernels(&mut self) -> impl Iterator<Item = &mut Kernel> {
        let client = match &mut self.client {
            Client::None | Client::Http(_) => None,
            Client::Program(client) => Some(&mut client.kernel),
        };
        [&mut self.kernel].into_iter().chain(client)
    }

    /// Tells the kernel if a `thread-stall` fault has started or ended.
    fn update_stall(&mut self) {
        let stall = &self.deployment.node(self.id).stall;
        if self.log.borrow().stall == *stall {
            return;
        }

        self.log.borrow_mut().stall.clone_from(stall);
        self.kernel.set_stall(stall.as_ref().map(|stall| {
            let point = match stall.function.as_deref() {
                None => StallPoint::FileOperation,
                Some(ThreadStall::ANY_FUNCTION) => StallPoint::SampledFunction(stall.seed),
                Some(name) => StallPoint::Function(name.to_owned()),
            };
            (point, stall.call)
        }));
    }

    /// Returns the monotonic time at which the node next has something to do.
    fn deadline(&self) -> Option<Nanos> {
        let client = match &self.client {
            Client::None => None,
            Client::Http(client) => client.deadline(),
            Client::Program(client) => client.kernel.deadline(),
        };
        let deadlines = [self.kernel.deadline(), client, self.retry_at(), self.read_at];
        let spin_ends = self.kernel.spins().into_iter().map(|spin| spin.ends_at);
        deadlines.into_iter().flatten().chain(spin_ends).min()
    }

    /// Runs the server and the client until neither sends anything more to the other, and collects
    /// their packets and replies.
    fn run(&mut self) {
        let mut answers = Vec::new();
        loop {
            self.kernel.run();

            let now = self.kernel.now();
            let net = &mut self.kernel.net;
            let packets = net.packets_received;
            match &mut self.client {
                Client::None => {}
                Client::Http(client) => answers.extend(client.receive(net, now)),
                Client::Program(client) => {
                    client.run(net);
                    match client.receive() {
                        Ok(received) => answers.extend(received),
                        Err(failure) => self.fail_setup(failure.to_string()),
                    }
                }
            }

            if self.kernel.net.packets_received == packets {
                break;
            }
        }

        self.collect_packets();
        for answer in answers {
            self.answer(answer);
        }
    }

    fn collect_packets(&mut self) {
        let packets = self.kernel.net.outgoing.drain(..);
        self.outputs.extend(packets.map(|(to, message)| Effect::Send {
            to,
            message,
            report: None,
        }));
    }

    /// Lets the outputs leave, once the simulated disk has all stores to shared mappings.
    ///
    /// Killing a process doesn't lose such stores, so they must reach the disk's page cache before
    /// anyone can observe their consequences.
    fn release_outputs(&mut self, effects: &Effects<Packet>) {
        let is_observable = !self.outputs.is_empty() || self.kernel.exit().is_some();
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
                self.kernel.abort(Exit::Unsupported(problem));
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
}

/// Reporting an exit.
impl ServerNode {
    /// Collects the evidence about the exit of a process that has existed since `started_at`.
    fn exit_facts(&self, exit: &Exit, stage: Stage, started_at: Nanos) -> ExitFacts {
        let config = &self.deployment.config;
        let mut log = self.log.borrow_mut();
        let words = log.last_words(exit, started_at, self.kernel.now());
        let status = shell_status(exit);

        ExitFacts {
            reason: words.reason(exit, self.kernel.fatal_fault().is_some()),
            names_disk_error: log.has_disk_error && words.names_disk_error(),
            process: Some(ProcessFacts {
                stage,
                status: if is_success(status) { 0 } else { status },
                is_usual_stop_status: config.survey.is_some()
                    || config.calibration.stop_statuses.contains(&status),
                is_declared: words.is_among(&config.description.expected_exits, exit),
                claims_removal: log.claims_removal(),
            }),
        }
    }

    fn excuse(&self, exemption: Exemption, detail: &str) {
        let detail = format!("on n{}, {detail}", self.id);
        self.deployment.report(Excuse::new(exemption, [self.id], detail).into());
    }

    /// Returns the event that names an unexpected exit.
    fn exit_event(&self, exit: &Exit, detail: &str) -> EventKind {
        let words = self.log.borrow_mut().signature(self.kernel.now());
        let summary = match (exit, self.kernel.fatal_fault(), words) {
            (Exit::Endless(_), ..) => "endless-loop".to_owned(),
            (Exit::OutOfMemory(_), ..) => "out-of-memory".to_owned(),
            // Nothing announces a hardware fault, so the last lines don't explain it.
            (_, Some(signal), _) => format!("signal-{signal}"),
            (_, None, Some(words)) => words,
            (Exit::Signal(signal), None, None) => format!("signal-{signal}"),
            (Exit::Status(_) | Exit::Unsupported(_), None, None) => "exit".to_owned(),
        };

        EventKind::ProgramExit {
            node: self.id,
            program: "".into(),
            succeeded: false,
            summary: summary.into(),
            detail: detail.into(),
        }
    }

    /// Treats the crash or panic of any process as the server's own. Otherwise, a script or a master
    /// process that restarts its child would hide it.
    fn stop_if_child_has_crashed(&mut self) {
        let Some(FailedChild { exit, started_at }) = self.kernel.take_failed_child() else {
            return;
        };
        if self.kernel.exit().is_some() {
            return;
        }

        let record = self.deployment.node(self.id);
        let has_started = record.is_listening || record.has_been_ready;
        let stage = if has_started { Stage::Child } else { Stage::EarlyChild };
        drop(record);

        match judge(self.exit_facts(&exit, stage, started_at), ExitContext::default()) {
            Judgment::Finished => {}
            Judgment::Excused(exemption @ Exemption::EarlyChildCrash) => {
                self.kernel.forget_fatal_fault();
                self.excuse(exemption, "a child process crashed before the server first listened");
            }
            _ => self.kernel.abort(exit),
        }
    }

    /// Returns the halt for a server's end, and gives the simulator the evidence to judge it.
    fn halt_for(&mut self, exit: Exit) -> Halt {
        if let Exit::Unsupported(_) = exit {
            return runner_error(exit);
        }

        // Parking a goroutine relies on details of Go's runtime, so Squall may have broken that.
        let words = self.log.borrow_mut().last_words(&exit, 0, self.kernel.now());
        if self.kernel.has_parked_goroutine() && words.is_go_runtime_failure() {
            let detail = self.kernel.explain(exit);
            let problem = format!("a stall at a function may have broken Go's runtime: {detail}");
            return runner_error(Exit::Unsupported(problem));
        }

        let stage = if self.phase == Phase::Stopping { Stage::Stopping } else { Stage::Running };
        let facts = self.exit_facts(&exit, stage, 0);

        // A trial accepts a stop with any status, and records it for later runs.
        self.deployment.survey(|usage| {
            if judge(facts, ExitContext::default()) == Judgment::Excused(Exemption::FailedStop) {
                usage.stop_statuses.insert(shell_status(&exit));
            }
        });

        let mut detail = self.kernel.explain(exit.clone());
        if matches!(facts.reason, HaltReason::Crashed | HaltReason::Aborted) {
            let logged = self.log.borrow().top_frame(self.kernel.now());
            if let Some(function) = logged.as_deref().or(self.kernel.crash_site()) {
                detail += &format!(" (top frame: `{function}`)");
            }
        }
        self.deployment.reporter.explain_halt(self.id, facts, self.exit_event(&exit, &detail));
        Halt { reason: facts.reason, detail }
    }
}

/// Returns the halt for a process that Squall cannot run.
fn runner_error(exit: impl Into<Exit>) -> Halt {
    let exit = exit.into();
    let detail = match exit.is_imposed() {
        true => exit.to_string(),
        false => "the server exited before its first instruction".to_owned(),
    };
    Halt { reason: HaltReason::Unsupported, detail }
}
