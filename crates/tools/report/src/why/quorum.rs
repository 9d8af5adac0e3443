//! Why does no majority decide anything, although enough nodes run?

use squall_system::{EntryKind, HaltReason, MessageKind, NodeId, NodeSet, RaftEvent, Role};
use squall_trace::{Event, EventKind};

use super::loss;
use super::past::{self, Members, nodes};
use super::reason::{Explanation, Reason};
use super::scene::ClusterState;

impl ClusterState<'_, '_> {
    /// A node left the cluster and stopped before the others could go on without it.
    pub(super) fn deserted(&self) -> Option<Explanation> {
        if self.leader().is_some() {
            return None;
        }
        let gone = |node: NodeId| {
            self.past.at_node(node, 0..self.seq).find(|event| {
                matches!(event.kind, EventKind::Halt { reason: HaltReason::Removed, .. })
            })
        };
        let last = self.past.leader(self.seq)?;
        let (node, _, _) = last;
        let halt = gone(node)?;
        let left = self.past.notes(node, 0..halt.seq).rev().find_map(past::members)?;
        let voters = left.voters;
        let (voter, state) = voters
            .iter()
            .find_map(|voter| Some((voter, self.state(voter).filter(|state| state.up)?)))?;
        if state.role == Role::Learner {
            return Some(self.unaware(halt, left, (node, voter)));
        }
        if state.commit >= left.index {
            return None;
        }
        let sentence = format!(
            "Leader n{node} was removed by entry {} and halted immediately. n{voter} never \
             learned that entry {} was committed (its commit index is {}), so it still needs the \
             vote of n{node} to elect a leader.",
            left.index, left.index, state.commit
        );
        let last_sent = self.sent(node, voter).next().map(|(event, _)| Reason::of(event));
        let absent = format!("no message to n{voter} with commit index {}", left.index);
        let own = self.past.members(voter, self.seq).map(|members| Reason::of(members.event));
        let reasons = [
            own,
            Some(Reason::of(halt)),
            Some(Reason::absent(format!("n{node}"), absent)),
            Some(Reason::of(left.event)),
            last_sent,
        ];
        Some(Explanation::new(sentence, reasons.into_iter().flatten().collect()))
    }

    /// The only voter that is left does not know that it is one.
    fn unaware(
        &self,
        halt: &Event,
        left: Members<'_>,
        (gone, voter): (NodeId, NodeId),
    ) -> Explanation {
        let sentence = format!(
            "Leader n{gone} was removed by entry {} and halted. That configuration has n{voter} \
             as a voter, but n{voter} still considers itself a learner and never starts an \
             election.",
            left.index
        );
        let own = self.past.members(voter, self.seq).map(|members| Reason::of(members.event));
        let absent = format!("no configuration with n{voter} as a voter");
        let reasons = [
            own,
            Some(Reason::of(halt)),
            Some(Reason::absent(format!("n{voter}"), absent)),
            Some(Reason::of(left.event)),
        ];
        Explanation::new(sentence, reasons.into_iter().flatten().collect())
    }

    /// A joint configuration that is never left.
    pub(super) fn joint(&self) -> Option<Explanation> {
        let (leader, state) = self.leader()?;
        let members = self.past.members(leader, self.seq)?;
        let since = self.past.event(self.from)?;
        if members.outgoing.is_empty() || members.event.at > since.at {
            return None;
        }
        let ends: Vec<&Event> = self
            .past
            .notes(leader, members.event.seq..self.seq)
            .filter(|(_, note)| {
                matches!(note, RaftEvent::Append { kind: EntryKind::Conf, index, .. }
                    if *index <= state.commit)
            })
            .map(|(event, _)| event)
            .collect();
        let last = ends.last()?;
        let sentence = format!(
            "The cluster has been in a joint configuration since index {} (voters {}, outgoing \
             {}). {} entries that should have ended it were committed, but none took effect.",
            members.index,
            members.voters,
            members.outgoing,
            ends.len()
        );
        let reasons = vec![
            Reason::absent(format!("n{leader}"), "no new configuration after that entry"),
            Reason::of(last).and_others(ends.len() - 1),
            Reason::of(members.event),
        ];
        Some(Explanation::new(sentence, reasons))
    }

    /// Voters in a later term that do not answer the leader.
    pub(super) fn unheard(&self) -> Option<Explanation> {
        let (leader, state) = self.leader()?;
        let members = self.past.members(leader, self.seq)?;
        let voters = members.voters;
        let later: Vec<NodeId> = self
            .states
            .iter()
            .filter(|(_, other)| other.up && other.term > state.term)
            .map(|(node, _)| *node)
            .collect();
        if let Some(&first) = later.first() {
            let sentence = format!(
                "n{leader} is leader in term {}, but {} moved on to term {}. Messages from the \
                 older term are dropped without a response, so n{leader} never learns that it \
                 must step down.",
                state.term,
                nodes(later.iter().copied()),
                self.state(first)?.term
            );
            let raised = self
                .past
                .notes(first, 0..self.seq)
                .rev()
                .find(|(_, note)| matches!(note, RaftEvent::Role { .. }));
            let ignored = self.sent(leader, first).next();
            let reasons = [
                ignored.map(|(event, _)| Reason::of(event)),
                Some(Reason::absent(format!("n{first}"), format!("no response to n{leader}"))),
                raised.map(|(event, _)| Reason::of(event)),
            ];
            return Some(Explanation::new(sentence, reasons.into_iter().flatten().collect()));
        }
        let answered = |voter: &NodeId| {
            let kinds = [MessageKind::HeartbeatResponse, MessageKind::AppendResponse];
            kinds.into_iter().any(|kind| {
                self.past.received(leader, kind, self.from..self.seq).any(|m| m.from == *voter)
            })
        };
        let silent: NodeSet =
            voters.iter().filter(|voter| *voter != leader && !answered(voter)).collect();
        if voters.has_majority_in(voters.difference(silent)) {
            return None;
        }
        let voter = silent.iter().next()?;
        let lost = self.past.at_node(voter, self.from..self.seq).rev().find(
            |event| matches!(&event.kind, EventKind::Drop { message, .. } if message.to == leader),
        );
        let sentence = format!(
            "n{leader} is leader in term {} but cannot reach a quorum, because no messages from \
             {} arrive. It does not step down, and its heartbeats prevent the other nodes from \
             electing a new leader.",
            state.term,
            nodes(silent.iter()),
        );
        let beat = self.sent(leader, voter).next().map(|(event, _)| Reason::of(event));
        let reasons = [
            beat,
            Some(Reason::absent(
                format!("n{leader}"),
                "does not step down after losing its quorum",
            )),
            lost.map(|event| Reason::of(event).because(loss::cause_of(self.past, event))),
        ];
        Some(Explanation::new(sentence, reasons.into_iter().flatten().collect()))
    }
}
