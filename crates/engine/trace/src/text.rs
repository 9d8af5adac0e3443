//! Human-readable formatting of events and times, shared by the CLI, reports and tests.
//!
//! Text terms in a [`Query`](crate::Query) match against [`event_line`], and scenarios use such
//! filters as fault triggers. Rewording an event can therefore change when a fault fires.

use std::fmt::Write as _;

use squall_history::{OpId, Outcome};
use squall_system::{Admin, EffectKind, Nanos, NodeId, Note, Op, Output, Role, Summary};

use crate::codec::action_name;
use crate::event::{About, Autopsy, CrashKind, Event, FaultId, Kind};

const SECOND: Nanos = 1_000_000_000;

/// Formats a key or value: as text if it is printable UTF-8, and otherwise as `0x` followed by hex
/// digits.
#[must_use]
pub fn bytes(bytes: &[u8]) -> String {
    let printable = |text: &&str| !text.is_empty() && !text.chars().any(char::is_control);
    if let Some(text) = std::str::from_utf8(bytes).ok().filter(printable) {
        return text.into();
    }
    let mut text = String::from("0x");
    for byte in bytes {
        write!(text, "{byte:02x}").expect("writing to a String cannot fail");
    }
    text
}

/// Formats an event as a single line with its time, [`actor`] and [description](describe).
#[must_use]
pub fn event_line(event: &Event) -> String {
    format!("{} {:<3} {}", exact_time(event.at), who(&event.kind), what(&event.kind))
}

/// Returns a short label for the node, message or client that an event belongs to.
///
/// The label is `--` for cluster-wide events and `!!` for violations.
#[must_use]
pub fn who(kind: &Kind) -> String {
    match (kind, kind.about()) {
        (Kind::Violation { .. }, _) => "!!".into(),
        (Kind::AdminInvoke { .. } | Kind::AdminDone { .. } | Kind::AdminFailed { .. }, _) => {
            "--".into()
        }
        (_, About { message: Some(message), .. }) => message.to_string(),
        (_, About { node: Some(node), .. }) => format!("n{node}"),
        (_, About { op: Some(op), .. }) => format!("c{}", op.client),
        _ => "--".into(),
    }
}

/// Describes an event, without its time and actor.
#[must_use]
pub fn what(kind: &Kind) -> String {
    match kind {
        Kind::Start { incarnation: 0, .. } => "starts".into(),
        Kind::Start { incarnation, .. } => format!("restarts, incarnation {incarnation}"),
        Kind::Crash { how, fault, during, lost_bytes, torn_writes, .. } => {
            crash(*how, *fault, *during, *lost_bytes, *torn_writes)
        }
        Kind::Halt { reason, detail, .. } => format!("halts: {}: {detail}", reason.name()),
        Kind::Panic { panic, .. } => format!("panics{}: {}", panic.at_place(), panic.message),
        Kind::Note { note: fact, .. } => note(fact),
        Kind::Timer { timer, .. } => format!("timer {timer}"),
        Kind::Send { summary: s, .. } => summary(s),
        Kind::Receive { kind, .. } => format!("{} received", kind.name()),
        Kind::Drop { kind, why, fault, .. } => {
            format!("{} dropped: {}{}", kind.name(), why.name(), by(" ", *fault))
        }
        Kind::Duplicate { kind, .. } => format!("{} duplicated", kind.name()),
        Kind::Corrupt { kind, .. } => format!("{} damaged", kind.name()),
        Kind::Disk { act, path, bytes, error, .. } => {
            let size = if *bytes == 0 { String::new() } else { format!(" {bytes} bytes") };
            let end = error.map_or(String::new(), |error| format!(" failed: {}", error.name()));
            format!("{} {path}{size}{end}", act.name())
        }
        Kind::DiskFault { fault, what, path, bytes, .. } => {
            let file = if path.is_empty() { String::new() } else { format!(" {path}") };
            let size = if *bytes == 0 { String::new() } else { format!(" {bytes}") };
            format!("disk: {}{file}{size}{}", what.name(), by(" ", *fault))
        }
        Kind::FaultStart { fault, name, detail } => {
            format!("f{fault} {name} {detail}").trim_end().to_owned()
        }
        Kind::FaultEnd { fault, name } => format!("f{fault} {name} ends"),
        Kind::Invoke { id, op } => format!("{id} {}", operation(op)),
        Kind::Attempt { id, to, attempt: 1 } => format!("{id} to n{to}"),
        Kind::Attempt { id, to, attempt } => {
            format!("{id} to n{to}, attempt {attempt}")
        }
        Kind::Request { id, .. } => format!("takes {}", id),
        Kind::Return { id, outcome: how, node } => {
            let from = if *node == 0 { String::new() } else { format!(" from n{node}") };
            format!("{id} {}{from}", outcome(how))
        }
        Kind::AdminInvoke { id, admin: change } => format!("{id} {}", admin(change)),
        Kind::AdminDone { id } => format!("{id} done"),
        Kind::AdminFailed { id, error } => format!("{id} not done: {error}"),
        Kind::Phase { name } => format!("phase {}", name.name()),
        Kind::Autopsy { found, .. } => autopsy(found),
        Kind::Violation { found } => format!("{}: {}", found.signature(), found.message),
    }
}

