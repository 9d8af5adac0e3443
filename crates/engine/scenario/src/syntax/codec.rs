//! Traits that keep the parser, serializer and schema of each option together.
//!
//! A [`ValueCodec`] handles one value, an [`Entry`] one key of a table, and a [`Section`] a whole table.
//! Every struct declared with `squall_system::options!` is a section automatically.

use std::marker::PhantomData;
use std::ops::RangeInclusive;

use serde_json::Value as Json;
use squall_system::Named;
use squall_system::options::{
    MAX_INT_OPTION, OptionField, OptionKind, OptionType, OptionValue as Plain, Options, Ppm,
};

use super::quantity::{format_duration, format_ppm, write_delay};
use super::reader::{Reader, Table};
use super::source::Node;
use crate::syntax::schema::{
    described, flag, int, object, one_of, one_or_more, one_or_range, reference, table, text,
};

/// The parser, serializer and schema of one type of value. Serialized values must parse back
/// unchanged and satisfy the schema.
pub(crate) trait ValueCodec<T> {
    /// Parses a value. Returns `None` after reporting an error.
    fn read(&self, reader: &mut Reader, node: &Node) -> Option<T>;
    /// Serializes a value in scenario syntax. Returns `None` if the key should be omitted.
    fn write(&self, value: &T) -> Option<Json>;
    /// Returns the JSON schema of the value.
    fn schema(&self) -> Json;
}

impl<T: OptionType> ValueCodec<T> for OptionKind {
    fn read(&self, reader: &mut Reader, node: &Node) -> Option<T> {
        let value = match *self {
            OptionKind::Flag => reader.flag(node).map(Plain::Flag),
            OptionKind::Int(min, max) => reader.int(node, min..=max).map(Plain::Int),
            OptionKind::Limit(min, max) => reader.int(node, min..=max).map(Some).map(Plain::Limit),
            OptionKind::Probability => reader.ppm(node).map(u64::from).map(Plain::Int),
            OptionKind::Duration(min) => reader.duration_at_least(node, min).map(Plain::Int),
            OptionKind::Delay => reader.delay(node).map(Plain::Delay),
        };
        value.map(T::from_value)
    }

    fn write(&self, value: &T) -> Option<Json> {
        match (self, value.into_value()) {
            (OptionKind::Probability, parts) => Some(format_ppm(Ppm::from_value(parts)).into()),
            (OptionKind::Duration(_), Plain::Int(nanos)) | (_, Plain::Duration(nanos)) => {
                Some(format_duration(nanos).into())
            }
            (_, Plain::Int(number)) => Some(number.into()),
            (_, Plain::Flag(flag)) => Some(flag.into()),
            (_, Plain::Limit(bound)) => bound.map(Json::from),
            (_, Plain::Delay(delay)) => Some(write_delay(delay)),
        }
    }

    fn schema(&self) -> Json {
        match self {
            OptionKind::Flag => flag(),
            OptionKind::Int(min, max) | OptionKind::Limit(min, max) => int(*min, *max),
            OptionKind::Probability => reference("chance"),
            OptionKind::Duration(_) => reference("duration"),
            OptionKind::Delay => reference("delay"),
        }
    }
}

/// The codec for an enum whose variants are written by name. The string field is the noun that
/// error messages use for the enum, such as "direction".
pub(crate) struct Choice<T: 'static>(&'static str, PhantomData<fn() -> T>);

impl<T: Named> Choice<T> {
    pub(crate) const fn new(noun: &'static str) -> Self {
        Choice(noun, PhantomData)
    }

    /// Parses the optional `key` of a table as one keyword or a non-empty list of them.
    pub(crate) fn read_list(
        &self,
        reader: &mut Reader,
        table: Table<'_>,
        key: &str,
    ) -> Option<Vec<T>> {
        reader.nonempty_list(table.get(key)?, |reader, node| self.read(reader, node))
    }
}

