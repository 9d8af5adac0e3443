//! Explains why a node lost state that it had persisted or acknowledged.
//!
//! The possible causes are tried in this order: a wiped disk, an ignored write or sync error, data
//! that was reported as durable without a sync, a message that was sent before the sync, and
//! corruption that recovery discarded.

use squall_system::{DiskFault, EffectKind, NodeId, RaftEvent};
use squall_trace::{CrashKind, Event, EventKind};

use super::disk::{self, FailedDiskOp, Unsynced};
use super::index::{TraceIndex, fault};
use super::reason::{Explanation, Reason};

/// Explains why a node restarted, at the event `start`, without the state that it had persisted or
/// announced in the event `promise`.
pub(crate) fn explain_lost_state(
    trace: &TraceIndex<'_>,
    node: NodeId,
    promise: &Event,
    start: u64,
) -> Option<Explanation> {
    wiped(trace, node, promise.seq, start)
        .or_else(|| explain_ignored_error(trace, node, start))
        .or_else(|| never_synced(trace, node, promise.seq, start))
        .or_else(|| sent_before_sync(trace, node, promise, start))
        .or_else(|| explain_discarded_data(trace, node, start))
}

/// Creates a [`Reason`] for the crash or halt that preceded the node's restart at the event
/// `start`, including the fault that caused it.
pub(crate) fn end(trace: &TraceIndex<'_>, node: NodeId, start: u64) -> Option<Reason> {
    trace.stop_event(node, start).map(|event| trace.reason_with_fault(event))
}

/// Describes how the node went down before its restart at the event `start`, as in
/// `Fault f20 cut its power`.
pub(crate) fn ended_by(trace: &TraceIndex<'_>, node: NodeId, start: u64) -> String {
    let Some(event) = trace.stop_event(node, start) else {
        return "It stopped".into();
    };
    match (&event.kind, fault(event)) {
        (EventKind::Crash { how: CrashKind::Power, .. }, Some(fault)) => {
            format!("Fault {fault} cut its power")
        }
        (EventKind::Crash { how: CrashKind::Power, .. }, None) => "It lost power".into(),
        (EventKind::Crash { .. }, Some(fault)) => format!("Fault {fault} killed it"),
        (EventKind::Crash { .. }, None) => "It was killed".into(),
        (EventKind::DiskContents { .. }, _) => "It lost power at the end of the run".into(),
        _ => "It stopped".into(),
    }
}

/// Detects a node that restarted on a wiped disk as if it were new.
pub(crate) fn wiped(
    trace: &TraceIndex<'_>,
    node: NodeId,
    from: u64,
    start: u64,
) -> Option<Explanation> {
    let is_wipe =
        |event: &&Event| matches!(event.kind, EventKind::DiskFault { what: DiskFault::Wipe, .. });
    let wipe = trace.at_node(node, from..start).rev().find(is_wipe)?;
    let who = fault(wipe).map_or("A fault".into(), |fault| format!("Fault {fault}"));
    let sentence = format!(
        "{who} wiped the disk of n{node}. n{node} then restarted under its old ID as if it were \
         a new node, without its vote or its log."
    );
    Some(Explanation::new(sentence, vec![trace.reason_with_fault(wipe)]))
}

/// Detects a failed write or sync that the node treated as successful.
pub(crate) fn explain_ignored_error(
    trace: &TraceIndex<'_>,
    node: NodeId,
    start: u64,
) -> Option<Explanation> {
    let FailedDiskOp { event, path, next_action, trusted_by } =
        disk::last_ignored_error(trace, node, start)?;
    let EventKind::Disk { act, error: Some(error), .. } = &event.kind else {
        return None;
    };
    let (act, error) = (act.name(), error.name());
    let failed = Reason::of(event).because(preceding_disk_fault(trace, node, event));
    let what = format!("A disk {act} of {path} failed on n{node} ({error})");
    Some(match (trusted_by, next_action) {
        (Some(sync), _) => Explanation::new(
            format!(
                "{what} and discarded the pending writes. n{node} did not write the data again, \
                 so the next sync succeeded without persisting it."
            ),
            vec![
                Reason::described(sync, format!("syncs {path} again, successfully")),
                Reason::missing(node, format!("no write to {path} in between")),
                failed,
            ],
        ),
        (None, Some(next)) => Explanation::new(
            format!("{what}, but n{node} continued as if it had succeeded."),
            vec![Reason::of(next), Reason::missing(node, "neither halts nor retries"), failed],
        ),
        (None, None) => return None,
    })
}

