//! Reads saved traces, and reruns them to compare their events with those of this build.

use std::fs::File;
use std::io::BufRead;
use std::path::{Path, PathBuf};

use serde_json::json;
use squall_scenario::{Case, Expectation};
use squall_simulator::{Provisional, RunReport, first_divergence};
use squall_sweep::{Divergence, RunRecord};
use squall_trace::text::escape_controls;
use squall_trace::{
    ChangedInput, LoadedTrace, Question, RunHash, SignaturePattern, Tally, TestVerdict, TraceError,
    TraceFooter, TraceHeader, TraceReader, UnknownLine, Violation,
};

use crate::context::Context;
use crate::execution::record;
use crate::execution::{case, rerun};
use crate::input::find;
use crate::printing::format;
use crate::printing::output::{self, CommandError};

use squall::Sut;
use squall::internal::planned_run::PlannedRun;
use squall::internal::{logging, recording};
use squall_server::Server;
use squall_system::diagnostics::{DiagnosticsContext, LogFilter, LogRecord};
use squall_trace::{Event, EventKind, Query};

/// A complete trace that has been read and validated. It may be far too long to keep in memory, so most
/// of its events stay in the file.
pub(crate) struct RecordedRun {
    path: PathBuf,
    pub(crate) header: TraceHeader,
    pub(crate) run: PlannedRun,
    /// The server that the run tests, if it tests one.
    pub(crate) server: Option<Server>,
    pub(crate) footer: TraceFooter,
    /// The violations, and the starts of the operator's programs.
    pub(crate) landmarks: Vec<Event>,
    /// The hash of the events that this build can read. The one in the footer may differ if another build wrote it.
    pub(crate) hash: u64,
}

impl RecordedRun {
    /// Returns whether the trace names the same Squall and system as are now running.
    pub(crate) fn is_same_build(&self) -> bool {
        self.header.build == recording::build_info(&self.run.sut)
    }

    /// Returns the violation that names the recorded verdict, if the run failed.
    pub(crate) fn first_violation(&self) -> Option<&Violation> {
        self.footer.signature.as_ref()?;
        self.violations().min_by_key(|violation| violation.precedence())
    }

    fn violations(&self) -> impl Iterator<Item = &Violation> {
        self.landmarks.iter().filter_map(|event| event.kind.violation())
    }

    /// Drops the run's known failures if it has no other violation, so that a case can be about one.
    pub(crate) fn focus_on_first_violation(mut self) -> Self {
        if self.first_violation().is_some_and(|first| first.status.known_as().is_some()) {
            self.run.plan.scenario.known_failures.clear();
        }
        self
    }

    /// Returns a case with the run's faults that expects its violations, if the run failed.
    pub(crate) fn failure_case(&self, context: &Context) -> Option<Case> {
        // Expect the first violation, and allow the others that no known failure covers.
        let first = self.first_violation()?;
        let expect = Expectation::failure(first);

        let plan = &self.run.plan;
        let title = Case::title_from(&first.message);
        let recorded = recording::case_recording(&self.run.sut, self.hash, self.footer.events);
        let mut case =
            Case::from_run(title, expect, &plan.scenario, (plan.seed, &plan.faults), recorded);
        case.origin = Some(case::origin(&self.run));
        case.origin_copy = case::copy_if_name_is_taken(&self.run, context);

        // If the failure is a known one, its entry would make it count as another bug.
        case.scenario.known_failures.retain(|entry| first.status.known_as() != Some(&entry.name));
        case.scenario.tolerate(self.violations());
        Some(case)
    }

    /// Returns the host's inputs that differ in a new run of a server.
    pub(crate) fn changed_inputs(&self, report: &RunReport) -> Vec<ChangedInput> {
        if let Some(server) = &self.server {
            return server.changed_inputs(&self.footer, report);
        }
        Vec::new()
    }

