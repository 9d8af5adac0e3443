//! Where time comes from: a queue of what is due, and a clock that shows the time of the last item
//! taken.
//!
//! The order is total: by time, then by the number of the push. Small keys are ordered, and the
//! payloads stay where they are. Most keys fit into a wheel; a heap has the others.

mod wheel;

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use squall_system::Nanos;

use wheel::Wheel;

/// Bits of a key that name a slot.
const SLOT_BITS: u32 = 26;

/// What is due, by virtual time.
///
/// * Time never goes back: an item is pushed at [`Queue::now`] or later.
/// * The order of items does not depend on their payload.
#[derive(Clone, Debug)]
pub struct Queue<T> {
    wheel: Wheel,
    heap: BinaryHeap<Reverse<Key>>,
    slots: Vec<Option<T>>,
    free: Vec<u32>,
    now: Nanos,
    pushed: u64,
}

/// Time, number of the push and slot of an item, from the highest bits down: one comparison orders two
/// items.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Key(u128);

impl Key {
    #[inline]
    fn new(at: Nanos, number: u64, slot: u32) -> Self {
        assert!(number >> (64 - SLOT_BITS) == 0, "more than 2^38 items were pushed");
        Key(u128::from(at) << 64 | u128::from(number << SLOT_BITS | u64::from(slot)))
    }

    fn at(self) -> Nanos {
        (self.0 >> 64) as Nanos
    }

    fn slot(self) -> u32 {
        self.0 as u32 & ((1 << SLOT_BITS) - 1)
    }
}

/// An empty queue at time 0.
impl<T> Default for Queue<T> {
    fn default() -> Self {
        Queue {
            wheel: Wheel::default(),
            heap: BinaryHeap::new(),
            slots: Vec::new(),
            free: Vec::new(),
            now: 0,
            pushed: 0,
        }
    }
}

impl<T> Queue<T> {
    /// Adds an item that is due at `at`.
    ///
    /// # Panics
    ///
    /// If `at` is before [`Queue::now`], 2^26 items wait, or 2^38 were pushed.
    #[inline]
    pub fn push(&mut self, at: Nanos, item: T) {
        assert!(at >= self.now, "due at {at}, but it is {} already", self.now);
        let slot = match self.free.pop() {
            Some(slot) => {
                assert!(self.slots[slot as usize].is_none(), "an item still waits in slot {slot}");
                self.slots[slot as usize] = Some(item);
                slot
            }
            None => {
                let slot = self.slots.len() as u32;
                assert!(slot >> SLOT_BITS == 0, "more than 2^26 items wait");
                self.slots.push(Some(item));
                self.wheel.add_slot();
                slot
            }
        };
        let key = Key::new(at, self.pushed, slot);
        if !self.wheel.push(self.now, key) {
            self.heap.push(Reverse(key));
        }
        self.pushed += 1;
    }

    /// Takes the next item and moves the clock to its time.
    #[inline]
    pub fn pop(&mut self) -> Option<(Nanos, T)> {
        let key = match self.wheel.first(self.now) {
            Some(key) if self.heap.peek().is_none_or(|Reverse(other)| key < *other) => {
                self.wheel.remove(key);
                key
            }
            _ => self.heap.pop()?.0,
        };
        assert!(key.at() >= self.now, "time went from {} back to {}", self.now, key.at());
        self.now = key.at();
        self.free.push(key.slot());
        let item = self.slots[key.slot() as usize].take().expect("a key has a payload");
        self.assert_slots();
        Some((key.at(), item))
    }

    /// The time of the last item taken; 0 at first. Nanoseconds.
    #[inline]
    #[must_use]
    pub fn now(&self) -> Nanos {
        self.now
    }

    /// When the next item is due.
    #[inline]
    #[must_use]
    pub fn peek_at(&self) -> Option<Nanos> {
        let far = self.heap.peek().map(|Reverse(key)| *key);
        self.wheel.first(self.now).into_iter().chain(far).min().map(Key::at)
    }

    /// Each slot of the slab is free, or one key leads to it.
    #[inline]
    fn assert_slots(&self) {
        let [keys, free, slots] = [self.len(), self.free.len(), self.slots.len()];
        assert!(keys + free == slots, "{keys} items wait, {free} of {slots} slots are free");
    }

    /// How many items wait.
    #[must_use]
    pub fn len(&self) -> usize {
        self.wheel.len() + self.heap.len()
    }

    /// Whether nothing waits.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}
