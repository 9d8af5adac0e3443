//! One hunt: seeds one after the other, until a flaw shows.
//!
//! Most flaws make a run fail. Those that only make recovery slower do not: of them the recoveries
//! of all seeds so far are held to the `[expect] recovery` of the scenario, after each seed, by the
//! rule of a sweep ([`recovery::judge`]), which judges no percentile from a few. So what a hunt
//! finds a sweep of that scenario finds, too, and no second sample has to be drawn and compared. A
//! bound that is checked after each seed may be broken by chance once. Therefore the same seeds are
//! run without the flaw, and must keep it.

use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

use crate::InjectedBug;
use squall_scenario::{RecoveryBounds, Scenario};
use squall_sweep::gauntlet::{BASE_DISTANCE, Found, Hunt};
use squall_sweep::recovery;
use squall_testbed::Report;
use squall_trace::{Histogram, Verdict};

use crate::cli::output::CommandError;
use crate::cli::program;
use crate::cli::sweep::Signals;

/// Runs the seeds of a base until the flaw shows, at most so many. `None` if a signal asks for an
/// end.
/// Fails if it shows without the flaw too: then it is no detection, but a finding of its own.
pub(super) fn hunt(
    flaw: &InjectedBug,
    scenario: &Scenario,
    base: u64,
    seeds_max: u64,
    signals: &Signals,
) -> Result<Option<Hunt>, CommandError> {
    let flawed = Scenario { flaw: Some(flaw.id.to_owned()), ..scenario.clone() };
    let first = base * BASE_DISTANCE;
    let mut detector = Detector::of(flaw, scenario);
    let before = cpu();
    for seed in first..first + seeds_max {
        if signals.came() {
            return Ok(None);
        }
        if let Some(sig) = detector.look(&run(&flawed, seed)) {
            let cpu_us = micros(cpu().saturating_sub(before));
            passes_without(flaw, scenario, first..=seed)?;
            let found = Some(Found { seed, sig });
            return Ok(Some(Hunt { base, seeds: seed - first + 1, cpu_us, found }));
        }
    }
    let cpu_us = micros(cpu().saturating_sub(before));
    Ok(Some(Hunt { base, seeds: seeds_max, cpu_us, found: None }))
}

fn run(scenario: &Scenario, seed: u64) -> Report {
    program::of(scenario).run(&squall_testbed::plan(scenario, seed), &mut |_| {})
}

/// How a flaw was noticed.
enum Detector {
    /// A run fails.
    Verdict,
    /// Recoveries take longer than their bounds allow; those so far.
    Recovery(RecoveryBounds, Histogram),
}

impl Detector {
    fn of(flaw: &InjectedBug, scenario: &Scenario) -> Self {
        match flaw.only_slows_recovery() {
            true => Detector::Recovery(scenario.recovery, Histogram::default()),
            false => Detector::Verdict,
        }
    }

    /// The signature, if one more run shows it.
    fn look(&mut self, report: &Report) -> Option<String> {
        match self {
            Detector::Verdict => match &report.verdict {
                Verdict::Fail(violations) => Some(violations[0].signature()),
                _ => None,
            },
            Detector::Recovery(bounds, all) => {
                all.join(&report.recoveries);
                let (broken, _) = recovery::judge(*bounds, all);
                (!broken.is_empty()).then(|| RecoveryBounds::BROKEN.to_owned())
            }
        }
    }
}

/// The same seeds show nothing when the flaw is taken out. Where one run decides, the last one does.
fn passes_without(
    flaw: &InjectedBug,
    scenario: &Scenario,
    seeds: RangeInclusive<u64>,
) -> Result<(), CommandError> {
    let (first, last) = seeds.into_inner();
    let mut detector = Detector::of(flaw, scenario);
    let (from, again) = match detector {
        Detector::Verdict => (last, format!("run {} --seed {last}", scenario.name)),
        Detector::Recovery(..) => {
            (first, format!("sweep {} --seeds {first}..{}", scenario.name, last + 1))
        }
    };
    let looks = (from..=last).map(|seed| detector.look(&run(scenario, seed)));
    match looks.last().flatten() {
        None => Ok(()),
        Some(sig) => Err(CommandError {
            code: crate::cli::exit::FAIL,
            message: format!(
                "error: {} seed {last} fails without a flaw too: {sig}; squall {again}",
                scenario.name
            ),
        }),
    }
}

fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

/// CPU time of this thread; without `/proc`, the time that has passed.
fn cpu() -> Duration {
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
    fn cpu_time_of_a_thread_is_that_of_its_work() {
        let before = cpu();
        std::thread::sleep(Duration::from_millis(30));
        let slept = cpu() - before;
        let mut sum = 0u64;
        while cpu() - before < Duration::from_millis(5) + slept {
            sum = (0..10_000).fold(sum, |sum, n| sum.wrapping_mul(31).wrapping_add(n));
        }
        std::hint::black_box(sum);
        if std::path::Path::new("/proc/thread-self/schedstat").exists() {
            assert!(slept < Duration::from_millis(20), "sleeping took {slept:?} of CPU time");
        }
    }
}