/// Returns the disk fault that directly precedes a failed disk operation.
fn preceding_disk_fault(trace: &TraceIndex<'_>, node: NodeId, failed: &Event) -> Option<Reason> {
    let mut before = trace.at_node(node, 0..failed.seq).rev().take(3);
    before.find(|event| matches!(event.kind, EventKind::DiskFault { .. })).map(Reason::of)
}

/// Detects data that was reported as durable without a sync, and then lost in a power failure after
/// `from`.
pub(crate) fn never_synced(
    trace: &TraceIndex<'_>,
    node: NodeId,
    from: u64,
    start: u64,
) -> Option<Explanation> {
    let is_cut = |event: &&Event| {
        matches!(event.kind, EventKind::Crash { how: CrashKind::Power, .. })
            || matches!(event.kind, EventKind::DiskContents { .. })
    };
    let cuts = trace.at_node(node, from..start.saturating_add(1)).rev().filter(is_cut);
    let (cut, found) = cuts
        .into_iter()
        .find_map(|cut| Some((cut, disk::unsynced_but_reported(trace, node, cut.seq)?)))?;
    let Unsynced { path, write, trusted_by } = found;
    let note = trusted_by?;
    let synced = last_sync(trace, node, path, cut.seq);
    let what = describe_persisted_state(trace, node, write.seq, note);
    let ever = if synced.is_some() { "" } else { " (it had never synced that file)" };
    let by = match (&cut.kind, fault(cut)) {
        (EventKind::DiskContents { .. }, _) => "the power failed at the end of the run".to_owned(),
        (_, Some(fault)) => format!("fault {fault} cut the power"),
        (_, None) => "the power failed".to_owned(),
    };
    let sentence = format!(
        "n{node} reported {what} as durable without syncing its write to {path}{ever}. The write \
         was lost when {by}."
    );
    let reasons = [
        Some(trace.reason_with_fault(cut)),
        Some(Reason::missing(node, format!("no sync of {path} before that"))),
        Some(Reason::of(note)),
        Some(Reason::of(write)),
        synced.map(|event| Reason::described(event, format!("last sync of {path}"))),
    ];
    Some(Explanation::new(sentence, reasons.into_iter().flatten().collect()))
}

/// Describes the vote, entries or snapshot that the event `note` newly reported as durable.
fn describe_persisted_state(
    trace: &TraceIndex<'_>,
    node: NodeId,
    write: u64,
    note: &Event,
) -> String {
    if let EventKind::Note { note: RaftEvent::SnapshotTaken { index, .. }, .. } = note.kind {
        return format!("its snapshot at index {index}");
    }
    let before = trace.raft_events(node, 0..write).rev().find(|(_, note)| {
        matches!(note, RaftEvent::Persisted { .. } | RaftEvent::Recovered { .. })
    });
    let from = before.map_or(0, |(event, _)| event.seq);
    let (mut vote, mut entries) = (None, None::<(u64, u64)>);
    // Ignore the appends that a node reports during recovery, because they come from its disk.
    let mut reads = false;
    for (_, note) in trace.raft_events(node, from..note.seq) {
        reads = match note {
            RaftEvent::Recovered { .. } => true,
            RaftEvent::Append { .. } | RaftEvent::Conf { .. } => reads,
            _ => false,
        };
        match *note {
            RaftEvent::Vote { term, candidate } if candidate == node => {
                vote = Some(format!("its vote for itself in term {term}"));
            }
            RaftEvent::Vote { term, candidate } => {
                vote = Some(format!("its vote for n{candidate} in term {term}"));
            }
            RaftEvent::Append { index, .. } if !reads => {
                let (first, last) = entries.unwrap_or((index, index));
                entries = Some((first.min(index), last.max(index)));
            }
            _ => {}
        }
    }
    let entries = entries.map(|(first, last)| match first == last {
        true => format!("entry {first}"),
        false => format!("entries {first} to {last}"),
    });
    match (vote, entries) {
        (Some(vote), Some(entries)) => format!("{vote} and {entries}"),
        (Some(one), None) | (None, Some(one)) => one,
        (None, None) => "its state".to_owned(),
    }
}

