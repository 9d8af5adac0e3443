//! Tracks what each node could have learned from the messages delivered to it.
//!
//! The trace records when a message reaches a node's mailbox, but not when the node handles it, and
//! the node's Raft events may lag behind its real state. [`Knowledge`] is therefore an upper bound:
//! it includes every fact that the node *could* know. If a message summary omits a field, the field
//! is assumed to have the most permissive value. A step that even this upper bound doesn't justify
//! is certainly a bug.
//!
//! Events are identified by their sequence numbers in the trace. For example, a field that holds a
//! "send event" holds the sequence number of the event in which a message was sent.

use std::collections::VecDeque;
use std::hint::cold_path;

use squall_system::MessageKind::{
    Append, AppendResponse, Heartbeat, HeartbeatResponse, Other, PreVote, PreVoteResponse, Propose,
    ReadIndex, ReadIndexResponse, Snapshot, TimeoutNow, TransferLeader, Vote, VoteResponse,
};
use squall_system::{MessageKind, MessageSummary, Nanos, NodeId, NodeSet, RaftTerm, Role};
use squall_trace::{FaultId, MessageId, Moment};

use super::Settings;
use crate::configuration::Configuration;
use crate::per_node::element;
use crate::replica::Replica;

/// The maximum number of unconfirmed ReadIndex requests that are tracked for each follower. Older
/// requests are assumed to have been confirmed.
const READ_REQUESTS_MAX: usize = 64;

/// A log index paired with a term, ordered by term and then by index (Raft §5.4.1).
///
/// The term is usually that of the entry at the index. Where noted, it is instead the term in which
/// the index was sent or acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position {
    pub(super) term: u64,
    pub(super) index: u64,
}

impl Position {
    /// Returns the position of the node's last log entry, or `None` if its term is unknown.
    pub(super) fn last_of(replica: &Replica) -> Option<Position> {
        let index = replica.log.last_index();
        Some(Position { term: replica.log.term_at(index)?, index })
    }

    /// Returns the index if this position's term is at least `term`, and 0 otherwise.
    pub(super) fn index_in(self, term: u64) -> u64 {
        if self.term >= term { self.index } else { 0 }
    }
}

impl std::fmt::Display for Position {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "entry {} (term {})", self.index, RaftTerm(self.term))
    }
}

/// The summary of a message in flight, together with facts about its sender at the time of sending.
#[derive(Clone, Copy, Debug)]
pub(super) struct Message {
    /// The message's sequence number on its link.
    pub(super) number: u64,
    pub(super) sent: Moment,
    /// The send event of the latest message that this one could be a response to, which is the
    /// latest message that the sender had received from the recipient.
    ///
    /// For a ReadIndex response, `seq` is narrowed to the latest request that the leader was
    /// allowed to answer.
    pub(super) responds_to: Moment,
    pub(super) kind: MessageKind,
    /// Whether the contents are unknown. An opaque message is assumed to justify any step.
    pub(super) is_opaque: bool,
    /// For a vote request, whether the candidate may have been told to campaign by `TimeoutNow`.
    pub(super) is_transfer: bool,
    /// For a vote request, whether the campaign is known to have been started by `TimeoutNow`.
    pub(super) is_known_transfer: bool,
    /// The send event of the latest heartbeat that the sender had received from the recipient.
    pub(super) last_heartbeat: u64,
    /// Whether the sender has reached `term`. If not, `term` was only proposed in a pre-vote.
    pub(super) is_own_term: bool,
    /// For a ReadIndex request, the other nodes on whose behalf the sender may be forwarding it.
    pub(super) origins: NodeSet,
    pub(super) reject: Option<bool>,
    pub(super) entries: Option<u32>,
    /// The term in the message, or 0 if the summary has none.
    pub(super) term: u64,
    pub(super) index: Option<u64>,
    pub(super) log_term: Option<u64>,
    pub(super) commit: Option<u64>,
}

impl Message {
    #[inline]
    pub(super) fn new(number: u64, sent: Moment, summary: &MessageSummary) -> Message {
        let MessageSummary { kind, reject, entries, term, index, log_term, commit, .. } = *summary;
        let needs_term = !matches!(kind, Propose | ReadIndex | TransferLeader | Other);
        Message {
            number,
            sent,
            responds_to: sent,
            kind,
            is_opaque: needs_term && term.is_none(),
            is_transfer: false,
            is_known_transfer: false,
            last_heartbeat: 0,
            origins: NodeSet::EMPTY,
            is_own_term: true,
            reject,
            entries,
            term: term.unwrap_or(0),
            index,
            log_term,
            commit,
        }
    }

