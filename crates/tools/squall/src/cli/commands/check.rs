//! The `squall check` command, which checks a recorded history or trace without running a
//! simulation.

use std::path::Path;
use std::time::Instant;

use clap::Args;
use squall_checker::{Checker, InitialMembers};
use squall_history::formats::ImportedHistory;
use squall_history::linearizability::SearchLimits;
use squall_history::{HistoryBuilder, formats};
use squall_system::NodeSet;
use squall_trace::Verdict;

use crate::cli::args::OutputArgs;
use crate::cli::output::{Color, CommandError, Format, Style};

use crate::cli::history::{CheckResult, HistoryArgs};
use crate::cli::{format, history, output, record, traces};

/// Arguments of `squall check`.
#[derive(Debug, Args)]
pub(crate) struct CheckArgs {
    /// A history, trace or case file, a run directory, a run ID, `latest`, or `-` for stdin.
    #[arg(value_name = "FILE")]
    pub(crate) target: String,
    #[command(flatten)]
    pub(crate) history: HistoryArgs,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
}

/// Runs `squall check` and returns its exit code.
pub(crate) fn check(args: &CheckArgs, color: Color) -> Result<u8, CommandError> {
    let (path, bytes) = history::read_within(&args.target, &args.history)?;
    let bytes = traces::expand_case(&path, bytes, color)?;
    let found =
        history::parse(&path, &bytes, &args.history.hints(), args.history.effort.input_limit())?;
    let started = Instant::now();
    if !args.output.quiet {
        output::eprint_line(&banner(&path, &found, color.on_stderr()));
    }
    history::print_warnings(&found);
    let explained = history::check_history(&found, args.history.effort.after_reading(&bytes));
    let others = match found.format {
        formats::HistoryFormat::Trace => invariant_violations(&path, &bytes)?,
        _ => Vec::new(),
    };
    let result = CheckResult {
        path: &path,
        input: &found,
        explained,
        other_violations: others,
        wall: started.elapsed(),
    };
    let text = match args.output.result.format {
        Format::Human => result.to_text(color.on_stdout()),
        Format::Json => result.to_json(),
    };
    output::print_result(&text)?;
    Ok(result.exit_code())
}

/// Runs the invariant checks over a trace and returns their violations, excluding linearizability.
fn invariant_violations(
    path: &Path,
    bytes: &[u8],
) -> Result<Vec<squall_trace::Violation>, CommandError> {
    let reader = squall_trace::open_trace(bytes).map_err(CommandError::bad_input)?;
    let cluster = record::plan(path, reader.header())?.scenario.cluster;
    let voters = NodeSet::first_n(cluster.nodes);
    let members = NodeSet::first_n(cluster.nodes + cluster.learners);
    let initial_members = InitialMembers { voters, learners: members.difference(voters) };
    let mut checker = Checker::new(initial_members);
    let mut builder = HistoryBuilder::new();
    // The `spec` check depends on the system's contract, which a trace doesn't contain. Report its
    // recorded violations instead of checking again.
    let mut violations = Vec::new();
    for line in reader {
        if let Some(event) = line.map_err(CommandError::bad_input)?.event {
            violations.extend(event.kind.violation().filter(|v| v.check == "spec").cloned());
            checker.observe(&event);
            squall_trace::client_history::add_to_history(&mut builder, &event);
        }
    }
    if let Verdict::Fail(found) = checker.finish(&builder.finish(), SearchLimits::new(1)) {
        violations
            .extend(found.into_iter().filter(|v| v.check != "linearizable" && v.check != "spec"));
    }
    violations.sort_by_key(|violation| violation.core.last().copied());
    Ok(violations)
}

/// Returns the line printed before the check starts, with the detected format, model and size.
fn banner(path: &Path, found: &ImportedHistory, color: bool) -> String {
    let label = output::label("check", Style::Plain, color);
    let (format, model) = (found.format.name(), found.model.name());
    let keyed = match (found.format.keys_are_optional(), found.keyed) {
        (true, true) => "keyed, ",
        (true, false) => "plain, ",
        (false, _) => "",
    };
    let about = format!(
        "{}  {format}, {model}, {keyed}{}",
        path.display(),
        history::describe_history_size(found)
    );
    format!("{label}  {}", format::wrap_text(&about, 10, 10))
}
