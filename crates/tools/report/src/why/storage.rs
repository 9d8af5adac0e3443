//! Explains why a node lost durable state in a restart, or failed to recover at all.
//!
//! A crash almost always interrupts some write, so unsynced data is not evidence of a bug by
//! itself. This module blames a change to a file only if the crash could have destroyed it and the
//! node had already acted as if it were durable. If the node's error message names a file, the
//! change must also involve that file.

use std::collections::{BTreeMap, BTreeSet};

use squall_history::Outcome;
use squall_system::files::parent_dir;
use squall_system::{DiskFault, EffectKind, NodeId, RaftEvent, RaftEventKind};
use squall_trace::{CrashKind, Event, EventKind, PanicInfo};

use super::fact::{Claim, Fact};
use super::index::{Trace, is_process_event, node_of, raft};

/// The number of appends and syncs that a list of storage events shows.
const MAX_ROUTINE_EVENTS: usize = 2;

/// Returns the kind and event of the last disk fault before `before` that may have destroyed data
/// that the node had synced.
fn last_data_loss_fault<'a>(
    trace: Trace<'a>,
    node: NodeId,
    before: u64,
) -> Option<(DiskFault, &'a Event)> {
    trace.at(node, 0..before).rev().find_map(|event| match event.kind {
        EventKind::DiskFault { what, .. } if what.destroys_durable_data() => Some((what, event)),
        _ => None,
    })
}

pub(super) fn is_power_failure(event: &Event) -> bool {
    matches!(
        event.kind,
        EventKind::Crash { how: CrashKind::Power, .. } | EventKind::DiskContents { .. }
    )
}

/// Returns the kind and path of a successful disk operation.
pub(super) fn disk_operation(event: &Event) -> Option<(EffectKind, &str)> {
    let EventKind::Disk { act, path, error: None, .. } = &event.kind else { return None };
    Some((*act, path))
}

/// Returns the kind and path of a disk operation that has failed.
pub(super) fn failed_operation(event: &Event) -> Option<(EffectKind, &str)> {
    let EventKind::Disk { act, path, error: Some(_), .. } = &event.kind else { return None };
    Some((*act, path))
}

/// Returns the words for a disk operation that precede its path.
pub(super) fn noun(act: EffectKind) -> &'static str {
    match act {
        EffectKind::Append | EffectKind::Write => "write to",
        EffectKind::Sync | EffectKind::SyncDir => "sync of",
        _ => "change to",
    }
}

/// The changes to a node's files that a power failure could undo, each with the event that made it.
#[derive(Default)]
struct UnsyncedChanges<'a> {
    /// The files that exist. The value is `false` for a new file that has never been synced or
    /// renamed.
    files: BTreeMap<String, bool>,
    /// The oldest unsynced write to each file and, if the file has been renamed since, the rename.
    writes: BTreeMap<&'a str, (&'a Event, Option<&'a Event>)>,
    /// The creations and renames that no sync of the directory has covered, by path.
    directory_changes: BTreeMap<&'a str, &'a Event>,
}

impl<'a> UnsyncedChanges<'a> {
    /// Returns the changes of `node` that are unsynced just before the event `end`.
    fn before(trace: Trace<'a>, node: NodeId, end: u64) -> Self {
        let mut unsynced = UnsyncedChanges::default();
        trace.at(node, 0..end).for_each(|event| unsynced.observe(event));
        unsynced
    }

    /// Updates the set of unsynced changes with the node's next event.
    fn observe(&mut self, event: &'a Event) {
        if is_power_failure(event) {
            self.writes.clear();
            self.directory_changes.clear();
        }
        if let EventKind::WriteBack { path, .. } = &event.kind {
            self.writes.remove(&**path);
            self.directory_changes.retain(|file, _| parent_dir(file) != &**path);
        }

        let Some((act, path)) = disk_operation(event) else { return };
        match act {
            EffectKind::Create | EffectKind::Link => {
                self.files.insert(path.to_owned(), act == EffectKind::Link);
                self.directory_changes.insert(path, event);
            }
            EffectKind::Append | EffectKind::Write => {
                self.writes.entry(path).or_insert((event, None));

                if !self.files.contains_key(path) {
                    self.files.insert(path.to_owned(), false);
                    self.directory_changes.insert(path, event);
                }
            }
            EffectKind::Rename => {
                let EventKind::Disk { source: Some(source), .. } = &event.kind else { return };
                let source = &**source;
                self.move_directory(source, path);

                self.directory_changes.remove(source);
                self.files.remove(source);
                self.files.insert(path.to_owned(), true);
                self.directory_changes.insert(path, event);

                self.writes.remove(path);
                if let Some((write, _)) = self.writes.remove(source) {
                    self.writes.insert(path, (write, Some(event)));
                }
            }
            EffectKind::Sync => {
                self.writes.remove(path);
                self.files.insert(path.to_owned(), true);
            }
            EffectKind::SyncDir => self
                .directory_changes
                .retain(|file, _| parent_dir(file) != path.trim_end_matches('/')),
            EffectKind::Remove => {
                self.files.remove(path);
                self.writes.remove(path);
                self.directory_changes.remove(path);
            }
            _ => {}
        }
    }

