//! Codecs, which define how each event field is written, hashed, parsed and described in the
//! schema.
//!
//! An event declaration names the codec after the field's type, optionally with a JSON key that
//! differs from the field name: `term: u64 = Term`, `incarnation: u64 = Number("inc")`. Codecs are
//! separate from types because one type can play several roles. For example, `Term`, `Index` and
//! `Hex` all encode a `u64`, but `Hex` writes a string and the other two make the value available
//! to filters.
//!
//! A codec writes to a [`Sink`], which is either a JSON object or the run hash. Using the same code
//! for both ensures that the hash covers everything that a trace shows.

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

/// The reason why a line could not be parsed as an event.
#[derive(Debug)]
pub(crate) enum ParseError {
    /// The event kind is unknown to this build.
    UnknownKind,
    /// A field is missing or invalid. The message names the field and the expected value.
    BadField(String),
}

impl From<String> for ParseError {
    fn from(problem: String) -> ParseError {
        ParseError::BadField(problem)
    }
}

/// The JSON Schema of one field.
#[derive(Clone, Debug)]
pub(crate) struct FieldSchema {
    pub(crate) key: &'static str,
    pub(crate) about: &'static str,
    pub(crate) schema: Value,
    pub(crate) is_required: bool,
}

/// An encoding for event fields of type `T`.
pub(crate) trait Form<T> {
    /// The name of the field's type in the schema's `$defs`, followed by `?` if the field is
    /// optional.
    const TYPE: &'static str;

    /// Additional JSON keys that this codec writes, each as `[key, type, description]`.
    const OTHER_KEYS: &[[&'static str; 3]] = &[];

    /// Writes the field to a JSON line or to the run hash.
    fn write(value: &T, key: &str, line: &mut impl Sink);

    /// Parses the field from a JSON line.
    fn parse(key: &str, line: Fields<'_>) -> Result<T, ParseError>;

    /// Records the entity that this field refers to, if any.
    fn add_about(_value: &T, _about: &mut About) {}

    /// Appends the schemas of the keys that this codec writes for an event of the given `kind`.
    fn add_schema(_kind: &str, key: &'static str, about: &'static str, out: &mut Vec<FieldSchema>) {
        out.push(field(key, Self::TYPE, about));
        out.extend(Self::OTHER_KEYS.iter().map(|[key, of, about]| field(key, of, about)));
    }
}

/// Creates the schema of a field whose type is defined in `$defs`. A trailing `?` on the type makes
/// the field optional.
pub(crate) fn field(key: &'static str, of: &str, about: &'static str) -> FieldSchema {
    let schema = json!({"$ref": format!("#/$defs/{}", of.trim_end_matches('?'))});
    FieldSchema { key, about, schema, is_required: !of.ends_with('?') }
}

/// Declares codecs that delegate to methods of the same name on [`Sink`] and [`Fields`].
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
    /// Encodes a count or a size.
    Number: u64 = "number", number;
    /// Encodes the term that `term:` filters match against.
    Term: u64 = "number", number, |term, about| about.term = Some(*term);
    /// Encodes the log index that `index:` filters match against.
    Index: u64 = "number", number, |index, about| about.index = Some(*index);
    /// Encodes a hash as 16 hex digits.
    Hex: u64 = "digest", hex;
    /// Encodes a boolean.
    Flag: bool = "flag", flag;
    /// Encodes the node on which the event occurs, such as `n1`.
    Node: NodeId = "node", node, |node, about| about.node = Some(*node);
    /// Encodes a node other than the one on which the event occurs.
    Peer: NodeId = "node", node;
    /// Encodes a set of nodes as a list.
    Nodes: NodeSet = "nodes", nodes;
    /// Encodes a fault ID, such as `f1`.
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

/// Encodes a string.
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

/// Encodes an enum as the name of its variant.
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

/// Encodes an `Option` with the codec `F`, omitting the field if it is `None`.
pub(crate) struct Maybe<F>(PhantomData<F>);

/// Encodes a value with the codec `F`, omitting the field if it has its default value.
pub(crate) struct NonDefault<F>(PhantomData<F>);

/// Encodes an optional string.
pub(crate) type MaybeText = Maybe<Text>;
/// Encodes an optional enum.
pub(crate) type MaybeName = Maybe<Name>;
/// Encodes a number, omitting it if it is zero.
pub(crate) type NonZero = NonDefault<Number>;
/// Encodes a string, omitting it if it is empty.
pub(crate) type SomeText = NonDefault<Text>;
/// Encodes a boolean, omitting it if it is `false`.
pub(crate) type IfTrue = NonDefault<Flag>;
/// Encodes a peer, omitting it if it is 0 (no node).
pub(crate) type MaybePeer = NonDefault<Peer>;
/// Encodes a set of nodes, omitting it if it is empty.
pub(crate) type SomeNodes = NonDefault<Nodes>;
/// Encodes a fault ID, omitting it if it is 0 (no fault).
pub(crate) type Fault = NonDefault<FaultName>;

/// Appends the schemas of `F`'s keys, marking all of them as optional.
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
