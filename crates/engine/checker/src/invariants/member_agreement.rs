//! Once the replicas have converged, they agree on the members of the cluster.
//!
//! The `config-safety` check compares the configurations at each index, but many systems can't report
//! that index. This check needs none. The members are a function of the log, so nodes that have
//! applied the same log must end up with the same ones. For example, a follower that restarts without
//! the latest change keeps counting its quorums among the old voters.
//!
//! Correct nodes disagree for a moment during every change, so a disagreement is only a violation if
//! it lasts. The simulator decides that, by waiting for the nodes to agree.

use std::cmp::Reverse;

use squall_system::{NodeId, NodeSet};
use squall_trace::Violation;

use crate::configuration::Configuration;
use crate::per_node::PerNode;
use crate::replica::Replica;

invariant! {
    /// replicas that have applied the whole log agree on the members of the cluster
    MemberAgreement needs Apply, Members, End {
        /// two replicas kept different voters or learners after healing
        Diverged = "diverged" from [APPLY, CONF],
    }
}

/// The result of comparing the replicas' configurations at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberComparison {
    /// Fewer than two replicas can be compared.
    Impossible,
    /// All replicas that can be compared have the same members.
    Equal,
    /// Two replicas disagree. This is the violation to report if they keep doing so.
    Different(Box<Violation>),
}

/// Compares the configurations of those `nodes` that have applied the log up to `index`.
pub(crate) fn compare(nodes: NodeSet, index: u64, replicas: &PerNode<Replica>) -> MemberComparison {
    let mut settled: Vec<(NodeId, Configuration)> = nodes
        .iter()
        .filter_map(|node| Some((node, applied_configuration(&replicas[node], index)?)))
        .collect();
    settled.sort_by_key(|(node, _)| Reverse(replicas[*node].applied));

    // Compare the most advanced replica with each of the others.
    let Some((&(first, expected), others)) = settled.split_first() else {
        return MemberComparison::Impossible;
    };
    let mut result = MemberComparison::Impossible;
    for &(node, actual) in others {
        // A node that has been removed may never learn of that.
        if !expected.members().contains(node) && replicas[node].applied < replicas[first].applied {
            continue;
        }
        if have_same_members(expected, actual) {
            result = MemberComparison::Equal;
            continue;
        }

        let message = format!(
            "n{first} and n{node} disagree about the members, although both have applied up to \
             index {}: n{first} has ({expected}), and n{node} has ({actual})",
            replicas[node].applied
        );
        let mut evidence = Vec::new();
        for id in [first, node] {
            evidence.push((id, replicas[id].since.configuration));
            evidence.push((id, replicas[id].since.applied));
        }
        let violation = Violation::new(Kind::Diverged, message).with_events(&evidence);
        return MemberComparison::Different(Box::new(violation));
    }
    result
}

/// Returns the configuration of a running replica that has applied the log up to `index`, unless it may
/// come from an entry that the replica has not applied. Some libraries use such an entry at once
/// (Raft §6), and it may never be committed.
pub(crate) fn applied_configuration(replica: &Replica, index: u64) -> Option<Configuration> {
    let configuration = replica.configuration?;
    let may_be_pending = configuration.index > Some(replica.applied)
        || replica.log.first_change_after(replica.applied).is_some();
    (replica.live && replica.applied >= index.max(1) && !may_be_pending).then_some(configuration)
}

/// Returns whether two configurations have the same members in the same roles.
fn have_same_members(a: Configuration, b: Configuration) -> bool {
    a.voters == b.voters && a.outgoing == b.outgoing && a.learners == b.learners
}
