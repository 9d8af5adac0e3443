use squall_scenario::{NewPace, Pace};
use squall_system::{Nanos, NodeId};
use squall_trace::FaultId;

use super::Client;
use crate::world::World;

/// A temporary change to a client's behavior, imposed by a `load` fault.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Order {
    pub(crate) fault: FaultId,
    pub(crate) pace: NewPace,
    /// The node that receives the first attempt of each operation, if overridden.
    pub(crate) to: Option<NodeId>,
    /// The time at which the fault ends.
    pub(crate) until: Nanos,
}

impl Order {
    /// Scales a pause that was sampled for the workload's `pace` to the overriding pace.
    pub(crate) fn pause(&self, usual: Nanos, pace: Pace) -> Nanos {
        let NewPace::Other(other) = self.pace else { return usual };
        let (new, old) = (u128::from(mean(other)), u128::from(mean(pace)));
        let pause = (u128::from(usual) * new).checked_div(old).unwrap_or(new);
        Nanos::try_from(pause).unwrap_or(Nanos::MAX)
    }

    /// Returns the earliest time at which the next operation may start.
    pub(crate) fn earliest(&self) -> Nanos {
        if self.pace == NewPace::Lull { self.until } else { 0 }
    }
}

impl Client {
    /// Applies a load override, starting with the next operation.
    pub(crate) fn follow<M>(&mut self, world: &mut World<'_, M>, order: Order) {
        self.order = Some(order);
        if self.is_idle() {
            self.rest(world);
        }
    }

    /// Removes the load override if the predicate says that its fault has ended.
    pub(crate) fn end_order(&mut self, has_ended: impl FnOnce(FaultId) -> bool) {
        self.order.take_if(|order| has_ended(order.fault));
    }
}

/// Returns the mean interval between operations at this pace.
pub(crate) fn mean(pace: Pace) -> Nanos {
    match pace {
        Pace::Closed { think } => think,
        Pace::Open { every } => every,
    }
}
