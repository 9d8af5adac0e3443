//! Formats the result of a run as text or JSON.
//!
//! The text for a failure is designed to fit in 25 lines and ends with the command that reproduces
//! it.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use serde_json::{Value, json};
use squall_scenario::Plan;
use squall_simulator::{
    Availability, MissedFault, MissedOperation, Outage, RunReport, UnsupportedFeature,
};
use squall_system::RaftEventKind;
use squall_trace::{Verdict, Violation};

use crate::cli::format::{format_count, format_thousands, wrap_text};
use crate::cli::output::detail;
use crate::cli::record::TraceDifference;
use crate::cli::rerun::failure_time;
use crate::cli::{exit, format, output, registry};

/// Maximum number of characters shown of a violation message.
const MAX_MESSAGE_CHARS: usize = 400;

/// Maximum number of events, nodes or log indexes listed as evidence.
const MAX_EVIDENCE_ITEMS: usize = 4;

/// Maximum number of faults and operations to list as having had no effect.
const MAX_MISSED_STEPS: usize = 8;

/// The column where text starts after a status label.
const TEXT_COLUMN: usize = 10;

/// The column where text starts in a detail line.
const DETAIL_COLUMN: usize = 13;

/// Maximum length of the line that lists coverage points.
const MAX_LINE: usize = 67;

/// The result of rerunning a failure to check that it is deterministic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Verification {
    /// The run was not repeated.
    Skipped,
    /// A second run in a new process produced the same events.
    FreshProcess,
    /// The second run produced different events.
    Diverged(TraceDifference),
}

/// The result of a run, with everything needed to print it.
pub(crate) struct RunResult<'a> {
    pub(crate) plan: &'a Plan,
    pub(crate) overrides: &'a [(String, String)],
    pub(crate) report: &'a RunReport,
    /// The expectation that a passing run missed, if any.
    pub(crate) unmet: Option<String>,
    /// The cause of the first violation, split into lines. Empty unless the run failed.
    pub(crate) explanation: Vec<String>,
    pub(crate) verified: Verification,
    /// The path of the trace, if one was saved.
    pub(crate) trace: Option<PathBuf>,
    /// The path of the HTML report, if one was written.
    pub(crate) html_report: Option<PathBuf>,
    /// The command line that reproduces the run.
    pub(crate) reproduce: String,
    pub(crate) wall: Duration,
}