    /// Follows the files of a renamed directory, and forgets their changes, whose paths are stale.
    fn move_directory(&mut self, directory: &str, destination: &str) {
        let moved = |(path, is_synced): (String, bool)| match path.strip_prefix(directory) {
            Some(rest) if rest.starts_with('/') => (format!("{destination}{rest}"), is_synced),
            _ => (path, is_synced),
        };
        self.files = std::mem::take(&mut self.files).into_iter().map(moved).collect();

        let is_outside =
            |path: &str| !path.strip_prefix(directory).is_some_and(|rest| rest.starts_with('/'));
        self.writes.retain(|path, _| is_outside(path));
        self.directory_changes.retain(|path, _| is_outside(path));
    }
}

/// Returns a fact if the power failure `crash` could undo the creation of `path`, which had
/// preceded the acknowledgment `reply`.
pub(super) fn unsynced_name(
    trace: Trace<'_>,
    path: &str,
    reply: &Event,
    crash: &Event,
) -> Option<Fact> {
    let node = node_of(crash)?;
    if node_of(reply) != Some(node) {
        return None;
    }

    let unsynced = UnsyncedChanges::before(trace, node, crash.seq);
    let change = unsynced.directory_changes.get(path).filter(|change| change.seq < reply.seq)?;
    Some(Fact::new(reply, Claim::UnsyncedName { path: path.to_owned() }).citing([change, crash]))
}

/// Returns the files that had unsynced writes when the power failure `crash` lost some of those.
pub(super) fn files_at_risk(trace: Trace<'_>, crash: &Event) -> Vec<String> {
    let Some(node) = node_of(crash).filter(|_| has_lost_data(crash)) else { return Vec::new() };
    UnsyncedChanges::before(trace, node, crash.seq).writes.into_keys().map(str::to_owned).collect()
}

/// Returns `true` if `crash` is a power failure that has lost or torn a write.
fn has_lost_data(crash: &Event) -> bool {
    matches!(crash.kind, EventKind::Crash { how: CrashKind::Power, lost_bytes, torn_writes, .. }
        if lost_bytes > 0 || torn_writes > 0)
}

/// Returns `true` if `text` has the name of `path`, even as an ordinary word.
pub(super) fn may_name_file(text: &str, path: &str) -> bool {
    let name = file_name(path);
    let mut words = text.split(|c: char| !c.is_alphanumeric() && !"._-/".contains(c));
    !name.is_empty() && words.any(|word| file_name(word.trim_end_matches('.')) == name)
}

fn file_name(path: &str) -> &str {
    path.rsplit_once('/').map_or(path, |(_, name)| name)
}

/// Returns the first event between `change` and `stop` in which the node acts as if its change to
/// `path` were durable, for example by reporting its state as persisted.
///
/// If `needs_ordering` is set, the change must reach the disk before later ones do, so a snapshot,
/// a compaction, a recovery or a change to another file also counts.
fn first_dependent_step<'a>(
    trace: Trace<'a>,
    (path, change): (&str, &Event),
    stop: &Event,
    needs_ordering: bool,
) -> Option<&'a Event> {
    let reports_persistence = trace.reports_persistence();
    let mut later = trace.between(change.seq.saturating_add(1)..stop.seq).iter();
    later.find(|event| match (&event.kind, raft(event), disk_operation(event)) {
        // A successful response is only indirect evidence that the node considers the change
        // durable, so it counts only if the system has no `Persisted` events to say so.
        (EventKind::Return { node, outcome, .. }, ..) => {
            let is_success = matches!(**outcome, Outcome::Ok { .. });
            is_success && Some(*node) == node_of(change) && !reports_persistence
        }
        _ if node_of(event) != node_of(change) => false,
        (_, Some(RaftEvent::Persisted { .. }), _) => true,
        // The cause of a recovery is the node's start. If that follows the change, the node has
        // recovered data that an earlier process left unsynced.
        (_, Some(RaftEvent::Recovered { .. }), _) => needs_ordering || event.cause > change.seq,
        (_, Some(RaftEvent::SnapshotTaken { .. } | RaftEvent::Compact { .. }), _) => needs_ordering,
        (.., Some((EffectKind::Append | EffectKind::Write | EffectKind::Remove, other))) => {
            needs_ordering && other != path
        }
        _ => false,
    })
}

