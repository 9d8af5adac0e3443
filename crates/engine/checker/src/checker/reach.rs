//! The reach of the checks: which of them the system's events enable, and which a run has tested.

use squall_trace::violation::Check;
use squall_trace::{CheckId, Signature};

use super::Checker;
use crate::invariants::{CHECKS, durability};
use crate::prerequisite::Prerequisite;
use crate::tested::TestedChecks;
use crate::violation_log::Inputs;

impl Checker {
    /// Returns the signatures that cannot be detected because the system doesn't report all of the
    /// Raft events that they depend on.
    pub fn undetectable_signatures(&self) -> impl Iterator<Item = String> {
        let without_events =
            CHECKS.iter().flat_map(|(check, _, inputs)| self.without_events(check, inputs));

        // More events wouldn't enable a rule that the system has turned off.
        let turned_off = Vec::from_iter(self.spec.disabled_rules());
        without_events
            .filter(move |signature| !turned_off.contains(signature))
            .map(|signature| signature.to_string())
    }

    /// Returns the signatures that the checker can't report, for lack of events or because the system
    /// has turned their rule off.
    ///
    /// Lost writes, diverged replicas and disputed members are never among them, because the steps at
    /// the end of a run also find those without events.
    #[must_use]
    pub fn unreportable_signatures(&self) -> Vec<Signature> {
        let mut signatures = Vec::from_iter(self.spec.disabled_rules());
        for (check, _, inputs) in CHECKS {
            if check.id != CheckId::Durability && check.id.awaited_by().is_none() {
                signatures.extend(self.without_events(check, inputs));
            }
        }
        signatures
    }

    /// Returns the signatures of `check` that depend on events that the system doesn't report.
    fn without_events(&self, check: &Check, inputs: &[Inputs]) -> Vec<Signature> {
        let kinds = check.kinds.iter().zip(inputs);
        let disabled = kinds.filter(|(_, inputs)| !self.violation_log.can_rely_on(**inputs));
        disabled.map(|((kind, _), _)| Signature::new(check.name(), kind)).collect()
    }

    /// Returns the name of every check and whether it was tested. A check counts as tested if
    /// its prerequisites are in `seen` and it was able to detect at least one kind of violation.
    #[must_use]
    pub fn test_status_by_check(&self, mut seen: TestedChecks) -> Vec<(&'static str, bool)> {
        for (comparison, has_happened) in [
            (Prerequisite::StatesCompared, self.states.has_compared_entries()),
            (Prerequisite::SnapshotCompared, self.states.has_compared_snapshot()),
            (Prerequisite::ReplicasCompared, self.has_compared_replicas()),
        ] {
            if has_happened {
                seen.mark(comparison);
            }
        }

        let can_detect = |check| self.is_enabled(check) && !self.has_skipped_every_event(check);
        seen.iter().map(|(check, was_fed)| (check, was_fed && can_detect(check))).collect()
    }

    /// Returns whether a check has never had the context that it needs to judge an event.
    ///
    /// Prerequisites don't show this, because they may occur on any node and in any order. For example,
    /// a run may have a leader and a configuration, but no leader that had reported its configuration.
    fn has_skipped_every_event(&self, name: &str) -> bool {
        match CheckId::named(name) {
            Some(CheckId::ElectionQuorum) => !self.election_quorum.has_checked(),
            Some(CheckId::CommitQuorum) => !self.commit_quorum.has_checked(),
            Some(CheckId::ReadFreshness | CheckId::Lease) => !self.has_matched_read,
            _ => false,
        }
    }

    fn is_enabled(&self, name: &str) -> bool {
        let is_available = |inputs: &Inputs| self.violation_log.can_rely_on(*inputs);
        match CheckId::named(name) {
            Some(CheckId::Spec) if self.spec.is_disabled_by_contract() => false,
            Some(CheckId::ElectionQuorum) if self.contract.is_volatile => false,
            // Lost writes are also detected from the client history alone.
            Some(CheckId::Durability) => true,
            _ => CHECKS.iter().any(|(check, _, inputs)| {
                check.name() == name && (inputs.is_empty() || inputs.iter().any(is_available))
            }),
        }
    }

    /// Returns whether the checker knows enough about the committed log to compare it with the
    /// [`DiskContents`](squall_trace::DiskContents) at the end of the run.
    #[must_use]
    pub fn can_check_disks(&self) -> bool {
        !self.contract.is_black_box
            && self.violation_log.is_enabled(durability::Kind::AckedWriteLost)
    }

    /// Returns `true` if the nodes' recovered logs are enough to verify that every acknowledged
    /// write is durable. Otherwise, clients have to read the data back after a power failure.
    #[must_use]
    pub fn can_verify_durability_from_logs(&self) -> bool {
        self.can_check_disks()
            && self.committed.last_index() > 0
            && !self.durability.has_unindexed_write
            && self.membership().uncertain.is_empty()
    }
}
