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

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::ops::Range;
use std::rc::Rc;

use crate::SharedFiles;
use crate::contents::FileContents;
use crate::disk::{DiskOutcome, Files};
use crate::effect::{Effect, FileEffect, ResolvedEffect};
use crate::files::{DiskError, FilePath, FileTree, MAX_READ_BYTES, copy_range, parent_dir};
use crate::halt::Halt;
use crate::id::{Nanos, NodeId, RequestId, Timer};
use crate::raft_event::RaftEvent;
use crate::request::Reply;

/// A handle to a node's effect queue. Clones share the same queue.
pub struct Effects<M> {
    shared: Rc<Shared<M>>,
}

struct Shared<M> {
    pending: RefCell<VecDeque<Effect<M>>>,
    files: SharedFiles,
    /// Whether an [`Effect::Resolved`] has been queued since the queue was last empty. If so,
    /// `files` already reflects the queued changes, so reads must not apply them again.
    has_resolved: Cell<bool>,
    /// Whether the host is executing an [`Effect::Submit`].
    is_submitting: Cell<bool>,
    /// The maximum number of effects that may be queued.
    limit: Cell<usize>,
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
                limit: Cell::new(usize::MAX),
            }),
        }
    }

    /// Appends an effect to the queue.
    ///
    /// # Panics
    ///
    /// Panics if the queue has reached the [limit](Self::set_limit) that the host has set.
    #[inline(always)]
    pub fn push(&self, effect: Effect<M>) {
        let mut pending = self.shared.pending.borrow_mut();
        assert!(pending.len() < self.shared.limit.get(), "the effect queue is full");
        pending.push_back(effect);
    }

    /// Reports a Raft event to the checkers.
    #[inline]
    pub fn emit(&self, event: RaftEvent) {
        self.push(Effect::RaftEvent(event));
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
        if let Some(other) = effects.iter().find(|effect| !effect.is_disk_effect()) {
            panic!("cannot submit `{}`: only file effects can run in the background", other.name());
        }
        self.push(Effect::Submit { token, effects });
    }

    /// Moves the file effects at queue position `from` and later into a single [`Effect::Submit`],
    /// so that they run in the background. All other effects keep their order and execute before
    /// the batch.
    ///
    /// Returns `true` if a batch was submitted, or `false` if there were no such file effects.
    pub fn submit_effects_since(&self, from: usize, token: u64) -> bool {
        let tail = self.shared.pending.borrow_mut().split_off(from);
        let (files, others): (Vec<_>, Vec<_>) = tail.into_iter().partition(Effect::is_disk_effect);
        self.shared.pending.borrow_mut().extend(others);
        if files.is_empty() {
            return false;
        }

        self.submit(token, files.into_iter().map(Effect::into_file_effect).collect());
        true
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
    /// Sets the maximum number of queued effects. There is no limit by default.
    ///
    /// With a limit, a node that pushes effects in an infinite loop panics before it runs out of
    /// memory.
    pub fn set_limit(&self, effects: usize) {
        self.shared.limit.set(effects);
    }

    /// Removes and returns the next effect to execute.
    #[must_use]
    #[inline]
    pub fn pop(&self) -> Option<Effect<M>> {
        let effect = self.shared.pending.borrow_mut().pop_front();
        if effect.is_none() {
            self.discard_resolved();
        }
        effect
    }

    /// Removes and returns the next effect if it satisfies `predicate`. In hot loops, this is
    /// cheaper than [`Effects::pop`] because it avoids copying the effect.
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

    /// Returns whether a queued effect cancels or replaces `timer`. A host then no longer delivers an
    /// earlier firing of it.
    #[doc(hidden)]
    #[must_use]
    pub fn withdraws(&self, timer: Timer) -> bool {
        self.shared.pending.borrow().iter().any(|effect| match effect {
            Effect::SetTimer { timer: name, .. } | Effect::CancelTimer { timer: name } => {
                *name == timer
            }
            _ => false,
        })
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

    /// Records whether the host is executing a background batch ([`Effect::Submit`]). Synchronous
    /// file operations panic while a batch is in flight, because their results would depend on its
    /// outcome.
    pub fn set_batch_in_flight(&self, is_submitting: bool) {
        self.shared.is_submitting.set(is_submitting);
    }

    /// Passes the effects at queue position `from` and later to `filter`, and replaces them with
    /// its result.
    pub fn rewrite_from(&self, from: usize, filter: impl FnOnce(Vec<Effect<M>>) -> Vec<Effect<M>>) {
        let tail: Vec<_> = self.shared.pending.borrow_mut().drain(from..).collect();
        let tail = filter(tail);
        self.shared.pending.borrow_mut().extend(tail);
    }

    /// Returns whether a background batch ([`Effect::Submit`]) is in flight or queued. Only the
    /// effects after the last [`Effect::Resolved`] are searched, because a queued batch cannot
    /// precede a resolved effect.
    fn is_submitting(&self) -> bool {
        let pending = self.shared.pending.borrow();
        let mut since = pending.iter().rev().take_while(|e| !matches!(e, Effect::Resolved(_)));
        self.shared.is_submitting.get() || since.any(|e| matches!(e, Effect::Submit { .. }))
    }

    /// Returns `true` if a read can use the host's files directly, without overlaying queued
    /// changes.
    ///
    /// This is the case if the queue is empty or contains a resolved effect. If it contains one,
    /// this method first resolves the remaining file effects.
    fn can_read_directly(&self) -> bool {
        if self.shared.has_resolved.get() {
            self.resolve_pending();
            return true;
        }
        self.is_empty()
    }

    /// Asks the disk to decide the result of every queued file effect that is still unresolved.
    ///
    /// If an effect fails, returns its error. The host will discard all effects queued after it.
    fn resolve_pending(&self) -> Option<DiskError> {
        let mut pending = self.shared.pending.borrow_mut();
        let last = pending.iter().rposition(|effect| matches!(effect, Effect::Resolved(_)));

        // If a directly pushed effect is going to fail, the host will discard all that follow it.
        if let Some(Effect::Resolved(resolved)) = last.map(|at| &pending[at])
            && !resolved.is_result_returned
            && resolved.error.is_some()
        {
            return resolved.error;
        }

        let later = pending.split_off(last.map_or(0, |at| at + 1));
        resolve_each(&mut pending, later, &*self.shared.files)
    }

    /// Tells the disk to forget any results that it decided in advance for queued effects.
    #[inline]
    fn discard_resolved(&self) {
        if self.shared.has_resolved.take() {
            self.shared.files.discard_resolved();
        }
    }
}

/// A synchronous file API for storage code that expects each operation to return its result. Clones
/// refer to the same disk.
///
/// * An operation returns immediately, and its latency is charged after the current turn. `now`
///   doesn't advance during the turn, but messages and replies pushed after the operation are
///   delayed until it completes.
/// * Errors are returned to the caller and the node keeps running. Only effects pushed directly
///   cause [`crate::Input::DiskFailed`].
/// * The node can crash before, during or after any operation.
/// * Operations that modify the disk panic while an [`Effect::Submit`] is in flight, because its
///   outcome is not yet known.
/// * The handle is not `Send`, because a node is single-threaded. If a library requires `Send`,
///   wrap the handle in `send_wrapper::SendWrapper`.
#[derive(Clone)]
pub struct DiskHandle {
    calls: Rc<dyn DiskOps>,
}

/// The file operations of [`Effects`], with the message type erased.
trait DiskOps {
    fn call(&self, effect: FileEffect) -> Result<(), DiskError>;
    fn read(&self, path: &str) -> Result<Option<Vec<u8>>, DiskError>;
    fn read_at(&self, path: &str, at: u64, into: &mut [u8]) -> Result<Option<usize>, DiskError>;
    fn len(&self, path: &str) -> Result<Option<u64>, DiskError>;
    fn list(&self, dir: &str) -> Result<Vec<FilePath>, DiskError>;
    fn files(&self) -> &dyn Files;
}

/// All methods return a [`DiskError`] if the disk fails the operation.
#[expect(clippy::missing_errors_doc, reason = "documented on the impl block")]
impl DiskHandle {
    /// Performs any file effect.
    ///
    /// # Panics
    ///
    /// Panics if `effect` is not a file effect.
    pub fn perform(&self, effect: FileEffect) -> Result<(), DiskError> {
        self.calls.call(effect)
    }

    /// Appends `data` to a file, creating the file if necessary.
    pub fn append(&self, path: &str, data: &[u8]) -> Result<(), DiskError> {
        self.calls.call(Effect::Append { path: path.into(), data: data.to_vec() })
    }

    /// Writes `data` at `offset`, creating the file if necessary. A gap before `offset` is filled
    /// with zeros.
    pub fn write_at(&self, path: &str, offset: u64, data: &[u8]) -> Result<(), DiskError> {
        self.calls.call(Effect::Write { path: path.into(), offset, data: data.to_vec() })
    }

    /// Truncates a file to `len` bytes, or extends it with zeros.
    pub fn truncate(&self, path: &str, len: u64) -> Result<(), DiskError> {
        self.calls.call(Effect::Truncate { path: path.into(), len })
    }

    /// Makes a file's contents durable (fsync).
    pub fn sync(&self, path: &str) -> Result<(), DiskError> {
        self.calls.call(Effect::Sync { path: path.into() })
    }

    /// Renames a file, replacing any existing file at the destination.
    pub fn rename(&self, from: &str, to: &str) -> Result<(), DiskError> {
        self.calls.call(Effect::Rename { from: from.into(), to: to.into() })
    }

    /// Removes a file. Succeeds if the file doesn't exist.
    pub fn remove(&self, path: &str) -> Result<(), DiskError> {
        self.calls.call(Effect::Remove { path: path.into() })
    }

    /// Makes all file creations, renames and removals in a directory durable.
    pub fn sync_dir(&self, dir: &str) -> Result<(), DiskError> {
        self.calls.call(Effect::SyncDir { dir: dir.into() })
    }

    /// Returns the contents of a file, or `None` if it doesn't exist.
    pub fn read(&self, path: &str) -> Result<Option<Vec<u8>>, DiskError> {
        self.calls.read(path)
    }

    /// Reads into `buffer`, starting at `offset`. Returns the number of bytes read, or `None` if
    /// the file doesn't exist. The read is short only at the end of the file.
    pub fn read_at(
        &self,
        path: &str,
        offset: u64,
        buffer: &mut [u8],
    ) -> Result<Option<usize>, DiskError> {
        self.calls.read_at(path, offset, buffer)
    }

    /// Returns the length of a file in bytes, or `None` if it doesn't exist.
    pub fn len(&self, path: &str) -> Result<Option<u64>, DiskError> {
        self.calls.len(path)
    }

    /// Returns the full paths of the files in a directory, in ascending order.
    pub fn list(&self, dir: &str) -> Result<Vec<FilePath>, DiskError> {
        self.calls.list(dir)
    }

    /// Returns the contents of a file with its holes. See [`Files::contents`]. Effects that were
    /// pushed directly and are still queued may be missing.
    #[must_use]
    pub fn contents(&self, path: &str) -> Option<FileContents> {
        self.calls.files().contents(path)
    }

    /// Checks whether a read of `range` succeeds, without copying any bytes.
    pub fn check_read(&self, path: &str, range: Range<u64>) -> Result<(), DiskError> {
        self.calls.files().check_read(path, range)
    }

    /// Checks whether `range` can be mapped into memory. See [`Files::check_map`].
    pub fn check_map(&self, path: &str, range: Range<u64>) -> Result<(), DiskError> {
        self.calls.files().check_map(path, range)
    }

    /// Evicts the data that failed syncs have dropped. See [`Files::evict_lost_pages`].
    #[doc(hidden)]
    #[must_use]
    pub fn evict_lost_pages(&self, path: &FilePath) -> bool {
        self.calls.files().evict_lost_pages(path)
    }

    /// Returns all files and directories. See [`Files::tree`]. Effects that were pushed directly
    /// and are still queued may be missing.
    #[must_use]
    pub fn tree(&self) -> Option<FileTree> {
        self.calls.files().tree()
    }
}

impl<M: 'static> Effects<M> {
    /// Returns a synchronous file API for the node's disk.
    #[must_use]
    pub fn disk(&self) -> DiskHandle {
        DiskHandle { calls: Rc::new(self.clone()) }
    }
}

