//! Why did two nodes lead one term, why did a node vote twice, why did a leader lack an entry?

use std::collections::BTreeMap;

use squall_history::Violation;
use squall_system::{MessageKind, NodeId, NodeSet, RaftEvent};
use squall_trace::{Event, EventKind};

use super::loss;
use super::members;
use super::past::{TraceIndex, nodes};
use super::reason::{Explanation, Reason};

/// A node started without a vote, a term or entries that it had had.
pub(crate) fn forgotten(past: &TraceIndex<'_>, violation: &Violation) -> Option<Explanation> {
    let (&first, &last) = (violation.core.first()?, violation.core.last()?);
    let (promise, now) = (past.event(first)?, past.event(last)?);
    let node = now.kind.subject().node?;
    let start = past.start(node, last).filter(|start| start.seq > promise.seq)?.seq;
    let mut why = loss::forgotten(past, node, promise, start)?;
    why.reasons.insert(0, Reason::of(now));
    why.reasons.push(promised(past, promise));
    Some(why)
}

/// The promise that bound a node, and the decision that made it.
fn promised(past: &TraceIndex<'_>, promise: &Event) -> Reason {
    let decided = past.event(promise.cause);
    Reason::of(promise).because(decided.map(Reason::of))
}

/// Two leaders of one term: who elected them?
pub(crate) fn two_leaders(past: &TraceIndex<'_>, violation: &Violation) -> Option<Explanation> {
    let elected = |seq: &u64| Some((past.event(*seq)?, Election::of(past, past.event(*seq)?)?));
    let all: Vec<(&Event, Election<'_>)> = violation.core.iter().filter_map(elected).collect();
    let [(_, one), (_, other)] = &all[..] else {
        return None;
    };
    let mut reasons: Vec<Reason> =
        all.iter().rev().map(|(event, election)| election.reason(past, event)).collect();
    if let Some(mut why) = all.iter().find_map(|(event, election)| election.old_vote(past, event)) {
        reasons.append(&mut why.reasons);
        return Some(Explanation::new(why.sentence, reasons));
    }
    let twice = one.voters().intersection(other.voters());
    if let Some(voter) = twice.iter().next() {
        let vote = one.votes.get(&voter).or(other.votes.get(&voter))?;
        let later = violation.core.last().copied()?;
        let start = past.start(voter, later).filter(|start| start.seq > vote.seq);
        let why = start.and_then(|start| loss::forgotten(past, voter, vote, start.seq));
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
    let stale = by_node
        .into_iter()
        .find_map(|(election, (event, _))| members::stale(past, election.node, event.seq));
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

/// A leader that too few members had voted for.
pub(crate) fn too_few(past: &TraceIndex<'_>, violation: &Violation) -> Option<Explanation> {
    let events = violation.core.iter().rev().filter_map(|seq| past.event(*seq));
    let (leads, election) =
        events.into_iter().find_map(|event| Some((event, Election::of(past, event)?)))?;
    let mut reasons = vec![election.reason(past, leads)];
    if let Some(why) = members::stale(past, election.node, leads.seq) {
        reasons.extend(why.reasons);
        return Some(Explanation::new(why.sentence, reasons));
    }
    let known = past.members(election.node, leads.seq);
    let sentence = format!(
        "n{} became leader in term {} with votes from {}, which is not a majority of {}.",
        election.node,
        election.term,
        nodes(election.voters().iter()),
        known.map_or(NodeSet::EMPTY, |members| members.voters),
    );
    Some(Explanation::new(sentence, reasons))
}

/// An election that was won.
#[derive(Debug)]
pub(crate) struct Election<'a> {
    pub(crate) node: NodeId,
    pub(crate) term: u64,
    /// The vote of each node, where it was sent or decided.
    pub(crate) votes: BTreeMap<NodeId, &'a Event>,
}

impl<'a> Election<'a> {
    /// The votes that made a node leader at an event.
    pub(crate) fn of(past: &TraceIndex<'a>, leads: &Event) -> Option<Election<'a>> {
        let EventKind::Note { node, note: RaftEvent::Role { term, .. } } = leads.kind else {
            return None;
        };
        let from = past.start(node, leads.seq).map_or(0, |event| event.seq);
        let mut votes = BTreeMap::new();
        for (event, note) in past.notes(node, from..leads.seq) {
            if matches!(*note, RaftEvent::Vote { term: of, candidate } if of == term && candidate == node)
            {
                votes.insert(node, event);
            }
        }
        for vote in past.received(node, MessageKind::VoteResponse, from..leads.seq) {
            if vote.summary.term == term && !vote.summary.reject {
                votes.insert(vote.from, vote.sent);
            }
        }
        Some(Election { node, term, votes })
    }

    /// The node became leader when a vote of an earlier term arrived.
    fn old_vote(&self, past: &TraceIndex<'_>, leads: &Event) -> Option<Explanation> {
        let Election { node, term, .. } = *self;
        let vote = past.received(node, MessageKind::VoteResponse, 0..leads.seq).next_back()?;
        let (from, given) = (vote.from, vote.summary.term);
        let is_cause = vote.event.seq == leads.cause && !vote.summary.reject;
        let sentence = format!(
            "n{node} became leader in term {term} by counting a vote that n{from} had granted in \
             term {given}."
        );
        (is_cause && (1..term).contains(&given))
            .then(|| Explanation::new(sentence, vec![Reason::of(vote.sent)]))
    }

    /// Who voted. A leader has its own vote, also if it reports none.
    pub(crate) fn voters(&self) -> NodeSet {
        self.votes.keys().copied().chain([self.node]).filter(|node| *node <= NodeSet::MAX).collect()
    }

    /// The election as a reason, with its votes and the members that the winner knew.
    pub(crate) fn reason(&self, past: &TraceIndex<'_>, leads: &Event) -> Reason {
        let Election { node, term, .. } = *self;
        let members = past.members(node, leads.seq);
        let counted = members.map(|members| Reason::of(members.event));
        let mut votes: Vec<Reason> = self.votes.values().map(|event| Reason::of(event)).collect();
        votes.sort_by_key(|vote| std::cmp::Reverse(vote.seq));
        // Without a vote of another node, the messages of the system may have no kinds.
        let elected = match self.voters().len() {
            1 => format!("becomes leader in term {term}, with no known vote from another node"),
            _ => {
                format!("becomes leader in term {term}, elected by {}", nodes(self.voters().iter()))
            }
        };
        Reason::described(leads, elected).because(votes).because(counted)
    }
}

/// A leader without an entry that was committed.
pub(crate) fn incomplete(past: &TraceIndex<'_>, violation: &Violation) -> Option<Explanation> {
    let events: Vec<&Event> = violation.core.iter().filter_map(|seq| past.event(*seq)).collect();
    let leads = *events
        .iter()
        .find(|event| matches!(event.kind, EventKind::Note { note: RaftEvent::Role { .. }, .. }))?;
    let index = events.iter().find_map(|event| match event.kind {
        EventKind::Note { note: RaftEvent::Commit { index }, .. } => Some(index),
        _ => None,
    });
    let election = Election::of(past, leads)?;
    let mut reasons = vec![election.reason(past, leads)];
    let others = events.iter().filter(|event| event.seq != leads.seq);
    reasons.extend(others.map(|event| Reason::of(event)));
    if let Some(why) = members::stale(past, election.node, leads.seq) {
        reasons.extend(why.reasons);
        return Some(Explanation::new(why.sentence, reasons));
    }
    if let Some(why) = outdated(past, &election, leads) {
        reasons.extend(why.reasons);
        return Some(Explanation::new(why.sentence, reasons));
    }
    // A voter that had the entry would not have voted for a log without it.
    let lost = election.votes.iter().find_map(|(&voter, vote)| {
        let had = past.notes(voter, 0..vote.seq).rev().find_map(|(event, note)| match note {
            RaftEvent::Persisted { last_index, .. } if Some(*last_index) >= index => Some(event),
            _ => None,
        })?;
        let start = past.start(voter, vote.seq).filter(|start| start.seq > had.seq)?;
        loss::forgotten(past, voter, had, start.seq)
    });
    let why = lost?;
    reasons.extend(why.reasons);
    Some(Explanation::new(why.sentence, reasons))
}

/// A vote for a candidate whose log is older than that of the voter (*Raft §5.4.1*).
fn outdated(past: &TraceIndex<'_>, election: &Election<'_>, leads: &Event) -> Option<Explanation> {
    let node = election.node;
    let (term, index, own) = past.last_entry(node, leads.seq)?;
    let newer = |(&voter, vote): (&NodeId, &&Event)| {
        let last = past.last_entry(voter, vote.seq)?;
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
