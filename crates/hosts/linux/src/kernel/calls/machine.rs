//! The calls that describe the machine, the user and a process's limits. Their results are the same
//! on every host.

use libc::*;
use squall_system::options::SECOND;

use super::processes::id_or_caller;
use super::signals::check_signal;
use crate::abi::{Address, Limit, Pointer, Timespec, structs};
use crate::kernel::objects::process::{MAX_NAME_BYTES, Process, ProcessId};
use crate::kernel::objects::pseudo_files::{RELEASE, host_name};
use crate::kernel::{Break, Call, CallResult, Kernel, errno};
use crate::ptrace::memory::{MAX_COPY_BYTES, MEMORY_BYTES};
use crate::random::random_bytes;

/// The ID with which a call leaves a user or group unchanged.
const UNCHANGED: u32 = u32::MAX;

/// The set of the machine's processors. With more than one, many runtimes spin before they block.
const PROCESSORS: u64 = 0b1;

/// The niceness of the processes with the lowest priority.
const MAX_NICENESS: i32 = 19;

/// The highest priority of the real-time policies.
const MAX_REAL_TIME_PRIORITY: u64 = 99;

structs! {
    /// `struct sysinfo`.
    struct SystemInfo {
        uptime: u64,
        loads: [u64; 3],
        total_memory: u64,
        free_memory: u64,
        shared_memory: u64,
        buffer_memory: u64,
        total_swap: u64,
        free_swap: u64,
        processes: u16,
        padding: [u16; 3],
        total_high_memory: u64,
        free_high_memory: u64,
        memory_unit: u32,
        end_padding: u32,
    }

    /// `struct __user_cap_header_struct`.
    struct CapabilityHeader {
        version: u32,
        process: ProcessId,
    }

    /// `struct __user_cap_data_struct`.
    struct Capabilities {
        effective: u32,
        permitted: u32,
        inheritable: u32,
    }
}

impl Kernel {
    pub(super) fn sys_getrandom(&mut self, call: Call, buffer: Address, len: u64) -> CallResult {
        let bytes = random_bytes(&mut self.random.entropy, len.min(MAX_COPY_BYTES) as usize);
        self.scheduler.record_copy(bytes.len() as u64);
        call.memory.write_bytes(buffer, &bytes)?;
        Ok(bytes.len() as u64)
    }

    pub(super) fn sys_uname(&mut self, call: Call, result: Address) -> CallResult {
        let fields = ["Linux", &host_name(self.id), RELEASE, "#1", "x86_64", "(none)"];
        let padded = fields.map(|field| format!("{field:\0<65}"));
        call.memory.write_bytes(result, padded.concat().as_bytes())?;
        Ok(0)
    }

    pub(super) fn sys_sysinfo(&mut self, call: Call, result: Pointer<SystemInfo>) -> CallResult {
        let info = SystemInfo {
            uptime: self.now() / SECOND,
            total_memory: MEMORY_BYTES,
            free_memory: MEMORY_BYTES / 2,
            processes: self.threads.len() as u16,
            memory_unit: 1,
            ..SystemInfo::default()
        };
        call.memory.write(result, &info)?;
        Ok(0)
    }

    pub(super) fn sys_getcpu(
        &mut self,
        call: Call,
        processor: Pointer<u32>,
        numa_node: Pointer<u32>,
    ) -> CallResult {
        call.memory.write_optional(processor, &0)?;
        call.memory.write_optional(numa_node, &0)?;
        Ok(0)
    }

    pub(super) fn sys_sched_getaffinity(
        &mut self,
        call: Call,
        id: ProcessId,
        len: u32,
        set: Pointer<u64>,
    ) -> CallResult {
        self.process_of(call, id)?;
        if (len as usize) < size_of_val(&PROCESSORS) {
            return errno(EINVAL);
        }

        call.memory.write(set, &PROCESSORS)?;
        Ok(size_of_val(&PROCESSORS) as u64)
    }

    pub(super) fn sys_sched_setaffinity(
        &mut self,
        call: Call,
        id: ProcessId,
        _len: u32,
        set: Pointer<u8>,
    ) -> CallResult {
        self.process_of(call, id)?;
        if u64::from(call.memory.read(set)?) & PROCESSORS == 0 { errno(EINVAL) } else { Ok(0) }
    }

