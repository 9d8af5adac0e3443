//! Implements `openraft`'s network traits. Each RPC is a request message followed by a response
//! message.

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;

use openraft::error::{
    Infallible, InstallSnapshotError, RPCError, RaftError, RemoteError, Unreachable,
};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse,
    VoteRequest, VoteResponse,
};
use openraft::{AnyError, RaftNetwork, RaftNetworkFactory};
use squall_system::{MessageKind, MessageSummary, NodeId};
use tokio::sync::oneshot;

use super::entry::{bytes, index, log_term, term};
use super::store::Store;
use super::{Raft, Types, Workarounds};

type RpcResult<T, E = Infallible> = Result<T, RPCError<NodeId, (), RaftError<NodeId, E>>>;

/// An RPC request or response.
#[derive(Clone)]
pub(crate) struct Message {
    /// The ID that matches a response to its request.
    call: u64,
    pub(super) summary: MessageSummary,
    /// The library's request or response, whose type is determined by `summary.kind`. It is behind
    /// an `Rc` because some of these types aren't `Clone`.
    body: Rc<Cell<Option<Box<dyn Body>>>>,
}

/// A request or response of any type.
trait Body: Any + fmt::Debug {}

impl<T: Any + fmt::Debug> Body for T {}

/// A client for one peer. All clones share the node's table of pending RPCs.
#[derive(Clone)]
pub(super) struct Network {
    store: Store,
    peer: NodeId,
    next: Rc<Cell<u64>>,
    callers: Rc<RefCell<Callers>>,
}

/// The response channels of the pending RPCs, keyed by peer and call ID.
type Callers = BTreeMap<(NodeId, u64), oneshot::Sender<Message>>;

impl Message {
    fn new(call: u64, summary: MessageSummary, body: impl Body) -> Self {
        Message { call, summary, body: Rc::new(Cell::new(Some(Box::new(body)))) }
    }

    pub(super) fn describe(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let body = self.body.take();
        let result = body.as_ref().map_or(Ok(()), |body| write!(f, "{body:?}"));
        self.body.set(body);
        result
    }

    fn body<T: Any>(&self) -> T {
        let body: Box<dyn Any> = self.body.take().expect("messages are never duplicated");
        *body.downcast().expect("the body's type matches the message kind")
    }
}

impl Network {
    pub(super) fn new(store: Store) -> Self {
        // Include the incarnation, so that a late response from before a restart can't match a new
        // call.
        let next = Rc::new(Cell::new(store.host.incarnation() << 32));
        Network { store, peer: 0, next, callers: Rc::default() }
    }

    /// Fails all pending RPCs to a peer whose connection has broken.
    pub(super) fn disconnected(&self, peer: NodeId) {
        self.callers.borrow_mut().retain(|(id, _), _| *id != peer);
    }

    /// Handles an incoming message: passes a request to the library, or a response to the waiting
    /// caller.
    pub(super) async fn receive(self, from: NodeId, message: Message, raft: Raft) {
        let call = message.call;
        let summary = |kind, name, term: Option<u64>, reject| MessageSummary {
            term,
            reject,
            ..MessageSummary::new(kind).with_name(name)
        };
        let response = match message.summary.kind {
            MessageKind::Vote => {
                let response = raft.vote(message.body()).await;
                let reply = response.as_ref().ok();
                let term = reply.map(|reply| term(&reply.vote.leader_id));
                let reject = Some(!reply.is_some_and(|reply| reply.vote_granted));
                let summary = summary(MessageKind::VoteResponse, "VoteResponse", term, reject);
                Message::new(call, summary, response)
            }
            MessageKind::Append => {
                let response = raft.append_entries(message.body()).await;
                let term = match &response {
                    Ok(AppendEntriesResponse::HigherVote(vote)) => Some(term(&vote.leader_id)),
                    Ok(_) => message.summary.term,
                    Err(_) => None,
                };
                let reject = Some(!response.as_ref().is_ok_and(AppendEntriesResponse::is_success));
                let name = "AppendEntriesResponse";
                Message::new(
                    call,
                    summary(MessageKind::AppendResponse, name, term, reject),
                    response,
                )
            }
            MessageKind::Snapshot => {
                let response = raft.install_snapshot(message.body()).await;
                let term = response.as_ref().ok().map(|reply| term(&reply.vote.leader_id));
                let reject = response.is_err().then_some(true);
                let summary = summary(MessageKind::Other, "InstallSnapshotResponse", term, reject);
                Message::new(call, summary, response)
            }
            _ => {
                if let Some(caller) = self.callers.borrow_mut().remove(&(from, call)) {
                    drop(caller.send(message));
                }
                return;
            }
        };
        self.store.host.send(from, response);
    }

    async fn call<T: Any, E>(&self, summary: MessageSummary, request: impl Body) -> RpcResult<T, E>
    where
        E: Any + std::error::Error,
    {
        let call = self.next.replace(self.next.get() + 1);
        let (caller, response) = oneshot::channel();
        self.callers.borrow_mut().insert((self.peer, call), caller);
        self.store.host.send(self.peer, Message::new(call, summary, request));
        let broken = |_| Unreachable::from(AnyError::error("the connection broke"));
        let response: Result<T, RaftError<NodeId, E>> = response.await.map_err(broken)?.body();
        response.map_err(|error| RemoteError::new(self.peer, error).into())
    }
}

impl RaftNetworkFactory<Types> for Network {
    type Network = Network;

    async fn new_client(&mut self, peer: NodeId, (): &()) -> Network {
        Network { peer, ..self.clone() }
    }
}

impl RaftNetwork<Types> for Network {
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> RpcResult<AppendEntriesResponse<NodeId>> {
        let is_deposed = request.vote < self.store.state().vote();
        if is_deposed && self.store.workarounds >= Workarounds::StaleAppends {
            return Err(Unreachable::from(AnyError::error("no longer the leader")).into());
        }
        let summary = MessageSummary::new(MessageKind::Append)
            .with_name("AppendEntriesRequest")
            .with_term(term(&request.vote.leader_id))
            .with_entries(request.entries.len() as u32)
            .with_bytes(64 + request.entries.iter().map(bytes).sum::<u32>())
            .with_index(index(request.prev_log_id))
            .with_log_term(log_term(request.prev_log_id))
            .with_commit(index(request.leader_commit));
        self.call(summary, request).await
    }

    async fn install_snapshot(
        &mut self,
        request: InstallSnapshotRequest<Types>,
        _: RPCOption,
    ) -> RpcResult<InstallSnapshotResponse<NodeId>, InstallSnapshotError> {
        let summary = MessageSummary::new(MessageKind::Snapshot)
            .with_name("InstallSnapshotRequest")
            .with_term(term(&request.vote.leader_id))
            .with_bytes(128 + request.data.len() as u32)
            .with_index(index(request.meta.last_log_id))
            .with_log_term(log_term(request.meta.last_log_id));
        self.call(summary, request).await
    }

    async fn vote(
        &mut self,
        request: VoteRequest<NodeId>,
        _: RPCOption,
    ) -> RpcResult<VoteResponse<NodeId>> {
        let summary = MessageSummary::new(MessageKind::Vote)
            .with_name("VoteRequest")
            .with_term(term(&request.vote.leader_id))
            .with_index(index(request.last_log_id))
            .with_log_term(log_term(request.last_log_id));
        self.call(summary, request).await
    }
}
