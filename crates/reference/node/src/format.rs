//! The two serialization formats for commands and snapshots, used to test rolling upgrades.
//!
//! | Format | Layout |
//! |---|---|
//! | 1 | a marker, a CRC-32, then the format 2 bytes |
//! | 2 | the `squall-kit` encoding, which relies on the checksums of WAL frames and snapshot files |
//!
//! A node writes the format that it is configured with and reads both, so a cluster can be upgraded
//! or downgraded one node at a time.

use bytes::Bytes;
use squall_kit::command::Command;

/// The prefix of format 1. Format 2 data never starts with it, because it is not a valid varint.
const FORMAT_1_PREFIX: [u8; 10] = [0xff; 10];

/// Converts `data` from format 2 to `format`.
pub(crate) fn convert_to_format(format: u64, data: Vec<u8>) -> Vec<u8> {
    assert!(detect_format(&data) == 2, "format 2 data starts with the format 1 marker");
    match format {
        1 => [&FORMAT_1_PREFIX[..], &crc32fast::hash(&data).to_le_bytes(), &data].concat(),
        _ => data,
    }
}

/// Returns the format of `data`.
pub(crate) fn detect_format(data: &[u8]) -> u64 {
    if data.starts_with(&FORMAT_1_PREFIX) { 1 } else { 2 }
}

/// Converts `data` from either format to format 2. Returns `None` if the checksum is wrong.
pub(crate) fn convert_to_current(data: &Bytes) -> Option<Bytes> {
    let Some(rest) = data.strip_prefix(&FORMAT_1_PREFIX) else { return Some(data.clone()) };

    let (sum, rest) = rest.split_first_chunk()?;
    if crc32fast::hash(rest) != u32::from_le_bytes(*sum) {
        return None;
    }
    Some(data.slice_ref(rest))
}

/// Decodes an entry's payload in either format.
pub(crate) fn decode_command(data: &Bytes) -> Option<Command> {
    Command::decode(&convert_to_current(data)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_formats_round_trip() {
        let data = b"\xff\xff\x01state".to_vec();
        let [old, new] = [1, 2].map(|format| Bytes::from(convert_to_format(format, data.clone())));
        assert_eq!((detect_format(&old), detect_format(&new)), (1, 2));
        assert_eq!(
            (convert_to_current(&old), convert_to_current(&new)),
            (Some(new.clone()), Some(new.clone()))
        );
        assert!(old != new && new == data);
        for end in FORMAT_1_PREFIX.len()..old.len() {
            assert_eq!(convert_to_current(&old.slice(..end)), None, "{end} bytes");
        }
    }
}
