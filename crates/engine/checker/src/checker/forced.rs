//! The checks across a forced membership.
//!
//! When an operator forces a new set of voters, its quorums don't overlap the earlier ones, so the
//! old cluster's terms and its most recent commits are void. The checker then treats the forced
//! voters as a new cluster that inherits the log prefix that all of them held. Writes that were
//! acknowledged beyond that prefix may be lost.

use std::collections::{BTreeMap, BTreeSet};

use squall_history::{History, Operation, Outcome};
use squall_system::{Nanos, NodeSet, Op, Output, Role};

use super::{Checker, Release};
use crate::committed::Committed;
use crate::invariants::commit_quorum::CommitQuorum;
use crate::invariants::election_safety::ElectionSafety;
use crate::invariants::leader_completeness::LeaderCompleteness;
use crate::invariants::log_matching::LogMatching;
use crate::requests::Requests;
use crate::state_digests::StateDigests;
use crate::violation_log::NodeEvent;

/// A membership change that an operator forced.
#[derive(Clone, Copy, Debug)]
pub(super) struct ForcedMembership {
    /// The sequence number at which the change took effect.
    seq: u64,
    /// The last log index that was certain to survive the change.
    kept: u64,
    /// For servers, the time before which completed operations were certain to survive.
    kept_until: Nanos,
}

impl Checker {
    /// Returns `true` if an operator has forced a new set of voters to recover from quorum loss.
    /// Doing so may discard acknowledged writes.
    #[must_use]
    pub fn has_forced_membership(&self) -> bool {
        !self.forced.is_empty()
    }

    /// Resets the cluster-wide checks after a forced membership change, treating `voters` as a new
    /// cluster. Per-node records are kept.
    pub(super) fn force_membership(&mut self, seq: u64, voters: NodeSet) {
        let replicas = voters.iter().map(|node| &self.replicas[node]);
        let started = replicas.filter(|replica| replica.since.durable.is_some());
        let kept = started.map(|replica| replica.commit.min(replica.durable)).min().unwrap_or(0);
        self.forced.push(ForcedMembership { seq, kept, kept_until: self.replicated.until(voters) });
        self.roster.force(seq, voters, kept);

        // A server's recovery tool may rewrite the log and the term, and reports no events.
        if self.contract.is_black_box {
            voters.iter().for_each(|node| self.release(node, Release::Operator));
        }

        self.spec.suspend();
        self.rebuilding = voters;
        self.committed = Committed::default();
        self.commit_quorum = CommitQuorum::default();
        self.states = StateDigests::default();
        self.tables.compare();
        self.requests = Requests::default();
        self.election_safety = ElectionSafety::default();
        self.leader_completeness = LeaderCompleteness::default();
        self.log_matching = LogMatching::default();
    }

    /// Resumes the `spec` check once the forced voters have a leader, and their recovery is over.
    pub(super) fn resume_spec_if_rebuilt(&mut self, event: NodeEvent<'_>) {
        if self.rebuilding.contains(event.node)
            && self.replicas[event.node].role == Role::Leader
            && self.servers.forcing.is_empty()
        {
            self.rebuilding = NodeSet::EMPTY;
            self.spec.resume();
        }
    }

    /// Returns a copy of `history` in which operations that a forced membership change may have
    /// invalidated have an unknown outcome. An affected write may or may not have survived, and an
    /// affected read may have observed a lost write.
    ///
    /// An operation with an unknown outcome may take effect at any later time, but these did so before the
    /// change or never. A put that a later read has seen therefore keeps its outcome, so that it can't
    /// account for a stale read.
    pub(super) fn surviving_history(&self, history: &History) -> History {
        let may_be_lost = |operation: &Operation| {
            let Outcome::Ok { index, .. } = operation.outcome else { return false };
            self.forced.iter().any(|forced| {
                operation.invoked_seq < forced.seq
                    && (index == 0 || index > forced.kept)
                    && operation.returned_at >= forced.kept_until
            })
        };

        // Find the values that have survived, and that only one operation can have written.
        let mut seen = BTreeSet::new();
        let mut writers: BTreeMap<_, u32> = BTreeMap::new();
        for operation in &history.operations {
            match (&operation.op, &operation.outcome) {
                (
                    Op::Put { key, value } | Op::Cas { key, value, .. } | Op::Append { key, value },
                    _,
                ) => {
                    *writers.entry((key, value)).or_default() += 1;
                }
                (Op::Get { key }, Outcome::Ok { output: Output::Value(Some(value)), .. })
                    if !may_be_lost(operation) =>
                {
                    seen.insert((key, value));
                }
                _ => {}
            }
        }
        seen.retain(|written| writers.get(written) == Some(&1));

        let mut surviving = history.clone();
        for operation in &mut surviving.operations {
            let is_seen =
                matches!(&operation.op, Op::Put { key, value } if seen.contains(&(key, value)));
            if may_be_lost(operation) && !is_seen {
                operation.outcome = Outcome::Unknown("forced membership".into());
                operation.returned_seq = u64::MAX;
            }
        }
        surviving
    }
}