fn by(before: &str, fault: FaultId) -> String {
    if fault == 0 { String::new() } else { format!("{before}f{fault}") }
}

fn crash(
    how: CrashKind,
    fault: FaultId,
    during: Option<EffectKind>,
    lost_bytes: u64,
    torn_writes: u32,
) -> String {
    let mut text = format!("crashes: {}", how.name());
    text += &by(" ", fault);
    if let Some(effect) = during {
        text += &format!(", during {}", effect.name());
    }
    if lost_bytes > 0 {
        text += &format!(", {lost_bytes} bytes lost");
    }
    if torn_writes > 0 {
        text += &format!(", {torn_writes} torn");
    }
    text
}

fn note(note: &Note) -> String {
    match note {
        Note::Recovered { term, vote, commit, first_index, snapshot_index, .. } => {
            let vote = node_or_none(*vote);
            format!(
                "recovered term {term} vote {vote} commit {commit} log from {first_index} \
                 snapshot {snapshot_index}"
            )
        }
        Note::TailCut { bytes } => format!("cut a torn tail of {bytes} bytes"),
        Note::Role { role: Role::Leader, term, .. } => format!("leader of term {term}"),
        Note::Role { role, term, leader: 0 } => format!("{} in term {term}", role.name()),
        Note::Role { role, term, leader } => {
            format!("{} of n{leader} in term {term}", role.name())
        }
        Note::Vote { term, candidate } => format!("votes for n{candidate} in term {term}"),
        Note::Append { index, term, kind, .. } => {
            format!("appends {index}@{term} {}", kind.name())
        }
        Note::Truncate { from } => format!("truncates from {from}"),
        Note::Persisted { term, vote, commit, last_index } => {
            let vote = node_or_none(*vote);
            format!("durable: term {term} vote {vote} commit {commit} log to {last_index}")
        }
        Note::Commit { index } => format!("commits to {index}"),
        Note::Apply { index, term, .. } => format!("applies {index}@{term}"),
        Note::Conf { index, voters, outgoing, learners } => {
            let mut text = format!("configuration {voters}");
            if !outgoing.is_empty() {
                text += &format!(" from {outgoing}");
            }
            if !learners.is_empty() {
                text += &format!(" learners {learners}");
            }
            text + &format!(" at {index}")
        }
        Note::SnapshotTaken { index, term, .. } => format!("snapshot taken at {index}@{term}"),
        Note::SnapshotSent { to, index } => format!("snapshot of {index} for n{to}"),
        Note::SnapshotInstalled { index, term, .. } => {
            format!("snapshot installed at {index}@{term}")
        }
        Note::Compact { first_index } => format!("log now from {first_index}"),
        Note::Read { request, path, index } => {
            format!("{} read for {} at {index}", path.name(), OpId::of(*request))
        }
        Note::Proposed { request, forwarded: false } => format!("proposes {}", OpId::of(*request)),
        Note::Proposed { request, forwarded: true } => format!("forwards {}", OpId::of(*request)),
        Note::Transfer { to } => format!("transfers leadership to n{to}"),
        Note::TransferEnded { to, moved: true } => format!("leadership is with n{to}"),
        Note::TransferEnded { to, moved: false } => format!("transfer to n{to} failed"),
        Note::LeaseRefused { request } => format!("no lease for {}", OpId::of(*request)),
    }
}

