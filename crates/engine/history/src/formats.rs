//! Reads and writes history files in Squall, Jepsen and Porcupine formats.
//!
//! [`parse_history`] parses a file. Unless the caller specifies the format, it uses
//! [`detect_format`] to identify it.
//!
//! | Format | Content |
//! |---|---|
//! | [`HistoryFormat::Trace`] | A Squall trace (detected here, but parsed by `squall-trace`) |
//! | [`HistoryFormat::History`] | Only the operation events of a trace, as JSON lines |
//! | [`HistoryFormat::JepsenEdn`] | Jepsen's `history.edn`: EDN maps, optionally in a vector or list |
//! | [`HistoryFormat::JepsenText`] | Jepsen's `history.txt`: one event per line |
//! | [`HistoryFormat::JepsenLog`] | `jepsen.log`, including the old layout in Porcupine's etcd tests |
//! | [`HistoryFormat::PorcupineKv`] | Porcupine's key-value tests: one EDN map per line |
//! | [`HistoryFormat::PorcupineJson`] | A JSON array of Porcupine operations |
//!
//! Keys and values can be any EDN or JSON value, and are compared structurally. A value that the
//! model can't represent, such as a fraction for a counter, is an error.
//!
//! If a file has no timestamps, each event's position serves as its time; see
//! [`UNTIMED_FLAG`](crate::UNTIMED_FLAG). In Jepsen's formats, a process may have only one
//! operation in flight at a time.

mod datum;
mod edn;
mod events;
mod export;
mod jepsen;
mod jepsen_log;
mod jepsen_text;
mod keys;
mod lines;
pub mod lock;
mod memory;
mod model;
mod objects;
mod porcupine;
mod unsupported;
mod value;

pub use export::{write_history_lines, write_jepsen_edn, write_porcupine_json};
pub use memory::{OPERATION_BYTES, estimate_memory};
pub use model::HistoryModel;

use std::borrow::Cow;
use std::fmt;

use squall_system::{Nanos, named};

use crate::operation::{History, Operation, Outcome};

/// The maximum size of a history file that callers should load: 1 GiB.
pub const MAX_HISTORY_BYTES: u64 = 1 << 30;

named! {
    /// The format of a file that contains a history.
    pub enum HistoryFormat {
        /// A Squall trace.
        Trace = "trace",
        /// Squall's history format: the operation events of a trace, as JSON lines.
        History = "history",
        /// Jepsen's `history.edn`.
        JepsenEdn = "jepsen-edn",
        /// Jepsen's `history.txt`.
        JepsenText = "jepsen-txt",
        /// Jepsen's `jepsen.log`.
        JepsenLog = "jepsen-log",
        /// The EDN lines of Porcupine's key-value tests.
        PorcupineKv = "porcupine-kv",
        /// A JSON array of Porcupine operations.
        PorcupineJson = "porcupine",
    }
}

impl HistoryFormat {
    /// Returns `true` if operations in this format may omit their keys. Operations without keys all
    /// apply to a single object.
    #[must_use]
    pub fn keys_are_optional(self) -> bool {
        matches!(
            self,
            HistoryFormat::JepsenEdn | HistoryFormat::JepsenText | HistoryFormat::JepsenLog
        )
    }
}

/// Overrides for the properties that [`parse_history`] otherwise infers from a file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FormatHints {
    /// The file's format.
    pub format: Option<HistoryFormat>,
    /// The data model. Operations that it doesn't support are rejected.
    pub model: Option<HistoryModel>,
    /// The initial value of every key, in EDN. If all values in the file are strings, the quotes
    /// are optional.
    pub initial: Option<String>,
    /// Whether operations have keys, for formats in which keys are optional.
    pub keyed: Option<bool>,
    /// Whether a read of `nil` in a Jepsen history means that the key was absent. By default, such
    /// a read matches any value.
    pub nil_is_absent: bool,
}

