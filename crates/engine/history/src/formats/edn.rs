//! A parser for EDN, Clojure's data notation, in which Jepsen writes its histories.
//!
//! It borrows from the input and yields one event at a time, because a history can be hundreds of
//! megabytes long. It also accepts the Clojure syntax that appears in Jepsen's error fields, such
//! as `#object[...]`, regular expressions and namespaced maps.

use std::borrow::Cow;

use super::HistoryFileError;
use super::datum::{Datum, truncate};

/// The nesting limit, which keeps malformed input from overflowing the stack.
const MAX_DEPTH: usize = 64;

/// A callback that receives each event of a history with its line number.
pub(super) type Visitor<'v> = dyn FnMut(u64, &Datum<'_>) -> Result<(), HistoryFileError> + 'v;

/// Formats `bytes` as an EDN string. Invalid UTF-8 is escaped and enclosed in angle brackets.
pub(super) fn edn_text(bytes: &[u8]) -> String {
    let text = match std::str::from_utf8(bytes) {
        Ok(text) => text.to_owned(),
        Err(_) => format!("<{}>", bytes.escape_ascii()),
    };
    serde_json::Value::String(text).to_string()
}

/// Parses a sequence of maps, optionally enclosed in a vector or list, and passes each to `visit`.
pub(super) fn for_each_map(text: &str, visit: &mut Visitor<'_>) -> Result<(), HistoryFileError> {
    let mut reader = EdnReader::new(text);
    let end = match reader.peek()? {
        Some(b'[') => Some(b']'),
        Some(b'(') => Some(b')'),
        _ => None,
    };
    reader.pos += usize::from(end.is_some());

    loop {
        // Skip to the start of the map, so that its line number is right.
        reader.peek()?;
        let line = reader.line;
        let form = match reader.form()? {
            // Recent versions of Jepsen write `#jepsen.history.Op{...}`.
            Some(Datum::Tagged(_, form)) => *form,
            Some(form) => form,
            None => break,
        };
        if !matches!(form, Datum::Map(_)) {
            let message = format!("expected a map, found {}", form.to_short_string());
            return Err(HistoryFileError::new(line, message));
        }
        visit(line, &form)?;
    }

    if let Some(end) = end
        && !reader.consume(end)?
    {
        return reader.error(format!("missing `{}` at the end of the file", char::from(end)));
    }
    reader.peek()?;
    match reader.rest().chars().next() {
        None => Ok(()),
        Some(c) => reader.error(format!("unexpected `{c}` after the end of the history")),
    }
}

/// Parses `text` as exactly one value.
pub(super) fn parse(text: &str) -> Result<Datum<'_>, String> {
    let mut reader = EdnReader::new(text);
    match (reader.form().map_err(|error| error.message)?, reader.peek()) {
        (Some(form), Ok(None)) => Ok(form),
        _ => Err(format!("expected one EDN value, found `{}`", truncate(text))),
    }
}

/// A cursor that parses one EDN value at a time.
pub(super) struct EdnReader<'a> {
    text: &'a str,
    /// The byte offset of the unparsed input.
    pos: usize,
    line: u64,
    depth: usize,
}

impl<'a> EdnReader<'a> {
    pub(super) fn new(text: &'a str) -> Self {
        EdnReader { text, pos: 0, line: 1, depth: 0 }
    }

