//! Minimizes a failing run, for `squall shrink` and the `--shrink` flag.
//!
//! The search itself is in the simulator. This module saves the best case periodically, so that an
//! interrupted search loses little. The final case is verified in a fresh process, and then
//! its [guards](squall::internal::guard) are measured.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use serde_json::json;
use squall::Sut;
use squall::internal::guard::{self, Budget};
use squall::internal::planned_run::PlannedRun;
use squall::internal::verification::{CaseResult, has_bug};
use squall::internal::{lookup, recording};
use squall_report::why::{ExplainTarget, find_violation};
use squall_scenario::{
    Case, CaseOrigin, Expectation, MAX_CASE_BYTES, Plan, Scenario, fault_to_json,
};
use squall_simulator::RunReport;
use squall_simulator::shrink::{
    DEFAULT_MAX_EVENTS, RunSize, ShrinkCandidate, ShrinkProgress, ShrinkResult, TRIGGER_PASS,
};
use squall_sweep::RunRecord;
use squall_system::OptionValues;
use squall_trace::{
    CheckId, Event, InconclusiveCause, Signature, Status, TestVerdict, Verdict, Violation,
};

use crate::context::Context;
use crate::execution::signals::Signals;
use crate::execution::{case, record, status};
use crate::input::description_path::anchor_description;
use crate::input::find;
use crate::input::traces::{self, RecordedRun};
use crate::input::trust::EXEC_PREFIX;
use crate::printing::output::{self, CommandError, Style};
use crate::printing::{format, invocation, progress};
use crate::storage::sweep_origin::results_directory;
use crate::storage::{destination, html, saved_runs};

/// The maximum number of faults to list in the output. The same limit applies separately to
/// operations.
const MAX_LISTED: usize = 8;

/// The limits on a search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ShrinkLimits {
    events: u64,
    wall: Duration,
    /// The time that the budget of a sweep leaves for this search.
    time_left: Duration,
}

impl Default for ShrinkLimits {
    /// The time limit only matters for slow systems, such as those that run as subprocesses.
    fn default() -> Self {
        let wall = Duration::from_secs(300);
        ShrinkLimits { events: DEFAULT_MAX_EVENTS, wall, time_left: Duration::MAX }
    }
}

impl ShrinkLimits {
    /// Creates the limits that `--max-events` and `--budget` select. Either flag replaces both
    /// defaults.
    pub(crate) fn new(events: Option<u64>, wall: Option<Duration>) -> Self {
        if events.is_none() && wall.is_none() {
            return ShrinkLimits::default();
        }
        ShrinkLimits {
            events: events.unwrap_or(u64::MAX),
            wall: wall.unwrap_or(Duration::MAX),
            ..ShrinkLimits::default()
        }
    }

    /// Returns the limits that apply to a system, within the time that is left.
    ///
    /// The search of an expensive system ends by itself after a few dozen runs, so it has no time limit
    /// by default. Only a limit above its default asks for a longer search.
    fn for_system(mut self, is_expensive: bool) -> Self {
        let default = ShrinkLimits::default();
        let allows_more_events = self.events != u64::MAX && self.events > default.events;
        let allows_more_time = self.wall != Duration::MAX && self.wall > default.wall;

        if is_expensive && (self.events, self.wall) == (default.events, default.wall) {
            self.wall = Duration::MAX;
        } else if is_expensive && !allows_more_events && !allows_more_time {
            self.events = self.events.min(default.events);
        }

        ShrinkLimits { events: self.events, wall: self.wall.min(self.time_left), ..default }
    }

    /// Returns the flags that allow a search twice as long.
    fn doubled(self) -> String {
        let mut flags = Vec::new();
        if self.events != u64::MAX {
            flags.push(format!("--max-events {}", self.events.saturating_mul(2)));
        }
        if self.wall != Duration::MAX {
            flags.push(format!("--budget {}s", self.wall.as_secs().max(1).saturating_mul(2)));
        }
        flags.join(" ")
    }

