//! Translation of a random membership change into concrete requests for the current configuration.
//!
//! Only changes that an operator could legitimately request are generated. A removed node may be
//! added again, but it keeps its old disk: reusing a node id with an empty disk could make it vote
//! twice in one term.

use squall_scenario::{MemberChange, MemberKind};
use squall_sim::{Chance, Stream, StreamName};
use squall_system::{Admin, ConfChange, NodeId, NodeSet, Transition};

use super::target::draw_one;

/// The membership of a cluster at the time a change is requested.
#[derive(Clone, Copy, Debug)]
pub struct Roster {
    /// The voting members.
    pub voters: NodeSet,
    /// The non-voting members.
    pub learners: NodeSet,
    /// The non-members that are able to join.
    pub outsiders: NodeSet,
    /// The current leader, or 0 if there is none.
    pub leader: NodeId,
}

/// Picks `count` random nodes, or all of them if there are fewer.
fn draw_some(mut from: NodeSet, count: u64, stream: &mut Stream) -> NodeSet {
    let mut drawn = NodeSet::EMPTY;
    for _ in 0..count {
        let Some(id) = draw_one(from, stream) else { break };
        from.remove(id);
        drawn.insert(id);
    }
    drawn
}

/// Returns the requests that carry out a membership change, to be sent in order.
///
/// The list is empty if the change is impossible for the current members or would violate the voter
/// bounds.
#[must_use]
pub fn steps(change: &MemberChange, roster: Roster) -> Vec<Admin> {
    use ConfChange::{AddLearner, AddVoter, Remove};
    let Roster { voters, learners, outsiders, leader } = roster;
    let stream = &mut Chance::new(change.draw).stream(StreamName::Nemesis(0));
    let count = voters.len() as u64;
    let room = change.voters.most.saturating_sub(count);
    let spare = count.saturating_sub(change.voters.least);
    let outsider = draw_one(outsiders, stream);
    let voter = draw_one(voters, stream);
    let single = |changes: &[ConfChange]| {
        let step = |one: &ConfChange| {
            let transition = if change.joint { Transition::Joint } else { Transition::Auto };
            Admin::Reconfigure { changes: vec![*one], transition }
        };
        Some(changes.iter().map(step).collect())
    };
    let together = |changes: Vec<ConfChange>| {
        (!changes.is_empty())
            .then(|| vec![Admin::Reconfigure { changes, transition: Transition::Auto }])
    };
    let found = match change.kind {
        MemberKind::Add if room > 0 => outsider.and_then(|id| single(&[AddVoter(id)])),
        MemberKind::AddLearner => outsider.and_then(|id| single(&[AddLearner(id)])),
        MemberKind::Promote if room > 0 => match draw_one(learners, stream) {
            Some(id) => single(&[AddVoter(id)]),
            None => outsider.and_then(|id| single(&[AddLearner(id), AddVoter(id)])),
        },
        MemberKind::Demote if spare > 0 => voter.and_then(|id| single(&[AddLearner(id)])),
        MemberKind::Remove => {
            let followers = voters.difference([leader].into_iter().filter(|&id| id > 0).collect());
            let removable = if spare > 0 { followers.union(learners) } else { learners };
            draw_one(removable, stream).and_then(|id| single(&[Remove(id)]))
        }
        MemberKind::RemoveLeader if spare > 0 && voters.contains(leader) => {
            single(&[Remove(leader)])
        }
        MemberKind::Replace => match (outsider, voter) {
            (Some(new), Some(old)) => together(vec![AddVoter(new), Remove(old)]),
            _ => None,
        },
        MemberKind::Rejoin if spare > 0 => voter.and_then(|id| single(&[Remove(id), AddVoter(id)])),
        MemberKind::Grow if room > 0 => {
            let more = 1 + stream.below(room);
            together(draw_some(outsiders, more, stream).iter().map(AddVoter).collect())
        }
        MemberKind::Shrink if spare > 0 => {
            let fewer = 1 + stream.below(spare);
            together(draw_some(voters, fewer, stream).iter().map(Remove).collect())
        }
        MemberKind::Reshape => together(reshape(change, roster, stream)),
        MemberKind::Transfer => {
            let others = voters.iter().filter(|&id| id != leader).collect();
            draw_one(others, stream).map(|to| vec![Admin::Transfer { to }])
        }
        _ => None,
    };
    found.unwrap_or_default()
}