    pub(super) fn sys_sched_getscheduler(&mut self, call: Call, id: ProcessId) -> CallResult {
        Ok(self.process_of(call, id)?.policy as u64)
    }

    pub(super) fn sys_sched_setscheduler(
        &mut self,
        call: Call,
        id: ProcessId,
        policy: i32,
        priority: Pointer<i32>,
    ) -> CallResult {
        match policy & !SCHED_RESET_ON_FORK {
            SCHED_OTHER | SCHED_BATCH | SCHED_IDLE => {
                self.sys_sched_setparam(call, id, priority)?;
                self.process_of(call, id)?.policy = policy;
                Ok(0)
            }
            SCHED_FIFO | SCHED_RR => errno(EPERM),
            _ => errno(EINVAL),
        }
    }

    pub(super) fn sys_sched_getparam(
        &mut self,
        call: Call,
        id: ProcessId,
        priority: Pointer<i32>,
    ) -> CallResult {
        self.process_of(call, id)?;
        call.memory.write(priority, &0)?;
        Ok(0)
    }

    pub(super) fn sys_sched_setparam(
        &mut self,
        call: Call,
        id: ProcessId,
        priority: Pointer<i32>,
    ) -> CallResult {
        self.process_of(call, id)?;
        if call.memory.read(priority)? == 0 { Ok(0) } else { errno(EINVAL) }
    }

    pub(super) fn sys_sched_get_priority_min(&mut self, _: Call, policy: i32) -> CallResult {
        match policy {
            SCHED_OTHER | SCHED_BATCH | SCHED_IDLE => Ok(0),
            SCHED_FIFO | SCHED_RR => Ok(1),
            _ => errno(EINVAL),
        }
    }

    pub(super) fn sys_sched_get_priority_max(&mut self, call: Call, policy: i32) -> CallResult {
        let min = self.sys_sched_get_priority_min(call, policy)?;
        Ok(if min == 0 { 0 } else { MAX_REAL_TIME_PRIORITY })
    }

    pub(super) fn sys_sched_rr_get_interval(
        &mut self,
        call: Call,
        id: ProcessId,
        result: Pointer<Timespec>,
    ) -> CallResult {
        self.process_of(call, id)?;
        // The scheduler has no time slices.
        call.memory.write(result, &Timespec::default())?;
        Ok(0)
    }

    pub(super) fn sys_getpriority(&mut self, call: Call, which: i32, id: ProcessId) -> CallResult {
        let id = if which == PRIO_PROCESS as i32 { id } else { 0 };
        let niceness = self.process_of(call, id)?.niceness;

        // The raw call returns a number from 1 to 40, because a negative one would be an error.
        Ok((MAX_NICENESS + 1 - niceness) as u64)
    }

    /// Records the niceness, which doesn't influence the scheduler.
    pub(super) fn sys_setpriority(
        &mut self,
        call: Call,
        which: i32,
        id: ProcessId,
        niceness: i32,
    ) -> CallResult {
        let id = if which == PRIO_PROCESS as i32 { id } else { 0 };
        let process = self.process_of(call, id)?;
        if niceness < process.niceness {
            return errno(EACCES);
        }

        process.niceness = niceness.min(MAX_NICENESS);
        Ok(0)
    }

    /// Returns the process that has the thread `id`, of which 0 stands for the caller.
    fn process_of(&mut self, call: Call, id: ProcessId) -> CallResult<&mut Process> {
        let id = self.threads.get(&id).map_or(id_or_caller(call, id), |thread| thread.process);
        self.processes.get_mut(&id).ok_or(Break::Errno(ESRCH))
    }

    pub(super) fn sys_getrlimit(
        &mut self,
        call: Call,
        resource: u32,
        old: Pointer<Limit>,
    ) -> CallResult {
        self.sys_prlimit64(call, 0, resource, Pointer::default(), old)
    }

    pub(super) fn sys_setrlimit(
        &mut self,
        call: Call,
        resource: u32,
        new: Pointer<Limit>,
    ) -> CallResult {
        self.sys_prlimit64(call, 0, resource, new, Pointer::default())
    }

