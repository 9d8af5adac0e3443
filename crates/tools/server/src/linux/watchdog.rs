//! Detects a thread that runs without making system calls.
//!
//! Only one thread runs at a time, so a thread that spins until another one makes progress would
//! spin forever. The watchdog interrupts it with `SIGSTOP`, which a program cannot block. This only
//! ever ends a run, so the use of real time doesn't make completed runs nondeterministic.

use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use super::sys::{self, Pid};

/// The CPU time that a thread may use between two system calls.
pub(super) const CPU_LIMIT: Duration = Duration::from_secs(2);

const INTERVAL: Duration = Duration::from_millis(100);

/// The number of intervals after which a thread that uses no CPU time counts as stuck.
const MAX_INTERVALS: u32 = 600;

pub(super) struct Watchdog {
    /// A sequence number in the upper half and the running thread in the lower half, or 0.
    running: Arc<AtomicU64>,
    sequence: u32,
    thread: Option<(mpsc::Sender<()>, JoinHandle<()>)>,
}

impl Watchdog {
    pub(super) fn start(process: Pid) -> io::Result<Self> {
        let running = Arc::new(AtomicU64::new(0));
        let (watched, (sender, stop)) = (Arc::clone(&running), mpsc::channel());
        let thread = thread::Builder::new().spawn(move || {
            let (mut last, mut since, mut intervals) = (0, Duration::ZERO, 0);
            while stop.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
                let (current, used) = (watched.load(Relaxed), sys::cpu_time(process));
                let used = used.unwrap_or(since);
                intervals += 1;
                if current == 0 || current != last {
                    (last, since, intervals) = (current, used, 0);
                } else if used >= since + CPU_LIMIT || intervals >= MAX_INTERVALS {
                    let _ = sys::send_signal(process, current as Pid, libc::SIGSTOP);
                }
            }
        })?;
        Ok(Watchdog { running, sequence: 0, thread: Some((sender, thread)) })
    }

    /// Waits for `thread` to stop, and returns its wait status.
    pub(super) fn wait(&mut self, thread: Pid) -> io::Result<i32> {
        self.sequence = self.sequence.wrapping_add(1);
        self.running.store(u64::from(self.sequence) << 32 | thread as u64, Relaxed);
        let status = sys::wait(thread);
        self.running.store(0, Relaxed);
        status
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
