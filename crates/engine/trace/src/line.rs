//! What does one event look like in a file? One line of JSON, always the same bytes.
//!
//! * Keys have a fixed order, numbers are integers, no space is written: equal events are equal
//!   bytes, and `cmp` compares runs.
//! * Digests are strings of 16 hex digits, because JSON readers elsewhere round large numbers.
//! * Zero is left out where it means "none" (a vote, a fault, a cause).
//! * Reading is tolerant within a major version: unknown fields and kinds are skipped.
//!
//! Nothing here knows a kind of event. [`lines!`] makes the lines from the tables in which the kinds
//! are declared, [`crate::event`] and [`squall_system::note`], and [`crate::form`] writes the fields.

use serde_json::Value;
use squall_history::json::{Fields, Object, Sink};
use squall_system::{EntryKind, NodeId, NodeSet, Note, ReadPath, RequestId, Role};

use crate::about::About;
use crate::event::{Event, Kind};
use crate::form::{
    FieldSchema, Flag, Hex, Index, MaybePeer, Name, Nodes, Number, ParseError, Peer, Request, Term,
};

/// A table of kinds of event: an enum whose values have a line, or a part of one.
pub(crate) trait KindTable: Sized {
    /// The name of the kind.
    fn name(&self) -> KindName;

    /// Writes the fields.
    fn write(&self, _line: &mut impl Sink) {}

    /// Whether there is a kind of this name.
    fn knows(kind: &str) -> bool;

    /// Reads the fields of an event of a kind.
    fn parse(kind: &str, line: Fields<'_>) -> Result<Self, ParseError>;

    /// Adds to `about` the subject that is in the fields.
    fn add_about(&self, _about: &mut About) {}

    /// The kinds, for the schema.
    fn kinds() -> Vec<KindSchema>;
}

/// The name of a kind of event.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KindName {
    /// The name, as `k` has it in a trace.
    pub(crate) text: &'static str,
    /// A hash of the name (FNV-1a): the kind in the hash of a run.
    pub(crate) hash: u64,
}

impl KindName {
    pub(crate) const fn new(text: &'static str) -> Self {
        let (bytes, mut hash, mut at) = (text.as_bytes(), 0xcbf2_9ce4_8422_2325_u64, 0);
        while at < bytes.len() {
            hash = (hash ^ bytes[at] as u64).wrapping_mul(0x0000_0100_0000_01b3);
            at += 1;
        }
        KindName { text, hash }
    }
}

/// A kind of event in the schema.
#[derive(Clone, Debug)]
pub(crate) struct KindSchema {
    pub(crate) name: &'static str,
    pub(crate) about: &'static str,
    pub(crate) fields: Vec<FieldSchema>,
}

impl KindSchema {
    pub(crate) fn new(
        name: &'static str,
        about: &'static str,
        fields: impl Into<Vec<FieldSchema>>,
    ) -> Self {
        KindSchema { name, about, fields: fields.into() }
    }
}

