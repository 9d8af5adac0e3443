//! The kinds of Raft event that a description declares, and the checks that they enable.

use std::collections::BTreeSet;

use squall_checker::checks_enabled_by;
use squall_history::Outcome;
use squall_subprocess::raft_event_name;
use squall_system::RaftEventKind::{
    Append, Apply, Commit, Conf, LeaseRefused, Persisted, Proposed, Read, Recovered, Role,
    SnapshotInstalled, SnapshotTaken, Vote,
};
use squall_system::{NodeId, NodeSet, Output, RaftEvent, RaftEventKinds as Kinds};
use squall_trace::{CheckId, Event, EventKind, HealthCheck};

/// The kinds that a server can report. The remaining kinds refer to a request by an ID that it never sees.
pub(crate) const REPORTABLE: Kinds =
    Kinds::ALL.difference(Kinds::of(&[Read, Proposed, LeaseRefused]));

/// The fields that a server may leave out or fill with a constant, as the trial has seen them.
#[derive(Default)]
pub(crate) struct ReportedFields {
    kinds: Kinds,
    has_recovered_term: bool,
    has_persisted_vote: bool,
    has_snapshot_digest: bool,
    has_installed_digest: bool,
    lacks_conf_index: bool,
    has_state: bool,
    entry_digests: BTreeSet<u64>,
    state_digests: BTreeSet<u64>,
}

impl ReportedFields {
    pub(crate) fn observe(&mut self, event: &Event) {
        self.has_state |= matches!(event.kind, EventKind::StateRows { .. });
        let EventKind::Raft { raft_event, .. } = event.kind else { return };
        self.kinds.insert(raft_event.kind());
        match raft_event {
            RaftEvent::Recovered { term, .. } => self.has_recovered_term |= term.is_some(),
            RaftEvent::Persisted { vote, .. } => self.has_persisted_vote |= vote != 0,
            RaftEvent::SnapshotTaken { digest, .. } => self.has_snapshot_digest |= digest.is_some(),
            RaftEvent::SnapshotInstalled { digest, .. } => {
                self.has_installed_digest |= digest.is_some();
            }
            RaftEvent::Conf { index, .. } => self.lacks_conf_index |= index.is_none(),
            RaftEvent::Append { digest, .. } => self.entry_digests.extend([digest]),
            RaftEvent::Apply { digest, .. } => self.state_digests.extend(digest),
            _ => {}
        }
    }

    /// Describes each field that has never had a useful value, and the check that this weakens.
    fn gaps(&self) -> Vec<&'static str> {
        // A recovered term could only be compared with one that another event has reported.
        let reports_terms = [Role, Vote, Persisted].iter().any(|kind| self.kinds.contains(*kind));

        let fields = [
            (
                Recovered,
                self.has_recovered_term || !reports_terms,
                "`recovered` never had a `term`, so lost terms and votes go unnoticed",
            ),
            (
                Persisted,
                self.has_persisted_vote || self.kinds.contains(Vote),
                "`persisted` never had a `vote`, so election-quorum is not tested",
            ),
            (
                Append,
                self.entry_digests.len() > 1,
                "the `digest` of `append` never changed, so entries are only compared by their terms",
            ),
            (
                Conf,
                !self.lacks_conf_index,
                "`conf` had no `index`, so the steps of membership changes and the replies to them are not tested",
            ),
            (
                Apply,
                self.has_state || self.state_digests.len() > 1,
                "`apply` never had a `state` or a changing `digest`, so the events can't show a wrong state \
                 at an entry or in a snapshot",
            ),
            (
                SnapshotTaken,
                self.has_snapshot_digest,
                "`snapshot_taken` never had a `digest`, so a snapshot is only tested if a node restores it",
            ),
            (
                SnapshotInstalled,
                self.has_installed_digest,
                "`snapshot_installed` never had a `digest`, so restored states are not tested",
            ),
        ];

        let mut gaps = Vec::new();
        for (kind, is_useful, gap) in fields {
            if self.kinds.contains(kind) && !is_useful {
                gaps.push(gap);
            }
        }
        gaps
    }
}

/// The Raft events of a server.
#[derive(Clone, Copy, Default)]
pub(crate) struct DeclaredEvents {
    /// The kinds that the description lists.
    pub(crate) listed: Kinds,
    /// Whether the initial nodes are the voters from the start of every run to its end.
    pub(crate) has_fixed_members: bool,
}

