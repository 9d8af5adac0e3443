//! Classifies raftkv's responses by their status and headers.

use std::io;

use serde_json::Value as Json;
use squall_system::{Op, Output, ReadPath};
use ureq::http::{Response, StatusCode};
use ureq::{Body, Error};

use super::{OpResult, RequestOutcome};

pub(super) fn read_output(op: &Op, mut response: Response<Body>) -> RequestOutcome<OpResult> {
    let done = result_builder(&response);
    let output = match (op.output_kind(), response.status()) {
        (squall_system::OutputKind::Value, StatusCode::OK) => match response
            .body_mut()
            .read_to_vec()
        {
            Ok(value) => return RequestOutcome::Succeeded(done(Output::Value(Some(value.into())))),
            Err(error) => return classify_transport_error(&error),
        },
        (squall_system::OutputKind::Value, StatusCode::NOT_FOUND) => Output::Value(None),
        (squall_system::OutputKind::Swapped, StatusCode::PRECONDITION_FAILED) => {
            Output::Swapped(false)
        }
        (squall_system::OutputKind::Swapped, status) if status.is_success() => {
            Output::Swapped(true)
        }
        (squall_system::OutputKind::Done, status) if status.is_success() => Output::Done,
        _ => return classify_error_response(response),
    };
    drained(response, done(output))
}

/// Reads the index and read path from the response headers, and returns a function that attaches
/// them to an output.
fn result_builder(response: &Response<Body>) -> impl Fn(Output) -> OpResult + use<> {
    let header = |name| response.headers().get(name)?.to_str().ok();
    let index = header("Raftkv-Index").and_then(|text| text.parse().ok()).unwrap_or(0);
    let path = header("Raftkv-Path").and_then(path_named);
    move |output| OpResult { output, index, path }
}

fn path_named(name: &str) -> Option<ReadPath> {
    use ReadPath::{FollowerReadIndex, Lease, Local, Log, ReadIndex, Session};
    let all = [Log, Session, ReadIndex, FollowerReadIndex, Lease, Local];
    all.into_iter().find(|path| path.name() == name)
}

/// Returns `value` after reading the rest of the body, so that the connection can be reused.
fn drained<T>(mut response: Response<Body>, value: T) -> RequestOutcome<T> {
    // The status has already determined the outcome, so errors don't matter here.
    let _ = response.body_mut().read_to_vec();
    RequestOutcome::Succeeded(value)
}

/// Classifies an error response. It counts as a definite failure only if the `Raftkv-Outcome`
/// header says so.
pub(super) fn classify_error_response<T>(mut response: Response<Body>) -> RequestOutcome<T> {
    let header = |name| response.headers().get(name)?.to_str().ok().map(str::to_owned);
    let outcome = header("Raftkv-Outcome");
    let leader = header("Raftkv-Leader").map(|url| url.trim_end_matches('/').to_owned());
    let why = match response.status() {
        StatusCode::GONE => "session-expired",
        StatusCode::CONFLICT if is_superseded(&mut response) => "superseded",
        StatusCode::CONFLICT => "invalid-change",
        StatusCode::PAYLOAD_TOO_LARGE => "too-large",
        StatusCode::NOT_IMPLEMENTED => "unsupported",
        status if status.is_client_error() => "bad-request",
        _ => "unavailable",
    };
    let _ = response.body_mut().read_to_vec();
    match outcome.as_deref() {
        Some("failed") => RequestOutcome::Refused { why, leader },
        _ => RequestOutcome::Unknown("not-known"),
    }
}

/// Tells a superseded session request from an invalid membership change, since both have status
/// 409.
fn is_superseded(response: &mut Response<Body>) -> bool {
    response.body_mut().read_to_string().is_ok_and(|text| text.contains("session"))
}

/// Classifies a transport error. The request definitely failed only if no connection was
/// established.
pub(super) fn classify_transport_error<T>(error: &Error) -> RequestOutcome<T> {
    let never_sent = match error {
        Error::Io(error) => error.kind() == io::ErrorKind::ConnectionRefused,
        Error::Timeout(ureq::Timeout::Connect) | Error::ConnectionFailed => true,
        _ => false,
    };
    match error {
        _ if never_sent => RequestOutcome::Refused { why: "unreachable", leader: None },
        Error::Timeout(_) => RequestOutcome::Unknown("timeout"),
        _ => RequestOutcome::Unknown("connection-lost"),
    }
}

pub(super) fn json(response: &mut Response<Body>) -> Option<Json> {
    serde_json::from_str(&response.body_mut().read_to_string().ok()?).ok()
}
