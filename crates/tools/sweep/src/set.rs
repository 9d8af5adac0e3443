//! Collects and deduplicates the chunk records of one plan.
//!
//! A chunk can be run more than once, for example when a scheduler retries a job that was still
//! alive. Identical records are merged. Conflicting records for the same chunk are retained as
//! evidence of nondeterminism.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io::{self, BufRead};

use crate::plan::{SweepPlan, Work};
use crate::record::{Assembler, ChunkRecord, RecordLine};

/// The chunk records collected for a plan, along with any conflicting or invalid ones.
#[derive(Debug)]
pub struct RecordSet<'a> {
    plan: &'a SweepPlan,
    /// Each chunk's serialized record, compressed with zstd because a large sweep has tens of
    /// thousands of them.
    records: BTreeMap<u64, Box<[u8]>>,
    /// All versions of each chunk that has conflicting records.
    differing: BTreeMap<u64, BTreeSet<String>>,
    refused: Vec<RefusedRecord>,
}

/// A record that was read but rejected. Its chunk is treated as missing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RefusedRecord {
    /// The file or stream that contained the record.
    pub origin: String,
    /// The reason for the rejection.
    pub why: RecordProblem,
}

/// The reason why a record was rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RecordProblem {
    /// The input ended before the record's footer.
    Torn,
    /// The record is corrupt or doesn't match its chunk, for the given reason.
    Damaged(String),
    /// The record belongs to the plan with the given ID.
    OtherPlan(String),
}

impl fmt::Display for RefusedRecord {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let origin = &self.origin;
        match &self.why {
            RecordProblem::Torn => write!(out, "{origin}: truncated record (no footer)"),
            RecordProblem::Damaged(how) => write!(out, "{origin}: corrupt record: {how}"),
            RecordProblem::OtherPlan(plan) => {
                write!(out, "{origin}: the record belongs to a different plan, {plan}")
            }
        }
    }
}

impl<'a> RecordSet<'a> {
    /// Creates an empty set for a plan.
    #[must_use]
    pub fn new(plan: &'a SweepPlan) -> Self {
        RecordSet {
            plan,
            records: BTreeMap::new(),
            differing: BTreeMap::new(),
            refused: Vec::new(),
        }
    }

    /// Reads all records from `input`, skipping unrelated lines. Invalid records are added to the
    /// rejected list, labeled with `origin`.
    ///
    /// # Errors
    ///
    /// Returns any I/O error from `input`.
    pub fn read(&mut self, origin: &str, mut input: impl BufRead) -> io::Result<()> {
        let mut assembler = Assembler::default();
        let mut whole = 0_u64;
        let mut bytes = Vec::new();
        while input.read_until(b'\n', &mut bytes)? > 0 {
            let line = String::from_utf8_lossy(&bytes);
            let complete = line.ends_with('\n');
            match assembler.line(line.trim_end_matches('\n')) {
                RecordLine::Whole(record) if complete => {
                    whole += 1;
                    self.take(origin, *record);
                }
                RecordLine::Damaged(chunk, how) => {
                    self.refuse(format!("{origin}, chunk {chunk}"), RecordProblem::Damaged(how));
                    whole += 1;
                }
                _ => {}
            }
            bytes.clear();
        }
        if whole == 0 || !assembler.torn().is_empty() {
            self.refuse(origin.to_owned(), RecordProblem::Torn);
        }
        Ok(())
    }

    fn take(&mut self, origin: &str, record: ChunkRecord) {
        if record.footer.plan != self.plan.plan {
            return self.refuse(origin.to_owned(), RecordProblem::OtherPlan(record.footer.plan));
        }
        match self.fits(&record) {
            Ok(()) => self.insert(record),
            Err(how) => self.refuse(origin.to_owned(), RecordProblem::Damaged(how)),
        }
    }

    fn refuse(&mut self, origin: String, why: RecordProblem) {
        self.refused.push(RefusedRecord { origin, why });
    }

    /// Checks that a record's scenario and number of runs match its chunk in the plan.
    fn fits(&self, record: &ChunkRecord) -> Result<(), String> {
        let chunk = record.footer.chunk;
        let work = self.plan.work(chunk).ok_or(format!("the plan has no chunk {chunk}"))?;
        let (planned, seeds) = self.plan.scenario_of(work);
        let run = record.footer.run;
        let fits = match work {
            Work::Seeds { .. } => run == seeds,
            Work::Canary => run <= seeds,
        };
        if fits && record.footer.scenario == planned.name {
            return Ok(());
        }
        let found = &record.footer.scenario;
        Err(format!(
            "chunk {chunk} should have {seeds} seeds of {}, but the record has {run} of {found}",
            planned.name
        ))
    }

    /// Adds a record without validating it against the plan. If the chunk already has a different
    /// record, the conflict is retained.
    pub fn insert(&mut self, record: ChunkRecord) {
        let chunk = record.footer.chunk;
        let new = record.write();
        let old = self.get(chunk).map(|known| known.write());
        if old.as_ref() == Some(&new) {
            return;
        }
        // Keep the lexicographically smaller record, so that the result doesn't depend on arrival
        // order.
        if old.as_ref().is_none_or(|old| new < *old) {
            self.records.insert(chunk, pack(&new));
        }
        if let Some(old) = old {
            self.differing.entry(chunk).or_default().extend([old, new]);
        }
    }

    /// Returns the plan that the records belong to.
    #[must_use]
    pub fn plan(&self) -> &'a SweepPlan {
        self.plan
    }

    /// Decompresses and returns a chunk's record, if there is one.
    #[must_use]
    pub fn get(&self, chunk: u64) -> Option<ChunkRecord> {
        self.records.get(&chunk).map(|packed| unpack(packed))
    }

    /// Returns whether the set has a record for a chunk.
    #[must_use]
    pub fn contains(&self, chunk: u64) -> bool {
        self.records.contains_key(&chunk)
    }

    /// Returns each chunk that has conflicting records, with their serialized forms.
    pub fn differing(&self) -> impl Iterator<Item = (u64, &BTreeSet<String>)> {
        self.differing.iter().map(|(chunk, texts)| (*chunk, texts))
    }

    /// Returns the records that were rejected.
    #[must_use]
    pub fn refused(&self) -> &[RefusedRecord] {
        &self.refused
    }
}

fn pack(text: &str) -> Box<[u8]> {
    let packed =
        zstd::bulk::compress(text.as_bytes(), 1).expect("in-memory compression cannot fail");
    packed.into_boxed_slice()
}

fn unpack(packed: &[u8]) -> ChunkRecord {
    let text = zstd::decode_all(packed).expect("the record was compressed by this set");
    let text = String::from_utf8(text).expect("a serialized record is UTF-8");
    let mut assembler = Assembler::default();
    let record = text.lines().find_map(|line| match assembler.line(line) {
        RecordLine::Whole(record) => Some(*record),
        _ => None,
    });
    record.expect("a stored record is complete")
}
