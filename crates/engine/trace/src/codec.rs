//! The codecs that the declarations of events name for their fields.
//!
//! A codec converts a field to its *wire type*, from which the JSON encoding, the schema and the
//! hash are derived. Wrappers such as [`Maybe`] make a field optional or keep it out of the hash.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{Hash, Hasher};
use std::marker::PhantomData;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use squall_history::{CowStr, OpId, Outcome};
use squall_system::{
    AdminRequest, ConfChange, ConfTransition, EffectKind, MessageKind, MessageName, MessageSummary,
    Named, NodeId, NodeSet, Op, OpKind, Output, RaftEventKind, RaftEventKinds, RaftVariation,
    ReadPath, RequestId, hash_name,
};

use crate::json::{
    ClientText, Data, DigestText, FLAT, FaultText, Line, LineSchema, LinkText, MessageText,
    NodeList, NodeText, OpText, SourceText, Word, present, read,
};
use crate::signature::Signature;
use crate::subject::{EventSubject, FaultId, MessageId, WORKLOAD};
use crate::violation::{Status, Violation};

/// Stores a field of type `T` in a line under a key.
pub(crate) trait Codec<T> {
    fn write(value: &T, key: &str, line: &mut Line);

    fn parse(key: &str, line: &Value) -> Result<T, String>;

    fn hash(value: &T, hash: &mut impl Hasher);

    /// Adds the node, message or other entity that the field names to the subject of its event.
    fn add_subject(_value: &T, _subject: &mut EventSubject) {}

    fn add_schema(key: &str, about: &str, schema: &mut LineSchema<'_>);
}

/// An enum whose variant determines the kind of a line.
pub(crate) trait KindTable: Sized {
    fn name(&self) -> KindName;

    /// Returns the name and description of every kind.
    fn kinds() -> Vec<(&'static str, &'static str)>;

    fn has_kind(kind: &str) -> bool;

    /// Parses the fields of a line. `kind` must be one of this enum's kinds.
    fn parse(kind: &str, line: &Value) -> Result<Self, String>;

    fn write(&self, _line: &mut Line) {}

    fn hash(&self, _hash: &mut impl Hasher) {}

    fn add_subject(&self, _subject: &mut EventSubject) {}

