//! The wires: the network, and what the transports of the nodes remember of their links.

use squall_scenario::{LinkOptions, Scenario, Target};
use squall_sim::network::Scope;
use squall_sim::{Chance, Network, Stream, StreamName};
use squall_system::{LinkContract, MessageKind, NodeId, NodeSet};
use squall_trace::{FaultId, MessageId};

use crate::nemesis::shape;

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

/// All links.
pub(crate) struct Wires<M> {
    network: Network,
    nodes: NodeId,
    /// The highest number that arrived, for each directed link.
    arrived: Vec<u64>,
    /// For each sender, the receivers that it has noticed to be down.
    noticed_down: Vec<NodeSet>,
    /// Messages that wait for their links to be whole, because the system allows no loss.
    held: Vec<Arrival<M>>,
}

impl<M> Wires<M> {
    /// The wires of a scenario before the first fault.
    pub(super) fn new(scenario: &Scenario, link: LinkContract, chance: &Chance) -> Self {
        let cluster = &scenario.cluster;
        let nodes = cluster.nodes + cluster.learners + cluster.spares;
        assert!(nodes <= NodeSet::MAX, "{nodes} nodes are more than {}", NodeSet::MAX);
        let network = network(scenario, NodeSet::first(nodes), chance);
        let ends = nodes as usize + 1;
        Wires {
            network: if link.loss { network } else { network.holding() },
            nodes,
            arrived: vec![0; ends * ends],
            noticed_down: vec![NodeSet::EMPTY; ends],
            held: Vec::new(),
        }
    }

    /// The highest id of a node.
    pub(super) fn nodes(&self) -> NodeId {
        self.nodes
    }

    pub(super) fn network_mut(&mut self) -> &mut Network {
        &mut self.network
    }

    /// The fault that cuts a link, if one does.
    pub(crate) fn cut_by(&self, from: NodeId, to: NodeId) -> Option<FaultId> {
        self.network.is_cut(from, to)
    }

    /// A message arrives. True if a later one of its link was faster.
    pub(super) fn is_overtaken(&mut self, message: MessageId) -> bool {
        let last = &mut self.arrived[(message.from * (self.nodes + 1) + message.to) as usize];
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

/// The network that a scenario has before the first fault.
fn network(scenario: &Scenario, all: NodeSet, chance: &Chance) -> Network {
    let mut network = Network::new(scenario.net, chance);
    // Named nodes need no chance.
    let mut unused = chance.stream(StreamName::Target(0));
    for LinkOptions { shape, kinds: some, quality } in &scenario.links {
        let named = |target, _: &mut Stream| match target {
            Target::Node(id) => Some(id),
            _ => None,
        };
        let (links, _) = shape::resolve(shape, all, named, &mut unused);
        network.place_quality(&Scope { links: Some(links), kinds: shape::kinds(some) }, *quality);
    }
    network
}
