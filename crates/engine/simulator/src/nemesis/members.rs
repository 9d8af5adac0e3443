//! Translation of a random membership change into concrete requests for the current configuration.
//!
//! Only changes that an operator could legitimately request are generated. A removed node may be
//! added again, but it keeps its old disk: reusing a node id with an empty disk could make it vote
//! twice in one term.

use squall_environment::{KeyedRng, RngStream, StreamKey};
use squall_scenario::{MemberChange, MemberChangeKind};
use squall_system::{AdminRequest, ConfChange, ConfTransition, NodeId, NodeSet};

use super::{pick_many, pick_one};

/// The membership of a cluster at the time a change is requested.
#[derive(Clone, Copy, Debug)]
pub struct ClusterMembers {
    /// The voting members.
    pub voters: NodeSet,
    /// The non-voting members.
    pub learners: NodeSet,
    /// The nodes outside the cluster that are available to join it.
    pub non_members: NodeSet,
    /// The current leader, or 0 if there is none.
    pub leader: NodeId,
}

/// Returns the sequence of requests that carries out a membership change.
///
/// The list is empty if the change is impossible with the current members, or if it would leave too
/// few or too many voters.
#[must_use]
pub fn admin_requests_for(change: &MemberChange, members: ClusterMembers) -> Vec<AdminRequest> {
    try_admin_requests(change, members).unwrap_or_default()
}

/// Implements [`admin_requests_for`], with `None` for a change that is impossible.
fn try_admin_requests(change: &MemberChange, members: ClusterMembers) -> Option<Vec<AdminRequest>> {
    use ConfChange::{AddLearner, AddVoter, Remove};

    let ClusterMembers { voters, learners, non_members, leader } = members;
    let count = voters.len() as u64;
    let room = change.voters.max.saturating_sub(count);
    let spare = count.saturating_sub(change.voters.min);

    let stream = &mut KeyedRng::new(change.seed).stream(StreamKey::Nemesis(0));
    let non_member = pick_one(non_members, stream);
    let voter = pick_one(voters, stream);

    let in_turn = |changes: &[ConfChange]| one_at_a_time(changes, change.joint);
    let requests = match change.kind {
        MemberChangeKind::Add if room > 0 => in_turn(&[AddVoter(non_member?)]),
        MemberChangeKind::AddLearner => in_turn(&[AddLearner(non_member?)]),
        MemberChangeKind::Promote if room > 0 => match pick_one(learners, stream) {
            Some(id) => in_turn(&[AddVoter(id)]),
            None => in_turn(&[AddLearner(non_member?), AddVoter(non_member?)]),
        },
        MemberChangeKind::Demote if spare > 0 => in_turn(&[AddLearner(voter?)]),
        MemberChangeKind::Remove => {
            let followers = voters.iter().filter(|&id| id != leader).collect();
            let removable = if spare > 0 { learners.union(followers) } else { learners };
            in_turn(&[Remove(pick_one(removable, stream)?)])
        }
        MemberChangeKind::RemoveLeader if spare > 0 && voters.contains(leader) => {
            in_turn(&[Remove(leader)])
        }
        MemberChangeKind::Replace => all_at_once(vec![AddVoter(non_member?), Remove(voter?)]),
        MemberChangeKind::Rejoin if spare > 0 => in_turn(&[Remove(voter?), AddVoter(voter?)]),
        MemberChangeKind::Grow if room > 0 => {
            let more = 1 + stream.uniform_below(room);
            all_at_once(pick_many(non_members, more, stream).iter().map(AddVoter).collect())
        }
        MemberChangeKind::Shrink if spare > 0 => {
            let fewer = 1 + stream.uniform_below(spare);
            all_at_once(pick_many(voters, fewer, stream).iter().map(Remove).collect())
        }
        MemberChangeKind::Reshape => all_at_once(reshape(change, members, stream)),
        MemberChangeKind::Transfer => {
            let others = voters.iter().filter(|&id| id != leader).collect();
            vec![AdminRequest::Transfer { to: pick_one(others, stream)? }]
        }
        _ => return None,
    };
    Some(requests)
}

/// Returns one request for each change.
pub(super) fn one_at_a_time(changes: &[ConfChange], is_joint: bool) -> Vec<AdminRequest> {
    let transition = if is_joint { ConfTransition::Joint } else { ConfTransition::Auto };
    let request = |one: &ConfChange| AdminRequest::Reconfigure { changes: vec![*one], transition };
    changes.iter().map(request).collect()
}

