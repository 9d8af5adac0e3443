//! The library-independent part of a Raft node: the durable log, the state machine, pending
//! requests and event reporting.
//!
//! An adapter owns a [`Replica`] alongside the Raft library's node. After each call into the
//! library, it reports the changes in this order:
//!
//! 1. [`Replica::persist_state`] records the role, term, vote and log. They become durable before any effect
//!    pushed afterwards.
//! 2. [`Replica::advance_commit`] reports the commit index. Send the library's messages after this
//!    call, because they depend on both steps.
//! 3. [`Replica::commit`] applies committed entries and replies to clients.
//!
//! # Optional features
//!
//! * **Snapshots** (*Raft §7*): call [`Replica::take_snapshot`] to compact the log, and
//!   [`Replica::install_snapshot`] when the leader sends a snapshot.
//! * **Reads that bypass the log** (*thesis §6.4*): register the request with
//!   [`Replica::start_read`], and call [`Replica::confirm_read`] when the library provides a read
//!   index.
//! * **Membership changes** (*thesis §4*): call [`Replica::set_membership`] when the library
//!   switches configuration. That is before step 2 if it switches on append (*Raft §6*), and after
//!   step 3 if it switches on apply.
//! * **Leadership transfer** (*thesis §3.10*): call [`Replica::start_leadership_transfer`], and pass timers to
//!   [`Replica::handle_timer`].

use std::collections::BTreeMap;

use bytes::Bytes;
use squall_system::{
    BootContext, Capabilities, ConfChange, Contract, Effect, Effects, EntryFingerprint, EntryKind,
    Halt, HaltReason, Key, LinkContract, ModelSupport, Nanos, NodeId, NodeSet, NodeStatus, Output,
    RaftEvent, RaftEventKind, RaftEventKinds, RaftStatus, ReadPath, Refusal, Reply, Request,
    RequestId, Response, RestartContract, Role, StartMode, Timer,
};

use crate::command::{Command, CommandFactory};
use crate::replicated_state::ReplicatedState;
use crate::wal::{DurableState, Snapshot, Wal, WalEntry};

const MAX_SESSIONS: u64 = 1_000;

/// The timers that successive leadership transfers use in turn. A busy node may still receive a timer
/// that fired before it was canceled, and that must not end the next transfer.
const TRANSFER_TIMERS: [Timer; 2] = [Timer("transfer"), Timer("next-transfer")];

const TRANSFER_TIMEOUT: Nanos = 1_000_000_000;

/// The role, term, vote and leader that a Raft library reports for its node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RaftState {
    /// The node's role.
    pub role: Role,
    /// The current term.
    pub term: u64,
    /// The vote in the current term, or 0 for none.
    pub vote: NodeId,
    /// The leader of `term`, or 0 until the node has heard from it. A follower must report the sender
    /// of that term's appends, and not a hint for clients that may date from an earlier term.
    pub leader: NodeId,
}

/// Everything that a Raft node needs except the consensus algorithm. See the [module
/// documentation](self) for usage.
pub struct Replica {
    id: NodeId,
    proposals: CommandFactory,
    wal: Wal,
    snapshot: Snapshot,
    /// The entries that follow the snapshot.
    log: Vec<WalEntry>,
    machine: ReplicatedState,
    raft_state: RaftState,
    /// The index of the last applied entry.
    applied: u64,
    /// The highest index known to be committed.
    commit: u64,
    /// The latest argument of [`Replica::advance_commit`]. It may be below `commit`, for example if
    /// the library starts at 0 although it has a snapshot.
    library_commit: u64,
    /// A commit index that has not been written to the log file yet. The next [`Replica::persist_state`]
    /// writes it.
    unsaved_commit: Option<u64>,
    admin: AdminState,
    /// Pending proposals by log index, each with the term in which it was proposed.
    waiting: BTreeMap<u64, (u64, RequestId)>,
    /// Reads that are waiting for the library to provide a read index.
    reads: BTreeMap<RequestId, Key>,
    /// Reads that are waiting for the applied index to reach their read index, ordered by read
    /// index.
    confirmed: BTreeMap<(u64, RequestId), Key>,
}

