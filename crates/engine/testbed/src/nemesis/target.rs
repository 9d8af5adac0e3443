use squall_scenario::Target;
use squall_sim::Stream;
use squall_system::{NodeId, NodeSet, System};

use super::Injector;
use super::missed::MissReason;
use crate::cluster::Status;

impl<S: System> Injector<'_, '_, S> {
    /// Resolves a target to a non-empty set of running nodes, or returns the reason why there are
    /// none.
    pub(super) fn meant(&self, target: Target, stream: &mut Stream) -> Result<NodeSet, MissReason> {
        let meant = self.targets(target, stream);
        if meant.is_empty() { Err(self.why_no_victim(target)) } else { Ok(meant) }
    }

    /// Returns the reason why no running node matches `target`.
    pub(super) fn why_no_victim(&self, target: Target) -> MissReason {
        let Target::Node(node) = target else { return MissReason::NobodyUp };
        match self.cluster[node].status() {
            Status::Up | Status::Down => MissReason::Down(node),
            Status::Halted => MissReason::Halted(node),
            Status::New | Status::Removed => MissReason::NoMember(node),
        }
    }

    /// Resolves a target to a possibly empty set of running nodes.
    pub(super) fn targets(&self, target: Target, stream: &mut Stream) -> NodeSet {
        let up = self.cluster.iter().filter(|slot| slot.is_up()).map(|slot| slot.id()).collect();
        resolve(target, up, || self.cluster.leader(), stream)
    }
}

/// Resolves a fault target, given the running nodes and the current leader. The result is empty if
/// no running node matches.
pub fn resolve(
    target: Target,
    up: NodeSet,
    leader: impl FnOnce() -> Option<NodeId>,
    stream: &mut Stream,
) -> NodeSet {
    let drawn = match target {
        Target::All => return up,
        Target::Node(id) => return up.intersection([id].into_iter().collect()),
        Target::Leader => leader().or_else(|| draw_one(up, stream)),
        Target::Follower => draw_one(up.difference(leader().into_iter().collect()), stream),
        Target::Any => draw_one(up, stream),
    };
    drawn.into_iter().collect()
}

/// Picks a random node, or returns `None` if the set is empty.
pub(super) fn draw_one(set: NodeSet, stream: &mut Stream) -> Option<NodeId> {
    if set.is_empty() {
        return None;
    }
    set.iter().nth(stream.below(set.len() as u64) as usize)
}
