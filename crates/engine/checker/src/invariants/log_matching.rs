//! Log matching: if two logs have an entry with the same index and term, they are identical up to
//! that entry (Raft §5.3).
//!
//! For each `(index, term)`, the check stores the entry's digest and the term of the preceding
//! entry, and compares every later append against them. By induction on the index, that is enough
//! to show that the whole prefixes match, so each append costs constant time.
//!
//! An entry is forgotten if only one node ever had it, and that node crashed before persisting it.
//! A sole voter may then win the same term again and append something else at that index. If the
//! crash also lost the term, another node may do so.

use squall_system::{NodeId, RaftTerm};

use crate::index_table::IndexTable;
use crate::per_node::PerNode;
use crate::replica::Replica;
use crate::violation_log::{NodeEvent, ViolationLog};

invariant! {
    /// logs that share an entry are identical up to that entry (Raft §5.3)
    LogMatching needs Append {
        /// two entries with the same index and term differ in content or predecessor
        Diverged = "diverged" from [LOG],
        /// a node appended an entry that left a gap in its log
        Gap = "gap" from [LOG],
        /// a node appended an entry with a lower term than the preceding one
        TermDecreased = "term-decreased" from [LOG],
    }
}

/// The first report of an entry with a particular index and term.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SeenEntry {
    term: u64,
    digest: u64,
    /// The term of the preceding entry, or `None` if it was unknown to every node that appended
    /// this entry.
    previous_term: Option<u64>,
    node: NodeId,
    seq: u64,
    /// Whether more than one node has had this entry.
    is_shared: bool,
}

/// Tracks every entry that has ever been in any node's log.
#[derive(Debug, Default)]
pub(crate) struct LogMatching {
    /// The entries seen at each index, one per term. There is almost always just one.
    entries: IndexTable<Vec<SeenEntry>>,
    /// The term and persisted log index of each node at its most recent recovery. Later terms and
    /// entries may have been lost in the crash.
    recovered: PerNode<Recovered>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Recovered {
    term: u64,
    /// The last index that the node had persisted before the crash.
    durable: u64,
    /// The sequence number of the recovery event.
    seq: u64,
}

impl LogMatching {
    /// Returns the term at `index` in the log that ends with the entry `last`, given as
    /// `(index, term)`. Returns `None` if it can't be determined.
    ///
    /// This follows the chain of predecessors, so it takes time proportional to the distance
    /// between the two indexes.
    pub(crate) fn term_in_log(&self, last: (u64, u64), index: u64) -> Option<u64> {
        let (mut at, mut term) = last;
        while at > index {
            let known = self.entries.get(at)?;
            term = known.iter().find(|known| known.term == term)?.previous_term?;
            at -= 1;
        }
        (at == index).then_some(term)
    }

    /// Records that a node has restarted in `term`. `durable` is the last log index that it had
    /// persisted before the crash.
    pub(crate) fn recovered(&mut self, event: NodeEvent<'_>, term: u64, durable: u64) {
        self.recovered[event.node] = Recovered { term, durable, seq: event.seq };
    }

    /// Checks an append against the state of `replica` before the event.
    pub(crate) fn append(
        &mut self,
        event: NodeEvent<'_>,
        replica: &Replica,
        (index, term, digest): (u64, u64, u64),
        violations: &mut ViolationLog,
    ) {
        let NodeEvent { node, seq, .. } = event;
        let log = &replica.log;
        let last = log.last_index();
        if index > last + 1 {
            let message =
                format!("n{node} has a gap in its log: entry {index} follows index {last}");
            violations.report_at(event, Kind::Gap, &[log.seq_at(last)], message);
            return;
        }

        let previous_term = log.term_at(index - 1);
        if previous_term.is_some_and(|previous| previous > term) {
            let message = format!(
                "n{node} has entry {index} (term {}) in its log after an entry from a later term",
                RaftTerm(term)
            );
            violations.report_at(event, Kind::TermDecreased, &[log.seq_at(index - 1)], message);
        }

        let new = SeenEntry { term, digest, previous_term, node, seq, is_shared: false };
        self.compare(index, new, violations);
    }

    /// Compares an appended entry with the first one that had the same index and term.
    fn compare(&mut self, index: u64, new: SeenEntry, violations: &mut ViolationLog) {
        let Some(known) = self.entries.slot(index) else { return };
        let Some(old) = known.iter_mut().find(|old| old.term == new.term) else {
            known.reserve_exact(1);
            known.push(new);
            return;
        };

        // An entry that a crash has erased from its only log may be replaced, as the module
        // documentation explains.
        let kept = self.recovered[old.node];
        let was_lost = !old.is_shared && old.seq < kept.seq && index > kept.durable;
        if was_lost && (old.node == new.node || old.term > kept.term) {
            *old = new;
            return;
        }

        old.is_shared |= old.node != new.node;
        let predecessor_differs =
            old.previous_term.zip(new.previous_term).is_some_and(|(old, new)| old != new);
        old.previous_term = old.previous_term.or(new.previous_term);

        if old.digest != new.digest || predecessor_differs {
            let old = *old;
            self.report_divergence(index, [old, new], predecessor_differs, violations);
        }
    }

    /// Reports that two entries with the same index and term differ.
    fn report_divergence(
        &self,
        index: u64,
        [old, new]: [SeenEntry; 2],
        predecessor_differs: bool,
        violations: &mut ViolationLog,
    ) {
        let mut evidence = vec![(old.node, old.seq), (new.node, new.seq)];
        if predecessor_differs {
            let terms = [old.previous_term, new.previous_term];
            for predecessor in self.entries.get(index - 1).into_iter().flatten() {
                if terms.contains(&Some(predecessor.term)) {
                    evidence.push((predecessor.node, predecessor.seq));
                }
            }
        }

        let what = if predecessor_differs {
            "the preceding entries differ"
        } else {
            "its contents differ"
        };
        let entry = format!("entry {index} (term {})", RaftTerm(new.term));
        let message = if old.node == new.node {
            format!("n{} has had {entry} twice, but {what}", new.node)
        } else {
            format!("n{} and n{} both have {entry}, but {what}", old.node, new.node)
        };
        violations.report(Kind::Diverged, &evidence, message);
    }
}
