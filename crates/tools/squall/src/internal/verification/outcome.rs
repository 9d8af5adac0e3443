//! The decision about a case, which is a pure function of the findings of its seeds.

use std::iter::once;

use squall_scenario::Case;
use squall_trace::{Inconclusive, InconclusiveCause};

use super::finding::{Blindness, Finding};
use crate::internal::guard::{MIN_EXPECTED_FAILURES, is_usable};

/// The conclusion from all the seeds of a case.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The case must pass, and enough seeds could have shown its bug.
    Fixed,
    /// The case must pass, but its bug occurs.
    Regressed,
    /// The case must fail, and its bug occurs.
    Reproduced,
    /// The case must fail in several ways, and only some of them occur.
    PartlyReproduced,
    /// The case must fail, but its bug is gone.
    NotReproduced,
    /// A seed has a new failure that the case is not about.
    OtherFailure(OwnBug),
    /// No seed has the bug, but the saved one is inconclusive.
    Inconclusive(Inconclusive),
    /// The seeds are so few that they might all have passed with the bug.
    TooFewSeeds,
    /// No seed has the bug, but the stored rate may be that of another, so nobody knows if they are enough.
    MixedRate,
    /// The guard whose rate was measured can no longer show the bug.
    BlindGuard(Blindness),
    /// Not one seed could have shown the bug.
    NoEvidence(Option<Blindness>),
}

impl Outcome {
    /// Returns `true` if a case shows too little, although some of its seeds may count.
    pub fn has_weak_guard(&self) -> bool {
        matches!(self, Outcome::TooFewSeeds | Outcome::MixedRate | Outcome::BlindGuard(_))
    }
}

/// The state of a case's own bug, if a different failure has occurred.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OwnBug {
    Occurs,
    MayBeHidden,
    DidNotOccur,
}

/// The findings of the seeds other than the saved one.
#[derive(Clone, Debug, Default)]
pub(super) struct Findings {
    pub(super) all: Vec<Finding>,
    /// The number of seeds that are evidence, and come from the guard with the measured rate.
    pub(super) measured_evidence: u64,
}

impl Findings {
    pub(super) fn has_evidence(&self) -> bool {
        self.all.contains(&Finding::Evidence)
    }

    /// Returns the reason why each blind seed was blind.
    pub(super) fn blind(&self) -> impl Iterator<Item = &Blindness> {
        self.all.iter().filter_map(Finding::blindness)
    }

    /// Returns the number of failures that the bug of `case` would have caused in the seeds that are
    /// evidence, in tenths. Returns `None` if the bug's rate is unknown.
    pub(super) fn expected_tenths(&self, case: &Case) -> Option<u64> {
        let rate = case.failure_rate.as_ref().filter(|rate| is_usable(rate))?;
        Some(
            rate.failed.saturating_mul(10 * self.measured_evidence) / (rate.seeds - rate.uncovered),
        )
    }
}

/// Decides on a case, given the finding of its `saved` seed and those of the `others`.
pub(super) fn decide(case: &Case, saved: &Finding, others: &Findings) -> Outcome {
    let must_fail = case.scenario.expect.must_fail;
    let is_other_failure = |finding: &Finding| matches!(finding, Finding::OtherFailure { .. });
    let all = || once(saved).chain(&others.all);

    // A seed with the bug settles the matter. But a bug that is expected excuses no other failure. The
    // search ends at a seed that has nothing but the bug, so the last one is the best.
    match all().rfind(|finding| finding.has_bug()) {
        None => {}
        Some(_) if !must_fail => return Outcome::Regressed,
        Some(Finding::HasBug) if !is_other_failure(saved) => return Outcome::Reproduced,
        Some(Finding::HasPartOfBug) if !is_other_failure(saved) => {
            return Outcome::PartlyReproduced;
        }
        Some(_) => return Outcome::OtherFailure(OwnBug::Occurs),
    }

    // The seeds that a different failure ends early may be exactly those with the bug, as when it
    // follows from that failure. The rest then pass in any case.
    if all().any(is_other_failure) {
        let early_end = Finding::OtherFailure { has_ended_early: true };
        let may_be_hidden = all().any(|finding| *finding == early_end) || !others.has_evidence();
        let own_bug = if may_be_hidden { OwnBug::MayBeHidden } else { OwnBug::DidNotOccur };
        return Outcome::OtherFailure(own_bug);
    }

    decide_without_failure(case, saved.blindness(), others)
}

/// Decides on a case in which no seed has failed. `saved` says why the saved one is blind, if it is.
fn decide_without_failure(case: &Case, saved: Option<&Blindness>, others: &Findings) -> Outcome {
    let must_fail = case.scenario.expect.must_fail;

    // A declaration or a known failure may cover exactly the seeds with the bug, however many others
    // pass. A known failure that looks different is only suspected of that if it ends most seeds.
    let ends_most_seeds = |reason: &&Blindness| {
        matches!(reason, Blindness::EarlyEnd(_))
            && 2 * others.blind().filter(|other| other == reason).count() > others.all.len()
    };
    let suspicion = saved.into_iter().chain(others.blind()).find(|reason| reason.may_be_bug());
    if let Some(reason) = suspicion.or_else(|| others.blind().find(ends_most_seeds)) {
        return Outcome::BlindGuard(reason.clone());
    }

    // Other seeds can stand in for one whose fault has missed, but not for one that has run into a
    // limit, for example.
    if let Some(Blindness::Inconclusive(why)) = saved
        && (why.cause != InconclusiveCause::MissedStep || !others.has_evidence())
    {
        return Outcome::Inconclusive(why.clone());
    }

    // The saved seed alone is enough only for a regression test without a guard.
    if !others.has_evidence() && (saved.is_some() || must_fail || case.has_guard()) {
        return Outcome::NoEvidence(saved.or(others.blind().next()).cloned());
    }
    if case.failure_rate.as_ref().is_some_and(|rate| rate.is_mixed && rate.failed > 0) {
        return if must_fail { Outcome::NotReproduced } else { Outcome::MixedRate };
    }
    let tenths = others.expected_tenths(case);
    if case.has_guard() && tenths < Some(10 * MIN_EXPECTED_FAILURES) {
        let reason =
            others.blind().next().filter(|_| tenths.is_some() && others.measured_evidence == 0);
        return reason.cloned().map_or(Outcome::TooFewSeeds, Outcome::BlindGuard);
    }

    if must_fail { Outcome::NotReproduced } else { Outcome::Fixed }
}
