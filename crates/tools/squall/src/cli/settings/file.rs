//! Parses `squall.toml`, a project's default flags. `[default]` always applies, and
//! `[profile.NAME]` applies with `--profile NAME`. Each key is a flag name or `scenarios`.

use std::collections::BTreeSet;
use std::path::Path;

use toml::{Table, Value};

use super::Setting;
use crate::cli::output::CommandError;
use crate::lookup;

/// The settings file, which is looked up in the working directory.
pub(super) const NAME: &str = "squall.toml";

/// The key for the positional scenario arguments of `squall sweep`.
pub(super) const SCENARIOS: &str = "scenarios";

/// The glob suffix that selects every scenario in a directory.
const GLOB_SUFFIX: &str = "/*.toml";

/// Reads the settings of the selected profile, followed by the defaults. A missing file is only an
/// error if a profile was requested.
pub(super) fn read(
    profile: Option<&str>,
    names: &BTreeSet<String>,
) -> Result<Vec<Setting>, CommandError> {
    let text = match std::fs::read_to_string(NAME) {
        Ok(text) => text,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => match profile {
            None => return Ok(Vec::new()),
            Some(profile) => {
                return Err(settings_error(format!(
                    "file not found, but profile `{profile}` was requested"
                )));
            }
        },
        Err(error) => return Err(settings_error(format!("cannot read the file: {error}"))),
    };
    settings(&text, profile, names).map_err(settings_error)
}

fn settings_error(message: String) -> CommandError {
    CommandError::bad_input(format!("{NAME}: {message}"))
}

fn settings(
    text: &str,
    profile: Option<&str>,
    names: &BTreeSet<String>,
) -> Result<Vec<Setting>, String> {
    let file: Table = text.parse().map_err(|error: toml::de::Error| error.to_string())?;
    if let Some(key) = file.keys().find(|key| !["default", "profile"].contains(&key.as_str())) {
        return Err(format!("unknown table `{key}`: expected [default] and [profile.NAME]"));
    }
    let table = |value: &Value, name: &str| {
        value.as_table().cloned().ok_or_else(|| format!("`{name}` must be a table"))
    };
    let mut tables = Vec::new();
    let profiles = file.get("profile").map(|all| table(all, "profile")).transpose()?;
    for (name, value) in profiles.unwrap_or_default() {
        let table_name = format!("profile.{name}");
        tables.push((table(&value, &table_name)?, table_name, Some(&*name) == profile));
    }
    if let Some(name) = profile.filter(|_| !tables.iter().any(|(.., is_chosen)| *is_chosen)) {
        return Err(format!("cannot find [profile.{name}]"));
    }
    if let Some(value) = file.get("default") {
        tables.push((table(value, "default")?, "default".to_owned(), true));
    }
    let mut found = Vec::new();
    // Validate unused profiles too, so that a typo is caught before a nightly job needs the
    // profile.
    for (table, table_name, is_chosen) in tables {
        let settings = table.iter().map(|(key, value)| setting(key, value, &table_name, names));
        let settings = settings.collect::<Result<Vec<_>, _>>()?;
        found.extend(settings.into_iter().filter(|_| is_chosen));
    }
    Ok(found)
}

fn setting(
    key: &str,
    value: &Value,
    table_name: &str,
    names: &BTreeSet<String>,
) -> Result<Setting, String> {
    if !names.contains(key) || key == "profile" {
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        let hint = squall_trace::closest_match(key, &names);
        let hint = hint.map_or(String::new(), |near| format!("; did you mean `{near}`?"));
        return Err(format!("unknown flag `{key}` in [{table_name}]{hint}"));
    }
    let items = match value {
        Value::Array(items) => &items[..],
        one => std::slice::from_ref(one),
    };
    let mut values = Vec::new();
    for item in items {
        match item {
            Value::String(text) if key == SCENARIOS => values.extend(expand_glob(text)),
            Value::String(text) => values.push(text.clone()),
            Value::Integer(_) | Value::Boolean(_) | Value::Float(_) => {
                values.push(item.to_string())
            }
            _ => {
                return Err(format!(
                    "`{key}` in [{table_name}] must be a string, number, boolean or list"
                ));
            }
        }
    }
    if values.is_empty() {
        return Err(format!("`{key}` in [{table_name}] is empty or matches no files"));
    }
    Ok(Setting { name: key.to_owned(), values, origin: format!("{NAME} [{table_name}]") })
}

/// Expands a `DIR/*.toml` pattern, as a shell would on the command line.
fn expand_glob(text: &str) -> Vec<String> {
    let Some(directory) = text.strip_suffix(GLOB_SUFFIX) else { return vec![text.to_owned()] };
    let files = lookup::files(Path::new(directory)).into_iter();
    files.map(|path| path.to_string_lossy().into_owned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str, profile: Option<&str>) -> Result<Vec<(String, String)>, String> {
        let names = ["budget", "jobs", "seeds", "set"].map(str::to_owned).into();
        let found = settings(text, profile, &names)?;
        Ok(found.into_iter().map(|setting| (setting.name, setting.values.join(" "))).collect())
    }

    const FILE: &str = "[default]\njobs = 2\nset = ['a=1', 'b=2']\n[profile.pr]\nbudget = '3m'\n\
                        jobs = 4\n[profile.nightly]\nbudget = '2h'\n";

    #[test]
    fn profile_takes_precedence_over_defaults() {
        let pairs = |pairs: &[(&str, &str)]| {
            Ok(pairs.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect())
        };
        assert_eq!(read(FILE, None), pairs(&[("jobs", "2"), ("set", "a=1 b=2")]));
        let of_profile = [("budget", "3m"), ("jobs", "4"), ("jobs", "2"), ("set", "a=1 b=2")];
        assert_eq!(read(FILE, Some("pr")), pairs(&of_profile));
    }

    #[test]
    fn errors_are_reported_even_in_unused_profiles() {
        for (text, expected) in [
            ("[profile.x]\njbos = 2", "unknown flag `jbos` in [profile.x]; did you mean `jobs`?"),
            ("[defualt]\njobs = 2", "unknown table `defualt`"),
            ("jobs = 2", "unknown table `jobs`"),
            ("[default]\njobs = { n = 2 }", "must be a string, number, boolean or list"),
            ("[default]\nset = []", "is empty"),
            ("[default", "TOML parse error"),
        ] {
            let message = read(text, None).expect_err(text);
            assert!(message.contains(expected), "{text}: {message}");
        }
        assert_eq!(read(FILE, Some("prr")), Err("cannot find [profile.prr]".to_owned()));
    }
}
