//! What a fault has a client do for a while.

use squall_scenario::{NewPace, Pace};
use squall_system::{Nanos, NodeId};
use squall_trace::FaultId;

use super::Client;
use crate::world::World;

/// What a fault has a client do.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Order {
    /// The fault.
    pub(crate) fault: FaultId,
    /// Its pace while the fault lasts.
    pub(crate) pace: NewPace,
    /// Whom it asks first, if not the node that answered last.
    pub(crate) to: Option<NodeId>,
    /// When the fault ends.
    pub(crate) until: Nanos,
}

impl Order {
    /// The pause before the next operation, if it would be `usual` at this pace.
    pub(crate) fn pause(&self, usual: Nanos, pace: Pace) -> Nanos {
        let NewPace::Other(other) = self.pace else { return usual };
        let (new, old) = (u128::from(mean(other)), u128::from(mean(pace)));
        let pause = (u128::from(usual) * new).checked_div(old).unwrap_or(new);
        Nanos::try_from(pause).unwrap_or(Nanos::MAX)
    }

    /// When the next operation may begin.
    pub(crate) fn earliest(&self) -> Nanos {
        if self.pace == NewPace::Lull { self.until } else { 0 }
    }
}

impl Client {
    /// Follows an order from its next operation on.
    pub(crate) fn follow<M>(&mut self, world: &mut World<'_, M>, order: Order) {
        self.order = Some(order);
        if self.is_idle() {
            self.rest(world);
        }
    }

    /// Goes back to its workload, if the fault whose order it follows has ended.
    pub(crate) fn end_order(&mut self, has_ended: impl FnOnce(FaultId) -> bool) {
        self.order.take_if(|order| has_ended(order.fault));
    }
}

/// The mean pause of a pace.
pub(crate) fn mean(pace: Pace) -> Nanos {
    match pace {
        Pace::Closed { think } => think,
        Pace::Open { every } => every,
    }
}