impl Replica {
    /// The capabilities of a system built on [`Replica`]. It supports all client operations and
    /// client sessions, and replies to every request as long as the Raft library makes progress.
    pub const CAPABILITIES: Capabilities = Capabilities {
        delete: true,
        cas: true,
        append: true,
        calls: ModelSupport::All,
        sessions: true,
        always_replies: true,
        ..Capabilities::NONE
    };

    /// The kinds of Raft event that a [`Replica`] reports.
    pub const RAFT_EVENTS: RaftEventKinds = RaftEventKinds::ALL.difference(RaftEventKinds::of(&[
        RaftEventKind::TornTail,
        RaftEventKind::SnapshotSent,
        RaftEventKind::Proposed,
        RaftEventKind::LeaseRefused,
    ]));

    /// The contract for a Raft implementation that tolerates lost, duplicated and reordered
    /// messages and recovers from crashes.
    pub const CONTRACT: Contract = Contract {
        link: LinkContract::DATAGRAMS,
        restart: RestartContract::Durable,
        capabilities: Self::CAPABILITIES,
        max_value_bytes: Some(crate::command::DECLARED_VALUE_BYTES),
        raft_events: Self::RAFT_EVENTS,
        uses_kit: true,
        ..Contract::MINIMAL
    };

    /// Recovers a replica from disk.
    ///
    /// Also returns the recovered term, vote, snapshot and log, or `None` on the node's first
    /// start. The adapter needs this state to initialize the Raft library.
    ///
    /// # Errors
    ///
    /// Returns an error if the log is unreadable or corrupt, or if it is missing even though
    /// [`BootContext::has_prior_state`] is set.
    pub fn open<M>(
        boot: &mut BootContext,
        effects: &Effects<M>,
    ) -> Result<(Replica, Option<DurableState>), Halt> {
        let (replica, recovered) = Self::load(boot, effects)?;
        replica.report_recovery(effects);
        Ok((replica, recovered))
    }

    /// Works like [`Replica::open`], for a library that reads the initial configuration from a
    /// snapshot. An initial member whose log is empty starts from a snapshot at index 1 and term 1,
    /// with the metadata that `context` returns for that configuration.
    ///
    /// The snapshot is reported as recovered and not as installed, because no leader sent it.
    ///
    /// # Errors
    ///
    /// Fails in the same cases as [`Replica::open`].
    pub fn open_with_initial_snapshot<M>(
        boot: &mut BootContext,
        context: impl FnOnce(ClusterConfig) -> Bytes,
        effects: &Effects<M>,
    ) -> Result<(Replica, DurableState), Halt> {
        let (mut replica, recovered) = Self::load(boot, effects)?;
        let mut durable = recovered.unwrap_or_default();
        let members = replica.membership();

        // A power failure during the first start can leave a log without the snapshot.
        if durable == DurableState::default() && !members.voters.is_empty() {
            let context = context(members);
            let data = replica.snapshot_data();
            durable.snapshot = Snapshot { index: 1, term: 1, context, data };
            replica.wal = Wal::rewrite(&durable, effects);
            replica.snapshot = durable.snapshot.clone();
            replica.applied = 1;
            replica.commit = 1;
        }

        replica.report_recovery(effects);
        Ok((replica, durable))
    }

