//! Common shapes of network partitions.
//!
//! Each function returns the directed links to cut, ready for
//! [`Network::partition`](crate::Network::partition). The caller chooses the nodes, and links to
//! clients are never included.

use squall_system::{NodeId, NodeSet};

/// A directed link, as `(sender, receiver)`.
pub type DirectedLink = (NodeId, NodeId);

/// Cuts all links between different groups. A node in `all` that belongs to no group is isolated.
///
/// # Panics
///
/// Panics if two groups share a node.
#[must_use]
pub fn split_into_groups(groups: &[NodeSet], all: NodeSet) -> Vec<DirectedLink> {
    let mut seen = NodeSet::EMPTY;
    for &group in groups {
        assert!(seen.intersection(group).is_empty(), "a node is in two groups: {group}");
        seen = seen.union(group);
    }

    let together = |a, b| groups.iter().any(|group| group.contains(a) && group.contains(b));
    links_where(all, |from, to| !together(from, to))
}

/// Cuts all links to and from `node`. Cuts nothing if `node` isn't in `all`.
#[must_use]
pub fn isolate(node: NodeId, all: NodeSet) -> Vec<DirectedLink> {
    links_where(all, |from, to| from == node || to == node)
}

/// Cuts all outgoing links of `node`. The node can still receive messages.
#[must_use]
pub fn cut_outgoing(node: NodeId, all: NodeSet) -> Vec<DirectedLink> {
    links_where(all, |from, _| from == node)
}

/// Cuts all incoming links of `node`. The node can still send messages.
#[must_use]
pub fn cut_incoming(node: NodeId, all: NodeSet) -> Vec<DirectedLink> {
    links_where(all, |_, to| to == node)
}

/// Cuts both directions between `a` and `b`.
///
/// # Panics
///
/// Panics if `a` equals `b`.
#[must_use]
pub fn cut_between(a: NodeId, b: NodeId) -> Vec<DirectedLink> {
    assert_ne!(a, b, "cannot partition a node from itself");
    vec![(a, b), (b, a)]
}

/// Cuts the single link from `from` to `to`.
///
/// # Panics
///
/// Panics if `from` equals `to`.
#[must_use]
pub fn cut_one_way(from: NodeId, to: NodeId) -> Vec<DirectedLink> {
    assert_ne!(from, to, "cannot partition a node from itself");
    vec![(from, to)]
}

/// Cuts all links between `left` and `right`, so that only `middle` can communicate with both
/// sides.
///
/// # Panics
///
/// Panics if the sides overlap or either contains `middle`.
#[must_use]
pub fn cut_with_bridge(middle: NodeId, left: NodeSet, right: NodeSet) -> Vec<DirectedLink> {
    assert!(left.intersection(right).is_empty(), "{left} and {right} share a node");
    assert!(
        !left.union(right).contains(middle),
        "the bridge node n{middle} must not belong to either side"
    );

    let all = left.union(right);
    links_where(all, |from, to| left.contains(from) != left.contains(to))
}

/// Cuts links so that each node receives from a different majority, like Jepsen's
/// `majorities-ring`.
///
/// The nodes form a ring in the given order, and each receives from a majority-sized window
/// centered on itself. With five nodes, that is the node and its two neighbors. If the window size
/// is even, some links work in only one direction. With fewer than three nodes, nothing is cut.
///
/// # Panics
///
/// Panics if `order` contains a node twice.
#[must_use]
pub fn majority_ring(order: &[NodeId]) -> Vec<DirectedLink> {
    let all: NodeSet = order.iter().copied().collect();
    assert_eq!(all.len(), order.len(), "a node is in the ring twice");

    let count = order.len();
    let majority = all.majority();
    let mut cut = Vec::new();
    for (position, &to) in order.iter().enumerate() {
        // The window starts `back` positions before the node. Cut the links from all nodes outside
        // it.
        let back = majority.saturating_sub(1) / 2;
        for step in majority..count {
            cut.push((order[(position + count - back + step) % count], to));
        }
    }

    assert!(cut.iter().all(|(from, to)| from != to), "a node is partitioned from itself: {cut:?}");
    cut
}

/// Returns the links among the nodes in `all` that satisfy `is_cut`, ordered by sender and then by
/// receiver.
#[must_use]
pub fn links_where(all: NodeSet, is_cut: impl Fn(NodeId, NodeId) -> bool) -> Vec<DirectedLink> {
    let links = all.iter().flat_map(|from| all.iter().map(move |to| (from, to)));
    links.filter(|&(from, to)| from != to && is_cut(from, to)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(ids: &[NodeId]) -> NodeSet {
        ids.iter().copied().collect()
    }

    /// Returns the nodes that `node` can receive from, including itself.
    fn heard(node: NodeId, all: NodeSet, cut: &[DirectedLink]) -> NodeSet {
        all.iter().filter(|&from| !cut.contains(&(from, node))).collect()
    }

    #[test]
    fn groups_are_separated_and_other_nodes_isolated() {
        let all = NodeSet::first_n(5);
        let cut = split_into_groups(&[set(&[1, 2]), set(&[3, 4])], all);
        let expected = [set(&[1, 2]), set(&[1, 2]), set(&[3, 4]), set(&[3, 4]), set(&[5])];
        for (node, expected) in all.iter().zip(expected) {
            assert_eq!(heard(node, all, &cut), expected);
        }
    }

    #[test]
    fn isolate_cuts_both_directions() {
        let all = NodeSet::first_n(3);
        assert_eq!(cut_outgoing(2, all), [(2, 1), (2, 3)]);
        assert_eq!(cut_incoming(2, all), [(1, 2), (3, 2)]);
        assert_eq!(isolate(2, all), [(1, 2), (2, 1), (2, 3), (3, 2)]);
    }

    #[test]
    fn pair_leaves_other_links_intact() {
        let all = NodeSet::first_n(4);
        let cut = cut_between(1, 4);
        assert_eq!(heard(1, all, &cut), set(&[1, 2, 3]));
        assert_eq!(heard(4, all, &cut), set(&[2, 3, 4]));
        assert_eq!(heard(2, all, &cut), all);
    }

    #[test]
    fn one_way_leaves_reverse_link_intact() {
        let all = NodeSet::first_n(3);
        let cut = cut_one_way(1, 3);
        assert_eq!(heard(3, all, &cut), set(&[2, 3]));
        assert_eq!(heard(1, all, &cut), all);
    }

    #[test]
    fn bridge_node_reaches_both_sides() {
        let all = NodeSet::first_n(5);
        let cut = cut_with_bridge(3, set(&[1, 2]), set(&[4, 5]));
        assert_eq!(heard(3, all, &cut), all);
        assert_eq!(heard(1, all, &cut), set(&[1, 2, 3]));
        assert_eq!(heard(5, all, &cut), set(&[3, 4, 5]));
    }

    #[test]
    fn ring_gives_each_node_a_different_majority() {
        for count in 3..12 {
            let order: Vec<_> = (1..=count).rev().collect();
            let all = NodeSet::first_n(count);
            let cut = majority_ring(&order);
            let mut seen = Vec::new();
            for node in all.iter() {
                let heard = heard(node, all, &cut);
                assert!(heard.contains(node));
                assert_eq!(heard.len(), all.majority());
                assert!(
                    !seen.contains(&heard),
                    "two of {count} nodes receive from the same set {heard}"
                );
                seen.push(heard);
            }
        }
        assert!(majority_ring(&[1, 2]).is_empty() && majority_ring(&[]).is_empty());
    }
}
