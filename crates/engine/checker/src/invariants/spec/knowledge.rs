//! The facts that a node can have learned from the messages that were delivered to it.
//!
//! A message is delivered to a mailbox, so the node may handle it much later, and the node's Raft
//! events may lag behind its real state. Knowledge is therefore an upper bound: it includes every
//! fact that the node *could* know. If a summary omits a field, the recipient is assumed to have
//! received the most permissive value.

use std::collections::VecDeque;

use squall_system::MessageKind::{
    Append, AppendResponse, Heartbeat, HeartbeatResponse, Other, PreVote, PreVoteResponse, Propose,
    ReadIndex, ReadIndexResponse, Snapshot, TimeoutNow, TransferLeader, Vote, VoteResponse,
};
use squall_system::{MessageKind, MessageSummary, Nanos, NodeId, NodeSet, Role};
use squall_trace::{Event, MessageId};

use super::{Settings, element};
use crate::configuration::Configuration;
use crate::replica::Replica;

/// The number of unconfirmed ReadIndex requests that are remembered for each follower. Older ones
/// count as confirmed.
const READ_REQUESTS_MAX: usize = 64;

/// The sequence number and virtual time of an event.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Moment {
    pub(super) seq: u64,
    pub(super) at: Nanos,
}

impl Moment {
    pub(super) fn of(event: &Event) -> Moment {
        Moment { seq: event.seq, at: event.at }
    }
}

/// A term and a log index. The order is that of Raft §5.4.1: by term, and then by index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position {
    pub(super) term: u64,
    pub(super) index: u64,
}

impl Position {
    /// Returns the position of the node's last entry, unless its term is unknown.
    pub(super) fn last_of(replica: &Replica) -> Option<Position> {
        let index = replica.log.last_index();
        Some(Position { term: replica.log.term_at(index)?, index })
    }

    /// Returns the index if the position is from `term` or later, and otherwise 0.
    pub(super) fn index_in(self, term: u64) -> u64 {
        if self.term >= term { self.index } else { 0 }
    }
}

impl std::fmt::Display for Position {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "entry {} (term {})", self.index, self.term)
    }
}

/// A message in flight.
#[derive(Clone, Copy, Debug)]
pub(super) struct Message {
    pub(super) number: u64,
    pub(super) sent: Moment,
    /// The send event of the latest message that the sender had received from the recipient. This
    /// message cannot be a response to anything sent after that.
    pub(super) echo: Moment,
    pub(super) kind: MessageKind,
    /// Whether the contents are unknown, in which case the message could justify any step.
    pub(super) is_opaque: bool,
    /// Whether the sender may be campaigning because its leader told it to.
    pub(super) is_transfer: bool,
    /// Whether the sender has reached `term`, as opposed to repeating a proposed term.
    pub(super) is_own_term: bool,
    /// For a ReadIndex request, the other nodes on whose behalf the sender may be forwarding it.
    pub(super) origins: NodeSet,
    pub(super) reject: Option<bool>,
    pub(super) entries: Option<u32>,
    /// The term, or 0 for a kind of message that needs none.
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
            echo: sent,
            kind,
            is_opaque: needs_term && term.is_none(),
            is_transfer: false,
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

    pub(super) fn opaque(sent: Moment) -> Message {
        Message { is_opaque: true, ..Message::new(0, sent, &MessageSummary::new(Other)) }
    }

    /// Returns the log entry that the message refers to.
    pub(super) fn position(&self) -> Option<Position> {
        Some(Position { term: self.log_term?, index: self.index? })
    }

    /// Returns the last index that an append or a snapshot covers.
    pub(super) fn end(&self) -> Option<u64> {
        let entries = if self.kind == Snapshot { 0 } else { self.entries? };
        Some(self.index?.saturating_add(entries.into()))
    }
}

