use serde_json::{Value as Json, json};
use squall_system::Nanos;
use squall_system::options::Delay;

use super::quantity::write_duration;
use super::reader::Reader;
use super::source::{Node, Value};

#[derive(Clone, Copy)]
enum Dist {
    Fixed,
    Uniform,
    LongTail,
}

/// Parses a delay distribution. A plain duration is shorthand for a fixed delay.
pub(crate) fn delay(reader: &mut Reader, node: &Node) -> Option<Delay> {
    if matches!(node.value, Value::String(_)) {
        return reader.duration(node).map(Delay::Fixed);
    }
    let table = reader.table(node, "this delay", &["dist", "value", "min", "median", "max"]);
    let dists = [("fixed", Dist::Fixed), ("uniform", Dist::Uniform), ("long-tail", Dist::LongTail)];
    let dist = reader.required(table, "dist", |r, n| r.keyword(n, "distribution", &dists))?;
    let keys: &[&str] = match dist {
        Dist::Fixed => &["dist", "value"],
        Dist::Uniform => &["dist", "min", "max"],
        Dist::LongTail => &["dist", "min", "median", "max"],
    };
    // The valid keys depend on `dist`, so they can only be checked now.
    for key in ["value", "min", "median", "max"] {
        if let (Some(span), false) = (table.key_span(key), keys.contains(&key)) {
            let message = format!("`{key}` does not apply to this distribution");
            reader.error("S010", message, span, "remove this key");
        }
    }
    let values: Vec<Option<Nanos>> =
        keys[1..].iter().map(|key| reader.required(table, key, Reader::duration)).collect();
    let values: Vec<Nanos> = values.into_iter().collect::<Option<_>>()?;
    if !values.is_sorted() {
        let written: Vec<String> = values.iter().map(|nanos| write_duration(*nanos)).collect();
        let message = format!("the bounds of this delay are out of order: {}", written.join(" > "));
        let label = format!("expected {}", keys[1..].join(" <= "));
        reader.error("S019", message, node.span, label);
        return None;
    }
    Some(match values[..] {
        [value] => Delay::Fixed(value),
        [min, max] => Delay::Uniform { min, max },
        [min, median, max] => Delay::LongTail { min, median, max },
        _ => unreachable!("each distribution has one to three durations"),
    })
}

/// Serializes a delay distribution in scenario syntax.
pub(crate) fn write_delay(delay: Delay) -> Json {
    match delay {
        Delay::Fixed(value) => json!({ "dist": "fixed", "value": write_duration(value) }),
        Delay::Uniform { min, max } => {
            json!({ "dist": "uniform", "min": write_duration(min), "max": write_duration(max) })
        }
        Delay::LongTail { min, median, max } => json!({
            "dist": "long-tail",
            "min": write_duration(min),
            "median": write_duration(median),
            "max": write_duration(max),
        }),
    }
}
