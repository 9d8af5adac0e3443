//! Whether the clients saw one store (*Herlihy and Wing 1990*).
//!
//! A history is linearizable if its operations can be put into one order that respects which
//! returned before which was invoked, and in which each answer is right. Keys are judged one by
//! one: linearizability is local (*theorem 1*).
//!
//! * [`model`]: what an order can depend on. [`search`] and [`depth`]: whether there is one;
//!   [`effort`] shares the budget between them.
//! * [`objects`]: the same for keys that name an object which clients call.
//! * [`shrink`], [`window`]: a small part of the history for which there is none. [`anomaly`],
//!   [`lock`]: what contradicts its last answer. [`claim`], [`words`]: the sentence about it.
//!
//! An operation of unknown outcome may take effect at any time after its invocation, or never. A
//! failed one did not happen.

mod anomaly;
mod appends;
mod claim;
mod depth;
mod effort;
mod frontier;
mod intern;
mod limits;
mod lock;
mod model;
mod objects;
mod open;
mod origin;
mod proof;
mod search;
mod shrink;
mod window;
mod witness;
mod words;
mod zones;

use std::collections::BTreeMap;

use crate::{History, Operation, Violation};

pub use claim::{Claim, Kind};
use effort::{Budget, SearchResult, Watch};
pub use limits::{BYTES_MAX, Limits, Method};
use model::Model;
pub use proof::{Explained, Placed, Proof};
pub use words::Vocabulary;
use zones::KeyDecision;

/// The answer of [`linearizable`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Linearizable {
    /// There is an order of the operations that explains every answer.
    Yes,
    /// There is none; a small part of the history shows it.
    No(Violation),
    /// It was not decided; says why.
    Unknown(String),
}

/// The answer of [`decide`]: [`Linearizable`] without a proof.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// There is an order.
    Yes,
    /// There is none, for this key at least.
    No(Vec<u8>),
    /// It was not decided; says why.
    Unknown(String),
}

/// Judges a history, key by key, trying at most `configurations_max` configurations.
///
/// A violation on any key outweighs keys that were not decided. Of several keys, the one whose
/// history goes wrong first is shown.
#[must_use]
pub fn linearizable(history: &History, configurations_max: u64) -> Linearizable {
    let limits = Limits::new(configurations_max);
    match explain(history, limits, &mut |_, _| true) {
        Explained::Yes => Linearizable::Yes,
        Explained::No(proof) => Linearizable::No(proof.violation),
        Explained::Unknown(reason) => Linearizable::Unknown(reason),
    }
}

/// As [`linearizable`], with all that can be shown. `watch` is called with how many events of the
/// key that is searched are explained, of how many; if it returns false, the answer is unknown.
#[must_use]
pub fn explain(
    history: &History,
    limits: Limits,
    watch: &mut dyn FnMut(u64, u64) -> bool,
) -> Explained {
    let (broken, unknown) = judge_keys(history, limits, false, watch);
    let initial = history.initial.as_deref();
    let shown = broken.iter().map(|Broken { operations, longest }| match longest {
        Some(longest) => objects::proof(initial, operations, longest),
        None => proof::of(&shrink::counterexample(initial, operations), operations),
    });
    let first = shown.min_by_key(|proof| proof.violation.core.last().copied());
    match (first, unknown) {
        (Some(proof), _) => Explained::No(Box::new(proof)),
        (None, Some(reason)) => Explained::Unknown(reason),
        (None, None) => Explained::Yes,
    }
}

/// As [`linearizable`], but quicker, because it does not say why: the first key that is found to
/// be broken ends it.
#[must_use]
pub fn decide(history: &History, limits: Limits) -> Decision {
    let (broken, unknown) = judge_keys(history, limits, true, &mut |_, _| true);
    match (broken.first().and_then(|broken| broken.operations.first()), unknown) {
        (Some(operation), _) => Decision::No(operation.op.key().to_vec()),
        (None, Some(reason)) => Decision::Unknown(reason),
        (None, None) => Decision::Yes,
    }
}

/// Whether operations on one key, in the order of their invocations, cannot be explained. What
/// cannot be decided within `configurations_max` is no objection.
#[must_use]
pub fn is_broken(operations: &[&Operation], configurations_max: u64) -> bool {
    let mut budget = Budget { configurations: configurations_max, bytes: BYTES_MAX };
    if objects::is_object(operations) {
        let (answer, _) = objects::search(None, operations, &mut budget, &mut |_, _| true);
        return answer == SearchResult::No;
    }
    match zones::of_key(None, operations, u64::MAX) {
        KeyDecision::Yes => false,
        KeyDecision::No(..) => true,
        KeyDecision::Hard => {
            let model = Model::new(None, operations, u64::MAX);
            decide_model(&model, &mut budget, Method::Both, &mut |_, _| true) == SearchResult::No
        }
    }
}

