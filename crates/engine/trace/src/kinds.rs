//! Macros that generate the encoding, parser, hash and schema of each kind of trace line from its
//! declaration.

use squall_system::{EntryKind, NodeId, NodeSet, RaftEvent, ReadPath, RequestId, Role};

use crate::codec::{
    Codec, Flag, Hex, Index, MaybePeer, Name, Nodes, Number, Peer, ReportedHex, ReportedIndex,
    ReportedTerm, Request, Term, first,
};

/// Implements `KindTable` for an enum declared with [`squall_system::kinds!`], given the same
/// declaration.
macro_rules! lines {
    ($(#[$about:meta])* $Type:ident { $(
        $(#[doc = $doc:literal])* $Kind:ident $name:tt {
            $($(#[doc = $part:literal])* $field:ident: $Value:ty = $Codec:ident $(($key:literal))?,)*
        },
    )* }) => {
        impl $crate::codec::KindTable for $Type {
            #[inline(always)]
            #[allow(unused_variables)]
            fn name(&self) -> $crate::codec::KindName {
                match self {
                    $($Type::$Kind { $($field),* } => $crate::kinds::name!(of $name),)*
                }
            }

            fn kinds() -> Vec<(&'static str, &'static str)> {
                [$($crate::kinds::name!(all $name, concat!($($doc),*))),*].concat()
            }

            fn has_kind(kind: &str) -> bool {
                $($crate::kinds::name!(is $name, kind))||*
            }

            fn parse(kind: &str, line: &serde_json::Value) -> Result<Self, String> {
                $(if $crate::kinds::name!(is $name, kind) {
                    return Ok($Type::$Kind {
                        $($field: $Codec::parse(first!($($key,)? stringify!($field)), line)?,)*
                    });
                })*
                Err("unknown kind".to_owned())
            }

            fn write(&self, line: &mut $crate::json::Line) {
                match self {
                    $($Type::$Kind { $($field),* } => {
                        $($Codec::write($field, first!($($key,)? stringify!($field)), line);)*
                    })*
                }
            }

            #[inline(always)]
            fn hash(&self, hash: &mut impl std::hash::Hasher) {
                match self {
                    $($Type::$Kind { $($field),* } => { $($Codec::hash($field, hash);)* })*
                }
            }

            fn add_subject(&self, subject: &mut $crate::subject::EventSubject) {
                match self {
                    $($Type::$Kind { $($field),* } => { $($Codec::add_subject($field, subject);)* })*
                }
            }

            fn add_schema(schema: &mut $crate::json::LineSchema<'_>) {
                $(if $crate::kinds::name!(is $name, schema.kind) {
                    $(let key = first!($($key,)? stringify!($field));
                    <$Codec as Codec<$Value>>::add_schema(key, concat!($($part),*), schema);)*
                })*
            }
        }

        #[cfg(test)]
        impl $crate::any_value::AnyValue for $Type {
            #[allow(unused_variables)]
            fn generate(source: &mut $crate::any_value::Source) -> Self {
                let kinds: &[fn(&mut $crate::any_value::Source) -> Self] =
                    &[$(|source| $Type::$Kind { $($field: source.any()),* }),*];
                source.choose(kinds)(source)
            }
        }
    };
}

/// A helper for `lines!` that determines the name of an event kind. The name is either a literal or
/// is taken from a field that implements `KindTable`.
macro_rules! name {
    (of ($field:ident: $Value:ty)) => {
        $crate::codec::KindTable::name($field)
    };
    (of $name:literal) => {
        const { $crate::codec::KindName::new($name) }
    };
    (is ($field:ident: $Value:ty), $kind:expr) => {
        <$Value as $crate::codec::KindTable>::has_kind($kind)
    };
    (is $name:literal, $kind:expr) => {
        $kind == $name
    };
    (all ($field:ident: $Value:ty), $about:expr) => {
        <$Value as $crate::codec::KindTable>::kinds()
    };
    (all $name:literal, $about:expr) => {
        vec![($name, $about)]
    };
}

/// Declares an enum of event kinds and implements `KindTable` for it.
macro_rules! events {
    ($($table:tt)*) => {
        squall_system::kinds! { $($table)* }
        $crate::kinds::lines! { $($table)* }
    };
}

pub(crate) use {events, lines, name};

squall_system::raft_events!(lines);
