//! Spins: loops in which a thread waits for something without blocking.
//!
//! Computation takes almost no virtual time, so a thread that spins for one virtual second would run
//! for minutes. Each [`Sign`] of spinning therefore adds to its thread's [`Streak`], until the thread
//! blocks or moves data. A long streak earns naps, which double up to [`MAX_NAP`]. Linux may deschedule
//! a busy thread for as long, so a correct program tolerates them.
//!
//! Naps would also make a livelock cheap and silent. The longest ones are therefore booked to the
//! function that spins, because a goroutine can move between threads. The owner learns of a long
//! [`Spin`], and one that exceeds [`MAX_SPIN_CALLS`] stops the machine.
//!
//! A thread that goes to sleep has left its loop, so its spin is over. For example, a thread may poll
//! for 30 ms, sleep for 70 ms, and repeat that forever. The owner still learns of the wasted time.

use std::collections::BTreeMap;

use squall_system::Nanos;
use squall_system::options::{MICROSECOND, MILLISECOND, SECOND};

use super::objects::process::ThreadId;
use super::{Break, CallResult, Kernel, Wait};
use crate::program::Exit;
use crate::ptrace::code::Code;

const MIN_NAP: Nanos = 50 * MICROSECOND;
const MAX_NAP: Nanos = 5 * MILLISECOND;

/// The weight of the signs before a thread's first nap, and between two naps.
const FIRST_NAP_WEIGHT: u64 = 16_384;
const NAP_WEIGHT: u64 = 256;

/// The total length of the naps from which a spin is reported.
const LONG_SPIN: Nanos = SECOND / 2;

/// A spin has ended once it has had no nap for this time, or once its naps are less than this
/// fraction of its age. Brief spins that recur are thus not one long spin.
const MAX_GAP: Nanos = 500 * MILLISECOND;
const MAX_AGE_RATIO: u64 = 16;

/// The number of calls after which a spin counts as endless.
const MAX_SPIN_CALLS: u64 = 300_000;

/// The number of instructions that are watched to find the place of a loop.
const LOOP_STEPS: usize = 30_000;

/// The number of times that a loop in generated code is interrupted before the run ends. Each one
/// takes about a second of real time.
const MAX_INTERRUPTIONS: u32 = 4;

/// A stop at which a thread has neither blocked nor moved data. The value is its weight.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Sign {
    /// Any other call, or a reading of the time stamp counter.
    Call = 1,
    /// A call that asks whether something has happened.
    Poll = 16,
    /// A pass through a loop that is known to spin.
    Pass = 32,
    Yield = 256,
    /// A thousand readings of the clock without a call.
    ClockReads = 4096,
}

/// The signs that a thread has shown since it last blocked or moved data.
#[derive(Default)]
pub(crate) struct Streak {
    /// The number and the weight of the signs since the latest nap.
    calls: u64,
    weight: u64,
    /// The length of the latest nap, or 0 before the first.
    nap: Nanos,
    /// The number of times that the watchdog has found the thread in a loop in generated code.
    interruptions: u32,
    /// The function that spins, once the naps have reached their full length.
    function: Option<String>,
    /// The function of the latest earlier streak, unless the thread has slept since.
    earlier_function: Option<String>,
}

/// A spin of one or more threads in one function.
#[derive(Clone, Debug)]
pub struct Spin {
    /// The name of the function or, if that is unknown, of its file or thread.
    pub function: String,
    /// The monotonic time at which the spin counts as ended, unless it continues.
    pub ends_at: Nanos,
    /// Whether it has lasted for half a second.
    pub is_long: bool,
}

/// The recent naps in one function.
pub(super) struct Naps {
    since: Nanos,
    latest: Nanos,
    napped: Nanos,
    /// The number of calls since a thread last went to sleep from this spin.
    calls: u64,
    /// Whether the thread has gone to sleep since the latest nap.
    has_slept: bool,
}

impl Naps {
    fn ends_at(&self) -> Nanos {
        (self.latest + MAX_GAP).min(self.since + MAX_AGE_RATIO * self.napped)
    }
}

impl Kernel {
    /// Returns the spins that are in progress.
    pub fn spins(&self) -> Vec<Spin> {
        let current =
            self.spins.iter().filter(|(_, naps)| !naps.has_slept && self.now() < naps.ends_at());
        let spins = current.map(|(function, naps)| Spin {
            function: function.clone(),
            ends_at: naps.ends_at(),
            is_long: naps.napped >= LONG_SPIN,
        });
        spins.collect()
    }

    /// Adds a sign to a thread's streak, and makes it nap if that is due.
    pub(super) fn count_sign(&mut self, id: ThreadId, sign: Sign) -> Result<(), Exit> {
        let now = self.now();
        let Some(thread) = self.threads.get_mut(&id) else { return Ok(()) };
        let streak = &mut thread.streak;
        streak.calls += 1;
        streak.weight += sign as u64;

        let is_spinning = streak.nap > 0 || sign == Sign::Pass;
        if streak.weight < if is_spinning { NAP_WEIGHT } else { FIRST_NAP_WEIGHT } {
            return Ok(());
        }

        let calls = std::mem::take(&mut streak.calls);
        streak.weight = 0;
        streak.nap = (2 * streak.nap).clamp(MIN_NAP, MAX_NAP);
        thread.naps_until = Some(now + streak.nap);
        if streak.nap == MAX_NAP { self.book_nap(id, calls) } else { Ok(()) }
    }

