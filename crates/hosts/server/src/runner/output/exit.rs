//! The evidence that a server's exit status and last output give to the
//! [judge](squall_simulator::exit).
//!
//! Whether an exit is acceptable depends on how deliberate it was. A server that reports a problem
//! and exits has handled it, one that panics has at least noticed it, and one that dereferences a
//! null pointer has done neither. The exit status alone doesn't show this: Go exits with 2 for any
//! panic, and a launch script may replace the status altogether.

use squall_linux::Exit;
use squall_system::{DiskError, HaltReason};
use squall_trace::severity::Level;

use super::log_lines::{
    first_record, has_exception, has_fatal_level, is_failure, is_goroutine_heading, is_panic,
    is_runtime_error, matches_any, may_be_reason, only_gives_up, python_causes,
};
use crate::description::ExpectedExits;

/// The amount that a shell adds to the number of the signal that has killed its child.
const SIGNAL_BASE: i32 = 128;

/// The output with which a server has ended.
#[derive(Default)]
pub(crate) struct LastWords {
    /// The lines that it has logged just before its exit.
    pub(crate) lines: Vec<String>,
    /// Its fatal line and those that follow. Empty if nothing explains the exit.
    pub(crate) fatal_message: Vec<String>,
    /// The lines that it has logged together with its fatal line, ahead of it.
    pub(crate) lead_in: Vec<String>,
}

impl LastWords {
    /// Returns the way in which a process has ended. `has_faulted` says whether one of the machine's
    /// processes has died of a hardware fault.
    pub(crate) fn reason(&self, exit: &Exit, has_faulted: bool) -> HaltReason {
        // A thread of Java, Python or Rust can fail without ending its process, but not a goroutine.
        let has_failed = !is_success(shell_status(exit)) || self.has(is_goroutine_heading);

        match exit {
            Exit::Endless(_) => HaltReason::Hung,
            Exit::OutOfMemory(_) => HaltReason::OutOfMemory,
            Exit::Unsupported(_) => HaltReason::Unsupported,
            _ if has_faulted || has_failed && self.has(is_runtime_error) => HaltReason::Crashed,
            _ if is_abort(exit) || has_failed && self.has(is_panic) => HaltReason::Aborted,
            Exit::Status(_) | Exit::Signal(_) => HaltReason::Exited,
        }
    }

    /// Returns whether Go's runtime has found its own state to be broken, instead of a mistake of the
    /// program.
    pub(crate) fn is_go_runtime_failure(&self) -> bool {
        self.has(|line| line.starts_with("fatal error: ") && !is_runtime_error(line))
    }

    fn has(&self, is_match: fn(&str) -> bool) -> bool {
        self.lines.iter().any(|line| is_match(line))
    }

    /// Returns the fatal message and the lines that repeat it. A Go server often logs a message with
    /// its error, and then panics with the message alone.
    fn message(&self) -> impl Iterator<Item = &String> {
        let panic = self.fatal_message.first().and_then(|line| line.strip_prefix("panic: "));
        let repeats =
            self.lines.iter().filter(move |line| panic.is_some_and(|text| line.contains(text)));
        let message = match self.fatal_message.first() {
            Some(first) if is_panic(first) || has_fatal_level(first) => {
                first_record(&self.fatal_message)
            }
            _ => &self.fatal_message,
        };

        // Python prints the causes of an exception above it.
        let above = self.lines.len().saturating_sub(self.fatal_message.len());
        let has_traceback = self.lines[..above].last().is_some_and(|line| line.starts_with("  "));
        let causes = python_causes(&self.lines[..above]).filter(move |_| has_traceback);

        message.iter().chain(repeats).chain(causes)
    }

    pub(crate) fn names_disk_error(&self) -> bool {
        self.message().chain(self.stated_cause()).any(|line| DiskError::is_named_in(line))
    }

