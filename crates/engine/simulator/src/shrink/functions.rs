//! A shrinking pass that replaces stalls at random functions with stalls at named ones.
//!
//! "The 17th function of a sample" is another one after any change to the run or to the server, so this
//! pass comes first. Usually, only one of dozens of stalls has hit a race. If all of them are aimed at
//! that function, almost every seed fails, and the later passes can keep whichever stall they like.

use squall_scenario::{Fault, Scenario, ThreadStall};
use squall_trace::{Event, EventKind, Violation};

use super::slice::FailedRun;
use super::{Search, ShrinkCandidate};

/// The most functions at which all stalls are aimed in turn.
const MAX_SUSPECTS: usize = 12;

pub(super) fn name(search: &mut Search<'_>) {
    let original = search.best.candidate.clone();
    let faults = original.scenario.faults.iter().enumerate();
    let random: Vec<usize> =
        faults.filter(|(_, planned)| is_random(&planned.fault)).map(|(index, _)| index).collect();
    if random.is_empty() {
        return;
    }
    search.pass = "functions";
    let Some((events, violation)) = rerun(search) else { return };

    // A sampled function counts at its first entry, so naming it doesn't change the run.
    let mut named = original.clone();
    for event in &events {
        if let EventKind::ThreadStall { fault, call, .. } = &event.kind
            && random.contains(&(*fault as usize - 1))
        {
            aim(&mut named.scenario, *fault as usize - 1, call);
        }
    }
    search.attempt(named);

    // Look for the one function that matters.
    let weight = 2 * search.best.size.weight();
    for function in suspects(&events, &violation) {
        let mut focused = original.clone();
        for index in &random {
            aim(&mut focused.scenario, *index, function);
        }

        // Another bug may fail the run by chance, but hardly with two seeds.
        let other = ShrinkCandidate { seed: focused.seed.wrapping_sub(1), ..focused.clone() };
        if search.reproduces(other) && search.attempt_within(focused, weight) {
            break;
        }
    }

    // Slices must be cut from the run that has the names.
    let old = search.failed_run.take();
    if let Some(old) = old
        && let Some((events, violation)) = rerun(search)
    {
        let scenario = &search.best.candidate.scenario;
        search.failed_run = FailedRun::new(scenario, &events, &violation, old.timeout);
    }
}

fn is_random(fault: &Fault) -> bool {
    let Fault::ThreadStall(stall) = fault else { return false };
    stall.function.as_deref() == Some(ThreadStall::ANY_FUNCTION)
}

/// Makes the stall at `index` strike at the next entry of `function`.
fn aim(scenario: &mut Scenario, index: usize, function: &str) {
    if let Fault::ThreadStall(stall) = &mut scenario.faults[index].fault {
        stall.call = 1;
        stall.function = Some(function.to_owned());
    }
}

/// Returns the events and the violation of the best run, unless the search has stopped.
fn rerun(search: &mut Search<'_>) -> Option<(Vec<Event>, Violation)> {
    if search.is_stopped {
        return None;
    }
    let plan = crate::build_plan(&search.best.candidate.scenario, search.best.candidate.seed);
    let mut events = Vec::new();
    let report = search.simulate(&plan, &mut |event| events.push(event.clone()));
    let violation = report.verdict.new_violations().next()?.clone();
    Some((events, violation))
}

/// Returns the functions that have stalled, starting with the latest on the violation's own nodes.
fn suspects<'a>(events: &'a [Event], violation: &Violation) -> Vec<&'a str> {
    let mut stalls = Vec::new();
    for event in events.iter().rev().filter(|event| event.at <= violation.at) {
        if let EventKind::ThreadStall { node, call, path, .. } = &event.kind
            && path.is_empty()
        {
            stalls.push((node, &**call));
        }
    }
    stalls.sort_by_key(|(node, _)| !violation.nodes.contains(node));

    let mut functions = Vec::new();
    for (_, function) in stalls {
        if functions.len() < MAX_SUSPECTS && !functions.contains(&function) {
            functions.push(function);
        }
    }
    functions
}
