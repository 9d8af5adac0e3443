use squall_system::{Change, Op, Output};

use super::super::intern::Interner;
use super::super::model::{expected_by, seen_by};
use super::{Clusters, KeyDecision, NEVER, NONE};
use crate::{History, Operation, Outcome};

/// The interner namespace for keys. The values of key `n` use namespace `n + 1`.
const KEYS: u32 = 0;

/// Runs the zone test on all keys in one pass, without building models. Decisions are in order of
/// the keys' first appearance. Returns `None` if the history contains calls on objects.
pub(in super::super) fn by_key(history: &History) -> Option<Vec<KeyDecision>> {
    let operations = history.operations.iter();
    let mut stream = Stream::new(operations.len(), u64::MAX);
    let mut last: Option<(&[u8], u32)> = None;
    for operation in operations {
        if matches!(operation.op, Op::Call { .. }) {
            return None;
        }
        let name: &[u8] = operation.op.key();
        let key = match last {
            Some((same, key)) if std::ptr::eq(same, name) => key,
            _ => stream.keys.add(KEYS, Some(name)),
        };
        last = Some((name, key));
        stream.take(key, operation);
    }
    Some(stream.decide(history.initial.as_deref()))
}

/// Returns the first operation on the key that has index `number` in the result of [`by_key`].
pub(in super::super) fn first_of(history: &History, number: usize) -> Option<&Operation> {
    let mut keys = Interner::default();
    history.operations.iter().find(|o| keys.add(KEYS, Some(o.op.key())) as usize == number)
}

/// Runs the zone test on one key. Operations that returned after `horizon` are optional.
pub(in super::super) fn of_key(
    initial: Option<&[u8]>,
    operations: &[&Operation],
    horizon: u64,
) -> KeyDecision {
    let mut stream = Stream::new(operations.len(), horizon);
    let key = stream.keys.add(KEYS, Some(b""));
    for operation in operations {
        stream.take(key, operation);
    }
    stream.decide(initial).pop().unwrap_or(KeyDecision::Yes)
}

/// Returns the operations of the conflicting blocks, if the zone test finds a violation.
pub(in super::super) fn conflict<'a>(
    initial: Option<&[u8]>,
    operations: &[&'a Operation],
    horizon: u64,
) -> Option<Vec<&'a Operation>> {
    let mut stream = Stream::new(operations.len(), horizon);
    let key = stream.keys.add(KEYS, Some(b""));
    for operation in operations {
        stream.take(key, operation);
    }
    stream.begin(initial);
    let Stream { values, mut clusters, .. } = stream;
    let mut decisions = clusters.decide();
    let KeyDecision::No(one, other) = decisions.pop()? else { return None };
    let block = |cluster: u32| clusters.list[cluster as usize].block;
    let chosen = |value: Option<&[u8]>| {
        values.find(key + 1, value).is_some_and(|cluster| {
            let is_tied = block(cluster) != NONE
                && (block(cluster) == block(one) || block(cluster) == block(other));
            cluster == one || cluster == other || is_tied
        })
    };
    let belongs = |operation: &&&Operation| {
        let made = match operation.op.change() {
            Change::Keep => seen_by(operation),
            Change::Set(value) => Some(value.map(|value| &value[..])),
            Change::Append(end) => Some(Some(&end[..])),
        };
        [made, expected_by(&operation.op)].into_iter().flatten().any(chosen)
    };
    Some(operations.iter().filter(belongs).copied().collect())
}

/// Builds clusters directly from operations.
struct Stream<'a> {
    keys: Interner<'a>,
    values: Interner<'a>,
    clusters: Clusters,
    /// The cluster of the most recent put or delete on each key. Most reads return that value,
    /// which saves a hash lookup.
    latest: Vec<u32>,
    horizon: u64,
}

impl<'a> Stream<'a> {
    fn new(operations: usize, horizon: u64) -> Self {
        Stream {
            keys: Interner::default(),
            values: Interner::with_capacity(operations),
            clusters: Clusters::with_capacity(operations),
            latest: Vec::new(),
            horizon,
        }
    }

    fn take(&mut self, key: u32, operation: &'a Operation) {
        self.clusters.key(key);
        if self.latest.len() <= key as usize {
            self.latest.resize(key as usize + 1, NONE);
        }
        if operation.invoked_seq > self.horizon {
            return;
        }
        let output = match &operation.outcome {
            Outcome::Failed(_) => return,
            Outcome::Ok { output, .. } if operation.returned_seq <= self.horizon => Some(output),
            _ => None,
        };
        let call = operation.invoked_seq + 1;
        let returned = match output {
            None => NEVER,
            Some(_) => operation.returned_seq.saturating_add(1),
        };
        match (operation.op.change(), expected_by(&operation.op)) {
            (Change::Keep, _) => {
                if let Some(Output::Value(value)) = output {
                    let value = value.as_deref();
                    let latest = self.latest[key as usize];
                    let cluster = match latest {
                        NONE => self.cluster(key, value),
                        // With a single key, the lookup hits the CPU cache anyway.
                        _ if self.latest.len() == 1 => self.cluster(key, value),
                        latest if self.values.get(latest) == value => latest,
                        _ => self.cluster(key, value),
                    };
                    self.clusters.read(cluster, call, returned);
                }
            }
            (Change::Set(value), None) => {
                let cluster = self.cluster(key, value.map(|value| &value[..]));
                self.latest[key as usize] = cluster;
                self.clusters.write(cluster, NONE, call, returned);
            }
            (Change::Set(value), Some(expected)) => {
                let value = value.map(|value| &value[..]);
                let from = self.cluster(key, expected);
                let is_same = expected == value;
                match output {
                    Some(Output::Swapped(false)) => self.clusters.differ(from, call, returned),
                    Some(_) if is_same => self.clusters.read(from, call, returned),
                    None if is_same => {}
                    _ => {
                        let cluster = self.cluster(key, value);
                        self.clusters.write(cluster, from, call, returned);
                    }
                }
            }
            (Change::Append(_), _) => self.clusters.hard[key as usize] = true,
        }
    }

    #[inline]
    fn cluster(&mut self, key: u32, value: Option<&'a [u8]>) -> u32 {
        let cluster = self.values.add(key + 1, value);
        self.clusters.cluster(cluster, key);
        cluster
    }

    /// Records `initial` as the initial value of every key.
    fn begin(&mut self, initial: Option<&[u8]>) {
        for key in 0..self.keys.len() as u32 {
            if let Some(cluster) = self.values.find(key + 1, initial) {
                self.clusters.begin(cluster);
            }
        }
    }

    fn decide(mut self, initial: Option<&[u8]>) -> Vec<KeyDecision> {
        self.begin(initial);
        self.clusters.decide()
    }
}

impl Clusters {
    /// Records the cluster's value as the initial one, by giving it a write at time 0.
    fn begin(&mut self, cluster: u32) {
        let place = cluster;
        let cluster = &mut self.list[place as usize];
        let first = (cluster.call, cluster.returned, cluster.from);
        (cluster.call, cluster.returned, cluster.from) = (0, 0, NONE);
        if first.0 == NEVER {
            return;
        }
        // The value already had a writer, which now becomes an extra write.
        cluster.shared = true;
        if first.2 != NONE {
            self.hard[cluster.key as usize] = true;
        }
        self.others.push(super::Other { cluster: place, call: first.0, returned: first.1 });
    }
}
