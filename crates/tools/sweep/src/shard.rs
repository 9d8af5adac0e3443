//! Assigns chunks to shards round-robin: shard `i` of `n` runs the chunks whose number is `i`
//! modulo `n`.
//!
//! Results are stored per chunk rather than per shard, so the number of shards can change between
//! attempts without losing or repeating work.

use std::fmt;

use crate::plan::SweepPlan;

/// One machine's or CI job's share of a sweep. The sweep's chunks (batches of seeds) are divided
/// evenly among the shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shard {
    index: u64,
    count: u64,
}

impl Shard {
    /// The single shard of an unsharded sweep.
    pub const UNSHARDED: Shard = Shard { index: 0, count: 1 };

    /// Creates the shard with zero-based `index`, out of `count` shards.
    ///
    /// # Errors
    ///
    /// Fails unless `index < count`.
    pub fn new(index: u64, count: u64) -> Result<Shard, String> {
        if count == 0 {
            return Err("the number of shards must be at least 1".to_owned());
        }
        if index >= count {
            return Err(format!(
                "shard index {index} is out of range for {count} shards (indexes start at 0)"
            ));
        }
        Ok(Shard { index, count })
    }

    /// Parses `M/N`, where `M` counts from 1.
    ///
    /// # Errors
    ///
    /// Fails if the text is malformed or `M` isn't between 1 and `N`.
    pub fn parse(text: &str) -> Result<Shard, String> {
        let expected = || format!("invalid shard `{text}`: expected M/N, from 1/N to N/N");
        let (number, count) = text.split_once('/').ok_or_else(expected)?;
        let number: u64 = number.parse().map_err(|_| expected())?;
        let count: u64 = count.parse().map_err(|_| expected())?;
        number.checked_sub(1).and_then(|index| Shard::new(index, count).ok()).ok_or_else(expected)
    }

    /// Returns the zero-based index of this shard.
    #[must_use]
    pub fn index(self) -> u64 {
        self.index
    }

    /// Returns the total number of shards.
    #[must_use]
    pub fn count(self) -> u64 {
        self.count
    }

    /// Returns this shard's chunk numbers in execution order.
    #[must_use]
    pub fn chunks(self, plan: &SweepPlan) -> Vec<u64> {
        plan.execution_order()
            .into_iter()
            .filter(|chunk| chunk % self.count == self.index)
            .collect()
    }
}

impl fmt::Display for Shard {
    /// Formats the shard as `M/N`, where `M` counts from 1.
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}/{}", self.index + 1, self.count)
    }
}
