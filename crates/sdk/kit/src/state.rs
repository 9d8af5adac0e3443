//! Routes operations to the built-in store or to a custom state machine.
//!
//! Keys that start with a zero byte are reserved for the host, which stores member addresses under
//! them. They always go to the built-in store, so a custom state machine never sees them.
//!
//! Only a custom state machine uses dynamic dispatch. The node therefore needs no type parameter,
//! and the built-in store costs only one branch.

use squall_system::{Digest, Key, Op, Output, Value};

use crate::kv::KvStore;
use crate::state_machine::{SnapshotRecords, StateMachine, StateMachineFactory};

/// The first byte of the keys in which the host stores its own data, such as member addresses.
const HOST: u8 = 0;
/// The prefix byte that marks a snapshot record as belonging to the custom state machine.
const CUSTOM: u8 = 1;

/// Routes operations to the built-in key-value store or to an optional custom state machine. Its
/// methods mirror those of [`StateMachine`].
pub(crate) struct StateRouter {
    pub(crate) store: KvStore,
    custom: Option<Box<dyn StateMachine>>,
    pub(crate) factory: Option<StateMachineFactory>,
}

impl StateRouter {
    pub(crate) fn new(factory: Option<StateMachineFactory>) -> Self {
        StateRouter { store: KvStore::default(), custom: factory.map(|make| make()), factory }
    }

    /// Creates an empty state that uses the same type of state machine as `self`.
    pub(crate) fn empty(&self) -> Self {
        StateRouter::new(self.factory)
    }

    pub(crate) fn apply(&mut self, op: &Op) -> Output {
        match &mut self.custom {
            Some(custom) if op.key().first() != Some(&HOST) => custom.apply(op),
            _ => self.store.apply(op),
        }
    }

    pub(crate) fn get(&self, key: &Key) -> Option<Value> {
        match &self.custom {
            Some(custom) if key.first() != Some(&HOST) => custom.get(key),
            _ => self.store.get(key),
        }
    }

    #[inline]
    pub(crate) fn digest(&self) -> u64 {
        match &self.custom {
            Some(custom) => {
                Digest::new().add_u64(self.store.digest()).add_u64(custom.digest()).finish()
            }
            None => self.store.digest(),
        }
    }

    #[inline]
    pub(crate) fn bytes(&self) -> u64 {
        self.store.bytes() + self.custom.as_ref().map_or(0, |custom| custom.bytes())
    }

    pub(crate) fn write_snapshot(&self) -> SnapshotRecords {
        let pairs = self.store.write_snapshot();
        let Some(custom) = &self.custom else { return pairs };

        let records = custom.write_snapshot();
        let mark =
            |(name, content): (Key, Value)| ([&[CUSTOM], &name[..]].concat().into(), content);
        SnapshotRecords::new(
            pairs.remaining() + records.remaining(),
            pairs.chain(records.map(mark)),
        )
    }

    pub(crate) fn read_record(&mut self, name: &[u8], content: &[u8]) -> bool {
        match (&mut self.custom, name) {
            (None, _) | (_, [HOST, ..]) => self.store.read_record(name, content),
            (Some(custom), [CUSTOM, name @ ..]) => custom.read_record(name, content),
            (Some(_), _) => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_keys_stay_separate_across_snapshots() {
        let mut state = StateRouter::new(Some(|| Box::new(KvStore::default())));
        for key in ["\0host", "client"] {
            state.apply(&Op::Put { key: key.into(), value: "v".into() });
        }
        let mut copy = state.empty();
        assert!(state.write_snapshot().all(|(name, content)| copy.read_record(&name, &content)));
        assert_eq!((copy.digest(), copy.bytes(), copy.store.bytes()), (state.digest(), 13, 6));
        assert_eq!(copy.get(&"client".into()), Some("v".into()));
        assert!(!copy.read_record(b"client", b"v"), "a record without a prefix must be rejected");
    }
}
