//! Human-readable formatting of events and times, shared by the CLI, reports and tests.
//!
//! Text terms in a [`Query`](crate::Query) match against [`format_event_line`], and scenarios use
//! such filters as fault triggers. Rewording an event can therefore change when a fault fires.

use std::fmt::{self, Write as _};

use squall_history::{ClientName, OpId, Outcome};
use squall_system::diagnostics::LogRecord;
use squall_system::options::SECOND;
use squall_system::{
    AdminRequest, ConfChange, ConfTransition, DiskError, EffectKind, MessageKind, MessageSummary,
    Nanos, NodeId, Op, Output, RaftEvent, RaftTerm, ReadPath, Role,
};

use crate::Moment;
use crate::codec::action_name;
use crate::event::{CrashKind, DiskContents, DropReason, Event, EventKind, Phase};
use crate::fault::{FaultDetail, FaultKind, FaultParameter};
use crate::subject::{FaultId, NO_FAULT, SourceName, WORKLOAD};

/// The target of the log records in which a host summarizes the stacks of a stalled node.
pub const STACKS_TARGET: &str = "squall::stacks";

/// Formats a key or value for display: as text if it is printable UTF-8, and otherwise as `0x`
/// followed by hex digits. Any filler bytes that the workload added to enlarge the value are
/// omitted, and such a value is quoted and escaped if it has unusual bytes.
#[must_use]
pub fn format_bytes(bytes: &[u8]) -> String {
    let stripped = squall_history::display::strip_padding(bytes);
    if *stripped != *bytes {
        let is_plain =
            stripped.iter().all(|byte| byte.is_ascii_alphanumeric() || b".;+".contains(byte));
        let quote = if is_plain { "" } else { "\"" };
        return format!("{quote}{}{quote}", stripped.escape_ascii());
    }

    if let Ok(text) = std::str::from_utf8(bytes)
        && !text.is_empty()
        && !text.chars().any(char::is_control)
    {
        return shorten_padding(text);
    }

    let mut text = String::from(if bytes.is_empty() { "\"\"" } else { "0x" });
    for byte in bytes {
        write!(text, "{byte:02x}").expect("writing to a String cannot fail");
    }
    text
}

/// Shortens each run of underscores to at most eight. This handles the padding that
/// `strip_padding` leaves in place, for example in a value to which an unpadded suffix was
/// appended.
fn shorten_padding(text: &str) -> String {
    let mut run = 0;
    let is_kept = |character: &char| {
        run = if *character == '_' { run + 1 } else { 0 };
        run <= 8
    };
    text.chars().filter(is_kept).collect()
}

/// Formats an event as a single line with its time, [`actor_name`] and
/// [description](describe_event).
#[must_use]
pub fn format_event_line(event: &Event) -> String {
    format!(
        "{} {:<3} {}",
        format_column_time(event.at),
        actor_name(&event.kind),
        describe_event(&event.kind)
    )
}

/// Formats a log record with its time, node, level and target. The columns line up with those of
/// [`format_event_line`]. Control characters other than line breaks and tabs are escaped.
#[must_use]
pub fn format_log_line(record: &LogRecord) -> String {
    let LogRecord { turn, level, target, message } = record;
    let time = format_column_time(turn.at);
    let level = level.name().to_ascii_uppercase();
    let line = format!("{time} {:<3} {level:<5} {target}: {message}", SourceName(turn.node));
    line.trim_end().lines().map(escape_controls).collect::<Vec<_>>().join("\n    ")
}

/// Escapes control characters in text that comes from the system under test, so that it is safe to
/// print to a terminal.
#[must_use]
pub fn escape_controls(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        if character.is_control() && character != '\t' {
            escaped.extend(character.escape_default());
        } else {
            escaped.push(character);
        }
    }
    escaped
}

