//! Typed access to the value tree, with error recovery.
//!
//! The [`Reader`] collects diagnostics instead of stopping at the first one. Its methods return
//! `None` for an invalid value, and callers substitute a default and continue.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use squall_history::client::parse_prefixed_number;
use squall_system::options::{Delay, Ppm};
use squall_system::{Nanos, NodeId, NodeSet};

use crate::diagnostic::{Diagnostic, quoted, suggestion};
use crate::syntax::quantity::{PPM_ONE, format_duration, parse_duration, parse_ppm};
use crate::syntax::source::{Field, Node, Span, Value};

/// The parser state: the diagnostics so far, and the cluster size for validating node and client
/// names.
pub(crate) struct Reader {
    pub(crate) diagnostics: Vec<Diagnostic>,
    /// The highest valid node ID.
    pub(crate) nodes: u64,
    /// The location in the scenario file that sets the cluster size, or `None` if the default size
    /// is used.
    pub(crate) nodes_span: Option<Span>,
    /// The names of the cluster's tiers, or `None` if any name is valid.
    pub(crate) tiers: Option<Vec<String>>,
    /// The highest valid client ID.
    pub(crate) clients: u64,
}

/// A TOML or JSON table whose keys have been validated.
#[derive(Clone, Copy)]
pub(crate) struct Table<'a> {
    fields: &'a [Field],
    /// The table's name in diagnostics, such as `[net]`.
    name: &'static str,
    span: Span,
    /// True if the table is absent or its value is not a table. Errors about missing keys are
    /// suppressed in that case.
    is_invalid: bool,
    /// True if the table has an unknown key. A missing key is then probably just misspelled, so
    /// some errors about missing keys are suppressed.
    has_unknown_key: bool,
}

impl<'a> Table<'a> {
    /// Returns an empty table that stands in for an omitted section.
    pub(crate) fn absent(what: &'static str) -> Self {
        let span = Span { source: 0, start: 0, end: 0 };
        Table { fields: &[], name: what, span, is_invalid: true, has_unknown_key: false }
    }

    pub(crate) fn span(&self) -> Span {
        self.span
    }

    pub(crate) fn get(&self, key: &str) -> Option<&'a Node> {
        self.fields.iter().find(|field| field.name == key).map(|field| &field.node)
    }

    pub(crate) fn key_span(&self, key: &str) -> Option<Span> {
        self.fields.iter().find(|field| field.name == key).map(|field| field.span)
    }
}

impl Reader {
    pub(crate) fn new() -> Self {
        Reader {
            diagnostics: Vec::new(),
            nodes: NodeSet::MAX,
            nodes_span: None,
            tiers: None,
            clients: u64::MAX,
        }
    }

    /// Records a diagnostic and returns it, so that the caller can add details.
    pub(crate) fn error(
        &mut self,
        code: &'static str,
        message: impl Into<String>,
        span: Span,
        label: impl Into<String>,
    ) -> &mut Diagnostic {
        let diagnostic = Diagnostic::unlocated(code, message.into());
        self.report(Diagnostic { label: label.into(), ..diagnostic }, span)
    }

    /// Records a diagnostic at this location, and returns it.
    fn report(&mut self, diagnostic: Diagnostic, span: Span) -> &mut Diagnostic {
        let located = Diagnostic { source: span.source, span: span.start..span.end, ..diagnostic };
        self.diagnostics.push_mut(located)
    }

    /// Records an error and returns `None`, for callers that cannot produce a value.
    pub(crate) fn reject<T>(
        &mut self,
        code: &'static str,
        message: impl Into<String>,
        span: Span,
        label: impl Into<String>,
    ) -> Option<T> {
        self.error(code, message, span, label);
        None
    }

