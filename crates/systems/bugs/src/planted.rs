//! The node of this project, with a filter between it and its host.
//!
//! **Invariant:** with a filter that changes nothing, a run has the same events as one of the bare
//! [`RaftNode`].

use raft::eraftpb::Message;
use squall_node::{Config, RaftNode};
use squall_system::{Boot, Contract, EntryMark, Halt, Nanos, Setup, Summary, System, Table, View};

use crate::Plant;

/// What the node asks of its host.
pub type Effects = squall_system::Effects<Box<Message>>;
/// One thing that it asks.
pub type Effect = squall_system::Effect<Box<Message>>;
/// What it is given.
pub type Input = squall_system::Input<Box<Message>>;

/// What is between a node and its host. Each method passes on what it gets, unless a flaw changes
/// that. Each start of a node has a filter of its own.
pub trait Filter {
    /// Starts the node.
    ///
    /// # Errors
    ///
    /// If the node or the filter refuses to start.
    fn boot(&mut self, config: &Config, boot: Boot, effects: &Effects) -> Result<RaftNode, Halt> {
        RaftNode::boot(config, boot, effects)
    }

    /// Hands an input to the node.
    fn handle(&mut self, node: &mut RaftNode, now: Nanos, input: Input, effects: &Effects) {
        node.handle(now, input, effects);
    }

    /// Lets the node do what waited for the last input.
    fn flush(&mut self, node: &mut RaftNode, now: Nanos, effects: &Effects) {
        node.flush(now, effects);
    }

    /// What the node keeps, with the filter.
    fn tables(&self, node: &RaftNode) -> Vec<Table> {
        node.tables()
    }

    /// Changes the effects of a turn, which is a start or a batch of inputs and its flush.
    fn rewrite(&mut self, node: &RaftNode, effects: &mut Vec<Effect>) {
        let _ = (node, effects);
    }
}

/// What needs no memory is its own filter.
impl Filter for Plant {
    fn boot(
        &mut self,
        config: &Config,
        mut boot: Boot,
        effects: &Effects,
    ) -> Result<RaftNode, Halt> {
        let mut config = *config;
        match self {
            Plant::Options(change) => change(&mut config),
            Plant::Boot(change) => boot = change(boot),
            _ => {}
        }
        RaftNode::boot(&config, boot, effects)
    }

    fn handle(&mut self, node: &mut RaftNode, now: Nanos, mut input: Input, effects: &Effects) {
        if let Plant::Input(change) = self {
            change(node, &mut input);
        }
        node.handle(now, input, effects);
    }

    fn rewrite(&mut self, node: &RaftNode, effects: &mut Vec<Effect>) {
        if let Plant::Effects(change) = self {
            change(node, effects);
        }
    }
}

/// The options of a node, and what is planted around it.
#[derive(Clone)]
pub(crate) struct PlantedConfig {
    /// The options that the scenario asks for.
    pub(crate) node: Config,
    /// What is planted.
    pub(crate) plant: Plant,
}

/// The node with its filter.
pub(crate) struct Planted {
    node: RaftNode,
    filter: Box<dyn Filter>,
}

impl System for Planted {
    type Config = PlantedConfig;
    type Message = Box<Message>;

    fn contract(config: &PlantedConfig) -> Contract {
        RaftNode::contract(&config.node)
    }

    fn configured(config: &PlantedConfig, setup: &Setup) -> PlantedConfig {
        PlantedConfig { node: RaftNode::configured(&config.node, setup), plant: config.plant }
    }

    fn boot(config: &PlantedConfig, boot: Boot, effects: &Effects) -> Result<Self, Halt> {
        let mut filter = match config.plant {
            Plant::Filter(make) => make(),
            plant => Box::new(plant),
        };
        let node = filter.boot(&config.node, boot, effects)?;
        let mut planted = Planted { node, filter };
        planted.rewrite(effects);
        Ok(planted)
    }

    fn handle(&mut self, now: Nanos, input: Input, effects: &Effects) {
        self.filter.handle(&mut self.node, now, input, effects);
    }

    fn flush(&mut self, now: Nanos, effects: &Effects) {
        self.filter.flush(&mut self.node, now, effects);
        self.rewrite(effects);
    }

    fn view(&self) -> View {
        self.node.view()
    }

    fn entry(&self, index: u64) -> Option<EntryMark> {
        self.node.entry(index)
    }

    fn tables(&self) -> Vec<Table> {
        self.filter.tables(&self.node)
    }

    fn summary(message: &Box<Message>) -> Summary {
        RaftNode::summary(message)
    }

    fn encode(message: &Box<Message>, out: &mut Vec<u8>) {
        RaftNode::encode(message, out);
    }

    fn decode(bytes: &[u8]) -> Result<Box<Message>, String> {
        RaftNode::decode(bytes)
    }
}

impl Planted {
    fn rewrite(&mut self, effects: &Effects) {
        effects.rewrite(0, |mut list| {
            self.filter.rewrite(&self.node, &mut list);
            list
        });
    }
}