    fn load<M>(
        boot: &mut BootContext,
        effects: &Effects<M>,
    ) -> Result<(Replica, Option<DurableState>), Halt> {
        let (wal, recovered) = Wal::open(effects)?;
        if recovered.is_none() && boot.has_prior_state {
            let detail =
                "the data directory is empty, but this node has run before and may have lost \
                 its vote or log"
                    .to_owned();
            return Err(Halt { reason: HaltReason::Inconsistent, detail });
        }

        let DurableState { term, vote, snapshot, log, .. } = recovered.clone().unwrap_or_default();
        let mut machine = ReplicatedState::new(MAX_SESSIONS);
        let mut cluster = AdminState::default();
        if snapshot.index > 0 {
            cluster.snapshot_conf_index = restore(&mut machine, &snapshot)?;
        } else if let StartMode::Bootstrap { voters, learners } = boot.start {
            cluster.members = ClusterConfig { voters, learners, ..ClusterConfig::default() };
        }

        let replica = Replica {
            id: boot.id,
            proposals: CommandFactory::new(boot.id, boot.random.next_u64()),
            wal,
            applied: snapshot.index,
            commit: snapshot.index,
            library_commit: 0,
            snapshot,
            log,
            machine,
            raft_state: RaftState { term, vote, ..RaftState::default() },
            unsaved_commit: None,
            admin: cluster,
            waiting: BTreeMap::new(),
            reads: BTreeMap::new(),
            confirmed: BTreeMap::new(),
        };
        Ok((replica, recovered))
    }

    fn report_recovery<M>(&self, effects: &Effects<M>) {
        let RaftState { term, vote, .. } = self.raft_state;
        effects.emit(RaftEvent::Recovered {
            term: Some(term),
            vote,
            commit: self.commit,
            first_index: self.snapshot.index + 1,
            base_term: self.snapshot.term,
            snapshot_index: self.snapshot.index,
            snapshot_digest: (self.commit > 0).then(|| self.machine.digest()),
        });

        for (index, entry) in (self.snapshot.index + 1..).zip(&self.log) {
            effects.emit(appended(index, entry));
        }
        self.report_membership(effects);
    }

    /// Returns the last index of the log.
    #[must_use]
    pub fn last_index(&self) -> u64 {
        self.snapshot.index + self.log.len() as u64
    }

    /// Returns the payload of the entry at `index`, or an empty buffer if the log has no such
    /// entry.
    #[must_use]
    pub fn entry_data(&self, index: u64) -> Bytes {
        self.get(index).map(|entry| entry.data.clone()).unwrap_or_default()
    }

    /// Removes the entries after `last` from memory. They remain on disk until they are
    /// overwritten.
    fn truncate<M>(&mut self, last: u64, effects: &Effects<M>) {
        if last >= self.last_index() {
            return;
        }

        effects.emit(RaftEvent::Truncate { from: last + 1 });
        self.log.truncate((last - self.snapshot.index) as usize);

        let gone = self.waiting.split_off(&(last + 1));
        for (_, request) in gone.into_values() {
            effects.reply(request, Reply::Unknown("another leader replaced the entry"));
        }
    }

    /// Persists and reports the changes that the Raft library made to the node's role, term, vote
    /// and log. Call this after every call into the library.
    ///
    /// `now` is the library's current state. The new log consists of the existing entries up to and
    /// including index `kept`, followed by `entries`. Every existing entry after `kept` counts as
    /// truncated, so `kept` must include those that the library writes again without a change. If the
    /// node is no longer the leader, its pending requests are abandoned.
    pub fn persist_state<M>(
        &mut self,
        now: RaftState,
        kept: u64,
        entries: Vec<WalEntry>,
        effects: &Effects<M>,
    ) {
        let before = std::mem::replace(&mut self.raft_state, now);
        if (now.term, now.vote) != (before.term, before.vote) {
            self.wal.write_vote(now.term, now.vote, effects);
            if now.vote != 0 {
                effects.emit(RaftEvent::Vote { term: now.term, candidate: now.vote });
            }
        }

        let role_changed =
            (now.role, now.term, now.leader) != (before.role, before.term, before.leader);
        self.update_log(kept, entries, role_changed, effects);
        if let Some(index) = self.unsaved_commit.take() {
            self.wal.write_commit(index, effects);
        }

        if self.wal.sync(effects) {
            let RaftState { term, vote, .. } = now;
            // Report commit index 0, because `open` doesn't recover one beyond the snapshot.
            let last_index = self.last_index();
            effects.emit(RaftEvent::Persisted { term, vote, commit: 0, last_index });
        }

        if role_changed {
            self.resolve_admin_requests(now, effects);
            // Check both roles: a node can be elected, accept requests and step down between two
            // saves.
            if before.role == Role::Leader || now.role != Role::Leader {
                self.abandon_requests(effects);
            }
        }
    }

