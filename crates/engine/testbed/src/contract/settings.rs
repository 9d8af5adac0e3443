use squall_scenario::{DiskOptions, Mix, ModelRef, Scenario, ScriptedOp};
use squall_system::{CallSupport, Contract, OpKind, ReadMode, RestartContract};

use super::faults::{
    DUPLICATES, LEARNERS, LEASES, LINK_CONDITIONS, LOSS, OPERATION, ORDER, SESSIONS, VOLATILE,
    tolerated_conditions,
};

/// A rule that replaces a scenario setting if the contract excludes it.
pub(super) struct SettingRule {
    /// The setting's key.
    pub(super) key: &'static str,
    /// The reason to report when the rule applies.
    pub(super) reason: &'static str,
    /// Returns `true` if the contract excludes the setting's value.
    is_unsupported: fn(&Scenario, &Contract) -> bool,
    /// Replaces the value with one that the contract allows.
    pub(super) replace: fn(&mut Scenario, &Contract),
}

/// Returns the rules that apply to this scenario and contract.
pub(super) fn unsupported_settings<'a>(
    scenario: &'a Scenario,
    contract: &'a Contract,
) -> impl Iterator<Item = &'static SettingRule> + use<'a> {
    SETTINGS.iter().filter(|setting| (setting.is_unsupported)(scenario, contract))
}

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
