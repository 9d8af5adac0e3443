//! Tests of how a node recognizes a leader that lacks a committed entry.
//!
//! The test cluster also asserts that no message of a correct run counts as a contradiction.

use raft::eraftpb::{Entry, Message, MessageType};
use squall_node::Config;
use squall_system::{NodeSet, Request, StartMode};

use crate::cluster_support::TestCluster;

/// Returns a sole voter that has committed entries 1 and 2 in term 1, and entries 3 and 4 in term 2.
fn committed_log(config: Config) -> TestCluster {
    let mut world = TestCluster::new(Config { election_ticks: 10, heartbeat_ticks: 2, ..config });
    world.add(1, StartMode::Bootstrap { voters: NodeSet::first_n(1), learners: NodeSet::EMPTY });
    for _ in 0..2 {
        world.crash(1, false);
        world.boot(1);
        (0..30).for_each(|_| world.tick());
        world.request(1, Request::OpenSession);
    }

    (0..5).for_each(|_| world.tick());
    assert_eq!((world.view(1).unwrap().commit, world.node(1).unwrap().last_term()), (4, 2));
    world
}

/// Returns an append of a leader of `term`, whose entries are empty and have the given terms.
fn append(term: u64, (index, log_term): (u64, u64), terms: &[u64]) -> Message {
    let entry = |(index, &term)| Entry { index, term, ..Entry::default() };
    let entries = (index + 1..).zip(terms).map(entry).collect();
    let msg_type = MessageType::MsgAppend;
    Message { msg_type, term, index, log_term, entries, ..Message::default() }
}

#[test]
fn leader_must_agree_with_every_committed_entry() {
    let world = committed_log(Config::default());
    for (message, contradicted) in [
        (append(3, (0, 0), &[1]), None),
        (append(3, (2, 1), &[2]), None),
        (append(3, (4, 2), &[]), None),
        (append(3, (9, 2), &[3]), None),
        (append(3, (2, 1), &[2, 3]), Some(4)),
        (append(3, (3, 1), &[]), Some(3)),
        (append(3, (9, 1), &[3]), Some(4)),
        // Entry 4 has the right term, but no data.
        (append(2, (3, 2), &[2]), Some(4)),
        // This leader has been deposed.
        (append(1, (2, 1), &[1]), None),
    ] {
        assert_eq!(
            world.node(1).unwrap().contradicted_index(&message),
            contradicted,
            "{message:?}"
        );
    }
}

#[test]
fn snapshot_must_agree_with_the_committed_entry_at_its_index() {
    let world = committed_log(Config::default());
    for (term, contradicted) in [(2, None), (3, Some(3))] {
        let msg_type = MessageType::MsgSnapshot;
        let mut message = Message { msg_type, term: 3, ..Message::default() };
        message.mut_snapshot().mut_metadata().index = 3;
        message.mut_snapshot().mut_metadata().term = term;
        assert_eq!(world.node(1).unwrap().contradicted_index(&message), contradicted);
    }
}

#[test]
fn compacted_entry_is_contradicted_by_a_later_term() {
    let world =
        committed_log(Config { snapshot_every: 1, catch_up_entries: 0, ..Config::default() });
    let node = world.node(1).unwrap();
    assert!(node.raft_status().first_index > 3);
    assert_eq!(node.contradicted_index(&append(3, (1, 1), &[1])), None);
    assert!(node.contradicted_index(&append(3, (1, 1), &[3])).is_some());
}
