//! Membership changes never allow two disjoint quorums (Raft §6; thesis §4.1-4.3).
//!
//! * All nodes agree on the configuration at each index.
//! * Each change keeps all quorums overlapping, enters a joint configuration from the current
//!   voters, or leaves a joint configuration for its incoming voters.
//! * A leader appends a change only after the previous one is committed.
//!
//! The first configuration is the first that any node reports, and need not have all of the scenario's
//! voters. Many applications start as one node, and then add the others.
//!
//! A system may adopt a configuration when the entry is appended, as the paper does, or when it is
//! applied, as the `raft` crate does. The check uses whichever configuration the node reports.

use std::collections::BTreeMap;

use squall_system::{EntryKind, NodeId, RaftEvent, Role};

use crate::configuration::Configuration;
use crate::replica::Replica;
use crate::violation_log::{NodeEvent, ViolationLog};

invariant! {
    /// membership changes happen one at a time and keep quorums overlapping (thesis §4)
    ConfigSafety needs Change {
        /// two nodes have different configurations at the same index
        Diverged = "diverged" from [CONF_INDEX],
        /// a new configuration appeared at a lower index than the latest one
        OutOfOrder = "out-of-order" from [CONF_INDEX],
        /// a change without joint consensus allowed disjoint old and new quorums
        Jumped = "jumped" from [CONF_INDEX],
        /// a joint configuration's outgoing voters differ from the previous voters
        JointFromElsewhere = "joint-from-elsewhere" from [CONF_INDEX],
        /// the voters after a joint configuration differ from its incoming voters
        LeftToElsewhere = "left-to-elsewhere" from [CONF_INDEX],
        /// a joint configuration directly followed another joint configuration
        JointFromJoint = "joint-from-joint" from [CONF_INDEX],
        /// a leader appended a membership change before the previous one was committed
        TwoAtOnce = "two-at-once" from [LOG, COMMIT, ROLE],
    }
}

/// Tracks every committed configuration.
#[derive(Debug, Default)]
pub(crate) struct ConfigSafety {
    /// Each committed configuration by index, with the node and sequence number of its first
    /// report, if it had one.
    known: BTreeMap<u64, (Configuration, Option<(NodeId, u64)>)>,
}

impl ConfigSafety {
    /// Discards all configurations before `current`, the first configuration after a forced
    /// membership change.
    pub(crate) fn restart_from(&mut self, current: Configuration) {
        self.known = current.index.map(|index| (index, (current, None))).into_iter().collect();
    }

    /// Checks an append or configuration event against the membership rules.
    /// `replica` must already have been updated with the event.
    pub(crate) fn observe(
        &mut self,
        event: NodeEvent<'_>,
        replica: &Replica,
        violations: &mut ViolationLog,
    ) {
        match *event.raft_event {
            RaftEvent::Append { index, term, kind: EntryKind::Conf, .. }
                if index > replica.commit
                    && replica.role == Role::Leader
                    && replica.term == term =>
            {
                check_one_change_at_a_time(event, index, replica, violations);
            }
            RaftEvent::Conf { index: Some(index), voters, outgoing, learners } => {
                let new = Configuration { index: Some(index), voters, outgoing, learners };

                // A snapshot may not record the index of the entry that introduced its members.
                let in_effect = self.known.range(..index).next_back().map(|(_, (old, _))| *old);
                let is_restored = index == replica.snapshot
                    && !self.known.contains_key(&index)
                    && in_effect
                        .is_some_and(|old| Configuration { index: new.index, ..old } == new);
                if !is_restored {
                    self.check_configuration(event, index, new, violations);
                }
            }
            _ => {}
        }
    }

    /// Checks a committed configuration. If a configuration was already reported at the same index,
    /// the two must be equal. Otherwise, the new configuration must be a safe successor of the
    /// previous one.
    fn check_configuration(
        &mut self,
        event: NodeEvent<'_>,
        index: u64,
        new: Configuration,
        violations: &mut ViolationLog,
    ) {
        let new_event = (event.node, event.seq);
        if let Some((old, first)) = self.known.get_mut(&index) {
            if *old == new {
                first.get_or_insert(new_event);
            } else {
                let place = first.map_or("after the forced change".to_owned(), |(node, _)| {
                    format!("on n{node}")
                });
                let message = format!(
                    "the configuration at index {index} is ({old}) {place}, but ({new}) on n{}",
                    event.node
                );
                let evidence: Vec<_> = first.iter().copied().chain([new_event]).collect();
                violations.report(Kind::Diverged, &evidence, message);
            }
            return;
        }

        let Some((&old_index, (old, first))) = self.known.last_key_value() else {
            self.known.insert(index, (new, Some(new_event)));
            return;
        };
        let wrong =
            if index < old_index { Some(Kind::OutOfOrder) } else { unsafe_transition(old, &new) };
        if let Some(kind) = wrong {
            let message = format!(
                "n{} adopted the configuration at index {index} ({new}), which cannot safely \
                 follow the one at index {old_index} ({old})",
                event.node
            );
            let evidence: Vec<_> = first.iter().copied().chain([new_event]).collect();
            violations.report(kind, &evidence, message);
        }

        self.known.insert(index, (new, Some(new_event)));
    }
}

/// Checks that a leader appends a membership change only when its log contains no other uncommitted
/// membership change.
fn check_one_change_at_a_time(
    event: NodeEvent<'_>,
    index: u64,
    replica: &Replica,
    violations: &mut ViolationLog,
) {
    let Some((other, seq)) = replica.log.first_change_after(replica.commit) else { return };
    if other >= index {
        return;
    }

    let message = format!(
        "n{} appended a membership change at index {index} while the change at index {other} was \
         still uncommitted",
        event.node
    );
    let evidence = [replica.since.role, seq, event.seq].map(|seq| (event.node, seq));
    violations.report(Kind::TwoAtOnce, &evidence, message);
}

/// Returns the kind of violation if going directly from `old` to `new` is unsafe.
fn unsafe_transition(old: &Configuration, new: &Configuration) -> Option<Kind> {
    match (old.outgoing.is_empty(), new.outgoing.is_empty()) {
        // A change of one voter always keeps the majorities overlapping, and so do some larger ones,
        // such as replacing one of four voters.
        (true, true) => {
            let majorities = old.voters.len() / 2 + new.voters.len() / 2 + 2;
            let may_be_disjoint = majorities <= old.voters.union(new.voters).len();
            may_be_disjoint.then_some(Kind::Jumped)
        }
        (true, false) => (new.outgoing != old.voters).then_some(Kind::JointFromElsewhere),
        (false, true) => (new.voters != old.voters).then_some(Kind::LeftToElsewhere),
        (false, false) => Some(Kind::JointFromJoint),
    }
}
