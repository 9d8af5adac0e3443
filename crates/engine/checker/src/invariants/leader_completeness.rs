//! Leader completeness: what was committed in a term is in the log of every leader of a later
//! term (*Raft §5.4.1, §5.4.3*).
//!
//! * Looking at the highest such entry is enough: log matching speaks for those in front of it.
//! * A commit may be reported after the election of the leader that lacks the entry: the quorum was
//!   there before, and the leader that counted it reported it late. So every leader's log is
//!   remembered by its last entry, and a commit of an earlier term is held against it.

use std::collections::BTreeMap;

use squall_system::{NodeId, Note, Role};

use super::log_matching::LogMatching;
use crate::committed::{Committed, CommittedEntry};
use crate::findings::{Findings, NodeNote};
use crate::replica::Replica;

invariant! {
    /// what is committed is in the log of every later leader (section 5.4)
    "leader-completeness" needs Leader, Commit, Append {
        /// a new leader's log lacks a committed entry
        MissingCommitted = "missing-committed",
    }
}

/// The log of a node when it became leader.
#[derive(Clone, Copy, Debug)]
struct Election {
    /// The event that reported it.
    seq: u64,
    /// The index up to which a snapshot replaced the log.
    base_index: u64,
    last_index: u64,
    /// The term of the last entry, if it is known.
    last_term: Option<u64>,
    /// The event that reported the last entry.
    last_seq: u64,
}

/// Remembers every leader.
#[derive(Debug, Default)]
pub(crate) struct LeaderCompleteness {
    /// By term and node.
    elections: BTreeMap<(u64, NodeId), Election>,
}

impl LeaderCompleteness {
    /// A node starts, which never led the term `never` or a later one, whatever it reported.
    pub(crate) fn start(&mut self, node: NodeId, never: u64) {
        let later = self.elections.split_off(&(never, 0));
        self.elections.extend(later.into_iter().filter(|((_, leader), _)| *leader != node));
    }

    /// Checks a note, with what was committed and with `replica` as it now is.
    pub(crate) fn observe(
        &mut self,
        event: NodeNote<'_>,
        replica: &Replica,
        committed: &Committed,
        findings: &mut Findings,
    ) {
        let Note::Role { role: Role::Leader, term, .. } = *event.note else { return };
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
            return; // In the snapshot.
        }
        if held != Some(entry.term) {
            missing((term, event.node), &election, entry, held, findings);
        }
    }

    /// A node reports, in `term`, that an entry is committed: the leaders of later terms must
    /// have had it when they were elected. `logs` knows every entry that was in a log.
    pub(crate) fn committed(
        &self,
        term: u64,
        entry: CommittedEntry,
        logs: &LogMatching,
        findings: &mut Findings,
    ) {
        // It was not committed in a term before its own, whatever the node reported of its term.
        let term = term.max(entry.term);
        for (&(later, node), election) in self.elections.range((term + 1, 0)..) {
            let &Election { base_index, last_index, last_term, .. } = election;
            let (Some(last_term), false) = (last_term, entry.index <= base_index) else { continue };
            let held = logs.term_in_log((last_index, last_term), entry.index);
            let lacks = entry.index > last_index || held.is_some_and(|held| held != entry.term);
            if lacks {
                missing((later, node), election, entry, held, findings);
            }
        }
    }
}

/// A leader lacks an entry: it has one of another term there, or its log ends before.
fn missing(
    (term, leader): (u64, NodeId),
    election: &Election,
    entry: CommittedEntry,
    held: Option<u64>,
    findings: &mut Findings,
) {
    let instead = match held {
        Some(other) => format!("holds one of term {other} there"),
        None => format!("its log ends at {}", election.last_index),
    };
    findings.report(
        Kind::MissingCommitted,
        &[(entry.node, entry.seq), (leader, election.last_seq), (leader, election.seq)],
        format!(
            "n{leader} leads term {term} without the committed entry {} of term {}: {instead}",
            entry.index, entry.term
        ),
    );
}
