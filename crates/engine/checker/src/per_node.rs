//! A fixed-size map keyed by node ID.

use std::ops::{Index, IndexMut};

use squall_system::NodeId;

/// An array with one value for each possible node ID.
///
/// # Panics
///
/// Indexing panics if the ID is greater than 63. The simulator never assigns such an ID.
#[derive(Debug)]
pub(crate) struct PerNode<T>(Box<[T; 64]>);

impl<T> PerNode<T> {
    /// Returns every possible node ID with its value.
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
