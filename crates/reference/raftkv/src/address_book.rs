//! The peer addresses, client addresses and disk IDs of the cluster's members.
//!
//! Peer addresses are part of the replicated state. Before a membership change is proposed, the new
//! member's address is written to a reserved key ([`member_key`]). Every member therefore knows the
//! address by the time it applies the change, and recovers it after a restart. Addresses also come
//! from `--cluster` and, as a last resort, from a peer's handshake, which lets a node respond to a
//! leader whose address it has not applied yet.
//!
//! Before a member is removed, its record is marked as leaving, so that its peers can tell it about
//! the removal if it reconnects later.
//!
//! A node that returns with a different disk ID has lost its vote and log, and is rejected. Disk
//! IDs come from the members' [first starts](crate::first_start). Each member also records its own
//! in the store ([`disk_key`]), for the nodes that have missed that start.

use std::collections::BTreeMap;

use bytes::Bytes;
use squall_system::{NodeId, NodeSet, Op};

use crate::url::Url;

/// Returns the key that stores a member's address. Clients cannot use keys that start with a zero
/// byte.
pub(crate) fn member_key(id: NodeId) -> Bytes {
    format!("\0raftkv/peer/{id}").into()
}

/// Returns the key that stores a member's disk ID, the random number that identifies its data
/// directory.
pub(crate) fn disk_key(id: NodeId) -> Bytes {
    format!("\0raftkv/disk/{id}").into()
}

/// The value stored under a member's [`member_key`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MemberRecord {
    /// The member's peer address.
    pub(crate) url: Url,
    /// True once the member's removal has been requested.
    pub(crate) leaving: bool,
}

impl MemberRecord {
    /// Returns the operation that stores this record for node `id`.
    pub(crate) fn put(&self, id: NodeId) -> Op {
        Op::Put { key: member_key(id), value: self.encode() }
    }

    pub(crate) fn encode(&self) -> Bytes {
        let suffix = if self.leaving { " leaving" } else { "" };
        format!("{}{suffix}", self.url).into()
    }

    /// Parses the output of [`MemberRecord::encode`], or returns `None` if `bytes` is malformed.
    pub(crate) fn decode(bytes: &[u8]) -> Option<MemberRecord> {
        let text = std::str::from_utf8(bytes).ok()?;
        let (url, leaving) = match text.strip_suffix(" leaving") {
            Some(url) => (url, true),
            None => (text, false),
        };
        Some(MemberRecord { url: Url::parse(url).ok()?, leaving })
    }
}

/// Where a peer's address was learned from. The variants are in increasing order of precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum AddressSource {
    /// The peer's handshake.
    Hello,
    /// The `--cluster` flag.
    Cluster,
    /// The replicated store.
    Store,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct KnownAddress {
    source: AddressSource,
    url: Url,
}

/// The addresses and disk IDs that a node knows for the other nodes.
#[derive(Clone, Debug, Default)]
pub(crate) struct AddressBook {
    known: BTreeMap<NodeId, KnownAddress>,
    removed: NodeSet,
    /// The disk ID of each member. A disk ID is a random number that
    /// identifies a data directory.
    disks: BTreeMap<NodeId, u64>,
    /// Client addresses, learned from peer handshakes.
    clients: BTreeMap<NodeId, String>,
}

impl AddressBook {
    /// Creates an address book from the `--cluster` flag.
    pub(crate) fn new(cluster: &[Url]) -> Self {
        let mut book = AddressBook::default();
        for (id, url) in (1..).zip(cluster) {
            book.learn(id, url, AddressSource::Cluster);
        }
        book
    }

    /// Applies a member record from the store. Returns true if the node's address or removal status
    /// changed.
    pub(crate) fn apply_record(
        &mut self,
        id: NodeId,
        record: &MemberRecord,
        is_member: bool,
    ) -> bool {
        let removed = record.leaving && !is_member;
        let changed = self.removed.contains(id) != removed;

        if removed {
            self.removed.insert(id);
        } else {
            self.removed.remove(id);
        }
        self.learn(id, &record.url, AddressSource::Store) || changed
    }

