//! Explains why a node refuses to start from its own disk.

use std::collections::BTreeSet;

use squall_system::{EffectKind, NodeId, RaftEvent};
use squall_trace::{Event, EventKind};

use super::disk;
use super::index::{TraceIndex, fault};
use super::loss;
use super::reason::{Explanation, Reason};

/// Explains a failed recovery. `detail` is the node's error message.
pub(crate) fn explain_failed_recovery(
    trace: &TraceIndex<'_>,
    node: NodeId,
    event: &Event,
    detail: &str,
) -> Explanation {
    let start = recovery_seq(trace, node, event);
    let found = write_path_bug(trace, node, event, detail)
        .or_else(|| damaged(trace, node, start))
        .or_else(|| torn(trace, node, start));
    found.unwrap_or_else(|| intact_disk_rejected(trace, node, start, detail))
}

/// Looks for a bug in the node's own write path that left its disk inconsistent.
pub(crate) fn write_path_bug(
    trace: &TraceIndex<'_>,
    node: NodeId,
    event: &Event,
    detail: &str,
) -> Option<Explanation> {
    let start = recovery_seq(trace, node, event);
    loss::explain_ignored_error(trace, node, start)
        .or_else(|| loss::never_synced(trace, node, 0, start))
        .or_else(|| explain_commit_outside_log(trace, node, start, detail))
        .or_else(|| explain_snapshot_gap(trace, node, start, detail))
}

/// Returns the sequence number of the event at which recovery read the disk. This is either the
/// node's failed start or the final durability check.
fn recovery_seq(trace: &TraceIndex<'_>, node: NodeId, event: &Event) -> u64 {
    match event.kind {
        EventKind::DiskContents { .. } => event.seq,
        _ => trace.start_event(node, event.seq).map_or(event.seq, |event| event.seq),
    }
}

/// Extracts all numbers from an error message.
fn numbers(detail: &str) -> Vec<u64> {
    let words = detail.split(|c: char| !c.is_ascii_digit()).filter(|word| !word.is_empty());
    words.filter_map(|word| word.parse().ok()).collect()
}

/// Explains a persisted commit index that lies outside the log on disk.
fn explain_commit_outside_log(
    trace: &TraceIndex<'_>,
    node: NodeId,
    start: u64,
    detail: &str,
) -> Option<Explanation> {
    let text = &detail[detail.find("commit ")?..];
    let &[commit, first, ..] = &numbers(text)[..] else {
        return None;
    };
    let end = trace.stop_event(node, start)?;
    let notes = || trace.raft_events(node, 0..end.seq).rev();
    let when = loss::ended_by(trace, node, start);
    let ended = trace.reason_with_fault(end);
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
        let reasons = vec![ended, Reason::missing(node, absent), Reason::of(taken)];
        return Some(Explanation::new(sentence, reasons));
    }
    let (first_report, what) = notes().find_map(|(event, note)| match note {
        RaftEvent::SnapshotInstalled { index, .. } if *index >= commit => {
            Some((event, "the snapshot"))
        }
        RaftEvent::Append { index, .. } if *index == commit => Some((event, "the entry")),
        _ => None,
    })?;
    let write = trace.at_node(node, first_report.seq..end.seq).find(|event| is_write(event));
    let sentence = format!(
        "n{node} wrote commit index {commit} to disk before writing {what} for index {commit}, \
         so the log on disk ends at index {first}. {when} between the two writes."
    );
    let absent = Reason::missing(node, format!("{what} is not written before that"));
    let reasons =
        [Some(ended), Some(absent), write.map(Reason::of), Some(Reason::of(first_report))];
    Some(Explanation::new(sentence, reasons.into_iter().flatten().collect()))
}

fn is_write(event: &Event) -> bool {
    let writes = [EffectKind::Append, EffectKind::Write];
    matches!(&event.kind, EventKind::Disk { act, error: None, .. } if writes.contains(act))
}

