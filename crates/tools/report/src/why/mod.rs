//! Explains why a run failed, using only facts that the trace proves.
//!
//! [`explain_failure`] returns an [`Explanation`] of a violation, or of an event, fault, node,
//! message, log entry or operation. An explanation consists of [`Fact`]s. Each fact has a typed
//! [`Claim`], from which its text is rendered, and cites the events that prove it.
//!
//! Raft's rules are not repeated here. A step that breaks one is a violation of the `spec` check,
//! which carries its own claim and evidence. Other symptoms appear long after their cause, so three
//! views go back to it:
//!
//! * A stall begins where progress ended (`stall`).
//! * A wrong value or entry has a history (`history`).
//! * The suspect node's own log lines surround the decisive step (`timeline`).
//!
//! A step is only marked if the events show that its node deviated. Otherwise, the explanation shows
//! the evidence and makes no claim.
//!
//! An explanation claims that something didn't happen only if the system under test reports that
//! kind of event. The analysis always terminates, even if the trace is corrupt.

mod calls;
mod divergence;
mod explanation;
mod fact;
mod history;
mod index;
mod inputs;
mod lost_write;
mod operations;
mod server;
mod stall;
mod storage;
mod target;
mod timeline;
mod workload;

use std::collections::{BTreeMap, BTreeSet};

use squall_checker::liveness::Liveness;
use squall_checker::resources::Resources;
use squall_history::OpId;
use squall_system::{EntryKind, NodeId, NodeSet, RaftEvent, Role};
use squall_trace::violation::ViolationKind;
use squall_trace::{
    CheckCategory, CheckId, Event, EventKind, FaultKind, Phase, ReplyKind, Violation, WORKLOAD,
    text,
};

pub(crate) use explanation::shorten_log_line;
pub use explanation::{Explanation, ExplanationSection};
pub use fact::{Claim, DisplayTime, Fact, Methods};
use history::Subject;
use index::{Trace, actor_of, is_process_event, node_of, node_set, raft};
use stall::Stall;
pub use target::{ExplainTarget, ParseTargetError};
use timeline::Timeline;
pub(crate) use timeline::is_stack_frame;

/// The maximum number of events in a section of an explanation. The same limit applies to the
/// number of operations examined.
const MAX_EVENTS: usize = 40;

/// The number of events up to which the timeline is filled with context. It always has room for the
/// evidence.
const TIMELINE_ROWS: usize = 10;

/// The number of rows up to which a timeline is filled with a history.
const HISTORY_ROWS: usize = 16;

/// The number of rows of a history that matter more than the context of the last step.
const LEADING_HISTORY_ROWS: usize = 4;

/// The number of starts and stops that are offered as context, which is enough for one restart.
const CONTEXT_STARTS_AND_STOPS: usize = 2;

/// The number of faults that are shown for a node that has missed some data.
const CONTEXT_FAULTS: usize = 2;

/// The number of events from the end of a causal chain that are offered as context.
const CONTEXT_CAUSES: usize = 3;

/// The number of changes of state whose messages are offered as context.
const CONTEXT_INPUTS: usize = 4;

/// The number of a node's notable events that are offered as context.
const CONTEXT_CHANGES: usize = 3;

/// The maximum number of clues in an explanation, excluding clues about storage calls.
const MAX_CLUES: usize = 2;

/// The property that is violated if a program on the operator's machine fails, and not a node.
const PROGRAMS_SUCCEED: &str =
    "the user's programs, such as the workload and the final check, succeed";

/// The property that is violated if a system's own workload fails.
const WORKLOAD_SUCCEEDS: &str = "the workload accepts the results of its calls";

/// The error returned if the item to explain doesn't occur in the trace.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ExplainError {
    /// The trace has no violation at all.
    #[error("the trace contains no violation")]
    NoViolation,
    /// No violation has the requested signature.
    #[error("the trace has no violation `{signature}`; it contains: {}", found.join(", "))]
    UnknownSignature {
        /// The requested signature.
        signature: String,
        /// The signatures that do occur, in alphabetical order.
        found: Vec<String>,
    },
    /// No event involves the item, which is not a violation.
    #[error("`{0}` does not occur in the trace")]
    NotInTrace(ExplainTarget),
}

/// Explains `target` using the events of a run.
///
/// # Errors
///
/// Fails if `target` doesn't occur in `events`.
pub fn explain_failure(
    events: &[Event],
    target: &ExplainTarget,
) -> Result<Explanation, ExplainError> {
    let mut builder = Builder { trace: Trace(events), explanation: Explanation::default() };
    match target {
        ExplainTarget::Violation(_) | ExplainTarget::NthViolation(_) => {
            let (event, violation) = find_violation(events, target)?;
            builder.explain_violation(event, violation);
        }
        _ => {
            builder.explain_item(target).ok_or_else(|| ExplainError::NotInTrace(target.clone()))?
        }
    }
    Ok(builder.finish())
}

/// Returns the violations of a run, each with the event that reported it.
fn violations(events: &[Event]) -> impl Iterator<Item = (&Event, &Violation)> {
    events.iter().filter_map(|event| Some((event, event.kind.violation()?)))
}

