//! The description of a server, which says how to start it and how to talk to it.

mod file;
mod keys;
mod reader;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use squall_posix::net::address_of;
use squall_scenario::{ClusterOptions, Scenario, TierName};
use squall_system::options::{OptionValue, SECOND};
use squall_system::server_contract::Replacement;
use squall_system::{Capabilities, Nanos, NodeId, NodeSet, OptionSpec, RaftEventKind, Role};

use crate::Error;
use crate::layout::{HERE, LINKS, Layout};
use crate::operations::{Endpoint, Operations};
use crate::raft_events::DeclaredEvents;
use crate::template::Placeholder::{self, Cluster, Healthy, Here, Nodes, Peers, Seconds};
use crate::template::{Pattern, Scope, Template, describe_node};

/// The time for which the basic test `expiry` pauses the cluster, unless the description shortens it.
pub(crate) const EXPIRY_PAUSE: Nanos = 3600 * SECOND;

/// The length of a workload's default values, which every server must accept.
pub(crate) const USUAL_VALUE_BYTES: u32 = 16;

/// The length of the largest value that a built-in scenario writes. It is just below a common limit.
const LARGE_VALUE_BYTES: u32 = 1_000_000;

const MAX_DESCRIPTION_BYTES: usize = 1 << 20;

/// Returns the JSON Schema of a server description.
#[must_use]
pub fn description_schema() -> serde_json::Value {
    schemars::schema_for!(file::DescriptionFile).to_value()
}

/// Returns whether a file looks like a server description, and not like a scenario.
#[must_use]
pub fn is_description(contents: &[u8]) -> bool {
    contents.len() <= MAX_DESCRIPTION_BYTES
        && toml::from_slice::<toml::Table>(contents).is_ok_and(|keys| keys.contains_key("command"))
}

/// A validated description.
pub(crate) struct Description {
    pub(crate) name: String,
    pub(crate) text: String,
    pub(crate) layout: Layout,
    /// The host's path of each program that the description names, by its path in the simulation.
    pub(crate) programs: BTreeMap<PathBuf, PathBuf>,

    pub(crate) start: Start,
    /// The commands of the previous release, if the description names one.
    pub(crate) previous_start: Option<Start>,
    /// The error for a previous release that is not installed.
    pub(crate) missing_release: Option<String>,
    pub(crate) allows_rollback: bool,
    pub(crate) replace: Option<Replacement>,
    pub(crate) tiers: BTreeMap<TierName, NodeTier>,
    /// The ID of the simulated user.
    pub(crate) user: u32,
    pub(crate) environment: Vec<(String, Template)>,
    pub(crate) files: Vec<(String, Template)>,
    pub(crate) settings: Vec<Setting>,
    /// The scenario's `node` options: those of the kernel, and one for each setting.
    pub(crate) options: &'static [OptionSpec],
    member: Template,
    separator: String,

    pub(crate) election_timeout: Nanos,
    /// The recovery deadline, if the description sets one.
    pub(crate) recovery_deadline: Option<Nanos>,
    /// The length of the pause in which everything expires, if the description sets it.
    pub(crate) max_pause: Option<Nanos>,
    pub(crate) timer_slack: Option<Nanos>,
    pub(crate) min_nodes: u64,
    pub(crate) max_nodes: u64,
    pub(crate) max_unavailable: Option<u64>,
    pub(crate) is_single_node: bool,
    pub(crate) is_volatile: bool,
    pub(crate) auto_join: bool,
    pub(crate) allows_first_start_faults: bool,
    pub(crate) allows_damage: bool,
    pub(crate) restart_after_disk_error: bool,
    pub(crate) skips_sync: bool,
    pub(crate) half_quorum_commits: bool,
    /// The patterns of the files that a power failure leaves intact.
    pub(crate) unsynced_files: &'static [&'static str],
    pub(crate) spin_loops: Vec<String>,
    pub(crate) expected_exits: ExpectedExits,
    pub(crate) log: LogPatterns,
    pub(crate) raft_events: DeclaredEvents,

    /// The port of the voters' HTTP interface, if there is one.
    pub(crate) port: Option<u16>,
    pub(crate) headers: Vec<(String, Template)>,
    pub(crate) interface: Interface,
    /// Whether reads may be stale, if the description says.
    pub(crate) stale_reads: Option<bool>,
    pub(crate) always_replies: bool,
    pub(crate) max_value_bytes: Option<u32>,
    pub(crate) actions: Actions,
}

