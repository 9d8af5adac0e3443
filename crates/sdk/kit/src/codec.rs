//! Binary encoding for commands and snapshots. Uses the `postcard` format, and decodes byte strings
//! without copying them.

use bytes::{Buf, Bytes};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Appends the encoding of `value` to `out`.
///
/// # Panics
///
/// Panics if `value` contains a sequence of unknown length.
#[inline]
pub fn encode_into(out: &mut Vec<u8>, value: &impl Serialize) {
    postcard::to_extend(value, out).expect("sequences have a known length");
}

/// Appends an integer as a LEB128 varint.
#[inline]
pub fn put_varint(out: &mut Vec<u8>, value: u64) {
    match value {
        ..0x80 => out.push(value as u8),
        _ => encode_into(out, &value),
    }
}

/// Appends a length-prefixed byte string.
pub fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_varint(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

/// Decodes the varint at the start of `bytes`. Returns its value and its length in bytes, or `None`
/// if it is truncated or invalid.
#[must_use]
pub fn read_u64(bytes: &[u8]) -> Option<(u64, usize)> {
    let (value, rest) = postcard::take_from_bytes(bytes).ok()?;
    Some((value, bytes.len() - rest.len()))
}

/// A cursor that decodes values from a buffer. Each method returns `None` if the input is truncated
/// or invalid.
pub struct Reader(Bytes);

impl Reader {
    /// Creates a reader positioned at the start of `bytes`.
    #[must_use]
    pub fn new(bytes: Bytes) -> Self {
        Reader(bytes)
    }

    /// Reads a value written by [`encode_into`].
    #[inline]
    pub fn read<T: DeserializeOwned>(&mut self) -> Option<T> {
        let (value, rest) = postcard::take_from_bytes(&self.0).ok()?;
        let read = self.0.len() - rest.len();
        self.0.advance(read);
        Some(value)
    }

    /// Reads one byte.
    pub fn read_u8(&mut self) -> Option<u8> {
        self.read()
    }

    /// Reads a varint written by [`put_varint`].
    pub fn read_u64(&mut self) -> Option<u64> {
        self.read()
    }

    /// Reads a byte string written by [`put_bytes`], without copying it.
    pub fn read_bytes(&mut self) -> Option<Bytes> {
        let len = usize::try_from(self.read_u64()?).ok()?;
        (len <= self.0.len()).then(|| self.0.split_to(len))
    }

    /// Returns whether all input has been consumed.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integers_and_bytes_round_trip() {
        let numbers = [0, 1, 127, 128, 300, u64::from(u32::MAX), u64::MAX];
        let mut out = Vec::new();
        for number in numbers {
            put_varint(&mut out, number);
            put_bytes(&mut out, b"abc");
        }
        let mut reader = Reader::new(out.into());
        for number in numbers {
            assert_eq!(reader.read_u64(), Some(number));
            assert_eq!(reader.read_bytes().unwrap(), &b"abc"[..]);
        }
        assert!(reader.is_empty());
    }

    #[test]
    fn truncated_or_oversized_input_is_rejected() {
        assert_eq!(Reader::new(Bytes::from_static(&[0x80])).read_u64(), None);
        assert_eq!(Reader::new(Bytes::from_static(&[0xff; 10])).read_u64(), None);
        assert_eq!(Reader::new(Bytes::from_static(&[3, b'a'])).read_bytes(), None);
        assert_eq!(Reader::new(Bytes::new()).read_u8(), None);
    }
}
