//! The random search for a smaller run that fails in the same way.
//!
//! The search derives candidates from failing runs in two ways (see [`mutate`]). An *excerpt* is a
//! leap to a very short run, which rarely fails but costs little. A *variant* is a small step,
//! which often fails but costs as much as its parent. Each gets a share of the events.
//!
//! Improving only the best run would get stuck, because that run is usually a lucky one: it fails
//! with its own seed and hardly any other, so its variants pass. The search therefore also keeps a
//! pool of the latest candidates that failed with a new seed, even if they are somewhat larger. A
//! scenario that fails with many seeds has many failing variants, which displace the others. The
//! pool thus drifts toward scenarios that cause the failure reliably, and those can be reduced
//! further.

use std::collections::VecDeque;

use squall_environment::{KeyedRng, RngStream, StreamKey};

use super::constraints::is_stall;
use super::{LONG_RUN_EVENTS, Reproduction, Search, mutate, pin};

const POOL_SIZE: usize = 12;

/// The smallest number of events after which an excerpt is cut off.
const EXCERPT_EVENTS: u64 = 1_000;

/// A round ends after at most this many events without progress.
const ROUND_EVENTS: u64 = 1_000_000;

/// The state of the random search that lasts from one round to the next.
pub(super) struct RandomSearch {
    rng: RngStream,
    /// The run that the search started from. Its excerpts can use faults that the best run no
    /// longer has.
    original: Reproduction,
    pool: VecDeque<Reproduction>,
    excerpt_events: u64,
    variant_events: u64,
}

impl RandomSearch {
    pub(super) fn new(original: Reproduction) -> Self {
        RandomSearch {
            rng: KeyedRng::new(original.candidate.seed).stream(StreamKey::Other(0)),
            original,
            pool: VecDeque::new(),
            excerpt_events: 0,
            variant_events: 0,
        }
    }

    /// Tries random candidates until the search has made no progress for a while.
    pub(super) fn round(&mut self, search: &mut Search<'_>) {
        search.pass = "random search";
        let start = search.events;
        self.excerpt_events = 0;
        self.variant_events = 0;

        let mut portable = search.best.clone();
        portable.candidate.scenario.faults = pin::portable_faults(search);

        while !search.is_stopped
            && search.events - search.progress_at.max(start)
                < ROUND_EVENTS.min(search.patience() / 4)
        {
            self.step(search, &portable);
        }
    }

    /// Tries one candidate. `portable` is a recent best run with its faults in portable form.
    fn step(&mut self, search: &mut Search<'_>, portable: &Reproduction) {
        let weight = search.best.size.weight();
        let weight_max = weight + weight / 3;
        self.pool.retain(|run| run.size.weight() <= weight_max);

        // A long run has the most to gain from a leap, and a short one from small steps.
        let is_excerpt = match search.best.size.events > LONG_RUN_EVENTS {
            true => self.excerpt_events <= 3 * self.variant_events,
            false => 3 * self.excerpt_events <= self.variant_events,
        };

        let parent = match self.rng.uniform_below(6) {
            0 if is_excerpt => &self.original,
            1 | 2 if is_excerpt => portable,
            1 => portable,
            2 | 3 => &search.best,
            _ if self.pool.is_empty() => &search.best,
            _ => &self.pool[self.rng.uniform_below(self.pool.len() as u64) as usize],
        };
        let Reproduction { candidate, end, stretch, signature, .. } = parent;
        let child = match is_excerpt {
            true => {
                mutate::excerpt(candidate, (*end, *stretch), is_stall(signature), &mut self.rng)
            }
            false => mutate::variant(candidate, *end, &mut self.rng),
        };
        let has_new_seed = child.seed != parent.candidate.seed;

        // A few long excerpts would use up the events of hundreds of short ones. Each doubling of
        // the cutoff is therefore half as likely, as in Luby's restart strategy.
        let doublings = self.rng.uniform_below(1 << 16).trailing_zeros().min(16);
        let events_max =
            if is_excerpt { (EXCERPT_EVENTS * stretch.min(&4)) << doublings } else { u64::MAX };
        let weight_max = if has_new_seed { weight_max } else { weight - 1 };

        let before = search.events;
        let failure = search.evaluate_within(child, weight_max, events_max);
        let spent = if is_excerpt { &mut self.excerpt_events } else { &mut self.variant_events };
        *spent += search.events - before;

        if has_new_seed && let Some(failure) = &failure {
            self.pool.truncate(POOL_SIZE - 1);
            self.pool.push_front(failure.clone());
        }
        search.conclude(failure.filter(|failure| failure.size.weight() < weight));
    }
}
