//! Finds the rules of the specification that a run broke, but that were off by default.
//!
//! A system that doesn't list its variations of Raft is assumed to have all of them, which turns off
//! almost half of the rules. That prevents false alarms, but it can hide the first wrong step of a
//! run. For example, a vote request that misstates the candidate's log may only show half a minute
//! later, as a cluster without a leader. Once a run has failed anyway, the rules are worth checking.

use squall_checker::{Checker, InitialMembers, rules_turned_off_by};
use squall_system::{NodeSet, RaftVariation};
use squall_trace::{CheckId, Event, EventKind, Signature, Violation};

use super::fact::{Claim, DisplayTime, Fact};
use super::index::{Trace, node_of, node_set};

/// Checks the events before `end` again without the default variations, and returns a fact about each
/// rule that they then break. The most suspicious rule comes first.
pub(super) fn broken_rules(trace: Trace<'_>, end: u64) -> Vec<Fact> {
    let Some((first, events)) = trace.between(0..end).split_first() else { return Vec::new() };
    let EventKind::Contract { contract } = &first.kind else { return Vec::new() };
    if contract.variations != RaftVariation::ALL || trace.has_servers() {
        return Vec::new();
    }

    // This variation turns off no rule, and only determines how messages are interpreted.
    let mut contract = contract.clone();
    contract.variations = vec![RaftVariation::UnclassifiedMessages];

    // The specification takes the members from the nodes' own events, so an estimate is enough here.
    let voters = node_set(events.iter().filter_map(node_of));
    let mut checker = Checker::new(InitialMembers { voters, learners: NodeSet::EMPTY });
    checker.observe(&Event { kind: EventKind::Contract { contract }, ..first.clone() });
    events.iter().for_each(|event| checker.observe(event));

    // Any node with several tasks defers its steps, so the rules against that rank last.
    let mut broken: Vec<&Violation> = Vec::new();
    for found in checker.violations() {
        let is_off = RaftVariation::ALL.into_iter().any(|variation| turns_off(variation, found));
        if is_off && broken.iter().all(|earlier| earlier.signature != found.signature) {
            broken.push(found);
        }
    }
    broken.sort_by_key(|found| turns_off(RaftVariation::DeferredSteps, found));
    broken.into_iter().filter_map(|found| describe(trace, found)).collect()
}

fn turns_off(variation: RaftVariation, found: &Violation) -> bool {
    rules_turned_off_by(variation)
        .any(|rule| found.signature == Signature::new(CheckId::Spec.name(), rule))
}

fn describe(trace: Trace<'_>, found: &Violation) -> Option<Fact> {
    let step = trace.event(*found.core.last()?)?;
    let claim = Claim::BrokeUncheckedRule {
        signature: found.signature.to_string(),
        message: found.message.clone(),
        at: DisplayTime(step.at),
    };
    Some(Fact { node: None, ..Fact::new(step, claim) })
}
