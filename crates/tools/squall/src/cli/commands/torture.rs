//! The `squall torture` command, which runs a scenario against real processes and checks the
//! resulting history.
//!
//! The seed determines the plan, but real timing makes the run itself unrepeatable. After a
//! failure, the command therefore saves the history (which `squall check` can read), the nemesis
//! events and the process logs.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::mpsc::RecvTimeoutError;
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use clap::{Args, ValueEnum};
use serde_json::{Value, json};
use squall_history::formats::{HistoryFormat as FileFormat, ImportedHistory};
use squall_history::linearizability::DetailedVerdict;
use squall_history::{CowStr, Outcome, formats};
use squall_scenario::{Plan, Scenario, ScriptedOp};
use squall_system::{Nanos, OpKind};
use squall_torture::{
    ServerBinary, ServerInterface, ServerSpec, TortureError, TortureOptions, TortureReport,
};
use squall_trace::{Event, EventKind, Violation, text};

use crate::cli::args::{OutputArgs, SeedArgs, SetArgs, parse_duration};
use crate::cli::history::{CheckLimits, CheckResult};
use crate::cli::output::{Color, CommandError, Format, Style, detail};
use crate::cli::rerun::failure_time;
use crate::cli::seed::Seed;
use crate::cli::signals::Signals;
use crate::cli::{dry_run, exit, find, format, history, output, record, registry, saved_runs};

/// The directory for the results of failed runs, relative to the working directory.
const DIRECTORY: &str = ".squall/torture";

/// The default scenario.
const SCENARIO: &str = "process-faults";

/// How often to check for a signal while waiting for the linearizability checker.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The number of polling intervals to keep waiting for the linearizability checker after SIGINT or
/// SIGTERM.
const MAX_POLLS: u32 = 10;

/// The maximum number of preceding faults to list when reporting a violation.
const FAULTS_SHOWN: usize = 5;

/// The operation mix for third-party stores, which are only assumed to support get and put.
const GET_AND_PUT: (&str, &str) = ("workload.mix", "{ get = 50, put = 50 }");

/// Runs `squall torture` and returns its exit code.
pub(crate) fn torture(args: &TortureArgs, color: Color) -> Result<u8, CommandError> {
    let mut overrides = args.overrides();
    // Scripted operations replace the mix, so overriding it would be rejected as ineffective.
    let mut without_mix = overrides.clone();
    without_mix.retain(|(key, value)| (key.as_str(), value.as_str()) != GET_AND_PUT);
    if without_mix != overrides && !scenario(args, &without_mix, color)?.workload.script.is_empty()
    {
        overrides = without_mix;
    }
    let scenario = scenario(args, &overrides, color)?;
    let seed = args.seed.seed.unwrap_or_else(Seed::random);
    let plan = squall_simulator::build_plan(&scenario, seed.value);
    check_workload(&plan)?;
    if args.dry_run {
        return dry_run::print_dry_run(
            args.output.result.format,
            &plan,
            &record::trace_header(&plan, &overrides),
        );
    }
    let (options, program) = (args.options()?, find_program(args)?);
    let signals = Signals::listen_without_forced_exit().map_err(|error| {
        CommandError::environment(format!("cannot install signal handlers: {error}"))
    })?;
    let place = DataDirectory::new(args.out.as_deref())?;
    if !args.output.quiet {
        banner(&plan, seed, &program, color);
    }
    let note = |line: &str| {
        if !args.output.quiet {
            output::eprint_line(&format!("          {line}"));
        }
    };
    let started = Instant::now();
    let report = match squall_torture::run_torture_test(
        &plan,
        &program,
        options,
        place.path(),
        signals.flag(),
        &note,
    ) {
        Ok(report) => report,
        Err(TortureError::Environment(reason)) => {
            return Err(CommandError::environment(reason));
        }
        Err(TortureError::Interrupted) => {
            let label = output::label("UNKNOWN", Style::Warning, color.on_stderr());
            output::eprint_line(&format!("{label}  interrupted before anything was checked"));
            return Ok(signals.exit_code().unwrap_or(exit::UNKNOWN));
        }
    };
    let wall = started.elapsed();
    let found = imported_history(&report);
    let explained = match check_in_background(&found, args.effort, &signals) {
        DetailedVerdict::Yes => squall_torture::inconclusive_reason(&plan, &report.events)
            .map_or(DetailedVerdict::Yes, DetailedVerdict::Unknown),
        other => other,
    };
    let mut result = TortureResult {
        args,
        plan: &plan,
        overrides: &overrides,
        report: &report,
        input: &found,
        explained,
        wall,
        history: None,
        interrupted: signals.exit_code(),
    };
    if result.exit_code() != exit::PASS || place.is_kept() {
        result.history = Some(save_artifacts(&place, seed.value, &report)?);
    }
    let text = match args.output.result.format {
        Format::Human => result.to_text(color.on_stdout()),
        Format::Json => format!("{}\n", result.to_json()),
    };
    output::print_result(&text)?;
    Ok(result.exit_code())
}

