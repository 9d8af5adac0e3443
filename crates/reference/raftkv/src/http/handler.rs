//! Request handlers.
//!
//! Besides passing operations to the node, the handlers serve the status and health endpoints, and
//! reject membership changes that confuse two nodes, or would leave the cluster without a connected
//! majority.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use hyper::body::Incoming;
use hyper::header::HeaderMap;
use hyper::{Request as HttpRequest, StatusCode};
use serde_json::{Value, json};
use squall_system::{
    AdminRequest, ConfChange, ConfTransition, NodeId, NodeSet, Op, OpKind, Output, RaftStatus,
    ReadMode, Refusal, Reply, Request, Response, SessionSeq,
};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

use super::{MAX_HEAD_BYTES, browser, response, route};
use crate::address_book::{MemberRecord, member_key};
use crate::args::CompatMode;
use crate::http::response::HttpResponse;
use crate::http::response::KeyListing;
use crate::http::route::{HttpError, Route};
use crate::shared::{DriverEvent, SharedState};
use crate::url::Url;

/// How long a membership change waits for the connections that its quorum needs. A node that has just
/// started may know a leader before it has reached all of its peers.
const CONNECT_GRACE: Duration = Duration::from_millis(1_500);

/// The reason for refusing a request that the driver's mailbox has not taken.
const OVERLOADED: &str = "the node is overloaded or has stopped";

/// Handles one request. If `is_overflow` is set, the connection limit has been reached and only
/// `/health` is served.
pub(super) async fn handle(
    shared: &Arc<SharedState>,
    request: HttpRequest<Incoming>,
    from: SocketAddr,
    is_overflow: bool,
) -> HttpResponse {
    attempt(shared, request, is_overflow).await.unwrap_or_else(|error| {
        if matches!(error.status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) {
            super::log_denial(shared, from, &error.reason);
        }
        response::error(shared, &error)
    })
}

async fn attempt(
    shared: &Arc<SharedState>,
    request: HttpRequest<Incoming>,
    is_overflow: bool,
) -> Result<HttpResponse, HttpError> {
    check_head(&request)?;
    browser::check_host_and_origin(
        request.uri(),
        request.headers(),
        &shared.settings.client_names,
    )?;

    let route = route::route(request.method(), request.uri())?;
    let is_probe = route == Route::Health;
    if !is_probe && !shared.settings.access.is_authorized(request.headers()) {
        let reason = "missing or invalid token; send it as `Authorization: Bearer TOKEN`";
        return Err(HttpError::new(StatusCode::UNAUTHORIZED, reason));
    }

    if is_overflow && !is_probe {
        return Err(HttpError::unavailable("too many connections"));
    }

    let session = session(request.headers())?;
    let service = &shared.settings.service;
    let unsupported = || Err(response::refused(Refusal::Unsupported));
    match route {
        Route::Op { kind, .. } if !service.supports(kind) => unsupported(),
        Route::List { .. } if service.custom.is_some() => unsupported(),
        Route::Op { kind, key, expect, read } => {
            let mut value = Bytes::new();
            let mut capacity = None;
            if kind.takes_value() {
                check_store_size(shared)?;
                let body = shared.body_budget.receive(request.into_body()).await?;
                value = body.bytes;
                capacity = Some(body.permit);
            }
            if kind == OpKind::Call {
                service.check_call(&value).map_err(HttpError::bad_request)?;
            }

            let op = kind.to_op(key, expect, value);
            let read = read.unwrap_or(default_read(shared));
            let session = session.filter(|_| !op.is_read());
            let response = respond(shared, Request::Op { op, read, session }).await;
            drop(capacity);
            response
        }
        Route::List { prefix } => list(shared, prefix).await,
        Route::OpenSession => respond(shared, Request::OpenSession).await,
        Route::AddMember { id, learner, force } => {
            let body = shared.body_budget.receive(request.into_body()).await?;
            let url = peer_address(shared, &body.bytes)?;
            let change =
                if learner { ConfChange::AddLearner(id) } else { ConfChange::AddVoter(id) };
            change_members(shared, change, Some(url), force).await
        }
        Route::RemoveMember { id, force } => {
            change_members(shared, ConfChange::Remove(id), None, force).await
        }
        Route::Transfer { to } => {
            respond(shared, Request::Admin(AdminRequest::Transfer { to })).await
        }
        Route::Status => Ok(status(shared)),
        Route::Members => Ok(members(shared)),
        Route::Health => health(shared),
    }
}

