//! The list of effects that a system writes and its host performs.
//!
//! [`Effects`] is a cloneable handle, because the storage traits of Raft libraries are called
//! deep inside the library, return at once, and expect to read what they wrote: a handle kept by
//! the storage pushes the write and reads through it, with the writes that are still pending laid
//! over what the disk holds. The host pops effects from the front as it performs them.

mod calls;
mod inner;
mod pending;

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

use crate::SharedFiles;
use crate::effect::{Effect, FileEffect};
use crate::files::{DiskError, FilePath, copy_range, directory};
use crate::halt::Halt;
use crate::id::{Nanos, NodeId, RequestId};
use crate::input::Timer;
use crate::note::Note;
use crate::request::Reply;
pub use calls::DiskHandle;
use pending::{apply, history_of};

/// A handle on the ordered effects of one node. Clones share one list.
pub struct Effects<M> {
    shared: Rc<Shared<M>>,
}

struct Shared<M> {
    pending: RefCell<VecDeque<Effect<M>>>,
    files: SharedFiles,
    /// Whether the disk has answered calls whose effects wait: then it shows the files as the node
    /// knows them.
    has_calls: Cell<bool>,
    /// Whether the host performs a submission.
    is_submitting: Cell<bool>,
}

impl<M> Clone for Effects<M> {
    fn clone(&self) -> Self {
        Effects { shared: Rc::clone(&self.shared) }
    }
}

/// For systems: writing effects, and reading through them.
impl<M> Effects<M> {
    /// An empty list over these files.
    #[must_use]
    pub fn new(files: SharedFiles) -> Self {
        Effects {
            shared: Rc::new(Shared {
                pending: RefCell::default(),
                files,
                has_calls: Cell::new(false),
                is_submitting: Cell::new(false),
            }),
        }
    }

    /// Puts an effect at the end.
    #[inline(always)]
    pub fn push(&self, effect: Effect<M>) {
        self.shared.pending.borrow_mut().push_back(effect);
    }

    /// Pushes [`Effect::Note`].
    #[inline]
    pub fn note(&self, note: Note) {
        self.push(Effect::Note(note));
    }

    /// Pushes [`Effect::Send`] without a report.
    #[inline]
    pub fn send(&self, to: NodeId, message: M) {
        self.push(Effect::Send { to, message, report: None });
    }

    /// Pushes [`Effect::Reply`].
    pub fn reply(&self, request: RequestId, reply: Reply) {
        self.push(Effect::Reply { request, reply });
    }

    /// Pushes [`Effect::SetTimer`].
    pub fn set_timer(&self, timer: Timer, after: Nanos, periodic: bool) {
        self.push(Effect::SetTimer { timer, after, periodic });
    }

    /// Pushes [`Effect::Halt`].
    pub fn halt(&self, halt: Halt) {
        self.push(Effect::Halt(halt));
    }

    /// Pushes [`Effect::Submit`].
    ///
    /// # Panics
    ///
    /// If one of the effects touches no file.
    pub fn submit(&self, token: u64, effects: Vec<FileEffect>) {
        let other = effects.iter().find(|effect| !effect.is_disk());
        assert!(other.is_none(), "{} is submitted to a disk", other.map_or("", Effect::name));
        self.push(Effect::Submit { token, effects });
    }

    /// Submits the file effects that wait from position `from` on, in place of performing them one
    /// by one. False, and nothing is submitted, if there are none.
    pub fn submit_since(&self, from: usize, token: u64) -> bool {
        let tail = self.shared.pending.borrow_mut().split_off(from);
        let (files, others): (Vec<_>, Vec<_>) = tail.into_iter().partition(Effect::is_disk);
        self.shared.pending.borrow_mut().extend(others);
        if !files.is_empty() {
            self.submit(token, files.into_iter().map(Effect::into_file).collect());
            return true;
        }
        false
    }

    /// The content of a file as it will be when all pending effects are performed.
    ///
    /// # Errors
    ///
    /// What the disk answers when it cannot read.
    pub fn read(&self, path: &str) -> Result<Option<Vec<u8>>, DiskError> {
        if self.shared.has_calls.get() {
            self.answer_pushed();
            return self.shared.files.read(path);
        }
        let pending = self.shared.pending.borrow();
        let (origin, changes) = history_of(&pending, path);
        let mut content = match origin {
            Some(name) => self.shared.files.read(&name)?,
            None => None,
        };
        for change in changes {
            apply(change, &mut content);
        }
        Ok(content)
    }

