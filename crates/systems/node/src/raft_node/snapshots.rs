//! Taking, sending and installing snapshots, and compacting the log (*Raft §7*).
//!
//! A small state is handled in a single step. A state larger than `snapshot-chunk-bytes` is
//! processed in chunks, from a copy-on-write view, so that the node never stalls for longer than
//! one chunk:
//!
//! * **Taking**: each chunk is submitted in the background when the previous one is durable.
//! * **Sending**: a few chunks are in flight at a time. The transfer ends when the library sees
//!   that the follower has caught up. It fails if the follower restarts or makes no progress for
//!   `snapshot_patience` election timeouts, and the next attempt uses a fresh snapshot.
//! * **Receiving**: each chunk is streamed into a temporary file and a new state machine. The
//!   library is given the metadata when all chunks are durable.

use std::collections::BTreeMap;

use bytes::Bytes;
use raft::eraftpb::{Message, MessageType, Snapshot};
use raft::{ProgressState, SnapshotStatus};
use squall_kit::stream::StateWriter;
use squall_system::{HaltReason, NodeId, NodeSet, Note};

use super::RaftNode;
use crate::chunked::{Arrived, BACKGROUND, PiecePlace, Progress, Receiving, Sending, Taking};
use crate::conf::Conf;
use crate::config::Config;
use crate::format;
use crate::store::{Draft, Effects, Place, SnapshotFile};

/// The approximate number of log bytes dropped per turn after a large snapshot.
const COMPACTED_BYTES: u64 = 4 << 20;

/// An error indicating that the node has halted.
pub(super) struct Halted;

impl RaftNode {
    /// Restores the state machine from a leader's snapshot. Returns its temporary file if it
    /// arrived in chunks.
    ///
    /// # Errors
    ///
    /// Halts the node and returns an error if the snapshot data is invalid.
    pub(super) fn install(
        &mut self,
        snapshot: &Snapshot,
        effects: &Effects,
    ) -> Result<Option<Draft>, Halted> {
        let metadata = snapshot.get_metadata();
        let (index, term) = (metadata.index, metadata.term);
        assert!(
            index > self.applied,
            "installing snapshot {index}, but the applied index is already {}",
            self.applied
        );
        let (conf_index, draft) = match self.pieces.arrived.take() {
            Some(Arrived { draft, conf_index, machine }) => {
                let place = draft.place();
                assert!(
                    place == Place { index, term },
                    "received snapshot {place:?}, but the library is installing {index}"
                );
                self.machine = machine;
                (Some(conf_index), Some(draft))
            }
            None => {
                let state = format::read(&snapshot.data);
                (state.and_then(|state| self.machine.restore(&state)), None)
            }
        };
        let Some(conf_index) = conf_index else {
            let detail = format!("the leader's snapshot {index} holds no state");
            self.halt(HaltReason::Inconsistent, detail, effects);
            return Err(Halted);
        };
        let commit = self.raw.raft.raft_log.committed;
        assert!(index <= commit, "installing snapshot {index}, but the commit index is {commit}");
        (self.applied, self.reported.last_index) = (index, index);
        self.applied_bytes = 0;
        self.waiting.clear();
        effects.note(Note::SnapshotInstalled { index, term, digest: self.machine.digest() });
        let conf = Conf::new(conf_index, metadata.get_conf_state().clone());
        self.enter_conf(conf, effects);
        self.give_up_covered(index, effects);
        Ok(draft)
    }

    /// If the library asked for a snapshot, builds one from the current state and sends it to the
    /// lagging followers right away. It is not cached, because compaction would soon make it
    /// useless.
    pub(super) fn offer_snapshot(&mut self) {
        if !self.raw.mut_store().take_snapshot_request() || !self.leads() {
            return;
        }
        assert!(!self.conf.is_empty(), "n{} is the leader but has an empty configuration", self.id);
        let mut snapshot = Snapshot::default();
        if self.is_large() {
            self.pieces.offered = Some(self.machine.writer(self.conf.index));
        } else {
            snapshot.data = self.state();
        }
        let term =
            self.raw.raft.raft_log.term(self.applied).expect("the applied entry has a known term");
        let metadata = snapshot.mut_metadata();
        (metadata.index, metadata.term) = (self.applied, term);
        metadata.set_conf_state(self.conf.state.clone());
        self.raw.mut_store().set_outgoing(Some(snapshot));
        let first_index = self.raw.raft.raft_log.first_index();
        let lagging = self.raw.raft.prs().iter().filter(|(id, progress)| {
            **id != self.id && progress.next_idx < first_index && !progress.is_paused()
        });
        let mut lagging: Vec<u64> = lagging.map(|(id, _)| *id).collect();
        lagging.sort_unstable();
        for id in lagging {
            self.raw.raft.send_append(id);
        }
        self.raw.mut_store().set_outgoing(None);
        let _ = self.raw.mut_store().take_snapshot_request();
    }

