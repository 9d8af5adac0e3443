//! Bugs in persisting state and in recovering it after a restart (*Raft §5.1 and §7; Protocol-Aware
//! Recovery, FAST '18*).

use squall::InjectedBug;
use squall_node::semantics::{CommitPersistence, SnapshotIndexSource};
use squall_node::store::Store;
use squall_node::{Config, RaftNode};
use squall_system::{BootContext, FilePath, Halt, HaltReason, System};

use crate::InjectionPoint;
use crate::filter::{Effects, NodeEffect};

pub(crate) static BUGS: &[InjectedBug<InjectionPoint>] = &[
    InjectedBug {
        id: "older-release-skips",
        description: "a node running the older version skips commands that only the newer version \
             understands",
        origin: "a common rolling-upgrade bug, where unknown commands are logged and ignored",
        trigger: "the cluster runs a mix of both versions",
        expected: &[
            "state-machine-safety",
            "snapshot-prefix",
            "linearizable",
            "convergence",
            "liveness",
        ],
        scenario: "upgrades",
        max_seeds: 20,
        injection: InjectionPoint::Options(|options| options.semantics.skip_newer = true),
    },
    InjectedBug {
        id: "snapshot-before-apply",
        description: "a snapshot is labeled with the commit index, but contains the state at the applied \
             index",
        origin: "etcd raftexample, fixed by cb14cdd77 and be2167eba (2020, 2021)",
        trigger: "a snapshot is taken under load, and a node later restarts from it or installs it",
        expected: &["snapshot-prefix", "state-machine-safety", "linearizable", "convergence"],
        scenario: "snapshot-storm",
        max_seeds: 20,
        injection: InjectionPoint::Options(|options| {
            options.semantics.apply_on_next_tick = true;
            options.semantics.snapshot_index = SnapshotIndexSource::Committed;
        }),
    },
    InjectedBug {
        id: "double-apply",
        description: "the persisted applied index is one behind the persisted state, so a restart \
             applies an entry twice",
        origin: "etcd #14685",
        trigger: "a node crashes after applying an entry that isn't idempotent",
        expected: &["snapshot-prefix", "state-machine-safety", "linearizable", "convergence"],
        scenario: "snapshot-storm",
        max_seeds: 5,
        injection: InjectionPoint::Options(|options| {
            options.semantics.snapshot_index = SnapshotIndexSource::AppliedMinusOne
        }),
    },
    InjectedBug {
        id: "restore-after-replay",
        description: "recovery replays the log first, and then overwrites the result with the older \
             snapshot",
        origin: "etcd raftexample, fixed by cb14cdd77 (2020)",
        trigger: "a node restarts with committed entries after its snapshot",
        expected: &["snapshot-prefix", "state-machine-safety", "linearizable", "convergence"],
        scenario: "crashes",
        max_seeds: 10,
        injection: InjectionPoint::Options(|options| options.semantics.restore_last = true),
    },
    InjectedBug {
        id: "replay-ignores-snapshot",
        description: "recovery ignores the snapshot and replays the log from the beginning",
        origin: "etcd raftexample, fixed by 0af1679b6 (etcd #7056)",
        trigger: "a node restarts after its log has been compacted",
        expected: &["sut"],
        scenario: "snapshot-storm",
        max_seeds: 10,
        injection: InjectionPoint::Startup(ignore_snapshots),
    },
    InjectedBug {
        id: "big-entry-unreadable",
        description: "recovery rejects large log records as corrupt, although the node is allowed to \
             write them",
        origin: "etcd, fixed by ccf477d12 (the decoder rejected entries above 10 MB)",
        trigger: "a node restarts after writing a record with many or large entries",
        expected: &["sut"],
        scenario: "boundary-values",
        max_seeds: 10,
        injection: InjectionPoint::Options(|options| options.record_bytes_max = 8 << 10),
    },
    InjectedBug {
        id: "bitrot-as-torn-tail",
        description: "recovery truncates the log at the first bad checksum, even in the middle of the log",
        origin: "Protocol-Aware Recovery, FAST '18: LogCabin, etcd and others",
        trigger: "bit rot corrupts the middle of a log",
        expected: &[
            "log-persistence",
            "leader-completeness",
            "durability",
            "commit-monotonic",
            "vote-persistence",
            "term-monotonic",
            "config-safety",
            "sut",
        ],
        scenario: "disk-storm",
        max_seeds: 50,
        injection: InjectionPoint::Startup(truncate_corruption),
    },
    InjectedBug {
        id: "commit-not-saved",
        description: "the commit index isn't persisted, so a restarted node reverts to the configuration \
             in its snapshot",
        origin: "etcd #7625, #11284",
        trigger: "a node restarts after applying a membership change",
        expected: &["election-safety", "leader-completeness", "commit-monotonic"],
        scenario: "grow-and-shrink",
        max_seeds: 100,
        injection: InjectionPoint::Options(|options| {
            options.semantics.commit = CommitPersistence::Snapshot
        }),
    },
    InjectedBug {
        id: "applied-ahead-of-commit",
        description: "the commit index is only persisted when new entries are written, so the snapshot \
             index can exceed the persisted commit index",
        origin: "tikv #4560",
        trigger: "a node crashes right after taking a snapshot",
        expected: &["sut", "commit-monotonic"],
        scenario: "snapshot-storm",
        max_seeds: 10,
        injection: InjectionPoint::Options(|options| {
            options.semantics.commit = CommitPersistence::WithEntries
        }),
    },
    InjectedBug {
        id: "doubtful-tail-trusted",
        description: "after a failed fsync, recovery reads the end of the log from the page cache and \
             assumes it is durable, instead of rewriting it",
        origin: "Squall's built-in node before 698394f; Rebello et al., ATC '20",
        trigger: "a failed fsync drops the dirty pages, the node restarts, and then the power fails",
        expected: &[
            "log-persistence",
            "durability",
            "vote-persistence",
            "leader-completeness",
            "sut",
        ],
        scenario: "disk-storm",
        max_seeds: 100,
        injection: InjectionPoint::Startup(skip_tail_rewrite),
    },
    InjectedBug {
        id: "blank-disk-accepted",
        description: "a node that has lost its disk starts from scratch under its old ID",
        origin: "Squall's built-in node before 698394f; etcd requires a new member ID instead",
        trigger: "a disk is replaced",
        expected: &[
            "vote-persistence",
            "term-monotonic",
            "log-persistence",
            "durability",
            "commit-monotonic",
        ],
        scenario: "disk-storm",
        max_seeds: 30,
        injection: InjectionPoint::Boot(|boot| BootContext { has_prior_state: false, ..boot }),
    },
];

