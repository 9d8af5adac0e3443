//! The comparison of a run with the [needs](squall_scenario::needs) of a case, and the choice of those
//! needs from the runs that have its bug.

use std::collections::BTreeSet;

use squall_scenario::{Case, Feature, FeatureKind, Needs};
use squall_simulator::{EffectivePlan, RunReport};
use squall_system::RestartContract;
use squall_trace::text::format_bytes;
use squall_trace::{FaultKind, Wording};

use crate::Sut;
use crate::internal::planned_run::PlannedRun;
use crate::internal::verification::{has_bug, is_bug, obstacles};

/// The name under which the power failure at the end of a run is unsupported.
pub(crate) const FINAL_POWER_FAILURE: &str = "limits.final-power-failure";

/// Returns a part of the saved run of `case` that its bug may need, and that `sut` doesn't support.
pub(crate) fn lost_support(case: &Case, sut: &Sut) -> Option<(String, &'static str)> {
    let except = &case.needs.except;
    unsupported(case, sut).into_iter().find(|(name, _)| {
        let is_fault = case.scenario.faults.iter().any(|fault| fault.id == *name);
        !except.contains(name) && (is_fault || !except.contains(Needs::ANY_SETTING))
    })
}

/// Returns the parts of the saved run of `case` that `sut` doesn't support, starting with the faults.
/// Each has its scenario key, kind of fault or ID, and a reason that can follow "because".
fn unsupported(case: &Case, sut: &Sut) -> Vec<(String, &'static str)> {
    let plan = squall_simulator::build_plan(&case.scenario, case.seed);
    let contract = sut.contract(&plan.scenario);
    let effective = EffectivePlan::new(&plan, contract);

    let mut parts = Vec::new();
    for (number, planned) in (1..).zip(&plan.faults) {
        parts.extend(effective.skip_reason(number).map(|reason| (planned.id.clone(), reason)));
    }
    parts.extend(effective.unsupported.into_keys().map(|part| (part.item.into(), part.reason)));

    // Even a run without faults ends with a power failure.
    if plan.scenario.limits.final_power_failure && contract.restart == RestartContract::Volatile {
        parts.push((FINAL_POWER_FAILURE.to_owned(), "its nodes cannot restart"));
    }

    // A partition still takes place without message loss, but has a different effect.
    let mut kinds = plan.faults.iter().map(|planned| planned.fault.kind());
    if !contract.link.loss
        && kinds.any(|kind| matches!(kind, FaultKind::Partition | FaultKind::Flap))
    {
        parts.push(("link.loss".to_owned(), "a partition only delays its messages"));
    }

    // A variation may relax a rule without turning it off.
    if case.scenario.expect.is_found_in_raft_events() {
        for variation in contract.variations {
            let name = format!("variations.{} = false", variation.name());
            parts.push((name, "it declares that variation, which may allow the bug"));
        }
    }
    parts
}

/// Returns the features that `case` needs, and that a run lacks.
pub(crate) fn missing(case: &Case, run: &PlannedRun, report: &RunReport) -> Vec<Feature> {
    let Needs { features: needed, except } = &case.needs;
    let present = features(case, run, report);
    let is_met = |feature: &Feature| match feature.kind {
        FeatureKind::Event if feature.name == Needs::ANY_EVENT => !report.raft_events.is_empty(),
        FeatureKind::Line => is_forbidden(case, report, &feature.name),
        FeatureKind::Key => needed.intersection(&present).any(|had| had.kind == FeatureKind::Key),
        _ => present.contains(feature),
    };
    let unmet = needed.iter().filter(|feature| !except.contains(&feature.name) && !is_met(feature));
    unmet.cloned().collect()
}

/// Returns the features of a run of `case`, other than lines.
fn features(case: &Case, run: &PlannedRun, report: &RunReport) -> BTreeSet<Feature> {
    let scenario = &run.plan.scenario;
    let contract = run.sut.contract(scenario);
    let mut features = BTreeSet::new();

    // Collect the declarations. A workload that has lost some of its clients is no longer the same.
    features.extend(contract.raft_events.iter().map(|kind| FeatureKind::Event.of(kind.name())));
    if scenario.workload.has_external_clients()
        && contract.workload_clients >= case.scenario.workload.external_clients.max(1)
    {
        features.insert(FeatureKind::Program.of(Needs::WORKLOAD));
    }
    for name in &report.declared_locations {
        let kind = match name.as_str() {
            name if report.forbidden_patterns.contains_key(name) => FeatureKind::Assertion,
            name if Needs::PROGRAMS.contains(&name) => FeatureKind::Program,
            _ => FeatureKind::Table,
        };
        features.insert(kind.of(name));
    }

    // Add whatever has happened.
    features.extend(report.workload_assertions.iter().map(|&name| FeatureKind::Assertion.of(name)));
    features.extend(report.workload_keys.iter().map(|key| FeatureKind::Key.of(format_bytes(key))));
    let reached = report.application_coverage.iter().filter(|(_, count)| **count > 0);
    let names = reached.filter_map(|(name, _)| name.strip_prefix("app/"));
    features.extend(names.map(|name| FeatureKind::Coverage.of(name)));
    features
}

