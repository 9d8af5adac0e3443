//! Arguments of `squall bench-detection`.

use std::path::PathBuf;

use clap::Args as ClapArgs;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use squall_sweep::benchmark::Strategy;

use crate::cli::args::{OutputArgs, SetArgs};

/// Arguments of `squall bench-detection`.
#[derive(Debug, ClapArgs)]
pub(crate) struct BenchmarkArgs {
    /// The bugs to inject (see `squall list bugs`). Defaults to all of them.
    #[arg(value_name = "FLAW")]
    pub(crate) flaws: Vec<String>,
    /// Number of independent trials per bug. Each trial uses different seeds.
    #[arg(long, value_name = "N", default_value = "1")]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=10_000))]
    pub(crate) bases: u64,
    /// Give up on a trial after this many seeds. Defaults to each bug's own limit.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    pub(crate) seeds: Option<u64>,
    /// The scenarios to run. Defaults to `swarm`, followed by the bug's dedicated scenario if
    /// `swarm` misses it.
    #[arg(long, value_name = "SCENARIO")]
    pub(crate) scenario: Vec<String>,
    /// Run the bug's dedicated scenario even if `swarm` detects it.
    #[arg(long, conflicts_with = "scenario")]
    pub(crate) both: bool,
    /// Modify every scenario in one respect, to measure the effect on detection.
    #[arg(long, value_name = "NAME", default_value = "stock", value_parser = strategies())]
    pub(crate) strategy: Strategy,
    #[command(flatten)]
    pub(crate) keys: SetArgs,
    /// Number of trials to run in parallel. Defaults to the number of CPUs.
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=256))]
    pub(crate) jobs: Option<u64>,
    /// Write the results to this file as JSON.
    #[arg(long, value_name = "FILE")]
    pub(crate) json: Option<PathBuf>,
    /// Write the results to this file as a Markdown table.
    #[arg(long, value_name = "FILE")]
    pub(crate) summary_md: Option<PathBuf>,
    /// Compare with earlier --json results, and list the bugs that have become harder to detect.
    #[arg(long, value_name = "FILE")]
    pub(crate) against: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
}

/// Returns a parser that accepts the strategy names.
fn strategies() -> impl TypedValueParser<Value = Strategy> {
    PossibleValuesParser::new(Strategy::ALL.map(Strategy::name))
        .map(|name| Strategy::named(&name).expect("clap validated the name"))
}
