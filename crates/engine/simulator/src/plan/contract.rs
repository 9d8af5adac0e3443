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

use squall_environment::LinkConditions;
use squall_history::client::workload_number;
use squall_scenario::{
    Disk, DiskFaultKind, DiskOptions, Fault, JoinAs, LargeValueOptions, Links, MemberChange,
    MemberChangeKind, Membership, ModelRef, OperationMix, Plan, Reconfigure, Restart, Scenario,
    ScriptedFault, ScriptedOp, Workload,
};
use squall_system::options::OptionValue;
use squall_system::{
    Capabilities, ConfChange, ConfTransition, ConfigOverrides, Contract, LinkContract,
    ModelSupport, Nanos, OpKind, RaftEventKind, RaftEventKinds, ReadMode, RestartContract,
};

use crate::plan::FaultNumber;
use crate::workload::can_write;

// Reasons for skipping a fault or setting. Each is a clause about the system that can follow
// "because".
const UNSUPPORTED_SETTING: &str = "the system does not support these settings";
const LOSS: &str = "it requires lossless links";
const DUPLICATES: &str = "it does not tolerate duplicated messages";
const ORDER: &str = "it requires in-order delivery";
const CORRUPTION: &str = "its own decoder cannot be given damaged bytes";
const LINK_CONDITIONS: &str = "it requires more reliable links";
const VOLATILE: &str = "it does not persist state across restarts";
pub(crate) const OPERATION: &str = "it does not support this operation";
const VALUE_SIZE: &str = "it declares a lower limit on the size of values";
const SESSIONS: &str = "it does not support client sessions";
const LEASES: &str = "it does not support lease reads";
const LEARNERS: &str = "it does not support learners";
const MEMBERS: &str = "it does not support membership changes";
const REJOIN: &str = "a removed node cannot rejoin it";
const JOINT: &str = "it does not support joint consensus";
const FORCE: &str = "it does not support forced membership changes";
const RELEASES: &str = "it does not provide two releases to upgrade between";
const METHOD: &str = "it does not report calls of this storage method";
const RESOURCES: &str = "it does not ask for the `resources` check";
const TRANSFER: &str = "it does not support leadership transfer";
const APPLY: &str = "it does not report the Raft events `apply` and `snapshot_installed`";
const NO_WRITES: &str = "no client writes";
const NO_WORKLOAD: &str = "it has none";
const WORKLOAD_IS_OFF: &str = "`workload.external` is false";
const WORKLOAD_CLIENT: &str = "no workload with that client is running";

/// The kinds of Raft event that together show how much of the log a node has applied.
pub(crate) const APPLY_EVENTS: RaftEventKinds =
    RaftEventKinds::of(&[RaftEventKind::Apply, RaftEventKind::SnapshotInstalled]);

/// A setting or kind of fault that was skipped because the system under test doesn't support it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct UnsupportedFeature {
    /// The scenario key or the kind of fault.
    pub item: Cow<'static, str>,
    /// Why the item was skipped, such as "it does not support learners". The text is worded to
    /// follow "because".
    pub reason: &'static str,
}

/// A plan restricted to the contract of a system.
pub struct EffectivePlan<'a> {
    /// The adjusted plan. Faults that are skipped entirely remain in the list, to keep the
    /// numbering stable.
    pub plan: Cow<'a, Plan>,
    /// The number of times each unsupported item was skipped. A setting counts once, while a kind
    /// of fault counts once per affected fault.
    pub unsupported: BTreeMap<UnsupportedFeature, u64>,
    pub(crate) contract: Contract,
    /// The faults that are skipped entirely, with the reason.
    skipped_faults: BTreeMap<FaultNumber, &'static str>,
    /// The faults that are only partly injected, each with the reason.
    weakened_faults: BTreeMap<FaultNumber, &'static str>,
    /// The scripted operations that were removed from the plan.
    pub(crate) skipped_operations: Vec<ScriptedOp>,
}