/// Explains a gap between the snapshot and the start of the log.
fn explain_snapshot_gap(
    trace: &TraceIndex<'_>,
    node: NodeId,
    start: u64,
    detail: &str,
) -> Option<Explanation> {
    if !detail.contains("no snapshot covers") {
        return None;
    }
    let end = trace.stop_event(node, start)?;
    let ended = trace.reason_with_fault(end);
    let when = loss::ended_by(trace, node, start);
    let who = format!("n{node}");
    let acts = |wanted: EffectKind| {
        trace.at_node(node, 0..end.seq).rev().filter_map(move |event| match &event.kind {
            EventKind::Disk { act, path, error: None, .. } if *act == wanted => {
                Some((event, &**path))
            }
            _ => None,
        })
    };
    let involved: BTreeSet<&str> = acts(EffectKind::Rename).map(|(_, path)| path).collect();
    let gone: BTreeSet<&str> = acts(EffectKind::Remove).map(|(_, path)| path).collect();
    if let Some((event, path)) = acts(EffectKind::Remove).find(|(_, path)| involved.contains(path))
        && involved.difference(&gone).next().is_none()
    {
        let sentence = format!(
            "n{node} deleted {path}, its only snapshot, before the next snapshot was complete. \
             {when} in between."
        );
        let absent = Reason::absent(who, "no other complete snapshot is on disk");
        return Some(Explanation::new(sentence, vec![ended, absent, Reason::of(event)]));
    }
    let installed =
        trace.raft_events(node, 0..end.seq).rev().find_map(|(event, note)| match note {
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
        let reasons = vec![ended, absent, Reason::of(event).with_similar(others)];
        return Some(Explanation::new(sentence, reasons));
    }
    None
}

/// Extracts the index just before the start of the log from an error message.
fn detail_index(detail: &str) -> Option<u64> {
    let rest = detail.split("begins behind ").nth(1).or(detail.split("begins after ").nth(1))?;
    numbers(rest).first().copied()
}

/// Detects a disk fault that destroyed durable data.
fn damaged(trace: &TraceIndex<'_>, node: NodeId, start: u64) -> Option<Explanation> {
    let (event, what) = disk::corruption(trace, node, start)?;
    let by = fault(event).map_or("random error".into(), |fault| format!("fault {fault}"));
    let sentence = format!(
        "The disk of n{node} was corrupted ({}, {by}), and n{node} refuses to start.",
        what.name()
    );
    Some(Explanation::new(sentence, vec![trace.reason_with_fault(event)]))
}

/// Detects a node that treats a torn, unsynced write as corruption.
fn torn(trace: &TraceIndex<'_>, node: NodeId, start: u64) -> Option<Explanation> {
    let end = trace.stop_event(node, start)?;
    let EventKind::Crash { lost_bytes, torn_writes, .. } = end.kind else {
        return None;
    };
    if lost_bytes == 0 && torn_writes == 0 {
        return None;
    }
    let last = disk::unsynced_writes(trace, node, end.seq).into_iter().next_back()?;
    let sentence = format!(
        "{} in the middle of a write to {} that had not been reported as durable. Recovery \
         should discard such a torn tail, but n{node} treats it as corruption and refuses to \
         start.",
        loss::ended_by(trace, node, start),
        last.path,
    );
    let reasons = vec![
        trace.reason_with_fault(end),
        Reason::missing(node, "none of the lost data had been reported as durable"),
        Reason::of(last.write),
    ];
    Some(Explanation::new(sentence, reasons))
}

/// Explains a failed recovery from a disk that lost no data.
fn intact_disk_rejected(
    trace: &TraceIndex<'_>,
    node: NodeId,
    start: u64,
    detail: &str,
) -> Explanation {
    let who = format!("n{node}");
    let end = loss::end(trace, node, start);
    let absent = Reason::absent(&*who, "no disk fault and no lost data");
    let taken = trace.raft_events(node, 0..start).rev().find_map(|(event, note)| match note {
        RaftEvent::SnapshotTaken { index, .. } | RaftEvent::SnapshotInstalled { index, .. } => {
            Some((event, *index))
        }
        _ => None,
    });
    if let Some((event, index)) = taken.filter(|_| detail.contains("no snapshot covers")) {
        let sentence = format!(
            "n{node} ignores its own snapshot: the snapshot at index {index} is complete on \
             disk, but recovery reads the log as if it did not exist."
        );
        let reasons = end.into_iter().chain([absent, Reason::of(event)]).collect();
        return Explanation::new(sentence, reasons);
    }
    let writes = trace.at_node(node, 0..start).rev().filter_map(|event| match &event.kind {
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
