use squall_system::Nanos;

use super::World;
use crate::phase::Phase;

/// The virtual time before the first pruning. Shorter runs never have to be repeated.
pub(super) const PRUNE_AFTER: Nanos = 60_000_000_000;

/// The virtual time between two prunings.
const PRUNE_INTERVAL: Nanos = 5_000_000_000;

impl<M> World<'_, M> {
    /// Disables pruning for this run.
    pub(crate) fn disable_pruning(&mut self) {
        self.prune_at = Nanos::MAX;
    }

    /// Drops checked operations and compacted log entries from the checker, if pruning is due.
    ///
    /// Without pruning, memory use would grow with the length of the run. Pruning records no events
    /// and doesn't affect any random choice, so the trace is the same with and without it. If an
    /// already pruned run can no longer pass, this ends it early so that it can be repeated with
    /// its full history.
    pub(crate) fn prune(&mut self) {
        if self.now() <= self.prune_at || self.scenario().limits.stop_on_violation {
            return;
        }
        self.prune_at = self.now() + PRUNE_INTERVAL;
        let limits = self.check_limits();
        // Compacted entries can reappear, because the log is deleted in whole segments and a crash
        // can undo the last compaction.
        let compacted_max = self.effective_plan.compacted_entries_max();
        let checker = &mut self.recorder.checker;
        if checker.may_pass() {
            checker.prune(&mut self.recorder.history, limits, compacted_max);
        } else if checker.is_pruned() {
            self.recorder.events.abandon();
            self.phases.enter(Phase::Finished);
        }
    }
}
