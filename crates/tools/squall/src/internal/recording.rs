//! Writes the trace of a run.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::io::{self, Write};

use squall_report::why::{ExplainTarget, Explanation, explain_failure};
use squall_report::{ReportInput, SuggestedCommands};
use squall_scenario::{CaseRecording, Plan};
use squall_simulator::Provisional;
use squall_system::diagnostics::{LogFilter, LogRecord};
use squall_trace::{
    BuildInfo, Event, EventKind, LoadedTrace, TraceFooter, TraceHeader, TraceWriter, Verdict,
};

use crate::Sut;
use crate::internal::logging;

/// The default directory for saved runs, relative to the working directory.
pub const RUNS_DIRECTORY: &str = ".squall/runs";

/// The file name of a saved run's trace, without the `.zst` suffix of a compressed one.
pub const TRACE_FILE: &str = "trace.jsonl";

/// The file name of a saved run's HTML report.
pub const REPORT_FILE: &str = "report.html";

/// Explains the abbreviations in failure messages.
pub const NOTATION: &str = "n4 is node 4; op c1.2 is the 2nd operation of client 1";

/// The maximum number of events to hold in memory. Longer runs get a less detailed failure
/// explanation, and no automatic HTML report.
pub const MAX_BUFFERED_EVENTS: u64 = 500_000;

/// Returns the name of a saved run's directory: the first six digits of its hash.
pub fn run_id(hash: u64) -> String {
    squall_trace::format_hash(hash)[..6].to_owned()
}

/// Describes this build of Squall and the system under test.
pub fn build_info(sut: &Sut) -> BuildInfo {
    BuildInfo {
        squall: crate::internal::VERSION.to_owned(),
        system: sut.name().to_owned(),
        system_version: sut.version().to_owned(),
        profile: if cfg!(debug_assertions) { "debug" } else { "release" }.to_owned(),
        target: env!("SQUALL_TARGET").to_owned(),
        rustc: env!("SQUALL_RUSTC").to_owned(),
        lock: env!("SQUALL_LOCK").to_owned(),
    }
}

/// Returns the provenance to store in a case file: the Squall and system versions, and the run's
/// trace hash and event count.
pub fn case_recording(sut: &Sut, hash: u64, events: u64) -> CaseRecording {
    let build = build_info(sut);
    CaseRecording {
        squall: build.squall,
        system: format!("{} {}", build.system, build.system_version),
        hash: squall_trace::format_hash(hash),
        events,
    }
}

/// Returns the trace header for a plan.
pub fn trace_header(sut: &Sut, plan: &Plan, overrides: &[(String, String)]) -> TraceHeader {
    // A reader of the trace may not have this system, so record the effective cluster size.
    TraceHeader {
        trial: sut.recorded_trial(),
        settings: sut.setting_values(&plan.scenario),
        ..sut.with_minimum_voters(plan).to_trace_header(overrides, build_info(sut))
    }
}

/// A function that simulates one plan, and passes every event to its argument.
pub type Simulate<'a> = &'a dyn Fn(&mut dyn FnMut(&Event)) -> Provisional;

/// An event or a log record of a trace.
enum Line<'a> {
    Event(Cow<'a, Event>),
    Log(LogRecord),
}