/// Returns the node or client at which an event occurs, such as `n1` or `c2`.
///
/// The result is `op` for the operator's machine, `--` for cluster-wide events and `!!` for
/// violations.
#[must_use]
pub fn actor_name(kind: &EventKind) -> String {
    let subject = kind.subject();
    match kind {
        EventKind::Violation { .. } => "!!".into(),
        EventKind::AdminInvoke { .. }
        | EventKind::AdminDone { .. }
        | EventKind::AdminFailed { .. } => "--".into(),
        _ if let Some(node) = subject.node => format!("n{node}"),
        EventKind::AssertionFailed { node: WORKLOAD, .. }
        | EventKind::Sometimes { node: WORKLOAD, .. } => SourceName(WORKLOAD).to_string(),
        EventKind::Log { .. }
        | EventKind::ProgramStart { .. }
        | EventKind::ProgramExit { .. }
        | EventKind::AssertionFailed { .. }
        | EventKind::Sometimes { .. } => "op".into(),
        _ if let Some(op) = subject.op => ClientName(op.client).to_string(),
        _ => "--".into(),
    }
}

/// Returns the name of a program followed by a space, or nothing for the server.
fn subject_prefix(program: &str) -> String {
    if program.is_empty() { String::new() } else { format!("{program} ") }
}

