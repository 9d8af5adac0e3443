//! The meaning of a program's lines of output: their levels, the line that explains an exit, and
//! the signature of that exit.
//!
//! The phrases here are those of the languages' runtimes and of common log formats. Whatever is
//! specific to a server comes from its description.

use squall_system::diagnostics::format_truncated;
use squall_system::options::MILLISECOND;
use squall_system::{DiskError, Nanos};
use squall_trace::severity::{HEADING_WORDS, Level};

use crate::stacks::frame_function;
use crate::template::Pattern;

/// How long before an exit a line may have been logged to count as its explanation.
pub(crate) const EXPLANATION_WINDOW: Nanos = 100 * MILLISECOND;

/// The length of the start of a line from which a signature is derived.
const MAX_SUMMARIZED_BYTES: usize = 600;

/// The number of letters beyond which a line is [abridged](squall_trace::abridge) in a violation.
pub(crate) const MAX_QUOTED_LETTERS: usize = 600;

/// The phrases that mark an error of a language's runtime, such as a nil dereference. Rust and
/// Python need none, because their panics and tracebacks always give the place.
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
    "NegativeArraySizeException",
    "IllegalMonitorStateException",
    // glibc
    "double free",
    "free(): invalid",
    "malloc(): corrupted",
    "buffer overflow detected",
    "stack smashing detected",
];

/// The words with which a program says that it gives up, or that its storage has failed.
const GIVING_UP_WORDS: &str = "a abort aborted aborting above after an and because can cannot cant \
    continue database disk down due error errors exit exiting failed failure fatal further giving halt \
    halted halting io it its log must no node not now of on previous proceed process quitting \
    safely see server service shut shutdown shutting so stop stopped stopping storage store sync \
    terminate terminating the this to unable unrecoverable up wal we will with without write";

/// The summaries of a failed assertion whose message doesn't say which one it is.
const BARE_ASSERTIONS: [&str; 3] = ["assert-failed", "assertion-failed", "assertion-failure"];

/// The start of the line with which libstdc++ names the class of an uncaught exception.
pub(crate) const CPP_BANNER: &str = "terminate called after throwing an instance of ";

/// The words before the error in a panic of Rust's `Result::unwrap`.
const UNWRAP_BANNER: &str = "called `Result::unwrap()` on an `Err` value: ";

/// The banners of Go's servers for HTTP/1 and HTTP/2, which follow the prefix of their logger.
const GO_BANNERS: [&str; 2] = ["http: panic serving ", "http2: panic serving "];

/// The words that mark the line that explains an exit, starting with the most telling.
const FAILURE_WORDS: [&str; 6] = ["panic", "fatal", "assertion", "error", "exception", "fail"];

/// The number of [`FAILURE_WORDS`], from the start, that mark a line as fatal.
const FATAL_WORDS: usize = 3;

/// The phrases with which a program announces its exit.
const FAREWELLS: [&str; 3] = ["exiting", "exit code", "shutting down"];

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

/// Returns whether `line` has a level with which servers announce their exit.
pub(crate) fn has_fatal_level(line: &str) -> bool {
    matches!(Level::of(line), Some(Level::Fatal))
}

pub(crate) fn is_runtime_error(line: &str) -> bool {
    RUNTIME_ERRORS.iter().any(|phrase| line.contains(phrase))
}

/// Returns whether a fatal `line` only announces an exit for the `cause` that was logged before it.
///
/// "Cannot continue" does, whereas "bad index" gives a reason of its own, which may be a bug in the
/// error's handler. If in doubt, the line has its own reason, and the run fails.
pub(crate) fn only_gives_up(line: &str, cause: &[String]) -> bool {
    let text = [Some(message_of(line)), error_of(line)].into_iter().flatten();
    let text = Vec::from_iter(text).join(" ").replace('\'', "");
    let words = constant_words(&text);

    let repeated = Vec::from_iter(cause.iter().flat_map(|line| constant_words(line)));
    let is_known = |word: &String| {
        repeated.contains(word) || GIVING_UP_WORDS.split(' ').any(|known| known == word)
    };
    !words.is_empty() && words.iter().all(is_known) && non_ascii_words(&text).is_none()
}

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
    let starts =
        ["panic: ", "Exception in thread ", "Traceback (most recent call last)", CPP_BANNER];
    is_goroutine_heading(line)
        || line.contains(" panicked at ")
        || line.contains(": Assertion `")
        || starts.iter().any(|start| line.starts_with(start))
}

