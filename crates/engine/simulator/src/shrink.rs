//! Minimization of failing runs.
//!
//! A failing run typically has dozens of faults and thousands of operations, of which only a few
//! matter. The shrinker repeatedly proposes a simpler [`ShrinkCandidate`] and runs it. The candidate
//! replaces the current best run only if its first new violation is the
//! [same failure](Signature::same_failure), so the best run is a valid reproduction at all times.
//!
//! # Algorithm
//!
//! The shrinker first drops everything that began after the violation, which can't lose the failure.
//!
//! Removing any other fault or operation shifts the timing of everything after it, which loses a failure
//! that depends on a race. Removal alone therefore stalls on long runs. The shrinker alternates
//! between two methods until neither makes progress:
//!
//! 1. A **random search** looks for a different, shorter run that hits the same bug. It reduces the
//!    faults, nodes, workload, snapshot interval and idle time, and tries new seeds. A candidate is
//!    cut off soon after it exceeds the best run, so every success makes later attempts cheaper.
//! 2. **Systematic passes** tidy up the best run under its own seed. They pin faults to nodes,
//!    replace the random workload with a script, remove faults and operations by delta debugging
//!    (Zeller and Hildebrandt, *Simplifying and Isolating Failure-Inducing Input*, 2002), reset
//!    options to their defaults, and shorten times.
//!
//! The result is a local minimum: no single fault or operation can be removed, but a smaller run
//! may exist. Finally, the shrinker measures how far the start and duration of each fault can vary,
//! which tells the reader which details matter.
//!
//! # Servers
//!
//! A run of a server is too expensive for thousands of attempts, so its search relies on educated
//! guesses, and always prefers fewer faults to fewer events:
//!
//! 1. It aims the last few faults that struck the violation's node at the start of a short run.
//! 2. It removes whole groups of faults, and then single ones.
//!
//! This *quick* search ends once no fault can be removed. With an event limit above [`DEFAULT_MAX_EVENTS`],
//! it is *thorough* instead, and goes on as for a library.
//!
//! # Other failures
//!
//! A candidate with a different failure may have found a different bug. It is never adopted, but is
//! returned in [`ShrinkResult::other_failures`].
//!
//! The shrinker is deterministic and reads no clock. For a library, its event limit only determines where it
//! stops, so a higher limit continues the same search. For a server, a limit above the default selects the
//! thorough search, which may take a different path.

mod aim;
mod certain;
mod cluster;
mod constraints;
mod ddmin;
mod deadlines;
mod functions;
mod groups;
mod mutate;
mod operations;
mod pin;
mod random;
mod sensitivity;
mod settings;
mod times;
mod triggers;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use squall_scenario::{Fault, Limits, Plan, RecoveryBounds, Scenario, ScriptedFault};
use squall_system::{Digest, Nanos};
use squall_trace::{
    CheckId, Circumstance, Event, EventKind, FaultId, Signature, SystemContract, Violation, Wording,
};

use crate::RunReport;
use aim::Strike;
use constraints::{ShrinkConstraints, could_stall_correct_system, is_stall};
pub use deadlines::reset_short_deadline;
use random::RandomSearch;
pub use triggers::TRIGGER_PASS;

/// The default limit on the number of events that [`shrink`] simulates.
pub const DEFAULT_MAX_EVENTS: u64 = 8_000_000;

/// The number of events that each candidate is charged for its setup, in addition to its own.
const SETUP_EVENTS: u64 = 100;

/// A run with more events than this is too expensive for passes that need hundreds of reruns.
const LONG_RUN_EVENTS: u64 = 5_000;

/// The most events that one run per fault may cost for delta debugging to be worthwhile. It rarely
/// removes much from a longer run, so those events are better spent on the random search.
const DDMIN_EVENTS: u64 = 300_000;

/// The number of attempts without progress that the search makes for each event of the best run.
const ATTEMPTS_PER_EVENT: u64 = 4;

/// The most attempts that the search makes without progress.
const MAX_ATTEMPTS: u64 = 3_000;

/// The most events beyond those of the best run that a library's candidate is granted for its weight
/// limit.
const MAX_HEADROOM_EVENTS: u64 = 2_000;

/// The events that a candidate is granted in addition to its headroom.
const EXTRA_EVENTS: u64 = 100;

/// The steps that a candidate is granted in addition to twice those of the best run.
const EXTRA_STEPS: u64 = 5_000;

