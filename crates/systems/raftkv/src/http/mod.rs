//! The client interface: HTTP/1.1 over connections that are bounded in number, size and time.
//!
//! * [`route`]: the meaning of a request. [`handle`]: its execution. [`response`]: its outcome, as
//!   a status.
//! * [`browser`]: no web page may use the store. [`quorum`]: no change of members stops the cluster.
//! * [`list`]: many keys at once. [`status`], [`metrics`]: the state of the node.
//!
//! `hyper` serves the connections without a framework on top: keys are bytes, not text, the paths
//! are few, and one pure function decides about them.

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

/// For the head of a request to arrive; also how long a connection may be idle.
const HEAD_TIME: Duration = Duration::from_secs(30);
/// For the handshake of TLS.
const HANDSHAKE_TIME: Duration = Duration::from_secs(5);
/// For a client to read a part of a response.
const WRITE_TIME: Duration = Duration::from_secs(10);
/// Bytes of a request's head, at most.
const HEAD_BYTES_MAX: usize = 64 << 10;
/// Headers of a request, at most.
const HEADERS_MAX: usize = 64;
/// Connections beyond the limit that may ask how the node is, and nothing else.
const RESERVE: usize = 32;
/// For connections of the reserve, instead of [`HEAD_TIME`].
const RESERVE_TIME: Duration = Duration::from_secs(2);
/// For connections to end when the process is asked to.
const SHUTDOWN_TIME: Duration = Duration::from_secs(2);

/// Serves clients until `stop` is true, and completes the requests under way.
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
            // The oldest one gives way, or idle connections would fill the reserve too.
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

/// Serves one connection, after the handshake of TLS if there is one.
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

/// Counts and logs a client that is not let in. The reason may quote its headers, so it is cut.
fn note_denial(shared: &Shared, from: SocketAddr, reason: &str) {
    shared.metrics.clients_denied.add(1);
    shared.log_stranger(format_args!("a client from {from}: {reason:.200}"));
}

/// Serves requests. If all other connections are taken (`is_full`), one question about the node.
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
    // Errors on a client's connection concern the client alone.
    tokio::select! {
        _ = connection.as_mut() => return,
        _ = stop.wait_for(|stop| *stop) => connection.as_mut().graceful_shutdown(),
    }
    let _ = connection.await;
}

/// A stream whose writes fail if the other end reads nothing for `limit`.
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
