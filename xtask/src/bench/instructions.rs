//! The instructions and cache misses of an operation, which don't depend on the machine's load.

use std::fmt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use xshell::{Shell, cmd};

use super::{Load, squall_operations};
use crate::repo;

/// The load whose operations are counted.
pub(super) const LOAD: Load = Load::light(3);

/// The growth of a count at which the comparison with an earlier commit fails, in percent.
const MAX_GROWTH_PERCENT: u64 = 3;

#[derive(Debug, clap::Args)]
pub(crate) struct Instructions {
    /// Also build the commit that was the latest at this time, such as `yesterday`, and fail if a
    /// count has grown by 3 % since
    #[arg(long, value_name = "DATE")]
    since: Option<String>,
}

impl Instructions {
    pub(super) fn run(self, sh: &Shell) -> Result<()> {
        repo::require(sh, "valgrind")?;
        let earlier = self.since.map(|date| build_earlier(sh, &date)).transpose()?.flatten();
        let squall = super::prepare(sh)?;
        let now = count_squall(sh, &squall)?;
        println!("{now}");

        let Some(earlier) = earlier else { return Ok(()) };
        let before = count_squall(sh, &earlier)?;
        println!("before: {before}");
        ensure!(!now.has_grown_from(before), "a count has grown by {MAX_GROWTH_PERCENT} % or more");
        Ok(())
    }
}

/// Builds `squall` as it was at `date`, with today's compiler. Returns `None` if nothing has changed since.
fn build_earlier(sh: &Shell, date: &str) -> Result<Option<PathBuf>> {
    let commit = cmd!(sh, "git rev-list -1 --first-parent --before={date} HEAD").read()?;
    ensure!(!commit.is_empty(), "there is no commit before `{date}`; fetch the whole history");
    if commit == cmd!(sh, "git rev-parse HEAD").read()? {
        return Ok(None);
    }

    let dir = repo::scratch(sh, "bench-earlier")?;
    cmd!(sh, "git archive --output={dir}/source.tar {commit}").run()?;
    let _inside = sh.push_dir(&dir);
    cmd!(sh, "tar -xf source.tar").run()?;
    cmd!(sh, "cargo build --release --package squall-cli --bin squall --target-dir target")
        .run()?;
    Ok(Some(dir.join("target/release/squall")))
}

/// The cost of one operation.
#[derive(Clone, Copy)]
pub(super) struct Counts {
    instructions: u64,
    /// The misses in an instruction cache of 32 KB.
    misses: u64,
}

impl Counts {
    fn has_grown_from(self, before: Counts) -> bool {
        let has_grown = |now, before| now * 100 >= before * (100 + MAX_GROWTH_PERCENT);
        has_grown(self.instructions, before.instructions) || has_grown(self.misses, before.misses)
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Counts { instructions, misses } = self;
        write!(f, "{instructions} instructions and {misses} instruction cache misses per operation")
    }
}

pub(super) fn count_squall(sh: &Shell, squall: &Path) -> Result<Counts> {
    let arguments = LOAD.squall_arguments(sh, 1)?;
    let operations = super::run_copies(sh, 1, (squall, &arguments), squall_operations)?;

    // `run` starts itself again under a supervisor, which doesn't work within valgrind.
    let arguments = ["__hash", "load.toml", "--seeds", "1..2"].map(str::to_owned);
    count(sh, squall, &arguments, |_| Ok(operations))
}

/// Runs a program under cachegrind. `operations` finds the number of operations in its output.
pub(super) fn count(
    sh: &Shell,
    program: &Path,
    arguments: &[String],
    operations: impl Fn(&str) -> Result<u64>,
) -> Result<Counts> {
    let caches = ["--I1=32768,8,64", "--D1=32768,8,64", "--LL=524288,8,64"];
    let cachegrind = cmd!(sh, "valgrind --tool=cachegrind --cache-sim=yes {caches...}");
    let run = cachegrind.arg("--cachegrind-out-file=counts").arg(program).args(arguments);
    let operations = operations(&run.ignore_stderr().read()?)?;

    // The summary begins with the instructions and their misses in the first-level cache.
    let counts = sh.read_file("counts")?;
    let summary = counts.lines().find_map(|line| line.strip_prefix("summary: "));
    let mut totals = summary.context("cachegrind wrote no summary")?.split(' ');
    let mut next = || -> Result<u64> {
        Ok(totals.next().context("the summary is too short")?.parse::<u64>()? / operations)
    };
    Ok(Counts { instructions: next()?, misses: next()? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn growth_of_either_count_by_three_percent_is_noticed() {
        let before = Counts { instructions: 1000, misses: 100 };
        assert!(!Counts { instructions: 1029, misses: 102 }.has_grown_from(before));
        assert!(Counts { instructions: 1030, misses: 90 }.has_grown_from(before));
        assert!(Counts { instructions: 900, misses: 103 }.has_grown_from(before));
    }
}
