//! Tables that are indexed by the ID of a node or a client.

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

/// Returns the element for a node or client, extending the vector with default values if necessary.
#[inline]
pub(crate) fn element<T: Default>(items: &mut Vec<T>, id: u64) -> &mut T {
    let index = id as usize;
    if items.len() <= index {
        extend_to(items, index + 1);
    }
    &mut items[index]
}

#[cold]
fn extend_to<T: Default>(items: &mut Vec<T>, len: usize) {
    items.resize_with(len, T::default);
}
