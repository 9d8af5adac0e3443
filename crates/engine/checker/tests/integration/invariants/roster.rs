//! Tests for the standing of the nodes in the roster, and for the promises that it releases a node from.

use squall_checker::{MemberComparison, Seat};
use squall_history::OpId;
use squall_system::{
    ConfChange, DiskFault, EffectKind, HaltReason, MessageKind, NodeId, NodeSet, Op, RaftEvent,
};
use squall_trace::{EventKind, Exemption, FaultId, MessageId, Phase, ReplyKind};

use super::run::Run;

/// The most important thing that the roster says about a node.
#[derive(Debug, PartialEq)]
enum Standing {
    Damaged,
    Removed,
    Joining,
    Member,
}

use Standing::{Damaged, Joining, Member, Removed};

impl Run {
    fn state(&self, node: NodeId) -> Standing {
        let roster = self.checker.roster();
        match roster.seat(node) {
            _ if roster.damaged().contains(node) => Damaged,
            Seat::Removed => Removed,
            _ if roster.joining().contains(node) => Joining,
            _ => Member,
        }
    }

    fn damage(&mut self, node: NodeId, what: DiskFault) -> &mut Self {
        self.event(EventKind::DiskFault {
            node,
            fault: FaultId::numbered(1),
            what,
            path: "wal".into(),
            bytes: 1,
        })
    }

    fn read_damage(&mut self, node: NodeId, mapped: bool) -> &mut Self {
        self.event(EventKind::DamageRead { node, path: "wal".into(), mapped })
    }

    /// Makes n1 and then `node` apply each of the `indexes`.
    fn replicate(&mut self, node: NodeId, indexes: impl Iterator<Item = u64>) -> &mut Self {
        for index in indexes {
            self.apply(1, index, 1, index).apply(node, index, 1, index);
        }
        self
    }

    /// Makes `node` acknowledge the write `number` of client 1.
    fn acknowledge(&mut self, node: NodeId, number: u64) -> &mut Self {
        let id = OpId { client: 1, number };
        self.event(EventKind::Invoke { id, op: Box::new(Op::Delete { key: "k".into() }) });
        self.event(EventKind::Request { node, id });
        let request = 1 << 40 | number << 12 | 1;
        self.event(EventKind::Reply { node, request, result: ReplyKind::Ok, error: None })
    }

    /// Makes n1 acknowledge the writes with these `numbers`. After each, n3 hears from `sender` and syncs.
    fn store_at_n3(&mut self, sender: NodeId, numbers: impl Iterator<Item = u64>) -> &mut Self {
        for number in numbers {
            self.acknowledge(1, number);
            for _ in 0..2 {
                let message = MessageId { from: sender, to: 3, number };
                self.event(EventKind::Receive { message, kind: MessageKind::Other, name: None });
                self.event(EventKind::Disk {
                    node: 3,
                    act: EffectKind::Sync,
                    path: "wal".into(),
                    source: None,
                    bytes: 0,
                    values: Default::default(),
                    error: None,
                });
            }
        }
        self
    }

    fn refuse(&mut self, node: NodeId, reason: &'static str) -> &mut Self {
        let request = OpId { client: 1, number: 1 }.request_id(1);
        let error = Some(reason.into());
        self.event(EventKind::Reply { node, request, result: ReplyKind::Refused, error })
    }

    /// Restarts a server, which recovers this term and an empty log.
    fn restart_in_term(&mut self, node: NodeId, term: u64) -> &mut Self {
        self.crash(node).start(node).recover(node, term, 0).event(EventKind::Ready { node })
    }
}

fn servers() -> Run {
    Run::of_servers(|_| {})
}

#[test]
fn server_has_joined_once_it_serves_leads_or_keeps_replicating() {
    assert_eq!(servers().state(3), Joining);
    assert_eq!(servers().acknowledge(3, 1).state(3), Member);
    assert_eq!(servers().lead(3, 1).state(3), Member);

    assert_eq!(servers().replicate(3, 1..2).state(3), Joining);
    assert_eq!(servers().replicate(3, 1..3).state(3), Member);
}

#[test]
fn backlog_only_counts_as_one_write() {
    let mut run = servers();
    for node in [1, 3] {
        for index in 1..20 {
            run.apply(node, index, 1, index);
        }
    }
    assert_eq!(run.state(3), Joining);
}