impl<M> DiskOps for Effects<M> {
    /// Decides the result of `effect`, queues it and returns the result. File effects queued
    /// earlier are resolved first; if one of them fails, its error is returned and `effect` is not
    /// queued.
    fn call(&self, effect: FileEffect) -> Result<(), DiskError> {
        assert!(
            !self.is_submitting(),
            "synchronous file operation while a submission is in flight; wait for \
                 `Input::Completed` first"
        );

        self.shared.has_resolved.set(true);
        if let Some(error) = self.resolve_pending() {
            return Err(error);
        }

        let DiskOutcome { ticket, result } = self.shared.files.resolve(&effect);
        let resolved =
            ResolvedEffect { effect, ticket, error: result.err(), is_result_returned: true };
        self.push(Effect::Resolved(Box::new(resolved)));
        result
    }

    fn read(&self, path: &str) -> Result<Option<Vec<u8>>, DiskError> {
        self.read(path)
    }

    fn read_at(&self, path: &str, at: u64, into: &mut [u8]) -> Result<Option<usize>, DiskError> {
        self.read_at(path, at, into)
    }

    fn len(&self, path: &str) -> Result<Option<u64>, DiskError> {
        self.file_len(path)
    }

    fn list(&self, dir: &str) -> Result<Vec<FilePath>, DiskError> {
        self.list(dir)
    }

