//! A wrapper that runs the built-in node under an arbitrary contract, and a monitor that detects
//! breaches of that contract.

use squall_node::{Config, RaftNode};
use squall_system::{
    AdminRequest, BootContext, Capabilities, ConfChange, ConfTransition, ConfigOverrides, Contract,
    Effect, EntryFingerprint, Halt, MessageSummary, Nanos, NodeStatus, ReadMode, Request,
    RestartContract, System,
};
use squall_trace::{DropReason, Event, EventKind, MessageId};

use crate::forward::forward_to_node;

type Message = <RaftNode as System>::Message;
type Effects = squall_system::Effects<Message>;
type Input = squall_system::Input<Message>;

/// The built-in node's configuration and the contract to declare for it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Declared {
    pub(crate) node: Config,
    pub(crate) contract: Contract,
    /// Whether the node's Raft events are reported to the simulator.
    pub(crate) reports_events: bool,
}

/// A wrapper around the built-in node that declares a different contract.
pub(crate) struct Restricted {
    node: RaftNode,
    reports_events: bool,
    offers: Capabilities,
}

impl Restricted {
    fn hide(&self, effects: &Effects) {
        if !self.reports_events {
            effects.rewrite_from(0, |mut list| {
                list.retain(|effect| !matches!(effect, Effect::RaftEvent(_)));
                list
            });
        }
    }
}

impl System for Restricted {
    type Config = Declared;
    type Message = Message;

    fn contract(declared: &Declared) -> Contract {
        declared.contract
    }

    fn apply_overrides(declared: &Declared, setup: &ConfigOverrides) -> Declared {
        let mut setup = setup.clone();
        setup.0.retain(|(key, _)| *key != "forward" || declared.contract.capabilities.sessions);
        Declared { node: RaftNode::apply_overrides(&declared.node, &setup), ..*declared }
    }

    fn boot(declared: &Declared, boot: BootContext, effects: &Effects) -> Result<Self, Halt> {
        let node = RaftNode::boot(&declared.node, boot, effects)?;
        let capabilities = declared.contract.capabilities;
        let guarded =
            Restricted { node, reports_events: declared.reports_events, offers: capabilities };
        guarded.hide(effects);
        Ok(guarded)
    }

    /// Panics if a request uses a feature that the contract excludes. This is checked here because
    /// trace events don't show which features a request uses.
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
pub(crate) struct ContractMonitor {
    contract: Contract,
    /// The last message received on each link.
    arrived: Vec<MessageId>,
    /// The first event that breached the contract.
    pub(crate) breach: Option<String>,
}

impl ContractMonitor {
    pub(crate) fn new(contract: Contract) -> Self {
        ContractMonitor { contract, arrived: Vec::new(), breach: None }
    }

    pub(crate) fn observe(&mut self, event: &Event) {
        if self.breaks(&event.kind) {
            self.breach.get_or_insert_with(|| squall_trace::text::format_event_line(event));
        }
    }

    fn breaks(&mut self, kind: &EventKind) -> bool {
        let Contract { link, restart, capabilities, .. } = self.contract;
        let is_lost = |reason: &DropReason| *reason != DropReason::Down;
        match kind {
            EventKind::Drop { why: reason, .. } => !link.loss && is_lost(reason),
            EventKind::Duplicate { .. } => !link.duplicates,
            EventKind::Receive { message, .. } => self.overtakes(*message) && !link.reordering,
            EventKind::Crash { .. } => restart == RestartContract::Volatile,
            EventKind::Start { incarnation, .. } => {
                *incarnation > 0 && restart == RestartContract::Volatile
            }
            EventKind::Invoke { op, .. } => !capabilities.supports(op.kind()),
            EventKind::AdminInvoke { admin, .. } => !is_supported(admin, &capabilities),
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

fn is_supported(admin: &AdminRequest, capabilities: &Capabilities) -> bool {
    let AdminRequest::Reconfigure { changes, transition } = admin else {
        return capabilities.transfer;
    };
    let is_joint = changes.len() > 1 || *transition == ConfTransition::Joint;
    let learns = changes.iter().any(|change| matches!(change, ConfChange::AddLearner(_)));
    capabilities.membership
        && (capabilities.joint || !is_joint)
        && (capabilities.learners || !learns)
}
