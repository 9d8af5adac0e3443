//! The syntax of a description file. The doc comments become its JSON Schema.

use std::collections::BTreeMap;
use std::fmt;
use std::num::NonZeroU16;

use schemars::JsonSchema;
use serde::de::value::{MapAccessDeserializer, SeqAccessDeserializer};
use serde::de::{Error as _, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use toml::Spanned;

/// A string with its location in the file.
#[derive(Deserialize, JsonSchema)]
#[serde(transparent)]
#[schemars(inline)]
pub(super) struct Text(#[schemars(with = "String")] pub(super) Spanned<String>);

/// A pattern or a list of patterns, with its location in the file.
#[derive(Deserialize, JsonSchema)]
#[serde(transparent)]
#[schemars(inline)]
pub(super) struct Patterns(#[schemars(with = "OneOrMore")] pub(super) Spanned<OneOrMore>);

#[derive(Deserialize, JsonSchema)]
#[serde(untagged, expecting = "invalid type: expected a pattern or a list of patterns")]
#[schemars(inline)]
pub(super) enum OneOrMore {
    One(String),
    More(Vec<String>),
}

impl Patterns {
    pub(super) fn texts(&self) -> Vec<Text> {
        let texts = match self.0.get_ref() {
            OneOrMore::One(text) => std::slice::from_ref(text),
            OneOrMore::More(texts) => texts,
        };
        texts.iter().map(|text| Text(Spanned::new(self.0.span(), text.clone()))).collect()
    }
}

/// The alternatives of a setting, with their location in the file.
#[derive(Deserialize, JsonSchema)]
#[serde(transparent)]
#[schemars(inline)]
pub(super) struct Alternatives(
    #[schemars(with = "Vec<Alternative>")] pub(super) Spanned<Vec<Alternative>>,
);

#[derive(Deserialize, JsonSchema)]
#[serde(untagged, expecting = "invalid type: expected a string, an integer or a boolean")]
#[schemars(inline)]
pub(super) enum Alternative {
    Text(String),
    Number(i64),
    Flag(bool),
}

#[derive(Deserialize, JsonSchema)]
#[serde(untagged, expecting = "invalid type: expected an exit status from 0 to 255, or a pattern")]
#[schemars(inline)]
pub(super) enum ExpectedExit {
    Status(u8),
    Line(String),
}

// Each discriminant is the user's ID.
#[derive(Clone, Copy, Default, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(inline)]
pub(super) enum User {
    #[default]
    Nobody = 65534,
    Root = 0,
}

#[derive(Clone, Copy, PartialEq, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(inline)]
pub(super) enum Replace {
    Rejoin,
    Restart,
}

/// A description of a server for Squall.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
#[schemars(title = "Squall server description")]
pub(super) struct DescriptionFile {
    /// The program and its arguments. The program is looked up in PATH, or relative to this file if
    /// it contains a slash. The arguments may contain {id}, {index}, {ip}, {nodes}, {cluster},
    /// {peers}, {here} and the names of `settings`.
    pub(super) command: Vec<Text>,
    /// A program and its arguments, which precede `command` and `previous-command`. It can start a
    /// helper, and must then execute its remaining arguments.
    pub(super) wrapper: Option<Vec<Text>>,
    /// The replacement for `command` that runs the previous release, from which some seeds upgrade.
    /// A program without arguments gets those of `command`.
    pub(super) previous_command: Option<Vec<Text>>,
    /// Whether an upgraded node may go back to `previous-command`, which some seeds then do.
    #[schemars(with = "Option<bool>")]
    pub(super) rollback: Option<Spanned<bool>>,
    /// Additional arguments for n1, which starts the cluster. With this key, even if it is empty,
    /// all other nodes join.
    pub(super) first: Option<Vec<Text>>,
    /// Additional arguments for a node that joins.
    #[serde(default)]
    pub(super) join: Vec<Text>,
    /// The arguments that replace `first` and `join` once a node has been ready. By default, a node
    /// restarts with the arguments of its first start.
    pub(super) restart: Option<Vec<Text>>,
    /// The way to replace a voter whose disk is lost: "rejoin" removes the member and adds it again,
    /// and "restart" only starts it. By default, it is kept down.
    #[schemars(with = "Option<Replace>")]
    pub(super) replace: Option<Spanned<Replace>>,
    /// The arguments that replace `first`, `join` and `restart` to make a survivor the only member,
    /// after the loss of a quorum. Requires `replace` to be "rejoin".
    #[schemars(with = "Option<Vec<String>>")]
    pub(super) recover: Option<Spanned<Vec<Text>>>,
    /// A program and its arguments, which runs on that survivor before the server does.
    #[schemars(with = "Option<Vec<String>>")]
    pub(super) recover_setup: Option<Spanned<Vec<Text>>>,
    /// A program and its arguments, which must succeed once on each node before the server first
    /// starts there.
    pub(super) setup: Option<Vec<Text>>,
    /// The replacement for `setup` on a node that joins.
    pub(super) join_setup: Option<Vec<Text>>,
    /// How one member is written in {cluster} and {peers}, with {id}, {index} and {ip}. Default: "{ip}".
    pub(super) member: Option<Text>,
    /// The text between two members in {cluster}. Default: ",".
    pub(super) separator: Option<String>,
    /// The server's minimum election timeout, such as "1s". Liveness deadlines and the built-in
    /// scenarios scale with it. It doesn't configure the server.
    pub(super) election_timeout: Text,
    /// The recovery deadline, such as "400s": how long a healed cluster may go without progress. It is
    /// the default of a scenario's `limits.recovery-deadline`. Default: 60 s, or more for a slow
    /// server.
    pub(super) recovery_deadline: Option<Text>,
    /// The time for which the basic test `expiry` pauses the cluster, such as "10m". Shorten it if the
    /// server can't survive an hour by design, for example because a token from `init` expires. Default: "1h".
    pub(super) max_pause: Option<Text>,
    /// The time by which an idle thread's timers may be late, such as "20ms". It makes a server with
    /// fast timers cheaper, but slows down one that counts their ticks. Default: none.
    pub(super) timer_slack: Option<Text>,
    /// The size of the smallest cluster that works, from 1 to 3. Default: 1.
    #[schemars(with = "Option<u64>", range(min = 1, max = 3))]
    pub(super) min_nodes: Option<Spanned<u64>>,
    /// The most voters with which a cluster can start, which is at least 3. Default: unlimited.
    #[schemars(with = "Option<u64>", range(min = 3))]
    pub(super) max_nodes: Option<Spanned<u64>>,
    /// The most voters that can be down or cut off while the service must still serve its clients, if it
    /// needs more than a majority by design. Default: any minority.
    pub(super) max_unavailable: Option<u64>,
    /// Whether the server doesn't replicate, and runs on one node only, apart from any `tiers`.
    #[serde(default)]
    pub(super) single_node: bool,
    /// Whether the server keeps nothing on disk, so that restarts are not tested.
    #[schemars(with = "Option<bool>")]
    pub(super) volatile: Option<Spanned<bool>>,
    /// Whether a running node joins the cluster by itself. It then needs no `add`, and is switched
    /// off once it has been removed.
    #[serde(default)]
    pub(super) auto_join: bool,
    /// The kinds of node that don't vote, such as brokers or proxies. {NAME} is the addresses of a
    /// tier's nodes, {voters} those of the initial voters, and {NAME:PORT} adds a port to each.
    #[serde(default)]
    pub(super) tiers: BTreeMap<String, TierTable>,
    /// The simulated user of all programs, "nobody" or "root". Neither has any privileges. Default:
    /// "nobody".
    #[serde(default)]
    pub(super) user: User,
    /// Environment variables for all programs, with the same placeholders as `command`.
    #[serde(default)]
    pub(super) env: BTreeMap<String, Text>,
    /// The names and contents of files in /squall/config, with the same placeholders as `command`.
    /// {NAME} includes another of these files.
    #[serde(default)]
    pub(super) files: BTreeMap<String, Text>,
    /// Lists of alternatives, from which each seed of `swarm` draws. The placeholder {NAME} is the
    /// chosen one, and an argument that it leaves empty is omitted. Other scenarios use the first,
    /// or the one at the position in `node.NAME`, from 1.
    #[serde(default)]
    pub(super) settings: BTreeMap<String, Alternatives>,
    /// Patterns for the server's output. `*` matches any text.
    #[serde(default)]
    pub(super) log: LogTable,
    /// The kinds of Raft event that the voters write to the file in $SQUALL_RAFT_EVENTS, such as
    /// "role" and "vote". Each enables checks of Raft's invariants. With "role", nothing requires
    /// `log.leader`.
    #[serde(default)]
    pub(super) raft_events: Vec<Text>,
    /// The exits that the server makes on purpose, to be restarted by its supervisor. Each is an exit
    /// status, or a pattern for a line that directly precedes the exit.
    #[schemars(with = "Option<Vec<ExpectedExit>>")]
    pub(super) expected_exits: Option<Spanned<Vec<ExpectedExit>>>,
    /// The reasons with which the server stops for a disk error, if they don't name it. Each is only exempt
    /// within 5 s of such an error. It must cover the whole message, unless it starts or ends with `*`.
    #[serde(default)]
    pub(super) disk_error_exits: Vec<Text>,
    /// The exit status with which the server ends an ordinary graceful stop, if that is neither 0 nor
    /// 143. It exempts no other exit.
    pub(super) stop_status: Option<u8>,
    /// Whether the server may stay out of service after a disk error, until it is restarted.
    #[serde(default)]
    pub(super) restart_after_disk_error: bool,
    /// Whether the server reports `persisted` without a sync by design, which turns off
    /// `spec/sync-skipped`. Anything that it then loses in a power failure still fails the run.
    #[serde(default)]
    pub(super) skips_sync: bool,
    /// Whether a leader may commit an entry that exactly half of its voters have, such as two of four,
    /// unless a change of members is pending, or a node could still be elected by the previous voters.
    /// Elections and reads must still need a majority.
    #[serde(default)]
    pub(super) half_quorum_commits: bool,
    /// The files and directories that the server doesn't sync by design, relative to its data
    /// directory. `*` stands for any text. A power failure leaves them intact, and still tests all others.
    #[serde(default)]
    pub(super) unsynced_files: Vec<Text>,
    /// The loops without system calls during which other threads must run, as an error has named them.
    #[serde(default)]
    pub(super) spin_loops: Vec<String>,
    /// The kinds of fault that the server is not expected to survive.
    #[serde(default)]
    pub(super) faults: FaultsTable,

    /// The port of the server's HTTP interface. Required for any `request`.
    pub(super) port: Option<NonZeroU16>,
    /// Additional headers for every request. {file:NAME} is the contents of a file in the operator's
    /// directory, and a header is omitted until that file exists.
    #[serde(default)]
    pub(super) headers: BTreeMap<String, Text>,
    /// Reads a key. `ok` must capture {value} or {value:base64}, and `absent` is required.
    pub(super) get: Option<Equivalents>,
    /// Whether the server documents that reads may be stale. Their values must still have been
    /// written, and every replica must catch up with the acknowledged writes. Required if a node
    /// that is cut off still serves reads.
    pub(super) stale_reads: Option<bool>,
    /// Whether the server answers each HTTP request or closes its connection, if the client keeps waiting.
    /// Set it to false if a request may hang by design, which turns off `liveness/no-answer`. Default: true.
    pub(super) always_replies: Option<bool>,
    /// The length of the largest value that the server accepts. Clients write no longer values, and
    /// every other size must work. The usual values of 16 bytes must always work.
    pub(super) max_value_bytes: Option<u32>,
    /// Writes {value} to a key.
    pub(super) put: Option<Equivalents>,
    /// Removes a key.
    pub(super) delete: Option<Equivalents>,
    /// Appends {value} to a key's value.
    pub(super) append: Option<Equivalents>,
    /// Writes {value} if the key's value is {expect}, or if it still has the {version} that `get`
    /// captures. Requires `mismatch`, and the `create` table.
    pub(super) cas: Option<Equivalents>,
    /// Writes {value} if the key is absent. Requires `mismatch`, and the `cas` table.
    pub(super) create: Option<Equivalents>,
    /// Adds the voter with {id} and {ip}. Requires the `remove` table and `log.leader`.
    pub(super) add: Option<OperationTable>,
    /// Removes the voter with {id} and {ip}, or the {member} that the `members` table captures.
    pub(super) remove: Option<OperationTable>,
    /// Adds the node with {id} and {ip} as a learner. Requires the `add` and `promote` tables.
    pub(super) add_learner: Option<OperationTable>,
    /// Makes a learner a voter, with the same placeholders as `remove`.
    pub(super) promote: Option<OperationTable>,
    /// Lists the members. With this table, an added node starts only once it is listed.
    pub(super) members: Option<MembersTable>,
    /// A program that performs the operations, instead of HTTP requests.
    pub(super) client: Option<ClientTable>,

    /// Initializes the cluster once every initial node is listening, and is repeated until it
    /// succeeds. {id} and {ip} are those of n1.
    pub(super) init: Option<ActionTable>,
    /// Runs after each start of the node with {id} and {ip}, once it is listening, and is repeated
    /// until it succeeds.
    pub(super) on_start: Option<ActionTable>,
    /// Succeeds once the node with {id} and {ip} is ready, which means that it counts toward a
    /// quorum.
    pub(super) ready: Option<ActionTable>,
    /// Background tasks, such as a compaction, which `swarm` runs at random times for the node with
    /// {id} and {ip}. They may fail.
    #[serde(default)]
    pub(super) tasks: BTreeMap<String, ActionTable>,
    /// Returns a summary of one replica's state, on which all members must agree in the end: the
    /// text that `ok` captures as {digest}, or the last line of a program's output. The form
    /// `{"state": TABLES}` is compared by table, row and field.
    pub(super) digest: Option<ActionTable>,
    /// Runs once during the faults, which last for {seconds} more seconds, and must succeed.
    pub(super) workload: Option<ActionTable>,
    /// Runs at the end, and must succeed. /squall/nodes/n1 is a copy of the data directory of n1.
    /// {healthy} lists the addresses of the voters that owe an answer, and {ip} is the first of them.
    pub(super) check: Option<ActionTable>,
}

/// A kind of node that doesn't vote.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct TierTable {
    /// The program and its arguments, as for the voters.
    pub(super) command: Vec<Text>,
    /// The replacement for `command` that runs the previous release, as for the voters. By default,
    /// the tier is not upgraded.
    pub(super) previous_command: Option<Vec<Text>>,
    /// The number of nodes, from 1 to 9, unless a scenario sets `cluster.tiers`.
    #[schemars(with = "u64", range(min = 1, max = 9))]
    pub(super) nodes: Spanned<u64>,
    /// Whether the clients send their operations to these nodes, and not to the voters.
    #[serde(default)]
    pub(super) serves_clients: bool,
    /// The port of these nodes' HTTP interface. Default: the top-level `port`, if they serve the
    /// clients.
    pub(super) port: Option<NonZeroU16>,
    /// A program and its arguments, which must succeed once on each node before its first start.
    pub(super) setup: Option<Vec<Text>>,
    /// The line with which one of these nodes becomes ready, in every start.
    pub(super) ready_line: Option<Patterns>,
}

/// Something that the operator's machine does: either a program or an HTTP request.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ActionTable {
    /// A program and its arguments, which runs in the operator's directory. It succeeds if its exit
    /// status is 0. It waits for any {file:NAME} in its arguments.
    pub(super) command: Option<Vec<Text>>,
    /// The method and the path of a request to the node, such as "POST /compact".
    pub(super) request: Option<Text>,
    /// The request's body.
    pub(super) body: Option<Text>,
    /// The responses that count as a success, which may contain {id} and {ip}. Default: any with a status from 200 to 299.
    pub(super) ok: Option<Patterns>,
}

/// An HTTP request that lists the members of the cluster.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct MembersTable {
    /// The method and the path.
    pub(super) request: Text,
    /// The request's body.
    pub(super) body: Option<Text>,
    /// The text that occurs in the response if the node with {id} or {ip} is a member. It can
    /// capture the server's own name for that node as {member}.
    pub(super) entry: Patterns,
}

