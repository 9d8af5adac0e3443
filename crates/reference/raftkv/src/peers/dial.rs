//! Outgoing peer connections.
//!
//! There is one task for each node in the address book that has not been removed. It connects,
//! sends queued frames, and reconnects with exponential backoff.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use squall_system::NodeId;

use tokio::net::TcpStream;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::{Instant, interval, sleep, timeout};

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
    pub(super) url: Url,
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
    loop {
        let connected = timeout(HANDSHAKE_TIMEOUT, link.connect()).await;
        let failure = match connected {
            Ok(Ok(connection)) => {
                backoff = BACKOFF_RANGE[0];
                last_logged.clear();
                link.set_up(true);
                slog::info!(log, "connected to node {} at {}", link.peer, link.url);
                let ended = link.run(connection, &mut frames).await;
                link.set_up(false);
                let Err(broken) = ended else { return };
                slog::info!(
                    log,
                    "lost the connection to node {} at {}: {broken}",
                    link.peer,
                    link.url
                );
                None
            }
            Ok(Err(HandshakeError::Expelled(why))) => {
                link.shared.post(DriverEvent::Expelled { by: link.peer, why });
                Some(HandshakeError::Expelled(why).to_string())
            }
            Ok(Err(HandshakeError::Foreign(reason))) => {
                link.shared.post(DriverEvent::ForeignPeer { peer: link.peer });
                Some(reason)
            }
            Ok(Err(failure)) => Some(failure.to_string()),
            Err(_) => Some("handshake timed out".to_owned()),
        };

        // Log each distinct reason once, rather than once per attempt.
        if let Some(failure) = failure
            && failure != last_logged
        {
            slog::warn!(log, "cannot reach node {} at {}: {failure}", link.peer, link.url);
            last_logged = failure;
        }

        if !link.discard(&mut frames) {
            return;
        }
        sleep(backoff).await;
        backoff = (backoff * 2).min(BACKOFF_RANGE[1]);
    }
}

/// Asks a peer for its report, during this node's first start.
///
/// # Errors
///
/// Returns the peer's address, and the reason why it gave no answer.
pub(crate) async fn ask(
    shared: &SharedState,
    tls: Option<&PeerTls>,
    peer: NodeId,
) -> Result<Answer, String> {
    let url = shared.address_book(|book| book.url(peer).cloned()).expect("the peer is known");
    shared.settings.check_dialable(&url)?;
    let asked = async { handshake::ask(shared, peer, open(tls, &url).await?).await };
    match timeout(HANDSHAKE_TIMEOUT, asked).await {
        Ok(answer) => answer.map_err(|failure| format!("{url}: {failure}")),
        Err(_) => Err(format!("{url}: handshake timed out")),
    }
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
    async fn connect(&self) -> Result<Connection, HandshakeError> {
        let stream = open(self.tls.as_ref(), &self.url).await?;
        handshake::dial(&self.shared, self.peer, stream).await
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
    let mut dialed: BTreeMap<NodeId, Url> = BTreeMap::new();
    loop {
        book.mark_unchanged();
        let wanted_links = wanted_links(&shared);

        // Dropping a link's outbox makes it send its remaining frames and exit.
        dialed.retain(|id, url| {
            let stays = wanted_links.get(id) == Some(url);
            if !stays {
                shared.outboxes().remove(id);
            }
            stays
        });

        for (id, url) in wanted_links {
            if let Entry::Vacant(slot) = dialed.entry(id) {
                start_link(&shared, tls.as_ref(), id, url.clone());
                slot.insert(url);
            }
        }

        if book.changed().await.is_err() {
            return;
        }
    }
}

fn wanted_links(shared: &SharedState) -> BTreeMap<NodeId, Url> {
    shared.address_book(|book| {
        let others = book.ids().iter().filter(|&id| id != shared.settings.id);
        let wanted_links = others.filter(|&id| !book.is_removed(id));
        wanted_links.filter_map(|id| Some((id, book.url(id)?.clone()))).collect()
    })
}

fn start_link(shared: &Arc<SharedState>, tls: Option<&PeerTls>, peer: NodeId, url: Url) {
    if let Err(reason) = shared.settings.check_dialable(&url) {
        slog::error!(shared.log, "not connecting to node {peer}: {reason}");
        return;
    }

    let (queue, frames) = mpsc::channel(QUEUE_FRAMES);
    let up = Arc::new(AtomicBool::new(false));
    let capacity = Arc::new(Semaphore::new(QUEUE_BYTES));
    shared.outboxes().insert(peer, Outbox { queue, capacity, up: Arc::clone(&up) });
    let link = PeerLink { shared: Arc::clone(shared), tls: tls.cloned(), peer, url, up };
    tokio::spawn(run(link, frames));
}
