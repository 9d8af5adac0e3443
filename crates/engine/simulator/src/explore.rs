//! Causality analysis: finds when a failure became likely, and which source of randomness decided
//! it.
//!
//! A *branch* at time `t` is a rerun that matches the failing run up to `t` and then continues with
//! another seed (see [`squall_scenario::Reseed`]). The fraction of branches that fail with the same
//! signature estimates the probability of the failure, given everything that happened before `t`. A
//! sharp rise in that probability marks an event that contributed to the failure.
//!
//! The search first samples 13 evenly spaced times. It then repeatedly bisects the interval with
//! the largest change, until every change of more than 20 percentage points is located to within 1
//! ms or 48 times have been sampled. For example, if 15% of the branches at 40 ms fail and 95% of
//! those at 50 ms, it tries 45 ms next.

use std::collections::BTreeMap;

use squall_scenario::{Plan, RandomSource, Reseed};
use squall_system::Nanos;

use crate::shrink::RunFn;

/// The number of equal intervals into which the run is divided for the first round of sampling.
const GRID_INTERVALS: u64 = 12;

/// The maximum number of points in time at which the run is forked.
const MAX_BRANCH_TIMES: usize = 48;

/// The threshold, in percentage points, above which a change in failure rate counts as significant.
const JUMP_THRESHOLD: u64 = 20;

/// The interval length at which bisection stops.
const RESOLUTION: Nanos = 1_000_000;

/// Fork times are rounded down to a multiple of this duration, for readability.
const TIME_GRANULARITY: Nanos = 100_000;

/// The failure rate of a set of branches, which are reruns that switch to another seed partway
/// through.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FailureRate {
    /// The number of reruns that failed with the same signature as the original run.
    pub failed: u64,
    /// The total number of reruns.
    pub total: u64,
}

impl FailureRate {
    /// Returns the failure rate as a rounded percentage.
    #[must_use]
    pub fn percent(self) -> u64 {
        (self.failed * 200 + self.total) / (2 * self.total.max(1))
    }

    /// Returns the 95% Wilson score interval of the failure probability, in percent.
    #[must_use]
    pub fn confidence_interval(self) -> (u64, u64) {
        // The normal quantile 1.96 and its square, in fixed point with a scale of 10,000.
        const Z: u64 = 19_600;
        const Z2: u64 = 38_416;
        const ONE: u64 = 10_000;
        let FailureRate { failed, total } = self;
        let wide = total * ONE + Z2;
        let middle = (failed * ONE + Z2 / 2) * 100 * ONE / wide;
        let variance = failed * (total - failed) * ONE * ONE / total.max(1) + Z2 * ONE / 4;
        let half = Z * variance.isqrt() * 100 / wide;
        let [low, high] = [middle.saturating_sub(half), middle + half];
        ((low + ONE / 2) / ONE, ((high + ONE / 2) / ONE).min(100))
    }
}

/// The result of [`explore`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exploration {
    /// The failure rate of the reruns that switched to a new seed at each sampled time, in
    /// chronological order.
    pub by_time: Vec<(Nanos, FailureRate)>,
    /// For each source of randomness, the failure rate of reruns that reseed only that source, from
    /// the start of the run. A low rate means that the failure depends strongly on that source.
    pub by_source: Vec<(&'static str, FailureRate)>,
    /// The virtual time at which the original run ended.
    pub fails_at: Nanos,
}

impl Exploration {
    /// Returns each pair of consecutive sampled times whose failure rates differ by more than 20
    /// percentage points.
    pub fn failure_rate_jumps(&self) -> impl Iterator<Item = [(Nanos, FailureRate); 2]> {
        let pairs = self.by_time.windows(2).map(|pair| [pair[0], pair[1]]);
        pairs.filter(|[a, b]| a.1.percent().abs_diff(b.1.percent()) > JUMP_THRESHOLD)
    }
}

