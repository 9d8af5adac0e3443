//! `[workload]`: what the clients do.

mod forms;
mod op;

use squall_system::options;
use squall_system::options::{Kind, MILLI, Ppm, SECOND};
use squall_system::{Model, Nanos, OpKind, ReadMode};

use crate::parse::form::{Choice, section};
pub(crate) use forms::PaceForm;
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
    /// What the clients do.
    pub struct Workload {
        /// When clients begin operations: a pause after the last one (closed), or at a mean rate
        /// (open).
        pub pace: Pace = Pace::Closed { think: 5 * MILLI }, forms::PaceForm;
        /// How many keys there are.
        pub keys: u64 = 5, Kind::Int(1, 1_000_000);
        /// How often each key is chosen: all the same (uniform), a few very often (zipf), or one
        /// with a share of its own (hot).
        pub distribution: KeyDistribution = KeyDistribution::Uniform, forms::DistributionForm;
        /// The object that each key names: a store's pair, or an object that clients call (see
        /// `squall list models`). With an object, the share of get in `mix` is that of reads, and
        /// all others are calls.
        pub model: Option<ModelRef> = None, forms::ModelForm, if changed;
        /// Shares of the operations. An operation that is not named has none.
        pub mix: Mix = Mix { get: 50, put: 30, delete: 5, cas: 10, append: 5 }, forms::MixForm;
        /// How many of the clients only read: `c1`, `c2` and so on. A client that also writes
        /// leaves a leader that is cut off; one that only reads stays as long as it gets answers.
        pub readers: u64 = 0, Kind::Int(0, 10_000), if changed;
        /// Length of a written value in bytes. A value is longer if it would not be unique.
        pub value_bytes: u32 = 16, Kind::Int(1, 1 << 20);
        /// Values that are longer than `value-bytes`: how often they are written, and their length.
        pub large_values: Option<LargeValues> = None, forms::LargeForm;
        /// Chance that a written value is empty or a single byte.
        pub small_values: Ppm = 0, Kind::Chance, if changed;
        /// Length of a key in bytes, at least. Keys differ at their ends only.
        pub key_bytes: u32 = 0, Kind::Int(0, 4_096), if changed;
        /// Chance that a client asks any node first, and not the one that answered last.
        pub roam: Ppm = 0, Kind::Chance, if changed;
        /// How reads are served.
        pub read: ReadMode = ReadMode::ReadIndex, Choice::new("way to read");
        /// Whether writes use client sessions, which makes retries safe.
        pub sessions: bool = true, Kind::Flag;
        /// How long a client waits for an answer before it asks another node.
        pub attempt_timeout: Nanos = 500 * MILLI, Kind::Duration(MILLI);
        /// How long a client tries before it gives an operation up. Its outcome is then unknown.
        pub op_timeout: Nanos = 3 * SECOND, Kind::Duration(MILLI);
    } and {
        /// If not empty: exactly these operations, instead of drawn ones.
        pub script: Vec<ScriptedOp> = Vec::new();
    }
}

/// When operations begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pace {
    /// Each client begins an operation this long after its last one ended.
    Closed {
        /// The pause; drawn from half of this to one and a half of this.
        think: Nanos,
    },
    /// Each client begins an operation at this mean distance, however the last one fares; one
    /// that is due while the last is still open waits for it.
    Open {
        /// The mean distance.
        every: Nanos,
    },
}

/// How often each key is chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyDistribution {
    /// Each as often as the others.
    Uniform,
    /// The k-th key with a weight of 1/k.
    Zipf,
    /// One key gets this share, the others split the rest.
    Hot(Ppm),
}

options! {
    /// Shares of the operations, relative to their sum.
    pub struct Mix {
        /// The share of get.
        pub get: u32 = 0, Kind::Int(0, 1_000_000);
        /// The share of put.
        pub put: u32 = 0, Kind::Int(0, 1_000_000);
        /// The share of delete.
        pub delete: u32 = 0, Kind::Int(0, 1_000_000);
        /// The share of cas.
        pub cas: u32 = 0, Kind::Int(0, 1_000_000);
        /// The share of append.
        pub append: u32 = 0, Kind::Int(0, 1_000_000);
    }
}

impl Mix {
    /// The share of a kind of operation.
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

/// A few long values among the short ones: they load the log, the links and the snapshots more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LargeValues {
    /// Chance that a written value is one of them.
    pub chance: Ppm,
    /// Bytes of each; 1 to 1 MiB.
    pub bytes: u32,
}
