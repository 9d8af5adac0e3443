//! Saving while the node goes on, if `async-persist` is set (*thesis §10.2.1*; the library's
//! `advance_append_async` and `on_persist_ready`).
//!
//! What a Ready wants saved is submitted to the disk. The messages that promise it are held until it is
//! durable, and so are those of later ones, because a promise of an index promises all before it.
//!
//! The node still waits for the disk, and for all that was submitted before, when it saves
//! * a snapshot, which replaces the log;
//! * the commit of a change of the configuration: a node that learns of it may end, and the library
//!   looks for this node in its tables when entries become durable;
//! * anything, if the node is a quorum by itself: it leads without a message that could be held.

use raft::Ready;

use crate::raft_node::{Lifecycle, RaftNode};
use crate::ready::has_change;
use crate::store::Effects;
use crate::unsaved::Held;

impl RaftNode {
    /// Whether the node may go on while a Ready is saved.
    pub(crate) fn may_go_on(&self, ready: &Ready) -> bool {
        self.config.async_persist
            && self.lifecycle == Lifecycle::Member
            && self.conf.voters.len() > 1
            && ready.snapshot().is_empty()
            && !has_change(ready.committed_entries())
    }

    /// Handles a Ready, and does not wait for the disk.
    pub(crate) fn submit(&mut self, mut ready: Ready, effects: &Effects) {
        assert!(ready.snapshot().is_empty(), "the node goes on while its log is replaced");
        let number = ready.number();
        self.begin_ready(&mut ready, effects);
        // A leader's own messages promise nothing but its vote, which is durable since it was elected.
        let messages = ready.take_messages();
        assert!(messages.is_empty() || self.leads(), "messages leave before what they promise");
        self.send(messages, effects);
        let committed = ready.take_committed_entries();
        self.deliver(committed, effects);
        let (entries, hard_state) = (ready.take_entries(), ready.hs().cloned());
        let from = effects.len();
        if !entries.is_empty() || hard_state.is_some() {
            let store = self.raw.mut_store();
            store.save(entries, hard_state.as_ref(), ready.must_sync());
        }
        let is_submitted = effects.submit_since(from, number);
        self.assert_saved();
        let held = Held {
            number,
            is_submitted,
            messages: ready.take_persisted_messages(),
            note: ready.must_sync().then(|| self.saved()),
        };
        self.raw.advance_append_async(ready);
        self.raw.advance_apply_to(self.applied);
        let is_durable = !is_submitted && self.unsaved.is_empty();
        self.unsaved.push(held);
        if is_durable {
            self.persisted(number, effects);
        }
    }

    /// A submission is durable: the messages that promise it may leave. Nothing happens if the node
    /// has waited for it meanwhile.
    pub(crate) fn persisted(&mut self, number: u64, effects: &Effects) {
        let mut last = None;
        while let Some(held) = self.unsaved.take_saved(number) {
            last = Some(held.number);
            held.note.into_iter().for_each(|note| effects.note(note));
            self.send(held.messages, effects);
        }
        if let Some(last) = last {
            self.raw.on_persist_ready(last);
            self.observe(effects);
        }
    }

    /// The node has waited for the disk: all is durable that was submitted before. The library
    /// learns that from the Ready that the node waited for. With `is_reported` the node has just
    /// reported what is durable, and the older reports are dropped.
    pub(crate) fn release_held(&mut self, is_reported: bool, effects: &Effects) {
        while let Some(held) = self.unsaved.take_saved(u64::MAX) {
            let note = held.note.filter(|_| !is_reported);
            note.into_iter().for_each(|note| effects.note(note));
            self.send(held.messages, effects);
        }
    }
}
