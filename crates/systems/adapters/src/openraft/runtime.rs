//! Implements `openraft`'s runtime trait with the simulated clock, tasks and RNG of
//! [`squall_kit::runtime`].

use std::future::Future;
use std::ops::{Add, AddAssign, Sub, SubAssign};
use std::time::Duration;

use openraft::AsyncRuntime;
use openraft::async_runtime::TokioOneShotSender;
use rand::RngCore;
use squall_kit::runtime::{self, Aborted, Elapsed, JoinHandle, Sleep, Timeout};
use tokio::sync::oneshot;

/// A single-threaded async runtime that uses simulated time.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Runtime;

/// An instant on the node's simulated clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Instant(runtime::Instant);

/// The node's seeded RNG.
pub(crate) struct Random;

impl AsyncRuntime for Runtime {
    type JoinError = Aborted;
    type JoinHandle<T: 'static> = JoinHandle<T>;
    type Sleep = Sleep;
    type Instant = Instant;
    type TimeoutError = Elapsed;
    type Timeout<R, T: Future<Output = R>> = Timeout<T>;
    type ThreadLocalRng = Random;
    // Tokio's oneshot channels work without a tokio runtime.
    type OneshotSender<T> = TokioOneShotSender<T>;
    type OneshotReceiverError = oneshot::error::RecvError;
    type OneshotReceiver<T> = oneshot::Receiver<T>;

    fn spawn<T: Future<Output: 'static> + 'static>(future: T) -> JoinHandle<T::Output> {
        runtime::spawn(future)
    }

    fn sleep(duration: Duration) -> Sleep {
        runtime::sleep(duration)
    }

    fn sleep_until(deadline: Instant) -> Sleep {
        runtime::sleep_until(deadline.0)
    }

    fn timeout<R, F: Future<Output = R>>(duration: Duration, future: F) -> Timeout<F> {
        runtime::timeout(duration, future)
    }

    fn timeout_at<R, F: Future<Output = R>>(deadline: Instant, future: F) -> Timeout<F> {
        runtime::timeout(deadline.0 - runtime::Instant::now(), future)
    }

    /// Always false, because a panic stops the whole node before any task can observe it.
    fn is_panic(_: &Aborted) -> bool {
        false
    }

    fn thread_rng() -> Random {
        Random
    }

    fn oneshot<T>() -> (TokioOneShotSender<T>, oneshot::Receiver<T>) {
        let (sender, receiver) = oneshot::channel();
        (TokioOneShotSender(sender), receiver)
    }
}

impl openraft::Instant for Instant {
    fn now() -> Self {
        Instant(runtime::Instant::now())
    }
}

impl Add<Duration> for Instant {
    type Output = Instant;

    fn add(self, duration: Duration) -> Instant {
        Instant(self.0 + duration)
    }
}

impl AddAssign<Duration> for Instant {
    fn add_assign(&mut self, duration: Duration) {
        self.0 += duration;
    }
}

impl Sub<Duration> for Instant {
    type Output = Instant;

    fn sub(self, duration: Duration) -> Instant {
        Instant(self.0 - duration)
    }
}

impl SubAssign<Duration> for Instant {
    fn sub_assign(&mut self, duration: Duration) {
        self.0 -= duration;
    }
}

impl Sub for Instant {
    type Output = Duration;

    fn sub(self, earlier: Instant) -> Duration {
        self.0 - earlier.0
    }
}

impl RngCore for Random {
    fn next_u32(&mut self) -> u32 {
        runtime::random() as u32
    }

    fn next_u64(&mut self) -> u64 {
        runtime::random()
    }

    fn fill_bytes(&mut self, bytes: &mut [u8]) {
        bytes.fill_with(|| runtime::random() as u8);
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), rand::Error> {
        self.fill_bytes(bytes);
        Ok(())
    }
}