/// Returns a human-readable description of an event, without its time or the node or client at
/// which it occurred.
///
/// The description of a message event ends in the message ID, in square brackets.
#[must_use]
#[expect(clippy::too_many_lines, reason = "it has one arm for each kind of event")]
pub fn describe_event(kind: &EventKind) -> String {
    match kind {
        EventKind::Contract { contract } => deviations(contract),
        EventKind::Reply { request, result, error, .. } => {
            let reason = error.as_ref().map_or(String::new(), |error| format!(" ({error})"));
            format!("replies to op {}: {}{reason}", OpId::from_request_id(*request), result.name())
        }
        EventKind::Start { incarnation: 0, .. } => "starts".into(),
        EventKind::Start { incarnation, .. } => {
            format!("restarts ({} so far)", quantity(*incarnation, "restart", "restarts"))
        }
        EventKind::Crash { how, fault, during, lost_bytes, torn_writes, .. } => {
            crash(*how, *fault, *during, *lost_bytes, *torn_writes)
        }
        EventKind::Halt { reason, detail, .. } => {
            format!("stops ({}): {detail}", reason.name())
        }
        EventKind::Panic { panic, .. } => {
            format!("panics{}: {}", panic.location_suffix(), panic.message)
        }
        EventKind::Launch { tier, release, command, .. } => {
            let tier = if tier.is_empty() { String::new() } else { format!("as {tier}: ") };
            let release =
                if release.is_empty() { String::new() } else { format!("the {release} release: ") };
            format!("runs {}", escape_controls(&(tier + &release + &command.join(" "))))
        }
        EventKind::ConfigFile { path, text, .. } => {
            format!("gets {path}: {}", escape_controls(text))
        }
        EventKind::OwnId { id, .. } => format!("has the ID {}", escape_controls(id)),
        EventKind::StateRows { changes, .. } => describe_state_rows(changes),
        EventKind::Ready { .. } => "is ready".into(),
        EventKind::Replace { .. } => "is replaced by a new server".into(),
        EventKind::Members { members, .. } => format!("lists the members {members}"),
        EventKind::Formed {} => "the cluster has formed".into(),
        EventKind::Log { program, text, .. } => {
            format!("{}logs: {}", subject_prefix(program), escape_controls(text))
        }
        EventKind::ProgramStart { program, about: 0 } => format!("starts {program}"),
        EventKind::ProgramStart { program, about } => format!("starts {program} for n{about}"),
        EventKind::ProgramExit { program, succeeded, detail, .. } => {
            let verb = if *succeeded { "succeeds" } else { "fails" };
            format!("{}{verb}: {}", subject_prefix(program), escape_controls(detail))
        }
        EventKind::WireRequest { id, text, .. } => {
            format!("request of op {id}: {}", escape_controls(text))
        }
        EventKind::WireResponse { id, text, .. } => {
            format!("response to op {id}: {}", escape_controls(text))
        }
        EventKind::Health { assessment } => format!("health check: {assessment}"),
        EventKind::Exempt { applied } => {
            format!("exempt by {}: {}", applied.exemption.name(), escape_controls(&applied.detail))
        }
        EventKind::ThreadPanic { detail, .. } => {
            format!("a thread dies: {}", escape_controls(detail))
        }
        EventKind::ThreadSpin { function, .. } => {
            format!("has been spinning in {} for half a second", escape_controls(function))
        }
        EventKind::ThreadStall { fault, thread, call, .. } if call.is_empty() => {
            format!("thread {thread} begins to wake up late{}", fault_suffix(*fault))
        }
        EventKind::ThreadStall { fault, thread, call, path, .. } if path.is_empty() => {
            // An import path would push the function's own name out of a narrow line.
            let package = call.split('[').next().and_then(|path| path.rfind('/'));
            let function = escape_controls(&call[package.map_or(0, |slash| slash + 1)..]);
            format!("thread {thread} stalls before {function}{}", fault_suffix(*fault))
        }
        EventKind::ThreadStall { fault, thread, call, path, .. } => {
            let path = escape_controls(path);
            format!("thread {thread} stalls after {call} of {path}{}", fault_suffix(*fault))
        }
        EventKind::DamageRead { path, .. } => {
            format!("reads the damaged part of {}", visible_path(path))
        }
        EventKind::Unmap { path, .. } => format!("has unmapped {}", visible_path(path)),
        EventKind::AssertionFailed { name, message, .. } => {
            format!("fails the assertion {name}: {message}")
        }
        EventKind::Sometimes { name, reached: true, .. } => {
            format!("reaches the coverage point {name}")
        }
        EventKind::Sometimes { name, .. } => format!("does not reach the coverage point {name}"),
        EventKind::Buggify { name, .. } => format!("triggers the fault point {name}"),
        EventKind::StorageCall { method, .. } => format!("calls `{}`", escape_controls(method)),
        EventKind::StorageReturn { method, succeeded, .. } => {
            let verb = if *succeeded { "succeeds" } else { "fails" };
            format!("`{}` {verb}", escape_controls(method))
        }
        EventKind::Raft { raft_event, .. } => format_raft_event(raft_event),
        EventKind::Role { role, term: None, .. } => format!("is {}", role.name()),
        EventKind::Role { role, term: Some(n), .. } => {
            format!("is {} in term {n}", role.name(), n = RaftTerm(*n))
        }
        EventKind::Timer { timer, .. } => format!("timer {timer} fires"),
        EventKind::Send { message, summary, .. } => send(*message, summary),
        EventKind::Receive { message, kind, name } => {
            format!("receives {} from n{} [{message}]", kind.label(name), message.from)
        }
        EventKind::Drop { message, kind, name, why, fault } => {
            let name = kind.label(name);
            let why = drop_reason(*why);
            let fault = fault_suffix(*fault);
            format!("{name} to n{} dropped: {why}{fault} [{message}]", message.to)
        }
        EventKind::Duplicate { message, kind, name } => {
            format!("{} to n{} duplicated [{message}]", kind.label(name), message.to)
        }
        EventKind::Corrupt { message, kind, name } => {
            format!("{} to n{} corrupted [{message}]", kind.label(name), message.to)
        }
        EventKind::Disk { act, path, source, bytes, values, error, .. } => {
            disk_operation(*act, path, source.as_deref(), *bytes, *error) + &values_suffix(values)
        }
        EventKind::SyncStart { path, .. } => format!("disk starts to sync {}", visible_path(path)),
        EventKind::WriteBack { path, .. } => format!("disk writes back {}", visible_path(path)),
        EventKind::DiskFault { fault, what, path, bytes, .. } => {
            let file = if path.is_empty() { String::new() } else { format!(" in {path}") };
            let size = size_suffix(*bytes);
            let fault = fault_suffix(*fault);
            format!("disk fault: {}{file}{size}{fault}", what.name())
        }
        EventKind::FaultStart { fault, kind, detail } => active_fault(*fault, *kind, detail),
        EventKind::FaultEnd { fault, kind } => format!("{} ends", fault_label(*fault, *kind)),
        EventKind::Invoke { id, op } => format!("invokes op {id}: {}", format_operation(op)),
        EventKind::Attempt { id, to, attempt: 1 } => format!("sends op {id} to n{to}"),
        EventKind::Attempt { id, to, attempt } => {
            format!("sends op {id} to n{to} (attempt {attempt})")
        }
        EventKind::Request { id, .. } => format!("receives op {id}"),
        EventKind::Return { id, outcome: result, node } => {
            let from = if *node == 0 { String::new() } else { format!(" from n{node}") };
            format!("op {id} returns {}{from}", format_outcome(result))
        }
        EventKind::AdminInvoke { id, admin: what } => format!("admin op {id}: {}", admin(what)),
        EventKind::AdminDone { id } => format!("admin op {id} succeeds"),
        EventKind::AdminFailed { id, error } => format!("admin op {id} fails: {error}"),
        EventKind::Phase { name: Phase::Probe } => {
            "probe begins: a healthy quorum must make progress".into()
        }
        EventKind::Phase { name } => format!("phase {} begins", name.name()),
        EventKind::Probe { healthy, patience } => {
            format!("{healthy} must make progress within {}", format_duration(*patience))
        }
        EventKind::Idle { nodes, duration } => {
            format!("{nodes} are left idle for {}", format_duration(*duration))
        }
        EventKind::DiskContents { found, .. } => disk_contents(found),
        EventKind::Violation { found } => {
            let time = found.happened.map(|Moment { at, .. }| format!(" at {}", format_time(at)));
            let remarks =
                found.remarks.iter().map(|text| format!(" [{}]", text.replace('\n', " ")));
            let remarks = String::from_iter(remarks);
            format!("{}{}: {}{remarks}", found.label(), time.unwrap_or_default(), found.message)
        }
    }
}

