//! The two modes of a search, which differ in what follows once no fault can be removed.

use squall_trace::SystemContract;

use super::{
    DEFAULT_MAX_EVENTS, Search, cluster, ddmin, explore, operations, sensitivity, settings, tidy,
    triggers,
};

/// How much effort a search spends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    /// The search only removes faults, which takes a few dozen runs.
    Quick,
    /// The search uses all of its methods, which takes thousands of runs.
    Thorough,
}

/// The limits on the attempts to rebuild a failure as a [slice](super::slice).
pub(super) struct SliceLimits {
    /// The most recipes that are tried until one fails.
    pub(super) guesses: usize,
    /// The most recipes that are then tried for a more reliable failure.
    pub(super) improvements: usize,
}

impl Mode {
    /// Chooses the mode for a system. An expensive one is only searched thoroughly if the user has raised the
    /// limit on the events.
    pub(super) fn choose(contract: &SystemContract, max_events: u64) -> Mode {
        if contract.is_expensive && max_events <= DEFAULT_MAX_EVENTS {
            Mode::Quick
        } else {
            Mode::Thorough
        }
    }

    /// Returns whether a slice is worth its runs although the faults have been aimed already. It would only
    /// have fewer operations.
    pub(super) fn slices_aimed_runs(self) -> bool {
        self == Mode::Thorough
    }

    pub(super) fn slice_limits(self) -> SliceLimits {
        match self {
            Mode::Quick => SliceLimits { guesses: 8, improvements: 0 },
            Mode::Thorough => SliceLimits { guesses: 40, improvements: 16 },
        }
    }

    /// Simplifies a slice from which no fault can be removed.
    pub(super) fn finish_slice(self, search: &mut Search<'_>) {
        if self == Mode::Thorough {
            ddmin::operations(search);
            triggers::name_events(search);
            cluster::fewer_clients(search);
            settings::simplify(search);
            cluster::fewer_nodes(search);
            operations::rename(search);
        }
    }

    /// Simplifies any other run, once the cheap passes are done.
    pub(super) fn finish_run(self, search: &mut Search<'_>) {
        if self == Mode::Thorough {
            explore(search);
            tidy(search);
        }
    }

    /// Names the triggers of the best run, and returns notes on how far the times of its faults can vary.
    pub(super) fn explain(self, search: &mut Search<'_>) -> Vec<String> {
        if self == Mode::Quick {
            return Vec::new();
        }
        triggers::name_events(search);
        sensitivity::ranges(search)
    }
}
