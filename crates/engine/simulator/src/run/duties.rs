//! The choice of the nodes that a check looks at, which only the [roster](squall_checker::Roster) makes.

use squall_checker::{Duty, Owed, Seat};
use squall_system::NodeSet;
use squall_trace::{AppliedExemption, Exemption};

use super::Simulator;
use crate::cluster::{NodeLifecycle, SimNode};

impl Simulator<'_> {
    /// Returns the healed nodes that owe `duty`.
    ///
    /// A node that has stopped for good owes nothing, because a fault has destroyed it or its exit has been
    /// judged. Any other healed node is only left out if the duty is not its job, or with an exemption.
    pub(super) fn owing(&self, duty: Duty) -> NodeSet {
        let roster = self.world.roster();
        let owes = |node: &SimNode| {
            // A node that is down owes its restart, for which the steps wait first.
            let is_asked =
                duty != Duty::Serve || node.is_up() && self.world.serving.contains(node.id);
            is_asked
                && node.lifecycle != NodeLifecycle::Halted
                && roster.owes(node.id, duty) == Owed::Yes
        };
        self.cluster.ids(owes).intersection(self.world.phases.healed)
    }

    /// Records the exemption of each of the `leaving` nodes that may have been removed or demoted already.
    /// A repeated change is about to end that doubt, without any check having looked at the node.
    pub(super) fn record_doubts_about_leaving(&mut self, leaving: NodeSet) {
        for id in leaving.iter() {
            let is_in_doubt = self.world.roster().seat(id) == Seat::InDoubt;
            if is_in_doubt && self.cluster[id].is_up() {
                let detail =
                    format!("an unanswered request may have taken n{id} out, so it need not serve");
                self.world.exempt(AppliedExemption::new(Exemption::ChangeInDoubt, [id], detail));
            }
        }
    }

    /// Records the exemption of each node that [`owing`](Self::owing) still leaves out because of a doubt.
    ///
    /// Call this once the health checks have had their chance to settle the doubts. The exemption for
    /// damage is recorded as soon as it begins.
    pub(super) fn record_lasting_doubts(&mut self) {
        let roster = self.world.roster();
        let doubtful = self.cluster.ids(|node| {
            node.lifecycle != NodeLifecycle::Halted
                && roster.owes(node.id, Duty::BeReady) == Owed::Excused(Exemption::ChangeInDoubt)
        });

        for id in doubtful.iter() {
            let detail = format!("a change of n{id} was never settled, so it need not recover");
            self.world.exempt(AppliedExemption::new(Exemption::ChangeInDoubt, [id], detail));
        }
    }
}
