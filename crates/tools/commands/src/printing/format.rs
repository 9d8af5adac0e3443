//! Helpers for formatting numbers, values and wrapped text.

use std::path::Path;

use serde_json::Value;
use squall::internal::planned_run::PlannedRun;

pub(crate) use squall_sweep::format::{
    COLUMNS, TEXT_COLUMN, format_count, format_thousands, truncate, width, wrap_text,
};
pub(crate) use squall_trace::text::shell_quote;

/// Formats the header of a command, which always ends with the system that it tests.
pub(crate) fn header(about: &str, sut: &squall::Sut) -> String {
    wrap_after_label(&format!("{about}  {} {}", sut.name(), sut.version()))
}

/// Maximum number of characters shown of a key or value.
const MAX_VALUE_SHOWN: usize = 16;

/// The column where text starts in a [detail line](super::output::detail).
const DETAIL_COLUMN: usize = 13;

/// Wraps text that follows a status label.
pub(crate) fn wrap_after_label(text: &str) -> String {
    wrap_text(text, TEXT_COLUMN, TEXT_COLUMN)
}

/// Wraps the text of a [detail line](super::output::detail).
pub(crate) fn wrap_detail(text: &str) -> String {
    wrap_text(text, DETAIL_COLUMN, DETAIL_COLUMN)
}

/// Formats wall-clock time, such as `0.09s`.
pub(crate) fn format_wall_time(elapsed: std::time::Duration) -> String {
    format!("{}.{:02}s", elapsed.as_secs(), elapsed.subsec_millis() / 10)
}

/// Formats a rate, with decimals only if it is below 10.
pub(crate) fn format_rate(rate: f64) -> String {
    if rate < 10.0 { format!("{rate:.2}") } else { format!("{rate:.0}") }
}

/// Formats a key or value, eliding the middle of a long one.
pub(crate) fn format_bytes(bytes: &[u8]) -> String {
    const ELLIPSIS: &str = "..";
    const TAIL_CHARS: usize = 4;
    const HEAD_CHARS: usize = MAX_VALUE_SHOWN - ELLIPSIS.len() - TAIL_CHARS;

    if bytes.is_empty() {
        return "\"\"".to_owned();
    }
    let text: Vec<char> = squall_trace::text::format_bytes(bytes).chars().collect();
    if text.len() <= MAX_VALUE_SHOWN {
        return text.into_iter().collect();
    }

    let head = String::from_iter(&text[..HEAD_CHARS]);
    let tail = String::from_iter(&text[text.len() - TAIL_CHARS..]);
    format!("{head}{ELLIPSIS}{tail}")
}

/// Formats an optional value, with `absent` for `None`.
pub(crate) fn format_optional(value: Option<&[u8]>) -> String {
    value.map_or("absent".to_owned(), format_bytes)
}

/// Quotes a path for use in a shell command.
pub(crate) fn quote_path(path: &Path) -> String {
    shell_quote(&path.to_string_lossy())
}

/// Replaces every character except ASCII letters and digits with `-`, for use in a file name.
pub(crate) fn slugify(text: &str) -> String {
    text.replace(|c: char| !c.is_ascii_alphanumeric(), "-")
}

/// The maximum label width, in columns, for aligning wrapped lines with the text after the label.
/// Lines with a wider label get a fixed indent instead.
const MAX_NAME: usize = 40;

/// Wraps each line to the terminal width, with a hanging indent after a label or a `name:` prefix.
/// Commands are never wrapped, so that they can be copied.
pub(crate) fn wrap_lines(text: &str) -> String {
    text.split('\n').map(wrap_line).collect::<Vec<_>>().join("\n")
}

fn wrap_line(line: &str) -> String {
    const HANGING_INDENT: usize = 4;

    // A label's color escape code precedes its padding.
    let code_length = match line.find('m') {
        Some(end) if line.starts_with('\x1b') => end + 1,
        _ => 0,
    };
    let words = line[code_length..].trim_start();
    let head = &line[..line.len() - words.len()];
    let from = width(head);

    // Two spaces separate a label from its text.
    let text = words.split_once("  ").map_or(words, |(_, text)| text.trim_start());
    let column = width(line) - width(text);
    let is_named =
        words.split(' ').next().is_some_and(|word| width(word) > 1 && word.ends_with(':'));
    let (text, indent) = if column > MAX_NAME || (column == from && is_named) {
        (words, from + HANGING_INDENT)
    } else {
        (text, column)
    };

    let program = text.split(' ').next().unwrap_or_default();
    let is_command = program == super::invocation::executable_name() || program == "cargo";
    if width(line) <= COLUMNS || is_command {
        return line.to_owned();
    }

    // Keep the first word on the line of the label, even if it is too long.
    let label = &line[..line.len() - text.len()];
    format!("{label}{}", wrap_text(text, width(label), indent))
}

/// Collapses all whitespace, including newlines, into single spaces.
pub(crate) fn one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Formats a scripted fault or client operation from a scenario on one line, such as `f1 partition at
/// 1s, for 600ms, shape halves` or `c2 get at 1s, key k0`.
pub(crate) fn fault_or_operation(entry: &Value) -> String {
    let mut names = Vec::new();
    let mut fields = serde_json::Map::new();
    for (key, value) in entry.as_object().into_iter().flatten() {
        match (key.as_str(), value) {
            ("optional" | "stream", _) => {}
            ("id", _) => names.insert(0, unquoted_value(value)),
            ("client", _) => names.insert(0, format!("c{value}")),
            (_, Value::Object(inner)) if key != "when" => {
                names.push(key.clone());
                fields.extend(inner.clone());
            }
            _ => drop(fields.insert(key.clone(), value.clone())),
        }
    }

    let crash = take_crash_description(&mut fields);
    format!("{} {}{crash}", names.join(" "), format_fields(&fields))
}

