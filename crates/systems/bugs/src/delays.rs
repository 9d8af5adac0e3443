//! Flaws that break no promise and only make recovery slower (*Raft §5.2, §5.3, §9.3*). No single
//! run shows them: they are found by how long recoveries take over many seeds.

use raft::eraftpb::MessageType;
use squall_system::{Boot, Nanos, NodeId, Random, System};

use crate::Plant;
use crate::planted::{Effect, Effects, Filter, Input};
use squall::InjectedBug;
use squall_node::RaftNode;
use squall_scenario::RecoveryBounds;

pub(crate) static FLAWS: &[InjectedBug<Plant>] = &[
    InjectedBug {
        id: "same-random-timeouts",
        about: "all nodes seed their random numbers alike, so nodes that start together draw the \
                same election timeouts and split the votes",
        origin: "canonical/raft #197; etcd #15784",
        trigger: "a majority of the nodes starts at the same time",
        expected: &[RecoveryBounds::BROKEN],
        scenario: "power-cuts",
        max_seeds: 40,
        injection: Plant::Boot(seed_alike),
    },
    InjectedBug {
        id: "probe-entry-by-entry",
        about: "a follower that rejects entries does not report where its log ends, so a new \
                leader goes back one entry per round trip",
        origin: "etcd #2002, fixed in #2021",
        trigger: "a quorum needs a follower that has missed many entries",
        expected: &[RecoveryBounds::BROKEN],
        scenario: "power-cuts",
        max_seeds: 40,
        injection: Plant::Effects(|_, effects| hide_hints(effects)),
    },
    InjectedBug {
        id: "reconnect-backoff",
        about: "a node waits longer after each failed connection to a peer, up to many election \
                timeouts, and does not notice that the peer is back",
        origin: "CockroachDB #10643; hashicorp/raft #494",
        trigger: "a node that a quorum needs returns after a while",
        expected: &[RecoveryBounds::BROKEN],
        scenario: "power-cuts",
        max_seeds: 40,
        injection: Plant::Filter(|| Box::<BacksOff>::default()),
    },
];

/// Every node draws its election timeouts from the same numbers.
fn seed_alike(boot: Boot) -> Boot {
    Boot { random: Box::new(Unseeded { own: Some(boot.random), state: 1 }), ..boot }
}

/// A generator that was never seeded.
struct Unseeded {
    /// Where the first number is from: it names the start of the node, and must be unique.
    own: Option<Box<dyn Random>>,
    state: u64,
}

impl Random for Unseeded {
    fn next_u64(&mut self) -> u64 {
        if let Some(mut own) = self.own.take() {
            return own.next_u64();
        }
        // Knuth's MMIX generator; its high bits are good enough for a timeout.
        self.state = self
            .state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        self.state
    }
}

/// Rejections report that the entry before does not match, and nothing else.
fn hide_hints(effects: &mut [Effect]) {
    for effect in effects {
        if let Effect::Send { message, .. } = effect
            && message.get_msg_type() == MessageType::MsgAppendResponse
            && message.reject
        {
            message.reject_hint = message.index.saturating_sub(1);
            message.log_term = 0;
        }
    }
}

/// A connection counts as broken when a peer has not answered for so long.
const SILENCE: Nanos = 100_000_000;
/// The wait after the first failure; each further one doubles it.
const WAIT: Nanos = 300_000_000;
/// Doublings of the wait, at most.
const DOUBLINGS: u32 = 3;

/// Requests to a peer that did not answer are dropped for a while. Answers leave by the connection
/// on which the peer asked.
#[derive(Default)]
struct BacksOff {
    now: Nanos,
    peers: Vec<Connection>,
}

/// What a node knows of its connection to a peer.
#[derive(Clone, Default)]
struct Connection {
    /// Since when messages are sent and nothing is heard.
    unanswered: Option<Nanos>,
    /// Failures since the last success.
    failures: u32,
    /// Until then nothing is sent.
    closed: Nanos,
}

impl BacksOff {
    fn peer(&mut self, id: NodeId) -> &mut Connection {
        let place = id as usize;
        if self.peers.len() <= place {
            self.peers.resize(place + 1, Connection::default());
        }
        &mut self.peers[place]
    }
}

impl Connection {
    /// Whether a message leaves.
    fn sends(&mut self, now: Nanos) -> bool {
        if now < self.closed {
            return false;
        }
        let since = *self.unanswered.get_or_insert(now);
        if now < since + SILENCE {
            return true;
        }
        self.closed = now + (WAIT << self.failures);
        self.failures = (self.failures + 1).min(DOUBLINGS);
        self.unanswered = None;
        false
    }

    /// A message arrived. It does not open a connection that is closed.
    fn hears(&mut self, now: Nanos) {
        if now >= self.closed {
            *self = Connection::default();
        }
    }
}

fn is_answer(kind: MessageType) -> bool {
    matches!(
        kind,
        MessageType::MsgAppendResponse
            | MessageType::MsgHeartbeatResponse
            | MessageType::MsgRequestVoteResponse
            | MessageType::MsgRequestPreVoteResponse
            | MessageType::MsgReadIndexResp
    )
}

impl Filter for BacksOff {
    fn handle(&mut self, node: &mut RaftNode, now: Nanos, input: Input, effects: &Effects) {
        self.now = now;
        if let Input::Message { from, .. } = &input {
            self.peer(*from).hears(now);
        }
        node.handle(now, input, effects);
    }

    fn rewrite(&mut self, _: &RaftNode, effects: &mut Vec<Effect>) {
        let now = self.now;
        effects.retain(|effect| match effect {
            Effect::Send { to, message, .. } => {
                is_answer(message.get_msg_type()) || self.peer(*to).sends(now)
            }
            _ => true,
        });
    }
}
