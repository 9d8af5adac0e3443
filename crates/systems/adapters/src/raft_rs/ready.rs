//! Processes raft-rs `Ready` batches in the order that the library's documentation prescribes.

use protobuf::Message as _;
use raft::eraftpb::{ConfChangeV2, Entry, EntryType, Message, MessageType};
use raft::storage::Storage as _;
use raft::{Ready, StateRole};
use squall_system::{Effect, Effects, Nanos, NodeStatus, Role, Timer};

use super::mode::{DriverMode, Workaround};
use super::{Node, stored};
use crate::config::is_snapshot_due;

pub(super) const SAVED: Timer = Timer("saved");
/// In asynchronous mode, the maximum delay before a `Ready` is reported as persisted.
const SAVING_NANOS_MAX: Nanos = 8_000_000;

impl Node {
    /// Processes all pending `Ready` batches, and takes a snapshot if one is due.
    pub(super) fn process_ready(&mut self, effects: &Effects<Message>) {
        while self.raft.has_ready() {
            self.ready(effects);
            if self.mode.has(Workaround::StepDownWhenRemoved)
                && self.is_leader()
                && !self.is_voter()
            {
                // Otherwise the library would remain leader and panic on its next commit.
                let term = self.raft.raft.term;
                self.raft.raft.become_follower(term, raft::INVALID_ID);
            }
        }
        let since_snapshot = self.replica.status().applied - self.replica.snapshot().index;
        if is_snapshot_due(&self.settings, since_snapshot) {
            let members = stored::context(&self.conf_state());
            let snapshot = self.replica.take_snapshot(members, effects);
            // The retained entries are in memory only, so a restart drops them.
            let first_retained = snapshot.index.saturating_sub(self.settings.catch_up_entries);
            self.raft
                .store()
                .wl()
                .compact(first_retained)
                .expect("the snapshot index has been applied");
        }
    }

    /// Processes one `Ready`.
    fn ready(&mut self, effects: &Effects<Message>) {
        let mut ready = self.raft.ready();
        let mut messages = ready.take_messages();
        let NodeStatus { role, term, .. } = self.replica.status();
        if (role, term) == (Role::Leader, self.raft.raft.term) {
            // Only send early if this node was already reported as the leader of this term.
            self.learn_commit(effects);
            self.send(std::mem::take(&mut messages), effects);
        }
        for read in ready.take_read_states() {
            let request = read.request_ctx.try_into().expect("the read context is a request ID");
            self.replica.confirm_read(read.index, u64::from_le_bytes(request), effects);
        }
        let is_late = self.mode.has(Workaround::LateChanges);
        let mut committed = ready.take_committed_entries();
        self.apply(&committed, effects);
        if !is_late {
            self.apply_conf_changes(&std::mem::take(&mut committed), effects);
        }
        self.save(&ready, effects);
        self.learn_commit(effects);
        self.send(messages, effects);
        if self.mode == DriverMode::Async {
            if self.unpersisted.is_empty() {
                effects.set_timer(SAVED, 1 + self.random.below(SAVING_NANOS_MAX), false);
            }
            self.unpersisted.push_back((ready.number(), ready.take_persisted_messages()));
            self.raft.advance_append_async(ready);
            self.apply_conf_changes(&committed, effects);
            return self.advance_apply();
        }
        self.send(ready.take_persisted_messages(), effects);
        let mut light =
            if is_late { self.raft.advance_append(ready) } else { self.raft.advance(ready) };
        if let Some(commit) = light.commit_index() {
            self.save_commit(commit, effects);
        }
        self.learn_commit(effects);
        self.send(light.take_messages(), effects);
        self.apply_conf_changes(&committed, effects);
        let committed = light.take_committed_entries();
        self.apply(&committed, effects);
        self.apply_conf_changes(&committed, effects);
        self.raft.advance_apply();
    }

    /// Reports a random number of the oldest pending `Ready` batches as persisted.
    pub(super) fn saved(&mut self, effects: &Effects<Message>) {
        let count = 1 + self.random.below(self.unpersisted.len() as u64) as usize;
        for (number, messages) in self.unpersisted.drain(..count).collect::<Vec<_>>() {
            self.raft.on_persist_ready(number);
            self.send(messages, effects);
        }
        self.advance_apply();
        if !self.unpersisted.is_empty() {
            effects.set_timer(SAVED, 1 + self.random.below(SAVING_NANOS_MAX), false);
        }
    }

    /// Advances the applied index, but not past the persisted index. The library panics if a
    /// snapshot is applied before it is persisted.
    fn advance_apply(&mut self) {
        let persisted = self.raft.raft.raft_log.persisted;
        self.raft.advance_apply_to(self.replica.status().applied.min(persisted));
    }