/// Makes the lines of a table of events, as [`squall_system::kinds!`] makes the enum.
macro_rules! lines {
    ($(#[$about:meta])* $Type:ident { $(
        $(#[doc = $doc:literal])* $Kind:ident $name:tt {
            $($(#[doc = $part:literal])* $field:ident: $Value:ty = $Form:ident $(($key:literal))?,)*
        },
    )* }) => {
        impl $crate::line::KindTable for $Type {
            #[inline(always)]
            #[allow(unused_variables)]
            fn name(&self) -> $crate::line::KindName {
                match self {
                    $($Type::$Kind { $($field),* } => $crate::line::name!(of $name),)*
                }
            }

            #[inline(always)]
            fn write(&self, line: &mut impl squall_history::json::Sink) {
                match self { $($Type::$Kind { $($field),* } => {
                    $(<$Form as $crate::form::Form<$Value>>::write($field, $crate::form::key!($field $($key)?), line);)*
                })* }
            }

            fn knows(kind: &str) -> bool {
                $($crate::line::name!(is $name, kind))||*
            }

            fn parse(kind: &str, line: squall_history::json::Fields<'_>) -> Result<Self, $crate::form::ParseError> {
                $(if $crate::line::name!(is $name, kind) {
                    return Ok($Type::$Kind {
                        $($field: <$Form as $crate::form::Form<$Value>>::parse($crate::form::key!($field $($key)?), line)?,)*
                    });
                })*
                Err($crate::form::ParseError::UnknownKind)
            }

            fn add_about(&self, about: &mut $crate::about::About) {
                match self { $($Type::$Kind { $($field),* } => {
                    $(<$Form as $crate::form::Form<$Value>>::add_about($field, about);)*
                })* }
            }

            fn kinds() -> Vec<$crate::line::KindSchema> {
                let mut kinds = Vec::new();
                $(for (name, about) in $crate::line::name!(all $name, concat!($($doc),*)) {
                    let mut fields = Vec::new();
                    $(<$Form as $crate::form::Form<$Value>>::add_schema(
                        name, $crate::form::key!($field $($key)?), concat!($($part),*), &mut fields,
                    );)*
                    kinds.push($crate::line::KindSchema::new(name, about, fields));
                })*
                kinds
            }
        }

        #[cfg(test)]
        impl $crate::line::arbitrary::Any for $Type {
            fn any() -> proptest::strategy::BoxedStrategy<Self> {
                use proptest::strategy::{Strategy, Union};
                Union::new([$({
                    let fields = ($(<$Value as $crate::line::arbitrary::Any>::any(),)*);
                    fields.prop_map(|($($field,)*)| $Type::$Kind { $($field),* }).boxed()
                }),*]).boxed()
            }
        }
    };
}

/// The name of a kind: a text, or that of a field's value.
macro_rules! name {
    (of ($field:ident: $Value:ty)) => {
        $crate::line::KindTable::name($field)
    };
    (of $name:literal) => {
        const { $crate::line::KindName::new($name) }
    };
    (is ($field:ident: $Value:ty), $kind:expr) => {
        <$Value as $crate::line::KindTable>::knows($kind)
    };
    (is $name:literal, $kind:expr) => {
        $kind == $name
    };
    (all ($field:ident: $Value:ty), $about:expr) => {
        <$Value as $crate::line::KindTable>::kinds().into_iter().map(|kind| (kind.name, kind.about))
    };
    (all $name:literal, $about:expr) => {
        [($name, $about)]
    };
}

/// Declares a table of events: the enum and its lines.
macro_rules! events {
    ($($table:tt)*) => {
        squall_system::kinds! { $($table)* }
        $crate::line::lines! { $($table)* }
    };
}

pub(crate) use {events, lines, name};

squall_system::notes!(lines);

/// Writes an event at the end of `out`, without a line feed.
pub fn write_line(event: &Event, out: &mut String) {
    let mut line = Object::open(out);
    line.number("seq", event.seq);
    line.number("t", event.at);
    line.text("k", event.kind.name());
    KindTable::write(&event.kind, &mut line);
    if event.cause != Event::NO_CAUSE {
        line.number("cause", event.cause);
    }
    line.close();
}

/// Reads the line of an event; `None` if it is of a kind that this build does not know.
///
/// # Errors
///
/// A line that is not JSON, or that lacks a field of its kind. The text says what was expected.
pub fn parse_line(text: &str) -> Result<Option<Event>, String> {
    let value: Value = serde_json::from_str(text).map_err(|error| format!("bad JSON: {error}"))?;
    let Value::Object(fields) = value else { return Err("a line must be an object".into()) };
    parse_fields(Fields(&fields))
}

/// Reads the fields of a line.
pub(crate) fn parse_fields(line: Fields<'_>) -> Result<Option<Event>, String> {
    let name = line.text("k")?;
    let kind = match Kind::parse(name, line) {
        Ok(kind) => kind,
        Err(ParseError::UnknownKind) => return Ok(None),
        Err(ParseError::BadField(problem)) => return Err(format!("{name}: {problem}")),
    };
    let cause = if line.get("cause").is_some() { line.number("cause")? } else { Event::NO_CAUSE };
    Ok(Some(Event { seq: line.number("seq")?, at: line.number("t")?, cause, kind }))
}

#[cfg(test)]
pub(crate) mod arbitrary;
#[cfg(test)]
mod tests;