/// Returns whether `lines` have the class of an exception, followed by its stack trace, as in Java,
/// JavaScript, C# and Ruby.
pub(crate) fn has_exception(lines: &[String]) -> bool {
    lines.iter().zip(lines.iter().skip(1)).any(|(line, next)| {
        let mut words = line.split(|c: char| !c.is_ascii_alphanumeric());
        let has_class = words.any(|word| word.ends_with("Exception") || word.ends_with("Error"));
        has_class && !is_stack_frame(line) && is_stack_frame(next)
    })
}

/// Returns the panic or the fatal record with which `lines` begin, without the log that follows it.
pub(crate) fn first_record(lines: &[String]) -> &[String] {
    // Rust's message is on the second line, and can begin with any word.
    let least = if lines[0].contains(" panicked at ") { 2 } else { 1 };
    let next = lines
        .iter()
        .skip(least)
        .position(|line| !line.starts_with([' ', '\t']) && Level::of(line).is_some());
    next.map_or(lines, |offset| &lines[..least + offset])
}

/// Returns the exceptions from which Python has raised the last one of `lines`, as in `raise A from B`.
pub(crate) fn python_causes<T: AsRef<str>>(lines: &[T]) -> impl Iterator<Item = &T> {
    let pairs = lines.windows(2).rev();
    let chain =
        pairs.take_while(|pair| !pair[1].as_ref().starts_with("During handling of the above"));
    chain
        .filter(|pair| pair[1].as_ref().starts_with("The above exception was the direct cause"))
        .map(|pair| &pair[0])
}

/// Returns whether `line` could be the reason for an exit, unlike "INFO stopped", "exiting with 1" or a
/// panic from which Go's `net/http` has recovered.
pub(crate) fn may_be_reason(line: &str) -> bool {
    Level::of(line) != Some(Level::Harmless) && !is_farewell(line) && go_message(line).is_none()
}

/// Returns the position of the line that most likely explains an exit, among the last `lines`.
///
/// A stack trace or a usage message often follows the explanation, and harmless errors often
/// precede it. So this is the first line that mentions a panic or the like, or else the last one
/// that reports an error. A warning or a farewell only counts if there is neither.
pub(crate) fn guess_fatal_line<'a>(lines: impl Iterator<Item = &'a str>) -> Option<usize> {
    let lines: Vec<(usize, &str)> = lines.enumerate().collect();
    let mut serious = lines.clone();
    serious.retain(|(_, line)| may_be_reason(line));

    // Go prints a panic that occurs during another one below it.
    let mut found =
        serious.iter().find(|(_, line)| line.starts_with("\tpanic: ") && is_runtime_error(line));
    found = found.or_else(|| serious.iter().find(|(_, line)| line.starts_with(CPP_BANNER)));

    // Python prints an exception below its stack, and the last one of a chain is the uncaught one.
    if let Some(frame) = lines.iter().rposition(|(_, line)| python_function(line).is_some()) {
        let mut below = lines[frame..].iter().filter(|(_, line)| !line.starts_with(' '));
        let exception = below.next();
        if !below.any(|(_, line)| has_fatal_level(line)) {
            found = found.or(exception);
        }
    }

    for word in &FAILURE_WORDS[..FATAL_WORDS] {
        found = found.or_else(|| serious.iter().find(|(_, line)| is_marked_as(line, word)));
    }

    // A library may announce its own panic after the fatal error that has caused it. A panic of the
    // language's runtime has its own message.
    while let Some(&(position, line)) = found
        && !is_panic(line.trim_start())
        && let Some(previous) = serious.iter().find(|(earlier, _)| earlier + 1 == position)
        && is_marked_as(previous.1, "fatal")
    {
        found = Some(previous);
    }

    // A last line such as "startup failed" only sums up the failures that directly precede it. If it
    // is printed outside the log, those may be warnings.
    if let Some(&(position, last)) = serious.last()
        && last.to_lowercase().ends_with(" failed")
    {
        let causes = lines[..=position].iter().rev().take_while(|(_, line)| is_failure(line));
        let is_logged = Level::of(last).is_some();
        found = found.or(causes.filter(|cause| !is_logged || serious.contains(cause)).last());
    }

    // A last sentence that bypasses the log outranks a logged error, which may have been survived.
    if let [.., (_, logged), last @ (_, text)] = serious.as_slice()
        && Level::of(logged).is_some()
        && Level::of(text).is_none()
        && text.starts_with(char::is_alphabetic)
        && constant_words(text).len() > HEADING_WORDS
    {
        found = found.or(Some(last));
    }
    found = found.or(serious.iter().rfind(|(_, line)| is_failure(line)));

    // Settle for the last line that may be a reason.
    let fallback = lines.iter().rfind(|(_, line)| match Level::of(line) {
        Some(Level::Fatal) => true,
        Some(Level::Harmless) => is_failure(line) && !is_farewell(line),
        Some(Level::Error) | None => !is_stack_frame(line) && !is_farewell(line),
    });
    found.or(fallback).or(lines.last()).map(|(position, _)| *position)
}

