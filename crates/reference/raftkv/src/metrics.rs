//! The counters and histograms behind `GET /metrics`.
//!
//! All of them are atomics that any thread can update, and start at zero when the process starts.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// A monotonic counter.
#[derive(Default)]
pub(crate) struct MetricCounter(AtomicU64);

impl MetricCounter {
    pub(crate) fn add(&self, count: u64) {
        self.0.fetch_add(count, Ordering::Relaxed);
    }

    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// The inclusive upper bounds of the [`LatencyHistogram`] buckets, in microseconds. A final bucket holds all
/// larger values.
pub(crate) const BUCKETS_MICROS: [u64; 12] =
    [50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 1_000_000];

/// A latency histogram.
#[derive(Default)]
pub(crate) struct LatencyHistogram {
    pub(crate) buckets: [MetricCounter; BUCKETS_MICROS.len() + 1],
    pub(crate) sum_micros: MetricCounter,
}

impl LatencyHistogram {
    pub(crate) fn record(&self, took: Duration) {
        let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        let bucket = BUCKETS_MICROS.partition_point(|&bound| bound < micros);
        self.buckets[bucket].add(1);
        self.sum_micros.add(micros);
    }

    pub(crate) fn count(&self) -> u64 {
        self.buckets.iter().map(MetricCounter::get).sum()
    }
}

/// The reason an incoming or outgoing peer frame was dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FrameDropReason {
    /// The checksum does not match.
    Checksum,
    /// The frame exceeds the size limit.
    Oversized,
    /// The frame cannot be decoded, or is not valid in this direction.
    Malformed,
    /// The message's sender or recipient does not match the connection.
    Forged,
    /// The driver's mailbox was full.
    MailboxFull,
    /// The peer's send queue was full.
    QueueFull,
    /// The peer was not connected, or its address is unknown.
    Unreachable,
}

impl FrameDropReason {
    /// The metric label of each variant, in declaration order.
    pub(crate) const NAMES: [&str; 7] = [
        "checksum",
        "oversized",
        "malformed",
        "forged",
        "mailbox-full",
        "queue-full",
        "unreachable",
    ];

    pub(crate) fn name(self) -> &'static str {
        Self::NAMES[self as usize]
    }
}

macro_rules! metrics {
    ($(#[doc = $help:literal] $field:ident: $name:literal,)+) => {
        /// All metrics of the process.
        #[derive(Default)]
        pub(crate) struct Metrics {
            $(#[doc = $help] pub(crate) $field: MetricCounter,)+
            pub(crate) file_syncs: LatencyHistogram,
            pub(crate) snapshot_syncs: LatencyHistogram,
            pub(crate) directory_syncs: LatencyHistogram,
            /// Dropped frames, indexed by [`FrameDropReason`].
            pub(crate) dropped: [MetricCounter; FrameDropReason::NAMES.len()],
            /// HTTP responses, indexed by the first digit of the status code.
            pub(crate) responses: [MetricCounter; 6],
        }

        impl Metrics {
            /// Returns the name, help text and value of each unlabeled counter.
            pub(crate) fn counters(&self) -> impl Iterator<Item = (&'static str, &'static str, u64)> {
                [$(($name, $help.trim_ascii(), self.$field.get()),)+].into_iter()
            }
        }
    };
}

metrics! {
    /// Elections won by this node.
    elected: "raftkv_elected_total",
    /// Proposals submitted, locally or through the leader.
    proposals: "raftkv_proposals_total",
    /// Reads served.
    reads: "raftkv_reads_total",
    /// Entries applied.
    applied: "raftkv_entries_applied_total",
    /// Batches processed by the main loop.
    rounds: "raftkv_rounds_total",
    /// Inputs passed to the node. Divide by the rounds to get the mean batch size.
    inputs: "raftkv_inputs_total",
    /// Snapshots taken of the local state.
    snapshots_taken: "raftkv_snapshots_taken_total",
    /// Snapshots sent to followers.
    snapshots_sent: "raftkv_snapshots_sent_total",
    /// Snapshots installed from a leader.
    snapshots_installed: "raftkv_snapshots_installed_total",
    /// Bytes written to files.
    written_bytes: "raftkv_written_bytes_total",
    /// Frames sent to peers.
    frames_sent: "raftkv_peer_frames_sent_total",
    /// Frames received from peers.
    frames_received: "raftkv_peer_frames_received_total",
    /// Bytes sent to peers.
    bytes_sent: "raftkv_peer_bytes_sent_total",
    /// Bytes received from peers.
    bytes_received: "raftkv_peer_bytes_received_total",
    /// Incoming peer connections that were rejected.
    peers_refused: "raftkv_peer_connections_refused_total",
    /// Outgoing peer connections that were established.
    peers_connected: "raftkv_peer_connections_total",
    /// Client connections rejected because of the connection limit.
    clients_refused: "raftkv_http_connections_refused_total",
    /// Idle client connections closed to make room for new ones.
    clients_evicted: "raftkv_http_connections_evicted_total",
    /// Clients rejected because of their token, certificate, Host or Origin.
    clients_denied: "raftkv_http_denied_total",
}

impl Metrics {
    pub(crate) fn drop_frame(&self, reason: FrameDropReason) {
        self.dropped[reason as usize].add(1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latencies_fall_into_their_buckets() {
        let latency = LatencyHistogram::default();
        for micros in [50, 51, 1_000_000, 2_000_000] {
            latency.record(Duration::from_micros(micros));
        }
        let counts: Vec<u64> = latency.buckets.iter().map(MetricCounter::get).collect();
        assert_eq!(counts, [1, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 1]);
        assert_eq!(latency.count(), 4);
    }

    #[test]
    fn drop_reason_names_match_variants() {
        assert_eq!(FrameDropReason::Checksum.name(), "checksum");
        assert_eq!(FrameDropReason::MailboxFull.name(), "mailbox-full");
        assert_eq!(FrameDropReason::Unreachable as usize, FrameDropReason::NAMES.len() - 1);
    }
}