    /// Returns the unparsed input.
    pub(super) fn rest(&self) -> &'a str {
        &self.text[self.pos..]
    }

    fn error<T>(&self, message: impl Into<String>) -> Result<T, HistoryFileError> {
        Err(HistoryFileError::new(self.line, message))
    }

    fn next_char(&mut self) -> Option<char> {
        let next = self.rest().chars().next()?;
        self.pos += next.len_utf8();
        self.line += u64::from(next == '\n');
        Some(next)
    }

    /// Skips whitespace, commas, comments and `#_` forms, and returns the next byte without
    /// consuming it.
    fn peek(&mut self) -> Result<Option<u8>, HistoryFileError> {
        let bytes = self.text.as_bytes();
        while self.pos < bytes.len() {
            match bytes[self.pos] {
                b'\n' => {
                    self.pos += 1;
                    self.line += 1;
                }
                b' ' | b',' | b'\t'..=b'\r' => self.pos += 1,
                b';' => self.pos += self.rest().find('\n').unwrap_or(self.rest().len()),
                b'#' if self.rest().starts_with("#_") => {
                    self.pos += 2;
                    if self.nested(Self::form)?.is_none() {
                        return self.error("expected a value after `#_`");
                    }
                }
                other => return Ok(Some(other)),
            }
        }
        Ok(None)
    }

    /// Consumes `bracket` if it comes next, and returns whether it did.
    fn consume(&mut self, bracket: u8) -> Result<bool, HistoryFileError> {
        let is_next = self.peek()? == Some(bracket);
        self.pos += usize::from(is_next);
        Ok(is_next)
    }

    /// Parses the next value. Returns `None` at a closing bracket or the end of the input.
    pub(super) fn form(&mut self) -> Result<Option<Datum<'a>>, HistoryFileError> {
        let Some(next) = self.peek()? else { return Ok(None) };
        Ok(Some(match next {
            b')' | b']' | b'}' => return Ok(None),
            b'"' => Datum::Text(self.string()?),
            b'[' => Datum::List(self.items(b']')?),
            b'(' => Datum::List(self.items(b')')?),
            b'{' => Datum::Map(self.entries()?),
            b'#' => self.nested(Self::dispatch)?,
            b'\\' => self.character()?,
            b':' => match &self.word()[1..] {
                "" => return self.error("expected a keyword name after `:`"),
                name => Datum::Keyword(name.into()),
            },
            _ => atom(self.word()),
        }))
    }

    /// Calls `parse` with the nesting depth increased by one. Fails if that would exceed the
    /// nesting limit.
    fn nested<T>(
        &mut self,
        parse: impl FnOnce(&mut Self) -> Result<T, HistoryFileError>,
    ) -> Result<T, HistoryFileError> {
        if self.depth == MAX_DEPTH {
            return self.error(format!("values are nested more than {MAX_DEPTH} levels deep"));
        }

        self.depth += 1;
        let parsed = parse(self);
        self.depth -= 1;
        parsed
    }

    fn word(&mut self) -> &'a str {
        let start = self.pos;
        let bytes = self.text.as_bytes();
        while self.pos < bytes.len() {
            match bytes[self.pos] {
                b' ' | b'\t'..=b'\r' | b',' | b';' | b'"' | b'\\' => break,
                b'(' | b')' | b'[' | b']' | b'{' | b'}' => break,
                _ => self.pos += 1,
            }
        }
        &self.text[start..self.pos]
    }

    fn items(&mut self, end: u8) -> Result<Vec<Datum<'a>>, HistoryFileError> {
        let start_line = self.line;
        self.pos += 1;
        let mut items = Vec::with_capacity(if end == b'}' { 16 } else { 4 });

        self.nested(|reader| {
            while let Some(form) = reader.form()? {
                items.push(form);
            }
            Ok(())
        })?;

        if !self.consume(end)? {
            let end = char::from(end);
            return self
                .error(format!("missing `{end}` to close the bracket on line {start_line}"));
        }
        Ok(items)
    }

    fn entries(&mut self) -> Result<Vec<(Datum<'a>, Datum<'a>)>, HistoryFileError> {
        /// The largest map that the parser checks for duplicate keys. Events have few fields, and
        /// larger maps are checked later, when they are encoded.
        const MAX_CHECKED_KEYS: usize = 32;

        let items = self.items(b'}')?;
        if !items.len().is_multiple_of(2) {
            return self.error("the map has a key without a value");
        }

        let mut pairs: Vec<(Datum<'a>, Datum<'a>)> = Vec::with_capacity(items.len() / 2);
        let mut items = items.into_iter();
        while let (Some(key), Some(value)) = (items.next(), items.next()) {
            if pairs.iter().take(MAX_CHECKED_KEYS).any(|(other, _)| *other == key) {
                return self.error(format!("duplicate map key `{key}`"));
            }
            pairs.push((key, value));
        }
        Ok(pairs)
    }

    /// Parses a form that starts with `#`.
    fn dispatch(&mut self) -> Result<Datum<'a>, HistoryFileError> {
        let start = self.pos;
        self.pos += 1;
        let tag = match (self.word(), self.rest().bytes().next()) {
            ("", Some(b'{')) => return self.items(b'}').map(Datum::Set),
            ("", Some(b'"')) => {
                self.string_source()?;
                return Ok(Datum::Incomparable(self.text[start..self.pos].into()));
            }
            ("", _) => return self.error("expected a tag or a set after `#`"),
            (tag @ ("#Inf" | "#-Inf"), _) => return Ok(Datum::Number(format!("#{tag}"))),
            (tag, _) if tag.starts_with(['#', '\'']) => {
                return Ok(Datum::Incomparable(self.text[start..self.pos].into()));
            }
            (tag, _) => tag,
        };

        match (self.form()?, tag.strip_prefix(':')) {
            (Some(Datum::Map(mut pairs)), Some(namespace)) => {
                for (key, _) in &mut pairs {
                    if let Some(name) = key.keyword().filter(|name| !name.contains('/')) {
                        *key = Datum::Keyword(format!("{namespace}/{name}").into());
                    }
                }
                Ok(Datum::Map(pairs))
            }
            // The printed form of a Java object contains its address instead of its content.
            (Some(_), _) if tag == "object" => {
                Ok(Datum::Incomparable(self.text[start..self.pos].into()))
            }
            (Some(form), _) => Ok(Datum::Tagged(tag, Box::new(form))),
            (None, _) => self.error("expected a value after the tag"),
        }
    }

    fn character(&mut self) -> Result<Datum<'a>, HistoryFileError> {
        self.pos += 1;
        let start = self.pos;
        let Some(first) = self.next_char() else {
            return self.error("expected a character after `\\`");
        };
        let rest = self.word();

        let c = match &self.text[start..self.pos] {
            _ if rest.is_empty() => Some(first),
            "newline" => Some('\n'),
            "return" => Some('\r'),
            "space" => Some(' '),
            "tab" => Some('\t'),
            "backspace" => Some('\x08'),
            "formfeed" => Some('\x0c'),
            _ if first == 'u' => u32::from_str_radix(rest, 16).ok().and_then(char::from_u32),
            _ => None,
        };
        Ok(c.map_or(Datum::Incomparable(self.text[start - 1..self.pos].into()), Datum::Char))
    }

    /// Consumes a string literal, and returns its source text including the quotes.
    fn string_source(&mut self) -> Result<&'a str, HistoryFileError> {
        let start = self.pos;
        let start_line = self.line;
        self.pos += 1;
        loop {
            match self.next_char() {
                Some('"') => return Ok(&self.text[start..self.pos]),
                Some('\\') => drop(self.next_char()),
                Some(_) => {}
                None => {
                    return self
                        .error(format!("unterminated string starting on line {start_line}"));
                }
            }
        }
    }

    fn string(&mut self) -> Result<Cow<'a, str>, HistoryFileError> {
        let source = self.string_source()?;
        if !source.contains('\\') {
            return Ok(source[1..source.len() - 1].into());
        }

        // EDN has the escape sequences of JSON, but also allows raw control characters.
        let mut json = String::with_capacity(source.len());
        for c in source.chars() {
            match c {
                ..' ' => json += &format!("\\u{:04x}", u32::from(c)),
                _ => json.push(c),
            }
        }

        match serde_json::from_str::<String>(&json) {
            Ok(text) => Ok(text.into()),
            Err(_) => self.error(format!("invalid escape sequence in {}", truncate(&json))),
        }
    }
}