/// A key that is not linearizable.
struct Broken<'a> {
    /// Its operations, in the order of their invocations.
    operations: Vec<&'a Operation>,
    /// The longest order of the calls of an object; `None` for a pair of a store.
    longest: Option<objects::Longest>,
}

/// The operations of each key that is not linearizable, and why another key was not decided. With
/// `first_only`, one operation of one key is enough.
fn judge_keys<'a>(
    history: &'a History,
    limits: Limits,
    first_only: bool,
    watch: &mut Watch<'_>,
) -> (Vec<Broken<'a>>, Option<String>) {
    let decisions = if limits.method.has_zones() { zones::by_key(history) } else { None };
    if let (true, Some(decisions)) = (first_only, &decisions)
        && let Some(number) = decisions.iter().position(|d| matches!(d, KeyDecision::No(..)))
        && let Some(operation) = zones::first_of(history, number)
    {
        return (vec![Broken { operations: vec![operation], longest: None }], None);
    }
    let is_yes = |decision: &KeyDecision| *decision == KeyDecision::Yes;
    if decisions.as_ref().is_some_and(|decisions| decisions.iter().all(is_yes)) {
        return (Vec::new(), None);
    }
    let initial = history.initial.as_deref();
    let mut budget = Budget { configurations: limits.configurations_max, bytes: limits.bytes_max };
    let mut broken = Vec::new();
    let mut unknown = None;
    for (number, operations) in by_key(history, decisions.as_deref()) {
        let decision = decisions.as_ref().map_or(KeyDecision::Hard, |decisions| decisions[number]);
        let mut longest = None;
        let answer = match decision {
            _ if objects::is_object(&operations) => {
                let (answer, order) = objects::search(initial, &operations, &mut budget, watch);
                longest = Some(order);
                answer
            }
            KeyDecision::Yes => continue,
            KeyDecision::No(..) => SearchResult::No,
            KeyDecision::Hard if limits.witness && witness::confirms(initial, &operations) => {
                continue;
            }
            KeyDecision::Hard => {
                let model = Model::new(initial, &operations, u64::MAX);
                decide_model(&model, &mut budget, limits.method, watch)
            }
        };
        let key = || String::from_utf8_lossy(operations[0].op.key()).into_owned();
        match answer {
            SearchResult::Yes => {}
            SearchResult::No => {
                broken.push(Broken { operations, longest });
                if first_only {
                    break;
                }
            }
            SearchResult::Spent => {
                let spent = limits.configurations_max;
                unknown = Some(format!("key {}: not decided within {spent} configurations", key()));
            }
            SearchResult::Stopped => {
                unknown = Some(format!("key {}: not decided within the time limit", key()));
                break;
            }
            SearchResult::Full | SearchResult::TooOpen => {
                let mib = limits.bytes_max >> 20;
                unknown = Some(format!("key {}: not decided within {mib} MiB of memory", key()));
            }
        }
    }
    (broken, unknown)
}

/// The operations of each key that is not decided with a yes, in the order of their invocations,
/// with the key's number.
fn by_key<'a>(
    history: &'a History,
    decisions: Option<&[KeyDecision]>,
) -> Vec<(usize, Vec<&'a Operation>)> {
    let mut numbers: BTreeMap<&[u8], usize> = BTreeMap::new();
    let mut keys: Vec<(usize, Vec<&Operation>)> = Vec::new();
    for operation in &history.operations {
        let next = keys.len();
        let number = *numbers.entry(operation.op.key()).or_insert(next);
        if number == next {
            keys.push((number, Vec::new()));
        }
        if decisions.is_none_or(|decisions| decisions[number] != KeyDecision::Yes) {
            keys[number].1.push(operation);
        }
    }
    keys.retain(|(_, operations)| !operations.is_empty());
    keys.sort_by(|(_, one), (_, other)| one[0].op.key().cmp(other[0].op.key()));
    for (_, operations) in &mut keys {
        if !operations.is_sorted_by_key(|operation| operation.invoked_seq) {
            operations.sort_by_key(|operation| operation.invoked_seq);
        }
    }
    keys
}

/// Decides one key by its model, first by its zones.
fn decide_model(
    model: &Model,
    budget: &mut Budget,
    method: Method,
    watch: &mut Watch<'_>,
) -> SearchResult {
    let by_zones = if method.has_zones() { zones::of_model(model) } else { KeyDecision::Hard };
    match by_zones {
        KeyDecision::Yes => SearchResult::Yes,
        KeyDecision::No(..) => SearchResult::No,
        KeyDecision::Hard => effort::search(model, budget, method, watch),
    }
}