/// Returns the locations in the signatures of `case`, such as the name of an assertion or a table.
fn locations(case: &Case) -> impl Iterator<Item = &str> {
    case.scenario.expect.signatures.iter().filter_map(|bug| bug.location())
}

/// Returns `true` if a server forbids `line` under the name that the bug of `case` has. In a line with
/// a `*`, which stands for numbers, only the wording is compared.
fn is_forbidden(case: &Case, report: &RunReport, line: &str) -> bool {
    let mut patterns =
        locations(case).filter_map(|name| report.forbidden_patterns.get(name)).flatten();
    patterns.any(|pieces| {
        let text = match line.contains('*') {
            true => Wording::of(&pieces.join("*")).to_string(),
            false => pieces.join("*"),
        };
        text.split('*').try_fold(line, |rest, piece| Some(rest.split_once(piece)?.1)).is_some()
    })
}

/// Returns the forbidden line with which a run has the bug of `case`, from where a pattern matches it.
fn forbidden_line(case: &Case, report: &RunReport) -> Option<Feature> {
    let mut violations = report.verdict.violations().iter();
    let message = &violations.find(|found| is_bug(case, report, found))?.message;

    // The line is the end of the message.
    let mut ends = message.char_indices().rev().map(|(start, _)| &message[start..]);
    Some(FeatureKind::Line.of(ends.find(|end| is_forbidden(case, report, end))?))
}

/// The features of some seeds of a guard, from which the needs of its case follow.
#[derive(Clone, Default)]
pub(crate) struct Observations {
    /// The features that all runs with the bug have in common, once there is such a run.
    common: Option<BTreeSet<Feature>>,
    /// The number of runs with the bug.
    failures: u64,
    /// The bug's assertion, if any run has evaluated it, and the line that has failed it.
    assertion: BTreeSet<Feature>,
    /// The features of each run that could have had the bug, and didn't.
    passes: Vec<BTreeSet<Feature>>,
}

impl Observations {
    /// Notes a run of `case`, which may have its bug.
    pub(crate) fn add(&mut self, case: &Case, run: &PlannedRun, report: &RunReport) {
        let has_bug = has_bug(case, report);
        let mut features = features(case, run, report);

        // The run that fails an assertion may do so the first time, so any run can show that it exists.
        let own = locations(case).map(|name| FeatureKind::Assertion.of(name));
        self.assertion.extend(own.filter(|assertion| features.contains(assertion)));

        self.failures += u64::from(has_bug);
        if !has_bug {
            features.retain(|feature| feature.kind == FeatureKind::Coverage);
            self.passes.extend(obstacles(case, report).next().is_none().then_some(features));
        } else if let Some(common) = &mut self.common {
            common.retain(|feature| features.contains(feature));
        } else {
            self.assertion.extend(forbidden_line(case, report));
            self.common = Some(features);
        }
    }

    /// Returns the needs of `case`, if a run has had its bug, and the number of passing runs that lack
    /// their coverage.
    pub(crate) fn conclude(self, case: &Case, sut: &Sut) -> Option<(Needs, u64)> {
        /// The fewest failed seeds that are unlikely to have an occurrence in common by chance.
        const MIN_FAILURES: u64 = 5;
        const MAX_KEYS: usize = 8;

        let mut features = self.common?;
        let own_tables = Needs::tables_of(&case.scenario.expect);
        let mut keys = 0;
        features.retain(|feature| match feature.kind {
            FeatureKind::Event | FeatureKind::Line => true,
            FeatureKind::Program => {
                feature.name == Needs::WORKLOAD
                    || locations(case).any(|name| name.starts_with(&feature.name))
            }
            // Fields and rows come and go, so only the bug's own are needed.
            FeatureKind::Table => !feature.name.contains('.') || own_tables.contains(feature),
            FeatureKind::Assertion => false,
            // Keys identify a workload whose failure has no assertion. Those of a few runs may be random.
            FeatureKind::Key => {
                keys += 1;
                self.assertion.is_empty() && self.failures > 2 && keys <= MAX_KEYS
            }
            // A fix removes the bug's own traces, but not something that also occurs without the bug.
            FeatureKind::Coverage => {
                self.failures >= MIN_FAILURES
                    && self.passes.iter().any(|pass| pass.contains(feature))
            }
        });

        let coverage = features.iter().filter(|feature| feature.kind == FeatureKind::Coverage);
        let is_uncovered =
            |pass: &&BTreeSet<_>| !coverage.clone().all(|point| pass.contains(point));
        let uncovered = self.passes.iter().filter(is_uncovered).count() as u64;

        features.extend(self.assertion);
        let except = unsupported(case, sut).into_iter().map(|(name, _)| name).collect();
        Some((Needs { features, except }, uncovered))
    }
}
