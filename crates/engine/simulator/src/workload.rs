//! The clients' workload. This module generates random operations, and its children assess their results.
//!
//! Each operation reads from a fixed position in its client's random stream. The n-th operation of
//! a client is therefore the same regardless of timing and faults, except for the expected value of
//! a compare-and-swap, which is the value that the client saw last.

pub(crate) mod outcomes;
pub(crate) mod stale_read;

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write as _;
use std::ops::Range;

use bytes::Bytes;
use squall_environment::{KeyedRng, RngStream, StreamKey};
use squall_scenario::{KeyDistribution, Pacing, Scenario, Workload};
use squall_system::model::READ_CALL;
use squall_system::{
    ClientId, Digest, Key, Model, Nanos, Op, OpKind, Output, Value, ValueAlphabet, ValueChange,
};

/// The number of random values reserved for each operation in the client's random stream.
const WORDS_PER_OP: u64 = 4;
/// The number of random values reserved for each operation if the workload sends requests to random
/// nodes or writes small values. Replaces [`WORDS_PER_OP`] in that case.
const WORDS_PER_LONG_OP: u64 = 8;

/// The number of keys up to which the final reads include those that no operation has used.
const MAX_UNCONDITIONAL_READS: usize = 100;

/// The endings of values that commonly break quoting, framing, trimming and character conversions. Each
/// starts with neither a letter nor a digit, so that it can be told from the ID of an operation.
const TEXT_ENDINGS: [&str; 8] =
    ["\"'", "\\n\\", "\r\n", "\0", ",:=|\t ", "%2&+<", "\u{e9}\u{2028}", "\u{1f980}"];

/// The endings that are invalid UTF-8: bytes that never occur in it, a truncated character, an overlong
/// NUL and a surrogate.
const BINARY_ENDINGS: [&[u8]; 4] = [b"\xfe\xff", b"\xc3", b"\xc0\x80", b"\xed\xa0\x80"];

/// The mean number of values from one use of an ending to the next.
const ENDING_PERIOD: u64 = 32;

/// The length to which the ID of its writer and an ending may extend a short value.
pub(crate) const MAX_UNPADDED_BYTES: usize = 32;

/// Generates the random operations of one client.
#[derive(Debug)]
pub struct WorkloadGenerator {
    client: ClientId,
    stream: RngStream,
    alphabet: ValueAlphabet,
    /// The selection weights of the keys, used to sample a key for each operation.
    weights: Vec<WeightRange>,
    /// The keys of all generated operations, by index.
    used: BTreeMap<usize, UsedKey>,
    /// The minimum value length for the operation being generated.
    value_bytes: usize,
    /// Whether the operation being generated writes an empty or one-byte value.
    is_small: bool,
    /// The next operation and its number, cached because `pause` has to generate the operation in
    /// advance. The cache is cleared when the RNG or the client's last seen values change.
    next: Option<(u64, GeneratedOp)>,
}

/// A key on which a client has operated.
#[derive(Debug)]
struct UsedKey {
    name: Key,
    /// The value that the client saw last, used as the expected value of a compare-and-swap.
    seen: Option<Value>,
    /// Whether any of the generated operations may change the key.
    is_written: bool,
}

/// Consecutive keys that have the same selection weight. Even a million keys with a Zipf
/// distribution form only about 2,000 such ranges.
#[derive(Debug)]
struct WeightRange {
    first_key: u64,
    /// The weight of each key.
    weight: u64,
    /// The sum of all weights before the first key, and up to the last key.
    sums: Range<u64>,
}

/// A randomly generated client operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GeneratedOp {
    /// The operation to send.
    pub op: Op,
    /// The index of the operation's key.
    pub key_index: usize,
    /// A random number that selects the node to try first. If `None`, the client starts with the
    /// node that responded last.
    pub random_node_pick: Option<u64>,
    /// The delay before the operation starts, in nanoseconds. It is measured from the previous
    /// operation's completion (closed-loop workload) or scheduled start (open-loop workload).
    pub pause: Nanos,
}

