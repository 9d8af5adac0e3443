//! Validates a description file, and collects all of its errors.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::{Path, PathBuf};

use squall_scenario::parse::quantity::parse_duration;
use squall_scenario::{Diagnostic, Diagnostics, TierName};
use squall_subprocess::raft_event_name;
use squall_system::options::{OptionKind, Options as _};
use squall_system::server_contract::Replacement;
use squall_system::{
    Capabilities, Nanos, OptionSpec, PortableSettings, RaftEventKinds, Role, SystemOptions as _,
};
use squall_trace::Wording;
use toml::de::DeTable;

use super::file::{
    ActionTable, Alternative, ClientTable, DescriptionFile, Equivalents, ExpectedExit,
    MembersTable, OperationTable, OptionalOperation, Patterns, Replace, Text,
};
use super::{
    Action, Actions, CommandLine, Description, ExpectedExits, Interface, LogPatterns, NodeTier,
    Setting, Start, keys,
};
use crate::Error;
use crate::layout::{HERE, Layout};
use crate::operations::{ChangeKind, Endpoint, Meaning, MemberList, Operations};
use crate::options::KernelOptions;
use crate::raft_events::{DeclaredEvents, REPORTABLE, quoted_names};
use crate::template::Placeholder::{
    self, Cluster, Digest, Expect, ExpectBase64, Healthy, Here, Id, Index, Ip, Key, KeyBase64,
    Member, Nodes, Peers, Request, Seconds, Term, Value, ValueBase64, Version,
};
use crate::template::{Pattern, Scope, Template, VOTERS, is_name};

/// The placeholders in commands, environment variables and files.
const NODE_PLACEHOLDERS: [Placeholder; 7] = Placeholder::OF_COMMANDS;

/// The placeholders in the operator's commands and requests.
const ACTION_PLACEHOLDERS: [Placeholder; 8] = [Id, Index, Ip, Nodes, Cluster, Peers, Here, Seconds];

/// The limits on `files`. The size is their total, after each has included the others.
const MAX_FILES: usize = 256;
const MAX_FILES_BYTES: usize = 4 << 20;

/// The limits on the tiers, which leave enough node IDs for the voters.
const MAX_TIERS: usize = 5;
const MAX_TIER_NODES: u64 = 9;

const NO_PROGRAM: &str = "cannot find the program";

const NO_FILES_ON_NODES: &str = "a node can't see the operator's files; let a `wrapper` fetch the \
    value over the network, as in \"Local sockets and join tokens\" in the book \
    (reference/servers/starting.md)";

/// The location of an error that concerns the whole file.
const WHOLE_FILE: Range<usize> = 0..0;

pub(super) fn read(path: &Path, directory: PathBuf, text: String) -> Result<Description, Error> {
    let mut reader =
        Reader { layout: Layout::new(directory), source: text.clone(), ..Reader::default() };
    let description = reader.parse(&text).map(|file| reader.description(&file, path, &text));

    let mut list = reader.errors;
    list.sort_by_key(|error| error.span.start);
    list.dedup_by(|a, b| a.span == b.span && a.message == b.message);

    match description {
        Some(description) if list.is_empty() => Ok(description),
        _ => {
            let file = path.display().to_string();
            Err(Error::Invalid(Box::new(Diagnostics { file, text, flags: Vec::new(), list })))
        }
    }
}

/// The state of a validation. After an error, it continues with a dummy value.
#[derive(Default)]
struct Reader {
    source: String,
    layout: Layout,
    errors: Vec<Diagnostic>,
    programs: BTreeMap<PathBuf, PathBuf>,
    missing_release: Option<String>,
    settings: Vec<String>,
    /// The positions of the settings that a template contains.
    used_settings: BTreeSet<usize>,
    tiers: Vec<TierName>,
}

/// The variables that a text may contain in addition to its placeholders. The addresses of tiers
/// go with the settings.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Extras {
    None,
    Settings,
    SettingsAndFiles,
}

impl Reader {
    fn error(
        &mut self,
        code: &'static str,
        span: Range<usize>,
        message: impl Into<String>,
        label: impl Into<String>,
    ) -> &mut Diagnostic {
        let message = message.into();
        let label = label.into();
        let error = Diagnostic { code, message, source: 0, span, label, related: None, help: None };
        self.errors.push_mut(error)
    }

    /// Parses the file, or reports the mistakes in its syntax, its keys and its types.
    fn parse(&mut self, text: &str) -> Option<DescriptionFile> {
        let error = match toml::from_str(text) {
            Ok(file) => return Some(file),
            Err(error) => error,
        };

        let span = error.span().unwrap_or(WHOLE_FILE);
        let Ok(document) = DeTable::parse(text) else {
            self.error("S003", span, error.message(), "");
            return None;
        };

        // If the keys are right, serde has met a value of the wrong type.
        self.errors = keys::check(document);
        if self.errors.is_empty() {
            self.error("S013", span, error.message(), "");
        }
        None
    }

