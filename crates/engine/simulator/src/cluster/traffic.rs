//! An estimate of how busy a node is, which reveals the leader of nodes that don't report their role.
//!
//! A leader exchanges messages with every follower, and a follower mostly with the leader. So the
//! leader talks to the most peers or, if the followers also ping each other, sends the most packets.

use std::collections::BTreeMap;

use squall_system::{Nanos, NodeId};

/// The numbers of packets that a node has sent to its peers, which are halved whenever a period ends.
#[derive(Default)]
pub(super) struct Traffic {
    packets: BTreeMap<NodeId, u64>,
    /// The number of the period in which the counts were last updated.
    period: u64,
}

/// A node's recent traffic. Busier nodes compare as greater.
#[derive(Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Activity {
    peers: usize,
    packets: u64,
}

impl Traffic {
    pub(super) fn record_packet(&mut self, to: NodeId, now: Nanos, period_length: Nanos) {
        let halvings = self.ended_periods(now, period_length);
        self.packets.values_mut().for_each(|count| *count = count.unbounded_shr(halvings));
        self.period = now / period_length;

        *self.packets.entry(to).or_default() += 1;
    }

    pub(super) fn activity(&self, now: Nanos, period_length: Nanos) -> Activity {
        let halvings = self.ended_periods(now, period_length);
        let counts = self.packets.values().map(|count| count.unbounded_shr(halvings));
        Activity { peers: counts.clone().filter(|count| *count > 0).count(), packets: counts.sum() }
    }

    fn ended_periods(&self, now: Nanos, period_length: Nanos) -> u32 {
        u32::try_from(now / period_length - self.period).unwrap_or(u32::MAX)
    }
}