    fn files(&self) -> &dyn Files {
        &*self.shared.files
    }
}

/// Appends `effects` to `pending`, and asks the disk to decide the result of each file effect. If
/// one fails, the remaining effects are appended unresolved and its error is returned.
fn resolve_each<M>(
    pending: &mut VecDeque<Effect<M>>,
    effects: VecDeque<Effect<M>>,
    files: &dyn Files,
) -> Option<DiskError> {
    let mut failed = None;
    for effect in effects {
        if failed.is_some() || !effect.is_disk_effect() {
            pending.push_back(effect);
            continue;
        }

        let effect = effect.into_file_effect();
        let DiskOutcome { ticket, result } = files.resolve(&effect);
        failed = result.err();
        let resolved = ResolvedEffect { effect, ticket, error: failed, is_result_returned: false };
        pending.push_back(Effect::Resolved(Box::new(resolved)));
    }
    failed
}

/// Traces `path` backwards through the queued renames and removals.
///
/// Returns the file's current path on disk, and the queued effects that modify its contents, oldest
/// first. The path is `None` if a queued effect removes the file or renames it to another path.
fn pending_changes<'a, M>(
    pending: &'a VecDeque<Effect<M>>,
    path: &str,
) -> (Option<FilePath>, Vec<&'a Effect<M>>) {
    let mut name: FilePath = path.into();
    let mut changes = Vec::new();
    let mut exists_on_disk = true;
    for effect in pending.iter().rev() {
        match effect {
            Effect::Append { path, .. }
            | Effect::Write { path, .. }
            | Effect::Truncate { path, .. }
                if *path == name =>
            {
                changes.push(effect);
            }
            Effect::Rename { from, to } if *to == name => name = from.clone(),
            Effect::Rename { from: path, .. } | Effect::Remove { path } if *path == name => {
                exists_on_disk = false;
                break;
            }
            _ => {}
        }
    }

    changes.reverse();
    (exists_on_disk.then_some(name), changes)
}

