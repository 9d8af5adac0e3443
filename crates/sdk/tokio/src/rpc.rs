//! Typed messages and remote procedure calls between nodes.

use std::any::{TypeId, type_name};
use std::fmt::{self, Debug};
use std::marker::PhantomData;

use squall_system::{Effect, NodeId};
use tokio::sync::oneshot;

use crate::Node;
use crate::incoming::Incoming;
use crate::message::{AnyMessage, Body, Envelope, Message, Packet, downcast};

/// A message that expects a response. See [`Node::call`].
pub trait Rpc: Message {
    /// The type of the response.
    type Response: Message;
}

/// The reason that a [call](Node::call) returned no response. In either case, the recipient may
/// have executed the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RpcError {
    /// The recipient's process has ended. A machine without power doesn't answer at all.
    #[error("n{0} is unreachable")]
    Unreachable(NodeId),
    /// The recipient dropped the [`Responder`].
    #[error("n{0} dropped the request without responding")]
    NoResponse(NodeId),
}

/// Messages and calls between nodes.
///
/// The network delays, loses, duplicates and reorders messages as far as the application's
/// [`LinkContract`](squall_system::LinkContract) allows. Messages from a node to itself bypass the
/// network.
impl Node {
    /// Sends a one-way message, which the recipient takes from [`Node::messages`].
    pub fn send<M: Message>(&self, to: NodeId, message: M) {
        self.send_envelope(to, Envelope::OneWay(Box::new(message)), None);
    }

    /// Returns the queue of incoming one-way messages of type `M`, each paired with its sender.
    ///
    /// # Panics
    ///
    /// Panics if this node already has a receiver for this message type.
    #[must_use]
    #[track_caller]
    pub fn messages<M: Message>(&self) -> Incoming<(NodeId, M)> {
        let incoming =
            self.state().endpoints.messages.entry(TypeId::of::<M>()).or_default().take_receiver();
        let Some(incoming) = incoming else {
            panic!("`{}` messages are already being received", type_name::<M>())
        };
        incoming.map(|(from, payload)| (from, downcast(payload)))
    }

    /// Sends a request to another node and waits for the response. The recipient handles it with
    /// [`Node::serve`] or [`Node::incoming_calls`].
    ///
    /// If the request or the response is lost, or the recipient crashes, the call may never
    /// complete. Wrap it in [`tokio::time::timeout`], as you would on a real network. If the
    /// network duplicates the request, the recipient handles it twice and the first response wins.
    ///
    /// # Errors
    ///
    /// Returns an error if the recipient is known to be unreachable, or doesn't respond.
    pub async fn call<R: Rpc>(&self, to: NodeId, request: R) -> Result<R::Response, RpcError> {
        let (sender, response) = oneshot::channel();
        let id = self.unique_id();
        self.state().endpoints.pending.insert((to, id), sender);
        let _pending = PendingCall { node: self, key: (to, id) };

        let report = self.state().unreachable.contains(to).then_some(id);
        self.send_envelope(to, Envelope::Request(id, Box::new(request)), report);

        match response.await {
            Ok(Some(payload)) => Ok(downcast(payload)),
            Ok(None) => Err(RpcError::NoResponse(to)),
            Err(_) => Err(RpcError::Unreachable(to)),
        }
    }

    /// Serves calls of type `R`. Each call runs in a new task, which passes the caller's ID and the
    /// request to `handler`, and responds with the result.
    ///
    /// # Panics
    ///
    /// Panics if this node already has a receiver for this call type.
    #[track_caller]
    pub fn serve<R: Rpc, F>(&self, handler: impl Fn(NodeId, R) -> F + Send + 'static)
    where
        F: Future<Output = R::Response> + Send + 'static,
    {
        let mut calls = self.incoming_calls::<R>();
        tokio::spawn(async move {
            loop {
                let (request, responder) = calls.recv().await;
                let response = handler(responder.caller(), request);
                tokio::spawn(async move { responder.respond(response.await) });
            }
        });
    }

    /// Returns the queue of calls of type `R`, for applications with their own event loop.
    ///
    /// # Panics
    ///
    /// Panics if calls of this type are already being received.
    #[must_use]
    #[track_caller]
    pub fn incoming_calls<R: Rpc>(&self) -> Incoming<(R, Responder<R::Response>)> {
        let incoming =
            self.state().endpoints.requests.entry(TypeId::of::<R>()).or_default().take_receiver();
        let Some(incoming) = incoming else {
            panic!("`{}` calls are already being received", type_name::<R>())
        };

        let node = self.clone();
        incoming.map(move |(caller, id, payload)| {
            let node = node.clone();
            let response = None;
            (downcast(payload), Responder { node, caller, id, response, marker: PhantomData })
        })
    }

    fn send_envelope(&self, to: NodeId, envelope: Envelope, report: Option<u64>) {
        if to == self.id() {
            return self.state().endpoints.deliver(to, envelope);
        }
        self.push(Effect::Send { to, message: Packet(Body::Rpc(envelope)), report });
    }
}

/// A handle for responding to a call. Dropping it without responding fails the call with
/// [`RpcError::NoResponse`].
pub struct Responder<M> {
    node: Node,
    caller: NodeId,
    id: u64,
    response: Option<AnyMessage>,
    marker: PhantomData<fn(M)>,
}

impl<M: Message> Responder<M> {
    /// Returns the ID of the node that made the call.
    #[must_use]
    pub fn caller(&self) -> NodeId {
        self.caller
    }

    /// Sends the response.
    pub fn respond(mut self, response: M) {
        self.response = Some(Box::new(response));
    }
}

impl<M> Drop for Responder<M> {
    fn drop(&mut self) {
        let response = Envelope::Response(self.id, self.response.take());
        self.node.send_envelope(self.caller, response, None);
    }
}

impl<M> Debug for Responder<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Responder").field("caller", &self.caller).finish_non_exhaustive()
    }
}

/// A guard that unregisters a call when its future completes or is cancelled.
struct PendingCall<'a> {
    node: &'a Node,
    key: (NodeId, u64),
}

impl Drop for PendingCall<'_> {
    fn drop(&mut self) {
        self.node.state().endpoints.pending.remove(&self.key);
    }
}