/// A history that was read from a file, with the properties inferred from that file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImportedHistory {
    /// The parsed history.
    pub history: History,
    /// The format of the file.
    pub format: HistoryFormat,
    /// The data model that the operations belong to.
    pub model: HistoryModel,
    /// Whether the events have timestamps. If not, each event's position in the file serves as its
    /// time.
    pub timed: bool,
    /// Whether the operations have keys. If not, they all apply to a single object.
    pub keyed: bool,
    /// The events of Jepsen's nemesis, in file order. They don't affect the verdict.
    pub nemesis: Vec<NemesisEvent>,
    /// A sentence about the lines of a trace that could not be read, if there are any.
    pub unknown_lines: Option<String>,
    /// The number of calls that a trace's workload has made. They are not part of the history.
    pub workload_calls: u64,
}

/// An event that Jepsen's nemesis logged. It normally logs each action twice: when it begins, and
/// when it is complete.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NemesisEvent {
    /// The time of the event, in nanoseconds. See also [`UNTIMED_FLAG`](crate::UNTIMED_FLAG).
    pub at: Nanos,
    /// The action, which is the event's `:f` without the colon, such as `start-partition`.
    pub name: String,
    /// The event's `:value` as text, or an empty string if it is `nil`.
    pub value: String,
}

/// An error in a history file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HistoryFileError {
    /// The line number, starting at 1, or `None` if the error applies to the whole file.
    pub line: Option<u64>,
    /// A description of the error.
    pub message: String,
}

impl HistoryFileError {
    /// Creates an error at `line`, which starts at 1.
    pub fn new(line: u64, message: impl Into<String>) -> Self {
        HistoryFileError { line: Some(line), message: message.into() }
    }

    /// Creates an error that applies to the whole file.
    pub fn whole_file(message: impl Into<String>) -> Self {
        HistoryFileError { line: None, message: message.into() }
    }
}

impl fmt::Display for HistoryFileError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            None => f.write_str(&self.message),
            Some(line) => write!(f, "line {line}: {}", self.message),
        }
    }
}

impl std::error::Error for HistoryFileError {}

/// Detects the format of a history file from its content.
///
/// Any EDN is reported as [`HistoryFormat::JepsenEdn`]. Only [`parse_history`], which reads all of its
/// events, can tell that it is [`HistoryFormat::PorcupineKv`].
///
/// # Errors
///
/// Returns an error if the format isn't supported. For common mistakes, such as a gzip file or a
/// scenario, the message names the file type and suggests what to do.
pub fn detect_format(bytes: &[u8]) -> Result<HistoryFormat, HistoryFileError> {
    const ZSTD: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];

    let bytes = strip_bom(bytes);
    if bytes.starts_with(&ZSTD) {
        return Ok(HistoryFormat::Trace);
    }
    if let Some(what) = unsupported::binary(bytes) {
        return Err(HistoryFileError::whole_file(what));
    }

    let head = String::from_utf8_lossy(&bytes[..bytes.len().min(unsupported::HEAD_BYTES)]);
    let first = head.lines().map(str::trim).find(|line| !line.is_empty()).unwrap_or_default();
    if first.is_empty() && bytes.trim_ascii().is_empty() {
        return Err(HistoryFileError::whole_file(
            "the file is empty: expected a history or a trace",
        ));
    }
    if let Some(what) = unsupported::text(&head) {
        return Err(HistoryFileError::whole_file(what));
    }

    if first.starts_with("{\"squall\":\"trace\"") || starts_with_trace_header(bytes) {
        return Ok(HistoryFormat::Trace);
    }

    // The keys of JSON are strings, and those of Jepsen's EDN are keywords.
    let compact: String = head.chars().filter(|c| !c.is_whitespace()).take(3).collect();
    if compact.starts_with("{\"") {
        return Ok(HistoryFormat::History);
    }
    if compact.starts_with("[{\"") || compact == "[]" {
        return Ok(HistoryFormat::PorcupineJson);
    }

    if jepsen_log::is_line(first) || jepsen_text::is_entry(first) {
        return Ok(HistoryFormat::JepsenLog);
    }
    if jepsen_text::is_operation(first) {
        return Ok(HistoryFormat::JepsenText);
    }

    if first.starts_with([';', '{', '[', '(', '#']) {
        return Ok(HistoryFormat::JepsenEdn);
    }

    Err(HistoryFileError::new(
        1,
        "unrecognized history format: expected a Squall trace or history, Jepsen's \
             history.edn, history.txt or jepsen.log, or Porcupine's JSON or key-value format",
    ))
}

