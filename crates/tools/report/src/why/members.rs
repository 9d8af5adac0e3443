//! Explains disagreements about the cluster's membership.

use squall_history::Violation;
use squall_system::{AdminRequest, NodeId, NodeSet, RaftEvent};
use squall_trace::{Event, EventKind};

use super::index::{Members, TraceIndex, members, nodes};
use super::loss;
use super::reason::{Explanation, Reason};

/// Detects a node that restarted with an older configuration than it had before, and so computes
/// quorums from the wrong voters.
pub(crate) fn explain_stale_configuration(
    trace: &TraceIndex<'_>,
    node: NodeId,
    seq: u64,
) -> Option<Explanation> {
    let now = trace.members(node, seq)?;
    let start = trace.start_event(node, seq)?;
    let known = trace
        .raft_events(node, 0..start.seq)
        .filter_map(members)
        .max_by_key(|known| known.index)?;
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
        Reason::missing(
            node,
            format!("the membership change at index {} is not applied on restart", known.index),
        ),
        Reason::of(start).because(loss::end(trace, node, start.seq)),
        Reason::of(known.event),
    ];
    Some(Explanation::new(sentence, reasons))
}

/// Explains a node that went back to an earlier configuration.
pub(crate) fn explain_configuration_rollback(
    trace: &TraceIndex<'_>,
    violation: &Violation,
) -> Option<Explanation> {
    let last = trace.event(*violation.core.last()?)?;
    explain_stale_configuration(trace, last.kind.subject().node?, last.seq)
}

/// Explains two nodes having different configurations at the same index.
pub(crate) fn explain_config_mismatch(
    trace: &TraceIndex<'_>,
    violation: &Violation,
) -> Option<Explanation> {
    let last = trace.event(*violation.core.last()?)?;
    let node = last.kind.subject().node?;
    let now = trace.members(node, last.seq)?;
    let other = violation.core.first().and_then(|seq| trace.event(*seq));
    let reported =
        other.filter(|event| matches!(event.kind, EventKind::Note { .. })).map(Reason::of);
    let mut reasons = vec![Reason::of(last)];
    let installed =
        trace.raft_events(node, 0..last.seq).rev().take(3).find_map(|(event, note)| match note {
            RaftEvent::SnapshotInstalled { .. } => Some(event),
            _ => None,
        });
    if let Some(installed) = installed {
        let from = trace.event(installed.cause).and_then(|event| event.kind.subject().message);
        let from = from.map_or("the leader".to_owned(), |message| format!("n{}", message.from));
        reasons.push(trace.reason_with_cause(installed));
        reasons.extend(reported);
        let sentence = format!(
            "The snapshot at index {} that n{node} received from {from} lists the voters {}, \
             which were already outdated at that index.",
            now.index, now.voters
        );
        return Some(Explanation::new(sentence, reasons));
    }
    reasons.extend(reported);
    let start = trace.start_event(node, last.seq)?;
    let is_new = trace.at_node(node, 0..start.seq).next().is_none();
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
    reasons.push(trace.reason_with_cause(start));
    reasons.extend(before(trace, node, now).map(|known| Reason::of(known.event)));
    Some(Explanation::new(how, reasons))
}

/// Returns the configuration that the node had before `now`.
fn before<'a>(trace: &TraceIndex<'a>, node: NodeId, now: Members<'a>) -> Option<Members<'a>> {
    trace.raft_events(node, 0..now.event.seq).rev().find_map(members)
}

/// Explains a membership change that was proposed while another was uncommitted.
pub(crate) fn two_at_once(trace: &TraceIndex<'_>, violation: &Violation) -> Option<Explanation> {
    let [first, .., second] = violation.core[..] else {
        return None;
    };
    let (first, second) = (trace.event(first)?, trace.event(second)?);
    let node = second.kind.subject().node?;
    let index = |event: &Event| event.kind.subject().index.unwrap_or_default();
    let sentence = format!(
        "n{node} proposed a membership change at index {} while the change at index {} was still \
         uncommitted. It should have rejected the second change.",
        index(second),
        index(first),
    );
    let asked = trace.range(0..second.seq).iter().rev().filter(|event| {
        matches!(&event.kind, EventKind::AdminInvoke { admin, .. }
            if matches!(**admin, AdminRequest::Reconfigure { .. }))
    });
    let absent = format!("index {} is not committed in between", index(first));
    let mut reasons = vec![Reason::of(second), Reason::missing(node, absent), Reason::of(first)];
    reasons.extend(asked.take(2).map(Reason::of));
    Some(Explanation::new(sentence, reasons))
}

/// Explains a membership change that was reported as successful but never took effect.
pub(crate) fn explain_premature_success(
    trace: &TraceIndex<'_>,
    violation: &Violation,
) -> Option<Explanation> {
    let done = trace.event(*violation.core.last()?)?;
    let id = done.kind.subject().op?;
    let events = trace.range(0..done.seq.saturating_add(1));
    let asked = events.iter().rev().find(
        |event| matches!(event.kind, EventKind::AdminInvoke { id: other, .. } if other == id),
    )?;
    let answering =
        trace.range(asked.seq..done.seq).iter().rev().find_map(|event| match &event.kind {
            EventKind::Request { node, id: other } if *other == id => Some((event, *node)),
            _ => None,
        });
    let (taken, node) = answering?;
    let conf = trace.raft_events(node, taken.seq..done.seq).find(|(_, note)| {
        matches!(note, RaftEvent::Append { kind: squall_system::EntryKind::Conf, .. })
    });
    let mut reasons = vec![Reason::of(done)];
    let end = trace
        .at_node(node, taken.seq..u64::MAX)
        .find(|event| matches!(event.kind, EventKind::Crash { .. } | EventKind::Halt { .. }));
    let (entry, RaftEvent::Append { index, .. }) = conf? else {
        return None;
    };
    let synced = trace.raft_events(node, entry.seq..done.seq).any(
        |(_, note)| matches!(note, RaftEvent::Persisted { last_index, .. } if last_index >= index),
    );
    reasons.extend(end.map(|event| trace.reason_with_fault(event)));
    let voters = trace.members(node, entry.seq).map_or(NodeSet::EMPTY, |members| members.voters);
    let what = if synced { "committed" } else { "persisted locally" };
    let sentence = format!(
        "n{node} reported the membership change as successful before its entry {index} was \
         {what} (voters: {}). The entry was then lost.",
        nodes(voters.iter())
    );
    let absent = format!("entry {index} is not {what} before the response");
    reasons.push(Reason::missing(node, absent));
    reasons.extend([Reason::of(entry), Reason::of(taken), Reason::of(asked)]);
    Some(Explanation::new(sentence, reasons))
}