    /// Takes a snapshot and compacts the log if one is due. Corresponds to `maybeTriggerSnapshot`
    /// in etcd's raftexample.
    pub(super) fn take_snapshot(&mut self, effects: &Effects) {
        if !self.is_snapshot_due() {
            return;
        }
        self.applied_bytes = 0;
        let label = self.config.semantics.label;
        let index = label.of(self.applied, self.raw.raft.raft_log.committed);
        let term = self.raw.raft.raft_log.term(index).expect("the applied entry is in the log");
        let conf_state = self.conf.state.clone();
        if self.is_large() {
            let draft = Draft::new(Place { index, term }, &conf_state, "tmp");
            return self.begin_taking(draft, effects);
        }
        let data = self.state();
        self.raw.mut_store().take_snapshot(&SnapshotFile { index, term, conf_state, data });
        effects.note(Note::SnapshotTaken { index, term, digest: self.machine.digest() });
        self.compact(index, effects);
    }

    /// Serializes the whole state as snapshot data.
    fn state(&self) -> Bytes {
        format::write(self.config.format, self.machine.encode(self.conf.index)).into()
    }

    /// Returns whether snapshots of the current state are written and sent in chunks.
    fn is_large(&self) -> bool {
        self.config.format > 1 && self.machine.bytes() > self.config.snapshot_piece_bytes
    }

    /// Compacts the log after a snapshot at `index`, retaining some entries for slow followers.
    fn compact(&mut self, index: u64, effects: &Effects) {
        let Config { catch_up_entries, catch_up_bytes, .. } = self.config;
        let by_entries = index.saturating_sub(catch_up_entries.max(1)) + 1;
        let by_bytes = self.raw.store().first_within(index, catch_up_bytes).min(index);
        let first_index = self.needed_by_followers(by_entries.max(by_bytes));
        if self.is_large() {
            self.pieces.first_kept = first_index;
            return;
        }
        let store = self.raw.mut_store();
        if first_index > store.first_index() {
            store.compact(first_index);
            let (first, last) = (store.first_index(), store.last_index());
            assert!(
                first <= index && index <= last,
                "the log {first}..={last} does not contain snapshot index {index}"
            );
            effects.note(Note::Compact { first_index });
        }
    }

    /// Performs one step of incremental compaction after a large snapshot. Dropping millions of
    /// entries and thousands of files at once would stall the node.
    pub(super) fn compact_further(&mut self, effects: &Effects) {
        let store = self.raw.mut_store();
        if self.pieces.first_kept <= store.first_index() {
            return;
        }
        let first_index = store.first_after(COMPACTED_BYTES).min(self.pieces.first_kept);
        let from = effects.len();
        store.compact(first_index);
        effects.submit_since(from, self.next_submission());
        effects.note(Note::Compact { first_index });
    }

    /// Lowers the compaction point `first_index` to the first entry that a connected follower
    /// needs, unless those entries are larger than both the state and `catch_up_bytes`.
    ///
    /// Without this, a follower that has just received a large snapshot could immediately need
    /// another.
    fn needed_by_followers(&self, first_index: u64) -> u64 {
        let bytes = self.config.catch_up_bytes;
        if bytes == u64::MAX || !self.leads() {
            return first_index;
        }
        let followers = self.raw.raft.prs().iter();
        let connected =
            followers.filter(|(id, _)| **id != self.id && !self.unreachable.contains(**id));
        let held = connected.map(|(_, progress)| progress.matched.max(progress.pending_snapshot));
        let needed = held.min().map_or(first_index, |held| held + 1).min(first_index);
        let store = self.raw.store();
        let affordable = store.first_within(store.last_index(), bytes.max(self.machine.bytes()));
        if needed >= affordable { needed } else { first_index }
    }

