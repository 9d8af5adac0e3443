//! One directed link, and the fates of its messages.

use squall_system::Nanos;

use super::NetworkOptions;
use crate::chance::{Stream, between, hits};

/// How long a sender's transport holds a message when the link's bandwidth is used up. A message
/// that would wait longer is dropped, as by a full send buffer. Nanoseconds.
pub const BACKLOG_MAX: Nanos = 1_000_000_000;

const SECOND: u128 = 1_000_000_000;

/// The fate of a message. It arrives or it is lost, never both.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fate {
    /// When it arrives; `None` if it is lost.
    pub arrival: Option<Nanos>,
    /// When it arrives for a second time, if it does.
    pub copy: Option<Nanos>,
    /// Why it does not arrive.
    pub lost: Option<LossCause>,
    /// If bits of it are flipped, where: random bits for [`damage`].
    pub damage: Option<u64>,
}

/// Why a message is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LossCause {
    /// By the link's own quality.
    Chance,
    /// By a partition, with the number of its fault.
    Cut(u32),
    /// By the sender's full buffer: the bandwidth is used up.
    Backlog,
}

/// A link that has carried a message.
#[derive(Clone, Debug)]
pub(super) struct Link {
    pub(super) stream: Stream,
    pub(super) damage: Stream,
    /// Messages so far.
    pub(super) sent: u64,
    /// When the last byte so far has left the sender.
    pub(super) free_at: Nanos,
    /// The latest arrival so far.
    pub(super) last_arrival: Nanos,
}

/// The random numbers of one message, from four words.
pub(super) struct MessageDraws {
    pub(super) loss: u32,
    duplicate: u32,
    reorder: u32,
    hold: u32,
    delay: u64,
    copy: u64,
}

impl MessageDraws {
    #[inline(always)]
    pub(super) fn draw(stream: &mut Stream) -> Self {
        let halves = |word: u64| [(word >> 32) as u32, word as u32];
        let [loss, duplicate] = halves(stream.next_u64());
        let [reorder, hold] = halves(stream.next_u64());
        MessageDraws {
            loss,
            duplicate,
            reorder,
            hold,
            delay: stream.next_u64(),
            copy: stream.next_u64(),
        }
    }
}

impl Link {
    /// When the last byte of the message has left; `None` if the sender's buffer is full. A lost
    /// message occupied the link all the same.
    #[inline]
    pub(super) fn depart(
        &mut self,
        now: Nanos,
        bytes: u32,
        bandwidth: Option<u64>,
    ) -> Option<Nanos> {
        let Some(bandwidth) = bandwidth else { return Some(now) };
        if self.free_at > now + BACKLOG_MAX {
            return None;
        }
        let takes = (u128::from(bytes) * SECOND).div_ceil(u128::from(bandwidth));
        let takes = Nanos::try_from(takes).expect("4 GiB at one byte per second fit");
        self.free_at = now.max(self.free_at) + takes;
        let (end, latest) = (self.free_at, now + BACKLOG_MAX + takes);
        assert!(end <= latest, "a message leaves at {end}, a full buffer at {latest}");
        Some(self.free_at)
    }

    #[inline(always)]
    pub(super) fn arrive(
        &mut self,
        departure: Nanos,
        free_at: Nanos,
        draws: &MessageDraws,
        options: &NetworkOptions,
    ) -> Fate {
        let twice = hits(draws.duplicate, options.duplicate);
        let mut arrival = departure + options.delay.draw(draws.delay);
        let mut copy = twice.then(|| departure + options.delay.draw(draws.copy));
        // A clog releases all messages at once.
        arrival = arrival.max(free_at);
        copy = copy.map(|copy| copy.max(free_at));
        if options.in_order {
            // A distance of one keeps the order where the queue shuffles ties.
            arrival = arrival.max(self.last_arrival + 1);
            copy = copy.map(|_| arrival + 1);
            assert!(arrival > self.last_arrival, "{arrival} is not after {}", self.last_arrival);
            self.last_arrival = copy.unwrap_or(arrival);
        } else if hits(draws.reorder, options.reorder) {
            arrival += between(u64::from(draws.hold) << 32, 1, options.reorder_hold.max(1));
        }
        assert!(arrival >= departure, "a message arrives before it left");
        let is_after = copy.is_none_or(|copy| copy >= departure.max(free_at));
        assert!(is_after, "left at {departure}, free at {free_at}, copied at {copy:?}");
        let damage = (options.corrupt > 0).then(|| self.damaged(options.corrupt)).flatten();
        Fate { arrival: Some(arrival), copy, lost: None, damage }
    }

    /// Draws two words for each message, at a position that follows from its number.
    fn damaged(&mut self, corrupt: u32) -> Option<u64> {
        self.damage.seek(self.sent * 2);
        self.damage.chance(corrupt).then(|| self.damage.next_u64())
    }
}

/// Flips one to three bits of a message's bytes, as [`Fate::damage`] says. Empty bytes stay.
pub fn damage(bytes: &mut [u8], random: u64) {
    let Ok(bits @ 1..) = u64::try_from(bytes.len() * 8) else { return };
    let mut seen = Vec::new();
    for flip in 0..1 + random % 3 {
        let bit = crate::chance::scale(crate::chance::mix(random ^ flip), bits);
        // The same bit twice would be no damage.
        if !seen.contains(&bit) {
            seen.push(bit);
            bytes[(bit / 8) as usize] ^= 1 << (bit % 8);
        }
    }
    assert!((1..=3).contains(&seen.len()), "{} of {bits} bits are flipped", seen.len());
}
