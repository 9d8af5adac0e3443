//! The default state machine: an ordered key-value store.
//!
//! The store's digest is the sum of the hashes of its pairs. It can therefore be updated
//! incrementally, and doesn't depend on the order of operations.

use squall_system::{Digest, Key, ModelSupport, Op, Output, Value};

use crate::cow_map::{CowIter, CowMap};
use crate::state_machine::{SnapshotRecords, StateMachine};

/// An in-memory key-value store that supports every [`Op`].
#[derive(Default)]
pub struct KvStore {
    pairs: CowMap,
    /// The wrapping sum of [`pair_digest`] over `pairs`.
    digest: u64,
    /// The total size of all keys and values, in bytes.
    bytes: u64,
}

impl StateMachine for KvStore {
    fn calls() -> ModelSupport {
        ModelSupport::All
    }

    fn get(&self, key: &Key) -> Option<Value> {
        self.pairs.get(key).cloned()
    }

    fn apply(&mut self, op: &Op) -> Output {
        let current = self.pairs.get(op.key());
        let (after, output) = op.apply(current);
        let is_unchanged = after.as_ref() == current;
        assert!(is_unchanged || !op.is_read(), "a read modified key {:?}", op.key());

        if !is_unchanged {
            match after {
                Some(value) => self.set(op.key(), value),
                None => self.remove(op.key()),
            }
        }
        output
    }

    fn digest(&self) -> u64 {
        self.digest
    }

    fn bytes(&self) -> u64 {
        self.bytes
    }

    fn write_snapshot(&self) -> SnapshotRecords {
        SnapshotRecords::new(self.pairs.len() as u64, self.pairs(&[]))
    }

    fn read_record(&mut self, key: &[u8], value: &[u8]) -> bool {
        self.set(key, Value::copy_from_slice(value));
        true
    }
}

impl KvStore {
    /// Iterates over a point-in-time copy of the pairs whose keys are at or after `from`.
    pub(crate) fn pairs(&self, from: &[u8]) -> CowIter {
        self.pairs.iter_from(from)
    }

    fn set(&mut self, key: &[u8], value: Value) {
        self.digest = self.digest.wrapping_add(pair_digest(key, &value));
        self.bytes += value.len() as u64;
        match self.pairs.insert(key, value) {
            Some(old) => {
                self.digest = self.digest.wrapping_sub(pair_digest(key, &old));
                self.bytes -= old.len() as u64;
            }
            None => self.bytes += key.len() as u64,
        }
    }

    fn remove(&mut self, key: &Key) {
        if let Some(old) = self.pairs.remove(key) {
            self.digest = self.digest.wrapping_sub(pair_digest(key, &old));
            self.bytes -= (key.len() + old.len()) as u64;
        }

        let is_consistent = self.pairs.len() > 0 || (self.digest, self.bytes) == (0, 0);
        assert!(
            is_consistent,
            "the store is empty but has size {} and digest {:x}",
            self.bytes, self.digest
        );
    }
}

fn pair_digest(key: &[u8], value: &[u8]) -> u64 {
    Digest::new().add_bytes(key).add_bytes(value).finish()
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;

    fn b(text: &'static str) -> Bytes {
        Bytes::from_static(text.as_bytes())
    }

    #[test]
    fn operations_return_expected_outputs() {
        let mut kv = KvStore::default();
        let put = |key, value| Op::Put { key: b(key), value: b(value) };
        assert_eq!(kv.apply(&put("a", "1")), Output::Done);
        assert_eq!(kv.apply(&Op::Get { key: b("a") }), Output::Value(Some(b("1"))));
        assert_eq!(kv.apply(&Op::Append { key: b("a"), value: b("2") }), Output::Done);
        assert_eq!(kv.apply(&Op::Append { key: b("n"), value: b("x") }), Output::Done);
        assert_eq!(kv.get(&b("a")), Some(b("12")));
        assert_eq!(kv.get(&b("n")), Some(b("x")));
        let cas = |expect, value| Op::Cas { key: b("a"), expect, value: b(value) };
        assert_eq!(kv.apply(&cas(None, "3")), Output::Swapped(false));
        assert_eq!(kv.apply(&cas(Some(b("12")), "3")), Output::Swapped(true));
        assert_eq!(kv.apply(&Op::Delete { key: b("a") }), Output::Done);
        assert_eq!(kv.apply(&Op::Delete { key: b("a") }), Output::Done);
        assert_eq!(kv.apply(&cas(None, "4")), Output::Swapped(true));
        assert_eq!(kv.get(&b("a")), Some(b("4")));
    }

    #[test]
    fn digest_is_independent_of_operation_order() {
        let op = |key, value| Op::Put { key: b(key), value: b(value) };
        let [mut one, mut two] = [KvStore::default(), KvStore::default()];
        for (key, value) in [("a", "1"), ("b", "2"), ("c", "3")] {
            one.apply(&op(key, value));
        }
        for (key, value) in [("c", "0"), ("b", "2"), ("c", "3"), ("d", "9"), ("a", "1")] {
            two.apply(&op(key, value));
        }
        assert_ne!(one.digest(), two.digest());
        two.apply(&Op::Delete { key: b("d") });
        assert_eq!(one.digest(), two.digest());
        assert_eq!((one.bytes(), two.bytes()), (6, 6));
    }
}
