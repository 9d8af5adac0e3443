//! Async code as a system under test: an executor with one thread, whose time is the node's.
//!
//! A program that is made of tasks runs here as it is, if it takes its tasks, its time and its random
//! numbers from this module: [`spawn`], [`sleep`], [`timeout`], [`Instant::now`], [`random`]. Channels that
//! need no runtime, such as those of `tokio::sync`, work; [`channel`] is one.
//!
//! Tasks run when the node gets an input, in the order in which they were woken, until all of them wait.
//! So the same inputs give the same run. [`program`] makes a node of it.
//!
//! **Not here:** threads, and blocking calls that wait for another task.

mod channel;
pub mod program;
mod time;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;
use std::task::{Context, Poll, Wake, Waker};

use squall_system::{Nanos, Random};

pub use channel::{Receiver, Sender, channel};
pub use time::{Elapsed, Instant, Sleep, Timeout, sleep, sleep_until, timeout};

/// Polls in one turn of a node, at most: more are tasks that wake each other without end.
const POLLS_MAX: u64 = 1_000_000;

/// The tasks of one node.
pub struct Runtime(Rc<Core>);

struct Core {
    tasks: RefCell<BTreeMap<u64, Task>>,
    /// Names of tasks that can go on.
    woken: mpsc::Receiver<u64>,
    wakes: mpsc::Sender<u64>,
    sleepers: RefCell<BTreeMap<(Nanos, u64), Waker>>,
    now: Cell<Nanos>,
    names: Cell<u64>,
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
            // Nobody listens if the node has ended.
            let _ = self.wakes.send(self.task);
        }
    }
}

thread_local! {
    /// The tasks of the node that runs.
    static CURRENT: RefCell<Option<Rc<Core>>> = const { RefCell::new(None) };
}

/// The tasks of the node that runs.
fn current() -> Rc<Core> {
    CURRENT.with_borrow(Clone::clone).expect("this is no task of a kit::runtime::Runtime")
}

impl Runtime {
    /// No tasks yet, with a node's random numbers.
    #[must_use]
    pub fn new(random: Box<dyn Random>) -> Self {
        let (wakes, woken) = mpsc::channel();
        Runtime(Rc::new(Core {
            tasks: RefCell::default(),
            woken,
            wakes,
            sleepers: RefCell::default(),
            now: Cell::new(0),
            names: Cell::new(0),
            random: RefCell::new(random),
        }))
    }

    /// Runs something that uses the functions of this module, such as the first [`spawn`].
    pub fn enter<R>(&self, run: impl FnOnce() -> R) -> R {
        let _guard = EnterGuard(CURRENT.replace(Some(Rc::clone(&self.0))));
        run()
    }

    /// Runs all tasks until each of them waits. It is `now` meanwhile.
    ///
    /// # Panics
    ///
    /// If a task does, and if tasks wake each other without end.
    pub fn run(&self, now: Nanos) {
        let core = &self.0;
        core.now.set(core.now.get().max(now));
        self.enter(|| {
            core.wake_sleepers();
            for polls in 0.. {
                let Ok(name) = core.woken.try_recv() else { return };
                assert!(polls < POLLS_MAX, "tasks wake each other without end");
                core.poll(name);
            }
        });
    }

    /// When the next task wants to go on that sleeps.
    #[must_use]
    pub fn next_wake(&self) -> Option<Nanos> {
        self.0.sleepers.borrow().keys().next().map(|(at, _)| *at)
    }
}

impl Drop for Runtime {
    /// Tasks that wait hold the node that they belong to.
    fn drop(&mut self) {
        let tasks = self.0.tasks.take();
        self.enter(|| drop(tasks));
    }
}

/// Gives the place back to the node that ran before, also after a panic.
struct EnterGuard(Option<Rc<Core>>);

impl Drop for EnterGuard {
    fn drop(&mut self) {
        CURRENT.set(self.0.take());
    }
}

impl Core {
    fn name(&self) -> u64 {
        self.names.set(self.names.get() + 1);
        self.names.get()
    }

    fn wake_sleepers(&self) {
        let later = self.sleepers.borrow_mut().split_off(&(self.now.get() + 1, 0));
        let due = self.sleepers.replace(later);
        due.into_values().for_each(Waker::wake);
    }

    /// Lets a task go on. It may start others.
    fn poll(&self, name: u64) {
        let Some(mut task) = self.tasks.borrow_mut().remove(&name) else { return };
        task.wake.is_woken.store(false, Ordering::Relaxed);
        let waker = Waker::from(Arc::clone(&task.wake));
        if task.future.as_mut().poll(&mut Context::from_waker(&waker)).is_pending() {
            self.tasks.borrow_mut().insert(name, task);
        }
    }
}

/// A random number of the node.
///
/// # Panics
///
/// Outside of a task.
#[must_use]
pub fn random() -> u64 {
    current().random.borrow_mut().next_u64()
}

/// Starts a task, which goes on also if nobody waits for it.
///
/// # Panics
///
/// Outside of a task and of [`Runtime::enter`].
pub fn spawn<F: Future + 'static>(future: F) -> JoinHandle<F::Output> {
    let core = current();
    let (sender, receiver) = channel();
    let name = core.name();
    let task = async move {
        // Nobody may wait for it.
        drop(sender.send(future.await));
    };
    let wakes = core.wakes.clone();
    let wake = Arc::new(WakeTask { task: name, wakes, is_woken: AtomicBool::new(false) });
    core.tasks.borrow_mut().insert(name, Task { future: Box::pin(task), wake: Arc::clone(&wake) });
    wake.wake();
    JoinHandle { task: name, result: receiver }
}

/// Waits for a task.
pub struct JoinHandle<T> {
    task: u64,
    result: Receiver<T>,
}

impl<T> JoinHandle<T> {
    /// Ends the task where it waits.
    ///
    /// # Panics
    ///
    /// Outside of a task.
    pub fn abort(&self) {
        let task = current().tasks.borrow_mut().remove(&self.task);
        drop(task);
    }
}

/// The task was aborted.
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
mod tests;
