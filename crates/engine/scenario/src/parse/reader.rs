//! Typed access to the value tree, with error recovery.
//!
//! The [`Reader`] collects diagnostics instead of stopping at the first one. Its methods return
//! `None` for an invalid value, and callers substitute a default and continue.

use std::collections::BTreeSet;

use squall_system::NodeSet;
use squall_trace::closest_match;

use super::source::{Field, Node, Span, Value};
use crate::diagnostic::Diagnostic;

/// The parser state: the diagnostics so far, and the cluster size for validating node and client
/// names.
pub(crate) struct Reader {
    pub(crate) diagnostics: Vec<Diagnostic>,
    /// The highest valid node id.
    pub(crate) nodes: u64,
    /// The location of the cluster size in the source, if it is given explicitly.
    pub(crate) nodes_span: Option<Span>,
    /// The highest valid client id.
    pub(crate) clients: u64,
}

/// A table of the value tree whose keys have been validated.
#[derive(Clone, Copy)]
pub(crate) struct Table<'a> {
    fields: &'a [Field],
    /// The table's name in diagnostics, such as `[net]`.
    name: &'static str,
    span: Span,
    /// Set if the value is absent or not a table, which suppresses errors about missing keys.
    is_invalid: bool,
    /// Set if the table has an unknown key, which is probably a misspelling of the missing one.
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
        Reader { diagnostics: Vec::new(), nodes: NodeSet::MAX, nodes_span: None, clients: u64::MAX }
    }

    /// Records a diagnostic and returns it, so that the caller can add details.
    pub(crate) fn error(
        &mut self,
        code: &'static str,
        message: String,
        span: Span,
        label: impl Into<String>,
    ) -> &mut Diagnostic {
        self.diagnostics.push(Diagnostic {
            code,
            message,
            source: span.source,
            span: span.start..span.end,
            label: label.into(),
            related: None,
            help: None,
        });
        self.diagnostics.last_mut().expect("just pushed")
    }

    /// Opens a table, reporting duplicate keys and keys that are not in `known`.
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
            self.wrong_type(node, "a table");
            return Table { span: node.span, ..Table::absent(what) };
        };
        let mut has_unknown_key = false;
        let mut seen = BTreeSet::new();
        for field in fields {
            let name = field.name.as_str();
            if !known.contains(&name) {
                has_unknown_key = true;
                let message = format!("unknown {noun} `{name}` in {what}");
                let help = match closest_match(name, known) {
                    Some(near) => format!("there is {} named `{near}`", with_article(noun)),
                    None => format!("valid {noun}s are {}", quoted(known)),
                };
                self.error(code, message, field.span, "").help = Some(help);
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
            self.missing(table, key);
        }
        self.optional(table, key, read)
    }

    fn missing(&mut self, table: Table<'_>, key: &str) {
        let message = format!("{} is missing the required key `{key}`", table.name);
        self.error("S011", message, table.span, format!("expected `{key}`"));
    }

    /// Returns the one key in `keys` that the table contains. Reports an error if there is none or
    /// more than one.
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
                self.error("S014", message, table.span, "none of these keys is present");
                None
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
                diagnostic.help = Some(format!("keep only one of them in {}", table.name));
                Some(first)
            }
        }
    }

    /// Reports that a value has the wrong type.
    pub(crate) fn wrong_type(&mut self, node: &Node, expected: &str) {
        let message = format!("expected {expected}, found {}", node.value.kind());
        self.error("S013", message, node.span, format!("expected {expected}"));
    }
}

/// Prefixes a noun with "a" or "an".
pub(crate) fn with_article(noun: &str) -> String {
    let article = if noun.starts_with(['a', 'e', 'i', 'o', 'u']) { "an" } else { "a" };
    format!("{article} {noun}")
}

/// Formats names as a comma-separated list in backticks.
pub(crate) fn quoted(names: &[&str]) -> String {
    names.iter().map(|name| format!("`{name}`")).collect::<Vec<_>>().join(", ")
}
