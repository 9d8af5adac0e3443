//! Enumerates the short histories of one voter, and shows that each of its excuses has a cause and an end.

use squall_history::OpId;
use squall_system::{ConfTransition, DiskFault, RaftEvent, RaftEventKinds, Role};
use squall_trace::{FaultId, ReplyKind};

use super::*;
use crate::requests::Requests;

/// The length of the longest history.
const MAX_STEPS: usize = 6;

const LEADER: NodeId = 1;
const NODE: NodeId = 3;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Step {
    Request(ConfChange),
    Attempt,
    /// The latest attempt of the pending request succeeds.
    Succeed,
    /// The oldest attempt without a reply is refused.
    Refuse,
    TimeOut,
    /// A configuration is committed that has the node, or that lacks it.
    Commit(bool),
    Damage,
    Restart,
    Work,
}

use Step::*;

const STEPS: [Step; 11] = [
    Request(ConfChange::Remove(NODE)),
    Request(ConfChange::AddVoter(NODE)),
    Attempt,
    Succeed,
    Refuse,
    TimeOut,
    Commit(true),
    Commit(false),
    Damage,
    Restart,
    Work,
];

/// A roster, and an independent account of what has happened to the node.
#[derive(Default)]
struct History {
    roster: Roster,
    requests: Requests,
    seq: u64,
    index: u64,
    pending: Option<(OpId, ConfChange)>,
    open_attempts: Vec<(OpId, ConfChange)>,
    has_been_removed: bool,
    has_been_unlisted: bool,
    /// Whether the node was asked back when it may have been removed, and has not worked since.
    is_returning: bool,
    has_bad_disk: bool,
    may_have_read_damage: bool,
}

impl History {
    fn of(steps: &[Step], is_black_box: bool) -> History {
        let members = InitialMembers { voters: NodeSet::first_n(3), learners: NodeSet::EMPTY };
        let mut history = History { roster: Roster::new(members), ..History::default() };
        history.roster.adopt(&SystemContract { is_black_box, ..SystemContract::default() });
        steps.iter().for_each(|step| history.take(*step));
        history
    }

    fn allows(&self, step: Step) -> bool {
        match step {
            Request(_) => self.pending.is_none(),
            Attempt | TimeOut => self.pending.is_some(),
            Succeed => self.pending.is_some() && self.open_attempts.last() == self.pending.as_ref(),
            Refuse => !self.open_attempts.is_empty(),
            Commit(_) | Damage | Restart | Work => true,
        }
    }

    fn take(&mut self, step: Step) {
        match step {
            Request(change) => {
                let id = OpId { client: 0, number: self.seq + 1 };
                let changes = vec![change];
                let admin = AdminRequest::Reconfigure { changes, transition: ConfTransition::Auto };
                self.is_returning |= change != ConfChange::Remove(NODE) && self.may_be_removing();
                self.pending = Some((id, change));
                self.record(EventKind::AdminInvoke { id, admin: Box::new(admin) });
            }
            Attempt => {
                let (id, change) = self.pending.unwrap();
                self.open_attempts.push((id, change));
                self.record(EventKind::Attempt { id, to: LEADER, attempt: 1 });
            }
            Succeed => {
                let (id, change) = self.pending.take().unwrap();
                self.open_attempts.pop();
                self.has_been_removed |= change == ConfChange::Remove(NODE);
                self.reply(id, ReplyKind::Ok);
                self.record(EventKind::AdminDone { id });
            }
            Refuse => {
                let (id, _) = self.open_attempts.remove(0);
                self.reply(id, ReplyKind::Refused);
            }
            TimeOut => {
                let (id, _) = self.pending.take().unwrap();
                self.record(EventKind::AdminFailed { id, error: "timeout".into() });
            }
            Commit(has_node) => self.commit(has_node),
            Damage => {
                self.has_bad_disk = true;
                self.may_have_read_damage = true;
                let fault = FaultId::numbered(1);
                let what = DiskFault::BitRot;
                self.record(EventKind::DiskFault {
                    node: NODE,
                    fault,
                    what,
                    path: "wal".into(),
                    bytes: 1,
                });
            }
            Restart => {
                self.may_have_read_damage |= self.has_bad_disk;
                let reports = RaftEventKinds::NONE;
                self.record(EventKind::Start { node: NODE, incarnation: 1, reports });
            }
            Work => self.work(),
        }
    }