    /// Returns the time at which a pass must end: after `percent` of the budget, or early enough for the
    /// closing runs, each of which takes `run_time`. The default limits have no such reserve, because
    /// a slow system would then not be shrunk at all.
    fn time_limit(self, percent: u32, run_time: Duration) -> Duration {
        /// The runs that finish the current attempt, and confirm, verify and report the result.
        const CLOSING_RUNS: u32 = 7;

        let limit = self.wall / 100 * percent;
        if self == ShrinkLimits::default() {
            return limit;
        }
        limit.min(self.wall.saturating_sub(run_time * CLOSING_RUNS))
    }
}

/// The percentage of the time budget after which the search ends.
const SEARCH_END_PERCENT: u32 = 70;

/// The percentage of the time budget after which choosing the faults' triggers ends.
const TRIGGERS_END_PERCENT: u32 = 80;

/// The percentage of the time budget after which measuring the failure rate ends. The rest is for
/// the HTML report.
const MEASUREMENT_END_PERCENT: u32 = 95;

/// The flag that a result suggests for a longer search of an expensive system.
const LONGER_SEARCH: &str = "--budget 30m";

/// The directory for the files that come with a case, unless Squall owns the case's own directory.
const EXTRAS_DIRECTORY: &str = ".squall/shrunk";

/// Minimum time between saves of the best case so far.
const SAVE_INTERVAL: Duration = Duration::from_millis(500);

/// The default file name of a shrunk case.
pub(crate) const SHRUNK_CASE_FILE: &str = "shrunk.case.toml";

/// A failing run: the plan that reproduces it, and the signature of its violation.
struct FailingRun {
    title: String,
    signature: Signature,
    sut: Sut,
    plan: Plan,
    origin: Option<CaseOrigin>,
    origin_copy: Option<Scenario>,
    /// The full run of the case that is being shrunk, if the failure comes from a case that has one.
    full_run: Option<Scenario>,
}

impl FailingRun {
    /// Makes the violation that `target` selects among the run's `events` the one to shrink.
    ///
    /// The search preserves a run's first new violation, so the others become known
    /// failures. The shrunk case only keeps the entries of those that it still has.
    fn select(&mut self, target: &ExplainTarget, events: &[Event]) -> Result<(), CommandError> {
        let (_, selected) = find_violation(events, target).map_err(CommandError::bad_input)?;
        self.signature.clone_from(&selected.signature);
        self.title = Case::title_from(&selected.message);

        let scenario = &mut self.plan.scenario;
        scenario.known_failures.retain(|entry| selected.status.known_as() != Some(&entry.name));

        let expect = std::mem::replace(&mut scenario.expect, Expectation::failure(selected));
        scenario.tolerate(events.iter().filter_map(|event| event.kind.violation()));
        scenario.expect = expect;
        Ok(())
    }
}

/// Returns the default path of the case for a `violation` of the trace or case `source`. The traces of
/// a sweep share a directory, so the name identifies both the run and the violation.
pub(crate) fn default_output_path(source: &Path, violation: Option<&ExplainTarget>) -> PathBuf {
    // The names of a case and of a compressed trace have two extensions.
    let name = lookup::stem(Path::new(&lookup::stem(source)));
    let mut parts = if saved_runs::TRACE.starts_with(&name) { Vec::new() } else { vec![name] };
    parts.extend(violation.map(|target| format::slugify(&target.to_string())));
    parts.push(SHRUNK_CASE_FILE.to_owned());
    source.with_file_name(parts.join("-"))
}

/// The result of shrinking a failure.
pub(crate) struct ShrinkOutput {
    /// The record of the shrunk case's run.
    record: RunRecord,
    shrunk: ShrinkResult,
    case: Case,
    path: PathBuf,
    /// Unrelated failures found while shrinking: the signature of each, and the path of the case
    /// file saved for it.
    other_failures: Vec<(Signature, PathBuf)>,
    /// The warning that the bug is too rare for the case to guard against it.
    warning: Option<String>,
    /// The path of the HTML report.
    html_report: Option<PathBuf>,
    limits: ShrinkLimits,
    wall: Duration,
}

impl ShrinkOutput {
    /// Returns the path of the shrunk case.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }
}

