//! Adapter for `raft` 0.7 (TiKV's raft-rs).
//!
//! The adapter follows the library's documentation and examples: it uses `MemStorage`, and sends a
//! `Ready`'s `messages` before persisting its entries and its `persisted_messages` afterwards. Each
//! additional precaution that a correct application needs is a [`Workaround`], which can be
//! disabled individually. The initial members start from a snapshot that lists them. A request with
//! several changes uses a joint configuration, which the library leaves automatically.
//!
//! The library picks election timeouts with the thread's RNG, so the adapter replaces them with
//! seeded ones. `MemStorage` creates snapshots without data, which the adapter fills in.

mod mode;
mod ready;
mod stored;

use std::collections::VecDeque;

use raft::eraftpb::{
    ConfChangeSingle, ConfChangeType, ConfChangeV2, ConfState, Message, MessageType,
};
use raft::storage::{MemStorage, Storage as _};
use raft::{RawNode, SnapshotStatus, StateRole};
use slog::{Discard, Logger, o};
use squall_kit::{ClusterConfig, RaftState, Replica};
use squall_system::{
    AdminRequest, Boot, Capabilities, ConfChange, ConfigOverrides, Contract, Effect, Effects,
    EntryFingerprint, Halt, HaltReason, Input, MessageKind, MessageSummary, Nanos, NodeStatus, Op,
    PortableSettings, RaftEvent, Random, ReadMode, ReadPath, Refusal, Reply, Request, RequestId,
    Role, SettingsSupport, Support, System, Timer,
};

use crate::config::AdapterConfig;
pub(crate) use mode::{DriverMode, Workaround};

const TICK: Timer = Timer("tick");
/// Number of election timeouts after which a removed node exits. Until then, it helps the other nodes
/// learn of its removal.
const LEAVING_ELECTION_TIMEOUTS: u32 = 10;

/// A raft-rs node and its adapter state.
pub(crate) struct Node {
    mode: DriverMode,
    settings: PortableSettings,
    raft: RawNode<MemStorage>,
    replica: Replica,
    random: Box<dyn Random>,
    /// The election timeout that the adapter set most recently.
    timeout: usize,
    /// The number of ticks since this node was removed.
    ticks_since_removal: u32,
    /// The `Ready` numbers not yet reported as persisted, each with the messages that are waiting
    /// for it.
    unpersisted: VecDeque<(u64, Vec<Message>)>,
}

impl System for Node {
    type Config = AdapterConfig<DriverMode>;
    type Message = Message;

    fn contract(config: &Self::Config) -> Contract {
        let mode = config.variant;
        let effective = mode.effective(config.settings);
        let quorum = if mode.has(Workaround::PreVoteCheckQuorum) {
            Support::Honored
        } else {
            Support::Fixed(false)
        };
        let uses_leases = mode == DriverMode::Leases;
        let settings = SettingsSupport {
            pre_vote: quorum,
            check_quorum: if uses_leases { Support::Fixed(true) } else { quorum },
            read_mode: match config.read_mode {
                ReadMode::Log => Support::Honored,
                _ if uses_leases => Support::Fixed(ReadMode::Lease),
                _ => Support::Fixed(ReadMode::ReadIndex),
            },
            ..SettingsSupport::ALL
        };
        let capabilities = Capabilities {
            membership: true,
            joint: true,
            learners: true,
            transfer: true,
            lease_reads: uses_leases,
            tolerates_partial_partitions: effective.pre_vote && effective.check_quorum,
            ..Replica::CAPABILITIES
        };
        Contract { capabilities, settings, ..Replica::CONTRACT }
    }

    fn apply_overrides(config: &Self::Config, setup: &ConfigOverrides) -> Self::Config {
        config.with(setup)
    }

