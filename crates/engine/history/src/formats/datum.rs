//! Structured values, as parsed from EDN or JSON history files.

use std::borrow::Cow;
use std::fmt::{self, Write as _};

use serde_json::Value as Json;

/// The smallest magnitude at which different integers can round to the same `f64`: 2^53.
const INEXACT_FLOATS_START: f64 = 9_007_199_254_740_992.0;

/// A value from an EDN or JSON file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Datum<'a> {
    Nil,
    Bool(bool),
    /// An integer of any size, in decimal without a plus sign or leading zeros.
    Integer(Cow<'a, str>),
    /// Any other number, in a normal form that distinguishes `1.5`, `1.5M` and `3/2`.
    Number(String),
    Text(Cow<'a, str>),
    /// A keyword, without the leading colon.
    Keyword(Cow<'a, str>),
    Symbol(&'a str),
    Char(char),
    /// A vector or list.
    List(Vec<Datum<'a>>),
    /// A set, with its items in source order.
    Set(Vec<Datum<'a>>),
    /// A map, with its entries in source order.
    Map(Vec<(Datum<'a>, Datum<'a>)>),
    Tagged(&'a str, Box<Datum<'a>>),
    /// The source text of a value that can't be compared reliably, such as `##NaN`. Such a value
    /// causes an error only if an operation uses it.
    Incomparable(Cow<'a, str>),
}

impl<'a> Datum<'a> {
    /// Looks up the keyword `key`. Returns `None` if it is missing or `self` isn't a map.
    pub(super) fn get(&self, key: &str) -> Option<&Datum<'a>> {
        let Datum::Map(pairs) = self else { return None };
        pairs.iter().find(|(name, _)| name.keyword() == Some(key)).map(|(_, value)| value)
    }

    /// Returns the name of a keyword, or `None` for any other value.
    pub(super) fn keyword(&self) -> Option<&str> {
        if let Datum::Keyword(name) = self { Some(name) } else { None }
    }

    /// Returns the items of a vector or list, or `None` for any other value.
    pub(super) fn list(&self) -> Option<&[Datum<'a>]> {
        if let Datum::List(items) = self { Some(items) } else { None }
    }

    /// Formats the value for an error message, truncated to 60 characters.
    pub(super) fn to_short_string(&self) -> String {
        truncate(&self.to_string())
    }

    /// Returns the value as EDN in a normal form, with `separator` between the items of a
    /// collection. EDN treats commas as whitespace, so with `','` the result contains no spaces.
    ///
    /// # Errors
    ///
    /// Returns a message if the value contains something that can't be compared.
    pub(super) fn canonical(&self, separator: char) -> Result<String, String> {
        let mut text = String::new();
        self.write_canonical(&mut text, separator)?;
        Ok(text)
    }

    /// Appends the result of [`Datum::canonical`] to `out`.
    pub(super) fn write_canonical(&self, out: &mut String, separator: char) -> Result<(), String> {
        let join = |items: Vec<String>| items.join(separator.encode_utf8(&mut [0; 4]));
        let all = |items: &[Datum<'_>]| -> Result<Vec<String>, String> {
            items.iter().map(|item| item.canonical(separator)).collect()
        };
        let duplicate = |item: &str| format!("`{item}` occurs twice in {}", self.to_short_string());

        match self {
            Datum::Integer(digits) => out.push_str(digits),
            Datum::Text(_) if separator != ' ' => *out += &self.to_string().replace(' ', "\\u0020"),
            Datum::List(items) => *out += &format!("[{}]", join(all(items)?)),
            Datum::Set(items) => {
                let mut items = all(items)?;
                items.sort_unstable();
                if let Some(pair) = items.windows(2).find(|pair| pair[0] == pair[1]) {
                    return Err(duplicate(&pair[0]));
                }
                *out += &format!("#{{{}}}", join(items));
            }
            Datum::Map(pairs) => {
                let mut entries = Vec::with_capacity(pairs.len());
                for (key, value) in pairs {
                    entries.push([key.canonical(separator)?, value.canonical(separator)?]);
                }
                entries.sort_unstable();
                if let Some(pair) = entries.windows(2).find(|pair| pair[0][0] == pair[1][0]) {
                    return Err(duplicate(&pair[0][0]));
                }
                *out += &format!("{{{}}}", join(entries.into_iter().flatten().collect()));
            }
            Datum::Tagged(tag, value) => {
                *out += &format!("#{tag}{separator}{}", value.canonical(separator)?);
            }
            Datum::Incomparable(text) => {
                return Err(format!(
                    "the value `{}` cannot be compared with other values",
                    truncate(text)
                ));
            }
            _ => write!(out, "{self}").expect("writing to a String cannot fail"),
        }
        Ok(())
    }

    /// Converts a JSON value. JSON has a single number type, so `1.0` equals `1`.
    pub(super) fn from_json(json: &'a Json) -> Datum<'a> {
        match json {
            Json::Null => Datum::Nil,
            Json::Bool(value) => Datum::Bool(*value),
            Json::Number(number) if !number.is_f64() => Datum::Integer(number.to_string().into()),
            Json::Number(number) => match number.as_f64() {
                // From this magnitude on, the parser may have rounded distinct integers to the same
                // float, so such numbers can't be compared.
                Some(float) if float.abs() < INEXACT_FLOATS_START => {
                    if float.fract() == 0.0 {
                        Datum::Integer((float as i64).to_string().into())
                    } else {
                        Datum::Number(format!("{float:?}"))
                    }
                }
                _ => Datum::Incomparable(number.to_string().into()),
            },
            Json::String(text) => Datum::Text(text.into()),
            Json::Array(items) => Datum::List(items.iter().map(Datum::from_json).collect()),
            Json::Object(fields) => Datum::Map(
                fields
                    .iter()
                    .map(|(name, value)| (Datum::Text(name.into()), Datum::from_json(value)))
                    .collect(),
            ),
        }
    }
}

/// Returns the field `name` of an event if it is a keyword.
pub(super) fn keyword<'a>(form: &'a Datum<'_>, name: &str) -> Option<&'a str> {
    form.get(name)?.keyword()
}

/// Returns the `:value` of an event, which defaults to `nil`.
pub(super) fn value_of<'a>(form: &'a Datum<'a>) -> &'a Datum<'a> {
    form.get("value").unwrap_or(&Datum::Nil)
}

/// Truncates `text` to 60 characters for an error message.
pub(super) fn truncate(text: &str) -> String {
    match text.char_indices().nth(60) {
        Some((cut, _)) => format!("{}...", &text[..cut]),
        None => text.to_owned(),
    }
}

impl fmt::Display for Datum<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let join =
            |items: &[Datum<'_>]| items.iter().map(Datum::to_string).collect::<Vec<_>>().join(" ");
        match self {
            Datum::Nil => f.write_str("nil"),
            Datum::Bool(value) => write!(f, "{value}"),
            Datum::Integer(text) | Datum::Incomparable(text) => f.write_str(text),
            Datum::Number(text) => f.write_str(text),
            Datum::Text(text) => write!(f, "{}", Json::from(&**text)),
            Datum::Keyword(name) => write!(f, ":{name}"),
            Datum::Symbol(name) => f.write_str(name),
            Datum::Char(c) if c.is_ascii_alphanumeric() || c.len_utf16() > 1 => write!(f, "\\{c}"),
            Datum::Char(c) => write!(f, "\\u{:04x}", u32::from(*c)),
            Datum::List(items) => write!(f, "[{}]", join(items)),
            Datum::Set(items) => write!(f, "#{{{}}}", join(items)),
            Datum::Map(pairs) => {
                let pairs: Vec<_> = pairs.iter().map(|(k, value)| format!("{k} {value}")).collect();
                write!(f, "{{{}}}", pairs.join(", "))
            }
            Datum::Tagged(tag, value) => write!(f, "#{tag} {value}"),
        }
    }
}
