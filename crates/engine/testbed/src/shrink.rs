//! Minimization of failing runs.
//!
//! A failing run typically has dozens of faults and thousands of operations, of which only a few
//! matter. The shrinker repeatedly proposes a simpler [`Candidate`] and runs it. The candidate
//! replaces the current best run only if it fails with the same signature and is not significantly
//! longer, so the best run is a valid reproduction at all times.
//!
//! This works because randomness is keyed by purpose: every link, disk, client and fault has its
//! own stream. Removing one fault leaves all other random choices unchanged, so most candidates
//! behave like the run they were derived from.
//!
//! # Passes
//!
//! The first passes cut the run down to a size at which reruns are cheap:
//!
//! 1. Try other seeds of the scenario, which may fail much earlier.
//! 2. Pin each fault to the node that it hit, because "the leader" can be a different node once
//!    other faults are gone.
//! 3. Sample short runs that contain only a few of the faults.
//! 4. Remove faults by delta debugging.
//! 5. Thin out the random workload, then replace it with the explicit list of its operations.
//!
//! The following passes repeat until the run stops getting smaller:
//!
//! 6. Remove operations and faults by delta debugging.
//! 7. Reset options to their defaults, and remove nodes and clients.
//! 8. Shorten faults, and move everything as early as possible.
//! 9. If nothing else helps, remove one entry and jitter the timing of the rest.
//!
//! Finally, the shrinker measures how far the start and duration of each fault can vary, which
//! tells the reader which details matter.
//!
//! Delta debugging (Zeller and Hildebrandt, *Simplifying and Isolating Failure-Inducing Input*,
//! 2002) removes chunks of decreasing size. If a failure needs only `b` out of the faults
//! `a b c d`, removing all four loses it, removing `c d` keeps it, and removing `a` then leaves
//! `b`. The result is a local minimum: no single entry can be removed, but a smaller run may exist.
//!
//! # Other failures
//!
//! A candidate that fails with a different signature may have found a different bug. It is never
//! adopted, but is returned in [`ShrinkResult::other_failures`]. As the one exception, a generic
//! `not-linearizable` failure may turn into a named anomaly such as a stale read, which is easier
//! to understand.
//!
//! The shrinker is deterministic and reads no clock. The caller runs the candidates and decides
//! when to stop.

mod candidate;
mod cluster;
mod ddmin;
mod jitter;
pub(crate) mod operations;
mod pin;
mod resample;
mod search;
mod seeds;
mod sensitivity;
mod settings;
mod times;

use squall_scenario::Plan;
use squall_trace::Event;

use crate::RunReport;

pub use candidate::{Candidate, RunSize};
pub use search::ShrinkProgress;

use search::Search;

/// A callback that runs a plan and passes every event to the given observer.
pub type RunFn<'a> = dyn FnMut(&Plan, &mut dyn FnMut(&Event)) -> RunReport + 'a;

/// The result of [`shrink`].
#[derive(Clone, Debug)]
pub struct ShrinkResult {
    /// The smallest failing run that was found. It stops at the violation if that can be detected
    /// during the run.
    pub best: Candidate,
    /// The failure signature of `best`. It equals the original one, unless a generic
    /// linearizability failure became a named anomaly.
    pub signature: String,
    /// The size of the run before and after shrinking.
    pub size: [RunSize; 2],
    /// Sentences that describe how far fault timings and the seed can vary without losing the
    /// failure.
    pub ranges: Vec<String>,
    /// The first candidate found for each other failure signature.
    pub other_failures: Vec<(String, Candidate)>,
    /// The number of runs performed.
    pub runs: u64,
    /// Whether all passes ran to completion. If `false`, the progress callback stopped the search
    /// early.
    pub is_minimal: bool,
}

/// Minimizes a plan that fails with `signature`.
///
/// The progress callback is called after each candidate. Return `false` from it to stop and get the
/// smallest run found so far.
///
/// # Errors
///
/// If the plan doesn't fail with `signature`, returns its actual signature or the name of its
/// verdict.
pub fn shrink(
    plan: &Plan,
    signature: &str,
    run: &mut RunFn<'_>,
    on_progress: &mut dyn FnMut(&ShrinkProgress<'_>) -> bool,
) -> Result<ShrinkResult, String> {
    let mut search = Search::new(Candidate::from_plan(plan), signature, run, on_progress)?;
    let before = search.size();
    seeds::other_schedules(&mut search, plan);
    pin::pin(&mut search);
    resample::short_runs(&mut search);
    ddmin::faults(&mut search);
    // Sample again, now that the remaining faults are more likely to be relevant.
    resample::short_runs(&mut search);
    settings::try_aggressive_values(&mut search);
    operations::thin_out(&mut search);
    seeds::other_seeds(&mut search);
    times::shorten(&mut search);
    operations::script_workload(&mut search);
    loop {
        let before = search.size();
        ddmin::operations(&mut search);
        settings::simplify(&mut search);
        cluster::fewer_nodes(&mut search);
        cluster::fewer_clients(&mut search);
        ddmin::faults(&mut search);
        operations::rename(&mut search);
        times::shorten(&mut search);
        seeds::other_seeds(&mut search);
        if search.is_stopped() || search.size().weight() >= before.weight() {
            let before = search.size().weight();
            jitter::remove(&mut search);
            if search.size().weight() >= before {
                break;
            }
        }
    }
    // The last changes may have made further faults or operations redundant.
    search.clear_rejected();
    let mut last = None;
    while last != Some(search.size()) && !search.is_stopped() {
        last = Some(search.size());
        ddmin::faults(&mut search);
        ddmin::operations(&mut search);
    }
    operations::sort(&mut search);
    let is_minimal = !search.is_stopped();
    let ranges = sensitivity::ranges(&mut search);
    Ok(search.finish(before, ranges, is_minimal))
}
