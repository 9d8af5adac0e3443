//! Explains a lost write in a system that doesn't report when its state is durable.
//!
//! Unsynced data alone proves nothing, because every crash interrupts some write, and many files
//! don't need to be durable. The only promise that such a system makes is its acknowledgment. This
//! module therefore looks at the *window* from the invocation of the lost write to its
//! acknowledgment. A node that has written and synced a file in that window may have stored the
//! write, and is never blamed. Any other node is blamed if a later crash destroyed what it had
//! written in the window.

use std::collections::BTreeMap;

use squall_system::{EffectKind, NodeId, NodeSet};
use squall_trace::{CrashKind, Event, EventKind};

use super::fact::{Claim, Fact};
use super::index::{Trace, node_of, node_set};
use super::operations::Completed;
use super::storage::{disk_operation, is_power_failure, unsynced_name};

/// The disk operations of one node between the invocation and the acknowledgment of a write.
#[derive(Default)]
struct Window<'a> {
    /// The first write to each file that has not been synced since.
    unsynced: BTreeMap<&'a str, &'a Event>,
    /// The files that were written and then synced.
    synced: Vec<&'a str>,
}

impl<'a> Window<'a> {
    fn new(trace: Trace<'a>, node: NodeId, write: &Completed<'_>) -> Self {
        let mut window = Window::default();
        for event in trace.at(node, write.invoked.seq..write.replied.seq) {
            match disk_operation(event) {
                Some((EffectKind::Append | EffectKind::Write, path)) => {
                    window.unsynced.entry(path).or_insert(event);
                }
                Some((EffectKind::Sync, path)) if window.unsynced.remove(path).is_some() => {
                    window.synced.push(path);
                }
                _ => {}
            }
        }
        window
    }
}

/// Returns a fact about the step that lost `write`, which `read` has missed.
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
    let windows: BTreeMap<NodeId, Window<'_>> =
        nodes.iter().map(|node| (node, Window::new(trace, node, write))).collect();
    let may_have_stored = |node: &NodeId| !windows[node].synced.is_empty();
    let copies: NodeSet = nodes.iter().filter(may_have_stored).collect();

    let lost_name = crashes.iter().filter(|crash| is_power_failure(crash)).find_map(|crash| {
        let mut files = windows.get(&node_of(crash)?)?.synced.iter();
        files.find_map(|path| unsynced_name(trace, path, write.replied, crash))
    });
    if nodes.has_majority_in(copies) {
        return lost_name;
    }
    if windows.values().all(|window| window.unsynced.is_empty() && window.synced.is_empty()) {
        let crash = crashes.iter().find(|crash| node_of(crash) == Some(responder))?;
        let fact = Fact::new(write.replied, Claim::AnsweredBeforeWriting { op: write.id });
        return Some(fact.citing([write.invoked, *crash]));
    }
    // The responder comes first, because it has made the promise.
    let suspects = [responder].into_iter().chain(nodes.iter());
    let mut suspects = suspects.filter(|node| nodes.difference(copies).contains(*node));
    let lost_data = suspects.find_map(|node| {
        let crash =
            crashes.iter().find(|crash| node_of(crash) == Some(node) && is_power_failure(crash))?;
        let files = windows[&node].unsynced.iter();
        let lost = files.filter(|(path, change)| is_lost(trace, path, change, crash));
        let (path, change) = lost.min_by_key(|(_, change)| change.seq)?;
        Some(unsynced_write(trace, write, path, change, crash))
    });
    lost_data.or(lost_name)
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
    !trace.at(node, change.seq..crash.seq).any(settles)
}

/// Returns a fact that says whether the acknowledgment overtook a sync, or no sync had begun.
fn unsynced_write(
    trace: Trace<'_>,
    write: &Completed<'_>,
    path: &str,
    change: &Event,
    crash: &Event,
) -> Fact {
    let writer = node_of(change).unwrap_or(0);
    let sync = trace.at(writer, change.seq..write.replied.seq).find(
        |event| matches!(&event.kind, EventKind::SyncStart { path: file, .. } if &**file == path),
    );
    let op = write.id;
    let path = path.to_owned();
    let claim = match sync {
        Some(_) => Claim::AnsweredDuringSync { op, writer, path },
        None => Claim::AnsweredWithoutSync { op, writer, path },
    };
    Fact::new(write.replied, claim).citing([change, crash]).citing(sync)
}
