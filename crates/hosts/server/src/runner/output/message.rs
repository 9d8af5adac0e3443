//! The records of a program's output, and the choice of the one that gives the reason for its exit.
//!
//! A record is a line of a log or a runtime's report, with the lines that continue it. The choice only rests
//! on facts about its form, and never on the words of the server's own message. For example, "disk failure,
//! giving up" ranks no higher than "bye", unless it has a fatal level or `log.fatal` matches it.
//!
//! The whole message is a failure's identity, so a known failure must not match on its first line
//! alone. But the stack trace is left out, because it changes with every build.

use std::ops::Range;

use squall_system::Nanos;
use squall_trace::runtimes::{is_runtime_error, without_thread};
use squall_trace::severity::Level;
use squall_trace::{LINE_SEPARATOR, Wording, abridge};

use super::log_lines::{
    CPP_BANNER, EXCEPTION_BANNER, EXPLANATION_WINDOW, MAX_QUOTED_LETTERS, TRACEBACK,
    exception_line, go_message, is_goroutine_heading, is_java_frame, is_panic, matches_any,
    python_exception, signature, top_frame,
};
use crate::stacks::frame_function;
use crate::template::Pattern;

/// The start of the line with which Java, or Rust's `anyhow`, introduces the causes of an error.
const CAUSES: &str = "Caused by:";

/// The starts of the lines with which Python links an exception to the next one.
const DIRECT_CAUSE: &str = "The above exception was the direct cause";
const INDIRECT_CAUSE: &str = "During handling of the above exception";

/// The start of the line with which Node.js ends its report of an uncaught error.
const NODE_TRAILER: &str = "Node.js v";

/// The starts of the lines that a runtime adds after a message.
const TRAILERS: [&str; 5] = [
    "note: run with `RUST_BACKTRACE",
    "stack backtrace:",
    "Stack backtrace:",
    "[signal ",
    NODE_TRAILER,
];

/// The evidence that a record is the reason for an exit, starting with the strongest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    /// It is a runtime's report of a panic, an uncaught exception or a failed `assert`.
    Runtime,
    /// It matches `log.fatal`, or has a fatal level.
    Fatal,
    /// It is only the last record that isn't harmless, so it may be a farewell that every exit logs.
    LastLine,
}

/// The record that gives the reason for the end of a process or a thread.
pub(crate) struct Reason {
    pub(crate) source: Source,
    /// The time at which the record began.
    pub(crate) at: Nanos,
    /// The lines of the message, without its stack traces. There is at least one.
    pub(crate) message: Vec<String>,
    /// The words that tell this reason from others in a signature.
    pub(crate) summary: String,
    /// The application's innermost function in the stack trace.
    pub(crate) top_frame: Option<String>,
    /// The runtime's next report, which may be a consequence of this one.
    pub(crate) next: Option<Box<Reason>>,
}

impl Reason {
    /// Returns the message as a violation quotes it.
    pub(crate) fn quote(&self) -> String {
        let headline = abridge(&self.message[0], MAX_QUOTED_LETTERS);
        if self.message.len() == 1 {
            return headline;
        }
        let rest = abridge(&self.message[1..].join(LINE_SEPARATOR), MAX_QUOTED_LETTERS);
        format!("{headline}{LINE_SEPARATOR}{rest}")
    }
}

/// Some consecutive lines of a program's output.
pub(crate) struct Output<'a> {
    lines: Vec<&'a str>,
    /// The time at which each line was written. Each system call takes some virtual time, so lines with the
    /// same time come from one write.
    times: Vec<Nanos>,
}

