//! Formats the result of a run as text or JSON.
//!
//! Without `--verbose`, a pass takes a few lines and a failure at most 25, including the banner. A failure
//! ends with the command that reproduces it. It is printed before it is verified, so the result of
//! the verification comes afterwards, if there is anything to say.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use serde_json::{Value, json};
use squall::InjectedBug;
use squall::internal::planned_run::PlannedRun;
use squall::internal::recording::FailureSummary;
use squall_simulator::{
    Availability, MissedFault, MissedOperation, Outage, RunReport, UnsupportedFeature,
};
use squall_sweep::format::format_labeled;
use squall_sweep::text::{advise_longer_deadline, format_explain_command};
use squall_sweep::{Divergence, RunRecord, ViolationRecord};
use squall_system::RaftEventKind;
use squall_trace::account::{Account, Note, NoteKind};
use squall_trace::{
    AppliedExemption, Assessment, InconclusiveCause, Question, Status, Tally, TestVerdict, Verdict,
    Violation,
};

use crate::execution::case;
use crate::execution::record;
use crate::input::description_path::description_path;
use crate::printing::format::{
    self, TEXT_COLUMN, format_count, format_thousands, wrap_after_label, wrap_text,
};
use crate::printing::invocation;
use crate::printing::output::{self, detail};

/// Maximum number of characters shown of a violation message.
const MAX_MESSAGE_CHARS: usize = 400;

/// Maximum number of characters shown of a setup error that has followed a violation.
const MAX_SETUP_ERROR_CHARS: usize = 140;

/// The width of the signature's column in the first line of a failure.
const SIGNATURE_CHARS: usize = 40;

/// Maximum number of events, nodes or log indexes listed as evidence.
const MAX_EVIDENCE_ITEMS: usize = 4;

/// Maximum number of faults and operations to list as having had no effect.
const MAX_MISSED_STEPS: usize = 3;

/// Maximum number of lines of a failure without `--verbose`. The banner takes another one.
const MAX_FAILURE_LINES: usize = 24;

/// The result of rerunning a failure to check that it is deterministic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Verification {
    /// The run was not repeated.
    Skipped,
    /// The run has yet to be repeated.
    Pending,
    /// A second run in a new process produced the same events.
    FreshProcess,
    /// The second run produced different events.
    Diverged(Divergence),
}

/// The result of a run, with everything needed to print it.
pub(crate) struct RunResult<'a> {
    pub(crate) run: &'a PlannedRun,
    pub(crate) report: RunReport,
    pub(crate) tally: Tally,
    /// The expectation that a passing run missed, if any.
    pub(crate) unmet: Option<String>,
    /// The explanation of the first violation, if the run failed.
    pub(crate) explanation: FailureSummary,
    pub(crate) verified: Verification,
    /// The path of the trace, if one was saved.
    pub(crate) trace: Option<PathBuf>,
    /// The path of the HTML report, if one was written.
    pub(crate) html_report: Option<PathBuf>,
    /// The command line that reproduces the run.
    pub(crate) reproduce: String,
    pub(crate) wall: Duration,
    /// The lines about the cost of a server's run without any reruns, if the output is verbose.
    pub(crate) cost: String,
    pub(crate) account: Account,
    pub(crate) is_verbose: bool,
}

