//! Formats the result of a torture test: the verdict on its history, followed by statistics about
//! the processes.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::{Value, json};
use squall_history::formats::ImportedHistory;
use squall_history::linearizability::ExplainedVerdict;
use squall_history::{CowStr, Outcome, Violation};
use squall_scenario::Plan;
use squall_system::Nanos;
use squall_trace::{Event, EventKind, text};

use super::TortureArgs;
use crate::cli::check::CheckResult;
use crate::cli::output::detail;
use crate::cli::run::failure_time;
use crate::cli::{format, program};

/// The maximum number of faults listed before a violation.
const FAULTS_SHOWN: usize = 5;

/// The result of a torture test, with everything needed to print it.
pub(super) struct TortureResult<'a> {
    pub(super) args: &'a TortureArgs,
    pub(super) plan: &'a Plan,
    pub(super) overrides: &'a [(String, String)],
    pub(super) report: &'a squall_torture::TortureReport,
    pub(super) input: &'a ImportedHistory,
    pub(super) explained: ExplainedVerdict,
    pub(super) wall: Duration,
    /// The path of the history, if it was saved.
    pub(super) history: Option<PathBuf>,
    /// The exit code for the signal that interrupted the test, if any.
    pub(super) interrupted: Option<u8>,
}

/// Statistics about a torture test.
#[derive(Debug, Default)]
struct Counts {
    ok: u64,
    failed: u64,
    unknown: u64,
    kills: u64,
    starts: u64,
    /// Nodes that shut down cleanly after being removed from the cluster.
    left: u64,
    /// The numbers of membership changes that succeeded and failed.
    changes: (u64, u64),
    /// The number of injected faults of each kind.
    faults: BTreeMap<CowStr, u64>,
}

impl TortureResult<'_> {
    /// Returns the exit code. A signal's code is used only if the check was inconclusive.
    pub(super) fn exit_code(&self) -> u8 {
        let is_open = matches!(self.explained, ExplainedVerdict::Unknown(_));
        self.interrupted.filter(|_| is_open).unwrap_or_else(|| self.check_result().exit_code())
    }

    fn check_result(&self) -> CheckResult<'_> {
        CheckResult {
            path: self.history.as_deref().unwrap_or(Path::new("-")),
            input: self.input,
            explained: self.explained.clone(),
            other_violations: self.report.findings.clone(),
            wall: self.wall,
        }
    }

    /// Formats the result as human-readable text.
    pub(super) fn to_text(&self, color: bool) -> String {
        let mut text = self.check_result().to_text(color);
        let counts = counts(self.report);
        let faults: u64 = counts.faults.values().sum();
        let kinds = counts.faults.iter().map(|(kind, count)| format!("{count} {kind}"));
        let kinds = kinds.collect::<Vec<_>>().join(", ");
        let faults = format::count(faults, "fault", "faults");
        let kinds = if kinds.is_empty() { String::new() } else { format!(" ({kinds})") };
        text += &format!("          {faults}{kinds}\n");
        let (made, not_made) = counts.changes;
        let (connections, broken) = self.report.connections;
        text += &format!(
            "          {} ok, {} failed, {} unknown; {}, {}, {made} of {} completed; {} of \
                 {} broken\n",
            format::thousands(counts.ok),
            format::thousands(counts.failed),
            format::thousands(counts.unknown),
            format::count(counts.kills, "kill", "kills"),
            format::count(counts.starts, "start", "starts"),
            format::count(made + not_made, "membership change", "membership changes"),
            format::thousands(broken),
            format::count(connections + broken, "connection", "connections"),
        );
        if let Some(violation) = self.violation() {
            let time = failure_time(violation, Nanos::MAX);
            let events = self.report.events.iter().take_while(|event| event.at <= time);
            let faults: Vec<&Event> =
                events.filter(|event| matches!(event.kind, EventKind::FaultStart { .. })).collect();
            for fault in &faults[faults.len().saturating_sub(FAULTS_SHOWN)..] {
                let (at, what) = (text::time(fault.at), text::describe(&fault.kind));
                text += &detail("fault", &format!("{at}  {what}"));
            }
        }
        if let Some(path) = &self.history {
            let path = format::shell_quote(&path.display().to_string());
            text += &detail("history", &path);
            text += &detail("check", &format!("{} check {path}", program::command()));
        }
        text + &detail("same plan", &self.args.command(&program::command(), self.plan.seed))
    }

    fn violation(&self) -> Option<&Violation> {
        match &self.explained {
            ExplainedVerdict::No(proof) => Some(&proof.violation),
            _ => self.report.findings.first(),
        }
    }

    /// Returns the result as one JSON object.
    pub(super) fn to_json(&self) -> Value {
        let counts = counts(self.report);
        let check: Value = serde_json::from_str(&self.check_result().to_json())
            .expect("the check result is valid JSON");
        let overrides: Vec<String> =
            self.overrides.iter().map(|(key, value)| format!("{key}={value}")).collect();
        json!({
            "type": "torture",
            "v": "1.0",
            "squall": crate::VERSION,
            "scenario": self.plan.scenario.name,
            "seed": self.plan.seed,
            "set": overrides,
            "exit": self.exit_code(),
            "sig": self.violation().map(Violation::signature),
            "check": check,
            "ok": counts.ok,
            "failed": counts.failed,
            "unknown": counts.unknown,
            "kills": counts.kills,
            "starts": counts.starts,
            "left": counts.left,
            "changes_made": counts.changes.0,
            "changes_not_made": counts.changes.1,
            "faults": counts.faults,
            "connections": self.report.connections.0,
            "connections_broken": self.report.connections.1,
            "peer_bytes": self.report.bytes,
            "differences": squall_torture::limitations(self.plan),
            "history": self.history.as_ref().map(|path| path.display().to_string()),
            "same_plan": self.args.command(&program::command(), self.plan.seed),
            "wall_ms": u64::try_from(self.wall.as_millis()).unwrap_or(u64::MAX),
        })
    }
}

fn counts(report: &squall_torture::TortureReport) -> Counts {
    let mut counts = Counts::default();
    for operation in &report.history.operations {
        match operation.outcome {
            Outcome::Ok { .. } => counts.ok += 1,
            Outcome::Failed(_) => counts.failed += 1,
            Outcome::Unknown(_) => counts.unknown += 1,
        }
    }
    for event in &report.events {
        match &event.kind {
            EventKind::Crash { .. } => counts.kills += 1,
            EventKind::Start { .. } => counts.starts += 1,
            EventKind::Halt { reason: squall_system::HaltReason::Removed, .. } => counts.left += 1,
            EventKind::FaultStart { name, .. } => {
                *counts.faults.entry(name.clone()).or_default() += 1
            }
            EventKind::AdminDone { .. } => counts.changes.0 += 1,
            EventKind::AdminFailed { .. } => counts.changes.1 += 1,
            _ => {}
        }
    }
    counts
}
