//! Shows the history of a wrong value or log entry, and finds the node that deviated in it.
//!
//! A check fires where the damage shows, which is often on another node and much later. This view
//! follows the data instead: it lists each time that the value or entry was written, copied,
//! acknowledged, replaced, compacted, lost or unreadable. It uses the Raft events if there are any,
//! and otherwise the disk writes that contain the value.
//!
//! A node has deviated if its own events contradict its messages. For example, a follower
//! that acknowledges entry 70 without having it is at fault, and not the leader that believes it.

use std::collections::{BTreeMap, BTreeSet};

use squall_history::OpId;
use squall_system::{
    EffectKind, EntryKind, MessageKind, NodeId, NodeSet, RaftEvent, RaftTerm, Role,
};
use squall_trace::{Event, EventKind, ReplyKind};

use super::fact::{Claim, Fact};
use super::index::{Trace, node_of, raft, sent};
use super::operations::Completed;
use super::storage::{disk_operation, failed_operation, may_name_file, persisted_after_error};
use super::timeline::group;
use crate::state::StateTable;

/// The number of steps from a request to its entry, if another node forwards it: the entry, the
/// receipt, the message and the request.
const FORWARDING_STEPS: usize = 4;

/// The things that can happen to data, from the most telling to the least.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Step {
    Acknowledged,
    Written,
    Replaced,
    Restored,
    Lost,
    Retried,
    Copied,
    Applied,
    Synced,
    Compacted,
}

/// The data whose history is shown: the value of a write, the entries at some indexes, or both.
#[derive(Default)]
pub(super) struct Subject<'a> {
    op: Option<OpId>,
    indexes: BTreeSet<u64>,
    /// The events in which a leader has created an entry for `op`.
    entries: Vec<&'a Event>,
    /// Whether nodes have accepted `op` more than once.
    is_retried: bool,
}

/// The copies of a subject that one node has.
#[derive(Default)]
struct Copies<'a> {
    /// The term of the entry at each index.
    entries: BTreeMap<u64, u64>,
    files: BTreeSet<&'a str>,
    /// The files whose copy has not been synced, each with the event that wrote it.
    unsynced: BTreeMap<&'a str, u64>,
    /// Whether the node has yet to report its entries as durable.
    is_volatile: bool,
    /// Whether the node has ever had a copy.
    is_holder: bool,
}

impl<'a> Subject<'a> {
    /// Returns the subject that consists of all entries at `index`.
    pub(super) fn entry(index: u64) -> Self {
        Subject { indexes: BTreeSet::from([index]), ..Subject::default() }
    }

    /// Returns the subject that consists of the value of `op`, and of the entries that contain it.
    pub(super) fn value(trace: Trace<'a>, op: OpId) -> Self {
        let entries = entries_of(trace, op);
        let indexes = entries.iter().filter_map(|entry| entry.kind.subject().index).collect();

        let events = trace.of_operation(op);
        let requests =
            events.iter().filter(|event| matches!(event.kind, EventKind::Request { .. }));
        let refusals = events.iter().filter(|event| {
            matches!(event.kind, EventKind::Reply { result: ReplyKind::Refused, .. })
        });
        let is_retried = requests.count() > refusals.count() + 1;
        Subject { op: Some(op), indexes, entries, is_retried }
    }

