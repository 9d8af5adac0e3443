//! Why did nothing happen any more? What each node waits for, and why it never comes.

use squall_history::line::{parse_op_id, parse_tagged};
use squall_history::{OpId, Violation};
use squall_system::{HaltReason, MessageKind, NodeId, NodeSet, RaftEvent, Role};
use squall_trace::{Event, EventKind};

use super::past::TraceIndex;
use super::reason::{Explanation, Reason};
use super::refused::refused;
use super::scene::ClusterState;

/// Explains a standstill that was found at an event.
pub(crate) fn standstill(
    past: &TraceIndex<'_>,
    found: &Event,
    violation: &Violation,
) -> Option<Explanation> {
    let scene = ClusterState::of(past, found);
    let named: Vec<NodeId> = named(violation);
    match &*violation.kind {
        "no-answer" => scene.unanswered(violation, &named),
        "backlog" => scene.backlog(*named.first()?),
        _ => scene
            .blocked()
            .or_else(|| scene.silent())
            .or_else(|| named.iter().find_map(|node| scene.down(*node)))
            .or_else(|| scene.deserted())
            .or_else(|| scene.joint())
            .or_else(|| scene.unheard())
            .or_else(|| scene.behind(&named)),
    }
}

/// The nodes that a violation is about: those that it lists, or else those that its sentence names.
fn named(violation: &Violation) -> Vec<NodeId> {
    if !violation.nodes.is_empty() {
        return violation.nodes.clone();
    }
    let words = violation.message.split(|c: char| !c.is_ascii_alphanumeric());
    words.filter_map(|word| parse_tagged(word, 'n')).collect()
}

impl ClusterState<'_, '_> {
    /// A node that sends what it has decided only when a client's request arrives.
    fn blocked(&self) -> Option<Explanation> {
        let running = self.states.iter().filter(|(_, state)| state.up);
        let mut blocked = running.filter(|(node, _)| {
            let own = self.own_messages(*node).take(12);
            let causes: Vec<bool> = own
                .map(|event| {
                    let cause = self.past.event(event.cause);
                    cause.is_some_and(|cause| matches!(cause.kind, EventKind::Attempt { .. }))
                })
                .collect();
            causes.len() >= 4 && causes.iter().all(|by_client| *by_client)
        });
        let (node, _) = *blocked.next()?;
        let role = self.past.role(node, self.seq);
        let sent = self.own_messages(node).next()?;
        let decided = self.past.at_node(node, 0..self.seq).rev().find(|event| {
            matches!(
                event.kind,
                EventKind::Note { note: RaftEvent::Role { .. } | RaftEvent::Vote { .. }, .. }
            )
        });
        let sentence = format!(
            "n{node} ({role}) sends messages only when a client request arrives, so its votes, \
             responses and heartbeats are delayed until then."
        );
        let reasons = [
            decided.map(Reason::of),
            Some(Reason::absent(
                format!("n{node}"),
                "no message sent until the next client request",
            )),
            Some(Reason::of(sent).because(self.past.event(sent.cause).map(Reason::of))),
        ];
        Some(Explanation::new(sentence, reasons.into_iter().flatten().collect()))
    }

    /// Candidates that ask no node for a vote, although no node leads.
    fn silent(&self) -> Option<Explanation> {
        let running = || self.states.iter().filter(|(_, state)| state.up).map(|(node, _)| *node);
        let speaks =
            |node| self.own_messages(node).next().is_some_and(|sent| sent.seq >= self.from);
        if self.leader().is_some() || running().any(speaks) {
            return None;
        }
        let began = |node| {
            let is_candidate = |event: &&Event| {
                let EventKind::Note { note: RaftEvent::Role { role, .. }, .. } = &event.kind else {
                    return false;
                };
                matches!(role, Role::PreCandidate | Role::Candidate)
            };
            let event = self.past.at_node(node, 0..self.seq).rev().find(is_candidate)?;
            Some((node, event))
        };
        let elections: Vec<(NodeId, &Event)> = running().filter_map(began).collect();
        let (node, _) = *elections.first()?;
        let sentence = format!(
            "n{node} started an election but has not sent any message since. Neither has any \
             other running node, so no votes are requested."
        );
        let absent = Reason::absent(format!("n{node}"), "no vote request is sent afterwards");
        let reasons = elections.iter().map(|(_, event)| Reason::of(event)).chain([absent]);
        Some(Explanation::new(sentence, reasons.collect()))
    }

