//! Bugs in handling disk errors and in making files durable (*Protocol-Aware Recovery, FAST '18;
//! PostgreSQL's "fsyncgate", 2018*).

use squall::InjectedBug;
use squall_node::{Config, RaftNode};
use squall_system::{BootContext, EffectKind, Halt, HaltReason, Nanos, RaftEvent, System};

use crate::InjectionPoint;
use crate::filter::{EffectFilter, Effects, NodeEffect, NodeInput};
use crate::order::{NEVER_DURABLE, move_before_disk};

pub(crate) static BUGS: &[InjectedBug<InjectionPoint>] = &[
    InjectedBug {
        id: "persist-error-ignored",
        description: "a failed write or fsync is ignored, and the node continues as if it had succeeded",
        origin: "etcd raftexample, which ignores the error from wal.Save",
        trigger: "a disk error is followed by a restart",
        expected: NEVER_DURABLE,
        scenario: "disk-storm",
        max_seeds: 20,
        injection: InjectionPoint::Filter(|| Box::new(IgnoresFailure::new(IgnoredFailures::Any))),
    },
    InjectedBug {
        id: "fsync-retry",
        description: "a failed fsync is retried, and the data is assumed to be durable if the retry \
             succeeds",
        origin: "fsyncgate, PostgreSQL 2018",
        trigger: "a failed fsync drops the dirty pages, and a power failure follows",
        expected: &["durability", "vote-persistence", "log-persistence", "election-safety", "sut"],
        scenario: "disk-storm",
        max_seeds: 50,
        injection: InjectionPoint::Filter(|| Box::new(IgnoresFailure::new(IgnoredFailures::Sync))),
    },
    InjectedBug {
        id: "torn-tail-fatal",
        description: "a node refuses to start if the last record of its log is torn",
        origin: "etcd #5230, fixed in bd9f1584d",
        trigger: "the power fails during a write",
        expected: &["sut/halt", "liveness"],
        scenario: "crashes",
        max_seeds: 5,
        injection: InjectionPoint::Startup(reject_torn_tail),
    },
    InjectedBug {
        id: "release-before-sync",
        description: "old log segments are deleted before the data that replaces them is durable",
        origin: "etcd #7628, fixed in 50517039a",
        trigger: "the power fails during log compaction",
        expected: &["durability", "log-persistence", "sut"],
        scenario: "snapshot-storm",
        max_seeds: 100,
        injection: InjectionPoint::Effects(|_, effects| {
            move_before_disk(effects, |effect| matches!(effect, NodeEffect::Remove { .. }));
        }),
    },
    InjectedBug {
        id: "segment-name-not-synced",
        description: "a new log segment is fsynced, but its directory is not",
        origin: "All File Systems Are Not Created Equal, OSDI'14",
        trigger: "the power fails after a new log segment is created",
        expected: &["durability", "vote-persistence", "log-persistence", "sut"],
        scenario: "crashes",
        max_seeds: 20,
        injection: InjectionPoint::Effects(|_, effects| {
            effects
                .retain(|effect| !matches!(effect, NodeEffect::SyncDir { dir } if &**dir == "wal"));
        }),
    },
];

/// The effect kinds that correspond to fsync.
const SYNCS: [EffectKind; 2] = [EffectKind::Sync, EffectKind::SyncDir];

/// The kinds of disk failure to hide from the node.
#[derive(Clone, Copy, PartialEq, Eq)]
enum IgnoredFailures {
    /// Hide every failure, and skip the failed effect.
    Any,
    /// Hide only fsync failures, and retry the failed fsync.
    Sync,
}

/// Hides a disk failure from the node, and resubmits the effects that were dropped because of it.
struct IgnoresFailure {
    ignored: IgnoredFailures,
    /// The effects that the node produced for the previous batch of inputs.
    last_effects: Vec<NodeEffect>,
}

impl IgnoresFailure {
    fn new(ignored: IgnoredFailures) -> Self {
        IgnoresFailure { ignored, last_effects: Vec::new() }
    }
}

impl EffectFilter for IgnoresFailure {
    fn handle(&mut self, node: &mut RaftNode, now: Nanos, input: NodeInput, effects: &Effects) {
        let NodeInput::DiskFailed(failure) = &input else {
            return node.handle(now, input, effects);
        };

        // The dropped effects are the last ones of the batch, and the failed one precedes them.
        let rest = self.last_effects.len() - failure.dropped;
        let from = match self.ignored {
            IgnoredFailures::Any => rest,
            IgnoredFailures::Sync if SYNCS.iter().any(|kind| failure.effect == kind.name()) => {
                rest - 1
            }
            IgnoredFailures::Sync => return node.handle(now, input, effects),
        };
        for effect in self.last_effects.drain(from..) {
            effects.push(effect);
        }
    }

    fn rewrite(&mut self, _: &RaftNode, effects: &mut Vec<NodeEffect>) {
        self.last_effects.clone_from(effects);
    }
}

/// Refuses to start if recovery had to truncate a torn record.
fn reject_torn_tail(
    config: &Config,
    boot: BootContext,
    effects: &Effects,
) -> Result<RaftNode, Halt> {
    let node = RaftNode::boot(config, boot, effects)?;

    let mut torn = None;
    effects.rewrite_from(0, |list| {
        torn = list.iter().find_map(|effect| match effect {
            NodeEffect::RaftEvent(RaftEvent::TornTail { bytes }) => Some(*bytes),
            _ => None,
        });
        list
    });

    match torn {
        None => Ok(node),
        Some(bytes) => {
            let detail =
                format!("unexpected end of log: {bytes} trailing bytes are not a valid record");
            Err(Halt { reason: HaltReason::Corrupt, detail })
        }
    }
}
