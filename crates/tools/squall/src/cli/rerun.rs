//! Reruns a plan in a fresh process to detect nondeterminism.
//!
//! A new process has a different heap layout and different hash seeds, so it exposes dependencies
//! that a second run in the same process could miss. The child is this same binary, started as
//! `squall __hash`. It reads a trace header from stdin, which fully determines the run, and prints
//! the trace hash or the events. It exits when its stdin is closed, so it can't outlive the parent.

use std::fmt::Write as _;
use std::io;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, ChildStdin, Stdio};

use clap::Args as ClapArgs;
use serde::{Deserialize, Serialize};
use squall_scenario::Plan;
use squall_system::Nanos;
use squall_trace::{TraceHeader, TraceReader, Verdict};

use super::{exit, find, output, record, registry};
use crate::cli::breakpoint::Breakpoint;
use crate::cli::output::{Color, CommandError};
use crate::cli::record::TraceDifference;
use crate::cli::run::failure_time;
use crate::explanation::run_and_explain;

/// Runs the plan described by `header` in a fresh process and returns its trace hash.
pub(crate) fn hash_in_child(header: &TraceHeader) -> Result<u64, CommandError> {
    let text = wait_for_output(spawn_child(header, &[])?)?;
    u64::from_str_radix(text.trim(), 16).map_err(child_error)
}

fn wait_for_output((child, _lifeline): (Child, ChildStdin)) -> Result<String, CommandError> {
    let output = child.wait_with_output().map_err(child_error)?;
    if !output.status.success() {
        return Err(CommandError::environment(format!(
            "the child process failed with {}",
            output.status
        )));
    }
    // The result is the last line. Anything before it was printed by the system under test.
    Ok(String::from_utf8_lossy(&output.stdout).lines().last().unwrap_or_default().to_owned())
}

/// The details of a failure, obtained by rerunning it in a child process.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Rerun {
    /// The trace hash.
    pub(crate) hash: u64,
    /// The simulated time of the failure.
    pub(crate) at: Nanos,
    /// The cause of the failure, split into lines.
    pub(crate) explanation: Vec<String>,
}

impl Rerun {
    /// Runs the plan in the current process, and returns its trace hash and the time and cause of
    /// its failure.
    pub(crate) fn run(plan: &Plan) -> Self {
        let (report, explanation) = run_and_explain(|observer| registry::run(plan, observer));
        let at = match &report.verdict {
            Verdict::Fail(violations) => failure_time(&violations[0], report.end_time),
            Verdict::Pass | Verdict::Unknown(_) => report.end_time,
        };
        Rerun { hash: report.hash, at, explanation }
    }
}

/// Runs the plan described by `header` in a fresh process and returns the details of its failure.
pub(crate) fn rerun(header: &TraceHeader) -> Result<Rerun, CommandError> {
    let text = wait_for_output(spawn_child(header, &["--explain"])?)?;
    serde_json::from_str(&text).map_err(child_error)
}

/// Runs the plan in a child process to find the call into a node that handles or produces the event
/// `seq`.
pub(crate) fn locate_breakpoint(
    header: &TraceHeader,
    seq: u64,
) -> Result<Breakpoint, CommandError> {
    let text = wait_for_output(spawn_child(header, &["--locate", &seq.to_string()])?)?;
    let found: Result<Breakpoint, String> = serde_json::from_str(&text).map_err(child_error)?;
    found.map_err(CommandError::bad_input)
}