/// Returns facts that explain why data may be missing from a node's disk at the event `recovery`.
///
/// If an injected disk fault accounts for the loss, it is the only fact. Otherwise, the facts
/// describe ignored I/O errors, unsynced writes and unsynced directory changes. There are none for a
/// server, which has many files that need not be durable.
pub(super) fn explain_data_loss(trace: Trace<'_>, node: NodeId, recovery: &Event) -> Vec<Fact> {
    if trace.has_servers() || repeats_earlier_panic(trace, recovery) {
        return Vec::new();
    }
    let Some(loss) = DataLoss::new(trace, node, recovery) else { return Vec::new() };
    if let Some(fact) = loss.disk_fault(recovery) {
        return vec![fact];
    }

    let unsynced = UnsyncedChanges::before(trace, node, loss.stop.seq);
    let mut facts = Vec::from_iter(loss.ignored_error());
    facts.extend(loss.dropped_writes());
    facts.extend(loss.unsynced_writes(&unsynced));
    facts.extend(loss.unsynced_names(&unsynced));

    // Without reports of what is durable, only an error message shows that a file had to be.
    if !trace.reports_persistence() && loss.named_files.is_empty() {
        facts.retain(|fact| matches!(fact.claim, Claim::RenamedBeforeSync { .. }));
    }

    // A step can be a client's event, which belongs to no node.
    facts.into_iter().map(|fact| Fact { node: Some(node), ..fact }).collect()
}

/// A stop of a node, after which data may be missing from its disk.
struct DataLoss<'a> {
    trace: Trace<'a>,
    node: NodeId,
    stop: &'a Event,
    /// The node's files that the error message of its recovery names.
    named_files: BTreeSet<&'a str>,
}

impl<'a> DataLoss<'a> {
    /// Examines the last stop of `node` up to the event `recovery`, if it has had one.
    fn new(trace: Trace<'a>, node: NodeId, recovery: &'a Event) -> Option<Self> {
        let stop = if is_power_failure(recovery) {
            recovery
        } else {
            trace.at(node, 0..recovery.seq).rfind(|event| event.kind.terminates_node())?
        };

        let error_message = match &recovery.kind {
            EventKind::Raft { .. } => String::new(),
            kind => squall_trace::text::describe_event(kind),
        };
        let words: BTreeSet<&str> =
            error_message.split([' ', ':', ',', ';', '`', '"', '\'']).collect();
        let named_files = trace
            .at(node, 0..stop.seq)
            .filter_map(disk_operation)
            .filter(|(act, path)| *act != EffectKind::SyncDir && words.contains(path))
            .map(|(_, path)| path)
            .collect();

        Some(DataLoss { trace, node, stop, named_files })
    }

    /// Returns `false` if the error message rules out `path`, because it names only other files.
    fn is_relevant(&self, path: &str) -> bool {
        self.named_files.is_empty() || path.is_empty() || self.named_files.contains(path)
    }

    /// Returns `true` if `change` apparently need not be durable, as for a file of statistics.
    ///
    /// A file matters if an error names it, or if the node ever syncs or replaces it. So does a
    /// directory with files in it. Any other file is incidental if it has no contents to lose, or if a
    /// sync of another file accounts for the node's next report of a persisted state.
    fn is_incidental(&self, path: &str, change: &Event) -> bool {
        use EffectKind::{Append, Rename, Sync, Write};
        let DataLoss { trace, node, stop, .. } = *self;

        let mut has_contents = false;
        let mut matters = self.named_files.contains(path);
        for event in trace.at(node, 0..stop.seq) {
            let EventKind::Disk { act, path: file, .. } = &event.kind else { continue };
            if **file == *path {
                has_contents |= matches!(act, Append | Write);
                matters |= matches!(act, Sync | Rename);
            } else {
                matters |= file.strip_prefix(path).is_some_and(|rest| rest.starts_with('/'));
            }
        }
        if matters || !has_contents {
            return !matters;
        }

        trace
            .at(node, change.seq..stop.seq)
            .take_while(|event| !matches!(raft(event), Some(RaftEvent::Persisted { .. })))
            .any(|event| matches!(disk_operation(event), Some((Sync, _))))
    }

