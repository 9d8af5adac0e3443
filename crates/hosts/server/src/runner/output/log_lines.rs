//! The forms of the lines that runtimes and logging libraries print, and the words that name an exit in a
//! signature.
//!
//! Whatever is specific to a server comes from its description.

use squall_system::Nanos;
use squall_system::diagnostics::format_truncated;
use squall_system::options::MILLISECOND;
use squall_trace::Wording;
use squall_trace::runtimes::{
    UNWRAP_BANNER, is_built_in_message, is_runtime_error, without_thread,
};
use squall_trace::severity::{HEADING_WORDS, Level};

use crate::stacks::frame_function;
use crate::template::Pattern;

/// How long before an exit a line may have been logged to count as its explanation.
pub(crate) const EXPLANATION_WINDOW: Nanos = 100 * MILLISECOND;

/// The length of the start of a line from which a signature is derived.
const MAX_SUMMARIZED_BYTES: usize = 600;

/// The number of letters beyond which a line is [abridged](squall_trace::abridge) in a violation.
pub(crate) const MAX_QUOTED_LETTERS: usize = 600;

/// The summaries of a failed assertion whose message doesn't say which one it is.
const BARE_ASSERTIONS: [&str; 3] = ["assert-failed", "assertion-failed", "assertion-failure"];

/// The start of the line with which libstdc++ names the class of an uncaught exception.
pub(crate) const CPP_BANNER: &str = "terminate called after throwing an instance of ";

/// The start of the line with which Java and Python announce the death of a thread.
pub(crate) const EXCEPTION_BANNER: &str = "Exception in thread ";

/// The start of Python's report of an exception.
pub(crate) const TRACEBACK: &str = "Traceback (most recent call last)";

/// The banners of Go's servers for HTTP/1 and HTTP/2, which follow the prefix of their logger.
const GO_BANNERS: [&str; 2] = ["http: panic serving ", "http2: panic serving "];

/// The number of words of a fatal message that its summary keeps.
const SUMMARY_WORDS: usize = 8;

/// The number of words that the summary of a failed test keeps. Such a message often begins with the
/// circumstances, and only ends with what was wrong.
const TEST_SUMMARY_WORDS: usize = 16;

/// The most informational lines that may follow the reason why a test program has failed.
const CLEANUP_LINES: usize = 8;

/// The names that structured loggers give to the fields for a message and for its error.
const MESSAGE_FIELDS: [&str; 3] = ["msg", "message", "@message"];
const ERROR_FIELDS: [&str; 2] = ["error", "err"];

/// The number of words of a wrapped error's cause that its summary keeps.
const CAUSE_WORDS: usize = 4;

/// Returns the message in the banner of a Go handler's panic, which follows the client's address.
pub(crate) fn go_message(line: &str) -> Option<&str> {
    let (_, rest) = GO_BANNERS.iter().find_map(|banner| line.split_once(banner))?;
    let (_, message) = rest.split_once(": ")?;
    Some(message)
}

pub(crate) fn is_goroutine_heading(line: &str) -> bool {
    line.starts_with("goroutine ") && line.ends_with("]:")
}

/// Returns whether a line belongs to a panic or an uncaught exception of Go, Rust, Java, Python or
/// C++, or to a failed `assert` of C.
pub(crate) fn is_panic(line: &str) -> bool {
    let starts = ["panic: ", EXCEPTION_BANNER, TRACEBACK, CPP_BANNER, "Fatal Python error: "];
    is_goroutine_heading(line)
        || line.contains(" panicked at ")
        || line.contains(": Assertion `")
        || starts.iter().any(|start| line.starts_with(start))
}

/// Returns whether `line` is part of a stack trace of Java, JavaScript or C#.
pub(crate) fn is_java_frame(line: &str) -> bool {
    let text = line.trim_start();
    text.len() < line.len() && (text.starts_with("at ") || text.starts_with("... "))
}

/// Returns the position of the last of `lines` that has the class of an exception, and is followed by its
/// stack trace. In a chain of Java's exceptions, that is the original cause.
pub(crate) fn exception_line(lines: &[impl AsRef<str>]) -> Option<usize> {
    lines.windows(2).rposition(|pair| {
        let line = pair[0].as_ref();
        let mut words = line.split(|c: char| !c.is_ascii_alphanumeric());
        let has_class = words.any(|word| word.ends_with("Exception") || word.ends_with("Error"));
        has_class && !line.starts_with([' ', '\t']) && is_java_frame(pair[1].as_ref())
    })
}

