//! The Ready cycle: what the library wants sent, saved and applied, in the order that it must
//! happen (*thesis §10.2.1 for the leader's head start*).
//!
//! 1. A leader's messages, which promise nothing of its own disk but its vote.
//! 2. Committed entries are applied; they are durable already.
//! 3. Snapshot, entries and HardState are saved, and synced where they must be.
//! 4. The other messages, which promise what was just synced.
//! 5. What saving made possible: a commit, more messages, more committed entries.
//!
//! Where the node need not wait for the disk, `persist` takes the place of 3 to 5.

use raft::Ready;
use raft::eraftpb::{Entry, EntryType, Message, MessageType};
use squall_system::{Effect, Nanos, Note};

use crate::raft_node::{Lifecycle, RaftNode};
use crate::snapshots::Halted;
use crate::store::Effects;

impl RaftNode {
    /// Does all that can be done without a further input.
    pub(crate) fn drain(&mut self, now: Nanos, effects: &Effects) {
        while self.lifecycle != Lifecycle::Halted {
            self.begin_reads(now);
            self.observe(effects);
            self.offer_snapshot();
            if !self.raw.raft.msgs.is_empty() && self.has_only_messages() {
                self.send_without_ready(effects);
            } else if self.raw.has_ready() {
                self.cycle(effects);
            } else if self.leads_without_vote() {
                let term = self.raw.raft.term;
                self.raw.raft.become_follower(term, raft::INVALID_ID);
                continue;
            } else {
                break;
            }
            self.answer_reads(effects);
        }
        self.pieces.offered = None;
        if self.lifecycle == Lifecycle::Halted {
            return;
        }
        if !effects.is_empty() {
            self.assert_settled();
        }
        self.settle_transfer(effects);
        self.take_snapshot(effects);
        self.compact_further(effects);
        self.leave_if_removed(effects);
    }

    /// Whether all is durable, and a Ready would hold nothing but messages. Most turns are like this.
    fn has_only_messages(&mut self) -> bool {
        let messages = std::mem::take(&mut self.raw.raft.msgs);
        let has_more = self.raw.has_ready();
        self.raw.raft.msgs = messages;
        !has_more && self.unsaved.is_empty()
    }

    /// Sends the library's messages.
    fn send_without_ready(&mut self, effects: &Effects) {
        self.assert_saved();
        let messages = std::mem::take(&mut self.raw.raft.msgs);
        self.send(messages, effects);
        assert!(self.raw.raft.msgs.is_empty(), "sending made new messages");
        // A new leader may leave a joint configuration in this call.
        self.raw.advance_apply_to(self.applied);
    }

    #[inline(never)]
    fn cycle(&mut self, effects: &Effects) {
        let ready = self.raw.ready();
        if self.may_go_on(&ready) {
            self.submit(ready, effects);
        } else {
            self.save_and_send(ready, effects);
        }
    }

    /// What a Ready tells that needs no disk.
    pub(crate) fn begin_ready(&mut self, ready: &mut Ready, effects: &Effects) {
        if ready.snapshot().is_empty() {
            self.note_entries(ready.entries(), effects);
            self.note_commit(effects);
        }
        let until = |index| self.config.semantics.read.until(index);
        for read in ready.take_read_states() {
            if let Some(attempt) = self.reads.confirm(&read.request_ctx, until(read.index)) {
                self.lease.renew(attempt);
            }
        }
    }

    /// Handles a Ready and waits for the disk.
    fn save_and_send(&mut self, mut ready: Ready, effects: &Effects) {
        self.begin_ready(&mut ready, effects);
        self.save_commit_of_change(ready.committed_entries());
        let mut messages = ready.take_messages();
        let early = messages.len();
        assert!(early == 0 || self.leads(), "{early} messages leave before what they promise");
        // A node that needs no vote but its own leads before that is durable.
        if self.raw.store().hard_state().term == self.raw.raft.term {
            self.send(std::mem::take(&mut messages), effects);
        }
        let mut committed = ready.take_committed_entries();
        let is_apart = committed.is_empty() || ready.snapshot().is_empty();
        assert!(is_apart, "{} entries are committed beside a snapshot", committed.len());
        // A change of the configuration may remove this node from the library's tables, where it
        // still looks for itself while entries become durable. So it waits for `advance`.
        if !has_change(&committed) {
            self.deliver(std::mem::take(&mut committed), effects);
        }
        self.save(&mut ready, effects);
        if self.lifecycle == Lifecycle::Halted {
            return;
        }
        self.assert_saved();
        self.release_held(!ready.snapshot().is_empty() || ready.must_sync(), effects);
        self.send(messages, effects);
        self.send(ready.take_persisted_messages(), effects);
        let mut light = self.raw.advance_append(ready);
        if light.commit_index().is_some() {
            let hard_state = self.raw.raft.hard_state();
            self.raw.mut_store().save(Vec::new(), Some(&hard_state), false);
            self.save_commit_of_change(light.committed_entries());
        }
        self.observe(effects);
        self.note_commit(effects);
        self.send(light.take_messages(), effects);
        committed.append(&mut light.take_committed_entries());
        self.deliver(committed, effects);
        self.raw.advance_apply_to(self.applied);
    }