/// Returns the violation that `target` selects, and the event that reported it.
///
/// A target is the number of that event, a position in the verdict, or a pattern of signatures.
/// A pattern selects the first
/// match in the order of the verdict. It may omit the location, but an exact match is preferred, so
/// that `sut/halt` can be selected in a run that also has `sut/halt#bad-page`.
///
/// # Errors
///
/// Fails if `target` selects no violation.
pub fn find_violation<'a>(
    events: &'a [Event],
    target: &ExplainTarget,
) -> Result<(&'a Event, &'a Violation), ExplainError> {
    let mut all = Vec::from_iter(violations(events));
    all.sort_by_key(|(_, found)| found.precedence());
    if all.is_empty() {
        return Err(ExplainError::NoViolation);
    }

    let selected = match target {
        ExplainTarget::Violation(None) => all.first(),
        ExplainTarget::Violation(Some(pattern)) => {
            let exact = all.iter().find(|(_, found)| pattern.matches(&found.signature));
            exact.or(all
                .iter()
                .find(|(_, found)| pattern.matches(&found.signature.without_details())))
        }
        ExplainTarget::NthViolation(number) => all.get((*number as usize).wrapping_sub(1)),
        ExplainTarget::Event(seq) => all.iter().find(|(event, _)| event.seq == *seq),
        _ => None,
    };
    selected.copied().ok_or_else(|| {
        let found = BTreeSet::from_iter(all.iter().map(|(_, found)| found.signature.to_string()));
        ExplainError::UnknownSignature {
            signature: target.to_string(),
            found: Vec::from_iter(found),
        }
    })
}

/// Returns `true` if `violation` is a liveness failure.
fn is_stall(violation: &Violation) -> bool {
    violation.category() == Some(CheckCategory::Liveness)
}

/// Assembles an [`Explanation`] section by section.
struct Builder<'a> {
    trace: Trace<'a>,
    explanation: Explanation,
}

impl<'a> Builder<'a> {
    /// Explains `violation`, which was reported in `event`.
    fn explain_violation(&mut self, event: &'a Event, violation: &Violation) {
        let trace = self.trace;
        let others = [Liveness::CHECK, Resources::CHECK];
        let check =
            squall_checker::checks().chain(others).find(|check| violation.is_from(check.id));
        self.explanation.about = text::describe_event(&event.kind);
        self.explanation.needs_cause =
            !matches!(violation.check_id(), Some(CheckId::Spec | CheckId::Resources));

        let cited: Vec<&Event> =
            violation.core.iter().filter_map(|seq| trace.event(*seq)).collect();
        self.explanation.property = match cited.last().map(|last| &last.kind) {
            Some(EventKind::AssertionFailed { node: 0, .. }) => Some(PROGRAMS_SUCCEED),
            Some(EventKind::AssertionFailed { node: WORKLOAD, .. }) => Some(WORKLOAD_SUCCEEDS),
            _ => check.map(|check| check.about),
        };

        let ops = &violation.ops[violation.ops.len().saturating_sub(MAX_EVENTS)..];
        let clues = Vec::from_iter(earlier_violation(trace, violation, &cited));

        // Treat a violation of an unknown check as a stall if time passed after its last cited
        // event, because the check was then waiting for something to happen.
        let is_overdue = check.is_none() && cited.last().is_none_or(|last| last.at < violation.at);

        if let Some(&failure) = cited.last()
            && matches!(failure.kind, EventKind::AssertionFailed { node: WORKLOAD, .. })
        {
            let timeline = workload::timeline(trace, failure, &violation.message);
            self.conclude(clues, timeline, Some((WORKLOAD, failure)), failure);
        } else if violation.is(Liveness::Backlog) {
            // The trace doesn't record a node's internal queues and tables, so no event can explain
            // why one of them exceeded its limit.
            self.conclude(clues, Timeline::default(), None, event);
        } else if violation.is(Liveness::NoExit) {
            // A node that is stopping is right to fall behind, so only its own log says anything.
            let mut timeline = Timeline::default();
            timeline.show(cited.iter().copied());
            let focus = violation.nodes.first().copied().zip(cited.first().copied());
            self.conclude(clues, timeline, focus, event);
        } else if is_overdue || is_stall(violation) {
            let reached = trace.between(0..event.seq).iter().find(|later| later.at > violation.at);
            self.explain_stall(clues, violation, reached.unwrap_or(event));
        } else if let Some(last) = last_step(trace, &cited, violation) {
            self.explain_damage(clues, violation, &cited, ops, last);
        }

        self.list(ExplanationSection::EXCHANGES, server::exchanges(trace, ops));
        self.list(ExplanationSection::RELEASES, server::releases(trace, violation.at));
    }

