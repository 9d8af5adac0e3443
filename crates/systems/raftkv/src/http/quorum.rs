//! Rejects membership changes that would leave the cluster without a connected majority.

use hyper::StatusCode;
use squall_system::{ConfChange, NodeSet};

use super::route::HttpError;
use crate::shared::Shared;

/// Rejects a membership change that would leave less than a majority of the voters connected, like
/// etcd's `strict-reconfig-check`.
///
/// A new voter has not been started yet, so it counts as disconnected. Growing from one voter to
/// two is exempt, because a single node could otherwise never add a voter.
///
/// # Errors
///
/// Returns 409, with the number of voters that would be connected.
pub(super) fn check(shared: &Shared, change: ConfChange) -> Result<(), HttpError> {
    let view = shared.view();
    let connected = |id: u64| id == shared.settings.id || shared.is_up(id);
    let connected = view.voters.iter().filter(|&id| connected(id)).collect();
    let reason = stops(view.voters, connected, change);
    reason.map_or(Ok(()), |reason| Err(HttpError::new(StatusCode::CONFLICT, reason)))
}

fn stops(voters: NodeSet, connected: NodeSet, change: ConfChange) -> Option<String> {
    let id = change.node();
    let after = match change {
        ConfChange::AddVoter(_) => voters.union([id].into_iter().collect()),
        ConfChange::AddLearner(_) | ConfChange::Remove(_) => {
            voters.iter().filter(|&voter| voter != id).collect()
        }
    };
    let grows_from_one = voters.len() == 1 && after.len() == 2;
    let is_safe = grows_from_one || after.has_majority_in(connected);
    if after == voters || after.is_empty() || is_safe {
        return None;
    }
    let (there, all) = (after.intersection(connected).len(), after.len());
    Some(format!(
        "{there} of {all} voters would be connected, which is no majority: the cluster would stop; \
         ?force makes the change all the same"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_majority_must_be_left() {
        let three = NodeSet::first(3);
        let is_refused = |voters, connected: &[u64], change| {
            stops(voters, connected.iter().copied().collect(), change).is_some()
        };
        assert!(!is_refused(three, &[1, 2, 3], ConfChange::AddVoter(4)));
        assert!(is_refused(three, &[1, 2], ConfChange::AddVoter(4)));
        assert!(!is_refused(three, &[1, 2], ConfChange::AddLearner(4)));
        assert!(!is_refused(three, &[1, 2], ConfChange::Remove(3)));
        assert!(is_refused(three, &[1, 2], ConfChange::Remove(2)));
        // These changes leave the set of voters as it is.
        assert!(!is_refused(three, &[1], ConfChange::AddVoter(3)));
        assert!(!is_refused(three, &[1], ConfChange::Remove(9)));
        assert!(!is_refused(NodeSet::first(1), &[1], ConfChange::AddVoter(2)));
    }
}
