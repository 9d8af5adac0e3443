//! Reads Jepsen's line-based formats, `history.txt` and `jepsen.log`.
//!
//! ```text
//! 3   :invoke :cas    [0 [1 2]]
//! 3   :info   :cas    [0 [1 2]]   :timeout
//! 2024-05-01 12:00:00,000{GMT} INFO [jepsen worker 3] jepsen.util: 3 :ok :read [0 4]
//! INFO [2017-07-14 07:00:58,463] jepsen worker 3 - jepsen.util 3 :ok :read [0 4]
//! ```
//!
//! The fields are the process, type, function, value and an optional error. Each line is converted
//! to an EDN map and interpreted by [`super::jepsen`].
//!
//! Unrelated log entries are skipped, along with their continuation lines. An
//! operation's error may also continue over several lines, up to the next line that starts like an
//! operation. Any other line that can't be parsed is an error.

use super::datum::{Datum, truncate};
use super::edn::{EdnReader, Visitor};
use super::{FormatHints, HistoryFileError, HistoryFormat, ImportedHistory, jepsen};

const TYPES: [&str; 4] = [":invoke", ":ok", ":fail", ":info"];
const LEVELS: [&str; 6] = ["TRACE", "DEBUG", "INFO", "WARN", "ERROR", "FATAL"];
/// The names of the loggers through which Jepsen prints operations.
const LOGGERS: [&str; 2] = ["jepsen.util", "jepsen.print"];

/// Returns whether `line` starts with a process and an event type, as in `history.txt`.
pub(super) fn is_operation(line: &str) -> bool {
    let mut words = line.split_whitespace();
    let process = words.next().unwrap_or_default();
    let kind = words.next().unwrap_or_default();
    (is_number(process) || process.starts_with(':')) && TYPES.contains(&kind)
}

/// Returns whether `line` starts a log entry, which begins with a date, a time or a log level.
pub(super) fn is_entry(line: &str) -> bool {
    let first = line.split_whitespace().next().unwrap_or_default();
    let digits = |text: &str| -> String {
        text.chars().map(|c| if c.is_ascii_digit() { '9' } else { c }).collect()
    };
    LEVELS.contains(&first)
        || digits(first) == "9999-99-99"
        || digits(first).get(..8) == Some("99:99:99")
}

fn is_number(word: &str) -> bool {
    !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_digit())
}

/// The classification of an input line.
enum LineKind<'a> {
    /// The fields of an operation, possibly malformed.
    Operation(&'a str),
    /// A line of a log that isn't an operation.
    Other,
    /// A continuation of the previous line.
    Continued,
}

/// Reads a `history.txt`.
pub(super) fn read(text: &str, hints: &FormatHints) -> Result<ImportedHistory, HistoryFileError> {
    let classify = |line| {
        if is_operation(line) || looks_like_operation(line) || contains_operation(line) {
            LineKind::Operation(line)
        } else {
            LineKind::Continued
        }
    };

    jepsen::history(
        &|visit| for_each_event(text, classify, visit),
        hints,
        HistoryFormat::JepsenText,
    )
}

/// Reads a `jepsen.log`.
pub(super) fn read_log(
    text: &str,
    hints: &FormatHints,
) -> Result<ImportedHistory, HistoryFileError> {
    let classify = |line| {
        // The programs that a test starts print to the same file, and don't always end their lines.
        // An operation's entry can therefore follow any text.
        if let Some(fields) = message(line) {
            LineKind::Operation(fields)
        } else if !is_entry(line) && looks_like_operation(line) {
            LineKind::Continued
        } else {
            LineKind::Other
        }
    };
    if !text.lines().any(|line| matches!(classify(line), LineKind::Operation(_))) {
        let message = "the log contains no operations: expected lines such as `... INFO [jepsen worker 3] \
             jepsen.util: 3 :ok :read 4`";
        return Err(HistoryFileError::whole_file(message));
    }

    jepsen::history(&|visit| for_each_event(text, classify, visit), hints, HistoryFormat::JepsenLog)
}