    fn commit(&mut self, has_node: bool) {
        self.index += 1;
        self.has_been_unlisted |= !has_node;
        let voters = NodeSet::first_n(if has_node { 3 } else { 2 });
        let none = NodeSet::EMPTY;
        let index = Some(self.index);
        self.roster.observe_committed(Configuration {
            index,
            voters,
            outgoing: none,
            learners: none,
        });
    }

    /// Makes the node replicate enough writes to show that it works.
    fn work(&mut self) {
        self.may_have_read_damage = false;
        self.is_returning = false;
        let raft_event = RaftEvent::Role { role: Role::Leader, term: 1, leader: LEADER };
        self.record(EventKind::Raft { node: LEADER, raft_event });

        for _ in 0..REPLICATED_WRITES {
            self.index += 1;
            let raft_event = RaftEvent::Apply { index: self.index, term: None, digest: None };
            self.record(EventKind::Raft { node: NODE, raft_event });
        }
    }

    fn reply(&mut self, id: OpId, result: ReplyKind) {
        self.record(EventKind::Reply {
            node: LEADER,
            request: id.request_id(1),
            result,
            error: None,
        });
    }

    fn record(&mut self, kind: EventKind) {
        self.seq += 1;
        let event = Event { seq: self.seq, at: 0, cause: Event::NO_CAUSE, kind };
        let context = EvidenceContext {
            requests: &self.requests,
            ready: NodeSet::first_n(3),
            reports_apply: true,
            followers_reject: false,
        };
        self.roster.observe(&event, context, &mut Vec::new());
    }

    /// Returns whether anything in this history justifies that the node doesn't owe `duty`.
    fn justifies(&self, duty: Duty, owed: Owed) -> bool {
        let may_have_left = self.has_been_removed || self.may_be_removing() || self.is_returning;

        match (owed, duty) {
            (Owed::Yes, _) => true,
            (Owed::NotItsJob, Duty::KeepRunning) => {
                self.has_been_removed || self.has_been_unlisted && self.is_in_doubt()
            }
            (Owed::NotItsJob, _) => self.has_been_removed || self.has_been_unlisted,
            (Owed::Excused(Exemption::DamagedNode), _) => self.may_have_read_damage,
            (Owed::Excused(Exemption::NewId), Duty::KeepPromises) => may_have_left,
            (Owed::Excused(Exemption::ChangeInDoubt), Duty::KeepRunning) => self.may_be_removing(),
            (Owed::Excused(Exemption::ChangeInDoubt), _) => self.is_in_doubt(),
            (Owed::Excused(_), _) => false,
        }
    }

    fn may_be_removing(&self) -> bool {
        self.open_attempts.iter().any(|(_, change)| *change == ConfChange::Remove(NODE))
    }

    fn is_in_doubt(&self) -> bool {
        self.pending.is_some() || !self.open_attempts.is_empty()
    }

    /// Answers every request, makes the node a voter, and lets it prove that it works.
    fn settle(&mut self) {
        for step in [Refuse, TimeOut] {
            while self.allows(step) {
                self.take(step);
            }
        }
        for step in [Request(ConfChange::AddVoter(NODE)), Attempt, Succeed, Commit(true), Work] {
            self.take(step);
        }
    }
}

/// Checks the history with these `steps`, and all that continue it. Returns their number.
fn check_histories(steps: &mut Vec<Step>, is_black_box: bool) -> usize {
    let mut history = History::of(steps, is_black_box);
    for duty in Duty::ALL {
        let owed = history.roster.owes(NODE, duty);
        assert!(
            history.justifies(duty, owed),
            "{duty:?} is {owed:?} without cause after {steps:?}"
        );
    }
    let next = Vec::from_iter(STEPS.into_iter().filter(|step| history.allows(*step)));

    history.settle();
    for duty in Duty::ALL {
        assert_eq!(
            history.roster.owes(NODE, duty),
            Owed::Yes,
            "{duty:?} stays excused after {steps:?}"
        );
    }

    let mut count = 1;
    if steps.len() < MAX_STEPS {
        for step in next {
            steps.push(step);
            count += check_histories(steps, is_black_box);
            steps.pop();
        }
    }
    count
}

#[test]
fn every_excuse_has_a_cause_and_an_end() {
    for is_black_box in [false, true] {
        assert!(check_histories(&mut Vec::new(), is_black_box) > 100_000);
    }
}

const REMOVE: Step = Request(ConfChange::Remove(NODE));

#[test]
fn refused_removal_changes_nothing() {
    let roster = History::of(&[REMOVE, Attempt, Refuse, TimeOut], true).roster;
    assert_eq!(roster.seat(NODE), Seat::Voter);
    assert!(roster.quorums().is_quorum([1, NODE].into_iter().collect()));
    assert_eq!(roster.unfinished_changes(), [ConfChange::Remove(NODE)], "it was only put off");
}

