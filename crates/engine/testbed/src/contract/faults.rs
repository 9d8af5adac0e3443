use squall_scenario::{
    Disk, DiskFaultKind, Fault, Links, MemberChange, MemberChangeKind, Membership, Reconfigure,
    Restart,
};
use squall_sim::LinkConditions;
use squall_system::{
    Capabilities, ConfChange, ConfigOverrides, Contract, LinkContract, RestartContract, Transition,
};

/// Reasons for skipping a fault or setting. Each is a clause about the system that can follow
/// "because".
pub(super) const LOSS: &str = "it requires lossless links";
pub(super) const DUPLICATES: &str = "it does not tolerate duplicated messages";
pub(super) const ORDER: &str = "it requires in-order delivery";
pub(super) const LINK_CONDITIONS: &str = "it requires more reliable links";
pub(super) const VOLATILE: &str = "it does not persist state across restarts";
pub(super) const OPERATION: &str = "it does not support this operation";
pub(super) const SESSIONS: &str = "it does not support client sessions";
pub(super) const LEASES: &str = "it does not support lease reads";
pub(super) const LEARNERS: &str = "it does not support learners";
const MEMBERS: &str = "it does not support membership changes";
const JOINT: &str = "it does not support joint consensus";
const FORCE: &str = "it does not support forced membership changes";
const RELEASES: &str = "it has only one release";
const TRANSFER: &str = "it does not support leadership transfer";

/// The extent to which a contract allows a fault.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum FaultSupport {
    /// The fault is allowed as it is.
    Full,
    /// Only this weakened fault is allowed, for the given reason.
    Partial(Fault, &'static str),
    /// The fault is skipped, for the given reason.
    Skipped(&'static str),
}

/// Determines how much of a fault the contract allows.
pub(super) fn fault_support(fault: &Fault, contract: &Contract) -> FaultSupport {
    let forgets = contract.restart == RestartContract::Volatile;
    let capabilities = &contract.capabilities;
    let ruled_out = match fault {
        Fault::Crash(_) | Fault::CrashLoop(_) => forgets.then_some(VOLATILE),
        Fault::Restart(_) if forgets => Some(VOLATILE),
        Fault::Restart(Restart { setup, .. }) => {
            let is_unknown = |key| setup.get(key).is_some() && !contract.overrides.contains(&key);
            let unknown = [(ConfigOverrides::MEMBERS, FORCE), (ConfigOverrides::RELEASE, RELEASES)];
            unknown.into_iter().find_map(|(key, reason)| is_unknown(key).then_some(reason))
        }
        // Slow and stalled disks never force a restart, so every system can tolerate them.
        Fault::Disk(Disk { fault, .. }) => {
            let takes_time = matches!(fault.kind, DiskFaultKind::Stall | DiskFaultKind::Slow);
            (forgets && !takes_time).then_some(VOLATILE)
        }
        Fault::Links(fault) => return links(fault, contract.link),
        Fault::Transfer(_) => (!capabilities.transfer).then_some(TRANSFER),
        Fault::Reconfigure(Reconfigure { changes, transition }) => {
            let learns = changes.iter().any(|change| matches!(change, ConfChange::AddLearner(_)));
            let is_joint = changes.len() > 1 || *transition == Transition::Joint;
            missing_feature(capabilities, true, is_joint, learns)
        }
        Fault::Membership(Membership { change }) => return membership(*change, contract),
        // Always allowed. For a system that requires lossless links, a cut link holds its messages
        // back.
        Fault::Partition(_) | Fault::Flap(_) | Fault::Clog(_) => None,
        Fault::Pause(_) | Fault::Drift(_) | Fault::Jump(_) | Fault::TickStall(_) => None,
        Fault::Load(_) => None,
    };
    ruled_out.map_or(FaultSupport::Full, FaultSupport::Skipped)
}

/// Returns the reason if the system lacks one of the required membership features.
fn missing_feature(
    capabilities: &Capabilities,
    members: bool,
    joint: bool,
    learners: bool,
) -> Option<&'static str> {
    let needs = [
        (members && !capabilities.membership, MEMBERS),
        (joint && !capabilities.joint, JOINT),
        (learners && !capabilities.learners, LEARNERS),
    ];
    needs.into_iter().find_map(|(is_lacking, reason)| is_lacking.then_some(reason))
}

