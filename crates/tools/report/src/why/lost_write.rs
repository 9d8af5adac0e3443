//! Explains a lost write in a system that doesn't report when its state is durable.
//!
//! Unsynced data alone proves nothing, because every crash interrupts some write, and many files
//! don't need to be durable. The only promise that such a system makes is its acknowledgment. This
//! module therefore looks for the lost value in the disk writes of the *window* from its invocation
//! to its acknowledgment. A node is blamed if a later crash destroyed such a copy.
//!
//! A value that isn't found proves nothing either, because the system may have encoded or split it.
//! So a node that has written and synced another file in the window is never blamed. But the trace
//! has every sync. If no node has completed one in the window, the write can't have been durable,
//! whatever its encoding.

use std::collections::{BTreeMap, BTreeSet};

use squall_history::OpId;
use squall_system::{DiskFault, EffectKind, NodeId, NodeSet};
use squall_trace::{CrashKind, Event, EventKind};

use super::fact::{Claim, Fact};
use super::index::{Trace, node_of, node_set};
use super::operations::Completed;
use super::storage::{disk_operation, failed_operation, is_power_failure, unsynced_name};

/// The disk operations of one node between the invocation and the acknowledgment of a write.
#[derive(Default)]
struct Window<'a> {
    /// The first write to each file that has not been synced since.
    unsynced: BTreeMap<&'a str, &'a Event>,
    /// The first write to each file that was then synced, and that sync.
    synced: BTreeMap<&'a str, (&'a Event, &'a Event)>,
}

impl<'a> Window<'a> {
    fn new(trace: Trace<'a>, node: NodeId, write: &Completed<'_>) -> Self {
        let events = trace.at(node, write.invoked.seq..write.replied.seq);

        // In a file that has the value verbatim, the other writes belong to other operations.
        let copies = events.clone().filter(|event| has_value(event, write.id));
        let holders = BTreeSet::from_iter(copies.filter_map(disk_operation).map(|(_, path)| path));

        let mut window = Window::default();
        let mut dropped = BTreeSet::new();
        for event in events {
            dropped.extend(dropped_file(event));
            match disk_operation(event) {
                Some((EffectKind::Append | EffectKind::Write, path))
                    if !holders.contains(path) || has_value(event, write.id) =>
                {
                    window.unsynced.entry(path).or_insert(event);
                    dropped.remove(path);
                }
                Some((EffectKind::Sync, path)) if !dropped.contains(path) => {
                    if let Some(&change) = window.unsynced.get(path)
                        && change.seq < trace.sync_start(event)
                    {
                        window.unsynced.remove(path);
                        window.synced.entry(path).or_insert((change, event));
                    }
                }
                _ => {}
            }
        }
        window
    }

    /// Returns the file, the write and the sync with which the node is known to have stored `op`.
    fn copy(&self, op: OpId) -> Option<(&'a str, &'a Event, &'a Event)> {
        let files = self.synced.iter().map(|(path, (change, sync))| (*path, *change, *sync));
        let copies = files.filter(|(_, change, _)| has_value(change, op));
        copies.min_by_key(|(_, _, sync)| sync.seq)
    }
}

/// Returns whether `event` is a successful disk write that contains the value of `op`.
fn has_value(event: &Event, op: OpId) -> bool {
    matches!(&event.kind, EventKind::Disk { values, error: None, .. } if values.contains(&op))
}

/// Returns the file whose unsynced writes a failed sync has dropped in `event`. A later sync of that
/// file succeeds without storing them.
fn dropped_file(event: &Event) -> Option<&str> {
    match &event.kind {
        EventKind::DiskFault { what: DiskFault::SyncDrops, path, .. } => Some(path),
        _ => None,
    }
}

