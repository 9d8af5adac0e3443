//! Why do nodes disagree on the members of the cluster?

use squall_history::Violation;
use squall_system::{AdminRequest, NodeId, NodeSet, RaftEvent};
use squall_trace::{Event, EventKind};

use super::loss;
use super::past::{Members, TraceIndex, members, nodes};
use super::reason::{Explanation, Reason};

/// Whether a node started again with older members than it had known: who counts as a voter then
/// decides elections and commits.
pub(crate) fn stale(past: &TraceIndex<'_>, node: NodeId, seq: u64) -> Option<Explanation> {
    let now = past.members(node, seq)?;
    let start = past.start(node, seq)?;
    let known =
        past.notes(node, 0..start.seq).filter_map(members).max_by_key(|known| known.index)?;
    if known.index <= now.index || known.voters == now.voters {
        return None;
    }
    let sentence = format!(
        "n{node} restarted with the voters {} from index {}, although it had already adopted the \
         voters {} at index {}. It now counts votes and replicas against the outdated \
         configuration.",
        now.voters, now.index, known.voters, known.index
    );
    let reasons = vec![
        Reason::of(now.event),
        Reason::absent(
            format!("n{node}"),
            format!("the membership change at index {} is not applied on restart", known.index),
        ),
        Reason::of(start).because(loss::end(past, node, start.seq)),
        Reason::of(known.event),
    ];
    Some(Explanation::new(sentence, reasons))
}

/// A node went back to earlier members.
pub(crate) fn went_back(past: &TraceIndex<'_>, violation: &Violation) -> Option<Explanation> {
    let last = past.event(*violation.core.last()?)?;
    stale(past, last.kind.subject().node?, last.seq)
}

/// Two nodes hold different members as of one index.
pub(crate) fn diverged(past: &TraceIndex<'_>, violation: &Violation) -> Option<Explanation> {
    let last = past.event(*violation.core.last()?)?;
    let node = last.kind.subject().node?;
    let now = past.members(node, last.seq)?;
    let other = violation.core.first().and_then(|seq| past.event(*seq));
    let reported =
        other.filter(|event| matches!(event.kind, EventKind::Note { .. })).map(Reason::of);
    let mut reasons = vec![Reason::of(last)];
    let installed =
        past.notes(node, 0..last.seq).rev().take(3).find_map(|(event, note)| match note {
            RaftEvent::SnapshotInstalled { .. } => Some(event),
            _ => None,
        });
    if let Some(installed) = installed {
        let from = past.event(installed.cause).and_then(|event| event.kind.subject().message);
        let from = from.map_or("the leader".to_owned(), |message| format!("n{}", message.from));
        reasons.push(Reason::of(installed).because(past.event(installed.cause).map(Reason::of)));
        reasons.extend(reported);
        let sentence = format!(
            "The snapshot at index {} that n{node} received from {from} lists the voters {}, \
             which were already outdated at that index.",
            now.index, now.voters
        );
        return Some(Explanation::new(sentence, reasons));
    }
    reasons.extend(reported);
    let start = past.start(node, last.seq)?;
    let is_new = past.at_node(node, 0..start.seq).next().is_none();
    let how = match (is_new, now.index) {
        (true, 0) => format!(
            "n{node} joined the cluster but bootstrapped as an initial member: it started with \
             the voters {} instead of learning them from the leader.",
            now.voters
        ),
        _ => format!(
            "n{node} derived the voters {} from the change at index {} because it did not know \
             the preceding configuration.",
            now.voters, now.index
        ),
    };
    reasons.push(Reason::of(start).because(past.event(start.cause).map(Reason::of)));
    reasons.extend(before(past, node, now).map(|known| Reason::of(known.event)));
    Some(Explanation::new(how, reasons))
}

/// The members that a node knew before.
fn before<'a>(past: &TraceIndex<'a>, node: NodeId, now: Members<'a>) -> Option<Members<'a>> {
    past.notes(node, 0..now.event.seq).rev().find_map(members)
}

/// A change that was proposed during another one.
pub(crate) fn two_at_once(past: &TraceIndex<'_>, violation: &Violation) -> Option<Explanation> {
    let [first, .., second] = violation.core[..] else {
        return None;
    };
    let (first, second) = (past.event(first)?, past.event(second)?);
    let node = second.kind.subject().node?;
    let index = |event: &Event| event.kind.subject().index.unwrap_or_default();
    let sentence = format!(
        "n{node} proposed a membership change at index {} while the change at index {} was still \
         uncommitted. It should have rejected the second change.",
        index(second),
        index(first),
    );
    let asked = past.range(0..second.seq).iter().rev().filter(|event| {
        matches!(&event.kind, EventKind::AdminInvoke { admin, .. }
            if matches!(**admin, AdminRequest::Reconfigure { .. }))
    });
    let absent = format!("index {} is not committed in between", index(first));
    let mut reasons =
        vec![Reason::of(second), Reason::absent(format!("n{node}"), absent), Reason::of(first)];
    reasons.extend(asked.take(2).map(Reason::of));
    Some(Explanation::new(sentence, reasons))
}

/// A change that was called done and is not.
pub(crate) fn answered(past: &TraceIndex<'_>, violation: &Violation) -> Option<Explanation> {
    let done = past.event(*violation.core.last()?)?;
    let id = done.kind.subject().op?;
    let events = past.range(0..done.seq.saturating_add(1));
    let asked = events.iter().rev().find(
        |event| matches!(event.kind, EventKind::AdminInvoke { id: other, .. } if other == id),
    )?;
    let answering =
        past.range(asked.seq..done.seq).iter().rev().find_map(|event| match &event.kind {
            EventKind::Request { node, id: other } if *other == id => Some((event, *node)),
            _ => None,
        });
    let (taken, node) = answering?;
    let conf = past.notes(node, taken.seq..done.seq).find(|(_, note)| {
        matches!(note, RaftEvent::Append { kind: squall_system::EntryKind::Conf, .. })
    });
    let mut reasons = vec![Reason::of(done)];
    let end = past
        .at_node(node, taken.seq..u64::MAX)
        .find(|event| matches!(event.kind, EventKind::Crash { .. } | EventKind::Halt { .. }));
    let (entry, RaftEvent::Append { index, .. }) = conf? else {
        return None;
    };
    let synced = past.notes(node, entry.seq..done.seq).any(
        |(_, note)| matches!(note, RaftEvent::Persisted { last_index, .. } if last_index >= index),
    );
    reasons.extend(end.map(|event| Reason::of(event).because(loss::cause_of(past, event))));
    let voters = past.members(node, entry.seq).map_or(NodeSet::EMPTY, |members| members.voters);
    let what = if synced { "committed" } else { "persisted locally" };
    let sentence = format!(
        "n{node} reported the membership change as successful before its entry {index} was \
         {what} (voters: {}). The entry was then lost.",
        nodes(voters.iter())
    );
    let absent = format!("entry {index} is not {what} before the response");
    reasons.push(Reason::absent(format!("n{node}"), absent));
    reasons.extend([Reason::of(entry), Reason::of(taken), Reason::of(asked)]);
    Some(Explanation::new(sentence, reasons))
}
