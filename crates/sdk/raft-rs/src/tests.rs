//! Tests of the observer's hooks on a single node.

use std::sync::mpsc::{channel, Receiver, Sender};

use raft::eraftpb::{ConfChange, ConfChangeType, Entry, Message, MessageType};
use raft::storage::MemStorage;
use raft::RawNode;

use crate::observer::{Event, Observer, Sink, StateDigest, Violation};

/// Node 1 of a cluster, with its observer.
struct Observed {
    node: RawNode<MemStorage>,
    observer: Observer,
    events: Receiver<String>,
}

impl Sink for Sender<String> {
    fn report(&mut self, event: Event<'_>) {
        let text = match event {
            Event::Append(entry) => format!("Append {}", entry.index),
            Event::Conf { members, .. } => format!("Conf {:?}", members.voters),
            _ => format!("{event:?}"),
        };
        self.send(text).unwrap();
    }

    fn fail(&mut self, violation: Violation<'_>) {
        self.send(format!("{violation:?}")).unwrap();
    }
}

impl Observed {
    fn new(voters: &[u64]) -> Self {
        let storage = MemStorage::new_with_conf_state((voters.to_vec(), vec![]));
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let node = RawNode::new(&raft::Config::new(1), storage, &logger).unwrap();
        let (sender, events) = channel();
        let observer = Observer::with_sink(&node, None, sender);
        assert_eq!(events.try_iter().count(), 2);
        Observed { node, observer, events }
    }

    /// Returns the events since the last call.
    fn take_events(&self) -> Vec<String> {
        self.events.try_iter().collect()
    }

    fn step(&mut self, kind: MessageType, from: u64, term: u64, fields: Message) {
        let mut message = Message { from, to: 1, term, ..fields };
        message.set_msg_type(kind);
        self.node.step(message).unwrap();
    }

    /// Receives `count` entries of the leader's `term`, which follow an entry of term 1 at `after`.
    fn receive(&mut self, leader: u64, term: u64, after: u64, count: u64) {
        let entry = |index| Entry { index, term, ..Entry::default() };
        let entries = (after + 1..=after + count).map(entry).collect();
        let append =
            Message { index: after, log_term: after.min(1), entries, ..Message::default() };
        self.step(MessageType::MsgAppend, leader, term, append);
    }

    /// Writes the next `Ready`, and returns its number without reporting it as persisted.
    fn start_write(&mut self) -> u64 {
        let ready = self.node.ready();
        self.observer.on_ready(&self.node, &ready);
        if !ready.snapshot().is_empty() {
            self.node.store().wl().apply_snapshot(ready.snapshot().clone()).unwrap();
        }
        self.node.store().wl().append(ready.entries()).unwrap();

        let number = ready.number();
        self.node.advance_append_async(ready);
        number
    }

    fn write(&mut self) {
        let number = self.start_write();
        self.observer.on_persisted(number);
        self.node.on_persist_ready(number);
    }

    /// Receives and writes a leader's snapshot.
    fn install(&mut self, index: u64) {
        let mut message = Message::default();
        let metadata = message.mut_snapshot().mut_metadata();
        metadata.index = index;
        metadata.term = 1;
        metadata.mut_conf_state().voters = vec![1, 2, 3];
        self.step(MessageType::MsgSnapshot, 2, 1, message);
        self.write();
        self.take_events();
    }

    /// Applies entries as another thread would, and returns those that the observer reports.
    fn reported_among(&self, indexes: &[u64]) -> Vec<u64> {
        let mut reported = Vec::new();
        for &index in indexes {
            self.observer.on_applied_elsewhere(&Entry { index, ..Entry::default() }, None);
            if self.take_events()
                == [format!("Apply {{ index: {index}, term: 0, digest: None, tables: None }}")]
            {
                reported.push(index);
            }
        }
        reported
    }

    fn acknowledge(&mut self, from: u64, index: u64) {
        let response = Message { index, ..Message::default() };
        self.step(MessageType::MsgAppendResponse, from, 1, response);
    }
}

#[test]
fn observer_outside_squall_does_not_compute_a_digest() {
    let Observed { node, .. } = Observed::new(&[1]);
    let observer = Observer::start(&node, || -> u64 { unreachable!() });
    observer.on_applied(&node, &Entry::default(), || -> u64 { unreachable!() });
    observer.on_applied(&node, &Entry::default(), crate::tables(|| -> String { unreachable!() }));
    assert_eq!(format!("{observer:?}"), "Observer { is_active: false }");
}

#[test]
fn closure_reports_no_digest_for_an_unreadable_state() {
    assert_eq!((|| 7).compute(), Some(7));
    assert_eq!((|| Some(7)).compute(), Some(7));
    assert_eq!((|| None).compute(), None);
}

#[test]
fn every_vote_between_two_readies_is_reported() {
    let mut follower = Observed::new(&[1, 2, 3]);
    follower.step(MessageType::MsgRequestVote, 2, 1, Message::default());
    follower.step(MessageType::MsgRequestVote, 3, 2, Message::default());
    follower.start_write();
    let expected = [
        "Vote { term: 1, candidate: 2 }",
        "Vote { term: 2, candidate: 3 }",
        "Role { role: Follower, term: 2, leader: 0 }",
    ];
    assert_eq!(follower.take_events(), expected);
}

