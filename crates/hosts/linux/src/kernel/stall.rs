//! Thread stalls, which keep one thread from returning from a file operation, or from entering a
//! function, or make it [wake up late](squall_system::late_thread).
//!
//! A random function is the n-th *different* one that is entered, among a sample. Hot and rare functions
//! thus count the same, without any profile, and each costs only one hit of a breakpoint.
//!
//! A file operation itself completes, so the thread doesn't hold up the disk. Only calls on the
//! machine's own files count, because runtimes expect those to block. Go, for example, hands the
//! thread's processor to another one. A write to the log doesn't count either: its thread holds the
//! logger's lock, so that all others would soon wait too.

#![allow(non_upper_case_globals, reason = "libc names the calls")]

use std::collections::BTreeSet;
use std::sync::Arc;

use libc::*;
use squall_posix::fs::{Follow, Place};
use squall_system::late_thread::Wakeup;

use super::calls::metered_name;
use super::objects::descriptor::Object;
use super::objects::process::ThreadId;
use super::objects::pseudo_files::visible_path;
use super::{Call, Kernel};
use crate::abi::{Address, Fd};
use crate::observer::StallPlace;
use crate::program::Exit;
use crate::ptrace::code::Module;
use crate::ptrace::goroutine::Parking;
use crate::ptrace::image::{Image, Language};

/// The kind of moment at which a thread stalls.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StallPoint {
    /// The completion of a file operation.
    FileOperation,
    /// An entry of a function with this [name](Image::named_stall_sites).
    Function(String),
    /// The first entry of any function in the random sample with this seed.
    SampledFunction(u64),
}

/// A stall that has yet to strike.
pub(super) struct ThreadStall {
    point: StallPoint,
    /// The number of points up to and including the one at which a thread stalls. It is 0 while a
    /// goroutine is being parked.
    remaining: u64,
    /// The entries of the functions that still count, for each image.
    sites: Vec<(Arc<Image>, BTreeSet<Address>)>,
}

impl ThreadStall {
    pub(super) fn sites_in(&mut self, image: &Arc<Image>) -> &mut BTreeSet<Address> {
        let known = self.sites.iter().position(|(other, _)| Arc::ptr_eq(other, image));
        let position = known.unwrap_or(self.sites.len());
        if known.is_none() {
            let sites = match &self.point {
                StallPoint::FileOperation => Vec::new(),
                StallPoint::Function(name) => image.named_stall_sites(name),
                StallPoint::SampledFunction(seed) => image.sampled_stall_sites(*seed),
            };
            self.sites.push((Arc::clone(image), sites.into_iter().collect()));
        }
        &mut self.sites[position].1
    }
}

impl Kernel {
    /// Releases the stalled thread, if there is one. With `Some((point, n))`, the thread that reaches
    /// the n-th such point from now on then stalls, until this is called again.
    pub fn set_stall(&mut self, stall: Option<(StallPoint, u64)>) {
        self.threads.values_mut().for_each(|thread| thread.is_stalled = false);
        self.processes.values_mut().for_each(|process| process.host.code.is_current = false);
        self.stall =
            stall.map(|(point, n)| ThreadStall { point, remaining: n.max(1), sites: Vec::new() });
    }

    /// Returns whether a stall has intervened in the runtime of a Go program.
    pub fn has_parked_goroutine(&self) -> bool {
        self.has_parked
    }

    pub(super) fn has_stalled_thread(&self) -> bool {
        self.threads.values().any(|thread| thread.is_stalled || thread.is_late)
    }

    /// Makes a thread that has just become runnable nap first, if it is the late one.
    pub(super) fn delay_if_late(&mut self, id: ThreadId, wakeup: Wakeup) {
        let Some(delay) = self.late_thread.wake(id as u64, wakeup) else { return };
        let thread = self.threads.get_mut(&id).expect("the thread is runnable");
        thread.naps_until = Some(self.clock.now().saturating_add(delay));
        thread.is_late = true;
    }

    /// Counts a call that has just completed, and stalls its thread if it is the chosen one.
    pub(super) fn stall_if_due(&mut self, call: Call) {
        if !matches!(self.stall, Some(ThreadStall { point: StallPoint::FileOperation, .. })) {
            return;
        }
        let (Some(path), Some(stall)) = (self.file_of(call), &mut self.stall) else { return };

        stall.remaining -= 1;
        if stall.remaining == 0 {
            self.hold(call.thread, StallPlace::File(metered_name(call.number), &path));
        }
    }

    /// Counts the entry of a function in `module`, and stalls its thread if it is the chosen one.
    pub(super) fn stall_at_entry_if_due(
        &mut self,
        id: ThreadId,
        module: &Module,
    ) -> Result<(), Exit> {
        let Some(stall) = &mut self.stall else { return Ok(()) };
        let thread = self.threads.get_mut(&id).expect("the thread is stopped");
        let entry = thread.tracee.instruction();
        let site = module.to_image(entry);
        if stall.remaining == 0 || !stall.sites_in(&module.image).contains(&site) {
            return Ok(());
        }

        // Stall here, unless it is too early or a goroutine can't be parked at this moment.
        if stall.remaining > 1 {
            stall.remaining -= 1;
        } else if let Language::Go(runtime) = module.image.language() {
            let memory = self.processes[&thread.process].host.memory();
            thread.parking = Parking::begin(&mut thread.tracee, memory, module, runtime)?;
            if thread.parking.is_some() {
                stall.remaining = 0;
                self.has_parked = true;
                return Ok(());
            }
        } else {
            self.hold(id, StallPlace::Function(&module.name_at(entry)));
            return Ok(());
        }

        // Every entry of a named function counts, but only the first of a sampled one.
        if let StallPoint::Function(_) = stall.point {
            return self.keep_breakpoint(id);
        }
        stall.sites_in(&module.image).remove(&site);
        Ok(())
    }

    /// Stalls the thread of a goroutine that has handed over its processor. That takes system calls,
    /// so the stall may have ended meanwhile.
    pub(super) fn finish_parking(&mut self, id: ThreadId) -> Result<(), Exit> {
        let thread = self.threads.get_mut(&id).expect("the thread is stopped");
        let host = &self.processes[&thread.process].host;
        let parking = thread.parking.take().expect("the thread is parking");
        parking.finish(&mut thread.tracee, host.memory())?;

        if let Some(ThreadStall { remaining: 0, .. }) = self.stall
            && let Some(module) = host.code.module_at(parking.return_address)
        {
            let function = module.name_at(parking.return_address);
            self.hold(id, StallPlace::Function(&function));
        }
        Ok(())
    }

    fn hold(&mut self, id: ThreadId, place: StallPlace<'_>) {
        self.stall = None;
        self.threads.get_mut(&id).expect("the thread is stopped").is_stalled = true;
        self.observer.borrow_mut().thread_stalled(id as u64, place);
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
