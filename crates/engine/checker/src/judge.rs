//! One watcher over a run: hands each event to the invariants and gathers what they find.
//!
//! * Messages return at once: the check that costs most is the one that is made most often.
//! * Invariants that need the state before a note are asked before the note is folded into
//!   the node's [`Replica`], the others after that.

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

/// Judges one run: [`Judge::observe`] every event, then [`Judge::finish`].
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
    /// Whether the run was ended before its end.
    stopped: bool,
    /// `None` as long as it keeps everything.
    folded: Option<fold::Folded>,
}

impl Judge {
    /// A judge that has seen nothing.
    #[must_use]
    pub fn new(founding: Founding) -> Judge {
        let configuration = Configuration::from(founding);
        let config_safety = ConfigSafety::new(configuration);
        Judge { configuration, config_safety, ..Judge::default() }
    }

    /// Takes in one event. Constant amortised cost.
    ///
    /// # Panics
    ///
    /// If a node's id is above 63.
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

    /// What was found so far, in the order of discovery. Each kind of each check is in it at
    /// most once.
    #[must_use]
    pub fn violations(&self) -> &[Violation] {
        self.findings.found()
    }

    /// A node's view of itself, as far as its notes report it: the judge's picture of it, in
    /// memory. It is the node's own view whenever none of its effects is under way. The hash of
    /// its state is 0 if it never reported one.
    ///
    /// # Panics
    ///
    /// If the node's id is above 63.
    #[must_use]
    pub fn view(&self, node: NodeId) -> View {
        self.replicas[node].view()
    }

    /// The entry at `index` of a node's log, as its notes report it.
    ///
    /// # Panics
    ///
    /// If the node's id is above 63.
    #[must_use]
    pub fn entry(&self, node: NodeId, index: u64) -> Option<EntryMark> {
        let LogEntry { term, digest, .. } = self.replicas[node].log.entry(index)?;
        Some(EntryMark { term, digest })
    }

    /// The run was stopped early: promises about its end are not checked.
    pub fn stop(&mut self) {
        self.stopped = true;
    }

    /// The judgement: of the invariants, of durability, and of the clients' history, for which no
    /// more is spent than `limits` allows.
    ///
    /// * `Fail` holds all violations, the one with the earliest proof first.
    /// * `Unknown` if the budget was spent, or if no operation of a client succeeded: a run in
    ///   which nothing was promised has not kept a promise.
    /// * After [`Judge::fold`], `Unknown` for everything but a pass.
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