#[test]
fn storage_that_disagrees_with_a_persisted_ready_is_named() {
    let entry = Entry { index: 1, term: 1, ..Entry::default() };
    for (stored, method) in [
        (vec![], Some("last_index")),
        (vec![Entry { term: 2, ..entry.clone() }], Some("term")),
        (vec![Entry { data: vec![1].into(), ..entry.clone() }], Some("entries")),
        (vec![entry], None),
    ] {
        let mut follower = Observed::new(&[1, 2, 3]);
        follower.receive(2, 1, 0, 1);
        let ready = follower.node.ready();
        follower.observer.on_ready(&follower.node, &ready);
        follower.node.store().wl().append(&stored).unwrap();

        // The write may still be in progress.
        follower.observer.on_advanced(&follower.node);
        assert_eq!(follower.take_events().last().unwrap(), "Append 1");

        follower.observer.on_persisted(ready.number());
        follower.observer.on_advanced(&follower.node);
        let last = follower.take_events().pop().unwrap();
        let expected = method.map(|method| format!("StorageContractBroken(\"`Storage::{method}"));
        assert!(last.starts_with(expected.as_deref().unwrap_or("Persisted")), "{last}");
    }
}

#[test]
fn snapshot_from_before_a_compaction_is_rejected() {
    let mut leader = Observed::new(&[1]);
    leader.node.campaign().unwrap();
    leader.node.propose(vec![], vec![1]).unwrap();
    leader.write();
    leader.node.store().wl().compact(2).unwrap();
    leader.observer.on_advanced(&leader.node);

    // The first one may have been produced before the compaction.
    for is_rejected in [false, true] {
        let mut snapshot = Message::default();
        snapshot.set_msg_type(MessageType::MsgSnapshot);
        leader.node.raft.msgs.push(snapshot);
        leader.write();
        let events = leader.take_events();
        assert_eq!(events.iter().any(|event| event.starts_with("SnapshotOutdated")), is_rejected);
    }
}

#[test]
fn snapshot_that_the_storage_has_not_kept_is_rejected() {
    let follower = Observed::new(&[1, 2, 3]);
    follower.observer.check_snapshot(&follower.node);
    assert_eq!(follower.take_events(), [""; 0]);

    follower.observer.on_snapshot_taken(5);
    follower.observer.check_snapshot(&follower.node);
    assert!(follower.take_events()[1].starts_with("SnapshotOutdated"));
}

#[test]
fn replaced_entries_are_not_reported_as_persisted() {
    let mut follower = Observed::new(&[1, 2, 3]);
    follower.receive(2, 1, 0, 3);
    let first = follower.start_write();
    follower.receive(3, 2, 1, 1);
    let second = follower.start_write();
    assert!(follower.take_events().contains(&"Truncate { from: 2 }".to_owned()));

    follower.observer.on_persisted(first);
    follower.observer.on_persisted(second);
    let expected = [
        "Persisted { term: 1, vote: 0, last_index: 1 }",
        "Persisted { term: 2, vote: 0, last_index: 2 }",
    ];
    assert_eq!(follower.take_events(), expected);
}

#[test]
fn commit_is_reported_in_the_configuration_that_has_made_it() {
    for (change_type, node_id, expected) in [
        // Two of three voters have committed entry 2, and are no quorum of the new four.
        (ConfChangeType::AddNode, 4, ["Commit { index: 2 }", "Conf [1, 2, 3, 4]"]),
        (ConfChangeType::RemoveNode, 3, ["Conf [1, 2]", "Commit { index: 2 }"]),
    ] {
        let mut leader = Observed::new(&[1, 2, 3]);
        leader.node.campaign().unwrap();
        leader.step(MessageType::MsgRequestVoteResponse, 2, 1, Message::default());
        leader.node.propose(vec![], vec![1]).unwrap();
        leader.write();
        leader.take_events();

        leader.acknowledge(2, 2);
        let change = ConfChange { change_type, node_id, ..ConfChange::default() };
        leader.node.apply_conf_change(&change).unwrap();
        leader.observer.on_advanced(&leader.node);
        assert_eq!(leader.take_events(), expected);
    }
}

#[test]
fn entries_that_a_snapshot_has_overtaken_are_only_ignored_once() {
    let mut follower = Observed::new(&[1, 2, 3]);
    follower.install(5);
    assert_eq!(follower.reported_among(&[1, 2, 6, 3]), [6, 3]);
}

#[test]
fn slow_state_machine_may_only_continue_after_each_snapshot() {
    let reported_among = |indexes: &[u64]| {
        let mut follower = Observed::new(&[1, 2, 3]);
        for index in [10, 20, 30] {
            follower.install(index);
        }
        follower.reported_among(indexes)
    };

    assert_eq!(reported_among(&[1, 11, 12, 21, 31]), [31]);
    assert_eq!(reported_among(&[21, 31]), [31]);

    // An entry is skipped, repeated, or applied on top of a newer snapshot.
    assert_eq!(reported_among(&[12]), [12]);
    assert_eq!(reported_among(&[11, 11]), [11]);
    assert_eq!(reported_among(&[21, 11]), [11]);
}