    /// Creates a message whose contents are unknown.
    pub(super) fn opaque(sent: Moment) -> Message {
        Message { is_opaque: true, ..Message::new(0, sent, &MessageSummary::new(Other)) }
    }

    /// Converts a heartbeat to an empty append, and a heartbeat response to an append response.
    pub(super) fn treat_heartbeat_as_append(&mut self) {
        match self.kind {
            Heartbeat => {
                self.kind = Append;
                self.entries = Some(0);
            }
            HeartbeatResponse => self.kind = AppendResponse,
            _ => {}
        }
    }

    /// Returns the log position in the message: the candidate's last entry in a vote request, the
    /// entry that precedes the new ones in an append, or the last entry included in a snapshot.
    pub(super) fn position(&self) -> Option<Position> {
        Some(Position { term: self.log_term?, index: self.index? })
    }

    /// Returns the last index that an append or a snapshot covers.
    pub(super) fn end(&self) -> Option<u64> {
        let entries = if self.kind == Snapshot { 0 } else { self.entries? };
        Some(self.index?.saturating_add(entries.into()))
    }
}

/// A summary of the messages that a node has sent and received since it last started, and of the
/// obligations that follow from them.
#[derive(Debug, Default)]
pub(super) struct Knowledge {
    /// The state of the exchange with each peer, indexed by node ID.
    pub(super) peers: Vec<Peer>,
    /// Whether any message has been delivered.
    pub(super) has_received: bool,
    /// Whether the node has sent any message.
    pub(super) has_sent: bool,
    /// Whether an opaque message has been delivered.
    pub(super) has_opaque: bool,
    /// Whether a message of kind `Other` has been delivered.
    pub(super) has_unclassified: bool,
    /// The event that started this incarnation of the node.
    pub(super) started: Moment,
    /// The highest term in any delivered message, excluding terms that a pre-vote only proposed.
    pub(super) term: u64,
    /// The highest term in any append, heartbeat or snapshot delivered from a leader.
    pub(super) leader_term: u64,
    /// The second highest term in any append, heartbeat or snapshot delivered from a leader.
    pub(super) previous_leader_term: u64,
    /// Whether any snapshot, or part of one, has been delivered.
    pub(super) has_snapshot: bool,
    /// The highest index covered by any delivered snapshot.
    pub(super) snapshot_end: u64,
    /// A suspicious truncation, which is checked when the node next sends a message.
    pub(super) truncation: Option<Truncation>,
    /// The event in which the node removed the entry of its current configuration from its log.
    pub(super) change_removed: Option<u64>,
    /// The highest index that a leader's message has declared committed.
    pub(super) declared_commit: u64,
    /// The highest index that the node may commit as a follower. A message has declared this index
    /// committed, and the node's log is known to match the leader's up to it.
    pub(super) committable: u64,
    /// The highest index received from earlier leaders, or 0 if the node has acknowledged all of
    /// their entries. Unacknowledged entries may still be in the mailbox, so the log that the node
    /// has reported may be out of date up to this index.
    earlier_leaders_end: u64,
    /// The highest index received from the latest leader, paired with that leader's term.
    received_end: Position,
    /// The highest index that the node has acknowledged, paired with the term of the
    /// acknowledgment, and the acknowledgment's send event.
    pub(super) acknowledged: (Position, u64),
    /// Whether the node has acknowledged an entry that it didn't have. If so, a log that ends before
    /// `acknowledged` is no evidence of a truncation.
    pub(super) has_acknowledged_beyond_log: bool,
    /// The time of the latest input that may have started a leadership transfer. The node may have
    /// to wait for its disk before it can report the transfer.
    pub(super) transfer_requested: Option<Nanos>,
    /// The highest term in which the node received `TimeoutNow`.
    pub(super) timeout_now_term: Option<u64>,
    /// The latest term for which the node is known to have campaigned because of `TimeoutNow`.
    pub(super) transfer_campaign: Option<u64>,
    /// The send event of the node's latest ReadIndex request for which it may have received a valid
    /// response.
    pub(super) read_confirmed: u64,
    /// The nodes whose ReadIndex requests this node has received, and may forward to the leader.
    pub(super) read_requesters: NodeSet,
    /// A delivered message that requires the node to become a follower, until the node does so.
    pub(super) pending_step_down: Option<PendingStepDown>,
    /// The latest message that is known to have reset the node's election timer.
    pub(super) timer_reset: Option<Contact>,
    /// The latest message from a leader, if this node's response may have extended the leader's
    /// lease. The lease remains valid even if this node restarts or moves to a later term
    /// (thesis §6.4.1).
    pub(super) lease_contact: Option<Contact>,
    /// The reason, if any, why the node was not allowed to start its current campaign.
    pub(super) ineligible: Option<Ineligible>,
    /// The index and append event of a membership change that the node has committed.
    pub(super) committed_change: Option<(u64, u64)>,
    /// The node's previous configuration, and the turn in which it was replaced. During that turn,
    /// the node may have counted a quorum in either configuration.
    pub(super) old_configuration: Option<(Configuration, u64)>,
    /// The time at which the node last changed its configuration.
    pub(super) reconfigured_at: Nanos,
    /// The durable term, the durable vote, and the event that reported them, or `None` if the node
    /// didn't report a term when it recovered.
    pub(super) durable_vote: Option<(u64, NodeId, u64)>,
    /// The latest event that changed the node's term or vote in memory.
    pub(super) vote_changed: u64,
    /// The latest event at which a sync of a file or directory began that has since succeeded.
    pub(super) synced: u64,
    /// The events at which the syncs in flight began.
    syncs_in_flight: Vec<u64>,
    /// The node's latest timer event. It is cleared by the first heartbeat that it causes, so that
    /// each round of heartbeats is counted once.
    pub(super) timer: Option<u64>,
    /// The node's latest timer event, whether or not it has caused a heartbeat.
    pub(super) last_timer: Option<u64>,
    pub(super) turns_without_disk_io: TurnsWithoutDiskIo,
    pub(super) election_timer: ElectionTimer,
    pub(super) leadership: Leadership,
}

