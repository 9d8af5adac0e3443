//! The event loop of one node.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use protobuf::Message as _;
use raft::eraftpb::{ConfChange, Entry, EntryType, Message, MessageType};
use raft::{RawNode, Ready, SnapshotStatus, StateRole};
use squall_assert::sometimes;
use tokio::sync::{mpsc, oneshot};
use tokio::time::MissedTickBehavior;

use crate::storage::{self, Backend, Log};
use crate::{BoxError, Command, Data};

/// The maximum number of inputs that are handled before their results are persisted together.
const MAX_BATCH: usize = 64;

/// The time after which a call is given up. raft-rs drops some reads silently, and a leader that is
/// cut off may never learn the fate of its proposals.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// The configuration of a node.
#[derive(Clone)]
pub struct Config {
    pub raft: raft::Config,
    pub logger: slog::Logger,
    pub tick: Duration,
    /// The number of entries between snapshots, or 0 to disable snapshots.
    pub snapshot_every: u64,
    /// The number of entries that are kept after a snapshot, for slow followers.
    pub catch_up_entries: u64,
}

/// An input to the event loop.
pub enum Event {
    /// A message from another node.
    Message(Message),
    /// A client request and the channel for its response. Use [`submit`] to send it.
    Call(Call, oneshot::Sender<Result<Outcome, Error>>),
}

/// A client's request.
pub enum Call {
    Get(String),
    Write(Command),
    ChangeMembers(ConfChange),
    TransferLeadership(u64),
}

/// The result of a successful call.
pub struct Outcome {
    /// The applied index at which the call took effect.
    pub index: u64,
    /// The value returned by [`Call::Get`], or the result of a [`Call::Write`].
    pub value: Option<String>,
}

/// The reason why a call has no result. Unless it is `Unknown`, the call had no effect.
pub enum Error {
    /// The node is not the leader. Contains the leader's ID, or 0 if it is unknown.
    NotLeader(u64),
    /// The leader cannot accept the call at the moment, or the membership change is invalid.
    Rejected,
    /// The call has timed out, or the node has abandoned it. It may still take effect.
    Unknown,
}

/// Passes a call to the event loop that reads `inputs`, and waits a limited time for its result.
pub async fn submit(inputs: &mpsc::UnboundedSender<Event>, call: Call) -> Result<Outcome, Error> {
    let (responder, result) = oneshot::channel();
    let _ = inputs.send(Event::Call(call, responder));

    match tokio::time::timeout(CALL_TIMEOUT, result).await {
        Ok(Ok(result)) => result,
        Ok(Err(_)) | Err(_) => Err(Error::Unknown),
    }
}

/// The transport that connects a node to its peers. All methods except `send` are optional hooks
/// for tests and metrics.
#[allow(unused_variables)]
pub trait Environment {
    /// Sends a message without waiting for it to be delivered.
    fn send(&mut self, message: Message);

    /// Runs `call`, which is the method of [`Server`] with this name.
    fn observe<T>(
        &mut self,
        method: &'static str,
        call: impl FnOnce() -> Result<T, BoxError>,
    ) -> Result<T, BoxError> {
        call()
    }

    /// Called before a `Ready` is processed.
    fn on_ready(&mut self, node: &RawNode<Log>, ready: &Ready) {}

    /// Called when the `Ready` with this number is durable.
    fn on_persisted(&mut self, number: u64) {}

    /// Called after the node has been told that a `Ready` is durable.
    fn on_advanced(&mut self, node: &RawNode<Log>) {}

    /// Called after an entry has been applied.
    fn on_applied(&mut self, node: &RawNode<Log>, entry: &Entry, data: &Data) {}

    /// Called when a snapshot at this index is durable.
    fn on_snapshot(&mut self, index: u64) {}
}

type Responder = oneshot::Sender<Result<Outcome, Error>>;

/// One node of the store.
pub struct Server<B> {
    pub node: RawNode<Log>,
    pub data: Data,
    config: Config,
    backend: B,
    applied: u64,
    /// The pending writes and membership changes, by the index and term of their entry.
    proposals: BTreeMap<(u64, u64), Responder>,
    /// The pending reads, by ID. Each has its key, its read index (once confirmed) and its response
    /// channel.
    reads: BTreeMap<u64, (String, Option<u64>, Responder)>,
    next_read: u64,
    transfer: Option<(u64, Responder)>,
    lease_timer: crate::lease::Timer,
}

impl<B: Backend> Server<B> {
    /// Creates a node from `log`, which is either recovered from disk or newly created.
    pub fn new(mut config: Config, mut backend: B, log: Log) -> Result<Self, BoxError> {
        // This removes a torn record, and makes records durable that were only in the page cache.
        backend.checkpoint(&log)?;

        let applied = log.snapshot.get_metadata().index;
        let data =
            if applied > 0 { postcard::from_bytes(&log.snapshot.data)? } else { Data::default() };
        config.raft.applied = applied;
        // The default of 0 allows only one entry per message, so a follower might never catch up.
        if config.raft.max_size_per_msg == 0 {
            config.raft.max_size_per_msg = 1 << 20;
        }
        let node = RawNode::new(&config.raft, log, &config.logger)?;

        // A late confirmation of a read from before a restart must not match a new read.
        let next_read = RandomState::new().hash_one(()) >> 1;
        Ok(Server {
            node,
            data,
            config,
            backend,
            applied,
            proposals: BTreeMap::new(),
            reads: BTreeMap::new(),
            next_read,
            transfer: None,
            lease_timer: crate::lease::Timer::default(),
        })
    }