    /// Explains a violation that is not a stall, and which happened at the event `last`.
    fn explain_damage(
        &mut self,
        mut clues: Vec<Fact>,
        violation: &Violation,
        cited: &[&'a Event],
        ops: &[OpId],
        last: &'a Event,
    ) {
        let trace = self.trace;
        let exited = node_of(last).filter(|_| trace.has_servers() && last.kind.terminates_node());
        let restart = exited.and_then(|node| server::failed_restart(trace, node, last.seq));
        let (restart, stops) = restart.unzip();
        clues.splice(0..0, restart);
        if let Some(node) = exited {
            let lines = server::log_lines(trace, node, last.seq).take(MAX_EVENTS);
            self.list("Last lines of the log", sorted(lines));
        }

        if self.explanation.needs_cause {
            // A comparison of replicas cites no node. Even the majority may be wrong, because a
            // snapshot passes a wrong state on.
            let actors = node_set(cited.iter().copied().filter_map(actor_of));
            let actors = if actors.is_empty() { NodeSet::ALL } else { actors };
            clues.extend(self.find_causes(violation, cited, ops, actors, last));
            clues.sort_by_key(|fact| !fact.is_cause());
            clues.truncate(MAX_CLUES);
            clues.extend(calls::blamed_call(trace, &clues));
        }

        let marked = deviation(trace, &clues).or(self_evident(trace, violation, cited, last));
        let marked = marked.filter(|_| stops.is_none());
        let sender = clues.iter().find(|fact| fact.is_about_sender()).and_then(|fact| fact.node);
        let suspect = marked.and_then(actor_of).or(sender).or(actor_of(last));

        // Of several replicas that differ, the one that has logged something unusual says the most.
        let unusual = trace.0.iter().find_map(|event| match event.kind {
            EventKind::Log { node, unusual: true, .. } => {
                violation.nodes.contains(&node).then_some(node)
            }
            _ => None,
        });
        let suspect = suspect.or(unusual).or(violation.nodes.first().copied());
        let mut history = Vec::new();
        if self.explanation.needs_cause {
            history = data_history(trace, &clues, violation, ops, suspect, last);
        }

        let mut timeline = Timeline::default();
        timeline.add(stops.into_iter().flatten());
        timeline.add(operations::state_at_reply(trace, ops).filter(|_| marked.is_none()));

        // If the disk has stored a write correctly, the rows that prove it would only distract.
        let mut suspicious = clues.clone();
        suspicious.retain(|fact| !matches!(fact.claim, Claim::StoredInTime { .. }));
        timeline.show(marked.into_iter().chain(evidence(trace, &suspicious)));

        // The message already describes the operations that a client's violation cites.
        let latest_cited = cited.iter().rev().take(MAX_EVENTS).copied();
        if ops.is_empty() || history.is_empty() {
            let proof = latest_cited.clone().filter(|event| event.seq <= last.seq);
            timeline.show([last].into_iter().chain(proof.take(LEADING_HISTORY_ROWS)));
        }
        timeline.show(history.iter().copied().take(LEADING_HISTORY_ROWS).chain([last]));
        if ops.is_empty() || history.is_empty() {
            timeline.show(latest_cited);
        } else {
            timeline.show(history.iter().copied().take(TIMELINE_ROWS));
            timeline.show(latest_cited.take(LEADING_HISTORY_ROWS));
        }

        if let EventKind::AssertionFailed { node: 0, .. } = last.kind {
            let named = workload::named_nodes(&violation.message);
            timeline.show(workload::changes_of_state(trace, named, last));
        }

        let named = operations::named_in(violation, ops);
        self.add_context(&mut timeline, &clues, cited, &named, last);
        let room = HISTORY_ROWS.saturating_sub(timeline.rows.len());
        timeline.show(history.into_iter().skip(LEADING_HISTORY_ROWS).take(room));

        self.explanation.marked = marked.map(|event| event.seq);
        let step = marked.unwrap_or(last);
        self.conclude(clues, timeline, suspect.zip(Some(step)), last);
    }

    /// Returns the steps in which the `actors` of a violation, or the nodes that they relied on,
    /// have deviated.
    fn find_causes(
        &mut self,
        violation: &Violation,
        cited: &[&'a Event],
        ops: &[OpId],
        actors: NodeSet,
        last: &'a Event,
    ) -> Vec<Fact> {
        let trace = self.trace;

        // Only the first few causes are shown, so their order matters.
        let mut clues = Vec::from_iter(history::accepted_mismatch(trace, actors, last.seq));
        if violation.is_from(CheckId::CommitQuorum) || violation.is_from(CheckId::ElectionQuorum) {
            clues.extend(history::false_acknowledgment(trace, last));
            clues.extend(history::unpersisted_sender(trace, last));
        }

        let mut diverged = divergence::explain(trace, violation, cited, last.seq);
        let suspects = node_set(evidence(trace, &diverged).filter_map(node_of)).union(actors);
        if let Some(ignored) = calls::ignored_error(trace, suspects, last.seq) {
            // The error breaks the tie between two states, and need not be mentioned twice.
            diverged.retain(|fact| match fact.claim {
                Claim::StatesTied { .. } => false,
                Claim::DivergedAfterError { .. } => fact.node != ignored.node,
                _ => true,
            });
            clues.push(ignored);
        }
        clues.extend(diverged);

        // The cited operations may reveal a wrong response or a lost write.
        clues.extend(operations::altered_value(trace, ops));
        clues.extend(operations::value_of_other_key(trace, ops));
        clues.extend(operations::examine(trace, ops));
        if (trace.has_servers() || !trace.reports_persistence())
            && let Some((write, read)) = operations::write_and_read(trace, ops)
        {
            clues.extend(lost_write::explain(trace, &write, &read));
        }
        clues.extend(self.explain_recovery(cited, violation));
        if ops.is_empty() {
            clues.extend(server::damage(trace, node_set(node_of(last)), last.seq));
        }
        clues
    }

    /// Explains an item other than a violation. Returns `None` if it doesn't occur in the trace.
    fn explain_item(&mut self, target: &ExplainTarget) -> Option<()> {
        let trace = self.trace;
        let matching = |is_wanted: &dyn Fn(&Event) -> bool| -> Vec<&'a Event> {
            trace.0.iter().filter(|event| is_wanted(event)).collect()
        };

        self.explanation.about = format!("The events that involve {target}");
        let events = match *target {
            ExplainTarget::Violation(_) | ExplainTarget::NthViolation(_) => return None,
            ExplainTarget::Event(seq) => {
                let event = trace.event(seq)?;
                if let Some(violation) = event.kind.violation() {
                    self.explain_violation(event, violation);
                    return Some(());
                }
                self.explanation.about = text::format_event_line(event);
                vec![event]
            }
            ExplainTarget::Fault(fault) => {
                let effects = matching(&|event| event.kind.subject().fault == Some(fault));
                let groups = timeline::group(effects.iter().copied());
                let rows = groups.iter().filter_map(|events| timeline::last_of(events));
                self.explanation.timeline.add(rows);
                return effects.first().map(drop);
            }
            ExplainTarget::Node(node) => {
                Vec::from_iter(trace.at(node, 0..u64::MAX).filter(|event| {
                    is_process_event(event) || matches!(raft(event), Some(RaftEvent::Role { .. }))
                }))
            }
            ExplainTarget::Message(id) => {
                matching(&|event| event.kind.subject().message == Some(id))
            }
            ExplainTarget::Entry(node, index) => {
                let mut history = Subject::entry(index).history(trace, node_set([node]), u64::MAX);
                history.retain(|event| node_of(event) == Some(node));
                sorted(history.into_iter())
            }
            ExplainTarget::Operation(op) => trace.of_operation(op),
        };

        let last = *events.last()?;
        let mut timeline = Timeline::default();
        timeline.show(events.iter().rev().take(MAX_EVENTS).copied());
        timeline.show(trace.effects(last).take(TIMELINE_ROWS));
        self.add_context(&mut timeline, &[], &events, &[], last);

        self.explanation.marked = Some(last.seq);
        self.conclude(Vec::new(), timeline, actor_of(last).zip(Some(last)), last);
        Some(())
    }

    /// Fills a short `timeline` with the steps that led to its decisive event, `last`, and adds the
    /// sections that list more of them.
    fn add_context(
        &mut self,
        timeline: &mut Timeline,
        clues: &[Fact],
        cited: &[&'a Event],
        ops: &[OpId],
        last: &'a Event,
    ) {
        let trace = self.trace;
        let mut context = Vec::from_iter(ops.iter().rev().flat_map(|op| retries(trace, *op)));

        // The sender of a message may be the node at fault, so show where each change came from.
        let input = inputs::message_behind(trace, last);
        context.extend(input.iter().flat_map(|receipt| trace.causes(receipt).take(2)));
        let changes = evidence(trace, clues).chain(cited.iter().rev().copied());
        let changes = changes.filter(|event| raft(event).is_some()).take(CONTEXT_INPUTS);
        context.extend(
            changes.filter_map(|change| trace.cause(inputs::message_behind(trace, change)?)),
        );

        // A node loses its memory in a restart, and a stalled thread leaves its work half done.
        let shown = sorted(evidence(trace, clues).chain(cited.iter().copied()));
        let nodes = node_set(shown.iter().copied().filter_map(actor_of));
        let start = shown.first().map_or(last.seq, |first| first.seq);
        let restarts = trace.between(start..last.seq).iter().rev().filter(|event| {
            (is_process_event(event) || matches!(event.kind, EventKind::ThreadStall { .. }))
                && node_of(event).is_some_and(|node| nodes.contains(node))
        });
        context.extend(restarts.take(CONTEXT_STARTS_AND_STOPS));

        if input.is_none() {
            let causes = trace.causes(last).filter(|event| {
                !matches!(
                    event.kind,
                    EventKind::Attempt { .. }
                        | EventKind::Timer { .. }
                        | EventKind::SyncStart { .. }
                )
            });
            context.extend(causes.take(CONTEXT_CAUSES));
        }

        let preceding = trace.at(actor_of(last).unwrap_or(0), 0..last.seq).rev();
        let notable = preceding.clone().filter(|event| is_notable(event));
        if !clues.iter().any(Fact::is_cause) {
            // Several cited events delimit the time that matters. A single one, such as a panic,
            // doesn't. The node's latest change matters in any case.
            let since = if let [first, _, ..] = cited { first.seq } else { 0 };
            context.extend(notable.clone().take(1));
            context.extend(notable.clone().filter(|event| event.seq > since).take(CONTEXT_CHANGES));
        }

        let limit = TIMELINE_ROWS.max(timeline.rows.len() + CONTEXT_INPUTS);
        timeline.show(context);
        timeline.rows.truncate(limit);

        self.list("Causal chain", sorted(trace.causes(last).take(MAX_EVENTS)));
        self.list("Preceding events at the same node", sorted(preceding.take(TIMELINE_ROWS)));
        self.list("Last notable events at the node", sorted(notable.take(MAX_EVENTS)));
    }

    /// Looks for a cited node that failed to recover or recovered incompletely. Returns the storage
    /// bugs that explain this, and adds a section with the node's last disk operations.
    fn explain_recovery(&mut self, cited: &[&'a Event], violation: &Violation) -> Vec<Fact> {
        let trace = self.trace;
        let last = cited.last().map_or(0, |last| last.seq);
        let is_about_loss = violation.category() == Some(CheckCategory::DataSafety)
            || matches!(
                violation.check_id(),
                Some(CheckId::TermMonotonic | CheckId::VotePersistence | CheckId::LogPersistence)
            );

        let recovery = cited.iter().rev().copied().find_map(|event| {
            let node = actor_of(event)?;
            let start = trace.last_start(node, event.seq)?;
            if has_failed_to_recover(trace, node, start, event)? {
                Some((node, event))
            } else if is_about_loss && start.seq > cited[0].seq {
                Some((node, start))
            } else {
                None
            }
        });

        let mut facts = Vec::new();
        if let Some((node, recovery)) = recovery {
            // Data that an earlier crash lost is still missing after a harmless one.
            let is_start = |event: &&Event| matches!(event.kind, EventKind::Start { .. });
            let since = if is_about_loss { cited[0].seq.min(recovery.seq) } else { recovery.seq };
            let earlier = trace.at(node, since..recovery.seq).rev().filter(is_start);
            let explained = [recovery].into_iter().chain(earlier).find_map(|recovery| {
                let found = storage::explain_data_loss(trace, node, recovery);
                (!found.is_empty()).then_some((recovery, found))
            });

            let (recovery, found) = explained.unwrap_or((recovery, Vec::new()));
            facts = found;
            let title = "Storage events (at most two appends or syncs are shown)";
            self.list(title, storage::storage_events(trace, node, recovery.seq));
        }

        if is_about_loss
            && let Some(recovery) = cited.last().and_then(|last| last_recovery(trace, last))
        {
            // A report that came too early explains the loss better than the write that it overtook.
            let early =
                cited.iter().find_map(|report| history::persisted_early(trace, report, recovery));
            facts = early.map_or(facts, |early| vec![early]);
        }

        let is_final =
            |event: &&Event| event.kind == EventKind::Phase { name: Phase::DurabilityCheck };
        if (is_about_loss || violation.category() != Some(CheckCategory::Protocol))
            && let Some(phase) = trace.between(0..last).iter().rfind(is_final)
        {
            facts.push(Fact::new(phase, Claim::FinalPowerFailure { at: DisplayTime(phase.at) }));
        }
        facts
    }

    /// Explains why the nodes made no progress until the event `end`.
    fn explain_stall(&mut self, earlier: Vec<Fact>, violation: &Violation, end: &'a Event) {
        let trace = Trace(self.trace.between(0..end.seq));
        let nodes = node_set(violation.nodes.iter().copied());
        let stall = Stall::new(trace, violation);
        self.explanation.is_stall = true;

        let mut clues = Vec::from_iter(calls::ignored_error(trace, nodes, end.seq));
        let mut attempt = None;
        let mut stops = None;

        // The message is about the first node. The others may only be waiting for it.
        if violation.is(Liveness::NotReady)
            && let Some(&node) = violation.nodes.first()
        {
            let (restart, rows) = server::failed_restart(trace, node, end.seq).unzip();
            clues.extend(restart.into_iter().chain(server::damage(trace, nodes, end.seq)));
            attempt = server::failed_attempt(trace, node, end.seq);
            stops = rows;
        }
        clues.extend(stall.clues());
        clues.extend(earlier);
        clues.truncate(MAX_CLUES);

        let marked = deviation(trace, &clues).filter(|_| stops.is_none());
        let mut timeline = Timeline::default();
        let mut suspects = clues.clone();
        suspects
            .retain(|fact| fact.node.is_some() && !matches!(fact.claim, Claim::TimedOut { .. }));
        timeline.show(marked.into_iter().chain(attempt));
        timeline.add(stops.into_iter().flatten());
        timeline.show(evidence(trace, &suspects));
        if trace.has_servers() {
            let errors = nodes.iter().map(|node| server::latest_io_error(trace, node, end.seq));
            timeline.show(errors.flatten());
        }
        stall.fill(&mut timeline, states(self.trace, end));
        timeline.show(evidence(trace, &clues));

        self.section(
            "Repeating events",
            stall.repeats().into_iter().take(MAX_EVENTS).rev().collect(),
        );
        let waiting = violation.ops.first().map(|op| trace.of_operation(*op));
        self.list("The waiting operation", waiting.unwrap_or_default());

        self.explanation.marked = marked.map(|event| event.seq);
        let step = marked.or_else(|| trace.event(suspects.first()?.step));
        let focus = step.and_then(|step| Some((node_of(step)?, step))).or(stall.focus());
        self.conclude(clues, timeline, focus, end);
    }

    /// Completes the explanation with the `clues`, the `timeline` and the node states at the event
    /// `last`. `focus` is the suspect node, and the step around which its log is quoted.
    fn conclude(
        &mut self,
        clues: Vec<Fact>,
        mut timeline: Timeline,
        focus: Option<(NodeId, &Event)>,
        last: &Event,
    ) {
        if let Some((node, step)) = focus {
            let since = timeline.rows.iter().map(|row| row.step).min().unwrap_or(0);
            let earlier = Trace(self.trace.between(0..last.seq));
            timeline.weave(timeline::own_words(earlier, node, step, since));
            self.explanation.focus = Some((node, step.seq));
        }

        self.explanation.clues = clues;
        self.explanation.timeline = timeline;
        self.section("Last reported states", states(self.trace, last));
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
    fn finish(mut self) -> Explanation {
        self.explanation.arrange();

        let cited = self.explanation.facts().flat_map(|fact| &fact.evidence);
        let cited: Vec<&Event> = cited.filter_map(|seq| self.trace.event(*seq)).collect();
        let recovered = cited.iter().filter(|event| self.trace.is_recovered_entry(event));
        let recovered_entries = recovered.map(|event| event.seq).collect();
        let notation = explain_tiers(self.trace);
        let files =
            cited.iter().map(|event| (event.seq, storage::files_at_risk(self.trace, event)));
        let files_at_risk = files.filter(|(_, files)| !files.is_empty()).collect();
        let events = cited.into_iter().map(|event| (event.seq, event.clone())).collect();

        let about = explanation::abbreviate(&self.explanation.about);
        let mut explanation = Explanation {
            about,
            notation,
            events,
            recovered_entries,
            files_at_risk,
            ..self.explanation
        };

        // The order of the rows depends on the events that they cite.
        explanation.arrange();
        explanation
    }
}

/// Names the tier of each node that has one in a server's description.
fn explain_tiers(trace: Trace<'_>) -> Option<String> {
    let mut tiers: BTreeMap<&str, NodeSet> = BTreeMap::new();
    for event in trace.0 {
        if let EventKind::Launch { node, tier, .. } = &event.kind
            && !tier.is_empty()
        {
            let nodes = tiers.entry(tier).or_default();
            *nodes = nodes.union(node_set([*node]));
        }
    }
    if tiers.is_empty() {
        return None;
    }

    let tiers: Vec<String> =
        tiers.iter().map(|(tier, nodes)| format!("{} {nodes}", tier.escape_debug())).collect();
    Some(format!("Tiers: {}.", tiers.join(", ")))
}

/// Returns the events that prove `facts`.
fn evidence<'a>(trace: Trace<'a>, facts: &[Fact]) -> impl Iterator<Item = &'a Event> {
    facts.iter().flat_map(|fact| &fact.evidence).filter_map(move |seq| trace.event(*seq))
}

/// Returns the step in which a node deviated, if the first cause among the `clues` shows one.
fn deviation<'a>(trace: Trace<'a>, clues: &[Fact]) -> Option<&'a Event> {
    let cause = clues.iter().find(|fact| fact.is_cause()).filter(|fact| fact.names_deviant())?;
    trace.event(cause.step).filter(|step| !operations::may_have_relayed(trace, step))
}

