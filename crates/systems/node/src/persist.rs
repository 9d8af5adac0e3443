//! Asynchronous persistence.

use raft::Ready;

use crate::raft_node::{Lifecycle, RaftNode};
use crate::ready::has_change;
use crate::store::Effects;
use crate::unsaved::Held;

impl RaftNode {
    /// Returns whether `ready` can be persisted in the background. Even with `async-persist`, the
    /// node blocks on the disk in these cases:
    ///
    /// * The `Ready` has a snapshot, which replaces the log.
    /// * It commits a membership change, or the node is leaving. The change may remove this node,
    ///   and the library looks the node up in its progress table when entries become durable.
    /// * The node is the only voter. It then becomes leader without any message that could be held
    ///   back.
    pub(crate) fn may_go_on(&self, ready: &Ready) -> bool {
        self.config.async_persist
            && self.lifecycle == Lifecycle::Member
            && self.conf.voters.len() > 1
            && ready.snapshot().is_empty()
            && !has_change(ready.committed_entries())
    }

    /// Handles a `Ready` asynchronously: submits its writes, and holds the messages that depend on
    /// them.
    pub(crate) fn submit(&mut self, mut ready: Ready, effects: &Effects) {
        assert!(ready.snapshot().is_empty(), "the node goes on while its log is replaced");
        let number = ready.number();
        self.begin_ready(&mut ready, effects);
        // A leader's messages only depend on its vote, which was durable before it was elected.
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

    /// Handles the completion of the submission for `Ready` `number` by releasing the held
    /// messages. Does nothing if a synchronous save has already released them.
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

    /// Releases all held messages after a synchronous save, which waits for every earlier
    /// submission. The library learns of their completion from the synchronous `Ready`.
    ///
    /// If `is_reported`, a newer `Persisted` event has just been reported, so the held ones are
    /// dropped.
    pub(crate) fn release_held(&mut self, is_reported: bool, effects: &Effects) {
        while let Some(held) = self.unsaved.take_saved(u64::MAX) {
            let note = held.note.filter(|_| !is_reported);
            note.into_iter().for_each(|note| effects.note(note));
            self.send(held.messages, effects);
        }
    }
}
