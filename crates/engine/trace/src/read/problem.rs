//! Errors in trace files.

use std::fmt;

use crate::header::TRACE_VERSION;

/// An error encountered while reading a trace, with its location.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TraceProblem {
    /// The one-based line number.
    pub line: u64,
    /// The one-based byte offset within the line, if known.
    pub column: Option<u64>,
    /// A description of the error.
    pub message: String,
}

impl fmt::Display for TraceProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.column {
            Some(column) => write!(f, "line {}, column {column}: {}", self.line, self.message),
            None => write!(f, "line {}: {}", self.line, self.message),
        }
    }
}

impl std::error::Error for TraceProblem {}

/// Checks that a line is identical to its canonical encoding, `expected`.
pub(super) fn differs(text: &str, expected: &str, name: &str) -> Result<(), String> {
    if text == expected {
        return Ok(());
    }
    let same = text.bytes().zip(expected.bytes()).take_while(|(a, b)| a == b).count();
    Err(format!(
        "{name}: the line is damaged at byte {}: it is not what squall.trace {TRACE_VERSION} writes",
        same + 1
    ))
}
