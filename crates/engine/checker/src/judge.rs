//! The checker, which dispatches each event to the invariants and produces the verdict.
//!
//! The checker maintains one model of each node, built from the node's Raft events and shared by
//! all invariants. Each Raft event is handled in three steps: run the checks that need the node's
//! previous state, update the model, and run the checks that need the new state.
//!
//! # Pruning
//!
//! To check a long run in bounded memory, [`Checker::prune`] discards client operations that are
//! already known to be linearizable, and records of log indexes that no node holds any more.
//!
//! A pruned checker no longer has the evidence to explain a failure, so it can only confirm a pass.
//! If it finds a violation or needs a discarded record, its verdict is unknown, and the caller
//! reruns the same seed without pruning.

mod fold;
mod notes;

use squall_history::linearizability::{Explained, Limits, explain};
use squall_history::{History, Outcome, Violation};
use squall_system::{DiskFault, EntryMark, NodeId, View};
use squall_trace::{Event, Kind, Phase, Verdict};

use crate::committed::Committed;
use crate::configuration::{Configuration, Founding};
use crate::findings::{Findings, NodeNote};
use crate::invariants::{
    admin_answers::AdminAnswers, commit_monotonic::CommitMonotonic, commit_quorum::CommitQuorum,
    config_safety::ConfigSafety, convergence, durability::Durability,
    election_safety::ElectionSafety, exactly_once, leader_completeness::LeaderCompleteness,
    log_kept::LogKept, log_matching::LogMatching, lost_writes, note_order::NoteOrder,
    read_quorum::ReadQuorum, sut, sut::Sut, takes_durable_data, term_monotonic::TermMonotonic,
    vote_kept::VoteKept,
};
use crate::log_view::LogEntry;
use crate::per_node::PerNode;
use crate::proposed::Proposed;
use crate::replica::Replica;
use crate::requests::Requests;
use crate::states::States;

/// Checks one run against all invariants.
///
/// Call [`observe`](Self::observe) for every event in order, and then [`finish`](Self::finish) to
/// get the verdict. See the [crate documentation](crate) for an example.
#[derive(Debug, Default)]
pub struct Judge {
    findings: Findings,
    replicas: PerNode<Replica>,
    configuration: Configuration,
    proposed: Proposed,
    config_safety: ConfigSafety,
    admin_answers: AdminAnswers,
    committed: Committed,
    commit_quorum: CommitQuorum,
    states: States,
    requests: Requests,
    read_quorum: ReadQuorum,
    election_safety: ElectionSafety,
    leader_completeness: LeaderCompleteness,
    log_matching: LogMatching,
    log_kept: LogKept,
    term_monotonic: TermMonotonic,
    commit_monotonic: CommitMonotonic,
    vote_kept: VoteKept,
    durability: Durability,
    note_order: NoteOrder,
    sut: Sut,
    /// Whether the run was stopped early, in which case the end-of-run checks are skipped.
    stopped: bool,
    /// `None` until the first call to `prune`.
    folded: Option<fold::Folded>,
}

impl Judge {
    /// Creates a checker for a cluster with the given initial members.
    #[must_use]
    pub fn new(founding: Founding) -> Judge {
        let configuration = Configuration::from(founding);
        let config_safety = ConfigSafety::new(configuration);
        Judge { configuration, config_safety, ..Judge::default() }
    }

