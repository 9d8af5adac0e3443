//! The guards of a case, and the measurement that chooses one of them.
//!
//! Any change to a system can change the schedule of a run, so a case's saved seed may pass although
//! its bug is still there. Three scenarios can lead back to the bug: the case itself, the run that it
//! was shrunk from, and the scenario that found it. The first is the cheapest, but shrinking often
//! leaves a coincidence that no other seed repeats. [`measure`] therefore tries them while the bug is
//! present, and records the one that fails most often for its cost.
//!
//! All costs are in events, so that every machine makes the same choice.

use squall_scenario::{
    Case, CaseOrigin, Expectation, FailureRate, GuardKind, KnownFailure, Scenario,
};
use squall_simulator::{RunReport, shrink};
use squall_trace::CheckId;

use crate::internal::lookup::ScenarioFile;
use crate::internal::needs::Observations;
use crate::internal::planned_run::PlannedRun;
use crate::internal::verification::has_bug;

/// The number of failures that a bug should cause in the seeds that verify its case. All of them then
/// pass by luck less than once in a hundred times.
pub const EXPECTED_FAILURES: u64 = 5;

/// The fewest expected failures with which a case passes if its budget runs out. A bug then slips through
/// about once in twenty times.
pub const MIN_EXPECTED_FAILURES: u64 = 3;

/// The default budget of a system that runs in this process, in events.
const FAST_BUDGET: u64 = 8_000_000;

/// The default budget of a test, of an unoptimized build, and of a system whose nodes are other programs.
pub const SLOW_BUDGET: u64 = 500_000;

/// A function that reads the scenario of an origin.
pub type LoadOrigin<'a> = &'a dyn Fn(&CaseOrigin) -> Result<Scenario, String>;

/// The limit on the cost of measuring a case, or of verifying it.
#[derive(Clone, Copy, Debug)]
pub struct Budget {
    /// The number of events after which no further seed starts.
    pub events: u64,
    /// The least that a seed counts for, because even a short run has to start its nodes.
    min_seed_events: u64,
    /// Whether a seed takes seconds.
    pub is_server: bool,
    /// The function that is told the events spent and their limit, after each seed.
    pub on_progress: fn(u64, u64),
}

impl Budget {
    /// Creates a budget of `events` for the system of `run`. The default depends on its speed.
    pub fn new(run: &PlannedRun, events: Option<u64>) -> Self {
        let scenario = &run.plan.scenario;
        let is_server = run.sut.contract(scenario).server.is_expensive;
        let is_subprocess = scenario.sut.as_ref().is_some_and(|sut| sut.starts_with("exec:"));
        let (default, min_seed_events) = match (is_server, is_subprocess) {
            (true, _) => (SLOW_BUDGET, 10_000),
            (false, true) => (SLOW_BUDGET, 5_000),
            (false, false) if env!("SQUALL_OPT_LEVEL") == "0" => (SLOW_BUDGET, 1_000),
            (false, false) => (FAST_BUDGET, 1_000),
        };
        let events = events.unwrap_or(default);
        Budget { events, min_seed_events, is_server, on_progress: |_, _| {} }
    }

    pub(crate) fn cost(&self, report: &RunReport) -> u64 {
        report.events.max(self.min_seed_events)
    }

    /// Returns the number of failures after which more would hardly improve the estimate of a rate.
    pub fn enough_failures(&self) -> u64 {
        if self.is_server { EXPECTED_FAILURES } else { 2 * EXPECTED_FAILURES }
    }

    /// Returns a larger budget to suggest, if this one may be too small to verify a case with this `rate`.
    pub fn needed_for(&self, rate: &FailureRate) -> Option<u64> {
        // Some seeds won't count, so there must be room for one more failure than the minimum.
        let needed = needed_events(rate)?;
        let is_enough = needed / EXPECTED_FAILURES <= self.events / (MIN_EXPECTED_FAILURES + 1);
        (!is_usable(rate) || !is_enough).then_some(needed.max(self.events))
    }
}

/// Returns `true` if `rate` says how many seeds verify its case. One or two failures of a guard may be
/// luck, all the more because the measurement has chosen the guard that failed most.
pub fn is_usable(rate: &FailureRate) -> bool {
    let min_failures = if rate.of.is_some() { MIN_EXPECTED_FAILURES } else { 1 };
    rate.failed >= min_failures && !rate.is_mixed
}

