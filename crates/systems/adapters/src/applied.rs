//! All around a library that shows no log: the store, and the clients that wait until their commands are applied.

use std::collections::BTreeMap;

use bytes::Bytes;
use squall_kit::Snapshot;
use squall_kit::command::{Command, Proposals};
use squall_kit::machine::Machine;
use squall_system::{Boot, Effects, Note, Refusal, Reply, Request, RequestId, Role, View};

/// Sessions that are remembered.
const SESSIONS_MAX: u64 = 1_000;

/// What was applied, and who waits.
pub(crate) struct Applied {
    proposals: Proposals,
    /// Requests by their encoded commands, each of which has a name of its own.
    waiting: BTreeMap<Bytes, RequestId>,
    machine: Machine,
    index: u64,
    role: Role,
    term: u64,
}

impl Applied {
    pub(crate) fn new(boot: &mut Boot) -> Self {
        Applied {
            proposals: Proposals::new(boot.id, boot.random.next_u64()),
            waiting: BTreeMap::new(),
            machine: Machine::new(SESSIONS_MAX),
            index: 0,
            role: Role::Follower,
            term: 0,
        }
    }

    /// Starts again with the state of a snapshot; index 0 for none.
    pub(crate) fn recover<M>(boot: &mut Boot, snapshot: &Snapshot, effects: &Effects<M>) -> Self {
        let (mut applied, index) = (Applied::new(boot), snapshot.index);
        let snapshot_digest = if index > 0 { applied.restore(snapshot) } else { 0 };
        effects.note(Note::Recovered {
            term: 0,
            vote: 0,
            commit: index,
            first_index: index + 1,
            base_term: 0,
            snapshot_index: index,
            snapshot_digest,
        });
        applied
    }

    /// Takes the state of another node's snapshot, if it is newer.
    pub(crate) fn install<M>(&mut self, snapshot: &Snapshot, effects: &Effects<M>) {
        if snapshot.index > self.index {
            let digest = self.restore(snapshot);
            effects.note(Note::SnapshotInstalled { index: self.index, term: 0, digest });
        }
    }

    /// Returns the digest of the state.
    fn restore(&mut self, snapshot: &Snapshot) -> u64 {
        self.machine.restore(&snapshot.data).expect("a state is read as it was written");
        self.index = snapshot.index;
        self.machine.digest()
    }

    /// The state, as a snapshot holds it.
    pub(crate) fn state(&self) -> Bytes {
        self.machine.encode(0).into()
    }

    /// Reports when the node begins or ends to lead.
    pub(crate) fn set_role<M>(&mut self, role: Role, term: u64, effects: &Effects<M>) {
        if role != self.role || role == Role::Leader && term != self.term {
            effects.note(Note::Role { role, term, leader: 0 });
        }
        (self.role, self.term) = (role, term);
    }

    /// The command of a request, to be proposed. The request is answered when it is applied.
    pub(crate) fn command(&mut self, id: RequestId, request: Request) -> Result<Bytes, Refusal> {
        let command = Bytes::from(self.proposals.command(request)?.encode());
        self.waiting.insert(command.clone(), id);
        Ok(command)
    }

    /// Applies the next entry. One without a command changes nothing.
    pub(crate) fn apply<M>(&mut self, data: &Bytes, effects: &Effects<M>) {
        self.index += 1;
        let index = self.index;
        let reply = Command::decode(data).map(|command| self.machine.apply(index, &command));
        effects.note(Note::Apply { index, term: 0, digest: self.machine.digest() });
        if let (Some(request), Some(reply)) = (self.waiting.remove(data), reply) {
            effects.reply(request, reply);
        }
    }

    /// Ends a request that will not be applied, as far as this node knows.
    pub(crate) fn abandon<M>(&mut self, data: &Bytes, reply: Reply, effects: &Effects<M>) {
        if let Some(request) = self.waiting.remove(data) {
            effects.reply(request, reply);
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.index as usize
    }

    pub(crate) fn view(&self) -> View {
        let digest = self.machine.digest();
        let Applied { role, term, index, .. } = *self;
        let [commit, applied, last_index] = [index; 3];
        View { role, term, commit, applied, first_index: 1, last_index, digest, ..View::default() }
    }
}