/// A callback that simulates a plan once, and passes every event to the given observer.
pub type RunFn<'a> = dyn FnMut(&Plan, &mut dyn FnMut(&Event)) -> RunReport + 'a;

/// The result of [`shrink`].
#[derive(Clone, Debug)]
pub struct ShrinkResult {
    /// The smallest failing run that was found. If the violation can be detected while the run is
    /// in progress, the run is set to stop there.
    pub best: ShrinkCandidate,
    /// The failure signature of `best`. It equals the original one, unless both are anomalies of
    /// linearizability or durability.
    pub signature: Signature,
    /// The size of the run before and after shrinking.
    pub size: [RunSize; 2],
    /// Human-readable notes on how much the fault timings can change while still reproducing the
    /// failure.
    pub timing_notes: Vec<String>,
    /// A message that explains why parts of the scenario were not simplified, if that is the case.
    pub restriction: Option<&'static str>,
    /// Other failures encountered while shrinking: each failure signature, with the first candidate
    /// that produced it.
    pub other_failures: Vec<(Signature, ShrinkCandidate)>,
    /// The number of runs performed.
    pub runs: u64,
    /// The number of simulated events that counted against the event limit.
    pub events: u64,
    /// Whether shrinking ran to completion. If `false`, the event limit or the progress callback has
    /// stopped it, so the run may be reducible further.
    pub is_minimal: bool,
    /// Whether the search has used all of its methods. For an expensive system, that takes an event
    /// limit above [`DEFAULT_MAX_EVENTS`]. Otherwise, `is_minimal` only means that no fault can be removed.
    pub is_thorough: bool,
}

/// The error for a plan that doesn't fail in the way that [`shrink`] was told to preserve. It is
/// displayed as the actual signature, or as the name of the verdict.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotReproduced {
    /// The run fails with this other signature.
    #[error("{0}")]
    OtherFailure(Signature),
    /// The run doesn't fail. Holds the name of its verdict.
    #[error("{0}")]
    NoFailure(&'static str),
}

