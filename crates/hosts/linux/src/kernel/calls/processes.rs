//! The calls that create processes and threads, group them and wait for them.

use libc::*;
use squall_system::Nanos;
use squall_system::late_thread::Wakeup;

use super::check_flags;
use crate::abi::signal::SignalInfo;
use crate::abi::{Address, Pointer, Time, Timeval, Usage};
use crate::kernel::objects::process::{ChildEvent, Family, Process, ProcessId, Thread};
use crate::kernel::{Break, Call, CallResult, Kernel, Wait, errno};
use crate::program::Exit;

/// The numbers of threads and of processes, including zombies, that a machine can have.
const MAX_THREADS: usize = 2048;
const MAX_PROCESSES: usize = 512;

/// The flags of `clone` that apply to both threads and processes.
const COMMON_FLAGS: i32 = CSIGNAL
    | CLONE_VM
    | CLONE_SYSVSEM
    | CLONE_SETTLS
    | CLONE_PARENT_SETTID
    | CLONE_CHILD_SETTID
    | CLONE_CHILD_CLEARTID
    | CLONE_DETACHED
    | CLONE_IO;

/// The flags with which `clone` creates a thread. A process cannot share any of these.
const THREAD_FLAGS: i32 = CLONE_THREAD | CLONE_SIGHAND | CLONE_FILES | CLONE_FS;

const CSIGNAL: i32 = 0xff;
const CLONE_DETACHED: i32 = 0x40_0000;

/// The flags of `wait4` and `waitid` that make no difference here.
const IGNORED_WAIT_FLAGS: i32 = __WALL | __WNOTHREAD;

/// The children that a call waits for.
#[derive(Clone, Copy)]
enum Selection {
    Any,
    Process(ProcessId),
    Group(ProcessId),
}

/// A child that a call has waited for.
struct Report {
    child: ProcessId,
    event: ChildEvent,
    cpu_time: Nanos,
}

impl Kernel {
    pub(super) fn sys_fork(&mut self, call: Call) -> CallResult {
        self.sys_clone(call, SIGCHLD, 0, Pointer::default(), Pointer::default(), 0)
    }

    pub(super) fn sys_vfork(&mut self, call: Call) -> CallResult {
        let flags = CLONE_VFORK | CLONE_VM | SIGCHLD;
        self.sys_clone(call, flags, 0, Pointer::default(), Pointer::default(), 0)
    }

    pub(super) fn sys_clone(
        &mut self,
        call: Call,
        flags: i32,
        stack: Address,
        id_in_parent: Pointer<u32>,
        id_in_child: Pointer<u32>,
        storage: Address,
    ) -> CallResult {
        let has = |flag: i32| flags & flag != 0;
        let is_thread = has(CLONE_THREAD);
        check_flags(flags, COMMON_FLAGS | if is_thread { THREAD_FLAGS } else { CLONE_VFORK })?;

        let processes = self.processes.len() + self.zombies.len();
        if self.threads.len() >= MAX_THREADS || !is_thread && processes >= MAX_PROCESSES {
            return errno(EAGAIN);
        }

        let id = self.next_id();
        let storage = has(CLONE_SETTLS).then_some(storage);
        let (parent, caller) = self.caller(call);
        let name = caller.name.clone();
        let mut thread = if is_thread {
            let created = parent.host.create_thread(&mut caller.tracee, stack, storage)?;
            Thread::new(created.map_err(refusal)?, call.process, &name)
        } else {
            let created = parent.host.fork(&mut caller.tracee, has(CLONE_VM), stack, storage)?;
            let (host, main) = created.map_err(refusal)?;
            let mut child = parent.fork(call.process, id, host);
            if has(CLONE_VM) {
                child.address_space = parent.address_space;
            }
            child.started_at = self.now();
            self.processes.insert(id, child);
            Thread::new(main, id, &name)
        };

        // As on Linux, an invalid address doesn't make the call fail.
        if has(CLONE_PARENT_SETTID) {
            let _ = call.memory.write(id_in_parent, &(id as u32));
        }
        if has(CLONE_CHILD_SETTID) {
            let _ = self.processes[&thread.process].host.memory().write(id_in_child, &(id as u32));
        }
        if has(CLONE_CHILD_CLEARTID) {
            thread.exit_futex = id_in_child;
        }

        self.threads.insert(id, thread);
        self.delay_if_late(id, Wakeup::Start);
        if has(CLONE_VFORK) { Err(Break::Wait(Wait::Vfork(id), None)) } else { Ok(id as u64) }
    }

    pub(super) fn sys_exit_group(&mut self, call: Call, status: i32) -> CallResult {
        self.end_process(call.process, Exit::Status(status & 0xff));
        Ok(0)
    }

    pub(super) fn sys_wait4(
        &mut self,
        call: Call,
        id: ProcessId,
        status: Pointer<i32>,
        options: i32,
        usage: Pointer<Usage>,
    ) -> CallResult {
        check_flags(options, WNOHANG | WUNTRACED | WCONTINUED | IGNORED_WAIT_FLAGS)?;
        let selection = match id {
            -1 => Selection::Any,
            0 => Selection::Group(self.process(call).family.group),
            ..0 => Selection::Group(id.saturating_neg()),
            1.. => Selection::Process(id),
        };

        let Some(report) = self.wait_for_child(call, selection, options | WEXITED)? else {
            return Ok(0);
        };

        call.memory.write_optional(status, &wait_status(report.event))?;
        call.memory.write_optional(usage, &usage_of(report.cpu_time))?;
        Ok(report.child as u64)
    }

