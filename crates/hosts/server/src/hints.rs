//! Hints for a run whose failure may be due to the description, and not to a bug.
//!
//! The trial only starts the usual cluster, so a basic test is the first to use much of a
//! description. A hint names the key that may be wrong or missing, and must follow from an
//! observation. For example, `min-nodes` is suggested if a cluster of one never accepts a write, but
//! not if it loses one. Declaring a limit would hide a bug, so a hint always gives both readings.

use std::collections::BTreeMap;

use squall_history::Outcome;
use squall_scenario::Scenario;
use squall_simulator::{Liveness, RunReport};
use squall_system::diagnostics::format_truncated;
use squall_system::{NodeSet, Output, RaftEventKinds, Value};
use squall_trace::{CheckId, Event, EventKind, FaultKind, Phase, Verdict};

use crate::description::{Description, USUAL_VALUE_BYTES};

const MAX_RESPONSE_BYTES: usize = 120;

const LONG_PAUSE: &str = "all nodes were paused, so that everything expires; if the server can't \
                          survive that by design, shorten the pause (`max-pause`)";

const TASK_AFTER_PAUSE: &str = "all nodes were paused, so that everything expires; if the server may \
                                refuse a task until its next cleanup, add that response to the task's \
                                `ok`, and if a token has expired, shorten the pause (`max-pause`); \
                                otherwise, either change would hide a bug";

const LOST_NODE: &str = "this test loses a node, so `check` must only ask those in `{healthy}`";

