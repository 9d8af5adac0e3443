//! The peer addresses, client addresses and disk IDs of the cluster's members.
//!
//! Peer addresses are part of the replicated state. Before a membership change is proposed, the new
//! member's address is written to a reserved key ([`member_key`]). Every member therefore knows the
//! address by the time it applies the change, and recovers it after a restart. Addresses also come
//! from `--cluster`, and from a peer's handshake, in which it gives its own entry of that flag. If
//! that address is news, the node keeps it in its data directory. Otherwise, two nodes that have
//! moved one after the other would each look for the other at its old address.
//!
//! Any of these may be out of date once a node has moved, so none overrides the others. A node tries
//! them in turn, which is safe because the handshake shows who has answered.
//!
//! Before a member is removed, its record is marked as leaving, so that its peers can tell it about
//! the removal if it reconnects later.
//!
//! A node that returns with a different disk ID has lost its vote and log, and is rejected. The book
//! only has committed disk IDs: those of the founders, and the one that each member records for
//! itself in the store ([`disk_key`]).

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

/// The peer addresses that are known for one node.
#[derive(Clone, Debug, Default)]
struct Addresses {
    /// The address at which the node last answered.
    confirmed: Option<Url>,
    /// The address in the replicated store.
    stored: Option<Url>,
    /// The address in `--cluster`.
    listed: Option<Url>,
    /// The address in the node's last handshake.
    announced: Option<Url>,
}

impl Addresses {
    /// Iterates over the addresses in the order in which to try them. They may repeat.
    fn iter(&self) -> impl Iterator<Item = &Url> {
        [&self.confirmed, &self.stored, &self.listed, &self.announced].into_iter().flatten()
    }
}

/// The addresses and disk IDs that a node knows for the other nodes.
#[derive(Clone, Debug, Default)]
pub(crate) struct AddressBook {
    known: BTreeMap<NodeId, Addresses>,
    removed: NodeSet,
    /// The disk ID of each member. A disk ID is a random number that
    /// identifies a data directory.
    disks: BTreeMap<NodeId, u64>,
    /// Client addresses. Those of the other nodes are learned from their handshakes.
    clients: BTreeMap<NodeId, String>,
}

impl AddressBook {
    /// Creates an address book from the `--cluster` flag.
    pub(crate) fn new(cluster: &BTreeMap<NodeId, Url>) -> Self {
        let mut book = AddressBook::default();
        for (&id, url) in cluster {
            book.known.entry(id).or_default().listed = Some(url.clone());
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

        let addresses = self.known.entry(id).or_default();
        let previous = addresses.stored.replace(record.url.clone());
        if previous.as_ref().is_some_and(|previous| *previous != record.url) {
            // The operator has given the node a new address.
            addresses.confirmed = None;
        }
        changed || previous != addresses.stored
    }

    /// Records the addresses from a peer's handshake. Always returns true, because the peer is
    /// evidently running, so a link to it that is down should be retried at once.
    pub(crate) fn record_hello(&mut self, id: NodeId, url: &Url, client: &str) -> bool {
        self.record_client_url(id, client.to_owned());
        self.record_announced_url(id, url);
        true
    }

    /// Records the peer address that a node has given in a handshake.
    pub(crate) fn record_announced_url(&mut self, id: NodeId, url: &Url) {
        self.known.entry(id).or_default().announced = Some(url.clone());
    }

    /// Returns whether `url` is a node's address in the store or in `--cluster`.
    pub(crate) fn is_configured_url(&self, id: NodeId, url: &Url) -> bool {
        let Some(addresses) = self.known.get(&id) else { return false };
        addresses.stored.as_ref() == Some(url) || addresses.listed.as_ref() == Some(url)
    }

    /// Records the address at which a node has answered. Always returns false, meaning that no peer
    /// connection needs to be updated.
    pub(crate) fn confirm_url(&mut self, id: NodeId, url: &Url) -> bool {
        self.known.entry(id).or_default().confirmed = Some(url.clone());
        false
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

    /// Returns whether node `id` has been removed, or is known by another disk than `disk`.
    pub(crate) fn rejects(&self, id: NodeId, disk: u64) -> bool {
        self.is_removed(id) || self.has_lost_disk(id, disk)
    }

    /// Returns a node's most likely peer address.
    pub(crate) fn url(&self, id: NodeId) -> Option<&Url> {
        self.known.get(&id)?.iter().next()
    }

    /// Returns a node's distinct peer addresses, in the order in which to try them.
    pub(crate) fn urls(&self, id: NodeId) -> Vec<Url> {
        let mut urls = Vec::new();
        for url in self.known.get(&id).into_iter().flat_map(Addresses::iter) {
            if !urls.contains(url) {
                urls.push(url.clone());
            }
        }
        urls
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
    fn every_address_is_tried_and_the_last_to_answer_comes_first() {
        let mut book = AddressBook::new(&BTreeMap::from([(1, url(1))]));
        let record = |port| MemberRecord { url: url(port), leaving: false };
        book.record_hello(1, &url(2), "c");
        assert!(book.apply_record(1, &record(3), true));
        assert_eq!(book.urls(1), [3, 1, 2].map(url));

        book.confirm_url(1, &url(2));
        assert!(!book.apply_record(1, &record(3), true));
        assert_eq!(book.urls(1), [2, 3, 1].map(url));

        assert!(book.apply_record(1, &record(4), true));
        assert_eq!(book.urls(1), [4, 1, 2].map(url));
    }

    #[test]
    fn node_is_removed_once_leaving_and_not_a_member() {
        let mut book = AddressBook::new(&BTreeMap::from([(1, url(1))]));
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
