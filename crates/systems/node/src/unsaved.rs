//! Which Readys are under way to the disk, and what waits for them.

use std::collections::VecDeque;

use raft::eraftpb::Message;
use squall_system::Note;

/// The Readys that are not known to be durable, oldest first.
#[derive(Default)]
pub(crate) struct Unsaved(VecDeque<Held>);

/// What waits for one Ready to be durable.
pub(crate) struct Held {
    /// The library's number of the Ready, and the name of the submission.
    pub(crate) number: u64,
    /// Whether anything was submitted. If not, it is durable with the one before it.
    pub(crate) is_submitted: bool,
    /// The messages that promise it.
    pub(crate) messages: Vec<Message>,
    /// Reports what it makes durable.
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

    /// Entries from `index` on are replaced: what becomes durable of the old ones counts no more.
    pub(crate) fn replace_from(&mut self, index: u64) {
        for held in &mut self.0 {
            if let Some(Note::Persisted { last_index, .. }) = &mut held.note {
                *last_index = (*last_index).min(index - 1);
            }
        }
    }

    /// Takes the oldest one, if it is durable when `number` is.
    pub(crate) fn take_saved(&mut self, number: u64) -> Option<Held> {
        let is_saved = |first: &Held| first.number <= number || !first.is_submitted;
        self.0.front().is_some_and(is_saved).then(|| self.0.pop_front()).flatten()
    }
}
