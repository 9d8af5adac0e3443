//! Convergence: when the faults are over, nodes that applied the same entries hold the same state.

use squall_system::NodeSet;

use crate::findings::Findings;
use crate::per_node::PerNode;
use crate::replica::Replica;

invariant! {
    /// once all is healed, all replicas hold the same
    "convergence" needs Apply, End {
        /// after healing, two replicas hold different states
        Diverged = "diverged",
    }
}

/// Compares the members that run, at the event `seq`.
pub(crate) fn compare(
    seq: u64,
    members: NodeSet,
    replicas: &PerNode<Replica>,
    findings: &mut Findings,
) {
    let mut reported: Vec<(u64, u64, u64)> = members
        .iter()
        .map(|node| (node, &replicas[node]))
        .filter(|(_, replica)| replica.live && replica.state != 0)
        .map(|(node, replica)| (replica.applied, replica.state, node))
        .collect();
    reported.sort_unstable();
    let since = |node| replicas[node].since.applied;
    for pair in reported.windows(2) {
        let [(index, state, node), (other_index, other_state, other)] = *pair else { continue };
        if index == other_index && state != other_state {
            findings.report(
                Kind::Diverged,
                &[(node, since(node)), (other, since(other)), (0, seq)],
                format!("n{node} and n{other} applied up to {index} and hold different states"),
            );
        }
    }
}
