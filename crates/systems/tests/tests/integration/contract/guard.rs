//! A wrapper that runs the reference node under an arbitrary contract, and a monitor that detects
//! breaches of that contract.

use squall_node::{Config, RaftNode};
use squall_system::{
    Admin, Boot, Capabilities, ConfChange, Contract, Effect, EntryMark, Halt, Nanos, ReadMode,
    Request, RestartContract, Setup, Summary, System, Transition, View,
};
use squall_trace::{DropReason, Event, Kind, MessageId};

use crate::forward::forward_to_node;

type Message = <RaftNode as System>::Message;
type Effects = squall_system::Effects<Message>;
type Input = squall_system::Input<Message>;

/// The reference node's configuration and the contract to declare for it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Declared {
    pub(crate) node: Config,
    pub(crate) contract: Contract,
    /// Whether the node's Raft events are reported to the simulator.
    pub(crate) notes: bool,
}

/// The reference node under a substitute contract.
pub(crate) struct Guarded {
    node: RaftNode,
    notes: bool,
    offers: Capabilities,
}

impl Guarded {
    fn hide(&self, effects: &Effects) {
        if !self.notes {
            effects.rewrite(0, |mut list| {
                list.retain(|effect| !matches!(effect, Effect::Note(_)));
                list
            });
        }
    }
}

impl System for Guarded {
    type Config = Declared;
    type Message = Message;

    fn contract(declared: &Declared) -> Contract {
        declared.contract
    }

    fn configured(declared: &Declared, setup: &Setup) -> Declared {
        let mut setup = setup.clone();
        setup.0.retain(|(key, _)| *key != "forward" || declared.contract.capabilities.sessions);
        Declared { node: RaftNode::configured(&declared.node, &setup), ..*declared }
    }

    fn boot(declared: &Declared, boot: Boot, effects: &Effects) -> Result<Self, Halt> {
        let node = RaftNode::boot(&declared.node, boot, effects)?;
        let offers = declared.contract.capabilities;
        let guarded = Guarded { node, notes: declared.notes, offers };
        guarded.hide(effects);
        Ok(guarded)
    }

    /// Panics on unsupported request features, because they are not visible in events.
    fn handle(&mut self, now: Nanos, input: Input, effects: &Effects) {
        let Capabilities { sessions, lease_reads, .. } = self.offers;
        match &input {
            Input::Request { request: Request::OpenSession, .. } => {
                assert!(sessions, "sessions are not supported")
            }
            Input::Request { request: Request::Op { read, session, .. }, .. } => {
                assert!(sessions || session.is_none(), "sessions are not supported");
                assert!(lease_reads || *read != ReadMode::Lease, "lease reads are not supported");
            }
            _ => {}
        }
        self.node.handle(now, input, effects);
    }

    fn flush(&mut self, now: Nanos, effects: &Effects) {
        self.node.flush(now, effects);
        self.hide(effects);
    }

    forward_to_node!();
}

/// Detects events that a contract excludes.
pub(crate) struct Guard {
    contract: Contract,
    /// The last message received on each link.
    arrived: Vec<MessageId>,
    /// The first event that breached the contract.
    pub(crate) breach: Option<String>,
}

impl Guard {
    pub(crate) fn new(contract: Contract) -> Self {
        Guard { contract, arrived: Vec::new(), breach: None }
    }

    pub(crate) fn observe(&mut self, event: &Event) {
        if self.breaks(&event.kind) {
            self.breach.get_or_insert_with(|| squall_trace::text::event_line(event));
        }
    }

    fn breaks(&mut self, kind: &Kind) -> bool {
        let Contract { link, restart, capabilities, .. } = self.contract;
        let is_lost = |why: &DropReason| *why != DropReason::Down;
        match kind {
            Kind::Drop { why, .. } => !link.loss && is_lost(why),
            Kind::Duplicate { .. } => !link.duplicates,
            Kind::Receive { message, .. } => self.overtakes(*message) && !link.reordering,
            Kind::Crash { .. } => restart == RestartContract::Volatile,
            Kind::Start { incarnation, .. } => {
                *incarnation > 0 && restart == RestartContract::Volatile
            }
            Kind::Invoke { op, .. } => !capabilities.has(op.kind()),
            Kind::AdminInvoke { admin, .. } => !is_offered(admin, &capabilities),
            _ => false,
        }
    }

    fn overtakes(&mut self, message: MessageId) -> bool {
        let is_same = |last: &&mut MessageId| (last.from, last.to) == (message.from, message.to);
        match self.arrived.iter_mut().find(is_same) {
            Some(last) => std::mem::replace(last, message).number > message.number,
            None => {
                self.arrived.push(message);
                false
            }
        }
    }
}

fn is_offered(admin: &Admin, offers: &Capabilities) -> bool {
    let Admin::Reconfigure { changes, transition } = admin else { return offers.transfer };
    let is_joint = changes.len() > 1 || *transition == Transition::Joint;
    let learns = changes.iter().any(|change| matches!(change, ConfChange::AddLearner(_)));
    offers.membership && (offers.joint || !is_joint) && (offers.learners || !learns)
}