/// Minimizes a plan that fails with `signature`. The plan's known failures never count as that
/// failure, even if they have the same signature.
///
/// The search stops early once it has simulated `max_events` events (see [`DEFAULT_MAX_EVENTS`]). The
/// progress callback is called after each candidate, and can stop it too by returning `false`. The
/// result is then the smallest run found so far. For an expensive system, a limit above the default
/// also asks for a [thorough](ShrinkResult::is_thorough) search.
///
/// # Errors
///
/// Returns an error with the actual result if the plan doesn't fail with `signature`.
pub fn shrink(
    plan: &Plan,
    signature: &Signature,
    max_events: u64,
    run: &mut RunFn<'_>,
    on_progress: &mut dyn FnMut(&ShrinkProgress<'_>) -> bool,
) -> Result<ShrinkResult, NotReproduced> {
    // Reproduce the failure, which gives the first best run.
    let plan = relaxed(plan, signature);
    let mut search = Search::new(&plan, signature, max_events, run, on_progress)?;
    let before = search.best.size;

    let restriction = search.constraints.restriction_message();

    // Wait less for a server's replicas that have diverged.
    let original = deadlines::begin_short_wait(&mut search);

    // Reduce the run. If the result only fails because of the short wait, start over without it.
    reduce(&mut search);
    if let Some(original) = original
        && !deadlines::confirm_with_full_wait(&mut search, original)
    {
        reduce(&mut search);
    }

    // Explain the timing of the faults. That may exhaust the event limit, but doesn't make the run smaller.
    let is_minimal = !search.is_stopped;
    let mut timing_notes = Vec::new();
    if restriction.is_none() && search.is_thorough {
        triggers::name_events(&mut search);
        timing_notes = sensitivity::ranges(&mut search);
    }

    // The search may pass through runs that are larger than its input, but must not end on one.
    if !search.is_within_input(search.best.size) {
        search.best = search.last_within_input.clone();
        timing_notes.clear();
    }
    if search.contract.is_expensive && restriction.is_none() {
        search.remove_leftovers();
    }

    // A probe that is planned for later than the end of the fault phase starts at that end.
    let Scenario { limits, faults, .. } = &mut search.best.candidate.scenario;
    if !faults.iter().any(ScriptedFault::follows_request) {
        limits.probe_at = limits.probe_at.min(limits.duration);
    }

    Ok(ShrinkResult {
        best: search.best.candidate,
        signature: search.best.signature,
        size: [before, search.best.size],
        timing_notes,
        restriction,
        other_failures: search.other_failures.into_iter().collect(),
        runs: search.runs,
        events: search.events,
        is_minimal,
        is_thorough: search.is_thorough,
    })
}

/// Makes the best run as small as possible.
fn reduce(search: &mut Search<'_>) {
    if search.constraints.restriction_message().is_some() {
        return tidy(search);
    }

    if search.contract.is_expensive {
        remove_faults_of_server(search);
    } else {
        certain::remove_late_steps(search);
    }

    if search.is_thorough {
        explore(search);
        tidy(search);
    }
}

/// Removes as many faults as a few dozen runs allow.
fn remove_faults_of_server(search: &mut Search<'_>) {
    // If the first guesses miss, fall back on the passes that keep more of the run.
    let strikes = std::mem::take(&mut search.strikes);
    if !aim::aim(search, &strikes) {
        certain::remove_late_steps(search);
        functions::name(search);
        groups::remove_early(search);
        groups::remove_kinds(search);
    }

    groups::remove_background(search);
    ddmin::faults(search);
    groups::remove_background(search);
}

/// Returns `plan` without the requirements that the failure `signature` doesn't depend on.
fn relaxed(plan: &Plan, signature: &Signature) -> Plan {
    let mut plan = plan.clone();

    // The search looks for a new violation, so the failure itself must not be expected.
    let expect = &mut plan.scenario.expect;
    expect.signatures.retain(|pattern| !pattern.same_failure().matches(signature));
    expect.must_fail &= !expect.signatures.is_empty();
    expect.wording.take_if(|_| expect.signatures.is_empty());

    let check = signature.check();
    if check != Some(CheckId::Recovery) {
        // A slow recovery would stop candidates before they reach the failure.
        plan.scenario.recovery = RecoveryBounds::default();
    }

    // The shrunk run has to be conclusive once the bug is fixed, even if some of its faults then
    // have no effect. An assertion presupposes its scripted faults, so they remain required.
    if check != Some(CheckId::Assertion) {
        for fault in plan.faults.iter_mut().chain(&mut plan.scenario.faults) {
            // Only a required request is probed when it times out.
            let is_request = matches!(
                fault.fault,
                Fault::Reconfigure(_) | Fault::Membership(_) | Fault::Transfer(_)
            );
            let is_probed = is_request && check == Some(CheckId::Liveness);

            // Only a required fault prolongs the fault phase while it waits for a request.
            fault.optional |= !is_probed && !fault.follows_request();
        }
        plan.scenario.links.iter_mut().for_each(|link| link.optional = true);
        plan.scenario.workload.script.iter_mut().for_each(|op| op.optional = true);
    }

    plan
}

/// Applies the cheap passes, and then alternates between the random search and the systematic passes
/// that the best run's size allows, until the search runs out of patience.
fn explore(search: &mut Search<'_>) {
    // Start with the cheap passes, because a shorter run makes every later attempt cheaper.
    deadlines::shorten(search);
    if search.best.size.events > LONG_RUN_EVENTS {
        times::truncate(search);
    }
    certain::remove_late_steps(search);
    settings::remove_workload(search);
    if search.best.size.faults * search.best.size.events <= DDMIN_EVENTS {
        ddmin::faults(search);
    }

    // Search for a different, shorter run, and simplify the best one when that is affordable.
    let mut random = RandomSearch::new(search.best.clone());
    while !search.is_stopped && search.events - search.progress_at < search.patience() {
        random.round(search);
        deadlines::shorten(search);

        let RunSize { faults, events, .. } = search.best.size;
        if events <= LONG_RUN_EVENTS {
            tidy(search);
        } else if faults * events <= DDMIN_EVENTS {
            ddmin::faults(search);
        }
    }
}

/// Repeats the systematic passes until the best run stops getting smaller.
fn tidy(search: &mut Search<'_>) {
    // Remove the needless faults, and make the random targets and operations explicit. A server's
    // faults keep their triggers, because a fixed time only suits one schedule of its threads.
    ddmin::faults(search);
    if !search.contract.is_expensive {
        pin::pin(search);
    }
    operations::script_workload(search);

    // One simplification can enable another, so repeat them all.
    loop {
        let before = search.best.size.weight();
        cluster::fewer_nodes(search);
        settings::simplify(search);
        times::shorten(search);
        operations::sort(search);
        operations::rename(search);
        ddmin::operations(search);
        cluster::fewer_clients(search);
        ddmin::faults(search);

        if search.best.size.weight() >= before {
            return;
        }
    }
}

/// A possible reproduction of a failure: a seed and a scenario whose faults are all listed
/// explicitly.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShrinkCandidate {
    /// The scenario, with all faults listed explicitly.
    pub scenario: Scenario,
    /// The seed to run the scenario with.
    pub seed: u64,
}

