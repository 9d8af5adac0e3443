//! A deterministic, single-threaded async executor that runs on a node's virtual time.
//!
//! Async code can run under the simulator if it gets its tasks, time and randomness from this
//! module: [`spawn`], [`sleep`], [`timeout`], [`Instant::now`] and [`random`]. Channels that don't
//! depend on a particular runtime also work, such as [`channel()`] and those in `tokio::sync`.
//!
//! Whenever the node receives an input, tasks are polled in the order in which they were woken
//! until all of them are pending. The same inputs therefore always produce the same execution. The
//! [`program`] module wraps an async function as a system under test.
//!
//! Threads are not supported, and neither are blocking calls that wait for another task.

mod channel;
pub mod program;
mod time;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::task::{Context, Poll, Wake, Waker};

use squall_system::{Nanos, Random};

pub use channel::{Receiver, Sender, channel};
pub use time::{Elapsed, Instant, Sleep, Timeout, sleep, sleep_until, timeout};

/// The maximum number of polls per call to [`Runtime::run`]. Reaching it indicates a livelock.
const MAX_POLLS: u64 = 1_000_000;

/// An executor that owns the tasks of one node.
pub struct Runtime(Rc<Core>);

struct Core {
    tasks: RefCell<BTreeMap<u64, Task>>,
    /// The IDs of the tasks that are ready to be polled, in wake order.
    woken: mpsc::Receiver<u64>,
    wakes: mpsc::Sender<u64>,
    sleepers: RefCell<BTreeMap<(Nanos, u64), Waker>>,
    now: Cell<Nanos>,
    last_id: Cell<u64>,
    random: RefCell<Box<dyn Random>>,
}

struct Task {
    future: Pin<Box<dyn Future<Output = ()>>>,
    wake: Arc<WakeTask>,
}

struct WakeTask {
    task: u64,
    wakes: mpsc::Sender<u64>,
    is_woken: AtomicBool,
}

impl Wake for WakeTask {
    fn wake(self: Arc<Self>) {
        if !self.is_woken.swap(true, Ordering::Relaxed) {
            // Sending fails only if the runtime has been dropped.
            let _ = self.wakes.send(self.task);
        }
    }
}

thread_local! {
    /// The runtime that is currently entered on this thread.
    static CURRENT: RefCell<Option<Rc<Core>>> = const { RefCell::new(None) };
}

fn current() -> Rc<Core> {
    CURRENT
        .with_borrow(Clone::clone)
        .expect("must be called from within a `squall_kit::runtime::Runtime`")
}

impl Runtime {
    /// Creates a runtime with no tasks. The [`random`] function draws from the given generator.
    #[must_use]
    pub fn new(random: Box<dyn Random>) -> Self {
        let (wakes, woken) = mpsc::channel();
        Runtime(Rc::new(Core {
            tasks: RefCell::default(),
            woken,
            wakes,
            sleepers: RefCell::default(),
            now: Cell::new(0),
            last_id: Cell::new(0),
            random: RefCell::new(random),
        }))
    }

    /// Calls `run` with this runtime as the current one, so that it can use [`spawn`] and the other
    /// functions in this module.
    pub fn enter<R>(&self, run: impl FnOnce() -> R) -> R {
        let _guard = EnterGuard(CURRENT.replace(Some(Rc::clone(&self.0))));
        run()
    }

    /// Advances the clock to `now` and polls tasks until all of them are pending. The clock never
    /// moves backward.
    ///
    /// # Panics
    ///
    /// Panics if a task panics, or if tasks are still waking each other after a million polls.
    pub fn run(&self, now: Nanos) {
        let core = &self.0;
        core.now.set(core.now.get().max(now));
        self.enter(|| {
            core.wake_sleepers();
            for polls in 0.. {
                let Ok(id) = core.woken.try_recv() else { return };
                assert!(polls < MAX_POLLS, "livelock: tasks keep waking each other");
                core.poll(id);
            }
        });
    }

