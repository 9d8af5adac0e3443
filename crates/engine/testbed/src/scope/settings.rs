use squall_scenario::{DiskOptions, Mix, ModelRef, Scenario, ScriptedOp};
use squall_system::{Calls, Contract, OpKind, ReadMode, RestartContract};

use super::faults::{
    LEARNERS, LEASES, LOSS, MEMORY, NOT_OFFERED, ORDER, SESSIONS, TWICE, WORSE, bearable,
};

/// A rule that replaces a scenario setting if the contract excludes it.
pub(super) struct Setting {
    /// The setting's key.
    pub(super) what: &'static str,
    /// The reason to report when the rule applies.
    pub(super) why: &'static str,
    /// Returns `true` if the contract excludes the setting's value.
    is_outside: fn(&Scenario, &Contract) -> bool,
    /// Replaces the value with one that the contract allows.
    pub(super) leave_out: fn(&mut Scenario, &Contract),
}

/// Returns the rules that apply to this scenario and contract.
pub(super) fn outside<'a>(
    scenario: &'a Scenario,
    contract: &'a Contract,
) -> impl Iterator<Item = &'static Setting> + use<'a> {
    SETTINGS.iter().filter(|setting| (setting.is_outside)(scenario, contract))
}

const SETTINGS: &[Setting] = &[
    Setting {
        what: "workload.model",
        why: NOT_OFFERED,
        is_outside: |scenario, contract| match contract.capabilities.calls {
            Calls::None => scenario.workload.model.is_some(),
            Calls::All => false,
            Calls::Only(name) => scenario.workload.model.as_ref().map(ModelRef::name) != Some(name),
        },
        leave_out: |scenario, contract| {
            scenario.workload.model = match contract.capabilities.calls {
                Calls::Only(name) => Some(ModelRef::named(name)),
                _ => None,
            };
        },
    },
    Setting {
        what: "net.loss",
        why: LOSS,
        is_outside: |scenario, contract| scenario.net.loss > 0 && !contract.link.loss,
        leave_out: |scenario, _| scenario.net.loss = 0,
    },
    Setting {
        // The checksum turns corruption into message loss.
        what: "net.corrupt",
        why: LOSS,
        is_outside: |scenario, contract| {
            scenario.net.corrupt > 0 && scenario.net.checksum && !contract.link.loss
        },
        leave_out: |scenario, _| scenario.net.corrupt = 0,
    },
    Setting {
        // A bandwidth limit loses messages when the send buffer fills up.
        what: "net.bandwidth",
        why: LOSS,
        is_outside: |scenario, contract| scenario.net.bandwidth.is_some() && !contract.link.loss,
        leave_out: |scenario, _| scenario.net.bandwidth = None,
    },
    Setting {
        what: "net.duplicate",
        why: TWICE,
        is_outside: |scenario, contract| scenario.net.duplicate > 0 && !contract.link.duplicates,
        leave_out: |scenario, _| scenario.net.duplicate = 0,
    },
    Setting {
        what: "net.in-order = false",
        why: ORDER,
        is_outside: |scenario, contract| !scenario.net.in_order && !contract.link.reordering,
        leave_out: |scenario, _| scenario.net.in_order = true,
    },
    Setting {
        what: "net.link",
        why: WORSE,
        is_outside: |scenario, contract| {
            scenario.links.iter().any(|link| bearable(link.quality, contract.link).1.is_some())
        },
        leave_out: |scenario, contract| {
            for link in &mut scenario.links {
                link.quality = bearable(link.quality, contract.link).0;
            }
        },
    },
    Setting {
        what: "disk",
        why: MEMORY,
        is_outside: |scenario, contract| {
            contract.restart == RestartContract::Volatile && scenario.disk != sound(scenario)
        },
        leave_out: |scenario, _| scenario.disk = sound(scenario),
    },
    Setting {
        what: "workload.mix.delete",
        why: NOT_OFFERED,
        is_outside: |scenario, contract| lacks(scenario, contract, OpKind::Delete),
        leave_out: |scenario, _| take_share(scenario, |mix| &mut mix.delete),
    },
    Setting {
        what: "workload.mix.cas",
        why: NOT_OFFERED,
        is_outside: |scenario, contract| lacks(scenario, contract, OpKind::Cas),
        leave_out: |scenario, _| take_share(scenario, |mix| &mut mix.cas),
    },
    Setting {
        what: "workload.mix.append",
        why: NOT_OFFERED,
        is_outside: |scenario, contract| lacks(scenario, contract, OpKind::Append),
        leave_out: |scenario, _| take_share(scenario, |mix| &mut mix.append),
    },
    Setting {
        what: "workload.script",
        why: NOT_OFFERED,
        is_outside: |scenario, contract| {
            scenario.workload.script.iter().any(|op| !is_offered(op, contract))
        },
        leave_out: |scenario, contract| {
            scenario.workload.script.retain(|op| is_offered(op, contract));
            if scenario.workload.script.is_empty() {
                // An empty script would enable the random workload.
                scenario.cluster.clients = 0;
            }
        },
    },
    Setting {
        what: "workload.sessions",
        why: SESSIONS,
        is_outside: |scenario, contract| {
            scenario.workload.sessions && !contract.capabilities.sessions
        },
        leave_out: |scenario, _| scenario.workload.sessions = false,
    },
    Setting {
        what: "workload.read = lease",
        why: LEASES,
        is_outside: |scenario, contract| {
            scenario.workload.read == ReadMode::Lease && !contract.capabilities.lease_reads
        },
        leave_out: |scenario, _| scenario.workload.read = ReadMode::ReadIndex,
    },
    Setting {
        what: "cluster.nodes",
        why: "it requires more voters",
        is_outside: |scenario, contract| scenario.cluster.nodes < contract.voters_min,
        leave_out: |scenario, contract| scenario.cluster.nodes = contract.voters_min,
    },
    Setting {
        what: "cluster.learners",
        why: LEARNERS,
        is_outside: |scenario, contract| {
            scenario.cluster.learners > 0 && !contract.capabilities.learners
        },
        // Turning the learners into spares preserves all node ids.
        leave_out: |scenario, _| {
            scenario.cluster.spares += std::mem::take(&mut scenario.cluster.learners);
        },
    },
];

/// Removes an operation type from the mix. Falls back to `put` if no other type remains.
fn take_share(scenario: &mut Scenario, share: fn(&mut Mix) -> &mut u32) {
    let mix = &mut scenario.workload.mix;
    *share(mix) = 0;
    if OpKind::ALL.into_iter().all(|kind| mix.share(kind) == 0) {
        mix.put = 1;
    }
}

fn lacks(scenario: &Scenario, contract: &Contract, kind: OpKind) -> bool {
    let workload = &scenario.workload;
    let has_store = !matches!(contract.capabilities.calls, Calls::Only(_));
    let is_drawn = workload.script.is_empty() && workload.model.is_none() && has_store;
    is_drawn && scenario.workload.mix.share(kind) > 0 && !contract.capabilities.has(kind)
}

fn is_offered(scripted: &ScriptedOp, contract: &Contract) -> bool {
    contract.capabilities.has(scripted.op.kind())
}

/// Returns the scenario's disk options with all failure rates removed.
fn sound(scenario: &Scenario) -> DiskOptions {
    let DiskOptions { write, sync, sector_bytes, survive, tear, .. } = scenario.disk;
    DiskOptions::sound(write, sync, sector_bytes, survive, tear)
}
