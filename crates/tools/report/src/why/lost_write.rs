//! Explains a lost write in a system that doesn't report when its state is durable.
//!
//! Unsynced data alone proves nothing, because every crash interrupts some write, and many files
//! don't need to be durable. The only promise that such a system makes is its acknowledgment. This
//! module therefore looks at the *window* from the invocation of the lost write to its
//! acknowledgment. A node that has written and synced a file in that window may have stored the
//! write, and is never blamed. Any other node is blamed if a later crash destroyed what it had
//! written in the window.
//!
//! A busy node also stores other operations in the window. Where the trace shows which values a disk
//! write contains, those writes are ignored: if a file has held some value verbatim, then a write to
//! it that lacks the lost value can't have stored it.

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
    fn new(trace: Trace<'a>, node: NodeId, write: &Completed<'_>, plain: &PlainFiles<'_>) -> Self {
        let mut window = Window::default();
        let mut dropped = BTreeSet::new();
        for event in trace.at(node, write.invoked.seq..write.replied.seq) {
            dropped.extend(dropped_file(event));
            match disk_operation(event) {
                Some((EffectKind::Append | EffectKind::Write, path))
                    if !plain.contains(path) || values(event).contains(&write.id) =>
                {
                    window.unsynced.entry(path).or_insert(event);
                    dropped.remove(path);
                }
                Some((EffectKind::Sync, path)) if !dropped.contains(path) => {
                    if let Some(change) = window.unsynced.remove(path) {
                        window.synced.entry(path).or_insert((change, event));
                    }
                }
                _ => {}
            }
        }
        window
    }

    fn is_empty(&self) -> bool {
        self.unsynced.is_empty() && self.synced.is_empty()
    }

    /// Returns the file, the write and the sync with which the node is known to have stored `op`.
    fn copy(&self, op: OpId) -> Option<(&'a str, &'a Event, &'a Event)> {
        let files = self.synced.iter().map(|(path, (change, sync))| (*path, *change, *sync));
        let copies = files.filter(|(_, change, _)| values(change).contains(&op));
        copies.min_by_key(|(_, _, sync)| sync.seq)
    }
}

/// The files in which a given value would be recognized.
type PlainFiles<'a> = BTreeSet<&'a str>;

/// Returns the operations whose values a successful disk write contains.
fn values(event: &Event) -> &[OpId] {
    match &event.kind {
        EventKind::Disk { values, error: None, .. } => values,
        _ => &[],
    }
}

/// Returns the file whose unsynced writes a failed sync has dropped in `event`. A later sync of that
/// file succeeds without storing them.
fn dropped_file(event: &Event) -> Option<&str> {
    match &event.kind {
        EventKind::DiskFault { what: DiskFault::SyncDrops, path, .. } => Some(path),
        _ => None,
    }
}

/// Returns the files that have held a value at least as long as that of `write`. A system may
/// compress only long values.
fn plain_files<'a>(trace: Trace<'a>, write: &Completed<'_>) -> PlainFiles<'a> {
    let Some(value) = write.id.identifying_value(write.op) else { return PlainFiles::new() };
    let comparable = trace.0.iter().filter_map(|event| match &event.kind {
        EventKind::Invoke { id, op } => (op.value()?.len() >= value.len()).then_some(*id),
        _ => None,
    });
    let comparable: BTreeSet<OpId> = comparable.collect();

    let writes =
        trace.0.iter().filter(|event| values(event).iter().any(|op| comparable.contains(op)));
    writes.filter_map(disk_operation).map(|(_, path)| path).collect()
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
    let crashes = later.iter().filter(|event| matches!(event.kind, EventKind::Crash { .. }));
    let crashes: Vec<&Event> = crashes.collect();

    let nodes = node_set(trace.state_before(write.replied.seq).nodes().map(|(id, _)| id));
    let plain = plain_files(trace, write);
    let windows: BTreeMap<NodeId, Window<'_>> =
        nodes.iter().map(|node| (node, Window::new(trace, node, write, &plain))).collect();
    let may_have_stored = |node: &NodeId| !windows[node].synced.is_empty();
    let copies: NodeSet = nodes.iter().filter(may_have_stored).collect();

    // Syncing a file doesn't protect it if its directory entry can still be lost.
    let lost_name = crashes.iter().filter(|crash| is_power_failure(crash)).find_map(|crash| {
        let mut files = windows.get(&node_of(crash)?)?.synced.keys();
        files.find_map(|path| unsynced_name(trace, path, write.replied, crash))
    });
    if nodes.has_majority_in(copies) {
        return lost_name.or_else(|| stored(write, &windows));
    }

    if windows.values().all(Window::is_empty) {
        // The acknowledgment only explains the loss if the node crashed, or the value never followed.
        let crash = crashes.iter().copied().find(|crash| node_of(crash) == Some(responder));
        let is_dropped =
            !plain.is_empty() && !trace.0.iter().any(|event| values(event).contains(&write.id));
        let fact = Fact::new(write.replied, Claim::AnsweredBeforeWriting { op: write.id });
        return (crash.is_some() || is_dropped).then(|| fact.citing([write.invoked]).citing(crash));
    }

    // The responder comes first, because it has made the promise.
    let suspects = [responder].into_iter().chain(nodes.iter());
    let mut suspects = suspects.filter(|node| nodes.difference(copies).contains(*node));
    let lost_data = suspects.find_map(|node| {
        let crash =
            crashes.iter().find(|crash| node_of(crash) == Some(node) && is_power_failure(crash))?;
        let files = windows[&node].unsynced.iter();
        let lost = files.filter(|(path, change)| is_lost(trace, path, change, crash));
        let is_uncertain = |change| !values(change).contains(&write.id);
        let (path, change) = lost.min_by_key(|(_, change)| (is_uncertain(change), change.seq))?;
        Some(unsynced_write(trace, write, path, change, crash))
    });
    lost_data.or(lost_name).or_else(|| unreplicated(trace, write, &windows))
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

/// Returns a fact if only one of three or more replicas had written the value of `write` in time.
fn unreplicated(
    trace: Trace<'_>,
    write: &Completed<'_>,
    windows: &BTreeMap<NodeId, Window<'_>>,
) -> Option<Fact> {
    let earlier = trace.between(0..write.replied.seq);
    let replicas =
        node_set(earlier.iter().filter(|one| !values(one).is_empty()).filter_map(node_of));
    let may_be_smaller =
        earlier.iter().any(|one| matches!(one.kind, EventKind::AdminInvoke { .. }));

    let mut writers = windows.iter().filter(|(_, window)| !window.is_empty());
    let (&writer, _) = writers.next()?;
    if writers.next().is_some() || replicas.iter().count() < 3 || may_be_smaller {
        return None;
    }

    let change = earlier.iter().find(|event| values(event).contains(&write.id))?;
    let claim = Claim::AnsweredBeforeReplicating { op: write.id, writer };
    Some(Fact::new(write.replied, claim).citing([change]))
}

/// Returns `true` if `crash` lost data, and nothing had made the `change` to `path` durable.
fn is_lost(trace: Trace<'_>, path: &str, change: &Event, crash: &Event) -> bool {
    let EventKind::Crash { node, how: CrashKind::Power, lost_bytes: 1.., .. } = crash.kind else {
        return false;
    };

    let settles = |event: &Event| match (&event.kind, disk_operation(event)) {
        (EventKind::WriteBack { path: file, .. }, _) => &**file == path,
        (EventKind::Disk { source: Some(source), .. }, _) if &**source == path => true,
        (_, Some((EffectKind::Sync | EffectKind::Remove | EffectKind::Rename, file))) => {
            file == path
        }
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
