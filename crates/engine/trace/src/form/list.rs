//! Codecs for lists.

use std::collections::BTreeMap;

use squall_history::Word;
use squall_history::json::{Fields, Sink, hash_digits, nodes};
use squall_history::line::parse_tagged;
use squall_system::{NodeId, NodeSet};

use super::{Form, NonDefault, ParseError};
use crate::fault::Setting;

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