/// A program that runs next to each server, reads operations from its standard input and writes
/// their results to its standard output, as lines of JSON.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ClientTable {
    /// The program and its arguments, as for the server, and with {file:NAME}.
    pub(super) command: Vec<Text>,
    /// The operations that the program supports in addition to get and put.
    #[serde(default)]
    pub(super) operations: Vec<OptionalOperation>,
}

#[derive(Deserialize, JsonSchema, PartialEq)]
#[serde(rename_all = "lowercase")]
pub(super) enum OptionalOperation {
    Delete,
    Append,
    Cas,
    Membership,
    Learners,
}

/// Patterns for lines of the server's output.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct LogTable {
    /// The line with which a node becomes the leader, so that faults can target it. {term} captures
    /// the term.
    pub(super) leader: Option<Patterns>,
    /// The line with which a node stops being the leader.
    pub(super) follower: Option<Patterns>,
    /// The line with which a node becomes ready, in every start.
    pub(super) ready: Option<Patterns>,
    /// The line with which a node explains that it exits because it was removed from the cluster.
    pub(super) removed: Option<Patterns>,
    /// The line that gives the reason for an exit, if it has no fatal level. It names the failure, and
    /// may precede the exit by up to 5 s. Without it, Squall can only quote the server's last line.
    pub(super) fatal: Option<Patterns>,
    /// Lines by name that a node must never log, unless it has read damaged data. Each fails the
    /// run as `sut/assertion#NAME`.
    #[serde(default)]
    pub(super) forbidden: BTreeMap<String, Patterns>,
    /// Important lines by name, such as those about snapshots. `swarm` aims faults and tasks at
    /// them, and a sweep lists those that never occurred. A name that ends in "snapshot" counts as one.
    #[serde(default)]
    pub(super) events: BTreeMap<String, Patterns>,
}

