//! A node's simulated machine, on which the description's commands run.

use std::cell::{RefCell, RefMut};
use std::net::SocketAddrV4;
use std::rc::Rc;

use squall_linux::volumes::data_directory;
use squall_linux::{Exit, Kernel};
use squall_posix::fs::FileSystem;
use squall_posix::net::Packet;
use squall_system::{
    BootContext, ConfigOverrides, Effect, Effects, Halt, Nanos, NodeId, NodeSet, Random, StartMode,
};
use squall_trace::EventKind;

use super::outbox::Outbox;
use crate::description::{CommandLine, Description, Start, Subject};
use crate::exec::EXEC_RESPONSE_TIME;
use crate::runner::deployment::lifecycle::{Lifecycle, Release};
use crate::runner::deployment::readiness::Milestone;
use crate::runner::deployment::{Deployment, NodeRecord};
use crate::runner::output::log::Log;
use crate::runner::programs::binaries::Binaries;
use crate::runner::programs::files;
use crate::runner::programs::launch::Launch;
use crate::template::{MissingFile, Variables};

/// The length up to which a trial examines a temporary file.
const MAX_EXAMINED_BYTES: u64 = 16 << 20;

/// The kernel of one boot of a node, with the values that its commands are filled in with.
pub(super) struct NodeMachine {
    pub(super) deployment: Rc<Deployment>,
    pub(super) id: NodeId,
    pub(super) kernel: Kernel,
    pub(super) log: Rc<RefCell<Log>>,
    pub(super) outbox: Outbox,
    pub(super) phase: Phase,
    /// The source of the node's own choices, and of the seeds of its kernels.
    pub(super) random: Box<dyn Random>,
    /// The node's local time, which drifts but never jumps.
    pub(super) now: Nanos,
    pub(super) release: Release,
    /// The nodes that the next command names as the members.
    pub(super) listed_members: NodeSet,
    /// This node's alternative of each setting.
    settings: Vec<String>,
}

/// The phase of one boot, whichever program the machine runs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    /// The processes wait for the boot's disk operations, which format a new disk.
    Mounting,
    Running,
    /// The program has been sent a request to stop.
    Stopping,
}

impl NodeMachine {
    pub(super) fn new(
        deployment: &Rc<Deployment>,
        overrides: &ConfigOverrides,
        mut boot: BootContext,
        files: FileSystem,
    ) -> Result<Self, Exit> {
        // Create a kernel that reports to the node's log, and can't reach any peer yet.
        let config = &deployment.config;
        let log = Log::new(deployment, boot.id, None);
        let seed = boot.random.next_u64();
        let mut kernel = deployment.new_kernel(boot.id, 0, files, seed, log.clone())?;

        // Apply the options that tune and observe the server's threads.
        kernel.timer_slack = config.description.timer_slack;
        kernel.breakpoints.reached = config.reached_functions.clone();
        if config.writes_cores {
            kernel.keep_failed_processes();
        }

        // Use the run's settings, with this node's overrides from a restart.
        let mut settings = Vec::new();
        for (setting, common) in config.description.settings.iter().zip(&config.settings) {
            let changed = setting.alternative(overrides.get(&setting.name));
            settings.push(changed.unwrap_or(common).clone());
        }

        Ok(NodeMachine {
            deployment: Rc::clone(deployment),
            id: boot.id,
            kernel,
            log,
            outbox: Outbox::default(),
            phase: Phase::Mounting,
            now: boot.now,
            release: deployment.choose_release(boot.id, overrides.target_release()),
            listed_members: presumed_members(deployment, &boot),
            random: boot.random,
            settings,
        })
    }