    /// Returns the earliest deadline of any sleeping task.
    #[must_use]
    pub fn next_wake_time(&self) -> Option<Nanos> {
        self.0.sleepers.borrow().keys().next().map(|(at, _)| *at)
    }
}

impl Drop for Runtime {
    /// Drops the tasks inside the runtime's context, because their destructors may use it.
    fn drop(&mut self) {
        let tasks = self.0.tasks.take();
        self.enter(|| drop(tasks));
    }
}

/// A guard that restores the previously entered runtime, even during a panic.
struct EnterGuard(Option<Rc<Core>>);

impl Drop for EnterGuard {
    fn drop(&mut self) {
        CURRENT.set(self.0.take());
    }
}

impl Core {
    fn next_id(&self) -> u64 {
        self.last_id.set(self.last_id.get() + 1);
        self.last_id.get()
    }

    fn wake_sleepers(&self) {
        let later = self.sleepers.borrow_mut().split_off(&(self.now.get() + 1, 0));
        let due = self.sleepers.replace(later);
        due.into_values().for_each(Waker::wake);
    }

    /// Polls the task with the given ID. The task is taken out of the task map during the poll, so
    /// that it can spawn or abort other tasks.
    fn poll(&self, id: u64) {
        let Some(mut task) = self.tasks.borrow_mut().remove(&id) else { return };
        task.wake.is_woken.store(false, Ordering::Relaxed);
        let waker = Waker::from(Arc::clone(&task.wake));
        if task.future.as_mut().poll(&mut Context::from_waker(&waker)).is_pending() {
            self.tasks.borrow_mut().insert(id, task);
        }
    }
}

/// Returns the next number from the node's seeded random generator.
///
/// # Panics
///
/// Panics if called outside a [`Runtime`].
#[must_use]
pub fn random() -> u64 {
    current().random.borrow_mut().next_u64()
}

/// Spawns a task. The task keeps running even if its [`JoinHandle`] is dropped.
///
/// # Panics
///
/// Panics if called outside a [`Runtime`].
pub fn spawn<F: Future + 'static>(future: F) -> JoinHandle<F::Output> {
    let core = current();
    let (sender, receiver) = channel();
    let id = core.next_id();
    let task = async move {
        // The join handle may have been dropped.
        drop(sender.send(future.await));
    };
    let wakes = core.wakes.clone();
    let wake = Arc::new(WakeTask { task: id, wakes, is_woken: AtomicBool::new(false) });
    core.tasks.borrow_mut().insert(id, Task { future: Box::pin(task), wake: Arc::clone(&wake) });
    wake.wake();
    JoinHandle { task: id, result: receiver }
}

/// A future that resolves to the output of a spawned task.
pub struct JoinHandle<T> {
    task: u64,
    result: Receiver<T>,
}

impl<T> JoinHandle<T> {
    /// Cancels the task by dropping it at its current await point.
    ///
    /// # Panics
    ///
    /// Panics if called outside a [`Runtime`].
    pub fn abort(&self) {
        let task = current().tasks.borrow_mut().remove(&self.task);
        drop(task);
    }
}

/// The error returned by a [`JoinHandle`] whose task was aborted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Aborted;

impl fmt::Display for Aborted {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("the task was aborted")
    }
}

impl std::error::Error for Aborted {}

impl<T> Future for JoinHandle<T> {
    type Output = Result<T, Aborted>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        self.result.poll_next(context).map(|result| result.ok_or(Aborted))
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::rc::Rc;
    use std::time::Duration;

    use super::*;

    struct Fixed;

    impl Random for Fixed {
        fn next_u64(&mut self) -> u64 {
            4
        }
    }

    const MILLISECOND: Nanos = 1_000_000;

    fn milliseconds(count: u64) -> Duration {
        Duration::from_millis(count)
    }

