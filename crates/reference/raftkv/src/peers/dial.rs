//! Outgoing peer connections.
//!
//! There is one task for each node in the address book that has not been removed. It connects,
//! sends queued frames, and reconnects with exponential backoff. Each attempt tries all of the
//! node's known addresses.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use squall_system::{NodeId, NodeSet};

use tokio::net::TcpStream;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::{Instant, interval, timeout};

use super::handshake::{self, Answer, HandshakeError};
use super::{Connection, PeerTls, Stream};
use crate::shared::{DriverEvent, Outbox, QUEUE_BYTES, QueuedFrame, SharedState};
use crate::url::Url;
use crate::wire::{self, ConnectionError, FrameError, PeerFrame};

/// Timeout for connecting and completing the handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(3);

const PING_INTERVAL: Duration = Duration::from_secs(1);

/// The initial and maximum delay between connection attempts.
const BACKOFF_RANGE: [Duration; 2] = [Duration::from_millis(20), Duration::from_secs(1)];

/// Frames are coalesced into writes of about this size.
const BATCH_BYTES: usize = 256 << 10;

/// The capacity of each peer's send queue, in frames.
const QUEUE_FRAMES: usize = 4_096;

/// The outgoing link to one peer. It runs until its send queue is closed.
pub(super) struct PeerLink {
    pub(super) shared: Arc<SharedState>,
    pub(super) tls: Option<PeerTls>,
    pub(super) peer: NodeId,
    pub(super) up: Arc<AtomicBool>,
}

/// Keeps the link connected until the queue's sender is dropped.
pub(super) async fn run(link: PeerLink, mut frames: mpsc::Receiver<QueuedFrame>) {
    let log = link.shared.log.clone();
    let mut backoff = BACKOFF_RANGE[0];
    let mut last_logged = String::new();

    // The node assumes that a peer is connected until told otherwise, and would retain log entries
    // for it.
    link.set_up(false);
    let mut book = link.shared.watch_address_book();
    loop {
        book.mark_unchanged();
        let connected = try_addresses(&link.shared, link.peer, |url| link.connect(url)).await;
        match connected {
            Ok((url, connection)) => {
                backoff = BACKOFF_RANGE[0];
                last_logged.clear();
                link.shared.update_address_book(|book| book.confirm_url(link.peer, &url));
                link.set_up(true);
                slog::info!(log, "connected to node {} at {url}", link.peer);

                let ended = link.run(connection, &mut frames).await;
                link.set_up(false);
                let Err(broken) = ended else { return };
                slog::info!(log, "lost the connection to node {} at {url}: {broken}", link.peer);
                book.mark_unchanged();
            }
            // Log each distinct reason once, rather than once per attempt.
            Err(failure) if failure == last_logged => {}
            Err(failure) => {
                slog::warn!(log, "cannot reach node {} at {failure}", link.peer);
                last_logged = failure;
            }
        }

        if !link.discard(&mut frames) {
            return;
        }

        // Retry at once if the peer connects to this node, or gets a new address.
        let _ = timeout(backoff, book.changed()).await;
        backoff = (backoff * 2).min(BACKOFF_RANGE[1]);
    }
}

/// Asks a peer for its report, during this node's first start.
///
/// # Errors
///
/// Returns each of the peer's addresses, with the reason why it gave no answer.
pub(crate) async fn ask(
    shared: &SharedState,
    tls: Option<&PeerTls>,
    peer: NodeId,
) -> Result<Answer, String> {
    let ask_at = |url| async move { handshake::ask(shared, peer, open(tls, &url).await?).await };
    let (_, answer) = try_addresses(shared, peer, ask_at).await?;
    Ok(answer)
}

/// Attempts a handshake at each of a peer's addresses, and returns the first success.
///
/// # Errors
///
/// Returns each address, with the reason why it failed.
async fn try_addresses<T, Attempt: Future<Output = Result<T, HandshakeError>>>(
    shared: &SharedState,
    peer: NodeId,
    attempt: impl Fn(Url) -> Attempt,
) -> Result<(Url, T), String> {
    let mut failures = Vec::new();
    for url in shared.address_book(|book| book.urls(peer)) {
        if let Err(reason) = shared.settings.check_dialable(&url) {
            failures.push(reason);
            continue;
        }

        let handshake = timeout(HANDSHAKE_TIMEOUT, attempt(url.clone())).await;
        match handshake.unwrap_or(Err(HandshakeError::TimedOut)) {
            Ok(outcome) => return Ok((url, outcome)),
            Err(failure) => failures.push(format!("{url}: {failure}")),
        }
    }
    Err(failures.join("; nor at "))
}

async fn open(tls: Option<&PeerTls>, url: &Url) -> std::io::Result<Stream> {
    let stream = TcpStream::connect(url.host_and_port()).await?;
    stream.set_nodelay(true)?;
    match tls {
        Some(tls) => tls.connect(&url.host, stream).await,
        None => Ok(Box::pin(stream)),
    }
}

