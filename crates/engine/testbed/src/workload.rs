//! What the clients do: the n-th operation of a client as a function of the seed.

use std::collections::BTreeSet;
use std::io::Write as _;

use bytes::Bytes;
use squall_scenario::{KeyDistribution, Pace, Workload};
use squall_sim::{Chance, Stream, StreamName};
use squall_system::model::READ;
use squall_system::{Change, ClientId, Key, Model, Nanos, Op, OpKind, Output, Value};

/// Words of the client's stream that belong to one operation.
const WORDS_PER_OP: u64 = 4;
/// The same, if clients roam or write small values.
const WORDS_PER_LONG_OP: u64 = 8;

/// Draws operations for one client.
#[derive(Debug)]
pub struct Generator {
    client: ClientId,
    stream: Stream,
    /// Running sums of the keys' weights.
    weights: Vec<u64>,
    /// Names of the keys, made once.
    keys: Vec<Key>,
    /// What the client last saw of each key: what a cas expects.
    seen: Vec<Option<Value>>,
    /// How long a value of the operation being drawn is, at least.
    value_bytes: usize,
    /// Whether the value of that operation is empty or a single byte.
    is_small: bool,
    /// The operation whose pause was asked for, by its number, while drawing it again would give the same.
    next: Option<(u64, DrawnOp)>,
}

/// An operation that was drawn from the seed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DrawnOp {
    /// The operation.
    pub op: Op,
    /// The key's number.
    pub key: usize,
    /// A number that chooses the node to ask first, if it is not the one that answered last.
    pub roams: Option<u64>,
    /// The pause before it: since the operation before it ended (closed pace) or was due (open
    /// pace).
    pub pause: Nanos,
}

impl Generator {
    /// A generator for the client with this id, with the random numbers of a run.
    #[must_use]
    pub fn new(workload: &Workload, client: ClientId, chance: &Chance) -> Self {
        Generator {
            client,
            stream: chance.stream(StreamName::Client(client)),
            weights: weights(workload),
            keys: (0..workload.keys).map(|key| key_name(key, workload.key_bytes)).collect(),
            seen: vec![None; workload.keys as usize],
            value_bytes: 0,
            is_small: false,
            next: None,
        }
    }

    /// Draws from another chance from now on.
    pub(crate) fn reseed(&mut self, chance: &Chance) {
        self.next = None;
        self.stream = chance.stream(StreamName::Client(self.client));
    }

    /// The pause before the operation with this number.
    pub(crate) fn pause(&mut self, workload: &Workload, number: u64) -> Nanos {
        let drawn = self.draw(workload, number);
        self.next.insert((number, drawn)).1.pause
    }

    /// The operation with this number (from 1).
    pub fn draw(&mut self, workload: &Workload, number: u64) -> DrawnOp {
        if let Some((_, drawn)) = self.next.take().filter(|(of, _)| *of == number) {
            return drawn;
        }
        let may_roam = workload.roam > 0;
        let is_long = may_roam || workload.small_values > 0;
        let words = if is_long { WORDS_PER_LONG_OP } else { WORDS_PER_OP };
        self.stream.seek(number * words);
        let roams = (may_roam && self.stream.chance(workload.roam)).then(|| self.stream.next_u64());
        let large = workload.large_values.filter(|large| self.stream.chance(large.chance));
        self.value_bytes = large.map_or(workload.value_bytes, |large| large.bytes) as usize;
        self.is_small = workload.small_values > 0 && self.stream.chance(workload.small_values);
        let key = self.draw_key();
        let op = self.draw_op(workload, key, number);
        DrawnOp { op, key, roams, pause: self.draw_pause(workload.pace) }
    }

    fn draw_key(&mut self) -> usize {
        let total = *self.weights.last().expect("a workload has a key");
        let at = self.stream.below(total);
        self.weights.partition_point(|&sum| sum <= at)
    }

    fn draw_op(&mut self, workload: &Workload, key: usize, number: u64) -> Op {
        let shares = OpKind::ALL.map(|kind| (kind, workload.mix.share(kind)));
        let mut at = self.stream.below(shares.iter().map(|share| u64::from(share.1)).sum()) as u32;
        let name = self.keys[key].clone();
        if self.client <= workload.readers {
            return look(model_of(workload), name);
        }
        let falls_in = |share: &(OpKind, u32)| {
            let inside = at < share.1;
            at = at.wrapping_sub(share.1);
            inside
        };
        let kind = shares.into_iter().find(falls_in).expect("one of the shares").0;
        if let Some(model) = model_of(workload) {
            return self.call(model, name, kind == OpKind::Get, number);
        }
        self.op(kind, name, self.seen[key].clone(), number)
    }

    fn draw_pause(&mut self, pace: Pace) -> Nanos {
        let mean = match pace {
            Pace::Closed { think } => think,
            Pace::Open { every } => every,
        };
        self.stream.between(mean / 2, mean + mean / 2)
    }

    /// A write of a kind that the workload has, to a key that no other client writes; `None` if it has
    /// none.
    #[must_use]
    pub fn closing_write(&mut self, workload: &Workload, number: u64) -> Option<Op> {
        let has = |kind: &OpKind| match &workload.script[..] {
            [] => workload.mix.share(*kind) > 0,
            script => script.iter().any(|scripted| scripted.op.kind() == *kind),
        };
        (self.value_bytes, self.is_small) = (workload.value_bytes as usize, false);
        let key = own_key(workload, self.client);
        if let Some(model) = final_write_model(workload) {
            return Some(self.call(model, key, false, number));
        }
        let kinds = OpKind::ALL.into_iter().filter(|kind| *kind != OpKind::Call).filter(has);
        let ops = kinds.map(|kind| self.op(kind, key.clone(), None, number));
        // What leaves a value, whatever was there, shows most.
        let rank = |op: &Op| (op.value().is_none(), op.expect().is_some());
        ops.filter(|op| !op.is_read()).min_by_key(rank)
    }

