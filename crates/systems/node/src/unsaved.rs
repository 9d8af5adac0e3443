//! Tracking of asynchronous writes.

use std::collections::VecDeque;

use raft::eraftpb::Message;
use squall_system::Note;

/// The `Ready`s whose writes are still in flight, oldest first.
#[derive(Default)]
pub(crate) struct Unsaved(VecDeque<Held>);

/// The output that is held back until one `Ready` is durable.
pub(crate) struct Held {
    /// The library's number for the `Ready`, also used as the submission token.
    pub(crate) number: u64,
    /// Whether the `Ready` had any writes. If not, it is complete as soon as its predecessor is.
    pub(crate) is_submitted: bool,
    /// The messages that acknowledge the writes.
    pub(crate) messages: Vec<Message>,
    /// The `Persisted` event to report on completion.
    pub(crate) note: Option<Note>,
}

impl Unsaved {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn push(&mut self, held: Held) {
        let last = self.0.back().map(|last| last.number);
        assert!(last < Some(held.number), "Ready {} comes after {last:?}", held.number);
        self.0.push_back(held);
    }

    /// Lowers the held `Persisted` events after the log was truncated at `index`, so that they
    /// don't cover replaced entries.
    pub(crate) fn replace_from(&mut self, index: u64) {
        for held in &mut self.0 {
            if let Some(Note::Persisted { last_index, .. }) = &mut held.note {
                *last_index = (*last_index).min(index - 1);
            }
        }
    }

    /// Removes and returns the oldest `Ready` if it is complete, given that `Ready` `number` is
    /// durable.
    pub(crate) fn take_saved(&mut self, number: u64) -> Option<Held> {
        let is_saved = |first: &Held| first.number <= number || !first.is_submitted;
        self.0.front().is_some_and(is_saved).then(|| self.0.pop_front()).flatten()
    }
}