    /// Replaces the entries after index `kept` with `entries`. If `role_changed` is set, also
    /// reports the new role, term and leader, at the right point among the changes to the log.
    fn update_log<M>(
        &mut self,
        kept: u64,
        entries: Vec<WalEntry>,
        role_changed: bool,
        effects: &Effects<M>,
    ) {
        let RaftState { role, term, leader, .. } = self.raft_state;
        let mut is_unreported = role_changed;
        let mut report_role_once = || {
            if std::mem::take(&mut is_unreported) {
                effects.emit(RaftEvent::Role { role, term, leader });
            }
        };

        // Report a step-down before truncating, because a leader must never truncate its log.
        if role != Role::Leader {
            report_role_once();
        }
        self.truncate(kept, effects);

        if !entries.is_empty() {
            self.wal.write_entries(kept + 1, &entries, effects);
        }

        // Report a new leader after appending the entries from earlier terms.
        for (index, entry) in (kept + 1..).zip(&entries) {
            if entry.term == term {
                report_role_once();
            }
            effects.emit(appended(index, entry));
        }
        report_role_once();

        self.log.extend(entries);
    }

    /// Schedules the commit index to be persisted, for Raft libraries that expect to find it in
    /// [`DurableState::commit`] after a restart. The next [`Replica::persist_state`] writes the index after
    /// the entries that it commits.
    ///
    /// A leader should first report the index with [`Replica::advance_commit`]. If it crashed between
    /// the write and the report, the commit would be checked against the configuration that it
    /// recovers, which may be an older one.
    pub fn persist_commit_index(&mut self, index: u64) {
        self.unsaved_commit = Some(index);
    }

    /// Reports the library's commit index, without applying entries. An index below that of the
    /// previous call fails the `commit-monotonic` check.
    pub fn advance_commit<M>(&mut self, index: u64, effects: &Effects<M>) {
        if index < self.library_commit {
            effects.emit(RaftEvent::Commit { index });
        }
        self.library_commit = index;
        self.raise_commit(index, effects);
    }

    fn raise_commit<M>(&mut self, index: u64, effects: &Effects<M>) {
        if index > self.commit {
            self.commit = index;
            effects.emit(RaftEvent::Commit { index });
        }
    }

    /// Returns the latest snapshot. Its index is 0 if there is none.
    #[must_use]
    pub fn snapshot(&self) -> &Snapshot {
        &self.snapshot
    }

    /// Returns the term and digest of the entry at `index`, for
    /// [`System::entry`](squall_system::System::entry).
    #[must_use]
    pub fn entry_fingerprint(&self, index: u64) -> Option<EntryFingerprint> {
        self.get(index).map(WalEntry::fingerprint)
    }

    /// Returns the node's state, for [`System::status`](squall_system::System::status).
    #[must_use]
    pub fn status(&self) -> NodeStatus {
        self.raft_status().into()
    }

    /// Returns the node's Raft state.
    #[must_use]
    pub fn raft_status(&self) -> RaftStatus {
        let RaftState { role, term, vote, leader } = self.raft_state;
        let ClusterConfig { voters, outgoing, learners } = self.membership();
        RaftStatus {
            role,
            term,
            vote,
            leader,
            commit: self.commit,
            applied: self.applied,
            first_index: self.snapshot.index + 1,
            last_index: self.last_index(),
            digest: self.machine.digest(),
            voters,
            outgoing,
            learners,
        }
    }