/// Interprets a token that is a number, a symbol, a boolean or `nil`.
fn atom(word: &str) -> Datum<'_> {
    let unsigned = word.strip_prefix(['-', '+']).unwrap_or(word);
    if !unsigned.as_bytes().first().is_some_and(u8::is_ascii_digit) {
        return match word {
            "nil" => Datum::Nil,
            "true" | "false" => Datum::Bool(word == "true"),
            _ => Datum::Symbol(word),
        };
    }

    if let Some(digits) = integer(word.strip_suffix('N').unwrap_or(word)) {
        return Datum::Integer(digits.into());
    }
    fraction(word).map_or(Datum::Incomparable(word.into()), Datum::Number)
}

/// Returns the canonical form of a decimal integer, or `None` if `word` is not one. Leading zeros
/// are not accepted, because Clojure reads such numbers as octal.
fn integer(word: &str) -> Option<&str> {
    match word.as_bytes() {
        [b'0'] | [b'+' | b'-', b'0'] => Some("0"),
        [b'1'..=b'9', rest @ ..] | [b'-', b'1'..=b'9', rest @ ..] => {
            rest.iter().all(u8::is_ascii_digit).then_some(word)
        }
        [b'+', b'1'..=b'9', ..] => integer(&word[1..]),
        _ => None,
    }
}

/// Returns the canonical form of a floating-point number, an exact decimal or a ratio in lowest
/// terms, or `None` for any other token.
fn fraction(word: &str) -> Option<String> {
    if let Some((numerator, denominator)) = word.split_once('/') {
        return ratio(numerator, denominator);
    }
    if let Some(decimal) = word.strip_suffix('M') {
        return exact_decimal(decimal);
    }
    if !word.contains(['.', 'e', 'E']) {
        return None;
    }

    let float: f64 = word.parse().ok()?;
    if !float.is_finite() {
        return None;
    }

    // Negative zero equals zero, but would be printed differently.
    Some(format!("{:?}", if float == 0.0 { 0.0 } else { float }))
}

/// Returns the canonical form of a ratio, or `None` if it is reducible or an integer.
fn ratio(numerator: &str, denominator: &str) -> Option<String> {
    let numerator: i128 = integer(numerator)?.parse().ok()?;
    let denominator: u128 = integer(denominator)?.parse().ok()?;

    // Find the greatest common divisor with Euclid's algorithm.
    let mut divisor = denominator;
    let mut rest = numerator.unsigned_abs();
    while rest != 0 {
        (divisor, rest) = (rest, divisor % rest);
    }

    (divisor == 1 && denominator > 1).then(|| format!("{numerator}/{denominator}"))
}

/// Returns the canonical form of an exact decimal, which is given without its `M` suffix.
fn exact_decimal(decimal: &str) -> Option<String> {
    let (whole, decimals) = decimal.split_once('.').unwrap_or((decimal, ""));
    let normal = integer(whole)?;
    if !decimals.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }

    Some(match decimals.trim_end_matches('0') {
        "" => format!("{normal}M"),
        // `normal` would lose the sign of `-0.5M`.
        decimals => format!("{}.{decimals}M", whole.trim_start_matches('+')),
    })
}