/// Checks the history on a separate thread, so that a signal can interrupt the wait. If
/// interrupted, the thread keeps running until the process exits.
fn check_in_background(
    found: &ImportedHistory,
    effort: CheckLimits,
    signals: &Signals,
) -> DetailedVerdict {
    let (sender, receiver) = mpsc::channel();
    let (history, asked) = (found.clone(), signals.clone());
    std::thread::spawn(move || {
        sender.send(history::check_history_until(asked.flag(), &history, effort))
    });
    let mut looks = 0;
    let explained = loop {
        match receiver.recv_timeout(POLL_INTERVAL) {
            Ok(explained) => break Some(explained),
            Err(RecvTimeoutError::Disconnected) => panic!("the checker thread panicked"),
            Err(RecvTimeoutError::Timeout) => looks += u32::from(signals.received()),
        }
        if looks == MAX_POLLS {
            break None;
        }
    };
    match explained {
        Some(DetailedVerdict::Unknown(_)) | None if signals.received() => {
            DetailedVerdict::Unknown("interrupted before the history was checked".to_owned())
        }
        explained => explained.expect("the wait only ends early after a signal"),
    }
}

fn scenario(
    args: &TortureArgs,
    overrides: &[(String, String)],
    color: Color,
) -> Result<Scenario, CommandError> {
    match &args.scenario {
        Some(name) => find::load_scenario(name, overrides, color),
        None => find::built_in(SCENARIO, overrides, color),
    }
}

/// Rejects workloads that use a model other than the key-value store.
fn check_workload(plan: &Plan) -> Result<(), CommandError> {
    let workload = &plan.scenario.workload;
    let is_call = |scripted: &ScriptedOp| scripted.op.kind() == OpKind::Call;
    if workload.model.is_none() && !workload.script.iter().any(is_call) {
        return Ok(());
    }
    let name = &plan.scenario.name;
    Err(CommandError::bad_input(format!(
        "scenario `{name}` needs operations that raftkv does not support; pass `--set \
             workload.model=kv`"
    )))
}

fn find_program(args: &TortureArgs) -> Result<PathBuf, CommandError> {
    if let Some(path) = &args.program {
        let is_there = path.is_file();
        let path = path.canonicalize().ok().filter(|_| is_there);
        return path.ok_or_else(|| {
            let path = args.program.as_deref().unwrap_or(Path::new("")).display();
            CommandError::bad_input(format!("cannot find the --program executable `{path}`"))
        });
    }
    ServerBinary::find(std::env::current_exe().ok().as_deref()).ok_or_else(|| {
        CommandError::bad_input(
            "cannot find raftkv next to squall or in PATH; build it with `cargo build \
                 --release --bin raftkv`, or pass --program PATH",
        )
    })
}

