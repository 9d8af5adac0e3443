//! A parser for the subset of EDN (Clojure's data notation) that Jepsen histories use.

use std::fmt;

use super::HistoryFileError;

/// The nesting limit, which keeps malformed input from overflowing the stack.
const DEPTH_MAX: usize = 64;

/// An EDN value. Tags are discarded, so `#inst "..."` parses as a string.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum EdnValue {
    Nil,
    /// A string.
    Text(String),
    /// A keyword, without the leading colon.
    Keyword(String),
    /// A number, boolean, symbol or character, kept as source text.
    Word(String),
    /// A vector, list or set.
    List(Vec<EdnValue>),
    /// A map, with its entries in source order.
    Map(Vec<(EdnValue, EdnValue)>),
}

impl EdnValue {
    /// Looks up the keyword `key`. Returns `None` if it is missing or `self` isn't a map.
    pub(super) fn get(&self, key: &str) -> Option<&EdnValue> {
        let EdnValue::Map(pairs) = self else { return None };
        let has_key = |(name, _): &&(EdnValue, EdnValue)| matches!(name, EdnValue::Keyword(name) if name == key);
        pairs.iter().find(has_key).map(|(_, value)| value)
    }

    /// Formats the value for an error message, truncated to 60 characters.
    pub(super) fn to_short_string(&self) -> String {
        let text = self.to_string();
        match text.char_indices().nth(60) {
            Some((cut, _)) => format!("{}...", &text[..cut]),
            None => text,
        }
    }
}

impl fmt::Display for EdnValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            EdnValue::Nil => f.write_str("nil"),
            EdnValue::Text(text) => write!(f, "{text:?}"),
            EdnValue::Keyword(word) => write!(f, ":{word}"),
            EdnValue::Word(word) => f.write_str(word),
            EdnValue::List(items) => {
                f.write_str("[")?;
                for (pos, item) in items.iter().enumerate() {
                    write!(f, "{}{item}", if pos > 0 { " " } else { "" })?;
                }
                f.write_str("]")
            }
            EdnValue::Map(pairs) => {
                f.write_str("{")?;
                for (pos, (key, value)) in pairs.iter().enumerate() {
                    write!(f, "{}{key} {value}", if pos > 0 { ", " } else { "" })?;
                }
                f.write_str("}")
            }
        }
    }
}

/// Parses a sequence of maps, optionally enclosed in a vector or list. Returns each map with its
/// line number.
pub(super) fn forms(text: &str) -> Result<Vec<(u64, EdnValue)>, HistoryFileError> {
    let mut reader = EdnReader::new(text);
    let end = match reader.peek()? {
        Some('[') => Some(']'),
        Some('(') => Some(')'),
        _ => None,
    };
    if let Some(end) = end {
        reader.consume(if end == ']' { '[' } else { '(' })?;
    }
    let mut forms = Vec::new();
    loop {
        reader.peek()?;
        let line = reader.line();
        let Some(form) = reader.form()? else { break };
        if !matches!(form, EdnValue::Map(_)) {
            return Err(HistoryFileError::new(
                line,
                format!("expected a map, found {}", form.to_short_string()),
            ));
        }
        forms.push((line, form));
    }
    if let Some(end) = end
        && !reader.consume(end)?
    {
        return Err(HistoryFileError::new(
            reader.line(),
            format!("missing `{end}` at the end of the file"),
        ));
    }
    match reader.peek()? {
        None => Ok(forms),
        Some(c) => Err(HistoryFileError::new(
            reader.line(),
            format!("unexpected `{c}` after the end of the history"),
        )),
    }
}

/// A cursor that parses one EDN value at a time.
pub(super) struct EdnReader<'a> {
    rest: &'a str,
    line: u64,
    depth: usize,
}

impl<'a> EdnReader<'a> {
    pub(super) fn new(text: &'a str) -> Self {
        EdnReader { rest: text, line: 1, depth: 0 }
    }

    /// Returns the current line number, starting at 1.
    pub(super) fn line(&self) -> u64 {
        self.line
    }

