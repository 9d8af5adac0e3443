//! The baseline network configuration, and overrides of individual link conditions.

use squall_system::Nanos;
use squall_system::options;
use squall_system::options::{Delay, MILLISECOND, OptionKind, Ppm};

/// The maximum configurable bandwidth of a link, in bytes per second.
pub const MAX_BANDWIDTH: u64 = 1 << 40;

options! {
    /// Baseline behavior of the network, when no fault is active. It applies to every directed
    /// link, including those of clients.
    pub struct NetworkOptions {
        /// One-way latency of a message.
        pub delay: Delay = Delay::Uniform { min: MILLISECOND, max: 10 * MILLISECOND }, OptionKind::Delay;
        /// Probability that a message is lost.
        pub loss: Ppm = 0, OptionKind::Probability;
        /// Probability that a message is delivered twice. The duplicate has its own latency, except
        /// on an in-order link, where it directly follows the original.
        pub duplicate: Ppm = 0, OptionKind::Probability;
        /// Probability that a message is held back, so that later messages can overtake it.
        pub reorder: Ppm = 0, OptionKind::Probability;
        /// Maximum extra delay of a message that is held back.
        pub reorder_hold: Nanos = 50 * MILLISECOND, OptionKind::Duration(0);
        /// Whether each link delivers messages in order, like TCP. If set, `reorder` has no effect,
        /// but a `hold` fault still reorders messages.
        pub in_order: bool = false, OptionKind::Flag;
        /// Maximum number of messages waiting in a node's input queue. Further messages are dropped.
        pub mailbox: u32 = 4_096, OptionKind::Int(1, 1_000_000);
        /// Probability that a message between nodes has bits flipped in transit.
        pub corrupt: Ppm = 0, OptionKind::Probability;
        /// Whether the receiver detects and drops corrupted messages. If not, the corrupted bytes
        /// are decoded and, if they are still valid, delivered to the node.
        pub checksum: bool = true, OptionKind::Flag;
        /// Throughput of each directed link, in bytes per second. Unlimited by default.
        pub bandwidth: Option<u64> = None, OptionKind::Limit(1, MAX_BANDWIDTH);
        /// Maximum size of a message between nodes, in bytes. Larger messages are rejected and
        /// reported as lost.
        pub message_bytes_max: Option<u64> = None, OptionKind::Limit(1_000, u32::MAX as u64);
    }
}

/// An override of some [`NetworkOptions`]. Fields that are `None` keep their current values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LinkConditions {
    /// The one-way latency.
    pub delay: Option<Delay>,
    /// The probability of loss, in parts per million.
    pub loss: Option<u32>,
    /// The probability of duplication, in parts per million.
    pub duplicate: Option<u32>,
    /// The probability that a message is held back, in parts per million.
    pub reorder: Option<u32>,
    /// The probability of corruption, in parts per million.
    pub corrupt: Option<u32>,
    /// The throughput of each directed link, in bytes per second. Must be positive.
    pub bandwidth: Option<u64>,
    /// Whether links deliver messages in order.
    pub in_order: Option<bool>,
}

impl LinkConditions {
    /// Returns a copy of the options `below` with this override applied.
    pub(super) fn apply_to(&self, below: NetworkOptions) -> NetworkOptions {
        NetworkOptions {
            delay: self.delay.unwrap_or(below.delay),
            loss: self.loss.unwrap_or(below.loss),
            duplicate: self.duplicate.unwrap_or(below.duplicate),
            reorder: self.reorder.unwrap_or(below.reorder),
            corrupt: self.corrupt.unwrap_or(below.corrupt),
            bandwidth: self.bandwidth.or(below.bandwidth),
            in_order: self.in_order.unwrap_or(below.in_order),
            ..below
        }
    }
}