/// Runs the plan in both the current process and a child process, and returns the first event that
/// differs, if any.
pub(crate) fn first_difference_from_child(
    plan: &Plan,
    header: &TraceHeader,
) -> Result<Option<TraceDifference>, CommandError> {
    let (mut child, _lifeline) = spawn_child(header, &["--trace"])?;
    let stdout = child.stdout.take().expect("stdout was piped");
    let mut lines = BufReader::new(stdout)
        .lines()
        .map_while(Result::ok)
        // Skip anything that the system under test prints.
        .filter(|line| line.starts_with(r#"{"seq":"#));
    let (_, difference) = record::run_compared(plan, &mut lines);
    // The child may be blocked writing events that are no longer needed.
    drop(lines);
    let _ = child.kill();
    child.wait().map_err(child_error)?;
    Ok(difference)
}

/// Spawns the child and sends it the header. The child exits when the returned stdin is dropped.
fn spawn_child(header: &TraceHeader, flags: &[&str]) -> Result<(Child, ChildStdin), CommandError> {
    let mut child = registry::new_process()
        .map_err(child_error)?
        .arg("__hash")
        .args(flags)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .map_err(child_error)?;
    let mut line = String::new();
    header.write_json(&mut line);
    line.push('\n');
    let mut stdin = child.stdin.take().expect("stdin was piped");
    stdin.write_all(line.as_bytes()).map_err(child_error)?;
    Ok((child, stdin))
}

fn child_error(error: impl std::fmt::Display) -> CommandError {
    CommandError::environment(format!(
        "cannot verify the run in a fresh process: {error}; pass --no-verify to skip this \
             step"
    ))
}

/// Arguments of `squall __hash`.
#[derive(Debug, ClapArgs)]
pub(crate) struct HashArgs {
    /// The scenario to run. If omitted, a trace header is read from stdin.
    pub(crate) scenario: Option<String>,
    /// The seeds to run, as a half-open range `A..B`.
    #[arg(long, value_parser = parse_seeds)]
    pub(crate) seeds: Option<(u64, u64)>,
    /// Print the events instead of their hash.
    #[arg(long)]
    pub(crate) trace: bool,
    /// Also print the cause of the failure.
    #[arg(long, conflicts_with = "trace")]
    pub(crate) explain: bool,
    /// Print the breakpoint for the event with this sequence number.
    #[arg(long, value_name = "SEQ")]
    pub(crate) locate: Option<u64>,
}

fn parse_seeds(text: &str) -> Result<(u64, u64), String> {
    let (first, end) = text.split_once("..").ok_or("expected A..B")?;
    let number = |text: &str| text.parse().map_err(|_| format!("`{text}` is not a number"));
    Ok((number(first)?, number(end)?))
}

/// Prints `SEED HASH` for each seed of a scenario. Without a scenario, runs the plan whose header
/// is on stdin.
pub(crate) fn print_hashes(args: &HashArgs, color: Color) -> Result<u8, CommandError> {
    let Some(scenario) = &args.scenario else {
        return from_stdin(args);
    };
    let scenario = find::load_scenario(scenario, &[], color)?;
    let (first, end) = args.seeds.unwrap_or((0, 1));
    for seed in first..end {
        let report = registry::run(&squall_simulator::build_plan(&scenario, seed), &mut |_| {});
        output::print_result(&format!("{seed} {:016x}\n", report.hash))?;
    }
    Ok(exit::PASS)
}

fn from_stdin(args: &HashArgs) -> Result<u8, CommandError> {
    let reader = TraceReader::new(BufReader::new(io::stdin())).map_err(CommandError::bad_input)?;
    let plan = record::plan(Path::new("stdin"), reader.header())?;
    exit_when_stdin_closes();
    if args.trace {
        print_lines(&plan)?;
    } else if let Some(seq) = args.locate {
        let found = serde_json::json!(Breakpoint::locate(&plan, seq));
        output::print_result(&format!("\n{found}\n"))?;
    } else if args.explain {
        output::print_result(&format!("\n{}\n", serde_json::json!(Rerun::run(&plan))))?;
    } else {
        let report = registry::run(&plan, &mut |_| {});
        output::print_result(&format!("\n{:016x}\n", report.hash))?;
    }
    Ok(exit::PASS)
}

/// Exits the process once stdin is closed, which means that the parent no longer needs the result.
fn exit_when_stdin_closes() {
    std::thread::spawn(|| {
        let _ = io::copy(&mut io::stdin().lock(), &mut io::sink());
        std::process::exit(exit::ENVIRONMENT.into());
    });
}

/// Prints each event as a trace line, without a header or footer.
fn print_lines(plan: &Plan) -> Result<(), CommandError> {
    let mut text = String::new();
    let mut failed = Ok(());
    registry::run(plan, &mut |event| {
        squall_trace::write_line(event, &mut text);
        text.write_char('\n').expect("writing to a String cannot fail");
        if text.len() >= 1 << 16 && failed.is_ok() {
            failed = output::print_result(&text);
            text.clear();
        }
    });
    failed?;
    output::print_result(&text)
}