/// Enforces [`MAX_HEAD_BYTES`], which hyper's read buffer can overshoot in a single read.
fn check_head(request: &HttpRequest<Incoming>) -> Result<(), HttpError> {
    let headers = request.headers().iter();
    let headers = headers.map(|(name, value)| name.as_str().len() + value.len()).sum::<usize>();
    let target = request.uri().path().len() + request.uri().query().map_or(0, str::len);
    if headers + target <= MAX_HEAD_BYTES {
        return Ok(());
    }
    let reason = format!("the request target and headers exceed {MAX_HEAD_BYTES} bytes");
    Err(HttpError::new(StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE, reason))
}

/// Rejects a write if the store has reached its size limit.
fn check_store_size(shared: &SharedState) -> Result<(), HttpError> {
    let bytes = shared.state_bytes.load(Relaxed);
    let max = shared.settings.state_bytes_max;
    if bytes < max {
        return Ok(());
    }
    let reason = format!(
        "the store is full ({bytes} bytes, limit {max}); delete keys, or raise \
             --state-bytes-max on every node"
    );
    Err(HttpError::new(StatusCode::INSUFFICIENT_STORAGE, reason))
}

fn default_read(shared: &SharedState) -> ReadMode {
    match shared.settings.compat {
        Some(CompatMode::Raftexample) => ReadMode::Local,
        None => ReadMode::ReadIndex,
    }
}

/// Submits a request to the node and converts the reply into a response.
async fn respond(shared: &SharedState, request: Request) -> Result<HttpResponse, HttpError> {
    response::reply(submit(shared, request).await?)
}

/// Streams all keys that start with `prefix`. Performs a linearizable read first, so that the
/// listing includes every write that completed before the request.
async fn list(shared: &SharedState, prefix: Bytes) -> Result<HttpResponse, HttpError> {
    let op = Op::Get { key: prefix.clone() };
    respond(shared, Request::Op { op, read: default_read(shared), session: None }).await?;

    let (reply_to, receiver) = oneshot::channel();
    let is_taken = shared.post(DriverEvent::Pairs { from: prefix.clone(), reply_to });
    match receiver.await {
        Ok(copy) if is_taken => Ok(response::key_listing(KeyListing::new(copy, prefix))),
        _ => Err(HttpError::unavailable(OVERLOADED)),
    }
}

/// Submits a request to the node and returns its reply, or an error if there is none
/// before the timeout.
async fn submit(shared: &SharedState, request: Request) -> Result<Reply, HttpError> {
    if let Some(obstacle) = shared.obstacle() {
        return Err(HttpError::unavailable(obstacle.to_string()));
    }
    let is_read = matches!(&request, Request::Op { op, .. } if op.is_read());

    let (sender, receiver) = oneshot::channel();
    if !shared.post(DriverEvent::Request { request, reply_to: sender }) {
        return Err(HttpError::unavailable(OVERLOADED));
    }

    let reason = match timeout(shared.settings.request_timeout, receiver).await {
        Ok(Ok(reply)) => return Ok(reply),
        Ok(Err(_)) => "the node has stopped",
        Err(_) => "the request timed out",
    };
    // A read has no side effects, so its outcome is never unknown.
    Err(if is_read { HttpError::unavailable(reason) } else { HttpError::unknown_outcome(reason) })
}

/// Adds or removes a member. Its record is written to the store first, so that every member knows
/// the address by the time it applies the change (see [`address_book`]).
async fn change_members(
    shared: &Arc<SharedState>,
    change: ConfChange,
    url: Option<Url>,
    force: bool,
) -> Result<HttpResponse, HttpError> {
    if shared.settings.compat == Some(CompatMode::Raftexample) {
        // Like raftexample, respond without waiting for the change.
        let shared = Arc::clone(shared);
        tokio::spawn(async move { propose_change(&shared, change, url).await });
        return Ok(response::empty(StatusCode::NO_CONTENT));
    }

    if !force {
        check_change(shared, change, url.as_ref()).await?;
    }
    propose_change(shared, change, url).await
}

