//! Why does a node refuse to start on its own disk?

use std::collections::BTreeSet;

use squall_system::{EffectKind, NodeId, RaftEvent};
use squall_trace::{Event, EventKind};

use super::disk;
use super::loss;
use super::past::{TraceIndex, fault};
use super::reason::{Explanation, Reason};

/// Explains a refusal at an event, for which the node gave the reason `detail`.
pub(crate) fn refused(
    past: &TraceIndex<'_>,
    node: NodeId,
    event: &Event,
    detail: &str,
) -> Explanation {
    let start = moment(past, node, event);
    let found = mistake(past, node, event, detail)
        .or_else(|| damaged(past, node, start))
        .or_else(|| torn(past, node, start));
    found.unwrap_or_else(|| nothing_lost(past, node, start, detail))
}

/// What the node itself did wrong before its disk was as it is, if the events show it.
pub(crate) fn mistake(
    past: &TraceIndex<'_>,
    node: NodeId,
    event: &Event,
    detail: &str,
) -> Option<Explanation> {
    let start = moment(past, node, event);
    loss::ignored(past, node, start)
        .or_else(|| loss::never_synced(past, node, 0, start))
        .or_else(|| ahead(past, node, start, detail))
        .or_else(|| removed(past, node, start, detail))
}

/// Until when the disk was written that is refused: to the start that failed, or, if the disk was
/// read without its node, to the end.
fn moment(past: &TraceIndex<'_>, node: NodeId, event: &Event) -> u64 {
    match event.kind {
        EventKind::DiskContents { .. } => event.seq,
        _ => past.start(node, event.seq).map_or(event.seq, |event| event.seq),
    }
}

/// Two numbers that the text of a refusal compares.
fn numbers(detail: &str) -> Vec<u64> {
    let words = detail.split(|c: char| !c.is_ascii_digit()).filter(|word| !word.is_empty());
    words.filter_map(|word| word.parse().ok()).collect()
}

/// The commit index on the disk and the log on the disk do not fit.
fn ahead(past: &TraceIndex<'_>, node: NodeId, start: u64, detail: &str) -> Option<Explanation> {
    let text = &detail[detail.find("commit ")?..];
    let &[commit, first, ..] = &numbers(text)[..] else {
        return None;
    };
    let end = past.end(node, start)?;
    let notes = || past.notes(node, 0..end.seq).rev();
    let when = loss::ended_by(past, node, start);
    let ended = Reason::of(end).because(loss::cause_of(past, end));
    if commit < first {
        let (taken, index) = notes().find_map(|(event, note)| match note {
            RaftEvent::SnapshotTaken { index, .. } if *index > commit => Some((event, *index)),
            _ => None,
        })?;
        let sentence = format!(
            "n{node} saved a snapshot at index {index} while its persisted commit index was \
             still {commit}. {when}, leaving the two inconsistent."
        );
        let absent = format!("no commit index of at least {index} is written before that");
        let reasons = vec![ended, Reason::absent(format!("n{node}"), absent), Reason::of(taken)];
        return Some(Explanation::new(sentence, reasons));
    }
    let (first_report, what) = notes().find_map(|(event, note)| match note {
        RaftEvent::SnapshotInstalled { index, .. } if *index >= commit => {
            Some((event, "the snapshot"))
        }
        RaftEvent::Append { index, .. } if *index == commit => Some((event, "the entry")),
        _ => None,
    })?;
    let write = past.at_node(node, first_report.seq..end.seq).find(|event| is_write(event));
    let sentence = format!(
        "n{node} wrote commit index {commit} to disk before writing {what} for index {commit}, \
         so the log on disk ends at index {first}. {when} between the two writes."
    );
    let absent = Reason::absent(format!("n{node}"), format!("{what} is not written before that"));
    let reasons =
        [Some(ended), Some(absent), write.map(Reason::of), Some(Reason::of(first_report))];
    Some(Explanation::new(sentence, reasons.into_iter().flatten().collect()))
}

fn is_write(event: &Event) -> bool {
    let writes = [EffectKind::Append, EffectKind::Write];
    matches!(&event.kind, EventKind::Disk { act, error: None, .. } if writes.contains(act))
}