/// The commands that start a voter.
pub(crate) struct Start {
    pub(crate) first: CommandLine,
    pub(crate) join: CommandLine,
    pub(crate) restart: Option<CommandLine>,
    pub(crate) recover: Option<CommandLine>,
    pub(crate) recover_setup: Option<CommandLine>,
    pub(crate) setup: Option<CommandLine>,
    pub(crate) join_setup: Option<CommandLine>,
    /// Whether the initial nodes other than n1 join.
    pub(crate) forms_by_joining: bool,
}

/// A kind of node that doesn't vote.
pub(crate) struct NodeTier {
    pub(crate) command: CommandLine,
    pub(crate) previous_command: Option<CommandLine>,
    pub(crate) setup: Option<CommandLine>,
    /// The number of nodes, unless a scenario has its own.
    pub(crate) nodes: u64,
    pub(crate) serves_clients: bool,
    pub(crate) port: Option<u16>,
    pub(crate) ready: Vec<Pattern>,
}

pub(crate) struct Setting {
    pub(crate) name: String,
    pub(crate) alternatives: Vec<String>,
}

impl Setting {
    /// Returns the alternative that a scenario selects, which is the first by default.
    pub(crate) fn value_in(&self, scenario: &Scenario) -> String {
        let chosen = self.alternative(scenario.system_options.get(&self.name));
        chosen.unwrap_or(&self.alternatives[0]).clone()
    }

    /// Returns the alternative at a `position` from 1, or `None` if there is no such alternative.
    pub(crate) fn alternative(&self, position: Option<OptionValue>) -> Option<&String> {
        match position? {
            OptionValue::Int(position @ 1..) => self.alternatives.get(position as usize - 1),
            _ => None,
        }
    }
}

#[derive(Clone, Default)]
pub(crate) struct CommandLine {
    /// The program's path in the simulation.
    pub(crate) program: PathBuf,
    /// Whether the description gives the path of the program, and not only its name.
    pub(crate) has_path: bool,
    pub(crate) arguments: Vec<Template>,
}

/// The lines of a server's output that mean something to Squall.
pub(crate) struct LogPatterns {
    pub(crate) roles: Vec<(Role, Pattern)>,
    pub(crate) ready: Vec<Pattern>,
    pub(crate) removed: Vec<Pattern>,
    pub(crate) fatal: Vec<Pattern>,
    pub(crate) forbidden: BTreeMap<String, Vec<Pattern>>,
    pub(crate) events: BTreeMap<String, Vec<Pattern>>,
}

/// The exits that a server makes on purpose.
#[derive(Default)]
pub(crate) struct ExpectedExits {
    pub(crate) statuses: Vec<i32>,
    /// The status with which an ordinary graceful stop ends.
    pub(crate) stop_status: Option<i32>,
    pub(crate) lines: Vec<Pattern>,
    /// The wordings of the reasons that are only exempt soon after a disk error.
    pub(crate) after_disk_error: Vec<String>,
}

/// The way in which operations are performed.
pub(crate) enum Interface {
    /// The server has no key-value interface.
    None,
    Http(Box<Operations>),
    Program(CommandLine, Capabilities),
}

/// Something that the operator's machine does.
#[derive(Clone)]
pub(crate) enum Action {
    Program(CommandLine),
    Request(Endpoint),
}

pub(crate) struct Actions {
    pub(crate) init: Option<Action>,
    pub(crate) on_start: Option<Action>,
    pub(crate) ready: Option<Action>,
    pub(crate) tasks: BTreeMap<String, Action>,
    pub(crate) digest: Option<Action>,
    pub(crate) workload: Option<Action>,
    pub(crate) check: Option<Action>,
}

/// The node and the cluster for which a command or a request is filled in.
#[derive(Clone, Copy)]
pub(crate) struct Subject {
    pub(crate) node: NodeId,
    pub(crate) members: NodeSet,
    /// The value of `{seconds}`.
    pub(crate) seconds: u64,
    /// The nodes in `{healthy}`.
    pub(crate) healthy: NodeSet,
}

impl Subject {
    pub(crate) fn new(node: NodeId, members: NodeSet) -> Self {
        Subject { node, members, seconds: 0, healthy: members }
    }
}

