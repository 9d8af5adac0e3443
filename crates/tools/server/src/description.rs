//! The description file, which says how to start a server and how to talk to it.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use schemars::JsonSchema;
use serde::Deserialize;
use squall_posix::net::address_of;
use squall_scenario::parse::quantity::parse_duration;
use squall_scenario::{Diagnostic, Diagnostics, Scenario};
use squall_system::options::{MILLISECOND, OptionKind, SECOND};
use squall_system::{
    Capabilities, Contract, CrashModel, LinkContract, Nanos, NodeId, NodeSet, RestartContract,
    Role, SettingsSupport, Support, SystemOptions as _, system_options,
};
use toml::Spanned;

use crate::Error;
use crate::operations::{Endpoint, MemberList, Operations};
use crate::template::Placeholder::{
    self, Cluster, Expect, ExpectBase64, Here, Id, Ip, Key, KeyBase64, Member, Nodes, Term, Value,
    ValueBase64,
};
use crate::template::{Pattern, Template};

/// The environment of a server, unless its description overrides these variables.
const ENVIRONMENT: [(&str, &str); 3] =
    [("HOME", "/squall/data"), ("PATH", "/usr/local/bin:/usr/bin:/bin"), ("TMPDIR", "/tmp")];

/// The placeholders in commands, environment variables and files.
const NODE_PLACEHOLDERS: [Placeholder; 5] = [Id, Ip, Nodes, Cluster, Here];

/// Returns the value of `{id}` or `{ip}` for a node, or `None` for any other placeholder.
pub(crate) fn describe_node(node: NodeId, placeholder: Placeholder) -> Option<String> {
    match placeholder {
        Id => Some(node.to_string()),
        Ip => Some(address_of(node).to_string()),
        _ => None,
    }
}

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

/// A string with its location in the file.
#[derive(Deserialize, JsonSchema)]
#[serde(transparent)]
#[schemars(inline)]
struct Text(#[schemars(with = "String")] Spanned<String>);

/// A number of nodes with its location in the file.
#[derive(Deserialize, JsonSchema)]
#[serde(transparent)]
#[schemars(inline)]
struct NodeCount(#[schemars(with = "u64", range(min = 1, max = 3))] Spanned<u64>);

/// A description of a server for Squall.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
#[schemars(title = "Squall server description")]
struct DescriptionFile {
    /// The program and its arguments. The program is looked up in PATH, or relative to this file if
    /// it contains a slash. The arguments may contain {id}, {ip}, {nodes}, {cluster} and {here}.
    command: Vec<Text>,
    /// Additional arguments for a node that joins a running cluster.
    #[serde(default)]
    join: Vec<Text>,
    /// A program and its arguments, which must succeed once on each node before the server first
    /// starts there.
    setup: Option<Vec<Text>>,
    /// How one member is written in {cluster}, with {id} and {ip}. Default: "{ip}".
    member: Option<Text>,
    /// The server's minimum election timeout, such as "1s". Liveness deadlines and the built-in
    /// scenarios scale with it.
    election_timeout: Text,
    /// The size of the smallest cluster that works, from 1 to 3. Default: 1.
    min_nodes: Option<NodeCount>,
    /// The port of the server's HTTP interface. Required with `get` and `put`, unless there is a
    /// `client`.
    port: Option<std::num::NonZeroU16>,
    /// Additional headers for every request.
    #[serde(default)]
    headers: BTreeMap<String, String>,
    /// Environment variables, with the same placeholders as `command`.
    #[serde(default)]
    env: BTreeMap<String, Text>,
    /// The names and contents of files in /squall/config, with the same placeholders as `command`.
    #[serde(default)]
    files: BTreeMap<String, Text>,
    /// The log lines that reveal a node's role, so that faults can target the leader.
    log: Option<LogTable>,
    /// Reads a key. `ok` must capture {value} or {value:base64}, and `absent` is required.
    get: Option<OperationTable>,
    /// Writes {value} to a key.
    put: Option<OperationTable>,
    /// Removes a key.
    delete: Option<OperationTable>,
    /// Appends {value} to a key's value.
    append: Option<OperationTable>,
    /// Writes {value} if the key's value is {expect}. Requires `mismatch`, and the `create` table.
    cas: Option<OperationTable>,
    /// Writes {value} if the key is absent. Requires `mismatch`, and the `cas` table.
    create: Option<OperationTable>,
    /// Adds the voter with {id} and {ip}. Requires the `remove` and `log` tables.
    add: Option<OperationTable>,
    /// Removes the voter with {id} and {ip}, or the {member} that the `members` table captures.
    remove: Option<OperationTable>,
    /// Lists the members. With this table, a joining node starts only once it is listed.
    members: Option<MembersTable>,
    /// A program that performs the operations, instead of HTTP requests.
    client: Option<ClientTable>,
}

/// An HTTP request that lists the members of the cluster.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct MembersTable {
    /// The method and the path.
    request: Text,
    /// The request's body.
    #[serde(default)]
    body: String,
    /// A pattern that occurs in the response if the node with {id} or {ip} is a member. It can
    /// capture the server's own name for that node as {member}.
    entry: Text,
}

/// A program that runs next to each server, reads operations from its standard input and writes
/// their results to its standard output, as lines of JSON.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct ClientTable {
    /// The program and its arguments, as for the server. It has the server's `env` and `files`.
    command: Vec<Text>,
    /// The operations that the program supports in addition to get and put.
    #[serde(default)]
    operations: Vec<OptionalOperation>,
}

