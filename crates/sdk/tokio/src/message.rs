//! The messages that nodes exchange, and the queues in which they arrive.

use std::any::{Any, TypeId, type_name};
use std::collections::BTreeMap;
use std::fmt::{self, Debug};

use squall_system::{MessageKind, MessageSummary, NodeId};
use tokio::sync::oneshot;

use crate::incoming::Queue;

/// A value that can be sent to another node.
///
/// Messages are not serialized: the recipient gets the value itself, or a clone if the network
/// duplicates it. A message must therefore not share mutable state with its sender. To test your
/// codec as well, send a type that wraps the encoded bytes.
///
/// Recipients select messages by type, so a node can use any number of message types. The `Debug`
/// output appears in recorded traces.
pub trait Message: Clone + Debug + Send + 'static {
    /// Describes the message for traces, and for faults that target one kind of message. The
    /// default implementation reports only the name of the type.
    fn summary(&self) -> MessageSummary {
        let path = type_name::<Self>().split('<').next().unwrap_or_default();
        MessageSummary::new(MessageKind::Other).with_name(path.rsplit("::").next().unwrap_or(path))
    }
}

/// The response to a call that returns nothing.
impl Message for () {}

/// A message between two [`TokioNode`](crate::TokioNode)s: a [`Message`] or a TCP segment.
#[derive(Clone)]
pub struct Packet(pub(crate) Body);

#[derive(Clone)]
pub(crate) enum Body {
    Rpc(Envelope),
    Tcp(squall_posix::net::Packet),
}

impl Packet {
    /// Returns whether the packet carries anything that the application has sent.
    pub(crate) fn has_data(&self) -> bool {
        match &self.0 {
            Body::Rpc(_) => true,
            Body::Tcp(segment) => segment.has_data(),
        }
    }
}

impl fmt::Debug for Packet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Packet").finish_non_exhaustive()
    }
}

pub(crate) type AnyMessage = Box<dyn Payload>;

/// A [`Message`] with its type erased.
pub(crate) trait Payload: Any + Debug + Send {
    fn message_type(&self) -> TypeId;
    fn summarize(&self) -> MessageSummary;
    fn duplicate(&self) -> AnyMessage;
}

impl<M: Message> Payload for M {
    fn message_type(&self) -> TypeId {
        TypeId::of::<M>()
    }

    fn summarize(&self) -> MessageSummary {
        self.summary()
    }

    fn duplicate(&self) -> AnyMessage {
        Box::new(self.clone())
    }
}

impl Clone for AnyMessage {
    fn clone(&self) -> Self {
        self.duplicate()
    }
}

pub(crate) fn downcast<M: Message>(payload: AnyMessage) -> M {
    let payload: Box<dyn Any> = payload;
    *payload.downcast().expect("payloads are routed by type")
}

/// A message on the simulated network. Requests and responses carry the ID of their call.
#[derive(Clone)]
pub(crate) enum Envelope {
    OneWay(AnyMessage),
    Request(u64, AnyMessage),
    Response(u64, Option<AnyMessage>),
}

impl Envelope {
    pub(crate) fn payload(&self) -> Option<&dyn Payload> {
        match self {
            Envelope::OneWay(payload) | Envelope::Request(_, payload) => Some(&**payload),
            Envelope::Response(_, payload) => payload.as_deref(),
        }
    }
}

/// A node's message queues, by type, and its calls in flight.
#[derive(Default)]
pub(crate) struct Endpoints {
    pub(crate) messages: BTreeMap<TypeId, Queue<(NodeId, AnyMessage)>>,
    pub(crate) requests: BTreeMap<TypeId, Queue<(NodeId, u64, AnyMessage)>>,
    pub(crate) pending: BTreeMap<(NodeId, u64), oneshot::Sender<Option<AnyMessage>>>,
}

impl Endpoints {
    /// Passes an envelope to the queue for its type, or to the call that it responds to.
    pub(crate) fn deliver(&mut self, from: NodeId, envelope: Envelope) {
        match envelope {
            Envelope::OneWay(payload) => {
                let queue = self.messages.entry(payload.message_type()).or_default();
                queue.push((from, payload));
            }
            Envelope::Request(id, payload) => {
                let queue = self.requests.entry(payload.message_type()).or_default();
                queue.push((from, id, payload));
            }
            Envelope::Response(id, payload) => {
                if let Some(caller) = self.pending.remove(&(from, id)) {
                    let _ = caller.send(payload);
                }
            }
        }
    }

    pub(crate) fn peer_down(&mut self, peer: NodeId) {
        self.pending.retain(|(to, _), _| *to != peer);
    }

    pub(crate) fn fail_call(&mut self, to: NodeId, id: u64) {
        self.pending.remove(&(to, id));
    }
}