    /// Adds the fields of the kind that `schema` describes, if it is one of this enum's kinds.
    fn add_schema(_schema: &mut LineSchema<'_>) {}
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
        KindName { text, hash: hash_name(text) }
    }
}

/// Declares codecs. Each gives the field's type, its wire type and the conversions between them,
/// optionally followed by the key `FLAT`, by the field's role in the subject, and by the value to
/// hash if the wire type has more than that.
macro_rules! codecs {
    ($($(impl<$T:ident: $Bound:path>)? for $Codec:ident: $Type:ty => $Wire:ty $(, at $key:ident)? {
        |$value:ident| $encode:expr, |$wire:pat_param| $decode:expr
        $(, subject: |$subject:ident| $add:expr)? $(, hash: $hashed:expr)?
    })*) => {$(
        impl$(<$T: $Bound>)? $crate::codec::Codec<$Type> for $Codec {
            fn write($value: &$Type, key: &str, line: &mut $crate::json::Line) {
                line.field([$($key,)? key][0], &$encode);
            }

            fn parse(key: &str, line: &serde_json::Value) -> Result<$Type, String> {
                let $wire = $crate::json::read::<$Wire>([$($key,)? key][0], line)?;
                Ok($decode)
            }

            #[inline(always)]
            fn hash($value: &$Type, hash: &mut impl std::hash::Hasher) {
                std::hash::Hash::hash(&$crate::codec::first!($($hashed,)? $encode), hash);
            }

            $(fn add_subject($value: &$Type, $subject: &mut EventSubject) {
                $add;
            })?

            fn add_schema(key: &str, about: &str, schema: &mut $crate::json::LineSchema<'_>) {
                schema.field::<$Wire>([$($key,)? key][0], about);
            }
        }
    )*};
}

macro_rules! first {
    ($first:expr $(, $rest:expr)?) => {
        $first
    };
}

/// Declares the marker types of codecs.
macro_rules! markers {
    ($($Codec:ident)*) => { $(pub(crate) struct $Codec;)* };
}

markers!(Number Flag Term Index Hex Text Name NameText Node Peer Nodes FaultRef OpRef ClientOp Request);
markers!(OpList KindList Texts Variations GroupList LinkList LogEntries Counts Flatten Nested);
markers!(Source Sent SentTo Received MessageType SummaryFields OpFields AdminFields ViolationFields Facts);
markers!(AccountFields);

/// A string type that a field may have.
pub(crate) trait StringType: AsRef<str> + From<String> {}

impl<T: AsRef<str> + From<String>> StringType for T {}

/// Converts each item of a list.
fn map<T, U>(items: impl IntoIterator<Item = T>, convert: impl FnMut(T) -> U) -> Vec<U> {
    items.into_iter().map(convert).collect()
}

codecs! {
    for Number: u64 => u64 { |value| *value, |wire| wire }
    for Number: u32 => u32 { |value| *value, |wire| wire }
    for Flag: bool => bool { |value| *value, |wire| wire }
    for Term: u64 => u64 { |term| *term, |wire| wire, subject: |about| about.term = Some(*term) }
    for Index: u64 => u64 { |index| *index, |wire| wire, subject: |about| about.index = Some(*index) }
    for Hex: u64 => DigestText { |digest| DigestText(*digest), |wire| wire.0 }
    impl<T: StringType> for Text: T => String { |text| text.as_ref(), |wire| wire.into() }
    impl<T: Named> for Name: T => Word<T> { |value| Word(*value), |wire| wire.0 }
    for NameText: MessageName => String {
        |name| name.as_str(), |wire| MessageName::new(&wire).ok_or("a message name is empty")?
    }
    for Node: NodeId => NodeText {
        |id| NodeText(*id), |wire| wire.0, subject: |about| about.node = Some(*id)
    }
    for Source: NodeId => SourceText {
        |id| SourceText(*id), |wire| wire.0,
        subject: |about| about.node = Some(*id).filter(|id| *id != WORKLOAD)
    }
    for Peer: NodeId => NodeText { |id| NodeText(*id), |wire| wire.0 }
    for Nodes: NodeSet => NodeList { |nodes| NodeList(*nodes), |wire| wire.0 }
    for FaultRef: FaultId => FaultText {
        |id| FaultText(*id), |wire| wire.0, subject: |about| about.fault = Some(*id)
    }
    for OpRef: OpId => OpText { |id| OpText(*id), |wire| wire.0, subject: |about| about.op = Some(*id) }
    for ClientOp: OpId => ClientOpWire, at FLAT {
        |id| ClientOpWire { op: OpText(*id), client: ClientText(id.client) }, |wire| wire.op.0,
        subject: |about| about.op = Some(*id), hash: id
    }
    for Request: RequestId => RequestWire, at FLAT {
        |id| RequestWire { req: *id, op: OpText(OpId::from_request_id(*id)) }, |wire| wire.req,
        subject: |about| about.op = Some(OpId::from_request_id(*id)), hash: id
    }
    for KindList: RaftEventKinds => Vec<Word<RaftEventKind>> {
        |kinds| map(kinds.iter(), Word), |wire| wire.iter().map(|kind| kind.0).collect()
    }
    for OpList: Vec<OpId> => Vec<OpText> {
        |ids| map(ids, |id| OpText(*id)), |wire| map(wire, |id| id.0)
    }
    for Texts: Vec<String> => Vec<String> { |texts| texts, |wire| wire }
    for Variations: Vec<RaftVariation> => Vec<Word<RaftVariation>> {
        |list| map(list, |one| Word(*one)), |wire| map(wire, |one| one.0),
        hash: list.iter().map(|one| one.name()).collect::<BTreeSet<_>>()
    }
    for GroupList: Vec<NodeSet> => Vec<NodeList> {
        |groups| map(groups, |group| NodeList(*group)), |wire| map(wire, |group| group.0)
    }
    for LinkList: Vec<(NodeId, NodeId)> => Vec<LinkText> {
        |links| map(links, |link| LinkText(*link)), |wire| map(wire, |link| link.0)
    }
    for LogEntries: Vec<(u64, u64)> => Vec<(u64, DigestText)> {
        |entries| map(entries, |&(term, digest)| (term, DigestText(digest))),
        |wire| map(wire, |(term, digest)| (term, digest.0))
    }
    for Counts: BTreeMap<String, u64> => BTreeMap<String, u64> { |counts| counts, |wire| wire }
    for Facts: BTreeMap<String, Vec<String>> => BTreeMap<String, Vec<String>> { |facts| facts, |wire| wire }
    for Sent: MessageId => MessageWire, at FLAT {
        |id| MessageWire::new(id.from, *id, None), |wire| wire.msg.0,
        subject: |about| (about.node, about.message) = (Some(id.from), Some(*id)), hash: id
    }
    for SentTo: MessageId => MessageWire, at FLAT {
        |id| MessageWire::new(id.from, *id, Some(id.to)), |wire| wire.msg.0,
        subject: |about| (about.node, about.message) = (Some(id.from), Some(*id)), hash: id
    }
    for Received: MessageId => MessageWire, at FLAT {
        |id| MessageWire::new(id.to, *id, None), |wire| wire.msg.0,
        subject: |about| (about.node, about.message) = (Some(id.to), Some(*id)), hash: id
    }
    for MessageType: MessageKind => Word<MessageKind> {
        |kind| Word(*kind), |wire| wire.0, subject: |about| about.message_kind = Some(*kind)
    }
    for SummaryFields: MessageSummary => SummaryWire<'static>, at FLAT {
        |m| SummaryWire::new(m), |wire| wire.into_summary(),
        subject: |about| (about.message_kind, about.term, about.index) = (Some(m.kind), m.term, m.index),
        hash: (Word(m.kind), m.term, m.bytes, m.entries, m.index, m.log_term, m.commit, m.reject)
    }
    for OpFields: Box<Op> => OpWire<'static>, at FLAT { |op| OpWire::new(op), |wire| wire.into_op()?.into() }
    for AdminFields: Box<AdminRequest> => AdminWire, at FLAT {
        |request| AdminWire::new(request), |wire| wire.into_request()?.into()
    }
    for Text: Signature => String { |signature| signature, |wire| parse_signature(wire)? }
    // The status is not hashed, so a run keeps its hash when a failure becomes known or expected.
    for ViolationFields: Box<Violation> => ViolationWire, at FLAT {
        |found| ViolationWire::new(found), |wire| wire.into_violation()?.into(),
        hash: (&found.signature, found.at, &found.ops, &found.nodes, &found.indexes, &found.core)
    }
}

