//! The threads that die of a panic or an uncaught exception, while their process lives on.
//!
//! Such a server often keeps answering, and only stalls much later or not at all. The runtimes of
//! Rust, Java and Python announce a thread's death with a fixed *banner*, and nothing else counts
//! here. In particular, a stack trace alone doesn't, because programs also log the exceptions that
//! they handle. Go and C++ need no banner, since they end the whole process.
//!
//! The same banner may begin an exit, which is reported as such. A panic is therefore held back for
//! a moment, during which the rest of its message arrives too.

use std::collections::VecDeque;

use squall_system::Nanos;

use super::log_lines::{EXPLANATION_WINDOW, signature};

/// The number of panics that are held back at once, and the number of lines of each.
const MAX_PANICS: usize = 16;
const MAX_LINES: usize = 256;

#[derive(Clone, Copy)]
enum Runtime {
    /// `thread 'raft' panicked at src/log.rs:7:5:`, followed by the message.
    Rust,
    /// `Exception in thread "raft" kv.GapException: message`, followed by the stack.
    Java,
    /// `Exception in thread raft:`, followed by the stack, and then the exception.
    Python,
}

impl Runtime {
    fn of_banner(line: &str) -> Option<Runtime> {
        if line.starts_with("thread '") && line.contains(" panicked at ") {
            Some(Runtime::Rust)
        } else if line.starts_with("Exception in thread \"") {
            Some(Runtime::Java)
        } else if line.starts_with("Exception in thread ") && line.ends_with(':') {
            Some(Runtime::Python)
        } else {
            None
        }
    }
}

/// The output with which a thread has died.
pub(super) struct PanicOutput {
    runtime: Runtime,
    at: Nanos,
    /// The banner and the lines that have followed it.
    pub(super) lines: Vec<String>,
}

impl PanicOutput {
    /// Returns the line that completes the banner: the message or, for Java, the innermost frame.
    fn second_line(&self) -> &str {
        let line = match self.runtime {
            Runtime::Rust | Runtime::Java => self.lines.get(1),
            Runtime::Python => {
                // The last exception of a chain is the uncaught one.
                let frame = self.lines.iter().rposition(|line| line.starts_with("  File \""));
                self.lines[frame.unwrap_or(1)..].iter().find(|line| !line.starts_with(' '))
            }
        };
        line.map_or("", |line| line.trim())
    }

    pub(super) fn detail(&self) -> String {
        format!("{} {}", self.lines[0], self.second_line())
    }

    /// Returns the words that tell this panic from others. The thread's name is not among them,
    /// because any thread of a pool may meet the same bug.
    pub(super) fn summary(&self) -> String {
        let banner = self.lines[0].as_str();
        let message = match self.runtime {
            Runtime::Rust => banner,
            Runtime::Java => banner.splitn(3, '"').last().unwrap_or(banner),
            Runtime::Python => return signature(self.second_line(), std::iter::empty()),
        };
        signature(message, self.lines[1..].iter().map(String::as_str))
    }
}

/// The panics that are being held back, starting with the oldest.
#[derive(Default)]
pub(super) struct ThreadPanics(VecDeque<PanicOutput>);

impl ThreadPanics {
    /// Takes note of a line of the server's output.
    pub(super) fn observe(&mut self, line: &str, now: Nanos) {
        if let Some(runtime) = Runtime::of_banner(line)
            && self.0.len() < MAX_PANICS
        {
            self.0.push_back(PanicOutput { runtime, at: now, lines: Vec::new() });
        }
        if let Some(latest) = self.0.back_mut()
            && latest.lines.len() < MAX_LINES
        {
            latest.lines.push(line.to_owned());
        }
    }

    /// Returns the time at which the oldest panic is due to be reported.
    pub(super) fn deadline(&self) -> Option<Nanos> {
        Some(self.0.front()?.at + EXPLANATION_WINDOW)
    }

    /// Takes the oldest panic, if it is due at the time `now`.
    pub(super) fn take_due(&mut self, now: Nanos) -> Option<PanicOutput> {
        if self.deadline()? <= now { self.0.pop_front() } else { None }
    }

    /// Drops the panics that belong to the failure of a process which started at `started_at`.
    pub(super) fn attribute_to_exit(&mut self, started_at: Nanos) {
        self.0.retain(|panic| panic.at < started_at);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TRACEBACK: &str = "Traceback (most recent call last):\n  File \"kv.py\", line 7, in run\n    \
                             apply()\nValueError: bad term";

    fn summary(log: &str) -> Option<String> {
        let mut panics = ThreadPanics::default();
        log.lines().for_each(|line| panics.observe(line, 0));
        Some(panics.take_due(EXPLANATION_WINDOW)?.summary())
    }

    #[test]
    fn panic_is_named_by_its_message_and_not_by_its_thread() {
        for (log, expected) in [
            ("thread 'raft' (7) panicked at src/log.rs:4:9:\nbad term", "bad-term-in-log"),
            (
                "Exception in thread \"raft\" kv.GapException: bad term\n\tat kv.A.b(A.java:7)",
                "bad-term",
            ),
            (&format!("Exception in thread raft:\n{TRACEBACK}\nINFO ok"), "valueerror-bad-term"),
            ("Exception in thread raft:", ""),
        ] {
            assert_eq!(summary(log).unwrap(), expected);
        }
    }

    #[test]
    fn handled_exception_is_no_panic() {
        for log in [
            // Python's `socketserver` prints this, for example after a connection reset.
            &format!(
                "Exception occurred during processing of request from ('::1', 7)\n{TRACEBACK}"
            ),
            "WARN Exception in thread \"raft\", retrying\njava.io.EOFException\n\tat kv.A.b(A.java:7)",
            "http: panic serving 127.0.0.1:7: bad term\ngoroutine 7 [running]:",
        ] {
            assert_eq!(summary(log), None);
        }
    }
}
