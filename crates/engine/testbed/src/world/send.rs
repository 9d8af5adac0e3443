//! Messages, requests and replies on their way.

use squall_history::OpId;
use squall_sim::network::Load;
use squall_system::{NodeId, Reply, Request, RequestId, Summary};
use squall_trace::{DropReason, FaultId, Kind, MessageId};

use super::{Arrival, Due, World};

/// A request or an answer, in bytes, for links with a bandwidth.
const REQUEST_BYTES: u32 = 100;

/// The network's name for a client.
fn client_endpoint(client: u64) -> u64 {
    64 + client
}

impl<M> World<'_, M> {
    /// A node's message leaves. If it is lost at once, this returns the event of its loss.
    #[inline]
    pub(crate) fn send(
        &mut self,
        (from, to): (NodeId, NodeId),
        message: M,
        summary: Summary,
        report: Option<u64>,
        cause: u64,
    ) -> Option<u64>
    where
        M: Clone,
    {
        let load = Load { bytes: summary.bytes, kind: summary.kind as u8 };
        let sent = self.wires.network_mut().send(self.queue.now(), from, to, load);
        let id = MessageId { from, to, number: sent.number };
        let cause = self.record_by(|recorder| recorder.record_send(cause, id, summary));
        let (kind, damage) = (summary.kind, sent.fate.damage);
        let arrival = Arrival { message: id, kind, body: message, cause, report, damage };
        let own = self.plan.scenario.net.message_bytes_max.unwrap_or(u64::MAX);
        if u64::from(summary.bytes) > own.min(self.scope.contract.link.bytes_max.into()) {
            return Some(self.drop_message(&arrival, DropReason::Size, 0));
        }
        if let Some(lost) = sent.fate.lost {
            let (why, fault) = match lost {
                squall_sim::LossCause::Chance => (DropReason::Loss, 0),
                squall_sim::LossCause::Cut(fault) => (DropReason::Partition, fault),
                squall_sim::LossCause::Backlog => (DropReason::Queue, 0),
            };
            return Some(self.drop_message(&arrival, why, fault));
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
        None
    }

    /// A message is lost; returns the event.
    pub(crate) fn drop_message(
        &mut self,
        lost: &Arrival<M>,
        why: DropReason,
        fault: FaultId,
    ) -> u64 {
        let Arrival { message, kind, cause, .. } = *lost;
        self.record(cause, Kind::Drop { message, kind, why, fault })
    }

    /// A message is received; returns the event.
    pub(crate) fn receive(&mut self, arrival: &Arrival<M>) -> u64 {
        let Arrival { message, kind, cause, .. } = *arrival;
        self.recorder.counters.reordered += u64::from(self.wires.is_overtaken(message));
        self.record_by(|recorder| recorder.record_receive(cause, message, kind))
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
        let sent = self.wires.network_mut().send(now, client_endpoint(client), to, REQUEST_BYTES);
        if let Some(at) = sent.fate.arrival {
            self.queue.push(at, Due::Request { to, id, request: Box::new(request), cause });
        }
    }

    /// A node's answer leaves for a client.
    pub(crate) fn reply(&mut self, from: NodeId, id: RequestId, reply: Reply, cause: u64) {
        let now = self.now();
        let (client, _, _) = parts(id);
        let sent = self.wires.network_mut().send(now, from, client_endpoint(client), REQUEST_BYTES);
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
