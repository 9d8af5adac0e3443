//! The hidden `squall __hash` command, which repeats a run for a parent process, or prints the trace
//! hashes of a range of seeds.

use std::fmt::Write as _;
use std::io;
use std::io::BufReader;
use std::path::Path;

use clap::Args as ClapArgs;
use squall_scenario::Plan;
use squall_trace::TraceReader;

use crate::cli::breakpoint::Breakpoint;
use crate::cli::output::{Color, CommandError};

use crate::cli::rerun::Rerun;
use crate::cli::{exit, find, output, record, registry};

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
