//! Proposals and their replies.

use bytes::Bytes;
use squall_system::{Effects, EntryKind, Halt, Note, Refusal, Reply, Request, RequestId};

use super::Replica;
use crate::command::Command;

impl Replica {
    /// Encodes a request as the payload of a log entry, to be proposed to the library.
    ///
    /// # Errors
    ///
    /// Returns [`Refusal::TooLarge`] if the operation exceeds the size limits, and
    /// [`Refusal::Unsupported`] for an administrative request.
    pub fn command(&mut self, request: Request) -> Result<Bytes, Refusal> {
        self.proposals.command(request).map(|command| command.encode().into())
    }

    /// Registers `request` as proposed at `index` in the current term. The reply is sent when that
    /// entry is applied.
    pub fn answer_at(&mut self, index: u64, request: RequestId) {
        self.waiting.insert(index, (self.raft_state.term, request));
    }

    /// Fails the request registered at `index`, because the library rejected the proposal.
    pub fn refuse<M>(&mut self, index: u64, refusal: Refusal, effects: &Effects<M>) {
        if let Some((_, request)) = self.waiting.remove(&index) {
            effects.reply(request, Reply::Failed(refusal));
        }
    }

    pub(super) fn abandon_requests<M>(&mut self, effects: &Effects<M>) {
        for (_, request) in std::mem::take(&mut self.waiting).into_values() {
            effects.reply(request, Reply::Unknown("the node no longer leads"));
        }
        for request in std::mem::take(&mut self.reads).into_keys() {
            effects.reply(request, Reply::Failed(Refusal::Dropped));
        }
    }

    /// Commits and applies all entries up to and including `index`, and replies to the requests
    /// that were waiting for them.
    pub fn commit<M>(&mut self, index: u64, effects: &Effects<M>) {
        if index <= self.applied {
            return;
        }
        self.learn_commit(index, effects);
        let first = std::mem::replace(&mut self.applied, index) + 1;
        for index in first..=index {
            let Some(entry) = self.get(index).cloned() else {
                let detail = format!("entry {index} is committed, and the log ends before it");
                return effects.halt(Halt::library(&detail));
            };
            let command = Command::decode(&entry.data).filter(|_| entry.kind == EntryKind::Command);
            let reply = command.map(|command| self.machine.apply(index, &command));
            effects.note(Note::Apply { index, term: entry.term, digest: self.machine.digest() });
            match (self.waiting.remove(&index), reply) {
                (Some((term, request)), Some(reply)) if term == entry.term => {
                    effects.reply(request, reply);
                }
                (Some((term, request)), None) if term == entry.term => self.changed(index, request),
                (Some((_, request)), _) => {
                    effects.reply(request, Reply::Unknown("another entry took its place"));
                }
                _ => {}
            }
        }
        self.answer_change(effects);
        self.answer_reads(effects);
    }
}
