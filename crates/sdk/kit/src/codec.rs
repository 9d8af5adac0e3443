//! Commands and snapshots as bytes: the wire format of `postcard`, read without copying keys and values.

use bytes::{Buf, Bytes};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Appends a value.
///
/// # Panics
///
/// If it is or holds a sequence of unknown length.
#[inline]
pub fn put(out: &mut Vec<u8>, value: &impl Serialize) {
    postcard::serialize_with_flavor(value, Appender(out)).expect("the value has a known length");
}

/// Lets `postcard` write at the end of a buffer that it does not own.
struct Appender<'a>(&'a mut Vec<u8>);

impl postcard::ser_flavors::Flavor for Appender<'_> {
    type Output = ();

    #[inline]
    fn try_push(&mut self, byte: u8) -> postcard::Result<()> {
        self.0.push(byte);
        Ok(())
    }

    fn finalize(self) -> postcard::Result<()> {
        Ok(())
    }
}

/// Writes an integer in groups of seven bits, the lowest first.
pub fn put_u64(out: &mut Vec<u8>, value: u64) {
    put(out, &value);
}

/// Writes the number of bytes, then the bytes.
pub fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_u64(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

/// The integer at the beginning of `bytes`, as [`put_u64`] wrote it, and how many bytes it has.
#[must_use]
pub fn read_u64(bytes: &[u8]) -> Option<(u64, usize)> {
    let (value, rest) = postcard::take_from_bytes(bytes).ok()?;
    Some((value, bytes.len() - rest.len()))
}

/// Reads what [`put_u64`] and [`put_bytes`] wrote. `None` means that the bytes are not of this form.
pub struct Reader(Bytes);

impl Reader {
    /// A reader at the first byte.
    #[must_use]
    pub fn new(bytes: Bytes) -> Self {
        Reader(bytes)
    }

    /// What [`put`] wrote.
    #[inline]
    pub fn take<T: DeserializeOwned>(&mut self) -> Option<T> {
        let (value, rest) = postcard::take_from_bytes(&self.0).ok()?;
        let read = self.0.len() - rest.len();
        self.0.advance(read);
        Some(value)
    }

    /// One byte.
    pub fn u8(&mut self) -> Option<u8> {
        self.take()
    }

    /// What [`put_u64`] wrote.
    pub fn u64(&mut self) -> Option<u64> {
        self.take()
    }

    /// What [`put_bytes`] wrote, sharing its memory.
    pub fn bytes(&mut self) -> Option<Bytes> {
        let len = usize::try_from(self.u64()?).ok()?;
        (len <= self.0.len()).then(|| self.0.split_to(len))
    }

    /// Whether all has been read.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integers_and_bytes_come_back() {
        let numbers = [0, 1, 127, 128, 300, u64::from(u32::MAX), u64::MAX];
        let mut out = Vec::new();
        for number in numbers {
            put_u64(&mut out, number);
            put_bytes(&mut out, b"abc");
        }
        let mut reader = Reader::new(out.into());
        for number in numbers {
            assert_eq!(reader.u64(), Some(number));
            assert_eq!(reader.bytes().unwrap(), &b"abc"[..]);
        }
        assert!(reader.is_empty());
    }

    #[test]
    fn what_is_cut_short_or_too_large_is_refused() {
        assert_eq!(Reader::new(Bytes::from_static(&[0x80])).u64(), None);
        assert_eq!(Reader::new(Bytes::from_static(&[0xff; 10])).u64(), None);
        assert_eq!(Reader::new(Bytes::from_static(&[3, b'a'])).bytes(), None);
        assert_eq!(Reader::new(Bytes::new()).u8(), None);
    }
}
