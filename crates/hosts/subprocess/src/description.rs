//! The `describe` handshake, in which a program declares its name, version and contract. The doc
//! comments of the JSON types appear in the schema.
//!
//! Declarations are leaked so that the contract can be `Copy`. This is harmless, because each
//! program is described only once.

use std::collections::{BTreeMap, BTreeSet};

#[cfg(test)]
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::Value;
use squall_system::model::find_built_in_model;
use squall_system::options::{MAX_INT_OPTION, OptionKind, OptionValue, Options as _};
use squall_system::{
    Capabilities, Contract, FilePrefixes, LinkContract, Model, ModelSupport, OptionSpec,
    PortableSettings, RaftEventKind, RaftVariation, ReadMode, RestartContract, Sampling,
    SettingsSupport, Support, ValueAlphabet,
};
use squall_trace::Word;
use squall_trace::raft_json::JsonEventKind;

use crate::child::ChildProcess;
use crate::model::DeclaredModel;
use crate::request::HostRequest;
use crate::{PROTOCOL_VERSION, SubprocessCommand, SubprocessModel, wire};

/// The upper limit for `min_voters`. It leaves enough node IDs for a scenario's learners and spare
/// nodes.
const MIN_VOTERS_MAX: u64 = 9;

/// The maximum number of storage methods, each of which gets its own random faults.
const MAX_STORAGE_METHODS: usize = 64;

/// Everything that a program declares in response to the `describe` request.
#[derive(Clone, Debug)]
pub struct SystemDescription {
    /// The command line of the program that this description came from.
    pub program: SubprocessCommand,
    /// The system's name.
    pub name: String,
    /// The system's version.
    pub version: String,
    /// The faults that the system tolerates and the operations it supports.
    pub contract: Contract,
    /// The bugs that scenarios can inject.
    pub bugs: &'static [DeclaredBug],
    /// The program's custom models.
    pub models: &'static [SubprocessModel],
    /// The keys of the options that work around known bugs in the Raft library.
    pub workarounds: Vec<&'static str>,
    pub(crate) links: LinkGuarantee,
    pub(crate) directories: Vec<String>,
}

/// The error returned when a program fails to respond to `describe` with a valid description.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot describe `{program}`: {problem}")]
pub struct DescribeError {
    program: String,
    problem: String,
    has_started: bool,
}

impl DescribeError {
    /// Returns `false` if the program could not be started, for example because it doesn't exist.
    #[must_use]
    pub fn has_started(&self) -> bool {
        self.has_started
    }
}

impl SystemDescription {
    /// Starts the program, asks it for its description, and then kills it.
    ///
    /// # Errors
    ///
    /// Fails if the program cannot be started or doesn't respond with a valid description.
    pub fn query(program: SubprocessCommand) -> Result<SystemDescription, DescribeError> {
        let name = program.path.display().to_string();
        let child = ChildProcess::start(&program, None);
        let has_started = child.is_ok();
        let line = child.and_then(|mut child| {
            child
                .exchange(&HostRequest::Describe { protocol: PROTOCOL_VERSION })
                .map(<[u8]>::to_vec)
        });

        line.map_err(|failure| failure.to_string())
            .and_then(|line| parse(program, &line))
            .map_err(|problem| DescribeError { program: name, problem, has_started })
    }
}