/// Returns the positions of the innermost frame in a traceback of Python, and of the exception below it.
pub(crate) fn python_exception(record: &[&str]) -> Option<(usize, usize)> {
    let frame = record.iter().rposition(|line| python_function(line).is_some())?;
    let exception = (frame..record.len()).find(|index| !record[*index].starts_with(' '))?;
    Some((frame, exception))
}

/// Summarizes the record that consists of the first `length` of the `lines`. If its message comes from the
/// language's runtime, and may therefore be the same for unrelated bugs, the lines also supply the place.
pub(crate) fn signature(lines: &[&str], length: usize) -> String {
    let record = &lines[..length];
    let cut = |line| format_truncated(without_thread(line), MAX_SUMMARIZED_BYTES);

    if let Some((frame, exception)) = python_exception(record) {
        let function = python_function(record[frame]).unwrap_or_default();
        return format!("{}-in-{}", summarize(&cut(record[exception])), words_of(function));
    }

    // Go prints a panic that occurs during another one below it.
    let nested =
        record.iter().position(|line| line.starts_with("\tpanic: ") && is_runtime_error(line));
    let position = nested.or_else(|| exception_line(record)).unwrap_or(0);
    let line = &*cut(lines[position]);
    let stack = &lines[position + 1..];
    let next = record.get(position + 1).copied().unwrap_or_default();

    // Rust prints the file first, and the message on the next line. It prints no function, so only the
    // number of the line tells one `unwrap` from another.
    if let Some((_, place)) = line.split_once("panicked at ") {
        let message = summarize(&cut(next.strip_prefix(UNWRAP_BANNER).unwrap_or(next)));
        let summary = format!("{message}-in-{}", words_of(rust_module(place)));
        return match place.split(':').nth(1) {
            Some(number) if is_built_in_message(next) => format!("{summary}:{number}"),
            _ => summary,
        };
    }

    // C++ prints the class first. A message follows if it is derived from `std::exception`.
    if let Some(class) = line.strip_prefix(CPP_BANNER) {
        let what = next.trim_start().strip_prefix("what():").unwrap_or_default();
        let message = summarize(&cut(what).replace("::", " "));
        return words_of(&format!("{} {message}", class.replace("std::", "")));
    }

    let class = exception_without_message(line);
    let summary = class.map_or_else(|| summarize(line), words_of);
    if BARE_ASSERTIONS.contains(&summary.as_str())
        && let Some(function) = asserting_function(stack)
    {
        return format!("{summary}-in-{}", words_of(&function));
    }
    if (class.is_some() || is_built_in_message(line))
        && let Some(function) = stack.iter().find_map(|line| own_function(line))
    {
        return format!("{summary}-in-{}", words_of(function));
    }
    if summary.is_empty() {
        return non_ascii_words(message_of(line)).unwrap_or_default();
    }
    summary
}

/// Summarizes a message that has no words in ASCII, such as one in Russian or Chinese.
pub(crate) fn non_ascii_words(message: &str) -> Option<String> {
    const MAX_CHARS: usize = 40;

    let words = message.split(|c: char| !c.is_alphabetic()).filter(|word| !word.is_ascii());
    let words = Vec::from_iter(words.filter(|word| *word != "µs")).join("-").to_lowercase();
    (!words.is_empty()).then(|| words.chars().take(MAX_CHARS).collect())
}

/// Summarizes the reason why a test program, such as a `workload`, has failed without a panic. `lines`
/// are its output.
///
/// The reason is its last sentence, even if a verdict such as "FAIL" follows.
pub(crate) fn test_signature(lines: &[&str]) -> String {
    let mut candidates = lines.iter().rev().filter(|line| !is_stack_frame(line));
    let is_sentence = |line: &str| {
        let is_status = line.trim_start().starts_with("exit status ");
        constant_words(message_of(line)).len() > 1 && !is_status
    };

    // After reporting the failure, the program may log how it cleans up.
    let sentences = Vec::from_iter(candidates.clone().filter(|line| is_sentence(line)));
    let mut latest = sentences.iter().take(CLEANUP_LINES + 1);
    let reason = latest.find(|line| Level::of(line) != Some(Level::Harmless));
    let line = reason.or(sentences.first()).copied().or_else(|| candidates.next());

    let line = format_truncated(line.copied().unwrap_or_default(), MAX_SUMMARIZED_BYTES);
    words_of(&summarize_with(&line, TEST_SUMMARY_WORDS))
}

