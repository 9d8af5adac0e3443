//! Configurations that nodes use before their entries are committed, as the paper does (*Raft §6*).
//!
//! Such a configuration counts for what the node itself decides. Whether it follows from others, and what
//! administrators are told, is asked when it is committed: before that, another leader may replace it.

use squall_system::{NodeId, Note};

use crate::findings::NodeNote;
use crate::per_node::PerNode;
use crate::replica::Replica;

/// The configurations that wait, with the events that reported them.
#[derive(Debug, Default)]
pub(crate) struct Proposed(PerNode<Vec<(u64, Note)>>);

impl Proposed {
    /// The node starts: it will say again what it uses.
    pub(crate) fn start(&mut self, node: NodeId) {
        self.0[node].clear();
    }

    /// Takes in a note; `replica` already has. Returns the configurations that are committed now.
    pub(crate) fn observe(&mut self, event: NodeNote<'_>, replica: &Replica) -> Vec<(u64, Note)> {
        let waiting = &mut self.0[event.node];
        match *event.note {
            Note::Conf { index, .. } => {
                let is_open = index > replica.commit && replica.log.entry(index).is_some();
                if is_open {
                    waiting.push((event.seq, *event.note));
                    return Vec::new();
                }
                // Those before it are committed, too.
                let before = waiting.extract_if(.., |(_, note)| self::index(note) < index);
                return before.chain([(event.seq, *event.note)]).collect();
            }
            Note::Truncate { from } => waiting.retain(|(_, note)| index(note) < from),
            // The entries that it replaces need not be those that were committed.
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