    /// Returns the history up to the event `end`, most telling first. The copies on the `suspects`
    /// matter more than others.
    pub(super) fn history(&self, trace: Trace<'a>, suspects: NodeSet, end: u64) -> Vec<&'a Event> {
        let mut nodes: BTreeMap<NodeId, Copies<'a>> = BTreeMap::new();
        let mut versions = BTreeSet::new();
        let mut is_acknowledged = false;
        let mut steps = BTreeMap::new();
        for event in trace.between(0..end.saturating_add(1)) {
            let Some(node) = node_of(event) else { continue };
            let copies = nodes.entry(node).or_default();
            let Some(mut step) = self.step(trace, event, copies) else { continue };
            copies.is_holder |= step == Step::Copied;

            // A second acknowledgment answers a retry, and tells less than the entries do.
            if step == Step::Acknowledged && is_acknowledged {
                step = Step::Retried;
            }
            is_acknowledged |= step == Step::Acknowledged;

            // The first copy of each entry is the original. Without entries, that of the value is.
            let version = appended(event).map(|(index, term, _)| (index, term));
            if step == Step::Copied
                && (version.is_some() || self.entries.is_empty())
                && versions.insert(version)
            {
                step = Step::Written;
            }
            steps.insert(event.seq, (step, event));
        }

        // A node repeats much of this at each restart, so only the first and the last time count.
        let mut rows = Vec::new();
        for events in group(steps.values().map(|(_, event)| *event)) {
            for (position, event) in events.iter().enumerate() {
                let (step, _) = steps[&event.seq];
                let is_suspect = node_of(event).is_some_and(|node| suspects.contains(node));
                let is_repeat = position > 0 && position + 1 < events.len();
                if step <= Step::Written || !is_repeat && (is_suspect || step <= Step::Copied) {
                    let matters_anywhere = step <= Step::Replaced || step == Step::Retried;
                    rows.push((!is_suspect && !matters_anywhere, step, *event));
                }
            }
        }
        rows.sort_by_key(|(is_elsewhere, step, _)| (*is_elsewhere, *step));
        rows.into_iter()
            .flat_map(|(.., event)| network_faults(trace, event).chain([event]))
            .collect()
    }

    /// Returns what `event` does to the subject, and updates the `copies` of its node.
    fn step(&self, trace: Trace<'a>, event: &'a Event, copies: &mut Copies<'a>) -> Option<Step> {
        match &event.kind {
            EventKind::Reply { result: ReplyKind::Ok, .. }
                if event.kind.subject().op == self.op =>
            {
                Some(Step::Acknowledged)
            }
            EventKind::Request { id, .. } if self.is_retried && Some(*id) == self.op => {
                Some(Step::Retried)
            }
            EventKind::Raft { raft_event, .. } => self.entry_step(*raft_event, copies),
            EventKind::Disk { path, values, error: Some(_), .. } => {
                let has_value = self.op.is_some_and(|op| values.contains(&op));
                (has_value || copies.unsynced.contains_key(&**path)).then_some(Step::Lost)
            }
            EventKind::Disk { .. } => self.file_step(trace, event, copies),
            EventKind::DamageRead { path, .. } | EventKind::DiskFault { path, .. } => {
                copies.files.contains(&**path).then_some(Step::Lost)
            }
            kind => (kind.terminates_node() && copies.is_holder).then_some(Step::Lost),
        }
    }

    fn entry_step(&self, change: RaftEvent, copies: &mut Copies<'a>) -> Option<Step> {
        let first = *self.indexes.first()?;
        match change {
            RaftEvent::Append { index, term, .. } if self.indexes.contains(&index) => {
                // A restart only reports the same entry again.
                let previous = copies.entries.insert(index, term);
                copies.is_volatile |= previous != Some(term);
                (previous != Some(term)).then_some(Step::Copied)
            }
            RaftEvent::Truncate { from } => {
                (!copies.entries.split_off(&from).is_empty()).then_some(Step::Replaced)
            }
            RaftEvent::Persisted { last_index, .. } if last_index >= first => {
                std::mem::take(&mut copies.is_volatile).then_some(Step::Synced)
            }
            RaftEvent::Apply { index, .. } => {
                self.indexes.contains(&index).then_some(Step::Applied)
            }
            RaftEvent::SnapshotInstalled { index, .. } if index >= first => {
                copies.is_holder = true;
                copies.entries.clear();
                Some(Step::Restored)
            }
            RaftEvent::Recovered { .. } => copies.is_holder.then_some(Step::Lost),
            RaftEvent::Compact { first_index } if first_index > first => {
                (!std::mem::take(&mut copies.entries).is_empty()).then_some(Step::Compacted)
            }
            _ => None,
        }
    }

    fn file_step(
        &self,
        trace: Trace<'a>,
        event: &'a Event,
        copies: &mut Copies<'a>,
    ) -> Option<Step> {
        let EventKind::Disk { act, path, source, values, .. } = &event.kind else { return None };
        let path = &**path;
        if values.contains(&self.op?) {
            copies.unsynced.insert(path, event.seq);
            let is_first = copies.files.is_empty();
            copies.files.insert(path);
            return (is_first || *act == EffectKind::Append).then_some(Step::Copied);
        }

        match act {
            EffectKind::Sync if *copies.unsynced.get(path)? < trace.sync_start(event) => {
                copies.unsynced.remove(path);
                Some(Step::Synced)
            }
            EffectKind::Rename
                if source.as_ref().is_some_and(|old| copies.files.remove(&**old)) =>
            {
                copies.files.insert(path);
                None
            }
            // Removing one of several copies is routine.
            EffectKind::Create | EffectKind::Truncate | EffectKind::Rename | EffectKind::Remove => {
                (copies.files.remove(path) && copies.files.is_empty()).then_some(Step::Lost)
            }
            _ => None,
        }
    }

    /// Returns a fact if the node that acknowledged `write` had replaced its entry with another one.
    pub(super) fn answered_after_replacing(
        &self,
        trace: Trace<'a>,
        write: &Completed<'a>,
    ) -> Option<Fact> {
        let node = node_of(write.replied)?;
        let own = *self
            .entries
            .iter()
            .rfind(|entry| node_of(entry) == Some(node) && entry.seq < write.replied.seq)?;
        let (index, own_term, digest) = appended(own)?;

        let mut later = trace.at(node, own.seq..write.replied.seq);
        let replacement =
            later.rfind(|event| appended(event).is_some_and(|(at, ..)| at == index))?;
        let (_, term, new_digest) = appended(replacement)?;

        // Another leader may have appended the request again.
        let is_retried =
            self.entries.iter().any(|entry| (own.seq + 1..write.replied.seq).contains(&entry.seq));
        if term == own_term
            || new_digest == digest && digest != 0
            || is_retried
            || write.index.is_some_and(|at| at != index)
        {
            return None;
        }

        let claim = Claim::AnsweredAfterReplacing { op: write.id, index, term: RaftTerm(term) };
        Some(Fact::new(write.replied, claim).citing([own, replacement]))
    }
}

/// Returns the history of the files that the error in `failure` names, latest first.
pub(super) fn file_history<'a>(trace: Trace<'a>, failure: &Event) -> Vec<&'a Event> {
    let error = squall_trace::text::describe_event(&failure.kind);
    let steps =
        trace.at(node_of(failure).unwrap_or(0), 0..failure.seq).filter(|event| match &event.kind {
            EventKind::Disk { act: EffectKind::SyncDir, .. } => false,
            EventKind::Disk { path, .. }
            | EventKind::DiskFault { path, .. }
            | EventKind::DamageRead { path, .. } => may_name_file(&error, path),
            _ => false,
        });

    // The last operation of each kind tells the state of a file.
    let latest =
        super::sorted(group(steps).into_iter().filter_map(|events| events.last().copied()));
    latest.into_iter().rev().collect()
}

