//! The zone test, which decides linearizability in O(n log n) time if every observed value has a
//! single writer.
//!
//! In that case each read identifies its write, and no search is needed (Gibbons and Korach,
//! "Testing Shared Memories", 1997). The terminology follows Golab, Li and Shah, "Analyzing
//! Consistency Properties for Fun and Profit", 2011.
//!
//! A *cluster* is a write together with the reads of its value. In a linearization, a cluster is
//! contiguous and starts with the write. A successful compare-and-swap must directly follow the
//! cluster of the value that it replaced, so it chains two clusters. A maximal chain is a *block*.
//!
//! The *zone* of a block is the interval between its earliest return and its latest invocation. If
//! the return comes first, the zone is *forward*, and the block occupies all of it. Otherwise the
//! zone is *backward*: all operations of the block are open throughout, so the block can be
//! linearized at any single point in it.
//!
//! A linearization exists if and only if
//!
//! 1. every observed value was written, and no read returned before its write was invoked;
//! 2. swaps form simple chains, in which no operation returned before one in an earlier cluster was
//!    invoked; and
//! 3. no two forward zones overlap, and no backward zone lies inside a forward zone.
//!
//! # Example
//!
//! ```text
//! time    1     2     3     4     5     6
//!         |put a|     |put b|     |get a|
//! zone a        [-----------------]         forward
//! zone b              [-----]               backward
//! ```
//!
//! The key must hold `a` from time 2 to time 5, but `put b` must take effect between 3 and 4.
//! Condition 3 fails, so the read is stale.
//!
//! # Extensions
//!
//! An optional write counts only if its value was observed. A compare-and-swap that returned false
//! is satisfied if it was invoked before the write of its expected value, or if it returned after a
//! later forward zone had begun. It is a violation if it lies inside the forward zone of its
//! expected value. In other cases, and for keys with appends or with several writers of an observed
//! value, the result is [`KeyDecision::Undecided`].

mod blocks;
mod stream;

pub(super) use stream::{by_key, conflict, first_of, of_key};

use super::model::{Action, JUNK, Model};

/// Marks the absence of a cluster or block.
const NONE: u32 = u32::MAX;

/// The time of an event that never happens. Real events have times from 1, and the initial value is
/// written at time 0.
const NEVER: u64 = u64::MAX;

/// The zone test's result for one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KeyDecision {
    /// The key is linearizable.
    Yes,
    /// The key is not linearizable, because these two clusters conflict. They may be the same
    /// cluster.
    No(u32, u32),
    /// The zone test doesn't apply.
    Hard,
}

/// A write and the operations that observed its value.
#[derive(Clone, Copy, Debug)]
struct Cluster {
    /// The write's invocation time, or [`NEVER`] if the value has no writer.
    call: u64,
    /// The write's return time, or [`NEVER`] if it is optional.
    returned: u64,
    /// The earliest return in the cluster. The write is included once blocks have been built.
    first_return: u64,
    /// The latest invocation in the cluster. The write is included once blocks have been built.
    last_call: u64,
    key: u32,
    /// The cluster whose value the write replaced if it is a swap, or [`NONE`].
    from: u32,
    /// The cluster's block, or [`NONE`] if it isn't part of a chain.
    block: u32,
    seen: bool,
    /// Whether the value has further writers, which are listed in [`Clusters::extra_writes`].
    shared: bool,
}

/// A compare-and-swap that returned false. `cluster` identifies the value that it expected.
#[derive(Clone, Copy, Debug)]
struct Differing {
    cluster: u32,
    call: u64,
    returned: u64,
}

/// A write of a value that already has a writer.
#[derive(Clone, Copy, Debug)]
struct Other {
    cluster: u32,
    call: u64,
    returned: u64,
}

/// The clusters of one or more keys.
#[derive(Debug, Default)]
pub(super) struct Clusters {
    list: Vec<Cluster>,
    others: Vec<Other>,
    differing: Vec<Differing>,
    hard: Vec<bool>,
}

impl Clusters {
    fn with_capacity(operations: usize) -> Clusters {
        Clusters { list: Vec::with_capacity(operations), ..Clusters::default() }
    }

    /// Allocates the per-key state for `key`, if necessary.
    fn key(&mut self, key: u32) {
        if self.hard.len() <= key as usize {
            self.hard.resize(key as usize + 1, false);
        }
    }

    /// Allocates clusters up to index `cluster`, if necessary.
    #[inline]
    fn cluster(&mut self, cluster: u32, key: u32) {
        while self.list.len() <= cluster as usize {
            let empty = Cluster {
                call: NEVER,
                returned: NEVER,
                first_return: NEVER,
                last_call: 0,
                key,
                from: NONE,
                block: NONE,
                seen: false,
                shared: false,
            };
            self.list.push(empty);
        }
    }

    /// Records a read of the cluster's value.
    fn read(&mut self, cluster: u32, call: u64, returned: u64) {
        let cluster = &mut self.list[cluster as usize];
        cluster.seen = true;
        cluster.first_return = cluster.first_return.min(returned);
        cluster.last_call = cluster.last_call.max(call);
    }

    /// Records a write of the cluster's value. For a swap, `from` is the cluster that it replaced.
    fn write(&mut self, cluster: u32, from: u32, call: u64, returned: u64) {
        if from != NONE && returned != NEVER {
            self.list[from as usize].seen = true;
        }
        let place = cluster;
        let cluster = &mut self.list[cluster as usize];
        if cluster.call == NEVER {
            (cluster.call, cluster.returned, cluster.from) = (call, returned, from);
            return;
        }
        cluster.shared = true;
        if from != NONE || cluster.from != NONE {
            self.hard[cluster.key as usize] = true;
        }
        self.others.push(Other { cluster: place, call, returned });
    }

    /// Records a compare-and-swap that didn't find the cluster's value.
    fn differ(&mut self, cluster: u32, call: u64, returned: u64) {
        self.differing.push(Differing { cluster, call, returned });
    }
}

/// Runs the zone test on a model, in which appends may have been rewritten as swaps. Cluster
/// indexes in the result are model states.
pub(super) fn of_model(model: &Model) -> KeyDecision {
    let moment = |place: u32| match place {
        u32::MAX => NEVER,
        place => u64::from(place) + 1,
    };
    let mut clusters = Clusters::default();
    clusters.key(0);
    clusters.cluster(model.needed.len().max(1) as u32 - 1, 0);
    if model.initial != JUNK {
        clusters.write(model.initial, NONE, 0, 0);
    }
    for step in &model.steps {
        let (call, returned) = (moment(step.call), moment(step.deadline));
        match step.action {
            Action::Read(state) => clusters.read(state, call, returned),
            Action::Differ(state) => clusters.differ(state, call, returned),
            Action::Write(state) => clusters.write(state, NONE, call, returned),
            Action::Swap(from, to) if from != JUNK => clusters.write(to, from, call, returned),
            Action::Swap(..) | Action::Append(_) => return KeyDecision::Hard,
        }
    }
    clusters.decide().pop().expect("a model has exactly one key")
}
