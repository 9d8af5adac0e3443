//! The examination of a plan, which confirms or dismisses each suspicious outage by experiment.
//!
//! A long outage during the fault phase proves nothing, because a correct cluster can be slow. Nor
//! does its end prove anything, because the next fault may have rescued a cluster that was stuck. A
//! [probe](crate::run) tells the two apart, but it ends the fault phase, so a run can only have one.
//!
//! A simulation therefore just lists its [`Suspect`]s. [`examine`] then derives a plan for each,
//! which repeats the run up to that moment, and probes the cluster there:
//!
//! ```text
//!                   0s        outage    4s       crash          8s
//! the plan          |---------xxxxxxxxxxxxxxxxxxx---------------|-- ending: passes
//! probe-at = "4s"   |---------xxxxxxxxxx|-- probe: still stuck, so this plan is the result
//! ```
//!
//! A derived plan is an ordinary one. Its trace or case replays in a single simulation.

use std::borrow::Cow;

use squall_scenario::Plan;
use squall_trace::{AppliedExemption, CheckId, InconclusiveCause, Status, Verdict};

use crate::suspect::{Suspect, SuspectKind};
use crate::{Provisional, RunReport};

pub(crate) const NOT_DETERMINISTIC: &str =
    "the run had to be repeated, which produced different events: the system is not deterministic";

/// The result of [`examine`].
#[derive(Clone, Debug)]
pub struct Examination<'a> {
    /// The plan that has produced the report. It is owned if it is a derived one.
    pub plan: Cow<'a, Plan>,
    /// The verdict and the statistics of that plan's simulation.
    pub report: RunReport,
}

/// Simulates `plan`, and then a derived plan for each of its suspects. Returns the first failure, with
/// the plan that has produced it.
///
/// A known failure doesn't end the examination, because a later suspect may reveal a new one. Nor does
/// a new stall at the end of `plan`, because a suspect shows it sooner and closer to its cause. If all
/// probes pass, the report is that of `plan`, together with the exemptions that they have needed.
pub fn examine<R: Into<Provisional>>(
    plan: &Plan,
    mut simulate: impl FnMut(&Plan) -> R,
) -> Examination<'_> {
    let mut simulate = |plan: &Plan| confirm_setup_error(|| simulate(plan).into()).into_unchecked();

    let mut result = Examination { plan: Cow::Borrowed(plan), report: simulate(plan) };
    if Severity::of(&result.report.verdict) == Severity::Failure {
        return result;
    }

    for suspect in std::mem::take(&mut result.report.suspects) {
        let derived = suspect.derive_plan(plan);
        let mut report = simulate(&derived);

        // A stall that only follows a successful probe is no closer to its cause than one of `plan`.
        let is_confirmed = match Severity::of(&report.verdict) {
            Severity::NewStall => report.probe.passed_with.is_none(),
            severity => severity == Severity::Failure,
        };
        if is_confirmed {
            return Examination { plan: Cow::Owned(derived), report };
        }

        // A probe that passes says nothing about the suspect if the run took another course.
        let has_problem =
            matches!(report.verdict, Verdict::Fail(_)) || report.verdict.is_setup_error();
        if !has_problem && report.probe.prior_hash != suspect.prior_hash {
            report.verdict =
                Verdict::inconclusive(InconclusiveCause::Nondeterminism, NOT_DETERMINISTIC);
        } else if let Some(applied_exemptions) = &report.probe.passed_with {
            suspect.dismiss(applied_exemptions, &mut result.report);
            // The probe has answered its question, even if the rest of its run is inconclusive.
            if !has_problem {
                continue;
            }
        }

        if Severity::of(&report.verdict) > Severity::of(&result.report.verdict) {
            result = Examination { plan: Cow::Owned(derived), report };
        }
    }
    result
}

/// Calls `simulate`, and calls it once more if a setup error has ended the run. Returns the last report.
///
/// Most setup errors are as repeatable as any other event. But the host can also cause one, for example
/// by killing a node's process for lack of memory. That says nothing about the seed, so the error only
/// counts if it happens again.
///
/// A run that has failed before the error is not repeated. Its violations are real, and a system that
/// is not deterministic may never have them again.
pub fn confirm_setup_error(mut simulate: impl FnMut() -> Provisional) -> Provisional {
    let first = simulate();
    if first.has_setup_error() && first.violations().is_empty() { simulate() } else { first }
}

/// The precedence of a verdict over those of the other simulations, from lowest to highest.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Severity {
    Pass,
    Inconclusive,
    KnownFailure,
    /// The run is inconclusive in a way that may hide a new failure.
    Unchecked,
    /// The run has a new failure of liveness, and otherwise only known ones.
    NewStall,
    /// The run has any other new failure, or an expected one.
    Failure,
}

impl Severity {
    fn of(verdict: &Verdict) -> Severity {
        use InconclusiveCause::{Nondeterminism, RunLimit, SearchLimit, Unsupported};

        match verdict {
            Verdict::Pass => Severity::Pass,
            Verdict::Inconclusive(why) => match why.cause {
                RunLimit | SearchLimit | Nondeterminism | Unsupported => Severity::Unchecked,
                _ => Severity::Inconclusive,
            },
            Verdict::Fail(found) => {
                let severities = found.iter().map(|violation| match violation.status {
                    Status::Known(_) => Severity::KnownFailure,
                    Status::New if violation.is_from(CheckId::Liveness) => Severity::NewStall,
                    Status::New | Status::Expected => Severity::Failure,
                });
                severities.max().unwrap_or(Severity::Failure)
            }
        }
    }
}

impl Suspect {
    /// Returns a plan that repeats the run of `plan` up to this suspect, and then probes the cluster.
    fn derive_plan(&self, plan: &Plan) -> Plan {
        let mut derived = plan.clone();
        if self.kind != SuspectKind::SkippedProbe {
            derived.scenario.limits.probe_at = self.at;
            derived.scenario.limits.probe_under_load = self.kind == SuspectKind::StallUnderLoad;
        }

        // The probe cuts the scenario short, so the run need not meet its demands.
        let scenario = &mut derived.scenario;
        scenario.assertions.clear();
        for fault in derived.faults.iter_mut().chain(&mut scenario.faults) {
            // Only a required fault prolongs the fault phase while it waits for a request.
            fault.optional |= !fault.follows_request();
        }
        scenario.links.iter_mut().for_each(|link| link.optional = true);
        scenario.workload.script.iter_mut().for_each(|op| op.optional = true);
        derived
    }

    /// Adds to `report` that this suspect's probe has passed with the help of exemptions.
    fn dismiss(&self, applied_exemptions: &[AppliedExemption], report: &mut RunReport) {
        // The trace doesn't show the probe, but the verdict relies on what it has exempted.
        for applied in applied_exemptions {
            let detail = format!("in a separate experiment, {}", applied.detail).into();
            report.applied_exemptions.push(AppliedExemption { detail, ..applied.clone() });
        }

        if let Some(note) = &self.note {
            report.counters.slow_recoveries = 1;
            report.availability.add_slow_recovery(note.clone());
        }
    }
}
