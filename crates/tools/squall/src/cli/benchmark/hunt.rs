//! One benchmark trial: runs consecutive seeds until an injected bug is detected.
//!
//! Most bugs make a run fail. Some only slow down recovery; for those, the recovery times of all
//! seeds so far are compared with the scenario's `[expect] recovery` bounds after each seed, using
//! the same rule as a sweep. Testing a bound repeatedly can produce a false positive, so every
//! detection is confirmed by running the same seeds without the bug.

use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

use crate::InjectedBug;
use squall_scenario::{RecoveryBounds, Scenario};
use squall_sweep::benchmark::{Detection, TRIAL_SEED_STRIDE, Trial};
use squall_sweep::recovery;
use squall_testbed::RunReport;
use squall_trace::{Histogram, Verdict};

use crate::cli::output::CommandError;
use crate::cli::program;
use crate::cli::sweep::Signals;

/// Runs up to `seeds_max` seeds of trial number `base`, stopping at the first detection. Returns
/// `None` if interrupted by a signal.
///
/// # Errors
///
/// Fails if the same seeds also fail without the bug, because that is a real failure rather than a
/// detection.
pub(super) fn run_trial(
    bug: &InjectedBug,
    scenario: &Scenario,
    base: u64,
    seeds_max: u64,
    signals: &Signals,
) -> Result<Option<Trial>, CommandError> {
    let with_bug = Scenario { flaw: Some(bug.id.to_owned()), ..scenario.clone() };
    let first = base * TRIAL_SEED_STRIDE;
    let mut detector = Detector::new(bug, scenario);
    let before = thread_cpu_time();
    for seed in first..first + seeds_max {
        if signals.received() {
            return Ok(None);
        }
        if let Some(sig) = detector.observe(&run(&with_bug, seed)) {
            let cpu_us = micros(thread_cpu_time().saturating_sub(before));
            check_passes_without_bug(bug, scenario, first..=seed)?;
            let found = Some(Detection { seed, sig });
            return Ok(Some(Trial { base, seeds: seed - first + 1, cpu_us, found }));
        }
    }
    let cpu_us = micros(thread_cpu_time().saturating_sub(before));
    Ok(Some(Trial { base, seeds: seeds_max, cpu_us, found: None }))
}

fn run(scenario: &Scenario, seed: u64) -> RunReport {
    program::of(scenario).run(&squall_testbed::plan(scenario, seed), &mut |_| {})
}

/// The criterion for detecting a bug.
enum Detector {
    /// A run fails.
    Verdict,
    /// The recovery times collected so far exceed the scenario's bounds.
    Recovery(RecoveryBounds, Histogram),
}

impl Detector {
    fn new(bug: &InjectedBug, scenario: &Scenario) -> Self {
        match bug.only_slows_recovery() {
            true => Detector::Recovery(scenario.recovery, Histogram::default()),
            false => Detector::Verdict,
        }
    }

    /// Adds the result of one run, and returns a signature if the bug is now detected.
    fn observe(&mut self, report: &RunReport) -> Option<String> {
        match self {
            Detector::Verdict => match &report.verdict {
                Verdict::Fail(violations) => Some(violations[0].signature()),
                _ => None,
            },
            Detector::Recovery(bounds, all) => {
                all.merge(&report.recoveries);
                let (broken, _) = recovery::check_bounds(*bounds, all);
                (!broken.is_empty()).then(|| RecoveryBounds::FAILURE_SIGNATURE.to_owned())
            }
        }
    }
}

/// Checks that nothing is detected without the bug. For a bug that is detected by a single failing
/// run, only the last seed is rerun.
fn check_passes_without_bug(
    bug: &InjectedBug,
    scenario: &Scenario,
    seeds: RangeInclusive<u64>,
) -> Result<(), CommandError> {
    let (first, last) = seeds.into_inner();
    let mut detector = Detector::new(bug, scenario);
    let (from, again) = match detector {
        Detector::Verdict => (last, format!("run {} --seed {last}", scenario.name)),
        Detector::Recovery(..) => {
            (first, format!("sweep {} --seeds {first}..{}", scenario.name, last + 1))
        }
    };
    let looks = (from..=last).map(|seed| detector.observe(&run(scenario, seed)));
    match looks.last().flatten() {
        None => Ok(()),
        Some(sig) => Err(CommandError {
            code: crate::cli::exit::FAIL,
            message: format!(
                "error: {} seed {last} also fails without the injected bug: {sig}; \
                     reproduce with `squall {again}`",
                scenario.name
            ),
        }),
    }
}

fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

/// Returns this thread's CPU time, or elapsed wall-clock time if `/proc` is unavailable.
fn thread_cpu_time() -> Duration {
    thread_local! {
        static START: Instant = Instant::now();
    }
    let stat = std::fs::read_to_string("/proc/thread-self/schedstat").ok();
    let nanos = stat.as_deref().and_then(|text| text.split(' ').next()?.parse().ok());
    nanos.map_or_else(|| START.with(Instant::elapsed), Duration::from_nanos)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thread_cpu_time_excludes_sleep() {
        let before = thread_cpu_time();
        std::thread::sleep(Duration::from_millis(30));
        let slept = thread_cpu_time() - before;
        let mut sum = 0u64;
        while thread_cpu_time() - before < Duration::from_millis(5) + slept {
            sum = (0..10_000).fold(sum, |sum, n| sum.wrapping_mul(31).wrapping_add(n));
        }
        std::hint::black_box(sum);
        if std::path::Path::new("/proc/thread-self/schedstat").exists() {
            assert!(slept < Duration::from_millis(20), "sleeping took {slept:?} of CPU time");
        }
    }
}