/// Rejects a membership change that is probably a mistake.
async fn check_change(
    shared: &SharedState,
    change: ConfChange,
    url: Option<&Url>,
) -> Result<(), HttpError> {
    // This node may be behind, for example just after a start. The read in this call also brings
    // its membership and its address book up to date.
    let id = change.node();
    let is_former_member = is_former_member(shared, id).await?;

    if let Some(url) = url {
        if is_former_member {
            return Err(used_id_error(id, free_id(shared).await?));
        }
        check_address(shared, id, url)?;
    }

    let deadline = Instant::now() + CONNECT_GRACE;
    while check_quorum(shared, change).is_err() && Instant::now() < deadline {
        sleep(Duration::from_millis(20)).await;
    }
    check_quorum(shared, change)
}

/// Returns whether node `id` has been removed from the cluster, according to a linearizable read.
async fn is_former_member(shared: &SharedState, id: NodeId) -> Result<bool, HttpError> {
    let op = Op::Get { key: member_key(id) };
    let read = Request::Op { op, read: ReadMode::ReadIndex, session: None };
    let record = match submit(shared, read).await? {
        Reply::Ok { response: Response::Output(Output::Value(Some(value))), .. } => {
            MemberRecord::decode(&value)
        }
        Reply::Ok { .. } => None,
        Reply::Failed(refusal) => return Err(response::refused(refusal)),
        Reply::Unknown(reason) => return Err(HttpError::unknown_outcome(reason)),
    };

    // A record alone proves nothing, because it precedes an addition that may have failed.
    let has_left = record.is_some_and(|record| record.leaving);
    let has_run = shared.address_book(|book| book.disk_id(id)).is_some();
    Ok((has_left || has_run) && !shared.raft_status().members().contains(id))
}

/// Returns the lowest ID that no member has ever had.
async fn free_id(shared: &SharedState) -> Result<Option<NodeId>, HttpError> {
    let others = NodeSet::ALL.difference(shared.raft_status().members());
    for id in others.iter() {
        if !is_former_member(shared, id).await? {
            return Ok(Some(id));
        }
    }
    Ok(None)
}

/// Creates the refusal to add a former member. Its ID stays bound to its disk, so on any other disk
/// it would count as a voter that can never start.
fn used_id_error(id: NodeId, free: Option<NodeId>) -> HttpError {
    let advice = match free {
        Some(free) => format!("give a new node the free id {free}"),
        None => "no id is free".to_owned(),
    };
    let reason = format!(
        "node {id} is a former member, and can only return with its original data directory; \
         {advice}. If it still has that directory, pass --force or add ?force to the URL"
    );
    HttpError::new(StatusCode::CONFLICT, reason)
}

/// Rejects adding node `id` at `url` if either already belongs to a member, unless both do.
///
/// # Errors
///
/// Returns 409, with the member and its address.
fn check_address(shared: &SharedState, id: NodeId, url: &Url) -> Result<(), HttpError> {
    for member in shared.raft_status().members().iter() {
        let Some(known) = shared.address_book(|book| book.url(member).cloned()) else { continue };
        let advice = if member == id && known != *url {
            "give a new node an unused id"
        } else if member != id && known == *url {
            "remove that member first, or give the new node another address"
        } else {
            continue;
        };

        let reason = format!(
            "node {member} is already a member, at {known}; {advice}. To proceed anyway, pass \
             --force or add ?force to the URL"
        );
        return Err(HttpError::new(StatusCode::CONFLICT, reason));
    }
    Ok(())
}

