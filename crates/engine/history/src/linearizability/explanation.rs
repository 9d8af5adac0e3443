//! The kinds of linearizability violation, and the messages that describe them.
//!
//! A message is generated from a [`ViolationExplanation`] alone, so tests can verify the
//! explanation against the history instead of parsing text.

use squall_system::{Output, Value};

use super::describe::{OperationTerminology, quoted, text, time};
use super::effects::{can_produce, observed, swapped_from};
use crate::{Operation, Outcome};

/// The maximum number of operations that a message lists by name.
const MAX_NAMED: usize = 6;

/// Declares [`AnomalyKind`]. Each variant's doc comment is shown to users as its description.
macro_rules! anomaly_kinds {
    ($(#[doc = $meaning:literal] $Kind:ident = $name:literal,)+) => {
        squall_system::named! {
            /// A way in which a history can fail to be linearizable.
            pub enum AnomalyKind { $(#[doc = $meaning] $Kind = $name,)+ }
        }

        impl AnomalyKind {
            /// The name and description of each kind.
            pub const DESCRIPTIONS: &[(&str, &str)] = &[$(($name, $meaning.trim_ascii()),)+];
        }
    };
}

anomaly_kinds! {
    /// a read returned a value that had been overwritten before the read was invoked
    StaleRead = "stale-read",
    /// an acknowledged write was lost, or two compare-and-swaps replaced the same value
    LostUpdate = "lost-update",
    /// an operation observed a value that no client had written
    ValueNeverWritten = "value-never-written",
    /// an operation observed the value of a write that failed
    DirtyRead = "dirty-read",
    /// a value reappeared after clients had seen it overwritten
    ValueReappeared = "value-reappeared",
    /// a client read a newer value and then an older one
    NonMonotonicReads = "non-monotonic-reads",
    /// an append was applied more often than it was requested
    DuplicateApplication = "duplicate-application",
    /// a lock was acquired while another client held it
    TwoHolders = "two-holders",
    /// a lock was released while no client held it
    NotHeld = "not-held",
    /// no sequential order of the operations produces the recorded responses
    NotLinearizable = "not-linearizable",
}

/// An explanation of why the failing response in a [`Counterexample`](super::Counterexample) is
/// impossible.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ViolationExplanation {
    /// No operation can have produced the observed value.
    NeverWritten,
    /// The observed value depends on this write, which was not invoked until after the failing
    /// response.
    NotYetWritten(Operation),
    /// The observed value depends on this write, which failed.
    FailedWrite(Operation),
    /// The observed value contains a suffix more often than it was appended.
    RepeatedAppend {
        /// All appends of the suffix that were invoked before the response and didn't fail.
        appends: Vec<Operation>,
        /// The minimum number of appends needed to produce the observed value.
        times: usize,
    },
    /// Two compare-and-swaps replaced the same value, which can't have been restored between them.
    BothSwapped {
        /// The other compare-and-swap.
        other: Operation,
        /// An earlier operation that observed the replaced value, proving that it had been written
        /// by then. Set only if the write returned too late to prove this.
        since: Option<Operation>,
    },
    /// An earlier operation missed an append that had already completed. The failing response only
    /// reveals this, by showing that the append extended the value that the earlier one observed.
    MissedAppend {
        /// The operation that is at fault.
        stale: Operation,
        /// The append that it missed.
        append: Box<Operation>,
    },
    /// The observed value had been overwritten, and no operation of the counterexample can have
    /// restored it.
    Overwritten {
        /// An operation that completed earlier, and wrote or observed a different value.
        by: Operation,
        /// An earlier operation that observed the overwritten value, proving that it had been
        /// written by then. Set only if the write returned too late to prove this.
        since: Option<Operation>,
        /// The kind of anomaly: [`AnomalyKind::StaleRead`], [`AnomalyKind::LostUpdate`],
        /// [`AnomalyKind::ValueReappeared`] or [`AnomalyKind::NonMonotonicReads`].
        kind: AnomalyKind,
    },
    /// A concurrent operation observed a different value, and no write can have taken effect
    /// between the two observations.
    ConflictingReads {
        /// The operation that observed the other value.
        other: Operation,
        /// Earlier operations that observed the two values, proving that the values had been
        /// written by then. An operation is included only if the value's write returned too late to
        /// prove this.
        since: Vec<Operation>,
    },
    /// A compare-and-swap returned false although the key held the expected value. The field is the
    /// operation that wrote or observed that value, or `None` if it is the initial value.
    SpuriousMismatch(Option<Operation>),
    /// A lock was acquired while another client still held it. The field is the holder's acquire
    /// operation.
    LockHeld(Operation),
    /// A lock was released while it was free. The field, if set, is an earlier release after which
    /// no client could have acquired the lock.
    LockNotHeld(Option<Operation>),
    /// A set without removals lacks the element of this addition, which had completed.
    MissedAddition(Operation),
    /// No order of these operations explains the response, and no more specific explanation
    /// applies.
    NoOrder(Vec<Operation>),
    /// No order of the calls on an object explains the response. The displayed calls are the end of
    /// the longest partial linearization.
    NoObjectOrder {
        /// The object's state before the displayed calls.
        before: Option<Value>,
        /// The object's state after all of them but the failing one.
        after: Option<Value>,
    },
}

impl ViolationExplanation {
    /// Returns the kind of anomaly, which becomes part of the violation's signature.
    #[must_use]
    pub fn kind(&self) -> AnomalyKind {
        match self {
            ViolationExplanation::NeverWritten
            | ViolationExplanation::NotYetWritten(_)
            | ViolationExplanation::SpuriousMismatch(None) => AnomalyKind::ValueNeverWritten,
            ViolationExplanation::FailedWrite(_) => AnomalyKind::DirtyRead,
            ViolationExplanation::RepeatedAppend { .. } => AnomalyKind::DuplicateApplication,
            ViolationExplanation::BothSwapped { .. } => AnomalyKind::LostUpdate,
            ViolationExplanation::Overwritten { kind, .. } => *kind,
            ViolationExplanation::ConflictingReads { .. }
            | ViolationExplanation::MissedAppend { .. }
            | ViolationExplanation::SpuriousMismatch(Some(_)) => AnomalyKind::StaleRead,
            ViolationExplanation::LockHeld(_) => AnomalyKind::TwoHolders,
            ViolationExplanation::LockNotHeld(_) => AnomalyKind::NotHeld,
            ViolationExplanation::MissedAddition(_)
            | ViolationExplanation::NoOrder(_)
            | ViolationExplanation::NoObjectOrder { .. } => AnomalyKind::NotLinearizable,
        }
    }

    /// Returns the operations that support this explanation, excluding the failing operation
    /// itself. The list is empty if there are too many to name in the message.
    #[must_use]
    pub fn supporting_operations(&self) -> Vec<&Operation> {
        match self {
            ViolationExplanation::NeverWritten
            | ViolationExplanation::SpuriousMismatch(None)
            | ViolationExplanation::LockNotHeld(None)
            | ViolationExplanation::NoObjectOrder { .. } => Vec::new(),
            ViolationExplanation::NotYetWritten(one)
            | ViolationExplanation::FailedWrite(one)
            | ViolationExplanation::SpuriousMismatch(Some(one))
            | ViolationExplanation::MissedAddition(one)
            | ViolationExplanation::LockHeld(one)
            | ViolationExplanation::LockNotHeld(Some(one)) => vec![one],
            ViolationExplanation::RepeatedAppend { appends, .. } if appends.len() > MAX_NAMED => {
                Vec::new()
            }
            ViolationExplanation::RepeatedAppend { appends, .. } => appends.iter().collect(),
            ViolationExplanation::BothSwapped { other: one, since }
            | ViolationExplanation::Overwritten { by: one, since, .. } => {
                since.iter().chain([one]).collect()
            }
            ViolationExplanation::ConflictingReads { other, since } => {
                since.iter().chain([other]).collect()
            }
            ViolationExplanation::MissedAppend { stale, append } => vec![append, stale],
            ViolationExplanation::NoOrder(others) if others.len() > MAX_NAMED => Vec::new(),
            ViolationExplanation::NoOrder(others) => others.iter().collect(),
        }
    }

    /// Returns the operation whose response is wrong, given the failing operation `last`.
    pub(super) fn blamed<'a>(&'a self, last: &'a Operation) -> &'a Operation {
        match self {
            ViolationExplanation::MissedAppend { stale, .. } => stale,
            _ => last,
        }
    }

    /// Formats the message for the failing operation `last`, without a final period. `shown` holds
    /// the operations that are displayed with the message.
    pub(super) fn message(
        &self,
        last: &Operation,
        shown: &[Operation],
        vocabulary: OperationTerminology,
    ) -> String {
        let blamed = vocabulary.describe(self.blamed(last));
        let message = blamed + &self.contradiction(last, vocabulary);

        // Two observations don't contradict each other unless the writes came first.
        let observers = match self {
            ViolationExplanation::Overwritten { by, kind: AnomalyKind::StaleRead, .. }
                if by.op.is_read() =>
            {
                vec![last]
            }
            ViolationExplanation::ConflictingReads { other, .. } => vec![other, last],
            _ => return message,
        };

        let writes = observers.into_iter().filter_map(|o| self.earlier_write(o, shown, vocabulary));
        let writes: Vec<String> = writes.collect();
        if writes.is_empty() {
            message
        } else {
            format!("{message}, after {}", writes.join(" and "))
        }
    }

    /// Describes the displayed write whose value `observer` saw, and the time by which it had taken
    /// effect.
    fn earlier_write(
        &self,
        observer: &Operation,
        shown: &[Operation],
        vocabulary: OperationTerminology,
    ) -> Option<String> {
        let value = observed(observer)?;
        let is_source =
            |o: &&Operation| o.invoked_seq < observer.returned_seq && can_produce(o, value);
        let write = shown.iter().filter(is_source).max_by_key(|o| o.returned_seq)?;

        let since = match self {
            ViolationExplanation::Overwritten { since, .. } => since.as_slice(),
            ViolationExplanation::ConflictingReads { since, .. } => since,
            _ => &[],
        };
        let name = vocabulary.identify(write);
        match since.iter().find(|o| observed(o) == Some(value)) {
            Some(o) => Some(format!("op {} had seen {name} at {}", o.id, time(o.returned_at))),
            None if write.returned_seq == u64::MAX => None,
            None => Some(format!("{name} had completed at {}", time(write.returned_at))),
        }
    }

    /// Formats the second half of the message, which states the contradiction.
    fn contradiction(&self, last: &Operation, vocabulary: OperationTerminology) -> String {
        let describe = |one: &Operation| vocabulary.identify(one);
        match self {
            ViolationExplanation::NeverWritten => never_written(last),
            ViolationExplanation::NotYetWritten(write) => {
                format!(", before {} was invoked at {}", describe(write), time(write.invoked_at))
            }
            ViolationExplanation::FailedWrite(write) if write.returned_seq < last.returned_seq => {
                format!(", although {} had failed", describe(write))
            }
            ViolationExplanation::FailedWrite(write) => {
                format!(", although {} failed", describe(write))
            }
            ViolationExplanation::RepeatedAppend { appends, times } => {
                repeated(last, appends, *times, vocabulary)
            }
            ViolationExplanation::BothSwapped { other, .. } => {
                format!(", but so did {}", describe(other))
            }
            ViolationExplanation::Overwritten { by, kind, .. } => {
                replaced(last, by, *kind, vocabulary)
            }
            ViolationExplanation::MissedAppend { append, .. } => {
                missed_append(last, append, vocabulary)
            }
            ViolationExplanation::ConflictingReads { other, .. } => {
                format!(", but {}", vocabulary.describe(other))
            }
            ViolationExplanation::SpuriousMismatch(None) => {
                ", but no client had changed the key".to_owned()
            }
            ViolationExplanation::SpuriousMismatch(Some(by)) => {
                replaced(last, by, AnomalyKind::StaleRead, vocabulary)
            }
            ViolationExplanation::LockHeld(holder) => {
                let who = holder.id;
                format!(", but op {who} had held it since {}", time(holder.returned_at))
            }
            ViolationExplanation::LockNotHeld(None) => ", but no client held it".to_owned(),
            ViolationExplanation::LockNotHeld(Some(other)) => {
                let who = other.id;
                let at = time(other.returned_at);
                format!(
                    ", but op {who} had released it at {at} and no client acquired it in between"
                )
            }
            ViolationExplanation::MissedAddition(addition) => {
                let at = time(addition.returned_at);
                format!(", and missed {}, which had completed at {at}", describe(addition))
            }
            ViolationExplanation::NoObjectOrder { before, after } => {
                let [before, after] = [before, after]
                    .map(|held| held.as_deref().map_or("nothing".to_owned(), quoted));
                format!(
                    ", which is impossible in any order of the calls; in the longest valid order, \
                     the object holds {before} before the other calls shown, and {after} after them"
                )
            }
            ViolationExplanation::NoOrder(others) => no_order(others, vocabulary),
        }
    }
}

fn missed_append(last: &Operation, append: &Operation, vocabulary: OperationTerminology) -> String {
    format!(
        ", missing {}, which had completed at {}; the append was not overwritten, since {}",
        vocabulary.identify(append),
        time(append.returned_at),
        vocabulary.describe(last)
    )
}

fn no_order(others: &[Operation], vocabulary: OperationTerminology) -> String {
    match others.len() {
        0 => ", which is impossible in any order of the operations".to_owned(),
        1..=MAX_NAMED => {
            let others: Vec<String> = others.iter().map(|one| vocabulary.identify(one)).collect();
            format!(", which is impossible in any order with {}", others.join(", "))
        }
        count => format!(", which is impossible in any order with the {count} other operations"),
    }
}

fn never_written(last: &Operation) -> String {
    let key = text(last.op.key());
    match observed(last).flatten() {
        None => format!(", but no client deleted {key}"),
        Some(_) if last.op.is_read() => format!(", which no client wrote to {key}"),
        Some(seen) => format!(", but no client wrote {} to {key}", quoted(seen)),
    }
}

fn repeated(
    last: &Operation,
    appends: &[Operation],
    times: usize,
    vocabulary: OperationTerminology,
) -> String {
    let Some(first) = appends.first() else { return String::new() };
    let seen = observed(last).flatten().map_or(String::new(), quoted);
    let context = if last.op.is_read() { "in which".to_owned() } else { format!("but in {seen}") };
    let request = vocabulary.describe_request(first);

    match appends {
        [one] => format!(", {context} {} appears {times} times", vocabulary.identify(one)),
        many if many.len() <= MAX_NAMED => {
            let who: Vec<String> = many.iter().map(|one| format!("op {}", one.id)).collect();
            let who = who.join(", ");
            format!(", {context} {request} appears {times} times, although only {who} requested it")
        }
        many => {
            format!(
                ", {context} {request} appears {times} times, although it was requested only {} times",
                many.len()
            )
        }
    }
}

fn replaced(
    last: &Operation,
    by: &Operation,
    kind: AnomalyKind,
    vocabulary: OperationTerminology,
) -> String {
    let seen = vocabulary.describe(by);
    let completed = matches!(by.outcome, Outcome::Ok { output: Output::Done, .. });

    match kind {
        AnomalyKind::ValueReappeared if last.op.is_read() => {
            format!(" again, after {seen}")
        }
        AnomalyKind::ValueReappeared => format!(", after {seen}"),
        AnomalyKind::NonMonotonicReads => format!(", although {seen}"),
        _ if completed || swapped_from(by).is_some() => {
            format!(", but {} had completed at {}", vocabulary.identify(by), time(by.returned_at))
        }
        _ => format!(", but {seen}"),
    }
}
