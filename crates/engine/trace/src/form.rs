//! How is one field of an event written, read and described? By its form, which the declaration of
//! the event names after the type: `term: u64 = Term`.
//!
//! Forms of numbers, names and texts are here. Forms that take several keys of a line, and forms of
//! lists, have files of their own.

use std::marker::PhantomData;

use serde_json::{Value, json};
use squall_history::json::{Fields, Sink, wrong};
use squall_system::{Named, NodeId, NodeSet};

use crate::about::About;
use crate::id::FaultId;

mod flatten;
mod list;
mod message;
mod nested;
mod operation;
mod violation;

pub(crate) use flatten::{Flatten, fields, key};
pub(crate) use list::{Counts, Groups, Links, LogEntries, LogTerms, Settings};
pub(crate) use message::{MessageSummary, MessageType, Received, Sent, SentTo};
#[cfg(test)]
pub(crate) use nested::DISK;
pub(crate) use nested::Nested;
pub(crate) use operation::{AdminChange, ClientOp, OpName, Request, StoreOp, verb};
pub(crate) use violation::BrokenPromise;

/// Why a line is no event.
#[derive(Debug)]
pub(crate) enum ParseError {
    /// This build does not know the kind of event.
    UnknownKind,
    /// A field is missing or wrong. The text names it, and what was expected.
    BadField(String),
}

impl From<String> for ParseError {
    fn from(problem: String) -> ParseError {
        ParseError::BadField(problem)
    }
}

/// A field of the schema.
#[derive(Clone, Debug)]
pub(crate) struct FieldSchema {
    pub(crate) key: &'static str,
    pub(crate) about: &'static str,
    pub(crate) schema: Value,
    pub(crate) is_required: bool,
}

/// A way of writing a value of type `T`.
pub(crate) trait Form<T> {
    /// Its name in the `$defs` of the schema, with a `?` if the field may be absent.
    const TYPE: &'static str;