    fn get(&self, index: u64) -> Option<&WalEntry> {
        let offset = index.checked_sub(self.snapshot.index + 1)?;
        self.log.get(usize::try_from(offset).ok()?)
    }

    /// Returns the cluster membership that the Raft library is currently using.
    #[must_use]
    pub fn membership(&self) -> ClusterConfig {
        self.admin.members
    }

    /// Returns the index of the last configuration entry at or before `last`, or 0 if there is
    /// none.
    #[must_use]
    pub fn last_conf_index(&self, last: u64) -> u64 {
        let log = &self.log[..(last - self.snapshot.index) as usize];
        match log.iter().rposition(|entry| entry.kind == EntryKind::Conf) {
            Some(offset) => self.snapshot.index + 1 + offset as u64,
            None => self.admin.snapshot_conf_index,
        }
    }

    /// Records that the library switched to the configuration introduced by the entry at `index`.
    pub fn set_membership<M>(&mut self, index: u64, members: ClusterConfig, effects: &Effects<M>) {
        if (index, members) != (self.admin.index, self.admin.members) {
            self.admin.index = index;
            self.admin.members = members;
            self.report_membership(effects);
            self.reply_to_change(effects);
        }
    }

    fn report_membership<M>(&self, effects: &Effects<M>) {
        let ClusterConfig { voters, outgoing, learners } = self.admin.members;
        if !voters.is_empty() {
            effects.emit(RaftEvent::Conf {
                index: Some(self.admin.index),
                voters,
                outgoing,
                learners,
            });
        }
    }

    /// Records that the membership change for `request` was committed at `index`. The reply is sent
    /// once the final, non-joint configuration is applied.
    fn on_change_committed(&mut self, index: u64, request: RequestId) {
        self.admin.change = Some((index, request));
    }

    fn reply_to_change<M>(&mut self, effects: &Effects<M>) {
        let AdminState { members, index, change, .. } = &mut self.admin;
        let is_done = |(at, _): &mut (u64, RequestId)| {
            members.outgoing.is_empty() && (*at..=self.applied).contains(index)
        };
        if let Some((index, request)) = change.take_if(is_done) {
            effects.reply(request, done(index));
        }
    }

    /// Records the start of a leadership transfer. The reply to `request` is sent once a leader is
    /// known for a later term, or after a one-second timeout.
    ///
    /// Returns `true` if the caller must now start the transfer in its Raft library. If `to` is
    /// this node or another transfer is in progress, replies immediately and returns `false`.
    #[must_use]
    pub fn start_leadership_transfer<M>(
        &mut self,
        to: NodeId,
        request: RequestId,
        effects: &Effects<M>,
    ) -> bool {
        if to == self.id {
            effects.reply(request, done(0));
            return false;
        }
        if self.admin.transfer.is_some() {
            effects.reply(request, Reply::Failed(Refusal::ChangePending));
            return false;
        }

        effects.emit(RaftEvent::Transfer { to });
        effects.set_timer(TRANSFER_TIMERS[self.admin.timer_index], TRANSFER_TIMEOUT, false);
        self.admin.transfer = Some((to, self.raft_state.term, request));
        true
    }

    /// Handles `timer` if it belongs to the replica. Returns `true` if the timer was handled, or
    /// `false` if the caller must handle it.
    pub fn handle_timer<M>(&mut self, timer: Timer, effects: &Effects<M>) -> bool {
        if timer == TRANSFER_TIMERS[self.admin.timer_index] {
            self.end_transfer(false, effects);
        }
        TRANSFER_TIMERS.contains(&timer)
    }