/// Checks a random membership change, based on the features that its kind can require.
fn membership(change: MemberChange, contract: &Contract) -> FaultSupport {
    let capabilities = &contract.capabilities;
    let reason = match change.kind {
        MemberChangeKind::Transfer => (!capabilities.transfer).then_some(TRANSFER),
        MemberChangeKind::Add | MemberChangeKind::Remove | MemberChangeKind::RemoveLeader => {
            missing_feature(capabilities, true, false, false)
        }
        // Rejoining restarts the node under its old id.
        MemberChangeKind::Rejoin if contract.restart == RestartContract::Volatile => Some(VOLATILE),
        MemberChangeKind::Rejoin => missing_feature(capabilities, true, false, false),
        MemberChangeKind::AddLearner | MemberChangeKind::Promote | MemberChangeKind::Demote => {
            missing_feature(capabilities, true, false, true)
        }
        MemberChangeKind::Replace | MemberChangeKind::Grow | MemberChangeKind::Shrink => {
            missing_feature(capabilities, true, true, false)
        }
        MemberChangeKind::Reshape => missing_feature(capabilities, true, true, true),
    };
    match reason {
        Some(reason) => FaultSupport::Skipped(reason),
        None if change.joint && !capabilities.joint => {
            let change = MemberChange { joint: false, ..change };
            FaultSupport::Partial(Fault::Membership(Membership { change }), JOINT)
        }
        None => FaultSupport::Full,
    }
}

/// Removes the unsupported conditions from a `links` fault.
fn links(fault: &Links, link: LinkContract) -> FaultSupport {
    match tolerated_conditions(fault.quality, link) {
        (_, None) => FaultSupport::Full,
        (left, Some(reason)) if left == LinkConditions::default() => FaultSupport::Skipped(reason),
        (conditions, Some(reason)) => FaultSupport::Partial(
            Fault::Links(Links { quality: conditions, ..fault.clone() }),
            reason,
        ),
    }
}

/// Returns the link conditions that the contract allows and, if any were removed, the reason.
pub(super) fn tolerated_conditions(
    conditions: LinkConditions,
    link: LinkContract,
) -> (LinkConditions, Option<&'static str>) {
    let (mut left, mut reason) = (conditions, None);
    if !link.loss {
        // Corruption and bandwidth limits also lose messages, through checksum failures and full
        // send buffers.
        (left.loss, left.corrupt, left.bandwidth) = (None, None, None);
        reason = (left != conditions).then_some(LOSS);
    }
    if !link.duplicates && left.duplicate.take().is_some() {
        reason = reason.or(Some(DUPLICATES));
    }
    if !link.reordering {
        let before = left;
        left.reorder = None;
        left.in_order = left.in_order.filter(|in_order| *in_order);
        reason = reason.or((left != before).then_some(ORDER));
    }
    (left, reason)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_fault_keeps_only_tolerated_conditions() {
        let of = |conditions| Links { quality: conditions, shape: None, kinds: Vec::new() };
        let bad =
            of(LinkConditions { loss: Some(1), duplicate: Some(2), ..LinkConditions::default() });
        let whole = LinkContract::DATAGRAMS;
        assert_eq!(links(&bad, whole), FaultSupport::Full);
        let once = links(&bad, LinkContract { duplicates: false, ..whole });
        let left = of(LinkConditions { loss: Some(1), ..LinkConditions::default() });
        assert_eq!(once, FaultSupport::Partial(Fault::Links(left), DUPLICATES));
        assert_eq!(links(&bad, LinkContract::STREAMS), FaultSupport::Skipped(LOSS));
        let late = of(LinkConditions { in_order: Some(true), ..LinkConditions::default() });
        assert_eq!(links(&late, LinkContract::STREAMS), FaultSupport::Full);
        let mixed = of(LinkConditions { in_order: Some(false), ..LinkConditions::default() });
        assert_eq!(links(&mixed, LinkContract::STREAMS), FaultSupport::Skipped(ORDER));
    }
}
