//! The evidence that a server's exit status and last output give to the
//! [judge](squall_simulator::exit).
//!
//! Whether an exit is acceptable depends on how deliberate it was. A server that reports a problem
//! and exits has handled it, one that panics has at least noticed it, and one that dereferences a
//! null pointer has done neither. The exit status alone doesn't show this: Go exits with 2 for any
//! panic, and a launch script may replace the status altogether.

use squall_linux::Exit;
use squall_system::{DiskError, HaltReason};
use squall_trace::runtimes::{is_mistake, is_runtime_error};
use squall_trace::severity::Level;
use squall_trace::{LINE_SEPARATOR, Wording, abridge};

use super::log_lines::{
    MAX_QUOTED_LETTERS, exception_line, is_goroutine_heading, is_panic, matches_any,
};
use super::message::{Reason, Source};
use crate::description::ExpectedExits;

/// The amount that a shell adds to the number of the signal that has killed its child.
const SIGNAL_BASE: i32 = 128;

/// The output with which a server has ended.
pub(crate) struct LastWords {
    /// The lines that it has logged just before its exit.
    pub(crate) lines: Vec<String>,
    pub(crate) reason: Option<Reason>,
}

impl LastWords {
    /// Returns the way in which a process has ended. `has_faulted` says whether one of the machine's
    /// processes has died of a hardware fault.
    pub(crate) fn halt_reason(&self, exit: &Exit, has_faulted: bool) -> HaltReason {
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

    fn message(&self) -> &[String] {
        self.reason.as_ref().map_or(&[], |reason| &reason.message)
    }

    /// Returns whether the reason is the runtime's report of a [mistake](is_mistake).
    fn is_mistake(&self) -> bool {
        let Some(Reason { source: Source::Runtime, message, .. }) = &self.reason else {
            return false;
        };
        message.iter().any(|line| is_mistake(line))
    }

    pub(crate) fn names_disk_error(&self) -> bool {
        !self.is_mistake() && self.message().iter().any(|line| DiskError::is_named_in(line))
    }

    /// Returns whether `disk-error-exits` can list this exit.
    pub(crate) fn may_be_listed(&self, exit: &Exit, has_faulted: bool) -> bool {
        let reason = self.halt_reason(exit, has_faulted);
        matches!(reason, HaltReason::Exited | HaltReason::Aborted) && !self.is_mistake()
    }

    /// Returns the wording of the reason from after its timestamp, unless that is empty.
    pub(crate) fn wording(&self) -> Option<Wording> {
        // zap has the stack trace in the last field of its line.
        let message = self.message().join(LINE_SEPARATOR);
        let message = message.split(",\"stacktrace\":").next().unwrap_or_default();
        let wording = Wording::of(&abridge(without_timestamp(message), MAX_QUOTED_LETTERS));
        (!wording.as_str().is_empty()).then_some(wording)
    }

    /// Returns whether an exception with a stack trace has directly preceded the exit.
    pub(crate) fn has_exception(&self) -> bool {
        exception_line(&self.lines).is_some()
    }

    /// Returns whether the process has exited by itself, without a panic or a fatal line.
    pub(crate) fn is_orderly(&self, exit: &Exit) -> bool {
        self.halt_reason(exit, false) == HaltReason::Exited
            && !self.has_exception()
            && !self.has(has_fatal_level)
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
        if self.halt_reason(exit, false) == HaltReason::Crashed {
            return self
                .lines
                .iter()
                .any(|line| is_runtime_error(line) && matches_any(&expected.lines, line));
        }

        // Every panic has the same status and may follow any line, so only its message identifies it.
        let panic = self.lines.iter().position(|line| is_panic(line));

        // The lines before a panic, a fatal line or the last line of an abort don't belong to the exit.
        let first = panic.or_else(|| self.lines.iter().position(|line| has_fatal_level(line)));
        let first = first.unwrap_or(if is_abort(exit) { self.lines.len() } else { 0 });
        let mut lines = self.lines[first..].iter().chain(self.message());

        expected.statuses.contains(&shell_status(exit)) && panic.is_none()
            || lines.any(|line| matches_any(&expected.lines, line))
    }
}

pub(crate) fn has_fatal_level(line: &str) -> bool {
    Level::of(line) == Some(Level::Fatal)
}

/// Returns a line from after its time of day. The words before that, such as the role of a node, may differ
/// between two occurrences of a message.
fn without_timestamp(line: &str) -> &str {
    let is_heading = |word: &&str| {
        word.trim().is_empty() || word.contains(char::is_numeric) || Wording::is_date(word.trim())
    };
    let heading =
        String::from_iter(line.split_inclusive(char::is_whitespace).take_while(is_heading));

    // In this shape, a time differs from an address with a port.
    match heading.replace(|c: char| c.is_ascii_digit(), "0").find("0:00:00") {
        Some(time) => {
            line[time..].trim_start_matches(|c: char| c.is_ascii_digit() || ":.,+-Z\"".contains(c))
        }
        None => line,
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
        LastWords { lines, reason: None }.halt_reason(&exit, false)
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
            // The server has caught the error, and logged it with a level of its own.
            (Exit::Status(1), "FATAL recovered: runtime error: invalid memory address", Crashed),
            (Exit::Status(143), null, Exited),
            (Exit::Signal(libc::SIGTERM), "", Exited),
        ] {
            assert_eq!(reason(exit.clone(), log), expected, "{exit}: {log}");
        }
    }
}
