//! Request handlers.
//!
//! Besides passing operations to the node, the handlers serve the status and health endpoints, and
//! reject membership changes that would leave the cluster without a connected majority.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, LengthLimitError, Limited};
use hyper::body::{Body, Incoming};
use hyper::header::HeaderMap;
use hyper::{Request as HttpRequest, StatusCode};
use squall_system::{
    Admin, ConfChange, Op, OpKind, ReadMode, Refusal, Reply, Request, SessionSeq, Transition, View,
};
use tokio::sync::{SemaphorePermit, oneshot};
use tokio::time::timeout;

use super::list::Lines;
use super::response::{self, HttpResponse};
use super::route::{self, HttpError, Route};
use super::{HEAD_BYTES_MAX, browser, metrics, quorum, status};
use crate::address_book::{self, MemberRecord};
use crate::args::Compat;
use crate::shared::{Event, Shared};
use crate::url::Url;

/// The maximum size of a request body, which equals the node's limit for values.
const BODY_BYTES_MAX: usize = 1 << 20;
/// Timeout for receiving a request body.
const BODY_TIME: Duration = Duration::from_secs(10);

/// Handles one request. If `is_overflow` is set, the connection limit has been reached and only
/// `/health` and `/metrics` are served.
pub(super) async fn handle(
    shared: &Arc<Shared>,
    request: HttpRequest<Incoming>,
    from: SocketAddr,
    is_full: bool,
) -> HttpResponse {
    let answer = match attempt(shared, request, is_full).await {
        Ok(answer) => answer,
        Err(problem) => {
            if matches!(problem.status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) {
                super::note_denial(shared, from, &problem.reason);
            }
            response::problem(&problem)
        }
    };
    let class = usize::from(answer.status().as_u16() / 100);
    shared.metrics.responses[class].add(1);
    answer
}

async fn attempt(
    shared: &Arc<Shared>,
    request: HttpRequest<Incoming>,
    is_full: bool,
) -> Result<HttpResponse, HttpError> {
    check_head(&request)?;
    browser::check(request.uri(), request.headers(), &shared.settings.client_names)?;
    let route = route::route(request.method(), request.uri())?;
    let is_probe = matches!(route, Route::Health | Route::Metrics);
    if !is_probe && !shared.settings.access.admits(request.headers()) {
        let reason = "expected the token of clients, as Authorization: Bearer TOKEN";
        return Err(HttpError::new(StatusCode::UNAUTHORIZED, reason));
    }
    if is_full && !is_probe {
        shared.metrics.clients_refused.add(1);
        return Ok(response::unavailable(shared, "too many connections"));
    }
    let session = session(request.headers())?;
    let service = &shared.settings.service;
    let unsupported = || response::reply(shared, Reply::Failed(Refusal::Unsupported));
    Ok(match route {
        Route::Op { kind, .. } if !service.offers(kind) => unsupported(),
        Route::List { .. } if service.custom.is_some() => unsupported(),
        Route::Op { kind, key, expect, read } => {
            let mut value = Bytes::new();
            let mut room = None;
            if kind.takes_value() {
                check_state(shared)?;
                room = take_room(shared, &request);
                if room.is_none() {
                    return Ok(response::unavailable(shared, "too many bytes of requests wait"));
                }
                value = body(request).await?;
            }
            if kind == OpKind::Call {
                service.check_call(&value).map_err(HttpError::bad)?;
            }
            let op = kind.op(key, expect, value);
            let read = read.unwrap_or(default_read(shared));
            let session = session.filter(|_| !op.is_read());
            let answer = ask(shared, Request::Op { op, read, session }).await;
            drop(room);
            answer
        }
        Route::List { prefix } => list(shared, prefix).await,
        Route::OpenSession => ask(shared, Request::OpenSession).await,
        Route::AddMember { id, learner, force } => {
            let url = peer_address(shared, &body(request).await?)?;
            let change =
                if learner { ConfChange::AddLearner(id) } else { ConfChange::AddVoter(id) };
            change_members(shared, change, Some(url), force).await
        }
        Route::RemoveMember { id, force } => {
            change_members(shared, ConfChange::Remove(id), None, force).await
        }
        Route::Transfer { to } => ask(shared, Request::Admin(Admin::Transfer { to })).await,
        Route::Status => status::status(shared),
        Route::Members => status::members(shared),
        Route::Health => status::health(shared),
        Route::Metrics => metrics::metrics(shared),
    })
}

