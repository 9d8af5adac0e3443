//! Chunk records: the results of one chunk, and their JSON Lines format.
//!
//! A record has one line for each seed that didn't pass, followed by a footer with totals. The
//! footer's checksum covers the whole record, so truncated or corrupt records are rejected.
//!
//! Every total, including the digest, is combined with an associative and commutative operation.
//! The overall totals therefore don't depend on how the seeds were divided into chunks.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use squall_system::Digest;

use crate::recovery::SlowestRecovery;

/// The format version of plans, records and summaries. A plan with a different major version is
/// rejected.
pub const VERSION: &str = "1.0";

mod finding;
mod lines;
mod run;

pub use finding::{Divergence, FindingVerdict, SeedFinding};
pub use lines::{RecordAssembler, RecordLine};
pub use run::{CoverageHits, RunRecord};

/// Totals for one coverage point across many runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CoverageTotals {
    /// The number of seeds that reached the coverage point.
    pub seeds: u64,
    /// The total number of times it was reached.
    pub hits: u64,
    /// The lowest seed that reached it.
    pub first: u64,
}

/// The distribution of a per-run counter across many runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Distribution {
    /// The sum over all runs.
    pub sum: u64,
    /// The minimum value.
    pub least: u64,
    /// The maximum value.
    pub most: u64,
    /// A histogram by bit length: bucket `k` counts the runs with a value from 2^(k-1) to 2^k - 1,
    /// and bucket 0 counts zeros.
    pub bits: BTreeMap<u32, u64>,
}

/// The last line of a chunk record, with the chunk's identity and totals.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChunkFooter {
    #[serde(rename = "type")]
    kind: String,
    /// The format version.
    v: String,
    /// The ID of the plan.
    pub plan: String,
    /// The chunk number.
    pub chunk: u64,
    /// The name of the chunk's scenario.
    pub scenario: String,
    /// The chunk's first seed.
    pub first: u64,
    /// The number of seeds that were run.
    pub run: u64,
    /// The number of seeds that passed.
    pub pass: u64,
    /// The number of seeds that failed.
    pub fail: u64,
    /// The number of inconclusive seeds.
    pub unknown: u64,
    /// The number of seeds that were rerun in a fresh process.
    pub twice: u64,
    /// The number of reruns that produced different events. These count as neither passed nor
    /// failed.
    pub differed: u64,
    /// An order-independent hash of every run's scenario, seed and trace hash, as 16 hex digits.
    pub digest: String,
    /// The distribution of each per-run counter, such as elections or crashes.
    pub counters: BTreeMap<String, Distribution>,
    /// Totals for each coverage point that was reached.
    pub situations: BTreeMap<String, CoverageTotals>,
    /// The number of runs that exercised each check.
    #[serde(default)]
    pub checks: BTreeMap<String, u64>,
    /// For each coverage point and fault kind, the number of seeds that reached the point while
    /// such a fault was active.
    pub matrix: BTreeMap<String, BTreeMap<String, u64>>,
    /// The number of runs that skipped an unsupported fault or operation, keyed by reason and then
    /// by what was skipped.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub left_out: BTreeMap<String, BTreeMap<String, u64>>,
    /// The number of seeds with each knob label; see [`crate::knobs()`].
    pub knobs: BTreeMap<String, u64>,
    /// A histogram of recovery times, in the form of [`squall_trace::Histogram::buckets`].
    #[serde(default)]
    pub recoveries: BTreeMap<u32, u64>,
    /// The run with the longest recovery, or `None` if there were no recoveries.
    #[serde(default)]
    pub slowest: Option<SlowestRecovery>,
    /// A checksum of the whole record, as 16 hex digits. Only set in the serialized form.
    check: String,
}

/// The results of a chunk, or of a consecutive part of one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ChunkRecord {
    /// The seeds that didn't pass, in execution order.
    pub findings: Vec<SeedFinding>,
    /// The totals over all seeds.
    pub footer: ChunkFooter,
}

impl CoverageTotals {
    /// Adds the totals from other runs.
    pub fn add(&mut self, other: &CoverageTotals) {
        self.seeds += other.seeds;
        self.hits += other.hits;
        self.first = self.first.min(other.first);
    }
}

impl Distribution {
    fn from_value(value: u64) -> Self {
        let bits = BTreeMap::from([(u64::BITS - value.leading_zeros(), 1)]);
        Distribution { sum: value, least: value, most: value, bits }
    }

    /// Adds the values from other runs.
    pub fn add(&mut self, other: &Distribution) {
        self.sum += other.sum;
        self.least = self.least.min(other.least);
        self.most = self.most.max(other.most);
        for (length, runs) in &other.bits {
            *self.bits.entry(*length).or_default() += runs;
        }
    }
}