fn node_or_none(node: NodeId) -> String {
    if node == 0 { "none".into() } else { format!("n{node}") }
}

fn summary(s: &Summary) -> String {
    let mut text = format!("{} term {}", s.kind.name(), s.term);
    if s.index > 0 || s.log_term > 0 {
        text += &format!(" at {}", s.index);
        if s.log_term > 0 {
            text += &format!("@{}", s.log_term);
        }
    }
    if s.entries > 0 {
        text += &format!(" +{}", s.entries);
    }
    if s.commit > 0 {
        text += &format!(" commit {}", s.commit);
    }
    if s.reject {
        text += " reject";
    }
    text
}

/// Formats an operation and its arguments, for example as `put x 7`.
#[must_use]
pub fn operation(op: &Op) -> String {
    op.words(bytes)
}

/// Formats the outcome of an operation, for example as `ok -> 3 (lease)`, `fail: not-leader` or
/// `unknown: timeout`.
#[must_use]
pub fn outcome(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Ok { output, path, .. } => {
            let answer = match output {
                Output::Value(Some(value)) => format!(" -> {}", bytes(value)),
                Output::Value(None) => " -> absent".into(),
                Output::Done => String::new(),
                Output::Swapped(true) => " -> swapped".into(),
                Output::Swapped(false) => " -> not swapped".into(),
            };
            format!("ok{answer} ({})", path.name())
        }
        Outcome::Failed(why) => format!("fail: {why}"),
        Outcome::Unknown(why) => format!("unknown: {why}"),
    }
}

fn admin(admin: &Admin) -> String {
    match admin {
        Admin::Transfer { to } => format!("transfer leadership to n{to}"),
        Admin::Reconfigure { changes, transition } => {
            let mut text = String::from("reconfigure");
            for change in changes {
                text += &format!(" {} n{}", action_name(*change), change.node());
            }
            if *transition == squall_system::Transition::Joint {
                text += " jointly";
            }
            text
        }
    }
}

fn autopsy(found: &Autopsy) -> String {
    if let Some(refused) = &found.refused {
        return format!("does not start: {refused}");
    }
    let Autopsy { term, commit, snapshot_index, first_index, .. } = found;
    let count = found.entries.len();
    format!(
        "disk holds term {term} commit {commit} snapshot {snapshot_index} and {count} entries \
         from {first_index}"
    )
}

/// Formats a time in seconds at full precision, without trailing zeros: `1.303029958s`, `0.5s`.
#[must_use]
pub fn exact_time(nanos: Nanos) -> String {
    let (whole, rest) = (nanos / SECOND, nanos % SECOND);
    if rest == 0 {
        return format!("{whole}s");
    }
    let digits = format!("{rest:09}");
    format!("{whole}.{}s", digits.trim_end_matches('0'))
}

/// Formats a time in seconds, truncated to milliseconds: `1.303s`.
#[must_use]
pub fn time(nanos: Nanos) -> String {
    format!("{}.{:03}s", nanos / SECOND, nanos % SECOND / 1_000_000)
}