    /// Replies to any pending membership change or leadership transfer that is resolved by a change
    /// of role, term or leader.
    fn resolve_admin_requests<M>(&mut self, now: RaftState, effects: &Effects<M>) {
        if let Some((_, request)) = self.admin.change.take() {
            effects.reply(request, Reply::Unknown("the node is no longer the leader"));
        }

        if let Some((to, term, _)) = self.admin.transfer
            && now.term > term
            && now.leader != 0
        {
            self.end_transfer(now.leader == to, effects);
        }
    }

    fn end_transfer<M>(&mut self, moved: bool, effects: &Effects<M>) {
        let Some((to, _, request)) = self.admin.transfer.take() else { return };
        effects.push(Effect::CancelTimer { timer: TRANSFER_TIMERS[self.admin.timer_index] });
        self.admin.timer_index = 1 - self.admin.timer_index;

        effects.emit(RaftEvent::TransferEnded { to, moved });
        let failed = Reply::Failed(Refusal::TransferFailed);
        effects.reply(request, if moved { done(0) } else { failed });
    }

    /// Encodes a request as the payload of a log entry, to be proposed to the library.
    ///
    /// # Errors
    ///
    /// Returns [`Refusal::TooLarge`] if the operation exceeds the size limits, and
    /// [`Refusal::Unsupported`] for an administrative request.
    pub fn encode_command(&mut self, request: Request) -> Result<Bytes, Refusal> {
        self.proposals.create_command(request).map(|command| command.encode().into())
    }

    /// Records that `request` was proposed at log index `index` in the current term. The client
    /// gets its reply when that entry is applied.
    pub fn track_proposal(&mut self, index: u64, request: RequestId) {
        self.waiting.insert(index, (self.raft_state.term, request));
    }

    fn abandon_requests<M>(&mut self, effects: &Effects<M>) {
        for (_, request) in std::mem::take(&mut self.waiting).into_values() {
            effects.reply(request, Reply::Unknown("the node is no longer the leader"));
        }
        for request in std::mem::take(&mut self.reads).into_keys() {
            effects.reply(request, Reply::Failed(Refusal::Dropped));
        }
    }

    /// Commits and applies all entries up to and including `index`, and replies to the requests
    /// that were waiting for them.
    pub fn commit<M>(&mut self, index: u64, effects: &Effects<M>) {
        if index <= self.applied {
            return;
        }
        self.raise_commit(index, effects);

        let first = std::mem::replace(&mut self.applied, index) + 1;
        for index in first..=index {
            let Some(entry) = self.get(index).cloned() else {
                let detail = format!("entry {index} is committed but is not in the log");
                return effects.halt(Halt::library_error(&detail));
            };
            self.apply_entry(index, &entry, effects);
        }

        self.reply_to_change(effects);
        self.serve_reads(effects);
    }

    /// Applies a committed entry, and resolves the request that was proposed at its index, if any.
    fn apply_entry<M>(&mut self, index: u64, entry: &WalEntry, effects: &Effects<M>) {
        let command =
            if entry.kind == EntryKind::Command { Command::decode(&entry.data) } else { None };
        let reply = command.map(|command| self.machine.apply(index, &command));
        effects.emit(RaftEvent::Apply {
            index,
            term: Some(entry.term),
            digest: Some(self.machine.digest()),
        });

        // An index and a term identify an entry (Raft §5.3), so the terms show whether this is the
        // entry that was proposed.
        let Some((term, request)) = self.waiting.remove(&index) else { return };
        if term != entry.term {
            effects.reply(request, Reply::Unknown("another entry was committed at its index"));
        } else if let Some(reply) = reply {
            effects.reply(request, reply);
        } else {
            self.on_change_committed(index, request);
        }
    }

    /// Registers a read of `key`. Call [`Replica::confirm_read`] when the library provides its read
    /// index.
    pub fn start_read(&mut self, request: RequestId, key: Key) {
        self.reads.insert(request, key);
    }

