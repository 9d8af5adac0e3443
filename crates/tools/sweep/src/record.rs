//! Chunk records: the results of one chunk, and their JSON Lines format.
//!
//! A record has one line for each seed that didn't pass, followed by a footer with totals. The
//! footer's checksum covers the whole record, so truncated or corrupt records are rejected.
//!
//! If a sweep stops in the middle of a seed, the chunk's last line is for that *unfinished* seed. It
//! has the violations so far, but counts in no total, so a resumed sweep runs the seed again.
//!
//! Every total, including the digest, is combined with an associative and commutative operation.
//! The overall totals therefore don't depend on how the seeds were divided into chunks.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use squall_system::Digest;
use squall_trace::account::{
    CheckTotals, ObservationTotals, ScenarioTotals, add_counts, merge_maps,
};
use squall_trace::{HealthCheck, HealthResult, Histogram, TestVerdict};

use crate::recovery::{AvailabilityStats, SlowestRun};
use crate::run_record::{RESULT_FORMAT_VERSION, RunRecord, json};

/// The name of the counter for a run's write operations.
pub const WRITES_COUNTER: &str = "writes";

/// The name of the counter for a run's write operations that have succeeded.
pub const SUCCESSFUL_WRITES_COUNTER: &str = "writes-ok";

/// The name of the counter for a run's faults that have had an effect.
pub const EFFECTIVE_FAULTS_COUNTER: &str = "faults-effective";

/// The name of the counter for a run's simulated time, in milliseconds.
pub const SIMULATED_TIME_COUNTER: &str = "simulated-ms";

/// The name of the counter for the runs that have completed their final checks despite a known failure.
pub const KNOWN_COMPLETE_COUNTER: &str = "known-complete";

/// Totals for one coverage point across many runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CoverageTotals {
    /// The number of seeds that reached the coverage point.
    pub seeds: u64,
    /// The total number of times the coverage point was reached.
    pub hits: u64,
    /// The lowest seed that reached the coverage point.
    pub first: u64,
}

/// The distribution of a per-run counter across many runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CounterDistribution {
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

/// The last line of the results for a chunk (a batch of seeds). It identifies the chunk and holds
/// the totals over its runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChunkFooter {
    #[serde(rename = "type")]
    kind: String,
    /// The format version.
    v: String,
    /// The ID of the manifest.
    pub manifest: String,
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
    /// The number of inconclusive seeds.
    pub inconclusive: u64,
    /// The number of seeds that were rerun in a fresh process.
    pub repeated: u64,
    /// The number of seeds that produced different events when rerun. These don't count as
    /// passed.
    pub differed: u64,
    /// An order-independent hash of every run's scenario, seed and trace hash, as 16 hex digits.
    pub digest: String,
    /// The distribution of each per-run counter, such as elections or crashes.
    pub counters: BTreeMap<String, CounterDistribution>,
    /// Totals for each coverage point that was reached.
    pub coverage: BTreeMap<String, CoverageTotals>,
    /// The IDs of the functions of a server that were reached.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub functions: BTreeSet<u64>,
    /// The checks and faults that the runs have tested.
    #[serde(flatten)]
    pub tested: CheckTotals,
    /// For each kind of Raft event, the number of runs in which the system didn't emit that kind
    /// and hadn't declared support for it.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub unreported: BTreeMap<String, u64>,
    /// A histogram of recovery times, in the form of [`squall_trace::Histogram::buckets`].
    pub recoveries: BTreeMap<u32, u64>,
    /// The run with the longest recovery, or `None` if there were no recoveries.
    pub slowest: Option<SlowestRun>,
    /// The longest client-visible outages, and the reasons why the liveness check was sometimes
    /// suspended.
    #[serde(default, skip_serializing_if = "AvailabilityStats::is_empty")]
    pub availability: AvailabilityStats,
    /// The observations of the runs, by topic.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub notes: BTreeMap<String, ObservationTotals>,
    /// A checksum of the whole record, as 16 hex digits. Only set in the serialized form.
    check: String,
}

/// The results of running a chunk (a batch of seeds for one scenario), or a consecutive part of
/// one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ChunkRecord {
    /// The seeds that didn't pass, in execution order. The last one may be unfinished.
    pub runs: Vec<RunRecord>,
    /// The totals over all seeds.
    pub footer: ChunkFooter,
}

impl CoverageTotals {
    /// Adds the totals from other runs.
    pub fn add(&mut self, other: &CoverageTotals) {
        let reached = [*self, *other].into_iter().filter(|totals| totals.seeds > 0);
        self.first = reached.map(|totals| totals.first).min().unwrap_or(0);
        self.seeds += other.seeds;
        self.hits += other.hits;
    }
}

impl CounterDistribution {
    fn from_value(value: u64) -> Self {
        let bits = BTreeMap::from([(u64::BITS - value.leading_zeros(), 1)]);
        CounterDistribution { sum: value, least: value, most: value, bits }
    }

    /// Adds the values from other runs.
    pub fn add(&mut self, other: &CounterDistribution) {
        self.sum += other.sum;
        self.least = self.least.min(other.least);
        self.most = self.most.max(other.most);
        add_counts(&mut self.bits, &other.bits);
    }
}