    /// Persists a `Ready`'s snapshot, entries and hard state.
    fn save(&mut self, ready: &Ready, effects: &Effects<Message>) {
        let storage = self.raft.store().clone();
        if !ready.snapshot().is_empty() {
            storage
                .wl()
                .apply_snapshot(ready.snapshot().clone())
                .expect("the snapshot is newer than the log");
            self.replica.install_snapshot(stored::snapshot(ready.snapshot()), Vec::new(), effects);
            self.report_snapshot_membership(effects);
        }
        let before = |entry: &Entry| entry.index - 1;
        let kept = ready.entries().first().map_or(self.replica.last_index(), before);
        let has_empty = self.mode.has(Workaround::EmptyChanges);
        let stored = |entry| stored::stored(entry, has_empty);
        let entries = ready.entries().iter().map(stored).collect();
        storage.wl().append(ready.entries()).expect("the entries are contiguous with the log");
        if let Some(state) = ready.hs() {
            storage.wl().set_hardstate(state.clone());
            self.replica.persist_commit(state.commit);
        }
        self.replica.save(self.raft_state(), kept, entries, effects);
    }

    /// Records a new commit index, and persists it if it covers a membership change. Otherwise a
    /// restarted node could count votes using a configuration that is two changes old.
    fn save_commit(&mut self, commit: u64, effects: &Effects<Message>) {
        let before = std::mem::replace(&mut self.raft.store().wl().mut_hard_state().commit, commit);
        if self.mode.has(Workaround::PersistCommit) && self.replica.last_conf_index(commit) > before
        {
            self.replica.persist_commit(commit);
            self.replica.save(self.raft_state(), self.replica.last_index(), Vec::new(), effects);
        }
    }

    fn apply(&mut self, committed: &[Entry], effects: &Effects<Message>) {
        self.replica.commit(committed.last().map_or(0, |entry| entry.index), effects);
    }

    /// Reports the library's commit index, which can be several batches ahead of the entries that
    /// it has handed over.
    pub(super) fn learn_commit(&mut self, effects: &Effects<Message>) {
        self.replica.advance_commit(self.raft.raft.raft_log.committed, effects);
    }

    /// Applies the membership changes among `committed`. In raft-rs, a change takes effect when it
    /// is applied.
    fn apply_conf_changes(&mut self, committed: &[Entry], effects: &Effects<Message>) {
        let has_empty = self.mode.has(Workaround::EmptyChanges);
        for entry in committed {
            let is_change = entry.get_entry_type() != EntryType::EntryNormal;
            if is_change && (has_empty || !entry.data.is_empty()) {
                let change = ConfChangeV2::parse_from_bytes(&entry.data)
                    .expect("the entry is a valid ConfChangeV2");
                let state = self
                    .raft
                    .apply_conf_change(&change)
                    .expect("the change was validated when it was proposed");
                let members = stored::members(&state);
                self.raft.store().wl().set_conf_state(state);
                self.replica.set_membership(entry.index, members, effects);
            }
        }
    }

    /// Reports the membership stored in the current snapshot.
    pub(super) fn report_snapshot_membership(&mut self, effects: &Effects<Message>) {
        let index = self.replica.snapshot().index;
        if index > 0 {
            let members = stored::members(&self.conf_state());
            self.replica.set_membership(self.replica.last_conf_index(index), members, effects);
        }
    }

    /// Sends messages, filling each snapshot with the current state and configuration. A joining
    /// node ignores a snapshot that doesn't list it.
    fn send(&self, mut messages: Vec<Message>, effects: &Effects<Message>) {
        // Sort for determinism, because the library emits messages in hash map order.
        messages.sort_by_key(|message| message.to);
        for mut message in messages {
            let is_snapshot = message.get_msg_type() == MessageType::MsgSnapshot;
            if is_snapshot {
                let index = self.replica.status().applied;
                let term = self.raft.store().term(index).expect("the applied entry is in the log");
                let (context, data) =
                    (stored::context(&self.conf_state()), self.replica.snapshot_data());
                let snapshot = squall_kit::Snapshot { index, term, context, data };
                message.set_snapshot(stored::proto(&snapshot));
            }
            let report = is_snapshot.then_some(0);
            effects.push(Effect::Send { to: message.to, message, report });
        }
    }

    pub(super) fn is_leader(&self) -> bool {
        self.raft.raft.state == StateRole::Leader
    }

    fn is_voter(&self) -> bool {
        let members = self.replica.membership();
        members.voters.union(members.outgoing).contains(self.raft.raft.id)
    }
}
