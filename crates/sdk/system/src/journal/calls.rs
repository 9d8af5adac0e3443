//! Calls: file operations whose result comes back at once, for code that was written for an
//! operating system.
//!
//! A call pushes its effect, and the disk decides now how that effect will end. The host performs
//! it in its turn, after all that was pushed before and with the time that it takes, and with the
//! result that the disk decided. So nothing need be undone in the node when it crashes inside a
//! call: what comes after has not been performed, and the memory of the node is gone.

use std::collections::VecDeque;
use std::rc::Rc;

use super::Effects;
use crate::effect::{Called, Effect, FileEffect};
use crate::files::{DiskAnswer, DiskError, FilePath, Files};

/// A node's disk as a program uses it: calls that return their results. Clones use the same one.
///
/// * A call takes its time after the turn in which it was made: `now` does not change meanwhile,
///   and what is pushed after it (a message, a reply) leaves when that time has passed.
/// * After an error the node goes on. Only effects that are pushed end in [`crate::Input::DiskFailed`].
/// * A crash can strike before, inside and after each call.
/// * A call panics while a submission ([`Effect::Submit`]) is under way: how that ends is not known yet.
/// * It is not `Send`, because a node has one thread. Where a library asks for that, wrap it in
///   `send_wrapper::SendWrapper`.
#[derive(Clone)]
pub struct DiskHandle {
    calls: Rc<dyn Calls>,
}

/// [`Effects`], whatever its messages are.
trait Calls {
    fn call(&self, effect: FileEffect) -> Result<(), DiskError>;
    fn read(&self, path: &str) -> Result<Option<Vec<u8>>, DiskError>;
    fn read_at(&self, path: &str, at: u64, into: &mut [u8]) -> Result<Option<usize>, DiskError>;
    fn len(&self, path: &str) -> Result<Option<u64>, DiskError>;
    fn list(&self, dir: &str) -> Result<Vec<FilePath>, DiskError>;
}

/// Every error is what the disk answers: see [`DiskError`].
#[expect(clippy::missing_errors_doc, reason = "stated once, above")]
impl DiskHandle {
    /// Writes at the end of a file, creating it if it is absent.
    pub fn append(&self, path: &str, data: &[u8]) -> Result<(), DiskError> {
        self.calls.call(Effect::Append { path: path.into(), data: data.to_vec() })
    }

    /// Writes at `offset`, creating the file if it is absent and filling a gap with zeros.
    pub fn write_at(&self, path: &str, offset: u64, data: &[u8]) -> Result<(), DiskError> {
        self.calls.call(Effect::Write { path: path.into(), offset, data: data.to_vec() })
    }

    /// Cuts a file to `len` bytes.
    pub fn truncate(&self, path: &str, len: u64) -> Result<(), DiskError> {
        self.calls.call(Effect::Truncate { path: path.into(), len })
    }

    /// Makes the content of a file durable.
    pub fn sync(&self, path: &str) -> Result<(), DiskError> {
        self.calls.call(Effect::Sync { path: path.into() })
    }

    /// Gives a file another name in its directory, and replaces the file that had it.
    pub fn rename(&self, from: &str, to: &str) -> Result<(), DiskError> {
        self.calls.call(Effect::Rename { from: from.into(), to: to.into() })
    }

    /// Removes a file; removing what is absent does nothing.
    pub fn remove(&self, path: &str) -> Result<(), DiskError> {
        self.calls.call(Effect::Remove { path: path.into() })
    }

    /// Makes creations, renames and removals in a directory durable.
    pub fn sync_dir(&self, dir: &str) -> Result<(), DiskError> {
        self.calls.call(Effect::SyncDir { dir: dir.into() })
    }

    /// The whole content of a file, or `None` if there is no such file.
    pub fn read(&self, path: &str) -> Result<Option<Vec<u8>>, DiskError> {
        self.calls.read(path)
    }

    /// Reads from `offset` on into `buffer`, and returns how many bytes: fewer than fit only at the
    /// end of the file. `None` if there is no such file.
    pub fn read_at(
        &self,
        path: &str,
        offset: u64,
        buffer: &mut [u8],
    ) -> Result<Option<usize>, DiskError> {
        self.calls.read_at(path, offset, buffer)
    }

    /// The length of a file in bytes, or `None` if there is no such file.
    pub fn len(&self, path: &str) -> Result<Option<u64>, DiskError> {
        self.calls.len(path)
    }

    /// The full paths of the files in a directory, in ascending order.
    pub fn list(&self, dir: &str) -> Result<Vec<FilePath>, DiskError> {
        self.calls.list(dir)
    }
}

impl<M: 'static> Effects<M> {
    /// The node's disk, for code that wants the result of each operation at once.
    #[must_use]
    pub fn disk(&self) -> DiskHandle {
        DiskHandle { calls: Rc::new(self.clone()) }
    }
}

impl<M> Calls for Effects<M> {
    /// An effect that was pushed before comes first. If that one fails, the call fails too, and is not
    /// performed.
    fn call(&self, effect: FileEffect) -> Result<(), DiskError> {
        assert!(
            !self.is_submitting(),
            "a call to the disk before Input::Completed of a submission"
        );
        self.shared.has_calls.set(true);
        self.answer_pushed().map_or(Ok(()), Err)?;
        let DiskAnswer { number, result } = self.shared.files.call(&effect);
        let called = Called { effect, number, error: result.err(), is_answered: true };
        self.push(Effect::Called(Box::new(called)));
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
    /// Whether a submission is under way or waits. Before a call there is none.
    fn is_submitting(&self) -> bool {
        let pending = self.shared.pending.borrow();
        let mut since = pending.iter().rev().take_while(|e| !matches!(e, Effect::Called(_)));
        self.shared.is_submitting.get() || since.any(|e| matches!(e, Effect::Submit { .. }))
    }

    /// Whether the host's files are what the node must see: nothing waits, or the disk has answered
    /// all that does.
    pub(super) fn shows_files(&self) -> bool {
        if self.shared.has_calls.get() {
            self.answer_pushed();
            return true;
        }
        self.is_empty()
    }

    /// Has the disk answer the file effects that were pushed since the last call. Returns the error if
    /// one of them fails: the host will drop what comes after it.
    pub(super) fn answer_pushed(&self) -> Option<DiskError> {
        let mut pending = self.shared.pending.borrow_mut();
        let last = pending.iter().rposition(|effect| matches!(effect, Effect::Called(_)));
        if let Some(Effect::Called(called)) = last.map(|at| &pending[at])
            && !called.is_answered
            && called.error.is_some()
        {
            return called.error;
        }
        let later = pending.split_off(last.map_or(0, |at| at + 1));
        answer_each(&mut pending, later, &*self.shared.files)
    }

    /// Tells the disk that nothing waits, if it has answered calls.
    #[inline]
    pub(super) fn settle(&self) {
        if self.shared.has_calls.take() {
            self.shared.files.settled();
        }
    }
}

/// Puts `effects` at the end of `pending`, those on files with the answer of the disk, up to the first
/// one that fails. Returns its error.
fn answer_each<M>(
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
        let effect = effect.into_file();
        let DiskAnswer { number, result } = files.call(&effect);
        failed = result.err();
        let called = Called { effect, number, error: failed, is_answered: false };
        pending.push_back(Effect::Called(Box::new(called)));
    }
    failed
}
