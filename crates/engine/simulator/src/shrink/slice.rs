//! A guess at the failure of a server: a *slice* of its run.
//!
//! A run of a server takes seconds, and any change reorders its threads. Removing one piece at a
//! time is therefore both too slow and a matter of luck. A slice starts from the other end. It has
//! only the violation's own operations and the faults around them, just after the cluster has formed.
//!
//! The trace doesn't tell which faults and details matter, so each [`Recipe`] makes different
//! choices, and each guess has a new seed. A guess that fails is then run with further seeds. The
//! search prefers a slice that fails for many seeds to a slightly smaller one, because only such a
//! case survives a rebuild. For the same reason, the passes that follow must keep it that reliable.

mod failed_run;
mod recipe;

use squall_environment::{KeyedRng, RngStream, StreamKey};

use super::{Reproduction, Search, ShrinkCandidate, ddmin};
pub(super) use failed_run::FailedRun;
use recipe::Recipe;

/// The number of failures that end a [`Sample`].
const SAMPLE_FAILURES: u64 = 4;

/// The most passes that a slice may have in its sample and still count as repeatable.
const MAX_PASSES: u64 = 8;

/// The most passes in the sample of a slice that is good enough to end the guessing.
const GOOD_PASSES: u64 = 3;

/// The results of running a candidate with several seeds.
#[derive(Default)]
struct Sample {
    failures: Vec<Reproduction>,
    passes: u64,
}

impl Sample {
    fn is_complete(&self) -> bool {
        self.failures.len() as u64 >= SAMPLE_FAILURES
    }

    /// Runs `candidate` with new seeds until the sample is complete, or has more than `max_passes`.
    fn extend(
        &mut self,
        search: &mut Search<'_>,
        candidate: &ShrinkCandidate,
        max_passes: u64,
        rng: &mut RngStream,
    ) {
        while !self.is_complete() && self.passes <= max_passes && !search.is_stopped {
            match run(search, ShrinkCandidate { seed: new_seed(rng), ..candidate.clone() }) {
                Some(failure) => self.failures.push(failure),
                None => self.passes += 1,
            }
        }
    }
}

/// A slice that has failed, with the results of other seeds.
struct Hit {
    recipe: Recipe,
    run: Reproduction,
    others: Sample,
}

impl Hit {
    /// Returns the size of the slice, multiplied by the number of seeds that it takes to fail.
    fn cost(&self) -> u64 {
        // Without this constant, one fault more would outweigh half of the failure rate.
        const BASE_WEIGHT: u64 = 500;

        let size = super::RunSize { events: BASE_WEIGHT, ..self.run.size };
        let failures = self.others.failures.len() as u64 + 1;
        size.weight() * (failures + self.others.passes) / failures
    }
}

/// The test that a simplification of a repeatable slice must pass.
pub(super) struct ReliabilityTest {
    max_passes: u64,
    rng: RngStream,
}

impl ReliabilityTest {
    /// Returns the smallest failing run of `candidate`, if it fails about as often as the slice did.
    pub(super) fn run(
        &mut self,
        search: &mut Search<'_>,
        candidate: ShrinkCandidate,
    ) -> Option<Reproduction> {
        // A change that doesn't affect the run needs no other seeds. But the options of the disk and
        // the network are probabilities, which may matter only for those.
        let [old, new] = [&search.best.candidate, &candidate].map(|run| &run.scenario);
        let has_same_odds = (old.disk, old.net) == (new.disk, new.net);
        let has_same_script =
            (&old.faults, &old.workload.script) == (&new.faults, &new.workload.script);
        if has_same_odds
            && has_same_script
            && let Some(rerun) = run(search, candidate.clone())
            && rerun.hash == search.best.hash
        {
            return Some(rerun);
        }

        let mut sample = Sample::default();
        sample.extend(search, &candidate, self.max_passes, &mut self.rng);
        if !sample.is_complete() {
            return None;
        }

        // Without a scripted read, the final reads find the same failure, but they take longer.
        let unscripted = |run: &Reproduction| {
            run.size.operations.saturating_sub(run.candidate.scenario.workload.script.len() as u64)
        };
        let limit =
            if search.may_have_any_size(&candidate) { u64::MAX } else { unscripted(&search.best) };
        let failures = sample.failures.into_iter().filter(|run| unscripted(run) <= limit);
        failures.min_by_key(|run| run.size.weight())
    }
}

/// Looks for a slice of `failed` that fails too, and makes it the best run.
///
/// Returns `true` if the slice fails with other seeds as well. It has then been simplified, and any
/// further pass would only trade its reliability for a few events.
pub(super) fn shrink(search: &mut Search<'_>, failed: &FailedRun) -> bool {
    search.pass = "slices";
    let mut rng = KeyedRng::new(search.best.candidate.seed).stream(StreamKey::Other(1));
    let Some(hit) = guess(search, failed, &mut rng) else { return false };
    if !hit.others.is_complete() {
        return false;
    }

    search.reliability = Some(ReliabilityTest { max_passes: hit.others.passes.max(1), rng });
    ddmin::faults(search);
    search.mode.finish_slice(search);
    true
}

/// Tries recipes until one gives a reliable slice, and returns the best hit.
fn guess(search: &mut Search<'_>, failed: &FailedRun, rng: &mut RngStream) -> Option<Hit> {
    let mut best: Option<Hit> = None;
    let limits = search.mode.slice_limits();
    let mut limit = limits.guesses;
    let mut number = 0;
    while number < limit && !search.is_stopped {
        let recipe = match &best {
            Some(hit) if number % 3 > 0 => hit.recipe.vary(failed, rng),
            _ => Recipe::new(failed, number, rng),
        };

        // With the original seed, the cluster forms as it did, and elects the same leader.
        let seed = if number == 0 { search.best.candidate.seed } else { new_seed(rng) };
        let candidate = ShrinkCandidate { scenario: recipe.build(failed), seed };
        number += 1;
        let Some(failure) = run(search, candidate.clone()) else { continue };

        // The search may reach its limit during the sample.
        if best.is_none() {
            limit = number + limits.improvements;
            search.conclude(Some(failure.clone()));
        }

        let mut hit = Hit { recipe, run: failure, others: Sample::default() };
        hit.others.extend(search, &candidate, MAX_PASSES, rng);
        if best.as_ref().is_none_or(|best| !search.is_stopped && hit.cost() < best.cost()) {
            search.conclude(Some(hit.run.clone()));
            if hit.others.is_complete() && hit.others.passes <= GOOD_PASSES {
                return Some(hit);
            }
            best = Some(hit);
        }
    }
    best
}

/// Runs a candidate, and returns its run if it has the failure. Another seed can take much longer to
/// elect a leader, so the run may be half as large again as the best one.
fn run(search: &mut Search<'_>, candidate: ShrinkCandidate) -> Option<Reproduction> {
    let weight = search.best.size.weight();
    let failure = search.evaluate(candidate, weight + weight / 2);
    search.conclude(None);
    failure
}

/// Returns a random seed. Consecutive ones would overlap with the seeds that later measure the
/// case's failure rate, and bias it.
fn new_seed(rng: &mut RngStream) -> u64 {
    rng.uniform_below(1_000_000)
}
