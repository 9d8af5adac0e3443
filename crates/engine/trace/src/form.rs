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

use std::collections::BTreeMap;
use std::marker::PhantomData;

use serde_json::{Value, json};
use squall_history::json::{Fields, Sink, hash_digits, nodes, wrong};
use squall_history::line::{parse_op_id, parse_tagged};
use squall_history::{OpId, Outcome, Violation, Word, line as ops};
use squall_system::{
    Admin, ConfChange, EffectKind, MessageKind, Named, NodeId, NodeSet, Op, RequestId, Summary,
    Transition,
};

use crate::event::{About, FaultId, MessageId};
use crate::fault::Setting;
use crate::line::{KindName, KindSchema, KindTable};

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
        $($(#[doc = $part:literal])* $field:ident: $Value:ty = $Form:ident $(($key:literal))?,)*
    }) => {
        $(#[$about])*
        pub struct $Type { $($(#[doc = $part])* pub $field: $Value,)* }

        impl $crate::form::Form<Box<$Type>> for $crate::form::Flatten {
            const TYPE: &'static str = "";

            fn write(value: &Box<$Type>, _: &str, line: &mut impl squall_history::json::Sink) {
                $(<$Form as $crate::form::Form<$Value>>::write(
                    &value.$field, $crate::form::key!($field $($key)?), line,
                );)*
            }

            fn parse(
                _: &str,
                line: squall_history::json::Fields<'_>,
            ) -> Result<Box<$Type>, $crate::form::ParseError> {
                $(let $field = <$Form as $crate::form::Form<$Value>>::parse(
                    $crate::form::key!($field $($key)?), line,
                )?;)*
                Ok(Box::new($Type { $($field),* }))
            }

            fn add_about(value: &Box<$Type>, about: &mut $crate::event::About) {
                $(<$Form as $crate::form::Form<$Value>>::add_about(&value.$field, about);)*
            }

            fn add_schema(
                kind: &str,
                _: &'static str,
                _: &'static str,
                out: &mut Vec<$crate::form::FieldSchema>,
            ) {
                $(<$Form as $crate::form::Form<$Value>>::add_schema(
                    kind, $crate::form::key!($field $($key)?), concat!($($part),*), out,
                );)*
            }
        }

        #[cfg(test)]
        impl $crate::line::arbitrary::Any for Box<$Type> {
            fn any() -> proptest::strategy::BoxedStrategy<Self> {
                use proptest::strategy::Strategy;
                $(let $field = <$Value as $crate::line::arbitrary::Any>::any();)*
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
macro_rules! lists {
    ($($(#[$doc:meta])* $Form:ident: $Item:ty = $of:literal, $what:literal,
        |$list:ident, $item:ident| $write:expr, |$value:ident| $parse:expr;)*) => {$(
        $(#[$doc])*
        pub(crate) struct $Form;

        impl Form<Vec<$Item>> for $Form {
            const TYPE: &'static str = $of;

            fn write(value: &Vec<$Item>, key: &str, line: &mut impl Sink) {
                line.list(key, value.iter(), |$list, $item| $write);
            }

            fn parse(key: &str, line: Fields<'_>) -> Result<Vec<$Item>, ParseError> {
                Ok(line.each(key, $what, |$value| $parse)?)
            }
        }
    )*};
}

lists! {
    /// Encodes a list of node sets.
    GroupList: NodeSet = "groups", "a list of lists of nodes",
        |list, group| list.nodes("", *group), |value| nodes(value);
    /// Encodes a list of directed links, such as `n1>n3`.
    LinkList: (NodeId, NodeId) = "links", "a list of links like \"n1>n3\"",
        |list, link| list.name("", format_args!("n{}>n{}", link.0, link.1), [link.0, link.1]),
        |value| {
            let (from, to) = value.as_str()?.split_once('>')?;
            Some((parse_tagged(from, 'n')?, parse_tagged(to, 'n')?))
        };
    /// Encodes fault parameters as `[name, value]` pairs.
    SettingList: (Word, Setting) = "settings", "pairs of a name and a number or a word",
        |list, setting| list.list("", [true, false].into_iter(), |pair, is_name| {
            match &setting.1 {
                _ if is_name => pair.text("", &setting.0),
                Setting::Number(number) => pair.value("", number, [number.cast_unsigned()]),
                Setting::Word(word) => pair.text("", word),
            }
        }),
        |value| {
            let [name, value] = value.as_array()?.as_slice() else { return None };
            let setting = match value.as_str() {
                Some(word) => Setting::Word(word.to_owned().into()),
                None => Setting::Number(value.as_i64()?),
            };
            Some((name.as_str()?.to_owned().into(), setting))
        };
    /// Encodes log entries as `[term, digest]` pairs.
    LogEntries: (u64, u64) = "entries", "pairs of term and digest",
        |list, entry| {
            let (term, digest) = *entry;
            list.value("", format_args!("[{term},\"{digest:016x}\"]"), [term, digest]);
        },
        |value| {
            let [term, digest] = value.as_array()?.as_slice() else { return None };
            Some((term.as_u64()?, hash_digits(digest.as_str()?, 16)?))
        };
    /// Encodes the terms in a log as `[first index, term]` pairs.
    LogTerms: (u64, u64) = "terms", "pairs of index and term",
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

/// Encodes fault parameters, omitting them if there are none.
pub(crate) type Settings = NonDefault<SettingList>;

/// Encodes named counters as a JSON object.
pub(crate) struct Counts;

impl Form<BTreeMap<String, u64>> for Counts {
    const TYPE: &'static str = "counts";

    fn write(value: &BTreeMap<String, u64>, key: &str, line: &mut impl Sink) {
        line.object(key, |counts| {
            value.iter().for_each(|(name, number)| counts.number(name, *number));
        });
    }

    fn parse(key: &str, line: Fields<'_>) -> Result<BTreeMap<String, u64>, ParseError> {
        let fields = line.need(key)?.as_object();
        let fields = fields.ok_or_else(|| format!("field `{key}` should be an object"))?;
        let number = |name: &String| Ok((name.clone(), Fields(fields).number(name)?));
        fields.keys().map(number).collect()
    }
}

/// Declares codecs for a message ID. They differ in whether the event's `node` is the sender or the
/// receiver.
macro_rules! ends {
    ($($(#[$doc:meta])* $Form:ident: $node:ident $(, $to:ident)?;)*) => {$(
        $(#[$doc])*
        pub(crate) struct $Form;

        impl Form<MessageId> for $Form {
            const TYPE: &'static str = "message";
            const OTHER_KEYS: &[[&'static str; 3]] = &[
                ["node", "node", "The end of the link at which it happens."],
                $([stringify!($to), "node", "The receiver."],)?
            ];

            #[inline]
            fn write(value: &MessageId, key: &str, line: &mut impl Sink) {
                line.name("node", format_args!("n{}", value.$node), []);
                line.name(key, value, [value.from << 32 ^ value.to, value.number]);
                $(line.name("to", format_args!("n{}", value.$to), []);)?
            }

            fn parse(key: &str, line: Fields<'_>) -> Result<MessageId, ParseError> {
                Ok(line.parsed(key, "a message like \"n1>n3#88\"", MessageId::parse)?)
            }

            fn add_about(value: &MessageId, about: &mut About) {
                (about.node, about.message) = (Some(value.$node), Some(*value));
            }
        }
    )*};
}

ends! {
    /// Encodes a message ID and attributes the event to the sender.
    Sent: from;
    /// Encodes a message ID, attributes the event to the sender, and adds the receiver as `to`.
    SentTo: from, to;
    /// Encodes a message ID and attributes the event to the receiver.
    Received: to;
}

/// Encodes the message type that `type:` filters match against.
pub(crate) struct MessageType;

impl Form<MessageKind> for MessageType {
    const TYPE: &'static str = "type";

    #[inline]
    fn write(value: &MessageKind, key: &str, line: &mut impl Sink) {
        Name::write(value, key, line);
    }

    fn parse(key: &str, line: Fields<'_>) -> Result<MessageKind, ParseError> {
        Name::parse(key, line)
    }

    fn add_about(value: &MessageKind, about: &mut About) {
        about.message_kind = Some(*value);
    }
}

/// Encodes a message summary. The type, term and size are top-level keys; the other fields go into
/// a nested object, and are omitted if they are zero.
pub(crate) struct MessageSummary;

impl Form<Summary> for MessageSummary {
    const TYPE: &'static str = "summary";
    const OTHER_KEYS: &[[&'static str; 3]] = &[
        ["type", "type", "What it is."],
        ["term", "number", "The sender's term, or the term asked for."],
        ["bytes", "number", "Its size on the wire."],
    ];

    #[inline(always)]
    fn write(value: &Summary, key: &str, line: &mut impl Sink) {
        // Pack the type and the reject flag into one hash word, because this is the most frequent
        // event.
        let kind = (value.kind as u64) << 1 | u64::from(value.reject);
        line.name("type", value.kind.name(), [kind]);
        line.number("term", value.term);
        line.number("bytes", value.bytes.into());
        line.object(key, |d| {
            d.nonzero("entries", value.entries.into());
            d.nonzero("index", value.index);
            d.nonzero("log_term", value.log_term);
            d.nonzero("commit", value.commit);
            if value.reject {
                d.value("reject", true, []);
            }
        });
    }

    fn parse(key: &str, line: Fields<'_>) -> Result<Summary, ParseError> {
        let d = line.need(key)?;
        let d = Fields(d.as_object().ok_or_else(|| wrong(key, "an object", d))?);
        Ok(Summary {
            kind: Name::parse("type", line)?,
            reject: d.get("reject").is_some() && d.flag("reject")?,
            entries: if d.get("entries").is_some() { d.small("entries")? } else { 0 },
            bytes: line.small("bytes")?,
            term: line.number("term")?,
            index: d.number_or_zero("index")?,
            log_term: d.number_or_zero("log_term")?,
            commit: d.number_or_zero("commit")?,
        })
    }

    fn add_about(value: &Summary, about: &mut About) {
        about.message_kind = Some(value.kind);
        (about.term, about.index) = (Some(value.term), Some(value.index));
    }
}

/// Encodes a field whose value determines the event kind: a Raft event, a disk operation or an
/// operation's outcome.
///
/// The field's own [`KindTable`] supplies the kind name and any further keys.
pub(crate) struct Nested;

impl<T: KindTable> Form<T> for Nested {
    const TYPE: &'static str = "";

    #[inline]
    fn write(value: &T, _key: &str, line: &mut impl Sink) {
        value.write(line);
    }

    fn parse(_key: &str, line: Fields<'_>) -> Result<T, ParseError> {
        T::parse(line.text("k")?, line)
    }

    fn add_about(value: &T, about: &mut About) {
        value.add_about(about);
    }

    fn add_schema(kind: &str, _: &'static str, _: &'static str, out: &mut Vec<FieldSchema>) {
        let kinds = T::kinds().into_iter().filter(|each| each.name == kind);
        out.extend(kinds.flat_map(|each| each.fields));
    }
}

/// The event kind for each disk operation, indexed by its [`EffectKind`] discriminant.
pub(crate) const DISK: [(KindName, EffectKind); 7] = [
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
        let (name, act) = DISK[*self as usize];
        debug_assert_eq!(act, *self, "the order is that of the effects");
        name
    }

    fn knows(kind: &str) -> bool {
        DISK.iter().any(|(name, _)| name.text == kind)
    }

    fn parse(kind: &str, _line: Fields<'_>) -> Result<Self, ParseError> {
        let found = DISK.iter().find(|(name, _)| name.text == kind);
        found.map(|(_, act)| *act).ok_or(ParseError::UnknownKind)
    }

    fn kinds() -> Vec<KindSchema> {
        const ABOUT: [&str; DISK.len()] = [
            "A disk has written at the end of a file, or failed to.",
            "A disk has written in a file, or failed to.",
            "A disk has cut a file, or failed to.",
            "A disk has made the content of a file durable, or failed to.",
            "A disk has renamed a file, or failed to.",
            "A disk has removed a file, or failed to.",
            "A disk has made the names in a directory durable, or failed to.",
        ];
        let kinds = DISK.iter().zip(ABOUT);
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
    fn write(&self, line: &mut impl Sink) {
        ops::write_outcome(line, self);
    }

    fn knows(kind: &str) -> bool {
        matches!(kind, "op.ok" | "op.fail" | "op.info")
    }

    fn parse(kind: &str, line: Fields<'_>) -> Result<Self, ParseError> {
        Ok(Box::new(ops::parse_outcome(kind.trim_start_matches("op."), line)?))
    }

    fn kinds() -> Vec<KindSchema> {
        let answer = [
            field("out", "answer?", "The answer, if there is one."),
            field("serve", "serve", "How it was served."),
            field("index", "number?", "The index of the log at which it took effect."),
        ];
        let why = || [field("err", "text", "Why.")];
        vec![
            KindSchema::new("op.ok", "An operation of a client has happened.", answer),
            KindSchema::new("op.fail", "An operation has not happened and never will.", why()),
            KindSchema::new("op.info", "An operation may have happened, or may yet happen.", why()),
        ]
    }
}

/// Encodes an operation ID, such as `c2.5`.
pub(crate) struct OpName;

impl Form<OpId> for OpName {
    const TYPE: &'static str = "op";

    #[inline]
    fn write(value: &OpId, _key: &str, line: &mut impl Sink) {
        ops::write_id(line, *value);
    }

    fn parse(_key: &str, line: Fields<'_>) -> Result<OpId, ParseError> {
        Ok(ops::parse_id(line)?)
    }

    fn add_about(value: &OpId, about: &mut About) {
        about.op = Some(*value);
    }
}

/// Encodes an operation ID, and its client under a separate key.
pub(crate) struct ClientOp;

impl Form<OpId> for ClientOp {
    const TYPE: &'static str = "op";
    const OTHER_KEYS: &[[&'static str; 3]] = &[["client", "client", "The client."]];

    #[inline]
    fn write(value: &OpId, key: &str, line: &mut impl Sink) {
        OpName::write(value, key, line);
        line.name("client", format_args!("c{}", value.client), []);
    }

    fn parse(key: &str, line: Fields<'_>) -> Result<OpId, ParseError> {
        OpName::parse(key, line)
    }

    fn add_about(value: &OpId, about: &mut About) {
        OpName::add_about(value, about);
    }
}

/// Encodes a request ID, and the operation that it belongs to under a separate key.
pub(crate) struct Request;

impl Form<RequestId> for Request {
    const TYPE: &'static str = "number";
    const OTHER_KEYS: &[[&'static str; 3]] =
        &[["op", "op", "The operation that the request is for."]];

    #[inline]
    fn write(value: &RequestId, key: &str, line: &mut impl Sink) {
        line.number(key, *value);
        line.name("op", OpId::of(*value), []);
    }

    fn parse(key: &str, line: Fields<'_>) -> Result<RequestId, ParseError> {
        Ok(line.number(key)?)
    }

    fn add_about(value: &RequestId, about: &mut About) {
        about.op = Some(OpId::of(*value));
    }
}

/// Encodes a client operation and its arguments.
pub(crate) struct StoreOp;

impl Form<Box<Op>> for StoreOp {
    const TYPE: &'static str = "text";
    const OTHER_KEYS: &[[&'static str; 3]] = &[
        ["key", "bytes", "The key."],
        ["expect", "answer?", "What the key must hold; null if it must be absent."],
        ["in", "bytes?", "The value that is written."],
    ];

    #[inline]
    fn write(value: &Box<Op>, _key: &str, line: &mut impl Sink) {
        ops::write_op(line, value);
    }

    fn parse(_key: &str, line: Fields<'_>) -> Result<Box<Op>, ParseError> {
        ops::parse_op(line)?.map(Box::new).ok_or(ParseError::UnknownKind)
    }
}

/// Encodes a membership change or a leadership transfer.
pub(crate) struct AdminChange;

impl Form<Box<Admin>> for AdminChange {
    const TYPE: &'static str = "text";
    const OTHER_KEYS: &[[&'static str; 3]] = &[
        ["to", "node?", "The next leader."],
        ["changes", "changes?", "Pairs of a verb and a node."],
        ["transition", "text?", "`joint` for joint consensus, else `auto`."],
    ];

    fn write(value: &Box<Admin>, key: &str, line: &mut impl Sink) {
        match &**value {
            Admin::Transfer { to } => {
                line.text(key, "transfer");
                line.node("to", *to);
            }
            Admin::Reconfigure { changes, transition } => {
                line.text(key, "reconfigure");
                line.list("changes", changes.iter(), |list, change| {
                    let pair = format_args!("[\"{}\",\"n{}\"]", verb(*change), change.node());
                    list.value("", pair, [place(*change) as u64, change.node()]);
                });
                let is_joint = *transition == Transition::Joint;
                line.text("transition", if is_joint { "joint" } else { "auto" });
            }
        }
    }

    fn parse(key: &str, line: Fields<'_>) -> Result<Box<Admin>, ParseError> {
        let admin = match line.text(key)? {
            "transfer" => Admin::Transfer { to: line.node("to")? },
            "reconfigure" => {
                let changes = line.each("changes", "pairs of a verb and a node", change)?;
                let transition = line.parsed("transition", "auto or joint", |text| match text {
                    "auto" => Some(Transition::Auto),
                    "joint" => Some(Transition::Joint),
                    _ => None,
                })?;
                Admin::Reconfigure { changes, transition }
            }
            _ => return Err(ParseError::UnknownKind),
        };
        Ok(Box::new(admin))
    }
}

/// The name of a membership change in traces, and its constructor.
type Verb = (&'static str, fn(u64) -> ConfChange);

const VERBS: [Verb; 3] = [
    ("add-voter", ConfChange::AddVoter),
    ("add-learner", ConfChange::AddLearner),
    ("remove", ConfChange::Remove),
];

/// Returns the name of a membership change in traces, such as `add-voter`.
pub(crate) fn verb(change: ConfChange) -> &'static str {
    VERBS[place(change)].0
}

fn place(change: ConfChange) -> usize {
    let found = VERBS.iter().position(|(_, of)| of(change.node()) == change);
    found.expect("every change has a verb")
}

fn change(value: &Value) -> Option<ConfChange> {
    let [verb, node] = value.as_array()?.as_slice() else { return None };
    let (_, of) = VERBS.iter().find(|(name, _)| verb == name)?;
    Some(of(parse_tagged(node.as_str()?, 'n')?))
}

/// Encodes a violation and its evidence.
pub(crate) struct BrokenPromise;

impl Form<Box<Violation>> for BrokenPromise {
    const TYPE: &'static str = "text";
    const OTHER_KEYS: &[[&'static str; 3]] = &[
        ["sig", "text", "The check, a slash, and the kind of violation."],
        ["msg", "text", "What happened, in one sentence."],
        ["at", "number", "When the proof was complete, in virtual nanoseconds."],
        ["ops", "ops", "The operations concerned."],
        ["nodes", "nodes", "The nodes concerned."],
        ["indexes", "numbers", "The indexes of the log concerned."],
        ["core", "numbers", "The `seq` of the events that contradict each other."],
    ];

    fn write(value: &Box<Violation>, key: &str, line: &mut impl Sink) {
        line.text(key, &value.check);
        line.text("sig", &value.signature());
        line.text("msg", &value.message);
        line.number("at", value.at);
        line.list("ops", value.ops.iter(), |list, id| list.name("", id, [id.client, id.number]));
        line.list("nodes", value.nodes.iter(), |list, id| list.node("", *id));
        line.list("indexes", value.indexes.iter(), |list, index| list.number("", *index));
        line.list("core", value.core.iter(), |list, seq| list.number("", *seq));
    }

    fn parse(key: &str, line: Fields<'_>) -> Result<Box<Violation>, ParseError> {
        let check = line.text(key)?;
        let kind = line.parsed("sig", "the check, a slash and a kind", |sig| {
            Some(sig.strip_prefix(check)?.strip_prefix('/')?.to_owned())
        })?;
        Ok(Box::new(Violation {
            check: check.to_owned().into(),
            kind,
            message: line.text("msg")?.into(),
            at: line.number("at")?,
            ops: line.each("ops", "a list of operations", |value| parse_op_id(value.as_str()?))?,
            nodes: line.each("nodes", "a list of nodes", |id| parse_tagged(id.as_str()?, 'n'))?,
            indexes: line.each("indexes", "a list of numbers", Value::as_u64)?,
            core: line.each("core", "a list of numbers", Value::as_u64)?,
        }))
    }
}
