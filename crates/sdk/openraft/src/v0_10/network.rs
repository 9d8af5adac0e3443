//! Implements openraft's network traits on the simulated network.

use std::any::Any;
use std::fmt::{self, Debug};
use std::io::Cursor;
use std::marker::PhantomData;

use squall_system::{MessageKind, MessageSummary, NodeId, RaftEvent};
use tokio::time::timeout;

use super::openraft::errors::{
    NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable,
};
use super::openraft::network::RPCOption;
use super::openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use super::openraft::type_config::alias::SnapshotOf;
use super::openraft::{AnyError, RaftNetworkFactory, RaftNetworkV2};
use super::storage::Data;
use super::{Application, NodeOf, Raft, SupportedTypes, Vote, position, summary};
use crate::envelope::{self, Body};
use crate::tracker::Tracker;

type RpcResult<A, T> = Result<T, RPCError<<A as Application>::Types>>;

/// An openraft network client for one peer. It also serves as the factory that creates clients for
/// other peers.
pub(super) struct Network<A> {
    tracker: Tracker,
    peer: NodeId,
    application: PhantomData<fn(A)>,
}

/// A pre-vote request. Requests are routed by Rust type, so pre-votes need a type distinct from
/// that of vote requests.
#[derive(Debug)]
struct PreVote<C: SupportedTypes>(VoteRequest<C>);

/// A snapshot from the leader. Its data is moved to the other node without being serialized.
struct FullSnapshot<A: Application>(Vote<A::Types>, SnapshotOf<A::Types, Data<A>>);

impl<A: Application> Debug for FullSnapshot<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("FullSnapshot").field(&self.0).field(&self.1.meta).finish_non_exhaustive()
    }
}

impl<A: Application> Network<A> {
    pub(super) fn new(tracker: &Tracker, peer: NodeId) -> Self {
        Network { tracker: tracker.clone(), peer, application: PhantomData }
    }

    async fn call<T: Body, R: Body>(
        &self,
        summary: MessageSummary,
        request: T,
        option: &RPCOption,
    ) -> RpcResult<A, R> {
        let call = envelope::call(&self.tracker.node, self.peer, summary, request);
        let response = timeout(option.soft_ttl(), call).await;
        Ok(response
            .map_err(|error| NetworkError::new(&error))?
            .map_err(|error| Unreachable::new(&error))?)
    }
}

impl<A: Application> RaftNetworkFactory<A::Types> for Network<A> {
    type Network = Self;

    async fn new_client(&mut self, peer: NodeId, _: &NodeOf<A::Types>) -> Self {
        Network::new(&self.tracker, peer)
    }
}

impl<A: Application> RaftNetworkV2<A::Types> for Network<A> {
    type SnapshotData = Data<A>;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<A::Types>,
        option: RPCOption,
    ) -> RpcResult<A, AppendResult<A::Types>> {
        let stale = || Unreachable::new(&AnyError::error("this node is no longer the leader"));
        let summary = summary::append(&request, &self.tracker).ok_or_else(stale)?;
        self.call(summary, request, &option).await
    }

    async fn vote(
        &mut self,
        request: VoteRequest<A::Types>,
        option: RPCOption,
    ) -> RpcResult<A, VoteResponse<A::Types>> {
        let kind = MessageKind::Vote;
        let last = request.last_log_id.as_ref();
        let summary = summary::request::<A::Types>(kind, "VoteRequest", &request.vote, last);
        self.call(summary, request, &option).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<A::Types>,
        option: RPCOption,
    ) -> RpcResult<A, VoteResponse<A::Types>> {
        let kind = MessageKind::PreVote;
        let last = request.last_log_id.as_ref();
        let summary = summary::request::<A::Types>(kind, "PreVoteRequest", &request.vote, last);
        self.call(summary, PreVote(request), &option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote<A::Types>,
        snapshot: SnapshotOf<A::Types, Data<A>>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<A::Types>, StreamingError<A::Types>> {
        let kind = MessageKind::Snapshot;
        let last = snapshot.meta.last_log_id.as_ref();
        let index = position::<A::Types>(last).index;
        self.tracker.node.emit(RaftEvent::SnapshotSent { to: self.peer, index });

        let summary = summary::request::<A::Types>(kind, "FullSnapshot", &vote, last)
            .with_bytes(summary::snapshot_bytes(size(&snapshot.snapshot)));
        tokio::select! {
            biased;
            closed = cancel => Err(closed.into()),
            response = self.call(summary, FullSnapshot::<A>(vote, snapshot), &option) => Ok(response?),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<A::Types>,
        option: RPCOption,
    ) -> RpcResult<A, TransferLeaderResponse<A::Types>> {
        let kind = MessageKind::TimeoutNow;
        let name = "TransferLeaderRequest";
        let summary = summary::message::<A::Types>(kind, name, request.from_leader());
        self.call(summary, request, &option).await
    }
}

/// Returns the size of a snapshot's data in bytes, or 0 if the data's type is not one of the common
/// types that this function recognizes.
fn size(data: &dyn Any) -> usize {
    let cursor = data.downcast_ref::<Cursor<Vec<u8>>>().map(Cursor::get_ref);
    cursor.or(data.downcast_ref()).map_or(0, Vec::len)
}

/// Forwards incoming requests from other nodes to `raft`.
pub(super) fn serve<A: Application>(raft: &Raft<A>, tracker: &Tracker) {
    let node = &tracker.node;
    let message = summary::message::<A::Types>;
    let [appends, votes, pre_votes, snapshots, transfers] = [(); 5].map(|()| raft.clone());

    envelope::serve(node, async move |request: AppendEntriesRequest<A::Types>| {
        let leader = request.vote.clone();
        let response = appends.append_entries(request).await.ok()?;
        let vote = if let Err(AppendError::HigherVote(vote)) = &response { vote } else { &leader };
        let summary = message(MessageKind::AppendResponse, "AppendResult", vote);
        Some((summary.with_reject(response.is_err()), response))
    });

    envelope::serve(node, async move |request: VoteRequest<A::Types>| {
        let response = votes.vote(request).await.ok()?;
        let summary = message(MessageKind::VoteResponse, "VoteResponse", &response.vote);
        Some((summary.with_reject(!response.vote_granted), response))
    });

    envelope::serve(node, async move |PreVote::<A::Types>(request)| {
        let response = pre_votes.pre_vote(request).await.ok()?;
        let summary = message(MessageKind::PreVoteResponse, "PreVoteResponse", &response.vote);
        Some((summary.with_reject(!response.vote_granted), response))
    });

    envelope::serve(node, async move |FullSnapshot::<A>(leader, snapshot)| {
        let response = snapshots.install_full_snapshot(leader.clone(), snapshot).await.ok()?;
        // Like the response to an append, this one can confirm the leader's reads.
        let summary = message(MessageKind::AppendResponse, "SnapshotResponse", &response.vote);
        Some((summary.with_reject(response.vote != leader), response))
    });

    envelope::serve(node, async move |request: TransferLeaderRequest<A::Types>| {
        let response = transfers.handle_transfer_leader(request).await.ok()?;
        let summary = MessageSummary::new(MessageKind::Other).with_name("TransferLeaderResponse");
        Some((summary.with_reject(response.is_err()), response))
    });
}
