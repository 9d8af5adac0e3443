//! Runs a case with other seeds, to tell a fixed bug from one that has moved.
//!
//! Any change to a system can change the schedule of a run, so a case's own seed may pass although
//! its bug is still there. A case therefore records how often other seeds fail while the bug is
//! present ([`measure`]). Later, enough of them run to be sure that it is gone ([`search`]).
//!
//! A change can also keep the case from running as written. If a server now starts more slowly, for
//! example, the case's faults may come too early to have any effect. A seed therefore only counts if
//! as many faults and scripted operations take place as did in the seeds that failed.
//!
//! # The number of seeds
//!
//! The recorded rate is only an estimate. If 2 of 20 seeds failed, the true rate may well be 2%,
//! so the 44 seeds that would suffice for 10% are far too few. Instead of estimating the rate, this
//! module compares the two samples with Fisher's exact test. Suppose that `k` of `n` seeds failed,
//! and that `m` further runs pass. If the bug is as likely as it was, the `k` failures could have
//! been any of the `n + m` runs, and they are all among the first `n` with the probability
//!
//! ```text
//! C(n, k) / C(n + m, k)
//! ```
//!
//! The search runs the smallest `m` for which that is below 1%:
//!
//! | Recorded | 10 of 10 | 10 of 20 | 10 of 100 | 2 of 20 | 3 of 100 | 2 of 100 |
//! |---|---|---|---|---|---|---|
//! | Seeds | 3 | 9 | 56 | 176 | 361 | too rare |

use std::fmt;

use squall_scenario::{Case, ExpectedCaseVerdict, FailureRate, is_same_failure};
use squall_simulator::{RunReport, shrink};
use squall_trace::{CheckId, Verdict};

use crate::planned_run::PlannedRun;

/// The accepted probability of missing a bug that is still there.
const MAX_MISS_PROBABILITY: f64 = 0.01;

/// The most seeds that ruling out a bug may take. A case that needs more is too rare.
const MAX_REQUIRED_SEEDS: u64 = 500;

/// The most seeds in a sample, which is a series of runs whose length no failure rate determines.
const MAX_SAMPLE_SEEDS: u64 = 100;

/// The number of events after which a sample of long runs ends early.
const MAX_SAMPLE_EVENTS: u64 = 500_000;

/// The most runs that may lack some of a case's faults or operations, for each one that has them all.
const MAX_INCOMPLETE_RUNS: u64 = 10;

/// The result of running a case with other seeds.
pub(crate) enum OtherSeeds {
    /// A seed has the failure that the case expects, and no violation that it doesn't list.
    Reproduced(Box<FailedSeed>),
    /// A seed has a violation that the case doesn't list.
    Unexpected(Box<FailedSeed>),
    /// Enough seeds have passed to rule out the bug.
    RuledOut { seeds: u64 },
    /// No seed has failed, but that doesn't rule out the bug.
    Unproven { seeds: u64, doubt: Doubt },
}

/// The failed run of another seed.
pub(crate) struct FailedSeed {
    pub(crate) run: PlannedRun,
    pub(crate) report: RunReport,
}

/// The reason why seeds that pass don't rule out a bug.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Doubt {
    /// The case has no failure rate.
    Unmeasured,
    /// The failure rate is so low that too many seeds would be needed.
    TooRare(FailureRate),
    /// Too few runs were conclusive.
    Inconclusive,
    /// In most runs, some of the case's faults or operations didn't take place.
    NotAsWritten,
}

impl fmt::Display for OtherSeeds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let passed = |seeds: &u64| match seeds {
            0 => "only its own seed was tested".to_owned(),
            1 => "no failure in 1 other seed".to_owned(),
            _ => format!("no failure in {seeds} other seeds"),
        };

        match self {
            OtherSeeds::Reproduced(failed) | OtherSeeds::Unexpected(failed) => {
                let signature = failed.report.verdict.signature().unwrap_or_default();
                write!(f, "seed {} fails with {signature}", failed.seed())
            }
            OtherSeeds::RuledOut { seeds } => write!(
                f,
                "fixed: {}, which would miss the bug less than once in 100 times",
                passed(seeds)
            ),
            OtherSeeds::Unproven { seeds, doubt } => {
                write!(f, "the bug may not be fixed: {}, and {doubt}", passed(seeds))
            }
        }
    }
}

