//! What the transport of the nodes remembers of their links.

use system::{MessageKind, NodeSet};
use trace::MessageId;

/// Ends of links: nodes have ids from 1 to 63.
const ENDS: usize = 64;

/// A message on its way.
pub(crate) struct Arrival<M> {
    pub(crate) message: MessageId,
    pub(crate) kind: MessageKind,
    pub(crate) body: M,
    pub(crate) cause: u64,
    /// The sender's name for it, if the sender wants a report of its delivery.
    pub(crate) report: Option<u64>,
    /// Chooses which bits are flipped, if any are.
    pub(crate) damage: Option<u64>,
}

/// The memory of all transports.
pub(crate) struct Transport<M> {
    /// The highest number that arrived, for each directed link.
    arrived: Vec<u64>,
    /// For each sender, the receivers that it has noticed to be down.
    noticed_down: Vec<NodeSet>,
    /// Messages that wait for their links to be whole, because the system allows no loss.
    held: Vec<Arrival<M>>,
}

impl<M> Transport<M> {
    /// Transports that have seen nothing.
    pub(crate) fn new() -> Self {
        Transport {
            arrived: vec![0; ENDS * ENDS],
            noticed_down: vec![NodeSet::EMPTY; ENDS],
            held: Vec::new(),
        }
    }

    /// A message arrives. True if a later one of its link was faster.
    pub(crate) fn is_overtaken(&mut self, message: MessageId) -> bool {
        let last = &mut self.arrived[message.from as usize * ENDS + message.to as usize];
        let overtaken = message.number < *last;
        *last = message.number.max(*last);
        overtaken
    }

    /// A message waits until its link is whole.
    pub(crate) fn hold(&mut self, arrival: Arrival<M>) {
        self.held.push(arrival);
    }

    /// All messages that wait, in their order.
    pub(crate) fn take_held(&mut self) -> Vec<Arrival<M>> {
        std::mem::take(&mut self.held)
    }

    /// The sender learns whether a link works. True if that is news.
    pub(crate) fn notices(&mut self, from: u64, to: u64, up: bool) -> bool {
        let down = &mut self.noticed_down[from as usize];
        let is_news = down.contains(to) == up;
        if up {
            down.remove(to);
        } else {
            down.insert(to);
        }
        is_news
    }
}
