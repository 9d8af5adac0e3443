//! A replica's state as tables of rows, and the differences between such states.
//!
//! A server offers its state as JSON of the shape table, row key, row:
//!
//! ```json
//! {"users": {"ann": {"email": "ann@example.com", "epoch": 6}}, "next-id": 7}
//! ```
//!
//! [`rows`] flattens that, and [`compare`] finds the differences between several versions of a row. A
//! difference is named after its table and field, such as `users.epoch`. The name leaves out the row's
//! key, so that a bug has the same signature in every run.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value};
use squall_system::Digest;
use squall_system::diagnostics::format_truncated;

/// The length above which a value is replaced by its start and its hash.
const MAX_VALUE_BYTES: usize = 200;

/// The length of the longest name of a table or a field in a signature.
const MAX_NAME_CHARS: usize = 64;

/// The text that stands for a row or a field that a replica lacks.
pub const MISSING: &str = "missing";

/// The JSON of each row, under a key such as `users["ann"]`. A table that is not an object is a single
/// row, whose key is the table's name.
pub type Rows = BTreeMap<String, String>;

/// Flattens the `tables` of a state. A table that is `null` or `[]` is empty, as `{}` is.
///
/// # Errors
///
/// Fails if the name of a table can't be part of a signature.
pub fn rows(tables: Map<String, Value>) -> Result<Rows, InvalidTable> {
    let mut rows = Rows::new();
    for (table, mut contents) in tables {
        if table.is_empty() || name_for(&table) != table {
            return Err(InvalidTable(format_truncated(table, 2 * MAX_NAME_CHARS)));
        }

        contents.sort_all_objects();
        match contents {
            Value::Null => {}
            Value::Array(items) if items.is_empty() => {}
            Value::Object(contents) => {
                for (key, row) in contents {
                    let key = shorten(Value::String(key));
                    rows.insert(format!("{table}[{key}]"), format_row(row));
                }
            }
            other => {
                rows.insert(table, format_row(other));
            }
        }
    }
    Ok(rows)
}

/// The error for a table whose name can't be part of a signature.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the name of the table {0:?} must have 1 to {MAX_NAME_CHARS} letters, digits, `-`, `_` or `/`"
)]
pub struct InvalidTable(String);

fn format_row(row: Value) -> String {
    // A row that is short as a whole has no long field.
    let text = row.to_string();
    if text.len() <= MAX_VALUE_BYTES {
        return text;
    }

    let Value::Object(fields) = row else { return shorten(row).to_string() };
    let fields = fields.into_iter().map(|(field, value)| (field, shorten(value)));
    Value::Object(fields.collect()).to_string()
}

fn shorten(value: Value) -> Value {
    let text = value.to_string();
    if text.len() <= MAX_VALUE_BYTES {
        return value;
    }

    let hash = Digest::new().add_bytes(text.as_bytes()).finish();
    let start = format_truncated(value.as_str().unwrap_or(&text), MAX_VALUE_BYTES / 4);
    Value::String(format!("{start} (hash {hash:016x})"))
}

/// Converts the name of a table or a field to the form that it has in a signature.
fn name_for(text: &str) -> String {
    let is_kept = |c: char| match c.is_ascii() {
        true => c.is_ascii_alphanumeric() || "-_/".contains(c),
        false => !c.is_control() && !c.is_whitespace(),
    };
    text.chars().take(MAX_NAME_CHARS).map(|c| if is_kept(c) { c } else { '-' }).collect()
}

/// Returns the name that tells `field` from the others in its row that have the same [`name_for`].
fn distinct_name_for(field: &str) -> String {
    let name = name_for(field);
    if name == field {
        return name;
    }
    format!("{name}-{:08x}", Digest::new().add_bytes(field.as_bytes()).finish() >> 32)
}

/// Returns the name of every [`Difference`] that a state with these `tables` can show.
#[must_use]
pub fn names(tables: &Map<String, Value>) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for (table, contents) in tables {
        names.insert(table.clone());
        if !contents.as_object().is_some_and(Map::is_empty) {
            names.insert(format!("{table}.*"));
        }

        let rows = contents.as_object().into_iter().flat_map(Map::values);
        for field in BTreeSet::from_iter(rows.filter_map(Value::as_object).flat_map(Map::keys)) {
            names.insert(format!("{table}.{}", name_for(field)));
            names.insert(format!("{table}.{}", distinct_name_for(field)));
        }
    }
    names
}

/// Returns the name of the table that has the row with this `key`.
#[must_use]
pub fn table_of(key: &str) -> &str {
    key.split_once('[').map_or(key, |(table, _)| table)
}

/// A value on which the holders of a row disagree.
#[derive(Debug)]
pub struct Difference<H> {
    /// The location for a signature, such as `users` or `users.email`.
    pub name: String,
    /// The row or field that differs, such as `users["ann"].email`.
    pub place: String,
    /// Each of at least two values, with its holders.
    pub values: BTreeMap<String, Vec<H>>,
}

