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
use squall_system::{Contract, Nanos, RestartContract, Setup};
use squall_trace::FaultId;

use faults::Remains;

const UNSUPPORTED_SETTING: &str = "the system does not support these settings";

/// A setting or kind of fault that was skipped because the system under test doesn't support it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LeftOut {
    /// The scenario key or the kind of fault.
    pub what: Cow<'static, str>,
    /// The reason, as a clause about the system that can follow "because".
    pub why: &'static str,
}

/// A plan restricted to the contract of a system.
pub struct Scope<'a> {
    /// The adjusted plan. Faults that are skipped entirely remain in the list, to keep the
    /// numbering stable.
    pub plan: Cow<'a, Plan>,
    /// The skipped items with their counts: one for a setting, and one per affected fault.
    pub left_out: BTreeMap<LeftOut, u64>,
    pub(crate) contract: Contract,
    /// The faults that are skipped entirely, with the reason.
    outside: BTreeMap<FaultId, &'static str>,
}

impl<'a> Scope<'a> {
    /// Restricts `plan` to the faults and features that `contract` allows.
    #[must_use]
    pub fn new(plan: &'a Plan, contract: Contract) -> Self {
        let mut scope = Scope {
            plan: Cow::Borrowed(plan),
            left_out: BTreeMap::new(),
            contract,
            outside: BTreeMap::new(),
        };
        for setting in settings::outside(&plan.scenario, &contract) {
            (setting.leave_out)(&mut scope.plan.to_mut().scenario, &contract);
            scope.leave_out(setting.what, setting.why);
        }
        for key in contract.settings.unsupported(&scope.plan.scenario.node_settings()) {
            scope.leave_out(key, UNSUPPORTED_SETTING);
        }
        for (place, planned) in plan.faults.iter().enumerate() {
            match faults::remains(&planned.fault, &contract) {
                Remains::All => scope.drop_unsupported_changes(place),
                Remains::Part(fault, why) => {
                    scope.plan.to_mut().faults[place].fault = fault;
                    scope.leave_out(planned.fault.kind(), why);
                }
                Remains::Nothing(why) => {
                    scope.outside.insert(place as FaultId + 1, why);
                    scope.leave_out(planned.fault.kind(), why);
                }
            }
        }
        assert_eq!(scope.plan.faults.len(), plan.faults.len(), "fault numbers must not change");
        scope
    }

    fn leave_out(&mut self, what: impl Into<Cow<'static, str>>, why: &'static str) {
        *self.left_out.entry(LeftOut { what: what.into(), why }).or_default() += 1;
    }

    /// If the fault at `index` is a restart, removes the settings that the system cannot change.
    fn drop_unsupported_changes(&mut self, index: usize) {
        let Fault::Restart(restart) = &self.plan.faults[index].fault else { return };
        let (supported, dropped): (Vec<_>, Vec<_>) =
            restart.setup.0.iter().cloned().partition(|(key, value)| {
                self.contract.setup.contains(&key.as_ref())
                    || self.contract.settings.can_change(key, *value)
            });
        if !dropped.is_empty() {
            let restart = Restart { setup: Setup(supported), ..restart.clone() };
            self.plan.to_mut().faults[index].fault = Fault::Restart(restart);
        }
        for (key, _) in dropped {
            self.leave_out(format!("restart.setup.{key}"), UNSUPPORTED_SETTING);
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
    pub fn rules_out(&self, fault: FaultId) -> Option<&'static str> {
        self.outside.get(&fault).copied()
    }

    /// Returns `true` if the system's nodes can be restarted.
    pub(crate) fn allows_restarts(&self) -> bool {
        self.contract.restart == RestartContract::Durable
    }
}
