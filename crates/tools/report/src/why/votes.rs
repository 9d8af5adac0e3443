//! Explains violations that involve votes and elections.

use std::collections::BTreeMap;

use squall_history::Violation;
use squall_system::{MessageKind, NodeId, NodeSet, RaftEvent};
use squall_trace::{Event, EventKind};

use super::index::{TraceIndex, nodes};
use super::loss;
use super::members;
use super::reason::{Explanation, Reason};

/// Explains a node that restarted without its vote, its term or some of its entries.
pub(crate) fn explain_forgotten_state(
    trace: &TraceIndex<'_>,
    violation: &Violation,
) -> Option<Explanation> {
    let (&first, &last) = (violation.core.first()?, violation.core.last()?);
    let (promise, now) = (trace.event(first)?, trace.event(last)?);
    let node = now.kind.subject().node?;
    let start = trace.start_event(node, last).filter(|start| start.seq > promise.seq)?.seq;
    let mut why = loss::explain_lost_state(trace, node, promise, start)?;
    why.reasons.insert(0, Reason::of(now));
    why.reasons.push(promised(trace, promise));
    Some(why)
}

/// Creates a [`Reason`] for the event in which the node persisted or announced its state, with that
/// event's cause as a child.
fn promised(trace: &TraceIndex<'_>, promise: &Event) -> Reason {
    let decided = trace.event(promise.cause);
    Reason::of(promise).because(decided.map(Reason::of))
}

/// Explains two leaders in one term by examining the votes that elected them.
pub(crate) fn two_leaders(trace: &TraceIndex<'_>, violation: &Violation) -> Option<Explanation> {
    let elected = |seq: &u64| Some((trace.event(*seq)?, Election::of(trace, trace.event(*seq)?)?));
    let all: Vec<(&Event, Election<'_>)> = violation.core.iter().filter_map(elected).collect();
    let [(_, one), (_, other)] = &all[..] else {
        return None;
    };
    let mut reasons: Vec<Reason> =
        all.iter().rev().map(|(event, election)| election.reason(trace, event)).collect();
    if let Some(mut why) = all.iter().find_map(|(event, election)| election.old_vote(trace, event))
    {
        reasons.append(&mut why.reasons);
        return Some(Explanation::new(why.sentence, reasons));
    }
    let twice = one.voters().intersection(other.voters());
    if let Some(voter) = twice.iter().next() {
        let vote = one.votes.get(&voter).or(other.votes.get(&voter))?;
        let later = violation.core.last().copied()?;
        let start = trace.start_event(voter, later).filter(|start| start.seq > vote.seq);
        let why = start.and_then(|start| loss::explain_lost_state(trace, voter, vote, start.seq));
        let sentence = format!(
            "n{voter} voted for both n{} and n{} in term {}.",
            one.node, other.node, one.term
        );
        return Some(match why {
            Some(why) => {
                reasons.extend(why.reasons);
                Explanation::new(format!("{sentence} {}", why.sentence), reasons)
            }
            None => Explanation::new(sentence, reasons),
        });
    }
    let by_node = [(other, &all[1]), (one, &all[0])];
    let stale = by_node.into_iter().find_map(|(election, (event, _))| {
        members::explain_stale_configuration(trace, election.node, event.seq)
    });
    let mut sentence = format!(
        "n{} was elected by {}, and n{} by {}. No node voted twice, but the two leaders counted \
         votes against different configurations.",
        one.node,
        nodes(one.voters().iter()),
        other.node,
        nodes(other.voters().iter()),
    );
    if let Some(why) = stale {
        sentence = why.sentence;
        reasons.extend(why.reasons);
    }
    Some(Explanation::new(sentence, reasons))
}

/// Explains a leader that was elected without a quorum.
pub(crate) fn elected_without_quorum(
    trace: &TraceIndex<'_>,
    violation: &Violation,
) -> Option<Explanation> {
    let events = violation.core.iter().rev().filter_map(|seq| trace.event(*seq));
    let (leads, election) =
        events.into_iter().find_map(|event| Some((event, Election::of(trace, event)?)))?;
    let mut reasons = vec![election.reason(trace, leads)];
    if let Some(why) = members::explain_stale_configuration(trace, election.node, leads.seq) {
        reasons.extend(why.reasons);
        return Some(Explanation::new(why.sentence, reasons));
    }
    let known = trace.members(election.node, leads.seq);
    let sentence = format!(
        "n{} became leader in term {} with votes from {}, which is not a majority of {}.",
        election.node,
        election.term,
        nodes(election.voters().iter()),
        known.map_or(NodeSet::EMPTY, |members| members.voters),
    );
    Some(Explanation::new(sentence, reasons))
}

/// A successful election.
#[derive(Debug)]
pub(crate) struct Election<'a> {
    pub(crate) node: NodeId,
    pub(crate) term: u64,
    /// For each voter, the event in which it sent its vote. For the leader, this is the event in
    /// which it voted for itself.
    pub(crate) votes: BTreeMap<NodeId, &'a Event>,
}