    /// Records the addresses from a peer's handshake. Returns true if its peer address changed.
    pub(crate) fn record_hello(&mut self, id: NodeId, url: &Url, client: &str) -> bool {
        self.record_client_url(id, client.to_owned());
        self.learn(id, url, AddressSource::Hello)
    }

    /// Records a peer's client address. Always returns false, meaning that no peer connection needs
    /// to be updated.
    pub(crate) fn record_client_url(&mut self, id: NodeId, client: String) -> bool {
        self.clients.insert(id, client);
        false
    }

    /// Records a member's disk ID, which identifies its data directory. Returns true if the ID is
    /// new or has changed.
    pub(crate) fn record_disk(&mut self, id: NodeId, disk: u64) -> bool {
        self.disks.insert(id, disk) != Some(disk)
    }

    /// Returns the ID of a member's data directory, if the member has recorded one.
    pub(crate) fn disk_id(&self, id: NodeId) -> Option<u64> {
        self.disks.get(&id).copied()
    }

    /// Returns whether `disk` differs from the disk ID that the node recorded earlier, which means
    /// that its data directory was replaced.
    pub(crate) fn has_lost_disk(&self, id: NodeId, disk: u64) -> bool {
        self.disk_id(id).is_some_and(|known| known != disk)
    }

    fn learn(&mut self, id: NodeId, url: &Url, source: AddressSource) -> bool {
        let better = self.known.get(&id).is_none_or(|known| {
            source > known.source || source == known.source && known.url != *url
        });
        let moved = self.url(id) != Some(url);

        if better {
            self.known.insert(id, KnownAddress { source, url: url.clone() });
        }
        better && moved
    }

    /// Returns a node's peer address.
    pub(crate) fn url(&self, id: NodeId) -> Option<&Url> {
        self.known.get(&id).map(|known| &known.url)
    }

    /// Returns a node's client address.
    pub(crate) fn client_url(&self, id: NodeId) -> Option<&str> {
        self.clients.get(&id).map(String::as_str)
    }

    /// Returns whether a node has been removed from the cluster.
    pub(crate) fn is_removed(&self, id: NodeId) -> bool {
        self.removed.contains(id)
    }

    /// Returns all nodes whose peer address is known.
    pub(crate) fn ids(&self) -> NodeSet {
        self.known.keys().copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn url(port: u16) -> Url {
        Url::parse(&format!("http://127.0.0.1:{port}")).unwrap()
    }

    #[test]
    fn higher_precedence_source_wins() {
        let mut book = AddressBook::new(&[url(1), url(2)]);
        assert!(!book.record_hello(1, &url(9), "c"));
        assert_eq!((book.url(1), book.client_url(1)), (Some(&url(1)), Some("c")));
        assert!(book.record_hello(3, &url(3), "c"));
        let record = |port| MemberRecord { url: url(port), leaving: false };
        assert!(book.apply_record(1, &record(11), true));
        assert!(book.apply_record(3, &record(33), true));
        assert!(book.apply_record(2, &record(222), true));
        assert_eq!([1, 2, 3].map(|id| book.url(id).unwrap().port), [11, 222, 33]);
    }

    #[test]
    fn node_is_removed_once_leaving_and_not_a_member() {
        let mut book = AddressBook::new(&[url(1)]);
        let leaving = MemberRecord { url: url(1), leaving: true };
        assert_eq!(MemberRecord::decode(&leaving.encode()), Some(leaving.clone()));
        book.apply_record(1, &leaving, true);
        assert!(!book.is_removed(1));
        assert!(book.apply_record(1, &leaving, false));
        assert!(book.is_removed(1));
        let back = MemberRecord { url: url(1), leaving: false };
        assert!(book.apply_record(1, &back, false));
        assert!(!book.is_removed(1));
        assert_eq!(MemberRecord::decode(b"nonsense"), None);
    }
}