fn banner(plan: &Plan, seed: Seed, program: &Path, color: Color) {
    let scenario = &plan.scenario;
    output::eprint_line(&format!(
        "{}  {}  seed {}  {}  {}, {}, duration {}, {}",
        output::label("torture", Style::Plain, color.on_stderr()),
        scenario.name,
        seed,
        program.display(),
        format::format_count(scenario.cluster.nodes, "node", "nodes"),
        format::format_count(scenario.cluster.clients, "client", "clients"),
        squall_trace::text::format_time(scenario.limits.duration),
        format::format_count(plan.faults.len() as u64, "fault planned", "faults planned"),
    ));
    output::eprint_line(
        "          the seed determines the planned faults, but real timing varies, so the \
             run cannot be replayed",
    );
    for difference in squall_torture::describe_limitations(plan) {
        output::eprint_line(&format!("    note  {difference}"));
    }
}

/// Converts the recorded history to the type that `squall check` works on.
fn imported_history(report: &TortureReport) -> ImportedHistory {
    ImportedHistory::from_recorded(report.history.clone(), FileFormat::History)
}

/// Saves the history, events and process logs, and returns the path of the history file. With
/// `--out`, the logs are already in the output directory.
fn save_artifacts(
    place: &DataDirectory,
    seed: u64,
    report: &TortureReport,
) -> Result<PathBuf, CommandError> {
    let directory = match place.is_kept() {
        true => place.path().to_owned(),
        false => Path::new(DIRECTORY).join(format!("{seed}-{}", std::process::id())),
    };
    let history = directory.join("history.jsonl");
    saved_runs::write_atomically(&history, |out| {
        formats::write_history_lines(&report.history, &mut &mut *out)
    })?;
    saved_runs::write_atomically(&directory.join("events.jsonl"), |out| {
        let mut line = String::new();
        report.events.iter().try_for_each(|event| {
            line.clear();
            squall_trace::write_line(event, &mut line);
            writeln!(out, "{line}")
        })
    })?;
    if !place.is_kept() {
        for entry in fs::read_dir(place.path()).into_iter().flatten().flatten() {
            if entry.path().extension().is_some_and(|extension| extension == "log") {
                saved_runs::copy(&entry.path(), &directory)?;
            }
        }
    }
    Ok(history)
}

/// Arguments of `squall torture`.
#[derive(Debug, Args)]
pub(crate) struct TortureArgs {
    /// A scenario name or file. Defaults to `process-faults`.
    #[arg(value_name = "SCENARIO")]
    pub(crate) scenario: Option<String>,
    #[command(flatten)]
    pub(crate) seed: SeedArgs,
    /// How long to run clients and inject faults. Short for --set limits.duration=DURATION.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    pub(crate) time: Option<Duration>,
    /// Initial number of nodes. Short for --set cluster.nodes=N.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=63))]
    pub(crate) nodes: Option<u64>,
    /// The server executable to test. Defaults to `raftkv`, next to squall or in PATH.
    #[arg(long, value_name = "PATH")]
    pub(crate) program: Option<PathBuf>,
    /// How to start and talk to the --program server: raftkv, raftexample (from etcd), or a TOML
    /// file that describes its command line and HTTP API.
    #[arg(long, value_name = "WHOSE", default_value = "raftkv", requires = "program", value_parser = interface)]
    pub(crate) interface: NamedInterface,
    /// Make raftkv imitate another implementation. `raftexample` (etcd, 2018) loses acknowledged
    /// writes.
    #[arg(long, value_name = "WHOSE")]
    pub(crate) compat: Option<Compat>,
    /// Connect to raftkv with TLS and a bearer token. Requires a build with the `tls` feature.
    #[arg(long, conflicts_with = "interface")]
    pub(crate) client_tls: bool,
    /// Write N MiB of filler data before the fault phase and read it back afterwards, to test
    /// snapshots and restarts with a large state.
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = clap::value_parser!(u64).range(..=4_000))]
    pub(crate) filler_mib: u64,
    /// Keep the data, logs and history in this directory, which must be empty. By default, only the
    /// history and logs of a failure are saved.
    #[arg(short, long, value_name = "DIR")]
    pub(crate) out: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) keys: SetArgs,
    #[command(flatten)]
    pub(crate) effort: CheckLimits,
    /// Print the planned faults and operations without running them.
    #[arg(long)]
    pub(crate) dry_run: bool,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
}

