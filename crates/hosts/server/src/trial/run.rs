//! One run of a trial, and the description of its problems.

use std::collections::BTreeMap;

use squall_history::{OpId, Outcome};
use squall_scenario::Plan;
use squall_simulator::RunReport;
use squall_simulator::operator::OPERATOR;
use squall_system::diagnostics::format_truncated;
use squall_system::{HaltReason, Nanos, NodeId, NodeSet, Op, OpKind, Refusal};
use squall_trace::{
    CheckId, Event, EventKind, FaultKind, InconclusiveCause, Phase, Verdict, Violation,
};

use crate::calibration::{Protocol, Survey};
use crate::description::{Action, Actions, Description, Interface};
use crate::monitor::{Clues, machine_name};
use crate::operations::{Meaning, table_name};
use crate::stacks::Stacks;
use crate::{ENDED_EARLY, Error, NOTE_PROGRAM, Server};

/// The number of lines of a log that an error shows.
const SHOWN_LINES: usize = 15;

const MAX_SHOWN_BYTES: usize = 400;

/// A run of a [trial](crate::Server::try_out).
#[non_exhaustive]
pub struct TrialRun {
    /// The plan of the run.
    pub plan: Plan,
    /// All events of the run.
    pub events: Vec<Event>,
    /// The result of the run.
    pub report: RunReport,
    pub(super) clues: Clues,
    pub(super) stacks: Stacks,
    /// The digests that the replicas have given, oldest first.
    pub(super) digests: Vec<String>,
    /// The server with the calibration that the run has had.
    pub(super) server: Server,
    pub(super) is_cut_short: bool,
}

impl std::fmt::Debug for TrialRun {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TrialRun").field("verdict", &self.report.verdict).finish_non_exhaustive()
    }
}

/// A request and its response.
#[derive(Clone)]
pub(super) struct Exchange {
    pub(super) node: NodeId,
    request: String,
    pub(super) response: Option<String>,
}

/// The reason why a run could not complete.
pub(super) enum Obstacle {
    /// A server has exited, or could not be run.
    Exit(NodeId, String),
    /// The run was cut off, for example by a program that keeps failing.
    Setup(String),
    Stall(Box<Violation>),
}

impl TrialRun {
    /// Passes the recorded events to `observer` and logs any stacks, as the run itself has done.
    pub fn play_back(&self, observer: &mut dyn FnMut(&Event)) -> RunReport {
        self.events.iter().for_each(observer);
        self.stacks.log();
        self.report.clone()
    }

    pub(super) fn violations(&self) -> &[Violation] {
        self.report.verdict.violations()
    }

    fn time_of(&self, is_wanted: impl Fn(&EventKind) -> bool) -> Option<Nanos> {
        self.events.iter().find(|event| is_wanted(&event.kind)).map(|event| event.at)
    }

    pub(super) fn start_of(&self, phase: Phase) -> Option<Nanos> {
        self.time_of(|kind| matches!(kind, EventKind::Phase { name, .. } if *name == phase))
    }

    pub(super) fn formed_at(&self) -> Option<Nanos> {
        self.time_of(|kind| matches!(kind, EventKind::Formed {}))
    }

    /// Returns whether the cluster has formed and accepted a write, and any `digest` has had a result.
    pub(super) fn has_worked(&self, description: &Description) -> bool {
        self.formed_at().is_some()
            && (!description.has_clients() || !writes(&self.events).is_empty())
            && self.persistent_failure("digest").is_none()
            && self.digests.last().is_none_or(|digest| !digest.trim().is_empty())
    }

    /// Returns the obstacle that the run has met, if any.
    pub(super) fn obstacle(&self) -> Option<Obstacle> {
        use InconclusiveCause::{Nondeterminism, RunLimit, UnfinishedProgram, Unsupported};

        for event in &self.events {
            if let EventKind::Halt { node, reason, detail } = &event.kind
                && !matches!(reason, HaltReason::Stopped | HaltReason::Removed)
            {
                return Some(Obstacle::Exit(*node, detail.to_string()));
            }
        }

        if let Verdict::Inconclusive(why) = &self.report.verdict
            && why.reason != ENDED_EARLY
            && matches!(why.cause, Unsupported | UnfinishedProgram | RunLimit | Nondeterminism)
        {
            return Some(Obstacle::Setup(why.reason.clone()));
        }

        let stall = self.violations().iter().find(|found| found.is_from(CheckId::Liveness));
        stall.cloned().map(Box::new).map(Obstacle::Stall)
    }

