//! The limit on the number of signatures after which a sweep stops (`--max-fail`).
//!
//! The cutoff is a position in the chunk order rather than a point in time. The result includes every
//! chunk up to the one that reaches the limit, and the same chunk of the other scenarios.
//! Later chunks are ignored even if they have already
//! finished, so the result doesn't depend on the number of workers.

use std::collections::BTreeSet;
use std::num::NonZeroUsize;

use squall_trace::SignaturePattern;

use crate::{EarlyEnd, RecordSet};

/// Counts the distinct signatures in the completed chunks of a shard.
#[derive(Debug)]
pub struct FailureLimit<'a> {
    /// The shard's chunks, in execution order.
    order: &'a [u64],
    /// The number of chunks at the start of `order` that are complete and have been examined.
    examined: usize,
    /// The new failures in those chunks.
    signatures: BTreeSet<SignaturePattern>,
    signatures_max: Option<NonZeroUsize>,
}

impl<'a> FailureLimit<'a> {
    /// Creates a limit of `signatures_max` distinct new signatures, if there is one, for the
    /// chunks in `order`.
    #[must_use]
    pub fn new(signatures_max: Option<NonZeroUsize>, order: &'a [u64]) -> Self {
        FailureLimit { order, examined: 0, signatures: BTreeSet::new(), signatures_max }
    }

    /// Examines the chunks that have been completed since the last call. Returns the end of the
    /// sweep if they reach the limit.
    pub fn check(&mut self, set: &RecordSet<'_>) -> Option<EarlyEnd> {
        let signatures_max = self.signatures_max?.get();

        while self.signatures.len() < signatures_max || self.is_within_round(set) {
            let chunk = self.order.get(self.examined).filter(|chunk| set.is_complete(**chunk))?;
            self.examined += 1;

            // One bug often has many signatures, which must not use up the limit. So a run counts
            // only with its first violation, and all anomalies of data count as one.
            let record = set.get(*chunk)?;
            let violations = record.runs.iter().filter_map(|run| run.new_violations().next());
            self.signatures.extend(violations.map(|violation| violation.sig.same_failure()));
        }

        let noun = if signatures_max == 1 { "signature" } else { "signatures" };
        let reason = format!("after {signatures_max} {noun} (--max-fail)");
        Some(EarlyEnd { reason, counted_chunks: self.examined })
    }

    /// Returns whether the next chunk is of a later scenario than the last one that was examined. The
    /// scenarios run side by side, so they should all stop after the same number of chunks.
    fn is_within_round(&self, set: &RecordSet<'_>) -> bool {
        let manifest = set.manifest();
        let scenario = |position: usize| {
            let scenario = manifest.chunk_spec(*self.order.get(position)?)?.scenario;
            (!manifest.scenarios[scenario].basic).then_some(scenario)
        };
        scenario(self.examined - 1).is_some_and(|last| Some(last) < scenario(self.examined))
    }
}