    fn boot(
        config: &Self::Config,
        mut boot: Boot,
        effects: &Effects<Message>,
    ) -> Result<Self, Halt> {
        let (mode, settings) = (config.variant, config.variant.effective(config.settings));
        let (mut replica, durable) = Replica::open(&mut boot, effects)?;
        let ClusterConfig { voters, learners, .. } = replica.membership();
        if durable.is_none() && !voters.is_empty() {
            let [voters, learners] = [voters, learners].map(|ids| ids.iter().collect::<Vec<_>>());
            let context = stored::context(&ConfState::from((voters, learners)));
            let bootstrap =
                squall_kit::Snapshot { index: 1, term: 1, context, data: replica.snapshot_data() };
            replica.install_snapshot(bootstrap, Vec::new(), effects);
        }
        let applied = replica.snapshot().index;
        let storage = stored::storage(replica.snapshot(), &durable.unwrap_or_default());
        let config = mode.config(&settings, boot.id, applied, &mut *boot.random);
        let raft = RawNode::new(&config, storage, &Logger::root(Discard, o!()));
        let raft = raft.map_err(|error| Halt::library(&error))?;
        effects.set_timer(TICK, settings.tick, true);
        let (random, saving) = (boot.random, VecDeque::new());
        let mut node = Node {
            mode,
            settings,
            raft,
            replica,
            random,
            timeout: 0,
            ticks_since_removal: 0,
            unpersisted: saving,
        };
        node.report_snapshot_membership(effects);
        node.learn_commit(effects);
        Ok(node)
    }

    fn handle(&mut self, _: Nanos, input: Input<Message>, effects: &Effects<Message>) {
        let has_reports = self.mode.has(Workaround::ReportDelivery);
        match input {
            Input::Timer(timer) if self.replica.handle_timer(timer, effects) => {}
            Input::Timer(ready::SAVED) => self.saved(effects),
            Input::Timer(_) => self.tick(effects),
            // A message that the library rejects has no effect, so the error can be ignored.
            Input::Message { message, .. } => drop(self.raft.step(message)),
            Input::Request { id, request } => {
                if let Err(refusal) = self.request(id, request, effects) {
                    effects.reply(id, Reply::Failed(refusal));
                }
            }
            Input::Link { peer, up: false } if has_reports => self.raft.report_unreachable(peer),
            Input::Delivery { to, delivered, .. } if has_reports => {
                let (finish, failure) = (SnapshotStatus::Finish, SnapshotStatus::Failure);
                self.raft.report_snapshot(to, if delivered { finish } else { failure });
            }
            Input::DiskFailed(failure) => effects.halt(Halt::disk_failed(&failure)),
            Input::Stop => effects.halt(Halt::stopped()),
            _ => {}
        }
    }

    fn flush(&mut self, _: Nanos, effects: &Effects<Message>) {
        self.process_ready(effects);
        if self.mode == DriverMode::Leases {
            effects.rewrite(0, |all| all.into_iter().map(relabel_as_lease).collect());
        }
    }

    fn status(&self) -> NodeStatus {
        self.replica.status()
    }

    fn entry(&self, index: u64) -> Option<EntryFingerprint> {
        self.replica.entry(index)
    }

    fn summary(message: &Message) -> MessageSummary {
        let kind = match message.get_msg_type() {
            MessageType::MsgAppend => MessageKind::Append,
            MessageType::MsgAppendResponse => MessageKind::AppendResponse,
            MessageType::MsgRequestVote => MessageKind::Vote,
            MessageType::MsgRequestVoteResponse => MessageKind::VoteResponse,
            MessageType::MsgRequestPreVote => MessageKind::PreVote,
            MessageType::MsgRequestPreVoteResponse => MessageKind::PreVoteResponse,
            MessageType::MsgHeartbeat => MessageKind::Heartbeat,
            MessageType::MsgHeartbeatResponse => MessageKind::HeartbeatResponse,
            _ => MessageKind::Other,
        };
        MessageSummary {
            reject: message.reject,
            entries: message.entries.len() as u32,
            index: message.index,
            log_term: message.log_term,
            commit: message.commit,
            ..MessageSummary::new(kind, message.term)
        }
    }
}

impl Node {
    fn tick(&mut self, effects: &Effects<Message>) {
        self.ticks_since_removal = if self.is_removed() { self.ticks_since_removal + 1 } else { 0 };
        let leaving_ticks = LEAVING_ELECTION_TIMEOUTS * self.settings.election_ticks;
        if self.ticks_since_removal > leaving_ticks
            && self.mode.has(Workaround::StepDownWhenRemoved)
        {
            let detail = "removed from the cluster".to_owned();
            return effects.halt(Halt { reason: HaltReason::Removed, detail });
        }
        let raft = &mut self.raft.raft;
        if self.mode == DriverMode::GroupCommit {
            let groups: Vec<_> = raft.prs().iter().map(|(id, _)| (*id, 1 + id % 3)).collect();
            raft.enable_group_commit(true);
            raft.assign_commit_groups(&groups);
        }
        if raft.randomized_election_timeout() != self.timeout {
            let ticks = raft.election_timeout();
            self.timeout = ticks + self.random.below(ticks as u64) as usize;
            raft.set_randomized_election_timeout(self.timeout);
        }
        self.raft.tick();
    }

