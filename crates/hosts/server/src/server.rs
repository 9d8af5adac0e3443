//! A server, and its configuration for one scenario.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use squall_scenario::{Fault, FaultDistribution, Plan, Scenario};
use squall_simulator::{RunReport, UnsupportedFeature};
use squall_system::options::{OptionKind, OptionValue, SECOND};
use squall_system::{
    Contract, CrashModel, LinkContract, Nanos, NodeId, NodeSet, PortableSettings, RestartContract,
    SettingsSupport, Support, system_options,
};
use squall_trace::{Event, EventKind, UnknownCause, Verdict};

use crate::Error;
use crate::description::{CommandLine, Description, Subject};
use crate::findings::{Findings, Survey};
use crate::template::{MissingFile, Template, Variables};

/// The file to which the Antithesis SDKs write the results of assertions.
pub(crate) const ASSERTIONS_PATH: &str = "/dev/assertions";

/// The environment of every program apart from `PATH`, unless the description overrides it.
const ENVIRONMENT: [(&str, &str); 3] = [
    ("ANTITHESIS_SDK_LOCAL_OUTPUT", ASSERTIONS_PATH),
    ("HOME", "/squall/data"),
    ("TMPDIR", "/tmp"),
];

/// The checks that need no Raft events, and thus apply to a server.
const CHECKS: [&str; 6] =
    ["linearizable", "durability", "sut", "liveness", "recovery", "assertion"];

system_options! {
    /// The settings of the simulated kernel.
    pub struct KernelOptions {
        /// Whether a new, renamed or removed name is only certain to survive a power failure once
        /// its directory has been synced, as POSIX allows. Otherwise, the rules of ext4 apply.
        pub strict_names: bool = false, OptionKind::Flag;
        /// The time after which a TCP connection with unacknowledged data is reset, as by a
        /// firewall that has lost its state. 0 means never.
        pub reset_after: u64 = 0, OptionKind::Duration(0);
    }
}

/// A core file of one of a server's processes.
#[derive(Clone, Debug)]
pub struct CoreFile {
    /// The path of the core file.
    pub path: PathBuf,
    /// The path of the program that the process runs.
    pub program: PathBuf,
}

/// A server binary with its description. It is cheap to clone.
#[derive(Clone)]
pub struct Server {
    pub(crate) description: Arc<Description>,
    pub(crate) findings: Arc<Findings>,
}

impl Server {
    /// Reads a description, and finds the programs that it names. Call
    /// [`try_out`](Self::try_out) on the result before testing it.
    ///
    /// # Errors
    ///
    /// Returns an error if the file cannot be read, if it is invalid, or if a program doesn't exist.
    pub fn load(path: &Path) -> Result<Self, Error> {
        let description = Description::load(path)?;
        let findings = Findings::assumed(&description);
        Ok(Server { description: Arc::new(description), findings: Arc::new(findings) })
    }