    fn log(&self) -> impl DoubleEndedIterator<Item = (NodeId, &str, &str)> {
        self.events.iter().filter_map(|event| match &event.kind {
            EventKind::Log { node, program, text, .. } => Some((*node, &**program, &**text)),
            _ => None,
        })
    }

    /// Returns a heading and the last lines of a machine's log.
    fn log_excerpt(&self, node: NodeId) -> Vec<String> {
        let lines =
            self.log().filter(|(machine, program, _)| *machine == node && *program != NOTE_PROGRAM);
        let tail: Vec<_> = lines.rev().take(SHOWN_LINES).collect();
        if tail.is_empty() && node == OPERATOR {
            return Vec::new();
        } else if tail.is_empty() {
            return vec![format!("n{node} has written nothing to stdout or stderr")];
        }

        let mut lines = vec![format!("the log of {} ends with:", machine_name(node))];
        for (_, program, text) in tail.into_iter().rev() {
            let prefix = if program.is_empty() { String::new() } else { format!("[{program}] ") };
            lines.push(format!("  {prefix}{}", format_truncated(text, MAX_SHOWN_BYTES)));
        }
        lines
    }

    /// Returns the lines that the servers have logged.
    pub(super) fn server_lines(&self) -> impl Iterator<Item = &str> {
        self.log().filter(|(_, program, _)| program.is_empty()).map(|(_, _, text)| text)
    }

    /// Returns the remarks of the simulated kernel.
    pub(super) fn kernel_notes(&self) -> impl Iterator<Item = &str> {
        self.log().filter(|(_, program, _)| *program == NOTE_PROGRAM).map(|(_, _, text)| text)
    }

    /// Returns the last failure of a program of the operator, unless it has ever succeeded.
    pub(super) fn persistent_failure(&self, name: &str) -> Option<String> {
        let mut failure = None;
        for event in &self.events {
            match &event.kind {
                EventKind::ProgramExit { program, succeeded: true, .. } if program == name => {
                    return None;
                }
                EventKind::ProgramExit { program, detail, .. } if program == name => {
                    failure = Some(format_truncated(detail, MAX_SHOWN_BYTES));
                }
                _ => {}
            }
        }
        failure
    }

    /// Describes the faults or the restart that preceded `time`, if any.
    fn describe_disturbance(&self, time: Nanos) -> Option<String> {
        if self.start_of(Phase::DurabilityCheck).is_some_and(|start| start < time)
            && self.plan.faults.is_empty()
            && !self.server.description.is_volatile
        {
            let text = "the cluster works, but not after all nodes have restarted with their files \
                        intact. That is a bug, unless a restart needs another step (`restart`, \
                        [on-start]), or the server keeps nothing on disk by design (`volatile`)";
            return Some(text.to_owned());
        }

        let mut faults = Vec::new();
        for event in self.events.iter().take_while(|event| event.at <= time) {
            if let EventKind::FaultStart { kind, detail, .. } = &event.kind {
                faults.push(match kind {
                    FaultKind::Task => format!("the task `{}`", detail.how),
                    FaultKind::Destroy => "the loss of the leader".to_owned(),
                    _ => "a brief partition".to_owned(),
                });
            }
        }
        faults.dedup();
        if faults.is_empty() {
            return None;
        }
        let faults = faults.join(" and ");
        Some(format!("a node did not recover from {faults}"))
    }

    fn successes(&self) -> impl Iterator<Item = (&Event, OpId, NodeId)> {
        self.events.iter().filter_map(|event| match &event.kind {
            EventKind::Return { id, outcome, node } if matches!(**outcome, Outcome::Ok { .. }) => {
                Some((event, *id, *node))
            }
            _ => None,
        })
    }

    /// Returns the nodes that have served this kind of operation before the restart.
    pub(super) fn serving_nodes(&self, kind: OpKind) -> NodeSet {
        let limit = self.start_of(Phase::DurabilityCheck).unwrap_or(Nanos::MAX);
        let served = self.successes().filter(|(event, id, _)| {
            event.at < limit && self.op(*id).is_some_and(|op| op.kind() == kind)
        });
        served.map(|(_, _, node)| node).collect()
    }

