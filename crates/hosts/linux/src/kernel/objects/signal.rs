//! Signals, from their sender to a handler or a default action.
//!
//! Squall keeps the pending signals and performs the default actions. The host only keeps each
//! thread's mask, and learns of a signal at the moment when a thread must enter its handler.

use std::collections::VecDeque;

use libc::*;

use super::process::{ChildEvent, Fault, ProcessId, Thread, ThreadId};
use crate::abi::signal::{SignalInfo, SignalSet};
use crate::abi::{Address, Time, Timespec, Wire, structs};
use crate::kernel::{Blocked, Call, CallState, Kernel, Wait, errno};
use crate::program::Exit;

/// The highest signal number.
pub(crate) const LAST_SIGNAL: i32 = 64;

/// The first real-time signal. Several instances of one of those can be pending.
const FIRST_QUEUED_SIGNAL: i32 = 32;

const MAX_QUEUED_SIGNALS: usize = 1024;

const STOP_SIGNALS: [i32; 4] = [SIGSTOP, SIGTSTP, SIGTTIN, SIGTTOU];

structs! {
    /// The kernel's `struct sigaction`.
    struct Action {
        handler: Address,
        flags: u64,
        restorer: Address,
        mask: SignalSet,
    }
}

impl SignalInfo {
    /// Describes a signal from `kill`.
    pub(crate) fn from_process(signal: i32, sender: ProcessId, user: u32) -> Self {
        SignalInfo { signal, code: SI_USER, sender, user, ..SignalInfo::default() }
    }

    pub(crate) fn from_child(child: ProcessId, event: ChildEvent, user: u32) -> Self {
        let value = event.status as u64;
        SignalInfo { code: event.code, value, ..SignalInfo::from_process(SIGCHLD, child, user) }
    }
}

impl Action {
    pub(crate) fn has(self, flag: i32) -> bool {
        self.flags as i32 & flag != 0
    }

    fn ignores(self) -> bool {
        self.handler == SIG_IGN as Address
    }
}

/// The effect of delivering a signal.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Disposition {
    Ignore,
    Handle,
    Stop,
    Terminate,
}

/// The action that a process has chosen for each signal. The host has the same table.
#[derive(Clone)]
pub(crate) struct Actions([Action; LAST_SIGNAL as usize]);

impl Default for Actions {
    fn default() -> Self {
        Actions([Action::default(); LAST_SIGNAL as usize])
    }
}

impl Actions {
    pub(crate) fn get(&self, signal: i32) -> Action {
        self.0[signal as usize - 1]
    }

    pub(crate) fn set(&mut self, signal: i32, action: Action) {
        self.0[signal as usize - 1] = action;
    }

    pub(crate) fn disposition(&self, signal: i32) -> Disposition {
        let action = self.get(signal);
        match signal {
            _ if action.ignores() => Disposition::Ignore,
            _ if action.handler != SIG_DFL as Address => Disposition::Handle,
            SIGCHLD | SIGCONT | SIGURG | SIGWINCH => Disposition::Ignore,
            _ if STOP_SIGNALS.contains(&signal) => Disposition::Stop,
            _ => Disposition::Terminate,
        }
    }

    /// Returns whether the process wants to wait for its children.
    pub(crate) fn keeps_zombies(&self) -> bool {
        let action = self.get(SIGCHLD);
        !action.ignores() && !action.has(SA_NOCLDWAIT)
    }

    /// Removes the handlers, which a new program doesn't have.
    pub(crate) fn reset_handlers(&mut self) {
        for action in &mut self.0 {
            let handler = if action.ignores() { SIG_IGN } else { SIG_DFL };
            *action = Action { handler: handler as Address, ..Action::default() };
        }
    }

    /// Records that the handler for `signal` is about to run.
    fn enter_handler(&mut self, signal: i32) {
        if self.get(signal).has(SA_RESETHAND) {
            self.set(signal, Action { handler: SIG_DFL as Address, ..self.get(signal) });
        }
    }
}

/// The pending signals of a thread or a process.
#[derive(Default)]
pub(crate) struct SignalQueue(VecDeque<SignalInfo>);

impl SignalQueue {
    fn push(&mut self, info: SignalInfo) {
        let is_merged = info.signal < FIRST_QUEUED_SIGNAL || self.0.len() >= MAX_QUEUED_SIGNALS;
        if !is_merged || !self.set().contains(info.signal) {
            self.0.push_back(info);
        }
    }

    pub(crate) fn set(&self) -> SignalSet {
        self.0.iter().fold(SignalSet::default(), |set, info| set.with(SignalSet::of(info.signal)))
    }

    /// Removes the oldest instance of the lowest signal in `wanted`.
    fn take(&mut self, wanted: SignalSet) -> Option<SignalInfo> {
        let candidates = self.0.iter().enumerate().filter(|(_, info)| wanted.contains(info.signal));
        let (index, _) = candidates.min_by_key(|(_, info)| info.signal)?;
        self.0.remove(index)
    }

