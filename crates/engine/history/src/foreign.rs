//! Histories that others recorded: how they are distinguished, read, and written.
//!
//! | format | what it is |
//! |---|---|
//! | [`Format::Trace`] | a trace of this project |
//! | [`Format::History`] | the operations of a trace alone, one line of JSON each |
//! | [`Format::JepsenEdn`] | Jepsen's history: maps in EDN, in a vector, a list, or one a line |
//! | [`Format::JepsenText`] | `history.txt` of Jepsen's store: an operation a line |
//! | [`Format::JepsenLog`] | `jepsen.log`, of today or as in Porcupine's etcd tests |
//! | [`Format::PorcupineKv`] | Porcupine's own key-value tests: an EDN map a line |
//! | [`Format::PorcupineJson`] | an array of Porcupine's operations |
//!
//! Where a format has no times, an event's time is its place. A process that invokes while an
//! earlier operation of it is open, or returns from none, is refused with the line.

mod edn;
mod events;
mod export;
mod jepsen;
mod jepsen_log;
mod jepsen_text;
mod keys;
mod lines;
pub mod lock;
mod model;
mod objects;
mod other;
mod porcupine;
pub mod samples;
#[cfg(test)]
mod tests;

pub use export::{write_history_lines, write_jepsen_edn, write_porcupine_json};
pub use model::Model;

use std::fmt;

use squall_system::named;

use crate::operation::History;

/// The most bytes of a history that are read.
pub const HISTORY_BYTES_MAX: u64 = 1 << 30;

named! {
    /// The kind of a file with a history in it.
    pub enum Format {
        /// A trace of this project.
        Trace = "trace",
        /// The operations of a trace alone.
        History = "history",
        /// Jepsen's EDN.
        JepsenEdn = "jepsen-edn",
        /// Jepsen's operations, one a line.
        JepsenText = "jepsen-txt",
        /// Jepsen's log.
        JepsenLog = "jepsen-log",
        /// Porcupine's key-value tests.
        PorcupineKv = "porcupine-kv",
        /// Porcupine's operations in JSON.
        PorcupineJson = "porcupine",
    }
}

impl Format {
    /// Whether its operations may name a key, or be all of one object.
    #[must_use]
    pub fn may_lack_keys(self) -> bool {
        matches!(self, Format::JepsenEdn | Format::JepsenText | Format::JepsenLog)
    }
}

/// What is known of a file beforehand; what is not is found out.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FormatHints {
    /// Its format.
    pub format: Option<Format>,
    /// Its model; operations that the model does not have are refused.
    pub model: Option<Model>,
    /// What every key holds at first, as the format writes it.
    pub initial: Option<String>,
    /// Whether operations name a key, in formats in which they need not.
    pub keyed: Option<bool>,
}

/// A history, and what was found out about it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Foreign {
    /// What the clients saw.
    pub history: History,
    /// The format of the file.
    pub format: Format,
    /// The model.
    pub model: Model,
    /// Whether the events have times; if not, a time is the number of an event.
    pub timed: bool,
    /// Whether operations name a key; if not, all are of one object.
    pub keyed: bool,
}

/// What is wrong with a history, and where.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HistoryProblem {
    /// The line, from 1; 0 for the whole file.
    pub line: u64,
    /// What is wrong, and what was expected.
    pub message: String,
}

impl HistoryProblem {
    /// A problem in a line; 0 for the whole file.
    pub fn new(line: u64, message: impl Into<String>) -> Self {
        HistoryProblem { line, message: message.into() }
    }
}

impl fmt::Display for HistoryProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            0 => f.write_str(&self.message),
            line => write!(f, "line {line}: {}", self.message),
        }
    }
}

impl std::error::Error for HistoryProblem {}