    fn description(&mut self, file: &DescriptionFile, path: &Path, text: &str) -> Description {
        // The settings and tiers come first, because templates can refer to them.
        let settings = self.settings(file);
        let tiers = self.tiers(file);
        let member = match &file.member {
            Some(member) => self.template(member, &[Id, Index, Ip], Extras::None),
            None => Template::parse("{ip}", [Ip][..].into()).expect("the template is valid"),
        };

        let command = self.node_command(&file.command);
        let previous_start = self.previous_start(file, &command);
        let start = self.start(file, &command);

        // A tier that serves the clients may be the only one to listen on the port.
        let serving = tiers.values().find(|tier| tier.serves_clients);
        let port = file.port.filter(|_| serving.is_none() || sends_requests_to_voters(file));

        let election_timeout =
            self.duration(&file.election_timeout, "election timeout", "10ms", "60s");
        let mut optional = |text: &Option<Text>, name, least, most| {
            text.as_ref().map(|text| self.duration(text, name, least, most))
        };
        let recovery_deadline =
            optional(&file.recovery_deadline, "recovery deadline", "1s", "3600s");
        let max_pause = optional(&file.max_pause, "pause", "1s", "3600s");
        let timer_slack = optional(&file.timer_slack, "timer slack", "1ms", "1s");

        let description = Description {
            name: path.file_stem().unwrap_or_default().to_string_lossy().into_owned(),
            text: text.to_owned(),
            start,
            previous_start,
            missing_release: self.missing_release.take(),
            allows_rollback: file.rollback.as_ref().is_some_and(|flag| *flag.get_ref()),
            replace: file.replace.as_ref().map(|how| match how.get_ref() {
                Replace::Rejoin => Replacement::Rejoin,
                Replace::Restart => Replacement::Restart,
            }),
            tiers,
            user: file.user as u32,
            environment: self.named(&file.env, &NODE_PLACEHOLDERS, Extras::Settings),
            files: self.files(&file.files),
            options: options(&settings),
            settings,
            member,
            separator: file.separator.clone().unwrap_or_else(|| ",".to_owned()),
            election_timeout,
            recovery_deadline,
            max_pause,
            timer_slack,
            min_nodes: file.min_nodes.as_ref().map_or(1, |count| self.min_nodes(count, file)),
            max_nodes: file.max_nodes.as_ref().map_or(u64::MAX, |count| self.max_nodes(count)),
            max_unavailable: file.max_unavailable,
            is_single_node: file.single_node,
            is_volatile: file.volatile.as_ref().is_some_and(|flag| *flag.get_ref()),
            auto_join: file.auto_join,
            allows_first_start_faults: file.faults.first_start.unwrap_or(true),
            allows_damage: file.faults.damage.unwrap_or(true),
            restart_after_disk_error: file.restart_after_disk_error,
            skips_sync: file.skips_sync,
            half_quorum_commits: file.half_quorum_commits,
            unsynced_files: self.unsynced_files(file),
            spin_loops: file.spin_loops.clone(),
            expected_exits: self.expected_exits(file),
            log: self.log(file),
            raft_events: self.raft_events(file),
            port: port.map(u16::from),
            headers: self.named(&file.headers, &[Request], Extras::SettingsAndFiles),
            interface: self.interface(file),
            stale_reads: file.stale_reads,
            always_replies: file.always_replies.unwrap_or(true),
            max_value_bytes: file.max_value_bytes,
            actions: self.actions(file),
            programs: std::mem::take(&mut self.programs),
            layout: std::mem::take(&mut self.layout),
        };

        self.check_completeness(file, &description);
        self.check_procedures(file, &description);
        description
    }

    fn check_completeness(&mut self, file: &DescriptionFile, description: &Description) {
        for (name, Text(text)) in file.files.iter().filter(|(name, _)| name.contains('/')) {
            let message = format!("the file name `{name}` contains a slash");
            let label = "the files are created directly in /squall/config";
            self.error("S017", text.span(), message, label);
        }

        // Operations go to the nodes that serve the clients, and all other requests to the voters.
        let serving = description.tiers.values().find(|tier| tier.serves_clients);
        let needs_port = sends_requests_to_voters(file)
            || (file.get.is_some() || file.put.is_some())
                && serving.is_none_or(|tier| tier.port.is_none());
        if needs_port && file.port.is_none() {
            self.error("S011", WHOLE_FILE, "missing key `port`", "HTTP requests need a port");
        }

        let has_interface = file.get.is_some() || file.put.is_some() || file.client.is_some();
        if !has_interface && !description.defines_readiness() && file.workload.is_none() {
            let label = "expected [get] and [put], [client], [workload], [ready] or `log.ready`";
            self.error("S011", WHOLE_FILE, "nothing shows whether the server works", label);
        }

        for (position, (name, alternatives)) in file.settings.iter().enumerate() {
            if !self.used_settings.contains(&position) {
                let message = format!("the setting `{name}` has no effect");
                let label = format!("use {{{name}}} in a command, a file or a request");
                self.error("S014", alternatives.0.span(), message, label);
            }
        }
    }

    /// Reports each of the operator's procedures that lacks a key that it depends on.
    fn check_procedures(&mut self, file: &DescriptionFile, description: &Description) {
        if let Some(rollback) = &file.rollback
            && description.allows_rollback
            && file.previous_command.is_none()
        {
            self.error("S014", rollback.span(), "`rollback` requires `previous-command`", "");
        }

        if let Some(volatile) = &file.volatile
            && description.is_volatile
            && (file.replace.is_some() || file.previous_command.is_some())
        {
            let message = "`volatile` contradicts `replace` and `previous-command`";
            self.error("S014", volatile.span(), message, "such a server is never restarted");
        }

        let rejoins = description.replace == Some(Replacement::Rejoin);
        if let Some(replace) = &file.replace {
            let can_change = description.capabilities().membership && description.reports_leader();
            if file.single_node {
                self.error("S014", replace.span(), "`replace` contradicts `single-node`", "");
            } else if rejoins && !can_change {
                let message = "a node can only rejoin with membership changes and `log.leader`";
                self.error("S014", replace.span(), message, "see [add] and [remove]");
            }
        }

        for (key, words) in [("recover", &file.recover), ("recover-setup", &file.recover_setup)] {
            if let Some(words) = words
                && !rejoins
            {
                let message = format!("`{key}` requires `replace = \"rejoin\"`");
                self.error("S014", words.span(), message, "the cluster must be able to grow again");
            }
        }
    }

