//! An independent check that every fact in an explanation is true.
//!
//! The explanation engine searches backward through an index of the trace. This module shares no
//! code with it: it replays the trace forward into a model of each node, and tests the wording of
//! each claim against that model and the raw events.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use squall_history::{OpId, Outcome};
use squall_report::why::{
    Claim, DisplayTime, ExplainError, ExplainTarget, Explanation, Fact, explain_failure,
};
use squall_system::{
    EffectKind, MessageKind, MessageSummary, NodeId, NodeSet, Output, RaftEvent, RaftTerm, Role,
};
use squall_trace::{CrashKind, Event, EventKind, Phase, ReplyKind, TraceError};

/// The reason why the explanations of a trace could not be verified.
#[derive(Debug, thiserror::Error)]
pub enum VerifyError {
    /// The trace file can't be opened.
    #[error(transparent)]
    Open(#[from] std::io::Error),
    /// The trace file is invalid.
    #[error(transparent)]
    Trace(#[from] TraceError),
    /// A violation can't be explained.
    #[error(transparent)]
    Explain(#[from] ExplainError),
    /// An explanation states a fact that the trace doesn't prove.
    #[error("{signature}: false fact \"{fact}\": {fact:?}")]
    FalseFact {
        /// The signature of the violation.
        signature: String,
        /// The first false fact in its explanation.
        fact: Box<Fact>,
    },
}

/// Reads a trace file and calls [`verify_violations`].
///
/// # Errors
///
/// Fails if the file can't be read or a fact is false.
#[expect(clippy::disallowed_types, reason = "the trace is a real file")]
pub fn verify_trace(path: &Path) -> Result<Vec<Explanation>, VerifyError> {
    let file = std::fs::File::open(path)?;
    let mut events = Vec::new();
    for line in squall_trace::open_trace(file)? {
        events.extend(line?.event);
    }
    verify_violations(&events)
}

/// Explains every violation in a run, earliest first, and verifies each fact.
///
/// # Errors
///
/// Returns the first fact that is false.
pub fn verify_violations(events: &[Event]) -> Result<Vec<Explanation>, VerifyError> {
    let mut violations: Vec<_> =
        events.iter().filter_map(|event| Some((event, event.kind.violation()?))).collect();
    violations.sort_by_key(|(_, violation)| violation.core.last().copied());
    let mut explanations = Vec::new();
    for (event, violation) in violations {
        if let Some(happened) = violation.happened {
            let own = &events[happened.seq as usize];
            assert_eq!(own.at, happened.at, "{} has the time of its event", violation.signature);
        }

        let explanation = explain_failure(events, &ExplainTarget::Event(event.seq))?;
        let end = events[..event.seq as usize].partition_point(|event| event.at <= violation.at);
        if let Some(fact) = explanation.facts().find(|fact| !fact_holds(events, end as u64, fact)) {
            let signature = violation.signature.to_string();
            return Err(VerifyError::FalseFact { signature, fact: Box::new(fact.clone()) });
        }
        explanations.push(explanation);
    }
    Ok(explanations)
}

/// Returns `true` if the complete trace `events` proves `fact`. Claims about a stalled cluster are
/// evaluated just before the event with sequence number `end`.
#[must_use]
pub fn fact_holds(events: &[Event], end: u64, fact: &Fact) -> bool {
    let Some(step) = events.get(fact.step as usize) else { return false };
    // These claims are not about the node at which their step occurred.
    let is_about_others = matches!(
        fact.claim,
        Claim::State { .. } | Claim::StoredInTime { .. } | Claim::EarlierViolation { .. }
    );
    let check = Check { events, end, step, node: fact.node.unwrap_or(0), fact };
    let families = [
        Check::context,
        Check::divergence,
        Check::storage,
        Check::unsynced,
        Check::storage_call,
        Check::operation,
        Check::acknowledgment,
        Check::server,
        Check::data_flow,
        Check::entry,
        Check::stalled_exchange,
        Check::stalled_node,
    ];
    let actor = match step.kind {
        // A system that reports no Raft events shows its reliance on a write by responding.
        EventKind::Return { node, .. }
            if matches!(fact.claim, Claim::UnsyncedWrite { .. } | Claim::UnsyncedName { .. }) =>
        {
            Some(node)
        }
        _ => step.kind.subject().node,
    };
    fact.evidence.contains(&fact.step)
        && (is_about_others || actor == fact.node)
        && fact.evidence.last().is_some_and(|last| *last < events.len() as u64)
        && families.iter().any(|family| family(&check) == Some(true))
}

/// The state that a node has reported since it last started.
#[derive(Clone, Debug, Default)]
struct Node {
    is_up: bool,
    role: Option<Role>,
    term: Option<u64>,
    /// The term of each entry, including the one before the log's start.
    log: BTreeMap<u64, u64>,
    commit: Option<u64>,
    applied: Option<u64>,
    /// The index of the configuration, and its voters, outgoing voters and learners.
    configuration: Option<(Option<u64>, [NodeSet; 3])>,
    /// The highest log index whose current entry the node has reported as persisted.
    persisted: u64,
}

impl Node {
    fn observe(&mut self, event: RaftEvent) {
        match event {
            RaftEvent::Recovered {
                term, commit, first_index, base_term, snapshot_index, ..
            } => {
                self.term = term;
                self.commit = Some(commit);
                self.applied = Some(snapshot_index);
                self.log = BTreeMap::from([(first_index.saturating_sub(1), base_term)]);
            }
            RaftEvent::Role { role, term, .. } => {
                self.role = Some(role);
                self.term = self.term.max(Some(term));
            }
            RaftEvent::Vote { term, .. } => self.term = self.term.max(Some(term)),
            RaftEvent::Append { index, term, .. } => {
                self.observe(RaftEvent::Truncate { from: index });
                self.log.insert(index, term);
            }
            RaftEvent::Truncate { from } => {
                self.log.split_off(&from);
                self.persisted = self.persisted.min(from.saturating_sub(1));
            }
            RaftEvent::Persisted { last_index, .. } => {
                self.persisted = self.persisted.max(last_index)
            }
            RaftEvent::Commit { index } => self.commit = self.commit.max(Some(index)),
            RaftEvent::Apply { index, .. } => self.applied = Some(index),
            RaftEvent::SnapshotInstalled { index, term, .. } => {
                self.log = term.map(|term| (index, term)).into_iter().collect();
                self.commit = self.commit.max(Some(index));
                self.applied = Some(index);
            }
            RaftEvent::Conf { index, voters, outgoing, learners } => {
                self.configuration = Some((index, [voters, outgoing, learners]));
            }
            _ => {}
        }
    }

    fn last(&self) -> Option<(u64, u64)> {
        self.log.last_key_value().map(|(index, term)| (*index, *term))
    }

    fn is_leader(&self) -> bool {
        self.role == Some(Role::Leader)
    }
}

/// A message, as of the event that sent or delivered it.
#[derive(Clone, Copy, Debug)]
struct Message {
    from: NodeId,
    to: NodeId,
    fields: MessageSummary,

    at: u64,
}

fn raft(event: &Event) -> Option<(NodeId, RaftEvent)> {
    if let EventKind::Raft { node, raft_event } = event.kind {
        Some((node, raft_event))
    } else {
        None
    }
}

/// Returns the index, digest and node of the state that `event` reports.
fn state(event: &Event) -> Option<(u64, u64, NodeId)> {
    let (node, raft_event) = raft(event)?;
    let (index, digest) = match raft_event {
        RaftEvent::Apply { index, digest, .. }
        | RaftEvent::SnapshotTaken { index, digest, .. }
        | RaftEvent::SnapshotInstalled { index, digest, .. }
        | RaftEvent::Recovered { snapshot_index: index, snapshot_digest: digest, .. } => {
            (index, digest)
        }
        _ => return None,
    };
    Some((index, digest.filter(|_| index > 0)?, node))
}

/// The context for verifying one fact against a trace.
///
/// Each method handles one group of related claims. It returns `Some(true)` only if the claim
/// belongs to that group and is true.
struct Check<'a> {
    events: &'a [Event],
    end: u64,
    step: &'a Event,
    node: NodeId,
    fact: &'a Fact,
}

impl<'a> Check<'a> {
    fn before(&self, seq: u64) -> std::slice::Iter<'a, Event> {
        self.events[..seq as usize].iter()
    }

    fn evidence(&self) -> impl Iterator<Item = &'a Event> {
        self.fact.evidence.iter().map(|seq| &self.events[*seq as usize])
    }