/// A part of the description that a [basic test](crate::BasicTest) puts to use, and that may
/// therefore explain its failure.
#[derive(Clone, Copy)]
pub(crate) enum Hint {
    /// The membership request from one of these tables, if it has never succeeded.
    Request(&'static str),
    /// `recovery-deadline`, if a membership change has succeeded too late for the steps after it.
    SlowChanges,
    /// The `keys` that start the `nodes`, if the first node that isn't ready is one of them.
    Start { nodes: NodeSet, keys: &'static str },
    /// `max-value-bytes`, if only large values go wrong.
    ValueSize,
    /// `min-nodes` or `max-nodes`, if a cluster of an unusual size has never worked. The test's faults
    /// must come too late to explain that.
    ClusterSize,
    /// `max-nodes`, if a cluster of five has worked, and stalls after it has lost two nodes.
    QuorumOfFive,
    /// `previous-command`, if the cluster doesn't even work before the faults.
    PreviousCommand,
    /// The chosen `settings`, if the cluster doesn't even work before the faults.
    Settings,
    /// `always-replies`, if a request has never been answered.
    NoAnswer,
    /// `max-pause`, if the run has got as far as its pause, and no known failure explains it.
    Pause,
    /// `{healthy}`, if the final check has failed in a test that loses a node for good.
    LostNode,
}

/// The facts about a run, up to its final power failure, from which the hints follow.
#[derive(Default)]
pub(crate) struct Observations {
    has_faults: bool,
    pub(crate) is_formed: bool,
    /// The kinds of Raft event that have occurred.
    pub(crate) raft_events: RaftEventKinds,
    are_faults_over: bool,
    /// Whether a membership change has only succeeded after the faults.
    has_late_change: bool,
    /// Whether the whole cluster has been paused after the faults.
    has_long_pause: bool,
    is_health_checked: bool,
    /// The nodes that have started after a fault or to join the cluster, and have not become ready since.
    unready: NodeSet,
    /// The responses to each membership request since the last one that succeeded, by its number.
    responses: BTreeMap<u64, Vec<String>>,
}

impl Observations {
    pub(crate) fn observe(&mut self, event: &Event) {
        match &event.kind {
            _ if self.is_health_checked => {}
            EventKind::Phase { name: Phase::DurabilityCheck } => self.is_health_checked = true,
            EventKind::Phase { name: Phase::Recovery } => self.are_faults_over = true,
            EventKind::FaultStart { kind: FaultKind::Pause, .. } if self.are_faults_over => {
                self.has_long_pause = true;
            }
            EventKind::FaultStart { .. } => self.has_faults = true,
            EventKind::Formed {} => self.is_formed = true,
            EventKind::Raft { raft_event, .. } => self.raft_events.insert(raft_event.kind()),
            EventKind::Start { node, .. } if self.has_faults || self.is_formed => {
                self.unready.insert(*node);
            }
            EventKind::Ready { node } => self.unready.remove(*node),
            EventKind::AdminInvoke { id, .. } => _ = self.responses.insert(id.number, Vec::new()),
            EventKind::AdminDone { .. } => {
                self.responses.clear();
                self.has_late_change |= self.are_faults_over;
            }
            EventKind::WireResponse { id, text, .. } if id.client == 0 => {
                if let Some(responses) = self.responses.get_mut(&id.number) {
                    responses.push(text.trim_end().to_owned());
                }
            }
            _ => {}
        }
    }

    /// Puts the first of the `hints` that applies before the reason why a run has not passed.
    pub(crate) fn add_hint(
        &self,
        hints: &[Hint],
        description: &Description,
        scenario: &Scenario,
        report: &mut RunReport,
    ) {
        let mut operations = report.history.operations.iter();
        let has_written = operations.any(|operation| {
            !operation.op.is_read() && matches!(operation.outcome, Outcome::Ok { .. })
        });
        let has_worked = self.is_formed && (has_written || !description.has_clients());
        let is_failed_start = !has_worked && !self.has_faults;

        let first = report.verdict.violations().first();
        let is_known = first.is_some_and(|found| found.status.known_as().is_some());
        let is_unanswered = first.is_some_and(|found| found.is(Liveness::NoAnswer));
        let is_from_task = first.is_some_and(|found| found.is(Liveness::NoTask));
        let is_from_check =
            first.is_some_and(|found| found.signature.starts_with("sut/assertion#check"));

        let mut text = hints.iter().find_map(|hint| match *hint {
            Hint::Request(tables) => self.describe_change(tables),
            Hint::SlowChanges if self.has_late_change && self.responses.is_empty() => {
                let readings = bug_or_limit("recovery-deadline");
                Some(format!("a membership change has missed its deadline, {readings}"))
            }
            Hint::Start { nodes, keys } if !is_failed_start => self.describe_unready(nodes, keys),
            Hint::ValueSize => describe_large_values(description, report),
            Hint::ClusterSize if !has_worked => describe_size(description, scenario),
            Hint::QuorumOfFive if has_worked => self.describe_lost_quorum(report),
            Hint::PreviousCommand if is_failed_start => {
                Some("the server works, but not with `previous-command`".to_owned())
            }
            Hint::Settings if is_failed_start => Some(describe_settings(description, scenario)),
            Hint::NoAnswer if is_unanswered => {
                let readings = bug_or_limit("always-replies = false");
                Some(format!("a client was left waiting on an open connection, {readings}"))
            }
            Hint::Pause if self.has_long_pause && !is_known => {
                Some(if is_from_task { TASK_AFTER_PAUSE } else { LONG_PAUSE }.to_owned())
            }
            Hint::LostNode if is_from_check => Some(LOST_NODE.to_owned()),
            _ => None,
        });

        // A seed of `swarm` has no hints of its own, but may also have an unusual size.
        if text.is_none() && is_failed_start {
            text = describe_size(description, scenario);
        }

        let Some(text) = text else { return };
        match &mut report.verdict {
            Verdict::Fail(found) => found[0].add_hint(&text),
            Verdict::Inconclusive(why) => why.reason = format!("{text}. {}", why.reason),
            Verdict::Pass => {}
        }
    }

    /// Shows the response to the membership request from `tables`, if that has never succeeded.
    fn describe_change(&self, tables: &str) -> Option<String> {
        // An error is more useful than the list of members, which Squall requests before each attempt.
        let responses = self.responses.values().next()?;
        let response = responses.iter().max_by_key(|response| !response.starts_with('2'))?;
        let response = format_truncated(response, MAX_RESPONSE_BYTES);
        Some(format!("the request of {tables} never succeeded, and got the response `{response}`"))
    }

    /// Points to `max-nodes`, if a cluster of five has stalled after it lost two nodes.
    fn describe_lost_quorum(&self, report: &RunReport) -> Option<String> {
        let is_stalled = report.verdict.violations().first()?.is_from(CheckId::Liveness);
        if !self.has_faults || !is_stalled {
            return None;
        }

        let readings = bug_or_limit("max-nodes = 3");
        Some(format!("a cluster of 5 works, but not after it has lost two nodes, {readings}"))
    }

    /// Names the keys with which a procedure has started a node that never became ready.
    fn describe_unready(&self, nodes: NodeSet, keys: &str) -> Option<String> {
        let node = self.unready.iter().next().filter(|node| nodes.contains(*node))?;
        Some(format!("n{node} never became ready; unless that is a bug, check {keys}"))
    }
}

/// Points to `max-value-bytes`, if the server has cut a large value off, or has accepted only small ones.
fn describe_large_values(description: &Description, report: &RunReport) -> Option<String> {
    let operations = &report.history.operations;
    let is_large = |value: &&Value| value.len() > 2 * USUAL_VALUE_BYTES as usize;
    let large = Vec::from_iter(operations.iter().filter_map(|o| o.op.value().filter(is_large)));
    let bytes = large.first()?.len();

    // A truncated value shows the limit itself.
    for operation in operations {
        if let Outcome::Ok { output: Output::Value(Some(read)), .. } = &operation.outcome
            && is_large(&read)
            && large.iter().any(|value| value.len() > read.len() && value.starts_with(read))
        {
            let limit = read.len();
            let readings = bug_or_limit(&format!("max-value-bytes = {limit}"));
            return Some(format!("a value of {bytes} bytes was cut off after {limit}, {readings}"));
        }
    }

    // If only the large writes fail, the server may have a limit, but the run doesn't show which.
    let mut accepted = operations.iter().filter(|o| matches!(o.outcome, Outcome::Ok { .. }));
    let has_accepted = accepted.any(|operation| operation.op.value().filter(is_large).is_some());
    let is_write_stalled = report.verdict.violations().first()?.is(Liveness::NoWrite);
    if has_accepted || !is_write_stalled {
        return None;
    }

    let remark = match description.max_value_bytes {
        Some(limit) => format!("although `max-value-bytes` is {limit}"),
        None => bug_or_limit("max-value-bytes"),
    };
    Some(format!("no write of {bytes} bytes has succeeded, {remark}"))
}

/// Returns a clause with both readings of a failure that a `declaration` of a limit would avoid.
fn bug_or_limit(declaration: &str) -> String {
    format!("which is either a bug or a limit (`{declaration}`)")
}

/// Points to `min-nodes` or `max-nodes`, if the cluster has another size than that of the trial.
fn describe_size(description: &Description, scenario: &Scenario) -> Option<String> {
    let nodes = scenario.cluster.nodes;
    if nodes == description.usual_nodes() {
        return None;
    }

    let key = if nodes < description.usual_nodes() { "min-nodes" } else { "max-nodes" };
    let readings = bug_or_limit(&format!("{key} = 3"));
    Some(format!("three nodes work, but not a cluster of {nodes}, {readings}"))
}

/// Names the settings in which a scenario differs from the trial.
fn describe_settings(description: &Description, scenario: &Scenario) -> String {
    let chosen = description.settings.iter().filter_map(|setting| {
        let alternative = setting.alternative(scenario.system_options.get(&setting.name))?;
        Some(format!("{} = `{alternative}`", setting.name))
    });
    format!("the server works, but not with {}", Vec::from_iter(chosen).join(" and "))
}
