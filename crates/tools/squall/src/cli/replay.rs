//! `squall replay`: a trace is run again, from its own header, and compared event by event; a case
//! is run and compared with what it expects.
//!
//! The same events: the recorded verdict stays. Other events and another verdict: the failure is
//! gone, if this build agrees with itself. Other events and the same verdict, or a build that does
//! not agree with itself: the first difference is shown.

mod of_case;

use std::fs::File;
use std::path::Path;

use clap::Args as ClapArgs;
use serde_json::json;
use squall_scenario::Plan;
use squall_testbed::Report;
use squall_trace::{Footer, Header, Verdict};

use crate::cli::args::{OutputArgs, TimeoutArgs};
use crate::cli::output::{self, Color, CommandError, Format, Style, detail};
use crate::cli::record::{self, Difference};
use crate::cli::{case, exit, find, fresh, program, runs, words};

/// A trace or a case to run again.
#[derive(Debug, ClapArgs)]
pub(crate) struct ReplayArgs {
    /// A trace file, a run directory, the beginning of a run id, `latest`, or a case file.
    #[arg(value_name = "TARGET")]
    target: String,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    timeout: TimeoutArgs,
}

impl ReplayArgs {
    /// Prints what is about to be run.
    fn announce(&self, scenario: &str, seed: u64, more: &str, color: Color) {
        if !self.output.quiet {
            let label = output::label("replay", Style::Plain, color.on_stderr());
            output::note(&format!("{label}  {scenario}  seed {seed}  {more}"));
        }
    }
}

/// A trace that was read to its end and is whole.
struct RecordedRun {
    header: Header,
    plan: Plan,
    footer: Footer,
    /// The lines of its events.
    lines: Vec<String>,
}

/// How a trace was replayed.
struct ReplayResult<'a> {
    code: u8,
    recorded: &'a RecordedRun,
    report: Report,
    difference: Option<Difference>,
}

/// Replays, prints the result, and returns the exit code.
pub(crate) fn replay(args: &ReplayArgs, color: Color) -> Result<u8, CommandError> {
    let path = runs::trace_of(&args.target)?;
    if squall_scenario::is_case(&path.display().to_string(), &find::head(&path)?) {
        return of_case::replay(args, &path, color);
    }
    let recorded = read(&path)?;
    let (name, seed) = (&recorded.plan.scenario.name, recorded.plan.seed);
    args.announce(name, seed, &words::count(recorded.footer.events, "event", "events"), color);
    let result = compare(&recorded)?;
    output::result(&match args.output.result.format {
        Format::Human => result.human(color.on_stdout()),
        Format::Json => result.json(&path),
    })?;
    Ok(result.code)
}

/// Replays the trace in a file; returns the exit code and the verdict.
/// Fails if the trace cannot be read, is damaged or cut.
pub(crate) fn again(path: &Path) -> Result<(u8, String), CommandError> {
    let recorded = read(path)?;
    let result = compare(&recorded)?;
    Ok((result.code, case::ending(&result.report)))
}

/// The plan and the last line of a trace that is whole.
/// Fails if the trace cannot be read, is damaged or cut.
pub(crate) fn ends(path: &Path) -> Result<(Plan, Footer), CommandError> {
    read(path).map(|recorded| (recorded.plan, recorded.footer))
}

/// Reads a trace. One that is damaged or cut cannot be compared with.
fn read(path: &Path) -> Result<RecordedRun, CommandError> {
    let name = path.display();
    let file = File::open(path)
        .map_err(|error| CommandError::bad_input(format!("cannot read trace {name}: {error}")))?;
    let bad = |problem| CommandError::bad_input(format!("{name}: {problem}"));
    let mut reader = squall_trace::reader(file).map_err(bad)?;
    let mut lines = Vec::new();
    let mut last = 1;
    for line in &mut reader {
        let line = line.map_err(bad)?;
        last = line.number;
        if line.event.is_some() {
            lines.push(line.text);
        }
    }
    let header = reader.header().clone();
    let plan = record::plan(path, &header)?;
    let Some(footer) = reader.footer().cloned() else {
        let place = format!("line {}: the trace is cut here: its last line is missing", last + 1);
        return Err(CommandError::bad_input(format!("{name}: {place}")));
    };
    Ok(RecordedRun { header, plan, footer, lines })
}

