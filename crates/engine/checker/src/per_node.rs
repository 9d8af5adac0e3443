//! A value for each node.

use std::ops::{Index, IndexMut};

use squall_system::NodeId;

/// A value for each possible node, found by the node's id.
///
/// # Panics
///
/// Looking up an id above 63 panics: the host made it up.
#[derive(Debug)]
pub(crate) struct PerNode<T>(Box<[T; 64]>);

impl<T> PerNode<T> {
    /// The ids and their values.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (NodeId, &T)> {
        (0..).zip(self.0.iter())
    }
}

impl<T: Default> Default for PerNode<T> {
    fn default() -> Self {
        PerNode(Box::new(std::array::from_fn(|_| T::default())))
    }
}

impl<T> Index<NodeId> for PerNode<T> {
    type Output = T;

    fn index(&self, node: NodeId) -> &T {
        &self.0[node as usize]
    }
}

impl<T> IndexMut<NodeId> for PerNode<T> {
    fn index_mut(&mut self, node: NodeId) -> &mut T {
        &mut self.0[node as usize]
    }
}
