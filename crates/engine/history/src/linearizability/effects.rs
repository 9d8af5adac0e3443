//! Predicates that describe what operations read and write, and which of them can be the source of
//! a value.

use std::collections::BTreeMap;

use squall_system::{Op, Output, ValueChange};

use crate::{Operation, Outcome};

/// The value of a key, or `None` if the key is absent.
pub(super) type Content<'a> = Option<&'a [u8]>;

/// Returns the value that a completed operation found: the result of a read, or the expected value
/// of a successful compare-and-swap.
pub(super) fn observed(operation: &Operation) -> Option<Content<'_>> {
    swapped_from(operation).or_else(|| seen_by(operation))
}

/// Returns the value that a successful compare-and-swap replaced.
pub(super) fn swapped_from(operation: &Operation) -> Option<Content<'_>> {
    match &operation.outcome {
        Outcome::Ok { output: Output::Swapped(true), .. } => expected_by(&operation.op),
        _ => None,
    }
}

/// Returns the value that the key holds after a put, delete or compare-and-swap takes effect.
/// Returns `None` for reads, appends, and compare-and-swaps that returned false.
pub(super) fn written_value(operation: &Operation) -> Option<Content<'_>> {
    match (operation.op.value_change(), &operation.outcome) {
        (_, Outcome::Ok { output: Output::Swapped(false), .. }) => None,
        (ValueChange::Set(value), _) => Some(value.map(|value| &value[..])),
        _ => None,
    }
}

/// Returns whether the operation definitely didn't take effect.
pub(super) fn failed(operation: &Operation) -> bool {
    matches!(operation.outcome, Outcome::Failed(_))
}

/// Returns whether `one` returned before `other` was invoked.
pub(super) fn precedes(one: &Operation, other: &Operation) -> bool {
    one.returned_seq < other.invoked_seq
}

/// Returns whether the operation can change the key from another value to `value`.
pub(super) fn can_produce(operation: &Operation, value: Content<'_>) -> bool {
    match operation.op.value_change() {
        _ if failed(operation) => false,
        ValueChange::Append(end) if end.is_empty() => value == Some(b""),
        ValueChange::Append(end) => value.is_some_and(|value| value.ends_with(end)),
        _ => written_value(operation) == Some(value) && expected_by(&operation.op) != Some(value),
    }
}

/// Returns whether the operation proves that the key didn't hold `value` just after it took effect.
pub(super) fn rules_out(operation: &Operation, value: Content<'_>) -> bool {
    let Outcome::Ok { output, .. } = &operation.outcome else { return false };
    match operation.op.value_change() {
        ValueChange::Keep => seen_by(operation).is_some_and(|seen| seen != value),
        _ if *output == Output::Swapped(false) => expected_by(&operation.op) == Some(value),
        ValueChange::Append(end) => value.is_none_or(|value| !value.ends_with(end)),
        ValueChange::Set(_) => written_value(operation).is_some_and(|made| made != value),
    }
}

/// Returns whether the operation proves that the key held `value` just after it took effect.
pub(super) fn confirms(operation: &Operation, value: Content<'_>) -> bool {
    let Outcome::Ok { .. } = &operation.outcome else { return false };
    seen_by(operation) == Some(value) || written_value(operation) == Some(value)
}

/// Returns whether the operation can change the key from `value` to another value.
pub(super) fn can_replace(operation: &Operation, value: Content<'_>) -> bool {
    match operation.op.value_change() {
        _ if failed(operation) => false,
        _ if expected_by(&operation.op).is_some_and(|expected| expected != value) => false,
        ValueChange::Append(end) => !end.is_empty() || value.is_none(),
        _ => written_value(operation).is_some_and(|made| made != value),
    }
}

/// An upper bound on the time at which a value was written.
pub(super) struct WriteBound<'a> {
    /// The value can't have been written after this sequence number.
    pub(super) until: u64,
    /// The operation that first observed the value, whose return provides the bound. Set only if
    /// the value has a single writer and was observed before that writer returned.
    pub(super) observer: Option<&'a Operation>,
    /// Whether the value has at most one source, counting the initial value as a source.
    pub(super) is_once: bool,
}

