//! The end of a run: the power is cut everywhere, and then the disks must hold what was acknowledged.
//!
//! * The recovery of a system that reports what it recovers, and shows its entries
//!   ([`System::entry`]), reads each disk. The judge compares.
//! * The others all start again, and clients read every key once more. The judge sees a history in
//!   which no write may be lost.
//! * A system that keeps nothing over a restart is not asked.

use squall_scenario::CrashHow;
use squall_system::{Nanos, System};

use super::Run;
use crate::client::Client;
use crate::finding::Finding;
use crate::signatures::Liveness;
use crate::stage::Phase;
use crate::workload::{final_reads, final_write_read};

/// How long nodes are down that all lost their power.
const DARK: Nanos = 100_000_000;

impl<S: System> Run<'_, S> {
    /// Ends the run with what the disks hold.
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

    /// All nodes lose their power at once and start again, and clients read every key, those that they
    /// wrote last among them.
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

    /// Whether clients have read all that was written before the power was cut.
    pub(super) fn check_read_back(&mut self) {
        let is_over = self.world.now() >= self.world.stage().ends();
        if self.clients.iter().all(Client::has_read_all) || is_over && !self.has_whole_quorum() {
            self.world.stage_mut().enter(Phase::Over);
        } else if is_over {
            let message = "a key could not be read after all nodes had lost their power".to_owned();
            self.world.not_live(Finding::new(Liveness::NoRead, message));
        }
    }
}
