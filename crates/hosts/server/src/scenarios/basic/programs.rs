//! The basic tests that take the user's own programs through restarts, and through the expiry of their work.
//!
//! All times are multiples of the timescale, and count from the moment at which the cluster has formed.

use squall_scenario::format_duration;

use super::Test;
use crate::Server;
use crate::description::EXPIRY_PAUSE;
use crate::hints::Hint;

/// The time for which the workload runs before the first restart, so that its work is in a snapshot.
const TIME_TO_SNAPSHOT: u64 = 8;

/// The time in which the last task is likely to end.
const TIME_FOR_LAST_TASK: u64 = 3;

impl Server {
    /// Returns a test in which the workload sees each node restart from a snapshot. Raft's own state is
    /// tested elsewhere, so the nodes are only killed, and a quorum stays up.
    pub(super) fn workload_test(&self) -> Test {
        let timescale = self.calibration.timescale;
        let mut keys = self.frequent_snapshots();
        let mut end = TIME_TO_SNAPSHOT;

        // A restart is unlikely to take longer than the first start and its election.
        let gap = self.calibration.formation.div_ceil(timescale) + 1;
        if !self.description.is_volatile {
            for node in 1..=self.description.usual_nodes() {
                end = TIME_TO_SNAPSHOT + (node - 1) * gap;
                let kill = format!("for = '1ms', node = 'n{node}', how = 'kill'");
                keys += &self.fault(end, "crash", &kill);
            }
        }
        Test::lasting(end * timescale, keys)
    }

    /// Returns a test in which the tasks run, and the cluster is then paused until their work has expired.
    ///
    /// One task often undoes another, and only the order decides what is left to expire. For example, `delete`
    /// and `put` leave a row, but `lock` and `unlock` leave no lock. If the test `is_reversed`, the tasks
    /// therefore run in their order and then back again.
    pub(super) fn expiry_test(&self, is_reversed: bool) -> Test {
        let pause = format_duration(self.description.max_pause.unwrap_or(EXPIRY_PAUSE));
        let mut keys = format!("node.expiry-pause = '{pause}'\n");

        // Only the leader may accept a task.
        let target = if self.description.reports_leader() { "leader" } else { "all" };
        let names = self.description.actions.tasks.keys();
        let way_back = names.clone().rev().skip(1).filter(|_| is_reversed);
        let mut end = 0;
        for name in names.chain(way_back) {
            end += 1;
            keys += &self.fault(end, "task", &format!("name = '{name}', target = '{target}'"));
            keys += "optional = true\n";
        }

        let duration = (end + TIME_FOR_LAST_TASK) * self.calibration.timescale;
        Test::lasting(duration, keys).with_hint(Hint::Pause)
    }
}
