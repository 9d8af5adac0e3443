//! The comparisons of the members, which the simulator asks for at the end of a run.

use squall_system::NodeSet;

use super::Checker;
use crate::invariants::member_agreement::{self, MemberComparison, Statement};

impl Checker {
    /// Compares the current configurations of those `nodes` that have applied the log up to `index`.
    #[must_use]
    pub fn compare_members(&self, nodes: NodeSet, index: u64) -> MemberComparison {
        if !self.violation_log.is_enabled(member_agreement::Kind::Diverged) {
            return MemberComparison::Impossible;
        }
        member_agreement::compare(nodes, index, &self.replicas)
    }

    /// Compares the requests with the configuration of the most advanced of those `nodes` that have applied
    /// the log up to `index`. The `working` nodes are healed and intact.
    #[must_use]
    pub fn compare_with_requests(
        &self,
        nodes: NodeSet,
        index: u64,
        working: NodeSet,
    ) -> MemberComparison {
        let is_enabled = self.violation_log.is_enabled(member_agreement::Kind::Diverged);
        let statement = Statement::of_replicas(nodes, index, &self.replicas).filter(|_| is_enabled);
        member_agreement::compare_with_requests(statement, working, &self.roster, &self.replicas)
    }

    /// Compares the members that a server has last listed with the requests, if it has done so since the
    /// event `since`. The `working` nodes are healed and intact.
    #[must_use]
    pub fn compare_listed_members(&self, since: u64, working: NodeSet) -> MemberComparison {
        let statement = self.servers.listed_members.filter(|statement| statement.seq >= since);
        member_agreement::compare_with_requests(statement, working, &self.roster, &self.replicas)
    }

    /// Returns those of `nodes` that [`Self::compare_members`] can compare at `index`. The others are
    /// down, are behind, or have a configuration that may not be committed.
    #[must_use]
    pub fn comparable_members(&self, nodes: NodeSet, index: u64) -> NodeSet {
        let configuration =
            |node| member_agreement::applied_configuration(&self.replicas[node], index);
        nodes.iter().filter(|node| configuration(*node).is_some()).collect()
    }
}
