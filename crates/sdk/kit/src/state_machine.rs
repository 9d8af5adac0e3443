//! What a cluster replicates (*Raft §2*; raft-java's `apply`, `writeSnapshot` and `readSnapshot`).
//!
//! A snapshot is a stream of records. The node takes a few of them at a time while it goes on applying
//! entries, and a follower gets them as they arrive. Neither side holds all bytes of a snapshot.
//!
//! **Not done here:** files, checksums, sessions and members. The node has them for every state machine.

use squall_system::{Calls, Key, Op, Output, Value};

/// A state that changes only by the operations in the log. [`Kv`](crate::kv::Kv) is one.
///
/// * Equal operations in equal order give equal answers, digests and records on every node. So it uses no
///   clock, no random number, and no order of a hash table.
/// * No operation makes it panic: every node would apply that entry again at every start.
/// * Each method runs on the node's thread, and should take much less time than a heartbeat.
pub trait StateMachine: Send + Sync + 'static {
    /// What clients may ask. With [`Calls::Only`] they call objects and read them, and do nothing else.
    fn calls() -> Calls
    where
        Self: Sized;

    /// Carries out a committed operation. A read through the log arrives here too, as [`Op::Get`].
    fn apply(&mut self, op: &Op) -> Output;

    /// Answers a read that is not in the log. The node has made sure that the state is new enough.
    fn get(&self, key: &Key) -> Option<Value>;

    /// A hash of the whole state, which replicas compare. It is asked for after every entry.
    fn digest(&self) -> u64;

    /// The approximate size of all records in bytes. It decides when a snapshot is due, and whether it is
    /// written in pieces.
    fn bytes(&self) -> u64;

    /// The state as it is now. Later operations must not change the records.
    fn write_snapshot(&self) -> Records;

    /// Takes the next record of a snapshot; the first one finds the state empty. Returns false if the record
    /// is not valid, and the node then refuses the snapshot.
    fn read_record(&mut self, name: &[u8], content: &[u8]) -> bool;
}

/// Makes a state machine as it is before the first entry.
pub type Factory = fn() -> Box<dyn StateMachine>;

/// The records of one snapshot, each a name and a content. They are made when they are asked for.
pub struct Records {
    left: u64,
    source: Box<dyn Source>,
}

/// An iterator that can be copied, because each follower reads at its own pace.
trait Source: Iterator<Item = (Key, Value)> + Send + Sync {
    fn copy(&self) -> Box<dyn Source>;
}

impl<I: Iterator<Item = (Key, Value)> + Clone + Send + Sync + 'static> Source for I {
    fn copy(&self) -> Box<dyn Source> {
        Box::new(self.clone())
    }
}

impl Records {
    /// The records of `source`. Reading them panics unless there are exactly `count`.
    pub fn new(
        count: u64,
        source: impl Iterator<Item = (Key, Value)> + Clone + Send + Sync + 'static,
    ) -> Self {
        Records { left: count, source: Box::new(source) }
    }

    /// How many are not read yet.
    #[must_use]
    pub fn left(&self) -> u64 {
        self.left
    }
}

impl Clone for Records {
    fn clone(&self) -> Self {
        Records { left: self.left, source: self.source.copy() }
    }
}

impl Iterator for Records {
    type Item = (Key, Value);

    fn next(&mut self) -> Option<(Key, Value)> {
        let record = self.source.next();
        let is_counted = record.is_some() == (self.left > 0);
        assert!(is_counted, "a snapshot has more or fewer records than it announced");
        self.left = self.left.saturating_sub(1);
        record
    }
}