/// Returns the name of the module at a `place` such as `src/store/mod.rs:70:6`.
fn rust_module(place: &str) -> &str {
    let path = place.split(".rs").next().unwrap_or_default();
    let path = path.strip_suffix("/mod").unwrap_or(path);
    path.rsplit('/').next().unwrap_or_default()
}

/// Returns the function that has called an assertion, given the `stack` trace of its failure.
fn asserting_function(stack: &[&str]) -> Option<String> {
    // The stacks of Go's pkg/errors omit the arguments, by which other frames are recognized.
    let mut frames = Vec::new();
    for (line, next) in stack.iter().zip(stack.iter().skip(1)) {
        let is_bare_frame = next.starts_with('\t') && !line.ends_with(')');
        frames.push(if is_bare_frame { format!("{line}()") } else { (*line).to_owned() });
    }

    frames.retain(|frame| !frame.to_lowercase().contains("assert"));
    top_frame(frames.iter().map(String::as_str)).map(str::to_owned)
}

/// Returns the function in a stack frame of Python.
fn python_function(line: &str) -> Option<&str> {
    let (_, function) = line.strip_prefix("  File \"")?.rsplit_once(", in ")?;
    Some(function)
}

/// Returns the simple name of the Java exception with which `line` ends, such as `EOFException`.
fn exception_without_message(line: &str) -> Option<&str> {
    let (package, class) = line.split_whitespace().next_back()?.rsplit_once('.')?;

    // Go has types with that suffix too, such as `net.OpError`, and they appear in messages.
    let is_error = package.starts_with("java.") && class.ends_with("Error");
    (is_error || class.ends_with("Exception")).then_some(class)
}

/// Returns the function in a stack frame of Go, Java or JavaScript, unless it belongs to the runtime.
fn own_function(line: &str) -> Option<&str> {
    let javascript = line.strip_prefix("    at ").and_then(|frame| frame.split_once(" ("));
    let function = javascript.map(|(function, _)| function).or_else(|| frame_function(line))?;
    let runtimes = ["runtime.", "runtime/", "sync.", "internal/", "java.", "jdk."];
    if runtimes.iter().any(|prefix| function.starts_with(prefix)) {
        return None;
    }
    function.rsplit('/').next()
}

/// Returns the first function in a stack trace of Go or Java that does more than report the failure.
pub(crate) fn top_frame<'a>(lines: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    const REPORTERS: [&str; 6] =
        ["zapcore.", "logrus.", "zerolog.", ".Panic", ".Fatal", "Logger)."];

    let mut functions = lines.filter_map(own_function);
    functions.find(|function| !REPORTERS.iter().any(|part| function.contains(part)))
}

/// Converts a name such as `main.(*fsm).Apply` to `main-fsm-apply`.
pub(crate) fn words_of(name: &str) -> String {
    let words = name.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
    words.collect::<Vec<_>>().join("-").to_ascii_lowercase()
}

/// Returns whether a line is part of a stack trace of Go, Java, Python or Rust.
fn is_stack_frame(line: &str) -> bool {
    let text = line.trim_start_matches(' ');
    let is_numbered = text.split_once(": ").is_some_and(|(start, _)| start.parse::<u16>().is_ok());
    is_numbered || ["\t", "at ", "File \"", "raise "].iter().any(|start| text.starts_with(start))
}

pub(crate) fn matches_any(patterns: &[Pattern], line: &str) -> bool {
    patterns.iter().any(|pattern| pattern.find(line).is_some())
}

/// Returns the message field of a structured line, or else the whole line.
fn message_of(line: &str) -> &str {
    MESSAGE_FIELDS.iter().find_map(|name| field(line, name)).unwrap_or(line)
}