impl ShrinkCandidate {
    /// Creates a candidate from a plan. The faults that the plan generated randomly become scripted
    /// faults of the candidate's scenario.
    fn from_plan(plan: &Plan) -> Self {
        let scenario = Scenario {
            draws: Vec::new(),
            sample_options: false,
            swarm: Vec::new(),
            required_coverage: Vec::new(),
            faults: plan.faults.clone(),
            ..plan.scenario.clone()
        };
        ShrinkCandidate { scenario, seed: plan.seed }
    }

    /// Returns a hash that identifies the candidate.
    fn fingerprint(&self) -> u64 {
        let text = self.scenario.to_json_document().to_string();
        Digest::new().add_u64(self.seed).add_bytes(text.as_bytes()).finish()
    }
}

/// The measures of a run's size that shrinking tries to reduce.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RunSize {
    /// The number of faults in the plan.
    pub faults: u64,
    /// The number of client operations started.
    pub operations: u64,
    /// The number of nodes, including learners and spares.
    pub nodes: u64,
    /// The number of events in the trace.
    pub events: u64,
}

impl RunSize {
    fn of(plan: &Plan, report: &RunReport) -> RunSize {
        RunSize {
            faults: plan.faults.len() as u64,
            operations: report.counters.invoked,
            nodes: plan.scenario.cluster.total_nodes(),
            events: report.events,
        }
    }

    /// Returns a single score for comparing run sizes. A fault weighs as much as 100 events, and an
    /// operation or a node as much as 50.
    fn weight(&self) -> u64 {
        100 * self.faults + 50 * (self.operations + self.nodes) + self.events
    }
}

/// The state of the shrinker, as passed to the progress callback.
#[derive(Clone, Copy, Debug)]
pub struct ShrinkProgress<'a> {
    /// The name of the current pass.
    pub pass: &'static str,
    /// The number of runs performed so far.
    pub runs: u64,
    /// The number of events that have counted against the event limit so far.
    pub events: u64,
    /// The size of the best candidate.
    pub size: RunSize,
    /// The smallest failing candidate so far.
    pub best: &'a ShrinkCandidate,
    /// The failure signature of the best candidate.
    pub signature: &'a Signature,
    /// Whether the candidate that was just tried became the smallest failing one.
    pub is_new_best: bool,
}

/// The times at which a run's cluster formed and its faults began.
#[derive(Clone, Default)]
struct Timing {
    formed_at: Option<Nanos>,
    /// The start of each fault, by its ID.
    starts: BTreeMap<FaultId, Nanos>,
}

impl Timing {
    fn observe(&mut self, event: &Event) {
        match event.kind {
            EventKind::Formed {} => _ = self.formed_at.get_or_insert(event.at),
            EventKind::FaultStart { fault, .. } => _ = self.starts.entry(fault).or_insert(event.at),
            _ => {}
        }
    }

    fn start_of(&self, fault: &ScriptedFault) -> Option<Nanos> {
        self.starts.get(&fault.event_id()).copied()
    }
}

/// A candidate that reproduced the failure, with the measurements of its run.
#[derive(Clone)]
struct Reproduction {
    candidate: ShrinkCandidate,
    signature: Signature,
    wording: Option<Wording>,
    circumstances: Vec<Circumstance>,
    size: RunSize,
    steps: u64,
    /// The virtual time at which the run ended.
    end: Nanos,
    violated_at: Nanos,
    timing: Timing,
    election_timeout: Nanos,
    /// The factor by which the system's election timeout exceeds the scenario's, or else 1.
    stretch: u64,
}

