//! The keys of a description that make the test of a server less demanding.
//!
//! Each of them is a legitimate declaration, but each can also hide a bug. With `max-nodes = 3`, for
//! example, a server that miscounts a quorum of five passes every sweep. A result therefore names the
//! keys that it rests on, whether or not they have made a difference in its runs.

use squall_scenario::format_duration;
use squall_trace::account::{Note, NoteKind};

use crate::Server;
use crate::description::EXPIRY_PAUSE;

squall_system::named! {
    /// A key of a description that relaxes a check, or that keeps a situation from being tested.
    pub enum RelaxingKey {
        /// Smaller clusters are not tested.
        MinNodes = "min-nodes",
        /// Larger clusters are not tested.
        MaxNodes = "max-nodes",
        /// A majority need not be enough to serve the clients.
        MaxUnavailable = "max-unavailable",
        /// Replication is not tested.
        SingleNode = "single-node",
        /// Restarts and durability are not tested.
        Volatile = "volatile",
        /// Larger values are not tested.
        MaxValueBytes = "max-value-bytes",
        /// No fault hits a node's first start.
        FirstStartFaults = "faults.first-start",
        /// No bits flip.
        DamageFaults = "faults.damage",
        /// Timers may be late, which leaves some schedules untested.
        TimerSlack = "timer-slack",
        /// A stall may last longer than usual.
        RecoveryDeadline = "recovery-deadline",
        /// Whatever lasts longer than this pause never expires.
        MaxPause = "max-pause",
        /// A request may go unanswered.
        AlwaysReplies = "always-replies",
        /// Reads need not be linearizable.
        StaleReads = "stale-reads",
        /// A node may become a member without a request.
        AutoJoin = "auto-join",
        /// The listed exits are no failures.
        ExpectedExits = "expected-exits",
        /// The listed exits are no failures soon after a disk error.
        DiskErrorExits = "disk-error-exits",
        /// A graceful stop may end with another status.
        StopStatus = "stop-status",
        /// A node may exit once its removal has been requested.
        RemovedLine = "log.removed",
        /// A node may stay out of service after a disk error.
        RestartAfterDiskError = "restart-after-disk-error",
        /// A node may report its log and its vote as durable without a sync.
        SkipsSync = "skips-sync",
        /// Half of the voters may commit an entry.
        HalfQuorumCommits = "half-quorum-commits",
        /// A power failure leaves the listed files intact.
        UnsyncedFiles = "unsynced-files",
    }
}

impl Server {
    /// Returns each key of the description that relaxes the test, with the text that shows it in a
    /// result, such as `max-nodes = 3`.
    #[must_use]
    pub fn relaxing_keys(&self) -> Vec<(RelaxingKey, String)> {
        let keys = RelaxingKey::ALL.into_iter();
        keys.filter_map(|key| Some((key, self.format_if_relaxing(key)?))).collect()
    }

    /// Returns the notes on everything that the description leaves unchecked.
    pub(crate) fn describe_relaxations(&self) -> Vec<Note> {
        let keys = self.relaxing_keys().into_iter().map(|(_, text)| text);
        let mut notes =
            Vec::from_iter(Note::list(NoteKind::Relaxed, "the test is relaxed by", keys));

        notes.extend(self.describe_missing_writes());
        if !self.description.is_single_node {
            notes.extend(self.describe_fixed_size());
            notes.extend(self.describe_missing_events());
        }
        notes
    }

    /// Returns a note if the cluster could have five voters, but the description can't start them.
    fn describe_fixed_size(&self) -> Option<Note> {
        let description = &self.description;
        let is_fixed = description.max_nodes == u64::MAX && !description.adapts_to_cluster_size();
        let text = "without `{cluster}` or `{nodes}`, no run has five voters";
        is_fixed.then(|| Note::sentence(NoteKind::Minor, text))
    }

    /// Returns a note about the kinds of write that the clients lack, and that some bugs need.
    fn describe_missing_writes(&self) -> Option<Note> {
        if !self.description.has_clients() {
            return None;
        }

        let capabilities = self.description.capabilities();
        let (keys, bugs) = match (capabilities.delete, capabilities.append) {
            (true, true) => return None,
            (false, true) => ("`delete`", "a restore that keeps old keys"),
            (true, false) => ("`append`", "a repeated write"),
            (false, false) => {
                ("`delete` and `append`", "a restore that keeps old keys or a repeated write")
            }
        };
        Some(Note::sentence(NoteKind::Unused, format!("without {keys}, {bugs} may pass")))
    }

