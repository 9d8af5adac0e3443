//! Incoming peer connections. No frame reaches the driver until the handshake has succeeded.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use squall_system::NodeId;

use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::handshake::{self, HandshakeError};
use super::{Connection, PeerTls, Stream};
use crate::shared::{DriverEvent, SharedState};
use crate::wire::{self, ConnectionError, FrameError, PeerFrame};

/// The maximum number of incoming peer connections, including unauthenticated ones.
const MAX_CONNECTIONS: usize = 256;
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(3);

/// Accepts peer connections until the future is dropped.
///
/// At the connection limit, the oldest connection that has not completed its handshake is closed,
/// so that silent connections cannot lock out real peers.
pub(crate) async fn listen(shared: Arc<SharedState>, tls: Option<PeerTls>, listener: TcpListener) {
    // Each task, and whether it has completed its handshake.
    let mut connections: Vec<(JoinHandle<()>, Arc<AtomicBool>)> = Vec::new();
    loop {
        let stream = match listener.accept().await {
            Ok((stream, _)) => stream,
            Err(error) => {
                // The process may be out of file descriptors. Wait for other connections to close.
                slog::warn!(shared.log, "failed to accept a peer connection: {error}");
                sleep(Duration::from_millis(100)).await;
                continue;
            }
        };

        connections.retain(|(task, _)| !task.is_finished());
        if connections.len() == MAX_CONNECTIONS {
            let oldest = connections.iter().position(|(_, done)| !done.load(Ordering::Relaxed));
            let Some(oldest) = oldest else { continue };
            connections.remove(oldest).0.abort();
        }

        let authenticated = Arc::new(AtomicBool::new(false));
        let shared = Arc::clone(&shared);
        let tls = tls.clone();
        let flag = Arc::clone(&authenticated);
        let task = tokio::spawn(async move { serve(&shared, tls, stream, &flag).await });
        connections.push((task, authenticated));
    }
}

async fn serve(
    shared: &SharedState,
    tls: Option<PeerTls>,
    stream: TcpStream,
    authenticated: &AtomicBool,
) {
    let from = stream.peer_addr();
    let address = from.map_or_else(|_| "an unknown address".to_owned(), |from| from.to_string());
    let handshake = timeout(HANDSHAKE_TIMEOUT, authenticate(shared, tls, stream)).await;
    let (peer, connection) = match handshake.unwrap_or(Err(HandshakeError::TimedOut)) {
        Ok(Some(accepted)) => accepted,
        Ok(None) => return,
        Err(error) => return shared.log_rejection(format_args!("a peer from {address}: {error}")),
    };

    authenticated.store(true, Ordering::Relaxed);
    if let Err(ConnectionError::Bad(why)) = receive(shared, peer, connection).await {
        slog::warn!(shared.log, "disconnected node {}: invalid frame ({why})", peer.0);
    }
}

async fn authenticate(
    shared: &SharedState,
    tls: Option<PeerTls>,
    stream: TcpStream,
) -> Result<Option<((NodeId, u64), Connection)>, HandshakeError> {
    stream.set_nodelay(true)?;
    let stream: Stream = match tls {
        Some(tls) => tls.accept(stream).await?,
        None => Box::pin(stream),
    };
    handshake::accept(shared, stream).await
}

/// Passes a peer's frames to the driver until the connection closes.
async fn receive(
    shared: &SharedState,
    (peer, disk): (NodeId, u64),
    (mut reader, mut writer): Connection,
) -> Result<(), ConnectionError> {
    let mut out = Vec::new();
    let mut book = shared.watch_address_book();
    loop {
        let (kind, content) = tokio::select! {
            frame = reader.next() => frame?,
            // Drop the connection. When the peer reconnects, the handshake tells it why it is
            // rejected.
            _ = book.wait_for(|_| shared.address_book(|book| book.rejects(peer, disk))) => return Ok(()),
        };

        let Some(frame) = PeerFrame::decode(kind, &content) else {
            return Err(ConnectionError::Bad(FrameError::Malformed));
        };

        match frame {
            PeerFrame::Message { message, report } => {
                if message.from != peer || message.to != shared.settings.id {
                    return Err(ConnectionError::Bad(FrameError::Forged));
                }
                let taken = shared.post_message(peer, message);
                if taken && let Some(token) = report {
                    PeerFrame::Ack { token }.encode(&mut out);
                }
            }
            PeerFrame::Admin { id, admin } => {
                shared.post(DriverEvent::ForwardedAdmin { from: peer, id, admin });
            }
            PeerFrame::AdminReply { id, outcome } => {
                shared.post(DriverEvent::AdminReply { id, reply: outcome.into() });
            }
            PeerFrame::Ping => {
                PeerFrame::Pong.encode(&mut out);
            }
            PeerFrame::Pong | PeerFrame::Ack { .. } => {
                return Err(ConnectionError::Bad(FrameError::Malformed));
            }
        }

        if !out.is_empty() {
            wire::write(&mut writer, &out).await?;
            out.clear();
        }
    }
}
