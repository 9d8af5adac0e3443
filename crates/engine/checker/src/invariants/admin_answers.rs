//! What a cluster answers to an administrator is true (*Raft §6; thesis §3.10, §4.3*).
//!
//! * A change of members that is called done was in force, and no longer as a joint
//!   configuration, at some time between the question and the answer. It may have been so before:
//!   then there was nothing to do. An earlier attempt, or another client, may have made it.
//! * A transfer of leadership that is called done made its target a leader, in a term after that
//!   of the leader that was asked; or the target led already. The same is asked when the node that
//!   began the transfer reports its end.
//!
//! Only what was answered as done is judged, and a system that reports neither configurations
//! nor leaders cannot be.
//!
//! Not done here: that the change lasts, which no node promised, and that it was made as it was
//! asked for, which [`super::config_safety`] judges where it matters.

use squall_history::OpId;
use squall_system::{Admin, ConfChange, NodeId, Note, Role};

use crate::configuration::Configuration;
use crate::findings::{Findings, NodeNote};
use crate::per_node::PerNode;
use crate::replica::Replica;

invariant! {
    /// a change or transfer called done was made (thesis, 3.10 and 4.3)
    "admin-answers" needs AdminDone {
        /// a transfer was called done, and the leadership had not moved
        NotMoved = "not-moved",
        /// a change was called done, and the members had not changed
        NotInForce = "not-in-force",
        /// a change was called done, and the configuration was still joint
        StillJoint = "still-joint",
    }
}

/// A question that waits for its answer.
#[derive(Debug)]
struct AdminRequest {
    id: OpId,
    /// The event that asked.
    seq: u64,
    wish: Goal,
}

/// What is asked for, and how far it has come.
#[derive(Debug)]
enum Goal {
    Change {
        changes: Vec<ConfChange>,
        /// The highest index that had made a configuration by then: a report of it, or of
        /// an older one, is not new.
        base: u64,
        /// Whether it was in force.
        met: bool,
        /// The node that entered a joint configuration last, and the event.
        joint: Option<(NodeId, u64)>,
    },
    Transfer {
        to: NodeId,
        /// The lowest term in which such a transfer began.
        term: Option<u64>,
        /// Whether the target led when asked, or became a leader later.
        led: bool,
    },
}

/// Remembers open requests, leaders, and transfers under way.
#[derive(Debug, Default)]
pub(crate) struct AdminAnswers {
    /// Few at any time.
    open: Vec<AdminRequest>,
    /// The highest term that each node led.
    led: PerNode<u64>,
    /// The term of the transfer that each node began, and the event that reported it.
    begun: PerNode<Option<(u64, u64)>>,
    /// Whether any node ever reported a configuration, and a leader.
    tells_configuration: bool,
    tells_leader: bool,
}

impl AdminAnswers {
    /// A node starts: it knows of no transfer.
    pub(crate) fn start(&mut self, node: NodeId) {
        self.begun[node] = None;
    }

    /// Something is asked for, while `configuration` is the newest.
    pub(crate) fn asked(
        &mut self,
        (seq, id): (u64, OpId),
        admin: &Admin,
        configuration: &Configuration,
        replicas: &PerNode<Replica>,
    ) {
        let wish = match admin {
            Admin::Reconfigure { changes, .. } => Goal::Change {
                changes: changes.clone(),
                base: configuration.index,
                met: meets(configuration, changes),
                joint: None,
            },
            Admin::Transfer { to } => {
                let target = &replicas[*to];
                let led = target.live && target.role == Role::Leader;
                Goal::Transfer { to: *to, term: None, led }
            }
        };
        self.open.push(AdminRequest { id, seq, wish });
    }

    /// That is over; `done` if it is answered as done.
    pub(crate) fn answered(&mut self, seq: u64, id: OpId, done: bool, findings: &mut Findings) {
        let Some(place) = self.open.iter().position(|open| open.id == id) else { return };
        let open = self.open.swap_remove(place);
        if !done {
            return;
        }
        match open.wish {
            Goal::Change { met: false, joint, .. } if self.tells_configuration => {
                change_not_made(&open, joint, seq, findings);
            }
            Goal::Transfer { to, term, led: false } if self.tells_leader => {
                let best = self.led[to];
                if term.is_none_or(|term| best <= term) {
                    let message =
                        format!("a transfer to n{to} was answered as done: {}", led(to, best));
                    let proof = [(to, open.seq), (0, seq)];
                    findings.report_of(id, Kind::NotMoved, &proof, message);
                }
            }
            _ => {}
        }
    }

