//! Ticks.

use raft::SnapshotStatus;
use squall_system::{Nanos, Refusal, Reply};

use crate::raft_node::{Lifecycle, RaftNode};
use crate::store::Effects;

impl RaftNode {
    /// Advances the Raft clock by one tick and handles timeouts and retries.
    pub(crate) fn tick(&mut self, now: Nanos, effects: &Effects) {
        assert!(self.lifecycle != Lifecycle::Halted, "a tick of a node that has ended");
        self.ticks += 1;
        self.election_timeout.before_tick(&mut self.raw.raft);
        self.raw.tick();
        self.observe(effects);
        self.apply_waiting(effects);
        if let Lifecycle::Leaving { yields, halts } = self.lifecycle {
            self.leave(yields, halts, effects);
            return;
        }
        self.log_forced_members();
        self.retry_reads(now);
        self.give_up_expired(effects);
        self.keep_sending(effects);
        self.install_received(effects);
        while let Some(to) = self.deliveries.take_expired(self.ticks) {
            self.raw.report_snapshot(to, SnapshotStatus::Failure);
        }
    }

    fn give_up_expired(&mut self, effects: &Effects) {
        self.reads.take_expired(self.ticks, |request| {
            effects.reply(request, Reply::Failed(Refusal::ReadTimeout));
        });
        let late = |request| effects.reply(request, Reply::Unknown("not applied here in time"));
        self.proposals.take_expired(self.ticks, late);
        if self.ticks >= self.joint_deadline {
            self.joint.take().into_iter().for_each(late);
        }
    }
}