/// Shrinks a newly saved trace with the default limits, or within a shorter `time_limit`. This
/// implements `--shrink` for `run` and `sweep`.
pub(crate) fn shrink_saved_trace(
    trace: &Path,
    violation: Option<&ExplainTarget>,
    time_limit: Option<Duration>,
    signals: &Signals,
    quiet: bool,
    context: &Context,
) -> Result<ShrinkOutput, CommandError> {
    let time_left = time_limit.unwrap_or(Duration::MAX);
    let limits = ShrinkLimits { time_left, ..ShrinkLimits::default() };

    // The search has a progress line of its own.
    status::set_scope(status::Scope::Trials);
    let path = default_output_path(trace, violation);
    shrink_and_save(trace, violation, path, limits, signals, quiet, context)
}

/// Shrinks until the case is minimal, a limit is reached or a signal arrives, then verifies and
/// saves the result.
pub(crate) fn shrink_and_save(
    source: &Path,
    violation: Option<&ExplainTarget>,
    path: PathBuf,
    limits: ShrinkLimits,
    signals: &Signals,
    quiet: bool,
    context: &Context,
) -> Result<ShrinkOutput, CommandError> {
    let mut failure = load_failure(source, context)?;
    if let Some(target) = violation {
        failure.select(target, &traces::read_violations(source, context)?)?;
    }

    let is_expensive = failure.sut.contract(&failure.plan.scenario).server.is_expensive;
    let search_limits = limits.for_system(is_expensive);

    // Only a file can be replaced by a better case later.
    let is_file = destination::is_replaceable(&path);
    let started = Instant::now();
    if !quiet {
        let name = &failure.plan.scenario.name;
        let seed = failure.plan.seed;
        let about = format!("{name}  seed {seed}  {}", failure.signature);
        let header = format::header(&about, &failure.sut);
        output::eprint_line(&output::status_line("shrink", &header, context.color));
    }

    let mut shrunk = search(&failure, is_file.then_some(&path), search_limits, signals, quiet)?;
    let is_subprocess =
        failure.plan.scenario.sut.as_ref().is_some_and(|name| name.starts_with(EXEC_PREFIX));
    if is_subprocess && signals.received() {
        // The signal also reaches the nodes, which then appear to have crashed.
        shrunk.other_failures.retain(|(signature, _)| signature.check() != Some(CheckId::Sut));
    }

    failure.signature.clone_from(&shrunk.signature);
    let (mut case, run, record) = verified_case(&failure, &shrunk, context)?;

    // The measurement has events of its own, because the search may have used up its limit.
    let deadline = search_limits.wall / 100 * MEASUREMENT_END_PERCENT;
    let keep_going = || !signals.received() && started.elapsed() < deadline;
    let mut budget = if quiet { Budget::new(&run, None) } else { case::budget(&run, None) };
    budget.events = budget.events.min(limits.events.max(guard::SLOW_BUDGET));
    case::measure(&mut case, &run, source, budget, &keep_going, context);
    let warning = case::warn_if_too_rare(&case, &run, &path);

    let text = write(&path, &case, &shrunk.timing_notes)?;

    let extras = extras_directory(if is_file { &path } else { source }, &case);
    let mut page = None;
    if is_file {
        if shrunk.size[1].events <= recording::MAX_BUFFERED_EVENTS {
            page = html::save_for_case(&path, &text, &extras, source, context);
        }
        saved_runs::mark_shrunk(&path);
    }
    let other_failures = save_other_failures(&failure, &shrunk, &extras, source)?;

    Ok(ShrinkOutput {
        record,
        shrunk,
        case,
        path,
        html_report: page,
        limits,
        other_failures,
        warning,
        wall: started.elapsed(),
    })
}

/// Returns the directory for the report and the other failures of a `case` that is saved at `path`.
/// Unrequested files must stay out of the user's sources.
fn extras_directory(path: &Path, case: &Case) -> PathBuf {
    let is_own = path.components().any(|part| part.as_os_str() == ".squall")
        || results_directory(path).is_some();
    match path.parent() {
        Some(directory) if is_own => directory.to_owned(),
        _ => {
            let hash = case.recorded.as_ref().map_or("", |recorded| &recorded.hash[..6]);
            Path::new(EXTRAS_DIRECTORY).join(hash)
        }
    }
}

