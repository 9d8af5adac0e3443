//! Incremental serialization of the replicated state, so that neither the sender nor the recipient
//! of a snapshot has to buffer all of it.
//!
//! ```text
//! configuration index | record count | records (length-prefixed name and contents) | sessions
//! ```

use std::collections::VecDeque;
use std::ops::Range;

use bytes::{Buf, Bytes, BytesMut};

use crate::codec::{Reader, put_bytes, put_u64, read_u64};
use crate::machine::Machine;
use crate::session::Sessions;
use crate::state::State;
use crate::state_machine::Records;

/// Serializes a point-in-time copy of the replicated state in chunks.
#[derive(Clone)]
pub struct StateWriter {
    pairs: Records,
    /// Bytes to emit before the next record.
    open: VecDeque<Bytes>,
    /// The encoded session table, which follows the last record.
    sessions: Option<Bytes>,
}

impl StateWriter {
    pub(crate) fn new(conf_index: u64, state: &State, sessions: &Sessions) -> Self {
        let pairs = state.write_snapshot();
        let (mut head, mut tail) = (Vec::new(), Vec::new());
        put_u64(&mut head, conf_index);
        put_u64(&mut head, pairs.left());
        sessions.encode(&mut tail);
        let (open, sessions) = (VecDeque::from([head.into()]), Some(tail.into()));
        StateWriter { pairs, open, sessions }
    }

    /// Returns the next `bytes` bytes of the snapshot. Only the last chunk can be shorter.
    pub fn next(&mut self, bytes: usize) -> Vec<u8> {
        // Start small: the snapshot retains this buffer, and most states are small.
        let mut out = Vec::with_capacity(bytes.min(4096));
        while out.len() < bytes {
            if let Some(part) = self.open.front_mut() {
                out.extend_from_slice(&part.split_to(part.len().min(bytes - out.len())));
                if part.is_empty() {
                    self.open.pop_front();
                }
            } else if let Some((key, value)) = self.pairs.next() {
                put_bytes(&mut out, &key);
                put_u64(&mut out, value.len() as u64);
                if out.len() > bytes {
                    self.open.push_back(out.split_off(bytes).into());
                }
                self.open.push_back(value);
            } else if let Some(sessions) = self.sessions.take() {
                self.open.push_back(sessions);
            } else {
                break;
            }
        }
        out
    }

    /// Returns whether the whole snapshot has been produced.
    #[must_use]
    pub fn has_ended(&self) -> bool {
        self.sessions.is_none() && self.open.is_empty()
    }
}

/// Rebuilds the replicated state from the chunks produced by a [`StateWriter`].
pub struct StateReader {
    sessions_max: u64,
    /// The configuration index and the number of remaining records, once the header has been read.
    head: Option<(u64, u64)>,
    state: State,
    /// False if the state machine has rejected a record.
    is_valid: bool,
    /// Bytes received but not yet parsed.
    rest: BytesMut,
    /// A lower bound on the buffer length needed to parse the next record.
    needed: usize,
}

impl StateReader {
    /// Creates a reader that restores records into the empty `state`.
    pub(crate) fn new(state: State, sessions_max: u64) -> Self {
        let rest = BytesMut::new();
        StateReader { sessions_max, head: None, state, is_valid: true, rest, needed: 0 }
    }

    /// Consumes the next chunk. Chunks may have any size.
    pub fn push(&mut self, bytes: &[u8]) {
        self.rest.extend_from_slice(bytes);
        if self.head.is_none() {
            let Some((conf_index, first)) = read_u64(&self.rest) else { return };
            let Some((pairs, second)) = read_u64(&self.rest[first..]) else { return };
            self.head = Some((conf_index, pairs));
            self.rest.advance(first + second);
        }
        while let Some((_, pairs @ 1..)) = &mut self.head
            && self.rest.len() >= self.needed
        {
            match pair(&self.rest) {
                Ok([key, value]) => {
                    let end = value.end;
                    self.is_valid &= self.state.read_record(&self.rest[key], &self.rest[value]);
                    self.rest.advance(end);
                    self.needed = 0;
                    *pairs -= 1;
                }
                Err(needed) => self.needed = needed,
            }
        }
    }

    /// Returns the configuration index and the restored state, or `None` if the snapshot was
    /// incomplete or invalid.
    #[must_use]
    pub fn finish(self) -> Option<(u64, Machine)> {
        let (conf_index, 0) = self.head? else { return None };
        let mut reader = Reader::new(self.rest.freeze());
        let sessions = Sessions::decode(self.sessions_max, &mut reader)?;
        let machine = Machine::of(self.state, sessions, self.sessions_max);
        (self.is_valid && reader.is_empty()).then_some((conf_index, machine))
    }
}

/// Returns the byte ranges of the first record's key and value. If the record is incomplete,
/// returns a lower bound on the number of bytes needed.
fn pair(bytes: &[u8]) -> Result<[Range<usize>; 2], usize> {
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
    use super::*;
    use crate::command::{Action, Command, ProposalId};
    use squall_system::Op;

    fn machine() -> Machine {
        let mut machine = Machine::new(4);
        for index in 1..300u64 {
            let value = vec![index as u8; (index * index % 977) as usize].into();
            let op = Op::Put { key: (index % 290).to_string().into(), value };
            let action = if index == 7 { Action::OpenSession } else { Action::Op(op) };
            let id = ProposalId { origin: 1, nonce: 0, counter: index };
            machine.apply(index, &Command { id, session: None, action });
        }
        machine
    }

    #[test]
    fn pieces_of_any_size_give_the_state_again() {
        let machine = machine();
        let whole = machine.encode(3);
        for size in [1, 7, 100, 4_096, whole.len(), whole.len() + 1] {
            let mut writer = machine.writer(3);
            let mut reader = machine.reader();
            let mut all = Vec::new();
            while !writer.has_ended() {
                let piece = writer.next(size);
                assert!(
                    piece.len() == size || writer.has_ended(),
                    "got {} bytes, expected {size}",
                    piece.len()
                );
                reader.push(&piece);
                all.extend(piece);
            }
            assert!(all == whole, "output differs with chunks of {size} bytes");
            let (conf_index, read) = reader.finish().unwrap();
            assert_eq!((conf_index, read.digest()), (3, machine.digest()));
        }
    }

    #[test]
    fn what_is_cut_short_or_goes_on_is_refused() {
        let mut bytes = machine().encode(3);
        bytes.push(0);
        for end in (0..bytes.len() - 1).step_by(31).chain([bytes.len()]) {
            let mut reader = Machine::new(4).reader();
            reader.push(&bytes[..end]);
            assert!(reader.finish().is_none(), "{end} of {} bytes", bytes.len() - 1);
        }
    }

    #[test]
    fn a_writer_keeps_the_state_as_it_was() {
        let mut machine = machine();
        let (mut writer, before) = (machine.writer(3), machine.encode(3));
        let op = Op::Delete { key: "1".into() };
        let id = ProposalId { origin: 1, nonce: 0, counter: 300 };
        machine.apply(300, &Command { id, session: None, action: Action::Op(op) });
        assert_ne!(machine.encode(3), before);
        assert!(writer.next(usize::MAX) == before);
    }
}
