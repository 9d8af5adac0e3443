//! The node: its parts, its inputs, and what others can see of it.

use raft::eraftpb::{Entry, Message};
use raft::{RawNode, SnapshotStatus, StateRole};
use squall_system::{
    Boot, Calls, Capabilities, Contract, DiskFailure, EntryMark, FileNames, Halt, HaltReason,
    Input, Key, LinkContract, Nanos, NodeId, NodeSet, Refusal, Reply, RequestId, RestartContract,
    Role, Setup, Summary, System, Table, Timer, Value, View,
};

use crate::asked_reads::AskedReads;
use crate::conf::Conf;
use crate::config::Config;
use crate::deliveries::Deliveries;
use crate::election_timeout::ElectionTimeout;
use crate::lease::Lease;
use crate::message;
use crate::notes::Reported;
use crate::pieces::{BACKGROUND, InPieces};
use crate::proposals::Proposals;
use crate::reads::Reads;
use crate::store::{Effects, Store};
use crate::transfer::Transfer;
use crate::unsaved::Unsaved;
use squall_kit::machine::Machine;

/// The table of a leader that is bounded by [`Config::uncommitted_bytes_max`].
const OPEN_BYTES: &str = "bytes of open proposals";

/// The node's only timer.
pub(crate) const TICK: Timer = Timer("tick");

/// Whether a node takes part, leaves, or has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lifecycle {
    /// It takes part.
    Member,
    /// Its removal is committed, and perhaps no other node knows that: it led, or it has restarted.
    /// It leads for one more election timeout. It sends heartbeats then and ignores the answers,
    /// because the library panics on answers to a leader that is no member. Afterwards it follows
    /// for a while: as long as the others do not know the commit, they may need its vote and log.
    Leaving {
        /// The tick at which it no longer leads.
        yields: u64,
        /// The tick at which it halts.
        halts: u64,
    },
    /// It has ended itself.
    Halted,
}

/// A node of the replicated key-value store.
///
/// * Nothing touches the library between `ready` and `advance`.
/// * An entry is applied once, in order, without a gap.
/// * A message that promises something is sent after the sync of what it promises.
pub struct RaftNode {
    pub(crate) id: NodeId,
    pub(crate) config: Config,
    pub(crate) raw: RawNode<Store>,
    pub(crate) machine: Machine,
    pub(crate) conf: Conf,
    /// Whether a configuration has had this node as a member. Until then it learns of older ones.
    pub(crate) was_member: bool,
    pub(crate) election_timeout: ElectionTimeout,
    /// Ticks since the node started.
    pub(crate) ticks: u64,
    /// The last index that the state machine has applied.
    pub(crate) applied: u64,
    /// Bytes of the entries that were applied since the last snapshot.
    pub(crate) applied_bytes: u64,
    /// Committed entries that are not applied yet.
    pub(crate) waiting: Vec<Entry>,
    /// What the notes have reported so far.
    pub(crate) reported: Reported,
    pub(crate) proposals: Proposals,
    pub(crate) reads: Reads,
    pub(crate) asked_reads: AskedReads,
    pub(crate) lease: Lease,
    /// The tick at which a leader was last heard; the start counts as hearing one.
    pub(crate) leader_heard: u64,
    pub(crate) transfer: Option<Transfer>,
    /// The request that waits for the end of the present joint configuration.
    pub(crate) joint: Option<RequestId>,
    /// The tick at which that wait ends: a node that was removed may never learn of the end.
    pub(crate) joint_deadline: u64,
    pub(crate) deliveries: Deliveries,
    pub(crate) lifecycle: Lifecycle,
    /// What was submitted to the disk and is not known to be durable.
    pub(crate) unsaved: Unsaved,
    pub(crate) pieces: InPieces,
    /// Nodes to which no connection is up.
    pub(crate) unreachable: NodeSet,
}

impl System for RaftNode {
    type Config = Config;
    type Message = Box<Message>;

    fn contract(config: &Config) -> Contract {
        Contract {
            link: LinkContract::DATAGRAMS,
            restart: RestartContract::Durable,
            voters_min: 1,
            files: FileNames::USUAL,
            setup: &[Setup::MEMBERS],
            settings: Config::SUPPORT,
            segment_entries_max: config.segment_entries_max(),
            capabilities: Capabilities {
                delete: true,
                cas: true,
                append: true,
                calls: Calls::All,
                sessions: true,
                membership: true,
                joint: true,
                learners: true,
                transfer: true,
                lease_reads: config.leases,
                answers: true,
                undisturbed: config.pre_vote && config.check_quorum,
            },
        }
    }

    fn configured(config: &Config, setup: &Setup) -> Config {
        config.with(setup)
    }

    fn boot(config: &Config, boot: Boot, effects: &Effects) -> Result<Self, Halt> {
        crate::boot::boot(config, None, boot, effects)
    }