impl WorkloadGenerator {
    /// Creates the generator for one client, using that client's stream of the run's RNG.
    #[must_use]
    pub fn new(
        workload: &Workload,
        alphabet: ValueAlphabet,
        client: ClientId,
        rng: &KeyedRng,
    ) -> Self {
        WorkloadGenerator {
            client,
            stream: rng.stream(StreamKey::Client(client)),
            alphabet,
            weights: key_weights(workload),
            used: BTreeMap::new(),
            value_bytes: 0,
            is_small: false,
            next: None,
        }
    }

    /// Returns the delay before the client starts the operation with the given number.
    pub(crate) fn pause(&mut self, workload: &Workload, number: u64) -> Nanos {
        let generated = self.generate(workload, number);
        self.next.insert((number, generated)).1.pause
    }

    /// Generates the client's operation with this 1-based number.
    pub fn generate(&mut self, workload: &Workload, number: u64) -> GeneratedOp {
        if let Some((cached, generated)) = self.next.take()
            && cached == number
        {
            return generated;
        }

        let may_roam = workload.roam > 0;
        let is_long = may_roam || workload.small_values > 0;
        let words = if is_long { WORDS_PER_LONG_OP } else { WORDS_PER_OP };
        self.stream.seek(number * words);

        let mut random_node_pick = None;
        if may_roam && self.stream.with_probability(workload.roam) {
            random_node_pick = Some(self.stream.next_u64());
        }

        self.value_bytes = match workload.large_values {
            Some(large) if self.stream.with_probability(large.probability) => large.bytes as usize,
            _ => workload.value_bytes as usize,
        };
        self.is_small =
            workload.small_values > 0 && self.stream.with_probability(workload.small_values);

        let key_index = self.draw_key();
        let op = self.draw_op(workload, key_index, number);
        let pause = self.draw_pause(workload.pace);
        GeneratedOp { op, key_index, random_node_pick, pause }
    }

    /// Draws a kind of operation, according to the weights of the workload's mix.
    fn draw_kind(&mut self, workload: &Workload) -> OpKind {
        let weights = OpKind::ALL.map(|kind| (kind, u64::from(workload.mix.weight(kind))));
        let mut at = self.stream.uniform_below(weights.iter().map(|(_, weight)| weight).sum());

        for (kind, weight) in weights {
            if at < weight {
                return kind;
            }
            at -= weight;
        }
        unreachable!("the sample is below the total weight")
    }

    fn draw_key(&mut self) -> usize {
        let total = self.weights.last().expect("a workload has at least one key").sums.end;
        let at = self.stream.uniform_below(total);
        let range = &self.weights[self.weights.partition_point(|range| range.sums.end <= at)];
        (range.first_key + (at - range.sums.start) / range.weight) as usize
    }

    fn draw_op(&mut self, workload: &Workload, key: usize, number: u64) -> Op {
        let kind = self.draw_kind(workload);
        let used = self.used.entry(key).or_insert_with(|| UsedKey {
            name: key_name(key as u64, workload.key_bytes),
            seen: None,
            is_written: false,
        });
        let is_read = kind == OpKind::Get || self.client <= workload.readers;
        used.is_written |= !is_read;
        let name = used.name.clone();
        let seen = used.seen.clone();

        if is_read {
            return read_op(model_of(workload), name);
        }
        if let Some(model) = model_of(workload) {
            return self.call(model, name, number);
        }
        self.op(kind, name, seen, number)
    }

    fn draw_pause(&mut self, pace: Pacing) -> Nanos {
        let mean = pace.mean_interval();
        self.stream.uniform_between(mean / 2, mean + mean / 2)
    }

    /// Generates a write to the private key of the client `owner`, which shows at the end of a run
    /// that the cluster can still commit. Returns `None` if the workload is read-only.
    pub(crate) fn final_write(
        &mut self,
        workload: &Workload,
        owner: ClientId,
        number: u64,
    ) -> Option<Op> {
        self.value_bytes = workload.value_bytes as usize;
        self.is_small = false;
        let key = final_write_key(workload, owner);
        if let Some(model) = final_write_model(workload) {
            return Some(self.call(model, key, number));
        }

        let kinds = OpKind::ALL
            .into_iter()
            .filter(|kind| *kind != OpKind::Call && has_kind(workload, *kind));
        let ops = kinds.map(|kind| self.op(kind, key.clone(), None, number));

        // Prefer an unconditional write that leaves a value, because its loss is easiest to detect.
        let rank = |op: &Op| (op.value().is_none(), op.expected_value().is_some());
        ops.filter(|op| !op.is_read()).min_by_key(rank)
    }