/// Performs `run` with all the details that a trace has, and passes its lines to `sink` in the
/// trace's order. These include the log records that match `logs`.
fn produce_lines(
    logs: Option<&LogFilter>,
    run: Simulate<'_>,
    sink: &mut dyn FnMut(Line<'_>),
) -> Provisional {
    let (session, records) = logging::collecting(logs);
    let result = session.with_message_contents().scope(|| {
        run(&mut |event| {
            records.try_iter().for_each(|record| sink(Line::Log(record)));
            sink(Line::Event(Cow::Borrowed(event)));
        })
    });

    records.try_iter().for_each(|record| sink(Line::Log(record)));
    result
}

/// A run whose events are in memory, so that its trace can be written once the verdict is known.
///
/// Formatting and compressing the events is most of the cost of a trace, and a pass needs neither.
pub struct BufferedRun {
    pub result: Provisional,
    /// The lines of the trace, or `None` if there are more than [`MAX_BUFFERED_EVENTS`].
    lines: Option<Vec<Line<'static>>>,
}

impl BufferedRun {
    /// Performs `run`, and keeps its events and the log records that match `logs`.
    pub fn new(logs: Option<&LogFilter>, run: Simulate<'_>) -> Self {
        let mut lines = Some(Vec::new());
        let result = produce_lines(logs, run, &mut |line| match &mut lines {
            Some(kept) if (kept.len() as u64) < MAX_BUFFERED_EVENTS => kept.push(match line {
                Line::Event(event) => Line::Event(Cow::Owned(event.into_owned())),
                Line::Log(record) => Line::Log(record),
            }),
            _ => lines = None,
        });
        BufferedRun { result, lines }
    }

    /// Writes the trace to `out`. Returns `None` if the run was too long to keep.
    pub fn write(self, header: &TraceHeader, out: impl Write) -> io::Result<Option<Recording>> {
        let Some(lines) = self.lines else { return Ok(None) };
        let recording = Recording::write(header, out, |sink| {
            lines.into_iter().for_each(sink);
            self.result
        })?;
        Ok(Some(recording))
    }
}

/// A run whose trace has been written.
pub struct Recording {
    /// Whether a rerun of a failure had different events.
    pub has_diverged: bool,
    pub result: Provisional,
    /// The trace, without its events and log records beyond [`MAX_BUFFERED_EVENTS`].
    trace: LoadedTrace,
}

impl Recording {
    /// Performs `run` and writes its trace to `out`, including the log records that match `logs`.
    pub fn new(
        header: &TraceHeader,
        logs: Option<&LogFilter>,
        out: impl Write,
        run: Simulate<'_>,
    ) -> io::Result<Recording> {
        Self::write(header, out, |sink| produce_lines(logs, run, sink))
    }

    /// Writes a trace to `out`, with the lines that `produce` passes to its argument.
    fn write(
        header: &TraceHeader,
        out: impl Write,
        produce: impl FnOnce(&mut dyn FnMut(Line<'_>)) -> Provisional,
    ) -> io::Result<Recording> {
        let mut writer = TraceWriter::new(out, header)?;
        let mut trace = LoadedTrace {
            header: header.clone(),
            events: Vec::new(),
            logs: Vec::new(),
            unknown: Vec::new(),
            footer: None,
        };

        let mut counts = BTreeMap::new();
        let mut write = |line: Line<'_>| match line {
            Line::Log(record) => {
                if record.turn.events <= MAX_BUFFERED_EVENTS {
                    trace.logs.push(record.clone());
                }
                writer.write_log(record)
            }
            Line::Event(event) => {
                squall_trace::increment_event_count(&mut counts, &event);
                writer.write_event(&event)?;
                if event.seq < MAX_BUFFERED_EVENTS {
                    trace.events.push(event.into_owned());
                }
                Ok(())
            }
        };

        // An observer can't stop the run, so the first error is kept until the run has ended.
        let mut written = Ok(());
        let result = produce(&mut |line| {
            if written.is_ok() {
                written = write(line);
            }
        });
        written?;

        // A trace describes a single simulation, and so does the verdict in its footer.
        let report = result.into_unchecked();
        let reason = match &report.verdict {
            Verdict::Pass => String::new(),
            Verdict::Fail(violations) => violations.first().map_or("", |v| &v.message).to_owned(),
            Verdict::Inconclusive(why) => why.reason.clone(),
        };

        let footer = TraceFooter {
            events: writer.event_count(),
            hash: writer.hash(),
            verdict: report.verdict.name().to_owned(),
            cause: report.verdict.inconclusive_cause(),
            reason,
            signature: report.verdict.signature(),
            counts,
            host: report.host.clone(),
            account: Some(report.account()),
        };
        writer.finish(&footer)?;
        trace.footer = Some(footer);

        Ok(Recording { has_diverged: false, result: report.into(), trace })
    }

    /// Returns the explanation of the run's first violation.
    pub fn explanation(&self) -> FailureSummary {
        FailureSummary::new(&self.trace.events, &self.trace.logs, &self.result)
    }

    /// Returns the input for an HTML report, or `None` if the run has too many events.
    pub fn into_report(self, commands: SuggestedCommands) -> Option<ReportInput> {
        (self.result.event_count() <= MAX_BUFFERED_EVENTS)
            .then(|| ReportInput::from_trace(self.trace, commands))
    }
}

/// Performs `run`, and returns its result and the explanation of its first violation.
/// `watch` is given the events so far after each one.
pub fn run_and_explain(
    run: impl FnOnce(&mut dyn FnMut(&Event)) -> Provisional,
    watch: &dyn Fn(&[Event]),
) -> (Provisional, FailureSummary) {
    let mut events = Vec::new();
    let (session, records) = logging::collecting(None);
    let result = session.with_message_contents().scope(|| {
        run(&mut |event| {
            if event.seq < MAX_BUFFERED_EVENTS {
                events.push(event.clone());
            }
            watch(&events);
        })
    });

    let summary = FailureSummary::new(&events, &Vec::from_iter(records.try_iter()), &result);
    (result, summary)
}

/// The explanation of a run's first violation, which can be shortened to fit on a screen.
#[derive(Default)]
pub enum FailureSummary {
    /// The run was not recorded.
    #[default]
    Empty,
    /// The run has no violation, and these are the last lines that the user's programs have printed.
    Output(Vec<String>),
    /// The violation is beyond the events that were kept.
    TooLong,
    Explained(Box<Explanation>),
}

impl FailureSummary {
    /// The number of lines in a record or a test's output, which have no screen to fit on.
    const USUAL_LINES: usize = 20;

    fn new(events: &[Event], logs: &[LogRecord], result: &Provisional) -> Self {
        let Some(signature) = result.signature() else { return Self::last_output(events) };
        match explain_failure(events, &ExplainTarget::Violation(Some(signature.into()))) {
            Ok(why) => FailureSummary::Explained(Box::new(why.with_logs(logs))),
            Err(_) => FailureSummary::TooLong,
        }
    }

    /// Quotes the programs on the operator's machine, in case the run has waited for one in vain.
    fn last_output(events: &[Event]) -> Self {
        const MAX_LINES: usize = 5;

        let lines = events.iter().rev().filter_map(|event| match &event.kind {
            EventKind::Log { node: 0, program, text, .. } => Some(format!("{program}: {text}")),
            _ => None,
        });
        let mut lines = Vec::from_iter(lines.take(MAX_LINES));
        lines.reverse();
        FailureSummary::Output(lines)
    }

    /// Returns the explanation at its usual length.
    pub fn lines(&self) -> Vec<String> {
        self.lines_within(Self::USUAL_LINES)
    }

    /// Returns the most important parts of the explanation that fit into `max_lines`.
    pub fn lines_within(&self, max_lines: usize) -> Vec<String> {
        const COLUMNS: usize = 78;

        match self {
            FailureSummary::Empty => Vec::new(),
            FailureSummary::Output(lines) => lines.clone(),
            FailureSummary::TooLong => {
                vec!["The run is too long to explain here; use `inspect --why`.".to_owned()]
            }
            FailureSummary::Explained(why) => {
                why.summary(COLUMNS, max_lines).lines().map(str::to_owned).collect()
            }
        }
    }
}

/// Shortens two lines of text so that each shows its start and the place where they first differ.
pub fn differing_parts(lines: [&str; 2]) -> [String; 2] {
    const START: usize = 80;
    const CONTEXT: usize = 60;

    let common = lines[0].chars().zip(lines[1].chars()).take_while(|(a, b)| a == b).count();
    let resume = common.saturating_sub(CONTEXT).max(START);

    lines.map(|line| {
        let start = line.chars().take(START).chain(if resume > START { ".." } else { "" }.chars());
        let mut rest = line.chars().skip(resume);
        let text: String = start.chain(rest.by_ref().take(2 * CONTEXT)).collect();
        if rest.next().is_some() { text + ".." } else { text }
    })
}

/// Checks that nothing in `.squall` can redirect Squall's output. The directory may have come in an
/// archive.
pub fn check_own_directory() -> io::Result<()> {
    // This reaches the directory of each run and sweep. Links to files in there are replaced.
    refuse_links(std::path::Path::new(".squall"), 2)
}

/// Fails if `path`, or anything up to `depth` levels below it, is a link, a pipe or a device.
pub fn refuse_links(path: &std::path::Path, depth: u32) -> io::Result<()> {
    if path.symlink_metadata().is_ok_and(|found| !found.is_file() && !found.is_dir()) {
        let path = path.display();
        return Err(io::Error::other(format!(
            "{path} is a link or a special file, which could lead outside the project; remove it"
        )));
    }

    if depth > 0 {
        for entry in std::fs::read_dir(path).into_iter().flatten().flatten() {
            refuse_links(&entry.path(), depth - 1)?;
        }
    }
    Ok(())
}

/// Creates an empty file. A link at `path` is replaced, because it may have come in an archive.
pub fn create_file(path: &std::path::Path) -> io::Result<std::fs::File> {
    if path.is_symlink() || path.is_file() {
        std::fs::remove_file(path)?;
    }
    std::fs::File::create(path)
}

#[cfg(test)]
mod tests {
    use squall_system::diagnostics::{self, DiagnosticsContext, Level, Turn};

    use super::*;
    use crate::internal::planned_run::PlannedRun;

    #[test]
    fn buffered_run_has_the_same_trace_unless_it_is_too_long() {
        let text = "about = 'Short.'\nlimits.duration = '300ms'";
        let scenario = squall_scenario::parse_scenario("s.toml", text, &[]).unwrap();
        let run = PlannedRun::new(&crate::demo::sut(), &scenario, 1, &[]);
        let logs: LogFilter = "debug".parse().unwrap();
        let simulate: Simulate<'_> = &|observer| {
            run.simulate_once(&mut |event| {
                observer(event);
                let turn = Turn { node: 1, at: event.at, events: event.seq + 1 };
                DiagnosticsContext::current().begin_turn(turn);
                diagnostics::log(Level::Info, "test", format_args!("after {}", event.seq));
            })
        };

        let mut direct = Vec::new();
        let recording = Recording::new(&run.header(), Some(&logs), &mut direct, simulate).unwrap();
        assert!(!recording.trace.logs.is_empty());

        let mut buffered = Vec::new();
        BufferedRun::new(Some(&logs), simulate).write(&run.header(), &mut buffered).unwrap();
        assert!(buffered == direct);

        let long = BufferedRun::new(None, &|observer| {
            (0..=MAX_BUFFERED_EVENTS).for_each(|_| observer(&recording.trace.events[1]));
            recording.result.clone()
        });
        assert!(long.write(&run.header(), io::sink()).unwrap().is_none());
    }

    #[test]
    fn difference_is_shown_wherever_it_is() {
        assert_eq!(differing_parts(["a1", "a2"]), ["a1", "a2"]);
        for length in [0, 79, 139, 140, 141, 5_000] {
            let line = |word| format!("start{}{word}{}", "é".repeat(length), "z".repeat(999));
            let [first, second] = differing_parts([&line("one"), &line("two")]);
            assert!(first.starts_with("start") && first.contains("one") && second.contains("two"));
            assert!(first.chars().count() < 210, "{first}");
        }
    }
}
