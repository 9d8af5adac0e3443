//! The event queue and virtual clock of a simulation.
//!
//! Virtual time advances only when an event is popped, and jumps straight to that event's time.
//! Events with equal times are popped in the order in which they were pushed, so the order is
//! deterministic.
//!
//! Payloads stay in a slab, and only 128-bit keys are sorted. Most events are due soon and go into
//! a timing wheel, which inserts and removes them in constant time. The rest go into a binary heap,
//! and `pop` takes the earlier of the two minimums.

mod wheel;

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use squall_system::Nanos;

use wheel::Wheel;

/// The number of bits in a [`Key`] that hold the slab index.
const SLOT_BITS: u32 = 26;

/// A priority queue of events ordered by virtual time, with ties broken by insertion order.
#[derive(Clone, Debug)]
pub struct Queue<T> {
    wheel: Wheel,
    heap: BinaryHeap<Reverse<Key>>,
    slots: Vec<Option<T>>,
    free: Vec<u32>,
    now: Nanos,
    pushed: u64,
}

/// An event's time, insertion number and slab index, packed from high to low bits so that one
/// integer comparison orders two events.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Key(u128);

impl Key {
    #[inline]
    fn new(at: Nanos, number: u64, slot: u32) -> Self {
        assert!(number >> (64 - SLOT_BITS) == 0, "more than 2^38 events were pushed");
        Key(u128::from(at) << 64 | u128::from(number << SLOT_BITS | u64::from(slot)))
    }

    fn at(self) -> Nanos {
        (self.0 >> 64) as Nanos
    }

    fn slot(self) -> u32 {
        self.0 as u32 & ((1 << SLOT_BITS) - 1)
    }
}

/// Creates an empty queue with the clock at 0.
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
    /// Schedules `item` for time `at`, in nanoseconds.
    ///
    /// # Panics
    ///
    /// Panics if `at` is earlier than [`EventQueue::now`], if 2^26 events are pending, or after
    /// 2^38 pushes.
    #[inline]
    pub fn push(&mut self, at: Nanos, item: T) {
        assert!(at >= self.now, "cannot schedule an event at {at}: the time is already {}", self.now);
        let slot = match self.free.pop() {
            Some(slot) => {
                assert!(self.slots[slot as usize].is_none(), "slot {slot} is still occupied");
                self.slots[slot as usize] = Some(item);
                slot
            }
            None => {
                let slot = self.slots.len() as u32;
                assert!(slot >> SLOT_BITS == 0, "more than 2^26 events are pending");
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

    /// Removes the earliest event, advances the clock to its time, and returns both.
    #[inline]
    pub fn pop(&mut self) -> Option<(Nanos, T)> {
        let key = match self.wheel.first(self.now) {
            Some(key) if self.heap.peek().is_none_or(|Reverse(other)| key < *other) => {
                self.wheel.remove(key);
                key
            }
            _ => self.heap.pop()?.0,
        };
        assert!(key.at() >= self.now, "time went backward from {} to {}", self.now, key.at());
        self.now = key.at();
        self.free.push(key.slot());
        let item = self.slots[key.slot() as usize].take().expect("every key has a payload");
        self.assert_slots();
        Some((key.at(), item))
    }

    /// Returns the current virtual time in nanoseconds: the time of the last event popped, or 0
    /// initially.
    #[inline]
    #[must_use]
    pub fn now(&self) -> Nanos {
        self.now
    }

    /// Returns the time of the earliest pending event.
    #[inline]
    #[must_use]
    pub fn peek_at(&self) -> Option<Nanos> {
        let far = self.heap.peek().map(|Reverse(key)| *key);
        self.wheel.first(self.now).into_iter().chain(far).min().map(Key::at)
    }

    /// Asserts that the pending events and the free slots add up to the size of the slab.
    #[inline]
    fn assert_slots(&self) {
        let [keys, free, slots] = [self.len(), self.free.len(), self.slots.len()];
        assert!(keys + free == slots, "{keys} pending events and {free} free slots do not add up to {slots}");
    }

    /// Returns the number of pending events.
    #[must_use]
    pub fn len(&self) -> usize {
        self.wheel.len() + self.heap.len()
    }

    /// Returns `true` if no events are pending.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}
