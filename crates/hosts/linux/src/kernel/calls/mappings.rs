//! The calls for memory mappings that Squall must know of. The host runs the others unseen.

use std::fs::File;

use libc::*;

use crate::abi::{Address, Fd};
use crate::kernel::objects::descriptor::Object;
use crate::kernel::objects::pseudo_files::OVERCOMMIT_SETTING;
use crate::kernel::{Break, Call, CallResult, Kernel, errno, host_result};
use crate::ptrace::memory::MAX_COPY_BYTES;
use crate::ptrace::patch::patch_library;
use crate::ptrace::sys::PAGE_BYTES;

/// The arguments of an `mmap`, apart from the descriptor.
#[derive(Clone, Copy)]
pub(super) struct Mapping {
    pub(super) address: Address,
    pub(super) len: u64,
    /// The `PROT_*` flags.
    pub(super) access: i32,
    pub(super) flags: i32,
    pub(super) offset: u64,
    /// Whether the descriptor is open for writing, so that the mapping can become writable.
    pub(super) may_write: bool,
}

impl Mapping {
    pub(super) fn is_shared(self) -> bool {
        self.flags & MAP_SHARED != 0
    }

    fn args(self, fd: u64) -> [u64; 6] {
        [self.address, self.len, self.access as u64, self.flags as u64, fd, self.offset]
    }
}

impl Kernel {
    pub(super) fn sys_mmap(
        &mut self,
        call: Call,
        address: Address,
        len: u64,
        access: i32,
        flags: i32,
        fd: Fd,
        offset: u64,
    ) -> CallResult {
        self.process_mut(call).has_shared_memory |= flags & MAP_SHARED != 0;
        if flags & MAP_ANONYMOUS != 0 {
            return Err(Break::Native);
        }

        let description = self.description(call, fd)?;
        let description = description.borrow();
        let may_write = description.is_writable();
        let mapping = Mapping { address, len, access, flags, offset, may_write };

        match &description.object {
            _ if !description.is_readable() => errno(EACCES),
            Object::File(file) => self.map_own_file(call, file, mapping),
            Object::ReadOnly(file) => {
                self.map_file(call, file.host_file().ok_or(Break::Errno(ENODEV))?, mapping)
            }
            Object::Zero => {
                let anonymous = Mapping { flags: flags | MAP_ANONYMOUS, offset: 0, ..mapping };
                self.execute(call, SYS_mmap, &anonymous.args(u64::MAX))
            }
            _ => errno(ENODEV),
        }
    }

    /// Maps one of Squall's files into the caller, and returns the address.
    pub(super) fn map_file(&mut self, call: Call, file: &File, mapping: Mapping) -> CallResult {
        let mode = if mapping.may_write { O_RDWR } else { O_RDONLY };
        let (process, thread) = self.caller(call);
        let fd = host_result(process.host.open(&mut thread.tracee, file, mode)?)?;

        // The descriptor must be closed even if the mapping has failed.
        let address = self.execute(call, SYS_mmap, &mapping.args(fd));
        self.execute(call, SYS_close, &[fd])?;
        let address = address?;

        if mapping.access & PROT_EXEC != 0 && !mapping.is_shared() {
            patch_library(call.memory, file, address)?;
            self.process_mut(call).host.code.is_current = false;
        }
        Ok(address)
    }

    /// Returns whether `call` is about to read or close the [`OVERCOMMIT_SETTING`].
    pub(crate) fn uses_overcommit_setting(&self, call: Call) -> bool {
        [SYS_read, SYS_close].contains(&call.number)
            && self.is_overcommit_setting(call, call.args[0] as Fd)
    }

    /// Returns whether `call`, which has this `result`, has opened the [`OVERCOMMIT_SETTING`].
    pub(crate) fn has_opened_overcommit_setting(&self, call: Call, result: &CallResult) -> bool {
        [SYS_open, SYS_openat].contains(&call.number)
            && matches!(result, Ok(fd) if self.is_overcommit_setting(call, *fd as Fd))
    }

    fn is_overcommit_setting(&self, call: Call, fd: Fd) -> bool {
        let Ok(description) = self.description(call, fd) else { return false };
        let description = description.borrow();
        matches!(&description.object, Object::ReadOnly(file) if file.path == OVERCOMMIT_SETTING)
    }

    /// Reports every page as resident, because the truth depends on the host's page cache.
    pub(super) fn sys_mincore(
        &mut self,
        call: Call,
        address: Address,
        len: u64,
        result: Address,
    ) -> CallResult {
        self.execute(call, SYS_mincore, &[address, len, result])?;
        let pages = len.div_ceil(PAGE_BYTES as u64).min(MAX_COPY_BYTES);
        call.memory.write_bytes(result, &vec![1; pages as usize])?;
        Ok(0)
    }
}
