//! The queue of inputs that a node has not handled yet.
//!
//! After a pause, the backlog can arrive *gradually*, as it does from real sockets: one input at a
//! time, in order for each sender but interleaved at random, with a turn in between. The checks rely
//! on a node handling messages in the order of their receive events, so those are recorded only once
//! the order is known.

use std::collections::{BTreeMap, VecDeque};

use squall_environment::RngStream;
use squall_history::OpId;
use squall_system::{Input, Timer};

use crate::erased::Message;
use crate::world::{Arrival, Receipt, World};

/// An input in a node's mailbox.
pub(super) struct QueuedInput {
    pub(super) input: Input<Message>,
    /// The sequence number of the event that caused the input.
    pub(super) cause: u64,
    /// The receive event of a message, if it is yet to be recorded.
    receipt: Option<Box<Receipt>>,
}

/// The inputs that wait while a node is blocked or paused.
#[derive(Default)]
pub(super) struct Mailbox {
    inputs: VecDeque<QueuedInput>,
    /// The number of inputs that are yet to be delivered one at a time.
    backlog: usize,
    /// Whether messages are queued without a receive event, because their order may change.
    defers_receipts: bool,
}

/// The inputs that [`Mailbox::postpone`] has kept out of a batch.
pub(super) struct Postponed(VecDeque<QueuedInput>);

impl Mailbox {
    pub(super) fn len(&self) -> usize {
        self.inputs.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.inputs.is_empty()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &QueuedInput> {
        self.inputs.iter()
    }

    #[inline(always)]
    pub(super) fn post(&mut self, input: Input<Message>, cause: u64) {
        self.inputs.push_back(QueuedInput { input, cause, receipt: None });
    }

    /// Queues an input ahead of all others.
    pub(super) fn post_first(&mut self, input: Input<Message>, cause: u64) {
        self.inputs.push_front(QueuedInput { input, cause, receipt: None });
    }

    /// Queues a peer message whose receive event has not been recorded.
    pub(super) fn post_deferred(&mut self, arrival: Arrival) {
        let receipt = Some(Box::new(arrival.receipt()));
        let input = Input::Message { from: arrival.message.from, message: arrival.body };
        self.inputs.push_back(QueuedInput { input, cause: arrival.cause, receipt });
    }

    #[inline]
    pub(super) fn pop(&mut self) -> Option<QueuedInput> {
        self.inputs.pop_front()
    }

    /// Removes the firings of a `timer` that the node has cancelled or replaced.
    pub(super) fn withdraw(&mut self, timer: Timer) {
        self.inputs.retain(|queued| !matches!(queued.input, Input::Timer(fired) if fired == timer));
        self.backlog = self.backlog.min(self.inputs.len());
    }

    pub(super) fn clear(&mut self) {
        self.inputs.clear();
        self.backlog = 0;
        self.defers_receipts = false;
    }

    /// Defers the receive events of arriving messages until [`Mailbox::record_receipts`].
    pub(super) fn defer_receipts(&mut self) {
        self.defers_receipts = true;
    }

    pub(super) fn defers_receipts(&self) -> bool {
        self.defers_receipts
    }

    /// Records the deferred receive events, in the order of the queue, and stops deferring them.
    #[inline]
    pub(super) fn record_receipts(&mut self, world: &mut World<'_>) {
        if !std::mem::take(&mut self.defers_receipts) {
            return;
        }

        for queued in &mut self.inputs {
            if let Some(receipt) = queued.receipt.take() {
                queued.cause = world.receive(*receipt, queued.cause);
            }
        }
    }

    /// Arranges for the queued inputs to be delivered one at a time.
    ///
    /// They are shuffled as if each sender's inputs arrived at their own rate, from a random
    /// moment on. One sender can thus be far ahead of another, which a uniform shuffle makes
    /// unlikely.
    pub(super) fn make_gradual(&mut self, in_order: bool, stream: &mut RngStream) {
        const SPAN: u64 = 1 << 32;

        let mut senders = BTreeMap::new();
        let len = self.inputs.len() as u64;
        self.inputs.make_contiguous().sort_by_cached_key(|queued| {
            let sender = match queued.input {
                // This message arrived before the pause.
                Input::Message { .. } if queued.receipt.is_none() => return 0,
                Input::Message { from, .. } => (from, 0),
                Input::Request { id, .. } if in_order => (0, OpId::from_request_id(id).client + 1),
                Input::Request { id, .. } => (0, id + 1),
                // A disk failure must remain the node's next input.
                Input::DiskFailed(_) => return 0,
                _ => (0, 0),
            };

            let (next, gap) = senders.entry(sender).or_insert_with(|| {
                (stream.uniform_below(SPAN), stream.uniform_below(4 * SPAN / len))
            });
            *next += *gap;
            *next
        });

        self.backlog = self.inputs.len();
    }

    /// Returns `true` if the next input belongs to a gradual backlog, and counts it as delivered.
    pub(super) fn take_gradual_turn(&mut self) -> bool {
        let is_gradual = self.backlog > 0;
        self.backlog -= usize::from(is_gradual);
        is_gradual
    }

    /// Removes the inputs after the first `batch_len`, until [`Mailbox::restore`].
    pub(super) fn postpone(&mut self, batch_len: usize) -> Postponed {
        Postponed(self.inputs.split_off(batch_len))
    }

    /// Replaces the rest of a batch, if any, with the inputs that were kept out of it.
    pub(super) fn restore(&mut self, postponed: Postponed) {
        self.inputs = postponed.0;
    }
}
