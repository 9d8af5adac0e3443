//! The state that the main loop, the peers and the HTTP side share.
//!
//! What waits anywhere is bounded by its number and by its bytes.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{SyncSender, TrySendError};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use squall_system::{
    Admin, DiskFailure, Key, NodeId, NodeSet, Reply, Request, System, Value, View,
};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc, oneshot, watch};

use crate::address_book::AddressBook;
use crate::log::Sparse;
use crate::metrics::{DropReason, Metrics};
use crate::peers::Frame;
use crate::settings::Settings;

/// A message between nodes.
pub(crate) type Message = <squall_node::RaftNode as System>::Message;

/// The pairs from a key on, as they were after an entry.
pub(crate) struct PairsCopy {
    pub(crate) index: u64,
    pub(crate) pairs: Box<dyn Iterator<Item = (Key, Value)> + Send + Sync>,
}

/// What waits for the loop.
pub(crate) enum Event {
    /// A message of a peer, and the room that it takes while it waits.
    Message { from: NodeId, message: Message, room: OwnedSemaphorePermit },
    /// Whether a message arrived that was sent with a token.
    Delivery { to: NodeId, token: u64, delivered: bool },
    /// A connection to a peer came or went.
    Link { peer: NodeId, up: bool },
    /// A request of a client of this process.
    Request { request: Request, answer: oneshot::Sender<Reply> },
    /// A client wants all pairs from a key on.
    Pairs { from: Key, answer: oneshot::Sender<PairsCopy> },
    /// A change of the cluster that a peer forwards, because this node leads.
    ForwardedAdmin { from: NodeId, id: u64, admin: Admin },
    /// The leader's answer to a change that was forwarded to it.
    AdminReply { id: u64, reply: Reply },
    /// A peer does not take this node for a member any more.
    Expelled { by: NodeId, why: Expulsion },
    /// The digest that the state of a peer had after an entry.
    Digest { from: NodeId, index: u64, digest: u64 },
    /// Something about snapshots is durable, or not.
    Saved { token: u64, failure: Option<DiskFailure> },
    /// A leader should hand over. The answer is dropped if there is nothing to wait for.
    Resign { answer: oneshot::Sender<Reply> },
    /// The process is asked to end.
    Stop,
}

/// Why a node may not take part again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Expulsion {
    /// The cluster has removed it.
    Removed,
    /// It comes with another disk.
    LostDisk,
}

/// How the states of others compare with the own one.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Comparison {
    /// Members with another state.
    pub(crate) differing: NodeSet,
    /// Whether no majority of the voters has the own one.
    pub(crate) is_in_doubt: bool,
}

/// How many events may wait for the loop; peers' messages beyond are dropped, and requests
/// refused.
pub(crate) const MAILBOX_EVENTS: usize = 16_384;

/// Bytes of messages that may wait for the loop, or for one peer. One more may begin below that.
pub(crate) const QUEUE_BYTES: usize = 32 << 20;
/// Bytes of requests that may be under way.
const REQUEST_BYTES: usize = 128 << 20;

/// A frame for a peer, and the room that it takes while it waits.
pub(crate) type QueuedFrame = (Frame, OwnedSemaphorePermit);

/// The queue to one peer.
pub(crate) struct Outbox {
    pub(crate) queue: mpsc::Sender<QueuedFrame>,
    /// Bytes that may still wait in the queue.
    pub(crate) room: Arc<Semaphore>,
    /// Whether the connection is up. What is sent while it is not is dropped: it would be stale.
    pub(crate) up: Arc<AtomicBool>,
}

/// Shared by everything in one process.
pub(crate) struct Shared {
    pub(crate) settings: Settings,
    /// The name of the own disk.
    pub(crate) disk: u64,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) log: slog::Logger,
    /// Log lines about refused strangers.
    strangers: Sparse,
    mailbox: SyncSender<Event>,
    /// Bytes of messages that the mailbox still takes.
    mailbox_room: Arc<Semaphore>,
    /// Bytes of requests that may still come in.
    pub(crate) request_room: Semaphore,
    view: Mutex<View>,
    comparison: Mutex<Comparison>,
    /// Bytes of all keys and values.
    pub(crate) state_bytes: AtomicU64,
    /// What the log takes in memory.
    pub(crate) log_bytes: AtomicU64,
    book: Mutex<AddressBook>,
    /// Notified once, when the address book has what the recovered state holds.
    pub(crate) members_known: Notify,
    /// Counts the changes of the address book.
    book_version: watch::Sender<u64>,
    outboxes: Mutex<BTreeMap<NodeId, Outbox>>,
}

impl Shared {
    pub(crate) fn new(
        settings: Settings,
        disk: u64,
        metrics: Arc<Metrics>,
        log: slog::Logger,
        mailbox: SyncSender<Event>,
    ) -> Self {
        let book = AddressBook::new(&settings.cluster, &settings.peers);
        Shared {
            settings,
            disk,
            metrics,
            log,
            strangers: Sparse::default(),
            mailbox,
            mailbox_room: Arc::new(Semaphore::new(QUEUE_BYTES)),
            request_room: Semaphore::new(REQUEST_BYTES),
            view: Mutex::default(),
            comparison: Mutex::default(),
            state_bytes: AtomicU64::default(),
            log_bytes: AtomicU64::default(),
            book: Mutex::new(book),
            members_known: Notify::new(),
            book_version: watch::Sender::new(0),
            outboxes: Mutex::default(),
        }
    }

