//! The flags of `squall sweep`, `plan`, `merge` and `status`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args as ClapArgs, ValueEnum};
use squall_sweep::{Shard, Verify};

use super::reports::ReportArgs;
use crate::cli::args::{FormatArgs, OverrideArgs, TimeoutArgs, duration};
use crate::cli::seed::{self, Seed};

/// The content of a plan: which seeds of which scenarios.
#[derive(Debug, ClapArgs)]
pub(crate) struct PlanContentArgs {
    /// Scenario files, or names of scenarios in ./scenarios, in ./scenarios/known or built in.
    #[arg(value_name = "SCENARIO")]
    pub(crate) scenarios: Vec<String>,
    /// The seeds to run: N of them from --seed on (default 1000), A..B, or @FILE with one on each line.
    #[arg(long, value_name = "N|A..B|@FILE", conflicts_with = "number")]
    pub(crate) seeds: Option<String>,
    /// The same as --seeds N.
    #[arg(short, long = "number", value_name = "N", visible_alias = "n")]
    pub(crate) number: Option<u64>,
    /// The first seed: a number, 0x..., a git hash, or `git` for HEAD; random if not given, and
    /// always printed.
    #[arg(long, value_parser = seed::parse, allow_negative_numbers = true)]
    pub(crate) seed: Option<Seed>,
    #[command(flatten)]
    pub(crate) overrides: OverrideArgs,
    /// How many seeds are in a chunk. Chunks are stored, resumed and shared as a whole.
    #[arg(long, value_name = "S")]
    pub(crate) chunk: Option<u64>,
    /// Which passing seeds run again in a fresh process: sample (1 of 100), all or none.
    #[arg(long, value_name = "WHICH", default_value = "sample", hide_possible_values = true)]
    pub(crate) verify: VerifyArg,
    /// The scenario that must fail, instead of the one that is built in.
    #[arg(long, value_name = "SCENARIO", hide = true)]
    pub(crate) canary: Option<String>,
    /// Plants a mistake in the workers: abort, kill, hang, panic or differ, and the seed.
    #[arg(long, value_name = "HOW:SEED", hide = true)]
    pub(crate) worker_fault: Option<String>,
}

/// As [`Verify`].
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum VerifyArg {
    /// One of a hundred.
    Sample,
    /// Every one.
    All,
    /// None.
    None,
}

impl From<VerifyArg> for Verify {
    fn from(verify: VerifyArg) -> Self {
        match verify {
            VerifyArg::Sample => Verify::Sample,
            VerifyArg::All => Verify::All,
            VerifyArg::None => Verify::None,
        }
    }
}

/// Many seeds of some scenarios.
#[derive(Debug, ClapArgs)]
pub(crate) struct SweepArgs {
    #[command(flatten)]
    pub(crate) what: PlanContentArgs,
    /// Run the sweep that this file of `squall plan` describes.
    #[arg(long, value_name = "FILE")]
    #[arg(conflicts_with_all = ["scenarios", "seeds", "number", "set", "flaw", "sut", "chunk", "canary", "worker_fault"])]
    pub(crate) plan: Option<PathBuf>,
    /// The directory of the results, which the next sweep resumes; `-` prints them instead.
    #[arg(long, value_name = "DIR")]
    pub(crate) out: Option<PathBuf>,
    /// How many seeds run at the same time; this changes no result. Default: the number of
    /// processors.
    #[arg(short, long, value_name = "N")]
    pub(crate) jobs: Option<usize>,
    /// Start no new chunk after this time, such as 3m.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    pub(crate) budget: Option<Duration>,
    /// End a seed after this much real time, and report it as sut/hung. This is for a node that
    /// never answers; a run that loops ends by itself (limits.steps-max).
    #[arg(long, value_name = "DURATION", value_parser = duration, default_value = "10m")]
    pub(crate) wall_limit: Duration,
    /// Stop after this many signatures; 0 for never. Default: 10, and never with --plan or
    /// --worker.
    #[arg(long, value_name = "N")]
    pub(crate) max_fail: Option<u64>,
    /// Stop after the first signature; short for --max-fail 1.
    #[arg(short = 'x', conflicts_with = "max_fail")]
    pub(crate) exit_first: bool,
    /// Run one of N shards: M/N, from 1/N to N/N; with `auto`, the environment of the cluster or CI
    /// system says which.
    #[arg(long, value_name = "M/N|auto", value_parser = shard, conflicts_with = "shard_index")]
    pub(crate) shard: Option<ShardArg>,
    /// The index of the shard, from 0.
    #[arg(long, value_name = "I", requires = "shards")]
    pub(crate) shard_index: Option<u64>,
    /// The number of shards.
    #[arg(long, value_name = "N")]
    pub(crate) shards: Option<u64>,
    /// Print the seeds that this shard would run, one on each line, and run nothing. --seeds @FILE reads
    /// them.
    #[arg(long, conflicts_with_all = ["worker", "shrink"])]
    pub(crate) list_seeds: bool,
    /// Shrink the best run of each signature when the sweep is over: see `squall shrink`.
    #[arg(long, conflicts_with = "worker")]
    pub(crate) shrink: bool,
    /// This is one of many workers: end with 0 even if a seed fails, and let `squall merge` judge.
    #[arg(long)]
    pub(crate) worker: bool,
    /// What to do if there is nothing to run: fail (exit 4), warn or pass.
    #[arg(long, value_name = "HOW", default_value = "fail", hide_possible_values = true)]
    pub(crate) no_seeds: NoSeeds,
    /// How progress is shown: auto, bar, plain or none.
    #[arg(long, value_name = "HOW", default_value = "auto", hide_possible_values = true)]
    pub(crate) progress: ProgressArg,
    #[command(flatten)]
    pub(crate) reports: ReportArgs,
    #[command(flatten)]
    pub(crate) result: FormatArgs,
    #[command(flatten)]
    timeout: TimeoutArgs,
}