impl RunResult<'_> {
    pub(crate) fn verdict(&self) -> TestVerdict {
        self.tally.verdict(Question::AnyViolation)
    }

    fn injected_bug(&self) -> Option<&InjectedBug> {
        self.run.sut.injected_bug(self.run.plan.scenario.injected_bug.as_ref()?).ok()
    }

    /// Formats the result as human-readable text, without the result of its verification.
    pub(crate) fn to_text(&self, color: bool) -> String {
        let Some(reason) = self.describe_unreproduced() else { return self.format_verdict(color) };

        let label = output::verdict(TestVerdict::NoRepro, color);
        let rest = match self.report.verdict {
            Verdict::Pass => {
                let program = invocation::command_name();
                let hint = format!("one seed doesn't show a fix; use `{program} replay CASE`");
                detail("hint", &hint) + &self.format_next_steps()
            }
            _ => self.format_verdict(color),
        };
        format!("{label}  {}\n{rest}", wrap_after_label(&reason))
    }

    fn describe_unreproduced(&self) -> Option<String> {
        if self.verdict() != TestVerdict::NoRepro {
            return None;
        }

        let expected = self.run.plan.scenario.expect.signatures.first()?;
        let now = case::verdict_label(&self.report);
        Some(format!("the case is expected to fail with {expected}, but the verdict is now {now}"))
    }

    fn format_verdict(&self, color: bool) -> String {
        if let Some(unmet) = &self.unmet {
            let label = output::verdict(TestVerdict::Untested, color);
            let text = wrap_after_label(&format!("the run passed, but {unmet}"));
            return format!("{label}  {text}\n{}", self.format_next_steps());
        }

        let label = output::verdict(self.verdict(), color);
        let rest = self.format_statistics() + &self.format_account() + &self.cost;
        match &self.report.verdict {
            Verdict::Pass => format!(
                "{label}  {}, {}   hash {}   {}\n{rest}",
                format_count(self.report.counters.invoked, "op", "ops"),
                format_count(self.report.effective_faults, "fault", "faults"),
                squall_trace::format_hash(self.report.hash),
                self.format_times(),
            ),
            // The run has ended early, so its unchecked parts and its unused faults say nothing.
            Verdict::Inconclusive(why) if self.report.verdict.is_setup_error() => format!(
                "{label}  setup error: {}\n          {}\n{}",
                wrap_text(&why.reason, TEXT_COLUMN + "setup error: ".len(), TEXT_COLUMN),
                self.format_times(),
                self.format_next_steps()
            ),
            Verdict::Inconclusive(why) => format!(
                "{label}  {}\n          {}\n{rest}{}{}{}",
                wrap_text(&why.reason, self.verdict().word().len() + 2, TEXT_COLUMN),
                self.format_times(),
                self.format_program_output(),
                self.format_missed_faults(),
                self.format_next_steps()
            ),
            Verdict::Fail(violations) => self.format_failure(&violations[0], color),
        }
    }

    /// Formats the simulated time of the failure (or of the end of the run) and the elapsed
    /// wall-clock time.
    fn format_times(&self) -> String {
        let at = match self.report.verdict.violations().first() {
            Some(first) if first.at > 0 => first.at,
            _ => self.report.end_time,
        };
        format!(
            "sim {}   wall {}",
            squall_trace::text::format_time(at),
            format::format_wall_time(self.wall)
        )
    }

    /// Summarizes the run's operations, faults, outages and coverage, if the output is verbose.
    fn format_statistics(&self) -> String {
        if !self.is_verbose {
            return String::new();
        }

        let mut lines = vec![self.describe_operations(), self.describe_incidents()];
        if let Some(outages) = longest_outages(&self.report.availability) {
            lines.push(format!("longest outage: {outages}"));
        }

        let covered = self.report.application_coverage.iter().filter(|(_, hits)| **hits > 0);
        let mut reached: Vec<&str> = covered.map(|(name, _)| name.as_str()).collect();
        reached.extend(self.report.coverage.iter().map(|reached| -> &str { reached.point.name() }));
        if !reached.is_empty() {
            lines.push(format!("coverage: {}", reached.join(", ")));
        }

        let indent = |line: &String| format!("          {}\n", wrap_after_label(line));
        lines.iter().map(indent).collect()
    }

    fn describe_operations(&self) -> String {
        let counters = &self.report.counters;
        format!(
            "{} ok, {} failed and {} unknown ops in {}",
            format_thousands(counters.ok),
            format_thousands(counters.failed),
            format_thousands(counters.unknown),
            format_count(self.report.events, "event", "events"),
        )
    }

    /// Counts the elections, crashes and other incidents, except those that the system doesn't
    /// report.
    fn describe_incidents(&self) -> String {
        let counters = &self.report.counters;
        let dropped = counters.lost + counters.cut + counters.undelivered;
        let counts = [
            (counters.elections, "election", "elections"),
            (Some(counters.power_losses + counters.kills), "crash", "crashes"),
            (Some(counters.torn_writes), "torn write", "torn writes"),
            (Some(dropped), "message dropped", "messages dropped"),
            (Some(counters.duplicated), "duplicated", "duplicated"),
            (counters.snapshots_installed, "snapshot installed", "snapshots installed"),
        ];

        let counts =
            counts.iter().filter_map(|(n, one, many)| Some(format_count((*n)?, one, many)));
        counts.collect::<Vec<_>>().join(", ")
    }

    /// Formats the run's account. Verbose output also describes the first application of each exemption.
    fn format_account(&self) -> String {
        let mut lines = self.account.lines(self.is_verbose, "-v");

        let mut described = BTreeSet::new();
        for AppliedExemption { exemption, detail, .. } in &self.report.applied_exemptions {
            if self.is_verbose && described.insert(exemption) {
                let detail = format::truncate(&format::one_line(detail), MAX_MESSAGE_CHARS);
                lines.push(("exempt", format!("{}: {detail}", exemption.name())));
            }
        }
        format_labeled(&lines)
    }

    /// Quotes the last output of the user's programs, if the run is inconclusive because one has not finished.
    fn format_program_output(&self) -> String {
        if self.report.verdict.inconclusive_cause() != Some(InconclusiveCause::UnfinishedProgram) {
            return String::new();
        }
        self.explanation.lines().iter().map(|line| detail("output", line)).collect()
    }

    /// Lists the required faults and operations that had no effect.
    fn format_missed_faults(&self) -> String {
        let faults = self.report.missed.iter().filter(|fault| !fault.optional);
        let operations = self.report.missed_operations.iter().filter(|op| !op.optional);
        let sentences: Vec<String> = faults
            .map(MissedFault::message)
            .chain(operations.map(MissedOperation::message))
            .collect();

        // Don't repeat the first step if the verdict already names it.
        let is_named =
            self.report.verdict.inconclusive_cause() == Some(InconclusiveCause::MissedStep);
        let others = sentences.iter().skip(usize::from(is_named));
        others
            .take(if self.is_verbose { usize::MAX } else { MAX_MISSED_STEPS })
            .map(|message| detail("missed", &format::wrap_detail(message)))
            .collect()
    }

    /// Formats a failure: the signature, the message, as much of the explanation as fits, and the
    /// next steps.
    fn format_failure(&self, first: &Violation, color: bool) -> String {
        let mut head = self.format_failure_head(first, color);

        let mut tail =
            format!("\n{}{}", self.format_other_violations(first), self.format_account());
        tail += &self.format_failure_details(first);
        tail += &self.format_explain_step(first);
        tail += &self.format_next_steps();
        tail += &self.format_longer_deadline(first);

        // The explanation gets the rest of the screen, after an empty line.
        let used = head.lines().count() + 1 + tail.lines().count();
        let room = MAX_FAILURE_LINES.saturating_sub(used);
        let lines = self.explanation.lines_within(if self.is_verbose { usize::MAX } else { room });
        if !lines.is_empty() {
            head.push('\n');
        }
        head.extend(lines.iter().map(|line| format!("  {line}").trim_end().to_owned() + "\n"));
        head + &tail
    }

    /// Formats the signature and the message of the `first` violation.
    fn format_failure_head(&self, first: &Violation, color: bool) -> String {
        // The times move to a line of their own after a long signature.
        let label = output::verdict(TestVerdict::Fail, color);
        let signature = first.label();
        let gap = if signature.len() > SIGNATURE_CHARS { "\n          " } else { " " };
        let mut head =
            format!("{label}  {signature:<SIGNATURE_CHARS$}{gap}{}\n", self.format_times());

        // Label an expected or known failure.
        match &first.status {
            Status::New => {}
            Status::Expected => head += "          the scenario expects this failure\n",
            Status::Known(name) => head += &format!("          known failure: {name}\n"),
        }
        if let Some(bug) = self.injected_bug() {
            let injected = format!("injected bug: {}: {}", bug.id, bug.description);
            head += &format!("          {}\n", wrap_text(&injected, TEXT_COLUMN, TEXT_COLUMN + 2));
        }

        let message = format::truncate(&format::one_line(&first.message), MAX_MESSAGE_CHARS);
        head += &format!("\n  {}\n", wrap_text(&message, 2, 2));

        let remarks = self.run.plan.scenario.remarks_on(first);
        let lines = squall_sweep::format_remarks(&remarks, 2);
        head + &String::from_iter(lines.iter().map(|line| format!("  {line}\n")))
    }

    /// Lists whatever else went wrong besides the `first` violation. Every new signature has a line.
    fn format_other_violations(&self, first: &Violation) -> String {
        let rest = &self.report.verdict.violations()[1..];
        let listed = rest.iter().filter(|other| other.status.known_as().is_none());
        let mut signatures: BTreeSet<_> = listed.map(Violation::label).collect();
        signatures.remove(&first.label());
        let mut text =
            String::from_iter(signatures.iter().map(|name| format!("    also  {name}\n")));

        let mut lines = Vec::new();
        if let Some(error) = &self.report.setup_error {
            let error = format::truncate(&format::one_line(error), MAX_SETUP_ERROR_CHARS);
            lines.push(("also", format!("a setup error ended the run: {error}")));
        }
        if let Some(keys) = Note::list(NoteKind::Remark, "affected", other_keys(first, rest)) {
            lines.push(("also", if self.is_verbose { keys.to_string() } else { keys.brief() }));
        }

        let known = rest.iter().filter_map(|other| other.status.known_as());
        let known = BTreeSet::from_iter(known.filter(|name| first.status.known_as() != Some(name)));
        if !known.is_empty() {
            lines.push(("known", Vec::from_iter(known).join(", ")));
        }
        text += &format_labeled(&lines);
        text
    }

    /// Formats the result of a failure's verification, which follows [the text](Self::to_text). A
    /// confirmation is only shown if the output is verbose.
    pub(crate) fn format_verification(&self, color: bool) -> String {
        match &self.verified {
            Verification::FreshProcess if self.is_verbose => {
                let hash = squall_trace::format_hash(self.report.hash);
                detail("verified", &format!("reproduced in a fresh process, same hash {hash}"))
            }
            Verification::Diverged(difference) => {
                let consequence = "no; the failure above did occur, but the system is \
                                   nondeterministic, so the seed may not repeat it";
                let divergence = record::format_divergence(difference, color);
                format!("\n{divergence}{}", detail("verified", &format::wrap_detail(consequence)))
            }
            Verification::Skipped | Verification::Pending | Verification::FreshProcess => {
                String::new()
            }
        }
    }

    /// Formats the evidence. Unless the output is verbose, only the lines that qualify the result are
    /// included.
    fn format_failure_details(&self, violation: &Violation) -> String {
        let mut text = String::new();
        if self.verified == Verification::Skipped {
            text += &detail("verified", "no (--no-verify)");
        }

        if self.is_verbose {
            text += &self.format_missed_faults();
            text += &evidence(violation);
            let outages = longest_outages(&self.report.availability);
            text.extend(outages.map(|text| detail("outage", &text)));
            text += &self.cost;
            text += &detail("notation", squall::internal::recording::NOTATION);
        }
        text
    }

    /// Formats the paths of the saved files and the commands for inspecting and reproducing the
    /// run.
    fn format_next_steps(&self) -> String {
        let mut text = String::new();
        if let Some(trace) = &self.trace {
            let path = format::quote_path(trace);
            let program = invocation::command_name();
            let has_failed = !self.report.verdict.violations().is_empty();
            if !has_failed {
                text += &detail("trace", &path);
            }
            if let Some(page) = &self.html_report {
                text += &detail("report", &format::quote_path(page));
            }
            if has_failed {
                text += &detail("inspect", &format!("{program} inspect {path} --why"));
                text += &output::format_follow_ups(
                    trace,
                    None,
                    self.report.verdict.has_new_violation(),
                );
            }
        }
        text + &detail("reproduce", &self.reproduce)
    }

    /// Formats the command that gives both readings of `first`, if that is a new exit of a server.
    fn format_explain_step(&self, first: &Violation) -> String {
        if description_path(&self.run.plan.scenario).is_none() || first.status != Status::New {
            return String::new();
        }
        let command = format_explain_command(&invocation::command_name(), &first.signature);
        command.map_or(String::new(), |command| detail("explain", &command))
    }

    /// Formats the command that shows whether the cluster is only slow, if `first` is a missed deadline.
    fn format_longer_deadline(&self, first: &Violation) -> String {
        let (Some(missed), Status::New) = (ViolationRecord::from(first).deadline, &first.status)
        else {
            return String::new();
        };
        let [_, command, advice] = advise_longer_deadline(&self.reproduce, missed);
        detail("if slow", command.trim_start()) + &detail("", &advice)
    }

    /// Returns the record of the run.
    pub(crate) fn to_record(&self) -> RunRecord {
        let (verified, diverged) = match &self.verified {
            Verification::Skipped | Verification::Pending => (None, None),
            Verification::FreshProcess => (Some(true), None),
            Verification::Diverged(difference) => (Some(false), Some(difference.clone())),
        };

        let record =
            record::of_run(self.run, &self.report).with_explanation(self.explanation.lines());
        RunRecord {
            verdict: self.verdict(),
            reason: record.reason.or(self.describe_unreproduced()).or(self.unmet.clone()),
            verified,
            diverged,
            file: self.trace.clone(),
            report: self.html_report.clone(),
            reproduce: Some(self.reproduce.clone()),
            details: self.details(),
            ..record
        }
    }

    /// Returns the run's statistics, and everything that it has not tested or has exempted.
    fn details(&self) -> Value {
        let report = &self.report;
        let mut coverage = report.application_coverage.clone();
        coverage.extend(report.coverage.iter().map(|hit| (hit.point.name().to_owned(), hit.hits)));

        json!({
            "account": self.account,
            "missed": report.missed.iter().map(missed_fault_json).collect::<Vec<_>>(),
            "missed_operations": report.missed_operations.iter().map(missed_operation_json).collect::<Vec<_>>(),
            "not_tested": report.unsupported.iter().map(not_tested_json).collect::<Vec<_>>(),
            "workarounds": report.setup.workarounds,
            "health": report.health.iter().map(assessment_json).collect::<Vec<_>>(),
            "exemptions": report.applied_exemptions.iter().map(exemption_json).collect::<Vec<_>>(),
            "raft_events": report.raft_events.iter().map(RaftEventKind::name).collect::<Vec<_>>(),
            "availability": availability_json(&report.availability),
            "t": report.end_time,
            "counters": counters_json(report),
            "coverage": coverage,
            "wall_ms": u64::try_from(self.wall.as_millis()).unwrap_or(u64::MAX),
        })
    }
}

