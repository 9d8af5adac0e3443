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
use super::log_lines::{EXCEPTION_BANNER, EXPLANATION_WINDOW, go_message, is_goroutine_heading};
use super::message::{Output, Source};

/// Returns whether `line` is one of these banners:
///
/// * Go's `http: panic serving 10.0.0.1:7: message`, followed by the stack.
/// * Rust's `thread 'raft' panicked at src/log.rs:7:5:`, followed by the message.
/// * Java's `Exception in thread "raft" kv.GapException: message`, followed by the stack.
/// * Python's `Exception in thread raft:`, followed by the stack, and then the exception.
fn is_banner(line: &str) -> bool {
    match line.strip_prefix(EXCEPTION_BANNER) {
        Some(thread) => thread.starts_with('"') || thread.ends_with(':'),
        None if line.starts_with("thread '") => line.contains(" panicked at "),
        None => go_message(line).is_some(),
    }
}

/// The output with which a thread has died.
pub(crate) struct PanicOutput {
    is_go_handler: bool,
    at: Nanos,
    /// The banner and the lines that have followed it.
    lines: Vec<String>,
    /// The time at which each of the `lines` was written.
    times: Vec<Nanos>,
}

impl PanicOutput {
    /// Adds the banner or a later line. A Go handler's panic is stored as an uncaught one would look.
    fn push(&mut self, line: &str, now: Nanos) {
        if !self.is_go_handler {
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

    /// Returns the panic alone, because the output of other threads must not exempt it, and the text with
    /// which a violation quotes it.
    pub(crate) fn last_words(&self) -> (LastWords, String) {
        let lines = self.times.iter().copied().zip(self.lines.iter().map(String::as_str));
        let reason = Output::new(lines).record_at(0, Source::Runtime);

        let mut detail = reason.quote();
        if self.is_go_handler {
            let place = reason.top_frame.as_ref().map(|name| format!(" (top frame: `{name}`)"));
            detail = format!("net/http recovered from {detail}{}", place.unwrap_or_default());
        }

        let lines = [&self.lines[..1], &reason.message].concat();
        (LastWords { lines, reason: Some(reason) }, detail)
    }
}

/// The panics that are being held back, starting with the oldest. Their size is limited by the output
/// that doesn't count as a [flood](super::flood).
#[derive(Default)]
pub(crate) struct ThreadPanics(VecDeque<PanicOutput>);

impl ThreadPanics {
    /// Takes note of a line of the server's output.
    pub(crate) fn observe(&mut self, line: &str, now: Nanos) {
        if is_banner(line) {
            self.0.push_back(PanicOutput {
                is_go_handler: go_message(line).is_some(),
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

    /// Drops the panic that explains an exit, and those that follow its reason. An earlier one is
    /// a separate bug, which an exempt exit must not hide.
    pub(crate) fn drop_last_words(&mut self, words: &LastWords) {
        if let Some(reason) = &words.reason {
            self.0.retain(|panic| panic.at < reason.at);
        }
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
        Some(panics.take_due(EXPLANATION_WINDOW).first()?.last_words().0.reason?.summary)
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
