//! A minimal system under test, for examples and experiments.
//!
//! The system doesn't implement Raft and can't tolerate crashes. Node 1 keeps the whole store in
//! memory, and the other nodes redirect clients to it.

use std::collections::BTreeMap;

use crate::system::{
    BootContext, Capabilities, Contract, Effects, Halt, Input, Key, ModelSupport, Nanos, NodeId,
    NodeSet, NodeStatus, Op, Output, RaftEvent, ReadPath, Refusal, Reply, Request, Response, Role,
    System, Value,
};
use crate::{InjectedBug, Sut};

const PRIMARY: NodeId = 1;

/// Returns the demo system, `squall-demo`, which has one injected bug, `lost-writes`.
#[must_use]
pub fn sut() -> Sut {
    let about = "writes are acknowledged but not stored";
    let bug = InjectedBug::new("lost-writes", about, Config { loses_writes: true });
    Sut::new::<Node>("squall-demo", env!("CARGO_PKG_VERSION"), |_| Config::default())
        .with_injected_bugs::<Node, _>([bug], |config, _| *config)
}

/// The configuration of a demo [`Node`].
#[derive(Clone, Copy, Debug, Default)]
pub struct Config {
    /// Whether the node acknowledges writes without storing them.
    pub loses_writes: bool,
}

/// One node of the demo system.
#[derive(Debug)]
pub struct Node {
    id: NodeId,
    config: Config,
    store: BTreeMap<Key, Value>,
}

impl Node {
    fn apply(&mut self, op: &Op) -> Output {
        let (value, output) = op.apply(self.store.get(op.key()));
        if !self.config.loses_writes {
            match value {
                Some(value) => self.store.insert(op.key().clone(), value),
                None => self.store.remove(op.key()),
            };
        }
        output
    }
}

impl System for Node {
    type Config = Config;
    type Message = ();

    fn contract(_: &Config) -> Contract {
        let calls = ModelSupport::All;
        let capabilities =
            Capabilities { delete: true, cas: true, append: true, calls, ..Capabilities::NONE };
        Contract { capabilities, ..Contract::MINIMAL }
    }

    fn boot(config: &Config, boot: BootContext, effects: &Effects<()>) -> Result<Self, Halt> {
        if boot.id == PRIMARY {
            effects.emit(RaftEvent::Role { role: Role::Leader, term: 1, leader: PRIMARY });
        }
        Ok(Node { id: boot.id, config: *config, store: BTreeMap::new() })
    }

    fn handle(&mut self, _: Nanos, input: Input<()>, effects: &Effects<()>) {
        let Input::Request { id, request: Request::Op { op, .. } } = input else { return };

        let reply = if self.id == PRIMARY {
            let response = Response::Output(self.apply(&op));
            Reply::Ok { response, index: 0, path: ReadPath::Log }
        } else {
            Reply::Failed(Refusal::NotLeader { hint: PRIMARY })
        };

        effects.reply(id, reply);
    }

    fn status(&self) -> NodeStatus {
        let role = if self.id == PRIMARY { Role::Leader } else { Role::Follower };
        NodeStatus {
            role: Some(role),
            term: Some(1),
            leader: Some(PRIMARY),
            voters: NodeSet::first_n(1),
            ..NodeStatus::default()
        }
    }
}
