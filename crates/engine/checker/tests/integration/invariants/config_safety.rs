//! Tests for the configuration safety check. Each rule has a violating run and a similar valid one.

use squall_system::{EntryKind, NodeId, RaftEvent};

use super::run::Run;

/// Returns a run with three initial voters that have reported their configuration.
fn cluster() -> Run {
    let mut run = Run::with_log();
    for node in 1..=3 {
        run.conf(node, 0, &[1, 2, 3], &[]);
    }
    run
}

impl Run {
    fn append_kind(&mut self, node: NodeId, index: u64, term: u64, kind: EntryKind) -> &mut Self {
        self.report(node, RaftEvent::Append { index, term, kind, digest: index * 100 + term })
    }

    fn change(&mut self, node: NodeId, index: u64, term: u64) -> &mut Self {
        self.append_kind(node, index, term, EntryKind::Conf)
    }
}

#[test]
fn nodes_agree_on_configuration_at_each_index() {
    let four = [1, 2, 3, 4];
    cluster().conf(1, 5, &four, &[]).conf(2, 5, &four, &[]).assert_ok();
    cluster()
        .conf(1, 5, &four, &[])
        .conf(2, 5, &[1, 2], &[])
        .assert_violation("config-safety/diverged");
}

#[test]
fn cluster_may_start_as_one_node_but_must_grow_safely() {
    let founded = || {
        let mut run = Run::with_log();
        run.conf(1, 0, &[1], &[]);
        run
    };
    founded().conf(1, 2, &[1, 2], &[]).conf(1, 3, &[1, 2, 3], &[]).assert_ok();
    founded().conf(1, 2, &[1, 2, 3], &[]).assert_violation("config-safety/jumped");
    founded().conf(2, 0, &[2], &[]).assert_violation("config-safety/diverged");
}

#[test]
fn configurations_appear_in_index_order() {
    let four = [1, 2, 3, 4];
    // n2 lags behind and goes through the same configurations as n1.
    let mut run = cluster();
    run.conf(1, 5, &four, &[]).conf(1, 7, &[1, 2, 4], &[]);
    run.conf(2, 5, &four, &[]).conf(2, 7, &[1, 2, 4], &[]).assert_ok();
    cluster()
        .conf(1, 5, &four, &[])
        .conf(2, 4, &[1, 2], &[])
        .assert_violation("config-safety/out-of-order");
}

#[test]
fn snapshot_may_report_its_configuration_at_its_own_index() {
    let restored = |voters: &[NodeId]| {
        let mut run = cluster();
        run.conf(1, 5, &[1, 2, 3, 4], &[]).conf(1, 9, &[1, 2, 4], &[]);
        run.report(2, RaftEvent::SnapshotInstalled { index: 7, term: Some(1), digest: None });
        run.conf(2, 7, voters, &[]);
        run
    };
    restored(&[1, 2, 3, 4]).assert_ok();
    restored(&[1, 2, 3]).assert_violation("config-safety/out-of-order");
}

#[test]
fn simple_change_keeps_all_quorums_overlapping() {
    cluster().conf(1, 5, &[1, 2, 3, 4], &[]).conf(1, 6, &[2, 3, 4, 5], &[]).assert_ok();
    cluster().conf(1, 5, &[1, 2, 3, 4], &[]).conf(1, 6, &[1, 4], &[]).assert_ok();
    let mut replaces_two = cluster();
    replaces_two.conf(1, 5, &[1, 2, 3, 4], &[]).conf(1, 6, &[3, 4, 5, 6], &[]);
    replaces_two.assert_violation("config-safety/jumped");
    cluster().conf(1, 5, &[1, 2, 3, 4], &[]).conf(1, 6, &[1, 2, 4], &[]).assert_ok();
    cluster().conf(1, 5, &[1, 2, 3, 4, 5], &[]).assert_violation("config-safety/jumped");
    cluster().conf(1, 5, &[1, 2, 4], &[]).assert_violation("config-safety/jumped");
}

#[test]
fn joint_configuration_connects_old_and_new_voters() {
    let (old, new) = ([1, 2, 3], [1, 4, 5]);
    cluster().conf(1, 5, &new, &old).conf(1, 6, &new, &[]).assert_ok();
    cluster().conf(1, 5, &new, &[1, 4]).assert_violation("config-safety/jumped");

    // A joint configuration may be followed by any that keeps one of its sets of voters.
    let after_joint = |voters: &[u64], outgoing: &[u64]| {
        let mut run = cluster();
        run.conf(1, 5, &new, &old).conf(1, 6, voters, outgoing);
        run
    };
    after_joint(&new, &old).assert_ok();
    after_joint(&old, &[]).assert_ok();
    after_joint(&[2, 4], &new).assert_ok();
    after_joint(&[2, 4], &old).assert_ok();
    after_joint(&[2, 4], &[]).assert_violation("config-safety/jumped");
    after_joint(&[2, 4], &[3, 5]).assert_violation("config-safety/jumped");
}