/// Returns whether `line` mentions `word`, or has a level that means the same.
fn is_marked_as(line: &str, word: &str) -> bool {
    // A stack frame may name a function such as `runtime.sigpanic`, or Go's own `panic`.
    if frame_function(line).is_some() || line.starts_with("panic(") {
        return false;
    }
    mentions(&line.to_lowercase(), word) || word == "fatal" && Level::of(line) == Some(Level::Fatal)
}

pub(crate) fn is_failure(line: &str) -> bool {
    let lower = line.to_lowercase();
    let has_word =
        FAILURE_WORDS.iter().any(|word| lower.contains(word)) || DiskError::is_named_in(line);
    !is_stack_frame(line)
        && (has_word || matches!(Level::of(line), Some(Level::Error | Level::Fatal)))
}

/// Returns whether `line` announces an exit, and has no other clause that could give the reason.
fn is_farewell(line: &str) -> bool {
    let mut message = message_of(line).to_lowercase();
    for separator in [", ", "; ", ": ", ". ", " because ", " due to "] {
        message = message.replace(separator, "\n");
    }

    // A single word is usually the name of a module.
    let (farewells, others): (Vec<&str>, Vec<&str>) =
        message.lines().partition(|clause| FAREWELLS.iter().any(|phrase| clause.contains(phrase)));
    !farewells.is_empty() && others.iter().all(|clause| constant_words(clause).len() < 2)
}

/// Returns whether `line` has `word`, other than as the name of a source file such as `panic.go`.
fn mentions(line: &str, word: &str) -> bool {
    let is_extension = |rest: &str| {
        rest.strip_prefix('.').is_some_and(|rest| rest.starts_with(char::is_alphabetic))
    };
    line.match_indices(word).any(|(at, _)| !is_extension(&line[at + word.len()..]))
}