    /// Returns a fact if a failed sync has left data only in the page cache, where a later process could
    /// read it until the power failed.
    fn dropped_writes(&self) -> Option<Fact> {
        let DataLoss { trace, node, stop, .. } = *self;
        if !has_lost_data(stop) {
            return None;
        }

        // Find the last such sync since the cache was last emptied, and the restart after it.
        let cached = trace.at(node, 0..stop.seq).rev();
        let mut cached = cached.take_while(|event| !is_power_failure(event));
        let (path, failed) = cached.find_map(|event| match &event.kind {
            EventKind::DiskFault { what: DiskFault::SyncDrops, path, .. } => Some((&**path, event)),
            _ => None,
        })?;
        let restart = trace.last_start(node, stop.seq).filter(|start| start.seq > failed.seq)?;

        // The data only matters if the node has kept the file, and has built on it.
        let later = trace.at(node, failed.seq..stop.seq).filter_map(disk_operation);
        let acts: Vec<_> = later.filter(|(_, file)| *file == path).map(|(act, _)| act).collect();
        let replacements =
            [EffectKind::Create, EffectKind::Truncate, EffectKind::Rename, EffectKind::Remove];
        let is_replaced = acts.iter().any(|act| replacements.contains(act));
        if is_replaced || !acts.contains(&EffectKind::Sync) || !self.is_relevant(path) {
            return None;
        }

        let claim = Claim::ReusedAfterFailedSync { path: path.to_owned() };
        Some(Fact::new(restart, claim).citing([failed, stop]))
    }

    /// Returns a fact if an injected disk fault accounts for the loss that `recovery` shows.
    fn disk_fault(&self, recovery: &Event) -> Option<Fact> {
        let DataLoss { trace, node, stop, .. } = *self;

        // A lying sync during the recovery can't explain what the preceding crash lost.
        let (fault, event) = match last_data_loss_fault(trace, node, recovery.seq)? {
            (DiskFault::LyingSync, event) if event.seq >= stop.seq => {
                last_data_loss_fault(trace, node, stop.seq)?
            }
            last => last,
        };

        let EventKind::DiskFault { path, .. } = &event.kind else { return None };
        let started = trace.last_start(node, stop.seq).map_or(0, |start| start.seq);
        let is_to_blame =
            fault == DiskFault::LyingSync || self.is_relevant(path) && event.seq > started;
        if !is_to_blame {
            return None;
        }
        Some(Fact::new(recovery, Claim::DiskDamaged { fault: fault.name() }).citing([event]))
    }

    /// Returns the node's failed operations on relevant files, each with its path.
    fn failures(&self) -> impl DoubleEndedIterator<Item = (&'a str, &'a Event)> {
        let events = self.trace.at(self.node, 0..self.stop.seq);
        let failures = events.filter_map(|event| Some((failed_operation(event)?.1, event)));
        failures.filter(|(path, _)| self.is_relevant(path))
    }

    /// Returns a fact if the node has ignored a failed disk operation.
    fn ignored_error(&self) -> Option<Fact> {
        let failures = self.failures().filter(|(path, failed)| !self.is_incidental(path, failed));
        let mut ignored = failures
            .filter_map(|(_, failed)| persisted_after_error(self.trace, failed, self.stop.seq));

        // Recovery stops at the first corrupt record, so if the error names a file, report the first
        // ignored failure on that file.
        if self.named_files.is_empty() { ignored.next_back() } else { ignored.next() }
    }

    /// Returns a fact for each relevant file with a write that the node relied on, and that may have
    /// been lost.
    fn unsynced_writes(&self, unsynced: &UnsyncedChanges<'a>) -> Vec<Fact> {
        let DataLoss { trace, stop, .. } = *self;
        let stop_lost_data =
            is_power_failure(stop) && !matches!(stop.kind, EventKind::Crash { lost_bytes: 0, .. });

        let explain = |path: &str, write: &'a Event, rename: Option<&'a Event>| {
            let loss = if stop_lost_data {
                stop
            } else {
                // A failed sync discards unsynced data, just like a power failure.
                self.failures().find(|(file, event)| *file == path && event.seq > write.seq)?.1
            };

            let is_new = unsynced.files.get(path) == Some(&false);
            let step =
                rename.or_else(|| first_dependent_step(trace, (path, write), stop, is_new))?;

            let path = path.to_owned();
            let claim = match raft(step) {
                Some(RaftEvent::Recovered { .. }) => Claim::RecoveredWithoutSync { path },
                _ if rename.is_some() => Claim::RenamedBeforeSync { path },
                _ => Claim::UnsyncedWrite { path },
            };
            Some(Fact::new(step, claim).citing([write, loss, stop]))
        };

        let relevant = unsynced.writes.iter().filter(|(path, (write, _))| {
            self.is_relevant(path) && !self.is_incidental(path, write)
        });
        relevant.filter_map(|(path, &(write, rename))| explain(path, write, rename)).collect()
    }