impl DeclaredEvents {
    /// Returns whether Squall reports `conf` on the server's behalf.
    pub(crate) fn supplies_conf(self) -> bool {
        self.has_fixed_members && !self.listed.is_empty() && !self.listed.contains(Conf)
    }

    /// Returns the checks whose absence from a run is worth a note.
    ///
    /// The health checks say whether the replicas were compared, for which a server has other means
    /// too. But they don't say whether the members were, which matters if the run `has_changed` them, or
    /// if events would show that they can change.
    pub(crate) fn expected_checks(self, has_changed: bool) -> Vec<&'static str> {
        let mut expected = self.enabled_checks();
        expected.retain(|check| *check != CheckId::Convergence.name());

        if has_changed || !self.has_fixed_members && !self.listed.is_empty() {
            let checks = CheckId::ALL.into_iter();
            let on_members =
                checks.filter(|check| check.awaited_by() == Some(HealthCheck::Membership));
            expected.extend(on_members.map(CheckId::name));
        }
        expected
    }

    /// Returns the kinds that the checks receive.
    pub(crate) fn available(self) -> Kinds {
        if self.supplies_conf() { self.listed.union(Kinds::of(&[Conf])) } else { self.listed }
    }

    /// Returns the checks that the events enable. Fixed members need no check.
    pub(crate) fn enabled_checks(self) -> Vec<&'static str> {
        let mut enabled = checks_enabled_by(self.available());
        if self.supplies_conf() {
            enabled.retain(|check| !is_about_members(check));
        }
        enabled
    }

    /// Returns the checks that further kinds of event would enable.
    pub(crate) fn disabled_checks(self) -> Vec<&'static str> {
        let possible = checks_enabled_by(self.available());
        let mut disabled = checks_enabled_by(REPORTABLE);
        disabled.retain(|check| !possible.contains(check));
        disabled
    }

    /// Returns notes on the checks that the events enable, and on the `fields` that are missing. A
    /// server without events gets none.
    pub(crate) fn advice(self, fields: &ReportedFields) -> Vec<String> {
        if self.listed.is_empty() {
            return Vec::new();
        }

        let mut notes: Vec<String> = fields.gaps().into_iter().map(str::to_owned).collect();
        notes.extend(self.describe_enabled_checks());
        if notes.is_empty() {
            // The trial is short, so it has rarely seen a snapshot.
            let has_seen_all = fields.has_snapshot_digest && fields.has_installed_digest;
            let proviso = if has_seen_all { "" } else { ", if those of snapshots have a `digest`" };
            notes.push(format!("the events enable all of Raft's invariants{proviso}"));
        }
        notes
    }

    /// Names the checks that the listed kinds enable, unless no kind is missing.
    fn describe_enabled_checks(self) -> Option<String> {
        let available = self.available();
        if Kinds::CORE.difference(available).is_empty() {
            return None;
        }

        // Name the enabled checks or the disabled checks, whichever are fewer.
        let enabled = self.enabled_checks();
        let disabled = self.disabled_checks();
        let checks = if enabled.is_empty() {
            "no check yet".to_owned()
        } else if disabled.is_empty() {
            "every check, but some only in part".to_owned()
        } else if enabled.len() <= disabled.len() {
            enabled.join(", ")
        } else {
            format!("all checks but {}", disabled.join(", "))
        };
        Some(format!("the events enable {checks}"))
    }

    /// Checks that the `events` of a cluster's start include each listed kind that must have occurred.
    /// Otherwise, the checks would take the server's silence for a bug, or would pass without data.
    pub(crate) fn check_reported(self, events: &[Event]) -> Result<(), String> {
        let mut reported = Kinds::NONE;
        let mut started = NodeSet::EMPTY;
        let mut due = Kinds::NONE;
        for event in events {
            match &event.kind {
                EventKind::Raft { raft_event, .. } => reported.insert(raft_event.kind()),
                EventKind::Start { node, .. } => started.insert(*node),
                EventKind::Formed {} => due = due.union(Kinds::of(&[Recovered, Role, Conf])),
                EventKind::Return { outcome, .. }
                    if matches!(**outcome, Outcome::Ok { output: Output::Done, .. }) =>
                {
                    due = due.union(Kinds::of(&[Append, Persisted, Commit, Apply]));
                }
                _ => {}
            }
        }

        // A leader needs votes, unless it has founded the cluster alone.
        let has_leader = events.iter().any(|event| event.kind.new_leader().is_some());
        if (has_leader || due.contains(Commit)) && self.has_fixed_members && started.len() > 1 {
            due.insert(Vote);
        }

        // A commit that seems to lack its entries may end the run before any client has a reply.
        if reported.contains(Commit) {
            due = due.union(Kinds::of(&[Append, Persisted]));
        }

        let missing = self.listed.intersection(due).difference(reported);
        if !missing.is_empty() {
            return Err(describe_unreported(missing));
        }
        if self.listed.contains(Recovered) { check_recoveries(events) } else { Ok(()) }
    }

    /// Checks that a cluster which has formed has `reported` anything, if its start must cause an event.
    ///
    /// The trial only sees the first alternative of each setting. Another one may select a Raft group
    /// that doesn't exist, and its runs would then pass without any invariant.
    pub(crate) fn check_not_silent(self, reported: Kinds) -> Result<(), String> {
        // Squall supplies `conf` itself if the members are fixed.
        let due = self.listed.intersection(Kinds::of(&[Recovered, Role]));
        if due.is_empty() || !reported.difference(Kinds::of(&[Conf])).is_empty() {
            return Ok(());
        }
        Err(describe_unreported(due))
    }
}

