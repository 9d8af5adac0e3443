//! Finds out why a node recovered less than it should have, or failed to recover.
//!
//! A crash almost always interrupts some write, so unsynced data proves nothing by itself. A change
//! is blamed only if the node continued as if it were durable and the crash could have destroyed
//! it. If the node's error message names a file, the change must also relate to that file.

use std::collections::{BTreeMap, BTreeSet};

use squall_history::Outcome;
use squall_system::{DiskFault, EffectKind, NodeId, RaftEvent, RaftEventKind};
use squall_trace::{CrashKind, Event, EventKind};

use super::fact::{Claim, Fact};
use super::index::{ReportedValue, Topic, TraceIndex, node_of, raft};

/// Returns the last fault that destroyed a node's synced data, together with the fault's name.
pub(super) fn last_data_loss_fault<'a>(
    trace: &TraceIndex<'a>,
    node: NodeId,
    before: u64,
) -> ReportedValue<'a, &'static str> {
    use DiskFault::{BitRot, LyingSync, Misdirect, Restore, Unreadable, Wipe};
    trace.history(node, Topic::Disk, 0..before).rev().find_map(|event| match event.kind {
        EventKind::DiskFault {
            what: what @ (BitRot | LyingSync | Misdirect | Restore | Unreadable | Wipe),
            ..
        } => Some((what.name(), event)),
        _ => None,
    })
}

fn is_power_failure(event: &Event) -> bool {
    matches!(
        event.kind,
        EventKind::Crash { how: CrashKind::Power, .. } | EventKind::DiskContents { .. }
    )
}

/// Returns the kind and path of a successful disk operation.
fn operation(event: &Event) -> Option<(EffectKind, &str)> {
    let EventKind::Disk { act, path, error: None, .. } = &event.kind else { return None };
    Some((*act, path))
}

fn directory(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(parent, _)| parent)
}

fn stem(path: &str) -> &str {
    path.rsplit_once('.').map_or(path, |(stem, _)| stem)
}

/// The changes to a node's files that no sync has covered, each with the event that made it.
#[derive(Default)]
struct Unsynced<'a> {
    /// The files that exist, and whether each has ever been synced.
    files: BTreeMap<&'a str, bool>,
    /// The oldest unsynced write to each file, and the rename that has moved that file since.
    writes: BTreeMap<&'a str, (&'a Event, Option<&'a Event>)>,
    /// The creations, renames and removals.
    names: BTreeMap<&'a str, &'a Event>,
}

impl<'a> Unsynced<'a> {
    fn observe(&mut self, event: &'a Event) {
        if is_power_failure(event) {
            (self.writes, self.names) = Default::default();
        }
        let Some((act, path)) = operation(event) else { return };
        match act {
            EffectKind::Append | EffectKind::Write => {
                self.writes.entry(path).or_insert((event, None));
                if !self.files.contains_key(path) {
                    self.files.insert(path, false);
                    self.names.insert(path, event);
                }
            }
            EffectKind::Rename => {
                // The trace omits the old name. By convention, it differs only in its extension.
                let is_source =
                    |file: &&str| *file != path && [path, stem(path)].contains(&stem(file));
                let source = self.files.keys().copied().find(is_source).unwrap_or(path);
                self.names.remove(source);
                self.files.remove(source);
                self.files.insert(path, true);
                self.names.insert(path, event);
                self.writes.remove(path);
                if let Some((write, _)) = self.writes.remove(source) {
                    self.writes.insert(path, (write, Some(event)));
                }
            }
            EffectKind::Sync => {
                self.writes.remove(path);
                self.files.insert(path, true);
            }
            EffectKind::SyncDir => {
                self.names.retain(|file, _| directory(file) != path.trim_end_matches('/'))
            }
            EffectKind::Remove if self.files.remove(path).is_some() => {
                self.writes.remove(path);
                // A file that never had a durable name can't come back.
                if self.names.remove(path).is_none() {
                    self.names.insert(path, event);
                }
            }
            _ => {}
        }
    }
}

