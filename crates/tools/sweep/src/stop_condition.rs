//! When is a sweep over, and which chunks count?
//!
//! The end is a place in the order of the chunks, not a moment: a sweep that stops after so many
//! signatures counts the chunks up to the one in which the last of them appeared, and no other
//! that happened to be done by then. So the result is the same however many seeds run at once.

use std::collections::{BTreeSet, VecDeque};

use crate::words::grouped;
use crate::{ChunkRecord, Expectations, RecordSet, SweepPlan, Work};

/// Why no further chunk was begun.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// A signal asked for it.
    Signal,
    /// The time was over.
    Budget,
}

/// When a sweep ends, and what counts then.
#[derive(Debug)]
pub struct StopCondition {
    /// The chunks of this shard, in order.
    order: Vec<u64>,
    /// How many of them, from the first, are done.
    prefix: usize,
    /// How each scenario is expected to end.
    expectations: Expectations,
    /// Signatures in these that no scenario expects.
    signatures: BTreeSet<String>,
    /// After how many signatures it is over; 0 for never.
    signatures_max: u64,
    /// How many chunks count, if that many signatures were found.
    full: Option<usize>,
    stopped: Option<Reason>,
}

impl StopCondition {
    /// The condition for the chunks of a shard, some of which may be done. The sweep is over after
    /// `signatures_max` signatures that no scenario expects; 0 for never.
    #[must_use]
    pub fn new(signatures_max: u64, order: Vec<u64>, set: &RecordSet<'_>) -> Self {
        let mut condition = StopCondition {
            order,
            prefix: 0,
            expectations: set.plan().expectations(),
            signatures: BTreeSet::new(),
            signatures_max,
            full: None,
            stopped: None,
        };
        condition.reached(set);
        condition
    }

    /// Whether so many signatures were found that it is over.
    pub fn reached(&mut self, set: &RecordSet<'_>) -> bool {
        while self.full.is_none()
            && let Some(record) = self.order.get(self.prefix).and_then(|chunk| set.get(*chunk))
        {
            self.prefix += 1;
            if set.plan().work(record.footer.chunk) == Some(Work::Canary) {
                continue;
            }
            let failed = self.expectations.unexpected(&record);
            self.signatures.extend(failed.map(|found| found.sig.clone()));
            let found = self.signatures.len() as u64;
            if self.signatures_max > 0 && found >= self.signatures_max {
                self.full = Some(self.prefix);
            }
        }
        self.full.is_some()
    }

    /// Nothing further is begun, for this reason.
    pub fn stop(&mut self, reason: Reason) {
        self.stopped.get_or_insert(reason);
    }

    /// The chunks that are still to be run, in order.
    #[must_use]
    pub fn missing(&self, set: &RecordSet<'_>) -> VecDeque<u64> {
        let rest = if self.full.is_some() { &[] } else { &self.order[self.prefix..] };
        rest.iter().copied().filter(|chunk| !set.contains(*chunk)).collect()
    }

    /// The records of chunks that are done.
    pub fn done<'a>(&'a self, set: &'a RecordSet<'_>) -> impl Iterator<Item = ChunkRecord> + 'a {
        let of_seeds = |chunk: &&u64| set.plan().work(**chunk) != Some(Work::Canary);
        self.order.iter().filter(of_seeds).filter_map(|chunk| set.get(*chunk))
    }

    /// How many runs are asked for, and how many of them are done; without the canary's.
    #[must_use]
    pub fn runs(&self, plan: &SweepPlan, set: &RecordSet<'_>) -> (u64, u64) {
        let seeds = |chunk: &u64| match plan.work(*chunk) {
            Some(Work::Seeds { from, to, .. }) => to - from,
            _ => 0,
        };
        let total = self.order.iter().map(seeds).sum();
        (total, self.done(set).map(|record| record.footer.run).sum())
    }

    /// The chunks that count: all, or those up to the end; and why the others do not.
    #[must_use]
    pub fn counted(&self, set: &RecordSet<'_>, budget: &str) -> (Vec<u64>, Option<String>) {
        let all = self.order.len();
        if let Some(full) = self.full {
            let noun = if self.signatures_max == 1 { "signature" } else { "signatures" };
            let reason = format!(
                "after {} {noun} (--max-fail): {full} of {all} chunks",
                grouped(self.signatures_max)
            );
            let reason = (full < all).then_some(reason);
            return (self.order[..full].to_vec(), reason);
        }
        if self.stopped == Some(Reason::Budget) {
            let done: Vec<u64> =
                self.order.iter().copied().filter(|chunk| set.contains(*chunk)).collect();
            let reason = format!("{budget} (--budget) are over: {} of {all} chunks", done.len());
            let reason = (done.len() < all).then_some(reason);
            return (done, reason);
        }
        (self.order.clone(), None)
    }

    /// Whether a signal ended it.
    #[must_use]
    pub fn signalled(&self) -> bool {
        self.stopped == Some(Reason::Signal)
    }
}
