//! Starts and stops outgoing links as the address book changes.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use squall_system::NodeId;
use tokio::sync::{Semaphore, mpsc};

use super::dial::{self, Link};
use super::tls::Tls;
use crate::shared::{Outbox, QUEUE_BYTES, Shared};
use crate::url::Url;

/// The capacity of each peer's send queue, in frames.
const QUEUE_FRAMES: usize = 4_096;

/// Maintains a link to every peer in the address book, until the future is dropped.
pub(crate) async fn keep(shared: Arc<Shared>, tls: Option<Tls>) {
    let mut book = shared.watch_book();
    let mut dialed: BTreeMap<NodeId, Url> = BTreeMap::new();
    loop {
        book.mark_unchanged();
        let wanted = wanted(&shared);
        // Dropping a link's outbox makes it send its remaining frames and exit.
        dialed.retain(|id, url| {
            let stays = wanted.get(id) == Some(url);
            if !stays {
                shared.outboxes().remove(id);
            }
            stays
        });
        for (id, url) in wanted {
            if let Entry::Vacant(place) = dialed.entry(id) {
                begin(&shared, tls.as_ref(), id, url.clone());
                place.insert(url);
            }
        }
        if book.changed().await.is_err() {
            return;
        }
    }
}

fn wanted(shared: &Shared) -> BTreeMap<NodeId, Url> {
    shared.book(|book| {
        let others = book.ids().iter().filter(|&id| id != shared.settings.id);
        let wanted = others.filter(|&id| !book.is_removed(id));
        wanted.filter_map(|id| Some((id, book.url(id)?.clone()))).collect()
    })
}

fn begin(shared: &Arc<Shared>, tls: Option<&Tls>, peer: NodeId, url: Url) {
    if let Err(reason) = shared.settings.may_dial(&url) {
        slog::error!(shared.log, "node {peer} is not dialed: {reason}");
        return;
    }
    let (queue, frames) = mpsc::channel(QUEUE_FRAMES);
    let up = Arc::new(AtomicBool::new(false));
    let room = Arc::new(Semaphore::new(QUEUE_BYTES));
    shared.outboxes().insert(peer, Outbox { queue, room, up: Arc::clone(&up) });
    let link = Link { shared: Arc::clone(shared), tls: tls.cloned(), peer, url, up };
    tokio::spawn(dial::run(link, frames));
}