/// An implementation that raftkv can imitate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Compat {
    /// etcd's raftexample, as of 2018.
    Raftexample,
}

/// A server's command line and HTTP API, together with the `--interface` value that selected them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NamedInterface {
    name: String,
    interface: ServerInterface,
}

fn interface(name: &str) -> Result<NamedInterface, String> {
    let templates = match name {
        "raftkv" => None,
        "raftexample" => Some(ServerSpec::raftexample()),
        path => {
            let text = std::fs::read_to_string(path).map_err(|error| {
                format!("expected raftkv, raftexample or a readable TOML file: {error}")
            })?;
            Some(text.parse()?)
        }
    };
    let interface = templates
        .map_or(ServerInterface::Raftkv, |templates| ServerInterface::Spec(Arc::new(templates)));
    Ok(NamedInterface { name: name.to_owned(), interface })
}

impl TortureArgs {
    /// Returns the options for running the processes. Fails if TLS was requested but isn't compiled
    /// in.
    pub(crate) fn options(&self) -> Result<TortureOptions, CommandError> {
        if self.client_tls && !squall_torture::HAS_TLS {
            return Err(CommandError::bad_input(
                "--client-tls requires TLS support; rebuild with `--features squall/tls`",
            ));
        }
        let interface = self.interface.interface.clone();
        Ok(TortureOptions { interface, client_tls: self.client_tls, filler_mib: self.filler_mib })
    }

    /// Returns each flag that affects the run, with the scenario keys it overrides. `--set` flags
    /// come last so that they take precedence.
    fn flags_with_overrides(&self) -> Vec<(String, Vec<(String, String)>)> {
        let set = |keys: &[(&str, &str)]| {
            keys.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
        };
        let mut changes = Vec::new();
        if let Some(time) = self.time {
            let time = format!("{}ms", time.as_millis());
            changes.push((format!("--time {time}"), set(&[("limits.duration", &time)])));
        }
        if let Some(nodes) = self.nodes {
            let keys = set(&[("cluster.nodes", &nodes.to_string())]);
            changes.push((format!("--nodes {nodes}"), keys));
        }
        if self.client_tls {
            changes.push(("--client-tls".to_owned(), Vec::new()));
        }
        if self.filler_mib > 0 {
            changes.push((format!("--filler-mib {}", self.filler_mib), Vec::new()));
        }
        let name = &self.interface.name[..];
        let is_described = self.interface.interface != ServerInterface::Raftkv;
        let is_raftexample = name == "raftexample" || self.compat == Some(Compat::Raftexample);
        if is_described || is_raftexample {
            let mut keys = vec![("workload.sessions", "false"), GET_AND_PUT];
            if is_raftexample {
                keys.extend([("profile", "raftexample"), ("workload.read", "local")]);
            }
            let flag = match &self.program {
                Some(path) if is_described => {
                    let [path, name] = [&path.display().to_string(), name].map(format::shell_quote);
                    format!("--program {path} --interface {name}")
                }
                _ => "--compat raftexample".to_owned(),
            };
            changes.push((flag, set(&keys)));
        }
        for (key, value) in &self.keys.set {
            let flag = format!("--set {}", format::shell_quote(&format!("{key}={value}")));
            changes.push((flag, set(&[(key, value)])));
        }
        changes
    }

    /// Returns the scenario overrides implied by the flags.
    pub(crate) fn overrides(&self) -> Vec<(String, String)> {
        self.flags_with_overrides().into_iter().flat_map(|(_, keys)| keys).collect()
    }

