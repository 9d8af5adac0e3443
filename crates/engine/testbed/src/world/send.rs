use squall_history::OpId;
use squall_sim::network::MessageInfo;
use squall_system::{MessageSummary, NodeId, Reply, Request, RequestId};
use squall_trace::{DropReason, EventKind, FaultId, MessageId};

use super::{Arrival, ScheduledEvent, World};

/// The nominal size of a request or reply, for bandwidth accounting.
const REQUEST_BYTES: u32 = 100;

/// Returns a client's network address, which lies above all node ids.
fn client_endpoint(client: u64) -> u64 {
    64 + client
}

impl<M> World<'_, M> {
    /// Sends a peer message. If it is dropped immediately, returns the sequence number of the drop
    /// event.
    #[inline]
    pub(crate) fn send(
        &mut self,
        (from, to): (NodeId, NodeId),
        message: M,
        summary: MessageSummary,
        report: Option<u64>,
        cause: u64,
    ) -> Option<u64>
    where
        M: Clone,
    {
        let load = MessageInfo { bytes: summary.bytes, kind: summary.kind as u8 };
        let sent = self.transport.network_mut().send(self.queue.now(), from, to, load);
        let id = MessageId { from, to, number: sent.number };
        let cause = self.record_by(|recorder| recorder.record_send(cause, id, summary));
        let (kind, damage) = (summary.kind, sent.outcome.corruption);
        let arrival =
            Arrival { message: id, kind, body: message, cause, report, corruption: damage };
        let own = self.plan.scenario.net.message_bytes_max.unwrap_or(u64::MAX);
        if u64::from(summary.bytes)
            > own.min(self.effective_plan.contract.link.max_message_bytes.into())
        {
            return Some(self.drop_message(&arrival, DropReason::Size, 0));
        }
        if let Some(lost) = sent.outcome.lost {
            let (reason, fault) = match lost {
                squall_sim::LossCause::Random => (DropReason::Loss, 0),
                squall_sim::LossCause::Partition(fault) => (DropReason::Partition, fault),
                squall_sim::LossCause::Backlog => (DropReason::Queue, 0),
            };
            return Some(self.drop_message(&arrival, reason, fault));
        }
        if let Some(at) = sent.outcome.duplicate {
            self.record(cause, EventKind::Duplicate { message: id, kind });
            let copy =
                Arrival { body: arrival.body.clone(), report: None, corruption: None, ..arrival };
            self.queue.push(at, ScheduledEvent::Arrival(copy));
        }
        if damage.is_some() {
            self.record(cause, EventKind::Corrupt { message: id, kind });
        }
        let at = sent.outcome.arrival.expect("a message that is not lost has an arrival time");
        self.queue.push(at, ScheduledEvent::Arrival(arrival));
        None
    }

    /// Records that a message was dropped, and returns the event's sequence number.
    pub(crate) fn drop_message(
        &mut self,
        lost: &Arrival<M>,
        reason: DropReason,
        fault: FaultId,
    ) -> u64 {
        let Arrival { message, kind, cause, .. } = *lost;
        self.record(cause, EventKind::Drop { message, kind, why: reason, fault })
    }

    /// Records that a message was received, and returns the event's sequence number.
    pub(crate) fn receive(&mut self, arrival: &Arrival<M>) -> u64 {
        let Arrival { message, kind, cause, .. } = *arrival;
        self.recorder.counters.reordered += u64::from(self.transport.is_overtaken(message));
        self.record_by(|recorder| recorder.record_receive(cause, message, kind))
    }

    /// Sends a client's request to a node.
    pub(crate) fn send_request(
        &mut self,
        client: u64,
        to: NodeId,
        id: RequestId,
        request: Request,
        cause: u64,
    ) {
        let now = self.now();
        let sent =
            self.transport.network_mut().send(now, client_endpoint(client), to, REQUEST_BYTES);
        if let Some(at) = sent.outcome.arrival {
            self.queue
                .push(at, ScheduledEvent::Request { to, id, request: Box::new(request), cause });
        }
    }

    /// Sends a node's reply to the client that made the request.
    pub(crate) fn reply(&mut self, from: NodeId, id: RequestId, reply: Reply, cause: u64) {
        let now = self.now();
        let (client, _, _) = split_request_id(id);
        let sent =
            self.transport.network_mut().send(now, from, client_endpoint(client), REQUEST_BYTES);
        if let Some(at) = sent.outcome.arrival {
            self.queue.push(at, ScheduledEvent::Reply { id, from, reply: Box::new(reply), cause });
        }
    }
}

/// Packs a client id, an operation number and an attempt number into a request id.
pub(crate) fn request_id(client: u64, number: u64, attempt: u32) -> RequestId {
    assert!(client < 1 << 24 && number < 1 << 28, "too many clients or operations");
    client << 40 | number << 12 | u64::from(attempt.min(0xfff))
}

/// Unpacks a request id into its client id, operation number and attempt number.
pub(crate) fn split_request_id(id: RequestId) -> (u64, u64, u32) {
    let OpId { client, number } = OpId::of(id);
    (client, number, (id & 0xfff) as u32)
}
