//! A JSON parser that records source spans.
//!
//! `serde_json` validates the syntax and decodes strings, but doesn't expose spans. The scanner
//! therefore makes a second pass over text that is known to be valid. A `null` value is treated as
//! an absent key.

use serde_json::Value as Json;

use crate::syntax::source::{Field, Node, Origin, Value};

/// A JSON syntax error and its byte offset.
pub(crate) struct JsonError {
    pub(crate) message: String,
    pub(crate) at: usize,
}

/// Parses a JSON document into a tree with spans.
pub(crate) fn parse(text: &str, origin: Origin) -> Result<Node, JsonError> {
    if let Err(error) = serde_json::from_str::<Json>(text) {
        let line_start: usize =
            text.split_inclusive('\n').take(error.line().max(1) - 1).map(str::len).sum();
        let at = (line_start + error.column().max(1) - 1).min(text.len());
        return Err(JsonError { message: error.to_string(), at });
    }

    let mut scanner = Scanner { text, at: 0, origin };
    Ok(scanner.value())
}

struct Scanner<'a> {
    text: &'a str,
    at: usize,
    origin: Origin,
}

impl Scanner<'_> {
    /// Skips whitespace and returns the next byte without consuming it.
    fn peek(&mut self) -> u8 {
        let bytes = self.text.as_bytes();
        while bytes[self.at].is_ascii_whitespace() {
            self.at += 1;
        }
        bytes[self.at]
    }

    fn value(&mut self) -> Node {
        let first = self.peek();
        let start = self.at;
        let value = match first {
            b'{' => self.table(),
            b'[' => self.list(),
            _ => self.scalar(),
        };
        Node { span: self.origin.span(start..self.at), value }
    }

    fn table(&mut self) -> Value {
        let mut fields = Vec::new();
        self.at += 1;
        while self.peek() != b'}' {
            if self.peek() == b',' {
                self.at += 1;
            }
            let Node { span, value: Value::String(name) } = self.value() else {
                unreachable!("a JSON key is a string")
            };
            assert_eq!(self.peek(), b':', "checked by serde_json");
            self.at += 1;

            let node = self.value();
            if !matches!(node.value, Value::Other("null")) {
                fields.push(Field { name, span, node });
            }
        }
        self.at += 1;
        Value::Table(fields)
    }

    fn list(&mut self) -> Value {
        let mut items = Vec::new();
        self.at += 1;
        while self.peek() != b']' {
            if self.peek() == b',' {
                self.at += 1;
            }
            items.push(self.value());
        }
        self.at += 1;
        Value::List(items)
    }

    /// Consumes a string, a number, `true`, `false` or `null`.
    fn scalar(&mut self) -> Value {
        let rest = &self.text[self.at..];
        let mut values = serde_json::Deserializer::from_str(rest).into_iter();
        let value = values.next().and_then(Result::ok).expect("checked by serde_json");
        let digits = &rest[..values.byte_offset()];
        self.at += digits.len();

        match value {
            Json::String(text) => Value::String(text),
            Json::Bool(flag) => Value::Bool(flag),
            Json::Null => Value::Other("null"),
            _ => digits.parse().map_or_else(|_| Value::Decimal(digits.to_owned()), Value::Int),
        }
    }
}