    /// A node that does not run: why not?
    fn down(&self, node: NodeId) -> Option<Explanation> {
        let state = self.state(node).filter(|state| !state.up)?;
        let halt = self.past.end(node, self.seq)?;
        let EventKind::Halt { reason, detail, .. } = &halt.kind else {
            return None;
        };
        if *reason != HaltReason::Removed {
            let mut why = refused(self.past, node, halt, detail);
            why.reasons.insert(0, Reason::of(halt));
            return Some(why);
        }
        let (leader, _) = self.leader()?;
        let members = self.past.members(leader, self.seq)?;
        let all = members.voters.union(members.outgoing).union(members.learners);
        if node > NodeSet::MAX || !all.contains(node) {
            return None;
        }
        let sentence = format!(
            "n{node} halts on every start because its log still ends with the entry that removed \
             it. It was added back at index {}, but it halts before the leader can replicate that \
             entry.",
            members.index
        );
        let starts = state.incarnation;
        let reasons = vec![
            Reason::of(halt).and_others(usize::try_from(starts).unwrap_or_default()),
            Reason::absent(format!("n{node}"), "no entry after its removal is replicated to it"),
            Reason::of(members.event),
        ];
        Some(Explanation::new(sentence, reasons))
    }

    /// A leader that takes more than it can commit.
    fn backlog(&self, node: NodeId) -> Option<Explanation> {
        let state = self.state(node)?;
        let waiting =
            self.last_index(node).checked_sub(state.commit).filter(|waiting| *waiting > 0)?;
        let notes = || self.past.notes(node, 0..self.seq).rev();
        let commit = notes().find(|(_, note)| matches!(note, RaftEvent::Commit { .. }));
        let last = notes().find(|(_, note)| matches!(note, RaftEvent::Append { .. }))?;
        let sentence = format!(
            "Leader n{node} has {waiting} uncommitted entries, starting at index {}, and keeps \
             accepting requests without applying backpressure.",
            state.commit + 1
        );
        let others = usize::try_from(waiting - 1).unwrap_or_default();
        let reasons = [
            Some(Reason::absent(format!("n{node}"), "no request is rejected because of overload")),
            Some(Reason::of(last.0).and_others(others)),
            commit.map(|(event, _)| Reason::of(event)),
        ];
        Some(Explanation::new(sentence, reasons.into_iter().flatten().collect()))
    }

    /// A request that a node took and never answered.
    fn unanswered(&self, violation: &Violation, named: &[NodeId]) -> Option<Explanation> {
        let node = *named.first()?;
        let words = violation.message.split(' ');
        let op: OpId =
            violation.ops.first().copied().or_else(|| words.into_iter().find_map(parse_op_id))?;
        let taken = self
            .past
            .at_node(node, 0..self.seq)
            .find(|event| matches!(event.kind, EventKind::Request { id, .. } if id == op))?;
        let question =
            self.past.at_node(node, taken.seq..self.seq).find_map(|event| match &event.kind {
                EventKind::Send { message, summary }
                    if summary.kind == MessageKind::ReadIndex && event.cause == taken.cause =>
                {
                    Some((event, *message))
                }
                _ => None,
            });
        let role = self.past.role(node, taken.seq);
        let who = format!("n{node}");
        let mut reasons = vec![Reason::absent(
            &*who,
            format!("no response to op {op}, and no retry of the ReadIndex request"),
        )];
        let sentence = match question {
            Some((event, message)) => {
                let fate = self.past.fate(message);
                reasons.extend(fate.map(Reason::of));
                reasons.push(Reason::of(event));
                format!(
                    "n{node} sent n{} a single ReadIndex request for op {op}. {} n{node} never \
                     retried, so the read waits forever.",
                    message.to,
                    match fate.map(|event| &event.kind) {
                        Some(EventKind::Drop { .. }) => "The request was dropped.",
                        _ => "No response arrived.",
                    }
                )
            }
            None => format!(
                "n{node} ({role}) received op {op} while it knew of no leader that could confirm \
                 the read. It never contacted one later, so the read waits forever."
            ),
        };
        reasons.push(Reason::of(taken));
        Some(Explanation::new(sentence, reasons))
    }
}
