//! Numbers, arguments and long sentences as people read them.

/// Columns of a terminal. Commands and paths are never broken, and may go beyond.
const COLUMNS: usize = 80;

/// Quotes an argument for a POSIX shell, if it needs it.
#[must_use]
pub fn quoted(argument: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || "_-./=:,@%+".contains(c);
    if !argument.is_empty() && argument.chars().all(plain) {
        argument.to_owned()
    } else {
        format!("'{}'", argument.replace('\'', r"'\''"))
    }
}

/// A number in groups of three: `41,377`.
#[must_use]
pub fn grouped(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::with_capacity(digits.len() + digits.len() / 3);
    for (position, digit) in digits.char_indices() {
        if position > 0 && (digits.len() - position).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// Breaks a text that begins in column `from`, so that it fits a terminal of 80 columns; each
/// further line begins in column `indent`.
#[must_use]
pub fn folded(text: &str, from: usize, indent: usize) -> String {
    let (mut lines, mut column) = (String::with_capacity(text.len()), from);
    for (mut spaces, part) in parts(text, COLUMNS - indent) {
        let length = width(part);
        if column + spaces + length > COLUMNS && !lines.is_empty() {
            lines.push('\n');
            // A long word begins further to the left, if it fits then.
            let fits = COLUMNS.checked_sub(length).unwrap_or(indent);
            (column, spaces) = (0, indent.min(fits));
        }
        lines.extend(std::iter::repeat_n(' ', spaces));
        lines.push_str(part);
        column += spaces + length;
    }
    lines
}

/// How many columns of a terminal a text takes: those that change the colour take none.
#[must_use]
pub fn width(text: &str) -> usize {
    let mut is_code = false;
    let is_seen = |c: &char| {
        let was_code = is_code;
        is_code = *c == '\x1b' || is_code && *c != 'm';
        !is_code && !was_code
    };
    text.chars().filter(is_seen).count()
}

/// What is not broken, each with the number of spaces before it: words, what is in backticks, and
/// what two spaces separate from the rest, if it fits this width.
fn parts(text: &str, width: usize) -> Vec<(usize, &str)> {
    let (mut parts, mut spaces) = (Vec::new(), 0);
    for (place, group) in text.split("  ").enumerate() {
        spaces += 2 * usize::from(place > 0);
        let is_whole = place > 0 && self::width(group.trim_start()) <= width;
        let mut is_quoted = false;
        let is_gap = |c: char| {
            is_quoted ^= c == '`';
            c == ' ' && !is_quoted
        };
        let words = match is_whole {
            true => vec![group.trim_start()],
            false => group.trim_start().split(is_gap).collect(),
        };
        spaces += group.len() - group.trim_start().len();
        for (place, word) in words.into_iter().enumerate() {
            spaces += usize::from(place > 0);
            if !word.is_empty() {
                parts.push((std::mem::take(&mut spaces), word));
            }
        }
    }
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_broken_between_words_at_the_edge_of_a_terminal() {
        let words = "nine sign ".repeat(8);
        let text = folded(words.trim_end(), 2, 4);
        assert_eq!(text, format!("{}\n    sign", "nine sign ".repeat(7) + "nine"));
        assert_eq!(folded("two  and   three spaces", 0, 0), "two  and   three spaces");
        let columns = format!("{}  10 nodes,  storm 4s", "x".repeat(60));
        assert!(folded(&columns, 0, 2).ends_with("x  10 nodes,\n  storm 4s"), "{columns}");
        let text = folded(&format!("{} `squall check -`", "x".repeat(70)), 0, 2);
        assert!(text.ends_with("x\n  `squall check -`"), "{text}");
        let word = "w".repeat(75);
        assert_eq!(folded(&format!("a {word}"), 10, 10), format!("a\n     {word}"));
        // What has no spaces is never broken, such as a path.
        let path = "a/".repeat(60);
        assert_eq!(
            folded(&format!("see {path} there"), 10, 10),
            format!("see\n          {path}\n          there")
        );
        assert_eq!(folded(&path, 10, 10), path);
        assert_eq!((width("\x1b[1;31mFAIL\x1b[0m  x"), width("\x1b[0m")), (7, 0));
    }
}
