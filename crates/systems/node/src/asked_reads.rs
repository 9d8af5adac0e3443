//! Deduplication of read index requests.

use std::collections::BTreeMap;

use crate::reads::name_parts;

/// Drops duplicate and out-of-order read index requests from other nodes.
///
/// The library confirms reads in the order it received them, and an acknowledgment for one also
/// confirms all earlier ones (`ReadOnly::add_request` and `advance` in `raft` 0.7, as in etcd). If
/// a duplicate request arrives after its acknowledgment, it is queued behind newer reads. A
/// duplicate of the old acknowledgment then confirms those reads without a fresh heartbeat round,
/// so they may be stale.
///
/// To prevent this, the leader remembers the latest attempt number of each incarnation in the
/// current term, and drops anything that isn't newer. The sender retries with a new number.
#[derive(Default)]
pub(crate) struct AskedReads {
    term: u64,
    newest: BTreeMap<Vec<u8>, u64>,
}

impl AskedReads {
    /// Records a request's context and returns whether it is newer than all earlier ones from its
    /// sender.
    pub(crate) fn is_new(&mut self, term: u64, name: &[u8]) -> bool {
        if term != self.term {
            *self = AskedReads { term, newest: BTreeMap::new() };
        }
        // Other implementations may use a different context format.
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
