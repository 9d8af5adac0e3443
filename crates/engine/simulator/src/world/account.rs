//! The contribution of one run to the [account](squall_trace::account) of a result.

use std::collections::BTreeMap;

use squall_checker::liveness::LivenessNote;
use squall_scenario::Scenario;
use squall_system::{Contract, RaftEventKinds, ReadMode, RestartContract, Support};
use squall_trace::account::{
    Account, CheckTotals, Extent, Note, NoteKind, Observation, ObservationTotals, ScenarioTotals,
};
use squall_trace::{Assessment, CheckId};

use super::report::NOTHING_TO_CHECK;
use super::{RunReport, SkippedStep};

/// The name of the step that runs a server's own `check`.
pub(crate) const FINAL_CHECK: &str = "run the final check";

/// The name of the step that lets the user's own workload finish.
pub(crate) const AWAIT_WORKLOAD: &str = "await the workload";

/// The chance of survival, in percent, above which a missing sync is unlikely to lose any data.
const MAX_USEFUL_SURVIVAL: u32 = 90;

/// The facts about a run that are settled before it starts.
#[derive(Clone, Debug)]
pub struct RunSetup {
    scenario: String,
    seed: u64,
    injected_bug: Option<String>,
    /// The checks of features that the scenario doesn't use, which leave the user nothing to fix.
    unused_checks: Vec<CheckId>,
    /// The notes on the settings that make the run less demanding.
    pub limits: Vec<Note>,
    /// The keys of the workarounds that are on.
    pub workarounds: Vec<&'static str>,
    /// The reason why a request that is never answered passes, if it does. It follows "because".
    pub why_answers_are_unchecked: Option<&'static str>,
}

impl RunSetup {
    /// Describes a run of `scenario`, which has been restricted to the system's `contract`.
    pub(super) fn new(
        scenario: &Scenario,
        seed: u64,
        contract: &Contract,
        reported: RaftEventKinds,
    ) -> Self {
        let settings = scenario.node_settings();
        // A server can't be told to take snapshots, but most do.
        let may_snapshot =
            contract.server.is_black_box || contract.settings.snapshot_every != Support::Unknown;
        let optional_checks = [
            (CheckId::Lease, settings.read_mode == ReadMode::Lease),
            (CheckId::SnapshotPrefix, may_snapshot && settings.portable.snapshot_every > 0),
            (CheckId::ExactlyOnce, scenario.workload.sessions),
            // These need a fault, and a fault without effect gets its own note.
            (CheckId::ConfigSafety, false),
            (CheckId::AdminResponses, false),
            (CheckId::LogPersistence, false),
        ];
        let unused = optional_checks.into_iter().filter(|(_, is_used)| !is_used);

        let broad = scenario.known_failures.iter().filter(|entry| entry.is_broad());
        let mut limits = Vec::from_iter(describe_mild_power_failures(scenario));
        limits.extend(Note::broad_known_failures(broad.map(|entry| &entry.name)));

        // A server gets this note from its description.
        let is_durable = contract.restart == RestartContract::Durable;
        if !reported.is_empty() && is_durable && !contract.server.is_black_box {
            limits.extend(Note::unchecked_restarts(reported));
        }

        RunSetup {
            scenario: scenario.name.clone(),
            seed,
            injected_bug: scenario.injected_bug.clone(),
            unused_checks: unused.map(|(check, _)| check).collect(),
            limits,
            workarounds: Vec::new(),
            why_answers_are_unchecked: (!contract.capabilities.always_replies)
                .then_some("the system does not declare `always-replies`"),
        }
    }
}

/// Returns a note if the power failures of `scenario` are unlikely to expose a missing sync.
fn describe_mild_power_failures(scenario: &Scenario) -> Option<Note> {
    let percent = scenario.disk.survive / 10_000;
    let text = if percent == 100 {
        "with `disk.survive = 100%`, no power failure could lose data".to_owned()
    } else if percent > MAX_USEFUL_SURVIVAL {
        format!("with `disk.survive = {percent}%`, power failures rarely lost data")
    } else if !scenario.limits.final_power_failure {
        "the final power failure is off (`limits.final-power-failure`)".to_owned()
    } else {
        return None;
    };
    Some(Note::sentence(NoteKind::Relaxed, text))
}

impl RunReport {
    /// Returns what this run alone has checked, excused, relaxed and left out.
    #[must_use]
    pub fn account(&self) -> Account {
        Account::new(&[self.totals()])
    }

