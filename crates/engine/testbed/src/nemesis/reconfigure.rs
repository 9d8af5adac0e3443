use squall_scenario::{Membership, Reconfigure, Transfer};
use squall_system::{AdminRequest, ConfChange, System};
use squall_trace::{FaultDetail, FaultId};

use super::missed::MissReason;
use super::{Inject, Injection, Injector, members};

impl<S: System> Inject<S> for Reconfigure {
    const SUSPENDS_LIVENESS: bool = false;

    fn begin(
        &self,
        injector: &mut Injector<'_, '_, S>,
        injection: &mut Injection,
    ) -> Result<(), MissReason> {
        let (changes, transition) = (self.changes.clone(), self.transition);
        injector.request_changes(
            injection,
            vec![AdminRequest::Reconfigure { changes, transition }],
            "",
        );
        Ok(())
    }

    fn end(&self, _: &mut Injector<'_, '_, S>, _: FaultId) {}
}

impl<S: System> Inject<S> for Transfer {
    const SUSPENDS_LIVENESS: bool = false;

    fn begin(
        &self,
        injector: &mut Injector<'_, '_, S>,
        injection: &mut Injection,
    ) -> Result<(), MissReason> {
        injector.request_changes(injection, vec![AdminRequest::Transfer { to: self.to }], "");
        Ok(())
    }

    fn end(&self, _: &mut Injector<'_, '_, S>, _: FaultId) {}
}

impl<S: System> Inject<S> for Membership {
    const SUSPENDS_LIVENESS: bool = false;

    fn begin(
        &self,
        injector: &mut Injector<'_, '_, S>,
        injection: &mut Injection,
    ) -> Result<(), MissReason> {
        let members = injector.members();
        let steps = members::steps(&self.change, members);
        // A sensible operator doesn't request a configuration whose majority depends on nodes that
        // lost data.
        let sound = injector.intact_nodes_except(0);
        let mut voters = members::voters_after_each(&steps, members).into_iter();
        if steps.is_empty() || !voters.all(|voters| voters.has_majority_in(sound)) {
            return Err(MissReason::NoChange);
        }
        injector.request_changes(injection, steps, self.change.kind.name());
        Ok(())
    }

    fn end(&self, _: &mut Injector<'_, '_, S>, _: FaultId) {}
}

impl<S: System> Injector<'_, '_, S> {
    /// Records the start of the fault and begins sending its requests.
    fn request_changes(
        &mut self,
        injection: &Injection,
        steps: Vec<AdminRequest>,
        kind: &'static str,
    ) {
        let detail = FaultDetail::for_admin_ops(kind, &steps);
        let cause = self.fault_started(injection.number, "admin", detail);
        self.begin_admin(steps, injection.number, injection.duration, cause);
    }
}

/// Describes an administrative request in words, such as `add voter n4, remove n1`.
#[must_use]
pub fn describe_admin(admin: &AdminRequest) -> String {
    match admin {
        AdminRequest::Transfer { to } => format!("transfer leadership to n{to}"),
        AdminRequest::Reconfigure { changes, .. } => changes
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
