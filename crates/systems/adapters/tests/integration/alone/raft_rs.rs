//! What storms found in `raft` 0.7.0, shown with the library alone, in the order of its documentation. If one
//! of these fails, the library has been mended.

use protobuf::Message as _;
use raft::eraftpb::{
    ConfChangeSingle, ConfChangeType, ConfChangeV2, ConfState, Entry, EntryType, Message,
    MessageType,
};
use raft::storage::MemStorage;
use raft::{Config, RawNode, ReadOnlyOption};
use slog::{Discard, Logger, o};

type Node = RawNode<MemStorage>;

fn start(config: &Config, voters: &[u64], learners: &[u64]) -> Node {
    let state = ConfState::from((voters.to_vec(), learners.to_vec()));
    let storage = MemStorage::new_with_conf_state(state);
    RawNode::new(config, storage, &Logger::root(Discard, o!())).expect("the options are valid")
}

/// All that is ready, in the seven steps of the documentation. Returns the messages.
fn proceed(node: &mut Node) -> Vec<Message> {
    let mut sent = Vec::new();
    while node.has_ready() {
        let mut ready = node.ready();
        sent.extend(ready.take_messages());
        apply(node, &ready.take_committed_entries());
        node.store().wl().append(ready.entries()).unwrap();
        if let Some(state) = ready.hs() {
            node.store().wl().set_hardstate(state.clone());
        }
        sent.extend(ready.take_persisted_messages());
        let mut light = node.advance(ready);
        sent.extend(light.take_messages());
        apply(node, &light.take_committed_entries());
        node.advance_apply();
    }
    sent
}

fn apply(node: &mut Node, entries: &[Entry]) {
    for entry in entries.iter().filter(|entry| !entry.data.is_empty()) {
        if entry.get_entry_type() == EntryType::EntryConfChangeV2 {
            let change = ConfChangeV2::parse_from_bytes(&entry.data).unwrap();
            let state = node.apply_conf_change(&change).unwrap();
            node.store().wl().set_conf_state(state);
        }
    }
}

fn message(kind: MessageType, from: u64, term: u64) -> Message {
    let mut message = Message { from, to: 1, term, ..Message::default() };
    message.set_msg_type(kind);
    message
}

/// Node 1, elected by node 2.
fn leader(config: &Config, voters: &[u64]) -> Node {
    let mut node = start(config, voters, &[]);
    node.campaign().unwrap();
    proceed(&mut node);
    if config.pre_vote {
        node.step(message(MessageType::MsgRequestPreVoteResponse, 2, 1)).unwrap();
        proceed(&mut node);
    }
    node.step(message(MessageType::MsgRequestVoteResponse, 2, 1)).unwrap();
    proceed(&mut node);
    acknowledge(&mut node);
    proceed(&mut node);
    node
}

fn tick(node: &mut Node, times: usize) {
    for _ in 0..times {
        node.tick();
    }
}

/// Node 2 has the log of the leader.
fn acknowledge(node: &mut Node) {
    let index = node.raft.raft_log.last_index();
    let answer = message(MessageType::MsgAppendResponse, 2, 1);
    node.step(Message { index, ..answer }).unwrap();
}

/// A server that gets a request of an old term rejects it and names its own (*Raft §5.1*), so that the leader
/// steps down. The library leaves that to the election which such a server begins. A learner begins none.
#[test]
fn a_learner_of_a_later_term_is_lost() {
    for (check_quorum, answers) in [(false, 0), (true, 1)] {
        let config = Config { id: 1, check_quorum, ..Config::default() };
        let mut learner = start(&config, &[2, 3], &[1]);
        learner.raft.become_follower(5, 0);
        proceed(&mut learner);
        learner.step(message(MessageType::MsgAppend, 2, 4)).unwrap();
        assert_eq!(proceed(&mut learner).len(), answers);
        tick(&mut learner, 1_000);
        assert!(proceed(&mut learner).is_empty(), "it asks for no vote");
    }
}

/// A leader applies its own removal, as step 3 of the documentation says, and looks for itself in step 7.
#[test]
#[should_panic(expected = "called `Option::unwrap()` on a `None` value")]
fn a_leader_that_removes_itself_panics() {
    let mut node = leader(&Config::new(1), &[1, 2]);
    let mut removal = ConfChangeSingle { node_id: 1, ..ConfChangeSingle::default() };
    removal.set_change_type(ConfChangeType::RemoveNode);
    let removal = ConfChangeV2 { changes: vec![removal].into(), ..ConfChangeV2::default() };
    node.propose_conf_change(Vec::new(), removal).unwrap();
    proceed(&mut node);
    acknowledge(&mut node);
    node.propose(Vec::new(), b"a write".to_vec()).unwrap();
    proceed(&mut node);
}

