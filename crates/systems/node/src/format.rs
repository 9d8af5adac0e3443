//! The two forms of what a node writes: commands in messages and in the log, states in snapshots.
//!
//! | format | a command or a state |
//! |---|---|
//! | 1 | a mark, a checksum, and then as in format 2 |
//! | 2 | as `kit` encodes it: frames and snapshot files have checksums |
//!
//! A node writes the format of its options and reads both. So a cluster can be upgraded node by node, go
//! back, or stay mixed.

use bytes::Bytes;
use squall_kit::command::Command;

/// What begins with this is of format 1: no integer of format 2 has ten such bytes.
const MARK: [u8; 10] = [0xff; 10];

/// A command or a state in this format, given in format 2.
pub(crate) fn write(format: u64, data: Vec<u8>) -> Vec<u8> {
    assert!(of(&data) == 2, "data of format 2 begins with the mark of format 1");
    match format {
        1 => [&MARK[..], &crc32fast::hash(&data).to_le_bytes(), &data].concat(),
        _ => data,
    }
}

/// Which format something has.
pub(crate) fn of(data: &[u8]) -> u64 {
    if data.starts_with(&MARK) { 1 } else { 2 }
}

/// What [`write`] was given; `None` if a checksum is wrong.
pub(crate) fn read(data: &Bytes) -> Option<Bytes> {
    let Some(rest) = data.strip_prefix(&MARK) else { return Some(data.clone()) };
    let (sum, rest) = rest.split_first_chunk()?;
    (crc32fast::hash(rest) == u32::from_le_bytes(*sum)).then(|| data.slice_ref(rest))
}

/// The command in an entry.
pub(crate) fn command(data: &Bytes) -> Option<Command> {
    Command::decode(&read(data)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_formats_are_read_and_differ() {
        let data = b"\xff\xff\x01state".to_vec();
        let [old, new] = [1, 2].map(|format| Bytes::from(write(format, data.clone())));
        assert_eq!((of(&old), of(&new)), (1, 2));
        assert_eq!((read(&old), read(&new)), (Some(new.clone()), Some(new.clone())));
        assert!(old != new && new == data);
        for end in MARK.len()..old.len() {
            assert_eq!(read(&old.slice(..end)), None, "{end} bytes");
        }
    }
}
