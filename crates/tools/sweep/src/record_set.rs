//! Collects and deduplicates the chunk records of one manifest.
//!
//! A chunk can be run more than once, for example when a scheduler retries a job that was still
//! alive. Identical records are merged. Conflicting records for the same chunk are retained as
//! evidence of nondeterminism.
//!
//! If a sweep stops in the middle of a chunk, its record is partial: it covers a prefix of the chunk's
//! seeds. A longer record of the same chunk replaces it.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufRead, Read};

use crate::manifest::SweepManifest;
use crate::record::{ChunkRecord, RecordAssembler, RecordEnd};

/// The length at which a line is split, so that a job's log without newlines can't exhaust the memory.
const MAX_LINE_BYTES: u64 = 64 << 20;

/// The chunk records collected for a manifest, along with any conflicting or invalid ones.
#[derive(Debug)]
pub struct RecordSet<'a> {
    manifest: &'a SweepManifest,
    /// Each chunk's serialized record, compressed with zstd because a large sweep has tens of
    /// thousands of them.
    records: BTreeMap<u64, Box<[u8]>>,
    /// The chunks whose record is partial.
    partial_chunks: BTreeSet<u64>,
    /// Every distinct serialized record for each chunk whose records conflict.
    conflicting_chunks: BTreeMap<u64, BTreeSet<String>>,
    rejected_records: Vec<RejectedRecord>,
}

/// A record that was read but rejected. Its chunk is treated as missing.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{origin}: {reason}")]
pub struct RejectedRecord {
    /// The file or stream that contained the record.
    pub origin: String,
    /// The reason for the rejection.
    pub reason: RecordError,
}

/// The reason a chunk's record was rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// The input ended before the record's footer.
    #[error("truncated record (no footer)")]
    Truncated,
    /// The record is corrupt or doesn't match its chunk, for the given reason.
    #[error("corrupt record: {0}")]
    Corrupt(String),
    /// The record belongs to a different sweep manifest, which has the given ID.
    #[error("the record belongs to a different manifest, {0}")]
    OtherManifest(String),
}

impl<'a> RecordSet<'a> {
    /// Creates an empty set for a manifest.
    #[must_use]
    pub fn new(manifest: &'a SweepManifest) -> Self {
        RecordSet {
            manifest,
            records: BTreeMap::new(),
            partial_chunks: BTreeSet::new(),
            conflicting_chunks: BTreeMap::new(),
            rejected_records: Vec::new(),
        }
    }

    /// Reads all records from `input`, skipping unrelated lines. Invalid records are added to the
    /// rejected list, labeled with `origin`.
    ///
    /// # Errors
    ///
    /// Returns any I/O error from `input`.
    pub fn read_records(&mut self, origin: &str, mut input: impl BufRead) -> io::Result<()> {
        let mut assembler = RecordAssembler::default();
        let mut has_footer = false;
        let mut bytes = Vec::new();
        while input.by_ref().take(MAX_LINE_BYTES).read_until(b'\n', &mut bytes)? > 0 {
            let line = String::from_utf8_lossy(&bytes);
            match assembler.push_line(line.trim_matches(['\u{feff}', '\r', '\n'])) {
                Some(RecordEnd::Complete(record)) if line.ends_with('\n') => {
                    has_footer = true;
                    match self.validate(&record) {
                        Ok(()) => self.insert(*record),
                        Err(reason) => self.reject(origin.to_owned(), reason),
                    }
                }
                Some(RecordEnd::Corrupt { chunk }) => {
                    has_footer = true;
                    let reason = RecordError::Corrupt("checksum mismatch".to_owned());
                    self.reject(format!("{origin}, chunk {chunk}"), reason);
                }
                _ => {}
            }
            bytes.clear();
        }

        if !has_footer || assembler.has_incomplete_chunk() {
            self.reject(origin.to_owned(), RecordError::Truncated);
        }
        Ok(())
    }

    fn reject(&mut self, origin: String, reason: RecordError) {
        self.rejected_records.push(RejectedRecord { origin, reason });
    }

    /// Checks that a record belongs to the manifest, and that its scenario and number of runs match its
    /// chunk there.
    fn validate(&self, record: &ChunkRecord) -> Result<(), RecordError> {
        if record.footer.manifest != self.manifest.id {
            return Err(RecordError::OtherManifest(record.footer.manifest.clone()));
        }

        let chunk = record.footer.chunk;
        let Some(work) = self.manifest.chunk_spec(chunk) else {
            return Err(RecordError::Corrupt(format!("the sweep manifest has no chunk {chunk}")));
        };
        let planned = &self.manifest.scenarios[work.scenario];
        let seeds = work.seed_count();

        let run = record.footer.run;
        if run <= seeds && record.footer.scenario == planned.name {
            return Ok(());
        }

        let found = &record.footer.scenario;
        Err(RecordError::Corrupt(format!(
            "chunk {chunk} should contain {seeds} seeds of scenario {}, but the record contains {run} seeds of scenario {found}",
            planned.name
        )))
    }