/// A lower bound on how long a follower's election timer has been running.
///
/// The trace omits idle ticks, so the bound is the length of an interval in which nothing could have
/// reset the timer or kept it from ticking. An interval starts when the follower sends a message
/// after it has handled every message that could reset the timer. It ends when the next such
/// message arrives. It is discarded if the node changes its state, is suspended by a fault, or may
/// have been blocked on the disk.
#[derive(Debug, Default)]
pub(super) struct ElectionTimer {
    running_since: Option<Moment>,
    /// The latest input's event and time. If the node is idle, this event starts its next turn.
    last_input: Moment,
    /// The delivery event of the latest message that may reset the timer.
    last_reset: u64,
    /// The delivery event of the latest vote request or stale message. These are the messages that
    /// are most likely to reset the timer by mistake.
    pub(super) last_disturbance: u64,
    /// The active faults that keep the node's timers from firing.
    faults: Vec<FaultId>,
}

impl ElectionTimer {
    /// Records the arrival of an input.
    #[inline]
    pub(super) fn input(&mut self, input: Moment, may_reset: bool) {
        self.running_since.take_if(|since| since.seq < self.last_reset);
        self.last_input = input;
        if may_reset {
            self.last_reset = input.seq;
        }
    }

    /// Starts an interval at `now`, unless one is in progress or a reset may still be pending.
    #[inline]
    pub(super) fn start(&mut self, now: Moment, turn: u64) {
        let is_running = self.running_since.is_some_and(|since| since.seq > self.last_reset);
        if !is_running && turn >= self.last_reset && self.faults.is_empty() {
            self.running_since = Some(now);
        }
    }

    /// Returns the start of the interval and its length when `turn` began. If the node takes a
    /// tick or more to handle its latest input, it may be missing ticks, so the interval is discarded.
    #[inline]
    pub(super) fn elapsed(
        &mut self,
        now: Moment,
        turn: u64,
        tick: Nanos,
    ) -> Option<(Moment, Nanos)> {
        let since = self.running_since?;
        let input = self.last_input;
        if turn != input.seq || now.at.saturating_sub(input.at) >= tick {
            self.forget();
            return None;
        }
        Some((since, input.at.saturating_sub(since.at)))
    }

    #[inline]
    pub(super) fn forget(&mut self) {
        self.running_since = None;
    }

    pub(super) fn suspend(&mut self, fault: FaultId) {
        self.faults.push(fault);
        self.forget();
    }

    pub(super) fn resume(&mut self, fault: FaultId) {
        self.faults.retain(|other| *other != fault);
    }
}

/// The ReadIndex requests that a leader has received from a peer since it last answered one.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct UnansweredReads {
    /// The delivery event of the first request.
    pub(super) first: Option<u64>,
    /// The delivery event of the next request to count, once a quorum has confirmed it.
    pub(super) waiting: Option<u64>,
    /// The number of requests that a quorum has confirmed, counting at most one per heartbeat round.
    pub(super) confirmed: u64,
}

/// A run of turns in which a node other than the leader sent messages but performed no disk I/O.
///
/// A response may be held back until a write completes. After several such turns, no write can be
/// pending, so a missing response is a bug.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct TurnsWithoutDiskIo {
    pub(super) first: u64,
    pub(super) last: u64,
    pub(super) count: u32,
}