    /// Returns the node's record. It must be dropped before a program runs, because the log uses it.
    pub(super) fn record(&self) -> RefMut<'_, NodeRecord> {
        self.deployment.node(self.id)
    }

    pub(super) fn lifecycle(&self) -> Lifecycle {
        self.record().lifecycle
    }

    /// Returns the monotonic time at which a client abandons a request that it sends now.
    pub(super) fn request_deadline(&self) -> Nanos {
        let config = &self.deployment.config;

        // The final checks must not blame the server for an impatient client.
        let least = if self.now < config.faults_until { 0 } else { config.calibration.timescale };
        self.kernel.now() + config.request_timeout.max(least)
    }

    pub(super) fn has(&self, milestone: Milestone) -> bool {
        self.record().readiness.has(milestone)
    }

    pub(super) fn has_data(&self) -> bool {
        !self.kernel.fs.is_empty(data_directory(&self.kernel.fs))
    }

    /// Submits the operations that store the data directory on an empty disk.
    pub(super) fn format_disk(&mut self, effects: &Effects<Packet>) -> Result<(), Exit> {
        let data = data_directory(&self.kernel.fs);
        let operations = self.kernel.fs.format(data, effects.disk()).map_err(|error| {
            Exit::Unsupported(format!("cannot store the files of `setup`: {error}"))
        })?;
        effects.submit(0, operations);
        Ok(())
    }

    /// Returns the voters' commands for this node's release.
    pub(super) fn commands<'a>(&self, description: &'a Description) -> &'a Start {
        match (self.release, &description.previous_start) {
            (Release::Previous, Some(previous)) => previous,
            _ => &description.start,
        }
    }

    /// Fills in the placeholders of `command` for this node.
    pub(super) fn fill(&self, command: &CommandLine) -> Result<Launch, MissingFile> {
        let subject = Subject::new(self.id, self.listed_members);
        self.deployment.with_variables(|common| {
            let variables = Variables { settings: &self.settings, ..common };
            self.deployment.config.launch(command, subject, variables)
        })
    }

    /// Starts one of the description's commands as the machine's main process.
    pub(super) fn start_command(&mut self, command: &CommandLine) -> Result<(), Exit> {
        // The previous release only has to be installed once a node needs it.
        if let Some(problem) = &self.deployment.config.description.missing_release
            && self.release == Release::Previous
        {
            return Err(Exit::Unsupported(problem.clone()));
        }

        // Write the configuration files.
        let launch = self.fill(command).expect("a node's command contains no file");
        let wall_time = self.kernel.wall_time();
        files::add_config_files(&mut self.kernel.fs, &launch.files, wall_time);

        // Close the previous program's output, and record the new one before it starts.
        self.log.borrow_mut().begin_program(self.kernel.now());
        self.report_config_files(&launch);
        self.report_launch(&launch);
        self.kernel.start(&launch.program)
    }

    /// Reports the configuration files that have changed since the node's previous command.
    fn report_config_files(&self, launch: &Launch) {
        for (name, text) in &launch.files {
            let previous = self.record().config_files.insert(name.clone(), text.clone());
            if previous.as_ref() != Some(text) {
                self.deployment.report(EventKind::ConfigFile {
                    node: self.id,
                    path: format!("{}/{name}", files::CONFIG).into(),
                    text: text.as_str().into(),
                });
            }
        }
    }

    /// Reports a program's command line and environment, with the node's tier and release.
    fn report_launch(&self, Launch { program, .. }: &Launch) {
        let config = &self.deployment.config;
        let mut command = vec![program.path.display().to_string()];
        command.extend_from_slice(&program.arguments);

        // Show only the description's variables, which follow the common ones.
        let common = program.environment.len() - config.description.environment.len();
        let described = &program.environment[common..];
        let environment = described.iter().map(|(name, value)| format!("{name}={value}")).collect();

        // Name the release only if the node takes part in an upgrade or a downgrade.
        let release = match (config.tier_of(self.id), self.release) {
            (Some(tier), _) if tier.previous_command.is_none() => "",
            (_, Release::Previous) => "previous",
            (_, Release::Current) if config.starts_on_previous() => "current",
            (_, Release::Current) => "",
        };

        let tier = config.cluster.tier_of(self.id).map(|tier| tier.to_string());
        let dumps_stacks =
            tier.is_none() && Binaries::open(&config.calibration.binaries).dumps_stacks();
        self.deployment.report(EventKind::Launch {
            node: self.id,
            tier: tier.unwrap_or_default().into(),
            release: release.into(),
            command,
            environment,
            dumps_stacks,
        });
    }

    /// Starts the user's command, if the operator has left it for this node.
    pub(super) fn start_pending_guest(&mut self) {
        let guest = self.record().guest.take();
        if let Some(program) = guest {
            self.deployment.start_guest(&mut self.kernel, program);
        }
    }

    /// Passes the server's new Raft events to the simulator. Fails if a line was invalid, but the
    /// events before that line are still checked.
    pub(super) fn report_raft_events(&self, effects: &Effects<Packet>) -> Result<(), Halt> {
        let stream = &mut self.log.borrow_mut().raft_events;
        let (events, halt) = stream.end_turn(self.outbox.has_data_for_peer());
        for event in events {
            effects.push(Effect::RaftEvent(event));
        }
        halt.map_or(Ok(()), Err)
    }

    /// Stops the machine with `exit`, without another attempt to join.
    pub(super) fn give_up(&mut self, exit: Exit) {
        self.record().lifecycle.stop_joining();
        self.kernel.abort(exit);
    }

    /// Updates the node's record at the end of a turn.
    pub(super) fn update_record(&mut self) {
        // Record the spins that the trial hasn't seen, because the final checks wait for them.
        let usual = &self.deployment.config.calibration.usual_spins;
        let mut spins = self.kernel.spins();
        spins.retain(|spin| !usual.contains(&spin.function));
        self.record().unusual_spins = spins;

        // Notice when the server first listens. The sockets of `recover-setup` don't count.
        if !self.has(Milestone::Listened)
            && self.lifecycle() != Lifecycle::RecoverySetup
            && self.is_listening()
        {
            self.record().readiness.record(Milestone::Listened);

            let port = self.deployment.config.port_of(self.id);
            let lines = self.kernel.command_lines_of_listening_children(port);
            self.record().server_command_lines.extend(lines);
        }

        // Record the processes of which a core file can be written until the next turn. After an exit,
        // failed processes are kept, because the node may only halt some turns later.
        if self.deployment.config.writes_cores {
            let processes = &mut self.deployment.node(self.id).processes;
            processes.retain(|process| process.has_exited() && self.kernel.exit().is_some());
            processes.extend(self.kernel.take_stopped_processes());
        }
    }

    /// Returns whether the server listens on its port. If the description names none, any port or the
    /// `ready` line counts.
    fn is_listening(&mut self) -> bool {
        let has_logged_ready = self.has(Milestone::LoggedReady);
        let net = &mut self.kernel.net;
        match self.deployment.config.port_of(self.id) {
            Some(port) => net.listeners.route(SocketAddrV4::new(net.address(), port)).is_some(),
            None => {
                let mut bound = net.listeners.addresses().chain(net.datagrams.addresses());
                has_logged_ready || bound.next().is_some()
            }
        }
    }

    /// Reports the files that a damaged server has unmapped, because it can't read those unnoticed any more.
    pub(super) fn report_unmapped_files(&mut self) {
        if self.deployment.reporter.is_damaged() {
            for path in self.kernel.take_unmapped_files() {
                self.deployment.report(EventKind::Unmap { node: self.id, path });
            }
        }
    }

    /// Saves the evidence that would be lost with the machine, and kills its processes.
    pub(super) fn shut_down(&mut self) {
        // Copy the data for `--keep-data`. The copy at the boot has shown that this is possible.
        if let Some(directory) = &self.deployment.config.kept_data {
            let _ = files::export(&self.kernel.fs, &directory.join(format!("n{}/end", self.id)));
        }

        // Keep the temporary files and the command lines, with which a trial explains mistakes.
        self.deployment.survey(|usage| {
            let files = files::temporary_files(&self.kernel.fs, MAX_EXAMINED_BYTES);
            usage.temporary_files.extend(files);
        });
        self.deployment.show(|activity| {
            activity.clues.processes.insert(self.id, self.kernel.command_lines());
        });

        self.take_stacks();
        self.record().record_shutdown();
        self.kernel.kill_all_processes();
    }

    /// Asks the server for its stacks, if the run has ended with a stall and its runtime has any.
    fn take_stacks(&mut self) {
        let config = &self.deployment.config;
        let Some(stacks) = config.stacks.as_ref().filter(|stacks| stacks.borrow().are_due()) else {
            return;
        };
        if config.tier_of(self.id).is_some()
            || !Binaries::open(&config.calibration.binaries).dumps_stacks()
        {
            return;
        }

        // The simulation is over, so the machine runs on its own until the server has had its time.
        self.log.borrow_mut().stack_dump = Some(Vec::new());
        self.kernel.request_stacks();
        let mut now = self.now;
        while self.kernel.exit().is_none() && now < self.now + EXEC_RESPONSE_TIME {
            self.kernel.clock.synchronize(now);
            self.kernel.net.advance(self.kernel.now());
            self.kernel.run();

            let Some(deadline) = self.kernel.deadline() else { break };
            now = now.saturating_add(self.kernel.clock.until(deadline).max(1));
        }
        stacks
            .borrow_mut()
            .add(self.id, self.log.borrow().stack_dump.as_deref().unwrap_or_default());
    }
}