#[derive(Deserialize, JsonSchema, PartialEq)]
#[serde(rename_all = "lowercase")]
enum OptionalOperation {
    Delete,
    Append,
    Cas,
    Membership,
}

/// Patterns for lines of the server's output. `*` matches any text, and {term} captures the term.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct LogTable {
    /// The line with which a node becomes the leader.
    leader: Text,
    /// The line with which a node stops being the leader.
    follower: Option<Text>,
    /// The line with which a node explains that it exits because it was removed from the cluster.
    removed: Option<Text>,
}

/// An HTTP request, and patterns for its responses.
///
/// A pattern matches the start of the status code, a space and the body, and `*` matches any text.
/// The outcome of a request is unknown if no pattern matches.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct OperationTable {
    /// The method and the path, such as "PUT /{key}". May contain {key}, {value} and {expect}, or
    /// their base64 forms, such as {key:base64}.
    request: Text,
    /// The request's body, with the same placeholders as `request`.
    body: Option<Text>,
    /// The response if the operation has taken effect.
    ok: Text,
    /// For `get`, the response if the key doesn't exist. It is tried after `ok`.
    absent: Option<Text>,
    /// For `cas` and `create`, the response if the comparison has failed. It is tried after `ok`.
    mismatch: Option<Text>,
    /// The responses that guarantee that the request had no effect and never will.
    #[serde(default)]
    refused: Vec<Text>,
}

/// Returns the JSON Schema of a server description.
#[must_use]
pub fn description_schema() -> serde_json::Value {
    schemars::schema_for!(DescriptionFile).to_value()
}

/// A validated description.
pub(crate) struct Description {
    name: String,
    version: String,
    directory: PathBuf,
    pub(crate) command: CommandLine,
    /// The command for a node that joins a running cluster.
    pub(crate) join: CommandLine,
    pub(crate) setup: Option<CommandLine>,
    pub(crate) removal: Option<Pattern>,
    member: Template,
    environment: Vec<(String, Template)>,
    files: Vec<(String, Template)>,
    pub(crate) election_timeout: Nanos,
    pub(crate) min_nodes: u64,
    pub(crate) roles: Vec<(Role, Pattern)>,
    pub(crate) interface: Interface,
}

#[derive(Clone, Default)]
pub(crate) struct CommandLine {
    program: PathBuf,
    arguments: Vec<Template>,
}

/// The way in which operations are performed.
pub(crate) enum Interface {
    Http(Arc<Operations>),
    Program(CommandLine, Capabilities),
}

/// The command and configuration files of one node.
pub(crate) struct Launch {
    pub(crate) program: PathBuf,
    pub(crate) arguments: Vec<String>,
    pub(crate) environment: Vec<(String, String)>,
    pub(crate) files: Vec<(String, String)>,
}

/// A server binary with its description. It is cheap to clone.
#[derive(Clone)]
pub struct Server(Arc<Description>);

