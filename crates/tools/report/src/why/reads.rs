//! Explains stale reads. The read path determines which safeguard must have been skipped (thesis
//! §6.4).

use squall_history::{OpId, Violation};
use squall_system::{MessageKind, NodeId, RaftEvent, ReadPath, Role};
use squall_trace::{Event, EventKind, text};

use super::index::{Received, TraceIndex};
use super::loss;
use super::reason::{Explanation, Reason};
use super::votes::Election;

/// A read, as reported by the node that served it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Read<'a> {
    /// The event in which the read was served.
    pub(crate) event: &'a Event,
    pub(crate) node: NodeId,
    op: OpId,
    path: ReadPath,
    /// The applied index at which the read was served.
    index: u64,
    /// The event in which the node received the request.
    taken: &'a Event,
}

impl<'a> Read<'a> {
    /// Returns the read that `event` reports, if any.
    pub(crate) fn of(trace: &TraceIndex<'a>, event: &'a Event) -> Option<Read<'a>> {
        let EventKind::Note { node, note: RaftEvent::Read { request, path, index } } = event.kind
        else {
            return None;
        };
        let op = OpId::from_request_id(request);
        let taken = trace
            .at_node(node, 0..event.seq)
            .rev()
            .find(|event| matches!(event.kind, EventKind::Request { id, .. } if id == op))?;
        Some(Read { event, node, op, path, index, taken })
    }

    /// Returns the last read that `node` served for `op` before `until`.
    pub(crate) fn find_last(
        trace: &TraceIndex<'a>,
        node: NodeId,
        op: OpId,
        until: u64,
    ) -> Option<Read<'a>> {
        let (event, _) = trace.raft_events(node, 0..until).rev().find(
            |(_, note)| matches!(note, RaftEvent::Read { request, .. } if OpId::from_request_id(*request) == op),
        )?;
        Read::of(trace, event)
    }

    /// Creates a [`Reason`] for this read, with the arrival of its request as the cause.
    fn reason(&self) -> Reason {
        let what = format!("serves op {} from its state at index {}", self.op, self.index);
        Reason::described(self.event, what).because([Reason::of(self.taken)])
    }
}

/// Returns the highest commit index that any node reported before `seq`, with the event and the
/// node that reported it.
fn committed<'a>(trace: &TraceIndex<'a>, seq: u64) -> Option<(&'a Event, NodeId, u64)> {
    let commits = trace.range(0..seq).iter().filter_map(|event| match event.kind {
        EventKind::Note { node, note: RaftEvent::Commit { index } } => Some((event, node, index)),
        _ => None,
    });
    commits.rev().max_by_key(|(_, _, index)| *index)
}

/// Explains why a read was unsafe, or returns `None` if it looks safe.
pub(crate) fn explain_unsafe(trace: &TraceIndex<'_>, read: &Read<'_>) -> Option<Explanation> {
    let known = committed(trace, read.taken.seq);
    let is_stale = known.is_some_and(|(_, _, index)| index > read.index);
    let newer = known.filter(|_| is_stale).map(|(event, ..)| Reason::of(event));
    let mut why = match read.path {
        ReadPath::Local => Some(local(trace, read, known.map_or(0, |(_, _, index)| index))),
        ReadPath::Lease => lease(trace, read),
        ReadPath::FollowerReadIndex if is_stale => follower(trace, read),
        ReadPath::ReadIndex if is_stale => leader(trace, read),
        _ => None,
    }?;
    why.reasons.insert(0, read.reason());
    why.reasons.extend(newer);
    Some(why)
}

fn local(trace: &TraceIndex<'_>, read: &Read<'_>, committed: u64) -> Explanation {
    let Read { node, op, index, .. } = *read;
    let role = trace.describe_role(node, read.event.seq);
    let newer = match committed > index {
        true => format!(
            " Index {committed} had already been committed, but n{node} had not applied it."
        ),
        false => String::new(),
    };
    let sentence = format!(
        "n{node} ({role}) served op {op} from its local state at index {index} without checking \
         that this state was current.{newer}"
    );
    let absent = "no ReadIndex request or heartbeat round before the response";
    Explanation::new(sentence, vec![Reason::missing(node, absent)])
}