    /// Takes in a note; `replica` already has.
    pub(crate) fn observe(
        &mut self,
        event: NodeNote<'_>,
        replica: &Replica,
        findings: &mut Findings,
    ) {
        match *event.note {
            Note::Conf { index, voters, outgoing, learners } => {
                self.tells_configuration = true;
                self.entered(event, &Configuration { index, voters, outgoing, learners });
            }
            Note::Role { role: Role::Leader, term, .. } => self.leads(event.node, term),
            Note::Transfer { to } => self.begins(event, to, replica.term),
            Note::TransferEnded { to, moved } => {
                let begun = self.begun[event.node].take();
                if let (true, Some(begun)) = (moved, begun) {
                    self.moved(event, to, begun, findings);
                }
            }
            _ => {}
        }
    }

    fn entered(&mut self, event: NodeNote<'_>, new: &Configuration) {
        for open in &mut self.open {
            let Goal::Change { changes, base, met, joint } = &mut open.wish else { continue };
            if new.index > *base {
                *met |= meets(new, changes);
                if !new.outgoing.is_empty() {
                    *joint = Some((event.node, event.seq));
                }
            }
        }
    }

    fn leads(&mut self, node: NodeId, term: u64) {
        self.tells_leader = true;
        let best = &mut self.led[node];
        *best = term.max(*best);
        for open in &mut self.open {
            if let Goal::Transfer { to, led, .. } = &mut open.wish {
                *led |= *to == node;
            }
        }
    }

    fn begins(&mut self, event: NodeNote<'_>, target: NodeId, now: u64) {
        self.begun[event.node] = Some((now, event.seq));
        for open in &mut self.open {
            if let Goal::Transfer { to, term, .. } = &mut open.wish
                && *to == target
            {
                *term = Some(term.map_or(now, |term| term.min(now)));
            }
        }
    }

    /// A node says that the transfer it began has moved the leadership.
    fn moved(
        &self,
        event: NodeNote<'_>,
        to: NodeId,
        (term, seq): (u64, u64),
        findings: &mut Findings,
    ) {
        let best = self.led[to];
        if self.tells_leader && best <= term {
            let message = format!(
                "n{}, the leader of term {term}, says that it handed over to n{to}: {}",
                event.node,
                led(to, best)
            );
            findings.report(
                Kind::NotMoved,
                &[(event.node, seq), (to, event.seq), (event.node, event.seq)],
                message,
            );
        }
    }
}

fn change_not_made(
    open: &AdminRequest,
    joint: Option<(NodeId, u64)>,
    seq: u64,
    findings: &mut Findings,
) {
    let asked = (0, open.seq);
    if let Some(joint) = joint {
        let message = format!(
            "a change was answered as done: n{} was in a joint configuration, and no node had left it",
            joint.0
        );
        findings.report_of(open.id, Kind::StillJoint, &[asked, joint, (0, seq)], message);
    } else {
        let message = "a change was answered as done: no node was in such a configuration";
        findings.report_of(open.id, Kind::NotInForce, &[asked, (0, seq)], message.into());
    }
}

/// The highest term that a node led, in words.
fn led(node: NodeId, term: u64) -> String {
    if term == 0 {
        format!("n{node} never led")
    } else {
        format!("n{node} led term {term} and none after it")
    }
}

/// Whether a configuration is what `changes` lead to, and on the way to nowhere else.
fn meets(configuration: &Configuration, changes: &[ConfChange]) -> bool {
    let Configuration { voters, outgoing, learners, .. } = configuration;
    outgoing.is_empty()
        && changes.iter().all(|change| match *change {
            ConfChange::AddVoter(id) => voters.contains(id),
            ConfChange::AddLearner(id) => learners.contains(id),
            ConfChange::Remove(id) => !voters.contains(id) && !learners.contains(id),
        })
}