impl<'a> EffectivePlan<'a> {
    /// Returns a copy of `scenario` with its settings restricted to those that `contract` allows.
    /// Randomized settings (`[[draw]]` entries) are left unresolved.
    #[must_use]
    pub fn restrict_settings(scenario: &Scenario, contract: Contract) -> Scenario {
        let scenario = scenario.clone();
        let plan = Plan { scenario, seed: 0, faults: Vec::new(), knobs: Vec::new() };
        EffectivePlan::new(&plan, contract).plan.into_owned().scenario
    }

    /// Restricts `plan` to the faults and features that `contract` allows.
    #[must_use]
    pub fn new(plan: &'a Plan, contract: Contract) -> Self {
        let mut effective = EffectivePlan {
            plan: Cow::Borrowed(plan),
            unsupported: BTreeMap::new(),
            contract,
            skipped_faults: BTreeMap::new(),
            weakened_faults: BTreeMap::new(),
            skipped_operations: Vec::new(),
        };

        effective.restrict_environment(&plan.scenario);
        effective.restrict_workload(&plan.scenario.workload);
        effective.restrict_external_workload(&plan.scenario.workload);
        effective.restrict_ending(&plan.scenario);
        for key in contract.settings.unsupported_settings(&effective.plan.scenario.node_settings())
        {
            effective.record_unsupported(key, UNSUPPORTED_SETTING);
        }

        // A pass says nothing about the code that the kit stands in for.
        if contract.uses_kit {
            for part in ["log", "store", "replies"] {
                effective.record_unsupported(part, Contract::SUPPLIED_BY_KIT);
            }
        }

        for (index, planned) in plan.faults.iter().enumerate() {
            match fault_support(planned, &effective.contract) {
                FaultSupport::Full => effective.drop_unsupported_changes(index),
                FaultSupport::Partial(fault, reason) => {
                    effective.plan.to_mut().faults[index].fault = fault;
                    effective.weakened_faults.insert(index as FaultNumber + 1, reason);
                    effective.record_unsupported(planned.fault.kind().name(), reason);
                }
                FaultSupport::Skipped(reason) => {
                    effective.skipped_faults.insert(index as FaultNumber + 1, reason);
                    effective.record_unsupported(planned.fault.kind().name(), reason);
                }
            }
        }

        assert_eq!(effective.plan.faults.len(), plan.faults.len(), "fault numbers must not change");
        effective
    }

    /// Replaces the network, disk and cluster settings that the system doesn't support with ones
    /// that it does.
    fn restrict_environment(&mut self, original: &Scenario) {
        let Scenario { net, links, disk, cluster, .. } = original;
        let Contract { link, capabilities, min_voters, .. } = self.contract;

        if net.loss > 0 && !link.loss {
            self.replace_unsupported("net.loss", LOSS).net.loss = 0;
        }
        if !net.checksum && !link.corruption {
            self.replace_unsupported("net.checksum = false", CORRUPTION).net.checksum = true;
        }
        // The checksum turns corruption into message loss.
        if net.corrupt > 0 && self.plan.scenario.net.checksum && !link.loss {
            self.replace_unsupported("net.corrupt", LOSS).net.corrupt = 0;
        }
        // A bandwidth limit loses messages when the send buffer fills up.
        if net.bandwidth.is_some() && !link.loss {
            self.replace_unsupported("net.bandwidth", LOSS).net.bandwidth = None;
        }

        if net.duplicate > 0 && !link.duplicates {
            self.replace_unsupported("net.duplicate", DUPLICATES).net.duplicate = 0;
        }
        if net.reorder > 0 && !link.reordering {
            self.replace_unsupported("net.reorder", ORDER).net.reorder = 0;
        }
        if !net.in_order && !link.reordering {
            self.replace_unsupported("net.in-order = false", ORDER).net.in_order = true;
        }

        if links.iter().any(|entry| tolerated_conditions(entry.quality, link).1.is_some()) {
            for entry in &mut self.replace_unsupported("net.link", LINK_CONDITIONS).links {
                entry.quality = tolerated_conditions(entry.quality, link).0;
            }
        }

        let DiskOptions { write, sync, sector_bytes, survive, tear, .. } = *disk;
        let fault_free = DiskOptions::fault_free(write, sync, sector_bytes, survive, tear);
        if !self.allows_restarts() && *disk != fault_free {
            self.replace_unsupported("disk", VOLATILE).disk = fault_free;
        }

        if cluster.nodes < min_voters {
            self.replace_unsupported("cluster.nodes", "it requires more voters").cluster.nodes =
                min_voters;
        }
        if cluster.learners > 0 && !capabilities.learners {
            // Turning the learners into spares preserves all node ids.
            let cluster = &mut self.replace_unsupported("cluster.learners", LEARNERS).cluster;
            cluster.spares += std::mem::take(&mut cluster.learners);
        }
    }