/// Omits a field that is `None`.
pub(crate) struct Maybe<F>(PhantomData<F>);

/// Omits a field that has its default value.
pub(crate) struct NonDefault<F>(PhantomData<F>);

/// Stores an optional log index. No log reaches `u64::MAX`, so that represents `None` in the run hash.
pub(crate) struct ReportedIndex;

/// Keeps a field out of the run hash. Error texts may contain addresses or process IDs, and other
/// fields are only recorded on request.
pub(crate) struct Unhashed<F>(PhantomData<F>);

pub(crate) type ReportedTerm = Maybe<Term>;
pub(crate) type ReportedHex = Maybe<Hex>;
pub(crate) type MaybeNumber = Maybe<Number>;
pub(crate) type MaybeFlag = Maybe<Flag>;
pub(crate) type MaybeText = Maybe<Text>;
pub(crate) type MaybeName = Maybe<Name>;
pub(crate) type NativeName = Unhashed<Maybe<NameText>>;
pub(crate) type Annotation = Unhashed<Maybe<Text>>;
pub(crate) type OpAnnotations = Unhashed<NonDefault<OpList>>;
pub(crate) type ErrorText = Unhashed<Text>;
pub(crate) type MaybeErrorText = Maybe<ErrorText>;
pub(crate) type DeclaredKinds = Unhashed<NonDefault<KindList>>;
pub(crate) type HostFacts = NonDefault<Facts>;
pub(crate) type MaybeAccount = Maybe<AccountFields>;
pub(crate) type HostTexts = Unhashed<Texts>;
pub(crate) type Remarks = Unhashed<NonDefault<Texts>>;
pub(crate) type NonEmptyText = NonDefault<Text>;
pub(crate) type DeclaredText = Unhashed<NonDefault<Text>>;
pub(crate) type DeclaredNumber = Unhashed<MaybeNumber>;
pub(crate) type DeclaredFlag = Unhashed<NonDefault<Flag>>;
pub(crate) type MaybeNode = NonDefault<Node>;
pub(crate) type MaybeSource = NonDefault<Source>;
pub(crate) type MaybePeer = NonDefault<Peer>;
pub(crate) type NonEmptyNodes = NonDefault<Nodes>;
pub(crate) type MaybeFault = Maybe<FaultRef>;
pub(crate) type Fault = NonDefault<FaultRef>;
pub(crate) type Groups = NonDefault<GroupList>;
pub(crate) type Links = NonDefault<LinkList>;

