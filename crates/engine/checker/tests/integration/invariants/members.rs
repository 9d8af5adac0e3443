//! Tests for the comparison of the replicas' members.

use squall_checker::MemberComparison::{self, Different, Equal, Exempt, Impossible};
use squall_history::OpId;
use squall_system::ConfChange::{AddLearner, AddVoter, Remove};
use squall_system::{EntryKind, NodeId, NodeSet, RaftEvent};
use squall_trace::{EventKind, Exemption, ReplyKind};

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

/// Makes n1 report its members, and compares them with the requests. The nodes n1 to n4 work, except the
/// `lost` one.
fn compare_with_requests(
    run: &mut Run,
    voters: &[NodeId],
    learners: &[NodeId],
    lost: NodeId,
) -> String {
    let raft_event = RaftEvent::Conf {
        index: None,
        voters: voters.iter().copied().collect(),
        outgoing: NodeSet::EMPTY,
        learners: learners.iter().copied().collect(),
    };
    run.report(1, raft_event).apply(1, 1, 1, 1);

    let working = (1..=4).filter(|node| *node != lost).collect();
    match run.checker.compare_with_requests(NodeSet::first_n(1), 1, working) {
        Different(violation) => violation.message,
        Exempt(applied) => format!("{} {}", applied.exemption.name(), applied.nodes),
        other => format!("{other:?}"),
    }
}

fn servers() -> Run {
    Run::of_servers(|_| {})
}

#[test]
fn confirmed_change_must_last() {
    let after = |change, voters: &[NodeId], learners: &[NodeId]| {
        let mut run = servers();
        compare_with_requests(
            run.start(4).begin_change(1, change).confirm_change(1),
            voters,
            learners,
            0,
        )
    };
    assert_eq!(after(Remove(3), &[1, 2], &[]), "Equal");
    assert_eq!(after(AddVoter(4), &[1, 2, 3, 4], &[]), "Equal");
    assert_eq!(after(AddLearner(4), &[1, 2, 3], &[4]), "Equal");

    for (message, start) in [
        (after(Remove(3), &[1, 2, 3], &[]), "n3 is a voter, although the request"),
        (after(Remove(3), &[1, 2], &[3]), "n3 is a learner, although the request"),
        (after(AddVoter(4), &[1, 2, 3], &[]), "n4 is not a member, although the request"),
        (after(AddVoter(4), &[1, 2, 3], &[4]), "n4 is a learner, although the request"),
        (after(Remove(3), &[1], &[]), "n2 is not a member, although nobody has asked"),
    ] {
        assert!(message.starts_with(start), "{message}");
    }
}

#[test]
fn refused_change_must_have_no_effect() {
    let id = OpId { client: 0, number: 1 };
    let request = id.request_id(1);
    let mut run = servers();
    run.start(4).begin_change(1, AddVoter(4));
    run.event(EventKind::Reply { node: 1, request, result: ReplyKind::Refused, error: None });
    run.event(EventKind::AdminFailed { id, error: "timeout".into() });

    let message = compare_with_requests(&mut run, &[1, 2, 3], &[4], 0);
    let start = "n4 is a learner, although any request for that has been refused";
    assert!(message.starts_with(start), "{message}");
}

#[test]
fn unconfirmed_change_may_have_any_outcome() {
    for (voters, learners) in [(&[1, 2, 3][..], &[][..]), (&[1, 2, 3], &[4]), (&[1, 2, 3, 4], &[])]
    {
        let mut run = servers();
        run.begin_change(1, AddVoter(4));
        assert_eq!(compare_with_requests(&mut run, voters, learners, 0), "Equal");
    }
}

#[test]
fn unanswered_attempt_may_undo_a_later_change() {
    let without_n3 = |is_retried: bool| {
        let mut run = servers();
        run.begin_change(1, Remove(3));
        if is_retried {
            run.event(EventKind::Attempt { id: OpId { client: 0, number: 1 }, to: 1, attempt: 2 });
        }
        run.confirm_change(1).begin_change(2, AddVoter(3)).confirm_change(2);
        compare_with_requests(&mut run, &[1, 2], &[], 0)
    };
    assert_eq!(without_n3(true), "Undecided");
    assert!(without_n3(false).starts_with("n3 is not a member"));

    // An attempt that is answered after the later change may also have followed it.
    let mut run = servers();
    run.begin_change(1, Remove(3));
    run.event(EventKind::AdminFailed {
        id: OpId { client: 0, number: 1 },
        error: "timeout".into(),
    });
    run.begin_change(2, AddVoter(3)).confirm_change(2);
    run.event(EventKind::Reply {
        node: 1,
        request: 1 << 12 | 1,
        result: ReplyKind::Ok,
        error: None,
    });
    assert_eq!(compare_with_requests(&mut run, &[1, 2], &[], 0), "Undecided");
}

#[test]
fn cluster_may_only_drop_a_member_that_is_lost() {
    assert_eq!(compare_with_requests(&mut servers(), &[1, 2], &[], 3), "self-managed-members {n3}");
    assert!(
        compare_with_requests(&mut servers(), &[1, 2], &[], 2).starts_with("n3 is not a member")
    );
}

#[test]
fn auto_join_may_undo_a_removal_but_not_drop_a_working_member() {
    let after_removal = |voters: &[NodeId]| {
        let mut run = Run::of_servers(|contract| contract.auto_join = true);
        run.begin_change(1, Remove(3)).confirm_change(1);
        assert_eq!(run.exemptions(), [Exemption::SelfManagedMembers], "no configuration is known");
        compare_with_requests(&mut run, voters, &[], 0)
    };
    assert_eq!(after_removal(&[1, 2, 3]), "self-managed-members {n3}");
    assert!(after_removal(&[1, 3]).starts_with("n2 is not a member"));
}

#[test]
fn unknown_id_must_stand_for_a_requested_member() {
    let with_unknown_id = |is_requested: bool| {
        let mut run = servers();
        for node in 1..=3 {
            run.recover(node, 0, 0);
        }
        if is_requested {
            run.begin_change(1, AddVoter(4)).confirm_change(1);
        }
        compare_with_requests(&mut run, &[1, 2, 3, 63], &[], 0)
    };
    assert_eq!(with_unknown_id(true), "Equal");
    assert!(with_unknown_id(false).starts_with("n63 is a voter"));
}

#[test]
fn list_of_members_is_compared_without_the_roles() {
    let compare = |members: &[NodeId], since: u64| {
        let mut run = Run::of_silent_servers();
        run.begin_change(1, AddLearner(4)).confirm_change(1);
        run.event(EventKind::Members { node: 1, members: members.iter().copied().collect() });
        run.checker.compare_listed_members(since, NodeSet::first_n(4))
    };
    assert_eq!(compare(&[1, 2, 3, 4], 0), Equal);
    assert!(matches!(compare(&[1, 2, 3], 0), Different(_)));
    assert_eq!(compare(&[1, 2, 3], 1000), Impossible, "the list is outdated");
}
