//! The result of a chunk: a line for each seed that did not pass, then a footer with the sums.
//!
//! Records of parts of a chunk add up to the record of the chunk, and sums over chunks do not
//! depend on where they were cut: even the digest over all runs is a sum.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use squall_system::Digest;

use crate::recovery::Slowest;

/// The version of plans and records. Readers take no other major.
pub const VERSION: &str = "1.0";

mod finding;
mod lines;
mod run;

pub use finding::{Divergence, Finding, FindingVerdict};
pub use lines::{Assembler, RecordLine};
pub use run::{RunRecord, SituationHits};

/// How often a situation was reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SituationSum {
    /// Seeds that reached it.
    pub seeds: u64,
    /// How often they did, all together.
    pub hits: u64,
    /// The lowest seed that did.
    pub first: u64,
}

/// What a number was over many runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Distribution {
    /// All together.
    pub sum: u64,
    /// In the run that had the least.
    pub least: u64,
    /// In the run that had the most.
    pub most: u64,
    /// Runs by the length of the number in bits: under `k` those with 2^(k-1) to below 2^k, under
    /// 0 those with nothing.
    pub bits: BTreeMap<u32, u64>,
}

/// The sums over a chunk.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Footer {
    #[serde(rename = "type")]
    kind: String,
    /// The version of the format.
    v: String,
    /// The name of the plan.
    pub plan: String,
    /// The number of the chunk.
    pub chunk: u64,
    /// Its scenario.
    pub scenario: String,
    /// Its first seed.
    pub first: u64,
    /// Seeds that were run.
    pub run: u64,
    /// Those that passed.
    pub pass: u64,
    /// Those that failed.
    pub fail: u64,
    /// Those with an unknown verdict.
    pub unknown: u64,
    /// Seeds that were run again in a fresh process, passing or not.
    pub twice: u64,
    /// Those of them that ran other events; they count neither as passed nor as failed.
    pub differed: u64,
    /// A sum over the hashes of all runs: equal if and only if, as good as surely, each run was.
    pub digest: String,
    /// What happened in the runs, in numbers.
    pub counters: BTreeMap<String, Distribution>,
    /// Situations that were reached.
    pub situations: BTreeMap<String, SituationSum>,
    /// Runs in which a check had something to judge, by check.
    #[serde(default)]
    pub checks: BTreeMap<String, u64>,
    /// Seeds in which a situation was reached while a fault was on: situation, fault, seeds.
    pub matrix: BTreeMap<String, BTreeMap<String, u64>>,
    /// Runs without something that the contract of the system rules out: why, what, runs.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub left_out: BTreeMap<String, BTreeMap<String, u64>>,
    /// Seeds that drew a random fault; see [`crate::knobs`].
    pub knobs: BTreeMap<String, u64>,
    /// Recoveries by how long they took: see [`squall_trace::Histogram::buckets`].
    #[serde(default)]
    pub recoveries: BTreeMap<u32, u64>,
    /// The run with the longest recovery; `None` if there was no recovery.
    #[serde(default)]
    pub slowest: Option<Slowest>,
    /// A checksum of this record, 16 hex digits.
    check: String,
}

/// The result of a chunk or of a part of one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ChunkRecord {
    /// The seeds that did not pass, in the order in which they were run.
    pub findings: Vec<Finding>,
    /// The sums.
    pub footer: Footer,
}

impl SituationSum {
    /// Takes in what others saw.
    pub fn add(&mut self, other: &SituationSum) {
        self.seeds += other.seeds;
        self.hits += other.hits;
        self.first = self.first.min(other.first);
    }
}

impl Distribution {
    fn of(value: u64) -> Self {
        let bits = BTreeMap::from([(u64::BITS - value.leading_zeros(), 1)]);
        Distribution { sum: value, least: value, most: value, bits }
    }

    /// Takes in other runs.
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
    /// A record of no run yet.
    #[must_use]
    pub fn new(plan: &str, chunk: u64, scenario: &str, first: u64) -> Self {
        let footer = Footer {
            kind: "chunk".to_owned(),
            v: VERSION.to_owned(),
            plan: plan.to_owned(),
            chunk,
            scenario: scenario.to_owned(),
            first,
            digest: digits(0),
            ..Footer::default()
        };
        ChunkRecord { findings: Vec::new(), footer }
    }

