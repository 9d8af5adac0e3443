//! Explains why a run failed, using only facts that the trace proves.
//!
//! [`explain_failure`] returns an [`Explanation`] of a violation, or of an event, fault, node,
//! message, log entry or operation. An explanation consists of [`Fact`]s. Each fact has a typed
//! [`Claim`], from which its text is rendered, and cites the events that prove it.
//!
//! The analysis depends on the kinds of event that a violation cites, not on the check that
//! reported it, so a new check needs no support here. It follows each cited event back to the
//! events that justify it: from a commit to the acknowledgments, from an election to the votes, and
//! from a log entry to the message that carried it. The result is a *backward slice* (Weiser,
//! *Program Slicing*, 1981). Every step in the slice is checked against Raft's rules for a single
//! node, and a step that breaks a rule becomes a *finding*. For example, a commit without a durable
//! quorum leads back to an acknowledgment, which the follower may have sent before its fsync.
//!
//! An explanation claims that something didn't happen only if the system under test reports that
//! kind of event. The analysis always terminates, even if the trace is corrupt.

mod divergence;
mod explanation;
mod fact;
mod index;
mod operations;
mod rules;
mod stall;
mod storage;
mod target;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use squall_history::OpId;
use squall_history::linearizability::AnomalyKind;
use squall_system::{EntryKind, NodeId, NodeSet, RaftEvent};
use squall_trace::violation::{ViolationKind, strip_signature_location};
use squall_trace::{Event, EventKind, Phase, Violation, text};

pub use explanation::{DEFAULT_MAX_ROWS, Explanation, ExplanationSection};
pub use fact::{Claim, DisplayTime, EntryPosition, Fact, NodeView, ReportedConfiguration};
use index::{SentMessage, Topic, TraceIndex, actor_of, node_of, node_set, raft};
use stall::Stall;
pub use target::ExplainTarget;

/// The maximum number of events to collect when tracing dependencies backward from a violation.
const MAX_SLICE: usize = 200;

/// The maximum number of dependency links to follow backward from the events being explained.
const MAX_DEPTH: usize = 5;

/// The maximum number of events in a section of an explanation. The same limit applies to the
/// number of operations examined.
const MAX_EVENTS: usize = 40;

/// The maximum number of findings in an explanation. The same limit applies to the number of faults
/// listed.
const MAX_FINDINGS: usize = 4;

/// The number of events before a violation to check for broken Raft rules, if tracing its
/// dependencies finds no cause.
const RECENT_EVENTS: usize = 2_000;

/// Explains `target` using the events of a run.
///
/// # Errors
///
/// Returns an error message if `target` doesn't occur in `events`.
pub fn explain_failure(events: &[Event], target: &ExplainTarget) -> Result<Explanation, String> {
    let trace = TraceIndex::new(events);
    let mut builder = Builder { trace: &trace, explanation: Explanation::default() };
    match target {
        ExplainTarget::Violation(signature) => {
            let (event, violation) = find_violation(events, signature.as_deref())?;
            builder.explain_violation(event, violation);
        }
        _ => builder
            .explain_item(target)
            .ok_or_else(|| format!("`{target}` does not occur in the trace"))?,
    }
    Ok(builder.finish())
}

/// Returns the violation with the given signature, and the event that reported it.
///
/// If `signature` is `None`, returns the violation that occurred first.
fn find_violation<'a>(
    events: &'a [Event],
    signature: Option<&str>,
) -> Result<(&'a Event, &'a Violation), String> {
    let all = || events.iter().filter_map(|event| Some((event, event.kind.violation()?)));
    let Some(signature) = signature else {
        // The evidence for a stall is from its start, so use the time of the report instead.
        let first = all().min_by_key(|(event, found)| match found.core.last() {
            Some(last) if !is_stall(found) => *last,
            _ => event.seq,
        });
        return first.ok_or_else(|| "the trace contains no violation".to_owned());
    };
    let is_wanted =
        |whole: String| whole == signature || strip_signature_location(&whole) == signature;
    all().find(|(_, found)| is_wanted(found.signature())).ok_or_else(|| {
        let names: BTreeSet<String> = all().map(|(_, found)| found.signature()).collect();
        let names: Vec<String> = names.into_iter().collect();
        format!("the trace has no violation `{signature}`; it contains: {}", names.join(", "))
    })
}