    /// Returns a command line that repeats this torture test with the same planned faults and
    /// operations.
    pub(crate) fn command(&self, program: &str, seed: u64) -> String {
        let scenario = self.scenario.iter().map(|name| format::shell_quote(name));
        let flags = self.flags_with_overrides().into_iter().map(|(flag, _)| flag);
        let words = scenario.chain([format!("--seed {seed}")]).chain(flags);
        format!("{program} torture {}", words.collect::<Vec<_>>().join(" "))
    }
}

/// A directory that is deleted on drop, unless it was given with `--out`.
#[derive(Debug)]
struct DataDirectory {
    path: PathBuf,
    is_kept: bool,
}

impl DataDirectory {
    /// Creates the `--out` directory, which must be empty if it exists, or else a temporary
    /// directory.
    fn new(keep: Option<&Path>) -> Result<Self, CommandError> {
        let fail = |path: &Path, error| {
            CommandError::environment(format!(
                "cannot create directory {}: {error}",
                path.display()
            ))
        };
        if let Some(path) = keep {
            let holds = |path| fs::read_dir(path).is_ok_and(|mut entries| entries.next().is_some());
            if holds(path) {
                let path = path.display();
                return Err(CommandError::bad_input(format!(
                    "the --out directory {path} is not empty"
                )));
            }
            fs::create_dir_all(path).map_err(|error| fail(path, error))?;
            return Ok(DataDirectory { path: path.to_owned(), is_kept: true });
        }
        let base = std::env::temp_dir();
        for attempt in 0.. {
            let path = base.join(format!("squall-torture-{}-{attempt}", std::process::id()));
            match fs::create_dir(&path) {
                Ok(()) => return Ok(DataDirectory { path, is_kept: false }),
                Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists => {}
                Err(error) => return Err(fail(&path, error)),
            }
        }
        unreachable!("the loop only ends by returning")
    }

    fn path(&self) -> &Path {
        &self.path
    }

    fn is_kept(&self) -> bool {
        self.is_kept
    }
}

impl Drop for DataDirectory {
    fn drop(&mut self) {
        if !self.is_kept {
            // Best effort: the operating system eventually cleans up temporary files.
            let _ = fs::remove_dir_all(&self.path);
        }
    }
}

/// The result of a torture test, with everything needed to print it.
struct TortureResult<'a> {
    args: &'a TortureArgs,
    plan: &'a Plan,
    overrides: &'a [(String, String)],
    report: &'a squall_torture::TortureReport,
    input: &'a ImportedHistory,
    explained: DetailedVerdict,
    wall: Duration,
    /// The path of the history, if it was saved.
    history: Option<PathBuf>,
    /// The exit code for the signal that interrupted the test, if any.
    interrupted: Option<u8>,
}

/// Statistics about a torture test.
#[derive(Debug, Default)]
struct Counts {
    ok: u64,
    failed: u64,
    unknown: u64,
    kills: u64,
    starts: u64,
    /// The number of nodes that shut down cleanly after being removed from the cluster.
    removed_nodes: u64,
    /// The number of successful and failed membership changes, in that order.
    membership_changes: (u64, u64),
    /// The number of injected faults of each kind.
    faults: BTreeMap<CowStr, u64>,
}

