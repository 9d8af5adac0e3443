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

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use http_body_util::{Either, Full};
use hyper::body::{Body, Frame};
use hyper::header::{ALLOW, CONTENT_TYPE, HeaderName, HeaderValue, RETRY_AFTER, WWW_AUTHENTICATE};
use hyper::{Response, StatusCode};
use squall_system::{Output, Refusal, Reply};

use crate::http::route::HttpError;
use crate::shared::{SharedState, StoreScan};
use crate::url::percent_encode_bytes;

/// The approximate size of each chunk of a listing.
const CHUNK_BYTES: usize = 128 << 10;

pub(super) type HttpResponse = Response<Either<Full<Bytes>, KeyListing>>;

const OUTCOME: HeaderName = HeaderName::from_static("raftkv-outcome");

const INDEX: HeaderName = HeaderName::from_static("raftkv-index");

const PATH: HeaderName = HeaderName::from_static("raftkv-path");

const LEADER: HeaderName = HeaderName::from_static("raftkv-leader");

/// Creates a response with a body of the given content type.
pub(super) fn body(status: StatusCode, kind: &'static str, body: impl Into<Bytes>) -> HttpResponse {
    let mut out = Response::new(Either::Left(Full::new(body.into())));
    *out.status_mut() = status;
    out.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    out
}

/// Creates a response without a body.
pub(super) fn empty(status: StatusCode) -> HttpResponse {
    let mut out = Response::new(Either::Left(Full::default()));
    *out.status_mut() = status;
    out
}

/// Creates a response that streams a key listing.
pub(super) fn key_listing(lines: KeyListing) -> HttpResponse {
    let mut out = Response::new(Either::Right(lines));
    let kind = HeaderValue::from_static("text/plain; charset=utf-8");
    out.headers_mut().insert(CONTENT_TYPE, kind);
    out
}

/// Creates the response for a request that has failed, or whose outcome is unknown.
pub(super) fn error(shared: &SharedState, error: &HttpError) -> HttpResponse {
    let mut out = body(error.status, "text/plain; charset=utf-8", format!("{}\n", error.reason));
    let outcome = if error.is_outcome_unknown { "unknown" } else { "failed" };
    out.headers_mut().insert(OUTCOME, HeaderValue::from_static(outcome));

    if error.status == StatusCode::SERVICE_UNAVAILABLE {
        return with_retry_hint(shared, out);
    }
    if error.status == StatusCode::UNAUTHORIZED {
        out.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
    }
    if !error.allowed.is_empty() {
        let allowed = HeaderValue::from_str(&error.allowed).expect("HTTP method names are ASCII");
        out.headers_mut().insert(ALLOW, allowed);
    }
    out
}

/// Adds the `Retry-After` header and a leader hint.
fn with_retry_hint(shared: &SharedState, mut out: HttpResponse) -> HttpResponse {
    out.headers_mut().insert(RETRY_AFTER, HeaderValue::from_static("1"));

    let leader = shared.raft_status().leader;
    let url = shared.address_book(|book| book.client_url(leader).map(str::to_owned));
    if let Some(url) = url.and_then(|url| HeaderValue::from_str(&url).ok()) {
        out.headers_mut().insert(LEADER, url);
    }
    out
}

/// Converts the node's reply into a response.
pub(super) fn reply(reply: Reply) -> Result<HttpResponse, HttpError> {
    let (response, index, path) = match reply {
        Reply::Ok { response, index, path } => (response, index, path),
        Reply::Failed(refusal) => return Err(refused(refusal)),
        Reply::Unknown(reason) => return Err(HttpError::unknown_outcome(reason)),
    };

    let mut out = match response {
        squall_system::Response::Output(Output::Value(Some(value))) => {
            body(StatusCode::OK, "application/octet-stream", value)
        }
        squall_system::Response::Output(Output::Value(None)) => {
            body(StatusCode::NOT_FOUND, "text/plain; charset=utf-8", "no such key\n")
        }
        squall_system::Response::Output(Output::Swapped(false)) => {
            let reason = "the key does not have the expected value\n";
            body(StatusCode::PRECONDITION_FAILED, "text/plain; charset=utf-8", reason)
        }
        squall_system::Response::Session(session) => {
            let json = format!("{{\"session\":{session}}}\n");
            body(StatusCode::CREATED, "application/json", json)
        }
        squall_system::Response::Output(Output::Done | Output::Swapped(true))
        | squall_system::Response::Changed => empty(StatusCode::NO_CONTENT),
    };

    out.headers_mut().insert(INDEX, HeaderValue::from(index));
    out.headers_mut().insert(PATH, HeaderValue::from_static(path.name()));
    Ok(out)
}

/// Converts the node's refusal into an error.
pub(super) fn refused(refusal: Refusal) -> HttpError {
    let retry = HttpError::unavailable;
    let reject = HttpError::new;
    match refusal {
        Refusal::NotLeader { .. } => retry("this node is not the leader"),
        Refusal::Dropped => retry("the proposal was dropped"),
        Refusal::Overloaded => retry("too many uncommitted proposals"),
        Refusal::ReadTimeout => retry("the read timed out before a quorum confirmed it"),
        Refusal::TransferFailed => retry("the leadership transfer failed"),
        Refusal::Stopping => retry("the node is stopping or is not a member"),
        Refusal::ChangePending => retry("another membership change is in progress"),
        Refusal::SessionExpired => {
            reject(StatusCode::GONE, "the session expired or was never opened")
        }
        Refusal::Superseded => {
            reject(StatusCode::CONFLICT, "the session has already executed a newer request")
        }
        Refusal::InvalidChange => {
            reject(StatusCode::CONFLICT, "the change is not valid for the current membership")
        }
        Refusal::Unsupported => {
            reject(StatusCode::NOT_IMPLEMENTED, "this service does not support the operation")
        }
        Refusal::TooLarge => reject(StatusCode::PAYLOAD_TOO_LARGE, "the key or value is too large"),
        other => retry(other.name()),
    }
}

/// The response body of `GET /v1/kv`: a consistent listing of all keys with a prefix.
///
/// ```text
/// a%20key its%20value
/// another value
/// # 2 keys at entry 17
/// ```
///
/// All bytes except letters, digits and `-._~` are percent-encoded. The trailer shows that the
/// listing is complete. Lines are generated on demand from a copy-on-write snapshot of the store.
pub(super) struct KeyListing {
    copy: StoreScan,
    prefix: Bytes,
    count: u64,
    finished: bool,
}

impl KeyListing {
    pub(super) fn new(copy: StoreScan, prefix: Bytes) -> Self {
        KeyListing { copy, prefix, count: 0, finished: false }
    }

    fn part(&mut self) -> String {
        let mut part = String::with_capacity(CHUNK_BYTES);
        while part.len() < CHUNK_BYTES {
            // The keys are in order and start at the prefix, so the first one without it ends the
            // listing.
            let next = self.copy.pairs.next().filter(|(key, _)| key.starts_with(&self.prefix));
            let Some((key, value)) = next else {
                self.finished = true;
                let count = self.count;
                let index = self.copy.index;
                part.push_str(&format!("# {count} keys at entry {index}\n"));
                break;
            };
            // Keys that start with a zero byte are internal.
            if key.first() != Some(&0) {
                self.count += 1;
                part.push_str(&format!(
                    "{} {}\n",
                    percent_encode_bytes(&key),
                    percent_encode_bytes(&value)
                ));
            }
        }
        part
    }
}

impl Body for KeyListing {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        if self.finished {
            return Poll::Ready(None);
        }
        Poll::Ready(Some(Ok(Frame::data(self.part().into()))))
    }
}