/// Returns whether the first JSON value in `bytes` is the header of a trace, however it is spelled.
fn starts_with_trace_header(bytes: &[u8]) -> bool {
    let mut objects = serde_json::Deserializer::from_slice(bytes).into_iter();
    let first: Option<serde_json::Map<_, _>> = objects.next().and_then(Result::ok);
    first.is_some_and(|fields| fields.get("squall").is_some_and(|kind| kind == "trace"))
}

/// Parses a history file in any format except [`HistoryFormat::Trace`], which `squall-trace` reads.
///
/// # Errors
///
/// Returns the first error in the file, with its line number, or an error if the file contradicts
/// `hints`.
pub fn parse_history(
    bytes: &[u8],
    hints: &FormatHints,
) -> Result<ImportedHistory, HistoryFileError> {
    let bytes = strip_bom(bytes);
    let format = match hints.format {
        Some(format) => format,
        None => detect_format(bytes)?,
    };

    let found = match format {
        HistoryFormat::Trace => {
            return Err(HistoryFileError::whole_file("expected a history file, found a trace"));
        }
        HistoryFormat::History => lines::read(text(bytes)?, hints)?,
        HistoryFormat::JepsenEdn => {
            let text = jvm_text(bytes)?;
            let is_kv = hints.format.is_none() && jepsen::is_porcupine_kv(&text);
            jepsen::read(&text, hints, if is_kv { HistoryFormat::PorcupineKv } else { format })?
        }
        HistoryFormat::JepsenText => jepsen_text::read(&jvm_text(bytes)?, hints)?,
        HistoryFormat::JepsenLog => jepsen_log::read(&jvm_text(bytes)?, hints)?,
        HistoryFormat::PorcupineKv => {
            jepsen::read(text(bytes)?, hints, HistoryFormat::PorcupineKv)?
        }
        HistoryFormat::PorcupineJson => porcupine::read(text(bytes)?, hints)?,
    };
    found.validate(hints)
}

impl ImportedHistory {
    /// Wraps a history recorded by Squall itself. Such a history always has keys and timestamps.
    #[must_use]
    pub fn from_recorded(history: History, format: HistoryFormat) -> ImportedHistory {
        let model = HistoryModel::infer(&history);
        ImportedHistory {
            history,
            format,
            model,
            timed: true,
            keyed: true,
            nemesis: Vec::new(),
            unknown_lines: None,
            workload_calls: 0,
        }
    }

    /// Wraps the history in a JSON file, whose values `encoder` has encoded.
    fn from_json(
        mut history: History,
        format: HistoryFormat,
        timed: bool,
        hints: &FormatHints,
        encoder: &mut value::Encoder,
    ) -> Result<Self, HistoryFileError> {
        if history.operations.is_empty() {
            return Err(HistoryFileError::whole_file("the history contains no operations"));
        }

        let model = hints.model.unwrap_or_else(|| HistoryModel::infer(&history));
        if let Some(text) = &hints.initial {
            history.initial = model.parse_initial(text, encoder)?;
        }
        Ok(ImportedHistory { model, timed, ..ImportedHistory::from_recorded(history, format) })
    }

    /// Applies the initial value in `hints`, if there is one, to a [recorded](Self::from_recorded)
    /// history.
    ///
    /// # Errors
    ///
    /// Returns an error if the model can't represent the value.
    pub fn resolve_initial_value(mut self, hints: &FormatHints) -> Result<Self, HistoryFileError> {
        if let Some(text) = &hints.initial {
            self.history.initial =
                self.model.parse_initial(text, &mut value::Encoder::default())?;
        }
        Ok(self)
    }

    /// Returns the number of operations whose client never learned the outcome. A read that returned
    /// `nil` is not one of them, although the checker accepts any value for it.
    #[must_use]
    pub fn unknown_outcome_count(&self) -> usize {
        let operations = self.history.operations.iter();
        let unknown = operations.filter(|o| matches!(o.outcome, Outcome::Unknown(_)));
        unknown.filter(|o| !is_nil_read(o)).count()
    }

    /// Returns warnings about properties of the file that can make the verdict misleading, such as
    /// timestamps that contradict the order of events.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();

