//! Incremental serialization of the replicated state, so that neither the sender nor the recipient
//! of a snapshot has to buffer all of it.
//!
//! ```text
//! configuration index | record count | records (length-prefixed name and contents) | sessions
//! ```

use std::collections::VecDeque;
use std::ops::Range;

use bytes::{Buf, Bytes, BytesMut};

use crate::codec::{Reader, put_bytes, put_varint, read_u64};
use crate::session::Sessions;
use crate::state::StateRouter;
use crate::state_machine::SnapshotRecords;

/// Serializes a point-in-time copy of the replicated state in chunks.
#[derive(Clone)]
pub struct StateWriter {
    pairs: SnapshotRecords,
    /// Serialized bytes to output before the next record, such as those that didn't fit in the
    /// previous chunk.
    buffered: VecDeque<Bytes>,
    /// The encoded session table, which follows the last record.
    sessions: Option<Bytes>,
}

impl StateWriter {
    pub(crate) fn new(conf_index: u64, state: &StateRouter, sessions: &Sessions) -> Self {
        let pairs = state.write_snapshot();

        let mut head = Vec::new();
        put_varint(&mut head, conf_index);
        put_varint(&mut head, pairs.remaining());

        let mut tail = Vec::new();
        sessions.encode(&mut tail);

        StateWriter { pairs, buffered: VecDeque::from([head.into()]), sessions: Some(tail.into()) }
    }

    /// Returns the next `bytes` bytes of the snapshot. Only the last chunk can be shorter.
    pub fn next_chunk(&mut self, bytes: usize) -> Vec<u8> {
        // Start small: the snapshot retains this buffer, and most states are small.
        let mut out = Vec::with_capacity(bytes.min(4096));
        while out.len() < bytes {
            if let Some(part) = self.buffered.front_mut() {
                out.extend_from_slice(&part.split_to(part.len().min(bytes - out.len())));
                if part.is_empty() {
                    self.buffered.pop_front();
                }
            } else if let Some((key, value)) = self.pairs.next() {
                put_bytes(&mut out, &key);
                put_varint(&mut out, value.len() as u64);
                if out.len() > bytes {
                    self.buffered.push_back(out.split_off(bytes).into());
                }
                self.buffered.push_back(value);
            } else if let Some(sessions) = self.sessions.take() {
                self.buffered.push_back(sessions);
            } else {
                break;
            }
        }
        out
    }

    /// Returns whether the whole snapshot has been produced.
    #[must_use]
    pub fn is_finished(&self) -> bool {
        self.sessions.is_none() && self.buffered.is_empty()
    }
}

/// Rebuilds the replicated state from the chunks produced by a [`StateWriter`].
pub struct StateReader {
    max_sessions: u64,
    /// The snapshot's header, once it has been parsed: the log index of the cluster configuration
    /// and the number of records still to be read.
    header: Option<(u64, u64)>,
    state: StateRouter,
    /// Whether the state machine has accepted every record so far.
    is_valid: bool,
    /// Bytes received but not yet parsed.
    buffer: BytesMut,
    /// A lower bound on the buffer length needed to parse the next record.
    needed: usize,
}

impl StateReader {
    /// Creates a reader that restores records into the empty `state`.
    pub(crate) fn new(state: StateRouter, max_sessions: u64) -> Self {
        let rest = BytesMut::new();
        StateReader { max_sessions, header: None, state, is_valid: true, buffer: rest, needed: 0 }
    }

    /// Consumes the next chunk. Chunks may have any size.
    pub fn push(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);

        if self.header.is_none() {
            let Some((conf_index, first)) = read_u64(&self.buffer) else { return };
            let Some((pairs, second)) = read_u64(&self.buffer[first..]) else { return };
            self.header = Some((conf_index, pairs));
            self.buffer.advance(first + second);
        }

