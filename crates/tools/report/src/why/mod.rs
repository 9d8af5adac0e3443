//! Why did a run fail? The events that led to a violation, and what they mean, in words.
//!
//! * [`why`] answers for anything in a trace, with a [`Explanation`]: a sentence and a tree of reasons.
//! * Each family of violations has rules of its own, which look for a cause in the events. They
//!   know what Raft demands, and nothing of the program under test.
//!
//! **Invariant:** any trace gets an answer that ends, also one that is damaged.

mod commits;
mod disk;
mod failures;
mod lagging;
mod liveness;
mod loss;
mod members;
mod operations;
mod past;
mod quorum;
mod reads;
mod reason;
mod refused;
mod repeats;
mod scene;
mod states;
mod target;
mod text;
mod votes;
mod walk;

use std::collections::BTreeSet;

use squall_history::Violation;
use squall_history::violation::without_location;
use squall_trace::{Event, EventKind};

use past::TraceIndex;
pub use reason::{Explanation, Reason};
pub use target::ExplainTarget;
pub use text::LINES_MAX;

/// Explains a target.
///
/// # Errors
///
/// If the trace has nothing of that name.
pub fn why(events: &[Event], target: &ExplainTarget) -> Result<Explanation, String> {
    let past = TraceIndex::new(events);
    let (about, found) = match target {
        ExplainTarget::Violation(signature) => {
            let (event, violation) = violation(events, signature.as_deref())?;
            let found = of_violation(&past, event, violation);
            let found = found.unwrap_or_else(|| walk::core(&past, violation));
            (squall_trace::text::describe(&event.kind), Some(found))
        }
        ExplainTarget::Event(seq) => {
            let event = past.event(*seq);
            let about = event.map_or(String::new(), squall_trace::text::event_line);
            (about, event.map(|event| walk::event(&past, event)))
        }
        ExplainTarget::Fault(fault) => (target.to_string(), walk::fault(&past, *fault)),
        ExplainTarget::Node(node) => (target.to_string(), walk::node(&past, *node)),
        ExplainTarget::Message(message) => (target.to_string(), walk::message(&past, *message)),
        ExplainTarget::Entry(node, index) => {
            (target.to_string(), walk::entry(&past, *node, *index))
        }
        ExplainTarget::Operation(op) => (target.to_string(), walk::operation(&past, *op)),
    };
    let mut why =
        found.ok_or_else(|| format!("`{target}` does not occur in the trace"))?.in_order();
    why.about = reason::short(&about);
    Ok(why)
}

/// The violation with a signature, or the one that was proven first.
fn violation<'a>(
    events: &'a [Event],
    signature: Option<&str>,
) -> Result<(&'a Event, &'a Violation), String> {
    let found = events.iter().filter_map(|event| match &event.kind {
        EventKind::Violation { found } => Some((event, &**found)),
        _ => None,
    });
    let all: Vec<(&Event, &Violation)> = found.collect();
    let Some(signature) = signature else {
        let first =
            all.iter().min_by_key(|(_, found)| found.core.last().copied().unwrap_or(u64::MAX));
        return first.copied().ok_or_else(|| "the trace contains no violation".to_owned());
    };
    // The place after `#` may be left out.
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

/// Looks for the cause of a violation.
type Rule = fn(&TraceIndex<'_>, &Event, &Violation) -> Option<Explanation>;

/// The rule for each check, or for a signature if the kinds of a check have rules of their own.
const RULES: &[(&str, Rule)] = &[
    ("commit-quorum", |past, _, found| commits::not_durable(past, found)),
    ("vote-kept", |past, _, found| votes::forgotten(past, found)),
    ("term-monotonic", |past, _, found| votes::forgotten(past, found)),
    ("log-kept", |past, _, found| votes::forgotten(past, found)),
    ("commit-monotonic", |past, _, found| votes::forgotten(past, found)),
    ("election-safety", |past, _, found| votes::two_leaders(past, found)),
    ("leader-completeness", |past, _, found| votes::incomplete(past, found)),
    ("config-safety/two-at-once", |past, _, found| members::two_at_once(past, found)),
    ("config-safety/diverged", |past, _, found| members::diverged(past, found)),
    ("config-safety/out-of-order", |past, _, found| members::went_back(past, found)),
    ("config-safety/elected-without-quorum", |past, _, found| votes::too_few(past, found)),
    ("admin-answers", |past, _, found| members::answered(past, found)),
    ("log-matching", different_states),
    ("state-machine-safety", different_states),
    ("snapshot-prefix", different_states),
    ("convergence", different_states),
    ("sut/panic", |past, _, found| failures::panicked(past, found)),
    ("sut", |past, _, found| failures::halted(past, found)),
    ("durability", |past, _, found| {
        failures::unreadable(past, found).or_else(|| operations::contradict(past, found))
    }),
    ("read-freshness", |past, _, found| operations::stale(past, found)),
    ("read-quorum", |past, _, found| reads::unconfirmed(past, found)),
    ("lease", |past, _, found| operations::stale(past, found)),
    ("linearizable", |past, _, found| operations::contradict(past, found)),
    ("exactly-once", |past, _, found| operations::contradict(past, found)),
    ("liveness", liveness::standstill),
];

/// The checks and signatures that have a rule. Each is one that a run can fail with.
pub fn supported_signatures() -> impl Iterator<Item = &'static str> {
    RULES.iter().map(|(name, _)| *name)
}

/// The cause of a violation, if a rule finds one.
fn of_violation(past: &TraceIndex<'_>, event: &Event, found: &Violation) -> Option<Explanation> {
    let signature = found.signature();
    let signature = without_location(&signature);
    let is_it = |name: &str| name == &*found.check || name == signature;
    let (_, rule) = RULES.iter().find(|(name, _)| is_it(name))?;
    rule(past, event, found)
}

fn different_states(past: &TraceIndex<'_>, _: &Event, found: &Violation) -> Option<Explanation> {
    states::diverged(past, found.core.last().copied().unwrap_or(u64::MAX))
}
