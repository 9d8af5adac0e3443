//! Arguments of `squall sweep` and its `manifest` and `merge` subcommands.

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args as ClapArgs, ValueEnum};
use squall::internal::lookup;
use squall::internal::seed::{self, Seed};
use squall_sweep::{Shard, VerifyPolicy};

use super::reports::SweepReportArgs;
use crate::args::{DetailArgs, FormatArgs, OverrideArgs, parse_duration};
use crate::input::known_failures::KnownFailureArgs;

/// The arguments that define a sweep manifest.
#[derive(Debug, ClapArgs)]
pub(crate) struct ManifestContentArgs {
    /// Scenario names (see `squall list scenarios`) or scenario files. Defaults to `swarm`, which
    /// samples every option and fault. For a server, the default also includes the basic tests.
    #[arg(value_name = "SCENARIO")]
    pub(crate) scenarios: Vec<String>,
    /// The seeds to run: a count N starting at --seed, a half-open range A..B, or @FILE with one
    /// seed per line. Defaults to 1000.
    #[arg(long, value_name = "N|A..B|@FILE")]
    pub(crate) seeds: Option<String>,
    /// The first seed: a decimal or 0x-prefixed number, a git hash, or `git` for the hash of HEAD.
    /// Defaults to a random seed, which is printed. A sharded sweep has no default.
    #[arg(long, value_parser = seed::parse, allow_negative_numbers = true)]
    pub(crate) seed: Option<Seed>,
    #[command(flatten)]
    pub(crate) overrides: OverrideArgs,
    #[command(flatten)]
    pub(crate) known_failures: KnownFailureArgs,
    /// Number of seeds per chunk. A chunk is the unit of work that is saved, resumed and assigned
    /// to a shard.
    #[arg(long, value_name = "S")]
    pub(crate) chunk: Option<u64>,
    /// Which seeds to rerun in a fresh process to check determinism: sample (1 in 100), all or
    /// none. A run whose trace is saved is rerun in any case.
    #[arg(long, value_name = "WHICH", default_value = "sample", hide_possible_values = true)]
    pub(crate) verify: VerifyPolicy,
    /// Make the workers misbehave on one seed, to test the sweep itself. HOW is abort, kill, hang,
    /// panic or differ.
    #[arg(long, value_name = "HOW:SEED", hide = true)]
    pub(crate) worker_fault: Option<String>,
}

impl ManifestContentArgs {
    /// Returns the scenarios that are run with every seed.
    pub(super) fn seeded_scenarios(&self) -> Vec<String> {
        if self.scenarios.is_empty() { vec!["swarm".to_owned()] } else { self.scenarios.clone() }
    }

    /// Returns the files that the arguments refer to.
    pub(super) fn input_files(&self) -> Vec<PathBuf> {
        let seed_file = self.seeds.as_deref().and_then(|seeds| seeds.strip_prefix('@'));
        let scenarios =
            self.seeded_scenarios().into_iter().filter_map(|name| lookup::path_of(&name));
        scenarios
            .chain(seed_file.map(PathBuf::from))
            .chain(self.known_failures.path().map(PathBuf::from))
            .collect()
    }

    /// Returns `true` if the first seed will be chosen at random because the arguments don't
    /// specify one.
    pub(super) fn has_random_seed(&self) -> bool {
        let is_count = |seeds: &str| seeds.is_empty() || seeds.parse::<u64>().is_ok();
        self.seed.is_none() && self.seeds.as_deref().is_none_or(is_count)
    }
}