impl<T, F: Codec<T>> Codec<Option<T>> for Maybe<F> {
    fn write(value: &Option<T>, key: &str, line: &mut Line) {
        value.iter().for_each(|value| F::write(value, key, line));
    }

    fn parse(key: &str, line: &Value) -> Result<Option<T>, String> {
        line.get(key).map(|_| F::parse(key, line)).transpose()
    }

    #[inline(always)]
    fn hash(value: &Option<T>, hash: &mut impl Hasher) {
        value.is_some().hash(hash);
        value.iter().for_each(|value| F::hash(value, hash));
    }

    fn add_subject(value: &Option<T>, subject: &mut EventSubject) {
        value.iter().for_each(|value| F::add_subject(value, subject));
    }

    fn add_schema(key: &str, about: &str, schema: &mut LineSchema<'_>) {
        F::add_schema(key, about, schema);
        schema.required.retain(|required| required != key);
    }
}

impl Codec<Option<u64>> for ReportedIndex {
    fn write(value: &Option<u64>, key: &str, line: &mut Line) {
        Maybe::<Index>::write(value, key, line);
    }

    fn parse(key: &str, line: &Value) -> Result<Option<u64>, String> {
        Maybe::<Index>::parse(key, line)
    }

    #[inline(always)]
    fn hash(value: &Option<u64>, hash: &mut impl Hasher) {
        Index::hash(&value.unwrap_or(u64::MAX), hash);
    }

    fn add_subject(value: &Option<u64>, subject: &mut EventSubject) {
        Maybe::<Index>::add_subject(value, subject);
    }

    fn add_schema(key: &str, about: &str, schema: &mut LineSchema<'_>) {
        <Maybe<Index> as Codec<Option<u64>>>::add_schema(key, about, schema);
    }
}

impl<T: Default + PartialEq, F: Codec<T>> Codec<T> for NonDefault<F> {
    fn write(value: &T, key: &str, line: &mut Line) {
        if *value != T::default() {
            F::write(value, key, line);
        }
    }

    fn parse(key: &str, line: &Value) -> Result<T, String> {
        Maybe::<F>::parse(key, line).map(Option::unwrap_or_default)
    }

    #[inline(always)]
    fn hash(value: &T, hash: &mut impl Hasher) {
        F::hash(value, hash);
    }

    fn add_subject(value: &T, subject: &mut EventSubject) {
        if *value != T::default() {
            F::add_subject(value, subject);
        }
    }

    fn add_schema(key: &str, about: &str, schema: &mut LineSchema<'_>) {
        Maybe::<F>::add_schema(key, about, schema);
    }
}

impl<T, F: Codec<T>> Codec<T> for Unhashed<F> {
    fn write(value: &T, key: &str, line: &mut Line) {
        F::write(value, key, line);
    }

    fn parse(key: &str, line: &Value) -> Result<T, String> {
        F::parse(key, line)
    }

    fn hash(_: &T, _: &mut impl Hasher) {}

    fn add_schema(key: &str, about: &str, schema: &mut LineSchema<'_>) {
        F::add_schema(key, about, schema);
    }
}

/// Stores an enum whose variant gives the line its kind.
impl<T: KindTable> Codec<T> for Nested {
    fn write(value: &T, _: &str, line: &mut Line) {
        value.write(line);
    }

    fn parse(_: &str, line: &Value) -> Result<T, String> {
        T::parse(line["k"].as_str().unwrap_or_default(), line)
    }

