//! The replacement of servers that have lost their disk, or that a forced membership has left out.
//!
//! The operator replaces one node at a time, with ordinary [membership requests](super::admin).
//! Unlike those of a fault, they have no deadline: the cluster has not recovered until they succeed.

use squall_checker::liveness::Liveness;
use squall_system::server_contract::Replacement;
use squall_system::{ConfChange, ConfigOverrides, Nanos, NodeId, NodeSet};
use squall_trace::{AppliedExemption, Event, Exemption, Violation};

use super::Injector;
use super::admin::Origin;
use super::members::one_at_a_time;
use crate::cluster::NodeLifecycle;
use crate::plan::UNPLANNED;
use crate::world::phase::Phase;

impl Injector<'_, '_> {
    /// Decides what becomes of a server whose disk has just been wiped.
    pub(super) fn plan_replacement(&mut self, id: NodeId) {
        let is_voter = self.world.checker().membership().voters.contains(id);
        match self.world.contract().server.replace {
            None => self.keep_down(id, "its description has no `replace`"),
            Some(_) if !is_voter => self.keep_down(id, "it is not known to be a voter"),
            Some(_) if !self.is_dispensable(id) => self.keep_down(id, "no quorum is left"),
            Some(Replacement::Restart) => {
                self.cluster[id].renew(self.world, Replacement::Restart);
                self.world.counters_mut().replacements += 1;
            }
            Some(Replacement::Rejoin) => {
                self.cluster[id].destroy(self.world, UNPLANNED);
                self.cluster[id].awaits_replacement = true;
            }
        }
    }

    pub(super) fn keep_down(&mut self, id: NodeId, reason: &str) {
        self.cluster[id].destroy(self.world, UNPLANNED);
        let detail = format!("n{id} has lost its disk, and is kept down because {reason}");
        self.world.exempt(AppliedExemption::new(Exemption::DamagedNode, [id], detail));
    }

    /// Begins the next replacement, if one is due and the cluster has a leader and ready voters.
    pub(crate) fn begin_replacement(&mut self) {
        let Some(id) = self.next_to_replace() else { return };
        let is_due = match self.world.phases.phase() {
            Phase::Faults => self.cluster[id].down_until <= self.world.now(),
            phase => phase == Phase::Recovery,
        };
        let is_healthy = self.cluster.leader().is_some() && self.are_voters_ready();
        let is_forcing = self.forced_node().is_some();
        if !is_due || !is_healthy || is_forcing || self.pending_replacement().is_some() {
            return;
        }

        let mut changes = vec![ConfChange::AddVoter(id)];
        if self.world.checker().membership().possible_voters().contains(id) {
            changes.insert(0, ConfChange::Remove(id));
        }

        self.cluster[id].awaits_replacement = false;
        let steps = one_at_a_time(&changes, false).into();
        self.begin_step(steps, Origin::Replacement(id), Nanos::MAX, Event::NO_CAUSE);
    }

    /// Returns the node that is about to restart with a forced membership.
    fn forced_node(&self) -> Option<NodeId> {
        let mut nodes = self.cluster.iter().filter(|node| node.lifecycle != NodeLifecycle::Halted);
        nodes
            .find(|node| node.setup.get(ConfigOverrides::MEMBERS_KEY).is_some())
            .map(|node| node.id)
    }

    fn next_to_replace(&self) -> Option<NodeId> {
        self.cluster.iter().find(|node| node.awaits_replacement).map(|node| node.id)
    }

    /// Returns whether all voters that can run are ready, including the latest replacement.
    fn are_voters_ready(&self) -> bool {
        let included = self.cluster.ids(|node| self.world.phases.includes(node.id));
        let able = self.cluster.intact(self.world).intersection(included);
        let voters = self.world.checker().membership().voters;
        voters.intersection(able).iter().all(|node| self.is_ready(node))
    }

    pub(super) fn is_ready(&self, id: NodeId) -> bool {
        self.world.checker().formation().ready().contains(id)
    }

    /// Returns whether the healed cluster must accept the replacement of `id`. It may decline a
    /// change while another member is unreachable.
    pub(super) fn must_accept_replacement(&self, id: NodeId) -> bool {
        let membership = self.world.checker().membership();
        let healed = self.world.phases.healed;
        let able = self.cluster.intact(self.world).intersection(healed);

        let members = membership.possible_voters().union(membership.learners);
        let doubtful = members.difference(able).union(membership.uncertain);
        healed.contains(id) && doubtful.difference(NodeSet::from_iter([id])).is_empty()
    }

    /// Returns a violation if the cluster is recovering, and a node has yet to be replaced.
    pub(super) fn unfinished_replacement(&self) -> Option<Violation> {
        if self.world.phases.phase() != Phase::Recovery {
            return None;
        }

        if let Some(node) = self.forced_node().filter(|node| self.world.phases.includes(*node)) {
            return Some(self.world.checker().not_ready(node));
        }
        self.pending_replacement().or_else(|| {
            let message = format!("no leader is ready to replace n{}", self.next_to_replace()?);
            Some(Violation::new(Liveness::NoLeader, message))
        })
    }
}
