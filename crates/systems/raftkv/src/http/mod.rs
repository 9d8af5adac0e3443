//! The client API: an HTTP/1.1 server with limits on connections, request size and time.
//!
//! [`route`] parses a request, [`handler`] executes it, and [`response`] maps the outcome to a
//! status code and headers.
//!
//! The server uses `hyper` without a web framework, because keys are arbitrary bytes rather than
//! text and there are few enough routes for one pure function.

mod browser;
mod handler;
mod metrics;
mod response;
mod route;

use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::AsyncWrite;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tokio_io_timeout::TimeoutWriter;
use tokio_rustls::TlsAcceptor;

use crate::peers::Stream;
use crate::shared::Shared;
pub(crate) use route::KEY_BYTES_MAX;

/// Timeout for receiving a request's headers, which is also the idle timeout.
const HEAD_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for the TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a response may stall because the client is not reading.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum size of a request's target and headers.
const HEAD_BYTES_MAX: usize = 64 << 10;
const HEADERS_MAX: usize = 64;
/// The number of connections beyond the limit that may still query `/health` and `/metrics`.
const OVERFLOW_MAX: usize = 32;
/// Replaces [`HEAD_TIMEOUT`] for connections beyond the limit.
const OVERFLOW_TIMEOUT: Duration = Duration::from_secs(2);
/// How long in-flight requests may take to finish during shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);

/// Serves clients until `stop` becomes true, then waits briefly for in-flight requests.
pub(crate) async fn serve(
    shared: Arc<Shared>,
    listener: TcpListener,
    mut stop: watch::Receiver<bool>,
) {
    let connections_max = u32::try_from(shared.settings.connections_max).unwrap_or(u32::MAX);
    let capacity = Arc::new(Semaphore::new(connections_max as usize));
    let mut reserve: Vec<JoinHandle<()>> = Vec::new();
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            _ = stop.wait_for(|stop| *stop) => break,
        };
        let (stream, from) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                slog::warn!(shared.log, "failed to accept a client connection: {error}");
                sleep(Duration::from_millis(100)).await;
                continue;
            }
        };
        let (shared, stop) = (Arc::clone(&shared), stop.clone());
        let permit = Arc::clone(&capacity).try_acquire_owned();
        let is_overflow = permit.is_err();
        reserve.retain(|connection| !connection.is_finished());
        if is_overflow && reserve.len() == OVERFLOW_MAX {
            // Close the oldest one, so that idle connections cannot use up the overflow slots too.
            reserve.remove(0).abort();
            shared.metrics.clients_refused.add(1);
        }
        let connection = tokio::spawn(async move {
            open_connection(shared, stream, from, stop, is_overflow).await;
            drop(permit);
        });
        reserve.extend(is_overflow.then_some(connection));
    }
    drop(listener);
    let _ = timeout(SHUTDOWN_TIMEOUT, capacity.acquire_many(connections_max)).await;
}

/// Performs the TLS handshake, if TLS is enabled, and serves the connection.
async fn open_connection(
    shared: Arc<Shared>,
    stream: TcpStream,
    from: SocketAddr,
    stop: watch::Receiver<bool>,
    is_overflow: bool,
) {
    if stream.set_nodelay(true).is_err() {
        return;
    }
    let stream: Stream = match shared.settings.access.tls.clone() {
        None => Box::pin(stream),
        Some(tls) => {
            match timeout(HANDSHAKE_TIMEOUT, TlsAcceptor::from(tls).accept(stream)).await {
                Ok(Ok(stream)) => Box::pin(stream),
                Ok(Err(error)) => return record_denial(&shared, from, &error.to_string()),
                Err(_) => return record_denial(&shared, from, "TLS handshake timed out"),
            }
        }
    };
    serve_connection(shared, stream, from, stop, is_overflow).await;
}

/// Counts and logs a rejected client. `reason` may quote request headers, so it is truncated.
fn record_denial(shared: &Shared, from: SocketAddr, reason: &str) {
    shared.metrics.clients_denied.add(1);
    shared.log_rejection(format_args!("a client from {from}: {reason:.200}"));
}

/// Serves requests on a connection. An overflow connection is closed after one request.
async fn serve_connection(
    shared: Arc<Shared>,
    stream: Stream,
    from: SocketAddr,
    mut stop: watch::Receiver<bool>,
    is_overflow: bool,
) {
    let service = service_fn(move |request| {
        let shared = Arc::clone(&shared);
        async move { Ok::<_, Infallible>(handler::handle(&shared, request, from, is_overflow).await) }
    });
    let stream = TokioIo::new(with_timeout(stream, WRITE_TIMEOUT));
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .keep_alive(!is_overflow)
        .header_read_timeout(if is_overflow { OVERFLOW_TIMEOUT } else { HEAD_TIMEOUT })
        .max_buf_size(HEAD_BYTES_MAX)
        .max_headers(HEADERS_MAX)
        .serve_connection(stream, service);
    tokio::pin!(connection);
    // Connection errors affect only this client, so they are ignored.
    tokio::select! {
        _ = connection.as_mut() => return,
        _ = stop.wait_for(|stop| *stop) => connection.as_mut().graceful_shutdown(),
    }
    let _ = connection.await;
}

/// Wraps `stream` so that a write fails if it makes no progress for `limit`.
fn with_timeout<S: AsyncWrite>(stream: S, limit: Duration) -> Pin<Box<TimeoutWriter<S>>> {
    let mut stream = TimeoutWriter::new(stream);
    stream.set_timeout(Some(limit));
    Box::pin(stream)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::ErrorKind;
    use tokio::io::AsyncWriteExt;

    #[test]
    fn stalled_write_times_out() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        runtime.block_on(async {
            let (near, far) = tokio::io::duplex(8);
            let mut stream = with_timeout(near, Duration::from_millis(20));
            let error = stream.write_all(&[0; 9]).await.unwrap_err();
            assert_eq!(error.kind(), ErrorKind::TimedOut);
            drop(far);
        });
    }
}
