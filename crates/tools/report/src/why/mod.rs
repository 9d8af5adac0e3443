//! Explains why a run failed, with a short summary and the events that led to the violation.
//!
//! [`why`] returns an [`Explanation`] of a violation, or of an event, fault, node, message, log
//! entry or operation in a trace. Each family of violations has its own rules, which search the
//! events for a cause. The rules rely on what Raft requires, not on the internals of the system
//! under test.
//!
//! Producing an explanation always terminates, even if the trace is corrupt.

mod commits;
mod disk;
mod failures;
mod index;
mod liveness;
mod loss;
mod members;
mod operations;
mod reads;
mod reason;
mod recovery;
mod retries;
mod states;
mod target;
mod votes;
mod walk;

use std::collections::BTreeSet;

use squall_history::Violation;
use squall_history::violation::without_location;
use squall_trace::Event;

use index::TraceIndex;
pub use reason::DEFAULT_MAX_LINES;
pub(crate) use reason::truncate;
pub use reason::{Explanation, Reason};
pub use target::ExplainTarget;

/// Explains `target` using the events of a run.
///
/// # Errors
///
/// Returns an error message if `target` doesn't occur in `events`.
pub fn why(events: &[Event], target: &ExplainTarget) -> Result<Explanation, String> {
    let trace = TraceIndex::new(events);
    let (about, found) = match target {
        ExplainTarget::Violation(signature) => {
            let (event, violation) = violation(events, signature.as_deref())?;
            let found = apply_rule(&trace, event, violation);
            let found = found.unwrap_or_else(|| walk::list_evidence(&trace, violation));
            (squall_trace::text::describe(&event.kind), Some(found))
        }
        ExplainTarget::Event(seq) => {
            let event = trace.event(*seq);
            let about = event.map_or(String::new(), squall_trace::text::format_event_line);
            (about, event.map(|event| walk::event(&trace, event)))
        }
        ExplainTarget::Fault(fault) => (target.to_string(), walk::fault(&trace, *fault)),
        ExplainTarget::Node(node) => (target.to_string(), walk::node(&trace, *node)),
        ExplainTarget::Message(message) => (target.to_string(), walk::message(&trace, *message)),
        ExplainTarget::Entry(node, index) => {
            (target.to_string(), walk::entry(&trace, *node, *index))
        }
        ExplainTarget::Operation(op) => (target.to_string(), walk::operation(&trace, *op)),
    };
    let mut why = found.ok_or_else(|| format!("`{target}` does not occur in the trace"))?.sorted();
    why.about = reason::abbreviate(&about);
    Ok(why)
}

/// Returns the violation with the given signature, and the event that reported it. If `signature`
/// is `None`, returns the earliest violation, judged by the last event that each one cites.
fn violation<'a>(
    events: &'a [Event],
    signature: Option<&str>,
) -> Result<(&'a Event, &'a Violation), String> {
    let found = events.iter().filter_map(|event| Some((event, event.kind.violation()?)));
    let all: Vec<(&Event, &Violation)> = found.collect();
    let Some(signature) = signature else {
        let first =
            all.iter().min_by_key(|(_, found)| found.core.last().copied().unwrap_or(u64::MAX));
        return first.copied().ok_or_else(|| "the trace contains no violation".to_owned());
    };
    // The `#` suffix of a signature is optional.
    let is_wanted = |found: &Violation| {
        let whole = found.signature();
        whole == signature || whole.split('#').next() == Some(signature)
    };
    let wanted = all.iter().find(|(_, found)| is_wanted(found));
    wanted.copied().ok_or_else(|| {
        let names: BTreeSet<String> = all.iter().map(|(_, found)| found.signature()).collect();
        let names: Vec<String> = names.into_iter().collect();
        format!("the trace has no violation `{signature}`; it contains: {}", names.join(", "))
    })
}

/// A function that searches the trace for the cause of a violation.
type Rule = fn(&TraceIndex<'_>, &Event, &Violation) -> Option<Explanation>;

/// The explanation rules, each paired with the check name or violation signature that it applies
/// to. The first matching rule is used.
const RULES: &[(&str, Rule)] = &[
    ("commit-quorum", |trace, _, found| commits::explain_commit(trace, found)),
    ("vote-persistence", |trace, _, found| votes::explain_forgotten_state(trace, found)),
    ("term-monotonic", |trace, _, found| votes::explain_forgotten_state(trace, found)),
    ("log-persistence", |trace, _, found| votes::explain_forgotten_state(trace, found)),
    ("commit-monotonic", |trace, _, found| votes::explain_forgotten_state(trace, found)),
    ("election-safety", |trace, _, found| votes::two_leaders(trace, found)),
    ("leader-completeness", |trace, _, found| votes::explain_incomplete_leader(trace, found)),
    ("config-safety/two-at-once", |trace, _, found| members::two_at_once(trace, found)),
    ("config-safety/diverged", |trace, _, found| members::explain_config_mismatch(trace, found)),
    ("config-safety/out-of-order", |trace, _, found| {
        members::explain_configuration_rollback(trace, found)
    }),
    ("config-safety/elected-without-quorum", |trace, _, found| {
        votes::elected_without_quorum(trace, found)
    }),
    ("admin-responses", |trace, _, found| members::explain_premature_success(trace, found)),
    ("log-matching", different_states),
    ("state-machine-safety", different_states),
    ("snapshot-prefix", different_states),
    ("convergence", different_states),
    ("sut/panic", |trace, _, found| failures::explain_panic(trace, found)),
    ("sut", |trace, _, found| failures::explain_halt(trace, found)),
    ("durability", |trace, _, found| {
        failures::explain_unreadable_disks(trace, found)
            .or_else(|| operations::explain_contradiction(trace, found))
    }),
    ("read-freshness", |trace, _, found| operations::explain_stale_read(trace, found)),
    ("read-quorum", |trace, _, found| reads::explain_unconfirmed_read(trace, found)),
    ("lease", |trace, _, found| operations::explain_stale_read(trace, found)),
    ("linearizable", |trace, _, found| operations::explain_contradiction(trace, found)),
    ("exactly-once", |trace, _, found| operations::explain_contradiction(trace, found)),
    ("liveness", liveness::explain_stall),
];

/// Returns the check names and signatures for which there is an explanation rule.
pub fn supported_signatures() -> impl Iterator<Item = &'static str> {
    RULES.iter().map(|(name, _)| *name)
}

/// Applies the rule for a violation. Returns `None` if there is no rule or it finds no cause.
fn apply_rule(trace: &TraceIndex<'_>, event: &Event, found: &Violation) -> Option<Explanation> {
    let signature = found.signature();
    let signature = without_location(&signature);
    let matches = |name: &str| name == &*found.check || name == signature;
    let (_, rule) = RULES.iter().find(|(name, _)| matches(name))?;
    rule(trace, event, found)
}

fn different_states(trace: &TraceIndex<'_>, _: &Event, found: &Violation) -> Option<Explanation> {
    states::explain_state_mismatch(trace, found.core.last().copied().unwrap_or(u64::MAX))
}