/// A delivered request to which the node must respond, but hasn't yet.
#[derive(Clone, Copy, Debug)]
pub(super) struct OpenRequest {
    pub(super) kind: MessageKind,
    pub(super) term: u64,
    pub(super) delivered: Moment,
}

/// Returns the index into [`Peer::open_requests`] for a request or response of the given kind. Vote
/// and pre-vote requests come before appends and heartbeats.
#[inline]
pub(super) fn request_slot(kind: MessageKind) -> usize {
    match kind {
        Vote | VoteResponse => 0,
        PreVote | PreVoteResponse => 1,
        _ => 2,
    }
}

/// The state of a node during its current or most recent term as leader.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Leadership {
    pub(super) term: u64,
    /// The event in which the node became leader.
    pub(super) elected: u64,
    /// The last log index at the time of the election. Entries up to this index were inherited from
    /// earlier leaders.
    pub(super) inherited: u64,
    /// The number of heartbeat rounds, that is, timer events that caused heartbeats. This is a
    /// lower bound on the number of ticks, even if the node's clock is faulty.
    pub(super) rounds: u64,
    /// The latest round in which the leader may have restarted its check-quorum interval. An
    /// election, a leadership transfer and a configuration change can all restart it.
    pub(super) quorum_round: u64,
    /// The leadership transfer in progress: its target, the last log index when it began, and the
    /// event that began it.
    pub(super) transfer: Option<(NodeId, u64, Moment)>,
    /// The targets of all transfers in this term that have not ended.
    pub(super) transfer_targets: NodeSet,
    /// The event in which the leader first sent `TimeoutNow`.
    pub(super) timeout_now_sent: Option<u64>,
}

/// A delivered message that requires its recipient to become a follower, because it shows a later
/// term or, to a candidate, that another node has won the election.
#[derive(Clone, Copy, Debug)]
pub(super) struct PendingStepDown {
    pub(super) from: NodeId,
    pub(super) term: u64,
    /// The delivery event.
    pub(super) seq: u64,
    /// The first turn in which the node sent a message after the delivery. The node must have
    /// stepped down by the end of that turn.
    pub(super) handled_by: Option<u64>,
}

/// The delivery of a message that may reset the recipient's election timer: an append or heartbeat
/// from a leader, or a vote request from a candidate.
#[derive(Clone, Copy, Debug)]
pub(super) struct Contact {
    pub(super) from: NodeId,
    pub(super) term: u64,
    pub(super) is_leader: bool,
    pub(super) delivered: Moment,
}

/// A truncation that removed entries which are also in the leader's log.
#[derive(Clone, Copy, Debug)]
pub(super) struct Truncation {
    pub(super) leader: NodeId,
    pub(super) leader_term: u64,
    /// The last removed entry that the leader also has.
    pub(super) last_match: Position,
    /// The events in which the node appended and removed the entry at `last_match`.
    pub(super) evidence: [u64; 2],
}

/// A reason why a node is not allowed to campaign.
#[derive(Clone, Copy, Debug)]
pub(super) enum Ineligible {
    /// The node is not a voter in its configuration, and that configuration is committed.
    NotVoter,
    /// The node has committed the membership change at `index`, which it appended in the event
    /// `seq`, but has not adopted it.
    Outdated { index: u64, seq: u64 },
}