/// Returns the index, term and digest of the entry that `event` appends, if any.
fn appended(event: &Event) -> Option<(u64, u64, u64)> {
    let RaftEvent::Append { index, term, digest, .. } = raft(event)? else { return None };
    Some((index, term, digest))
}

/// Returns the events in which a leader created an entry for `op`.
///
/// An entry belongs to the operation if its request caused that entry alone, or else if the response
/// names its index. If the value is unique, so do all entries with the same digest.
fn entries_of(trace: Trace<'_>, op: OpId) -> Vec<&Event> {
    let events = trace.of_operation(op);
    let Some(invoked) = events.first() else { return Vec::new() };

    let mut versions = BTreeSet::new();
    let originals = trace.0.iter().filter(|event| match raft(event) {
        Some(RaftEvent::Append { index, term, kind: EntryKind::Command, .. }) => {
            versions.insert((index, term))
        }
        _ => false,
    });
    let originals = Vec::from_iter(originals.filter(|event| event.seq > invoked.seq));

    let is_caused = |entry: &&Event| {
        trace
            .causes(entry)
            .take(FORWARDING_STEPS)
            .any(|cause| matches!(cause.kind, EventKind::Attempt { id, .. } if id == op))
            && originals.iter().filter(|other| other.cause == entry.cause).count() == 1
    };
    let mut entries = Vec::from_iter(originals.iter().copied().filter(is_caused));
    if entries.is_empty() {
        let index = super::operations::completed(trace, op).and_then(|done| done.index);
        entries.extend(
            originals.iter().find(|entry| index.is_some() && entry.kind.subject().index == index),
        );
    }

    let digest_of =
        |entry: &Event| appended(entry).map(|(.., digest)| digest).filter(|digest| *digest != 0);
    let is_unique = trace.operation(op).is_some_and(|call| op.identifying_value(call).is_some());
    let digests =
        Vec::from_iter(entries.iter().filter_map(|entry| digest_of(entry)).filter(|_| is_unique));
    let copies = originals
        .iter()
        .filter(|entry| digest_of(entry).is_some_and(|digest| digests.contains(&digest)));
    super::sorted(copies.copied().chain(entries))
}