/// Returns the error field of a structured line that also has a message.
fn error_of(line: &str) -> Option<&str> {
    MESSAGE_FIELDS.iter().find_map(|name| field(line, name))?;
    ERROR_FIELDS.iter().find_map(|name| field(line, name))
}

/// Returns the quoted value of a field in a line of JSON or logfmt, with its escapes. The line may
/// have been cut off, so it can't be parsed as a whole.
fn field<'a>(line: &'a str, name: &str) -> Option<&'a str> {
    let keys = [format!("\"{name}\":\""), format!("\"{name}\": \""), format!(" {name}=\"")];
    let (_, rest) = keys.iter().find_map(|key| line.split_once(key))?;

    let mut quotes = rest.match_indices('"').map(|(at, _)| at);
    let end = quotes.find(|at| !rest[..*at].ends_with('\\'));
    Some(&rest[..end.unwrap_or(rest.len())])
}

/// Reduces a fatal line to the first few constant words of its message, and of its error.
///
/// A structured logger keeps the error apart, and its message only says what was going on. For
/// example, `{"msg":"node stopped","error":"bad checksum"}` becomes `node-stopped-bad-checksum`.
fn summarize(line: &str) -> String {
    summarize_with(line, SUMMARY_WORDS)
}

/// Returns the [summary](summarize) of `line`, with `count` words from the start of each part.
fn summarize_with(line: &str, count: usize) -> String {
    let mut summary = first_words(message_of(line), count);
    if let Some(error) = error_of(line) {
        // Callers wrap an error at its front, with or without a colon, so its end is the most specific.
        let error = error.replace("\\\"", "\"");
        summary.extend(first_words(&error, count));
        if cause_of(&error) == error {
            let words = constant_words(&error);
            let end = words.len().saturating_sub(CAUSE_WORDS).max(count);
            summary.extend(words.into_iter().skip(end));
        }
    }
    summary.join("-").replace(['.', '_'], "-")
}

/// Returns the first `count` constant words of `message`.
///
/// Unrelated bugs share those words if their errors were wrapped by the same callers, as in
/// "cannot start: cannot open the store: cannot read the log: bad checksum". The result
/// therefore also has the first words of the [cause](cause_of).
fn first_words(message: &str, count: usize) -> Vec<String> {
    let words = constant_words(message);
    let cause_start = words.len().saturating_sub(constant_words(cause_of(message)).len());

    let mut first = Vec::new();
    for (position, word) in words.into_iter().enumerate() {
        let starts_cause = (cause_start..cause_start + CAUSE_WORDS).contains(&position);
        if position < count || starts_cause {
            first.push(word);
        }
    }
    first
}

/// Returns the end of `message`, from the last phrase that follows a colon. A single word is not a
/// phrase, because it is usually a path or the value of a field, as in `backtrace: None`.
fn cause_of(message: &str) -> &str {
    let starts_with_phrase = |text: &&str| {
        let start = text.split([':', ',']).next().unwrap_or_default();
        constant_words(start).len() > 1
    };
    let mut endings = message.rmatch_indices(": ").map(|(at, colon)| &message[at + colon.len()..]);
    endings.find(starts_with_phrase).unwrap_or(message)
}

