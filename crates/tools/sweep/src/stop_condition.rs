//! Decides when a sweep stops early, and which chunks (batches of seeds) count toward its result.
//!
//! The `--max-fail` cutoff is a position in the chunk order rather than a point in time. The result
//! includes every chunk up to the one that reaches the failure limit. Later chunks are ignored even
//! if they have already finished, so the result doesn't depend on the number of workers.

use std::collections::{BTreeSet, VecDeque};

use squall_trace::SignaturePattern;

use crate::{ChunkRecord, ChunkSpec, RecordSet, SweepPlan};

/// The reason a sweep stopped before running all of its seeds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StopReason {
    /// The process received SIGINT or SIGTERM.
    Signal,
    /// The `--budget` time ran out.
    Budget,
}

/// Tracks the completed chunks (batches of seeds) of a shard. Decides when to stop early, and which
/// chunks count toward the result.
#[derive(Debug)]
pub struct StopCondition {
    /// This shard's chunks, in execution order.
    order: Vec<u64>,
    /// The number of chunks at the start of `order` that have completed and been examined for
    /// failures.
    prefix: usize,
    /// The new failures in the chunks examined so far.
    signatures: BTreeSet<SignaturePattern>,
    /// The number of distinct failure signatures after which to stop, or 0 for no limit.
    signatures_max: u64,
    /// The number of chunks that had been examined when the `--max-fail` limit was reached, or
    /// `None` if it hasn't been reached.
    cutoff: Option<usize>,
    stopped: Option<StopReason>,
}

impl StopCondition {
    /// Creates a stop condition for the chunks in `order`, taking the records already in `set` into
    /// account. The sweep stops after `signatures_max` distinct unexpected signatures, or never if
    /// that is 0.
    #[must_use]
    pub fn new(signatures_max: u64, order: Vec<u64>, set: &RecordSet<'_>) -> Self {
        let mut condition = StopCondition {
            order,
            prefix: 0,
            signatures: BTreeSet::new(),
            signatures_max,
            cutoff: None,
            stopped: None,
        };
        condition.failure_limit_reached(set);
        condition
    }

    /// Examines newly completed chunks, and returns whether the sweep has found as many distinct
    /// failure signatures as `--max-fail` allows.
    pub fn failure_limit_reached(&mut self, set: &RecordSet<'_>) -> bool {
        while self.cutoff.is_none()
            && let Some(&chunk) = self.order.get(self.prefix)
            && set.is_complete(chunk)
            && let Some(record) = set.get(chunk)
        {
            self.prefix += 1;
            if set.plan().chunk_spec(record.footer.chunk) == Some(ChunkSpec::Canary) {
                continue;
            }

            // One bug often has many signatures, which must not use up the limit. So a run counts
            // only with its first finding, and all anomalies of data count as one.
            let findings = record.runs.iter().filter_map(|run| run.new_findings().next());
            self.signatures.extend(findings.map(|finding| finding.sig.same_failure()));
            let found = self.signatures.len() as u64;
            if self.signatures_max > 0 && found >= self.signatures_max {
                self.cutoff = Some(self.prefix);
            }
        }
        self.cutoff.is_some()
    }

    /// Records that the sweep is stopping early. Only the first reason is retained.
    pub fn request_stop(&mut self, reason: StopReason) {
        self.stopped.get_or_insert(reason);
    }

    /// Returns the chunks that still need to run, in execution order.
    #[must_use]
    pub fn missing_chunks(&self, set: &RecordSet<'_>) -> VecDeque<u64> {
        let rest = if self.cutoff.is_some() { &[] } else { &self.order[self.prefix..] };
        rest.iter().copied().filter(|chunk| !set.is_complete(*chunk)).collect()
    }

    /// Returns the results of this shard's complete and partial chunks, excluding the self-test
    /// (canary) chunk.
    pub fn completed_chunks<'a>(
        &'a self,
        set: &'a RecordSet<'_>,
    ) -> impl Iterator<Item = ChunkRecord> + 'a {
        let of_seeds = |chunk: &&u64| set.plan().chunk_spec(**chunk) != Some(ChunkSpec::Canary);
        let records = self.order.iter().filter(of_seeds).filter_map(|chunk| set.get(*chunk));
        records.filter(|record| !record.footer.provisional)
    }

    /// Returns this shard's run counts as `(total, completed)`, excluding runs of the self-test
    /// (canary) scenario.
    #[must_use]
    pub fn run_counts(&self, plan: &SweepPlan, set: &RecordSet<'_>) -> (u64, u64) {
        let seeds = |chunk: &u64| match plan.chunk_spec(*chunk) {
            Some(ChunkSpec::Seeds { from, to, .. }) => to - from,
            _ => 0,
        };
        let total = self.order.iter().map(seeds).sum();
        (total, self.completed_chunks(set).map(|record| record.footer.run).sum())
    }

    /// Returns the chunks that count toward the sweep's result. If the sweep stopped early, also
    /// returns a message that says why. `budget` is the formatted time limit to use in that
    /// message.
    #[must_use]
    pub fn chunks_to_merge(&self, set: &RecordSet<'_>, budget: &str) -> (Vec<u64>, Option<String>) {
        let all = self.order.len();
        if let Some(full) = self.cutoff {
            let noun = if self.signatures_max == 1 { "signature" } else { "signatures" };
            let reason = format!("after {} {noun} (--max-fail)", self.signatures_max);
            return (self.order[..full].to_vec(), (full < all).then_some(reason));
        }

        if self.stopped == Some(StopReason::Budget) {
            let done: Vec<u64> =
                self.order.iter().copied().filter(|chunk| set.contains(*chunk)).collect();
            let (planned, completed) = self.run_counts(set.plan(), set);
            if done.len() < all || completed < planned {
                return (done, Some(format!("the --budget of {budget} ran out")));
            }
            return (done, None);
        }

        (self.order.clone(), None)
    }

    /// Returns whether the time budget stopped the sweep.
    #[must_use]
    pub fn is_out_of_time(&self) -> bool {
        self.stopped == Some(StopReason::Budget)
    }

    /// Returns whether a signal stopped the sweep.
    #[must_use]
    pub fn was_interrupted(&self) -> bool {
        self.stopped == Some(StopReason::Signal)
    }
}