    /// Returns whether enough has been applied since the last snapshot to take a new one.
    fn is_snapshot_due(&self) -> bool {
        let Config { snapshot_every, snapshot_bytes, .. } = self.config;
        let is_long = self.applied >= self.raw.store().snapshot_index() + snapshot_every;
        if self.pieces.taking.is_some() {
            return false;
        }
        if snapshot_every == 0 || snapshot_bytes == u64::MAX {
            return snapshot_every > 0 && is_long;
        }
        let is_due = is_long || self.applied_bytes >= snapshot_bytes;
        is_due && self.applied_bytes >= self.machine.bytes() / 2
    }

    /// Returns the tick at which a snapshot sent now will be considered lost.
    pub(super) fn snapshot_deadline(&self) -> u64 {
        match u64::from(self.config.snapshot_patience) {
            0 => u64::MAX,
            timeouts => self.ticks + timeouts * u64::from(self.config.election_ticks),
        }
    }

    /// Allocates a token for a background submission.
    pub(super) fn next_submission(&mut self) -> u64 {
        self.pieces.last_submission += 1;
        BACKGROUND | self.pieces.last_submission
    }

    /// Starts writing a snapshot of the current state in chunks.
    fn begin_taking(&mut self, draft: Draft, effects: &Effects) {
        assert!(self.pieces.taking.is_none(), "a local snapshot is already being written");
        let (state, digest) = (self.machine.writer(self.conf.index), self.machine.digest());
        self.go_on_taking(Taking { draft, state, is_sealed: false, digest, token: 0 }, effects);
    }

    fn go_on_taking(&mut self, mut taking: Taking, effects: &Effects) {
        assert!(!taking.is_sealed, "writing to a snapshot that is already sealed");
        taking.token = self.next_submission();
        taking.is_sealed = taking.state.has_ended();
        let files = if taking.is_sealed {
            taking.draft.seal()
        } else {
            taking.draft.append(taking.state.next(self.piece_bytes()))
        };
        effects.submit(taking.token, files);
        self.pieces.taking = Some(taking);
    }

    /// Handles the completion of a background submission: continues or finishes the local snapshot,
    /// or acknowledges a received chunk.
    pub(super) fn snapshot_saved(&mut self, token: u64, effects: &Effects) {
        assert!(
            token & !BACKGROUND <= self.pieces.last_submission,
            "token {token:x} was never submitted"
        );
        let Some(taking) = self.pieces.taking.take_if(|taking| taking.token == token) else {
            return self.piece_saved(token, effects);
        };
        if !taking.is_sealed {
            return self.go_on_taking(taking, effects);
        }
        let Taking { draft, digest, .. } = taking;
        let (index, term) = (draft.place().index, draft.place().term);
        if index <= self.raw.store().snapshot_index() {
            // A newer snapshot from the leader was installed in the meantime.
            return effects.submit(self.next_submission(), draft.discard());
        }
        assert!(
            index <= self.raw.raft.raft_log.committed,
            "snapshot index {index} is not committed"
        );
        let marked = self.raw.mut_store().take_draft(&draft);
        effects.submit_since(marked, self.next_submission());
        effects.note(Note::SnapshotTaken { index, term, digest });
        self.compact(index, effects);
    }

    /// Starts sending a snapshot in chunks, in place of the library's `message`.
    pub(super) fn begin_sending(&mut self, message: Message, rest: StateWriter, effects: &Effects) {
        let (to, index) = (message.to, message.get_snapshot().get_metadata().index);
        assert!(
            index <= self.applied,
            "sending snapshot {index}, but the applied index is {}",
            self.applied
        );
        effects.note(Note::SnapshotSent { to, index });
        let sending = Sending::new(message, rest, self.ticks);
        self.pieces.sending.insert(to, sending);
        self.fill_window(to, effects);
    }

    /// Handles a follower's progress report by sliding the window, resending it or giving up.
    fn take_progress(&mut self, from: NodeId, about: Place, progress: Progress, effects: &Effects) {
        let (now, piece_bytes) = (self.ticks, self.piece_bytes());
        let Some(sending) = self.pieces.sending.get_mut(&from).filter(|s| s.about() == about)
        else {
            return;
        };
        match progress {
            Progress::Durable(durable) if durable > sending.durable => {
                sending.advance(durable, piece_bytes);
                sending.moved = now;
            }
            // Resend at most once per tick, because every chunk after a gap triggers this report.
            Progress::Missing(at) if at == sending.durable && sending.repeated < now => {
                sending.repeated = now;
                let messages = sending.messages(0);
                return self.send_pieces(messages, effects);
            }
            Progress::Missing(0) if sending.durable > 0 => return self.fail_sending(from),
            _ => return,
        }
        self.fill_window(from, effects);
    }