    /// Hands an event to the loop; false if it takes no more now.
    pub(crate) fn post(&self, event: Event) -> bool {
        match self.mailbox.try_send(event) {
            Ok(()) => true,
            Err(TrySendError::Full(_) | TrySendError::Disconnected(_)) => false,
        }
    }

    /// Hands over an event that must not be lost, and waits for that. False if the loop has ended.
    pub(crate) fn post_surely(&self, event: Event) -> bool {
        self.mailbox.send(event).is_ok()
    }

    /// Hands a peer's message to the loop; false if it is dropped.
    pub(crate) fn post_message(&self, from: NodeId, message: Message) -> bool {
        let room = take_room(&self.mailbox_room, &message);
        let taken = room.is_some_and(|room| self.post(Event::Message { from, message, room }));
        if !taken {
            self.metrics.drop_frame(DropReason::MailboxFull);
        }
        taken
    }

    /// Logs who was refused and why, unless strangers have filled the log already.
    pub(crate) fn log_stranger(&self, who: std::fmt::Arguments<'_>) {
        match self.strangers.due(Instant::now()) {
            Some(0) => slog::warn!(self.log, "refused {who}"),
            Some(more) => slog::warn!(self.log, "refused {who}; {more} more before"),
            None => {}
        }
    }

    /// The last view of the node.
    pub(crate) fn view(&self) -> View {
        *lock(&self.view)
    }

    pub(crate) fn set_view(&self, view: View) {
        *lock(&self.view) = view;
    }

    /// The last comparison of states.
    pub(crate) fn comparison(&self) -> Comparison {
        *lock(&self.comparison)
    }

    pub(crate) fn set_comparison(&self, comparison: Comparison) {
        *lock(&self.comparison) = comparison;
    }

    /// Reads the address book.
    pub(crate) fn book<R>(&self, look: impl FnOnce(&AddressBook) -> R) -> R {
        look(&lock(&self.book))
    }

    /// Changes the address book; `change` returns whether the connections must follow.
    pub(crate) fn update_book(&self, change: impl FnOnce(&mut AddressBook) -> bool) {
        let changed = change(&mut lock(&self.book));
        if changed {
            self.book_version.send_modify(|version| *version += 1);
        }
    }

    /// Why a node with this disk may not be a peer, although it once was.
    pub(crate) fn expulsion(&self, id: NodeId, disk: u64) -> Option<Expulsion> {
        self.book(|book| {
            let removed = book.is_removed(id).then_some(Expulsion::Removed);
            removed.or_else(|| book.has_lost_disk(id, disk).then_some(Expulsion::LostDisk))
        })
    }

    /// Notifies of changes of the address book.
    pub(crate) fn watch_book(&self) -> watch::Receiver<u64> {
        self.book_version.subscribe()
    }

    /// The queues to the peers.
    pub(crate) fn outboxes(&self) -> MutexGuard<'_, BTreeMap<NodeId, Outbox>> {
        lock(&self.outboxes)
    }

    /// Whether a peer is connected.
    pub(crate) fn is_up(&self, peer: NodeId) -> bool {
        self.outboxes().get(&peer).is_some_and(|outbox| outbox.up.load(Ordering::Relaxed))
    }

    /// Puts a frame into the queue of a peer; false if it is dropped.
    pub(crate) fn send(&self, to: NodeId, frame: Frame) -> bool {
        let dropped = {
            let outboxes = self.outboxes();
            match outboxes.get(&to) {
                Some(outbox) if outbox.up.load(Ordering::Relaxed) => {
                    let room = match &frame {
                        Frame::Message { message, .. } => take_room(&outbox.room, message),
                        _ => Arc::clone(&outbox.room).try_acquire_many_owned(0).ok(),
                    };
                    let taken =
                        room.is_some_and(|room| outbox.queue.try_send((frame, room)).is_ok());
                    (!taken).then_some(DropReason::QueueFull)
                }
                _ => Some(DropReason::Unreachable),
            }
        };
        if let Some(why) = dropped {
            self.metrics.drop_frame(why);
        }
        dropped.is_none()
    }
}

/// Room for a message. A long one, such as a snapshot, takes what is there.
fn take_room(room: &Arc<Semaphore>, message: &Message) -> Option<OwnedSemaphorePermit> {
    let bytes = squall_node::RaftNode::summary(message).bytes;
    let available = u32::try_from(room.available_permits()).unwrap_or(u32::MAX);
    let taken = bytes.min(available);
    if taken == 0 { None } else { Arc::clone(room).try_acquire_many_owned(taken).ok() }
}

/// Values are replaced in one step, so they are whole even if a thread panicked with the lock.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
