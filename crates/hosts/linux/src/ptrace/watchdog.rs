//! Tells a long computation from a thread that will never make another system call.
//!
//! Only one thread runs at a time, so a thread that spins until another one makes progress would
//! spin forever. Once a thread has run for a while, the watchdog interrupts it regularly with
//! `SIGSTOP`, which the program can neither block nor observe. If its registers and the process's
//! memory are ever the same as at an earlier interruption, it is provably in an endless loop.
//! Otherwise, it may continue up to [`CPU_LIMIT`].
//!
//! Real time decides where the thread is interrupted, so nothing may depend on that place. Either
//! the run ends, or the kernel first steps the thread to a fixed place in its loop.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use super::clock::SHARED_ADDRESS;
use super::memory::{MEMORY_BYTES, Memory, Region};
use super::page_table::PageTable;
use super::sys::{self, PAGE_BYTES, Pid, Registers};

/// The CPU time that a thread may use between two system calls.
pub(crate) const CPU_LIMIT: Duration = Duration::from_secs(30);

/// How often the watchdog looks at the running thread.
const INTERVAL: Duration = Duration::from_millis(100);

/// How often it interrupts a thread that has run for a whole [`INTERVAL`].
const SAMPLING_INTERVAL: Duration = Duration::from_millis(5);

/// The CPU time after which a thread has certainly run, even if its registers haven't changed. A
/// busy host can charge it several milliseconds for a page fault or for the interruption itself.
const MIN_PROGRESS: Duration = Duration::from_millis(250);

/// The number of consecutive faults from which on they are compared.
const MIN_FAULTS: u64 = 1024;

/// The reason why a thread must not continue.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Runaway {
    #[error("is in an endless loop without system calls")]
    Spinning,
    /// The handler for this signal returns to the fault without having changed anything.
    #[error(
        "is in an endless loop: its handler for signal {0} returns to the instruction that has \
         failed"
    )]
    Faulting(i32),
    #[error("ran for {} s without making a system call", CPU_LIMIT.as_secs())]
    TooLong,
    #[error("made its process use more than the machine's {} GiB of memory", MEMORY_BYTES >> 30)]
    TooLarge,
}

/// The running thread, packed into one word. The host's IDs have at most 22 bits.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Running(u64);

impl Running {
    const NONE: Running = Running(0);
    const ID_BITS: u32 = 22;

    fn new(sequence: u64, process: Pid, thread: Pid) -> Self {
        Running((sequence << Self::ID_BITS | process as u64) << Self::ID_BITS | thread as u64)
    }

    fn thread(self) -> Pid {
        (self.0 % (1 << Self::ID_BITS)) as Pid
    }

    fn process(self) -> Pid {
        Running(self.0 >> Self::ID_BITS).thread()
    }
}

/// The state that the watchdog shares with its thread.
#[derive(Default)]
struct Observed {
    /// The value of a [`Running`].
    running: AtomicU64,
    /// The CPU time that the machine's processes have been seen to use, in milliseconds.
    cpu_milliseconds: AtomicU64,
    /// Whether the watchdog has woken up since the machine's memory was last measured.
    is_measurement_due: AtomicBool,
}

pub(crate) struct Watchdog {
    observed: Arc<Observed>,
    /// The number of times that a thread has been watched.
    sequence: u64,
    faults: Faults,
    thread: Option<(mpsc::Sender<()>, JoinHandle<()>)>,
}

/// The latest series of faults with no other stop between them.
#[derive(Default)]
struct Faults {
    count: u64,
    /// The watchdog's sequence number at the last fault.
    sequence: u64,
    /// The hashes of the registers and the memory at one of the faults.
    sample: Option<(u64, u64)>,
}

impl Watchdog {
    pub(crate) fn start() -> io::Result<Self> {
        let observed = Arc::new(Observed::default());
        let watched = Arc::clone(&observed);
        let (sender, stop) = mpsc::channel();
        let thread = thread::Builder::new().spawn(move || interrupt_runaways(&watched, &stop))?;
        Ok(Watchdog {
            observed,
            sequence: 0,
            faults: Faults::default(),
            thread: Some((sender, thread)),
        })
    }

    /// Estimates the real CPU time that the machine's processes have used.
    pub(crate) fn cpu_time(&self) -> Duration {
        Duration::from_millis(self.observed.cpu_milliseconds.load(Relaxed))
    }

    /// Returns `true` once in each period of real time after which memory should be measured.
    pub(crate) fn take_measurement_request(&self) -> bool {
        let is_due = &self.observed.is_measurement_due;
        is_due.load(Relaxed) && is_due.swap(false, Relaxed)
    }

    /// Watches a thread until the returned value is dropped.
    pub(crate) fn watch(&mut self, process: Pid, thread: Pid) -> Watch<'_> {
        self.sequence += 1;
        self.observed.running.store(Running::new(self.sequence, process, thread).0, Relaxed);
        Watch { watchdog: self, process, thread, samples: None }
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        if let Some((sender, thread)) = self.thread.take() {
            drop(sender);
            let _ = thread.join();
        }
    }
}

