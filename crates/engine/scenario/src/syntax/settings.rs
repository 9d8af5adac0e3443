//! The syntax of node settings, which the `[node]` table and `restart` faults share.

use serde_json::Value as Json;
use squall_system::options::{MAX_INT_OPTION, OptionKind, OptionValue as Plain};

use super::codec::ValueCodec;
use super::quantity::parse_duration;
use super::reader::{Reader, Table};
use super::source::{Field, Node, Span, Value};

/// Validates a table that may contain system-specific keys in addition to the `known` ones. Returns
/// the table and the system-specific fields, in alphabetical order.
pub(crate) fn open_table<'a>(
    reader: &mut Reader,
    node: &'a Node,
    what: &'static str,
    known: &[&str],
) -> (Table<'a>, Vec<&'a Field>) {
    let mut others: Vec<_> = node.fields().iter().filter(|f| !known.contains(&&*f.name)).collect();
    others.sort_by_key(|field| &field.name);
    let mut keys = known.to_vec();
    keys.extend(others.iter().map(|field| field.name.as_str()));
    (reader.table(node, what, &keys), others)
}

/// Reads the value of a system-specific option, inferring its type from the syntax.
pub(crate) fn read_option(reader: &mut Reader, node: &Node) -> Option<Plain> {
    match &node.value {
        Value::Bool(flag) => Some(Plain::Flag(*flag)),
        Value::Int(_) => reader.int(node, 0..=MAX_INT_OPTION).map(Plain::Int),
        Value::String(text) if parse_duration(text).is_some() => {
            reader.duration(node).map(Plain::Duration)
        }
        _ => {
            reader.wrong_type(node, "a boolean, an integer or a duration, depending on the option")
        }
    }
}

/// Serializes the value of a system-specific option in the form that [`read_option`] parses.
pub(crate) fn write_option(value: Plain) -> Option<Json> {
    OptionKind::Int(0, MAX_INT_OPTION).write(&value)
}

/// Reports an error for a `restart` fault that changes a setting that must be the same on all
/// nodes.
pub(crate) fn cannot_change(reader: &mut Reader, field: &Field) {
    let message = format!("a restart cannot change `{}`", field.name);
    reader.error("S010", message, field.span, "this setting must be the same on all nodes").help =
        Some("set it in the [node] table instead".to_owned());
}

/// Reports an error unless the election timeout is longer than the heartbeat interval.
pub(crate) fn check_ticks(reader: &mut Reader, election: u64, heartbeat: u64, span: Span) {
    if heartbeat >= election {
        let message = format!(
            "the election timeout ({election} ticks) is not longer than the heartbeat interval \
             ({heartbeat} ticks)"
        );
        let label = "the election timeout must be longer than the heartbeat interval";
        reader.error("S018", message, span, label);
    }
}