impl ChunkRecord {
    /// Creates an empty record for a chunk of the plan with ID `plan`, starting at seed `first`.
    #[must_use]
    pub fn new(plan: &str, chunk: u64, scenario: &str, first: u64) -> Self {
        let footer = ChunkFooter {
            kind: "chunk".to_owned(),
            v: VERSION.to_owned(),
            plan: plan.to_owned(),
            chunk,
            scenario: scenario.to_owned(),
            first,
            digest: format_digest(0),
            ..ChunkFooter::default()
        };
        ChunkRecord { findings: Vec::new(), footer }
    }

    /// Returns the first failing seed's finding, if any.
    #[must_use]
    pub fn first_failure(&self) -> Option<&SeedFinding> {
        self.findings.iter().find(|finding| finding.verdict == FindingVerdict::Fail)
    }

    /// Adds the result of one run.
    pub fn push(&mut self, run: RunRecord) {
        let verdict = run.finding.as_ref().map(|finding| finding.verdict);
        let count = |ending| u64::from(verdict == ending);
        let digest = Digest::new().bytes(self.footer.scenario.as_bytes()).u64(run.seed);
        let mut footer = ChunkFooter {
            run: 1,
            pass: count(None),
            fail: count(Some(FindingVerdict::Fail)),
            unknown: count(Some(FindingVerdict::Unknown)),
            differed: count(Some(FindingVerdict::Nondeterministic)),
            twice: u64::from(run.repeated),
            digest: format_digest(digest.u64(run.hash.unwrap_or_default()).finish()),
            knobs: run.knobs.into_iter().map(|knob| (knob, 1)).collect(),
            recoveries: run.recoveries.buckets().collect(),
            slowest: run
                .recoveries
                .quantile_upper_bound(1_000)
                .map(|t| SlowestRecovery { t, seed: run.seed }),
            ..ChunkFooter::default()
        };
        for (name, value) in run.counters {
            footer.counters.insert(name.to_owned(), Distribution::from_value(value));
        }
        for (check, exercised) in run.exercised {
            footer.checks.insert(check.to_owned(), u64::from(exercised));
        }
        for (what, reason) in run.skipped {
            footer.left_out.entry(reason.to_owned()).or_default().insert(what.to_string(), 1);
        }
        for reached in run.coverage {
            let faults = reached.faults.into_iter().map(|fault| (fault, 1)).collect();
            footer.matrix.insert(reached.name.clone(), faults);
            let sum = CoverageTotals { seeds: 1, hits: reached.hits, first: run.seed };
            footer.situations.insert(reached.name, sum);
        }
        self.append(ChunkRecord { findings: run.finding.into_iter().collect(), footer });
    }

    /// Adds the findings and totals of another record for the same scenario.
    pub fn append(&mut self, part: ChunkRecord) {
        let (sum, footer) = (&mut self.footer, part.footer);
        sum.run += footer.run;
        sum.pass += footer.pass;
        sum.fail += footer.fail;
        sum.unknown += footer.unknown;
        sum.twice += footer.twice;
        sum.differed += footer.differed;
        sum.digest = add_digests(&sum.digest, &footer.digest);
        merge_maps(&mut sum.counters, &footer.counters, Distribution::add);
        merge_maps(&mut sum.situations, &footer.situations, CoverageTotals::add);
        add_counts(&mut sum.checks, &footer.checks);
        for (table, more) in
            [(&mut sum.matrix, &footer.matrix), (&mut sum.left_out, &footer.left_out)]
        {
            for (name, row) in more {
                add_counts(table.entry(name.clone()).or_default(), row);
            }
        }
        add_counts(&mut sum.knobs, &footer.knobs);
        sum.slowest = SlowestRecovery::slower(sum.slowest, footer.slowest);
        add_counts(&mut sum.recoveries, &footer.recoveries);
        self.findings.extend(part.findings);
    }
}

/// Merges `more` into `sum`, combining the values of shared keys with `add`.
pub(crate) fn merge_maps<K: Clone + Ord, V: Clone>(
    sum: &mut BTreeMap<K, V>,
    more: &BTreeMap<K, V>,
    add: impl Fn(&mut V, &V),
) {
    for (name, value) in more {
        match sum.get_mut(name) {
            Some(sum) => add(sum, value),
            None => drop(sum.insert(name.clone(), value.clone())),
        }
    }
}

/// Adds the counts in `more` to those in `sum`.
pub(crate) fn add_counts<K: Clone + Ord>(sum: &mut BTreeMap<K, u64>, more: &BTreeMap<K, u64>) {
    merge_maps(sum, more, |sum, more| *sum += more);
}

/// Formats a digest as 16 hex digits.
pub(crate) fn format_digest(value: u64) -> String {
    format!("{value:016x}")
}

/// Adds two hex digests, wrapping on overflow. An empty or invalid digest counts as 0.
pub(crate) fn add_digests(a: &str, b: &str) -> String {
    let number = |text| u64::from_str_radix(text, 16).unwrap_or_default();
    format_digest(number(a).wrapping_add(number(b)))
}