/// A summary of the messages that a node has exchanged with one peer.
#[derive(Clone, Debug, Default)]
pub(super) struct Peer {
    /// Whether an opaque message has been delivered from the peer.
    pub(super) is_opaque: bool,
    /// The send event of the latest message delivered from the peer.
    pub(super) last_sent: Moment,
    /// The send event of this node's latest message to which the peer may have responded. A
    /// response confirms that the peer had not moved to a later term when that message was sent.
    pub(super) responded_to: Moment,
    /// The latest append, heartbeat or vote request delivered from the peer.
    pub(super) contact: Option<Contact>,
    /// The peer's oldest unanswered request of each kind, indexed by [`request_slot`].
    pub(super) open_requests: [Option<OpenRequest>; 3],
    /// The terms for which the peer has requested pre-votes, as a bit set of the terms modulo 64.
    pub(super) pre_vote_terms: u64,
    pub(super) pre_vote_request: VoteRequest,
    pub(super) vote_request: VoteRequest,
    /// The latest term for which the peer granted a pre-vote.
    pub(super) pre_vote_granted: Option<u64>,
    /// The latest term in which the peer granted its vote, or 0 if it never has.
    pub(super) vote_granted: u64,
    /// The highest index up to which the peer's appends and snapshots may have shown that the two
    /// logs match, paired with the term in which the peer sent them.
    pub(super) verified: Position,
    /// The highest index that the peer has acknowledged (Raft's `matchIndex`), paired with the term
    /// of the acknowledgment.
    pub(super) matched: Position,
    /// The delivery event and the send event of each ReadIndex request from the peer that is
    /// waiting for a quorum, oldest first.
    pub(super) read_requests: VecDeque<(u64, u64)>,
    /// The send event of the peer's latest ReadIndex request that a quorum could have confirmed.
    pub(super) read_confirmed: u64,
    pub(super) unanswered_reads: UnansweredReads,
    /// The send event of the latest heartbeat delivered from the peer.
    pub(super) last_heartbeat: u64,
    /// The send event of this node's latest heartbeat to which the peer may have responded.
    pub(super) answered_heartbeat: u64,
    /// The heartbeat round and the delivery event of the latest message from the peer.
    pub(super) last_heard: (u64, u64),
    /// The number of heartbeat rounds in which the peer has responded since it was last sent
    /// entries or a snapshot.
    pub(super) idle_rounds: u64,
    /// The index that the peer must acknowledge before the leader is required to send it more
    /// entries, such as the index of a snapshot in flight.
    pub(super) awaited_index: u64,
}

/// The latest vote or pre-vote request that a node has received from a peer.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct VoteRequest {
    pub(super) term: u64,
    /// The delivery event of the first request for `term`.
    pub(super) seq: u64,
    /// The candidate's last entry, or `None` if it is unknown. Also `None` once a stale request has
    /// arrived from the same peer, because a refusal could be the response to that one.
    pub(super) last: Option<Position>,
    /// A reason why the node must refuse, if there was one for every copy of the request.
    pub(super) objection: Option<Objection>,
    /// The number of the peer's requests, from this one onward, that the node has not answered.
    pub(super) unanswered: u32,
}

/// A reason why a node must refuse a vote or pre-vote.
#[derive(Clone, Copy, Debug)]
pub(super) enum Objection {
    /// The candidate's log is less up to date than the voter's. The voter appended its last entry
    /// in the event `seq`.
    StaleLog { theirs: Position, ours: Position, seq: u64 },
    /// The voter heard from a leader only `age` nanoseconds before the request arrived.
    LiveLeader { contact: Contact, age: Nanos },
    /// The voter restarted only `age` nanoseconds before the request arrived, so it can't tell
    /// whether the lease that `contact` extended has expired.
    RecentRestart { contact: Contact, started: u64, age: Nanos },
}

impl Settings {
    /// Returns a lower bound on the time between resetting an election timer and its expiry.
    ///
    /// The bound is two ticks less than the election timeout, because one tick may be about to fire
    /// and another may be waiting in the mailbox.
    pub(super) fn shortest_timeout(&self) -> Nanos {
        self.election_timeout.unwrap_or(0).saturating_sub(2 * self.tick)
    }
}

impl Knowledge {
    /// Records that a sync has begun in the event `seq`.
    pub(super) fn begin_sync(&mut self, seq: u64) {
        self.syncs_in_flight.push(seq);
    }

    /// Records that a sync has ended in the event `seq`, which has the given `cause`.
    ///
    /// A sync only covers the writes from before it began. If several can be in flight, the end of each
    /// names its beginning as its cause. A node that does nothing during a sync has no such event.
    pub(super) fn end_sync(&mut self, seq: u64, cause: u64, has_succeeded: bool) {
        let began = match self.syncs_in_flight.iter().position(|start| *start == cause) {
            Some(position) => self.syncs_in_flight.remove(position),
            None => self.syncs_in_flight.pop().unwrap_or(seq),
        };
        if has_succeeded {
            self.synced = self.synced.max(began);
        }
    }

    /// Clears the knowledge of a node that has restarted. Keeps the last term in which it was
    /// leader, because some systems remain leader across a restart.
    pub(super) fn restart(&mut self, started: Moment) {
        let leadership = Leadership { term: self.leadership.term, ..Leadership::default() };
        let lease_contact = self.lease_contact;
        *self = Knowledge { started, leadership, lease_contact, ..Knowledge::default() };
    }

    #[inline]
    pub(super) fn peer(&mut self, id: NodeId) -> &mut Peer {
        element(&mut self.peers, id)
    }

