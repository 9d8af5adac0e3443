//! Why does a node not hold any more what it had promised, or not read its own disk?
//!
//! The answer is the first of these that the events show: a disk that was emptied, a failed write
//! or sync that the node did not take for one, something called durable that was never synced, a
//! message that left before the sync, damage that recovery cut away.

use squall_system::{DiskFault, EffectKind, NodeId, RaftEvent};
use squall_trace::{CrashKind, Event, EventKind};

use super::disk::{self, Failed, Unsynced};
use super::past::{TraceIndex, fault};
use super::reason::{Explanation, Reason};

/// Why a node started at `start` without what it had had at `promise`, an event that bound it.
pub(crate) fn forgotten(
    past: &TraceIndex<'_>,
    node: NodeId,
    promise: &Event,
    start: u64,
) -> Option<Explanation> {
    wiped(past, node, promise.seq, start)
        .or_else(|| ignored(past, node, start))
        .or_else(|| never_synced(past, node, promise.seq, start))
        .or_else(|| sent_first(past, node, promise, start))
        .or_else(|| cut(past, node, start))
}

/// How the life before `start` ended, as a reason.
pub(crate) fn end(past: &TraceIndex<'_>, node: NodeId, start: u64) -> Option<Reason> {
    past.end(node, start).map(|event| Reason::of(event).because(cause_of(past, event)))
}

/// The fault that is behind an event.
pub(crate) fn cause_of(past: &TraceIndex<'_>, event: &Event) -> Option<Reason> {
    let id = event.kind.subject().fault.filter(|fault| *fault != 0)?;
    let before = past.range(0..event.seq.saturating_add(1)).iter().rev();
    let mut starts = before.filter(|event| matches!(event.kind, EventKind::FaultStart { .. }));
    starts.find(|event| event.kind.subject().fault == Some(id)).map(Reason::of)
}

