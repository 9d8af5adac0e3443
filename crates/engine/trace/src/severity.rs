//! The severity of a line in the log of another program.

use crate::signature::Wording;

/// The number of words at the start of a line among which its level is.
pub const HEADING_WORDS: usize = 3;

/// The characters that end a column of a line's heading.
const COLUMN_ENDS: [char; 7] = ['\t', '|', '[', ']', ':', '<', '>'];

/// The ends of the keys under which a line of JSON has its level.
const JSON_KEYS: [&str; 4] = ["\"level\":", "\"@level\":", "\"levelname\":", "\"severity\":"];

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
    /// Parses a level's name, or a logging library's abbreviation of it.
    #[must_use]
    pub fn named(name: &str) -> Option<Level> {
        match name.to_lowercase().as_str() {
            "trc" | "trace" | "dbg" | "debug" | "inf" | "info" | "notice" | "wrn" | "warn"
            | "warning" => Some(Level::Harmless),
            "err" | "error" | "severe" => Some(Level::Error),
            "crit" | "critical" | "emer" | "fatal" | "ftl" | "panic" => Some(Level::Fatal),
            _ => None,
        }
    }

    /// Returns the level in the heading of `line`.
    ///
    /// A word of the message is no level, so the format must set the word off: with capitals, in a
    /// column of its own, or as a field. A single letter only counts in the form of a known library.
    ///
    /// ```
    /// use squall_trace::severity::Level;
    ///
    /// assert_eq!(Level::of("[7] 2027/01/09 10:00:01 [FTL] no store"), Some(Level::Fatal));
    /// assert_eq!(Level::of("F0109 10:00:01.004 7 log.cc:12] bad term"), Some(Level::Fatal));
    /// assert_eq!(Level::of("time=2027-01-09T10:00:01Z level=warn msg=x"), Some(Level::Harmless));
    /// assert_eq!(Level::of("100:C 09 Jan 2027 10:00:01.000 # low on files"), None);
    /// assert_eq!(Level::of("a fatal mistake was avoided"), None);
    /// ```
    #[must_use]
    pub fn of(line: &str) -> Option<Level> {
        if line.starts_with('{') {
            let (_, value) = JSON_KEYS.iter().find_map(|key| line.split_once(key))?;

            // pino and Bunyan number their levels.
            return match value.split_once(',').map(|(number, _)| number) {
                Some("10" | "20" | "30" | "40") => Some(Level::Harmless),
                Some("50") => Some(Level::Error),
                Some("60") => Some(Level::Fatal),
                _ => Level::named(value.split('"').nth(1)?),
            };
        }

        let heading = &line[..line.floor_char_boundary(256)];
        match library_initial(heading) {
            Some("D" | "I" | "N" | "W") => return Some(Level::Harmless),
            Some("E") => return Some(Level::Error),
            Some("C" | "F") => return Some(Level::Fatal),
            _ => {}
        }

        let mut skipped = 0;
        for column in heading.split_inclusive(COLUMN_ENDS) {
            let mut words = Vec::from_iter(column.trim_end_matches(COLUMN_ENDS).split(' '));
            words.retain(|word| word.starts_with(char::is_alphabetic) && !Wording::is_date(word));
            for word in &words {
                let field = word.strip_prefix("level=");
                let is_set_off =
                    field.is_some() || words.len() == 1 || !word.contains(char::is_lowercase);
                if is_set_off && let Some(level) = Level::named(field.unwrap_or(word)) {
                    return Some(level);
                }

                // The name of a thread, in brackets, may have any number of words.
                skipped += usize::from(!column.ends_with(']'));
                if skipped == HEADING_WORDS {
                    return None;
                }
            }
        }
        None
    }
}

/// Returns the level's initial in a line of glog (`F0109 10:00:01`) or capnslog (`DATE TIME C | `).
fn library_initial(line: &str) -> Option<&str> {
    match Vec::from_iter(line.splitn(5, ' '))[..] {
        [_, time, initial, "|", _] if time.contains(':') => Some(initial),
        [first, time, ..] if time.contains(':') && first.len() > 4 => {
            let (initial, date) = first.split_at_checked(1)?;
            date.parse::<u32>().is_ok().then_some(initial)
        }
        _ => None,
    }
}
