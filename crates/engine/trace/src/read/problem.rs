//! What is wrong with a trace, and where.

use std::fmt;

use crate::header::TRACE_VERSION;

/// What is wrong with a trace, and where.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TraceProblem {
    /// The line, from 1.
    pub line: u64,
    /// The byte in the line, from 1, if it is known.
    pub column: Option<u64>,
    /// What is wrong, and what was expected.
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

/// Compares a line with what the writer makes of its content.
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