    /// Makes a thread nap in an endless loop that can't have a breakpoint, because its code was
    /// generated at run time. Returns `None` if that can't be done deterministically, or if several
    /// naps haven't helped.
    ///
    /// Lock-free code needs this. For example, the consumer of one of Netty's queues spins while a
    /// producer has claimed a slot, but was preempted before it could fill it.
    pub(super) fn interrupt_loop(&mut self, id: ThreadId) -> Option<()> {
        let now = self.now();
        let thread = self.threads.get_mut(&id)?;
        if thread.streak.interruptions == MAX_INTERRUPTIONS {
            return None;
        }

        thread.tracee.step_to_start_of_loop(self.processes[&thread.process].host.memory())?;
        thread.streak.interruptions += 1;
        thread.naps_until = Some(now + MAX_NAP);
        Some(())
    }

    /// Ends the streak of a thread whose call has blocked or moved data, and its spin if it sleeps.
    pub(super) fn end_streak(&mut self, id: ThreadId, result: &CallResult) {
        let Some(thread) = self.threads.get_mut(&id) else { return };
        let ended = std::mem::take(&mut thread.streak);
        thread.streak.earlier_function = ended.function.or(ended.earlier_function);

        // A thread may wait for a lock or the disk in the middle of a loop, or while its goroutine
        // keeps spinning on another thread. Those waits have no timeout.
        let is_sleep =
            matches!(result, Err(Break::Wait(Wait::Io { .. }, _) | Break::Wait(_, Some(_))));
        if is_sleep
            && let Some(function) = thread.streak.earlier_function.take()
            && let Some(spin) = self.spins.get_mut(&function)
        {
            spin.has_slept = true;
            spin.calls = 0;
        }
    }

    /// Adds a nap of the full length, and the `calls` before it, to the spin of a thread's function.
    fn book_nap(&mut self, id: ThreadId, calls: u64) -> Result<(), Exit> {
        let known = self.threads[&id].streak.function.clone();
        let function = known.unwrap_or_else(|| self.name_function(id));
        let thread = self.threads.get_mut(&id).expect("the thread naps");
        thread.streak.function = Some(function.clone());

        // A fault that holds up the disk or another thread may be what the thread is waiting for.
        let is_held_up = !self.is_disk_idle() || self.has_stalled_thread();

        let now = self.now();
        self.spins.retain(|_, spin| now < spin.ends_at());
        let new = Naps { since: now, latest: now, napped: 0, calls: 0, has_slept: false };
        let spin = self.spins.entry(function.clone()).or_insert(new);
        spin.latest = now;
        spin.has_slept = false;
        spin.napped += MAX_NAP;
        if !is_held_up {
            spin.calls += calls;
        }

        if spin.napped == LONG_SPIN {
            self.observer.borrow_mut().thread_spins(&function);
        }
        if spin.calls < MAX_SPIN_CALLS || self.observer.borrow().may_spin_forever(&function) {
            return Ok(());
        }
        Err(Exit::Endless(self.describe_loop(id, format_args!("makes futile calls"))))
    }

    /// Names the function of the application that a stopped thread is in, or else the thread.
    pub(super) fn name_function(&self, id: ThreadId) -> String {
        let thread = &self.threads[&id];
        let memory = self.processes[&thread.process].host.memory();
        let function = Code::of(memory).name_caller(memory, &thread.tracee.registers());
        function.unwrap_or_else(|| thread.name.clone())
    }

    /// Steps through a loop without calls, and returns the name of a place that it keeps passing.
    ///
    /// The watchdog interrupts a loop anywhere, but the result must not depend on that. It is the
    /// lowest address that repeats in the application's outermost frame. Inner functions are often
    /// shared, and a breakpoint there would slow down all of their callers.
    pub(super) fn find_loop(&mut self, id: ThreadId) -> Option<String> {
        let thread = self.threads.get_mut(&id)?;
        let code = Code::of(self.processes[&thread.process].host.memory());

        let mut visits = BTreeMap::<_, u64>::new();
        for _ in 0..LOOP_STEPS {
            if !thread.tracee.step().ok()? {
                return None;
            }
            let registers = thread.tracee.registers();
            *visits.entry((registers.rip, registers.rsp)).or_default() += 1;
        }

        visits.retain(|(address, _), count| *count > 2 && code.original(*address).is_some());
        let (address, _) = visits.into_keys().max_by_key(|(address, stack)| {
            (code.is_application(*address), *stack, std::cmp::Reverse(*address))
        })?;
        let module = code.module_at(address)?;
        Some(module.image.loop_name(module.to_image(address)))
    }
}
