//! Configuration safety: neighbouring configurations cannot decide apart, and a node that
//! decides has a majority of each half of its configuration (*Raft §6; thesis §4.1-4.3*).
//!
//! * One index makes one configuration, on every node.
//! * A step adds or removes one voter; or it enters a joint configuration, which is left to the
//!   voters that it was entered for.
//! * A leader appends a change only when the one before is committed: one at a time.
//! * A leader has votes from a majority of the voters and, while joint, of the voters being
//!   left. Of commits the same is asked in [`super::commit_quorum`].
//!
//! A system may use a configuration when it is appended, as the paper does, or when it is
//! applied, as the `raft` crate does; what it notes is what it uses.
//!
//! Not done here: the rule that a leader must have committed an entry of its own term before it
//! appends a change (the correction of thesis §4.1). Only systems that use a configuration
//! when it is appended need it.

use std::collections::BTreeMap;

use squall_system::{EntryKind, NodeId, NodeSet, Note, Role};

use crate::configuration::Configuration;
use crate::findings::{Findings, NodeNote};
use crate::replica::Replica;

invariant! {
    /// one change of members at a time, and a majority of each half elects (thesis, chapter 4)
    "config-safety" needs Change {
        /// two nodes hold different members as of the same index
        Diverged = "diverged",
        /// a node went back to an earlier configuration
        OutOfOrder = "out-of-order",
        /// one change replaced more than one voter
        Jumped = "jumped",
        /// a joint change began at other members than there were
        JointFromElsewhere = "joint-from-elsewhere",
        /// a joint change ended at other members than it began with
        LeftToElsewhere = "left-to-elsewhere",
        /// a joint change began during another one
        JointFromJoint = "joint-from-joint",
        /// a change was appended while another one was not yet committed
        TwoAtOnce = "two-at-once",
        /// a node led without a majority of votes of each half
        ElectedWithoutQuorum = "elected-without-quorum",
    }
}

/// Remembers every configuration, and every vote.
#[derive(Debug, Default)]
pub(crate) struct ConfigSafety {
    /// Every configuration that was in force, by its index, with the node that reported it first
    /// and the event; the founding one needs no report.
    known: BTreeMap<u64, (Configuration, Option<(NodeId, u64)>)>,
    /// The votes for a candidate in a term: the nodes and the events.
    votes: BTreeMap<(u64, NodeId), Vec<(NodeId, u64)>>,
}

impl ConfigSafety {
    /// Knows the founding configuration.
    pub(crate) fn new(founding: Configuration) -> Self {
        ConfigSafety { known: [(founding.index, (founding, None))].into(), votes: BTreeMap::new() }
    }

    /// Takes in a note; `replica` already has.
    pub(crate) fn observe(
        &mut self,
        event: NodeNote<'_>,
        replica: &Replica,
        findings: &mut Findings,
    ) {
        match *event.note {
            Note::Append { index, term, kind: EntryKind::Conf, .. } if index > replica.commit => {
                let leads = replica.role == Role::Leader && replica.term == term;
                one_at_a_time(event, (index, leads), replica, findings);
            }
            Note::Vote { term, candidate } => {
                self.votes.entry((term, candidate)).or_default().push((event.node, event.seq));
            }
            Note::Role { role: Role::Leader, term, .. } => {
                self.elected(event, term, replica, findings);
            }
            Note::Conf { index, voters, outgoing, learners } => {
                self.entered(event, Configuration { index, voters, outgoing, learners }, findings);
            }
            _ => {}
        }
    }

    /// A node is in a configuration.
    fn entered(&mut self, event: NodeNote<'_>, new: Configuration, findings: &mut Findings) {
        let new_event = (event.node, event.seq);
        if let Some((old, first)) = self.known.get_mut(&new.index) {
            if *old == new {
                first.get_or_insert(new_event);
            } else {
                let place = first.map_or("at first".to_owned(), |(node, _)| format!("on n{node}"));
                let message =
                    format!("index {} made {old} {place} and {new} on n{}", new.index, event.node);
                let proof: Vec<_> = first.iter().copied().chain([new_event]).collect();
                findings.report(Kind::Diverged, &proof, message);
            }
            return;
        }
        let last = self.known.last_key_value().expect("the founding one is known");
        let (_, (old, first)) = last;
        let wrong = if new.index < old.index { Some(Kind::OutOfOrder) } else { misstep(old, &new) };
        if let Some(kind) = wrong {
            let message = format!(
                "n{} went to {} at {}, and the one before is {} at {}",
                event.node, new, new.index, old, old.index
            );
            let proof: Vec<_> = first.iter().copied().chain([new_event]).collect();
            findings.report(kind, &proof, message);
        }
        self.known.insert(new.index, (new, Some(new_event)));
    }

    /// A node leads. Checks the votes that elected it.
    fn elected(&self, event: NodeNote<'_>, term: u64, replica: &Replica, findings: &mut Findings) {
        let Some(configuration) = &replica.configuration else { return };
        let given = self.votes.get(&(term, event.node)).map_or(&[][..], Vec::as_slice);
        let votes: NodeSet = given.iter().map(|(node, _)| *node).collect();
        // A system that reports no votes at all cannot be judged by them.
        if !self.votes.is_empty() && !configuration.has_quorum(votes) {
            let message = format!(
                "n{} leads term {term} by the votes of {votes} in {configuration}",
                event.node
            );
            let own = [replica.since.configuration, event.seq].map(|seq| (event.node, seq));
            findings.report(Kind::ElectedWithoutQuorum, &[given, &own].concat(), message);
        }
    }
}

/// A change joins a log: a leader's own must be the only one under way.
fn one_at_a_time(
    event: NodeNote<'_>,
    (index, leads): (u64, bool),
    replica: &Replica,
    findings: &mut Findings,
) {
    let first = replica.log.first_change_after(replica.commit).filter(|_| leads);
    let Some((other, seq)) = first.filter(|(other, _)| *other < index) else { return };
    let message = format!(
        "n{} appended a change at {index} while the one at {other} was not committed",
        event.node
    );
    let proof = [replica.since.role, seq, event.seq].map(|seq| (event.node, seq));
    findings.report(Kind::TwoAtOnce, &proof, message);
}

/// What is wrong with a step between two configurations, if anything.
fn misstep(old: &Configuration, new: &Configuration) -> Option<Kind> {
    let differ = old.voters.difference(new.voters).union(new.voters.difference(old.voters));
    match (old.outgoing.is_empty(), new.outgoing.is_empty()) {
        (true, true) => (differ.len() > 1).then_some(Kind::Jumped),
        (true, false) => (new.outgoing != old.voters).then_some(Kind::JointFromElsewhere),
        (false, true) => (!differ.is_empty()).then_some(Kind::LeftToElsewhere),
        (false, false) => Some(Kind::JointFromJoint),
    }
}