    #[inline(always)]
    fn hash(value: &T, hash: &mut impl Hasher) {
        KindTable::hash(value, hash);
    }

    fn add_subject(value: &T, subject: &mut EventSubject) {
        value.add_subject(subject);
    }

    fn add_schema(_: &str, _: &str, schema: &mut LineSchema<'_>) {
        T::add_schema(schema);
    }
}

/// Declares a struct whose fields the [`Flatten`] codec stores directly in the line.
macro_rules! fields {
    ($(#[$about:meta])* $Type:ident {
        $($(#[doc = $part:literal])* $field:ident: $Value:ty = $Codec:ident $(($key:literal))?,)*
    }) => {
        $(#[$about])*
        pub struct $Type {
            $($(#[doc = $part])* pub $field: $Value,)*
        }

        const _: () = {
            use $crate::codec::{Codec, Flatten, first};

            impl Codec<Box<$Type>> for Flatten {
                fn write(value: &Box<$Type>, _: &str, line: &mut $crate::json::Line) {
                    $($Codec::write(&value.$field, first!($($key,)? stringify!($field)), line);)*
                }

                fn parse(_: &str, line: &serde_json::Value) -> Result<Box<$Type>, String> {
                    $(let $field = $Codec::parse(first!($($key,)? stringify!($field)), line)?;)*
                    Ok(Box::new($Type { $($field),* }))
                }

                fn hash(value: &Box<$Type>, hash: &mut impl std::hash::Hasher) {
                    $(<$Codec as Codec<$Value>>::hash(&value.$field, hash);)*
                }

                fn add_subject(value: &Box<$Type>, subject: &mut $crate::subject::EventSubject) {
                    $($Codec::add_subject(&value.$field, subject);)*
                }

                fn add_schema(_: &str, _: &str, schema: &mut $crate::json::LineSchema<'_>) {
                    $(let key = first!($($key,)? stringify!($field));
                    <$Codec as Codec<$Value>>::add_schema(key, concat!($($part),*), schema);)*
                }
            }
        };

        #[cfg(test)]
        $crate::any_value::any_fields!($Type { $($field),* });
    };
}

pub(crate) use {codecs, fields, first};

/// The kind of line and the description for each disk operation.
pub(crate) const DISK_KINDS: [(KindName, EffectKind, &str); 11] = [
    (KindName::new("disk.append"), EffectKind::Append, "An append to a file completes or fails."),
    (KindName::new("disk.write"), EffectKind::Write, "A write at an offset completes or fails."),
    (KindName::new("disk.truncate"), EffectKind::Truncate, "A file truncation completes or fails."),
    (KindName::new("disk.sync"), EffectKind::Sync, "An fsync of a file completes or fails."),
    (KindName::new("disk.rename"), EffectKind::Rename, "A file rename completes or fails."),
    (KindName::new("disk.remove"), EffectKind::Remove, "A file removal completes or fails."),
    (KindName::new("disk.sync-dir"), EffectKind::SyncDir, "A directory fsync completes or fails."),
    (
        KindName::new("disk.create"),
        EffectKind::Create,
        "The creation of a file or directory completes or fails.",
    ),
    (
        KindName::new("disk.link"),
        EffectKind::Link,
        "The creation of a hard link completes or fails.",
    ),
    (
        KindName::new("disk.set-mode"),
        EffectKind::SetMode,
        "A change to permissions completes or fails.",
    ),
    (KindName::new("disk.allocate"), EffectKind::Allocate, "A preallocation completes or fails."),
];

impl KindTable for EffectKind {
    #[inline]
    fn name(&self) -> KindName {
        DISK_KINDS.iter().find(|(_, act, _)| act == self).expect("the event is a disk operation").0
    }

    fn kinds() -> Vec<(&'static str, &'static str)> {
        map(DISK_KINDS, |(name, _, about)| (name.text, about))
    }

    fn has_kind(kind: &str) -> bool {
        DISK_KINDS.iter().any(|(name, ..)| name.text == kind)
    }

    fn parse(kind: &str, _: &Value) -> Result<Self, String> {
        Ok(DISK_KINDS.iter().find(|(name, ..)| name.text == kind).ok_or("unknown kind")?.1)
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

    fn kinds() -> Vec<(&'static str, &'static str)> {
        let unknown = "A client operation ends with an unknown outcome: it may have taken effect, \
                       or may do so later.";
        vec![
            ("op.ok", "A client operation succeeds."),
            ("op.fail", "A client operation fails and is guaranteed to have no effect."),
            ("op.info", unknown),
        ]
    }

    fn has_kind(kind: &str) -> bool {
        matches!(kind, "op.ok" | "op.fail" | "op.info")
    }

    fn parse(kind: &str, line: &Value) -> Result<Self, String> {
        Ok(Box::new(match kind {
            "op.ok" => read::<SuccessWire>(FLAT, line)?.into_outcome(),
            "op.fail" => Outcome::Failed(read("err", line)?),
            _ => Outcome::Unknown(read("err", line)?),
        }))
    }

    fn write(&self, line: &mut Line) {
        match &**self {
            Outcome::Ok { output, path, index } => {
                line.field(FLAT, &SuccessWire::new(output, *path, *index))
            }
            Outcome::Failed(why) | Outcome::Unknown(why) => line.field("err", why),
        }
    }

    fn hash(&self, hash: &mut impl Hasher) {
        match &**self {
            Outcome::Ok { output, path, index } => {
                SuccessWire::new(output, *path, *index).hash(hash)
            }
            Outcome::Failed(why) | Outcome::Unknown(why) => why.hash(hash),
        }
    }

    fn add_schema(schema: &mut LineSchema<'_>) {
        match schema.kind {
            "op.ok" => schema.field::<SuccessWire>(FLAT, ""),
            _ => schema.field::<String>("err", "The reason the operation did not succeed."),
        }
    }
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct ClientOpWire {
    /// The operation ID. `c2.5` is operation 5 of client 2.
    op: OpText,
    /// The client that invoked the operation.
    client: ClientText,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct RequestWire {
    /// The ID of the request.
    req: RequestId,
    /// The operation that the request belongs to.
    op: OpText,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct MessageWire {
    /// The receiver for `msg.recv`, and the sender for all other message events.
    node: NodeText,
    /// The message ID. `n1>n3#88` is the 88th message from n1 to n3.
    msg: MessageText,
    /// The receiver of the message. Only `msg.send` has this field.
    #[serde(skip_serializing_if = "Option::is_none")]
    to: Option<NodeText>,
}

impl MessageWire {
    fn new(node: NodeId, id: MessageId, to: Option<NodeId>) -> Self {
        MessageWire { node: NodeText(node), msg: MessageText(id), to: to.map(NodeText) }
    }
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct SummaryWire<'a> {
    /// The message type.
    r#type: Word<MessageKind>,
    /// The name that the system under test uses for the message type.
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<Cow<'a, str>>,
    /// The sender's term, or the proposed term in a pre-vote.
    #[serde(skip_serializing_if = "Option::is_none")]
    term: Option<u64>,
    /// The encoded size of the message, in bytes.
    bytes: u32,
    /// The main Raft fields of the message. Fields that the system doesn't report are absent.
    d: RaftFields,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct RaftFields {
    /// The number of log entries in the message.
    #[serde(skip_serializing_if = "Option::is_none")]
    entries: Option<u32>,
    /// The log index that the message refers to.
    #[serde(skip_serializing_if = "Option::is_none")]
    index: Option<u64>,
    /// The term of the log entry at `index`.
    #[serde(skip_serializing_if = "Option::is_none")]
    log_term: Option<u64>,
    /// The commit index that the sender advertises.
    #[serde(skip_serializing_if = "Option::is_none")]
    commit: Option<u64>,
    /// Whether the message rejects a request.
    #[serde(skip_serializing_if = "Option::is_none")]
    reject: Option<bool>,
}

impl<'a> SummaryWire<'a> {
    fn new(summary: &'a MessageSummary) -> Self {
        let MessageSummary { kind, term, bytes, entries, index, log_term, commit, reject, .. } =
            *summary;
        let d = RaftFields { entries, index, log_term, commit, reject };
        let name = summary.name.as_ref().map(|name| name.as_str().into());
        SummaryWire { r#type: Word(kind), name, term, bytes, d }
    }

    fn into_summary(self) -> MessageSummary {
        let SummaryWire { r#type: Word(kind), name, term, bytes, d } = self;
        let RaftFields { entries, index, log_term, commit, reject } = d;
        let name = name.and_then(|name| MessageName::new(&name));
        MessageSummary { kind, name, term, bytes, entries, index, log_term, commit, reject }
    }
}

#[derive(Hash, Serialize, Deserialize, JsonSchema)]
struct OpWire<'a> {
    /// The function that the client calls, such as `get` or `put`.
    f: Cow<'a, str>,
    /// The key that the operation accesses.
    key: Data,
    /// The value that a compare-and-swap expects, or null if it expects the key to be absent.
    #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    expect: Option<Option<Data>>,
    /// The value to write.
    #[serde(skip_serializing_if = "Option::is_none")]
    r#in: Option<Data>,
}

impl<'a> OpWire<'a> {
    fn new(op: &'a Op) -> Self {
        let expect = op.expected_value().map(|value| value.cloned().map(Data));
        let key = Data(op.key().clone());
        let r#in = op.value().cloned().map(Data);
        OpWire { f: op.name().into(), key, expect, r#in }
    }

    fn into_op(self) -> Result<Op, String> {
        let kind = OpKind::from_name(&self.f).ok_or(format!("unknown function `{}`", self.f))?;
        let expect = self.expect.flatten();
        let value = self.r#in.map(|data| data.0);
        Ok(kind.to_op(self.key.0, expect.map(|data| data.0), value.unwrap_or_default()))
    }
}

#[derive(Hash, Serialize, Deserialize, JsonSchema)]
struct SuccessWire {
    /// The return value, if the operation has one.
    #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    out: Option<Answer>,
    /// How the operation was served, such as through the Raft log or under a leader lease.
    serve: Word<ReadPath>,
    /// The log index at which the operation took effect.
    #[serde(skip_serializing_if = "Option::is_none")]
    index: Option<u64>,
}

/// Whether a compare-and-swap succeeded, or the value of a key, or null if the key is absent.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
enum Answer {
    Swapped(bool),
    Value(Option<Data>),
}

impl Hash for Answer {
    fn hash<H: Hasher>(&self, state: &mut H) {
        match self {
            Answer::Swapped(swapped) => (const { hash_name("swapped") }, swapped).hash(state),
            Answer::Value(value) => (const { hash_name("value") }, value).hash(state),
        }
    }
}

impl SuccessWire {
    fn new(output: &Output, path: ReadPath, index: u64) -> Self {
        let out = match output {
            Output::Done => None,
            Output::Swapped(swapped) => Some(Answer::Swapped(*swapped)),
            Output::Value(value) => Some(Answer::Value(value.clone().map(Data))),
        };
        SuccessWire { out, serve: Word(path), index: (index > 0).then_some(index) }
    }

    fn into_outcome(self) -> Outcome {
        let output = match self.out {
            None => Output::Done,
            Some(Answer::Swapped(swapped)) => Output::Swapped(swapped),
            Some(Answer::Value(value)) => Output::Value(value.map(|data| data.0)),
        };
        Outcome::Ok { output, path: self.serve.0, index: self.index.unwrap_or(0) }
    }
}

#[derive(Hash, Serialize, Deserialize, JsonSchema)]
struct AdminWire {
    /// The requested operation: `reconfigure` or `transfer`.
    f: CowStr,
    /// The target of a leadership transfer.
    #[serde(skip_serializing_if = "Option::is_none")]
    to: Option<NodeText>,
    /// The membership changes, as pairs of `add-voter`, `add-learner` or `remove` and a node.
    #[serde(skip_serializing_if = "Option::is_none")]
    changes: Option<Vec<(CowStr, NodeText)>>,
    /// `joint` if the membership change must use joint consensus, or `auto` otherwise.
    #[serde(skip_serializing_if = "Option::is_none")]
    transition: Option<CowStr>,
}

/// Returns the name that traces use for a kind of membership change.
pub(crate) fn action_name(change: ConfChange) -> &'static str {
    match change {
        ConfChange::AddVoter(_) => "add-voter",
        ConfChange::AddLearner(_) => "add-learner",
        ConfChange::Remove(_) => "remove",
    }
}

impl AdminWire {
    fn new(request: &AdminRequest) -> Self {
        match request {
            AdminRequest::Transfer { to } => {
                let to = Some(NodeText(*to));
                AdminWire { f: "transfer".into(), to, changes: None, transition: None }
            }
            AdminRequest::Reconfigure { changes, transition } => {
                let pair =
                    |change: &ConfChange| (action_name(*change).into(), NodeText(change.node()));
                let how = if *transition == ConfTransition::Joint { "joint" } else { "auto" };
                let changes = Some(map(changes, pair));
                let transition = Some(how.into());
                AdminWire { f: "reconfigure".into(), to: None, changes, transition }
            }
        }
    }

    fn into_request(self) -> Result<AdminRequest, String> {
        if let Some(NodeText(to)) = self.to {
            return Ok(AdminRequest::Transfer { to });
        }

        let changes = self.changes.into_iter().flatten().map(|(action, NodeText(node))| {
            let all = [ConfChange::AddVoter, ConfChange::AddLearner, ConfChange::Remove];
            let found = all.map(|of| of(node)).into_iter().find(|one| action_name(*one) == action);
            found.ok_or(format!("unknown membership change `{action}`"))
        });

        let is_joint = self.transition.is_some_and(|how| how == "joint");
        let transition = if is_joint { ConfTransition::Joint } else { ConfTransition::Auto };
        Ok(AdminRequest::Reconfigure { changes: changes.collect::<Result<_, _>>()?, transition })
    }
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct ViolationWire {
    /// The check that failed.
    check: CowStr,
    /// The signature of the violation, in the form `check/kind`.
    sig: String,
    /// The circumstances in which a server has failed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    circumstances: Vec<crate::Circumstance>,
    /// Whether the violation is new, expected or a known failure.
    status: Status,
    /// The key whose data is wrong.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    /// A one-sentence description of the violation.
    msg: String,
    /// Squall's own remarks, which are no part of the failure's identity.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    remarks: Vec<String>,
    /// The recovery deadline in nanoseconds, if the violation is that the cluster has missed it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    deadline: Option<u64>,
    /// The virtual time at which the violation became certain, in nanoseconds.
    at: u64,
    /// The `seq` of the event at which the violation happened. A stall has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    event: Option<u64>,
    /// The virtual time of that event, in nanoseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    event_t: Option<u64>,
    /// The operations involved.
    ops: Vec<OpText>,
    /// The nodes involved.
    nodes: Vec<NodeText>,
    /// The log indexes involved.
    indexes: Vec<u64>,
    /// The `seq` numbers of the contradictory events that prove the violation.
    core: Vec<u64>,
}

impl ViolationWire {
    fn new(found: &Violation) -> Self {
        ViolationWire {
            check: found.signature.check_name().to_owned().into(),
            sig: found.signature.to_string(),
            circumstances: found.circumstances.clone(),
            status: found.status.clone(),
            key: found.key.clone(),
            msg: found.message.clone(),
            remarks: found.remarks.clone(),
            deadline: found.deadline,
            at: found.at,
            event: found.happened.map(|moment| moment.seq),
            event_t: found.happened.map(|moment| moment.at),
            ops: map(&found.ops, |op| OpText(*op)),
            nodes: map(&found.nodes, |node| NodeText(*node)),
            indexes: found.indexes.clone(),
            core: found.core.clone(),
        }
    }

    fn into_violation(self) -> Result<Violation, String> {
        let check = self.check;
        let signature = parse_signature(self.sig)?;
        if signature.check_name() != &*check {
            return Err(format!("field `sig`: expected a signature of the check `{check}`"));
        }

        Ok(Violation {
            signature,
            circumstances: self.circumstances,
            status: self.status,
            key: self.key,
            message: self.msg,
            remarks: self.remarks,
            deadline: self.deadline,
            at: self.at,
            happened: self.event.zip(self.event_t).map(|(seq, at)| crate::Moment { seq, at }),
            ops: map(self.ops, |op| op.0),
            nodes: map(self.nodes, |node| node.0),
            indexes: self.indexes,
            core: self.core,
        })
    }
}

fn parse_signature(text: String) -> Result<Signature, &'static str> {
    text.try_into().map_err(|_| "field `sig`: expected the form `check/kind`")
}
