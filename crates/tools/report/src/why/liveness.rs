//! Explains liveness violations by finding out what the nodes are waiting for.

use squall_history::line::{parse_op_id, parse_prefixed_number};
use squall_history::{OpId, Violation};
use squall_system::{
    EntryKind, HaltReason, MessageKind, MessageSummary, Nanos, NodeId, NodeSet, RaftEvent, Role,
};
use squall_trace::{Event, EventKind, NodeState};

use super::index;
use super::index::{Members, TraceIndex, nodes};
use super::reason::{Explanation, Reason};
use super::recovery::explain_failed_recovery;

/// How far before a liveness violation to look for messages, in nanoseconds. This is longer than
/// any election takes.
const WINDOW: Nanos = 2_000_000_000;

/// Explains the liveness violation that was reported in the event `found`.
pub(crate) fn explain_stall(
    trace: &TraceIndex<'_>,
    found: &Event,
    violation: &Violation,
) -> Option<Explanation> {
    let scene = ClusterState::of(trace, found);
    let involved: Vec<NodeId> = involved(violation);
    match &*violation.kind {
        "no-answer" => scene.unanswered(violation, &involved),
        "backlog" => scene.backlog(*involved.first()?),
        _ => scene
            .explain_blocked_sender()
            .or_else(|| scene.explain_silent_candidates())
            .or_else(|| involved.iter().find_map(|node| scene.explain_halted_node(*node)))
            .or_else(|| scene.leader_left_early())
            .or_else(|| scene.explain_stuck_joint_config())
            .or_else(|| scene.leader_gets_no_responses())
            .or_else(|| scene.explain_lagging_node(&involved)),
    }
}

/// Returns the nodes that a violation lists as involved. If it lists none, returns the nodes that
/// are named in its message.
fn involved(violation: &Violation) -> Vec<NodeId> {
    if !violation.nodes.is_empty() {
        return violation.nodes.clone();
    }
    let words = violation.message.split(|c: char| !c.is_ascii_alphanumeric());
    words.filter_map(|word| parse_prefixed_number(word, 'n')).collect()
}

impl ClusterState<'_, '_> {
    /// Detects a node that sends messages only when a client request arrives.
    fn explain_blocked_sender(&self) -> Option<Explanation> {
        let running = self.states.iter().filter(|(_, state)| state.up);
        let mut blocked = running.filter(|(node, _)| {
            let own = self.own_messages(*node).take(12);
            let causes: Vec<bool> = own
                .map(|event| {
                    let cause = self.trace.event(event.cause);
                    cause.is_some_and(|cause| matches!(cause.kind, EventKind::Attempt { .. }))
                })
                .collect();
            causes.len() >= 4 && causes.iter().all(|by_client| *by_client)
        });
        let (node, _) = *blocked.next()?;
        let role = self.trace.describe_role(node, self.seq);
        let sent = self.own_messages(node).next()?;
        let decided = self.trace.at_node(node, 0..self.seq).rev().find(|event| {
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
            Some(Reason::missing(node, "no message sent until the next client request")),
            Some(Reason::of(sent).because(self.trace.event(sent.cause).map(Reason::of))),
        ];
        Some(Explanation::new(sentence, reasons.into_iter().flatten().collect()))
    }

    /// Detects a leaderless cluster whose candidates never request votes.
    fn explain_silent_candidates(&self) -> Option<Explanation> {
        let running = || self.states.iter().filter(|(_, state)| state.up).map(|(node, _)| *node);
        let is_sending =
            |node| self.own_messages(node).next().is_some_and(|sent| sent.seq >= self.from);
        if self.leader().is_some() || running().any(is_sending) {
            return None;
        }
        let began = |node| {
            let is_candidate = |event: &&Event| {
                let EventKind::Note { note: RaftEvent::Role { role, .. }, .. } = &event.kind else {
                    return false;
                };
                matches!(role, Role::PreCandidate | Role::Candidate)
            };
            let event = self.trace.at_node(node, 0..self.seq).rev().find(is_candidate)?;
            Some((node, event))
        };
        let elections: Vec<(NodeId, &Event)> = running().filter_map(began).collect();
        let (node, _) = *elections.first()?;
        let sentence = format!(
            "n{node} started an election but has not sent any message since. Neither has any \
             other running node, so no votes are requested."
        );
        let absent = Reason::missing(node, "no vote request is sent afterwards");
        let reasons = elections.iter().map(|(_, event)| Reason::of(event)).chain([absent]);
        Some(Explanation::new(sentence, reasons.collect()))
    }

    /// Explains why `node` is down, if it has halted.
    fn explain_halted_node(&self, node: NodeId) -> Option<Explanation> {
        let state = self.state(node).filter(|state| !state.up)?;
        let halt = self.trace.stop_event(node, self.seq)?;
        let EventKind::Halt { reason, detail, .. } = &halt.kind else {
            return None;
        };
        if *reason != HaltReason::Removed {
            let mut why = explain_failed_recovery(self.trace, node, halt, detail);
            why.reasons.insert(0, Reason::of(halt));
            return Some(why);
        }
        let (leader, _) = self.leader()?;
        let members = self.trace.members(leader, self.seq)?;
        let all = members.all();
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
            Reason::of(halt).with_similar(usize::try_from(starts).unwrap_or_default()),
            Reason::missing(node, "no entry after its removal is replicated to it"),
            Reason::of(members.event),
        ];
        Some(Explanation::new(sentence, reasons))
    }