/// Hides the snapshot files from recovery.
fn ignore_snapshots(
    config: &Config,
    boot: BootContext,
    effects: &Effects,
) -> Result<RaftNode, Halt> {
    // Reads see the queued effects, so queuing the removals hides the files. They are taken out of
    // the queue again before they can run.
    let hidden = effects.list("snap").unwrap_or_default();
    for path in &hidden {
        effects.push(NodeEffect::Remove { path: path.clone() });
    }
    let node = RaftNode::boot(config, boot, effects)?;
    effects.rewrite_from(0, |mut list| list.split_off(hidden.len()));
    Ok(node)
}

/// Truncates the log at each point of corruption until recovery succeeds.
fn truncate_corruption(
    config: &Config,
    boot: BootContext,
    effects: &Effects,
) -> Result<RaftNode, Halt> {
    loop {
        // Open the store only to find the next corruption, and discard the effects of doing so.
        let repaired = effects.len();
        let opened = Store::open(config, effects);
        effects.rewrite_from(repaired, |_| Vec::new());

        let Err(halt) = opened else { break };
        if !truncate_at_corruption(&halt, effects) {
            break;
        }
    }
    RaftNode::boot(config, boot, effects)
}

/// Truncates the log at the corruption reported in `halt`, and deletes all later segments. Returns
/// `false` if there is nothing to truncate.
fn truncate_at_corruption(halt: &Halt, effects: &Effects) -> bool {
    let Some((path, at)) = corruption_location(halt) else { return false };
    let Ok(segments) = effects.list("wal") else { return false };
    let later: Vec<FilePath> = segments.into_iter().filter(|segment| **segment > *path).collect();
    let len = effects.read(&path).ok().flatten().map_or(0, |bytes| bytes.len() as u64);
    if later.is_empty() && at >= len {
        return false;
    }

    effects.push(NodeEffect::Truncate { path, len: at });
    for path in later {
        effects.push(NodeEffect::Remove { path });
    }
    true
}

/// Parses the file and offset from a corruption message of the form `wal/1.wal at byte 512: ...`.
fn corruption_location(halt: &Halt) -> Option<(FilePath, u64)> {
    if halt.reason != HaltReason::Corrupt {
        return None;
    }
    let (location, _) = halt.detail.split_once(": ")?;
    let (path, byte) = location.split_once(" at byte ")?;
    Some((path.into(), byte.parse().ok()?))
}

/// Starts the node, but skips the recovery step that rewrites the possibly unsynced tail of the
/// log.
fn skip_tail_rewrite(
    config: &Config,
    boot: BootContext,
    effects: &Effects,
) -> Result<RaftNode, Halt> {
    let node = RaftNode::boot(config, boot, effects)?;
    effects.rewrite_from(0, |mut list| {
        list.retain(|effect| !matches!(effect, NodeEffect::Write { .. }));
        list
    });
    Ok(node)
}
