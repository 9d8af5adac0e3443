//! Dispatch of Raft events to the invariants.

use squall_history::OpId;
use squall_system::Note;

use super::Judge;
use crate::findings::NodeNote;
use crate::invariants::{
    apply_order, leader_append_only, lease, read_freshness, snapshot_prefix, state_machine_safety,
};

impl Judge {
    pub(super) fn note(&mut self, event: NodeNote<'_>) {
        let known = self.findings.found().len();
        self.note_order.before(event, &self.replicas[event.node], &mut self.findings);
        self.before(event);
        self.replicas[event.node].observe(event);
        self.after(event);
        self.note_order.after(event, known, &mut self.findings);
    }

    /// Runs the checks that need the node's state before `event`.
    fn before(&mut self, event: NodeNote<'_>) {
        let findings = &mut self.findings;
        let replica = &self.replicas[event.node];
        if replica.has_recovered(event.note) {
            self.log_kept.recovered(event, replica, findings);
            self.commit_monotonic.recovered(event, replica, findings);
        }
        self.log_kept.observe(event, replica, findings);
        match event.note {
            Note::Append { .. } => self.log_matching.observe(event, replica, findings),
            Note::Recovered { term, .. } => {
                self.log_matching.recovered(event, *term, self.log_kept.until(event.node));
            }
            Note::Truncate { .. } => {
                leader_append_only::observe(event, replica, findings);
                self.commit_monotonic.observe(event, replica, findings);
            }
            Note::Apply { .. } => apply_order::observe(event, replica, findings),
            Note::SnapshotTaken { .. } | Note::Compact { .. } => {
                snapshot_prefix::observe(event, replica, findings);
            }
            Note::Read { request, .. } => {
                if let Some(request) = self.requests.find(event.node, OpId::of(*request)) {
                    lease::observe(event, request, replica, findings);
                    read_freshness::observe(event, request, findings);
                    self.read_quorum.observe(event, request, replica, findings);
                }
            }
            _ => {}
        }
    }

    /// Runs the checks that need the node's state after `event`.
    fn after(&mut self, event: NodeNote<'_>) {
        let findings = &mut self.findings;
        let replica = &self.replicas[event.node];
        match event.note {
            Note::Role { .. } => {
                self.term_monotonic.observe(event, findings);
                self.election_safety.observe(event, findings);
                self.leader_completeness.observe(event, replica, &self.committed, findings);
                self.admin_answers.observe(event, replica, findings);
            }
            Note::Vote { .. } | Note::Persisted { .. } => {
                self.vote_kept.observe(event, findings);
                self.term_monotonic.observe(event, findings);
            }
            Note::Commit { .. } => {
                self.requests.observe(event);
                self.commit_monotonic.observe(event, replica, findings);
                self.commit_quorum.observe(event, &self.replicas, findings);
                if let Some(entry) = self.committed.observe(event, replica) {
                    let logs = &self.log_matching;
                    self.leader_completeness.committed(replica.term, entry, logs, findings);
                }
            }
            Note::Append { .. } if replica.recovers => {
                self.commit_quorum.observe(event, &self.replicas, findings);
            }
            Note::Apply { .. } | Note::SnapshotTaken { .. } => self.state(event),
            Note::Recovered { .. } | Note::SnapshotInstalled { .. } => {
                self.vote_kept.observe(event, findings);
                self.term_monotonic.observe(event, findings);
                self.commit_monotonic.observe(event, replica, findings);
                self.commit_quorum.observe(event, &self.replicas, findings);
                self.state(event);
            }
            Note::Transfer { .. } | Note::TransferEnded { .. } => {
                self.admin_answers.observe(event, replica, findings);
            }
            _ => {}
        }
        let replica = &self.replicas[event.node];
        if !matches!(event.note, Note::Conf { .. }) {
            self.config_safety.observe(event, replica, &mut self.findings);
        }
        for (seq, note) in self.proposed.observe(event, replica) {
            let event = NodeNote { seq, note: &note, ..event };
            self.configuration.observe(event);
            self.admin_answers.observe(event, replica, &mut self.findings);
            self.config_safety.observe(event, replica, &mut self.findings);
        }
    }

    /// Compares a reported state digest with the first one reported for the same index.
    fn state(&mut self, event: NodeNote<'_>) {
        let Some(mismatch) = self.states.observe(event) else { return };
        if mismatch.old.is_snapshot || mismatch.new.is_snapshot {
            snapshot_prefix::report(&mismatch, &mut self.findings);
        } else {
            state_machine_safety::report(&mismatch, &mut self.findings);
        }
    }
}
