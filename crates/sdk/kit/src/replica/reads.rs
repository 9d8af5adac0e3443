//! Reads without an entry of the log (*thesis §6.4*).

use squall_system::{Effects, Key, Note, Output, ReadPath, Reply, RequestId, Response};

use super::Replica;

impl Replica {
    /// Takes a request that only reads. It is answered when the library has confirmed an index for it, by
    /// [`Replica::read_at`].
    pub fn read(&mut self, request: RequestId, key: Key) {
        self.reads.insert(request, key);
    }

    /// Answers a read as soon as the entry at `index` is applied.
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