    /// Reads the configuration files, each of which may include others that include none.
    fn files(&mut self, files: &BTreeMap<String, Text>) -> Vec<(String, Template)> {
        let is_free = |name: &String| {
            Placeholder::named(name).is_none()
                && name != VOTERS
                && !self.settings.contains(name)
                && self.tiers.iter().all(|tier| tier.as_str() != name)
        };

        if let Some(Text(text)) = files.values().nth(MAX_FILES) {
            let label = format!("the limit is {MAX_FILES}");
            self.error("S018", text.span(), "there are too many `files`", label);
            return Vec::new();
        }
        let parts = Vec::from_iter(files.iter().filter(|(name, _)| is_free(name)));

        // Files that include each other grow exponentially, so check the size before each step.
        let mut room = MAX_FILES_BYTES;
        let mut expanded = BTreeMap::new();
        for (name, Text(text)) in files {
            let mut text = text.clone();
            for (other, Text(part)) in &parts {
                let placeholder = format!("{{{other}}}");
                let uses = text.get_ref().matches(&placeholder).count();
                let kept = text.get_ref().len() - uses * placeholder.len();
                if kept + uses * part.get_ref().len() > room {
                    let label = format!("the limit for all files is {} MiB", MAX_FILES_BYTES >> 20);
                    self.error("S018", text.span(), "the expanded `files` are too large", label);
                    return Vec::new();
                }
                *text.get_mut() = text.get_ref().replace(&placeholder, part.get_ref());
            }
            room = room.saturating_sub(text.get_ref().len());
            expanded.insert(name.clone(), Text(text));
        }
        self.named(&expanded, &NODE_PLACEHOLDERS, Extras::Settings)
    }

    fn settings(&mut self, file: &DescriptionFile) -> Vec<Setting> {
        self.settings = file.settings.keys().cloned().collect();

        let mut settings = Vec::new();
        for (name, alternatives) in &file.settings {
            let span = alternatives.0.span();
            let is_taken = Placeholder::named(name).is_some()
                || KernelOptions::SPECS.iter().any(|option| option.key == name)
                || PortableSettings::FIELDS.iter().any(|field| field.key == name);
            if !is_name(name) || !OptionSpec::is_valid_key(name) || is_taken {
                let label =
                    "expected lowercase letters, digits and hyphens, and no name of Squall's";
                self.error("S017", span, format!("a setting cannot be called `{name}`"), label);
            } else if alternatives.0.get_ref().is_empty() {
                self.error("S024", span, format!("the setting `{name}` has no alternatives"), "");
            } else {
                let alternatives =
                    alternatives.0.get_ref().iter().map(|alternative| match alternative {
                        Alternative::Text(text) => text.clone(),
                        Alternative::Number(number) => number.to_string(),
                        Alternative::Flag(flag) => flag.to_string(),
                    });
                settings.push(Setting { name: name.clone(), alternatives: alternatives.collect() });
            }
        }
        settings
    }

    fn tiers(&mut self, file: &DescriptionFile) -> BTreeMap<TierName, NodeTier> {
        self.tiers = file.tiers.keys().filter_map(|name| TierName::new(name)).collect();

        let mut tiers = BTreeMap::<TierName, NodeTier>::new();
        for (name, table) in &file.tiers {
            let span = table.nodes.span();
            let nodes = *table.nodes.get_ref();
            if !(1..=MAX_TIER_NODES).contains(&nodes) {
                let message = format!("the tier `{name}` has {nodes} nodes");
                let label = format!("expected 1 to {MAX_TIER_NODES}");
                self.error("S018", span.clone(), message, label);
            }
            if tiers.len() == MAX_TIERS {
                let label = format!("expected at most {MAX_TIERS}");
                self.error("S018", span.clone(), "there are too many tiers", label);
            }
            if table.serves_clients && tiers.values().any(|tier| tier.serves_clients) {
                let message = format!("`{name}` is the second tier with `serves-clients`");
                self.error("S014", span.clone(), message, "only one tier can serve the clients");
            }

            let mut tier = NodeTier {
                command: self.node_command(&table.command),
                previous_command: None,
                setup: table.setup.as_ref().map(|words| self.node_command(words)),
                nodes,
                serves_clients: table.serves_clients,
                port: table.port.or(file.port.filter(|_| table.serves_clients)).map(u16::from),
                ready: self.patterns(table.ready_line.as_ref(), &[]),
            };
            if let Some(words) = &table.previous_command {
                tier.previous_command = Some(self.previous_command(words, &tier.command));
                if file.previous_command.is_none() {
                    let message = "a tier's `previous-command` requires one for the voters";
                    self.error("S014", span.clone(), message, "that may equal their `command`");
                }
            }

            let is_taken = Placeholder::named(name).is_some()
                || [VOTERS, "file"].contains(&name.as_str())
                || file.settings.contains_key(name);
            let message = format!("a tier cannot be called `{name}`");
            match TierName::new(name) {
                None => _ = self.error("S017", span, message, TierName::EXPECTED),
                Some(_) if is_taken => {
                    _ = self.error("S017", span, message, "a placeholder has this name")
                }
                Some(name) => _ = tiers.insert(name, tier),
            }
        }
        tiers
    }

    fn named(
        &mut self,
        table: &BTreeMap<String, Text>,
        placeholders: &[Placeholder],
        extras: Extras,
    ) -> Vec<(String, Template)> {
        let entries = table.iter();
        entries
            .map(|(name, text)| (name.clone(), self.template(text, placeholders, extras)))
            .collect()
    }

