//! The client API: an HTTP/1.1 server with limits on connections, request size and time.
//!
//! [`route`] parses a request, [`handler`] executes it, and [`response`] maps the outcome to a
//! status code and headers.
//!
//! The server uses `hyper` without a web framework, because keys are arbitrary bytes rather than
//! text and there are few enough routes for one pure function.

mod browser;
mod handle;
mod list;
mod metrics;
mod quorum;
mod response;
mod route;
mod status;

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

/// Timeout for receiving a request's headers, which is also the idle timeout.
const HEAD_TIME: Duration = Duration::from_secs(30);
/// Timeout for the TLS handshake.
const HANDSHAKE_TIME: Duration = Duration::from_secs(5);
/// How long a response may stall because the client is not reading.
const WRITE_TIME: Duration = Duration::from_secs(10);
/// The maximum size of a request's target and headers.
const HEAD_BYTES_MAX: usize = 64 << 10;
const HEADERS_MAX: usize = 64;
/// The number of connections beyond the limit that may still query `/health` and `/metrics`.
const RESERVE: usize = 32;
/// Replaces [`HEAD_TIMEOUT`] for connections beyond the limit.
const RESERVE_TIME: Duration = Duration::from_secs(2);
/// How long in-flight requests may take to finish during shutdown.
const SHUTDOWN_TIME: Duration = Duration::from_secs(2);

/// Serves clients until `stop` becomes true, then waits briefly for in-flight requests.
pub(crate) async fn serve(
    shared: Arc<Shared>,
    listener: TcpListener,
    mut stop: watch::Receiver<bool>,
) {
    let connections_max = u32::try_from(shared.settings.connections_max).unwrap_or(u32::MAX);
    let room = Arc::new(Semaphore::new(connections_max as usize));
    let mut reserve: Vec<JoinHandle<()>> = Vec::new();
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            _ = stop.wait_for(|stop| *stop) => break,
        };
        let (stream, from) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                slog::warn!(shared.log, "cannot accept a client's connection: {error}");
                sleep(Duration::from_millis(100)).await;
                continue;
            }
        };
        let (shared, stop) = (Arc::clone(&shared), stop.clone());
        let permit = Arc::clone(&room).try_acquire_owned();
        let is_full = permit.is_err();
        reserve.retain(|connection| !connection.is_finished());
        if is_full && reserve.len() == RESERVE {
            // Close the oldest one, so that idle connections cannot use up the overflow slots too.
            reserve.remove(0).abort();
            shared.metrics.clients_refused.add(1);
        }
        let connection = tokio::spawn(async move {
            open_connection(shared, stream, from, stop, is_full).await;
            drop(permit);
        });
        reserve.extend(is_full.then_some(connection));
    }
    drop(listener);
    let _ = timeout(SHUTDOWN_TIME, room.acquire_many(connections_max)).await;
}

/// Performs the TLS handshake, if TLS is enabled, and serves the connection.
async fn open_connection(
    shared: Arc<Shared>,
    stream: TcpStream,
    from: SocketAddr,
    stop: watch::Receiver<bool>,
    is_full: bool,
) {
    if stream.set_nodelay(true).is_err() {
        return;
    }
    let stream: Stream = match shared.settings.access.tls.clone() {
        None => Box::pin(stream),
        Some(tls) => match timeout(HANDSHAKE_TIME, TlsAcceptor::from(tls).accept(stream)).await {
            Ok(Ok(stream)) => Box::pin(stream),
            Ok(Err(error)) => return note_denial(&shared, from, &error.to_string()),
            Err(_) => return note_denial(&shared, from, "no handshake in time"),
        },
    };
    serve_connection(shared, stream, from, stop, is_full).await;
}

/// Counts and logs a rejected client. `reason` may quote request headers, so it is truncated.
fn note_denial(shared: &Shared, from: SocketAddr, reason: &str) {
    shared.metrics.clients_denied.add(1);
    shared.log_stranger(format_args!("a client from {from}: {reason:.200}"));
}

/// Serves requests on a connection. An overflow connection is closed after one request.
async fn serve_connection(
    shared: Arc<Shared>,
    stream: Stream,
    from: SocketAddr,
    mut stop: watch::Receiver<bool>,
    is_full: bool,
) {
    let service = service_fn(move |request| {
        let shared = Arc::clone(&shared);
        async move { Ok::<_, Infallible>(handle::handle(&shared, request, from, is_full).await) }
    });
    let stream = TokioIo::new(with_timeout(stream, WRITE_TIME));
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .keep_alive(!is_full)
        .header_read_timeout(if is_full { RESERVE_TIME } else { HEAD_TIME })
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
    fn a_client_that_reads_nothing_is_cut_off() {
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
