//! The built-in node with a custom state machine.

use std::marker::PhantomData;

use raft::eraftpb::Message;
use squall_kit::state_machine::StateMachine;
use squall_system::{
    BootContext, ConfigOverrides, Contract, DecodeError, EntryFingerprint, Halt, Input,
    MemoryUsage, MessageSummary, ModelSupport, Nanos, NodeStatus, System,
};

use crate::config::Config;
use crate::raft_node::RaftNode;
use crate::store::Effects;

/// A [`RaftNode`] that replicates the state machine `M`, starting from `M::default()`.
pub struct StateMachineNode<M>(RaftNode, PhantomData<M>);

impl<M> From<StateMachineNode<M>> for RaftNode {
    fn from(replicated: StateMachineNode<M>) -> RaftNode {
        replicated.0
    }
}

impl<M: StateMachine + Default> System for StateMachineNode<M> {
    type Config = Config;
    type Message = Box<Message>;

    fn contract(config: &Config) -> Contract {
        let mut contract = RaftNode::contract(config);
        let offers = &mut contract.capabilities;
        offers.calls = M::calls();
        if let ModelSupport::Only(_) = offers.calls {
            offers.delete = false;
            offers.cas = false;
            offers.append = false;
        }
        contract
    }

    fn apply_overrides(config: &Config, overrides: &ConfigOverrides) -> Config {
        RaftNode::apply_overrides(config, overrides)
    }

    fn boot(config: &Config, boot: BootContext, effects: &Effects) -> Result<Self, Halt> {
        let node = crate::raft_node::boot(config, Some(|| Box::new(M::default())), boot, effects)?;
        Ok(StateMachineNode(node, PhantomData))
    }

    fn handle(&mut self, now: Nanos, input: Input<Box<Message>>, effects: &Effects) {
        self.0.handle(now, input, effects);
    }

    fn flush(&mut self, now: Nanos, effects: &Effects) {
        self.0.flush(now, effects);
    }

    fn status(&self) -> NodeStatus {
        self.0.status()
    }

    fn entry(&self, index: u64) -> Option<EntryFingerprint> {
        self.0.entry(index)
    }

    fn memory_usage(&self) -> Vec<MemoryUsage> {
        self.0.memory_usage()
    }

    fn summary(message: &Box<Message>) -> MessageSummary {
        RaftNode::summary(message)
    }

    fn describe(message: &Box<Message>, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        RaftNode::describe(message, f)
    }

    fn encode(message: &Box<Message>, out: &mut Vec<u8>) {
        RaftNode::encode(message, out);
    }

    fn decode(bytes: &[u8]) -> Result<Box<Message>, DecodeError> {
        RaftNode::decode(bytes)
    }
}