/// Runs the plan of a trace and compares the events.
fn compare(recorded: &RecordedRun) -> Result<ReplayResult<'_>, CommandError> {
    let mut lines = recorded.lines.iter().cloned();
    let (report, difference) = record::compared(&recorded.plan, &mut lines, &mut |_| {});
    let code = match difference {
        None => exit::of(&report.verdict),
        Some(_) => {
            let was = &recorded.footer.signature;
            let is_gone = was.is_some() && *was != report.verdict.signature();
            let header = record::header(&recorded.plan, &recorded.header.overrides);
            let agrees = fresh::hash(&header)? == report.hash;
            if is_gone && agrees { exit::GONE } else { exit::NONDETERMINISM }
        }
    };
    Ok(ReplayResult { code, recorded, report, difference })
}

impl ReplayResult<'_> {
    fn human(&self, color: bool) -> String {
        let ReplayResult { code, recorded, report, difference } = self;
        let was = recorded.footer.signature.as_deref().unwrap_or(&recorded.footer.verdict);
        let Some(difference) = difference else {
            let name = match &report.verdict {
                Verdict::Pass => String::new(),
                Verdict::Fail(_) => format!("{was}  same signature, "),
                Verdict::Unknown(_) => format!("{was}  "),
            };
            let label = output::verdict(&report.verdict, color);
            let hash = squall_trace::hash_text(report.hash);
            return format!("{label}  {name}same events, same hash {hash}\n");
        };
        let (now, built) = (case::ending(report), built(recorded));
        let Header { name, seed, overrides, .. } = &recorded.header;
        let again = detail("reproduce", &program::reproduce(name, *seed, overrides));
        if *code == exit::GONE {
            return format!(
                "{}  does not reproduce: {was} is gone, the verdict is {now}\n          {built}; \
                 first difference at event {} (sim {})\n{again}",
                output::label("GONE", Style::Open, color),
                difference.seq,
                squall_trace::text::time(difference.at),
            );
        }
        let head = difference.human(color);
        format!("{head}          the verdict was {was} and is {now}; {built}\n{again}")
    }

    fn json(&self, path: &Path) -> String {
        let ReplayResult { code, recorded: RecordedRun { header, footer, .. }, .. } = self;
        let line = json!({
            "type": "replay",
            "v": "1.0",
            "squall": crate::VERSION,
            "trace": path.display().to_string(),
            "scenario": header.name,
            "seed": header.seed,
            "exit": code,
            "same": self.difference.is_none(),
            "diverged": self.difference,
            "recorded": {
                "verdict": footer.verdict,
                "sig": footer.signature,
                "hash": format!("{:016x}", footer.hash),
            },
            "now": now(&self.report),
        });
        format!("{line}\n")
    }
}

/// How a run ended, for programs.
fn now(report: &Report) -> serde_json::Value {
    json!({
        "verdict": report.verdict.name(),
        "sig": report.verdict.signature(),
        "hash": format!("{:016x}", report.hash),
    })
}

/// What the trace was recorded with, and what is another now.
fn built(recorded: &RecordedRun) -> String {
    let then = &recorded.header.build;
    let now = record::build(&recorded.plan.scenario);
    let parts = |build: &squall_trace::Build| {
        let squall_trace::Build { squall, profile, system, system_version, target, rustc, lock } =
            build;
        [
            format!("squall {squall} {profile}"),
            format!("{system} {system_version}"),
            format!("rustc {rustc}"),
            target.clone(),
            format!("Cargo.lock {lock}"),
        ]
    };
    let pairs = parts(then).into_iter().zip(parts(&now));
    // Traces of older versions say less.
    let is_known = |then: &str| !then.is_empty() && !then.ends_with(' ');
    let (then, now): (Vec<_>, Vec<_>) =
        pairs.filter(|(then, now)| then != now && is_known(then)).unzip();
    match then.is_empty() {
        true => "recorded with the build that runs now".to_owned(),
        false => format!("recorded with {}, now {}", then.join(", "), now.join(", ")),
    }
}