    /// Returns the notes about the checks that are off, because the server lacks their Raft events.
    fn describe_missing_events(&self) -> Vec<Note> {
        let events = self.description.raft_events;
        if events.listed.is_empty() {
            let text = "without `raft-events`, Raft's invariants were not checked";
            return vec![Note::sentence(NoteKind::CheckOff, text)];
        }

        // A node that forgets its term or skips a sync would pass, which is the gravest gap.
        let mut notes = Vec::from_iter(Note::unchecked_restarts(events.listed));

        let heading = "`raft-events` lacks the events for";
        notes.extend(Note::list(NoteKind::CheckOff, heading, events.disabled_checks()));
        notes
    }

    /// Formats `key` with its value, unless that is as demanding as the default.
    fn format_if_relaxing(&self, key: RelaxingKey) -> Option<String> {
        let description = &self.description;
        let exits = &description.expected_exits;

        match key {
            RelaxingKey::MinNodes => {
                key.format_with(Some(description.min_nodes).filter(|count| *count > 1))
            }
            RelaxingKey::MaxNodes => {
                key.format_with(Some(description.max_nodes).filter(|count| *count < u64::MAX))
            }
            RelaxingKey::MaxUnavailable => key.format_with(description.max_unavailable),
            RelaxingKey::MaxValueBytes => key.format_with(description.max_value_bytes),
            RelaxingKey::StopStatus => key.format_with(exits.stop_status),
            RelaxingKey::TimerSlack => {
                key.format_with(description.timer_slack.map(format_duration))
            }
            RelaxingKey::RecoveryDeadline => {
                let longer =
                    description.recovery_deadline.filter(|time| *time > self.default_patience());
                key.format_with(longer.map(format_duration))
            }
            RelaxingKey::MaxPause => {
                let pause = description.max_pause.filter(|pause| *pause < EXPIRY_PAUSE);
                key.format_with(pause.map(format_duration))
            }
            RelaxingKey::UnsyncedFiles => {
                key.format_with(Some(description.unsynced_files).filter(|list| !list.is_empty()))
            }
            RelaxingKey::AlwaysReplies => key.format_if_off(description.always_replies),
            RelaxingKey::FirstStartFaults => {
                key.format_if_off(description.allows_first_start_faults)
            }
            RelaxingKey::DamageFaults => key.format_if_off(description.allows_damage),
            RelaxingKey::SingleNode => key.format_if(description.is_single_node),
            RelaxingKey::SkipsSync => key.format_if(description.skips_sync),
            RelaxingKey::HalfQuorumCommits => key.format_if(description.half_quorum_commits),
            RelaxingKey::Volatile => key.format_if(description.is_volatile),
            RelaxingKey::StaleReads => key.format_if(description.has_stale_reads()),
            RelaxingKey::AutoJoin => key.format_if(description.auto_join),
            RelaxingKey::ExpectedExits => {
                key.format_if(!exits.statuses.is_empty() || !exits.lines.is_empty())
            }
            RelaxingKey::DiskErrorExits => key.format_if(!exits.after_disk_error.is_empty()),
            RelaxingKey::RemovedLine => key.format_if(!description.log.removed.is_empty()),
            RelaxingKey::RestartAfterDiskError => {
                key.format_if(description.restart_after_disk_error)
            }
        }
    }
}

impl RelaxingKey {
    /// Formats the key's name without a value, if it `is_set`.
    fn format_if(self, is_set: bool) -> Option<String> {
        is_set.then(|| format!("`{}`", self.name()))
    }

    /// Formats the key with the value `false`, unless it `is_on`.
    fn format_if_off(self, is_on: bool) -> Option<String> {
        (!is_on).then(|| format!("`{} = false`", self.name()))
    }

    /// Formats the key with its `value`, if there is one. Strings get quotes, as in TOML.
    fn format_with(self, value: Option<impl std::fmt::Debug>) -> Option<String> {
        value.map(|value| format!("`{} = {value:?}`", self.name()))
    }
}
