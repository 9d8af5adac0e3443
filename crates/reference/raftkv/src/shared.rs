//! State shared between the driver thread and the HTTP and peer tasks.
//!
//! Every queue is bounded both in length and in bytes.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::SyncSender;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Instant;

use squall_system::{
    AdminRequest, DiskFailure, Halt, HaltReason, Key, NodeId, NodeSet, RaftStatus, Reply, Request,
    System, Value,
};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc, oneshot, watch};

use crate::address_book::AddressBook;
use crate::cluster_id::{ClusterId, Founders};
use crate::disk::DataDir;
use crate::log::LogRateLimiter;
use crate::report::{Invitation, Obstacle, Report};
use crate::settings::ServerSettings;
use crate::url::Url;
use crate::wire::{PeerFrame, RaftMessage};

/// The limit on the total size of in-flight request bodies.
const BODY_BUDGET_BYTES: usize = 128 << 20;

/// The memory that all request bodies share.
pub(crate) struct BodyBudget {
    pub(crate) bytes: Semaphore,
    /// A signal that an upload is waiting for memory.
    pub(crate) shortage: Notify,
}

/// A snapshot of the key-value pairs at or after a given key, taken after applying the entry at
/// `index`.
pub(crate) struct StoreScan {
    pub(crate) index: u64,
    pub(crate) pairs: Box<dyn Iterator<Item = (Key, Value)> + Send + Sync>,
}

/// An event in the driver's mailbox.
pub(crate) enum DriverEvent {
    /// A message from a peer, with the permit that accounts for its memory while it is queued.
    Message { from: NodeId, message: RaftMessage, capacity: OwnedSemaphorePermit },
    /// The delivery status of a message for which the node requested a report.
    Delivery { to: NodeId, token: u64, delivered: bool },
    /// The connection to a peer went up or down.
    Link { peer: NodeId, up: bool },
    /// A request from an HTTP client.
    Request { request: Request, reply_to: oneshot::Sender<Reply> },
    /// A request for all key-value pairs from `from` onward.
    Pairs { from: Key, reply_to: oneshot::Sender<StoreScan> },
    /// An administrative request that a peer forwarded to this node as the leader.
    ForwardedAdmin { from: NodeId, id: u64, admin: AdminRequest },
    /// The leader's reply to a request that this node forwarded.
    AdminReply { id: u64, reply: Reply },
    /// A peer no longer accepts this node as a member.
    Expelled { by: NodeId, why: ExpulsionReason },
    /// The node at a peer's address belongs to a different cluster.
    ForeignPeer { peer: NodeId },
    /// A batch of file operations on the background thread completed or failed.
    Saved { token: u64, failure: Option<DiskFailure> },
    /// A request to transfer leadership before stopping. `reply_to` is dropped if no transfer is
    /// started.
    Resign { reply_to: oneshot::Sender<Reply> },
    /// A request to stop.
    Stop,
}

/// The reason a former member is no longer accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(crate) enum ExpulsionReason {
    /// The node was removed from the cluster.
    Removed,
    /// The ID of the node's data directory changed, so the node has lost its data.
    LostDisk,
}

impl ExpulsionReason {
    /// Returns the reason to halt after the peers `by` have reported this expulsion.
    pub(crate) fn halt(self, by: NodeSet) -> Halt {
        match self {
            ExpulsionReason::Removed => {
                Halt { reason: HaltReason::Removed, detail: format!("reported by {by}") }
            }
            ExpulsionReason::LostDisk => Halt {
                reason: HaltReason::Inconsistent,
                detail: format!(
                    "this node has lost its vote and log: {by} recorded a different disk id for \
                     it. Start it on its original data directory if that still exists. Otherwise, \
                     remove it from the cluster and add it under a new id. If {by} is left over \
                     from an earlier cluster, stop that node instead"
                ),
            },
        }
    }
}

/// The maximum number of events in the main loop's input queue. When the queue is full, peer
/// messages are dropped and client requests are rejected.
pub(crate) const MAILBOX_EVENTS: usize = 16_384;

/// The maximum total size of the messages in the driver's mailbox, and in each peer's send queue,
/// in bytes. A queue can exceed this limit by at most one message.
pub(crate) const QUEUE_BYTES: usize = 32 << 20;

/// An outgoing frame, with the permit that accounts for its memory while it is queued.
pub(crate) type QueuedFrame = (PeerFrame, OwnedSemaphorePermit);

/// The send queue for one peer.
pub(crate) struct Outbox {
    pub(crate) queue: mpsc::Sender<QueuedFrame>,
    /// The queue's remaining capacity, in bytes.
    pub(crate) capacity: Arc<Semaphore>,
    /// Whether the peer is connected. Frames for a disconnected peer are dropped, because they
    /// would be stale by the time it reconnects.
    pub(crate) up: Arc<AtomicBool>,
}