fn last_sync<'a>(trace: &TraceIndex<'a>, node: NodeId, file: &str, seq: u64) -> Option<&'a Event> {
    trace.at_node(node, 0..seq).rev().find(|event| {
        matches!(&event.kind, EventKind::Disk { act: EffectKind::Sync, path, error: None, .. }
            if **path == *file)
    })
}

/// Detects a message that was sent before the state that it depends on was synced.
fn sent_before_sync(
    trace: &TraceIndex<'_>,
    node: NodeId,
    promise: &Event,
    start: u64,
) -> Option<Explanation> {
    let EventKind::Send { message, summary, .. } = &promise.kind else {
        return None;
    };
    // The node may have restarted several times since, so find the first restart.
    let is_start = |event: &&Event| matches!(event.kind, EventKind::Start { .. });
    let next =
        trace.at_node(node, promise.seq..start).find(is_start).map_or(start, |next| next.seq);
    let end = trace.stop_event(node, next)?;
    let (decided, _) = trace.raft_events(node, 0..promise.seq).rev().find(|(_, note)| {
        matches!(
            note,
            RaftEvent::Vote { .. } | RaftEvent::Append { .. } | RaftEvent::SnapshotInstalled { .. }
        )
    })?;
    let is_sync = |event: &&Event| {
        matches!(event.kind, EventKind::Disk { act: EffectKind::Sync, error: None, .. })
    };
    if trace.at_node(node, decided.seq..promise.seq).any(|event| is_sync(&event)) {
        return None;
    }
    let what = summary.kind.name();
    let sentence = format!(
        "n{node} sent its {what} for term {} to n{} before persisting the state that the message \
         depends on. {} before the sync, and it restarted without that state.",
        summary.term.unwrap_or(0),
        message.to,
        ended_by(trace, node, next),
    );
    let reasons = vec![
        trace.reason_with_fault(end),
        Reason::missing(node, "no sync between the decision and the message"),
        Reason::of(promise),
        Reason::of(decided),
    ];
    Some(Explanation::new(sentence, reasons))
}

/// Detects a node that recovered from a corrupted disk by discarding durable data.
pub(crate) fn explain_discarded_data(
    trace: &TraceIndex<'_>,
    node: NodeId,
    start: u64,
) -> Option<Explanation> {
    let after = start..start.saturating_add(1_000);
    let life = trace.start_event(node, start).map_or(start, |event| event.seq);
    let from = life.min(after.start);
    let mut notes = trace.raft_events(node, from..after.end);
    let tail = notes.find(|(_, note)| matches!(note, RaftEvent::TornTail { .. }));
    let (preceding_disk_fault, what) = disk::corruption(trace, node, after.end)?;
    let by =
        fault(preceding_disk_fault).map_or("random error".into(), |fault| format!("fault {fault}"));
    let what = what.name();
    let (cut, how) = match tail {
        Some((event, RaftEvent::TornTail { bytes })) => (
            Some(Reason::of(event)),
            format!("truncated its log at the damage, discarding {bytes} bytes,"),
        ),
        _ => (None, "read its log only up to the damage".to_owned()),
    };
    let sentence = format!(
        "The disk of n{node} was corrupted ({what}, {by}). n{node} {how} and rejoined the \
         cluster without data that it had acknowledged."
    );
    let reasons = cut.into_iter().chain([trace.reason_with_fault(preceding_disk_fault)]);
    Some(Explanation::new(sentence, reasons.collect()))
}
