//! The threads that die of a panic or an uncaught exception, while their process lives on.
//!
//! Such a server often keeps answering, and only stalls much later or not at all. The runtimes of
//! Rust, Java and Python announce a thread's death with a fixed *banner*, and nothing else counts
//! here. In particular, a stack trace alone doesn't, because programs also log the exceptions that
//! they handle. In Go and C++, a panic ends the whole process. The exception is a handler of Go's
//! `net/http`, which recovers, closes the connection, and logs a banner of its own.
//!
//! The same banner may begin an exit, which is reported as such. A panic is therefore held back for
//! a moment, during which the rest of its message arrives too.

use std::collections::VecDeque;

use squall_system::Nanos;

use super::exit::LastWords;
use super::log_lines::{
    EXPLANATION_WINDOW, first_record, go_message, is_goroutine_heading, python_function, signature,
    top_frame,
};
use super::message::Output;

/// The start of the banners of Java and Python.
pub(crate) const EXCEPTION_BANNER: &str = "Exception in thread ";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Runtime {
    /// `http: panic serving 10.0.0.1:7: message`, followed by the stack.
    Go,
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
        } else if line.starts_with(EXCEPTION_BANNER) && line.ends_with(':') {
            Some(Runtime::Python)
        } else if go_message(line).is_some() {
            Some(Runtime::Go)
        } else {
            None
        }
    }
}

/// The output with which a thread has died.
pub(crate) struct PanicOutput {
    runtime: Runtime,
    at: Nanos,
    /// The banner and the lines that have followed it.
    lines: Vec<String>,
    /// The time at which each of the `lines` was written.
    times: Vec<Nanos>,
}

impl PanicOutput {
    /// Adds the banner or a later line. A Go handler's panic is stored as an uncaught one would look.
    fn push(&mut self, line: &str, now: Nanos) {
        if self.runtime != Runtime::Go {
            self.lines.push(line.to_owned());
        } else if let Some(message) = go_message(line) {
            self.lines.push(format!("panic: {message}"));
        } else if line.starts_with("panic(") {
            // The frames above this one belong to the function that has recovered.
            let heading = self.lines.iter().position(|line| is_goroutine_heading(line));
            self.lines.truncate(heading.unwrap_or(0) + 1);
        } else {
            self.lines.push(line.to_owned());
        }
        self.times.resize(self.lines.len(), now);
    }

    /// Returns the position of the exception in Python's traceback, or else that of the banner.
    fn fatal_line(&self) -> usize {
        let Runtime::Python = self.runtime else { return 0 };

        // The last exception of a chain is the uncaught one.
        let frame = self.lines.iter().rposition(|line| python_function(line).is_some());
        let mut below = frame.unwrap_or(1)..self.lines.len();
        below.find(|position| !self.lines[*position].starts_with(' ')).unwrap_or(0)
    }

    /// Returns the panic as a violation quotes it.
    pub(crate) fn detail(&self) -> String {
        let headline_end = match self.runtime {
            Runtime::Go => 0,
            _ => self.fatal_line().max(1).min(self.lines.len() - 1),
        };
        let lines = self.lines.iter().map(String::as_str).collect();
        Output { lines, times: self.times.clone() }.quote(&self.headline(), headline_end)
    }

    /// Returns the banner, with the first line of the message and the place.
    fn headline(&self) -> String {
        if self.runtime == Runtime::Go {
            let frame = top_frame(self.lines[1..].iter().map(String::as_str));
            let place = frame.map(|function| format!(" (top frame: `{function}`)"));
            return format!(
                "net/http recovered from {}{}",
                self.lines[0],
                place.unwrap_or_default()
            );
        }

        let second = self.lines.get(self.fatal_line().max(1));
        let mut text = format!("{} {}", self.lines[0], second.map_or("", |line| line.trim()));

        let mut stack = self.lines[..self.fatal_line()].iter();
        if let Some(frame) = stack.rfind(|line| python_function(line).is_some()) {
            text += &format!(" ({})", frame.trim());
        }
        text
    }