/// Estimates how the probability of a failure changes over the course of a run. At each sampled
/// time, the run is forked into `branches` reruns that continue with different seeds.
///
/// The progress callback receives the number of time points sampled so far. Return `false` from it
/// to stop sampling.
///
/// # Errors
///
/// If the plan doesn't fail with `signature`, returns the signature that it fails with instead, or
/// the name of the verdict if it doesn't fail.
pub fn explore(
    plan: &Plan,
    signature: &str,
    branches: u64,
    run: &mut RunFn<'_>,
    on_progress: &mut dyn FnMut(usize) -> bool,
) -> Result<Exploration, String> {
    // Prefer to stop at the first violation, but that may not be the one with the requested
    // signature.
    let mut short = plan.clone();
    short.scenario.limits.stop_on_violation = true;
    let ended = run(&short, &mut |_| {});
    let is_match = ended.verdict.signature().as_deref() == Some(signature);
    let (mut plan, first) = match is_match {
        true => (short, ended),
        false => (plan.clone(), run(plan, &mut |_| {})),
    };
    if first.verdict.signature().as_deref() != Some(signature) {
        let now = first.verdict.signature();
        return Err(now.unwrap_or_else(|| first.verdict.name().to_owned()));
    }
    // Cut off branches that run much longer than the original did before it failed.
    plan.scenario.limits.steps_max = plan.scenario.limits.steps_max.min(3 * first.steps + 10_000);
    let mut rate = |at, only| {
        let fails = |seed: &u64| {
            let reseed = Some(Reseed { at, seed: *seed, only });
            let report = run(&Plan { reseed, ..plan.clone() }, &mut |_| {});
            report.verdict.signature().as_deref() == Some(signature)
        };
        FailureRate { failed: (1..=branches).filter(fails).count() as u64, total: branches }
    };
    let mut rates: BTreeMap<Nanos, FailureRate> = BTreeMap::new();
    let mut next = Some(0);
    while let Some(at) = next {
        rates.insert(at, rate(at, None));
        if !on_progress(rates.len()) || rates.len() == MAX_BRANCH_TIMES {
            break;
        }
        next = next_branch_time(&rates, first.end_time);
    }
    let by_source = RandomSource::ALL.map(|source| (source.name(), rate(0, Some(source)))).to_vec();
    Ok(Exploration { by_time: rates.into_iter().collect(), by_source, fails_at: first.end_time })
}

/// Returns the next time at which to fork the run, or `None` if sampling is complete.
///
/// Evenly spaced times are sampled first. After that, the interval with the largest change in
/// failure rate is bisected, as long as the change is significant and the interval is wide enough.
fn next_branch_time(known: &BTreeMap<Nanos, FailureRate>, end: Nanos) -> Option<Nanos> {
    let rounded = |at: Nanos| at / TIME_GRANULARITY * TIME_GRANULARITY;
    let grid = (0..=GRID_INTERVALS).map(|step| rounded(end * step / GRID_INTERVALS));
    if let Some(at) = grid.into_iter().find(|at| !known.contains_key(at)) {
        return Some(at);
    }
    let pairs = known.iter().zip(known.iter().skip(1));
    let jumps = pairs.filter_map(|((from, before), (to, after))| {
        let height = before.percent().abs_diff(after.percent());
        (height > JUMP_THRESHOLD && to - from > RESOLUTION)
            .then(|| (height, rounded(from.midpoint(*to))))
    });
    jumps.max().map(|(_, middle)| middle)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wilson_intervals_match_reference_values() {
        let interval = |failed, total| FailureRate { failed, total }.confidence_interval();
        assert_eq!(interval(0, 64), (0, 6));
        assert_eq!(interval(20, 64), (21, 43));
        assert_eq!(interval(32, 64), (38, 62));
        assert_eq!(interval(64, 64), (94, 100));
        assert_eq!(FailureRate { failed: 1, total: 3 }.percent(), 33);
    }

    #[test]
    fn bisection_locates_jump() {
        let end = 120_000_000;
        let mut known = BTreeMap::new();
        let decided = 47_300_000;
        while let Some(at) = next_branch_time(&known, end) {
            let failed = if at < decided { 10 } else { 60 };
            known.insert(at, FailureRate { failed, total: 64 });
            assert!(known.len() <= MAX_BRANCH_TIMES);
        }
        let after = known.keys().find(|at| **at >= decided).expect("a later time was sampled");
        assert!(after - decided <= RESOLUTION, "{after}");
    }
}
