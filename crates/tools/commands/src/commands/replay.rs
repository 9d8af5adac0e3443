//! The `squall replay` command.
//!
//! A trace is rerun from its header and compared event by event, with four possible results:
//!
//! - The events are identical, so the recorded verdict is confirmed.
//! - The events differ, and so do those of two fresh runs. This is reported as nondeterminism.
//! - The events differ, but the run fails in the same way, or with a panic that has moved to another
//!   line. The failure is confirmed.
//! - The events differ in any other way, so the recording no longer reproduces. If it had a
//!   failure, its faults are then verified like a case.
//!
//! The replay of a case is in [`case_file`].

mod case_file;
mod server;

use std::path::{Path, PathBuf};

use clap::Args as ClapArgs;
use squall::Sut;
use squall::internal::planned_run::PlannedRun;
use squall::internal::recording;
use squall::internal::verification::CaseResult;
use squall_scenario::parse::quantity::parse_duration;
use squall_scenario::{Case, KnownFailure};
use squall_server::Server;
use squall_simulator::operator::{Moment, OPERATOR};
use squall_sweep::RunRecord;
use squall_sweep::workers::protocol::Job;
use squall_system::NodeId;
use squall_trace::{BuildInfo, Event, TestVerdict, Verdict};

use self::server::Stop;
use crate::args::{GuardArgs, OutputArgs};
use crate::context::Context;
use crate::execution::breakpoint::Breakpoint;
use crate::execution::case;
use crate::execution::case::DIVERGED_TRACE;
use crate::execution::logs::{self, LogArgs};
use crate::execution::{record, rerun};
use crate::input::find;
use crate::input::known_failures::KnownFailureArgs;
use crate::input::registry::server::keeping_data;
use crate::input::traces::{self, RecordedRun, ReplayResult};
use crate::printing::output::{self, Color, CommandError, detail};
use crate::printing::{format, invocation};
use crate::storage::saved_runs;

/// Arguments of `squall replay`.
#[derive(Debug, ClapArgs)]
pub(crate) struct ReplayArgs {
    /// A trace or case file, a run directory, a run ID, or `latest`. With --seed N, this is a
    /// scenario, as for `squall run`.
    #[arg(value_name = "TARGET")]
    target: String,
    /// Under gdb or lldb, stop just before a node handles or produces the event with this number.
    /// For a server binary, write core files at that event, or at a time such as 2.5s.
    #[arg(long, value_name = "MOMENT", value_parser = parse_moment)]
    break_at: Option<Moment>,
    /// Instead of writing core files, run this shell command in the simulation.
    #[arg(long, value_name = "COMMAND", requires = "break_at", conflicts_with_all = ["keep_data", "format"])]
    exec: Option<String>,
    /// The machine to examine: a node such as n2, or `operator`. Defaults to the event's.
    #[arg(long, value_name = "MACHINE", requires = "break_at", value_parser = parse_machine)]
    on: Option<NodeId>,
    /// For a server binary, copy each node's data directory to DIR, at each of its starts and at
    /// the end.
    #[arg(long, value_name = "DIR")]
    keep_data: Option<PathBuf>,
    #[command(flatten)]
    known_failures: KnownFailureArgs,
    #[command(flatten)]
    guard: GuardArgs,
    #[command(flatten)]
    log: LogArgs,
    #[command(flatten)]
    output: OutputArgs,
}

fn parse_moment(text: &str) -> Result<Moment, &'static str> {
    let moment = text.parse().ok().map(Moment::Event).or(parse_duration(text).map(Moment::Time));
    moment.ok_or("expected the number of an event, or a time such as 2.5s")
}

fn parse_machine(text: &str) -> Result<NodeId, &'static str> {
    match text.strip_prefix('n').map(str::parse) {
        Some(Ok(node @ 1..)) => Ok(node),
        _ if text == "operator" => Ok(OPERATOR),
        _ => Err("expected a node such as n2, or `operator`"),
    }
}