impl ChunkRecord {
    /// Creates an empty record for a chunk of the manifest with ID `manifest`, starting at seed
    /// `first`.
    #[must_use]
    pub fn new(manifest: &str, chunk: u64, scenario: &str, first: u64) -> Self {
        let footer = ChunkFooter {
            kind: "chunk".to_owned(),
            v: RESULT_FORMAT_VERSION.to_owned(),
            manifest: manifest.to_owned(),
            chunk,
            scenario: scenario.to_owned(),
            first,
            digest: format_digest(0),
            ..ChunkFooter::default()
        };
        ChunkRecord { runs: Vec::new(), footer }
    }

    /// Adds the result of one run.
    pub fn push_run(&mut self, run: RunTotals) {
        let verdict = run.record.as_ref().map_or(TestVerdict::Pass, |record| record.verdict);
        let count = |counted| u64::from(verdict == counted);
        let digest = Digest::new().add_bytes(self.footer.scenario.as_bytes()).add_u64(run.seed);
        let this_run = |t| SlowestRun { t, seed: run.seed };

        let mut footer = ChunkFooter {
            run: 1,
            functions: run.functions,
            pass: count(TestVerdict::Pass),
            inconclusive: count(TestVerdict::Inconclusive),
            differed: count(TestVerdict::Nondeterministic),
            repeated: u64::from(run.repeated),
            digest: format_digest(digest.add_u64(run.hash.unwrap_or_default()).finish()),
            tested: run.totals.tested,
            unreported: run.unreported.into_iter().map(|kind| (kind.to_owned(), 1)).collect(),
            recoveries: run.recoveries.buckets().collect(),
            slowest: run.recoveries.max().map(this_run),
            availability: AvailabilityStats {
                longest_read_outage: run.longest_read_outage.map(this_run),
                longest_write_outage: run.longest_write_outage.map(this_run),
            },
            notes: run.totals.observations,
            ..ChunkFooter::default()
        };

        for (check, result) in run.totals.health.into_keys() {
            let name = health_counter(check, result);
            footer.counters.insert(name, CounterDistribution::from_value(1));
        }
        for exemption in run.totals.exemptions.into_keys() {
            let name = exemption.counter().to_owned();
            footer.counters.insert(name, CounterDistribution::from_value(1));
        }
        for (name, value) in run.counters {
            footer.counters.insert(name.to_owned(), CounterDistribution::from_value(value));
        }

        for (name, hits) in run.coverage {
            let seeds = u64::from(hits > 0);
            footer.coverage.insert(name, CoverageTotals { seeds, hits, first: seeds * run.seed });
        }

        self.append(ChunkRecord { runs: Vec::new(), footer });
        if let Some(record) = run.record.filter(|_| verdict != TestVerdict::Pass) {
            self.list_run(run.seed, record);
        }
    }

    /// Adds a seed that has neither passed nor failed yet, with the violations in `record`.
    pub fn push_unfinished(&mut self, seed: u64, record: RunRecord) {
        self.list_run(seed, RunRecord { verdict: TestVerdict::Incomplete, reason: None, ..record });
    }

    fn list_run(&mut self, seed: u64, mut record: RunRecord) {
        record.chunk = Some(self.footer.chunk);
        record.scenario = Some(self.footer.scenario.clone());
        record.seed = Some(seed);
        self.runs.push(record);
    }

    /// Returns the seed in the middle of which the record ends, if there is one.
    #[must_use]
    pub fn unfinished_run(&self) -> Option<&RunRecord> {
        self.runs.last().filter(|run| run.is_unfinished())
    }

    /// Adds the next results of the same chunk, which start with its unfinished seed if it has one.
    pub fn continue_with(&mut self, next: ChunkRecord) {
        // If the seed is abandoned again, it may not have come as far as the first time.
        let violations = |record: &Self| record.unfinished_run().map(|run| run.violations.len());
        if next.footer.run == 0 && violations(&next) < violations(self) {
            return;
        }

        self.runs.pop_if(|run| run.is_unfinished());
        self.append(next);
    }

    /// Adds the runs and totals of another record for the same scenario.
    pub fn append(&mut self, part: ChunkRecord) {
        let sum = &mut self.footer;
        let footer = part.footer;

        sum.run += footer.run;
        sum.pass += footer.pass;
        sum.inconclusive += footer.inconclusive;
        sum.repeated += footer.repeated;
        sum.differed += footer.differed;
        sum.digest = add_digests(&sum.digest, &footer.digest);

        merge_maps(&mut sum.counters, &footer.counters, CounterDistribution::add);
        merge_maps(&mut sum.coverage, &footer.coverage, CoverageTotals::add);
        sum.functions.extend(footer.functions);
        sum.tested.add(&footer.tested);
        add_counts(&mut sum.unreported, &footer.unreported);

        sum.slowest = SlowestRun::slower(sum.slowest, footer.slowest);
        add_counts(&mut sum.recoveries, &footer.recoveries);
        sum.availability.add(&footer.availability);
        merge_maps(&mut sum.notes, &footer.notes, ObservationTotals::add);

        self.runs.extend(part.runs);
    }

