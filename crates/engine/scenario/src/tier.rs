//! The tiers of a deployment whose nodes don't all vote, such as brokers or proxies.

use std::collections::BTreeMap;
use std::fmt;

use serde_json::{Value as Json, json};
use squall_system::NodeSet;

use crate::syntax::codec::ValueCodec;
use crate::syntax::reader::Reader;
use crate::syntax::source::{Node, Span, Value};

const MAX_NAME_BYTES: usize = 23;

/// A regular expression for a [`TierName`].
pub(crate) const NAME_PATTERN: &str = "[a-z][a-z0-9-]{0,22}";

/// The name of a tier, such as `proxy`. It is stored inline, so that a fault target can be `Copy`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct TierName([u8; MAX_NAME_BYTES]);

impl TierName {
    /// The form of a valid name, for an error message.
    pub const EXPECTED: &str =
        "expected up to 23 lowercase letters, digits and hyphens, starting with a letter";

    /// Creates a name, or returns `None` unless `text` has the [expected](Self::EXPECTED) form.
    #[must_use]
    pub fn new(text: &str) -> Option<Self> {
        let is_valid = text.starts_with(|c: char| c.is_ascii_lowercase())
            && text.chars().all(|c| matches!(c, 'a'..='z' | '0'..='9' | '-'));
        if !is_valid {
            return None;
        }

        let mut bytes = [0; MAX_NAME_BYTES];
        bytes.get_mut(..text.len())?.copy_from_slice(text.as_bytes());
        Some(TierName(bytes))
    }

    /// Returns the name as text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        str::from_utf8(&self.0).unwrap_or_default().trim_end_matches('\0')
    }

    fn parse(reader: &mut Reader, text: &str, span: Span) -> Option<Self> {
        let message = format!("invalid tier name `{text}`");
        TierName::new(text).or_else(|| reader.reject("S017", message, span, TierName::EXPECTED))
    }

    /// Parses a name, and checks that the cluster has this tier.
    pub(crate) fn parse_known(reader: &mut Reader, text: &str, span: Span) -> Option<Self> {
        let name = TierName::parse(reader, text, span)?;
        if reader.tiers.as_ref().is_none_or(|tiers| tiers.iter().any(|tier| tier == text)) {
            return Some(name);
        }

        let label = format!("declare it, as in `cluster.tiers = {{ {name} = 2 }}`");
        reader.reject("S023", format!("the cluster has no tier `{name}`"), span, label)
    }
}

impl fmt::Display for TierName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Debug for TierName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.as_str())
    }
}

/// The codec for the number of nodes of each tier.
pub(crate) struct TierCounts;

impl ValueCodec<BTreeMap<TierName, u64>> for TierCounts {
    fn read(&self, reader: &mut Reader, node: &Node) -> Option<BTreeMap<TierName, u64>> {
        let Value::Table(fields) = &node.value else {
            return reader.wrong_type(node, "a table that maps tiers to numbers of nodes");
        };

        let mut counts = BTreeMap::new();
        for field in fields {
            let name = TierName::parse(reader, &field.name, field.span);
            counts.extend(name.zip(reader.int(&field.node, 1..=NodeSet::MAX - 1)));
        }
        Some(counts)
    }

    fn write(&self, counts: &BTreeMap<TierName, u64>) -> Option<Json> {
        let entries = counts.iter().map(|(name, count)| (name.to_string(), Json::from(*count)));
        (!counts.is_empty()).then(|| entries.collect())
    }

    fn schema(&self) -> Json {
        let count = json!({ "type": "integer", "minimum": 1, "maximum": NodeSet::MAX - 1 });
        json!({ "type": "object", "additionalProperties": count })
    }
}
