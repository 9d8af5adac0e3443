//! Codecs, which define how each event field is written, hashed, parsed and described in the
//! schema.
//!
//! An event declaration names the codec after the field's type, optionally with a JSON key that
//! differs from the field name: `term: u64 = Term`, `incarnation: u64 = Number("inc")`. Codecs are
//! separate from types because one type can play several roles. For example, `Term`, `Index` and
//! `Hex` all encode a `u64`, but `Hex` writes a string and the other two make the value available
//! to filters.
//!
//! A codec writes to a [`FieldSink`], which is either a JSON object or the run hash. Using the same code
//! for both ensures that the hash covers everything that a trace shows, except for annotations that
//! opt out with [`Unhashed`].

use std::collections::BTreeMap;
use std::marker::PhantomData;

use serde_json::{Value, json};
use squall_history::json::{JsonFields, invalid_field_message};
use squall_history::line::{parse_op_id, parse_prefixed_number};
use squall_history::{OpId, Outcome, line as ops};
use squall_system::{
    AdminRequest, ConfChange, ConfTransition, EffectKind, MessageKind, MessageName, MessageSummary,
    Named, NodeId, NodeSet, Op, RaftEventKind, RaftEventKinds, RequestId,
};

use crate::json::{FieldSink, TraceFields as _, parse_hex, parse_nodes};
use crate::subject::{EventSubject, FaultId, MessageId};
use crate::violation::Violation;

/// An error from parsing a trace line as an event.
#[derive(Debug)]
pub(crate) enum ParseError {
    /// The event kind is unknown to this build.
    UnknownKind,
    /// A field is missing or invalid. The message names the field and the expected value.
    BadField(String),
}

