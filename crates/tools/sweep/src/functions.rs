//! The functions of a server that a sweep has reached.
//!
//! The manifest has the names, and each chunk has only the IDs that it has reached, so records stay
//! small and merge by their union.

use std::collections::{BTreeMap, BTreeSet};

use crate::format::format_thousands;
use crate::manifest::SweepManifest;
use crate::summary::{PackageCoverage, SweepSummary};

/// The name of the file with the [unreached functions](render_unreached_functions), in the directory
/// of a sweep's results.
pub const UNREACHED_FUNCTIONS_FILE: &str = "unreached-functions.txt";

/// Returns the coverage of each package, given the IDs of the `reached` functions.
pub(crate) fn summarize(
    manifest: &SweepManifest,
    reached: &BTreeSet<u64>,
) -> BTreeMap<String, PackageCoverage> {
    // The overloads and the generic instances of a function share its name, and count as one.
    let mut functions = BTreeMap::<_, bool>::new();
    for (package, name, id) in manifest.scenarios.iter().flat_map(|scenario| &scenario.functions) {
        *functions.entry((package, name)).or_default() |= reached.contains(id);
    }

    let mut packages = BTreeMap::<_, PackageCoverage>::new();
    for ((package, name), is_reached) in functions {
        let coverage = packages.entry(package.clone()).or_default();
        if is_reached {
            coverage.reached += 1;
        } else {
            coverage.unreached.push(name.clone());
        }
    }
    packages
}

fn format_share(reached: u64, unreached: usize) -> String {
    let total = reached + unreached as u64;
    let percent = 100 * reached / total.max(1);
    format!("{percent}% ({} of {})", format_thousands(reached), format_thousands(total))
}

/// Describes the overall coverage, if it was measured.
pub(crate) fn describe(summary: &SweepSummary) -> Option<String> {
    if summary.functions.is_empty() {
        return None;
    }
    let reached = summary.functions.values().map(|package| package.reached).sum();
    let unreached = summary.functions.values().map(|package| package.unreached.len()).sum();
    let share = format_share(reached, unreached);
    Some(format!("functions reached: {share}; see {UNREACHED_FUNCTIONS_FILE} in the results"))
}

/// Renders the share of the functions that a sweep has reached in each package, followed by the names
/// of the others.
#[must_use]
pub fn render_unreached_functions(summary: &SweepSummary) -> String {
    let mut text = String::from("Functions reached:\n");
    for (name, package) in &summary.functions {
        text +=
            &format!("{:>22}  {name}\n", format_share(package.reached, package.unreached.len()));
    }

    text += "\nNever reached:\n";
    for name in summary.functions.values().flat_map(|package| &package.unreached) {
        text += &format!("{name}\n");
    }
    text
}