    /// Generates a write with the same kind, key and size as `write`, and a new value.
    pub(crate) fn repeat(&mut self, workload: &Workload, write: &Op, number: u64) -> Op {
        let large_size = large_size(workload, write);
        self.value_bytes = large_size.unwrap_or(workload.value_bytes as usize);
        self.is_small = false;

        let key = write.key().clone();
        let expect = write.expected_value().flatten().cloned();
        match called_model(write) {
            Some(model) => self.call(model, key, number),
            None if large_size.is_some() => write.kind().to_op(key, expect, self.value(number)),
            None => self.op(write.kind(), key, expect, number),
        }
    }

    /// Generates a randomly chosen call on an object of the given model, such as a queue.
    fn call(&mut self, model: &'static dyn Model, key: Key, number: u64) -> Op {
        let call = model.generate(&mut self.stream, self.client, number);
        Op::from_model_call(key, model, &call)
    }

    fn op(&self, kind: OpKind, key: Key, expect: Option<Value>, number: u64) -> Op {
        let value = match kind {
            OpKind::Append => Bytes::from(format!("{}.{number};", self.client)),
            kind if kind.takes_value() => self.value(number),
            _ => Value::new(),
        };
        kind.to_op(key, expect, value)
    }

    /// Returns the value to write for an operation. The value identifies its writer, as in `4.1___`
    /// for client 4's first operation. Empty and one-byte values are the exception: they are not
    /// unique.
    fn value(&self, number: u64) -> Value {
        if self.is_small {
            let byte = char::from(b'a' + (number / 2 % 26) as u8).to_string();
            return if number.is_multiple_of(2) { Value::new() } else { Bytes::from(byte) };
        }

        let mut text = Vec::with_capacity(self.value_bytes);
        write!(text, "{}.{number}", self.client).expect("writing to a Vec cannot fail");
        let ending = self.ending(number);
        if !ending.is_empty() {
            text.push(b'_');
        }
        text.resize(text.len().max(self.value_bytes.saturating_sub(ending.len())), b'_');
        text.extend_from_slice(ending);
        Bytes::from(text)
    }

    /// Returns the bytes that replace the end of an operation's padding, which are usually none.
    fn ending(&self, number: u64) -> &'static [u8] {
        let binary: &[&[u8]] = match self.alphabet {
            ValueAlphabet::Plain => return &[],
            ValueAlphabet::Text => &[],
            ValueAlphabet::Bytes => &BINARY_ENDINGS,
        };

        // Hashing draws no random numbers, so the alphabet affects only the values.
        let choice = Digest::of(&(self.client, number)) % ENDING_PERIOD;
        let text = TEXT_ENDINGS.iter().map(|ending| ending.as_bytes());
        text.chain(binary.iter().copied()).nth(choice as usize).unwrap_or_default()
    }

    /// Records the value that a completed operation read or wrote, for use by later
    /// compare-and-swap operations. Keys that this generator hasn't drawn are ignored.
    pub fn observe_result(&mut self, key: usize, op: &Op, output: &Output) {
        let Some(used) = self.used.get_mut(&key) else { return };

        self.next = None;
        match (op.value_change(), output) {
            (_, Output::Value(value)) => used.seen = value.clone(),
            (ValueChange::Set(value), Output::Done | Output::Swapped(true)) => {
                used.seen = value.cloned();
            }
            _ => {}
        }
    }
}

/// Returns one read for every key that the clients with these `generators` may have used.
///
/// A random workload uses `k0`, `k1` and so on. The keys of a script are listed in order of first
/// use, so that their names don't affect the run, and objects are read through the model that the
/// script calls on them.
#[must_use]
pub fn final_reads<'a>(
    workload: &Workload,
    generators: impl Iterator<Item = &'a WorkloadGenerator>,
) -> Vec<Op> {
    if workload.script.is_empty() {
        let keys: BTreeSet<usize> = match workload.keys as usize {
            count @ ..=MAX_UNCONDITIONAL_READS => (0..count).collect(),
            _ => generators.flat_map(|generator| generator.used.keys()).copied().collect(),
        };
        return reads_of_keys(workload, keys);
    }

    let mut seen = BTreeSet::new();
    let ops = workload.script.iter().map(|scripted| &scripted.op);
    ops.filter(|op| seen.insert(op.key())).map(read_of).collect()
}