/// Returns the budget in which a bug with this `rate` should cause enough failures, if the cost of its
/// seeds is known. If none of them has failed, that is at least ten times their cost.
pub fn needed_events(rate: &FailureRate) -> Option<u64> {
    let per_failure = rate.events?.checked_div(rate.failed).unwrap_or(2 * rate.events?);
    Some(per_failure.saturating_mul(EXPECTED_FAILURES))
}

/// Parses a number of events, with an optional suffix for thousands or millions.
pub fn parse_event_count(text: &str) -> Result<u64, String> {
    let scaled = |(suffix, scale): (&str, u64)| {
        text.strip_suffix(suffix)?.parse::<u64>().ok()?.checked_mul(scale)
    };
    let count = [("", 1), ("k", 1_000), ("M", 1_000_000)].into_iter().find_map(scaled);
    count.ok_or_else(|| "expected a number of events, such as 500k or 100M".to_owned())
}

/// Formats a number of events for [`parse_event_count`], rounded up to millions.
pub fn format_event_count(events: u64) -> String {
    format!("{}M", events.div_ceil(1_000_000))
}

/// A scenario whose seeds can lead back to the bug of a case.
pub(crate) struct Guard {
    pub(crate) kind: GuardKind,
    scenario: Scenario,
    /// The origin, if the scenario was read by its name and not from the case.
    named: Option<CaseOrigin>,
}

impl Guard {
    /// Returns the guard of this `kind`, if `case` has one. `saved` is the run of its own seed.
    ///
    /// # Errors
    ///
    /// Fails if the case only names its origin, and `load` can't read that.
    pub(crate) fn new(
        kind: GuardKind,
        case: &Case,
        saved: &PlannedRun,
        load: LoadOrigin,
    ) -> Result<Option<Guard>, String> {
        let mut named = None;
        let scenario = match (kind, &case.full_run, &case.origin_copy) {
            (GuardKind::Case, ..) => return Ok(Some(Guard::of_case(case))),
            (GuardKind::FullRun, None, _) => return Ok(None),
            (GuardKind::FullRun, Some(stored), _) => stored.clone(),
            (GuardKind::Origin, _, Some(stored)) => stored.clone(),
            (GuardKind::Origin, _, None) => {
                let origin = named.insert(origin_of(case, saved));
                load_origin(origin, case, load)?
            }
        };

        // The case decides whether the failures that came with its bug are tolerated.
        let mut scenario = aim(scenario, &case.scenario.expect);
        scenario.known_failures.retain(|entry| !entry.is_seen_with_bug());
        scenario.required_coverage.clear();
        scenario.sut.clone_from(&case.scenario.sut);
        scenario.injected_bug.clone_from(&case.scenario.injected_bug);
        Ok(Some(Guard { kind, scenario, named }))
    }

    fn of_case(case: &Case) -> Guard {
        // With another seed, even a correct system may miss the short deadline of a shrunk stall.
        let mut scenario = case.scenario.clone();
        if scenario.expect.check() == Some(CheckId::Liveness) {
            shrink::reset_short_deadline(&mut scenario);
        }
        Guard { kind: GuardKind::Case, scenario, named: None }
    }

    /// Returns the name of the scenario, if that was not read from the case.
    pub(crate) fn name(&self) -> Option<String> {
        Some(self.named.as_ref()?.scenario.clone())
    }

    /// Simulates the `nth` seed after the `saved` one, with the same system and known failures.
    pub(crate) fn run(&self, saved: &PlannedRun, nth: u64) -> (PlannedRun, RunReport) {
        let overrides = self.named.as_ref().map_or(&saved.overrides, |origin| &origin.overrides);
        let seed = saved.plan.seed.wrapping_add(nth);
        let mut run = PlannedRun::new(&saved.sut, &self.scenario, seed, overrides);
        run.plan.scenario.add_known_failures(saved.plan.scenario.known_failures.clone());

        let report = run.run_to_verdict();
        (run, report)
    }
}

/// Makes `scenario` a test of the bug in `expect`. Any other failure that it expects may still occur.
pub(crate) fn aim(mut scenario: Scenario, expect: &Expectation) -> Scenario {
    let own = std::mem::replace(&mut scenario.expect, expect.clone());
    let mut others = if own.must_fail { own.signatures } else { Vec::new() };
    others.retain(|other| !expect.overlaps(other));
    if !others.is_empty() {
        let reason = "The scenario expects this failure.";
        scenario.add_known_failures(vec![KnownFailure::new("expected", reason, others)]);
    }
    scenario
}

