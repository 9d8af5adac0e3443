use squall_scenario::{Pace, PaceOverride};
use squall_system::{Nanos, NodeId};
use squall_trace::FaultId;

use super::Client;
use crate::world::World;

/// A temporary change to a client's behavior, imposed by a `load` fault.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LoadOverride {
    pub(crate) fault: FaultId,
    pub(crate) pace: PaceOverride,
    /// The node that receives the first attempt of each operation, if overridden.
    pub(crate) to: Option<NodeId>,
    /// The time at which the fault ends.
    pub(crate) until: Nanos,
}

impl LoadOverride {
    /// Scales a pause that was sampled for the workload's `pace` to the overriding pace.
    pub(crate) fn scale_pause(&self, default: Nanos, pace: Pace) -> Nanos {
        let PaceOverride::Custom(other) = self.pace else { return default };
        let (new, old) = (u128::from(mean_interval(other)), u128::from(mean_interval(pace)));
        let pause = (u128::from(default) * new).checked_div(old).unwrap_or(new);
        Nanos::try_from(pause).unwrap_or(Nanos::MAX)
    }

    /// Returns the earliest time at which the next operation may start.
    pub(crate) fn earliest(&self) -> Nanos {
        if self.pace == PaceOverride::Paused { self.until } else { 0 }
    }
}

impl Client {
    /// Applies a load override, starting with the next operation.
    pub(crate) fn apply_override<M>(&mut self, world: &mut World<'_, M>, order: LoadOverride) {
        self.load_override = Some(order);
        if self.is_idle() {
            self.schedule_next_op(world);
        }
    }

    /// Removes the load override if the predicate says that its fault has ended.
    pub(crate) fn end_override(&mut self, has_ended: impl FnOnce(FaultId) -> bool) {
        self.load_override.take_if(|order| has_ended(order.fault));
    }
}

/// Returns the mean interval between operations at this pace.
pub(crate) fn mean_interval(pace: Pace) -> Nanos {
    match pace {
        Pace::Closed { think } => think,
        Pace::Open { every } => every,
    }
}
