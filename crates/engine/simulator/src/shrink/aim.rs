//! A guess at the few faults that have made a server fail.
//!
//! Removing faults one by one takes more runs than a server has time for. But a node usually fails
//! because of the last things that happened to it. This pass therefore keeps only the last two or three
//! faults that *struck* a node of the violation, takes the chance out of them, and moves them to the
//! start of the run.
//!
//! For example, n3 panics at 15 s, after 23 faults. The last two that struck it were a power failure
//! of "any node", and an I/O error with a chance of 20%, which hit its database. The guess cuts the
//! power of n3 soon after the cluster has formed, and then fails every operation on that file. Such a
//! case also fails with most other seeds, which makes a fix cheap to verify.

use squall_environment::rng::MILLION;
use squall_scenario::scenario::PathPrefix;
use squall_scenario::{
    Crash, CrashPoint, DiskFaultKind, Fault, FaultKind, FaultTarget, ScriptedFault, ThreadStall,
    Trigger, TriggerCondition,
};
use squall_system::options::MILLISECOND;
use squall_system::{Nanos, NodeId, NodeSet};
use squall_trace::{Circumstance, Event, EventKind, FaultId, Query, Violation};

use super::groups::WARM_UP_TIMEOUTS;
use super::triggers::{file_prefix, is_about};
use super::{Reproduction, Search, ShrinkCandidate};

/// The guesses, in the order in which they are tried. Each has a number of faults, and an offset to the seed.
const GUESSES: [(usize, u64); 6] = [(2, 0), (3, 0), (1, 0), (2, 1), (3, 1), (4, 0)];

/// The longest time for which the fault phase waits for a fault to end, in election timeouts.
const MAX_FAULT_TIMEOUTS: u64 = 6;

/// The time for which it continues after that, in election timeouts. A trigger may now fire later.
const SLACK_TIMEOUTS: u64 = 3;

/// A fault that has had an effect on a node of the violation.
pub(super) struct Strike {
    planned: ScriptedFault,
    started_at: Nanos,
    /// The node that the fault has chosen, unless it has chosen several.
    victim: Option<NodeId>,
    /// The event in which it took effect. A crash may have waited for a write, for example.
    effect: Event,
}

/// Returns the `faults` of a run that have struck a node of its `violation` before that occurred, in the
/// order in which they did. If the violation names no node, every fault that has struck counts.
pub(super) fn strikes(
    faults: &[ScriptedFault],
    events: &[Event],
    violation: &Violation,
) -> Vec<Strike> {
    // Some of the final checks give their violations no time.
    let count = events.partition_point(|event| violation.at == 0 || event.at <= violation.at);
    let events = &events[..count];
    let failed_nodes = NodeSet::from_iter(violation.nodes.iter().copied());
    let is_near = |nodes: NodeSet| {
        nodes.is_empty() || failed_nodes.is_empty() || !nodes.intersection(failed_nodes).is_empty()
    };

    let mut strikes = Vec::new();
    for start in events {
        let EventKind::FaultStart { fault: id, detail, .. } = &start.kind else { continue };

        // The simulator's own faults are not in the plan.
        let Some(planned) = faults.iter().find(|fault| fault.event_id() == *id) else { continue };
        if !is_near(detail.nodes) {
            continue;
        }

        let effect = if waits_for_its_victim(&planned.fault) {
            let mut effects = events.iter().filter(|event| is_effect_of(event, *id));
            effects.find(|event| is_near(NodeSet::from_iter(event.kind.subject().node)))
        } else {
            Some(start)
        };
        let Some(effect) = effect else { continue };

        strikes.push(Strike {
            planned: planned.clone(),
            started_at: start.at,
            victim: detail.nodes.iter().next().filter(|_| detail.nodes.len() == 1),
            effect: effect.clone(),
        });
    }

    // Don't let the mild faults crowd out the others.
    if !strikes.iter().all(|strike| is_mild(&strike.planned.fault)) {
        strikes.retain(|strike| !is_mild(&strike.planned.fault));
    }
    strikes.sort_by_key(|strike| strike.effect.seq);
    strikes
}

/// Returns `true` for lossy links and wrong clocks, which are often active, but rarely enough by themselves.
fn is_mild(fault: &Fault) -> bool {
    fault.kind() == FaultKind::Links || FaultKind::CLOCK.contains(&fault.kind())
}

/// Returns whether a fault that has started has no effect until its victim does something.
fn waits_for_its_victim(fault: &Fault) -> bool {
    match fault {
        Fault::Crash(Crash { point, .. }) => *point != CrashPoint::Now,
        Fault::Disk(disk) => !matches!(disk.fault.kind, DiskFaultKind::Slow | DiskFaultKind::Stall),
        Fault::ThreadStall(_) => true,
        _ => false,
    }
}

fn is_effect_of(event: &Event, id: FaultId) -> bool {
    match event.kind {
        EventKind::Crash { fault, .. } => fault == Some(id),
        EventKind::DiskFault { fault, .. } | EventKind::ThreadStall { fault, .. } => fault == id,
        _ => false,
    }
}

