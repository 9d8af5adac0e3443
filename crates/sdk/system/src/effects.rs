//! The effect queue between a system and its host.
//!
//! Raft libraries call their storage traits from deep inside the library, and expect to read back
//! what they just wrote. [`Effects`] is therefore a cloneable handle that a storage implementation
//! can keep. Writes are pushed onto the queue, and reads overlay the queued writes on the contents
//! of the disk. The host pops effects from the front as it executes them.
//!
//! # Synchronous file operations
//!
//! Code written for an operating system expects each file operation to return a result.
//! [`DiskHandle`] provides this without blocking. It asks the disk to *resolve* the operation, that
//! is, to decide its outcome now, and queues it as an [`Effect::Resolved`]. The host executes it
//! later, in order, with that outcome and the usual latency.
//!
//! The node thus runs ahead of the disk, but this is never observable. If the node crashes during
//! the operation, its memory and all later effects are discarded, exactly as if it had been blocked
//! in the call.

mod calls;
mod inner;
mod pending;

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

use crate::SharedFiles;
use crate::effect::{Effect, FileEffect};
use crate::files::{DiskError, FilePath, copy_range, parent_dir};
use crate::halt::Halt;
use crate::id::{Nanos, NodeId, RequestId};
use crate::input::Timer;
use crate::raft_event::RaftEvent;
use crate::request::Reply;
pub use calls::DiskHandle;
use pending::{apply, pending_changes};

/// A handle to a node's effect queue. Clones share the same queue.
pub struct Effects<M> {
    shared: Rc<Shared<M>>,
}

struct Shared<M> {
    pending: RefCell<VecDeque<Effect<M>>>,
    files: SharedFiles,
    /// Whether resolved effects have been queued since the queue was last drained. If so, `files`
    /// already reflects them, and reads must not overlay the queue.
    has_resolved: Cell<bool>,
    /// Whether the host is executing an [`Effect::Submit`].
    is_submitting: Cell<bool>,
}

impl<M> Clone for Effects<M> {
    fn clone(&self) -> Self {
        Effects { shared: Rc::clone(&self.shared) }
    }
}

/// Methods for systems: pushing effects and reading files.
impl<M> Effects<M> {
    /// Creates an empty queue that reads from `files`.
    #[must_use]
    pub fn new(files: SharedFiles) -> Self {
        Effects {
            shared: Rc::new(Shared {
                pending: RefCell::default(),
                files,
                has_resolved: Cell::new(false),
                is_submitting: Cell::new(false),
            }),
        }
    }

    /// Appends an effect to the queue.
    #[inline(always)]
    pub fn push(&self, effect: Effect<M>) {
        self.shared.pending.borrow_mut().push_back(effect);
    }

    /// Reports a Raft event to the checkers.
    #[inline]
    pub fn emit(&self, note: RaftEvent) {
        self.push(Effect::RaftEvent(note));
    }

    /// Sends a message without requesting a delivery report.
    #[inline]
    pub fn send(&self, to: NodeId, message: M) {
        self.push(Effect::Send { to, message, report: None });
    }

    /// Replies to a client request.
    pub fn reply(&self, request: RequestId, reply: Reply) {
        self.push(Effect::Reply { request, reply });
    }

    /// Starts a timer that fires in `after` nanoseconds. See [`Effect::SetTimer`].
    pub fn set_timer(&self, timer: Timer, after: Nanos, periodic: bool) {
        self.push(Effect::SetTimer { timer, after, periodic });
    }

    /// Shuts the node down once the effects already queued have been executed.
    pub fn halt(&self, halt: Halt) {
        self.push(Effect::Halt(halt));
    }

    /// Submits file effects for background execution. See [`Effect::Submit`].
    ///
    /// # Panics
    ///
    /// Panics if any of `effects` is not a file effect.
    pub fn submit(&self, token: u64, effects: Vec<FileEffect>) {
        let other = effects.iter().find(|effect| !effect.is_disk());
        assert!(
            other.is_none(),
            "cannot submit `{}`: only file effects can run in the background",
            other.map_or("", Effect::name)
        );
        self.push(Effect::Submit { token, effects });
    }

    /// Moves the file effects at queue position `from` and later into one background submission.
    /// Other effects keep their order and go ahead of it.
    ///
    /// Returns false, and submits nothing, if there are no such file effects.
    pub fn submit_since(&self, from: usize, token: u64) -> bool {
        let tail = self.shared.pending.borrow_mut().split_off(from);
        let (files, others): (Vec<_>, Vec<_>) = tail.into_iter().partition(Effect::is_disk);
        self.shared.pending.borrow_mut().extend(others);
        if !files.is_empty() {
            self.submit(token, files.into_iter().map(Effect::into_file_effect).collect());
            return true;
        }
        false
    }

