//! The `squall torture` command, which runs a scenario against real processes and checks the
//! resulting history.
//!
//! The seed determines the plan, but real timing makes the run itself unrepeatable. After a
//! failure, the command therefore saves the history (which `squall check` can read), the nemesis
//! events and the process logs.

mod args;
mod data_directory;
mod result;

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use squall_history::formats::{self, HistoryFormat as FileFormat, HistoryModel, ImportedHistory};
use squall_history::linearizability::ExplainedVerdict;
use squall_scenario::{Plan, Scenario, ScriptedOp};
use squall_system::OpKind;
use squall_torture::{ServerBinary, TortureError, TortureReport};

pub(crate) use args::TortureArgs;
use data_directory::DataDirectory;
use result::TortureResult;

use crate::cli::check::{self, CheckLimits};
use crate::cli::output::{self, Color, CommandError, Format, Style};
use crate::cli::seed::Seed;
use crate::cli::sweep::Signals;
use crate::cli::{dry_run, exit, find, format, record, runs};

/// The directory for the results of failed runs, relative to the working directory.
const DIRECTORY: &str = ".squall/torture";

/// The default scenario.
const SCENARIO: &str = "processes";

/// How often to check for a signal while waiting for the linearizability checker.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// How many more polls to wait for the checker after a signal.
const POLLS_MAX: u32 = 10;

/// Runs `squall torture` and returns its exit code.
pub(crate) fn torture(args: &TortureArgs, color: Color) -> Result<u8, CommandError> {
    let overrides = args.overrides();
    let scenario = scenario(args, &overrides, color)?;
    let seed = args.seed.seed.unwrap_or_else(Seed::random);
    let plan = squall_testbed::plan(&scenario, seed.value);
    check_workload(&plan)?;
    if args.dry_run {
        return dry_run::print(
            args.output.result.format,
            &plan,
            &record::header(&plan, &overrides),
        );
    }
    let (options, program) = (args.options()?, program(args)?);
    let signals = Signals::listen_without_forced_exit().map_err(|error| {
        CommandError::environment(format!("cannot install signal handlers: {error}"))
    })?;
    let place = DataDirectory::new(args.keep.as_deref())?;
    if !args.output.quiet {
        banner(&plan, seed, &program, color);
    }
    let note = |line: &str| {
        if !args.output.quiet {
            output::eprint_line(&format!("          {line}"));
        }
    };
    let started = Instant::now();
    let report =
        match squall_torture::run(&plan, &program, options, place.path(), signals.flag(), &note) {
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
    let explained = check_in_background(&found, args.effort, &signals);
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

/// Checks the history on a separate thread, so that a signal can end the wait promptly. An
/// unfinished check is abandoned until the process exits.
fn check_in_background(
    found: &ImportedHistory,
    effort: CheckLimits,
    signals: &Signals,
) -> ExplainedVerdict {
    let (sender, judged) = mpsc::channel();
    let (history, asked) = (found.clone(), signals.clone());
    std::thread::spawn(move || {
        sender.send(check::check_history_until(asked.flag(), &history, effort))
    });
    let mut looks = 0;
    let explained = loop {
        match judged.recv_timeout(POLL_INTERVAL) {
            Ok(explained) => break Some(explained),
            Err(RecvTimeoutError::Disconnected) => panic!("the checker thread panicked"),
            Err(RecvTimeoutError::Timeout) => looks += u32::from(signals.received()),
        }
        if looks == POLLS_MAX {
            break None;
        }
    };
    match explained {
        Some(ExplainedVerdict::Unknown(_)) | None if signals.received() => {
            ExplainedVerdict::Unknown("interrupted before the history was checked".to_owned())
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
        Some(name) => find::scenario(name, overrides, color),
        None => find::stock(SCENARIO, overrides, color),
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

fn program(args: &TortureArgs) -> Result<PathBuf, CommandError> {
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
        format::count(scenario.cluster.nodes, "node", "nodes"),
        format::count(scenario.cluster.clients, "client", "clients"),
        squall_trace::text::time(scenario.limits.storm),
        format::count(plan.faults.len() as u64, "fault planned", "faults planned"),
    ));
    output::eprint_line(
        "          the seed fixes the plan, but real timing varies, so the run cannot be \
             replayed",
    );
    for difference in squall_torture::limitations(plan) {
        output::eprint_line(&format!("    note  {difference}"));
    }
}

/// Wraps the recorded history in the form that `squall check` uses.
fn imported_history(report: &TortureReport) -> ImportedHistory {
    let history = report.history.clone();
    ImportedHistory {
        history,
        format: FileFormat::History,
        model: HistoryModel::Kv,
        timed: true,
        keyed: true,
    }
}

/// Saves the history, the events and the process logs, and returns the path of the history. With
/// `--keep`, the logs are already in place.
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
    runs::write_atomically(&history, |out| {
        formats::write_history_lines(&report.history, &mut &mut *out)
    })?;
    runs::write_atomically(&directory.join("events.jsonl"), |out| {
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
                runs::copy(&entry.path(), &directory)?;
            }
        }
    }
    Ok(history)
}

#[cfg(test)]
mod tests {
    use squall_history::{History, OpId, Operation, Outcome};
    use squall_system::{Op, Output, ReadPath};

    use super::*;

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
        let (format, model) = (FileFormat::History, HistoryModel::Kv);
        let found = ImportedHistory { history, format, model, timed: true, keyed: true };
        let effort = CheckLimits { check_limit: Duration::from_secs(600), check_memory: 1 << 30 };
        let signals = Signals::default();
        signals.flag().store(true, std::sync::atomic::Ordering::Relaxed);
        let started = std::time::Instant::now();
        let ExplainedVerdict::Unknown(reason) = check_in_background(&found, effort, &signals)
        else {
            panic!("expected an inconclusive result")
        };
        assert!(reason.contains("interrupted"), "{reason}");
        assert!(started.elapsed() < Duration::from_secs(60), "the signal should end the wait");
    }
}
