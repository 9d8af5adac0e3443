//! Support for `--sut server:FILE`, which tests an unmodified server binary.
//!
//! A [`Sut`] can only run plans. A command that needs more of a server, such as its description or a
//! core file, gets the [`Server`] for a scenario from [`Systems::server`]. A trace may bring its own
//! trial, so its server is loaded with it, by [`Systems::select_recorded`].

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use squall::Sut;
use squall::internal::recording::{self, FailureSummary, Recording};
use squall_report::StateTable;
use squall_scenario::judge::{Judge, decide};
use squall_scenario::{KnownFailure, Plan, Scenario};
use squall_server::{Error, Server, TrialProgress, TrialRun};
use squall_simulator::RunReport;
use squall_sweep::text::{advise_longer_deadline, format_explain_command};
use squall_sweep::{BASIC_SEED, RunRecord};
use squall_system::Nanos;
use squall_trace::text::shell_quote;
use squall_trace::{CheckId, Event, EventKind, Verdict, Violation};

use super::{Systems, supervised};
use crate::execution::{logs, status};
use crate::input::description_path::description_path;
use crate::input::trust::{self, Program, SERVER_PREFIX};
use crate::printing::output::{self, Color, CommandError, Style};
use crate::printing::{cost, format, invocation, progress};
use crate::storage::saved_runs;

/// The directory with the results of successful trials, and the traces of failed ones.
const TRIALS_DIRECTORY: &str = ".squall/trials";

/// The time after which a step of a trial reports on its runs.
const MAX_SILENCE: Duration = Duration::from_secs(5);

impl Systems {
    /// Returns the server that a scenario selects, or `None` if it selects another kind of system.
    pub(crate) fn server(&self, scenario: &Scenario) -> Result<Option<Server>, CommandError> {
        let Some(path) = scenario.sut.as_ref().and_then(|name| name.strip_prefix(SERVER_PREFIX))
        else {
            return Ok(None);
        };
        if let Some(known) = self.servers.borrow().get(path) {
            return Ok(Some(known.clone()));
        }

        // The scenarios of a sweep's manifest bring their known failures with them.
        let known = [&self.known_failures.borrow()[..], &scenario.known_failures].concat();
        let deadline = scenario.limits.recovery_deadline;
        let failures = &mut self.trial_failures.borrow_mut();
        let server = try_out(Path::new(path), deadline, &known, failures, self.color)?;
        self.servers.borrow_mut().insert(path.to_owned(), server.clone());
        Ok(Some(server))
    }

    /// Returns the system of a trace, and its server if it has one. A server gets the recorded `trial`,
    /// if that still applies.
    pub(crate) fn select_recorded(
        &self,
        scenario: &Scenario,
        trial: Option<&serde_json::Value>,
    ) -> Result<(Sut, Option<Server>), CommandError> {
        let mut recorded = None;
        if let (Some(path), Some(trial)) = (description_path(scenario), trial) {
            let described = load(path, self.color)?;
            recorded = described.with_recorded_trial(trial).map_err(CommandError::bad_input)?;
        }
        let Some(server) = recorded else {
            return Ok((self.select(scenario)?, self.server(scenario)?));
        };

        // The record may be forged, so no other file that names the description gets this server.
        self.has_recorded_server.set(true);
        let server = watched(&server);
        let sut = sut(&server, None);
        sut.validate(scenario)?;
        Ok((sut, Some(server)))
    }

    /// Returns the server that `scenario` selects, as a system that describes the cost of its first run
    /// in `lines`. Returns `None` if the scenario selects another kind of system.
    pub(crate) fn measured_server(
        &self,
        scenario: &Scenario,
        lines: Arc<OnceLock<String>>,
    ) -> Result<Option<Sut>, CommandError> {
        let Some(server) = self.server(scenario)? else { return Ok(None) };
        Ok(Some(sut_with(&server, move |server, plan, observer| {
            let (report, measured) = server.measure(plan, observer);
            lines.get_or_init(|| cost::describe(&measured));
            report
        })))
    }

    /// Names the usual cause of a nondeterministic run, if this command tests a server.
    pub(crate) fn explain_nondeterminism(&self) {
        if self.has_recorded_server.get() || !self.servers.borrow().is_empty() {
            output::eprint_line(
                "note: if two runs of a server differ, it probably uses the processor's random \
             instructions (RDRAND or RDSEED), which Squall cannot intercept. It replaces only \
             C++'s `std::random_device`, and only in programs and libraries that have its symbol. \
             Also check that none of the host's files that the server reads has changed, and that \
             a container allows `personality(ADDR_NO_RANDOMIZE)`. If the \
             runs only end at different points, they have reached a limit on CPU time; pass \
             --set limits.stop-on-violation=true",
            );
        }
    }
}

