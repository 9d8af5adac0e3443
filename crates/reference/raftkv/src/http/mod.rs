//! The client API: an HTTP/1.1 server with limits on connections, request size and time.
//!
//! [`route`] parses a request, [`handler`] executes it, and [`response`] maps the outcome to a
//! status code and headers.
//!
//! The server uses `hyper` without a web framework, because keys are arbitrary bytes rather than
//! text and there are few enough routes for one pure function.

mod body;
mod browser;
mod handler;
mod response;
mod route;

use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use http_body_util::BodyExt;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::AsyncWrite;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tokio_io_timeout::TimeoutWriter;
use tokio_rustls::TlsAcceptor;

use crate::peers::Stream;
use crate::shared::{SharedState, lock};

/// Timeout for receiving a request's headers, which is also the idle timeout.
const HEAD_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for the TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a response may stall because the client is not reading.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum size of a request's target and headers.
const MAX_HEAD_BYTES: usize = 64 << 10;
const MAX_HEADERS: usize = 64;
/// The number of extra connections that are accepted beyond the connection limit. They may only
/// query `/health`.
const MAX_OVERFLOW: usize = 32;
/// The timeout for receiving request headers on connections beyond the connection limit, used
/// instead of [`HEAD_TIMEOUT`].
const OVERFLOW_TIMEOUT: Duration = Duration::from_secs(2);
/// How long in-flight requests may take to finish during shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a connection must have been idle before a new client may take its slot. Without this
/// delay, a burst of clients would evict each other before their requests were read.
const EVICTION_DELAY: Duration = Duration::from_millis(250);

/// The state that a connection's task shares with the listener.
struct ConnectionState {
    /// When the connection was accepted or finished its last response, or `None` during a request.
    idle_since: Mutex<Option<Instant>>,
    /// A signal that tells the connection to close after its current response.
    close: Notify,
}

/// Marks a connection as busy until the guard is dropped.
struct BusyGuard(Arc<ConnectionState>);

impl BusyGuard {
    fn new(state: &Arc<ConnectionState>) -> Self {
        *lock(&state.idle_since) = None;
        BusyGuard(Arc::clone(state))
    }
}

impl Drop for BusyGuard {
    fn drop(&mut self) {
        *lock(&self.0.idle_since) = Some(Instant::now());
    }
}

struct Connection {
    task: JoinHandle<()>,
    state: Arc<ConnectionState>,
}

/// Serves clients until `stop` becomes true, then waits briefly for in-flight requests.
///
/// At the connection limit, a new client replaces the connection that has been idle longest. If
/// none is idle, the client gets one of a few overflow slots, which only serve `/health`.
/// Evicted connections also occupy overflow slots while they close, which keeps the
/// total number of sockets bounded.
pub(crate) async fn serve(
    shared: Arc<SharedState>,
    listener: TcpListener,
    mut stop: watch::Receiver<bool>,
) {
    let limit = shared.settings.connections_max;
    let mut regular = Vec::<Connection>::new();
    let mut overflow = Vec::<Connection>::new();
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

        regular.retain(|connection| !connection.task.is_finished());
        overflow.retain(|connection| !connection.task.is_finished());
        if regular.len() == limit
            && let Some(evicted) = evict_idle(&mut regular)
        {
            overflow.push(evicted);
        }

        let is_overflow = regular.len() == limit;
        let idle_since = Mutex::new(Some(Instant::now()));
        let state = Arc::new(ConnectionState { idle_since, close: Notify::new() });
        let task =
            serve_connection(Arc::clone(&shared), stream, from, Arc::clone(&state), is_overflow);
        let slots = if is_overflow { &mut overflow } else { &mut regular };
        slots.push(Connection { task: tokio::spawn(task), state });
        if overflow.len() > MAX_OVERFLOW {
            // Close the oldest one, so that idle connections cannot use up the overflow slots too.
            overflow.remove(0).task.abort();
        }
    }

    drop(listener);
    for connection in &regular {
        connection.state.close.notify_one();
    }
    let drain = async {
        for connection in regular {
            let _ = connection.task.await;
        }
    };
    let _ = timeout(SHUTDOWN_TIMEOUT, drain).await;
}

/// Removes the connection that has been idle longest, and asks it to close. Returns `None` if no
/// connection has been idle long enough.
fn evict_idle(connections: &mut Vec<Connection>) -> Option<Connection> {
    let idle = connections.iter().enumerate();
    let idle = idle
        .filter_map(|(index, connection)| Some(((*lock(&connection.state.idle_since))?, index)));

    let (since, index) = idle.min()?;
    if since.elapsed() < EVICTION_DELAY {
        return None;
    }

    let evicted = connections.swap_remove(index);
    evicted.state.close.notify_one();
    Some(evicted)
}

/// Performs the TLS handshake, if TLS is enabled. Returns `None` if the connection is unusable.
async fn open_stream(shared: &SharedState, stream: TcpStream, from: SocketAddr) -> Option<Stream> {
    stream.set_nodelay(true).ok()?;
    let Some(tls) = shared.settings.access.tls.clone() else { return Some(Box::pin(stream)) };

    match timeout(HANDSHAKE_TIMEOUT, TlsAcceptor::from(tls).accept(stream)).await {
        Ok(Ok(stream)) => return Some(Box::pin(stream)),
        Ok(Err(error)) => log_denial(shared, from, &error.to_string()),
        Err(_) => log_denial(shared, from, "TLS handshake timed out"),
    }
    None
}

/// Logs a rejected client. `reason` may quote request headers, so it is truncated.
fn log_denial(shared: &SharedState, from: SocketAddr, reason: &str) {
    shared.log_rejection(format_args!("a client from {from}: {reason:.200}"));
}

/// Serves requests on a connection. A connection that was accepted beyond the connection limit is
/// closed after one request.
async fn serve_connection(
    shared: Arc<SharedState>,
    stream: TcpStream,
    from: SocketAddr,
    state: Arc<ConnectionState>,
    is_overflow: bool,
) {
    let Some(stream) = open_stream(&shared, stream, from).await else { return };

    let service = service_fn(|request| {
        let shared = Arc::clone(&shared);
        let busy = BusyGuard::new(&state);
        async move {
            let response = handler::handle(&shared, request, from, is_overflow).await;
            // The body owns the guard, so that a listing counts as busy while it is streamed.
            let keep_busy = move |error: Box<dyn std::error::Error + Send + Sync>| {
                let _busy = &busy;
                std::io::Error::other(error)
            };
            Ok::<_, Infallible>(response.map(|body| body.map_err(keep_busy).boxed_unsync()))
        }
    });

    let stream = TokioIo::new(with_timeout(stream, WRITE_TIMEOUT));
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .keep_alive(!is_overflow)
        .header_read_timeout(if is_overflow { OVERFLOW_TIMEOUT } else { HEAD_TIMEOUT })
        .max_buf_size(MAX_HEAD_BYTES)
        .max_headers(MAX_HEADERS)
        .serve_connection(stream, service);
    tokio::pin!(connection);

    // Connection errors affect only this client, so they are ignored.
    tokio::select! {
        _ = connection.as_mut() => return,
        () = state.close.notified() => connection.as_mut().graceful_shutdown(),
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