    fn model(&self, node: NodeId, before: u64) -> Node {
        let mut model = Node::default();
        for event in self.before(before) {
            match event.kind {
                EventKind::Raft { node: at, raft_event } if at == node => model.observe(raft_event),
                EventKind::Role { node: at, role, term } if at == node => {
                    model.role = Some(role);
                    model.term = term;
                }
                EventKind::Start { node: at, .. } if at == node => {
                    model = Node { is_up: true, ..Node::default() };
                }

                ref kind if kind.terminates_node() && kind.subject().node == Some(node) => {
                    model.is_up = false
                }
                _ => {}
            }
        }
        model
    }

    /// Returns the methods that the node was inside at the event `seq`.
    fn open_methods(&self, seq: u64) -> Vec<String> {
        let mut open = Vec::new();
        for event in self.before(seq).filter(|event| event.kind.subject().node == Some(self.node)) {
            match &event.kind {
                EventKind::Start { .. } => open.clear(),
                EventKind::StorageCall { method, .. } => open.push(method.to_string()),
                EventKind::StorageReturn { method, .. } => {
                    if let Some(position) = open.iter().position(|name| name == method) {
                        open.remove(position);
                    }
                }
                _ => {}
            }
        }
        open
    }

    /// Returns `true` if the last of the `methods` succeeded at the time of the step.
    fn has_succeeded(&self, methods: &[String]) -> bool {
        self.evidence().any(|event| {
            matches!(&event.kind, EventKind::StorageReturn { node, method, succeeded }
                if *node == self.node && *succeeded && event.at == self.step.at
                    && methods.last().is_some_and(|last| last == method))
        })
    }

