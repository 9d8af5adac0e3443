use squall_system::{Input, NodeId, Refusal, Reply, Request, RequestId, System};
use squall_trace::{DropReason, FaultId, MessageId};

use super::{Cluster, Slot};
use crate::panics::guard;
use crate::world::{Arrival, NodeDue, World};

/// The delay before a sender learns that a message was not delivered.
const REPORT_LOST: u64 = 200_000_000;
/// The delay before a sender learns of a successful delivery or a change in link state.
const REPORT_DELIVERED: u64 = 1_000_000;

impl<S: System> Cluster<S> {
    /// Delivers a message, unless its link is cut, the receiver is down or overloaded, or
    /// corruption is detected.
    pub(crate) fn arrive(
        &mut self,
        world: &mut World<'_, S::Message>,
        mut arrival: Arrival<S::Message>,
    ) {
        let MessageId { from, to, .. } = arrival.message;
        let may_lose = world.scope().contract.link.loss;
        if let Some(fault) = world.wires_mut().cut_by(from, to) {
            match may_lose {
                true => self.lose(world, &arrival, DropReason::Partition, fault),
                false => world.wires_mut().hold(arrival),
            }
            return;
        }
        if !self[to].is_up() {
            self.lose(world, &arrival, DropReason::Down, 0);
            return self[from].notice_link(world, to, false, arrival.cause);
        }
        if let Some(random) = arrival.damage {
            match self[to].damaged(world, &arrival.body, random) {
                Some(body) => arrival.body = body,
                None => return self.lose(world, &arrival, DropReason::Corrupt, 0),
            }
        }
        if may_lose && self[to].is_full(world) {
            return self.lose(world, &arrival, DropReason::Queue, 0);
        }
        let cause = world.receive(&arrival);
        self[from].report(world, to, arrival.report, true, cause);
        self[from].notice_link(world, to, true, cause);
        let receiver = &mut self[to];
        if world.scenario().cluster.cpu_bandwidth.is_some() {
            receiver.compute(world, S::summary(&arrival.body).bytes.into());
        }
        receiver.take_message(world, from, arrival.body, cause);
    }

    /// Retries the delivery of the messages that cut links are holding, in their original order.
    /// Messages still in flight were sent later, so the order on each link is preserved.
    pub(crate) fn release(&mut self, world: &mut World<'_, S::Message>) {
        for arrival in world.wires_mut().take_held() {
            self.arrive(world, arrival);
        }
    }

    fn lose(
        &self,
        world: &mut World<'_, S::Message>,
        lost: &Arrival<S::Message>,
        why: DropReason,
        fault: FaultId,
    ) {
        let cause = world.drop_message(lost, why, fault);
        self[lost.message.from].report(world, lost.message.to, lost.report, false, cause);
    }
}

impl<S: System> Slot<S> {
    /// Delivers a client request. A node that is down refuses the connection, and a node with a
    /// full mailbox drops the request silently.
    pub(crate) fn take_request(
        &mut self,
        world: &mut World<'_, S::Message>,
        id: RequestId,
        request: Request,
        cause: u64,
    ) {
        if !self.is_up() {
            world.reply(self.id, id, Reply::Failed(Refusal::Stopping), cause);
        } else if !self.is_full(world) {
            self.take(world, Input::Request { id, request }, cause);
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
        self.has_lived = true;
        if to == 0 || to > world.nodes() {
            // Drop messages to unknown addresses, which a node can produce after accepting a
            // corrupted message.
            return;
        }
        let summary = S::summary(&message);
        self.compute(world, summary.bytes.into());
        if let Some(loss) = world.send((self.id, to), message, summary, report, self.cause) {
            self.report(world, to, report, false, loss);
        }
    }

    /// Schedules a delivery report, if the sender requested one.
    #[inline]
    fn report(
        &self,
        world: &mut World<'_, S::Message>,
        to: NodeId,
        report: Option<u64>,
        delivered: bool,
        cause: u64,
    ) {
        let Some(token) = report else { return };
        let input = Box::new(Input::Delivery { to, token, delivered });
        let after = if delivered { REPORT_DELIVERED } else { REPORT_LOST };
        self.schedule(world, after, NodeDue::Notice { input, cause });
    }

    /// Notifies the node if the state of its connection to `peer` has changed.
    #[inline(always)]
    fn notice_link(&self, world: &mut World<'_, S::Message>, peer: NodeId, up: bool, cause: u64) {
        if world.wires_mut().notices(self.id, peer, up) {
            let input = Box::new(Input::Link { peer, up });
            self.schedule(world, REPORT_DELIVERED, NodeDue::Notice { input, cause });
        }
    }

    /// Returns `true` if the mailbox is at capacity.
    fn is_full(&self, world: &World<'_, S::Message>) -> bool {
        self.mailbox.len() >= world.scenario().net.mailbox as usize
    }

    /// Encodes a message, flips bits in the frame and decodes it again. Returns `None` if the
    /// checksum or the decoder rejects it.
    fn damaged(
        &mut self,
        world: &mut World<'_, S::Message>,
        message: &S::Message,
        random: u64,
    ) -> Option<S::Message> {
        let mut frame = Vec::new();
        S::encode(message, &mut frame);
        let sum = crc32fast::hash(&frame).to_le_bytes();
        frame.extend_from_slice(&sum);
        squall_sim::damage(&mut frame, random);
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
