//! The IDs that bind a data directory to one cluster.

use std::fmt;
use std::num::NonZeroU64;

use ring::digest::{SHA256, digest};
use squall_system::{NodeId, Random};

use crate::random::OsRandom;

/// Identifies a cluster, so that logs of different origins are never mixed.
///
/// Raft assumes that two entries with the same index and term are identical. That is false for
/// nodes that were bootstrapped separately, so peers compare their ids in the handshake. A data
/// directory gets its id in one of these ways, and then keeps it:
///
/// * A founder derives it from the disks of all founders ([`Founders::cluster_id`]).
/// * A node started with `--join` adopts the id of the first member that connects to it.
/// * `--force-new-cluster` picks a random id, because from then on its log can conflict with the
///   logs of the former members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
pub(crate) struct ClusterId(NonZeroU64);

impl ClusterId {
    /// Generates a random cluster ID.
    pub(crate) fn random() -> Self {
        Self::nonzero(OsRandom.next_u64())
    }

    /// Returns the ID as an integer, or 0 if there is none.
    pub(crate) fn to_bits(id: Option<Self>) -> u64 {
        id.map_or(0, |id| id.0.get())
    }

    fn nonzero(bits: u64) -> Self {
        ClusterId(NonZeroU64::new(bits).unwrap_or(NonZeroU64::MIN))
    }
}

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// The disk IDs of a cluster's initial members, starting with node 1.
#[derive(Clone, Debug, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
pub(crate) struct Founders(pub(crate) Vec<u64>);

impl Founders {
    /// Derives the ID of the cluster that these disks found.
    pub(crate) fn cluster_id(&self) -> ClusterId {
        let bytes: Vec<u8> = self.0.iter().flat_map(|disk| disk.to_be_bytes()).collect();
        let hash = digest(&SHA256, &bytes);
        let bits = hash.as_ref().first_chunk().expect("SHA-256 has 32 bytes");
        ClusterId::nonzero(u64::from_be_bytes(*bits))
    }

    /// Returns the number of founders.
    pub(crate) fn count(&self) -> u64 {
        self.0.len() as u64
    }

    /// Returns each founder's node ID and disk ID.
    pub(crate) fn disks(&self) -> impl Iterator<Item = (NodeId, u64)> {
        (1..).zip(self.0.iter().copied())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Founders may run different versions, so the derivation must never change.
    #[test]
    fn derived_id_is_stable() {
        assert_eq!(Founders(vec![1, 2, 3]).cluster_id().to_string(), "ca73761ddabfffcb");
    }
}