/// Applies a write, append or truncation to an in-memory copy of a file.
fn apply<M>(effect: &Effect<M>, content: &mut Option<Vec<u8>>) {
    match effect {
        Effect::Append { data, .. } => content.get_or_insert_default().extend_from_slice(data),
        Effect::Write { offset, data, .. } => {
            let bytes = content.get_or_insert_default();
            let start = usize::try_from(*offset).expect("offset fits in usize");
            let end = start + data.len();
            if bytes.len() < end {
                bytes.resize(end, 0);
            }
            bytes[start..end].copy_from_slice(data);
        }
        Effect::Truncate { len, .. } => {
            if let Some(bytes) = content
                && *len <= MAX_READ_BYTES
            {
                bytes.resize(*len as usize, 0);
            }
        }
        _ => unreachable!("`{}` does not modify file contents", effect.name()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    struct Fixed(BTreeMap<&'static str, &'static str>);

    impl crate::Files for Fixed {
        fn read(&self, path: &str) -> Result<Option<Vec<u8>>, DiskError> {
            Ok(self.0.get(path).map(|text| text.as_bytes().to_vec()))
        }
        fn list(&self, dir: &str) -> Result<Vec<FilePath>, DiskError> {
            Ok(self.0.keys().filter(|k| parent_dir(k) == dir).map(|&k| k.into()).collect())
        }
        /// Fails every write.
        fn resolve(&self, _: &FileEffect) -> crate::DiskOutcome {
            crate::DiskOutcome { ticket: 1, result: Err(DiskError::Io) }
        }
    }

    fn effects() -> Effects<()> {
        Effects::new(Rc::new(Fixed(BTreeMap::from([("d/a", "hello"), ("d/b", "world")]))))
    }

    fn text(effects: &Effects<()>, path: &str) -> Option<String> {
        effects.read(path).unwrap().map(|bytes| String::from_utf8(bytes).unwrap())
    }

    #[test]
    fn reads_see_pending_writes() {
        let effects = effects();
        let storage = effects.clone();
        storage.push(Effect::Append { path: "d/a".into(), data: b" you".to_vec() });
        storage.push(Effect::Write { path: "d/a".into(), offset: 0, data: b"J".to_vec() });
        assert_eq!(text(&effects, "d/a").unwrap(), "Jello you");
        storage.push(Effect::Truncate { path: "d/a".into(), len: 2 });
        assert_eq!(text(&effects, "d/a").unwrap(), "Je");
        assert_eq!(text(&effects, "d/b").unwrap(), "world");
    }

    #[test]
    fn read_at_sees_pending_writes() {
        let effects = effects();
        let part = |offset| {
            let mut buffer = [0; 4];
            let len = effects.read_at("d/a", offset, &mut buffer).unwrap().unwrap();
            (String::from_utf8(buffer[..len].to_vec()).unwrap(), effects.file_len("d/a"))
        };
        assert_eq!(part(1), ("ello".into(), Ok(Some(5))));
        effects.push(Effect::Append { path: "d/a".into(), data: b" you".to_vec() });
        assert_eq!(part(3), ("lo y".into(), Ok(Some(9))));
        assert_eq!((part(7).0, part(99).0), ("ou".into(), String::new()));
        assert_eq!(effects.read_at("d/x", 0, &mut [0; 4]), Ok(None));
    }

    #[test]
    fn submit_since_preserves_order_of_other_effects() {
        let effects = effects();
        effects.send(1, ());
        let from = effects.len();
        effects.push(Effect::Append { path: "d/a".into(), data: b"1".to_vec() });
        effects.send(2, ());
        effects.push(Effect::Sync { path: "d/a".into() });
        assert!(effects.submit_effects_since(from, 7));
        assert!(!effects.submit_effects_since(effects.len(), 8));
        let submitted = vec![
            Effect::Append { path: "d/a".into(), data: b"1".to_vec() },
            Effect::Sync { path: "d/a".into() },
        ];
        let send = |to| Effect::Send { to, message: (), report: None };
        assert_eq!(effects.pop(), Some(send(1)));
        assert_eq!(effects.pop(), Some(send(2)));
        assert_eq!(effects.pop(), Some(Effect::Submit { token: 7, effects: submitted }));
        assert_eq!(effects.pop(), None);
    }

    #[test]
    fn reads_see_pending_renames_and_removals() {
        let effects = effects();
        effects.push(Effect::Append { path: "d/t".into(), data: b"new".to_vec() });
        effects.push(Effect::Rename { from: "d/t".into(), to: "d/a".into() });
        effects.push(Effect::Remove { path: "d/b".into() });
        assert_eq!(text(&effects, "d/a").unwrap(), "new");
        assert_eq!(text(&effects, "d/t"), None);
        assert_eq!(text(&effects, "d/b"), None);
        effects.push(Effect::Append { path: "d/b".into(), data: b"!".to_vec() });
        assert_eq!(text(&effects, "d/b").unwrap(), "!");
        assert_eq!(effects.list("d").unwrap(), ["d/a".into(), "d/b".into()]);
    }
}
