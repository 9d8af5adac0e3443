//! Each library in a calm cluster; and what storms found, shown with the library alone.

use noraft::{
    Action, ClusterConfig, Log, LogEntries, LogEntry, LogIndex, LogPosition, Message, Node,
    NodeGeneration, NodeId, Term,
};
use squall::Program;

use raft_io::{Event, MemoryLog, RaftConfig, RaftLog, RaftNode};

use crate::openraft::{self, Workarounds};
use crate::systems;

mod raft_consensus;
mod raft_rs;

/// All but the last one: see [`raft_consensus`].
#[test]
fn every_library_serves_a_calm_cluster() {
    let mut systems = systems();
    systems.pop();
    for system in systems {
        squall::test(system, "steady", 5);
    }
}

/// `openraft` goes on as leader after a restart, without an election, and everybody must see that it leads.
#[test]
fn a_leader_that_starts_again_may_lead_on() {
    let careful =
        Program::new::<openraft::Node>("openraft-0.9", "0.9.25", |_| Workarounds::Answers);
    squall::test(careful, "single-node", 3);
}

#[test]
fn openraft_changes_its_members() {
    let careful = Program::new::<openraft::Node>("openraft-0.9", "0.9.25", |_| Workarounds::All);
    squall::test(careful, "grow-and-shrink", 2);
}

/// `noraft` 0.4.0 compares the lengths of logs and not their last terms, so a node with a long log of an
/// old term wins against committed entries (*Raft §5.4.1*). If this fails, the library has been mended.
#[test]
fn noraft_votes_for_a_log_that_ends_in_an_older_term() {
    let mut config = ClusterConfig::new();
    config.voters.extend([1, 2, 3].map(NodeId::new));
    let log = [LogEntry::ClusterConfig(config), LogEntry::Term(Term::new(4)), LogEntry::Command];
    let log = Log::new(ClusterConfig::new(), LogEntries::from_iter(LogPosition::ZERO, log));
    let id = NodeId::new(1);
    let mut node = Node::restart(id, NodeGeneration::new(1), Term::new(4), None, log);
    // The candidate's log is longer, and its last entry is of term 1.
    let last_position = LogPosition { term: Term::new(1), index: LogIndex::new(7) };
    let (from, term) = (NodeId::new(2), Term::new(5));
    node.handle_message(&Message::RequestVoteCall { from, term, last_position });
    let is_vote = |action: Action| {
        matches!(
            action,
            Action::SendMessage(_, Message::RequestVoteReply { vote_granted: true, .. })
        )
    };
    assert!(node.actions_mut().any(is_vote));
}

/// A leader of `noraft` 0.4.0 that has removed itself forgets its vote, and votes again in its term (*Raft
/// §5.2*).
#[test]
fn noraft_votes_twice_after_its_removal() {
    let [id, other, third] = [1, 2, 3].map(NodeId::new);
    let mut node = Node::start(id);
    node.create_cluster(&[id]);
    let mut config = node.config().to_joint_consensus(&[other], &[]);
    node.propose_config(config.clone());
    config = ClusterConfig { voters: [id, other].into(), ..ClusterConfig::default() };
    let acknowledge = |node: &mut Node| {
        let (term, last_position) = (node.current_term(), node.log().last_position());
        let generation = NodeGeneration::ZERO;
        let from = other;
        node.handle_message(&Message::AppendEntriesReply { from, term, generation, last_position });
    };
    acknowledge(&mut node);
    acknowledge(&mut node);
    node.propose_config(config.to_joint_consensus(&[], &[id]));
    acknowledge(&mut node);
    acknowledge(&mut node);
    assert!(node.role().is_follower() && node.voted_for().is_none());
    let (term, last_position) = (node.current_term(), node.log().last_position());
    node.handle_message(&Message::RequestVoteCall { from: third, term, last_position });
    assert_eq!(node.voted_for(), Some(third));
}

/// The first entry of a leader of `raft-io` 1.0.0 says who the members are, and leaves the learners out.
#[test]
fn a_leader_of_raft_io_drops_the_learners() {
    let mut log = MemoryLog::new();
    log.append(&[raft_io::LogEntry::config_with_learners(1, 1, &[1], &[2])]).unwrap();
    let mut node = RaftNode::with_log(RaftConfig::single(1), log);
    while !node.is_leader() {
        node.step(Event::Tick).unwrap();
    }
    let first = node.log().entry(2).unwrap();
    assert_eq!((node.learners(), first.learners()), (&[2][..], Some(Vec::new())));
}