/// Converts the counters to JSON, with `null` for those that the system doesn't report.
fn counters_json(report: &RunReport) -> Value {
    let known = report.counters.entries().into_iter().map(|(name, count)| (name, Some(count)));
    let unreported = report.counters.unreported().map(|name| (name, None));
    json!(known.chain(unreported).collect::<BTreeMap<_, _>>())
}

/// Formats the longest read and write outages, or returns `None` if neither was measured.
fn longest_outages(availability: &Availability) -> Option<String> {
    let outages = [
        ("reads", availability.longest_read_outage),
        ("writes", availability.longest_write_outage),
    ];
    let describe = |(name, outage): (&str, Option<Outage>)| {
        Some(format!("{} for {name}", squall_trace::text::format_time(outage?.duration)))
    };

    let parts: Vec<String> = outages.into_iter().filter_map(describe).collect();
    (!parts.is_empty()).then(|| parts.join(", "))
}

fn availability_json(availability: &Availability) -> Value {
    let outage = |outage: Outage| json!({ "t": outage.start, "duration": outage.duration });
    json!({
        "longest_read_outage": availability.longest_read_outage.map(outage),
        "longest_write_outage": availability.longest_write_outage.map(outage),
        "notes": availability.notes.iter().map(ToString::to_string).collect::<Vec<_>>(),
    })
}

