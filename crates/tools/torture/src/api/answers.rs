//! Classifies raftkv's responses by their status and headers.

use std::io;

use serde_json::Value as Json;
use squall_system::{Op, Output, ReadPath};
use ureq::http::{Response, StatusCode};
use ureq::{Body, Error};

use super::{Answer, Done};

pub(super) fn read_output(op: &Op, mut response: Response<Body>) -> Answer<Done> {
    let done = done(&response);
    let output = match (op.answer(), response.status()) {
        (squall_system::Answer::Value, StatusCode::OK) => match response.body_mut().read_to_vec() {
            Ok(value) => return Answer::Done(done(Output::Value(Some(value.into())))),
            Err(error) => return unanswered(&error),
        },
        (squall_system::Answer::Value, StatusCode::NOT_FOUND) => Output::Value(None),
        (squall_system::Answer::Swapped, StatusCode::PRECONDITION_FAILED) => Output::Swapped(false),
        (squall_system::Answer::Swapped, status) if status.is_success() => Output::Swapped(true),
        (squall_system::Answer::Done, status) if status.is_success() => Output::Done,
        _ => return refused(response),
    };
    drained(response, done(output))
}

/// Reads the index and read path from the response headers, and returns a function that attaches
/// them to an output.
fn done(response: &Response<Body>) -> impl Fn(Output) -> Done + use<> {
    let header = |name| response.headers().get(name)?.to_str().ok();
    let index = header("Raftkv-Index").and_then(|text| text.parse().ok()).unwrap_or(0);
    let path = header("Raftkv-Path").and_then(path_named);
    move |output| Done { output, index, path }
}

fn path_named(name: &str) -> Option<ReadPath> {
    use ReadPath::{FollowerReadIndex, Lease, Local, Log, ReadIndex, Session};
    let all = [Log, Session, ReadIndex, FollowerReadIndex, Lease, Local];
    all.into_iter().find(|path| path.name() == name)
}

/// Returns `value` after reading the rest of the body, so that the connection can be reused.
fn drained<T>(mut response: Response<Body>, value: T) -> Answer<T> {
    // The status has already determined the outcome, so errors don't matter here.
    let _ = response.body_mut().read_to_vec();
    Answer::Done(value)
}

/// Classifies an error response. It counts as a definite failure only if the `Raftkv-Outcome`
/// header says so.
pub(super) fn refused<T>(mut response: Response<Body>) -> Answer<T> {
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
        Some("failed") => Answer::Refused { why, leader },
        _ => Answer::Lost("not-known"),
    }
}

/// Tells a superseded session request from an invalid membership change, since both have status
/// 409.
fn is_superseded(response: &mut Response<Body>) -> bool {
    response.body_mut().read_to_string().is_ok_and(|text| text.contains("session"))
}

/// Classifies a transport error. The request definitely failed only if no connection was
/// established.
pub(super) fn unanswered<T>(error: &Error) -> Answer<T> {
    let never_sent = match error {
        Error::Io(error) => error.kind() == io::ErrorKind::ConnectionRefused,
        Error::Timeout(ureq::Timeout::Connect) | Error::ConnectionFailed => true,
        _ => false,
    };
    match error {
        _ if never_sent => Answer::Refused { why: "unreachable", leader: None },
        Error::Timeout(_) => Answer::Lost("timeout"),
        _ => Answer::Lost("connection-lost"),
    }
}

pub(super) fn json(response: &mut Response<Body>) -> Option<Json> {
    serde_json::from_str(&response.body_mut().read_to_string().ok()?).ok()
}
