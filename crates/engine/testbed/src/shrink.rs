//! What of a failing run does the failure need?
//!
//! A run is made smaller step by step. Each step proposes a *candidate*: the same scenario without
//! one fault, with fewer nodes, with an option at its default. The candidate is run, and it is kept
//! only if it fails with the same signature. A candidate that fails in another way is a failure of
//! its own: it is handed back as *slipped*. Only a history that shows no anomaly with a name may become
//! one that does.
//!
//! The steps, in this order, and again until none of them helps:
//!
//! 1. [`seeds`]: a long run gives way to a shorter one of another seed.
//! 2. [`pins`]: a fault that struck "the leader" names the node that it struck, so that it strikes
//!    the same one when something else is gone.
//! 3. [`small`]: short runs are drawn with a few of its faults.
//! 4. [`lists`]: faults are removed, halves first (*Zeller and Hildebrandt 2002, ddmin*).
//! 5. [`operations`]: clients do less; then what they did is written down, operation by operation, and takes the place of
//!    the drawn workload; then operations are removed like faults.
//! 6. [`settings`]: options get their defaults, or values with which it fails sooner.
//! 7. [`cluster`]: fewer nodes and clients.
//! 8. [`times`]: faults get shorter, and everything happens as early as it can.
//!
//! Then [`jolt`] removes what only fits by chance, and the steps are repeated. At the end [`ranges`] asks
//! what may vary.
//!
//! All chance is keyed ([`squall_sim::Chance`]), so most candidates go the same way as the run before them.
//! That makes shrinking cheap.
//!
//! **Not done here:** clocks and processes. The caller runs candidates, and says when to stop.

mod candidate;
mod cluster;
mod jolt;
mod lists;
pub(crate) mod operations;
mod pins;
mod ranges;
mod search;
mod seeds;
mod settings;
mod small;
mod times;

use squall_scenario::Plan;
use squall_trace::Event;

use crate::Report;

pub use candidate::{Candidate, Size};
pub use search::Progress;

use search::Search;

/// Runs a plan and shows every event to the observer.
pub type Run<'a> = dyn FnMut(&Plan, &mut dyn FnMut(&Event)) -> Report + 'a;

/// What is left of a failing run.
#[derive(Clone, Debug)]
pub struct Shrunk {
    /// The smallest run that was found. It ends at the violation if the failure shows before the
    /// end of the run.
    pub best: Candidate,
    /// How it fails: as the run did, unless that failure had no name and this one has.
    pub signature: String,
    /// How large the run was, and how large it is.
    pub size: [Size; 2],
    /// What may vary, a sentence each: other values that fail with the same signature.
    pub ranges: Vec<String>,
    /// Runs that failed with another signature: the first of each.
    pub slipped: Vec<(String, Candidate)>,
    /// Candidates that were run.
    pub runs: u64,
    /// Whether every step was tried: nothing more can be removed alone. Otherwise the caller
    /// stopped it.
    pub is_minimal: bool,
}

/// Shrinks the failing run of a plan. `go_on` is called after each candidate; false ends the search, and the
/// smallest run so far is the result.
///
/// # Errors
///
/// If the run does not fail with this signature: how it ends.
pub fn shrink(
    plan: &Plan,
    signature: &str,
    run: &mut Run<'_>,
    go_on: &mut dyn FnMut(&Progress<'_>) -> bool,
) -> Result<Shrunk, String> {
    let mut search = Search::new(Candidate::of(plan), signature, run, go_on)?;
    let before = search.size();
    seeds::earliest(&mut search, plan);
    pins::pin(&mut search);
    small::runs(&mut search);
    lists::faults(&mut search);
    // Now there are fewer faults to choose from.
    small::runs(&mut search);
    settings::hurry(&mut search);
    operations::thin_out(&mut search);
    seeds::sooner(&mut search);
    times::shorten(&mut search);
    operations::write_down(&mut search);
    loop {
        let before = search.size();
        lists::operations(&mut search);
        settings::simplify(&mut search);
        cluster::fewer_nodes(&mut search);
        cluster::fewer_clients(&mut search);
        lists::faults(&mut search);
        operations::rename(&mut search);
        times::shorten(&mut search);
        seeds::sooner(&mut search);
        if search.is_stopped() || search.size().weight() >= before.weight() {
            let before = search.size().weight();
            jolt::remove(&mut search);
            if search.size().weight() >= before {
                break;
            }
        }
    }
    // What was changed last may have made a fault or an operation superfluous.
    search.forget();
    let mut last = None;
    while last != Some(search.size()) && !search.is_stopped() {
        last = Some(search.size());
        lists::faults(&mut search);
        lists::operations(&mut search);
    }
    operations::sort(&mut search);
    let is_minimal = !search.is_stopped();
    let ranges = ranges::ranges(&mut search);
    Ok(search.finish(before, ranges, is_minimal))
}