/// Formats the evidence for a violation: the last few events, nodes and log indexes involved.
fn evidence(violation: &Violation) -> String {
    let mut parts = Vec::new();
    for (name, numbers, tag) in [
        ("seq", &violation.core, ""),
        ("on", &violation.nodes, "n"),
        ("index", &violation.indexes, ""),
    ] {
        let hidden = numbers.len().saturating_sub(MAX_EVIDENCE_ITEMS);
        let shown: Vec<String> = numbers[hidden..].iter().map(|n| format!("{tag}{n}")).collect();
        let more = if hidden > 0 { format!(" and {hidden} more") } else { String::new() };
        if !shown.is_empty() {
            parts.push(format!("{name} {}{more}", shown.join(", ")));
        }
    }

    if parts.is_empty() { String::new() } else { detail("evidence", &parts.join("   ")) }
}

/// Names the other keys that have the same violation as the `first`.
fn other_keys(first: &Violation, rest: &[Violation]) -> Vec<String> {
    let alike = rest
        .iter()
        .filter(|other| other.signature == first.signature && other.status == first.status);
    alike.filter(|other| other.key.is_some()).map(|other| other.subject().to_string()).collect()
}

fn assessment_json(Assessment { check, result, nodes }: &Assessment) -> Value {
    let nodes: Vec<String> = nodes.iter().map(|node| format!("n{node}")).collect();
    json!({ "name": check.name(), "result": result.name(), "nodes": nodes })
}

fn exemption_json(AppliedExemption { exemption, nodes, detail, .. }: &AppliedExemption) -> Value {
    let nodes: Vec<String> = nodes.iter().map(|node| format!("n{node}")).collect();
    json!({ "name": exemption.name(), "nodes": nodes, "detail": detail })
}

/// Converts a fault that had no effect to JSON.
fn missed_fault_json(fault: &MissedFault) -> Value {
    json!({
        "id": fault.id,
        "kind": fault.kind.name(),
        "t": fault.at,
        "optional": fault.optional,
        "partial": fault.partial,
        "outside": fault.unsupported,
        "why": fault.reason,
    })
}

/// Converts a scripted operation that had no effect to JSON.
fn missed_operation_json(operation: &MissedOperation) -> Value {
    let MissedOperation { client, kind, at, optional, reason } = operation;
    json!({ "client": format!("c{client}"), "kind": kind, "t": at, "optional": optional, "why": reason })
}

/// Converts a skipped fault or operation, with its count, to JSON.
fn not_tested_json((left, times): (&UnsupportedFeature, &u64)) -> Value {
    json!({ "what": left.item, "why": left.reason, "times": times })
}