async fn propose_change(
    shared: &SharedState,
    change: ConfChange,
    url: Option<Url>,
) -> Result<HttpResponse, HttpError> {
    for op in member_records(shared, change.node(), url) {
        let read = ReadMode::ReadIndex;
        match submit(shared, Request::Op { op, read, session: None }).await? {
            Reply::Ok { .. } => {}
            // Only the record's outcome is unknown. The membership change was never proposed.
            Reply::Unknown(reason) => return Err(HttpError::unavailable(reason)),
            Reply::Failed(refusal) => return Err(response::refused(refusal)),
        }
    }

    if is_already_applied(&shared.raft_status(), change) {
        return Ok(response::empty(StatusCode::NO_CONTENT));
    }

    let changes = vec![change];
    let transition = ConfTransition::Auto;
    respond(shared, Request::Admin(AdminRequest::Reconfigure { changes, transition })).await
}

/// Returns the writes that must precede the addition of node `id` at `url`, or its removal if `url`
/// is `None`.
fn member_records(shared: &SharedState, id: NodeId, url: Option<Url>) -> Vec<Op> {
    let known_url = |id| shared.address_book(|book| book.url(id).cloned());
    let Some(url) = url else {
        return Vec::from_iter(
            known_url(id).map(|url| MemberRecord { url, leaving: true }.put(id)),
        );
    };

    // The new member's flags may name nobody else, and it must be able to reach a founder that has
    // missed its addition. So store every address that the store doesn't have yet.
    let mut writes = Vec::new();
    for member in shared.raft_status().members().iter() {
        let Some(url) = known_url(member) else { continue };
        let value = MemberRecord { url, leaving: false }.encode();
        writes.push(Op::Cas { key: member_key(member), expect: None, value });
    }
    writes.push(MemberRecord { url, leaving: false }.put(id));
    writes
}

/// Returns whether the node named in `change` already has the requested role (voter or learner). If
/// so, only its address needs updating.
fn is_already_applied(view: &RaftStatus, change: ConfChange) -> bool {
    match change {
        ConfChange::AddVoter(id) => view.voters.contains(id),
        ConfChange::AddLearner(id) => view.learners.contains(id),
        ConfChange::Remove(_) => false,
    }
}

/// Parses the peer URL in a request body, and checks that this node may connect to it.
fn peer_address(shared: &SharedState, body: &[u8]) -> Result<Url, HttpError> {
    let text = std::str::from_utf8(body.trim_ascii());
    let text = text.map_err(|_| HttpError::bad_request("the request body must be a peer URL"))?;
    let url = Url::parse(text).map_err(HttpError::bad_request)?;
    shared.settings.check_dialable(&url).map_err(HttpError::bad_request)?;
    Ok(url)
}

/// Parses the session ID and sequence number from the request headers.
fn session(headers: &HeaderMap) -> Result<Option<SessionSeq>, HttpError> {
    let number = |name: &str| {
        let Some(value) = headers.get(name) else { return Ok(None) };
        match value.to_str().map(str::parse::<u64>) {
            Ok(Ok(number)) if number > 0 => Ok(Some(number)),
            _ => Err(HttpError::bad_request(format!(
                "invalid {name} header: expected a positive number"
            ))),
        }
    };

    match (number("raftkv-session")?, number("raftkv-sequence")?) {
        (Some(session), Some(seq)) => Ok(Some(SessionSeq { session, seq })),
        (None, None) => Ok(None),
        _ => {
            Err(HttpError::bad_request("Raftkv-Session and Raftkv-Sequence must be sent together"))
        }
    }
}

/// Handles `GET /v1/status`.
pub(super) fn status(shared: &SharedState) -> HttpResponse {
    let view = shared.raft_status();
    let settings = &shared.settings;
    let status = json!({
        "id": settings.id,
        "cluster": settings.cluster_name,
        "cluster_id": shared.cluster_id().map(|id| id.to_string()),
        "version": crate::VERSION,
        "role": view.role.name(),
        "term": view.term,
        "vote": view.vote,
        "leader": view.leader,
        "commit": view.commit,
        "applied": view.applied,
        "first_index": view.first_index,
        "last_term": shared.last_term.load(Relaxed),
        "last_index": view.last_index,
        "digest": format!("{:016x}", view.digest),
        "members": member_list(shared, &view),
    });
    json(&status)
}

/// Handles `GET /v1/members`.
pub(super) fn members(shared: &SharedState) -> HttpResponse {
    let view = shared.raft_status();
    json(&json!({ "leader": view.leader, "members": member_list(shared, &view) }))
}

