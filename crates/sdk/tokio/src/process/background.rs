//! The background threads of real storage engines, which run outside the simulation.
//!
//! A task may hand work to such a thread and await the result. If the simulation went on in the
//! meantime, the result would arrive at an arbitrary virtual time. The scheduler therefore lets the
//! background threads *settle* whenever one may have been woken: it waits in real time until all of
//! them are asleep again, so that their work appears to take no time.
//!
//! That is only reliable if the threads are asleep to begin with. A worker that is awake for another
//! reason can take a job without being woken, and then races with the task that polls for the
//! result. A [`Turn`] rules out the two usual reasons: an expired timeout, and another test that
//! uses the same thread pool.
//!
//! The state is process-wide, because engines share their thread pools between instances.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::ffi::c_long;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use super::sys::{self, Errno, Futex, NewThread};

/// A thread whose timeout is deferred checks at this interval whether the turn has ended. It gives
/// up after [`MAX_DEFERRALS`] checks, in case the turn is waiting for it.
const DEFERRAL: Duration = Duration::from_millis(10);
const MAX_DEFERRALS: u32 = 500;

/// The kernel thread IDs of the running background threads.
static THREADS: Mutex<BTreeSet<c_long>> = Mutex::new(BTreeSet::new());
/// The number of threads that have been created, but are not in [`THREADS`] yet.
static STARTING: AtomicUsize = AtomicUsize::new(0);
/// A counter that is incremented by every event that may have woken a background thread.
static ACTIVITY: AtomicU64 = AtomicU64::new(0);
/// The value of [`ACTIVITY`] when all background threads were last observed to be asleep.
static SETTLED: AtomicU64 = AtomicU64::new(0);
/// Whether a [`Turn`] is in progress, and is not blocked in real time.
static DEFERS_TIMEOUTS: AtomicBool = AtomicBool::new(false);

thread_local! {
    static IS_BACKGROUND: Cell<bool> = const { Cell::new(false) };
}

/// Returns whether the calling thread is a background thread.
pub(super) fn is_current() -> bool {
    IS_BACKGROUND.get()
}

pub(super) fn note_activity() {
    ACTIVITY.fetch_add(1, SeqCst);
}

/// Exclusive use of the background threads. Their timeouts are deferred until it is dropped.
pub(super) struct Turn {
    _lock: MutexGuard<'static, ()>,
}

impl Turn {
    /// Waits for the turns of other simulations to end. The caller must then [`settle`] the threads.
    pub(super) fn begin() -> Turn {
        static LOCK: Mutex<()> = Mutex::new(());
        Turn { _lock: LOCK.lock().unwrap_or_else(PoisonError::into_inner) }
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        allow_timeouts();
    }
}

/// Lets timeouts expire until the next call to [`settle`]. A node calls this before it blocks in
/// real time, because it may be waiting for periodic work.
pub(super) fn allow_timeouts() {
    DEFERS_TIMEOUTS.store(false, SeqCst);
}

/// Extends a background thread's wait, which has timed out, to the end of the current turn. Returns
/// `true` if the thread is woken in the meantime.
pub(super) fn defer_timeout(futex: Futex) -> bool {
    let may_expire = || {
        // A turn that begins after the second check sees the activity, and waits for this thread.
        !DEFERS_TIMEOUTS.load(SeqCst) && {
            note_activity();
            !DEFERS_TIMEOUTS.load(SeqCst)
        }
    };
    (0..MAX_DEFERRALS).take_while(|_| !may_expire()).any(|_| futex.wait(Some(DEFERRAL)))
}

pub(super) fn spawn(thread: &NewThread) -> Result<(), Errno> {
    STARTING.fetch_add(1, SeqCst);
    note_activity();
    thread.create_guarded(Registration::new).inspect_err(|_| {
        STARTING.fetch_sub(1, SeqCst);
    })
}

/// Waits until all background threads are asleep. Returns `false` if the wait times out.
pub(super) fn settle(timeout: Duration) -> bool {
    DEFERS_TIMEOUTS.store(true, SeqCst);
    let start = Instant::now();
    while start.elapsed() < timeout {
        let activity = ACTIVITY.load(SeqCst);
        if activity == SETTLED.load(SeqCst) {
            return true;
        }
        let is_starting = STARTING.load(SeqCst) > 0;
        let ids = threads().clone();
        if !is_starting && ids.into_iter().all(is_asleep) {
            // If there was activity during the scan, the next iteration repeats it.
            SETTLED.store(activity, SeqCst);
        } else {
            std::thread::sleep(Duration::from_micros(20));
        }
    }
    false
}

/// Returns whether a thread is neither runnable (`R`) nor waiting for the disk (`D`).
fn is_asleep(id: c_long) -> bool {
    let status = std::fs::read(format!("/proc/self/task/{id}/stat")).unwrap_or_default();
    // The state follows the thread's name, which is in parentheses.
    let after_name = status.rsplit(|&byte| byte == b')').next().unwrap_or_default();
    !matches!(after_name.get(1), Some(b'R' | b'D'))
}

fn threads() -> MutexGuard<'static, BTreeSet<c_long>> {
    THREADS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A guard that registers the calling thread as a background thread.
struct Registration(c_long);

impl Registration {
    fn new() -> Registration {
        let id = sys::thread_id();
        threads().insert(id);
        IS_BACKGROUND.set(true);
        note_activity();
        STARTING.fetch_sub(1, SeqCst);
        Registration(id)
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        threads().remove(&self.0);
    }
}
