//! A process's standard output and standard error.

use std::collections::VecDeque;

use squall_system::diagnostics::{self, Level, format_truncated};
use squall_system::options::MILLISECOND;
use squall_system::{Nanos, NodeStatus, Role};

use crate::template::{Pattern, Placeholder};

/// The length at which a line is split.
const MAX_LINE_BYTES: usize = 16 << 10;

const MAX_RECENT_LINES: usize = 4096;

/// How long before an exit a line may have been logged to count as its explanation.
const EXPLANATION_WINDOW: Nanos = 100 * MILLISECOND;

/// Passes a process's output to Squall's log, and infers the node's role from it.
pub(super) struct Log {
    target: &'static str,
    pub(super) roles: Vec<(Role, Pattern)>,
    unfinished: Vec<u8>,
    recent: VecDeque<(Nanos, String)>,
    pub(super) status: NodeStatus,
}

impl Log {
    pub(super) fn new(target: &'static str) -> Self {
        Log {
            target,
            roles: Vec::new(),
            unfinished: Vec::new(),
            recent: VecDeque::new(),
            status: NodeStatus::default(),
        }
    }

    pub(super) fn write(&mut self, bytes: &[u8], now: Nanos) {
        for &byte in bytes {
            if byte != b'\n' {
                self.unfinished.push(byte);
            }
            if byte == b'\n' || self.unfinished.len() == MAX_LINE_BYTES {
                self.end_line(now);
            }
        }
    }

    fn end_line(&mut self, now: Nanos) {
        let line = String::from_utf8_lossy(&std::mem::take(&mut self.unfinished)).into_owned();
        if line.trim().is_empty() {
            return;
        }
        diagnostics::log(Level::Info, self.target, format_args!("{line}"));
        let mut patterns = self.roles.iter();
        if let Some((role, captures)) =
            patterns.find_map(|(role, pattern)| Some((*role, pattern.find(&line)?)))
        {
            let digits = captures
                .get(Placeholder::Term)
                .and_then(|text| text.split(|c: char| !c.is_ascii_digit()).next());
            let term = digits.and_then(|digits| digits.parse::<u32>().ok());
            (self.status.role, self.status.term) = (Some(role), term.map(u64::from));
        }
        if self.recent.len() == MAX_RECENT_LINES {
            self.recent.pop_front();
        }
        self.recent.push_back((now, line));
    }

    /// Returns whether one of the recent lines matches `pattern`.
    pub(super) fn contains(&self, pattern: &Pattern) -> bool {
        self.recent.iter().any(|(_, line)| pattern.find(line).is_some())
    }

    /// Returns the line that most likely explains why the process has just exited.
    ///
    /// A stack trace or a usage message often follows the explanation, so this is the first recent
    /// line that mentions a failure, or else the last line.
    pub(super) fn explanation(&mut self, now: Nanos) -> Option<String> {
        self.end_line(now);
        let recent = || self.recent.iter().filter(|(at, _)| at + EXPLANATION_WINDOW >= now);
        let mention = |word: &str| recent().find(|(_, line)| line.to_lowercase().contains(word));
        let failure = ["panic", "fatal", "error"].into_iter().find_map(mention);
        failure.or(self.recent.back()).map(|(_, line)| format_truncated(line, 600))
    }
}
