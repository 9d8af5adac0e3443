//! Virtual time for tasks. The clock stands still while tasks are running.

use std::fmt;
use std::future::Future;
use std::ops::{Add, AddAssign, Sub, SubAssign};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use squall_system::Nanos;

use super::{CURRENT, current};

/// A point in a node's virtual time, analogous to [`std::time::Instant`].
///
/// It can represent times before the node started, so subtracting a duration from an early instant
/// works as it does on a real machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Instant(i64);

fn nanos(duration: Duration) -> i64 {
    i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX)
}

impl Instant {
    /// Returns the current virtual time.
    ///
    /// # Panics
    ///
    /// Panics if called outside a [`Runtime`](super::Runtime).
    #[must_use]
    pub fn now() -> Self {
        Instant(i64::try_from(current().now.get()).unwrap_or(i64::MAX))
    }

    /// Returns the virtual time that has passed since this instant.
    ///
    /// # Panics
    ///
    /// Panics if called outside a [`Runtime`](super::Runtime).
    #[must_use]
    pub fn elapsed(&self) -> Duration {
        Instant::now() - *self
    }
}

impl Add<Duration> for Instant {
    type Output = Instant;

    fn add(self, duration: Duration) -> Instant {
        Instant(self.0.saturating_add(nanos(duration)))
    }
}

impl AddAssign<Duration> for Instant {
    fn add_assign(&mut self, duration: Duration) {
        *self = *self + duration;
    }
}

impl Sub<Duration> for Instant {
    type Output = Instant;

    fn sub(self, duration: Duration) -> Instant {
        Instant(self.0.saturating_sub(nanos(duration)))
    }
}

impl SubAssign<Duration> for Instant {
    fn sub_assign(&mut self, duration: Duration) {
        *self = *self - duration;
    }
}

impl Sub for Instant {
    type Output = Duration;

    fn sub(self, earlier: Instant) -> Duration {
        Duration::from_nanos(u64::try_from(self.0.saturating_sub(earlier.0)).unwrap_or(0))
    }
}

/// The future returned by [`sleep`] and [`sleep_until`].
#[derive(Debug)]
pub struct Sleep {
    until: Nanos,
    id: Option<u64>,
}

/// Waits until `duration` of virtual time has passed.
///
/// # Panics
///
/// Panics if called outside a [`Runtime`](super::Runtime).
#[must_use]
pub fn sleep(duration: Duration) -> Sleep {
    sleep_until(Instant::now() + duration)
}

/// Waits until the virtual time reaches `until`.
#[must_use]
pub fn sleep_until(until: Instant) -> Sleep {
    Sleep { until: Nanos::try_from(until.0).unwrap_or(0), id: None }
}

impl Future for Sleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let core = current();
        if core.now.get() >= self.until {
            return Poll::Ready(());
        }
        let id = *self.id.get_or_insert_with(|| core.next_id());
        core.sleepers.borrow_mut().insert((self.until, id), context.waker().clone());
        Poll::Pending
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        if let Some(id) = self.id
            && let Some(core) = CURRENT.with_borrow(Clone::clone)
        {
            core.sleepers.borrow_mut().remove(&(self.until, id));
        }
    }
}

/// The future returned by [`timeout`].
#[derive(Debug)]
pub struct Timeout<F> {
    future: Pin<Box<F>>,
    sleep: Sleep,
}

/// The error returned by [`timeout`] when the deadline passes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Elapsed;

impl fmt::Display for Elapsed {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("the deadline has elapsed")
    }
}

impl std::error::Error for Elapsed {}

/// Waits for `future` to complete, or fails with [`Elapsed`] after `duration`.
///
/// # Panics
///
/// Panics if called outside a [`Runtime`](super::Runtime).
#[must_use]
pub fn timeout<F: Future>(duration: Duration, future: F) -> Timeout<F> {
    Timeout { future: Box::pin(future), sleep: sleep(duration) }
}

impl<F: Future> Future for Timeout<F> {
    type Output = Result<F::Output, Elapsed>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        if let Poll::Ready(output) = self.future.as_mut().poll(context) {
            return Poll::Ready(Ok(output));
        }
        Pin::new(&mut self.sleep).poll(context).map(|()| Err(Elapsed))
    }
}
