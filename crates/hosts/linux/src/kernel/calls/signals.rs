//! The calls that send, handle and wait for signals.

use libc::*;

use super::{check_flags, read_time};
use crate::abi::signal::{SignalInfo, SignalSet};
use crate::abi::{Fd, Pointer, Timespec};
use crate::kernel::objects::descriptor::Object;
use crate::kernel::objects::process::{Family, INIT, ProcessId, ThreadId};
use crate::kernel::objects::signal::{Action, Disposition, LAST_SIGNAL, Target};
use crate::kernel::{Attempt, Break, Call, CallResult, Kernel, Wait, errno};

/// Checks the number of a signal to send. 0 only tests whether the target exists.
pub(super) fn check_signal(signal: i32) -> CallResult<()> {
    if (0..=LAST_SIGNAL).contains(&signal) { Ok(()) } else { errno(EINVAL) }
}

impl Kernel {
    /// Records the action, and lets the host install it too.
    pub(super) fn sys_rt_sigaction(
        &mut self,
        call: Call,
        signal: i32,
        action: Pointer<Action>,
    ) -> CallResult {
        let is_catchable =
            (1..=LAST_SIGNAL).contains(&signal) && !matches!(signal, SIGKILL | SIGSTOP);
        if let Some(action) = call.memory.read_optional(action)?
            && is_catchable
        {
            let actions = &mut self.process_mut(call).actions;
            actions.set(signal, action);

            // POSIX requires that ignoring a signal discards its pending instances.
            if actions.disposition(signal) == Disposition::Ignore {
                self.discard_signal(call.process, signal);
            }
        }

        Err(Break::Native)
    }

    pub(super) fn sys_rt_sigpending(&mut self, call: Call, set: Pointer<SignalSet>) -> CallResult {
        call.memory.write(set, &self.pending_signals(call.thread))?;
        Ok(0)
    }

    pub(super) fn sys_pause(&mut self, _: Call) -> CallResult {
        Err(Break::Wait(Wait::Sleep, None))
    }

    pub(super) fn sys_rt_sigsuspend(&mut self, call: Call, mask: Pointer<SignalSet>) -> CallResult {
        self.thread_mut(call).call_state.signal_mask = Some(call.memory.read(mask)?);
        self.sys_pause(call)
    }

    /// Replaces the caller's signal mask while its call waits, unless `mask` is null.
    pub(super) fn use_signal_mask(
        &mut self,
        call: Call,
        mask: Pointer<SignalSet>,
    ) -> CallResult<()> {
        self.thread_mut(call).call_state.signal_mask = call.memory.read_optional(mask)?;
        Ok(())
    }

    pub(super) fn sys_rt_sigtimedwait(
        &mut self,
        call: Call,
        wanted: Pointer<SignalSet>,
        result: Pointer<SignalInfo>,
        timeout: Pointer<Timespec>,
    ) -> CallResult {
        let wanted = call.memory.read(wanted)?.catchable();
        let timeout = read_time(call, timeout)?;

        match self.take_signal(call.thread, wanted) {
            Some(info) => {
                call.memory.write_optional(result, &info)?;
                Ok(info.signal as u64)
            }
            None if call.attempt == Attempt::Expired || timeout == Some(0) => errno(EAGAIN),
            None => Err(Break::Wait(Wait::Signal(wanted), self.deadline_after(timeout))),
        }
    }

    pub(super) fn sys_signalfd4(
        &mut self,
        call: Call,
        fd: Fd,
        set: Pointer<SignalSet>,
        _set_bytes: u64,
        flags: i32,
    ) -> CallResult {
        check_flags(flags, SFD_CLOEXEC | SFD_NONBLOCK)?;
        let set = call.memory.read(set)?.catchable();
        if fd == -1 {
            return self.install(call, Object::Signals(set), O_RDWR | flags);
        }

        match &mut self.description(call, fd)?.borrow_mut().object {
            Object::Signals(wanted) => *wanted = set,
            _ => return errno(EINVAL),
        }

        self.scheduler.notify();
        Ok(fd as u64)
    }

    pub(super) fn sys_kill(&mut self, call: Call, id: ProcessId, signal: i32) -> CallResult {
        check_signal(signal)?;

        let own_group = self.process(call).family.group;
        let is_target = |(process, family): &(ProcessId, Family)| match id {
            -1 => *process != call.process,
            0 => family.group == own_group,
            ..0 => family.group == id.saturating_neg(),
            1.. => *process == id,
        };
        let targets: Vec<ProcessId> = self.families().filter(is_target).map(|(id, _)| id).collect();
        if targets.is_empty() {
            return errno(if id == INIT { EPERM } else { ESRCH });
        }

        targets.into_iter().for_each(|id| self.signal_process(id, signal, call.process));
        Ok(0)
    }

    pub(super) fn sys_tkill(&mut self, call: Call, thread: ThreadId, signal: i32) -> CallResult {
        let process = self.threads.get(&thread).ok_or(Break::Errno(ESRCH))?.process;
        self.sys_tgkill(call, process, thread, signal)
    }

    pub(super) fn sys_tgkill(
        &mut self,
        call: Call,
        process: ProcessId,
        thread: ThreadId,
        signal: i32,
    ) -> CallResult {
        let info = SignalInfo {
            code: SI_TKILL,
            ..SignalInfo::from_process(signal, call.process, self.user)
        };
        self.signal_thread(process, thread, info)
    }

    pub(super) fn sys_rt_sigqueueinfo(
        &mut self,
        call: Call,
        process: ProcessId,
        signal: i32,
        info: Pointer<SignalInfo>,
    ) -> CallResult {
        check_signal(signal)?;
        self.family_of(process).ok_or(Break::Errno(ESRCH))?;
        self.send_signal(
            Target::Process(process),
            SignalInfo { signal, ..call.memory.read(info)? },
        );
        Ok(0)
    }

    pub(super) fn sys_rt_tgsigqueueinfo(
        &mut self,
        call: Call,
        process: ProcessId,
        thread: ThreadId,
        signal: i32,
        info: Pointer<SignalInfo>,
    ) -> CallResult {
        self.signal_thread(process, thread, SignalInfo { signal, ..call.memory.read(info)? })
    }

    fn signal_thread(&mut self, process: ProcessId, id: ThreadId, info: SignalInfo) -> CallResult {
        check_signal(info.signal)?;
        if self.threads.get(&id).is_none_or(|thread| thread.process != process) {
            return errno(ESRCH);
        }

        self.send_signal(Target::Thread(id), info);
        Ok(0)
    }
}