    pub(super) fn sys_prlimit64(
        &mut self,
        call: Call,
        id: ProcessId,
        resource: u32,
        new: Pointer<Limit>,
        old: Pointer<Limit>,
    ) -> CallResult {
        let limits = &mut self.process_of(call, id)?.limits;
        let limit = limits.get_mut(resource as usize).ok_or(Break::Errno(EINVAL))?;
        let previous = *limit;

        match call.memory.read_optional(new)? {
            Some(new) if new.soft > new.hard => return errno(EINVAL),
            Some(new) if new.hard > limit.hard => return errno(EPERM),
            Some(new) => *limit = new,
            None => {}
        }

        call.memory.write_optional(old, &previous)?;
        Ok(0)
    }

    pub(super) fn sys_umask(&mut self, call: Call, mask: u32) -> CallResult {
        Ok(std::mem::replace(&mut self.process_mut(call).umask, mask & 0o777).into())
    }

    pub(super) fn sys_prctl(&mut self, call: Call, option: i32, value: u64) -> CallResult {
        let (process, thread) = self.caller(call);
        match option {
            PR_SET_NAME => thread.rename(&call.memory.read_string(value)?),
            PR_GET_NAME => {
                let mut name = thread.name.clone().into_bytes();
                name.truncate(MAX_NAME_BYTES);
                name.resize(MAX_NAME_BYTES + 1, 0);
                call.memory.write_bytes(value, &name)?;
            }
            PR_SET_PDEATHSIG => {
                check_signal(value as i32)?;
                process.orphan_signal = value as i32;
            }
            PR_GET_PDEATHSIG => call.memory.write(Pointer::new(value), &process.orphan_signal)?,
            PR_SET_CHILD_SUBREAPER => process.is_reaper = value != 0,
            PR_GET_CHILD_SUBREAPER => {
                call.memory.write(Pointer::new(value), &i32::from(process.is_reaper))?;
            }
            PR_SET_DUMPABLE if value <= 1 => process.is_dumpable = value == 1,
            PR_GET_DUMPABLE => return Ok(process.is_dumpable.into()),
            // A process never gains privileges.
            PR_SET_NO_NEW_PRIVS => {}
            PR_GET_NO_NEW_PRIVS => return Ok(1),
            _ => return errno(EINVAL),
        }
        Ok(0)
    }

    /// Handles the calls that return the ID of a user or a group.
    pub(super) fn sys_getuid(&mut self, _: Call) -> CallResult {
        Ok(self.user.into())
    }

    /// Handles `getresuid` and `getresgid`.
    pub(super) fn sys_getresuid(
        &mut self,
        call: Call,
        real: Pointer<u32>,
        effective: Pointer<u32>,
        saved: Pointer<u32>,
    ) -> CallResult {
        [real, effective, saved]
            .into_iter()
            .try_for_each(|id| call.memory.write(id, &self.user))?;
        Ok(0)
    }

    /// Handles `setuid` and `setgid`.
    pub(super) fn sys_setuid(&mut self, call: Call, id: u32) -> CallResult {
        self.sys_setresuid(call, id, id, id)
    }

    /// Handles `setreuid` and `setregid`.
    pub(super) fn sys_setreuid(&mut self, call: Call, real: u32, effective: u32) -> CallResult {
        self.sys_setresuid(call, real, effective, UNCHANGED)
    }

    /// Handles `setresuid` and `setresgid`.
    pub(super) fn sys_setresuid(
        &mut self,
        _: Call,
        real: u32,
        effective: u32,
        saved: u32,
    ) -> CallResult {
        let is_same = [real, effective, saved].iter().all(|id| [self.user, UNCHANGED].contains(id));
        if is_same { Ok(0) } else { errno(EPERM) }
    }

    /// Reports that the process has no capabilities.
    pub(super) fn sys_capget(
        &mut self,
        call: Call,
        pointer: Pointer<CapabilityHeader>,
        result: Pointer<[Capabilities; 2]>,
    ) -> CallResult {
        const VERSION: u32 = 0x2008_0522;

        let header = call.memory.read(pointer)?;
        if header.version != VERSION {
            call.memory.write(pointer, &CapabilityHeader { version: VERSION, ..header })?;
            return if result.is_null() { Ok(0) } else { errno(EINVAL) };
        }

        call.memory.write_optional(result, &[Capabilities::default(); 2])?;
        Ok(0)
    }
}