/// Searches for the smallest run that has the failure. If a `checkpoint` file is given, the best
/// case so far is saved there periodically.
fn search(
    failure: &FailingRun,
    checkpoint: Option<&Path>,
    limits: ShrinkLimits,
    signals: &Signals,
    quiet: bool,
) -> Result<ShrinkResult, CommandError> {
    let started = Instant::now();

    let mut written = started;
    let mut has_checkpoint = false;
    let mut write_error = None;
    let mut keep_going = |progress: &ShrinkProgress<'_>| {
        let end =
            if progress.pass == TRIGGER_PASS { TRIGGERS_END_PERCENT } else { SEARCH_END_PERCENT };
        let run_time =
            started.elapsed().mul_f64(progress.size.events as f64 / progress.events.max(1) as f64);
        let time_limit = limits.time_limit(end, run_time);
        if !quiet {
            let left = ShrinkLimits {
                events: limits.events.saturating_sub(progress.events),
                wall: time_limit.saturating_sub(started.elapsed()),
                ..limits
            };
            progress::report(progress_line(progress.size, progress.runs, left, limits));
        }

        // A sweep's budget may end the process before a slow system has had any smaller run.
        if let Some(path) = checkpoint
            && (progress.is_new_best || !has_checkpoint)
            && written.elapsed() > SAVE_INTERVAL
        {
            has_checkpoint = true;
            written = Instant::now();
            let case = candidate_case(failure, &failure.title, progress.signature, progress.best);
            write_error = write(path, &with_guards(case, failure), &[]).err();
        }

        write_error.is_none() && !signals.received() && started.elapsed() < time_limit
    };

    let shrunk = squall_simulator::shrink::shrink(
        &failure.plan,
        &failure.signature,
        limits.events,
        &mut |plan, observer| run_shrink_candidate(failure, plan, observer),
        &mut keep_going,
    );
    progress::end();

    if let Some(error) = write_error {
        return Err(error);
    }
    shrunk.map_err(|now| not_reproduced_error(&failure.signature, &now.to_string()))
}

/// Runs a candidate plan during shrinking.
///
/// Rejects a plan that has fewer voters than the system needs, because the simulator would silently
/// add the missing voters back. Also rejects a change to a system-specific option that was given
/// with `--set`, because such an option often works around another bug.
fn run_shrink_candidate(
    failure: &FailingRun,
    plan: &Plan,
    observer: &mut dyn FnMut(&Event),
) -> RunReport {
    // A false pass only discards a candidate, so one simulation is enough.
    let mut report = failure.sut.simulate_once(plan, observer).into_unchecked();

    if plan.scenario.cluster.nodes < failure.sut.contract(&plan.scenario).min_voters {
        report.verdict = Verdict::inconclusive(
            InconclusiveCause::UnsuitableScenario,
            "the cluster has fewer voters than the system requires",
        );
    }

    let [old, new] = [&failure.plan, plan].map(|plan| &plan.scenario.system_options);
    let overrides = failure.origin.iter().flat_map(|origin| &origin.overrides);
    let mut keys = overrides.filter_map(|(key, _)| key.strip_prefix("node."));
    if let Some(key) = keys.find(|key| old.get(key) != new.get(key)) {
        report.verdict = Verdict::inconclusive(
            InconclusiveCause::UnsuitableScenario,
            format!("`node.{key}` must be kept"),
        );
    }

    report
}

/// Builds the error for a failure that no longer reproduces.
fn not_reproduced_error(signature: &str, now: &str) -> CommandError {
    let message = format!(
        "the failure does not reproduce: expected {signature}, but the verdict is \
             now {now}"
    );
    CommandError::new(TestVerdict::NoRepro.exit_code(), message)
}

/// Loads the failing plan and its signature from a trace or case.
fn load_failure(source: &Path, context: &Context) -> Result<FailingRun, CommandError> {
    if find::is_case(source)? {
        failure_of_case(source, context)
    } else {
        failure_of_trace(source, context)
    }
}