    /// Records everything that the node can learn from a delivered message.
    ///
    /// `is_ordered` specifies whether the node handles messages in the order of delivery.
    pub(super) fn receive(
        &mut self,
        (now, id): (Moment, MessageId),
        message: &Message,
        state: &Replica,
        (settings, is_ordered): (&Settings, bool),
    ) {
        let Message { kind, term, .. } = *message;
        let from = id.from;
        self.has_received = true;
        self.notify_election_timer(now, message, state);
        if !message.is_opaque && self.must_respond(id, message, state, settings) {
            let open = &mut self.peer(from).open_requests[request_slot(kind)];
            open.get_or_insert(OpenRequest { kind, term, delivered: now });
        }

        let round = self.leadership.rounds;
        let peer = element(&mut self.peers, from);
        let is_new_round = peer.last_heard.0 < round;
        peer.last_heard = (round, now.seq);
        peer.last_sent = peer.last_sent.max(message.sent);

        // An opaque message may be a response to anything that its sender had received.
        if message.is_opaque {
            cold_path();
            peer.is_opaque = true;
            self.has_opaque = true;
            peer.responded_to = peer.responded_to.max(message.responds_to);
            self.read_confirmed = self.read_confirmed.max(message.responds_to.seq);
            return;
        }

        self.has_snapshot |= kind == Snapshot;
        self.has_unclassified |= kind == Other;
        let is_current = term == state.term || term > state.term && state.role != Role::Leader;
        if is_current && matches!(kind, AppendResponse | HeartbeatResponse | VoteResponse) {
            peer.responded_to = peer.responded_to.max(message.responds_to);
        }
        if !matches!(kind, Append | Snapshot | Heartbeat) {
            // Other messages may carry a commit index too. In raft-rs, for example, vote messages
            // do.
            self.committable = self.committable.max(message.commit.unwrap_or(0));
        }

        let is_granted = message.reject != Some(true);
        match kind {
            // A pre-vote carries a proposed term, and must not change the recipient's state.
            PreVote => return self.receive_vote_request(now, from, message, state, settings),
            PreVoteResponse if is_granted => {
                peer.pre_vote_granted = Some(term.max(self.term).max(state.term));
                self.term = self.term.max(if message.is_own_term { term } else { 0 });
                return;
            }
            Vote => self.receive_vote_request(now, from, message, state, settings),
            VoteResponse if is_granted => peer.vote_granted = peer.vote_granted.max(term),
            Append | Snapshot | Heartbeat if term >= state.term => {
                self.receive_from_leader(now, from, message, state, is_ordered);
            }
            // The commit index of a deposed leader remains valid, and openraft 0.10 adopts it.
            Append | Heartbeat => {
                let commit = message.commit.unwrap_or(0);
                self.declared_commit = self.declared_commit.max(commit);
                self.committable = self.committable.max(commit.min(self.received_end.index));
            }
            AppendResponse if is_granted && message.index != Some(0) => {
                let index = message.index.unwrap_or(u64::MAX);
                peer.matched = peer.matched.max(Position { term, index });
            }
            HeartbeatResponse if is_current => {
                peer.idle_rounds += u64::from(is_new_round);
                peer.answered_heartbeat = peer.answered_heartbeat.max(message.last_heartbeat);
            }
            ReadIndex => self.receive_read_request(now, from, message, state),
            ReadIndexResponse => {
                self.read_confirmed = self.read_confirmed.max(message.responds_to.seq);
                self.committable = self.committable.max(message.index.unwrap_or(u64::MAX));
            }
            TimeoutNow => self.timeout_now_term = self.timeout_now_term.max(Some(term)),
            _ => {}
        }

        self.term = self.term.max(term);
        if term > state.term || state.role == Role::Candidate {
            cold_path();
            self.require_step_down((now, id), message, state);
        }
    }

    /// Tells the election timer about a delivered message, and whether the message may reset it.
    #[inline]
    fn notify_election_timer(&mut self, now: Moment, message: &Message, state: &Replica) {
        // Granting a vote resets the timer too, but merely receiving the request doesn't.
        let is_request = matches!(message.kind, Vote | PreVote | Propose | ReadIndex);
        let is_stale = (1..state.term).contains(&message.term);
        self.election_timer.input(now, message.is_opaque || !(is_request || is_stale));

        if is_stale || matches!(message.kind, Vote | PreVote) {
            cold_path();
            self.election_timer.last_disturbance = now.seq;
        }
    }