/// Returns `last` if `violation` itself shows that the node of that event deviated.
///
/// That is so if the node has broken a rule, crashed or contradicted itself. If a majority contradicts
/// a node's state, this returns the report of that state instead. A contradiction between two nodes,
/// or between a node and a client, doesn't show which side is wrong.
fn self_evident<'a>(
    trace: Trace<'a>,
    violation: &Violation,
    cited: &[&Event],
    last: &'a Event,
) -> Option<&'a Event> {
    if let [report] = divergence::blamed_reports(violation, cited)[..] {
        return trace.event(report.seq);
    }

    let is_evident = match violation.check_id() {
        Some(
            CheckId::Spec
            | CheckId::Resources
            | CheckId::Sut
            | CheckId::ReadFreshness
            | CheckId::Lease,
        ) => true,
        // The commit is only the leader's mistake if we can see that no follower has misled it.
        Some(CheckId::CommitQuorum) => {
            let role = trace.state_before(last.seq).replica(node_of(last)?)?.role;
            role != Role::Leader
                || trace.0.iter().any(|event| history::acknowledged_index(event).is_some())
        }
        _ => node_of(last).is_some() && cited.iter().all(|event| node_of(event) == node_of(last)),
    };
    is_evident.then_some(last)
}

/// Returns the history of the values, the entry or the file that `violation` is about, most telling
/// first.
fn data_history<'a>(
    trace: Trace<'a>,
    clues: &[Fact],
    violation: &Violation,
    ops: &[OpId],
    suspect: Option<NodeId>,
    last: &'a Event,
) -> Vec<&'a Event> {
    let named = operations::named_in(violation, ops);
    let is_write = |op: &OpId| trace.operation(*op).is_some_and(|op| !op.is_read());
    let mut writes = Vec::from_iter(named.iter().rev().copied().filter(is_write));

    let mut index = violation.indexes.first().copied().filter(|_| ops.is_empty());
    if violation.is_from(CheckId::LogPersistence)
        && let Some(RaftEvent::Persisted { last_index, .. }) =
            violation.core.first().and_then(|seq| raft(trace.event(*seq)?))
    {
        index = Some(last_index);
    }
    for fact in clues.iter().rev() {
        match fact.claim {
            Claim::ValueOfOtherKey { write: op, .. } | Claim::AlteredValue { write: op, .. } => {
                writes = vec![op]
            }
            Claim::StateDiverged { index: at, .. }
            | Claim::StatesTied { index: at, .. }
            | Claim::AppliedOtherEntry { index: at, .. }
            | Claim::AcceptedMismatch { index: at, .. } => index = Some(at),
            _ => {}
        }
    }

    let suspects = node_set(suspect.into_iter().chain(actor_of(last)));
    let values = writes.iter().map(|op| Subject::value(trace, *op));
    let subjects = index.map(Subject::entry).into_iter().chain(values);
    let mut histories =
        Vec::from_iter(subjects.map(|subject| subject.history(trace, suspects, last.seq)));

    if last.kind.terminates_node() || matches!(last.kind, EventKind::DiskContents { .. }) {
        histories.push(history::file_history(trace, last));
    }

    // A server's exit need not name the error that has led to it.
    if let Some(node) = node_of(last).filter(|_| last.kind.terminates_node()) {
        histories.push(Vec::from_iter(server::latest_io_error(trace, node, last.seq)));
    }

    // A replica that differs may have stopped storing values.
    if violation.is_from(CheckId::Convergence) {
        let mut own = trace.at(suspect.unwrap_or(0), 0..last.seq);
        let stored = own.rfind(
            |event| matches!(&event.kind, EventKind::Disk { values, .. } if !values.is_empty()),
        );
        histories.push(Vec::from_iter(stored));
    }

    // A node that was paused, cut off or crashed since a value was written may lack it.
    let written = writes.first().and_then(|op| trace.of_operation(*op).first().copied());
    if written.is_some() || violation.is_from(CheckId::Convergence) {
        let since = written.map_or(0, |invoked| invoked.seq);
        let faults = trace.between(0..last.seq).iter().rev().filter(|event| {
            (written.is_none() || is_separation(event) || event.kind.terminates_node())
                && timeline::is_fault_of(event, suspects)
                && (event.seq > since || is_active(trace, event, since))
        });
        histories.push(faults.take(CONTEXT_FAULTS).chain(written).collect());
    }

    // Any other write to the key may be the one that went wrong, so list them all and follow none.
    if violation.key.is_some() && !clues.iter().any(Fact::is_cause) {
        histories.push(operations::writes_between(trace, &named, last.seq));
    }

    // Take the best row of each history first.
    let rounds = 0..histories.iter().map(Vec::len).max().unwrap_or(0);
    rounds
        .flat_map(|round| {
            Vec::from_iter(histories.iter().filter_map(|rows| rows.get(round).copied()))
        })
        .collect()
}

