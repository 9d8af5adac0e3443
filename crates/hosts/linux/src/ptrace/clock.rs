//! The clocks of a machine.
//!
//! Programs read the time far more often than they make system calls, so a ptrace stop for each
//! read would dominate the cost of a run. Instead, the time is kept in a page that all processes
//! share with Squall, and the vDSO's functions are redirected to code that reads this page.
//!
//! Each read advances the clock slightly, so that a loop that waits for the clock terminates. The
//! clock can therefore be ahead of the node's simulated time, by an amount that the scheduler
//! limits.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::atomic::Ordering::Relaxed;

use squall_system::options::{MILLISECOND, SECOND};
use squall_system::{Nanos, NodeId};

use super::sys::{self, PAGE_BYTES, SharedPage};

/// The address of the shared pages in every process: the clock, the code, and a buffer for the
/// arguments of calls that the host runs.
pub(crate) const SHARED_ADDRESS: u64 = 0x6f00_0000;
pub(crate) const CODE_ADDRESS: u64 = SHARED_ADDRESS + PAGE_BYTES as u64;
pub(crate) const TIME_OF_DAY_ADDRESS: u64 = CODE_ADDRESS + 0x80;
pub(crate) const SECONDS_ADDRESS: u64 = CODE_ADDRESS + 0x100;
pub(crate) const BUFFER_ADDRESS: u64 = CODE_ADDRESS + PAGE_BYTES as u64;
pub(crate) const BUFFER_BYTES: u64 = 1 << 20;
pub(crate) const SHARED_BYTES: u64 = BUFFER_ADDRESS - SHARED_ADDRESS + BUFFER_BYTES;

/// An address in the shared pages that is followed by half a page of zeros.
pub(crate) const ZEROS_ADDRESS: u64 = SHARED_ADDRESS + PAGE_BYTES as u64 / 2;

/// The value of the monotonic clock when a run starts. Some programs subtract from it.
const UPTIME: Nanos = 1000 * SECOND;

/// The difference between the uptimes of two consecutive nodes. Monotonic clocks of real machines
/// are unrelated, and programs rely on that when they use one to seed their random timeouts.
const UPTIME_PER_NODE: Nanos = 137_731 * MILLISECOND;

/// The number of reads after which a read makes a system call, so that other threads can run.
const READS_PER_CALL: u64 = 1000;

// The indexes of the words in the first page.
const MONOTONIC: usize = 0;
const WALL_OFFSET: usize = 1;
const READS_LEFT: usize = 2;

/// The machine code of `clock_gettime(edi: clock, rsi: *timespec)`. It makes a system call for
/// the clocks that measure CPU time, and for unusual ones.
const CODE: &[&[u8]] = &[
    &[0x83, 0xff, 0x07, 0x77, 0x3b], //        cmp edi, CLOCK_BOOTTIME; ja slow
    &[0x8d, 0x47, 0xfe],             //        lea eax, [rdi - CLOCK_PROCESS_CPUTIME_ID]
    &[0x83, 0xf8, 0x01, 0x76, 0x33], //        cmp eax, 1; jbe slow
    &[0xb9, 0x00, 0x00, 0x00, 0x6f], //        mov ecx, SHARED_ADDRESS
    &[0x48, 0xff, 0x49, 0x10],       //        dec qword [rcx + READS_LEFT]
    &[0x78, 0x28],                   //        js slow
    &[0x48, 0x83, 0x01, 0x32],       //        add qword [rcx + MONOTONIC], 50
    &[0x48, 0x8b, 0x01],             //        mov rax, [rcx + MONOTONIC]
    &[0x85, 0xff, 0x74, 0x05],       //        test edi, edi; jz wall
    &[0x83, 0xff, 0x05, 0x75, 0x04], //        cmp edi, CLOCK_REALTIME_COARSE; jne split
    &[0x48, 0x03, 0x41, 0x08],       // wall:  add rax, [rcx + WALL_OFFSET]
    &[0x31, 0xd2],                   // split: xor edx, edx
    &[0xb9, 0x00, 0xca, 0x9a, 0x3b], //        mov ecx, 1000000000
    &[0x48, 0xf7, 0xf1],             //        div rcx
    &[0x48, 0x89, 0x06],             //        mov [rsi], rax
    &[0x48, 0x89, 0x56, 0x08],       //        mov [rsi + 8], rdx
    &[0x31, 0xc0, 0xc3],             //        xor eax, eax; ret
    &[0xb8, 0xe4, 0x00, 0x00, 0x00], // slow:  mov eax, SYS_clock_gettime
    &[0x0f, 0x05, 0xc3],             //        syscall; ret
];

