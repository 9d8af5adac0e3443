//! The state of one directed link, and the outcomes of its messages.

use squall_system::Nanos;

use super::NetworkOptions;
use crate::rng::{RngStream, hits, scale_to_range};

/// The maximum time that a message may wait for bandwidth: one second, in nanoseconds. A message
/// that would wait longer is dropped, as if the send buffer were full.
pub const MAX_BACKLOG_DELAY: Nanos = 1_000_000_000;

const SECOND: u128 = 1_000_000_000;

/// Describes whether and when a message arrives. Exactly one of `arrival` and `lost` is set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MessageOutcome {
    /// The arrival time, or `None` if the message is lost.
    pub arrival: Option<Nanos>,
    /// The arrival time of a duplicate, if there is one.
    pub duplicate: Option<Nanos>,
    /// The cause of the loss, or `None` if the message arrives.
    pub lost: Option<LossCause>,
    /// If the message is corrupted, the random value to pass to [`corrupt_bytes`].
    pub corruption: Option<u64>,
}

impl MessageOutcome {
    /// Asserts that a message that was sent at `now` is either lost, or arrives no earlier.
    #[inline(always)]
    pub(super) fn assert_consistent(&self, now: Nanos) {
        let arrival = self.arrival;
        let cause = self.lost;
        assert!(
            arrival.is_some() != cause.is_some(),
            "a message must either arrive ({arrival:?}) or be lost ({cause:?})"
        );
        assert!(
            arrival.is_none_or(|at| at >= now),
            "a message sent at {now} arrives at {arrival:?}"
        );
        assert!(
            cause.is_none() || self.duplicate.is_none(),
            "a lost message ({cause:?}) has a duplicate"
        );
    }
}

/// The cause of a message's loss.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LossCause {
    /// Random packet loss.
    Random,
    /// The link was cut by the fault with this number.
    Partition(u32),
    /// The send buffer was full, because the link's bandwidth was exhausted.
    Backlog,
}

/// The random streams and transmission state of a directed link.
#[derive(Clone, Debug)]
pub(super) struct Link {
    pub(super) stream: RngStream,
    pub(super) corruption: RngStream,
    /// The number of messages sent so far.
    pub(super) sent: u64,
    /// The time at which the sender finishes transmitting the queued messages.
    pub(super) free_at: Nanos,
    /// The latest arrival time assigned to a message while in-order delivery was enabled.
    pub(super) last_arrival: Nanos,
}

/// The random values that decide the outcome of one message. They use four 64-bit words of the
/// link's random stream.
pub(super) struct MessageRandomness {
    pub(super) loss: u32,
    duplicate: u32,
    reorder: u32,
    hold: u32,
    delay: u64,
    copy: u64,
}

impl MessageRandomness {
    #[inline(always)]
    pub(super) fn draw(stream: &mut RngStream) -> Self {
        let [loss, duplicate] = halves(stream.next_u64());
        let [reorder, hold] = halves(stream.next_u64());
        MessageRandomness {
            loss,
            duplicate,
            reorder,
            hold,
            delay: stream.next_u64(),
            copy: stream.next_u64(),
        }
    }
}

/// Splits a word into its high and low halves.
#[inline(always)]
fn halves(word: u64) -> [u32; 2] {
    [(word >> 32) as u32, word as u32]
}

impl Link {
    /// Reserves bandwidth for a message, and returns the time at which its last byte is sent.
    /// Returns `None` if the send buffer is full.
    ///
    /// A message uses bandwidth even if it is later lost.
    #[inline]
    pub(super) fn depart(
        &mut self,
        now: Nanos,
        bytes: u32,
        bandwidth: Option<u64>,
    ) -> Option<Nanos> {
        let Some(bandwidth) = bandwidth else { return Some(now) };
        if self.free_at > now + MAX_BACKLOG_DELAY {
            return None;
        }

        // Transmit the message after the link's backlog.
        let takes = (u128::from(bytes) * SECOND).div_ceil(u128::from(bandwidth));
        let takes =
            Nanos::try_from(takes).expect("even 4 GiB at one byte per second fits in Nanos");
        self.free_at = now.max(self.free_at) + takes;

        let end = self.free_at;
        let latest = now + MAX_BACKLOG_DELAY + takes;
        assert!(end <= latest, "a message departs at {end}, after the limit of {latest}");
        Some(self.free_at)
    }

    /// Decides when a message that is not lost arrives, and whether it is duplicated or corrupted.
    /// `free_at` is the time at which the link's clogs end.
    #[inline(always)]
    pub(super) fn arrive(
        &mut self,
        departure: Nanos,
        free_at: Nanos,
        randomness: &MessageRandomness,
        options: &NetworkOptions,
    ) -> MessageOutcome {
        // Delay the message and any duplicate independently.
        let twice = hits(randomness.duplicate, options.duplicate);
        let mut arrival = departure + options.delay.sample(randomness.delay);
        let mut copy = twice.then(|| departure + options.delay.sample(randomness.copy));

        // A clog releases all its messages at once.
        arrival = arrival.max(free_at);
        copy = copy.map(|copy| copy.max(free_at));

        // Keep the link's order, or else sometimes hold the message back for others to overtake.
        if options.in_order {
            // Space arrivals one nanosecond apart, so that their order doesn't depend on
            // tie-breaking.
            arrival = arrival.max(self.last_arrival + 1);
            copy = copy.map(|_| arrival + 1);
            assert!(arrival > self.last_arrival, "{arrival} is not after {}", self.last_arrival);
            self.last_arrival = copy.unwrap_or(arrival);
        } else if hits(randomness.reorder, options.reorder) {
            arrival +=
                scale_to_range(u64::from(randomness.hold) << 32, 1, options.reorder_hold.max(1));
        }

        assert!(arrival >= departure, "a message arrives before it departs");
        let is_after = copy.is_none_or(|copy| copy >= departure.max(free_at));
        assert!(
            is_after,
            "a duplicate arrives at {copy:?}, before its departure at {departure} or the end of \
             the clog at {free_at}"
        );

        let corruption =
            if options.corrupt > 0 { self.sample_corruption(options.corrupt) } else { None };
        MessageOutcome { arrival: Some(arrival), duplicate: copy, lost: None, corruption }
    }

    /// Decides whether to corrupt the current message. If so, returns the random value that selects
    /// the bits to flip.
    ///
    /// The position in the random stream is derived from the message number, so the decision
    /// doesn't depend on earlier messages.
    fn sample_corruption(&mut self, corrupt: u32) -> Option<u64> {
        // Each message has two words: one for the decision, and one for the bits.
        self.corruption.seek(self.sent * 2);
        if !self.corruption.with_probability(corrupt) {
            return None;
        }
        Some(self.corruption.next_u64())
    }
}

/// Flips one to three bits of `bytes`, selected by the value in [`MessageOutcome::corruption`].
/// Does nothing if `bytes` is empty.
pub fn corrupt_bytes(bytes: &mut [u8], random: u64) {
    let Ok(bits @ 1..) = u64::try_from(bytes.len() * 8) else { return };

    let mut seen = Vec::new();
    for flip in 0..1 + random % 3 {
        let bit = crate::rng::scale_to_bound(crate::rng::mix(random ^ flip), bits);
        // Flipping the same bit twice would undo the corruption.
        if !seen.contains(&bit) {
            seen.push(bit);
            bytes[(bit / 8) as usize] ^= 1 << (bit % 8);
        }
    }

    assert!(
        (1..=3).contains(&seen.len()),
        "flipped {} of {bits} bits, expected 1 to 3",
        seen.len()
    );
}
