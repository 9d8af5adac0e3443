//! When does the judge of a long run drop what is decided ([`squall_checker::Judge::fold`])?
//!
//! **Invariant:** a fold makes no event and draws no chance. A run is the same with and without it.

use squall_system::Nanos;

use super::World;
use crate::stage::Phase;

/// A run keeps everything for this long, so that a short run that fails is played only once.
pub(super) const FOLD_AFTER: Nanos = 60_000_000_000;

/// The virtual time between two folds.
const FOLD_EVERY: Nanos = 5_000_000_000;

impl<M> World<'_, M> {
    /// The judge of this run drops nothing.
    pub(crate) fn keep_everything(&mut self) {
        self.fold_at = Nanos::MAX;
    }

    /// Folds if it is time. Ends a run that has folded and cannot be confirmed any more.
    pub(crate) fn fold(&mut self) {
        if self.now() <= self.fold_at || self.scenario().limits.stop_on_violation {
            return;
        }
        self.fold_at = self.now() + FOLD_EVERY;
        let limits = self.check_limits();
        // A disk loses compacted entries segment by segment, and a crash may undo the last compaction.
        let compacted_max = self.scope.compacted_entries_max();
        let judge = &mut self.recorder.judge;
        if judge.may_pass() {
            judge.fold(&mut self.recorder.history, limits, compacted_max);
        } else if judge.has_folded() {
            self.recorder.events.abandon();
            self.stage.enter(Phase::Over);
        }
    }
}