    pub(super) fn sys_waitid(
        &mut self,
        call: Call,
        kind: u32,
        id: ProcessId,
        info: Pointer<SignalInfo>,
        options: i32,
        usage: Pointer<Usage>,
    ) -> CallResult {
        let events = WEXITED | WSTOPPED | WCONTINUED;
        check_flags(options, events | WNOHANG | WNOWAIT | IGNORED_WAIT_FLAGS)?;

        let selection = match (kind, id) {
            _ if options & events == 0 => return errno(EINVAL),
            (P_ALL, _) => Selection::Any,
            (P_PID, 1..) => Selection::Process(id),
            (P_PGID, 0) => Selection::Group(self.process(call).family.group),
            (P_PGID, 1..) => Selection::Group(id),
            _ => return errno(EINVAL),
        };

        let report = self.wait_for_child(call, selection, options)?;
        let child_info = report
            .as_ref()
            .map(|report| SignalInfo::from_child(report.child, report.event, self.user));
        call.memory.write_optional(info, &child_info.unwrap_or_default())?;
        call.memory.write_optional(usage, &usage_of(report.map_or(0, |report| report.cpu_time)))?;
        Ok(0)
    }

    /// Returns the next event of a selected child. Returns `None` if there is none yet, and
    /// `options` has `WNOHANG`.
    fn wait_for_child(
        &mut self,
        call: Call,
        selection: Selection,
        options: i32,
    ) -> CallResult<Option<Report>> {
        let is_selected = |(id, family): &(ProcessId, Family)| match selection {
            _ if family.parent != call.process => false,
            Selection::Any => true,
            Selection::Process(wanted) => *id == wanted,
            Selection::Group(wanted) => family.group == wanted,
        };
        let children: Vec<ProcessId> =
            self.families().filter(is_selected).map(|(id, _)| id).collect();

        let Some(report) = children.iter().find_map(|id| self.report_for(*id, options)) else {
            if children.is_empty() {
                return errno(ECHILD);
            }
            if options & WNOHANG != 0 {
                return Ok(None);
            }
            return Err(Break::Wait(Wait::Io { restarts: true }, None));
        };

        if options & WNOWAIT == 0 {
            if let Some(child) = self.processes.get_mut(&report.child) {
                child.event = None;
            } else {
                self.zombies.remove(&report.child);
                let total = &mut self.process_mut(call).children_cpu_time;
                *total = total.saturating_add(report.cpu_time);
                // Another thread may be waiting for the last child.
                self.scheduler.notify();
            }
        }
        Ok(Some(report))
    }

    fn report_for(&self, child: ProcessId, options: i32) -> Option<Report> {
        let report = match self.zombies.get(&child) {
            Some(zombie) => Report { child, event: zombie.event, cpu_time: zombie.cpu_time },
            None => {
                let process = self.processes.get(&child)?;
                Report { child, event: process.event?, cpu_time: process.cpu_time }
            }
        };

        let option = match report.event.code {
            CLD_STOPPED => WSTOPPED,
            CLD_CONTINUED => WCONTINUED,
            _ => WEXITED,
        };
        (options & option != 0).then_some(report)
    }

    pub(super) fn sys_getpid(&mut self, call: Call) -> CallResult {
        Ok(call.process as u64)
    }

    pub(super) fn sys_getppid(&mut self, call: Call) -> CallResult {
        Ok(self.process(call).family.parent as u64)
    }

    pub(super) fn sys_getpgid(&mut self, call: Call, id: ProcessId) -> CallResult {
        Ok(self.family_of(id_or_caller(call, id)).ok_or(Break::Errno(ESRCH))?.group as u64)
    }

    pub(super) fn sys_getsid(&mut self, call: Call, id: ProcessId) -> CallResult {
        Ok(self.family_of(id_or_caller(call, id)).ok_or(Break::Errno(ESRCH))?.session as u64)
    }

    pub(super) fn sys_setsid(&mut self, call: Call) -> CallResult {
        if self.families().any(|(_, family)| family.group == call.process) {
            return errno(EPERM);
        }

        let family = &mut self.process_mut(call).family;
        family.group = call.process;
        family.session = call.process;
        Ok(call.process as u64)
    }

    pub(super) fn sys_setpgid(
        &mut self,
        call: Call,
        id: ProcessId,
        group: ProcessId,
    ) -> CallResult {
        let id = id_or_caller(call, id);
        let group = if group == 0 { id } else { group };

        let session = self.process(call).family.session;
        let is_in_session = |family: Family| family.group == group && family.session == session;
        let may_join = group == id || self.families().any(|(_, family)| is_in_session(family));

        let Process { family, has_new_program, .. } =
            self.processes.get_mut(&id).ok_or(Break::Errno(ESRCH))?;
        if group < 0 {
            return errno(EINVAL);
        }
        if id != call.process && family.parent != call.process {
            return errno(ESRCH);
        }
        if id != call.process && *has_new_program {
            return errno(EACCES);
        }
        if family.session != session || id == session || !may_join {
            return errno(EPERM);
        }

        family.group = group;
        Ok(0)
    }
}

/// Resolves a process ID of which 0 stands for the caller.
pub(super) fn id_or_caller(call: Call, id: ProcessId) -> ProcessId {
    if id == 0 { call.process } else { id }
}

/// Converts the negative error number with which the host has refused a call.
pub(super) fn refusal(error: i64) -> Break {
    Break::Errno(-error as i32)
}

fn wait_status(event: ChildEvent) -> i32 {
    const STOPPED: i32 = 0x7f;
    const CONTINUED: i32 = 0xffff;
    match event.code {
        CLD_EXITED => event.status << 8,
        CLD_STOPPED => event.status << 8 | STOPPED,
        CLD_CONTINUED => CONTINUED,
        _ => event.status,
    }
}

pub(super) fn usage_of(cpu_time: Nanos) -> Usage {
    Usage { user_time: Timeval::from_nanos(cpu_time), ..Usage::default() }
}