fn failure_of_case(source: &Path, context: &Context) -> Result<FailingRun, CommandError> {
    let (case, mut run) = find::load_case(source, context)?;
    let expect = &case.scenario.expect;
    let Some(expected) = expect.signatures.first().filter(|_| expect.must_fail) else {
        return Err(CommandError::bad_input(format!(
            "cannot use {}: this command needs a failing run, but the case is expected to pass",
            source.display()
        )));
    };

    // Shrink a new violation if the case has gained one, and otherwise the one that it expects.
    let report = run.run_to_verdict();
    let violations = report.verdict.violations();
    let is_expected = violations.iter().any(|found| found.status == Status::Expected);
    let violation = violations.first().filter(|_| is_expected || has_bug(&case, &report));
    let Some(signature) = violation.map(|found| found.signature.clone()) else {
        return Err(not_reproduced_error(expected, &case::verdict_label(&report)));
    };

    let plan = run.sut.with_minimum_voters(&run.plan).into_owned();
    let Case { title, origin, origin_copy, full_run, .. } = case;
    Ok(FailingRun { title, signature, sut: run.sut, plan, origin, origin_copy, full_run })
}

fn failure_of_trace(source: &Path, context: &Context) -> Result<FailingRun, CommandError> {
    let RecordedRun { run, footer, .. } = traces::read(source, context)?.focus_on_first_violation();
    let origin = Some(case::origin(&run));
    let origin_copy = case::copy_if_name_is_taken(&run, context);
    let PlannedRun { sut, plan, .. } = run;
    let Some(signature) = footer.signature else {
        return Err(CommandError::bad_input(format!(
            "cannot use {}: the run did not fail, and this command needs a failure",
            source.display()
        )));
    };

    let title = Case::title_from(&footer.reason);
    Ok(FailingRun { title, signature, sut, plan, origin, origin_copy, full_run: None })
}

/// Converts an intermediate result of shrinking to a case. The case has not been rerun yet, so it
/// has no recorded trace hash, and no wording.
fn candidate_case(
    failure: &FailingRun,
    title: &str,
    signature: &Signature,
    candidate: &ShrinkCandidate,
) -> Case {
    let signatures = vec![signature.clone().into()];
    let expect = Expectation { must_fail: true, signatures, wording: None };
    let plan = squall_simulator::build_plan(&candidate.scenario, candidate.seed);
    let run = (candidate.seed, plan.faults.as_slice());
    let recorded = recording::case_recording(&failure.sut, 0, 0);
    let scenario = without_default_options(&failure.sut, &candidate.scenario);
    let case = Case::from_run(title.to_owned(), expect, &scenario, run, recorded);
    Case { origin: failure.origin.clone(), recorded: None, ..case }
}

/// Narrows a [`candidate_case`] to the wording of its run's first failure, and records that run with the
/// other failures that it has.
fn complete_case(case: &mut Case, sut: &Sut) {
    let run = |case: &Case| PlannedRun::new(sut, &case.scenario, case.seed, &[]).run_to_verdict();

    let mut report = run(case);
    let mut violations = report.verdict.violations().iter();
    let expected = violations.find(|found| found.status == Status::Expected);
    if let Some(wording) = expected.and_then(Violation::wording) {
        case.scenario.expect.wording = Some(wording);
        report = run(case);
    }

    let report = case::list_other_failures(case, sut, report);
    case::drop_unused_known_failures(case, &report);
}

/// Adds the guards that the `failure` offers to its shrunk `case`.
fn with_guards(mut case: Case, failure: &FailingRun) -> Case {
    let Plan { scenario, seed, faults, .. } = &failure.plan;
    let recorded = recording::case_recording(&failure.sut, 0, 0);
    let run =
        Case::from_run(String::new(), Expectation::default(), scenario, (*seed, faults), recorded);

    // A case that was shrunk before has the better ones.
    case.full_run = failure.full_run.clone().or(Some(run.scenario));
    case.origin_copy.clone_from(&failure.origin_copy);

    // The case must remain small enough to be read back, even with a copy of its origin.
    if case.to_toml().len() > MAX_CASE_BYTES / 10 * 9 {
        case.full_run = None;
    }
    case
}

