//! Parsing and serialization of scenario files.
//!
//! A file is read as JSON if it starts with `{`, and as TOML otherwise. Parsing has three steps:
//!
//! 1. The text is parsed into a tree of values with source spans.
//! 2. The `--set` overrides are applied to the tree, so that they are validated like the rest of
//!    the file.
//! 3. The tree is converted into a [`Scenario`]. This step continues after an error, so that all
//!    errors are reported together.
//!
//! [`Scenario::to_json_document`] is the inverse. It writes out every option, which lets a trace
//! embed the complete scenario that it was recorded with.

pub mod case;
pub(crate) mod draw;
mod ineffective;
mod json;
mod migration;
mod overrides;
pub(crate) mod sections;
pub(crate) mod settings;

use std::borrow::Cow;
use std::ops::Range;

use serde_json::{Value, json};
use toml::de::DeTable;

use crate::assertion::Assertion;
use crate::diagnostic::{Diagnostic, Diagnostics};
use crate::expect::expect_document;
use crate::faults::{LinkOptions, ScriptedFault, fault_to_json, scripted, swarm_document};
use crate::known_failures::KnownFailure;
use crate::scenario::Scenario;
use crate::syntax::codec::Section as _;
pub use crate::syntax::quantity;
use crate::syntax::reader::Reader;
use crate::syntax::settings::write_option;
use crate::syntax::source::{Node, Origin};
use crate::text_file::{self, TextError};
use crate::workload::op_document;

/// The maximum size of a scenario file, in bytes.
pub const MAX_SCENARIO_BYTES: usize = 1 << 20;

/// Parses a scenario from the contents of a file. See [`parse_scenario`] for the parameters.
///
/// # Errors
///
/// Returns diagnostics if the bytes are not valid UTF-8 or not a valid scenario.
pub fn parse_scenario_bytes(
    file_name: &str,
    bytes: &[u8],
    overrides: &[(String, String)],
) -> Result<Scenario, Diagnostics> {
    parse_scenario(file_name, &decode_text(file_name, bytes, MAX_SCENARIO_BYTES)?, overrides)
}

/// Checks the size and encoding of a file and returns its text.
pub(crate) fn decode_text<'a>(
    file_name: &str,
    bytes: &'a [u8],
    max_bytes: usize,
) -> Result<Cow<'a, str>, Diagnostics> {
    text_file::decode(bytes, max_bytes).map_err(|error| text_diagnostic(file_name, error))
}

/// Parses a scenario from TOML or JSON text.
///
/// `file_name` appears in diagnostics, and its stem is the default scenario name. `overrides` are
/// `(key path, value)` pairs, as passed to `--set`.
///
/// # Errors
///
/// Returns the first syntax error or, if the syntax is valid, every invalid key and value. The
/// error codes are listed in [`crate::diagnostic::DIAGNOSTIC_CODES`].
pub fn parse_scenario(
    file_name: &str,
    text: &str,
    overrides: &[(String, String)],
) -> Result<Scenario, Diagnostics> {
    let text = &text_file::normalize(text);
    let root = parse_tree(file_name, text)?;
    let mut reader = Reader::new();
    let scenario = read_scenario(&mut reader, root, stem(file_name), overrides);
    finish(reader, scenario, file_name, text, overrides)
}

/// Applies `overrides` to a tree, and converts it into a scenario whose default name is `stem`.
fn read_scenario(
    reader: &mut Reader,
    mut root: Node,
    stem: &str,
    overrides: &[(String, String)],
) -> Option<Scenario> {
    overrides::apply_all(reader, &mut root, overrides);
    draw::restrict_to_overrides(&mut root, overrides);

    let mut scenario = sections::scenario(reader, &root, stem)?;
    if reader.diagnostics.is_empty() {
        scenario.draws = draw::draws(reader, &root, stem, overrides);
    }
    Some(scenario)
}

/// Returns the parsed value if no errors were reported. Otherwise, returns the reader's diagnostics
/// in source order.
pub(crate) fn finish<T>(
    reader: Reader,
    read: Option<T>,
    file_name: &str,
    text: &str,
    overrides: &[(String, String)],
) -> Result<T, Diagnostics> {
    match read {
        Some(read) if reader.diagnostics.is_empty() => Ok(read),
        _ => {
            let mut list = reader.diagnostics;
            assert!(!list.is_empty(), "parsing failed without a diagnostic");
            list.sort_by_key(|diagnostic| {
                (diagnostic.source, diagnostic.span.start, diagnostic.span.end)
            });
            list.dedup();
            let flags = overrides.iter().map(overrides::flag_text).collect();
            Err(Diagnostics { file: file_name.to_owned(), text: text.to_owned(), flags, list })
        }
    }
}

/// The errors in a serialized fault, which are displayed on one line.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", messages.join("; "))]
pub struct InvalidFault {
    messages: Vec<String>,
}

