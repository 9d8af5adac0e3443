//! Detects diverged replicas by comparing state digests (State Machine Safety, *Raft §5.4.3*).
//!
//! At least once a second, each node sends its last applied index and state digest to its peers, which
//! compare it with their own digest at that index. A node that differs from a majority of the
//! voters halts and marks its data directory as unusable. Without such a majority it is impossible
//! to tell which side is wrong, so both report the mismatch and keep running.

use std::collections::{BTreeMap, VecDeque};

use squall_system::NodeId;

use super::Driver;
use crate::peers::PeerFrame;
use crate::shared::StateComparison;

/// The number of recent digests to retain. A peer that lags further behind is compared once it has
/// caught up.
const RETAINED_DIGESTS: usize = 1 << 16;

/// This node's recent digests, and the peers' digests that have not been compared yet.
#[derive(Default)]
pub(super) struct StateDigests {
    /// The log index of the first digest in `own`.
    first: u64,
    own: VecDeque<u64>,
    /// The latest `(index, digest)` reported by each peer.
    reported: BTreeMap<NodeId, (u64, u64)>,
}

impl StateDigests {
    /// Records this node's digest after applying the entry at `index`.
    pub(super) fn push(&mut self, index: u64, digest: u64) {
        if index != self.first + self.own.len() as u64 {
            self.own.clear();
        }
        if self.own.len() == RETAINED_DIGESTS {
            self.own.pop_front();
            self.first += 1;
        }
        if self.own.is_empty() {
            self.first = index;
        }
        self.own.push_back(digest);
    }

    pub(super) fn record_peer(&mut self, from: NodeId, index: u64, digest: u64) {
        self.reported.insert(from, (index, digest));
    }

    fn last(&self) -> Option<(u64, u64)> {
        let digest = *self.own.back()?;
        Some((self.first + self.own.len() as u64 - 1, digest))
    }

    /// Compares all reported digests whose index has been applied locally. Returns
    /// `(peer, index, is_equal)` for each.
    fn compare(&mut self) -> Vec<(NodeId, u64, bool)> {
        let (first, own) = (self.first, &self.own);
        let mut compared = Vec::new();
        self.reported.retain(|&peer, &mut (index, digest)| {
            let offset = index.checked_sub(first).map(|offset| offset as usize);
            let known = offset.and_then(|offset| own.get(offset));
            compared.extend(known.map(|&own| (peer, index, own == digest)));
            // Keep reports for indexes that this node has not applied yet.
            offset.is_some_and(|offset| offset >= own.len())
        });
        compared
    }
}

impl Driver {
    /// Exchanges state digests with the peers, and halts this node if its state differs from that
    /// of a majority of the voters.
    pub(super) fn compare_states(&mut self) {
        let members = self.members();
        let mut differing = self.shared.comparison().differing.intersection(members);
        for (peer, index, is_equal) in self.digests.compare() {
            if is_equal {
                differing.remove(peer);
            } else if members.contains(peer) && !differing.contains(peer) {
                differing.insert(peer);
                slog::error!(
                    self.shared.log,
                    "state mismatch between this node and node {peer} at index {index}"
                );
            }
        }
        let voters = self.node.raft_status().voters;
        let lacks_majority = !voters.has_majority_in(voters.difference(differing));
        self.shared.set_comparison(StateComparison { differing, lacks_majority });
        // Send even if this node is about to halt, because the peers may not have its digest yet.
        if let Some((index, digest)) = self.digests.last() {
            for peer in members.iter().filter(|&peer| self.shared.is_up(peer)) {
                self.shared.send(peer, PeerFrame::Digest { index, digest });
            }
        }
        if !voters.is_empty() && voters.has_majority_in(differing) {
            self.halt_as_diverged(differing);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digests_are_compared_at_the_same_index() {
        let mut digests = StateDigests::default();
        (5..10).for_each(|index| digests.push(index, 100 + index));
        assert_eq!(digests.last(), Some((9, 109)));
        for (peer, index, digest) in [(1, 4, 0), (2, 5, 105), (3, 9, 9), (4, 10, 110)] {
            digests.record_peer(peer, index, digest);
        }
        assert_eq!(digests.compare(), [(2, 5, true), (3, 9, false)]);
        assert_eq!(digests.compare(), []);
        digests.push(10, 110);
        assert_eq!(digests.compare(), [(4, 10, true)]);
        // Installing a snapshot leaves a gap.
        digests.push(20, 120);
        digests.record_peer(1, 10, 110);
        assert_eq!((digests.compare(), digests.last()), (vec![], Some((20, 120))));
        (21..21 + RETAINED_DIGESTS as u64).for_each(|index| digests.push(index, index));
        assert_eq!((digests.first, digests.own.len()), (21, RETAINED_DIGESTS));
    }
}