/// The response to `describe`.
#[derive(Deserialize)]
#[cfg_attr(test, derive(JsonSchema))]
#[serde(deny_unknown_fields, expecting = "an object with `name` and `version`")]
pub(crate) struct JsonDescription {
    /// The version of the protocol that the program speaks. The default is 1.
    #[serde(rename = "protocol")]
    _protocol: Option<u64>,
    name: String,
    version: String,
    links: Option<LinkGuarantee>,
    restart: Option<Restart>,
    /// The supported features, in addition to get and put.
    capabilities: Option<Vec<Capability>>,
    /// The bytes that the system accepts in a value. The default is `plain`.
    values: Option<Word<ValueAlphabet>>,
    /// The length of the largest value that the system accepts. By default, there is no limit.
    max_value_bytes: Option<u32>,
    /// The kinds of Raft event that the nodes promise to report every time they occur.
    raft_events: Option<Vec<JsonEventKind>>,
    /// The methods whose calls the nodes report with `storage_call`.
    storage_methods: Option<Vec<String>>,
    /// The messages with which a node halts as `exited` for a disk error, if they don't name it.
    disk_error_exits: Option<Vec<String>>,
    /// The legal variations of Raft that the system may exhibit, such as `early-vote-requests`. The
    /// default is all but `half-quorum-commits`.
    variations: Option<Vec<String>>,
    /// The rules of the `spec` check that the system is not held to, such as `spec/ack-revoked`.
    disabled_rules: Option<Vec<String>>,
    /// The minimum number of initial voters.
    min_voters: Option<u64>,
    /// The maximum message size that the transport accepts, in bytes.
    max_message_bytes: Option<u32>,
    /// The subdirectories whose files are sent in the `boot` request, in addition to the top-level
    /// files.
    directories: Option<Vec<String>>,
    /// The path prefix of log files. The default is `wal`.
    log_prefix: Option<String>,
    /// The path prefix of snapshot files. The default is `snap`.
    snapshot_prefix: Option<String>,
    /// The portable (implementation-independent) node settings that the system reads from the
    /// `boot` request.
    honors: Option<Vec<Setting>>,
    /// The hard-coded values of portable settings that the system doesn't read from `boot`.
    fixed: Option<BTreeMap<Setting, Value>>,
    /// The system-specific options that a scenario's `[node]` table can set.
    options: Option<Vec<DeclaredOption>>,
    bugs: Option<Vec<DeclaredBug>>,
    models: Option<Vec<DeclaredModel>>,
    /// The model that clients must use, if the system has no key-value store.
    only_model: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub(crate) enum LinkGuarantee {
    /// Every message arrives once, in order. This is the default.
    Streams,
    /// Messages arrive in order, but are lost when a connection resets.
    Connections,
    /// Messages may be lost, duplicated and reordered.
    Datagrams,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(JsonSchema))]
#[serde(rename_all = "kebab-case")]
enum Restart {
    /// Nodes never restart. This is the default.
    Volatile,
    /// Nodes recover from the files that they synced.
    Durable,
}

#[derive(PartialEq, Deserialize)]
#[cfg_attr(test, derive(JsonSchema))]
#[serde(rename_all = "kebab-case")]
enum Capability {
    Delete,
    Cas,
    Append,
    Call,
    Sessions,
    Membership,
    Joint,
    Learners,
    Transfer,
    LeaseReads,
    AlwaysReplies,
    ToleratesPartialPartitions,
    ToleratesDegradedNodes,
    ConservesResources,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Deserialize, serde::Serialize)]
#[cfg_attr(test, derive(JsonSchema))]
#[serde(rename_all = "snake_case")]
enum Setting {
    ElectionTimeout,
    HeartbeatInterval,
    PreVote,
    CheckQuorum,
    SnapshotEvery,
    CatchUpEntries,
    ReadMode,
}

/// A system-specific option. Durations are in nanoseconds.
#[derive(Deserialize)]
#[cfg_attr(test, derive(JsonSchema))]
#[serde(deny_unknown_fields)]
struct DeclaredOption {
    key: String,
    about: String,
    #[serde(rename = "type")]
    kind: OptionType,
    default: Value,
    min: Option<u64>,
    max: Option<u64>,
    /// Whether a `restart` fault can change the option on one node.
    per_node: Option<bool>,
    /// The reason why swarm testing must not vary the option. By default, it tries values derived
    /// from the type, range and default.
    not_sampled: Option<String>,
    /// Whether the option works around a known bug in the Raft library. Results list such options if
    /// they and the option `workarounds` are true.
    workaround: Option<bool>,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(JsonSchema))]
#[serde(rename_all = "lowercase")]
enum OptionType {
    Boolean,
    Integer,
    Duration,
}

/// A bug that a scenario can inject into a program.
#[derive(Debug, Deserialize)]
#[cfg_attr(test, derive(JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct DeclaredBug {
    /// The ID that selects this bug in `--inject-bug`.
    pub id: String,
    /// A one-sentence description.
    pub about: String,
}

