//! Tracking of snapshots in flight.

use std::collections::BTreeMap;

use squall_system::NodeId;

/// Tracks the latest unchunked snapshot in flight to each node.
///
/// After sending a snapshot, the library sends no more entries to that node until it is told the
/// outcome, and it never times out. So each snapshot is sent with a delivery token, and is reported
/// as failed if the host doesn't respond by a deadline.
#[derive(Default)]
pub(crate) struct Deliveries {
    last_token: u64,
    under_way: BTreeMap<NodeId, Delivery>,
}

struct Delivery {
    token: u64,
    deadline: u64,
}

impl Deliveries {
    /// Records a snapshot sent to `to` that expires at tick `deadline`, and returns its delivery
    /// token.
    pub(crate) fn begin(&mut self, to: NodeId, deadline: u64) -> u64 {
        self.last_token += 1;
        self.under_way.insert(to, Delivery { token: self.last_token, deadline });
        self.last_token
    }

    /// Handles a delivery report. Returns false if it refers to a superseded or expired snapshot.
    pub(crate) fn end(&mut self, to: NodeId, token: u64) -> bool {
        let is_latest = self.under_way.get(&to).is_some_and(|delivery| delivery.token == token);
        is_latest && self.under_way.remove(&to).is_some()
    }

    /// Removes a snapshot whose deadline has passed, and returns its recipient.
    pub(crate) fn take_expired(&mut self, tick: u64) -> Option<NodeId> {
        let expired =
            |(to, delivery): (&NodeId, &Delivery)| (delivery.deadline <= tick).then_some(*to);
        let to = self.under_way.iter().find_map(expired)?;
        self.under_way.remove(&to);
        Some(to)
    }
}
