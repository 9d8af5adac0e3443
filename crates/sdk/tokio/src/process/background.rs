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
//! A worker often waits briefly for more jobs before it flushes a batch. Such a wait is part of the
//! work, so the first short wait after a wakeup doesn't count as being asleep.
//!
//! The state is process-wide, because engines share their thread pools between instances.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ffi::c_long;
use std::path::Path;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use squall_system::panics;

use super::sys::{self, Errno, Futex, NewThread};
use crate::Node;
use crate::node::Exit;

/// A thread whose timeout is deferred checks at this interval whether the turn has ended. It gives
/// up after [`MAX_DEFERRALS`] checks, in case the turn is waiting for it.
const DEFERRAL: Duration = Duration::from_millis(10);
const MAX_DEFERRALS: u32 = 500;

const POLL_INTERVAL: Duration = Duration::from_micros(20);

/// The longest wait after a wakeup that counts as work.
const MAX_BATCHING_DELAY: Duration = Duration::from_millis(10);

/// How long a thread may take to exit after its start routine returns. It is then assumed to have
/// exited, because the kernel may have reused its ID.
const MAX_EXIT_TIME: Duration = Duration::from_secs(1);

/// The kernel thread IDs of the background threads, each with the time at which it began to exit.
static THREADS: Mutex<BTreeMap<c_long, Option<Instant>>> = Mutex::new(BTreeMap::new());
/// The number of threads that are busy although a scan of [`THREADS`] wouldn't show it, because they
/// are still starting or are waiting out a batching delay.
static BUSY: AtomicUsize = AtomicUsize::new(0);
/// A counter that is incremented by every event that may have woken a background thread.
static ACTIVITY: AtomicU64 = AtomicU64::new(0);
/// The value of [`ACTIVITY`] when all background threads were last observed to be asleep.
static SETTLED: AtomicU64 = AtomicU64::new(0);
/// Whether a [`Turn`] is in progress, and is not blocked in real time.
static DEFERS_TIMEOUTS: AtomicBool = AtomicBool::new(false);
/// The futex on which background threads sleep. [`interrupt_sleeps`] increments it.
static INTERRUPTS: AtomicU32 = AtomicU32::new(0);
/// The address of the node that was last passed to [`interrupt_sleeps`].
static INTERRUPTED_NODE: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static IS_BACKGROUND: Cell<bool> = const { Cell::new(false) };
    /// Whether the thread has been started or woken since its last timeout.
    static WAS_WOKEN: Cell<bool> = const { Cell::new(true) };
    /// The node that started this thread, directly or through another background thread.
    static OWNER: RefCell<Option<Node>> = const { RefCell::new(None) };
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

/// Stops deferring timeouts, then sleeps long enough for every thread with a deferred timeout to
/// notice.
pub(super) fn run_periodic_work() {
    allow_timeouts();
    std::thread::sleep(2 * DEFERRAL);
}

/// Calls `block`, which waits on `futex` for up to `timeout` and returns `true` if it timed out.
///
/// The timeout may then be deferred until the current [`Turn`] ends. Returns `true` if the thread
/// was woken during that extra wait.
pub(super) fn wait(futex: Futex, timeout: Option<Duration>, block: impl FnOnce() -> bool) -> bool {
    let is_batching = WAS_WOKEN.get() && timeout.is_some_and(|time| time <= MAX_BATCHING_DELAY);
    BUSY.fetch_add(is_batching.into(), SeqCst);
    // The thread may have woken another one through a lock inside glibc, which isn't intercepted.
    // Record the activity before sleeping, so that a concurrent `settle` checks all threads again.
    note_activity();
    let timed_out = block();
    BUSY.fetch_sub(is_batching.into(), SeqCst);
    let is_woken_late = timed_out && !is_batching && defer_timeout(futex);
    WAS_WOKEN.set(!timed_out || is_woken_late);
    note_activity();
    is_woken_late
}

/// Puts the calling background thread to sleep. The sleep ends early if [`interrupt_sleeps`] is
/// called for the node that started the thread.
pub(super) fn sleep(duration: Duration) {
    let start = Instant::now();
    let owner = OWNER.try_with(|owner| owner.borrow().as_ref().map(Node::address)).ok().flatten();
    loop {
        let futex = Futex::of(&INTERRUPTS, INTERRUPTS.load(SeqCst));
        let remaining = Some(duration.saturating_sub(start.elapsed()));
        wait(futex, remaining, || !futex.wait(remaining));
        if start.elapsed() >= duration || owner == Some(INTERRUPTED_NODE.load(SeqCst)) {
            return;
        }
    }
}

