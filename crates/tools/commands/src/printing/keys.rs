//! The documentation of the scenario keys, which is derived from the scenario schema.

use serde_json::Value;
use squall_system::OptionSpec;

use crate::printing::format;

/// The maximum number of enum values to list in a key's documentation. For a larger enum, only the
/// number of values is shown.
const MAX_CHOICES: usize = 20;

/// The largest TOML integer, which the schema uses as the maximum of an unbounded option.
const MAX_TOML_INTEGER: u64 = i64::MAX.unsigned_abs();

/// The scenario tables whose keys depend on the kind of fault or operation. `squall list keys`
/// shows only the kinds, and omits the keys of each kind.
const PER_KIND_TABLES: [&str; 3] = ["fault", "swarm", "op"];

/// The documentation of one scenario key.
pub(crate) struct KeyDoc {
    /// The dotted path, such as `cluster.nodes`, or `fault.crash.for` for a key in `[[fault]]`.
    pub(crate) path: String,
    /// A description of the allowed values.
    values: String,
    /// The default value, in TOML syntax.
    default: Option<String>,
    about: String,
}

impl KeyDoc {
    fn text(&self) -> String {
        let KeyDoc { path, values, default, about } = self;
        let default = default.as_ref().map_or(String::new(), |default| format!(" = {default}"));
        let head = format::wrap_text(&format!("{path}{default}  ({values})"), 0, 8);
        match about.is_empty() {
            true => format!("{head}\n"),
            false => format!("{head}\n    {}\n", format::wrap_text(about, 4, 4)),
        }
    }
}

/// Returns every scenario key, with each table before the keys that it contains. `options` are the
/// system's own keys in `[node]`.
pub(crate) fn all_key_docs(options: &[OptionSpec]) -> Vec<KeyDoc> {
    let schema = squall_scenario::scenario_schema(options);
    let mut keys = Vec::new();
    collect_keys(&schema, &schema, "", &mut keys);
    keys
}

/// Formats all keys except the parameters of individual faults and operations.
pub(crate) fn list_keys(options: &[OptionSpec]) -> String {
    let is_detail = |key: &KeyDoc| {
        let table = key.path.split('.').next().unwrap_or_default();
        PER_KIND_TABLES.contains(&table) && key.path.matches('.').count() > 1
    };
    all_key_docs(options).iter().filter(|key| !is_detail(key)).map(KeyDoc::text).collect()
}

/// Formats a key and all keys nested in it, or returns `None` if the key doesn't exist.
pub(crate) fn scenario_key(path: &str, options: &[OptionSpec]) -> Option<String> {
    let below = format!("{path}.");
    let is_meant = |key: &&KeyDoc| key.path == path || key.path.starts_with(&below);
    let text: String = all_key_docs(options).iter().filter(is_meant).map(KeyDoc::text).collect();
    (!text.is_empty()).then_some(text)
}

fn collect_keys(schema: &Value, table: &Value, path: &str, keys: &mut Vec<KeyDoc>) {
    let Some(properties) = table["properties"].as_object() else { return };
    for (name, value) in properties {
        let path = if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
        // A definition with a dot in its name is a key that several tables share, and not a type.
        let value = match definition(schema, value) {
            Some((name, key)) if name.contains('.') => key,
            _ => value,
        };
        let about = value["description"].as_str();
        let about = about.or_else(|| definition(schema, value)?.1["description"].as_str());
        keys.push(KeyDoc {
            path: path.clone(),
            values: describe_values(schema, value),
            default: value.get("default").map(to_toml),
            about: about.unwrap_or_default().to_owned(),
        });

        collect_keys(schema, value, &path, keys);
        collect_keys(schema, &value["items"], &path, keys);
    }
}

/// Resolves a `$ref` to a shared schema definition, and returns its name and contents.
fn definition<'a>(schema: &'a Value, value: &'a Value) -> Option<(&'a str, &'a Value)> {
    let reference = value["$ref"].as_str().or_else(|| value["allOf"][0]["$ref"].as_str())?;
    let name = reference.rsplit('/').next()?;
    Some((name, &schema["definitions"][name]))
}

/// Describes the values that a schema allows, such as `1 to 63` or `list of duration`.
fn describe_values(schema: &Value, value: &Value) -> String {
    if let Some((name, _)) = definition(schema, value) {
        return name.to_owned();
    }

    if let Some(choices) = value["enum"].as_array() {
        let names: Vec<&str> = choices.iter().filter_map(Value::as_str).collect();
        return match names.len() {
            0..=MAX_CHOICES => names.join(" | "),
            number => format!("one of {number} names"),
        };
    }

    let min = value["minimum"].as_u64().unwrap_or_default();
    match value["type"].as_str() {
        Some("integer") => match value["maximum"].as_u64().filter(|max| *max < MAX_TOML_INTEGER) {
            Some(max) => format!("{min} to {max}"),
            None => format!("at least {min}"),
        },
        Some("boolean") => "true | false".to_owned(),
        Some("string") => "text".to_owned(),
        Some("array") => format!("list of {}", describe_values(schema, &value["items"])),
        Some("object") => "table".to_owned(),
        _ => {
            let kinds = value["anyOf"].as_array().into_iter().flatten();
            let kinds: Vec<String> = kinds.map(|kind| describe_values(schema, kind)).collect();
            match &kinds[..] {
                [one, many] if *many == format!("list of {one}") => format!("{one}, or a list"),
                _ => kinds.join(", or "),
            }
        }
    }
}

/// Formats a JSON value in TOML syntax.
fn to_toml(value: &Value) -> String {
    toml::Value::try_from(value).map_or_else(|_| value.to_string(), |value| value.to_string())
}