#[test]
fn leader_has_at_most_one_uncommitted_change() {
    cluster().lead(1, 1).change(1, 1, 1).commit(1, 1).change(1, 2, 1).assert_ok();
    cluster()
        .lead(1, 1)
        .change(1, 1, 1)
        .change(1, 2, 1)
        .assert_violation("config-safety/two-at-once");
    // A follower may receive several changes at once, before it learns that they are committed.
    cluster().change(2, 1, 1).change(2, 2, 1).assert_ok();
    // The first change was truncated.
    let mut run = cluster();
    run.change(1, 1, 1).report(1, RaftEvent::Truncate { from: 1 });
    run.append_kind(1, 1, 2, EntryKind::Empty).lead(1, 3).change(1, 2, 3).assert_ok();
    // The first change was discarded when a snapshot replaced the log.
    let mut run = cluster();
    run.append_kind(1, 1, 1, EntryKind::Command)
        .append_kind(1, 2, 1, EntryKind::Command)
        .change(1, 3, 1);
    run.report(1, RaftEvent::SnapshotInstalled { index: 2, term: Some(2), digest: Some(7) });
    run.append_kind(1, 3, 2, EntryKind::Empty).lead(1, 3).change(1, 4, 3).assert_ok();
    // A new leader inherits an uncommitted change and appends another.
    cluster()
        .change(1, 1, 1)
        .lead(1, 2)
        .change(1, 2, 2)
        .assert_violation("config-safety/two-at-once");
}

#[test]
fn change_of_learners_may_overlap_any_other() {
    // The leader starts with three voters, and has this many after each of its uncommitted changes.
    let violation = |voters_after: &[u64], has_index: bool, reports_first: bool| {
        let conf = |index: u64, voters| RaftEvent::Conf {
            index: has_index.then_some(index),
            voters: squall_system::NodeSet::first_n(voters),
            outgoing: squall_system::NodeSet::EMPTY,
            learners: (6..6 + index).collect(),
        };
        let mut run = cluster();
        run.report(1, conf(0, 3)).lead(1, 1);
        for (index, voters) in (1..).zip(voters_after) {
            if reports_first {
                run.report(1, conf(index, *voters)).change(1, index, 1);
            } else {
                run.change(1, index, 1).report(1, conf(index, *voters));
            }
        }
        let mut violations = run.checker.violations().iter();
        let found = violations.find(|found| found.signature == "config-safety/two-at-once");
        found.map(|found| found.message.clone())
    };

    for (has_index, reports_first) in [(true, false), (false, false), (true, true)] {
        for safe in [[3, 3, 3], [4, 4, 4], [3, 4, 4], [3, 3, 4]] {
            assert_eq!(violation(&safe, has_index, reports_first), None, "{safe:?}");
        }
        let message = violation(&[4, 4, 5], has_index, reports_first).unwrap();
        assert!(message.ends_with("index 3 while the change at index 1 was still uncommitted"));
    }

    // A node that only adopts committed changes doesn't show in time what they do.
    let mut unseen = cluster();
    unseen.lead(1, 1).change(1, 1, 1).change(1, 2, 1);
    assert!(unseen.checker.violations()[0].message.contains("the kind `command`"));
}

#[test]
fn uncommitted_configuration_may_be_replaced() {
    let four = [1, 2, 3, 4];
    let five = [1, 2, 3, 5];
    let mut run = cluster();
    run.change(1, 1, 1).conf(1, 1, &four, &[]);
    run.change(2, 1, 2).conf(2, 1, &five, &[]).commit(2, 1);
    run.report(1, RaftEvent::Truncate { from: 1 })
        .change(1, 1, 2)
        .conf(1, 1, &five, &[])
        .commit(1, 1);
    run.assert_ok();
    // The conflict becomes a violation once both configurations are committed.
    let mut run = cluster();
    run.change(1, 1, 1).conf(1, 1, &four, &[]).commit(1, 1);
    run.change(2, 1, 1).conf(2, 1, &five, &[]).assert_ok();
    run.commit(2, 1).assert_violation("config-safety/diverged");
}

#[test]
fn snapshot_discards_uncommitted_configuration() {
    let four = [1, 2, 3, 4];
    let five = [1, 2, 3, 5];
    let mut run = cluster();
    run.change(1, 1, 1).conf(1, 1, &four, &[]);
    run.change(2, 1, 2).conf(2, 1, &five, &[]).commit(2, 1);
    run.report(1, RaftEvent::SnapshotInstalled { index: 1, term: Some(2), digest: Some(7) });
    run.conf(1, 1, &five, &[]).commit(1, 1).assert_ok();
}

#[test]
fn configuration_without_an_index_turns_off_only_the_rules_that_need_it() {
    let without_index = || {
        let mut run = cluster();
        let voters = squall_system::NodeSet::first_n(4);
        let none = squall_system::NodeSet::EMPTY;
        run.report(1, RaftEvent::Conf { index: None, voters, outgoing: none, learners: none });
        run
    };

    // The step from three voters to five went through the configuration without an index.
    without_index().conf(1, 5, &[1, 2, 3, 4, 5], &[]).assert_ok();

    let mut two_changes = without_index();
    two_changes.lead(1, 1).change(1, 1, 1).change(1, 2, 1);
    two_changes.assert_violation("config-safety/two-at-once");
}
