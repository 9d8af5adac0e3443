//! The reader for text files that people write or edit, such as scenarios and descriptions.
//!
//! A file must be UTF-8. Editors on Windows add a byte order mark and end lines with CRLF, and
//! neither changes the text that is read.

use std::borrow::Cow;
use std::io::{self, Read};

/// The reason why the contents of a file are not acceptable as text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TextError {
    /// The file has more than this number of bytes.
    #[error("file is too large: the limit is {} MiB", .0 >> 20)]
    TooLarge(usize),
    /// The file has another encoding, or is not text.
    #[error(
        "file is not valid UTF-8: byte {offset} is 0x{byte:02x}; save it with the encoding UTF-8"
    )]
    NotUtf8 {
        /// The position of the first invalid byte.
        offset: usize,
        /// The value of that byte.
        byte: u8,
    },
}

/// Reads `input` as text, and stops reading once it exceeds `max_bytes`.
///
/// # Errors
///
/// Returns an I/O error, which wraps a [`TextError`] if the contents are to blame.
pub fn read(input: impl Read, max_bytes: usize) -> io::Result<String> {
    let mut bytes = Vec::new();
    input.take(max_bytes as u64 + 1).read_to_end(&mut bytes)?;
    decode(&bytes, max_bytes).map(Cow::into_owned).map_err(io::Error::other)
}

/// Returns the text of a file with these `bytes`.
///
/// # Errors
///
/// Returns an error if there are more than `max_bytes`, or if they are not UTF-8.
pub fn decode(bytes: &[u8], max_bytes: usize) -> Result<Cow<'_, str>, TextError> {
    if bytes.len() > max_bytes {
        return Err(TextError::TooLarge(max_bytes));
    }

    let text = std::str::from_utf8(bytes).map_err(|error| {
        let offset = error.valid_up_to();
        TextError::NotUtf8 { offset, byte: bytes[offset] }
    })?;
    Ok(normalize(text))
}

/// Removes a byte order mark, and converts CRLF to LF.
pub(crate) fn normalize(text: &str) -> Cow<'_, str> {
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    if text.contains("\r\n") { text.replace("\r\n", "\n").into() } else { text.into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_from_windows_has_the_same_text() {
        assert_eq!(read("\u{feff}a\r\nb\r\n".as_bytes(), 20).unwrap(), "a\nb\n");
    }

    #[test]
    fn reading_stops_one_byte_beyond_the_limit() {
        assert_eq!(read(&b"abc"[..], 3).unwrap(), "abc");
        assert_eq!(decode(b"abcd", 3), Err(TextError::TooLarge(3)));
        let error = read(io::repeat(b'a'), 1 << 20).unwrap_err();
        assert_eq!(error.to_string(), "file is too large: the limit is 1 MiB");
    }
}