/// Returns `scenario` without the system's own options that a seed has drawn at their defaults.
fn without_default_options(sut: &Sut, scenario: &Scenario) -> Scenario {
    let declared = sut.contract(scenario).settings;

    let mut system_options = OptionValues::default();
    for (key, value) in scenario.system_options.iter() {
        if declared.option(key).is_none_or(|option| option.default != value) {
            system_options.set(key, value);
        }
    }
    Scenario { system_options, ..scenario.clone() }
}

/// Converts the smallest failing run to a case and verifies it: after a round trip through TOML,
/// the case must fail as expected in both this process and a child process. Also returns its run
/// and the record of that run.
fn verified_case(
    failure: &FailingRun,
    shrunk: &ShrinkResult,
    context: &Context,
) -> Result<(Case, PlannedRun, RunRecord), CommandError> {
    let case = candidate_case(failure, &failure.title, &failure.signature, &shrunk.best);
    let (mut case, run) =
        find::parse_case("the shrunk case", case.to_toml().as_bytes(), &[], context)?;
    complete_case(&mut case, &run.sut);

    let run = PlannedRun::new(&run.sut, &case.scenario, case.seed, &run.overrides);
    let result = case::run(&case, &run, context)?;
    let verdict = result.verdict();
    let CaseResult { report, .. } = result;
    if verdict != TestVerdict::Pass {
        let code = verdict.exit_code();
        let message = format!(
            "the shrunk case could not be verified: the result of rerunning it was `{}`",
            verdict.word()
        );
        return Err(CommandError::new(code, message));
    }

    // Use the shrunk run's message as the title, because node names and times may have changed.
    if let squall_trace::Verdict::Fail(found) = &report.verdict
        && let Some(first) = found.iter().find(|found| found.status == Status::Expected)
    {
        case.title = Case::title_from(&first.message);
        case.scenario.description.clone_from(&case.title);
    }

    let record = record::of_run(&run, &report);
    Ok((with_guards(case, failure), run, record))
}

fn write(path: &Path, case: &Case, ranges: &[String]) -> Result<String, CommandError> {
    let mut case = case.clone();
    anchor_description(&mut case.scenario, path);

    let mut text = case.to_toml();
    if !ranges.is_empty() {
        text.push_str(
            "\n# The failure still occurs if any one value is varied within its range:\n",
        );
        text.extend(ranges.iter().map(|range| format!("#   {range}\n")));
    }

    saved_runs::write_atomically(path, |out| out.write_all(text.as_bytes()))?;
    Ok(text)
}

/// Saves a case for each failure with a different signature that was found while shrinking.
///
/// The cases are written to `directory`. The original run, `source`, is never overwritten.
fn save_other_failures(
    failure: &FailingRun,
    shrunk: &ShrinkResult,
    directory: &Path,
    source: &Path,
) -> Result<Vec<(Signature, PathBuf)>, CommandError> {
    let mut written = Vec::new();
    for (signature, candidate) in &shrunk.other_failures {
        let name = format::slugify(signature);
        let to = directory.join(format!("other-{name}.case.toml"));
        if destination::is_same_file(&to, source) {
            continue;
        }

        let title = format!("{signature}, found while shrinking {}", failure.signature);
        let mut case = candidate_case(failure, &title, signature, candidate);
        complete_case(&mut case, &failure.sut);

        write(&to, &case, &[])?;
        written.push((signature.clone(), to));
    }

    Ok(written)
}

/// Describes the smallest run so far, and the part of the `total` limits that is `left`. Of the
/// two, it shows the one that is closer to running out.
fn progress_line(size: RunSize, runs: u64, left: ShrinkLimits, total: ShrinkLimits) -> String {
    let percent = |part: u128, whole: u128| 100 * part / whole.max(1);
    let events_left = percent(left.events.into(), total.events.into());
    let time_left = percent(left.wall.as_millis(), total.wall.as_millis());
    let is_timed =
        total.wall != Duration::MAX && (total.events == u64::MAX || time_left <= events_left);
    let left = match is_timed {
        true => format!("{}s", left.wall.as_secs()),
        false => format!("{events_left}% of events"),
    };

    let faults = format::format_count(size.faults, "fault", "faults");
    let operations = format::format_count(size.operations, "op", "ops");
    let runs = format::format_count(runs, "run", "runs");
    format!("{faults}, {operations}, {runs}; {left} left")
}

