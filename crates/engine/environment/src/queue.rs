//! The event queue and virtual clock of a simulation.
//!
//! Virtual time advances only when an event is popped, and jumps straight to that event's time.
//! Events with equal times are popped in the order in which they were pushed, so the order is
//! deterministic.
//!
//! Events stay in a slab, and only their indexes are sorted. Most events are due soon and go into a
//! timing wheel (Varghese and Lauck, "Hashed and Hierarchical Timing Wheels", 1987), which inserts
//! and removes them in constant time. The rest go into a binary heap, and `pop` takes the earlier of
//! the two minimums.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use squall_system::Nanos;

/// The base-2 logarithm of a timing wheel bucket's width. Each bucket spans 2^16 ns (about 66 µs),
/// so the wheel covers about 60 ms.
const BUCKET_BITS: u32 = 16;

const WORDS: usize = 16;

const BUCKETS: usize = 64 * WORDS;

/// The index that ends a list of slots.
const END: u32 = u32::MAX;

/// A priority queue of events ordered by virtual time, with ties broken by insertion order.
///
/// Each bucket of the wheel is a sorted list of slots. The wheel only appends to these lists, and
/// leaves the events that would need sorting to the heap. It also leaves 64 buckets unused, so that a
/// word of `used` never mixes two revolutions, and its lowest set bit is always its earliest bucket.
#[derive(Clone, Debug)]
pub struct EventQueue<T> {
    /// A bitmap of the non-empty buckets.
    used: [u64; WORDS],
    /// The first and last slot of each non-empty bucket.
    buckets: Box<[(u32, u32); BUCKETS]>,
    heap: BinaryHeap<Reverse<(Key, u32)>>,
    slots: Vec<Slot<T>>,
    /// The first of the list of free slots.
    free: u32,
    len: usize,
    now: Nanos,
    pushed: u64,
}

/// An event's time and insertion number.
type Key = (Nanos, u64);

#[derive(Clone, Debug)]
struct Slot<T> {
    key: Key,
    /// The next slot in the same bucket, or the next free one.
    next: u32,
    item: Option<T>,
}

/// Creates an empty queue with the clock at 0.
impl<T> Default for EventQueue<T> {
    fn default() -> Self {
        EventQueue {
            used: [0; WORDS],
            buckets: Box::new([(0, 0); BUCKETS]),
            heap: BinaryHeap::new(),
            slots: Vec::new(),
            free: END,
            len: 0,
            now: 0,
            pushed: 0,
        }
    }
}

impl<T> EventQueue<T> {
    /// Schedules `item` for time `at`, in nanoseconds.
    ///
    /// # Panics
    ///
    /// Panics if `at` is earlier than [`EventQueue::now`].
    #[inline(always)]
    pub fn push(&mut self, at: Nanos, item: T) {
        self.push_with(at, || item);
    }

    /// Schedules the item that `build` returns. For a large one, this saves a copy.
    ///
    /// # Panics
    ///
    /// Panics if `at` is earlier than [`EventQueue::now`].
    #[inline(always)]
    pub fn push_with(&mut self, at: Nanos, build: impl FnOnce() -> T) {
        // Only this part is inlined, so that the payload is built in its slot and not copied.
        let slot = self.add_key(at);
        assert!(slot.is_none(), "the slot is still occupied");
        *slot = Some(build());
    }

    /// Adds an event at time `at`, and returns the empty place for its payload.
    #[inline(never)]
    fn add_key(&mut self, at: Nanos) -> &mut Option<T> {
        let now = self.now;
        assert!(at >= now, "cannot schedule an event at {}: the time is already {}", { at }, {
            now
        });
        if self.free == END {
            self.grow();
        }

        // Take a free slot.
        let index = self.free;
        let key = (at, self.pushed);
        let slot = &mut self.slots[index as usize];
        self.free = std::mem::replace(&mut slot.next, END);
        slot.key = key;
        self.pushed += 1;
        self.len += 1;

        // Start the bucket's list, or extend it if that keeps it sorted.
        let is_near = (at >> BUCKET_BITS) - (now >> BUCKET_BITS) < BUCKETS as u64 - 64;
        let bucket = bucket(at);
        let word = &mut self.used[bucket / 64];
        let bit = 1 << (bucket % 64);
        let (first, last) = &mut self.buckets[bucket];
        if is_near && *word & bit == 0 {
            *word |= bit;
            (*first, *last) = (index, index);
        } else if is_near && self.slots[*last as usize].key.0 <= at {
            self.slots[*last as usize].next = index;
            *last = index;
        } else {
            self.push_onto_heap(key, index);
        }
        &mut self.slots[index as usize].item
    }

    #[cold]
    fn grow(&mut self) {
        self.free = u32::try_from(self.slots.len()).expect("fewer than 2^32 events are pending");
        self.slots.push(Slot { key: (0, 0), next: END, item: None });
    }

    #[inline(never)]
    fn push_onto_heap(&mut self, key: Key, index: u32) {
        self.heap.push(Reverse((key, index)));
    }

    #[inline(never)]
    fn pop_from_heap(&mut self) -> Option<u32> {
        self.heap.pop().map(|Reverse((_, index))| index)
    }

    /// Removes the earliest event, advances the clock to its time, and returns both.
    #[inline(always)]
    pub fn pop(&mut self) -> Option<(Nanos, T)> {
        let index = match self.pop_from_wheel() {
            Some(index) => index,
            None => self.pop_from_heap()?,
        };

        // Jump to the event's time, and release its slot.
        let slot = &mut self.slots[index as usize];
        assert!(slot.key.0 >= self.now, "time went backward");
        self.now = slot.key.0;
        slot.next = std::mem::replace(&mut self.free, index);
        self.len -= 1;
        Some((self.now, slot.item.take().expect("every key has a payload")))
    }

    /// Removes the wheel's first event and returns its slot, unless the heap has an earlier one.
    #[inline(always)]
    fn pop_from_wheel(&mut self) -> Option<u32> {
        if self.len == self.heap.len() {
            return None;
        }

        // Scan the bitmap for the first non-empty bucket, starting at the current time.
        let mut word = bucket(self.now) / 64;
        while self.used[word] == 0 {
            word = (word + 1) % WORDS;
        }
        let (first, _) = &mut self.buckets[64 * word + self.used[word].trailing_zeros() as usize];

        let index = *first;
        let slot = &self.slots[index as usize];
        if self.heap.peek().is_some_and(|Reverse((other, _))| *other < slot.key) {
            return None;
        }

        *first = slot.next;
        if slot.next == END {
            self.used[word] &= self.used[word] - 1;
        }
        Some(index)
    }

    /// Returns the current virtual time in nanoseconds: the time of the last event popped, or 0
    /// initially.
    #[inline]
    #[must_use]
    pub fn now(&self) -> Nanos {
        self.now
    }

    /// Returns the number of pending events.
    #[must_use]
    pub fn len(&self) -> usize {
        self.len
    }

    /// Returns `true` if no events are pending.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }
}

#[inline]
fn bucket(at: Nanos) -> usize {
    ((at >> BUCKET_BITS) % BUCKETS as u64) as usize
}