fn describe_state_rows(changes: &[String]) -> String {
    let describe = |change: &String| match change.split_once('\t') {
        Some((key, row)) => format!("{key} = {row}"),
        None => format!("no {change}"),
    };
    let changes = Vec::from_iter(changes.iter().map(describe));
    format!("has a new state: {}", escape_controls(&changes.join(", ")))
}

fn send(message: crate::MessageId, summary: &MessageSummary) -> String {
    let name = summary.label();
    let fields = message_fields(summary);
    let separator = if fields.is_empty() { "" } else { ": " };
    format!("sends {name} to n{}{separator}{fields} [{message}]", message.to)
}

fn deviations(contract: &crate::SystemContract) -> String {
    let names: Vec<&str> = contract.variations.iter().map(|one| one.name()).collect();
    let names = if names.is_empty() { "none".to_owned() } else { names.join(", ") };
    format!("the system declares its deviations from Raft: {names}")
}

/// Formats a number with its noun, as in `1 entry` or `3 entries`.
fn quantity(number: u64, singular: &str, plural: &str) -> String {
    format!("{number} {}", if number == 1 { singular } else { plural })
}

/// Describes a fault with its targets and parameters.
#[must_use]
pub fn active_fault(id: FaultId, kind: FaultKind, detail: &FaultDetail) -> String {
    let detail = detail.to_string();
    let separator = if detail.is_empty() { "" } else { ": " };
    format!("{}{separator}{detail}", fault_label(id, kind))
}

/// Formats a fault's ID and kind. Faults that aren't part of the plan have no ID.
fn fault_label(id: FaultId, kind: FaultKind) -> String {
    if id == NO_FAULT {
        format!("fault ({kind})")
    } else {
        format!("fault {} ({kind})", escape_controls(id.as_str()))
    }
}

fn fault_suffix(fault: FaultId) -> String {
    if fault == NO_FAULT {
        String::new()
    } else {
        format!(" (fault {})", escape_controls(fault.as_str()))
    }
}

fn disk_operation(
    act: EffectKind,
    path: &str,
    source: Option<&str>,
    bytes: u64,
    error: Option<DiskError>,
) -> String {
    let source = source.map_or(String::new(), |source| format!("{source} to "));
    let error = error.map_or(String::new(), |error| format!(" failed: {}", error.name()));
    format!("disk {} {source}{path}{}{error}", act.name(), size_suffix(bytes))
}

fn values_suffix(values: &[OpId]) -> String {
    const MAX_LISTED: usize = 4;
    match values {
        [] => String::new(),
        [op] => format!(", with the value of op {op}"),
        _ if values.len() > MAX_LISTED => format!(", with the values of {} ops", values.len()),
        _ => {
            let ops: Vec<String> = values.iter().map(OpId::to_string).collect();
            format!(", with the values of ops {}", ops.join(", "))
        }
    }
}

fn visible_path(path: &str) -> &str {
    if path.is_empty() { "." } else { path }
}

fn size_suffix(bytes: u64) -> String {
    if bytes == 0 { String::new() } else { format!(" ({})", quantity(bytes, "byte", "bytes")) }
}

fn drop_reason(reason: DropReason) -> &'static str {
    match reason {
        DropReason::Loss => "packet loss",
        DropReason::Partition => "partition",
        DropReason::Down => "receiver down",
        DropReason::Queue => "input queue full",
        DropReason::Corrupt => "bad checksum",
        DropReason::Size => "too large",
    }
}

