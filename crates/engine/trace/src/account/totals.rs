//! The facts that an account rests on, and the notes that follow from them.
//!
//! The totals of many runs are the sum of those of each, in any order. A sweep, which adds them up in
//! chunks, therefore arrives at the same account as a test that runs its seeds one after another.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use squall_system::{Contract, NodeSet};

use super::{Note, NoteKind, ObservationTotals, WORKAROUND_WARNING};
use crate::quantity::format_count;
use crate::{CheckId, Exemption, HealthCheck, HealthResult, Signature};

/// The checks and faults that some runs of one scenario have tested, as a sweep stores them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CheckTotals {
    /// The number of runs that tested each check.
    pub checks: BTreeMap<String, u64>,
    /// The number of runs that didn't test a check, keyed by the check and then by the reason.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub untested_checks: BTreeMap<String, BTreeMap<String, u64>>,
    /// The number of runs that skipped an unsupported fault or operation, keyed by the reason and
    /// then by the name of the fault or operation.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub not_tested: BTreeMap<String, BTreeMap<String, u64>>,
    /// The number of runs in which each kind of fault had an effect. Only includes kinds that were
    /// planned and that the system supports.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub faults: BTreeMap<String, u64>,
    /// The limits of the test that have applied to every run, such as the keys that relax it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub limits: Vec<Note>,
}

impl CheckTotals {
    /// The reason under which `not_tested` lists the workarounds that are on.
    pub const WORKAROUNDS: &str =
        "the library's known bugs, unless `node.workarounds` is false, with these workarounds";

    /// The reason in `untested_checks` for a check of a feature that the run didn't have.
    pub const UNUSED: &str = "not declared or not used";

    /// The item in `not_tested` for a run that has left out the user's workload.
    pub const WORKLOAD: &str = "workload";

    /// The item in `not_tested` for a run in which a request that is never answered passes.
    pub const NO_ANSWER: &str = "liveness/no-answer";

    /// Returns the number of runs that have left out an `item` of `not_tested`, for any reason.
    #[must_use]
    pub fn runs_without(&self, item: &str) -> u64 {
        self.not_tested.values().filter_map(|items| items.get(item)).sum()
    }

    /// Adds the totals of other runs.
    pub fn add(&mut self, other: &CheckTotals) {
        // Only the limits that both sides have remain. A side without any check has no finished run.
        if self.checks.is_empty() {
            self.limits.clone_from(&other.limits);
        } else if !other.checks.is_empty() {
            self.limits.retain_mut(|note| {
                let same = other.limits.iter().find(|same| same.text == note.text);
                same.is_some_and(|same| retain_items(note, |item| same.items.contains(item)))
            });
        }

        add_counts(&mut self.checks, &other.checks);
        merge_maps(&mut self.untested_checks, &other.untested_checks, add_counts);
        merge_maps(&mut self.not_tested, &other.not_tested, add_counts);
        add_counts(&mut self.faults, &other.faults);
    }
}

/// The runs and the nodes to which something has applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Extent {
    /// The number of runs.
    pub runs: u64,
    /// The nodes, if they are known. Only the account of a single run names them.
    pub nodes: NodeSet,
}

impl Extent {
    fn add(&mut self, other: &Extent) {
        self.runs += other.runs;
        self.nodes = self.nodes.union(other.nodes);
    }
}

/// Everything that an [`Account`](super::Account) needs to know about some runs of one scenario.
#[derive(Clone, Debug, Default)]
pub struct ScenarioTotals {
    /// The name of the scenario.
    pub name: String,
    /// The ID of the bug that the scenario injects, if any.
    pub injected_bug: Option<String>,
    /// The number of finished runs.
    pub runs: u64,
    /// The number of runs with a new violation.
    pub failed_runs: u64,
    /// The signatures of all violations, including the known and the expected ones.
    pub signatures: BTreeSet<Signature>,
    /// The checks and faults that the runs have tested.
    pub tested: CheckTotals,
    /// The exemptions that have applied.
    pub exemptions: BTreeMap<Exemption, Extent>,
    /// The results of the health checks.
    pub health: BTreeMap<(HealthCheck, HealthResult), Extent>,
    /// The number of runs that have reached each coverage point.
    pub coverage: BTreeMap<String, u64>,
    /// The observations, by topic.
    pub observations: BTreeMap<String, ObservationTotals>,
}

