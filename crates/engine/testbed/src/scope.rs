//! What of a plan is within the contract of a system? The rest is left out, and the report says so.
//!
//! A scenario is written without a system in mind: it may lose messages that must not be lost, or ask
//! for an operation that is not offered. Here both are brought together, once and before the run:
//! clients, network and nemesis follow the plan that remains. What a contract rules out of a fault is
//! in [`faults`], what of the scenario's own settings in [`settings`].
//!
//! **Invariant:** a plan within the contract stays as it is, and the numbers of its faults always do.

mod faults;
mod settings;

use std::borrow::Cow;
use std::collections::BTreeMap;

use squall_scenario::{Fault, Plan, Restart};
use squall_system::{Contract, Nanos, RestartContract, Setup};
use squall_trace::FaultId;

use faults::Remains;

const UNSUPPORTED_SETTING: &str = "the system does not support these settings";

/// Something that the contract of the system rules out.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LeftOut {
    /// What: a key of the scenario, or a kind of fault.
    pub what: Cow<'static, str>,
    /// Why, as the end of "left out, because".
    pub why: &'static str,
}

/// A plan as far as a contract allows it.
pub struct Scope<'a> {
    /// The plan, without what was left out. Faults that are ruled out are still in it.
    pub plan: Cow<'a, Plan>,
    /// What was left out, with how often: once for a setting, once for each fault.
    pub left_out: BTreeMap<LeftOut, u64>,
    pub(crate) contract: Contract,
    /// Faults that do not happen, and why.
    outside: BTreeMap<FaultId, &'static str>,
}

impl<'a> Scope<'a> {
    /// Leaves out of a plan what a contract rules out.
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
        assert_eq!(scope.plan.faults.len(), plan.faults.len(), "a fault lost its number");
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

    /// Why a fault of the plan does not happen; `None` if it may.
    #[must_use]
    pub fn rules_out(&self, fault: FaultId) -> Option<&'static str> {
        self.outside.get(&fault).copied()
    }

    /// Whether a node may end and come back.
    pub(crate) fn allows_restarts(&self) -> bool {
        self.contract.restart == RestartContract::Durable
    }
}
