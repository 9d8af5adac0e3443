//! The client workload: the `[workload]` section and scripted `[[op]]` entries.

mod forms;
mod op;

use squall_system::options;
use squall_system::options::{MILLI, OptionKind, Ppm, SECOND};
use squall_system::{Model, Nanos, OpKind, ReadMode};

use crate::parse::codec::{Choice, section};
pub(crate) use forms::PaceCodec;
pub use op::ScriptedOp;
pub(crate) use op::{client, op_document, op_schema, scripted_op};

/// The model of a workload's objects.
///
/// The parser resolves built-in models. It knows any other model only by name, until the system under
/// test supplies the implementation. References are equal if their names are.
#[derive(Clone, Debug)]
pub struct ModelRef {
    name: String,
    model: Option<&'static dyn Model>,
}

impl ModelRef {
    /// Refers to a built-in or custom model by name.
    #[must_use]
    pub fn named(name: &str) -> Self {
        ModelRef { name: name.to_owned(), model: squall_system::model::named(name) }
    }

    /// Returns the model's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the model, or `None` if it is a custom model that has not been resolved.
    #[must_use]
    pub fn get(&self) -> Option<&'static dyn Model> {
        self.model
    }
}

impl From<&'static dyn Model> for ModelRef {
    fn from(model: &'static dyn Model) -> Self {
        ModelRef { name: model.name().to_owned(), model: Some(model) }
    }
}

impl PartialEq for ModelRef {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for ModelRef {}

section! {
    /// The operations that clients issue.
    pub struct Workload {
        /// When clients start operations: after a think time that follows the previous operation
        /// (`closed`), or at a fixed mean rate (`open`).
        pub pace: Pace = Pace::Closed { think: 5 * MILLI }, forms::PaceCodec;
        /// The number of distinct keys.
        pub keys: u64 = 5, OptionKind::Int(1, 1_000_000);
        /// How keys are chosen: `uniform`, `zipf`, or `{ hot = 0.9 }` to direct that fraction of
        /// the operations to one key.
        pub distribution: KeyDistribution = KeyDistribution::Uniform, forms::DistributionCodec;
        /// The data type stored under each key: `kv` for plain values, or a model from
        /// `squall list models`. With a model, the weight of `get` in `mix` is used for reads, and
        /// the other weights for the model's own operations.
        pub model: Option<ModelRef> = None, forms::ModelCodec, if changed;
        /// The relative weights of the operation types. Omitted types have weight 0.
        pub mix: Mix = Mix { get: 50, put: 30, delete: 5, cas: 10, append: 5 }, forms::MixCodec;
        /// The number of read-only clients, starting from `c1`. These expose stale reads better,
        /// because a client that writes soon abandons a partitioned leader, while a read-only
        /// client stays as long as it gets responses.
        pub readers: u64 = 0, OptionKind::Int(0, 10_000), if changed;
        /// The length of written values, in bytes. Values are made longer where necessary to keep
        /// them unique.
        pub value_bytes: u32 = 16, OptionKind::Int(1, 1 << 20);
        /// Occasional large values: the probability that a write uses one, and their length in
        /// bytes.
        pub large_values: Option<LargeValues> = None, forms::LargeValuesCodec;
        /// The probability that a written value is empty or one byte long.
        pub small_values: Ppm = 0, OptionKind::Probability, if changed;
        /// The minimum length of a key, in bytes. Keys are padded so that they share a long prefix.
        pub key_bytes: u32 = 0, OptionKind::Int(0, 4_096), if changed;
        /// The probability that a client sends an operation to a random node first, instead of the
        /// node that responded last.
        pub roam: Ppm = 0, OptionKind::Probability, if changed;
        /// The read mode that clients request.
        pub read: ReadMode = ReadMode::ReadIndex, Choice::new("read mode");
        /// Whether writes use client sessions, which makes it safe to retry them.
        pub sessions: bool = true, OptionKind::Flag;
        /// How long a client waits for a response before it tries another node.
        pub attempt_timeout: Nanos = 500 * MILLI, OptionKind::Duration(MILLI);
        /// How long a client keeps retrying an operation. After that, the outcome of a write that
        /// may have been applied is recorded as unknown.
        pub op_timeout: Nanos = 3 * SECOND, OptionKind::Duration(MILLI);
    } and {
        /// Scripted operations. If the list is not empty, it replaces the random workload.
        pub script: Vec<ScriptedOp> = Vec::new();
    }
}

/// The policy that decides when a client starts its next operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pace {
    /// A closed loop: the client pauses after each operation completes.
    Closed {
        /// The mean pause in nanoseconds. Actual pauses are uniform between 0.5 and 1.5 times this
        /// value.
        think: Nanos,
    },
    /// An open loop: operations are scheduled independently of response times. An operation that is
    /// due while the previous one is in flight starts as soon as that one completes.
    Open {
        /// The mean interval between operations, in nanoseconds.
        every: Nanos,
    },
}

/// The distribution from which clients choose keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyDistribution {
    /// All keys are equally likely.
    Uniform,
    /// The k-th key has weight 1/k.
    Zipf,
    /// The first key is chosen with this probability, and the other keys share the rest equally.
    Hot(Ppm),
}

options! {
    /// The relative weights of the operation types.
    pub struct Mix {
        /// The weight of `get` operations.
        pub get: u32 = 0, OptionKind::Int(0, 1_000_000);
        /// The weight of `put` operations.
        pub put: u32 = 0, OptionKind::Int(0, 1_000_000);
        /// The weight of `delete` operations.
        pub delete: u32 = 0, OptionKind::Int(0, 1_000_000);
        /// The weight of compare-and-swap operations.
        pub cas: u32 = 0, OptionKind::Int(0, 1_000_000);
        /// The weight of `append` operations.
        pub append: u32 = 0, OptionKind::Int(0, 1_000_000);
    }
}

impl Mix {
    /// Returns the weight of an operation type.
    #[must_use]
    pub fn share(&self, kind: OpKind) -> u32 {
        match kind {
            OpKind::Get => self.get,
            OpKind::Put => self.put,
            OpKind::Delete => self.delete,
            OpKind::Cas => self.cas,
            OpKind::Append => self.append,
            OpKind::Call => 0,
        }
    }
}

/// Settings for occasional large values, which stress the log, the network and snapshots.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LargeValues {
    /// The probability that a write uses a large value.
    pub probability: Ppm,
    /// The length of a large value in bytes, from 1 to 1 MiB.
    pub bytes: u32,
}