fn is_separation(event: &Event) -> bool {
    use FaultKind::{Clog, Flap, Partition, Pause};
    matches!(event.kind, EventKind::FaultStart { kind: Partition | Clog | Flap | Pause, .. })
}

/// Returns `true` if `start` begins a fault that ends after the event `seq`.
fn is_active(trace: Trace<'_>, start: &Event, seq: u64) -> bool {
    let EventKind::FaultStart { fault, kind, .. } = start.kind else { return false };
    trace
        .between(seq..u64::MAX)
        .iter()
        .any(|event| event.kind == EventKind::FaultEnd { fault, kind })
}

/// Returns the event in which the node of `last` has most recently recovered its state.
fn last_recovery<'a>(trace: Trace<'a>, last: &Event) -> Option<&'a Event> {
    let mut earlier = trace.at(node_of(last)?, 0..last.seq.saturating_add(1));
    earlier.rfind(|event| matches!(raft(event), Some(RaftEvent::Recovered { .. })))
}

/// Returns whether `event` shows that `node`, which last started in the event `start`, can't recover
/// what it has stored. Returns `None` if the node's state is needed, but unknown.
fn has_failed_to_recover(
    trace: Trace<'_>,
    node: NodeId,
    start: &Event,
    event: &Event,
) -> Option<bool> {
    if let EventKind::DiskContents { found, .. } = &event.kind {
        let end = found.first_index.saturating_add(found.entries.len() as u64).saturating_sub(1);
        let synced = trace.state_before(event.seq).node(node)?.synced;
        return Some(found.refused.is_some() || synced > Some(end.max(found.snapshot_index)));
    }

    // A node that has sent a message is taken to have completed its recovery.
    let mut earlier = trace.at(node, 0..event.seq);
    let has_sent = earlier.any(|event| event.seq > start.seq && index::sent(event).is_some());
    Some(event.kind.terminates_node() && !has_sent)
}

