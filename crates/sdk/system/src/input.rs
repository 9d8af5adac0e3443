//! Inputs: the events that a host delivers to a system.

use crate::disk::DiskFailure;
use crate::id::{NodeId, RequestId, Timer};
use crate::request::Request;

/// An event that the host delivers to a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input<M> {
    /// A timer fired. If a periodic timer fires again before the previous tick was handled, the new
    /// tick is dropped, as with Go's `time.Ticker`.
    Timer(Timer),
    /// A message arrived from another node.
    Message {
        /// The sender, as identified by the transport.
        from: NodeId,
        /// The message received.
        message: M,
    },
    /// A client request arrived. Respond with an [`crate::Effect::Reply`] that has the same ID. A
    /// reply is only required if the system declares [`crate::Capabilities::always_replies`].
    Request {
        /// The ID to use in the reply.
        id: RequestId,
        /// The operation that the client requests.
        request: Request,
    },
    /// Reports whether a message that was sent with a report token was delivered.
    Delivery {
        /// The recipient of the message.
        to: NodeId,
        /// The token from [`crate::Effect::Send`].
        token: u64,
        /// Whether the recipient's transport accepted the message.
        delivered: bool,
    },
    /// The connection to a peer was lost or restored.
    Link {
        /// The node at the other end of the connection.
        peer: NodeId,
        /// Whether the transport now considers the peer reachable.
        up: bool,
    },
    /// A file effect failed. The effects queued behind it were **not** executed.
    DiskFailed(DiskFailure),
    /// A background submission finished, successfully or not.
    Completed {
        /// The token from [`crate::Effect::Submit`].
        token: u64,
        /// The effect that failed, if any. The remaining effects of the submission were **not**
        /// executed.
        failure: Option<DiskFailure>,
    },
    /// Requests a graceful shutdown. The node should reply to its pending requests and then push
    /// [`crate::Effect::Halt`].
    Stop,
}

impl<M> Input<M> {
    /// Changes the input's message type, calling `convert` if the input is a message.
    #[inline]
    pub fn map_message<N>(self, convert: impl FnOnce(M) -> N) -> Input<N> {
        match self {
            Input::Message { from, message } => Input::Message { from, message: convert(message) },
            Input::Timer(timer) => Input::Timer(timer),
            Input::Request { id, request } => Input::Request { id, request },
            Input::Delivery { to, token, delivered } => Input::Delivery { to, token, delivered },
            Input::Link { peer, up } => Input::Link { peer, up },
            Input::DiskFailed(failure) => Input::DiskFailed(failure),
            Input::Completed { token, failure } => Input::Completed { token, failure },
            Input::Stop => Input::Stop,
        }
    }

    /// Returns how many of the queued `inputs` a host may deliver in its next batch, or `None` if
    /// it may deliver all of them.
    ///
    /// A batch ends just before the input that first reports a failed submission. The node handles
    /// the earlier inputs without knowing about the failure, so the host must reject their file
    /// effects. Otherwise, the node could append to a log that ends in a partial write.
    pub fn batch_limit<'a>(inputs: impl IntoIterator<Item = &'a Self>) -> Option<usize>
    where
        M: 'a,
    {
        let is_failure = |input: &Self| {
            matches!(input, Input::DiskFailed(_) | Input::Completed { failure: Some(_), .. })
        };
        inputs.into_iter().position(is_failure).filter(|&position| position > 0)
    }
}
