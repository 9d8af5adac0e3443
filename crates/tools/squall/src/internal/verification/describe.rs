//! The wording of a case's outcome.

use std::collections::BTreeSet;
use std::fmt;

use squall_scenario::{Case, GuardKind};
use squall_simulator::RunReport;
use squall_trace::Violation;

use super::finding::Blindness;
use super::outcome::{Outcome, OwnBug};
use super::search::{FailedSeed, Search};
use crate::internal::planned_run::PlannedRun;

/// Returns the first line about a different failure or an untested case.
pub(super) fn headline(case: &Case, outcome: &Outcome, search: &Search) -> Option<String> {
    let text = match outcome {
        Outcome::OtherFailure(OwnBug::Occurs) => match &search.with_bug {
            Some(seed) => format!("this bug still occurs with {}", seed.name()),
            None => "this bug still occurs".to_owned(),
        },
        Outcome::OtherFailure(OwnBug::MayBeHidden) => {
            "this bug did not occur, but a different failure may hide it".to_owned()
        }
        Outcome::OtherFailure(OwnBug::DidNotOccur) => describe_passes(case, search),
        Outcome::TooFewSeeds => {
            "no seed fails, but they might all pass with the bug too".to_owned()
        }
        Outcome::MixedRate => {
            "no seed fails, but an earlier version may have counted another bug in its failure rate"
                .to_owned()
        }
        Outcome::BlindGuard(Blindness::Exempt(rule))
        | Outcome::NoEvidence(Some(Blindness::Exempt(rule))) => {
            format!("this bug still occurs, but is exempt under the rule `{}`", rule.name())
        }
        Outcome::NoEvidence(Some(Blindness::Unreached(names))) => {
            format!("the case passes, but no longer reaches {}", names.join(", "))
        }
        Outcome::BlindGuard(reason) => {
            format!("no seed fails, but its guard could not have shown the bug: {reason}")
        }
        Outcome::NoEvidence(Some(reason)) => {
            format!("no seed fails, but none could have shown the bug: {reason}")
        }
        Outcome::NoEvidence(None) => "the saved seed passes, but no other has run".to_owned(),
        Outcome::Fixed
        | Outcome::Regressed
        | Outcome::Reproduced
        | Outcome::PartlyReproduced
        | Outcome::NotReproduced
        | Outcome::Inconclusive(_) => return None,
    };
    Some(text)
}

/// Returns the sentences about the seeds that have led to the `outcome`.
pub(super) fn notes(
    case: &Case,
    outcome: &Outcome,
    (saved, report): (&PlannedRun, &RunReport),
    search: &Search,
) -> Vec<String> {
    let mut notes = Vec::new();
    match outcome {
        Outcome::Regressed | Outcome::Reproduced => {
            if let Some(seed) = &search.with_bug {
                notes
                    .push(format!("the saved seed doesn't have this bug, but {}", seed.describe()));
            }
            if let Some(seed) = &search.different {
                notes.push(format!("{}, which the case doesn't list", seed.describe()));
            }
        }
        Outcome::PartlyReproduced => {
            notes.push("some of the expected failures still occur, but not all".to_owned());
        }
        Outcome::OtherFailure(_) => {
            let other = search.with_bug.as_ref().or(search.different.as_ref());
            let (seed, report) = match other {
                Some(other) if !report.verdict.has_new_violation() => (other.name(), &other.report),
                _ => (format!("seed {}", saved.plan.seed), report),
            };
            let labels = BTreeSet::from_iter(report.verdict.new_violations().map(Violation::label));
            let labels = Vec::from_iter(labels).join(", ");
            notes.push(format!("{seed} has a different failure: {labels}"));
        }
        Outcome::Inconclusive(why) if search.findings.has_evidence() => {
            notes.push(format!("no seed has this bug, but the saved one is inconclusive: {why}"));
        }
        Outcome::MixedRate => notes.push(
            "if no other failure occurred when you saved the case, set `mixed = false` in its \
             `failure-rate`; otherwise, put the bug back, and `corpus add` the case with --max-events 8M"
                .to_owned(),
        ),
        Outcome::Inconclusive(_) | Outcome::BlindGuard(_) | Outcome::NoEvidence(_) => {
            notes.extend(search.origin_problem.clone());
        }
        Outcome::Fixed | Outcome::NotReproduced | Outcome::TooFewSeeds => {
            notes.extend(search.origin_problem.clone());
            if !search.passes.is_empty() {
                notes.push(describe_passes(case, search));
            }
            if *outcome == Outcome::TooFewSeeds
                && let Some(reason) = search.findings.blind().next()
            {
                notes.push(format!("a seed of its guard doesn't count: {reason}"));
            }
            if !case.scenario.expect.signatures.is_empty() {
                let known = report.verdict.violations().iter().filter_map(describe_known_failure);
                notes.extend(BTreeSet::from_iter(known));
            }
        }
    }
    notes
}