    /// Turns off the optional steps at the end of a run that the system doesn't support, or replaces
    /// them with the closest that it does.
    fn restrict_ending(&mut self, original: &Scenario) {
        let Capabilities { conserves_resources, membership, learners, .. } =
            self.contract.capabilities;
        if original.limits.idle && !conserves_resources {
            self.replace_unsupported("limits.idle", RESOURCES).limits.idle = false;
        }

        // A node's status shows its progress, but a black box has only its events.
        let hides_progress = self.contract.server.is_black_box
            && !self.contract.raft_events.contains_all(APPLY_EVENTS);
        let obstacle = if hides_progress {
            Some(APPLY)
        } else if !can_write(&self.plan.scenario) {
            Some(NO_WRITES)
        } else {
            None
        };
        if original.limits.recover_under_load
            && let Some(reason) = obstacle
        {
            let scenario = self.replace_unsupported("limits.recover-under-load", reason);
            scenario.limits.recover_under_load = false;
        }

        let join = original.limits.join;
        if join != JoinAs::Never && !membership {
            self.replace_unsupported("limits.join", MEMBERS).limits.join = JoinAs::Never;
        } else if join == JoinAs::Learner && !learners {
            self.replace_unsupported("limits.join = learner", LEARNERS).limits.join = JoinAs::Voter;
        }
    }

    /// Replaces the workload settings that the system doesn't support with ones that it does.
    fn restrict_workload(&mut self, original: &Workload) {
        let capabilities = self.contract.capabilities;
        match (capabilities.calls, original.model.as_ref().map(ModelRef::name)) {
            (ModelSupport::None, Some(_)) => {
                self.replace_unsupported("workload.model", OPERATION).workload.model = None;
                if original.script.is_empty() {
                    self.restrict_mix(original.mix);
                }
            }
            (ModelSupport::Only(name), model) if model != Some(name) => {
                self.replace_unsupported("workload.model", OPERATION).workload.model =
                    Some(ModelRef::named(name));
            }
            (ModelSupport::None | ModelSupport::All, None) if original.script.is_empty() => {
                self.restrict_mix(original.mix)
            }
            _ => {}
        }

        let limit = self.contract.max_value_bytes.unwrap_or(u32::MAX);
        if original.value_bytes > limit {
            self.replace_unsupported("workload.value-bytes", VALUE_SIZE).workload.value_bytes =
                limit;
        }
        if let Some(large) = original.large_values.filter(|large| large.bytes > limit) {
            self.replace_unsupported("workload.large-values", VALUE_SIZE).workload.large_values =
                Some(LargeValueOptions { bytes: limit, ..large });
        }

        let is_supported = |ScriptedOp { op, .. }: &ScriptedOp| {
            let fits = op.value().is_none_or(|value| value.len() <= limit as usize);
            capabilities.supports(op.kind()) && fits
        };
        if !original.script.iter().all(is_supported) {
            let skipped = original.script.iter().filter(|scripted| !is_supported(scripted));
            self.skipped_operations = skipped.cloned().collect();
            let scenario = self.replace_unsupported("workload.script", OPERATION);
            scenario.workload.script.retain(is_supported);
            if scenario.workload.script.is_empty() {
                // An empty script would enable the random workload.
                scenario.cluster.clients = 0;
            }
        }

        if original.sessions && !capabilities.sessions {
            self.replace_unsupported("workload.sessions", SESSIONS).workload.sessions = false;
        }
        if original.read == ReadMode::Lease && !capabilities.lease_reads {
            self.replace_unsupported("workload.read = lease", LEASES).workload.read =
                ReadMode::ReadIndex;
        }
    }

