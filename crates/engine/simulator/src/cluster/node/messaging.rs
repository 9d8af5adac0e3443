//! A node's traffic with peers and clients: requests, replies, outgoing messages and the
//! transport's notices about them.

use std::hint::cold_path;

use squall_environment::NetworkOptions;
use squall_system::panics::catch_panic;
use squall_system::{Input, NodeId, Refusal, Reply, Request, RequestId};

use super::SimNode;
use crate::erased::Message;
use crate::world::{ScheduledNodeEvent, World};

/// The delay before a sender learns that a message was not delivered.
const LOSS_REPORT_DELAY: u64 = 200_000_000;

/// The delay before a sender is notified of a successful delivery or a change in link state.
const DELIVERY_REPORT_DELAY: u64 = 1_000_000;

impl SimNode {
    /// Delivers a client request. A node that is down refuses the connection, and a node with a
    /// full mailbox drops the request silently.
    pub(crate) fn handle_request(
        &mut self,
        world: &mut World<'_>,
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

    pub(super) fn reply(&mut self, world: &mut World<'_>, request: RequestId, reply: Reply) {
        self.durability.record_output();
        self.unanswered.retain(|open| open.id != request);
        world.reply(self.id, request, reply, self.cause);
    }

    /// Sends a message to a peer.
    pub(super) fn send(
        &mut self,
        world: &mut World<'_>,
        to: NodeId,
        message: Message,
        report: Option<u64>,
    ) {
        self.durability.record_output();

        if let Err(error) = world.bounds().node("its message", to) {
            cold_path();
            if world.is_outside_machine(to) {
                return world.send_outside_message(self.id, to, message);
            }

            // Without checksums, the address may come from a corrupted message.
            if world.scenario().net.checksum {
                self.halt(world, error.into());
            }
            return;
        }

        let summary = catch_panic(|| message.summary());
        let summary = match summary {
            Ok(ref summary) => summary,
            Err(panic) => return self.panicked(world, panic),
        };

        self.charge_cpu(world, summary.bytes.into());
        if !self.role.was_ever_reported() {
            cold_path();
            self.traffic.record_packet(to, world.now(), world.effective_plan.election_timeout());
        }
        if let Some(loss) = world.send((self.id, to), message, summary, report, self.cause) {
            cold_path();
            self.report_delivery(world, to, report, false, loss);
        }
    }

    /// Schedules a delivery report, if the sender requested one.
    #[inline]
    pub(in crate::cluster) fn report_delivery(
        &self,
        world: &mut World<'_>,
        to: NodeId,
        report: Option<u64>,
        delivered: bool,
        cause: u64,
    ) {
        if let Some(token) = report {
            let after = if delivered { DELIVERY_REPORT_DELAY } else { LOSS_REPORT_DELAY };
            self.notify(world, after, Input::Delivery { to, token, delivered }, cause);
        }
    }

    /// Schedules a notice of the transport, `after` nanoseconds from now.
    #[cold]
    fn notify(&self, world: &mut World<'_>, after: u64, input: Input<Message>, cause: u64) {
        self.schedule(world, after, ScheduledNodeEvent::Notice { input: Box::new(input), cause });
    }

    /// Notifies the node if the state of its connection to `peer` has changed.
    #[inline(always)]
    pub(in crate::cluster) fn notify_link_state(
        &self,
        world: &mut World<'_>,
        peer: NodeId,
        up: bool,
        cause: u64,
    ) {
        if world.transport.update_link_state(self.id, peer, up) {
            self.notify(world, DELIVERY_REPORT_DELAY, Input::Link { peer, up }, cause);
        }
    }

    /// Returns `true` if the mailbox is at capacity.
    pub(in crate::cluster) fn is_full(&self, world: &World<'_>) -> bool {
        let capacity = match world.phases.ideal_timeout {
            Some(_) => NetworkOptions::default().mailbox.max(world.scenario().net.mailbox),
            None => world.scenario().net.mailbox,
        };
        self.mailbox.len() >= capacity as usize
    }

    /// Encodes a message, flips bits in the frame and decodes it again. Returns `None` if the
    /// checksum or the decoder rejects it.
    pub(in crate::cluster) fn corrupt_message(
        &mut self,
        world: &mut World<'_>,
        message: &Message,
        random: u64,
    ) -> Option<Message> {
        let mut frame = Vec::new();
        if let Err(panic) = catch_panic(|| message.encode(&mut frame)) {
            self.panicked(world, panic);
            return None;
        }

        let sum = crc32fast::hash(&frame).to_le_bytes();
        frame.extend_from_slice(&sum);
        squall_environment::corrupt_bytes(&mut frame, random);

        let (bytes, sum) = frame.split_last_chunk().expect("a frame ends with its checksum");
        let is_intact = crc32fast::hash(bytes) == u32::from_le_bytes(*sum);
        if world.scenario().net.checksum && !is_intact {
            return None;
        }

        let system = self.system.running();
        match world.call_node(self.id, || system.decode(bytes)) {
            Ok(decoded) => decoded.ok(),
            Err(panic) => {
                self.panicked(world, panic);
                None
            }
        }
    }
}
