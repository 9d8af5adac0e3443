//! Compares what a node reported as durable with what it had actually synced.
//!
//! A power failure may lose any write that was not followed by a sync. That is a bug only if the
//! node had already reported the data as durable, which [`unsynced_but_reported`] detects.

use std::collections::BTreeMap;

use squall_system::files::parent_dir;
use squall_system::{DiskFault, EffectKind, NodeId, RaftEvent};
use squall_trace::{CrashKind, Event, EventKind};

use super::index::TraceIndex;

/// A write that was never synced.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Unsynced<'a> {
    /// The current path of the file, after any renames.
    pub(crate) path: &'a str,
    pub(crate) write: &'a Event,
    /// The Raft event in which the node reported the write as durable despite the missing sync, if
    /// any.
    pub(crate) trusted_by: Option<&'a Event>,
}

/// Returns the writes that were still unsynced at `seq`, oldest first.
pub(crate) fn unsynced_writes<'a>(
    trace: &TraceIndex<'a>,
    node: NodeId,
    seq: u64,
) -> Vec<Unsynced<'a>> {
    let mut files: BTreeMap<&'a str, Vec<Unsynced<'a>>> = BTreeMap::new();
    let mut renamed_in = "";
    for event in trace.at_node(node, 0..seq) {
        match &event.kind {
            EventKind::Disk { act, path, error: None, .. } => {
                let path: &'a str = path;
                match act {
                    EffectKind::Append | EffectKind::Write | EffectKind::Truncate => {
                        let write = Unsynced { path, write: event, trusted_by: None };
                        files.entry(path).or_default().push(write);
                    }
                    EffectKind::Sync | EffectKind::Remove => {
                        files.remove(path);
                    }
                    EffectKind::Rename => {
                        renamed_in = parent_dir(path);
                        rename(&mut files, path);
                    }
                    _ => {}
                }
            }
            // Only a power failure discards unsynced writes. They survive a process kill.
            EventKind::Crash { how: CrashKind::Power, .. } => files.clear(),
            EventKind::Note { note, .. } => {
                let is_snapshot = match note {
                    RaftEvent::Persisted { .. } => false,
                    RaftEvent::SnapshotTaken { .. } => true,
                    _ => continue,
                };
                let involved = files
                    .iter_mut()
                    .filter(|(path, _)| (parent_dir(path) == renamed_in) == is_snapshot);
                for write in involved.flat_map(|(_, writes)| writes) {
                    write.trusted_by.get_or_insert(event);
                }
            }
            _ => {}
        }
    }
    let mut left: Vec<Unsynced<'a>> = files.into_values().flatten().collect();
    left.sort_by_key(|write| write.write.seq);
    left
}

/// Moves a file's unsynced writes to its new path. The event doesn't record the old path, so this
/// assumes that only the extension has changed.
fn rename<'a>(files: &mut BTreeMap<&'a str, Vec<Unsynced<'a>>>, path: &'a str) {
    let stem = |path: &str| path.rsplit_once('.').map_or(path, |(stem, _)| stem).to_owned();
    let old = files.keys().copied().find(|old| *old != path && stem(old) == stem(path));
    if let Some(mut writes) = old.and_then(|old| files.remove(old)) {
        writes.iter_mut().for_each(|write| write.path = path);
        files.insert(path, writes);
    }
}

/// Returns the oldest write that was reported as durable but still unsynced at `seq`.
pub(crate) fn unsynced_but_reported<'a>(
    trace: &TraceIndex<'a>,
    node: NodeId,
    seq: u64,
) -> Option<Unsynced<'a>> {
    unsynced_writes(trace, node, seq).into_iter().find(|write| write.trusted_by.is_some())
}

/// A failed disk operation, and how the node reacted to it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FailedDiskOp<'a> {
    pub(crate) event: &'a Event,
    pub(crate) path: &'a str,
    /// The node's first action after the failure, or `None` if it halted or crashed instead.
    pub(crate) next_action: Option<&'a Event>,
    /// If the failed operation was a sync, a later sync of the same file that succeeded although
    /// the data had not been rewritten.
    pub(crate) trusted_by: Option<&'a Event>,
}

/// Returns the last disk error before `seq` that the node ignored.
pub(crate) fn last_ignored_error<'a>(
    trace: &TraceIndex<'a>,
    node: NodeId,
    seq: u64,
) -> Option<FailedDiskOp<'a>> {
    let failures = trace.at_node(node, 0..seq).rev().filter_map(|event| match &event.kind {
        EventKind::Disk { act, path, error: Some(_), .. } => Some((event, *act, &**path)),
        _ => None,
    });
    failures
        .map(|(event, act, path)| {
            let after = event.seq.saturating_add(1)..seq;
            let next = trace.at_node(node, after.clone()).find(|event| !is_passive(&event.kind));
            let ends = |event: &&Event| {
                matches!(
                    event.kind,
                    EventKind::Halt { .. } | EventKind::Crash { .. } | EventKind::Panic { .. }
                )
            };
            let of_file = trace.at_node(node, after).find_map(|event| match &event.kind {
                EventKind::Disk { act, path: other, error: None, .. } if **other == *path => {
                    Some((event, *act))
                }
                _ => None,
            });
            let trusted_by =
                of_file.filter(|(_, next)| act == EffectKind::Sync && *next == EffectKind::Sync);
            FailedDiskOp {
                event,
                path,
                next_action: next.filter(|event| !ends(event)),
                trusted_by: trusted_by.map(|(event, _)| event),
            }
        })
        .find(|failed| failed.next_action.is_some() || failed.trusted_by.is_some())
}

/// Returns `true` for events that happen to a node, as opposed to actions that it takes.
fn is_passive(kind: &EventKind) -> bool {
    matches!(
        kind,
        EventKind::Receive { .. }
            | EventKind::Drop { .. }
            | EventKind::Duplicate { .. }
            | EventKind::Corrupt { .. }
            | EventKind::DiskFault { .. }
            | EventKind::Timer { .. }
            | EventKind::Request { .. }
    )
}

/// Returns the last disk fault before `seq` that can destroy durable data.
pub(crate) fn corruption<'a>(
    trace: &TraceIndex<'a>,
    node: NodeId,
    seq: u64,
) -> Option<(&'a Event, DiskFault)> {
    trace.at_node(node, 0..seq).rev().find_map(|event| match event.kind {
        EventKind::DiskFault { what, .. } if what.destroys_durable_data() => Some((event, what)),
        _ => None,
    })
}
