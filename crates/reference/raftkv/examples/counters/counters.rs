//! An example of a custom state machine: named counters that never hand out the same number twice.
//!
//! This file is the whole service. The `counters` example serves it as a real cluster, and the
//! `keeper` example runs it in the simulator (`--sut counters`), which checks it against the
//! `counter` model.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use squall_node::{SnapshotRecords, StateMachine};
use squall_system::{Digest, Key, ModelSupport, Op, Output, Value};

/// A set of named counters.
#[derive(Default)]
pub struct Counters {
    /// The value of each counter. The map is shared with any snapshot in progress, and is copied on
    /// the next write. A large state machine should copy smaller parts, as the key-value store
    /// does.
    counts: Arc<BTreeMap<Key, i64>>,
    /// The state digest: the wrapping sum of the counters' hashes. An update only needs to rehash
    /// the counter it changes.
    digest: u64,
    bytes: u64,
}

impl Counters {
    fn add(&mut self, name: &[u8], amount: i64) {
        let hash =
            |count: i64| Digest::new().add_bytes(name).add_u64(count.cast_unsigned()).finish();
        let count = self.counts.get(name).unwrap_or(&0).wrapping_add(amount);
        self.digest = self.digest.wrapping_add(hash(count));
        match Arc::make_mut(&mut self.counts).insert(Key::copy_from_slice(name), count) {
            Some(old) => self.digest = self.digest.wrapping_sub(hash(old)),
            None => self.bytes += name.len() as u64 + 8,
        }
    }
}

impl StateMachine for Counters {
    fn calls() -> ModelSupport {
        ModelSupport::Only("counter")
    }

    fn apply(&mut self, op: &Op) -> Output {
        match op.as_model_call().map(|call| (call.kind.name, call.argument)) {
            Some(("add", amount)) => {
                let Ok(amount) = amount.parse() else {
                    return Output::Value(Some("expected an integer".into()));
                };
                self.add(op.key(), amount);
                return Output::Done;
            }
            Some(("next", _)) => self.add(op.key(), 1),
            // Any other operation is a read.
            _ => {}
        }
        Output::Value(self.get(op.key()))
    }

    fn get(&self, name: &Key) -> Option<Value> {
        self.counts.get(name).map(|count| count.to_string().into())
    }

    fn digest(&self) -> u64 {
        self.digest
    }

    fn bytes(&self) -> u64 {
        self.bytes
    }

    fn write_snapshot(&self) -> SnapshotRecords {
        let counts = Arc::clone(&self.counts);
        let mut after = Unbounded::<Key>;
        let next = move || {
            let (name, count) = counts.range((after.clone(), Unbounded)).next()?;
            after = Excluded(name.clone());
            Some((name.clone(), Value::copy_from_slice(&count.to_le_bytes())))
        };
        SnapshotRecords::new(self.counts.len() as u64, std::iter::from_fn(next))
    }

    fn read_record(&mut self, name: &[u8], count: &[u8]) -> bool {
        let Ok(count) = count.try_into() else { return false };
        self.add(name, i64::from_le_bytes(count));
        true
    }
}
