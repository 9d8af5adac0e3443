//! The check for unbounded use of the network or the disk, and for work that is repeated needlessly.
//!
//! Under load, no limit on resources suits every correct system: one that takes a snapshot after
//! each entry may write its whole state for every operation. A healthy cluster without clients,
//! however, needs only heartbeats. With `limits.idle`, the simulator therefore leaves the converged
//! cluster alone for a while, on a network so fast that an exchange of messages which sustains
//! itself runs hundreds of times per election timeout.
//!
//! The idle period is divided into five windows. A node fails the check only if it reaches
//! the same limit in every one of them, so finite background work, such as a compaction, is allowed
//! to be of any size.
//!
//! Two kinds of waste need load or faults to appear: log segments that are never deleted, and a
//! snapshot transfer that keeps starting over. They are tracked throughout the run, and reported at
//! the end of the idle period, so `limits.idle` enables the whole check. The simulator ignores that
//! setting unless the system [asks for it](squall_system::Capabilities::conserves_resources).

mod segments;
mod transfers;

use std::collections::BTreeMap;

use squall_system::{EffectKind, MessageKind, Nanos, NodeId, NodeSet};
use squall_trace::text::format_duration;
use squall_trace::{Event, EventKind, Violation, check};

use crate::violation_log::ViolationLog;
use segments::LogSegments;
use transfers::SnapshotTransfers;

check! {
    /// nodes don't waste the network or the disk
    pub enum Resources: Resources {
        /// an idle node kept sending the same entries or snapshot to a peer
        Resent = "resent",
        /// an idle node kept sending a peer 200 messages or 64 KiB per election timeout
        Network = "network",
        /// an idle node kept writing 1 KiB per election timeout
        Disk = "disk",
        /// a node kept 16 log segments whose entries it had compacted long before
        SegmentsKept = "segments-kept",
        /// a leader kept starting a snapshot transfer over, although no message was lost
        SnapshotRestarted = "snapshot-restarted",
    }
}

/// The number of windows in the idle period.
const WINDOWS: usize = 5;

/// The length of a window, in election timeouts.
const WINDOW_TIMEOUTS: u64 = 4;

/// The length of the idle period, in election timeouts.
pub const IDLE_TIMEOUTS: u64 = WINDOWS as u64 * WINDOW_TIMEOUTS;

/// A quantity that is counted for each node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Usage {
    /// The messages that carry the snapshot at this index, or the entries after it.
    Data {
        to: NodeId,
        index: Option<u64>,
    },
    Messages {
        to: NodeId,
    },
    SentBytes {
        to: NodeId,
    },
    WrittenBytes,
}

impl Usage {
    /// Returns the amount per window that is excessive.
    fn limit(self) -> u64 {
        match self {
            Usage::Data { .. } => 1,
            Usage::Messages { .. } => 200 * WINDOW_TIMEOUTS,
            Usage::SentBytes { .. } => (64 << 10) * WINDOW_TIMEOUTS,
            Usage::WrittenBytes => (1 << 10) * WINDOW_TIMEOUTS,
        }
    }

    fn describe(self, total: u64) -> (Resources, String) {
        match self {
            Usage::Data { to, .. } => (
                Resources::Resent,
                format!("sent n{to} the same entries or snapshot {total} times"),
            ),
            Usage::Messages { to } => (Resources::Network, format!("sent n{to} {total} messages")),
            Usage::SentBytes { to } => (Resources::Network, format!("sent n{to} {total} bytes")),
            Usage::WrittenBytes => (Resources::Disk, format!("wrote {total} bytes to its disk")),
        }
    }
}

/// The state of the `resources` check.
#[derive(Debug, Default)]
pub(crate) struct ResourceUsage {
    idle: IdleUsage,
    segments: LogSegments,
    transfers: SnapshotTransfers,
}

impl ResourceUsage {
    #[inline(always)]
    pub(crate) fn observe(&mut self, event: &Event, violations: &mut ViolationLog) {
        self.idle.observe(event, violations);
        self.segments.observe(event);
        self.transfers.observe(event);

        // The next phase ends the idle period.
        if matches!(event.kind, EventKind::Phase { .. }) && !self.idle.nodes.is_empty() {
            let nodes = std::mem::take(&mut self.idle.nodes);
            let kept = nodes.iter().find_map(|node| self.segments.violation(node));
            for violation in kept.into_iter().chain(self.transfers.take_violation()) {
                violations.add(violation);
            }
        }
    }
}

/// The usage of resources during the idle period of a run.
#[derive(Debug, Default)]
struct IdleUsage {
    /// The nodes to check, of which there are none outside the idle period.
    nodes: NodeSet,
    start: Nanos,
    window: Nanos,
    /// For each window, the amount used and the last event that added to it.
    used: BTreeMap<(NodeId, Usage), [(u64, u64); WINDOWS]>,
}

impl IdleUsage {
    #[inline(always)]
    fn observe(&mut self, event: &Event, violations: &mut ViolationLog) {
        match &event.kind {
            &EventKind::Idle { nodes, duration } => {
                self.nodes = nodes;
                self.start = event.at;
                self.window = duration / WINDOWS as u64;
            }
            EventKind::Send { message, summary, .. } if self.nodes.contains(message.to) => {
                let from = message.from;
                let to = message.to;
                let index = summary.index;
                let has_entries = summary.kind == MessageKind::Append && summary.entries > Some(0);
                if summary.kind == MessageKind::Snapshot || has_entries && index.is_some() {
                    self.add(event, (from, Usage::Data { to, index }), 1, violations);
                }
                self.add(event, (from, Usage::Messages { to }), 1, violations);
                self.add(event, (from, Usage::SentBytes { to }), summary.bytes.into(), violations);
            }
            &EventKind::Disk {
                node, act: EffectKind::Append | EffectKind::Write, bytes, ..
            } => {
                self.add(event, (node, Usage::WrittenBytes), bytes, violations);
            }
            _ => {}
        }
    }

    fn add(&mut self, event: &Event, key: (NodeId, Usage), amount: u64, log: &mut ViolationLog) {
        let (node, usage) = key;
        let elapsed = event.at.saturating_sub(self.start);
        let position = (elapsed / self.window.max(1)) as usize;
        if position >= WINDOWS || !self.nodes.contains(node) {
            return;
        }

        let windows = self.used.entry(key).or_default();
        windows[position] = (windows[position].0.saturating_add(amount), event.seq);

        if windows.iter().all(|(used, _)| *used >= usage.limit()) {
            let total = windows.iter().map(|(used, _)| *used).fold(0, u64::saturating_add);
            let (kind, what) = usage.describe(total);
            let elapsed = format_duration(elapsed);
            let message = format!("n{node} {what} during {elapsed} without clients or faults");
            log.add(
                Violation::new(kind, message).with_events(&windows.map(|(_, seq)| (node, seq))),
            );
        }
    }
}
