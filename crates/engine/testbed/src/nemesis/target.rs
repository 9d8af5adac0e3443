use squall_scenario::Target;
use squall_sim::RngStream;
use squall_system::{NodeId, NodeSet, System};

use super::Injector;
use super::missed::MissReason;
use crate::cluster::NodeLifecycle;

impl<S: System> Injector<'_, '_, S> {
    /// Resolves a target to a non-empty set of running nodes, or returns the reason why there are
    /// none.
    pub(super) fn require_targets(
        &self,
        target: Target,
        stream: &mut RngStream,
    ) -> Result<NodeSet, MissReason> {
        let targets = self.targets(target, stream);
        if targets.is_empty() { Err(self.miss_reason(target)) } else { Ok(targets) }
    }

    /// Returns the reason why no running node matches `target`.
    pub(super) fn miss_reason(&self, target: Target) -> MissReason {
        let Target::Node(node) = target else { return MissReason::NoRunningTarget };
        match self.cluster[node].status() {
            NodeLifecycle::Up | NodeLifecycle::Down => MissReason::Down(node),
            NodeLifecycle::Halted => MissReason::Halted(node),
            NodeLifecycle::New | NodeLifecycle::Removed => MissReason::NotMember(node),
        }
    }

    /// Resolves a target to a possibly empty set of running nodes.
    pub(super) fn targets(&self, target: Target, stream: &mut RngStream) -> NodeSet {
        let up = self.cluster.iter().filter(|node| node.is_up()).map(|node| node.id()).collect();
        resolve(target, up, || self.cluster.leader(), stream)
    }
}

/// Resolves a fault target, given the running nodes and the current leader. The result is empty if
/// no running node matches.
pub fn resolve(
    target: Target,
    up: NodeSet,
    leader: impl FnOnce() -> Option<NodeId>,
    stream: &mut RngStream,
) -> NodeSet {
    let drawn = match target {
        Target::All => return up,
        Target::Node(id) => return up.intersection([id].into_iter().collect()),
        Target::Leader => leader().or_else(|| pick_one(up, stream)),
        Target::Follower => pick_one(up.difference(leader().into_iter().collect()), stream),
        Target::Any => pick_one(up, stream),
    };
    drawn.into_iter().collect()
}

/// Picks a random node, or returns `None` if the set is empty.
pub(super) fn pick_one(set: NodeSet, stream: &mut RngStream) -> Option<NodeId> {
    if set.is_empty() {
        return None;
    }
    set.iter().nth(stream.below(set.len() as u64) as usize)
}
