//! Formats the result of a run as text or JSON.
//!
//! Without `--verbose`, a pass fits in 6 lines and a failure in 25, including the banner. A failure
//! ends with the command that reproduces it. It is printed before it is verified, so the result of
//! the verification comes afterwards, if there is anything to say.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use serde_json::{Value, json};
use squall::InjectedBug;
use squall::internal::planned_run::PlannedRun;
use squall::internal::recording::FailureSummary;
use squall_scenario::Requirement;
use squall_simulator::{
    Availability, MissedFault, MissedOperation, Outage, RunReport, SkippedStep, UnsupportedFeature,
};
use squall_sweep::caveats::{
    Caveat, WORKAROUNDS, render_caveats, render_exemptions, render_health, render_relaxations,
};
use squall_sweep::text::{advise_longer_deadline, format_explain_command};
use squall_sweep::{Divergence, RunRecord};
use squall_system::{RaftEventKind, ReadMode};
use squall_trace::{
    AppliedExemption, Assessment, CheckId, InconclusiveCause, Question, Status, Tally, TestVerdict,
    Verdict, Violation,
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
    /// A sentence about everything that the scenario and a server's description leave unchecked.
    pub(crate) relaxed: Option<String>,
    /// Whether the scenario is the user's own, and not one of Squall's.
    pub(crate) is_custom: bool,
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
        let rest = self.format_statistics() + &self.format_caveats() + &self.cost;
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
                "{label}  {}\n          {}\n{rest}{}{}",
                wrap_text(&why.reason, self.verdict().word().len() + 2, TEXT_COLUMN),
                self.format_times(),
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

    /// Formats the workarounds and skipped faults, followed by the other violations of a failed run,
    /// or by the checks that any other run didn't apply.
    fn format_caveats(&self) -> String {
        let skipped = self.report.unsupported.keys().map(|one| (one.reason, &*one.item));
        let avoided =
            self.workarounds().into_iter().map(|key| -> (&str, &str) { (WORKAROUNDS, key) });
        let notes = record::notes(&self.report).into_iter();
        let mut caveats = Vec::from_iter(notes.map(|note| Caveat::sentence(note.text)));
        caveats.extend(Caveat::unsupported(skipped.chain(avoided), self.is_verbose));

        if let [first, rest @ ..] = self.report.verdict.violations() {
            let known = rest.iter().filter_map(|other| other.status.known_as());
            let known = known.filter(|name| first.status.known_as() != Some(name));
            if let Some(error) = &self.report.setup_error {
                let error = format::truncate(&format::one_line(error), MAX_SETUP_ERROR_CHARS);
                caveats
                    .insert(0, Caveat::sentence(format!("a setup error ended the run: {error}")));
            }
            caveats.extend(Caveat::list("also affected", other_keys(first, rest)));
            caveats.extend(Caveat::list("known", BTreeSet::from_iter(known)));
        } else {
            let bug = self.run.plan.scenario.injected_bug.iter();
            let undetected = bug.map(|bug| format!("the injected bug `{bug}` was not detected"));
            caveats.splice(..0, undetected.map(Caveat::sentence));

            caveats.extend(self.dropped_faults());
            caveats.extend(self.unreported_events());
            caveats.extend(self.untested_checks());
            caveats.extend(Caveat::list("evaluated only by a sweep", self.unevaluated_keys()));
        }

        self.format_health()
            + &self.format_exemptions()
            + &self.format_relaxations()
            + &render_caveats(&caveats, self.is_verbose)
    }

    /// Says what a server's description leaves unchecked. That doesn't weaken a new failure, whose
    /// explanation needs the space.
    fn format_relaxations(&self) -> String {
        let mut violations = self.report.verdict.violations().iter();
        let has_new_failure = violations.any(|violation| violation.status == Status::New);
        match &self.relaxed {
            Some(sentence) if self.is_verbose || !has_new_failure => render_relaxations(sentence),
            _ => String::new(),
        }
    }

    /// Lists the health checks that were not tested or, if the output is verbose, all of them.
    fn format_health(&self) -> String {
        let assessments = self.report.health.iter();
        let lines: Vec<String> = match self.is_verbose {
            true => assessments.map(Assessment::to_string).collect(),
            false => assessments.filter_map(describe_gap).collect(),
        };
        render_health(&lines, self.is_verbose)
    }

    /// Names the exemptions that have applied or, if the output is verbose, describes the first
    /// application of each.
    fn format_exemptions(&self) -> String {
        let exemptions = self.report.exemptions().into_iter();
        if self.is_verbose {
            let first_exemptions = exemptions.filter_map(|(exemption, _)| {
                self.report.applied_exemptions.iter().find(|applied| applied.exemption == exemption)
            });
            let describe = |AppliedExemption { exemption, detail, .. }: &AppliedExemption| {
                let detail = format::truncate(&format::one_line(detail), MAX_MESSAGE_CHARS);
                render_exemptions(&[format!("{}: {detail}", exemption.name())])
            };
            return first_exemptions.map(describe).collect();
        }

        let names = exemptions.map(|(exemption, nodes)| match nodes.is_empty() {
            true => exemption.name().to_owned(),
            false => format!("{} {nodes}", exemption.name()),
        });
        render_exemptions(&names.collect::<Vec<_>>())
    }

    /// Lists the optional and random faults that had no effect. The verdict accounts for the required
    /// ones, and another caveat for the unsupported ones.
    fn dropped_faults(&self) -> Option<Caveat> {
        let is_dropped =
            |fault: &&MissedFault| fault.optional && !fault.unsupported && !fault.partial;
        let dropped = self.report.missed.iter().filter(is_dropped);
        let names = dropped.map(|fault| format!("{} ({})", fault.id, fault.kind));
        Caveat::list("faults not tested (no effect)", names)
    }

    /// Returns the scenario's keys that apply to a whole sweep, except those that this run satisfies.
    /// Unless the output is verbose, only the keys that the user has set are included.
    fn unevaluated_keys(&self) -> BTreeSet<&'static str> {
        let scenario = &self.run.plan.scenario;
        let unmet = scenario.unmet_requirements(&self.report.evidence());
        let keys = unmet.into_iter().filter_map(|requirement| match requirement {
            Requirement::Failure(_) => Some("expect.signatures"),
            Requirement::Coverage(_) | Requirement::Check(_) => Some("require.coverage"),
            // This one applies to every run.
            Requirement::TimedRecovery => None,
        });

        // An override can name the key, its table or one of its items.
        let is_overridden = |key: &str| {
            self.run.overrides.iter().any(|(set, _)| set.starts_with(key) || key.starts_with(set))
        };
        keys.filter(|key| self.is_verbose || self.is_custom || is_overridden(key)).collect()
    }

    /// Returns a note about the violations that could not be detected because the system doesn't
    /// report the necessary Raft events.
    fn unreported_events(&self) -> Option<Caveat> {
        let RunReport { raft_events, undetectable, .. } = &self.report;
        if undetectable.is_empty() {
            return None;
        }

        let lost =
            format_count(undetectable.len() as u64, "kind of violation", "kinds of violation");
        let names: Vec<&str> = raft_events.iter().map(RaftEventKind::name).collect();
        let reason = if !self.is_verbose {
            "too few Raft events".to_owned()
        } else if names.is_empty() {
            "the system reports no Raft events".to_owned()
        } else {
            format!("the system reports only {}", names.join(", "))
        };
        Some(Caveat::sentence(format!("not tested ({reason}): {lost}")))
    }

    /// Lists the checks that were not tested and, if the output is verbose, the other steps that were
    /// left out.
    fn untested_checks(&self) -> Vec<Caveat> {
        let checks = self.report.untested_checks();
        let checks = checks.filter(|(check, reason)| {
            self.is_verbose || self.is_due(check) && !self.is_implied_by_health(check, reason)
        });

        let steps = self.report.skipped_steps.iter();
        let steps = steps.filter(|step| self.is_verbose && step.check.is_none());
        let steps = steps.map(|step| (step.name.as_str(), step.reason));

        let mut untested: Vec<(&str, &str)> = checks.collect();
        untested.extend(steps);
        Caveat::not_tested(untested)
    }

    /// Returns whether a note on the health checks already gives the `reason` for not testing `check`. Those
    /// precede the durability check, so they say nothing about it.
    fn is_implied_by_health(&self, check: &str, reason: &str) -> bool {
        let mut gaps = self.report.health.iter().filter(|assessment| assessment.result.is_gap());
        check != CheckId::Durability.name() && gaps.any(|gap| gap.result.reason() == Some(reason))
    }

    /// Returns whether this run should have tested `check`. A check of a feature that the
    /// scenario doesn't use leaves the user nothing to fix.
    fn is_due(&self, check: &str) -> bool {
        let settings = self.run.plan.scenario.node_settings();
        match CheckId::named(check) {
            Some(CheckId::Lease) => settings.read_mode == ReadMode::Lease,
            Some(CheckId::SnapshotPrefix) => settings.portable.snapshot_every > 0,
            // These need a fault, and a fault that was skipped or had no effect gets its own note.
            Some(CheckId::ConfigSafety | CheckId::AdminResponses | CheckId::LogPersistence) => {
                false
            }
            _ => true,
        }
    }

    fn workarounds(&self) -> Vec<&'static str> {
        self.run.sut.active_workarounds(&self.run.plan.scenario)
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
            format!("\n{}{}", self.format_other_violations(first), self.format_caveats());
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

        let mut remarks = first.remarks.clone();
        if first.status == Status::New {
            let scenario = &self.run.plan.scenario;
            remarks.extend(scenario.replacements_for(&first.signature, &first.message));
        }
        let lines = squall_sweep::format_remarks(&remarks, 2);
        head + &String::from_iter(lines.iter().map(|line| format!("  {line}\n")))
    }

    /// Lists the signatures other than that of the `first` violation, except known failures. Unlike
    /// a note, this list is never shortened.
    fn format_other_violations(&self, first: &Violation) -> String {
        let violations = self.report.verdict.violations().iter();
        let listed = violations.filter(|other| other.status.known_as().is_none());
        let mut signatures: BTreeSet<_> = listed.map(Violation::label).collect();
        signatures.remove(&first.label());
        signatures.iter().map(|signature| format!("    also  {signature}\n")).collect()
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
        if let Some(path) = &self.trace {
            let path = format::quote_path(path);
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
                text += &detail("shrink", &format!("{program} shrink {path}"));
                if self.report.verdict.has_new_violation() {
                    text += &detail("keep", &format!("{program} corpus add {path} --expect pass"));
                }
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
        let (Some(missed), Status::New) = (first.deadline, &first.status) else {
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
            "missed": report.missed.iter().map(missed_fault_json).collect::<Vec<_>>(),
            "missed_operations": report.missed_operations.iter().map(missed_operation_json).collect::<Vec<_>>(),
            "not_tested": report.unsupported.iter().map(not_tested_json).collect::<Vec<_>>(),
            "workarounds": self.workarounds(),
            "health": report.health.iter().map(assessment_json).collect::<Vec<_>>(),
            "exemptions": report.applied_exemptions.iter().map(exemption_json).collect::<Vec<_>>(),
            "relaxed": self.relaxed,
            "checks": self.check_states(),
            "skipped_steps": report.skipped_steps.iter().map(skipped_step_json).collect::<Vec<_>>(),
            "raft_events": report.raft_events.iter().map(RaftEventKind::name).collect::<Vec<_>>(),
            "undetectable": report.undetectable,
            "availability": availability_json(&report.availability),
            "t": report.end_time,
            "counters": counters_json(report),
            "coverage": coverage,
            "wall_ms": u64::try_from(self.wall.as_millis()).unwrap_or(u64::MAX),
        })
    }

    /// Returns whether each check was tested.
    fn check_states(&self) -> BTreeMap<&'static str, String> {
        let state = |is_tested| if is_tested { "tested" } else { "not tested" };
        let checks = self.report.tested.iter();
        checks.map(|&(check, is_tested)| (check, state(is_tested).to_owned())).collect()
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

/// Says why a health check was not tested, if that weakens the run's pass.
fn describe_gap(Assessment { check, result, nodes }: &Assessment) -> Option<String> {
    let reason = result.reason().filter(|_| result.is_gap())?;
    let place = if nodes.is_empty() { String::new() } else { format!(" at {nodes}") };
    Some(format!("not tested{place} ({reason}): {}", check.subject()))
}

fn assessment_json(Assessment { check, result, nodes }: &Assessment) -> Value {
    let nodes: Vec<String> = nodes.iter().map(|node| format!("n{node}")).collect();
    json!({ "name": check.name(), "result": result.name(), "nodes": nodes })
}

fn skipped_step_json(SkippedStep { name, reason, check }: &SkippedStep) -> Value {
    json!({ "what": name, "why": reason, "check": check.map(CheckId::name) })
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