    /// The other keys that it writes: each with its type and its description.
    const OTHER_KEYS: &[[&'static str; 3]] = &[];

    /// Adds the field to a line, or to the hash of a run.
    fn write(value: &T, key: &str, line: &mut impl Sink);

    /// Reads the field.
    fn parse(key: &str, line: Fields<'_>) -> Result<T, ParseError>;

    /// Adds to `about` the part of the subject that is in this field.
    fn add_about(_value: &T, _about: &mut About) {}

    /// Adds to `out` the schema of the field, for an event of this kind.
    fn add_schema(_kind: &str, key: &'static str, about: &'static str, out: &mut Vec<FieldSchema>) {
        out.push(field(key, Self::TYPE, about));
        out.extend(Self::OTHER_KEYS.iter().map(|[key, of, about]| field(key, of, about)));
    }
}

/// A field of a type of `$defs`.
pub(crate) fn field(key: &'static str, of: &str, about: &'static str) -> FieldSchema {
    let schema = json!({"$ref": format!("#/$defs/{}", of.trim_end_matches('?'))});
    FieldSchema { key, about, schema, is_required: !of.ends_with('?') }
}

/// Declares forms for which [`Sink`] and [`Fields`] have methods of the same name.
macro_rules! plain {
    ($($(#[$doc:meta])* $Form:ident: $T:ty = $of:literal, $method:ident
        $(, |$value:ident, $about:ident| $add:expr)?;)*) => {$(
        $(#[$doc])*
        pub(crate) struct $Form;

        impl Form<$T> for $Form {
            const TYPE: &'static str = $of;

            #[inline]
            fn write(value: &$T, key: &str, line: &mut impl Sink) {
                line.$method(key, *value);
            }

            fn parse(key: &str, line: Fields<'_>) -> Result<$T, ParseError> {
                Ok(line.$method(key)?)
            }

            $(fn add_about($value: &$T, $about: &mut About) {
                $add;
            })?
        }
    )*};
}

plain! {
    /// A count or a size.
    Number: u64 = "number", number;
    /// The term that the event is about.
    Term: u64 = "number", number, |term, about| about.term = Some(*term);
    /// The index that the event is about.
    Index: u64 = "number", number, |index, about| about.index = Some(*index);
    /// A hash, as 16 hex digits.
    Hex: u64 = "digest", hex;
    /// Whether something is so.
    Flag: bool = "flag", flag;
    /// The node on which the event happens: `n1`.
    Node: NodeId = "node", node, |node, about| about.node = Some(*node);
    /// Another node.
    Peer: NodeId = "node", node;
    /// A set of nodes.
    Nodes: NodeSet = "nodes", nodes;
    /// A fault: `f1`.
    FaultName: FaultId = "fault", fault, |fault, about| about.fault = Some(*fault);
}

impl Form<u32> for Number {
    const TYPE: &'static str = "number";

    #[inline]
    fn write(value: &u32, key: &str, line: &mut impl Sink) {
        line.number(key, (*value).into());
    }

    fn parse(key: &str, line: Fields<'_>) -> Result<u32, ParseError> {
        Ok(line.small(key)?)
    }
}

/// A text.
pub(crate) struct Text;

impl<T: AsRef<str> + From<String>> Form<T> for Text {
    const TYPE: &'static str = "text";

    #[inline]
    fn write(value: &T, key: &str, line: &mut impl Sink) {
        line.text(key, value.as_ref());
    }

    fn parse(key: &str, line: Fields<'_>) -> Result<T, ParseError> {
        Ok(line.text(key)?.to_owned().into())
    }
}

/// The name of a value of an enum.
pub(crate) struct Name;

impl<T: Named> Form<T> for Name {
    const TYPE: &'static str = "text";

    #[inline]
    fn write(value: &T, key: &str, line: &mut impl Sink) {
        line.name(key, value.value_name(), [value.position()]);
    }

    fn parse(key: &str, line: Fields<'_>) -> Result<T, ParseError> {
        let value = line.need(key)?;
        let found = T::VALUES.iter().find(|each| Some(each.value_name()) == value.as_str());
        let expected = || format!("one of {}", names::<T>().join(", "));
        Ok(*found.ok_or_else(|| wrong(key, &expected(), value))?)
    }

    fn add_schema(_kind: &str, key: &'static str, about: &'static str, out: &mut Vec<FieldSchema>) {
        let schema = json!({"type": "string", "enum": names::<T>()});
        out.push(FieldSchema { key, about, schema, is_required: true });
    }
}

fn names<T: Named>() -> Vec<&'static str> {
    T::VALUES.iter().map(|value| value.value_name()).collect()
}

/// An `Option` in the form `F`. `None` is left out.
pub(crate) struct Maybe<F>(PhantomData<F>);

/// A value in the form `F`. The default is left out: zero, or what is empty.
pub(crate) struct NonDefault<F>(PhantomData<F>);

/// A text, if there is one.
pub(crate) type MaybeText = Maybe<Text>;
/// The name of a value of an enum, if there is one.
pub(crate) type MaybeName = Maybe<Name>;
/// A number; zero is left out.
pub(crate) type NonZero = NonDefault<Number>;
/// A text; the empty one is left out.
pub(crate) type SomeText = NonDefault<Text>;
/// Whether something is so; left out if not.
pub(crate) type IfTrue = NonDefault<Flag>;
/// Another node; 0 is left out.
pub(crate) type MaybePeer = NonDefault<Peer>;
/// A set of nodes; the empty one is left out.
pub(crate) type SomeNodes = NonDefault<Nodes>;
/// The fault that the event is, or that is the reason for it; 0 is left out.
pub(crate) type Fault = NonDefault<FaultName>;

/// Adds a field that may be absent to the schema.
fn add_optional<T, F: Form<T>>(
    kind: &str,
    key: &'static str,
    about: &'static str,
    out: &mut Vec<FieldSchema>,
) {
    let before = out.len();
    F::add_schema(kind, key, about, out);
    out[before..].iter_mut().for_each(|field| field.is_required = false);
}

impl<T, F: Form<T>> Form<Option<T>> for Maybe<F> {
    const TYPE: &'static str = F::TYPE;

    #[inline]
    fn write(value: &Option<T>, key: &str, line: &mut impl Sink) {
        match value {
            Some(value) => F::write(value, key, line),
            None => line.absent(),
        }
    }

    fn parse(key: &str, line: Fields<'_>) -> Result<Option<T>, ParseError> {
        line.get(key).map(|_| F::parse(key, line)).transpose()
    }

    fn add_schema(kind: &str, key: &'static str, about: &'static str, out: &mut Vec<FieldSchema>) {
        add_optional::<T, F>(kind, key, about, out);
    }
}

impl<T: Default + PartialEq, F: Form<T>> Form<T> for NonDefault<F> {
    const TYPE: &'static str = F::TYPE;

    #[inline]
    fn write(value: &T, key: &str, line: &mut impl Sink) {
        if *value == T::default() { line.absent() } else { F::write(value, key, line) }
    }

    fn parse(key: &str, line: Fields<'_>) -> Result<T, ParseError> {
        if line.get(key).is_some() { F::parse(key, line) } else { Ok(T::default()) }
    }

    fn add_about(value: &T, about: &mut About) {
        if *value != T::default() {
            F::add_about(value, about);
        }
    }

    fn add_schema(kind: &str, key: &'static str, about: &'static str, out: &mut Vec<FieldSchema>) {
        add_optional::<T, F>(kind, key, about, out);
    }
}
