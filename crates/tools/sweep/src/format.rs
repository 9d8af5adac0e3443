//! Helpers for number formatting and line wrapping.

pub use squall_trace::quantity::{format_count, format_thousands};
use textwrap::core::Word;
pub use textwrap::core::display_width as width;
use textwrap::{WordSeparator, WordSplitter};

/// The assumed terminal width. Commands and paths are never broken, so they may exceed it.
pub const COLUMNS: usize = 80;

/// The column where text starts after a status label.
pub const TEXT_COLUMN: usize = 10;

/// Truncates `text` to `chars_max` characters, and appends `..` if anything was removed.
#[must_use]
pub fn truncate(text: &str, chars_max: usize) -> String {
    if text.chars().count() <= chars_max {
        return text.to_owned();
    }
    text.chars().take(chars_max).chain("..".chars()).collect()
}

/// Wraps text to 80 columns. The first line starts in column `from`, after a prefix that the caller
/// prints, and later lines are indented to column `indent`.
///
/// Words, paths and spans in backticks are never split, so a line can be longer than 80 columns.
#[must_use]
pub fn wrap_text(text: &str, from: usize, indent: usize) -> String {
    let first = " ".repeat(from);
    let rest = " ".repeat(indent);
    let options = textwrap::Options::new(COLUMNS)
        .initial_indent(&first)
        .subsequent_indent(&rest)
        .break_words(false)
        .word_splitter(WordSplitter::NoHyphenation)
        .word_separator(WordSeparator::Custom(split_outside_backticks));
    let wrapped = textwrap::fill(text, options);
    wrapped.strip_prefix(&first).unwrap_or(&wrapped).to_owned()
}

/// Formats `lines` for a terminal, each after its right-aligned label.
#[must_use]
pub fn format_labeled(lines: &[(&str, String)]) -> String {
    let format = |(label, text): &(&str, String)| {
        format!("{label:>8}  {}\n", wrap_text(text, TEXT_COLUMN, TEXT_COLUMN))
    };
    lines.iter().map(format).collect()
}

fn split_outside_backticks(line: &str) -> Box<dyn Iterator<Item = Word<'_>> + '_> {
    let mut is_quoted = false;
    let mut next_characters = line.chars().skip(1);
    let words = line.split_inclusive(move |c| {
        is_quoted ^= c == '`';
        next_characters.next() != Some(' ') && c == ' ' && !is_quoted
    });
    Box::new(words.map(Word::from))
}

/// Returns the lines that show a failure's `remarks` in a terminal, where they are indented by `column`.
#[must_use]
pub fn format_remarks(remarks: &[String], column: usize) -> Vec<String> {
    let mut lines = Vec::new();
    for remark in remarks {
        let (sentence, to_copy) = remark.split_once('\n').unwrap_or((remark, ""));
        let wrapped = wrap_text(&sentence.replace(char::is_control, " "), column, column);
        lines.extend(wrapped.lines().map(|line| line.trim_start().to_owned()));
        lines.extend(to_copy.lines().map(|line| format!("  {line}")));
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wraps_between_words_at_terminal_width() {
        let words = "nine sign ".repeat(8);
        let text = wrap_text(words.trim_end(), 2, 4);
        assert_eq!(text, format!("{}\n    sign", "nine sign ".repeat(7) + "nine"));
        assert_eq!(wrap_text("two  and   three spaces", 0, 0), "two  and   three spaces");
        let text = wrap_text(&format!("{} `squall check -`", "x".repeat(70)), 0, 2);
        assert!(text.ends_with("x\n  `squall check -`"), "{text}");
        // A long word, such as a path, is never broken.
        let path = "a/".repeat(60);
        assert_eq!(
            wrap_text(&format!("see {path} there"), 10, 10),
            format!("see\n          {path}\n          there")
        );
        assert_eq!(wrap_text(&path, 10, 10), path);
        assert_eq!((width("\x1b[1;31mFAIL\x1b[0m  x"), width("\x1b[0m")), (7, 0));
    }
}