/// Returns the voter set after each reconfiguration in `steps`.
pub(crate) fn each_after(steps: &[Admin], roster: Roster) -> Vec<NodeSet> {
    let mut voters = roster.voters;
    let after = steps.iter().filter_map(|step| {
        let Admin::Reconfigure { changes, .. } = step else { return None };
        for change in changes {
            match *change {
                ConfChange::AddVoter(id) => voters.insert(id),
                ConfChange::AddLearner(id) | ConfChange::Remove(id) => voters.remove(id),
            }
        }
        Some(voters)
    });
    after.collect()
}

/// Returns the changes that lead to a random set of voters. Each departing voter is either removed
/// or demoted to learner.
fn reshape(change: &MemberChange, roster: Roster, stream: &mut Stream) -> Vec<ConfChange> {
    let all = roster.voters.union(roster.learners).union(roster.outsiders);
    let bounds = change.voters;
    let least = bounds.least.min(all.len() as u64);
    let most = bounds.most.min(all.len() as u64);
    let count = least + stream.below(most - least + 1);
    let voters = draw_some(all, count, stream);
    let new = voters.difference(roster.voters).iter().map(ConfChange::AddVoter);
    let old = roster.voters.difference(voters).iter().map(|id| match stream.below(2) {
        0 => ConfChange::Remove(id),
        _ => ConfChange::AddLearner(id),
    });
    new.chain(old).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use squall_scenario::VoterBounds;

    fn roster() -> Roster {
        Roster {
            voters: NodeSet::first(4),
            learners: [5].into_iter().collect(),
            outsiders: [6, 7].into_iter().collect(),
            leader: 2,
        }
    }

    fn all(kind: MemberKind, least: u64, most: u64) -> Vec<Vec<Admin>> {
        let voters = VoterBounds { least, most };
        (0..50)
            .map(|draw| steps(&MemberChange { kind, draw, joint: false, voters }, roster()))
            .collect()
    }

    /// Returns the number of voters after each step.
    fn voters_after(steps: &[Admin]) -> Vec<usize> {
        each_after(steps, roster()).into_iter().map(NodeSet::len).collect()
    }

    #[test]
    fn every_kind_makes_a_change_and_none_leaves_the_bounds() {
        for kind in MemberKind::ALL {
            let name = kind.name();
            let drawn = all(kind, 3, 5);
            assert!(drawn.iter().all(|steps| !steps.is_empty()), "{name}");
            for steps in &drawn {
                let counts = voters_after(steps);
                assert!(counts.iter().all(|count| (3..=5).contains(count)), "{name} {steps:?}");
            }
        }
    }

    #[test]
    fn what_the_bounds_forbid_is_not_asked() {
        for kind in [MemberKind::Add, MemberKind::Promote, MemberKind::Grow] {
            assert!(all(kind, 1, 4).iter().all(Vec::is_empty), "{kind:?}");
        }
        for kind in [MemberKind::Demote, MemberKind::RemoveLeader, MemberKind::Shrink] {
            assert!(all(kind, 4, 9).iter().all(Vec::is_empty), "{kind:?}");
        }
    }

    #[test]
    fn a_rejoin_takes_two_steps() {
        for steps in all(MemberKind::Rejoin, 1, 7) {
            let [Admin::Reconfigure { changes: first, .. }, Admin::Reconfigure { changes, .. }] =
                &steps[..]
            else {
                panic!("{steps:?}");
            };
            assert_eq!(first[..], [ConfChange::Remove(changes[0].node())]);
            assert_eq!(changes[..], [ConfChange::AddVoter(first[0].node())]);
        }
    }

    #[test]
    fn the_leader_is_removed_only_if_it_is_meant() {
        let removes_leader = |steps: &Vec<Admin>| {
            steps.iter().any(|step| match step {
                Admin::Reconfigure { changes, .. } => changes.contains(&ConfChange::Remove(2)),
                Admin::Transfer { .. } => false,
            })
        };
        assert!(all(MemberKind::RemoveLeader, 1, 7).iter().all(removes_leader));
        assert!(!all(MemberKind::Remove, 1, 7).iter().any(removes_leader));
    }
}