    /// Reads a part of a file, as [`Effects::read`] does the whole; see [`crate::Files::read_at`].
    ///
    /// # Errors
    ///
    /// What the disk answers when it cannot read.
    pub fn read_at(
        &self,
        path: &str,
        offset: u64,
        buffer: &mut [u8],
    ) -> Result<Option<usize>, DiskError> {
        if self.shows_files() {
            return self.shared.files.read_at(path, offset, buffer);
        }
        Ok(self.read(path)?.map(|content| copy_range(&content, offset, buffer)))
    }

    /// The length of a file in bytes, or `None` if there is no such file, when all pending effects
    /// are performed.
    ///
    /// # Errors
    ///
    /// What the disk answers when it cannot tell.
    pub fn file_len(&self, path: &str) -> Result<Option<u64>, DiskError> {
        if self.shows_files() {
            return self.shared.files.len(path);
        }
        Ok(self.read(path)?.map(|content| content.len() as u64))
    }

    /// The files of a directory as they will be when all pending effects are performed, in
    /// ascending order.
    ///
    /// # Errors
    ///
    /// What the disk answers when it cannot read.
    pub fn list(&self, dir: &str) -> Result<Vec<FilePath>, DiskError> {
        if self.shows_files() {
            return self.shared.files.list(dir);
        }
        let mut names = self.shared.files.list(dir)?;
        for effect in self.shared.pending.borrow().iter() {
            match effect {
                Effect::Append { path, .. } | Effect::Write { path, .. } => {
                    names.push(path.clone())
                }
                Effect::Rename { from, to } => {
                    names.retain(|name| name != from);
                    names.push(to.clone());
                }
                Effect::Remove { path } => names.retain(|name| name != path),
                _ => {}
            }
        }
        names.retain(|name| directory(name) == dir);
        names.sort();
        names.dedup();
        Ok(names)
    }
}

/// For hosts: taking effects from the front.
impl<M> Effects<M> {
    /// Takes the effect that is next to be performed.
    #[must_use]
    #[inline]
    pub fn pop(&self) -> Option<Effect<M>> {
        if self.is_empty() {
            self.settle();
            return None;
        }
        self.shared.pending.borrow_mut().pop_front()
    }

    /// Takes the next effect if it is of the wanted kind. That copies less than [`Effects::pop`].
    #[must_use]
    #[inline(always)]
    pub fn pop_if(&self, is_wanted: impl FnOnce(&Effect<M>) -> bool) -> Option<Effect<M>> {
        let mut pending = self.shared.pending.borrow_mut();
        if is_wanted(pending.front()?) { pending.pop_front() } else { None }
    }

    /// Puts an effect back in front of all others, or a new one, as a filter does.
    pub fn push_front(&self, effect: Effect<M>) {
        self.shared.pending.borrow_mut().push_front(effect);
    }

    /// How many effects wait.
    #[must_use]
    pub fn len(&self) -> usize {
        self.shared.pending.borrow().len()
    }

    /// Whether nothing waits.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.shared.pending.borrow().is_empty()
    }

    /// Forgets what waits: the node is no more, or an effect in front failed.
    pub fn clear(&self) {
        self.shared.pending.borrow_mut().clear();
        self.settle();
    }

    /// Whether a submission is under way from now on. Until it has ended, the disk cannot tell how a
    /// call will end.
    pub fn set_submitting(&self, is_submitting: bool) {
        self.shared.is_submitting.set(is_submitting);
    }

    /// Rewrites what waits, from position `from` on: the place where a filter sits.
    pub fn rewrite(&self, from: usize, filter: impl FnOnce(Vec<Effect<M>>) -> Vec<Effect<M>>) {
        let tail: Vec<_> = self.shared.pending.borrow_mut().drain(from..).collect();
        let tail = filter(tail);
        self.shared.pending.borrow_mut().extend(tail);
    }
}

#[cfg(test)]
mod tests;