/// Summarizes the fatal line at `position`. If its message comes from the language's runtime, and may
/// therefore be the same for unrelated bugs, the lines around it supply the place.
pub(crate) fn signature(lines: &[&str], position: usize) -> String {
    let line = &*format_truncated(without_thread(lines[position]), MAX_SUMMARIZED_BYTES);
    let mut following = lines[position + 1..].iter().copied();

    // Python's innermost frame is just above the exception.
    let mut stack = lines[..position].iter().rev().take_while(|line| line.starts_with(' '));
    if let Some(function) = stack.find_map(|line| python_function(line)) {
        return format!("{}-in-{}", summarize(line), words_of(function));
    }

    // Rust prints the file first, and the message on the next line.
    if let Some((_, place)) = line.split_once(" panicked at ") {
        let message = following.next().unwrap_or_default();
        let message = summarize(message.strip_prefix(UNWRAP_BANNER).unwrap_or(message));
        return format!("{message}-in-{}", words_of(rust_module(place)));
    }

    // C++ prints the class first. A message follows if it is derived from `std::exception`.
    if let Some(class) = line.strip_prefix(CPP_BANNER) {
        let what = following.next().and_then(|next| next.trim_start().strip_prefix("what():"));
        let message = summarize(&what.unwrap_or_default().replace("::", " "));
        return words_of(&format!("{} {message}", class.replace("std::", "")));
    }

    let class = exception_without_message(line);
    let summary = class.map_or_else(|| summarize(line), words_of);
    if BARE_ASSERTIONS.contains(&summary.as_str())
        && let Some(function) = asserting_function(&lines[position + 1..])
    {
        return format!("{summary}-in-{}", words_of(&function));
    }
    if (class.is_some() || is_runtime_error(line))
        && let Some(function) = following.find_map(own_function)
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
/// Unlike a server, such a program often logs the errors that it tolerates, so an earlier error says
/// nothing. The reason is its last sentence, even if a verdict such as "FAIL" or a farewell follows.
pub(crate) fn test_signature(lines: &[&str]) -> String {
    let mut candidates = lines.iter().rev().filter(|line| !is_stack_frame(line));
    let is_sentence = |line: &str| {
        let is_status = line.trim_start().starts_with("exit status ");
        constant_words(message_of(line)).len() > 1 && !is_status && !is_farewell(line)
    };

    // After reporting the failure, the program may log how it cleans up.
    let sentences = Vec::from_iter(candidates.clone().filter(|line| is_sentence(line)));
    let reason = sentences.iter().take(CLEANUP_LINES + 1).find(|line| may_be_reason(line));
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

/// Removes the thread's name from Java's banner, because any thread of a pool may meet the same bug.
fn without_thread(line: &str) -> &str {
    let rest = line.strip_prefix("Exception in thread \"").and_then(|rest| rest.split_once('"'));
    rest.map_or(line, |(_, exception)| exception)
}

/// Returns the function in a stack frame of Python.
pub(crate) fn python_function(line: &str) -> Option<&str> {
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

/// Returns the function in a stack frame of Go or Java, unless it belongs to the runtime.
fn own_function(line: &str) -> Option<&str> {
    let function = frame_function(line)?;
    if ["runtime.", "runtime/", "java.", "jdk."].iter().any(|prefix| function.starts_with(prefix)) {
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

/// Returns the words of a message, without the time, level, numbers, IDs and paths that differ
/// between two occurrences of the same failure.
fn constant_words(message: &str) -> Vec<String> {
    let is_separator = |c: char| c.is_whitespace() || "|[](){}\"'`,;=".contains(c);
    let words = message.split(is_separator);
    let words = words.map(|word| word.trim_matches(|c: char| ":.!?".contains(c)).to_lowercase());
    let is_constant = |word: &String| {
        word.len() > 1 && word.chars().all(|c| c.is_ascii_alphabetic() || "._-".contains(c))
    };
    let words: Vec<String> = words.filter(is_constant).collect();

    let is_level = |word: &&String| Level::parse(word).is_some() || word.ends_with("exception");
    // The words before a level name the program or the module.
    let heading = words.iter().take(HEADING_WORDS).position(|word| is_level(&word));
    let start = heading.filter(|position| position + 1 < words.len()).unwrap_or(0);

    words[start..].iter().filter(|word| !is_level(word)).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_of_the_runtime_are_told_apart_by_their_place() {
        let of = |log: &str| signature(&log.lines().collect::<Vec<_>>(), 0);
        let go = "panic: runtime error: index out of range [3]\ngoroutine 1 [running]:\n\
                  panic({0x1, 0x2})\nruntime.goPanicIndex(0x3)\nexample.com/kv.(*fsm).Apply(0xc0, {0x1})";
        assert_eq!(of(go), "runtime-index-out-of-range-in-kv-fsm-apply");
        assert_eq!(of("panic: invalid page type\nmain.open(0x1)"), "invalid-page-type");
        let rust = "thread 'main' panicked at src/raft/log.rs:12:5:\nindex out of bounds: 3";
        assert_eq!(of(rust), "index-out-of-bounds-in-log");
        let java = "java.lang.NullPointerException\n\tat java.base/java.util.Objects.check(Objects.java:2)\n\
                    \tat kv.Log.append(Log.java:7)";
        assert_eq!(of(java), "nullpointerexception-in-kv-log-append");
        let cause = "Caused by: java.io.EOFException\n\tat kv.Log.open(Log.java:3)";
        assert_eq!(of(cause), "eofexception-in-kv-log-open");
        let error = "java.lang.StackOverflowError\n\tat kv.Tree.walk(Tree.java:9)";
        assert_eq!(of(error), "stackoverflowerror-in-kv-tree-walk");
        assert!(of("panic: cannot encode *net.OpError").starts_with("cannot-encode"));
    }

    #[test]
    fn assertions_without_a_message_are_told_apart_by_their_place() {
        let of = |log: &str| signature(&log.lines().collect::<Vec<_>>(), 0);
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
            assert_eq!(guess_fatal_line(["ERROR no peer", &banner, what].into_iter()), Some(1));
            assert_eq!(signature(&[&banner, what], 0), expected);
        }
    }

    #[test]
    fn uncaught_exception_of_python_is_the_last_of_its_chain() {
        let log = "  File \"kv.py\", line 2, in save\nAssertionError: No space left\n\
                   During handling of the above exception, another exception occurred:\n  \
                   File \"kv.py\", line 4, in undo\n    del self.log[7]\nKeyError: 7";
        assert_eq!(guess_fatal_line(log.lines()), Some(5));
        assert_eq!(signature(&log.lines().collect::<Vec<_>>(), 5), "keyerror-in-undo");
    }

    #[test]
    fn recovered_panic_is_not_the_reason_for_a_later_exit() {
        let log = "http: panic serving 10.0.0.1:7: runtime error: nil dereference\n\
                   goroutine 22 [running]:\npanic({0x1, 0x2})\n\truntime/panic.go:860 +0x13a\n\
                   failed to open the store: input/output error";
        assert_eq!(guess_fatal_line(log.lines()), Some(4));
    }

    #[test]
    fn runtime_error_during_a_panic_is_the_fatal_line() {
        let with = |second| guess_fatal_line(["panic: no space left", second].into_iter());
        assert_eq!(with("\tpanic: runtime error: nil dereference"), Some(1));
        assert_eq!(with("\tpanic: giving up"), Some(0));
    }

    #[test]
    fn fatal_error_explains_the_panic_of_a_library_but_not_of_the_runtime() {
        for (lines, expected) in [
            (["ERROR fatal log failure: no space left", "ERROR DB_PANIC: restart"], 0),
            (["ERROR cannot export: no space left", "ERROR DB_PANIC: restart"], 1),
            (["WARN non-fatal: no space left", "ERROR DB_PANIC: restart"], 1),
            (["ERROR fatal log failure: no space left", "panic: bad index"], 1),
        ] {
            assert_eq!(guess_fatal_line(lines.into_iter()), Some(expected), "{lines:?}");
        }
    }

    #[test]
    fn critical_line_outranks_an_earlier_harmless_failure() {
        let with = |line| guess_fatal_line(["failed to detect the host", line, "bye"].into_iter());
        assert_eq!(with("2027-01-01 00:00:00.004 C | main: duplicate url"), Some(1));
        assert_eq!(with("[7] 2027/01/01 00:00:00 [FTL] no store"), Some(1));
        assert_eq!(with("2027-01-01T00:00:00Z|00003|raft|EMER|no schema"), Some(1));
        assert_eq!(with("F0101 00:00:00.004 7 log.cc:12] bad term"), Some(1));
        assert_eq!(with("00:00:00.004 I | main: closed the link to C"), Some(0));
    }

    #[test]
    fn reason_outranks_warnings_and_farewells() {
        for lines in [
            ["WARN failed to export", "FATAL bad index, shutting down", "INFO bye"],
            ["ERROR failed to export", "ERROR shutting down: bad index", "exiting with 1"],
            ["WARN failed to export", "FATAL shutting down after a bad index", "INFO bye"],
            ["WARN a non-fatal error", "bad index", "INFO bye"],
            [r#"{"level":"warn","msg":"no panic handler"}"#, "ERROR bad index", "WARN failed"],
            ["INFO started", "ERROR bad index", "FATAL main: shutting down"],
            [
                "INFO started",
                "java.io.EOFException",
                "[a b] ERROR kv.Main - Exiting JVM with code 1",
            ],
            ["INFO started", "WARN failed to open kv.db", "kv: configuration failed"],
            ["WARN failed to export", "ERROR bad index", "ERROR startup failed"],
            ["INFO started", "WARN failed to write", "INFO bye"],
            [
                "E0101 a.cc:1] failed",
                "F20270101 a.cc:2] bad index",
                "*** Check failure stack trace:",
            ],
        ] {
            assert_eq!(guess_fatal_line(lines.into_iter()), Some(1), "{lines:?}");
        }
    }

    #[test]
    fn name_of_a_source_file_does_not_mark_a_fatal_line() {
        assert!(!mentions(r#"{"caller":"runtime/panic.go:860","msg":"opened"}"#, "panic"));
        assert!(mentions("runtime/panic.go:860: panic: bad page", "panic"));
        assert!(mentions("the thread panicked. giving up", "panic"));
    }

    #[test]
    fn summary_keeps_only_the_constant_words() {
        for (line, summary) in [
            (
                "raft2027/01/01 00:00:04 9d1f3c state.commit 51 is out of range [3, 40]",
                "state-commit-is-out-of-range",
            ),
            ("Caused by: java.io.IOException: No snapshot found", "no-snapshot-found"),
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
            signature(&panic, 0),
            "io-source-storage-subject-store-verb-write-source-no-such-table-meta-in-store"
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