    fn storage_call(&self) -> Option<bool> {
        let step = self.step;
        Some(match &self.fact.claim {
            Claim::SucceededAfterError { methods, .. } => {
                let failure = self.evidence().find(|event| {
                    matches!(
                        event.kind,
                        EventKind::Disk { error: Some(_), .. } | EventKind::DiskFault { .. }
                    )
                })?;
                self.open_methods(failure.seq) == methods.0 && self.has_succeeded(&methods.0)
            }
            Claim::ChangedInside { methods, path } => {
                matches!(&step.kind, EventKind::Disk { path: file, .. } if **file == **path)
                    && self.open_methods(step.seq) == methods.0
            }
            _ => return None,
        })
    }

    fn message(&self, event: &Event) -> Option<Message> {
        let sent = if event.kind.name() == "msg.send" {
            event
        } else {
            self.events.get(event.cause as usize)?
        };
        let EventKind::Send { message, summary, .. } = &sent.kind else { return None };
        Some(Message { from: message.from, to: message.to, fields: *summary, at: event.at })
    }

    fn sent(&self, from: NodeId, before: u64) -> impl Iterator<Item = Message> {
        let sends =
            self.before(before).filter(|event| matches!(event.kind, EventKind::Send { .. }));
        sends.filter_map(|event| self.message(event)).filter(move |message| message.from == from)
    }

    fn data_flow(&self) -> Option<bool> {
        Some(match &self.fact.claim {
            Claim::AlteredValue { kept, sent, .. } => {
                let EventKind::Invoke { op, .. } = &self.evidence().next()?.kind else {
                    return None;
                };
                let EventKind::Return { outcome, .. } = &self.evidence().last()?.kind else {
                    return None;
                };
                let Outcome::Ok { output: Output::Value(Some(read)), .. } = &**outcome else {
                    return None;
                };
                let value = op.value()?;
                value.len() == *sent
                    && read.starts_with(&value[..*kept])
                    && !read.starts_with(&value[..=*kept])
            }
            Claim::ValueOfOtherKey { op, write } => {
                let [read, write] = [op, write].map(|wanted| {
                    self.events.iter().find_map(|event| match &event.kind {
                        EventKind::Invoke { id, op } if id == wanted => Some(op),
                        _ => None,
                    })
                });
                let EventKind::Return { outcome, .. } = &self.evidence().last()?.kind else {
                    return None;
                };
                let Outcome::Ok { output, .. } = &**outcome else { return None };
                read?.key() != write?.key() && *output == Output::Value(write?.value().cloned())
            }
            _ => return None,
        })
    }

