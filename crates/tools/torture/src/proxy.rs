//! TCP proxies that apply network faults, one for each directed link.
//!
//! ```text
//! n1 ──dials──> proxy for (1, 2) ──dials──> n2     n1's bytes are subject to link (1, 2)
//!                                                  n2's bytes are subject to link (2, 1)
//! ```
//!
//! A proxy never inspects, modifies or reorders bytes; it only delays them, stalls them or closes
//! the connection.
//!
//! A connection belongs to the link of the node that dialed it. When that link is partitioned, the
//! connection is closed and new ones are closed immediately. When only the reverse link is
//! partitioned, data in that direction waits, as it would for TCP retransmission.

use std::io;
use std::net::{SocketAddr, TcpListener as Bound};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use squall_environment::partition::DirectedLink;
use squall_environment::{KeyedRng, RngStream, StreamKey};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep_until, timeout};

use crate::links::LinkTable;

/// The size of each read, in bytes.
const CHUNK_BYTES: usize = 16 << 10;

/// The maximum number of data chunks that a proxy buffers for each direction of a connection.
const MAX_CHUNKS: usize = 256;

/// Timeout for connecting to the target process.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// The endpoints of the proxy for one directed link.
#[derive(Debug)]
pub struct ProxyRoute {
    /// The dialing node and the target node.
    pub link: DirectedLink,
    /// The listener that the dialing node connects to.
    pub listener: Bound,
    /// The address on which the target node listens.
    pub target: SocketAddr,
}

/// Traffic counters for all proxies together.
#[derive(Debug, Default)]
pub struct ProxyTraffic {
    /// Connections forwarded.
    pub connections: AtomicU64,
    /// Connections closed because their link was partitioned.
    pub broken: AtomicU64,
    /// Bytes forwarded.
    pub bytes: AtomicU64,
}

/// A set of proxies that run on a dedicated thread until this handle is dropped.
#[derive(Debug)]
pub struct ProxySet {
    stop: watch::Sender<bool>,
    thread: Option<JoinHandle<()>>,
    traffic: Arc<ProxyTraffic>,
}

struct Shared {
    links: Arc<LinkTable>,
    rng: KeyedRng,
    traffic: Arc<ProxyTraffic>,
}

impl ProxySet {
    /// Starts one proxy for each route. `rng` supplies the random delays.
    ///
    /// # Errors
    ///
    /// Fails if the async runtime or its thread cannot be created, or a listener cannot be
    /// registered.
    pub fn start(
        routes: Vec<ProxyRoute>,
        links: Arc<LinkTable>,
        rng: KeyedRng,
    ) -> io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let traffic = Arc::new(ProxyTraffic::default());
        let shared = Arc::new(Shared { links, rng, traffic: Arc::clone(&traffic) });
        let (stop, mut stopped) = watch::channel(false);
        for route in routes {
            route.listener.set_nonblocking(true)?;
            let guard = runtime.enter();
            let listener = TcpListener::from_std(route.listener)?;
            drop(guard);
            runtime.spawn(serve(listener, route.link, route.target, Arc::clone(&shared)));
        }
        let thread = std::thread::Builder::new().name("proxies".to_owned()).spawn(move || {
            // An error means that the sender was dropped, which also requests a stop.
            let _ = runtime.block_on(stopped.wait_for(|stopped| *stopped));
        })?;
        Ok(ProxySet { stop, thread: Some(thread), traffic })
    }

    /// Returns the traffic counters.
    #[must_use]
    pub fn traffic(&self) -> &ProxyTraffic {
        &self.traffic
    }
}

