//! Applies `--set key.path=value` overrides to a parsed scenario file.
//!
//! Overrides modify the value tree before it is validated, and carry their own spans. They are
//! therefore checked like values from the file, and an error points at the flag.

use toml::de::DeValue;

use crate::syntax::reader::Reader;
use crate::syntax::source::{Field, Node, Origin, Span, Value};

/// Formats an override as `key=value`.
pub(crate) fn flag_text((key, value): &(String, String)) -> String {
    format!("{key}={value}")
}

/// Applies the `--set` flags to the value tree, in order. The n-th flag is identified as source `n`
/// in diagnostics.
pub(crate) fn apply_all(reader: &mut Reader, root: &mut Node, flags: &[(String, String)]) {
    (1..).zip(flags).for_each(|(source, flag)| apply(reader, root, source, flag));
}

/// Applies an override to the tree. `source` is the 1-based position of the flag.
fn apply(reader: &mut Reader, root: &mut Node, source: usize, flag: &(String, String)) {
    let (key, text) = flag;
    let whole = Span { source, start: 0, end: key.len() };

    let mut at = 0;
    let mut segments = Vec::new();
    for name in key.split('.') {
        segments.push((name, Span { source, start: at, end: at + name.len() }));
        at += name.len() + 1;
    }
    if segments.iter().any(|(name, _)| name.is_empty()) {
        reader.error("S026", format!("invalid key path `{key}`"), whole, "");
        return;
    }

    let value = value_of(text, Origin { source, shift: key.len() + 1 });
    walk(reader, root, key, segments, whole, value);
}

/// Stores a value under a key path that is known to be well-formed.
pub(crate) fn put(reader: &mut Reader, root: &mut Node, key: &str, whole: Span, value: Node) {
    let segments = key.split('.').map(|name| (name, whole)).collect();
    walk(reader, root, key, segments, whole, value);
}

fn walk(
    reader: &mut Reader,
    root: &mut Node,
    key: &str,
    segments: Vec<(&str, Span)>,
    whole: Span,
    value: Node,
) {
    let mut node = root;
    for (name, span) in segments {
        match step(node, name, span, whole) {
            Ok(next) => node = next,
            Err(message) => {
                reader.error("S026", format!("cannot override `{key}`: {message}"), span, "");
                return;
            }
        }
    }
    *node = value;
}

/// Returns the table value or list item that the path segment `name` refers to. A missing table key
/// is created; a missing list item is an error.
fn step<'a>(
    node: &'a mut Node,
    name: &str,
    span: Span,
    whole: Span,
) -> Result<&'a mut Node, String> {
    match &mut node.value {
        Value::Table(fields) => {
            let position = fields.iter().position(|field| field.name == name);
            let position = position.unwrap_or_else(|| {
                let node = Node { span: whole, value: Value::Table(Vec::new()) };
                fields.push(Field { name: name.to_owned(), span, node });
                fields.len() - 1
            });
            Ok(&mut fields[position].node)
        }
        Value::List(items) => {
            let count = items.len();
            let item = name.parse::<usize>().ok().and_then(|index| items.get_mut(index));
            item.ok_or_else(|| match count {
                0 => "the list is empty".to_owned(),
                _ => format!("invalid list index `{name}`: expected 0 to {}", count - 1),
            })
        }
        other => Err(format!("cannot set `{name}` inside {}", other.kind())),
    }
}

/// Parses an override's value as TOML, falling back to a plain string.
fn value_of(text: &str, origin: Origin) -> Node {
    match DeValue::parse(text) {
        Ok(value) if !matches!(value.get_ref(), DeValue::Datetime(_)) => origin.toml_value(value),
        _ => Node { span: origin.span(0..text.len()), value: Value::String(text.to_owned()) },
    }
}
