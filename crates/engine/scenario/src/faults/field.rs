//! The traits that define how the fields of a fault are parsed, serialized and sampled.

use serde_json::{Value as Json, json};
use squall_sim::RngStream;
use squall_system::NodeId;

use crate::parse::reader::{Reader, Table};
use crate::parse::source::Node;
use crate::schema::build::property;

/// The knobs that a seed sampled for one `[[swarm]]` entry, as `(name, value)` pairs.
pub type KnobValues = Vec<(&'static str, u64)>;

/// A field of a fault, in its two forms: a distribution under `[[swarm]]`, and a concrete value
/// under `[[fault]]`.
pub(crate) trait FaultField {
    /// The field's type under `[[swarm]]`.
    type Range;
    /// The field's type under `[[fault]]`.
    type One;

    /// Whether the field can be sampled. If not, its fault can only be scripted.
    const SUPPORTS_SWARM: bool = true;
    /// The required keys: first for `[[swarm]]`, then for `[[fault]]`.
    const REQUIRED_KEYS: [&'static [&'static str]; 2] = [&[], &[]];

    /// Returns the variants of this field that a sweep should cover.
    fn variants() -> Vec<&'static str> {
        Vec::new()
    }
    /// Returns the variants that apply to the given value.
    fn variants_of(_one: &Self::One) -> Vec<&'static str> {
        Vec::new()
    }

    /// Returns the field's keys with their schemas, for either `[[swarm]]` or `[[fault]]`.
    fn keys(is_swarm: bool) -> Vec<(&'static str, Json)>;
    /// Parses the `[[swarm]]` form. Returns `None` after reporting an error.
    fn read_range(reader: &mut Reader, table: Table<'_>) -> Option<Self::Range>;
    /// Parses the `[[fault]]` form. Returns `None` after reporting an error.
    fn read(reader: &mut Reader, table: Table<'_>) -> Option<Self::One>;
    /// Serializes the `[[swarm]]` form into `table`.
    fn write_range(range: &Self::Range, table: &mut Json);
    /// Serializes the `[[fault]]` form into `table`.
    fn write(one: &Self::One, table: &mut Json);

    /// Returns the name and inclusive range of each knob.
    fn knob_ranges(_range: &Self::Range) -> Vec<(&'static str, (u64, u64))> {
        Vec::new()
    }
    /// Samples the knobs for one seed and narrows the range accordingly.
    fn sample_knobs(_range: &mut Self::Range, _knobs: &mut RngStream, _values: &mut KnobValues) {}
    /// Samples the value for one occurrence.
    fn draw(range: &Self::Range, stream: &mut RngStream) -> Self::One;

    /// Replaces a symbolic target, such as the leader, with the given node.
    fn pin_target(_one: &mut Self::One, _node: NodeId) {}
}

/// Expands to the type that parses a field: the explicitly named one, or else the field's value
/// type.
macro_rules! part {
    ($one:ty) => {
        $one
    };
    ($one:ty, $part:ty) => {
        $part
    };
}
pub(super) use part;

/// Implements the `[[swarm]]` side of a field that can only be scripted, using an uninhabited range
/// type.
macro_rules! never_drawn {
    () => {
        type Range = std::convert::Infallible;
        const SUPPORTS_SWARM: bool = false;

        fn read_range(_: &mut Reader, _: Table<'_>) -> Option<Self::Range> {
            None
        }
        fn write_range(range: &Self::Range, _: &mut Json) {
            match *range {}
        }
        fn draw(range: &Self::Range, _: &mut RngStream) -> Self::One {
            match *range {}
        }
    };
}
pub(super) use never_drawn;

/// A field that is still a range in each occurrence, because every affected node samples its own
/// value. The per-seed knob lowers the upper bound.
pub(crate) trait PerNodeRange {
    type Value: Copy + Into<u64> + TryFrom<u64>;
    const KEY: &'static str;
    const ABOUT: &'static str;

    fn schema() -> Json;
    fn read(reader: &mut Reader, node: &Node) -> Option<(Self::Value, Self::Value)>;
    fn write(value: Self::Value) -> String;
}

impl<T: PerNodeRange> FaultField for T {
    type Range = (T::Value, T::Value);
    type One = (T::Value, T::Value);
    const REQUIRED_KEYS: [&'static [&'static str]; 2] = [&[T::KEY], &[T::KEY]];

    fn keys(_: bool) -> Vec<(&'static str, Json)> {
        vec![property(T::KEY, T::schema(), T::ABOUT)]
    }

    fn read_range(reader: &mut Reader, table: Table<'_>) -> Option<Self::Range> {
        reader.required(table, T::KEY, <T as PerNodeRange>::read)
    }

    fn read(reader: &mut Reader, table: Table<'_>) -> Option<Self::One> {
        Self::read_range(reader, table)
    }

    fn write_range(range: &Self::Range, table: &mut Json) {
        table[T::KEY] =
            json!([<T as PerNodeRange>::write(range.0), <T as PerNodeRange>::write(range.1)]);
    }

    fn write(one: &Self::One, table: &mut Json) {
        Self::write_range(one, table);
    }

    fn knob_ranges(range: &Self::Range) -> Vec<(&'static str, (u64, u64))> {
        vec![(T::KEY, (range.0.into(), range.1.into()))]
    }

    fn sample_knobs(range: &mut Self::Range, knobs: &mut RngStream, values: &mut KnobValues) {
        let max = knobs.between(range.0.into(), range.1.into());
        values.push((T::KEY, max));
        range.1 = T::Value::try_from(max).ok().expect("the sampled value is within the range");
    }

    fn draw(range: &Self::Range, _: &mut RngStream) -> Self::One {
        *range
    }
}
