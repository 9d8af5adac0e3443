//! A template for testing a Raft library with Squall.
//!
//! As generated, this is a single node that commits every entry by itself. Follow the numbered
//! steps to plug in your library, then set `nodes = 3` in `scenarios/basic.toml` and remove
//! `--set cluster.nodes=1` from the workflow. [`Replica`] provides the rest: the write-ahead log,
//! the key-value store, pending requests, and the events that the checkers need.
//!
//! Your own log, store and replies therefore don't run here. To test those, see "Test a server" in
//! Squall's book.

use squall::system::{
    BootContext, Contract, Effects, EntryFingerprint, EntryKind, Halt, Input, LinkContract,
    MessageKind, MessageSummary, Nanos, NodeId, NodeStatus, Reply, RestartContract, Role, System,
    Value,
};
use squall_kit::{RaftState, Replica, WalEntry};

/// Returns the system under test, for `squall_commands::main` and `squall::test`.
///
/// To test a feature such as a lease or a watch, add `.with_workload(my_clients)`. See "Write your own
/// clients" in Squall's book.
pub fn sut() -> squall::Sut {
    squall::Sut::new::<Node>("my-raft", "0.1.0", |_| ())
        .with_command("cargo run --profile test -F cli --")
}

/// One node: an instance of your library and the code that drives it.
pub struct Node {
    replica: Replica,
    /// 1. Replace these two fields with your library's node.
    id: NodeId,
    term: u64,
}

impl System for Node {
    type Config = ();
    /// 2. Use your library's message type.
    type Message = ();

    /// 3. Declare the faults that your library tolerates. This contract allows lost, duplicated and
    ///    reordered messages, and restarts that preserve all synced data. If the library's election
    ///    timeout isn't 150 ms, declare it in `settings`.
    fn contract(_: &()) -> Contract {
        Contract {
            link: LinkContract::DATAGRAMS,
            restart: RestartContract::Durable,
            // Every rule of Raft applies. If your library deviates from one on purpose, `squall explain`
            // names the variation to add for that rule.
            variations: &[],
            ..Replica::CONTRACT
        }
    }

    fn boot(_: &(), mut boot: BootContext, effects: &Effects<()>) -> Result<Self, Halt> {
        // 4. Start your library with the voters in `replica.membership()`, and after a restart also
        //    with the term, vote and log in `recovered`. Take random numbers from `boot.random`,
        //    and schedule ticks with `effects.set_timer`.
        let (replica, recovered) = Replica::open(&mut boot, effects)?;
        let term = recovered.map_or(0, |state| state.term) + 1;
        let mut node = Node { replica, id: boot.id, term };
        node.append(EntryKind::Empty, Value::new(), effects);
        Ok(node)
    }

    fn handle(&mut self, _: Nanos, input: Input<()>, effects: &Effects<()>) {
        match input {
            // 5. If this node is not the leader, reply with `Refusal::NotLeader` and a leader hint.
            Input::Request { id, request } => match self.replica.encode_command(request) {
                Ok(command) => {
                    // 6. Propose the command to your library, and pass on the index that it
                    //    assigns.
                    self.replica.track_proposal(self.replica.last_index() + 1, id);
                    self.append(EntryKind::Command, command, effects);
                }
                Err(refusal) => effects.reply(id, Reply::Failed(refusal)),
            },
            // 7. Pass the message or tick to your library, then call `process_output`.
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
        self.replica.entry_fingerprint(index)
    }

    /// 8. Summarize a message for traces and reports. Copy its Raft fields into the summary with
    ///    methods such as `with_term` and `with_reject`. Fields that you omit are unknown.
    fn summary(_: &()) -> MessageSummary {
        MessageSummary::new(MessageKind::Other).with_name("Message")
    }

    fn describe(message: &(), f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{message:?}")
    }
}

impl Node {
    fn append(&mut self, kind: EntryKind, data: Value, effects: &Effects<()>) {
        let entry = WalEntry { term: self.term, kind, data };
        self.process_output(self.replica.last_index(), vec![entry], effects);
    }

    /// Handles the library's output in a safe order: persist, send, then apply. The new log
    /// consists of the first `prefix_len` entries of the old log, followed by `entries`. An entry
    /// that the library writes again without a change belongs to the prefix.
    fn process_output(&mut self, prefix_len: u64, entries: Vec<WalEntry>, effects: &Effects<()>) {
        // 9. Read the role, term, vote and leader from your library. A follower's leader is the node
        //    that has sent it an append in the current term.
        let Node { id, term, .. } = *self;
        let raft_state = RaftState { role: Role::Leader, term, vote: id, leader: id };
        self.replica.persist_state(raft_state, prefix_len, entries, effects);

        // 10. Use your library's commit index.
        let commit = self.replica.last_index();
        self.replica.advance_commit(commit, effects);

        // 11. Call `effects.send(to, message)` for each outgoing message.
        self.replica.commit(commit, effects);
    }
}
