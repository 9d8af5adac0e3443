//! Advisory file locks: those of `flock`, and the record locks of `fcntl`.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Weak;

use squall_posix::fs::InodeId;

use super::descriptor::{Description, Object};
use super::process::ProcessId;

/// The end of a range that covers the rest of a file, however long it becomes.
pub(crate) const END_OF_FILE: u64 = i64::MAX as u64 + 1;

/// The number of locks that one file can have.
const MAX_LOCKS: usize = 4096;

/// The identity of a file that can be locked.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum LockedFile {
    Own(InodeId),
    /// A file outside the node's file system. Its locks don't reach the host.
    ReadOnly(String),
    /// Any other object, by the ID of its description.
    Anonymous(u64),
}

impl LockedFile {
    pub(crate) fn of(description: &Description) -> Self {
        match &description.object {
            Object::File(file) => LockedFile::Own(file.inode()),
            Object::ReadOnly(file) => LockedFile::ReadOnly(file.path.clone()),
            _ => LockedFile::Anonymous(description.id),
        }
    }
}

#[derive(Clone)]
pub(crate) enum Owner {
    /// The owner of a traditional record lock.
    Process(ProcessId),
    /// The owner of an open file description lock.
    Description(Weak<RefCell<Description>>),
    /// The owner of a lock from `flock`. Those don't interact with record locks.
    WholeFile(Weak<RefCell<Description>>),
}

impl Owner {
    fn is(&self, other: &Owner) -> bool {
        match (self, other) {
            (Owner::Process(this), Owner::Process(other)) => this == other,
            (Owner::Description(this), Owner::Description(other))
            | (Owner::WholeFile(this), Owner::WholeFile(other)) => this.ptr_eq(other),
            _ => false,
        }
    }

    fn exists(&self) -> bool {
        match self {
            Owner::Process(_) => true,
            Owner::Description(description) | Owner::WholeFile(description) => {
                description.strong_count() > 0
            }
        }
    }

    fn competes_with(&self, other: &Owner) -> bool {
        let is_whole_file = |owner: &Owner| matches!(owner, Owner::WholeFile(_));
        self.exists() && is_whole_file(self) == is_whole_file(other) && !self.is(other)
    }
}

#[derive(Clone)]
pub(crate) struct Lock {
    pub(crate) owner: Owner,
    pub(crate) range: Range<u64>,
    pub(crate) is_exclusive: bool,
}

/// All locks of a machine.
#[derive(Default)]
pub(crate) struct Locks(BTreeMap<LockedFile, Vec<Lock>>);

impl Locks {
    /// Returns a lock that prevents `wanted` from being granted.
    pub(crate) fn conflict(&self, file: &LockedFile, wanted: &Lock) -> Option<&Lock> {
        self.0.get(file)?.iter().find(|held| {
            held.owner.competes_with(&wanted.owner)
                && (held.is_exclusive || wanted.is_exclusive)
                && held.range.start < wanted.range.end
                && wanted.range.start < held.range.end
        })
    }

    pub(crate) fn is_full(&self, file: &LockedFile) -> bool {
        self.0.get(file).is_some_and(|locks| locks.len() >= MAX_LOCKS)
    }

    /// Grants a lock, in place of its owner's other locks on the range. Adjacent locks of the same
    /// kind become one.
    pub(crate) fn grant(&mut self, file: LockedFile, mut lock: Lock) {
        self.release(&file, &lock.owner, lock.range.clone());

        let locks = self.0.entry(file).or_default();
        locks.retain(|other| {
            let is_adjacent =
                other.range.end == lock.range.start || other.range.start == lock.range.end;
            let merges = is_adjacent
                && other.owner.is(&lock.owner)
                && other.is_exclusive == lock.is_exclusive;
            if merges {
                lock.range.start = lock.range.start.min(other.range.start);
                lock.range.end = lock.range.end.max(other.range.end);
            }
            !merges
        });

        locks.push(lock);
    }

    /// Removes a range from an owner's locks, which may split one of them.
    pub(crate) fn release(&mut self, file: &LockedFile, owner: &Owner, range: Range<u64>) {
        let mut kept = Vec::new();
        for lock in self.0.remove(file).unwrap_or_default() {
            if lock.owner.is(owner) {
                let before = lock.range.start..lock.range.end.min(range.start);
                let after = lock.range.start.max(range.end)..lock.range.end;
                let parts = [before, after].into_iter().filter(|part| !part.is_empty());
                kept.extend(parts.map(|range| Lock { range, ..lock.clone() }));
            } else if lock.owner.exists() {
                kept.push(lock);
            }
        }

        if !kept.is_empty() {
            self.0.insert(file.clone(), kept);
        }
    }

    /// Releases a process's record locks on a file, because it closes any descriptor for that file.
    pub(crate) fn release_on_close(&mut self, process: ProcessId, description: &Description) {
        self.release(&LockedFile::of(description), &Owner::Process(process), 0..END_OF_FILE);
    }

    /// Releases the record locks of a process that has exited.
    pub(crate) fn release_all(&mut self, process: ProcessId) {
        self.0.retain(|_, locks| {
            locks.retain(|lock| lock.owner.exists() && !lock.owner.is(&Owner::Process(process)));
            !locks.is_empty()
        });
    }
}