    /// The first seed that failed.
    #[must_use]
    pub fn failure(&self) -> Option<&Finding> {
        self.findings.iter().find(|finding| finding.verdict == FindingVerdict::Fail)
    }

    /// Takes in one run.
    pub fn push(&mut self, run: RunRecord) {
        let verdict = run.finding.as_ref().map(|finding| finding.verdict);
        let count = |ending| u64::from(verdict == ending);
        let digest = Digest::new().bytes(self.footer.scenario.as_bytes()).u64(run.seed);
        let mut footer = Footer {
            run: 1,
            pass: count(None),
            fail: count(Some(FindingVerdict::Fail)),
            unknown: count(Some(FindingVerdict::Unknown)),
            differed: count(Some(FindingVerdict::Nondeterministic)),
            twice: u64::from(run.twice),
            digest: digits(digest.u64(run.hash.unwrap_or_default()).finish()),
            knobs: run.knobs.into_iter().map(|knob| (knob, 1)).collect(),
            recoveries: run.recoveries.buckets().collect(),
            slowest: run.recoveries.at_most(1_000).map(|t| Slowest { t, seed: run.seed }),
            ..Footer::default()
        };
        for (name, value) in run.counters {
            footer.counters.insert(name.to_owned(), Distribution::of(value));
        }
        for (check, fed) in run.exercised {
            footer.checks.insert(check.to_owned(), u64::from(fed));
        }
        for (what, why) in run.left_out {
            footer.left_out.entry(why.to_owned()).or_default().insert(what.to_string(), 1);
        }
        for reached in run.situations {
            let faults = reached.faults.into_iter().map(|fault| (fault, 1)).collect();
            footer.matrix.insert(reached.name.clone(), faults);
            let sum = SituationSum { seeds: 1, hits: reached.hits, first: run.seed };
            footer.situations.insert(reached.name, sum);
        }
        self.append(ChunkRecord { findings: run.finding.into_iter().collect(), footer });
    }

    /// Takes in the record of more seeds of the same scenario.
    pub fn append(&mut self, part: ChunkRecord) {
        let (sum, footer) = (&mut self.footer, part.footer);
        sum.run += footer.run;
        sum.pass += footer.pass;
        sum.fail += footer.fail;
        sum.unknown += footer.unknown;
        sum.twice += footer.twice;
        sum.differed += footer.differed;
        sum.digest = add_digits(&sum.digest, &footer.digest);
        add_all(&mut sum.counters, &footer.counters, Distribution::add);
        add_all(&mut sum.situations, &footer.situations, SituationSum::add);
        add_counts(&mut sum.checks, &footer.checks);
        for (table, more) in
            [(&mut sum.matrix, &footer.matrix), (&mut sum.left_out, &footer.left_out)]
        {
            for (name, row) in more {
                add_counts(table.entry(name.clone()).or_default(), row);
            }
        }
        add_counts(&mut sum.knobs, &footer.knobs);
        sum.slowest = Slowest::of(sum.slowest, footer.slowest);
        add_counts(&mut sum.recoveries, &footer.recoveries);
        self.findings.extend(part.findings);
    }
}

/// Adds one map of sums to another.
pub(crate) fn add_all<K: Clone + Ord, V: Clone>(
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

/// Adds one map of counts to another.
pub(crate) fn add_counts<K: Clone + Ord>(sum: &mut BTreeMap<K, u64>, more: &BTreeMap<K, u64>) {
    add_all(sum, more, |sum, more| *sum += more);
}

/// A number as 16 hex digits.
pub(crate) fn digits(value: u64) -> String {
    format!("{value:016x}")
}

/// The sum of two numbers that are written as hex digits; what is none counts nothing.
pub(crate) fn add_digits(a: &str, b: &str) -> String {
    let number = |text| u64::from_str_radix(text, 16).unwrap_or_default();
    digits(number(a).wrapping_add(number(b)))
}