    /// Supplies the read index for a read that was registered with [`Replica::start_read`]. The
    /// client gets its reply as soon as that index has been applied.
    pub fn confirm_read<M>(&mut self, index: u64, request: RequestId, effects: &Effects<M>) {
        if let Some(key) = self.reads.remove(&request) {
            self.confirmed.insert((index, request), key);
            self.serve_reads(effects);
        }
    }

    fn serve_reads<M>(&mut self, effects: &Effects<M>) {
        let later = self.confirmed.split_off(&(self.applied + 1, 0));
        for ((_, request), key) in std::mem::replace(&mut self.confirmed, later) {
            let index = self.applied;
            let path = ReadPath::ReadIndex;
            effects.emit(RaftEvent::Read { request, path, index });
            let response = Response::Output(Output::Value(self.machine.get(&key)));
            effects.reply(request, Reply::Ok { response, index, path });
        }
    }

    /// Serializes the current state machine as snapshot data.
    #[must_use]
    pub fn snapshot_data(&self) -> Bytes {
        self.machine.encode(self.last_conf_index(self.applied)).into()
    }

    /// Takes a snapshot at the applied index and discards the entries that it covers. The snapshot
    /// becomes durable before any effect that is pushed after this call. `context` is opaque
    /// metadata for the Raft library, and is stored with the snapshot.
    pub fn take_snapshot<M>(&mut self, context: Bytes, effects: &Effects<M>) -> Snapshot {
        let index = self.applied;
        let term = self.entry_fingerprint(index).map_or(self.snapshot.term, |mark| mark.term);
        let data = self.snapshot_data();

        // Look for the configuration entry while the log still has it.
        self.admin.snapshot_conf_index = self.last_conf_index(self.applied);
        self.log.drain(..(index - self.snapshot.index) as usize);
        self.snapshot = Snapshot { index, term, context, data };
        self.rewrite_wal(effects);

        effects.emit(RaftEvent::SnapshotTaken {
            index,
            term: Some(term),
            digest: Some(self.machine.digest()),
        });
        effects.emit(RaftEvent::Compact { first_index: index + 1 });
        self.snapshot.clone()
    }

    /// Installs a snapshot from the leader. The snapshot replaces the state machine, and the log is
    /// replaced with `log`, the entries that follow the snapshot.
    ///
    /// Both become durable before any effect that is pushed after this call.
    ///
    /// If the existing log already contains the snapshot's last entry, the log is kept instead, and
    /// this method only commits up to that entry.
    pub fn install_snapshot<M>(
        &mut self,
        snapshot: Snapshot,
        log: Vec<WalEntry>,
        effects: &Effects<M>,
    ) {
        let Snapshot { index, term, .. } = snapshot;
        if self.entry_fingerprint(index).is_some_and(|mark| mark.term == term) {
            // The log already has every entry that the snapshot covers (Raft figure 13, rule 6).
            return self.commit(index, effects);
        }

        match restore(&mut self.machine, &snapshot) {
            Ok(members_index) => self.admin.snapshot_conf_index = members_index,
            Err(halt) => return effects.halt(halt),
        }
        self.snapshot = snapshot;
        self.log = log;
        self.applied = index;
        self.commit = index;

        effects.emit(RaftEvent::SnapshotInstalled {
            index,
            term: Some(term),
            digest: Some(self.machine.digest()),
        });
        for (index, entry) in (index + 1..).zip(&self.log) {
            effects.emit(appended(index, entry));
        }
        self.rewrite_wal(effects);

        for (_, request) in std::mem::take(&mut self.waiting).into_values() {
            effects.reply(request, Reply::Unknown("a snapshot replaced the entry"));
        }
        self.serve_reads(effects);
    }