/// The machine code of `gettimeofday(rdi: *timeval, rsi: *timezone)`.
const TIME_OF_DAY_CODE: &[&[u8]] = &[
    &[0x48, 0x85, 0xff, 0x74, 0x3c], //        test rdi, rdi; jz slow
    &[0xb9, 0x00, 0x00, 0x00, 0x6f], //        mov ecx, SHARED_ADDRESS
    &[0x48, 0xff, 0x49, 0x10],       //        dec qword [rcx + READS_LEFT]
    &[0x78, 0x31],                   //        js slow
    &[0x48, 0x83, 0x01, 0x32],       //        add qword [rcx + MONOTONIC], 50
    &[0x48, 0x8b, 0x01],             //        mov rax, [rcx + MONOTONIC]
    &[0x48, 0x03, 0x41, 0x08],       //        add rax, [rcx + WALL_OFFSET]
    &[0xb9, 0xe8, 0x03, 0x00, 0x00], //        mov ecx, 1000
    &[0x31, 0xd2, 0x48, 0xf7, 0xf1], //        xor edx, edx; div rcx
    &[0xb9, 0x40, 0x42, 0x0f, 0x00], //        mov ecx, 1000000
    &[0x31, 0xd2, 0x48, 0xf7, 0xf1], //        xor edx, edx; div rcx
    &[0x48, 0x89, 0x07],             //        mov [rdi], rax
    &[0x48, 0x89, 0x57, 0x08],       //        mov [rdi + 8], rdx
    &[0x31, 0xc0],                   //        xor eax, eax
    &[0x48, 0x85, 0xf6, 0x74, 0x03], //        test rsi, rsi; jz done
    &[0x48, 0x89, 0x06],             //        mov [rsi], rax
    &[0xc3],                         // done:  ret
    &[0xb8, 0x60, 0x00, 0x00, 0x00], // slow:  mov eax, SYS_gettimeofday
    &[0x0f, 0x05, 0xc3],             //        syscall; ret
];

/// The machine code of `time(rdi: *time_t)`.
const SECONDS_CODE: &[&[u8]] = &[
    &[0xb9, 0x00, 0x00, 0x00, 0x6f], //        mov ecx, SHARED_ADDRESS
    &[0x48, 0xff, 0x49, 0x10],       //        dec qword [rcx + READS_LEFT]
    &[0x78, 0x1e],                   //        js slow
    &[0x48, 0x83, 0x01, 0x32],       //        add qword [rcx + MONOTONIC], 50
    &[0x48, 0x8b, 0x01],             //        mov rax, [rcx + MONOTONIC]
    &[0x48, 0x03, 0x41, 0x08],       //        add rax, [rcx + WALL_OFFSET]
    &[0xb9, 0x00, 0xca, 0x9a, 0x3b], //        mov ecx, 1000000000
    &[0x31, 0xd2, 0x48, 0xf7, 0xf1], //        xor edx, edx; div rcx
    &[0x48, 0x85, 0xff, 0x74, 0x03], //        test rdi, rdi; jz done
    &[0x48, 0x89, 0x07],             //        mov [rdi], rax
    &[0xc3],                         // done:  ret
    &[0xb8, 0xc9, 0x00, 0x00, 0x00], // slow:  mov eax, SYS_time
    &[0x0f, 0x05, 0xc3],             //        syscall; ret
];