    /// Returns the contents of a file, including queued changes, or `None` if it doesn't exist.
    ///
    /// # Errors
    ///
    /// Returns an error if the disk fails the read.
    pub fn read(&self, path: &str) -> Result<Option<Vec<u8>>, DiskError> {
        if self.shared.has_resolved.get() {
            self.resolve_pending();
            return self.shared.files.read(path);
        }
        let pending = self.shared.pending.borrow();
        let (origin, changes) = pending_changes(&pending, path);
        let mut content = match origin {
            Some(name) => self.shared.files.read(&name)?,
            None => None,
        };
        for change in changes {
            apply(change, &mut content);
        }
        Ok(content)
    }

    /// Reads part of a file, including queued changes. See [`crate::Files::read_at`] for the return
    /// value.
    ///
    /// # Errors
    ///
    /// Returns an error if the disk fails the read.
    pub fn read_at(
        &self,
        path: &str,
        offset: u64,
        buffer: &mut [u8],
    ) -> Result<Option<usize>, DiskError> {
        if self.can_read_directly() {
            return self.shared.files.read_at(path, offset, buffer);
        }
        Ok(self.read(path)?.map(|content| copy_range(&content, offset, buffer)))
    }

    /// Returns the length of a file in bytes, including queued changes, or `None` if it doesn't
    /// exist.
    ///
    /// # Errors
    ///
    /// Returns an error if the disk fails the lookup.
    pub fn file_len(&self, path: &str) -> Result<Option<u64>, DiskError> {
        if self.can_read_directly() {
            return self.shared.files.len(path);
        }
        Ok(self.read(path)?.map(|content| content.len() as u64))
    }

    /// Returns the paths of the files in a directory, including queued changes, in ascending order.
    ///
    /// # Errors
    ///
    /// Returns an error if the disk fails the read.
    pub fn list(&self, dir: &str) -> Result<Vec<FilePath>, DiskError> {
        if self.can_read_directly() {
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
        names.retain(|name| parent_dir(name) == dir);
        names.sort();
        names.dedup();
        Ok(names)
    }
}

/// Methods for hosts and wrappers: consuming and editing the queue.
impl<M> Effects<M> {
    /// Removes and returns the next effect to execute.
    #[must_use]
    #[inline]
    pub fn pop(&self) -> Option<Effect<M>> {
        if self.is_empty() {
            self.discard_resolved();
            return None;
        }
        self.shared.pending.borrow_mut().pop_front()
    }

    /// Removes and returns the next effect if it satisfies the predicate. When inlined, this copies
    /// less than [`Effects::pop`].
    #[must_use]
    #[inline(always)]
    pub fn pop_if(&self, predicate: impl FnOnce(&Effect<M>) -> bool) -> Option<Effect<M>> {
        let mut pending = self.shared.pending.borrow_mut();
        if predicate(pending.front()?) { pending.pop_front() } else { None }
    }

    /// Inserts an effect at the front of the queue.
    pub fn push_front(&self, effect: Effect<M>) {
        self.shared.pending.borrow_mut().push_front(effect);
    }

    /// Returns the number of queued effects.
    #[must_use]
    pub fn len(&self) -> usize {
        self.shared.pending.borrow().len()
    }

    /// Returns whether the queue is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.shared.pending.borrow().is_empty()
    }

    /// Discards all queued effects. Called when the node crashes or an earlier effect fails.
    pub fn clear(&self) {
        self.shared.pending.borrow_mut().clear();
        self.discard_resolved();
    }

    /// Records whether a background submission is in flight. Synchronous file operations panic
    /// while one is, because their outcome would depend on it.
    pub fn set_submitting(&self, is_submitting: bool) {
        self.shared.is_submitting.set(is_submitting);
    }

    /// Passes the effects at queue position `from` and later to `filter`, and replaces them with
    /// its result.
    pub fn rewrite(&self, from: usize, filter: impl FnOnce(Vec<Effect<M>>) -> Vec<Effect<M>>) {
        let tail: Vec<_> = self.shared.pending.borrow_mut().drain(from..).collect();
        let tail = filter(tail);
        self.shared.pending.borrow_mut().extend(tail);
    }
}

#[cfg(test)]
mod tests;
