//! One run of a trial, and the description of its problems.

use std::collections::BTreeMap;

use squall_history::{OpId, Outcome};
use squall_scenario::Plan;
use squall_simulator::operator::OPERATOR;
use squall_simulator::{Liveness, RunReport};
use squall_system::diagnostics::format_truncated;
use squall_system::{HaltReason, Nanos, NodeId, NodeSet, Op, OpKind, Output, Role, Value};
use squall_trace::{CheckId, Event, EventKind, FaultKind, Phase, UnknownCause, Verdict, Violation};

use crate::calibration::{Protocol, Survey};
use crate::description::{Description, Interface};
use crate::monitor::{Clues, machine_name};
use crate::operations::table_name;
use crate::{Error, NOTE_PROGRAM, TIMED_OUT};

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
    Exit(NodeId, HaltReason, String),
    /// The run was cut off, for example by a program that keeps failing.
    Setup(String),
    Stall(Violation),
    Divergence(Violation),
}

impl TrialRun {
    /// Returns whether there was a crash, a stall or wrong data before the final restart.
    pub(super) fn fails_before_restart(&self) -> bool {
        use CheckId::{Convergence, Linearizable, Liveness, Sut};
        let restarted_at = self.start_of(Phase::DurabilityCheck).unwrap_or(Nanos::MAX);
        self.violations().iter().any(|violation| {
            violation.at < restarted_at
                && matches!(violation.check_id(), Some(Convergence | Linearizable | Liveness | Sut))
        })
    }

    /// Returns whether the write of `value` has had no effect, and has ended with an error or a closed
    /// connection. A request that times out has not been refused.
    pub(super) fn has_refused(&self, value: &Value) -> bool {
        let mut is_refused = false;
        for operation in &self.report.history.operations {
            let is_write = operation.op.value() == Some(value);
            match &operation.outcome {
                Outcome::Ok { output: Output::Value(Some(read)), .. } if read == value => {
                    return false;
                }
                Outcome::Ok { .. } if is_write => return false,
                _ if is_write => {
                    let exchange = self.last_exchange(|id| id == operation.id);
                    let response = exchange.and_then(|exchange| exchange.response);
                    is_refused = response.is_some_and(|text| text != TIMED_OUT);
                }
                _ => {}
            }
        }
        is_refused
    }

