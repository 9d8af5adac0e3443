//! A shared value on which tasks can wait for a condition.
//!
//! A node's state changes many times per log entry, but rarely in a way that a task waits for. A `watch`
//! channel would wake every waiting task each time, so the writer evaluates their conditions instead.

#![allow(clippy::disallowed_types, reason = "only one of a node's threads runs at a time")]

use std::sync::{Mutex, MutexGuard, PoisonError};

use tokio::sync::oneshot;

/// A value, and the tasks that wait for it to satisfy a condition.
pub(crate) struct Watched<T>(Mutex<Inner<T>>);

struct Inner<T> {
    value: T,
    waiters: Vec<Waiter<T>>,
}

struct Waiter<T> {
    condition: Box<dyn Fn(&T) -> bool + Send>,
    /// Dropping this sender wakes the task.
    wake: oneshot::Sender<()>,
}

impl<T> Watched<T> {
    pub(crate) fn new(value: T) -> Self {
        Watched(Mutex::new(Inner { value, waiters: Vec::new() }))
    }

    fn lock(&self) -> MutexGuard<'_, Inner<T>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn read<R>(&self, read: impl FnOnce(&T) -> R) -> R {
        read(&self.lock().value)
    }

    /// Changes the value, and wakes the tasks whose conditions now hold.
    pub(crate) fn update<R>(&self, change: impl FnOnce(&mut T) -> R) -> R {
        let Inner { value, waiters } = &mut *self.lock();
        let result = change(value);
        waiters.retain(|waiter| !waiter.wake.is_closed() && !(waiter.condition)(value));
        result
    }

    /// Waits until the value satisfies `condition`.
    pub(crate) async fn wait_until(&self, condition: impl Fn(&T) -> bool + Copy + Send + 'static) {
        // The value may change again before this task runs.
        while !self.read(condition) {
            let (wake, woken) = oneshot::channel();
            self.lock().waiters.push(Waiter { condition: Box::new(condition), wake });
            let _ = woken.await;
        }
    }
}
