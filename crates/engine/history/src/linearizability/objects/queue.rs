//! Checks the linearizability of a FIFO queue in O(n log n) time, provided that no element is
//! enqueued twice.
//!
//! With unique elements, every dequeue identifies its enqueue. Each element then has two intervals,
//! and it only remains to put the elements in order. Element `a` must precede `b` if the enqueue of
//! `a` returned before the enqueue of `b` was invoked, or if the dequeue of `a` returned before
//! either operation on `b` was invoked. The history is linearizable if and only if these
//! constraints have no cycle, and every dequeue that found the queue empty contains an instant at
//! which no element has to be in the queue. An element has to be there from the return of its
//! enqueue to the invocation of its dequeue. (Henzinger, Sezgin and Vafeiadis, "Aspect-Oriented
//! Linearizability Proofs", 2013; Emmi and Enea, "Sound, Complete, and Tractable Linearizability
//! Monitoring for Concurrent Collections", 2018.)
//!
//! ```text
//! |- enqueue a -|  |- enqueue b -|  |- dequeue b -|  |- dequeue a -|
//! ```
//!
//! Here the enqueues put `a` first and the dequeues put `b` first, which is a cycle.
//!
//! # Unknown outcomes
//!
//! An enqueue with an unknown outcome took effect if its element was dequeued. Otherwise it is
//! dropped, because an extra element only adds constraints.
//!
//! A dequeue with an unknown outcome may have removed any element that no other dequeue returned.
//! The earlier the enqueue of such an element returned, the more operations it blocks, and the
//! earlier a dequeue was invoked, the sooner it can remove an element. Pairing the elements in
//! order of return with the dequeues in order of invocation is therefore at least as good as any
//! other assignment.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use squall_system::Value;

use super::{Call, Decision};
use crate::linearizability::explanation::ViolationExplanation;
use crate::linearizability::limits::SearchResult;
use crate::{Operation, Outcome};

const NEVER: u64 = u64::MAX;

/// The interval of an enqueue or dequeue, as known at a given point in the history.
#[derive(Clone, Copy, Debug)]
struct Interval {
    /// The operation's index, or `None` for a placeholder.
    index: Option<usize>,
    invoked: u64,
    returned: u64,
}

/// The operations on one element. A dequeue of the empty queue is represented as an element that is
/// enqueued and dequeued in the same instant.
#[derive(Clone, Copy, Debug)]
struct Element {
    enqueue: Interval,
    dequeue: Interval,
}

/// The calls on a queue, grouped by element.
struct Queue<'a> {
    calls: &'a [Call<'a>],
    enqueues: BTreeMap<&'a [u8], &'a Call<'a>>,
    /// Each dequeue, with the enqueue of the element that it returned.
    dequeues: Vec<(&'a Call<'a>, Option<&'a Call<'a>>)>,
}

