//! Tells the ways in which a server can end by itself apart.
//!
//! Whether an exit is acceptable depends on how deliberate it was. A server that reports a problem
//! and exits has handled it, one that panics has at least noticed it, and one that dereferences a
//! null pointer has done neither. The exit status alone doesn't show this: Go exits with 2 for any
//! panic, and a launch script may replace the status altogether. The phrases here are those of the
//! languages' runtimes. Whatever is specific to a server comes from its description.

use squall_linux::Exit;
use squall_system::{DiskError, HaltReason};

use crate::description::ExpectedExits;

/// The amount that a shell adds to the number of the signal that has killed its child.
const SIGNAL_BASE: i32 = 128;

/// The phrases that mark an error of a language's runtime, such as a nil dereference.
const RUNTIME_ERRORS: &[&str] = &[
    // Go
    "runtime error:",
    "interface conversion:",
    "fatal error: concurrent map",
    "fatal error: all goroutines are asleep",
    "fatal error: stack overflow",
    "fatal error: sync:",
    "panic: assignment to entry in nil map",
    "panic: send on closed channel",
    "panic: close of ",
    "panic: sync:",
    // Java
    "NullPointerException",
    "OutOfBoundsException",
    "ClassCastException",
    "ArithmeticException",
    "ConcurrentModificationException",
    "StackOverflowError",
    // Rust
    "index out of bounds: the len is",
    "out of range for slice",
    "on a `None` value",
    " with overflow",
    "attempt to divide by zero",
    "has overflowed its stack",
    // Python
    "AttributeError:",
    "IndexError:",
    "KeyError:",
    "NameError:",
    "RecursionError:",
    "TypeError:",
    "UnboundLocalError:",
    "ZeroDivisionError:",
    // glibc
    "double free",
    "stack smashing detected",
];

/// The output with which a server has ended.
pub(super) struct LastWords {
    /// The lines that it has logged just before its exit.
    pub(super) lines: Vec<String>,
    /// Its fatal line and those that follow. Empty if nothing explains the exit.
    pub(super) fatal_message: Vec<String>,
}

/// The end of a server's main process.
pub(super) struct Death {
    /// The exit status, as a shell would report it.
    pub(super) status: i32,
    /// [`HaltReason::Exited`], [`HaltReason::Aborted`] or [`HaltReason::Crashed`].
    pub(super) reason: HaltReason,
    words: LastWords,
}

impl Death {
    /// Classifies an exit, or returns `None` if it was Squall that ended the process. `has_faulted`
    /// says whether one of the machine's processes has died of a hardware fault.
    pub(super) fn new(exit: &Exit, has_faulted: bool, words: LastWords) -> Option<Death> {
        let status = match *exit {
            Exit::Status(status) => status,
            Exit::Signal(signal) => SIGNAL_BASE + signal,
            Exit::Endless(_) | Exit::OutOfMemory(_) | Exit::Unsupported(_) => return None,
        };

        // A thread of Java, Python or Rust can fail without ending its process, but not a goroutine.
        let logged = |is_match: fn(&str) -> bool| words.lines.iter().any(|line| is_match(line));
        let has_failed = !is_success(status) || logged(is_goroutine_heading);
        let is_killed = matches!(exit, Exit::Signal(_)) || status == SIGNAL_BASE + libc::SIGABRT;

        let reason = if has_faulted || has_failed && logged(is_runtime_error) {
            HaltReason::Crashed
        } else if has_failed && (is_killed || logged(is_panic)) {
            HaltReason::Aborted
        } else {
            HaltReason::Exited
        };
        Some(Death { status, reason, words })
    }

    /// Returns whether the server has ended as it should when it is asked to stop.
    pub(super) fn is_clean(&self) -> bool {
        self.reason == HaltReason::Exited && is_success(self.status)
    }

    /// Returns whether the fatal message names a disk error. A Go server often logs a message with its
    /// error, and then panics with the message alone.
    pub(super) fn names_disk_error(&self) -> bool {
        let LastWords { lines, fatal_message } = &self.words;
        let panic = fatal_message.first().and_then(|line| line.strip_prefix("panic: "));
        let repeats = lines.iter().filter(|line| panic.is_some_and(|text| line.contains(text)));
        fatal_message.iter().chain(repeats).any(|line| DiskError::is_named_in(line))
    }

    pub(super) fn is_among(&self, expected: &ExpectedExits) -> bool {
        // Every panic has the same status, so only its message can identify one.
        let has_panicked = self.words.lines.iter().any(|line| is_panic(line));
        let mut lines = self.words.lines.iter().chain(self.words.fatal_message.first());

        expected.statuses.contains(&self.status) && !has_panicked
            || lines.any(|line| expected.lines.iter().any(|own| own.find(line).is_some()))
    }
}

fn is_success(status: i32) -> bool {
    status == 0 || status == SIGNAL_BASE + libc::SIGTERM
}

pub(super) fn is_runtime_error(line: &str) -> bool {
    RUNTIME_ERRORS.iter().any(|phrase| line.contains(phrase))
}

fn is_goroutine_heading(line: &str) -> bool {
    line.starts_with("goroutine ") && line.ends_with("]:")
}

/// Returns whether a line belongs to a panic or an uncaught exception of Go, Rust, Java or Python.
pub(super) fn is_panic(line: &str) -> bool {
    let starts = ["panic: ", "Exception in thread ", "Traceback (most recent call last)"];
    is_goroutine_heading(line)
        || line.contains(" panicked at ")
        || starts.iter().any(|start| line.starts_with(start))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reason(exit: Exit, log: &str) -> HaltReason {
        let lines = log.lines().map(str::to_owned).collect();
        Death::new(&exit, false, LastWords { lines, fatal_message: Vec::new() }).unwrap().reason
    }

    #[test]
    fn exits_are_classified_by_the_output_of_the_runtime() {
        use HaltReason::{Aborted, Crashed, Exited};
        let nil = "panic: runtime error: invalid memory address\ngoroutine 7 [running]:";
        let null = "Exception in thread \"x\" java.lang.NullPointerException";
        for (exit, log, expected) in [
            (Exit::Status(1), "fatal: cannot write the log", Exited),
            (Exit::Status(2), "panic: bad index\ngoroutine 7 [running]:", Aborted),
            (Exit::Status(101), "thread 'main' panicked at src/log.rs:1:2:\nbad index", Aborted),
            (Exit::Signal(libc::SIGABRT), "", Aborted),
            (Exit::Status(134), "", Aborted),
            (Exit::Status(2), nil, Crashed),
            // A launch script has hidden the status.
            (Exit::Status(0), nil, Crashed),
            (Exit::Status(1), null, Crashed),
            (Exit::Status(143), null, Exited),
            (Exit::Signal(libc::SIGTERM), "", Exited),
        ] {
            assert_eq!(reason(exit.clone(), log), expected, "{exit}: {log}");
        }
    }
}
