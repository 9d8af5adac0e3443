//! The interface for custom replicated state machines (*Raft §2*).
//!
//! A snapshot is a stream of records. The node consumes a few records at a time while it keeps
//! applying entries, and a follower restores them as they arrive, so neither has to buffer the
//! whole snapshot.
//!
//! The node handles files, checksums, sessions and membership; a state machine doesn't have to.

use squall_system::{Key, ModelSupport, Op, Output, Value};

/// A deterministic state machine driven by committed operations. [`KvStore`](crate::kv::KvStore) is
/// the default implementation.
///
/// # Requirements
///
/// * The same sequence of operations must produce the same outputs, digests and snapshot records on
///   every node. Don't depend on clocks, random numbers or hash table iteration order.
/// * No operation may cause a panic, because every node would replay the entry and panic again on
///   each restart.
/// * Methods run on the node's main thread, and should take much less time than a heartbeat
///   interval.
pub trait StateMachine: Send + Sync + 'static {
    /// Returns the object types (models), such as queues or locks, whose operations this state
    /// machine can execute.
    ///
    /// With [`ModelSupport::Only`], clients use only that model and send no key-value writes.
    fn calls() -> ModelSupport
    where
        Self: Sized;

    /// Executes a committed operation. Reads that go through the log also arrive here, as
    /// [`Op::Get`].
    fn apply(&mut self, op: &Op) -> Output;

    /// Serves a read that bypasses the log. The node has already checked that the state is recent
    /// enough.
    fn get(&self, key: &Key) -> Option<Value>;

    /// Returns a digest of the whole state, used to compare replicas. Called after every entry, so
    /// maintain it incrementally.
    fn digest(&self) -> u64;

    /// Returns the approximate size of a snapshot in bytes. The node uses this to decide when to
    /// take a snapshot and whether to write it in chunks.
    fn bytes(&self) -> u64;

    /// Returns a point-in-time snapshot of the state. Later operations must not affect the returned
    /// records.
    fn write_snapshot(&self) -> SnapshotRecords;

    /// Restores one snapshot record. The node calls this for each record in order, starting from an
    /// empty state.
    ///
    /// Return false if the record is invalid; the node then rejects the snapshot.
    fn read_record(&mut self, name: &[u8], content: &[u8]) -> bool;
}

/// A function that creates a state machine in its initial state.
pub type StateMachineFactory = fn() -> Box<dyn StateMachine>;

/// A lazy iterator over the records of a snapshot. Each record is a name and its contents.
pub struct SnapshotRecords {
    remaining: u64,
    source: Box<dyn Source>,
}

/// A boxed iterator that can be cloned, so that each follower can read a snapshot at its own pace.
trait Source: Iterator<Item = (Key, Value)> + Send + Sync {
    fn clone_box(&self) -> Box<dyn Source>;
}

impl<I: Iterator<Item = (Key, Value)> + Clone + Send + Sync + 'static> Source for I {
    fn clone_box(&self) -> Box<dyn Source> {
        Box::new(self.clone())
    }
}

impl SnapshotRecords {
    /// Wraps an iterator that yields exactly `count` records. Iteration panics if the count is
    /// wrong.
    pub fn new(
        count: u64,
        source: impl Iterator<Item = (Key, Value)> + Clone + Send + Sync + 'static,
    ) -> Self {
        SnapshotRecords { remaining: count, source: Box::new(source) }
    }

    /// Returns the number of records not yet read.
    #[must_use]
    pub fn remaining(&self) -> u64 {
        self.remaining
    }
}

impl Clone for SnapshotRecords {
    fn clone(&self) -> Self {
        SnapshotRecords { remaining: self.remaining, source: self.source.clone_box() }
    }
}

impl Iterator for SnapshotRecords {
    type Item = (Key, Value);

    fn next(&mut self) -> Option<(Key, Value)> {
        let record = self.source.next();
        let is_counted = record.is_some() == (self.remaining > 0);
        assert!(
            is_counted,
            "the snapshot's record count does not match the count passed to `SnapshotRecords::new`"
        );
        self.remaining = self.remaining.saturating_sub(1);
        record
    }
}