/// The configuration of the nodes that run a [`Server`] in one scenario.
#[derive(Clone, Debug)]
pub struct ServerConfig {
    pub(crate) server: Server,
    pub(crate) nodes: NodeId,
    /// How long a client waits for a response.
    pub(crate) request_timeout: Nanos,
    pub(crate) options: KernelOptions,
    pub(crate) kept_data: Option<PathBuf>,
}

impl ServerConfig {
    /// Makes each node copy its data directory to `directory`: to `n1/start-0`, `n1/start-1` and so
    /// on whenever it starts, and to `n1/end` when it ends. Earlier copies are replaced.
    #[must_use]
    pub fn keep_data(self, directory: Option<PathBuf>) -> Self {
        ServerConfig { kept_data: directory, ..self }
    }

    pub(crate) fn contract(&self) -> Contract {
        let is_strict = self.options.strict_names;
        self.server.contract(if is_strict { CrashModel::Posix } else { CrashModel::Ext4 })
    }
}

impl Server {
    /// Reads a description, and finds the program that it names.
    ///
    /// # Errors
    ///
    /// Returns an error if the file cannot be read, if it is invalid, or if the program doesn't
    /// exist.
    pub fn load(path: &Path) -> Result<Self, Error> {
        let unreadable = |error| Error::Read { path: path.to_owned(), error };
        let text = std::fs::read_to_string(path).map_err(unreadable)?;
        let directory = path.canonicalize().map_err(unreadable)?.with_file_name("");
        let mut reader = Reader::default();
        let description = match toml::from_str(&text) {
            Ok(file) => reader.description(&file, path, directory, &text),
            Err(error) => {
                let (message, span) = (error.message().to_owned(), error.span().unwrap_or(0..0));
                let codes =
                    [("unknown field", "S010"), ("missing field", "S011"), ("invalid ", "S013")];
                let code = codes
                    .iter()
                    .find(|(start, _)| message.starts_with(start))
                    .map_or("S003", |(_, code)| code);
                reader.error(code, span, message.replacen(" field ", " key ", 1), String::new());
                None
            }
        };
        reader.errors.sort_by_key(|error| error.span.start);
        description
            .filter(|_| reader.errors.is_empty())
            .map(|valid| Server(Arc::new(valid)))
            .ok_or_else(|| {
                let file = path.display().to_string();
                Error::Invalid(Box::new(Diagnostics {
                    file,
                    text,
                    flags: Vec::new(),
                    list: reader.errors,
                }))
            })
    }

    /// Returns the server's name, which is that of its description without the extension.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.0.name
    }

    /// Returns a checksum of the program and its description. A run can only be replayed with the
    /// same version.
    #[must_use]
    pub fn version(&self) -> &str {
        &self.0.version
    }

    /// Returns the node configuration for a scenario.
    #[must_use]
    pub fn config(&self, scenario: &Scenario) -> ServerConfig {
        // The simulator adds the voters that are missing.
        let missing = self.0.min_nodes.saturating_sub(scenario.cluster.nodes);
        let (nodes, request_timeout) =
            (scenario.cluster.total_nodes() + missing, scenario.workload.attempt_timeout);
        let options = scenario.node_settings().options();
        ServerConfig { server: self.clone(), nodes, request_timeout, options, kept_data: None }
    }

    pub(crate) fn description(&self) -> &Description {
        &self.0
    }

    fn contract(&self, crash_model: CrashModel) -> Contract {
        let election_timeout = Support::Fixed(self.0.election_timeout);
        Contract {
            link: LinkContract::DATAGRAMS,
            restart: RestartContract::Durable,
            crash_model,
            allows_rejoining: false,
            min_voters: self.0.min_nodes,
            stops_on_disk_error: true,
            capabilities: match &self.0.interface {
                Interface::Http(operations) => operations.capabilities(),
                Interface::Program(_, capabilities) => *capabilities,
            },
            settings: SettingsSupport {
                election_timeout,
                options: KernelOptions::SPECS,
                ..SettingsSupport::UNKNOWN
            },
            ..Contract::MINIMAL
        }
    }

    pub(crate) fn launch(&self, command: &CommandLine, node: NodeId, members: NodeSet) -> Launch {
        let own = |node, placeholder| describe_node(node, placeholder).unwrap_or_default();
        let member = |node| self.0.member.fill(&|placeholder| own(node, placeholder));
        let value = |placeholder| match placeholder {
            Nodes => members.iter().count().to_string(),
            Cluster => members.iter().map(member).collect::<Vec<_>>().join(","),
            Here => self.0.directory.components().as_path().display().to_string(),
            _ => own(node, placeholder),
        };
        let fill = |(name, template): &(String, Template)| (name.clone(), template.fill(&value));
        let defaults = ENVIRONMENT.iter().map(|&(name, value)| (name.to_owned(), value.to_owned()));
        Launch {
            program: command.program.clone(),
            arguments: command.arguments.iter().map(|argument| argument.fill(&value)).collect(),
            environment: defaults.chain(self.0.environment.iter().map(fill)).collect(),
            files: self.0.files.iter().map(fill).collect(),
        }
    }
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.name(), self.version())
    }
}

