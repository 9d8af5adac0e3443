//! After all faults are healed, nodes that have applied the same index have the same state.

use squall_system::{NodeId, NodeSet};
use squall_trace::Violation;

use crate::per_node::PerNode;
use crate::replica::Replica;
use crate::violation_log::ViolationLog;

invariant! {
    /// all replicas reach the same state after faults are healed
    Convergence needs Apply, End, ReplicasCompared {
        /// two replicas had different states at the same index
        Diverged = "diverged" from [APPLY],
    }
}

/// Returns the violation for replicas whose states differ.
#[must_use]
pub fn diverged(message: String) -> Violation {
    Violation::new(Kind::Diverged, message)
}

/// Returns the applied index, the state digest and the ID of each running member, in ascending order.
fn final_states(members: NodeSet, replicas: &PerNode<Replica>) -> Vec<(u64, u64, NodeId)> {
    let mut reported: Vec<_> = members
        .iter()
        .map(|node| (node, &replicas[node]))
        .filter(|(_, replica)| replica.live)
        .filter_map(|(node, replica)| Some((replica.applied, replica.state?, node)))
        .collect();
    reported.sort_unstable();
    reported
}

/// Returns `true` if two running members have reported a state for the same applied index.
pub(crate) fn can_compare(members: NodeSet, replicas: &PerNode<Replica>) -> bool {
    final_states(members, replicas).windows(2).any(|pair| pair[0].0 == pair[1].0)
}

/// Checks that running members with the same applied index have the same state digest. `seq` is the
/// sequence number of the event that triggers the comparison.
pub(crate) fn compare(
    seq: u64,
    members: NodeSet,
    replicas: &PerNode<Replica>,
    violations: &mut ViolationLog,
) {
    let since = |node| replicas[node].since.applied;
    for pair in final_states(members, replicas).windows(2) {
        let [(index, state, node), (other_index, other_state, other)] = *pair else { continue };
        if index == other_index && state != other_state {
            violations.report(
                Kind::Diverged,
                &[(node, since(node)), (other, since(other)), (0, seq)],
                format!(
                    "n{node} and n{other} have different states although both have applied up to \
                     index {index}"
                ),
            );
        }
    }
}