/// Checks whether the calls on an initially empty queue are linearizable.
///
/// Returns `None` if this algorithm can't decide. That happens if an element is enqueued twice. It
/// also happens if no violation is found but the history contains reads of the whole queue, which
/// the algorithm ignores.
pub(super) fn decide(calls: &[Call<'_>], operations: &[&Operation]) -> Option<Decision> {
    let mut enqueues = BTreeMap::new();
    for call in calls.iter().filter(|call| call.name == "enqueue") {
        let is_word = !call.argument.is_empty() && !call.argument.contains(' ');
        if !is_word || enqueues.insert(call.argument.as_bytes(), call).is_some() {
            return None;
        }
    }

    let dequeues = calls.iter().filter(|call| call.name == "dequeue");
    let dequeues = dequeues.map(|call| (call, enqueues.get(call.result).copied())).collect();
    let queue = Queue { calls, enqueues, dequeues };

    let has_reads = calls.iter().any(|call| call.name == "read");
    // This algorithm ignores reads, so it can only confirm a history without any.
    if let Some(order) = queue.linearize(NEVER - 1) {
        return (!has_reads).then(|| Decision::new(SearchResult::Yes, order, NEVER));
    }

    // Every prefix of a linearizable history is linearizable, so bisection finds the first
    // impossible response.
    let mut returns: Vec<&Call<'_>> = calls.iter().filter(|call| call.returned != NEVER).collect();
    returns.sort_by_key(|call| call.returned);
    let failing = returns[returns.partition_point(|call| queue.linearize(call.returned).is_some())];

    let order = queue.linearize(failing.returned.saturating_sub(1)).unwrap_or_default();
    let claim = queue.explain(failing, operations).unwrap_or(ViolationExplanation::NoOrder(vec![]));
    Some(Decision {
        claim: Some(claim),
        ..Decision::new(SearchResult::No, order, failing.returned)
    })
}

impl Queue<'_> {
    /// Returns a linearization of the history up to sequence number `horizon`, if there is one.
    fn linearize(&self, horizon: u64) -> Option<Vec<usize>> {
        let interval = |call: &Call<'_>| Interval {
            index: Some(call.index),
            invoked: call.invoked,
            returned: if call.returned <= horizon { call.returned } else { NEVER },
        };

        let mut elements = Vec::new();
        let mut empty = Vec::new();
        let mut unknown = Vec::new();
        let mut is_dequeued = vec![false; self.calls.last().map_or(0, |call| call.index + 1)];
        for &(call, source) in self.dequeues.iter().filter(|(call, _)| call.invoked <= horizon) {
            if call.returned > horizon {
                unknown.push(interval(call));
            } else if call.result.is_empty() {
                empty.push(interval(call));
            } else {
                let source = source.filter(|source| source.invoked <= call.returned)?;
                if std::mem::replace(&mut is_dequeued[source.index], true) {
                    return None;
                }
                elements.push(Element { enqueue: interval(source), dequeue: interval(call) });
            }
        }

        // Dequeues with unknown outcomes remove the remaining elements, in order of their enqueues'
        // returns. Any others stay in the queue forever.
        let remaining = self.enqueues.values().filter(|call| !is_dequeued[call.index]);
        let mut remaining: Vec<_> = remaining.filter(|call| call.returned <= horizon).collect();
        remaining.sort_by_key(|call| call.returned);
        let never = Interval { index: None, invoked: NEVER, returned: NEVER };
        let dequeues = unknown.into_iter().chain(std::iter::repeat(never));
        for (call, dequeue) in remaining.iter().zip(dequeues) {
            elements.push(Element { enqueue: interval(call), dequeue });
        }

        // A dequeue that found nothing takes effect as soon as the queue can be empty.
        let occupied = occupied_periods(&elements);
        for dequeue in empty {
            let earlier = occupied.partition_point(|period| period.0 < dequeue.invoked);
            let at = occupied[..earlier].last().map_or(0, |period| period.1).max(dequeue.invoked);
            if at > dequeue.returned {
                return None;
            }
            let enqueue = Interval { index: None, invoked: at, returned: at };
            let dequeue = Interval { index: dequeue.index, ..enqueue };
            elements.push(Element { enqueue, dequeue });
        }

        Some(interleave(&sort(&elements)?))
    }

    /// Determines why no linearization allows the result of the dequeue `failing`.
    fn explain(
        &self,
        failing: &Call<'_>,
        operations: &[&Operation],
    ) -> Option<ViolationExplanation> {
        let operation = |call: &Call<'_>| operations[call.index].clone();
        let is_known = |call: &Call<'_>| call.returned <= failing.returned;
        let dequeues = || self.dequeues.iter().filter(|(call, _)| call.invoked <= failing.returned);

        let source = self.enqueues.get(failing.result);
        if !failing.result.is_empty() {
            let Some(source) = source else {
                return Some(never_inserted("enqueue", failing.result, operations));
            };
            if source.invoked > failing.returned {
                return Some(ViolationExplanation::NotYetWritten(operation(source)));
            }
            let is_same =
                |call: &Call<'_>| call.index != failing.index && call.result == failing.result;
            if let Some((other, _)) = dequeues().find(|(call, _)| is_known(call) && is_same(call)) {
                return Some(ViolationExplanation::DequeuedTwice(operation(other)));
            }
        }

        // Otherwise, look for more skipped elements than dequeues with unknown results can explain.
        let mut ahead = self.enqueues.clone();
        ahead.retain(|_, call| call.returned < source.map_or(failing.invoked, |s| s.invoked));
        for (call, _) in dequeues().filter(|(call, _)| is_known(call)) {
            ahead.remove(call.result);
        }
        let unknown = dequeues().filter(|(call, _)| !is_known(call)).count();
        if ahead.len() <= unknown {
            return None;
        }

        let latest = ahead.values().max_by_key(|call| call.returned)?;
        Some(ViolationExplanation::ElementsAhead {
            latest: operation(latest),
            behind: source.map(|source| Box::new(operation(source))),
            count: ahead.len(),
            unknown,
        })
    }
}