/// Returns those of the [final reads](final_reads) that are worth repeating, at each replica and after a
/// restart. Keys that no client has tried to write are all alike, so the first stands for the others.
pub(crate) fn repeated_reads<'a>(
    workload: &Workload,
    generators: impl Iterator<Item = &'a WorkloadGenerator>,
) -> Vec<Op> {
    if !workload.script.is_empty() {
        return final_reads(workload, generators);
    }

    let used = generators.flat_map(|generator| &generator.used);
    let written = used.filter(|(_, key)| key.is_written);
    let mut keys: BTreeSet<usize> = written.map(|(number, _)| *number).collect();
    let unwritten = (0..workload.keys as usize).find(|number| !keys.contains(number));
    keys.extend(unwritten);
    reads_of_keys(workload, keys)
}

/// Returns a read of each of the random workload's keys with these `numbers`.
fn reads_of_keys(workload: &Workload, numbers: BTreeSet<usize>) -> Vec<Op> {
    let names = numbers.into_iter().map(|number| key_name(number as u64, workload.key_bytes));
    names.map(|key| read_op(model_of(workload), key)).collect()
}

/// Returns the length of the value that `op` writes, if it exceeds that of the workload's usual values.
pub(crate) fn large_size(workload: &Workload, op: &Op) -> Option<usize> {
    let size = op.value()?.len();
    let usual = MAX_UNPADDED_BYTES.max(workload.value_bytes as usize);
    if size > usual && op.kind() != OpKind::Call { Some(size) } else { None }
}

/// Returns whether the key of `op` has the length to which the workload pads its keys, if it does.
pub(crate) fn has_long_key(workload: &Workload, op: &Op) -> bool {
    workload.key_bytes > 0 && op.key().len() >= workload.key_bytes as usize
}

/// Returns whether the workload has operations of this kind.
pub(crate) fn has_kind(workload: &Workload, kind: OpKind) -> bool {
    match &workload.script[..] {
        [] => workload.mix.weight(kind) > 0,
        script => script.iter().any(|scripted| scripted.op.kind() == kind),
    }
}

/// Returns whether `scenario` has a client, and its workload has any kind of write.
pub(crate) fn can_write(scenario: &Scenario) -> bool {
    let is_sent = |kind: OpKind| has_kind(&scenario.workload, kind);
    scenario.cluster.clients > 0
        && OpKind::ALL.into_iter().any(|kind| kind != OpKind::Get && is_sent(kind))
}

/// Returns an operation that reads back the end-of-run write of `client`.
pub(crate) fn final_write_read(workload: &Workload, client: ClientId) -> Op {
    read_op(final_write_model(workload), final_write_key(workload, client))
}

/// Returns an operation that reads the key of `op`.
pub(crate) fn read_of(op: &Op) -> Op {
    read_op(called_model(op), op.key().clone())
}

/// Returns the object model (such as a queue) used for the end-of-run writes: the workload's model
/// if it has one, or else that of the first scripted call.
fn final_write_model(workload: &Workload) -> Option<&'static dyn Model> {
    model_of(workload)
        .or_else(|| workload.script.iter().find_map(|scripted| called_model(&scripted.op)))
}

/// Returns the object model (such as a queue) that an operation uses, or `None` for a key-value
/// operation.
fn called_model(op: &Op) -> Option<&'static dyn Model> {
    Some(op.as_model_call()?.model)
}

/// Returns an operation that reads `key`. The key holds an object of the given `model`, or a plain
/// value if `model` is `None`.
fn read_op(model: Option<&'static dyn Model>, key: Key) -> Op {
    match model {
        Some(model) => Op::from_model_call(key, model, READ_CALL.name),
        None => Op::Get { key },
    }
}

/// Returns the workload's object model (such as a queue), or `None` for a key-value workload. A
/// custom model must be resolved before the simulation starts.
fn model_of(workload: &Workload) -> Option<&'static dyn Model> {
    let model = workload.model.as_ref()?;
    Some(model.resolve().unwrap_or_else(|| panic!("model `{}` was not resolved", model.name())))
}

