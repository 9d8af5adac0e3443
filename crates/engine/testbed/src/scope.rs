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

use squall_scenario::Plan;
use squall_system::{Contract, RestartContract};
use squall_trace::FaultId;

use faults::Remains;

/// Something that the contract of the system rules out.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LeftOut {
    /// What: a key of the scenario, or a kind of fault.
    pub what: &'static str,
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
        for (place, planned) in plan.faults.iter().enumerate() {
            match faults::remains(&planned.fault, &contract) {
                Remains::All => {}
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

    fn leave_out(&mut self, what: &'static str, why: &'static str) {
        *self.left_out.entry(LeftOut { what, why }).or_default() += 1;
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
