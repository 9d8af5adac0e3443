//! The extent of a fatal message, which may have several lines.
//!
//! The whole message is a failure's identity, so a known failure must not match on its first line
//! alone. But the stack trace is left out, because it changes with every build, and so is the log that
//! follows. Each system call takes some virtual time, so lines with the same time come from one write,
//! and belong together.

use squall_system::Nanos;
use squall_trace::severity::Level;
use squall_trace::{LINE_SEPARATOR, abridge};

use super::log_lines::{MAX_QUOTED_LETTERS, is_panic, python_causes};

/// The line below which a Rust program lists the causes of an error.
const CAUSES_HEADING: &str = "Caused by:";

/// The start of the line with which Java names the cause of an exception.
const JAVA_CAUSE: &str = "Caused by: ";

/// The starts of the lines that a runtime adds after a message.
const TRAILERS: [&str; 4] =
    ["note: run with `RUST_BACKTRACE", "stack backtrace:", "Stack backtrace:", "[signal "];

/// Some consecutive lines of a program's output.
pub(crate) struct Output<'a> {
    pub(crate) lines: Vec<&'a str>,
    /// The time at which each line was written.
    pub(crate) times: Vec<Nanos>,
}

impl<'a> Output<'a> {
    /// Quotes a message for a violation. Its `headline` ends with the line at `position`.
    pub(crate) fn quote(&self, headline: &str, position: usize) -> String {
        let headline = abridge(headline, MAX_QUOTED_LETTERS);
        let rest = self.rest_of_rust_error(position).unwrap_or_else(|| {
            [self.following_lines(position), self.python_causes(position)].concat()
        });
        if rest.is_empty() {
            return headline;
        }

        let rest = Vec::from_iter(rest.iter().map(|line| line.trim())).join(LINE_SEPARATOR);
        format!("{headline}{LINE_SEPARATOR}{}", abridge(&rest, MAX_QUOTED_LETTERS))
    }

    /// Returns the other lines of a Rust error with a list of causes, if the line at `position` is part
    /// of one.
    fn rest_of_rust_error(&self, position: usize) -> Option<Vec<&'a str>> {
        let is_cause = |line: &str| line.starts_with(' ') || line == CAUSES_HEADING;
        let start = self.lines[..=position].iter().rposition(|line| !is_cause(line))?;
        if self.lines.get(start + 1) != Some(&CAUSES_HEADING) {
            return None;
        }

        let causes = self.lines[start + 1..].iter().take_while(|line| is_cause(line)).count();
        let mut rest = self.lines[start..=start + causes].to_vec();
        rest.remove(position - start);
        Some(rest)
    }

    /// Returns the exceptions from which Python has raised the one at `position`.
    fn python_causes(&self, position: usize) -> Vec<&'a str> {
        let above = &self.lines[..position];
        let has_traceback = above.last().is_some_and(|line| line.starts_with("  "));
        if has_traceback { python_causes(above).copied().collect() } else { Vec::new() }
    }

    /// Returns the lines that continue the message at `position`, without its stack traces.
    fn following_lines(&self, position: usize) -> Vec<&'a str> {
        // Go writes a panic in pieces, and indents its further lines.
        let is_go_panic = self.lines[position].starts_with("panic: ");
        let is_rust_panic = position > 0 && self.lines[position - 1].contains(" panicked at ");

        let mut following = Vec::new();
        let mut written_at = self.times[position];
        let mut is_in_stack = false;
        for index in position + 1..self.lines.len() {
            let line = self.lines[index];
            let next = self.lines.get(index + 1).copied().unwrap_or_default();

            // Java prints each cause below the stack of the exception that wraps it.
            if is_java_frame(line) || is_in_stack && line.starts_with([' ', '\t']) {
                is_in_stack = true;
                continue;
            }
            if ends_message(line, next) {
                break;
            }

            let continues = if is_in_stack || line.starts_with(JAVA_CAUSE) {
                line.starts_with(JAVA_CAUSE)
            } else {
                self.times[index] == written_at
                    || is_java_frame(next)
                    || is_go_panic && line.starts_with('\t')
                    || is_rust_panic && line.starts_with(' ')
            };
            if !continues {
                break;
            }

            following.push(line);
            written_at = self.times[index];
            is_in_stack = false;
        }
        following
    }
}

/// Returns whether `line` is a stack frame of Java, JavaScript or C#.
fn is_java_frame(line: &str) -> bool {
    line.starts_with([' ', '\t']) && line.trim_start().starts_with("at ")
}

/// Returns whether `line` begins a stack trace of Go or Rust, another panic or the next log record.
fn ends_message(line: &str, next: &str) -> bool {
    let is_go_frame = next.starts_with('\t') && next.contains(".go:");
    let is_record = !line.starts_with([' ', '\t'])
        && !line.starts_with(JAVA_CAUSE)
        && Level::of(line).is_some();
    is_go_frame
        || is_record
        || is_panic(line)
        || TRAILERS.iter().any(|start| line.starts_with(start))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Quotes the message at `position` of the output of some `writes`.
    fn quote(writes: &[&str], position: usize) -> String {
        let timed =
            (0..).zip(writes).flat_map(|(at, text)| text.lines().map(move |line| (at, line)));
        let (times, lines): (Vec<Nanos>, Vec<&str>) = timed.unzip();
        let headline = lines[position];
        Output { lines, times }.quote(headline, position)
    }

    #[test]
    fn error_of_rust_includes_its_causes_but_no_backtrace() {
        let error =
            "Error: no store\nCaused by:\n    0: no log\n    1: eof\nStack backtrace:\n   0: main";
        let writes = ["INFO up", error, "FATAL usage", "  --help"];

        assert_eq!(quote(&writes, 1), "Error: no store | Caused by: | 0: no log | 1: eof");
        assert_eq!(quote(&writes, 4), "    1: eof | Error: no store | Caused by: | 0: no log");
        assert_eq!(quote(&writes, 0), "INFO up");
        assert_eq!(quote(&writes, 7), "FATAL usage");
    }

    #[test]
    fn message_has_all_of_its_lines_but_no_stack_and_no_later_log() {
        let frame = "\tat kv.Log.put(Log.java:7)";
        let python = "  File \"kv.py\", line 7, in put";
        let direct = "The above exception was the direct cause of the following exception:";
        let table: [(&[&str], usize, &str); 8] = [
            (&["FATAL no log:\nit has gaps", "bye"], 0, "FATAL no log: | it has gaps"),
            (&["FATAL no log\nINFO stopped"], 0, "FATAL no log"),
            (&["FATAL no log\nmain.open\n\tmain.go:7"], 0, "FATAL no log"),
            (&["panic: a", "\tb", "[signal SIGSEGV]", "goroutine 7 [running]:"], 0, "panic: a | b"),
            (
                &["thread 'a' panicked at a.rs:7:5:\na\nb\nnote: run with `RUST_BACKTRACE=1`"],
                1,
                "a | b",
            ),
            (&["FATAL no log", "kv.Gap: a", frame, "bye"], 0, "FATAL no log | kv.Gap: a"),
            (
                &["kv.Gap: a", frame, "Caused by: kv.Eof: b\nc", frame, "\t... 3 more", "bye"],
                0,
                "kv.Gap: a | Caused by: kv.Eof: b | c",
            ),
            (&[python, "KeyError: a", direct, python, "Gap: b\nc"], 4, "Gap: b | c | KeyError: a"),
        ];
        for (writes, position, expected) in table {
            assert_eq!(quote(writes, position), expected);
        }
    }
}