/// Returns the events in which the network duplicated or corrupted the message that caused `event`.
fn network_faults<'a>(trace: Trace<'a>, event: &'a Event) -> impl Iterator<Item = &'a Event> {
    let send = trace.causes(event).take(3).find(|cause| sent(cause).is_some());
    let is_proposal =
        send.and_then(sent).is_some_and(|(_, summary)| summary.kind == MessageKind::Propose);
    let effects = send
        .filter(|_| appended(event).is_some())
        .into_iter()
        .flat_map(move |send| trace.effects(send));
    effects.filter(move |effect| match effect.kind {
        // A second copy of a leader's entries is harmless.
        EventKind::Duplicate { .. } => is_proposal,
        _ => matches!(effect.kind, EventKind::Corrupt { .. }),
    })
}

/// Returns the index up to which `event` acknowledges a leader's entries, if it does.
pub(super) fn acknowledged_index(event: &Event) -> Option<u64> {
    let (_, summary) = sent(event)?;
    let is_success = summary.kind == MessageKind::AppendResponse && summary.reject == Some(false);
    summary.index.filter(|_| is_success)
}

/// Returns a fact if the leader's `commit` relies on a follower that acknowledged the entry, but had
/// not stored it then or since.
pub(super) fn false_acknowledgment(trace: Trace<'_>, commit: &Event) -> Option<Fact> {
    let Some(RaftEvent::Commit { index }) = raft(commit) else { return None };
    let leader = node_of(commit)?;
    let now = trace.state_before(commit.seq);
    let replica = now.replica(leader).filter(|replica| replica.role == Role::Leader)?;
    let term = replica.log.term_at(index)?;

    let has_stored = |table: &StateTable, node| {
        table.replica(node).is_some_and(|follower| {
            let log = &follower.log;
            (log.base_index() > index || log.term_at(index) == Some(term))
                && follower.durable >= index
        })
    };
    let acknowledgment = trace.between(replica.since.role..commit.seq).iter().find(|event| {
        acknowledged_index(event) >= Some(index)
            && sent(event).is_some_and(|(to, summary)| {
                to == leader && summary.term.is_none_or(|sent| sent == replica.term)
            })
            && node_of(event).is_some_and(|node| {
                !has_stored(&now, node) && !has_stored(&trace.state_before(event.seq), node)
            })
    })?;

    let claim = Claim::AcknowledgedUnstored { to: leader, index, term: RaftTerm(term) };
    Some(Fact::new(acknowledgment, claim).citing([commit]))
}

/// Returns a fact if a leader took the `step` of committing or winning on an opaque message, whose
/// sender had not persisted the entry or the vote.
///
/// The messages of a server are only bytes. So the sender may have answered too early, or the leader
/// may have counted a message that was no answer.
pub(super) fn unpersisted_sender(trace: Trace<'_>, step: &Event) -> Option<Fact> {
    let to = node_of(step)?;
    let receipt = super::inputs::message_behind(trace, step)?;
    let send = trace.cause(receipt)?;
    if sent(send)?.1.kind != MessageKind::Other {
        return None;
    }

    let node = node_of(send)?;
    match raft(step)? {
        RaftEvent::Commit { index } => {
            let table = trace.state_before(send.seq);
            let sender = table.replica(node).filter(|sender| sender.durable < index)?;
            sender.log.term_at(index)?;

            let append = trace.event(sender.log.seq_at(index));
            let report = trace.at(node, send.seq..u64::MAX).find(|event| {
                matches!(raft(event), Some(RaftEvent::Persisted { last_index, .. })
                    if last_index >= index)
            });
            let fact = Fact::new(send, Claim::SentBeforeStoring { to, index });
            Some(fact.citing(append).citing(report))
        }
        RaftEvent::Role { term, .. } => {
            let report = trace.at(node, 0..u64::MAX).find(|event| {
                matches!(raft(event), Some(RaftEvent::Persisted { term: saved, vote, .. })
                    if (saved, vote) == (term, to))
            });
            if report.is_some_and(|report| report.seq < send.seq) {
                return None;
            }
            Some(
                Fact::new(send, Claim::SentBeforeVoting { to, term: RaftTerm(term) })
                    .citing(report),
            )
        }
        _ => None,
    }
}