/// The words for how a life ended: `f20 cut its power`.
pub(crate) fn ended_by(past: &TraceIndex<'_>, node: NodeId, start: u64) -> String {
    let Some(event) = past.end(node, start) else {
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

/// The disk was emptied, and the node went on as if it were new.
pub(crate) fn wiped(
    past: &TraceIndex<'_>,
    node: NodeId,
    from: u64,
    start: u64,
) -> Option<Explanation> {
    let is_wipe =
        |event: &&Event| matches!(event.kind, EventKind::DiskFault { what: DiskFault::Wipe, .. });
    let wipe = past.at_node(node, from..start).rev().find(is_wipe)?;
    let who = fault(wipe).map_or("A fault".into(), |fault| format!("Fault {fault}"));
    let sentence = format!(
        "{who} wiped the disk of n{node}. n{node} then restarted under its old ID as if it were \
         a new node, without its vote or its log."
    );
    Some(Explanation::new(sentence, vec![Reason::of(wipe).because(cause_of(past, wipe))]))
}

/// A write or sync failed, and the node relied on it.
pub(crate) fn ignored(past: &TraceIndex<'_>, node: NodeId, start: u64) -> Option<Explanation> {
    let Failed { event, path, went_on, believed } = disk::ignored(past, node, start)?;
    let EventKind::Disk { act, error: Some(error), .. } = &event.kind else {
        return None;
    };
    let (act, error) = (act.name(), error.name());
    let failed = Reason::of(event).because(strike(past, node, event));
    let what = format!("A disk {act} of {path} failed on n{node} ({error})");
    Some(match (believed, went_on) {
        (Some(sync), _) => Explanation::new(
            format!(
                "{what} and discarded the pending writes. n{node} did not write the data again, \
                 so the next sync succeeded without persisting it."
            ),
            vec![
                Reason::described(sync, format!("syncs {path} again, successfully")),
                Reason::absent(format!("n{node}"), format!("no write to {path} in between")),
                failed,
            ],
        ),
        (None, Some(next)) => Explanation::new(
            format!("{what}, but n{node} continued as if it had succeeded."),
            vec![
                Reason::of(next),
                Reason::absent(format!("n{node}"), "neither halts nor retries"),
                failed,
            ],
        ),
        (None, None) => return None,
    })
}

/// The fault of the disk at the moment of a failed effect.
fn strike(past: &TraceIndex<'_>, node: NodeId, failed: &Event) -> Option<Reason> {
    let mut before = past.at_node(node, 0..failed.seq).rev().take(3);
    before.find(|event| matches!(event.kind, EventKind::DiskFault { .. })).map(Reason::of)
}

/// Something was called durable that no sync had saved, and the power was cut after `from`.
pub(crate) fn never_synced(
    past: &TraceIndex<'_>,
    node: NodeId,
    from: u64,
    start: u64,
) -> Option<Explanation> {
    let is_cut = |event: &&Event| {
        matches!(event.kind, EventKind::Crash { how: CrashKind::Power, .. })
            || matches!(event.kind, EventKind::DiskContents { .. })
    };
    let cuts = past.at_node(node, from..start.saturating_add(1)).rev().filter(is_cut);
    let (cut, found) =
        cuts.into_iter().find_map(|cut| Some((cut, disk::believed(past, node, cut.seq)?)))?;
    let Unsynced { path, write, believed } = found;
    let note = believed?;
    let synced = last_sync(past, node, path, cut.seq);
    let what = decided(past, node, write.seq, note);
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
        Some(Reason::of(cut).because(cause_of(past, cut))),
        Some(Reason::absent(format!("n{node}"), format!("no sync of {path} before that"))),
        Some(Reason::of(note)),
        Some(Reason::of(write)),
        synced.map(|event| Reason::described(event, format!("last sync of {path}"))),
    ];
    Some(Explanation::new(sentence, reasons.into_iter().flatten().collect()))
}

/// What a node called durable by a note, of what it had decided since the note before, in words.
fn decided(past: &TraceIndex<'_>, node: NodeId, write: u64, note: &Event) -> String {
    if let EventKind::Note { note: RaftEvent::SnapshotTaken { index, .. }, .. } = note.kind {
        return format!("its snapshot at index {index}");
    }
    let before = past.notes(node, 0..write).rev().find(|(_, note)| {
        matches!(note, RaftEvent::Persisted { .. } | RaftEvent::Recovered { .. })
    });
    let from = before.map_or(0, |(event, _)| event.seq);
    let (mut vote, mut entries) = (None, None::<(u64, u64)>);
    // A node that starts tells the entries that its disk has.
    let mut reads = false;
    for (_, note) in past.notes(node, from..note.seq) {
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

fn last_sync<'a>(past: &TraceIndex<'a>, node: NodeId, file: &str, seq: u64) -> Option<&'a Event> {
    past.at_node(node, 0..seq).rev().find(|event| {
        matches!(&event.kind, EventKind::Disk { act: EffectKind::Sync, path, error: None, .. }
            if **path == *file)
    })
}

/// A message left, and the write that it speaks of came later or never.
fn sent_first(
    past: &TraceIndex<'_>,
    node: NodeId,
    promise: &Event,
    start: u64,
) -> Option<Explanation> {
    let EventKind::Send { message, summary } = &promise.kind else {
        return None;
    };
    // It may have started more than once since then.
    let is_start = |event: &&Event| matches!(event.kind, EventKind::Start { .. });
    let next = past.at_node(node, promise.seq..start).find(is_start).map_or(start, |next| next.seq);
    let end = past.end(node, next)?;
    let (decided, _) = past.notes(node, 0..promise.seq).rev().find(|(_, note)| {
        matches!(
            note,
            RaftEvent::Vote { .. } | RaftEvent::Append { .. } | RaftEvent::SnapshotInstalled { .. }
        )
    })?;
    let is_sync = |event: &&Event| {
        matches!(event.kind, EventKind::Disk { act: EffectKind::Sync, error: None, .. })
    };
    if past.at_node(node, decided.seq..promise.seq).any(|event| is_sync(&event)) {
        return None;
    }
    let what = summary.kind.name();
    let sentence = format!(
        "n{node} sent its {what} for term {} to n{} before persisting the state that the message \
         depends on. {} before the sync, and it restarted without that state.",
        summary.term,
        message.to,
        ended_by(past, node, next),
    );
    let reasons = vec![
        Reason::of(end).because(cause_of(past, end)),
        Reason::absent(format!("n{node}"), "no sync between the decision and the message"),
        Reason::of(promise),
        Reason::of(decided),
    ];
    Some(Explanation::new(sentence, reasons))
}

/// Recovery cut away more than a tail that was never durable.
pub(crate) fn cut(past: &TraceIndex<'_>, node: NodeId, start: u64) -> Option<Explanation> {
    let after = start..start.saturating_add(1_000);
    let life = past.start(node, start).map_or(start, |event| event.seq);
    let from = life.min(after.start);
    let mut notes = past.notes(node, from..after.end);
    let tail = notes.find(|(_, note)| matches!(note, RaftEvent::TailCut { .. }));
    let (strike, what) = disk::damage(past, node, after.end)?;
    let by = fault(strike).map_or("random error".into(), |fault| format!("fault {fault}"));
    let what = what.name();
    let (cut, how) = match tail {
        Some((event, RaftEvent::TailCut { bytes })) => (
            Some(Reason::of(event)),
            format!("truncated its log at the damage, discarding {bytes} bytes,"),
        ),
        _ => (None, "read its log only up to the damage".to_owned()),
    };
    let sentence = format!(
        "The disk of n{node} was corrupted ({what}, {by}). n{node} {how} and rejoined the \
         cluster without data that it had acknowledged."
    );
    let reasons = cut.into_iter().chain([Reason::of(strike).because(cause_of(past, strike))]);
    Some(Explanation::new(sentence, reasons.collect()))
}
