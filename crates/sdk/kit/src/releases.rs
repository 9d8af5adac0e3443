//! Runs two releases of a system in one cluster, to test rolling upgrades, downgrades and
//! mixed-version clusters.
//!
//! Add the old release as a renamed dependency (`mine-1 = { package = "mine", version = "1" }`) and
//! write an adapter for it. In a scenario, `restart = { setup = { release = 2 } }` restarts a node
//! with the new release on the same disk, and `release = 1` downgrades it again.
//!
//! Messages between nodes of the same release are passed directly. Messages between releases go
//! through [`System::encode`] and [`System::decode`], and are dropped if the recipient cannot
//! decode them.

use std::rc::Rc;

use squall_system::{
    BootContext, Capabilities, ConfigOverrides, Contract, Effects, EntryFingerprint, Halt, Input,
    LinkContract, MemoryUsage, MessageKind, MessageSummary, Nanos, NodeStatus, System,
};

/// The configuration of a [`MixedVersion`] node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReleaseConfig<O, N> {
    /// The configuration for the old release.
    pub old: O,
    /// The configuration for the new release.
    pub new: N,
    /// Whether the node runs the new release. A `restart` fault can override this.
    pub is_new: bool,
}

/// A node that runs either the old release `O` or the new release `N` of a system.
pub enum MixedVersion<O: System, N: System> {
    /// A node of the old release, with its effect queue.
    Old(O, Effects<O::Message>),
    /// A node of the new release, with its effect queue.
    New(N, Effects<N::Message>),
}

/// A message in a mixed-version cluster.
#[derive(Clone, Debug)]
pub enum ReleaseMessage<O, N> {
    /// A message sent by the old release.
    Old(O),
    /// A message sent by the new release.
    New(N),
    /// A serialized message, which the recipient decodes with its own release.
    Bytes(Rc<[u8]>),
}

use ReleaseMessage as Message;

fn encode_message<S: System>(message: &S::Message) -> Rc<[u8]> {
    let mut out = Vec::new();
    S::encode(message, &mut out);
    out.into()
}

/// Returns a contract with only the capabilities and fault tolerance that both releases share.
fn common_contract(old: Contract, new: Contract) -> Contract {
    let (a, b) = (old.capabilities, new.capabilities);
    assert!(
        a.calls == b.calls && old.restart == new.restart,
        "both releases must declare the same call support and restart contract"
    );
    let capabilities = Capabilities {
        delete: a.delete && b.delete,
        cas: a.cas && b.cas,
        append: a.append && b.append,
        calls: a.calls,
        sessions: a.sessions && b.sessions,
        membership: a.membership && b.membership,
        joint: a.joint && b.joint,
        learners: a.learners && b.learners,
        transfer: a.transfer && b.transfer,
        lease_reads: a.lease_reads && b.lease_reads,
        always_replies: a.always_replies && b.always_replies,
        tolerates_partial_partitions: a.tolerates_partial_partitions
            && b.tolerates_partial_partitions,
        tolerates_degraded_nodes: a.tolerates_degraded_nodes && b.tolerates_degraded_nodes,
    };
    let link = LinkContract {
        loss: old.link.loss && new.link.loss,
        duplicates: old.link.duplicates && new.link.duplicates,
        reordering: old.link.reordering && new.link.reordering,
        max_message_bytes: old.link.max_message_bytes.min(new.link.max_message_bytes),
    };
    let min_voters = old.min_voters.max(new.min_voters);
    let raft_events = old.raft_events.intersection(new.raft_events);
    Contract {
        link,
        capabilities,
        raft_events,
        min_voters,
        crash_model: old.crash_model.max(new.crash_model),
        overrides: &[ConfigOverrides::RELEASE_KEY],
        variations: if old.variations == new.variations {
            new.variations
        } else {
            &squall_system::RaftVariation::ALL
        },
        ..new
    }
}

/// Evaluates an expression on the wrapped node, whichever release it runs.
macro_rules! either {
    ($node:expr, $one:pat => $act:expr) => {
        match $node {
            MixedVersion::Old($one, _) => $act,
            MixedVersion::New($one, _) => $act,
        }
    };
}

/// Converts an input to another message type, calling `read` to convert the message if the input
/// has one. Returns `None` if `read` does.
fn map_input<M, T>(input: Input<M>, read: impl FnOnce(M) -> Option<T>) -> Option<Input<T>> {
    match input {
        Input::Message { from, message } => Some(Input::Message { from, message: read(message)? }),
        other => Some(other.map_message(|_| unreachable!("the input is not a message"))),
    }
}