fn parse(program: SubprocessCommand, line: &[u8]) -> Result<SystemDescription, String> {
    // Check the version first, because another version may have other fields.
    let version = &wire::parse::<Value>(line)?["protocol"];
    if !version.is_null() && *version != PROTOCOL_VERSION {
        return Err(format!(
            "the program speaks protocol version {version}, but this build of Squall \
                 requires version {PROTOCOL_VERSION}"
        ));
    }

    let mut description: JsonDescription = wire::parse(line)?;
    if description.name.is_empty() || description.version.is_empty() {
        return Err("`name` and `version` must not be empty".to_owned());
    }

    let bugs = description.bugs.take().unwrap_or_default().leak();
    check_unique("bug", bugs.iter().map(|bug| &*bug.id))?;

    let models = description.models.take().into_iter().flatten();
    let models = models.map(|model| SubprocessModel::new(program.clone(), model));
    let models = &*models.collect::<Vec<_>>().leak();
    let built_in = squall_system::model::built_in_models().map(Model::name);
    check_unique("model", built_in.chain(["kv"]).chain(models.iter().map(Model::name)))?;
    if let Some(name) = &description.only_model
        && find_built_in_model(name).is_none()
        && models.iter().all(|model| model.name() != name)
    {
        return Err(format!("unknown model `{name}` in `only_model`"));
    }

    let options = description.options.iter().flatten();
    let workarounds = options.filter(|option| option.workaround == Some(true));
    Ok(SystemDescription {
        program,
        workarounds: workarounds.map(|option| &*option.key.clone().leak()).collect(),
        contract: description.take_contract()?,
        name: description.name,
        version: description.version,
        bugs,
        models,
        links: description.links.unwrap_or(LinkGuarantee::Streams),
        directories: description.directories.unwrap_or_default(),
    })
}

fn check_unique<'a>(what: &str, mut names: impl Iterator<Item = &'a str>) -> Result<(), String> {
    let mut seen = BTreeSet::new();
    match names.find(|name| !seen.insert(*name)) {
        Some(name) => Err(format!("the {what} name `{name}` is already in use")),
        None => Ok(()),
    }
}

fn leak_all(texts: Vec<String>) -> &'static [&'static str] {
    Vec::from_iter(texts.into_iter().map(|text| &*text.leak())).leak()
}

impl JsonDescription {
    fn take_contract(&mut self) -> Result<Contract, String> {
        let link = match self.links {
            None | Some(LinkGuarantee::Streams) => LinkContract::STREAMS,
            Some(LinkGuarantee::Connections) => {
                LinkContract { loss: true, ..LinkContract::STREAMS }
            }
            Some(LinkGuarantee::Datagrams) => LinkContract::DATAGRAMS,
        };

        let min_voters = self.min_voters.unwrap_or(1);
        if !(1..=MIN_VOTERS_MAX).contains(&min_voters) {
            return Err(format!(
                "`min_voters` is {min_voters}, but must be between 1 and {MIN_VOTERS_MAX}"
            ));
        }

        let methods = self.storage_methods.take().unwrap_or_default();
        check_unique("storage method", methods.iter().map(String::as_str))?;
        if methods.len() > MAX_STORAGE_METHODS || methods.iter().any(String::is_empty) {
            return Err(format!(
                "`storage_methods` must be at most {MAX_STORAGE_METHODS} non-empty names"
            ));
        }

        let prefix = |text: Option<String>, default| text.map_or(default, |text| &*text.leak());
        let events = self.raft_events.take().into_iter().flatten();
        Ok(Contract {
            link: LinkContract {
                // The bytes of a message are Squall's JSON, which the node doesn't decode itself.
                corruption: false,
                max_message_bytes: self.max_message_bytes.unwrap_or(u32::MAX),
                ..link
            },
            restart: match self.restart {
                None | Some(Restart::Volatile) => RestartContract::Volatile,
                Some(Restart::Durable) => RestartContract::Durable,
            },
            capabilities: self.capabilities(),
            max_value_bytes: self.max_value_bytes,
            values: self.values.map_or(ValueAlphabet::Plain, |word| word.0),
            raft_events: events.map(RaftEventKind::from).collect(),
            storage_methods: leak_all(methods),
            // The end of the process counts as a panic, and is judged as a server's exit is.
            stops_on_disk_error: true,
            disk_error_exits: leak_all(self.disk_error_exits.take().unwrap_or_default()),
            min_voters,
            files: FilePrefixes {
                log: prefix(self.log_prefix.take(), FilePrefixes::DEFAULT.log),
                snapshot: prefix(self.snapshot_prefix.take(), FilePrefixes::DEFAULT.snapshot),
            },
            settings: self.take_settings()?,
            variations: self.variations()?,
            disabled_rules: leak_all(self.disabled_rules.take().unwrap_or_default()),
            ..Contract::MINIMAL
        })
    }