    /// A shared log of messages, each prefixed with the time in milliseconds.
    #[derive(Clone, Default)]
    struct TaskLog(Rc<RefCell<Vec<String>>>);

    impl TaskLog {
        fn record(&self, message: &str) {
            let at = current().now.get() / MILLISECOND;
            self.0.borrow_mut().push(format!("{at} {message}"));
        }

        fn take(&self) -> Vec<String> {
            self.0.take()
        }
    }

    #[test]
    fn tasks_run_in_wake_order() {
        let (runtime, log) = (Runtime::new(Box::new(Fixed)), TaskLog::default());
        runtime.enter(|| {
            for (message, pause) in [("late", 20), ("soon", 10), ("also soon", 10), ("at once", 0)]
            {
                let log = log.clone();
                spawn(async move {
                    sleep(milliseconds(pause)).await;
                    log.record(message);
                });
            }
        });
        runtime.run(0);
        assert_eq!(log.take(), ["0 at once"]);
        assert_eq!(runtime.next_wake_time(), Some(10 * MILLISECOND));
        runtime.run(10 * MILLISECOND);
        assert_eq!(log.take(), ["10 soon", "10 also soon"]);
        runtime.run(25 * MILLISECOND);
        assert_eq!(log.take(), ["25 late"]);
        assert_eq!(runtime.next_wake_time(), None);
    }

    #[test]
    fn channel_closes_when_last_sender_is_dropped() {
        let (runtime, log) = (Runtime::new(Box::new(Fixed)), TaskLog::default());
        let (sender, mut receiver) = channel();
        let task_log = log.clone();
        runtime.enter(|| {
            spawn(async move {
                while let Some(message) = receiver.next().await {
                    task_log.record(message);
                }
                task_log.record("end");
            });
            let other = sender.clone();
            spawn(async move {
                sleep(milliseconds(5)).await;
                assert_eq!(other.send("second"), Ok(()));
            });
        });
        assert_eq!(sender.send("first"), Ok(()));
        drop(sender);
        runtime.run(0);
        assert_eq!(log.take(), ["0 first"]);
        runtime.run(5 * MILLISECOND);
        assert_eq!(log.take(), ["5 second", "5 end"]);
    }

    #[test]
    fn timeout_and_abort_cancel_futures() {
        let (runtime, log) = (Runtime::new(Box::new(Fixed)), TaskLog::default());
        let task_log = log.clone();
        runtime.enter(|| {
            spawn(async move {
                let slow = spawn(async {
                    sleep(milliseconds(50)).await;
                    random()
                });
                task_log.record(&format!(
                    "{:?}",
                    timeout(milliseconds(10), sleep(milliseconds(20))).await
                ));
                task_log.record(&format!("{:?}", timeout(milliseconds(100), slow).await));
                let never = spawn(sleep(milliseconds(50)));
                never.abort();
                task_log.record(&format!("{:?}", never.await));
            });
        });
        for at in [0, 10, 20, 50] {
            runtime.run(at * MILLISECOND);
        }
        assert_eq!(log.take(), ["10 Err(Elapsed)", "50 Ok(Ok(4))", "50 Err(Aborted)"]);
        assert_eq!(runtime.next_wake_time(), None, "aborting a task must cancel its timer");
    }

    #[test]
    fn instant_can_precede_node_start() {
        let runtime = Runtime::new(Box::new(Fixed));
        runtime.enter(|| {
            let start = Instant::now();
            let earlier = start - milliseconds(150);
            assert!(earlier < start);
            assert_eq!([start - earlier, earlier - start], [milliseconds(150), Duration::ZERO]);
        });
    }

    #[test]
    #[should_panic(expected = "tasks keep waking each other")]
    fn livelocked_tasks_panic() {
        let runtime = Runtime::new(Box::new(Fixed));
        runtime.enter(|| {
            spawn(std::future::poll_fn(|context| {
                context.waker().wake_by_ref();
                Poll::<()>::Pending
            }));
        });
        runtime.run(0);
    }
}