    /// Returns the server's name, which is that of its description without the extension.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.description.name
    }

    /// Returns a checksum of the programs and other files that the trial has used, and one of the
    /// description. A run can only be replayed with the same version.
    #[must_use]
    pub fn version(&self) -> String {
        let text = crc32fast::hash(self.description.text.as_bytes());
        format!("{:08x}-{text:08x}", self.findings.checksum)
    }

    /// Returns the trial's remarks, for example on system calls that Squall doesn't simulate.
    pub fn notes(&self) -> impl Iterator<Item = &str> {
        self.findings.notes.iter().map(String::as_str)
    }

    /// Returns the faults that the server tolerates in a scenario, and the operations it supports.
    #[must_use]
    pub fn contract(&self, scenario: &Scenario) -> Contract {
        let description = &self.description;
        let KernelOptions { strict_names, .. } = scenario.node_settings().options();
        Contract {
            link: LinkContract::DATAGRAMS,
            restart: RestartContract::Durable,
            crash_model: if strict_names { CrashModel::Posix } else { CrashModel::Ext4 },
            allows_rejoining: false,
            min_voters: description.min_nodes,
            stops_on_disk_error: true,
            capabilities: description.capabilities(),
            settings: SettingsSupport {
                election_timeout: Support::Fixed(description.election_timeout),
                options: description.options,
                ..SettingsSupport::UNKNOWN
            },
            ..Contract::MINIMAL
        }
    }

    /// Checks that a scenario only uses nodes and tasks that this server has.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Scenario`] otherwise.
    pub fn check_scenario(&self, scenario: &Scenario) -> Result<(), Error> {
        let error = |problem| Err(Error::Scenario { name: self.name().to_owned(), problem });
        if self.description.is_single_node && scenario.cluster.total_nodes() > 1 {
            return error("it is `single-node`, so set `cluster.nodes = 1`".to_owned());
        }
        let scripted = scenario.faults.iter().filter_map(|planned| match &planned.fault {
            Fault::Task(task) => Some(&task.name),
            _ => None,
        });
        let random = scenario.swarm.iter().filter_map(|generator| match &generator.fault {
            FaultDistribution::Task { name, .. } => Some(name),
            _ => None,
        });
        let tasks = &self.description.actions.tasks;
        match scripted.chain(random).find(|name| !tasks.contains_key(*name)) {
            Some(name) => error(format!("its description has no [tasks.{name}]")),
            None => Ok(()),
        }
    }

    /// Runs a plan, and passes every event to `observer`.
    ///
    /// With `kept_data`, each node copies its data directory there: to `n1/start-0`, `n1/start-1`
    /// and so on whenever it starts, and to `n1/end` when it ends. Earlier copies are replaced.
    pub fn run(
        &self,
        plan: &Plan,
        kept_data: Option<&Path>,
        observer: &mut dyn FnMut(&Event),
    ) -> RunReport {
        self.run_with(plan, kept_data, None, observer)
    }

    /// Runs a plan, and writes a core file to `directory` for each process of the node at which the
    /// event `seq` occurs. The files show the end of the node's turn: the threads have run until
    /// all of them wait, or for at most half a millisecond of virtual time.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Core`] if no server runs at that event, or if a file cannot be written.
    pub fn write_cores(
        &self,
        plan: &Plan,
        seq: u64,
        directory: &Path,
    ) -> Result<Vec<CoreFile>, Error> {
        let plan = self.adapt(plan);
        let config = Config { writes_cores: true, ..Config::new(self, &plan.scenario, None, None) };
        crate::platform::write_cores(&plan, &config, seq, directory).map_err(Error::Core)
    }

    /// Returns the default of `limits.settle`. Even an idle server costs CPU time, but some wait for a
    /// minute before they reconnect, however short their election timeout is.
    fn patience(&self) -> Nanos {
        (60 * SECOND).max(30 * self.findings.timescale)
    }

    /// Returns `plan` with the settings that depend on the server.
    fn adapt(&self, plan: &Plan) -> Plan {
        let mut plan = plan.clone();
        if !self.description.has_clients() {
            plan.scenario.cluster.clients = 0;
            plan.scenario.workload.script.clear();
        }
        if plan.scenario.limits.settle == 0 {
            plan.scenario.limits.settle = self.patience();
        }
        plan
    }

    pub(crate) fn run_with(
        &self,
        plan: &Plan,
        kept_data: Option<&Path>,
        survey: Option<Survey>,
        observer: &mut dyn FnMut(&Event),
    ) -> RunReport {
        let plan = self.adapt(plan);
        let is_trial = survey.is_some();
        let config = Config::new(self, &plan.scenario, kept_data, survey);
        let mut has_faults = false;
        let mut report = crate::platform::run(&plan, &config, &mut |event| {
            has_faults |= matches!(event.kind, EventKind::FaultStart { .. });
            observer(event);
        });
        // If a server spins or runs out of memory only after a fault, its setup is sound. The run
        // gets a trace, and other seeds can still reach a verdict.
        if let Verdict::Unknown(why) = &mut report.verdict
            && why.cause == UnknownCause::Unsupported
            && has_faults
            && !is_trial
        {
            why.cause = UnknownCause::RunLimit;
        }
        report.undetectable.clear();
        report.exercised.retain(|(check, was_exercised)| *was_exercised || CHECKS.contains(check));
        if plan.scenario.node == PortableSettings::default() {
            report.unsupported.retain(|feature, _| feature.item != "node.election-ticks");
        }
        let optional = [
            ("faults.first-start", self.description.allows_first_start_faults),
            ("faults.damage", self.description.allows_damage),
        ];
        for (item, _) in optional.into_iter().filter(|(_, is_allowed)| !is_allowed) {
            if !plan.scenario.swarm.is_empty() {
                let reason = "its description turns these faults off";
                report.unsupported.insert(UnsupportedFeature { item: item.into(), reason }, 1);
            }
        }
        report
    }
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.name(), self.version())
    }
}

