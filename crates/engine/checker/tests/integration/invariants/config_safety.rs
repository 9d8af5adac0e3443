//! Tests for the configuration safety check. Each rule has a violating run and a similar valid one.

use squall_system::{EntryKind, NodeId, Note};

use super::run::Run;

/// Returns a run with three initial voters that have reported their configuration.
fn cluster() -> Run {
    let mut run = Run::new();
    for node in 1..=3 {
        run.conf(node, 0, &[1, 2, 3], &[]);
    }
    run
}

impl Run {
    fn append_kind(&mut self, node: NodeId, index: u64, term: u64, kind: EntryKind) -> &mut Self {
        self.say(node, Note::Append { index, term, kind, digest: index * 100 + term })
    }

    fn change(&mut self, node: NodeId, index: u64, term: u64) -> &mut Self {
        self.append_kind(node, index, term, EntryKind::Conf)
    }
}

#[test]
fn one_index_makes_one_configuration() {
    let four = [1, 2, 3, 4];
    cluster().conf(1, 5, &four, &[]).conf(2, 5, &four, &[]).holds();
    cluster().conf(1, 5, &four, &[]).conf(2, 5, &[1, 2], &[]).breaks("config-safety/diverged");
}

#[test]
fn configurations_come_in_the_order_of_their_entries() {
    let four = [1, 2, 3, 4];
    // n2 lags behind and goes through the same configurations as n1.
    let mut run = cluster();
    run.conf(1, 5, &four, &[]).conf(1, 7, &[1, 2, 4], &[]);
    run.conf(2, 5, &four, &[]).conf(2, 7, &[1, 2, 4], &[]).holds();
    cluster().conf(1, 5, &four, &[]).conf(2, 4, &[1, 2], &[]).breaks("config-safety/out-of-order");
}

#[test]
fn a_simple_step_changes_one_voter() {
    cluster().conf(1, 5, &[1, 2, 3, 4], &[]).conf(1, 6, &[1, 2, 4], &[]).holds();
    cluster().conf(1, 5, &[1, 2, 3, 4, 5], &[]).breaks("config-safety/jumped");
    cluster().conf(1, 5, &[1, 2, 4], &[]).breaks("config-safety/jumped");
}

#[test]
fn a_joint_configuration_comes_from_the_old_and_goes_to_the_new() {
    let (old, new) = ([1, 2, 3], [1, 4, 5]);
    cluster().conf(1, 5, &new, &old).conf(1, 6, &new, &[]).holds();
    cluster().conf(1, 5, &new, &[1, 2]).breaks("config-safety/joint-from-elsewhere");
    cluster()
        .conf(1, 5, &new, &old)
        .conf(1, 6, &[1, 4], &[])
        .breaks("config-safety/left-to-elsewhere");
    cluster()
        .conf(1, 5, &new, &old)
        .conf(1, 6, &[1, 2], &new)
        .breaks("config-safety/joint-from-joint");
}

#[test]
fn a_leader_has_one_change_under_way() {
    cluster().lead(1, 1).change(1, 1, 1).commit(1, 1).change(1, 2, 1).holds();
    cluster().lead(1, 1).change(1, 1, 1).change(1, 2, 1).breaks("config-safety/two-at-once");
    // A follower may receive several changes at once, before it learns that they are committed.
    cluster().change(2, 1, 1).change(2, 2, 1).holds();
    // The first change was truncated.
    let mut run = cluster();
    run.change(1, 1, 1).say(1, Note::Truncate { from: 1 });
    run.append_kind(1, 1, 2, EntryKind::Empty).lead(1, 3).change(1, 2, 3).holds();
    // The first change was discarded when a snapshot replaced the log.
    let mut run = cluster();
    run.append_kind(1, 1, 1, EntryKind::Command)
        .append_kind(1, 2, 1, EntryKind::Command)
        .change(1, 3, 1);
    run.say(1, Note::SnapshotInstalled { index: 2, term: 2, digest: 7 });
    run.append_kind(1, 3, 2, EntryKind::Empty).lead(1, 3).change(1, 4, 3).holds();
    // A new leader inherits an uncommitted change and appends another.
    cluster().change(1, 1, 1).lead(1, 2).change(1, 2, 2).breaks("config-safety/two-at-once");
}

#[test]
fn a_leader_has_the_votes_of_both_halves() {
    let joint = |run: &mut Run| {
        run.conf(1, 5, &[1, 4, 5], &[1, 2, 3]);
        run.vote(1, 2, 1).vote(2, 2, 1);
    };
    let mut run = cluster();
    joint(&mut run);
    run.vote(4, 2, 1).lead(1, 2).holds();
    let mut run = cluster();
    joint(&mut run);
    run.lead(1, 2).breaks("config-safety/elected-without-quorum");
    // Votes for another candidate or in another term don't count.
    cluster()
        .vote(1, 2, 1)
        .vote(2, 2, 3)
        .vote(2, 3, 1)
        .lead(1, 2)
        .breaks("config-safety/elected-without-quorum");
    // A leader that received no votes at all is caught too.
    cluster().vote(2, 2, 3).lead(1, 2).breaks("config-safety/elected-without-quorum");
    cluster().vote(2, 2, 1).vote(3, 2, 1).lead(1, 2).holds();
    // A system that doesn't report votes is not checked.
    cluster().lead(1, 2).holds();
}

#[test]
fn a_configuration_that_is_used_before_its_commit_may_be_replaced() {
    let (four, five) = ([1, 2, 3, 4], [1, 2, 3, 5]);
    let mut run = cluster();
    run.change(1, 1, 1).conf(1, 1, &four, &[]);
    run.change(2, 1, 2).conf(2, 1, &five, &[]).commit(2, 1);
    run.say(1, Note::Truncate { from: 1 }).change(1, 1, 2).conf(1, 1, &five, &[]).commit(1, 1);
    run.holds();
    // The conflict becomes a violation once both configurations are committed.
    let mut run = cluster();
    run.change(1, 1, 1).conf(1, 1, &four, &[]).commit(1, 1);
    run.change(2, 1, 1).conf(2, 1, &five, &[]).holds();
    run.commit(2, 1).breaks("config-safety/diverged");
}

#[test]
fn a_snapshot_replaces_a_configuration_that_was_not_committed() {
    let (four, five) = ([1, 2, 3, 4], [1, 2, 3, 5]);
    let mut run = cluster();
    run.change(1, 1, 1).conf(1, 1, &four, &[]);
    run.change(2, 1, 2).conf(2, 1, &five, &[]).commit(2, 1);
    run.say(1, Note::SnapshotInstalled { index: 1, term: 2, digest: 7 });
    run.conf(1, 1, &five, &[]).commit(1, 1).holds();
}