/// Tells the format of a file by its content.
///
/// # Errors
///
/// If it is none of those that are known; what it is instead, where that is known.
pub fn detect(bytes: &[u8]) -> Result<Format, HistoryProblem> {
    const ZSTD: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];
    let bytes = without_mark(bytes);
    if bytes.starts_with(&ZSTD) {
        return Ok(Format::Trace);
    }
    if let Some(what) = other::binary(bytes) {
        return Err(HistoryProblem::new(0, what));
    }
    let head = String::from_utf8_lossy(&bytes[..bytes.len().min(4096)]);
    let first = head.lines().map(str::trim).find(|line| !line.is_empty()).unwrap_or_default();
    if first.is_empty() && bytes.trim_ascii().is_empty() {
        return Err(HistoryProblem::new(0, "the file is empty: expected a history or a trace"));
    }
    if let Some(what) = other::text(&head) {
        return Err(HistoryProblem::new(0, what));
    }
    if first.starts_with("{\"squall\":\"trace\"") {
        return Ok(Format::Trace);
    }
    if first.starts_with("{\"") {
        return Ok(Format::History);
    }
    let compact: String = head.chars().filter(|c| !c.is_whitespace()).take(3).collect();
    if compact.starts_with("[{\"") || compact == "[]" {
        return Ok(Format::PorcupineJson);
    }
    if jepsen_log::is_line(first) || jepsen_text::is_entry(first) {
        return Ok(Format::JepsenLog);
    }
    if jepsen_text::is_operation(first) {
        return Ok(Format::JepsenText);
    }
    let is_kv = |line: &str| line.starts_with("{:process") && line.contains(", :key \"");
    if is_kv(first) {
        return Ok(Format::PorcupineKv);
    }
    if first.starts_with([';', '{', '[', '(', '#']) {
        return Ok(Format::JepsenEdn);
    }
    Err(HistoryProblem::new(
        1,
        "this is not a history: expected a trace, JSON lines of operations, Jepsen's EDN, history.txt \
         or log, or Porcupine's JSON or key-value lines",
    ))
}

/// Reads a history. A trace holds more than one: the `trace` crate reads it.
///
/// # Errors
///
/// The first thing that is wrong, with its line.
pub fn read(bytes: &[u8], hints: &FormatHints) -> Result<Foreign, HistoryProblem> {
    let bytes = without_mark(bytes);
    let format = match hints.format {
        Some(format) => format,
        None => detect(bytes)?,
    };
    let found = match format {
        Format::Trace => {
            return Err(HistoryProblem::new(0, "this is a trace; expected a history alone"));
        }
        Format::History => lines::read(text(bytes)?, hints)?,
        Format::JepsenEdn => jepsen::read(text(bytes)?, hints, Format::JepsenEdn)?,
        Format::JepsenText => jepsen_text::read(text(bytes)?, hints)?,
        Format::JepsenLog => jepsen_log::read(text(bytes)?, hints)?,
        Format::PorcupineKv => jepsen::read(text(bytes)?, hints, Format::PorcupineKv)?,
        Format::PorcupineJson => porcupine::read(text(bytes)?, hints)?,
    };
    found.checked(hints)
}

impl Foreign {
    /// The history, if it is what the caller says it is.
    ///
    /// # Errors
    ///
    /// An operation that the model does not have, or keys where there should be none, and the other
    /// way round.
    pub fn checked(mut self, hints: &FormatHints) -> Result<Self, HistoryProblem> {
        if let Some(Model::Object(model)) = hints.model {
            self.history.operations.iter_mut().for_each(|operation| operation.op.bind_model(model));
            self.model = Model::Object(model);
        }
        let model = hints.model.unwrap_or(self.model);
        if let Some(operation) = self.history.operations.iter().find(|o| !model.has(&o.op)) {
            let (id, name) = (operation.id, operation.op.name());
            let message = format!("model {} has no operation {name}, which {id} is", model.name());
            return Err(HistoryProblem::new(0, message));
        }
        if hints.keyed.is_some_and(|keyed| keyed != self.keyed) {
            let message = match self.keyed {
                true => "the operations of this file name their keys: leave out --plain",
                false => "the operations of this file are of one object: leave out --keyed",
            };
            return Err(HistoryProblem::new(0, message));
        }
        Ok(self)
    }
}

/// The bytes without the mark by which some editors say that a text is UTF-8.
#[must_use]
pub fn without_mark(bytes: &[u8]) -> &[u8] {
    bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes)
}

fn text(bytes: &[u8]) -> Result<&str, HistoryProblem> {
    std::str::from_utf8(bytes).map_err(|error| {
        if let Some(what) = other::binary(bytes) {
            return HistoryProblem::new(0, what);
        }
        let before = &bytes[..error.valid_up_to()];
        let line = before.iter().filter(|byte| **byte == b'\n').count() as u64 + 1;
        HistoryProblem::new(line, "a byte here is not UTF-8 text")
    })
}
