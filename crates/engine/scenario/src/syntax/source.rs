//! A tree of values with source spans, built from either TOML or JSON.
//!
//! Decimal numbers are stored as text, so that `0.02` can later be converted exactly, without
//! floating-point arithmetic.

use std::ops::Range;

use toml::Spanned;
use toml::de::{DeTable, DeValue};

/// A byte range in the scenario file or in a `--set` flag.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Span {
    /// Identifies the input that contains the span: 0 for the file, or `n` for the n-th `--set`
    /// flag.
    pub(crate) source: usize,
    pub(crate) start: usize,
    /// The byte offset just past the end of the span.
    pub(crate) end: usize,
}

/// A value with its source span.
#[derive(Clone, Debug)]
pub(crate) struct Node {
    pub(crate) span: Span,
    pub(crate) value: Value,
}

#[derive(Clone, Debug)]
pub(crate) enum Value {
    String(String),
    Int(i128),
    /// A non-integer number, as written in the source.
    Decimal(String),
    Bool(bool),
    List(Vec<Node>),
    Table(Vec<Field>),
    /// A value of a type that scenarios never use. Holds the type's name for diagnostics.
    Other(&'static str),
}

/// A key and its value in a table. The span covers the key.
#[derive(Clone, Debug)]
pub(crate) struct Field {
    pub(crate) name: String,
    pub(crate) span: Span,
    pub(crate) node: Node,
}

impl Node {
    /// Returns the fields of a table, or an empty slice for any other value.
    pub(crate) fn fields(&self) -> &[Field] {
        match &self.value {
            Value::Table(fields) => fields,
            _ => &[],
        }
    }

    /// Returns the value of a key, if this is a table that contains it.
    pub(crate) fn get(&self, key: &str) -> Option<&Node> {
        self.fields().iter().find(|field| field.name == key).map(|field| &field.node)
    }

    /// Returns the items of a list. Any other value counts as a list of one item.
    pub(crate) fn items(&self) -> &[Node] {
        match &self.value {
            Value::List(items) => items,
            _ => std::slice::from_ref(self),
        }
    }
}

impl Value {
    /// Returns the name of the value's type for diagnostics, including an article, as in "a
    /// string".
    pub(crate) fn kind(&self) -> &'static str {
        match self {
            Value::String(_) => "a string",
            Value::Int(_) => "an integer",
            Value::Decimal(_) => "a number",
            Value::Bool(_) => "a boolean",
            Value::List(_) => "a list",
            Value::Table(_) => "a table",
            Value::Other(name) => name,
        }
    }
}

/// The file or `--set` flag that a piece of text comes from, and the text's offset within it. Used
/// to compute source spans.
#[derive(Clone, Copy)]
pub(crate) struct Origin {
    pub(crate) source: usize,
    /// The byte offset at which the text starts within its file or flag.
    pub(crate) shift: usize,
}

impl Origin {
    pub(crate) fn span(self, range: Range<usize>) -> Span {
        Span { source: self.source, start: range.start + self.shift, end: range.end + self.shift }
    }

    /// Converts a TOML table into a tree.
    pub(crate) fn toml_table(self, table: Spanned<DeTable<'_>>) -> Node {
        let span = self.span(table.span());
        Node { span, value: Value::Table(self.fields(table.into_inner())) }
    }

    /// Converts a TOML value into a tree.
    pub(crate) fn toml_value(self, value: Spanned<DeValue<'_>>) -> Node {
        let span = self.span(value.span());
        let value = match value.into_inner() {
            DeValue::String(text) => Value::String(text.into_owned()),
            DeValue::Integer(digits) => {
                match i128::from_str_radix(digits.as_str(), digits.radix()) {
                    Ok(number) => Value::Int(number),
                    Err(_) => Value::Other("an integer that is too large"),
                }
            }
            DeValue::Float(digits) => Value::Decimal(digits.as_str().to_owned()),
            DeValue::Boolean(value) => Value::Bool(value),
            DeValue::Datetime(_) => Value::Other("a date"),
            DeValue::Array(items) => {
                Value::List(items.into_iter().map(|item| self.toml_value(item)).collect())
            }
            DeValue::Table(table) => Value::Table(self.fields(table)),
        };
        Node { span, value }
    }

    fn fields(self, table: DeTable<'_>) -> Vec<Field> {
        table
            .into_iter()
            .map(|(key, value)| Field {
                span: self.span(key.span()),
                name: key.into_inner().into_owned(),
                node: self.toml_value(value),
            })
            .collect()
    }
}
