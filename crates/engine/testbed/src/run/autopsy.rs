use squall_scenario::CrashHow;
use squall_system::{Nanos, System};

use super::Run;
use crate::client::Client;
use crate::finding::Finding;
use crate::signatures::Liveness;
use crate::stage::Phase;
use crate::workload::{final_reads, final_write_read};

/// The downtime after the cluster-wide power failure of the final durability check.
const DARK: Nanos = 100_000_000;

impl<S: System> Run<'_, S> {
    /// Starts the final durability check, or ends the run if the check is not applicable.
    pub(super) fn autopsy(&mut self) {
        let shows_logs = self.cluster.shows_logs();
        self.world.enter(Phase::Autopsy);
        if !self.world.scope().allows_restarts() || !shows_logs && !self.could_decide() {
            return self.world.stage_mut().enter(Phase::Over);
        }
        if !shows_logs {
            return self.read_back();
        }
        self.cluster.read_disks(&mut self.world);
        self.world.stage_mut().enter(Phase::Over);
    }

    /// Cuts the power of all healed nodes, and has the clients read every key after the restart,
    /// including those of the final writes.
    fn read_back(&mut self) {
        for id in self.world.stage().healed().iter() {
            if self.cluster[id].is_up() {
                self.cluster[id].crash(&mut self.world, CrashHow::Power, 0, DARK);
            }
        }
        let tries = 4 * self.world.scenario().workload.op_timeout;
        self.world.allow(DARK + self.world.scenario().limits.settle + tries);
        let scenario = self.world.scenario();
        let mut reads = final_reads(&scenario.workload);
        reads.extend(
            (1..=scenario.cluster.clients).map(|id| final_write_read(&scenario.workload, id)),
        );
        for client in &mut self.clients {
            client.begin_last_reads(&mut self.world, &reads);
        }
    }

    /// Ends the run once the clients have reread all keys, and fails it if they run out of time
    /// despite an intact quorum.
    pub(super) fn check_read_back(&mut self) {
        let is_over = self.world.now() >= self.world.stage().ends();
        if self.clients.iter().all(Client::has_read_all) || is_over && !self.has_whole_quorum() {
            self.world.stage_mut().enter(Phase::Over);
        } else if is_over {
            let message =
                "a key could not be read after the final cluster-wide power failure".to_owned();
            self.world.not_live(Finding::new(Liveness::NoRead, message));
        }
    }
}