/// Checks that each Raft node has reported `recovered` in every start in which it became ready.
///
/// A server often has separate code for a first start, a join and a restart. If one of them reports no
/// events, the checks would miss that node's votes and entries, and accuse a correct leader.
fn check_recoveries(events: &[Event]) -> Result<(), String> {
    let mut starts: Vec<NodeStart> = Vec::new();
    for event in events {
        if let EventKind::Start { node, incarnation, .. } = event.kind {
            starts.push(NodeStart { node, is_restart: incarnation > 0, ..NodeStart::default() });
        }
        let node = event.kind.subject().node;
        if let Some(start) = starts.iter_mut().rfind(|start| Some(start.node) == node) {
            start.observe(&event.kind);
        }
    }

    let Some(silent) = starts.iter().find(|start| start.is_silent()) else { return Ok(()) };
    let mut alike = starts.iter().filter(|start| start.is_restart == silent.is_restart);
    let subject = if alike.any(|start| start.has_recovered) {
        format!("n{} did not report", silent.node)
    } else {
        "no node reported".to_owned()
    };
    let start = if silent.is_restart { "restart" } else { "first start" };
    Err(format!(
        "{subject} `recovered` after its {start}. Check that this start also \
         has the observer, or the code that reports the events"
    ))
}

/// The progress of a node from one of its starts.
#[derive(Default)]
struct NodeStart {
    node: NodeId,
    is_restart: bool,
    is_in_tier: bool,
    is_ready: bool,
    has_recovered: bool,
    has_exited: bool,
}

impl NodeStart {
    fn observe(&mut self, event: &EventKind) {
        match event {
            EventKind::Launch { tier, .. } => self.is_in_tier = !tier.is_empty(),
            EventKind::Ready { .. } => self.is_ready = true,
            EventKind::Halt { .. } => self.has_exited = true,
            EventKind::Raft { raft_event: RaftEvent::Recovered { .. }, .. } => {
                self.has_recovered = true;
            }
            _ => {}
        }
    }

    /// Returns whether `recovered` is missing. A tier has no Raft node, and a server that has exited
    /// may have failed in its recovery, which is no mistake in its reporting.
    fn is_silent(&self) -> bool {
        self.is_ready && !self.has_recovered && !self.is_in_tier && !self.has_exited
    }
}

fn describe_unreported(missing: Kinds) -> String {
    format!(
        "`raft-events` lists {}, which no node has reported. Either the server skips that step, \
         or it doesn't write the event as one unbuffered line to the file that \
         $SQUALL_RAFT_EVENTS names. If a setting \
         selects one of several Raft groups, check that this group exists",
        quoted_names(missing)
    )
}

/// Formats kinds for a message, as in "`role`, `vote`".
pub(crate) fn quoted_names(kinds: Kinds) -> String {
    let names = kinds.iter().map(|kind| format!("`{}`", raft_event_name(kind)));
    names.collect::<Vec<_>>().join(", ")
}

/// Returns whether the check with this name only has work to do if the members can change.
fn is_about_members(check: &str) -> bool {
    CheckId::named(check).is_some_and(|check| {
        check == CheckId::ConfigSafety || check.awaited_by() == Some(HealthCheck::Membership)
    })
}
