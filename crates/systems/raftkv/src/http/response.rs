//! Builds HTTP responses, which tell the client whether a request took effect.
//!
//! | Outcome | Status | `Raftkv-Outcome` |
//! |---|---|---|
//! | Success | 200, 201 or 204; 404 for a missing key | |
//! | Comparison failed | 412 | |
//! | No effect; a retry may succeed | 503 with `Retry-After` | `failed` |
//! | No effect; a retry will not help | 4xx, 501 or 507 | `failed` |
//! | May have taken effect, or may do so later | 503 with `Retry-After` | `unknown` |
//!
//! `Raftkv-Index` is the log index at which the request was executed, `Raftkv-Path` is the
//! mechanism that served it, and `Raftkv-Leader` is the leader's client URL, if known.

use bytes::Bytes;
use http_body_util::{Either, Full};
use hyper::header::{ALLOW, CONTENT_TYPE, HeaderName, HeaderValue, RETRY_AFTER, WWW_AUTHENTICATE};
use hyper::{Response, StatusCode};
use squall_system::{Output, Refusal, Reply};

use super::list::Lines;
use super::route::HttpError;
use crate::shared::Shared;

pub(super) type HttpResponse = Response<Either<Full<Bytes>, Lines>>;

const OUTCOME: HeaderName = HeaderName::from_static("raftkv-outcome");
const INDEX: HeaderName = HeaderName::from_static("raftkv-index");
const PATH: HeaderName = HeaderName::from_static("raftkv-path");
const LEADER: HeaderName = HeaderName::from_static("raftkv-leader");

/// Creates a response with a body of the given content type.
pub(super) fn body(status: StatusCode, kind: &'static str, body: impl Into<Bytes>) -> HttpResponse {
    let mut answer = Response::new(Either::Left(Full::new(body.into())));
    *answer.status_mut() = status;
    answer.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    answer
}

/// Creates a response without a body.
pub(super) fn empty(status: StatusCode) -> HttpResponse {
    let mut answer = Response::new(Either::Left(Full::default()));
    *answer.status_mut() = status;
    answer
}

/// Creates a response that streams a key listing.
pub(super) fn lines(lines: Lines) -> HttpResponse {
    let mut answer = Response::new(Either::Right(lines));
    let kind = HeaderValue::from_static("text/plain; charset=utf-8");
    answer.headers_mut().insert(CONTENT_TYPE, kind);
    answer
}

fn text(status: StatusCode, reason: &str, outcome: &'static str) -> HttpResponse {
    let mut answer = body(status, "text/plain; charset=utf-8", format!("{reason}\n"));
    answer.headers_mut().insert(OUTCOME, HeaderValue::from_static(outcome));
    answer
}

/// Creates the response for an invalid or forbidden request.
pub(super) fn problem(problem: &HttpError) -> HttpResponse {
    let mut answer = text(problem.status, &problem.reason, "failed");
    if problem.status == StatusCode::UNAUTHORIZED {
        answer.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
    }
    if !problem.allowed.is_empty() {
        let allowed = HeaderValue::from_str(&problem.allowed).expect("names of methods are ASCII");
        answer.headers_mut().insert(ALLOW, allowed);
    }
    answer
}

/// Creates the response for a request that had no effect but may succeed if retried.
pub(super) fn unavailable(shared: &Shared, reason: &str) -> HttpResponse {
    again(shared, text(StatusCode::SERVICE_UNAVAILABLE, reason, "failed"))
}

/// Creates the response for a request whose outcome is unknown.
pub(super) fn unknown(shared: &Shared, reason: &str) -> HttpResponse {
    again(shared, text(StatusCode::SERVICE_UNAVAILABLE, reason, "unknown"))
}

/// Adds the `Retry-After` header and a leader hint.
fn again(shared: &Shared, mut answer: HttpResponse) -> HttpResponse {
    answer.headers_mut().insert(RETRY_AFTER, HeaderValue::from_static("1"));
    let leader = shared.view().leader;
    let url = if leader == shared.settings.id {
        Some(shared.settings.client_url.clone())
    } else {
        shared.book(|book| book.client(leader).map(str::to_owned))
    };
    if let Some(url) = url.and_then(|url| HeaderValue::from_str(&url).ok()) {
        answer.headers_mut().insert(LEADER, url);
    }
    answer
}

/// Converts the node's reply into a response.
pub(super) fn reply(shared: &Shared, reply: Reply) -> HttpResponse {
    let (response, index, path) = match reply {
        Reply::Ok { response, index, path } => (response, index, path),
        Reply::Failed(refusal) => return refused(shared, refusal),
        Reply::Unknown(reason) => return unknown(shared, reason),
    };
    let mut answer = match response {
        squall_system::Response::Output(Output::Value(Some(value))) => {
            body(StatusCode::OK, "application/octet-stream", value)
        }
        squall_system::Response::Output(Output::Value(None)) => {
            body(StatusCode::NOT_FOUND, "text/plain; charset=utf-8", "no such key\n")
        }
        squall_system::Response::Output(Output::Swapped(false)) => {
            let reason = "the key does not hold what was expected\n";
            body(StatusCode::PRECONDITION_FAILED, "text/plain; charset=utf-8", reason)
        }
        squall_system::Response::Session(session) => {
            let json = format!("{{\"session\":{session}}}\n");
            body(StatusCode::CREATED, "application/json", json)
        }
        squall_system::Response::Output(Output::Done | Output::Swapped(true))
        | squall_system::Response::Changed => empty(StatusCode::NO_CONTENT),
    };
    answer.headers_mut().insert(INDEX, HeaderValue::from(index));
    answer.headers_mut().insert(PATH, HeaderValue::from_static(path.name()));
    answer
}

fn refused(shared: &Shared, refusal: Refusal) -> HttpResponse {
    let (status, reason) = match refusal {
        Refusal::NotLeader { .. } => {
            (StatusCode::SERVICE_UNAVAILABLE, "this node is not the leader")
        }
        Refusal::Dropped => (StatusCode::SERVICE_UNAVAILABLE, "the proposal was dropped"),
        Refusal::Overloaded => {
            (StatusCode::SERVICE_UNAVAILABLE, "too many proposals wait for a commit")
        }
        Refusal::ReadTimeout => (StatusCode::SERVICE_UNAVAILABLE, "the read was not confirmed"),
        Refusal::TransferFailed => {
            (StatusCode::SERVICE_UNAVAILABLE, "the leadership was not transferred")
        }
        Refusal::Stopping => (StatusCode::SERVICE_UNAVAILABLE, "the node stops or is not a member"),
        Refusal::ChangePending => {
            (StatusCode::SERVICE_UNAVAILABLE, "another change of the cluster is under way")
        }
        Refusal::SessionExpired => (StatusCode::GONE, "the session expired or was never opened"),
        Refusal::Superseded => (StatusCode::CONFLICT, "the session has a newer request"),
        Refusal::InvalidChange => {
            (StatusCode::CONFLICT, "the change is not valid for the present members")
        }
        Refusal::Unsupported => (StatusCode::NOT_IMPLEMENTED, "the node does not support this"),
        Refusal::TooLarge => (StatusCode::PAYLOAD_TOO_LARGE, "the key or the value is too long"),
    };
    if status == StatusCode::SERVICE_UNAVAILABLE {
        unavailable(shared, reason)
    } else {
        text(status, reason, "failed")
    }
}