    /// Returns a line for each of the first [changed inputs](Self::changed_inputs). The minor ones
    /// only appear if the run has diverged.
    pub(crate) fn describe_changed_inputs(&self, report: &RunReport) -> String {
        const MAX_SHOWN: usize = 12;

        let mut changes = self.changed_inputs(report);
        changes.retain(|change| !change.is_minor || report.hash != self.hash);
        let mut text = String::new();
        for ChangedInput { name, recorded, now, .. } in changes.iter().take(MAX_SHOWN) {
            let line = format!("{name}: was {recorded}; now {now}");
            text += &output::detail("differs", &escape_controls(&line));
        }
        if changes.len() > MAX_SHOWN {
            let more =
                format!("{} more inputs; --format json lists all", changes.len() - MAX_SHOWN);
            text += &output::detail("differs", &more);
        }
        text
    }

    /// Returns the lines that follow the differences if a server's replay, with this `report`, has
    /// diverged. Returns an empty string for any other system.
    pub(crate) fn advise_on_divergence(&self, report: &RunReport) -> String {
        if self.server.is_none() {
            return String::new();
        }

        let changes = self.changed_inputs(report);
        let is_file = |name: &str| name.starts_with('/');
        let detail = |label, text: &str| output::detail(label, &format::wrap_detail(text));
        if changes.iter().any(|change| is_file(&change.name) && !change.is_minor) {
            let remedy = "a server's run only repeats with the same programs and libraries. To get \
                          the recorded run, replay the trace in the container image or on the system \
                          that recorded it; see \"Run in CI\" in the book (guide/ci.md)";
            return detail("hint", remedy);
        }

        // A container would not help, so say how far the comparison goes.
        let shared = self.footer.host.keys().filter(|name| report.host.contains_key(*name));
        let (files, others): (Vec<&str>, Vec<&str>) =
            shared.map(String::as_str).partition(|name| is_file(name));
        let files = format::format_count(files.len() as u64, "path", "paths");
        let mut compared = format!("{files} that both runs used, {}", others.join(", "));
        if !changes.iter().any(|change| is_file(&change.name)) {
            compared += ". No program or file differs";
        }

        let mut text = detail("compared", &compared);
        if self.is_same_build() && changes.iter().all(|change| change.is_minor) {
            let doubt = if changes.is_empty() { "" } else { "unless a difference above matters, " };
            let causes = "the run may depend on the processor, or the server may be \
                          nondeterministic; see reference/servers/limits.md in the book";
            text += &detail("hint", &format!("{doubt}{causes}"));
        }
        text
    }

    /// Returns whether a run matches the recording except that its panic is on a different source line,
    /// as happens after adding a print statement.
    pub(crate) fn has_panic_moved(&self, report: &RunReport) -> bool {
        let was = self.footer.signature.clone().map(SignaturePattern::from);
        let (Some(was), Some(now)) = (was, report.verdict.signature()) else { return false };
        self.footer.events == report.events
            && !was.matches(&now)
            && was.panic_on_any_line().is_some_and(|pattern| pattern.matches(&now))
    }
}

/// The result of replaying a trace.
pub(crate) struct ReplayResult<'a> {
    pub(crate) tally: Tally,
    pub(crate) recorded: &'a RecordedRun,
    /// The run that has produced the report.
    pub(crate) run: PlannedRun,
    pub(crate) report: RunReport,
    pub(crate) difference: Option<Divergence>,
}

impl ReplayResult<'_> {
    /// Returns `Fail` if the run has a violation, even the recorded one.
    pub(crate) fn verdict(&self) -> TestVerdict {
        self.tally.verdict(Question::AnyViolation)
    }

    /// Returns the record of the replay of the trace at `path`.
    pub(crate) fn to_record(&self, path: &Path) -> RunRecord {
        RunRecord {
            verdict: self.verdict(),
            diverged: self.difference.clone(),
            file: Some(path.to_owned()),
            details: json!({ "changed_inputs": self.recorded.changed_inputs(&self.report) }),
            ..record::of_run(&self.recorded.run, &self.report)
        }
    }
}

/// Reruns the trace at `path` and overwrites it with the new recording. Returns `true` if the file
/// was overwritten.
///
/// The file is only overwritten if the new run is deterministic, and has the same verdict and
/// signature as the old one.
pub(crate) fn record_again(path: &Path, context: &Context) -> Result<bool, CommandError> {
    let RecordedRun { mut run, footer, .. } = read(path, context)?;
    let report = run.run_to_verdict();
    let is_equivalent = footer.verdict == report.verdict.name()
        && footer.signature == report.verdict.signature()
        && rerun::hash_in_child(&run, context)? == report.hash;

    if is_equivalent {
        record::run_traced_to_file(path, &run)?;
    }
    Ok(is_equivalent)
}