    fn fill_window(&mut self, to: NodeId, effects: &Effects) {
        let (now, piece_bytes) = (self.ticks, self.piece_bytes());
        let Some(sending) = self.pieces.sending.get_mut(&to) else { return };
        sending.sent = now;
        let messages = sending.fill_window(piece_bytes);
        self.send_pieces(messages, effects);
    }

    fn send_pieces(&self, messages: Vec<Message>, effects: &Effects) {
        for message in messages {
            effects.send(message.to, Box::new(message));
        }
    }

    /// Runs on every tick. Drops finished transfers, resends a chunk to followers that have been
    /// silent for an election timeout, and fails transfers that have stalled.
    pub(super) fn keep_sending(&mut self, effects: &Effects) {
        if self.pieces.sending.is_empty() {
            return;
        }
        let (now, timeout) = (self.ticks, u64::from(self.config.election_ticks));
        let patience = timeout * u64::from(self.config.snapshot_patience.max(1));
        let raft = &self.raw.raft;
        let leads = self.leads();
        self.pieces.sending.retain(|to, sending| {
            let progress = raft.prs().get(*to).map(|progress| progress.state);
            leads && progress == Some(ProgressState::Snapshot) && sending.message.term == raft.term
        });
        let (mut silent, mut again) = (Vec::new(), Vec::new());
        for (to, sending) in &mut self.pieces.sending {
            if now >= sending.moved + patience {
                silent.push(*to);
            } else if now >= sending.sent + timeout {
                sending.sent = now;
                again.extend(sending.messages(0).into_iter().next());
            }
        }
        self.send_pieces(again, effects);
        silent.into_iter().for_each(|to| self.fail_sending(to));
    }

    fn fail_sending(&mut self, to: NodeId) {
        let failed = self.pieces.sending.remove(&to);
        assert!(failed.is_some(), "no snapshot is being sent to n{to}");
        self.raw.report_snapshot(to, SnapshotStatus::Failure);
    }

    fn piece_bytes(&self) -> usize {
        usize::try_from(self.config.snapshot_piece_bytes).unwrap_or(usize::MAX)
    }

    /// Handles a snapshot chunk or a chunk acknowledgment. Returns the message if it should go to
    /// the library instead.
    pub(super) fn take_piece_message(
        &mut self,
        message: Box<Message>,
        effects: &Effects,
    ) -> Option<Box<Message>> {
        let kind = message.get_msg_type();
        let is_piece = kind == MessageType::MsgSnapshot && !message.context.is_empty();
        if !is_piece && kind != MessageType::MsgSnapStatus {
            return Some(message);
        }
        let is_known = message.to == self.id && (1..=NodeSet::MAX).contains(&message.from);
        // Drop messages from other terms; the leader will resend.
        if !is_known || message.from == self.id || message.term != self.raw.raft.term {
            return None;
        }
        if is_piece {
            let place = PiecePlace::decode(&message.context)?;
            return self.take_piece(*message, place, effects).map(Box::new);
        }
        let about = Place { index: message.index, term: message.log_term };
        self.take_progress(message.from, about, Progress::decode(&message.context)?, effects);
        None
    }

    /// Handles a snapshot chunk. If the node doesn't need the snapshot, returns the message without
    /// its data, so that the library can tell the leader.
    fn take_piece(
        &mut self,
        mut message: Message,
        place: PiecePlace,
        effects: &Effects,
    ) -> Option<Message> {
        assert_eq!(message.term, self.raw.raft.term, "handling a snapshot chunk from another term");
        self.leader_heard = self.ticks;
        let from = message.from;
        let data = std::mem::take(&mut message.mut_snapshot().data);
        let metadata = message.get_snapshot().get_metadata();
        let about = Place { index: metadata.index, term: metadata.term };
        let log = &self.raw.raft.raft_log;
        if about.index <= log.committed || log.match_term(about.index, about.term) {
            self.give_up_receiving(effects);
            message.context.clear();
            return Some(message);
        }
        let is_known = self.pieces.receiving.as_ref().is_some_and(|known| known.about() == about);
        if !is_known && place.offset > 0 {
            self.report_progress(from, about, Progress::Missing(0), effects);
            return None;
        }
        if !is_known {
            self.give_up_receiving(effects);
            let new = Receiving::new(message.take_snapshot(), self.machine.reader());
            self.pieces.receiving = Some(new);
        }
        let token = self.next_submission();
        let receiving =
            self.pieces.receiving.as_mut().expect("the receiver exists or was just created");
        match receiving.take(place, data.into(), token) {
            Ok(files) => effects.submit(token, files),
            Err(progress) => self.report_progress(from, about, progress, effects),
        }
        None
    }

