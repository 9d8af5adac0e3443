//! Checks histories for linearizability, and explains violations.
//!
//! A history is *linearizable* if its operations can be arranged in a sequence, called a
//! *linearization*, such that
//!
//! 1. an operation that returned before another was invoked comes first, and
//! 2. executing the sequence on a single copy of the data produces the recorded responses.
//!
//! A failed operation is ignored. An operation with an unknown outcome is *optional*: it may take
//! effect at any time after its invocation, or never. Linearizability is compositional, so each key
//! is checked separately (Herlihy and Wing, "Linearizability: A Correctness Condition for
//! Concurrent Objects", 1990, Theorem 1).
//!
//! [`check_linearizable`] returns only the verdict. [`linearizable`] adds a [`Counterexample`] that
//! names the anomaly, and [`explain`] does the same with more control over the search. The problem is
//! NP-complete, so all three take a quota, and report an inconclusive result if it runs out. The
//! [crate documentation](crate) has an example.
//!
//! # Implementation
//!
//! The private modules form four layers. A module imports only from earlier rows of this table, and
//! each one documents its own algorithm.
//!
//! | Layer | Module | Purpose |
//! |---|---|---|
//! | Basics | `limits`, `intern`, `effects` | Quotas; value IDs; what one operation reads and writes |
//! | | `model` | Reduces a key's operations to integer states and actions |
//! | Algorithms | `zones` | Decides in O(n log n) if each observed value has one writer |
//! | | `frontier` | Tracks all viable partial linearizations in one pass |
//! | | `depth_first` | Backtracking search with memoization |
//! | | `log_order` | Tries the order of the Raft log as a linearization |
//! | | `objects` | The search for queues, locks and other objects |
//! | | `solver` | Decides one key with the zone test and both searches |
//! | Explanation | `describe` | Formats operations for messages |
//! | | `explanation` | The kinds of contradiction, and their messages |
//! | | `subhistory` | Prefixes and windows of a history |
//! | | `anomaly` | Finds the operations that contradict a response |
//! | | `shrink` | Minimizes a non-linearizable history |
//! | | `evidence` | Selects the operations to display |
//! | | `counterexample` | Assembles the report |
//! | | `order` | Finds a linearization for display |
//! | API | this module | Splits a history by key and combines the results |

mod anomaly;
mod counterexample;
mod depth_first;
mod describe;
mod effects;
mod evidence;
mod explanation;
mod frontier;
mod intern;
mod limits;
mod log_order;
mod model;
mod objects;
mod order;
mod shrink;
mod solver;
mod subhistory;
mod zones;

use std::cell::RefCell;
use std::collections::BTreeMap;

use crate::{History, Operation};
use limits::{Progress, Quota, SearchResult};
use model::KeyModel;
use subhistory::Effort;
use zones::KeyDecision;

pub use counterexample::{Counterexample, DetailedVerdict};
pub use describe::OperationTerminology;
pub use explanation::{AnomalyKind, ViolationExplanation};
pub use limits::{DEFAULT_MEMORY_LIMIT, SearchLimits, SearchMethod};
pub use order::{Linearization, linearizations};

/// The verdict of [`check_linearizable`], which carries no counterexample.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BriefVerdict {
    /// The history is linearizable.
    Yes,
    /// The operations on this key are not linearizable. Other keys may have violations too.
    No(Vec<u8>),
    /// The check reached a resource limit. The string names the key and the limit.
    Inconclusive(String),
}

/// Checks whether `history` is linearizable, exploring at most `search_states_max` search states.
///
/// A violation on one key is reported even if other keys remain undecided. If several keys have
/// violations, the earliest one is reported.
#[must_use]
pub fn linearizable(history: &History, search_states_max: u64) -> DetailedVerdict {
    explain(history, SearchLimits::new(search_states_max), &mut |_, _| true)
}

/// Checks whether `history` is linearizable, and returns a detailed counterexample if it isn't.
///
/// During a search, `progress` is called periodically with the number of events processed on the
/// current key and that key's total. If it returns `false`, the check stops, and the result is
/// unknown unless a violation has already been found. The counterexample may then be larger
/// than necessary.
#[must_use]
pub fn explain(
    history: &History,
    limits: SearchLimits,
    progress: &mut dyn FnMut(u64, u64) -> bool,
) -> DetailedVerdict {
    let (counterexamples, unknown) = explain_each_key(history, limits, progress);
    match (counterexamples.into_iter().min_by_key(|proof| proof.events().pop()), unknown) {
        (Some(proof), _) => DetailedVerdict::No(Box::new(proof)),
        (None, Some(reason)) => DetailedVerdict::Inconclusive(reason),
        (None, None) => DetailedVerdict::Yes,
    }
}

/// Returns a counterexample for each key of `history` that is not linearizable, and a reason if any
/// other key remained undecided. See [`explain`] for `progress`.
#[must_use]
pub fn explain_each_key(
    history: &History,
    limits: SearchLimits,
    progress: &mut dyn FnMut(u64, u64) -> bool,
) -> (Vec<Counterexample>, Option<String>) {
    let (failed_keys, mut unknown) = check_keys(history, limits, progress);

    // The search for a counterexample has no measure of its progress.
    let progress = RefCell::new(progress);
    let has_time = || progress.borrow_mut()(1, 1);
    let effort = Effort { bytes_max: limits.quota().bytes, has_time: &has_time };

    // Explain an object by its longest partial linearization, and a plain value by a reduced
    // history that still fails.
    let initial = history.initial.as_deref();
    let mut counterexamples = Vec::with_capacity(failed_keys.len());
    for FailedKey { operations, longest } in &failed_keys {
        let proof = match longest {
            Some(longest) => counterexample::from_object_order(initial, operations, longest),
            None => {
                let Some(reduced) = shrink::counterexample(initial, operations, effort) else {
                    let why = "found a violation, but reached its time limit before locating it";
                    unknown = Some(undecided_reason(operations, why));
                    continue;
                };
                counterexample::from_subhistory(&reduced, operations)
            }
        };
        counterexamples.push(proof);
    }
    (counterexamples, unknown)
}