    /// Reads the command of a previous release. Only the runs that start its program need that.
    fn previous_command(&mut self, words: &[Text], current: &CommandLine) -> CommandLine {
        let errors = self.errors.len();
        let mut command = self.node_command(words);
        if command.arguments.is_empty() {
            command.arguments.clone_from(&current.arguments);
        }

        if self.errors.get(errors).is_some_and(|error| error.message.starts_with(NO_PROGRAM)) {
            let problem = self.errors.remove(errors).message;
            self.missing_release =
                Some(format!("{problem}; to turn upgrades off, remove `previous-command`"));
        }
        command
    }

    fn previous_start(&mut self, file: &DescriptionFile, current: &CommandLine) -> Option<Start> {
        let words = file.previous_command.as_ref()?;
        let command = self.previous_command(words, current);

        // The other keys are read again for the current release, which reports their errors.
        let errors = self.errors.len();
        let mut start = self.start(file, &command);
        self.errors.truncate(errors);

        // A release's tools are the server's own program, or are installed next to it.
        for setup in [&mut start.setup, &mut start.join_setup, &mut start.recover_setup]
            .into_iter()
            .flatten()
        {
            if setup.program == current.program && words.len() == 1 {
                setup.program.clone_from(&command.program);
            } else if let Some(tool) = self.previous_tool(setup, current, &command) {
                setup.program = tool;
            }
        }
        Some(start)
    }

    /// Returns the path of the `previous` release's copy of a `tool` that is next to the `current` one.
    fn previous_tool(
        &mut self,
        tool: &CommandLine,
        current: &CommandLine,
        previous: &CommandLine,
    ) -> Option<PathBuf> {
        let tool = self.programs.get(&tool.program)?;
        let name = tool.file_name()?.to_str()?;
        let sibling = self.programs.get(&previous.program)?.with_file_name(name);
        let is_bundled = tool.parent() == self.programs.get(&current.program)?.parent();
        if !is_bundled || !sibling.is_file() || sibling == *tool {
            return None;
        }

        let path = match previous.has_path {
            true => previous.program.with_file_name(name),
            false => self.layout.install(&format!("{name}.previous"), &sibling),
        };
        self.programs.insert(path.clone(), sibling);
        Some(path)
    }

    /// Returns `command`, preceded by the description's wrapper if it has one.
    fn wrap(&mut self, file: &DescriptionFile, command: &CommandLine) -> CommandLine {
        let Some(words) = &file.wrapper else { return command.clone() };
        let mut wrapper = self.node_command(words);
        wrapper.arguments.push(Template::literal(command.program.display().to_string()));
        wrapper.arguments.extend_from_slice(&command.arguments);
        wrapper
    }

    fn start(&mut self, file: &DescriptionFile, command: &CommandLine) -> Start {
        let command = self.wrap(file, command);
        let mut with = |arguments: &[Text]| {
            let mut command = command.clone();
            let template = |text| self.template(text, &NODE_PLACEHOLDERS, Extras::Settings);
            command.arguments.extend(arguments.iter().map(template));
            command
        };
        let first = with(file.first.as_deref().unwrap_or_default());
        let join = with(&file.join);
        let mut recover = file.recover.as_ref().map(|arguments| with(arguments.get_ref()));
        let restart = file.restart.as_deref().map(with);

        let setup = file.setup.as_ref().map(|words| self.node_command(words));
        let join_setup = file.join_setup.as_ref().map(|words| self.node_command(words));

        // After a tool has done the recovery, an ordinary restart may be enough.
        let recover_setup =
            file.recover_setup.as_ref().map(|words| self.node_command(words.get_ref()));
        if recover_setup.is_some() && recover.is_none() {
            recover = Some(restart.as_ref().unwrap_or(&first).clone());
        }

        Start {
            first,
            join,
            restart,
            recover,
            recover_setup,
            join_setup: join_setup.or(setup.clone()),
            setup,
            forms_by_joining: file.first.is_some(),
        }
    }

    /// Reads a command that runs on a node.
    fn node_command(&mut self, words: &[Text]) -> CommandLine {
        self.command(words, &NODE_PLACEHOLDERS, Extras::Settings)
    }

    fn command(
        &mut self,
        words: &[Text],
        placeholders: &[Placeholder],
        extras: Extras,
    ) -> CommandLine {
        let Some((name, arguments)) = words.split_first() else {
            self.error("S024", WHOLE_FILE, "a command is empty", "");
            return CommandLine::default();
        };

        let errors = self.errors.len();
        let template = self.template(name, &[Here], Extras::None);
        let expanded = template.fill_placeholders(&|_| HERE.to_owned());

        let has_path = expanded.contains('/');
        let place = if has_path { "a path is relative to this file" } else { "not found in PATH" };
        let program = self.layout.find(&expanded);

        // An invalid name has already been reported, and has expanded to nothing.
        if program.is_none() && self.errors.len() == errors {
            let message = format!("{NO_PROGRAM} `{}`", name.0.get_ref());
            let label = if expanded.contains(' ') {
                "each argument must be a separate string"
            } else {
                place
            };
            self.error("S017", name.0.span(), message, label);
        }
        self.programs.extend(program.clone().map(|(host, fixed)| (fixed, host)));

        let arguments = arguments.iter().map(|text| self.template(text, placeholders, extras));
        CommandLine {
            program: program.map(|(_, fixed)| fixed).unwrap_or_default(),
            has_path,
            arguments: arguments.collect(),
        }
    }