        while let Some((_, pairs @ 1..)) = &mut self.header
            && self.buffer.len() >= self.needed
        {
            match parse_record(&self.buffer) {
                Ok([key, value]) => {
                    let end = value.end;
                    self.is_valid &= self.state.read_record(&self.buffer[key], &self.buffer[value]);
                    self.buffer.advance(end);
                    self.needed = 0;
                    *pairs -= 1;
                }
                Err(needed) => self.needed = needed,
            }
        }
    }

    /// Returns the log index of the snapshot's cluster configuration, the state, its sessions and
    /// their maximum number. Returns `None` if the snapshot was incomplete or invalid.
    pub(crate) fn finish(self) -> Option<(u64, StateRouter, Sessions, u64)> {
        let (conf_index, 0) = self.header? else { return None };
        let mut reader = Reader::new(self.buffer.freeze());
        let sessions = Sessions::decode(self.max_sessions, &mut reader)?;
        if !self.is_valid || !reader.is_empty() {
            return None;
        }

        Some((conf_index, self.state, sessions, self.max_sessions))
    }
}

/// Returns the byte ranges of the first record's key and value. If the record is incomplete,
/// returns a lower bound on the number of bytes needed.
fn parse_record(bytes: &[u8]) -> Result<[Range<usize>; 2], usize> {
    let counted = |start: usize| {
        let (length, digits) = read_u64(&bytes[start..]).ok_or(bytes.len() + 1)?;
        let start = start + digits;
        let end = start.saturating_add(usize::try_from(length).unwrap_or(usize::MAX));
        if end <= bytes.len() { Ok(start..end) } else { Err(end) }
    };

    let key = counted(0)?;
    let value = counted(key.end)?;
    Ok([key, value])
}

#[cfg(test)]
mod tests {
    use crate::command::{Command, CommandAction, ProposalId};
    use crate::replicated_state::ReplicatedState;
    use squall_system::Op;

    fn machine() -> ReplicatedState {
        let mut machine = ReplicatedState::new(4);
        for index in 1..300u64 {
            let value = vec![index as u8; (index * index % 977) as usize].into();
            let op = Op::Put { key: (index % 290).to_string().into(), value };
            let action =
                if index == 7 { CommandAction::OpenSession } else { CommandAction::Op(op) };
            let id = ProposalId { origin: 1, nonce: 0, counter: index };
            machine.apply(index, &Command { id, session: None, action });
        }
        machine
    }

    #[test]
    fn state_round_trips_with_any_chunk_size() {
        let machine = machine();
        let whole = machine.encode(3);
        for size in [1, 7, 100, 4_096, whole.len(), whole.len() + 1] {
            let mut writer = machine.snapshot_writer(3);
            let mut reader = machine.snapshot_reader();
            let mut all = Vec::new();
            while !writer.is_finished() {
                let chunk = writer.next_chunk(size);
                assert!(
                    chunk.len() == size || writer.is_finished(),
                    "got {} bytes, expected {size}",
                    chunk.len()
                );
                reader.push(&chunk);
                all.extend(chunk);
            }
            assert!(all == whole, "output differs with chunks of {size} bytes");
            let (conf_index, read) = ReplicatedState::from_reader(reader).unwrap();
            assert_eq!((conf_index, read.digest()), (3, machine.digest()));
        }
    }

    #[test]
    fn truncated_or_overlong_snapshot_is_rejected() {
        let mut bytes = machine().encode(3);
        bytes.push(0);
        for end in (0..bytes.len() - 1).step_by(31).chain([bytes.len()]) {
            let mut reader = ReplicatedState::new(4).snapshot_reader();
            reader.push(&bytes[..end]);
            assert!(reader.finish().is_none(), "{end} of {} bytes", bytes.len() - 1);
        }
    }

    #[test]
    fn writer_is_unaffected_by_later_operations() {
        let mut machine = machine();
        let mut writer = machine.snapshot_writer(3);
        let before = machine.encode(3);
        let op = Op::Delete { key: "1".into() };
        let id = ProposalId { origin: 1, nonce: 0, counter: 300 };
        machine.apply(300, &Command { id, session: None, action: CommandAction::Op(op) });
        assert_ne!(machine.encode(3), before);
        assert!(writer.next_chunk(usize::MAX) == before);
    }
}