fn crash(
    how: CrashKind,
    fault: Option<FaultId>,
    during: Option<EffectKind>,
    lost_bytes: u64,
    torn_writes: u32,
) -> String {
    let how = match how {
        CrashKind::Power => "power failure",
        CrashKind::Kill => "killed",
    };

    let mut text = format!("crashes: {how}{}", fault.map(fault_suffix).unwrap_or_default());
    if let Some(effect) = during {
        // A storage method may have the same name as a disk operation.
        let device = if effect.is_disk_effect() { "disk " } else { "" };
        text += &format!(" during {device}{}", effect.name());
    }
    if lost_bytes > 0 {
        text += &format!(", {} lost", quantity(lost_bytes, "byte", "bytes"));
    }
    if torn_writes > 0 {
        text += &format!(", {} torn", quantity(torn_writes.into(), "write", "writes"));
    }
    text
}

fn format_raft_event(event: &RaftEvent) -> String {
    match *event {
        RaftEvent::Recovered { term, vote, commit, first_index, snapshot_index, .. } => format!(
            "recovers {}commit {commit}, {}, log from index {first_index}",
            term.map(RaftTerm)
                .map_or(String::new(), |term| format!("term {term}, {}, ", vote_text(vote))),
            snapshot_text(snapshot_index),
        ),
        RaftEvent::TornTail { bytes } => format!("discards a torn log tail{}", size_suffix(bytes)),
        // Fault triggers match on role names, so each of these mentions exactly one role.
        RaftEvent::Role { role, term, leader } if role == Role::Leader || leader == 0 => {
            format!("is {} in term {}", role.name(), RaftTerm(term))
        }
        RaftEvent::Role { role, term, leader } => {
            format!("is {} of n{leader} in term {}", role.name(), RaftTerm(term))
        }
        RaftEvent::Vote { term, candidate } => {
            format!("votes for n{candidate} in term {}", RaftTerm(term))
        }
        RaftEvent::Append { index, term, kind, .. } => {
            format!("appends entry {index} (term {term}, {})", kind.name(), term = RaftTerm(term))
        }
        RaftEvent::Truncate { from } => format!("truncates its log from index {from}"),
        RaftEvent::Persisted { term, vote, commit, last_index } => {
            // Omit a commit index of 0, which may mean that the node doesn't report one.
            let commit = if commit == 0 { String::new() } else { format!(", commit {commit}") };
            format!(
                "persists term {term}, {}{commit}, log up to index {last_index}",
                vote_text(vote),
                term = RaftTerm(term)
            )
        }
        RaftEvent::Commit { index } => format!("commits up to index {index}"),
        RaftEvent::Apply { index, term, .. } => {
            format!("applies entry {index}{}", term_suffix(term))
        }
        RaftEvent::Conf { index, voters, outgoing, learners } => {
            let place = index.map(|index| format!(" at index {index}")).unwrap_or_default();
            let mut text = format!("uses the configuration{place}: voters {voters}");
            if !outgoing.is_empty() {
                text += &format!(", outgoing {outgoing}");
            }
            if !learners.is_empty() {
                text += &format!(", learners {learners}");
            }
            text
        }
        RaftEvent::SnapshotTaken { index, term, .. } => {
            format!("takes a snapshot at index {index}{}", term_suffix(term))
        }
        RaftEvent::SnapshotSent { to, index } => format!("sends n{to} a snapshot at index {index}"),
        RaftEvent::SnapshotInstalled { index, term, .. } => {
            format!("installs a snapshot at index {index}{}", term_suffix(term))
        }
        RaftEvent::Compact { first_index } => {
            format!("compacts its log before index {first_index}")
        }
        RaftEvent::Read { request, path, index } => {
            let op = OpId::from_request_id(request);
            format!("serves op {op} at index {index} ({} read)", path.name())
        }
        RaftEvent::Proposed { request, forwarded } => {
            let verb = if forwarded { "forwards" } else { "proposes" };
            format!("{verb} op {}", OpId::from_request_id(request))
        }
        RaftEvent::Transfer { to } => format!("starts a leadership transfer to n{to}"),
        RaftEvent::TransferEnded { to, moved } => {
            format!("leadership transfer to n{to} {}", if moved { "succeeds" } else { "fails" })
        }
        RaftEvent::LeaseRefused { request } => {
            format!("has no valid lease to serve op {}", OpId::from_request_id(request))
        }
    }
}

