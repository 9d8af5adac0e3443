//! Thread stalls, which keep one thread from returning from a file operation.
//!
//! The operation itself completes, so the thread doesn't hold up the disk. Only calls on the
//! machine's own files count, because runtimes expect those to block. Go, for example, hands the
//! thread's processor to another one. A write to the log doesn't count either: its thread holds the
//! logger's lock, so that all others would soon wait too.

#![allow(non_upper_case_globals, reason = "libc names the calls")]

use libc::*;
use squall_posix::fs::{Follow, Place};

use super::calls::metered_name;
use super::objects::descriptor::Object;
use super::objects::pseudo_files::visible_path;
use super::{Call, Kernel};
use crate::abi::{Address, Fd};

impl Kernel {
    /// Releases the stalled thread, if there is one. With `Some(n)`, the thread that completes the
    /// n-th file operation from now on then stalls, until this is called again.
    pub fn set_stall(&mut self, call: Option<u64>) {
        self.threads.values_mut().for_each(|thread| thread.is_stalled = false);
        self.calls_until_stall = call;
    }

    pub(super) fn has_stalled_thread(&self) -> bool {
        self.threads.values().any(|thread| thread.is_stalled)
    }

    /// Counts a call that has just completed, and stalls its thread if it is the chosen one.
    pub(super) fn stall_if_due(&mut self, call: Call) {
        let Some(remaining) = self.calls_until_stall else { return };
        let Some(path) = self.file_of(call) else { return };
        if remaining > 1 {
            self.calls_until_stall = Some(remaining - 1);
            return;
        }

        self.calls_until_stall = None;
        self.thread_mut(call).is_stalled = true;
        let name = metered_name(call.number);
        self.observer.borrow_mut().thread_stalled(call.thread as u64, name, &path);
    }

    /// Returns the path on which a call operates, if that is on one of the machine's own volumes.
    fn file_of(&self, call: Call) -> Option<String> {
        let [first, second, ..] = call.args;
        match call.number {
            SYS_read | SYS_pread64 | SYS_readv | SYS_preadv | SYS_preadv2 | SYS_write
            | SYS_pwrite64 | SYS_writev | SYS_pwritev | SYS_pwritev2 | SYS_fsync
            | SYS_fdatasync | SYS_sync_file_range | SYS_ftruncate | SYS_fallocate | SYS_flock
            | SYS_fstat | SYS_getdents64 | SYS_copy_file_range => {
                self.own_open_file(call, first as Fd)
            }
            SYS_open | SYS_creat | SYS_stat | SYS_lstat | SYS_access | SYS_truncate
            | SYS_rename | SYS_link | SYS_unlink | SYS_mkdir | SYS_rmdir => {
                self.own_named_file(call, AT_FDCWD, first)
            }
            SYS_openat | SYS_newfstatat | SYS_statx | SYS_faccessat | SYS_faccessat2
            | SYS_renameat | SYS_renameat2 | SYS_linkat | SYS_unlinkat | SYS_mkdirat => {
                self.own_named_file(call, first as Fd, second)
            }
            _ => None,
        }
    }

    fn own_open_file(&self, call: Call, fd: Fd) -> Option<String> {
        let description = self.description(call, fd).ok()?;
        let Object::File(file) = &description.borrow().object else { return None };
        let path = self.fs.path(file.inode());
        Some(path.as_deref().map_or("(deleted)", visible_path).to_owned())
    }

    fn own_named_file(&self, call: Call, directory: Fd, path: Address) -> Option<String> {
        let path = call.memory.read_string(path).ok()?;
        if path.is_empty() {
            return self.own_open_file(call, directory);
        }

        match self.locate(call, directory, &path, Follow::No).ok()? {
            Place::Own(_) => String::from_utf8(path).ok(),
            Place::Host(_) => None,
        }
    }
}
