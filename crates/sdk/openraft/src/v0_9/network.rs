//! Implements openraft's network traits on the simulated network.

// With openraft's `generic-snapshot-data` feature, chunked snapshots are deprecated but still work.
#![allow(deprecated)]

use openraft::error::{
    Fatal, InstallSnapshotError, RPCError, RaftError, RemoteError, ReplicationClosed,
    StreamingError, Unreachable,
};
use openraft::network::RPCOption;
use openraft::network::snapshot_transport::{Chunked, SnapshotTransport};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse,
    SnapshotResponse, VoteRequest, VoteResponse,
};
use openraft::{AnyError, OptionalSend, RaftNetwork, RaftNetworkFactory, Snapshot};
use squall_system::{MessageKind, MessageSummary, NodeId, RaftEvent};

use super::{Application, Raft, SupportedTypes, Vote, position, summary};
use crate::envelope::{self, Body};
use crate::tracker::Tracker;

type RpcResult<C, T, E = openraft::error::Infallible> =
    Result<T, RPCError<NodeId, <C as openraft::RaftTypeConfig>::Node, RaftError<NodeId, E>>>;

type ChunkResponse = Result<InstallSnapshotResponse<NodeId>, InstallSnapshotError>;

/// The factory that creates a node's openraft network clients, one per peer.
pub(super) struct Network(pub(super) Tracker);

/// An openraft network client that sends requests to one peer.
pub(super) struct Client {
    tracker: Tracker,
    peer: NodeId,
}

impl<C: SupportedTypes> RaftNetworkFactory<C> for Network {
    type Network = Client;

    async fn new_client(&mut self, peer: NodeId, _: &C::Node) -> Client {
        Client { tracker: self.0.clone(), peer }
    }
}

impl Client {
    async fn call<T: Body, R: Body>(
        &self,
        summary: MessageSummary,
        request: T,
    ) -> Result<R, Unreachable> {
        let response = envelope::call(&self.tracker.node, self.peer, summary, request).await;
        response.map_err(|error| Unreachable::new(&error))
    }
}

impl<C: SupportedTypes> RaftNetwork<C> for Client {
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<C>,
        _: RPCOption,
    ) -> RpcResult<C, AppendEntriesResponse<NodeId>> {
        let stale = || Unreachable::from(AnyError::error("this node is no longer the leader"));
        let summary = summary::append(&request, &self.tracker).ok_or_else(stale)?;
        let response = self.call(summary, request).await?;

        if matches!(response, AppendEntriesResponse::HigherVote(_))
            && self.tracker.workarounds.delay_higher_votes
        {
            self.tracker.wait_until(|state| !state.is_in_log_call).await;
        }
        Ok(response)
    }

    async fn vote(
        &mut self,
        request: VoteRequest<NodeId>,
        _: RPCOption,
    ) -> RpcResult<C, VoteResponse<NodeId>> {
        let last = request.last_log_id.as_ref();
        let summary = summary::request::<C>(MessageKind::Vote, "VoteRequest", &request.vote, last);
        Ok(self.call(summary, request).await?)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote<C>,
        snapshot: Snapshot<C>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<NodeId>, StreamingError<C, Fatal<NodeId>>> {
        Chunked::send_snapshot(self, vote, snapshot, cancel, option).await
    }

    async fn install_snapshot(
        &mut self,
        request: InstallSnapshotRequest<C>,
        _: RPCOption,
    ) -> RpcResult<C, InstallSnapshotResponse<NodeId>, InstallSnapshotError> {
        let name = "InstallSnapshotRequest";
        let last = request.meta.last_log_id.as_ref();
        if request.offset == 0 {
            let index = position::<C>(last).index;
            self.tracker.node.emit(RaftEvent::SnapshotSent { to: self.peer, index });
        }

        let summary = summary::request::<C>(MessageKind::Snapshot, name, &request.vote, last)
            .with_bytes(summary::snapshot_bytes(request.data.len()));
        let response: ChunkResponse = self.call(summary, request).await?;
        response.map_err(|error| RemoteError::new(self.peer, RaftError::APIError(error)).into())
    }
}

/// Forwards incoming requests from other nodes to `raft`.
pub(super) fn serve<A: Application>(raft: &Raft<A>, tracker: &Tracker) {
    let message = summary::message::<A::Types>;
    let node = &tracker.node;
    let [appends, votes, snapshots] = [(); 3].map(|()| raft.clone());

    envelope::serve(node, async move |request: AppendEntriesRequest<A::Types>| {
        let leader = request.vote;
        let response = appends.append_entries(request).await.ok()?;
        let vote =
            if let AppendEntriesResponse::HigherVote(vote) = response { vote } else { leader };
        let summary = message(MessageKind::AppendResponse, "AppendEntriesResponse", &vote);
        Some((summary.with_reject(!response.is_success()), response))
    });

    envelope::serve(node, async move |request: VoteRequest<NodeId>| {
        let response = votes.vote(request).await.ok()?;
        let summary = message(MessageKind::VoteResponse, "VoteResponse", &response.vote);
        Some((summary.with_reject(!response.vote_granted), response))
    });

    envelope::serve(node, async move |request: InstallSnapshotRequest<A::Types>| {
        let kind = MessageKind::Other;
        let name = "InstallSnapshotResponse";
        let leader = request.vote;
        let response: ChunkResponse = match snapshots.install_snapshot(request).await {
            Ok(response) => Ok(response),
            Err(error) => Err(error.into_api_error()?),
        };

        let summary = match &response {
            Ok(response) => {
                message(kind, name, &response.vote).with_reject(response.vote != leader)
            }
            Err(_) => MessageSummary::new(kind).with_name(name).with_reject(true),
        };
        Some((summary, response))
    });
}