/// The log begins after an index that no snapshot on the disk reaches.
fn removed(past: &TraceIndex<'_>, node: NodeId, start: u64, detail: &str) -> Option<Explanation> {
    if !detail.contains("no snapshot reaches") {
        return None;
    }
    let end = past.end(node, start)?;
    let ended = Reason::of(end).because(loss::cause_of(past, end));
    let when = loss::ended_by(past, node, start);
    let who = format!("n{node}");
    let acts = |wanted: EffectKind| {
        past.at_node(node, 0..end.seq).rev().filter_map(move |event| match &event.kind {
            EventKind::Disk { act, path, error: None, .. } if *act == wanted => {
                Some((event, &**path))
            }
            _ => None,
        })
    };
    let named: BTreeSet<&str> = acts(EffectKind::Rename).map(|(_, path)| path).collect();
    let gone: BTreeSet<&str> = acts(EffectKind::Remove).map(|(_, path)| path).collect();
    if let Some((event, path)) = acts(EffectKind::Remove).find(|(_, path)| named.contains(path))
        && named.difference(&gone).next().is_none()
    {
        let sentence = format!(
            "n{node} deleted {path}, its only snapshot, before the next snapshot was complete. \
             {when} in between."
        );
        let absent = Reason::absent(who, "no other complete snapshot is on disk");
        return Some(Explanation::new(sentence, vec![ended, absent, Reason::of(event)]));
    }
    let installed = past.notes(node, 0..end.seq).rev().find_map(|(event, note)| match note {
        RaftEvent::SnapshotInstalled { index, .. } => Some((event, *index)),
        _ => None,
    });
    let renamed = acts(EffectKind::Rename).next();
    if let Some((event, index)) = installed
        && renamed.is_none_or(|(rename, _)| rename.seq < event.seq)
        && detail_index(detail) == Some(index)
    {
        let sentence = format!(
            "n{node} received a snapshot at index {index} from the leader, and reset its log to \
             start after that index before the snapshot file was durable. {when} in between."
        );
        let absent = Reason::absent(who, format!("no snapshot file for index {index} before that"));
        return Some(Explanation::new(sentence, vec![ended, absent, Reason::of(event)]));
    }
    if renamed.is_none() {
        let (event, path) = acts(EffectKind::Remove).next()?;
        let others = acts(EffectKind::Remove).count() - 1;
        let sentence = format!(
            "n{node} deleted old log segments, most recently {path}, before a snapshot that \
             covers them was durable. {when} in between."
        );
        let absent = Reason::absent(who, "no snapshot is ever completed on this disk");
        let reasons = vec![ended, absent, Reason::of(event).and_others(others)];
        return Some(Explanation::new(sentence, reasons));
    }
    None
}

/// The index after which the log begins.
fn detail_index(detail: &str) -> Option<u64> {
    let rest = detail.split("begins behind ").nth(1).or(detail.split("begins after ").nth(1))?;
    numbers(rest).first().copied()
}

/// A fault took what was durable.
fn damaged(past: &TraceIndex<'_>, node: NodeId, start: u64) -> Option<Explanation> {
    let (event, what) = disk::damage(past, node, start)?;
    let by = fault(event).map_or("random error".into(), |fault| format!("fault {fault}"));
    let sentence = format!(
        "The disk of n{node} was corrupted ({}, {by}), and n{node} refuses to start.",
        what.name()
    );
    Some(Explanation::new(sentence, vec![Reason::of(event).because(loss::cause_of(past, event))]))
}

/// Only what was never promised is gone.
fn torn(past: &TraceIndex<'_>, node: NodeId, start: u64) -> Option<Explanation> {
    let end = past.end(node, start)?;
    let EventKind::Crash { lost_bytes, torn_writes, .. } = end.kind else {
        return None;
    };
    if lost_bytes == 0 && torn_writes == 0 {
        return None;
    }
    let last = disk::unsynced(past, node, end.seq).into_iter().next_back()?;
    let sentence = format!(
        "{} in the middle of a write to {} that had not been reported as durable. Recovery \
         should discard such a torn tail, but n{node} treats it as corruption and refuses to \
         start.",
        loss::ended_by(past, node, start),
        last.path,
    );
    let reasons = vec![
        Reason::of(end).because(loss::cause_of(past, end)),
        Reason::absent(format!("n{node}"), "none of the lost data had been reported as durable"),
        Reason::of(last.write),
    ];
    Some(Explanation::new(sentence, reasons))
}

/// The disk holds all that was written.
fn nothing_lost(past: &TraceIndex<'_>, node: NodeId, start: u64, detail: &str) -> Explanation {
    let who = format!("n{node}");
    let end = loss::end(past, node, start);
    let absent = Reason::absent(&*who, "no disk fault and no lost data");
    let taken = past.notes(node, 0..start).rev().find_map(|(event, note)| match note {
        RaftEvent::SnapshotTaken { index, .. } | RaftEvent::SnapshotInstalled { index, .. } => {
            Some((event, *index))
        }
        _ => None,
    });
    if let Some((event, index)) = taken.filter(|_| detail.contains("no snapshot reaches")) {
        let sentence = format!(
            "n{node} ignores its own snapshot: the snapshot at index {index} is complete on \
             disk, but recovery reads the log as if it did not exist."
        );
        let reasons = end.into_iter().chain([absent, Reason::of(event)]).collect();
        return Explanation::new(sentence, reasons);
    }
    let writes = past.at_node(node, 0..start).rev().filter_map(|event| match &event.kind {
        EventKind::Disk {
            act: EffectKind::Append | EffectKind::Write,
            bytes,
            path,
            error: None,
            ..
        } => Some((event, *bytes, &**path)),
        _ => None,
    });
    let sizes = numbers(detail);
    let refused = writes.into_iter().find(|(_, bytes, path)| {
        detail.contains(*path)
            && sizes.iter().any(|size| *size > 1_000 && size.abs_diff(*bytes) < 64)
    });
    let sentence = match refused {
        Some((_, bytes, path)) => format!(
            "The disk of n{node} lost no data. n{node} rejects a {bytes}-byte record that it \
             wrote to {path} itself, so its recovery code has a lower size limit than its write \
             path."
        ),
        None => format!(
            "The disk of n{node} lost no data. Everything that n{node} wrote and synced is \
             present, but its recovery code rejects it."
        ),
    };
    let refused = refused.map(|(event, ..)| Reason::of(event));
    Explanation::new(sentence, end.into_iter().chain([absent]).chain(refused).collect())
}