impl Description {
    /// Returns the names under which the forbidden lines and the test programs fail as assertions.
    pub(crate) fn assertion_names(&self) -> BTreeSet<String> {
        let mut names = BTreeSet::from_iter(self.log.forbidden.keys().cloned());
        names.extend(self.actions.workload.as_ref().map(|_| "workload".to_owned()));
        names.extend(self.actions.check.as_ref().map(|_| "check".to_owned()));
        names
    }

    /// Returns the literal text of each pattern for a forbidden line, by the name of that line.
    pub(crate) fn forbidden_patterns(&self) -> BTreeMap<String, Vec<Vec<String>>> {
        let mut by_name = BTreeMap::new();
        for (name, patterns) in &self.log.forbidden {
            by_name.insert(name.clone(), patterns.iter().map(Pattern::literal_pieces).collect());
        }
        by_name
    }

    /// Returns the length of the largest value that the built-in scenarios write.
    pub(crate) fn large_value_bytes(&self) -> u32 {
        self.max_value_bytes.unwrap_or(u32::MAX).min(LARGE_VALUE_BYTES)
    }

    /// Reads a description, and finds the programs that it names.
    pub(crate) fn load(path: &Path) -> Result<Self, Error> {
        let unreadable = |error| Error::Read { path: path.to_owned(), error };
        let file = std::fs::File::open(path).map_err(unreadable)?;
        let text =
            squall_scenario::text_file::read(file, MAX_DESCRIPTION_BYTES).map_err(unreadable)?;
        let directory = path.canonicalize().map_err(unreadable)?.with_file_name("");
        reader::read(path, directory.components().collect(), text)
    }

    /// Returns whether there are tasks, and a digest or events that would show their effects on the
    /// replicated state.
    ///
    /// Such tasks may be the only writers of a table, which is not tested unless they succeed.
    pub(crate) fn tasks_change_observed_state(&self) -> bool {
        let is_observed =
            self.actions.digest.is_some() || self.raft_events.listed.contains(RaftEventKind::Apply);
        is_observed && !self.actions.tasks.is_empty()
    }

    /// Returns a checksum of the description's values, which ignores its comments and its layout.
    pub(crate) fn checksum(&self) -> u32 {
        let table: toml::Table = self.text.parse().unwrap_or_default();
        crc32fast::hash(table.to_string().as_bytes())
    }

    /// Returns the command that runs a shell script with placeholders.
    pub(crate) fn shell_command(&self, script: &str) -> Result<CommandLine, Error> {
        let settings: Vec<String> =
            self.settings.iter().map(|setting| setting.name.clone()).collect();
        let tiers: Vec<TierName> = self.tiers.keys().copied().collect();
        let scope = Scope {
            placeholders: &Placeholder::OF_COMMANDS,
            settings: &settings,
            tiers: Some(&tiers),
            has_files: true,
        };
        let script = Template::parse(script, scope).map_err(|name| {
            Error::Exec(format!(
                "unknown placeholder `{{{name}}}`; for literal braces, write `{{ {name} }}`"
            ))
        })?;

        let arguments = vec![Template::literal("-c".to_owned()), script];
        Ok(CommandLine { program: Path::new(LINKS).join("sh"), has_path: false, arguments })
    }

    /// Returns the value of one of the placeholders that commands can contain.
    pub(crate) fn value(&self, subject: Subject, placeholder: Placeholder) -> String {
        let Subject { node, members, seconds, healthy } = subject;
        match placeholder {
            Nodes => members.len().to_string(),
            Cluster => self.list_members(members.iter()),
            Peers => self.list_members(members.iter().filter(|member| *member != node)),
            Healthy => {
                Vec::from_iter(healthy.iter().map(|node| address_of(node).to_string())).join(",")
            }
            Here => HERE.to_owned(),
            Seconds => seconds.to_string(),
            _ => describe_node(node, placeholder).unwrap_or_default(),
        }
    }

    fn list_members(&self, nodes: impl Iterator<Item = NodeId>) -> String {
        let entries = nodes.map(|node| {
            self.member.fill_placeholders(&|name| describe_node(node, name).unwrap_or_default())
        });
        entries.collect::<Vec<_>>().join(&self.separator)
    }

    /// Returns the requests of the HTTP interface, if the server has one.
    pub(crate) fn operations(&self) -> Option<&Operations> {
        match &self.interface {
            Interface::Http(operations) => Some(operations),
            Interface::None | Interface::Program(..) => None,
        }
    }

