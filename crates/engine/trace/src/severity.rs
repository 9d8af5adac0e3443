//! The severity of a line in the log of another program.

/// The number of words at the start of a line among which its level is.
pub const HEADING_WORDS: usize = 3;

/// The severity that a log format gives to a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    /// A warning, or anything less severe.
    Harmless,
    /// An error that a program may survive.
    Error,
    /// The announcement of an exit.
    Fatal,
}

impl Level {
    /// Parses a level's name, its initial, or its initial and a date, as in glog's `F0101`.
    #[must_use]
    pub fn parse(word: &str) -> Option<Level> {
        let name = match word.as_bytes() {
            [_] => word.to_owned(),
            [_, date @ ..] if date.len() >= 4 && date.iter().all(u8::is_ascii_digit) => {
                word[..1].to_owned()
            }
            _ => word.to_lowercase(),
        };
        match name.as_str() {
            "D" | "I" | "W" | "trace" | "debug" | "inf" | "info" | "wrn" | "warn" | "warning" => {
                Some(Level::Harmless)
            }
            "E" | "err" | "error" | "severe" => Some(Level::Error),
            "C" | "F" | "crit" | "critical" | "emer" | "fatal" | "ftl" | "panic" => {
                Some(Level::Fatal)
            }
            _ => None,
        }
    }

    /// Returns the level in the heading of `line`.
    #[must_use]
    pub fn of(line: &str) -> Option<Level> {
        let words = line.split([' ', '\t', '|', '[', ']', ':', '"', '=']);
        let words = words.filter(|word| word.starts_with(char::is_alphabetic));
        words.take(HEADING_WORDS).find_map(Level::parse)
    }
}