    /// Processes the next event of the run, in amortized constant time.
    ///
    /// # Panics
    ///
    /// Panics if the event has a node ID greater than 63.
    #[inline(always)]
    pub fn observe(&mut self, event: &Event) {
        let seq = event.seq;
        match &event.kind {
            Kind::Note { node, note } => {
                self.note(NodeNote { seq, at: event.at, node: *node, note })
            }
            Kind::Send { message, summary } => {
                self.vote_kept.send(message.from, seq, summary);
                self.election_safety.send(message.from, summary);
            }
            Kind::Receive { message, .. } => self.read_quorum.receive(*message, event.cause),
            Kind::Request { node, id } => {
                self.requests.take(seq, *node, *id, self.election_safety.highest());
            }
            Kind::AdminInvoke { id, admin } => {
                let Judge { admin_answers, configuration, replicas, .. } = self;
                admin_answers.asked((seq, *id), admin, configuration, replicas);
            }
            Kind::AdminDone { id } => {
                self.admin_answers.answered(seq, *id, true, &mut self.findings);
            }
            Kind::AdminFailed { id, .. } => {
                self.admin_answers.answered(seq, *id, false, &mut self.findings);
            }
            Kind::Start { node, .. } => self.start(seq, *node),
            Kind::Crash { node, .. } => self.replicas[*node].stop(),
            Kind::Halt { node, reason, detail } => {
                self.replicas[*node].stop();
                self.sut.halted(seq, *node, *reason, detail, &mut self.findings);
            }
            Kind::DiskFault { node, what, .. } => {
                if *what == DiskFault::KeptOut {
                    self.replicas[*node].stop();
                }
                if takes_durable_data(*what) {
                    self.sut.damaged(*node);
                    self.log_kept.damaged(*node);
                }
            }
            Kind::Panic { node, panic } => {
                self.replicas[*node].stop();
                sut::panicked(seq, *node, panic, &mut self.findings);
            }
            Kind::Phase { name: Phase::FinalReads } => {
                self.durability.settled(seq);
                let members = self.configuration.members();
                convergence::compare(seq, members, &self.replicas, &mut self.findings);
            }
            Kind::Autopsy { node, found } => self.durability.observe(seq, *node, found),
            _ => {}
        }
        self.findings.place(event);
    }

    /// Returns the violations found so far, in order of discovery. Each signature appears at most
    /// once.
    #[must_use]
    pub fn violations(&self) -> &[Violation] {
        self.findings.found()
    }

    /// Returns the status of `node` as reconstructed from its Raft events.
    ///
    /// This should equal the status that the node itself returns whenever it has no effects
    /// pending. The state digest is 0 if the node has never reported one.
    ///
    /// # Panics
    ///
    /// Panics if `node` is greater than 63.
    #[must_use]
    pub fn view(&self, node: NodeId) -> View {
        self.replicas[node].view()
    }

    /// Returns the term and digest of the entry at `index` in the node's log, as reconstructed from
    /// its Raft events.
    ///
    /// # Panics
    ///
    /// Panics if `node` is greater than 63.
    #[must_use]
    pub fn entry(&self, node: NodeId, index: u64) -> Option<EntryMark> {
        let LogEntry { term, digest, .. } = self.replicas[node].log.entry(index)?;
        Some(EntryMark { term, digest })
    }

    /// Marks the run as stopped early. [`finish`](Self::finish) then skips the durability and
    /// exactly-once checks.
    pub fn stop(&mut self) {
        self.stopped = true;
    }

    /// Runs the end-of-run checks on `history` and returns the verdict. `limits` bounds the
    /// linearizability search.
    ///
    /// The verdict is:
    ///
    /// * `Fail` if there are any violations, ordered by when their evidence was complete.
    /// * `Unknown` if the search exceeded `limits`, or if no client operation succeeded, because
    ///   such a run proves nothing.
    /// * `Pass` otherwise.
    ///
    /// After [`prune`](Self::prune), a run that would have failed is `Unknown` instead.
    #[must_use]
    pub fn finish(mut self, history: &History, limits: Limits) -> Verdict {
        if !self.stopped {
            self.durability.finish(
                history,
                &self.configuration,
                &self.committed,
                &self.states,
                &mut self.findings,
            );
            lost_writes::find(history, &mut self.findings);
            exactly_once::find(history, &mut self.findings);
        }
        if self.has_folded() {
            return self.confirm(history, limits);
        }
        let clients_saw = explain(history, limits, &mut |_, _| true);
        if let Explained::No(proof) = &clients_saw {
            self.findings.add(proof.violation.clone());
        }
        let found = self.findings.into_sorted();
        if !found.is_empty() {
            return Verdict::Fail(found);
        }
        if let Explained::Unknown(reason) = clients_saw {
            return Verdict::Unknown(reason);
        }
        if !has_success(history) {
            return Verdict::Unknown("no client operation succeeded: nothing was checked".into());
        }
        Verdict::Pass
    }

    fn start(&mut self, seq: u64, node: NodeId) {
        self.replicas[node].start(seq);
        let never = self.election_safety.start(node, self.term_monotonic.durable(node));
        self.leader_completeness.start(node, never);
        self.term_monotonic.start(node);
        self.commit_monotonic.start(node);
        self.vote_kept.start(node);
        self.admin_answers.start(node);
        self.proposed.start(node);
    }
}

fn has_success(history: &History) -> bool {
    history.operations.iter().any(|operation| matches!(operation.outcome, Outcome::Ok { .. }))
}
