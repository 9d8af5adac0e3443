//! Why does a node not catch up with its leader?

use squall_system::{MessageKind, NodeId, NodeSet, RaftEvent};
use squall_trace::{Event, EventKind};

use super::reason::{Explanation, Reason};
use super::scene::ClusterState;

impl ClusterState<'_, '_> {
    /// A node that lacks entries, and a leader that does not send them, or in vain.
    pub(super) fn behind(&self, named: &[NodeId]) -> Option<Explanation> {
        let (leader, _) = self.leader()?;
        let newest = self.last_index(leader);
        let lags = |node: &NodeId| {
            let runs = self.state(*node).is_some_and(|other| other.up);
            *node != leader && runs && self.last_index(*node) < newest
        };
        let others = self.states.iter().map(|(node, _)| *node);
        let node = named.iter().copied().chain(others).find(|node| lags(node))?;
        let last = self.last_index(node);
        let (event, summary) = self.sent(leader, node).find(|(_, summary)| {
            summary.kind == MessageKind::Snapshot
                || summary.kind == MessageKind::Append && summary.entries > 0
        })?;
        if event.seq >= self.from {
            return self.refuses(leader, node);
        }
        let EventKind::Send { message, .. } = &event.kind else {
            return None;
        };
        let fate = self.past.fate(*message);
        let answer = self.sent(node, leader).filter(|(answer, summary)| {
            answer.seq > event.seq && summary.kind == MessageKind::AppendResponse
        });
        let answer = answer.last().and_then(|(answer, _)| {
            Some((answer, self.past.fate(answer.kind.subject().message?)?))
        });
        let what = summary.kind.name();
        let lost = |event: &Event| matches!(event.kind, EventKind::Drop { .. });
        let how = match (fate, answer) {
            (Some(fate), _) if lost(fate) => format!("that {what} was dropped"),
            (_, Some((_, fate))) if lost(fate) => {
                format!("the response to that {what} was dropped")
            }
            (_, None) => format!("that {what} got no response"),
            _ => format!("that {what} got a response"),
        };
        let sentence = format!(
            "n{leader} has sent no entries to n{node} since its {what} at {}: {how}, and \
             n{leader} is still waiting for the result. n{node} is stuck at index {last}.",
            squall_trace::text::time(event.at)
        );
        let reasons = [
            self.sent(leader, node).next().map(|(event, _)| Reason::of(event)),
            Some(Reason::absent(
                format!("n{leader}"),
                format!("no entries sent to n{node} since then"),
            )),
            answer.map(|(event, fate)| Reason::of(fate).because([Reason::of(event)])),
            fate.map(Reason::of),
            Some(Reason::of(event)),
        ];
        Some(Explanation::new(sentence, reasons.into_iter().flatten().collect()))
    }

    /// A node that gets snapshots again and again, and installs none.
    fn refuses(&self, leader: NodeId, node: NodeId) -> Option<Explanation> {
        let snapshots = self.past.received(node, MessageKind::Snapshot, self.from..self.seq);
        let snapshots: Vec<_> = snapshots.collect();
        let last = snapshots.last()?;
        let taken = self
            .past
            .notes(leader, 0..self.seq)
            .rev()
            .find(|(_, note)| matches!(note, RaftEvent::SnapshotTaken { .. }));
        let members = taken.and_then(|(event, _)| self.past.members(leader, event.seq));
        let then = members.filter(|members| {
            let all = members.voters.union(members.outgoing).union(members.learners);
            node <= NodeSet::MAX && !all.contains(node)
        });
        let why = match then {
            Some(members) => format!(
                " When n{leader} took its latest snapshot, the voters were {} and n{node} was \
                 not a member. A node rejects a snapshot whose configuration does not include it.",
                members.voters
            ),
            None => String::new(),
        };
        let sentence = format!(
            "n{node} keeps receiving snapshots from n{leader} but never installs one.{why}"
        );
        let reasons = [
            Some(Reason::of(last.event).and_others(snapshots.len() - 1)),
            Some(Reason::absent(format!("n{node}"), "no snapshot installed")),
            taken.map(|(event, _)| Reason::of(event)),
            then.map(|members| Reason::of(members.event)),
        ];
        Some(Explanation::new(sentence, reasons.into_iter().flatten().collect()))
    }
}