/// Returns the message part of a log entry, or `None` if the entry doesn't describe an operation.
fn message(entry: &str) -> Option<&str> {
    let mut message = LOGGERS.iter().find_map(|logger| {
        let (_, after) = entry.split_once(logger)?;
        let is_separator = |c: char| c.is_whitespace() || c == '-';
        let message = after.strip_prefix(':').unwrap_or(after).trim_start_matches(is_separator);
        (message.len() < after.len()).then_some(message)
    })?;

    // Some forks of Jepsen start each operation with a number in brackets.
    if let Some(rest) = message.trim_start().strip_prefix('[')
        && let Some((stamp, after)) = rest.split_once(']')
        && is_number(stamp.trim())
    {
        message = after;
    }

    let has_type = message.split_whitespace().take(3).any(|word| TYPES.contains(&word));
    (has_type || looks_like_operation(message)).then_some(message)
}

/// Returns whether `line` could be a truncated or malformed operation: a process number, followed
/// by a keyword or by nothing.
fn looks_like_operation(line: &str) -> bool {
    let mut words = line.split_whitespace();
    words.next().is_some_and(is_number) && words.next().is_none_or(|word| word.starts_with(':'))
}

/// Returns whether `line` has a process number, a type and a function, even after other text. Such a
/// line must not pass for the continuation of an error.
fn contains_operation(line: &str) -> bool {
    let words = Vec::from_iter(line.split_whitespace());
    words.windows(3).any(|fields| {
        fields[0].ends_with(|c: char| c.is_ascii_digit())
            && TYPES.contains(&fields[1])
            && fields[2].starts_with(':')
    })
}

/// Converts each operation in `text` to an EDN map, and passes it to `visit`. `line_of` classifies
/// each line.
fn for_each_event<'a>(
    text: &'a str,
    line_of: impl Fn(&'a str) -> LineKind<'a>,
    visit: &mut Visitor<'_>,
) -> Result<(), HistoryFileError> {
    let mut may_continue = false;
    for (number, line) in (1..).zip(text.lines()) {
        match line_of(line) {
            _ if line.trim().is_empty() => {}
            LineKind::Operation(fields) => {
                let error_at = |message: String| HistoryFileError::new(number, message);
                let (form, may_have_error) = operation(fields).map_err(error_at)?;
                may_continue = may_have_error;
                visit(number, &form)?;
            }
            LineKind::Other => may_continue = true,
            LineKind::Continued if may_continue => {}
            LineKind::Continued => {
                let short = truncate(line.trim());
                return Err(HistoryFileError::new(number, expected(&short)));
            }
        }
    }
    Ok(())
}

fn expected(found: &str) -> String {
    format!("expected `PROCESS :invoke|:ok|:fail|:info :f VALUE`, found `{found}`")
}

/// Converts one operation line to an EDN map. Also returns whether the line ends with an error
/// message, which may continue on the following lines.
fn operation(fields: &str) -> Result<(Datum<'_>, bool), String> {
    let mut reader = EdnReader::new(fields);
    let mut next = |name: &str| match reader.form() {
        Ok(Some(form)) => Ok(form),
        Ok(None) => Err(format!("the `{name}` field is missing: {}", expected(fields.trim()))),
        Err(error) => Err(error.message),
    };
    let process = next("process")?;
    let kind = next("type")?;
    let f = next("f")?;
    let Some(name) = kind.keyword() else { return Err(expected(fields.trim())) };

    let is_unsuccessful = matches!(name, "fail" | "info");
    let is_nemesis = process.keyword().is_some();
    let mut value = if is_unsuccessful || is_nemesis { Datum::Nil } else { next("value")? };
    let rest = reader.rest();
    if is_nemesis && !rest.trim().is_empty() {
        // The nemesis may log any text, which is only displayed.
        value = Datum::Symbol(rest.trim());
    }

    // A tab separates the value from the error.
    let may_follow =
        is_unsuccessful || is_nemesis || rest.trim().is_empty() || rest.starts_with('\t');
    if !may_follow {
        let rest = truncate(rest.trim());
        return Err(format!("expected the end of the line after the value, found `{rest}`"));
    }

    let fields = [("process", process), ("type", kind), ("f", f), ("value", value)];
    let pairs = fields.into_iter().map(|(name, form)| (Datum::Keyword(name.into()), form));
    // For these events the value wasn't parsed, so `rest` is the value, a tab and the error.
    let has_error = rest.trim().contains('\t');
    Ok((Datum::Map(pairs.collect()), (is_unsuccessful || is_nemesis) && has_error))
}