        let count = self.history.operations.iter().filter(|o| is_nil_read(o)).count();
        if count > 0 {
            let reads = if count == 1 { "1 read".to_owned() } else { format!("{count} reads") };
            warnings.push(format!(
                "{reads} returned nil, which matches any value; if nil means that the key was \
                 absent, pass --nil-is-absent"
            ));
        }

        if let Some((earlier, later)) = self.find_reversed_timestamps() {
            warnings.push(format!(
                "op {} comes after op {} in the file, but its timestamps are earlier; the \
                 verdict follows the file, so sort the events if they are out of order",
                later.id, earlier.id
            ));
        }

        warnings
    }

    /// Finds two operations whose timestamps contradict their order in the file, and returns them
    /// in file order.
    ///
    /// Timestamps from different threads may be slightly out of order, which is harmless unless it
    /// reverses two whole operations.
    fn find_reversed_timestamps(&self) -> Option<(&Operation, &Operation)> {
        if !self.timed {
            return None;
        }

        let mut latest = self.history.operations.first()?;
        for operation in &self.history.operations {
            if latest.invoked_at >= crate::UNTIMED_FLAG {
                return None;
            }
            if operation.returned_at < latest.invoked_at {
                return Some((latest, operation));
            }
            if operation.invoked_at > latest.invoked_at {
                latest = operation;
            }
        }
        None
    }

    /// Checks that the history is consistent with `hints`. If `hints` specifies an object model,
    /// also binds every operation to that model.
    ///
    /// # Errors
    ///
    /// Returns an error if the model doesn't support one of the operations, or if `hints.keyed`
    /// contradicts the file.
    pub fn validate(mut self, hints: &FormatHints) -> Result<Self, HistoryFileError> {
        if let Some(HistoryModel::Object(model)) = hints.model {
            for operation in &mut self.history.operations {
                operation.op.bind_model(model);
            }
            self.model = HistoryModel::Object(model);
        }

        let model = hints.model.unwrap_or(self.model);
        if let Some(operation) = self.history.operations.iter().find(|o| !model.supports_op(&o.op))
        {
            let id = operation.id;
            let name = operation.op.name();
            let message =
                format!("model `{}` does not support `{name}` (operation {id})", model.name());
            return Err(HistoryFileError::whole_file(message));
        }

        if hints.keyed.is_some_and(|keyed| keyed != self.keyed) {
            let message = if self.keyed {
                "the operations in this file have keys; remove --plain"
            } else {
                "the operations in this file have no keys; remove --keyed"
            };
            return Err(HistoryFileError::whole_file(message));
        }

        Ok(self)
    }
}

/// Returns whether `operation` is a read that returned `nil`, which matches any value.
fn is_nil_read(operation: &Operation) -> bool {
    matches!(&operation.outcome, Outcome::Unknown(why) if why == events::NIL_READ)
}

/// Strips a leading UTF-8 byte order mark, if there is one.
#[must_use]
pub fn strip_bom(bytes: &[u8]) -> &[u8] {
    bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes)
}

/// Decodes a file that Jepsen has written, in which messages may have the platform's encoding.
///
/// A byte that isn't valid UTF-8 is read as Latin-1. A replacement character would make two values
/// equal that differ in such a byte, and so could hide a violation.
fn jvm_text(bytes: &[u8]) -> Result<Cow<'_, str>, HistoryFileError> {
    if let Ok(text) = std::str::from_utf8(bytes) {
        return Ok(text.into());
    }
    if let Some(what) = unsupported::binary(bytes) {
        return Err(HistoryFileError::whole_file(what));
    }

    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        text.push_str(chunk.valid());
        text.extend(chunk.invalid().iter().copied().map(char::from));
    }
    Ok(text.into())
}

fn text(bytes: &[u8]) -> Result<&str, HistoryFileError> {
    std::str::from_utf8(bytes).map_err(|error| {
        if let Some(what) = unsupported::binary(bytes) {
            return HistoryFileError::whole_file(what);
        }

        let before = &bytes[..error.valid_up_to()];
        let line = before.iter().filter(|byte| **byte == b'\n').count() as u64 + 1;
        HistoryFileError::new(line, "invalid UTF-8")
    })
}