impl Reproduction {
    fn new(
        candidate: ShrinkCandidate,
        found: &Violation,
        plan: &Plan,
        report: &RunReport,
        timing: Timing,
    ) -> Self {
        let stretch = (report.election_timeout / plan.scenario.node.election_timeout()).max(1);
        Reproduction {
            candidate,
            signature: found.signature.clone(),
            wording: found.wording(),
            circumstances: found.circumstances.clone(),
            size: RunSize::of(plan, report),
            steps: report.steps,
            end: report.end_time,
            // Some of the final checks give their violations no time.
            violated_at: if found.at > 0 { found.at } else { report.end_time },
            timing,
            election_timeout: report.election_timeout,
            stretch,
        }
    }

    /// Returns `true` if `violation` is the same failure as that of this run.
    fn has_failure_of(&self, violation: &Violation) -> bool {
        self.signature.same_failure().matches(&violation.signature)
            && self.wording == violation.wording()
    }
}

/// Returns the first new violation of a run, if it has one.
fn new_failure(report: &RunReport) -> Option<&Violation> {
    report.verdict.new_violations().next()
}

/// Returns `true` if the parser accepts `scenario`.
fn is_valid(scenario: &Scenario) -> bool {
    let text = scenario.to_json_document().to_string();
    squall_scenario::parse_scenario("candidate.json", &text, &[]).is_ok()
}

/// Returns the highest weight that is not significantly more than `weight`.
fn with_tolerance(weight: u64) -> u64 {
    weight + weight / 32
}

/// The cost and the violations of the runs that reproduce a failure before the search begins.
#[derive(Default)]
struct InitialRuns {
    runs: u64,
    events: u64,
    contract: SystemContract,
    strikes: Vec<Strike>,
}

impl InitialRuns {
    /// Runs `candidate`, and checks that it fails with `signature`.
    fn reproduce(
        &mut self,
        candidate: ShrinkCandidate,
        signature: &Signature,
        run: &mut RunFn<'_>,
    ) -> Result<Reproduction, NotReproduced> {
        // Run the candidate. Only an expensive system's events are kept, to base guesses on.
        let plan = crate::build_plan(&candidate.scenario, candidate.seed);
        let mut trace = Vec::new();
        let mut timing = Timing::default();
        let report = run(&plan, &mut |event| {
            timing.observe(event);
            if let EventKind::Contract { contract } = &event.kind {
                self.contract = SystemContract::clone(contract);
            }
            if self.contract.is_expensive {
                trace.push(event.clone());
            }
        });
        self.runs += 1;
        self.events += report.events;

        // The first new violation must be the failure that is being shrunk.
        let Some(violation) = new_failure(&report) else {
            return Err(NotReproduced::NoFailure(report.verdict.name()));
        };
        if !signature.same_failure().matches(&violation.signature) {
            return Err(NotReproduced::OtherFailure(violation.signature.clone()));
        }

        self.strikes = aim::strikes(&plan.faults, &trace, violation);
        Ok(Reproduction::new(candidate, violation, &plan, &report, timing))
    }
}

/// The state that the shrinking passes share: the best run so far, and the event limit.
struct Search<'a> {
    run: &'a mut RunFn<'a>,
    on_progress: &'a mut dyn FnMut(&ShrinkProgress<'_>) -> bool,
    constraints: ShrinkConstraints,
    original: Scenario,
    contract: SystemContract,
    /// The faults that have struck in a server's original run, until they have been aimed.
    strikes: Vec<Strike>,
    best: Reproduction,
    input_size: RunSize,
    /// The latest best run that was no larger than the input.
    last_within_input: Reproduction,
    /// The `limits.recovery-deadline` that replaces that of every candidate, until the result is
    /// confirmed.
    short_wait: Option<Nanos>,
    /// The name of the current pass, for progress reports.
    pass: &'static str,
    runs: u64,
    /// The number of events simulated so far, and the number at which the search stops.
    events: u64,
    max_events: u64,
    /// Whether the search uses all of its methods, which takes thousands of runs. Otherwise, it only
    /// removes faults, which takes a few dozen.
    is_thorough: bool,
    /// The value of `events` and the weight of the best run when it last shrank significantly.
    progress_at: u64,
    progress_weight: u64,
    other_failures: BTreeMap<Signature, ShrinkCandidate>,
    /// The fingerprints of the candidates that the systematic passes have tried.
    tried: BTreeSet<u64>,
    /// Whether the event limit has refused a run, or the progress callback has cancelled the search.
    is_stopped: bool,
}

