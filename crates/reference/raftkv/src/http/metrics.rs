//! `GET /metrics`: the node's state and counters in the Prometheus text format.

use std::fmt::Write;
use std::sync::atomic::Ordering::Relaxed;

use hyper::StatusCode;
use squall_system::Role;

use super::response::{self, HttpResponse};
use crate::metrics::{BUCKETS_MICROS, FrameDropReason, LatencyHistogram, MetricCounter};
use crate::shared::SharedState;

/// Handles `GET /metrics`.
pub(super) fn metrics(shared: &SharedState) -> HttpResponse {
    let mut text = MetricsText(String::with_capacity(8 << 10));
    node(&mut text, shared);
    let metrics = &shared.metrics;
    for (name, help, value) in metrics.counters() {
        text.single(name, "counter", help, value);
    }
    text.head("raftkv_fsync_seconds", "histogram", "Latency of fsync calls.");
    text.latency("raftkv_fsync_seconds", "kind=\"file\"", &metrics.file_syncs);
    text.latency("raftkv_fsync_seconds", "kind=\"snapshot\"", &metrics.snapshot_syncs);
    text.latency("raftkv_fsync_seconds", "kind=\"directory\"", &metrics.directory_syncs);
    text.head("raftkv_peer_frames_dropped_total", "counter", "Peer frames dropped, by reason.");
    for (name, count) in FrameDropReason::NAMES.iter().zip(&metrics.dropped) {
        let label = format!("reason=\"{name}\"");
        text.sample("raftkv_peer_frames_dropped_total", &label, count.get());
    }
    text.head("raftkv_peer_up", "gauge", "Whether the peer is connected.");
    for id in shared.address_book(|book| book.ids()).iter().filter(|&id| id != shared.settings.id) {
        let up = u64::from(shared.is_up(id));
        text.sample("raftkv_peer_up", &format!("peer=\"{id}\""), up);
    }
    text.head(
        "raftkv_peer_state_differs",
        "gauge",
        "Whether the peer's state digest differs from this node's.",
    );
    let differing = shared.comparison().differing;
    for id in shared.address_book(|book| book.ids()).iter().filter(|&id| id != shared.settings.id) {
        let differs = u64::from(differing.contains(id));
        text.sample("raftkv_peer_state_differs", &format!("peer=\"{id}\""), differs);
    }
    text.head("raftkv_http_answers_total", "counter", "HTTP responses, by status class.");
    for (class, count) in metrics.responses.iter().enumerate().skip(2) {
        text.sample("raftkv_http_answers_total", &format!("status=\"{class}xx\""), count.get());
    }
    response::body(StatusCode::OK, "text/plain; version=0.0.4; charset=utf-8", text.0)
}

fn node(text: &mut MetricsText, shared: &SharedState) {
    let view = shared.raft_status();
    let mut gauge = |name, help, value: u64| text.single(name, "gauge", help, value);
    gauge("raftkv_term", "The current term.", view.term);
    gauge("raftkv_leader", "The ID of the current leader, or 0 if unknown.", view.leader);
    gauge(
        "raftkv_is_leader",
        "Whether this node is the leader.",
        u64::from(view.role == Role::Leader),
    );
    gauge("raftkv_commit_index", "The highest index known to be committed.", view.commit);
    gauge("raftkv_applied_index", "The highest applied index.", view.applied);
    gauge("raftkv_first_index", "The first index in the log.", view.first_index);
    gauge("raftkv_last_index", "The last index in the log.", view.last_index);
    let in_doubt = u64::from(shared.comparison().lacks_majority);
    gauge(
        "raftkv_inconsistent",
        "Whether this node's state differs from that of a majority of the voters.",
        in_doubt,
    );
    gauge(
        "raftkv_state_bytes",
        "Total size of all keys and values.",
        shared.state_bytes.load(Relaxed),
    );
    gauge("raftkv_log_bytes", "Memory used by the log.", shared.log_bytes.load(Relaxed));
    gauge("raftkv_voters", "The number of voters.", view.voters.len() as u64);
    gauge("raftkv_learners", "The number of learners.", view.learners.len() as u64);
}

/// A builder for the Prometheus text format.
struct MetricsText(String);

impl MetricsText {
    fn head(&mut self, name: &str, kind: &str, help: &str) {
        self.line(format_args!("# HELP {name} {help}"));
        self.line(format_args!("# TYPE {name} {kind}"));
    }

    /// Writes a metric that has a single, unlabeled sample.
    fn single(&mut self, name: &str, kind: &str, help: &str, value: u64) {
        self.head(name, kind, help);
        self.line(format_args!("{name} {value}"));
    }

    fn sample(&mut self, name: &str, labels: &str, value: u64) {
        self.line(format_args!("{name}{{{labels}}} {value}"));
    }

    fn latency(&mut self, name: &str, labels: &str, latency: &LatencyHistogram) {
        let mut below = 0;
        let counts = latency.buckets.iter().map(MetricCounter::get);
        for (bound, count) in BUCKETS_MICROS.into_iter().zip(counts) {
            below += count;
            let bound = seconds(bound);
            self.line(format_args!("{name}_bucket{{{labels},le=\"{bound}\"}} {below}"));
        }
        let count = latency.count();
        self.line(format_args!("{name}_bucket{{{labels},le=\"+Inf\"}} {count}"));
        let sum = seconds(latency.sum_micros.get());
        self.line(format_args!("{name}_sum{{{labels}}} {sum}"));
        self.line(format_args!("{name}_count{{{labels}}} {count}"));
    }

    fn line(&mut self, text: std::fmt::Arguments<'_>) {
        writeln!(self.0, "{text}").expect("writing to a String cannot fail");
    }
}

/// Formats microseconds as decimal seconds.
fn seconds(micros: u64) -> String {
    format!("{}.{:06}", micros / 1_000_000, micros % 1_000_000)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn histogram_buckets_are_cumulative() {
        let latency = LatencyHistogram::default();
        latency.record(Duration::from_micros(70));
        latency.record(Duration::from_secs(3));
        let mut page = MetricsText(String::new());
        page.latency("x", "a=\"b\"", &latency);
        assert!(page.0.starts_with("x_bucket{a=\"b\",le=\"0.000050\"} 0\n"), "{}", page.0);
        assert!(page.0.contains("x_bucket{a=\"b\",le=\"1.000000\"} 1\n"), "{}", page.0);
        assert!(page.0.ends_with("le=\"+Inf\"} 2\nx_sum{a=\"b\"} 3.000070\nx_count{a=\"b\"} 2\n"));
    }
}
