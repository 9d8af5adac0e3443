//! Restriction of a plan to the faults and features that a system supports.
//!
//! Scenarios are independent of any particular system. A scenario may drop messages although the
//! system assumes reliable links, or use an operation that it doesn't implement. Failing such a
//! system would be a false alarm, so the plan is checked against the system's [`Contract`] before
//! the run. Everything that the contract excludes is removed or weakened, and listed in the report.
//!
//! A plan that is within the contract is not modified. Faults always keep their position in the
//! plan, and with it their random stream.

use std::borrow::Cow;
use std::collections::BTreeMap;

use squall_scenario::{
    Disk, DiskFaultKind, DiskOptions, Fault, Links, MemberChange, MemberChangeKind, Membership,
    Mix, ModelRef, Plan, Reconfigure, Restart, Scenario, ScriptedOp,
};
use squall_sim::LinkConditions;
use squall_system::{
    CallSupport, Capabilities, ConfChange, ConfigOverrides, Contract, LinkContract, Nanos, OpKind,
    ReadMode, RestartContract, Transition,
};
use squall_trace::FaultId;

const UNSUPPORTED_SETTING: &str = "the system does not support these settings";

/// Reasons for skipping a fault or setting. Each is a clause about the system that can follow
/// "because".
const LOSS: &str = "it requires lossless links";

const DUPLICATES: &str = "it does not tolerate duplicated messages";

const ORDER: &str = "it requires in-order delivery";

const LINK_CONDITIONS: &str = "it requires more reliable links";

const VOLATILE: &str = "it does not persist state across restarts";

const OPERATION: &str = "it does not support this operation";

const SESSIONS: &str = "it does not support client sessions";

const LEASES: &str = "it does not support lease reads";

const LEARNERS: &str = "it does not support learners";

const MEMBERS: &str = "it does not support membership changes";

const JOINT: &str = "it does not support joint consensus";

const FORCE: &str = "it does not support forced membership changes";

const RELEASES: &str = "it has only one release";

const TRANSFER: &str = "it does not support leadership transfer";

const SETTINGS: &[SettingRule] = &[
    SettingRule {
        key: "workload.model",
        reason: OPERATION,
        is_unsupported: |scenario, contract| match contract.capabilities.calls {
            CallSupport::None => scenario.workload.model.is_some(),
            CallSupport::All => false,
            CallSupport::Only(name) => {
                scenario.workload.model.as_ref().map(ModelRef::name) != Some(name)
            }
        },
        replace: |scenario, contract| {
            scenario.workload.model = match contract.capabilities.calls {
                CallSupport::Only(name) => Some(ModelRef::named(name)),
                _ => None,
            };
        },
    },
    SettingRule {
        key: "net.loss",
        reason: LOSS,
        is_unsupported: |scenario, contract| scenario.net.loss > 0 && !contract.link.loss,
        replace: |scenario, _| scenario.net.loss = 0,
    },
    SettingRule {
        // The checksum turns corruption into message loss.
        key: "net.corrupt",
        reason: LOSS,
        is_unsupported: |scenario, contract| {
            scenario.net.corrupt > 0 && scenario.net.checksum && !contract.link.loss
        },
        replace: |scenario, _| scenario.net.corrupt = 0,
    },
    SettingRule {
        // A bandwidth limit loses messages when the send buffer fills up.
        key: "net.bandwidth",
        reason: LOSS,
        is_unsupported: |scenario, contract| {
            scenario.net.bandwidth.is_some() && !contract.link.loss
        },
        replace: |scenario, _| scenario.net.bandwidth = None,
    },
    SettingRule {
        key: "net.duplicate",
        reason: DUPLICATES,
        is_unsupported: |scenario, contract| {
            scenario.net.duplicate > 0 && !contract.link.duplicates
        },
        replace: |scenario, _| scenario.net.duplicate = 0,
    },
    SettingRule {
        key: "net.in-order = false",
        reason: ORDER,
        is_unsupported: |scenario, contract| !scenario.net.in_order && !contract.link.reordering,
        replace: |scenario, _| scenario.net.in_order = true,
    },
    SettingRule {
        key: "net.link",
        reason: LINK_CONDITIONS,
        is_unsupported: |scenario, contract| {
            scenario
                .links
                .iter()
                .any(|link| tolerated_conditions(link.quality, contract.link).1.is_some())
        },
        replace: |scenario, contract| {
            for link in &mut scenario.links {
                link.quality = tolerated_conditions(link.quality, contract.link).0;
            }
        },
    },
    SettingRule {
        key: "disk",
        reason: VOLATILE,
        is_unsupported: |scenario, contract| {
            contract.restart == RestartContract::Volatile
                && scenario.disk != fault_free_disk(scenario)
        },
        replace: |scenario, _| scenario.disk = fault_free_disk(scenario),
    },
    SettingRule {
        key: "workload.mix.delete",
        reason: OPERATION,
        is_unsupported: |scenario, contract| lacks(scenario, contract, OpKind::Delete),
        replace: |scenario, _| remove_from_mix(scenario, |mix| &mut mix.delete),
    },
    SettingRule {
        key: "workload.mix.cas",
        reason: OPERATION,
        is_unsupported: |scenario, contract| lacks(scenario, contract, OpKind::Cas),
        replace: |scenario, _| remove_from_mix(scenario, |mix| &mut mix.cas),
    },
    SettingRule {
        key: "workload.mix.append",
        reason: OPERATION,
        is_unsupported: |scenario, contract| lacks(scenario, contract, OpKind::Append),
        replace: |scenario, _| remove_from_mix(scenario, |mix| &mut mix.append),
    },
    SettingRule {
        key: "workload.script",
        reason: OPERATION,
        is_unsupported: |scenario, contract| {
            scenario.workload.script.iter().any(|op| !is_supported(op, contract))
        },
        replace: |scenario, contract| {
            scenario.workload.script.retain(|op| is_supported(op, contract));
            if scenario.workload.script.is_empty() {
                // An empty script would enable the random workload.
                scenario.cluster.clients = 0;
            }
        },
    },
    SettingRule {
        key: "workload.sessions",
        reason: SESSIONS,
        is_unsupported: |scenario, contract| {
            scenario.workload.sessions && !contract.capabilities.sessions
        },
        replace: |scenario, _| scenario.workload.sessions = false,
    },
    SettingRule {
        key: "workload.read = lease",
        reason: LEASES,
        is_unsupported: |scenario, contract| {
            scenario.workload.read == ReadMode::Lease && !contract.capabilities.lease_reads
        },
        replace: |scenario, _| scenario.workload.read = ReadMode::ReadIndex,
    },
    SettingRule {
        key: "cluster.nodes",
        reason: "it requires more voters",
        is_unsupported: |scenario, contract| scenario.cluster.nodes < contract.min_voters,
        replace: |scenario, contract| scenario.cluster.nodes = contract.min_voters,
    },
    SettingRule {
        key: "cluster.learners",
        reason: LEARNERS,
        is_unsupported: |scenario, contract| {
            scenario.cluster.learners > 0 && !contract.capabilities.learners
        },
        // Turning the learners into spares preserves all node ids.
        replace: |scenario, _| {
            scenario.cluster.spares += std::mem::take(&mut scenario.cluster.learners);
        },
    },
];

