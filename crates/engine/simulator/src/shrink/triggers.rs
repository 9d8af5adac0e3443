//! A shrinking pass that ties each fault to the event at which it strikes.
//!
//! A crash "at 19 ms", "at the third effect" or "at the first truncation" hits something else as soon
//! as the system writes one more file. A crash "when `snapshot` is renamed" survives such a change.
//! The other passes need fixed times, which are independent of each other, so this one follows them.

use squall_scenario::{
    Crash, CrashPoint, EffectClass, EffectStage, Fault, FaultTarget, ScriptedFault, Trigger,
    TriggerCondition,
};
use squall_system::options::MILLISECOND;
use squall_system::{EffectKind, Nanos};
use squall_trace::{Event, EventKind, Query};

use super::{Search, ShrinkCandidate};

/// The name of the pass that chooses triggers. It also follows a search that the progress callback has
/// stopped, unless the callback stops it too.
pub const TRIGGER_PASS: &str = "triggers";

/// The ratio of the search's event limit to the extra events for this pass.
const EXTRA_EVENTS_DIVISOR: u64 = 32;

/// The number of disk operations before a crash that are tried as its trigger.
const DISK_OPERATIONS: usize = 3;

/// The number of other seeds with which a trigger must fail as often as the timing that it replaces.
const OTHER_SEEDS: u64 = 8;

/// Gives each fault a trigger that names a file or an event, unless the failure becomes rarer.
pub(super) fn name_events(search: &mut Search<'_>) {
    // A search that has stopped gets a few more events, unless the progress callback objects.
    let was_stopped = std::mem::take(&mut search.is_stopped);
    search.max_events = search.max_events.saturating_add(search.max_events / EXTRA_EVENTS_DIVISOR);
    search.pass = TRIGGER_PASS;
    search.conclude(None);

    for index in 0..search.best.candidate.scenario.faults.len() {
        let old = search.best.candidate.clone();
        for fault in alternatives(search, &old.scenario.faults[index]) {
            let mut new = old.clone();
            new.scenario.faults[index] = fault;

            let is_reliable = search.reproduces(new.clone())
                && failing_seeds(search, &new) >= failing_seeds(search, &old);
            if is_reliable && search.attempt_within(new, u64::MAX) {
                break;
            }
        }

        // Even a fault without alternatives has taken a run.
        search.conclude(None);
    }

    search.is_stopped |= was_stopped;
}

/// Counts the failures in the seeds before a candidate's. Those after it measure its failure rate.
fn failing_seeds(search: &mut Search<'_>, candidate: &ShrinkCandidate) -> usize {
    let seeds = (1..=OTHER_SEEDS).map(|offset| candidate.seed.wrapping_sub(offset));
    seeds.filter(|&seed| search.reproduces(ShrinkCandidate { seed, ..candidate.clone() })).count()
}

/// Returns versions of `fault` with a more specific trigger, in order of preference.
fn alternatives(search: &mut Search<'_>, fault: &ScriptedFault) -> Vec<ScriptedFault> {
    let events = events_until_strike(search, fault);
    let Some((strike, before)) = events.split_last() else { return Vec::new() };
    let mut found = Vec::new();

    if fault.when.is_none() {
        found.extend(inside_call(fault, strike, before));
    }

    // Add the file to the fault's trigger. If its time was pinned, it probably had the one among the
    // original triggers of its kind that has matched last.
    let faults =
        if fault.when.is_some() { std::slice::from_ref(fault) } else { &search.original.faults };
    let similar = faults.iter().filter(|other| other.fault.kind() == fault.fault.kind());
    let matches = similar.filter_map(|other| {
        let TriggerCondition { trigger: Trigger::Event(query), after, .. } = other.when.as_ref()?
        else {
            return None;
        };
        let last = before
            .iter()
            .rposition(|event| event.at + after <= strike.at && query.matches(event))?;
        Some((last, query, after))
    });
    if let Some((last, query, after)) = matches.max_by_key(|(last, ..)| *last) {
        let filter = query.as_str();
        if let Some(file) = file_term(&before[last]).filter(|file| !filter.contains(file)) {
            found.extend(triggered(fault, &format!("{filter} {file}"), *after, &before[..=last]));
        }
        if fault.when.is_none() {
            found.extend(triggered(fault, filter, *after, &before[..=last]));
        }
    }

    // Let a crash at a time or a count follow one of its victim's last disk operations.
    if let (Fault::Crash(crash), EventKind::Crash { node, .. }) = (&fault.fault, &strike.kind)
        && fault.when.is_none()
    {
        let mut points = vec![CrashPoint::Now];
        if let CrashPoint::Effect { class, stage, .. } = crash.point {
            points.push(CrashPoint::Effect { n: 1, class, stage });
        }

        let of_victim = before.iter().enumerate().rev();
        let of_victim = of_victim.filter(|(_, event)| event.kind.subject().node == Some(*node));
        let operations = of_victim.filter_map(|(index, event)| Some((index, file_term(event)?)));
        for (index, file) in operations.take(DISK_OPERATIONS) {
            let mut filter = format!("k:{} {file}", before[index].kind.name());
            if crash.target == FaultTarget::Node(*node) {
                filter += &format!(" node:n{node}");
            }

            for &point in &points {
                let aimed = Fault::Crash(Crash { point, ..*crash });
                let aimed = ScriptedFault { fault: aimed, ..fault.clone() };
                found.extend(triggered(&aimed, &filter, 0, &before[..=index]));
            }
        }
    }
    found
}