#[test]
fn unanswered_removal_is_in_doubt_until_a_configuration_settles_it() {
    let mut history = History::of(&[REMOVE, Attempt, TimeOut], true);
    assert_eq!(history.roster.seat(NODE), Seat::InDoubt);
    assert!(history.roster.quorums().is_quorum(NodeSet::first_n(2)));
    assert!(!history.roster.quorums().is_quorum([1, NODE].into_iter().collect()));

    history.take(Commit(false));
    assert_eq!(history.roster.seat(NODE), Seat::Removed);
}

#[test]
fn removal_that_overlaps_an_addition_may_have_come_last() {
    const ADD: Step = Request(ConfChange::AddVoter(NODE));
    let mut history = History::of(&[REMOVE], false);
    let removal = history.pending.take();
    [ADD, Attempt, Succeed].into_iter().for_each(|step| history.take(step));

    // The removal is made now, but its reply is lost.
    history.pending = removal;
    history.take(Attempt);
    history.reply(removal.unwrap().0, ReplyKind::Ok);
    history.take(TimeOut);
    let excused = Owed::Excused(Exemption::ChangeInDoubt);
    assert_eq!(history.roster.owes(NODE, Duty::KeepRunning), excused);

    [ADD, Attempt, Succeed].into_iter().for_each(|step| history.take(step));
    assert_eq!(history.roster.owes(NODE, Duty::KeepRunning), Owed::Yes);
}

#[test]
fn reported_configurations_of_a_library_take_precedence_over_requests() {
    let roster = History::of(&[Commit(true), REMOVE, Attempt, Succeed], false).roster;
    assert_eq!(roster.quorums().voters, NodeSet::first_n(3));
}

#[test]
fn removed_node_only_counts_toward_a_quorum_if_it_could_have_joined_again() {
    let may_be_back = |steps: &[Step], auto_join: bool| {
        let mut history = History::of(steps, true);
        history.roster.auto_join = auto_join;
        history.roster.quorums().may_be_back.contains(NODE)
    };
    assert!(!may_be_back(&[REMOVE, Attempt, Succeed], false));
    assert!(may_be_back(&[REMOVE, Attempt, Succeed], true));
    assert!(!may_be_back(&[REMOVE, Attempt, Succeed, Commit(false)], true));
    assert!(may_be_back(&[REMOVE, Attempt, Succeed, Commit(false), Commit(true)], true));
}

#[test]
fn removed_node_may_be_back_before_that_is_committed() {
    let mut history = History::of(&[REMOVE, Attempt, Succeed, Commit(false)], true);
    history.roster.auto_join = true;

    let none = NodeSet::EMPTY;
    let voters = NodeSet::first_n(3);
    let raft_event = RaftEvent::Conf { index: Some(9), voters, outgoing: none, learners: none };
    history.record(EventKind::Raft { node: LEADER, raft_event });
    assert!(history.roster.quorums().may_be_back.contains(NODE));
}

#[test]
fn founder_must_add_the_initial_voters() {
    let mut history = History::of(&[Commit(false)], false);
    assert_eq!(history.roster.unlisted_voters(), NodeSet::from_iter([NODE]));
    assert_eq!(history.roster.seat(NODE), Seat::Unlisted);

    history.take(Commit(true));
    assert_eq!(history.roster.unlisted_voters(), NodeSet::EMPTY);
}

#[test]
fn forced_membership_lasts_until_the_log_matches_it() {
    let mut roster = History::of(&[], false).roster;
    let report = |roster: &mut Roster, index: u64, voters: NodeId| {
        let none = NodeSet::EMPTY;
        let voters = NodeSet::first_n(voters);
        roster.observe_committed(Configuration {
            index: Some(index),
            voters,
            outgoing: none,
            learners: none,
        })
    };
    report(&mut roster, 50, 4);
    roster.force(0, NodeSet::first_n(1), 20);

    assert!(!report(&mut roster, 5, 1), "this configuration is replayed from the old log");
    assert!(!report(&mut roster, 22, 2));
    assert_eq!(roster.quorums().voters, NodeSet::first_n(1));

    assert!(report(&mut roster, 23, 1));
    assert!(roster.is_overridden(Some(22)) && !roster.is_overridden(Some(23)));
    report(&mut roster, 30, 2);
    assert_eq!(roster.quorums().voters, NodeSet::first_n(2));
}