    /// Returns whether the recipient must respond to `request`, no matter which other messages it
    /// handles first.
    ///
    /// Appends and heartbeats require a response only with pre-vote or check-quorum. Without them,
    /// a node may ignore a stale leader, because the node's next election will depose that leader.
    ///
    /// A node may ignore a vote request that is stale or comes from a non-voter. While it may have a
    /// leader, it may ignore all vote and pre-vote requests, and a system that uses leases may always
    /// do so. The last two exceptions don't apply during a leadership transfer (thesis §4.2.3, §9.6).
    #[inline]
    fn must_respond(
        &self,
        id: MessageId,
        request: &Message,
        state: &Replica,
        settings: &Settings,
    ) -> bool {
        let configuration = state.configuration.unwrap_or_default();
        let may_vote = || {
            let is_leaderless = self.leader_term < state.term.max(1)
                && match state.role {
                    Role::Follower | Role::Learner => true,
                    Role::PreCandidate | Role::Candidate => request.term <= state.term,
                    Role::Leader => false,
                };
            let is_free = settings.has_no_leases && is_leaderless;
            configuration.all_voters().contains(id.from) && (is_free || request.is_known_transfer)
        };

        let is_required = match request.kind {
            Append | Heartbeat => settings.pre_vote || settings.check_quorum,
            Vote => request.term >= self.term.max(state.term) && may_vote(),
            PreVote => may_vote(),
            _ => false,
        };
        is_required && !self.has_opaque && configuration.members().contains(id.to)
    }

    /// Records an append, snapshot or heartbeat whose term is at least the node's reported term.
    fn receive_from_leader(
        &mut self,
        now: Moment,
        from: NodeId,
        message: &Message,
        state: &Replica,
        is_ordered: bool,
    ) {
        let Message { kind, term, .. } = *message;
        if term != self.leader_term {
            self.previous_leader_term = self.previous_leader_term.max(term.min(self.leader_term));
            self.leader_term = self.leader_term.max(term);
        }
        if kind == Snapshot {
            self.snapshot_end = self.snapshot_end.max(message.index.unwrap_or(u64::MAX));
        }

        if term > self.received_end.term {
            let is_acknowledged = self.acknowledged.0 >= self.received_end;
            self.earlier_leaders_end = if is_acknowledged {
                0
            } else {
                self.earlier_leaders_end.max(self.received_end.index)
            };
            self.received_end = Position { term, index: 0 };
        }

        let peer = element(&mut self.peers, from);
        let verified = peer.verified.index_in(term);

        // An append shows that the logs match unless its consistency check is certain to fail. That
        // is only certain if the node has finished recovering its log.
        let has_recovered = self.has_sent || state.recovered && !state.is_recovering;
        let is_log_known = is_ordered && has_recovered;
        let is_mismatch = |previous: Position| {
            let known = verified
                .max(self.earlier_leaders_end)
                .max(state.commit)
                .max(state.log.base_index());
            previous.index > known
                && previous.term != self.leadership.term
                && state.log.term_at(previous.index) != Some(previous.term)
        };

        if kind == Snapshot
            || kind == Append && !(is_log_known && message.position().is_some_and(is_mismatch))
        {
            let end = Position { term, index: message.end().unwrap_or(u64::MAX) };
            peer.verified = peer.verified.max(end);
            self.received_end = self.received_end.max(end);
        }

        if kind == Heartbeat {
            peer.last_heartbeat = peer.last_heartbeat.max(message.sent.seq);
        }
        if kind != Snapshot {
            peer.contact = Some(Contact { from, term, is_leader: true, delivered: now });
        }

        let commit = if kind == Snapshot { message.index } else { message.commit };
        let commit = commit.unwrap_or(u64::MAX);
        self.declared_commit = self.declared_commit.max(commit);
        // A heartbeat has no consistency check, so the follower has to trust that the leader has
        // limited the commit index to the entries that match.
        let verified = peer.verified.index.max(if kind == Heartbeat { commit } else { 0 });
        self.committable = self.committable.max(self.declared_commit.min(verified));
    }

    /// Queues a ReadIndex request for its sender, and for every node on whose behalf the sender may
    /// have forwarded it.
    fn receive_read_request(
        &mut self,
        now: Moment,
        from: NodeId,
        request: &Message,
        state: &Replica,
    ) {
        // A leader may drop an outdated request, and any request before it has committed an entry
        // in its term. The response to a forwarded request goes to the original requester.
        let can_answer = state.role == Role::Leader && state.commit > self.leadership.inherited;

        let peer = self.peer(from);
        if can_answer && request.sent == peer.last_sent && request.origins.is_empty() {
            peer.unanswered_reads.first.get_or_insert(now.seq);
            peer.unanswered_reads.waiting.get_or_insert(now.seq);
        }

        let mut origins = request.origins;
        origins.insert(from);
        self.read_requesters = self.read_requesters.union(origins);
        for origin in origins.iter() {
            let peer = self.peer(origin);
            peer.read_requests.push_back((now.seq, request.sent.seq));
            peer.confirm_read_requests(|_, remaining| remaining > READ_REQUESTS_MAX);
        }
    }