    pub(crate) fn capabilities(&self) -> Capabilities {
        match &self.interface {
            Interface::None => Capabilities::NONE,
            Interface::Http(operations) => operations.capabilities(),
            Interface::Program(_, capabilities) => *capabilities,
        }
    }

    pub(crate) fn can_change_members(&self) -> bool {
        self.capabilities().membership && !self.is_single_node
    }

    /// Returns whether gossip may add a removed node back, and no event would show that.
    pub(crate) fn may_undo_removals_unseen(&self) -> bool {
        self.auto_join && !self.raft_events.listed.contains(RaftEventKind::Conf)
    }

    pub(crate) fn has_peers(&self) -> bool {
        !self.is_single_node || !self.tiers.is_empty()
    }

    /// Returns whether a built-in scenario may start this number of voters instead of the usual one.
    pub(crate) fn can_start_with(&self, nodes: u64) -> bool {
        (self.min_nodes..=self.max_nodes).contains(&nodes)
            && (nodes <= self.usual_nodes() || self.adapts_to_cluster_size())
            && !self.needs_workload()
    }

    /// Returns whether the nodes or the operator learn how many voters there are. Otherwise, they assume
    /// the usual cluster, which has no room for more.
    pub(crate) fn adapts_to_cluster_size(&self) -> bool {
        let placeholders = ["{cluster}", "{peers}", "{voters", "{nodes}"];
        let is_told = placeholders.iter().any(|name| self.text.contains(name));
        (is_told || self.start.forms_by_joining) && !self.is_single_node
    }

    pub(crate) fn has_clients(&self) -> bool {
        !matches!(self.interface, Interface::None)
    }

    /// Returns whether there is a `workload`, and the server can also be tested without it.
    pub(crate) fn has_optional_workload(&self) -> bool {
        self.actions.workload.is_some() && self.has_clients()
    }

    /// Returns whether the `workload` is the only client. It is written for the usual cluster.
    pub(crate) fn needs_workload(&self) -> bool {
        self.actions.workload.is_some() && !self.has_clients()
    }

    /// Returns the reason why no run can require an answer to each request, if there is one.
    pub(crate) fn why_answers_are_unchecked(&self) -> Option<&'static str> {
        match self.interface {
            Interface::None => Some("the server has no clients"),
            Interface::Program(..) => Some("a client program hides its connections"),
            Interface::Http(_) if !self.always_replies => Some("`always-replies` is false"),
            Interface::Http(_) => None,
        }
    }

    pub(crate) fn has_stale_reads(&self) -> bool {
        self.stale_reads == Some(true)
    }

    pub(crate) fn reports_leader(&self) -> bool {
        self.log.roles.iter().any(|(role, _)| *role == Role::Leader)
            || self.raft_events.listed.contains(RaftEventKind::Role)
    }

    /// Returns whether the description says when a voter is ready.
    pub(crate) fn defines_readiness(&self) -> bool {
        self.actions.ready.is_some() || !self.log.ready.is_empty()
    }

    /// Returns the number of voters that most runs have.
    pub(crate) fn usual_nodes(&self) -> u64 {
        if self.is_single_node { 1 } else { 3 }
    }

    /// Returns the tier that serves the clients, or `None` if the voters do.
    pub(crate) fn serving_tier(&self) -> Option<TierName> {
        self.tiers.iter().find(|(_, tier)| tier.serves_clients).map(|(name, _)| *name)
    }

    /// Gives `cluster` the tiers that it doesn't mention.
    pub(crate) fn add_tiers(&self, cluster: &mut ClusterOptions) {
        for (name, tier) in &self.tiers {
            cluster.tiers.entry(*name).or_insert(tier.nodes);
        }
    }

    /// Returns the value of `cluster.tiers` for the text of a scenario.
    pub(crate) fn tier_counts(&self) -> toml::Value {
        let counts =
            self.tiers.iter().map(|(name, tier)| (name.to_string(), (tier.nodes as i64).into()));
        toml::Value::Table(counts.collect())
    }

    /// Returns the nodes that serve the clients in a cluster with the usual voters and no spares.
    pub(crate) fn usual_serving_nodes(&self) -> NodeSet {
        let mut cluster = ClusterOptions { nodes: self.usual_nodes(), ..ClusterOptions::default() };
        self.add_tiers(&mut cluster);

        match self.serving_tier() {
            Some(tier) => cluster.nodes_of(tier),
            None => NodeSet::first_n(cluster.nodes),
        }
    }
}