    fn variations(&self) -> Result<&'static [RaftVariation], String> {
        let Some(names) = &self.variations else { return Ok(RaftVariation::DEFAULT) };
        let parse = |name: &String| {
            RaftVariation::named(name).ok_or_else(|| {
                let known = RaftVariation::ALL.map(RaftVariation::name).join("`, `");
                format!("unknown variation `{name}`, expected one of `{known}`")
            })
        };
        Ok(names.iter().map(parse).collect::<Result<Vec<_>, _>>()?.leak())
    }

    fn capabilities(&self) -> Capabilities {
        let has = |wanted| self.capabilities.iter().flatten().any(|listed| *listed == wanted);
        Capabilities {
            delete: has(Capability::Delete),
            cas: has(Capability::Cas),
            append: has(Capability::Append),
            calls: match self.only_model.clone() {
                Some(name) => ModelSupport::Only(name.leak()),
                None if has(Capability::Call) => ModelSupport::All,
                None => ModelSupport::None,
            },
            sessions: has(Capability::Sessions),
            membership: has(Capability::Membership),
            joint: has(Capability::Joint),
            learners: has(Capability::Learners),
            transfer: has(Capability::Transfer),
            lease_reads: has(Capability::LeaseReads),
            always_replies: has(Capability::AlwaysReplies),
            tolerates_partial_partitions: has(Capability::ToleratesPartialPartitions),
            tolerates_degraded_nodes: has(Capability::ToleratesDegradedNodes),
            conserves_resources: has(Capability::ConservesResources),
            ..Capabilities::NONE
        }
    }

    fn take_settings(&mut self) -> Result<SettingsSupport, String> {
        let options = self.options.take().into_iter().flatten().map(DeclaredOption::into_spec);
        let options = options.collect::<Result<Vec<_>, _>>()?;
        let portable = PortableSettings::FIELDS.iter().map(|field| field.key);
        check_unique("setting", portable.chain(options.iter().map(|option| option.key)))?;

        let duration = |value: &Value| value.as_u64().filter(|n| (1..=MAX_INT_OPTION).contains(n));
        let count = |value: &Value| value.as_u64().filter(|count| *count <= MAX_INT_OPTION);
        Ok(SettingsSupport {
            election_timeout: self.support(Setting::ElectionTimeout, duration)?,
            heartbeat_interval: self.support(Setting::HeartbeatInterval, duration)?,
            pre_vote: self.support(Setting::PreVote, Value::as_bool)?,
            check_quorum: self.support(Setting::CheckQuorum, Value::as_bool)?,
            snapshot_every: self.support(Setting::SnapshotEvery, count)?,
            catch_up_entries: self.support(Setting::CatchUpEntries, count)?,
            read_mode: self.support(Setting::ReadMode, |mode| ReadMode::named(mode.as_str()?))?,
            options: options.leak(),
            profiles: &[],
            ..SettingsSupport::UNKNOWN
        })
    }

    fn support<T>(
        &self,
        setting: Setting,
        parse: fn(&Value) -> Option<T>,
    ) -> Result<Support<T>, String> {
        let name = serde_json::json!(setting);
        let is_honored = self.honors.iter().flatten().any(|honored| *honored == setting);
        match (is_honored, self.fixed.as_ref().and_then(|fixed| fixed.get(&setting))) {
            (true, Some(_)) => Err(format!("the setting {name} is in both `honors` and `fixed`")),
            (true, None) => Ok(Support::Honored),
            (false, Some(value)) => parse(value)
                .map(Support::Fixed)
                .ok_or_else(|| format!("invalid value {value} for {name} in `fixed`")),
            (false, None) => Ok(Support::Unknown),
        }
    }
}