    /// Records a vote or pre-vote request, together with any reason why the node must refuse it.
    fn receive_vote_request(
        &mut self,
        now: Moment,
        from: NodeId,
        request: &Message,
        state: &Replica,
        settings: &Settings,
    ) {
        let term = request.term;
        let objection = stale_log_objection(request, state)
            .or_else(|| self.live_leader_objection(now, request, state, settings));

        let peer = element(&mut self.peers, from);
        peer.pre_vote_terms |= u64::from(request.kind == PreVote) << (term % 64);
        let latest =
            if request.kind == Vote { &mut peer.vote_request } else { &mut peer.pre_vote_request };
        if term < latest.term.max(state.term) {
            latest.last = None;
            latest.unanswered += 1;
            return;
        }

        // A response can't be matched to a particular copy of a repeated request, so the node may
        // grant the vote if any copy was acceptable.
        if term > latest.term {
            // An earlier request may still be in the mailbox, and be refused in this term.
            let last = if latest.unanswered == 0 { request.position() } else { None };
            *latest = VoteRequest { term, seq: now.seq, last, objection, unanswered: 0 };
        } else if objection.is_none() {
            latest.objection = None;
        }
        latest.unanswered += 1;

        if request.kind == Vote {
            peer.contact = Some(Contact { from, term, is_leader: false, delivered: now });
        }
    }

    /// Returns the reason, if any, why the node must refuse a vote or pre-vote request because its
    /// leader may still be alive (thesis §4.2.3, §6.4.1).
    fn live_leader_objection(
        &self,
        now: Moment,
        request: &Message,
        state: &Replica,
        settings: &Settings,
    ) -> Option<Objection> {
        let is_current_leader =
            |contact: Contact| contact.is_leader && contact.term >= self.term.max(state.term);
        let contact = match self.timer_reset {
            Some(contact) if settings.check_quorum && is_current_leader(contact) => contact,
            _ if settings.has_leases => self.lease_contact?,
            _ => return None,
        };

        // A leadership transfer releases the node from its leader, and an opaque message may have
        // been part of one.
        let is_released =
            request.is_transfer || self.timeout_now_term >= Some(contact.term) || self.has_opaque;
        if is_released || request.term <= contact.term {
            return None;
        }

        let age = now.at - contact.delivered.at;
        let uptime = now.at - self.started.at;
        if age < settings.shortest_timeout() {
            Some(Objection::LiveLeader { contact, age })
        } else if uptime < settings.shortest_timeout() {
            Some(Objection::RecentRestart { contact, started: self.started.seq, age: uptime })
        } else {
            None
        }
    }

    /// Records that the node must become a follower, if `message` shows a later term or comes from
    /// the leader of the term in which the node is a candidate.
    ///
    /// Vote requests and messages from non-members never require a step-down, and neither does any
    /// message to a node that has been removed from the cluster.
    fn require_step_down(
        &mut self,
        (now, id): (Moment, MessageId),
        message: &Message,
        state: &Replica,
    ) {
        let must_step_down = match message.kind {
            Append | Heartbeat => message.term >= state.term,
            AppendResponse | HeartbeatResponse | VoteResponse | PreVoteResponse => {
                message.term > state.term
            }
            _ => false,
        };

        let members = state.configuration.unwrap_or_default().members();
        if must_step_down && members.contains(id.from) && members.contains(id.to) {
            let from = id.from;
            let term = message.term;
            self.pending_step_down.get_or_insert(PendingStepDown {
                from,
                term,
                seq: now.seq,
                handled_by: None,
            });
        }
    }
}

/// Returns an objection if the candidate's log is known to be less up to date than the voter's
/// (Raft §5.4.1).
fn stale_log_objection(request: &Message, voter: &Replica) -> Option<Objection> {
    let theirs = request.position()?;
    let ours = Position::last_of(voter)?;
    if theirs >= ours {
        return None;
    }
    Some(Objection::StaleLog { theirs, ours, seq: voter.log.seq_at(ours.index) })
}

impl Peer {
    /// Marks ReadIndex requests as confirmed, oldest first, until `is_confirmed` returns `false`.
    ///
    /// `is_confirmed` receives a request's delivery event and the number of requests still queued.
    pub(super) fn confirm_read_requests(&mut self, is_confirmed: impl Fn(u64, usize) -> bool) {
        while let Some(&(delivered, sent)) = self.read_requests.front()
            && is_confirmed(delivered, self.read_requests.len())
        {
            self.read_confirmed = self.read_confirmed.max(sent);
            self.read_requests.pop_front();
        }
    }
}