    /// A call of an object.
    fn call(&mut self, model: &'static dyn Model, key: Key, reads: bool, number: u64) -> Op {
        let call = match reads {
            true => READ.name.to_owned(),
            false => model.draw(&mut self.stream, self.client, number),
        };
        Op::new_call(key, model, &call)
    }

    fn op(&self, kind: OpKind, key: Key, expect: Option<Value>, number: u64) -> Op {
        let value = match kind {
            OpKind::Append => Bytes::from(format!("{}.{number};", self.client)),
            kind if kind.takes_value() => self.value(number),
            _ => Value::new(),
        };
        kind.op(key, expect, value)
    }

    /// A value that no other operation writes, unless it is too small for that.
    fn value(&self, number: u64) -> Value {
        if self.is_small {
            let byte = char::from(b'a' + (number / 2 % 26) as u8).to_string();
            return if number.is_multiple_of(2) { Value::new() } else { Bytes::from(byte) };
        }
        let mut text = Vec::with_capacity(self.value_bytes);
        write!(text, "{}.{number}", self.client).expect("memory can be written");
        text.resize(text.len().max(self.value_bytes), b'_');
        Bytes::from(text)
    }

    /// Remembers what an operation on the key with this number saw or left there: what a cas
    /// expects. A key that is not among those that are drawn is of no interest.
    pub fn saw(&mut self, key: usize, op: &Op, output: &Output) {
        if key >= self.seen.len() {
            return;
        }
        self.next = None;
        match (op.change(), output) {
            (_, Output::Value(value)) => self.seen[key] = value.clone(),
            (Change::Set(value), Output::Done | Output::Swapped(true)) => {
                self.seen[key] = value.cloned();
            }
            _ => {}
        }
    }
}

/// Returns one read for every key that a workload can use.
///
/// A random workload uses `k0`, `k1` and so on. The keys of a script are listed in order of first
/// use, so that their names don't affect the run, and objects are read through the model that the
/// script calls on them.
#[must_use]
pub fn final_reads(workload: &Workload) -> Vec<Op> {
    if workload.script.is_empty() {
        let keys = (0..workload.keys).map(|number| key_name(number, workload.key_bytes));
        return keys.map(|key| look(model_of(workload), key)).collect();
    }
    let mut seen = BTreeSet::new();
    let ops = workload.script.iter().map(|scripted| &scripted.op);
    ops.filter(|op| seen.insert(op.key()))
        .map(|op| look(called_model(op), op.key().clone()))
        .collect()
}

/// Returns the read of the key that `client` uses for its final write.
pub(crate) fn final_write_read(workload: &Workload, client: ClientId) -> Op {
    look(final_write_model(workload), own_key(workload, client))
}

/// Returns the model of the final writes: the configured one, or else the first that the script
/// calls.
fn final_write_model(workload: &Workload) -> Option<&'static dyn Model> {
    model_of(workload)
        .or_else(|| workload.script.iter().find_map(|scripted| called_model(&scripted.op)))
}

/// Returns the model that an operation calls, or `None` for a key-value operation.
fn called_model(op: &Op) -> Option<&'static dyn Model> {
    Some(op.call()?.model)
}

/// Returns the operation that reads `key`, which holds an object of `model` or a plain value.
fn look(model: Option<&'static dyn Model>, key: Key) -> Op {
    match model {
        Some(model) => Op::new_call(key, model, READ.name),
        None => Op::Get { key },
    }
}

/// Returns the workload's model. The caller of the simulator must have resolved a custom model.
fn model_of(workload: &Workload) -> Option<&'static dyn Model> {
    let model = workload.model.as_ref()?;
    Some(model.get().unwrap_or_else(|| panic!("model `{}` was not resolved", model.name())))
}

/// The name of the key with this number: `k0`, `k1` and so on, or `k____0` if it is to have six bytes.
#[must_use]
pub fn key_name(number: u64, bytes: u32) -> Key {
    let width = (bytes as usize).saturating_sub(1);
    Bytes::from(format!("k{number:_>width$}"))
}

/// Returns the key of a client's final write: `end1`, `end2` and so on.
///
/// If the script uses that name, underscores are appended. Overwriting a scripted key could hide the
/// loss of an earlier write.
fn own_key(workload: &Workload, client: ClientId) -> Key {
    let mut name = format!("end{client}");
    while workload.script.iter().any(|scripted| *scripted.op.key() == name) {
        name.push('_');
    }
    Bytes::from(name)
}

fn weights(workload: &Workload) -> Vec<u64> {
    const SCALE: u64 = 1_000_000;
    let mut sum = 0;
    (0..workload.keys)
        .map(|key| {
            sum += match workload.distribution {
                KeyDistribution::Uniform => 1,
                KeyDistribution::Zipf => SCALE / (key + 1),
                KeyDistribution::Hot(share) if key == 0 => {
                    (u64::from(share) * (workload.keys - 1)).max(1)
                }
                KeyDistribution::Hot(share) => SCALE - u64::from(share),
            };
            sum
        })
        .collect()
}
