//! Assigns chunks to shards round-robin: shard `i` of `n` runs the chunks whose number is `i`
//! modulo `n`.
//!
//! Results are stored per chunk rather than per shard, so the number of shards can change between
//! attempts without losing or repeating work.

use std::fmt;

use crate::manifest::SweepManifest;

/// One machine's or CI job's share of a sweep. The sweep's chunks (batches of seeds) are divided
/// evenly among the shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shard {
    index: u64,
    count: u64,
}

/// The error returned for an invalid [`Shard`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ShardError {
    /// The number of shards is 0.
    #[error("the number of shards must be at least 1")]
    NoShards,
    /// The index is not below the number of shards.
    #[error("shard index {index} is out of range for {count} shards (indexes start at 0)")]
    OutOfRange {
        /// The zero-based index.
        index: u64,
        /// The number of shards.
        count: u64,
    },
    /// The text is not of the form `M/N`, with `M` between 1 and `N`.
    #[error("invalid shard `{0}`: expected M/N, from 1/N to N/N")]
    Malformed(String),
}

impl Shard {
    /// The single shard of an unsharded sweep.
    pub const UNSHARDED: Shard = Shard { index: 0, count: 1 };

    /// Creates the shard with zero-based `index`, out of `count` shards.
    ///
    /// # Errors
    ///
    /// Fails unless `index < count`.
    pub fn new(index: u64, count: u64) -> Result<Shard, ShardError> {
        if count == 0 {
            return Err(ShardError::NoShards);
        }
        if index >= count {
            return Err(ShardError::OutOfRange { index, count });
        }
        Ok(Shard { index, count })
    }

    /// Parses `M/N`, where `M` counts from 1.
    ///
    /// # Errors
    ///
    /// Fails if the text is malformed or `M` isn't between 1 and `N`.
    pub fn parse(text: &str) -> Result<Shard, ShardError> {
        let malformed = || ShardError::Malformed(text.to_owned());
        let (number, count) = text.split_once('/').ok_or_else(malformed)?;
        let number: u64 = number.parse().map_err(|_| malformed())?;
        let count: u64 = count.parse().map_err(|_| malformed())?;

        let index = number.checked_sub(1).ok_or_else(malformed)?;
        Shard::new(index, count).map_err(|_| malformed())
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
    pub fn chunks(self, manifest: &SweepManifest) -> Vec<u64> {
        manifest
            .execution_order()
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
