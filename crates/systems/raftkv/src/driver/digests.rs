//! Replicas compare their states: equal logs must give equal states (*Raft §5.4.3*).
//!
//! Each node says once in a second what digest its state had at which entry, and the others look up their
//! own for that entry. A node that differs from most voters is wrong: it ends, and its directory is not
//! used again. Where there is no such majority nobody can tell who is wrong, and both say so.

use std::collections::{BTreeMap, VecDeque};

use squall_system::{NodeId, System};

use super::Driver;
use crate::peers::Frame;
use crate::shared::Comparison;

/// Entries whose digests are kept: more than a follower is behind, or else it is compared later.
const KEPT: usize = 1 << 16;

/// The digests of this node, and what others said of theirs.
#[derive(Default)]
pub(super) struct Digests {
    /// The entry of the first one.
    first: u64,
    own: VecDeque<u64>,
    /// The entry and the digest that a peer named last, until they are compared.
    named: BTreeMap<NodeId, (u64, u64)>,
}

impl Digests {
    /// The state has this digest after the entry at `index`.
    pub(super) fn push(&mut self, index: u64, digest: u64) {
        if index != self.first + self.own.len() as u64 {
            self.own.clear();
        }
        if self.own.len() == KEPT {
            self.own.pop_front();
            self.first += 1;
        }
        if self.own.is_empty() {
            self.first = index;
        }
        self.own.push_back(digest);
    }

    pub(super) fn take(&mut self, from: NodeId, index: u64, digest: u64) {
        self.named.insert(from, (index, digest));
    }

    fn last(&self) -> Option<(u64, u64)> {
        let digest = *self.own.back()?;
        Some((self.first + self.own.len() as u64 - 1, digest))
    }

    /// Compares what can be compared: the peer, the entry, and whether the states are equal.
    fn compare(&mut self) -> Vec<(NodeId, u64, bool)> {
        let (first, own) = (self.first, &self.own);
        let mut compared = Vec::new();
        self.named.retain(|&peer, &mut (index, digest)| {
            let place = index.checked_sub(first).map(|place| place as usize);
            let known = place.and_then(|place| own.get(place));
            compared.extend(known.map(|&own| (peer, index, own == digest)));
            // One that is not applied here yet is compared later.
            place.is_some_and(|place| place >= own.len())
        });
        compared
    }
}

impl Driver {
    /// Compares this node's state with those of the others, and tells them about it.
    pub(super) fn compare_states(&mut self) {
        let members = self.members();
        let mut differing = self.shared.comparison().differing.intersection(members);
        for (peer, index, is_equal) in self.digests.compare() {
            if is_equal {
                differing.remove(peer);
            } else if members.contains(peer) && !differing.contains(peer) {
                differing.insert(peer);
                slog::error!(self.shared.log, "node {peer} has another state after entry {index}");
            }
        }
        let voters = self.node.view().voters;
        let is_in_doubt = !voters.has_majority_in(voters.difference(differing));
        self.shared.set_comparison(Comparison { differing, is_in_doubt });
        // Also if the node ends now: the others may not have its digest yet.
        if let Some((index, digest)) = self.digests.last() {
            for peer in members.iter().filter(|&peer| self.shared.is_up(peer)) {
                self.shared.send(peer, Frame::Digest { index, digest });
            }
        }
        if !voters.is_empty() && voters.has_majority_in(differing) {
            self.end_as_inconsistent(differing);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn states_are_compared_after_the_same_entry() {
        let mut digests = Digests::default();
        (5..10).for_each(|index| digests.push(index, 100 + index));
        assert_eq!(digests.last(), Some((9, 109)));
        for (peer, index, digest) in [(1, 4, 0), (2, 5, 105), (3, 9, 9), (4, 10, 110)] {
            digests.take(peer, index, digest);
        }
        assert_eq!(digests.compare(), [(2, 5, true), (3, 9, false)]);
        assert_eq!(digests.compare(), []);
        digests.push(10, 110);
        assert_eq!(digests.compare(), [(4, 10, true)]);
        // A snapshot leaves a gap.
        digests.push(20, 120);
        digests.take(1, 10, 110);
        assert_eq!((digests.compare(), digests.last()), (vec![], Some((20, 120))));
        (21..21 + KEPT as u64).for_each(|index| digests.push(index, index));
        assert_eq!((digests.first, digests.own.len()), (21, KEPT));
    }
}
