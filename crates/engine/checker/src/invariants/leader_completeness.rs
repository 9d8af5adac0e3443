//! Leader completeness: an entry committed in some term is in the log of every leader of a later
//! term (Raft §5.4.1, §5.4.3).
//!
//! When a leader is elected, it is enough to check the highest such entry, because log matching
//! implies the rest.
//!
//! The events can also arrive in the opposite order: an old leader may process its acknowledgements
//! and report a commit after its successor was elected. The check therefore remembers the last
//! entry that each leader had at its election, and compares each new commit against the leaders of
//! later terms.

use std::collections::BTreeMap;

use squall_system::{NodeId, RaftEvent, RaftTerm, Role};

use super::log_matching::LogMatching;
use crate::committed::{Committed, CommittedEntry};
use crate::replica::Replica;
use crate::violation_log::{NodeEvent, ViolationLog};

invariant! {
    /// every new leader has all entries committed in earlier terms (Raft §5.4)
    LeaderCompleteness needs Leader, Commit, Append {
        /// a node became leader without an entry that was committed in an earlier term
        MissingCommitted = "missing-committed" from [LOG, COMMIT, ROLE],
    }
}

/// The range of entries that a node had in its log when it became leader.
#[derive(Clone, Copy, Debug)]
struct Election {
    /// The sequence number of the role change.
    seq: u64,
    /// The last index that had been compacted out of the log.
    base_index: u64,
    last_index: u64,
    /// The term of the last entry, if known.
    last_term: Option<u64>,
    /// The sequence number of the event that appended the last entry.
    last_seq: u64,
}

/// The state of the `leader-completeness` check: a summary of each leader's log at the time of its
/// election.
#[derive(Debug, Default)]
pub(crate) struct LeaderCompleteness {
    /// The log summary of each election, keyed by `(term, leader)`.
    elections: BTreeMap<(u64, NodeId), Election>,
}

impl LeaderCompleteness {
    /// Discards an election that no other node can know about, because its winner has crashed.
    pub(crate) fn forget(&mut self, term: u64, leader: NodeId) {
        self.elections.remove(&(term, leader));
    }

    /// Checks that a new leader's log contains the entries that were committed in earlier terms.
    /// `replica` must already have been updated with the event.
    pub(crate) fn observe(
        &mut self,
        event: NodeEvent<'_>,
        replica: &Replica,
        committed: &Committed,
        violations: &mut ViolationLog,
    ) {
        let RaftEvent::Role { role: Role::Leader, term, .. } = *event.raft_event else { return };

        let log = &replica.log;
        let last_index = log.last_index();
        let election = Election {
            seq: event.seq,
            base_index: log.base_index(),
            last_index,
            last_term: log.term_at(last_index),
            last_seq: log.seq_at(last_index),
        };
        self.elections.entry((term, event.node)).or_insert(election);

        let Some(entry) = committed.highest_before(term) else { return };
        let held = log.term_at(entry.index);
        if held.is_none() && entry.index <= log.base_index() {
            return; // The entry is covered by the snapshot.
        }
        if held != Some(entry.term) {
            report_missing_entry((term, event.node), &election, entry, held, violations);
        }
    }

    /// Checks that all leaders of terms after `term` had `entry` when they were elected. `logs` is
    /// used to reconstruct their logs at that time.
    pub(crate) fn check_commit(
        &self,
        term: u64,
        entry: CommittedEntry,
        logs: &LogMatching,
        violations: &mut ViolationLog,
    ) {
        // An entry can't be committed before its own term, even if the node's reported term lags
        // behind.
        let term = term.max(entry.term);
        for (&(later, node), election) in self.elections.range((term + 1, 0)..) {
            let &Election { base_index, last_index, last_term, .. } = election;
            let Some(last_term) = last_term else { continue };
            if entry.index <= base_index {
                continue; // The entry is covered by the snapshot.
            }

            let held = logs.term_in_log((last_index, last_term), entry.index);
            let lacks = entry.index > last_index || held.is_some_and(|held| held != entry.term);
            if lacks {
                report_missing_entry((later, node), election, entry, held, violations);
            }
        }
    }
}

/// Reports that a leader lacks the committed `entry`. If the leader has a different entry at that
/// index, `held` is the term of the leader's entry.
fn report_missing_entry(
    (term, leader): (u64, NodeId),
    election: &Election,
    entry: CommittedEntry,
    held: Option<u64>,
    violations: &mut ViolationLog,
) {
    let instead = match held {
        Some(other) => {
            format!("its entry at that index is from term {other}", other = RaftTerm(other))
        }
        None => format!("its log ends at index {}", election.last_index),
    };
    let elected = format!("n{leader} became leader in term {}", RaftTerm(term));
    let missing = format!("entry {} (term {})", entry.index, RaftTerm(entry.term));

    // If the election came first, it may have been correct, and the commit wrong.
    let message = if election.seq < entry.seq {
        format!("n{} committed {missing} after {elected} without it: {instead}", entry.node)
    } else {
        format!("{elected} without the committed {missing}: {instead}")
    };
    violations.report(
        Kind::MissingCommitted,
        &[(entry.node, entry.seq), (leader, election.last_seq), (leader, election.seq)],
        message,
    );
}