/// The configuration of a [`Server`] in one run.
#[derive(Clone)]
pub(crate) struct Config {
    pub(crate) description: Arc<Description>,
    pub(crate) findings: Arc<Findings>,
    pub(crate) contract: Contract,
    /// The number of nodes, including spares.
    pub(crate) nodes: NodeId,
    pub(crate) initial_members: NodeSet,
    /// How long a client waits for a response.
    pub(crate) request_timeout: Nanos,
    /// The end of the fault phase.
    pub(crate) faults_until: Nanos,
    pub(crate) options: KernelOptions,
    /// The chosen alternative of each setting.
    pub(crate) settings: Vec<String>,
    pub(crate) kept_data: Option<PathBuf>,
    /// Whether the nodes keep a record of their processes, from which core files can be written.
    pub(crate) writes_cores: bool,
    /// The record of what the programs do, if this is a trial.
    pub(crate) survey: Option<Survey>,
}

/// A program with everything that it needs to start.
pub(crate) struct Launch {
    pub(crate) program: PathBuf,
    pub(crate) arguments: Vec<String>,
    pub(crate) environment: Vec<(String, String)>,
    pub(crate) files: Vec<(String, String)>,
}

impl Config {
    fn new(
        server: &Server,
        scenario: &Scenario,
        kept_data: Option<&Path>,
        survey: Option<Survey>,
    ) -> Self {
        let description = &server.description;
        // The simulator adds the voters that are missing.
        let missing = description.min_nodes.saturating_sub(scenario.cluster.nodes);
        let settings = description.settings.iter().map(|setting| {
            let chosen = match scenario.system_options.get(&setting.name) {
                Some(OptionValue::Int(position @ 1..)) => {
                    setting.alternatives.get(position as usize - 1)
                }
                _ => None,
            };
            chosen.unwrap_or(&setting.alternatives[0]).clone()
        });
        Config {
            description: Arc::clone(description),
            findings: Arc::clone(&server.findings),
            contract: server.contract(scenario),
            nodes: scenario.cluster.total_nodes() + missing,
            initial_members: NodeSet::first_n(scenario.cluster.nodes + missing),
            request_timeout: scenario.workload.attempt_timeout,
            faults_until: scenario.limits.duration,
            options: scenario.node_settings().options(),
            settings: settings.collect(),
            kept_data: kept_data.map(Path::to_owned),
            writes_cores: false,
            survey,
        }
    }

    /// Fills in a command, with the description's environment and files.
    pub(crate) fn launch(
        &self,
        command: &CommandLine,
        subject: Subject,
        variables: Variables<'_>,
    ) -> Result<Launch, MissingFile> {
        let description = &self.description;
        let fill = |text: &Template| text.fill(variables, &|own| description.value(subject, own));
        let fill_all = |table: &[(String, Template)]| {
            let entries = table.iter().map(|(name, text)| Ok((name.clone(), fill(text)?)));
            entries.collect::<Result<Vec<_>, MissingFile>>()
        };
        let mut arguments = Vec::new();
        for template in &command.arguments {
            let argument = fill(template)?;
            if !argument.is_empty() || template.settings().next().is_none() {
                arguments.push(argument);
            }
        }
        let path = self.findings.search_path();
        let path: Vec<_> = path.iter().map(|directory| directory.to_string_lossy()).collect();
        let mut environment = vec![("PATH".to_owned(), path.join(":"))];
        environment.extend(ENVIRONMENT.map(|(name, value)| (name.to_owned(), value.to_owned())));
        environment.extend(fill_all(&description.environment)?);
        let files = fill_all(&description.files)?;
        Ok(Launch { program: command.program.clone(), arguments, environment, files })
    }
}