    /// Returns the refusal with which the `nodes` have answered the last of the final reads, if there is one.
    pub(super) fn usual_refusal(&self, nodes: NodeSet) -> Option<Refusal> {
        let period = self.start_of(Phase::FinalReads)?..self.start_of(Phase::FinalWrites)?;
        let is_read = |id| self.op(id).is_some_and(Op::is_read);

        // Find the reason of each node's latest reply, unless it has left a later read unanswered.
        let mut reasons = BTreeMap::new();
        for event in self.events.iter().filter(|event| period.contains(&event.at)) {
            match &event.kind {
                EventKind::Request { node, id } if is_read(*id) => _ = reasons.remove(node),
                EventKind::Reply { node, request, error: Some(error), .. }
                    if is_read(OpId::from_request_id(*request)) =>
                {
                    reasons.insert(*node, error);
                }
                _ => {}
            }
        }

        // A server that doesn't listen gets a refusal too, but that is no answer.
        let answers = [Refusal::NotLeader { hint: 0 }, Refusal::Dropped];
        answers.into_iter().find(|refusal| {
            let has_refused =
                |node| reasons.get(&node).is_some_and(|reason| **reason == refusal.name());
            !nodes.is_empty() && nodes.iter().all(has_refused)
        })
    }

    pub(super) fn first_success_after(&self, time: Nanos) -> Option<Nanos> {
        self.successes().map(|(event, ..)| event.at).find(|at| *at > time)
    }

    pub(super) fn op(&self, id: OpId) -> Option<&Op> {
        self.report
            .history
            .operations
            .iter()
            .find(|operation| operation.id == id)
            .map(|operation| &operation.op)
    }

    pub(super) fn write_latency(&self) -> Nanos {
        writes(&self.events).iter().map(|(start, end)| end - start).min().unwrap_or(0)
    }

    /// Returns the last exchange of the selected operations, preferably one in which the server has
    /// responded.
    pub(super) fn last_exchange(&self, is_selected: impl Fn(OpId) -> bool) -> Option<Exchange> {
        let mut exchanges: Vec<(OpId, Exchange)> = Vec::new();
        for event in &self.events {
            match &event.kind {
                EventKind::WireRequest { node, id, text } if is_selected(*id) => {
                    let request = text.to_string();
                    exchanges.push((*id, Exchange { node: *node, request, response: None }));
                }
                EventKind::WireResponse { node, id, text } if is_selected(*id) => {
                    let response = Some(text.to_string());
                    match exchanges
                        .iter_mut()
                        .rfind(|(sent_id, sent)| sent_id == id && sent.node == *node)
                    {
                        Some((_, exchange)) => exchange.response = response,
                        None => {
                            let request = "(not sent)".to_owned();
                            exchanges.push((*id, Exchange { node: *node, request, response }));
                        }
                    }
                }
                _ => {}
            }
        }

        // A follower's refusal reveals the least. An explanation of Squall's own is in parentheses.
        exchanges.into_iter().map(|(_, exchange)| exchange).max_by_key(|exchange| {
            exchange.response.as_ref().map(|text| (!text.starts_with('('), !self.is_refusal(text)))
        })
    }

    fn is_refusal(&self, response: &str) -> bool {
        let Some(operations) = self.server.description.operations() else { return false };
        let mut endpoints = operations.get.iter().chain(&operations.put);
        endpoints
            .any(|endpoint| matches!(endpoint.interpret(response), Some((Meaning::Refused, _))))
    }

    /// Returns the last exchange of the run if it is that of a failed read, although the response
    /// contains a value that was written.
    pub(super) fn unrecognized_read(&self) -> Option<Exchange> {
        let operations = &self.report.history.operations;
        let last = operations.last().filter(|last| last.op.is_read())?;
        if self.successes().any(|(_, id, _)| id == last.id) {
            return None;
        }

        let exchange = self.last_exchange(|id| id == last.id)?;
        let response = exchange.response.as_deref()?;
        let is_in_response = |op: &Op| match op {
            Op::Put { value, .. } => response.contains(&*String::from_utf8_lossy(value)),
            _ => false,
        };
        operations.iter().any(|operation| is_in_response(&operation.op)).then_some(exchange)
    }

    /// Names a program that has had work to do for a node, but has never tried to reach one over the
    /// network.
    fn unconnected_program(&self, description: &Description, survey: &Survey) -> Option<String> {
        // A server that exits may not have left the program any time to connect.
        if matches!(self.obstacle(), Some(Obstacle::Exit(..))) && !self.violations().is_empty() {
            return None;
        }

        let has_client = matches!(description.interface, Interface::Program(..));
        let has_request = self.last_exchange(|_| true).is_some();
        if has_client && has_request && survey.borrow().contacted.is_empty() {
            return Some("the client program".to_owned());
        }

        let Clues { tcp, udp, .. } = &self.clues;
        if tcp.has_destination(OPERATOR) || udp.has_destination(OPERATOR) {
            return None;
        }

        let Actions { init, on_start, ready, digest, .. } = &description.actions;
        let actions =
            [("init", init), ("on-start", on_start), ("ready", ready), ("digest", digest)];
        let (name, _) = actions.into_iter().find(|(name, action)| {
            matches!(action, Some(Action::Program(_))) && self.persistent_failure(name).is_some()
        })?;
        Some(format!("the program of [{name}]"))
    }