impl Drop for ProxySet {
    fn drop(&mut self) {
        self.stop.send_replace(true);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

async fn serve(listener: TcpListener, link: DirectedLink, target: SocketAddr, shared: Arc<Shared>) {
    let mut number = 0;
    loop {
        // The connection was already reset, or the machine is short of resources. Try again
        // shortly.
        let Ok((stream, _)) = listener.accept().await else {
            tokio::time::sleep(Duration::from_millis(10)).await;
            continue;
        };
        number += 1;
        tokio::spawn(forward_connection(stream, link, target, number, Arc::clone(&shared)));
    }
}

/// Forwards one connection until either side closes it or its link is partitioned.
async fn forward_connection(
    dialed: TcpStream,
    link: DirectedLink,
    target: SocketAddr,
    number: u64,
    shared: Arc<Shared>,
) {
    if shared.links.link_state(link).is_cut {
        shared.traffic.broken.fetch_add(1, Ordering::Relaxed);
        return;
    }
    let Ok(Ok(onward)) = timeout(CONNECT_TIMEOUT, TcpStream::connect(target)).await else { return };
    // Disable Nagle's algorithm. A failure here only adds latency.
    let _ = (dialed.set_nodelay(true), onward.set_nodelay(true));
    shared.traffic.connections.fetch_add(1, Ordering::Relaxed);
    let (dialed_in, dialed_out) = dialed.into_split();
    let (onward_in, onward_out) = onward.into_split();
    let back = (link.1, link.0);
    tokio::select! {
        () = forward_bytes(dialed_in, onward_out, link, number, &shared) => {}
        () = forward_bytes(onward_in, dialed_out, back, number, &shared) => {}
        () = until_cut(link, &shared.links) => {
            shared.traffic.broken.fetch_add(1, Ordering::Relaxed);
        }
    }
}

async fn until_cut(link: DirectedLink, links: &LinkTable) {
    let mut changes = links.subscribe();
    while !links.link_state(link).is_cut {
        if changes.changed().await.is_err() {
            return;
        }
    }
}

/// Forwards bytes in one direction. Each chunk is delivered once its delay has passed and the link
/// is open.
async fn forward_bytes(
    from: impl AsyncRead + Unpin,
    to: impl AsyncWrite + Unpin,
    link: DirectedLink,
    number: u64,
    shared: &Shared,
) {
    let (sender, receiver) = mpsc::channel(MAX_CHUNKS);
    let mut stream = shared.rng.stream(StreamKey::Link { from: link.0 | number << 8, to: link.1 });
    let take = read_chunks(from, sender, link, &mut stream, shared);
    let give = deliver_chunks(to, receiver, link, shared);
    tokio::join!(take, give);
}

async fn read_chunks(
    mut from: impl AsyncRead + Unpin,
    sender: mpsc::Sender<(Instant, Vec<u8>)>,
    link: DirectedLink,
    rng: &mut RngStream,
    shared: &Shared,
) {
    let mut chunk = vec![0; CHUNK_BYTES];
    let mut free_at = Instant::now();
    let mut last = free_at;
    while let Ok(count) = from.read(&mut chunk).await {
        if count == 0 {
            return;
        }
        let conditions = shared.links.link_state(link).conditions;
        let now = Instant::now();
        // With limited bandwidth, a chunk must wait until the previous one has been transmitted.
        free_at = free_at.max(now) + transmission_time(count as u64, conditions.bandwidth);
        last = last.max(free_at + Duration::from_nanos(conditions.delay.sample(rng.next_u64())));
        if sender.send((last, chunk[..count].to_vec())).await.is_err() {
            return;
        }
    }
}

async fn deliver_chunks(
    mut to: impl AsyncWrite + Unpin,
    mut chunks: mpsc::Receiver<(Instant, Vec<u8>)>,
    link: DirectedLink,
    shared: &Shared,
) {
    let mut changes = shared.links.subscribe();
    while let Some((due, bytes)) = chunks.recv().await {
        sleep_until(due).await;
        loop {
            let gate = shared.links.link_state(link);
            if !gate.is_clogged && !gate.is_cut {
                break;
            }
            if changes.changed().await.is_err() {
                return;
            }
        }
        if to.write_all(&bytes).await.is_err() {
            return;
        }
        shared.traffic.bytes.fetch_add(bytes.len() as u64, Ordering::Relaxed);
    }
}

/// Returns the time needed to transmit `bytes` at `bandwidth` bytes per second.
fn transmission_time(bytes: u64, bandwidth: Option<u64>) -> Duration {
    bandwidth.map_or(Duration::ZERO, |per_second| {
        Duration::from_nanos(bytes.saturating_mul(1_000_000_000) / per_second.max(1))
    })
}

#[cfg(test)]
mod tests;
