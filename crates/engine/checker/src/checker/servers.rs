//! The facts that only a run of servers has.
//!
//! A server's events are checked like a library's, but less is known about their circumstances:
//!
//! * It recovers through the page cache, so a recovered term or vote need not be durable yet.
//! * Its process may start again while its machine stays up, as after a failed attempt to join. A
//!   process may also create its Raft node again.
//! * It may be restarted on a wiped or damaged disk, where a library must refuse to start.
//!
//! An application in process that has an observer reports the same events, but has no operator.

use std::hint::cold_path;

use squall_history::Outcome;
use squall_history::linearizability::AnomalyKind;
use squall_system::{Nanos, NodeId, NodeSet, RaftEvent};
use squall_trace::text::format_time;
use squall_trace::{Event, EventKind, Exemption, Violation};

use super::{Checker, Release};
use crate::advice;
use crate::configuration::Configuration;
use crate::invariants::member_agreement::Statement;

/// The identities and the processes of the servers.
#[derive(Debug, Default)]
pub(super) struct Servers {
    /// The latest response to a server's request `members`.
    pub(super) listed_members: Option<Statement>,
    /// The nodes that have declared that their next role continues a leadership from before a restart.
    pub(super) resuming: NodeSet,
    /// The servers that have been forced to be the only member, and have not worked since.
    pub(super) forcing: NodeSet,
    /// Each ID that a server has stated as its own, with the time and its node.
    own_ids: Vec<(Nanos, NodeId, String)>,
    /// The members of every configuration that has been reported.
    named_members: NodeSet,
    /// The nodes that have reported `recovered` since their server's latest launch.
    recovered: NodeSet,
    /// The first time that a server has reported `recovered` again without a launch, and its node.
    raft_restart: Option<(Nanos, NodeId)>,
    /// The servers that have stated an ID since they got their disk.
    identified: NodeSet,
}

impl Checker {
    /// Adds the facts about servers that a reader needs to the message of a violation.
    pub fn add_server_context(&self, violation: &mut Violation) {
        if self.contract.has_operator && violation.is(AnomalyKind::StaleRead) {
            violation.add_clause(advice::STALE_READS);
        }

        // The events of a second group that starts late look like those of a restarted node.
        if let Some((at, node)) = self.servers.raft_restart.filter(|(at, _)| *at <= violation.at) {
            violation.add_clause(&format!(
                "; n{node} reported `recovered` again at {}, which counts as a restart of its Raft \
                 node (if that was a second group, see guide/several-groups.md in the book)",
                format_time(at)
            ));
        }

        // The servers' logs use their own IDs.
        let mut names = Vec::new();
        for node in &violation.nodes {
            let stated = self.servers.own_ids.iter().rev();
            let mut stated = stated.filter(|(at, by, _)| by == node && *at <= violation.at);
            let Some((.., id)) = stated.next() else { continue };
            names.push(match stated.next() {
                Some((.., earlier)) => format!("n{node} has the ID {id} (formerly {earlier})"),
                None => format!("n{node} has the ID {id}"),
            });
        }
        for node in self.servers.named_members.iter() {
            let name = format!("n{node}");
            if violation.message.split(|c: char| !c.is_alphanumeric()).any(|word| word == name)
                && self.replicas[node].since.durable.is_none()
            {
                names.push(format!("{name} stands for a member that had not started"));
            }
        }
        if !names.is_empty() {
            violation.add_clause(&format!(" [{}]", names.join(", ")));
        }
    }

    /// Follows the formation of the cluster, the processes that the operator starts, and the events
    /// that only observers report.
    #[inline(always)]
    pub(super) fn observe_server(&mut self, event: &Event) {
        if !self.contract.has_operator && !self.contract.is_black_box {
            return;
        }

        cold_path();

        if self.contract.has_operator {
            self.formation.observe(event);
            self.replicated.observe(event);
        }

        match event.kind {
            EventKind::Formed {} if self.membership().voters.len() > 1 => {
                self.election_safety.reveal_leaders();
            }
            EventKind::Start { node, .. } | EventKind::Launch { node, .. } => {
                self.servers.recovered.remove(node);
            }
            EventKind::Ready { node } => self.servers.forcing.remove(node),
            EventKind::Replace { node } => self.servers.identified.remove(node),
            EventKind::Members { node, members } => {
                let configuration = Configuration { voters: members, ..Configuration::default() };
                self.servers.listed_members =
                    Some(Statement { node, seq: event.seq, configuration, has_roles: false });
            }
            EventKind::Return { node, ref outcome, .. }
                if matches!(**outcome, Outcome::Ok { .. }) =>
            {
                self.servers.forcing.remove(node);
            }
            EventKind::Exempt { ref applied } if applied.exemption == Exemption::ResumedLeader => {
                self.servers.resuming = self.servers.resuming.union(applied.nodes);
            }
            EventKind::Raft {
                raft_event: RaftEvent::Conf { voters, outgoing, learners, .. },
                ..
            } => {
                self.servers.named_members =
                    self.servers.named_members.union(voters).union(outgoing).union(learners);
            }
            EventKind::Raft { node, raft_event: RaftEvent::Recovered { .. } } => {
                self.observe_server_recovery(event, node);
            }
            _ => {}
        }
    }

    /// Records the ID that a server has stated, which differs from its previous one.
    ///
    /// A server that is not a member may discard its state and come back under a new ID. It is then
    /// another member, which has promised nothing. A current member has no right to do that.
    pub(super) fn observe_own_id(&mut self, at: Nanos, node: NodeId, id: &str) {
        if self.roster.is_outside(node) && self.servers.identified.contains(node) {
            let detail = format!("n{node} was not a member, and took the new ID {id}");
            self.release(node, Release::Removal(detail));
        }

        self.servers.identified.insert(node);
        self.servers.own_ids.push((at, node, id.to_owned()));
    }

    /// Treats a second recovery as a restart, whether or not the server has a new process.
    fn observe_server_recovery(&mut self, event: &Event, node: NodeId) {
        if self.replicas[node].recovered {
            self.spec.start(node, event);
            self.start_process(event.seq, node);
        }

        if self.servers.recovered.contains(node) {
            self.servers.raft_restart.get_or_insert((event.at, node));
        }
        self.servers.recovered.insert(node);
    }
}