    /// Explains a leader that accepts requests faster than it can commit them.
    fn backlog(&self, node: NodeId) -> Option<Explanation> {
        let state = self.state(node)?;
        let waiting = self
            .last_index(node)
            .checked_sub(state.commit.unwrap_or(0))
            .filter(|waiting| *waiting > 0)?;
        let notes = || self.trace.raft_events(node, 0..self.seq).rev();
        let commit = notes().find(|(_, note)| matches!(note, RaftEvent::Commit { .. }));
        let last = notes().find(|(_, note)| matches!(note, RaftEvent::Append { .. }))?;
        let sentence = format!(
            "Leader n{node} has {waiting} uncommitted entries, starting at index {}, and keeps \
             accepting requests without applying backpressure.",
            state.commit.unwrap_or(0) + 1
        );
        let others = usize::try_from(waiting - 1).unwrap_or_default();
        let reasons = [
            Some(Reason::missing(node, "no request is rejected because of overload")),
            Some(Reason::of(last.0).with_similar(others)),
            commit.map(|(event, _)| Reason::of(event)),
        ];
        Some(Explanation::new(sentence, reasons.into_iter().flatten().collect()))
    }

    /// Explains a request that a node received but never responded to.
    fn unanswered(&self, violation: &Violation, involved: &[NodeId]) -> Option<Explanation> {
        let node = *involved.first()?;
        let words = violation.message.split(' ');
        let op: OpId =
            violation.ops.first().copied().or_else(|| words.into_iter().find_map(parse_op_id))?;
        let taken = self
            .trace
            .at_node(node, 0..self.seq)
            .find(|event| matches!(event.kind, EventKind::Request { id, .. } if id == op))?;
        let read_index_request =
            self.trace.at_node(node, taken.seq..self.seq).find_map(|event| match &event.kind {
                EventKind::Send { message, summary, .. }
                    if summary.kind == MessageKind::ReadIndex && event.cause == taken.cause =>
                {
                    Some((event, *message))
                }
                _ => None,
            });
        let role = self.trace.describe_role(node, taken.seq);
        let who = format!("n{node}");
        let mut reasons = vec![Reason::absent(
            &*who,
            format!("no response to op {op}, and no retry of the ReadIndex request"),
        )];
        let sentence = match read_index_request {
            Some((event, message)) => {
                let fate = self.trace.delivery_or_drop(message);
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

    /// Explains a follower that doesn't catch up, either because the leader has stopped sending it
    /// entries or because the follower doesn't accept them.
    pub(super) fn explain_lagging_node(&self, involved: &[NodeId]) -> Option<Explanation> {
        let (leader, _) = self.leader()?;
        let newest = self.last_index(leader);
        let lags = |node: &NodeId| {
            let runs = self.state(*node).is_some_and(|other| other.up);
            *node != leader && runs && self.last_index(*node) < newest
        };
        let others = self.states.iter().map(|(node, _)| *node);
        let node = involved.iter().copied().chain(others).find(|node| lags(node))?;
        let last = self.last_index(node);
        let (event, summary) = self.sent(leader, node).find(|(_, summary)| {
            summary.kind == MessageKind::Snapshot
                || summary.kind == MessageKind::Append && summary.entries.unwrap_or(0) > 0
        })?;
        if event.seq >= self.from {
            return self.explain_rejected_snapshots(leader, node);
        }
        let EventKind::Send { message, .. } = &event.kind else {
            return None;
        };
        let fate = self.trace.delivery_or_drop(*message);
        let answer = self.sent(node, leader).filter(|(answer, summary)| {
            answer.seq > event.seq && summary.kind == MessageKind::AppendResponse
        });
        let answer = answer.last().and_then(|(answer, _)| {
            Some((answer, self.trace.delivery_or_drop(answer.kind.subject().message?)?))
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
            Some(Reason::missing(leader, format!("no entries sent to n{node} since then"))),
            answer.map(|(event, fate)| Reason::of(fate).because([Reason::of(event)])),
            fate.map(Reason::of),
            Some(Reason::of(event)),
        ];
        Some(Explanation::new(sentence, reasons.into_iter().flatten().collect()))
    }

    /// Explains a node that keeps receiving snapshots but never installs one.
    fn explain_rejected_snapshots(&self, leader: NodeId, node: NodeId) -> Option<Explanation> {
        let snapshots = self.trace.received(node, MessageKind::Snapshot, self.from..self.seq);
        let snapshots: Vec<_> = snapshots.collect();
        let last = snapshots.last()?;
        let taken = self
            .trace
            .raft_events(leader, 0..self.seq)
            .rev()
            .find(|(_, note)| matches!(note, RaftEvent::SnapshotTaken { .. }));
        let members = taken.and_then(|(event, _)| self.trace.members(leader, event.seq));
        let then = members.filter(|members| {
            let all = members.all();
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
            Some(Reason::of(last.event).with_similar(snapshots.len() - 1)),
            Some(Reason::missing(node, "no snapshot installed")),
            taken.map(|(event, _)| Reason::of(event)),
            then.map(|members| Reason::of(members.event)),
        ];
        Some(Explanation::new(sentence, reasons.into_iter().flatten().collect()))
    }

    /// Detects a removed leader that halted before the remaining nodes could continue without it.
    pub(super) fn leader_left_early(&self) -> Option<Explanation> {
        if self.leader().is_some() {
            return None;
        }
        let gone = |node: NodeId| {
            self.trace.at_node(node, 0..self.seq).find(|event| {
                matches!(event.kind, EventKind::Halt { reason: HaltReason::Removed, .. })
            })
        };
        let last = self.trace.last_election(self.seq)?;
        let (node, _, _) = last;
        let halt = gone(node)?;
        let left = self.trace.raft_events(node, 0..halt.seq).rev().find_map(index::members)?;
        let voters = left.voters;
        let (voter, state) = voters
            .iter()
            .find_map(|voter| Some((voter, self.state(voter).filter(|state| state.up)?)))?;
        if state.role == Some(Role::Learner) {
            return Some(self.unaware_voter(halt, left, (node, voter)));
        }
        if state.commit.unwrap_or(0) >= left.index {
            return None;
        }
        let sentence = format!(
            "Leader n{node} was removed by entry {} and halted immediately. n{voter} never \
             learned that entry {} was committed (its commit index is {}), so it still needs the \
             vote of n{node} to elect a leader.",
            left.index,
            left.index,
            state.commit.unwrap_or(0)
        );
        let last_sent = self.sent(node, voter).next().map(|(event, _)| Reason::of(event));
        let absent = format!("no message to n{voter} with commit index {}", left.index);
        let own = self.trace.members(voter, self.seq).map(|members| Reason::of(members.event));
        let reasons = [
            own,
            Some(Reason::of(halt)),
            Some(Reason::missing(node, absent)),
            Some(Reason::of(left.event)),
            last_sent,
        ];
        Some(Explanation::new(sentence, reasons.into_iter().flatten().collect()))
    }

    /// Explains a cluster that can't elect a leader because a remaining voter still considers
    /// itself a learner.
    fn unaware_voter(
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
        let own = self.trace.members(voter, self.seq).map(|members| Reason::of(members.event));
        let absent = format!("no configuration with n{voter} as a voter");
        let reasons = [
            own,
            Some(Reason::of(halt)),
            Some(Reason::missing(voter, absent)),
            Some(Reason::of(left.event)),
        ];
        Explanation::new(sentence, reasons.into_iter().flatten().collect())
    }

    /// Detects a joint configuration that the cluster never leaves.
    pub(super) fn explain_stuck_joint_config(&self) -> Option<Explanation> {
        let (leader, state) = self.leader()?;
        let members = self.trace.members(leader, self.seq)?;
        let since = self.trace.event(self.from)?;
        if members.outgoing.is_empty() || members.event.at > since.at {
            return None;
        }
        let ends: Vec<&Event> = self
            .trace
            .raft_events(leader, members.event.seq..self.seq)
            .filter(|(_, note)| {
                matches!(note, RaftEvent::Append { kind: EntryKind::Conf, index, .. }
                    if *index <= state.commit.unwrap_or(0))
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
            Reason::missing(leader, "no new configuration after that entry"),
            Reason::of(last).with_similar(ends.len() - 1),
            Reason::of(members.event),
        ];
        Some(Explanation::new(sentence, reasons))
    }

    /// Detects a leader that gets no responses, because other nodes are in a later term or their
    /// messages are dropped.
    pub(super) fn leader_gets_no_responses(&self) -> Option<Explanation> {
        let (leader, state) = self.leader()?;
        let members = self.trace.members(leader, self.seq)?;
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
                state.term.unwrap_or(0),
                nodes(later.iter().copied()),
                self.state(first)?.term?
            );
            let raised = self
                .trace
                .raft_events(first, 0..self.seq)
                .rev()
                .find(|(_, note)| matches!(note, RaftEvent::Role { .. }));
            let ignored = self.sent(leader, first).next();
            let reasons = [
                ignored.map(|(event, _)| Reason::of(event)),
                Some(Reason::missing(first, format!("no response to n{leader}"))),
                raised.map(|(event, _)| Reason::of(event)),
            ];
            return Some(Explanation::new(sentence, reasons.into_iter().flatten().collect()));
        }
        let answered = |voter: &NodeId| {
            let kinds = [MessageKind::HeartbeatResponse, MessageKind::AppendResponse];
            kinds.into_iter().any(|kind| {
                self.trace.received(leader, kind, self.from..self.seq).any(|m| m.from == *voter)
            })
        };
        let silent: NodeSet =
            voters.iter().filter(|voter| *voter != leader && !answered(voter)).collect();
        if voters.has_majority_in(voters.difference(silent)) {
            return None;
        }
        let voter = silent.iter().next()?;
        let lost = self.trace.at_node(voter, self.from..self.seq).rev().find(
            |event| matches!(&event.kind, EventKind::Drop { message, .. } if message.to == leader),
        );
        let sentence = format!(
            "n{leader} is leader in term {} but cannot reach a quorum, because no messages from \
             {} arrive. It does not step down, and its heartbeats prevent the other nodes from \
             electing a new leader.",
            state.term.unwrap_or(0),
            nodes(silent.iter()),
        );
        let beat = self.sent(leader, voter).next().map(|(event, _)| Reason::of(event));
        let reasons = [
            beat,
            Some(Reason::missing(leader, "does not step down after losing its quorum")),
            lost.map(|event| self.trace.reason_with_fault(event)),
        ];
        Some(Explanation::new(sentence, reasons.into_iter().flatten().collect()))
    }
}

/// The state of every node at the time of a liveness violation, and the range of recent events in
/// which to look for its cause.
pub(super) struct ClusterState<'a, 'b> {
    pub(super) trace: &'b TraceIndex<'a>,
    /// The sequence number of the violation.
    pub(super) seq: u64,
    /// The sequence number of the first event that occurred at most [`WINDOW`] before the
    /// violation.
    pub(super) from: u64,
    /// The state of every node that has started.
    pub(super) states: Vec<(NodeId, NodeState)>,
}

impl<'a, 'b> ClusterState<'a, 'b> {
    /// Captures the state of the cluster at the event `found`.
    pub(super) fn of(trace: &'b TraceIndex<'a>, found: &Event) -> ClusterState<'a, 'b> {
        let window = found.at.saturating_sub(WINDOW);
        let before = trace.range(0..found.seq);
        let first = before.get(before.partition_point(|event| event.at < window));
        let nodes = trace.nodes().filter(|node| trace.start_event(*node, found.seq).is_some());
        let states = nodes.map(|node| (node, trace.state(node, found.seq))).collect();
        ClusterState { trace, seq: found.seq, from: first.map_or(0, |event| event.seq), states }
    }
}

impl<'a> ClusterState<'a, '_> {
    pub(super) fn state(&self, node: NodeId) -> Option<&NodeState> {
        self.states.iter().find(|(id, _)| *id == node).map(|(_, state)| state)
    }

    pub(super) fn leader(&self) -> Option<(NodeId, &NodeState)> {
        let leaders =
            self.states.iter().filter(|(_, state)| state.up && state.role == Some(Role::Leader));
        leaders.max_by_key(|(_, state)| state.term.unwrap_or(0)).map(|(node, state)| (*node, state))
    }

    pub(super) fn last_index(&self, node: NodeId) -> u64 {
        self.trace.last_index(node, self.seq)
    }

    /// Returns the messages from one node to another, newest first.
    pub(super) fn sent(
        &self,
        from: NodeId,
        to: NodeId,
    ) -> impl Iterator<Item = (&'a Event, &'a MessageSummary)> {
        self.trace.at_node(from, 0..self.seq).rev().filter_map(move |event| match &event.kind {
            EventKind::Send { message, summary, .. }
                if message.to == to && message.from == from =>
            {
                Some((event, summary))
            }
            _ => None,
        })
    }

    /// Returns the events in which the node sent a heartbeat, a vote request or a response, newest
    /// first. Unlike appends, these messages should be sent even when no client is active.
    pub(super) fn own_messages(&self, node: NodeId) -> impl Iterator<Item = &'a Event> {
        const OWN: [MessageKind; 7] = [
            MessageKind::Heartbeat,
            MessageKind::HeartbeatResponse,
            MessageKind::AppendResponse,
            MessageKind::PreVote,
            MessageKind::PreVoteResponse,
            MessageKind::Vote,
            MessageKind::VoteResponse,
        ];
        self.trace.at_node(node, 0..self.seq).rev().filter(|event| {
            matches!(&event.kind, EventKind::Send { summary, .. } if OWN.contains(&summary.kind))
        })
    }
}
