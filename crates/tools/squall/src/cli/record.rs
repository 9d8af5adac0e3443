//! Runs a plan and writes its events to a trace, or compares them with a recording.

use std::io::{self, ErrorKind, Write};
use std::path::Path;

use serde::Serialize;
use squall_scenario::{Plan, Scenario};
use squall_system::Nanos;
use squall_testbed::Report;
use squall_trace::{Build, Event, Header};

use crate::cli::output::{self, CommandError, Style};
use crate::cli::{program, runs, words};
use crate::recording;

/// The first line of the trace of a plan.
pub(crate) fn header(plan: &Plan, overrides: &[(String, String)]) -> Header {
    recording::header(program::of(&plan.scenario), plan, overrides)
}

/// The plan that a trace was made from.
/// Fails if this build does not know its scenario, or cannot run it. `file` names the trace.
pub(crate) fn plan(file: &Path, header: &Header) -> Result<Plan, CommandError> {
    let bad = |problem| CommandError::bad_input(format!("{}: line 1: {problem}", file.display()));
    let mut plan = Plan::recorded(header).map_err(bad)?;
    program::select(&mut plan.scenario, &header.build.system).map_err(bad)?;
    program::check(&plan.scenario)?;
    Ok(plan)
}

/// What this program is, and what it tests in a scenario.
pub(crate) fn build(scenario: &Scenario) -> Build {
    recording::build(program::of(scenario))
}

/// Runs a plan, shows each event to `observer` and writes the trace.
/// Fails with what `out` errs with; the run goes on to its end all the same.
pub(crate) fn traced<W: Write>(
    plan: &Plan,
    header: &Header,
    out: W,
    observer: &mut dyn FnMut(&Event),
) -> io::Result<(Report, W)> {
    recording::write_trace(header, out, |write| {
        program::run(plan, &mut |event| {
            observer(event);
            write(event);
        })
    })
}

/// As [`traced`], into a file that is compressed if its name ends so.
/// Fails if the file cannot be written; then there is none.
pub(crate) fn traced_to(
    path: &Path,
    plan: &Plan,
    header: &Header,
    observer: &mut dyn FnMut(&Event),
) -> Result<Report, CommandError> {
    let compress = path.extension().is_some_and(|extension| extension == "zst");
    runs::write_whole(path, |out| {
        if !compress {
            return traced(plan, header, out, observer).map(|(report, _)| report);
        }
        let (report, encoder) = traced(plan, header, squall_trace::compressed(out)?, observer)?;
        encoder.finish()?;
        Ok(report)
    })
}

/// As [`traced`], to stdout. A reader that goes away is no error.
/// Fails if stdout fails in another way.
pub(crate) fn traced_to_stdout(
    plan: &Plan,
    header: &Header,
    observer: &mut dyn FnMut(&Event),
) -> Result<Report, CommandError> {
    match traced(plan, header, IgnoreClosedPipe(io::stdout().lock()), observer) {
        Ok((report, _)) => Ok(report),
        Err(error) => Err(CommandError::environment(format!("cannot write to stdout: {error}"))),
    }
}

/// A writer that ignores that its reader is gone.
struct IgnoreClosedPipe<W>(W);

impl<W: Write> Write for IgnoreClosedPipe<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self.0.write(bytes) {
            Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(bytes.len()),
            written => written,
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self.0.flush() {
            Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(()),
            flushed => flushed,
        }
    }
}

/// The first event in which a run differs from a recording.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Difference {
    /// The number of the event.
    pub(crate) seq: u64,
    /// Its virtual time, in this run or, if it is over, at its end.
    #[serde(rename = "t")]
    pub(crate) at: Nanos,
    /// The line of the recording; `None` if that is over.
    pub(crate) recorded: Option<String>,
    /// The line of this run; `None` if it is over.
    pub(crate) now: Option<String>,
}

impl Difference {
    /// For people.
    pub(crate) fn human(&self, color: bool) -> String {
        let label = output::label("NONDET", Style::Bad, color);
        if self.recorded.is_none() && self.now.is_none() {
            return format!("{label}  two runs of one plan differed, and a third one agrees\n");
        }
        let line = |line: &Option<String>| {
            line.as_deref().map_or("nothing, it is over".to_owned(), |line| words::cut(line, 300))
        };
        format!(
            "{label}  diverged at event {} (sim {})\n          recorded  {}\n          now       \
             {}\n",
            self.seq,
            squall_trace::text::time(self.at),
            line(&self.recorded),
            line(&self.now),
        )
    }
}

/// Runs a plan beside the lines of a recording of it.
pub(crate) fn compared(
    plan: &Plan,
    recorded: &mut dyn Iterator<Item = String>,
    observer: &mut dyn FnMut(&Event),
) -> (Report, Option<Difference>) {
    let mut difference = None;
    let mut line = String::new();
    let report = program::run(plan, &mut |event| {
        observer(event);
        if difference.is_some() {
            return;
        }
        line.clear();
        squall_trace::write_line(event, &mut line);
        let other = recorded.next();
        if other.as_deref() != Some(&line) {
            difference = Some(Difference {
                seq: event.seq,
                at: event.at,
                recorded: other,
                now: Some(line.clone()),
            });
        }
    });
    if difference.is_none()
        && let Some(rest) = recorded.next()
    {
        let (seq, at) = (report.events, report.at);
        difference = Some(Difference { seq, at, recorded: Some(rest), now: None });
    }
    (report, difference)
}