impl ScenarioTotals {
    /// Adds the totals of other runs, and takes on the name of their scenario.
    pub fn add(&mut self, other: &ScenarioTotals) {
        self.name.clone_from(&other.name);
        self.injected_bug.clone_from(&other.injected_bug);
        self.runs += other.runs;
        self.failed_runs += other.failed_runs;
        self.signatures.extend(other.signatures.iter().cloned());
        self.tested.add(&other.tested);
        merge_maps(&mut self.exemptions, &other.exemptions, Extent::add);
        merge_maps(&mut self.health, &other.health, Extent::add);
        add_counts(&mut self.coverage, &other.coverage);
        merge_maps(&mut self.observations, &other.observations, ObservationTotals::add);
    }

    /// Returns whether a run has violated `name`, which is a check or one of its signatures. Such a
    /// check was evidently tested, even if the run ended before it had met all of its prerequisites.
    fn has_violated(&self, name: &str) -> bool {
        let mut found = self.signatures.iter();
        found.any(|signature| {
            signature.check_name() == name || *signature.without_details() == *name
        })
    }

    fn runs_with(&self, check: HealthCheck, result: HealthResult) -> u64 {
        self.health.get(&(check, result)).map_or(0, |extent| extent.runs)
    }

    /// Returns the checks that some run has tested, and that none has violated.
    pub(super) fn held_checks(&self) -> Vec<String> {
        let mut held = Vec::new();
        for (check, runs) in &self.tested.checks {
            if *runs > 0 && !self.has_violated(check) {
                held.push(check.clone());
            }
        }
        for check in HealthCheck::ALL {
            let was_met = self.runs_with(check, HealthResult::Met) > 0;
            if was_met && self.runs_with(check, HealthResult::Violated) == 0 {
                held.push(format!("health/{}", check.name()));
            }
        }
        held
    }

    /// Returns the notes for which all scenarios count together.
    pub(super) fn notes_on_all_runs(&self) -> Vec<Note> {
        let mut notes = Vec::from_iter(self.describe_exemptions());

        let unreached = self.coverage.iter().filter(|(_, runs)| **runs == 0);
        let unreached = unreached.filter_map(|(name, _)| name.strip_prefix("app/"));
        notes.extend(Note::list(NoteKind::OwnCheck, "not tested (never reached)", unreached));

        notes.extend(self.describe_health());
        notes.extend(self.describe_untested_checks());
        notes.extend(self.describe_unsupported());
        notes
    }

    /// Returns the notes about this scenario alone. `sum` has the totals of all scenarios.
    pub(super) fn own_notes(&self, sum: &ScenarioTotals) -> Vec<Note> {
        let mut notes = self.tested.limits.clone();
        notes.retain_mut(|note| retain_items(note, |item| !sum.has_violated(item)));

        let runs = format_count(self.runs, "run", "runs");
        let place =
            if sum.runs == 1 { String::new() } else { format!(" in {runs} of {}", self.name) };

        if let Some(bug) = &self.injected_bug
            && self.runs > 0
            && self.signatures.is_empty()
        {
            let text = format!("the injected bug `{bug}` was not detected{place}");
            notes.push(Note::sentence(NoteKind::OwnCheck, text));
        }

        let idle = self.tested.faults.iter().filter(|(_, runs)| **runs == 0).map(|(kind, _)| kind);
        notes.extend(Note::list(NoteKind::Remark, format!("faults without effect{place}"), idle));
        notes
    }

    fn describe_exemptions(&self) -> Option<Note> {
        let describe = |(exemption, Extent { runs, nodes }): (&Exemption, &Extent)| {
            let name = exemption.name();
            match self.runs {
                1 if nodes.is_empty() => name.to_owned(),
                1 => format!("{name} {nodes}"),
                _ => format!("{name} ({})", format_count(*runs, "run", "runs")),
            }
        };
        Note::list(NoteKind::Exemption, "exempt", self.exemptions.iter().map(describe))
    }

    /// Returns a note for each reason why runs have left a health check untested.
    fn describe_health(&self) -> Vec<Note> {
        let mut notes = Vec::new();
        for (&(check, result), Extent { runs, nodes }) in &self.health {
            let Some(reason) = result.reason() else { continue };

            // The faults of any sweep keep a few runs from a check, for example by destroying a node.
            let kind = if !result.is_gap() {
                NoteKind::Unused
            } else if self.runs_with(check, HealthResult::Met) > *runs {
                NoteKind::Minor
            } else {
                NoteKind::CheckOff
            };

            let place = match self.runs {
                1 if nodes.is_empty() => String::new(),
                1 => format!(" at {nodes}"),
                _ => format!(" in {}", format_count(*runs, "run", "runs")),
            };
            let text = format!("not tested{place} ({reason}): {}", check.subject());
            notes.push(Note::sentence(kind, text));
        }
        notes
    }

