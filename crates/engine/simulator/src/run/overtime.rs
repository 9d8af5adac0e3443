//! An experiment that tells whether a cluster which has missed its deadline is slow or stuck.
//!
//! Some servers take minutes to recover by design, but no run can afford to wait that long for every
//! real stall. The experiment therefore repeats one failed run, and carries on where that gave up.
//! It only adds to the explanation, so nobody sees its events or its verdict.

use squall_system::Nanos;
use squall_system::options::SECOND;

/// The time without progress at which the experiment ends.
const MAX_WAIT: Nanos = 600 * SECOND;

/// The number of steps that the experiment may add, as a multiple of those of the run itself. Unlike
/// CPU time, a count gives the same result on every machine.
const BUDGET_FACTOR: u64 = 2;

/// The number of steps that it may add to any run, which takes a few CPU-seconds. A short run consists
/// mostly of its own wait, so twice its work would never get near ten minutes.
const MIN_BUDGET: u64 = 400_000;

/// The result of waiting beyond the deadline. Each variant has the longest time without progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LongerWait {
    /// The cluster has reached the goal that it had missed.
    Recovered(Nanos),
    /// The cluster has made no progress for ten minutes.
    Stuck(Nanos),
    /// The cluster was still stuck when the experiment had used up its budget.
    OutOfBudget(Nanos),
}

/// The state of the experiment in one simulation.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Overtime {
    /// The simulation is an ordinary run, which fails at the deadline.
    #[default]
    Forbidden,
    /// The cluster has yet to miss its deadline.
    Allowed,
    Running {
        steps_max: u64,
        longest_wait: Nanos,
    },
    Over(LongerWait),
}

impl Overtime {
    /// Starts the experiment for a run that has taken `steps`, and has `waited` in vain.
    pub(super) fn begin(steps: u64, waited: Nanos) -> Self {
        let budget = (BUDGET_FACTOR * steps).max(MIN_BUDGET);
        Overtime::Running { steps_max: steps + budget, longest_wait: waited }
    }

    /// Records that the goal is still unmet, which ends a running experiment if it is at a limit.
    pub(super) fn record_stall(&mut self, steps: u64, waited: Nanos) {
        let Overtime::Running { steps_max, longest_wait } = self else { return };
        *longest_wait = waited.max(*longest_wait);

        if waited >= MAX_WAIT {
            *self = Overtime::Over(LongerWait::Stuck(waited));
        } else if steps >= *steps_max {
            *self = Overtime::Over(LongerWait::OutOfBudget(*longest_wait));
        }
    }

    /// Records that the goal has been met, which ends a running experiment.
    pub(super) fn record_recovery(&mut self) {
        if let Overtime::Running { longest_wait, .. } = *self {
            *self = Overtime::Over(LongerWait::Recovered(longest_wait));
        }
    }

    /// Returns the result so far, or `None` if no deadline has been missed.
    pub(super) fn result(self) -> Option<LongerWait> {
        match self {
            Overtime::Forbidden | Overtime::Allowed => None,
            // One of the run's own limits has ended the experiment.
            Overtime::Running { longest_wait, .. } => Some(LongerWait::OutOfBudget(longest_wait)),
            Overtime::Over(result) => Some(result),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn experiment_ends_after_twice_the_work_of_a_long_run() {
        let mut overtime = Overtime::begin(1_000_000, 60 * SECOND);
        overtime.record_stall(2_999_999, 90 * SECOND);
        overtime.record_stall(3_000_000, 91 * SECOND);
        overtime.record_recovery();
        assert_eq!(overtime.result(), Some(LongerWait::OutOfBudget(91 * SECOND)));
    }

    #[test]
    fn experiment_ends_after_ten_minutes_even_within_its_budget() {
        let mut overtime = Overtime::begin(100, 60 * SECOND);
        overtime.record_stall(200, 599 * SECOND);
        overtime.record_stall(201, 600 * SECOND);
        overtime.record_recovery();
        assert_eq!(overtime.result(), Some(LongerWait::Stuck(600 * SECOND)));
    }
}
