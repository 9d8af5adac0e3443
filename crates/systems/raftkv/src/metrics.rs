//! What `GET /metrics` counts: atomics that the loop, the peers and the HTTP side raise.
//!
//! Counters start at 0 with the process. A counter is declared once, with its name and meaning.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// A number that only grows.
#[derive(Default)]
pub(crate) struct Counter(AtomicU64);

impl Counter {
    pub(crate) fn add(&self, count: u64) {
        self.0.fetch_add(count, Ordering::Relaxed);
    }

    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// Upper bounds of the buckets of [`Latency`], in microseconds; one more holds the rest.
pub(crate) const BUCKETS_MICROS: [u64; 12] =
    [50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 1_000_000];

/// How long something took.
#[derive(Default)]
pub(crate) struct Latency {
    pub(crate) buckets: [Counter; BUCKETS_MICROS.len() + 1],
    pub(crate) sum_micros: Counter,
}

impl Latency {
    pub(crate) fn record(&self, took: Duration) {
        let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        let bucket = BUCKETS_MICROS.partition_point(|&bound| bound < micros);
        self.buckets[bucket].add(1);
        self.sum_micros.add(micros);
    }

    pub(crate) fn count(&self) -> u64 {
        self.buckets.iter().map(Counter::get).sum()
    }
}

/// Why a frame of a peer, or one for a peer, was dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DropReason {
    /// The checksum does not match.
    Checksum,
    /// Longer than a frame may be.
    Oversized,
    /// No frame, or a frame that does not belong here.
    Malformed,
    /// A message in another node's name.
    Forged,
    /// The node's mailbox was full.
    MailboxFull,
    /// The queue to a peer was full.
    QueueFull,
    /// The peer was not connected, or its address is not known.
    Unreachable,
}

impl DropReason {
    /// The names of all reasons, in their order.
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
        /// Everything that is counted.
        #[derive(Default)]
        pub(crate) struct Metrics {
            $(#[doc = $help] pub(crate) $field: Counter,)+
            pub(crate) file_syncs: Latency,
            pub(crate) snapshot_syncs: Latency,
            pub(crate) directory_syncs: Latency,
            /// Dropped frames by [`DropReason`].
            pub(crate) dropped: [Counter; DropReason::NAMES.len()],
            /// HTTP responses by the first digit of their status.
            pub(crate) responses: [Counter; 6],
        }

        impl Metrics {
            /// Name, meaning and value of each plain counter.
            pub(crate) fn counters(&self) -> impl Iterator<Item = (&'static str, &'static str, u64)> {
                [$(($name, $help.trim_ascii(), self.$field.get()),)+].into_iter()
            }
        }
    };
}

metrics! {
    /// Times the node became leader.
    elected: "raftkv_elected_total",
    /// Requests handed to the log, here or through the leader.
    proposals: "raftkv_proposals_total",
    /// Reads answered.
    reads: "raftkv_reads_total",
    /// Entries applied.
    applied: "raftkv_entries_applied_total",
    /// Rounds of the loop.
    rounds: "raftkv_rounds_total",
    /// Inputs handed to the node; divided by the rounds, the size of a batch.
    inputs: "raftkv_inputs_total",
    /// Snapshots of the node's own state.
    snapshots_taken: "raftkv_snapshots_taken_total",
    /// Snapshots sent.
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
    /// Connections of peers that were refused.
    peers_refused: "raftkv_peer_connections_refused_total",
    /// Connections to peers that were made.
    peers_connected: "raftkv_peer_connections_total",
    /// Connections of clients refused because there were too many.
    clients_refused: "raftkv_http_connections_refused_total",
    /// Clients that were refused for their token, certificate, Host or Origin.
    clients_denied: "raftkv_http_denied_total",
}

impl Metrics {
    /// Counts a dropped frame.
    pub(crate) fn drop_frame(&self, reason: DropReason) {
        self.dropped[reason as usize].add(1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latencies_fall_into_their_buckets() {
        let latency = Latency::default();
        for micros in [50, 51, 1_000_000, 2_000_000] {
            latency.record(Duration::from_micros(micros));
        }
        let counts: Vec<u64> = latency.buckets.iter().map(Counter::get).collect();
        assert_eq!(counts, [1, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 1]);
        assert_eq!(latency.count(), 4);
    }

    #[test]
    fn every_reason_has_its_name() {
        assert_eq!(DropReason::Checksum.name(), "checksum");
        assert_eq!(DropReason::MailboxFull.name(), "mailbox-full");
        assert_eq!(DropReason::Unreachable as usize, DropReason::NAMES.len() - 1);
    }
}
