//! Transports openraft's requests and responses over the simulated network.

#![allow(clippy::disallowed_types, reason = "each node runs on its own thread")]

use std::fmt::{self, Debug};
use std::marker::PhantomData;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use squall_system::{MessageSummary, NodeId};
use squall_tokio::{Message, Node, Rpc, RpcError};

/// The trait bounds for the payload of a request or response.
pub(crate) trait Body: Debug + Send + 'static {}

impl<T: Debug + Send + 'static> Body for T {}

/// A message of type `T` that expects a response of type `R`.
///
/// Many of openraft's types are not `Clone`, so clones of an envelope share a single body. This is
/// sufficient because the simulator never duplicates these messages.
struct Envelope<T, R = ()> {
    summary: MessageSummary,
    body: Arc<Mutex<Option<T>>>,
    response: PhantomData<fn() -> R>,
}

impl<T, R> Envelope<T, R> {
    fn new(summary: MessageSummary, body: T) -> Self {
        Envelope { summary, body: Arc::new(Mutex::new(Some(body))), response: PhantomData }
    }

    fn body(&self) -> MutexGuard<'_, Option<T>> {
        self.body.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn open(self) -> T {
        self.body().take().expect("messages are never duplicated")
    }
}

impl<T, R> Clone for Envelope<T, R> {
    fn clone(&self) -> Self {
        Envelope { body: Arc::clone(&self.body), ..*self }
    }
}

impl<T: Debug, R> Debug for Envelope<T, R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.body().as_ref().map_or(Ok(()), |body| body.fmt(f))
    }
}

impl<T: Body, R: Body> Message for Envelope<T, R> {
    fn summary(&self) -> MessageSummary {
        self.summary
    }
}

impl<T: Body, R: Body> Rpc for Envelope<T, R> {
    type Response = Envelope<R>;
}

/// Sends a request to node `to` and waits for the response. The request goes to the handler that
/// the node registered with [`serve`] for the same request and response types.
pub(crate) async fn call<T: Body, R: Body>(
    node: &Node,
    to: NodeId,
    summary: MessageSummary,
    request: T,
) -> Result<R, RpcError> {
    Ok(node.call(to, Envelope::<T, R>::new(summary, request)).await?.open())
}

/// Registers `handler` for requests of type `T`, and runs it in a new task for each request. If the
/// handler returns `None` because openraft has shut down, the sender's call fails.
pub(crate) fn serve<T: Body, R: Body>(
    node: &Node,
    handler: impl AsyncFn(T) -> Option<(MessageSummary, R)> + 'static,
) {
    let mut calls = node.incoming_calls::<Envelope<T, R>>();
    let handler = std::rc::Rc::new(handler);
    tokio::task::spawn_local(async move {
        loop {
            let (request, responder) = calls.recv().await;
            let handler = handler.clone();
            tokio::task::spawn_local(async move {
                if let Some((summary, response)) = handler(request.open()).await {
                    responder.respond(Envelope::new(summary, response));
                }
            });
        }
    });
}
