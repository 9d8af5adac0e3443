//! [`RaftNode`]: startup, input handling, client requests and shutdown.
//!
//! The `ready` submodule processes the library's output, `snapshots` manages snapshots and
//! compaction, and `forced` implements disaster recovery.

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

/// The name of the memory usage report that is limited by [`Config::uncommitted_bytes_max`].
const OPEN_BYTES: &str = "bytes of open proposals";

/// The node's only timer.
pub(crate) const TICK: Timer = Timer("tick");

/// Whether a node is running normally, leaving the cluster, or halted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lifecycle {
    /// The node is running normally.
    Member,
    /// The node's removal is committed, but it may be the only node that knows, because it was the
    /// leader or has just restarted.
    ///
    /// A leader keeps sending heartbeats for one more election timeout, to spread the commit index.
    /// It ignores the responses, because the library panics if a non-member leader handles them. It
    /// then remains a follower for a while, since the others may need its vote and log until they
    /// learn of the commit.
    Leaving {
        /// The tick at which the node steps down.
        yields: u64,
        /// The tick at which the node halts.
        halts: u64,
    },
    /// The node has halted.
    Halted,
}

/// A node of the replicated key-value store.
///
/// The node maintains these invariants:
///
/// * The library is not stepped between taking a `Ready` and advancing past it.
/// * Entries are applied exactly once, in order and without gaps.
/// * A message that acknowledges a vote or an entry is only sent after that state is synced.
pub struct RaftNode {
    pub(crate) id: NodeId,
    pub(crate) config: Config,
    pub(crate) raw: RawNode<Store>,
    pub(crate) machine: Machine,
    pub(crate) conf: Conf,
    /// Whether this node has been in any configuration. A joining node first replays configurations
    /// that don't include it, which must not be mistaken for its removal.
    pub(crate) was_member: bool,
    pub(crate) election_timeout: ElectionTimeout,
    /// The number of ticks since the node started.
    pub(crate) ticks: u64,
    /// The index of the last applied entry.
    pub(crate) applied: u64,
    /// The total size of the entries applied since the last snapshot.
    pub(crate) applied_bytes: u64,
    /// Committed entries that are waiting for the next tick to be applied.
    pub(crate) waiting: Vec<Entry>,
    pub(crate) reported: Reported,
    pub(crate) proposals: Proposals,
    pub(crate) reads: Reads,
    pub(crate) asked_reads: AskedReads,
    pub(crate) lease: Lease,
    /// The tick at which the node last heard from a leader. Starting up counts as hearing from one.
    pub(crate) leader_heard: u64,
    pub(crate) transfer: Option<Transfer>,
    /// The request that is waiting for the current joint configuration to end.
    pub(crate) joint: Option<RequestId>,
    /// The tick at which that request times out. A removed node may never see the transition
    /// finish.
    pub(crate) joint_deadline: u64,
    pub(crate) deliveries: Deliveries,
    pub(crate) lifecycle: Lifecycle,
    pub(crate) unsaved: Unsaved,
    pub(crate) pieces: InPieces,
    /// The peers that the transport has reported as disconnected.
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
            // Halt even if already halted: the failure discarded the queued effects, including any
            // halt.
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
    /// Returns the total size of this leader's uncommitted proposals, excluding the oldest. The
    /// library accepts one proposal of any size when none are pending.
    fn open_bytes(&self) -> u64 {
        if !self.leads() {
            return 0;
        }
        let (log, term) = (&self.raw.raft.raft_log, self.raw.raft.term);
        let open = (log.committed + 1..=log.last_index()).rev();
        let entries = open.map_while(|index| self.raw.store().entry(index));
        let own = entries.take_while(|entry| entry.term == term);
        // Empty entries, such as a new leader's no-op, are exempt from the limit.
        let sizes = own.map(|entry| entry.data.len() as u64).filter(|&bytes| bytes > 0);
        let (all, oldest) = sizes.fold((0, 0), |(sum, _), bytes| (sum + bytes, bytes));
        all - oldest
    }

    /// Returns the approximate size of the state machine in bytes.
    #[must_use]
    pub fn state_bytes(&self) -> u64 {
        self.machine.bytes()
    }

    /// Iterates over a point-in-time copy of the key-value pairs whose keys are at or after `from`.
    pub fn pairs(&self, from: &[u8]) -> impl Iterator<Item = (Key, Value)> + Send + Sync + use<> {
        self.machine.pairs(from)
    }

    /// Returns the approximate memory used by the log, in bytes.
    #[must_use]
    pub fn log_bytes(&self) -> u64 {
        self.raw.store().log_bytes()
    }

    fn lose_disk(&mut self, failure: &DiskFailure, effects: &Effects) {
        self.lifecycle = Lifecycle::Halted;
        effects.halt(Halt::disk_failed(failure));
    }

    /// Filters an incoming message and passes it to the library.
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
            // Leases require ignoring this vote request. The library does so too, but forgets the
            // leader on restart and when it sees a higher term.
            return;
        }
        // The library only rejects messages meant for another configuration.
        let _ = self.raw.step(*message);
        self.observe(effects);
    }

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
