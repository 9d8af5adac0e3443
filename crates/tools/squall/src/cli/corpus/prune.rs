//! The `squall corpus prune` command, which finds redundant cases.
//!
//! Cases are grouped by scenario, expected verdict and signature. The shortest few of each group
//! are retained, because they run fastest and are easiest to read. More than one is retained
//! because different bugs can share a signature. Golden traces are never pruned, and nothing is
//! deleted without `--yes`.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use clap::Args as ClapArgs;
use squall_scenario::Case;

use super::cases;
use crate::cli::output::{self, Color, CommandError, Style};
use crate::cli::{exit, format};

/// Arguments of `squall corpus prune`.
#[derive(Debug, ClapArgs)]
pub(crate) struct CorpusPruneArgs {
    /// Number of cases to keep for each combination of scenario, expected verdict and signature.
    #[arg(long, value_name = "N", default_value = "4")]
    pub(crate) keep: usize,
    /// Delete the redundant cases instead of only listing them.
    #[arg(long)]
    pub(crate) yes: bool,
}

/// Lists the redundant cases, and deletes them if `--yes` was given.
pub(crate) fn prune(
    args: &CorpusPruneArgs,
    directory: &Path,
    color: Color,
) -> Result<u8, CommandError> {
    let cases = cases(directory, color)?;
    let drop = redundant_cases(&cases, args.keep);
    let word = if args.yes { "removed" } else { "surplus" };
    let label = output::label(word, Style::Warning, color.on_stdout());
    for path in &drop {
        if args.yes {
            fs::remove_file(path).map_err(|error| {
                CommandError::environment(format!("cannot remove {}: {error}", path.display()))
            })?;
        }
        output::print_result(&format!("{label}  {}\n", path.display()))?;
    }
    let kept = format::count((cases.len() - drop.len()) as u64, "case", "cases");
    let hint = if drop.is_empty() || args.yes { "" } else { "; pass --yes to delete them" };
    output::print_result(&format!(
        "{}  {kept} to keep, {} redundant{hint}\n",
        output::label("corpus", Style::Plain, color.on_stdout()),
        drop.len(),
    ))?;
    Ok(exit::PASS)
}

/// Returns the paths of all cases except the `keep` shortest of each group.
fn redundant_cases(cases: &[(PathBuf, Case)], keep: usize) -> Vec<&PathBuf> {
    let mut kinds: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (path, case) in cases {
        let expect = &case.expect;
        let kind = (&case.scenario.name, expect.name(), expect.signature());
        // A case without a recording was written by hand, so sort it first.
        let events = case.recorded.as_ref().map_or(0, |recorded| recorded.events);
        kinds.entry(kind).or_default().push((events, path));
    }
    let mut drop = Vec::new();
    for alike in kinds.values_mut() {
        alike.sort_unstable();
        drop.extend(alike.iter().skip(keep).map(|(_, path)| *path));
    }
    drop.sort_unstable();
    drop
}