impl From<String> for ParseError {
    fn from(error: String) -> ParseError {
        ParseError::BadField(error)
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
pub(crate) trait Codec<T> {
    /// The name of the field's type in the `$defs` section of the JSON Schema, followed by `?` if
    /// the field is optional.
    const TYPE: &'static str;

    /// Additional JSON keys that this codec writes, each as `[key, type, description]`.
    const EXTRA_KEYS: &[[&'static str; 3]] = &[];

    /// Writes the field to a JSON line or to the run hash.
    fn write(value: &T, key: &str, line: &mut impl FieldSink);

    /// Parses the field from a JSON line.
    fn parse(key: &str, line: JsonFields<'_>) -> Result<T, ParseError>;

    /// If this field identifies a node, message, operation, fault, term or log index, stores it in
    /// the event's [`EventSubject`].
    fn add_subject(_value: &T, _subject: &mut EventSubject) {}

    /// Appends the schemas of the keys that this codec writes for an event of the given `kind`.
    fn add_schema(_kind: &str, key: &'static str, about: &'static str, out: &mut Vec<FieldSchema>) {
        out.push(field(key, Self::TYPE, about));
        out.extend(Self::EXTRA_KEYS.iter().map(|[key, of, about]| field(key, of, about)));
    }
}

/// A trait for enums whose variants correspond to kinds of trace line. It is usually implemented by
/// the `lines!` macro.
pub(crate) trait KindTable: Sized {
    /// Returns the name of this value's kind, such as `msg.send`.
    fn name(&self) -> KindName;

    /// Writes the fields that are specific to this kind.
    fn write(&self, _line: &mut impl FieldSink) {}

    /// Returns `true` if `kind` is the name of one of the event kinds that this type represents.
    fn has_kind(kind: &str) -> bool;

    /// Parses a line of the given `kind`.
    fn parse(kind: &str, line: JsonFields<'_>) -> Result<Self, ParseError>;

    /// Stores the node, message, operation and other IDs that this value refers to in an
    /// [`EventSubject`].
    fn add_subject(&self, _subject: &mut EventSubject) {}

    /// Returns the schema of every event kind that this type represents.
    fn kinds() -> Vec<KindSchema>;
}

/// The name of an event kind, with its precomputed hash.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KindName {
    /// The name, as it appears in the `k` field.
    pub(crate) text: &'static str,
    /// The FNV-1a hash of the name, which represents the kind in the run hash.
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

/// The schema of one event kind.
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

/// Creates the schema of a field whose type, `of`, is defined in the schema's `$defs` section. A
/// trailing `?` in `of` makes the field optional.
pub(crate) fn field(key: &'static str, of: &str, about: &'static str) -> FieldSchema {
    let schema = json!({"$ref": format!("#/$defs/{}", of.trim_end_matches('?'))});
    FieldSchema { key, about, schema, is_required: !of.ends_with('?') }
}

/// Declares codecs that delegate to methods of the same name on [`FieldSink`] and [`JsonFields`].
macro_rules! simple_codecs {
    ($($(#[$doc:meta])* $Codec:ident: $T:ty = $of:literal, $method:ident
        $(, |$value:ident, $subject:ident| $add:expr)?;)*) => {$(
        $(#[$doc])*
        pub(crate) struct $Codec;

        impl Codec<$T> for $Codec {
            const TYPE: &'static str = $of;

            #[inline]
            fn write(value: &$T, key: &str, line: &mut impl FieldSink) {
                line.$method(key, *value);
            }

            fn parse(key: &str, line: JsonFields<'_>) -> Result<$T, ParseError> {
                Ok(line.$method(key)?)
            }

            $(fn add_subject($value: &$T, $subject: &mut EventSubject) {
                $add;
            })?
        }
    )*};
}

simple_codecs! {
    /// Encodes a count or a size.
    Number: u64 = "number", number;
    /// Encodes a Raft term, and makes it available to `term:` filters.
    Term: u64 = "number", number, |term, subject| subject.term = Some(*term);
    /// Encodes a log index, and makes it available to `index:` filters.
    Index: u64 = "number", number, |index, subject| subject.index = Some(*index);
    /// Encodes a hash as 16 hex digits.
    Hex: u64 = "digest", hex;
    /// Encodes a boolean.
    Flag: bool = "flag", flag;
    /// Encodes the node on which the event occurs, such as `n1`.
    Node: NodeId = "node", node, |node, subject| subject.node = Some(*node);
    /// Encodes a node other than the one on which the event occurs.
    Peer: NodeId = "node", node;
    /// Encodes a set of nodes as a list.
    Nodes: NodeSet = "nodes", nodes;
    /// Encodes a fault ID, such as `f1`.
    FaultRef: FaultId = "fault", fault, |fault, subject| subject.fault = Some(*fault);
}

impl Codec<u32> for Number {
    const TYPE: &'static str = "number";

    #[inline]
    fn write(value: &u32, key: &str, line: &mut impl FieldSink) {
        line.number(key, (*value).into());
    }

    fn parse(key: &str, line: JsonFields<'_>) -> Result<u32, ParseError> {
        Ok(line.number_u32(key)?)
    }
}

/// Encodes a string.
pub(crate) struct Text;

impl<T: AsRef<str> + From<String>> Codec<T> for Text {
    const TYPE: &'static str = "text";

    #[inline]
    fn write(value: &T, key: &str, line: &mut impl FieldSink) {
        line.text(key, value.as_ref());
    }

    fn parse(key: &str, line: JsonFields<'_>) -> Result<T, ParseError> {
        Ok(line.string(key)?.to_owned().into())
    }
}

/// Encodes an enum as the name of its variant.
pub(crate) struct Name;

impl<T: Named> Codec<T> for Name {
    const TYPE: &'static str = "text";

    #[inline]
    fn write(value: &T, key: &str, line: &mut impl FieldSink) {
        line.name(key, value.value_name(), [value.position()]);
    }

    fn parse(key: &str, line: JsonFields<'_>) -> Result<T, ParseError> {
        let value = line.require(key)?;
        let found = T::VALUES.iter().find(|each| Some(each.value_name()) == value.as_str());
        let expected = || format!("one of {}", names::<T>().join(", "));
        Ok(*found.ok_or_else(|| invalid_field_message(key, &expected(), value))?)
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

/// Encodes a number that a system may leave unreported. If the value is `None`, the field is
/// omitted from the JSON and hashed as 0.
pub(crate) struct Reported<F>(PhantomData<F>);

/// Encodes a field with the codec `F`, but excludes it from the run hash. This is used for
/// annotations, which describe a run without affecting it.
pub(crate) struct Unhashed<F>(PhantomData<F>);

/// Encodes an optional Raft term, omitting the field if the system doesn't report it.
pub(crate) type ReportedTerm = Reported<Term>;

/// Encodes an optional digest, omitting the field if the system doesn't report it.
pub(crate) type ReportedHex = Reported<Hex>;

/// Encodes an optional count or log index, omitting the field if the system doesn't report it.
pub(crate) type ReportedNumber = Reported<Number>;

/// Encodes the optional system-specific name of a message type, such as `MsgAppend`. The name is
/// excluded from the run hash.
pub(crate) type NativeName = Unhashed<Maybe<NameText>>;

/// Encodes an optional string that is excluded from the run hash.
pub(crate) type Annotation = Unhashed<Maybe<Text>>;

/// Encodes an error message, and leaves it out of the run hash. The system's error text may contain
/// memory addresses, process IDs and other values that differ between otherwise identical runs.
pub(crate) type ErrorText = Unhashed<Text>;

/// Encodes an optional error message. The run hash only records whether there is one.
pub(crate) type MaybeErrorText = Maybe<ErrorText>;

/// Encodes a set of Raft event kinds, omitting it if it is empty.
pub(crate) type DeclaredKinds = Unhashed<NonDefault<KindList>>;

/// Encodes an optional string.
pub(crate) type MaybeText = Maybe<Text>;

/// Encodes an optional enum.
pub(crate) type MaybeName = Maybe<Name>;

/// Encodes a number, omitting it if it is zero.
pub(crate) type NonZero = NonDefault<Number>;

/// Encodes a string, omitting it if it is empty.
pub(crate) type NonEmptyText = NonDefault<Text>;

/// Encodes a boolean, omitting it if it is `false`.
pub(crate) type IfTrue = NonDefault<Flag>;

/// Encodes the ID of another node, omitting the field if the ID is 0 (no node).
pub(crate) type MaybePeer = NonDefault<Peer>;

/// Encodes a set of nodes, omitting it if it is empty.
pub(crate) type NonEmptyNodes = NonDefault<Nodes>;

/// Encodes a fault ID, omitting it if it is 0 (no fault).
pub(crate) type Fault = NonDefault<FaultRef>;

/// Appends the schemas of the JSON keys that the codec `F` writes, and marks all of those keys as
/// optional.
fn add_optional<T, F: Codec<T>>(
    kind: &str,
    key: &'static str,
    about: &'static str,
    out: &mut Vec<FieldSchema>,
) {
    let before = out.len();
    F::add_schema(kind, key, about, out);
    out[before..].iter_mut().for_each(|field| field.is_required = false);
}

impl<T, F: Codec<T>> Codec<Option<T>> for Maybe<F> {
    const TYPE: &'static str = F::TYPE;

    #[inline]
    fn write(value: &Option<T>, key: &str, line: &mut impl FieldSink) {
        match value {
            Some(value) => F::write(value, key, line),
            None => line.absent(),
        }
    }

    fn parse(key: &str, line: JsonFields<'_>) -> Result<Option<T>, ParseError> {
        line.get(key).map(|_| F::parse(key, line)).transpose()
    }

    fn add_schema(kind: &str, key: &'static str, about: &'static str, out: &mut Vec<FieldSchema>) {
        add_optional::<T, F>(kind, key, about, out);
    }
}

impl<F: Codec<u64>> Codec<Option<u64>> for Reported<F> {
    const TYPE: &'static str = F::TYPE;

    #[inline]
    fn write(value: &Option<u64>, key: &str, line: &mut impl FieldSink) {
        if value.is_some() || line.is_hash() {
            F::write(&value.unwrap_or(0), key, line);
        }
    }

    fn parse(key: &str, line: JsonFields<'_>) -> Result<Option<u64>, ParseError> {
        Maybe::<F>::parse(key, line)
    }

    fn add_subject(value: &Option<u64>, subject: &mut EventSubject) {
        if let Some(value) = value {
            F::add_subject(value, subject);
        }
    }

    fn add_schema(kind: &str, key: &'static str, about: &'static str, out: &mut Vec<FieldSchema>) {
        add_optional::<u64, F>(kind, key, about, out);
    }
}

impl<T, F: Codec<T>> Codec<T> for Unhashed<F> {
    const TYPE: &'static str = F::TYPE;

    #[inline]
    fn write(value: &T, key: &str, line: &mut impl FieldSink) {
        if !line.is_hash() {
            F::write(value, key, line);
        }
    }

    fn parse(key: &str, line: JsonFields<'_>) -> Result<T, ParseError> {
        F::parse(key, line)
    }

    fn add_schema(kind: &str, key: &'static str, about: &'static str, out: &mut Vec<FieldSchema>) {
        F::add_schema(kind, key, about, out);
    }
}

/// Encodes the system-specific name of a message type, such as `MsgAppend`.
pub(crate) struct NameText;

impl Codec<MessageName> for NameText {
    const TYPE: &'static str = "text";

    fn write(value: &MessageName, key: &str, line: &mut impl FieldSink) {
        line.text(key, value.as_str());
    }

    fn parse(key: &str, line: JsonFields<'_>) -> Result<MessageName, ParseError> {
        Ok(line.parse_field(key, "a non-empty message name", MessageName::new)?)
    }
}

/// Encodes a set of Raft event kinds as a list of their names.
pub(crate) struct KindList;

impl Codec<RaftEventKinds> for KindList {
    const TYPE: &'static str = "texts";

    fn write(value: &RaftEventKinds, key: &str, line: &mut impl FieldSink) {
        let kinds: Vec<RaftEventKind> = value.iter().collect();
        line.list(key, kinds.iter(), |list, kind| Name::write(kind, "", list));
    }

    fn parse(key: &str, line: JsonFields<'_>) -> Result<RaftEventKinds, ParseError> {
        let kind = |value: &Value| value.as_str().and_then(RaftEventKind::named);
        let kinds = line.parse_list_field(key, "a list of Raft event kinds", kind)?;
        Ok(kinds.into_iter().collect())
    }
}

impl<T: Default + PartialEq, F: Codec<T>> Codec<T> for NonDefault<F> {
    const TYPE: &'static str = F::TYPE;

    #[inline]
    fn write(value: &T, key: &str, line: &mut impl FieldSink) {
        if *value == T::default() { line.absent() } else { F::write(value, key, line) }
    }

    fn parse(key: &str, line: JsonFields<'_>) -> Result<T, ParseError> {
        if line.get(key).is_some() { F::parse(key, line) } else { Ok(T::default()) }
    }

    fn add_subject(value: &T, subject: &mut EventSubject) {
        if *value != T::default() {
            F::add_subject(value, subject);
        }
    }

    fn add_schema(kind: &str, key: &'static str, about: &'static str, out: &mut Vec<FieldSchema>) {
        add_optional::<T, F>(kind, key, about, out);
    }
}

/// Encodes a struct by writing each of its fields directly into the enclosing line.
pub(crate) struct Flatten;

/// Expands to the JSON key of a field: the explicit key if one is given, or else the field name.
macro_rules! key {
    ($field:ident) => {
        stringify!($field)
    };
    ($field:ident $key:literal) => {
        $key
    };
}

/// Declares a struct and implements the [`Flatten`] codec for it. Fields use the same syntax as in
/// event declarations.
macro_rules! fields {
    ($(#[$about:meta])* $Type:ident {
        $($(#[doc = $part:literal])* $field:ident: $Value:ty = $Codec:ident $(($key:literal))?,)*
    }) => {
        $(#[$about])*
        pub struct $Type { $($(#[doc = $part])* pub $field: $Value,)* }

        impl $crate::codec::Codec<Box<$Type>> for $crate::codec::Flatten {
            const TYPE: &'static str = "";

            fn write(value: &Box<$Type>, _: &str, line: &mut impl $crate::json::FieldSink) {
                $(<$Codec as $crate::codec::Codec<$Value>>::write(
                    &value.$field, $crate::codec::key!($field $($key)?), line,
                );)*
            }

            fn parse(
                _: &str,
                line: squall_history::json::JsonFields<'_>,
            ) -> Result<Box<$Type>, $crate::codec::ParseError> {
                $(let $field = <$Codec as $crate::codec::Codec<$Value>>::parse(
                    $crate::codec::key!($field $($key)?), line,
                )?;)*
                Ok(Box::new($Type { $($field),* }))
            }

            fn add_subject(value: &Box<$Type>, subject: &mut $crate::subject::EventSubject) {
                $(<$Codec as $crate::codec::Codec<$Value>>::add_subject(&value.$field, subject);)*
            }

            fn add_schema(
                kind: &str,
                _: &'static str,
                _: &'static str,
                out: &mut Vec<$crate::codec::FieldSchema>,
            ) {
                $(<$Codec as $crate::codec::Codec<$Value>>::add_schema(
                    kind, $crate::codec::key!($field $($key)?), concat!($($part),*), out,
                );)*
            }
        }

        #[cfg(test)]
        impl $crate::line::arbitrary::AnyValue for Box<$Type> {
            fn any() -> proptest::strategy::BoxedStrategy<Self> {
                use proptest::strategy::Strategy;
                $(let $field = <$Value as $crate::line::arbitrary::AnyValue>::any();)*
                let fields = $crate::line::arbitrary::all!($($field),*);
                fields.prop_map(|$crate::line::arbitrary::all!($($field),*)| {
                    Box::new($Type { $($field),* })
                }).boxed()
            }
        }
    };
}

pub(crate) use {fields, key};

/// Declares list codecs, given closures that write and parse a single item.
macro_rules! list_codecs {
    ($($(#[$doc:meta])* $Codec:ident: $Item:ty = $of:literal, $what:literal,
        |$list:ident, $item:ident| $write:expr, |$value:ident| $parse:expr;)*) => {$(
        $(#[$doc])*
        pub(crate) struct $Codec;

        impl Codec<Vec<$Item>> for $Codec {
            const TYPE: &'static str = $of;

            fn write(value: &Vec<$Item>, key: &str, line: &mut impl FieldSink) {
                line.list(key, value.iter(), |$list, $item| $write);
            }

            fn parse(key: &str, line: JsonFields<'_>) -> Result<Vec<$Item>, ParseError> {
                Ok(line.parse_list_field(key, $what, |$value| $parse)?)
            }
        }
    )*};
}

pub(crate) use list_codecs;

list_codecs! {
    /// Encodes a list of node sets.
    GroupList: NodeSet = "groups", "a list of lists of nodes",
        |list, group| list.nodes("", *group), |value| parse_nodes(value);
    /// Encodes a list of directed links, such as `n1>n3`.
    LinkList: (NodeId, NodeId) = "links", "a list of links like \"n1>n3\"",
        |list, link| list.name("", format_args!("n{}>n{}", link.0, link.1), [link.0, link.1]),
        |value| {
            let (from, to) = value.as_str()?.split_once('>')?;
            Some((parse_prefixed_number(from, 'n')?, parse_prefixed_number(to, 'n')?))
        };
    /// Encodes log entries as `[term, digest]` pairs.
    LogEntries: (u64, u64) = "entries", "a list of [term, digest] pairs",
        |list, entry| {
            let (term, digest) = *entry;
            list.value("", format_args!("[{term},\"{digest:016x}\"]"), [term, digest]);
        },
        |value| {
            let [term, digest] = value.as_array()?.as_slice() else { return None };
            Some((term.as_u64()?, parse_hex(digest.as_str()?, 16)?))
        };
    /// Encodes the terms of a log's entries as `[first index, term]` pairs, one for each run of
    /// entries with the same term.
    LogTerms: (u64, u64) = "terms", "a list of [index, term] pairs",
        |list, run| list.value("", format_args!("[{},{}]", run.0, run.1), [run.0, run.1]),
        |value| {
            let [index, term] = value.as_array()?.as_slice() else { return None };
            Some((index.as_u64()?, term.as_u64()?))
        };
}

/// Encodes a list of node sets, omitting it if it is empty.
pub(crate) type Groups = NonDefault<GroupList>;

/// Encodes a list of links, omitting it if it is empty.
pub(crate) type Links = NonDefault<LinkList>;

/// Encodes named counters as a JSON object.
pub(crate) struct Counts;

impl Codec<BTreeMap<String, u64>> for Counts {
    const TYPE: &'static str = "counts";

    fn write(value: &BTreeMap<String, u64>, key: &str, line: &mut impl FieldSink) {
        line.object(key, |counts| {
            value.iter().for_each(|(name, number)| counts.number(name, *number));
        });
    }

    fn parse(key: &str, line: JsonFields<'_>) -> Result<BTreeMap<String, u64>, ParseError> {
        let fields = line.require(key)?.as_object();
        let fields = fields.ok_or_else(|| format!("field `{key}` should be an object"))?;
        let number = |name: &String| Ok((name.clone(), JsonFields(fields).number(name)?));
        fields.keys().map(number).collect()
    }
}

/// Declares codecs for message IDs. The codecs differ in whether they attribute the event to the
/// sender or the receiver.
macro_rules! message_id_codecs {
    ($($(#[$doc:meta])* $Codec:ident: $node:ident $(, $to:ident)?;)*) => {$(
        $(#[$doc])*
        pub(crate) struct $Codec;

        impl Codec<MessageId> for $Codec {
            const TYPE: &'static str = "message";
            const EXTRA_KEYS: &[[&'static str; 3]] = &[
                ["node", "node", "The node on which the event occurs: the receiver for `msg.recv`, and the \
                     sender for all other message events."],
                $([stringify!($to), "node", "The receiver of the message."],)?
            ];

            #[inline]
            fn write(value: &MessageId, key: &str, line: &mut impl FieldSink) {
                line.name("node", format_args!("n{}", value.$node), []);
                line.name(key, value, [value.from << 32 ^ value.to, value.number]);
                $(line.name("to", format_args!("n{}", value.$to), []);)?
            }

            fn parse(key: &str, line: JsonFields<'_>) -> Result<MessageId, ParseError> {
                Ok(line.parse_field(key, "a message ID like \"n1>n3#88\"", MessageId::parse)?)
            }

            fn add_subject(value: &MessageId, subject: &mut EventSubject) {
                (subject.node, subject.message) = (Some(value.$node), Some(*value));
            }
        }
    )*};
}

message_id_codecs! {
    /// Encodes a message ID and attributes the event to the sender.
    Sent: from;
    /// Encodes a message ID, attributes the event to the sender, and adds the receiver as `to`.
    SentTo: from, to;
    /// Encodes a message ID and attributes the event to the receiver.
    Received: to;
}

/// Encodes a message type, and makes it available to `type:` filters.
pub(crate) struct MessageType;

impl Codec<MessageKind> for MessageType {
    const TYPE: &'static str = "type";

    #[inline]
    fn write(value: &MessageKind, key: &str, line: &mut impl FieldSink) {
        Name::write(value, key, line);
    }

    fn parse(key: &str, line: JsonFields<'_>) -> Result<MessageKind, ParseError> {
        Name::parse(key, line)
    }

    fn add_subject(value: &MessageKind, subject: &mut EventSubject) {
        subject.message_kind = Some(*value);
    }
}

/// Encodes a message summary. The type, name, term and size are top-level keys, and the other
/// fields go into a nested object.
///
/// Fields that the system doesn't report are omitted from the JSON and hashed as 0 or `false`.
pub(crate) struct SummaryFields;

impl Codec<MessageSummary> for SummaryFields {
    const TYPE: &'static str = "summary";
    const EXTRA_KEYS: &[[&'static str; 3]] = &[
        ["type", "type", "The message type."],
        ["name", "text?", "The name that the system under test uses for the message type."],
        ["term", "number?", "The sender's term, or the proposed term in a pre-vote."],
        ["bytes", "number", "The encoded size of the message, in bytes."],
    ];

    #[inline(always)]
    fn write(value: &MessageSummary, key: &str, line: &mut impl FieldSink) {
        // Pack the type and the reject flag into one hash word, because this is the most frequent
        // event.
        let kind = (value.kind as u64) << 1 | u64::from(value.reject == Some(true));
        line.name("type", value.kind.name(), [kind]);
        NativeName::write(&value.name, "name", line);
        ReportedTerm::write(&value.term, "term", line);
        line.number("bytes", value.bytes.into());
        line.object(key, |d| {
            let mut number = |key, value: Option<u64>| match value {
                _ if d.is_hash() => d.nonzero(key, value.unwrap_or(0)),
                Some(value) => d.number(key, value),
                None => {}
            };
            number("entries", value.entries.map(u64::from));
            number("index", value.index);
            number("log_term", value.log_term);
            number("commit", value.commit);
            if let Some(reject) = value.reject {
                d.value("reject", reject, []);
            }
        });
    }

    fn parse(key: &str, line: JsonFields<'_>) -> Result<MessageSummary, ParseError> {
        let d = line.require(key)?;
        let d =
            JsonFields(d.as_object().ok_or_else(|| invalid_field_message(key, "an object", d))?);
        Ok(MessageSummary {
            kind: Name::parse("type", line)?,
            name: NativeName::parse("name", line)?,
            reject: Maybe::<Flag>::parse("reject", d)?,
            entries: Maybe::<Number>::parse("entries", d)?,
            bytes: line.number_u32("bytes")?,
            term: ReportedTerm::parse("term", line)?,
            index: ReportedNumber::parse("index", d)?,
            log_term: ReportedNumber::parse("log_term", d)?,
            commit: ReportedNumber::parse("commit", d)?,
        })
    }

    fn add_subject(value: &MessageSummary, subject: &mut EventSubject) {
        subject.message_kind = Some(value.kind);
        (subject.term, subject.index) = (value.term, value.index);
    }
}

/// Encodes a field whose value determines the event kind: a Raft event, a disk operation or an
/// operation's outcome.
///
/// The field's own [`KindTable`] supplies the kind name and any further keys.
pub(crate) struct Nested;

impl<T: KindTable> Codec<T> for Nested {
    const TYPE: &'static str = "";

    #[inline]
    fn write(value: &T, _key: &str, line: &mut impl FieldSink) {
        value.write(line);
    }

    fn parse(_key: &str, line: JsonFields<'_>) -> Result<T, ParseError> {
        T::parse(line.string("k")?, line)
    }

    fn add_subject(value: &T, subject: &mut EventSubject) {
        value.add_subject(subject);
    }

    fn add_schema(kind: &str, _: &'static str, _: &'static str, out: &mut Vec<FieldSchema>) {
        let kinds = T::kinds().into_iter().filter(|each| each.name == kind);
        out.extend(kinds.flat_map(|each| each.fields));
    }
}

/// The event kind for each disk operation, indexed by its [`EffectKind`] discriminant.
pub(crate) const DISK_KINDS: [(KindName, EffectKind); 7] = [
    (KindName::new("disk.append"), EffectKind::Append),
    (KindName::new("disk.write"), EffectKind::Write),
    (KindName::new("disk.truncate"), EffectKind::Truncate),
    (KindName::new("disk.sync"), EffectKind::Sync),
    (KindName::new("disk.rename"), EffectKind::Rename),
    (KindName::new("disk.remove"), EffectKind::Remove),
    (KindName::new("disk.sync-dir"), EffectKind::SyncDir),
];

impl KindTable for EffectKind {
    #[inline]
    fn name(&self) -> KindName {
        let (name, act) = DISK_KINDS[*self as usize];
        debug_assert_eq!(act, *self, "the table must be in `EffectKind` order");
        name
    }

    fn has_kind(kind: &str) -> bool {
        DISK_KINDS.iter().any(|(name, _)| name.text == kind)
    }

    fn parse(kind: &str, _line: JsonFields<'_>) -> Result<Self, ParseError> {
        let found = DISK_KINDS.iter().find(|(name, _)| name.text == kind);
        found.map(|(_, act)| *act).ok_or(ParseError::UnknownKind)
    }

    fn kinds() -> Vec<KindSchema> {
        const ABOUT: [&str; DISK_KINDS.len()] = [
            "An append to a file completes or fails.",
            "A write at an offset in a file completes or fails.",
            "A file truncation completes or fails.",
            "An fsync of a file completes or fails.",
            "A file rename completes or fails.",
            "A file removal completes or fails.",
            "An fsync of a directory completes or fails.",
        ];
        let kinds = DISK_KINDS.iter().zip(ABOUT);
        kinds.map(|((name, _), about)| KindSchema::new(name.text, about, [])).collect()
    }
}

impl KindTable for Box<Outcome> {
    #[inline]
    fn name(&self) -> KindName {
        match **self {
            Outcome::Ok { .. } => const { KindName::new("op.ok") },
            Outcome::Failed(_) => const { KindName::new("op.fail") },
            Outcome::Unknown(_) => const { KindName::new("op.info") },
        }
    }

    #[inline]
    fn write(&self, line: &mut impl FieldSink) {
        crate::json::write_outcome(line, self);
    }

    fn has_kind(kind: &str) -> bool {
        matches!(kind, "op.ok" | "op.fail" | "op.info")
    }

    fn parse(kind: &str, line: JsonFields<'_>) -> Result<Self, ParseError> {
        Ok(Box::new(crate::json::parse_outcome(kind.trim_start_matches("op."), line)?))
    }

    fn kinds() -> Vec<KindSchema> {
        let answer = [
            field("out", "answer?", "The return value, if the operation has one."),
            field(
                "serve",
                "serve",
                "How the operation was served, such as through the Raft log or under a \
                     leader lease.",
            ),
            field("index", "number?", "The log index at which the operation took effect."),
        ];
        let why = || [field("err", "text", "The reason the operation did not succeed.")];
        vec![
            KindSchema::new("op.ok", "A client operation succeeds.", answer),
            KindSchema::new(
                "op.fail",
                "A client operation fails and is guaranteed to have no effect.",
                why(),
            ),
            KindSchema::new(
                "op.info",
                "A client operation ends with an unknown outcome: it may have taken effect, or \
                 may do so later.",
                why(),
            ),
        ]
    }
}

/// Encodes an operation ID, such as `c2.5`.
pub(crate) struct OpRef;

impl Codec<OpId> for OpRef {
    const TYPE: &'static str = "op";

    #[inline]
    fn write(value: &OpId, _key: &str, line: &mut impl FieldSink) {
        crate::json::write_op_id(line, *value);
    }

    fn parse(_key: &str, line: JsonFields<'_>) -> Result<OpId, ParseError> {
        Ok(ops::parse_op_id_field(line)?)
    }

    fn add_subject(value: &OpId, subject: &mut EventSubject) {
        subject.op = Some(*value);
    }
}

/// Encodes an operation ID, and also writes the ID of its client under the `client` key.
pub(crate) struct ClientOp;

impl Codec<OpId> for ClientOp {
    const TYPE: &'static str = "op";
    const EXTRA_KEYS: &[[&'static str; 3]] =
        &[["client", "client", "The client that invoked the operation."]];

    #[inline]
    fn write(value: &OpId, key: &str, line: &mut impl FieldSink) {
        OpRef::write(value, key, line);
        line.name("client", format_args!("c{}", value.client), []);
    }

    fn parse(key: &str, line: JsonFields<'_>) -> Result<OpId, ParseError> {
        OpRef::parse(key, line)
    }

    fn add_subject(value: &OpId, subject: &mut EventSubject) {
        OpRef::add_subject(value, subject);
    }
}

/// Encodes a request ID, and also writes the ID of the request's operation under the `op` key.
pub(crate) struct Request;

impl Codec<RequestId> for Request {
    const TYPE: &'static str = "number";
    const EXTRA_KEYS: &[[&'static str; 3]] =
        &[["op", "op", "The operation that the request belongs to."]];

    #[inline]
    fn write(value: &RequestId, key: &str, line: &mut impl FieldSink) {
        line.number(key, *value);
        line.name("op", OpId::from_request_id(*value), []);
    }

    fn parse(key: &str, line: JsonFields<'_>) -> Result<RequestId, ParseError> {
        Ok(line.number(key)?)
    }

    fn add_subject(value: &RequestId, subject: &mut EventSubject) {
        subject.op = Some(OpId::from_request_id(*value));
    }
}

/// Encodes a client operation and its arguments.
pub(crate) struct OpFields;

impl Codec<Box<Op>> for OpFields {
    const TYPE: &'static str = "text";
    const EXTRA_KEYS: &[[&'static str; 3]] = &[
        ["key", "bytes", "The key that the operation accesses."],
        [
            "expect",
            "answer?",
            "The value that a compare-and-swap expects, or null if it expects the key to be \
             absent.",
        ],
        ["in", "bytes?", "The value to write."],
    ];

    #[inline]
    fn write(value: &Box<Op>, _key: &str, line: &mut impl FieldSink) {
        crate::json::write_op(line, value);
    }

    fn parse(_key: &str, line: JsonFields<'_>) -> Result<Box<Op>, ParseError> {
        ops::parse_op(line)?.map(Box::new).ok_or(ParseError::UnknownKind)
    }
}

/// Encodes a membership change or a leadership transfer.
pub(crate) struct AdminFields;

impl Codec<Box<AdminRequest>> for AdminFields {
    const TYPE: &'static str = "text";
    const EXTRA_KEYS: &[[&'static str; 3]] = &[
        ["to", "node?", "The target of a leadership transfer."],
        ["changes", "changes?", "The membership changes, as [action, node] pairs."],
        [
            "transition",
            "text?",
            "`joint` if the membership change must use joint consensus, or `auto` otherwise.",
        ],
    ];

    fn write(value: &Box<AdminRequest>, key: &str, line: &mut impl FieldSink) {
        match &**value {
            AdminRequest::Transfer { to } => {
                line.text(key, "transfer");
                line.node("to", *to);
            }
            AdminRequest::Reconfigure { changes, transition } => {
                line.text(key, "reconfigure");
                line.list("changes", changes.iter(), |list, change| {
                    let pair =
                        format_args!("[\"{}\",\"n{}\"]", action_name(*change), change.node());
                    list.value("", pair, [action_index(*change) as u64, change.node()]);
                });
                let is_joint = *transition == ConfTransition::Joint;
                line.text("transition", if is_joint { "joint" } else { "auto" });
            }
        }
    }

    fn parse(key: &str, line: JsonFields<'_>) -> Result<Box<AdminRequest>, ParseError> {
        let admin = match line.string(key)? {
            "transfer" => AdminRequest::Transfer { to: line.node("to")? },
            "reconfigure" => {
                let changes = line.parse_list_field(
                    "changes",
                    "a list of [action, node] pairs",
                    parse_conf_change,
                )?;
                let transition =
                    line.parse_field("transition", "`auto` or `joint`", |text| match text {
                        "auto" => Some(ConfTransition::Auto),
                        "joint" => Some(ConfTransition::Joint),
                        _ => None,
                    })?;
                AdminRequest::Reconfigure { changes, transition }
            }
            _ => return Err(ParseError::UnknownKind),
        };
        Ok(Box::new(admin))
    }
}

/// A kind of membership change: its name in traces, and a function that creates it for a given
/// node.
type Action = (&'static str, fn(u64) -> ConfChange);

const ACTIONS: [Action; 3] = [
    ("add-voter", ConfChange::AddVoter),
    ("add-learner", ConfChange::AddLearner),
    ("remove", ConfChange::Remove),
];

/// Returns the name of a membership change in traces, such as `add-voter`.
pub(crate) fn action_name(change: ConfChange) -> &'static str {
    ACTIONS[action_index(change)].0
}

fn action_index(change: ConfChange) -> usize {
    let found = ACTIONS.iter().position(|(_, of)| of(change.node()) == change);
    found.expect("every membership change is listed in `ACTIONS`")
}

fn parse_conf_change(value: &Value) -> Option<ConfChange> {
    let [action_name, node] = value.as_array()?.as_slice() else { return None };
    let (_, of) = ACTIONS.iter().find(|(name, _)| action_name == name)?;
    Some(of(parse_prefixed_number(node.as_str()?, 'n')?))
}

/// Encodes a violation and its evidence.
pub(crate) struct ViolationFields;

impl Codec<Box<Violation>> for ViolationFields {
    const TYPE: &'static str = "text";
    const EXTRA_KEYS: &[[&'static str; 3]] = &[
        ["sig", "text", "The signature of the violation, in the form `check/kind`."],
        ["msg", "text", "A one-sentence description of the violation."],
        ["at", "number", "The virtual time at which the violation became certain, in nanoseconds."],
        ["ops", "ops", "The operations involved."],
        ["nodes", "nodes", "The nodes involved."],
        ["indexes", "numbers", "The log indexes involved."],
        [
            "core",
            "numbers",
            "The `seq` numbers of the contradictory events that prove the violation.",
        ],
    ];

    fn write(value: &Box<Violation>, key: &str, line: &mut impl FieldSink) {
        line.text(key, &value.check);
        line.text("sig", &value.signature());
        // The message may quote the system's error text.
        ErrorText::write(&value.message, "msg", line);
        line.number("at", value.at);
        line.list("ops", value.ops.iter(), |list, id| list.name("", id, [id.client, id.number]));
        line.list("nodes", value.nodes.iter(), |list, id| list.node("", *id));
        line.list("indexes", value.indexes.iter(), |list, index| list.number("", *index));
        line.list("core", value.core.iter(), |list, seq| list.number("", *seq));
    }

    fn parse(key: &str, line: JsonFields<'_>) -> Result<Box<Violation>, ParseError> {
        let check = line.string(key)?;
        let kind = line.parse_field("sig", "a signature of the form `check/kind`", |sig| {
            Some(sig.strip_prefix(check)?.strip_prefix('/')?.to_owned())
        })?;
        Ok(Box::new(Violation {
            check: check.to_owned().into(),
            kind,
            message: line.string("msg")?.into(),
            at: line.number("at")?,
            ops: line.parse_list_field("ops", "a list of operations", |value| {
                parse_op_id(value.as_str()?)
            })?,
            nodes: line.parse_list_field("nodes", "a list of nodes", |id| {
                parse_prefixed_number(id.as_str()?, 'n')
            })?,
            indexes: line.parse_list_field("indexes", "a list of numbers", Value::as_u64)?,
            core: line.parse_list_field("core", "a list of numbers", Value::as_u64)?,
        }))
    }
}