/// Explains a stale follower read.
fn follower(trace: &TraceIndex<'_>, read: &Read<'_>) -> Option<Explanation> {
    let Read { node, op, index, .. } = *read;
    let answers = trace.received(node, MessageKind::ReadIndexResponse, 0..read.event.seq);
    let answer = answers.into_iter().next_back()?;
    let confirmed = answer.summary.index.unwrap_or(0);
    if answer.sent.seq < read.taken.seq {
        let sentence = format!(
            "n{node} mistook an old ReadIndex response from n{} for the response to op {op}: n{} \
             sent it before the read arrived. Both requests had the same ID.",
            answer.from, answer.from
        );
        let absent = format!("no ReadIndex response for op {op} itself");
        let reasons = vec![Reason::missing(node, absent), arrived(&answer)];
        return Some(Explanation::new(sentence, reasons));
    }
    (confirmed > index).then(|| {
        let sentence = format!(
            "n{} confirmed read index {confirmed} for op {op}, but n{node} served the read from \
             its state at index {index} instead of waiting until it had applied index \
             {confirmed}.",
            answer.from
        );
        let absent = format!("index {confirmed} is not applied before the response");
        Explanation::new(sentence, vec![Reason::missing(node, absent), arrived(&answer)])
    })
}

fn arrived(message: &Received<'_>) -> Reason {
    Reason::of(message.event).because([Reason::of(message.sent)])
}

/// Explains a stale ReadIndex read on the leader.
fn leader(trace: &TraceIndex<'_>, read: &Read<'_>) -> Option<Explanation> {
    let Read { node, op, index, .. } = *read;
    let state = trace.state(node, read.event.seq);
    (state.commit.unwrap_or(0) > index).then(|| {
        let sentence = format!(
            "n{node} had commit index {}, but served op {op} from its state at index {index} \
             instead of waiting until it had applied the remaining entries.",
            state.commit.unwrap_or(0)
        );
        let absent =
            format!("index {} is not applied before the response", state.commit.unwrap_or(0));
        Explanation::new(sentence, vec![Reason::missing(node, absent)])
    })
}

/// Explains a ReadIndex read without a quorum, by listing the voters that had not responded.
pub(crate) fn explain_unconfirmed_read(
    trace: &TraceIndex<'_>,
    violation: &Violation,
) -> Option<Explanation> {
    let proof = violation.core.iter().rev().filter_map(|seq| trace.event(*seq));
    let read = proof.into_iter().find_map(|event| Read::of(trace, event))?;
    let Read { node, op, .. } = read;
    let members = trace.members(node, read.event.seq)?;
    let answer = |from: NodeId| {
        trace.at_node(node, read.taken.seq..read.event.seq).rev().find(|event| match event.kind {
            EventKind::Receive { message, .. } if message.from == from => {
                trace.sent(message).is_some_and(|(sent, _)| sent.seq > read.taken.seq)
            }
            _ => false,
        })
    };
    let voters = members.voters.union(members.outgoing);
    let silent = voters.iter().filter(|id| *id != node && answer(*id).is_none());
    let silent = super::index::nodes(silent);
    let learner = members.learners.iter().find_map(|id| Some((id, answer(id)?)));
    let other = match learner {
        Some((id, _)) => {
            format!(" n{id} did respond, but it is a learner and does not count toward a quorum.")
        }
        None => String::new(),
    };
    let sentence = format!(
        "n{node} served op {op} without confirming its leadership with a quorum: it heard \
         nothing from {silent} after the request arrived.{other}"
    );
    let absent = format!("no message from {silent} that was sent after the request arrived");
    let mut reasons = vec![read.reason(), Reason::missing(node, absent)];
    reasons.push(Reason::of(members.event));
    reasons.extend(learner.map(|(_, event)| Reason::of(event)));
    Some(Explanation::new(sentence, reasons))
}

