use squall_sim::RngStream;
use squall_sim::partition::DirectedLink;
use squall_system::{NodeId, NodeSet, System};

use super::Injector;
use crate::cluster::{NodeLifecycle, SimNode};

impl<S: System> Injector<'_, '_, S> {
    /// Returns the subset of `victims` that `budget.unavailable` allows, chosen at random if not
    /// all of them fit.
    pub(super) fn within_budget(&self, victims: NodeSet, stream: &mut RngStream) -> NodeSet {
        let Some(budget) = self.world.scenario().budget.unavailable else { return victims };
        let gone = self.unavailable(&[]);
        let mut left = budget.saturating_sub(gone.len() as u64);
        let mut taken = victims.intersection(gone);
        let mut free = victims.difference(gone);
        while left > 0 && !free.is_empty() {
            let at = stream.below(free.len() as u64) as usize;
            let id = free.iter().nth(at).expect("the index is within the set");
            free.remove(id);
            taken.insert(id);
            left -= 1;
        }
        // Taking a node down can also cut others off from a majority.
        if self.unavailable_without(taken, &[]).len() as u64 > budget.max(gone.len() as u64) {
            return victims.intersection(gone);
        }
        taken
    }

    /// Returns `true` if `budget.unavailable` allows these links to be cut as well.
    pub(super) fn budget_allows_cut(&self, pairs: &[DirectedLink]) -> bool {
        let Some(budget) = self.world.scenario().budget.unavailable else { return true };
        let gone = self.unavailable(pairs).len() as u64;
        gone <= budget || gone == self.unavailable(&[]).len() as u64
    }

    /// Returns the members that count against `budget.unavailable` if the links in `cut` are cut
    /// too. These are the members that are down, paused, about to stop, on a faulty disk, or unable
    /// to reach a majority.
    pub(super) fn unavailable(&self, cut: &[DirectedLink]) -> NodeSet {
        self.unavailable_without(NodeSet::EMPTY, cut)
    }

    fn unavailable_without(&self, taken: NodeSet, cut: &[DirectedLink]) -> NodeSet {
        let is_member = |node: &&SimNode<S>| {
            !matches!(node.status(), NodeLifecycle::New | NodeLifecycle::Removed)
        };
        let members: NodeSet =
            self.cluster.iter().filter(is_member).map(|node| node.id()).collect();
        let now = self.world.now();
        let works = |id: NodeId| self.cluster[id].is_available(now);
        let up: NodeSet = members.iter().filter(|&id| works(id) && !taken.contains(id)).collect();
        unavailable(members, up, |pair| cut.contains(&pair) || self.nemesis.cuts.contains(pair))
    }
}

/// Returns the members that are not in `up`, or that lack two-way connections to a majority of the
/// members.
pub fn unavailable(
    members: NodeSet,
    up: NodeSet,
    is_cut: impl Fn(DirectedLink) -> bool,
) -> NodeSet {
    let reaches = |id, other| id == other || !is_cut((id, other)) && !is_cut((other, id));
    let works = |id: NodeId| {
        let reached = up.iter().filter(|&other| reaches(id, other)).count();
        up.contains(id) && reached >= members.majority()
    };
    members.iter().filter(|&id| !works(id)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_without_majority_is_unavailable() {
        let away = |members, up, cut: &[DirectedLink]| {
            unavailable(members, up, |pair| cut.contains(&pair))
        };
        let all = NodeSet::first_n(5);
        let set = |ids: &[NodeId]| ids.iter().copied().collect::<NodeSet>();
        assert_eq!(away(all, all, &[]), NodeSet::EMPTY);
        assert_eq!(away(all, set(&[1, 2, 3, 5]), &[]), set(&[4]));
        let isolated = squall_sim::partition::isolate(2, all);
        assert_eq!(away(all, all, &isolated), set(&[2]));
        assert_eq!(away(all, set(&[1, 2, 3, 4]), &isolated), set(&[2, 5]));
        assert_eq!(away(all, set(&[1, 2, 3]), &isolated), all);
        // A link that is cut in one direction counts as broken.
        assert_eq!(away(set(&[1, 2]), set(&[1, 2]), &[(1, 2)]), set(&[1, 2]));
    }
}
