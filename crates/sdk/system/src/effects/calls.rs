//! Synchronous file operations on top of the effect queue.

use std::collections::VecDeque;
use std::rc::Rc;

use super::Effects;
use crate::effect::{Effect, FileEffect, ResolvedEffect};
use crate::files::{DiskError, DiskOutcome, FilePath, Files};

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
}

/// All methods return a [`DiskError`] if the disk fails the operation.
#[expect(clippy::missing_errors_doc, reason = "documented on the impl block")]
impl DiskHandle {
    /// Appends `data` to a file, creating the file if necessary.
    pub fn append(&self, path: &str, data: &[u8]) -> Result<(), DiskError> {
        self.calls.call(Effect::Append { path: path.into(), data: data.to_vec() })
    }

    /// Writes `data` at `offset`, creating the file if necessary. A gap before `offset` is filled
    /// with zeros.
    pub fn write_at(&self, path: &str, offset: u64, data: &[u8]) -> Result<(), DiskError> {
        self.calls.call(Effect::Write { path: path.into(), offset, data: data.to_vec() })
    }

    /// Truncates a file to `len` bytes.
    pub fn truncate(&self, path: &str, len: u64) -> Result<(), DiskError> {
        self.calls.call(Effect::Truncate { path: path.into(), len })
    }

    /// Makes a file's contents durable (fsync).
    pub fn sync(&self, path: &str) -> Result<(), DiskError> {
        self.calls.call(Effect::Sync { path: path.into() })
    }

    /// Renames a file within its directory, replacing any existing file at the destination.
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
}

impl<M: 'static> Effects<M> {
    /// Returns a synchronous file API for the node's disk.
    #[must_use]
    pub fn disk(&self) -> DiskHandle {
        DiskHandle { calls: Rc::new(self.clone()) }
    }
}

impl<M> DiskOps for Effects<M> {
    /// Resolves any file effects queued earlier, then `effect`. If an earlier one fails, returns
    /// its error without queuing `effect`.
    fn call(&self, effect: FileEffect) -> Result<(), DiskError> {
        assert!(
            !self.is_submitting(),
            "synchronous file operation while a submission is in flight; wait for \
                 `Input::Completed` first"
        );
        self.shared.has_resolved.set(true);
        self.resolve_pending().map_or(Ok(()), Err)?;
        let DiskOutcome { ticket: number, result } = self.shared.files.resolve(&effect);
        let called = ResolvedEffect {
            effect,
            ticket: number,
            error: result.err(),
            is_result_returned: true,
        };
        self.push(Effect::Resolved(Box::new(called)));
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
}

impl<M> Effects<M> {
    /// Returns whether a submission is in flight or queued. The search can stop at the last
    /// resolved effect, because no submission can precede one.
    fn is_submitting(&self) -> bool {
        let pending = self.shared.pending.borrow();
        let mut since = pending.iter().rev().take_while(|e| !matches!(e, Effect::Resolved(_)));
        self.shared.is_submitting.get() || since.any(|e| matches!(e, Effect::Submit { .. }))
    }

    /// Returns whether reads can go straight to the host's files, because the queue is empty or all
    /// its file effects are resolved. Resolves the remaining ones if any already are.
    pub(super) fn can_read_directly(&self) -> bool {
        if self.shared.has_resolved.get() {
            self.resolve_pending();
            return true;
        }
        self.is_empty()
    }

    /// Resolves the file effects queued after the last resolved one. Returns the error if one of
    /// them fails, in which case the host will discard everything behind it.
    pub(super) fn resolve_pending(&self) -> Option<DiskError> {
        let mut pending = self.shared.pending.borrow_mut();
        let last = pending.iter().rposition(|effect| matches!(effect, Effect::Resolved(_)));
        if let Some(Effect::Resolved(called)) = last.map(|at| &pending[at])
            && !called.is_result_returned
            && called.error.is_some()
        {
            return called.error;
        }
        let later = pending.split_off(last.map_or(0, |at| at + 1));
        resolve_each(&mut pending, later, &*self.shared.files)
    }

    /// Tells the disk to discard its resolved outcomes, if there are any.
    #[inline]
    pub(super) fn discard_resolved(&self) {
        if self.shared.has_resolved.take() {
            self.shared.files.discard_resolved();
        }
    }
}

/// Appends `effects` to `pending`, resolving the file effects among them until one fails. Returns
/// that effect's error.
fn resolve_each<M>(
    pending: &mut VecDeque<Effect<M>>,
    effects: VecDeque<Effect<M>>,
    files: &dyn Files,
) -> Option<DiskError> {
    let mut failed = None;
    for effect in effects {
        if failed.is_some() || !effect.is_disk() {
            pending.push_back(effect);
            continue;
        }
        let effect = effect.into_file_effect();
        let DiskOutcome { ticket: number, result } = files.resolve(&effect);
        failed = result.err();
        let called =
            ResolvedEffect { effect, ticket: number, error: failed, is_result_returned: false };
        pending.push_back(Effect::Resolved(Box::new(called)));
    }
    failed
}