fn term_suffix(term: Option<u64>) -> String {
    term.map_or(String::new(), |term| format!(" (term {term})", term = RaftTerm(term)))
}

fn vote_text(candidate: NodeId) -> String {
    if candidate == 0 { "no vote".into() } else { format!("vote for n{candidate}") }
}

fn snapshot_text(index: u64) -> String {
    if index == 0 { "no snapshot".into() } else { format!("snapshot at index {index}") }
}

/// Formats the fields of a message summary for display, omitting those that are unreported or zero.
fn message_fields(summary: &MessageSummary) -> String {
    let [index, log_term, entries, commit] =
        [summary.index, summary.log_term, summary.entries.map(u64::from), summary.commit]
            .map(|value| value.filter(|value| *value > 0));

    let outcome = match (summary.kind, summary.reject) {
        (_, Some(true)) => Some("rejected"),
        (MessageKind::VoteResponse | MessageKind::PreVoteResponse, Some(false)) => Some("granted"),
        (
            MessageKind::VoteResponse | MessageKind::PreVoteResponse | MessageKind::AppendResponse,
            None,
        ) => Some("outcome not reported"),
        _ => None,
    };

    // In a rejection, raft-rs and etcd send the term of their hint, not of the rejected index.
    let log_term = match (summary.kind, log_term) {
        (MessageKind::AppendResponse, Some(term)) => {
            format!(", log term {term}", term = RaftTerm(term))
        }
        _ => term_suffix(log_term),
    };

    let fields = [
        summary.term.map(|term| format!("term {term}", term = RaftTerm(term))),
        index.map(|index| format!("index {index}{log_term}")),
        entries.map(|entries| quantity(entries, "entry", "entries")),
        commit.map(|commit| format!("commit {commit}")),
        outcome.map(str::to_owned),
    ];
    fields.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

/// Formats an operation and its arguments, for example as `put x 7`.
#[must_use]
pub fn format_operation(op: &Op) -> String {
    op.describe(format_bytes)
}

/// Formats the outcome of an operation, for example as `ok -> 3 (lease read)`, `fail: not-leader` or
/// `unknown: timeout`.
#[must_use]
pub fn format_outcome(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Ok { output, path, index } => {
            let answer = match output {
                Output::Value(Some(value)) => format!(" -> {}", format_bytes(value)),
                Output::Value(None) => " -> absent".into(),
                Output::Done => String::new(),
                Output::Swapped(true) => " -> swapped".into(),
                Output::Swapped(false) => " -> not swapped".into(),
            };

            // The log is only the default for a system that doesn't say how it serves operations.
            if *path == ReadPath::Log && *index == 0 {
                return format!("ok{answer}");
            }
            format!("ok{answer} ({})", describe_path(*path))
        }
        Outcome::Failed(why) => format!("fail: {why}"),
        Outcome::Unknown(why) => format!("unknown: {why}"),
    }
}

/// Describes how a node has served an operation.
fn describe_path(path: ReadPath) -> &'static str {
    match path {
        ReadPath::Log => "via the log",
        ReadPath::Session => "cached result",
        ReadPath::ReadIndex => "ReadIndex",
        ReadPath::FollowerReadIndex => "follower ReadIndex",
        ReadPath::Lease => "lease read",
        ReadPath::Local => "local read",
        ReadPath::Stale => "may be stale",
    }
}

fn admin(admin: &AdminRequest) -> String {
    match admin {
        AdminRequest::Transfer { to } => format!("transfer leadership to n{to}"),
        AdminRequest::Reconfigure { changes, transition } => {
            let describe =
                |&change: &ConfChange| format!("{} n{}", action_name(change), change.node());
            let changes: Vec<String> = changes.iter().map(describe).collect();
            let joint =
                if *transition == ConfTransition::Joint { " (joint consensus)" } else { "" };
            format!("reconfigure {}{joint}", changes.join(", "))
        }
    }
}

