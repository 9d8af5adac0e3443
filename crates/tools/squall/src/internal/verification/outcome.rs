//! The decision about a case, which is a pure function of the findings of its seeds.

use squall_scenario::Case;
use squall_trace::{Inconclusive, InconclusiveCause};

use super::finding::{Blindness, Finding};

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
    /// The seeds are too few to expect the bug in even one of them.
    TooFewSeeds,
    /// The guard whose rate was measured can no longer show the bug.
    BlindGuard(Blindness),
    /// Not one seed could have shown the bug.
    NoEvidence(Option<Blindness>),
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
pub(super) struct Counts {
    /// The finding of a seed that has the bug, if possible without any other failure.
    pub(super) with_bug: Option<Finding>,
    pub(super) other_failures: u64,
    /// The part of `other_failures` that ended before the last check.
    pub(super) early_ends: u64,
    pub(super) evidence: u64,
    /// The part of `evidence` that comes from the guard with the measured rate.
    pub(super) measured_evidence: u64,
    /// The reason why the first blind seed was blind.
    pub(super) blindness: Option<Blindness>,
    /// The reason for a seed in which a declaration of the system has excused the bug.
    pub(super) declared_excuse: Option<Blindness>,
    /// The reason for a seed that a known failure with the bug's signature has ended early.
    pub(super) similar_failure: Option<Blindness>,
}

impl Counts {
    /// Counts the `finding` of a seed, which `is_measured` if its guard has the measured rate.
    pub(super) fn add(&mut self, finding: Finding, is_measured: bool) {
        match finding {
            Finding::HasBug | Finding::HasPartOfBug => self.with_bug = Some(finding),
            Finding::HasBugAndOtherFailure => _ = self.with_bug.get_or_insert(finding),
            Finding::OtherFailure { has_ended_early } => {
                self.other_failures += 1;
                self.early_ends += u64::from(has_ended_early);
            }
            Finding::Evidence => {
                self.evidence += 1;
                self.measured_evidence += u64::from(is_measured);
            }
            Finding::Blind(reason) if reason.is_declared_excuse() => {
                self.declared_excuse = Some(reason);
            }
            Finding::Blind(reason @ Blindness::EarlyEnd { has_bug_signature: true, .. }) => {
                self.similar_failure = Some(reason);
            }
            Finding::Blind(reason) => _ = self.blindness.get_or_insert(reason),
        }
    }

    /// Returns the number of failures that the bug of `case` would have caused in the seeds that are
    /// evidence, in tenths. Returns `None` if the bug's rate is unknown.
    pub(super) fn expected_tenths(&self, case: &Case) -> Option<u128> {
        let rate = case.failure_rate.as_ref().filter(|rate| rate.failed > 0)?;
        let tenths = 10 * u128::from(self.measured_evidence) * u128::from(rate.failed);
        Some(tenths / u128::from(rate.seeds))
    }
}

/// Decides on a case, given the finding of its `saved` seed and those of the `others`.
pub(super) fn decide(case: &Case, saved: &Finding, others: &Counts) -> Outcome {
    let must_fail = case.scenario.expect.must_fail;
    let has_saved_failed = matches!(saved, Finding::OtherFailure { .. });

    // A seed with the bug settles the matter. But a bug that is expected excuses no other failure.
    let with_bug = if saved.has_bug() { Some(saved) } else { others.with_bug.as_ref() };
    match with_bug {
        None => {}
        Some(_) if !must_fail => return Outcome::Regressed,
        Some(Finding::HasBug) if !has_saved_failed => return Outcome::Reproduced,
        Some(Finding::HasPartOfBug) if !has_saved_failed => return Outcome::PartlyReproduced,
        Some(_) => return Outcome::OtherFailure(OwnBug::Occurs),
    }

    // The seeds that a different failure ends early may be exactly those with the bug, as when it
    // follows from that failure. The rest then pass in any case.
    if has_saved_failed || others.other_failures > 0 {
        let has_saved_ended_early = *saved == Finding::OtherFailure { has_ended_early: true };
        let may_be_hidden = has_saved_ended_early || others.early_ends > 0 || others.evidence == 0;
        let own_bug = if may_be_hidden { OwnBug::MayBeHidden } else { OwnBug::DidNotOccur };
        return Outcome::OtherFailure(own_bug);
    }

    decide_without_failure(case, saved, others)
}

fn decide_without_failure(case: &Case, saved: &Finding, others: &Counts) -> Outcome {
    let must_fail = case.scenario.expect.must_fail;
    let saved_blindness = match saved {
        Finding::Blind(reason) => Some(reason.clone()),
        _ => None,
    };

    // Likewise, a declaration may excuse exactly the seeds with the bug, however many others pass.
    let excuse = saved_blindness.clone().filter(Blindness::is_declared_excuse);
    if let Some(excuse) = excuse.or(others.declared_excuse.clone()) {
        return Outcome::BlindGuard(excuse);
    }

    // So may a known failure. If it has the bug's signature, or has taken the bug's place in the saved
    // seed, it may well be that bug with another symptom.
    let early_end = saved_blindness.clone().filter(|why| matches!(why, Blindness::EarlyEnd { .. }));
    if let Some(reason) = early_end.or(others.similar_failure.clone()) {
        return Outcome::BlindGuard(reason);
    }

    // Other seeds can stand in for one whose fault has missed, but not for one that has run into a
    // limit, for example.
    if let Some(Blindness::Inconclusive(why)) = &saved_blindness
        && (why.cause != InconclusiveCause::MissedStep || others.evidence == 0)
    {
        return Outcome::Inconclusive(why.clone());
    }

    // The saved seed alone is enough only for a regression test without a guard.
    if others.evidence == 0 && (saved_blindness.is_some() || must_fail || case.has_guard()) {
        return Outcome::NoEvidence(saved_blindness.or(others.blindness.clone()));
    }
    if case.has_guard() && others.expected_tenths(case) < Some(10) {
        let is_measured = others.expected_tenths(case).is_some();
        return match &others.blindness {
            Some(reason) if is_measured && others.measured_evidence == 0 => {
                Outcome::BlindGuard(reason.clone())
            }
            _ => Outcome::TooFewSeeds,
        };
    }

    if must_fail { Outcome::NotReproduced } else { Outcome::Fixed }
}
