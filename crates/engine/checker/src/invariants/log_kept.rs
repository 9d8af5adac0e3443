//! What a node reported as durable is in its log when it starts again, entry by entry (*Raft figure
//! 2: persistent state; §5.3: an acknowledged entry is on stable storage*).
//!
//! Entries that it finds beyond that are not durable yet: the next loss of power may take them.
//!
//! A node is not judged if a fault took durable data from its disk.

use squall_system::{NodeId, NodeSet, Note};

use crate::findings::{Findings, NodeNote};
use crate::per_node::PerNode;
use crate::replica::Replica;

invariant! {
    /// what a node made durable is in its log when it starts again (figure 2)
    "log-kept" needs Append, Durable, Restart {
        /// a node restarted without entries that it had made durable
        Forgotten = "forgotten",
        /// a node restarted with another entry in place of a durable one
        Changed = "changed",
    }
}

/// Remembers what each node had made durable.
#[derive(Debug, Default)]
pub(crate) struct LogKept {
    /// The last index that was durable, and the event that reported it.
    kept: PerNode<(u64, u64)>,
    /// The index of a snapshot that took the place of the log and is not durable yet: the old log
    /// may come back, with another entry there. 0 for none.
    replaced_at: PerNode<u64>,
    damaged: NodeSet,
}

impl LogKept {
    /// A fault that takes durable data struck the disk of a node.
    pub(crate) fn damaged(&mut self, node: NodeId) {
        self.damaged.insert(node);
    }

    /// The last index that a node reported as durable and that nothing has replaced since.
    pub(crate) fn until(&self, node: NodeId) -> u64 {
        self.kept[node].0
    }

    /// A node has reported all that it recovered; `replica` is as it was before it went on.
    pub(crate) fn recovered(
        &self,
        event: NodeNote<'_>,
        replica: &Replica,
        findings: &mut Findings,
    ) {
        let (kept, seq) = self.kept[event.node];
        let held = replica.log.last_index();
        if held < kept && !self.damaged.contains(event.node) {
            findings.report(
                Kind::Forgotten,
                &[seq, replica.log.seq_at(held), event.seq].map(|seq| (event.node, seq)),
                format!(
                    "n{} had made its log durable up to {kept} and recovered one up to {held}",
                    event.node
                ),
            );
        }
    }

    /// Compares an entry that a node recovers, or the one in front of its log, with what the node
    /// had there when it reported it as durable. A digest that is not reported is not compared.
    fn compare(
        &self,
        event: NodeNote<'_>,
        replica: &Replica,
        (index, term, digest): (u64, u64, Option<u64>),
        findings: &mut Findings,
    ) {
        let (kept, seq) = self.kept[event.node];
        let is_replaced = index == self.replaced_at[event.node];
        if index > kept || is_replaced || self.damaged.contains(event.node) {
            return;
        }
        let old = &replica.last_life;
        let Some(old_term) = old.term_at(index) else { return };
        let old_digest = old.entry(index).map(|entry| entry.digest);
        let is_other = old_digest.zip(digest).is_some_and(|(old, new)| old != new);
        if old_term != term || is_other {
            findings.report(
                Kind::Changed,
                &[old.seq_at(index), seq, event.seq].map(|seq| (event.node, seq)),
                format!(
                    "n{} had made an entry of term {old_term} durable at index {index} and \
                     recovered {} of term {term} there",
                    event.node,
                    if old_term == term { "another one" } else { "one" }
                ),
            );
        }
    }

    /// Takes in a note; `replica` is as it was before.
    pub(crate) fn observe(
        &mut self,
        event: NodeNote<'_>,
        replica: &Replica,
        findings: &mut Findings,
    ) {
        let (kept, _) = self.kept[event.node];
        match *event.note {
            Note::Recovered { first_index, base_term, .. } if base_term != 0 => {
                let front = (first_index.saturating_sub(1), base_term, None);
                self.compare(event, replica, front, findings);
            }
            Note::Append { index, term, digest, .. } if replica.recovers => {
                self.compare(event, replica, (index, term, Some(digest)), findings);
            }
            Note::Persisted { last_index, .. } => {
                self.kept[event.node] = (last_index, event.seq);
                self.replaced_at[event.node] = 0;
            }
            // From here on the disk may hold the old end or the new one.
            Note::Truncate { from } if from <= kept => {
                self.kept[event.node].0 = from.saturating_sub(1);
            }
            Note::SnapshotInstalled { index, .. } => {
                self.kept[event.node].0 = kept.min(index);
                self.replaced_at[event.node] = index;
            }
            _ => {}
        }
    }
}
