//! Restriction of a plan to the faults and features that a system supports.
//!
//! Scenarios are independent of any particular system. A scenario may drop messages although the
//! system assumes reliable links, or use an operation that it doesn't implement. Failing such a
//! system would be a false alarm, so the plan is checked against the system's [`Contract`] before
//! the run. Everything that the contract excludes is removed or weakened, and listed in the report.
//!
//! A plan that is within the contract is not modified. Faults always keep their position in the
//! plan, and with it their random stream.

mod faults;
mod settings;

use std::borrow::Cow;
use std::collections::BTreeMap;

use squall_scenario::{Fault, Plan, Restart};
use squall_system::{ConfigOverrides, Contract, Nanos, RestartContract};
use squall_trace::FaultId;

use faults::FaultSupport;

const UNSUPPORTED_SETTING: &str = "the system does not support these settings";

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
        for setting in settings::unsupported_settings(&plan.scenario, &contract) {
            (setting.replace)(&mut scope.plan.to_mut().scenario, &contract);
            scope.record_unsupported(setting.key, setting.reason);
        }
        for key in contract.settings.unsupported(&scope.plan.scenario.node_settings()) {
            scope.record_unsupported(key, UNSUPPORTED_SETTING);
        }
        for (index, planned) in plan.faults.iter().enumerate() {
            match faults::fault_support(&planned.fault, &contract) {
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
