//! Requests for a read index that other nodes have sent to this one.
//!
//! The library must not get one twice. It confirms reads in the order in which they were asked, and an
//! answer to one confirms all before it. If a copy of a request arrives after its answer, the library
//! puts it behind reads that came later, and then a copy of the old answer confirms those, too: they
//! are answered although nobody was asked since. (`ReadOnly::add_request` and `advance` of `raft` 0.7,
//! as in etcd's Raft.)

use std::collections::BTreeMap;

use crate::reads::name_parts;

/// The newest request of each start of each node, in this term. An older one that comes late is refused
/// as well: its node asks again, under a new name.
#[derive(Default)]
pub(crate) struct AskedReads {
    term: u64,
    newest: BTreeMap<Vec<u8>, u64>,
}

impl AskedReads {
    /// Whether the request with this name is newer than all of its node.
    pub(crate) fn is_new(&mut self, term: u64, name: &[u8]) -> bool {
        if term != self.term {
            *self = AskedReads { term, newest: BTreeMap::new() };
        }
        // Another program may have other names.
        let Some((start, number)) = name_parts(name) else { return true };
        let newest = self.newest.entry(start.to_vec()).or_default();
        let is_new = number > *newest;
        *newest = number.max(*newest);
        is_new
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reads::{PendingRead, Reads};

    fn name(reads: &mut Reads) -> Vec<u8> {
        reads.push(PendingRead { request: 1, key: "k".into(), deadline: 30 });
        reads.begin(3, 0, 1, false)
    }

    #[test]
    fn a_request_counts_once_in_a_term() {
        let (mut asked, mut of_n2, mut of_n3) =
            (AskedReads::default(), Reads::new(2, 7), Reads::new(3, 7));
        let (first, second, other) = (name(&mut of_n2), name(&mut of_n2), name(&mut of_n3));
        assert!(asked.is_new(1, &first) && asked.is_new(1, &second) && asked.is_new(1, &other));
        assert!(!asked.is_new(1, &first) && !asked.is_new(1, &second));
        assert!(asked.is_new(2, &first), "another leader was asked before");
        assert!(asked.is_new(2, b"7") && asked.is_new(2, b"7"), "names of others");
    }
}
