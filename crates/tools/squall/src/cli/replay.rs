//! The `squall replay` command.
//!
//! A trace is rerun from its header and compared event by event, with three possible results:
//!
//! - The events are identical, so the recorded verdict is confirmed.
//! - The events differ, the recorded signature no longer occurs, and this build is deterministic.
//!   The failure is reported as no longer reproducing.
//! - The events differ in any other way. This is reported as nondeterminism, with the first
//!   difference.
//!
//! A case is run and compared only with its expected verdict.

mod of_case;

use std::fs::File;
use std::path::Path;

use clap::Args as ClapArgs;
use serde_json::json;
use squall_scenario::Plan;
use squall_testbed::RunReport;
use squall_trace::{TraceFooter, TraceHeader, Verdict};

use crate::cli::args::{OutputArgs, TimeoutArgs};
use crate::cli::output::{self, Color, CommandError, Format, Style, detail};
use crate::cli::record::{self, TraceDifference};
use crate::cli::{case, exit, find, format, fresh, program, runs};

/// Arguments of `squall replay`.
#[derive(Debug, ClapArgs)]
pub(crate) struct ReplayArgs {
    /// A trace or case file, a run directory, a run ID prefix, or `latest`.
    #[arg(value_name = "TARGET")]
    target: String,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    timeout: TimeoutArgs,
}

impl ReplayArgs {
    /// Prints the opening status line, unless `--quiet` was given.
    fn announce(&self, scenario: &str, seed: u64, more: &str, color: Color) {
        if !self.output.quiet {
            let label = output::label("replay", Style::Plain, color.on_stderr());
            output::eprint_line(&format!("{label}  {scenario}  seed {seed}  {more}"));
        }
    }
}

/// A complete trace that has been read and validated.
struct RecordedRun {
    header: TraceHeader,
    plan: Plan,
    footer: TraceFooter,
    /// The event lines, without the header, footer and checkpoints.
    lines: Vec<String>,
}

/// The result of replaying a trace.
struct ReplayResult<'a> {
    code: u8,
    recorded: &'a RecordedRun,
    report: RunReport,
    difference: Option<TraceDifference>,
}

/// Runs `squall replay` and returns its exit code.
pub(crate) fn replay(args: &ReplayArgs, color: Color) -> Result<u8, CommandError> {
    let path = runs::resolve(&args.target)?;
    if squall_scenario::is_case(&path.display().to_string(), &find::head(&path)?) {
        return of_case::replay(args, &path, color);
    }
    let recorded = read(&path)?;
    let (name, seed) = (&recorded.plan.scenario.name, recorded.plan.seed);
    args.announce(name, seed, &format::count(recorded.footer.events, "event", "events"), color);
    let result = compare(&recorded)?;
    output::print_result(&match args.output.result.format {
        Format::Human => result.to_text(color.on_stdout()),
        Format::Json => result.to_json(&path),
    })?;
    Ok(result.code)
}

/// Replays the trace at `path` without printing, and returns the exit code and the current verdict
/// or signature.
pub(crate) fn replay_quietly(path: &Path) -> Result<(u8, String), CommandError> {
    let recorded = read(path)?;
    let result = compare(&recorded)?;
    Ok((result.code, case::verdict_label(&result.report)))
}

/// Reads a complete trace and returns its plan and footer.
pub(crate) fn read_plan_and_footer(path: &Path) -> Result<(Plan, TraceFooter), CommandError> {
    read(path).map(|recorded| (recorded.plan, recorded.footer))
}

/// Reads a trace for replay. Fails if it is corrupt or truncated.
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
        let place = format!("line {}: the trace is truncated (its footer is missing)", last + 1);
        return Err(CommandError::bad_input(format!("{name}: {place}")));
    };
    Ok(RecordedRun { header, plan, footer, lines })
}

/// Reruns the recorded plan and compares the events.
fn compare(recorded: &RecordedRun) -> Result<ReplayResult<'_>, CommandError> {
    let mut lines = recorded.lines.iter().cloned();
    let (report, difference) = record::run_compared(&recorded.plan, &mut lines, &mut |_| {});
    let code = match difference {
        None => exit::for_verdict(&report.verdict),
        Some(_) => {
            let was = &recorded.footer.signature;
            let is_gone = was.is_some() && *was != report.verdict.signature();
            let header = record::header(&recorded.plan, &recorded.header.overrides);
            let agrees = fresh::hash(&header)? == report.hash;
            if is_gone && agrees { exit::NOT_REPRODUCED } else { exit::NONDETERMINISM }
        }
    };
    Ok(ReplayResult { code, recorded, report, difference })
}

impl ReplayResult<'_> {
    fn to_text(&self, color: bool) -> String {
        let ReplayResult { code, recorded, report, difference } = self;
        let was = recorded.footer.signature.as_deref().unwrap_or(&recorded.footer.verdict);
        let Some(difference) = difference else {
            let name = match &report.verdict {
                Verdict::Pass => String::new(),
                Verdict::Fail(_) => format!("{was}  same signature, "),
                Verdict::Unknown(_) => format!("{was}  "),
            };
            let label = output::verdict(&report.verdict, color);
            let hash = squall_trace::format_hash(report.hash);
            return format!("{label}  {name}same events, same hash {hash}\n");
        };
        let (now, built) = (case::verdict_label(report), describe_build_change(recorded));
        let TraceHeader { name, seed, overrides, .. } = &recorded.header;
        let again = detail("reproduce", &program::reproduce(name, *seed, overrides));
        if *code == exit::NOT_REPRODUCED {
            return format!(
                "{}  does not reproduce: expected {was}, but the verdict is now \
                     {now}\n          {built}; first difference at event {} (sim {})\n{again}",
                output::label("GONE", Style::Warning, color),
                difference.seq,
                squall_trace::text::time(difference.at),
            );
        }
        let head = difference.to_text(color);
        format!("{head}          the verdict was {was} and is now {now}; {built}\n{again}")
    }

    fn to_json(&self, path: &Path) -> String {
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
            "now": report_json(&self.report),
        });
        format!("{line}\n")
    }
}

/// Returns a run's verdict, signature and hash as JSON.
fn report_json(report: &RunReport) -> serde_json::Value {
    json!({
        "verdict": report.verdict.name(),
        "sig": report.verdict.signature(),
        "hash": format!("{:016x}", report.hash),
    })
}

/// Describes how the build that recorded the trace differs from the current one.
fn describe_build_change(recorded: &RecordedRun) -> String {
    let then = &recorded.header.build;
    let now = record::build(&recorded.plan.scenario);
    let parts = |build: &squall_trace::BuildInfo| {
        let squall_trace::BuildInfo {
            squall,
            profile,
            system,
            system_version,
            target,
            rustc,
            lock,
        } = build;
        [
            format!("squall {squall} {profile}"),
            format!("{system} {system_version}"),
            format!("rustc {rustc}"),
            target.clone(),
            format!("Cargo.lock {lock}"),
        ]
    };
    let pairs = parts(then).into_iter().zip(parts(&now));
    // Older traces don't record all of these fields.
    let is_known = |then: &str| !then.is_empty() && !then.ends_with(' ');
    let (then, now): (Vec<_>, Vec<_>) =
        pairs.filter(|(then, now)| then != now && is_known(then)).unzip();
    match then.is_empty() {
        true => "recorded with this same build".to_owned(),
        false => format!("recorded with {}, now {}", then.join(", "), now.join(", ")),
    }
}