/// Computes the latest point at which `seen`, the value that `last` observed, could have been
/// written.
pub(super) fn write_bound<'a>(
    last: &Operation,
    seen: Content<'_>,
    initial: Content<'_>,
    all: &[&'a Operation],
) -> WriteBound<'a> {
    let in_time = |o: &&&Operation| o.invoked_seq < last.returned_seq && o.id != last.id;
    let mut writers = all.iter().filter(in_time).filter(|o| can_produce(o, seen));
    let first = writers.next();
    let more = writers.next();
    let is_once = more.is_none() && !(first.is_some() && initial == seen);
    let returns = [first, more].into_iter().flatten().chain(writers).map(|o| o.returned_seq);
    let until = returns.max().unwrap_or(0);

    let observers = all.iter().filter(|o| o.id != last.id && observed(o) == Some(seen));
    let observer = observers.min_by_key(|o| o.returned_seq).copied();
    match observer {
        // A value that is written only once was written by the time that it was first observed.
        Some(observer) if is_once && observer.returned_seq < until => {
            WriteBound { until: observer.returned_seq, observer: Some(observer), is_once }
        }
        _ => WriteBound { until, observer: None, is_once },
    }
}

/// Returns `true` if `bytes` can be built by appending suffixes to the initial value or to a
/// written value. Timing is ignored, and each suffix may be used any number of times.
pub(super) fn can_be_built<'a>(
    bytes: &[u8],
    initial: Content<'a>,
    operations: impl Iterator<Item = &'a Operation> + Clone,
) -> bool {
    fewest_uses(bytes, initial, operations, None).is_some()
}

/// Returns the minimum number of times that the suffix `counted` must be appended to build `bytes`,
/// or `None` if `bytes` can't be built at all. Uses dynamic programming over the prefixes of
/// `bytes`.
pub(super) fn fewest_uses<'a>(
    bytes: &[u8],
    initial: Content<'a>,
    operations: impl Iterator<Item = &'a Operation> + Clone,
    counted: Option<&[u8]>,
) -> Option<usize> {
    // `fewest[n]` is the answer for the first `n` bytes.
    let mut fewest: Vec<Option<usize>> = vec![None; bytes.len() + 1];
    let prefixes = operations.clone().filter_map(written_value).chain([initial]).flatten();
    for prefix in prefixes {
        if bytes.starts_with(prefix) {
            fewest[prefix.len()] = Some(0);
        }
    }

    // An append to an absent key starts from nothing, but an empty value needs an empty append.
    let is_absent = initial.is_none() || operations.clone().any(|o| written_value(o) == Some(None));
    let appended = appended(operations);
    if is_absent && !appended.is_empty() && (!bytes.is_empty() || appended.contains_key(&0)) {
        fewest[0] = Some(0);
    }

    for pos in 0..bytes.len() {
        let Some(so_far) = fewest[pos] else { continue };
        for (&length, suffixes) in appended.range(1..=bytes.len() - pos) {
            let suffix = &bytes[pos..pos + length];
            if suffixes.contains_key(suffix) {
                let uses = so_far + usize::from(counted == Some(suffix));
                let there = &mut fewest[pos + length];
                *there = Some(there.map_or(uses, |known| known.min(uses)));
            }
        }
    }

    fewest[bytes.len()]
}

/// Counts the appends of each suffix. The result is grouped by suffix length.
pub(super) fn appended<'a>(
    operations: impl Iterator<Item = &'a Operation>,
) -> BTreeMap<usize, BTreeMap<&'a [u8], usize>> {
    let mut appended: BTreeMap<usize, BTreeMap<&[u8], usize>> = BTreeMap::new();
    for operation in operations {
        if let ValueChange::Append(end) = operation.op.value_change() {
            *appended.entry(end.len()).or_default().entry(end).or_default() += 1;
        }
    }
    appended
}

/// Returns the suffixes that occur in `bytes` more often than they were appended.
pub(super) fn overused_suffixes<'a>(
    bytes: &'a [u8],
    appended: &BTreeMap<usize, BTreeMap<&'a [u8], usize>>,
) -> Vec<&'a [u8]> {
    let mut overused = Vec::new();
    for (&length, suffixes) in appended.range(1..) {
        let mut positions: BTreeMap<&[u8], usize> = BTreeMap::new();
        for suffix in bytes.windows(length).filter(|suffix| suffixes.contains_key(suffix)) {
            *positions.entry(suffix).or_default() += 1;
        }
        overused.extend(
            positions.into_iter().filter(|(suffix, count)| *count > suffixes[suffix]).map(|p| p.0),
        );
    }
    overused
}

/// Returns the value that a completed read returned, or `None` for other operations.
pub(super) fn seen_by(operation: &Operation) -> Option<Content<'_>> {
    operation.read_value().map(|seen| seen.map(|value| &value[..]))
}

/// Returns the value that a compare-and-swap expects, or `None` for other operations.
pub(super) fn expected_by(op: &Op) -> Option<Content<'_>> {
    op.expected_value().map(|expect| expect.map(|value| &value[..]))
}

/// Returns whether `part` is a substring of `whole`.
pub(super) fn contains(whole: &[u8], part: &[u8]) -> bool {
    part.is_empty() || whole.windows(part.len()).any(|window| window == part)
}