    pub(super) fn violations(&self) -> &[Violation] {
        match &self.report.verdict {
            Verdict::Fail(violations) => violations,
            Verdict::Pass | Verdict::Unknown(_) => &[],
        }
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

    pub(super) fn has_been_ready(&self, id: NodeId) -> bool {
        self.time_of(|kind| matches!(kind, EventKind::Ready { node } if *node == id)).is_some()
    }

    /// Returns the obstacle that the run has met before `phase` began, if any.
    pub(super) fn obstacle_before(&self, phase: Phase) -> Option<Obstacle> {
        let limit = match self.start_of(phase) {
            Some(start) if phase != Phase::Finished => start,
            _ => Nanos::MAX,
        };

        let mut events = self.events.iter().take_while(|event| event.at < limit);
        let exit = events.find_map(|event| match &event.kind {
            EventKind::Halt { reason: HaltReason::Stopped | HaltReason::Removed, .. } => None,
            EventKind::Halt { node, reason, detail } => {
                Some(Obstacle::Exit(*node, *reason, detail.to_string()))
            }
            _ => None,
        });
        if exit.is_some() {
            return exit;
        }

        use UnknownCause::{Nondeterminism, RunLimit, UnfinishedProgram, Unsupported};
        if let Verdict::Unknown(why) = &self.report.verdict
            && self.report.end_time < limit
            && matches!(why.cause, Unsupported | UnfinishedProgram | RunLimit | Nondeterminism)
        {
            return Some(Obstacle::Setup(why.reason.clone()));
        }

        let mut violations = self.violations().iter().filter(|violation| violation.at < limit);
        violations.find_map(|violation| match violation.check_id()? {
            CheckId::Liveness => Some(Obstacle::Stall(violation.clone())),
            // After a restart, replicas may differ because of a lost write.
            CheckId::Convergence if phase != Phase::Finished => {
                Some(Obstacle::Divergence(violation.clone()))
            }
            _ => None,
        })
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

    /// Returns the names and messages of the operator's failed checks and assertions.
    pub(super) fn failed_programs(&self) -> Vec<(String, String)> {
        let failures = self.events.iter().filter_map(|event| match &event.kind {
            EventKind::AssertionFailed { node: OPERATOR, name, message } => {
                Some((name.to_string(), format_truncated(message, MAX_SHOWN_BYTES)))
            }
            _ => None,
        });
        failures.collect()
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

    /// Names the tasks that have been started, if any, as in "the task `a` or `b`".
    pub(super) fn started_tasks(&self) -> Option<String> {
        let names = self.events.iter().filter_map(|event| match &event.kind {
            EventKind::FaultStart { kind: FaultKind::Task, detail, .. } => {
                Some(format!("`{}`", detail.how))
            }
            _ => None,
        });
        let names = Vec::from_iter(names.collect::<std::collections::BTreeSet<_>>());
        if names.is_empty() {
            return None;
        }
        Some(format!("the task {}", names.join(" or ")))
    }

    /// Returns the last digest of the run, unless it is so long that its event may omit a part.
    pub(super) fn last_digest(&self) -> Option<String> {
        const MAX_BYTES: usize = 200;
        let digest = self.events.iter().rev().find_map(|event| match &event.kind {
            EventKind::ProgramExit { node: OPERATOR, program, succeeded: true, detail, .. } => {
                (&**program == "digest").then(|| detail.to_string())
            }
            _ => None,
        });
        digest.filter(|digest| digest.len() <= MAX_BYTES)
    }

    /// Returns whether the last action of the operator that has failed is `name`.
    fn has_failed_last(&self, name: &str) -> bool {
        let last = self.events.iter().rev().find_map(|event| match &event.kind {
            EventKind::ProgramExit { node: OPERATOR, program, succeeded: false, .. } => {
                Some(program)
            }
            _ => None,
        });
        last.is_some_and(|program| program == name)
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

    /// Returns the start and the end of the last attempt of each successful write.
    fn writes(&self) -> Vec<(Nanos, Nanos)> {
        let mut attempts = BTreeMap::new();
        for event in &self.events {
            if let EventKind::Attempt { id, .. } = event.kind {
                attempts.insert(id, event.at);
            }
        }

        let writes =
            self.successes().filter(|(_, id, _)| self.op(*id).is_some_and(|op| !op.is_read()));
        writes.map(|(event, id, _)| (attempts[&id], event.at)).collect()
    }

    pub(super) fn write_latency(&self) -> Nanos {
        self.writes().iter().map(|(start, end)| end - start).min().unwrap_or(0)
    }

    /// Returns the time from the destruction of a node until the next successful write.
    pub(super) fn failover_time(&self) -> Option<Nanos> {
        let lost_at = self.time_of(|kind| {
            matches!(kind, EventKind::FaultStart { kind: FaultKind::Destroy, .. })
        })?;
        self.writes().iter().find(|(start, _)| *start > lost_at).map(|(_, end)| end - lost_at)
    }

    /// Returns whether a node has logged an election after another's destruction, or ever crashed.
    /// A description that fails to make it a voter would explain neither.
    pub(super) fn has_reaction_to_loss(&self) -> bool {
        let mut is_lost = false;
        let mut highest_term = None;
        for event in &self.events {
            match event.kind {
                EventKind::FaultStart { kind: FaultKind::Destroy, .. } => is_lost = true,
                EventKind::Role { term, .. } if !is_lost => highest_term = highest_term.max(term),
                EventKind::Role { role, term, .. }
                    if role == Role::Leader || highest_term.is_some() && term > highest_term =>
                {
                    return true;
                }
                _ => {}
            }
        }
        self.violations().iter().any(|violation| violation.check_id() == Some(CheckId::Sut))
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

        // An explanation of Squall's own is in parentheses.
        let rank =
            |exchange: &Exchange| exchange.response.as_ref().map(|text| !text.starts_with('('));
        exchanges.into_iter().map(|(_, exchange)| exchange).max_by_key(rank)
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

    /// Returns the node whose server has exited last, if any.
    fn exited_node(&self) -> Option<NodeId> {
        self.events.iter().rev().find_map(|event| match &event.kind {
            EventKind::ProgramExit { node, .. } if *node != OPERATOR => Some(*node),
            _ => None,
        })
    }
}

impl Obstacle {
    pub(super) fn explain(self, description: &Description, run: TrialRun) -> Problem {
        match self {
            Obstacle::Exit(node, _, detail) => {
                let role = run.plan.scenario.cluster.role_of(node);
                let role = role.map(|role| format!(" ({role})")).unwrap_or_default();
                Problem::new(format!("on n{node}{role}, {detail}"), run).with_log_of(node)
            }
            Obstacle::Setup(reason) => {
                let is_stuck =
                    run.report.verdict.unknown_cause() == Some(UnknownCause::UnfinishedProgram);
                let problem = Problem::new(reason, run).with_log_of(OPERATOR).with_log_of(1);
                Problem { is_stuck, ..problem }
            }
            Obstacle::Divergence(violation) => {
                let text = format!(
                    "{}; [digest] must capture only what all replicas share, and the nodes must \
                     form one cluster",
                    violation.message
                );
                Problem::new(text, run)
            }
            Obstacle::Stall(violation) => explain_stall(description, &violation, run),
        }
    }
}

fn explain_stall(description: &Description, violation: &Violation, run: TrialRun) -> Problem {
    let reason = violation.message.split(", after ").next().unwrap_or_default();
    if run.start_of(Phase::FinalWrites).is_some() && run.has_failed_last("digest") {
        let text = format!("{reason}; check [digest], and that the nodes form one cluster");
        return Problem::new(text, run);
    }

    let stuck = violation.ops.last().copied();
    let since = stuck.map_or(0, |id| id.number.saturating_sub(description.usual_nodes()));
    let has_restarted = run.start_of(Phase::DurabilityCheck).is_some() && !description.is_volatile;

    // An exchange from before the restart doesn't explain why a node is not ready after it.
    let exchange = match stuck {
        None if has_restarted => None,
        _ => run.last_exchange(|id| id.client > 0 && id.number >= since),
    };
    let is_answered = exchange.as_ref().is_some_and(|exchange| exchange.response.is_some());

    let table = stuck.and_then(|id| run.op(id)).map(table_name);
    let interface = match (&description.interface, table) {
        (Interface::Http(_), Some(table)) => format!(", `port` and [{table}]"),
        (Interface::Program(..), Some(_)) if !is_answered => {
            ", and that the client program flushes each result".to_owned()
        }
        _ if description.port.is_some() => " and `port`".to_owned(),
        _ => String::new(),
    };

    let is_unready = violation.is(Liveness::NotReady);
    let named = violation.nodes.first().copied();
    let role = named.and_then(|node| run.plan.scenario.cluster.role_of(node));
    let readiness = match role {
        Some(role) if is_unready => format!(", and the keys of [roles.{role}]"),
        None if is_unready && description.defines_readiness() => {
            ", and `log.ready` or [ready], which must hold in every start".to_owned()
        }
        _ => String::new(),
    };
    let advice = format!("check `command`, the peers' addresses{interface}{readiness}");

    let node = run
        .exited_node()
        .or(named)
        .or(exchange.as_ref().map(|exchange| exchange.node))
        .unwrap_or(1);
    let awaited = run.clues.awaited.iter().map(|step| format!("still waiting for {}", step.text));
    let details = awaited.collect();

    let when = if has_restarted { "after a restart, " } else { "" };
    let problem = Problem { details, ..Problem::new(format!("{when}{reason}"), run) };
    let mut problem = problem.with_exchange(exchange).with_log_of(node).with_note(&advice);
    problem.is_stuck = true;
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
    run: Box<TrialRun>,
}

impl Problem {
    pub(super) fn new(text: impl Into<String>, run: TrialRun) -> Self {
        Problem {
            text: text.into(),
            details: Vec::new(),
            notes: Vec::new(),
            logs: Vec::new(),
            is_stuck: false,
            run: Box::new(run),
        }
    }

    /// Returns whether the run has failed before any write had succeeded.
    pub(super) fn precedes_first_write(&self) -> bool {
        self.run.writes().is_empty()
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

    pub(super) fn into_error(self, description: &Description, survey: &Survey) -> Error {
        let Problem { text, details, mut notes, logs, is_stuck, run } = self;
        let usage = survey.borrow();

        // Nothing else can work then, so the other evidence would only mislead.
        if let Some((port, _)) =
            usage.protocols.iter().find(|(_, protocol)| **protocol == Protocol::Tls)
        {
            let problem = format!(
                "port {port} answers with TLS, which Squall's own requests cannot use; turn TLS \
                 off for this port, or use a client program (`client`), and a `command` in each \
                 action"
            );
            return Error::Trial { name: description.name.clone(), problem, run };
        }

        let mut lines = vec![text];
        lines.extend(details);

        if is_stuck {
            lines.extend(run.clues.describe_addresses());
            lines.extend(logs.iter().filter_map(|machine| run.clues.describe_processes(*machine)));
        }

        for node in &logs {
            lines.extend(run.log_excerpt(*node));
        }

        notes.extend(run.clues.describe_refusals());
        lines.extend(notes.iter().map(|note| format!("note: {note}")));

        Error::Trial { name: description.name.clone(), problem: lines.join("\n"), run }
    }
}