fn interrupt_runaways(observed: &Observed, stop: &Receiver<()>) {
    let mut previous = Running::NONE;
    let mut interval = INTERVAL;
    let mut used = BTreeMap::new();
    while stop.recv_timeout(interval) == Err(RecvTimeoutError::Timeout) {
        observed.is_measurement_due.store(true, Relaxed);

        let current = Running(observed.running.load(Relaxed));
        if current != Running::NONE
            && let Some(total) = sys::cpu_time(current.process())
        {
            // The host reports a process's total, so add only the time since its last sample.
            let known = used.insert(current.process(), total).unwrap_or_default();
            let new = total.as_millis().saturating_sub(known.as_millis());
            observed.cpu_milliseconds.fetch_add(new as u64, Relaxed);
        }

        // The value includes a sequence number, so it repeats only if the thread has not stopped
        // for the kernel since the last look. A process over the memory limit is stopped at once.
        let is_suspect =
            current != Running::NONE && (current == previous || is_too_large(current.process()));
        if is_suspect {
            let _ = sys::send_signal(current.process(), current.thread(), libc::SIGSTOP);
        }

        interval = if is_suspect { SAMPLING_INTERVAL } else { INTERVAL };
        previous = current;
    }
}

fn is_too_large(process: Pid) -> bool {
    use_more_than(&[process], MEMORY_BYTES)
}

/// Returns whether `processes` together use more than `limit` bytes. A page that several of them
/// share counts once, and the pages of the host's files don't count, so the result is the same in
/// every run.
pub(crate) fn use_more_than(processes: &[Pid], limit: u64) -> bool {
    may_use_more_than(processes, limit)
        && processes.iter().copied().map(proportional_bytes).sum::<u64>() > limit
}

/// Like [`use_more_than`], with a much cheaper measure that is an upper bound.
pub(crate) fn may_use_more_than(processes: &[Pid], limit: u64) -> bool {
    processes.iter().copied().map(resident_bytes).sum::<u64>() > limit
}

fn resident_bytes(process: Pid) -> u64 {
    let sizes = std::fs::read_to_string(format!("/proc/{process}/statm")).unwrap_or_default();
    let pages = sizes.split(' ').nth(1).and_then(|pages| pages.parse::<u64>().ok());
    pages.unwrap_or(0) * PAGE_BYTES as u64
}

/// Returns the anonymous and the shared memory, with each page divided among the processes that map
/// it.
fn proportional_bytes(process: Pid) -> u64 {
    let sizes =
        std::fs::read_to_string(format!("/proc/{process}/smaps_rollup")).unwrap_or_default();
    let kibibytes = |key: &str| {
        let size = sizes.lines().find_map(|line| line.strip_prefix(key)?.strip_suffix("kB"));
        size.and_then(|size| size.trim().parse::<u64>().ok()).unwrap_or(0)
    };
    (kibibytes("Pss_Anon:") + kibibytes("Pss_Shmem:")) << 10
}

/// One stretch of a thread's execution between two system calls.
pub(crate) struct Watch<'a> {
    watchdog: &'a mut Watchdog,
    process: Pid,
    thread: Pid,
    samples: Option<Samples>,
}

struct Samples {
    /// The process's CPU time at the first interruption.
    start: Duration,
    /// The CPU time before which interruptions are ignored.
    next: Duration,
    /// The hash of the registers and the CPU time at the last interruption that counted.
    previous: Option<(u64, Duration)>,
    /// The hashes of the registers that the thread has had. Those that it has had repeatedly have
    /// the hash of the memory at that moment.
    states: BTreeMap<u64, Option<u64>>,
}

impl Samples {
    fn new(start: Duration) -> Self {
        Samples { start, next: start, previous: None, states: BTreeMap::new() }
    }

    /// Records the hash of the registers at an interruption. Returns whether the thread has run since
    /// an earlier one and has come back to the same registers and memory.
    fn repeats(
        &mut self,
        used: Duration,
        registers: u64,
        hash_memory: impl FnOnce() -> Option<u64>,
    ) -> bool {
        let has_run =
            self.previous.is_none_or(|(hash, at)| hash != registers || used >= at + MIN_PROGRESS);
        if used < self.next || !has_run {
            return false;
        }
        self.previous = Some((registers, used));

        let Some(earlier) = self.states.get(&registers).copied() else {
            self.states.insert(registers, None);
            return false;
        };

        let Some(memory) = hash_memory() else { return false };
        if self.states.values().flatten().any(|other| *other != memory) {
            // The thread makes progress in memory. Hashing that is slow, so back off.
            self.states.clear();
            self.next = used + used.saturating_sub(self.start);
        }
        self.states.insert(registers, Some(memory));
        earlier == Some(memory)
    }
}

