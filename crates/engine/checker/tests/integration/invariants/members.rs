//! Tests for the comparison of the replicas' members.

use squall_checker::MemberComparison::{self, Different, Equal, Impossible};
use squall_system::{EntryKind, NodeId, NodeSet, RaftEvent};

use super::run::Run;

/// Returns a run in which each node has applied entry 1, and reports its voters without an index.
fn with_voters(voters: &[&[NodeId]]) -> Run {
    let mut run = Run::with_log();
    for (node, voters) in (1..).zip(voters) {
        let voters = voters.iter().copied().collect();
        let none = NodeSet::EMPTY;
        run.report(node, RaftEvent::Conf { index: None, voters, outgoing: none, learners: none });
        run.apply(node, 1, 1, 1);
    }
    run
}

fn compare(run: &Run, index: u64) -> MemberComparison {
    run.checker.compare_members(NodeSet::first_n(3), index)
}

#[test]
fn replicas_at_the_same_index_have_the_same_members() {
    assert_eq!(compare(&with_voters(&[&[1, 2, 3], &[1, 2, 3]]), 1), Equal);

    let Different(violation) = compare(&with_voters(&[&[1, 2, 3], &[1, 2]]), 1) else { panic!() };
    assert_eq!(violation.signature, "member-agreement/diverged");
    let members = "n1 has (voters: n1, n2, n3), and n2 has (voters: n1, n2)";
    assert!(violation.message.ends_with(members), "{}", violation.message);
}

#[test]
fn replica_that_lags_or_is_down_is_not_compared() {
    let mut run = with_voters(&[&[1, 2, 3], &[1, 2]]);
    assert_eq!(compare(run.apply(1, 2, 1, 2), 2), Impossible);
    assert!(matches!(compare(run.apply(2, 2, 1, 2), 2), Different(_)));
    assert_eq!(compare(run.crash(2), 2), Impossible);
}

#[test]
fn removed_node_need_not_learn_of_its_removal() {
    let mut run = with_voters(&[&[1, 2], &[1, 2], &[1, 2, 3]]);
    assert_eq!(compare(run.apply(1, 2, 1, 2), 1), Equal);
    assert!(matches!(compare(run.apply(3, 2, 1, 2), 1), Different(_)));
}

#[test]
fn configuration_may_be_used_before_it_is_committed() {
    for (kind, is_compared) in [(EntryKind::Conf, false), (EntryKind::Command, true)] {
        let mut run = with_voters(&[&[1, 2, 3], &[1, 2]]);
        run.append(2, 1, 1).report(2, RaftEvent::Append { index: 2, term: 1, kind, digest: 0 });
        assert_eq!(compare(&run, 1) != Impossible, is_compared);
    }

    let mut run = with_voters(&[&[1, 2, 3], &[1, 2, 3]]);
    assert_eq!(compare(run.conf(2, 2, &[1, 2], &[]), 1), Impossible);
}

#[test]
fn member_that_has_not_started_is_only_equal_to_itself() {
    assert_eq!(compare(&with_voters(&[&[1, 2, 63], &[1, 2, 63]]), 1), Equal);
    for other in [3, 62] {
        assert!(matches!(compare(&with_voters(&[&[1, 2, other], &[1, 2, 63]]), 1), Different(_)));
    }
}