    #[inline]
    fn handle(&mut self, now: Nanos, input: Input<Box<Message>>, effects: &Effects) {
        let is_leaving = matches!(self.lifecycle, Lifecycle::Leaving { .. });
        match input {
            // A halted node halts again: the failure has dropped its waiting effects, the halt among them.
            Input::DiskFailed(failure) => self.lose_disk(&failure, effects),
            _ if self.lifecycle == Lifecycle::Halted => {}
            Input::Completed { failure: Some(failure), .. } => self.lose_disk(&failure, effects),
            Input::Completed { token, .. } if token & BACKGROUND != 0 => {
                self.snapshot_saved(token, effects);
            }
            Input::Completed { token, .. } => self.persisted(token, effects),
            Input::Stop => {
                self.refuse_all(effects);
                self.halt(HaltReason::Stopped, "asked to stop".into(), effects);
            }
            Input::Timer(TICK) => self.tick(now, effects),
            Input::Timer(_) => {}
            Input::Message { .. } if is_leaving && self.leads() => {}
            Input::Message { message, .. } => self.step(message, effects),
            Input::Request { id, .. } if is_leaving => {
                effects.reply(id, Reply::Failed(Refusal::Stopping));
            }
            Input::Request { id, request } => self.request(now, id, request, effects),
            Input::Delivery { .. } | Input::Link { .. } if is_leaving => {}
            Input::Delivery { to, token, delivered } => {
                if self.deliveries.end(to, token) {
                    let status =
                        if delivered { SnapshotStatus::Finish } else { SnapshotStatus::Failure };
                    self.raw.report_snapshot(to, status);
                }
            }
            Input::Link { peer, up: true } => self.unreachable.remove(peer),
            Input::Link { peer, up: false } => {
                self.unreachable.insert(peer);
                self.raw.report_unreachable(peer);
            }
        }
    }

    fn flush(&mut self, now: Nanos, effects: &Effects) {
        if self.lifecycle != Lifecycle::Halted {
            self.drain(now, effects);
        }
    }

    fn view(&self) -> View {
        let raft = &self.raw.raft;
        View {
            role: self.role(),
            term: raft.term,
            vote: raft.vote,
            leader: raft.leader_id,
            commit: raft.raft_log.committed,
            applied: self.applied,
            first_index: raft.raft_log.first_index(),
            last_index: raft.raft_log.last_index(),
            digest: self.machine.digest(),
            voters: self.conf.voters,
            outgoing: self.conf.outgoing,
            learners: self.conf.learners,
        }
    }

    fn entry(&self, index: u64) -> Option<EntryMark> {
        self.raw.store().entry(index).map(message::mark)
    }

    fn tables(&self) -> Vec<Table> {
        vec![
            Table::up_to(self.config.uncommitted_bytes_max, OPEN_BYTES, self.open_bytes()),
            Table::of_requests("waiting reads", self.reads.len()),
            Table::of_requests("waiting proposals", self.proposals.len()),
        ]
    }

    fn summary(message: &Box<Message>) -> Summary {
        message::summary(message)
    }

    fn encode(message: &Box<Message>, out: &mut Vec<u8>) {
        message::encode(message, out);
    }

    fn decode(bytes: &[u8]) -> Result<Box<Message>, String> {
        message::decode(bytes).map(Box::new)
    }
}

impl RaftNode {
    /// Bytes of the proposals that this leader took and that are not committed. The oldest of them does
    /// not count: a leader without proposals may take one of any size.
    fn open_bytes(&self) -> u64 {
        if !self.leads() {
            return 0;
        }
        let (log, term) = (&self.raw.raft.raft_log, self.raw.raft.term);
        let open = (log.committed + 1..=log.last_index()).rev();
        let entries = open.map_while(|index| self.raw.store().entry(index));
        let own = entries.take_while(|entry| entry.term == term);
        // Those without data, such as a leader's first one, are never refused.
        let sizes = own.map(|entry| entry.data.len() as u64).filter(|&bytes| bytes > 0);
        let (all, oldest) = sizes.fold((0, 0), |(sum, _), bytes| (sum + bytes, bytes));
        all - oldest
    }

    /// Bytes of all keys and values.
    #[must_use]
    pub fn state_bytes(&self) -> u64 {
        self.machine.bytes()
    }

    /// All pairs from a key on, as they are now.
    pub fn pairs(&self, from: &[u8]) -> impl Iterator<Item = (Key, Value)> + Send + Sync + use<> {
        self.machine.pairs(from)
    }

    /// What the log takes in memory, about.
    #[must_use]
    pub fn log_bytes(&self) -> u64 {
        self.raw.store().log_bytes()
    }

    fn lose_disk(&mut self, failure: &DiskFailure, effects: &Effects) {
        self.lifecycle = Lifecycle::Halted;
        effects.halt(Halt::disk_failed(failure));
    }

    /// Hands a message to the library, unless it must not be.
    fn step(&mut self, message: Box<Message>, effects: &Effects) {
        let Some(message) = self.take_piece_message(message, effects) else { return };
        if !message::is_acceptable(&message, self.id) || self.is_repeated_read(&message) {
            return;
        }
        if self.has_lost_entries(&message, effects) {
            return;
        }
        let (leader_heard, now) = (self.leader_heard, self.ticks);
        assert!(
            leader_heard <= now,
            "a leader was heard at tick {leader_heard}, and it is tick {now}"
        );
        if message::is_from_leader(&message) {
            if message.term >= self.raw.raft.term {
                self.leader_heard = self.ticks;
            }
        } else if self.config.leases
            && self.ticks - self.leader_heard < u64::from(self.config.election_ticks)
            && message::is_unforced_vote(&message)
        {
            // Leases rely on this promise. The library forgets it on a restart, and when a message
            // of a higher term makes it forget the leader.
            return;
        }
        // What the library refuses was meant for another configuration.
        let _ = self.raw.step(*message);
        self.observe(effects);
    }

    /// The role of the node.
    pub(crate) fn role(&self) -> Role {
        match self.raw.raft.state {
            StateRole::Leader => Role::Leader,
            StateRole::Candidate => Role::Candidate,
            StateRole::PreCandidate => Role::PreCandidate,
            StateRole::Follower if self.conf.is_voter(self.id) => Role::Follower,
            StateRole::Follower => Role::Learner,
        }
    }
}
