//! Reads that bypass the log.

use squall_system::{Effects, Key, Note, Output, ReadPath, Reply, RequestId, Response};

use super::Replica;

impl Replica {
    /// Registers a read of `key`. Call [`Replica::confirm_read`] when the library provides its read
    /// index.
    pub fn read(&mut self, request: RequestId, key: Key) {
        self.reads.insert(request, key);
    }

    /// Sets the read index of a registered read. The reply is sent as soon as that index is
    /// applied.
    pub fn read_at<M>(&mut self, index: u64, request: RequestId, effects: &Effects<M>) {
        if let Some(key) = self.reads.remove(&request) {
            self.confirmed.insert((index, request), key);
            self.answer_reads(effects);
        }
    }

    pub(super) fn answer_reads<M>(&mut self, effects: &Effects<M>) {
        let later = self.confirmed.split_off(&(self.applied + 1, 0));
        for ((_, request), key) in std::mem::replace(&mut self.confirmed, later) {
            let (index, path) = (self.applied, ReadPath::ReadIndex);
            effects.note(Note::Read { request, path, index });
            let response = Response::Output(Output::Value(self.machine.get(&key)));
            effects.reply(request, Reply::Ok { response, index, path });
        }
    }
}
