//! The addition of a member to an idle cluster, which `limits.join` asks for.
//!
//! Suppose that a new member can't use the leader's current snapshot, for example because that doesn't
//! list it, but can use the next one. In a test, the workload produces the next snapshot within seconds.
//! In production, it may take days. The [ending](super::ending) therefore takes these steps:
//!
//! 1. A client writes until the leader's log is compacted, so that the new member needs a snapshot.
//! 2. The client stops, and a spare is added.
//! 3. The new member must catch up before anything else is written.

use squall_system::{NodeId, NodeSet};
use squall_trace::{HealthCheck, HealthResult};

use super::Simulator;
use crate::cluster::NodeLifecycle;
use crate::operator::Progress;
use crate::workload::can_write;

/// The number of writes between two looks at the leader's log.
const WRITES_PER_ROUND: u32 = 10;

/// The number of rounds after which the spare joins although the log has not been compacted.
const MAX_ROUNDS: u32 = 20;

/// The state of a run's join.
#[derive(Default)]
pub(super) struct Joining {
    /// The node that joins, from the first write until it has caught up.
    spare: Option<NodeId>,
    rounds: u32,
    /// Whether the leader's log was compacted after the latest round.
    is_compacted: bool,
    is_requested: bool,
}

impl Joining {
    pub(super) fn is_in_progress(&self) -> bool {
        self.spare.is_some()
    }

    /// Returns whether the addition has been requested, and the new member has yet to catch up.
    pub(super) fn has_begun(&self) -> bool {
        self.is_in_progress() && self.is_requested
    }
}

impl Simulator<'_> {
    /// Chooses the spare and starts to write, or else notes why no node can join.
    pub(super) fn begin_filling_log(&mut self) -> Progress {
        let unused =
            self.cluster.ids(|node| node.lifecycle == NodeLifecycle::New && node.is_intact());
        let spare = unused.difference(self.members()).iter().next();

        let (result, reason) = match spare {
            None => (HealthResult::NoSpare, "no spare is left"),
            Some(_) if self.clients.is_empty() => (HealthResult::NoClients, "no client writes"),
            Some(_) if !can_write(self.world.scenario()) => {
                (HealthResult::NoWrites, "no client writes")
            }
            Some(spare)
                if self.world.phases.healed.contains(spare)
                    && self.injector().must_accept_new_member() =>
            {
                // Even if the log is compacted already, a leader may need an entry of its own term
                // before it accepts a change (thesis errata, §4.1).
                self.joining.spare = Some(spare);
                return self.write_round();
            }
            Some(_) => (HealthResult::LostMember, "the cluster may decline the change"),
        };
        self.world.conclusions.assess(HealthCheck::Join, result, NodeSet::EMPTY);
        Progress::Skipped(reason)
    }

    /// Starts another round of writes, unless the leader's log is compacted or the bound is reached.
    pub(super) fn fill_log(&mut self) -> Progress {
        let leader = self.cluster.leader_of(self.world.phases.healed);
        self.joining.is_compacted = leader.is_some_and(|leader| self.lacks_first_entry(leader));

        if self.joining.is_compacted || self.joining.rounds == MAX_ROUNDS {
            return Progress::Done;
        }
        self.write_round()
    }

    /// Returns whether a compaction or a snapshot has replaced the start of the log of `node`.
    fn lacks_first_entry(&self, node: NodeId) -> bool {
        self.world.checker().node_status(node).first_index > 1
    }

    fn write_round(&mut self) -> Progress {
        self.joining.rounds += 1;
        for _ in 0..WRITES_PER_ROUND {
            self.clients[0].require_unread_key(&mut self.world);
        }
        Progress::UnderWay
    }

    /// Requests the addition of the spare.
    pub(super) fn begin_join(&mut self) -> Progress {
        let spare = self.joining.spare.expect("a spare has been chosen");
        let join = self.world.scenario().limits.join;
        self.joining.is_requested = true;
        self.injector().add_member(spare, join);
        Progress::UnderWay
    }

    /// Notes the result of the join. The steps before it have waited for the new member, if anything
    /// shows its progress.
    pub(super) fn assess_join(&mut self) -> Progress {
        let Some(spare) = self.joining.spare.take() else { return Progress::Done };

        let is_observed = match &self.cluster.operator {
            Some(operator) => self.has_apply_events() || operator.can_compare(),
            None => {
                let leader = self.cluster.leader_of(self.world.phases.healed);
                let status = leader.map(|leader| self.cluster.status(leader)).unwrap_or_default();
                status.voters.contains(spare) && self.cluster.status(spare).applied.is_some()
            }
        };

        // Not every system reports its compactions, but it may report the new member's snapshot.
        let has_needed_snapshot = self.joining.is_compacted || self.lacks_first_entry(spare);

        let result = if !self.required_voters().contains(spare) {
            HealthResult::Unconfirmed
        } else if !is_observed {
            HealthResult::NoDigest
        } else if !has_needed_snapshot {
            HealthResult::NoSnapshot
        } else {
            HealthResult::Met
        };
        self.world.conclusions.assess(HealthCheck::Join, result, NodeSet::EMPTY);
        Progress::Done
    }
}