    /// Returns the totals of this run, which can be added to those of others.
    #[must_use]
    pub fn totals(&self) -> ScenarioTotals {
        let mut totals = ScenarioTotals {
            name: self.setup.scenario.clone(),
            injected_bug: self.setup.injected_bug.clone(),
            runs: 1,
            failed_runs: self.verdict.has_new_violation().into(),
            tested: self.check_totals(),
            observations: self.observations_by_topic(),
            ..ScenarioTotals::default()
        };

        for violation in self.verdict.violations() {
            totals.signatures.insert(violation.signature.clone());
        }
        for (exemption, nodes) in self.exemptions() {
            totals.exemptions.insert(exemption, Extent { runs: 1, nodes });
        }
        for &Assessment { check, result, nodes } in &self.health {
            totals.health.insert((check, result), Extent { runs: 1, nodes });
        }
        for (name, hits) in &self.application_coverage {
            totals.coverage.insert(name.clone(), u64::from(*hits > 0));
        }
        totals
    }

    fn check_totals(&self) -> CheckTotals {
        let mut totals = CheckTotals { limits: self.setup.limits.clone(), ..Default::default() };

        // The events beyond the core are about features that the system may not have.
        let has_core = self.raft_events.contains_all(RaftEventKinds::CORE);
        let kind = if has_core { NoteKind::Minor } else { NoteKind::CheckOff };
        let heading = "not tested (too few Raft events)";
        totals.limits.extend(Note::list(kind, heading, &self.undetectable));

        for &(check, was_tested) in &self.tested {
            totals.checks.insert(check.to_owned(), was_tested.into());
        }
        for (check, reason) in self.untested_checks() {
            let is_unused = reason == NOTHING_TO_CHECK && self.lacks_feature_for(check);
            let reason = if is_unused { CheckTotals::UNUSED } else { reason };
            totals.untested_checks.insert(check.to_owned(), [(reason.to_owned(), 1)].into());
        }

        let unsupported = self.unsupported.keys().map(|feature| (feature.reason, &*feature.item));
        let workarounds = self.setup.workarounds.iter().map(|key| (CheckTotals::WORKAROUNDS, *key));
        let answers = self.setup.why_answers_are_unchecked.map(|why| (why, CheckTotals::NO_ANSWER));
        for (reason, item) in unsupported.chain(workarounds).chain(answers) {
            totals.not_tested.entry(reason.to_owned()).or_default().insert(item.to_owned(), 1);
        }

        for (kind, had_effect) in &self.fault_kinds {
            totals.faults.insert(kind.clone(), u64::from(*had_effect));
        }
        totals
    }

    /// Returns whether `check` needs a feature that the scenario doesn't use, or Raft events that the
    /// system doesn't report.
    fn lacks_feature_for(&self, check: &str) -> bool {
        let prefix = format!("{check}/");
        self.setup.unused_checks.iter().any(|unused| unused.name() == check)
            || self.undetectable.iter().any(|signature| signature.starts_with(&prefix))
    }

    /// Returns the most telling observation on each topic.
    fn observations_by_topic(&self) -> BTreeMap<String, ObservationTotals> {
        let mut topics: BTreeMap<String, ObservationTotals> = BTreeMap::new();
        for example in self.observations() {
            let best = topics.get(&example.topic);
            if best.is_none_or(|best| best.example.duration < example.duration) {
                let topic = example.topic.clone();
                topics.insert(topic, ObservationTotals { runs: 1, example, seed: self.setup.seed });
            }
        }
        topics
    }

    fn observations(&self) -> Vec<Observation> {
        let steps = self.skipped_steps.iter().filter(|step| step.check.is_none());
        let mut observations = Vec::from_iter(steps.map(|step| self.describe_skipped_step(step)));

        for function in &self.spins {
            observations.push(Observation {
                topic: format!("spin in {function}"),
                text: format!("a thread spun in `{function}` for over half a second"),
                ..Observation::default()
            });
        }

        // A stall is an outage itself, and any new failure matters more than one. But a known crash, for
        // example, must not hide that the cluster also froze.
        let mut violations = self.verdict.violations().iter();
        if violations
            .any(|found| found.status.known_as().is_none() || found.is_from(CheckId::Liveness))
        {
            return observations;
        }

        for note in &self.availability.notes {
            observations.push(Observation {
                topic: note.topic().to_owned(),
                text: note.to_string(),
                duration: note.outage().map(|outage| outage.duration),
                is_routine: matches!(note, LivenessNote::MostlyUnsuccessful { .. }),
                kind: None,
            });
        }
        observations
    }

    fn describe_skipped_step(&self, SkippedStep { name, reason, .. }: &SkippedStep) -> Observation {
        let is_own_check = match name.as_str() {
            FINAL_CHECK => self.declared_locations.contains("check"),
            AWAIT_WORKLOAD => !self.workload_keys.is_empty(),
            _ => false,
        };

        let text = format!("not tested ({reason}): {name}");
        Observation {
            topic: text.clone(),
            text,
            duration: None,
            is_routine: true,
            kind: Some(if is_own_check { NoteKind::OwnCheck } else { NoteKind::Unused }),
        }
    }
}
