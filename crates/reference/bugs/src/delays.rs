//! Bugs that slow down recovery without violating safety (*Raft §5.2, §5.3 and §9.3*). They are
//! detected by a bound on recovery times.

use std::collections::BTreeMap;

use raft::eraftpb::MessageType;
use squall::InjectedBug;
use squall_node::RaftNode;
use squall_scenario::RecoveryBounds;
use squall_system::{BootContext, Nanos, NodeId, Random, System};

use crate::InjectionPoint;
use crate::filter::{EffectFilter, Effects, NodeEffect, NodeInput};

pub(crate) static BUGS: &[InjectedBug<InjectionPoint>] = &[
    InjectedBug {
        id: "same-random-timeouts",
        description: "all nodes use the same random seed, so nodes that start together pick the same \
             election timeouts and split the vote",
        origin: "canonical/raft #197; etcd #15784",
        trigger: "a majority of the nodes start at the same time",
        expected: &[RecoveryBounds::FAILURE_SIGNATURE],
        scenario: "recovery-times",
        max_seeds: 60,
        injection: InjectionPoint::Boot(use_fixed_seed),
    },
    InjectedBug {
        id: "probe-entry-by-entry",
        description: "a follower's append rejection has no hint about its log, so the leader backs up \
             only one entry per round trip",
        origin: "etcd #2002, fixed in #2021",
        trigger: "a follower that is needed for a quorum is many entries behind",
        expected: &[RecoveryBounds::FAILURE_SIGNATURE],
        scenario: "recovery-times",
        max_seeds: 40,
        injection: InjectionPoint::Effects(|_, effects| hide_hints(effects)),
    },
    InjectedBug {
        id: "reconnect-backoff",
        description: "reconnection backoff grows to several election timeouts and isn't reset when the \
             peer comes back",
        origin: "CockroachDB #10643; hashicorp/raft #494",
        trigger: "a node that is needed for a quorum comes back after a long outage",
        expected: &[RecoveryBounds::FAILURE_SIGNATURE],
        scenario: "recovery-times",
        max_seeds: 100,
        injection: InjectionPoint::Filter(|| Box::<ReconnectBackoff>::default()),
    },
];

/// Replaces the node's RNG with one that produces the same sequence on every node.
fn use_fixed_seed(boot: BootContext) -> BootContext {
    BootContext { random: Box::new(FixedSeedRng { real: Some(boot.random), state: 1 }), ..boot }
}

/// An RNG with a fixed seed.
struct FixedSeedRng {
    /// The node's original RNG, which supplies only the first random number. The node uses that
    /// number to distinguish its restarts, so it must stay unique.
    real: Option<Box<dyn Random>>,
    state: u64,
}

impl Random for FixedSeedRng {
    fn next_u64(&mut self) -> u64 {
        if let Some(mut real) = self.real.take() {
            return real.next_u64();
        }

        // Knuth's MMIX linear congruential generator, whose high bits are good enough for timeouts.
        self.state = self
            .state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        self.state
    }
}

/// Replaces the hint in each append rejection with the preceding index.
fn hide_hints(effects: &mut [NodeEffect]) {
    for effect in effects {
        if let NodeEffect::Send { message, .. } = effect
            && message.get_msg_type() == MessageType::MsgAppendResponse
            && message.reject
        {
            message.reject_hint = message.index.saturating_sub(1);
            message.log_term = 0;
        }
    }
}

/// A connection is considered broken after this long without a message from the peer.
const PEER_TIMEOUT: Nanos = 100_000_000;
/// The backoff after the first failure. It doubles with each further failure.
const INITIAL_BACKOFF: Nanos = 300_000_000;
/// The maximum number of times that the backoff doubles.
const MAX_DOUBLINGS: u32 = 3;

/// Drops requests to an unresponsive peer during an exponential backoff. Responses are unaffected,
/// because they use the peer's own connection.
#[derive(Default)]
struct ReconnectBackoff {
    now: Nanos,
    peers: BTreeMap<NodeId, Connection>,
}

/// The backoff state for one peer.
#[derive(Default)]
struct Connection {
    /// The time of the first message sent since the peer was last heard from.
    silent_since: Option<Nanos>,
    /// The number of consecutive failures.
    failures: u32,
    /// The time at which the current backoff ends.
    backoff_until: Nanos,
}

impl Connection {
    /// Returns whether a request may be sent now, and starts a backoff if the peer has been silent
    /// for too long.
    fn may_send(&mut self, now: Nanos) -> bool {
        if now < self.backoff_until {
            return false;
        }

        let since = *self.silent_since.get_or_insert(now);
        if now < since + PEER_TIMEOUT {
            return true;
        }

        self.backoff_until = now + (INITIAL_BACKOFF << self.failures);
        self.failures = (self.failures + 1).min(MAX_DOUBLINGS);
        self.silent_since = None;
        false
    }

    /// Resets the backoff state when a message arrives from the peer, unless a backoff is in
    /// progress. Not resetting it in that case is the injected bug.
    fn on_message(&mut self, now: Nanos) {
        if now >= self.backoff_until {
            *self = Connection::default();
        }
    }
}

fn is_response(kind: MessageType) -> bool {
    matches!(
        kind,
        MessageType::MsgAppendResponse
            | MessageType::MsgHeartbeatResponse
            | MessageType::MsgRequestVoteResponse
            | MessageType::MsgRequestPreVoteResponse
            | MessageType::MsgReadIndexResp
    )
}

impl EffectFilter for ReconnectBackoff {
    fn handle(&mut self, node: &mut RaftNode, now: Nanos, input: NodeInput, effects: &Effects) {
        self.now = now;
        if let NodeInput::Message { from, .. } = &input {
            self.peers.entry(*from).or_default().on_message(now);
        }
        node.handle(now, input, effects);
    }

    fn rewrite(&mut self, _: &RaftNode, effects: &mut Vec<NodeEffect>) {
        let now = self.now;
        effects.retain(|effect| match effect {
            NodeEffect::Send { to, message, .. } => {
                is_response(message.get_msg_type())
                    || self.peers.entry(*to).or_default().may_send(now)
            }
            _ => true,
        });
    }
}