/// Explains why an operation observed an element that no successful `insert` call added.
pub(super) fn never_inserted(
    insert: &str,
    element: &[u8],
    operations: &[&Operation],
) -> ViolationExplanation {
    let failed = operations.iter().find(|operation| {
        let call = operation.op.as_model_call();
        matches!(operation.outcome, Outcome::Failed(_))
            && call.is_some_and(|c| c.kind.name == insert && c.argument.as_bytes() == element)
    });
    match failed {
        Some(operation) => ViolationExplanation::FailedWrite((*operation).clone()),
        None => ViolationExplanation::NeverInserted(Value::copy_from_slice(element)),
    }
}

/// Returns the disjoint open intervals during which the queue can't be empty, in order.
fn occupied_periods(elements: &[Element]) -> Vec<(u64, u64)> {
    let periods =
        elements.iter().map(|element| (element.enqueue.returned, element.dequeue.invoked));
    let mut periods: Vec<(u64, u64)> = periods.filter(|(start, end)| start < end).collect();
    periods.sort_unstable();

    periods.dedup_by(|next, merged| {
        let overlaps = next.0 < merged.1;
        if overlaps {
            merged.1 = merged.1.max(next.1);
        }
        overlaps
    });
    periods
}

/// Sorts the elements topologically, or returns `None` if the constraints have a cycle.
///
/// An element can come next if it passes two tests. Its enqueue must have been invoked before every
/// remaining enqueue returned. Its enqueue and dequeue must both have been invoked before every
/// remaining dequeue returned. Both bounds only grow, so an element that has passed a test never
/// needs to repeat it.
fn sort(elements: &[Element]) -> Option<Vec<Element>> {
    let descending = |key: fn(&Element) -> u64| {
        let mut order: Vec<(u64, usize)> = elements.iter().map(key).zip(0..).collect();
        order.sort_unstable_by_key(|entry| Reverse(*entry));
        order
    };
    let mut returns = [descending(|e| e.enqueue.returned), descending(|e| e.dequeue.returned)];
    let mut waiting = descending(|element| element.enqueue.invoked);

    let mut enqueueable = BinaryHeap::new();
    let mut is_placed = vec![false; elements.len()];
    let mut sorted = Vec::with_capacity(elements.len());
    while sorted.len() < elements.len() {
        let [enqueue_bound, dequeue_bound] = returns.each_mut().map(|returns| {
            while returns.pop_if(|(_, pos)| is_placed[*pos]).is_some() {}
            returns.last().map_or(NEVER, |(returned, _)| *returned)
        });

        while let Some((invoked, pos)) = waiting.pop_if(|(invoked, _)| *invoked <= enqueue_bound) {
            enqueueable.push(Reverse((invoked.max(elements[pos].dequeue.invoked), pos)));
        }

        let Reverse((invoked, pos)) = enqueueable.pop()?;
        if invoked > dequeue_bound {
            return None;
        }
        is_placed[pos] = true;
        sorted.push(elements[pos]);
    }
    Some(sorted)
}

/// Turns an order of elements into an order of operations, by letting each operation take effect as
/// early as possible.
fn interleave(sorted: &[Element]) -> Vec<usize> {
    let mut enqueued = 0;
    let mut dequeued = 0;
    let mut points = Vec::with_capacity(2 * sorted.len());
    for Element { enqueue, dequeue } in sorted {
        enqueued = enqueue.invoked.max(enqueued);
        dequeued = dequeue.invoked.max(dequeued).max(enqueued);
        points.extend([(enqueued, enqueue.index), (dequeued, dequeue.index)]);
    }

    points.sort_by_key(|(at, _)| *at);
    points.into_iter().filter_map(|(_, index)| index).collect()
}
