//! How values are read, written, and described to an editor, in one place for each kind of value.
//!
//! A [`Form`] does all three for one value, an [`Entry`] for one key of a table, a [`Section`] for
//! a whole table. The options of `sim` and `node` are sections, too: their declarations have all that
//! is needed.

use std::marker::PhantomData;
use std::ops::RangeInclusive;

use serde_json::{Value as Json, json};
use squall_system::Named;
use squall_system::options::{Field, INT_MAX, Kind, Options, Ppm, Setting, Value as Plain};

use super::delay::{delay, write_delay};
use super::quantity::{write_duration, write_ppm};
use super::reader::{Reader, Table};
use super::source::Node;
use crate::schema::build::{described, object, one_of, reference, table};

/// A kind of value. What [`Form::write`] makes is read back by [`Form::read`], and
/// [`Form::schema`] accepts it.
pub(crate) trait Form<T> {
    /// Reads a value; `None` with a problem noted.
    fn read(&self, reader: &mut Reader, node: &Node) -> Option<T>;
    /// The value as people write it; `None` if it is left out.
    fn write(&self, value: &T) -> Option<Json>;
    /// Which values an editor accepts.
    fn schema(&self) -> Json;
}

impl<T: Setting> Form<T> for Kind {
    fn read(&self, reader: &mut Reader, node: &Node) -> Option<T> {
        let value = match *self {
            Kind::Flag => reader.flag(node).map(Plain::Flag),
            Kind::Int(least, most) => reader.int(node, least..=most).map(Plain::Int),
            Kind::Bound(least, most) => reader.int(node, least..=most).map(Some).map(Plain::Bound),
            Kind::Chance => reader.ppm(node).map(u64::from).map(Plain::Int),
            Kind::Duration(least) => reader.duration_from(node, least).map(Plain::Int),
            Kind::Delay => delay(reader, node).map(Plain::Delay),
        };
        value.map(T::of)
    }

    fn write(&self, value: &T) -> Option<Json> {
        match (self, value.value()) {
            (Kind::Chance, parts) => Some(write_ppm(Ppm::of(parts)).into()),
            (Kind::Duration(_), Plain::Int(nanos)) | (_, Plain::Duration(nanos)) => {
                Some(write_duration(nanos).into())
            }
            (_, Plain::Int(number)) => Some(number.into()),
            (_, Plain::Flag(flag)) => Some(flag.into()),
            (_, Plain::Bound(bound)) => bound.map(Json::from),
            (_, Plain::Delay(delay)) => Some(write_delay(delay)),
        }
    }

    fn schema(&self) -> Json {
        match self {
            Kind::Flag => json!({ "type": "boolean" }),
            Kind::Int(least, most) | Kind::Bound(least, most) => {
                json!({ "type": "integer", "minimum": least, "maximum": most })
            }
            Kind::Chance => reference("chance"),
            Kind::Duration(_) => reference("duration"),
            Kind::Delay => reference("delay"),
        }
    }
}

/// One of the values of an enum, by its name; the noun is for messages.
pub(crate) struct Choice<T: 'static>(&'static str, PhantomData<fn() -> T>);

impl<T: Named> Choice<T> {
    pub(crate) const fn new(noun: &'static str) -> Self {
        Choice(noun, PhantomData)
    }
}

impl<T: Named> Form<T> for Choice<T> {
    fn read(&self, reader: &mut Reader, node: &Node) -> Option<T> {
        let words: Vec<_> = T::VALUES.iter().map(|value| (value.value_name(), *value)).collect();
        reader.word(node, self.0, &words)
    }

    fn write(&self, value: &T) -> Option<Json> {
        Some(value.value_name().into())
    }

    fn schema(&self) -> Json {
        one_of(&T::VALUES.iter().map(|value| value.value_name()).collect::<Vec<_>>())
    }
}

/// A number of nodes. How many there may be together is checked for all of them.
pub(crate) struct Nodes(pub(crate) RangeInclusive<u64>);

impl Form<u64> for Nodes {
    fn read(&self, reader: &mut Reader, node: &Node) -> Option<u64> {
        reader.int(node, 0..=INT_MAX)
    }

    fn write(&self, value: &u64) -> Option<Json> {
        Some((*value).into())
    }

    fn schema(&self) -> Json {
        Form::<u64>::schema(&Kind::Int(*self.0.start(), *self.0.end()))
    }
}

/// One key of a table that becomes an `S`.
pub(crate) trait Entry<S> {
    fn key(&self) -> &'static str;
    /// Reads the value into its place.
    fn read(&self, reader: &mut Reader, node: &Node, into: &mut S);
    /// The value as people write it; `None` if it is left out.
    fn write(&self, of: &S) -> Option<Json>;
    fn schema(&self) -> Json;
}

impl<S: Default, T: PartialEq, F: Form<T>> Entry<S> for Field<S, T, F> {
    fn key(&self) -> &'static str {
        self.key
    }

    fn read(&self, reader: &mut Reader, node: &Node, into: &mut S) {
        if let Some(value) = self.kind.read(reader, node) {
            (self.set)(into, value);
        }
    }

    fn write(&self, of: &S) -> Option<Json> {
        let value = (self.get)(of);
        let is_silent = self.if_changed && value == (self.get)(&S::default());
        if is_silent { None } else { self.kind.write(&value) }
    }

    fn schema(&self) -> Json {
        let mut schema = described(self.kind.schema(), self.about);
        if let Some(default) = self.kind.write(&(self.get)(&S::default())) {
            schema["default"] = default;
        }
        schema
    }
}

/// A table of which each key has a default.
pub(crate) trait Section: Default + 'static {
    const ABOUT: &'static str;

    fn entries() -> Vec<&'static dyn Entry<Self>>;

    fn keys() -> Vec<&'static str> {
        Self::entries().iter().map(|entry| entry.key()).collect()
    }

    /// The defaults, except for the keys of the table.
    fn read(reader: &mut Reader, table: Table<'_>) -> Self {
        let mut section = Self::default();
        for entry in Self::entries() {
            if let Some(node) = table.get(entry.key()) {
                entry.read(reader, node, &mut section);
            }
        }
        section
    }

    /// The table as people write it.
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
    const ABOUT: &'static str = <S as Options>::ABOUT;

    fn entries() -> Vec<&'static dyn Entry<Self>> {
        S::FIELDS.iter().map(|field| field as &dyn Entry<Self>).collect()
    }
}

/// Declares a struct that is a [`Section`], as [`squall_system::options!`] does, but with any [`Form`].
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

        impl $crate::parse::form::Section for $name {
            const ABOUT: &'static str = concat!($($about),+).trim_ascii();

            fn entries() -> Vec<&'static dyn $crate::parse::form::Entry<Self>> {
                const { &[$(&squall_system::options::Field::<$name, $type, _> {
                    key: squall_system::key!($field),
                    about: concat!($($doc),+).trim_ascii(),
                    kind: $form,
                    if_changed: !stringify!($($changed)?).is_empty(),
                    get: |options| options.$field,
                    set: |options, value| options.$field = value,
                } as &dyn $crate::parse::form::Entry<$name>),+] }.to_vec()
            }
        }
    };
}
pub(crate) use section;
