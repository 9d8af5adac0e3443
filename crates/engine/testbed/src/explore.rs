//! When did a failure become inevitable, and which random numbers decide it?
//!
//! A failing run is run again and again. Up to a moment each of these *branches* is the same run; from
//! then on its chance follows from another seed ([`squall_scenario::Reseed`]). How many branches fail in the same way
//! is the probability of the failure, seen from that moment. Where it jumps, something happened that
//! mattered. The moments are chosen evenly first; then the largest jumps are halved until they lie between
//! two events that are close.

use std::collections::BTreeMap;

use squall_scenario::{Plan, RandomSource, Reseed};
use squall_system::Nanos;

use crate::shrink::Run;

/// Moments that are asked first, evenly over the run.
const MOMENTS: u64 = 12;

/// Moments in all.
const MOMENTS_MAX: usize = 48;

/// Two moments whose probabilities differ by more than this, in parts per hundred, have a jump between
/// them.
const JUMP: u64 = 20;

/// A jump is located when its moments are this close.
const CLOSE: Nanos = 1_000_000;

/// Moments have this many nanoseconds or a multiple: more digits are not read.
const DIGITS: Nanos = 100_000;

/// How many branches from one moment failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Share {
    /// Branches that failed with the same signature.
    pub failed: u64,
    /// Branches that were run.
    pub of: u64,
}

impl Share {
    /// The share in parts per hundred, rounded.
    #[must_use]
    pub fn percent(self) -> u64 {
        (self.failed * 200 + self.of) / (2 * self.of.max(1))
    }

    /// The bounds of the probability behind the share, in parts per hundred: the interval of 95 % (*Wilson
    /// 1927*).
    #[must_use]
    pub fn interval(self) -> (u64, u64) {
        // The quantile 1.96 and its square, in parts of 10 000.
        const Z: u64 = 19_600;
        const Z2: u64 = 38_416;
        const ONE: u64 = 10_000;
        let Share { failed, of } = self;
        let wide = of * ONE + Z2;
        let middle = (failed * ONE + Z2 / 2) * 100 * ONE / wide;
        let variance = failed * (of - failed) * ONE * ONE / of.max(1) + Z2 * ONE / 4;
        let half = Z * variance.isqrt() * 100 / wide;
        let [low, high] = [middle.saturating_sub(half), middle + half];
        ((low + ONE / 2) / ONE, ((high + ONE / 2) / ONE).min(100))
    }
}

/// What branches tell of a failure.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Explored {
    /// For each moment, how many branches failed from there, in the order of time.
    pub moments: Vec<(Nanos, Share)>,
    /// How many fail if only one part of the random numbers changes, from the beginning on. The
    /// smaller the share, the more the failure depends on that part.
    pub parts: Vec<(&'static str, Share)>,
    /// When the run fails.
    pub fails_at: Nanos,
}

impl Explored {
    /// Pairs of neighbouring moments between which the failure became much more, or much less, likely.
    pub fn jumps(&self) -> impl Iterator<Item = [(Nanos, Share); 2]> {
        let pairs = self.moments.windows(2).map(|pair| [pair[0], pair[1]]);
        pairs.filter(|[a, b]| a.1.percent().abs_diff(b.1.percent()) > JUMP)
    }
}

/// Explores a failing run with so many branches from each moment. `go_on` is called after each moment;
/// false ends the search.
///
/// # Errors
///
/// If the run does not fail with this signature: how it ends.
pub fn explore(
    plan: &Plan,
    signature: &str,
    branches: u64,
    run: &mut Run<'_>,
    go_on: &mut dyn FnMut(usize) -> bool,
) -> Result<Explored, String> {
    // A run may break several promises, and the one that is meant need not be the first.
    let mut short = plan.clone();
    short.scenario.limits.stop_on_violation = true;
    let ended = run(&short, &mut |_| {});
    let is_meant = ended.verdict.signature().as_deref() == Some(signature);
    let (mut plan, first) = match is_meant {
        true => (short, ended),
        false => (plan.clone(), run(plan, &mut |_| {})),
    };
    if first.verdict.signature().as_deref() != Some(signature) {
        let now = first.verdict.signature();
        return Err(now.unwrap_or_else(|| first.verdict.name().to_owned()));
    }
    // A branch that does not fail need not be run for much longer than one that does.
    plan.scenario.limits.steps_max = plan.scenario.limits.steps_max.min(3 * first.dues + 10_000);
    let mut share = |at, only| {
        let fails = |seed: &u64| {
            let reseed = Some(Reseed { at, seed: *seed, only });
            let report = run(&Plan { reseed, ..plan.clone() }, &mut |_| {});
            report.verdict.signature().as_deref() == Some(signature)
        };
        Share { failed: (1..=branches).filter(fails).count() as u64, of: branches }
    };
    let mut moments: BTreeMap<Nanos, Share> = BTreeMap::new();
    let mut next = Some(0);
    while let Some(at) = next {
        moments.insert(at, share(at, None));
        if !go_on(moments.len()) || moments.len() == MOMENTS_MAX {
            break;
        }
        next = next_moment(&moments, first.at);
    }
    let parts = RandomSource::ALL.map(|(source, name)| (name, share(0, Some(source)))).to_vec();
    Ok(Explored { moments: moments.into_iter().collect(), parts, fails_at: first.at })
}

/// The moments of a grid first; then the middle of the largest jump that is not located yet.
fn next_moment(known: &BTreeMap<Nanos, Share>, end: Nanos) -> Option<Nanos> {
    let rounded = |at: Nanos| at / DIGITS * DIGITS;
    let grid = (0..=MOMENTS).map(|step| rounded(end * step / MOMENTS));
    if let Some(at) = grid.into_iter().find(|at| !known.contains_key(at)) {
        return Some(at);
    }
    let pairs = known.iter().zip(known.iter().skip(1));
    let jumps = pairs.filter_map(|((from, before), (to, after))| {
        let height = before.percent().abs_diff(after.percent());
        (height > JUMP && to - from > CLOSE).then(|| (height, rounded(from.midpoint(*to))))
    });
    jumps.max().map(|(_, middle)| middle)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn intervals_are_those_of_the_tables() {
        let interval = |failed, of| Share { failed, of }.interval();
        assert_eq!(interval(0, 64), (0, 6));
        assert_eq!(interval(20, 64), (21, 43));
        assert_eq!(interval(32, 64), (38, 62));
        assert_eq!(interval(64, 64), (94, 100));
        assert_eq!(Share { failed: 1, of: 3 }.percent(), 33);
    }

    #[test]
    fn a_jump_is_halved_until_it_is_located() {
        let end = 120_000_000;
        let mut known = BTreeMap::new();
        let decided = 47_300_000;
        while let Some(at) = next_moment(&known, end) {
            let failed = if at < decided { 10 } else { 60 };
            known.insert(at, Share { failed, of: 64 });
            assert!(known.len() <= MOMENTS_MAX);
        }
        let after = known.keys().find(|at| **at >= decided).expect("a moment after it");
        assert!(after - decided <= CLOSE, "{after}");
    }
}
