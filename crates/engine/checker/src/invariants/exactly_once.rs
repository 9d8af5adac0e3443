//! A request takes effect once, however often it is tried (*thesis §6.3*), as the clients see it.
//!
//! * No read at a log index sees a write that says that it took effect after that index: it has
//!   taken effect before, too.
//! * What was appended once is in a value once.
//!
//! Only what is certain counts: a value is taken apart from its end, as long as one operation
//! alone can have written the piece there, down to a value that one operation alone has put.
//!
//! Not done here: a request that took effect twice in a row, or whose traces were overwritten
//! before a client looked. No client can see it.

use std::collections::{BTreeMap, BTreeSet};

use squall_history::violation::shown;
use squall_history::{History, Operation, Outcome, Violation};
use squall_system::{Change, Key, Output, Value};

use crate::findings::Findings;

invariant! {
    /// a request takes effect once, however often it is tried (thesis, 6.3)
    "exactly-once" needs Retry, Write {
        /// one append is in the value twice
        AppendedTwice = "appended-twice",
        /// a read saw an append that took effect at a later index
        SeenBefore = "seen-before",
    }
}

/// Pieces into which one value is taken apart, at most.
const PIECES_MAX: usize = 1_000;

/// The writer of each value on one key; `None` if several operations may have written it.
#[derive(Default)]
struct Writers<'a> {
    whole: BTreeMap<&'a [u8], Option<&'a Operation>>,
    pieces: BTreeMap<&'a [u8], Option<&'a Operation>>,
    /// The lengths of pieces.
    lengths: BTreeSet<usize>,
    reads: Vec<(&'a Operation, &'a Value, u64)>,
}

/// Looks for the first request of each kind that took effect twice.
pub(crate) fn find(history: &History, findings: &mut Findings) {
    let mut keys: BTreeMap<&Key, Writers<'_>> = BTreeMap::new();
    for operation in &history.operations {
        keys.entry(operation.op.key()).or_default().take(operation);
    }
    if let Some(initial) = &history.initial {
        for writers in keys.values_mut() {
            writers.whole.insert(initial, None);
        }
    }
    // Only the first violation of each kind is kept. Check the reads in the order in which they
    // returned, so that the verdict doesn't depend on key names.
    let reads =
        keys.values().flat_map(|writers| writers.reads.iter().map(move |read| (writers, *read)));
    let mut reads: Vec<_> = reads.collect();
    reads.sort_by_key(|(_, (read, ..))| read.returned_seq);
    for (writers, (read, value, index)) in reads {
        writers.judge(read, value, index, findings);
    }
}

impl<'a> Writers<'a> {
    fn take(&mut self, operation: &'a Operation) {
        match (operation.op.change(), &operation.outcome) {
            (_, Outcome::Failed(_)) => {}
            (Change::Set(Some(value)), _) => {
                let writer = self.whole.entry(value);
                writer.and_modify(|other| *other = None).or_insert(Some(operation));
            }
            (Change::Append(value), _) => {
                let writer = self.pieces.entry(value);
                writer.and_modify(|other| *other = None).or_insert(Some(operation));
                self.lengths.insert(value.len());
            }
            (Change::Keep, Outcome::Ok { output: Output::Value(Some(value)), index, .. })
                if *index > 0 =>
            {
                self.reads.push((operation, value, *index));
            }
            _ => {}
        }
    }

    fn judge(&self, read: &Operation, value: &Value, index: u64, findings: &mut Findings) {
        let Some(seen) = self.take_apart(value) else { return };
        let mut once = BTreeSet::new();
        for write in seen {
            if !once.insert(write.id) {
                findings.add(violation(Kind::AppendedTwice, write, read, "is in it twice"));
            }
            if let Outcome::Ok { index: later, .. } = write.outcome
                && later > index
            {
                let what = format!("says that it took effect at {later}");
                findings.add(violation(Kind::SeenBefore, write, read, &what));
            }
        }
    }

    /// The operations that made the value; `None` if that is not certain.
    fn take_apart(&self, value: &[u8]) -> Option<Vec<&'a Operation>> {
        let mut rest = value;
        let mut seen = Vec::new();
        while seen.len() < PIECES_MAX {
            // Before the first append the key was absent, or held an empty value: nobody can tell.
            if rest.is_empty() {
                return Some(seen);
            }
            let put = self.whole.get(rest).copied();
            let mut pieces = self
                .lengths
                .iter()
                .filter(|&&length| length > 0 && length <= rest.len())
                .filter_map(|length| self.pieces.get(&rest[rest.len() - length..]).copied());
            match (put, pieces.next(), pieces.next()) {
                (Some(Some(put)), None, _) => {
                    seen.push(put);
                    return Some(seen);
                }
                (None, Some(Some(piece)), None) => {
                    seen.push(piece);
                    rest = rest.strip_suffix(&piece.op.value()?[..])?;
                }
                _ => return None,
            }
        }
        None
    }
}

fn violation(kind: Kind, write: &Operation, read: &Operation, what: &str) -> Violation {
    let index = match read.outcome {
        Outcome::Ok { index, .. } => index,
        _ => 0,
    };
    let message = format!(
        "{}'s read of {} at index {index} saw {}'s {}, which {what}",
        read.id,
        shown(write.op.key()),
        write.id,
        write.op.name()
    );
    Violation::new(kind, message).with_operations(&[write, read])
}