    fn rewrite_wal<M>(&mut self, effects: &Effects<M>) {
        let RaftState { term, vote, .. } = self.raft_state;
        let snapshot = self.snapshot.clone();
        let log = self.log.clone();
        let now = DurableState { term, vote, commit: 0, snapshot, log };
        self.wal = Wal::rewrite(&now, effects);

        let last_index = self.last_index();
        effects.emit(RaftEvent::Persisted { term, vote, commit: 0, last_index });
    }
}

fn appended(index: u64, entry: &WalEntry) -> RaftEvent {
    let EntryFingerprint { term, digest } = entry.fingerprint();
    RaftEvent::Append { index, term, kind: entry.kind, digest }
}

/// A cluster configuration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClusterConfig {
    /// The voting members.
    pub voters: NodeSet,
    /// The previous voters during joint consensus; empty otherwise.
    pub outgoing: NodeSet,
    /// The non-voting members.
    pub learners: NodeSet,
}

impl ClusterConfig {
    /// Returns the configuration that results from applying `changes`.
    ///
    /// # Errors
    ///
    /// Returns [`Refusal::InvalidChange`] if any change has no effect, or if no voters would
    /// remain.
    pub fn with_changes(mut self, changes: &[ConfChange]) -> Result<ClusterConfig, Refusal> {
        for change in changes {
            let before = self;
            self.voters.remove(change.node());
            self.learners.remove(change.node());
            match *change {
                ConfChange::AddVoter(id) => self.voters.insert(id),
                ConfChange::AddLearner(id) => self.learners.insert(id),
                ConfChange::Remove(_) => {}
            }
            if self == before {
                return Err(Refusal::InvalidChange);
            }
        }

        if self.voters.is_empty() { Err(Refusal::InvalidChange) } else { Ok(self) }
    }
}

/// The current configuration and the pending administrative requests.
#[derive(Debug, Default)]
struct AdminState {
    members: ClusterConfig,
    /// The index of the entry that introduced `members`, or 0 for the initial configuration.
    index: u64,
    /// The index of the log entry that introduced the cluster configuration stored in the snapshot.
    snapshot_conf_index: u64,
    /// A membership change that is committed but not yet acknowledged to the client: its log index
    /// and request ID.
    change: Option<(u64, RequestId)>,
    /// A pending leadership transfer: the intended leader, the term in which the transfer started,
    /// and the request ID.
    transfer: Option<(NodeId, u64, RequestId)>,
    /// The position in [`TRANSFER_TIMERS`] of the pending or next transfer's timer.
    timer_index: usize,
}

fn done(index: u64) -> Reply {
    Reply::Ok { response: Response::Changed, index, path: ReadPath::Log }
}

/// Restores `machine` from a snapshot. Returns the index of the log entry that introduced the
/// snapshot's cluster configuration.
fn restore(machine: &mut ReplicatedState, snapshot: &Snapshot) -> Result<u64, Halt> {
    let detail = format!("cannot decode the snapshot at index {}", snapshot.index);
    machine.restore(&snapshot.data).ok_or(Halt { reason: HaltReason::Corrupt, detail })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_op_changes_and_removing_all_voters_are_rejected() {
        let set = |ids: &[NodeId]| ids.iter().copied().collect::<NodeSet>();
        let now =
            ClusterConfig { voters: set(&[1, 2]), learners: set(&[3]), ..ClusterConfig::default() };
        let next = now.with_changes(&[ConfChange::AddVoter(3), ConfChange::AddLearner(1)]);
        let expected = ClusterConfig { voters: set(&[2, 3]), learners: set(&[1]), ..now };
        assert_eq!(next, Ok(expected));
        for change in [ConfChange::AddVoter(1), ConfChange::AddLearner(3), ConfChange::Remove(4)] {
            assert_eq!(now.with_changes(&[change]), Err(Refusal::InvalidChange), "{change:?}");
        }
        let all = [ConfChange::Remove(1), ConfChange::Remove(2)];
        assert_eq!(now.with_changes(&all), Err(Refusal::InvalidChange));
    }
}