/// Validates a description, and collects all of its errors. After an error, it continues with a
/// dummy value.
#[derive(Default)]
struct Reader {
    errors: Vec<Diagnostic>,
    /// The checksum of the programs so far.
    programs: crc32fast::Hasher,
}

impl Reader {
    fn error(&mut self, code: &'static str, span: Range<usize>, message: String, label: String) {
        self.errors.push(Diagnostic {
            code,
            message,
            source: 0,
            span,
            label,
            related: None,
            help: None,
        });
    }

    fn description(
        &mut self,
        file: &DescriptionFile,
        path: &Path,
        directory: PathBuf,
        text: &str,
    ) -> Option<Description> {
        let mut named = |table: &BTreeMap<String, Text>| -> Vec<_> {
            table
                .iter()
                .map(|(name, text)| (name.clone(), self.template(text, &NODE_PLACEHOLDERS)))
                .collect()
        };
        let (environment, files) = (named(&file.env), named(&file.files));
        for (name, text) in file.files.iter().filter(|(name, _)| name.contains('/')) {
            let label = "the files are created directly in /squall/config".to_owned();
            self.error(
                "S017",
                text.0.span(),
                format!("the file name `{name}` contains a slash"),
                label,
            );
        }
        let (command, interface) =
            (self.command(&file.command, &directory), self.interface(file, &directory));
        let roles = file.log.iter().flat_map(|log| {
            [(Role::Leader, Some(&log.leader)), (Role::Follower, log.follower.as_ref())]
        });
        let member = file.member.as_ref().map(|member| self.template(member, &[Id, Ip]));
        let mut join = command.clone();
        join.arguments.extend(file.join.iter().map(|text| self.template(text, &NODE_PLACEHOLDERS)));
        let removal = file.log.as_ref().and_then(|log| log.removed.as_ref());
        Some(Description {
            join,
            setup: file.setup.as_ref().map(|setup| self.command(setup, &directory)),
            removal: removal.map(|text| self.template(text, &[]).into()),
            name: path.file_stem().unwrap_or_default().to_string_lossy().into_owned(),
            version: format!(
                "{:08x}-{:08x}",
                self.programs.clone().finalize(),
                crc32fast::hash(text.as_bytes())
            ),
            directory,
            command,
            member: member
                .unwrap_or_else(|| Template::parse("{ip}", &[Ip]).expect("the template is valid")),
            environment,
            files,
            election_timeout: self.election_timeout(&file.election_timeout),
            min_nodes: file.min_nodes.as_ref().map_or(1, |count| self.min_nodes(count)),
            roles: roles
                .filter_map(|(role, text)| Some((role, self.template(text?, &[Term]).into())))
                .collect(),
            interface: interface?,
        })
    }