/// Returns `true` if `violation` is a liveness failure.
fn is_stall(violation: &Violation) -> bool {
    ["liveness", "availability", "recovery"].contains(&&*violation.check)
}

/// Assembles an [`Explanation`] section by section.
struct Builder<'t, 'a> {
    trace: &'t TraceIndex<'a>,
    explanation: Explanation,
}

impl<'a> Builder<'_, 'a> {
    /// Explains `violation`, which was reported in `event`.
    fn explain_violation(&mut self, event: &'a Event, violation: &Violation) {
        let (trace, liveness) = (self.trace, squall_checker::liveness::Liveness::CHECK);
        let check =
            squall_checker::checks().chain([liveness]).find(|check| check.name == violation.check);
        self.explanation.about = text::describe_event(&event.kind);
        self.explanation.is_violation = true;
        self.explanation.property = check.map(|check| check.about);
        let cited: Vec<&Event> =
            violation.core.iter().filter_map(|seq| trace.event(*seq)).collect();
        let ops = &violation.ops[violation.ops.len().saturating_sub(MAX_EVENTS)..];
        // Treat a violation of an unknown check as a stall if time passed after its last cited
        // event, because the check was then waiting for something to happen.
        let is_overdue = check.is_none() && cited.last().is_none_or(|last| last.at < violation.at);
        if (&*violation.check, &*violation.kind) == ("liveness", "backlog") {
            // The trace doesn't record a node's internal queues and tables, so no event can explain
            // why one of them exceeded its limit.
            self.conclude(Vec::new(), node_set(violation.nodes.iter().copied()), event);
        } else if is_overdue || is_stall(violation) {
            let reached = trace.until(event.seq).iter().find(|later| later.at > violation.at);
            self.explain_stall(
                &cited,
                ops,
                node_set(violation.nodes.iter().copied()),
                reached.unwrap_or(event),
            );
        } else if violation.check == AnomalyKind::CHECK.name {
            let facts = cited.iter().copied().map(Fact::event).collect();
            self.section(ExplanationSection::OPERATIONS, facts);
            // Later events only reveal that the operation at fault was wrong.
            let blamed =
                cited.iter().rposition(|event| event.kind.subject().op.as_ref() == ops.last());
            self.explain_steps(blamed.map_or(&cited[..], |blamed| &cited[..=blamed]), ops);
        } else {
            self.list(ExplanationSection::CITED, cited.iter().copied());
            // A missing response is noticed only in a later step, which is not at fault.
            let request = cited.iter().position(|event| event.kind.name() == "msg.recv");
            let cited = match request.filter(|_| violation.kind == "request-ignored") {
                Some(request) => &cited[..=request],
                None => &cited[..],
            };
            let served = cited.last().and_then(|last| last.kind.subject().op);
            self.explain_steps(cited, if ops.is_empty() { served.as_slice() } else { ops });
        }
    }

    /// Explains an item other than a violation. Returns `None` if it doesn't occur in the trace.
    fn explain_item(&mut self, target: &ExplainTarget) -> Option<()> {
        let trace = self.trace;
        let matching = |is_wanted: &dyn Fn(&Event) -> bool| -> Vec<&'a Event> {
            trace.events.iter().filter(|event| is_wanted(event)).collect()
        };
        self.explanation.about = format!("The events that involve {target}");
        let mut ops = Vec::new();
        let events = match *target {
            ExplainTarget::Violation(_) => return None,
            ExplainTarget::Event(seq) => {
                let event = trace.event(seq)?;
                if let Some(violation) = event.kind.violation() {
                    self.explain_violation(event, violation);
                    return Some(());
                }
                self.explanation.about = text::format_event_line(event);
                self.list("Effects", matching(&|effect| effect.cause == seq));
                self.explain_steps(&[event], &[]);
                return Some(());
            }
            ExplainTarget::Fault(fault) => {
                let effects = matching(&|event| event.kind.subject().fault == Some(fault));
                let groups = stall::group(effects.iter().copied());
                self.section(
                    "Effects",
                    groups.iter().filter_map(|events| stall::repeated(events)).collect(),
                );
                return effects.first().map(drop);
            }
            ExplainTarget::Node(node) => {
                let events = [Topic::Process, Topic::Role]
                    .map(|topic| trace.history(node, topic, 0..u64::MAX));
                sorted(events.into_iter().flatten())
            }
            ExplainTarget::Message(id) => {
                matching(&|event| event.kind.subject().message == Some(id))
            }
            ExplainTarget::Entry(node, index) => entry_events(trace, node, index),
            ExplainTarget::Operation(op) => {
                ops.push(op);
                operations::events(trace, op)
            }
        };
        let last = *events.last()?;
        self.list("History", events);
        if let ExplainTarget::Message(_) = target {
            self.list("Effects", matching(&|event| event.cause == last.seq));
        }
        self.explain_steps(&[last], &ops);
        Some(())
    }

    /// Explains what led to the events in `cited` and the operations in `ops`.
    fn explain_steps(&mut self, cited: &[&'a Event], ops: &[OpId]) {
        let trace = self.trace;
        let has_actor =
            |event: &&&Event| node_of(event).is_some() || event.kind.subject().op.is_some();
        let Some(&last) = cited.iter().rfind(has_actor).or(cited.last()) else { return };
        let chain = causal_chain(trace, last);
        let responders = cited.iter().copied().filter_map(actor_of);
        let nodes =
            node_set(responders.chain(chain.iter().rev().take(4).copied().filter_map(node_of)));
        let recoveries = nodes.iter().filter_map(|node| {
            let first = trace.current(node, Topic::Other, last.seq.saturating_add(1));
            first.take(2).find(|event| matches!(raft(event), Some(RaftEvent::Recovered { .. })))
        });
        let recoveries: Vec<&Event> = recoveries.collect();
        let mut facts: Vec<Fact> =
            divergence::explain_log_divergence(trace, cited).into_iter().collect();
        facts.extend(divergence::explain_configuration_divergence(trace, cited));
        facts.extend(divergence::explain_state_divergence(trace, last.seq).into_iter().flatten());
        // If the final power failure lost several writes, examine only the first.
        let ops = if matches!(last.kind, EventKind::DiskContents { .. }) {
            &ops[..ops.len().min(1)]
        } else {
            ops
        };
        facts.extend(operations::examine(trace, ops));
        facts.extend(operations::unfinished_change(trace, last));
        facts.extend(rules::not_retransmitted(trace, cited[0], last));
        // A recovery is relevant if it breaks a rule, for example by losing data, or if it lies
        // between two cited events of the same node.
        let is_spanned = |recovery: &Event| {
            let own = || cited.iter().filter(|event| node_of(event) == node_of(recovery));
            own().any(|event| event.seq < recovery.seq)
                && own().any(|event| event.seq >= recovery.seq)
        };
        let is_relevant =
            |recovery: &&Event| is_spanned(recovery) || rules::check(trace, recovery).is_some();
        let recoveries: Vec<&Event> = recoveries.into_iter().filter(is_relevant).collect();
        let steps = facts.iter().filter_map(|fact| trace.event(fact.step));
        let roots =
            cited.iter().chain(chain.iter().rev().take(3)).chain(&recoveries).copied().chain(steps);
        let mut broken: Vec<Fact> =
            backward_slice(trace, roots).filter_map(|event| rules::check(trace, event)).collect();
        deduplicate(&mut broken);
        broken.sort_by_key(|fact| fact.step);
        facts.splice(0..0, broken);
        if chain.len() > 1 {
            self.list(ExplanationSection::CHAIN, chain.iter().copied());
        }
        let related = cited
            .iter()
            .rev()
            .take(MAX_FINDINGS)
            .flat_map(|event| rules::dependencies(trace, event));
        let is_new = |event: &&Event| !cited.contains(event) && !chain.contains(event);
        self.list("Related earlier events", sorted(related.filter(is_new)));
        self.explain_recovery(&mut facts, cited, &recoveries, last);
        if facts.is_empty() {
            facts.extend(storage::ignored_error(trace, last));
        }
        let blamed = facts.first().filter(|fact| fact.step != last.seq);
        self.list_preceding(blamed.and_then(|fact| trace.event(fact.step)).unwrap_or(last));
        if self.explanation.is_violation {
            let retried = ops.iter().filter_map(|op| operations::proposed_repeatedly(trace, *op));
            let before = facts.is_empty().then_some(last.seq);
            self.list_irregularities(retried.take(2).collect(), before);
            facts.extend(first_sign(trace, cited, last).filter(|_| before.is_some()));
        }
        self.conclude(facts, nodes, last);
    }

    /// Adds sections that list the last inputs and state changes at a node before its event `last`.
    fn list_preceding(&mut self, last: &'a Event) {
        let (trace, Some(node)) = (self.trace, actor_of(last)) else { return };
        let own =
            || trace.until(last.seq).iter().rev().filter(|event| node_of(event) == Some(node));
        let recent = own().filter(|event| {
            raft(event).is_some()
                || matches!(event.kind, EventKind::Receive { .. } | EventKind::Request { .. })
        });
        self.list("Preceding events at the same node", sorted(recent.take(DEFAULT_MAX_ROWS)));
        let term = trace.term(node, last.seq).map(|(term, _)| term);
        let changes = own().filter_map(|event| match raft(event) {
            Some(RaftEvent::Append { kind, .. }) => (kind == EntryKind::Conf).then_some(event),
            Some(RaftEvent::Role { .. } | RaftEvent::Conf { .. }) => Some(event),
            Some(RaftEvent::Transfer { .. } | RaftEvent::TransferEnded { .. }) => Some(event),
            _ if storage::is_storage_milestone(event) => Some(event),
            _ if matches!(event.kind, EventKind::Disk { error: Some(_), .. }) => Some(event),
            _ if matches!(event.kind, EventKind::Receive { .. }) => {
                let message = SentMessage::of(trace.cause(event)?)?;
                (message.fields.term? > term? && message.fields.reject == Some(true))
                    .then_some(message.sent)
            }
            _ => None,
        });
        self.list(ExplanationSection::CHANGES, sorted(changes.take(MAX_FINDINGS)));
    }

    /// Looks for a node that failed to recover or recovered incompletely. Adds the storage bugs
    /// that may explain this to `facts`, and adds a section with the node's last disk operations.
    fn explain_recovery(
        &mut self,
        facts: &mut Vec<Fact>,
        cited: &[&'a Event],
        recoveries: &[&'a Event],
        last: &'a Event,
    ) {
        let trace = self.trace;
        let failed = cited.iter().copied().filter(|event| match &event.kind {
            EventKind::DiskContents { found, .. } => found.refused.is_some(),
            EventKind::Halt { node, .. } | EventKind::Panic { node, .. } => {
                let input = trace.cause(event).map(|input| &input.kind);
                matches!(input, Some(EventKind::Start { incarnation: 1.., .. }))
                    && trace.current(*node, Topic::Sent, event.seq).next().is_none()
            }
            _ => false,
        });
        let mut suspects: Vec<&Event> = failed.collect();
        let failure = suspects.first().map(|failure| Fact::new(failure, Claim::FailedToRecover {}));
        let is_log_incomplete = |event: &&Event| {
            let EventKind::DiskContents { node, found } = &event.kind else { return false };
            let end =
                found.first_index.saturating_add(found.entries.len() as u64).saturating_sub(1);
            let last = trace.last_entry(*node, event.seq);
            found.refused.is_none()
                && last.is_some_and(|(last, _)| last.index > end.max(found.snapshot_index))
        };
        suspects.extend(
            recoveries.iter().copied().chain(cited.iter().copied().filter(is_log_incomplete)),
        );
        let restarts =
            facts.iter().filter(|fact| matches!(fact.claim, Claim::RestartedAfterWrite { .. }));
        suspects.extend(restarts.filter_map(|fact| trace.start(fact.node?, fact.step)));
        if let Some((node, recovery)) =
            suspects.first().and_then(|event| Some((node_of(event)?, *event)))
        {
            // List the storage bug before the failed recovery that it caused.
            let at = facts.iter().position(|fact| fact.step >= recovery.seq).unwrap_or(facts.len());
            facts.splice(at..at, storage::explain_data_loss(trace, node, recovery));
            self.list(ExplanationSection::DISK, storage::storage_events(trace, node, recovery.seq));
        }
        facts.extend(failure);
        let phase = trace
            .until(last.seq)
            .iter()
            .rfind(|event| matches!(event.kind, EventKind::Phase { .. }));
        let phase =
            phase.filter(|event| event.kind == EventKind::Phase { name: Phase::DurabilityCheck });
        if let Some(phase) = phase.filter(|_| self.explanation.is_violation) {
            deduplicate(facts);
            facts.truncate(MAX_FINDINGS - 1);
            facts.push(Fact::new(phase, Claim::FinalPowerFailure { at: DisplayTime(phase.at) }));
        }
    }

    /// Explains why the nodes made no progress between the first `cited` event and `end`.
    fn explain_stall(
        &mut self,
        cited: &[&'a Event],
        ops: &[OpId],
        affected: NodeSet,
        end: &'a Event,
    ) {
        let trace = self.trace;
        let stall = Stall::new(trace, cited.first().map_or(0, |event| event.at), end);
        let mut facts = stall.findings(affected);
        for op in ops.iter().take(1) {
            facts.splice(
                0..0,
                affected.iter().find_map(|node| operations::interrupted(trace, node, *op)),
            );
            if facts.is_empty()
                && let Some((_, leader)) = stall.leader()
            {
                facts.extend(operations::not_serving(trace, leader, *op, end.seq));
            }
            self.list("The waiting operation", operations::events(trace, *op));
        }
        self.section(ExplanationSection::REPEATS, stall.repeats(affected));
        let successes = trace.until(end.seq).iter().rev().filter(|event| {
            matches!(raft(event), Some(RaftEvent::Commit { .. } | RaftEvent::Role { .. }))
        });
        self.list("Last changes of role or commit index", sorted(successes.take(MAX_FINDINGS)));
        let began = cited.first().map_or(end.seq, |event| event.seq);
        self.list_irregularities(Vec::new(), facts.is_empty().then_some(began));
        let nodes = affected.union(node_set(facts.iter().filter_map(|fact| fact.node)));
        self.conclude(facts, if nodes.is_empty() { trace.nodes } else { nodes }, end);
    }

    /// Adds a section of irregularities that may be unrelated to the violation. It lists the steps
    /// that break a Raft rule shortly before the event `before`, if one is given, followed by
    /// `facts`.
    fn list_irregularities(&mut self, facts: Vec<Fact>, before: Option<u64>) {
        let recent = self.trace.until(before.unwrap_or(0)).iter().rev().take(RECENT_EVENTS);
        let mut broken: Vec<Fact> =
            recent.filter_map(|event| rules::check(self.trace, event)).collect();
        deduplicate(&mut broken);
        self.section(
            ExplanationSection::OTHER,
            broken.into_iter().take(MAX_FINDINGS).chain(facts).collect(),
        );
    }

    /// Completes the explanation by adding `findings`, the faults that involve `nodes`, and the
    /// node states at the event `last`.
    fn conclude(&mut self, mut findings: Vec<Fact>, nodes: NodeSet, last: &Event) {
        let trace = self.trace;
        deduplicate(&mut findings);
        findings.truncate(MAX_FINDINGS);
        let nodes = nodes.union(node_set(findings.iter().filter_map(|fact| fact.node)));
        self.explanation.findings = findings;
        let shown = self.explanation.facts().flat_map(|fact| &fact.evidence);
        let fault_of = |event: &Event| event.kind.subject().fault;
        let named: BTreeSet<_> = shown.filter_map(|seq| fault_of(trace.event(*seq)?)).collect();
        let is_related = |event: &&Event| {
            let EventKind::FaultStart { fault, detail, .. } = &event.kind else { return false };
            let is_near = detail.nodes.is_empty() || !detail.nodes.intersection(nodes).is_empty();
            // A fault on the leader affects every node.
            let hit_leader = detail.nodes.iter().any(|node| trace.leads(node, event.seq).is_some());
            is_near || hit_leader || named.contains(fault)
        };
        let mut faults = Vec::from_iter(trace.until(last.seq).iter().rev().filter(is_related));
        faults.sort_by_key(|start| !fault_of(start).is_some_and(|fault| named.contains(&fault)));
        faults.truncate(MAX_FINDINGS);
        let ids: BTreeSet<_> = faults.iter().copied().filter_map(fault_of).collect();
        let ends = trace.until(last.seq).iter().filter(
            |event| matches!(event.kind, EventKind::FaultEnd { fault, .. } if ids.contains(&fault)),
        );
        let damage = nodes
            .iter()
            .filter_map(|node| Some(storage::last_data_loss_fault(trace, node, last.seq)?.1));
        self.list("Recent faults", sorted(faults.into_iter().chain(ends).chain(damage)));
        self.section(
            ExplanationSection::STATES,
            trace.nodes.iter().filter_map(|node| trace.state(node, last.seq)).collect(),
        );
    }

    /// Adds a section that lists the last [`MAX_EVENTS`] of `events`.
    fn list(&mut self, title: &'static str, events: impl IntoIterator<Item = &'a Event>) {
        let mut facts: Vec<Fact> = events.into_iter().map(Fact::event).collect();
        facts.drain(..facts.len().saturating_sub(MAX_EVENTS));
        self.section(title, facts);
    }

    fn section(&mut self, title: &'static str, facts: Vec<Fact>) {
        if !facts.is_empty() {
            self.explanation.sections.push(ExplanationSection { title, facts });
        }
    }

    /// Returns the explanation, with a copy of every event that it cites.
    fn finish(self) -> Explanation {
        let cited = self.explanation.facts().flat_map(|fact| &fact.evidence);
        let cited: Vec<&Event> = cited.filter_map(|seq| self.trace.event(*seq)).collect();
        let recovered = cited.iter().filter(|event| self.trace.is_recovered_entry(event));
        let recovered_entries = recovered.map(|event| event.seq).collect();
        let events = cited.into_iter().map(|event| (event.seq, event.clone())).collect();
        let about = explanation::abbreviate(&self.explanation.about);
        Explanation { about, events, recovered_entries, ..self.explanation }
    }
}

/// Returns a fallback finding for a violation with no known cause. It points to the step `last` and
/// the input that triggered it.
///
/// Returns `None` if the violation is a conflict between several nodes, because either could be to
/// blame.
fn first_sign<'a>(trace: &TraceIndex<'a>, cited: &[&'a Event], last: &'a Event) -> Option<Fact> {
    let node = node_of(last)?;
    let is_local =
        |event: &&Event| node_of(event) == Some(node) || SentMessage::of(event).is_some();
    let input = rules::direct_cause(trace, last);
    let sent = input.and_then(|input| {
        let sent = trace.cause(input).filter(|sent| SentMessage::of(sent).is_some());
        sent.or_else(|| rules::triggering_message(trace, input))
    });
    let role = trace.role(node, last.seq).map(|(_, event)| event);
    let fact = Fact::new(last, Claim::FirstSign {}).citing(cited.iter().copied());
    let fact = fact.citing(rules::dependencies(trace, last));
    (cited.iter().all(is_local) || SentMessage::of(last).is_some())
        .then(|| fact.citing([input, sent, role].into_iter().flatten()))
}

/// Returns the causal chain that ends in `last`, oldest first. Also includes the network events,
/// such as duplications, that affected messages in the chain.
fn causal_chain<'a>(trace: &TraceIndex<'a>, last: &'a Event) -> Vec<&'a Event> {
    let causes = std::iter::successors(Some(last), |event| rules::direct_cause(trace, event))
        .take(MAX_EVENTS);
    // Collapse a client's consecutive attempts into the last one, which reached the node.
    let is_attempt = |event: &Event| matches!(event.kind, EventKind::Attempt { .. });
    let mut causes: Vec<&Event> = causes.collect();
    causes.dedup_by(|earlier, later| is_attempt(earlier) && is_attempt(later));
    sorted(causes.into_iter().flat_map(|event| {
        let tampering = trace.transit(event).filter(|later| {
            matches!(later.kind, EventKind::Duplicate { .. } | EventKind::Corrupt { .. })
                && later.seq < last.seq
        });
        tampering.chain([event])
    }))
}

/// Returns the backward slice of `roots`: those events and their transitive dependencies, in
/// breadth-first order.
fn backward_slice<'a>(
    trace: &TraceIndex<'a>,
    roots: impl Iterator<Item = &'a Event>,
) -> impl Iterator<Item = &'a Event> {
    let (mut queue, mut seen): (VecDeque<_>, _) =
        (roots.map(|root| (root, 0)).collect(), BTreeSet::new());
    let next = move || loop {
        let (event, depth) = queue.pop_front()?;
        if depth <= MAX_DEPTH && seen.insert(event.seq) {
            queue.extend(
                rules::dependencies(trace, event).into_iter().map(|next| (next, depth + 1)),
            );
            return Some(event);
        }
    };
    std::iter::from_fn(next).take(MAX_SLICE)
}

/// Returns the events that appended, removed and applied the entries at `index` in a node's log.
fn entry_events<'a>(trace: &TraceIndex<'a>, node: NodeId, index: u64) -> Vec<&'a Event> {
    let events = [Topic::Log, Topic::Applied].map(|topic| trace.history(node, topic, 0..u64::MAX));
    sorted(events.into_iter().flatten().filter(|event| match raft(event) {
        Some(RaftEvent::Append { index: at, .. } | RaftEvent::Apply { index: at, .. }) => {
            at == index
        }
        Some(RaftEvent::Truncate { from }) => {
            from <= index && trace.entry(node, index, event.seq).is_some()
        }
        Some(RaftEvent::SnapshotInstalled { index: end, .. }) => {
            end >= index
                && trace.applied(node, event.seq).is_none_or(|(applied, _)| applied < index)
        }
        _ => false,
    }))
}

/// Returns `events` sorted by sequence number, without duplicates.
fn sorted<'a>(events: impl Iterator<Item = &'a Event>) -> Vec<&'a Event> {
    events.map(|event| (event.seq, event)).collect::<BTreeMap<_, _>>().into_values().collect()
}

/// Removes duplicate facts, keeping only the first one for each kind of claim.
fn deduplicate(facts: &mut Vec<Fact>) {
    let mut seen = BTreeSet::new();
    facts.retain(|fact| seen.insert(fact.claim.name()));
}
