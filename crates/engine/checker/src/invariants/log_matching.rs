//! Log matching: entries with the same index and term are the same and follow the same log
//! (*Raft §5.3*).
//!
//! That the logs in front of them agree follows by induction if the terms of the entries directly
//! in front agree, so one look per appended entry is enough.
//!
//! An entry that a node appended, never made durable, never saw in another log, and lost by a
//! crash was never: a cluster of one may win the same term again after that, and fill the place
//! with something else. If its term was lost, too, another node may win that and do the same.

use squall_system::{NodeId, Note};

use crate::by_index::ByIndex;
use crate::findings::{Findings, NodeNote};
use crate::per_node::PerNode;
use crate::replica::Replica;

invariant! {
    /// equal index and term: equal logs up to there (section 5.3)
    "log-matching" needs Append {
        /// two logs agree in index and term of an entry, not in what is before
        Diverged = "diverged",
        /// a node appended an entry that does not follow its last one
        Gap = "gap",
        /// the term of an entry is lower than that of the entry before it
        TermsFall = "terms-fall",
    }
}

/// An entry, as the first node reports it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SeenEntry {
    term: u64,
    digest: u64,
    /// The term of the entry in front; `None` if the node that appended it did not know.
    previous_term: Option<u64>,
    node: NodeId,
    seq: u64,
    /// Whether another node had it, too.
    is_shared: bool,
}

/// Remembers every entry that ever was in a log.
#[derive(Debug, Default)]
pub(crate) struct LogMatching {
    /// By index, from 1. Nearly always of length 1: one term for one index.
    pub(crate) entries: ByIndex<Vec<SeenEntry>>,
    /// What each node had when it last recovered: its crash may have taken the rest.
    recovered: PerNode<Recovered>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Recovered {
    /// The term.
    term: u64,
    /// The last index of the log that was durable.
    durable: u64,
    /// The event that reported it.
    seq: u64,
}

impl LogMatching {
    /// The term of the entry at `index` in the log whose last entry is at `last`, a pair of index
    /// and term. `None` if no node reported it. Takes time in proportion to the distance of the
    /// two.
    pub(crate) fn term_in_log(&self, last: (u64, u64), index: u64) -> Option<u64> {
        let (mut at, mut term) = last;
        while at > index {
            let known = self.entries.get(at)?;
            term = known.iter().find(|known| known.term == term)?.previous_term?;
            at -= 1;
        }
        (at == index).then_some(term)
    }

    /// A node has read its term and its log, of which it had made the entries up to `durable` so.
    pub(crate) fn recovered(&mut self, event: NodeNote<'_>, term: u64, durable: u64) {
        self.recovered[event.node] = Recovered { term, durable, seq: event.seq };
    }

    /// Checks a note against `replica` as it was before.
    pub(crate) fn observe(
        &mut self,
        event: NodeNote<'_>,
        replica: &Replica,
        findings: &mut Findings,
    ) {
        match *event.note {
            Note::Append { index, term, digest, .. } if index > 0 => {
                self.append(event, replica, (index, term, digest), findings);
            }
            _ => {}
        }
    }

    fn append(
        &mut self,
        event: NodeNote<'_>,
        replica: &Replica,
        (index, term, digest): (u64, u64, u64),
        findings: &mut Findings,
    ) {
        let log = &replica.log;
        if index > log.last_index() + 1 {
            let message = format!(
                "n{} appended index {index} after a log that ends at {}",
                event.node,
                log.last_index()
            );
            let end = log.seq_at(log.last_index());
            findings.report(Kind::Gap, &[(event.node, end), (event.node, event.seq)], message);
            return;
        }
        let previous_term = log.term_at(index - 1);
        if previous_term.is_some_and(|previous| previous > term) {
            let message = format!(
                "n{} appended index {index} of term {term} after one of a later term",
                event.node
            );
            let proof = [(event.node, log.seq_at(index - 1)), (event.node, event.seq)];
            findings.report(Kind::TermsFall, &proof, message);
        }
        let (node, seq) = (event.node, event.seq);
        let new = SeenEntry { term, digest, previous_term, node, seq, is_shared: false };
        self.compare(index, new, findings);
    }

    fn compare(&mut self, index: u64, new: SeenEntry, findings: &mut Findings) {
        let Some(known) = self.entries.slot(index) else { return };
        let Some(old) = known.iter_mut().find(|old| old.term == new.term) else {
            known.reserve_exact(1);
            known.push(new);
            return;
        };
        let kept = self.recovered[old.node];
        let was_lost = !old.is_shared && old.seq < kept.seq && index > kept.durable;
        if was_lost && (old.node == new.node || old.term > kept.term) {
            *old = new;
            return;
        }
        old.is_shared |= old.node != new.node;
        let front_differs = match (old.previous_term, new.previous_term) {
            (Some(old), Some(new)) => old != new,
            _ => false,
        };
        old.previous_term = old.previous_term.or(new.previous_term);
        if old.digest != new.digest || front_differs {
            let old = *old;
            let mut proof = vec![(old.node, old.seq), (new.node, new.seq)];
            if front_differs {
                let terms = [old.previous_term, new.previous_term];
                let fronts = self.entries.get(index - 1).into_iter().flatten();
                let fronts = fronts.filter(|front| terms.contains(&Some(front.term)));
                proof.extend(fronts.map(|front| (front.node, front.seq)));
            }
            let what = if front_differs { "another log in front" } else { "another content" };
            findings.report(
                Kind::Diverged,
                &proof,
                format!(
                    "n{} and n{} both hold an entry at index {index} of term {}, with {what}",
                    old.node, new.node, new.term
                ),
            );
        }
    }
}
