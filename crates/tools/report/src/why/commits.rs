//! Why was an entry called committed that no majority had on its disks?

use squall_history::Violation;
use squall_system::{MessageKind, NodeId, RaftEvent, Role};
use squall_trace::{Event, EventKind};

use super::members;
use super::past::{self, Received, TraceIndex, nodes};
use super::reason::{Explanation, Reason};

/// Explains a commit: which copies were counted, and were they durable?
pub(crate) fn not_durable(past: &TraceIndex<'_>, violation: &Violation) -> Option<Explanation> {
    let commit = past.event(*violation.core.last()?)?;
    let EventKind::Note { node, note: RaftEvent::Commit { index } } = commit.kind else {
        return None;
    };
    let known = past.members(node, commit.seq)?;
    let early: Vec<Received<'_>> = known
        .voters
        .union(known.outgoing)
        .iter()
        .filter(|voter| *voter != node)
        .filter_map(|voter| acknowledged(past, node, voter, index, commit.seq))
        .filter(|ack| past.state(ack.from, ack.sent.seq).synced < index)
        .collect();
    if !early.is_empty() {
        return Some(acknowledged_early(past, commit, (node, index), &early));
    }
    if past.state(node, commit.seq).role != Role::Leader {
        return without_message(past, commit, node, index);
    }
    if let Some(mut why) = members::stale(past, node, commit.seq) {
        why.reasons.insert(0, Reason::of(commit));
        return Some(why);
    }
    Some(counted_alone(past, commit, node, index))
}

/// A leader that had no majority by any members that it knew.
fn counted_alone(past: &TraceIndex<'_>, commit: &Event, node: NodeId, index: u64) -> Explanation {
    let start = past.start(node, commit.seq).map_or(0, |event| event.seq);
    let known: Vec<_> = past.notes(node, start..commit.seq).filter_map(past::members).collect();
    let description =
        |members: &past::Members<'_>| format!("{} (index {})", members.voters, members.index);
    let sentence = format!(
        "n{node} committed entry {index} without acknowledgements from a majority of the \
         configuration in effect at that index. Since it started, it has had the voters {}, and \
         it counted against an outdated set.",
        past::listed(known.iter().map(description))
    );
    let absent = Reason::absent(format!("n{node}"), format!("no other node has entry {index}"));
    let reasons = known.iter().rev().map(|members| Reason::of(members.event));
    Explanation::new(sentence, [Reason::of(commit), absent].into_iter().chain(reasons).collect())
}

/// The first acknowledgement of an entry by a node that reached the leader before `until`.
fn acknowledged<'a>(
    past: &TraceIndex<'a>,
    leader: NodeId,
    voter: NodeId,
    index: u64,
    until: u64,
) -> Option<Received<'a>> {
    let from = past.start(leader, until).map_or(0, |event| event.seq);
    let mut acks = past.received(leader, MessageKind::AppendResponse, from..until);
    acks.find(|ack| ack.from == voter && !ack.summary.reject && ack.summary.index >= index)
}

fn acknowledged_early(
    past: &TraceIndex<'_>,
    commit: &Event,
    (leader, index): (NodeId, u64),
    early: &[Received<'_>],
) -> Explanation {
    let who = nodes(early.iter().map(|ack| ack.from));
    let sentence = format!(
        "{who} acknowledged entry {index} before it was on {} disk, and n{leader} counted {} \
         toward the quorum.",
        if early.len() == 1 { "its" } else { "their" },
        if early.len() == 1 { "it" } else { "them" },
    );
    let mut reasons = vec![Reason::of(commit)];
    for ack in early {
        let synced = past.state(ack.from, ack.sent.seq).synced;
        let later = past.notes(ack.from, ack.sent.seq..u64::MAX).find(
            |(_, note)| matches!(note, RaftEvent::Persisted { last_index, .. } if *last_index >= index),
        );
        let later = match later {
            Some((event, _)) => {
                Reason::described(event, format!("persists entry {index} only now"))
            }
            None => Reason::absent(
                format!("n{}", ack.from),
                format!("entry {index} is never persisted"),
            ),
        };
        let description = format!("acknowledges entry {index}, but has only synced up to {synced}");
        let appended = past
            .notes(ack.from, 0..ack.sent.seq)
            .rev()
            .find(|(_, note)| matches!(note, RaftEvent::Append { index: of, .. } if *of == index));
        let sent = Reason::described(ack.sent, description)
            .because(appended.map(|(event, _)| Reason::of(event)));
        reasons.push(Reason::of(ack.event).because([later, sent]));
    }
    Explanation::new(sentence, reasons)
}

/// A follower took an entry for committed, and no message had said that it is.
fn without_message(
    past: &TraceIndex<'_>,
    commit: &Event,
    node: NodeId,
    index: u64,
) -> Option<Explanation> {
    let from = past.start(node, commit.seq).map_or(0, |event| event.seq);
    let spread = [MessageKind::Append, MessageKind::Heartbeat, MessageKind::Snapshot];
    let received = spread.into_iter().flat_map(|kind| past.received(node, kind, from..commit.seq));
    let received = received.max_by_key(|message| (message.summary.commit, message.event.seq));
    let highest = received.map_or(0, |message| message.summary.commit);
    if highest >= index {
        return None;
    }
    let sentence = format!(
        "Follower n{node} treated entry {index} as committed as soon as it had the entry. The \
         highest commit index that any leader had sent it was {highest}."
    );
    let appended = past
        .notes(node, 0..commit.seq)
        .rev()
        .find(|(_, note)| matches!(note, RaftEvent::Append { index: of, .. } if *of == index));
    let reasons = [
        Some(Reason::of(commit)),
        Some(Reason::absent(
            format!("n{node}"),
            format!("no message with a commit index of at least {index}"),
        )),
        appended
            .map(|(event, _)| Reason::of(event).because(past.event(event.cause).map(Reason::of))),
        received.map(|message| Reason::of(message.sent)),
    ];
    Some(Explanation::new(sentence, reasons.into_iter().flatten().collect()))
}