    fn discard(&mut self, signal: i32) {
        self.0.retain(|info| info.signal != signal);
    }
}

/// The recipient of a signal.
#[derive(Clone, Copy)]
pub(crate) enum Target {
    Process(ProcessId),
    Thread(ThreadId),
}

impl Thread {
    /// Returns the signals that the thread blocks at this moment.
    fn signal_mask(&self) -> SignalSet {
        self.call_state.signal_mask.unwrap_or_else(|| self.tracee.signal_mask())
    }

    /// Returns whether the thread is waiting in `sigwait` for `signal`.
    fn awaits(&self, signal: i32) -> bool {
        let wait = self.blocked.map(|blocked| blocked.wait);
        matches!(wait, Some(Wait::Signal(set)) if set.contains(signal))
    }
}

impl Kernel {
    /// Sends `signal` to the process `id`, as if `sender` had called `kill`.
    pub(crate) fn signal_process(&mut self, id: ProcessId, signal: i32, sender: ProcessId) {
        self.send_signal(Target::Process(id), SignalInfo::from_process(signal, sender, self.user));
    }

    /// Sends a signal. Does nothing if the target doesn't exist or the signal is 0.
    ///
    /// A fatal signal ends its target at once, even if that has made the current call.
    pub(crate) fn send_signal(&mut self, target: Target, info: SignalInfo) {
        let signal = info.signal;
        let candidates = match target {
            Target::Process(id) => self.threads_of(id),
            Target::Thread(id) => vec![id],
        };
        if signal == 0 {
            return;
        }
        let Some(first) = candidates.first().and_then(|id| self.threads.get(id)) else { return };
        let id = first.process;

        // `SIGCONT` continues a process even if that blocks, ignores or handles it.
        if signal == SIGCONT {
            self.continue_process(id);
        }

        self.signals_sent += 1;
        self.scheduler.notify_of_signal();

        let awaiting = candidates.iter().find(|id| self.threads[id].awaits(signal));
        let accepts = |id: &&ThreadId| !self.threads[id].signal_mask().catchable().contains(signal);
        let recipient = if let Some(thread) = awaiting {
            Some(*thread)
        } else if let Some(thread) = candidates.iter().find(accepts) {
            if self.perform_default_action(id, signal) {
                return;
            }
            Some(*thread)
        } else {
            // Every candidate blocks the signal, so it stays pending for the target itself.
            match target {
                Target::Thread(thread) => Some(thread),
                Target::Process(_) => None,
            }
        };

        if let Some(thread) = recipient.and_then(|id| self.threads.get_mut(&id)) {
            thread.signals.push(info);
        } else if let Some(process) = self.processes.get_mut(&id) {
            process.signals.push(info);
        }
    }

    /// Ignores a signal, or stops or ends the process. Returns `false` if it has a handler instead.
    fn perform_default_action(&mut self, id: ProcessId, signal: i32) -> bool {
        let process = &self.processes[&id];
        // No shell could continue a process that is in the first group of its session.
        let is_orphaned = process.family.group == process.family.session;

        match process.actions.disposition(signal) {
            Disposition::Handle => return false,
            Disposition::Ignore => {}
            Disposition::Stop if is_orphaned && signal != SIGSTOP => {}
            Disposition::Stop => {
                if self.set_stopped(id, true) {
                    self.report_event(id, ChildEvent { code: CLD_STOPPED, status: signal });
                }
            }
            Disposition::Terminate => self.end_process(id, Exit::Signal(signal)),
        }
        true
    }

    fn continue_process(&mut self, id: ProcessId) {
        STOP_SIGNALS.into_iter().for_each(|signal| self.discard_signal(id, signal));
        if self.set_stopped(id, false) {
            self.report_event(id, ChildEvent { code: CLD_CONTINUED, status: SIGCONT });
        }
    }

    /// Returns whether the state of the process has changed.
    fn set_stopped(&mut self, id: ProcessId, is_stopped: bool) -> bool {
        let mut has_changed = false;
        for thread in self.threads.values_mut().filter(|thread| thread.process == id) {
            has_changed |= thread.is_stopped != is_stopped;
            thread.is_stopped = is_stopped;
        }
        has_changed
    }

    /// Removes all pending instances of a signal from a process and its threads.
    pub(crate) fn discard_signal(&mut self, id: ProcessId, signal: i32) {
        let threads = self.threads.values_mut().filter(|thread| thread.process == id);
        threads.for_each(|thread| thread.signals.discard(signal));
        if let Some(process) = self.processes.get_mut(&id) {
            process.signals.discard(signal);
        }
    }

    /// Returns the signals that are pending for a thread or for its process.
    pub(crate) fn pending_signals(&self, id: ThreadId) -> SignalSet {
        let Some(thread) = self.threads.get(&id) else { return SignalSet::default() };
        thread.signals.set().with(self.processes[&thread.process].signals.set())
    }