impl<'a> Election<'a> {
    /// Collects the votes that elected a leader. `leads` is the event in which the node became
    /// leader.
    pub(crate) fn of(trace: &TraceIndex<'a>, leads: &Event) -> Option<Election<'a>> {
        let EventKind::Note { node, note: RaftEvent::Role { term, .. } } = leads.kind else {
            return None;
        };
        let from = trace.start_seq(node, leads.seq);
        let mut votes = BTreeMap::new();
        for (event, note) in trace.raft_events(node, from..leads.seq) {
            if matches!(*note, RaftEvent::Vote { term: of, candidate } if of == term && candidate == node)
            {
                votes.insert(node, event);
            }
        }
        for vote in trace.received(node, MessageKind::VoteResponse, from..leads.seq) {
            if vote.summary.term.unwrap_or(0) == term && vote.summary.reject == Some(false) {
                votes.insert(vote.from, vote.sent);
            }
        }
        Some(Election { node, term, votes })
    }

    /// Detects an election that was decided by a vote from an earlier term.
    fn old_vote(&self, trace: &TraceIndex<'_>, leads: &Event) -> Option<Explanation> {
        let Election { node, term, .. } = *self;
        let vote = trace.received(node, MessageKind::VoteResponse, 0..leads.seq).next_back()?;
        let (from, given) = (vote.from, vote.summary.term.unwrap_or(0));
        let is_cause = vote.event.seq == leads.cause && vote.summary.reject == Some(false);
        let sentence = format!(
            "n{node} became leader in term {term} by counting a vote that n{from} had granted in \
             term {given}."
        );
        (is_cause && (1..term).contains(&given))
            .then(|| Explanation::new(sentence, vec![Reason::of(vote.sent)]))
    }

    /// Returns the nodes that voted for the leader, which always include the leader itself.
    pub(crate) fn voters(&self) -> NodeSet {
        self.votes.keys().copied().chain([self.node]).filter(|node| *node <= NodeSet::MAX).collect()
    }

    /// Creates a [`Reason`] for this election, with the votes and the leader's configuration as its
    /// causes.
    pub(crate) fn reason(&self, trace: &TraceIndex<'_>, leads: &Event) -> Reason {
        let Election { node, term, .. } = *self;
        let members = trace.members(node, leads.seq);
        let counted = members.map(|members| Reason::of(members.event));
        let mut votes: Vec<Reason> = self.votes.values().map(|event| Reason::of(event)).collect();
        votes.sort_by_key(|vote| std::cmp::Reverse(vote.seq));
        // The votes may be unknown because the system doesn't report message types.
        let elected = match self.voters().len() {
            1 => format!("becomes leader in term {term}, with no known vote from another node"),
            _ => {
                format!("becomes leader in term {term}, elected by {}", nodes(self.voters().iter()))
            }
        };
        Reason::described(leads, elected).because(votes).because(counted)
    }
}

/// Explains a leader that lacks a committed entry.
pub(crate) fn explain_incomplete_leader(
    trace: &TraceIndex<'_>,
    violation: &Violation,
) -> Option<Explanation> {
    let events: Vec<&Event> = violation.core.iter().filter_map(|seq| trace.event(*seq)).collect();
    let leads = *events
        .iter()
        .find(|event| matches!(event.kind, EventKind::Note { note: RaftEvent::Role { .. }, .. }))?;
    let index = events.iter().find_map(|event| match event.kind {
        EventKind::Note { note: RaftEvent::Commit { index }, .. } => Some(index),
        _ => None,
    });
    let election = Election::of(trace, leads)?;
    let mut reasons = vec![election.reason(trace, leads)];
    let others = events.iter().filter(|event| event.seq != leads.seq);
    reasons.extend(others.map(|event| Reason::of(event)));
    if let Some(why) = members::explain_stale_configuration(trace, election.node, leads.seq) {
        reasons.extend(why.reasons);
        return Some(Explanation::new(why.sentence, reasons));
    }
    if let Some(why) = explain_outdated_candidate(trace, &election, leads) {
        reasons.extend(why.reasons);
        return Some(Explanation::new(why.sentence, reasons));
    }
    // A voter that still had the entry would have refused its vote, so look for one that lost it.
    let lost = election.votes.iter().find_map(|(&voter, vote)| {
        let had =
            trace.raft_events(voter, 0..vote.seq).rev().find_map(|(event, note)| match note {
                RaftEvent::Persisted { last_index, .. } if Some(*last_index) >= index => {
                    Some(event)
                }
                _ => None,
            })?;
        let start = trace.start_event(voter, vote.seq).filter(|start| start.seq > had.seq)?;
        loss::explain_lost_state(trace, voter, had, start.seq)
    });
    let why = lost?;
    reasons.extend(why.reasons);
    Some(Explanation::new(why.sentence, reasons))
}

/// Detects a vote for a candidate whose log is less up to date than the voter's (Raft §5.4.1).
fn explain_outdated_candidate(
    trace: &TraceIndex<'_>,
    election: &Election<'_>,
    leads: &Event,
) -> Option<Explanation> {
    let node = election.node;
    let (term, index, own) = trace.last_entry(node, leads.seq)?;
    let newer = |(&voter, vote): (&NodeId, &&Event)| {
        let last = trace.last_entry(voter, vote.seq)?;
        ((last.0, last.1) > (term, index)).then_some((voter, last))
    };
    let (voter, (its_term, its_index, held)) = election.votes.iter().find_map(newer)?;
    let sentence = format!(
        "n{voter} voted for n{node} although its own log was more up to date: it ended with \
         entry {its_index} (term {its_term}), while the log of n{node} ended with entry {index} \
         (term {term})."
    );
    Some(Explanation::new(sentence, vec![Reason::of(held), Reason::of(own)]))
}