/// The messages that a node has received, and the commitments it has made, since it last started.
#[derive(Debug, Default)]
pub(super) struct Knowledge {
    pub(super) peers: Vec<Peer>,
    /// Whether any message has been delivered.
    pub(super) has_received: bool,
    /// Whether the node has sent any message.
    pub(super) has_sent: bool,
    /// Whether an opaque message has been delivered.
    pub(super) has_opaque: bool,
    /// The highest term in any message, except for the proposed terms of pre-votes.
    pub(super) term: u64,
    /// The highest term in a message from a leader.
    pub(super) leader_term: u64,
    /// The highest index that a message declared to be committed.
    pub(super) declared_commit: u64,
    /// The highest index that the node may commit: one that a message declared committed, and up to
    /// which the node's log is known to match its leader's.
    pub(super) committable: u64,
    /// The end of the entries from earlier leaders that may still be waiting in the mailbox.
    unsettled: u64,
    /// The end of the entries that the latest leader has sent, with that leader's term.
    offered: Position,
    /// The last entry that the node acknowledged, with the term of the acknowledgment, and the
    /// sequence number of the message.
    pub(super) acknowledged: (Position, u64),
    /// The latest term in which a leader told the node to campaign.
    pub(super) timeout_now_term: Option<u64>,
    /// The send event of the node's latest ReadIndex request that a leader has validly answered.
    pub(super) read_confirmed: u64,
    /// The nodes whose ReadIndex requests have been delivered.
    pub(super) readers: NodeSet,
    /// A message that obliges the node to become a follower.
    pub(super) pending_step_down: Option<PendingStepDown>,
    /// The latest message that is known to have reset the node's election timer.
    pub(super) timer_reset: Option<Contact>,
    /// A reason why the node shouldn't have started its current campaign.
    pub(super) ineligible: Option<Ineligible>,
    /// The index and append event of the latest membership change that the node has committed.
    pub(super) committed_change: Option<(u64, u64)>,
    /// The configuration that the node has just replaced, and the turn in which it did. The node
    /// may have counted a quorum before it switched.
    pub(super) replaced: Option<(Configuration, u64)>,
    /// The time at which the node last changed its configuration.
    pub(super) reconfigured_at: Nanos,
    /// The durable term and vote, and the event that reported them. `None` if they are unknown.
    pub(super) durable_vote: Option<(u64, NodeId, u64)>,
    /// The latest event that changed the node's term or vote in memory.
    pub(super) vote_changed: u64,
    /// The node's latest successful sync.
    pub(super) synced: u64,
    /// The sequence number of the node's latest timer event. Cleared when that event causes a
    /// heartbeat, so that each round is counted once.
    pub(super) timer: Option<u64>,
    pub(super) turns_without_disk_io: TurnsWithoutDiskIo,
    pub(super) leadership: Leadership,
}

/// The turns in which a node that isn't the leader has sent messages since its last disk operation.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct TurnsWithoutDiskIo {
    pub(super) first: u64,
    pub(super) last: u64,
    pub(super) count: u32,
}

/// A delivered request that the node has to answer.
#[derive(Clone, Copy, Debug)]
pub(super) struct OpenRequest {
    pub(super) kind: MessageKind,
    pub(super) term: u64,
    pub(super) seq: u64,
}

/// Returns the slot in [`Peer::open_requests`] that a request or response of this kind belongs to.
#[inline]
pub(super) fn exchange_of(kind: MessageKind) -> usize {
    match kind {
        Vote | VoteResponse => 0,
        PreVote | PreVoteResponse => 1,
        _ => 2,
    }
}

/// The state of a node's latest term as leader.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Leadership {
    pub(super) term: u64,
    /// The event in which the node became leader.
    pub(super) elected: u64,
    /// The end of the log at that time.
    pub(super) inherited: u64,
    /// The number of timer events that have caused heartbeats. This is a lower bound on the number
    /// of ticks, however the node's clock behaves.
    pub(super) rounds: u64,
    /// The latest round in which check-quorum may have started afresh.
    pub(super) quorum_round: u64,
    /// The current transfer's target, the last log index when the transfer began, and the sequence
    /// number of the event that began it.
    pub(super) transfer: Option<(NodeId, u64, u64)>,
    /// The targets of all transfers in this term that have not ended.
    pub(super) successors: NodeSet,
    /// The event in which the node first told another one to campaign.
    pub(super) handed_over: Option<u64>,
}

/// A delivered message that proves that the node's term or candidacy is over.
#[derive(Clone, Copy, Debug)]
pub(super) struct PendingStepDown {
    pub(super) from: NodeId,
    pub(super) term: u64,
    pub(super) seq: u64,
    /// A turn by the end of which the node has handled the message.
    pub(super) handled_by: Option<u64>,
}