impl<T: Named> ValueCodec<T> for Choice<T> {
    fn read(&self, reader: &mut Reader, node: &Node) -> Option<T> {
        let words: Vec<_> = T::VALUES.iter().map(|value| (value.value_name(), *value)).collect();
        reader.keyword(node, self.0, &words)
    }

    fn write(&self, value: &T) -> Option<Json> {
        Some(value.value_name().into())
    }

    fn schema(&self) -> Json {
        one_of(&T::VALUES.iter().map(|value| value.value_name()).collect::<Vec<_>>())
    }
}

/// The codec for a key without a default, whose value is `None` if the key is absent.
pub(crate) struct Optional<C>(pub(crate) C);

impl<T, C: ValueCodec<T>> ValueCodec<Option<T>> for Optional<C> {
    fn read(&self, reader: &mut Reader, node: &Node) -> Option<Option<T>> {
        self.0.read(reader, node).map(Some)
    }

    fn write(&self, value: &Option<T>) -> Option<Json> {
        self.0.write(value.as_ref()?)
    }

    fn schema(&self) -> Json {
        self.0.schema()
    }
}

/// The codec for a non-empty string.
pub(crate) struct Name;

impl ValueCodec<String> for Name {
    fn read(&self, reader: &mut Reader, node: &Node) -> Option<String> {
        reader.nonempty(node)
    }

    fn write(&self, name: &String) -> Option<Json> {
        Some(name.as_str().into())
    }

    fn schema(&self) -> Json {
        text()
    }
}

/// The codec for one value or a non-empty list of values.
pub(crate) struct OneOrMore<C>(pub(crate) C);

impl<T, C: ValueCodec<T>> ValueCodec<Vec<T>> for OneOrMore<C> {
    fn read(&self, reader: &mut Reader, node: &Node) -> Option<Vec<T>> {
        reader.nonempty_list(node, |reader, node| self.0.read(reader, node))
    }

    fn write(&self, values: &Vec<T>) -> Option<Json> {
        values.iter().map(|value| self.0.write(value)).collect()
    }

    fn schema(&self) -> Json {
        one_or_more(self.0.schema())
    }
}

/// The codec for one value or a range `[min, max]`. The second field is the largest value allowed.
pub(crate) struct Between<T>(pub(crate) OptionKind, pub(crate) T);

impl<T: OptionType + Copy + PartialOrd> ValueCodec<(T, T)> for Between<T> {
    fn read(&self, reader: &mut Reader, node: &Node) -> Option<(T, T)> {
        let range = reader.range(node, |reader, node| self.0.read(reader, node))?;
        if range.1 > self.1 {
            let message = format!("{} is too large", self.0.write(&range.1)?);
            let label = format!("expected at most {}", self.0.write(&self.1)?);
            return reader.reject("S018", message, node.span, label);
        }
        Some(range)
    }

    fn write(&self, (min, max): &(T, T)) -> Option<Json> {
        [min, max].into_iter().map(|value| self.0.write(value)).collect()
    }

    fn schema(&self) -> Json {
        match self.0 {
            OptionKind::Duration(_) => reference("durations"),
            kind => one_or_range(ValueCodec::<T>::schema(&kind)),
        }
    }
}

/// The codec for a number of nodes. The allowed range appears in the JSON schema but is not
/// enforced here, because the parser checks the total cluster size separately.
pub(crate) struct Nodes(pub(crate) RangeInclusive<u64>);

impl ValueCodec<u64> for Nodes {
    fn read(&self, reader: &mut Reader, node: &Node) -> Option<u64> {
        reader.int(node, 0..=MAX_INT_OPTION)
    }

    fn write(&self, value: &u64) -> Option<Json> {
        Some((*value).into())
    }

    fn schema(&self) -> Json {
        int(*self.0.start(), *self.0.end())
    }
}

/// The parser, serializer and schema for one key of a TOML table, which corresponds to one field of
/// the struct `S`.
pub(crate) trait Entry<S> {
    fn key(&self) -> &'static str;
    /// Parses the value and stores it in the corresponding field of `into`.
    fn read(&self, reader: &mut Reader, node: &Node, into: &mut S);
    /// Serializes the field. Returns `None` if the key should be omitted.
    fn write(&self, section: &S) -> Option<Json>;
    fn schema(&self) -> Json;
}

