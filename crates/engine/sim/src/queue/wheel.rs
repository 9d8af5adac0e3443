//! A timing wheel (*Varghese and Lauck, SOSP '87*) for the keys that are due soon: it adds and takes one in
//! constant time. It refuses a key for which that is not possible.

use squall_system::Nanos;

use super::Key;

/// A bucket is for 2^16 nanoseconds, so the wheel reaches about 60 ms ahead.
const BUCKET_BITS: u32 = 16;
const WORDS: usize = 16;
const BUCKETS: usize = 64 * WORDS;

/// Keys by their time.
///
/// * The keys of a bucket ascend.
/// * The wheel is never used all the way round: within a word of `used`, a lower bit is an earlier time.
#[derive(Clone, Debug)]
pub(super) struct Wheel {
    /// A bit for each bucket that has keys.
    used: [u64; WORDS],
    /// The first and the last key of each bucket that has any.
    buckets: Box<[(Key, Key); BUCKETS]>,
    /// The next key of the same bucket, by the slot of a key.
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
    /// Adds a key. False if it is too far ahead, or before the last one of its bucket.
    #[inline(always)]
    pub(super) fn push(&mut self, now: Nanos, key: Key) -> bool {
        if (key.at() >> BUCKET_BITS) - (now >> BUCKET_BITS) >= BUCKETS as u64 - 64 {
            return false;
        }
        let bucket = bucket(key.at());
        let (word, bit) = (&mut self.used[bucket / 64], 1 << (bucket % 64));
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

    /// Keys may name one more slot.
    pub(super) fn add_slot(&mut self) {
        self.next.push(Key(0));
    }

    /// The least key. None is before `now`.
    #[inline(always)]
    pub(super) fn first(&self, now: Nanos) -> Option<Key> {
        if self.len == 0 {
            return None;
        }
        let mut word = bucket(now) / 64;
        while self.used[word] == 0 {
            word = (word + 1) % WORDS;
        }
        Some(self.buckets[64 * word + self.used[word].trailing_zeros() as usize].0)
    }

    /// Removes the key that [`Wheel::first`] has returned.
    #[inline(always)]
    pub(super) fn remove(&mut self, key: Key) {
        let bucket = bucket(key.at());
        let (first, last) = &mut self.buckets[bucket];
        assert!(first.slot() == key.slot(), "a key is taken before the first one of its bucket");
        if last.slot() == key.slot() {
            self.used[bucket / 64] &= !(1 << (bucket % 64));
        } else {
            *first = self.next[key.slot() as usize];
        }
        self.len -= 1;
    }

    #[inline]
    pub(super) fn len(&self) -> usize {
        self.len
    }
}

#[inline]
fn bucket(at: Nanos) -> usize {
    ((at >> BUCKET_BITS) % BUCKETS as u64) as usize
}