fn format_run_size(size: &RunSize) -> String {
    format!(
        "{}, {}, {}, {}",
        format::format_count(size.faults, "fault", "faults"),
        format::format_count(size.operations, "operation", "operations"),
        format::format_count(size.nodes, "node", "nodes"),
        format::format_count(size.events, "event", "events"),
    )
}

/// Formats the result as human-readable text.
pub(crate) fn render_text(result: &ShrinkOutput, color: bool) -> String {
    let label = |word| output::label(word, Style::Plain, color);
    let mut text = format_summary(result, color);
    text.push_str(&format_steps(&result.case));
    text.push_str(&format!("\n  {}\n\n", format::wrap_text(&result.case.title, 2, 2)));

    text.push_str(&format!("{}  {}\n", label("fails"), result.shrunk.signature));
    for (position, range) in result.shrunk.timing_notes.iter().enumerate() {
        let word = if position == 0 { "timing" } else { "" };
        text.push_str(&format!("{}  {range}\n", label(word)));
    }
    if let Some(rate) = &result.case.failure_rate {
        text.push_str(&format!("{}  also fails with {rate}\n", label("seeds")));
    }
    if let Some(warning) = &result.warning {
        text.push_str(&(format::wrap_lines(&format!("{}  {warning}", label("warning"))) + "\n"));
    }
    if let Some(restriction) = result.shrunk.restriction {
        text.push_str(&format!("{}  {}\n", label("note"), format::wrap_after_label(restriction)));
    }
    for (signature, path) in &result.other_failures {
        text.push_str(&format!("{}  {signature}  {}\n", label("also"), path.display()));
    }

    if destination::is_stdio(&result.path) {
        return text;
    }

    let path = result.path.display().to_string();
    let quoted = format::shell_quote(&path);
    let program = invocation::command_name();
    text.push_str(&format!("{}  {path}\n", label("case")));
    if let Some(page) = &result.html_report {
        text.push_str(&format!("{}  {}\n", label("report"), page.display()));
    }

    if !result.shrunk.is_minimal {
        let flags = result.limits.doubled();
        text.push_str(&format!("{}  {program} shrink {quoted} {flags}\n", label("continue")));
    }
    text.push_str(&format!("{}  {program} inspect {quoted} --why\n", label("inspect")));
    text.push_str(&format!("{}  {program} corpus add {quoted} --expect pass\n", label("keep")));
    text.push_str(&format!("{}  {program} replay {quoted}\n", label("reproduce")));
    text
}

/// Formats the size of the run after and before shrinking, and the effort of the search.
fn format_summary(result: &ShrinkOutput, color: bool) -> String {
    let [before, after] = &result.shrunk.size;
    let (word, style, end) = match (result.shrunk.is_minimal, result.shrunk.is_thorough) {
        (true, true) => ("done", Style::Success, "a longer search won't help".to_owned()),
        (true, false) => {
            let end =
                format!("no fault can be removed, but `{LONGER_SEARCH}` would simplify the rest");
            ("done", Style::Success, end)
        }
        (false, _) => ("stopped", Style::Plain, "a longer search may remove more".to_owned()),
    };
    let runs = format::format_count(result.shrunk.runs, "run", "runs");
    let effort = format!("{runs} in {}; {end}", format::format_wall_time(result.wall));

    format!(
        "{}  {}\n          from {}\n          {}\n",
        output::label(word, style, color),
        format_run_size(after),
        format_run_size(before),
        format::wrap_after_label(&effort),
    )
}

/// Lists the first faults and operations of a case.
fn format_steps(case: &Case) -> String {
    let scenario = &case.scenario;
    let faults =
        scenario.faults.iter().map(|fault| format::fault_or_operation(&fault_to_json(fault)));
    let document = scenario.to_json_document();
    let ops = document["op"].as_array().into_iter().flatten().map(format::fault_or_operation);

    let mut text = String::new();
    for list in [faults.collect::<Vec<_>>(), ops.collect()] {
        text.extend(list.iter().take(MAX_LISTED).map(|line| format!("          {line}\n")));
        if list.len() > MAX_LISTED {
            text.push_str(&format!("          and {} more\n", list.len() - MAX_LISTED));
        }
    }
    text
}