    /// Validates `unsynced-files`. A contract needs the patterns for the rest of the process, so they
    /// are leaked.
    fn unsynced_files(&mut self, file: &DescriptionFile) -> &'static [&'static str] {
        let mut patterns = Vec::new();
        for Text(text) in &file.unsynced_files {
            let pattern = text.get_ref().trim_end_matches('/');
            if pattern.split('/').any(|name| ["", ".", ".."].contains(&name)) {
                let label =
                    "expected a path relative to the data directory, such as `uploads/*.part`";
                self.error("S017", text.span(), format!("invalid path `{pattern}`"), label);
            }
            patterns.push(&*pattern.to_owned().leak());
        }
        patterns.leak()
    }

    fn raft_events(&mut self, file: &DescriptionFile) -> DeclaredEvents {
        let mut listed = RaftEventKinds::NONE;
        for Text(name) in &file.raft_events {
            match REPORTABLE.iter().find(|kind| raft_event_name(*kind) == *name.get_ref()) {
                Some(kind) => listed.insert(kind),
                None => {
                    let message = format!("a server has no Raft event `{}`", name.get_ref());
                    let help = format!("expected one of {}", quoted_names(REPORTABLE));
                    self.error("S017", name.span(), message, "").help = Some(help);
                }
            }
        }

        // With any of these keys, the cluster may start small and grow, or change later.
        let mut operations = file.client.iter().flat_map(|client| &client.operations);
        let may_change = file.first.is_some()
            || file.init.is_some()
            || file.on_start.is_some()
            || file.auto_join
            || file.remove.is_some()
            || operations.any(|operation| matches!(operation, OptionalOperation::Membership));
        DeclaredEvents { listed, has_fixed_members: !may_change }
    }

    fn log(&mut self, file: &DescriptionFile) -> LogPatterns {
        let log = &file.log;
        let mut roles = Vec::new();
        for (role, patterns) in [(Role::Leader, &log.leader), (Role::Follower, &log.follower)] {
            let patterns = self.patterns(patterns.as_ref(), &[Term]);
            roles.extend(patterns.into_iter().map(|pattern| (role, pattern)));
        }

        let mut events = BTreeMap::new();
        for (name, patterns) in &log.events {
            self.check_name(name, patterns.0.span());
            events.insert(name.clone(), self.patterns(Some(patterns), &[]));
        }

        let mut forbidden = BTreeMap::new();
        for (name, patterns) in &log.forbidden {
            self.check_name(name, patterns.0.span());
            let patterns = patterns.texts().iter().map(|text| self.failure_pattern(text)).collect();
            forbidden.insert(name.clone(), patterns);
        }

        let ready = self.patterns(log.ready.as_ref(), &[Term]);
        let removed = self.patterns(log.removed.as_ref(), &[]);
        let fatal = log.fatal.as_ref().map(Patterns::texts).unwrap_or_default();
        let fatal = fatal.iter().map(|text| self.failure_pattern(text)).collect();
        LogPatterns { roles, ready, removed, fatal, forbidden, events }
    }

    fn expected_exits(&mut self, file: &DescriptionFile) -> ExpectedExits {
        let stop_status = file.stop_status.map(i32::from);
        let mut exits = ExpectedExits { stop_status, ..ExpectedExits::default() };
        for text in &file.disk_error_exits {
            let reason = text.0.get_ref();
            if !Wording::of(reason).as_str().contains(char::is_alphabetic) {
                let label = "expected words without digits that tell this reason from others";
                self.error("S017", text.0.span(), "the text matches almost any reason", label);
            }
            exits.after_disk_error.push(reason.clone());
        }

        let Some(list) = &file.expected_exits else { return exits };

        for exit in list.get_ref() {
            match exit {
                ExpectedExit::Status(status) => exits.statuses.push(i32::from(*status)),
                ExpectedExit::Line(line) => {
                    let text = Text(toml::Spanned::new(list.span(), line.clone()));
                    exits.lines.push(self.failure_pattern(&text));
                }
            }
        }
        exits
    }

    /// Reads a pattern for a line that reports a failure or explains an exit.
    fn failure_pattern(&mut self, text: &Text) -> Pattern {
        if !text.0.get_ref().contains(char::is_alphanumeric) {
            let label = "expected words that tell this line from others";
            self.error("S017", text.0.span(), "the pattern matches almost any line", label);
        }
        self.template(text, &[], Extras::None).into()
    }

    fn check_name(&mut self, name: &str, span: Range<usize>) {
        if !is_name(name) || name.contains(':') {
            let label = "expected lowercase letters, digits and hyphens";
            self.error("S017", span, format!("invalid name `{name}`"), label);
        }
    }

    fn actions(&mut self, file: &DescriptionFile) -> Actions {
        let mut tasks = BTreeMap::new();
        for (name, table) in &file.tasks {
            self.check_name(name, action_span(table));
            tasks.insert(name.clone(), self.action(name, table));
        }

        let mut optional = |name, table: &Option<ActionTable>| {
            table.as_ref().map(|table| self.action(name, table))
        };
        Actions {
            init: optional("init", &file.init),
            on_start: optional("on-start", &file.on_start),
            ready: optional("ready", &file.ready),
            digest: optional("digest", &file.digest),
            workload: optional("workload", &file.workload),
            check: optional("check", &file.check),
            tasks,
        }
    }

    fn action(&mut self, name: &str, table: &ActionTable) -> Action {
        let mut placeholders = ACTION_PLACEHOLDERS.to_vec();
        if name == "check" {
            placeholders.push(Healthy);
        }

        let request = match (&table.command, &table.request) {
            (None, Some(request)) => request,
            (Some(words), None) if table.body.is_none() && table.ok.is_none() => {
                let command = self.command(words, &placeholders, Extras::SettingsAndFiles);
                return Action::Program(command);
            }
            _ => {
                let label = "expected either `command`, or `request` with `body` and `ok`";
                let message = format!("`{name}` is neither a program nor a request");
                self.error("S014", action_span(table), message, label);
                return Action::Program(CommandLine::default());
            }
        };

        let mut endpoint = self.request(name, request, table.body.as_ref(), &placeholders);
        let captures: &[Placeholder] =
            if name == "digest" { &[Id, Index, Ip, Digest] } else { &[Id, Index, Ip] };
        match &table.ok {
            Some(ok) => self.add_responses(&mut endpoint, Meaning::Ok, ok, captures),
            None => {
                // A pattern matches the start of a response, so this accepts any 2xx status.
                let any = Template::parse("2", Scope::default()).expect("the template is valid");
                endpoint.patterns.push((Meaning::Ok, any.into()));
            }
        }

        if name == "digest" && !captures_all(table.ok.as_ref(), &[Digest]) {
            let label = "expected an `ok` with {digest}, as in \"200 {digest}\"";
            self.error("S011", request.0.span(), "the response's digest is not captured", label);
        }

        Action::Request(endpoint)
    }

    fn interface(&mut self, file: &DescriptionFile) -> Interface {
        let tables = [&file.get, &file.put, &file.delete, &file.append, &file.cas, &file.create];
        let changes = [&file.add, &file.remove, &file.add_learner, &file.promote];
        let mut tables = tables
            .into_iter()
            .flatten()
            .map(Equivalents::first)
            .chain(changes.into_iter().flatten());
        let first = tables.next().map(|table| &table.request);
        let first = first.or(file.members.as_ref().map(|table| &table.request));

        match (&file.client, first) {
            (None, None) => Interface::None,
            (Some(client), None) => self.client(client),
            (Some(_), Some(Text(request))) => {
                let message = "a client program replaces the HTTP interface";
                self.error("S014", request.span(), message, "remove this table");
                Interface::None
            }
            (None, Some(_)) => {
                for (key, table) in [("get", &file.get), ("put", &file.put)] {
                    if table.is_none() {
                        let label = "an HTTP interface needs [get] and [put]";
                        self.error("S011", WHOLE_FILE, format!("missing key `{key}`"), label);
                    }
                }

                match self.operations(file) {
                    Some(operations) => Interface::Http(Box::new(operations)),
                    None => Interface::None,
                }
            }
        }
    }

    fn client(&mut self, client: &ClientTable) -> Interface {
        let has = |operation| client.operations.contains(&operation);
        let capabilities = Capabilities {
            delete: has(OptionalOperation::Delete),
            append: has(OptionalOperation::Append),
            cas: has(OptionalOperation::Cas),
            membership: has(OptionalOperation::Membership),
            learners: has(OptionalOperation::Learners),
            ..Capabilities::NONE
        };

        if capabilities.learners && !capabilities.membership {
            let span = client.command.first().map_or(WHOLE_FILE, |program| program.0.span());
            self.error("S014", span, "the operation `learners` requires `membership`", "");
        }

        let command = self.command(&client.command, &NODE_PLACEHOLDERS, Extras::SettingsAndFiles);
        Interface::Program(command, capabilities)
    }

    /// Reads a duration from `least` to `most`. An error calls it `name`.
    fn duration(&mut self, Text(text): &Text, name: &str, least: &str, most: &str) -> Nanos {
        let duration = parse_duration(text.get_ref());
        if !(parse_duration(least)..=parse_duration(most)).contains(&duration) {
            let message = format!("invalid {name} `{}`", text.get_ref());
            let label = format!("expected a duration from {least:?} to {most:?}");
            self.error("S015", text.span(), message, label);
        }
        duration.unwrap_or_default()
    }

    fn min_nodes(&mut self, count: &toml::Spanned<u64>, file: &DescriptionFile) -> u64 {
        let message = format!("`min-nodes` is {}", count.get_ref());
        if !(1..=3).contains(count.get_ref()) {
            self.error("S015", count.span(), message, "expected 1, 2 or 3");
        } else if file.single_node && *count.get_ref() > 1 {
            self.error("S014", count.span(), message, "this contradicts `single-node`");
        }
        *count.get_ref()
    }

    fn max_nodes(&mut self, count: &toml::Spanned<u64>) -> u64 {
        if *count.get_ref() < 3 {
            let message = format!("`max-nodes` is {}", count.get_ref());
            let label = "expected at least 3; see also `single-node`";
            self.error("S015", count.span(), message, label);
        }
        *count.get_ref()
    }

    fn template(
        &mut self,
        Text(text): &Text,
        placeholders: &[Placeholder],
        extras: Extras,
    ) -> Template {
        let settings = if extras == Extras::None { &[][..] } else { &self.settings };
        let tiers = if extras == Extras::None { None } else { Some(&self.tiers[..]) };
        let scope =
            Scope { placeholders, settings, tiers, has_files: extras == Extras::SettingsAndFiles };
        let unknown = match Template::parse(text.get_ref(), scope) {
            Ok(template) => {
                self.used_settings.extend(template.settings());
                return template;
            }
            Err(unknown) => unknown,
        };

        let mut names: Vec<&str> =
            placeholders.iter().map(|placeholder| placeholder.name()).collect();
        names.extend(settings.iter().map(String::as_str));
        if let Some(tiers) = tiers {
            names.push(VOTERS);
            names.extend(tiers.iter().map(TierName::as_str));
        }
        if scope.has_files {
            names.push("file:NAME");
        }

        let near = squall_trace::closest_match(unknown, &names);
        let is_file_for_node = unknown.starts_with("file:") && extras == Extras::Settings;
        let help = if is_file_for_node {
            Some(NO_FILES_ON_NODES.to_owned())
        } else {
            near.map(|near| format!("did you mean `{{{near}}}`?"))
        };
        let label = if names.is_empty() {
            "this text cannot have placeholders".to_owned()
        } else {
            format!("expected one of {{{}}}", names.join("}, {"))
        };

        // The text may be a whole configuration file, so point at the placeholder itself.
        let placeholder = format!("{{{unknown}}}");
        let mut span = text.span();
        if let Some(offset) = self.source.get(span.clone()).and_then(|raw| raw.find(&placeholder)) {
            span.start += offset;
            span.end = span.start + placeholder.len();
        }
        self.error("S017", span, format!("unknown placeholder `{placeholder}`"), label).help = help;

        Template::default()
    }

    fn patterns(&mut self, patterns: Option<&Patterns>, captures: &[Placeholder]) -> Vec<Pattern> {
        let texts = patterns.map(Patterns::texts).unwrap_or_default();
        texts.iter().map(|text| self.template(text, captures, Extras::None).into()).collect()
    }

    fn add_responses(
        &mut self,
        endpoint: &mut Endpoint,
        meaning: Meaning,
        patterns: &Patterns,
        captures: &[Placeholder],
    ) {
        let has_status = |text: &Text| text.0.get_ref().starts_with(|c| matches!(c, '1'..='5'));
        if !patterns.texts().iter().all(has_status) {
            let label = "a response is its status code, a space and its body, as in \"200 *done\"";
            self.error("S013", patterns.0.span(), "the pattern has no status code", label);
        }

        let patterns = self.patterns(Some(patterns), captures);
        endpoint.patterns.extend(patterns.into_iter().map(|pattern| (meaning, pattern)));
    }

    fn operations(&mut self, file: &DescriptionFile) -> Option<Operations> {
        let members = file.members.as_ref().map(|table| self.member_list(table));
        let is_named = file.members.as_ref().is_some_and(|list| {
            list.entry.texts().iter().all(|entry| entry.0.get_ref().contains("{member}"))
        });
        let node: &[Placeholder] =
            if is_named { &[Id, Index, Ip, Member] } else { &[Id, Index, Ip] };

        let key = &[Key, KeyBase64];
        let value = &[Value, ValueBase64];
        let get = self.equivalents("get", file.get.as_ref(), &[key]);
        let put = self.equivalents("put", file.put.as_ref(), &[key, value]);
        let delete = self.equivalents("delete", file.delete.as_ref(), &[key]);
        let append = self.equivalents("append", file.append.as_ref(), &[key, value]);
        let create = self.equivalents("create", file.create.as_ref(), &[key, value]);
        let cas = self.equivalents(
            "cas",
            file.cas.as_ref(),
            &[key, value, &[Expect, ExpectBase64, Version]],
        );

        let mut changes = BTreeMap::new();
        for (kind, table, inputs) in [
            (ChangeKind::Add, &file.add, &[Id, Index, Ip][..]),
            (ChangeKind::Remove, &file.remove, node),
            (ChangeKind::AddLearner, &file.add_learner, &[Id, Index, Ip]),
            (ChangeKind::Promote, &file.promote, node),
        ] {
            if let Some(table) = table {
                changes.insert(kind, self.endpoint(kind.name(), table, &[inputs]));
            }
        }

        self.check_dependencies(file, cas.iter().any(Endpoint::sends_version));
        if get.is_empty() || put.is_empty() {
            return None;
        }

        Some(Operations { get, put, delete, append, cas, create, changes, members })
    }

    fn equivalents(
        &mut self,
        name: &str,
        requests: Option<&Equivalents>,
        inputs: &[&[Placeholder]],
    ) -> Vec<Endpoint> {
        let tables = requests.map(Equivalents::tables).unwrap_or_default();
        tables.iter().map(|table| self.endpoint(name, table, inputs)).collect()
    }

    /// Reports each operation that lacks another part of the description that it depends on.
    fn check_dependencies(&mut self, file: &DescriptionFile, cas_sends_version: bool) {
        let mut report = |table: &OperationTable, message: &str| {
            self.error("S014", table.request.0.span(), message, "");
        };

        if let (Some(table), None) | (None, Some(table)) = (&file.cas, &file.create) {
            report(table.first(), "[cas] and [create] require each other");
        }
        match (&file.add, &file.remove, file.auto_join) {
            (Some(add), _, true) => report(add, "`auto-join` replaces [add]"),
            (None, Some(remove), true) if file.members.is_none() => {
                report(remove, "with `auto-join`, [remove] requires [members]");
            }
            (Some(table), None, false) | (None, Some(table), false) => {
                report(table, "[add] and [remove] require each other");
            }
            _ => {}
        }
        match (&file.add_learner, &file.promote) {
            (Some(table), None) | (None, Some(table)) => {
                report(table, "[add-learner] and [promote] require each other");
            }
            (Some(table), _) if file.add.is_none() => report(table, "[add-learner] requires [add]"),
            _ => {}
        }
        if let Some(remove) = &file.remove
            && file.log.leader.is_none()
            && !file.raft_events.iter().any(|Text(name)| name.get_ref() == "role")
        {
            report(remove, "[remove] requires `log.leader`, to find the leader");
        }

        let mut reads = file.get.iter().flat_map(Equivalents::tables);
        let reads_version = reads.all(|get| captures_all(Some(&get.ok), &[Version]));
        if let Some(cas) = &file.cas
            && cas_sends_version
            && !reads_version
        {
            report(cas.first(), "[cas] sends a {version}, but `ok` in [get] does not capture one");
        }
    }

    fn member_list(&mut self, table: &MembersTable) -> MemberList {
        let endpoint = self.request("members", &table.request, table.body.as_ref(), &[]);

        let errors = self.errors.len();
        let mut entries = Vec::new();
        for text in table.entry.texts() {
            entries.push(self.template(&text, &[Id, Index, Ip, Member], Extras::None));
        }

        let identifies_node =
            !entries.is_empty() && entries.iter().all(|entry| entry.contains(&[Id, Index, Ip]));
        if self.errors.len() == errors && !identifies_node {
            let message = "`entry` does not identify a node";
            self.error("S011", table.entry.0.span(), message, "use {id} or {ip}");
        }

        MemberList { endpoint, entries: entries.into_iter().map(Pattern::from).collect() }
    }

    /// Returns an endpoint without patterns.
    fn request(
        &mut self,
        name: &str,
        line: &Text,
        body: Option<&Text>,
        inputs: &[Placeholder],
    ) -> Endpoint {
        let words: Vec<&str> = line.0.get_ref().split(' ').collect();
        if !matches!(words[..], [_, path] if path.starts_with('/')) {
            let label = "expected a method and a path, such as \"PUT /{key}\"";
            self.error("S013", line.0.span(), "invalid request line", label);
        }

        let request = self.template(line, inputs, Extras::SettingsAndFiles);
        let body = body.map(|body| self.template(body, inputs, Extras::SettingsAndFiles));
        Endpoint {
            name: name.to_owned(),
            request,
            body: body.unwrap_or_default(),
            patterns: Vec::new(),
        }
    }

    /// Validates the table `name`, whose request must contain one form of each of the `inputs`.
    fn endpoint(
        &mut self,
        name: &str,
        table: &OperationTable,
        inputs: &[&[Placeholder]],
    ) -> Endpoint {
        let errors = self.errors.len();
        let span = table.request.0.span();
        let placeholders = [inputs.concat(), vec![Request]].concat();
        let mut endpoint = self.request(name, &table.request, table.body.as_ref(), &placeholders);
        let captures: &[Placeholder] =
            if name == "get" { &[Value, ValueBase64, Version] } else { &[] };
        self.add_responses(&mut endpoint, Meaning::Ok, &table.ok, captures);

        // An invalid template is replaced by an empty one, which would seem to send nothing.
        if self.errors.len() == errors {
            let is_sent = |forms| endpoint.request.contains(forms) || endpoint.body.contains(forms);
            for forms in inputs.iter().filter(|forms| !is_sent(forms)) {
                let message = format!("[{name}] does not send `{{{}}}`", forms[0].name());
                self.error("S011", span.clone(), message, "use it in `request` or `body`");
            }

            if name == "get" && !captures_all(Some(&table.ok), &[Value, ValueBase64]) {
                let label = "expected {value} or {value:base64}, as in \"200 {value}\"";
                self.error("S011", table.ok.0.span(), "`ok` does not capture the value", label);
            }
        }

        let negatives = [
            ("absent", &table.absent, name == "get"),
            ("mismatch", &table.mismatch, matches!(name, "cas" | "create")),
        ];
        for (key, patterns, is_needed) in negatives {
            match (patterns, is_needed) {
                (Some(patterns), true) => {
                    self.add_responses(&mut endpoint, Meaning::Negative, patterns, &[]);
                }
                (Some(Patterns(patterns)), false) => {
                    let message = format!("[{name}] cannot have `{key}`");
                    self.error("S010", patterns.span(), message, "");
                }
                (None, true) => {
                    let message = format!("missing key `{key}` in [{name}]");
                    self.error("S011", span.clone(), message, "");
                }
                (None, false) => {}
            }
        }

        if let Some(refused) = &table.refused {
            self.add_responses(&mut endpoint, Meaning::Refused, refused, &[]);
        }
        endpoint
    }
}