impl RunResult<'_> {
    pub(crate) fn exit_code(&self) -> u8 {
        match &self.verified {
            Verification::Diverged(_) => exit::NONDETERMINISM,
            _ if self.unmet.is_some() => exit::VACUOUS,
            _ => exit::for_verdict(&self.report.verdict),
        }
    }

    /// Returns whether the run failed, and the scenario's `[expect]` table allows every violation.
    pub(crate) fn is_expected(&self) -> bool {
        let Verdict::Fail(found) = &self.report.verdict else { return false };
        found
            .iter()
            .all(|violation| self.plan.scenario.expect.allows_signature(&violation.signature()))
    }

    /// Formats the result as human-readable text.
    pub(crate) fn to_text(&self, color: bool) -> String {
        if let Some(unmet) = &self.unmet {
            let label = output::label("VACUOUS", output::Style::Warning, color);
            let text = wrap_text(&format!("the run passed, but {unmet}"), TEXT_COLUMN, TEXT_COLUMN);
            return format!("{label}  {text}\n{}", self.format_next_steps());
        }
        match &self.report.verdict {
            Verdict::Pass => self.format_pass(color),
            Verdict::Unknown(reason) => format!(
                "{}  {}\n          {}\n{}{}{}",
                output::verdict(&self.report.verdict, color),
                wrap_text(reason, TEXT_COLUMN, TEXT_COLUMN),
                self.format_times(),
                self.format_counts(),
                self.format_missed_faults(),
                self.format_next_steps()
            ),
            Verdict::Fail(violations) => self.format_failure(violations, color),
        }
    }

    /// Formats the simulated time of the failure (or of the end of the run) and the elapsed
    /// wall-clock time.
    fn format_times(&self) -> String {
        let at = failure_time(self.report);
        format!(
            "sim {}   wall {}",
            squall_trace::text::format_time(at),
            format::format_wall_time(self.wall)
        )
    }

    fn format_pass(&self, color: bool) -> String {
        let counters = &self.report.counters;
        format!(
            "{}  {} ({} ok, {} failed, {} unknown), {}\n          hash {}   {}\n{}",
            output::verdict(&self.report.verdict, color),
            format_count(counters.invoked, "op", "ops"),
            format_thousands(counters.ok),
            format_thousands(counters.failed),
            format_thousands(counters.unknown),
            format_count(self.report.events, "event", "events"),
            squall_trace::format_hash(self.report.hash),
            self.format_times(),
            self.format_counts(),
        )
    }

    /// Summarizes the run's activity: elections, faults, crashes, coverage and so on.
    fn format_counts(&self) -> String {
        let counters = &self.report.counters;
        let dropped = counters.lost + counters.cut + counters.undelivered;
        let elections = counters.elections.map(|n| format_count(n, "election", "elections") + ", ");
        let snapshots =
            counters.snapshots_installed.map(|n| format_count(n, "snapshot", "snapshots"));
        format!(
            "          {}{}, {}, {},\n          {} dropped, {} duplicated{}\n{}{}{}{}{}",
            elections.unwrap_or_default(),
            format_count(counters.faults, "fault", "faults"),
            format_count(counters.power_losses + counters.kills, "crash", "crashes"),
            format_count(counters.torn_writes, "torn write", "torn writes"),
            format_count(dropped, "message", "messages"),
            format_thousands(counters.duplicated),
            snapshots.map_or(String::new(), |snapshots| format!(", {snapshots} installed")),
            self.format_availability(),
            self.format_coverage(),
            self.format_unexercised_checks(),
            self.format_unreported(),
            self.format_skipped()
        )
    }

    /// Returns a note about the violations that could not be detected because the system doesn't
    /// report the necessary Raft events. The note lists the events that it does report.
    fn format_unreported(&self) -> String {
        let RunReport { raft_events, undetectable, .. } = self.report;
        if undetectable.is_empty() {
            return String::new();
        }
        let lost =
            format_count(undetectable.len() as u64, "kind of violation", "kinds of violation");
        let names: Vec<&str> = raft_events.iter().map(RaftEventKind::name).collect();
        let message = match names.is_empty() {
            true => format!("not checked: {lost}, because the system reports no Raft events"),
            false => {
                format!("not checked: {lost}, because the system reports only {}", names.join(", "))
            }
        };
        format!("          {}\n", wrap_text(&message, TEXT_COLUMN, TEXT_COLUMN + 13))
    }

    /// Formats the longest outages, and the liveness check's notes.
    fn format_availability(&self) -> String {
        let availability = &self.report.availability;
        let outages = longest_outages(availability).map(|text| format!("longest outage: {text}"));
        let lines = outages.into_iter().chain(availability.notes.iter().map(ToString::to_string));
        lines
            .map(|line| format!("          {}\n", wrap_text(&line, TEXT_COLUMN, TEXT_COLUMN + 2)))
            .collect()
    }

    /// Lists as many of the reached coverage points as fit on one line.
    fn format_coverage(&self) -> String {
        let own = self.report.application_coverage.iter().filter(|(_, hits)| **hits > 0);
        let built_in = self.report.coverage.iter().map(|reached| reached.point.name());
        let mut reached: Vec<&str> = own.map(|(name, _)| name.as_str()).collect();
        reached.extend(built_in.map(|name| -> &str { name }));
        if reached.is_empty() {
            return String::new();
        }
        let mut text = format!(
            "          {}: ",
            format_count(reached.len() as u64, "coverage point", "coverage points")
        );
        for (shown, name) in reached.iter().enumerate() {
            if text.len() + name.len() > MAX_LINE {
                return text + &format!("and {} more\n", reached.len() - shown);
            }
            text.push_str(name);
            text.push_str(", ");
        }
        text.trim_end_matches(", ").to_owned() + "\n"
    }

    /// Lists the checks that had nothing to verify, because the run produced none of the events
    /// that they examine.
    fn format_unexercised_checks(&self) -> String {
        let exempt = &self.plan.scenario.exempt;
        let idle = self
            .report
            .exercised
            .iter()
            .filter(|(_, exercised)| !exercised)
            .map(|(check, _)| *check);
        let (exempted, unexpected): (Vec<&str>, Vec<&str>) =
            idle.partition(|check| exempt.contains_key(*check));
        let mut text = String::new();
        if !unexpected.is_empty() {
            let names = wrap_text(&unexpected.join(", "), TEXT_COLUMN + 15, TEXT_COLUMN + 15);
            text = format!("          not exercised: {names}\n");
        }
        for check in exempted {
            let message = format!("exempt: {check}: {}", exempt[check]);
            text.push_str(&format!(
                "          {}\n",
                wrap_text(&message, TEXT_COLUMN, TEXT_COLUMN + 2)
            ));
        }
        text
    }

    /// Lists the faults and operations that were skipped because the system doesn't support them.
    fn format_skipped(&self) -> String {
        let mut lines = format::format_skipped(&self.report.unsupported);
        lines.extend(self.format_workarounds().map(|text| format!("avoided: {text}")));
        lines
            .iter()
            .map(|line| format!("          {}\n", wrap_text(line, TEXT_COLUMN, TEXT_COLUMN + 10)))
            .collect()
    }

    fn workarounds(&self) -> Vec<&'static str> {
        registry::sut_for(&self.plan.scenario).active_workarounds(&self.plan.scenario)
    }

    fn format_workarounds(&self) -> Option<String> {
        let keys = self.workarounds();
        (!keys.is_empty()).then(|| format!("{}: {}", format::AVOIDED_BUGS, keys.join(", ")))
    }

    /// Lists the skipped settings and faults without the reasons, so that a failure is not blamed on
    /// them.
    fn format_skipped_briefly(&self) -> String {
        let mut items: Vec<&str> = self.report.unsupported.keys().map(|key| &*key.item).collect();
        items.dedup();
        if items.is_empty() {
            return String::new();
        }
        let text = format!("not fully supported by this system: {}", items.join(", "));
        detail("skipped", &wrap_text(&text, DETAIL_COLUMN, DETAIL_COLUMN))
    }

    /// Lists the required faults and operations that had no effect, with a hint on how to mark them
    /// as optional.
    fn format_missed_faults(&self) -> String {
        let faults = self.report.missed.iter().filter(|fault| !fault.optional);
        let operations = self.report.missed_operations.iter().filter(|op| !op.optional);
        let sentences: Vec<String> = faults
            .map(MissedFault::message)
            .chain(operations.map(MissedOperation::message))
            .collect();
        // Don't repeat a step that the verdict already names.
        let is_verdict = |message: &String| matches!(&self.report.verdict, Verdict::Unknown(reason) if reason.starts_with(message));
        let others = sentences.iter().filter(|message| !is_verdict(message));
        let mut text: String = others
            .take(MAX_MISSED_STEPS)
            .map(|message| detail("missed", &wrap_text(message, DETAIL_COLUMN, DETAIL_COLUMN)))
            .collect();
        if !sentences.is_empty() {
            text += &detail("hint", "set `optional = true` on a step that may have no effect");
        }
        text
    }

    /// Formats a failure: the signature, the message, the operations involved, other violations,
    /// recent faults and the next steps.
    fn format_failure(&self, violations: &[Violation], color: bool) -> String {
        let first = &violations[0];
        let label = output::verdict(&self.report.verdict, color);
        let mut head = format!("{label}  {:<40} {}", first.signature(), self.format_times());
        if self.is_expected() {
            head.push_str("\n          the scenario expects this failure");
        }
        if let Some(bug) = registry::injected_bug(&self.plan.scenario) {
            let injected = format!("injected bug: {}: {}", bug.id, bug.description);
            head.push_str(&format!(
                "\n          {}",
                wrap_text(&injected, TEXT_COLUMN, TEXT_COLUMN + 2)
            ));
        }
        let message = format::truncate(&format::one_line(&first.message), MAX_MESSAGE_CHARS);
        let indent = |line: &String| format!("  {line}").trim_end().to_owned();
        let explanation: Vec<String> = self.explanation.iter().map(indent).collect();
        let verified = match self.verified {
            Verification::FreshProcess => {
                let hash = squall_trace::format_hash(self.report.hash);
                format!("reproduced in a fresh process, same hash {hash}")
            }
            Verification::Skipped => "no (--no-verify)".to_owned(),
            Verification::Diverged(_) => "no, the system is nondeterministic".to_owned(),
        };
        let difference = match &self.verified {
            Verification::Diverged(difference) => difference.to_text(color).trim_end().to_owned(),
            _ => String::new(),
        };
        let paragraphs = [
            head,
            format!("  {}", wrap_text(&message, 2, 2)),
            explanation.join("\n"),
            other_violations(violations)
                .map_or(String::new(), |more| format!("  {}", wrap_text(&more, 2, 2))),
            difference,
            detail("verified", &verified)
                + &self.format_missed_faults()
                + &self.format_skipped_briefly()
                + &self.format_workarounds().map_or(String::new(), |text| {
                    detail("avoided", &wrap_text(&text, DETAIL_COLUMN, DETAIL_COLUMN))
                })
                + &evidence(first)
                + &longest_outages(&self.report.availability)
                    .map_or(String::new(), |text| detail("outage", &text))
                + &detail("notation", crate::check::NOTATION)
                + &self.format_next_steps(),
        ];
        let shown: Vec<String> = paragraphs.into_iter().filter(|text| !text.is_empty()).collect();
        shown.join("\n\n")
    }

    /// Formats the paths of the saved files and the commands for inspecting and reproducing the
    /// run.
    fn format_next_steps(&self) -> String {
        let mut text = String::new();
        if let Some(path) = &self.trace {
            let (path, program) = (format::quote_path(path), registry::command_name());
            text += &detail("trace", &path);
            if let Some(page) = &self.html_report {
                text += &detail("report", &format::quote_path(page));
            }
            if let Verdict::Fail(_) = &self.report.verdict {
                text += &detail("inspect", &format!("{program} inspect {path} --why"));
                text += &detail("shrink", &format!("{program} shrink {path}"));
                text += &detail("keep", &format!("{program} corpus add {path}"));
            }
        }
        text + &detail("reproduce", &self.reproduce)
    }

    /// Returns the result as a JSON object.
    pub(crate) fn to_json(&self) -> Value {
        let (report, scenario) = (self.report, &self.plan.scenario);
        let violations = report.verdict.violations();
        let reason = if let Verdict::Unknown(why) = &report.verdict {
            Some(why)
        } else {
            self.unmet.as_ref()
        };
        let (verified, diverged) = match &self.verified {
            Verification::Skipped => (None, None),
            Verification::FreshProcess => (Some(true), None),
            Verification::Diverged(difference) => (Some(false), Some(difference)),
        };
        let check = |(check, exercised): &(&'static str, bool)| match scenario.exempt.get(*check) {
            _ if *exercised => (*check, "exercised".to_owned()),
            Some(reason) => (*check, format!("exempt: {reason}")),
            None => (*check, "not exercised".to_owned()),
        };
        let coverage = report.coverage.iter().map(|reached| {
            let seen = json!({ "hits": reached.hits, "faults": reached.faults });
            (reached.point.name().to_owned(), seen)
        });
        let own = report.application_coverage.iter();
        let coverage = coverage
            .chain(own.map(|(name, hits)| (name.clone(), json!({ "hits": hits, "faults": [] }))));
        let known = report.counters.entries().into_iter().map(|(name, count)| (name, Some(count)));
        let counters = known.chain(report.counters.unreported().map(|name| (name, None)));
        let set = self.overrides.iter().map(|(key, value)| format!("{key}={value}"));
        json!({
            "type": "run",
            "v": "2.0",
            "squall": crate::VERSION,
            "scenario": scenario.name,
            "seed": self.plan.seed,
            "set": set.collect::<Vec<_>>(),
            "injected_bug": registry::injected_bug(scenario).map(|bug| bug.id),
            "verdict": report.verdict.name(),
            "exit": self.exit_code(),
            "reason": reason,
            "sig": report.verdict.signature(),
            "expected": self.is_expected(),
            "violations": violations.iter().map(violation_json).collect::<Vec<_>>(),
            "missed": report.missed.iter().map(missed_fault_json).collect::<Vec<_>>(),
            "missed_operations": report.missed_operations.iter().map(missed_operation_json).collect::<Vec<_>>(),
            "skipped": report.unsupported.iter().map(skipped_json).collect::<Vec<_>>(),
            "workarounds": self.workarounds(),
            "checks": report.exercised.iter().map(check).collect::<BTreeMap<_, _>>(),
            "raft_events": report.raft_events.iter().map(RaftEventKind::name).collect::<Vec<_>>(),
            "undetectable": report.undetectable,
            "availability": availability_json(&report.availability),
            "t": report.end_time,
            "events": report.events,
            "hash": format!("{:016x}", report.hash),
            "counters": counters.collect::<BTreeMap<_, _>>(),
            "coverage": coverage.collect::<BTreeMap<_, _>>(),
            "verified": verified,
            "diverged": diverged,
            "trace": self.trace.as_ref().map(|path| path.display().to_string()),
            "report": self.html_report.as_ref().map(|path| path.display().to_string()),
            "reproduce": self.reproduce,
            "wall_ms": u64::try_from(self.wall.as_millis()).unwrap_or(u64::MAX),
        })
    }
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