    /// Returns the error record that directly precedes a fatal record without a reason of its own, as in
    /// "ERROR cannot save: …" and "FATAL cannot continue".
    fn stated_cause(&self) -> &[String] {
        // A panic or an exception is often a bug in the error's handler. It has to name the error
        // itself, whatever a logger has put before it.
        let Some(fatal) = self.fatal_message.first() else { return &[] };
        if self.has(is_panic) || has_exception(first_record(&self.fatal_message)) {
            return &[];
        }

        // A record may continue with a stack trace, whose lines have no level.
        let cause = match self.lead_in.iter().rposition(|line| Level::of(line).is_some()) {
            Some(start) if Level::of(&self.lead_in[start]) == Some(Level::Harmless) => &[],
            Some(start) => &self.lead_in[start..],
            None => &self.lead_in[..],
        };
        if only_gives_up(fatal, cause) { cause } else { &[] }
    }

    /// Returns whether the fatal message is an exception, and has directly preceded the exit.
    pub(crate) fn has_exception(&self) -> bool {
        has_exception(&self.fatal_message) && has_exception(&self.lines)
    }

    /// Returns whether the process has exited by itself, without a panic or a fatal line.
    pub(crate) fn is_orderly(&self, exit: &Exit) -> bool {
        self.reason(exit, false) == HaltReason::Exited
            && !self.has_exception()
            && !self.has(has_fatal_level)
    }

    /// Returns whether the process has aborted without a message. Its last line may then be any.
    fn is_silent_abort(&self, exit: &Exit) -> bool {
        let mut lines = self.lines.iter().chain(&self.fatal_message);
        is_abort(exit)
            && !lines.any(|line| is_panic(line) || is_failure(line) && may_be_reason(line))
    }

    /// Returns whether the process has called `abort` without a message of its own. The C library does
    /// so if it finds the heap or the stack corrupt, and its messages are the same for any such bug.
    pub(crate) fn is_unexplained_abort(&self, exit: &Exit) -> bool {
        shell_status(exit) == SIGNAL_BASE + libc::SIGABRT
            && (self.is_silent_abort(exit)
                || self.has(|line| line.starts_with("Fatal glibc error")))
    }

    /// Returns whether an exit is one of the `expected` ones. `fault` is the signal of a hardware fault.
    pub(crate) fn is_among(
        &self,
        expected: &ExpectedExits,
        exit: &Exit,
        fault: Option<i32>,
    ) -> bool {
        // A crash is only identified by its signal, or by the runtime's own message.
        if let Some(signal) = fault {
            return expected.statuses.contains(&(SIGNAL_BASE + signal));
        }
        if self.reason(exit, false) == HaltReason::Crashed {
            return self
                .lines
                .iter()
                .any(|line| is_runtime_error(line) && matches_any(&expected.lines, line));
        }

        // Every panic has the same status and may follow any line, so only its message identifies it.
        let panic = self.lines.iter().position(|line| is_panic(line));

        // The lines before a panic or a fatal line don't belong to the exit.
        let first = panic.or_else(|| self.lines.iter().position(|line| has_fatal_level(line)));
        let mut lines = self.lines[first.unwrap_or(0)..].iter().chain(self.message());

        expected.statuses.contains(&shell_status(exit)) && panic.is_none()
            || !self.is_silent_abort(exit) && lines.any(|line| matches_any(&expected.lines, line))
    }
}

/// Returns an exit status as a shell would report it.
pub(crate) fn shell_status(exit: &Exit) -> i32 {
    match *exit {
        Exit::Status(status) => status,
        Exit::Signal(signal) => SIGNAL_BASE + signal,
        Exit::Endless(_) | Exit::OutOfMemory(_) | Exit::Unsupported(_) => {
            SIGNAL_BASE + libc::SIGKILL
        }
    }
}

pub(crate) fn is_success(status: i32) -> bool {
    status == 0 || status == SIGNAL_BASE + libc::SIGTERM
}

/// Returns whether a signal has ended a process that was not shutting down.
pub(crate) fn is_abort(exit: &Exit) -> bool {
    let status = shell_status(exit);
    matches!(exit, Exit::Signal(_)) && !is_success(status) || status == SIGNAL_BASE + libc::SIGABRT
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reason(exit: Exit, log: &str) -> HaltReason {
        let lines = log.lines().map(str::to_owned).collect();
        LastWords { lines, ..LastWords::default() }.reason(&exit, false)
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
            (Exit::Status(1), "kv: kv.c:7: put: Assertion `n > 0' failed.", Aborted),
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