/// With `LeaseBased` a leader that hears nobody answers reads for almost two election timeouts. After one, others
/// may have elected a leader. No clock is wrong.
#[test]
fn a_lease_outlives_an_election_timeout() {
    let read_only_option = ReadOnlyOption::LeaseBased;
    let config =
        Config { id: 1, check_quorum: true, pre_vote: true, read_only_option, ..Config::default() };
    let mut node = leader(&config, &[1, 2, 3]);
    while node.raft.election_elapsed != 0 {
        tick(&mut node, 1);
    }
    // The last that it hears.
    acknowledge(&mut node);
    let silent_ticks = 2 * config.election_tick - 1;
    tick(&mut node, silent_ticks);
    node.read_index(b"read".to_vec());
    assert_eq!(node.ready().read_states().len(), 1);
}

/// With `batch_append` entries join a message that is not sent yet. If that one has no entries, nobody looks whether
/// they follow its index. The receiver counts from there, and acknowledges entries that it does not have.
#[test]
fn batched_entries_do_not_follow_their_message() {
    let config = Config { id: 1, batch_append: true, ..Config::default() };
    let mut node = leader(&config, &[1, 2, 3]);
    let held = node.raft.raft_log.last_index();
    node.propose(Vec::new(), b"a write".to_vec()).unwrap();
    proceed(&mut node);
    // Node 3 has it. The message that tells node 2 of the commit has no entries.
    let answer = message(MessageType::MsgAppendResponse, 3, 1);
    node.step(Message { index: held + 1, ..answer }).unwrap();
    // Node 2 has missed it.
    let refusal = message(MessageType::MsgAppendResponse, 2, 1);
    let refusal = Message { index: held + 1, reject: true, reject_hint: held, ..refusal };
    node.step(refusal).unwrap();
    let sent = proceed(&mut node);
    let append = sent.iter().find(|sent| sent.to == 2 && !sent.entries.is_empty()).unwrap();
    assert_eq!((append.index, append.entries[0].index), (held + 1, held + 1));
}

/// A copy of a follower's request for a read index that arrives late is put behind reads that were asked
/// since. A copy of the old answer then confirms them all, although nobody was asked for them.
#[test]
fn a_copied_request_confirms_later_reads() {
    let mut node = leader(&Config::new(1), &[1, 2, 3]);
    let name = |bytes: &'static [u8]| bytes.to_vec();
    let entry = Entry { data: name(b"old").into(), ..Entry::default() };
    let request = message(MessageType::MsgReadIndex, 2, 0);
    let request = Message { entries: vec![entry].into(), ..request };
    let answer = message(MessageType::MsgHeartbeatResponse, 2, 1);
    let answer = Message { context: name(b"old").into(), ..answer };
    for message in [&request, &answer] {
        node.step(message.clone()).unwrap();
    }
    proceed(&mut node);
    // The heartbeats that ask for this one are lost.
    node.read_index(name(b"new"));
    assert!(proceed(&mut node).len() == 2 && !node.has_ready());
    for message in [request, answer] {
        node.step(message).unwrap();
    }
    let ready = node.ready();
    let confirmed = ready.read_states().iter().map(|read| &read.request_ctx[..]);
    assert_eq!(confirmed.collect::<Vec<_>>(), [b"new"]);
}

/// The entry that leaves a joint configuration has no data, and the documentation passes over such entries.
#[test]
fn the_documented_steps_never_leave_a_joint_configuration() {
    let mut node = leader(&Config::new(1), &[1, 2, 3]);
    let change_type = ConfChangeType::AddLearnerNode;
    let add = |node_id| ConfChangeSingle { change_type, node_id, ..Default::default() };
    let changes = vec![add(4), add(5)].into();
    node.propose_conf_change(Vec::new(), ConfChangeV2 { changes, ..Default::default() }).unwrap();
    for _ in 0..20 {
        proceed(&mut node);
        acknowledge(&mut node);
    }
    assert!(node.raft.raft_log.committed > 20, "it writes the entry again and again");
    assert!(!node.raft.prs().conf().to_conf_state().voters_outgoing.is_empty());
}

/// The commit index of a `LightReady` "is not required" to be saved. A node that replays its log without it has the
/// members of two changes ago, and commits without those who may elect a leader by now.
#[test]
fn a_node_that_forgets_a_commit_decides_alone() {
    let mut node = start(&Config::new(1), &[1], &[]);
    node.campaign().unwrap();
    proceed(&mut node);
    for node_id in [2, 3] {
        let changes = vec![ConfChangeSingle { node_id, ..Default::default() }].into();
        let addition = ConfChangeV2 { changes, ..Default::default() };
        node.propose_conf_change(Vec::new(), addition).unwrap();
        proceed(&mut node);
    }
    let needs_node_2 = node.raft.raft_log.last_index();
    assert!(node.raft.raft_log.committed < needs_node_2);
    // It starts from its log and its hard state, with the members that it was founded with.
    let storage = node.store().clone();
    storage.wl().set_conf_state(ConfState::from((vec![1], vec![])));
    node = RawNode::new(&Config::new(1), storage, &Logger::root(Discard, o!())).unwrap();
    proceed(&mut node);
    node.campaign().unwrap();
    proceed(&mut node);
    assert!(node.raft.raft_log.committed > needs_node_2);
}
