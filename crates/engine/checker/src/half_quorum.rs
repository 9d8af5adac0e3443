//! The conditions under which [half of the voters](squall_system::RaftVariation::HalfQuorumCommits) may
//! commit an entry.
//!
//! Two of four voters meet every majority, so no leader can be elected without their entry. But a change
//! of members brings other majorities:
//!
//! * **While it is pending,** the next configuration has some. During the removal of n4, {n1 n4} could
//!   commit while {n2 n3} elects.
//! * **Just after it,** so has the previous one, if configurations take effect on commit. Once n1 has
//!   committed the addition of n4, {n1 n4} could commit while n2 and n3, which haven't heard of that
//!   commit, elect a leader of three.
//!
//! A removed node may never learn of its removal. It stops being a danger once the others have longer
//! logs, because they then refuse it their votes (Raft §5.4.1).

use squall_system::{NodeId, NodeSet};

use crate::per_node::PerNode;
use crate::replica::Replica;

/// An entry that a leader commits without a majority.
#[derive(Clone, Copy)]
pub(crate) struct HalfCommit<'a> {
    pub(crate) leader: &'a Replica,
    pub(crate) index: u64,
    /// The voters that have the entry.
    pub(crate) holders: NodeSet,
    /// The commit index before this entry.
    pub(crate) committed: u64,
}

impl HalfCommit<'_> {
    /// Returns whether no leader can be elected without the entry.
    pub(crate) fn is_safe(self, replicas: &PerNode<Replica>) -> bool {
        let Some(configuration) = self.leader.configuration else { return false };
        let is_changing = !configuration.outgoing.is_empty()
            || configuration.index > Some(self.committed)
            || self.leader.log.first_change_after(self.committed).is_some();

        !is_changing
            && configuration.meets_every_quorum(self.holders)
            && !replicas.iter().any(|(node, _)| self.could_win_without_entry(node, replicas))
    }

    /// Returns whether `node` lacks the entry, and could be elected in its own configuration.
    fn could_win_without_entry(self, node: NodeId, replicas: &PerNode<Replica>) -> bool {
        let candidate = &replicas[node];
        let Some(configuration) = candidate.configuration.or(candidate.previous_configuration)
        else {
            return false;
        };

        // Only voters count as holders, but a removed node may have received the entry too.
        let has_entry = self.holders.contains(node)
            || candidate.durable >= self.index
                && candidate.log_on_disk().term_at(self.index)
                    == self.leader.log.term_at(self.index);
        if has_entry || !configuration.all_voters().contains(node) {
            return false;
        }

        let others = configuration.all_voters().difference(self.holders).iter();
        let supporters =
            others.filter(|voter| last_entry(&replicas[*voter]) <= last_entry(candidate));
        configuration.has_quorum(supporters.collect())
    }
}

/// Returns the term and the index of a node's last durable entry, by which voters compare logs.
fn last_entry(replica: &Replica) -> (Option<u64>, u64) {
    (replica.log_on_disk().term_at(replica.durable), replica.durable)
}
