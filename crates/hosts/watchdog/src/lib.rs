//! Measures how long a program has been stuck, regardless of the host's load.
//!
//! On a busy host, a correct program can wait for a processor for any length of time, so wall-clock
//! time proves nothing. Two kinds of time do: the CPU time that the program uses, and the time in
//! which all of its threads sleep. Linux reveals both in `/proc`.
//!
//! On Linux, the crate also has `Pin`, which keeps a simulation and its programs on one processor.

// The meter runs outside the simulation, so it may use files and the real clock.
#![allow(clippy::disallowed_types, clippy::disallowed_methods)]

#[cfg(target_os = "linux")]
mod affinity;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

#[cfg(target_os = "linux")]
pub use affinity::Pin;

/// The unit of the CPU times in `/proc`, which is the same on all common architectures.
const TICK: Duration = Duration::from_millis(10);

/// The time between two samples.
const INTERVAL: Duration = Duration::from_millis(50);

/// The most time that one sample accounts for. After a longer gap, the meter was itself delayed or
/// suspended, and doesn't know what the program did.
const MAX_GAP: Duration = Duration::from_millis(200);

/// The result of [`HangMeter::check`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The program is within the limit.
    Possible,
    /// The program has computed or been blocked for longer than the limit.
    Hung,
    /// The limit has passed in wall-clock time, and the host doesn't reveal why. That proves nothing
    /// about the program.
    TimedOut,
}

/// Adds up the time for which a process and its descendants compute or are blocked.
#[derive(Debug)]
pub struct HangMeter {
    process: u32,
    sampled_at: Instant,
    /// The CPU time of each thread at the latest sample, by its directory in `/proc`.
    cpu_times: BTreeMap<PathBuf, Duration>,
    total: Duration,
}

/// The state of a thread.
struct Thread {
    directory: PathBuf,
    /// Whether the thread sleeps until another one, a timer or an input wakes it. Otherwise, it waits
    /// for a processor or the host's disk, or has been suspended.
    is_asleep: bool,
    cpu_time: Duration,
}

impl HangMeter {
    /// Starts to measure a process. The calling thread is never part of the measurement.
    #[must_use]
    pub fn new(process: u32) -> Self {
        let sampled_at = Instant::now();
        HangMeter { process, sampled_at, cpu_times: BTreeMap::new(), total: Duration::ZERO }
    }

    /// Takes a sample if one is due, and compares the total with `limit`. Call this at least ten times
    /// per second.
    pub fn check(&mut self, limit: Duration) -> Progress {
        let gap = self.sampled_at.elapsed();
        if gap < INTERVAL {
            return Progress::Possible;
        }
        self.sampled_at = Instant::now();

        let threads = threads_of(self.process);
        let mut used = Duration::ZERO;
        for Thread { directory, cpu_time, .. } in &threads {
            let before = self.cpu_times.insert(directory.clone(), *cpu_time);
            used += cpu_time.saturating_sub(before.unwrap_or(*cpu_time));
        }

        // Threads that compute in parallel don't make the call any longer.
        let is_blocked = threads.iter().all(|thread| thread.is_asleep);
        self.total += if is_blocked { gap.min(MAX_GAP) } else { used.min(gap) };

        match self.total > limit {
            false => Progress::Possible,
            true if threads.is_empty() => Progress::TimedOut,
            true => Progress::Hung,
        }
    }
}

/// Returns the threads of a process and of its descendants, other than the calling thread.
fn threads_of(process: u32) -> Vec<Thread> {
    let current_thread = fs::canonicalize("/proc/thread-self").unwrap_or_default();
    let mut threads = Vec::new();
    let mut processes = vec![process.to_string()];

    while let Some(process) = processes.pop() {
        let Ok(entries) = fs::read_dir(format!("/proc/{process}/task")) else { continue };
        for directory in
            entries.flatten().map(|entry| entry.path()).filter(|path| *path != current_thread)
        {
            let children = fs::read_to_string(directory.join("children")).unwrap_or_default();
            processes.extend(children.split_whitespace().map(str::to_owned));
            threads.extend(read_thread(&directory));
        }
    }
    threads
}

/// Parses a thread's `stat` file, as described in proc_pid_stat(5).
fn read_thread(directory: &Path) -> Option<Thread> {
    /// The position of `utime` among the fields that follow the state. `stime` is next.
    const USER_TIME: usize = 10;

    let stat = fs::read_to_string(directory.join("stat")).ok()?;
    let mut fields = stat.rsplit_once(") ")?.1.split(' ');
    let state = fields.next()?;
    let user_ticks: u32 = fields.nth(USER_TIME)?.parse().ok()?;
    let system_ticks: u32 = fields.next()?.parse().ok()?;

    Some(Thread {
        directory: directory.to_owned(),
        // A server's threads are in a tracing stop (`t`) while they wait in the simulation.
        is_asleep: !matches!(state, "R" | "D" | "T"),
        cpu_time: TICK * (user_ticks + system_ticks),
    })
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::process::Command;

    use super::*;

    /// Returns the state of a script after as many samples as it takes to hang, but at most `samples`.
    fn progress(script: &str, samples: usize) -> Progress {
        let mut child = Command::new("sh").args(["-c", script]).spawn().unwrap();
        let mut meter = HangMeter::new(child.id());
        let mut results = (0..samples).map(|_| {
            std::thread::sleep(INTERVAL);
            meter.check(Duration::from_millis(150))
        });
        let result = results.find(|result| *result != Progress::Possible);

        child.kill().unwrap();
        child.wait().unwrap();
        result.unwrap_or(Progress::Possible)
    }

    #[test]
    fn program_that_computes_or_sleeps_hangs_but_not_one_that_gets_no_processor() {
        assert_eq!(progress("while :; do :; done", 1000), Progress::Hung);
        assert_eq!(progress("exec sleep 100", 1000), Progress::Hung);
        assert_eq!(progress("kill -STOP $$", 10), Progress::Possible);
    }
}
