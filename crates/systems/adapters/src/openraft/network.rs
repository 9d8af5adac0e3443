//! Implements `openraft`'s network traits. Each RPC is a request message followed by a response
//! message.

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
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
    body: Rc<Cell<Option<Box<dyn Any>>>>,
}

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
    fn new(call: u64, summary: MessageSummary, body: impl Any) -> Self {
        Message { call, summary, body: Rc::new(Cell::new(Some(Box::new(body)))) }
    }

    fn body<T: Any>(&self) -> T {
        let body = self.body.take().expect("messages are never duplicated");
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
        let Message { call, summary: MessageSummary { kind, term, .. }, .. } = message;
        let summary = |kind, is_ok: bool| MessageSummary {
            reject: !is_ok,
            ..MessageSummary::new(kind, term)
        };
        let response = match kind {
            MessageKind::Vote => {
                let response = raft.vote(message.body()).await;
                let is_ok = response.as_ref().is_ok_and(|response| response.vote_granted);
                Message::new(call, summary(MessageKind::VoteResponse, is_ok), response)
            }
            MessageKind::Append => {
                let response = raft.append_entries(message.body()).await;
                let is_ok = response.as_ref().is_ok_and(AppendEntriesResponse::is_success);
                Message::new(call, summary(MessageKind::AppendResponse, is_ok), response)
            }
            MessageKind::Snapshot => {
                let response = raft.install_snapshot(message.body()).await;
                Message::new(call, summary(MessageKind::Other, response.is_ok()), response)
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

    async fn call<T: Any, E>(&self, summary: MessageSummary, request: impl Any) -> RpcResult<T, E>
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
        let summary = MessageSummary {
            entries: request.entries.len() as u32,
            bytes: 64 + request.entries.iter().map(bytes).sum::<u32>(),
            index: index(request.prev_log_id),
            log_term: log_term(request.prev_log_id),
            commit: index(request.leader_commit),
            ..MessageSummary::new(MessageKind::Append, term(&request.vote.leader_id))
        };
        self.call(summary, request).await
    }

    async fn install_snapshot(
        &mut self,
        request: InstallSnapshotRequest<Types>,
        _: RPCOption,
    ) -> RpcResult<InstallSnapshotResponse<NodeId>, InstallSnapshotError> {
        let (bytes, index) = (128 + request.data.len() as u32, index(request.meta.last_log_id));
        let summary = MessageSummary::new(MessageKind::Snapshot, term(&request.vote.leader_id));
        self.call(MessageSummary { bytes, index, ..summary }, request).await
    }

    async fn vote(
        &mut self,
        request: VoteRequest<NodeId>,
        _: RPCOption,
    ) -> RpcResult<VoteResponse<NodeId>> {
        let (index, log_term) = (index(request.last_log_id), log_term(request.last_log_id));
        let summary = MessageSummary::new(MessageKind::Vote, term(&request.vote.leader_id));
        self.call(MessageSummary { index, log_term, ..summary }, request).await
    }
}