fn disk_contents(disk: &DiskContents) -> String {
    if let Some(error) = &disk.refused {
        return format!("cannot recover from its disk: {error}");
    }
    let DiskContents { term, commit, first_index, .. } = disk;
    format!(
        "disk holds {}commit {commit}, {}, {} from index {first_index}",
        term.map_or(String::new(), |term| format!("term {term}, ", term = RaftTerm(term))),
        snapshot_text(disk.snapshot_index),
        quantity(disk.entries.len() as u64, "entry", "entries"),
    )
}

/// Formats a duration in the largest unit that fits, truncated to three decimals.
///
/// # Examples
///
/// ```
/// use squall_trace::text::format_duration;
///
/// assert_eq!(format_duration(1_090_240_998), "1.09s");
/// assert_eq!(format_duration(50_000_000), "50ms");
/// assert_eq!(format_duration(1_500), "1.5us");
/// ```
#[must_use]
pub fn format_duration(nanos: Nanos) -> String {
    let (unit, scale) = match nanos {
        0 | SECOND.. => ("s", SECOND),
        1_000_000.. => ("ms", 1_000_000),
        1_000.. => ("us", 1_000),
        _ => ("ns", 1),
    };
    let number = format!("{}.{:03}", nanos / scale, nanos % scale * 1_000 / scale);
    format!("{}{unit}", trim_fraction(&number))
}

/// Formats a time in seconds at full precision, without trailing zeros: `1.303029958s`, `0.5s`.
#[must_use]
pub fn format_exact_time(nanos: Nanos) -> String {
    let number = format!("{}.{:09}", nanos / SECOND, nanos % SECOND);
    format!("{}s", trim_fraction(&number))
}

/// Removes the trailing zeros of a number that has a decimal point, and the point if no digit follows it.
fn trim_fraction(number: &str) -> &str {
    number.trim_end_matches('0').trim_end_matches('.')
}

/// Formats a time in seconds with all nine decimals, so that consecutive lines align.
pub(crate) fn format_column_time(nanos: Nanos) -> String {
    format!("{}.{:09}s", nanos / SECOND, nanos % SECOND)
}

/// Formats a time in seconds, truncated to milliseconds: `1.303s`.
#[must_use]
pub fn format_time(nanos: Nanos) -> String {
    format!("{}.{:03}s", nanos / SECOND, nanos % SECOND / 1_000_000)
}

/// Formats parts per million as an exact percentage: `20%`, `0.0001%`.
#[must_use]
pub fn format_ppm(parts: impl Into<u64>) -> String {
    let parts = parts.into();
    let number = format!("{}.{:04}", parts / 10_000, parts % 10_000);
    format!("{}%", trim_fraction(&number))
}

/// Formats the non-empty fields, for example as `{n1 n2}|{n3}, every 50ms`.
impl fmt::Display for FaultDetail {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let groups: Vec<String> = self.groups.iter().map(ToString::to_string).collect();
        let links: Vec<String> = self.links.iter().map(|(a, b)| format!("n{a}>n{b}")).collect();

        // Leave out the nodes or the variant if the parameters already name them.
        let is_named = |node| self.settings.iter().any(|(name, _)| applies_to_node(name, node));
        let affected = match (self.nodes.is_empty(), self.how.is_empty()) {
            (false, true) if self.nodes.iter().all(is_named) => String::new(),
            (false, true) => self.nodes.to_string(),
            (false, false) => format!("{} on {}", self.how, self.nodes),
            (true, false) if links.len() == 1 => format!("{} {}", self.how, links[0]),
            (true, false) if self.settings.iter().any(|(name, _)| *name == self.how) => {
                String::new()
            }
            (true, false) => self.how.to_string(),
            (true, true) if groups.is_empty() => links.join(" "),
            (true, true) => String::new(),
        };

        let settings = self.settings.iter().map(|(name, value)| format_parameter(name, value));
        let parts = [affected, groups.join("|")].into_iter().chain(settings);
        let parts: Vec<String> = parts.filter(|part| !part.is_empty()).collect();
        f.write_str(&parts.join(", "))
    }
}

/// Returns `true` if the parameter named `setting` is specific to `node`. For example, `n1_ppm` is
/// specific to n1.
fn applies_to_node(setting: &str, node: NodeId) -> bool {
    setting.split_once('_').is_some_and(|(name, _)| name == format!("n{node}"))
}

