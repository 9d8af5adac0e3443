//! The TCP stack that a process leaves behind, which finishes its connections.

use squall_posix::net::Network;
use squall_system::server_contract::{NetworkStack, StackTurn};
use squall_system::{Nanos, NodeId};

use crate::message::{Body, Packet};

/// The TCP stack of a machine whose process has ended.
pub(crate) struct LeftStack(pub(crate) Network);

impl LeftStack {
    /// Closes the sockets of a process, whose `unsent` messages will never leave.
    pub(crate) fn new(mut network: Network, unsent: Vec<(NodeId, Packet)>) -> Self {
        for address in Vec::from_iter(network.listeners.addresses()) {
            network.stop_listening(address);
        }
        network.close_all();

        for (peer, Packet(body)) in unsent {
            if let Body::Tcp(packet) = body {
                network.withdraw(peer, packet);
            }
        }
        LeftStack(network)
    }
}

impl NetworkStack<Packet> for LeftStack {
    fn is_packet(&self, Packet(body): &Packet) -> bool {
        matches!(body, Body::Tcp(_))
    }

    fn run(&mut self, now: Nanos, arrival: Option<(NodeId, Packet)>) -> StackTurn<Packet> {
        let LeftStack(network) = self;
        network.advance(now);
        if let Some((from, Packet(Body::Tcp(packet)))) = arrival {
            network.receive(from, packet);
        }

        let packets =
            network.outgoing.drain(..).map(|(to, packet)| (to, Packet(Body::Tcp(packet))));
        let packets = packets.collect();
        StackTurn { packets, wake_after: network.deadline().map(|at| at.saturating_sub(now)) }
    }
}
