//! Bugs in handling disk errors and in making files durable (*Protocol-Aware Recovery, FAST '18;
//! PostgreSQL's "fsyncgate", 2018*).

use squall_system::{Boot, EffectKind, Halt, HaltReason, Nanos, Note, System};

use crate::Plant;
use crate::order::move_first;
use crate::planted::{Effect, Effects, Filter, Input};
use squall::InjectedBug;
use squall_node::{Config, RaftNode};

pub(crate) static FLAWS: &[InjectedBug<Plant>] = &[
    InjectedBug {
        id: "persist-error-ignored",
        about: "a node continues after a failed write or sync as if it had succeeded",
        origin: "etcd raftexample still ignores what wal.Save returns",
        trigger: "a disk error, and then a restart",
        expected: &["durability", "vote-kept", "log-kept", "election-safety", "sut"],
        scenario: "disk-storm",
        max_seeds: 20,
        injection: Plant::Filter(|| Box::new(IgnoresFailure::of(Ignored::Any))),
    },
    InjectedBug {
        id: "fsync-retry",
        about: "a failed sync is repeated, and its success is taken for durability",
        origin: "fsyncgate, PostgreSQL 2018",
        trigger: "a failed sync drops the dirty pages, and power is lost later",
        expected: &["durability", "vote-kept", "log-kept", "election-safety", "sut"],
        scenario: "disk-storm",
        max_seeds: 50,
        injection: Plant::Filter(|| Box::new(IgnoresFailure::of(Ignored::Sync))),
    },
    InjectedBug {
        id: "torn-tail-fatal",
        about: "a node does not start if power loss tore the last record of its log",
        origin: "etcd #5230, fixed in bd9f1584d",
        trigger: "power is lost during a write",
        expected: &["sut/halt", "liveness"],
        scenario: "crashes",
        max_seeds: 5,
        injection: Plant::Filter(|| Box::new(NoTornTail)),
    },
    InjectedBug {
        id: "release-before-sync",
        about: "old log segments are removed before the data that replaces them is durable",
        origin: "etcd #7628, fixed in 50517039a",
        trigger: "power is lost while the log is compacted",
        expected: &["durability", "log-kept", "sut"],
        scenario: "snapshot-storm",
        max_seeds: 100,
        injection: Plant::Effects(|_, effects| {
            move_first(effects, |effect| matches!(effect, Effect::Remove { .. }));
        }),
    },
    InjectedBug {
        id: "segment-name-not-synced",
        about: "the content of a new log segment is synced, but never its name",
        origin: "All File Systems Are Not Created Equal, OSDI'14",
        trigger: "power is lost after a new segment of the log was begun",
        expected: &["durability", "vote-kept", "log-kept", "sut"],
        scenario: "crashes",
        max_seeds: 20,
        injection: Plant::Effects(|_, effects| {
            effects.retain(|effect| !matches!(effect, Effect::SyncDir { dir } if &**dir == "wal"));
        }),
    },
];

/// The effect kinds that correspond to fsync.
const SYNCS: [EffectKind; 2] = [EffectKind::Sync, EffectKind::SyncDir];

/// The disk failures that are hidden from the node.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Ignored {
    /// Every failure. The failed effect is skipped.
    Any,
    /// Only fsync failures. The failed fsync is retried.
    Sync,
}

/// Hides a disk failure from the node, and resubmits the effects that were dropped because of it.
struct IgnoresFailure {
    ignored: Ignored,
    /// The effects of the previous step.
    turn: Vec<Effect>,
}

impl IgnoresFailure {
    fn of(ignored: Ignored) -> Self {
        IgnoresFailure { ignored, turn: Vec::new() }
    }
}

impl Filter for IgnoresFailure {
    fn handle(&mut self, node: &mut RaftNode, now: Nanos, input: Input, effects: &Effects) {
        let Input::DiskFailed(failure) = &input else {
            return node.handle(now, input, effects);
        };
        let rest = self.turn.len() - failure.dropped;
        let from = match self.ignored {
            Ignored::Any => rest,
            Ignored::Sync if SYNCS.iter().any(|kind| failure.effect == kind.name()) => rest - 1,
            Ignored::Sync => return node.handle(now, input, effects),
        };
        self.turn.drain(from..).for_each(|effect| effects.push(effect));
    }

    fn rewrite(&mut self, _: &RaftNode, effects: &mut Vec<Effect>) {
        self.turn.clone_from(effects);
    }
}

/// Refuses to start if recovery had to truncate a torn record.
struct NoTornTail;

impl Filter for NoTornTail {
    fn boot(&mut self, config: &Config, boot: Boot, effects: &Effects) -> Result<RaftNode, Halt> {
        let node = RaftNode::boot(config, boot, effects)?;
        let mut torn = None;
        effects.rewrite(0, |list| {
            torn = list.iter().find_map(|effect| match effect {
                Effect::Note(Note::TailCut { bytes }) => Some(*bytes),
                _ => None,
            });
            list
        });
        match torn {
            None => Ok(node),
            Some(bytes) => {
                let detail = format!("unexpected end of the log: {bytes} bytes of no record");
                Err(Halt { reason: HaltReason::Corrupt, detail })
            }
        }
    }
}