/// Handles `GET /health`. A node is healthy if it knows a leader.
pub(super) fn health(shared: &SharedState) -> Result<HttpResponse, HttpError> {
    if let Some(obstacle) = shared.obstacle() {
        return Err(HttpError::unavailable(obstacle.to_string()));
    }
    if shared.raft_status().leader == 0 {
        return Err(HttpError::unavailable("no known leader"));
    }
    Ok(response::body(StatusCode::OK, "text/plain; charset=utf-8", "ok\n"))
}

fn member_list(shared: &SharedState, view: &RaftStatus) -> Vec<Value> {
    view.members().iter().map(|id| member(shared, view, id)).collect()
}

fn member(shared: &SharedState, view: &RaftStatus, id: NodeId) -> Value {
    let is_self = id == shared.settings.id;
    let (address, client) = shared.address_book(|book| {
        (book.url(id).map(ToString::to_string), book.client_url(id).map(str::to_owned))
    });
    json!({
        "id": id,
        "voter": view.voters.contains(id) || view.outgoing.contains(id),
        "address": address,
        "client": client,
        "reachable": is_self || shared.is_up(id),
        "disk": shared.address_book(|book| book.disk_id(id)).map(|disk| format!("{disk:016x}")),
    })
}

fn json(value: &Value) -> HttpResponse {
    response::body(StatusCode::OK, "application/json", format!("{value:#}\n"))
}

/// Rejects a membership change that would leave less than a majority of the voters connected, like
/// etcd's `strict-reconfig-check`.
///
/// A new voter has not been started yet, so it counts as disconnected. Growing from one voter to
/// two is exempt, because a single node could otherwise never add a voter.
///
/// # Errors
///
/// Returns 409, with the number of voters that would be connected.
pub(super) fn check_quorum(shared: &SharedState, change: ConfChange) -> Result<(), HttpError> {
    let view = shared.raft_status();
    let connected = |id: u64| id == shared.settings.id || shared.is_up(id);
    let connected = view.voters.iter().filter(|&id| connected(id)).collect();
    match quorum_loss(view.voters, connected, change) {
        Some(reason) => Err(HttpError::new(StatusCode::CONFLICT, reason)),
        None => Ok(()),
    }
}

fn quorum_loss(voters: NodeSet, connected: NodeSet, change: ConfChange) -> Option<String> {
    let id = change.node();
    let after = match change {
        ConfChange::AddVoter(_) => voters.union([id].into_iter().collect()),
        ConfChange::AddLearner(_) | ConfChange::Remove(_) => {
            voters.iter().filter(|&voter| voter != id).collect()
        }
    };

    let grows_from_one = voters.len() == 1 && after.len() == 2;
    let is_safe = grows_from_one || after.has_majority_in(connected);
    if after == voters || after.is_empty() || is_safe {
        return None;
    }

    let remaining = after.intersection(connected).len();
    let all = after.len();
    Some(format!(
        "only {remaining} of {all} voters would be connected, so the cluster would lose its \
             quorum; to proceed anyway, pass --force or add ?force to the URL"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn change_must_leave_a_connected_majority() {
        let three = NodeSet::first_n(3);
        let is_refused = |voters, connected: &[u64], change| {
            quorum_loss(voters, connected.iter().copied().collect(), change).is_some()
        };
        assert!(!is_refused(three, &[1, 2, 3], ConfChange::AddVoter(4)));
        assert!(is_refused(three, &[1, 2], ConfChange::AddVoter(4)));
        assert!(!is_refused(three, &[1, 2], ConfChange::AddLearner(4)));
        assert!(!is_refused(three, &[1, 2], ConfChange::Remove(3)));
        assert!(is_refused(three, &[1, 2], ConfChange::Remove(2)));
        // These changes leave the set of voters as it is.
        assert!(!is_refused(three, &[1], ConfChange::AddVoter(3)));
        assert!(!is_refused(three, &[1], ConfChange::Remove(9)));
        assert!(!is_refused(NodeSet::first_n(1), &[1], ConfChange::AddVoter(2)));
    }
}