/// Returns the event at which a violation happened. If the trace doesn't say, picks one of the `cited`.
fn last_step<'a>(
    trace: Trace<'a>,
    cited: &[&'a Event],
    violation: &Violation,
) -> Option<&'a Event> {
    if let Some(event) = violation.happened.and_then(|moment| trace.event(moment.seq)) {
        return Some(event);
    }

    let mut events = cited.iter().copied();
    let found = match violation.check_id() {
        // Later events only reveal that the operation at fault was wrong.
        Some(CheckId::Linearizable) => {
            events.rfind(|event| event.kind.subject().op.as_ref() == violation.ops.last())
        }
        // The events after a recovery only reveal where its log ends.
        Some(CheckId::LogPersistence) => last_recovery(trace, cited.last()?),
        // A missing response is noticed only in a later step, which is not at fault.
        _ if squall_checker::is_ignored_request(violation) => {
            events.find(|event| event.kind.name() == "msg.recv")
        }
        _ => events.rfind(|event| actor_of(event).is_some()),
    };
    found.or(cited.last().copied())
}

/// Returns a fact about an earlier violation that may have led to `violation`.
fn earlier_violation(trace: Trace<'_>, violation: &Violation, cited: &[&Event]) -> Option<Fact> {
    // Wrong data on one key is a symptom, and says nothing about the cause of another violation.
    let causes = violations(trace.0)
        .map(|(_, found)| found)
        .filter(|found| !is_stall(found) && (found.key.is_none() || found.key == violation.key));

    // Nor does a difference in one table or field, which may well be harmless.
    let causes = causes.filter(|found| !divergence::is_about_table(found));

    // Raft tolerates the crash of a node, which can therefore only explain a stall of the others.
    let causes = causes.filter(|found| {
        let is_elsewhere = !found.nodes.iter().any(|node| violation.nodes.contains(node));
        is_stall(violation) || !(found.is_from(CheckId::Sut) && is_elsewhere)
    });

    // A stalled node's own failure explains more than an earlier one of another node.
    let first = causes.min_by_key(|found| {
        let is_own = found.nodes.iter().any(|node| violation.nodes.contains(node));
        (is_stall(violation) && !is_own, found.core.last().unwrap_or(&u64::MAX))
    })?;

    let step = trace.event(*first.core.last()?)?;
    let is_earlier = step.seq < cited.last()?.seq || is_stall(violation) && step.at < violation.at;
    if !is_earlier {
        return None;
    }

    let claim = Claim::EarlierViolation {
        signature: first.signature.to_string(),
        message: first.message.clone(),
    };
    Some(Fact { node: None, ..Fact::new(step, claim) })
}