#[test]
fn node_has_not_joined_while_its_configuration_lacks_it() {
    let mut run = servers();
    assert_eq!(run.conf(3, 0, &[1, 2], &[]).replicate(3, 1..9).state(3), Joining);
    assert_eq!(run.conf(3, 8, &[1, 2, 3], &[]).replicate(3, 9..10).state(3), Member);
}

#[test]
fn syncs_show_that_a_server_without_events_replicates_writes() {
    let state = |writes: u64, sender: NodeId| {
        Run::of_silent_servers().read_damage(3, false).store_at_n3(sender, 1..=writes).state(3)
    };
    assert_eq!(state(4, 1), Damaged);
    assert_eq!(state(5, 1), Member);
    assert_eq!(state(9, 2), Damaged, "it is cut off from the node that makes progress");
}

#[test]
fn server_that_only_stores_the_log_after_its_damage_stays_damaged() {
    let state = |earlier_refusal: &'static str| {
        let mut run = Run::of_silent_servers();
        run.read_damage(3, false).refuse(3, earlier_refusal).store_at_n3(1, 1..=5);
        run.event(EventKind::Phase { name: Phase::FinalReads });
        run.refuse(3, "dropped").store_at_n3(1, 6..=12).state(3)
    };
    assert_eq!(state("dropped"), Damaged);
    assert_eq!(state("not-leader"), Member, "it has worked since the damage");
}

#[test]
fn server_is_damaged_from_each_read_of_the_damage_until_it_works() {
    let mut run = servers();
    assert_eq!(run.lead(3, 1).damage(3, DiskFault::BitRot).state(3), Member);
    assert_eq!(run.exemptions(), []);

    for number in 1..=2 {
        assert_eq!(run.read_damage(3, false).read_damage(3, false).state(3), Damaged);
        assert_eq!(run.exemptions(), [Exemption::DamagedNode]);
        assert_eq!(run.acknowledge(3, number).state(3), Member);
    }
}

#[test]
fn forwarded_write_does_not_show_that_a_damaged_follower_works() {
    assert_eq!(servers().lead(1, 1).read_damage(3, false).acknowledge(3, 1).state(3), Damaged);
}

#[test]
fn mapped_damage_lasts_as_long_as_the_mapping() {
    for (path, expected) in [("wal", Member), ("other", Damaged)] {
        let mut run = servers();
        run.read_damage(3, true).event(EventKind::Unmap { node: 3, path: path.into() });
        assert_eq!(run.replicate(3, 1..9).state(3), expected);
    }

    let mut run = servers();
    assert_eq!(run.read_damage(3, true).replicate(3, 1..9).state(3), Damaged);
    assert_eq!(run.crash(3).start(3).acknowledge(3, 1).state(3), Member);
}

#[test]
fn unseen_damage_counts_again_at_each_start() {
    let mut run = Run::new();
    assert_eq!(run.damage(3, DiskFault::BitRot).state(3), Damaged);
    assert_eq!(run.replicate(3, 1..6).state(3), Member);
    assert_eq!(run.crash(3).start(3).state(3), Damaged);
}

#[test]
fn recovered_server_is_held_to_the_term_that_it_has_then() {
    let recovered = || {
        let mut run = servers();
        run.persist(3, 9, 0).crash(3).start(3).read_damage(3, false).recover(3, 2, 0);
        run.persist(3, 4, 0).acknowledge(3, 1);
        run
    };
    recovered().restart_in_term(3, 4).assert_ok();
    recovered().restart_in_term(3, 3).assert_violation("term-monotonic/decreased");
}

#[test]
fn replaced_server_is_held_to_its_new_log() {
    let mut run = servers();
    run.append(3, 1, 1).sync(3, 1).crash(3).damage(3, DiskFault::Wipe);
    run.event(EventKind::Replace { node: 3 }).start(3).recover(3, 0, 0).follow(3, 1).assert_ok();
    assert_eq!(run.state(3), Joining);
    assert_eq!(run.exemptions(), []);

    run.append(3, 1, 1).sync(3, 1).restart_in_term(3, 1).follow(3, 1);
    run.assert_violation("log-persistence/forgotten");
}

