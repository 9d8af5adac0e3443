//! A Raft as a system under test of Squall.
//!
//! There is no Raft here yet: a node that is alone needs none. What is marked with a number is what your
//! library does instead; then set `nodes = 3` in `scenarios/storm.toml`. `replica` keeps the rest: the log
//! on the disk, the store, the requests that wait, and the notes for the checks.

use squall::system::{
    Boot, Contract, Effects, EntryFingerprint, EntryKind, Halt, Input, LinkContract, MessageKind,
    MessageSummary, Nanos, NodeId, NodeStatus, Reply, RestartContract, Role, System, Value,
};
use squall_kit::{RaftState, Replica, WalEntry};

/// This system, for `squall::main` and `squall::test`.
pub fn sut() -> squall::Sut {
    squall::Sut::new::<Node>("my-raft", "0.1.0", |_| ()).with_command("cargo run --release --")
}

/// A node: your library, and all around it.
pub struct Node {
    replica: Replica,
    /// 1. Your library's node takes the place of these.
    id: NodeId,
    term: u64,
}

impl System for Node {
    type Config = ();
    /// 2. The messages of your library.
    type Message = ();

    /// 3. What your library promises: a network that loses, doubles and reorders messages, and nodes
    ///    that come back with what they made durable.
    fn contract(_: &()) -> Contract {
        Contract {
            link: LinkContract::DATAGRAMS,
            restart: RestartContract::Durable,
            capabilities: Replica::CAPABILITIES,
            ..Contract::MINIMAL
        }
    }

    fn boot(_: &(), mut boot: Boot, effects: &Effects<()>) -> Result<Self, Halt> {
        // 4. `past` has the term, the vote and the log of an earlier life: your library starts with
        //    them, and with the voters in `boot.start`. It gets its random numbers from `boot.random`,
        //    and time from `effects.set_timer`.
        let (replica, past) = Replica::open(&mut boot, effects)?;
        let term = past.map_or(0, |past| past.term) + 1;
        let mut node = Node { replica, id: boot.id, term };
        node.append(EntryKind::Empty, Value::new(), effects);
        Ok(node)
    }

    fn handle(&mut self, _: Nanos, input: Input<()>, effects: &Effects<()>) {
        match input {
            // 5. A node that does not lead replies `Refusal::NotLeader`, with the leader that it
            //    knows.
            Input::Request { id, request } => match self.replica.command(request) {
                Ok(command) => {
                    // 6. Your library proposes the command, and says at which index.
                    self.replica.track_proposal(self.replica.last_index() + 1, id);
                    self.append(EntryKind::Command, command, effects);
                }
                Err(refusal) => effects.reply(id, Reply::Failed(refusal)),
            },
            // 7. Your library takes the message, or its tick. Then comes what it asks for: see `act`.
            Input::Message { .. } | Input::Timer(_) => {}
            Input::DiskFailed(failure) => effects.halt(Halt::disk_failed(&failure)),
            Input::Stop => effects.halt(Halt::stopped()),
            _ => {}
        }
    }

    fn status(&self) -> NodeStatus {
        self.replica.status()
    }

    fn entry(&self, index: u64) -> Option<EntryFingerprint> {
        self.replica.entry(index)
    }

    /// 8. A few numbers about a message, for people.
    fn summary(_: &()) -> MessageSummary {
        MessageSummary::new(MessageKind::Other, 0)
    }
}

impl Node {
    fn append(&mut self, kind: EntryKind, data: Value, effects: &Effects<()>) {
        let entry = WalEntry { term: self.term, kind, data };
        self.act(self.replica.last_index(), vec![entry], effects);
    }

    /// Does what the library asks for after a call: first what must be durable, then messages, then
    /// what is committed. The log is now its first `kept` entries and then `entries`.
    fn act(&mut self, kept: u64, entries: Vec<WalEntry>, effects: &Effects<()>) {
        // 9. The role, term, vote and leader of your library's node.
        let Node { id, term, .. } = *self;
        let raft_state = RaftState { role: Role::Leader, term, vote: id, leader: id };
        self.replica.save(raft_state, kept, entries, effects);
        // 10. `effects.send(to, message)` for each message.
        // 11. The commit index of your library.
        self.replica.commit(self.replica.last_index(), effects);
    }
}