impl TortureResult<'_> {
    /// Returns the process exit code. If a signal interrupted the test, the signal's exit code is
    /// used only when the verdict is inconclusive.
    fn exit_code(&self) -> u8 {
        let is_open = matches!(self.explained, DetailedVerdict::Unknown(_));
        self.interrupted.filter(|_| is_open).unwrap_or_else(|| self.check_result().exit_code())
    }

    fn check_result(&self) -> CheckResult<'_> {
        CheckResult {
            path: self.history.as_deref().unwrap_or(Path::new("-")),
            input: self.input,
            explained: self.explained.clone(),
            other_violations: self.report.findings.clone(),
            wall: self.wall,
        }
    }

    /// Formats the result as human-readable text.
    fn to_text(&self, color: bool) -> String {
        let mut text = self.check_result().to_text(color);
        let counts = counts(self.report);
        let faults: u64 = counts.faults.values().sum();
        let kinds = counts.faults.iter().map(|(kind, count)| format!("{count} {kind}"));
        let kinds = kinds.collect::<Vec<_>>().join(", ");
        let faults = format::format_count(faults, "fault", "faults");
        let kinds = if kinds.is_empty() { String::new() } else { format!(" ({kinds})") };
        text += &format!("          {faults}{kinds}\n");
        let (made, not_made) = counts.membership_changes;
        let (connections, broken) = self.report.connections;
        text += &format!(
            "          {} ok, {} failed, {} unknown; {}, {}, {made} of {} completed; {} of \
                 {} broken\n",
            format::format_thousands(counts.ok),
            format::format_thousands(counts.failed),
            format::format_thousands(counts.unknown),
            format::format_count(counts.kills, "kill", "kills"),
            format::format_count(counts.starts, "start", "starts"),
            format::format_count(made + not_made, "membership change", "membership changes"),
            format::format_thousands(broken),
            format::format_count(connections + broken, "connection", "connections"),
        );
        if let Some(violation) = self.violation() {
            let time = failure_time(&violation, Nanos::MAX);
            let events = self.report.events.iter().take_while(|event| event.at <= time);
            let faults: Vec<&Event> =
                events.filter(|event| matches!(event.kind, EventKind::FaultStart { .. })).collect();
            for fault in &faults[faults.len().saturating_sub(FAULTS_SHOWN)..] {
                let (at, what) = (text::format_time(fault.at), text::describe_event(&fault.kind));
                text += &detail("fault", &format!("{at}  {what}"));
            }
        }
        if let Some(path) = &self.history {
            let path = format::quote_path(path);
            text += &detail("history", &path);
            text += &detail("check", &format!("{} check {path}", registry::command_name()));
        }
        text + &detail("same plan", &self.args.command(&registry::command_name(), self.plan.seed))
    }

    fn violation(&self) -> Option<Violation> {
        match &self.explained {
            DetailedVerdict::No(proof) => Some(Violation::from(&**proof)),
            _ => self.report.findings.first().cloned(),
        }
    }

    /// Returns the result as one JSON object.
    fn to_json(&self) -> Value {
        let counts = counts(self.report);
        let check: Value = serde_json::from_str(&self.check_result().to_json())
            .expect("the check result is valid JSON");
        let overrides: Vec<String> =
            self.overrides.iter().map(|(key, value)| format!("{key}={value}")).collect();
        json!({
            "type": "torture",
            "v": "1.0",
            "squall": crate::VERSION,
            "scenario": self.plan.scenario.name,
            "seed": self.plan.seed,
            "set": overrides,
            "exit": self.exit_code(),
            "sig": self.violation().as_ref().map(Violation::signature),
            "check": check,
            "ok": counts.ok,
            "failed": counts.failed,
            "unknown": counts.unknown,
            "kills": counts.kills,
            "starts": counts.starts,
            "left": counts.removed_nodes,
            "changes_made": counts.membership_changes.0,
            "changes_not_made": counts.membership_changes.1,
            "faults": counts.faults,
            "connections": self.report.connections.0,
            "connections_broken": self.report.connections.1,
            "peer_bytes": self.report.bytes,
            "differences": squall_torture::describe_limitations(self.plan),
            "history": self.history.as_ref().map(|path| path.display().to_string()),
            "same_plan": self.args.command(&registry::command_name(), self.plan.seed),
            "wall_ms": u64::try_from(self.wall.as_millis()).unwrap_or(u64::MAX),
        })
    }
}

