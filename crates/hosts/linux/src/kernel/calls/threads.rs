//! The calls for threads and futexes.

use libc::*;
use squall_system::Nanos;
use squall_system::options::MICROSECOND;

use super::read_time;
use crate::abi::{Pointer, Timespec};
use crate::kernel::objects::futex::{Futex, RobustList};
use crate::kernel::{Break, Call, CallResult, Kernel, Wait, errno};

/// How long `sched_yield` sleeps, so that time passes while a thread waits in a loop of yields.
const YIELD: Nanos = 50 * MICROSECOND;

impl Kernel {
    pub(super) fn sys_gettid(&mut self, call: Call) -> CallResult {
        Ok(call.thread as u64)
    }

    pub(super) fn sys_set_tid_address(&mut self, call: Call, futex: Pointer<u32>) -> CallResult {
        self.thread_mut(call).exit_futex = futex;
        self.sys_gettid(call)
    }

    pub(super) fn sys_set_robust_list(
        &mut self,
        call: Call,
        list: Pointer<RobustList>,
    ) -> CallResult {
        self.thread_mut(call).robust_list = list;
        Ok(0)
    }

    pub(super) fn sys_sched_yield(&mut self, _: Call) -> CallResult {
        Err(Break::Wait(Wait::Sleep, self.deadline_after(Some(YIELD))))
    }

    pub(super) fn sys_exit(&mut self, call: Call, status: i32) -> CallResult {
        if self.threads_of(call.process).len() == 1 {
            return self.sys_exit_group(call, status);
        }

        let thread = self.remove_thread(call.thread).expect("the caller exists");
        let process = self.process_mut(call);
        if let Some(main) = process.host.end_thread(thread.tracee)? {
            process.exited_main = Some(main);
        }
        Ok(0)
    }

    /// `timeout_or_limit` is a pointer for the operations that wait, and otherwise a second limit.
    pub(super) fn sys_futex(
        &mut self,
        call: Call,
        word: Pointer<u32>,
        operation: i32,
        value: u32,
        timeout_or_limit: u64,
        other_word: Pointer<u32>,
        extra: u32,
    ) -> CallResult {
        if !word.address.is_multiple_of(4) {
            return errno(EINVAL);
        }

        let is_private = operation & FUTEX_PRIVATE_FLAG != 0;
        let futex = self.futex(call.process, word, is_private);
        let timeout = || read_time(call, Pointer::<Timespec>::new(timeout_or_limit));

        // `FUTEX_LOCK_PI` always measures its timeout on the wall clock.
        let command = operation & FUTEX_CMD_MASK;
        let uses_wall_clock = operation & FUTEX_CLOCK_REALTIME != 0 || command == FUTEX_LOCK_PI;
        let clock = if uses_wall_clock { CLOCK_REALTIME } else { CLOCK_MONOTONIC };

        match command {
            FUTEX_WAIT => wait(call, futex, value, u32::MAX, self.deadline_after(timeout()?)),
            FUTEX_WAIT_BITSET | FUTEX_WAKE_BITSET if extra == 0 => errno(EINVAL),
            FUTEX_WAIT_BITSET => {
                let deadline = timeout()?.map(|time| self.deadline_at(call, clock, time));
                wait(call, futex, value, extra, deadline)
            }
            // As on Linux, these commands and `FUTEX_WAKE_OP` wake one waiter even if the limit is 0.
            FUTEX_WAKE => Ok(self.wake_futex(futex, u32::MAX, value.max(1))),
            FUTEX_WAKE_BITSET => Ok(self.wake_futex(futex, extra, value.max(1))),
            FUTEX_CMP_REQUEUE if call.memory.read(word)? != extra => errno(EAGAIN),
            FUTEX_REQUEUE | FUTEX_CMP_REQUEUE => {
                let woken = self.wake_futex(futex, u32::MAX, value);
                let other = self.futex(call.process, other_word, is_private);
                Ok(woken + self.move_futex_waiters(futex, other, timeout_or_limit as u32))
            }
            FUTEX_WAKE_OP => {
                let other = self.futex(call.process, other_word, is_private);
                let (new, wakes_other) = apply_operation(call.memory.read(other_word)?, extra)?;
                call.memory.write(other_word, &new)?;

                let other_limit = if wakes_other { (timeout_or_limit as u32).max(1) } else { 0 };
                let woken = self.wake_futex(futex, u32::MAX, value.max(1));
                Ok(woken + self.wake_futex(other, u32::MAX, other_limit))
            }
            FUTEX_LOCK_PI | FUTEX_LOCK_PI2 => {
                let deadline = timeout()?.map(|time| self.deadline_at(call, clock, time));
                self.lock_futex(call, futex, deadline)
            }
            FUTEX_TRYLOCK_PI => match self.lock_futex(call, futex, None) {
                Err(Break::Wait(..)) => errno(EAGAIN),
                result => result,
            },
            FUTEX_UNLOCK_PI => self.unlock_futex(call, futex),
            _ => self.report_missing(format!("`futex` operation {command}")),
        }
    }
}

fn wait(call: Call, futex: Futex, expected: u32, bits: u32, deadline: Option<Nanos>) -> CallResult {
    if call.memory.read(futex.word)? != expected {
        return errno(EAGAIN);
    }
    Err(Break::Wait(Wait::Futex { key: futex.key, bits }, deadline))
}

/// Applies the `encoded` operation of `FUTEX_WAKE_OP`. Returns the futex's new value, and whether
/// the old one satisfies the comparison.
fn apply_operation(old: u32, encoded: u32) -> CallResult<(u32, bool)> {
    let operation = (encoded >> 28) as i32;
    let comparison = (encoded >> 24 & 0xf) as i32;
    // The two arguments are signed numbers of 12 bits.
    let mut operand = (encoded as i32) << 8 >> 20;
    let compared = (encoded as i32) << 20 >> 20;
    if operation & FUTEX_OP_OPARG_SHIFT != 0 {
        operand = 1_i32.wrapping_shl(operand as u32);
    }

    let old = old as i32;
    let new = match operation & !FUTEX_OP_OPARG_SHIFT {
        FUTEX_OP_SET => operand,
        FUTEX_OP_ADD => old.wrapping_add(operand),
        FUTEX_OP_OR => old | operand,
        FUTEX_OP_ANDN => old & !operand,
        FUTEX_OP_XOR => old ^ operand,
        _ => return errno(ENOSYS),
    };

    let is_satisfied = match comparison {
        FUTEX_OP_CMP_EQ => old == compared,
        FUTEX_OP_CMP_NE => old != compared,
        FUTEX_OP_CMP_LT => old < compared,
        FUTEX_OP_CMP_LE => old <= compared,
        FUTEX_OP_CMP_GT => old > compared,
        FUTEX_OP_CMP_GE => old >= compared,
        _ => return errno(ENOSYS),
    };
    Ok((new as u32, is_satisfied))
}