/// The faults that `swarm` injects unless they are turned off.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct FaultsTable {
    /// Whether faults may hit the formation of the cluster and a node's first start. Default: true.
    pub(super) first_start: Option<bool>,
    /// Whether bits may flip in the files of one node among three. Default: true.
    pub(super) damage: Option<bool>,
}

/// One request for an operation, or a list of equivalent ones from which each call draws.
#[derive(JsonSchema)]
#[schemars(untagged, inline)]
pub(super) enum Equivalents {
    One(Box<OperationTable>),
    More(Vec<OperationTable>),
}

impl Equivalents {
    /// Returns the requests, of which there is at least one.
    pub(super) fn tables(&self) -> &[OperationTable] {
        match self {
            Equivalents::One(table) => std::slice::from_ref(table),
            Equivalents::More(tables) => tables,
        }
    }

    pub(super) fn first(&self) -> &OperationTable {
        &self.tables()[0]
    }
}

// Serde's untagged enums lose the locations and the errors of their contents.
impl<'de> Deserialize<'de> for Equivalents {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(EquivalentsVisitor)
    }
}

struct EquivalentsVisitor;

impl<'de> Visitor<'de> for EquivalentsVisitor {
    type Value = Equivalents;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a table with a `request`, or a list of such tables")
    }

    fn visit_map<A: MapAccess<'de>>(self, table: A) -> Result<Equivalents, A::Error> {
        Box::deserialize(MapAccessDeserializer::new(table)).map(Equivalents::One)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<Equivalents, A::Error> {
        let tables = Vec::deserialize(SeqAccessDeserializer::new(list))?;
        if tables.is_empty() {
            return Err(A::Error::invalid_length(0, &self));
        }
        Ok(Equivalents::More(tables))
    }
}

/// An HTTP request, and patterns for its responses.
///
/// A pattern matches the start of the status code, a space and the body, and `*` matches any text.
/// If several match, the one with the most literal text applies. If none does, the outcome is
/// unknown.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct OperationTable {
    /// The method and the path, such as "PUT /{key}". May contain {key}, {value} and {expect}, their
    /// base64 forms, such as {key:base64}, the unique number {request}, and {file:NAME}.
    pub(super) request: Text,
    /// The request's body, with the same placeholders as `request`.
    pub(super) body: Option<Text>,
    /// The response if the operation has taken effect.
    pub(super) ok: Patterns,
    /// For `get`, the response if the key doesn't exist.
    pub(super) absent: Option<Patterns>,
    /// For `cas` and `create`, the response if the comparison has failed.
    pub(super) mismatch: Option<Patterns>,
    /// The responses that guarantee that the request had no effect and never will.
    pub(super) refused: Option<Patterns>,
}