    /// Lists the checks that no run has tested, by reason.
    fn describe_untested_checks(&self) -> Vec<Note> {
        let mut notes = Vec::new();
        for (check, runs) in &self.tested.checks {
            if *runs > 0 || self.has_violated(check) {
                continue;
            }

            // Give the most frequent reason among the runs that should have tested the check.
            let reasons = self.tested.untested_checks.get(check).into_iter().flatten();
            let usual =
                reasons.max_by_key(|(reason, runs)| (*reason != CheckTotals::UNUSED, **runs));
            let reason = usual.map_or("nothing to check", |(reason, _)| reason);

            let kind = match CheckId::named(check) {
                _ if reason == CheckTotals::UNUSED => NoteKind::Unused,
                Some(CheckId::Assertion) => NoteKind::OwnCheck,
                // The note on a health check may already give this reason. But those precede the
                // durability check, so they say nothing about it.
                Some(CheckId::Durability) => NoteKind::CheckOff,
                _ if self.has_health_gap(reason) => NoteKind::Unused,
                _ => NoteKind::CheckOff,
            };
            notes.extend(Note::list(kind, format!("not tested ({reason})"), [check]));
        }
        notes
    }

    fn has_health_gap(&self, reason: &str) -> bool {
        self.health.keys().any(|(_, result)| result.is_gap() && result.reason() == Some(reason))
    }

    /// Lists the workarounds, the settings and faults that the system doesn't support, and the checks
    /// that were off.
    fn describe_unsupported(&self) -> Vec<Note> {
        let mut notes = Vec::new();
        let runs_with = |item| self.runs.saturating_sub(self.tested.runs_without(item));

        let workload_runs = runs_with(CheckTotals::WORKLOAD);
        if (1..self.runs).contains(&workload_runs) {
            let text = format!("the `workload` ran in {workload_runs} of {} runs", self.runs);
            notes.push(Note::sentence(NoteKind::OwnCheck, text));
        }

        for (reason, items) in &self.tested.not_tested {
            let because = format!("not tested, because {reason}");
            let (kind, heading) = match reason.as_str() {
                CheckTotals::WORKAROUNDS => (NoteKind::Workaround, WORKAROUND_WARNING.into()),
                Contract::SUPPLIED_BY_KIT => {
                    (NoteKind::CheckOff, "not tested (supplied by squall-kit)".into())
                }
                // These two are no gaps if other runs have made up for them.
                _ if items.contains_key(CheckTotals::WORKLOAD) => match workload_runs {
                    0 => (NoteKind::OwnCheck, because),
                    _ => continue,
                },
                _ if items.contains_key(CheckTotals::NO_ANSWER) => {
                    match runs_with(CheckTotals::NO_ANSWER) {
                        0 => (NoteKind::Minor, because),
                        _ => continue,
                    }
                }
                _ => (NoteKind::Unused, because),
            };
            notes.extend(Note::list(kind, heading, items.keys()));
        }
        notes
    }
}

/// Keeps the items of `note` that `is_kept` accepts. Returns whether the note still has something to
/// say, which a sentence always has.
fn retain_items(note: &mut Note, is_kept: impl Fn(&String) -> bool) -> bool {
    let is_sentence = note.items.is_empty();
    note.items.retain(is_kept);
    is_sentence || !note.items.is_empty()
}

/// Merges `more` into `sum`, combining the values of shared keys with `add`.
pub fn merge_maps<K: Clone + Ord, V: Clone>(
    sum: &mut BTreeMap<K, V>,
    more: &BTreeMap<K, V>,
    add: impl Fn(&mut V, &V),
) {
    for (name, value) in more {
        match sum.get_mut(name) {
            Some(sum) => add(sum, value),
            None => drop(sum.insert(name.clone(), value.clone())),
        }
    }
}

/// Adds the counts in `more` to those in `sum`.
pub fn add_counts<K: Clone + Ord>(sum: &mut BTreeMap<K, u64>, more: &BTreeMap<K, u64>) {
    merge_maps(sum, more, |sum, more| *sum += more);
}
