//! The flags of `squall gauntlet`.

use std::path::PathBuf;

use clap::Args as ClapArgs;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use squall_sweep::gauntlet::Strategy;

use crate::cli::args::{OutputArgs, SetArgs};

/// Which flaws, how long, and what is written.
#[derive(Debug, ClapArgs)]
pub(crate) struct GauntletArgs {
    /// The flaws to plant, by id; all of `squall list flaws` if not given.
    #[arg(value_name = "FLAW")]
    pub(crate) flaws: Vec<String>,
    /// How often each flaw is searched for, each time with other seeds.
    #[arg(long, value_name = "N", default_value = "1")]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=10_000))]
    pub(crate) bases: u64,
    /// Give up a flaw after this many seeds; if not given, each flaw has its own limit.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    pub(crate) seeds: Option<u64>,
    /// Run these scenarios; if not given, `swarm`, and where it does not find the flaw, the scenario
    /// that fits the flaw.
    #[arg(long, value_name = "SCENARIO")]
    pub(crate) scenario: Vec<String>,
    /// Run the scenario that fits the flaw even if `swarm` found it.
    #[arg(long, conflicts_with = "scenario")]
    pub(crate) both: bool,
    /// Change every scenario in one way, to measure what that way finds.
    #[arg(long, value_name = "NAME", default_value = "stock", value_parser = strategies())]
    pub(crate) strategy: Strategy,
    #[command(flatten)]
    pub(crate) keys: SetArgs,
    /// How many searches run at the same time; one for each processor if not given.
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=256))]
    pub(crate) jobs: Option<u64>,
    /// Write the table as JSON.
    #[arg(long, value_name = "FILE")]
    pub(crate) json: Option<PathBuf>,
    /// Write the table as Markdown.
    #[arg(long, value_name = "FILE")]
    pub(crate) summary_md: Option<PathBuf>,
    /// Compare with a table that --json wrote, and list the flaws that are harder to find now.
    #[arg(long, value_name = "FILE")]
    pub(crate) against: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
}

/// The names of the strategies, which clap then lists and corrects.
fn strategies() -> impl TypedValueParser<Value = Strategy> {
    PossibleValuesParser::new(Strategy::ALL.map(Strategy::name))
        .map(|name| Strategy::named(&name).expect("one of them"))
}