#[test]
fn removed_node_may_start_afresh_but_not_forget_a_part() {
    let removed = || {
        let mut run = servers();
        run.lead(3, 5).persist(3, 5, 0).begin_change(1, ConfChange::Remove(3)).confirm_change(1);
        assert_eq!(run.state(3), Removed);
        run
    };

    let mut afresh = removed();
    afresh.restart_in_term(3, 0).assert_ok();
    assert_eq!(afresh.exemptions(), [Exemption::NewId]);
    removed().restart_in_term(3, 4).assert_violation("term-monotonic/decreased");

    // The exemption ends once the node has joined again.
    let mut back = removed();
    back.begin_change(2, ConfChange::AddVoter(3)).confirm_change(2);
    assert_eq!(back.state(3), Joining);
    back.acknowledge(3, 1).restart_in_term(3, 0).assert_violation("term-monotonic/decreased");
}

#[test]
fn node_is_not_removed_while_the_configuration_has_it() {
    let mut run = servers();
    run.conf(1, 0, &[1, 2, 3], &[]).lead(3, 5).persist(3, 5, 0);
    assert_eq!(run.begin_change(1, ConfChange::Remove(3)).state(3), Member);
    run.restart_in_term(3, 0).assert_violation("term-monotonic/decreased");
}

#[test]
fn progress_needs_a_quorum_of_a_later_configuration_but_not_of_an_earlier_one() {
    let without_n3: NodeSet = [1, 2].into_iter().collect();
    let mut run = Run::new();
    run.start(1).start(2).conf(2, 0, &[2, 3], &[]);
    run.append(1, 1, 1).conf(1, 1, &[1, 2, 3], &[]).commit(1, 1);
    assert!(run.checker.can_progress_with(without_n3));

    run.append(1, 2, 1).conf(1, 2, &[1, 3], &[1, 2, 3]);
    assert!(run.checker.membership().is_quorum(without_n3));
    assert!(!run.checker.can_progress_with(without_n3));
    assert!(run.checker.can_progress_with(NodeSet::first_n(3)));

    // The excuse ends if another leader's entry replaces that configuration.
    run.conf(1, 1, &[1, 2, 3], &[]);
    assert!(run.checker.can_progress_with(without_n3));
}

#[test]
fn node_may_only_exit_as_removed_until_it_has_joined_again() {
    let mut run = servers();
    assert!(!run.checker.exit_context(3).may_leave);

    run.begin_change(1, ConfChange::Remove(3)).confirm_change(1);
    assert!(run.checker.exit_context(3).may_leave);

    // Once it has been added again, only an exemption allows for its earlier removal.
    run.begin_change(2, ConfChange::AddVoter(3)).confirm_change(2);
    let context = run.acknowledge(3, 1).checker.exit_context(3);
    assert!(context.is_returning && !context.may_leave);

    assert!(!run.replicate(3, 1..6).checker.exit_context(3).is_returning);
}

#[test]
fn exit_as_removed_needs_an_attempt_that_was_not_refused() {
    let exit = || EventKind::Halt { node: 3, reason: HaltReason::Removed, detail: "".into() };
    let id = OpId { client: 0, number: 1 };
    let removing = || {
        let mut run = Run::new();
        run.begin_change(1, ConfChange::Remove(3));
        run
    };

    let mut confirmed = removing();
    confirmed.event(exit()).confirm_change(1).assert_ok();
    assert_eq!(confirmed.exemptions(), []);

    let mut unanswered = removing();
    unanswered
        .event(exit())
        .event(EventKind::AdminFailed { id, error: "timeout".into() })
        .assert_ok();
    assert_eq!(unanswered.exemptions(), [Exemption::ChangeInDoubt]);

    let request = id.request_id(1);
    let refusal = EventKind::Reply { node: 1, request, result: ReplyKind::Refused, error: None };
    removing().event(refusal).event(exit()).assert_violation("sut/halt#removed");
}

#[test]
fn learner_that_the_system_starts_with_needs_no_request() {
    let is_as_requested = |is_founding: bool| {
        let conf = |index| RaftEvent::Conf {
            index: Some(index),
            voters: NodeSet::first_n(3),
            outgoing: NodeSet::EMPTY,
            learners: NodeSet::from_iter([9]),
        };

        let mut run = servers();
        if !is_founding {
            run.begin_change(1, ConfChange::AddVoter(3)).confirm_change(1);
        }
        run.event(EventKind::Raft { node: 1, raft_event: conf(0) }).apply(1, 1, 1, 1);

        let nodes = NodeSet::first_n(3);
        run.checker.compare_with_requests(nodes, 1, nodes) == MemberComparison::Equal
    };
    assert!(is_as_requested(true));
    assert!(!is_as_requested(false));
}