    /// Returns the words that tell this panic from others.
    pub(crate) fn summary(&self) -> String {
        let lines: Vec<&str> = self.lines.iter().map(String::as_str).collect();
        signature(&lines, self.fatal_line())
    }

    /// Returns the panic alone, because the output of other threads must not exempt it.
    pub(crate) fn last_words(&self) -> LastWords {
        let fatal_message = match self.runtime {
            Runtime::Go | Runtime::Rust | Runtime::Java => first_record(&self.lines).to_vec(),
            Runtime::Python => vec![self.lines[self.fatal_line()].clone()],
        };
        LastWords {
            lines: [&self.lines[..self.fatal_line()], &fatal_message].concat(),
            fatal_message,
            lead_in: Vec::new(),
        }
    }
}

/// The panics that are being held back, starting with the oldest. Their size is limited by the output
/// that doesn't count as a [flood](super::flood).
#[derive(Default)]
pub(crate) struct ThreadPanics(VecDeque<PanicOutput>);

impl ThreadPanics {
    /// Takes note of a line of the server's output.
    pub(crate) fn observe(&mut self, line: &str, now: Nanos) {
        if let Some(runtime) = Runtime::of_banner(line) {
            self.0.push_back(PanicOutput {
                runtime,
                at: now,
                lines: Vec::new(),
                times: Vec::new(),
            });
        }
        if let Some(latest) = self.0.back_mut() {
            latest.push(line, now);
        }
    }

    /// Returns the time at which the oldest panic is due to be reported.
    pub(crate) fn deadline(&self) -> Option<Nanos> {
        Some(self.0.front()?.at + EXPLANATION_WINDOW)
    }

    /// Takes the panics that are due at the time `now`.
    pub(crate) fn take_due(&mut self, now: Nanos) -> Vec<PanicOutput> {
        let count = self.0.partition_point(|panic| panic.at + EXPLANATION_WINDOW <= now);
        self.0.drain(..count).collect()
    }

    /// Drops the panic that explains an exit, and those that follow its fatal line. An earlier one is
    /// a separate bug, which an exempt exit must not hide.
    pub(crate) fn drop_last_words(&mut self, words: &LastWords) {
        let Some(fatal) = words.fatal_message.first() else { return };
        self.0.retain(|panic| {
            !panic.last_words().lines.contains(fatal)
                && !words.fatal_message.contains(&panic.lines[0])
        });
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
        Some(panics.take_due(EXPLANATION_WINDOW).first()?.summary())
    }

    #[test]
    fn panic_is_named_by_its_message_and_not_by_its_thread() {
        for (log, expected) in [
            ("thread 'raft' (7) panicked at src/log.rs:4:9:\nbad term", "bad-term-in-log"),
            (
                "Exception in thread \"raft\" kv.GapException: bad term\n\tat kv.A.b(A.java:7)",
                "bad-term",
            ),
            (
                &format!("Exception in thread raft:\n{TRACEBACK}\nINFO ok"),
                "valueerror-bad-term-in-run",
            ),
            ("Exception in thread raft:", "in-thread-raft"),
        ] {
            assert_eq!(summary(log).unwrap(), expected);
        }
    }

    #[test]
    fn panic_of_a_go_handler_is_named_like_an_uncaught_one() {
        let stack = "goroutine 7 [running]:\nnet/http.(*conn).serve.func1()\n\tserver.go:19\n\
                     panic({0x1, 0x2})\n\tpanic.go:7\nmain.put({0x3})\n\tmain.go:30";
        for (banner, expected) in [
            ("2027/01/01 00:00:00 http: panic serving 10.0.0.1:7: bad term", "bad-term"),
            ("http2: panic serving [::1]:7: runtime error: nil map", "runtime-nil-map-in-main-put"),
        ] {
            assert_eq!(summary(&format!("{banner}\n{stack}")).unwrap(), expected);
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
            "http: Accept error: too many open files\ngoroutine 7 [running]:",
        ] {
            assert_eq!(summary(log), None);
        }
    }
}