impl fmt::Display for Doubt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Doubt::Unmeasured => write!(f, "the case doesn't record how often it failed"),
            Doubt::TooRare(rate) => {
                write!(f, "the case is too rare to tell (it failed with {rate})")
            }
            Doubt::Inconclusive => write!(f, "the remaining seeds were inconclusive"),
            Doubt::NotAsWritten => write!(
                f,
                "further seeds don't count, because some of the case's faults or operations no \
                 longer take place; sweep the original scenario"
            ),
        }
    }
}

impl FailedSeed {
    pub(crate) fn seed(&self) -> u64 {
        self.run.plan.seed
    }
}

/// Returns the number of seeds that must pass to rule out a bug that failed at the given `rate`, or
/// `None` if it is too rare.
pub(crate) fn required_seeds(rate: FailureRate) -> Option<u64> {
    let mut miss_probability = 1.0;
    for further in 1..=MAX_REQUIRED_SEEDS {
        let total = rate.seeds + further;
        miss_probability *= (total - rate.failed) as f64 / total as f64;
        if miss_probability < MAX_MISS_PROBABILITY {
            return Some(further);
        }
    }
    None
}

/// Measures how many other seeds have the failure that `case` expects, or had before its fix. `own`
/// is the run of the case's own seed, and `keep_going` is asked before each further run.
///
/// Returns `None` if the case has no signature, or if no seed was run.
#[cfg(feature = "cli")]
pub(crate) fn measure(
    case: &Case,
    own: &PlannedRun,
    keep_going: &dyn Fn() -> bool,
) -> Option<FailureRate> {
    /// More failures than this would hardly reduce the required seeds.
    const ENOUGH_FAILURES: u64 = 10;

    let signature = case.expect.signature()?;
    let mut runs = sample(runs(case, own));
    let mut rate = FailureRate::default();
    while rate.failed < ENOUGH_FAILURES
        && keep_going()
        && let Some((_, report)) = runs.next()
    {
        rate.seeds += 1;
        if has_failure(&report, signature) {
            let actions = actions(case, &report);
            rate.actions = if rate.failed == 0 { actions } else { rate.actions.min(actions) };
            rate.failed += 1;
        }
    }

    (rate.seeds > 0).then_some(rate)
}

/// Looks for a case's bug with other seeds, given that its `own` run doesn't have it.
///
/// Returns `None` if the case has no signature, and therefore no bug to look for.
pub(crate) fn search(case: &Case, own: &PlannedRun) -> Option<OtherSeeds> {
    let signature = case.expect.signature()?;
    let must_pass = matches!(case.expect, ExpectedCaseVerdict::Pass { .. });
    let required = match case.failure_rate {
        Some(rate) => required_seeds(rate).ok_or(Doubt::TooRare(rate)),
        // Without a rate, even a whole sample would prove nothing, and it would run in every test.
        None if must_pass => {
            return Some(OtherSeeds::Unproven { seeds: 0, doubt: Doubt::Unmeasured });
        }
        None => Err(Doubt::Unmeasured),
    };

    // Inconclusive runs don't count, so some spare seeds are needed.
    let runs: Box<dyn Iterator<Item = _>> = match required {
        Ok(seeds) => Box::new(runs(case, own).take((seeds + MAX_SAMPLE_SEEDS) as usize)),
        Err(_) => Box::new(sample(runs(case, own))),
    };

    let expectations = case.expectations();
    let mut unexpected = None;
    let min_actions = case.failure_rate.map_or(0, |rate| rate.actions);
    let mut seeds = 0;
    let mut incomplete = 0;
    for (run, report) in runs.filter(|(_, report)| !matches!(report.verdict, Verdict::Unknown(_))) {
        if report.verdict == Verdict::Pass && actions(case, &report) < min_actions {
            incomplete += 1;
            if incomplete > MAX_INCOMPLETE_RUNS * (seeds + 1) {
                break;
            }
            continue;
        }

        seeds += 1;
        if !expectations.judge(&report.evidence()).unexpected.is_empty() {
            unexpected.get_or_insert(Box::new(FailedSeed { run, report }));
        } else if has_failure(&report, signature) {
            return Some(OtherSeeds::Reproduced(Box::new(FailedSeed { run, report })));
        }

        // After an unexpected violation, a known bug may still turn up with a later seed.
        if required == Ok(seeds) || (must_pass && unexpected.is_some()) {
            break;
        }
    }

    Some(match (unexpected, required) {
        (Some(failed), _) => OtherSeeds::Unexpected(failed),
        (None, Ok(required)) if seeds == required => OtherSeeds::RuledOut { seeds },
        (None, Ok(_)) if incomplete > seeds => {
            OtherSeeds::Unproven { seeds, doubt: Doubt::NotAsWritten }
        }
        (None, Ok(_)) => OtherSeeds::Unproven { seeds, doubt: Doubt::Inconclusive },
        (None, Err(doubt)) => OtherSeeds::Unproven { seeds, doubt },
    })
}

