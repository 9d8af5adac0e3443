//! The traits that define how the fields of a fault are parsed, serialized and sampled.

use serde_json::Value as Json;
use squall_environment::RngStream;
use squall_system::Named;
use squall_system::options::Ppm;

use super::FaultTarget;
use crate::syntax::codec::ValueCodec;
use crate::syntax::reader::{Reader, Table};
use crate::syntax::schema::described;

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

    /// Samples the parameters that are chosen once per seed, narrows the range to match, and
    /// records the sampled values.
    fn sample_knobs(_range: &mut Self::Range, _knobs: &mut RngStream, _values: &mut KnobValues) {}
    /// Samples the field's value for one generated fault.
    fn draw(range: &Self::Range, stream: &mut RngStream) -> Self::One;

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

/// The form of a [`Parameter`] in a `[[swarm]]` table, from which values of type `T` are sampled: a
/// fixed value, a probability, a choice or a range.
pub(crate) trait Distribution<T> {
    /// Samples the value for one generated fault.
    fn draw(&self, stream: &mut RngStream) -> T;

    /// Returns the bounds of a range. Each seed lowers the upper bound to a random value.
    fn bounds(&self) -> Option<(u64, u64)> {
        None
    }

    /// Lowers the upper bound of a range.
    fn narrow(&mut self, _max: u64) {}

    /// Returns the name of `value` if this is a choice, or all names if `value` is `None`.
    fn variants(_value: Option<&T>) -> Vec<&'static str> {
        Vec::new()
    }
}

impl Distribution<bool> for bool {
    fn draw(&self, _: &mut RngStream) -> bool {
        *self
    }
}

impl Distribution<String> for String {
    fn draw(&self, _: &mut RngStream) -> String {
        self.clone()
    }
}

impl<T, D: Distribution<T>> Distribution<Option<T>> for Option<D> {
    fn draw(&self, stream: &mut RngStream) -> Option<T> {
        self.as_ref().map(|distribution| distribution.draw(stream))
    }
}

impl Distribution<bool> for Ppm {
    fn draw(&self, stream: &mut RngStream) -> bool {
        *self > 0 && stream.with_probability(*self)
    }
}

impl<T: Named> Distribution<T> for Vec<T> {
    fn draw(&self, stream: &mut RngStream) -> T {
        *stream.choose(self)
    }

    fn variants(value: Option<&T>) -> Vec<&'static str> {
        value.map_or(T::VALUES, std::slice::from_ref).iter().map(|one| one.value_name()).collect()
    }
}

/// A choice that each affected node makes when the fault starts.
impl<T: Clone> Distribution<Vec<T>> for Vec<T> {
    fn draw(&self, _: &mut RngStream) -> Vec<T> {
        self.clone()
    }
}

impl Distribution<u64> for (u64, u64) {
    fn draw(&self, stream: &mut RngStream) -> u64 {
        stream.uniform_between(self.0, self.1)
    }

    fn bounds(&self) -> Option<(u64, u64)> {
        Some(*self)
    }

    fn narrow(&mut self, max: u64) {
        self.1 = max;
    }
}

/// A range from which each affected node samples its own value.
impl<T: Copy + Into<u64> + TryFrom<u64>> Distribution<(T, T)> for (T, T) {
    fn draw(&self, _: &mut RngStream) -> (T, T) {
        *self
    }

    fn bounds(&self) -> Option<(u64, u64)> {
        Some((self.0.into(), self.1.into()))
    }

    fn narrow(&mut self, max: u64) {
        self.1 = T::try_from(max).unwrap_or(self.1);
    }
}

/// A fault field that consists of a single key. Use [`parameters!`] to declare one.
pub(crate) trait Parameter {
    type Range: Distribution<Self::One> + 'static;
    type One: 'static;
    const KEY: &'static str;
    const ABOUT: &'static str;
    const RANGE: &'static dyn ValueCodec<Self::Range>;
    const ONE: &'static dyn ValueCodec<Self::One>;
    /// The values to use if the key is missing, or `None` if it is required.
    const DEFAULT: Option<Defaults<Self::Range, Self::One>> = None;
}

/// Returns the default of a [`Parameter`] in both of its forms.
pub(crate) type Defaults<Range, One> = fn() -> (Range, One);

/// Declares [`Parameter`]s, each as `Name("key"): RangeType = codec => ValueType = codec`, optionally
/// followed by `, or (range, value)` for the default. The doc comment is shown in the schema.
macro_rules! parameters {
    ($(
        $(#[doc = $about:literal])+
        $name:ident($key:literal): $range:ty = $range_codec:expr => $one:ty = $codec:expr
        $(, or $default:expr)?;
    )+) => {$(
        $(#[doc = $about])+
        pub(crate) struct $name;

        impl super::field::Parameter for $name {
            type Range = $range;
            type One = $one;
            const KEY: &'static str = $key;
            const ABOUT: &'static str = concat!($($about),+).trim_ascii();
            const RANGE: &'static dyn crate::syntax::codec::ValueCodec<$range> = &$range_codec;
            const ONE: &'static dyn crate::syntax::codec::ValueCodec<$one> = &$codec;
            $(const DEFAULT: Option<super::field::Defaults<$range, $one>> = Some(|| $default);)?
        }
    )+};
}
pub(super) use parameters;

impl<P: Parameter> FaultField for P {
    type Range = P::Range;
    type One = P::One;
    const REQUIRED_KEYS: [&'static [&'static str]; 2] =
        [if P::DEFAULT.is_some() { &[] } else { &[P::KEY] }; 2];

    fn variants() -> Vec<&'static str> {
        P::Range::variants(None)
    }

    fn variants_of(one: &P::One) -> Vec<&'static str> {
        P::Range::variants(Some(one))
    }

    fn keys(is_swarm: bool) -> Vec<(&'static str, Json)> {
        let schema = if is_swarm { P::RANGE.schema() } else { P::ONE.schema() };
        vec![(P::KEY, described(schema, P::ABOUT))]
    }

    fn read_range(reader: &mut Reader, table: Table<'_>) -> Option<P::Range> {
        match P::DEFAULT {
            Some(default) if table.get(P::KEY).is_none() => Some(default().0),
            _ => reader.required(table, P::KEY, |reader, node| P::RANGE.read(reader, node)),
        }
    }

    fn read(reader: &mut Reader, table: Table<'_>) -> Option<P::One> {
        match P::DEFAULT {
            Some(default) if table.get(P::KEY).is_none() => Some(default().1),
            _ => reader.required(table, P::KEY, |reader, node| P::ONE.read(reader, node)),
        }
    }

    fn write_range(range: &P::Range, table: &mut Json) {
        if let Some(value) = P::RANGE.write(range) {
            table[P::KEY] = value;
        }
    }

    /// Omits a flag that has its default value.
    fn write(one: &P::One, table: &mut Json) {
        let Some(value) = P::ONE.write(one) else { return };
        let default = P::DEFAULT.and_then(|default| P::ONE.write(&default().1));
        if !value.is_boolean() || default.as_ref() != Some(&value) {
            table[P::KEY] = value;
        }
    }

    fn sample_knobs(range: &mut P::Range, knobs: &mut RngStream, values: &mut KnobValues) {
        if let Some((min, max)) = range.bounds() {
            let max = knobs.uniform_between(min, max);
            values.push((P::KEY, max));
            range.narrow(max);
        }
    }

    fn draw(range: &P::Range, stream: &mut RngStream) -> P::One {
        range.draw(stream)
    }
}
