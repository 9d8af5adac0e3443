//! Finds the unknown and the missing keys of a description, by comparing it with its JSON Schema.
//!
//! Serde would stop at the first such key, and only describes it in prose. The schema is derived from
//! the [same types](super::file), so it lists exactly the keys that serde accepts.

use serde_json::{Map, Value as Schema};
use squall_scenario::Diagnostic;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

/// Returns an error for each unknown key, missing key and unknown keyword in `document`.
pub(super) fn check(document: Spanned<DeTable<'_>>) -> Vec<Diagnostic> {
    let root = super::description_schema();
    let mut checker = KeyChecker { root: &root, errors: Vec::new() };

    let document = Spanned::new(0..0, DeValue::Table(document.into_inner()));
    checker.check_value(&document, &root, &[]);
    checker.errors
}

struct KeyChecker<'a> {
    root: &'a Schema,
    errors: Vec<Diagnostic>,
}

impl<'a> KeyChecker<'a> {
    /// Checks the value at `path`. A value of the wrong type is left to serde.
    fn check_value(&mut self, value: &Spanned<DeValue<'_>>, schema: &'a Schema, path: &[&str]) {
        if let Some(reference) = schema["$ref"].as_str() {
            let target = self.root.pointer(reference.trim_start_matches('#'));
            return self.check_value(value, target.expect("a reference has a target"), path);
        }

        // The alternatives have different types, so at most one of them describes this value.
        for alternative in schema["anyOf"].as_array().into_iter().flatten() {
            self.check_value(value, alternative, path);
        }

        match value.get_ref() {
            DeValue::Table(table) => {
                if let Some(known) = schema["properties"].as_object() {
                    self.check_keys(Spanned::new(value.span(), table), known, schema, path);
                }
                for (key, entry) in table {
                    let key = key.get_ref().as_ref();
                    let inner = schema["properties"].get(key);
                    let inner = inner.unwrap_or(&schema["additionalProperties"]);
                    self.check_value(entry, inner, &[path, &[key]].concat());
                }
            }
            DeValue::Array(items) => {
                for item in items.iter() {
                    self.check_value(item, &schema["items"], path);
                }
            }
            DeValue::String(word) => {
                let known = strings(&schema["enum"]);
                if !known.is_empty() && !known.contains(&word.as_ref()) {
                    let place = format!("`{}`", path.join("."));
                    let error = Diagnostic::unknown("S017", "value", word, &place, &known);
                    self.errors.push(Diagnostic { span: value.span(), ..error });
                }
            }
            _ => {}
        }
    }

    /// Checks the keys of a table that may only have the `known` ones.
    fn check_keys(
        &mut self,
        table: Spanned<&DeTable<'_>>,
        known: &Map<String, Schema>,
        schema: &Schema,
        path: &[&str],
    ) {
        let known: Vec<&str> = known.keys().map(String::as_str).collect();
        let place = match path {
            [] => "the description".to_owned(),
            _ => format!("[{}]", path.join(".")),
        };

        let errors = self.errors.len();
        for key in table.get_ref().keys() {
            let name = key.get_ref().as_ref();
            if known.contains(&name) {
                continue;
            }

            let mut error = Diagnostic::unknown("S010", "key", name, &place, &known);
            if self.root["properties"].get(name).is_some() {
                error.help = Some("a top-level key must precede the first [table]".to_owned());
            }
            self.errors.push(Diagnostic { span: key.span(), ..error });
        }

        // Beside an unknown key, a missing one is probably just misspelled.
        if self.errors.len() > errors {
            return;
        }

        for name in strings(&schema["required"]) {
            if !table.get_ref().contains_key(name) {
                self.errors.push(Diagnostic {
                    span: table.span(),
                    ..Diagnostic::missing_key(name, &place)
                });
            }
        }
    }
}

/// Returns the strings in a list of a schema, which may be absent.
fn strings(list: &Schema) -> Vec<&str> {
    list.as_array().into_iter().flatten().filter_map(Schema::as_str).collect()
}
