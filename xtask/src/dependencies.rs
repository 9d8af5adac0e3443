//! What comes with the libraries that are used: their licences, and known weaknesses. `.cargo/deny.toml` says what is
//! accepted, and why. It is the file of `cargo deny`, which knows the weaknesses; licences are compared here, so that
//! they are checked everywhere.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::{fast, process};

/// What is accepted.
const ACCEPTED: &str = ".cargo/deny.toml";

/// Checks the licence of every library.
/// Fails with those that are not accepted.
pub(crate) fn licences() -> Result<String, String> {
    let text =
        std::fs::read_to_string(process::root().join(ACCEPTED)).map_err(|e| e.to_string())?;
    let file: toml::Table = text.parse().map_err(|error| format!("{ACCEPTED}: {error}"))?;
    let accepted = file["licenses"]["allow"].as_array().ok_or("no licence is accepted")?;
    let accepted: Vec<&str> = accepted.iter().filter_map(toml::Value::as_str).collect();
    let metadata = metadata()?;
    let packages = packages(&metadata);
    let refused = packages.iter().filter_map(|package| {
        let licence = package["license"].as_str().unwrap_or("none");
        let is_accepted = holds(licence, &accepted);
        (!is_accepted)
            .then(|| format!("{}: licence {licence} is not in {ACCEPTED}", package["name"]))
    });
    let refused: Vec<String> = refused.collect();
    match refused.is_empty() {
        true => Ok(format!("licences: {} packages, all accepted", packages.len())),
        false => Err(refused.join("\n")),
    }
}

/// The machine on which this runs, as the compiler calls it.
pub(crate) fn host() -> Result<String, String> {
    let (_, said, _) = process::output(&mut process::cargo(&["-vV"]))?;
    let host = said.lines().find_map(|line| line.strip_prefix("host: "));
    host.map(str::to_owned).ok_or_else(|| "cargo has no host".to_owned())
}

/// Everything that is built on this machine, as cargo knows it.
fn metadata() -> Result<Value, String> {
    let arguments = ["metadata", "--format-version=1", "--locked", "--filter-platform", &host()?];
    let (code, text, complaint) = process::output(process::cargo(&arguments).arg(fast::FEATURES))?;
    if code != 0 {
        return Err(complaint);
    }
    serde_json::from_str(&text).map_err(|error| error.to_string())
}

fn packages(metadata: &Value) -> &[Value] {
    metadata["packages"].as_array().map_or(&[], Vec::as_slice)
}

/// All libraries of which `squall` is made, in the format CycloneDX.
pub(crate) fn contents() -> Result<String, String> {
    let metadata = metadata()?;
    let nodes = metadata["resolve"]["nodes"].as_array().ok_or("cargo resolves nothing")?;
    let squall = packages(&metadata).iter().find(|package| package["name"] == "squall");
    let mut open = vec![squall.ok_or("there is no squall")?["id"].clone()];
    let mut seen = BTreeSet::new();
    while let Some(id) = open.pop() {
        if !seen.insert(id.to_string()) {
            continue;
        }
        let node = nodes.iter().find(|node| node["id"] == id).ok_or("a node is missing")?;
        for used in node["deps"].as_array().into_iter().flatten() {
            let kinds = used["dep_kinds"].as_array().into_iter().flatten();
            // Not what only tests or build scripts need.
            if kinds.clone().any(|kind| kind["kind"].is_null()) {
                open.push(used["pkg"].clone());
            }
        }
    }
    let parts =
        packages(&metadata).iter().filter(|package| seen.contains(&package["id"].to_string()));
    let component = |package: &Value| {
        let [name, version] =
            ["name", "version"].map(|key| package[key].as_str().unwrap_or_default());
        json!({
            "type": if name == "squall" { "application" } else { "library" },
            "name": name,
            "version": version,
            "purl": format!("pkg:cargo/{name}@{version}"),
            "licenses": [{ "expression": package["license"].as_str().unwrap_or("NONE").replace('/', " OR ") }],
        })
    };
    let list = json!({
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "components": parts.map(component).collect::<Vec<_>>(),
    });
    serde_json::to_string_pretty(&list).map_err(|error| error.to_string())
}

/// Whether an expression such as `(MIT OR Apache-2.0) AND Unicode-3.0` can be fulfilled by what is accepted. `OR`
/// binds less than `AND`; in old manifests it is a `/`.
fn holds(expression: &str, accepted: &[&str]) -> bool {
    let expression = expression.trim();
    for (word, is_either) in [(" OR ", true), ("/", true), (" AND ", false)] {
        let parts = split(expression, word);
        if parts.len() > 1 {
            let mut parts = parts.iter().map(|part| holds(part, accepted));
            return if is_either { parts.any(|holds| holds) } else { parts.all(|holds| holds) };
        }
    }
    match expression.strip_prefix('(').and_then(|rest| rest.strip_suffix(')')) {
        Some(inner) => holds(inner, accepted),
        None => accepted.contains(&expression),
    }
}

/// The parts between a word, where it is in no parentheses.
fn split<'a>(text: &'a str, word: &str) -> Vec<&'a str> {
    let mut parts = Vec::new();
    let mut start = 0;
    for (at, _) in text.match_indices(word) {
        let before = &text[..at];
        if before.matches('(').count() == before.matches(')').count() {
            parts.push(&text[start..at]);
            start = at + word.len();
        }
    }
    parts.push(&text[start..]);
    parts
}

/// Asks `cargo deny`, which has a copy of the advisories, about known weaknesses.
/// Fails if there is one that is not accepted.
pub(crate) fn advisories() -> Result<String, String> {
    if process::output(&mut process::cargo(&["deny", "--version"]))?.0 != 0 {
        return Ok("SKIP advisories: cargo-deny is not installed".to_owned());
    }
    let (code, stdout, stderr) = process::output(&mut process::cargo(&[
        "deny",
        "--offline",
        "check",
        "advisories",
        "bans",
        "sources",
    ]))?;
    match code {
        0 => Ok("advisories: none that is not accepted".to_owned()),
        _ if stderr.contains("advisory database") && stderr.contains("fetch") => {
            Ok("SKIP advisories: there is no copy of them; `cargo deny fetch` gets one".to_owned())
        }
        _ => Err(format!("{stdout}{stderr}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn licences_are_accepted_as_a_whole() {
        let accepted = ["MIT", "Unicode-3.0"];
        for (expression, expected) in [
            ("MIT", true),
            ("MIT/Apache-2.0", true),
            ("Apache-2.0 WITH LLVM-exception OR MIT", true),
            ("(MIT OR Apache-2.0) AND Unicode-3.0", true),
            ("MIT AND Apache-2.0", false),
            ("(MIT OR Apache-2.0) AND ISC", false),
            ("GPL-3.0", false),
            ("none", false),
        ] {
            assert_eq!(holds(expression, &accepted), expected, "{expression}");
        }
    }

    #[test]
    fn the_licences_of_all_libraries_are_accepted() {
        licences().expect("each has a licence that is accepted");
    }
}