impl<S: Default, T: PartialEq, F: ValueCodec<T>> Entry<S> for OptionField<S, T, F> {
    fn key(&self) -> &'static str {
        self.key
    }

    fn read(&self, reader: &mut Reader, node: &Node, into: &mut S) {
        if let Some(value) = self.kind.read(reader, node) {
            (self.set)(into, value);
        }
    }

    fn write(&self, section: &S) -> Option<Json> {
        let value = (self.get)(section);
        let is_omitted = self.omit_if_default && value == (self.get)(&S::default());
        if is_omitted { None } else { self.kind.write(&value) }
    }

    fn schema(&self) -> Json {
        let mut schema = described(self.kind.schema(), self.description);
        if let Some(default) = self.kind.write(&(self.get)(&S::default())) {
            schema["default"] = default;
        }
        schema
    }
}

/// A scenario table in which every key has a default.
pub(crate) trait Section: Default + 'static {
    const ABOUT: &'static str;

    fn entries() -> Vec<&'static dyn Entry<Self>>;

    fn keys() -> Vec<&'static str> {
        Self::entries().iter().map(|entry| entry.key()).collect()
    }

    /// Parses the table, using defaults for missing keys.
    fn read(reader: &mut Reader, table: Table<'_>) -> Self {
        let mut section = Self::default();
        for entry in Self::entries() {
            if let Some(node) = table.get(entry.key()) {
                entry.read(reader, node, &mut section);
            }
        }
        section
    }

    /// Serializes the table in scenario syntax.
    fn document(&self) -> Json {
        let fields = Self::entries().into_iter();
        object(fields.filter_map(|entry| Some((entry.key(), entry.write(self)?))).collect())
    }

    fn schema() -> Json {
        let fields = Self::entries().into_iter().map(|entry| (entry.key(), entry.schema()));
        described(table(&[], fields), Self::ABOUT)
    }
}

impl<S: Options> Section for S {
    const ABOUT: &'static str = <S as Options>::DESCRIPTION;

    fn entries() -> Vec<&'static dyn Entry<Self>> {
        S::FIELDS.iter().map(|field| field as &dyn Entry<Self>).collect()
    }
}

/// Declares a struct that implements [`Section`]. Unlike [`squall_system::options!`], it accepts
/// any [`ValueCodec`] for its fields.
macro_rules! section {
    (
        $(#[doc = $about:literal])+
        pub struct $name:ident {
            $(
                $(#[doc = $doc:literal])+
                pub $field:ident: $type:ty = $default:expr, $form:expr $(, if $changed:ident)?;
            )+
        }
        $(and {
            $(
                $(#[doc = $more_doc:literal])+
                pub $more:ident: $more_type:ty = $more_default:expr;
            )+
        })?
    ) => {
        squall_system::with_defaults! {
            $(#[doc = $about])+
            #[derive(Clone, Debug, PartialEq, Eq)]
            pub struct $name {
                $($(#[doc = $doc])+ pub $field: $type = $default;)+
                $($($(#[doc = $more_doc])+ pub $more: $more_type = $more_default;)+)?
            }
        }

        impl $crate::syntax::codec::Section for $name {
            const ABOUT: &'static str = concat!($($about),+).trim_ascii();

            fn entries() -> Vec<&'static dyn $crate::syntax::codec::Entry<Self>> {
                const { &[$(&squall_system::options::OptionField::<$name, $type, _> {
                    key: squall_system::key!($field),
                    description: concat!($($doc),+).trim_ascii(),
                    kind: $form,
                    omit_if_default: !stringify!($($changed)?).is_empty(),
                    get: |options| Clone::clone(&options.$field),
                    set: |options, value| options.$field = value,
                } as &dyn $crate::syntax::codec::Entry<$name>),+] }.to_vec()
            }
        }
    };
}
pub(crate) use section;
