//! The replicated state machine: the store and the sessions, and the snapshot of both.

use squall_system::{Digest, Key, ReadPath, Refusal, Reply, Response, Value};

use crate::command::{Action, Command};
use crate::session::{Admission, Sessions};
use crate::state::State;
use crate::state_machine::Factory;
use crate::stream::{StateReader, StateWriter};

/// The whole replicated state.
pub struct Machine {
    state: State,
    sessions: Sessions,
    sessions_max: u64,
}

impl Machine {
    /// The state before the first entry.
    pub fn new(sessions_max: u64) -> Self {
        Machine::with(None, sessions_max)
    }

    /// The same with a custom state machine, if there is a factory.
    pub fn with(custom: Option<Factory>, sessions_max: u64) -> Self {
        Machine::of(State::new(custom), Sessions::new(sessions_max), sessions_max)
    }

    /// Applies the command in the entry at `index`, and returns the reply to its client.
    pub fn apply(&mut self, index: u64, command: &Command) -> Reply {
        let op = match &command.action {
            Action::OpenSession => {
                self.sessions.open(index);
                let response = Response::Session(index);
                return Reply::Ok { response, index, path: ReadPath::Log };
            }
            Action::Op(op) => op,
        };
        let Some(request) = command.session else {
            let response = Response::Output(self.state.apply(op));
            return Reply::Ok { response, index, path: ReadPath::Log };
        };
        match self.sessions.admit(index, request) {
            Admission::Fresh => {
                let output = self.state.apply(op);
                self.sessions.remember(index, request, output.clone());
                Reply::Ok { response: Response::Output(output), index, path: ReadPath::Log }
            }
            Admission::Remembered { index: first, answer } => {
                assert!(first <= index, "{request:?} took effect at {first}, and comes at {index}");
                let index = first;
                Reply::Ok { response: Response::Output(answer), index, path: ReadPath::Session }
            }
            Admission::Refused(refusal) => Reply::Failed(refusal),
        }
    }

    /// What a key holds.
    pub fn get(&self, key: &Key) -> Option<Value> {
        self.state.get(key)
    }

    /// All pairs from a key on, as they are now.
    pub fn pairs(&self, from: &[u8]) -> impl Iterator<Item = (Key, Value)> + Send + Sync + use<> {
        self.state.store.pairs(from)
    }

    /// Bytes of all keys and values.
    #[inline]
    pub fn bytes(&self) -> u64 {
        self.state.bytes()
    }

    /// A hash of the whole state.
    #[inline]
    pub fn digest(&self) -> u64 {
        Digest::new().u64(self.state.digest()).u64(self.sessions.digest()).finish()
    }

    /// The state as a snapshot's data. `conf_index` is the entry that made the configuration in
    /// force, which the library's own metadata do not name.
    pub fn encode(&self, conf_index: u64) -> Vec<u8> {
        let out = self.writer(conf_index).next(usize::MAX);
        if cfg!(debug_assertions) {
            self.assert_readable(&out, conf_index);
        }
        out
    }

    /// The same piece by piece, as the state is now.
    pub fn writer(&self, conf_index: u64) -> StateWriter {
        StateWriter::new(conf_index, &self.state, &self.sessions)
    }

    /// A reader of what a state of this kind has written.
    pub fn reader(&self) -> StateReader {
        StateReader::new(self.state.empty(), self.sessions_max)
    }

    /// A snapshot's data gives the same state again.
    fn assert_readable(&self, data: &[u8], conf_index: u64) {
        let mut copy = Machine::of(self.state.empty(), Sessions::new(0), self.sessions_max);
        let read = copy.restore(data);
        assert_eq!(read, Some(conf_index), "the data of a snapshot cannot be read");
        assert_eq!(copy.digest(), self.digest(), "the data of a snapshot is another state");
    }

    /// Takes the state of a snapshot's data, and returns its `conf_index`.
    pub fn restore(&mut self, data: &[u8]) -> Option<u64> {
        self.restore_parts([data])
    }

    /// The same, but the data is freed part by part while the state grows: a large state is not in memory twice.
    pub fn restore_owned(&mut self, mut data: Vec<u8>) -> Option<u64> {
        // Allocators return blocks of this size to the system. A block can shrink only at its end.
        const PART_BYTES: usize = if cfg!(test) { 3 } else { 64 << 20 };
        let mut later = Vec::new();
        while data.len() > PART_BYTES {
            later.push(data.split_off(data.len() - PART_BYTES));
            data.shrink_to_fit();
        }
        self.restore_parts([data].into_iter().chain(later.into_iter().rev()))
    }

    fn restore_parts(&mut self, parts: impl IntoIterator<Item: AsRef<[u8]>>) -> Option<u64> {
        let mut reader = self.reader();
        for part in parts {
            part.as_ref().chunks(1 << 20).for_each(|piece| reader.push(piece));
        }
        let (conf_index, machine) = reader.finish()?;
        *self = machine;
        Some(conf_index)
    }

    pub(crate) fn of(state: State, sessions: Sessions, sessions_max: u64) -> Self {
        Machine { state, sessions, sessions_max }
    }
}

/// Bytes of a key, at most.
pub const KEY_BYTES_MAX: usize = 4 << 10;
/// Bytes of the values of one operation, at most.
pub const VALUE_BYTES_MAX: usize = 1 << 20;

/// Whether an operation is within the limits.
pub fn check_size(op: &squall_system::Op) -> Result<(), Refusal> {
    let fits = op.key().len() <= KEY_BYTES_MAX && crate::command::value_len(op) <= VALUE_BYTES_MAX;
    if fits { Ok(()) } else { Err(Refusal::TooLarge) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::ProposalId;
    use squall_system::{Op, Output, SessionSeq};

    fn command(session: Option<SessionSeq>, action: Action) -> Command {
        Command { id: ProposalId { origin: 1, nonce: 0, counter: 1 }, session, action }
    }

    #[test]
    fn a_snapshot_holds_sessions_and_store() {
        let append = |seq| {
            let op = Op::Append { key: "k".into(), value: "x".into() };
            command(Some(SessionSeq { session: 1, seq }), Action::Op(op))
        };
        let mut machine = Machine::new(4);
        machine.apply(1, &command(None, Action::OpenSession));
        machine.apply(2, &append(1));
        let mut copy = Machine::new(4);
        assert_eq!(copy.restore_owned(machine.encode(9)), Some(9));
        assert_eq!(copy.digest(), machine.digest());
        let answer = Reply::Ok {
            response: Response::Output(Output::Done),
            index: 2,
            path: ReadPath::Session,
        };
        assert_eq!(copy.apply(3, &append(1)), answer);
        assert_eq!(copy.get(&"k".into()), Some("x".into()));
        assert_eq!(copy.restore(&[1]), None);
    }
}
