//! Resource limits for a linearizability check, and the types that its search algorithms use to
//! report progress and results.

/// Selects the algorithms that may check a plain value. Variants other than `All` exist for tests
/// and benchmarks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SearchMethod {
    /// Uses the O(n log n) zone test if it applies, and otherwise the frontier and depth-first
    /// searches.
    All,
    /// Uses only the zone test, which requires each observed value to have a single writer. Keys
    /// that it can't decide are reported as unknown.
    Zones,
    /// Uses the frontier and depth-first searches, but not the zone test.
    Searches,
    /// Uses only the frontier search.
    Frontier,
    /// Uses only the depth-first search.
    DepthFirst,
}

impl SearchMethod {
    pub(super) fn has_zones(self) -> bool {
        matches!(self, SearchMethod::All | SearchMethod::Zones)
    }

    pub(super) fn has_frontier(self) -> bool {
        matches!(self, SearchMethod::All | SearchMethod::Searches | SearchMethod::Frontier)
    }

    pub(super) fn has_depth(self) -> bool {
        matches!(self, SearchMethod::All | SearchMethod::Searches | SearchMethod::DepthFirst)
    }
}

/// The default memory limit for a linearizability search: 1 GiB.
pub const DEFAULT_MEMORY_LIMIT: u64 = 1 << 30;

/// Resource limits and algorithm options for a linearizability check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SearchLimits {
    /// The maximum number of search states to explore, summed over all keys.
    pub search_states_max: u64,
    /// The maximum memory that the linearizability search may use at any one time, in bytes.
    pub bytes_max: u64,
    /// The part of `bytes_max` that is already in use, for example by the history itself.
    pub bytes_reserved: u64,
    /// The algorithms to use.
    pub method: SearchMethod,
    /// Whether to try the order of the Raft log as a linearization before searching.
    ///
    /// This shortcut can only confirm a history, never refute it. Disable it in some runs, so that
    /// a bug in the shortcut can't hide violations.
    pub use_log_order: bool,
}

impl SearchLimits {
    /// Creates limits that allow `search_states_max` search states and [`DEFAULT_MEMORY_LIMIT`]
    /// bytes. All algorithms are enabled, and the log-order shortcut is disabled.
    #[must_use]
    pub fn new(search_states_max: u64) -> SearchLimits {
        SearchLimits {
            search_states_max,
            bytes_max: DEFAULT_MEMORY_LIMIT,
            bytes_reserved: 0,
            method: SearchMethod::All,
            use_log_order: false,
        }
    }

    pub(super) fn quota(self) -> Quota {
        let bytes = self.bytes_max.saturating_sub(self.bytes_reserved);
        Quota { search_states: self.search_states_max, bytes }
    }
}

/// The result of searching for a linearization of one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SearchResult {
    /// A linearization exists.
    Yes,
    /// No linearization exists.
    No,
    /// The search explored the maximum number of search states.
    OutOfStates,
    /// The memory limit was reached.
    OutOfMemory,
    /// More operations were in flight at once than the frontier search can track.
    OutOfSlots,
    /// The progress callback cancelled the search.
    Cancelled,
}

/// Progress callback, called periodically with the number of history events processed and the
/// total. Return `false` to cancel the search.
pub(super) type Progress<'a> = dyn FnMut(u64, u64) -> bool + 'a;

/// The resources that remain for checking a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Quota {
    /// The number of search states that may still be explored.
    pub(super) search_states: u64,
    /// The memory limit, in bytes.
    pub(super) bytes: u64,
}

impl Quota {
    pub(super) fn spend(&mut self, search_states: u64) {
        self.search_states = self.search_states.saturating_sub(search_states);
    }
}

/// Returns an upper bound on the memory that `list` occupies after its next few insertions.
///
/// A vector grows by doubling. The allocator may not return the smaller buffers to the operating
/// system for a while, and together they are as large as the current one.
pub(super) fn allocated<T>(list: &Vec<T>) -> u64 {
    let is_nearly_full = list.len() + list.len() / 16 + 1 >= list.capacity();
    (list.capacity() * size_of::<T>() * if is_nearly_full { 4 } else { 2 }) as u64
}

/// The limits for one turn of a search that can be paused and resumed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bounds {
    /// The work allowed before the search pauses, measured in search states.
    pub(super) cost: u64,
    /// The memory limit, in bytes.
    pub(super) bytes: u64,
}