impl DeclaredOption {
    fn into_spec(self) -> Result<OptionSpec, String> {
        let DeclaredOption { key, about, kind, default, min, max, per_node, not_sampled, .. } =
            self;
        if !OptionSpec::is_valid_key(&key) {
            return Err(format!(
                "invalid option key {key:?}; expected ASCII letters, digits, `-` and `_`"
            ));
        }
        if not_sampled.as_deref() == Some("") {
            return Err(format!("option `{key}` needs a reason in `not_sampled`"));
        }

        let unsupported = match kind {
            OptionType::Boolean if min.is_some() => Some("min"),
            OptionType::Boolean | OptionType::Duration if max.is_some() => Some("max"),
            _ => None,
        };
        if let Some(field) = unsupported {
            return Err(format!("the type of option `{key}` does not support `{field}`"));
        }

        let min = min.unwrap_or(0);
        let max = max.unwrap_or(MAX_INT_OPTION);
        if min > max {
            return Err(format!("option `{key}` has a `min` of {min}, above its `max` of {max}"));
        }

        let (kind, value, expected) = match kind {
            OptionType::Boolean => (
                OptionKind::Flag,
                default.as_bool().map(OptionValue::Flag),
                "`true` or `false`".to_owned(),
            ),
            OptionType::Integer => (
                OptionKind::Int(min, max),
                default.as_u64().map(OptionValue::Int),
                format!("an integer from {min} to {max}"),
            ),
            OptionType::Duration => (
                OptionKind::Duration(min),
                default.as_u64().map(OptionValue::Duration),
                format!("a number of nanoseconds from {min} to {max}"),
            ),
        };
        let Some(default) = value.filter(|value| kind.is_valid_value(*value)) else {
            return Err(format!(
                "invalid default {default} for option `{key}`; expected {expected}"
            ));
        };

        let per_node = per_node == Some(true);
        let sampling = not_sampled.map_or(Sampling::Derived, |why| Sampling::Excluded(why.leak()));
        Ok(OptionSpec { key: key.leak(), about: about.leak(), kind, default, per_node, sampling })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn describe(mut fields: Value) -> Result<SystemDescription, String> {
        fields["name"] = "x".into();
        fields["version"] = "1".into();
        parse(SubprocessCommand::new("x", Vec::new()), fields.to_string().as_bytes())
    }

    #[test]
    fn omitted_fields_default_to_minimal_contract() {
        let link = LinkContract { corruption: false, ..Contract::MINIMAL.link };
        let minimal = Contract { link, stops_on_disk_error: true, ..Contract::MINIMAL };
        assert_eq!(describe(json!({})).unwrap().contract, minimal);
        let fields = json!({
            "links": "connections", "capabilities": ["cas"], "raft_events": ["snapshot_taken"],
        });
        let Contract { link, capabilities, raft_events, .. } = describe(fields).unwrap().contract;
        assert!(capabilities.cas && !capabilities.delete && link.loss && !link.reordering);
        assert!(raft_events.iter().eq([RaftEventKind::SnapshotTaken]));
    }

    #[test]
    fn invalid_declarations_are_rejected() {
        let option = |key: &str, default: u64| json!({ "key": key, "about": "", "type": "integer", "default": default, "max": 9 });
        let with = |field: &str, value: Value| {
            let mut option = option("window", 1);
            option[field] = value;
            json!({ "options": [option] })
        };
        let bug = json!({ "id": "b", "about": "" });
        for (fields, expected) in [
            (json!({ "protocol": 2, "new": 1 }), "speaks protocol version 2"),
            (json!({ "links": "tcp" }), "expected one of `streams`"),
            (json!({ "capability": [] }), "unknown field `capability`"),
            (json!({ "min_voters": 64 }), "between 1 and 9"),
            (json!({ "honors": ["prevote"] }), "unknown variant `prevote`"),
            (json!({ "fixed": { "pre_vote": 1 } }), "invalid value 1"),
            (json!({ "fixed": { "election_timeout": 0 } }), "invalid value 0"),
            (json!({ "honors": ["pre_vote"], "fixed": { "pre_vote": true } }), "in both"),
            (with("default", json!(10)), "10 for option `window`; expected an integer from 0 to 9"),
            (with("key", json!("wal.compress")), "invalid option key"),
            (with("key", json!("")), "invalid option key"),
            (with("min", json!(10)), "above its `max` of 9"),
            (with("type", json!("duration")), "does not support `max`"),
            (with("type", json!("boolean")), "does not support `max`"),
            (with("not_sampled", json!("")), "needs a reason"),
            (json!({ "options": [option("tick", 1)] }), "`tick` is already in use"),
            (json!({ "bugs": [bug, bug] }), "`b` is already in use"),
            (json!({ "models": [{ "name": "set", "about": "", "calls": [] }] }), "already in use"),
            (json!({ "only_model": "bank" }), "unknown model `bank`"),
        ] {
            let error = describe(fields).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }
}