impl ReplayArgs {
    /// Returns the place at which to examine a server whose `run` has these `events`, if there is one.
    fn stop<'a>(
        &self,
        run: &'a PlannedRun,
        server: Option<&'a Server>,
        events: &'a [Event],
    ) -> Result<Option<Stop<'a>>, CommandError> {
        let (Some(moment), Some(server)) = (self.break_at, server) else {
            return Ok(None);
        };
        Stop::find(run, server, events, moment, self.on).map(Some)
    }

    /// Makes the nodes of `run` keep their data, if that was requested.
    fn keep_data(&self, run: &mut PlannedRun, server: Option<&Server>) -> Result<(), CommandError> {
        let Some(directory) = &self.keep_data else { return Ok(()) };

        if let Some(server) = server {
            run.sut = keeping_data(server, directory)?;
            return Ok(());
        }
        Err(CommandError::bad_input(
            "--keep-data needs a run of a server binary (--sut server:FILE)",
        ))
    }

    /// Calls `replay`, which simulates `run`, with the requested log output and breakpoint.
    fn debug<T>(
        &self,
        run: &PlannedRun,
        server: Option<&Server>,
        context: &Context,
        replay: impl FnOnce() -> Result<T, CommandError>,
    ) -> Result<T, CommandError> {
        let seq = match self.break_at.filter(|_| server.is_none()) {
            None => return logs::printing(replay),
            Some(Moment::Event(seq)) if self.exec.is_none() && self.on.is_none() => seq,
            Some(_) => {
                return Err(CommandError::bad_input(
                    "--exec, --on and a time in --break-at need a run of a server binary",
                ));
            }
        };

        let located: Result<Breakpoint, String> = rerun::ask_child(run, Job::Locate(seq), context)?;
        let session = located.map_err(CommandError::bad_input)?.session(seq)?;
        session.scope(|| logs::printing(replay))
    }

    /// Prints the opening status line, unless `--quiet` was given.
    fn announce(&self, run: &PlannedRun, more: &str, color: Color) {
        if !self.output.quiet {
            let more = format::one_line(more);
            let about = format!("{}  seed {}  {more}", run.plan.scenario.name, run.plan.seed);
            let header = format::header(&about, &run.sut);
            output::eprint_line(&output::status_line("replay", &header, color));
        }
    }
}

/// Runs `squall replay` and returns its exit code.
pub(crate) fn replay(args: &ReplayArgs, context: &Context) -> Result<u8, CommandError> {
    args.log.activate()?;
    let path = saved_runs::resolve(&args.target)?;
    if find::is_case(&path)? {
        return case_file::replay(args, &path, context);
    }

    let known_failures = args.known_failures.read(context)?;
    let mut recorded = traces::read(&path, context)?;
    if recorded.landmarks.iter().any(server::is_command_start) {
        return Err(CommandError::bad_input(
            "a trace doesn't record the command of --exec; replay the original trace instead",
        ));
    }
    let events = format::format_count(recorded.footer.events, "event", "events");
    args.announce(&recorded.run, &events, context.color);

    // Further simulations must not overwrite the data of the recorded one.
    let sut = recorded.run.sut.clone();
    let server = recorded.server.as_ref();
    args.keep_data(&mut recorded.run, server)?;
    let mut events = Vec::new();
    if args.break_at.is_some() && server.is_some() {
        events = traces::read_events(&path, context)?;
    }
    let stop = args.stop(&recorded.run, server, &events)?;
    if let (Some(stop), Some(script)) = (&stop, &args.exec)
        && let Some(code) = stop.exec(script)?
    {
        return Ok(code);
    }

    let replayed = args.debug(&recorded.run, server, context, || traces::replay(&recorded))?;
    let mut result = traces::judge(&recorded, &sut, replayed, context)?;
    logs::print_backtrace(&result.report);
    match stop {
        Some(stop) if result.difference.is_none() && args.exec.is_none() => stop.write_cores()?,
        Some(_) => {
            output::eprint_line("warning: --break-at has no effect, because the run has diverged")
        }
        None => {}
    }

    // A failure may be gone only because the schedule has changed, so look for it with other seeds.
    let mut json = result.to_record(&path);
    let mut verified = None;
    if result.tally.not_reproduced > 0
        && result.tally.nondeterministic == 0
        && let Some(case) = recorded.failure_case(context)
    {
        let others = verify_failure(&case, &sut, known_failures, args.guard, context);
        result.tally = others.tally();
        json = RunRecord {
            verdict: result.verdict(),
            diverged: json.diverged,
            details: json.details,
            ..case::to_record(&others, &case, &recorded.run, &path)
        };
        verified = Some(others);
    } else if !known_failures.is_empty() {
        output::eprint_line(
            "warning: --known-failures has no effect, because a trace keeps the list of its run",
        );
    }

    print_replay(args, &path, &result, verified, json, context)?;
    Ok(result.verdict().exit_code())
}

/// Prints the `result` of replaying the trace at `path`, or its record `json`. If the replay has
/// diverged, this also saves a trace of the run that the result rests on. `verified` is the search of
/// other seeds, if there was one.
fn print_replay(
    args: &ReplayArgs,
    path: &Path,
    result: &ReplayResult<'_>,
    verified: Option<CaseResult>,
    mut json: RunRecord,
    context: &Context,
) -> Result<(), CommandError> {
    let mut text = result.to_text(verified.as_ref(), context.color.on_stdout());
    if result.difference.is_some() {
        let failed = verified.as_ref().and_then(|others| others.failed.as_ref());
        let run = failed.map_or(&result.run, |failed| &failed.run);
        let mut replayed = Path::new(DIVERGED_TRACE);
        match record::run_traced_to_file(replayed, run) {
            Ok(_) => text += &detail("new trace", DIVERGED_TRACE),
            Err(error) => {
                error.warn();
                replayed = path;
            }
        }

        // A trace has only the name of its scenario, which may find no file here, or a different one.
        // The command therefore replays the new trace, or else repeats this replay.
        let program = invocation::command_name();
        let reproduce = format!("{program} replay {}", format::quote_path(replayed));
        match verified.as_ref().and_then(|others| others.sweep_command(&program)) {
            Some(sweep) if failed.is_none() => {
                text += &detail("sweep", &(sweep + &args.known_failures.to_flag()));
            }
            _ => text += &detail("reproduce", &reproduce),
        }
        json.reproduce = Some(reproduce);
    }
    if let Some(advice) = verified.and_then(|result| {
        case::advise_on_other_failure(None, &result, &json, Some(DIVERGED_TRACE))
    }) {
        text.extend(advice.iter().map(|line| format!("  {line}\n")));
    }

    args.output.print(&text, &json)
}