/// Returns the origin of a case, with overrides for the case's theme, injected bug and system.
pub(crate) fn origin_of(case: &Case, saved: &PlannedRun) -> CaseOrigin {
    let Scenario { name, theme, injected_bug, sut, .. } = &case.scenario;
    let mut origin = case.origin.clone().unwrap_or_else(|| CaseOrigin::new(name, &[]));

    // A server's basic test has no file, and is named after its theme.
    if ScenarioFile::find(&origin.scenario).is_ok() {
        origin.overrides.extend(theme.clone().map(|theme| ("theme".to_owned(), theme)));
    }

    origin.overrides.extend(CaseOrigin::new(name, &saved.overrides).overrides);
    origin.overrides.extend(injected_bug.clone().map(|bug| ("inject-bug".to_owned(), bug)));
    let sut = sut.as_deref().unwrap_or(saved.sut.name());
    origin.overrides.push(("sut".to_owned(), sut.to_owned()));
    origin
}

/// Reads the scenario that the `origin` of `case` names.
fn load_origin(origin: &CaseOrigin, case: &Case, load: LoadOrigin) -> Result<Scenario, String> {
    let name = &origin.scenario;
    let mut scenario = load(origin).map_err(|error| match ScenarioFile::find(name) {
        Ok(_) if ScenarioFile::is_valid(name) => format!("cannot run its origin: {error}"),
        Ok(_) => format!("cannot run its origin: `{name}` is invalid"),
        Err(_) => format!("cannot find its origin `{name}`; name the file in `origin.scenario`"),
    })?;

    // A workload that the system has gained since the case was saved is no part of its guard.
    let mut saved = case.full_run.iter().chain([&case.scenario]);
    if saved.all(|saved| saved.workload.external_clients == 0) {
        scenario.workload.external_clients = 0;
    }
    Ok(scenario)
}

/// Returns the number of faults that have started, and are not known to have had no effect.
pub(crate) fn effective_faults(run: &PlannedRun, report: &RunReport) -> u64 {
    if !run.plan.scenario.swarm.is_empty() {
        return report.counters.faults;
    }

    let missed = report.missed.iter().filter(|fault| !fault.partial).count();
    report.counters.faults.min(run.plan.faults.len().saturating_sub(missed) as u64)
}

/// Returns the number of faults and scripted operations that have taken effect in a run.
pub(crate) fn actions(run: &PlannedRun, report: &RunReport) -> u64 {
    let script = &run.plan.scenario.workload.script;
    let operations = script.len().saturating_sub(report.missed_operations.len());
    effective_faults(run, report) + operations as u64
}

/// The totals of some seeds of one guard.
#[derive(Clone, Copy, Debug, Default)]
pub struct Sample {
    /// The number of seeds that had the bug.
    pub failed: u64,
    pub seeds: u64,
    pub events: u64,
}

/// A guard that is being measured.
struct Candidate {
    guard: Guard,
    sample: Sample,
    /// The fewest actions in a run that had the bug.
    actions: Option<u64>,
    observations: Observations,
}

impl Candidate {
    /// Notes the conditions of a run, so that a later pass can be compared with them.
    fn observe(&mut self, case: &Case, run: &PlannedRun, report: &RunReport) {
        self.observations.add(case, run, report);
        if !has_bug(case, report) {
            return;
        }
        let is_first = self.actions.is_none();
        let actions = actions(run, report);
        self.actions = Some(self.actions.map_or(actions, |fewest| fewest.min(actions)));

        // The bug doesn't need what comes after its violation, and a fix often changes that part.
        let limits = &run.plan.scenario.limits;
        if is_first && !limits.stop_on_violation && self.guard.kind != GuardKind::Origin {
            let mut stopping = run.clone();
            stopping.plan.scenario.limits.stop_on_violation = true;
            let report = stopping.run_to_verdict();
            if has_bug(case, &report) {
                self.observe(case, &stopping, &report);
            }
        }
    }

    /// Returns the failures for each event on a fixed scale, as if there had been `extra` more.
    fn failures_per_event(&self, extra: u64) -> u128 {
        let failures = u128::from(self.sample.failed + extra) << 64;
        failures.checked_div(self.sample.events.into()).unwrap_or(u128::MAX * u128::from(extra))
    }
}

