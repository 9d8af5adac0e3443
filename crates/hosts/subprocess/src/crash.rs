//! Extracts the cause of a crash from a process's stderr.

use std::process::ExitStatus;

use squall_system::diagnostics::format_truncated;
use squall_trace::runtimes::{is_built_in_message, without_thread};
use squall_trace::severity::Level;
use squall_trace::{LINE_SEPARATOR, Wording, abridge};

const MAX_PLACE_BYTES: usize = 1024;
const MAX_MESSAGE_LETTERS: usize = 1024;

/// The cause of a process's abnormal exit.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Crash {
    /// The source file and line, or an empty string if they are unknown.
    pub(crate) place: String,
    pub(crate) message: String,
}

impl Crash {
    /// Extracts the cause of a crash from a process's exit status and stderr. Recognizes Go and
    /// Rust panics, and the exceptions of Python, Java and JavaScript. For other programs, the message
    /// is all of `stderr` but the ordinary log.
    pub(crate) fn new(status: ExitStatus, stderr: &str) -> Crash {
        let lines: Vec<&str> = stderr.lines().filter(|line| !line.trim().is_empty()).collect();
        let found = go_panic(&lines).or_else(|| rust_panic(&lines));
        let found = found.or_else(|| python_exception(&lines)).or_else(|| java_exception(&lines));
        let (place, quoted) = found.unwrap_or_else(|| (String::new(), unusual_lines(&lines)));

        let mut message = format!("the process ended with {status}");
        if !quoted.is_empty() {
            message += &format!(": {}", stable(&quoted.join(LINE_SEPARATOR)));
        }
        let place = format_truncated(short_path(&place), MAX_PLACE_BYTES);
        Crash { place, message: abridge(&message, MAX_MESSAGE_LETTERS) }
    }
}

/// The source location of a crash, and all the lines of its message.
type Found<'a> = (String, Vec<&'a str>);

/// Parses a Go panic into its source location and message, or returns `None` if there is none. The
/// location is the first stack frame outside the Go runtime and logging code.
fn go_panic<'a>(lines: &[&'a str]) -> Option<Found<'a>> {
    let is_start = |line: &&str| line.starts_with("panic: ") || line.starts_with("fatal error: ");
    let start = lines.iter().position(is_start)?;

    let is_helper = |path: &str| {
        ["runtime/", "log/log.go", "/logger.go"].iter().any(|part| path.contains(part))
    };
    let place = lines[start..].windows(2).find_map(|frame| {
        let path = frame[1].strip_prefix('\t')?.split(' ').next()?;
        (path.contains(".go:") && !is_helper(path)).then(|| without_build_directory(path, frame[0]))
    });
    let place = place.unwrap_or_default();
    Some((place.to_owned(), until(&lines[start..], &["goroutine ", "[signal ", "runtime stack:"])))
}

/// Returns only the file of a Go `function` if the directory in its `path` is not named after its package or
/// a module's version. That directory is then the checkout, which may have any name.
fn without_build_directory<'a>(path: &'a str, function: &str) -> &'a str {
    let Some((directory, file)) = short_path(path).split_once('/') else { return path };
    let is_stable =
        !path.starts_with('/') || directory.contains('@') || function.contains(directory);
    if is_stable { path } else { file }
}

fn rust_panic<'a>(lines: &[&'a str]) -> Option<Found<'a>> {
    lines.iter().enumerate().find_map(|(index, line)| {
        let (_, location) = line.strip_suffix(':')?.split_once(" panicked at ")?;
        let (place, _column) = location.rsplit_once(':')?;
        Some((place.to_owned(), until(&lines[index + 1..], &["note: ", "stack backtrace:"])))
    })
}

/// Returns the `lines` before the first that has one of these `starts`.
fn until<'a>(lines: &[&'a str], starts: &[&str]) -> Vec<&'a str> {
    let is_end = |line: &&str| starts.iter().any(|start| line.starts_with(start));
    lines.iter().copied().take_while(|line| !is_end(line)).collect()
}

/// Parses a Python traceback into its innermost frame and the exception below it, followed by the
/// exceptions from which that was raised.
fn python_exception<'a>(lines: &[&'a str]) -> Option<Found<'a>> {
    let (frame, place) = lines.iter().enumerate().rev().find_map(|(index, line)| {
        let (file, rest) = line.strip_prefix("  File \"")?.split_once("\", line ")?;
        Some((index, format!("{}:{}", file.rsplit('/').next()?, rest.split(',').next()?)))
    })?;

    let exception = lines[frame..].iter().skip_while(|line| line.starts_with(' '));
    let causes = lines.windows(2).filter(|pair| pair[1].starts_with("The above exception"));
    Some((place, exception.copied().chain(causes.map(|pair| pair[0])).collect()))
}