    /// Leaves the system's own workload out of the contract, unless the scenario has it too.
    fn restrict_external_workload(&mut self, original: &Workload) {
        if original.external_clients > 0 && !original.external {
            self.record_unsupported("workload", WORKLOAD_IS_OFF);
        } else if original.external_clients > 0 && self.contract.workload_clients == 0 {
            self.record_unsupported("workload", NO_WORKLOAD);
        }

        if !original.has_external_clients() {
            self.contract.workload_clients = 0;
        }
    }

    /// Removes unsupported operations from the workload's operation mix. Falls back to `put` if no
    /// operations remain.
    fn restrict_mix(&mut self, mut mix: OperationMix) {
        let original = mix;
        for (key, kind, weight) in [
            ("workload.mix.delete", OpKind::Delete, &mut mix.delete),
            ("workload.mix.cas", OpKind::Cas, &mut mix.cas),
            ("workload.mix.append", OpKind::Append, &mut mix.append),
        ] {
            if !self.contract.capabilities.supports(kind) && std::mem::take(weight) > 0 {
                self.record_unsupported(key, OPERATION);
            }
        }

        if mix != original {
            if OpKind::ALL.into_iter().all(|kind| mix.weight(kind) == 0) {
                mix.put = 1;
            }
            self.plan.to_mut().scenario.workload.mix = mix;
        }
    }

    /// Records a setting as unsupported, and returns the scenario so that the caller can replace
    /// the setting's value.
    fn replace_unsupported(&mut self, key: &'static str, reason: &'static str) -> &mut Scenario {
        self.record_unsupported(key, reason);
        &mut self.plan.to_mut().scenario
    }

    fn record_unsupported(&mut self, item: impl Into<Cow<'static, str>>, reason: &'static str) {
        *self.unsupported.entry(UnsupportedFeature { item: item.into(), reason }).or_default() += 1;
    }

    /// If the fault at `index` is a restart, removes any setting changes that the system doesn't
    /// support.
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
            self.weakened_faults.insert(index as FaultNumber + 1, UNSUPPORTED_SETTING);
        }

        for (key, _) in dropped {
            self.record_unsupported(format!("restart.setup.{key}"), UNSUPPORTED_SETTING);
        }
    }

    /// Returns the nodes' initial election timeout: the value that the system declares, or the
    /// scenario's value if it declares none.
    pub(crate) fn election_timeout(&self) -> Nanos {
        let requested = self.plan.scenario.node.election_timeout();
        self.contract.settings.election_timeout.effective_value(requested).unwrap_or(requested)
    }

    /// Returns the election timeout of a node that was restarted with the settings in `setup`.
    pub(crate) fn election_timeout_with(&self, setup: &ConfigOverrides) -> Nanos {
        match setup.get("election-ticks") {
            Some(OptionValue::Int(ticks)) => self.plan.scenario.node.tick.saturating_mul(ticks),
            _ => self.election_timeout(),
        }
    }

    /// Returns why a fault is skipped, or `None` if it can be injected.
    #[must_use]
    pub fn skip_reason(&self, fault: FaultNumber) -> Option<&'static str> {
        self.skipped_faults.get(&fault).copied()
    }

    /// Returns the reason why a fault is only partly injected, or `None` if the fault is unchanged.
    pub(crate) fn weakening_reason(&self, fault: FaultNumber) -> Option<&'static str> {
        self.weakened_faults.get(&fault).copied()
    }

    /// Returns `true` if the system's nodes can be restarted.
    pub(crate) fn allows_restarts(&self) -> bool {
        self.contract.restart == RestartContract::Durable
    }
}

