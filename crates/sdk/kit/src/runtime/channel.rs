//! A channel between tasks.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

struct Queue<T> {
    values: VecDeque<T>,
    senders: usize,
    is_closed: bool,
    waits: Option<Waker>,
}

/// The end of a channel that values go into. It never waits.
pub struct Sender<T>(Rc<RefCell<Queue<T>>>);

/// The end of a channel that values come out of.
pub struct Receiver<T>(Rc<RefCell<Queue<T>>>);

/// A channel for any number of values.
#[must_use]
pub fn channel<T>() -> (Sender<T>, Receiver<T>) {
    let queue = Queue { values: VecDeque::new(), senders: 1, is_closed: false, waits: None };
    let queue = Rc::new(RefCell::new(queue));
    (Sender(Rc::clone(&queue)), Receiver(queue))
}

impl<T> Sender<T> {
    /// Sends a value.
    ///
    /// # Errors
    ///
    /// The value, if the receiver is gone.
    pub fn send(&self, value: T) -> Result<(), T> {
        let mut queue = self.0.borrow_mut();
        if queue.is_closed {
            return Err(value);
        }
        queue.values.push_back(value);
        if let Some(waker) = queue.waits.take() {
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
            && let Some(waker) = queue.waits.take()
        {
            waker.wake();
        }
    }
}

impl<T> Receiver<T> {
    /// The next value; `None` if there is none and all senders are gone.
    pub async fn next(&mut self) -> Option<T> {
        poll_fn(|context| self.poll_next(context)).await
    }

    /// The next value, if it is there.
    pub fn try_next(&mut self) -> Option<T> {
        self.0.borrow_mut().values.pop_front()
    }

    pub(super) fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<T>> {
        let mut queue = self.0.borrow_mut();
        match queue.values.pop_front() {
            Some(value) => Poll::Ready(Some(value)),
            None if queue.senders == 0 => Poll::Ready(None),
            None => {
                queue.waits = Some(context.waker().clone());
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