/// Creates a node's file system, with the files on its simulated disk unless that `is_new`.
pub(super) fn mount(
    deployment: &Deployment,
    boot: &mut BootContext,
    effects: &Effects<Packet>,
    is_new: bool,
) -> Result<FileSystem, Exit> {
    let now = deployment.epoch_of(boot.id) + boot.now;
    let mut files = files::create(boot.random.next_u64(), now);
    if !is_new {
        files.load(data_directory(&files), effects.disk(), now);
    }

    // Copy the data for `--keep-data`, as the server will find it.
    if let Some(directory) = &deployment.config.kept_data {
        let path = directory.join(format!("n{}/start-{}", boot.id, boot.incarnation));
        if let Err(error) = files::export(&files, &path) {
            return Err(Exit::Unsupported(format!("cannot write {}: {error}", path.display())));
        }
    }
    Ok(files)
}

/// Returns the members that a node's commands name, unless a peer lists different ones.
fn presumed_members(deployment: &Deployment, boot: &BootContext) -> NodeSet {
    let config = &deployment.config;
    let membership = deployment.membership();
    match boot.start {
        StartMode::Bootstrap { voters, .. } => voters,
        StartMode::Join if config.tier_of(boot.id).is_some() => config.initial_members,
        StartMode::Join if membership.is_replacement(boot.id) => {
            membership.members().union(NodeSet::from_iter([boot.id]))
        }
        StartMode::Join => NodeSet::first_n(boot.id),
    }
}