    /// Returns the node whose server has exited last, if any.
    fn exited_node(&self) -> Option<NodeId> {
        self.events.iter().rev().find_map(|event| match &event.kind {
            EventKind::ProgramExit { node, .. } if *node != OPERATOR => Some(*node),
            _ => None,
        })
    }

    /// Describes the obstacle of a run that has not passed, or else its first violation.
    pub(super) fn explain(self, description: &Description) -> Problem {
        let first = self.violations().first().cloned();
        let mut context = first.as_ref().and_then(|found| self.describe_disturbance(found.at));

        let mut problem = match self.obstacle() {
            Some(Obstacle::Exit(node, detail)) => {
                let tier = self.plan.scenario.cluster.tier_of(node);
                let tier = tier.map(|tier| format!(" ({tier})")).unwrap_or_default();
                // A halt without a violation is a limit of Squall, such as a missing system call.
                let problem = Problem::new(format!("on n{node}{tier}, {detail}"), self);
                Problem { may_be_bug: first.is_some(), ..problem }.with_log_of(node)
            }
            Some(Obstacle::Setup(reason)) => {
                let is_stuck = self.report.verdict.inconclusive_cause()
                    == Some(InconclusiveCause::UnfinishedProgram);
                let problem = Problem::new(reason, self).with_log_of(OPERATOR).with_log_of(1);
                Problem { is_stuck, may_be_bug: is_stuck, ..problem }
            }
            Some(Obstacle::Stall(violation)) => {
                explain_stall(description, &violation, self).with_either_at_fault()
            }
            None => {
                let first = first.expect("a run without an obstacle has failed a check");
                if first.is_from(CheckId::Convergence) {
                    let text = "either the replicas differ, or their state or digest has something \
                                local, such as a node's ID";
                    context = Some(text.to_owned());
                } else if !first.is_from(CheckId::Durability) {
                    context = None;
                }
                Problem::new(first.message, self)
            }
        };
        problem.notes.extend(context);
        problem
    }
}

/// Returns the start and the end of the last attempt of each successful write.
fn writes(events: &[Event]) -> Vec<(Nanos, Nanos)> {
    let mut attempts = BTreeMap::new();
    let mut writes = Vec::new();
    for event in events {
        match &event.kind {
            EventKind::Invoke { id, op } if !op.is_read() => _ = attempts.insert(id, event.at),
            EventKind::Attempt { id, .. } => _ = attempts.entry(id).and_modify(|at| *at = event.at),
            EventKind::Return { id, outcome, .. } if matches!(**outcome, Outcome::Ok { .. }) => {
                writes.extend(attempts.get(id).map(|start| (*start, event.at)));
            }
            _ => {}
        }
    }
    writes
}

/// Returns the time from the first fault until the next successful write.
pub(super) fn failover_time(events: &[Event]) -> Option<Nanos> {
    let lost_at =
        events.iter().find(|event| matches!(event.kind, EventKind::FaultStart { .. }))?.at;
    writes(events).iter().find(|(start, _)| *start > lost_at).map(|(_, end)| end - lost_at)
}

fn explain_stall(description: &Description, violation: &Violation, run: TrialRun) -> Problem {
    let reason = &violation.message;
    if run.persistent_failure("digest").is_some() {
        return Problem::new(format!("{reason}; [digest] has not succeeded at any node"), run);
    }

    let stuck = violation.ops.last().copied();
    let since = stuck.map_or(0, |id| id.number.saturating_sub(description.usual_nodes()));
    let has_restarted = run.start_of(Phase::DurabilityCheck).is_some() && !description.is_volatile;

    // An exchange from before the restart doesn't explain why a node is not ready after it.
    let exchange = match stuck {
        None if has_restarted => None,
        Some(stuck) if !violation.nodes.is_empty() => run.last_exchange(|id| id == stuck),
        _ => run.last_exchange(|id| id.client > 0 && id.number >= since),
    };
    let is_answered = exchange.as_ref().is_some_and(|exchange| exchange.response.is_some());

    // A request is only a suspect if it has never worked.
    let suspect =
        stuck.and_then(|id| run.op(id)).filter(|op| run.serving_nodes(op.kind()).is_empty());
    let advice = match (&description.interface, suspect.map(table_name)) {
        (Interface::Http(_), Some(table)) if is_answered => {
            Some(format!("no response has counted as a result of [{table}]"))
        }
        (Interface::Program(..), Some(_)) if !is_answered => {
            Some("there was no answer; check that the client program flushes each result".into())
        }
        _ => None,
    };

    let named = violation.nodes.first().copied();
    let node = run
        .exited_node()
        .or(named)
        .or(exchange.as_ref().map(|exchange| exchange.node))
        .unwrap_or(1);
    let awaited = run.clues.awaited.iter().map(|step| format!("still waiting for {}", step.text));
    let details = awaited.collect();

    let when = if has_restarted { "after a restart, " } else { "" };
    let problem = Problem { details, ..Problem::new(format!("{when}{reason}"), run) };
    let mut problem = problem.with_exchange(exchange).with_log_of(node);

    // A cluster that has worked until a fault has the right addresses, commands and requests.
    problem.is_stuck = problem.run.report.counters.faults == 0;
    if problem.is_stuck {
        problem.notes.extend(advice);
    }
    problem
}