/// Returns a single request for all changes, or no request if there are none.
fn all_at_once(changes: Vec<ConfChange>) -> Vec<AdminRequest> {
    if changes.is_empty() {
        return Vec::new();
    }
    vec![AdminRequest::Reconfigure { changes, transition: ConfTransition::Auto }]
}

/// Returns the voter set after each reconfiguration in `steps`.
pub(crate) fn voters_after_each(steps: &[AdminRequest], members: ClusterMembers) -> Vec<NodeSet> {
    let mut voters = members.voters;
    let mut after = Vec::new();
    for step in steps {
        let AdminRequest::Reconfigure { changes, .. } = step else { continue };
        for change in changes {
            match *change {
                ConfChange::AddVoter(id) => voters.insert(id),
                ConfChange::AddLearner(id) | ConfChange::Remove(id) => voters.remove(id),
            }
        }
        after.push(voters);
    }
    after
}

/// Returns the membership changes that turn the current voters into a randomly chosen set. Each
/// departing voter is either removed or demoted to learner.
fn reshape(
    change: &MemberChange,
    members: ClusterMembers,
    stream: &mut RngStream,
) -> Vec<ConfChange> {
    let all = members.voters.union(members.learners).union(members.non_members);
    let bounds = change.voters;
    let min = bounds.min.min(all.len() as u64);
    let max = bounds.max.min(all.len() as u64);
    let count = min + stream.uniform_below(max - min + 1);
    let voters = pick_many(all, count, stream);

    let new = voters.difference(members.voters).iter().map(ConfChange::AddVoter);
    let old = members.voters.difference(voters).iter().map(|id| match stream.uniform_below(2) {
        0 => ConfChange::Remove(id),
        _ => ConfChange::AddLearner(id),
    });
    new.chain(old).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use squall_scenario::VoterBounds;

    fn members() -> ClusterMembers {
        ClusterMembers {
            voters: NodeSet::first_n(4),
            learners: [5].into_iter().collect(),
            non_members: [6, 7].into_iter().collect(),
            leader: 2,
        }
    }

    fn all(kind: MemberChangeKind, min: u64, max: u64) -> Vec<Vec<AdminRequest>> {
        let voters = VoterBounds { min, max };
        (0..50)
            .map(|draw| {
                admin_requests_for(
                    &MemberChange { kind, seed: draw, joint: false, voters },
                    members(),
                )
            })
            .collect()
    }

    /// Returns the number of voters after each step.
    fn voters_after(steps: &[AdminRequest]) -> Vec<usize> {
        voters_after_each(steps, members()).into_iter().map(NodeSet::len).collect()
    }

    #[test]
    fn every_kind_makes_a_change_within_bounds() {
        for kind in MemberChangeKind::ALL {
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
    fn changes_outside_bounds_are_not_requested() {
        for kind in [MemberChangeKind::Add, MemberChangeKind::Promote, MemberChangeKind::Grow] {
            assert!(all(kind, 1, 4).iter().all(Vec::is_empty), "{kind:?}");
        }
        for kind in
            [MemberChangeKind::Demote, MemberChangeKind::RemoveLeader, MemberChangeKind::Shrink]
        {
            assert!(all(kind, 4, 9).iter().all(Vec::is_empty), "{kind:?}");
        }
    }

    #[test]
    fn a_rejoin_takes_two_steps() {
        for steps in all(MemberChangeKind::Rejoin, 1, 7) {
            let [
                AdminRequest::Reconfigure { changes: first, .. },
                AdminRequest::Reconfigure { changes, .. },
            ] = &steps[..]
            else {
                panic!("{steps:?}");
            };
            assert_eq!(first[..], [ConfChange::Remove(changes[0].node())]);
            assert_eq!(changes[..], [ConfChange::AddVoter(first[0].node())]);
        }
    }

    #[test]
    fn only_remove_leader_removes_the_leader() {
        let removes_leader = |steps: &Vec<AdminRequest>| {
            steps.iter().any(|step| match step {
                AdminRequest::Reconfigure { changes, .. } => {
                    changes.contains(&ConfChange::Remove(2))
                }
                AdminRequest::Transfer { .. } => false,
            })
        };
        assert!(all(MemberChangeKind::RemoveLeader, 1, 7).iter().all(removes_leader));
        assert!(!all(MemberChangeKind::Remove, 1, 7).iter().any(removes_leader));
    }
}
