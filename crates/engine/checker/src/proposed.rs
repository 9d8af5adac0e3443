//! Configurations that are in use but not yet committed.

use squall_system::{NodeId, Note};

use crate::findings::NodeNote;
use crate::per_node::PerNode;
use crate::replica::Replica;

/// Holds back reported configurations until they are committed.
///
/// A node may adopt a configuration as soon as it appends the entry, as in the paper (Raft §6).
/// That configuration determines the node's own quorums immediately, but a new leader can still
/// overwrite it. Checks that compare configurations across nodes must therefore wait for the
/// commit.
#[derive(Debug, Default)]
pub(crate) struct Proposed(PerNode<Vec<(u64, Note)>>);

impl Proposed {
    /// Forgets a restarting node's pending configurations. It will report them again.
    pub(crate) fn start(&mut self, node: NodeId) {
        self.0[node].clear();
    }

    /// Processes a Raft event, which `replica` must already reflect. Returns the configuration
    /// events that are now committed, with their sequence numbers.
    pub(crate) fn observe(&mut self, event: NodeNote<'_>, replica: &Replica) -> Vec<(u64, Note)> {
        let waiting = &mut self.0[event.node];
        match *event.note {
            Note::Conf { index, .. } => {
                let is_open = index > replica.commit && replica.log.entry(index).is_some();
                if is_open {
                    waiting.push((event.seq, *event.note));
                    return Vec::new();
                }
                // This configuration is committed, so all earlier ones are too.
                let before = waiting.extract_if(.., |(_, note)| self::index(note) < index);
                return before.chain([(event.seq, *event.note)]).collect();
            }
            Note::Truncate { from } => waiting.retain(|(_, note)| index(note) < from),
            // The discarded log may have contained configurations that were never committed.
            Note::SnapshotInstalled { .. } => waiting.clear(),
            Note::Commit { index: commit } => {
                return waiting.extract_if(.., |(_, note)| index(note) <= commit).collect();
            }
            _ => {}
        }
        Vec::new()
    }
}

fn index(note: &Note) -> u64 {
    let Note::Conf { index, .. } = *note else { unreachable!("only configurations wait") };
    index
}