    /// Returns a fact for each relevant file with a name that the node relied on, and that may have
    /// been lost.
    fn unsynced_names(&self, unsynced: &UnsyncedChanges<'a>) -> Vec<Fact> {
        let DataLoss { trace, stop, .. } = *self;
        if !is_power_failure(stop) {
            return Vec::new();
        }

        let mut facts = Vec::new();
        for (&path, &change) in &unsynced.directory_changes {
            if self.is_relevant(path)
                && !self.is_incidental(path, change)
                && let Some(step) = first_dependent_step(trace, (path, change), stop, true)
            {
                let claim = Claim::UnsyncedName { path: path.to_owned() };
                facts.push(Fact::new(step, claim).citing([change, stop]));
            }
        }
        facts
    }
}

/// Returns `true` if `recovery` failed with the same message as an earlier panic during normal
/// operation. Replaying the log then repeats a bug that has nothing to do with storage.
fn repeats_earlier_panic(trace: Trace<'_>, recovery: &Event) -> bool {
    let is_repeated = |earlier: &PanicInfo| match &recovery.kind {
        EventKind::DiskContents { found, .. } => found.refused.as_ref() == Some(&earlier.message),
        EventKind::Panic { panic, .. } => **panic == *earlier,
        _ => false,
    };
    trace.between(0..recovery.seq).iter().any(|event| {
        matches!(&event.kind, EventKind::Panic { panic, .. } if is_repeated(panic))
            && !trace
                .cause(event)
                .is_some_and(|cause| matches!(cause.kind, EventKind::Start { .. }))
    })
}

/// Returns a fact if a node reported its state as persisted between the `failed` disk operation and the
/// event `stop`, without rewriting that file first.
pub(super) fn persisted_after_error(trace: Trace<'_>, failed: &Event, stop: u64) -> Option<Fact> {
    let (act, path) = failed_operation(failed)?;
    let node = node_of(failed)?;
    let persisted = trace
        .at(node, failed.seq..stop)
        .find(|event| matches!(raft(event), Some(RaftEvent::Persisted { .. })))?;

    let between = trace.at(node, failed.seq..persisted.seq);
    let is_repaired = between.clone().filter_map(disk_operation).any(|(act, file)| {
        file == path && [EffectKind::Write, EffectKind::Truncate, EffectKind::Rename].contains(&act)
    });
    if is_repaired {
        return None;
    }

    // A node that has restarted only reports what it has read back. That can still be wrong after a
    // failed sync, whose data stays in the page cache.
    let restart = between.filter(|event| is_process_event(event)).take(2);
    if restart.clone().next().is_some() && act != EffectKind::Sync {
        return None;
    }

    let claim = Claim::PersistedAfterError { operation: noun(act), path: path.to_owned() };
    Some(Fact::new(persisted, claim).citing([failed]).citing(restart))
}

/// Returns the events before `end` that changed a node's storage or stopped the node, oldest first.
/// Includes only the last two appends or syncs, because they are routine.
pub(super) fn storage_events<'a>(trace: Trace<'a>, node: NodeId, end: u64) -> Vec<&'a Event> {
    let mut routine_slots = 0..MAX_ROUTINE_EVENTS;
    let is_shown = |event: &&Event| match (&event.kind, disk_operation(event)) {
        _ if node_of(event) != Some(node) => false,
        (_, Some((EffectKind::Append | EffectKind::Sync, _))) => routine_slots.next().is_some(),
        (EventKind::Disk { .. } | EventKind::DiskFault { .. }, _) => true,
        (kind, _) => kind.terminates_node() || is_storage_milestone(event),
    };
    super::sorted(trace.between(0..end).iter().rev().filter(is_shown))
}

/// Returns `true` if `event` is a recovery, a snapshot, a compaction or a truncation.
pub(super) fn is_storage_milestone(event: &Event) -> bool {
    use RaftEventKind::{Compact, Recovered, SnapshotInstalled, SnapshotTaken, Truncate};
    let kinds = [Compact, Recovered, SnapshotInstalled, SnapshotTaken, Truncate];
    raft(event).is_some_and(|raft_event| kinds.contains(&raft_event.kind()))
}