/// Removes the keys for the kind of crash and the operation it interrupts. Returns them as a suffix, such
/// as `: power failure after its 2nd sync`.
fn take_crash_description(fields: &mut serde_json::Map<String, Value>) -> String {
    let Some(how) = fields.remove("how") else { return String::new() };
    let how = match how.as_str() {
        Some("power") => "power failure",
        Some("kill") => "killed",
        _ => "graceful stop",
    };
    let Some(count) = fields.remove("effect").and_then(|count| count.as_u64()) else {
        return format!(": {how}");
    };

    let place = fields.remove("place").unwrap_or_default();
    let place = place.as_str().filter(|place| *place != "inside").unwrap_or("during");
    let class = fields.remove("of").unwrap_or_default();
    let operation = match class.as_str() {
        Some("name") => "change to a directory",
        Some(class) => class,
        None => "I/O operation",
    };
    let ending = match (count % 100, count % 10) {
        (11..=13, _) => "th",
        (_, 1) => "st",
        (_, 2) => "nd",
        (_, 3) => "rd",
        _ => "th",
    };
    format!(": {how} {place} its {count}{ending} {operation}")
}

/// Formats the fields of a table, starting with the time. Leaves out flags that are off, and the
/// number that seeds a fault's random choices.
fn format_fields(fields: &serde_json::Map<String, Value>) -> String {
    let mut fields: Vec<(&String, &Value)> = fields.iter().collect();
    fields.retain(|(key, value)| *key != "draw" && **value != Value::Bool(false));
    fields.sort_by_key(|(key, _)| (*key != "at", *key != "for"));

    let field = |(key, value): (&String, &Value)| match value {
        Value::Bool(_) => key.clone(),
        _ => format!("{key} {}", unquoted_value(value)),
    };
    fields.into_iter().map(field).collect::<Vec<_>>().join(", ")
}

fn unquoted_value(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(list) => list.iter().map(unquoted_value).collect::<Vec<_>>().join(","),
        Value::Object(fields) => format!("{{{}}}", format_fields(fields)),
        other => other.to_string(),
    }
}

/// Maximum length of a line of sampled settings, in characters.
const LINE: usize = 70;

/// Formats the settings that were chosen at random for this seed as `key=value` pairs, wrapped into
/// lines.
pub(crate) fn format_sampled_settings(plan: &squall_scenario::Plan) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for (word, _) in plan.knobs.iter().filter(|(word, _)| word.contains('=')) {
        // Drop the quotation marks for readability.
        let word = word.replace('"', "");
        match lines.last_mut() {
            Some(line) if line.len() + word.len() + 2 <= LINE => {
                line.push_str("  ");
                line.push_str(&word);
            }
            _ => lines.push(word),
        }
    }
    lines
}

/// Formats the values of a server's settings, as in `pauses = "on", snapshot-entries = "20"`. Returns
/// `None` if it has no settings.
///
/// A scenario selects each value by its position, so the sampled `node.snapshot-entries=1` doesn't show it.
pub(crate) fn format_setting_values(run: &PlannedRun) -> Option<String> {
    let values = run.sut.setting_values(&run.plan.scenario);
    if values.is_empty() {
        return None;
    }

    let pairs = values.iter().map(|(name, value)| format!("{name} = {value:?}"));
    Some(pairs.collect::<Vec<_>>().join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_numbers_and_counts() {
        assert_eq!(format_thousands(41_377), "41,377");
        assert_eq!(format_thousands(999), "999");
        assert_eq!(format_thousands(1_000_000), "1,000,000");
        assert_eq!(format_count(1, "crash", "crashes"), "1 crash");
    }

    #[test]
    fn long_lines_wrap_with_hanging_indent() {
        let text = "word ".repeat(16);
        let gap = " ".repeat(10);
        let label = "\x1b[1;31m    FAIL\x1b[0m";
        let line = wrap_lines(&format!("{label}  {text}end\nshort\n"));
        assert_eq!(
            line,
            format!("{label}  {}word\n{gap}word word end\nshort\n", "word ".repeat(13))
        );
        let named = wrap_lines(&format!("  error: {text}"));
        assert_eq!(named, format!("  error: {}word\n      word word", "word ".repeat(13)));
        let message = wrap_lines(&format!("{text}end"));
        assert_eq!(message, format!("{}word\nend", "word ".repeat(15)));
        let signature = "x".repeat(75);
        let long = wrap_lines(&format!("{label}  {signature}  end"));
        assert_eq!(long, format!("{label}  {signature}\n{gap}end"));
        let path = "a/".repeat(30);
        let lines = wrap_lines(&format!("{path}  {text}"));
        assert!(lines.contains("\n    word word"), "{lines}");
    }

    #[test]
    fn quotes_arguments_for_the_shell() {
        assert_eq!(shell_quote("limits.duration=20s"), "limits.duration=20s");
        assert_eq!(shell_quote("my scenario.toml"), "'my scenario.toml'");
        assert_eq!(shell_quote("it's"), r"'it'\''s'");
        assert_eq!(shell_quote("a=[1]"), "'a=[1]'");
        assert_eq!(shell_quote(""), "''");
    }

    #[test]
    fn printable_values_are_shown_as_text() {
        assert_eq!(format_bytes(b"v7"), "v7");
        assert_eq!(format_bytes(b"\0\x01"), "0x0001");
        assert_eq!(format_optional(None), "absent");
    }
}
