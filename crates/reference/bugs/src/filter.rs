//! Wraps the built-in node in a filter that can alter its inputs and effects.
//!
//! With a filter that changes nothing, a run has exactly the same events as it does with a plain
//! [`RaftNode`].

use raft::eraftpb::Message;
use squall_node::{Config, RaftNode};
use squall_system::{
    BootContext, ConfigOverrides, Contract, DecodeError, EntryFingerprint, Halt, MemoryUsage,
    MessageSummary, Nanos, NodeStatus, System,
};

use crate::InjectionPoint;

/// The effect queue of the built-in node.
pub type Effects = squall_system::Effects<Box<Message>>;
/// An effect of the built-in node, such as sending a message or writing a file.
pub type NodeEffect = squall_system::Effect<Box<Message>>;
/// An input to the built-in node, such as a message, timer or client request.
pub type NodeInput = squall_system::Input<Box<Message>>;

/// Intercepts the calls between the simulator and the built-in node, in order to inject a bug.
///
/// The default methods delegate to the node unchanged. Each incarnation of a node gets a new
/// filter.
pub trait EffectFilter {
    /// Modifies the configuration of all nodes before the run. Unlike a change in
    /// [`misconfigure`](Self::misconfigure), this also affects the contract, so the checks know
    /// about it.
    fn configure(&self, _config: &mut Config) {}

    /// Modifies the configuration of a node as it starts, without the checks' knowledge.
    fn misconfigure(&self, _config: &mut Config) {}

    /// Modifies the startup information that the node receives.
    fn misinform(&self, boot: BootContext) -> BootContext {
        boot
    }

    /// Passes an input to the node.
    fn handle(&mut self, node: &mut RaftNode, now: Nanos, input: NodeInput, effects: &Effects) {
        node.handle(now, input, effects);
    }

    /// Flushes the node after a batch of inputs.
    fn flush(&mut self, node: &mut RaftNode, now: Nanos, effects: &Effects) {
        node.flush(now, effects);
    }

    /// Returns the node's memory usage, including any state that the filter adds.
    fn memory_usage(&self, node: &RaftNode) -> Vec<MemoryUsage> {
        node.memory_usage()
    }

    /// Modifies the effects of one step. A step is either the node's startup, or a batch of inputs
    /// followed by a flush.
    fn rewrite(&mut self, _node: &RaftNode, _effects: &mut Vec<NodeEffect>) {}
}

/// Lets a stateless bug act as its own filter, so that it needs no separate filter type.
impl EffectFilter for InjectionPoint {
    fn misconfigure(&self, config: &mut Config) {
        if let InjectionPoint::Options(change) = self {
            change(config);
        }
    }

    fn misinform(&self, boot: BootContext) -> BootContext {
        match self {
            InjectionPoint::Boot(change) => change(boot),
            _ => boot,
        }
    }

    fn handle(&mut self, node: &mut RaftNode, now: Nanos, mut input: NodeInput, effects: &Effects) {
        if let InjectionPoint::Input(change) = self {
            change(node, &mut input);
        }
        node.handle(now, input, effects);
    }

    fn rewrite(&mut self, node: &RaftNode, effects: &mut Vec<NodeEffect>) {
        if let InjectionPoint::Effects(change) = self {
            change(node, effects);
        }
    }
}

/// The node's configuration and the bug to inject.
#[derive(Clone)]
pub struct BuggyConfig {
    pub(crate) node: Config,
    pub(crate) injection: InjectionPoint,
}

/// The built-in node, wrapped in a filter.
pub struct BuggyNode {
    node: RaftNode,
    filter: Box<dyn EffectFilter>,
}

impl System for BuggyNode {
    type Config = BuggyConfig;
    type Message = Box<Message>;

    fn contract(config: &BuggyConfig) -> Contract {
        RaftNode::contract(&config.node)
    }

    fn apply_overrides(config: &BuggyConfig, setup: &ConfigOverrides) -> BuggyConfig {
        BuggyConfig {
            node: RaftNode::apply_overrides(&config.node, setup),
            injection: config.injection,
        }
    }

    fn boot(config: &BuggyConfig, boot: BootContext, effects: &Effects) -> Result<Self, Halt> {
        let filter = match config.injection {
            InjectionPoint::Filter(make) => make(),
            injection => Box::new(injection),
        };

        let mut options = config.node;
        filter.misconfigure(&mut options);
        let boot = filter.misinform(boot);

        let node = match config.injection {
            InjectionPoint::Startup(start) => start(&options, boot, effects)?,
            _ => RaftNode::boot(&options, boot, effects)?,
        };
        let mut wrapped = BuggyNode { node, filter };
        wrapped.rewrite(effects);
        Ok(wrapped)
    }

    fn handle(&mut self, now: Nanos, input: NodeInput, effects: &Effects) {
        self.filter.handle(&mut self.node, now, input, effects);
    }

    fn flush(&mut self, now: Nanos, effects: &Effects) {
        self.filter.flush(&mut self.node, now, effects);
        self.rewrite(effects);
    }

    fn status(&self) -> NodeStatus {
        self.node.status()
    }

    fn entry(&self, index: u64) -> Option<EntryFingerprint> {
        self.node.entry(index)
    }

    fn memory_usage(&self) -> Vec<MemoryUsage> {
        self.filter.memory_usage(&self.node)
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

impl BuggyNode {
    fn rewrite(&mut self, effects: &Effects) {
        effects.rewrite_from(0, |mut list| {
            self.filter.rewrite(&self.node, &mut list);
            list
        });
    }
}