    fn context(&self) -> Option<bool> {
        Some(match &self.fact.claim {
            Claim::Happened {} => true,
            Claim::LastProgress {} => ["op.ok", "raft.commit", "raft.apply", "raft.snap-installed"]
                .contains(&self.step.kind.name()),
            Claim::EarlierViolation { signature, message } => {
                self.events.iter().filter_map(|event| event.kind.violation()).any(|found| {
                    (&found.signature.to_string(), &found.message) == (signature, message)
                        && found.core.last() == Some(&self.step.seq)
                })
            }
            &(Claim::Repeated { count } | Claim::Recurs { count }) => {
                let key = |event: &Event| {
                    let subject = event.kind.subject();
                    let link = subject.message.map(|message| (message.from, message.to));
                    (
                        event.kind.name(),
                        subject.node,
                        link,
                        event.kind.message_label().map(str::to_owned),
                    )
                };
                let period = self.fact.evidence[0] as usize..=*self.fact.evidence.last()? as usize;
                self.events[period].iter().filter(|event| key(event) == key(self.step)).count()
                    >= count
            }
            Claim::StateAtReply { at, .. } if at.0 != self.step.at => false,
            Claim::State { state } | Claim::StateAtReply { state, .. } => {
                let model = self.model(self.node, self.step.seq + 1);
                let matches = |shown: Option<u64>, actual: Option<u64>| {
                    shown.is_none_or(|shown| shown == actual.unwrap_or(0))
                };
                let members = state
                    .members
                    .map(|used| (used.index, [used.voters, used.outgoing, used.learners]));
                state.up == model.is_up
                    && state
                        .role
                        .is_none_or(|role| role == model.role.unwrap_or(Role::Follower).name())
                    && (members.is_none() || members == model.configuration)
                    && matches(state.term, model.term)
                    && matches(state.commit, model.commit)
                    && matches(state.applied, model.applied)
                    && state.last.is_none_or(|last| last.1 == 0 || Some(last) == model.last())
            }
            _ => false,
        })
    }

    fn divergence(&self) -> Option<bool> {
        let reports = || self.events.iter().filter_map(state);
        // Checks that `index` is the first conflict, and that `others` reported another state.
        let first_conflict = |index, others: NodeSet| {
            let (_, step_digest, _) = state(self.step).filter(|(at, ..)| *at == index)?;
            let mut groups: BTreeMap<(u64, u64), NodeSet> = BTreeMap::new();
            for (index, digest, node) in reports().filter(|report| report.0 <= index) {
                groups.entry((index, digest)).or_default().insert(node);
            }
            let lower: Vec<u64> = groups.keys().map(|key| key.0).filter(|at| *at < index).collect();
            let is_first = lower.len() == lower.iter().collect::<BTreeSet<_>>().len();
            let differ = groups.iter().any(|(key, nodes)| {
                key.0 == index
                    && key.1 != step_digest
                    && nodes.difference(groups[&(index, step_digest)]) == others
            });
            (is_first && differ).then(|| groups[&(index, step_digest)])
        };
        Some(match self.fact.claim {
            Claim::StateDiverged { index, minority, majority } => {
                first_conflict(index, majority)? == minority && minority.len() < majority.len()
            }
            Claim::StatesTied { index, others } => {
                first_conflict(index, others)?.len() >= others.len() && !others.is_empty()
            }
            Claim::AppliedOtherEntry { index, others } => {
                let terms =
                    BTreeSet::from_iter(self.evidence().map(|event| event.kind.subject().term));
                first_conflict(index, others).is_some() && terms.len() == 2
            }
            Claim::StateChanged { index } => {
                let (at, digest, node) = state(self.step)?;
                let mut earlier = self.before(self.step.seq).filter_map(state);
                at == index && earlier.any(|old| (old.0, old.2) == (index, node) && old.1 != digest)
            }
            Claim::StateOfOtherIndex { index, other } => {
                let (at, digest, _) = state(self.step)?;
                at == index
                    && other != index
                    && reports().any(|report| (report.0, report.1) == (other, digest))
            }
            Claim::DivergedAfterError { index, .. } => {
                let failed = self.evidence().next()?;
                let EventKind::Disk { node, error: Some(_), .. } = failed.kind else { return None };
                let mut later = self.events[failed.seq as usize..].iter().filter_map(state);
                let (at, digest, _) = later.find(|report| report.2 == self.node)?;
                (node, at) == (self.node, index)
                    && reports().any(|report| report.0 == index && report.1 != digest)
            }
            Claim::DivergedAfterSnapshot { snapshot, index } => {
                let (RaftEvent::SnapshotInstalled { index: restored, .. }
                | RaftEvent::Recovered { snapshot_index: restored, .. }) = raft(self.step)?.1
                else {
                    return None;
                };
                let mut later = self.events[self.step.seq as usize..].iter().filter_map(state);
                let (at, digest, _) = later.find(|report| report.2 == self.node)?;
                (restored, at) == (snapshot, index)
                    && reports().any(|report| report.0 == index && report.1 != digest)
            }
            _ => false,
        })
    }

