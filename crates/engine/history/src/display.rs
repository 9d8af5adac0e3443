//! Formats keys and values for messages.

use std::borrow::Cow;

use crate::line::parse_canonical_number;

/// The length in bytes up to which [`display_bytes`] prints a value in full.
const MAX_SHOWN: usize = 64;

/// Formats a key or value for a message, escaping non-printable bytes.
///
/// Values longer than 64 bytes are shortened to their first and last 16 bytes, since similar keys
/// can differ at either end.
#[must_use]
pub fn display_bytes(bytes: &[u8]) -> String {
    let bytes = &*strip_padding(bytes);
    if bytes.len() <= MAX_SHOWN {
        return bytes.escape_ascii().to_string();
    }

    let first = &bytes[..MAX_SHOWN / 4];
    let last = &bytes[bytes.len() - MAX_SHOWN / 4..];
    format!("{}..{}", first.escape_ascii(), last.escape_ascii())
}

/// Removes the padding from a key or value of the simulated workload, for display.
///
/// The workload pads an operation's ID to a fixed size, so `4.1___` becomes `4.1`. Appended values
/// are separated by a plus sign: `4.1___2.7___` becomes `4.1+2.7`. The key `k___7` becomes `k7`.
/// Anything else is left unchanged.
#[must_use]
pub fn strip_padding(value: &[u8]) -> Cow<'_, [u8]> {
    let Ok(text) = std::str::from_utf8(value) else { return value.into() };
    let is_number = |digits| parse_canonical_number(digits).is_some();

    if let Some(number) = text.strip_prefix("k__").map(|rest| rest.trim_start_matches('_'))
        && is_number(number)
    {
        return format!("k{number}").into_bytes().into();
    }

    let ids = || text.split('_').filter(|id| !id.is_empty());
    let is_pair = |id| str::split_once(id, '.').is_some_and(|(a, b)| is_number(a) && is_number(b));
    // A value that ends with a semicolon is not padded.
    let is_id = |ids| str::split_terminator(ids, ';').all(is_pair);
    if text.starts_with('_') || !text.contains('_') || !ids().all(is_id) {
        return value.into();
    }
    ids().collect::<Vec<_>>().join("+").into_bytes().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_workload_padding_is_stripped() {
        assert_eq!(display_bytes(b"4.1___"), "4.1");
        assert_eq!(display_bytes(b"4.1___2.7___"), "4.1+2.7");
        assert_eq!(display_bytes(b"4.1___2.7;3.1;"), "4.1+2.7;3.1;");
        assert_eq!(display_bytes(b"k______12"), "k12");
        for other in ["", "k_1", "k__x", "___", "key_", "_4.1_", "4.1_x"] {
            assert_eq!(display_bytes(other.as_bytes()), other);
        }
    }
}