/// Returns the first step after `change` in which a node acts as if that change to `path` were
/// durable. Changes to other files count only if `is_ordered` is set.
fn reliance<'a>(
    trace: &TraceIndex<'a>,
    (path, change): (&str, &Event),
    stop: &Event,
    is_ordered: bool,
) -> Option<&'a Event> {
    let mut later = trace.until(stop.seq).iter().skip(trace.until(change.seq).len() + 1);
    later.find(|event| match (&event.kind, raft(event), operation(event)) {
        (EventKind::Return { node, outcome, .. }, ..) => {
            let is_success = matches!(**outcome, Outcome::Ok { .. });
            is_success && Some(*node) == node_of(change) && !trace.reports(Topic::Persisted)
        }
        _ if node_of(event) != node_of(change) => false,
        (_, Some(RaftEvent::Persisted { .. }), _) => true,
        (_, Some(RaftEvent::Recovered { .. }), _) => is_ordered || event.cause > change.seq,
        (_, Some(RaftEvent::SnapshotTaken { .. } | RaftEvent::Compact { .. }), _) => is_ordered,
        (.., Some((EffectKind::Append | EffectKind::Write | EffectKind::Remove, other))) => {
            is_ordered && other != path
        }
        _ => false,
    })
}

/// Returns facts that explain why a node's disk may be missing data at the event `recovery`.
pub(super) fn hazards(trace: &TraceIndex<'_>, node: NodeId, recovery: &Event) -> Vec<Fact> {
    let mut process = trace.history(node, Topic::Process, 0..recovery.seq);
    let stop = Some(recovery).filter(|event| is_power_failure(event));
    let Some(stop) = stop.or_else(|| process.rfind(|event| event.kind.terminates_node())) else {
        return Vec::new();
    };
    let history = trace.until(stop.seq).iter().filter(|event| node_of(event) == Some(node));
    let mut unsynced = Unsynced::default();
    history.clone().for_each(|event| unsynced.observe(event));
    let complaint = match &recovery.kind {
        EventKind::Raft { .. } => String::new(),
        kind => squall_trace::text::describe_event(kind),
    };
    let words: BTreeSet<&str> = complaint.split([' ', ':', ',', ';', '`', '"', '\'']).collect();
    let is_named =
        |(act, path)| (act != EffectKind::SyncDir && words.contains(path)).then_some(path);
    let named: BTreeSet<&str> =
        history.clone().filter_map(operation).filter_map(is_named).collect();
    let is_suspect = |path: &str| named.is_empty() || path.is_empty() || named.contains(path);

    let started = trace.start(node, stop.seq).map_or(0, |start| start.seq);
    if let Some((fault, event)) = last_data_loss_fault(trace, node, recovery.seq)
        && let EventKind::DiskFault { what, path, .. } = &event.kind
        && (is_suspect(path) && event.seq > started || *what == DiskFault::LyingSync)
    {
        return vec![Fact::new(recovery, Claim::DiskDamaged { fault }).citing([event])];
    }
    let failures = history.filter_map(|event| match &event.kind {
        EventKind::Disk { path, error: Some(_), .. } if is_suspect(path) => Some((&**path, event)),
        _ => None,
    });
    let failures: Vec<(&str, &Event)> = failures.collect();
    let ignored = |(path, failed): &(&str, &Event)| ignored_error(trace, path, failed, stop.seq);
    let mut facts = Vec::from_iter(failures.iter().rev().find_map(ignored));
    let lost_data = !matches!(stop.kind, EventKind::Crash { lost_bytes: 0, .. });
    for (&path, &(write, rename)) in unsynced.writes.iter().filter(|(path, _)| is_suspect(path)) {
        // A failed sync discards unsynced data, just like a power failure.
        let failure = failures.iter().find(|(file, event)| *file == path && event.seq > write.seq);
        let power = (is_power_failure(stop) && lost_data).then_some(stop);
        let Some(loss) = power.or(failure.map(|(_, event)| *event)) else { continue };
        let is_new = unsynced.files.get(path) == Some(&false);
        let Some(step) = rename.or_else(|| reliance(trace, (path, write), stop, is_new)) else {
            continue;
        };
        let path = path.to_owned();
        let claim = match raft(step) {
            Some(RaftEvent::Recovered { .. }) => Claim::RecoveredWithoutSync { path },
            _ if rename.is_some() => Claim::RenamedBeforeSync { path },
            _ => Claim::UnsyncedWrite { path },
        };
        facts.push(Fact::new(step, claim).citing([write, loss, stop]));
    }
    for (&path, &change) in unsynced.names.iter().filter(|_| is_power_failure(stop)) {
        // If a removed file reappears, the error may name another file in the same directory.
        let is_removal = !unsynced.files.contains_key(path);
        let is_near = is_removal && named.iter().any(|file| directory(file) == directory(path));
        let step =
            reliance(trace, (path, change), stop, true).filter(|_| is_near || is_suspect(path));
        let path = path.to_owned();
        let claim =
            if is_removal { Claim::UnsyncedRemoval { path } } else { Claim::UnsyncedName { path } };
        facts.extend(step.map(|step| Fact::new(step, claim).citing([change, stop])));
    }
    facts.extend(unwritten(trace, stop, recovery).filter(|_| named.is_empty()));
    facts
}

