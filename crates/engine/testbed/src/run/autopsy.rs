use squall_scenario::CrashMode;
use squall_system::{Nanos, System};

use super::Simulator;
use crate::checks::Liveness;
use crate::client::Client;
use crate::finding::LivenessFailure;
use crate::phase::Phase;
use crate::workload::{final_reads, final_write_read};

/// The downtime after the cluster-wide power failure of the final durability check.
const BLACKOUT: Nanos = 100_000_000;

impl<S: System> Simulator<'_, S> {
    /// Starts the final durability check, or ends the run if the check is not applicable.
    pub(super) fn begin_durability_check(&mut self) {
        let shows_logs = self.cluster.exposes_logs();
        self.world.enter(Phase::DurabilityCheck);
        if !self.world.effective_plan().allows_restarts() || !shows_logs && !self.quorum_can_run() {
            return self.world.phases_mut().enter(Phase::Finished);
        }
        if !shows_logs {
            return self.read_back();
        }
        self.cluster.read_disks(&mut self.world);
        self.world.phases_mut().enter(Phase::Finished);
    }

    /// Cuts the power of all healed nodes, and has the clients read every key after the restart,
    /// including those of the final writes.
    fn read_back(&mut self) {
        for id in self.world.phases().healed().iter() {
            if self.cluster[id].is_up() {
                self.cluster[id].crash(&mut self.world, CrashMode::Power, 0, BLACKOUT);
            }
        }
        let tries = 4 * self.world.scenario().workload.op_timeout;
        self.world.extend_deadline(BLACKOUT + self.world.scenario().limits.settle + tries);
        let scenario = self.world.scenario();
        let mut reads = final_reads(&scenario.workload);
        reads.extend(
            (1..=scenario.cluster.clients).map(|id| final_write_read(&scenario.workload, id)),
        );
        for client in &mut self.clients {
            client.begin_final_reads(&mut self.world, &reads);
        }
    }

    /// Ends the run once the clients have reread all keys, and fails it if they run out of time
    /// despite an intact quorum.
    pub(super) fn check_read_back(&mut self) {
        let is_over = self.world.now() >= self.world.phases().deadline();
        if self.clients.iter().all(Client::has_read_all) || is_over && !self.has_intact_quorum() {
            self.world.phases_mut().enter(Phase::Finished);
        } else if is_over {
            let message =
                "a key could not be read after the final cluster-wide power failure".to_owned();
            self.world.fail_liveness(LivenessFailure::new(Liveness::NoRead, message));
        }
    }
}