/// Formats a parameter with its unit, for example as `every 50ms`, `n1 -0.2%` or
/// `snapshot-every 60`.
fn format_parameter(name: &str, value: &FaultParameter) -> String {
    match (name.rsplit_once('_'), value) {
        (Some((name, "ns")), FaultParameter::Number(nanos)) => {
            let sign = if *nanos < 0 { "-" } else { "" };
            format!("{name} {sign}{}", format_duration(nanos.unsigned_abs()))
        }
        (Some((name, "ppm")), FaultParameter::Number(rate)) => {
            // A node's clock can be fast or slow, whereas a probability has no sign.
            let is_clock = name.starts_with('n') && name[1..].parse::<NodeId>().is_ok();
            let sign = if *rate < 0 {
                "-"
            } else if is_clock {
                "+"
            } else {
                ""
            };
            format!("{name} {sign}{}", format_ppm(rate.unsigned_abs()))
        }
        (_, FaultParameter::Number(number)) => format!("{name} {number}"),
        (_, FaultParameter::Flag(flag)) => format!("{name} {flag}"),
        (_, FaultParameter::Nodes(nodes)) => format!("{name} {nodes}"),
        (_, FaultParameter::Text(word)) => format!("{name} {word}"),
    }
}

/// Formats overrides of scenario keys as command-line flags, each preceded by a space.
#[must_use]
pub fn format_overrides(overrides: &[(String, String)]) -> String {
    let flags = overrides.iter().map(|(key, value)| match key.as_str() {
        "inject-bug" | "sut" => format!(" --{key} {}", shell_quote(value)),
        _ => format!(" --set {}", shell_quote(&format!("{key}={value}"))),
    });
    flags.collect()
}

/// Shortens `text` to `width` characters, ending in `..` if it was longer. `width` must be at least 2.
#[must_use]
pub fn truncate(text: &str, width: usize) -> String {
    if text.chars().count() <= width {
        return text.to_owned();
    }
    text.chars().take(width - 2).chain("..".chars()).collect()
}

/// Quotes an argument for a POSIX shell, if necessary.
#[must_use]
pub fn shell_quote(argument: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || "_-./=:,@%+".contains(c);
    if !argument.is_empty() && argument.chars().all(plain) {
        argument.to_owned()
    } else {
        format!("'{}'", argument.replace('\'', r"'\''"))
    }
}

/// Returns the words of a log line that have no digits, which differ between its occurrences.
#[must_use]
pub fn constant_words(line: &str) -> Vec<String> {
    let words = line.split(|c: char| !c.is_alphanumeric());
    let words = words.filter(|word| !word.is_empty() && word.chars().all(char::is_alphabetic));
    words.map(str::to_lowercase).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejected_index_is_not_paired_with_the_term_of_the_hint() {
        let summary = |kind| MessageSummary::new(kind).with_index(9).with_log_term(2);
        assert_eq!(message_fields(&summary(MessageKind::Append)), "index 9 (term 2)");
        let rejection = summary(MessageKind::AppendResponse).with_reject(true);
        assert_eq!(message_fields(&rejection), "index 9, log term 2, rejected");
    }

    #[test]
    fn rates_are_shown_as_percentages() {
        let rates =
            [("loss_ppm", 200_000), ("n1_ppm", 1), ("n2_ppm", -1_000_000), ("corrupt_ppm", 0)];
        let add = |detail: FaultDetail, (name, rate)| detail.with_number(name, rate);
        let detail = rates.into_iter().fold(FaultDetail::default(), add);
        assert_eq!(detail.to_string(), "loss 20%, n1 +0.0001%, n2 -100%, corrupt 0%");
    }

    #[test]
    fn unplanned_fault_has_no_id() {
        let end = |fault| describe_event(&EventKind::FaultEnd { fault, kind: FaultKind::Unhealed });
        assert_eq!(
            [end(NO_FAULT), end(FaultId::numbered(1))],
            ["fault (unhealed) ends", "fault f1 (unhealed) ends"]
        );
    }

    #[test]
    fn only_unusual_values_are_quoted() {
        assert_eq!(format_bytes(b"4.1___5.2;"), "4.1+5.2;");
        assert_eq!(format_bytes(b"4.1___, \t"), r#""4.1+, \t""#);
    }

    #[test]
    fn padding_of_a_mixed_value_is_shortened() {
        let value = format!("4.1{}x_y", "_".repeat(600));
        assert_eq!(format_bytes(value.as_bytes()), "4.1________x_y");
    }
}