/// Compares the `versions` of the row `key`, each of which has a holder, such as a node.
///
/// A row that some holders lack is one difference, which is named after the table. Its fields are still
/// compared among the others.
pub fn compare<H: Copy>(key: &str, versions: &[(H, Option<&str>)]) -> Vec<Difference<H>> {
    if versions.iter().all(|(_, row)| *row == versions[0].1) {
        return Vec::new();
    }

    // Compare the rows as a whole. Any two that have fields count as equal here.
    let mut values: BTreeMap<String, Vec<H>> = BTreeMap::new();
    let mut objects = Vec::new();
    for &(holder, row) in versions {
        let object = row.and_then(|row| serde_json::from_str::<Map<_, _>>(row).ok());
        let text = if object.is_some() { "present" } else { row.unwrap_or(MISSING) };
        values.entry(text.to_owned()).or_default().push(holder);
        objects.extend(object.map(|object| (holder, object)));
    }
    let table = table_of(key);
    let mut found = vec![Difference { name: table.to_owned(), place: key.to_owned(), values }];

    // Compare each field.
    let fields = BTreeSet::from_iter(objects.iter().flat_map(|(_, object)| object.keys()));
    for &field in &fields {
        let mut values: BTreeMap<String, Vec<H>> = BTreeMap::new();
        for (holder, object) in &objects {
            let text = object.get(field).map_or(MISSING.to_owned(), Value::to_string);
            values.entry(text).or_default().push(*holder);
        }
        if values.len() == 1 {
            continue;
        }

        let has_namesake =
            fields.iter().any(|other| *other != field && name_for(other) == name_for(field));
        let name = if has_namesake { distinct_name_for(field) } else { name_for(field) };
        let name = format!("{table}.{name}");
        let place = format!("{key}.{}", format_truncated(field.escape_debug(), MAX_VALUE_BYTES));
        found.push(Difference { name, place, values });
    }

    found.retain(|difference| difference.values.len() > 1);
    found
}

/// Returns the end of a message about a difference, which lists the `names` of earlier ones.
pub fn describe_earlier<'a>(names: impl IntoIterator<Item = &'a String>) -> String {
    const MAX_LIST_BYTES: usize = 300;

    let names = Vec::from_iter(BTreeSet::from_iter(names.into_iter().map(String::as_str)));
    if names.is_empty() {
        return String::new();
    }
    format!("; already different: {}", format_truncated(names.join(", "), MAX_LIST_BYTES))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(state: &str) -> Result<Rows, InvalidTable> {
        rows(serde_json::from_str(state).unwrap())
    }

    /// Returns the name of each difference between the `states`.
    fn differences(states: &[&str]) -> Vec<String> {
        let states = Vec::from_iter(states.iter().map(|state| parse(state).unwrap()));
        let mut names = Vec::new();
        for key in BTreeSet::from_iter(states.iter().flat_map(Rows::keys)) {
            let versions = states.iter().map(|rows| ((), rows.get(key).map(String::as_str)));
            let found = compare(key, &Vec::from_iter(versions));
            names.extend(found.into_iter().map(|difference| difference.name));
        }
        names
    }

    #[test]
    fn difference_is_named_after_its_table_and_field() {
        let cases: [(&[&str], &[&str]); 8] = [
            (&[r#"{"t":{"a":{"x":1,"y":2}}}"#, r#"{"t":{"a":{"y":2,"x":1}}}"#], &[]),
            (&[r#"{"t":{}}"#, r#"{"t":null}"#, r#"{"t":[]}"#, "{}"], &[]),
            (&[r#"{"t":1}"#, r#"{"t":2}"#], &["t"]),
            (&[r#"{"t":{"a":1}}"#, r#"{"t":{"a":"1"}}"#], &["t"]),
            (&[r#"{"t":{"a":{"x":1,"y":2}}}"#, r#"{"t":{"a":{"x":2}}}"#], &["t.x", "t.y"]),
            (&[r#"{"t":{"a":{"x":{"z":1}}}}"#, r#"{"t":{"a":{"x":{"z":2}}}}"#], &["t.x"]),
            (&[r#"{"t":{"a":{"x":1}}}"#, r#"{"t":{"a":{"x":2}}}"#, "{}"], &["t", "t.x"]),
            (&[r#"{"t":{"a":{"x.*":1}}}"#, r#"{"t":{"a":{"x.*":2}}}"#], &["t.x--"]),
        ];
        for (states, expected) in cases {
            assert_eq!(differences(states), expected, "{states:?}");
        }
    }

    #[test]
    fn different_fields_never_share_a_name() {
        let long = "x".repeat(MAX_NAME_CHARS);
        for [one, other] in
            [["角色", "邮箱"], ["a.b", "a-b"], ["a b", "a:b"], [&long, &format!("{long}y")]]
        {
            let state = |value| format!(r#"{{"t":{{"k":{{"{one}":{value},"{other}":{value}}}}}}}"#);
            let found = BTreeSet::from_iter(differences(&[&state(1), &state(2)]));
            assert_eq!(found.len(), 2, "{found:?}");
            assert!(found.is_subset(&names(&serde_json::from_str(&state(1)).unwrap())));
        }
    }

    #[test]
    fn long_value_is_shortened_but_still_compared() {
        let padding = "é".repeat(1000);
        let state = |end| format!(r#"{{"t":{{"{padding}":{{"x":"{padding}{end}","y":1}}}}}}"#);

        let (key, row) = parse(&state(1)).unwrap().pop_first().unwrap();
        assert!(key.len() + row.len() < 2 * MAX_VALUE_BYTES, "{key} {row}");
        assert_eq!(differences(&[&state(1), &state(2)]), ["t.x"]);
    }

    #[test]
    fn table_needs_a_name_that_suits_a_signature() {
        for name in ["", "a.b", "a b", "a*"] {
            assert_eq!(parse(&format!(r#"{{"{name}":1}}"#)), Err(InvalidTable(name.to_owned())));
        }
    }
}
