//! The clients of a system's own workload, which only perform the calls that it requests.
//!
//! They have the sessions, retries and timeouts of any other client. But they never get
//! [instructions](super::Instructions), and no operation is required of them, because a call may wait by design.

use std::collections::VecDeque;

use squall_history::{OpId, Operation, Outcome};
use squall_system::{ClientId, Op};
use squall_trace::Event;

use super::{Client, NextOp};
use crate::external::Call;
use crate::world::World;

/// A client of a workload.
pub(crate) struct Caller {
    client: Client,
    /// The call in flight, with the event that has invoked it.
    in_flight: Option<(Op, u64)>,
}

impl Caller {
    pub(crate) fn new(id: ClientId, world: &mut World<'_>) -> Self {
        let mut client = Client::new(id, world);

        // An empty script keeps the client from generating operations of its own.
        client.script = Some(VecDeque::new());
        client.begin(world);
        Caller { client, in_flight: None }
    }

    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.in_flight.is_none()
    }

    /// Starts a call. The client must be idle.
    pub(crate) fn call(&mut self, world: &mut World<'_>, Call { op, node }: Call) {
        if self.client.avoids(world, self.client.preferred_node) {
            self.client.choose_next_node(world, 0);
        }

        self.in_flight = Some((op.clone(), world.events()));
        self.client.invoke(world, NextOp { op, key: None, to: None }, node, Event::NO_CAUSE);
    }

    /// Lets `handle` pass an event to the client. If that completes the call, returns the operation and the
    /// event in which it has returned.
    pub(crate) fn handle(
        &mut self,
        world: &mut World<'_>,
        handle: impl FnOnce(&mut Client, &mut World<'_>),
    ) -> Option<(Operation, u64)> {
        handle(&mut self.client, world);

        let (outcome, seq) = self.client.returned.take()?;
        let (op, invoked_seq) = self.in_flight.take().expect("a call has returned");
        let operation = Operation {
            id: OpId { client: self.client.id, number: self.client.number },
            op,
            invoked_seq,
            invoked_at: self.client.invoked_at.expect("the call has started"),
            returned_seq: if matches!(outcome, Outcome::Unknown(_)) { u64::MAX } else { seq },
            returned_at: world.now(),
            outcome,
        };
        Some((operation, seq))
    }

    /// Makes the call in flight time out after an election timeout, unless it returns sooner.
    pub(crate) fn cut_short(&mut self, world: &mut World<'_>) {
        self.client.limit_operation(world, world.effective_plan.election_timeout());
    }
}