/// Reads a trace for replay. Fails if it is invalid or truncated.
pub(crate) fn read(path: &Path, context: &Context) -> Result<RecordedRun, CommandError> {
    let mut reader = open_reader(path)?;
    let mut hash = RunHash::new();
    let mut first_unknown = None;
    let mut unknown_count = 0;
    let trace = reader.read_selected(|line| {
        if let Some(unknown) = &line.unknown {
            unknown_count += 1;
            first_unknown.get_or_insert_with(|| unknown.clone());
        }

        let Some(event) = &line.event else { return false };
        hash.update(event);
        matches!(event.kind, EventKind::Violation { .. } | EventKind::ProgramStart { .. })
    });
    let LoadedTrace { header, events, footer, .. } =
        trace.map_err(|error| invalid(path, &error))?;
    warn_of_unknown_lines(first_unknown.as_deref(), unknown_count);
    let (run, server) = find::recorded_run(path, &header, context)?;

    let footer = footer.ok_or_else(|| {
        let name = path.display();
        let line = reader.line_count() + 1;
        CommandError::bad_input(format!(
            "{name}: line {line}: the trace is truncated (its footer is missing)"
        ))
    })?;
    let path = path.to_owned();
    Ok(RecordedRun { path, header, run, server, footer, landmarks: events, hash: hash.value() })
}

/// Reads only the events of a trace for which `is_wanted` returns `true`.
pub(crate) fn read_selected(
    path: &Path,
    is_wanted: impl Fn(&Event) -> bool,
) -> Result<Vec<Event>, CommandError> {
    let trace =
        open_reader(path)?.read_selected(|line| line.event.as_ref().is_some_and(&is_wanted));
    trace.map(|trace| trace.events).map_err(|error| invalid(path, &error))
}

/// Reads the violation events of a trace of any length, or runs a case to produce them.
pub(crate) fn read_violations(path: &Path, context: &Context) -> Result<Vec<Event>, CommandError> {
    let is_violation = |event: &Event| event.kind.violation().is_some();
    if find::is_case(path)? {
        return Ok(read_events(path, context)?.into_iter().filter(is_violation).collect());
    }
    read_selected(path, is_violation)
}

fn open_reader(path: &Path) -> Result<TraceReader<Box<dyn BufRead>>, CommandError> {
    let unreadable = |error| format!("cannot read trace {}: {error}", path.display());
    let file = File::open(path).map_err(|error| CommandError::bad_input(unreadable(error)))?;
    squall_trace::open_trace(file).map_err(|error| invalid(path, &error))
}

fn invalid(path: &Path, error: &TraceError) -> CommandError {
    CommandError::bad_input(format!("{}: {error}", path.display()))
}

/// Reads the whole trace in `input`.
pub(crate) fn load(input: impl std::io::Read, path: &Path) -> Result<LoadedTrace, CommandError> {
    let trace = squall_trace::open_trace(input).and_then(|mut reader| reader.read_all());
    let trace = trace.map_err(|error| invalid(path, &error))?;

    warn_of_unknown_lines(trace.unknown.first(), trace.unknown.len());
    Ok(trace)
}

/// Warns that a trace has `count` lines that this build doesn't know, if it has a `first` one.
fn warn_of_unknown_lines(first: Option<&UnknownLine>, count: usize) {
    if let Some(first) = first {
        output::eprint_line(&format!("warning: {}", first.describe_all(count)));
    }
}

/// Simulates the recorded plan, and returns the result with its first difference from the trace.
pub(crate) fn replay(
    recorded: &RecordedRun,
) -> Result<(Provisional, Option<Divergence>), CommandError> {
    let lines = open_reader(&recorded.path)?.map_while(Result::ok);
    let mut events = lines.filter_map(|line| line.event);
    let (result, difference) = replay_session(recorded)
        .scope(|| first_divergence(&mut events, |observer| recorded.run.simulate_once(observer)));
    Ok((result, difference.map(record::divergence)))
}