    /// Parses the output of [`Self::to_json_lines`]. Returns `None` if it is truncated or corrupt.
    pub(crate) fn from_json_lines(text: &str) -> Option<Self> {
        let mut assembler = RecordAssembler::default();
        match text.lines().map(|line| assembler.push_line(line)).last()?? {
            RecordEnd::Complete(record) => Some(*record),
            RecordEnd::Corrupt { .. } => None,
        }
    }

    /// Serializes the record as JSON Lines: one line per listed run, followed by the checksummed
    /// footer.
    #[must_use]
    pub fn to_json_lines(&self) -> String {
        let mut text: String = self.runs.iter().map(RunRecord::to_line).collect();
        let check = checksum(&text, &self.footer);
        text.push_str(&json(&ChunkFooter { check, ..self.footer.clone() }));
        text
    }
}

/// Returns the name of the counter for the runs in which a health check had this result.
pub(crate) fn health_counter(check: HealthCheck, result: HealthResult) -> String {
    format!("health/{}/{}", check.name(), result.name())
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

/// The contribution of a single run to a chunk record.
#[derive(Clone, Debug, Default)]
pub struct RunTotals {
    /// The seed of the run.
    pub seed: u64,
    /// The trace hash, or `None` if the run didn't complete.
    pub hash: Option<u64>,
    /// Whether the run was repeated in a fresh process.
    pub repeated: bool,
    /// The facts for the account of the sweep.
    pub totals: ScenarioTotals,
    /// The run's counters, such as elections or crashes, by name.
    pub counters: Vec<(&'static str, u64)>,
    /// The number of times that the run reached each coverage point.
    pub coverage: Vec<(String, u64)>,
    /// The IDs of the functions of a server that the run reached.
    pub functions: BTreeSet<u64>,
    /// The kinds of Raft event that the system didn't emit and hadn't declared support for.
    pub unreported: Vec<&'static str>,
    /// How long the cluster took to recover after each disruption in this run.
    pub recoveries: Histogram,
    /// The run's longest interval without a successful read, in simulated nanoseconds.
    pub longest_read_outage: Option<u64>,
    /// The run's longest interval without a successful write, in simulated nanoseconds.
    pub longest_write_outage: Option<u64>,
    /// The run's record, which may be left out if it passed.
    pub record: Option<RunRecord>,
}

fn checksum(lines: &str, footer: &ChunkFooter) -> String {
    let footer = json(&ChunkFooter { check: String::new(), ..footer.clone() });
    format_digest(Digest::new().add_bytes(lines.as_bytes()).add_bytes(footer.as_bytes()).finish())
}

/// The result of parsing the footer of a record.
pub(crate) enum RecordEnd {
    /// The footer completes a valid record.
    Complete(Box<ChunkRecord>),
    /// The record of this chunk doesn't match the footer's checksum.
    Corrupt { chunk: u64 },
}

/// Reassembles chunk records from a stream of lines. Lines from different chunks may be interleaved
/// with each other and with unrelated output.
#[derive(Debug, Default)]
pub(crate) struct RecordAssembler {
    /// The non-passing seeds read so far for each incomplete chunk. Their original lines are kept
    /// to verify the checksum in the chunk's footer.
    pending: BTreeMap<u64, Vec<(RunRecord, String)>>,
}

impl RecordAssembler {
    /// Processes the next line, which must not include its newline. Returns `None` unless it is a
    /// footer. A line that isn't part of any record, such as log output, is skipped.
    pub(crate) fn push_line(&mut self, line: &str) -> Option<RecordEnd> {
        if !line.starts_with('{') {
            return None;
        }

        let value: Value = serde_json::from_str(line).ok()?;
        match value.get("type")?.as_str()? {
            "run" => {
                let run: RunRecord = serde_json::from_value(value).ok()?;
                self.pending.entry(run.chunk?).or_default().push((run, format!("{line}\n")));
                None
            }
            "chunk" => Some(self.finish(serde_json::from_value(value).ok()?, line)),
            _ => None,
        }
    }

    /// Returns whether a chunk has been partly read, but has no footer line yet.
    pub(crate) fn has_incomplete_chunk(&self) -> bool {
        !self.pending.is_empty()
    }

    fn finish(&mut self, footer: ChunkFooter, line: &str) -> RecordEnd {
        let chunk = footer.chunk;
        let lines = self.pending.remove(&chunk).unwrap_or_default();

        // The checksum covers the parsed footer, so it would miss damage that parsing ignores.
        let is_canonical = format!("{line}\n") == json(&footer);
        let text: String = lines.iter().map(|(_, text)| text.as_str()).collect();
        if !is_canonical || checksum(&text, &footer) != footer.check {
            return RecordEnd::Corrupt { chunk };
        }

        let runs = lines.into_iter().map(|(run, _)| run).collect();
        let footer = ChunkFooter { check: String::new(), ..footer };
        RecordEnd::Complete(Box::new(ChunkRecord { runs, footer }))
    }
}
