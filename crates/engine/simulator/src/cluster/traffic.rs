//! An estimate of how busy a node is, which reveals the leader of servers that don't log their role.
//!
//! A leader exchanges messages with every follower, and a follower mostly with the leader, so the
//! leader sends the most packets.

use squall_system::Nanos;

/// A count of a node's packets, which is halved whenever a period ends.
#[derive(Default)]
pub(super) struct Traffic {
    packets: u64,
    /// The number of the period in which the count was last updated.
    period: u64,
}

impl Traffic {
    pub(super) fn record_packet(&mut self, now: Nanos, period_length: Nanos) {
        self.packets = self.recent_packets(now, period_length) + 1;
        self.period = now / period_length;
    }

    pub(super) fn recent_packets(&self, now: Nanos, period_length: Nanos) -> u64 {
        let ended_periods = now / period_length - self.period;
        self.packets.unbounded_shr(u32::try_from(ended_periods).unwrap_or(u32::MAX))
    }
}
