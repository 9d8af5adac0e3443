//! The way in which a process's threads wait for the disk.
//!
//! Each change to the file system blocks its own thread until the simulated disk has performed it.
//! The [`DiskQueue`] decides which changes may overlap, as it does for a server.

use std::cell::RefCell;
use std::rc::Rc;

use squall_posix::fs::{Change, DiskQueue, Errno, FileSystem, Finished, Submission};
use squall_system::{DiskFailure, Effect};

use super::Process;
use super::thread::{Thread, Wait};

/// The changes that are in flight, and the threads that wait to make one.
#[derive(Default)]
pub(super) struct Disk {
    queue: RefCell<DiskQueue<Rc<Thread>>>,
    /// The threads that wait for the change in flight to end, in the order of their arrival.
    next_in_line: RefCell<Vec<Rc<Thread>>>,
}

impl Process {
    /// Returns whether a thread is late or in a file operation, where it may be holding locks.
    pub(crate) fn is_held_up(&self) -> bool {
        !self.disk.queue.borrow().is_idle()
            || self.has_thread(|thread| matches!(thread.wait.get(), Some(Wait::Late)))
    }

    /// Ends the submission with this `token`, which the simulated disk has completed.
    pub(crate) fn finish_submission(&self, token: u64, failure: Option<DiskFailure>) {
        self.disk.queue.borrow_mut().complete(token, failure);
        self.finish_changes();
    }

    /// Lets the threads of a process that has ended leave their file operations.
    pub(super) fn abandon_submissions(&self) {
        self.disk.queue.borrow_mut().complete_all();
        self.finish_changes();
    }

    fn finish_changes(&self) {
        // Those that have waited go first, or a thread that keeps writing would starve them.
        if self.disk.queue.borrow().accepts_change() {
            for thread in self.disk.next_in_line.take() {
                self.make_runnable(&thread, usize::MAX);
            }
        }

        let mut files = self.file_system.files.borrow_mut();
        let mut queue = self.disk.queue.borrow_mut();
        while let Some(finished) = queue.finish_next(&mut files, self.clock.wall_time()) {
            let Finished { waiter, result, has_disk_failed } = finished;
            if has_disk_failed {
                self.node.record_disk_failure();
            }
            waiter.disk_result.set(Some(result));
            self.make_runnable(&waiter, usize::MAX);
        }
        self.submit(queue.drain_submissions());
    }

    fn submit(&self, submissions: impl Iterator<Item = Submission>) {
        for Submission { token, effects } in submissions {
            self.node.push(Effect::Submit { token, effects });
        }
    }
}

impl Thread {
    /// Waits until this thread may start a change.
    pub(super) fn wait_for_disk(&self) {
        let disk = &self.process().disk;
        while !disk.queue.borrow().accepts_change() {
            disk.next_in_line.borrow_mut().push(self.handle());
            self.suspend(Some(Wait::Disk), None);
        }
    }

    /// Plans a change, performs it and returns its result. If it may have effects, the caller must
    /// first [wait for the disk](Thread::wait_for_disk).
    pub(super) fn change(
        &self,
        plan: impl FnOnce(&FileSystem) -> Result<Change, Errno>,
    ) -> Result<u64, Errno> {
        let files = &self.process().file_system.files;
        let change = plan(&files.borrow())?;
        if change.effects().is_empty() {
            return files.borrow_mut().finish(change, None, self.process().clock.wall_time());
        }
        self.perform(change)
    }

    /// Ends the turn if a storage call has begun in it. A read doesn't end the turn by itself, and
    /// the call's faults have to start before it.
    pub(super) fn announce_storage_call(&self) {
        let node = &self.process().node;
        if node.has_new_call() && !node.has_exited() {
            self.wait_for_disk();
            // An empty submission takes no time, and has no operation that could fail.
            let _ = self.perform(Change::immediate(0));
        }
    }

    /// Submits a change to the simulated disk, and suspends the thread until it has ended.
    fn perform(&self, change: Change) -> Result<u64, Errno> {
        let process = self.process();
        process.disk.queue.borrow_mut().start(change, self.handle());
        process.submit(process.disk.queue.borrow_mut().drain_submissions());

        self.suspend(Some(Wait::Disk), None);
        self.disk_result.take().expect("the change has ended")
    }
}