/// Whether the system under test supports a fault fully, partly or not at all.
#[derive(Debug, PartialEq, Eq)]
enum FaultSupport {
    /// The fault can be injected unchanged.
    Full,
    /// Only a weaker version of the fault can be injected. Holds that version and the reason.
    Partial(Fault, &'static str),
    /// The fault is skipped, for the given reason.
    Skipped(&'static str),
}

/// Determines how much of a fault the contract allows.
fn fault_support(planned: &ScriptedFault, contract: &Contract) -> FaultSupport {
    if planned.is_inside_call()
        && let Some(when) = &planned.when
        && !contract.storage_methods.iter().any(|method| when.trigger.matches_call(method))
    {
        return FaultSupport::Skipped(METHOD);
    }

    let mut named = planned.fault.referenced_clients().into_iter().filter_map(workload_number);
    if named.any(|number| number > contract.workload_clients) {
        return FaultSupport::Skipped(WORKLOAD_CLIENT);
    }

    let is_volatile = contract.restart == RestartContract::Volatile;
    let capabilities = &contract.capabilities;
    let skip_reason = match &planned.fault {
        Fault::Crash(_) | Fault::CrashLoop(_) => is_volatile.then_some(VOLATILE),
        // A node that never returns needs no durable state.
        Fault::Destroy(_) => None,
        Fault::Restart(_) if is_volatile => Some(VOLATILE),
        Fault::Restart(Restart { setup, .. }) => {
            let is_unknown = |key| setup.get(key).is_some() && !contract.overrides.contains(&key);
            if is_unknown(ConfigOverrides::MEMBERS_KEY) {
                Some(FORCE)
            } else if is_unknown(ConfigOverrides::RELEASE_KEY) {
                Some(RELEASES)
            } else {
                None
            }
        }
        // Slow and stalled disks never force a restart, so every system can tolerate them.
        Fault::Disk(Disk { fault, .. }) => {
            let takes_time = matches!(fault.kind, DiskFaultKind::Stall | DiskFaultKind::Slow);
            (is_volatile && !takes_time).then_some(VOLATILE)
        }
        Fault::Links(fault) => return links_fault_support(fault, contract.link),
        Fault::Hold(hold) if hold.copy && !contract.link.duplicates => Some(DUPLICATES),
        Fault::Hold(_) => (!contract.link.reordering).then_some(ORDER),
        Fault::Transfer(_) => (!capabilities.transfer).then_some(TRANSFER),
        Fault::Reconfigure(Reconfigure { changes, transition }) => {
            let adds_learner =
                changes.iter().any(|change| matches!(change, ConfChange::AddLearner(_)));
            let is_joint = changes.len() > 1 || *transition == ConfTransition::Joint;
            missing_feature(capabilities, is_joint, adds_learner)
        }
        Fault::Membership(Membership { change }) => return membership_support(*change, contract),
        // Always allowed. For a system that requires lossless links, a cut link holds its messages
        // back.
        Fault::Partition(_) | Fault::Flap(_) | Fault::Clog(_) => None,
        Fault::Pause(_) | Fault::Drift(_) | Fault::Jump(_) | Fault::TickStall(_) => None,
        Fault::Load(_) | Fault::Task(_) | Fault::ThreadStall(_) => None,
    };
    skip_reason.map_or(FaultSupport::Full, FaultSupport::Skipped)
}

/// Returns a message naming a membership feature that is needed but unsupported, or `None` if there
/// is none. Support for membership changes is always needed; joint consensus and learners are
/// checked only on request.
fn missing_feature(
    capabilities: &Capabilities,
    joint: bool,
    learners: bool,
) -> Option<&'static str> {
    if !capabilities.membership {
        Some(MEMBERS)
    } else if joint && !capabilities.joint {
        Some(JOINT)
    } else if learners && !capabilities.learners {
        Some(LEARNERS)
    } else {
        None
    }
}

/// Determines whether the system supports a randomly generated membership change, based on the
/// features that this kind of change may require.
fn membership_support(change: MemberChange, contract: &Contract) -> FaultSupport {
    let capabilities = &contract.capabilities;
    let reason = match change.kind {
        MemberChangeKind::Transfer => (!capabilities.transfer).then_some(TRANSFER),
        MemberChangeKind::Add | MemberChangeKind::Remove | MemberChangeKind::RemoveLeader => {
            missing_feature(capabilities, false, false)
        }
        // Rejoining restarts the node under its old id.
        MemberChangeKind::Rejoin if contract.restart == RestartContract::Volatile => Some(VOLATILE),
        MemberChangeKind::Rejoin if !contract.allows_rejoining => Some(REJOIN),
        MemberChangeKind::Rejoin => missing_feature(capabilities, false, false),
        MemberChangeKind::AddLearner | MemberChangeKind::Promote | MemberChangeKind::Demote => {
            missing_feature(capabilities, false, true)
        }
        MemberChangeKind::Replace | MemberChangeKind::Grow | MemberChangeKind::Shrink => {
            missing_feature(capabilities, true, false)
        }
        MemberChangeKind::Reshape => missing_feature(capabilities, true, true),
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
fn links_fault_support(fault: &Links, link: LinkContract) -> FaultSupport {
    match tolerated_conditions(fault.quality, link) {
        (_, None) => FaultSupport::Full,
        (allowed, Some(reason)) if allowed == LinkConditions::default() => {
            FaultSupport::Skipped(reason)
        }
        (conditions, Some(reason)) => FaultSupport::Partial(
            Fault::Links(Links { quality: conditions, ..fault.clone() }),
            reason,
        ),
    }
}

/// Removes the link conditions that the system doesn't tolerate. Returns the remaining conditions
/// and, if any were removed, the reason.
fn tolerated_conditions(
    conditions: LinkConditions,
    link: LinkContract,
) -> (LinkConditions, Option<&'static str>) {
    let mut allowed = conditions;
    let mut reason = None;

    if !link.loss {
        // Corruption and bandwidth limits also lose messages, through checksum failures and full
        // send buffers.
        allowed.loss = None;
        allowed.corrupt = None;
        allowed.bandwidth = None;
        if allowed != conditions {
            reason = Some(LOSS);
        }
    }

    if !link.duplicates && allowed.duplicate.take().is_some() {
        reason.get_or_insert(DUPLICATES);
    }

    if !link.reordering {
        let before = allowed;
        allowed.reorder = None;
        allowed.in_order = allowed.in_order.filter(|in_order| *in_order);
        if allowed != before {
            reason.get_or_insert(ORDER);
        }
    }

    (allowed, reason)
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
        assert_eq!(links_fault_support(&bad, whole), FaultSupport::Full);
        let once = links_fault_support(&bad, LinkContract { duplicates: false, ..whole });
        let allowed = of(LinkConditions { loss: Some(1), ..LinkConditions::default() });
        assert_eq!(once, FaultSupport::Partial(Fault::Links(allowed), DUPLICATES));
        assert_eq!(links_fault_support(&bad, LinkContract::STREAMS), FaultSupport::Skipped(LOSS));
        let late = of(LinkConditions { in_order: Some(true), ..LinkConditions::default() });
        assert_eq!(links_fault_support(&late, LinkContract::STREAMS), FaultSupport::Full);
        let mixed = of(LinkConditions { in_order: Some(false), ..LinkConditions::default() });
        assert_eq!(
            links_fault_support(&mixed, LinkContract::STREAMS),
            FaultSupport::Skipped(ORDER)
        );
    }
}
