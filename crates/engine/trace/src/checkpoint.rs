//! Trace lines that are not events: checkpoints, log records and the footer.
//!
//! A checkpoint records the run hash so far, which shows where two runs of one build have parted.
//! None of these lines contribute to the run hash, so a reader may skip them.

use std::collections::BTreeMap;

use squall_system::diagnostics::{Level, LogRecord};
use squall_system::{MessageKind, Nanos, NodeId};

use crate::account::Account;
use crate::codec::{
    Codec, Counts, Flatten, Hex, HostFacts, KindTable as _, MaybeAccount, MaybeName, MaybeText,
    Name, NonEmptyText, Number, Source, Text, fields, first,
};
use crate::event::{Event, EventKind};
use crate::json::Line;
use crate::kinds::events;
use crate::signature::Signature;
use crate::verdict::InconclusiveCause;

events! {
    /// A trace line that summarizes or annotates the events around it.
    #[derive(Clone, Debug, PartialEq, Eq)]
    Checkpoint {
        /// The number and the hash of all events up to this point.
        Mark "mark" {
            /// The number of events before this line.
            events: u64 = Number,
            /// The hash of all events before this line.
            hash: u64 = Hex,
        },
        /// A log message from a node. These lines are present only if logs were requested.
        Log "log" {
            /// The number of events before this line.
            events: u64 = Number,
            /// The virtual time, in nanoseconds.
            at: Nanos = Number("t"),
            /// The node that logged the line, or the workload.
            node: NodeId = Source,
            /// The severity.
            level: Level = Name,
            /// The source of the line, usually a module path.
            target: String = Text,
            /// The message, followed by any structured fields.
            message: String = Text("msg"),
        },
        /// The footer, which is the last line of a complete trace.
        End "end" {
            /// The hash, verdict and event counts of the run.
            footer: Box<TraceFooter> = Flatten,
        },
    }
}

impl Checkpoint {
    /// Appends this checkpoint to `out` as JSON, without a trailing newline.
    pub fn write_line(&self, out: &mut String) {
        Line::write(out, |line| {
            line.field("k", &self.name().text);
            self.write(line);
        });
    }
}

impl From<LogRecord> for Checkpoint {
    fn from(LogRecord { turn, level, target, message }: LogRecord) -> Self {
        Checkpoint::Log {
            events: turn.events,
            at: turn.at,
            node: turn.node,
            level,
            target,
            message,
        }
    }
}

fields! {
    /// The last line of a trace, which records how the run ended.
    #[derive(Clone, Debug, PartialEq, Eq)]
    TraceFooter {
        /// The total number of events.
        events: u64 = Number,
        /// The hash of all events in the run.
        hash: u64 = Hex,
        /// The verdict: `pass`, `fail` or `inconclusive`.
        verdict: String = Text,
        /// The category of problem, if the verdict is `inconclusive`.
        cause: Option<InconclusiveCause> = MaybeName("why"),
        /// A one-sentence explanation of the verdict. May be empty.
        reason: String = NonEmptyText,
        /// The signature (`check/kind`) of the first violation, if the run failed.
        signature: Option<Signature> = MaybeText("sig"),
        /// The number of events of each kind, and of sent messages of each type (for example
        /// `msg.send:Append`).
        counts: BTreeMap<String, u64> = Counts,
        /// For a server, the facts about each of the host's files that the run has used or looked
        /// for, such as its length and checksum, and about the description and the machine.
        host: BTreeMap<String, Vec<String>> = HostFacts,
        /// What the run has checked, excused, relaxed and left out. Older traces lack it.
        account: Option<Account> = MaybeAccount,
    }
}

/// Increments the counter for the kind of `event`. A sent message also increments the counter for
/// its type, such as `msg.send:Append`.
pub fn increment_event_count(counts: &mut BTreeMap<String, u64>, event: &Event) {
    let name = event.kind.name();
    add(counts, name);
    if let EventKind::Send { summary, .. } = &event.kind
        && summary.kind != MessageKind::Other
    {
        add(counts, &format!("{name}:{}", summary.kind.name()));
    }
}

fn add(counts: &mut BTreeMap<String, u64>, name: &str) {
    match counts.get_mut(name) {
        Some(number) => *number += 1,
        None => {
            counts.insert(name.into(), 1);
        }
    }
}