/// Returns the number of faults and scripted operations that have taken place in a run of `case`.
fn actions(case: &Case, report: &RunReport) -> u64 {
    let operations =
        case.scenario.workload.script.len().saturating_sub(report.missed_operations.len());
    report.counters.faults + operations as u64
}

/// Returns whether any violation of a run counts as the failure `signature`.
pub(crate) fn has_failure(report: &RunReport, signature: &str) -> bool {
    let mut violations = report.verdict.violations().iter();
    violations.any(|violation| is_same_failure(signature, &violation.signature()))
}

/// Simulates a case with each of the seeds that follow its own.
fn runs(case: &Case, own: &PlannedRun) -> impl Iterator<Item = (PlannedRun, RunReport)> {
    // With another seed, even a correct system may miss the short deadline of a shrunk stall.
    let mut scenario = case.scenario.clone();
    if case.expect.signature().and_then(CheckId::of_signature) == Some(CheckId::Liveness) {
        shrink::reset_short_deadline(&mut scenario);
    }

    (1..).map(move |offset| {
        let seed = case.seed.wrapping_add(offset);
        let run = PlannedRun::new(&own.sut, &scenario, seed, &own.overrides);
        let report = run.report();
        (run, report)
    })
}

/// Limits `runs` to [`MAX_SAMPLE_SEEDS`] and [`MAX_SAMPLE_EVENTS`].
fn sample(
    runs: impl Iterator<Item = (PlannedRun, RunReport)>,
) -> impl Iterator<Item = (PlannedRun, RunReport)> {
    let mut runs = runs.take(MAX_SAMPLE_SEEDS as usize);
    let mut events = 0;
    std::iter::from_fn(move || {
        if events >= MAX_SAMPLE_EVENTS {
            return None;
        }
        runs.next().inspect(|(_, report)| events += report.events)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn required_seeds_match_the_documented_table() {
        let rates = [(10, 10), (10, 20), (10, 100), (2, 20), (3, 100), (2, 100), (0, 100)];
        let required =
            rates.map(|(failed, seeds)| required_seeds(FailureRate { failed, seeds, actions: 0 }));
        assert_eq!(required, [Some(3), Some(9), Some(56), Some(176), Some(361), None, None]);
    }

    /// Computes the exact probability that measuring a bug and then searching for it calls it
    /// fixed, if each seed fails with the probability `p`.
    fn false_fix_probability(p: f64, max_seeds: u64) -> f64 {
        let miss = |failed: usize, seeds| {
            let required = required_seeds(FailureRate { failed: failed as u64, seeds, actions: 0 });
            required.map_or(0.0, |seeds| (1.0 - p).powi(seeds as i32))
        };

        // The probability of each number of failures so far. The tenth ends the measurement.
        let mut failures = [0.0; 10];
        failures[0] = 1.0;
        let mut total = 0.0;
        for seeds in 1..=max_seeds {
            if seeds >= 10 {
                total += failures[9] * p * miss(10, seeds);
            }
            for count in (0..10).rev() {
                let one_fewer = if count > 0 { failures[count - 1] } else { 0.0 };
                failures[count] = failures[count] * (1.0 - p) + one_fewer * p;
            }
        }

        let unfinished = failures.iter().enumerate().take(max_seeds as usize + 1);
        total + unfinished.map(|(count, share)| share * miss(count, max_seeds)).sum::<f64>()
    }

    #[test]
    fn unfixed_bug_is_called_fixed_less_than_once_in_100_times_at_any_rate() {
        for max_seeds in [1, 3, 10, 30, MAX_SAMPLE_SEEDS] {
            for per_mille in (1..30).chain((30..1000).step_by(10)) {
                let probability = false_fix_probability(f64::from(per_mille) / 1000.0, max_seeds);
                assert!(probability < 0.01, "{probability} for {per_mille}‰, {max_seeds} seeds");
            }
        }
    }
}
