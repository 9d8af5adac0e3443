//! The numbering, contents and execution order of a plan's chunks.

use super::{PlannedScenario, Seeds, SweepPlan};
use crate::record::ChunkRecord;

/// The contents of a chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChunkWork {
    /// A consecutive slice of the plan's seeds, for one scenario.
    Seeds {
        /// The index of the scenario in the plan.
        scenario: usize,
        /// The index of the first seed within the plan's seeds.
        from: u64,
        /// The index after the last seed.
        to: u64,
    },
    /// The canary scenario, which is run from seed 0 until it fails.
    Canary,
}

impl SweepPlan {
    /// Returns the number of chunks per scenario.
    pub(super) fn chunks_per_scenario(&self) -> u64 {
        self.seeds.count().div_ceil(self.chunk)
    }

    /// Returns the number of chunks, excluding the canary.
    fn seed_chunk_count(&self) -> u64 {
        self.chunks_per_scenario() * self.scenarios.len() as u64
    }

    /// Returns the number of chunks, including the canary, or 0 if there are no seeds to run.
    #[must_use]
    pub fn chunk_count(&self) -> u64 {
        match self.seed_chunk_count() {
            0 => 0,
            chunks => chunks + 1,
        }
    }

    /// Returns the total number of runs, excluding the canary's.
    #[must_use]
    pub fn run_count(&self) -> u64 {
        self.seeds.count() * self.scenarios.len() as u64
    }

    /// Returns the contents of a chunk, or `None` if the chunk number is out of range.
    #[must_use]
    pub fn work(&self, chunk: u64) -> Option<ChunkWork> {
        let seeds = self.seed_chunk_count();
        if chunk >= self.chunk_count() {
            return None;
        }
        if chunk == seeds {
            return Some(ChunkWork::Canary);
        }
        let block = chunk % self.chunks_per_scenario();
        let from = block * self.chunk;
        let to = self.seeds.count().min(from + self.chunk);
        let scenario = usize::try_from(chunk / self.chunks_per_scenario())
            .expect("the scenario index fits in usize");
        Some(ChunkWork::Seeds { scenario, from, to })
    }

    /// Returns a chunk's scenario and its maximum number of seeds.
    ///
    /// # Panics
    ///
    /// Panics if `work` doesn't belong to this plan.
    #[must_use]
    pub fn scenario_of(&self, work: ChunkWork) -> (&PlannedScenario, u64) {
        match work {
            ChunkWork::Seeds { scenario, from, to } => (&self.scenarios[scenario], to - from),
            ChunkWork::Canary => {
                (&self.canary, self.canary.canary_seed_limit().expect("the canary was validated"))
            }
        }
    }

    /// Returns the chunk that runs `seed` for `scenario`, or `None` if the plan doesn't include
    /// that run.
    #[must_use]
    pub fn chunk_of(&self, scenario: &str, seed: u64) -> Option<u64> {
        let scenario = self.scenarios.iter().position(|planned| planned.name == scenario)?;
        let index = match &self.seeds {
            Seeds::Range { first, end } if seed < *end => seed.checked_sub(*first)?,
            Seeds::Range { .. } => return None,
            Seeds::List(seeds) => seeds.iter().position(|listed| *listed == seed)? as u64,
        };
        Some(scenario as u64 * self.chunks_per_scenario() + index / self.chunk)
    }

    /// Returns a chunk's half-open range of seed indexes.
    ///
    /// # Panics
    ///
    /// Panics if `work` doesn't belong to this plan.
    #[must_use]
    pub fn seed_indexes(&self, work: ChunkWork) -> (u64, u64) {
        match work {
            ChunkWork::Seeds { from, to, .. } => (from, to),
            ChunkWork::Canary => (0, self.scenario_of(work).1),
        }
    }

    /// Returns the seed at a given index. The canary's seeds are equal to their indexes.
    ///
    /// # Panics
    ///
    /// Panics if the index is past the end of an explicit seed list.
    #[must_use]
    pub fn seed(&self, work: ChunkWork, index: u64) -> u64 {
        match work {
            ChunkWork::Seeds { .. } => self.seeds.at(index),
            ChunkWork::Canary => index,
        }
    }

    /// Creates an empty record for the part of a chunk that starts at seed index `from`.
    ///
    /// # Panics
    ///
    /// Panics if the chunk number or seed index is out of range.
    #[must_use]
    pub fn empty_record(&self, chunk: u64, from: u64) -> ChunkRecord {
        let work = self.work(chunk).expect("the chunk is in the plan");
        let (planned, _) = self.scenario_of(work);
        ChunkRecord::new(&self.plan, chunk, &planned.name, self.seed(work, from))
    }

    /// Returns all chunk numbers in execution order. The canary comes first, and the scenarios are
    /// then interleaved, so that a sweep that stops early has covered each of them.
    #[must_use]
    pub fn execution_order(&self) -> Vec<u64> {
        let Some(canary) = self.chunk_count().checked_sub(1) else { return Vec::new() };
        let blocks = self.chunks_per_scenario();
        let scenarios = self.scenarios.len() as u64;
        let rest = (0..blocks).flat_map(|block| (0..scenarios).map(move |s| s * blocks + block));
        std::iter::once(canary).chain(rest).collect()
    }
}