/// Returns a fact about the first time before the event `end` that one of the `nodes` accepted
/// entries, although its log didn't match the leader's just before them (*Raft §5.3*).
pub(super) fn accepted_mismatch(trace: Trace<'_>, nodes: NodeSet, end: u64) -> Option<Fact> {
    let mut table = StateTable::default();
    trace.between(0..end.saturating_add(1)).iter().find_map(|event| {
        let node = table.observe(event).filter(|node| nodes.contains(*node))?;
        let (index, ..) = appended(event)?;
        let send = trace.causes(event).nth(2)?;
        let (_, message) = sent(send).filter(|(_, message)| message.kind == MessageKind::Append)?;

        let previous = message.index.filter(|previous| Some(*previous) == index.checked_sub(1))?;
        let log = &table.replica(node)?.log;
        let own = log.term_at(previous).filter(|term| *term > 0)?;
        let theirs = message.log_term.filter(|term| *term != own && *term > 0)?;
        if message.entries == Some(0) || trace.is_recovered_entry(event) {
            return None;
        }

        let claim = Claim::AcceptedMismatch {
            index: previous,
            own: RaftTerm(own),
            theirs: RaftTerm(theirs),
        };
        Some(Fact::new(event, claim).citing([send]).citing(trace.event(log.seq_at(previous))))
    })
}

/// Returns a fact if a node has lost a term, vote or entry that it reported as durable in `report`,
/// and it had not written and synced anything since it got them. If it had tried and failed, the fact
/// is about that error.
pub(super) fn persisted_early(trace: Trace<'_>, report: &Event, recovery: &Event) -> Option<Fact> {
    let Some(RaftEvent::Persisted { term, last_index, .. }) = raft(report) else { return None };
    let node = node_of(report).filter(|node| node_of(recovery) == Some(*node))?;
    let Some(RaftEvent::Recovered { term: recovered, .. }) = raft(recovery) else { return None };
    let has_lost_term = recovered.is_some_and(|recovered| recovered < term);

    // Find the change that was lost, and the first report that covers it.
    let mut earlier = trace.at(node, 0..report.seq);
    let (change, what) = if has_lost_term {
        let enters = |event: &&Event| match raft(event) {
            Some(RaftEvent::Role { term: entered, .. }) => entered == term,
            _ => false,
        };
        (earlier.find(enters)?, format!("term {term}", term = RaftTerm(term)))
    } else {
        let appends =
            |event: &&Event| appended(event).is_some_and(|(index, ..)| index == last_index);
        (
            earlier.rfind(appends).filter(|event| !trace.is_recovered_entry(event))?,
            format!("entry {last_index}"),
        )
    };
    let report =
        trace.at(node, change.seq..report.seq.saturating_add(1)).find(|event| {
            match raft(event) {
                Some(RaftEvent::Persisted { term: stored, .. }) if has_lost_term => stored >= term,
                Some(RaftEvent::Persisted { last_index: last, .. }) => last >= last_index,
                _ => false,
            }
        })?;

    // A node may report a change only after it has written it, so start at the input that caused it.
    let since = trace.cause(change)?.seq;
    let acts = |range| trace.at(node, range).filter_map(disk_operation).map(|(act, _)| act);
    let mut after_write = acts(since..report.seq)
        .skip_while(|act| !matches!(act, EffectKind::Append | EffectKind::Write));
    if acts(0..since).next().is_none() || after_write.any(|act| act == EffectKind::Sync) {
        return None;
    }

    // An error on a file that the node never syncs, such as one with statistics, is unrelated.
    let is_ever_synced = |path: &str| {
        trace.at(node, 0..report.seq).any(|event| {
            disk_operation(event).or(failed_operation(event)) == Some((EffectKind::Sync, path))
        })
    };
    let ignored = trace
        .at(node, since..report.seq)
        .rfind(|event| failed_operation(event).is_some_and(|(_, path)| is_ever_synced(path)))
        .and_then(|failed| persisted_after_error(trace, failed, report.seq.saturating_add(1)));

    let fact = ignored.unwrap_or_else(|| Fact::new(report, Claim::PersistedEarly { what }));
    Some(fact.citing([change]))
}