/// The delivery of a message from a leader or a candidate.
#[derive(Clone, Copy, Debug)]
pub(super) struct Contact {
    pub(super) from: NodeId,
    pub(super) term: u64,
    pub(super) is_leader: bool,
    pub(super) delivered: Moment,
}

/// A reason why a node may not campaign.
#[derive(Clone, Copy, Debug)]
pub(super) enum Ineligible {
    NotVoter,
    /// The node has committed the membership change at `index`, but not adopted it.
    Outdated {
        index: u64,
        seq: u64,
    },
}

/// The messages that a node has exchanged with one peer.
#[derive(Clone, Debug, Default)]
pub(super) struct Peer {
    /// Whether an opaque message has been delivered from the peer.
    pub(super) is_opaque: bool,
    /// The send event of the peer's latest delivered message.
    pub(super) latest: Moment,
    /// The send event of the node's latest message that the peer could have responded to.
    pub(super) confirmed: Moment,
    pub(super) contact: Option<Contact>,
    /// The oldest unanswered vote request, pre-vote request, and append or heartbeat.
    pub(super) open_requests: [Option<OpenRequest>; 3],
    /// The terms for which the peer has requested pre-votes, as a bit set of the terms modulo 64.
    pub(super) pre_vote_terms: u64,
    pub(super) pre_vote_request: VoteRequest,
    pub(super) vote_request: VoteRequest,
    /// The latest terms in which the peer granted a pre-vote and a vote.
    pub(super) pre_vote_granted: Option<u64>,
    pub(super) vote_granted: u64,
    /// The last index up to which the peer's appends could have verified this node's log, paired
    /// with the term of those appends.
    pub(super) verified: Position,
    /// The last entry that the peer acknowledged, with the term of the acknowledgment.
    pub(super) matched: Position,
    /// The delivery and send events of the peer's ReadIndex requests that await a quorum.
    pub(super) read_requests: VecDeque<(u64, u64)>,
    /// The send event of the peer's latest ReadIndex request that a quorum could have confirmed.
    pub(super) read_confirmed: u64,
    /// The heartbeat round in which the node last heard from the peer, and the delivery event.
    pub(super) heard: (u64, u64),
    /// The number of rounds in which the peer has responded since it was last sent entries.
    pub(super) idle_rounds: u64,
    /// An index that the peer has to acknowledge before the leader can resume sending entries.
    pub(super) awaited: u64,
}

/// The latest vote request that a node received from a peer.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct VoteRequest {
    pub(super) term: u64,
    pub(super) seq: u64,
    /// The candidate's last entry. `None` if it is unknown, or if a stale request has also arrived,
    /// because a refusal might then be the response to that request.
    pub(super) last: Option<Position>,
    /// A reason to refuse that applied to every copy of the request.
    pub(super) objection: Option<Objection>,
}

/// A reason to refuse a vote.
#[derive(Clone, Copy, Debug)]
pub(super) enum Objection {
    /// The candidate's last entry is behind the voter's, which was appended by the event `seq`.
    StaleLog { theirs: Position, ours: Position, seq: u64 },
    /// The voter heard from a leader only `age` nanoseconds before the request arrived.
    LiveLeader { contact: Contact, age: Nanos },
}

impl Settings {
    /// Returns a lower bound on the time that an election timer takes to expire. It allows for a
    /// tick that is already due, and for one that waits in the mailbox.
    pub(super) fn shortest_timeout(&self) -> Nanos {
        self.election_timeout.unwrap_or(0).saturating_sub(2 * self.tick)
    }
}

impl Knowledge {
    /// Discards everything that a restart erases. The last term in which the node was leader is
    /// kept, because some systems remain leader across a restart.
    pub(super) fn restart(&mut self) {
        let leadership = Leadership { term: self.leadership.term, ..Leadership::default() };
        *self = Knowledge { leadership, ..Knowledge::default() };
    }

    #[inline]
    pub(super) fn peer(&mut self, id: NodeId) -> &mut Peer {
        element(&mut self.peers, id)
    }