/// Returns `server` as a system whose nodes copy their data directories to `directory`, which must be
/// new or empty.
pub(crate) fn keeping_data(server: &Server, directory: &Path) -> Result<Sut, CommandError> {
    if directory.read_dir().is_ok_and(|mut entries| entries.next().is_some()) {
        let path = directory.display();
        return Err(CommandError::bad_input(format!(
            "cannot keep the data in {path}: the directory is not empty"
        )));
    }

    Ok(sut(server, Some(directory)))
}

/// Returns `server` as a system whose nodes copy their data to `kept_data`, if that is given.
pub(super) fn sut(server: &Server, kept_data: Option<&Path>) -> Sut {
    let kept_data = kept_data.map(Path::to_owned);
    sut_with(server, move |server, plan, observer| server.run(plan, kept_data.as_deref(), observer))
}

/// Returns `server` as a system whose plans `run` performs.
fn sut_with(
    server: &Server,
    run: impl Fn(&Server, &Plan, &mut dyn FnMut(&Event)) -> RunReport + Send + Sync + 'static,
) -> Sut {
    let for_contract = server.clone();
    let for_runs = server.clone();
    let for_traces = server.clone();
    let for_results = server.clone();
    let sut = Sut::with_runner(
        server.name(),
        &server.version(),
        move |scenario| for_contract.contract(scenario),
        move |plan, observer| run(&for_runs, plan, observer),
    );
    let sut = sut
        .with_recorded_trial(move || for_traces.recorded_trial())
        .with_setting_values(move |scenario| for_results.setting_values(scenario));
    supervised(sut)
}

/// Reads a description, if the user has chosen it.
fn load(path: &Path, color: Color) -> Result<Server, CommandError> {
    trust::check(&Program::server(path)?)?;
    Server::load(path).map_err(|error| match error {
        Error::Invalid(diagnostics) => CommandError::diagnostics(&diagnostics, color),
        other => CommandError::bad_input(other),
    })
}

/// Reads a description and runs its trial, unless an earlier one still applies. `recovery_deadline`
/// is the recovery deadline of the scenario that needs the server, or 0 for the default. The runs
/// that have failed are judged by the `known` failures, printed, and added to `failures`.
fn try_out(
    path: &Path,
    recovery_deadline: Nanos,
    known: &[KnownFailure],
    failures: &mut Vec<RunRecord>,
    color: Color,
) -> Result<Server, CommandError> {
    let described = load(path, color)?;

    let cache = Some(Path::new(TRIALS_DIRECTORY));
    let mut printer = trial_printer(path, known, failures, color);
    status::set_in_trial(true);
    let mut result = watched(&described).try_out_with_progress(cache, &mut printer);

    // The scenario's deadline can only be tried out on a server that gets past its trial.
    if let Err(Error::Trial { run, .. }) = &result
        && missed_deadline(run).is_some_and(|missed| missed < recovery_deadline)
    {
        printer(TrialProgress::Outdated(
            "it has stalled, and `limits.recovery-deadline` allows more time",
        ));
        result = watched(&described).try_out_with_deadline(recovery_deadline, &mut printer);
    }
    status::set_in_trial(false);

    let error = match result {
        Ok(server) => return Ok(watched(&server)),
        Err(error) => error,
    };

    if let Error::Trial { run, .. } = &error
        && let Ok(trace) = save_trace(&described, path, described.name(), run)
    {
        let why = if run.report.verdict.violations().is_empty() { "" } else { " --why" };
        let program = invocation::command_name();
        let mut lines = vec![error.to_string()];
        lines.extend(describe_stall(run, &trace.explanation));
        lines.extend(format_states(run));

        // More time only helps a server that is still starting, and a node with a role is past that.
        if StateTable::after(&run.events).nodes().all(|(_, state)| state.role.is_none()) {
            lines.extend(advise_on_stall(path, run));
        }
        lines.push(format!("see more with: {program} inspect {}{why}", trace.path.display()));
        return Err(CommandError::bad_input(lines.join("\n")));
    }
    Err(CommandError::bad_input(error))
}

/// Returns the violation with which a run of a trial has stalled, if it has.
fn stall_of(run: &TrialRun) -> Option<&Violation> {
    run.report.verdict.violations().iter().find(|found| found.is_from(CheckId::Liveness))
}