impl Watch<'_> {
    /// Decides whether the thread, which the watchdog has interrupted, may continue.
    pub(crate) fn examine(&mut self, registers: &Registers) -> Option<Runaway> {
        if is_too_large(self.process) {
            return Some(Runaway::TooLarge);
        }

        let used = sys::cpu_time(self.process)?;
        let samples = self.samples.get_or_insert_with(|| Samples::new(used));
        if used.saturating_sub(samples.start) >= CPU_LIMIT {
            return Some(Runaway::TooLong);
        }

        let registers = hash_registers(self.thread, registers);
        let memory = || hash_memory(Memory(self.process)).ok();
        samples.repeats(used, registers, memory).then_some(Runaway::Spinning)
    }

    /// Records a fault. Returns whether the thread has been in exactly this state at an earlier one.
    pub(crate) fn is_fault_endless(&mut self, registers: &Registers) -> bool {
        let Watchdog { faults, sequence, .. } = &mut *self.watchdog;
        if faults.sequence + 1 != *sequence {
            *faults = Faults::default();
        }
        faults.sequence = *sequence;
        faults.count += 1;

        // Hashing is slow, so only ever rarer pairs of consecutive faults are compared.
        let earlier = faults.sample.take();
        if earlier.is_none() && (faults.count < MIN_FAULTS || !faults.count.is_power_of_two()) {
            return false;
        }

        let Ok(state) = hash_state(Memory(self.process), self.thread, registers) else {
            return false;
        };
        if earlier.is_none() {
            faults.sample = Some(state);
        }
        earlier == Some(state)
    }
}

impl Drop for Watch<'_> {
    fn drop(&mut self) {
        self.watchdog.observed.running.store(Running::NONE.0, Relaxed);
    }
}

/// Returns the hashes of a stopped thread's registers and of its process's memory.
pub(super) fn hash_state(
    memory: Memory,
    thread: Pid,
    registers: &Registers,
) -> io::Result<(u64, u64)> {
    Ok((hash_registers(thread, registers), hash_memory(memory)?))
}

/// Returns the instruction pointer, followed by the general-purpose registers.
pub(super) fn general_registers(registers: &Registers) -> [u64; 17] {
    let Registers { rip, rax, rbx, rcx, rdx, rsi, rdi, rbp, rsp, .. } = *registers;
    let Registers { r8, r9, r10, r11, r12, r13, r14, r15, .. } = *registers;
    [rip, rax, rbx, rcx, rdx, rsi, rdi, rbp, rsp, r8, r9, r10, r11, r12, r13, r14, r15]
}

fn hash_registers(thread: Pid, registers: &Registers) -> u64 {
    let mut hasher = DefaultHasher::new();
    (general_registers(registers), registers.eflags).hash(&mut hasher);
    sys::vector_registers(thread).ok().hash(&mut hasher);
    hasher.finish()
}

/// Hashes the writable pages that a process has touched, apart from the clock.
fn hash_memory(memory: Memory) -> io::Result<u64> {
    /// The number of bytes of a region whose entries are read from the page table at a time.
    const SCANNED_BYTES: u64 = 256 << 20;

    let table = PageTable::open(memory)?;
    let mut hasher = DefaultHasher::new();

    let is_own = |region: &Region| region.start != SHARED_ADDRESS;
    let regions = memory.regions().into_iter().filter(is_own);
    for region in regions.filter(|region| region.permissions.contains('w')) {
        for start in (region.start..region.end).step_by(SCANNED_BYTES as usize) {
            for offset in table.used_pages(start, SCANNED_BYTES.min(region.end - start))? {
                let page = start + offset;
                let contents = memory.read_bytes(page, PAGE_BYTES as u64).unwrap_or_default();
                (page, crc32fast::hash(&contents)).hash(&mut hasher);
            }
        }
    }
    Ok(hasher.finish())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether interruptions that are 5 ms of CPU time apart prove an endless loop. Each has
    /// the hashes of the registers and of the memory.
    fn is_endless(states: impl IntoIterator<Item = (u64, u64)>) -> bool {
        let mut samples = Samples::new(Duration::ZERO);
        (0..).zip(states).any(|(index, (registers, memory))| {
            samples.repeats(index * SAMPLING_INTERVAL, registers, || Some(memory))
        })
    }

    #[test]
    fn thread_that_the_host_delays_is_not_spinning() {
        assert!(!is_endless([(1, 7); 40]));
        assert!(is_endless([(1, 7); 200]));
    }

    #[test]
    fn loop_is_endless_only_if_memory_repeats() {
        assert!(is_endless((0..6).map(|step| (step % 2, 7))));
        assert!(!is_endless((0..1000).map(|step| (step % 2, step))));
    }

    #[test]
    fn memory_of_several_processes_adds_up() {
        const LIMIT: u64 = 64 << 30;
        let touched = std::hint::black_box(vec![1_u8; 1 << 20]);
        let pid = std::process::id() as Pid;
        assert!(!use_more_than(&[pid], LIMIT));
        assert!(use_more_than(&[pid], touched.len() as u64));
        // Other tests change the size of this process, but not by this factor.
        assert!(use_more_than(&[pid; 64], 2 * resident_bytes(pid)));
    }
}
