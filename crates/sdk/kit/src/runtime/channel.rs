//! An unbounded multi-producer, single-consumer channel for tasks on one thread.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

struct Queue<T> {
    values: VecDeque<T>,
    senders: usize,
    is_closed: bool,
    waiter: Option<Waker>,
}

/// The sending half of a [`channel()`].
pub struct Sender<T>(Rc<RefCell<Queue<T>>>);

/// The receiving half of a [`channel()`].
pub struct Receiver<T>(Rc<RefCell<Queue<T>>>);

/// Creates an unbounded multi-producer, single-consumer channel.
#[must_use]
pub fn channel<T>() -> (Sender<T>, Receiver<T>) {
    let queue = Queue { values: VecDeque::new(), senders: 1, is_closed: false, waiter: None };
    let queue = Rc::new(RefCell::new(queue));
    (Sender(Rc::clone(&queue)), Receiver(queue))
}

impl<T> Sender<T> {
    /// Sends a value without blocking.
    ///
    /// # Errors
    ///
    /// Returns the value if the receiver has been dropped.
    pub fn send(&self, value: T) -> Result<(), T> {
        let mut queue = self.0.borrow_mut();
        if queue.is_closed {
            return Err(value);
        }
        queue.values.push_back(value);
        if let Some(waker) = queue.waiter.take() {
            waker.wake();
        }
        Ok(())
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        self.0.borrow_mut().senders += 1;
        Sender(Rc::clone(&self.0))
    }
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        let mut queue = self.0.borrow_mut();
        queue.senders -= 1;
        if queue.senders == 0
            && let Some(waker) = queue.waiter.take()
        {
            waker.wake();
        }
    }
}

impl<T> Receiver<T> {
    /// Waits for the next value. Returns `None` once the channel is empty and all senders have been
    /// dropped.
    pub async fn next(&mut self) -> Option<T> {
        poll_fn(|context| self.poll_next(context)).await
    }

    /// Returns the next value, or `None` if the channel is currently empty.
    pub fn try_next(&mut self) -> Option<T> {
        self.0.borrow_mut().values.pop_front()
    }

    pub(super) fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<T>> {
        let mut queue = self.0.borrow_mut();
        match queue.values.pop_front() {
            Some(value) => Poll::Ready(Some(value)),
            None if queue.senders == 0 => Poll::Ready(None),
            None => {
                queue.waiter = Some(context.waker().clone());
                Poll::Pending
            }
        }
    }
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        let values = {
            let mut queue = self.0.borrow_mut();
            queue.is_closed = true;
            std::mem::take(&mut queue.values)
        };
        drop(values);
    }
}