/// Explains a lease read that was served after another node became leader.
fn lease(trace: &TraceIndex<'_>, read: &Read<'_>) -> Option<Explanation> {
    let Read { node, .. } = *read;
    let (other, term, elected) =
        trace.last_election(read.event.seq).filter(|(other, ..)| *other != node)?;
    let start = trace.start_seq(node, read.event.seq);
    let elected_at = trace
        .raft_events(node, start..read.event.seq)
        .rev()
        .find(|(_, note)| matches!(note, RaftEvent::Role { role: Role::Leader, .. }))?;
    let election = Election::of(trace, elected)?;
    let leads = election.reason(trace, elected);
    let transfer = trace
        .raft_events(node, elected_at.0.seq..elected.seq)
        .rev()
        .find(|(_, note)| matches!(note, RaftEvent::Transfer { .. }));
    if let Some((event, _)) = transfer {
        let sentence = format!(
            "n{node} kept serving lease reads after it started a leadership transfer to \
             n{other}. A transfer does not wait for the lease to expire."
        );
        return Some(Explanation::new(sentence, vec![leads, Reason::of(event)]));
    }
    let broken = election.votes.iter().find_map(|(&voter, vote)| {
        let heard = heard(trace, voter, node, vote.seq)?;
        let start =
            trace.start_event(voter, vote.seq).filter(|start| start.seq > heard.event.seq)?;
        Some((voter, *vote, heard, start))
    });
    let last = last_quorum_response(trace, node, elected_at.0.seq, read.event.seq);
    let gap = |from: &Event, to: &Event| text::time(to.at.saturating_sub(from.at));
    if let Some((voter, vote, heard, start)) = broken
        && last.is_none_or(|last| heard.event.at <= last.at.max(heard.event.at))
    {
        let sentence = format!(
            "n{voter} voted for n{other} only {} after hearing from n{node}, whose lease relies \
             on n{voter} not voting that soon. n{voter} had restarted in between and forgotten \
             about the lease.",
            gap(heard.event, vote)
        );
        let restart = Reason::of(start).because(loss::end(trace, voter, start.seq));
        let reasons = vec![leads, restart, Reason::of(heard.event)];
        return Some(Explanation::new(sentence, reasons));
    }
    let since = last?;
    let clocks = clock_faults(trace, node, read.event.seq);
    let clock = match clocks.is_empty() {
        true => String::new(),
        false => format!(
            ", because of a clock fault ({})",
            clocks
                .iter()
                .filter_map(|event| super::index::fault(event))
                .collect::<Vec<_>>()
                .join(", ")
        ),
    };
    let sentence = format!(
        "n{node} still relied on its lease {} after it last heard from a quorum{clock}. By then, \
         n{other} was leader in term {term}.",
        gap(since, read.event)
    );
    let absent = "no heartbeat responses from a quorum since then";
    let mut reasons = vec![leads, Reason::missing(node, absent), Reason::of(since)];
    reasons.extend(clocks.into_iter().map(Reason::of));
    Some(Explanation::new(sentence, reasons))
}

/// Returns the last heartbeat or append that `voter` received from `leader` before `seq`.
fn heard<'a>(
    trace: &TraceIndex<'a>,
    voter: NodeId,
    leader: NodeId,
    seq: u64,
) -> Option<Received<'a>> {
    let kinds = [MessageKind::Heartbeat, MessageKind::Append];
    let last = kinds.into_iter().filter_map(|kind| {
        trace.received(voter, kind, 0..seq).rev().find(|message| message.from == leader)
    });
    last.max_by_key(|message| message.event.seq)
}

/// Returns the response that marks the last time the leader had heard from a quorum, considering
/// only the events between `from` and `to`.
fn last_quorum_response<'a>(
    trace: &TraceIndex<'a>,
    leader: NodeId,
    from: u64,
    to: u64,
) -> Option<&'a Event> {
    let members = trace.members(leader, to)?;
    let mut heard: Vec<&Event> = members
        .voters
        .iter()
        .filter(|voter| *voter != leader)
        .filter_map(|voter| {
            let kinds = [MessageKind::HeartbeatResponse, MessageKind::AppendResponse];
            let answers = kinds.into_iter().filter_map(|kind| {
                trace.received(leader, kind, from..to).rev().find(|message| message.from == voter)
            });
            answers.map(|message| message.event).max_by_key(|event| event.seq)
        })
        .collect();
    heard.sort_by_key(|event| std::cmp::Reverse(event.seq));
    heard.get(members.voters.majority().saturating_sub(2)).copied()
}

/// Returns up to three active or recent faults that affect the node's clock.
fn clock_faults<'a>(trace: &TraceIndex<'a>, node: NodeId, seq: u64) -> Vec<&'a Event> {
    const CLOCKS: [&str; 4] = ["drift", "jump", "tick-stall", "pause"];
    let name = format!("n{node}");
    let mut on: Vec<&Event> = Vec::new();
    for event in trace.range(0..seq) {
        match &event.kind {
            EventKind::FaultStart { name: kind, detail, .. } if CLOCKS.contains(&&**kind) => {
                let detail = detail.to_string();
                if detail.split(|c: char| !c.is_alphanumeric()).any(|word| word == name) {
                    on.push(event);
                }
            }
            EventKind::FaultEnd { fault, .. } => {
                // Keep a recent fault even after it has ended, because a stalled clock stays
                // behind.
                on.retain(|event| {
                    event.kind.subject().fault != Some(*fault) || is_recent(event, trace, seq)
                });
            }
            _ => {}
        }
    }
    let mut recent: Vec<&Event> = on.into_iter().rev().take(3).collect();
    recent.sort_by_key(|event| std::cmp::Reverse(event.seq));
    recent
}

/// Returns `true` if `event` occurred at most one second before the event `seq`.
fn is_recent(event: &Event, trace: &TraceIndex<'_>, seq: u64) -> bool {
    trace.event(seq).is_some_and(|now| event.at + 1_000_000_000 >= now.at)
}