/// Returns versions of a crash that name the storage call which it has interrupted in the event
/// `strike`, if there is one.
fn inside_call(fault: &ScriptedFault, strike: &Event, before: &[Event]) -> Vec<ScriptedFault> {
    let (Fault::Crash(crash), EventKind::Crash { node, .. }) = (&fault.fault, &strike.kind) else {
        return Vec::new();
    };

    // Walk back to the start of the call, and count the syncs that it has completed.
    let mut syncs = 0;
    for event in before.iter().rev().filter(|event| event.kind.subject().node == Some(*node)) {
        match &event.kind {
            EventKind::Disk { act: EffectKind::Sync | EffectKind::SyncDir, .. } => syncs += 1,
            EventKind::StorageReturn { .. } | EventKind::Start { .. } => break,
            EventKind::StorageCall { method, .. } => {
                let trigger = Trigger::Call(method.to_string());
                let when = TriggerCondition { trigger, nth: 1, after: 0, times: 1, cooldown: 0 };
                let at = event.at - event.at % MILLISECOND;
                let crash_at = |stage| {
                    let class = EffectClass::Sync;
                    let point = CrashPoint::Effect { n: syncs + 1, class, stage };
                    let aimed =
                        Fault::Crash(Crash { target: FaultTarget::Subject, point, ..*crash });
                    ScriptedFault { at, when: Some(when.clone()), fault: aimed, ..fault.clone() }
                };
                let stages = [EffectStage::Before, EffectStage::Inside, EffectStage::After];
                return Vec::from(stages.map(crash_at));
            }
            _ => {}
        }
    }
    Vec::new()
}

/// Returns the events of the best run up to and including the last crash that `fault` causes, or
/// else its start. Returns none if it never starts.
fn events_until_strike(search: &mut Search<'_>, fault: &ScriptedFault) -> Vec<Event> {
    let id = fault.event_id();
    let mut events = Vec::new();
    search.observe(&mut |event| events.push(event.clone()));
    let strike = events.iter().rposition(|event| match event.kind {
        EventKind::FaultStart { fault, .. } | EventKind::Crash { fault: Some(fault), .. } => {
            fault == id
        }
        _ => false,
    });

    events.truncate(strike.map_or(0, |strike| strike + 1));
    events
}

/// Returns a filter term for the file of a disk operation.
fn file_term(event: &Event) -> Option<String> {
    let (EventKind::Disk { path, .. } | EventKind::SyncStart { path, .. }) = &event.kind else {
        return None;
    };
    (!path.is_empty()).then(|| format!("\"{}\"", file_prefix(path)))
}

/// Returns the part of a path that also selects its file in another run. It ends before the first
/// number in the file's name, which is often an index or random, unless too little would be left.
pub(super) fn file_prefix(path: &str) -> &str {
    const MIN_PREFIX: usize = 3;

    let name = path.rfind('/').map_or(0, |slash| slash + 1);
    let number = path[name..].find(|c: char| c.is_ascii_digit()).map(|offset| name + offset);
    &path[..number.filter(|end| *end >= MIN_PREFIX).unwrap_or(path.len())]
}

/// Returns `true` if a trigger waits only for events whose kinds start with one of the `prefixes`.
pub(super) fn is_about(when: &TriggerCondition, prefixes: &[&str]) -> bool {
    let Trigger::Event(query) = &when.trigger else { return false };
    query.allowed_kinds().all(|kind| prefixes.iter().any(|prefix| kind.starts_with(prefix)))
}

/// Returns `fault` with a trigger that first fires at the last of the `events`, which must match
/// `filter`. Returns `None` if only an exact time could tell that match from the previous one.
fn triggered(
    fault: &ScriptedFault,
    filter: &str,
    after: Nanos,
    events: &[Event],
) -> Option<ScriptedFault> {
    let query = Query::parse(filter).ok().filter(|query| query.check_satisfiable().is_ok())?;

    // Halfway between two matches, there is the most room for either to move.
    let (last, earlier) = events.split_last()?;
    let previous = earlier.iter().rfind(|event| query.matches(event));
    let halfway = previous.map_or(0, |previous| previous.at.midpoint(last.at));
    let at = halfway.next_multiple_of(MILLISECOND);
    if at >= last.at {
        return None;
    }

    let trigger = Trigger::Event(query);
    let when = TriggerCondition { trigger, nth: 1, after, times: 1, cooldown: 0 };
    Some(ScriptedFault { at, when: Some(when), ..fault.clone() })
}