/// Enforces [`HEAD_BYTES_MAX`], which hyper's read buffer can overshoot in a single read.
fn check_head(request: &HttpRequest<Incoming>) -> Result<(), HttpError> {
    let headers = request.headers().iter();
    let headers = headers.map(|(name, value)| name.as_str().len() + value.len()).sum::<usize>();
    let target = request.uri().path().len() + request.uri().query().map_or(0, str::len);
    if headers + target <= HEAD_BYTES_MAX {
        return Ok(());
    }
    let reason = format!("expected target and headers of at most {HEAD_BYTES_MAX} bytes");
    Err(HttpError::new(StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE, reason))
}

/// Rejects a write if the store has reached its size limit.
fn check_state(shared: &Shared) -> Result<(), HttpError> {
    let (bytes, max) = (shared.state_bytes.load(Relaxed), shared.settings.state_bytes_max);
    if bytes < max {
        return Ok(());
    }
    let reason = format!(
        "the store is full: {bytes} bytes of at most {max}; expected deletes, or a higher \
         --state-bytes-max on every node"
    );
    Err(HttpError::new(StatusCode::INSUFFICIENT_STORAGE, reason))
}

/// Reserves memory for a request's body. The caller holds the permit until it has responded.
fn take_room<'a>(
    shared: &'a Shared,
    request: &HttpRequest<Incoming>,
) -> Option<SemaphorePermit<'a>> {
    let hint = request.body().size_hint();
    let bytes = hint.upper().unwrap_or(u64::MAX).min(BODY_BYTES_MAX as u64);
    shared.request_room.try_acquire_many(bytes as u32).ok()
}

fn default_read(shared: &Shared) -> ReadMode {
    match shared.settings.compat {
        Some(Compat::Raftexample) => ReadMode::Local,
        None => ReadMode::ReadIndex,
    }
}

/// Submits a request to the node and converts the reply into a response.
async fn ask(shared: &Shared, request: Request) -> HttpResponse {
    match outcome(shared, request).await {
        Ok(reply) => response::reply(shared, reply),
        Err(answer) => *answer,
    }
}

/// Streams all keys that start with `prefix`. A linearizable read goes first, so that the listing
/// includes every write that completed before the request.
async fn list(shared: &Shared, prefix: Bytes) -> HttpResponse {
    let op = Op::Get { key: prefix.clone() };
    match outcome(shared, Request::Op { op, read: default_read(shared), session: None }).await {
        Ok(Reply::Ok { .. }) => {}
        Ok(failed) => return response::reply(shared, failed),
        Err(answer) => return *answer,
    }
    let (answer, receiver) = oneshot::channel();
    let is_taken = shared.post(Event::Pairs { from: prefix.clone(), answer });
    match receiver.await {
        Ok(copy) if is_taken => response::lines(Lines::new(copy, prefix)),
        _ => response::unavailable(shared, "the node is busy or has ended"),
    }
}

/// Submits a request to the node and returns its reply, or an error response if there is none
/// before the timeout.
async fn outcome(shared: &Shared, request: Request) -> Result<Reply, Box<HttpResponse>> {
    let is_read = matches!(&request, Request::Op { op, .. } if op.is_read());
    let (sender, receiver) = oneshot::channel();
    if !shared.post(Event::Request { request, answer: sender }) {
        return Err(Box::new(response::unavailable(shared, "the node is busy or has ended")));
    }
    let reason = match timeout(shared.settings.request_time, receiver).await {
        Ok(Ok(reply)) => return Ok(reply),
        Ok(Err(_)) => "the node has ended",
        Err(_) => "not known in time",
    };
    // A read has no side effects, so its outcome is never unknown.
    let answer = if is_read {
        response::unavailable(shared, reason)
    } else {
        response::unknown(shared, reason)
    };
    Err(Box::new(answer))
}