/// Arguments of `squall sweep`.
#[derive(Debug, ClapArgs)]
pub(crate) struct SweepArgs {
    #[command(flatten)]
    pub(crate) what: ManifestContentArgs,
    /// Run a manifest written by `squall sweep manifest`.
    #[arg(long, value_name = "FILE")]
    #[arg(conflicts_with_all = ["scenarios", "seeds", "set", "inject_bug", "sut", "known_failures", "chunk", "worker_fault"])]
    pub(crate) manifest: Option<PathBuf>,
    /// The results directory, or `-` for stdout. Rerunning with the same directory resumes the
    /// sweep; see also --resume.
    #[arg(short, long, value_name = "DIR")]
    pub(crate) out: Option<PathBuf>,
    /// Reuse saved results even if the system under test is a separate program. Without this flag,
    /// they are discarded, because the program may load files that have changed.
    #[arg(long)]
    pub(crate) resume: bool,
    /// Number of worker processes. Doesn't affect the results. Defaults to the number of CPUs.
    #[arg(short, long, value_name = "N")]
    pub(crate) jobs: Option<usize>,
    /// End the command after this much wall-clock time, such as 3m. Seeds that are still running are
    /// abandoned, and all results are saved for resuming or merging.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    pub(crate) budget: Option<Duration>,
    /// Stop after this many distinct failure signatures. Only the first violation of a run counts.
    #[arg(long, value_name = "N")]
    pub(crate) max_fail: Option<NonZeroUsize>,
    /// Run only shard M of N, counting from 1. With `auto`, detect the shard from the environment
    /// variables of the job scheduler or CI system; `auto/N` also gives the number of shards.
    /// Requires --manifest, --seed, or a range or file of seeds.
    #[arg(long, value_name = "M/N", value_parser = shard)]
    pub(crate) shard: Option<ShardArg>,
    /// After the sweep, minimize one failure for each signature, as `squall shrink` does. If there is
    /// one, this gets the last quarter of the --budget.
    #[arg(long, conflicts_with = "worker")]
    pub(crate) shrink: bool,
    /// Run as one job of a distributed sweep: exit with 0 even if seeds fail, and leave the verdict
    /// to `squall sweep merge`.
    #[arg(long)]
    pub(crate) worker: bool,
    /// How to show progress: auto, bar, plain or none.
    #[arg(long, value_name = "HOW", default_value = "auto", hide_possible_values = true)]
    pub(crate) progress: ProgressArg,
    #[command(flatten)]
    pub(crate) reports: SweepReportArgs,
    #[command(flatten)]
    pub(crate) result: FormatArgs,
    #[command(flatten)]
    pub(crate) detail: DetailArgs,
}

/// Arguments of `squall sweep manifest`.
#[derive(Debug, ClapArgs)]
pub(crate) struct ManifestArgs {
    #[command(flatten)]
    pub(crate) what: ManifestContentArgs,
    /// Write the manifest to this file instead of stdout.
    #[arg(short, long, value_name = "FILE")]
    pub(crate) out: Option<PathBuf>,
}

/// Arguments of `squall sweep merge`.
#[derive(Debug, ClapArgs)]
pub(crate) struct MergeArgs {
    /// Result directories or files, or `-` for stdin.
    #[arg(value_name = "DIR", required = true)]
    pub(crate) from: Vec<PathBuf>,
    /// The manifest file. Defaults to manifest.json in the first directory.
    #[arg(long, value_name = "FILE")]
    pub(crate) manifest: Option<PathBuf>,
    /// Report a verdict based on the available results, even if some seeds have not been run.
    #[arg(long)]
    pub(crate) allow_partial: bool,
    #[command(flatten)]
    pub(crate) reports: SweepReportArgs,
    #[command(flatten)]
    pub(crate) result: FormatArgs,
    #[command(flatten)]
    pub(crate) detail: DetailArgs,
}

/// The value of `--shard`.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ShardArg {
    /// Detect the shard from environment variables. Holds the number of shards, if it was given.
    Auto(Option<u64>),
    /// A shard given as `M/N`.
    Explicit(Shard),
}

/// The value of `--progress`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum ProgressArg {
    /// A progress bar on a terminal, and plain lines otherwise.
    Auto,
    /// A progress bar.
    Bar,
    /// An occasional line of text, suitable for CI logs.
    Plain,
    /// No progress output.
    None,
}

fn shard(text: &str) -> Result<ShardArg, String> {
    match (text, text.strip_prefix("auto/").map(str::parse)) {
        ("auto", _) => Ok(ShardArg::Auto(None)),
        (_, Some(Ok(count))) => Ok(ShardArg::Auto(Some(count))),
        _ => Shard::parse(text).map(ShardArg::Explicit).map_err(|error| error.to_string()),
    }
}
