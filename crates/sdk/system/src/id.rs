//! Identifiers for nodes, clients, requests and timers, and sets of nodes.

use std::fmt;

/// A node ID, from 1 to 63. As in the `raft` crate, 0 means "no node".
pub type NodeId = u64;

/// A client ID, starting at 1.
pub type ClientId = u64;

/// A timestamp or duration in nanoseconds.
pub type Nanos = u64;

/// Identifies a client request so that the node can reply to it. Unique within a run.
pub type RequestId = u64;

/// The name of a timer. Names are local to a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Timer(pub &'static str);

/// A set of node IDs, stored as a bitmask. Iterates in ascending order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeSet(u64);

impl NodeSet {
    /// The largest node ID that a set can contain.
    pub const MAX: NodeId = 63;

    /// The empty set.
    pub const EMPTY: NodeSet = NodeSet(0);

    /// The set of all valid node IDs, from 1 to [`NodeSet::MAX`].
    pub const ALL: NodeSet = NodeSet(u64::MAX << 1);

    /// Returns the set of nodes `1..=count`.
    ///
    /// # Panics
    ///
    /// Panics if `count` is greater than [`NodeSet::MAX`].
    #[must_use]
    pub fn first_n(count: u64) -> Self {
        (1..=count).collect()
    }

    /// Returns the set as a bitmask in which bit `i` represents node `i`.
    #[must_use]
    pub fn bits(self) -> u64 {
        self.0
    }

    /// Creates a set from a bitmask in which bit `i` represents node `i`. Bit 0 is ignored.
    #[must_use]
    pub fn from_bits(bits: u64) -> Self {
        NodeSet(bits & !1)
    }

    /// Adds a node to the set.
    ///
    /// # Panics
    ///
    /// Panics if `id` is not in `1..=63`.
    pub fn insert(&mut self, id: NodeId) {
        assert!((1..=Self::MAX).contains(&id), "node ID {id} is not in 1..=63");
        self.0 |= 1 << id;
    }

    /// Removes a node from the set, if present.
    pub fn remove(&mut self, id: NodeId) {
        if id <= Self::MAX {
            self.0 &= !(1 << id);
        }
    }

    /// Returns whether the set contains `id`.
    #[must_use]
    pub fn contains(self, id: NodeId) -> bool {
        id <= Self::MAX && self.0 & (1 << id) != 0
    }

    /// Returns the number of nodes in the set.
    #[must_use]
    pub fn len(self) -> usize {
        self.0.count_ones() as usize
    }

    /// Returns whether the set is empty.
    #[must_use]
    pub fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// Returns the nodes that are in either set.
    #[must_use]
    pub fn union(self, other: NodeSet) -> NodeSet {
        NodeSet(self.0 | other.0)
    }

    /// Returns the nodes that are in both sets.
    #[must_use]
    pub fn intersection(self, other: NodeSet) -> NodeSet {
        NodeSet(self.0 & other.0)
    }

    /// Returns the nodes that are in this set but not in `other`.
    #[must_use]
    pub fn difference(self, other: NodeSet) -> NodeSet {
        NodeSet(self.0 & !other.0)
    }

    /// Returns the number of nodes needed for a majority of this set, or 0 if the set is empty.
    #[must_use]
    pub fn majority(self) -> usize {
        if self.is_empty() { 0 } else { self.len() / 2 + 1 }
    }

    /// Returns whether `nodes` includes a majority of this set.
    ///
    /// Always true if this set is empty, so that an unused half of a joint configuration never
    /// blocks a quorum (*thesis §4.3*).
    #[must_use]
    pub fn has_majority_in(self, nodes: NodeSet) -> bool {
        self.intersection(nodes).len() >= self.majority()
    }

    /// Iterates over the nodes in ascending order.
    pub fn iter(self) -> impl Iterator<Item = NodeId> {
        let mut rest = self.0;
        std::iter::from_fn(move || {
            if rest == 0 {
                return None;
            }
            let id = u64::from(rest.trailing_zeros());
            rest &= rest - 1;
            Some(id)
        })
    }
}

impl FromIterator<NodeId> for NodeSet {
    fn from_iter<I: IntoIterator<Item = NodeId>>(ids: I) -> Self {
        let mut set = NodeSet::EMPTY;
        for id in ids {
            set.insert(id);
        }
        set
    }
}

/// Formats the set as in traces and messages, for example `{n1 n3}`.
impl fmt::Display for NodeSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("{")?;
        for (position, id) in self.iter().enumerate() {
            if position > 0 {
                f.write_str(" ")?;
            }
            write!(f, "n{id}")?;
        }
        f.write_str("}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn set_iterates_and_displays_in_ascending_order() {
        let set: NodeSet = [5, 1, 63].into_iter().collect();
        assert_eq!(set.iter().collect::<Vec<_>>(), [1, 5, 63]);
        assert_eq!(set.to_string(), "{n1 n5 n63}");
    }

    #[test]
    fn majority_ignores_non_members() {
        let voters = NodeSet::first_n(4);
        assert_eq!(voters.majority(), 3);
        assert!(!voters.has_majority_in([1, 2, 9].into_iter().collect()));
        assert!(voters.has_majority_in([1, 2, 4].into_iter().collect()));
        assert!(NodeSet::EMPTY.has_majority_in(NodeSet::EMPTY));
    }

    #[test]
    #[should_panic(expected = "not in 1..=63")]
    fn inserting_node_zero_panics() {
        let _ = [0].into_iter().collect::<NodeSet>();
    }
}
