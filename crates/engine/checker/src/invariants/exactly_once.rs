//! A request takes effect at most once, however often it is retried (thesis §6.3).
//!
//! The check uses only the client history, and looks for two symptoms:
//!
//! * A read at some log index sees a write that was acknowledged at a later index, so the write
//!   must also have been applied earlier.
//! * A value contains the same append twice.
//!
//! To find the writes that a read saw, the check strips known appends from the end of the value
//! until it reaches a known put or the empty string. For example, after `put a`, `append 1;` and
//! `append 2;`, the value `a1;2;1;` decomposes into the put and three appends, one of which is a
//! duplicate. If any step is ambiguous, the read is skipped.
//!
//! A duplicate that no read can observe, such as a put applied twice in a row, isn't detected.

use std::collections::{BTreeMap, BTreeSet};

use squall_history::display::display_bytes;
use squall_history::{History, Operation, Outcome};
use squall_system::{Key, Output, Value, ValueChange};
use squall_trace::Violation;

use crate::violation_log::ViolationLog;

invariant! {
    /// a request takes effect at most once, however often it is retried (thesis §6.3)
    ExactlyOnce needs Retry, Write, Observation {
        /// a value contains the same append twice
        AppendedTwice = "appended-twice" from [],
        /// a read saw a write that was acknowledged at a later log index
        SeenBefore = "seen-before" from [],
    }
}

/// The maximum number of writes (a put and its appends) that the check traces a single value back
/// to.
const MAX_WRITES_PER_VALUE: usize = 1_000;

/// A value behind its first bytes as a number, which settles most comparisons without reading it.
type SortKey<'a> = (u64, &'a [u8]);

fn sort_key(value: &[u8]) -> SortKey<'_> {
    (value.first_chunk().map_or(0, |start| u64::from_ne_bytes(*start)), value)
}

/// The puts, appends and reads of one key. `puts` and `appends` map each written value to the
/// operation that wrote it, or to `None` if several operations may have written it.
#[derive(Default)]
struct Writers<'a> {
    puts: BTreeMap<SortKey<'a>, Option<&'a Operation>>,
    appends: BTreeMap<&'a [u8], Option<&'a Operation>>,
    /// The distinct lengths of appended values.
    lengths: BTreeSet<usize>,
    reads: Vec<(&'a Operation, &'a Value, u64)>,
}

/// Checks every read in `history` for writes that took effect twice.
pub(crate) fn find(history: &History, violations: &mut ViolationLog) {
    let mut keys: BTreeMap<&Key, Writers<'_>> = BTreeMap::new();
    for operation in &history.operations {
        keys.entry(operation.op.key()).or_default().add(operation);
    }
    if let Some(initial) = &history.initial {
        for writers in keys.values_mut() {
            writers.puts.insert(sort_key(initial), None);
        }
    }

    // The judge shows the first violation on a key, so check the reads in the order of their return.
    let reads =
        keys.values().flat_map(|writers| writers.reads.iter().map(move |read| (writers, *read)));
    let mut reads: Vec<_> = reads.collect();
    reads.sort_by_key(|(_, (read, ..))| read.returned_seq);

    for (writers, (read, value, index)) in reads {
        writers.check_read(read, value, index, violations);
    }
}

impl<'a> Writers<'a> {
    fn add(&mut self, operation: &'a Operation) {
        match (operation.op.value_change(), &operation.outcome) {
            (_, Outcome::Failed(_)) => {}
            (ValueChange::Set(Some(value)), _) => {
                let writer = self.puts.entry(sort_key(value));
                writer.and_modify(|other| *other = None).or_insert(Some(operation));
            }
            (ValueChange::Append(value), _) => {
                let writer = self.appends.entry(value);
                writer.and_modify(|other| *other = None).or_insert(Some(operation));
                self.lengths.insert(value.len());
            }
            (ValueChange::Keep, Outcome::Ok { output: Output::Value(Some(value)), index, .. })
                if *index > 0 =>
            {
                self.reads.push((operation, value, *index));
            }
            _ => {}
        }
    }

    fn check_read(
        &self,
        read: &Operation,
        value: &'a Value,
        index: u64,
        violations: &mut ViolationLog,
    ) {
        let Some(seen) = self.decompose(value) else { return };
        let mut once = BTreeSet::new();
        for write in seen {
            if !once.insert(write.id) {
                let what = "appears in the value twice";
                violations.add(violation(Kind::AppendedTwice, write, read, index, what));
            }

            if let Outcome::Ok { index: later, .. } = write.outcome
                && later > index
            {
                let what = format!("was acknowledged at the later index {later}");
                violations.add(violation(Kind::SeenBefore, write, read, index, &what));
            }
        }
    }

    /// Returns the writes that produced `value`, newest first, or `None` if they can't be
    /// determined unambiguously.
    fn decompose(&self, value: &'a [u8]) -> Option<Vec<&'a Operation>> {
        let mut rest = value;
        let mut seen = Vec::new();
        while seen.len() < MAX_WRITES_PER_VALUE {
            // Before the first append, the key may have been absent or empty. Reads can't tell
            // which.
            if rest.is_empty() {
                return Some(seen);
            }

            let put = self.puts.get(&sort_key(rest)).copied();
            let mut appends = self
                .lengths
                .iter()
                .filter(|&&length| length > 0 && length <= rest.len())
                .filter_map(|length| self.appends.get(&rest[rest.len() - length..]).copied());

            match (put, appends.next(), appends.next()) {
                (Some(Some(put)), None, _) => {
                    seen.push(put);
                    return Some(seen);
                }
                (None, Some(Some(append)), None) => {
                    seen.push(append);
                    rest = rest.strip_suffix(&append.op.value()?[..])?;
                }
                _ => return None,
            }
        }
        None
    }
}

fn violation(kind: Kind, write: &Operation, read: &Operation, index: u64, what: &str) -> Violation {
    let message = format!(
        "the read of {} at index {index} (op {}) saw op {} ({}), which {what}",
        display_bytes(write.op.key()),
        read.id,
        write.id,
        write.op.name()
    );
    Violation::new(kind, message).with_operations(&[write, read])
}