impl<O: System, N: System> System for MixedVersion<O, N> {
    type Config = ReleaseConfig<O::Config, N::Config>;
    type Message = Message<O::Message, N::Message>;

    fn contract(config: &Self::Config) -> Contract {
        common_contract(O::contract(&config.old), N::contract(&config.new))
    }

    fn apply_overrides(config: &Self::Config, overrides: &ConfigOverrides) -> Self::Config {
        ReleaseConfig {
            old: O::apply_overrides(&config.old, overrides),
            new: N::apply_overrides(&config.new, overrides),
            is_new: overrides.target_release().map_or(config.is_new, |release| release > 1),
        }
    }

    fn boot(
        config: &Self::Config,
        boot: BootContext,
        effects: &Effects<Self::Message>,
    ) -> Result<Self, Halt> {
        if config.is_new {
            let inner = effects.create_child_queue();
            let node = N::boot(&config.new, boot, &inner);
            effects.drain_child_queue(&inner, Message::New);
            return Ok(MixedVersion::New(node?, inner));
        }
        let inner = effects.create_child_queue();
        let node = O::boot(&config.old, boot, &inner);
        effects.drain_child_queue(&inner, Message::Old);
        Ok(MixedVersion::Old(node?, inner))
    }

    fn handle(
        &mut self,
        now: Nanos,
        incoming: Input<Self::Message>,
        effects: &Effects<Self::Message>,
    ) {
        match self {
            MixedVersion::Old(node, inner) => {
                let read = |message| match message {
                    Message::Old(message) => Some(message),
                    Message::New(message) => O::decode(&encode_message::<N>(&message)).ok(),
                    Message::Bytes(bytes) => O::decode(&bytes).ok(),
                };
                effects.prepare_child_queue(inner);
                if let Some(input) = map_input(incoming, read) {
                    node.handle(now, input, inner);
                }
            }
            MixedVersion::New(node, inner) => {
                let read = |message| match message {
                    Message::New(message) => Some(message),
                    Message::Old(message) => N::decode(&encode_message::<O>(&message)).ok(),
                    Message::Bytes(bytes) => N::decode(&bytes).ok(),
                };
                effects.prepare_child_queue(inner);
                if let Some(input) = map_input(incoming, read) {
                    node.handle(now, input, inner);
                }
            }
        }
    }

    fn flush(&mut self, now: Nanos, effects: &Effects<Self::Message>) {
        match self {
            MixedVersion::Old(node, inner) => {
                node.flush(now, inner);
                effects.drain_child_queue(inner, Message::Old);
            }
            MixedVersion::New(node, inner) => {
                node.flush(now, inner);
                effects.drain_child_queue(inner, Message::New);
            }
        }
    }

    fn clock_jumped(&mut self, by: i64) {
        either!(self, node => node.clock_jumped(by));
    }

    fn status(&self) -> NodeStatus {
        either!(self, node => node.status())
    }

    fn entry(&self, index: u64) -> Option<EntryFingerprint> {
        either!(self, node => node.entry(index))
    }

    fn memory_usage(&self) -> Vec<MemoryUsage> {
        either!(self, node => node.memory_usage())
    }

    fn summary(message: &Self::Message) -> MessageSummary {
        match message {
            Message::Old(message) => O::summary(message),
            Message::New(message) => N::summary(message),
            Message::Bytes(bytes) => match (N::decode(bytes), O::decode(bytes)) {
                (Ok(message), _) => N::summary(&message),
                (_, Ok(message)) => O::summary(&message),
                _ => MessageSummary::new(MessageKind::Other),
            },
        }
    }

    fn describe(message: &Self::Message, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match message {
            Message::Old(message) => O::describe(message, f),
            Message::New(message) => N::describe(message, f),
            Message::Bytes(bytes) => match (N::decode(bytes), O::decode(bytes)) {
                (Ok(message), _) => N::describe(&message, f),
                (_, Ok(message)) => O::describe(&message, f),
                _ => Ok(()),
            },
        }
    }

    fn encode(message: &Self::Message, out: &mut Vec<u8>) {
        match message {
            Message::Old(message) => O::encode(message, out),
            Message::New(message) => N::encode(message, out),
            Message::Bytes(bytes) => out.extend_from_slice(bytes),
        }
    }

    fn decode(bytes: &[u8]) -> Result<Self::Message, String> {
        if let (Err(why), Err(_)) = (N::decode(bytes), O::decode(bytes)) {
            return Err(why);
        }
        Ok(Message::Bytes(bytes.into()))
    }
}