/// Adds or removes a member. Its record is written to the store first, so that every member knows
/// the address by the time it applies the change (see [`address_book`]).
async fn change_members(
    shared: &Arc<Shared>,
    change: ConfChange,
    url: Option<Url>,
    force: bool,
) -> HttpResponse {
    if shared.settings.compat == Some(Compat::Raftexample) {
        // Like raftexample, respond without waiting for the change.
        let shared = Arc::clone(shared);
        tokio::spawn(async move { change_now(&shared, change, url).await });
        return response::empty(StatusCode::NO_CONTENT);
    }
    match quorum::check(shared, change) {
        Err(problem) if !force => response::problem(&problem),
        _ => change_now(shared, change, url).await,
    }
}

async fn change_now(shared: &Shared, change: ConfChange, url: Option<Url>) -> HttpResponse {
    let id = change.node();
    let leaving = url.is_none();
    if let Some(url) = url.or_else(|| shared.book(|book| book.url(id).cloned())) {
        let op =
            Op::Put { key: address_book::key(id), value: MemberRecord { url, leaving }.encode() };
        let read = ReadMode::ReadIndex;
        match outcome(shared, Request::Op { op, read, session: None }).await {
            Ok(Reply::Ok { .. }) => {}
            // Only the record's outcome is unknown. The membership change was never proposed.
            Ok(Reply::Unknown(reason)) => return response::unavailable(shared, reason),
            Ok(failed) => return response::reply(shared, failed),
            Err(answer) => return *answer,
        }
    }
    if is_made_already(&shared.view(), change) {
        return response::empty(StatusCode::NO_CONTENT);
    }
    let (changes, transition) = (vec![change], Transition::Auto);
    ask(shared, Request::Admin(Admin::Reconfigure { changes, transition })).await
}

/// Returns whether the node already has the requested role, in which case only its address changes.
fn is_made_already(view: &View, change: ConfChange) -> bool {
    match change {
        ConfChange::AddVoter(id) => view.voters.contains(id),
        ConfChange::AddLearner(id) => view.learners.contains(id),
        ConfChange::Remove(_) => false,
    }
}

/// Parses the peer URL in a request body, and checks that this node may connect to it.
fn peer_address(shared: &Shared, body: &[u8]) -> Result<Url, HttpError> {
    let text = std::str::from_utf8(body.trim_ascii());
    let text = text.map_err(|_| HttpError::bad("expected a peer address as the body"))?;
    let url = Url::parse(text).map_err(HttpError::bad)?;
    shared.settings.may_dial(&url).map_err(HttpError::bad)?;
    Ok(url)
}

/// Parses the session id and sequence number from the request headers.
fn session(headers: &HeaderMap) -> Result<Option<SessionSeq>, HttpError> {
    let number = |name: &str| {
        let Some(value) = headers.get(name) else { return Ok(None) };
        let number = value.to_str().ok().and_then(|text| text.parse::<u64>().ok());
        let number = number.filter(|&number| number > 0);
        let number =
            number.ok_or_else(|| HttpError::bad(format!("{name}: expected a number from 1")))?;
        Ok(Some(number))
    };
    match (number("raftkv-session")?, number("raftkv-sequence")?) {
        (Some(session), Some(seq)) => Ok(Some(SessionSeq { session, seq })),
        (None, None) => Ok(None),
        _ => Err(HttpError::bad("expected both of Raftkv-Session and Raftkv-Sequence, or neither")),
    }
}

/// Reads the request body, enforcing the size limit and timeout.
async fn body(request: HttpRequest<Incoming>) -> Result<Bytes, HttpError> {
    let too_large = || {
        let reason = format!("expected a body of at most {BODY_BYTES_MAX} bytes");
        HttpError::new(StatusCode::PAYLOAD_TOO_LARGE, reason)
    };
    let body = request.into_body();
    if body.size_hint().lower() > BODY_BYTES_MAX as u64 {
        return Err(too_large());
    }
    let Ok(collected) = timeout(BODY_TIME, Limited::new(body, BODY_BYTES_MAX).collect()).await
    else {
        return Err(HttpError::new(StatusCode::REQUEST_TIMEOUT, "the body did not arrive in time"));
    };
    match collected {
        Ok(body) => Ok(body.to_bytes()),
        Err(error) if error.is::<LengthLimitError>() => Err(too_large()),
        Err(_) => Err(HttpError::bad("the body broke off")),
    }
}