/// The reason why a trial has failed, with the evidence for it.
pub(super) struct Problem {
    text: String,
    details: Vec<String>,
    /// The interpretations and the advice, which follow the evidence.
    notes: Vec<String>,
    /// The machines whose logs are shown.
    logs: Vec<NodeId>,
    /// Whether the run has timed out, so that its addresses and processes are shown.
    is_stuck: bool,
    /// Whether the server is as likely to be at fault as its description.
    may_be_bug: bool,
    pub(super) run: Box<TrialRun>,
}

impl Problem {
    pub(super) fn new(text: impl Into<String>, run: TrialRun) -> Self {
        Problem {
            text: text.into(),
            details: Vec::new(),
            notes: Vec::new(),
            logs: Vec::new(),
            is_stuck: false,
            may_be_bug: false,
            run: Box::new(run),
        }
    }

    /// Returns whether the run has failed before any write had succeeded.
    pub(super) fn precedes_first_write(&self) -> bool {
        writes(&self.run.events).is_empty()
    }

    /// Says that the evidence fits a bug in the server as well as a mistake in the description.
    pub(super) fn with_either_at_fault(mut self) -> Self {
        self.may_be_bug = true;
        self
    }

    pub(super) fn with_note(mut self, note: &str) -> Self {
        self.notes.push(note.to_owned());
        self
    }

    pub(super) fn with_log_of(mut self, node: NodeId) -> Self {
        self.logs.push(node);
        self
    }

    pub(super) fn with_exchange(mut self, exchange: Option<Exchange>) -> Self {
        if let Some(Exchange { node, request, response }) = exchange {
            let request = format_truncated(request, MAX_SHOWN_BYTES);
            let response =
                format_truncated(response.as_deref().unwrap_or("(none)"), MAX_SHOWN_BYTES);
            self.details.push(format!("request to n{node}: {request}\nresponse: {response}"));
        }
        self
    }

    pub(super) fn into_error(mut self, description: &Description, survey: &Survey) -> Error {
        if let Some(program) = self.run.unconnected_program(description, survey) {
            self.notes.push(format!(
                "{program} has not connected to any node. It runs on another machine, and can't see \
                 a node's files or Unix sockets. To reach those, start a relay from a TCP port in \
                 `wrapper`, as in \"Local sockets and join tokens\" in the book \
                 (reference/servers/starting.md)"
            ));
        }

        // Nothing else can work with TLS, so the other evidence would only mislead.
        let protocols = &survey.borrow().protocols;
        let problem = match protocols.iter().find(|(_, protocol)| **protocol == Protocol::Tls) {
            Some((port, _)) => format!(
                "port {port} answers with TLS, which Squall's own requests cannot use; turn TLS \
                 off for this port, or use a client program (`client`), and a `command` in each \
                 action"
            ),
            None => self.describe(),
        };
        Error::Trial { name: description.name.clone(), problem, run: self.run }
    }

    /// Formats the problem, its evidence and its notes.
    pub(super) fn describe(&self) -> String {
        let Problem { text, details, notes, logs, is_stuck, may_be_bug, run } = self;
        let mut lines = vec![text.clone()];
        if *may_be_bug {
            lines.push("either the description or the server may be at fault".to_owned());
        }
        lines.extend_from_slice(details);

        if *is_stuck {
            lines.extend(run.clues.describe_addresses());
            lines.extend(logs.iter().filter_map(|machine| run.clues.describe_processes(*machine)));
        }
        for node in logs {
            lines.extend(run.log_excerpt(*node));
        }

        let refusals = run.clues.describe_refusals();
        lines.extend(notes.iter().chain(&refusals).map(|note| format!("note: {note}")));
        lines.join("\n")
    }
}
