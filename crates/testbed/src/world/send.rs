//! Messages, requests and replies on their way.

use history::OpId;
use sim::network::Load;
use system::{Input, NodeId, Refusal, Reply, Request, RequestId, System};
use trace::{DropReason, FaultId, Kind, MessageId};

use crate::panics::guard;
use crate::world::wires::Arrival;
use crate::world::{Due, World};

/// After so long a transport reports a message as not delivered.
const REPORT_LOST: u64 = 200_000_000;
/// After so long it reports one as delivered.
const REPORT_DELIVERED: u64 = 1_000_000;
/// A request or an answer, in bytes, for links with a bandwidth.
const REQUEST_BYTES: u32 = 100;

/// The network's name for a client.
pub(crate) fn client_endpoint(client: u64) -> u64 {
    64 + client
}

impl<S: System> World<'_, S> {
    /// A node's message leaves.
    pub(crate) fn send(
        &mut self,
        from: NodeId,
        to: NodeId,
        message: S::Message,
        report: Option<u64>,
    ) {
        if to == 0 || to > self.slots.len() {
            // The transport knows no such address. A node that believed damaged bytes may send
            // there.
            return;
        }
        let summary = S::summary(&message);
        let load = Load { bytes: summary.bytes, kind: summary.kind as u8 };
        let sent = self.network.send(self.now(), from, to, load);
        let id = MessageId { from, to, number: sent.number };
        let cause = self.slot(from).cause;
        let cause = self.record(cause, Kind::Send { message: id, summary });
        let (kind, damage) = (summary.kind, sent.fate.damage);
        let arrival = Arrival { message: id, kind, body: message, cause, report, damage };
        self.compute(from, summary.bytes.into());
        let own = self.plan.scenario.net.message_bytes_max.unwrap_or(u64::MAX);
        if u64::from(summary.bytes) > own.min(self.scope.contract.link.bytes_max.into()) {
            return self.drop_message(&arrival, DropReason::Size, 0);
        }
        if let Some(lost) = sent.fate.lost {
            let (why, fault) = match lost {
                sim::LossCause::Chance => (DropReason::Loss, 0),
                sim::LossCause::Cut(fault) => (DropReason::Partition, fault),
                sim::LossCause::Backlog => (DropReason::Queue, 0),
            };
            return self.drop_message(&arrival, why, fault);
        }
        if let Some(at) = sent.fate.copy {
            self.record(cause, Kind::Duplicate { message: id, kind });
            let copy =
                Arrival { body: arrival.body.clone(), report: None, damage: None, ..arrival };
            self.queue.push(at, Due::Arrival(copy));
        }
        if damage.is_some() {
            self.record(cause, Kind::Corrupt { message: id, kind });
        }
        let at = sent.fate.arrival.expect("a message that is not lost arrives");
        self.queue.push(at, Due::Arrival(arrival));
    }

    fn drop_message(&mut self, lost: &Arrival<S::Message>, why: DropReason, fault: FaultId) {
        let Arrival { message, kind, cause, report, .. } = *lost;
        let cause = self.record(cause, Kind::Drop { message, kind, why, fault });
        self.report(message, report, false, cause);
    }

    /// Reports to the sender whether a message was delivered, if it asked.
    fn report(&mut self, message: MessageId, report: Option<u64>, delivered: bool, cause: u64) {
        let Some(token) = report else { return };
        let input = Input::Delivery { to: message.to, token, delivered };
        let after = if delivered { REPORT_DELIVERED } else { REPORT_LOST };
        self.notice(message.from, input, after, cause);
    }

    fn notice(&mut self, to: NodeId, input: Input<S::Message>, after: u64, cause: u64) {
        let at = self.now() + after;
        let incarnation = self.slot(to).incarnation;
        self.queue.push(at, Due::Notice { to, incarnation, input: Box::new(input), cause });
    }

    /// The transport reports something to a node.
    pub(crate) fn take_notice(
        &mut self,
        to: NodeId,
        incarnation: u64,
        input: Input<S::Message>,
        cause: u64,
    ) {
        if let Some(slot) = self.slot(to).running(incarnation) {
            slot.post(input, cause);
            self.serve(to);
        }
    }

    /// A message reaches its receiver.
    pub(crate) fn arrive(&mut self, mut arrival: Arrival<S::Message>) {
        let MessageId { from, to, .. } = arrival.message;
        let may_lose = self.scope.contract.link.loss;
        if let Some(fault) = self.network.is_cut(from, to) {
            match may_lose {
                true => self.drop_message(&arrival, DropReason::Partition, fault),
                false => self.transport.hold(arrival),
            }
            return;
        }
        if !self.slot(to).is_up() {
            self.drop_message(&arrival, DropReason::Down, 0);
            return self.notice_link(from, to, false, arrival.cause);
        }
        if let Some(random) = arrival.damage {
            match self.damaged(to, &arrival.body, random) {
                Some(body) => arrival.body = body,
                None => return self.drop_message(&arrival, DropReason::Corrupt, 0),
            }
        }
        if may_lose && self.is_full(to) {
            return self.drop_message(&arrival, DropReason::Queue, 0);
        }
        let Arrival { message, kind, body, cause, report, .. } = arrival;
        if self.transport.is_overtaken(message) {
            self.recorder.counters.reordered += 1;
        }
        let cause = self.record(cause, Kind::Receive { message, kind });
        self.report(message, report, true, cause);
        self.notice_link(from, to, true, cause);
        if self.plan.scenario.cluster.cpu_bandwidth.is_some() {
            self.compute(to, S::summary(&body).bytes.into());
        }
        self.slot(to).post(Input::Message { from, message: body }, cause);
        self.serve(to);
    }

    /// Messages that a cut link held arrive as soon as it is whole again, in their order. Those that are
    /// still on their way come later, as they were sent later.
    pub(crate) fn release(&mut self) {
        for arrival in self.transport.take_held() {
            self.arrive(arrival);
        }
    }

    /// Whether the mailbox of a node takes nothing more.
    fn is_full(&self, id: NodeId) -> bool {
        self.slots[id].mailbox.len() >= self.plan.scenario.net.mailbox as usize
    }

    /// What the receiver's transport makes of a frame with flipped bits: nothing, if it checks
    /// what arrives, or if the bytes are no message any more.
    fn damaged(&mut self, to: NodeId, message: &S::Message, random: u64) -> Option<S::Message> {
        let mut frame = Vec::new();
        S::encode(message, &mut frame);
        let sum = crc32fast::hash(&frame).to_le_bytes();
        frame.extend_from_slice(&sum);
        sim::damage(&mut frame, random);
        let (bytes, sum) = frame.split_last_chunk().expect("a frame ends with its checksum");
        let is_intact = crc32fast::hash(bytes) == u32::from_le_bytes(*sum);
        if self.plan.scenario.net.checksum && !is_intact {
            return None;
        }
        match guard(|| S::decode(bytes)) {
            Ok(decoded) => decoded.ok(),
            Err(panic) => {
                self.panicked(to, panic);
                None
            }
        }
    }

    /// The sender's transport notices that a connection broke or works again.
    fn notice_link(&mut self, from: NodeId, to: NodeId, up: bool, cause: u64) {
        if self.transport.notices(from, to, up) {
            self.notice(from, Input::Link { peer: to, up }, REPORT_DELIVERED, cause);
        }
    }

    /// A client's request leaves for a node.
    pub(crate) fn send_request(
        &mut self,
        client: u64,
        to: NodeId,
        id: RequestId,
        request: Request,
        cause: u64,
    ) {
        let now = self.now();
        let sent = self.network.send(now, client_endpoint(client), to, REQUEST_BYTES);
        if let Some(at) = sent.fate.arrival {
            self.queue.push(at, Due::Request { to, id, request: Box::new(request), cause });
        }
    }

    /// A request reaches a node. One that is down refuses the connection.
    pub(crate) fn take_request(&mut self, to: NodeId, id: RequestId, request: Request, cause: u64) {
        if self.slot(to).is_up() {
            // A connection that is never accepted: no answer comes.
            if !self.is_full(to) {
                self.slot(to).post(Input::Request { id, request }, cause);
                self.serve(to);
            }
        } else {
            self.answer(to, id, Reply::Failed(Refusal::Stopping), cause);
        }
    }

    /// A node's answer leaves for a client.
    pub(crate) fn reply(&mut self, from: NodeId, id: RequestId, reply: Reply) {
        let cause = self.slot(from).cause;
        self.answer(from, id, reply, cause);
    }

    fn answer(&mut self, from: NodeId, id: RequestId, reply: Reply, cause: u64) {
        let now = self.now();
        let (client, _, _) = parts(id);
        let sent = self.network.send(now, from, client_endpoint(client), REQUEST_BYTES);
        if let Some(at) = sent.fate.arrival {
            self.queue.push(at, Due::Reply { id, from, reply: Box::new(reply), cause });
        }
    }
}

/// The id of a client's request; [`OpId::of`] reads the operation from it.
pub(crate) fn request_id(client: u64, number: u64, attempt: u32) -> RequestId {
    assert!(client < 1 << 24 && number < 1 << 28, "too many clients or operations");
    client << 40 | number << 12 | u64::from(attempt.min(0xfff))
}

/// Client, operation and attempt of a request id.
pub(crate) fn parts(id: RequestId) -> (u64, u64, u32) {
    let OpId { client, number } = OpId::of(id);
    (client, number, (id & 0xfff) as u32)
}