    /// Returns `node` as a table, and reports duplicate keys and keys that are not in `known`.
    /// `what` names the table in error messages.
    pub(crate) fn table<'a>(
        &mut self,
        node: &'a Node,
        what: &'static str,
        known: &[&str],
    ) -> Table<'a> {
        self.table_of(node, what, known, ("S010", "key"))
    }

    /// Like [`Reader::table`], but reports unknown keys with a custom error code and noun, as in
    /// "unknown fault".
    pub(crate) fn table_of<'a>(
        &mut self,
        node: &'a Node,
        what: &'static str,
        known: &[&str],
        (code, noun): (&'static str, &str),
    ) -> Table<'a> {
        let Value::Table(fields) = &node.value else {
            self.wrong_type::<()>(node, "a table");
            return Table { span: node.span, ..Table::absent(what) };
        };

        let mut has_unknown_key = false;
        let mut seen = BTreeSet::new();
        for field in fields {
            let name = field.name.as_str();
            if !known.contains(&name) {
                has_unknown_key = true;
                self.report(Diagnostic::unknown(code, noun, name, what, known), field.span);
            }
            if !seen.insert(name) {
                self.error("S013", format!("duplicate key `{name}`"), field.span, "again");
            }
        }

        Table { fields, name: what, span: node.span, is_invalid: false, has_unknown_key }
    }

    /// Parses the value under `key`. Returns `None` if it is absent or invalid.
    pub(crate) fn optional<T>(
        &mut self,
        table: Table<'_>,
        key: &str,
        read: impl FnOnce(&mut Reader, &Node) -> Option<T>,
    ) -> Option<T> {
        table.get(key).and_then(|node| read(self, node))
    }

    /// Parses the value under `key`, and reports an error if it is absent.
    pub(crate) fn required<T>(
        &mut self,
        table: Table<'_>,
        key: &str,
        read: impl FnOnce(&mut Reader, &Node) -> Option<T>,
    ) -> Option<T> {
        if table.get(key).is_none() && !table.is_invalid {
            self.report(Diagnostic::missing_key(key, table.name), table.span);
        }
        self.optional(table, key, read)
    }

    /// Returns whichever one of `keys` the table contains. Reports an error if it contains none of
    /// them or more than one.
    pub(crate) fn exactly_one<'k>(
        &mut self,
        table: Table<'_>,
        keys: &[&'k str],
    ) -> Option<&'k str> {
        let found: Vec<&str> =
            keys.iter().copied().filter(|key| table.get(key).is_some()).collect();
        match found[..] {
            [key] => Some(key),
            [] if table.is_invalid || table.has_unknown_key => None,
            [] => {
                let message = format!("{} requires one of {}", table.name, quoted(keys));
                self.reject("S014", message, table.span, "none of these keys is present")
            }
            [first, second, ..] => {
                let message = format!("`{first}` and `{second}` cannot be used together");
                let span = table.key_span(second).unwrap_or(table.span);
                let other = table.key_span(first).unwrap_or(table.span);
                let diagnostic = self.error("S014", message, span, "conflicting key");
                if other.source == span.source {
                    diagnostic.related =
                        Some((other.start..other.end, "first key given here".to_owned()));
                }
                diagnostic.help = Some(format!("remove one of these two keys from {}", table.name));
                Some(first)
            }
        }
    }

    /// Reports that a value has the wrong type.
    pub(crate) fn wrong_type<T>(&mut self, node: &Node, expected: &str) -> Option<T> {
        let message = format!("expected {expected}, found {}", node.value.kind());
        self.reject("S013", message, node.span, format!("expected {expected}"))
    }

    pub(crate) fn text(&mut self, node: &Node) -> Option<String> {
        match &node.value {
            Value::String(text) => Some(text.clone()),
            _ => self.wrong_type(node, "a string"),
        }
    }

    /// Parses a string, and reports an error if it is blank.
    pub(crate) fn nonempty(&mut self, node: &Node) -> Option<String> {
        let text = self.text(node)?;
        if text.trim().is_empty() {
            let message = "this string must not be empty";
            self.error("S020", message, node.span, "expected a non-empty string");
        }
        Some(text)
    }

    pub(crate) fn flag(&mut self, node: &Node) -> Option<bool> {
        match &node.value {
            Value::Bool(value) => Some(*value),
            _ => self.wrong_type(node, "true or false"),
        }
    }

    pub(crate) fn int(&mut self, node: &Node, range: RangeInclusive<u64>) -> Option<u64> {
        let Value::Int(number) = node.value else {
            return self.wrong_type(node, "an integer");
        };
        let value = u64::try_from(number).ok().filter(|number| range.contains(number));
        if value.is_none() {
            let message = format!("{number} is out of range");
            let label = format!("expected {} to {}", range.start(), range.end());
            self.error("S018", message, node.span, label);
        }
        value
    }

    /// Parses a client, written as `2` or `"c2"`, and checks that it exists.
    pub(crate) fn client(&mut self, node: &Node) -> Option<u64> {
        let number = match &node.value {
            Value::Int(number) => u64::try_from(*number).ok(),
            Value::String(text) => text.strip_prefix('c').and_then(|digits| digits.parse().ok()),
            _ => return self.wrong_type(node, "a client, such as 2 or \"c2\""),
        };
        let known = number.filter(|number| (1..=self.clients).contains(number));
        if known.is_none() {
            let label = format!("expected a client from 1 to {}", self.clients);
            self.error("S025", "this client does not exist", node.span, label);
        }
        known
    }

    /// Parses a delay distribution. A plain duration is shorthand for a fixed delay.
    pub(crate) fn delay(&mut self, node: &Node) -> Option<Delay> {
        if matches!(node.value, Value::String(_)) {
            return self.duration(node).map(Delay::Fixed);
        }

        let table = self.table(node, "this delay", &["dist", "value", "min", "median", "max"]);
        let distributions: [(&str, &[&str]); 3] = [
            ("fixed", &["value"]),
            ("uniform", &["min", "max"]),
            ("long-tail", &["min", "median", "max"]),
        ];
        let keys =
            self.required(table, "dist", |r, n| r.keyword(n, "distribution", &distributions))?;

        // The valid keys depend on `dist`, so they can only be checked now.
        for key in ["value", "min", "median", "max"] {
            if let Some(span) = table.key_span(key)
                && !keys.contains(&key)
            {
                let message = format!("`{key}` does not apply to this distribution");
                self.error("S010", message, span, "remove this key");
            }
        }

        let values: Vec<Option<Nanos>> =
            keys.iter().map(|key| self.required(table, key, Reader::duration)).collect();
        let values: Vec<Nanos> = values.into_iter().collect::<Option<_>>()?;
        if !values.is_sorted() {
            let written: Vec<String> = values.iter().map(|nanos| format_duration(*nanos)).collect();
            let message = format!(
                "the values of this delay distribution are not in ascending order: {}",
                written.join(" > ")
            );
            let label = format!("expected {}", keys.join(" <= "));
            return self.reject("S019", message, node.span, label);
        }

        Some(match values[..] {
            [value] => Delay::Fixed(value),
            [min, max] => Delay::Uniform { min, max },
            [min, median, max] => Delay::LongTail { min, median, max },
            _ => unreachable!("each distribution has one to three durations"),
        })
    }

    /// Parses a seed. TOML integers are signed, so the largest seeds are written as strings.
    pub(crate) fn seed(&mut self, node: &Node) -> Option<u64> {
        match &node.value {
            Value::String(digits) if digits.parse::<u64>().is_ok() => digits.parse().ok(),
            _ => self.int(node, 0..=u64::MAX),
        }
    }

    pub(crate) fn int32(&mut self, node: &Node, range: RangeInclusive<u32>) -> Option<u32> {
        let range = u64::from(*range.start())..=u64::from(*range.end());
        self.int(node, range).and_then(|number| u32::try_from(number).ok())
    }

    pub(crate) fn duration(&mut self, node: &Node) -> Option<Nanos> {
        let (written, nanos) = match &node.value {
            Value::String(text) => (text.clone(), parse_duration(text)),
            Value::Int(number) => (number.to_string(), None),
            Value::Decimal(digits) => (digits.clone(), None),
            _ => return self.wrong_type(node, "a duration"),
        };

        if nanos.is_none() {
            let label = "expected a number with a unit, such as \"100ns\", \"5us\", \"10ms\", \
                     \"1.5s\", \"2m\"";
            self.error("S015", format!("invalid duration `{written}`"), node.span, label);
        }
        nanos
    }

    /// Parses a duration of at least `min`.
    pub(crate) fn duration_at_least(&mut self, node: &Node, min: Nanos) -> Option<Nanos> {
        let nanos = self.duration(node)?;
        if nanos < min {
            let message = format!("duration {} is too short", format_duration(nanos));
            let label = format!("expected at least {}", format_duration(min));
            return self.reject("S018", message, node.span, label);
        }
        Some(nanos)
    }

    /// Parses a range, written as `[min, max]` or as a single value.
    pub(crate) fn range<T: Copy + PartialOrd>(
        &mut self,
        node: &Node,
        mut read: impl FnMut(&mut Reader, &Node) -> Option<T>,
    ) -> Option<(T, T)> {
        let Value::List(items) = &node.value else {
            return read(self, node).map(|value| (value, value));
        };
        let [first, second] = &items[..] else {
            return self.wrong_type(node, "a single value or a range [min, max]");
        };

        // Read both ends before giving up, so that both of their errors are reported.
        let first = read(self, first);
        let second = read(self, second);
        let (first, second) = (first?, second?);
        if first > second {
            let message = "the minimum of this range exceeds its maximum";
            return self.reject("S019", message, node.span, "expected the smaller value first");
        }
        Some((first, second))
    }

    pub(crate) fn ppm(&mut self, node: &Node) -> Option<Ppm> {
        let (written, parts) = match &node.value {
            Value::String(text) => (text.clone(), parse_ppm(text)),
            Value::Decimal(digits) => (digits.clone(), parse_ppm(digits)),
            Value::Int(number) => {
                let parts = u32::try_from(*number).ok().filter(|number| *number <= 1);
                (number.to_string(), parts.map(|number| number * PPM_ONE))
            }
            _ => return self.wrong_type(node, "a probability"),
        };

        if parts.is_none() {
            let label = "expected a value from 0 to 1 with at most six decimals, such as 0.02, \
                \"2%\" or \"20000ppm\"";
            self.error("S016", format!("invalid probability `{written}`"), node.span, label);
        }
        parts
    }

    /// Parses a string that must be one of the keywords in `words`, and returns the value paired
    /// with that keyword.
    pub(crate) fn keyword<T: Clone>(
        &mut self,
        node: &Node,
        noun: &str,
        words: &[(&str, T)],
    ) -> Option<T> {
        let text = self.text(node)?;
        if let Some((_, value)) = words.iter().find(|(word, _)| *word == text) {
            return Some(value.clone());
        }

        let names: Vec<&str> = words.iter().map(|(word, _)| *word).collect();
        let help = suggestion(noun, &text, &names)
            .unwrap_or_else(|| format!("expected one of {}", quoted(&names)));
        self.error("S017", format!("unknown {noun} `{text}`"), node.span, "").help = Some(help);
        None
    }

    /// Parses a list. A single value is treated as a list with one item.
    pub(crate) fn list<T>(
        &mut self,
        node: &Node,
        mut read: impl FnMut(&mut Reader, &Node) -> Option<T>,
    ) -> Option<Vec<T>> {
        // Collecting straight into an `Option` would stop at the first error and miss the others.
        let values: Vec<Option<T>> = node.items().iter().map(|item| read(self, item)).collect();
        values.into_iter().collect()
    }

    /// Parses a list, and reports an error if it is empty.
    pub(crate) fn nonempty_list<T>(
        &mut self,
        node: &Node,
        read: impl FnMut(&mut Reader, &Node) -> Option<T>,
    ) -> Option<Vec<T>> {
        let items = self.list(node, read)?;
        if items.is_empty() {
            let message = "this list must not be empty";
            self.error("S024", message, node.span, "expected at least one item");
        }
        Some(items)
    }

    /// Parses a node name such as `n2`, and checks that the node exists.
    pub(crate) fn node_id(&mut self, node: &Node) -> Option<NodeId> {
        let text = self.text(node)?;
        let Some(id) = parse_node_name(&text) else {
            let message = format!("invalid node name `{text}`");
            let diagnostic = self.error("S021", message, node.span, "expected \"n1\", \"n2\", ...");
            if ["leader", "follower", "any", "all"].contains(&&*text) {
                diagnostic.help = Some(format!(
                    "to select a node by role, use `target = \"{text}\"` or, for a \
                         partition, a `shape` such as \"isolate-leader\""
                ));
            }
            return None;
        };
        self.known_node(id, node.span)
    }

    /// Returns `id` if the cluster has a node with that ID, and reports an error otherwise.
    pub(crate) fn known_node(&mut self, id: NodeId, span: Span) -> Option<NodeId> {
        if (1..=self.nodes.min(NodeSet::MAX)).contains(&id) {
            return Some(id);
        }

        let cluster = format!("the cluster has n1..n{}", self.nodes);
        let joins = match id {
            0 => "node names start at n1",
            _ => "to add a node during the run, increase `cluster.spares`",
        };

        let known = self.nodes_span;
        let diagnostic =
            self.error("S021", format!("node `n{id}` does not exist"), span, "unknown node");
        match known {
            Some(at) if at.source == span.source => {
                diagnostic.related = Some((at.start..at.end, cluster));
                diagnostic.help = Some(joins.to_owned());
            }
            _ => diagnostic.help = Some(format!("{cluster}; {joins}")),
        }
        None
    }
}

/// Parses a node name such as `n2` into its ID, without checking that the node exists.
pub(crate) fn parse_node_name(text: &str) -> Option<NodeId> {
    parse_prefixed_number(text, 'n')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_canonical_node_names_parse() {
        assert_eq!(parse_node_name("n12"), Some(12));
        for text in ["n", "n+1", "n01", "1", "N1", "n1 "] {
            assert_eq!(parse_node_name(text), None, "{text}");
        }
    }
}
