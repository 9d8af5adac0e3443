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
/// Unusual bytes after the padding are kept, so `4.1___"` becomes `4.1+"`. Anything else is left
/// unchanged.
#[must_use]
pub fn strip_padding(value: &[u8]) -> Cow<'_, [u8]> {
    let parts: Vec<&[u8]> =
        value.split(|byte| *byte == b'_').filter(|part| !part.is_empty()).collect();

    match parts[..] {
        [b"k", number]
            if value.starts_with(b"k__") && value.ends_with(number) && is_number(number) =>
        {
            parts.concat().into()
        }
        [first, ref rest @ ..]
            if value.starts_with(first)
                && are_ids(first)
                && rest.iter().all(|part| are_ids(part) || !part[0].is_ascii_alphanumeric()) =>
        {
            parts.join(&b'+').into()
        }
        _ => value.into(),
    }
}

/// Returns `true` if `bytes` are the IDs of operations, as in `4.1` or `2.7;3.1;`.
fn are_ids(bytes: &[u8]) -> bool {
    let Ok(text) = str::from_utf8(bytes) else { return false };
    text.split_terminator(';').all(|id| match id.split_once('.') {
        Some((client, number)) => is_number(client.as_bytes()) && is_number(number.as_bytes()),
        None => false,
    })
}

fn is_number(digits: &[u8]) -> bool {
    str::from_utf8(digits).ok().and_then(parse_canonical_number).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_workload_padding_is_stripped() {
        assert_eq!(display_bytes(b"4.1___"), "4.1");
        assert_eq!(display_bytes(b"4.1___2.7___"), "4.1+2.7");
        assert_eq!(display_bytes(b"4.1___2.7;3.1;"), "4.1+2.7;3.1;");
        assert_eq!(display_bytes(b"4.1___\xff\n2.7;"), r"4.1+\xff\n2.7;");
        assert_eq!(display_bytes(b"k______12"), "k12");
        for other in ["", "k_1", "k__x", "___", "key_", "_4.1_", "4.1_x"] {
            assert_eq!(display_bytes(other.as_bytes()), other);
        }
    }
}