/// Returns a fact if a disk operation on `path` failed, and the node then reported its state as
/// persisted without rewriting that file.
fn ignored_error(trace: &TraceIndex<'_>, path: &str, failed: &Event, stop: u64) -> Option<Fact> {
    let node = node_of(failed)?;
    let persisted = trace.history(node, Topic::Persisted, failed.seq..stop).next()?;
    let between = |topic| trace.history(node, topic, failed.seq..persisted.seq);
    let is_repaired = between(Topic::Disk).filter_map(operation).any(|(act, file)| {
        file == path && [EffectKind::Write, EffectKind::Truncate, EffectKind::Rename].contains(&act)
    });
    let fact = Fact::new(persisted, Claim::PersistedAfterError { path: path.to_owned() });
    (!is_repaired).then(|| fact.citing([failed]).citing(between(Topic::Process).take(2)))
}

/// Finds a new term or vote that a node reported as persisted without writing anything, and that
/// it didn't restore in the event `recovery`.
fn unwritten(trace: &TraceIndex<'_>, stop: &Event, recovery: &Event) -> Option<Fact> {
    let state = |event: &Event| match raft(event)? {
        RaftEvent::Persisted { term, vote, .. }
        | RaftEvent::Recovered { term: Some(term), vote, .. } => Some((term, vote)),
        _ => None,
    };
    let node = node_of(stop).filter(|_| trace.reports(Topic::Disk))?;
    let reports: Vec<&Event> = trace.current(node, Topic::Persisted, stop.seq).collect();
    reports.windows(2).rev().find_map(|pair| {
        let mut disk = trace.history(node, Topic::Disk, pair[0].seq..pair[1].seq);
        // One sync may be followed by several reports.
        let is_new =
            state(pair[1]) > state(pair[0]).max(state(recovery)) && pair[0].at < pair[1].at;
        (is_new && disk.next().is_none())
            .then(|| Fact::new(pair[1], Claim::PersistedWithoutWrite {}).citing([pair[0]]))
    })
}

/// Returns the events that changed a node's storage before `end`. Routine appends and syncs are
/// omitted, except for the last few.
pub(super) fn history<'a>(trace: &TraceIndex<'a>, node: NodeId, end: u64) -> Vec<&'a Event> {
    let mut routine = 0..2;
    let is_shown = |event: &&Event| match (&event.kind, operation(event)) {
        _ if node_of(event) != Some(node) => false,
        (_, Some((EffectKind::Append | EffectKind::Sync, _))) => routine.next().is_some(),
        (EventKind::Disk { .. } | EventKind::DiskFault { .. }, _) => true,
        (kind, _) => kind.terminates_node() || is_milestone(event),
    };
    super::sorted(trace.until(end).iter().rev().filter(is_shown))
}

/// Returns `true` if `event` is a recovery, a snapshot or a removal of log entries.
pub(super) fn is_milestone(event: &Event) -> bool {
    use RaftEventKind::{Compact, Recovered, SnapshotInstalled, SnapshotTaken, Truncate};
    let kinds = [Compact, Recovered, SnapshotInstalled, SnapshotTaken, Truncate];
    raft(event).is_some_and(|raft_event| kinds.contains(&raft_event.kind()))
}