    fn command(&mut self, words: &[Text], directory: &Path) -> CommandLine {
        let Some((Text(name), arguments)) = words.split_first() else {
            self.error("S024", 0..0, "a command is empty".to_owned(), String::new());
            return CommandLine::default();
        };
        let (directories, place): (Vec<PathBuf>, _) = match name.get_ref().contains('/') {
            true => (vec![directory.to_owned()], "a path is relative to this file"),
            false => (
                std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default()).collect(),
                "not found in PATH",
            ),
        };
        let found = directories.iter().find_map(|directory| {
            let path = std::path::absolute(directory.join(name.get_ref()))
                .ok()
                .filter(|path| path.is_file())?;
            self.programs.update(&std::fs::read(&path).ok()?);
            Some(path)
        });
        if found.is_none() {
            self.error(
                "S017",
                name.span(),
                format!("cannot find the program `{}`", name.get_ref()),
                place.to_owned(),
            );
        }
        let arguments =
            arguments.iter().map(|text| self.template(text, &NODE_PLACEHOLDERS)).collect();
        CommandLine { program: found.unwrap_or_default(), arguments }
    }

    fn interface(&mut self, file: &DescriptionFile, directory: &Path) -> Option<Interface> {
        let Some(client) = &file.client else {
            let required = [
                ("port", file.port.is_some()),
                ("get", file.get.is_some()),
                ("put", file.put.is_some()),
            ];
            for (key, _) in required.into_iter().filter(|(_, is_present)| !is_present) {
                let label =
                    "a description needs either `port`, [get] and [put], or [client]".to_owned();
                self.error("S011", 0..0, format!("missing key `{key}`"), label);
            }
            return self.operations(file).map(|operations| Interface::Http(Arc::new(operations)));
        };
        let tables = [&file.get, &file.put, &file.delete, &file.append, &file.cas, &file.create];
        if tables.into_iter().chain([&file.add, &file.remove]).any(Option::is_some)
            || file.members.is_some()
            || file.port.is_some()
            || !file.headers.is_empty()
        {
            let (span, label) = (
                client.command.first().map_or(0..0, |word| word.0.span()),
                "remove `port`, `headers` and the requests",
            );
            self.error(
                "S014",
                span,
                "a client program replaces the HTTP interface".to_owned(),
                label.to_owned(),
            );
        }
        use OptionalOperation::{Append, Cas, Delete, Membership};
        let [delete, append, cas, membership] = [Delete, Append, Cas, Membership]
            .map(|operation| client.operations.contains(&operation));
        let capabilities = Capabilities { delete, append, cas, membership, ..Capabilities::NONE };
        Some(Interface::Program(self.command(&client.command, directory), capabilities))
    }

    fn election_timeout(&mut self, Text(text): &Text) -> Nanos {
        let timeout = parse_duration(text.get_ref())
            .filter(|timeout| (10 * MILLISECOND..=60 * SECOND).contains(timeout));
        timeout.unwrap_or_else(|| {
            let label = "expected a duration from \"10ms\" to \"60s\"".to_owned();
            self.error(
                "S015",
                text.span(),
                format!("invalid election timeout `{}`", text.get_ref()),
                label,
            );
            0
        })
    }

    fn min_nodes(&mut self, NodeCount(count): &NodeCount) -> u64 {
        if !(1..=3).contains(count.get_ref()) {
            let message = format!("`min-nodes` is {}", count.get_ref());
            self.error("S015", count.span(), message, "expected 1, 2 or 3".to_owned());
        }
        *count.get_ref()
    }

    fn template(&mut self, Text(text): &Text, allowed: &[Placeholder]) -> Template {
        Template::parse(text.get_ref(), allowed).unwrap_or_else(|name| {
            let names: Vec<String> =
                allowed.iter().map(|known| format!("{{{}}}", known.name())).collect();
            let label = match names.is_empty() {
                true => "this text cannot have placeholders".to_owned(),
                false => format!("expected one of {}", names.join(", ")),
            };
            self.error("S017", text.span(), format!("unknown placeholder `{{{name}}}`"), label);
            Template::default()
        })
    }

    fn operations(&mut self, file: &DescriptionFile) -> Option<Operations> {
        let (key, value, expect) =
            (&[Key, KeyBase64], &[Value, ValueBase64], &[Expect, ExpectBase64]);
        let members = file.members.as_ref().map(|table| self.member_list(table));
        let is_named = members.as_ref().is_some_and(|list| list.entry.contains(&[Member]));
        let node: &[Placeholder] = if is_named { &[Id, Ip, Member] } else { &[Id, Ip] };
        let mut optional = |name, table: &Option<OperationTable>, inputs: &[&[Placeholder]]| {
            table.as_ref().map(|table| self.endpoint(name, table, inputs))
        };
        let (get, put) =
            (optional("get", &file.get, &[key]), optional("put", &file.put, &[key, value]));
        let delete = optional("delete", &file.delete, &[key]);
        let append = optional("append", &file.append, &[key, value]);
        let create = optional("create", &file.create, &[key, value]);
        let cas = optional("cas", &file.cas, &[key, value, expect]).zip(create);
        let changes =
            optional("add", &file.add, &[&[Id, Ip]]).zip(optional("remove", &file.remove, &[node]));
        let requirements = [
            (file.cas.as_ref().xor(file.create.as_ref()), "[cas] and [create] require each other"),
            (file.add.as_ref().xor(file.remove.as_ref()), "[add] and [remove] require each other"),
            (
                file.add.as_ref().filter(|_| file.log.is_none()),
                "[add] requires [log], to find the leader",
            ),
        ];
        for (table, message) in requirements {
            if let Some(table) = table {
                self.error("S014", table.request.0.span(), message.to_owned(), String::new());
            }
        }
        Some(Operations {
            port: file.port?.get(),
            headers: file
                .headers
                .iter()
                .map(|(name, value)| format!("{name}: {value}\r\n"))
                .collect(),
            get: get?,
            put: put?,
            delete,
            append,
            cas,
            changes,
            members,
        })
    }

    fn member_list(&mut self, table: &MembersTable) -> MemberList {
        self.check_request_line(&table.request);
        let errors = self.errors.len();
        let entry = self.template(&table.entry, &[Id, Ip, Member]);
        if self.errors.len() == errors && !entry.contains(&[Id, Ip]) {
            let (message, label) = ("`entry` does not identify a node", "use {id} or {ip}");
            self.error("S011", table.entry.0.span(), message.to_owned(), label.to_owned());
        }
        MemberList { request: table.request.0.get_ref().clone(), body: table.body.clone(), entry }
    }

    fn check_request_line(&mut self, Text(line): &Text) {
        let words: Vec<&str> = line.get_ref().split(' ').collect();
        if !matches!(words[..], [_, path] if path.starts_with('/')) {
            let label = "expected a method and a path, such as \"PUT /{key}\"".to_owned();
            self.error("S013", line.span(), "invalid request line".to_owned(), label);
        }
    }

    /// Validates the table `name`, whose request must contain one form of each of the `inputs`.
    fn endpoint(
        &mut self,
        name: &str,
        table: &OperationTable,
        inputs: &[&[Placeholder]],
    ) -> Endpoint {
        let (errors, span) = (self.errors.len(), table.request.0.span());
        let request = self.template(&table.request, &inputs.concat());
        let body = table
            .body
            .as_ref()
            .map(|body| self.template(body, &inputs.concat()))
            .unwrap_or_default();
        let captures: &[Placeholder] = if name == "get" { &[Value, ValueBase64] } else { &[] };
        let ok = self.template(&table.ok, captures);
        if self.errors.len() == errors {
            for forms in
                inputs.iter().filter(|forms| !request.contains(forms) && !body.contains(forms))
            {
                let message = format!("[{name}] does not send `{{{}}}`", forms[0].name());
                self.error(
                    "S011",
                    span.clone(),
                    message,
                    "use it in `request` or `body`".to_owned(),
                );
            }
            if name == "get" && !ok.contains(captures) {
                let label = "expected {value} or {value:base64}, as in \"200 {value}\"".to_owned();
                self.error(
                    "S011",
                    table.ok.0.span(),
                    "`ok` does not capture the value".to_owned(),
                    label,
                );
            }
        }
        self.check_request_line(&table.request);
        let mut negative = Vec::new();
        let negatives = [
            ("absent", &table.absent, name == "get"),
            ("mismatch", &table.mismatch, matches!(name, "cas" | "create")),
        ];
        for (key, text, is_needed) in negatives {
            match (text, is_needed) {
                (Some(text), true) => negative.push(self.template(text, &[]).into()),
                (Some(Text(text)), false) => self.error(
                    "S010",
                    text.span(),
                    format!("[{name}] cannot have `{key}`"),
                    String::new(),
                ),
                (None, true) => self.error(
                    "S011",
                    span.clone(),
                    format!("missing key `{key}` in [{name}]"),
                    String::new(),
                ),
                (None, false) => {}
            }
        }
        let refused = table.refused.iter().map(|text| self.template(text, &[]).into()).collect();
        Endpoint { request, body, ok: ok.into(), negative, refused }
    }
}
