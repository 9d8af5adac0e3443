use squall_scenario::{
    Disk, DiskFaultKind, Fault, Links, MemberChange, MemberKind, Membership, Reconfigure, Restart,
};
use squall_sim::Quality;
use squall_system::{
    Capabilities, ConfChange, Contract, LinkContract, RestartContract, Setup, Transition,
};

/// Reasons for skipping a fault or setting. Each is a clause about the system that can follow
/// "because".
pub(super) const LOSS: &str = "it requires lossless links";
pub(super) const TWICE: &str = "it does not tolerate duplicated messages";
pub(super) const ORDER: &str = "it requires in-order delivery";
pub(super) const WORSE: &str = "it requires more reliable links";
pub(super) const MEMORY: &str = "it does not persist state across restarts";
pub(super) const NOT_OFFERED: &str = "it does not support this operation";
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
pub(super) enum Remains {
    /// The fault is allowed as it is.
    All,
    /// Only this weakened fault is allowed, for the given reason.
    Part(Fault, &'static str),
    /// The fault is skipped, for the given reason.
    Nothing(&'static str),
}

/// Determines how much of a fault the contract allows.
pub(super) fn remains(fault: &Fault, contract: &Contract) -> Remains {
    let forgets = contract.restart == RestartContract::Volatile;
    let offers = &contract.capabilities;
    let ruled_out = match fault {
        Fault::Crash(_) | Fault::CrashLoop(_) => forgets.then_some(MEMORY),
        Fault::Restart(_) if forgets => Some(MEMORY),
        Fault::Restart(Restart { setup, .. }) => {
            let is_unknown = |key| setup.get(key).is_some() && !contract.setup.contains(&key);
            let unknown = [(Setup::MEMBERS, FORCE), (Setup::RELEASE, RELEASES)];
            unknown.into_iter().find_map(|(key, why)| is_unknown(key).then_some(why))
        }
        // Slow and stalled disks never force a restart, so every system can tolerate them.
        Fault::Disk(Disk { fault, .. }) => {
            let takes_time = matches!(fault.kind, DiskFaultKind::Stall | DiskFaultKind::Slow);
            (forgets && !takes_time).then_some(MEMORY)
        }
        Fault::Links(fault) => return links(fault, contract.link),
        Fault::Transfer(_) => (!offers.transfer).then_some(TRANSFER),
        Fault::Reconfigure(Reconfigure { changes, transition }) => {
            let learns = changes.iter().any(|change| matches!(change, ConfChange::AddLearner(_)));
            let is_joint = changes.len() > 1 || *transition == Transition::Joint;
            lacking(offers, true, is_joint, learns)
        }
        Fault::Membership(Membership { change }) => return membership(*change, contract),
        // Always allowed. For a system that requires lossless links, a cut link holds its messages
        // back.
        Fault::Partition(_) | Fault::Flap(_) | Fault::Clog(_) => None,
        Fault::Pause(_) | Fault::Drift(_) | Fault::Jump(_) | Fault::TickStall(_) => None,
        Fault::Load(_) => None,
    };
    ruled_out.map_or(Remains::All, Remains::Nothing)
}

/// Returns the reason if the system lacks one of the required membership features.
fn lacking(
    offers: &Capabilities,
    members: bool,
    joint: bool,
    learners: bool,
) -> Option<&'static str> {
    let needs = [
        (members && !offers.membership, MEMBERS),
        (joint && !offers.joint, JOINT),
        (learners && !offers.learners, LEARNERS),
    ];
    needs.into_iter().find_map(|(is_lacking, why)| is_lacking.then_some(why))
}

/// Checks a random membership change, based on the features that its kind can require.
fn membership(change: MemberChange, contract: &Contract) -> Remains {
    let offers = &contract.capabilities;
    let why = match change.kind {
        MemberKind::Transfer => (!offers.transfer).then_some(TRANSFER),
        MemberKind::Add | MemberKind::Remove | MemberKind::RemoveLeader => {
            lacking(offers, true, false, false)
        }
        // Rejoining restarts the node under its old id.
        MemberKind::Rejoin if contract.restart == RestartContract::Volatile => Some(MEMORY),
        MemberKind::Rejoin => lacking(offers, true, false, false),
        MemberKind::AddLearner | MemberKind::Promote | MemberKind::Demote => {
            lacking(offers, true, false, true)
        }
        MemberKind::Replace | MemberKind::Grow | MemberKind::Shrink => {
            lacking(offers, true, true, false)
        }
        MemberKind::Reshape => lacking(offers, true, true, true),
    };
    match why {
        Some(why) => Remains::Nothing(why),
        None if change.joint && !offers.joint => {
            let change = MemberChange { joint: false, ..change };
            Remains::Part(Fault::Membership(Membership { change }), JOINT)
        }
        None => Remains::All,
    }
}

/// Removes the unsupported conditions from a `links` fault.
fn links(fault: &Links, link: LinkContract) -> Remains {
    match bearable(fault.quality, link) {
        (_, None) => Remains::All,
        (left, Some(why)) if left == Quality::default() => Remains::Nothing(why),
        (quality, Some(why)) => {
            Remains::Part(Fault::Links(Links { quality, ..fault.clone() }), why)
        }
    }
}

/// Returns the link conditions that the contract allows and, if any were removed, the reason.
pub(super) fn bearable(quality: Quality, link: LinkContract) -> (Quality, Option<&'static str>) {
    let (mut left, mut reason) = (quality, None);
    if !link.loss {
        // Corruption and bandwidth limits also lose messages, through checksum failures and full
        // send buffers.
        (left.loss, left.corrupt, left.bandwidth) = (None, None, None);
        reason = (left != quality).then_some(LOSS);
    }
    if !link.duplicates && left.duplicate.take().is_some() {
        reason = reason.or(Some(TWICE));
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
    fn a_quality_keeps_what_the_links_may_have() {
        let of = |quality| Links { quality, shape: None, kinds: Vec::new() };
        let bad = of(Quality { loss: Some(1), duplicate: Some(2), ..Quality::default() });
        let whole = LinkContract::DATAGRAMS;
        assert_eq!(links(&bad, whole), Remains::All);
        let once = links(&bad, LinkContract { duplicates: false, ..whole });
        let left = of(Quality { loss: Some(1), ..Quality::default() });
        assert_eq!(once, Remains::Part(Fault::Links(left), TWICE));
        assert_eq!(links(&bad, LinkContract::STREAMS), Remains::Nothing(LOSS));
        let late = of(Quality { in_order: Some(true), ..Quality::default() });
        assert_eq!(links(&late, LinkContract::STREAMS), Remains::All);
        let mixed = of(Quality { in_order: Some(false), ..Quality::default() });
        assert_eq!(links(&mixed, LinkContract::STREAMS), Remains::Nothing(ORDER));
    }
}
