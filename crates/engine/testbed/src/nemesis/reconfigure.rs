use squall_scenario::{Membership, Reconfigure, Transfer};
use squall_system::{Admin, ConfChange, System};
use squall_trace::{FaultDetail, FaultId};

use super::missed::MissReason;
use super::{Inject, Injection, Injector, members};

impl<S: System> Inject<S> for Reconfigure {
    const DISTURBS: bool = false;

    fn begin(
        &self,
        injector: &mut Injector<'_, '_, S>,
        run: &mut Injection,
    ) -> Result<(), MissReason> {
        let (changes, transition) = (self.changes.clone(), self.transition);
        injector.ask_for(run, vec![Admin::Reconfigure { changes, transition }], "");
        Ok(())
    }

    fn end(&self, _: &mut Injector<'_, '_, S>, _: FaultId) {}
}

impl<S: System> Inject<S> for Transfer {
    const DISTURBS: bool = false;

    fn begin(
        &self,
        injector: &mut Injector<'_, '_, S>,
        run: &mut Injection,
    ) -> Result<(), MissReason> {
        injector.ask_for(run, vec![Admin::Transfer { to: self.to }], "");
        Ok(())
    }

    fn end(&self, _: &mut Injector<'_, '_, S>, _: FaultId) {}
}

impl<S: System> Inject<S> for Membership {
    const DISTURBS: bool = false;

    fn begin(
        &self,
        injector: &mut Injector<'_, '_, S>,
        run: &mut Injection,
    ) -> Result<(), MissReason> {
        let roster = injector.roster();
        let steps = members::steps(&self.change, roster);
        // A sensible operator doesn't request a configuration whose majority depends on nodes that
        // lost data.
        let sound = injector.sound_without(0);
        let mut voters = members::each_after(&steps, roster).into_iter();
        if steps.is_empty() || !voters.all(|voters| voters.has_majority_in(sound)) {
            return Err(MissReason::NoChange);
        }
        injector.ask_for(run, steps, self.change.kind.name());
        Ok(())
    }

    fn end(&self, _: &mut Injector<'_, '_, S>, _: FaultId) {}
}

impl<S: System> Injector<'_, '_, S> {
    /// Records the start of the fault and begins sending its requests.
    fn ask_for(&mut self, run: &Injection, steps: Vec<Admin>, kind: &'static str) {
        let detail = FaultDetail::of_changes(kind, &steps);
        let cause = self.fault_started(run.number, "admin", detail);
        self.begin_admin(steps, run.number, run.lasts, cause);
    }
}

/// Describes an administrative request in words, such as `add voter n4, remove n1`.
#[must_use]
pub fn describe(admin: &Admin) -> String {
    match admin {
        Admin::Transfer { to } => format!("transfer leadership to n{to}"),
        Admin::Reconfigure { changes, .. } => changes
            .iter()
            .map(|change| match change {
                ConfChange::AddVoter(id) => format!("add voter n{id}"),
                ConfChange::AddLearner(id) => format!("add learner n{id}"),
                ConfChange::Remove(id) => format!("remove n{id}"),
            })
            .collect::<Vec<_>>()
            .join(", "),
    }
}