    /// Adds the facts in a delivered message. `is_ordered` is true if the node handles messages in
    /// the order of their delivery.
    pub(super) fn receive(
        &mut self,
        (now, id): (Moment, MessageId),
        message: &Message,
        state: &Replica,
        (settings, is_ordered): (&Settings, bool),
    ) {
        let Message { kind, term, .. } = *message;
        let (from, round) = (id.from, self.leadership.rounds);
        let is_granted = message.reject != Some(true);
        self.has_received = true;
        if !message.is_opaque && self.must_answer(id, message, state, settings) {
            let open = &mut self.peer(from).open_requests[exchange_of(kind)];
            open.get_or_insert(OpenRequest { kind, term, seq: now.seq });
        }
        let peer = element(&mut self.peers, from);
        peer.latest = peer.latest.max(message.sent);
        let is_new_round = std::mem::replace(&mut peer.heard, (round, now.seq)).0 < round;
        if message.is_opaque {
            (peer.is_opaque, self.has_opaque) = (true, true);
            peer.confirmed = peer.confirmed.max(message.echo);
            self.read_confirmed = self.read_confirmed.max(message.echo.seq);
            return;
        }
        let is_current = term == state.term || term > state.term && state.role != Role::Leader;
        if is_current && matches!(kind, AppendResponse | HeartbeatResponse | VoteResponse) {
            peer.confirmed = peer.confirmed.max(message.echo);
        }
        if !matches!(kind, Append | Snapshot | Heartbeat) {
            // raft-rs, for example, spreads the commit index through vote messages.
            self.committable = self.committable.max(message.commit.unwrap_or(0));
        }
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
            AppendResponse if is_granted && message.index != Some(0) => {
                let index = message.index.unwrap_or(u64::MAX);
                peer.matched = peer.matched.max(Position { term, index });
            }
            HeartbeatResponse if is_current && is_new_round => peer.idle_rounds += 1,
            ReadIndex => self.receive_read_request(now, from, message),
            ReadIndexResponse => {
                self.read_confirmed = self.read_confirmed.max(message.echo.seq);
                self.committable = self.committable.max(message.index.unwrap_or(u64::MAX));
            }
            TimeoutNow => self.timeout_now_term = self.timeout_now_term.max(Some(term)),
            _ => {}
        }
        self.term = self.term.max(term);
        if term > state.term || state.role == Role::Candidate {
            self.note_deposition((now, id), message, state);
        }
    }

    /// Returns whether the recipient has to respond to a request, whatever else is in its mailbox.
    ///
    /// Without pre-vote and check-quorum, a node may ignore a stale leader, because its own election
    /// will depose that leader. A node may ignore a vote request that is stale or comes from a
    /// non-voter and, with check-quorum, any request for a later term while it may have a leader.
    #[inline]
    fn must_answer(
        &self,
        id: MessageId,
        request: &Message,
        state: &Replica,
        settings: &Settings,
    ) -> bool {
        let configuration = state.configuration.unwrap_or_default();
        let may_vote = || {
            let is_leaderless = matches!(state.role, Role::Follower | Role::Learner)
                && self.leader_term < state.term.max(1);
            settings.has_no_leases
                && configuration.all_voters().contains(id.from)
                && (!settings.check_quorum || is_leaderless || request.term <= state.term)
        };
        let is_due = match request.kind {
            Append | Heartbeat => settings.pre_vote || settings.check_quorum,
            Vote => request.term >= self.term.max(state.term) && may_vote(),
            PreVote => may_vote(),
            _ => false,
        };
        is_due && !self.has_opaque && configuration.members().contains(id.to)
    }

    /// Records an append, snapshot or heartbeat that is not known to be out of date.
    fn receive_from_leader(
        &mut self,
        now: Moment,
        from: NodeId,
        message: &Message,
        state: &Replica,
        is_ordered: bool,
    ) {
        let Message { kind, term, .. } = *message;
        self.leader_term = self.leader_term.max(term);
        if term > self.offered.term {
            let is_settled = self.acknowledged.0 >= self.offered;
            self.unsettled = if is_settled { 0 } else { self.unsettled.max(self.offered.index) };
            self.offered = Position { term, index: 0 };
        }
        let peer = element(&mut self.peers, from);
        let verified = peer.verified.index_in(term);
        // An append verifies nothing if its consistency check is certain to fail. A node that has
        // sent nothing yet may still be recovering, and may not have reported its log.
        let is_log_known = is_ordered && self.has_sent;
        let is_mismatch = |previous: Position| {
            let known = verified.max(self.unsettled).max(state.commit).max(state.log.base_index());
            previous.index > known
                && previous.term != self.leadership.term
                && state.log.term_at(previous.index) != Some(previous.term)
        };
        if kind == Snapshot
            || kind == Append && !(is_log_known && message.position().is_some_and(is_mismatch))
        {
            let end = Position { term, index: message.end().unwrap_or(u64::MAX) };
            (peer.verified, self.offered) = (peer.verified.max(end), self.offered.max(end));
        }
        if kind != Snapshot {
            peer.contact = Some(Contact { from, term, is_leader: true, delivered: now });
        }
        let commit = if kind == Snapshot { message.index } else { message.commit };
        let commit = commit.unwrap_or(u64::MAX);
        self.declared_commit = self.declared_commit.max(commit);
        let verified = peer.verified.index.max(if kind == Heartbeat { commit } else { 0 });
        self.committable = self.committable.max(self.declared_commit.min(verified));
    }

    fn receive_read_request(&mut self, now: Moment, from: NodeId, request: &Message) {
        let mut origins = request.origins;
        origins.insert(from);
        self.readers = self.readers.union(origins);
        for origin in origins.iter() {
            let peer = self.peer(origin);
            peer.read_requests.push_back((now.seq, request.sent.seq));
            peer.confirm_read_requests(|_, remaining| remaining > READ_REQUESTS_MAX);
        }
    }

    fn receive_vote_request(
        &mut self,
        now: Moment,
        from: NodeId,
        request: &Message,
        state: &Replica,
        settings: &Settings,
    ) {
        let term = request.term;
        let stale_log = request.position().zip(Position::last_of(state));
        let stale_log = stale_log.filter(|(theirs, ours)| theirs < ours).map(|(theirs, ours)| {
            Objection::StaleLog { theirs, ours, seq: state.log.seq_at(ours.index) }
        });
        let live_leader = self.timer_reset.and_then(|contact| {
            let age = now.at - contact.delivered.at;
            let still_follows = contact.is_leader
                && contact.term >= self.term.max(state.term)
                && self.timeout_now_term < Some(contact.term)
                && !self.has_opaque;
            let is_disruptive =
                settings.check_quorum && term > contact.term && !request.is_transfer;
            (still_follows && is_disruptive && age < settings.shortest_timeout())
                .then_some(Objection::LiveLeader { contact, age })
        });
        let objection = stale_log.or(live_leader);
        let peer = element(&mut self.peers, from);
        peer.pre_vote_terms |= u64::from(request.kind == PreVote) << (term % 64);
        let latest =
            if request.kind == Vote { &mut peer.vote_request } else { &mut peer.pre_vote_request };
        if term < latest.term.max(state.term) {
            latest.last = None;
            return;
        }
        // If any copy of the request was acceptable, the voter may grant the others too.
        if term > latest.term {
            *latest = VoteRequest { term, seq: now.seq, last: request.position(), objection };
        } else if objection.is_none() {
            latest.objection = None;
        }
        if request.kind == Vote {
            peer.contact = Some(Contact { from, term, is_leader: false, delivered: now });
        }
    }

    /// Records that the node has to become a follower, if `message` calls for it. A node may ignore
    /// vote requests, messages from non-members, and all messages once it has been removed.
    fn note_deposition(
        &mut self,
        (now, id): (Moment, MessageId),
        message: &Message,
        state: &Replica,
    ) {
        let deposes = match message.kind {
            Append | Heartbeat => message.term >= state.term,
            AppendResponse | HeartbeatResponse | VoteResponse | PreVoteResponse => {
                message.term > state.term
            }
            _ => false,
        };
        let members = state.configuration.unwrap_or_default().members();
        if deposes && members.contains(id.from) && members.contains(id.to) {
            let (from, term) = (id.from, message.term);
            self.pending_step_down.get_or_insert(PendingStepDown {
                from,
                term,
                seq: now.seq,
                handled_by: None,
            });
        }
    }
}

impl Peer {
    /// Confirms the oldest ReadIndex requests for as long as `is_confirmed` holds. It is passed a
    /// request's delivery event and the number of remaining requests.
    pub(super) fn confirm_read_requests(&mut self, is_confirmed: impl Fn(u64, usize) -> bool) {
        while let Some(&(delivered, sent)) = self.read_requests.front()
            && is_confirmed(delivered, self.read_requests.len())
        {
            self.read_confirmed = self.read_confirmed.max(sent);
            self.read_requests.pop_front();
        }
    }
}