    /// Adds a record without validating it against the manifest. If it contradicts the chunk's current
    /// record, both are kept as evidence of nondeterminism.
    pub fn insert(&mut self, record: ChunkRecord) {
        let chunk = record.footer.chunk;
        let is_partial = self.manifest.is_partial(&record);
        let new = record.to_json_lines();

        let mut is_better = true;
        let mut conflicting = None;
        if let Some(known) = self.get(chunk) {
            // Keep the record that has come further, or else the lexicographically smaller one, so
            // that the result doesn't depend on arrival order.
            let old = known.to_json_lines();
            is_better = (progress(&record), Reverse(&new)) > (progress(&known), Reverse(&old));
            if !self.agree(known, record) {
                conflicting = Some(old);
            }
        }

        if is_better {
            self.records.insert(chunk, compress(&new));
            if is_partial {
                self.partial_chunks.insert(chunk);
            } else {
                self.partial_chunks.remove(&chunk);
            }
        }
        if let Some(old) = conflicting {
            self.conflicting_chunks.entry(chunk).or_default().extend([old, new]);
        }
    }

    /// Returns whether two records of a chunk can both come from deterministic runs.
    fn agree(&self, one: ChunkRecord, other: ChunkRecord) -> bool {
        let mut records = [one, other].map(repeatable_part);
        records.sort_by_key(|record| record.footer.run);
        let [shorter, longer] = records;
        if shorter.footer.run < longer.footer.run && self.manifest.is_partial(&shorter) {
            return longer.runs.starts_with(&shorter.runs);
        }
        shorter == longer
    }

    /// Returns the manifest that the records belong to.
    #[must_use]
    pub fn manifest(&self) -> &'a SweepManifest {
        self.manifest
    }

    /// Decompresses and returns a chunk's record, if there is one.
    #[must_use]
    pub fn get(&self, chunk: u64) -> Option<ChunkRecord> {
        self.records.get(&chunk).map(|packed| decompress(packed))
    }

    /// Returns whether the set has a record for a chunk, even a partial one.
    #[must_use]
    pub fn contains(&self, chunk: u64) -> bool {
        self.records.contains_key(&chunk)
    }

    /// Returns whether the set has a record that covers all of a chunk.
    #[must_use]
    pub fn is_complete(&self, chunk: u64) -> bool {
        self.contains(chunk) && !self.partial_chunks.contains(&chunk)
    }

    /// Returns each chunk that has conflicting records, with their serialized forms.
    pub fn conflicting_chunks(&self) -> impl Iterator<Item = (u64, &BTreeSet<String>)> {
        self.conflicting_chunks.iter().map(|(chunk, texts)| (*chunk, texts))
    }

    /// Returns the records that were rejected.
    #[must_use]
    pub fn rejected_records(&self) -> &[RejectedRecord] {
        &self.rejected_records
    }
}

/// Returns how far a record has come: its number of runs, the violations of an unfinished one, and the
/// number of its explanations.
fn progress(record: &ChunkRecord) -> (u64, Option<usize>, usize) {
    let unfinished = record.unfinished_run().map(|run| run.violations.len());
    let violations = record.runs.iter().flat_map(|run| &run.violations);
    let explained = violations.filter(|violation| !violation.explanation.is_empty()).count();
    (record.footer.run, unfinished, explained)
}

/// Removes the parts of a record that may differ between identical runs. An unfinished seed can end
/// anywhere, and a message can quote the system's error text, which may contain memory addresses.
fn repeatable_part(mut record: ChunkRecord) -> ChunkRecord {
    record.runs.pop_if(|run| run.is_unfinished());
    for run in &mut record.runs {
        run.reason = None;
        for violation in &mut run.violations {
            violation.message.clear();
            violation.explanation.clear();
        }
    }
    record
}

fn compress(text: &str) -> Box<[u8]> {
    let packed =
        zstd::bulk::compress(text.as_bytes(), 1).expect("in-memory compression cannot fail");
    packed.into_boxed_slice()
}

fn decompress(packed: &[u8]) -> ChunkRecord {
    let text = zstd::decode_all(packed).expect("the record was compressed by this set");
    let text = String::from_utf8(text).expect("a serialized record is UTF-8");
    ChunkRecord::from_json_lines(&text).expect("a stored record is complete")
}