impl SweepArgs {
    /// After how many signatures the sweep stops; 0 for never.
    pub(super) fn signatures_max(&self) -> u64 {
        let is_one_of_many = self.worker || self.plan.is_some();
        let default = if is_one_of_many { 0 } else { 10 };
        if self.exit_first { 1 } else { self.max_fail.unwrap_or(default) }
    }
}

/// A plan for several machines.
#[derive(Debug, ClapArgs)]
pub(crate) struct PlanArgs {
    #[command(flatten)]
    pub(crate) what: PlanContentArgs,
    /// The file to write; stdout if not given.
    #[arg(long, value_name = "FILE")]
    pub(crate) out: Option<PathBuf>,
}

/// Results to sum up.
#[derive(Debug, ClapArgs)]
pub(crate) struct MergeArgs {
    /// Directories or files with results; `-` for stdin.
    #[arg(value_name = "DIR", required = true)]
    pub(crate) from: Vec<PathBuf>,
    /// The plan; if not given, the one in the first directory.
    #[arg(long, value_name = "FILE")]
    pub(crate) plan: Option<PathBuf>,
    /// Judge the results that are there, even if chunks are missing.
    #[arg(long)]
    pub(crate) allow_partial: bool,
    /// What to do if there was nothing to run: fail (exit 4), warn or pass.
    #[arg(long, value_name = "HOW", default_value = "fail", hide_possible_values = true)]
    pub(crate) no_seeds: NoSeeds,
    #[command(flatten)]
    pub(crate) reports: ReportArgs,
    #[command(flatten)]
    pub(crate) result: FormatArgs,
}

/// Sweeps that may still run.
#[derive(Debug, ClapArgs)]
pub(crate) struct StatusArgs {
    /// Directories with results; all in .squall/sweeps if none is given.
    #[arg(value_name = "DIR")]
    pub(crate) from: Vec<PathBuf>,
    /// The plan; if not given, the one in the first directory.
    #[arg(long, value_name = "FILE", requires = "from")]
    pub(crate) plan: Option<PathBuf>,
}

/// Which shard.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ShardArg {
    /// As the environment says.
    Auto,
    /// This one.
    Explicit(Shard),
}

/// How a sweep without seeds ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum NoSeeds {
    /// With exit code 4.
    Fail,
    /// With a warning.
    Warn,
    /// As if all had passed.
    Pass,
}

/// How progress is shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum ProgressArg {
    /// A bar on a terminal, else plain.
    Auto,
    /// A bar.
    Bar,
    /// A line from time to time.
    Plain,
    /// Not at all.
    None,
}

fn shard(text: &str) -> Result<ShardArg, String> {
    match text {
        "auto" => Ok(ShardArg::Auto),
        _ => Shard::parse(text).map(ShardArg::Explicit),
    }
}