    /// Handles inputs until the channel is closed or the storage fails.
    pub async fn run(
        mut self,
        mut inputs: mpsc::UnboundedReceiver<Event>,
        mut environment: impl Environment,
    ) -> Result<(), BoxError> {
        let mut ticks = tokio::time::interval(self.config.tick);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);

        let mut batch = Vec::new();
        loop {
            tokio::select! {
                _ = ticks.tick() => drop(self.node.tick()),
                count = inputs.recv_many(&mut batch, MAX_BATCH) => if count == 0 { return Ok(()) },
            }
            for input in batch.drain(..) {
                match input {
                    Event::Message(message) => self.step(message)?,
                    Event::Call(call, responder) => self.call(call, responder)?,
                }
            }
            self.lease_timer.poll(&self.data, &mut self.node)?;

            while self.node.has_ready() {
                self.process_ready(&mut environment)?;
            }
            self.respond();
        }
    }

    fn step(&mut self, message: Message) -> Result<(), BoxError> {
        let raft = &mut self.node.raft;
        // Without pre-vote or check-quorum, raft-rs ignores a leader from an earlier term. A node
        // that cannot win an election would never catch up, so tell the leader the current term.
        if message.msg_type == MessageType::MsgHeartbeat && message.term < raft.term {
            let msg_type = MessageType::MsgAppendResponse;
            let from = raft.id;
            let term = raft.term;
            raft.msgs.push(Message {
                msg_type,
                from,
                to: message.from,
                term,
                ..Message::default()
            });
        } else if message.msg_type == MessageType::MsgHeartbeat
            && message.commit > raft.raft_log.last_index()
        {
            // Recovery mistakes a corrupted last record for a torn one. raft-rs would panic.
            return Err("the log has lost entries that this node acknowledged".into());
        } else {
            // A message that raft-rs rejects has no effect.
            let _ = self.node.step(message);
        }
        Ok(())
    }

    fn call(&mut self, call: Call, responder: Responder) -> Result<(), BoxError> {
        let raft = &self.node.raft;
        let refusal = match call {
            _ if raft.state != StateRole::Leader => {
                // A removed node is never told about a new leader.
                let is_recent = raft.election_elapsed <= raft.election_timeout();
                Error::NotLeader(if is_recent { raft.leader_id } else { 0 })
            }
            // raft-rs would silently drop the read, or replace the change with an empty entry.
            Call::Get(_) if !raft.commit_to_current_term() => Error::Rejected,
            Call::ChangeMembers(_) if raft.has_pending_conf() => Error::Rejected,
            Call::Get(key) => {
                self.next_read += 1;
                self.reads.insert(self.next_read, (key, None, responder));
                self.node.read_index(self.next_read.to_le_bytes().to_vec());
                return Ok(());
            }
            Call::TransferLeadership(to) => {
                self.transfer = Some((to, responder));
                self.node.transfer_leader(to);
                return Ok(());
            }
            Call::Write(command) => {
                let proposed = self.node.propose(Vec::new(), postcard::to_vec(&command)?);
                self.track_proposal(proposed, responder);
                return Ok(());
            }
            Call::ChangeMembers(change) => {
                let proposed = self.node.propose_conf_change(Vec::new(), change);
                self.track_proposal(proposed, responder);
                return Ok(());
            }
        };

        let _ = responder.send(Err(refusal));
        Ok(())
    }

    fn track_proposal(&mut self, proposed: raft::Result<()>, responder: Responder) {
        let raft = &self.node.raft;
        match proposed {
            Ok(()) => {
                drop(self.proposals.insert((raft.raft_log.last_index(), raft.term), responder))
            }
            Err(_) => drop(responder.send(Err(Error::Rejected))),
        }
    }

    fn process_ready(&mut self, environment: &mut impl Environment) -> Result<(), BoxError> {
        let mut ready = self.node.ready();
        environment.on_ready(&self.node, &ready);

        // A leader may replicate while it writes, but a sole voter wins before its term is durable.
        let mut messages = ready.take_messages();
        if self.node.store().hard_state.term == self.node.raft.term {
            self.send(std::mem::take(&mut messages), environment);
        }

        self.persist(&ready, environment)?;
        environment.on_persisted(ready.number());
        self.send(messages, environment);
        self.send(ready.take_persisted_messages(), environment);

        for confirmed in ready.take_read_states() {
            let id = u64::from_le_bytes(confirmed.request_ctx[..].try_into()?);
            self.reads.entry(id).and_modify(|(_, index, _)| *index = Some(confirmed.index));
        }

        let mut committed = ready.take_committed_entries();
        let mut light = self.node.advance_append(ready);
        environment.on_advanced(&self.node);
        if let Some(commit) = light.commit_index() {
            self.node.mut_store().hard_state.commit = commit;
        }
        self.send(light.take_messages(), environment);

        committed.extend(light.take_committed_entries());
        for entry in &committed {
            self.apply(entry, environment)?;
        }
        self.node.advance_apply();
        Ok(())
    }

    /// Saves the snapshot, entries and hard state of a `Ready`.
    fn persist(
        &mut self,
        ready: &Ready,
        environment: &mut impl Environment,
    ) -> Result<(), BoxError> {
        let log = self.node.mut_store();
        if let Some(hard_state) = ready.hs() {
            log.hard_state = hard_state.clone();
        }
        if !ready.snapshot().is_empty() {
            return environment.observe("install_snapshot", || self.install_snapshot(ready));
        }

        log.append(ready.entries());
        if ready.must_sync() {
            self.backend.append(&log.hard_state, ready.entries())?;
        }
        Ok(())
    }

    /// Replaces the data and the log with the snapshot and the entries of a `Ready`.
    fn install_snapshot(&mut self, ready: &Ready) -> Result<(), BoxError> {
        self.data = postcard::from_bytes(&ready.snapshot().data)?;
        self.applied = ready.snapshot().get_metadata().index;

        let log = self.node.mut_store();
        log.install(ready.snapshot().clone());
        log.append(ready.entries());
        self.backend.checkpoint(log)
    }

    /// Saves a snapshot of the data, to which `entry` has just been applied, and compacts the log.
    fn take_snapshot(&mut self, entry: &Entry) -> Result<(), BoxError> {
        let members = self.node.raft.prs().conf().to_conf_state();
        let log = self.node.mut_store();
        log.snapshot = storage::snapshot((entry.index, entry.term), members, &self.data);
        log.compact(entry.index.saturating_sub(self.config.catch_up_entries));
        self.backend.checkpoint(log)
    }

    /// Executes the command in `entry` on the data, and returns its result.
    fn execute(&mut self, entry: &Entry) -> Result<Option<String>, BoxError> {
        Ok(postcard::from_bytes::<Command>(&entry.data)?.execute(&mut self.data))
    }

    fn send(&mut self, messages: Vec<Message>, environment: &mut impl Environment) {
        for message in messages {
            let to = message.to;
            let kind = message.get_msg_type();
            environment.send(message);
            if kind == MessageType::MsgSnapshot {
                // Resume replication. If the snapshot is lost, the follower rejects the next append.
                self.node.report_snapshot(to, SnapshotStatus::Finish);
            }
        }
    }

    fn apply(&mut self, entry: &Entry, environment: &mut impl Environment) -> Result<(), BoxError> {
        let is_change = entry.get_entry_type() == EntryType::EntryConfChange;
        let mut is_valid = true;
        let mut value = None;
        if is_change {
            // An invalid change is ignored on every node.
            let change = ConfChange::parse_from_bytes(&entry.data)?;
            is_valid = self.node.apply_conf_change(&change).is_ok();
        } else if !entry.data.is_empty() {
            value = environment.observe("execute", || self.execute(entry))?;
        }
        self.applied = entry.index;
        environment.on_applied(&self.node, entry, &self.data);

        // A joining node ignores a snapshot that doesn't list it, so take one after each change.
        let since_snapshot = entry.index - self.node.store().snapshot.get_metadata().index;
        if is_change || since_snapshot == self.config.snapshot_every {
            environment.observe("take_snapshot", || self.take_snapshot(entry))?;
            environment.on_snapshot(entry.index);
        }

        if let Some(responder) = self.proposals.remove(&(entry.index, entry.term)) {
            let outcome = Outcome { index: entry.index, value };
            let _ = responder.send(if is_valid { Ok(outcome) } else { Err(Error::Rejected) });
        }

        let raft = &mut self.node.raft;
        if raft.state == StateRole::Leader && !raft.promotable() {
            // raft-rs lets a removed leader keep leading, and panics on its next commit.
            raft.become_follower(raft.term, raft::INVALID_ID);
        }
        Ok(())
    }

    /// Responds to completed reads and leadership transfers, and abandons the requests that can no
    /// longer complete.
    fn respond(&mut self) {
        let index = self.applied;
        let raft = &self.node.raft;

        // Reads are confirmed in order.
        while let Some(read) = self.reads.first_entry()
            && read.get().1.is_some_and(|confirmed| confirmed <= index)
        {
            let (key, _, responder) = read.remove();
            let value = self.data.values.get(&key).cloned();
            let _ = responder.send(Ok(Outcome { index, value }));
        }

        if let Some((_, responder)) = self.transfer.take_if(|(to, _)| *to == raft.leader_id) {
            let _ = responder.send(Ok(Outcome { index, value: None }));
        }

        if raft.state != StateRole::Leader {
            sometimes!(!self.proposals.is_empty(), "proposal-abandoned");
            self.proposals.clear();
            self.reads.clear();
        }
        self.reads.retain(|_, (.., responder)| !responder.is_closed());
    }
}