/// Returns the record of the shrunk case, with the statistics of the search.
pub(crate) fn to_record(result: &ShrinkOutput) -> RunRecord {
    let size = |size: &RunSize| {
        json!({
            "faults": size.faults,
            "operations": size.operations,
            "nodes": size.nodes,
            "events": size.events,
        })
    };
    let other_failures = result
        .other_failures
        .iter()
        .map(|(signature, path)| json!({ "sig": signature, "case": path.display().to_string() }));

    let rate = result.case.failure_rate.as_ref();
    let details = json!({
        "before": size(&result.shrunk.size[0]),
        "after": size(&result.shrunk.size[1]),
        "minimal": result.shrunk.is_minimal,
        "ranges": result.shrunk.timing_notes,
        "failure_rate": rate.map(|rate| json!({ "of": rate.guard().name(), "failed": rate.failed, "seeds": rate.seeds })),
        "runs": result.shrunk.runs,
        "simulated_events": result.shrunk.events,
        "wall_ms": u64::try_from(result.wall.as_millis()).unwrap_or(u64::MAX),
        "other_failures": other_failures.collect::<Vec<_>>(),
    });

    RunRecord {
        verdict: TestVerdict::Pass,
        file: Some(result.path.clone()),
        report: result.html_report.clone(),
        details,
        ..result.record.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn continued_search_doubles_each_limit_that_is_set() {
        let minute = Some(Duration::from_secs(60));
        assert_eq!(ShrinkLimits::new(Some(5), None).doubled(), "--max-events 10");
        assert_eq!(ShrinkLimits::new(None, minute).doubled(), "--budget 120s");
        assert_eq!(ShrinkLimits::new(None, None).doubled(), "--max-events 16000000 --budget 600s");
    }

    #[test]
    fn only_a_limit_above_the_default_asks_for_a_longer_search_of_a_server() {
        let limits = |events, minutes: Option<u64>| {
            let wall = minutes.map(|minutes| Duration::from_secs(60 * minutes));
            ShrinkLimits::new(events, wall).for_system(true)
        };

        assert_eq!(limits(None, None).wall, Duration::MAX);
        let in_sweep =
            ShrinkLimits { time_left: Duration::from_secs(900), ..ShrinkLimits::default() };
        assert_eq!(in_sweep.for_system(true).wall, in_sweep.time_left);
        assert_eq!(in_sweep.for_system(false), ShrinkLimits::default());
        for quick in [limits(None, None), limits(Some(60_000), None), limits(None, Some(2))] {
            assert!(quick.events <= DEFAULT_MAX_EVENTS, "{quick:?}");
        }
        for long in [limits(Some(50_000_000), None), limits(None, Some(30))] {
            assert!(long.events > DEFAULT_MAX_EVENTS, "{long:?}");
        }
    }

    #[test]
    fn search_leaves_time_for_slow_closing_runs() {
        let limits = ShrinkLimits::new(None, Some(Duration::from_secs(100)));
        let ends = [1, 10, 20].map(|run| limits.time_limit(70, Duration::from_secs(run)).as_secs());
        assert_eq!(ends, [70, 30, 0]);
    }

    #[test]
    fn progress_fits_the_status_line_and_shows_the_closer_limit() {
        let size = RunSize { faults: 1_000, operations: 100_000, nodes: 5, events: 9_000_000 };
        let total = ShrinkLimits { events: 1_000, ..ShrinkLimits::default() };
        let line = |events, seconds| {
            progress_line(
                size,
                100_000,
                ShrinkLimits { events, wall: Duration::from_secs(seconds), ..total },
                total,
            )
        };
        assert!(line(900, 30).ends_with("; 30s left"), "{}", line(900, 30));
        assert!(line(990, 300).ends_with("; 99% of events left"), "{}", line(990, 300));
        assert!(line(990, 300).len() <= 66, "{}", line(990, 300));
    }
}
