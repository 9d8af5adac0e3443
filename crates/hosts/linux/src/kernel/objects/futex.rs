//! Futexes, on which programs build their locks and condition variables.

use libc::*;
use squall_system::Nanos;

use super::process::{ProcessId, Thread, ThreadId};
use crate::abi::{Address, Pointer, structs};
use crate::kernel::{Blocked, Break, Call, CallResult, Kernel, Wait, errno};

/// The number of entries after which a robust list counts as circular.
const MAX_ROBUST_FUTEXES: usize = 2048;

/// The identity of a futex, which is the same in all processes that can reach it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum FutexKey {
    Private { address_space: ProcessId, address: Address },
    Shared { host_inode: u64, offset: u64 },
}

/// A futex as one process sees it.
#[derive(Clone, Copy)]
pub(crate) struct Futex {
    pub(crate) word: Pointer<u32>,
    pub(crate) key: FutexKey,
}

structs! {
    /// `struct robust_list_head`: the mutexes that a thread holds, as a circular list.
    struct RobustList {
        first: Address,
        /// The distance from an entry to its futex.
        futex_offset: i64,
        /// The entry that the thread is about to add or remove.
        changing: Address,
    }
}

impl Kernel {
    /// Identifies the futex at `word`. `is_private` promises that no other process uses it.
    pub(crate) fn futex(&self, process: ProcessId, word: Pointer<u32>, is_private: bool) -> Futex {
        let process = &self.processes[&process];
        let address = word.address;

        // Reading the memory map is slow, so only do it if the futex can be shared.
        let may_be_shared = !is_private && process.has_shared_memory;
        let region = if may_be_shared { process.host.memory().region_at(address) } else { None };
        let key = match region.filter(|region| region.is_shared()) {
            Some(region) => {
                FutexKey::Shared { host_inode: region.inode, offset: region.file_offset(address) }
            }
            None => FutexKey::Private { address_space: process.address_space, address },
        };
        Futex { word, key }
    }

    fn futex_waiters(&mut self, futex: Futex, mask: u32) -> Vec<Blocked> {
        self.blocked_calls(|_, blocked| match blocked.wait {
            Wait::Futex { key, bits } => key == futex.key && bits & mask != 0,
            _ => false,
        })
    }

    /// Wakes at most `limit` waiters whose bits overlap `mask`, and returns their number.
    pub(crate) fn wake_futex(&mut self, futex: Futex, mask: u32, limit: u32) -> u64 {
        let mut waiters = self.futex_waiters(futex, mask);
        waiters.truncate(limit as usize);
        waiters.iter().for_each(|waiter| self.conclude(waiter.call, Ok(0)));
        waiters.len() as u64
    }

    /// Makes at most `limit` waiters wait for another futex, and returns their number.
    pub(crate) fn move_futex_waiters(&mut self, from: Futex, to: Futex, limit: u32) -> u64 {
        let mut waiters = self.futex_waiters(from, u32::MAX);
        waiters.truncate(limit as usize);
        for waiter in &waiters {
            if let Wait::Futex { bits, .. } = waiter.wait {
                let wait = Wait::Futex { key: to.key, bits };
                self.thread_mut(waiter.call).blocked = Some(Blocked { wait, ..*waiter });
            }
        }
        waiters.len() as u64
    }

    /// Acquires a priority-inheritance futex, or waits until it is passed to the caller.
    pub(crate) fn lock_futex(
        &mut self,
        call: Call,
        futex: Futex,
        deadline: Option<Nanos>,
    ) -> CallResult {
        let value = call.memory.read(futex.word)?;
        match (value & FUTEX_TID_MASK) as ThreadId {
            0 => {
                call.memory.write(futex.word, &(value | call.thread as u32))?;
                Ok(0)
            }
            owner if owner == call.thread => errno(EDEADLK),
            owner if !self.threads.contains_key(&owner) => errno(ESRCH),
            _ => {
                call.memory.write(futex.word, &(value | FUTEX_WAITERS))?;
                Err(Break::Wait(Wait::FutexLock(futex.key), deadline))
            }
        }
    }

    /// Releases a priority-inheritance futex that the caller holds.
    pub(crate) fn unlock_futex(&mut self, call: Call, futex: Futex) -> CallResult {
        if call.memory.read(futex.word)? & FUTEX_TID_MASK != call.thread as u32 {
            return errno(EPERM);
        }

        let value = self.pass_futex_on(futex);
        call.memory.write(futex.word, &value)?;
        Ok(0)
    }

    /// Wakes the next owner of a priority-inheritance futex, and returns the futex's new value.
    fn pass_futex_on(&mut self, futex: Futex) -> u32 {
        let waiters = self.blocked_calls(|_, blocked| blocked.wait == Wait::FutexLock(futex.key));
        let Some(next) = waiters.first() else { return 0 };
        self.conclude(next.call, Ok(0));
        next.call.thread as u32 | FUTEX_WAITERS
    }

    /// Marks the robust mutexes of a thread that has exited, and wakes those that wait for them or
    /// for the thread.
    pub(crate) fn release_futexes(&mut self, id: ThreadId, thread: &Thread) {
        let memory = self.processes[&thread.process].host.memory();
        if let Ok(Some(list)) = memory.read_optional(thread.robust_list) {
            // The lowest bit of a link marks a priority-inheritance mutex.
            let next = |entry: &Address| memory.read(Pointer::new(entry & !1)).ok();
            let entries = std::iter::successors(Some(list.first), next)
                .take_while(|entry| entry & !1 != thread.robust_list.address)
                .take(MAX_ROBUST_FUTEXES);

            for entry in entries.chain([list.changing]).collect::<Vec<_>>() {
                let word = Pointer::new((entry & !1).wrapping_add_signed(list.futex_offset));
                let Ok(value) = memory.read::<u32>(word) else { continue };

                if value & FUTEX_TID_MASK == id as u32 {
                    let futex = self.futex(thread.process, word, false);
                    let value =
                        self.pass_futex_on(futex) | value & FUTEX_WAITERS | FUTEX_OWNER_DIED;
                    let _ = memory.write(word, &value);
                    self.wake_futex(futex, u32::MAX, 1);
                }
            }
        }

        if !thread.exit_futex.is_null() && memory.write(thread.exit_futex, &0).is_ok() {
            self.wake_futex(self.futex(thread.process, thread.exit_futex, false), u32::MAX, 1);
        }
    }
}