/// Measures the guards of `case` while its bug is present. Records the best one and its failure rate
/// in the case, and removes the scenarios that the case then doesn't need.
///
/// The budget is spent in slices. Each guard gets one, starting with the cheapest, and each further
/// slice goes to the guard that would be best if its next seed failed. The measurement ends as soon as
/// one has failed often enough, so a case that fails with most seeds is the only one to run.
///
/// Only a violation with the identity of the case's bug counts as a failure. `swept` has the results of a
/// sweep of the origin, if there was one whose seeds nobody had chosen. `keep_going` is called before each
/// seed. Returns the sample of the chosen guard, or `None` if no seed has run.
pub fn measure(
    case: &mut Case,
    saved: &PlannedRun,
    budget: Budget,
    swept: Option<Sample>,
    load: LoadOrigin,
    keep_going: &dyn Fn() -> bool,
) -> Option<Sample> {
    const SLICES: u64 = 16;

    let guards = GuardKind::ALL.map(|kind| Guard::new(kind, case, saved, load).ok().flatten());
    let guards = Vec::from_iter(guards.into_iter().flatten());

    // A server's scenarios are code, which a case can't copy.
    if let Some(origin) = guards.last().filter(|guard| guard.named.is_some() && !budget.is_server) {
        case.origin_copy = Some(origin.scenario.clone());
    }

    // The saved run is the first example of the bug, and often the one that needs least.
    let mut first = Observations::default();
    let report = saved.clone().run_to_verdict();
    if has_bug(case, &report) {
        first.add(case, saved, &report);
    }

    let mut candidates = Vec::new();
    for guard in guards {
        let sample = swept.filter(|_| guard.kind == GuardKind::Origin).unwrap_or_default();
        candidates.push(Candidate { guard, sample, actions: None, observations: first.clone() });
    }

    // Spend the budget, until one guard has failed often enough.
    let enough = budget.enough_failures();
    let mut spent = 0;
    while spent < budget.events && keep_going() {
        let next = candidates.iter_mut().rev().max_by_key(|next| next.failures_per_event(1))?;
        let slice_end = budget.events.min(spent + budget.events.div_ceil(SLICES));
        while next.sample.failed < enough && spent < slice_end && keep_going() {
            let (run, report) = next.guard.run(saved, next.sample.seeds + 1);
            next.observe(case, &run, &report);
            next.sample.seeds += 1;
            next.sample.failed += u64::from(has_bug(case, &report));
            next.sample.events += budget.cost(&report);
            spent += budget.cost(&report);
            (budget.on_progress)(spent, budget.events);
        }
        if next.sample.failed >= enough {
            break;
        }
    }

    // A rate that rests on enough failures beats one that may be luck. If no seed has failed, the
    // most general guard wins.
    let measured = candidates.into_iter().filter(|candidate| candidate.sample.seeds > 0);
    let best = measured.max_by_key(|best| {
        let failed = best.sample.failed;
        (failed >= enough, failed >= MIN_EXPECTED_FAILURES, best.failures_per_event(0))
    })?;

    let sample = best.sample;
    record(case, best, saved, budget);
    Some(sample)
}

/// Stores the `best` guard in `case`, with its failure rate and the needs of its failing runs.
fn record(case: &mut Case, best: Candidate, saved: &PlannedRun, budget: Budget) {
    let Candidate { guard, sample: Sample { failed, seeds, events }, actions, observations } = best;

    let mut uncovered = 0;
    if let Some(conclusion) = observations.conclude(case, &saved.sut) {
        (case.needs, uncovered) = conclusion;
    }

    // The seeds of an origin differ too much to be held to each other's faults.
    let actions = actions.filter(|_| guard.kind != GuardKind::Origin).unwrap_or(0);
    let of = Some(guard.kind);
    let events = Some(events);
    case.failure_rate =
        Some(FailureRate { of, failed, seeds, actions, uncovered, events, is_mixed: false });

    // A weak guard keeps the others, for a longer measurement. An origin that is only named may
    // change, so it keeps the full run.
    if failed < budget.enough_failures() {
        return;
    }
    if guard.kind != GuardKind::Origin {
        case.origin_copy = None;
    }
    if guard.kind == GuardKind::Case || case.origin_copy.is_some() {
        case.full_run = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn event_count_may_have_a_suffix() {
        assert_eq!(parse_event_count("8M"), Ok(8_000_000));
        assert_eq!(parse_event_count("5k"), Ok(5_000));
        for text in ["", "M", "20m", "1.5M", "-1", "99999999999999999M"] {
            assert!(parse_event_count(text).is_err_and(|error| error.contains("500k")), "{text}");
        }
    }
}