/// Verifies the `case` for a trace's failure, with the user's `known_failures`.
fn verify_failure(
    case: &Case,
    sut: &Sut,
    known_failures: Vec<KnownFailure>,
    args: GuardArgs,
    context: &Context,
) -> CaseResult {
    let mut saved = PlannedRun::new(sut, &case.scenario, case.seed, &[]);
    saved.plan.scenario.add_other_bugs(known_failures);

    let result = CaseResult::new(case, &saved, saved.clone().run_to_verdict());
    case::verify(case, &saved, result, args, context)
}

/// Describes the search of other seeds for the failure that a trace `was` recorded with.
fn describe_verification(was: &str, result: &CaseResult) -> String {
    let now = case::verdict_label(result.decisive_report());
    let text = match result.verdict() {
        TestVerdict::Pass => format!("{now}  the events differ, and the bug still occurs"),
        TestVerdict::Fail => case::describe_failure(result),
        TestVerdict::Untested => result.headline.clone().unwrap_or_default(),
        _ => format!("does not reproduce: expected {was}, but the verdict is now {now}"),
    };
    text + &result.other_seeds_note()
}

impl ReplayResult<'_> {
    fn to_text(&self, verified: Option<&CaseResult>, color: bool) -> String {
        let ReplayResult { tally, recorded, report, difference, .. } = self;
        let verdict = self.verdict();
        let label = output::verdict(verdict, color);
        let was = recorded.footer.signature.as_deref().unwrap_or(&recorded.footer.verdict);

        let mut inputs = recorded.describe_changed_inputs(report);
        if let Some(change) = describe_build_change(recorded) {
            inputs += &detail("build", &format::wrap_detail(&change));
        }

        let Some(difference) = difference else {
            let name = match &report.verdict {
                Verdict::Pass => String::new(),
                Verdict::Fail(_) => format!("{was}  same signature, "),
                Verdict::Inconclusive(_) => format!("{was}  "),
            };
            let hash = squall_trace::format_hash(report.hash);
            let same = if report.hash == recorded.footer.hash { "same" } else { "now with the" };
            return format!("{label}  {name}same events, {same} hash {hash}\n{inputs}");
        };

        let now = case::verdict_label(report);
        if verdict != TestVerdict::Nondeterministic {
            inputs += &recorded.advise_on_divergence(report);
        }

        if verdict == TestVerdict::Fail && recorded.has_panic_moved(report) {
            return format!(
                "{label}  {now}  the panic is now at a different source location; it was \
                 recorded as {was}\n{inputs}"
            );
        }

        let time = squall_trace::text::format_time(difference.t);
        let changed = format!("first difference at event {} (sim {time})", difference.seq);
        let [old, new] = difference.excerpts();
        let evidence = format!("{}{}{inputs}", detail("recorded", old), detail("now", new));

        if verdict == TestVerdict::Nondeterministic && verified.is_none() {
            let head = record::format_divergence(difference, color);
            return format!("{head}          the verdict was {was} and is now {now}\n{inputs}");
        }

        let head = if let Some(result) = verified {
            describe_verification(was, result)
        } else if tally.not_reproduced == 0 {
            format!("{now}  the events differ, and the run still fails")
        } else if was == now {
            format!("the events differ, and the verdict is still {now}")
        } else {
            format!("does not reproduce: expected {was}, but the verdict is now {now}")
        };
        format::wrap_lines(&format!("{label}  {head}\n          {changed}\n")) + &evidence
    }
}

/// Describes how the build that recorded the trace differs from the current one, if it does.
fn describe_build_change(recorded: &RecordedRun) -> Option<String> {
    let then = &recorded.header.build;
    let now = recording::build_info(&recorded.run.sut);
    let parts = |build: &BuildInfo| {
        let BuildInfo { squall, profile, system, system_version, target, rustc, lock } = build;
        [
            format!("squall {squall} {profile}"),
            format!("{system} {system_version}"),
            format!("rustc {rustc}"),
            target.clone(),
            format!("Cargo.lock {lock}"),
        ]
    };

    let pairs = parts(then).into_iter().zip(parts(&now));
    let (then, now): (Vec<_>, Vec<_>) = pairs.filter(|(then, now)| then != now).unzip();
    if then.is_empty() {
        return None;
    }
    Some(format!("another build wrote this trace: {}; now {}", then.join(", "), now.join(", ")))
}