    /// Submits a client request to the library.
    fn request(
        &mut self,
        id: RequestId,
        request: Request,
        effects: &Effects<Message>,
    ) -> Result<(), Refusal> {
        if self.is_removed() {
            return Err(Refusal::Stopping);
        }
        if !self.is_leader() {
            let raft = &self.raft.raft;
            // A learner that doesn't know it was removed would remember its last leader forever.
            let is_heard = raft.election_elapsed <= raft.election_timeout();
            let hint = if is_heard { raft.leader_id } else { 0 };
            return Err(Refusal::NotLeader { hint });
        }
        match request {
            Request::Admin(AdminRequest::Transfer { to }) => {
                self.replica.start_transfer(to, id, effects);
                self.raft.transfer_leader(to);
                return Ok(());
            }
            Request::Op { op: Op::Get { key }, read, .. } if read != ReadMode::Log => {
                if self.mode.has(Workaround::RejectEarlyReads)
                    && !self.raft.raft.commit_to_current_term()
                {
                    return Err(Refusal::Dropped);
                }
                self.replica.start_read(id, key);
                self.raft.read_index(id.to_le_bytes().to_vec());
                return Ok(());
            }
            Request::Admin(AdminRequest::Reconfigure { changes, .. }) => self.change(&changes)?,
            request => {
                let command = self.replica.command(request)?.to_vec();
                self.raft.propose(Vec::new(), command).map_err(|_| Refusal::Dropped)?;
            }
        }
        self.replica.track_proposal(self.raft.raft.raft_log.last_index(), id);
        Ok(())
    }

    fn change(&mut self, changes: &[ConfChange]) -> Result<(), Refusal> {
        self.replica.membership().with_changes(changes)?;
        if self.mode.has(Workaround::OneChangeAtATime) && self.raft.raft.has_pending_conf() {
            return Err(Refusal::ChangePending);
        }
        let change = |change: &ConfChange| {
            let change_type = match change {
                ConfChange::AddVoter(_) => ConfChangeType::AddNode,
                ConfChange::AddLearner(_) => ConfChangeType::AddLearnerNode,
                ConfChange::Remove(_) => ConfChangeType::RemoveNode,
            };
            ConfChangeSingle { change_type, node_id: change.node(), ..Default::default() }
        };
        let changes = changes.iter().map(change).collect::<Vec<_>>().into();
        let change = ConfChangeV2 { changes, ..Default::default() };
        self.raft.propose_conf_change(Vec::new(), change).map_err(|_| Refusal::Dropped)
    }

    /// Returns whether this node is absent from its current configuration.
    fn is_removed(&self) -> bool {
        let ClusterConfig { voters, outgoing, learners } = self.replica.membership();
        !voters.is_empty() && !voters.union(outgoing).union(learners).contains(self.raft.raft.id)
    }

    fn conf_state(&self) -> ConfState {
        self.raft.store().initial_state().expect("MemStorage cannot fail").conf_state
    }

    fn raft_state(&self) -> RaftState {
        let raft = &self.raft.raft;
        let role = match raft.state {
            StateRole::Leader => Role::Leader,
            StateRole::Candidate => Role::Candidate,
            StateRole::PreCandidate => Role::PreCandidate,
            StateRole::Follower => Role::Follower,
        };
        RaftState { role, term: raft.term, vote: raft.vote, leader: raft.leader_id }
    }
}

/// Relabels a ReadIndex read as a lease read, because the replica can't tell how the library
/// confirmed it.
fn relabel_as_lease(mut effect: Effect<Message>) -> Effect<Message> {
    if let Effect::RaftEvent(RaftEvent::Read { path, .. })
    | Effect::Reply { reply: Reply::Ok { path, .. }, .. } = &mut effect
        && *path == ReadPath::ReadIndex
    {
        *path = ReadPath::Lease;
    }
    effect
}