impl<'a> Search<'a> {
    /// Verifies that the plan fails with `signature`. Enables `stop-on-violation` if the failure
    /// still reproduces with it.
    fn new(
        plan: &Plan,
        signature: &Signature,
        max_events: u64,
        run: &'a mut RunFn<'_>,
        on_progress: &'a mut dyn FnMut(&ShrinkProgress<'_>) -> bool,
    ) -> Result<Self, NotReproduced> {
        // Prepare two candidates: the whole run, and one that stops at its first violation.
        let mut whole = ShrinkCandidate::from_plan(plan);
        let constraints = ShrinkConstraints::new(plan, signature);
        constraints.remove_unrelated_assertions(&mut whole.scenario);

        let mut short = whole.clone();
        short.scenario.limits.stop_on_violation = true;

        // Prefer the short one, if it has the same failure.
        let mut initial = InitialRuns::default();
        let best = match initial.reproduce(short, signature, run) {
            Ok(best) => best,
            Err(_) => initial.reproduce(whole, signature, run)?,
        };
        let InitialRuns { runs, events, contract, strikes } = initial;

        Ok(Search {
            run,
            on_progress,
            constraints,
            original: best.candidate.scenario.clone(),
            is_thorough: !contract.is_expensive || max_events > DEFAULT_MAX_EVENTS,
            contract,
            strikes,
            short_wait: None,
            pass: "initial run",
            runs,
            events,
            max_events,
            progress_at: events,
            progress_weight: best.size.weight(),
            input_size: best.size,
            last_within_input: best.clone(),
            best,
            other_failures: BTreeMap::new(),
            tried: BTreeSet::new(),
            is_stopped: false,
        })
    }

    /// Returns the number of events without progress after which the search gives up. A larger run
    /// gets more attempts, because there is more to gain.
    fn patience(&self) -> u64 {
        let events = self.best.size.events;
        let attempts = (ATTEMPTS_PER_EVENT * events).min(MAX_ATTEMPTS);
        attempts * (events + SETUP_EVENTS)
    }

    /// Applies `change` to a copy of the best scenario and tries the result, unless nothing
    /// changed.
    fn attempt_change(&mut self, change: impl FnOnce(&mut Scenario)) -> bool {
        let mut candidate = self.best.candidate.clone();
        change(&mut candidate.scenario);
        candidate != self.best.candidate && self.attempt(candidate)
    }

    /// Makes a simplified candidate the best run if it reproduces the failure. It may be slightly
    /// larger, because a simpler scenario is worth a few events.
    fn attempt(&mut self, candidate: ShrinkCandidate) -> bool {
        let weight = self.progress_weight.min(self.best.size.weight());
        self.attempt_within(candidate, with_tolerance(weight).max(self.best.size.weight()))
    }

    /// Returns whether a server's candidate has fewer faults than the best run.
    ///
    /// A server does more work with fewer faults, and may then only fail at the end of the run. But the
    /// faults are what a reader has to understand, so the candidate is better however long it runs.
    fn may_have_any_size(&self, candidate: &ShrinkCandidate) -> bool {
        let faults = candidate.scenario.faults.len() as u64;
        self.contract.is_expensive && faults < self.best.size.faults
    }

    /// Makes a candidate the best run, and returns `true`, if it reproduces the failure with at
    /// most the given weight.
    fn attempt_within(&mut self, mut candidate: ShrinkCandidate, weight_max: u64) -> bool {
        if self.contract.is_expensive {
            let old = &self.best.candidate.scenario.workload.script;
            operations::keep_traceable(old, &mut candidate.scenario.workload.script);
        }
        if self.is_stopped || !self.tried.insert(candidate.fingerprint()) {
            return false;
        }

        let failure = self.evaluate(candidate, weight_max);
        self.conclude(failure)
    }

    /// Returns whether a run of this `size` is no worse than the input.
    ///
    /// A server's run is better if it has fewer faults, whatever its events. A library's run may have
    /// more faults, because pinning splits one that hit several nodes.
    fn is_within_input(&self, size: RunSize) -> bool {
        let input = self.input_size;
        if self.contract.is_expensive && size.faults != input.faults {
            return size.faults < input.faults;
        }
        size.weight() <= input.weight() && size.events <= input.events
    }

    /// Removes the keys that have no effect on a server, and the faults that now come too late. This
    /// takes one run, even after the search has stopped.
    fn remove_leftovers(&mut self) {
        let mut candidate = self.best.candidate.clone();
        candidate.scenario.faults = certain::without_late_steps(&self.best).scenario.faults;
        settings::reset_unused(&mut candidate.scenario);

        if candidate != self.best.candidate
            && let Some(run) = self.rerun(candidate)
            && self.is_within_input(run.size)
        {
            self.best = run;
        }
    }

    /// Runs a candidate, even if the search has stopped, and returns it if it has the same failure.
    fn rerun(&mut self, candidate: ShrinkCandidate) -> Option<Reproduction> {
        let plan = crate::build_plan(&candidate.scenario, candidate.seed);
        let mut timing = Timing::default();
        let report = self.simulate(&plan, &mut |event| timing.observe(event));

        let found = new_failure(&report).filter(|found| self.best.has_failure_of(found))?;
        Some(Reproduction::new(candidate, found, &plan, &report, timing))
    }

    /// Returns `true` if a candidate reproduces the failure, without making it the best run.
    fn reproduces(&mut self, candidate: ShrinkCandidate) -> bool {
        let reproduces = self.evaluate(candidate, u64::MAX).is_some();
        self.conclude(None);
        reproduces
    }

    /// Ends an attempt: adopts `new_best` if there is one, and reports the progress. Returns `true`
    /// if the best run changed.
    fn conclude(&mut self, new_best: Option<Reproduction>) -> bool {
        let is_new_best = new_best.is_some();
        if let Some(best) = new_best {
            self.best = best;
            if self.is_within_input(self.best.size) && self.short_wait.is_none() {
                self.last_within_input = self.best.clone();
            }
        }

        // Only a significant reduction renews the search's patience.
        let weight = self.best.size.weight();
        if with_tolerance(weight) < self.progress_weight {
            self.progress_at = self.events;
            self.progress_weight = weight;
        }

        // Report the progress, and stop if the caller cancels.
        let progress = ShrinkProgress {
            pass: self.pass,
            runs: self.runs,
            events: self.events,
            size: self.best.size,
            best: &self.best.candidate,
            signature: &self.best.signature,
            is_new_best,
        };
        self.is_stopped = self.is_stopped || !(self.on_progress)(&progress);
        is_new_best
    }

    /// Stops the search if it has used up its events.
    ///
    /// Call this before a run, and not after one. If the search's last run reaches the limit, nothing
    /// is left to try, so the search is complete.
    fn enforce_event_limit(&mut self) {
        self.is_stopped |= self.events >= self.max_events;
    }

    /// Reruns the best candidate and passes its events to `observer`. Returns `None` if the search has
    /// stopped.
    fn observe(&mut self, observer: &mut dyn FnMut(&Event)) -> Option<RunReport> {
        self.enforce_event_limit();
        if self.is_stopped {
            return None;
        }

        let ShrinkCandidate { scenario, seed } = &self.best.candidate;
        Some(self.simulate(&crate::build_plan(scenario, *seed), observer))
    }

    /// Runs a plan, with the short wait if there is one, and counts its events.
    fn simulate(&mut self, plan: &Plan, observer: &mut dyn FnMut(&Event)) -> RunReport {
        let mut plan = Cow::Borrowed(plan);
        if let Some(recovery_deadline) = self.short_wait {
            plan.to_mut().scenario.limits.recovery_deadline = recovery_deadline;
        }

        let report = (self.run)(&plan, observer);
        self.runs += 1;
        self.events += report.events;
        report
    }

    /// Runs a candidate. Returns `None` unless it reproduces the failure with at most the given
    /// weight, or [may have any](Search::may_have_any_size).
    fn evaluate(&mut self, candidate: ShrinkCandidate, weight_max: u64) -> Option<Reproduction> {
        self.evaluate_within(candidate, weight_max, u64::MAX)
    }

    /// Lowers a candidate's `limits`, so that its run is cut off soon after it exceeds `weight_max`.
    fn limit_length(&self, limits: &mut Limits, weight_max: u64) {
        let events = self.best.size.events;
        let headroom_max = if self.contract.is_expensive { events } else { MAX_HEADROOM_EVENTS };
        let headroom = weight_max.saturating_sub(self.best.size.weight()).min(headroom_max);

        limits.events_max = limits.events_max.min(events + headroom.max(events / 8) + EXTRA_EVENTS);
        limits.steps_max = limits.steps_max.min(2 * self.best.steps + EXTRA_STEPS);
    }

    /// Like [`Search::evaluate`], but also cuts the run off after `events_max` events. A search for
    /// a stall only limits the fault phase in this way, because the run then has to wait for a
    /// deadline.
    fn evaluate_within(
        &mut self,
        candidate: ShrinkCandidate,
        weight_max: u64,
        events_max: u64,
    ) -> Option<Reproduction> {
        self.enforce_event_limit();
        if self.is_stopped {
            return None;
        }

        // Skip a candidate that breaks the constraints, or that could stall even a correct system.
        self.events += SETUP_EVENTS;
        let is_unfair =
            could_stall_correct_system(&candidate.scenario, &self.original, &self.best.signature);
        if !self.constraints.allow(&candidate) || is_unfair {
            return None;
        }
        if self.contract.is_expensive
            && candidate.scenario.faults.len() as u64 > self.best.size.faults
        {
            return None;
        }

        // Limit the run's length. Most passing candidates would run far longer than the failure takes.
        let mut plan = crate::build_plan(&candidate.scenario, candidate.seed);
        let limits = &mut plan.scenario.limits;
        let is_limited = !self.may_have_any_size(&candidate);
        if is_limited {
            self.limit_length(limits, weight_max);
        }
        let whole_run_max = limits.events_max;
        limits.events_max = whole_run_max.min(events_max);

        // In a long run of a library, the linearizability search can take longer than the simulation.
        let skips_search = self.best.size.events > LONG_RUN_EVENTS
            && !self.contract.is_expensive
            && self.best.signature.check() != Some(CheckId::Linearizable);
        if skips_search {
            limits.check_max = 1;
        }

        // Run the candidate. In a search for a stall, a run that `events_max` has cut off after its
        // fault phase is repeated with the higher limit.
        let mut timing = Timing::default();
        let mut report = self.simulate(&plan, &mut |event| timing.observe(event));
        let limits = &mut plan.scenario.limits;
        if is_stall(&self.best.signature)
            && (limits.events_max + 1..whole_run_max).contains(&report.events)
            && report.end_time > limits.duration
        {
            limits.events_max = whole_run_max;
            report = self.simulate(&plan, &mut |_| {});
        }

        // Require a new failure, from a run that was neither cut off nor unfair.
        let violation = new_failure(&report)?;
        let found = violation.signature.clone();
        let limits = &plan.scenario.limits;
        let is_cut_off = report.events > limits.events_max || report.steps > limits.steps_max;
        if is_cut_off || could_stall_correct_system(&plan.scenario, &self.original, &found) {
            return None;
        }

        // A stall under a shortened deadline only counts if it also misses the original one. The same
        // goes for a server's replicas that differ, because one of them may still be catching up.
        let has_timed_out =
            is_stall(&found) || found.check().and_then(CheckId::awaited_by).is_some();
        let patient = deadlines::restored(&candidate.scenario, &self.original);
        let patient = patient.filter(|_| has_timed_out);

        // Never adopt a different failure, but keep its first example, unless a short deadline may
        // have caused it.
        if !self.best.has_failure_of(violation) {
            let is_new =
                !self.other_failures.keys().any(|other| other.same_failure().matches(&found));
            let is_unconfirmed = patient.is_some() || self.short_wait.is_some() && has_timed_out;
            if is_new && !is_unconfirmed {
                self.other_failures.insert(found, candidate);
            }
            return None;
        }

        // The failure is the same, but the run must also be small enough.
        let mut failure = Reproduction::new(candidate, violation, &plan, &report, timing);
        if is_limited && failure.size.weight() > weight_max {
            return None;
        }

        // A new circumstance suggests another bug with the same signature. For example, a crash that
        // was moved earlier may now interrupt a server's first start.
        if !failure.circumstances.iter().all(|new| self.best.circumstances.contains(new)) {
            return None;
        }

        // The simulator also runs some scenarios that the parser rejects, but their cases wouldn't load.
        if !is_valid(&failure.candidate.scenario) && is_valid(&self.original) {
            return None;
        }

        // Confirm the failure with the full linearizability search and the original deadline.
        if skips_search || patient.is_some() {
            let ShrinkCandidate { scenario, seed } = &failure.candidate;
            let plan = crate::build_plan(patient.as_ref().unwrap_or(scenario), *seed);
            let report = self.simulate(&plan, &mut |_| {});
            let confirmed = new_failure(&report)?;
            if !failure.has_failure_of(confirmed) {
                return None;
            }
            failure.signature = confirmed.signature.clone();
        }
        Some(failure)
    }
}