/// Summarizes the violations after the first one, or returns `None` if there are no others.
fn other_violations(violations: &[Violation]) -> Option<String> {
    let first = violations[0].signature();
    let mut signatures: Vec<String> =
        violations.iter().map(Violation::signature).filter(|other| *other != first).collect();
    signatures.dedup();
    signatures.truncate(3);
    let more = format_thousands(violations.len() as u64 - 1);
    match (violations.len(), signatures.is_empty()) {
        (1, _) => None,
        (2, _) => Some(format!("One other violation in this run: {}.", violations[1].signature())),
        (_, true) => {
            Some(format!("Other violations in this run: {more}, all with the same signature."))
        }
        (total, _) if total == signatures.len() + 1 => {
            Some(format!("Other violations in this run: {}.", signatures.join(", ")))
        }
        _ => Some(format!(
            "Other violations in this run: {more}, including {}.",
            signatures.join(", ")
        )),
    }
}

/// Converts a fault that had no effect to JSON.
fn missed_fault_json(fault: &MissedFault) -> Value {
    json!({
        "id": fault.id,
        "kind": fault.kind,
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
fn skipped_json((left, times): (&UnsupportedFeature, &u64)) -> Value {
    json!({ "what": left.item, "why": left.reason, "times": times })
}

fn violation_json(violation: &Violation) -> Value {
    json!({
        "sig": violation.signature(),
        "check": violation.check,
        "kind": violation.kind,
        "msg": violation.message,
        "ops": violation.ops.iter().map(ToString::to_string).collect::<Vec<_>>(),
        "nodes": violation.nodes.iter().map(|node| format!("n{node}")).collect::<Vec<_>>(),
        "t": violation.at,
        "indexes": violation.indexes,
        "core": violation.core,
    })
}
