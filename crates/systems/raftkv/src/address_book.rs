//! The addresses of the cluster's members.
//!
//! The addresses of added members are part of the replicated state: a key of the store that no
//! client can name ([`key`]) holds the peer address, written before the change of the configuration
//! is proposed. So every member knows it when it applies the change, and has it in its log or
//! snapshot after a restart. Other addresses come from `--cluster`, and last from the handshake of
//! a peer, which lets a member answer a leader whose entry it has not applied yet.
//!
//! The key of a removed member says that it is leaving, so that peers can report the removal when
//! the member connects.
//!
//! Beside its address stands the name of its disk ([`disk_key`]), which each member writes once. An id
//! that comes back with another disk has lost what it promised, and is refused.

use std::collections::BTreeMap;

use bytes::Bytes;
use squall_system::{NodeId, NodeSet};

use crate::url::Url;

/// The key that holds the address of a member. Keys of clients do not begin with a zero byte.
pub(crate) fn key(id: NodeId) -> Bytes {
    format!("\0raftkv/peer/{id}").into()
}

/// The key that holds the name of a member's disk.
pub(crate) fn disk_key(id: NodeId) -> Bytes {
    format!("\0raftkv/disk/{id}").into()
}

/// What the store holds about a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MemberRecord {
    /// Its peer address.
    pub(crate) url: Url,
    /// Whether its removal was requested.
    pub(crate) leaving: bool,
}

impl MemberRecord {
    pub(crate) fn encode(&self) -> Bytes {
        let suffix = if self.leaving { " leaving" } else { "" };
        format!("{}{suffix}", self.url).into()
    }

    /// Reads what [`Record::encode`] wrote; `None` if it is something else.
    pub(crate) fn decode(bytes: &[u8]) -> Option<MemberRecord> {
        let text = std::str::from_utf8(bytes).ok()?;
        let (url, leaving) = match text.strip_suffix(" leaving") {
            Some(url) => (url, true),
            None => (text, false),
        };
        Some(MemberRecord { url: Url::parse(url).ok()?, leaving })
    }
}

/// Where an address comes from; the greatest source wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Source {
    /// The handshake of the peer.
    Hello,
    /// `--cluster`.
    Cluster,
    /// The store.
    Store,
    /// `--peer`: the address as seen from this machine.
    Override,
}

/// The address of one node.
#[derive(Clone, Debug, PartialEq, Eq)]
struct KnownAddress {
    source: Source,
    url: Url,
}

/// The addresses that one node knows.
#[derive(Clone, Debug, Default)]
pub(crate) struct AddressBook {
    known: BTreeMap<NodeId, KnownAddress>,
    removed: NodeSet,
    /// The names of disks that are known.
    disks: BTreeMap<NodeId, u64>,
    /// Client addresses, from the handshakes of peers.
    clients: BTreeMap<NodeId, String>,
}

impl AddressBook {
    /// The addresses of the command line.
    pub(crate) fn new(cluster: &[Url], overrides: &[(NodeId, Url)]) -> Self {
        let mut book = AddressBook::default();
        for (id, url) in (1..).zip(cluster) {
            book.learn(id, url, Source::Cluster);
        }
        for (id, url) in overrides {
            book.learn(*id, url, Source::Override);
        }
        book
    }

    /// Takes a record of the store. True if that changes anything.
    pub(crate) fn take_record(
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
        self.learn(id, &record.url, Source::Store) || changed
    }

    /// Takes the addresses in the hello of a peer. True if its peer address changes.
    pub(crate) fn take_hello(&mut self, id: NodeId, url: &Url, client: &str) -> bool {
        self.take_client(id, client.to_owned());
        self.learn(id, url, Source::Hello)
    }

    /// Takes the client address of a peer. Always false: its peer address stays.
    pub(crate) fn take_client(&mut self, id: NodeId, client: String) -> bool {
        self.clients.insert(id, client);
        false
    }

    /// Takes the name of a member's disk. True if it was not known.
    pub(crate) fn take_disk(&mut self, id: NodeId, disk: u64) -> bool {
        self.disks.insert(id, disk) != Some(disk)
    }

    /// The name of a member's disk, if the member has written it down.
    pub(crate) fn disk(&self, id: NodeId) -> Option<u64> {
        self.disks.get(&id).copied()
    }

    /// Whether a node has another disk than the one with which it made its promises.
    pub(crate) fn has_lost_disk(&self, id: NodeId, disk: u64) -> bool {
        self.disk(id).is_some_and(|known| known != disk)
    }

    fn learn(&mut self, id: NodeId, url: &Url, source: Source) -> bool {
        let better = self.known.get(&id).is_none_or(|known| {
            source > known.source || source == known.source && known.url != *url
        });
        let moved = self.url(id) != Some(url);
        if better {
            self.known.insert(id, KnownAddress { source, url: url.clone() });
        }
        better && moved
    }

    /// The peer address of a node, if it is known.
    pub(crate) fn url(&self, id: NodeId) -> Option<&Url> {
        self.known.get(&id).map(|known| &known.url)
    }

    /// The client address of a node, if it is known.
    pub(crate) fn client(&self, id: NodeId) -> Option<&str> {
        self.clients.get(&id).map(String::as_str)
    }

    /// Whether the cluster has removed a node.
    pub(crate) fn is_removed(&self, id: NodeId) -> bool {
        self.removed.contains(id)
    }

    /// All nodes with a known peer address.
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
    fn the_better_source_is_believed() {
        let mut book = AddressBook::new(&[url(1), url(2)], &[(2, url(22))]);
        assert!(!book.take_hello(1, &url(9), "c"));
        assert_eq!((book.url(1), book.client(1)), (Some(&url(1)), Some("c")));
        assert!(book.take_hello(3, &url(3), "c"));
        let record = |port| MemberRecord { url: url(port), leaving: false };
        assert!(book.take_record(1, &record(11), true));
        assert!(book.take_record(3, &record(33), true));
        assert!(!book.take_record(2, &record(222), true), "--peer is last");
        assert_eq!([1, 2, 3].map(|id| book.url(id).unwrap().port), [11, 22, 33]);
    }

    #[test]
    fn a_node_is_removed_when_it_was_asked_to_go_and_is_gone() {
        let mut book = AddressBook::new(&[url(1)], &[]);
        let leaving = MemberRecord { url: url(1), leaving: true };
        assert_eq!(MemberRecord::decode(&leaving.encode()), Some(leaving.clone()));
        book.take_record(1, &leaving, true);
        assert!(!book.is_removed(1));
        assert!(book.take_record(1, &leaving, false));
        assert!(book.is_removed(1));
        let back = MemberRecord { url: url(1), leaving: false };
        assert!(book.take_record(1, &back, false));
        assert!(!book.is_removed(1));
        assert_eq!(MemberRecord::decode(b"nonsense"), None);
    }
}