/// The state shared by all threads and tasks of a server.
pub(crate) struct SharedState {
    pub(crate) settings: ServerSettings,
    /// The random ID of this node's data directory.
    pub(crate) disk: u64,
    directory: Mutex<DataDir>,
    /// The cluster that this node will join, once a member has connected to it.
    pub(crate) invitation: OnceLock<Invitation>,
    /// The reason why Raft isn't running yet, or `None` once the first start is complete.
    obstacle: Mutex<Option<Obstacle>>,
    /// The number of times that the log has been synced.
    pub(crate) log_syncs: Arc<AtomicU64>,
    pub(crate) log: slog::Logger,
    /// Limits log lines about rejected connections.
    rejection_log_limit: LogRateLimiter,
    mailbox: SyncSender<DriverEvent>,
    /// The mailbox's remaining capacity for messages, in bytes.
    mailbox_capacity: Arc<Semaphore>,
    pub(crate) body_budget: BodyBudget,
    raft_status: Mutex<RaftStatus>,
    /// The term of the last entry in the node's log.
    pub(crate) last_term: AtomicU64,
    /// The total size of all keys and values.
    pub(crate) state_bytes: AtomicU64,
    /// Whether the leader's log has contradicted a committed entry, so that a restart could destroy data.
    pub(crate) is_contradicted: AtomicBool,
    address_book: Mutex<AddressBook>,
    /// A signal that fires once, when the address book has been loaded from the recovered state.
    pub(crate) members_known: Notify,
    /// Incremented when the address book changes in a way that affects connections.
    book_version: watch::Sender<u64>,
    outboxes: Mutex<BTreeMap<NodeId, Outbox>>,
}

impl SharedState {
    pub(crate) fn new(
        settings: ServerSettings,
        directory: DataDir,
        log: slog::Logger,
        mailbox: SyncSender<DriverEvent>,
    ) -> Self {
        let meta = directory.meta();
        let mut book = AddressBook::new(&settings.cluster);
        book.confirm_url(settings.id, settings.own_url());
        book.record_client_url(settings.id, settings.client_url.clone());
        for (id, disk) in meta.founders.iter().flat_map(Founders::disks) {
            book.record_disk(id, disk);
        }
        for (&id, url) in &meta.moved_members {
            if let Ok(url) = Url::parse(url) {
                book.record_announced_url(id, &url);
            }
        }

        SharedState {
            settings,
            disk: meta.disk,
            obstacle: Mutex::new(meta.cluster_id.is_none().then_some(Obstacle::Starting)),
            directory: Mutex::new(directory),
            invitation: OnceLock::new(),
            log_syncs: Arc::default(),
            log,
            rejection_log_limit: LogRateLimiter::default(),
            mailbox,
            mailbox_capacity: Arc::new(Semaphore::new(QUEUE_BYTES)),
            body_budget: BodyBudget {
                bytes: Semaphore::new(BODY_BUDGET_BYTES),
                shortage: Notify::new(),
            },
            raft_status: Mutex::default(),
            last_term: AtomicU64::default(),
            state_bytes: AtomicU64::default(),
            is_contradicted: AtomicBool::default(),
            address_book: Mutex::new(book),
            members_known: Notify::new(),
            book_version: watch::Sender::new(0),
            outboxes: Mutex::default(),
        }
    }