    /// Acknowledges a received chunk that has become durable, and installs the snapshot if it is
    /// complete.
    fn piece_saved(&mut self, token: u64, effects: &Effects) {
        let Some(receiving) = &mut self.pieces.receiving else { return };
        let Some(durable) = receiving.saved(token) else { return };
        let (about, leader) = (receiving.about(), self.raw.raft.leader_id);
        if leader != 0 {
            self.report_progress(leader, about, Progress::Durable(durable), effects);
        }
        self.install_received(effects);
    }

    /// Passes a complete snapshot to the library, once a leader is known that can receive the
    /// response. It need not be the leader that sent it, because committed state stays committed in
    /// later terms.
    pub(super) fn install_received(&mut self, effects: &Effects) {
        let leader = self.raw.raft.leader_id;
        let is_due = |receiving: &mut Receiving| receiving.is_complete() && leader != 0;
        let Some(receiving) = self.pieces.receiving.take_if(is_due) else { return };
        let index = receiving.about().index;
        let (snapshot, Some(arrived)) = receiving.finish() else {
            let detail = format!("the leader's snapshot {index} holds no state");
            return self.halt(HaltReason::Inconsistent, detail, effects);
        };
        self.pieces.arrived = Some(arrived);
        let mut message = Message::default();
        message.set_msg_type(MessageType::MsgSnapshot);
        (message.from, message.to, message.term) = (leader, self.id, self.raw.raft.term);
        message.set_snapshot(snapshot);
        // The library ignores the snapshot if this node is the leader or is not in its
        // configuration.
        let _ = self.raw.step(message);
        self.observe(effects);
        if self.raw.raft.raft_log.unstable_snapshot().is_none() {
            let arrived = self.pieces.arrived.take().expect("it was stored above");
            effects.submit(self.next_submission(), arrived.draft.discard());
        }
    }

    /// Discards the incoming snapshot, if there is one.
    fn give_up_receiving(&mut self, effects: &Effects) {
        if let Some(receiving) = self.pieces.receiving.take() {
            effects.submit(self.next_submission(), receiving.discard());
        }
    }

    fn report_progress(&self, to: NodeId, about: Place, progress: Progress, effects: &Effects) {
        let mut message = progress.message(about);
        (message.from, message.to, message.term) = (self.id, to, self.raw.raft.term);
        effects.send(to, Box::new(message));
    }
}

/// Tracks the latest unchunked snapshot in flight to each node.
///
/// After sending a snapshot, the library sends no more entries to that node until it is told the
/// outcome, and it never times out. So each snapshot is sent with a delivery token, and is reported
/// as failed if the host doesn't respond by a deadline.
#[derive(Default)]
pub(super) struct Deliveries {
    last_token: u64,
    under_way: BTreeMap<NodeId, Delivery>,
}

struct Delivery {
    token: u64,
    deadline: u64,
}

impl Deliveries {
    /// Records a snapshot sent to `to` that expires at tick `deadline`, and returns its delivery
    /// token.
    pub(super) fn begin(&mut self, to: NodeId, deadline: u64) -> u64 {
        self.last_token += 1;
        self.under_way.insert(to, Delivery { token: self.last_token, deadline });
        self.last_token
    }

    /// Handles a delivery report. Returns false if it refers to a superseded or expired snapshot.
    pub(super) fn end(&mut self, to: NodeId, token: u64) -> bool {
        let is_latest = self.under_way.get(&to).is_some_and(|delivery| delivery.token == token);
        is_latest && self.under_way.remove(&to).is_some()
    }

    /// Removes a snapshot whose deadline has passed, and returns its recipient.
    pub(super) fn take_expired(&mut self, tick: u64) -> Option<NodeId> {
        let expired =
            |(to, delivery): (&NodeId, &Delivery)| (delivery.deadline <= tick).then_some(*to);
        let to = self.under_way.iter().find_map(expired)?;
        self.under_way.remove(&to);
        Some(to)
    }
}