/// Returns the session in which a replay reports as much as the recording did. For a server, that
/// includes the host's files that it has used.
fn replay_session(recorded: &RecordedRun) -> DiagnosticsContext {
    let session = DiagnosticsContext::current();
    if recorded.server.is_some() { session.with_message_contents() } else { session }
}

/// Returns the verdict of a [`replay`], and how it relates to the recorded one. Any further
/// simulations run on `sut`.
pub(crate) fn judge<'a>(
    recorded: &'a RecordedRun,
    sut: &Sut,
    (replayed, difference): (Provisional, Option<Divergence>),
    context: &Context,
) -> Result<ReplayResult<'a>, CommandError> {
    record::warn_of_workarounds(&recorded.run);

    // A run with the recorded events has the recorded verdict. Any other run is a new one, in which
    // the cluster may have been stuck without a violation to show for it.
    let mut run = recorded.run.clone();
    let replayed_hash = replayed.hash();
    let has_failed = replayed.violations().iter().any(|found| found.status.known_as().is_none());
    let report = if difference.is_some() && !has_failed {
        run.sut = sut.clone();
        replay_session(recorded).scope(|| run.run_to_verdict())
    } else {
        replayed.into_unchecked()
    };
    if let Err(error) = squall::internal::check_setup(&report) {
        let mut message = format!("{error}\n{}", recorded.describe_changed_inputs(&report));
        if difference.is_some() {
            message += &recorded.advise_on_divergence(&report);
        }
        return Err(CommandError::bad_input(message.trim_end()));
    }

    // A known failure with the same signature doesn't reproduce a new one.
    let is_same_failure = match (recorded.first_violation(), report.verdict.violations().first()) {
        (Some(was), Some(now)) => {
            Expectation::failure(was).is_about(&now.signature, &now.message)
                && was.status.known_as() == now.status.known_as()
        }
        _ => false,
    };

    // A difference from the recording may come from any change to the system, even one that no
    // version reveals. Only two fresh runs that differ show nondeterminism.
    let mut tally = Tally::of(&report.verdict);
    if difference.is_some() {
        let is_repeatable = rerun::hash_in_child(&recorded.run, context)? == replayed_hash;
        tally.nondeterministic = u64::from(!is_repeatable);
        tally.not_reproduced = u64::from(!is_same_failure && !recorded.has_panic_moved(&report));
    }
    Ok(ReplayResult { tally, recorded, run, report, difference })
}

/// The lines of a trace between its header and its footer, or a selection of them.
#[derive(Default)]
pub(crate) struct TraceLines {
    pub(crate) events: Vec<Event>,
    pub(crate) logs: Vec<LogRecord>,
    pub(crate) unknown: Vec<UnknownLine>,
}

/// Reads the events of a trace, or runs a case to produce them. A truncated trace is read as far as
/// possible, with a warning.
pub(crate) fn read_events(path: &Path, context: &Context) -> Result<Vec<Event>, CommandError> {
    let lines = read_unless_too_large(path, None, context)?;
    lines.map(|lines| lines.events).map_err(|too_large| invalid(path, &too_large))
}

/// Like [`read_events`], but also returns the other lines, and leaves it to the caller to deal with a
/// trace that is too large. The log records are those that `filter` accepts or, if there is no filter,
/// the records stored in the trace.
pub(crate) fn read_unless_too_large(
    path: &Path,
    filter: Option<&LogFilter>,
    context: &Context,
) -> Result<Result<TraceLines, TraceError>, CommandError> {
    if find::is_case(path)? {
        let (_, mut run) = find::load_case(path, context)?;
        let examined = run.run_to_verdict_with(|run| {
            let mut events = Vec::new();
            let (session, records) = squall::internal::logging::collecting(filter);
            let session = session.with_message_contents();
            let result =
                session.scope(|| run.simulate_once(&mut |event| events.push(event.clone())));
            let logs = records.try_iter().collect();
            Ok((result, TraceLines { events, logs, unknown: Vec::new() }))
        });
        return examined.map(|(_, lines)| Ok(lines));
    }

    let mut reader = open_reader(path)?;
    let mut trace = match reader.read_all() {
        Ok(trace) => trace,
        Err(error) if error.is_too_large => return Ok(Err(error)),
        Err(error) => return Err(invalid(path, &error)),
    };

    warn_of_unknown_lines(trace.unknown.first(), trace.unknown.len());
    if trace.footer.is_none() {
        let name = path.display();
        let lines = reader.line_count();
        output::eprint_line(&format!("warning: {name} is truncated after line {lines}"));
    }
    if let Some(filter) = filter {
        select_logs(&mut trace, filter, path, context);
    }
    Ok(Ok(TraceLines { events: trace.events, logs: trace.logs, unknown: trace.unknown }))
}