    /// Returns the unparsed input.
    pub(super) fn rest(&self) -> &'a str {
        self.rest
    }

    fn error<T>(&self, message: impl Into<String>) -> Result<T, HistoryFileError> {
        Err(HistoryFileError::new(self.line, message))
    }

    fn next_char(&mut self) -> Option<char> {
        let mut chars = self.rest.chars();
        let next = chars.next()?;
        self.rest = chars.as_str();
        self.line += u64::from(next == '\n');
        Some(next)
    }

    /// Skips whitespace, commas, comments and `#_` forms, and returns the next character without
    /// consuming it.
    pub(super) fn peek(&mut self) -> Result<Option<char>, HistoryFileError> {
        loop {
            match self.rest.chars().next() {
                Some(c) if c.is_whitespace() || c == ',' => {
                    self.next_char();
                }
                Some(';') => while self.next_char().is_some_and(|c| c != '\n') {},
                Some('#') if self.rest.starts_with("#_") => {
                    self.rest = &self.rest[2..];
                    if self.form()?.is_none() {
                        return self.error("expected a value after `#_`");
                    }
                }
                other => return Ok(other),
            }
        }
    }

    /// Consumes `bracket` if it comes next, and returns whether it did.
    pub(super) fn consume(&mut self, bracket: char) -> Result<bool, HistoryFileError> {
        let is_next = self.peek()? == Some(bracket);
        if is_next {
            self.next_char();
        }
        Ok(is_next)
    }

    /// Parses the next value. Returns `None` at a closing bracket or the end of the input.
    pub(super) fn form(&mut self) -> Result<Option<EdnValue>, HistoryFileError> {
        let Some(next) = self.peek()? else { return Ok(None) };
        if matches!(next, ')' | ']' | '}') {
            return Ok(None);
        }
        if self.depth == DEPTH_MAX {
            return self.error(format!("values are nested more than {DEPTH_MAX} levels deep"));
        }
        self.depth += 1;
        let form = self.nested(next);
        self.depth -= 1;
        form.map(Some)
    }

    fn nested(&mut self, next: char) -> Result<EdnValue, HistoryFileError> {
        match next {
            '"' => self.text(),
            '[' => self.items(']').map(EdnValue::List),
            '(' => self.items(')').map(EdnValue::List),
            '{' => self.map(),
            '#' => self.tagged(),
            '\\' => {
                self.next_char();
                let first = self.next_char().map(String::from).unwrap_or_default();
                Ok(EdnValue::Word(first + self.word()))
            }
            ':' => {
                self.next_char();
                match self.word() {
                    "" => self.error("expected a keyword name after `:`"),
                    word => Ok(EdnValue::Keyword(word.to_owned())),
                }
            }
            _ => match self.word() {
                "" => self.error(format!("unexpected character `{next}`")),
                "nil" => Ok(EdnValue::Nil),
                word => Ok(EdnValue::Word(word.to_owned())),
            },
        }
    }

    fn word(&mut self) -> &'a str {
        let ends = |c: char| c.is_whitespace() || ",;\"()[]{}\\".contains(c);
        let end = self.rest.find(ends).unwrap_or(self.rest.len());
        let (word, rest) = self.rest.split_at(end);
        self.rest = rest;
        word
    }

    fn items(&mut self, end: char) -> Result<Vec<EdnValue>, HistoryFileError> {
        let start_line = self.line;
        self.next_char();
        let mut items = Vec::new();
        while let Some(form) = self.form()? {
            items.push(form);
        }
        if !self.consume(end)? {
            return self
                .error(format!("missing `{end}` to close the bracket on line {start_line}"));
        }
        Ok(items)
    }

    fn map(&mut self) -> Result<EdnValue, HistoryFileError> {
        let mut items = self.items('}')?;
        if !items.len().is_multiple_of(2) {
            return self.error("the map has a key without a value");
        }
        let mut pairs = Vec::with_capacity(items.len() / 2);
        let mut items = items.drain(..);
        while let (Some(key), Some(value)) = (items.next(), items.next()) {
            if pairs.iter().any(|(other, _)| *other == key) {
                return self.error(format!("duplicate map key `{key}`"));
            }
            pairs.push((key, value));
        }
        Ok(EdnValue::Map(pairs))
    }

    fn tagged(&mut self) -> Result<EdnValue, HistoryFileError> {
        self.next_char();
        if self.rest.starts_with('{') {
            return self.items('}').map(EdnValue::List);
        }
        if self.word().is_empty() {
            return self.error("expected a tag or a set after `#`");
        }
        match self.form()? {
            Some(form) => Ok(form),
            None => self.error("expected a value after the tag"),
        }
    }

    fn text(&mut self) -> Result<EdnValue, HistoryFileError> {
        let start_line = self.line;
        self.next_char();
        let mut text = String::new();
        loop {
            match self.next_char() {
                Some('"') => return Ok(EdnValue::Text(text)),
                Some('\\') => match self.next_char() {
                    Some('n') => text.push('\n'),
                    Some('t') => text.push('\t'),
                    Some('r') => text.push('\r'),
                    Some('u') => text.push(self.unicode()?),
                    Some(c @ ('"' | '\\')) => text.push(c),
                    other => {
                        let found = other.map(String::from).unwrap_or_default();
                        return self.error(format!("unknown escape sequence `\\{found}`"));
                    }
                },
                Some(c) => text.push(c),
                None => {
                    return self
                        .error(format!("unterminated string starting on line {start_line}"));
                }
            }
        }
    }

    fn unicode(&mut self) -> Result<char, HistoryFileError> {
        let digits: String = self.rest.chars().take(4).collect();
        let code = u32::from_str_radix(&digits, 16).ok().filter(|_| digits.len() == 4);
        match code.and_then(char::from_u32) {
            Some(c) => {
                self.rest = &self.rest[4..];
                Ok(c)
            }
            None => self.error(format!("invalid Unicode escape `\\u{digits}`")),
        }
    }
}