/// Returns the name of the key with this index, such as `k0`. The name is padded to at least
/// `bytes` bytes, as in `k____0`.
#[must_use]
pub fn key_name(number: u64, bytes: u32) -> Key {
    let width = (bytes as usize).saturating_sub(1);
    Bytes::from(format!("k{number:_>width$}"))
}

/// Returns the key of a client's final write: `end1`, `end2` and so on.
///
/// If the script uses that name, underscores are appended. Overwriting a scripted key could hide the
/// loss of an earlier write.
fn final_write_key(workload: &Workload, client: ClientId) -> Key {
    let mut name = format!("end{client}");
    while workload.script.iter().any(|scripted| *scripted.op.key() == name) {
        name.push('_');
    }
    Bytes::from(name)
}

fn key_weights(workload: &Workload) -> Vec<WeightRange> {
    const SCALE: u64 = 1_000_000;

    let mut ranges: Vec<WeightRange> = Vec::new();
    let mut sum = 0;
    for key in 0..workload.keys {
        let weight = match workload.distribution {
            KeyDistribution::Uniform => 1,
            KeyDistribution::Zipf => SCALE / (key + 1),
            KeyDistribution::Hot(share) if key == 0 => {
                (u64::from(share) * (workload.keys - 1)).max(1)
            }
            KeyDistribution::Hot(share) => SCALE - u64::from(share),
        };
        match ranges.last_mut() {
            Some(range) if range.weight == weight => range.sums.end += weight,
            _ => ranges.push(WeightRange { first_key: key, weight, sums: sum..sum + weight }),
        }
        sum += weight;
    }
    ranges
}

#[cfg(test)]
mod tests {
    use squall_trace::text::format_bytes;

    use super::*;

    fn values(alphabet: ValueAlphabet) -> Vec<Value> {
        let mut generator =
            WorkloadGenerator::new(&Workload::default(), alphabet, 1, &KeyedRng::new(0));
        generator.value_bytes = 64;
        (1..300).map(|number| generator.value(number)).collect()
    }

    #[test]
    fn unused_keys_take_no_memory() {
        let workload = Workload { keys: 1_000_000, ..Workload::default() };
        let mut generator =
            WorkloadGenerator::new(&workload, ValueAlphabet::Plain, 1, &KeyedRng::new(0));
        let highest = (1..=50).map(|number| generator.generate(&workload, number).key_index).max();

        assert!(matches!(highest, Some(900_000..1_000_000)), "{highest:?}");
        assert_eq!((generator.weights.len(), generator.used.len()), (1, 50));
    }

    #[test]
    fn reads_are_repeated_for_every_written_key_and_for_one_other() {
        let workload = Workload { keys: 100, ..Workload::default() };
        let mut generator =
            WorkloadGenerator::new(&workload, ValueAlphabet::Plain, 1, &KeyedRng::new(0));
        let ops = Vec::from_iter((1..=40).map(|number| generator.generate(&workload, number).op));
        let written = BTreeSet::from_iter(ops.iter().filter(|op| !op.is_read()).map(Op::key));

        let reads = repeated_reads(&workload, [&generator].into_iter());
        let repeated = BTreeSet::from_iter(reads.iter().map(Op::key));
        assert!(!written.is_empty() && repeated.is_superset(&written));
        assert_eq!(repeated.len(), written.len() + 1);
        assert_eq!(final_reads(&workload, [&generator].into_iter()).len(), 100);
    }

    #[test]
    fn values_use_the_declared_alphabet() {
        assert!(
            values(ValueAlphabet::Plain).concat().iter().all(|byte| b"0123456789._".contains(byte))
        );
        let text = String::from_utf8(values(ValueAlphabet::Text).concat()).unwrap();
        assert!(TEXT_ENDINGS.iter().all(|ending| text.contains(ending)));
        assert!(String::from_utf8(values(ValueAlphabet::Bytes).concat()).is_err());
    }

    #[test]
    fn unusual_values_keep_their_length_and_stay_readable() {
        for value in values(ValueAlphabet::Bytes) {
            let shown = format_bytes(&value);
            assert_eq!(value.len(), 64);
            assert!(shown.trim_matches('"').starts_with("1.") && shown.len() < 34, "{shown}");
            assert!(shown.is_ascii() && !shown.contains(char::is_control), "{shown}");
        }
    }
}
