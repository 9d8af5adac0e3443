//! Which nodes does a fault strike? This is found when it begins.

use squall_scenario::Target;
use squall_sim::Stream;
use squall_system::{NodeId, NodeSet, System};

use super::Injector;
use super::missed::MissReason;
use crate::cluster::Status;

impl<S: System> Injector<'_, '_, S> {
    /// The nodes that fit a target at this moment, or why there are none.
    pub(super) fn meant(&self, target: Target, stream: &mut Stream) -> Result<NodeSet, MissReason> {
        let meant = self.targets(target, stream);
        if meant.is_empty() { Err(self.why_no_victim(target)) } else { Ok(meant) }
    }

    /// Why no node fits a target at this moment.
    pub(super) fn why_no_victim(&self, target: Target) -> MissReason {
        let Target::Node(node) = target else { return MissReason::NobodyUp };
        match self.cluster[node].status() {
            Status::Up | Status::Down => MissReason::Down(node),
            Status::Halted => MissReason::Halted(node),
            Status::New | Status::Removed => MissReason::NoMember(node),
        }
    }

    /// The nodes that fit a target at this moment; none if all are down.
    pub(super) fn targets(&self, target: Target, stream: &mut Stream) -> NodeSet {
        let up = self.cluster.iter().filter(|slot| slot.is_up()).map(|slot| slot.id()).collect();
        resolve(target, up, || self.cluster.leader(), stream)
    }
}

/// The nodes that fit a target, given those that are up and the leader.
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

/// Draws one of the nodes; `None` of the empty set.
pub(super) fn draw_one(set: NodeSet, stream: &mut Stream) -> Option<NodeId> {
    if set.is_empty() {
        return None;
    }
    set.iter().nth(stream.below(set.len() as u64) as usize)
}
