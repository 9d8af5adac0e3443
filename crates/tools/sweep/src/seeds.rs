//! The seeds of a sweep, and the policy for rerunning passing seeds.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The seeds that a sweep runs for each scenario.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum Seeds {
    /// A half-open range of seeds.
    Range {
        /// The first seed.
        first: u64,
        /// The seed after the last one.
        end: u64,
    },
    /// An explicit list of seeds, which are run in order.
    List(Vec<u64>),
}

/// Selects the passing seeds that are rerun in a fresh process to check determinism.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum VerifyPolicy {
    /// Rerun the first seed of every hundred in each scenario.
    Sample,
    /// Rerun every passing seed.
    All,
    /// Rerun no passing seeds.
    None,
}

impl Seeds {
    /// Returns the number of seeds.
    #[must_use]
    pub fn count(&self) -> u64 {
        match self {
            Seeds::Range { first, end } => end.saturating_sub(*first),
            Seeds::List(seeds) => seeds.len() as u64,
        }
    }

    /// Returns the seed at a zero-based index.
    ///
    /// # Panics
    ///
    /// Panics if the index is past the end of an explicit list.
    #[must_use]
    pub fn at(&self, index: u64) -> u64 {
        match self {
            Seeds::Range { first, .. } => first + index,
            Seeds::List(seeds) => seeds[usize::try_from(index).expect("the index fits in usize")],
        }
    }

    /// Returns the default chunk size for these seeds.
    ///
    /// The size aims for about 200 chunks per scenario, to keep every core busy until the end, and
    /// is clamped to between 5 and 100 seeds. It grows beyond 100 only to stay within 10,000 chunks
    /// per scenario.
    #[must_use]
    pub fn default_chunk_size(&self) -> u64 {
        let count = self.count();
        (count / 200).clamp(5, 100).max(count.div_ceil(10_000))
    }
}

impl VerifyPolicy {
    /// Returns whether the passing seed at this index should be rerun.
    #[must_use]
    pub fn should_verify(self, index: u64) -> bool {
        match self {
            VerifyPolicy::Sample => index.is_multiple_of(100),
            VerifyPolicy::All => true,
            VerifyPolicy::None => false,
        }
    }
}