/// Returns whether there are patterns, and each of them captures one of the `forms`.
fn captures_all(patterns: Option<&Patterns>, forms: &[Placeholder]) -> bool {
    let captures = |Text(text): &Text| {
        forms.iter().any(|form| text.get_ref().contains(&format!("{{{}}}", form.name())))
    };
    let texts = patterns.map(Patterns::texts).unwrap_or_default();
    !texts.is_empty() && texts.iter().all(captures)
}

fn action_span(table: &ActionTable) -> Range<usize> {
    let program = table.command.as_ref().and_then(|words| words.first());
    program.or(table.request.as_ref()).map_or(WHOLE_FILE, |text| text.0.span())
}

/// Declares the `node` options of a scenario. A contract needs them for the rest of the process, so
/// they are leaked, once for each description that has settings.
fn options(settings: &[Setting]) -> &'static [OptionSpec] {
    if settings.is_empty() {
        return KernelOptions::SPECS;
    }

    let setting_specs = settings.iter().map(|setting| {
        let about = "The position of this setting's alternative in the description, from 1.";
        let kind = OptionKind::Int(1, setting.alternatives.len() as u64);
        let option = OptionSpec::new(setting.name.clone().leak(), about, kind, 1);
        OptionSpec { per_node: true, ..option }
    });
    KernelOptions::SPECS.iter().copied().chain(setting_specs).collect::<Vec<_>>().leak()
}

/// Returns `true` if a description has HTTP requests other than the clients' operations.
fn sends_requests_to_voters(file: &DescriptionFile) -> bool {
    let actions =
        [&file.init, &file.on_start, &file.ready, &file.digest, &file.workload, &file.check];
    let mut actions = actions.into_iter().flatten().chain(file.tasks.values());
    actions.any(|action| action.request.is_some()) || file.add.is_some() || file.members.is_some()
}