/// Returns a fact about the step that lost `write`, which `read` has missed. If the write was stored
/// correctly, returns a fact that says so.
pub(super) fn explain(
    trace: Trace<'_>,
    write: &Completed<'_>,
    read: &Completed<'_>,
) -> Option<Fact> {
    let responder = node_of(write.replied)?;
    let later = trace.between(write.replied.seq..read.replied.seq);
    let crashes = Vec::from_iter(later.iter().filter(|event| is_power_failure(event)));

    let nodes = node_set(trace.state_before(write.replied.seq).nodes().map(|(id, _)| id));
    let windows: BTreeMap<NodeId, Window<'_>> =
        nodes.iter().map(|node| (node, Window::new(trace, node, write))).collect();
    let may_have_stored = |node: &NodeId| !windows[node].synced.is_empty();
    let copies: NodeSet = nodes.iter().filter(may_have_stored).collect();

    // Syncing a file doesn't protect it if its directory entry can still be lost.
    let lost_name = crashes.iter().find_map(|crash| {
        let (path, ..) = windows.get(&node_of(crash)?)?.copy(write.id)?;
        unsynced_name(trace, path, write.replied, crash)
    });
    if nodes.has_majority_in(copies) {
        return lost_name.or_else(|| stored(write, &windows));
    }

    // The responder comes first, because it has made the promise.
    let suspects = [responder].into_iter().chain(nodes.iter());
    let mut suspects = suspects.filter(|node| nodes.difference(copies).contains(*node));
    let lost_data = suspects.find_map(|node| {
        let crash = crashes.iter().find(|crash| node_of(crash) == Some(node))?;
        let mut lost = Vec::from_iter(&windows[&node].unsynced);
        lost.retain(|(path, change)| is_lost(trace, path, change, crash));
        let copy = lost.iter().find(|(_, change)| has_value(change, write.id));
        let (path, change) = copy.or(lost.first().filter(|_| copies.is_empty()))?;
        Some(unsynced_write(trace, write, path, change, crash))
    });
    lost_data.or(lost_name)
}

/// Returns a fact if a majority is known to have synced the value of `write` in time.
fn stored(write: &Completed<'_>, windows: &BTreeMap<NodeId, Window<'_>>) -> Option<Fact> {
    let copies = windows.values().filter_map(|window| window.copy(write.id));
    let copies: Vec<_> = copies.collect();
    if 2 * copies.len() <= windows.len() {
        return None;
    }

    let nodes = node_set(copies.iter().filter_map(|(_, change, _)| node_of(change)));
    let (path, change, sync) = copies[0];
    let claim = Claim::StoredInTime { op: write.id, nodes, path: path.to_owned() };
    Some(Fact { node: None, ..Fact::new(sync, claim).citing([change, write.replied]) })
}

/// Returns `true` if `crash` lost data, and nothing had made the `change` to `path` durable.
fn is_lost(trace: Trace<'_>, path: &str, change: &Event, crash: &Event) -> bool {
    let EventKind::Crash { node, how: CrashKind::Power, lost_bytes: 1.., .. } = crash.kind else {
        return false;
    };

    let settles = |event: &Event| match (&event.kind, disk_operation(event)) {
        (EventKind::WriteBack { path: file, .. }, _) => &**file == path,
        (EventKind::Disk { source: Some(source), .. }, _) if &**source == path => true,
        (_, Some((EffectKind::Sync, file))) => file == path && change.seq < trace.sync_start(event),
        (_, Some((EffectKind::Remove | EffectKind::Rename, file))) => file == path,
        _ => false,
    };
    let later = trace.at(node, change.seq..crash.seq);
    !later.take_while(|event| dropped_file(event) != Some(path)).any(settles)
}

/// Returns a fact that says whether a sync had failed before the acknowledgment, was still in progress,
/// or had not begun.
fn unsynced_write(
    trace: Trace<'_>,
    write: &Completed<'_>,
    path: &str,
    change: &Event,
    crash: &Event,
) -> Fact {
    let writer = node_of(change).unwrap_or(0);
    let mut syncs = trace.at(writer, change.seq..write.replied.seq);
    let failed =
        syncs.clone().find(|event| failed_operation(event) == Some((EffectKind::Sync, path)));
    let started = syncs.find(
        |event| matches!(&event.kind, EventKind::SyncStart { path: file, .. } if &**file == path),
    );

    let op = write.id;
    let path = path.to_owned();
    let claim = match (failed, started) {
        (Some(_), _) => Claim::AnsweredAfterFailedSync { op, writer, path },
        (None, Some(_)) => Claim::AnsweredDuringSync { op, writer, path },
        (None, None) => Claim::AnsweredWithoutSync { op, writer, path },
    };
    let fact = Fact::new(write.replied, claim).citing([change, crash]).citing(failed.or(started));
    if node_of(write.replied) == Some(writer) {
        return fact;
    }

    // The first message after the write is usually the premature acknowledgment of a follower.
    let mut later = trace.at(writer, change.seq..write.replied.seq);
    fact.citing(later.find(|event| matches!(event.kind, EventKind::Send { .. })))
}