/// Parses one fault, as serialized by [`crate::fault_to_json`].
///
/// Node names are not checked against a cluster size, because no scenario is available here.
///
/// # Errors
///
/// Returns an error if `document` is not a valid `[[fault]]` entry.
pub fn parse_fault(document: &serde_json::Value) -> Result<ScriptedFault, InvalidFault> {
    let text = document.to_string();
    let node = json::parse(&text, Origin { source: 0, shift: 0 })
        .map_err(|error| InvalidFault { messages: vec![error.message] })?;

    let mut reader = Reader::new();
    let fault = scripted(&mut reader, &node, 1);
    match fault {
        Some(fault) if reader.diagnostics.is_empty() => Ok(fault),
        _ => {
            let messages = reader.diagnostics.into_iter().map(|diagnostic| diagnostic.message);
            Err(InvalidFault { messages: messages.collect() })
        }
    }
}

/// Parses TOML or JSON text into a tree of values.
pub(crate) fn parse_tree(file_name: &str, text: &str) -> Result<Node, Diagnostics> {
    let origin = Origin { source: 0, shift: 0 };
    if text.trim_start().starts_with('{') {
        json::parse(text, origin).map_err(|error| {
            let message = format!("invalid JSON: {}", error.message);
            single_error(file_name, text, "S004", message, error.at..error.at + 1)
        })
    } else {
        DeTable::parse(text).map(|table| origin.toml_table(table)).map_err(|error| {
            let message = format!("invalid TOML: {}", error.message());
            single_error(file_name, text, "S003", message, error.span().unwrap_or(0..0))
        })
    }
}

/// Creates the report for an error that prevents the file from being parsed at all.
fn single_error(
    file_name: &str,
    text: &str,
    code: &'static str,
    message: String,
    span: Range<usize>,
) -> Diagnostics {
    let list = vec![Diagnostic { span, ..Diagnostic::unlocated(code, message) }];
    Diagnostics { file: file_name.to_owned(), text: text.to_owned(), flags: Vec::new(), list }
}

/// Returns a file name without its directory and its last extension.
fn stem(file_name: &str) -> &str {
    let name = file_name.rsplit(['/', '\\']).next().unwrap_or(file_name);
    name.rsplit_once('.').map_or(name, |(stem, _)| stem)
}

fn text_diagnostic(file_name: &str, error: TextError) -> Diagnostics {
    let code = match error {
        TextError::NotUtf8 { .. } => "S001",
        TextError::TooLarge(_) => "S002",
    };
    single_error(file_name, "", code, error.to_string(), 0..0)
}

impl Scenario {
    /// Serializes the whole scenario, including default values, as a JSON document that
    /// [`crate::parse_scenario`] reads back unchanged.
    #[must_use]
    pub fn to_json_document(&self) -> Value {
        let coverage: Vec<&str> = self.required_coverage.iter().map(|known| known.name()).collect();
        let mut fields = json!({
            "name": self.name,
            "about": self.description,
            "profile": self.profile.as_deref().unwrap_or(crate::scenario::DEFAULT_PROFILE),
            "cluster": self.cluster.document(),
            "node": self.node.document(),
            "workload": self.workload.document(),
            "op": self.workload.script.iter().map(op_document).collect::<Vec<_>>(),
            "net": self.net.document(),
            "disk": self.disk.document(),
            "allow": self.allow.document(),
            "swarm": self.swarm.iter().map(swarm_document).collect::<Vec<_>>(),
            "fault": self.faults.iter().map(fault_to_json).collect::<Vec<_>>(),
            "require": { "coverage": coverage },
            "limits": self.limits.document(),
            "expect": expect_document(&self.expect, self.recovery),
        });

        for (key, value) in self.system_options.iter() {
            fields["node"][key] = write_option(value).into();
        }
        if !self.links.is_empty() {
            fields["net"]["link"] = self.links.iter().map(LinkOptions::document).collect();
        }

        if let Some(theme) = &self.theme {
            fields["theme"] = theme.as_str().into();
        }
        if self.sample_options {
            fields["sample-options"] = true.into();
        }
        if !self.draws.is_empty() {
            fields["draw"] = draw::document(&self.draws);
        }
        if !self.assertions.is_empty() {
            fields["assert"] = self.assertions.iter().map(Assertion::document).collect();
        }

        if !self.known_failures.is_empty() {
            fields["failure"] = self.known_failures.iter().map(KnownFailure::document).collect();
        }
        if let Some(injected_bug) = &self.injected_bug {
            fields["inject-bug"] = injected_bug.as_str().into();
        }
        if let Some(sut) = &self.sut {
            fields["sut"] = sut.as_str().into();
        }

        fields
    }
}

impl KnownFailure {
    /// Parses a list of entries from the contents of a file. `file_name` appears in diagnostics.
    ///
    /// # Errors
    ///
    /// Returns diagnostics for invalid TOML, or else for every invalid key, pattern and filter, and
    /// for every repeated name.
    pub fn parse_list(file_name: &str, bytes: &[u8]) -> Result<Vec<KnownFailure>, Diagnostics> {
        let text = &decode_text(file_name, bytes, MAX_SCENARIO_BYTES)?;
        let root = parse_tree(file_name, text)?;

        let mut reader = Reader::new();
        let top = reader.table(&root, "the list of known failures", &["failure"]);
        let entries = KnownFailure::read_list(&mut reader, top);
        finish(reader, Some(entries), file_name, text, &[])
    }
}