    /// Locks the data directory's metadata.
    pub(crate) fn directory(&self) -> MutexGuard<'_, DataDir> {
        lock(&self.directory)
    }

    /// Returns this node's cluster ID, or `None` during its first start.
    pub(crate) fn cluster_id(&self) -> Option<ClusterId> {
        self.directory().meta().cluster_id
    }

    /// Describes this node's data directory to a peer.
    pub(crate) fn report(&self) -> Report {
        let meta = self.directory().meta().clone();
        let founder_count = match &meta.founders {
            _ if self.settings.is_joining => 0,
            Some(founders) => founders.count(),
            None => self.settings.cluster.len() as u64,
        };
        Report {
            disk: meta.disk,
            cluster_id: meta.cluster_id,
            founders: meta.founders,
            founder_count,
            membership: Some(self.raft_status().into()),
        }
    }

    /// Completes the first start: durably binds the directory to a cluster, and from then on rejects
    /// any other disk in a founder's place.
    pub(crate) fn enter_cluster(
        &self,
        cluster_id: ClusterId,
        founders: Option<Founders>,
    ) -> Result<(), String> {
        for (id, disk) in founders.iter().flat_map(Founders::disks) {
            self.update_address_book(|book| book.record_disk(id, disk));
        }
        self.directory().enter_cluster(cluster_id, founders)
    }

    /// Stores the peer URL that a member has announced, unless the flags or the store have it. A
    /// failure is only logged, since the URL is not needed until the next start.
    pub(crate) fn remember_url(&self, id: NodeId, url: &Url) {
        if self.address_book(|book| book.is_configured_url(id, url)) {
            return;
        }
        if let Err(error) = self.directory().record_move(id, url.to_string()) {
            slog::warn!(self.log, "cannot store the new address of node {id}: {error}");
        }
    }

    /// Marks the data directory as unusable. The caller halts even if that fails.
    pub(crate) fn mark_unusable(&self) {
        if let Err(error) = self.directory().mark_unusable() {
            slog::error!(self.log, "{error}");
        }
    }

    /// Returns the reason why Raft isn't running yet, or `None` once the first start is complete.
    pub(crate) fn obstacle(&self) -> Option<Obstacle> {
        *lock(&self.obstacle)
    }

    /// Sets the reason why Raft isn't running yet.
    pub(crate) fn set_obstacle(&self, obstacle: Option<Obstacle>) {
        *lock(&self.obstacle) = obstacle;
    }

    /// Queues an event for the driver. Returns false if the mailbox is full or the driver has
    /// stopped.
    pub(crate) fn post(&self, event: DriverEvent) -> bool {
        self.mailbox.try_send(event).is_ok()
    }

    /// Queues an event that must not be lost, blocking while the mailbox is full. Returns false if
    /// the driver has stopped.
    pub(crate) fn post_blocking(&self, event: DriverEvent) -> bool {
        self.mailbox.send(event).is_ok()
    }

    /// Queues a peer's message for the driver. Returns false if the message was dropped.
    pub(crate) fn post_message(&self, from: NodeId, message: RaftMessage) -> bool {
        let capacity = reserve_capacity(&self.mailbox_capacity, &message);
        capacity.is_some_and(|capacity| self.post(DriverEvent::Message { from, message, capacity }))
    }

    /// Logs a rejected client or peer, subject to the rate limit.
    pub(crate) fn log_rejection(&self, who: std::fmt::Arguments<'_>) {
        match self.rejection_log_limit.admit(Instant::now()) {
            Some(0) => slog::warn!(self.log, "rejected {who}"),
            Some(more) => {
                slog::warn!(self.log, "rejected {who} ({more} earlier rejections were not logged)")
            }
            None => {}
        }
    }

    /// Returns the node's state as last published by the driver.
    pub(crate) fn raft_status(&self) -> RaftStatus {
        *lock(&self.raft_status)
    }

    pub(crate) fn set_raft_status(&self, view: RaftStatus) {
        *lock(&self.raft_status) = view;
    }

    /// Calls `f` with the locked address book.
    pub(crate) fn address_book<R>(&self, f: impl FnOnce(&AddressBook) -> R) -> R {
        f(&lock(&self.address_book))
    }

    /// Updates the address book, and wakes its watchers if `change` returns true.
    pub(crate) fn update_address_book(&self, change: impl FnOnce(&mut AddressBook) -> bool) {
        let changed = change(&mut lock(&self.address_book));
        if changed {
            self.book_version.send_modify(|version| *version += 1);
        }
    }

    /// Subscribes to changes of the address book.
    pub(crate) fn watch_address_book(&self) -> watch::Receiver<u64> {
        self.book_version.subscribe()
    }

    /// Locks the send queues.
    pub(crate) fn outboxes(&self) -> MutexGuard<'_, BTreeMap<NodeId, Outbox>> {
        lock(&self.outboxes)
    }

    /// Returns whether the outgoing connection to `peer` is up.
    pub(crate) fn is_up(&self, peer: NodeId) -> bool {
        self.outboxes().get(&peer).is_some_and(|outbox| outbox.up.load(Ordering::Relaxed))
    }

    /// Queues a frame for a peer. Returns false if the frame was dropped.
    pub(crate) fn send(&self, to: NodeId, frame: PeerFrame) -> bool {
        let outboxes = self.outboxes();
        let Some(outbox) = outboxes.get(&to) else { return false };
        if !outbox.up.load(Ordering::Relaxed) {
            return false;
        }

        let capacity = match &frame {
            PeerFrame::Message { message, .. } => reserve_capacity(&outbox.capacity, message),
            _ => Arc::clone(&outbox.capacity).try_acquire_many_owned(0).ok(),
        };
        capacity.is_some_and(|capacity| outbox.queue.try_send((frame, capacity)).is_ok())
    }
}

/// Reserves queue capacity for a message. A message larger than the remaining capacity takes all of
/// it, so that any message fits into an empty queue.
fn reserve_capacity(
    capacity: &Arc<Semaphore>,
    message: &RaftMessage,
) -> Option<OwnedSemaphorePermit> {
    let bytes = squall_node::RaftNode::summary(message).bytes;
    let available = u32::try_from(capacity.available_permits()).unwrap_or(u32::MAX);
    let taken = bytes.min(available);
    if taken == 0 { None } else { Arc::clone(capacity).try_acquire_many_owned(taken).ok() }
}

/// Locks a mutex, ignoring poisoning. The protected values remain valid even if a thread panics.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
