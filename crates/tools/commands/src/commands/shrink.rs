//! The `squall shrink` command, which minimizes a failing run to a small, readable case.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args as ClapArgs;
use squall::internal::guard;

use crate::args::{OutputArgs, ViolationArgs, parse_duration};
use crate::context::Context;
use crate::execution::shrinking::{self, ShrinkLimits};
use crate::execution::signals::Signals;
use crate::exit;
use crate::printing::output::CommandError;
use crate::storage::{destination, saved_runs};

/// Arguments of `squall shrink`.
#[derive(Debug, ClapArgs)]
pub(crate) struct ShrinkArgs {
    /// A trace or case file, a run directory, a run ID, or `latest`.
    #[arg(value_name = "TARGET")]
    pub(crate) target: String,
    #[command(flatten)]
    selection: ViolationArgs,
    /// The output case file, or `-` for stdout. Defaults to a file next to the trace whose name
    /// ends in shrunk.case.toml.
    #[arg(short, long, value_name = "FILE")]
    pub(crate) out: Option<PathBuf>,
    /// Stop after simulating this many events, such as 500k or 100M, and keep the smallest case
    /// found. About six runs are always needed. [default: 8M, unless --budget is given]
    #[arg(long, value_name = "N", value_parser = guard::parse_event_count)]
    pub(crate) max_events: Option<u64>,
    /// Stop after this much wall-clock time, such as 30s, which makes the result depend on the
    /// machine. For a server, more than 5m continues once no fault can be removed. [default: 5m,
    /// except for a server or with --max-events]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    pub(crate) budget: Option<Duration>,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
}

/// Runs `squall shrink` and returns its exit code.
pub(crate) fn shrink(args: &ShrinkArgs, context: &Context) -> Result<u8, CommandError> {
    let signals = Signals::listen().map_err(CommandError::environment)?;
    let source = saved_runs::resolve_unshrunk(&args.target)?;
    let violation = args.selection.violation.as_ref();
    let path =
        args.out.clone().unwrap_or_else(|| shrinking::default_output_path(&source, violation));
    destination::prepare_output_path(&[Some(&path)], &[&source])?;

    let quiet = args.output.quiet;
    let limits = ShrinkLimits::new(args.max_events, args.budget);
    let result =
        shrinking::shrink_and_save(&source, violation, path, limits, &signals, quiet, context)?;

    let text = shrinking::render_text(&result, context.color.on_stdout());
    args.output.print(&text, &shrinking::to_record(&result))?;
    Ok(signals.exit_code().unwrap_or(exit::PASS))
}