/// Returns the monotonic time at the virtual time `now`, on a node whose clock has no faults.
#[must_use]
pub fn monotonic(node: NodeId, now: Nanos) -> Nanos {
    UPTIME + node * UPTIME_PER_NODE + now
}

/// Returns whether the clock with this `CLOCK_*` ID shows the time of day, and can therefore jump.
pub(crate) fn is_wall_clock(id: i32) -> bool {
    matches!(id, libc::CLOCK_REALTIME | libc::CLOCK_REALTIME_COARSE | libc::CLOCK_TAI)
}

/// The monotonic clock and the wall clock of one machine. Only the wall clock jumps.
pub struct Clock {
    file: File,
    page: SharedPage,
    node: NodeId,
    /// The node's simulated time, on the monotonic clock's scale.
    simulated: Nanos,
    /// The wall-clock time at the local time 0, which every jump changes.
    epoch: Nanos,
}

impl Clock {
    pub(crate) fn new(node: NodeId, epoch: Nanos, now: Nanos) -> io::Result<Self> {
        let file = sys::memory_file()?;
        file.set_len(SHARED_BYTES)?;
        file.write_all_at(&CODE.concat(), CODE_ADDRESS - SHARED_ADDRESS)?;
        file.write_all_at(&TIME_OF_DAY_CODE.concat(), TIME_OF_DAY_ADDRESS - SHARED_ADDRESS)?;
        file.write_all_at(&SECONDS_CODE.concat(), SECONDS_ADDRESS - SHARED_ADDRESS)?;

        let mut clock = Clock { page: SharedPage::map(&file)?, file, node, simulated: 0, epoch };
        clock.set_epoch(epoch);
        clock.synchronize(now);
        Ok(clock)
    }

    /// Starts over at the local time 0. Running processes keep reading the old clock.
    ///
    /// # Errors
    ///
    /// Returns an error if the host can't provide the shared memory.
    pub fn reset(&mut self) -> io::Result<()> {
        *self = Clock::new(self.node, self.epoch, 0)?;
        Ok(())
    }

    /// Returns the file that each process must map at [`SHARED_ADDRESS`].
    pub(crate) fn file(&self) -> &File {
        &self.file
    }

    /// Catches up with the node's local time, `now`, which never jumps.
    pub fn synchronize(&mut self, now: Nanos) {
        self.simulated = monotonic(self.node, now);
        self.page.word(MONOTONIC).fetch_max(self.simulated, Relaxed);
    }

    /// Makes `epoch` the wall-clock time at the local time 0. Returns the size of that jump.
    pub(crate) fn set_epoch(&mut self, epoch: Nanos) -> i64 {
        self.page.word(WALL_OFFSET).store(epoch.wrapping_sub(monotonic(self.node, 0)), Relaxed);

        let previous = std::mem::replace(&mut self.epoch, epoch);
        epoch.wrapping_sub(previous).cast_signed()
    }

    /// Lets `work` nanoseconds of CPU time pass.
    pub fn advance(&self, work: Nanos) {
        self.page.word(MONOTONIC).fetch_add(work, Relaxed);
        self.page.word(READS_LEFT).store(READS_PER_CALL, Relaxed);
    }

    /// Returns whether the running thread has read the clock so often that it had to make a call.
    pub(crate) fn is_overread(&self) -> bool {
        self.page.word(READS_LEFT).load(Relaxed).cast_signed() < 0
    }

    /// Returns the monotonic time.
    pub(crate) fn now(&self) -> Nanos {
        self.page.word(MONOTONIC).load(Relaxed)
    }

    /// Returns the time on the clock with the given `CLOCK_*` ID.
    pub(crate) fn read(&self, id: i32) -> Nanos {
        let offset = if is_wall_clock(id) { self.page.word(WALL_OFFSET).load(Relaxed) } else { 0 };
        self.now().wrapping_add(offset)
    }

    /// Returns how much simulated time must pass until the monotonic time is `deadline`.
    pub fn until(&self, deadline: Nanos) -> Nanos {
        deadline.saturating_sub(self.simulated)
    }
}