/// Describes the passing seeds, and the number of failures that the bug would have caused.
fn describe_passes(case: &Case, search: &Search) -> String {
    let mut phrases = Vec::new();
    for (seeds, guard) in &search.passes {
        let noun = if *seeds == 1 { "seed" } else { "seeds" };
        phrases
            .push(format!("{seeds} other {noun}{}", of_guard(guard.kind, guard.name().as_ref())));
    }
    let seeds = phrases.join(" and ");
    if case.scenario.expect.signatures.is_empty() {
        return format!("the saved seed doesn't run as recorded, but {seeds} passed");
    }

    let worth = match search.findings.expected_tenths(case) {
        Some(tenths) => format!("it would have caused {}.{} failures", tenths / 10, tenths % 10),
        None => "it isn't known to fail any of them".to_owned(),
    };
    format!("this bug did not occur in {seeds}; {worth}")
}

/// Describes a known failure of the saved seed, because it may be another symptom of the bug.
fn describe_known_failure(violation: &Violation) -> Option<String> {
    let name = violation.status.known_as()?;
    Some(format!("{} remains, as the known failure `{name}`", violation.label()))
}

/// Returns the words that follow "seed" to say which guard it belongs to, unless that is the case.
fn of_guard(kind: GuardKind, scenario: Option<&String>) -> String {
    match (kind, scenario) {
        (GuardKind::Case, _) => String::new(),
        (_, Some(name)) => format!(" of `{name}`"),
        (_, None) => format!(" of {kind}"),
    }
}

impl FailedSeed {
    /// Returns the seed and its guard, as in "seed 7 of the full run".
    fn name(&self) -> String {
        format!("seed {}{}", self.run.plan.seed, of_guard(self.guard, self.scenario.as_ref()))
    }

    fn describe(&self) -> String {
        let signature = self.report.verdict.signature().expect("the seed has failed");
        format!("{} fails with {signature}", self.name())
    }
}

impl fmt::Display for Blindness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const EXCEPT: &str =
            "if the bug doesn't depend on that, add it to the case's `needs.except`";

        match self {
            Blindness::Unsupported(name, reason) => {
                write!(f, "the system no longer supports `{name}`, because {reason}; {EXCEPT}")
            }
            Blindness::Lacks(features) => {
                let names =
                    features.iter().map(|had| format!("`{}` ({})", had.name, had.kind.name()));
                write!(
                    f,
                    "it lacks {}, which the failing runs had; {EXCEPT}",
                    Vec::from_iter(names).join(", ")
                )
            }
            Blindness::Inconclusive(why) => write!(f, "{why}"),
            Blindness::Exempt(rule) => {
                write!(f, "the exemption `{}` may hide the bug", rule.name())
            }
            Blindness::Disguise(name) => {
                write!(f, "the known failure `{name}` may have taken its place")
            }
            Blindness::OtherSymptom(signature) => {
                write!(f, "{signature} may have taken its place; if so, save the case again")
            }
            Blindness::EarlyEnd(name) => {
                write!(f, "the known failure `{name}` comes first, and may hide it")
            }
            Blindness::Untested(check, why) => {
                write!(f, "the check `{}` was not tested ({why})", check.name())
            }
            Blindness::MissedStep(Some(step)) => write!(f, "{step}"),
            Blindness::MissedStep(None) => {
                write!(f, "the failing runs had more faults or operations")
            }
            Blindness::Unreached(names) => write!(f, "the run doesn't reach {}", names.join(", ")),
        }
    }
}
