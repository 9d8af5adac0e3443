use squall_system::{Input, NodeId, Refusal, Reply, Request, RequestId, System};
use squall_trace::{DropReason, FaultId, MessageId};

use super::{Cluster, SimNode};
use crate::panics::guard;
use crate::world::{Arrival, ScheduledNodeEvent, World};

/// The delay before a sender learns that a message was not delivered.
const LOSS_REPORT_DELAY: u64 = 200_000_000;
/// The delay before a sender learns of a successful delivery or a change in link state.
const DELIVERY_REPORT_DELAY: u64 = 1_000_000;

impl<S: System> Cluster<S> {
    /// Delivers a message, unless its link is cut, the receiver is down or overloaded, or
    /// corruption is detected.
    pub(crate) fn deliver(
        &mut self,
        world: &mut World<'_, S::Message>,
        mut arrival: Arrival<S::Message>,
    ) {
        let MessageId { from, to, .. } = arrival.message;
        let may_lose = world.effective_plan().contract.link.loss;
        if let Some(fault) = world.transport_mut().cut_by(from, to) {
            match may_lose {
                true => self.drop_message(world, &arrival, DropReason::Partition, fault),
                false => world.transport_mut().hold(arrival),
            }
            return;
        }
        if !self[to].is_up() {
            self.drop_message(world, &arrival, DropReason::Down, 0);
            return self[from].notify_link_state(world, to, false, arrival.cause);
        }
        if let Some(random) = arrival.corruption {
            match self[to].corrupt_message(world, &arrival.body, random) {
                Some(body) => arrival.body = body,
                None => return self.drop_message(world, &arrival, DropReason::Corrupt, 0),
            }
        }
        if may_lose && self[to].is_full(world) {
            return self.drop_message(world, &arrival, DropReason::Queue, 0);
        }
        let cause = world.receive(&arrival);
        self[from].report_delivery(world, to, arrival.report, true, cause);
        self[from].notify_link_state(world, to, true, cause);
        let receiver = &mut self[to];
        if world.scenario().cluster.cpu_bandwidth.is_some() {
            receiver.charge_cpu(world, S::summary(&arrival.body).bytes.into());
        }
        receiver.handle_message(world, from, arrival.body, cause);
    }

    /// Retries the delivery of the messages that cut links are holding, in their original order.
    /// Messages still in flight were sent later, so the order on each link is preserved.
    pub(crate) fn release_held(&mut self, world: &mut World<'_, S::Message>) {
        for arrival in world.transport_mut().take_held() {
            self.deliver(world, arrival);
        }
    }

    fn drop_message(
        &self,
        world: &mut World<'_, S::Message>,
        lost: &Arrival<S::Message>,
        reason: DropReason,
        fault: FaultId,
    ) {
        let cause = world.drop_message(lost, reason, fault);
        self[lost.message.from].report_delivery(world, lost.message.to, lost.report, false, cause);
    }
}

impl<S: System> SimNode<S> {
    /// Delivers a client request. A node that is down refuses the connection, and a node with a
    /// full mailbox drops the request silently.
    pub(crate) fn handle_request(
        &mut self,
        world: &mut World<'_, S::Message>,
        id: RequestId,
        request: Request,
        cause: u64,
    ) {
        if !self.is_up() {
            world.reply(self.id, id, Reply::Failed(Refusal::Stopping), cause);
        } else if !self.is_full(world) {
            self.handle_input(world, Input::Request { id, request }, cause);
        }
    }

    /// Sends a message to a peer.
    pub(super) fn send(
        &mut self,
        world: &mut World<'_, S::Message>,
        to: NodeId,
        message: S::Message,
        report: Option<u64>,
    ) {
        self.has_prior_state = true;
        if to == 0 || to > world.nodes() {
            // Drop messages to unknown addresses, which a node can produce after accepting a
            // corrupted message.
            return;
        }
        let summary = S::summary(&message);
        self.charge_cpu(world, summary.bytes.into());
        if let Some(loss) = world.send((self.id, to), message, summary, report, self.cause) {
            self.report_delivery(world, to, report, false, loss);
        }
    }

    /// Schedules a delivery report, if the sender requested one.
    #[inline]
    fn report_delivery(
        &self,
        world: &mut World<'_, S::Message>,
        to: NodeId,
        report: Option<u64>,
        delivered: bool,
        cause: u64,
    ) {
        let Some(token) = report else { return };
        let input = Box::new(Input::Delivery { to, token, delivered });
        let after = if delivered { DELIVERY_REPORT_DELAY } else { LOSS_REPORT_DELAY };
        self.schedule(world, after, ScheduledNodeEvent::Notice { input, cause });
    }

    /// Notifies the node if the state of its connection to `peer` has changed.
    #[inline(always)]
    fn notify_link_state(
        &self,
        world: &mut World<'_, S::Message>,
        peer: NodeId,
        up: bool,
        cause: u64,
    ) {
        if world.transport_mut().update_link_state(self.id, peer, up) {
            let input = Box::new(Input::Link { peer, up });
            self.schedule(
                world,
                DELIVERY_REPORT_DELAY,
                ScheduledNodeEvent::Notice { input, cause },
            );
        }
    }

    /// Returns `true` if the mailbox is at capacity.
    fn is_full(&self, world: &World<'_, S::Message>) -> bool {
        self.mailbox.len() >= world.scenario().net.mailbox as usize
    }

    /// Encodes a message, flips bits in the frame and decodes it again. Returns `None` if the
    /// checksum or the decoder rejects it.
    fn corrupt_message(
        &mut self,
        world: &mut World<'_, S::Message>,
        message: &S::Message,
        random: u64,
    ) -> Option<S::Message> {
        let mut frame = Vec::new();
        S::encode(message, &mut frame);
        let sum = crc32fast::hash(&frame).to_le_bytes();
        frame.extend_from_slice(&sum);
        squall_sim::corrupt_bytes(&mut frame, random);
        let (bytes, sum) = frame.split_last_chunk().expect("a frame ends with its checksum");
        let is_intact = crc32fast::hash(bytes) == u32::from_le_bytes(*sum);
        if world.scenario().net.checksum && !is_intact {
            return None;
        }
        match guard(|| S::decode(bytes)) {
            Ok(decoded) => decoded.ok(),
            Err(panic) => {
                self.panicked(world, panic);
                None
            }
        }
    }
}