/// A setting or kind of fault that was skipped because the system under test doesn't support it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Unsupported {
    /// The scenario key or the kind of fault.
    pub item: Cow<'static, str>,
    /// The reason, as a clause about the system that can follow "because".
    pub reason: &'static str,
}

/// A plan restricted to the contract of a system.
pub struct EffectivePlan<'a> {
    /// The adjusted plan. Faults that are skipped entirely remain in the list, to keep the
    /// numbering stable.
    pub plan: Cow<'a, Plan>,
    /// The skipped items with their counts: one for a setting, and one per affected fault.
    pub unsupported: BTreeMap<Unsupported, u64>,
    pub(crate) contract: Contract,
    /// The faults that are skipped entirely, with the reason.
    skipped_faults: BTreeMap<FaultId, &'static str>,
}

impl<'a> EffectivePlan<'a> {
    /// Restricts `plan` to the faults and features that `contract` allows.
    #[must_use]
    pub fn new(plan: &'a Plan, contract: Contract) -> Self {
        let mut scope = EffectivePlan {
            plan: Cow::Borrowed(plan),
            unsupported: BTreeMap::new(),
            contract,
            skipped_faults: BTreeMap::new(),
        };
        for setting in unsupported_settings(&plan.scenario, &contract) {
            (setting.replace)(&mut scope.plan.to_mut().scenario, &contract);
            scope.record_unsupported(setting.key, setting.reason);
        }
        for key in contract.settings.unsupported(&scope.plan.scenario.node_settings()) {
            scope.record_unsupported(key, UNSUPPORTED_SETTING);
        }
        for (index, planned) in plan.faults.iter().enumerate() {
            match fault_support(&planned.fault, &contract) {
                FaultSupport::Full => scope.drop_unsupported_changes(index),
                FaultSupport::Partial(fault, reason) => {
                    scope.plan.to_mut().faults[index].fault = fault;
                    scope.record_unsupported(planned.fault.kind(), reason);
                }
                FaultSupport::Skipped(reason) => {
                    scope.skipped_faults.insert(index as FaultId + 1, reason);
                    scope.record_unsupported(planned.fault.kind(), reason);
                }
            }
        }
        assert_eq!(scope.plan.faults.len(), plan.faults.len(), "fault numbers must not change");
        scope
    }

