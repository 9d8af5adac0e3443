//! The ID that binds a data directory to one cluster.

use std::fmt;
use std::num::NonZeroU64;

use ring::digest::{SHA256, digest};
use squall_system::Random;

use crate::random::OsRandom;
use crate::url::Url;

/// Identifies a cluster, so that logs of different origins are never mixed.
///
/// Raft assumes that two entries with the same index and term are identical. That is false for
/// nodes that were bootstrapped separately, so peers compare their ids in the handshake. A data
/// directory gets its id in one of these ways:
///
/// * An initial member derives it from its flags ([`ClusterId::from_initial_members`]), as in etcd.
///   All initial members thus agree without communicating. Later changes to the flags don't matter.
/// * A node started with `--join` adopts the id of the first member that connects to it.
/// * `--force-new-cluster` picks a random id, because from then on its log can conflict with the
///   logs of the former members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(crate) struct ClusterId(NonZeroU64);

impl ClusterId {
    /// Derives the cluster ID from the cluster name and the peer URLs of the initial members.
    pub(crate) fn from_initial_members(name: &str, urls: &[Url]) -> Self {
        let text = urls.iter().fold(name.to_owned(), |text, url| format!("{text} {url}"));
        let hash = digest(&SHA256, text.as_bytes());
        Self::nonzero(u64::from_be_bytes(
            *hash.as_ref().first_chunk().expect("SHA-256 has 32 bytes"),
        ))
    }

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

#[cfg(test)]
mod tests {
    use super::*;

    /// Initial members may run different versions, so the derivation must never change.
    #[test]
    fn derived_id_is_stable() {
        let url = Url::parse("http://127.0.0.1:9021").unwrap();
        assert_eq!(
            ClusterId::from_initial_members("raftkv", &[url]).to_string(),
            "bfff5945d4c562ce"
        );
    }
}
