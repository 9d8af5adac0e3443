//! The transport layer: the simulated network plus the connection state of each link.

use squall_environment::network::{MessageInfo, MessageScope};
use squall_environment::{KeyedRng, Network};
use squall_scenario::{LinkOptions, MessageSelector, Scenario};
use squall_system::{LinkContract, MessageKind, MessageName, MessageSummary, NodeId, NodeSet};
use squall_trace::MessageId;

use crate::erased::Message;
use crate::links::resolve_named_links;
use crate::plan::FaultNumber;

/// A peer message in flight.
pub(crate) struct Arrival {
    pub(crate) message: MessageId,
    pub(crate) kind: MessageKind,
    pub(crate) name: Option<MessageName>,
    pub(crate) body: Message,
    pub(crate) cause: u64,
    /// The token that identifies this message in its delivery report, or `None` if the sender
    /// didn't request a report.
    pub(crate) report: Option<u64>,
    /// If the message is corrupted, the random number that selects the flipped bits.
    pub(crate) corruption: Option<u64>,
}

/// The fields of a message's receive event.
pub(crate) type Receipt = (MessageId, MessageKind, Option<MessageName>);

impl Arrival {
    pub(crate) fn receipt(&self) -> Receipt {
        (self.message, self.kind, self.name)
    }
}

/// An active `hold` fault.
pub(crate) struct MessageHold {
    pub(crate) fault: FaultNumber,
    pub(crate) message: MessageId,
    /// Whether the next arrival of the message is delivered, and only a duplicate is held.
    pub(crate) needs_copy: bool,
}

/// The network and the connection state of all links.
pub(crate) struct Transport {
    pub(super) network: Network,
    nodes: NodeId,
    /// The system-specific message names that faults select messages by. The network identifies
    /// each name by its index in this list.
    names: Vec<MessageName>,
    /// The highest message number received on each directed link.
    arrived: Vec<u64>,
    /// For each node, the peers that have been reported to it as down.
    known_down: Vec<NodeSet>,
    /// Messages held back until a `clog` or `hold` fault ends or, for systems that require lossless
    /// links, until a partition heals.
    held: Vec<Arrival>,
    pub(crate) holds: Vec<MessageHold>,
}

impl Transport {
    /// Creates the fault-free transport for a scenario.
    pub(super) fn new(scenario: &Scenario, link: LinkContract, rng: &KeyedRng) -> Self {
        let cluster = &scenario.cluster;
        let nodes = cluster.total_nodes();
        assert!(nodes <= NodeSet::MAX, "{nodes} nodes exceed the maximum of {}", NodeSet::MAX);

        let network = Network::new(scenario.net, rng);

        let ends = nodes as usize + 1;
        let mut transport = Transport {
            network: if link.loss { network } else { network.with_caller_managed_partitions() },
            nodes,
            names: Vec::new(),
            arrived: vec![0; ends * ends],
            known_down: vec![NodeSet::EMPTY; ends],
            held: Vec::new(),
            holds: Vec::new(),
        };

        // Apply the scenario's permanent per-link conditions.
        for LinkOptions { shape, kinds, quality, .. } in &scenario.links {
            let (links, _) = resolve_named_links(shape, NodeSet::first_n(nodes), rng);
            let scope = transport.scope(Some(links), kinds);
            transport.network.set_permanent_conditions(&scope, *quality);
        }
        transport
    }

    /// Returns the number of nodes.
    pub(super) fn nodes(&self) -> NodeId {
        self.nodes
    }

    /// Returns a `MessageScope` that matches the selected messages on `links`, and registers any new
    /// message names. An empty list of selectors matches all messages.
    pub(crate) fn scope(
        &mut self,
        links: Option<Vec<(u64, u64)>>,
        selectors: &[MessageSelector],
    ) -> MessageScope {
        let kinds = if selectors.is_empty() { u64::MAX } else { 0 };
        let mut scope = MessageScope { links, kinds, names: Vec::new() };
        for selector in selectors {
            match *selector {
                MessageSelector::Kind(kind) => scope.kinds |= 1 << kind as u64,
                MessageSelector::Name(name) => {
                    if !self.names.contains(&name) {
                        self.names.push(name);
                    }
                    scope.names.extend(self.names.iter().position(|known| *known == name));
                }
            }
        }
        scope
    }

    /// Returns the properties of a message that the network needs, such as its size and type.
    #[inline]
    pub(super) fn message_info(&self, summary: &MessageSummary) -> MessageInfo {
        let name = self.names.iter().position(|name| name.as_str() == summary.label());
        MessageInfo { bytes: summary.bytes, kind: summary.kind as u8, name }
    }

    /// Records an arrival, and returns `true` if a later message on the same link has already
    /// arrived.
    pub(super) fn is_overtaken(&mut self, message: MessageId) -> bool {
        let last = &mut self.arrived[(message.from * (self.nodes + 1) + message.to) as usize];
        let overtaken = message.number < *last;
        *last = message.number.max(*last);
        overtaken
    }

    /// Holds a message until its link is healed.
    pub(crate) fn hold(&mut self, arrival: Arrival) {
        self.held.push(arrival);
    }

    /// Removes and returns all held messages, in order.
    pub(crate) fn take_held(&mut self) -> Vec<Arrival> {
        std::mem::take(&mut self.held)
    }

    /// Records whether node `from` can reach node `to`. Returns `true` if this differs from the
    /// previously recorded state.
    pub(crate) fn update_link_state(&mut self, from: u64, to: u64, up: bool) -> bool {
        let down = &mut self.known_down[from as usize];
        let has_changed = down.contains(to) == up;
        if up {
            down.remove(to);
        } else {
            down.insert(to);
        }
        has_changed
    }
}