    fn record_unsupported(&mut self, what: impl Into<Cow<'static, str>>, reason: &'static str) {
        *self.unsupported.entry(Unsupported { item: what.into(), reason }).or_default() += 1;
    }

    /// If the fault at `index` is a restart, removes the settings that the system cannot change.
    fn drop_unsupported_changes(&mut self, index: usize) {
        let Fault::Restart(restart) = &self.plan.faults[index].fault else { return };
        let (supported, dropped): (Vec<_>, Vec<_>) =
            restart.setup.0.iter().cloned().partition(|(key, value)| {
                self.contract.overrides.contains(&key.as_ref())
                    || self.contract.settings.can_change(key, *value)
            });
        if !dropped.is_empty() {
            let restart = Restart { setup: ConfigOverrides(supported), ..restart.clone() };
            self.plan.to_mut().faults[index].fault = Fault::Restart(restart);
        }
        for (key, _) in dropped {
            self.record_unsupported(format!("restart.setup.{key}"), UNSUPPORTED_SETTING);
        }
    }

    /// Returns the election timeout from which liveness bounds are derived: the effective value if the
    /// system declares one, and the scenario's value otherwise.
    pub(crate) fn election_timeout(&self) -> Nanos {
        let requested = self.plan.scenario.node.election_timeout();
        self.contract.settings.election_timeout.effective(requested).unwrap_or(requested)
    }

    /// Returns an estimate of how many compacted entries may still be on a node's disk.
    pub(crate) fn compacted_entries_max(&self) -> u64 {
        let requested = self.plan.scenario.node.snapshot_every;
        let every = self.contract.settings.snapshot_every.effective(requested).unwrap_or(requested);
        self.contract.segment_entries_max.saturating_add(every)
    }

    /// Returns the reason why a fault is skipped, or `None` if it can be injected.
    #[must_use]
    pub fn skip_reason(&self, fault: FaultId) -> Option<&'static str> {
        self.skipped_faults.get(&fault).copied()
    }

    /// Returns `true` if the system's nodes can be restarted.
    pub(crate) fn allows_restarts(&self) -> bool {
        self.contract.restart == RestartContract::Durable
    }
}

/// The extent to which a contract allows a fault.
#[derive(Debug, PartialEq, Eq)]
enum FaultSupport {
    /// The fault is allowed as it is.
    Full,
    /// Only this weakened fault is allowed, for the given reason.
    Partial(Fault, &'static str),
    /// The fault is skipped, for the given reason.
    Skipped(&'static str),
}

/// Determines how much of a fault the contract allows.
fn fault_support(fault: &Fault, contract: &Contract) -> FaultSupport {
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
fn tolerated_conditions(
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

/// A rule that replaces a scenario setting if the contract excludes it.
struct SettingRule {
    /// The setting's key.
    key: &'static str,
    /// The reason to report when the rule applies.
    reason: &'static str,
    /// Returns `true` if the contract excludes the setting's value.
    is_unsupported: fn(&Scenario, &Contract) -> bool,
    /// Replaces the value with one that the contract allows.
    replace: fn(&mut Scenario, &Contract),
}

/// Returns the rules that apply to this scenario and contract.
fn unsupported_settings<'a>(
    scenario: &'a Scenario,
    contract: &'a Contract,
) -> impl Iterator<Item = &'static SettingRule> + use<'a> {
    SETTINGS.iter().filter(|setting| (setting.is_unsupported)(scenario, contract))
}

/// Removes an operation type from the mix. Falls back to `put` if no other type remains.
fn remove_from_mix(scenario: &mut Scenario, share: fn(&mut Mix) -> &mut u32) {
    let mix = &mut scenario.workload.mix;
    *share(mix) = 0;
    if OpKind::ALL.into_iter().all(|kind| mix.share(kind) == 0) {
        mix.put = 1;
    }
}

fn lacks(scenario: &Scenario, contract: &Contract, kind: OpKind) -> bool {
    let workload = &scenario.workload;
    let has_store = !matches!(contract.capabilities.calls, CallSupport::Only(_));
    let is_drawn = workload.script.is_empty() && workload.model.is_none() && has_store;
    is_drawn && scenario.workload.mix.share(kind) > 0 && !contract.capabilities.supports(kind)
}

fn is_supported(scripted: &ScriptedOp, contract: &Contract) -> bool {
    contract.capabilities.supports(scripted.op.kind())
}

/// Returns the scenario's disk options with all failure rates removed.
fn fault_free_disk(scenario: &Scenario) -> DiskOptions {
    let DiskOptions { write, sync, sector_bytes, survive, tear, .. } = scenario.disk;
    DiskOptions::fault_free(write, sync, sector_bytes, survive, tear)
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
