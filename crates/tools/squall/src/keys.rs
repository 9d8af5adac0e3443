//! The keys of a scenario and the fields of a trace, for people. Everything is taken from the schemas, and
//! so from the declarations: nothing can be described here that does not exist.

use serde_json::Value;

use crate::words;

/// More choices than this are counted and not listed.
const CHOICES_MAX: usize = 20;

/// Tables whose entries have one of many kinds: a list of all keys has the kinds alone.
const OF_KINDS: [&str; 3] = ["fault", "swarm", "op"];

/// A key of a scenario.
pub(crate) struct Key {
    /// Its place, such as `cluster.nodes`, or `fault.crash.for` in `[[fault]]`.
    pub(crate) path: String,
    /// What it may be.
    values: String,
    /// What it is if it is not given, as in a file.
    default: Option<String>,
    /// What it means.
    about: String,
}

/// Every key, each after the table that it is in.
pub(crate) fn all() -> Vec<Key> {
    let schema = squall_scenario::scenario_schema(crate::program::declared_options());
    let mut keys = Vec::new();
    gather(&schema, &schema, "", &mut keys);
    keys
}

/// All keys but those of single faults and operations.
pub(crate) fn listed() -> String {
    let is_detail = |key: &Key| {
        let table = key.path.split('.').next().unwrap_or_default();
        OF_KINDS.contains(&table) && key.path.matches('.').count() > 1
    };
    all().iter().filter(|key| !is_detail(key)).map(Key::text).collect()
}

/// A key and all below it; `None` if there is no such key.
pub(crate) fn explained(path: &str) -> Option<String> {
    let below = format!("{path}.");
    let is_meant = |key: &&Key| key.path == path || key.path.starts_with(&below);
    let text: String = all().iter().filter(is_meant).map(Key::text).collect();
    (!text.is_empty()).then_some(text)
}

/// A kind of event, with its fields; `None` if there is no such kind.
pub(crate) fn event(kind: &str) -> Option<String> {
    let schema = squall_trace::trace_schema();
    let lines = schema["oneOf"].as_array()?;
    let line = lines.iter().find(|line| line["properties"]["k"]["const"] == kind)?;
    let about = |value: &Value| value["description"].as_str().unwrap_or_default().to_owned();
    let mut text = format!("{kind}: {}\n", about(line));
    let fields = line["properties"].as_object()?;
    for (name, value) in fields.iter().filter(|(name, _)| *name != "k") {
        text.push_str(&format!("  {name:<10} {}\n", words::folded(&about(value), 13, 13)));
    }
    Some(text)
}

impl Key {
    fn text(&self) -> String {
        let Key { path, values, default, about } = self;
        let default = default.as_ref().map_or(String::new(), |default| format!(" = {default}"));
        let head = words::folded(&format!("{path}{default}  ({values})"), 0, 8);
        match about.is_empty() {
            true => format!("{head}\n"),
            false => format!("{head}\n    {}\n", words::folded(about, 4, 4)),
        }
    }
}

fn gather(schema: &Value, table: &Value, path: &str, keys: &mut Vec<Key>) {
    let Some(properties) = table["properties"].as_object() else { return };
    for (name, value) in properties {
        let path = if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
        let about = value["description"].as_str();
        let about = about.or_else(|| definition(schema, value)?.1["description"].as_str());
        keys.push(Key {
            path: path.clone(),
            values: values(schema, value),
            default: value.get("default").map(written),
            about: about.unwrap_or_default().to_owned(),
        });
        gather(schema, value, &path, keys);
        gather(schema, &value["items"], &path, keys);
    }
}

/// The shared kind of value that is meant, with its name.
fn definition<'a>(schema: &'a Value, value: &'a Value) -> Option<(&'a str, &'a Value)> {
    let reference = value["$ref"].as_str().or_else(|| value["allOf"][0]["$ref"].as_str())?;
    let name = reference.rsplit('/').next()?;
    Some((name, &schema["definitions"][name]))
}

/// What a value may be, in a few words.
fn values(schema: &Value, value: &Value) -> String {
    if let Some((name, _)) = definition(schema, value) {
        return name.to_owned();
    }
    if let Some(choices) = value["enum"].as_array() {
        let names: Vec<&str> = choices.iter().filter_map(Value::as_str).collect();
        return match names.len() {
            0..=CHOICES_MAX => names.join(" | "),
            number => format!("one of {number} names"),
        };
    }
    let least = value["minimum"].as_u64().unwrap_or_default();
    match value["type"].as_str() {
        Some("integer") => match value["maximum"].as_u64().filter(|most| *most < options_max()) {
            Some(most) => format!("{least} to {most}"),
            None => format!("from {least}"),
        },
        Some("boolean") => "true | false".to_owned(),
        Some("string") => "text".to_owned(),
        Some("array") => format!("list of {}", values(schema, &value["items"])),
        Some("object") => "table".to_owned(),
        _ => {
            let kinds = value["anyOf"].as_array().into_iter().flatten();
            let kinds: Vec<String> = kinds.map(|kind| values(schema, kind)).collect();
            match &kinds[..] {
                [one, many] if *many == format!("list of {one}") => format!("{one}, or a list"),
                _ => kinds.join(", or "),
            }
        }
    }
}

/// The largest number that a file can hold: no limit of its own.
fn options_max() -> u64 {
    i64::MAX.unsigned_abs()
}

/// A value as a scenario has it.
fn written(value: &Value) -> String {
    toml::Value::try_from(value).map_or_else(|_| value.to_string(), |value| value.to_string())
}