    /// Checks the claims about a change that is still unsynced in the last event of the evidence.
    fn unsynced(&self) -> Option<bool> {
        let disk = |event: &'a Event| match &event.kind {
            EventKind::Disk { node, act, path, error: None, .. } if *node == self.node => {
                Some((*act, &**path))
            }
            _ => None,
        };
        let change = self.evidence().next()?;
        let stop = self.evidence().last()?;
        let (act, file) = disk(change)?;
        let since = || self.before(stop.seq).skip(change.seq as usize).filter_map(disk);
        // Follow the file through its renames, until it is synced, removed or replaced.
        let mut later = self.before(stop.seq).skip(change.seq as usize);
        let dirty = later.try_fold(file, |name, event| match (disk(event), &event.kind) {
            (Some((_, to)), EventKind::Disk { source: Some(from), .. }) if **from == *name => {
                Some(to)
            }
            (Some((EffectKind::Sync | EffectKind::Remove | EffectKind::Rename, path)), _)
                if path == name =>
            {
                None
            }
            _ => Some(name),
        });
        let is_dirty = |path: &str| {
            matches!(act, EffectKind::Append | EffectKind::Write) && dirty == Some(path)
        };
        let is_name_dirty = |path: &str| {
            let is_parent = |dir: &str| Path::new(path).parent() == Some(Path::new(dir));
            matches!(
                stop.kind,
                EventKind::Crash { how: CrashKind::Power, .. } | EventKind::DiskContents { .. }
            ) && file == path
                && !since().any(|(act, dir)| act == EffectKind::SyncDir && is_parent(dir))
        };
        let holds = match &self.fact.claim {
            Claim::UnsyncedWrite { path } => file == path && is_dirty(path),
            Claim::RecoveredWithoutSync { path } => {
                self.step.kind.name() == "raft.recovered" && file == path && is_dirty(path)
            }
            Claim::RenamedBeforeSync { path } => {
                disk(self.step)? == (EffectKind::Rename, path) && is_dirty(path)
            }
            Claim::UnsyncedName { path } => act != EffectKind::Remove && is_name_dirty(path),

            _ => false,
        };
        Some(holds && change.seq < self.step.seq && self.step.seq < stop.seq)
    }

    fn storage(&self) -> Option<bool> {
        let node = self.node;
        let seq = self.step.seq;
        let disk = |event: &'a Event| match &event.kind {
            EventKind::Disk { node: at, act, path, error, .. } if *at == node => {
                Some((*act, &**path, error.is_none()))
            }
            _ => None,
        };
        let first = self.evidence().next()?;
        let since = || self.before(seq).skip(first.seq as usize).filter_map(disk);
        let is_persisted = self.step.kind.name() == "raft.persisted";
        Some(match &self.fact.claim {
            Claim::PersistedAfterError { path, .. } => {
                is_persisted && since().any(|(_, file, is_ok)| file == path && !is_ok)
            }
            Claim::ReusedAfterFailedSync { path } => {
                self.step.kind.name() == "node.start"
                    && since().any(|operation| operation == (EffectKind::Sync, path, false))
            }
            Claim::PersistedEarly { what } => {
                let change = match raft(first)?.1 {
                    RaftEvent::Role { term, .. } => format!("term {term}"),
                    RaftEvent::Append { index, .. } => format!("entry {index}"),
                    _ => return None,
                };
                let acts =
                    Vec::from_iter(since().filter(|(.., is_ok)| *is_ok).map(|(act, ..)| act));
                let write = acts
                    .iter()
                    .position(|act| [EffectKind::Append, EffectKind::Write].contains(act));
                is_persisted
                    && *what == change
                    && write.is_none_or(|at| !acts[at..].contains(&EffectKind::Sync))
            }
            Claim::DiskDamaged { fault } => {
                matches!(first.kind, EventKind::DiskFault { node: at, what, .. } if (at, what.name()) == (node, *fault))
                    && first.seq < seq
            }
            Claim::FinalPowerFailure { at } => {
                (&self.step.kind, self.step.at)
                    == (&EventKind::Phase { name: Phase::DurabilityCheck }, at.0)
            }
            _ => false,
        })
    }

    /// Returns the event in which an operation succeeded, and the log index at which it took
    /// effect.
    fn success(&self, op: OpId) -> Option<(&'a Event, u64)> {
        self.events.iter().find_map(|event| match &event.kind {
            EventKind::Return { id, outcome, .. } if *id == op => match **outcome {
                Outcome::Ok { index, .. } => Some((event, index)),
                _ => None,
            },
            _ => None,
        })
    }

    fn operation(&self) -> Option<bool> {
        let is_reply = |op| matches!(self.step.kind, EventKind::Reply { request, result: ReplyKind::Ok, .. } if OpId::from_request_id(request) == op);
        Some(match self.fact.claim {
            Claim::AnsweredBeforeCommit { op, index } => {
                let commits =
                    self.before(self.step.seq).filter_map(raft).filter_map(|(_, raft_event)| {
                        match raft_event {
                            RaftEvent::Commit { index } => Some(index),
                            _ => None,
                        }
                    });
                is_reply(op) && self.success(op)?.1 == index && commits.max()? < index
            }
            Claim::AnsweredImmediately { op } => {
                let attempt = self.events.get(self.step.cause as usize)?;
                is_reply(op)
                    && matches!(attempt.kind, EventKind::Attempt { id, to, .. } if (id, to) == (op, self.node))
            }
            Claim::ReadMissedWrite { op, index, write, written } => {
                let invoked =
                    self.events.iter().find(|event| event.kind.subject().op == Some(op))?;
                let (returned, at) = self.success(write)?;
                self.step.kind.subject().op == Some(op)
                    && (self.success(op)?.1, at) == (index, written)
                    && (index < written && returned.seq < invoked.seq)
            }
            _ => false,
        })
    }

    /// Checks the claims about the state of the disks when a write was acknowledged.
    fn acknowledgment(&self) -> Option<bool> {
        let EventKind::Reply { request, result: ReplyKind::Ok, .. } = self.step.kind else {
            return None;
        };
        let acknowledged = OpId::from_request_id(request);
        let first = self.evidence().next()?;
        let crash = self.evidence().last()?;
        let since_first = |end: u64| self.before(end).skip(first.seq as usize);
        let is_write = |event: &Event| ["disk.append", "disk.write"].contains(&event.kind.name());
        let is_failed_sync = |event: &Event, writer: NodeId, path: &str| {
            matches!(&event.kind,
                EventKind::Disk { node, act: EffectKind::Sync, path: file, error: Some(_), .. }
                    if (*node, &**file) == (writer, path))
        };
        let has_sync_failed = |writer: NodeId, path: &str| {
            since_first(self.step.seq).any(|event| is_failed_sync(event, writer, path))
        };
        let is_sync_started = |writer: NodeId, path: &str| {
            let is_on_file = |name: &str, event: &Event| match &event.kind {
                EventKind::Disk { node, path: file, error: None, .. }
                | EventKind::SyncStart { node, path: file } => {
                    (event.kind.name(), *node, &**file) == (name, writer, path)
                }
                _ => false,
            };
            // A sync that began before the write doesn't cover it.
            let began_earlier = |sync: &Event| {
                let cause = self.events.get(sync.cause as usize);
                cause.is_some_and(|start| {
                    start.seq < first.seq && is_on_file("disk.sync-start", start)
                })
            };
            let is_lost = is_write(first)
                && is_on_file(first.kind.name(), first)
                && matches!(crash.kind, EventKind::Crash { node, how: CrashKind::Power, .. } if node == writer)
                && !since_first(crash.seq)
                    .take_while(|event| !is_failed_sync(event, writer, path))
                    .any(|event| is_on_file("disk.sync", event) && !began_earlier(event));
            is_lost.then(|| {
                since_first(self.step.seq).any(|event| is_on_file("disk.sync-start", event))
            })
        };
        Some(match &self.fact.claim {
            Claim::AnsweredDuringSync { op, writer, path } => {
                *op == acknowledged
                    && is_sync_started(*writer, path)?
                    && !has_sync_failed(*writer, path)
            }
            Claim::AnsweredAfterFailedSync { op, writer, path } => {
                *op == acknowledged
                    && is_sync_started(*writer, path).is_some()
                    && has_sync_failed(*writer, path)
            }
            Claim::AnsweredWithoutSync { op, writer, path } => {
                *op == acknowledged && !is_sync_started(*writer, path)?
            }
            &Claim::ReadBeforeApplying { op, applied, write, written } => {
                op == acknowledged
                    && self.model(self.node, self.step.seq).applied.unwrap_or(0) == applied
                    && self.success(write)?.1 == written
                    && applied < written
            }
            _ => false,
        })
    }

    fn server(&self) -> Option<bool> {
        let first = self.evidence().next()?;
        Some(match &self.fact.claim {
            Claim::ReadDamage { path, at } => {
                matches!(&self.step.kind, EventKind::DamageRead { path: file, .. } if **file == **path)
                    && matches!(&first.kind, EventKind::DiskFault { node, what, .. } if (*node, what.name()) == (self.node, "bit-rot"))
                    && first.at == at.0
            }
            Claim::StoredInTime { op, nodes, path } => {
                let reply = self.evidence().last()?;
                let has_synced = |node| {
                    let on_node = self
                        .before(reply.seq)
                        .filter(|event| event.kind.subject().node == Some(node));
                    let mut later = on_node.skip_while(|event| !has_value(event, *op));
                    later.any(|event| event.kind.name() == "disk.sync")
                };
                reply.kind.subject().op == Some(*op)
                    && matches!(&first.kind, EventKind::Disk { path: file, .. } if **file == **path)
                    && has_value(first, *op)
                    && nodes.iter().all(has_synced)
            }
            Claim::RestartFailed { at } => {
                // Every later readiness must be followed by a stop within a second.
                let mut ready_at = None;
                let mut longest = 0;
                for event in self.before(self.end + 1).skip(self.step.seq as usize) {
                    if event.kind == (EventKind::Ready { node: self.node }) {
                        ready_at.get_or_insert(event.at);
                    } else if event.kind.terminates_node()
                        && event.kind.subject().node == Some(self.node)
                        && let Some(since) = ready_at.take()
                    {
                        longest = longest.max(event.at - since);
                    }
                }
                (self.step.kind.terminates_node() && self.step.at == at.0)
                    && (ready_at.is_none() && longest < 1_000_000_000)
            }
            &Claim::ServedAsOldLeader { op, leader, at } => {
                let model = self.model(self.node, self.step.seq);
                let theirs = self.model(leader, first.seq + 1);
                self.step.kind.subject().op == Some(op)
                    && (model.is_leader() && theirs.is_leader() && first.at == at.0)
                    && (model.term.is_none() || model.term < theirs.term)
            }
            _ => false,
        })
    }

    /// Checks the claims about the history of a log entry.
    fn entry(&self) -> Option<bool> {
        let model = self.model(self.node, self.step.seq);
        let appends = |index| {
            self.evidence().filter_map(move |event| match raft(event)?.1 {
                RaftEvent::Append { index: at, term, digest, .. } if at == index => {
                    Some((term, digest))
                }
                _ => None,
            })
        };
        Some(match self.fact.claim {
            Claim::AcknowledgedUnstored { to, index, term: RaftTerm(term) } => {
                let message = self.message(self.step)?;
                (message.to, message.fields.reject) == (to, Some(false))
                    && message.fields.index? >= index
                    && (model.log.get(&index) != Some(&term) || model.persisted < index)
            }
            Claim::SentBeforeStoring { to, index } => {
                self.message(self.step)?.to == to
                    && (model.log.contains_key(&index) && model.persisted < index)
            }
            Claim::SentBeforeVoting { to, term: RaftTerm(term) } => {
                let is_the_vote = |(node, event)| {
                    matches!(event, RaftEvent::Persisted { term: saved, vote, .. }
                        if (node, saved, vote) == (self.node, term, to))
                };
                self.message(self.step)?.to == to
                    && !self.before(self.step.seq).filter_map(raft).any(is_the_vote)
            }
            Claim::AcceptedMismatch { index, own: RaftTerm(own), theirs: RaftTerm(theirs) } => {
                let send = self.evidence().find(|event| event.kind.name() == "msg.send")?;
                let fields = self.message(send)?.fields;
                (fields.index, fields.log_term) == (Some(index), Some(theirs))
                    && (model.log.get(&index) == Some(&own) && own != theirs)
            }
            Claim::AnsweredAfterReplacing { op, index, term: RaftTerm(term) } => {
                self.step.kind.subject().op == Some(op)
                    && appends(index).next()?.0 != term
                    && appends(index).last()?.0 == term
            }
            _ => return None,
        })
    }

    fn stalled_exchange(&self) -> Option<bool> {
        use MessageKind::{Append, Snapshot};
        let node = self.node;
        let end = self.end;
        let sent = |to, DisplayTime(since)| {
            let sent =
                self.sent(node, end).filter(move |message| message.to == to && message.at > since);
            sent.map(|message| message.fields)
        };
        let last = |node| Some(self.model(node, end).last()?.0);
        let is_data = |message: &Message| !matches!(message.fields.label(), "TcpAck" | "TcpWindow");
        let is_unanswered = |peer: Option<NodeId>, count| {
            let later = self
                .before(end)
                .skip(self.step.seq as usize)
                .filter(|event| event.kind.subject().node == Some(node));
            let messages =
                later.filter(|event| ["msg.send", "msg.recv"].contains(&event.kind.name()));
            let messages = messages.filter_map(|event| self.message(event)).filter(is_data);
            let messages = messages.filter(|message| {
                peer.is_none_or(|peer| [message.from, message.to].contains(&peer))
            });
            let messages = Vec::from_iter(messages);
            messages.len() == count && messages.iter().all(|message| message.to == node)
        };
        Some(match self.fact.claim {
            Claim::Ignored { from, count, since } => {
                since.0 == self.step.at && is_unanswered(Some(from), count)
            }
            Claim::Silent { count, since } => since.0 == self.step.at && is_unanswered(None, count),
            Claim::NotReplicating { to, own: ours, theirs, since } => {
                let has_data = |sent: MessageSummary| {
                    sent.kind == Snapshot || sent.kind == Append && sent.entries != Some(0)
                };
                self.model(node, end).is_leader()
                    && (last(node)?, last(to)?) == (ours, theirs)
                    && !sent(to, since).any(has_data)
            }
            _ => false,
        })
    }

    fn stalled_node(&self) -> Option<bool> {
        let node = self.node;
        let end = self.end;
        let final_model = || self.model(node, end);
        Some(match self.fact.claim {
            Claim::TimedOut { timeout, .. } => {
                let op = self.step.kind.subject().op;
                let deadline = self.events.get(self.step.cause as usize)?.at + timeout.0;
                let later = self.events[self.step.seq as usize..].iter();
                let mut in_time = later.take_while(|event| event.at < deadline);
                !in_time
                    .any(|event| event.kind.name() == "op.reply" && event.kind.subject().op == op)
            }
            Claim::NotCommitting { index, commit, copies } => {
                let model = final_model();
                let term = model.log.get(&index)?;
                let (_, [voters, outgoing, _]) = model.configuration?;
                let is_majority =
                    |of: NodeSet| of.is_empty() || 2 * of.intersection(copies).len() > of.len();
                let holds =
                    |other: Node| other.log.get(&index) == Some(term) && other.persisted >= index;
                (model.is_leader() && model.commit? == commit && commit < index)
                    && (is_majority(voters) && is_majority(outgoing))
                    && copies.iter().all(|other| holds(self.model(other, end)))
            }
            Claim::StayedJoint { index } => {
                let (at, [_, outgoing, _]) = final_model().configuration?;
                final_model().is_leader() && at == Some(index) && !outgoing.is_empty()
            }
            _ => false,
        })
    }
}

/// Returns `true` if `event` is a successful disk write that contains the value of `op`.
fn has_value(event: &Event, op: OpId) -> bool {
    matches!(&event.kind, EventKind::Disk { values, error: None, .. } if values.contains(&op))
}
