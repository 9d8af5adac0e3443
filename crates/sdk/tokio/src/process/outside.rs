//! Waiting for a lock that a thread outside the simulation may be holding.
//!
//! A lock doesn't say who holds it. If the holder is a simulated thread, the wait has to end, so that
//! this thread can run. But real time proves nothing, because on a loaded host another test's thread
//! can wait for a processor for any length of time.
//!
//! The wait is therefore counted in rounds. A round ends once every other thread of the process has
//! been asleep, or has computed for the length of the round. The holder thus gets its time at any
//! load, and so does a thread that the holder is waiting for.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The length of a round on an idle host.
const ROUND: Duration = Duration::from_millis(50);

/// The unit of the CPU times in `/proc`.
const TICK: Duration = Duration::from_millis(10);

/// Calls `attempt` with a timeout until it succeeds, or until the other threads have had `limit` to
/// release the lock. Returns whether it has succeeded.
pub(super) fn wait(limit: Duration, mut attempt: impl FnMut(Duration) -> bool) -> bool {
    // Put off the measurement, which allocates: this may be one of the allocator's locks.
    if attempt(limit) {
        return true;
    }

    let round = ROUND.min(limit);
    for _ in 0..limit.as_millis() / round.as_millis() {
        let mut pending = awake_threads();
        while !pending.is_empty() {
            if attempt(TICK) {
                return true;
            }
            pending.retain(|(thread, start)| {
                cpu_time_if_awake(thread).is_some_and(|now| now < *start + round)
            });
        }

        // Give the sleeping threads their time too.
        if attempt(round) {
            return true;
        }
    }
    false
}

/// Returns the directory in `/proc` and the CPU time of each other thread that isn't asleep.
fn awake_threads() -> Vec<(PathBuf, Duration)> {
    let current = fs::read_link("/proc/thread-self").unwrap_or_default();
    let entries = fs::read_dir("/proc/self/task").into_iter().flatten().flatten();
    let others = entries.filter(|entry| !current.ends_with(entry.file_name()));
    others.filter_map(|entry| Some((entry.path(), cpu_time_if_awake(&entry.path())?))).collect()
}

/// Returns the CPU time of a thread that runs, or that waits for a processor or the host's disk.
fn cpu_time_if_awake(thread: &Path) -> Option<Duration> {
    /// The position of `utime` among the fields that follow the state. `stime` is next.
    const USER_TIME: usize = 10;

    let stat = fs::read_to_string(thread.join("stat")).ok()?;
    let mut fields = stat.rsplit_once(") ")?.1.split(' ');
    if !matches!(fields.next()?, "R" | "D") {
        return None;
    }

    let user_ticks: u32 = fields.nth(USER_TIME)?.parse().ok()?;
    let system_ticks: u32 = fields.next()?.parse().ok()?;
    Some(TICK * user_ticks + TICK * system_ticks)
}