/// Reads the lines of a trace that match `query`. Stops soon after it has `limit` of them, and leaves
/// the rest of the file unread.
pub(crate) fn read_matches(
    path: &Path,
    query: &Query,
    limit: usize,
) -> Result<TraceLines, CommandError> {
    let name = path.display();
    let mut reader = open_reader(path)?;

    let mut found = TraceLines::default();
    let mut first_unknown = None;
    let mut unknown_count = 0;
    for line in &mut reader {
        let line = line.map_err(|error| invalid(path, &error))?;
        found.logs.extend(line.log.filter(|record| query.matches_log(record)));

        let is_event = line.event.is_some();
        let event = line.event.filter(|event| query.matches(event));
        if let Some(unknown) = line.unknown {
            unknown_count += 1;
            first_unknown.get_or_insert_with(|| unknown.clone());
            if event.is_some() || query.matches_unknown(&unknown) {
                found.unknown.push(*unknown);
            }
        }
        found.events.extend(event);

        // Only stop at an event, because a timer is stored after the log records that it causes.
        if is_event && found.events.len() + found.logs.len() >= limit {
            break;
        }
    }

    warn_of_unknown_lines(first_unknown.as_deref(), unknown_count);
    if reader.is_truncated() {
        let lines = reader.line_count();
        output::eprint_line(&format!("warning: {name} is truncated after line {lines}"));
    }
    Ok(found)
}

/// Runs a case and returns its serialized trace.
pub(crate) fn record_case(
    name: &str,
    bytes: &[u8],
    context: &Context,
) -> Result<Vec<u8>, CommandError> {
    let (_, mut run) = find::parse_case(name, bytes, &[], context)?;

    let examined = run.run_to_verdict_with(|run| {
        let mut trace = Vec::new();
        record::run_traced(run, &mut trace).map(|recording| (recording.result, trace))
    });
    let (_, trace) = examined
        .map_err(|error| CommandError::environment(format!("cannot record the trace: {error}")))?;
    Ok(trace)
}

/// Returns the contents of a file, or, if it is a case, the trace of its run.
pub(crate) fn expand_case(
    path: &Path,
    bytes: Vec<u8>,
    context: &Context,
) -> Result<Vec<u8>, CommandError> {
    let name = path.display().to_string();
    if squall_scenario::is_case_file(&name, &bytes) {
        record_case(&name, &bytes, context)
    } else {
        Ok(bytes)
    }
}

/// Replaces the log records of a trace with those that `filter` accepts.
///
/// The trace may have been recorded with a narrower filter or without logs, so this function
/// repeats the run. If the run can't be reproduced, it prints a warning and filters the stored
/// records instead.
pub(crate) fn select_logs(
    trace: &mut LoadedTrace,
    filter: &LogFilter,
    path: &Path,
    context: &Context,
) {
    trace.logs.retain(|record| filter.accepts(record.level, &record.target));
    if filter.max_level().is_none() {
        return;
    }

    let (session, records) = logging::collecting(Some(filter));
    let run = find::recorded_run(path, &trace.header, context).inspect_err(CommandError::warn).ok();
    let hash = run.map(|(run, _)| session.scope(|| run.simulate_once(&mut |_| {})).hash());

    if hash == Some(RunHash::of(&trace.events).value()) {
        trace.logs = records.try_iter().collect();
    } else {
        output::eprint_line(&format!(
            "warning: this binary does not reproduce the run in {}; showing only the log \
                 records stored in the trace",
            path.display()
        ));
    }
}
