//! How a network is set up, and how a fault changes it for a while.

use squall_system::Nanos;
use squall_system::options;
use squall_system::options::{Delay, Kind, MILLI, Ppm};

/// The largest bandwidth that a link can have, in bytes per second.
pub const BANDWIDTH_MAX: u64 = 1 << 40;

options! {
    /// The network when no fault is on. It is the same for every directed link, those of clients too.
    pub struct NetworkOptions {
        /// Latency: the time from sending to arrival.
        pub delay: Delay = Delay::Uniform { min: MILLI, max: 10 * MILLI }, Kind::Delay;
        /// Chance that a message is lost.
        pub loss: Ppm = 0, Kind::Chance;
        /// Chance that a message arrives twice. The second one takes a delay of its own; on an
        /// in-order link it arrives right after the first one.
        pub duplicate: Ppm = 0, Kind::Chance;
        /// Chance that a message is held back, to be overtaken by later ones.
        pub reorder: Ppm = 0, Kind::Chance;
        /// How long it is held back at most.
        pub reorder_hold: Nanos = 50 * MILLI, Kind::Duration(0);
        /// Whether a link keeps its messages in order, as TCP does; then nothing is held back.
        pub in_order: bool = false, Kind::Flag;
        /// Messages that a node's mailbox holds; more are dropped.
        pub mailbox: u32 = 4_096, Kind::Int(1, 1_000_000);
        /// Chance that bits of a message between nodes are flipped on the way.
        pub corrupt: Ppm = 0, Kind::Chance;
        /// Whether the receiver checks messages and refuses damaged ones. Otherwise the damaged
        /// bytes are decoded and, if that succeeds, handed to the node.
        pub checksum: bool = true, Kind::Flag;
        /// Bytes per second that a directed link carries, one message after the other.
        pub bandwidth: Option<u64> = None, Kind::Bound(1, BANDWIDTH_MAX);
        /// The largest message between nodes, in bytes. A transport refuses larger ones, and reports them
        /// as lost.
        pub message_bytes_max: Option<u64> = None, Kind::Bound(1_000, u32::MAX as u64);
    }
}

/// A change of the quality of links; what is `None` stays as it is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Quality {
    /// Latency: the time from sending to arrival.
    pub delay: Option<Delay>,
    /// Chance of loss, in parts per million.
    pub loss: Option<u32>,
    /// Chance of duplication, in parts per million.
    pub duplicate: Option<u32>,
    /// Chance of being held back, in parts per million.
    pub reorder: Option<u32>,
    /// Chance of flipped bits, in parts per million.
    pub corrupt: Option<u32>,
    /// Bytes per second of each directed link; at least 1.
    pub bandwidth: Option<u64>,
    /// Whether links keep their order.
    pub in_order: Option<bool>,
}

impl Quality {
    /// The options with this change on top.
    pub(super) fn on(&self, below: NetworkOptions) -> NetworkOptions {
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