    /// What messages may promise is saved: the term, the vote and the log.
    pub(crate) fn assert_saved(&self) {
        let (raft, store) = (&self.raw.raft, self.raw.store());
        let (now, saved) = ((raft.term, raft.vote), store.hard_state());
        let is_saved = now == (saved.term, saved.vote);
        assert!(is_saved, "term and vote {now:?} would be promised, but saved is {saved:?}");
        let [last, end] = [raft.raft_log.last_index(), store.last_index()];
        assert!(last == end, "entry {last} would be promised, but the saved log ends at {end}");
    }

    /// Makes the commit of a change of the configuration durable before anybody hears of it: a
    /// member that is removed halts when it does, and with it goes a vote that this node would
    /// need if it forgot the commit.
    fn save_commit_of_change(&mut self, committed: &[Entry]) {
        let Some(last) = committed.last().filter(|_| has_change(committed)) else { return };
        let commit = self.raw.raft.raft_log.committed;
        assert!(
            last.index <= commit,
            "{} is to be applied, but {commit} is the commit",
            last.index
        );
        let mut hard_state = self.raw.raft.hard_state();
        // Entries that are not saved yet may be committed too.
        hard_state.commit = last.index.max(self.raw.store().hard_state().commit);
        self.raw.mut_store().save(Vec::new(), Some(&hard_state), true);
    }

    /// Makes durable what the library wants durable.
    fn save(&mut self, ready: &mut Ready, effects: &Effects) {
        let entries = ready.take_entries();
        let hard_state = ready.hs().cloned();
        let must_sync = ready.must_sync();
        assert!(must_sync || entries.is_empty(), "{} entries want no sync", entries.len());
        if let Some(new) = &hard_state {
            let old = self.raw.store().hard_state();
            let promises = (new.term, new.vote) != (old.term, old.vote);
            assert!(must_sync || !promises, "{new:?} wants no sync, although saved is {old:?}");
        }
        if ready.snapshot().is_empty() {
            if !entries.is_empty() || hard_state.is_some() {
                self.raw.mut_store().save(entries, hard_state.as_ref(), must_sync);
            }
        } else {
            let draft = match self.install(ready.snapshot(), effects) {
                Ok(draft) => draft,
                Err(Halted) => return,
            };
            self.note_entries(&entries, effects);
            self.note_commit(effects);
            let store = self.raw.mut_store();
            let is_large = draft.is_some();
            let marked = store.install(ready.snapshot(), draft, entries, hard_state.as_ref());
            if is_large {
                effects.submit_since(marked, self.next_submission());
            }
        }
        if must_sync {
            effects.note(self.saved());
        }
    }

    /// Reports that all which is saved now is durable.
    pub(crate) fn saved(&self) -> Note {
        let raft = &self.raw.raft;
        let (commit, last_index) = (raft.raft_log.committed, raft.raft_log.last_index());
        Note::Persisted { term: raft.term, vote: raft.vote, commit, last_index }
    }

    /// Sends messages in the order of their receivers; the library's own order is that of a map. The library
    /// gets its buffer back.
    #[inline]
    pub(crate) fn send(&mut self, mut messages: Vec<Message>, effects: &Effects) {
        if !messages.is_empty() {
            self.send_each(&mut messages, effects);
            if self.raw.raft.msgs.capacity() == 0 {
                self.raw.raft.msgs = messages;
            }
        }
    }

    fn send_each(&mut self, messages: &mut Vec<Message>, effects: &Effects) {
        messages.sort_by_key(|message| message.to);
        // A message is large. If its box is there first, it is copied only once.
        let boxes = (0..messages.len()).map(|_| Box::new_uninit());
        for (empty, message) in boxes.zip(messages.drain(..)) {
            let message = Box::write(empty, message);
            let to = message.to;
            assert!(to != self.id && to != 0, "n{} sends a message to n{to}", self.id);
            if message.get_msg_type() == MessageType::MsgSnapshot
                && let Some(state) = self.pieces.offered.clone()
            {
                self.begin_sending(*message, state, effects);
                continue;
            }
            if message.get_msg_type() == MessageType::MsgSnapshot {
                let index = message.get_snapshot().get_metadata().index;
                effects.note(Note::SnapshotSent { to, index });
                let deadline = self.snapshot_deadline();
                let report = Some(self.deliveries.begin(to, deadline));
                effects.push(Effect::Send { to, message, report });
            } else {
                effects.send(to, message);
            }
        }
    }

    /// Whether the node leads although its vote was taken from it: the library lets it.
    fn leads_without_vote(&self) -> bool {
        self.leads()
            && self.lifecycle == Lifecycle::Member
            && !self.is_forcing()
            && !self.conf.is_voter(self.id)
            && self.conf.contains(self.id)
    }
}

pub(crate) fn has_change(entries: &[Entry]) -> bool {
    entries.iter().any(|entry| entry.get_entry_type() != EntryType::EntryNormal)
}