/// Checks whether `history` is linearizable, without building a counterexample.
#[must_use]
pub fn check_linearizable(history: &History, limits: SearchLimits) -> BriefVerdict {
    let (failed_keys, unknown) = check_keys(history, limits, &mut |_, _| true);
    match (failed_keys.first().and_then(|key| key.operations.first()), unknown) {
        (Some(operation), _) => BriefVerdict::No(operation.op.key().to_vec()),
        (None, Some(reason)) => BriefVerdict::Inconclusive(reason),
        (None, None) => BriefVerdict::Yes,
    }
}

/// Returns whether the operations on a single, initially absent key are provably not linearizable.
///
/// `operations` must be in invocation order. Returns `false` if the check needs more than
/// `search_states_max` search states.
#[must_use]
pub fn has_violation(operations: &[&Operation], search_states_max: u64) -> bool {
    let mut quota = Quota { search_states: search_states_max, bytes: DEFAULT_MEMORY_LIMIT };
    if objects::is_object(operations) {
        let decision = objects::decide(None, operations, &mut quota, &mut |_, _| true);
        return decision.result == SearchResult::No;
    }
    solver::decide_prefix(None, operations, u64::MAX, quota, &mut |_, _| true) == SearchResult::No
}

/// A key whose operations are not linearizable.
struct FailedKey<'a> {
    /// The key's operations, in invocation order.
    operations: Vec<&'a Operation>,
    /// The longest partial linearization if the key is an object, or `None` if it holds a plain
    /// value.
    longest: Option<objects::Decision>,
}

/// Checks every key for linearizability. Returns the keys that have violations, along with a reason
/// if any key remained undecided.
fn check_keys<'a>(
    history: &'a History,
    limits: SearchLimits,
    progress: &mut Progress<'_>,
) -> (Vec<FailedKey<'a>>, Option<String>) {
    let decisions = if limits.method.has_zones() { zones::by_key(history) } else { None };

    // The zone test often settles the verdict, which saves grouping the operations by key.
    if let Some(decisions) = &decisions
        && decisions.iter().all(|decision| *decision == KeyDecision::Yes)
    {
        return (Vec::new(), None);
    }

    // Check the remaining keys one by one, on a shared quota.
    let initial = history.initial.as_deref();
    let mut quota = limits.quota();
    let mut failed_keys = Vec::new();
    let mut undecided = Vec::new();
    for (number, operations) in by_key(history, decisions.as_deref()) {
        // Objects have their own search. A plain value only needs a search if neither the zone
        // test nor the order of the log decides it.
        let decision = decisions.as_ref().map_or(KeyDecision::Undecided, |all| all[number]);
        let mut longest = None;
        let result = match decision {
            _ if objects::is_object(&operations) => {
                let decision = objects::decide(initial, &operations, &mut quota, progress);
                longest.insert(decision).result
            }
            KeyDecision::Yes => continue,
            KeyDecision::No(..) => SearchResult::No,
            KeyDecision::Undecided
                if limits.use_log_order && log_order::confirms(initial, &operations) =>
            {
                continue;
            }
            KeyDecision::Undecided => {
                let model = KeyModel::new(initial, &operations, u64::MAX);
                solver::decide_model(&model, &mut quota, limits.method, progress)
            }
        };

        // Note the result. Running out of quota or time doesn't end the loop, because a later key
        // may have a violation that needs no search.
        let why = match result {
            SearchResult::Yes => continue,
            SearchResult::No => {
                failed_keys.push(FailedKey { operations, longest });
                continue;
            }
            SearchResult::OutOfStates => {
                format!("gave up after exploring {} states", limits.search_states_max)
            }
            SearchResult::Cancelled => "reached its time limit".to_owned(),
            SearchResult::OutOfMemory | SearchResult::OutOfSlots => {
                format!("reached its memory limit of {} MiB", limits.bytes_max >> 20)
            }
        };
        undecided.push(undecided_reason(&operations, &why));
    }

    // The first undecided key is the one to look at, as it may have left nothing for the others.
    let unknown = match undecided.as_slice() {
        [] => None,
        [only] => Some(only.clone()),
        [first, ..] => Some(format!("{first} ({} keys are undecided)", undecided.len())),
    };
    (failed_keys, unknown)
}

/// Formats the reason for an inconclusive verdict on the key of `operations`. `why` says what happened
/// to the search.
fn undecided_reason(operations: &[&Operation], why: &str) -> String {
    let key = String::from_utf8_lossy(operations[0].op.key());
    format!("key {key}: the search {why}")
}

/// Groups operations by key, skipping keys that the zone test has already proved linearizable. Each
/// group is sorted by invocation and paired with its index in `decisions`.
///
/// Groups are ordered by first use. All keys share one quota, so sorting by name would let the
/// names decide which keys get checked.
fn by_key<'a>(
    history: &'a History,
    decisions: Option<&[KeyDecision]>,
) -> Vec<(usize, Vec<&'a Operation>)> {
    // Number every key, but only collect the operations of keys that may have a violation.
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

    // Drop the other keys, and put each group in invocation order.
    keys.retain(|(_, operations)| !operations.is_empty());
    for (_, operations) in &mut keys {
        if !operations.is_sorted_by_key(|operation| operation.invoked_seq) {
            operations.sort_by_key(|operation| operation.invoked_seq);
        }
    }
    keys
}