impl<'a> Output<'a> {
    /// Collects lines with their times. Removes the frame that Python draws around a group of exceptions,
    /// so that each of them looks like any other.
    pub(crate) fn new(lines: impl IntoIterator<Item = (Nanos, &'a str)>) -> Self {
        let mut output = Output { lines: Vec::new(), times: Vec::new() };
        let mut is_in_group = false;
        for (at, line) in lines {
            let text = line.trim_start();
            let heading = text.strip_prefix("+ Exception Group ");
            is_in_group = heading.is_some() || is_in_group && text.starts_with(['|', '+']);

            let line = match is_in_group {
                false => Some(line),
                true if is_group_member(text) => Some(text),
                true => heading.or(text.strip_prefix("| ")).filter(|rest| !rest.is_empty()),
            };
            output.lines.extend(line);
            output.times.resize(output.lines.len(), at);
        }
        output
    }

    /// Returns the reason for an exit at the time `now`, if these last lines give one. `fatal` has the
    /// patterns in `log.fatal`.
    pub(crate) fn reason(&self, fatal: &[Pattern], now: Nanos) -> Option<Reason> {
        let level = |record: &Range<usize>| Level::of(self.lines[record.start]);

        // Neither a warning nor a panic from which Go's `net/http` has recovered ends a process.
        let mut records = self.records();
        records.retain(|record| {
            level(record) != Some(Level::Harmless)
                && go_message(self.lines[record.start]).is_none()
                && !self.is_heading_of_next_line(record.start)
        });

        // Go answers an `abort` in C code with a dump of its goroutines and registers.
        if let Some(dump) = self.lines.iter().position(|line| *line == "SIGABRT: abort") {
            records.retain(|record| record.start < dump);
        }

        let mut first_report = None;
        for report in self.reports(&records).into_iter().rev() {
            let next = first_report.map(Box::new);
            first_report = Some(Reason { next, ..self.read(report, Source::Runtime) });
        }
        if first_report.is_some() {
            return first_report;
        }

        if let Some(start) = self.lines.iter().rposition(|line| matches_any(fatal, line)) {
            return Some(self.record_at(start, Source::Fatal));
        }

        // Of the fatal records that were logged together, the first is the cause of the others.
        let mut fatal_records = records.iter().filter(|record| level(record) == Some(Level::Fatal));
        if let Some(last) = fatal_records.next_back() {
            let first = fatal_records.find(|record| self.is_near(record, self.times[last.start]));
            return Some(self.read(first.unwrap_or(last).clone(), Source::Fatal));
        }

        // A shutdown takes time, but an old line without a level is more likely part of the usual log.
        let last = records.pop()?;
        let is_relevant = self.is_near(&last, now) || level(&last).is_some();
        is_relevant.then(|| self.read(last, Source::LastLine))
    }

    fn is_near(&self, record: &Range<usize>, time: Nanos) -> bool {
        self.times[record.start] + EXPLANATION_WINDOW >= time
    }

    /// Returns the runtime's reports with which the `records` end. The process may outlive them for a while,
    /// as a JVM does while it stops its threads.
    fn reports(&self, records: &[Range<usize>]) -> Vec<Range<usize>> {
        let Some(last) = records.last() else { return Vec::new() };
        let end = self.times[last.start];

        // Node.js shows the statement and a line of carets, and then the error, which may have any form.
        let is_carets = |line: &str| line.trim().bytes().all(|byte| byte == b'^');
        if let Some(trailer) = self.lines.iter().rposition(|line| line.starts_with(NODE_TRAILER))
            && let Some(error) = (1..trailer).find(|&index| {
                is_carets(self.lines[index - 1]) && self.is_near(&(index..trailer), end)
            })
        {
            return Vec::from_iter(std::iter::once(error..trailer));
        }

        // Programs also print the exceptions that they handle, in the same form as an uncaught one. So
        // such an exception only counts if nothing follows it, other than the rest of its group.
        let group =
            records.iter().rev().take_while(|record| is_group_member(self.lines[record.start]));
        let first_uncaught = records.len() - group.count().max(1);

        let mut reports = Vec::new();
        for (index, record) in records.iter().enumerate() {
            let head = self.lines[record.start];
            let is_report = is_banner(head)
                || is_runtime_error(head) && Level::of(head).is_none()
                || index >= first_uncaught && is_exception(&self.lines[record.clone()]);
            if is_report && self.is_near(record, end) {
                let repeated = records[..index].last().filter(|earlier| {
                    self.is_near(earlier, end) && repeats(head, self.lines[earlier.start])
                });
                reports.push(repeated.unwrap_or(record).clone());
            }
        }
        reports
    }

    /// Returns whether the line at `index` is the one with the time, which `java.util.logging` writes
    /// above the level and the message of each record.
    fn is_heading_of_next_line(&self, index: usize) -> bool {
        let next = self.lines.get(index + 1).and_then(|line| line.split_once(": "));
        next.is_some_and(|(level, _)| Level::named(level).is_some())
            && self.times[index] == self.times[index + 1]
            && self.lines[index].split(' ').next().is_some_and(Wording::is_date)
    }

    /// Returns the record that begins at `start`, which is known to be a reason.
    pub(crate) fn record_at(&self, start: usize, source: Source) -> Reason {
        self.read(start..self.end_of_record(start, true), source)
    }

    fn records(&self) -> Vec<Range<usize>> {
        let mut records = Vec::new();
        let mut start = 0;
        while let Some(head) = self.lines.get(start) {
            let is_fatal = is_panic(head) || Level::of(head) == Some(Level::Fatal);
            let end = self.end_of_record(start, is_fatal);
            records.push(start..end);
            start = end;
        }
        records
    }

    fn end_of_record(&self, start: usize, is_fatal: bool) -> usize {
        let mut later = start + 1..self.lines.len();
        later.find(|index| !self.continues(start, *index, is_fatal)).unwrap_or(self.lines.len())
    }

    /// Returns whether the line at `index` continues the record that begins at `start`.
    ///
    /// A program that buffers its output writes many records at once. One write therefore only makes lines
    /// one record if that `is_fatal`, or if they are a message and its exception.
    fn continues(&self, start: usize, index: usize, is_fatal: bool) -> bool {
        let head = self.lines[start];
        let previous = self.lines[index - 1];
        let line = self.lines[index];
        let next = self.lines.get(index + 1).copied().unwrap_or_default();
        let is_same_write = self.times[index] == self.times[index - 1];

        // Some servers indent their whole log.
        let has_timestamp = line.trim_start().bytes().take(2).all(|byte| byte.is_ascii_digit());
        if line.starts_with([' ', '\t']) {
            return !has_timestamp || Level::of(line).is_none();
        }

        // Python prints an exception below its stack, and links it to the next of its chain.
        let is_link =
            |line: &str| line.starts_with(DIRECT_CAUSE) || line.starts_with(INDIRECT_CAUSE);
        if line.starts_with(TRACEBACK) {
            // A warning and the exception that it has handled are logged in one write.
            let is_handled = Level::of(previous) == Some(Level::Harmless) && is_same_write;
            let is_announced = previous.starts_with(EXCEPTION_BANNER) || is_group_member(previous);
            return is_link(previous) || is_announced || is_handled;
        }
        let is_python =
            self.lines[start..index].iter().take(2).any(|line| line.starts_with(TRACEBACK));
        if is_link(line) || is_python && previous.starts_with(' ') {
            return true;
        }

        if line.starts_with(CAUSES) || is_rust_banner(previous) || begins_stack(line, next) {
            return true;
        }
        if is_banner(line) || is_group_member(line) || has_timestamp || Level::of(line).is_some() {
            return false;
        }

        if is_java_frame(next) {
            return is_fatal || is_same_write && Level::of(head).is_some();
        }
        is_fatal && is_same_write
    }

    fn read(&self, record: Range<usize>, source: Source) -> Reason {
        let lines = &self.lines[record.clone()];

        // A statement in a traceback of Python could pass for a stack frame.
        let python = python_message(lines);
        let stack = if python.is_some() { &[] } else { &self.lines[record.start + 1..] };

        Reason {
            source,
            at: self.times[record.start],
            message: python.unwrap_or_else(|| message(lines)),
            summary: signature(&self.lines[record.start..], lines.len()),
            top_frame: top_frame(stack.iter().copied()).map(str::to_owned),
            next: None,
        }
    }
}

/// Returns whether `line` is the numbered rule that Python draws above each exception of a group.
fn is_group_member(line: &str) -> bool {
    line.starts_with("+-") && line.ends_with(" ----------------")
}

/// Returns whether `line` begins a report that only a runtime prints.
fn is_banner(line: &str) -> bool {
    line.starts_with("fatal error: ")
        || is_panic(line) && !is_goroutine_heading(line) && !line.starts_with(TRACEBACK)
}

fn is_rust_banner(line: &str) -> bool {
    line.contains(" panicked at ") && line.ends_with(':')
}

/// Returns whether a `record` is an exception with its stack, or an error of Rust's `main` with its causes.
fn is_exception(record: &[&str]) -> bool {
    record[0].starts_with(TRACEBACK)
        || is_group_member(record[0])
        || record.get(1) == Some(&CAUSES)
        || exception_line(&record[..record.len().min(2)]).is_some()
}

/// Returns whether Go's `panic` only repeats a part of the `record` before it. zap, for example, logs a
/// message with its error, and then panics with the message alone. logrus panics with its record's address.
fn repeats(panic: &str, record: &str) -> bool {
    let Some(text) = panic.strip_prefix("panic: ") else { return false };
    if text.starts_with("(*logrus.Entry)") {
        return Level::of(record) == Some(Level::Fatal);
    }

    let text = text.split(" [recovered").next().unwrap_or(text);
    record.contains(text) && !record.ends_with(text) && !is_runtime_error(panic)
}

/// Returns whether `line` is part of the stack trace or the notes below a message of Go, Rust or Node.js.
fn begins_stack(line: &str, next: &str) -> bool {
    let is_go_frame = next.starts_with('\t') && next.contains(".go:") && !line.contains(": ");
    is_go_frame
        || line == "}"
        || is_goroutine_heading(line)
        || frame_function(line).is_some() && !is_java_frame(line)
        || TRAILERS.iter().any(|start| line.starts_with(start))
}

/// Returns the lines of a `record` without its stack traces.
fn message(record: &[&str]) -> Vec<String> {
    let mut lines = vec![mask_thread_column(without_thread(record[0]))];
    for (index, line) in record.iter().enumerate().skip(1) {
        if begins_stack(line, record.get(index + 1).copied().unwrap_or_default()) {
            break;
        }

        // The message of a C++ exception or a Rust panic is on the line after its banner.
        if index == 1 && record[0].starts_with(CPP_BANNER) {
            lines[0] += line;
        } else if index == 1 && is_rust_banner(record[0]) {
            lines[0] += &format!(" {line}");
        } else if !is_java_frame(line) {
            lines.push(line.trim().to_owned());
        }
    }
    lines
}

/// Replaces the name in the brackets before a line's level with a `*`. Java's logging libraries put the
/// thread there, as in `10:00:01 [raft-apply] FATAL no vote`, and any thread may meet the same bug.
fn mask_thread_column(line: &str) -> String {
    if let Some((time, rest)) = line.split_once('[')
        && let Some((name, message)) = rest.split_once("] ")
        && !time.contains(char::is_lowercase)
        && name.starts_with(char::is_alphabetic)
        && message.split(' ').next().and_then(Level::named).is_some()
    {
        return format!("{time}[*] {message}");
    }
    line.to_owned()
}

/// Returns the message of a `record` that is a traceback of Python: its last exception, and those from which
/// that was raised.
///
/// Unless the program has raised the exception with words of its own, the same message may come from any
/// statement of the function. It is then followed by the text of that statement.
fn python_message(record: &[&str]) -> Option<Vec<String>> {
    let (frame, exception) = python_exception(record)?;
    let mut lines = Vec::from_iter(record[exception..].iter().map(|line| line.trim().to_owned()));

    let links = record[..frame].windows(2).rev();
    let chain = links.take_while(|pair| !pair[1].starts_with(INDIRECT_CAUSE));
    let causes = chain.filter(|pair| pair[1].starts_with(DIRECT_CAUSE));
    lines.extend(causes.map(|pair| pair[0].to_owned()));

    // Python marks a part of the statement with a line of carets.
    let mut statement = Vec::from_iter(record[frame + 1..exception].iter().map(|line| line.trim()));
    statement.retain(|line| !line.chars().all(|c| "^~ ".contains(c)));
    let is_raised = statement.first().is_some_and(|line| line.starts_with("raise "));
    if !is_raised && !lines[0].starts_with("AssertionError: ") {
        lines.extend(statement.into_iter().map(str::to_owned));
    }
    Some(lines)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the reason for an exit that directly follows some `writes`.
    fn reason(writes: &[&str]) -> Reason {
        let timed =
            (0..).zip(writes).flat_map(|(at, text)| text.lines().map(move |line| (at, line)));
        Output::new(timed).reason(&[], 100).unwrap()
    }

    const FRAME: &str = "\tat kv.Log.put(Log.java:7)";
    const STACK: &str = "Traceback (most recent call last):\n  File \"kv.py\", line 7, in put";

    #[test]
    fn message_has_all_of_its_lines_but_no_stack_and_no_later_log() {
        let anyhow = "Error: no store\nCaused by:\n    0: eof\nStack backtrace:\n   0: main";
        let rust = "thread 'a' panicked at a.rs:7:5:\na\nb\nnote: run with `RUST_BACKTRACE=1`";
        let java = "Exception in thread \"a\" kv.Gap: a";
        let table: &[(&[&str], &str)] = &[
            (&["INFO up", anyhow], "Error: no store | Caused by: | 0: eof"),
            (&["FATAL no log:\nit has gaps", "bye"], "FATAL no log: | it has gaps"),
            (&["FATAL no log\nINFO stopped"], "FATAL no log"),
            (&["FATAL no log\nmain.open\n\tmain.go:7"], "FATAL no log"),
            (&["panic: a", "\tb", "[signal SIGSEGV]", "goroutine 7 [running]:"], "panic: a | b"),
            (&[rust], "panicked at a.rs:7:5: a | b"),
            (&["FATAL no log", "kv.Gap: a", FRAME, "bye"], "FATAL no log | kv.Gap: a"),
            (
                &[java, FRAME, "Caused by: kv.Eof: b\nc", FRAME, "\t... 3 more", "bye"],
                "kv.Gap: a | Caused by: kv.Eof: b | c",
            ),
            (
                &[STACK, "KeyError: a", DIRECT_CAUSE, STACK, "    raise Gap(b)", "Gap: b\nc"],
                "Gap: b | c | KeyError: a",
            ),
            (&[STACK, "OSError", INDIRECT_CAUSE, STACK, "KeyError: 7"], "KeyError: 7"),
            (&[STACK, "    assert a\n           ^", "AssertionError"], "AssertionError | assert a"),
            (&[STACK, "    assert a, b", "AssertionError: b"], "AssertionError: b"),
        ];
        for (writes, expected) in table {
            assert_eq!(reason(writes).quote(), *expected);
        }
    }

    #[test]
    fn statement_of_python_is_no_stack_frame() {
        assert_eq!(reason(&[STACK, "    self.log.sync()", "OSError"]).top_frame, None);
    }

    #[test]
    fn records_are_ranked_by_their_form() {
        use Source::{Fatal, LastLine, Runtime};
        let zap = r#"{"level":"panic","msg":"no store","error":"eof"}"#;
        let recovered = "http: panic serving 10.0.0.1:7: a\ngoroutine 7 [running]:";
        let table: &[(&[&str], Source, &str)] = &[
            (&["FATAL a", "panic: b", "FATAL c"], Runtime, "panic: b"),
            (&[zap, "INFO a", "panic: no store"], Runtime, zap),
            (&["ERROR no store: eof", "ERROR a", "panic: no store"], Runtime, "panic: no store"),
            (&["FATAL a", STACK, "Gap: b", "INFO c"], Runtime, "Gap: b"),
            (&[STACK, "Gap: a", "b"], LastLine, "b"),
            (&["ERROR a", "FATAL b", "FATAL c", "ERROR d"], Fatal, "FATAL b"),
            (
                &["2027-01-01 00:00:00.004 C | main: a", "b"],
                Fatal,
                "2027-01-01 00:00:00.004 C | main: a",
            ),
            (&["7:C 09 Jan 2027 10:00:01.000 # a", "b"], LastLine, "b"),
            (&["a fatal assertion has failed", "b", "WARN c"], LastLine, "b"),
            (&["ERROR a\nb"], LastLine, "b"),
            (&["a", "    2027 [ERROR] b", "    2027 [INFO] c"], LastLine, "    2027 [ERROR] b"),
            (&["a", recovered], LastLine, "a"),
        ];
        for (writes, source, quote) in table {
            let found = reason(writes);
            assert_eq!((found.source, found.quote().as_str()), (*source, *quote));
        }
    }
}
