//! The network stack that a machine with a kernel keeps running after its process has ended.
//!
//! When a process exits or is killed, its kernel still delivers the data that it has written, ends its
//! streams, and refuses new connections. Only a machine without power is silent.

use squall_system::server_contract::{MachineState, NetworkStack, ObserverLink, StackTurn};
use squall_system::{Effect, Nanos, NodeId, NodeSet};
use squall_trace::Event;

use super::SimNode;
use crate::erased::{Instance, Message};
use crate::world::{ScheduledEvent, World};

/// The stack of a node that is down, with its timer.
pub(in crate::cluster) struct LeftStack {
    stack: Box<dyn NetworkStack<Message>>,
    wake_at: Option<Nanos>,
}

impl LeftStack {
    pub(in crate::cluster) fn accepts(&self, message: &Message) -> bool {
        self.stack.is_packet(message)
    }
}

impl SimNode {
    /// Hosts a system that has just booted, and gives it the stack that its predecessor has left.
    pub(in crate::cluster) fn host(
        &mut self,
        world: &World<'_>,
        mut system: Box<dyn Instance>,
        observer: Option<Box<dyn ObserverLink>>,
    ) {
        let network_stack = self.left_stack.take().map(|left| left.stack);
        if world.contract().server.has_kernel {
            let clock_jumps = world.instrumentation.clock_jumps(self.id);
            system.inherit_machine(MachineState { clock_jumps, network_stack, observer });
        }
        self.system.start(system);
        self.share_late_thread(world);
    }

    /// Takes over the stack of a process that is about to end, if the node has one.
    pub(super) fn keep_network_stack(&mut self, world: &mut World<'_>) {
        if !world.contract().server.has_kernel {
            return;
        }
        let Some(system) = self.system.get_mut() else { return };

        let mut unsent = Vec::new();
        while let Some(effect) = self.effects.pop() {
            if let Effect::Send { to, message, .. } = effect {
                unsent.push((to, message));
            }
        }

        let stack = system.leave_network_stack(unsent);
        self.left_stack = stack.map(|stack| LeftStack { stack, wake_at: None });
        self.wake_network_stack_after(world, 0);
    }

    /// Gives the stack a turn, unless its timer has been replaced.
    pub(crate) fn wake_network_stack(&mut self, world: &mut World<'_>) {
        if let Some(left) = &mut self.left_stack
            && left.wake_at == Some(world.now())
        {
            left.wake_at = None;
            self.run_network_stack(world, None, Event::NO_CAUSE);
        }
    }

    /// Gives the stack, if there is one, a turn with a packet and its sender.
    pub(in crate::cluster) fn run_network_stack(
        &mut self,
        world: &mut World<'_>,
        arrival: Option<(NodeId, Message)>,
        cause: u64,
    ) {
        let now = self.local_time(world);
        let Some(left) = &mut self.left_stack else { return };
        let StackTurn { packets, wake_after } = left.stack.run(now, arrival);

        for (to, packet) in packets {
            if !(1..=NodeSet::MAX).contains(&to) {
                world.send_outside_message(self.id, to, packet);
            } else {
                let summary = packet.summary();
                world.send((self.id, to), packet, &summary, None, cause);
            }
        }
        if let Some(after) = wake_after {
            self.wake_network_stack_after(world, after);
        }
    }

    fn wake_network_stack_after(&mut self, world: &mut World<'_>, local_delay: Nanos) {
        let at = world.now() + self.clock.to_virtual(local_delay);
        if let Some(left) = &mut self.left_stack
            && left.wake_at.is_none_or(|wake_at| at < wake_at)
        {
            left.wake_at = Some(at);
            world.schedule(at, ScheduledEvent::NetworkStack { node: self.id });
        }
    }
}