/// Returns the lines that `squall run` would show for a stalled run, or none for any other.
fn describe_stall(run: &TrialRun, explanation: &FailureSummary) -> Vec<String> {
    let Some(stall) = stall_of(run) else { return Vec::new() };

    // The explanation is that of the first violation, which may have caused the stall.
    let mut lines = vec![String::new()];
    let first = &run.report.verdict.violations()[0];
    if first != stall {
        lines.push(format!("the run has also failed with {}: {}", first.label(), first.message));
    }
    lines.extend(explanation.lines());
    lines
}

/// Formats each node's role, term and indexes at the end of a run, if the server reports Raft events.
fn format_states(run: &TrialRun) -> Option<String> {
    if !run.events.iter().any(|event| matches!(event.kind, EventKind::Raft { .. })) {
        return None;
    }
    Some(format!("\n{}", StateTable::after(&run.events).render(run.report.end_time)))
}

/// Returns the recovery deadline that a run of a trial has missed, if it has stalled.
fn missed_deadline(run: &TrialRun) -> Option<Nanos> {
    run.report.verdict.violations().iter().find_map(|found| found.deadline)
}

/// Returns the lines that say how to give a stalled run of a trial more time. `path` is the description.
fn advise_on_stall(path: &Path, run: &TrialRun) -> Vec<String> {
    let Some(missed) = missed_deadline(run) else { return Vec::new() };
    let sut = [("sut".to_owned(), format!("{SERVER_PREFIX}{}", path.display()))];
    let reproduce = invocation::reproduce_command(&run.plan.scenario.name, run.plan.seed, &sut);
    advise_longer_deadline(&reproduce, missed).to_vec()
}

/// Returns a copy of `server` whose slow or interrupted runs print their status.
fn watched(server: &Server) -> Server {
    status::server::watch(server.clone(), sut(server, None))
}

/// Returns a function that prints each step of a trial, and explains its first slow run.
fn trial_printer(
    path: &Path,
    known: &[KnownFailure],
    failures: &mut Vec<RunRecord>,
    color: Color,
) -> impl FnMut(TrialProgress<'_>) {
    let mut is_explained = false;
    let mut printed_at = Instant::now();
    let mut signatures = BTreeSet::new();
    move |news| {
        let (label, text) = match news {
            TrialProgress::Outdated(reason) => {
                ("trial", format!("running again, because {reason}"))
            }
            TrialProgress::Step(step) => ("trial", step.to_owned()),
            TrialProgress::Event(event) => return logs::print_output(event),
            TrialProgress::Failure { server, run, evidence } => {
                // Failures are reported once the trial is over. From here on, there is a result that
                // an interruption must not lose.
                status::set_in_trial(false);
                let verdict = judge(run, known);
                failures.push(RunRecord {
                    scenario: Some(run.plan.scenario.name.clone()),
                    seed: Some(run.plan.seed),
                    ..RunRecord::new(&verdict)
                });

                // One bug often fails several runs. Each has a trace, but one description is enough.
                let name = &run.plan.scenario.name;
                let trace = save_trace(server, path, &format!("{}-{name}", server.name()), run);
                let trace = trace.map_err(|error| error.warn()).ok();
                if let Some(entry) = verdict.violations()[0].status.known_as() {
                    let label = output::label("known", Style::Warning, color.on_stderr());
                    output::eprint_line(&format!("{label}  {entry} in {name}"));
                }
                for violation in verdict.violations() {
                    if violation.status.known_as().is_none()
                        && signatures.insert(violation.signature.clone())
                    {
                        report_failure(path, run, violation, evidence, trace.as_ref(), color);
                    }
                }
                return;
            }
            TrialProgress::Run(report, cost) => match cost.cause_of_slowness() {
                Some(cause) if !is_explained => {
                    is_explained = true;
                    let time = format::format_wall_time(cost.cpu_time());
                    let advice = "see \"Speed up a server\" in the book (guide/slow-servers.md)";
                    ("slow", format!("one run took {time} of CPU time: {cause}; {advice}"))
                }
                _ if printed_at.elapsed() >= MAX_SILENCE => ("", describe_run(report)),
                _ => return,
            },
        };
        printed_at = Instant::now();

        if !progress::is_silenced() {
            let text = format::wrap_after_label(&text);
            output::eprint_line(&output::status_line(label, &text, color));
        }
    }
}