/// Parses the last exception of Java or JavaScript into its message and causes, without the stacks.
/// If the message is the runtime's own, the innermost frame remains, because nothing else identifies the bug.
fn java_exception<'a>(lines: &[&'a str]) -> Option<Found<'a>> {
    let is_indented = |line: &str| line.starts_with([' ', '\t']);
    let is_frame = |line: &&str| is_indented(line) && line.trim_start().starts_with("at ");
    let is_start = |line: &&str| {
        let first_word = line.split([' ', ':']).next().unwrap_or_default();
        first_word.ends_with("Exception") || first_word.ends_with("Error")
    };

    let end = lines.iter().rposition(is_frame)?;
    let start = lines[..end].iter().rposition(is_start)?;
    let mut message = vec![without_thread(lines[start])];
    message.extend(lines[start + 1..].iter().filter(|line| !is_indented(line)));
    if is_built_in_message(lines[start]) {
        message.extend(lines[start..].iter().copied().find(is_frame));
    }
    Some((String::new(), message))
}

/// Returns the `lines` other than the log records that are at most a warning. The last line alone may
/// be `aborting`, whatever the cause was. If there are only such records, returns the last.
fn unusual_lines<'a>(lines: &[&'a str]) -> Vec<&'a str> {
    let is_unusual = |line: &&str| Level::of(line) != Some(Level::Harmless);
    let unusual = Vec::from_iter(lines.iter().copied().filter(is_unusual));
    if unusual.is_empty() { Vec::from_iter(lines.last().copied()) } else { unusual }
}

/// Returns the last two components of a path, which don't depend on the build directory.
fn short_path(path: &str) -> &str {
    path.rmatch_indices('/').nth(1).map_or(path, |(slash, _)| &path[slash + 1..])
}

/// Removes memory addresses from `message`, because they differ between runs.
fn stable(message: &str) -> String {
    let mut words = Vec::new();
    for word in message.split_whitespace() {
        if !word.contains("0x") {
            words.push(word.to_owned());
            continue;
        }

        // An address may be joined to text that tells this crash from another, as in `{lost,0x7f}`.
        let text = Wording::of(word);
        if text.as_str().contains(char::is_alphabetic) {
            words.push(text.to_string());
        }
    }
    words.join(" ")
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt;

    use super::*;

    #[test]
    fn location_and_message_are_extracted() {
        let go = "log line\npanic: tocommit(7) is out of range 0xc000012\n\ngoroutine 1 [running]:\n\
                  log.Panicf()\n\t/go/src/log/log.go:3 +0x1\n\
                  raft.commitTo(0xc0)\n\t/mod/raft/v3@v3.7.0/log.go:324 +0x2\n";
        let rust = "hello\nthread 'main' (4711) panicked at src/main.rs:1:2:\nno key\nnote: more";
        let python = "Traceback:\n  File \"/a/x.py\", line 9, in f\n    d[k]\nKeyError: 'k'\n";
        for (stderr, place, suffix) in [
            (go, "v3@v3.7.0/log.go:324", ": panic: tocommit(7) is out of range"),
            (
                "panic: a\ngoroutine 1 [running]:\nmain.put()\n\t/tmp/kv/main.go:7",
                "main.go:7",
                ": panic: a",
            ),
            (rust, "src/main.rs:1", ": no key"),
            (python, "x.py:9", ": KeyError: 'k'"),
            ("bad entry {state:lost,next:0x7f}", "", ": bad entry state:lost,next"),
            ("", "", ""),
        ] {
            let message = format!("the process ended with exit status: 2{suffix}");
            let crash = Crash::new(ExitStatus::from_raw(2 << 8), stderr);
            assert_eq!(crash, Crash { place: place.to_owned(), message });
        }
    }

    #[test]
    fn message_has_all_of_its_lines() {
        let frame = "  File \"x.py\", line 9, in f";
        let java = "\tat kv.A.b(A.java:7)";
        for (stderr, expected) in [
            ("INFO tick\nindex is lost\nWARN closing\naborting", "index is lost | aborting"),
            ("INFO tick\nWARN index is lost", "WARN index is lost"),
            ("panic: a\n\tb\n\ngoroutine 1 [running]:", "panic: a | b"),
            ("thread 'main' panicked at src/a.rs:1:2:\na\nb\nnote: more", "a | b"),
            (
                &format!("{frame}\nKeyError: a\nThe above exception was\n{frame}\nGap: b\nc"),
                "Gap: b | c | KeyError: a",
            ),
            (
                &format!(
                    "Exception in thread \"a\" Gap\n{java}\nCaused by: b\n{java}\n\t... 1 more"
                ),
                "Gap | Caused by: b",
            ),
            (
                "kv.js:7\nTypeError: a\n    at put (kv.js:7:1)\n\nNode.js v26",
                "TypeError: a | Node.js v26 | at put (kv.js:7:1)",
            ),
        ] {
            let message = Crash::new(ExitStatus::from_raw(2 << 8), stderr).message;
            assert_eq!(message, format!("the process ended with exit status: 2: {expected}"));
        }
    }

    #[test]
    fn long_messages_that_differ_in_any_word_keep_different_wordings() {
        let wording = |changed: usize| {
            let words = (0..1000).map(|position| if position == changed { "lost" } else { "kept" });
            let stderr = Vec::from_iter(words).join(" ");
            Wording::of(&Crash::new(ExitStatus::from_raw(2 << 8), &stderr).message)
        };
        let wordings = std::collections::BTreeSet::from([0, 400, 600, 999, 1000].map(wording));
        assert_eq!(wordings.len(), 5);
    }
}