/// Returns `true` for a change of a node's role, configuration or storage that is not routine.
fn is_notable(event: &Event) -> bool {
    match raft(event) {
        Some(RaftEvent::Append { kind, .. }) => kind == EntryKind::Conf,
        Some(RaftEvent::Conf { index, .. }) => index != Some(0),
        Some(
            RaftEvent::Role { .. } | RaftEvent::Transfer { .. } | RaftEvent::TransferEnded { .. },
        ) => true,
        Some(_) => storage::is_storage_milestone(event),
        None => {
            event.kind.terminates_node()
                || matches!(
                    event.kind,
                    EventKind::Disk { error: Some(_), .. }
                        | EventKind::DiskFault { .. }
                        | EventKind::Role { .. }
                )
        }
    }
}

/// Returns the proposals and unsuccessful replies of an operation that was proposed more than once,
/// or that was proposed and then refused.
fn retries(trace: Trace<'_>, op: OpId) -> Vec<&Event> {
    let is_proposal = |event: &&Event| matches!(raft(event), Some(RaftEvent::Proposed { .. }));
    let events = trace.of_operation(op).into_iter().skip_while(|event| !is_proposal(event));
    let events: Vec<&Event> = events
        .filter(|event| {
            is_proposal(event)
                || matches!(event.kind, EventKind::Reply { result, .. } if result != ReplyKind::Ok)
        })
        .collect();
    if events.len() > 1 { events } else { Vec::new() }
}

/// Returns the state of each node after the event `last`, unless all that is known is that they run.
fn states(trace: Trace<'_>, last: &Event) -> Vec<Fact> {
    let table = trace.state_before(last.seq.saturating_add(1));
    if table.nodes().all(|(_, state)| state.to_string() == "running") {
        return Vec::new();
    }

    let fact = |(node, state)| {
        let claim = Claim::State { state: Box::new(state) };
        Fact { node: Some(node), ..Fact::new(last, claim) }
    };
    table.nodes().map(fact).collect()
}

/// Returns `events` sorted by sequence number, without duplicates.
fn sorted<'a>(events: impl Iterator<Item = &'a Event>) -> Vec<&'a Event> {
    events.map(|event| (event.seq, event)).collect::<BTreeMap<_, _>>().into_values().collect()
}