/// Returns the verdict on a failed run of a trial, given the `known` failures.
///
/// The run itself doesn't know them, because a trial is cached for commands with any list.
fn judge(run: &TrialRun, known: &[KnownFailure]) -> Verdict {
    let scenario = Scenario { known_failures: known.to_vec(), ..run.plan.scenario.clone() };
    let mut judge = Judge::new(&scenario);
    run.events.iter().for_each(|event| judge.observe(event));
    decide(judge.judge(run.report.verdict.violations().to_vec()), Vec::new())
}

/// Describes the result of one of a trial's runs.
fn describe_run(report: &RunReport) -> String {
    let time = squall_trace::text::format_time(report.end_time);
    match report.verdict.violations().first() {
        Some(violation) => format!("a run failed at sim {time}: {}", violation.message),
        None => format!("a run finished at sim {time}"),
    }
}

/// Prints a new `violation` that the trial of the description at `path` has seen, and the command that
/// explains its `trace`.
fn report_failure(
    path: &Path,
    run: &TrialRun,
    violation: &Violation,
    evidence: &str,
    trace: Option<&SavedTrace>,
    color: Color,
) {
    let name = &run.plan.scenario.name;
    let signature = &violation.signature;
    let label = output::label("found", Style::Failure, color.on_stderr());
    output::eprint_line(&format!("{label}  {signature} in {name}"));

    // The evidence is about the run's first violation, which may be a known one.
    let is_first = run.report.verdict.violations()[0].signature == *signature;
    let evidence = if is_first { evidence } else { &violation.message };
    for line in evidence.lines() {
        output::eprint_line(&format!("          {}", format::wrap_after_label(line)));
    }

    // The remaining lines are tables and commands, which must not be wrapped.
    let squall = invocation::command_name();
    let mut lines = Vec::new();
    let is_stall = stall_of(run).is_some_and(|stall| stall.signature == *signature);
    if let Some(trace) = trace.filter(|_| is_stall) {
        lines.extend(describe_stall(run, &trace.explanation));
        lines.extend(format_states(run));
    }
    if squall_sweep::ViolationRecord::from(violation).deadline.is_some() {
        lines.extend(advise_on_stall(path, run));
    }
    lines.extend(format_explain_command(&squall, signature));
    if let Some(trace) = trace {
        let selector =
            if is_first { String::new() } else { format!(" {}", shell_quote(signature)) };
        lines.push(format!("{squall} inspect {} --why{selector}", format::quote_path(&trace.path)));
    }
    for line in lines.join("\n").lines() {
        output::eprint_line(format!("          {line}").trim_end());
    }
}

/// Returns the remarks of the trial of the `server` that `scenario` selects.
pub(crate) fn trial_notes(server: &Server, scenario: &Scenario) -> Vec<String> {
    let mut notes = Vec::from_iter(server.notes().map(str::to_owned));

    // The scenarios adapt to a slow failover, so no later run would draw attention to it.
    if let (Some(duration), Some(sut)) = (server.slow_failover(), &scenario.sut) {
        let time = squall_trace::text::format_time(duration);
        let overrides = [("sut".to_owned(), sut.clone())];
        let command = invocation::reproduce_command("trial-failover", BASIC_SEED, &overrides);
        notes.push(format!(
            "a failover took {time}, which is far more than `election-timeout`. That may be the \
             server's normal speed, so the built-in scenarios are longer. It may also be a bug; to \
             see what the nodes do meanwhile, run `{command} --log info`"
        ));
    }
    notes
}

/// Returns a reminder of each violation in a server's trial, for a command that doesn't repeat them.
pub(crate) fn recall_failures(server: &Server) -> impl Iterator<Item = String> {
    server.failed_trial_runs().map(|name| {
        format!("`{name}` has failed; see {TRIALS_DIRECTORY}/{}-{name}.jsonl", server.name())
    })
}

/// The trace of one of a trial's runs.
struct SavedTrace {
    path: PathBuf,
    explanation: FailureSummary,
}

fn save_trace(
    server: &Server,
    description: &Path,
    stem: &str,
    run: &TrialRun,
) -> Result<SavedTrace, CommandError> {
    let mut plan = run.plan.clone();
    plan.scenario.sut = Some(format!("{SERVER_PREFIX}{}", description.display()));

    let path = Path::new(TRIALS_DIRECTORY).join(format!("{stem}.jsonl"));
    let header = recording::trace_header(&sut(server, None), &plan, &[]);
    let recording = saved_runs::write_atomically(&path, |out| {
        Recording::new(&header, None, out, &|observer| run.play_back(observer).into())
    })?;
    Ok(SavedTrace { path, explanation: recording.explanation() })
}
