//! Explains commits of entries that were not durable on a quorum.

use squall_history::Violation;
use squall_system::{MessageKind, NodeId, RaftEvent, Role};
use squall_trace::{Event, EventKind};

use super::index::{self, Received, TraceIndex, nodes};
use super::members;
use super::reason::{Explanation, Reason};

/// Explains why an entry was committed without a quorum. The possible causes are an acknowledgement
/// sent before the fsync, a follower that committed on its own, and a leader that used an outdated
/// configuration.
pub(crate) fn explain_commit(trace: &TraceIndex<'_>, violation: &Violation) -> Option<Explanation> {
    let commit = trace.event(*violation.core.last()?)?;
    let EventKind::Note { node, note: RaftEvent::Commit { index } } = commit.kind else {
        return None;
    };
    let known = trace.members(node, commit.seq)?;
    let early: Vec<Received<'_>> = known
        .voters
        .union(known.outgoing)
        .iter()
        .filter(|voter| *voter != node)
        .filter_map(|voter| acknowledged(trace, node, voter, index, commit.seq))
        .filter(|ack| trace.state(ack.from, ack.sent.seq).synced.unwrap_or(0) < index)
        .collect();
    if !early.is_empty() {
        return Some(acknowledged_early(trace, commit, (node, index), &early));
    }
    if trace.state(node, commit.seq).role != Some(Role::Leader) {
        return follower_committed_early(trace, commit, node, index);
    }
    if let Some(mut why) = members::explain_stale_configuration(trace, node, commit.seq) {
        why.reasons.insert(0, Reason::of(commit));
        return Some(why);
    }
    Some(committed_without_acks(trace, commit, node, index))
}

/// Explains why a leader committed an entry without enough acknowledgements. This is the fallback
/// when no more specific cause is found.
fn committed_without_acks(
    trace: &TraceIndex<'_>,
    commit: &Event,
    node: NodeId,
    index: u64,
) -> Explanation {
    let start = trace.start_seq(node, commit.seq);
    let known: Vec<_> =
        trace.raft_events(node, start..commit.seq).filter_map(index::members).collect();
    let description =
        |members: &index::Members<'_>| format!("{} (index {})", members.voters, members.index);
    let sentence = format!(
        "n{node} committed entry {index} without acknowledgements from a majority of the \
         configuration in effect at that index. Since it started, it has had the voters {}, and \
         it counted against an outdated set.",
        index::english_list(known.iter().map(description))
    );
    let absent = Reason::missing(node, format!("no other node has entry {index}"));
    let reasons = known.iter().rev().map(|members| Reason::of(members.event));
    Explanation::new(sentence, [Reason::of(commit), absent].into_iter().chain(reasons).collect())
}

/// Returns the first message in which `voter` acknowledged the entry at `index`, among those that
/// the leader received before the event `until`.
fn acknowledged<'a>(
    trace: &TraceIndex<'a>,
    leader: NodeId,
    voter: NodeId,
    index: u64,
    until: u64,
) -> Option<Received<'a>> {
    let from = trace.start_seq(leader, until);
    let mut acks = trace.received(leader, MessageKind::AppendResponse, from..until);
    acks.find(|ack| {
        ack.from == voter
            && ack.summary.reject == Some(false)
            && ack.summary.index.unwrap_or(0) >= index
    })
}

fn acknowledged_early(
    trace: &TraceIndex<'_>,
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
        let synced = trace.state(ack.from, ack.sent.seq).synced.unwrap_or(0);
        let later = trace.raft_events(ack.from, ack.sent.seq..u64::MAX).find(
            |(_, note)| matches!(note, RaftEvent::Persisted { last_index, .. } if *last_index >= index),
        );
        let later = match later {
            Some((event, _)) => {
                Reason::described(event, format!("persists entry {index} only now"))
            }
            None => Reason::missing(ack.from, format!("entry {index} is never persisted")),
        };
        let description = format!("acknowledges entry {index}, but has only synced up to {synced}");
        let appended = trace
            .raft_events(ack.from, 0..ack.sent.seq)
            .rev()
            .find(|(_, note)| matches!(note, RaftEvent::Append { index: of, .. } if *of == index));
        let sent = Reason::described(ack.sent, description)
            .because(appended.map(|(event, _)| Reason::of(event)));
        reasons.push(Reason::of(ack.event).because([later, sent]));
    }
    Explanation::new(sentence, reasons)
}

/// Explains a follower committing an index higher than any commit index that it had received.
fn follower_committed_early(
    trace: &TraceIndex<'_>,
    commit: &Event,
    node: NodeId,
    index: u64,
) -> Option<Explanation> {
    let from = trace.start_seq(node, commit.seq);
    let spread = [MessageKind::Append, MessageKind::Heartbeat, MessageKind::Snapshot];
    let received = spread.into_iter().flat_map(|kind| trace.received(node, kind, from..commit.seq));
    let received =
        received.max_by_key(|message| (message.summary.commit.unwrap_or(0), message.event.seq));
    let highest = received.map_or(0, |message| message.summary.commit.unwrap_or(0));
    if highest >= index {
        return None;
    }
    let sentence = format!(
        "Follower n{node} treated entry {index} as committed as soon as it had the entry. The \
         highest commit index that any leader had sent it was {highest}."
    );
    let appended = trace
        .raft_events(node, 0..commit.seq)
        .rev()
        .find(|(_, note)| matches!(note, RaftEvent::Append { index: of, .. } if *of == index));
    let reasons = [
        Some(Reason::of(commit)),
        Some(Reason::missing(node, format!("no message with a commit index of at least {index}"))),
        appended.map(|(event, _)| trace.reason_with_cause(event)),
        received.map(|message| Reason::of(message.sent)),
    ];
    Some(Explanation::new(sentence, reasons.into_iter().flatten().collect()))
}