/// Tries runs with only the last few `strikes` of the best run. Returns whether one has replaced it.
pub(super) fn aim(search: &mut Search<'_>, strikes: &[Strike]) -> bool {
    search.pass = "last faults";
    let run = search.best.clone();

    for (faults, seed_offset) in GUESSES {
        // If no fault would go, the case may have been tuned already, and could only get worse.
        let chosen = &strikes[strikes.len().saturating_sub(faults)..];
        if chosen.is_empty() || chosen.len() == run.candidate.scenario.faults.len() {
            continue;
        }

        let mut candidate = with_only(&run, chosen);
        candidate.seed = candidate.seed.wrapping_add(seed_offset);
        if search.attempt(candidate) {
            return true;
        }
    }
    false
}

/// Returns the candidate of `run` with only the `chosen` faults, and without the idle time around them.
fn with_only(run: &Reproduction, chosen: &[Strike]) -> ShrinkCandidate {
    let mut candidate = run.candidate.clone();
    let scenario = &mut candidate.scenario;
    let timeout = run.election_timeout;

    // Move the faults to just after the cluster has formed, unless they belong to its first start, or
    // must keep their places among scripted operations.
    let is_first_start = run.circumstances.contains(&Circumstance::FirstStart);
    let first = chosen.iter().map(|strike| strike.started_at).min().unwrap_or(0);
    let shift = match run.timing.formed_at {
        Some(formed_at) if !is_first_start && scenario.workload.script.is_empty() => {
            first.saturating_sub(formed_at + WARM_UP_TIMEOUTS * timeout)
        }
        _ => 0,
    };

    scenario.faults.clear();
    let mut end = 0;
    for strike in chosen {
        // Nothing before a fault of the first start is removed, so it strikes as it did.
        let mut fault = if is_first_start { strike.planned.clone() } else { strike.aimed() };
        fault.at = fault.at.saturating_sub(shift);
        end = end.max(strike.effect.at + fault.duration.min(MAX_FAULT_TIMEOUTS * timeout));
        scenario.faults.push(fault);
    }

    // End the fault phase soon after the last fault. A probe that was to end it sooner moves along.
    let limits = &mut scenario.limits;
    let old_end = limits.early_probe().unwrap_or(limits.duration);
    let end = (end + SLACK_TIMEOUTS * timeout).min(old_end);
    limits.duration = end.saturating_sub(shift).max(1).next_multiple_of(MILLISECOND);
    limits.probe_at = limits.probe_at.min(limits.duration);
    candidate
}

impl Strike {
    /// Returns a fault that is certain to have the same effect at the same time.
    fn aimed(&self) -> ScriptedFault {
        let mut aimed = ScriptedFault { at: self.started_at, when: None, ..self.planned.clone() };
        if let Some(when) = self.trigger() {
            aimed.at = self.started_at.saturating_sub(when.after + MILLISECOND);
            aimed.when = Some(when);
        }
        if let Some(victim) = self.victim {
            aimed.fault.pin_target(victim);
        }

        match (&mut aimed.fault, &self.effect.kind) {
            (Fault::Crash(Crash { point: CrashPoint::Effect { n, .. }, .. }), _)
                if aimed.when.is_none() =>
            {
                *n = 1;
                aimed.at = self.effect.at.saturating_sub(MILLISECOND);
            }
            (Fault::Disk(disk), EventKind::DiskFault { path, .. }) => {
                disk.fault.chance = MILLION;
                if disk.fault.kind != DiskFaultKind::Full && !path.is_empty() {
                    disk.fault.files = Some(PathPrefix::new(file_prefix(path)));
                }
            }
            (Fault::ThreadStall(stall), EventKind::ThreadStall { call, .. })
                if stall.function.as_deref() == Some(ThreadStall::ANY_FUNCTION) =>
            {
                stall.call = 1;
                stall.function = Some(call.to_string());
            }
            _ => {}
        }
        aimed
    }

    /// Returns the fault's trigger, for its next match. A fixed time would miss a narrow window with
    /// most other seeds. Returns `None` if the trigger only stands for a time.
    fn trigger(&self) -> Option<TriggerCondition> {
        let when =
            self.planned.when.clone().filter(|when| !is_about(when, &["cluster.", "fault."]))?;
        let mut when = TriggerCondition { nth: 1, ..when };

        // A fault that has followed an event to its node must now wait for an event on that node.
        let mut fault = self.planned.fault.clone();
        let follows_event =
            fault.targets_mut().iter().any(|target| **target == FaultTarget::Subject);
        if follows_event
            && is_about(&when, &["disk.", "log.", "raft.", "node."])
            && let (Trigger::Event(query), Some(victim)) = (&when.trigger, self.victim)
            && let Ok(narrower) = Query::parse(&format!("{} node:n{victim}", query.as_str()))
        {
            when.trigger = Trigger::Event(narrower);
        }
        Some(when)
    }
}