fn counts(report: &squall_torture::TortureReport) -> Counts {
    let mut counts = Counts::default();
    for operation in &report.history.operations {
        match operation.outcome {
            Outcome::Ok { .. } => counts.ok += 1,
            Outcome::Failed(_) => counts.failed += 1,
            Outcome::Unknown(_) => counts.unknown += 1,
        }
    }
    for event in &report.events {
        match &event.kind {
            EventKind::Crash { .. } => counts.kills += 1,
            EventKind::Start { .. } => counts.starts += 1,
            EventKind::Halt { reason: squall_system::HaltReason::Removed, .. } => {
                counts.removed_nodes += 1
            }
            EventKind::FaultStart { name, .. } => {
                *counts.faults.entry(name.clone()).or_default() += 1
            }
            EventKind::AdminDone { .. } => counts.membership_changes.0 += 1,
            EventKind::AdminFailed { .. } => counts.membership_changes.1 += 1,
            _ => {}
        }
    }
    counts
}

#[cfg(test)]
mod tests {
    use super::*;
    use squall_history::{History, OpId, Operation, Outcome};
    use squall_system::{Op, Output, ReadPath};

    #[test]
    fn signal_interrupts_the_check() {
        let cas = |expect: u64, value: u64| Op::Cas {
            key: "k".into(),
            expect: Some(expect.to_string().into()),
            value: value.to_string().into(),
        };
        let ok = |output| Outcome::Ok { output, path: ReadPath::Log, index: 0 };
        let mut operations: Vec<Operation> = Vec::new();
        let mut add = |op, outcome, is_open| {
            let at = 2 * operations.len() as u64;
            let id = OpId { client: at, number: 1 };
            let returned = if is_open { u64::MAX } else { at + 1 };
            let (returned_seq, returned_at) = (returned, returned);
            let (invoked_seq, invoked_at) = (at, at);
            operations.push(Operation {
                id,
                op,
                invoked_seq,
                invoked_at,
                returned_seq,
                returned_at,
                outcome,
            });
        };
        add(Op::Put { key: "k".into(), value: "0".into() }, ok(Output::Done), false);
        // Many CAS operations with unknown outcome, and reads that depend on them, make the search
        // take minutes.
        let mut state: u64 = 1;
        let mut draw = || {
            state = (state * 1_103_515_245 + 12_345) % (1 << 31);
            (state >> 16) % 10
        };
        for _ in 0..60 {
            add(cas(draw(), draw()), Outcome::Unknown("timeout".into()), true);
        }
        for _ in 0..20 {
            let output = Output::Value(Some(draw().to_string().into()));
            add(Op::Get { key: "k".into() }, ok(output), false);
        }
        let history = History { initial: None, operations };
        let found = ImportedHistory::from_recorded(history, FileFormat::History);
        let effort = CheckLimits {
            check_limit: Duration::from_secs(600),
            check_memory: 1 << 30,
            input_bytes: 0,
        };
        let signals = Signals::default();
        signals.flag().store(true, std::sync::atomic::Ordering::Relaxed);
        let started = std::time::Instant::now();
        let DetailedVerdict::Unknown(reason) = check_in_background(&found, effort, &signals) else {
            panic!("expected an inconclusive result")
        };
        assert!(reason.contains("interrupted"), "{reason}");
        assert!(started.elapsed() < Duration::from_secs(60), "the signal should end the wait");
    }

    #[test]
    fn only_temporary_directories_are_deleted() {
        let data_dir = DataDirectory::new(None).expect("made");
        let path = data_dir.path().to_owned();
        fs::write(path.join("x"), "x").expect("written");
        let kept = path.join("kept");
        drop(DataDirectory::new(Some(&kept)).expect("made"));
        fs::write(kept.join("x"), "x").expect("the --out directory should survive");
        let refused =
            DataDirectory::new(Some(&kept)).expect_err("a non-empty directory should be rejected");
        assert!(refused.message.contains("not empty"), "{refused:?}");
        drop(data_dir);
        assert!(!path.exists());
    }
}