/// Returns the words of a message, without the date, level, numbers, IDs and paths that differ
/// between two occurrences of the same failure.
fn constant_words(message: &str) -> Vec<String> {
    let is_separator = |c: char| c.is_whitespace() || "|[](){}\"'`,;=".contains(c);
    let words = message.split(is_separator);
    let words = words.map(|word| word.trim_matches(|c: char| ":.!?".contains(c)));
    let words = words.filter(|word| !Wording::is_date(word)).map(str::to_lowercase);
    let is_constant = |word: &String| {
        word.len() > 1 && word.chars().all(|c| c.is_ascii_alphabetic() || "._-".contains(c))
    };
    let words: Vec<String> = words.filter(is_constant).collect();

    let is_level = |word: &&String| Level::named(word).is_some() || word.ends_with("exception");
    // The words before a level name the program or the module.
    let heading = words.iter().take(HEADING_WORDS).position(|word| is_level(&word));
    let start = heading.filter(|position| position + 1 < words.len()).unwrap_or(0);

    words[start..].iter().filter(|word| !is_level(word)).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(log: &str) -> String {
        let lines = Vec::from_iter(log.lines());
        signature(&lines, lines.len())
    }

    #[test]
    fn errors_of_the_runtime_are_told_apart_by_their_place() {
        let go = "panic: runtime error: index out of range [3]\ngoroutine 1 [running]:\n\
                  panic({0x1, 0x2})\nruntime.goPanicIndex(0x3)\nexample.com/kv.(*fsm).Apply(0xc0, {0x1})";
        assert_eq!(of(go), "runtime-index-out-of-range-in-kv-fsm-apply");
        assert_eq!(of("panic: invalid page type\nmain.open(0x1)"), "invalid-page-type");
        let rust = "thread 'main' panicked at src/raft/log.rs:12:5:\nattempt to divide by zero";
        assert_eq!(of(rust), "attempt-to-divide-by-zero-in-log:12");
        let javascript = "TypeError: entry is not iterable\n    at Log.put (/src/kv.js:7:1)";
        assert_eq!(of(javascript), "typeerror-entry-is-not-iterable-in-log-put");
        let nested = "panic: no space left\n\tpanic: runtime error: nil map\nmain.put(0x1)";
        assert_eq!(of(nested), "runtime-nil-map-in-main-put");
        let java = "java.lang.NullPointerException\n\tat java.base/java.util.Objects.check(Objects.java:2)\n\
                    \tat kv.Log.append(Log.java:7)";
        assert_eq!(of(java), "nullpointerexception-in-kv-log-append");
        let empty =
            "java.util.NoSuchElementException: No value present\n\tat kv.Log.last(Log.java:4)";
        assert!(of(empty).ends_with("-in-kv-log-last"));
        let unlocked = "fatal error: sync: unlock of unlocked mutex\ngoroutine 1 [running]:\n\
                        sync.(*Mutex).Unlock(0x1)\nmain.vote(0x1)";
        assert!(of(unlocked).ends_with("-in-main-vote"));
        let cause = "Caused by: java.io.EOFException\n\tat kv.Log.open(Log.java:3)";
        assert_eq!(of(cause), "eofexception-in-kv-log-open");
        let error = "java.lang.StackOverflowError\n\tat kv.Tree.walk(Tree.java:9)";
        assert_eq!(of(error), "stackoverflowerror-in-kv-tree-walk");
        assert!(of("panic: cannot encode *net.OpError").starts_with("cannot-encode"));
    }

    #[test]
    fn assertions_without_a_message_are_told_apart_by_their_place() {
        let wrapped = "Assert failed\nexample.com/kv/x.AssertTrue\n\tx/error.go:85\n\
                       example.com/kv/wal.(*Log).Save\n\twal/log.go:7";
        assert_eq!(of(wrapped), "assert-failed-in-wal-log-save");
        let panic = "panic: assertion failed\ngoroutine 1 [running]:\nmain.assert(0x0)\n\tmain.go:3\n\
                     main.vote(0x1)\n\tmain.go:9";
        assert_eq!(of(panic), "assertion-failed-in-main-vote");
        assert_eq!(of("Assert failed"), "assert-failed");
        assert_eq!(
            of("assertion failed: no vote\nmain.vote(0x1)\n\tmain.go:9"),
            "assertion-failed-no-vote"
        );
    }

    #[test]
    fn exceptions_of_cpp_are_told_apart_by_their_class_and_message() {
        for (class, what, expected) in [
            ("std::runtime_error", "  what():  term 7 went back", "runtime-error-term-went-back"),
            ("std::runtime_error", "  what():  no snapshot", "runtime-error-no-snapshot"),
            ("std::out_of_range", "  what():  map::at", "out-of-range-map-at"),
            ("kv::Gap", "Aborted", "kv-gap"),
        ] {
            let banner = format!("{CPP_BANNER}'{class}'");
            assert_eq!(signature(&[&banner, what], 2), expected);
        }
    }

    #[test]
    fn uncaught_exception_of_python_is_the_last_of_its_chain() {
        let log = "  File \"kv.py\", line 2, in save\nAssertionError: No space left\n\
                   During handling of the above exception, another exception occurred:\n  \
                   File \"kv.py\", line 4, in undo\n    del self.log[7]\nKeyError: 7";
        assert_eq!(of(log), "keyerror-in-undo");
    }

    #[test]
    fn summary_keeps_only_the_constant_words() {
        for (line, summary) in [
            (
                "raft2027/01/01 00:00:04 9d1f3c state.commit 51 is out of range [3, 40]",
                "state-commit-is-out-of-range",
            ),
            ("Caused by: java.io.IOException: No snapshot found", "no-snapshot-found"),
            ("7:M 31 Dec 2026 23:59:01.000 # the log has a gap", "the-log-has-gap"),
            ("panic: invalid page type: 0: 4", "invalid-page-type"),
            (
                r#"{"level":"fatal","ts":"2027","msg":"cannot open wal/7.wal","error":"EOF"}"#,
                "cannot-open-eof",
            ),
            ("2027-01-01T00:00:01Z|00003|raft|EMER|bad term 12", "bad-term"),
        ] {
            assert_eq!(summarize(line), summary);
        }
    }

    #[test]
    fn structured_lines_are_told_apart_by_their_error() {
        for (line, summary) in [
            (r#"{"msg":"node stopped"}"#, "node-stopped"),
            (r#"{"msg":"node stopped","error":"entry 7 is lost"}"#, "node-stopped-entry-is-lost"),
            (r#"{"err": "bad term", "message": "node stopped"}"#, "node-stopped-bad-term"),
            (r#"{"msg":"node stopped","error":"\"k\" is gone"}"#, "node-stopped-is-gone"),
            (
                r#"{"msg":"fatal","error":"failed to apply the entry to the store as its lease is gone"}"#,
                "failed-to-apply-the-entry-to-the-store-its-lease-is-gone",
            ),
            (r#"{"msg":"node stopped","error":"the line is cu"#, "node-stopped-the-line-is-cu"),
            (r#"level=fatal msg="node stopped" error="bad term""#, "node-stopped-bad-term"),
        ] {
            assert_eq!(summarize(line), summary);
        }
    }

    #[test]
    fn failed_test_is_named_after_its_last_sentence() {
        for (output, expected) in [
            ("error: connection refused\nthe lock 12 was lost", "the-lock-was-lost"),
            ("ERROR cannot connect\nERROR lost a lock\nINFO closing the clients", "lost-lock"),
            ("--- FAIL: TestWatch (0.1s)\nFAIL\nexit status 1", "fail-testwatch"),
            ("INFO found two leaders", "found-two-leaders"),
            ("mismatch", "mismatch"),
            ("", ""),
            (
                "n1 says that lease 7 of 5 s is gone, 1.2 s after it was renewed",
                "says-that-lease-of-is-gone-after-it-was-renewed",
            ),
        ] {
            assert_eq!(test_signature(&Vec::from_iter(output.lines())), expected);
        }
    }

    #[test]
    fn wrapped_errors_are_told_apart_by_their_cause() {
        let of =
            |cause| summarize(&format!("cannot start the node: cannot open its store: {cause}"));
        let context = "cannot-start-the-node-cannot-open-its-store";

        assert_eq!(of("read 7.log: bad checksum: 0x1f"), format!("{context}-bad-checksum"));
        assert_eq!(of("no snapshot at 12 or later"), format!("{context}-no-snapshot-at-or"));
        assert_eq!(
            summarize("panic: a long message that wraps no other one is simply cut off"),
            "long-message-that-wraps-no-other-one-is"
        );
    }

    #[test]
    fn unwrap_is_named_after_its_error_and_its_module() {
        let panic = [
            "thread 'main' panicked at src/store/mod.rs:70:6:",
            "called `Result::unwrap()` on an `Err` value: Io { source: Storage { subject: Store, \
             verb: Write, source: Sqlite: no such table: meta, backtrace: None } }",
        ];
        assert_eq!(
            signature(&panic, 2),
            "io-source-storage-subject-store-verb-write-source-no-such-table-meta-in-store:70"
        );
    }

    #[test]
    fn top_frame_is_the_caller_of_the_logger() {
        let lines = [
            "goroutine 7 [running]:",
            "go.uber.org/zap.(*SugaredLogger).Panicf(...)",
            "go.etcd.io/raft.(*raftLog).commitTo(0xc0, 0x7)",
        ];
        assert_eq!(top_frame(lines.into_iter()), Some("raft.(*raftLog).commitTo"));
    }
}
