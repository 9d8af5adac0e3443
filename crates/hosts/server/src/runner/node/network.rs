//! The nodes' network stacks, which outlast their servers and only a power failure resets.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use squall_linux::monotonic;
use squall_posix::net::{Network, Packet};
use squall_system::server_contract::{NetworkStack, StackTurn};
use squall_system::{Nanos, NodeId};

use crate::runner::deployment::Deployment;

/// The stacks of the nodes that are down.
#[derive(Clone, Default)]
pub(super) struct ParkedStacks(Rc<RefCell<BTreeMap<NodeId, Network>>>);

impl ParkedStacks {
    /// Returns the stack for a node that is booting.
    pub(super) fn take(&self, deployment: &Deployment, node: NodeId) -> Network {
        let parked = self.0.borrow_mut().remove(&node);
        let mut net = parked
            .unwrap_or_else(|| Network::new(node, deployment.config.nodes, 0).with_operator());
        net.lose_power_before(deployment.reporter.powered_since(node));
        net
    }

    /// Keeps the stack of a node that has gone down. A boot that failed before it took the node's
    /// stack leaves that in place.
    pub(super) fn park(&self, node: NodeId, net: Network) {
        self.0.borrow_mut().entry(node).or_insert(net);
    }
}

/// The simulator's handle for the parked stack of one node.
pub(super) struct ParkedStack {
    pub(super) stacks: ParkedStacks,
    pub(super) node: NodeId,
}

impl NetworkStack<Packet> for ParkedStack {
    fn run(&mut self, now: Nanos, arrival: Option<(NodeId, Packet)>) -> StackTurn<Packet> {
        let mut stacks = self.stacks.0.borrow_mut();
        let net = stacks.get_mut(&self.node).expect("the node is down");

        let now = monotonic(self.node, now);
        net.advance(now);
        if let Some((from, packet)) = arrival {
            net.receive(from, packet);
        }

        StackTurn {
            packets: std::mem::take(&mut net.outgoing),
            wake_after: net.deadline().map(|at| at.saturating_sub(now)),
        }
    }
}
