//! The event queue and virtual clock of a simulation.
//!
//! Virtual time advances only when an event is popped, and jumps straight to that event's time.
//! Events with equal times are popped in the order in which they were pushed, so the order is
//! deterministic.
//!
//! Payloads stay in a slab, and only 128-bit keys are sorted. Most events are due soon and go into
//! a timing wheel, which inserts and removes them in constant time. The rest go into a binary heap,
//! and `pop` takes the earlier of the two minimums.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use squall_system::Nanos;

/// The number of bits in a [`Key`] that hold the slab index.
const SLOT_BITS: u32 = 26;

/// The base-2 logarithm of a timing wheel bucket's width. Each bucket spans 2^16 ns (about 66 µs),
/// so the wheel covers about 60 ms.
const BUCKET_BITS: u32 = 16;

const WORDS: usize = 16;

const BUCKETS: usize = 64 * WORDS;

/// A priority queue of events ordered by virtual time, with ties broken by insertion order.
#[derive(Clone, Debug)]
pub struct EventQueue<T> {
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
impl<T> Default for EventQueue<T> {
    fn default() -> Self {
        EventQueue {
            wheel: Wheel::default(),
            heap: BinaryHeap::new(),
            slots: Vec::new(),
            free: Vec::new(),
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
    /// Panics if `at` is earlier than [`EventQueue::now`], if 2^26 events are pending, or after
    /// 2^38 pushes.
    #[inline(always)]
    pub fn push(&mut self, at: Nanos, item: T) {
        // Only this part is inlined, so that the payload is built in its slot and not copied.
        let slot = self.add_key(at);
        assert!(self.slots[slot].is_none(), "slot {slot} is still occupied");
        self.slots[slot] = Some(item);
    }

    /// Adds the key of an event at time `at`, and returns the index of the empty slot for its payload.
    fn add_key(&mut self, at: Nanos) -> usize {
        assert!(
            at >= self.now,
            "cannot schedule an event at {at}: the time is already {}",
            self.now
        );

        // Reuse a free slot, or grow the slab.
        let slot = self.free.pop().unwrap_or_else(|| {
            let slot = self.slots.len() as u32;
            assert!(slot >> SLOT_BITS == 0, "more than 2^26 events are pending");
            self.slots.push(None);
            self.wheel.add_slot();
            slot
        });

        // Prefer the wheel, which is faster. The heap takes the keys that the wheel rejects.
        let key = Key::new(at, self.pushed, slot);
        if !self.wheel.push(self.now, key) {
            self.heap.push(Reverse(key));
        }
        self.pushed += 1;
        slot as usize
    }

    /// Removes the earliest event, advances the clock to its time, and returns both.
    #[inline]
    pub fn pop(&mut self) -> Option<(Nanos, T)> {
        // Take the earlier of the wheel's and the heap's first keys.
        let key = match self.wheel.first(self.now) {
            Some(key) if self.heap.peek().is_none_or(|Reverse(other)| key < *other) => {
                self.wheel.remove(key);
                key
            }
            _ => self.heap.pop()?.0,
        };

        // Jump to the event's time, and release its slot.
        assert!(key.at() >= self.now, "time went backward from {} to {}", self.now, key.at());
        self.now = key.at();
        self.free.push(key.slot());
        self.assert_slots();

        let item = self.slots[key.slot() as usize].take().expect("every key has a payload");
        Some((key.at(), item))
    }

    /// Returns the current virtual time in nanoseconds: the time of the last event popped, or 0
    /// initially.
    #[inline]
    #[must_use]
    pub fn now(&self) -> Nanos {
        self.now
    }

    /// Asserts that every payload slot is either free or used by a pending event.
    #[inline]
    fn assert_slots(&self) {
        let keys = self.len();
        let free = self.free.len();
        let slots = self.slots.len();
        assert!(
            keys + free == slots,
            "{keys} pending events and {free} free slots do not add up to {slots}"
        );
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

/// A timing wheel for events that are due soon (Varghese and Lauck, "Hashed and Hierarchical Timing
/// Wheels", 1987).
///
/// Each bucket is a linked list of ascending keys. The wheel only appends to these lists, and
/// rejects keys that would need sorting. It also leaves 64 buckets unused, so that a word of `used`
/// never mixes two revolutions, and its lowest set bit is always its earliest bucket.
#[derive(Clone, Debug)]
struct Wheel {
    /// A bitmap of the non-empty buckets.
    used: [u64; WORDS],
    /// The first and last key of each non-empty bucket.
    buckets: Box<[(Key, Key); BUCKETS]>,
    /// For each payload slot, the key that follows the slot's own key in its bucket.
    next: Vec<Key>,
    len: usize,
}

impl Default for Wheel {
    fn default() -> Self {
        let buckets = Box::new([(Key(0), Key(0)); BUCKETS]);
        Wheel { used: [0; WORDS], buckets, next: Vec::new(), len: 0 }
    }
}

impl Wheel {
    /// Appends `key` to its bucket. Returns `false` without adding the key if it is too far in the
    /// future, or if it sorts before the bucket's last key.
    #[inline(always)]
    fn push(&mut self, now: Nanos, key: Key) -> bool {
        if (key.at() >> BUCKET_BITS) - (now >> BUCKET_BITS) >= BUCKETS as u64 - 64 {
            return false;
        }

        // Start the bucket's list, or extend it if that keeps it sorted.
        let bucket = bucket(key.at());
        let word = &mut self.used[bucket / 64];
        let bit = 1 << (bucket % 64);
        let (first, last) = &mut self.buckets[bucket];
        if *word & bit == 0 {
            *word |= bit;
            *first = key;
        } else if *last < key {
            self.next[last.slot() as usize] = key;
        } else {
            return false;
        }

        *last = key;
        self.len += 1;
        true
    }

    /// Grows the `next` array by one element, to match a slot that was just added to the queue's
    /// payload storage.
    fn add_slot(&mut self) {
        self.next.push(Key(0));
    }

    /// Returns the smallest key, or `None` if the wheel is empty. The wheel must not contain keys
    /// earlier than `now`.
    #[inline(always)]
    fn first(&self, now: Nanos) -> Option<Key> {
        if self.len == 0 {
            return None;
        }

        // Scan the bitmap for the first non-empty bucket, starting at the current time.
        let mut word = bucket(now) / 64;
        while self.used[word] == 0 {
            word = (word + 1) % WORDS;
        }
        Some(self.buckets[64 * word + self.used[word].trailing_zeros() as usize].0)
    }

    /// Removes `key`, which must be the result of [`Wheel::first`].
    #[inline(always)]
    fn remove(&mut self, key: Key) {
        let bucket = bucket(key.at());
        let (first, last) = &mut self.buckets[bucket];
        assert!(first.slot() == key.slot(), "only the first key of a bucket can be removed");

        if last.slot() == key.slot() {
            self.used[bucket / 64] &= !(1 << (bucket % 64));
        } else {
            *first = self.next[key.slot() as usize];
        }
        self.len -= 1;
    }

    #[inline]
    fn len(&self) -> usize {
        self.len
    }
}

#[inline]
fn bucket(at: Nanos) -> usize {
    ((at >> BUCKET_BITS) % BUCKETS as u64) as usize
}
