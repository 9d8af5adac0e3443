//! What did a node believe that its disk holds, and what did the disk promise?
//!
//! A write that no sync followed may be lost with the power. That is no mistake as long as the node
//! calls nothing durable that depends on it: [`believed`] finds where one did.

use std::collections::BTreeMap;

use squall_system::files::parent_dir;
use squall_system::{DiskFault, EffectKind, NodeId, RaftEvent};
use squall_trace::{CrashKind, Event, EventKind};

use super::past::TraceIndex;

/// A write that was never synced, and whether the node reported it as durable.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Unsynced<'a> {
    /// The file, under its last name.
    pub(crate) path: &'a str,
    /// The write.
    pub(crate) write: &'a Event,
    /// The note that called it durable all the same, if one did.
    pub(crate) believed: Option<&'a Event>,
}

/// What was written and not synced, when the node ended or at `seq`: the oldest write first.
pub(crate) fn unsynced<'a>(past: &TraceIndex<'a>, node: NodeId, seq: u64) -> Vec<Unsynced<'a>> {
    let mut files: BTreeMap<&'a str, Vec<Unsynced<'a>>> = BTreeMap::new();
    let mut renamed_in = "";
    for event in past.at_node(node, 0..seq) {
        match &event.kind {
            EventKind::Disk { act, path, error: None, .. } => {
                let path: &'a str = path;
                match act {
                    EffectKind::Append | EffectKind::Write | EffectKind::Truncate => {
                        let write = Unsynced { path, write: event, believed: None };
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
            // What a kill leaves is still there for the next life to read.
            EventKind::Crash { how: CrashKind::Power, .. } => files.clear(),
            EventKind::Note { note, .. } => {
                let is_snapshot = match note {
                    RaftEvent::Persisted { .. } => false,
                    RaftEvent::SnapshotTaken { .. } => true,
                    _ => continue,
                };
                let named = files
                    .iter_mut()
                    .filter(|(path, _)| (parent_dir(path) == renamed_in) == is_snapshot);
                for write in named.flat_map(|(_, writes)| writes) {
                    write.believed.get_or_insert(event);
                }
            }
            _ => {}
        }
    }
    let mut left: Vec<Unsynced<'a>> = files.into_values().flatten().collect();
    left.sort_by_key(|write| write.write.seq);
    left
}

/// A file that is renamed keeps what was not synced. The old name is not shown: it is the one that
/// differs in its ending.
fn rename<'a>(files: &mut BTreeMap<&'a str, Vec<Unsynced<'a>>>, path: &'a str) {
    let stem = |path: &str| path.rsplit_once('.').map_or(path, |(stem, _)| stem).to_owned();
    let old = files.keys().copied().find(|old| *old != path && stem(old) == stem(path));
    if let Some(mut writes) = old.and_then(|old| files.remove(old)) {
        writes.iter_mut().for_each(|write| write.path = path);
        files.insert(path, writes);
    }
}

/// The oldest write that a node called durable and had not synced, when its life ended before
/// `seq`.
pub(crate) fn believed<'a>(past: &TraceIndex<'a>, node: NodeId, seq: u64) -> Option<Unsynced<'a>> {
    unsynced(past, node, seq).into_iter().find(|write| write.believed.is_some())
}

/// A file effect that failed, and what the node made of it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Failed<'a> {
    /// The effect.
    pub(crate) event: &'a Event,
    pub(crate) path: &'a str,
    /// The next thing that the node did in the same life, if it went on.
    pub(crate) went_on: Option<&'a Event>,
    /// The next sync of that file which succeeded, if nothing was written again before it.
    pub(crate) believed: Option<&'a Event>,
}

/// The last failure of the disk before `seq` that the node did not take for one.
pub(crate) fn ignored<'a>(past: &TraceIndex<'a>, node: NodeId, seq: u64) -> Option<Failed<'a>> {
    let failures = past.at_node(node, 0..seq).rev().filter_map(|event| match &event.kind {
        EventKind::Disk { act, path, error: Some(_), .. } => Some((event, *act, &**path)),
        _ => None,
    });
    failures
        .map(|(event, act, path)| {
            let after = event.seq.saturating_add(1)..seq;
            let next = past.at_node(node, after.clone()).find(|event| !is_passive(&event.kind));
            let ends = |event: &&Event| {
                matches!(
                    event.kind,
                    EventKind::Halt { .. } | EventKind::Crash { .. } | EventKind::Panic { .. }
                )
            };
            let of_file = past.at_node(node, after).find_map(|event| match &event.kind {
                EventKind::Disk { act, path: other, error: None, .. } if **other == *path => {
                    Some((event, *act))
                }
                _ => None,
            });
            let believed =
                of_file.filter(|(_, next)| act == EffectKind::Sync && *next == EffectKind::Sync);
            Failed {
                event,
                path,
                went_on: next.filter(|event| !ends(event)),
                believed: believed.map(|(event, _)| event),
            }
        })
        .find(|failed| failed.went_on.is_some() || failed.believed.is_some())
}

/// What reaches a node without its doing.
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

/// The last fault of a disk that took or changed what was durable.
pub(crate) fn damage<'a>(
    past: &TraceIndex<'a>,
    node: NodeId,
    seq: u64,
) -> Option<(&'a Event, DiskFault)> {
    past.at_node(node, 0..seq).rev().find_map(|event| match event.kind {
        EventKind::DiskFault { what, .. } => {
            let takes = matches!(
                what,
                DiskFault::LyingSync
                    | DiskFault::BitRot
                    | DiskFault::Unreadable
                    | DiskFault::Misdirect
                    | DiskFault::Wipe
                    | DiskFault::Restore
            );
            takes.then_some((event, what))
        }
        _ => None,
    })
}
