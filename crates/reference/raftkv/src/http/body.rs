//! Receives request bodies, within limits on their size, their time and their total memory.
//!
//! A body takes its memory from the shared [`BodyBudget`] as its bytes arrive, so a client can't
//! reserve memory by announcing a length. If the budget still runs out, the uploads that have
//! stalled are aborted to make room for the others.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;
use hyper::StatusCode;
use hyper::body::{Body, Incoming};
use tokio::sync::SemaphorePermit;
use tokio::time::{Instant, sleep, timeout};

use super::route::HttpError;
use crate::shared::BodyBudget;

/// The maximum size of a request body, which equals the node's limit for values.
const MAX_BODY_BYTES: usize = 1 << 20;

/// Timeout for receiving a request body.
const BODY_TIMEOUT: Duration = Duration::from_secs(10);

/// How long an upload must have been silent before it has to give way to another.
const STALL_TIMEOUT: Duration = Duration::from_millis(250);

/// How long an upload waits for memory. This leaves the others enough time to count as stalled.
const BUDGET_TIMEOUT: Duration = Duration::from_secs(1);

/// A complete request body.
pub(super) struct ReceivedBody<'a> {
    pub(super) bytes: Bytes,
    /// The body's share of the budget, which the caller holds until it has responded.
    pub(super) permit: SemaphorePermit<'a>,
}

impl BodyBudget {
    /// Reads a request body.
    ///
    /// # Errors
    ///
    /// Returns 413 if the body is too large, 408 if it arrives too slowly, 503 if there is no memory
    /// for it, and 400 if it is malformed.
    pub(super) async fn receive(&self, body: Incoming) -> Result<ReceivedBody<'_>, HttpError> {
        if body.size_hint().lower() > MAX_BODY_BYTES as u64 {
            return Err(too_large());
        }
        timeout(BODY_TIMEOUT, self.collect(body)).await.unwrap_or_else(|_| Err(timed_out()))
    }

    async fn collect(&self, mut body: Incoming) -> Result<ReceivedBody<'_>, HttpError> {
        let mut bytes = BytesMut::new();
        let mut permit = self.reserve(0).await?;
        loop {
            let frame = tokio::select! {
                biased;
                frame = body.frame() => frame,
                () = self.must_give_way(), if !bytes.is_empty() => return Err(timed_out()),
            };
            let frame = match frame {
                None => return Ok(ReceivedBody { bytes: bytes.freeze(), permit }),
                Some(Ok(frame)) => frame,
                Some(Err(_)) => {
                    return Err(HttpError::bad_request("failed to read the request body"));
                }
            };

            let Some(data) = frame.data_ref() else { continue };
            if bytes.len() + data.len() > MAX_BODY_BYTES {
                return Err(too_large());
            }
            permit.merge(self.reserve(data.len() as u32).await?);
            bytes.extend_from_slice(data);
        }
    }

    /// Completes once the caller has stalled, and another upload needs its memory.
    async fn must_give_way(&self) {
        sleep(STALL_TIMEOUT).await;
        self.shortage.notified().await;
    }

    async fn reserve(&self, bytes: u32) -> Result<SemaphorePermit<'_>, HttpError> {
        let deadline = Instant::now() + BUDGET_TIMEOUT;
        loop {
            if let Ok(permit) = self.bytes.try_acquire_many(bytes) {
                return Ok(permit);
            }
            if Instant::now() >= deadline {
                let reason = "the server is busy: too much request data is in flight";
                return Err(HttpError::unavailable(reason));
            }

            self.shortage.notify_waiters();
            sleep(Duration::from_millis(10)).await;
        }
    }
}

fn too_large() -> HttpError {
    let reason = format!("the request body exceeds {MAX_BODY_BYTES} bytes");
    HttpError::new(StatusCode::PAYLOAD_TOO_LARGE, reason)
}

fn timed_out() -> HttpError {
    HttpError::new(StatusCode::REQUEST_TIMEOUT, "timed out reading the request body")
}
