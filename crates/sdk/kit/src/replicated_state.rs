//! A node's complete replicated state, and its serialization in snapshots.

use squall_system::{Digest, Key, ReadPath, Reply, Response, Value};

use crate::command::{Command, CommandAction};
use crate::session::{DedupDecision, Sessions};
use crate::snapshot_stream::{StateReader, StateWriter};
use crate::state::StateRouter;
use crate::state_machine::StateMachineFactory;

/// How much snapshot data is passed to a [`StateReader`] at a time. The reader copies its input, so
/// this keeps its buffer small.
const RESTORE_CHUNK_BYTES: usize = 1 << 20;

/// The replicated state of a node: the state machine and the client session table.
pub struct ReplicatedState {
    state: StateRouter,
    sessions: Sessions,
    max_sessions: u64,
}

impl ReplicatedState {
    /// Creates an empty key-value store that retains at most `max_sessions` sessions.
    pub fn new(max_sessions: u64) -> Self {
        ReplicatedState::with_state_machine(None, max_sessions)
    }

    /// Creates an empty state that uses the `custom` state machine, or the key-value store if
    /// `custom` is `None`.
    pub fn with_state_machine(custom: Option<StateMachineFactory>, max_sessions: u64) -> Self {
        let state = StateRouter::new(custom);
        ReplicatedState { state, sessions: Sessions::new(max_sessions), max_sessions }
    }

    /// Applies the command at log index `index` and returns the reply for the client. If the
    /// command is a retry within a session, returns the original result without executing it again.
    pub fn apply(&mut self, index: u64, command: &Command) -> Reply {
        let op = match &command.action {
            CommandAction::OpenSession => {
                self.sessions.open(index);
                let response = Response::Session(index);
                return Reply::Ok { response, index, path: ReadPath::Log };
            }
            CommandAction::Op(op) => op,
        };

        let Some(request) = command.session else {
            let response = Response::Output(self.state.apply(op));
            return Reply::Ok { response, index, path: ReadPath::Log };
        };

        match self.sessions.check_duplicate(index, request) {
            DedupDecision::Fresh => {
                let output = self.state.apply(op);
                self.sessions.record_result(index, request, output.clone());
                Reply::Ok { response: Response::Output(output), index, path: ReadPath::Log }
            }
            DedupDecision::Duplicate { index: first, answer } => {
                assert!(
                    first <= index,
                    "{request:?} is retried at index {index}, but first took effect at the \
                     later index {first}"
                );
                let index = first;
                Reply::Ok { response: Response::Output(answer), index, path: ReadPath::Session }
            }
            DedupDecision::Refused(refusal) => Reply::Failed(refusal),
        }
    }

    /// Returns the current value of a key.
    pub fn get(&self, key: &Key) -> Option<Value> {
        self.state.get(key)
    }

    /// Iterates over a point-in-time copy of the key-value pairs whose keys are at or after `from`.
    pub fn key_value_pairs(
        &self,
        from: &[u8],
    ) -> impl Iterator<Item = (Key, Value)> + Send + Sync + use<> {
        self.state.store.pairs(from)
    }

    /// Returns the approximate size of the state machine in bytes, excluding sessions.
    #[inline]
    pub fn size_bytes(&self) -> u64 {
        self.state.bytes()
    }

    /// Returns a digest of the state machine and the sessions.
    #[inline]
    pub fn digest(&self) -> u64 {
        Digest::new().add_u64(self.state.digest()).add_u64(self.sessions.digest()).finish()
    }

    /// Serializes the state as snapshot data.
    ///
    /// `conf_index` is the index of the log entry that introduced the current cluster
    /// configuration. The index is stored in the data because Raft libraries don't include it in
    /// their snapshot metadata.
    pub fn encode(&self, conf_index: u64) -> Vec<u8> {
        let out = self.snapshot_writer(conf_index).next_chunk(usize::MAX);
        if cfg!(debug_assertions) {
            self.assert_readable(&out, conf_index);
        }
        out
    }

    /// Returns a writer that serializes a point-in-time copy of the state in chunks. The output is
    /// identical to that of [`ReplicatedState::encode`].
    pub fn snapshot_writer(&self, conf_index: u64) -> StateWriter {
        StateWriter::new(conf_index, &self.state, &self.sessions)
    }

    /// Returns a reader that restores a snapshot chunk by chunk, into a new state machine of the
    /// same type as this one.
    pub fn snapshot_reader(&self) -> StateReader {
        StateReader::new(self.state.empty(), self.max_sessions)
    }

    /// Returns the log index of a snapshot's cluster configuration and the state that `reader` has
    /// restored, or `None` if the snapshot was incomplete or invalid.
    #[must_use]
    pub fn from_reader(reader: StateReader) -> Option<(u64, Self)> {
        let (conf_index, state, sessions, max_sessions) = reader.finish()?;
        Some((conf_index, ReplicatedState { state, sessions, max_sessions }))
    }

    /// Asserts that restoring `data` reproduces the current state.
    fn assert_readable(&self, data: &[u8], conf_index: u64) {
        let mut copy = ReplicatedState::with_state_machine(self.state.factory, self.max_sessions);
        let read = copy.restore(data);
        assert_eq!(read, Some(conf_index), "snapshot data cannot be restored");
        assert_eq!(
            copy.digest(),
            self.digest(),
            "restoring the snapshot produced a different state"
        );
    }

    /// Replaces the state with the contents of a snapshot, and returns the log index of the
    /// snapshot's cluster configuration. Returns `None`, leaving the state unchanged, if the data
    /// is invalid.
    pub fn restore(&mut self, data: &[u8]) -> Option<u64> {
        self.restore_parts([data])
    }

    /// Works like [`ReplicatedState::restore`], but frees `data` as it is consumed, so that a large
    /// state is not held in memory twice.
    pub fn restore_owned(&mut self, mut data: Vec<u8>) -> Option<u64> {
        // Blocks this large are returned to the operating system when freed. An allocation can only
        // shrink at its end, so split from the back.
        const PART_BYTES: usize = if cfg!(test) { 3 } else { 64 << 20 };

        let mut later = Vec::new();
        while data.len() > PART_BYTES {
            later.push(data.split_off(data.len() - PART_BYTES));
            data.shrink_to_fit();
        }

        self.restore_parts([data].into_iter().chain(later.into_iter().rev()))
    }

    fn restore_parts(&mut self, parts: impl IntoIterator<Item: AsRef<[u8]>>) -> Option<u64> {
        let mut reader = self.snapshot_reader();
        for part in parts {
            for chunk in part.as_ref().chunks(RESTORE_CHUNK_BYTES) {
                reader.push(chunk);
            }
        }

        let (conf_index, machine) = ReplicatedState::from_reader(reader)?;
        *self = machine;
        Some(conf_index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::ProposalId;
    use squall_system::{Op, Output, SessionSeq};

    fn command(session: Option<SessionSeq>, action: CommandAction) -> Command {
        Command { id: ProposalId { origin: 1, nonce: 0, counter: 1 }, session, action }
    }

    #[test]
    fn snapshot_includes_sessions_and_store() {
        let append = |seq| {
            let op = Op::Append { key: "k".into(), value: "x".into() };
            command(Some(SessionSeq { session: 1, seq }), CommandAction::Op(op))
        };
        let mut machine = ReplicatedState::new(4);
        machine.apply(1, &command(None, CommandAction::OpenSession));
        machine.apply(2, &append(1));
        let mut copy = ReplicatedState::new(4);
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