impl PeerLink {
    /// Connects to the peer at `url`, and tells the driver if it is expelled or in another cluster.
    async fn connect(&self, url: Url) -> Result<Connection, HandshakeError> {
        let stream = open(self.tls.as_ref(), &url).await?;
        let connected = handshake::dial(&self.shared, self.peer, stream).await;
        match connected {
            Err(HandshakeError::Expelled(why)) => {
                self.shared.post(DriverEvent::Expelled { by: self.peer, why });
            }
            Err(HandshakeError::Foreign(_)) => {
                self.shared.post(DriverEvent::ForeignPeer { peer: self.peer });
            }
            _ => {}
        }
        connected
    }

    fn set_up(&self, up: bool) {
        self.up.store(up, Ordering::Relaxed);
        self.shared.post(DriverEvent::Link { peer: self.peer, up });
    }

    /// Sends queued frames until the connection fails. Returns `Ok` if the queue was closed.
    async fn run(
        &self,
        (mut reader, mut writer): Connection,
        frames: &mut mpsc::Receiver<QueuedFrame>,
    ) -> Result<(), ConnectionError> {
        let mut pings = interval(PING_INTERVAL);
        let mut out = Vec::new();
        loop {
            tokio::select! {
                frame = frames.recv() => {
                    let Some((frame, _)) = frame else { return Ok(()) };
                    self.encode(&frame, &mut out);
                    while out.len() < BATCH_BYTES {
                        let Ok((frame, _)) = frames.try_recv() else { break };
                        self.encode(&frame, &mut out);
                    }
                }
                answer = reader.next() => {
                    let (kind, content) = answer?;
                    match PeerFrame::decode(kind, &content) {
                        Some(PeerFrame::Pong) => {}
                        Some(PeerFrame::Ack { token }) => {
                            let to = self.peer;
                            self.shared.post(DriverEvent::Delivery { to, token, delivered: true });
                        }
                        _ => return Err(ConnectionError::Bad(FrameError::Malformed)),
                    }
                }
                _ = pings.tick() => {
                    PeerFrame::Ping.encode(&mut out);
                }
            }

            if !out.is_empty() {
                let start = Instant::now();
                wire::write(&mut writer, &out).await?;
                if start.elapsed() > PING_INTERVAL {
                    // A slow write that completed shows that the peer is alive, although no pong
                    // was read meanwhile.
                    reader.reset_idle_timeout();
                }
                out.clear();
                // Don't hold on to the memory that one large frame needed.
                if out.capacity() > 4 * BATCH_BYTES {
                    out = Vec::new();
                }
            }
        }
    }

    fn encode(&self, frame: &PeerFrame, out: &mut Vec<u8>) {
        if !frame.encode(out) {
            slog::error!(
                self.shared.log,
                "dropped a message for node {} because it exceeds the frame size limit",
                self.peer
            );
            self.report_lost(frame);
        }
    }

    /// Drops the frames that were queued for a lost connection. Returns false if the queue is
    /// closed.
    fn discard(&self, frames: &mut mpsc::Receiver<QueuedFrame>) -> bool {
        loop {
            match frames.try_recv() {
                Ok((frame, _)) => self.report_lost(&frame),
                Err(mpsc::error::TryRecvError::Empty) => return true,
                Err(mpsc::error::TryRecvError::Disconnected) => return false,
            }
        }
    }

    fn report_lost(&self, frame: &PeerFrame) {
        if let PeerFrame::Message { report: Some(token), .. } = *frame {
            self.shared.post(DriverEvent::Delivery { to: self.peer, token, delivered: false });
        }
    }
}

/// Maintains a link to every peer in the address book, until the future is dropped.
pub(crate) async fn maintain_links(shared: Arc<SharedState>, tls: Option<PeerTls>) {
    let mut book = shared.watch_address_book();
    let mut dialed = NodeSet::EMPTY;
    loop {
        book.mark_unchanged();
        let wanted = wanted_links(&shared);

        // Dropping a link's outbox makes it send its remaining frames and exit.
        for id in dialed.difference(wanted).iter() {
            shared.outboxes().remove(&id);
        }
        for id in wanted.difference(dialed).iter() {
            start_link(&shared, tls.as_ref(), id);
        }
        dialed = wanted;

        if book.changed().await.is_err() {
            return;
        }
    }
}

fn wanted_links(shared: &SharedState) -> NodeSet {
    shared.address_book(|book| {
        let others = book.ids().iter().filter(|&id| id != shared.settings.id);
        others.filter(|&id| !book.is_removed(id)).collect()
    })
}

fn start_link(shared: &Arc<SharedState>, tls: Option<&PeerTls>, peer: NodeId) {
    let (queue, frames) = mpsc::channel(QUEUE_FRAMES);
    let up = Arc::new(AtomicBool::new(false));
    let capacity = Arc::new(Semaphore::new(QUEUE_BYTES));
    shared.outboxes().insert(peer, Outbox { queue, capacity, up: Arc::clone(&up) });
    let link = PeerLink { shared: Arc::clone(shared), tls: tls.cloned(), peer, up };
    tokio::spawn(run(link, frames));
}
