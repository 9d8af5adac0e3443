//! The standard output and standard error of a machine's processes.

use std::collections::VecDeque;

use squall_system::diagnostics::{self, Level, format_truncated};
use squall_system::options::MILLISECOND;
use squall_system::{Nanos, NodeStatus, Role};

use crate::template::{Pattern, Placeholder};

/// The length at which a line is split.
const MAX_LINE_BYTES: usize = 16 << 10;

const MAX_RECENT_LINES: usize = 4096;

/// The amount of output from one start of a node that reaches Squall's log, which may be in memory.
const MAX_FORWARDED_BYTES: usize = 64 << 20;

/// The approximate size of a log record without its text.
const RECORD_BYTES: usize = 128;

/// How long before an exit a line may have been logged to count as its explanation.
const EXPLANATION_WINDOW: Nanos = 100 * MILLISECOND;

/// Passes a process's output to Squall's log, and infers the node's role from it.
pub(super) struct Log {
    target: &'static str,
    pub(super) roles: Vec<(Role, Pattern)>,
    unfinished: Vec<u8>,
    forwarded_bytes: usize,
    recent: VecDeque<(Nanos, String)>,
    pub(super) status: NodeStatus,
}

impl Log {
    pub(super) fn new(target: &'static str) -> Self {
        Log {
            target,
            roles: Vec::new(),
            unfinished: Vec::new(),
            forwarded_bytes: 0,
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
        self.forward(&line);
        let mut patterns = self.roles.iter();
        if let Some((role, captures)) =
            patterns.find_map(|(role, pattern)| Some((*role, pattern.find(&line)?)))
        {
            let digits = captures
                .get(Placeholder::Term)
                .and_then(|text| text.split(|c: char| !c.is_ascii_digit()).next());
            let term = digits.and_then(|digits| digits.parse::<u32>().ok());
            self.status.role = Some(role);
            self.status.term = term.map(u64::from);
        }
        if self.recent.len() == MAX_RECENT_LINES {
            self.recent.pop_front();
        }
        self.recent.push_back((now, line));
    }

    fn forward(&mut self, line: &str) {
        if self.forwarded_bytes < MAX_FORWARDED_BYTES {
            diagnostics::log(Level::Info, self.target, format_args!("{line}"));
            self.forwarded_bytes += RECORD_BYTES + line.len();
            if self.forwarded_bytes >= MAX_FORWARDED_BYTES {
                self.note("the program has logged too much, so its further output is omitted");
            }
        }
    }

    /// Adds a remark of Squall's own to the log.
    pub(super) fn note(&self, remark: &str) {
        diagnostics::log(Level::Warn, self.target, format_args!("note: {remark}"));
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
        let recent =
            || self.recent.iter().filter(|(at, _)| at.saturating_add(EXPLANATION_WINDOW) >= now);
        let mention = |word: &str| recent().find(|(_, line)| line.to_lowercase().contains(word));
        let failure = ["panic", "fatal", "error"].into_iter().find_map(mention);
        failure.or(self.recent.back()).map(|(_, line)| format_truncated(line, 600))
    }
}