/// Ends the sleeps of the threads that `node` started. Other threads wake up too, but go back to
/// sleep.
///
/// An engine's maintenance thread often checks a stop flag between sleeps. It keeps the engine open
/// until it sees the flag, so the restarted node would fail to open the same directory.
pub(super) fn interrupt_sleeps(node: &Node) {
    INTERRUPTED_NODE.store(node.address(), SeqCst);
    Futex::of(&INTERRUPTS, INTERRUPTS.fetch_add(1, SeqCst)).wake(i32::MAX);
    note_activity();
}

/// Extends a background thread's wait, which has timed out, to the end of the current turn. Returns
/// `true` if the thread is woken in the meantime.
fn defer_timeout(futex: Futex) -> bool {
    let may_expire = || {
        // A turn that begins after the second check sees the activity, and waits for this thread.
        !DEFERS_TIMEOUTS.load(SeqCst) && {
            note_activity();
            !DEFERS_TIMEOUTS.load(SeqCst)
        }
    };
    (0..MAX_DEFERRALS).take_while(|_| !may_expire()).any(|_| futex.wait(Some(DEFERRAL)))
}

/// Starts a background thread. A panic on the thread fails the run if the thread ends while `owner`
/// is still running. If `owner` is `None`, the calling thread's owner is used.
pub(super) fn spawn(thread: &NewThread, owner: Option<Node>) -> Result<(), Errno> {
    let owner = owner.or_else(|| OWNER.try_with(|owner| owner.borrow().clone()).ok()?);
    let main = move |routine: &mut dyn FnMut()| {
        let _registration = Registration::new();
        OWNER.set(owner);
        let _ = panics::catch_panic(|| {
            routine();
            if let Some((owner, panic)) = OWNER.take().zip(panics::take_first_panic()) {
                owner.exit(Exit::Panic(panic));
            }
        });
    };
    BUSY.fetch_add(1, SeqCst);
    note_activity();
    thread.create_wrapped(main).inspect_err(|_| {
        BUSY.fetch_sub(1, SeqCst);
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
        let is_busy = BUSY.load(SeqCst) > 0;
        let threads = threads().clone();
        if !is_busy && threads.into_iter().all(|(id, exiting)| is_asleep(id, exiting)) {
            // If there was activity during the scan, the next iteration repeats it.
            SETTLED.store(activity, SeqCst);
        } else {
            std::thread::sleep(POLL_INTERVAL);
        }
    }
    false
}

/// Waits for the kernel thread behind a finished simulated thread to exit.
///
/// glibc runs destructors registered with `pthread_key_create` during thread exit, outside the
/// simulation. LMDB's destructor writes to the database's memory map, so it must not race with
/// closing the database.
pub(super) fn wait_for_exit(id: c_long) {
    let (start, task) = (Instant::now(), format!("/proc/self/task/{id}"));
    while Path::new(&task).exists() && start.elapsed() < MAX_EXIT_TIME {
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Returns whether a thread is neither runnable (`R`) nor waiting for the disk (`D`).
///
/// Returns `false` for a thread that is exiting or has exited, and unregisters it in the latter
/// case. Its exit may have woken a thread that was joining it, so the caller must check all threads
/// again.
fn is_asleep(id: c_long, exiting_since: Option<Instant>) -> bool {
    let status = std::fs::read(format!("/proc/self/task/{id}/stat")).unwrap_or_default();
    if status.is_empty() || exiting_since.is_some_and(|since| since.elapsed() > MAX_EXIT_TIME) {
        threads().retain(|other, exiting| *other != id || *exiting != exiting_since);
        return false;
    }
    // The state follows the thread's name, which is in parentheses.
    let after_name = status.rsplit(|&byte| byte == b')').next().unwrap_or_default();
    exiting_since.is_none() && !matches!(after_name.get(1), Some(b'R' | b'D'))
}

fn threads() -> MutexGuard<'static, BTreeMap<c_long, Option<Instant>>> {
    THREADS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A guard that registers the calling thread as a background thread.
struct Registration(c_long);

impl Registration {
    fn new() -> Registration {
        let id = sys::thread_id();
        threads().insert(id, None);
        IS_BACKGROUND.set(true);
        note_activity();
        BUSY.fetch_sub(1, SeqCst);
        Registration(id)
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        threads().insert(self.0, Some(Instant::now()));
    }
}
