//! The traits that define how the fields of a fault are parsed, serialized and sampled.

use serde_json::{Value as Json, json};
use squall_environment::RngStream;
use squall_system::NodeId;

use super::FaultTarget;
use crate::parse::reader::{Reader, Table};
use crate::parse::source::Node;
use crate::schema::build::property;

/// The fault parameters that were sampled once per seed for one `[[swarm]]` table, as
/// `(name, value)` pairs.
pub type KnobValues = Vec<(&'static str, u64)>;

/// A field of a fault, in its two forms: a distribution under `[[swarm]]`, and a concrete value
/// under `[[fault]]`.
pub(crate) trait FaultField {
    /// The type that describes the field's possible values in a random (`[[swarm]]`) fault.
    type Range;
    /// The type of the field's concrete value in a scripted (`[[fault]]`) fault.
    type One;

    /// Whether values of the field can be generated randomly. If not, faults with this field can
    /// only be scripted.
    const SUPPORTS_SWARM: bool = true;
    /// The TOML keys that must be present. Element 0 applies to `[[swarm]]` tables and element 1 to
    /// `[[fault]]` tables.
    const REQUIRED_KEYS: [&'static [&'static str]; 2] = [&[], &[]];

    /// Returns the names of the field's alternatives, such as the crash modes. Sweeps report
    /// coverage separately for each one.
    fn variants() -> Vec<&'static str> {
        Vec::new()
    }
    /// Returns the names from `variants` that describe the given value.
    fn variants_of(_one: &Self::One) -> Vec<&'static str> {
        Vec::new()
    }

    /// Returns the field's keys with their schemas, for either `[[swarm]]` or `[[fault]]`.
    fn keys(is_swarm: bool) -> Vec<(&'static str, Json)>;
    /// Parses the field's range of values from a `[[swarm]]` table. Returns `None` after reporting
    /// an error.
    fn read_range(reader: &mut Reader, table: Table<'_>) -> Option<Self::Range>;
    /// Parses the field's concrete value from a `[[fault]]` table. Returns `None` after reporting
    /// an error.
    fn read(reader: &mut Reader, table: Table<'_>) -> Option<Self::One>;
    /// Serializes the field's range of values into `table`, in `[[swarm]]` syntax.
    fn write_range(range: &Self::Range, table: &mut Json);
    /// Serializes the field's concrete value into `table`, in `[[fault]]` syntax.
    fn write(one: &Self::One, table: &mut Json);

    /// Returns the name and inclusive range of each parameter that is sampled once per seed.
    fn knob_ranges(_range: &Self::Range) -> Vec<(&'static str, (u64, u64))> {
        Vec::new()
    }
    /// Samples the parameters that are chosen once per seed, narrows the range to match, and
    /// records the sampled values.
    fn sample_knobs(_range: &mut Self::Range, _knobs: &mut RngStream, _values: &mut KnobValues) {}
    /// Samples the field's value for one generated fault.
    fn draw(range: &Self::Range, stream: &mut RngStream) -> Self::One;

    /// Replaces a symbolic target, such as the leader, with the given node.
    fn pin_target(_one: &mut Self::One, _node: NodeId) {}

    /// Returns `true` if a sampled value can refer to the target `subject` or `peer`.
    fn may_need_trigger(_range: &Self::Range) -> bool {
        false
    }

    /// Returns every target that the value refers to.
    fn targets_mut(_one: &mut Self::One) -> Vec<&mut FaultTarget> {
        Vec::new()
    }
}

/// Expands to the type that implements parsing for a fault field: the second argument if there is
/// one, and otherwise the field's value type.
macro_rules! part {
    ($one:ty) => {
        $one
    };
    ($one:ty, $part:ty) => {
        $part
    };
}
pub(super) use part;

/// Implements the random-generation methods of `FaultField` as stubs, for a field that can only be
/// scripted. The range type is uninhabited, so no value is ever sampled.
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

/// A fault field that remains a range even in a concrete fault, such as a clock drift rate. Each
/// affected node samples its own value from the range.
///
/// For random faults, each seed first samples a new upper bound from the range.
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
        let max = knobs.uniform_between(range.0.into(), range.1.into());
        values.push((T::KEY, max));
        range.1 = T::Value::try_from(max).ok().expect("the sampled value is within the range");
    }

    fn draw(range: &Self::Range, _: &mut RngStream) -> Self::One {
        *range
    }
}
