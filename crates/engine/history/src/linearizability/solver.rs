//! Checks a single key for linearizability by combining the zone test with the frontier and
//! depth-first searches.
//!
//! The zone test runs first. If it can't decide, the two searches take turns, because each is fast
//! on histories on which the other takes exponential time. The frontier search copes well with many
//! concurrent clients, and the depth-first search with many unknown outcomes on a few values.
//!
//! The frontier search goes first, and keeps running alone as long as it makes steady progress.
//! When the second half of its turn covers less than half as many events as the first half, the
//! depth-first search gets a turn of the same length. Turns double in length, so while the searches
//! alternate, the total work stays within a small factor (about four) of what the faster one needs
//! alone. A search that runs out of memory or slots drops out, and the other continues.

use super::depth_first::DepthFirstSearch;
use super::frontier::FrontierSearch;
use super::limits::{Bounds, Progress, Quota, SearchMethod, SearchResult};
use super::model::KeyModel;
use super::zones::{self, KeyDecision};
use crate::Operation;

/// The quota for a search's first turn, in search states. `FIRST_TURN_PER_ENDPOINT` is added for
/// each invocation and return.
const FIRST_TURN: u64 = 50_000;
const FIRST_TURN_PER_ENDPOINT: u64 = 128;

/// Alternates between the frontier and depth-first searches, as far as `method` enables them, and
/// charges their work to `quota`.
fn search(
    model: &KeyModel,
    quota: &mut Quota,
    method: SearchMethod,
    progress: &mut Progress<'_>,
) -> SearchResult {
    if !progress(0, model.endpoints.len() as u64) {
        return SearchResult::Cancelled;
    }

    let mut frontier = method.has_frontier().then(|| FrontierSearch::new(model));
    let mut depth: Option<DepthFirstSearch<'_>> = None;
    let mut depth_enabled = method.has_depth();
    let mut turn = FIRST_TURN + FIRST_TURN_PER_ENDPOINT * model.endpoints.len() as u64;
    while quota.search_states > 0 {
        // Give the frontier search a turn, with the memory that the other search leaves it.
        let mut is_steady = false;
        if let Some(search) = &mut frontier {
            let bytes =
                quota.bytes.saturating_sub(depth.as_ref().map_or(0, DepthFirstSearch::bytes));
            match take_turn(search, Bounds { cost: turn, bytes }, quota, progress) {
                Ok(steady) => is_steady = steady,
                Err(SearchResult::OutOfSlots | SearchResult::OutOfMemory) => frontier = None,
                Err(result) => return result,
            }
        }

        // If the frontier search is slowing down or absent, give the depth-first search a turn.
        if depth_enabled && !is_steady {
            let frontier_bytes = frontier.as_ref().map_or(0, FrontierSearch::bytes);
            let search = depth.get_or_insert_with(|| DepthFirstSearch::new(model));
            let bytes = quota.bytes.saturating_sub(frontier_bytes);
            let bounds = Bounds { cost: turn.min(quota.search_states), bytes };
            let result = search.run(bounds, progress);
            quota.spend(search.cost());
            match result {
                Some(SearchResult::OutOfMemory) => {
                    depth = None;
                    depth_enabled = false;
                }
                Some(result) => return result,
                None => {}
            }
        }

        // Continue with longer turns, unless both searches have dropped out.
        if frontier.is_none() && !depth_enabled {
            return SearchResult::OutOfMemory;
        }
        turn = turn.saturating_mul(2);
    }
    SearchResult::OutOfStates
}

/// Runs the frontier search for one turn. Returns whether its progress was steady, meaning that the
/// second half of the turn covered at least half as many endpoints as the first.
///
/// # Errors
///
/// Returns the search's result if it finished or gave up during the turn.
fn take_turn(
    search: &mut FrontierSearch<'_>,
    turn: Bounds,
    quota: &mut Quota,
    progress: &mut Progress<'_>,
) -> Result<bool, SearchResult> {
    let mut processed = [0; 2];
    for processed in &mut processed {
        let before = search.processed_count();
        let bounds = Bounds { cost: (turn.cost / 2).min(quota.search_states), ..turn };
        let result = search.run(bounds, progress);
        quota.spend(search.cost());
        if let Some(result) = result {
            return Err(result);
        }
        *processed = search.processed_count() - before;
    }
    Ok(processed[1] * 2 >= processed[0])
}

/// Checks one key for linearizability. Uses the zone test if possible, and falls back to the
/// frontier and depth-first searches.
pub(super) fn decide_model(
    model: &KeyModel,
    quota: &mut Quota,
    method: SearchMethod,
    progress: &mut Progress<'_>,
) -> SearchResult {
    let by_zones = if method.has_zones() { zones::of_model(model) } else { KeyDecision::Undecided };
    match by_zones {
        KeyDecision::Yes => SearchResult::Yes,
        KeyDecision::No(..) => SearchResult::No,
        KeyDecision::Undecided => search(model, quota, method, progress),
    }
}

/// Checks the operations on one key, cut off at `horizon`, within `quota`.
pub(super) fn decide_prefix(
    initial: Option<&[u8]>,
    operations: &[&Operation],
    horizon: u64,
    mut quota: Quota,
    progress: &mut Progress<'_>,
) -> SearchResult {
    match zones::of_key(initial, operations, horizon) {
        KeyDecision::Yes => SearchResult::Yes,
        KeyDecision::No(..) => SearchResult::No,
        KeyDecision::Undecided => {
            let model = KeyModel::new(initial, operations, horizon);
            decide_model(&model, &mut quota, SearchMethod::All, progress)
        }
    }
}