    /// Removes one of the `wanted` signals that are pending for a thread or for its process.
    pub(crate) fn take_signal(&mut self, id: ThreadId, wanted: SignalSet) -> Option<SignalInfo> {
        let thread = self.threads.get_mut(&id)?;
        let process = self.processes.get_mut(&thread.process)?;
        thread.signals.take(wanted).or_else(|| process.signals.take(wanted))
    }

    /// Performs the default actions of the pending signals that a thread accepts, up to the first
    /// one that has a handler. Returns that signal, whose handler the thread must then enter.
    fn next_handled_signal(&mut self, id: ThreadId) -> Option<SignalInfo> {
        while !self.pending_signals(id).is_empty() {
            let thread = &self.threads[&id];
            if thread.is_stopped || thread.tracee.has_signal() {
                return None;
            }

            let process = thread.process;
            let accepted = SignalSet::ALL.without(thread.signal_mask());
            let info = self.take_signal(id, accepted)?;
            if !self.perform_default_action(process, info.signal) {
                self.processes.get_mut(&process)?.actions.enter_handler(info.signal);
                return Some(info);
            }
        }
        None
    }

    /// Delivers a signal to a thread that is about to run, if it accepts one. Returns the signals
    /// that remain pending.
    pub(crate) fn deliver_signal(&mut self, id: ThreadId) -> Result<SignalSet, Exit> {
        if let Some(info) = self.next_handled_signal(id) {
            let thread = self.threads.get_mut(&id).expect("the thread handles the signal");
            self.processes[&thread.process].host.deliver(&mut thread.tracee, info)?;
        }
        Ok(self.pending_signals(id))
    }

    /// Prepares for the host to deliver the signal for a fault, at which a thread is stopped.
    pub(crate) fn prepare_fault(&mut self, id: ThreadId, signal: i32) -> Result<(), Exit> {
        let thread = self.threads.get_mut(&id).expect("the thread is stopped");
        let process = self.processes.get_mut(&thread.process).expect("the process has a thread");
        if signal == SIGSEGV && std::mem::take(&mut process.may_lack_fault_handler) {
            // This discards the signal, so the instruction faults again.
            let action = process.host.stage(&process.actions.get(signal).encode())?;
            let args = [signal as u64, action, 0, SignalSet::BYTES as u64];
            process.host.execute(&mut thread.tracee, SYS_rt_sigaction, &args)?;
        } else {
            process.actions.enter_handler(signal);
            let registers = thread.tracee.registers();
            thread.last_fault = Some(Fault { signal, place: [registers.rsp, registers.rip] });
        }
        Ok(())
    }

    /// Arranges for a call that has started to wait to be interrupted, if a signal is pending.
    pub(crate) fn recheck_signals(&mut self, call: Call) {
        if !self.pending_signals(call.thread).is_empty() {
            self.scheduler.recheck_signals();
        }
    }

    /// Ends the waits of the threads that must run a signal handler.
    pub(crate) fn interrupt_threads(&mut self) -> Result<(), Exit> {
        let waiting = self.threads.values().filter_map(|thread| thread.blocked);
        for blocked in waiting.collect::<Vec<_>>() {
            let is_interruptible =
                !matches!(blocked.wait, Wait::Vfork(_) | Wait::Disk | Wait::Change);
            if is_interruptible
                && self.is_waiting(blocked.call, blocked.wait)
                && let Some(info) = self.next_handled_signal(blocked.call.thread)
            {
                self.interrupt(blocked, info)?;
            }
        }
        Ok(())
    }

    fn interrupt(&mut self, blocked: Blocked, info: SignalInfo) -> Result<(), Exit> {
        let Blocked { call, wait, deadline } = blocked;
        let time_left = deadline.unwrap_or(0).saturating_sub(self.now());

        let (process, thread) = self.caller(call);
        match thread.call_state.signal_mask {
            Some(mask) => process.host.deliver_with_mask(&mut thread.tracee, info, mask)?,
            None => process.host.deliver(&mut thread.tracee, info)?,
        }

        let restarts = match wait {
            Wait::Io { restarts: true } | Wait::Futex { .. } => {
                deadline.is_none() && process.actions.get(info.signal).has(SA_RESTART)
            }
            Wait::FutexLock(_) => true,
            _ => false,
        };

        let CallState { transferred, remaining, .. } = thread.call_state;
        if transferred > 0 {
            self.conclude(call, Ok(transferred));
        } else if restarts {
            thread.blocked = None;
            thread.call_state = CallState::default();
            thread.tracee.restart();
        } else {
            let is_valid = call.memory.write_optional(remaining, &Timespec::from_nanos(time_left));
            self.conclude(call, errno(if is_valid.is_ok() { EINTR } else { EFAULT }));
        }
        Ok(())
    }
}
