//! The content of an entry of the log: a command, and the proposal that it came from.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use squall_system::{Answer, NodeId, Op, OpKind, Refusal, Request, SessionSeq, Value};

use crate::codec::{Reader, put, put_bytes};
use crate::machine::check_size;

/// Names a proposal: unique over nodes, restarts and retries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProposalId {
    /// The node that took the request.
    pub origin: NodeId,
    /// Random, one for each start of the node.
    #[serde(with = "postcard::fixint::le")]
    pub nonce: u64,
    /// Counts the node's proposals since it started, from 1.
    pub counter: u64,
}

impl ProposalId {
    /// Appends the name to `out`.
    pub fn encode(self, out: &mut Vec<u8>) {
        put(out, &self);
    }

    /// Reads what [`ProposalId::encode`] wrote.
    pub fn decode(reader: &mut Reader) -> Option<Self> {
        reader.take()
    }
}

/// Makes commands of requests, and names them.
#[derive(Clone, Copy, Debug)]
pub struct Proposals(ProposalId);

impl Proposals {
    /// Those of a node in a life that `nonce` names.
    #[must_use]
    pub fn new(origin: NodeId, nonce: u64) -> Self {
        Proposals(ProposalId { origin, nonce, counter: 0 })
    }

    /// The command of a request.
    ///
    /// # Errors
    ///
    /// Why it cannot be a command.
    pub fn command(&mut self, request: Request) -> Result<Command, Refusal> {
        let (session, action) = match request {
            Request::Op { op, session, .. } => {
                check_size(&op)?;
                (session, Action::Op(op))
            }
            Request::OpenSession => (None, Action::OpenSession),
            Request::Admin(_) => return Err(Refusal::Unsupported),
        };
        self.0.counter += 1;
        Ok(Command { id: self.0, session, action })
    }
}

/// A command for the state machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Command {
    /// The proposal that it came from.
    pub id: ProposalId,
    /// The session that makes it take effect once.
    pub session: Option<SessionSeq>,
    /// What is to be done.
    pub action: Action,
}

/// What a command does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// An operation on the store.
    Op(Op),
    /// Opens a session, named by the index of this entry.
    OpenSession,
}

const OPEN_SESSION: u8 = 6;
const WITH_SESSION: u8 = 0x80;

impl Command {
    /// The command as an entry's data.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(40 + self.action.len());
        let flag = if self.session.is_some() { WITH_SESSION } else { 0 };
        let code = self.action.code();
        assert!(code & WITH_SESSION == 0, "{code} is the code of an operation and has the flag");
        out.push(code | flag);
        self.id.encode(&mut out);
        if let Some(SessionSeq { session, seq }) = self.session {
            put(&mut out, &(session, seq));
        }
        if let Action::Op(op) = &self.action {
            let arguments = [Some(op.key()), op.expect().flatten(), op.value()];
            arguments.into_iter().flatten().for_each(|bytes| put_bytes(&mut out, bytes));
        }
        out
    }

    /// Reads what [`Command::encode`] wrote, sharing its memory.
    #[must_use]
    pub fn decode(data: &Bytes) -> Option<Command> {
        let mut reader = Reader::new(data.clone());
        let kind = reader.u8()?;
        let id = ProposalId::decode(&mut reader)?;
        let session = match kind & WITH_SESSION {
            0 => None,
            _ => Some(SessionSeq { session: reader.u64()?, seq: reader.u64()? }),
        };
        let action = match kind & !WITH_SESSION {
            OPEN_SESSION => Action::OpenSession,
            kind => Action::Op(decode_op(kind, &mut reader)?),
        };
        reader.is_empty().then_some(Command { id, session, action })
    }
}

fn decode_op(code: u8, reader: &mut Reader) -> Option<Op> {
    let kind = |code| OpKind::ALL.into_iter().find(|kind| *kind as u8 == code);
    let (kind, expects_absent) = match kind(code) {
        Some(kind) => (kind, false),
        None => (kind(code.wrapping_sub(1)).filter(|kind| kind.takes_expect())?, true),
    };
    let key = reader.bytes()?;
    let has_expect = kind.takes_expect() && !expects_absent;
    let expect = if has_expect { Some(reader.bytes()?) } else { None };
    let value = if kind.takes_value() { reader.bytes()? } else { Value::new() };
    Some(kind.op(key, expect, value))
}

impl Action {
    /// The first byte. An operation that expects an absent key has the one after that of its kind.
    fn code(&self) -> u8 {
        match self {
            Action::OpenSession => OPEN_SESSION,
            Action::Op(op) => {
                let code = op.kind() as u8 + u8::from(op.expect() == Some(None));
                assert!(code != OPEN_SESSION, "{op:?} has the code of a new session");
                code
            }
        }
    }

    /// Whether the answer is the same whatever the store holds.
    pub fn needs_no_state(&self) -> bool {
        matches!(self, Action::Op(op) if op.answer() == Answer::Done)
    }

    fn len(&self) -> usize {
        match self {
            Action::OpenSession => 0,
            Action::Op(op) => op.key().len() + value_len(op),
        }
    }
}

/// Bytes of the values that an operation carries.
pub fn value_len(op: &Op) -> usize {
    op.expect().flatten().map_or(0, Bytes::len) + op.value().map_or(0, Bytes::len)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_comes_back_and_none_of_its_beginnings_does() {
        let key = Bytes::from_static(b"key");
        let value = Bytes::from_static(b"value");
        let actions = [
            Action::OpenSession,
            Action::Op(Op::Get { key: key.clone() }),
            Action::Op(Op::Put { key: key.clone(), value: value.clone() }),
            Action::Op(Op::Delete { key: key.clone() }),
            Action::Op(Op::Cas { key: key.clone(), expect: None, value: value.clone() }),
            Action::Op(Op::Cas {
                key: key.clone(),
                expect: Some(Bytes::new()),
                value: key.clone(),
            }),
            Action::Op(Op::Append { key, value }),
        ];
        let id = ProposalId { origin: 63, nonce: u64::MAX - 1, counter: 1 << 40 };
        for action in actions {
            for session in [None, Some(SessionSeq { session: 7, seq: 300 })] {
                let command = Command { id, session, action: action.clone() };
                let data = Bytes::from(command.encode());
                assert_eq!(Command::decode(&data), Some(command));
                for end in 0..data.len() {
                    assert_eq!(Command::decode(&data.slice(..end)), None);
                }
            }
        }
    }
}
